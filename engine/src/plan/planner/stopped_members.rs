//! Refuses to start a stopped member as a second cluster, or to rebuild it into the wrong one.

use super::Planner;
use crate::addr::shell_quoted;
use crate::diag::{Diagnostic, NextStep};
use crate::quorum::{ObservedCluster, ObservedMember, ProbeResult};
use crate::value::Text;

impl Planner<'_> {
    pub(super) fn check_stopped_members(&self, cluster: &ObservedCluster) -> Option<Diagnostic> {
        let running = cluster.running().map(|now| &now.id);
        let changed = self.plan.objects.iter().filter(|of| !of.change.steps().is_empty());
        let refused = Vec::from_iter(changed.filter_map(|object| {
            let own = object.change.after().and(cluster.members.get(&object.addr))?;
            let id = own.stopped_in()?;
            let is_allowed = match running {
                Some(now) => id == now || own.is_replaced || self.is_decided(cluster, own, now),
                None => self.may_start(cluster, id),
            };
            (!is_allowed).then_some((&object.addr, id))
        }));
        refused.first()?;
        let rows = refused.iter().map(|(addr, id)| format!("\n  {addr} has cluster {id}"));
        let flags = |flag| -> String {
            refused.iter().map(|(addr, _)| format!(" {flag}={}", shell_quoted(*addr))).collect()
        };
        let (detail, help, next) = match running {
            None => (
                "No member responds, and these may not have the current data:".to_owned(),
                "If the other members are lost, run `quorate restore`. Otherwise, bring back \
                 their hosts, and start only them:"
                    .to_owned(),
                NextStep::Restore,
            ),
            Some(now) => (
                format!("Cluster {now} responds, but stopped members may have other writes:"),
                format!(
                    "Check that the state is the newest. To keep the stopped members' data, stop \
                     cluster {now}, start them by hand, and plan again. To give it up instead:\n  \
                     quorate apply{}\nTo leave them stopped for now:",
                    flags("-replace")
                ),
                NextStep::Replace { members: refused.iter().map(|of| of.0.to_string()).collect() },
            ),
        };
        let detail = detail + &String::from_iter(rows);
        let error = Diagnostic::error("Member has the data of another cluster", detail);
        Some(error.help(format!("{help}\n  quorate apply{}", flags("-exclude"))).next(next))
    }

    /// Returns true if a recorded restore has chosen between a member's data and the cluster `now`.
    fn is_decided(&self, cluster: &ObservedCluster, own: &ObservedMember, now: &Text) -> bool {
        let is_restored = |id| self.state.restores.contains_key(id);
        let is_previous = cluster.members.values().any(|of| recorded(of) == Some(now));
        let id = recorded(own).filter(|id| own.stopped_in() == Some(id));
        id.is_some_and(|id| is_restored(now) || is_restored(id) && is_previous)
    }

    /// Returns true if `id` is the current cluster, or if no member can have the data of another.
    fn may_start(&self, cluster: &ObservedCluster, id: &Text) -> bool {
        let mut all = cluster.members.values();
        let seen = all.clone().filter_map(recorded);
        let mut seen = seen.chain(all.clone().filter_map(ObservedMember::stopped_in));
        // The members that a restore has left out still record the previous cluster.
        let restored = self.state.restores.keys().find(|id| seen.clone().any(|of| of == *id));
        restored.or(seen.next()) == Some(id)
            || all.all(|of| of.stopped_in() == Some(id) || of.probe == Some(ProbeResult::NoData))
    }
}

fn recorded(member: &ObservedMember) -> Option<&Text> {
    Some(&member.id.as_ref()?.cluster_id)
}
