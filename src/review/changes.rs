//! Names the changes to one cluster in an operator's words.

use std::collections::BTreeSet;

use quorate_engine::plan::{Action, PlannedObject};
use quorate_engine::quorum::{ClusterCondition, MemberChangeKind};
use quorate_engine::value::Value;
use quorate_providers::builtin_block::{BuiltinBlock, is_in_snapshot_job};
use quorate_providers::pki::shortened_lifetime;
use serde::Serialize;

use super::access::is_routine;
use super::groups::grouped;
use super::member_release::{converts, release, releases};
use super::objects::{host_of, text};
use super::resource_type::ResourceType::{self, *};
use super::schemas::is_member;
use super::settings::{Baseline, Comparison};
use super::{ca_rotation, folded};
use crate::wording::text::{count, some_of};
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
    ReplaceNode,
    AddNode,
    RemoveNode,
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

/// The kind and the description of a change.
pub type Described = (ChangeKind, String);

/// Describes the changes to a cluster's objects, which include its members. `is_complete` is false
/// if the plan may leave out members.
pub fn changes(
    objects: &[&PlannedObject],
    members: &[&PlannedObject],
    comparisons: &[&Comparison<'_>],
    probed: Option<&ClusterCondition>,
    is_complete: bool,
) -> Vec<Change> {
    let mut changes = membership(members, probed, is_complete);
    changes.extend(stop_managing(members));

    let member_hosts: BTreeSet<&str> =
        members.iter().filter_map(|member| host_of(member)).collect();
    let by_host = changes_by_host(objects, members, comparisons, is_complete);
    for ((kind, text), hosts) in grouped(by_host) {
        let hosts: BTreeSet<&str> = hosts.into_iter().flatten().collect();
        if hosts.is_empty() || hosts == member_hosts {
            changes.push((kind, text));
        } else {
            changes.push((kind, format!("{text} (on {})", some_of(hosts))));
        }
    }

    // Without this line, a plan that changes only undescribed objects would look empty.
    let changed: Vec<&PlannedObject> =
        objects.iter().copied().filter(|object| !object.is_unchanged()).collect();
    if changes.is_empty() && !changed.is_empty() {
        let resources = count(changed.len(), "resource");
        changes.push((Other, format!("{resources}: {}", folded::actions(&changed))));
    }
    changes.sort();
    changes.into_iter().map(|(kind, description)| Change { kind, description }).collect()
}

/// Describes the changes that do not affect the membership, each with the name of its host.
fn changes_by_host<'a>(
    objects: &[&'a PlannedObject],
    members: &[&'a PlannedObject],
    comparisons: &[&Comparison<'a>],
    is_complete: bool,
) -> Vec<(Described, Option<&'a str>)> {
    let mut changes = Vec::new();
    // Everything on the host of a member that comes or goes is part of that change.
    let mut joining_or_leaving_hosts = BTreeSet::new();
    for &member in members {
        let has_settings = comparisons.iter().any(|comparison| {
            comparison.object.addr == member.addr && !comparison.settings.is_empty()
        });
        for change in of_member(member, objects, has_settings) {
            changes.push((change, host_of(member)));
        }
        if joins(member) || is_removed(member) {
            joining_or_leaving_hosts.insert(host_of(member));
        }
    }
    for comparison in comparisons {
        let host = host_of(comparison.object);
        if matches!(comparison.baseline, Baseline::Defaults) {
            // Of the objects that have no old values, only a job for existing members has news.
            if !is_in_snapshot_job(&comparison.object.addr)
                || joining_or_leaving_hosts.contains(&host)
            {
                continue;
            }
        }
        changes.extend(of_settings(comparison).into_iter().map(|change| (change, host)));
    }
    for &object in objects {
        let host = host_of(object);
        if object.is_unchanged() || joining_or_leaving_hosts.contains(&host) {
            continue;
        }
        if is_complete && is_list_without_member(object, members) {
            changes.push(((Other, "Remove etcd's files, which no member uses".to_owned()), host));
        } else if let Some(change) = of_object(object) {
            changes.push((change, host));
        }
        // The same step may revert drift and apply a change of the configuration.
        if reverts_drift(object) {
            changes.push(((Drift, "Revert changes made outside of Quorate".to_owned()), host));
        }
    }
    changes
}

/// Returns true for the deletion of the revocation list from a machine whose member has never
/// joined, or has left in an earlier apply. The other files of that member go with it.
fn is_list_without_member(object: &PlannedObject, members: &[&PlannedObject]) -> bool {
    ResourceType::of(&object.addr) == PkiCrl
        && is_removed(object)
        && !object.change.steps().is_empty()
        && members.iter().all(|member| host_of(member) != host_of(object))
}

/// The drift of a resumed change is mostly that change, so it is only listed above the summary.
fn reverts_drift(object: &PlannedObject) -> bool {
    object.drift.is_some()
        && !object.is_resumed
        && !object.change.steps().is_empty()
        && ResourceType::of(&object.addr) != EtcdCluster
}

/// Describes the settings of existing objects that belong to no cluster, with their values.
pub fn settings_outside_clusters(comparisons: &[&Comparison<'_>]) -> Vec<String> {
    let existing = comparisons.iter().filter(|comparison| comparison.old().is_some());
    let lines: BTreeSet<Described> =
        existing.flat_map(|comparison| of_settings(comparison)).collect();
    lines.into_iter().map(|(_, line)| line).collect()
}

/// Describes each changed setting of an object with its old and new value.
pub fn of_settings(comparison: &Comparison<'_>) -> Vec<Described> {
    let addr = &comparison.object.addr;
    if comparison.after().is_none() {
        return Vec::new();
    }
    let settings = comparison.settings.iter();
    // A member lists all its settings, because they are why it restarts.
    if is_member(addr) {
        return settings.map(|setting| (Reconfigure, format!("Change {setting}"))).collect();
    }
    let (kind, owner) = match comparison.resource_type() {
        ContainerRuntime => (Reconfigure, "the runtime's".to_owned()),
        _ if !comparison.is_generated => (Other, format!("{},", addr.config())),
        // These are the default packages, because any others are not routine.
        HostPackage if comparison.is_new() => return Vec::new(),
        _ if is_in_snapshot_job(addr) => (Snapshots, "the snapshot job's".to_owned()),
        PkiCertificate => (Certificates, "the certificates'".to_owned()),
        KubeletDropin => (Reconfigure, "the kubelet's".to_owned()),
        _ => (Other, format!("{},", addr.block)),
    };
    // The field `Access` has the other settings.
    settings
        .filter(|setting| is_routine(comparison, setting))
        .map(|setting| (kind, format!("Change {owner} {setting}")))
        .collect()
}

/// Returns true for an initial member of a new cluster, and for a member that joins a running one.
fn joins(member: &PlannedObject) -> bool {
    let is_initial =
        member.change.action() == Action::Create && member.change.member_changes().is_empty();
    is_initial || has_member_change(member, MemberChangeKind::Join)
}

fn has_new_address(member: &PlannedObject) -> bool {
    let Some(old) = member.change.before() else { return false };
    let Some(new) = member.change.after() else { return false };
    text(old, "address") != text(new, "address")
}

fn is_removed(member: &PlannedObject) -> bool {
    member.change.action() == Action::Delete
}

fn has_member_change(member: &PlannedObject, kind: MemberChangeKind) -> bool {
    member.change.member_changes().iter().any(|change| change.kind == kind)
}

/// `infra0 (10.0.0.6), infra1 (10.0.0.7)`
fn named(members: &[&PlannedObject]) -> String {
    some_of(members.iter().map(|member| name_and_address(member)))
}

/// `infra0 (10.0.0.6)`, or the object's address if either value is unknown or sensitive.
fn name_and_address(member: &PlannedObject) -> String {
    if let Some(attributes) = member.change.after().or(member.change.before())
        && let Some(name) = text(attributes, "name")
        && let Some(address) = text(attributes, "address")
    {
        return format!("{name} ({address})");
    }
    member.addr.to_string()
}

/// Describes the members that are added, removed or rebuilt.
fn membership(
    members: &[&PlannedObject],
    probed: Option<&ClusterCondition>,
    is_complete: bool,
) -> Vec<Described> {
    let removed: Vec<&PlannedObject> =
        members.iter().copied().filter(|member| is_removed(member)).collect();
    let joining = members.iter().copied().filter(|member| joins(member));
    let is_rebuilt = |member: &&PlannedObject| {
        member.change.action() == Action::Replace
            || has_member_change(member, MemberChangeKind::Leave)
            || has_new_address(member)
    };
    let (rebuilt, added): (Vec<_>, Vec<_>) = joining.partition(is_rebuilt);

    let is_new_cluster = matches!(probed, None | Some(ClusterCondition::NotBootstrapped));
    // A partial plan may remove all members that it has, and still leave a cluster.
    let others_stay = match probed {
        Some(ClusterCondition::Running(cluster)) if !is_complete => {
            let listed = cluster.members.iter().filter(|member| !member.is_abandoned);
            listed.count() > members.len()
        }
        _ => false,
    };
    let old = named(&removed);
    let new = named(&added);

    let mut changes = Vec::new();
    match (&removed[..], &added[..]) {
        ([], []) => {}
        ([], [first, ..]) if is_new_cluster && added.len() == members.len() => {
            let version = first.change.after().and_then(|after| release(first, after));
            let version = version.map(|version| format!(" {version}")).unwrap_or_default();
            changes.push((Create, format!("Create an etcd{version} cluster of {new}")));
        }
        ([], _) => changes.push((AddMember, format!("Add {new}"))),
        (_, []) if removed.len() == members.len() && !others_stay => {
            changes.push((Destroy, format!("Destroy the etcd cluster of {old}")));
        }
        (_, []) => changes.push((RemoveMember, format!("Remove {old}"))),
        _ => changes.push((ReplaceMember, format!("Replace {old} with {new}"))),
    }
    for member in rebuilt {
        let name = name_and_address(member);
        changes.push((ReplaceMember, format!("Replace {name}: it rejoins and copies the data")));
    }
    changes
}

/// Describes the effect of a `removed` block on the cluster.
fn stop_managing(members: &[&PlannedObject]) -> Option<Described> {
    let is_forgotten = |member: &&PlannedObject| member.change.action() == Action::Forget;
    if members.is_empty() || !members.iter().all(is_forgotten) {
        return None;
    }
    let names = named(members);
    let text = format!("Stop managing the etcd cluster of {names}. Nothing changes on its hosts.");
    Some((StopManaging, text))
}

/// Describes the changes to a member that stays, except for its settings.
fn of_member(
    member: &PlannedObject,
    objects: &[&PlannedObject],
    has_settings: bool,
) -> Vec<Described> {
    let Some(old) = member.change.before() else { return Vec::new() };
    let Some(new) = member.change.after() else { return Vec::new() };
    let mut changes = Vec::new();
    for step in ca_rotation::steps(old, new, objects) {
        changes.push((RotateCa, step));
    }
    if converts(member) {
        let text = "Convert etcd from kubeadm's static pod to a systemd unit";
        changes.push((Reconfigure, text.to_owned()));
    } else {
        changes.extend(version_change(member));
    }
    let has_turn_without_join = !joins(member) && !member.change.member_changes().is_empty();
    if changes.is_empty() && !has_settings && has_turn_without_join {
        changes.push((Reconfigure, "Start etcd with its configured settings".to_owned()));
    }
    changes
}

/// Describes an upgrade or a downgrade.
fn version_change(member: &PlannedObject) -> Option<Described> {
    let (from, to) = releases(member)?;
    if from < to {
        Some((Upgrade, format!("Upgrade etcd from {from} to {to}")))
    } else {
        Some((Downgrade, format!("Downgrade etcd from {from} to {to}")))
    }
}

/// Describes the change to any other object that matters to an operator.
fn of_object(object: &PlannedObject) -> Option<Described> {
    let before = object.change.before();
    let after = object.change.after();
    let (kind, text) = match (ResourceType::of(&object.addr), BuiltinBlock::of(&object.addr)) {
        (EtcdCluster, _) => return uploads(before, after?),
        _ if object.change.steps().is_empty() => return None,
        _ if object.change.restarts_members() => {
            (Reconfigure, "Restart the kubelet, and with it etcd")
        }
        (PkiCertificate, _) if after.is_some() => return Some(new_certificate(before, after?)),
        (PkiCrl, _) => (Revocation, "Change the list of revoked certificates"),
        (_, Some(BuiltinBlock::FirewallRules)) if after.is_none() => {
            (Firewall, "Remove the firewall rules")
        }
        (_, Some(BuiltinBlock::FirewallRules)) => (Firewall, "Load new firewall rules"),
        _ if !is_in_snapshot_job(&object.addr) => return None,
        (_, Some(BuiltinBlock::SnapshotTimer)) if after.is_none() => {
            (Snapshots, "Stop taking scheduled snapshots")
        }
        _ if after.is_none() => return None,
        _ => (Snapshots, "Update the snapshot job"),
    };
    Some((kind, text.to_owned()))
}

/// Whoever has inherited certificates that last for decades has no job that renews them.
fn new_certificate(before: Option<&Value>, after: &Value) -> Described {
    let text = match before.and_then(|before| shortened_lifetime(before, after)) {
        Some((previous, next)) => format!(
            "Issue new certificates that last {next} days instead of {previous}. Schedule their \
             renewal: see docs/certificates.md"
        ),
        None => "Issue new certificates".to_owned(),
    };
    (Certificates, text)
}

/// Describes a change of the bucket to which an `etcd_cluster` uploads its snapshots.
fn uploads(before: Option<&Value>, after: &Value) -> Option<Described> {
    let new = upload_url(after);
    if before.and_then(upload_url) == new {
        return None;
    }
    let Some(url) = new else { return Some((Snapshots, "Stop uploading snapshots".to_owned())) };
    Some((Snapshots, format!("Upload encrypted snapshots to {url}")))
}

fn upload_url(cluster: &Value) -> Option<String> {
    let s3 = cluster.attr("snapshots_s3").filter(|s3| !s3.is_null())?;
    let bucket = text(s3, "bucket").unwrap_or("…");
    let prefix = text(s3, "prefix").unwrap_or("…");
    Some(format!("s3://{bucket}/{prefix}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_that_replaces_a_much_longer_one_needs_renewals() {
        let after = Value::object([("validity_hours", Value::from(8760))]);
        for (not_after, expected) in [
            ("2027-01-01T00:05:00Z", "Issue new certificates"),
            ("2126-01-01T00:00:00Z", "Issue new certificates that last 365 days instead of 36524"),
        ] {
            let before = Value::object([
                ("not_before", Value::from("2026-01-01T00:00:00Z")),
                ("not_after", Value::from(not_after)),
            ]);
            let (_, text) = new_certificate(Some(&before), &after);
            assert_eq!(text.split('.').next(), Some(expected));
        }
    }
}
