//! Runs the [safeguards](crate::plan::Safeguards) of a plan.

use super::{Coordinator, Stop, stopped};
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::world::{Reply, Step, WorldError};

impl Coordinator<'_> {
    /// Returns false if a step fails, and adds `condition` to its error. An interrupt cancels them.
    pub(super) async fn run_safeguards(&mut self, steps: &[Step], condition: &str) -> bool {
        for step in steps {
            let Some(host) = &step.host else { continue };
            self.run.events.emit(Event::HostStep { step: step.clone() });
            let results = tokio::select! {
                biased;
                () = stopped(&mut self.run.stop, Stop::Finish) => break,
                results = self.run.world.act(host, vec![step.op.clone()]) => results,
            };
            let warning = |text| Diagnostic::warning("Data not confirmed", text);
            self.outcome.warnings.extend(warnings(&results.replies).map(warning));
            if let Some(error) = results.failed {
                let detail = format!("{}\n{condition}", error.detail);
                self.outcome.unhealthy.push(WorldError { detail, ..error }.diagnostic());
                return false;
            }
        }
        self.outcome.interrupted |= *self.run.stop.borrow() != Stop::Run;
        true
    }
}

pub(super) fn warnings(replies: &[Reply]) -> impl Iterator<Item = String> {
    replies.iter().filter_map(|reply| match reply {
        Reply::Value(text) => text.as_str().map(str::to_owned),
        _ => None,
    })
}
