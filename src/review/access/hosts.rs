//! The machines that get data or keys, and those that no longer do.

use std::collections::BTreeSet;

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::provider::machines::NodeAction;
use quorate_engine::value::Value;

use super::many_workers::{self, Machine};
use super::{Access, AccessKind, Effect};
use crate::review::groups::grouped;
use crate::review::objects::{is_member_or_node, previous, text};
use crate::review::schemas::is_member;
use crate::review::value::connection;

/// Lists the members and nodes that come or go, and any other host that is new to the state.
pub fn access(plan: &Plan) -> Vec<Access> {
    let objects = plan.objects.iter().filter(|object| !object.addr.is_on_lost_host());
    let mut known: BTreeSet<String> =
        objects.clone().filter_map(previous).flat_map(connections).collect();
    let is_first_plan = known.is_empty();
    let mut lines = Vec::new();
    for object in objects.clone().filter(|object| is_member_or_node(object)) {
        let Some(line) = arrival_or_departure(object) else { continue };
        lines.push(line);
        known.extend(object.change.after().into_iter().flat_map(connections));
    }
    // A host's name is free to choose, so a new machine can have the name of a trusted one.
    if !is_first_plan {
        for host in objects.filter_map(|object| object.change.after()).flat_map(connections) {
            if known.insert(host.clone()) {
                lines.push((
                    (Effect::Grant, "Quorate connects to a new host:"),
                    Machine { label: host, network: None },
                ));
            }
        }
    }
    let line = |((effect, lead), machines): ((Effect, &str), Vec<Machine>)| Access {
        effect,
        kind: AccessKind::Host,
        description: format!("{lead} {}", many_workers::list(machines)),
    };
    let mut access: Vec<Access> = grouped(lines).into_iter().map(line).collect();
    access.extend(new_kubelet_certificates(plan));
    access
}

/// A node that joins again looks like a repair, and a compromised worker can ask for that.
fn new_kubelet_certificates(plan: &Plan) -> Option<Access> {
    let mut names = BTreeSet::new();
    for node in &plan.nodes {
        let joins_again =
            |action: &NodeAction| matches!(action, NodeAction::Rejoin | NodeAction::Replace { .. });
        // `kubeadm init` gives the first node of a rebuild its certificate.
        let is_first = node.actions().any(|action| *action == NodeAction::Rebuild);
        if node.actions().any(joins_again) && !is_first {
            names.insert(node.name.as_str());
        }
    }
    if names.is_empty() {
        return None;
    }
    let description = format!(
        "A new kubelet certificate, for its own name only, goes to {}",
        many_workers::names(names)
    );
    Some(Access::grant(AccessKind::Certificate, description))
}

/// Returns the start of a sentence, and the machine that completes it.
fn arrival_or_departure(object: &PlannedObject) -> Option<((Effect, &'static str), Machine)> {
    let (effect, attributes) = match (object.change.action(), previous(object)) {
        (Action::Create, None) => (Effect::Grant, object.change.after()?),
        (Action::Delete, Some(old)) => (Effect::Revoke, old),
        _ => return None,
    };
    let is_worker = attributes.attr("control_plane").and_then(Value::as_bool) == Some(false);
    let lead = match (effect, is_member(&object.addr)) {
        (Effect::Grant, true) => "All data is stored on",
        (_, true) => "etcd stops replicating to",
        (Effect::Grant, false) if is_worker => "Pods and their Secrets can be placed on",
        (Effect::Grant, false) => "The keys of Kubernetes are stored on",
        (_, false) => "Kubernetes no longer runs on",
    };
    let network =
        if is_worker { attributes.attr("host").and_then(many_workers::network_of) } else { None };
    Some(((effect, lead), Machine { label: machine(object, attributes), network }))
}

/// `infra3 (10.0.0.9)`, with the connection if that leads to another address.
fn machine(object: &PlannedObject, attributes: &Value) -> String {
    let name = text(attributes, "name").or(text(attributes, "node_name"));
    let name = name.map_or_else(|| object.addr.to_string(), str::to_owned);
    let addresses = ["address", "peer_address", "dns_name", "peer_dns_name"].into_iter();
    let mut addresses: Vec<String> =
        addresses.filter_map(|name| text(attributes, name)).map(str::to_owned).collect();
    if let Some(host) = attributes.attr("host")
        && let Some(address) = text(host, "address")
        && !addresses.iter().any(|listed| listed == address)
    {
        addresses.extend(connection(host));
    }
    format!("{name} ({})", addresses.join(", "))
}

/// Returns the connections to an object's host, or to each of its members or nodes.
fn connections(object: &Value) -> Vec<String> {
    let maps = ["members", "nodes", "control_planes"].into_iter();
    let nested = maps.filter_map(|name| object.attr(name)?.entries()).flat_map(|map| map.values());
    nested.chain([object]).filter_map(|owner| connection(owner.attr("host")?)).collect()
}
