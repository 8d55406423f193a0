//! The planner of the nodes. It sees all objects of a plan, and decides in which order the nodes
//! change and with which [guards](turns). `phases.rs` has that order.

pub mod batches;
mod edited_addons;
pub(crate) mod existing_nodes;
mod first_snapshot;
pub mod in_repair;
mod key_rotation;
mod manifests;
mod node_names;
mod other_workers;
mod package;
mod phases;
mod pod_network;
mod pod_ranges;
mod preparation;
mod removal;
mod report;
mod required_programs;
mod restarts;
mod secret_files;
pub(crate) mod service;
mod soak;
pub mod survey;
pub mod turns;
mod upgrade;
mod users;
mod workers;
mod workload;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::plan::Job;
use quorate_engine::provider::host_checks::StoredObjects;
use quorate_engine::provider::machines::{
    Disruption, MachineRollout, Machines, NodeReport, ObjectChange, PlannedChanges, Worker,
};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Host, Look, NodeEffect, Op, Query, Step};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use self::batches::Pools;
use self::edited_addons::EditedAddon;
use self::existing_nodes::{ExistingNodes, Transition};
use self::phases::Turn;
use self::secret_files::SecretFiles;
use self::survey::{NodeSurvey, Nodes};
use self::turns::KubernetesRollout;
use self::workers::Workers;
use crate::host::node_programs::effects_of;
use crate::kubeadm::checks::{drop_ins, kubelet_certificates};
use crate::kubeadm::observe::health::{self, NodeState};
use crate::kubeadm::resource::join::serving;
use crate::kubeadm::resource::{kube_proxy, manifest, node_config, user};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::status::Kubernetes;

/// The rolling procedure within a plan.
#[derive(Debug)]
pub struct RollingMachines;

/// The nodes of a cluster whose turns depend on their health or their pods.
#[derive(Serialize, Deserialize)]
struct SurveyRequest {
    cluster: Nodes,
    selected: BTreeSet<String>,
    /// True if programs may stop without a failure: those that an interrupted run has told to
    /// restart, or all API servers during a restore.
    expects_restarts: bool,
    /// The files to look for, on the host of each control plane node that leaves.
    secret_files: Vec<(Host, SecretFiles)>,
    /// True if the plan upgrades kubeadm's add-ons.
    reads_addons: bool,
    /// True if nodes join.
    tests_pod_network: bool,
    /// Set if a step of a rotation of the keys begins, and true if that step depends on the pods.
    reads_key_holders: Option<bool>,
}

#[async_trait::async_trait]
impl Machines for RollingMachines {
    fn rollout(&self, plan: &PlannedChanges<'_>) -> MachineRollout {
        let clusters = clusters(plan);
        let (existing, pools) = existing_nodes(plan);
        let mut planner = NodePlanner {
            plan,
            clusters: &clusters,
            existing: &existing,
            pools,
            static_pod_hosts: static_pod_hosts(plan),
            new_machines: removal::setups(plan).map(|(_, host)| host.address()).collect(),
            workers: Workers::of(plan.stored),
            network_checks: Vec::new(),
            turns: Vec::new(),
            requests: BTreeMap::new(),
            result: MachineRollout::default(),
        };
        planner.plan_phases();
        planner.finish()
    }

    fn report(
        &self,
        plan: &PlannedChanges<'_>,
        turns: &[Disruption],
        known: Vec<NodeReport>,
    ) -> Vec<NodeReport> {
        report::of(plan, turns, known)
    }

    fn workers(&self, objects: &StoredObjects<'_>) -> Vec<Worker> {
        workers::among(objects)
    }

    async fn in_repair(
        &self,
        look: &dyn Look,
        objects: &StoredObjects<'_>,
        unreachable: &BTreeSet<&Host>,
    ) -> BTreeSet<Host> {
        let mut hosts = BTreeSet::new();
        for mut cluster in Kubernetes::among(objects).iter().map(Nodes::of).collect::<Vec<_>>() {
            let missing = cluster.nodes.iter().filter(|node| unreachable.contains(&node.host));
            cluster.unusable = missing.map(|node| node.name.clone()).collect();
            hosts.extend(in_repair::workers_in_repair(look, &cluster).await);
        }
        hosts
    }

    fn observation(&self, query: &Query) -> Option<Query> {
        health::shared_query(query)
    }

    async fn survey(&self, look: &dyn Look, request: &Json) -> Json {
        let requests = BTreeMap::<String, SurveyRequest>::deserialize(request).unwrap_or_default();
        let mut surveys = BTreeMap::new();
        for (name, request) in requests {
            let SurveyRequest { cluster, selected, secret_files, reads_addons, .. } = request;
            let mut survey = NodeSurvey::take(look, &cluster, &selected).await;
            if request.tests_pod_network {
                survey.test_pod_network(look, &cluster).await;
            }
            if let Some(with_pods) = request.reads_key_holders {
                survey.read_key_holders(look, &cluster, with_pods).await;
            }
            for (host, files) in secret_files {
                let paths = files.find_irreplaceable(look, &host).await;
                survey.irreplaceable_files.insert(host.address().to_string(), paths);
            }
            if reads_addons && let Some(node) = survey.first_ready(&cluster) {
                survey.edited_addons = EditedAddon::find(look, &node.host).await;
            }
            surveys.insert(name, survey);
        }
        json!(surveys)
    }

    async fn failures_since(&self, look: &dyn Look, request: &Json, survey: &Json) -> Vec<String> {
        let requests = BTreeMap::<String, SurveyRequest>::deserialize(request).unwrap_or_default();
        let mut failures = Vec::new();
        for (name, request) in requests.iter().filter(|(_, request)| !request.expects_restarts) {
            if let Ok(survey) = NodeSurvey::deserialize(&survey[name]) {
                failures.extend(survey.later_failures(look, &request.cluster).await);
            }
        }
        failures
    }
}

struct NodePlanner<'a> {
    plan: &'a PlannedChanges<'a>,
    clusters: &'a [KubernetesRollout],
    existing: &'a ExistingNodes,
    pools: Pools,
    /// The hosts whose kubelet runs an etcd member.
    static_pod_hosts: Vec<Host>,
    /// The addresses of the machines that the plan sets up as nodes.
    new_machines: BTreeSet<Text>,
    workers: Workers,
    /// The jobs that end by checking the pod network of a new node.
    network_checks: Vec<Job>,
    turns: Vec<Turn>,
    /// By the name of the cluster.
    requests: BTreeMap<String, SurveyRequest>,
    result: MachineRollout,
}

impl<'a> NodePlanner<'a> {
    /// Returns the node on a machine, with its cluster.
    fn node_on(&self, host: &Host) -> Option<(&'a KubernetesRollout, &'a NodeHost)> {
        self.clusters.iter().find_map(|rollout| {
            let mut nodes = rollout.cluster.nodes.iter();
            Some((rollout, nodes.find(|node| node.host.address() == host.address())?))
        })
    }

    /// Like [`NodePlanner::node_on`], but only for a node that can be expected to work.
    fn running_node_on(&self, host: &Host) -> Option<(&'a KubernetesRollout, &'a NodeHost)> {
        // A restore stops Kubernetes, and must not wait for it.
        if self.plan.is_part_of_restore {
            return None;
        }
        self.existing.on(host)?;
        let (rollout, node) = self.node_on(host)?;
        let is_reinstalled = rollout.joining.iter().any(|new| new.host.address() == host.address());
        if is_reinstalled { None } else { Some((rollout, node)) }
    }

    /// Returns the state in which this plan has found a node.
    fn state_of(&self, node: &NodeHost) -> NodeState {
        if self.plan.unusable.contains(&node.host) {
            return NodeState::Lost;
        }
        let planned = self.plan.objects.iter().filter(|object| kind(object) == "kubeadm_node");
        let mut refreshed = planned.filter_map(|object| object.before);
        if let Some(object) = refreshed.find(|object| is_on(object, &node.host)) {
            return node_config::state_of(object);
        }
        // A plan with -target has not read it.
        let stored = (self.plan.stored)(&["kubeadm_node"]);
        let is_reinstalled = removal::setups(self.plan).any(|(_, host)| *host == node.host);
        match stored.iter().find(|(_, object)| is_on(object, &node.host)) {
            Some((_, object)) if !is_reinstalled => node_config::state_of(object),
            _ => NodeState::Empty,
        }
    }

    fn runs_static_pod_member(&self, host: &Host) -> bool {
        self.static_pod_hosts.iter().any(|other| other.address() == host.address())
    }

    fn request_survey(&mut self, rollout: &KubernetesRollout, node: &NodeHost) {
        let request = self.survey_request(rollout);
        // The state does not list the node of a lost host.
        request.cluster.add(node.clone());
        request.selected.insert(node.name.clone());
    }

    fn survey_request(&mut self, rollout: &KubernetesRollout) -> &mut SurveyRequest {
        let plan = self.plan;
        let new = || SurveyRequest {
            cluster: rollout.cluster.clone(),
            selected: BTreeSet::new(),
            expects_restarts: plan.is_part_of_restore
                || plan.objects.iter().any(|it| it.is_unfinished && !is_in_api(it)),
            secret_files: Vec::new(),
            reads_addons: false,
            tests_pod_network: false,
            reads_key_holders: None,
        };
        self.requests.entry(rollout.cluster.name.clone()).or_insert_with(new)
    }

    fn finish(mut self) -> MachineRollout {
        let lost_programs = self.check_required_programs();
        self.result.errors.extend(lost_programs);
        self.result.errors.extend(drop_ins::refusal(self.plan));
        self.result.warnings.extend(kubelet_certificates::warnings(self.plan));
        self.result.prerequisites.extend(preparation::prerequisites(self.plan));
        self.result.contained = self.contained_jobs();
        self.form_rounds();
        if !self.requests.is_empty() {
            self.result.survey_request = Some(json!(self.requests));
        }
        let disruptions = self.result.disruptions.iter().map(|(_, disruption)| disruption);
        self.result.warnings.extend(disruptions.filter_map(turns::blocked_warning));
        self.result
    }
}

fn is_on(object: &Value, host: &Host) -> bool {
    Host::of_object(object).is_some_and(|own| own.address() == host.address())
}

/// Returns true if the change of an object does more than wait or renew a kubelet's certificate,
/// before the planner adds to it.
fn changes_hosts(object: &ObjectChange<'_>) -> bool {
    if !removal::leaving_nodes(object).is_empty() {
        return true;
    }
    let mut steps = object.apply.into_iter().flat_map(|(_, planned)| &planned.steps);
    let is_change =
        |step: &Step| !matches!(step.op, Op::Await { .. }) && !serving::is_renewal(step);
    object.destroy.is_some() || steps.any(is_change)
}

/// Returns true for an object that exists only in the API, and so restarts no part of a node.
fn is_in_api(object: &ObjectChange<'_>) -> bool {
    [kube_proxy::KIND, manifest::KIND, user::KIND].contains(&kind(object))
}

fn kind<'o>(object: &ObjectChange<'o>) -> &'o str {
    &object.addr.block.kind
}

fn existing_nodes(plan: &PlannedChanges<'_>) -> (ExistingNodes, Pools) {
    let mut objects = Vec::new();
    for object in &plan.objects {
        if existing_nodes::KINDS.contains(&kind(object)) && !object.addr.is_on_lost_host() {
            objects.push(Transition {
                addr: object.addr,
                before: object.before,
                after: object.after,
            });
        }
    }
    let covered: BTreeSet<_> = objects.iter().map(|object| object.addr).collect();
    let stored = (plan.stored)(&existing_nodes::KINDS);
    for (addr, object) in stored.iter().filter(|(addr, _)| !covered.contains(addr)) {
        objects.push(Transition::unchanged(addr, object));
    }
    (ExistingNodes::of(&objects), Pools::of(&objects))
}

/// Returns the Kubernetes clusters that the state has, or that the plan begins to manage.
fn clusters(plan: &PlannedChanges<'_>) -> Vec<KubernetesRollout> {
    let planned = Kubernetes::among(&|kinds| {
        let objects = plan.objects.iter().filter(|object| kinds.contains(&kind(object)));
        objects.filter_map(|object| Some((object.addr.clone(), object.after?.clone()))).collect()
    });
    let mut clusters: BTreeMap<String, Nodes> = BTreeMap::new();
    let mut joining: BTreeMap<String, Vec<NodeHost>> = BTreeMap::new();
    for stored in Kubernetes::among(plan.stored) {
        clusters.insert(stored.name(), Nodes::of(&stored));
    }
    let new_hosts: BTreeSet<&Host> = removal::setups(plan).map(|(_, host)| host).collect();
    for planned in planned.iter().map(Nodes::of) {
        let empty = || Nodes { nodes: Vec::new(), ..planned.clone() };
        let cluster = clusters.entry(planned.name.clone()).or_insert_with(empty);
        for node in planned.nodes {
            if new_hosts.contains(&node.host) {
                if planned.untainted.contains(&node.name) {
                    cluster.untainted.push(node.name.clone());
                }
                joining.entry(cluster.name.clone()).or_default().push(node);
            } else {
                cluster.add(node);
            }
        }
    }
    let rollout = |cluster: Nodes| {
        let joining = joining.remove(&cluster.name).unwrap_or_default();
        KubernetesRollout { joining, ..rollout_of(cluster, plan) }
    };
    clusters.into_values().map(rollout).collect()
}

fn rollout_of(mut cluster: Nodes, plan: &PlannedChanges<'_>) -> KubernetesRollout {
    let mut leaving = BTreeSet::new();
    for object in &plan.objects {
        for node in removal::leaving_nodes(object) {
            if Kubernetes::name_of(&object.addr.module) == cluster.name {
                leaving.insert(node.name.clone());
                // An interrupted removal may have taken it off the list of control plane nodes.
                cluster.add(node);
            }
        }
    }
    let stored = (plan.stored)(&["kubeadm_node"]);
    cluster.set_drain_timeouts(stored.iter().map(|(addr, object)| (addr, object)));
    cluster.set_drain_timeouts(plan.objects.iter().filter_map(|it| Some((it.addr, it.after?))));
    let unusable = cluster.nodes.iter().filter(|node| plan.unusable.contains(&node.host));
    cluster.unusable = unusable.map(|node| node.name.clone()).collect();
    let survey =
        plan.survey.and_then(|surveys| NodeSurvey::deserialize(&surveys[&cluster.name]).ok());
    let survey = survey.unwrap_or_else(|| NodeSurvey::assumed(&cluster));
    KubernetesRollout { leaving, ..KubernetesRollout::new(cluster, survey) }
}

fn static_pod_hosts(plan: &PlannedChanges<'_>) -> Vec<Host> {
    let mut members = (plan.stored)(&["etcd_service"]);
    members.retain(|(_, member)| member.attr("stacked").and_then(Value::as_bool) == Some(true));
    members.extend((plan.stored)(&["etcd_static_pod"]));
    members.iter().filter_map(|(_, member)| Host::of_object(member)).collect()
}

/// Returns the container runtime, the kubelet or the component that a step restarts.
fn restarted_program(step: &Step) -> Option<String> {
    effects_of(step).into_iter().find_map(|effect| match effect {
        NodeEffect::Restart(program) => Some(program),
        _ => None,
    })
}
