//! Runs the [safeguards](crate::plan::Safeguards) of a plan.

use super::{Coordinator, Stop, stopped};
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::world::{Reply, Step, WorldError};

impl Coordinator<'_> {
    /// Runs the steps that protect the data before or after a plan's changes, such as a snapshot or
    /// a comparison of the members' hashes. They leave nothing to resume, so they are not
    /// journaled.
    ///
    /// Returns false if one fails, and adds `condition`, a sentence about what the run has changed
    /// so far, to its error. An interrupt cancels the steps, and is not a failure: no change starts
    /// after it.
    pub(super) async fn run_safeguards(&mut self, steps: &[Step], condition: &str) -> bool {
        for step in steps {
            let Some(host) = &step.host else { continue };
            self.run.events.emit(Event::HostStep { step: step.clone() });
            let results = tokio::select! {
                biased;
                () = stopped(&mut self.run.stop, Stop::Finish) => break,
                results = self.run.world.act(host, vec![step.op.clone()]) => results,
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

/// Returns the warnings of steps that succeeded, which are the replies that are strings.
pub(super) fn warnings(replies: &[Reply]) -> impl Iterator<Item = String> {
    replies.iter().filter_map(|reply| match reply {
        Reply::Value(text) => text.as_str().map(str::to_owned),
        _ => None,
    })
}
