//! The upgrade of Kubernetes, from the order of the nodes down to the steps on each.
//! (kubernetes.io: "Upgrading kubeadm clusters")
//!
//! 1. All nodes get the images, and check their settings, at the same time.
//! 2. The components are upgraded, on one node at a time.
//! 3. The kubelets are upgraded, those of the workers last.
//!
//! No kubelet may be newer than any API server, so each of these is a job of its own on each node.
//! The job of the `kubeadm_cluster` captures the new version between the second and the third.

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;
use quorate_engine::provider::Refusal;
use quorate_engine::provider::machines::{
    EarlyJob, MachineAction, MachineTurn, ObjectChange, PartUpgrade, Protection, UpgradeObstacle,
    UpgradeState, UpgradedPart, WaitReason,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, NodeEffect, Op, Step, UnitVerb};

use super::phases::{Phase, Place};
use super::turns::{KubernetesRollout, NodeTurn};
use super::{NodePlanner, changes_hosts, kind, report, rollout_of, soak, upgrade_state};
use crate::host::unit;
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings, Settings};
use crate::kube_formats::pod::LOOPBACK_CLIENT_URLS;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::checks::upgrade::trial;
use crate::kubeadm::commands::backup::UpgradeStage;
use crate::kubeadm::commands::binaries::{self, Binary};
use crate::kubeadm::commands::images;
use crate::kubeadm::commands::node::{self, Options};
use crate::kubeadm::commands::phases::{Procedure, SkippedPhases};
use crate::kubeadm::observe::condition::RunningNode;
use crate::kubeadm::observe::health::{NodePart, Parts, gate};
use crate::kubeadm::observe::reading::ANY_ADDRESS;
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::observe::{addons, other_pods};
use crate::kubeadm::resource::cluster;
use crate::kubeadm::resource::node_config::versions::{
    NodeVersions, WantedVersions, wanted_version,
};
use crate::kubeadm::resource::node_config::waits::{self, OnCrash};
use crate::kubeadm::resource::node_config::{NodeAttrs, upgrade_stages};
use crate::kubeadm::spec::certificates;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::{Declared, Inherited};
use crate::kubeadm::spec::kubelet_version::pinned_version;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::paths::KUBELET;
use crate::kubeadm::spec::version::is_behind;
use crate::kubeadm::turn::decision_table::{NodeChange, NodeDemand, decide};
use crate::kubeadm::turn::guards::{Guards, NodeWork};
use crate::kubeadm::turn::order::{NodeAttempt, Precedence};
use crate::kubeadm::turn::restart;

/// kubeadm's checks of the cluster's health. The plan has its own, which stop only an upgrade that
/// has not begun. These also fail without a CNI, and if a pod takes 15 seconds to start.
const HEALTH_CHECKS: [&str; 2] = ["ControlPlaneNodesReady", "CreateJob"];
/// Its checks of CoreDNS, which fail in a cluster that has none.
const DNS_CHECKS: [&str; 2] = ["CoreDNSUnsupportedPlugins", "CoreDNSMigration"];
/// Without these phases, `kubeadm upgrade node` writes the kubelet's files and ensures the add-ons.
const COMPONENT_PHASES: [&str; 2] = ["preflight", "control-plane"];
/// The first minor version whose `kubeadm upgrade` can skip every phase.
const FIRST_WITH_PHASES: u32 = 32;
/// It is kubeadm's default, and is passed so that the plan shows it.
const RENEW: &str = "--certificate-renewal=true";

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
        is_behind(self.upgrade.versions.components.as_deref(), &self.upgrade.to)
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
        let state = &upgrade_state::of(&versions, to);
        let advice = match upgrade_state::version_to_return_to(&versions, to) {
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
        let early = EarlyJob { purpose: "Staging", ahead_of, steps: node.stage(), advice };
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
        let state = upgrade_state::of(&Vec::from_iter(&versions), &to);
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
            // kubeadm tells the last node by the images, which a soak period has changed already.
            // It would give kube-proxy a later release than the other API servers behave like.
            let skips_addons = ends_soak && node.addr != last.addr;
            let before = std::mem::take(&mut commitment);
            let command = KubeadmUpgrade { procedure, before, skips_addons };
            let mut steps = std::mem::take(&mut saved_addons);
            steps.extend(node.upgrade.components(from, command, turn.guards));
            if node.addr == last.addr {
                steps.extend(node.upgrade.until_addons_are_upgraded());
            }
            let (purpose, advice) = ("Upgrade of the components", Some(advice.clone()));
            let early = EarlyJob { purpose, ahead_of: capture, steps, advice };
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
        let Some(upgrade) = upgrade_state::of_kubelet(node.before, &node.upgrade.wanted, state)
        else {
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

/// What `kubeadm upgrade` does on one control plane node.
struct KubeadmUpgrade {
    procedure: Procedure,
    /// The steps that come last before it.
    before: Vec<Step>,
    skips_addons: bool,
}

/// A running node that declares a version.
pub(super) struct NodeUpgrade {
    versions: NodeVersions,
    /// The declared version.
    to: String,
    /// That version, and the one of the kubelet.
    wanted: WantedVersions,
    node: NodeAttrs,
    running: RunningNode,
    declared: Declared,
    /// The node's settings at the new version.
    settings: Settings,
    /// Those of the cluster's settings that decide its images.
    images: Settings,
    options: Options,
    skipped: SkippedPhases,
    other_pods: other_pods::OtherPods,
}

impl NodeUpgrade {
    /// Takes a `kubeadm_node` as refreshed and as planned, and its `kubeadm_cluster`.
    ///
    /// # Errors
    /// Says why the settings at the version `to` are not known.
    pub fn of(
        versions: NodeVersions,
        to: String,
        [before, after]: [&Value; 2],
        cluster: &Value,
    ) -> Result<NodeUpgrade, String> {
        let why = |refusal: Refusal| refusal.diagnostic.detail.trim_end_matches('.').to_owned();
        let running = NodeAttrs::of(before).running().ok_or("kubeadm has not set it up")?;
        let declared = Declared::of(after).map_err(why)?;
        let inherited = Inherited {
            version: &to,
            encryption_file: running.encryption_file.as_deref(),
            cgroup_driver: running.cgroup_driver.as_deref(),
        };
        let wanted = WantedVersions { kubernetes: to.clone(), pinned: pinned_version(after) };
        let of_kubelet = Inherited { version: wanted.kubelet(), ..inherited };
        let settings = declared.patched().settings(&of_kubelet).map_err(why)?;
        let mut images = Declared::of(cluster).map_err(why)?.settings(&inherited).map_err(why)?;
        // Workers get these too, and a flag may be a secret.
        for component in Component::ALL {
            images.cluster.remove(component.section());
        }
        let condition = NodeAttrs::of(before).condition();
        Ok(NodeUpgrade {
            versions,
            to,
            wanted,
            node: NodeAttrs::read(after).map_err(why)?,
            running,
            declared,
            settings,
            images,
            options: Options::read(cluster).map_err(why)?,
            skipped: SkippedPhases::of(cluster),
            other_pods: condition.map(|condition| condition.effect.other_pods).unwrap_or_default(),
        })
    }

    fn host(&self) -> &Host {
        &self.node.host
    }

    /// Pulls the new images, and has the new programs check the settings. Nothing stops.
    fn stage(&self) -> Vec<Step> {
        let is_control_plane = self.node.address.is_some();
        let mut programs = vec!["pause"];
        if is_control_plane {
            programs.extend(Component::ALL.map(Component::name));
        }
        let addons = ["coredns", "kube-proxy"].into_iter();
        programs.extend(addons.filter(|addon| !self.skipped.skips_addon(addon)));
        let mut steps = self.ensure_images(&programs);
        let staged_dir = &binaries::staged_dir(self.wanted.kubelet());
        steps.extend(trial::steps(self.host(), staged_dir, &self.settings, is_control_plane));
        steps
    }

    /// Pulls the images of these programs, unless the node has them.
    pub fn ensure_images(&self, programs: &[&str]) -> Vec<Step> {
        let node = NodeSettings {
            name: Some(&self.node.node_name),
            advertise_address: Some(ANY_ADDRESS),
            cri_socket: self.options.cri_socket.as_deref(),
            ..NodeSettings::default()
        };
        let etcd = ExternalEtcd::new(vec![LOOPBACK_CLIENT_URLS[0].to_owned()]);
        images::ensure(self.host(), &self.to, &self.images.init_config(&node, &etcd), programs)
    }

    /// Upgrades the components.
    ///
    /// kubeadm puts the old manifests back if a pod does not start. Quorate adds no rollback: the
    /// ConfigMaps and the add-ons may have changed, and going back is the operator's decision.
    fn components(&self, from: &str, command: KubeadmUpgrade, guards: Guards) -> Vec<Step> {
        let host = self.host();
        let mut work = NodeWork::default();
        if self.versions.is_unfinished {
            work.prepare = UpgradeStage::Components.resume(host);
            work.prepare.push(restart::until_ready(host));
            work.prepare.push(self.until_endpoint_answers());
        } else {
            work.back_up.push(startup::gate(host, NodeStop::components()));
            work.back_up.extend(UpgradeStage::Components.begin(host, from));
        }
        let skipped: &[&str] = if command.skips_addons { &["addon"] } else { &[] };
        let upgrade = self.kubeadm_upgrade(command.procedure, &[RENEW], skipped);
        work.change = command.before;
        work.change.extend(self.declared.kubelet_patch.write(host));
        work.change.push(upgrade.with_effect(NodeEffect::UpgradeComponents(self.to.clone())));
        // kubeadm only waits for the phase `Running`, which a pod that keeps exiting has too.
        for component in Component::ALL {
            if let Some(listener) = self.running.listeners.get(component.name()) {
                work.change.push(waits::until_started(
                    &self.node,
                    component,
                    listener,
                    OnCrash::Fail,
                ));
            }
        }
        // Until here, the old kubeadm can take the node back.
        work.finish = binaries::activate_tools(host, &self.to);
        work.finish.extend(UpgradeStage::Components.end(host));
        let mut steps = Vec::new();
        guards.around(work).surround(&mut steps);
        steps
    }

    /// Names the operator's static pods that would keep a certificate that kubeadm renews.
    fn warnings(&self) -> Vec<Diagnostic> {
        other_pods::warnings(&self.node.node_name, &self.other_pods, &certificates::renewed_paths())
    }

    /// Fails unless kubeadm has upgraded its add-ons.
    fn until_addons_are_upgraded(&self) -> Option<Step> {
        let ask = addons::ask(self.host(), &self.declared)?;
        Some(waits::until_addons_have(self.host(), ask, &self.to))
    }

    /// Upgrades the kubelet. The binary that systemd starts changes only after the drain, so that a
    /// power cut never gives the old kubelet's pods to the new one.
    fn kubelet(&self, upgrade: &PartUpgrade, guards: Guards) -> Protection {
        let PartUpgrade { from, to, state, .. } = upgrade;
        let host = self.host();
        let mut prepare = Vec::new();
        if self.versions.is_kubelet_unfinished {
            prepare.extend(UpgradeStage::Kubelet.resume(host));
            prepare.push(self.until_endpoint_answers());
        } else {
            prepare.push(startup::gate(host, NodeStop::kubelet()));
            prepare.extend(UpgradeStage::Kubelet.begin(host, from));
        }
        prepare.extend(binaries::activate_tools(host, &self.to));
        // A control plane node needs it if somebody else has upgraded its components, or if the
        // last old node was replaced, so that no kubeadm has upgraded CoreDNS.
        let skipped: &[&str] = if self.node.address.is_some() { &COMPONENT_PHASES } else { &[] };
        prepare.extend(self.declared.kubelet_patch.write(host));
        prepare.push(self.kubeadm_upgrade(Procedure::UpgradeNode, &[], skipped));
        let mut restart = vec![unit::unit(host, KUBELET, UnitVerb::Restart)];
        restart.extend(waits::until_kubelet_is_healthy(host, &self.declared.kubelet_fields()));
        let mut change = Vec::new();
        if *state == UpgradeState::PoolReturns {
            change.extend(node::remove_checkpoints(host));
        }
        change.extend(binaries::activate_kubelet(host, from, to));
        change.extend(restart.clone());
        // The old kubelet runs with the new configuration, as it does between kubeadm's steps.
        let replaced = binaries::kubelet_files();
        let mut undo: Vec<Step> =
            replaced.iter().flat_map(|path| UpgradeStage::Kubelet.put_back(host, path)).collect();
        undo.push(Step::on(host, Op::DaemonReload));
        undo.extend(restart);

        let finish = UpgradeStage::Kubelet.end(host);
        let work = NodeWork { prepare, change, undo: Some(undo), finish, ..NodeWork::default() };
        let mut protection = guards.around(work);
        protection.cleanup.push(waits::read_again(&self.node));
        protection
    }

    /// kubeadm reads its settings through the endpoint, and the node may only just have booted.
    fn until_endpoint_answers(&self) -> Step {
        let others: Parts =
            NodePart::ALL.into_iter().filter(|part| *part != NodePart::Endpoint).collect();
        gate::until_works(self.host(), &others)
    }

    /// Runs the checks of `kubeadm upgrade apply`, unless the cluster skips them.
    pub fn kubeadm_preflight(&self) -> Option<Step> {
        if self.skipped.in_procedure(Procedure::UpgradeApply).contains(&"preflight") {
            return None;
        }
        let version = format!("v{}", self.to);
        let words = ["apply", "phase", "preflight", &version, "--yes"];
        Some(self.kubeadm(Procedure::UpgradeApply, &words))
    }

    fn kubeadm_upgrade(&self, procedure: Procedure, flags: &[&str], also_skipped: &[&str]) -> Step {
        let version = format!("v{}", self.to);
        let mut words = match procedure {
            Procedure::UpgradeApply => vec!["apply", &version, "--yes"],
            _ => vec!["node"],
        };
        words.extend(flags);
        let patches = self.declared.kubelet_patch.flag();
        words.extend(patches.as_deref());
        let mut skipped = also_skipped.to_vec();
        if minor_of(&self.to) >= Some(FIRST_WITH_PHASES) {
            let declared = self.skipped.in_procedure(procedure).into_iter();
            skipped.extend(declared.filter(|phase| !also_skipped.contains(phase)));
        }
        let skip = format!("--skip-phases={}", skipped.join(","));
        if !skipped.is_empty() {
            words.push(&skip);
        }
        self.kubeadm(procedure, &words)
    }

    fn kubeadm(&self, procedure: Procedure, arguments: &[&str]) -> Step {
        let mut waived = Vec::new();
        if procedure == Procedure::UpgradeApply {
            waived.extend(HEALTH_CHECKS);
            if self.skipped.skips_addon("coredns") {
                waived.extend(DNS_CHECKS);
            }
        }
        let ignore = self.options.ignore_flag(&waived);
        let kubeadm = Binary::Kubeadm.staged(&self.to);
        let mut words = vec![kubeadm.as_str(), "upgrade"];
        words.extend(arguments);
        words.extend(ignore.as_deref());
        node::command(self.host(), &words)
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
        " As long as no node has run {new}, you can also set `kubernetes_version` back to {old:?}."
    )
}
