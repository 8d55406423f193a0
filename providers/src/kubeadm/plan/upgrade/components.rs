//! The steps that upgrade the components of one control plane node.
//!
//! `kubeadm upgrade` replaces one component after another, and the kubelet pauses for ten seconds
//! or more before it starts each. From 1.32 on, kubeadm can skip that phase. It then only generates
//! the files, and Quorate has the components start together.

use quorate_engine::provider::Rollback;
use quorate_engine::world::{NodeEffect, Op, Step};

use super::node::{COMPONENT_PHASES, NodeUpgrade, config_file};
use crate::host::files;
use crate::kubeadm::commands::backup::UpgradeStage;
use crate::kubeadm::commands::binaries::{self, Binary};
use crate::kubeadm::commands::phases::Procedure;
use crate::kubeadm::observe::addons;
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::resource::node_config::waits::{self, OnCrash};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::turn::guards::{Guards, NodeWork};
use crate::kubeadm::turn::manifest_edit::ManifestEdit;
use crate::kubeadm::turn::restart;

/// It is kubeadm's default, and is passed so that the plan shows it.
const RENEW: &str = "--certificate-renewal=true";
const API_SERVER_CLIENTS: [Component; 2] = [Component::ControllerManager, Component::Scheduler];

/// The turn in which a node gets its new components.
pub(super) struct ComponentsTurn<'a> {
    pub node: &'a NodeUpgrade,
    /// The version that the node has.
    pub from: &'a str,
    pub procedure: Procedure,
    /// The steps that record the end of a soak period, if this turn is the first.
    pub commitment: Vec<Step>,
    pub ends_soak: bool,
    /// True if the add-ons follow this turn.
    pub is_last: bool,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
}

impl ComponentsTurn<'_> {
    /// Returns the steps, which begin with `first`, and their rollback.
    pub fn steps(&self, first: Vec<Step>, guards: Guards) -> (Vec<Step>, Option<Rollback>) {
        let host = self.node.host();
        let mut work = self.begin();
        let mut rollback = None;
        if self.node.has_phases() {
            rollback = self.add_phases(&mut work);
        } else {
            self.add_whole_upgrade(&mut work);
        }
        // Until here, the old kubeadm can take the node back.
        work.finish = binaries::activate_tools(host, &self.node.to);
        work.finish.extend(UpgradeStage::Components.end(host));

        let protection = guards.around(work);
        let mut steps = first;
        let rollback = rollback.map(|it| it.after(steps.len() + protection.before.len()));
        steps.extend([protection.before, protection.checks, protection.cleanup].concat());
        if self.is_last {
            steps.extend(self.until_addons_are_upgraded());
        }
        (steps, rollback)
    }

    fn begin(&self) -> NodeWork {
        let host = self.node.host();
        let mut work = NodeWork::default();
        if self.node.versions.is_unfinished {
            work.prepare = UpgradeStage::Components.resume(host);
            work.prepare.push(restart::until_ready(host));
            work.prepare.push(self.node.until_endpoint_answers());
        } else {
            work.back_up.push(startup::gate(host, NodeStop::components()));
            work.back_up.extend(UpgradeStage::Components.begin(host, self.from));
        }
        work
    }

    /// Leaves everything to kubeadm, which puts the old manifests back if a pod does not start.
    fn add_whole_upgrade(&self, work: &mut NodeWork) {
        let upgrade = self.node.kubeadm_upgrade(self.procedure, &[RENEW], &[]);
        work.change.extend(self.node.declared.kubelet_patch.write(self.node.host()));
        work.change.push(upgrade.with_effect(self.effect()));
        // kubeadm only waits for the phase `Running`, which a pod that keeps exiting has too.
        work.change.extend(self.until_started(&Component::ALL, OnCrash::Fail));
    }

    /// Replaces the components, and has kubeadm run its other phases once the node works. The
    /// rollback's positions are those in `work.change`.
    fn add_phases(&self, work: &mut NodeWork) -> Option<Rollback> {
        if self.procedure == Procedure::UpgradeApply {
            work.change.extend(self.node.kubeadm_preflight());
        }
        work.change.extend(self.commitment.iter().cloned());
        let mut skipped = COMPONENT_PHASES.to_vec();
        // kubeadm tells the last node by the images, which a soak period has changed already. It
        // would give kube-proxy a later release than the other API servers behave like.
        if self.ends_soak && !self.is_last {
            skipped.push("addon");
        }
        let mut other_phases = self.node.kubeadm_upgrade(self.procedure, &[], &skipped);
        let mut rollback = None;
        if self.node.has_old_components() {
            rollback = Some(self.replace_all(&mut work.change));
            work.change.extend(self.until_started(&API_SERVER_CLIENTS, OnCrash::Fail));
            work.prove.push(waits::until_mirror_pod_has(&self.node.node, &self.node.to));
        } else {
            other_phases = other_phases.with_effect(self.effect());
        }
        work.prove.extend(self.node.declared.kubelet_patch.write(self.node.host()));
        work.prove.push(other_phases);
        rollback
    }

    /// Renews the certificates, replaces the manifests, and waits for the API server.
    ///
    /// The rollback covers only an API server that has never become ready. Once it has served,
    /// going back is the operator's decision.
    fn replace_all(&self, steps: &mut Vec<Step>) -> Rollback {
        let host = self.node.host();
        for component in Component::ALL {
            let copy = before_attempt(component);
            steps.push(files::remove(host, &copy));
            steps.push(Step::on(host, Op::KeepCopy { path: component.manifest(), copy }));
        }
        steps.push(self.node.write_config.clone());
        // With external etcd, `all` leaves out etcd's client certificate, which is Quorate's.
        steps.push(self.kubeadm(&["certs", "renew", "all"]));

        let start = steps.len();
        steps.extend(self.replace(&[Component::ApiServer]));
        // The others must not talk to an older API server, which can keep serving while it shuts
        // down. (kubernetes.io: "Version Skew Policy")
        steps.push(restart::until_previous_has_exited(host));
        steps.extend(self.replace(&API_SERVER_CLIENTS));
        steps.extend(self.until_started(&[Component::ApiServer], OnCrash::Fail));
        Rollback { covers: start..steps.len(), steps: self.rollback() }
    }

    /// Puts back the manifests from before this attempt, the API server's last.
    fn rollback(&self) -> Vec<Step> {
        let occasion = format!("rollback {}", self.now);
        let restore = |component| {
            let edit = ManifestEdit::restart(component, &occasion);
            edit.restoring(before_attempt(component)).step(self.node.host())
        };
        let mut steps = Vec::from(API_SERVER_CLIENTS.map(restore));
        steps.push(restore(Component::ApiServer));
        // The logs still have the crashes of the new release.
        steps.extend(self.until_started(&[Component::ApiServer], OnCrash::KeepWaiting));
        steps
    }

    /// Has the new kubeadm write the manifests of some components.
    fn replace(&self, components: &[Component]) -> Vec<Step> {
        let mut steps = Vec::new();
        for &component in components {
            let generate = self.kubeadm(&["init", "phase", "control-plane", component.phase()]);
            steps.push(match component {
                Component::ApiServer => generate.with_effect(self.effect()),
                Component::ControllerManager | Component::Scheduler => generate,
            });
            // An earlier attempt may have written the same manifest. The kubelet would then keep a
            // process that lacks the renewed certificates.
            if self.node.versions.is_unfinished {
                let edit = ManifestEdit::restart(component, &format!("upgrade {}", self.now));
                steps.push(edit.step(self.node.host()));
            }
        }
        steps
    }

    fn until_started(&self, components: &[Component], on_crash: OnCrash) -> Vec<Step> {
        let NodeUpgrade { node, running, .. } = self.node;
        let wait = |&component: &Component| {
            waits::until_started(node, component, &running.listener(component), on_crash)
        };
        components.iter().map(wait).collect()
    }

    /// Fails unless kubeadm has upgraded its add-ons.
    fn until_addons_are_upgraded(&self) -> Option<Step> {
        let ask = addons::ask(self.node.host(), &self.node.declared)?;
        Some(waits::until_addons_have(self.node.host(), ask, &self.node.to))
    }

    fn kubeadm(&self, words: &[&str]) -> Step {
        let NodeUpgrade { node, running, to, .. } = self.node;
        config_file(node, running).run(&Binary::Kubeadm.staged(to), words)
    }

    fn effect(&self) -> NodeEffect {
        NodeEffect::UpgradeComponents(self.node.to.clone())
    }
}

/// Returns where an attempt keeps a manifest. The backup of the whole stage would not do, because
/// an earlier attempt may have got further, and its API server may have served.
fn before_attempt(component: Component) -> String {
    UpgradeStage::Components.backup_of(&format!("/previous-{}.yaml", component.name()))
}
