//! Refuses to start a stopped member as a second cluster, or to rebuild it into the wrong one.

use super::Planner;
use crate::addr::shell_quoted;
use crate::diag::{Diagnostic, NextStep};
use crate::plan::{Change, Goal};
use crate::quorum::{MemberChangeKind, ObservedCluster, ObservedMember, ProbeResult, host_address};
use crate::state::replaced_by;
use crate::value::Text;

impl Planner<'_> {
    pub(super) fn check_stopped_members(&self, cluster: &ObservedCluster) -> Option<Diagnostic> {
        // Starting a member of a cluster that a restore has replaced must not give it quorum again.
        let may_grow = cluster.running().is_some_and(|now| now.healthy() > 0)
            || replaced_by(self.state, &self.inputs.registry, cluster).is_none();
        let running = cluster.running().map(|now| &now.id);
        let changed = self.plan.objects.iter().filter(|of| !of.change.steps().is_empty());
        let refused = Vec::from_iter(changed.filter_map(|object| {
            let (own, change) = (cluster.members.get(&object.addr)?, &object.change);
            let id = own.stopped_in().filter(|_| self.options.goal != Goal::Destroy)?;
            let is_allowed = match running.filter(|now| may_grow || id != *now) {
                Some(now) => id == now || own.is_replaced || self.is_decided(own, change, now),
                None => change.after().is_none() || self.may_start(cluster, id),
            };
            (!is_allowed).then_some((&object.addr, id))
        }));
        refused.first()?;
        let rows = refused.iter().map(|(addr, id)| format!("\n  {addr} has cluster {id}"));
        let flags = |flag| -> String {
            refused.iter().map(|(addr, _)| format!(" {flag}={}", shell_quoted(*addr))).collect()
        };
        let (detail, help, next) = match running.filter(|id| refused.iter().all(|of| of.1 != *id)) {
            None => (
                "No current member responds, and these may have outdated data:".to_owned(),
                "Bring back hosts that no restore left out, or start one cluster by hand with the \
                 rest stopped. If hosts are lost, run `quorate restore`. To start only the others:"
                    .to_owned(),
                NextStep::Restore,
            ),
            Some(now) => (
                format!("Cluster {now} responds, but stopped members may have other writes:"),
                format!(
                    "To keep their data, stop cluster {now}, start them by hand, and plan again. \
                     To give it up instead:\n  quorate apply{}\nTo leave them stopped for now:",
                    flags("-replace")
                ),
                NextStep::Replace { members: refused.iter().map(|of| of.0.to_string()).collect() },
            ),
        };
        let title = "Member may have the data of another cluster";
        let help = format!("Use the newest state. {help}\n  quorate apply{}", flags("-exclude"));
        Some(Diagnostic::error(title, detail + &String::from_iter(rows)).help(help).next(next))
    }

    /// Returns true if a recorded restore left the member out of the cluster `now`, or if it
    /// replaced `now` with the member's data, on which the change only starts the member.
    fn is_decided(&self, own: &ObservedMember, change: &Change, now: &Text) -> bool {
        let revision = |id| self.state.restores.get(id).map(|record| record.revision);
        let mut ids = self.state.objects.values().filter_map(|of| of.member.as_ref());
        let starts = ids.any(|id| id.cluster_id == *now)
            && matches!(change.member_changes(), [of] if of.kind == MemberChangeKind::Restart);
        let host = own.recorded.as_ref().and_then(host_address).zip(self.state.restores.get(now));
        let is_left_out = host.is_some_and(|(host, restore)| restore.excluded.contains(&host));
        let id = recorded(own).filter(|id| own.stopped_in() == Some(id));
        id.is_some_and(|id| if revision(id) > revision(now) { starts } else { is_left_out })
    }

    /// Returns true if the state records `id` as the current cluster, or no other can exist.
    fn may_start(&self, cluster: &ObservedCluster, id: &Text) -> bool {
        let mut all = cluster.members.values();
        let seen = all.clone().flat_map(|of| recorded(of).into_iter().chain(of.stopped_in()));
        // The members that a restore has left out still record the previous cluster.
        let restored = self.state.restores.keys().find(|id| seen.clone().any(|of| of == *id));
        let empty = [ProbeResult::NoData, ProbeResult::WaitingForPeers].map(Some);
        let agrees = |of: &ObservedMember| of.stopped_in() == Some(id) || empty.contains(&of.probe);
        restored.or(all.clone().find_map(recorded)) == Some(id)
            || restored.is_none() && all.all(agrees)
    }
}

fn recorded(member: &ObservedMember) -> Option<&Text> {
    Some(&member.id.as_ref()?.cluster_id)
}
