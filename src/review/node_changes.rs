//! Names the changes to one Kubernetes cluster in an operator's words.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::provider::machines::{
    Disruption, NodeAction, NodeReport, NodeRole, PartUpgrade, UpgradeState,
};
use quorate_engine::world::ReleaseSwitch;
use quorate_providers::builtin_block::BuiltinBlock;
use quorate_providers::kubeadm::resource::{cluster, manifest};
use quorate_providers::kubeadm::spec::rotation;

use super::access::is_routine;
use super::changes::{Change, ChangeKind, Described, of_settings};
use super::groups::grouped;
use super::kube_proxy::is_kube_proxy;
use super::new_cluster::creates_kubernetes;
use super::objects::{has_notes_in_summary, host_of, is_kubeadm, is_user, text};
use super::resource_type::ResourceType;
use super::settings::{Baseline, Comparison, Setting};
use super::{creation, folded};
use crate::wording::text::{count, some_of};

/// The routine settings in which the nodes of a cluster differ.
const SETTINGS_OF_SOME_NODES: [&str; 5] =
    ["drain_timeout", "kubelet_patch", "kubelet_version", "max_unavailable", "pool"];

/// Describes what a restore does to Kubernetes. It changes no setting.
pub fn kubernetes_changes(plan: &Plan) -> Vec<String> {
    let objects: Vec<&PlannedObject> =
        plan.objects.iter().filter(|object| is_kubeadm(object)).collect();
    let changes = notes(&objects).into_iter().chain(membership(&plan.nodes)).map(|(_, line)| line);
    let turns = plan.disruptions.iter().filter(|turn| turn.cluster.is_some());
    let lines = changes.chain(turns.map(Disruption::description));
    let lines = lines.chain(restored_users(plan));
    lines.map(|line| format!("Kubernetes: {line}")).collect()
}

/// Describes the changed `objects` of a cluster, and what the planner reports on its `nodes`.
pub fn changes(
    objects: &[&PlannedObject],
    comparisons: &[Comparison<'_>],
    nodes: &[NodeReport],
) -> Vec<Change> {
    let new_cluster = objects.iter().find(|object| creates_kubernetes(nodes, object));
    if let Some(cluster) = new_cluster.and_then(|object| object.change.after()) {
        let description = creation::describe_kubernetes(cluster, objects);
        return vec![Change { kind: ChangeKind::Create, description }];
    }
    let addrs: BTreeSet<&InstanceAddr> = objects.iter().map(|object| &object.addr).collect();
    let own = comparisons.iter().filter(|comparison| addrs.contains(&comparison.object.addr));
    let upgrade = upgrade(nodes).or_else(|| release_switch(nodes));
    let firewall = own.clone().find_map(vxlan_firewall);
    let existing = own.filter(|comparison| comparison.old().is_some());
    // The state records a new version at once, although no node may get it from this plan.
    let mut reported = nodes.iter().flat_map(|node| &node.changes);
    let has_upgrade = reported.any(|change| matches!(change.action, NodeAction::Upgrade(_)));
    let mut changes = settings(existing, upgrade.is_some() || has_upgrade, nodes);
    changes.extend(upgrade);
    changes.extend(kubelets_of_pools(nodes));
    changes.extend(notes(objects));
    changes.extend(membership(nodes));
    changes.extend(etcd_certificates(objects));
    changes.extend(dropped_manifests(objects));
    changes.extend(dropped_kube_proxy(objects));
    changes.extend(firewall);
    changes.extend(changed_users(objects));

    // Without these lines, a plan that changes only undescribed objects would look empty.
    if changes.is_empty() {
        changes.extend(restarts(nodes));
    }
    let mut acting = objects.to_vec();
    acting.retain(|object| !object.change.steps().is_empty());
    if changes.is_empty() && !acting.is_empty() {
        let resources = count(acting.len(), "resource");
        changes.push((ChangeKind::Other, format!("{resources}: {}", folded::actions(&acting))));
    }
    changes.sort_by_key(|(kind, _)| *kind);
    changes.into_iter().map(|(kind, description)| Change { kind, description }).collect()
}

/// Describes a change of the input `vxlan_firewall`. The rules of one node come and go with it.
fn vxlan_firewall(rules: &Comparison<'_>) -> Option<Described> {
    if BuiltinBlock::of(&rules.object.addr) != Some(BuiltinBlock::VxlanRules) {
        return None;
    }
    let line = match rules.baseline {
        _ if rules.removes_block => "Remove the firewall rules for VXLAN",
        Baseline::Defaults => "Load firewall rules for VXLAN on each node",
        Baseline::Own(_) | Baseline::Sibling(..) => return None,
    };
    Some((ChangeKind::Firewall, line.to_owned()))
}

/// Describes an upgrade from the reports, because one that resumes changes no setting.
fn upgrade(nodes: &[NodeReport]) -> Option<Described> {
    let mut previous = BTreeSet::new();
    let mut target = None;
    for action in nodes.iter().flat_map(NodeReport::actions) {
        if let NodeAction::Upgrade(PartUpgrade { from, to, state, .. }) = action
            && !state.is_of_pool()
        {
            target = Some(to);
            if from != to {
                previous.insert(from);
            }
        }
    }
    let target = target?;
    let line = if previous.is_empty() {
        format!("Finish the upgrade of Kubernetes to {target}")
    } else {
        format!("Upgrade Kubernetes from {} to {target}", some_of(previous))
    };
    Some((ChangeKind::Upgrade, line))
}

/// Describes the kubelets that follow the `kubelet_version` of their pool.
fn kubelets_of_pools(nodes: &[NodeReport]) -> Vec<Described> {
    let mut moves = Vec::new();
    for node in nodes {
        for action in node.actions() {
            let NodeAction::Upgrade(PartUpgrade { to, state, .. }) = action else { continue };
            let lead = match state {
                UpgradeState::PoolAdvances => (ChangeKind::Upgrade, "Upgrade"),
                UpgradeState::PoolReturns => (ChangeKind::Downgrade, "Downgrade"),
                _ => continue,
            };
            moves.push(((lead, to), &node.name));
        }
    }
    let lines = grouped(moves).into_iter().map(|(((kind, verb), to), names)| {
        (kind, format!("{verb} the kubelet to {to} (on {})", some_of(names)))
    });
    lines.collect()
}

/// Describes the first step of an upgrade, or its rollback.
fn release_switch(nodes: &[NodeReport]) -> Option<Described> {
    let ReleaseSwitch { from, to, emulated } =
        nodes.iter().flat_map(NodeReport::actions).find_map(|action| match action {
            NodeAction::SwitchRelease(switch) => Some(switch),
            _ => None,
        })?;
    let line = match emulated {
        Some(emulated) => format!(
            "Upgrade the control plane to {to}, emulating {emulated}. The kubelets keep {emulated} \
             until you delete `emulated_version`"
        ),
        None => format!("Roll back the control plane from {from} to {to}"),
    };
    Some((ChangeKind::Upgrade, line))
}

/// Describes the changed settings. The values of each appear once: here, or under `Access`.
fn settings<'c>(
    comparisons: impl Iterator<Item = &'c Comparison<'c>>,
    omits_version: bool,
    nodes: &[NodeReport],
) -> Vec<Described> {
    let mut lines = BTreeSet::new();
    let mut of_some_nodes = Vec::new();
    let mut under_access = BTreeSet::new();
    for comparison in comparisons {
        // Its notes compare the settings with the cluster's, which the state may not have.
        if is_kube_proxy(comparison.object) {
            continue;
        }
        if !is_kubeadm(comparison.object) {
            lines.extend(of_settings(comparison));
            continue;
        }
        for setting in &comparison.settings {
            let is_version =
                ["kubernetes_version", "emulating_version"].contains(&&*setting.attribute);
            if omits_version && is_version {
                continue;
            }
            if setting.attribute == "kubelet_version" && moves_its_kubelet(comparison, nodes) {
                continue;
            }
            if !is_routine(comparison, setting) {
                under_access.insert(brief_name(setting));
            } else if SETTINGS_OF_SOME_NODES.contains(&&*setting.attribute) {
                of_some_nodes.push((format!("Change {setting}"), host_of(comparison.object)));
            } else {
                lines.insert((ChangeKind::Reconfigure, format!("Change {setting}")));
            }
        }
    }
    for (line, hosts) in grouped(of_some_nodes) {
        let hosts = some_of(hosts.into_iter().flatten());
        lines.insert((ChangeKind::Reconfigure, format!("{line} (on {hosts})")));
    }
    let mut lines: Vec<Described> = lines.into_iter().collect();
    if !under_access.is_empty() {
        let names = some_of(under_access);
        lines.push((ChangeKind::Reconfigure, format!("Change {names} (see Access below)")));
    }
    lines
}

/// Returns true if [`kubelets_of_pools`] has a line for the node of an object.
fn moves_its_kubelet(comparison: &Comparison<'_>, nodes: &[NodeReport]) -> bool {
    let name = comparison.after().and_then(|object| text(object, "node_name"));
    let own = nodes.iter().filter(|node| Some(node.name.as_str()) == name);
    own.flat_map(NodeReport::actions)
        .any(|action| matches!(action, NodeAction::Upgrade(upgrade) if upgrade.state.is_of_pool()))
}

/// `--oidc-issuer-url`, `the volume audit`, `policy.yaml`. `Access` has the whole path.
fn brief_name(setting: &Setting) -> String {
    if setting.attribute == "control_plane_files" {
        return setting.key.rsplit('/').next().unwrap_or_default().to_owned();
    }
    if setting.attribute != "cluster_configuration" {
        return setting.name();
    }
    match setting.key.splitn(3, '.').collect::<Vec<_>>()[..] {
        [_, "extraArgs", flag] => format!("--{flag}"),
        [_, "extraVolumes", volume] => format!("the volume {volume}"),
        _ => setting.name(),
    }
}

/// Returns what only the resource types know, such as drift and renewals. Each node repeats the
/// notes about what all nodes share.
fn notes(objects: &[&PlannedObject]) -> Vec<Described> {
    let mut shown = BTreeSet::new();
    let mut lines = Vec::new();
    for object in objects.iter().filter(|object| has_notes_in_summary(object)) {
        for note in object.change.planned().into_iter().flat_map(|planned| &planned.notes) {
            if shown.insert(note) {
                let is_step = note.starts_with(rotation::HEADLINE);
                let kind = if is_step { ChangeKind::RotateCa } else { ChangeKind::Reconfigure };
                lines.push((kind, as_sentence(note)));
            }
        }
    }
    lines
}

fn as_sentence(note: &str) -> String {
    let mut sentence = note.to_owned();
    if let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    sentence
}

/// Returns true for a cluster on whose nodes Quorate runs kubeadm. Of others, it only has the keys.
fn is_managed_cluster(object: &PlannedObject) -> bool {
    let attributes = object.change.after().or(object.change.before());
    ResourceType::of(&object.addr) == ResourceType::KubeadmCluster
        && attributes.is_some_and(cluster::is_managed)
}

/// Describes the nodes that are added, replaced or removed.
fn membership(reports: &[NodeReport]) -> Vec<Described> {
    let mut nodes = Vec::new();
    for node in reports {
        for action in node.actions() {
            let mut name = node.name.clone();
            let lead = match action {
                NodeAction::Add => (ChangeKind::AddNode, "Add"),
                NodeAction::Rejoin => (ChangeKind::AddNode, "Rejoin"),
                NodeAction::Replace { previous } => {
                    if *previous != name {
                        name = format!("{previous} with {name}");
                    }
                    (ChangeKind::ReplaceNode, "Replace")
                }
                NodeAction::Remove { .. } => (ChangeKind::RemoveNode, "Remove"),
                NodeAction::Destroy => (ChangeKind::Destroy, "Destroy Kubernetes on"),
                NodeAction::StopManaging => (ChangeKind::StopManaging, "Stop managing"),
                _ => continue,
            };
            let names_role = node.role == NodeRole::Worker && *action != NodeAction::Destroy;
            nodes.push(((lead, if names_role { "worker" } else { "node" }), name));
        }
    }
    let mut lines = Vec::new();
    for (((kind, verb), role), names) in grouped(nodes) {
        let plural = if names.len() == 1 { "" } else { "s" };
        lines.push((kind, format!("{verb} the {role}{plural} {}", some_of(names))));
    }
    lines
}

/// Such a change has no step, but nothing repairs those objects afterward.
fn dropped_manifests(objects: &[&PlannedObject]) -> Option<Described> {
    // The objects of a cluster that goes need no mention.
    if removes_cluster(objects) {
        return None;
    }
    let manifests = objects
        .iter()
        .filter(|object| ResourceType::of(&object.addr) == ResourceType::KubernetesManifest);
    let dropped = manifests.filter(|object| object.change.after().is_none());
    let names: Vec<String> =
        dropped.filter_map(|object| manifest::name_of(object.change.before()?)).collect();
    if names.is_empty() {
        return None;
    }
    let line = format!("Stop applying the manifest {}. Its objects stay", some_of(names));
    Some((ChangeKind::Reconfigure, line))
}

/// Removing the input does not bring back the defaults, as a reader might expect.
fn dropped_kube_proxy(objects: &[&PlannedObject]) -> Option<Described> {
    let object = objects.iter().find(|object| is_kube_proxy(object))?;
    if object.change.after().is_some() || removes_cluster(objects) {
        return None;
    }
    let line = "Stop managing the settings of kube-proxy. They stay as they are";
    Some((ChangeKind::Reconfigure, line.to_owned()))
}

fn removes_cluster(objects: &[&PlannedObject]) -> bool {
    objects.iter().any(|object| is_managed_cluster(object) && object.change.after().is_none())
}

/// The first certificate of a node is part of its join.
fn etcd_certificates(objects: &[&PlannedObject]) -> Option<Described> {
    let reissued = objects.iter().filter(|PlannedObject { addr, change, .. }| {
        let stays = change.before().is_some() && change.after().is_some();
        ResourceType::of(addr) == ResourceType::PkiCertificate
            && stays
            && !change.steps().is_empty()
    });
    let hosts: BTreeSet<&str> = reissued.filter_map(|object| host_of(object)).collect();
    if hosts.is_empty() {
        return None;
    }
    let line = format!("Issue new etcd client certificates (on {})", some_of(hosts));
    Some((ChangeKind::Certificates, line))
}

fn restarts(nodes: &[NodeReport]) -> Option<Described> {
    let mut programs = BTreeSet::new();
    for action in nodes.iter().flat_map(NodeReport::actions) {
        if let NodeAction::Restart(names) = action {
            programs.extend(names);
        }
    }
    if programs.is_empty() {
        return None;
    }
    Some((ChangeKind::Reconfigure, format!("Restart {} with new settings", some_of(programs))))
}

/// Returns the line of the field `Changes` for the users among the `objects` of a cluster.
fn changed_users(objects: &[&PlannedObject]) -> Option<Described> {
    let mut users = objects.iter().filter(|object| is_user(object));
    // Those of a cluster that is destroyed have no steps, and need no mention.
    if users.all(|user| user.change.steps().is_empty()) {
        return None;
    }
    Some((ChangeKind::Reconfigure, "Change the users of Kubernetes (see Access below)".to_owned()))
}

/// Returns what a restore says about the users in its plan, if there are any.
fn restored_users(plan: &Plan) -> Option<String> {
    let has_users = plan.objects.iter().any(is_user);
    has_users.then(|| "Give the users the access that the state has".to_owned())
}
