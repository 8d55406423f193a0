//! Refuses the rules of `vxlan_firewall` if they would drop the pod traffic of a node.
//!
//! The module has checked that each declared address is private. But the rules also assume that a
//! node uses that address, and that the nodes which Quorate has not joined have private ones.

use std::net::IpAddr;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::world::{Host, Look, Query, Reply, join_all};

use crate::attrs;
use crate::builtin_block::BuiltinBlock;
use crate::host::facts::Facts;
use crate::host::files;
use crate::kubeadm::api::network::{Network, NetworkNode, NetworkQuery};
use crate::kubeadm::api::{drain, request};
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::resource::join::is_worker;
use crate::kubeadm::spec::pod_network::{address_in_rules, is_private};
use crate::kubeadm::spec::registration::Registration;

/// A node that gets new rules.
struct FilteredNode {
    name: String,
    host: Host,
    /// The only address at which it will accept VXLAN.
    declared: IpAddr,
    /// The first address in its kubelet flag `node-ip`.
    node_ip: Option<IpAddr>,
    /// True if its kubelet has registered an address, and keeps it.
    is_running: bool,
}

impl FilteredNode {
    fn of(join: &Proposed<'_>, rules: &Proposed<'_>) -> Option<FilteredNode> {
        let node_ip = Registration::of(join.after).flags().remove("node-ip");
        Some(FilteredNode {
            name: attrs::text(join.after, "node_name")?.to_owned(),
            host: Host::of_object(join.after)?,
            declared: address_in_rules(attrs::text(rules.after, "content")?)?,
            node_ip: node_ip.and_then(|list| list.split(',').next()?.parse().ok()),
            is_running: join.before.is_some() && !join.steps.iter().any(sets_up_node),
        })
    }

    fn other_node_ip(&self) -> Option<String> {
        let FilteredNode { name, declared, .. } = self;
        let flag = self.node_ip.filter(|flag| flag != declared)?;
        Some(format!("{name} is declared with {declared}, but its `node-ip` is {flag}"))
    }

    /// A host that does not respond is reported elsewhere.
    async fn missing_interface(&self, look: &dyn Look) -> Option<String> {
        let FilteredNode { name, declared, .. } = self;
        let replies = look.ask(&self.host, vec![Query::Facts]).await.ok()?;
        let [Reply::Value(facts)] = &replies[..] else { return None };
        let addresses = Facts::read(facts).ok()?.addresses?;
        if addresses.iter().any(|address| address.parse() == Ok(*declared)) {
            return None;
        }
        Some(format!("{name} is declared with {declared}, which none of its interfaces has"))
    }
}

/// Returns true if a module has the firewall after a plan.
pub fn is_declared(cluster: &Proposed<'_>, objects: &[Proposed<'_>]) -> bool {
    objects.iter().any(|object| object.addr.module == cluster.addr.module && is_rules(object))
}

fn is_rules(object: &Proposed<'_>) -> bool {
    BuiltinBlock::of(object.addr) == Some(BuiltinBlock::VxlanRules)
}

/// Checks the nodes of a `kubeadm_cluster` whose rules a plan writes.
pub async fn check(
    look: &dyn Look,
    cluster: &Proposed<'_>,
    objects: &[Proposed<'_>],
) -> Option<Diagnostic> {
    let own = || objects.iter().filter(|object| object.addr.module == cluster.addr.module);
    let joins: Vec<&Proposed<'_>> = own()
        .filter(|object| &*object.addr.block.kind == "kubeadm_join")
        .filter(|join| !files::is_on_directory_host(join.after))
        .collect();
    let mut filtered = Vec::new();
    for rules in own().filter(|object| is_rules(object) && !object.steps.is_empty()) {
        let join = joins.iter().find(|join| join.addr.key == rules.addr.key);
        filtered.extend(join.and_then(|join| FilteredNode::of(join, rules)));
    }

    let mut problems: Vec<String> =
        filtered.iter().filter_map(FilteredNode::other_node_ip).collect();
    let missing = join_all(filtered.iter().map(|node| node.missing_interface(look))).await;
    problems.extend(missing.into_iter().flatten());
    if problems.is_empty() && filtered.iter().any(|node| node.is_running) {
        let Some(registered) = registered_nodes(look, &joins).await else {
            return Some(unknown_addresses());
        };
        problems.extend(registered.iter().filter_map(|node| dropped_address(node, &filtered)));
    }
    if problems.is_empty() {
        return None;
    }
    let rows: String = problems.iter().map(|problem| format!("\n  - {problem}")).collect();
    let detail = format!(
        "With `vxlan_firewall`, a node accepts pod traffic only at its declared address, and only \
         from private addresses. The pods of these nodes would be cut off. Nothing was changed.{rows}"
    );
    let help = "Declare each node with the private address that it has and uses, which `kubectl get \
                nodes -o wide` shows as INTERNAL-IP. If SSH needs another address, give that in \
                `hosts`. Otherwise remove `vxlan_firewall`, and open UDP port 8472 only to the \
                nodes in a firewall of your own.";
    Some(Diagnostic::error("Firewall would drop pod traffic", detail).help(help))
}

/// Returns the nodes that the first API server that answers has.
async fn registered_nodes(look: &dyn Look, joins: &[&Proposed<'_>]) -> Option<Vec<NetworkNode>> {
    let control_planes = joins.iter().filter(|join| !is_worker(join.after));
    for host in control_planes.filter_map(|join| Host::of_object(join.after)) {
        let query = request::ask(&host, &NetworkQuery::State).query;
        let replies = look.ask(&host, vec![query]).await.unwrap_or_default();
        if let Ok(network) = drain::decode::<Network>(replies.first()) {
            return Some(network.nodes);
        }
    }
    None
}

/// Flannel sends and receives at the address that a node has registered.
fn dropped_address(node: &NetworkNode, filtered: &[FilteredNode]) -> Option<String> {
    let (name, address) = (&node.name, node.address?);
    match filtered.iter().find(|own| own.name == *name) {
        // It registers again.
        Some(own) if !own.is_running => None,
        Some(own) if own.declared != address => {
            Some(format!("{name} is declared with {}, but uses {address}", own.declared))
        }
        _ if !is_private(address) => Some(format!("{name} uses {address}, which is not private")),
        _ => None,
    }
}

/// This is no error, because the same plan may repair the API servers.
fn unknown_addresses() -> Diagnostic {
    let detail = "No API server has listed the nodes. `vxlan_firewall` cuts off the pods of a node \
                  that uses a public address, or another one than it is declared with.";
    let help = "After the apply, compare INTERNAL-IP in `kubectl get nodes -o wide` with `nodes` \
                and `workers`.";
    Diagnostic::warning("Addresses of the nodes were not checked", detail).help(help)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_that_a_user_has_joined_needs_only_a_private_address() {
        for (kind, address, is_dropped) in [
            ("InternalIP", "192.168.7.7", false),
            ("InternalIP", "203.0.113.7", true),
            ("ExternalIP", "203.0.113.7", true),
            ("InternalIP", "fd00::7", true),
            ("Hostname", "w7", false),
        ] {
            let status = json!({ "addresses": [{ "type": kind, "address": address }] });
            let node = NetworkNode::of(&json!({ "metadata": { "name": "w7" }, "status": status }));
            assert_eq!(dropped_address(&node, &[]).is_some(), is_dropped, "{address}");
        }
    }
}
