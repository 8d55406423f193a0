//! Describes the order in which the members of a running cluster change, and the cluster's fault
//! tolerance after each change.

use quorate_engine::plan::Safeguards;
use quorate_engine::quorum::{Cluster, MemberChangeKind, Rollout, Stage};

use super::step_line;
use crate::text::{clean, count};

/// Returns the introduction to a cluster's rollout.
pub fn sentence(rollout: &Rollout) -> String {
    match rollout.stages.len() {
        1 => "One member of a running cluster will change.".to_owned(),
        members => format!(
            "{members} member changes will be rolled out to a running cluster, one at a time. Each \
             member must be healthy before the next change. A failure stops the rollout."
        ),
    }
}

/// Returns one sentence for each step around the changes, and for each that is left out.
pub fn safeguards(Safeguards { before, after, notes }: &Safeguards) -> Vec<String> {
    let before = before.iter().map(|step| format!("Before any change, on {}.", step_line(step)));
    let after = after.iter().map(|step| format!("At the end, on {}.", step_line(step)));
    before.chain(after).chain(notes.iter().cloned()).collect()
}

/// Describes one change: `infra0, the leader, restarts`.
pub fn describe_change(rollout: &Rollout, stage: &Stage) -> String {
    let before = rollout.before.find(&stage.change.member);
    let role = match before {
        // A member that was removed earlier joins as a new member.
        _ if stage.change.kind == MemberChangeKind::Join => "",
        Some(member) if member.is_leader => ", the leader,",
        Some(member) if !member.healthy => ", which is down,",
        _ => "",
    };
    let action = match (stage.change.kind, before) {
        (MemberChangeKind::Restart, Some(member)) if !member.healthy => "starts".to_owned(),
        (kind, _) => kind.to_string(),
    };
    format!("{}{role} {action}", clean(&stage.change.member))
}

/// Describes the cluster after a change: `3 voting members, tolerates 1 failure`.
pub fn describe_quorum(cluster: &Cluster) -> String {
    let voters = count(cluster.voters(), "voting member");
    match cluster.failure_tolerance() {
        0 => format!("{voters}, tolerates no failures"),
        spare => format!("{voters}, tolerates {}", count(spare, "failure")),
    }
}

/// Returns a warning if a restart makes the cluster unavailable, which is unavoidable with one or
/// two voting members.
pub fn downtime_warning(rollout: &Rollout) -> Option<String> {
    let restarts =
        rollout.stages.iter().filter(|stage| stage.change.kind == MemberChangeKind::Restart);
    let paused = restarts.filter(|stage| stage.after.loses_quorum_without(&stage.change.member));
    let members = paused.filter_map(|stage| rollout.before.find(&stage.change.member));
    let names: Vec<&str> =
        members.filter(|member| member.healthy).map(|member| &*member.name).collect();
    let voters = count(rollout.before.voters(), "voting member");
    (!names.is_empty()).then(|| {
        format!(
            "The cluster has {voters}, so it is unavailable while {} restarts.",
            names.join(" or ")
        )
    })
}

/// Returns the changes in order, each with the fault tolerance after it.
pub fn rows(rollout: &Rollout) -> Vec<String> {
    let actions: Vec<String> =
        rollout.stages.iter().map(|stage| describe_change(rollout, stage)).collect();
    let width = actions.iter().map(|action| action.chars().count()).max().unwrap_or(0);
    let row = |(index, (stage, action)): (usize, (&Stage, &String))| {
        format!("{}. {action:width$}   {}", index + 1, describe_quorum(&stage.after))
    };
    rollout.stages.iter().zip(&actions).enumerate().map(row).collect()
}
