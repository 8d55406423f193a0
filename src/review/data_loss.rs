//! Finds the data that a plan deletes irrecoverably, or takes out of use.

use std::collections::BTreeSet;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::provider::machines::{Disruption, Loss};
use quorate_engine::scope::Goal;
use quorate_engine::world::{Host, Op, Step};
use quorate_providers::kubeadm::recovery::has_encryption_keys;
use serde_json::Value as Json;

use super::groups::grouped;
use super::objects::{host_of, text};
use super::resource_type::ResourceType;
use super::sealed_keys::SealedKeys;
use crate::wording::text::some_of;

/// Lists the directory trees, snapshots, data of pods and keys that the plan permanently deletes.
pub fn deleted(plan: &Plan) -> Vec<Help> {
    let trees = on_hosts(plan, |_, step| match &step.op {
        Op::RemoveTree { path, what } => Some(format!("{path} ({what})")),
        _ => None,
    });
    let keys = plan.objects.iter().filter_map(|object| lost_key(plan, object));
    let drained = lost_in_drains(plan.disruptions.iter());
    trees
        .into_iter()
        .chain(pruned_snapshots(plan))
        .chain(drained)
        .map(Help::from)
        .chain(keys)
        .collect()
}

/// Lists what the drains of these turns delete, with one line of each kind for all nodes.
pub fn lost_in_drains<'t>(turns: impl Iterator<Item = &'t Disruption>) -> Vec<String> {
    let (mut with_data, mut bare, mut unlisted) = (Vec::new(), Vec::new(), Vec::new());
    for turn in turns {
        for loss in &turn.lost {
            match loss {
                Loss::EmptyDir(pod) => with_data.push(pod),
                Loss::BarePod(pod) => bare.push(pod),
                Loss::UnlistedPods => unlisted.push(&turn.name),
                Loss::LocalVolume(_) | Loss::UnlistedVolumes => {}
            }
        }
    }
    let mut lines = Vec::new();
    if !with_data.is_empty() {
        lines.push(format!("the emptyDir data of {}", some_of(with_data)));
    }
    if !bare.is_empty() {
        lines.push(format!(
            "bare pods, which no controller recreates: {}. Any that are created after this plan \
             are deleted too",
            some_of(bare)
        ));
    }
    if !unlisted.is_empty() {
        lines
            .push(format!("any emptyDir data and bare pods on {} (not listed)", some_of(unlisted)));
    }
    lines
}

/// Lists the local volumes of the nodes that leave. Their files stay on those machines.
pub fn stranded_volumes(turns: &[Disruption]) -> Vec<String> {
    const LEAD: &str = "Out of the reach of pods";
    let (mut volumes, mut unlisted) = (Vec::new(), Vec::new());
    for turn in turns {
        for loss in &turn.lost {
            match loss {
                Loss::LocalVolume(volume) => volumes.push(format!("{volume} on {}", turn.name)),
                Loss::UnlistedVolumes => unlisted.push(&turn.name),
                Loss::EmptyDir(_) | Loss::BarePod(_) | Loss::UnlistedPods => {}
            }
        }
    }
    let mut lines = Vec::new();
    if !volumes.is_empty() {
        lines.push(format!("{LEAD}: the local volumes {}", some_of(volumes)));
    }
    if !unlisted.is_empty() {
        lines.push(format!("{LEAD}: any local volumes on {} (not listed)", some_of(unlisted)));
    }
    lines
}

/// Lists the snapshots that the job will prune only because the plan lowers a limit. The numbers
/// follow from the limits, because a plan has no access to the bucket, and the job saves further
/// snapshots before it prunes.
fn pruned_snapshots(plan: &Plan) -> Vec<String> {
    let mut on_hosts = Vec::new();
    let mut in_buckets = BTreeSet::new();
    for object in plan.objects.iter().filter(|object| object.change.after().is_some()) {
        let Some(previous) = plan.previously_reviewed.get(&object.addr) else { continue };
        let current = plan.reviewed_values(&object.addr);
        let lowered = |limit: &str| {
            let old = previous.get(limit)?.as_u64()?;
            let new = current.get(limit)?.as_u64()?;
            (new < old).then_some((old, new))
        };
        if let Some(limits) = lowered("keep") {
            on_hosts.extend(host_of(object).map(|host| (limits, host)));
        }
        if let Some((old, new)) = lowered("keep_days") {
            let text = |name: &str| current.get(name).and_then(Json::as_str).unwrap_or("…");
            in_buckets.insert(format!(
                "the snapshots in s3://{}/{} that are {new} to {old} days old, by the snapshot job",
                text("bucket"),
                text("prefix")
            ));
        }
    }
    let on_hosts = grouped(on_hosts).into_iter().map(|((old, new), hosts)| {
        format!(
            "the oldest {} of up to {old} snapshots per host on {}, by the snapshot job",
            old - new,
            some_of(hosts)
        )
    });
    on_hosts.chain(in_buckets).collect()
}

/// Lists what the plan overwrites after it has saved a copy.
pub fn overwritten(plan: &Plan) -> Vec<String> {
    plan.disruptions.iter().flat_map(|turn| turn.overwritten.clone()).collect()
}

/// Lists the data that the plan renames.
pub fn set_aside(plan: &Plan) -> Vec<String> {
    on_hosts(plan, |member, step| {
        let Op::SetAside { path, .. } = &step.op else { return None };
        // The step is also planned for a blank host, where etcd can create the directory meanwhile.
        match has_data(member, step, path) {
            Some(true) => Some(format!("{path} is renamed, not deleted,")),
            Some(false) => None,
            None => Some(format!("Any data in {path} is renamed, not deleted,")),
        }
    })
}

/// Returns whether `path` exists on the step's host, or `None` if the plan does not record that.
fn has_data(member: &PlannedObject, step: &Step, path: &str) -> Option<bool> {
    let before = member.change.before()?;
    if Host::of_object(before) != step.host {
        return None;
    }
    if path.strip_suffix("/member")? != text(before, "data_dir")? {
        return None;
    }
    Some(text(before, "data")? == "present")
}

fn on_hosts(plan: &Plan, describe: fn(&PlannedObject, &Step) -> Option<String>) -> Vec<String> {
    let all = grouped(plan.objects.iter().flat_map(|object| {
        let steps = object.change.steps().into_iter();
        steps.filter_map(move |step| describe(object, step).zip(step.host.as_ref()))
    }));
    let describe = |(what, mut hosts): (String, Vec<_>)| {
        // Several steps may do the same on one host.
        let mut seen = BTreeSet::new();
        hosts.retain(|host: &&Host| seen.insert(host.to_string()));
        format!("{what} on {}", some_of(hosts))
    };
    all.into_iter().map(describe).collect()
}

/// Describes the key that is lost with an object, if the state holds its only copy.
fn lost_key(plan: &Plan, object: &PlannedObject) -> Option<Help> {
    if !matches!(object.change.action(), Action::Delete | Action::Replace) {
        return None;
    }
    // `destroy` first keeps the state under a dated name.
    if plan.options.goal == Goal::Destroy {
        return None;
    }
    let addr = &object.addr;
    let before = object.change.before()?;
    let keys = SealedKeys::of(addr, before)?;
    let successor = plan.objects.iter().find(|new| {
        let is_similar =
            new.addr.block.kind == addr.block.kind && new.addr.config() != addr.config();
        is_similar && new.change.action() == Action::Create
    });
    let hint = successor.map_or(Help::default(), |_| {
        help!(" (to rename it instead, first run `{}`)", Quorate::StateMv)
    });
    let mut line = Help::from(keys.description) + hint;
    if ResourceType::of(addr) == ResourceType::KubeadmCluster && has_encryption_keys(before) {
        line += help!(
            ". Without them, the encrypted data in all snapshots is unreadable. To keep them, \
             first run: {}",
            keys.export_command
        );
    }
    Some(line)
}
