//! The summary of one Kubernetes cluster: its condition, changes, order and downtime.

use std::collections::BTreeSet;

use quorate_engine::addr::ModuleInstance;
use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::provider::host_checks::ControlPlaneCondition;
use quorate_engine::provider::machines::{Disruption, Drain, NoDrain};
use quorate_providers::kubeadm::status::Kubernetes;
use serde::Serialize;

use super::changes::{Change, ChangeKind};
use super::kubernetes;
use super::node_changes::{self, is_kubeadm};
use super::settings::Comparison;
use super::summary::Field;
use crate::wording::text::some_of;

/// The number of equal turns in a row that each get a line.
const MAX_REPEATED_TURNS: usize = 2;

/// What a plan does to the nodes of one module.
#[derive(Serialize)]
pub struct KubernetesSummary {
    name: String,
    /// `None` if no node was queried, as for a new cluster and in an offline plan.
    #[serde(serialize_with = "condition_json")]
    condition: Option<ControlPlaneCondition>,
    /// The changes, ordered by kind.
    pub changes: Vec<Change>,
    #[serde(serialize_with = "order_json")]
    order: Vec<Disruption>,
    /// What does not serve meanwhile, if anything.
    pub downtime: Option<String>,
}

fn condition_json<S: serde::Serializer>(
    condition: &Option<ControlPlaneCondition>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    condition.as_ref().map(kubernetes::to_json).serialize(serializer)
}

fn order_json<S: serde::Serializer>(
    order: &[Disruption],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(order.iter().map(|turn| {
        let is_drained = matches!(turn.drain, Drain::Planned { .. });
        serde_json::json!({
            "node": turn.name,
            "description": turn.description(),
            "drained": is_drained,
        })
    }))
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
        let mut summaries = Vec::new();
        for name in names {
            let own = objects.iter().filter(|(cluster, _)| cluster == name);
            let own: Vec<&PlannedObject> = own.map(|(_, object)| *object).collect();
            let mut order = plan.disruptions.clone();
            order.retain(|turn| turn.cluster.as_ref() == Some(name));
            let condition = plan.control_planes.iter().find(|condition| condition.name == *name);
            let changes = node_changes::changes(&own, comparisons, &order);
            if condition.is_none() && changes.is_empty() {
                continue;
            }
            summaries.push(KubernetesSummary {
                name: name.clone(),
                downtime: downtime(condition, &changes, &order),
                condition: condition.cloned(),
                changes,
                order,
            });
        }
        summaries
    }

    /// Summarizes the turns of a rolling restart or reboot, whose change begins with `verb`.
    pub fn of_turns(name: String, verb: &str, order: Vec<Disruption>) -> KubernetesSummary {
        let description = format!("{verb} {}", some_of(order.iter().map(|turn| &turn.name)));
        let changes = vec![Change { kind: ChangeKind::Other, description }];
        let downtime = downtime(None, &changes, &order);
        KubernetesSummary { name, condition: None, changes, order, downtime }
    }

    /// Returns the cluster's fields. One that does not change has only its condition.
    pub fn fields(&self) -> [Field; 4] {
        let title = match &self.condition {
            Some(condition) => format!("{}: {}", self.name, kubernetes::describe(condition)),
            None => self.name.clone(),
        };
        let downtime = match &self.downtime {
            Some(downtime) => vec![downtime.clone()],
            None if self.changes.is_empty() => Vec::new(),
            None if self.order.is_empty() => vec!["None for Kubernetes".to_owned()],
            None => vec!["None for Kubernetes: one node at a time".to_owned()],
        };
        let order = self.turns().into_iter().zip(1..);
        [
            ("Kubernetes", vec![title]),
            ("Changes", self.changes.iter().map(|change| change.description.clone()).collect()),
            ("Order", order.map(|(turn, number)| format!("{number}. {turn}")).collect()),
            ("Downtime", downtime),
        ]
    }

    /// Describes the turns in order. Hundreds of workers that do the same take two lines.
    pub fn turns(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let is_repeated_on_another_node = |turn: &Disruption, next: &Disruption| {
            turn.name != next.name && turn.action == next.action && turn.drain == next.drain
        };
        for alike in self.order.chunk_by(is_repeated_on_another_node) {
            match alike {
                [first, rest @ ..] if alike.len() > MAX_REPEATED_TURNS => {
                    let names = some_of(rest.iter().map(|turn| &turn.name));
                    lines.extend([first.description(), format!("{names} do the same in turn")]);
                }
                _ => lines.extend(alike.iter().map(Disruption::description)),
            }
        }
        lines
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

/// A node that is lost or not registered has no pods that still serve.
fn stops_pods_without_drain(turn: &Disruption) -> bool {
    matches!(turn.drain, Drain::Skipped(NoDrain::OnlySchedulable | NoDrain::NoApiServer))
}
