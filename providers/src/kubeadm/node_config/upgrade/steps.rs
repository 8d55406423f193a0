//! The steps that upgrade one node: its staging, its components, and its kubelet.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::Protection;
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Host, NodeEffect, Op, Step, UnitVerb};

use super::{NodeVersions, addons};
use crate::host::{files, unit};
use crate::kube::kubeadm_config::{ExternalEtcd, NodeSettings, Settings};
use crate::kube::pod::LOOPBACK_CLIENT_URLS;
use crate::kubeadm::backup::UpgradeStage;
use crate::kubeadm::binaries::{self, Binary};
use crate::kubeadm::component::Component;
use crate::kubeadm::declared::{Declared, Inherited};
use crate::kubeadm::health::{Part, Parts, gate};
use crate::kubeadm::node::{self, KUBELET, Options};
use crate::kubeadm::node_config::reading::ANY_ADDRESS;
use crate::kubeadm::node_config::waits::{self, OnCrash};
use crate::kubeadm::node_config::{NodeAttrs, Running, other_pods};
use crate::kubeadm::startup::{self, Stop};
use crate::kubeadm::turn::{Guards, NodeWork};
use crate::kubeadm::upgrade_checks::trial;
use crate::kubeadm::{certificates, restart};
use quorate_engine::provider::Refusal;

/// The configuration from which kubeadm lists the images.
const IMAGES_CONFIG: &str = "/etc/kubernetes/quorate-images.yaml";
/// kubeadm's checks of the cluster's health. The plan has its own, which stop only an upgrade that
/// has not begun. These also fail without a CNI, and if a pod takes 15 seconds to start.
const HEALTH_CHECKS: [&str; 2] = ["ControlPlaneNodesReady", "CreateJob"];
/// Makes `kubeadm upgrade node` write the kubelet's files and ensure the add-ons, and no more.
const WITHOUT_COMPONENTS: &str = "--skip-phases=preflight,control-plane";
/// It is kubeadm's default, and is passed so that the plan shows it.
const RENEW: &str = "--certificate-renewal=true";

/// The subcommand of `kubeadm upgrade` for a control plane node.
#[derive(Clone, Copy)]
pub(in crate::kubeadm) enum KubeadmUpgrade {
    /// Also puts the new version into the ConfigMaps. It can run again, on any node.
    Apply,
    /// Takes the version from the ConfigMaps.
    Node,
}

/// A running node that declares a version.
pub(in crate::kubeadm) struct NodeUpgrade {
    pub versions: NodeVersions,
    /// The declared version.
    pub to: String,
    node: NodeAttrs,
    running: Running,
    declared: Declared,
    /// The node's settings at the new version.
    settings: Settings,
    /// Those of the cluster's settings that decide its images.
    images: Settings,
    options: Options,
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
        let settings = declared.settings(&inherited).map_err(why)?;
        let mut images = Declared::of(cluster).map_err(why)?.settings(&inherited).map_err(why)?;
        // Workers get these too, and a flag may be a secret.
        for component in Component::ALL {
            images.cluster.remove(component.section());
        }
        let condition = NodeAttrs::of(before).condition();
        Ok(NodeUpgrade {
            versions,
            to,
            node: NodeAttrs::read(after).map_err(why)?,
            running,
            declared,
            settings,
            images,
            options: Options::read(cluster).map_err(why)?,
            other_pods: condition.map(|condition| condition.effect.other_pods).unwrap_or_default(),
        })
    }

    pub fn host(&self) -> &Host {
        &self.node.host
    }

    /// Pulls the new images, and has the new programs check the settings. Nothing stops.
    pub fn stage(&self) -> Vec<Step> {
        let host = self.host();
        let node = NodeSettings {
            name: Some(&self.node.node_name),
            advertise_address: Some(ANY_ADDRESS),
            cri_socket: self.options.cri_socket.as_deref(),
            ..NodeSettings::default()
        };
        let etcd = ExternalEtcd::new(vec![LOOPBACK_CLIENT_URLS[0].to_owned()]);
        let config = self.images.init_config(&node, &etcd);
        let kubeadm = Binary::Kubeadm.staged(&self.to);
        let mut steps = vec![
            node::write(host, IMAGES_CONFIG, Content::Plain(config.as_bytes().into())),
            node::command(host, &[&kubeadm, "config", "images", "pull", "--config", IMAGES_CONFIG]),
            files::remove(host, IMAGES_CONFIG),
        ];
        let staged_dir = &binaries::staged_dir(&self.to);
        steps.extend(trial::steps(host, staged_dir, &self.settings, self.node.address.is_some()));
        steps
    }

    /// Upgrades the components.
    ///
    /// kubeadm puts the old manifests back if a pod does not start. Quorate adds no rollback: the
    /// ConfigMaps and the add-ons may have changed, and going back is the operator's decision.
    pub fn components(&self, from: &str, command: KubeadmUpgrade, guards: Guards) -> Vec<Step> {
        let host = self.host();
        let mut work = NodeWork::default();
        if self.versions.is_unfinished {
            work.prepare = UpgradeStage::Components.resume(host);
            work.prepare.push(restart::until_ready(host));
            work.prepare.push(self.until_endpoint_answers());
        } else {
            work.back_up.push(startup::gate(host, Stop::components()));
            work.back_up.extend(UpgradeStage::Components.begin(host, from));
        }
        let upgrade = match command {
            KubeadmUpgrade::Apply => {
                let version = format!("v{}", self.to);
                self.kubeadm_upgrade(&["apply", &version, "--yes", RENEW], &HEALTH_CHECKS)
            }
            KubeadmUpgrade::Node => self.kubeadm_upgrade(&["node", RENEW], &[]),
        };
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
    pub fn warnings(&self) -> Vec<Diagnostic> {
        other_pods::warnings(&self.node.node_name, &self.other_pods, &certificates::renewed_paths())
    }

    /// Fails unless kubeadm has upgraded its add-ons.
    pub fn until_addons_are_upgraded(&self) -> Option<Step> {
        let ask = addons::ask(self.host(), &self.declared)?;
        Some(waits::until_addons_have(self.host(), ask, &self.to))
    }

    /// Upgrades the kubelet. The binary that systemd starts changes only after the drain, so that a
    /// power cut never gives the old kubelet's pods to the new one.
    pub fn kubelet(&self, from: &str, guards: Guards) -> Protection {
        let host = self.host();
        let mut prepare = Vec::new();
        if self.versions.is_kubelet_unfinished {
            prepare.extend(UpgradeStage::Kubelet.resume(host));
            prepare.push(self.until_endpoint_answers());
        } else {
            prepare.push(startup::gate(host, Stop::kubelet()));
            prepare.extend(UpgradeStage::Kubelet.begin(host, from));
        }
        prepare.extend(binaries::activate_tools(host, &self.to));
        // A control plane node needs it if somebody else has upgraded its components, or if the
        // last old node was replaced, so that no kubeadm has upgraded CoreDNS.
        prepare.push(match self.node.address {
            Some(_) => self.kubeadm_upgrade(&["node", WITHOUT_COMPONENTS], &[]),
            None => self.kubeadm_upgrade(&["node"], &[]),
        });
        let mut restart = vec![unit::unit(host, KUBELET, UnitVerb::Restart)];
        restart.extend(waits::until_kubelet_is_healthy(host, &self.declared.kubelet_fields()));
        let mut change = binaries::activate_kubelet(host, from, &self.to);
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
        let others: Parts = Part::ALL.into_iter().filter(|part| *part != Part::Endpoint).collect();
        gate::until_works(self.host(), &others)
    }

    fn kubeadm_upgrade(&self, arguments: &[&str], also_ignored: &[&str]) -> Step {
        let mut ignored: Vec<&str> =
            self.options.ignore_preflight_errors.iter().map(String::as_str).collect();
        ignored.extend(also_ignored.iter().copied().filter(|check| !self.options.ignores(check)));
        let ignore = format!("--ignore-preflight-errors={}", ignored.join(","));
        let kubeadm = Binary::Kubeadm.staged(&self.to);
        let mut words = vec![kubeadm.as_str(), "upgrade"];
        words.extend(arguments);
        if !ignored.is_empty() {
            words.push(&ignore);
        }
        node::command(self.host(), &words)
    }
}

/// Returns true if a step has kubeadm upgrade the control plane components on its host.
pub fn upgrades_components(step: &Step) -> bool {
    step.effects.iter().any(|effect| matches!(effect, NodeEffect::UpgradeComponents(_)))
}
