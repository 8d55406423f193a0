//! The summary of one Kubernetes cluster: its condition, changes and downtime.

use std::collections::BTreeSet;

use quorate_engine::addr::ModuleInstance;
use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::provider::host_checks::ControlPlaneCondition;
use quorate_engine::provider::machines::{Disruption, Loss, MachineAction, NodeReport};
use quorate_providers::kubeadm::resource::manifest;
use quorate_providers::kubeadm::status::Kubernetes;
use serde::Serialize;

use super::apps::{AppDowntime, stops_pods_without_drain};
use super::changes::{Change, ChangeKind};
use super::field::Field;
use super::node_changes;
use super::objects::is_kubeadm;
use super::settings::Comparison;
use super::timeline::Timeline;
use super::{kube_proxy, kubernetes, node_reports};
use crate::wording::text::some_of;

const ONE_NODE_AT_A_TIME: &str =
    "None for the Kubernetes API: one node at a time, and a failure stops the rollout";
const WORKERS_IN_BATCHES: &str =
    "None for the Kubernetes API: only workers change in batches, and a failure stops the rollout";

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
    apps: AppDowntime,
    /// All that is lost with pods and nodes. The text has only the first few.
    lost: Vec<LossOnNode>,
    /// What does not serve meanwhile, if anything, apart from the apps that are named.
    #[serde(skip)]
    downtime_of_cluster: Option<String>,
    /// True if a manifest gives the cluster new or changed objects.
    #[serde(skip)]
    applies_manifest: bool,
    /// Where Services do not work while kube-proxy changes its mode.
    #[serde(skip)]
    downtime_of_services: Option<String>,
    /// What does not serve meanwhile, with the apps that are named.
    pub downtime: Option<String>,
}

#[derive(Serialize)]
struct LossOnNode {
    node: String,
    #[serde(flatten)]
    loss: Loss,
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
            let applies_manifest = own.iter().copied().any(applies_manifest);
            let mut summary = KubernetesSummary::new(name.clone(), condition, changes, &order);
            if !summary.is_new() {
                summary.downtime_of_services = kube_proxy::downtime(&own);
                summary.join_downtimes();
            }
            summaries.push(KubernetesSummary { nodes, applies_manifest, ..summary });
        }
        summaries
    }

    /// Summarizes the turns of a rolling restart or reboot, whose change begins with `verb`.
    pub fn of_turns(name: String, verb: &str, order: Vec<Disruption>) -> KubernetesSummary {
        let description = format!("{verb} {}", some_of(order.iter().map(|turn| &turn.name)));
        let changes = vec![Change { kind: ChangeKind::Other, description }];
        KubernetesSummary::new(name, None, changes, &order)
    }

    fn new(
        name: String,
        condition: Option<&ControlPlaneCondition>,
        changes: Vec<Change>,
        order: &[Disruption],
    ) -> KubernetesSummary {
        let mut lost = Vec::new();
        for turn in order {
            let on_node = |loss: &Loss| LossOnNode { node: turn.name.clone(), loss: loss.clone() };
            lost.extend(turn.lost.iter().map(on_node));
        }
        let mut summary = KubernetesSummary {
            name,
            condition: condition.cloned(),
            nodes: Vec::new(),
            has_turns: order.iter().any(|turn| turn.action != MachineAction::Join),
            apps: AppDowntime::of(order),
            lost,
            downtime_of_cluster: downtime(condition, &changes, order),
            applies_manifest: false,
            downtime_of_services: None,
            downtime: None,
            changes,
        };
        summary.join_downtimes();
        summary
    }

    fn join_downtimes(&mut self) {
        let mut sentences = Vec::from_iter(self.downtime_of_cluster.clone());
        sentences.extend(self.downtime_of_services.clone());
        sentences.extend(self.apps.outages());
        self.downtime = if sentences.is_empty() { None } else { Some(sentences.join(". ")) };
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

    /// Returns its lines in the field `Downtime`, or none if nothing changes for a running cluster.
    pub fn downtime_lines(&self, order: &Timeline) -> Vec<String> {
        let first = match &self.downtime_of_cluster {
            Some(downtime) => downtime,
            None if self.changes.is_empty() || self.is_new() => return Vec::new(),
            None if self.has_turns && order.has_batches() => WORKERS_IN_BATCHES,
            None if self.has_turns => ONE_NODE_AT_A_TIME,
            None => "None for the Kubernetes API",
        };
        let mut first = first.to_owned();
        // A second pod network, for example, cuts off every new pod.
        if self.applies_manifest && !self.is_new() {
            first += ". Unknown for pods: Quorate cannot tell what a manifest does to them";
        }
        let services = self.downtime_of_services.clone();
        [first].into_iter().chain(services).chain(self.apps.lines()).collect()
    }

    /// Returns true if the plan cannot tell whether apps go down.
    pub fn has_unknown_downtime(&self) -> bool {
        self.apps.is_unknown() || (self.applies_manifest && !self.is_new())
    }

    /// Records that the cluster's etcd is or becomes unavailable, which no spare API server hides.
    pub fn add_downtime_of_etcd(&mut self) {
        let sentence = "The Kubernetes API has the same downtime as its etcd";
        self.downtime_of_cluster.get_or_insert_with(|| sentence.to_owned());
        self.join_downtimes();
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
