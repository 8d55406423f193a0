//! Warns about members whose data `kubeadm reset` would delete.
//!
//! That command is the usual advice for a broken node, and it empties /var/lib/etcd even if etcd is
//! external. (kubeadm, cmd/kubeadm/app/cmd/phases/reset/removeetcdmember.go)

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::world::Host;
use quorate_providers::etcd::topology::clients::is_member;
use quorate_providers::kube_formats::release::DATA_DIR;
use quorate_transport::path::below;

use super::problem::Problem;
use super::status::MemberHost;
use super::view::View;

/// Reports the members in the state that share a machine with a node.
pub(super) fn of_status(view: &View<'_>) -> Vec<Problem> {
    // Whoever has not adopted a cluster has no input to set.
    if view.lacks_state {
        return Vec::new();
    }
    let nodes = view.kubernetes.iter().flat_map(|cluster| &cluster.nodes);
    let node_hosts: Vec<Host> = nodes.map(|node| node.host.clone()).collect();
    warning(view.hosts, &node_hosts).map(Problem::from).into_iter().collect()
}

/// Warns in the plan that exposes a member. Later plans leave that to `status`.
pub(super) fn of_plan(objects: &[Proposed<'_>]) -> Option<Diagnostic> {
    let nodes = objects.iter().filter(|object| &*object.addr.block.kind == "kubeadm_join");
    let node_hosts = |is_selected: fn(&&Proposed<'_>) -> bool| -> Vec<Host> {
        nodes.clone().filter(is_selected).filter_map(|node| Host::of_object(node.after)).collect()
    };
    let new_nodes = node_hosts(|node| node.before.is_none());
    let mut members = Vec::new();
    for object in objects.iter().filter(|object| is_member(&object.addr.block.kind)) {
        let Some(member) = MemberHost::of(object.after) else { continue };
        let previous = object.before.and_then(MemberHost::of);
        let stays = previous.is_some_and(|previous| previous.location() == member.location());
        if !stays || is_on_any(&member, &new_nodes) {
            members.push(member);
        }
    }
    warning(&members, &node_hosts(|_| true))
}

fn is_on_any(member: &MemberHost, hosts: &[Host]) -> bool {
    hosts.iter().any(|host| host.address() == member.host.address())
}

/// Returns true for an `etcd_service` in the state that is still kubeadm's static pod.
fn is_stacked(member: &MemberHost) -> bool {
    let is_service = member.addr.as_ref().is_some_and(|addr| &*addr.block.kind == "etcd_service");
    is_service && member.manifest.is_some()
}

fn warning(members: &[MemberHost], node_hosts: &[Host]) -> Option<Diagnostic> {
    let is_exposed = |member: &&MemberHost| {
        // Any other static pod on a node belongs to kubeadm, and Quorate has no advice for it.
        let can_move = member.manifest.is_none() || is_stacked(member);
        let is_on_node = !member.is_on_directory_host && is_on_any(member, node_hosts);
        can_move && is_on_node && below(&member.data_dir, DATA_DIR).is_some()
    };
    let names: Vec<&str> = members.iter().filter(is_exposed).map(|member| &*member.name).collect();
    if names.is_empty() {
        return None;
    }
    let detail = format!(
        "`kubeadm reset` empties {DATA_DIR}, even with an external etcd. These members have their \
         data there, on a Kubernetes node: {}.",
        names.join(", ")
    );
    let first = if members.iter().any(is_stacked) { "Convert them to systemd first. " } else { "" };
    let help = format!(
        "{first}Move the data with `data_dir = \"/var/lib/quorate-etcd\"`: see \
         docs/adopt-kubernetes.md. Until then, do not run that command on these machines."
    );
    Some(Diagnostic::warning("kubeadm reset would delete etcd data", detail).help(help))
}
