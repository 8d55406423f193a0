//! The steps that upgrade one node: its staging, its kubelet, and the commands of kubeadm.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::provider::machines::{PartUpgrade, Protection, UpgradeState};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op, Step, UnitVerb};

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
use crate::kubeadm::observe::other_pods;
use crate::kubeadm::observe::reading::ANY_ADDRESS;
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::resource::node_config::config_file::ConfigFile;
use crate::kubeadm::resource::node_config::versions::{NodeVersions, WantedVersions};
use crate::kubeadm::resource::node_config::{NodeAttrs, waits};
use crate::kubeadm::spec::certificates;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::{Declared, Inherited};
use crate::kubeadm::spec::kubelet_version::pinned_version;
use crate::kubeadm::spec::paths::KUBELET;
use crate::kubeadm::spec::version::is_behind;
use crate::kubeadm::turn::guards::{Guards, NodeWork};

/// kubeadm's checks of the cluster's health. The plan has its own, which stop only an upgrade that
/// has not begun. These also fail without a CNI, and if a pod takes 15 seconds to start.
const HEALTH_CHECKS: [&str; 2] = ["ControlPlaneNodesReady", "CreateJob"];
/// Its checks of CoreDNS, which fail in a cluster that has none.
const DNS_CHECKS: [&str; 2] = ["CoreDNSUnsupportedPlugins", "CoreDNSMigration"];
/// Without these phases, `kubeadm upgrade node` writes the kubelet's files and ensures the add-ons.
pub(super) const COMPONENT_PHASES: [&str; 2] = ["preflight", "control-plane"];
/// The first minor version whose `kubeadm upgrade` can skip every phase.
const FIRST_WITH_PHASES: u32 = 32;

/// A running node that declares a version.
pub(crate) struct NodeUpgrade {
    pub(super) versions: NodeVersions,
    /// The declared version.
    pub(super) to: String,
    /// That version, and the one of the kubelet.
    pub(super) wanted: WantedVersions,
    pub(super) node: NodeAttrs,
    pub(super) running: RunningNode,
    pub(super) declared: Declared,
    /// The node's settings at the new version.
    settings: Settings,
    /// The step that writes them to the [`config_file`].
    pub(super) write_config: Step,
    /// Those of the cluster's settings that decide its images.
    images: Settings,
    options: Options,
    pub(super) skipped: SkippedPhases,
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
        let node = NodeAttrs::read(after).map_err(why)?;
        let write_config = config_file(&node, &running).write(&declared, &to).map_err(why)?;
        Ok(NodeUpgrade {
            versions,
            to,
            wanted,
            node,
            running,
            declared,
            settings,
            write_config,
            images,
            options: Options::read(cluster).map_err(why)?,
            skipped: SkippedPhases::of(cluster),
            other_pods: condition.map(|condition| condition.effect.other_pods).unwrap_or_default(),
        })
    }

    pub(super) fn host(&self) -> &Host {
        &self.node.host
    }

    pub(super) fn has_old_components(&self) -> bool {
        is_behind(self.versions.components.as_deref(), &self.to)
    }

    /// Returns true if the new `kubeadm upgrade` can skip every phase.
    pub(super) fn has_phases(&self) -> bool {
        minor_of(&self.to) >= Some(FIRST_WITH_PHASES)
    }

    /// Pulls the new images, and has the new programs check the settings. Nothing stops.
    pub(super) fn stage(&self) -> Vec<Step> {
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

    /// Names the operator's static pods that would keep a certificate that kubeadm renews.
    pub(super) fn warnings(&self) -> Vec<Diagnostic> {
        other_pods::warnings(&self.node.node_name, &self.other_pods, &certificates::renewed_paths())
    }

    /// Upgrades the kubelet. The binary that systemd starts changes only after the drain, so that a
    /// power cut never gives the old kubelet's pods to the new one.
    pub(super) fn kubelet(&self, upgrade: &PartUpgrade, guards: Guards) -> Protection {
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
        // The job's own reading would come before the change, and keep the node drained for longer.
        let reading = waits::read_again(&self.node);
        protection.cleanup.push(reading.clone());
        protection.postponed = Some(reading);
        protection
    }

    /// kubeadm reads its settings through the endpoint, and the node may only just have booted.
    pub(super) fn until_endpoint_answers(&self) -> Step {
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

    pub(super) fn kubeadm_upgrade(
        &self,
        procedure: Procedure,
        flags: &[&str],
        also_skipped: &[&str],
    ) -> Step {
        let version = format!("v{}", self.to);
        let mut words = match procedure {
            Procedure::UpgradeApply => vec!["apply", &version, "--yes"],
            _ => vec!["node"],
        };
        words.extend(flags);
        let patches = self.declared.kubelet_patch.flag();
        words.extend(patches.as_deref());
        let mut skipped = also_skipped.to_vec();
        if self.has_phases() {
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

/// Returns the file from which the new kubeadm generates the components of a node.
pub(super) fn config_file<'a>(node: &'a NodeAttrs, running: &'a RunningNode) -> ConfigFile<'a> {
    ConfigFile { node, running, path: UpgradeStage::Components.backup_of("/kubeadm.yaml") }
}
