//! Refuses new etcd members while an API server needs a repair by its `kubeadm_node`, because it is
//! down or half changed.
//!
//! `kubeadm_external_etcd` restarts each API server and waits for it, and the repair waits for that
//! object. So the apply would stop after the members have changed, and so would every later one.
//! Skipping the broken server would not help: the last one that serves could then not restart.

use quorate_engine::advice::help;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{ScheduledObject, ScheduledPlan};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, NodeEffect};

use crate::attrs;
use crate::kubeadm::resource::node_config;
use crate::kubeadm::spec::paths::API_SERVER;

/// Returns an error for each control plane whose repair has to come first.
pub(crate) fn check(plan: &ScheduledPlan<'_>) -> Vec<Diagnostic> {
    // A restore repairs no node.
    if plan.is_part_of_restore {
        return Vec::new();
    }
    let switching = plan.objects.iter().filter(|object| gets_other_endpoints(object));
    switching.filter_map(|etcd| check_control_plane(plan, etcd)).collect()
}

fn gets_other_endpoints(object: &ScheduledObject<'_>) -> bool {
    let Some((before, after)) = object.before.zip(object.after) else { return false };
    object.kind() == "kubeadm_external_etcd" && !attrs::same(before, after, &["endpoints"])
}

fn check_control_plane(plan: &ScheduledPlan<'_>, etcd: &ScheduledObject<'_>) -> Option<Diagnostic> {
    let awaited: Vec<&Host> = restarted_api_servers(etcd).collect();
    let module = plan.objects.iter().filter(|object| object.addr.module == etcd.addr.module);
    let nodes = module.filter(|object| object.kind() == "kubeadm_node");
    let mut repaired =
        nodes.filter(|node| restarted_api_servers(node).any(|host| awaited.contains(&host)));
    let (node, fault) = repaired.find_map(|node| Some((node, fault_of(node.before?)?)))?;
    let name = attrs::text(node.after?, "node_name")?;
    let detail = format!(
        "The API server on {name} {fault}. This plan would repair it only after it has given all \
         API servers the new etcd members, which needs that server. Nothing was changed."
    );
    let help = help!(
        "First apply with the previous members and nodes, even if one of them is lost. If an \
         interrupted change cannot finish without that one, revert it too. Then replace the members."
    );
    let error = Diagnostic::error("API server must be repaired first", detail);
    Some(error.help(help).about(node.addr.to_string()))
}

/// Says why the API server of a `kubeadm_node` may not come back from a restart.
fn fault_of(node: &Value) -> Option<&'static str> {
    if node_config::is_unready(node) {
        return Some("is not ready");
    }
    node_config::has_unfinished_change(node).then_some("has the files of an interrupted change")
}

fn restarted_api_servers<'p>(
    object: &ScheduledObject<'p>,
) -> impl Iterator<Item = &'p Host> + use<'p> {
    let restart = NodeEffect::Restart(API_SERVER.to_owned());
    let restarts = object.steps().filter(move |(_, step)| step.effects.contains(&restart));
    restarts.filter_map(|(_, step)| step.host.as_ref())
}
