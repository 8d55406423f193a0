//! The upgrade of Kubernetes: which nodes take part, and in which order. `node.rs` has their steps.
//! (kubernetes.io: "Upgrading kubeadm clusters")
//!
//! 1. All nodes get the images, and check their settings, at the same time.
//! 2. The components are upgraded, on one node at a time.
//! 3. The kubelets are upgraded, those of the workers last.
//!
//! No kubelet may be newer than any API server, so each of these is a job of its own on each node.
//! The job of the `kubeadm_cluster` captures the new version between the second and the third.

mod components;
pub(super) mod node;
pub(super) mod state;

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;
use quorate_engine::provider::machines::{
    EarlyJob, MachineAction, MachineTurn, ObjectChange, PartUpgrade, Protection, UpgradeObstacle,
    UpgradeState, UpgradedPart, WaitReason,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Step};

use self::components::ComponentsTurn;
use self::node::NodeUpgrade;
use super::phases::{Phase, Place};
use super::turns::{KubernetesRollout, NodeTurn};
use super::{NodePlanner, changes_hosts, kind, report, rollout_of, soak};
use crate::kubeadm::commands::phases::Procedure;
use crate::kubeadm::resource::cluster;
use crate::kubeadm::resource::node_config::upgrade_stages;
use crate::kubeadm::resource::node_config::versions::{
    NodeVersions, WantedVersions, wanted_version,
};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::version::is_behind;
use crate::kubeadm::turn::decision_table::{NodeChange, NodeDemand, decide};
use crate::kubeadm::turn::order::{NodeAttempt, Precedence};

/// A running node that the plan covers.
struct UpgradingNode<'a> {
    addr: &'a InstanceAddr,
    /// Its `kubeadm_node`, as refreshed.
    before: &'a Value,
    job: Option<Job>,
    machine: &'a NodeHost,
    upgrade: NodeUpgrade,
}

impl UpgradingNode<'_> {
    fn needs_upgrade(&self) -> bool {
        self.upgrade.versions.need_upgrade(&self.upgrade.wanted)
    }

    fn has_old_components(&self) -> bool {
        self.upgrade.has_old_components()
    }

    fn sees_old_addons(&self) -> bool {
        is_behind(self.upgrade.versions.addons.as_deref(), &self.upgrade.to)
    }

    fn precedence(&self, rollout: &KubernetesRollout) -> Precedence {
        let versions = &self.upgrade.versions;
        let attempt =
            NodeAttempt::resumed_if(versions.is_unfinished || versions.is_kubelet_unfinished);
        rollout.precedence(self.machine, attempt)
    }

    fn turn(
        &self,
        rollout: &KubernetesRollout,
        upgrade: PartUpgrade,
        attempt: NodeAttempt,
    ) -> NodeTurn {
        let mut turn = rollout.turn(self.machine, MachineAction::Upgrade(upgrade), attempt);
        turn.disruption.objects.push(self.addr.clone());
        turn
    }
}

impl<'a> NodePlanner<'a> {
    /// Upgrades the nodes of a `kubeadm_cluster` that are behind their declared version.
    pub(super) fn upgrade_nodes(&mut self, cluster: &ObjectChange<'_>) {
        if self.plan.is_part_of_restore {
            return;
        }
        let Some(configured) = cluster.after else { return };
        let Some(rollout) = self.cluster_of(cluster) else { return };
        let mut nodes = match self.running_nodes(cluster, configured) {
            Ok(nodes) => nodes,
            Err(obstacle) => return self.postpone_all(cluster, obstacle),
        };
        if !nodes.iter().any(|node| node.needs_upgrade() && node.job.is_some()) {
            return;
        }
        if let Some(obstacle) =
            self.missing_node(configured, &nodes).or_else(|| self.other_work(cluster))
        {
            return self.postpone_all(cluster, obstacle);
        }
        let versions: Vec<&NodeVersions> =
            nodes.iter().map(|node| &node.upgrade.versions).collect();
        let Some(to) = nodes.first().map(|node| &node.upgrade.to) else { return };
        let state = &state::of(&versions, to);
        let advice = match state::version_to_return_to(&versions, to) {
            Some(old) => way_forward() + way_back(old, to),
            None => way_forward(),
        };
        nodes.retain(UpgradingNode::needs_upgrade);
        self.defer_workers_under_repair(&mut nodes, state);
        // Each turn waits until its node works, so the later ones can count on it.
        let repaired = nodes.iter().map(|node| node.machine.name.clone()).collect();
        let rollout =
            &KubernetesRollout { repaired, ..rollout_of(rollout.cluster.clone(), self.plan) };
        nodes.sort_by_key(|node| node.precedence(rollout));

        for node in &nodes {
            // A worker that cannot get the images stops only an upgrade that has not begun.
            let is_staged_now =
                node.has_old_components() || (!node.machine.is_control_plane && !state.has_begun());
            if is_staged_now && let Some(job) = node.job {
                self.stage(&node.upgrade, job, cluster.job, Some(advice.clone()));
            }
        }
        self.upgrade_components(rollout, &nodes, cluster.job, state, &advice);
        for node in &nodes {
            self.request_survey(rollout, node.machine);
            self.upgrade_kubelet(rollout, node, state);
        }
    }

    /// Has a node get the images of its release before the job `ahead_of`. `job` is the node's own.
    pub(super) fn stage(
        &mut self,
        node: &NodeUpgrade,
        job: Job,
        ahead_of: Job,
        advice: Option<Help>,
    ) {
        let steps = node.stage();
        let early = EarlyJob { purpose: "Staging", ahead_of, steps, rollback: None, advice };
        let job = self.result.add_early_job(job, early);
        self.add_turn(Place::anywhere_in(Phase::Stage), MachineTurn::of(job));
    }

    /// Reports that all nodes of a `kubeadm_cluster` keep their version. A plan that looked
    /// complete would leave the irreversible upgrade to the next unrelated apply.
    fn postpone_all(&mut self, cluster: &ObjectChange<'_>, obstacle: UpgradeObstacle) {
        let reason = WaitReason::UpgradeBlocked(obstacle);
        let nodes = self.node_objects(cluster);
        let versions: Vec<NodeVersions> =
            nodes.iter().filter_map(|node| NodeVersions::of(node.before?)).collect();
        let Some(to) = nodes.iter().find_map(|node| wanted_version(node.after?)) else { return };
        let state = state::of(&Vec::from_iter(&versions), &to);
        let waiting =
            nodes.iter().filter_map(|node| report::waiting_upgrade(node, &state, &reason));
        self.result.reports.extend(waiting);
        self.result.warnings.push(postponed(&reason));
    }

    /// Returns the `kubeadm_node` objects of a `kubeadm_cluster`.
    fn node_objects(&self, cluster: &ObjectChange<'_>) -> Vec<&'a ObjectChange<'a>> {
        let nodes = self.plan.objects.iter().filter(|object| kind(object) == "kubeadm_node");
        nodes.filter(|node| node.addr.module == cluster.addr.module).collect()
    }

    /// Returns the nodes that kubeadm has set up, if they declare a version.
    ///
    /// # Errors
    /// Says which node needs an upgrade that cannot be planned, and why.
    fn running_nodes(
        &self,
        cluster: &ObjectChange<'_>,
        configured: &Value,
    ) -> Result<Vec<UpgradingNode<'a>>, UpgradeObstacle> {
        let mut nodes = Vec::new();
        for object in self.node_objects(cluster) {
            let Some((before, after)) = object.before.zip(object.after) else { continue };
            let Some(wanted) = WantedVersions::of(after) else { continue };
            let Some(versions) = NodeVersions::of(before) else { continue };
            let is_behind = versions.need_upgrade(&wanted);
            let to = wanted.kubernetes;
            let node =
                NodeUpgrade::of(versions, to, [before, after], configured).and_then(|upgrade| {
                    let (_, machine) =
                        self.node_on(upgrade.host()).ok_or("its host is not listed as a node")?;
                    Ok(UpgradingNode {
                        addr: object.addr,
                        before,
                        job: object.apply.map(|(job, _)| job),
                        machine,
                        upgrade,
                    })
                });
            match node {
                Ok(node) => nodes.push(node),
                Err(why) if is_behind => {
                    return Err(UpgradeObstacle::UnknownSettings {
                        object: object.addr.clone(),
                        why,
                    });
                }
                // It has nothing to do. If others have, `missing_node` names it.
                Err(_) => {}
            }
        }
        Ok(nodes)
    }

    /// Leaves out the workers that this plan repairs, with steps for the version that they have.
    fn defer_workers_under_repair(
        &mut self,
        nodes: &mut Vec<UpgradingNode<'_>>,
        state: &UpgradeState,
    ) {
        let mut repaired = BTreeSet::new();
        for object in &self.plan.objects {
            if kind(object).starts_with("kubeadm_") && changes_hosts(object) {
                repaired.extend(object.after.and_then(Host::of_object).map(|host| host.address()));
            }
        }
        let is_repaired =
            |node: &mut UpgradingNode<'_>| repaired.contains(&node.machine.host.address());
        let deferred: Vec<_> = nodes.extract_if(.., is_repaired).collect();
        if deferred.is_empty() {
            return;
        }
        for object in &self.plan.objects {
            if deferred.iter().any(|node| node.addr == object.addr) {
                let waiting = report::waiting_upgrade(object, state, &WaitReason::Repair);
                self.result.reports.extend(waiting);
            }
        }
        let names: Vec<&str> = deferred.iter().map(|node| node.machine.name.as_str()).collect();
        self.result.warnings.push(repaired_first(&names.join(", ")));
    }

    /// Says which control plane node cannot take part. It would come back with an API server that
    /// is older than the kubelets, and the cluster has one API server less to spare.
    fn missing_node(
        &self,
        cluster: &Value,
        nodes: &[UpgradingNode<'_>],
    ) -> Option<UpgradeObstacle> {
        let takes_part = |name: &str| {
            let node = nodes.iter().find(|node| node.machine.name == name);
            node.is_some_and(|node| node.job.is_some() || !node.needs_upgrade())
        };
        let missing =
            cluster::node_hosts(cluster).into_iter().find(|node| !takes_part(&node.name))?;
        let change = decide(&missing.name, self.state_of(&missing), NodeDemand::NewVersion);
        Some(match change {
            NodeChange::Wait => UpgradeObstacle::NodeMissing(missing.name),
            NodeChange::SetUp => UpgradeObstacle::NodeNotJoined(missing.name),
            NodeChange::LeaveStopped => UpgradeObstacle::NodeStopped(missing.name),
            _ => UpgradeObstacle::NodeLeftOut(missing.name),
        })
    }

    /// Says what else the plan does that comes first. It may be the repair that the upgrade needs,
    /// and its steps are made for the versions that the nodes have now.
    fn other_work(&self, cluster: &ObjectChange<'_>) -> Option<UpgradeObstacle> {
        let comes_first = |object: &&ObjectChange<'_>| {
            if object.apply.is_some_and(|(_, planned)| !planned.member_changes.is_empty()) {
                return true;
            }
            let is_of_cluster =
                object.addr.module == cluster.addr.module && kind(object).starts_with("kubeadm_");
            // A worker can ask for a repair in every plan, and so must postpone only itself.
            is_of_cluster && changes_hosts(object) && !self.workers.is_repair(object)
        };
        let first = self.plan.objects.iter().find(comes_first)?;
        Some(UpgradeObstacle::OtherChange(first.addr.clone()))
    }

    /// Upgrades the components and the add-ons, before the job that captures the new version.
    fn upgrade_components(
        &mut self,
        rollout: &KubernetesRollout,
        nodes: &[UpgradingNode<'_>],
        capture: Job,
        state: &UpgradeState,
        advice: &Help,
    ) {
        let mut selected: Vec<&UpgradingNode<'_>> =
            nodes.iter().filter(|node| node.has_old_components()).collect();
        // Before 1.32, kubeadm has no phase for the add-ons alone.
        if selected.is_empty() {
            selected.extend(nodes.iter().find(|node| node.sees_old_addons()));
        }
        let Some(last) = selected.last() else { return };
        let (mut saved_addons, mut overwritten) = self.save_edited_addons(rollout, last);
        // A restore or a lost node may have undone what an earlier run did to the ConfigMaps.
        let mut procedure = Procedure::UpgradeApply;
        let ends_soak = nodes.iter().any(|node| node.upgrade.versions.is_soaking());
        let mut commitment = Vec::new();
        if ends_soak {
            // Every node gets the record, because the first one may be lost afterward.
            let record = |node: &&UpgradingNode<'_>| {
                upgrade_stages::commit(node.upgrade.host(), &node.upgrade.to)
            };
            commitment.extend(selected.iter().flat_map(record));
            self.result.warnings.push(soak::completion_warning(&last.upgrade.to));
        }
        for node in &selected {
            let versions = &node.upgrade.versions;
            let Some((job, from)) = node.job.zip(versions.components.as_ref()) else { continue };
            let attempt = NodeAttempt::resumed_if(versions.is_unfinished);
            let upgrade = PartUpgrade {
                part: UpgradedPart::ControlPlane,
                from: from.clone(),
                to: node.upgrade.to.clone(),
                state: state.clone(),
            };
            let mut turn = node.turn(rollout, upgrade, attempt);
            turn.disruption.overwritten = std::mem::take(&mut overwritten);
            let components = ComponentsTurn {
                node: &node.upgrade,
                from,
                procedure,
                commitment: std::mem::take(&mut commitment),
                ends_soak,
                is_last: node.addr == last.addr,
                now: self.plan.now,
            };
            let (steps, rollback) =
                components.steps(std::mem::take(&mut saved_addons), turn.guards);
            let (purpose, advice) = ("Upgrade of the components", Some(advice.clone()));
            let early = EarlyJob { purpose, ahead_of: capture, steps, rollback, advice };
            let job = self.result.add_early_job(job, early);
            self.add_turn(Place::anywhere_in(Phase::Components), MachineTurn::of(job));
            self.result.disruptions.push((job, turn.disruption));
            self.result.warnings.extend(node.upgrade.warnings());
            procedure = Procedure::UpgradeNode;
        }
        self.result.warnings.push(renewal_warning());
    }

    /// Returns the steps that save the edited add-ons on a node, and their lines for the summary.
    fn save_edited_addons(
        &mut self,
        rollout: &KubernetesRollout,
        node: &UpgradingNode<'_>,
    ) -> (Vec<Step>, Vec<String>) {
        let NodeUpgrade { to, skipped, .. } = &node.upgrade;
        self.survey_request(rollout).reads_addons = true;
        // The node's own API server may be the one that an interrupted upgrade has left down.
        let ready = rollout.survey.first_ready(&rollout.cluster);
        // Without any API server nothing can be saved, and only the upgrade can bring one back.
        let Some(NodeHost { host, .. }) = ready else { return (Vec::new(), Vec::new()) };
        let edited = rollout.survey.edited_addons.iter();
        let edited = edited.filter(|addon| addon.is_overwritten(skipped));
        edited.map(|addon| (addon.save(host, to), addon.describe(host, to))).unzip()
    }

    fn upgrade_kubelet(
        &mut self,
        rollout: &KubernetesRollout,
        node: &UpgradingNode<'_>,
        state: &UpgradeState,
    ) {
        let versions = &node.upgrade.versions;
        let Some(job) = node.job else { return };
        let Some(upgrade) = state::of_kubelet(node.before, &node.upgrade.wanted, state) else {
            return;
        };
        let attempt = NodeAttempt::resumed_if(versions.is_kubelet_unfinished);
        let turn = node.turn(rollout, upgrade.clone(), attempt);
        let mut protection = Protection {
            advice: Some(way_forward()),
            ..node.upgrade.kubelet(&upgrade, turn.guards)
        };
        let is_staged = node.machine.is_control_plane || !state.has_begun();
        if !is_staged {
            protection.before.splice(..0, node.upgrade.stage());
        }
        let place = self.place(Phase::Kubelets, &node.machine.host, node.precedence(rollout));
        self.add_turn(place, MachineTurn::of(job));
        self.result.protections.push((job, protection));
        self.result.disruptions.push((job, turn.disruption));
    }
}

fn postponed(reason: &WaitReason) -> Diagnostic {
    let detail = reason.describe("all nodes");
    let help = help!(
        "Once that is settled, run `{}` again to go on with the upgrade.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Diagnostic::warning("Kubernetes upgrade is postponed", detail).help(help)
}

fn repaired_first(names: &str) -> Diagnostic {
    let detail = WaitReason::Repair.describe(names);
    let help = help!("To upgrade it, run `{}` again.", Quorate::Apply.scope(Scope::AsWritten));
    Diagnostic::warning("Upgrade of a worker is postponed", detail).help(help)
}

fn renewal_warning() -> Diagnostic {
    let detail = "kubeadm renews the certificates of each control plane node that it upgrades. \
                  Your copies of the kubeconfig keep their old certificate.";
    let save = Quorate::KubernetesKubeconfig.with("FILE");
    Diagnostic::warning("Upgrade renews kubeadm's certificates", detail)
        .help(help!("Save a new one afterward with `{}`.", save))
}

fn way_forward() -> Help {
    help!(
        "The upgrade has stopped. Repair the cause, correct the settings or replace the machine, \
         and run `{}` again. It repeats no finished node.",
        Quorate::Apply.scope(Scope::SameRun)
    )
}

fn way_back(old: &str, new: &str) -> String {
    format!(
        " Once a node has run {new}, that is the only way. If the next plan offers it under \
         `Rollback`, you can also set `kubernetes_version` back to {old:?}."
    )
}
