//! The summary of one Kubernetes cluster: its condition, changes and downtime.

use std::collections::BTreeSet;

use quorate_engine::addr::ModuleInstance;
use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::provider::host_checks::ControlPlaneCondition;
use quorate_engine::provider::machines::{Disruption, Drain, MachineAction, NoDrain, NodeReport};
use quorate_providers::kubeadm::resource::manifest;
use quorate_providers::kubeadm::status::Kubernetes;
use serde::Serialize;

use super::changes::{Change, ChangeKind};
use super::field::Field;
use super::node_changes;
use super::objects::is_kubeadm;
use super::settings::Comparison;
use super::{kubernetes, node_reports};
use crate::wording::text::some_of;

const ONE_NODE_AT_A_TIME: &str =
    "None for the Kubernetes API: one node at a time, and a failure stops the rollout";
const EVICTIONS: &str = "An app with one replica is down while a drain moves its pod";

/// What a plan does to the nodes of one module.
#[derive(Serialize)]
pub struct KubernetesSummary {
    name: String,
    /// `None` if no node was queried, as for a new cluster and in an offline plan.
    #[serde(serialize_with = "condition_json")]
    condition: Option<ControlPlaneCondition>,
    /// The changes, ordered by kind.
    pub changes: Vec<Change>,
    /// The planner's report on each node that changes or waits.
    #[serde(serialize_with = "nodes_json")]
    nodes: Vec<NodeReport>,
    /// True if any node takes a turn.
    #[serde(skip)]
    has_turns: bool,
    /// True if any pod may be evicted.
    #[serde(skip)]
    has_drains: bool,
    /// True if a manifest gives the cluster new or changed objects.
    #[serde(skip)]
    applies_manifest: bool,
    /// What does not serve meanwhile, if anything.
    pub downtime: Option<String>,
}

fn condition_json<S: serde::Serializer>(
    condition: &Option<ControlPlaneCondition>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    condition.as_ref().map(kubernetes::to_json).serialize(serializer)
}

fn nodes_json<S: serde::Serializer>(
    nodes: &[NodeReport],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(nodes.iter().map(node_reports::to_json))
}

/// Returns the name of the Kubernetes cluster under which the summary lists an object, if any.
/// `modules` are those with kubeadm objects. The object must not be one of an etcd cluster.
pub fn cluster_of(
    plan: &Plan,
    modules: &BTreeSet<&ModuleInstance>,
    object: &PlannedObject,
) -> Option<String> {
    let addr = &object.addr;
    // A handwritten module may contain anything else too.
    let is_generated = modules.contains(&addr.module) && plan.builtin.contains_key(addr);
    if is_kubeadm(object) || is_generated {
        return Some(Kubernetes::name_of(&addr.module));
    }
    plan.disruptions.iter().find(|turn| turn.objects.contains(addr))?.cluster.clone()
}

impl KubernetesSummary {
    /// Summarizes each cluster that exists or changes. `objects` has the changed objects, each with
    /// the name of its cluster.
    pub fn all(
        plan: &Plan,
        objects: &[(String, &PlannedObject)],
        comparisons: &[Comparison<'_>],
    ) -> Vec<KubernetesSummary> {
        let mut names: BTreeSet<&String> = objects.iter().map(|(name, _)| name).collect();
        names.extend(plan.control_planes.iter().map(|condition| &condition.name));
        names.extend(plan.disruptions.iter().filter_map(|turn| turn.cluster.as_ref()));
        names.extend(plan.nodes.iter().map(|node| &node.cluster));
        let mut summaries = Vec::new();
        for name in names {
            let own = objects.iter().filter(|(cluster, _)| cluster == name);
            let own: Vec<&PlannedObject> = own.map(|(_, object)| *object).collect();
            let mut order = plan.disruptions.clone();
            order.retain(|turn| turn.cluster.as_ref() == Some(name));
            let condition = plan.control_planes.iter().find(|condition| condition.name == *name);
            let mut nodes = plan.nodes.clone();
            nodes.retain(|node| node.cluster == *name);
            let changes = node_changes::changes(&own, comparisons, &nodes);
            if condition.is_none() && changes.is_empty() && nodes.is_empty() {
                continue;
            }
            summaries.push(KubernetesSummary {
                name: name.clone(),
                downtime: downtime(condition, &changes, &order),
                condition: condition.cloned(),
                changes,
                nodes,
                has_turns: order.iter().any(|turn| turn.action != MachineAction::Join),
                has_drains: order.iter().any(evicts_pods),
                applies_manifest: own.iter().copied().any(applies_manifest),
            });
        }
        summaries
    }

    /// Summarizes the turns of a rolling restart or reboot, whose change begins with `verb`.
    pub fn of_turns(name: String, verb: &str, order: Vec<Disruption>) -> KubernetesSummary {
        let description = format!("{verb} {}", some_of(order.iter().map(|turn| &turn.name)));
        let changes = vec![Change { kind: ChangeKind::Other, description }];
        let downtime = downtime(None, &changes, &order);
        let has_drains = order.iter().any(evicts_pods);
        KubernetesSummary {
            name,
            condition: None,
            changes,
            nodes: Vec::new(),
            has_turns: true,
            has_drains,
            applies_manifest: false,
            downtime,
        }
    }

    /// Returns the cluster's condition and its changes.
    pub fn fields(&self) -> [Field; 2] {
        let title = match &self.condition {
            Some(condition) => format!("{}: {}", self.name, kubernetes::describe(condition)),
            None => self.name.clone(),
        };
        [
            ("Kubernetes", vec![title]),
            ("Changes", self.changes.iter().map(|change| change.description.clone()).collect()),
        ]
    }

    /// Returns true if the plan creates the cluster.
    pub fn is_new(&self) -> bool {
        self.changes.iter().any(|change| change.kind == ChangeKind::Create)
    }

    /// Returns its line in the field `Downtime`, unless nothing changes for a running cluster.
    pub fn downtime_line(&self) -> Option<String> {
        let line = self.downtime_of_nodes()?;
        if !self.applies_manifest || self.is_new() {
            return Some(line);
        }
        // A second pod network, for example, cuts off every new pod.
        Some(format!("{line}. Unknown for pods: Quorate cannot tell what a manifest does to them"))
    }

    fn downtime_of_nodes(&self) -> Option<String> {
        match &self.downtime {
            Some(downtime) => Some(downtime.clone()),
            None if self.changes.is_empty() || self.is_new() => None,
            None if self.has_drains => Some(format!("{ONE_NODE_AT_A_TIME}. {EVICTIONS}")),
            None if self.has_turns => Some(ONE_NODE_AT_A_TIME.to_owned()),
            None => Some("None for the Kubernetes API".to_owned()),
        }
    }

    /// Records that the cluster's etcd is or becomes unavailable, which no spare API server hides.
    pub fn add_downtime_of_etcd(&mut self) {
        let sentence = "The Kubernetes API has the same downtime as its etcd";
        self.downtime.get_or_insert_with(|| sentence.to_owned());
    }

    /// Returns the address of the cluster's module.
    pub fn name(&self) -> &str {
        &self.name
    }
}

fn applies_manifest(object: &PlannedObject) -> bool {
    object.change.steps().into_iter().any(|step| manifest::applied_by(step).is_some())
}

/// Says what does not serve during the changes, if anything.
fn downtime(
    condition: Option<&ControlPlaneCondition>,
    changes: &[Change],
    order: &[Disruption],
) -> Option<String> {
    if changes.is_empty() {
        return None;
    }
    if changes.iter().any(|change| change.kind == ChangeKind::Destroy) {
        return Some("Permanent: all Kubernetes nodes and their pods stop".to_owned());
    }
    let mut sentences = Vec::new();
    if condition.is_some_and(|condition| condition.outage.is_some()) {
        sentences.push("Kubernetes is down, and may stay down until it is repaired".to_owned());
    }
    let nodes = |is_affected: fn(&Disruption) -> bool| -> BTreeSet<&String> {
        order.iter().filter(|turn| is_affected(turn)).map(|turn| &turn.name).collect()
    };
    let without_spare = nodes(|turn| turn.is_api_down);
    if !without_spare.is_empty() {
        sentences.push(format!(
            "No API server is spare, so the Kubernetes API is unavailable while {} changes",
            some_of(without_spare)
        ));
    }
    let undrained = nodes(stops_pods_without_drain);
    if !undrained.is_empty() {
        sentences.push(format!("Any pods on {} stop without a drain", some_of(undrained)));
    }
    if sentences.is_empty() { None } else { Some(sentences.join(". ")) }
}

fn evicts_pods(turn: &Disruption) -> bool {
    matches!(turn.drain, Drain::Planned { pods: None | Some(1..), .. })
}

/// A node that is lost or not registered has no pods that still serve.
fn stops_pods_without_drain(turn: &Disruption) -> bool {
    matches!(turn.drain, Drain::Skipped(NoDrain::OnlySchedulable | NoDrain::NoApiServer))
}
