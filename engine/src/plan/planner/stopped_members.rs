//! Refuses to start a stopped member as a second cluster, or to rebuild it into the wrong one.

use super::Planner;
use crate::addr::shell_quoted;
use crate::diag::{Diagnostic, NextStep};
use crate::quorum::{ObservedCluster, ObservedMember, ProbeResult};

impl Planner<'_> {
    pub(super) fn check_stopped_members(&self, cluster: &ObservedCluster) -> Option<Diagnostic> {
        let (all, running) = (cluster.members.values(), cluster.running().map(|now| &now.id));
        let recorded = all.clone().filter_map(|of| Some(&of.id.as_ref()?.cluster_id));
        let stopped = all.clone().filter_map(ObservedMember::stopped_in);
        let seen = Vec::from_iter(stopped.chain(recorded.clone()).chain(running));
        // The members that a restore has left out still record the previous cluster.
        let restored = self.state.restores.values().map(|record| &record.cluster_id);
        let current = restored.filter(|id| seen.contains(id)).chain(recorded.clone()).next()?;
        let is_known = |id| id == current || recorded.clone().any(|of| of == id);
        let is_empty = |of: &ObservedMember| of.probe == Some(ProbeResult::NoData);
        let is_only = |id| all.clone().all(|of| of.stopped_in() == Some(id) || is_empty(of));
        let changed = self.plan.objects.iter().filter(|of| !of.change.steps().is_empty());
        let refused = changed.filter_map(|object| {
            let own = object.change.after().and(cluster.members.get(&object.addr))?;
            let (id, addr) = (own.stopped_in()?, shell_quoted(&object.addr));
            match running {
                None if id != current && !is_only(id) => Some((id, format!(" -exclude={addr}"))),
                Some(now) if id == current && !is_known(now) && own.listed.is_none() => {
                    (!own.is_replaced).then(|| (now, format!(" -replace={addr}")))
                }
                _ => None,
            }
        });
        let (others, flags): (Vec<_>, String) = refused.unzip();
        let (other, title) = (others.first()?, "Member has the data of another cluster");
        let detail = format!("The state records cluster {current}, but there is data of {other}.");
        let help = match running {
            None => {
                "If the recorded cluster is lost, run `quorate restore`. Otherwise, bring back \
                 its hosts and start only its members. The next apply rebuilds the others:"
            }
            Some(_) => {
                "Only the other cluster responds. If it was started by mistake, stop it and \
                 apply again. To join it instead, and give up the recorded cluster's data:"
            }
        };
        let error =
            Diagnostic::error(title, detail).help(format!("{help}\n  quorate apply{flags}"));
        Some(error.maybe_next(running.is_none().then_some(NextStep::Restore)))
    }
}
