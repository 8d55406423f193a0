//! Describes the health of an etcd cluster, and the safeguards and the downtime of its rollout.

use quorate_engine::plan::Safeguards;
use quorate_engine::quorum::{Cluster, MemberChangeKind, Rollout, Stage, majority};
use quorate_engine::world::Step;

use super::groups::grouped;
use crate::wording::text::count;

/// Describes the steps around the changes, and those that are left out.
pub fn safeguards(Safeguards { before, after, notes, local_backups }: &Safeguards) -> Vec<String> {
    let mut lines = Vec::new();
    if !local_backups.is_empty() {
        lines.push("First, save an encrypted backup of etcd on this computer".to_owned());
    }
    if !before.is_empty() {
        lines.push(format!("Before the changes: {}", distinct_operations(before)));
    }
    if !after.is_empty() {
        lines.push(format!("After the changes: {}", distinct_operations(after)));
    }
    lines.extend(notes.clone());
    lines
}

/// Lists the operations of these steps in order, each only once.
fn distinct_operations(steps: &[Step]) -> String {
    let groups = grouped(steps.iter().map(|step| (step.op.to_string(), ())));
    let operations: Vec<String> = groups.into_iter().map(|(operation, _)| operation).collect();
    operations.join("; ")
}

/// `3 of 3 voting members healthy, tolerates 1 failure`
pub fn health(healthy: usize, voters: usize) -> String {
    format!("{healthy} of {} healthy, {}", count(voters, "voting member"), margin(healthy, voters))
}

/// Like [`health`], but also counts the members that vote although they serve no reads:
/// `1 of 3 voting members healthy and 3 up, tolerates 1 failure`
pub fn health_of(cluster: &Cluster) -> String {
    let healthy = cluster.healthy();
    let up = cluster.voters_up();
    if healthy == up {
        return health(healthy, cluster.voters());
    }
    let voters = count(cluster.voters(), "voting member");
    format!("{healthy} of {voters} healthy and {up} up, {}", margin(up, cluster.voters()))
}

fn margin(up: usize, voters: usize) -> String {
    up.checked_sub(majority(voters)).map_or("no quorum".to_owned(), tolerates)
}

/// `tolerates 1 failure`
pub fn tolerates(failures: usize) -> String {
    match failures {
        0 => "tolerates no failures".to_owned(),
        spare => format!("tolerates {}", count(spare, "failure")),
    }
}

/// Explains why a cluster has no downtime, whether or not any of its members change.
pub fn no_downtime(has_rollout: bool) -> &'static str {
    if has_rollout {
        "None for etcd: one member at a time, and a failure stops the rollout"
    } else {
        "None for etcd"
    }
}

/// Returns a warning if a restart makes the cluster unavailable, which is unavoidable with one or
/// two voting members.
pub fn downtime(rollout: &Rollout) -> Option<String> {
    let mut names: Vec<&str> = Vec::new();
    // Members may have come or gone by then.
    let mut voters = 0;
    for Stage { change, after, .. } in &rollout.stages {
        if change.kind != MemberChangeKind::Restart {
            continue;
        }
        if !after.loses_quorum_without(&change.member) {
            continue;
        }
        // Starting a member that is down takes no vote away.
        if let Some(member) = rollout.before.find(&change.member)
            && member.has_leader
        {
            names.push(&member.name);
            voters = voters.max(after.voters());
        }
    }
    if names.is_empty() {
        return None;
    }
    // Without the name, such clusters share one line in a pull request comment.
    if voters == 1 {
        return Some("etcd is unavailable while its only voting member restarts".to_owned());
    }
    let voters = count(voters, "voting member");
    let names = names.join(" or ");
    Some(format!("etcd has {voters}, so it is unavailable while {names} restarts"))
}
