//! Names the changes to one cluster in an operator's words.

use std::collections::BTreeSet;

use quorate_engine::plan::{Action, PlannedObject};
use quorate_engine::quorum::{ClusterCondition, MemberChangeKind};
use quorate_engine::value::Value;
use quorate_providers::builtin_block::{BuiltinBlock, is_in_snapshot_job};
use quorate_providers::etcd::EtcdRelease;
use quorate_providers::etcd::KnownMember;
use serde::Serialize;

use super::sections::host_of;
use super::{ca_rotation, folded, grouped};
use crate::text::{count, some_of};
use ChangeKind::*;

/// What a change means for the cluster. Policies match on these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    Create,
    Destroy,
    StopManaging,
    Upgrade,
    Downgrade,
    ReplaceMember,
    AddMember,
    RemoveMember,
    RotateCa,
    Reconfigure,
    Certificates,
    Revocation,
    Snapshots,
    Firewall,
    Drift,
    NewQuorate,
    Other,
}

/// One change to a cluster.
#[derive(Debug, Serialize)]
pub struct Change {
    /// The kind of change.
    pub kind: ChangeKind,
    /// A sentence for people, such as `Upgrade etcd from 3.5.36 to 3.6.17`.
    pub description: String,
}

type Described = (ChangeKind, String);

/// Describes the changes to a cluster's objects, which include its members. `is_complete` is false
/// if the plan may leave out members.
pub fn changes(
    objects: &[&PlannedObject],
    members: &[&PlannedObject],
    probed: Option<&ClusterCondition>,
    is_complete: bool,
) -> Vec<Change> {
    let mut all = membership(members, probed, is_complete);
    all.extend(stop_managing(members));
    let own = members
        .iter()
        .flat_map(|of| of_member(of, objects).into_iter().map(|it| (it, host_of(of))));
    // Everything on the host of a member that comes or goes is part of that change.
    let moving = members.iter().filter(|of| joins(of) || of.change.action() == Action::Delete);
    let moving = BTreeSet::from_iter(moving.map(|member| host_of(member)));
    let changed = objects.iter().copied().filter(|object| !object.is_unchanged());
    let others = changed.clone().filter(|object| !moving.contains(&host_of(object)));
    let others = others.flat_map(|object| {
        // The same step may revert drift and apply a change of the configuration.
        let reverts = object.drift.is_some()
            && !object.change.steps().is_empty()
            && &*object.addr.block.kind != "etcd_cluster";
        let drift = reverts.then(|| (Drift, "Revert changes made outside of Quorate".to_owned()));
        of_object(object).into_iter().chain(drift).map(|change| (change, host_of(object)))
    });
    let everywhere = BTreeSet::from_iter(members.iter().filter_map(|member| host_of(member)));
    for ((kind, text), hosts) in grouped(own.chain(others)) {
        let hosts = BTreeSet::from_iter(hosts.into_iter().flatten());
        let is_partial = !hosts.is_empty() && hosts != everywhere;
        all.push((kind, if is_partial { format!("{text} (on {})", some_of(hosts)) } else { text }));
    }
    if let (true, rest @ [_, ..]) = (all.is_empty(), &Vec::from_iter(changed)[..]) {
        all.push((Other, format!("{}: {}", count(rest.len(), "resource"), folded::actions(rest))));
    }
    all.sort();
    all.into_iter().map(|(kind, description)| Change { kind, description }).collect()
}

/// Returns a string attribute, unless it is sensitive.
fn text<'v>(object: &'v Value, name: &str) -> Option<&'v str> {
    object.attr(name).filter(|value| !value.is_sensitive() && !object.is_sensitive())?.as_str()
}

fn release(member: &PlannedObject, value: &Value) -> Option<EtcdRelease> {
    text(value, "version").or(text(value, "image"))?;
    KnownMember::of(&member.addr, value)?.release
}

fn joins(member: &PlannedObject) -> bool {
    member.change.action() == Action::Create && member.change.member_changes().is_empty()
        || member.change.member_changes().iter().any(|of| of.kind == MemberChangeKind::Join)
}

/// `infra0 (10.0.0.6), infra1 (10.0.0.7)`
fn named(members: &[&PlannedObject]) -> String {
    some_of(members.iter().map(|member| {
        let value = member.change.after().or(member.change.before());
        let known = value.and_then(|of| text(of, "name").zip(text(of, "address")));
        known.map_or_else(|| member.addr.to_string(), |(name, at)| format!("{name} ({at})"))
    }))
}

fn membership(
    members: &[&PlannedObject],
    probed: Option<&ClusterCondition>,
    is_complete: bool,
) -> Vec<Described> {
    let all = members.iter().copied();
    let removed = Vec::from_iter(all.clone().filter(|of| of.change.action() == Action::Delete));
    let (rebuilt, added): (Vec<_>, Vec<_>) = all.filter(|of| joins(of)).partition(|member| {
        member.change.member_changes().iter().any(|of| of.kind == MemberChangeKind::Leave)
    });
    let is_new = probed.is_none_or(|of| *of == ClusterCondition::NotBootstrapped);
    let others_stay = !is_complete
        && matches!(probed, Some(ClusterCondition::Running(now))
        if now.members.iter().filter(|of| !of.is_abandoned).count() > members.len());
    let (old, new) = (named(&removed), named(&added));
    let change = match (removed.len(), &added[..]) {
        (0, []) => None,
        (0, [first, ..]) if is_new && added.len() == members.len() => {
            let version = first.change.after().and_then(|after| release(first, after));
            let version = version.map(|version| format!(" {version}")).unwrap_or_default();
            Some((Create, format!("Create an etcd{version} cluster of {new}")))
        }
        (0, _) => Some((AddMember, format!("Add {new}"))),
        (all, []) if all == members.len() && !others_stay => {
            Some((Destroy, format!("Destroy the cluster of {old}")))
        }
        (_, []) => Some((RemoveMember, format!("Remove {old}"))),
        _ => Some((ReplaceMember, format!("Replace {old} with {new}"))),
    };
    let rebuilt = rebuilt.chunks(1).map(|member| {
        (ReplaceMember, format!("Replace {}: it rejoins and copies the data", named(member)))
    });
    change.into_iter().chain(rebuilt).collect()
}

/// Describes the effect of a `removed` block on the cluster.
fn stop_managing(members: &[&PlannedObject]) -> Option<Described> {
    let is_forgotten = |member: &&PlannedObject| member.change.action() == Action::Forget;
    if members.is_empty() || !members.iter().all(is_forgotten) {
        return None;
    }
    let names = named(members);
    let text = format!("Stop managing the cluster of {names}. Nothing changes on its hosts.");
    Some((StopManaging, text))
}

/// Describes the changes to a member that stays.
fn of_member(member: &PlannedObject, objects: &[&PlannedObject]) -> Vec<Described> {
    let Some((old, new)) = member.change.before().zip(member.change.after()) else { return vec![] };
    let mut all =
        Vec::from_iter(ca_rotation::steps(old, new, objects).into_iter().map(|of| (RotateCa, of)));
    all.extend(match (release(member, old), release(member, new)) {
        (Some(a), Some(b)) if a < b => Some((Upgrade, format!("Upgrade etcd from {a} to {b}"))),
        (Some(a), Some(b)) if a > b => Some((Downgrade, format!("Downgrade etcd from {a} to {b}"))),
        _ => None,
    });
    let has_new_version = all.iter().any(|(kind, _)| *kind != RotateCa);
    let mut settings = folded::changed_settings(member);
    settings.retain(|name| match &**name {
        "binary" | "binary_sha256" | "image" | "version" => !has_new_version,
        name => !["trusted_cas", "peer_ca_certificate_pem"].contains(&name),
    });
    if !settings.is_empty() {
        all.push((Reconfigure, format!("Change {}", some_of(settings))));
    } else if all.is_empty() && !joins(member) && !member.change.member_changes().is_empty() {
        all.push((Reconfigure, "Start etcd with its configured settings".to_owned()));
    }
    all
}

/// Describes the change to any other object that matters to an operator.
fn of_object(object: &PlannedObject) -> Option<Described> {
    let (before, after) = (object.change.before(), object.change.after());
    let (kind, text) = match (&*object.addr.block.kind, BuiltinBlock::of(&object.addr)) {
        ("etcd_cluster", _) => return uploads(before, after?),
        _ if object.change.steps().is_empty() => return None,
        ("pki_certificate", _) if after.is_some() => (Certificates, "Issue new certificates"),
        ("pki_crl", _) => (Revocation, "Change the list of revoked certificates"),
        (_, Some(BuiltinBlock::FirewallRules)) if after.is_none() => {
            (Firewall, "Remove the firewall rules")
        }
        (_, Some(BuiltinBlock::FirewallRules)) => (Firewall, "Load new firewall rules"),
        _ if !is_in_snapshot_job(&object.addr) => return None,
        (_, Some(BuiltinBlock::SnapshotTimer)) if after.is_none() => {
            (Snapshots, "Stop taking scheduled snapshots")
        }
        _ => after.map(|_| (Snapshots, "Update the snapshot job"))?,
    };
    Some((kind, text.to_owned()))
}

fn uploads(before: Option<&Value>, after: &Value) -> Option<Described> {
    let [old, new] =
        [before, Some(after)].map(|of| of?.attr("snapshots_s3").filter(|s3| !s3.is_null()));
    let text = new.map_or("Stop uploading snapshots".to_owned(), |s3| {
        let [bucket, prefix] = ["bucket", "prefix"].map(|name| text(s3, name).unwrap_or("…"));
        format!("Upload encrypted snapshots to s3://{bucket}/{prefix}")
    });
    (old != new).then_some((Snapshots, text))
}
