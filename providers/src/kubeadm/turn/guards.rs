//! Turns the change of a node into steps. [`Guards::around`] is the one place that has their order.

use quorate_engine::provider::machines::Protection;
use quorate_engine::world::Step;

/// The steps that keep the change of one node from harming the cluster. A machine that is no node
/// has none.
#[derive(Clone, Debug, Default)]
pub struct Guards {
    /// The wait for another API server, if the node's own stops.
    pub gate: Option<Step>,
    /// The drain, if the node's pods stop.
    pub drain: Option<Step>,
    /// The wait until Kubernetes works on the node.
    pub verify: Option<Step>,
    /// The end of this drain, or of one that an earlier run has left.
    pub uncordon: Option<Step>,
    /// The wait for the pods that can only run on this node.
    pub await_pinned: Option<Step>,
}

/// The steps that differ between the changes of a node.
#[derive(Default)]
pub(crate) struct NodeWork {
    /// Steps that stop nothing, and so need no gate.
    pub prepare: Vec<Step>,
    /// The checks that the programs could start again, and the backups.
    pub back_up: Vec<Step>,
    /// The change. If the job has steps of its own, they come directly before these.
    pub change: Vec<Step>,
    /// Checks that only make sense on a node that works.
    pub prove: Vec<Step>,
    /// The steps that restore the backups and restart the programs, if the change can be undone.
    pub undo: Option<Vec<Step>>,
    /// The steps that end the change, or its rollback. They delete the backups.
    pub finish: Vec<Step>,
}

impl Guards {
    /// Returns all steps of a change, and its rollback.
    pub(crate) fn around(self, work: NodeWork) -> Protection {
        let mut before = work.prepare;
        // This gate keeps the node from being drained in vain.
        before.extend(self.gate.clone());
        if let Some(drain) = self.drain {
            before.push(drain);
            // A drain takes minutes, in which the spare API server can fail.
            before.extend(self.gate);
        }
        before.extend(work.back_up);

        let mut checks = work.change;
        checks.extend(self.verify.clone());
        checks.extend(work.prove);

        // The backups go last, because they tell the next run that the change is unfinished.
        let mut cleanup = Vec::from_iter(self.uncordon);
        cleanup.extend(work.finish);

        // A node that is rolled back takes pods again only once it is known to work.
        let rollback = work.undo.map(|mut steps| {
            steps.extend(self.verify);
            steps.extend(cleanup.clone());
            steps
        });
        // A pod that does not come back is no reason to repeat the change, or to undo it.
        cleanup.extend(self.await_pinned);
        Protection { before, checks, cleanup, rollback, ..Protection::default() }
    }

    /// Like [`Guards::around`], for a node that leaves, and so is neither verified nor uncordoned.
    pub(crate) fn around_removal(self, finish: Vec<Step>) -> Protection {
        let guards = Guards { verify: None, uncordon: None, await_pinned: None, ..self };
        guards.around(NodeWork { finish, ..NodeWork::default() })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_engine::world::{Host, Op};

    use super::*;
    use crate::host::steps;

    fn step(name: &str) -> Step {
        let host = Host { name: "cp0".into(), connection: "{}".into() };
        steps::run(&host, &[name], Duration::ZERO)
    }

    fn names(steps: &[Step]) -> String {
        let name = |step: &Step| match &step.op {
            Op::Run { argv, .. } => argv.concat(),
            other => panic!("{other}"),
        };
        steps.iter().map(name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn rollback_covers_the_change_and_its_checks_and_ends_like_the_change() {
        let [gate, drain, verify, uncordon, await_pinned] =
            ["gate", "drain", "verify", "uncordon", "pinned"].map(|name| Some(step(name)));
        let [prepare, back_up, change, prove, undo, finish] =
            ["prepare", "back-up", "change", "prove", "undo", "finish"]
                .map(|name| vec![step(name)]);
        let work = NodeWork { prepare, back_up, change, prove, undo: Some(undo), finish };
        let mut steps = Vec::new();
        let protection = Guards { gate, drain, verify, uncordon, await_pinned }.around(work);
        let rollback = protection.surround(&mut steps).unwrap();
        let expected = "prepare gate drain gate back-up change verify prove uncordon finish pinned";
        assert_eq!(names(&steps), expected);
        assert_eq!(names(&steps[rollback.covers]), "change verify prove");
        assert_eq!(names(&rollback.steps), "undo verify uncordon finish");
    }
}
