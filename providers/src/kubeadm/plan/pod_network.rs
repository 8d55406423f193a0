//! Decides which joins and reboots end with a check of the node's pod network.
//!
//! Only a network that has worked before the run is checked. Otherwise, a fault that the run has
//! not caused would block the change that may repair it.

use quorate_engine::provider::machines::{ObjectChange, Protection};
use quorate_engine::world::{Look, Step, join_all};

use super::survey::{NodeSurvey, Nodes};
use super::turns::KubernetesRollout;
use super::{NodePlanner, is_on};
use crate::kubeadm::api::add_ons::AddOns;
use crate::kubeadm::api::crossing::Targets;
use crate::kubeadm::api::drain::cordon::Ready;
use crate::kubeadm::api::network::NetworkQuery;
use crate::kubeadm::observe::pod_traffic::{self, NodeTrial};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::turn::order::NodeAttempt;
use crate::kubeadm::turn::pod_network::check;

impl NodeSurvey {
    /// Finds out which of the control plane nodes and the selected nodes have a pod network.
    pub async fn test_pod_network(&mut self, look: &dyn Look, cluster: &Nodes) {
        let Some(via) = self.first_ready(cluster) else { return };
        if cluster.pod_network.is_empty() {
            return;
        }
        let add_ons = NetworkQuery::AddOns(Vec::new()).ask::<AddOns>(look, &via.host).await;
        let Some(add_ons) = add_ons.filter(|add_ons| !add_ons.is_dns_isolated) else { return };
        let is_ready = |name: &str| {
            self.registered.get(name).is_some_and(|scheduling| scheduling.ready == Ready::True)
        };
        let targets = Targets::among(&add_ons.pods, is_ready);
        if targets.is_empty() {
            return;
        }
        let is_tested = |node: &&NodeHost| {
            let is_needed = node.is_control_plane || self.selected.contains(&node.name);
            is_needed && is_ready(&node.name) && !cluster.unusable.contains(&node.name)
        };
        let nodes = cluster.nodes.iter().filter(is_tested);
        let trials = nodes.map(|node| NodeTrial::run(look, &node.name, &node.host, &targets, None));
        let trials = join_all(trials).await;
        let broken = pod_traffic::broken_nodes(&trials);
        let works = |trial: &NodeTrial| {
            let is_known =
                !trial.crossing.reached.is_empty() || targets.query(&trial.name).is_none();
            is_known && broken.iter().all(|node| node.name != trial.name)
        };
        self.with_pod_network = trials.into_iter().filter(works).map(|trial| trial.name).collect();
    }
}

impl KubernetesRollout {
    /// Returns the steps that precede the uncordon of a node after its reboot.
    pub fn check_after_reboot(&self, node: &NodeHost, attempt: NodeAttempt) -> Vec<Step> {
        let working = &self.survey.with_pod_network;
        // What an earlier reboot has broken must not pass for an old fault.
        let is_suspect = attempt == NodeAttempt::Resumed || self.is_left_cordoned(node);
        let is_checked =
            if is_suspect { !working.is_empty() } else { working.contains(&node.name) };
        if is_checked { check(node, &self.cluster.pod_network).into() } else { Vec::new() }
    }
}

impl NodePlanner<'_> {
    /// Adds the check to the `kubeadm_node` of a node that joins. In the job of the join itself, a
    /// failure would make the next run join the node again.
    pub(super) fn check_pod_network(&mut self, object: &ObjectChange<'_>) {
        let Some((job, planned)) = object.apply else { return };
        let Some(rollout) = self.cluster_of(object) else { return };
        let Nodes { nodes, pod_network, .. } = &rollout.cluster;
        // An earlier run may have stopped at this check, and a drain must not get past it now.
        let is_repeated = object.is_unfinished && !rollout.leaving.is_empty();
        let joined_earlier = if is_repeated { nodes.as_slice() } else { &[] };
        let mut candidates = rollout.joining.iter().chain(joined_earlier);
        let Some(node) = candidates.find(|node| is_on(&planned.after, &node.host)) else { return };
        if self.plan.is_part_of_restore || nodes.is_empty() || pod_network.is_empty() {
            return;
        }
        self.survey_request(rollout).tests_pod_network = true;
        if rollout.survey.with_pod_network.is_empty() {
            return;
        }
        let cleanup = check(node, pod_network).into();
        self.result.protections.push((job, Protection { cleanup, ..Protection::default() }));
        self.network_checks.push(job);
    }
}
