//! Finds what a plan does with each member's data, and asks the [lineage table](lineage::permit)
//! whether that is allowed.

use std::collections::BTreeMap;

use super::Planner;
use crate::addr::InstanceAddr;
use crate::advice::{Quorate, help};
use crate::diag::{Diagnostic, NextStep};
use crate::plan::{Change, PlannedObject};
use crate::quorum::lineage::{DataAction, Denial, Standing};
use crate::quorum::{MemberChangeKind, ObservedCluster, ObservedMember, ProbeResult};
use crate::scope::{Goal, PlanOptions};

#[cfg(doc)]
use crate::quorum::lineage;

/// An action that a plan takes on a member.
#[derive(Clone, Debug)]
pub struct MemberAction {
    /// The address of the member.
    pub addr: InstanceAddr,
    /// The action.
    pub action: DataAction,
}

impl Planner<'_> {
    /// Returns the actions that the plan takes on members.
    pub(super) fn member_actions(&self) -> Vec<MemberAction> {
        let mut actions = Vec::new();
        for object in &self.plan.objects {
            let Some(cluster) = self.clusters.get(&object.addr) else { continue };
            let Some(member) = cluster.members.get(&object.addr) else { continue };
            for action in self.actions_on(object, member) {
                actions.push(MemberAction { addr: object.addr.clone(), action });
            }
        }
        actions
    }

    /// Describes the change of a member in the terms of the lineage table, which then permits or
    /// refuses each action. What is not returned here is not checked against the table.
    fn actions_on(&self, object: &PlannedObject, member: &ObservedMember) -> Vec<DataAction> {
        let mut changes = object.change.member_changes().iter();
        let joins_or_leaves = changes.any(|change| change.kind != MemberChangeKind::Restart)
            || self.leaves(object).is_some();
        let mut actions = Vec::new();
        if joins_or_leaves {
            actions.push(DataAction::ChangeMembership);
        }
        // `destroy` is the explicit request to give up whatever data the members have.
        if object.change.steps().is_empty() || self.options.goal == Goal::Destroy {
            return actions;
        }
        let is_discarded = matches!(object.change, Change::Delete { .. } | Change::Replace { .. });
        let keeps_its_data = !joins_or_leaves && !is_discarded;
        // Only the data of a stopped member needs judging. A member that responds belongs to the
        // cluster that serves, and the data on an unreachable host or disk is not touched.
        let is_stopped = matches!(member.probe, Some(ProbeResult::Down(_)));
        match (is_stopped, keeps_its_data) {
            (true, true) => actions.push(DataAction::Start),
            (true, false) => actions.push(DataAction::SetAside),
            (false, true) => actions.push(DataAction::Restart),
            (false, false) => {}
        }
        actions
    }
}

/// Returns the error for the actions on this cluster's members that the table refuses.
pub fn refuse_actions(
    cluster: &ObservedCluster,
    actions: &[MemberAction],
    options: &PlanOptions,
) -> Option<Diagnostic> {
    let mut refused: BTreeMap<Denial, Refused<'_>> = BTreeMap::new();
    for MemberAction { addr, action } in actions {
        let Some(member) = cluster.members.get(addr) else { continue };
        if let Err(denial) = cluster.permit(member, *action) {
            refused.entry(denial).or_default().insert(addr, member);
        }
    }
    // The first denials are about the whole cluster, and explain any later ones.
    let (denial, members) = refused.pop_first()?;
    Some(match denial {
        Denial::ForeignClusterServes => foreign_cluster_serves(cluster, &members),
        Denial::SupersededClusterServes => superseded_cluster_serves(cluster),
        Denial::MayHaveOtherWrites => may_have_other_writes(cluster, &members, options),
        Denial::MayBeOutdated => may_be_outdated(cluster, &members, options),
    })
}

/// The members whose actions are refused for one reason.
type Refused<'c> = BTreeMap<&'c InstanceAddr, &'c ObservedMember>;

const OTHER_DATA: &str = "Member may have the data of another cluster";

fn foreign_cluster_serves(cluster: &ObservedCluster, members: &Refused<'_>) -> Diagnostic {
    let recorded = cluster.record().and_then(|record| record.current());
    let recorded = recorded.map_or("another one".to_owned(), ToString::to_string);
    let detail = format!(
        "etcd cluster {} responds, but the state records {recorded}. The state is outdated, or someone \
         has restored or bootstrapped a member by hand. Nothing was changed. This plan would \
         start, add or remove:{}",
        serving_id(cluster),
        describe(cluster, members)
    );
    let help = help!(
        "Use the newest state. If this is the newest, choose the data to keep:\n  - The state's \
         cluster: stop the members that respond, and plan again.\n  - The cluster that responds: \
         run `{}`, and then `{}`.",
        Quorate::SnapshotSave.with("FILE"),
        Quorate::Restore.with("FILE")
    );
    Diagnostic::error("etcd cluster is not the one in the state", detail)
        .help(help)
        .next(NextStep::RestoreState)
}

fn superseded_cluster_serves(cluster: &ObservedCluster) -> Diagnostic {
    let detail = format!(
        "Only members that the last restore left out respond, as cluster {}. This plan would add \
         members to that cluster or remove them from it. Nothing was changed.",
        serving_id(cluster)
    );
    let help = help!(
        "Start the restored members, then run `{}` to reunite the cluster. If their data is lost, \
         run `{}` and `{}`.",
        Quorate::Restore,
        Quorate::SnapshotSave.with("FILE"),
        Quorate::Restore.with("FILE")
    );
    Diagnostic::external("Split brain detected", detail).help(help).next(NextStep::RestoreSnapshot)
}

/// Explains the refusal to start stopped members, or to set their data aside, while the recorded
/// cluster responds and their data is not known to belong to it. Only the operator can decide which
/// data to keep, so the advice has a command for each choice.
fn may_have_other_writes(
    cluster: &ObservedCluster,
    members: &Refused<'_>,
    options: &PlanOptions,
) -> Diagnostic {
    let serving = serving_id(cluster);
    let detail = format!(
        "etcd cluster {serving} responds, but these stopped members may have writes that it lacks. \
         Nothing was changed.{}",
        describe(cluster, members)
    );
    let addrs: Vec<&InstanceAddr> = members.keys().copied().collect();
    let needed: Vec<String> = addrs.iter().map(ToString::to_string).collect();
    let mut help = help!(
        "Use the newest state. To set their data aside and keep cluster {serving}:\n  {}\nTo leave \
         them stopped for now:\n  {}",
        options.command_to_replace(&needed, true),
        options.command_to_exclude(&addrs)
    );
    // A restore stops the cluster, so it is advised only if the cluster ID in each member's data
    // was readable. Otherwise the restore may fail to read that data too.
    if members.values().all(|member| member.cluster_of_data().is_some()) {
        let listed = cluster.members.values().filter_map(|member| member.listed.as_ref());
        let responding = listed.filter(|listed| listed.is_responding);
        let responding: Vec<&str> = responding.map(|listed| &*listed.name).collect();
        help += help!(
            "\nTo keep their data instead of cluster {serving}, stop the members that respond, and \
             run:\n  {}",
            Quorate::Restore.with(format!("-exclude-survivor={}", responding.join(",")))
        );
    }
    let replaced = options.replace_and(needed);
    Diagnostic::error(OTHER_DATA, detail).help(help).next(NextStep::Replace { members: replaced })
}

fn may_be_outdated(
    cluster: &ObservedCluster,
    members: &Refused<'_>,
    options: &PlanOptions,
) -> Diagnostic {
    let detail = format!(
        "No current member responds, and these stopped members are not known to have the current \
         data. Starting them could form a second cluster. Nothing was changed.{}",
        describe(cluster, members)
    );
    let help = if members.len() == cluster.members.len() {
        help!(
            "Use the newest state. If this is the newest, choose the data to keep:\n  - The data \
             that the members have: run `{}`.\n  - The state's cluster: restore a snapshot of it, \
             with `{}`.",
            Quorate::Restore,
            Quorate::Restore.with("FILE")
        )
    } else {
        help!(
            "Use the newest state, and bring back the hosts that have the current data. If they \
             are lost, run `{}`. To start only the other members:\n  {}",
            Quorate::Restore,
            options.command_to_exclude(&members.keys().copied().collect::<Vec<_>>())
        )
    };
    Diagnostic::error(OTHER_DATA, detail).help(help).next(NextStep::Restore)
}

fn serving_id(cluster: &ObservedCluster) -> &str {
    cluster.running().map_or("", |running| &running.id)
}

/// Returns a line for each member, with what is known about its data.
fn describe(cluster: &ObservedCluster, members: &Refused<'_>) -> String {
    let mut lines = String::new();
    for (addr, member) in members {
        let data = match (member.cluster_of_data(), cluster.standing_of(member)) {
            (Some(id), Standing::Current) => format!("has cluster {id}, which the state records"),
            (Some(id), Standing::Superseded) => format!("has cluster {id}, from before a restore"),
            (Some(id), _) => format!("has cluster {id}, which the state does not record"),
            (None, Standing::Empty) => "has no data".to_owned(),
            (None, _) => "has data whose cluster ID cannot be read".to_owned(),
        };
        lines += &format!("\n  {addr} {data}");
    }
    lines
}
