//! Runs the [safeguards](crate::plan::Safeguards) of a plan.

use super::{Coordinator, Stop, stopped};
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::world::{Act, Op, Reply, Step, StepResults, WorldError, join_all};

impl Coordinator<'_> {
    /// Runs the steps that protect the data before or after a plan's changes, such as a snapshot or
    /// a comparison of the members' hashes. They leave nothing to resume, so they are not
    /// journaled.
    ///
    /// Returns false if one fails, and adds `condition`, a sentence about what the run has changed
    /// so far, to its error. An interrupt cancels the steps, and is not a failure: no change starts
    /// after it.
    pub(super) async fn run_safeguards(&mut self, steps: &[Step], condition: &str) -> bool {
        // Test pods do not depend on each other, and each takes seconds.
        let is_test_pod = |step: &Step| matches!(step.op, Op::TestPod { .. });
        for group in steps.chunk_by(|first, second| is_test_pod(first) && is_test_pod(second)) {
            for step in group {
                self.run.events.emit(Event::HostStep { step: step.clone() });
            }
            let results = tokio::select! {
                biased;
                () = stopped(&mut self.run.stop, Stop::Finish) => break,
                results = at_once(&*self.run.world, group) => results,
            };
            for warning in warnings(&results.replies) {
                self.outcome.warnings.push(Diagnostic::warning("Data not confirmed", warning));
            }
            if let Some(error) = results.failed {
                let detail = format!("{}\n{condition}", error.detail);
                self.outcome.unhealthy.push(WorldError { detail, ..error }.diagnostic());
                return false;
            }
        }
        self.outcome.interrupted |= self.is_interrupted();
        true
    }
}

/// Runs each step on its host, all at the same time. The error has the details of all failures.
pub(super) async fn at_once(world: &dyn Act, steps: &[Step]) -> StepResults {
    let mut running = Vec::new();
    for step in steps {
        let Some(host) = &step.host else { continue };
        running.push(world.act(host, vec![step.op.clone()]));
    }
    let mut merged = StepResults { replies: Vec::new(), failed: None };
    for StepResults { replies, failed } in join_all(running).await {
        merged.replies.extend(replies);
        let Some(error) = failed else { continue };
        match &mut merged.failed {
            Some(first) => first.detail.push_str(&format!("\n{}", error.detail)),
            None => merged.failed = Some(error),
        }
    }
    merged
}

/// Returns the warnings of steps that succeeded, which are the replies that are strings.
pub(super) fn warnings(replies: &[Reply]) -> impl Iterator<Item = String> {
    replies.iter().filter_map(|reply| match reply {
        Reply::Value(text) => text.as_str().map(str::to_owned),
        _ => None,
    })
}
