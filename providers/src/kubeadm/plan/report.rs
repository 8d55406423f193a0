//! Says what a plan does to each node.
//!
//! Three resource types and the rollout each decide a part of that. This is the only place that
//! knows which part each has, so that no summary needs to.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::machines::{
    ChangeStatus, Disruption, MachineAction, NodeAction, NodeReport, NodeRole, ObjectChange,
    PartUpgrade, PlannedChanges, ReportedChange, UpgradeState, UpgradedPart, WaitReason,
};
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use super::{kind, upgrade};
use crate::attrs;
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::observe::health::NodeState;
use crate::kubeadm::resource::node_config::versions::{NodeVersions, WantedVersions};
use crate::kubeadm::resource::node_config::{self, NodeAttrs};
use crate::kubeadm::resource::{cluster, join};
use crate::kubeadm::spec::version::is_behind;
use crate::kubeadm::status::Kubernetes;

/// Returns the reports by cluster, the control plane nodes first.
pub(super) fn of(
    plan: &PlannedChanges<'_>,
    turns: &[Disruption],
    known: Vec<NodeReport>,
) -> Vec<NodeReport> {
    let mut reports = Reports::default();
    for NodeReport { cluster, role, name, changes } in known {
        reports.0.entry(Node { cluster, role, name }).or_default().extend(changes);
    }
    let objects = plan.objects.iter().filter(|object| !object.addr.is_on_lost_host());
    let destroyed: BTreeSet<_> = (objects.clone())
        .filter(|object| destroys_cluster(object))
        .map(|object| &object.addr.module)
        .collect();
    for object in objects {
        match kind(object) {
            cluster::KIND => reports.add_initialization(object),
            "kubeadm_join" => reports.add_join(object, destroyed.contains(&object.addr.module)),
            "kubeadm_node" if !plan.is_part_of_restore && is_stopped(object) => {
                reports.add_stopped_node(object)
            }
            _ => {}
        }
    }
    reports.add_turns(plan, turns);
    reports.add_missing_nodes(plan);
    let report =
        |(Node { cluster, role, name }, changes)| NodeReport { cluster, role, name, changes };
    reports.0.into_iter().map(report).collect()
}

/// Reports that a `kubeadm_node` waits for its upgrade, unless it has its declared version.
pub(super) fn waiting_upgrade(
    object: &ObjectChange<'_>,
    state: &UpgradeState,
    reason: &WaitReason,
) -> Option<NodeReport> {
    let Node { cluster, role, name } = Node::of_settings(object)?;
    let versions = NodeVersions::of(object.before?)?;
    let wanted = WantedVersions::of(object.after?)?;
    let of_control_plane = |from: &Option<String>| {
        let from = from.clone().filter(|from| is_behind(Some(from), &wanted.kubernetes))?;
        let to = wanted.kubernetes.clone();
        Some(PartUpgrade { part: UpgradedPart::ControlPlane, from, to, state: state.clone() })
    };
    let upgrade = of_control_plane(&versions.components)
        .or_else(|| upgrade::state::of_kubelet(object.before?, &wanted, state))
        // The add-ons are upgraded with the components of a node.
        .or_else(|| of_control_plane(&versions.addons))?;
    let action = NodeAction::Upgrade(upgrade);
    let changes = vec![ReportedChange { action, status: ChangeStatus::Waiting(reason.clone()) }];
    Some(NodeReport { cluster, role, name, changes })
}

/// Reports that a `kubeadm_node` gets other settings, files or certificates.
pub(super) fn new_settings(object: &ObjectChange<'_>) -> Option<NodeReport> {
    let Node { cluster, role, name } = Node::of_settings(object)?;
    let is_resumed = object.before.is_some_and(node_config::has_unfinished_change);
    let status = ChangeStatus::resumed_if(is_resumed);
    let changes = vec![ReportedChange { action: NodeAction::Reconfigure, status }];
    Some(NodeReport { cluster, role, name, changes })
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    cluster: String,
    role: NodeRole,
    name: String,
}

impl Node {
    fn new(addr: &InstanceAddr, name: &str, is_worker: bool) -> Node {
        Node {
            cluster: Kubernetes::name_of(&addr.module),
            role: role(is_worker),
            name: name.into(),
        }
    }

    fn of_join(addr: &InstanceAddr, join: &Value) -> Option<Node> {
        Some(Node::new(addr, attrs::text(join, "node_name")?, join::is_worker(join)))
    }

    fn of_settings(object: &ObjectChange<'_>) -> Option<Node> {
        let node = NodeAttrs::of(object.after?);
        Some(Node::new(object.addr, &node.node_name()?, node.address().is_none()))
    }
}

fn role(is_worker: bool) -> NodeRole {
    if is_worker { NodeRole::Worker } else { NodeRole::ControlPlane }
}

#[derive(Default)]
struct Reports(BTreeMap<Node, Vec<ReportedChange>>);

impl Reports {
    fn add(&mut self, node: Node, action: NodeAction, status: ChangeStatus) {
        self.0.entry(node).or_default().push(ReportedChange { action, status });
    }

    /// Adds the node on which a `kubeadm_cluster` runs `kubeadm init`.
    fn add_initialization(&mut self, object: &ObjectChange<'_>) {
        let Some((_, planned)) = object.apply else { return };
        let Some(init) = planned.steps.iter().find(|step| sets_up_node(step)) else { return };
        let Some(host) = &init.host else { return };
        let mut nodes = cluster::node_hosts(&planned.after).into_iter();
        let name = nodes.find(|node| node.host == *host).map(|node| node.name);
        let node = Node::new(object.addr, name.as_deref().unwrap_or(&host.name), false);
        let is_new = object.before.is_none() && object.lost.is_none();
        let action = if is_new { NodeAction::Create } else { NodeAction::Rebuild };
        self.add(node, action, ChangeStatus::resumed_if(object.is_unfinished));
    }

    fn add_join(&mut self, object: &ObjectChange<'_>, is_cluster_destroyed: bool) {
        let Some(attributes) = object.after.or(object.before).or(object.lost) else { return };
        let Some(node) = Node::of_join(object.addr, attributes) else { return };
        let action = match (object.before, object.after) {
            (_, None) if object.is_forgotten => NodeAction::StopManaging,
            (_, None) if is_cluster_destroyed => NodeAction::Destroy,
            (_, None) => NodeAction::Remove { is_cleaned: cleans_host(object, attributes) },
            (None, Some(_)) if object.lost.is_some() => NodeAction::Rejoin,
            (None, Some(_)) => NodeAction::Add,
            (Some(before), Some(_)) if object.is_replaced => {
                let previous = attrs::text(before, "node_name").unwrap_or(&node.name);
                NodeAction::Replace { previous: previous.to_owned() }
            }
            (Some(_), Some(_)) if has_steps(object) => NodeAction::Reconfigure,
            (Some(_), Some(_)) => return,
        };
        self.add(node, action, ChangeStatus::resumed_if(object.is_unfinished));
    }

    /// A stopped node is not compared with its settings, and gets no new version.
    fn add_stopped_node(&mut self, object: &ObjectChange<'_>) {
        let Some(node) = Node::of_settings(object) else { return };
        // The upgrade of the whole cluster is known to wait for it.
        if self.0.contains_key(&node) {
            return;
        }
        self.add(node, NodeAction::Unknown, ChangeStatus::Waiting(WaitReason::Stopped));
    }

    fn add_turns(&mut self, plan: &PlannedChanges<'_>, turns: &[Disruption]) {
        let unfinished = plan.objects.iter().filter(|object| object.is_unfinished);
        let unfinished: BTreeSet<&InstanceAddr> = unfinished.map(|object| object.addr).collect();
        for turn in turns {
            let Some(cluster) = turn.cluster.clone() else { continue };
            let mut is_resumed = turn.objects.iter().any(|addr| unfinished.contains(addr));
            let action = match &turn.action {
                MachineAction::Restart(programs) => NodeAction::Restart(programs.clone()),
                MachineAction::SwitchRelease(switch) => NodeAction::SwitchRelease(switch.clone()),
                MachineAction::Upgrade(upgrade) => {
                    is_resumed |= upgrade.state.has_begun();
                    NodeAction::Upgrade(upgrade.clone())
                }
                // Not every node that comes or goes has a turn, so its `kubeadm_join` reports that.
                MachineAction::Join | MachineAction::Remove => continue,
                // No plan has one.
                MachineAction::Reboot => continue,
            };
            let role = role(!turn.api_servers.contains_key(&turn.name));
            let node = Node { cluster, role, name: turn.name.clone() };
            self.add(node, action, ChangeStatus::resumed_if(is_resumed));
        }
    }

    /// Adds the nodes that the plan skips with their hosts.
    fn add_missing_nodes(&mut self, plan: &PlannedChanges<'_>) {
        if plan.unusable.is_empty() {
            return;
        }
        let covered: BTreeSet<&InstanceAddr> = plan.objects.iter().map(|it| it.addr).collect();
        for (addr, join) in (plan.stored)(&["kubeadm_join"]) {
            let is_missing = Host::of_object(&join).is_some_and(|it| plan.unusable.contains(&it));
            if is_missing
                && !covered.contains(&addr)
                && let Some(node) = Node::of_join(&addr, &join)
            {
                self.add(node, NodeAction::Unknown, ChangeStatus::Waiting(WaitReason::HostMissing));
            }
        }
    }
}

/// Returns true for the `kubeadm_cluster` of a cluster whose nodes all stop.
fn destroys_cluster(object: &ObjectChange<'_>) -> bool {
    if kind(object) != cluster::KIND || object.after.is_some() || object.is_forgotten {
        return false;
    }
    object.before.is_some_and(cluster::is_managed)
}

fn is_stopped(node: &ObjectChange<'_>) -> bool {
    node.before.is_some_and(|before| node_config::state_of(before) == NodeState::Stopped)
}

fn has_steps(object: &ObjectChange<'_>) -> bool {
    object.apply.is_some_and(|(_, planned)| !planned.steps.is_empty())
}

/// Returns true if the removal of a `kubeadm_join` has a step on the node's own host.
fn cleans_host(object: &ObjectChange<'_>, join: &Value) -> bool {
    let host = Host::of_object(join);
    object.destroy.is_some_and(|(_, steps)| steps.iter().any(|step| step.host == host))
}
