//! Drains the nodes that a plan removes, and keeps an API server while they leave.
//!
//! A node leaves in the job that destroys its `kubeadm_join`. That job follows all joins that do
//! not need the node's name or machine, so that a successor can take its pods.

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;
use quorate_engine::provider::machines::{
    Disruption, MachineAction, MachineTurn, ObjectChange, PlannedChanges, Prerequisite, Protection,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Step};

use super::phases::{Phase, Place};
use super::secret_files::{self, SecretFiles};
use super::turns::KubernetesRollout;
use super::{NodePlanner, is_on, kind};
use crate::attrs;
use crate::host::steps;
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::health::NodeState;
use crate::kubeadm::resource::cluster::{self, ControlPlaneAttrs, is_managed};
use crate::kubeadm::resource::join;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::status::Kubernetes;
use crate::kubeadm::turn::decision_table::{NodeChange, NodeDemand, decide};
use crate::kubeadm::turn::guards::Guards;
use crate::kubeadm::turn::order::NodeAttempt;

/// Returns the jobs that run `kubeadm init` or `kubeadm join`, each with its host.
pub(super) fn setups<'p>(plan: &PlannedChanges<'p>) -> impl Iterator<Item = (Job, &'p Host)> {
    plan.objects.iter().filter_map(|object| {
        let (job, planned) = object.apply?;
        Some((job, planned.steps.iter().find(|step| node::sets_up_node(step))?.host.as_ref()?))
    })
}

/// Returns the nodes that a `kubeadm_cluster` or a `kubeadm_join` had before the plan.
fn recorded_nodes(object: &ObjectChange<'_>) -> Vec<NodeHost> {
    let Some(before) = object.before else { return Vec::new() };
    match kind(object) {
        "kubeadm_join" => join::node_host(before).into_iter().collect(),
        cluster::KIND if is_managed(before) => cluster::node_hosts(before),
        _ => Vec::new(),
    }
}

/// Returns the nodes that the change of an object removes.
pub(super) fn leaving_nodes(object: &ObjectChange<'_>) -> Vec<NodeHost> {
    let mut nodes = recorded_nodes(object);
    // Its name may have passed to another machine since its host was lost.
    if object.addr.is_on_lost_host() {
        return Vec::new();
    }
    if removal_job(object).is_none() {
        nodes.retain(|node| is_taken_off_list(object, node));
    }
    nodes
}

/// Returns the job in which the node of a `kubeadm_join` leaves. That of a worker may have no steps
/// of its own, if its host is lost or wiped, and must still delete the Node object.
fn removal_job(object: &ObjectChange<'_>) -> Option<Job> {
    if let Some((job, _)) = object.destroy {
        return Some(job);
    }
    if kind(object) != "kubeadm_join" || object.is_forgotten {
        return None;
    }
    let (name, _) = join::worker(object.before?)?;
    let keeps_name =
        object.after.is_some_and(|after| attrs::text(after, "node_name") == Some(&name));
    if keeps_name { None } else { Some(object.job) }
}

/// Returns true if a `kubeadm_cluster` no longer lists one of its recorded nodes.
fn is_taken_off_list(object: &ObjectChange<'_>, node: &NodeHost) -> bool {
    let Some(after) = object.after else { return false };
    kind(object) == cluster::KIND && is_managed(after) && !lists(after, node)
}

fn has_successor(rollout: &KubernetesRollout) -> bool {
    rollout.joining.iter().any(|node| node.is_control_plane)
}

/// Returns true if a `kubeadm_cluster` has a node of the same name.
fn lists(cluster: &Value, node: &NodeHost) -> bool {
    ControlPlaneAttrs::of(cluster).nodes().is_some_and(|nodes| nodes.contains_key(&node.name))
}

impl<'a> NodePlanner<'a> {
    /// Returns `None` for the object of a lost host, which no cluster lists any more.
    pub(super) fn cluster_of(&self, object: &ObjectChange<'_>) -> Option<&'a KubernetesRollout> {
        if object.addr.is_on_lost_host() {
            return None;
        }
        let name = Kubernetes::name_of(&object.addr.module);
        self.clusters.iter().find(|rollout| rollout.cluster.name == name)
    }

    /// Deletes the Node objects of the control plane nodes that leave without a step on their
    /// hosts, because those are lost or reinstalled, or because the nodes were imported.
    pub(super) fn remove_control_plane_nodes(&mut self, object: &ObjectChange<'_>) {
        let Some(rollout) = self.cluster_of(object) else { return };
        let Some((job, planned)) = object.apply else { return };
        self.uncordon_nodes_that_stay(rollout, object);
        let Some(via) = ControlPlaneAttrs::of(&planned.after).via() else { return };
        let mut nodes = leaving_nodes(object);
        nodes.retain(|node| !self.leaves_with_its_join(rollout, object, node));
        let mut before = Vec::new();
        for node in &nodes {
            self.request_survey(rollout, node);
            let mut turn = rollout.turn(node, MachineAction::Remove, NodeAttempt::First);
            // A successor joins only after this job, and a lost host cannot be asked.
            if has_successor(rollout) || self.removal_of(object, node) == NodeChange::Forget {
                turn.guards.gate = None;
            }
            before.extend(turn.guards.around_removal(Vec::new()).before);
            self.describe_removal(object, job, turn.disruption);
        }
        if !before.is_empty() {
            self.order_removal(job, Vec::new());
        }
        before.extend(nodes.iter().map(|node| node::delete(&via, &node.name)));
        // The job may first have to rebuild the API server that gets these requests.
        let position = planned.steps.len();
        self.result
            .protections
            .push((job, Protection { position, before, ..Protection::default() }));
    }

    /// Returns true if a node of a cluster leaves in the job that removes its `kubeadm_join`.
    fn leaves_with_its_join(
        &self,
        rollout: &KubernetesRollout,
        cluster: &ObjectChange<'_>,
        node: &NodeHost,
    ) -> bool {
        let mut joins = self.module_of(cluster).filter(|object| kind(object) == "kubeadm_join");
        joins.any(|join| {
            let is_its_join = join.addr.deposed.is_none()
                && recorded_nodes(join).iter().any(|recorded| recorded.name == node.name);
            is_its_join && (removal_job(join).is_some() || self.is_succeeded_import(rollout, join))
        })
    }

    /// Returns true for the imported `kubeadm_join` of a control plane node that works, and whose
    /// successor joins. Its job has no steps of its own, but follows that join.
    fn is_succeeded_import(&self, rollout: &KubernetesRollout, join: &ObjectChange<'_>) -> bool {
        let Some(node) = recorded_nodes(join).pop() else { return false };
        if !join.is_forgotten || !node.is_control_plane || self.plan.unusable.contains(&node.host) {
            return false;
        }
        let cluster = self.module_of(join).find(|object| kind(object) == cluster::KIND);
        let Some(cluster) = cluster else { return false };
        if !cluster.after.is_some_and(|after| is_managed(after) && !lists(after, &node)) {
            return false;
        }
        // An interrupted run has taken it off the list, and its successor may have joined.
        has_successor(rollout) || !cluster.before.is_some_and(|before| lists(before, &node))
    }

    fn module_of<'o>(
        &'o self,
        object: &'o ObjectChange<'_>,
    ) -> impl Iterator<Item = &'o ObjectChange<'a>> {
        self.plan.objects.iter().filter(|other| other.addr.module == object.addr.module)
    }

    /// Returns what happens to a node that `object` no longer declares.
    fn removal_of(&self, object: &ObjectChange<'_>, node: &NodeHost) -> NodeChange {
        let state =
            if object.addr.is_on_lost_host() { NodeState::Returned } else { self.state_of(node) };
        decide(&node.name, state, NodeDemand::Removal)
    }

    /// Protects the removal of a `kubeadm_join`.
    pub(super) fn remove_node(&mut self, object: &ObjectChange<'_>) {
        let Some(node) = recorded_nodes(object).pop() else { return };
        let rollout = self.cluster_of(object);
        if let Some(rollout) = rollout {
            self.uncordon_nodes_that_stay(rollout, object);
        }
        let is_import = rollout.is_some_and(|rollout| self.is_succeeded_import(rollout, object));
        let Some(job) = removal_job(object).or(is_import.then_some(object.job)) else {
            if let Some(rollout) = rollout {
                self.finish_removal_from_lost_host(rollout, object);
            }
            return;
        };
        match (self.removal_of(object, &node), rollout) {
            (NodeChange::CleanUp, _) => self.remove_returned_node(object, job, node),
            (change, Some(rollout)) => self.remove_listed_node(rollout, object, job, &node, change),
            (_, None) => {}
        }
    }

    /// Protects the `job` that removes a node which the state still lists.
    fn remove_listed_node(
        &mut self,
        rollout: &KubernetesRollout,
        object: &ObjectChange<'_>,
        job: Job,
        node: &NodeHost,
        change: NodeChange,
    ) {
        self.request_survey(rollout, node);
        // Even without a turn, a control plane node stays until its successors have joined.
        if node.is_control_plane {
            let joins = setups(self.plan).map(|(needs, _)| Prerequisite { job, needs });
            self.result.prerequisites.extend(joins);
        }
        let mut turn = rollout.turn(node, MachineAction::Remove, NodeAttempt::First);
        let mut finish = Vec::new();
        let is_usable = change != NodeChange::Forget;
        if !is_usable {
            turn.guards.gate = None;
        }
        // That would stop the member too.
        if object.destroy.is_some() && !self.runs_static_pod_member(&node.host) {
            finish.push(stop_pods(&node.host));
        }
        if object.destroy.is_some() && node.is_control_plane {
            finish.extend(self.remove_secret_files(rollout, node));
        }
        match object.apply {
            // An earlier run has drained the node, and given its name to the successor.
            _ if object.addr.deposed.is_some() => {
                turn.guards.drain = None;
                self.free_name_for_successor(rollout, node);
            }
            // The successor's join deletes the Node object, and takes its name.
            Some((successor, _)) if object.is_created_first && object.destroy.is_some() => {
                let before = Vec::from_iter(turn.guards.drain.take());
                self.protect_removal(
                    successor,
                    Protection { before, ..Protection::default() },
                    Vec::new(),
                );
            }
            _ => finish.extend(self.delete_node(rollout, node)),
        }
        let protection = turn.guards.around_removal(finish);
        if object.addr.deposed.is_none() {
            self.describe_removal(object, job, turn.disruption);
        }
        let precedes = self.removals_of_preparation(&node.host);
        // A node that cannot be drained still runs pods, so it needs a turn too.
        if is_usable && self.existing.cluster_remains(&rollout.cluster.name) {
            self.order_removal(job, precedes);
            return self.result.protections.push((job, protection));
        }
        self.protect_removal(job, protection, precedes);
    }

    /// Deletes the Node object of a worker before the interrupted join of its successor resumes.
    /// That join takes the object for its own, and would wait for this kubelet to stop.
    fn free_name_for_successor(&mut self, rollout: &KubernetesRollout, node: &NodeHost) {
        let is_successor = |other: &&NodeHost| other.name == node.name && !other.is_control_plane;
        let Some(successor) = rollout.joining.iter().find(is_successor) else { return };
        let Some((job, _)) = setups(self.plan).find(|(_, host)| **host == successor.host) else {
            return;
        };
        let before = Vec::from_iter(self.delete_node(rollout, node));
        self.result.protections.push((job, Protection { before, ..Protection::default() }));
    }

    /// Deletes the Node object of a control plane node whose host was lost after an interrupted run
    /// had taken the node off its cluster's list.
    fn finish_removal_from_lost_host(
        &mut self,
        rollout: &KubernetesRollout,
        join: &ObjectChange<'_>,
    ) {
        if join.after.is_some() {
            return;
        }
        let Some(node) = recorded_nodes(join).pop() else { return };
        if !node.is_control_plane || !self.plan.unusable.contains(&node.host) {
            return;
        }
        let cluster = self.module_of(join).find(|object| kind(object) == cluster::KIND);
        let Some(cluster) = cluster else { return };
        if cluster.before.into_iter().chain(cluster.after).any(|version| lists(version, &node)) {
            return;
        }
        let cleanup = Vec::from_iter(self.delete_node(rollout, &node));
        self.result.protections.push((join.job, Protection { cleanup, ..Protection::default() }));
    }

    /// Protects the removal of a `kubeadm_join` from a lost host that is back. Its kubelet has
    /// registered again at boot, without any taint, and so may have pods.
    fn remove_returned_node(&mut self, object: &ObjectChange<'_>, job: Job, node: NodeHost) {
        let Some((_, original)) = object.addr.split_lost_host() else { return };
        let name = Kubernetes::name_of(&original.module);
        let mut clusters = self.clusters.iter();
        let Some(rollout) = clusters.find(|rollout| rollout.cluster.name == name) else { return };

        let was_control_plane = node.is_control_plane;
        // Nothing counts on its API server any more, so it leaves as a worker does.
        let node = &NodeHost { is_control_plane: false, ..node };

        let mut guards = Guards::default();
        let mut finish = Vec::new();
        // If the host has returned before its removal ended, the cluster still lists this very
        // node. No other job then cleans up its host.
        let staying = rollout.cluster.nodes.iter().filter(|it| !rollout.leaving.contains(&it.name));
        let mut users = staying.chain(&rollout.joining);
        let is_host_reused = users.any(|other| other.host.address() == node.host.address());
        if !is_host_reused && !self.runs_static_pod_member(&node.host) {
            finish.push(stop_pods(&node.host));
        }
        if !is_host_reused && was_control_plane {
            finish.extend(self.remove_secret_files(rollout, node));
        }
        // The Node object of a name that the cluster lists is left to the owner of that name.
        let mut listed = rollout.cluster.nodes.iter().chain(&rollout.joining);
        let is_name_listed = listed.any(|other| other.name == node.name);
        // A restore stops Kubernetes, and must not wait for it.
        if !is_name_listed && !self.plan.is_part_of_restore {
            self.request_survey(rollout, node);
            let turn = rollout.turn(node, MachineAction::Remove, NodeAttempt::First);
            guards = turn.guards;
            finish.extend(self.delete_node(rollout, node));
            self.describe_removal(object, job, turn.disruption);
        }
        self.protect_removal(
            job,
            guards.around_removal(finish),
            self.removals_of_preparation(&node.host),
        );
    }

    /// Returns the steps that delete the [`SecretFiles`], once the components have stopped.
    fn remove_secret_files(&mut self, rollout: &KubernetesRollout, node: &NodeHost) -> Vec<Step> {
        let is_its_cluster = |object: &&ObjectChange<'_>| {
            kind(object) == cluster::KIND
                && Kubernetes::name_of(&object.addr.module) == rollout.cluster.name
        };
        let Some(cluster) = self.plan.objects.iter().find(is_its_cluster) else {
            return Vec::new();
        };
        let files = SecretFiles::of(cluster);
        let kept = rollout.survey.irreplaceable_files.get(&*node.host.address());
        let kept = kept.cloned().unwrap_or_default();
        self.result.warnings.extend(secret_files::kept_warning(node, &kept));
        let steps = files.removals(&node.host, &kept);
        self.survey_request(rollout).secret_files.push((node.host.clone(), files));
        steps
    }

    /// Deletes a Node object. Its kubelet has stopped, and so cannot register it again.
    fn delete_node(&mut self, rollout: &KubernetesRollout, node: &NodeHost) -> Option<Step> {
        let name = &node.name;
        let via = if node.is_control_plane { rollout.staying_via() } else { rollout.via() };
        let successor = rollout.joining.iter().find(|node| node.is_control_plane);
        if let Some(via) = via.or(successor.map(|node| &node.host)) {
            return Some(node::delete(via, name));
        }
        // The API goes with the last control plane node.
        if node.is_control_plane && !self.existing.cluster_remains(&rollout.cluster.name) {
            return None;
        }
        let detail =
            format!("No API server is ready, so the Node object of {name} is not deleted.");
        let help = format!("Once Kubernetes works again, run `kubectl delete node {name}`.");
        self.result.warnings.push(Diagnostic::warning("Node object remains", detail).help(help));
        None
    }

    /// Ends the drain of a node whose removal was killed, and is no longer wanted.
    fn uncordon_nodes_that_stay(&mut self, rollout: &KubernetesRollout, object: &ObjectChange<'_>) {
        let Some((job, _)) = object.apply else { return };
        if !object.is_unfinished || self.plan.is_part_of_restore {
            return;
        }
        for node in
            recorded_nodes(object).iter().filter(|node| !rollout.leaving.contains(&node.name))
        {
            self.request_survey(rollout, node);
            let cleanup = rollout.uncordon_if_healthy(node).into_iter().collect();
            self.result.protections.push((job, Protection { cleanup, ..Protection::default() }));
        }
    }

    /// Returns the jobs that take the runtime, the packages or the kernel settings from a host. Its
    /// pods need those until they have stopped, although no reference says so.
    fn removals_of_preparation(&self, host: &Host) -> Vec<Job> {
        let is_preparation = |object: &&ObjectChange<'_>| {
            matches!(kind(object), "systemd_service" | "host_file" | "host_package" | "host_kernel")
                && object.before.is_some_and(|before| is_on(before, host))
        };
        let removals = self.plan.objects.iter().filter(is_preparation);
        removals.filter_map(|object| object.destroy).map(|(job, _)| job).collect()
    }

    fn protect_removal(&mut self, job: Job, protection: Protection, precedes: Vec<Job>) {
        // Otherwise there is nothing to keep, as when all nodes are destroyed.
        if !protection.before.is_empty() || !precedes.is_empty() {
            self.order_removal(job, precedes);
        }
        self.result.protections.push((job, protection));
    }

    fn order_removal(&mut self, job: Job, precedes: Vec<Job>) {
        let joins = setups(self.plan).map(|(job, _)| job);
        let follows = joins.chain(self.network_checks.iter().copied()).collect();
        let turn = MachineTurn { follows, precedes, ..MachineTurn::of(job) };
        self.add_turn(Place::anywhere_in(Phase::Leave), turn);
    }

    /// Shows when nodes join a cluster that exists. A restore describes its own order.
    pub(super) fn describe_joins(&mut self) {
        if self.plan.is_part_of_restore {
            return;
        }
        for rollout in self.clusters.iter().filter(|rollout| !rollout.cluster.nodes.is_empty()) {
            for (job, host) in setups(self.plan) {
                let Some(node) = rollout.joining.iter().find(|node| node.host == *host) else {
                    continue;
                };
                let turn = rollout.turn(node, MachineAction::Join, NodeAttempt::First);
                self.result.disruptions.push((job, turn.disruption));
            }
        }
    }

    fn describe_removal(
        &mut self,
        object: &ObjectChange<'_>,
        job: Job,
        mut disruption: Disruption,
    ) {
        let destroys_cluster = |other: &ObjectChange<'_>| {
            kind(other) == cluster::KIND
                && other.addr.module == object.addr.module
                && other.after.is_none()
        };
        // The summary then says that the whole cluster is lost.
        if self.plan.objects.iter().any(destroys_cluster) {
            return;
        }
        disruption.objects.push(object.addr.clone());
        self.result.disruptions.push((job, disruption));
    }
}

/// Stops the containers that a drain leaves, such as kube-proxy. They outlive their kubelet.
///
/// Flannel's interface outlives them in turn. It would pass anybody's VXLAN on to the pods of the
/// other nodes, once this machine has lost its firewall rules.
fn stop_pods(host: &Host) -> Step {
    let words = [include_str!("stop_pods.sh"), "stop-pods"];
    steps::script(host, "stop all containers of Kubernetes", &words, node::LIMIT)
}
