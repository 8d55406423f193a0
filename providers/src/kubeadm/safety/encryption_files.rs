//! Refuses a `host_file` as the encryption configuration of a control plane that Quorate runs.
//!
//! It would restart no API server, and would overwrite the keys that a restore has added.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{ScheduledObject, ScheduledPlan};
use quorate_engine::world::Host;

use crate::attrs;
use crate::kubeadm::resource::cluster::{self, KIND};
use crate::kubeadm::spec::declared::Declared;

/// Returns an error for each control plane whose file a `host_file` would change or contend for.
pub(crate) fn check(plan: &ScheduledPlan<'_>) -> Vec<Diagnostic> {
    let clusters = plan.objects.iter().filter(|object| object.kind() == KIND);
    clusters.filter_map(|cluster| check_cluster(plan, cluster)).collect()
}

fn check_cluster(plan: &ScheduledPlan<'_>, cluster: &ScheduledObject<'_>) -> Option<Diagnostic> {
    let after = cluster.after.filter(|after| cluster::is_managed(after))?;
    let declared = Declared::of(after).ok()?;
    let mut paths = cluster.before.map(cluster::encryption::paths_in_use).unwrap_or_default();
    paths.extend(declared.encryption_file());
    let hosts: Vec<Host> = cluster::node_hosts(after).into_iter().map(|node| node.host).collect();
    for file in plan.objects.iter().filter(|object| object.kind() == "host_file") {
        // One that changes nothing must not block other work, such as a repair of etcd.
        let contends = declared.encryption.is_some() && file.after.is_some();
        if file.steps().next().is_none() && !contends {
            continue;
        }
        for object in file.before.into_iter().chain(file.after) {
            let Some(path) = attrs::text(object, "path") else { continue };
            let is_on_node = attrs::host(object).is_ok_and(|host| hosts.contains(&host));
            if is_on_node && paths.contains(path) {
                return Some(refusal(file, path));
            }
        }
    }
    None
}

fn refusal(file: &ScheduledObject<'_>, path: &str) -> Diagnostic {
    let detail = format!(
        "{path} has the keys of the API servers. A `host_file` would not restart them, and could \
         remove a key that the Secrets need. Nothing was changed."
    );
    let help = help!(
        "Move its current content to `files` of the control plane, as a sensitive value, and \
         delete the block. If the state has the block, also run: {}",
        Quorate::StateRm.with(file.addr.config().to_string())
    );
    let error = Diagnostic::error("Encryption configuration cannot be a host_file", detail);
    error.help(help).about(file.addr.to_string())
}
