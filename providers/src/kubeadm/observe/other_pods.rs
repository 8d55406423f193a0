//! The operator's own static pods that mount a file of the node, as kube-vip does `admin.conf`.
//!
//! Such a pod keeps a certificate that it has loaded until that expires. Quorate only names the
//! pod: it cannot tell when the pod works again, and the pod may hold the cluster's address.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Query, Reply, WorldError};
use quorate_transport::path::objection;
use quorate_transport::services::Caller;
use quorate_transport::sh;

use crate::kube_formats::container::Container;
use crate::kubeadm::commands::programs;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths;

/// The files that each pod mounts, by the file name of its manifest.
pub(crate) type OtherPods = BTreeMap<String, Vec<String>>;

fn manifest(name: &str) -> String {
    format!("{}/manifests/{name}", paths::DIR)
}

fn is_other_manifest(name: &str) -> bool {
    let path = manifest(name);
    let is_component = Component::ALL.into_iter().any(|component| component.manifest() == path);
    // The kubelet skips dotfiles.
    !is_component && !name.starts_with('.') && objection(&path).is_none()
}

/// Returns the other static pods that mount any of these `files`.
pub(crate) async fn read(
    caller: &Caller,
    files: BTreeSet<String>,
) -> Result<OtherPods, WorldError> {
    let mut pods = OtherPods::new();
    let listing = Query::Names { path: format!("{}/manifests", paths::DIR) };
    let Some(Reply::Names(mut names)) = programs::ask(caller, vec![listing]).await?.pop() else {
        return Ok(pods);
    };
    names.retain(|name| is_other_manifest(name));
    let paths: Vec<String> = names.iter().map(|name| manifest(name)).collect();
    for (name, text) in names.into_iter().zip(programs::texts(caller, &paths).await?) {
        let containers = Container::all(&text);
        let is_mounted = |path: &&String| containers.iter().any(|container| container.sees(path));
        pods.insert(name, files.iter().filter(is_mounted).cloned().collect());
    }
    pods.retain(|_, mounted| !mounted.is_empty());
    Ok(pods)
}

/// Returns a warning for each pod on a node that mounts one of the `changed` files.
pub(crate) fn warnings(
    node_name: &str,
    pods: &OtherPods,
    changed: &BTreeSet<String>,
) -> Vec<Diagnostic> {
    let mut warnings = Vec::new();
    for (name, mounted) in pods {
        let paths: Vec<&str> =
            mounted.iter().filter(|path| changed.contains(*path)).map(String::as_str).collect();
        if paths.is_empty() {
            continue;
        }
        let detail = format!(
            "The static pod in {name} on {node_name} mounts {}, which this plan changes. It may \
             keep the previous content until it restarts, even after a certificate has expired.",
            paths.join(", ")
        );
        // kubernetes.io: "Certificate Management with kubeadm", "Manual certificate renewal"
        let active = sh::quote(&manifest(name));
        let hidden = sh::quote(&manifest(&format!(".{name}")));
        let help = format!(
            "After the apply, restart it on one node at a time: `mv {active} {hidden} && sleep 30 \
             && mv {hidden} {active}`. Deleting the pod with kubectl does not restart it."
        );
        warnings.push(Diagnostic::warning("Static pod is not restarted", detail).help(help));
    }
    warnings
}
