//! Describes the order in which the members of a running cluster change, and the cluster's fault
//! tolerance after each change.

use quorate_engine::plan::Safeguards;
use quorate_engine::quorum::{Cluster, MemberChangeKind, Rollout, Stage, majority};
use quorate_engine::world::Step;
use serde::Serialize;

use super::grouped;
use crate::text::{clean, count};

/// One member change, with the number of failures that the cluster tolerates.
#[derive(Serialize)]
pub struct Turn {
    member: String,
    description: String,
    voters: usize,
    tolerance_during: usize,
    tolerance_after: usize,
}

/// Returns the changes in order.
pub fn turns(rollout: &Rollout) -> Vec<Turn> {
    let befores = [&rollout.before].into_iter().chain(rollout.stages.iter().map(|of| &of.after));
    let turns = rollout.stages.iter().zip(befores).map(|(stage, before)| {
        let Stage { change, after, .. } = stage;
        let stops = change.kind == MemberChangeKind::Restart
            && before.find(&change.member).is_some_and(|of| of.is_voter && of.has_leader);
        let during = before.failure_tolerance().saturating_sub(stops.into());
        Turn {
            member: change.member.to_string(),
            description: describe_change(rollout, stage),
            voters: after.voters(),
            tolerance_during: during.min(after.failure_tolerance()),
            tolerance_after: after.failure_tolerance(),
        }
    });
    turns.collect()
}

/// Describes the steps around the changes, and those that are left out.
pub fn safeguards(Safeguards { before, after, notes }: &Safeguards) -> Vec<String> {
    let line = |when: &str, steps: &[Step]| {
        let ops = grouped(steps.iter().map(|step| (step.op.to_string(), ())));
        let ops = Vec::from_iter(ops.into_iter().map(|(op, _)| op)).join("; ");
        steps.first().map(|_| format!("{when}: {ops}"))
    };
    line("First", before).into_iter().chain(line("Last", after)).chain(notes.clone()).collect()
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
pub fn no_downtime(turns: &[Turn]) -> &'static str {
    match turns {
        [] => "None for etcd",
        _ => "None for etcd: one member at a time, and a failure stops the rollout",
    }
}

/// Returns a warning if a restart makes the cluster unavailable, which is unavoidable with one or
/// two voting members.
pub fn downtime(rollout: &Rollout) -> Option<String> {
    let restarts =
        rollout.stages.iter().filter(|stage| stage.change.kind == MemberChangeKind::Restart);
    let paused = restarts.filter(|stage| stage.after.loses_quorum_without(&stage.change.member));
    let members = paused.filter_map(|stage| rollout.before.find(&stage.change.member));
    let names: Vec<&str> =
        members.filter(|member| member.has_leader).map(|member| &*member.name).collect();
    let voters = count(rollout.before.voters(), "voting member");
    (!names.is_empty()).then(|| {
        format!(
            "The cluster has {voters}, so it is unavailable while {} restarts",
            names.join(" or ")
        )
    })
}

/// Returns a table of the changes, each with the fault tolerance after and during it.
pub fn rows(turns: &[Turn]) -> Vec<String> {
    let width = turns.iter().map(|turn| turn.description.chars().count()).max().unwrap_or(0);
    let row = |(turn, number): (&Turn, usize)| {
        let Turn { description, tolerance_during: during, tolerance_after: after, .. } = turn;
        let during = if during < after { format!(" ({during} meanwhile)") } else { String::new() };
        let voters = count(turn.voters, "voter");
        format!("{number}. {description:width$}   {voters}, {}{during}", tolerates(*after))
    };
    turns.iter().zip(1..).map(row).collect()
}
