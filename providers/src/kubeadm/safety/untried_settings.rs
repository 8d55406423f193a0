//! Refuses to join a control plane node with settings that no running node has.
//!
//! `kubeadm join` reads the settings from the ConfigMaps, so they are uploaded before any node has
//! tried them. One that stops a component would stay there, and `kubeadm upgrade` would give it to
//! every node. A rollback of the upload was rejected, because an interrupted join would skip it.
//! So was changing the running nodes first: a single one would wait for the new node to be ready.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::plan::{ScheduledObject, ScheduledPlan};

use crate::host::files;
use crate::kube_formats::fields::{self, Fields};
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::resource::cluster::{ControlPlaneAttrs, KIND as CLUSTER};
use crate::kubeadm::resource::{join, node_config};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::Declared;

/// Returns an error for each control plane that a node would join with untried settings.
pub(crate) fn check(plan: &ScheduledPlan<'_>) -> Vec<Diagnostic> {
    let clusters = plan.objects.iter().filter(|object| object.kind() == CLUSTER);
    clusters.filter_map(|cluster| check_cluster(plan, cluster)).collect()
}

fn check_cluster(plan: &ScheduledPlan<'_>, cluster: &ScheduledObject<'_>) -> Option<Diagnostic> {
    // `kubeadm init` tries the settings before any node joins.
    if runs_kubeadm(cluster) {
        return None;
    }
    let objects = plan.objects.iter().filter(|object| object.addr.module == cluster.addr.module);
    let joins = objects.clone().filter(|object| runs_kubeadm(object));
    let joining = joins.filter_map(|object| join::control_plane_name(object.after?)).next()?;
    let wanted = Declared::of(cluster.after?).ok()?;
    let running = objects.clone().filter_map(running_settings);
    let uploaded = tried_config_maps(cluster, objects, &wanted);
    let untried = running.map(|settings| untried_fields(&settings, &wanted, uploaded.as_ref()));
    // One node that runs with the settings proves them.
    let untried = untried.min_by_key(BTreeSet::len)?;
    if untried.is_empty() {
        return None;
    }
    Some(refusal(&joining, &untried).about(cluster.addr.to_string()))
}

fn runs_kubeadm(object: &ScheduledObject<'_>) -> bool {
    object.steps().any(|(_, step)| sets_up_node(step))
}

/// Returns the settings of a `kubeadm_node`, if it is a control plane node that runs and stays.
fn running_settings(object: &ScheduledObject<'_>) -> Option<Declared> {
    if object.kind() != "kubeadm_node" {
        return None;
    }
    let before = object.before?;
    // The node may be lost, and then says nothing about the nodes that have replaced it.
    if files::is_moved(before, object.after?) {
        return None;
    }
    if !node_config::has_api_server(before) {
        return None;
    }
    Declared::of(before).ok()
}

/// Returns the digests of the fields in the ConfigMaps, if a node has tried those. A rebuild that
/// was interrupted after `kubeadm init` has, but has not recorded that for the node.
fn tried_config_maps<'p>(
    cluster: &ScheduledObject<'_>,
    objects: impl Iterator<Item = &'p ScheduledObject<'p>>,
    wanted: &Declared,
) -> Option<Fields> {
    let before = cluster.before?;
    // No apply has had these settings, so only an edit can have put them there.
    if !untried_fields(&Declared::of(before).ok()?, wanted, None).is_empty() {
        return None;
    }
    // A change of a running node uploads the kubelets' settings before it tries them.
    let nodes = objects.filter(|object| object.kind() == "kubeadm_node");
    if nodes.filter_map(|node| node.before).any(node_config::has_unfinished_change) {
        return None;
    }
    ControlPlaneAttrs::of(before).observed()?.into_values().find_map(|node| node.summary.settings)
}

/// Returns the fields that differ, and that could stop a component or the kubelet. Those with the
/// same digest in `uploaded` do not count.
fn untried_fields(
    running: &Declared,
    wanted: &Declared,
    uploaded: Option<&Fields>,
) -> BTreeSet<String> {
    let is_uploaded = |path: &str, value: Option<&String>| {
        let digest = value.map(|value| sha256_hex(value.as_bytes()));
        uploaded.is_some_and(|uploaded| uploaded.get(path) == digest.as_ref())
    };
    let (of_cluster, of_kubelets) = (wanted.cluster_fields(), wanted.kubelet_fields());
    let mut untried = BTreeSet::new();
    for path in fields::differing(&running.cluster_fields(), &of_cluster) {
        if is_uploaded(path, of_cluster.get(path)) {
            continue;
        }
        // A new node often needs a name of its own, and a name stops nothing.
        if fields::is_in(path, "apiServer.certSANs") {
            continue;
        }
        if Component::ALL.into_iter().any(|component| fields::is_in(path, component.section())) {
            untried.insert(path.to_owned());
        }
    }
    for path in fields::differing(&running.shared_kubelet_fields(), &of_kubelets) {
        if !is_uploaded(&format!("kubelet.{path}"), of_kubelets.get(path)) {
            untried.insert(format!("{path} for the kubelets"));
        }
    }
    untried
}

fn refusal(joining: &str, untried: &BTreeSet<String>) -> Diagnostic {
    let rows: String = untried.iter().map(|path| format!("\n  - {path}")).collect();
    let detail = format!(
        "{joining} would join with settings that no running node has, and a join cannot roll them \
         back if they fail:{rows}\nNothing was changed."
    );
    let help = format!(
        "Keep the previous settings until {joining} has joined, and then change them. If the running \
         nodes need the new settings, first apply those without {joining} in `nodes`."
    );
    Diagnostic::error("Cannot add a control plane node and change its settings at once", detail)
        .help(help)
}
