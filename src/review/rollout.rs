//! Describes the order in which the members of a running cluster change, and the cluster's fault
//! tolerance after each change.

use quorate_engine::plan::Safeguards;
use quorate_engine::quorum::{Cluster, MemberChangeKind, Rollout, Stage, majority};
use quorate_engine::world::Step;
use serde::Serialize;

use super::{OrderTable, grouped};
use crate::wording::text::{clean, count};

/// One member change, with the number of failures that the cluster tolerates.
#[derive(Serialize)]
pub struct TurnRow {
    member: String,
    description: String,
    voters: usize,
    tolerance_during: usize,
    tolerance_after: usize,
}

/// Returns the changes in order.
pub fn turns(rollout: &Rollout) -> Vec<TurnRow> {
    let mut turns = Vec::new();
    let mut before = &rollout.before;
    for stage in &rollout.stages {
        let Stage { change, after, .. } = stage;
        let is_voter_up =
            before.find(&change.member).is_some_and(|member| member.is_voter && member.has_leader);
        let mut tolerance_during = before.failure_tolerance();
        if change.kind == MemberChangeKind::Restart && is_voter_up {
            tolerance_during = tolerance_during.saturating_sub(1);
        }
        turns.push(TurnRow {
            member: change.member.to_string(),
            description: describe_change(rollout, stage),
            voters: after.voters(),
            tolerance_during: tolerance_during.min(after.failure_tolerance()),
            tolerance_after: after.failure_tolerance(),
        });
        before = after;
    }
    turns
}

/// Describes the steps around the changes, and those that are left out.
pub fn safeguards(Safeguards { before, after, notes }: &Safeguards) -> Vec<String> {
    let mut lines = Vec::new();
    if !before.is_empty() {
        lines.push(format!("First: {}", distinct_operations(before)));
    }
    if !after.is_empty() {
        lines.push(format!("Last: {}", distinct_operations(after)));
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

/// Describes one change: `infra0, the leader, restarts`.
fn describe_change(rollout: &Rollout, stage: &Stage) -> String {
    let before = rollout.before.find(&stage.change.member);
    let role = match before {
        // A member that was removed earlier joins as a new member.
        _ if stage.change.kind == MemberChangeKind::Join => "",
        Some(member) if member.is_leader => ", the leader,",
        Some(member) if !member.has_leader => ", which is down,",
        _ => "",
    };
    let action = match (stage.change.kind, before) {
        (MemberChangeKind::Restart, Some(member)) if !member.has_leader => "starts".to_owned(),
        (kind, _) => kind.to_string(),
    };
    format!("{}{role} {action}", clean(&stage.change.member))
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

/// Explains why these changes cause no downtime.
pub fn no_downtime(turns: &[TurnRow]) -> &'static str {
    match turns {
        [] => "None for etcd",
        _ => "None for etcd: one member at a time, and a failure stops the rollout",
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
        return Some("Unavailable while the only voting member restarts".to_owned());
    }
    let voters = count(voters, "voting member");
    let names = names.join(" or ");
    Some(format!("The cluster has {voters}, so it is unavailable while {names} restarts"))
}

/// Returns the same as [`rows`], for a view that aligns the columns itself.
pub fn table(turns: &[TurnRow]) -> OrderTable {
    let row = |(turn, number): (&TurnRow, usize)| {
        vec![
            format!("{number}. {}", turn.description),
            turn.voters.to_string(),
            turn.tolerance_during.to_string(),
            turn.tolerance_after.to_string(),
        ]
    };
    OrderTable {
        columns: &["Order", "Voters", "Failures tolerated meanwhile", "Afterward"],
        rows: turns.iter().zip(1..).map(row).collect(),
    }
}

/// Returns a table of the changes, each with the fault tolerance after and during it.
pub fn rows(turns: &[TurnRow]) -> Vec<String> {
    let width = turns.iter().map(|turn| turn.description.chars().count()).max().unwrap_or(0);
    let row = |(turn, number): (&TurnRow, usize)| {
        let TurnRow { description, tolerance_during: during, tolerance_after: after, .. } = turn;
        let during = if during < after { format!(" ({during} meanwhile)") } else { String::new() };
        let voters = count(turn.voters, "voter");
        format!("{number}. {description:width$}   {voters}, {}{during}", tolerates(*after))
    };
    turns.iter().zip(1..).map(row).collect()
}
