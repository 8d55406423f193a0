//! Drains the nodes that a plan removes, and keeps an API server while they leave.

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;
use quorate_engine::provider::machines::{
    Disruption, MachineAction, MachineTurn, ObjectChange, PlannedChanges, Protection,
};
use quorate_engine::world::{Host, Step};

use super::{Planner, Rank, is_on, kind};
use crate::host::steps;
use crate::kubeadm::cluster::{self, is_managed};
use crate::kubeadm::status::Kubernetes;
use crate::kubeadm::turn::{Attempt, NodeHost, Rollout};
use crate::kubeadm::{join, node};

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
    if object.destroy.is_none() {
        nodes.retain(|node| position_of_deletion(object, node).is_some());
    }
    nodes
}

/// Returns the index of the step in which a `kubeadm_cluster` deletes a Node object.
fn position_of_deletion(object: &ObjectChange<'_>, node: &NodeHost) -> Option<usize> {
    if kind(object) != cluster::KIND {
        return None;
    }
    let (_, planned) = object.apply?;
    let deletion = node::delete(&node.host, &node.name).op;
    planned.steps.iter().position(|step| step.op == deletion)
}

impl<'a> Planner<'a> {
    pub(super) fn cluster_of(&self, object: &ObjectChange<'_>) -> Option<&'a Rollout> {
        let name = Kubernetes::name_of(&object.addr.module);
        self.clusters.iter().find(|rollout| rollout.cluster.name == name)
    }

    /// Drains the nodes whose Node objects a `kubeadm_cluster` deletes.
    pub(super) fn remove_control_plane_nodes(&mut self, object: &ObjectChange<'_>) {
        let Some(rollout) = self.cluster_of(object) else { return };
        let Some((job, _)) = object.apply else { return };
        self.uncordon_nodes_that_stay(rollout, object);
        let nodes = leaving_nodes(object);
        let first = nodes.iter().filter_map(|node| position_of_deletion(object, node)).min();
        let Some(position) = first else { return };
        let has_successor = rollout.joining.iter().any(|node| node.is_control_plane);
        let mut before = Vec::new();
        for node in &nodes {
            self.request_survey(rollout, node);
            let turn = rollout.turn(node, MachineAction::Remove, Attempt::First);
            // A successor joins after this job. The node's own removal has the gate in any case.
            if !has_successor && !self.plan.unusable.contains(&node.host) {
                before.extend(turn.gate);
            }
            before.extend(turn.drain);
            self.describe_removal(object, job, turn.disruption);
        }
        self.protect_removal(
            job,
            Protection { position, before, ..Protection::default() },
            Vec::new(),
        );
    }

    /// Protects the removal of a `kubeadm_join`.
    pub(super) fn remove_node(&mut self, object: &ObjectChange<'_>) {
        let Some(rollout) = self.cluster_of(object) else { return };
        self.uncordon_nodes_that_stay(rollout, object);
        let Some((job, _)) = object.destroy else { return };
        let Some(node) = &leaving_nodes(object).pop() else { return };
        self.request_survey(rollout, node);
        let turn = rollout.turn(node, MachineAction::Remove, Attempt::First);
        let mut protection = Protection::default();
        if !self.plan.unusable.contains(&node.host) {
            protection.before.extend(turn.gate);
            // That would stop the member too.
            if !self.runs_static_pod_member(&node.host) {
                protection.cleanup.push(stop_pods(&node.host));
            }
        }
        if !self.is_drained_elsewhere(object, node) {
            match object.apply {
                // The successor's join deletes the Node object, and takes its name.
                Some((successor, _)) if object.is_created_first => {
                    let before = turn.drain.into_iter().collect();
                    self.protect_removal(
                        successor,
                        Protection { before, ..Protection::default() },
                        Vec::new(),
                    );
                }
                _ => {
                    protection.before.extend(turn.drain);
                    protection.cleanup.extend(self.delete_node(rollout, node));
                }
            }
            self.describe_removal(object, job, turn.disruption);
        }
        self.protect_removal(job, protection, self.removals_of_preparation(&node.host));
    }

    /// Protects the removal of a `kubeadm_join` from a lost host that is back. Its kubelet has
    /// registered again at boot, without any taint, and so may have pods.
    pub(super) fn remove_returned_node(&mut self, object: &ObjectChange<'_>) {
        let Some((job, _)) = object.destroy else { return };
        let Some((_, original)) = object.addr.split_lost_host() else { return };
        let name = Kubernetes::name_of(&original.module);
        let mut clusters = self.clusters.iter();
        let Some(rollout) = clusters.find(|rollout| rollout.cluster.name == name) else { return };
        let Some(node) = recorded_nodes(object).pop() else { return };
        // Nothing counts on its API server any more, so it leaves as a worker does.
        let node = &NodeHost { is_control_plane: false, ..node };
        let current = || rollout.cluster.nodes.iter().chain(&rollout.joining);

        let mut protection = Protection::default();
        let is_host_reused = current().any(|other| other.host.address() == node.host.address());
        if !is_host_reused && !self.runs_static_pod_member(&node.host) {
            protection.cleanup.push(stop_pods(&node.host));
        }
        let is_name_reused = current().any(|other| other.name == node.name);
        // A restore stops Kubernetes, and must not wait for it.
        if !is_name_reused && !self.plan.is_part_of_restore {
            self.request_survey(rollout, node);
            let turn = rollout.turn(node, MachineAction::Remove, Attempt::First);
            protection.before.extend(turn.drain);
            protection.cleanup.extend(self.delete_node(rollout, node));
            self.describe_removal(object, job, turn.disruption);
        }
        self.protect_removal(job, protection, self.removals_of_preparation(&node.host));
    }

    /// Returns true if the `kubeadm_cluster` drains a node, or if its successor's join has done so.
    fn is_drained_elsewhere(&self, object: &ObjectChange<'_>, node: &NodeHost) -> bool {
        let mut module =
            self.plan.objects.iter().filter(|other| other.addr.module == object.addr.module);
        object.addr.deposed.is_some()
            || module.any(|other| position_of_deletion(other, node).is_some())
    }

    /// Deletes a Node object. Its kubelet has stopped, and so cannot register it again, as it may
    /// have since an interrupted run deleted a control plane node.
    fn delete_node(&mut self, rollout: &Rollout, node: &NodeHost) -> Option<Step> {
        let name = &node.name;
        if node.is_control_plane {
            let mut staying = rollout
                .cluster
                .control_planes()
                .filter(|other| !rollout.leaving.contains(&other.name));
            let via = staying.find(|other| Some(&other.host) == rollout.via())?;
            return Some(node::delete(&via.host, name));
        }
        let rebuilt = rollout.joining.iter().find(|node| node.is_control_plane);
        if let Some(via) = rollout.via().or(rebuilt.map(|node| &node.host)) {
            return Some(node::delete(via, name));
        }
        let detail =
            format!("No API server is ready, so the Node object of {name} is not deleted.");
        let help = format!("Once Kubernetes works again, run `kubectl delete node {name}`.");
        self.result.warnings.push(Diagnostic::warning("Node object remains", detail).help(help));
        None
    }

    /// Ends the drain of a node whose removal was killed, and is no longer wanted.
    fn uncordon_nodes_that_stay(&mut self, rollout: &Rollout, object: &ObjectChange<'_>) {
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
            let follows = setups(self.plan).map(|(job, _)| job).collect();
            self.turns
                .push((Rank::Removal, MachineTurn { follows, precedes, ..MachineTurn::of(job) }));
        }
        self.result.protections.push((job, protection));
    }

    /// Shows when new nodes join a cluster that others leave, since its capacity depends on that.
    pub(super) fn describe_successors(&mut self) {
        for rollout in self.clusters.iter().filter(|rollout| !rollout.leaving.is_empty()) {
            for (job, host) in setups(self.plan) {
                let Some(node) = rollout.joining.iter().find(|node| node.host == *host) else {
                    continue;
                };
                let turn = rollout.turn(node, MachineAction::Join, Attempt::First);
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
fn stop_pods(host: &Host) -> Step {
    let words = [include_str!("stop_pods.sh"), "stop-pods"];
    steps::script(host, "stop all containers of Kubernetes", &words, node::LIMIT)
}
