//! Gives a turn to a `host_package` that replaces the container runtime or the kubelet of a node.
//!
//! The installation restarts nothing, so a bad package would show only at the next boot, and by
//! then be on every node. The turn restarts the program, and waits until the node works. It has no
//! rollback, because the repository may no longer have the previous version.

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::{
    MachineAction, MachineTurn, ObjectChange, PartUpgrade, UpgradeState, UpgradedPart,
};
use quorate_engine::world::{Host, NodeEffect, Op, Step, UnitVerb};

use super::phases::{Phase, Place};
use super::service::until_runtime_serves;
use super::turns::KubernetesRollout;
use super::{NodePlanner, kind};
use crate::attrs;
use crate::host::node_programs::{self, KUBELET};
use crate::host::unit;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::turn::guards::NodeWork;
use crate::kubeadm::turn::order::NodeAttempt;

/// What the change of a `host_package` replaces.
#[derive(Default)]
struct Replaced {
    /// The runtime comes before the kubelet, which needs it.
    programs: Vec<String>,
    /// The kubelet's versions, as far as they are known.
    kubelet_from: Option<String>,
    kubelet_to: Option<String>,
}

impl Replaced {
    fn by(package: &ObjectChange<'_>) -> Replaced {
        let mut replaced = Replaced::default();
        let Some((_, planned)) = package.apply else { return replaced };
        for effect in planned.steps.iter().flat_map(|step| &step.effects) {
            let NodeEffect::Install { program, from, to } = effect else { continue };
            replaced.programs.push(program.clone());
            if program == KUBELET {
                replaced.kubelet_from.clone_from(from);
                replaced.kubelet_to.clone_from(to);
            }
        }
        // An interrupted run may have installed a package, but not proven that it works.
        if package.is_unfinished {
            let names = attrs::texts(&planned.after, "names");
            let programs = names.iter().filter_map(|name| node_programs::of_package(name));
            replaced.programs.extend(programs.map(str::to_owned));
        }
        replaced.programs.sort_by_key(|program| (program == KUBELET, program.clone()));
        replaced.programs.dedup();
        replaced
    }

    /// Returns the kubelet's versions, if it gets another minor version.
    fn new_minor_version(&self) -> Option<(&String, &String)> {
        let (from, to) = self.kubelet_from.as_ref().zip(self.kubelet_to.as_ref())?;
        (minor_of(from)? != minor_of(to)?).then_some((from, to))
    }

    fn action(&self) -> MachineAction {
        match self.new_minor_version() {
            Some((from, to)) => MachineAction::Upgrade(PartUpgrade {
                part: UpgradedPart::Kubelet,
                from: from.clone(),
                to: to.clone(),
                state: UpgradeState::New,
            }),
            None => MachineAction::Restart(self.programs.clone()),
        }
    }
}

/// The turn of a `systemd_service` that follows a package on the same machine.
#[derive(Clone, Copy)]
pub(super) struct FollowingRestart<'r> {
    pub program: &'r str,
    pub place: &'r Place,
}

impl NodePlanner<'_> {
    /// Gives their turns to the packages that no `systemd_service` has taken into its own.
    pub(super) fn replace_remaining_packages(&mut self) {
        for package in self.plan.objects.iter().filter(|object| kind(object) == "host_package") {
            self.replace_package(package, None);
        }
    }

    /// Gives a turn to a `host_package`. It leaves one program to the `following` restart, which
    /// may bring the configuration that the new version needs.
    pub(super) fn replace_package(
        &mut self,
        package: &ObjectChange<'_>,
        following: Option<FollowingRestart<'_>>,
    ) {
        let Some((job, planned)) = package.apply else { return };
        let mut replaced = Replaced::by(package);
        if replaced.programs.is_empty() || self.turns.iter().any(|own| own.turn.job == job) {
            return;
        }
        let Some(host) = Host::of_object(&planned.after) else { return };
        let Some((rollout, node)) = self.running_node_on(&host) else { return };
        if let Err(error) = self.check_kubelet_version(rollout, node, &replaced) {
            // The other nodes would only repeat it.
            if self.result.errors.is_empty() {
                self.result.errors.push(error.about(package.addr.to_string()));
            }
            return;
        }
        self.request_survey(rollout, node);
        let attempt = NodeAttempt::resumed_if(package.is_unfinished);
        let place = match following {
            Some(following) => following.place.clone(),
            None => self.place(Phase::Services, &host, rollout.precedence(node, attempt)),
        };
        self.add_turn(place, MachineTurn::of(job));
        // A kubelet of another minor version must not start before the node is drained.
        if let Some(following) = following
            && !(following.program == KUBELET && replaced.new_minor_version().is_some())
        {
            replaced.programs.retain(|program| program != following.program);
        }
        if replaced.programs.is_empty() {
            return;
        }
        let mut turn = rollout.turn(node, replaced.action(), attempt);
        let mut work = NodeWork {
            change: self.restart_programs(&host, &replaced.programs),
            ..NodeWork::default()
        };
        if replaced.programs.iter().any(|program| node_programs::is_runtime(program)) {
            work.prove = self.test_pod(rollout, node, attempt);
        }
        let mut protection = turn.guards.around(work);
        protection.advice = Some(help!(
            "No later node has got the package. Repair this one, or pin the previous version, and \
             run `{}` again.",
            Quorate::Apply.scope(Scope::SameRun)
        ));
        turn.disruption.objects.push(package.addr.clone());
        self.result.protections.push((job, protection));
        self.result.disruptions.push((job, turn.disruption));
    }

    fn restart_programs(&self, host: &Host, programs: &[String]) -> Vec<Step> {
        let mut steps = vec![Step::on(host, Op::DaemonReload)];
        for program in programs {
            let restart = unit::unit(host, &format!("{program}.service"), UnitVerb::Restart);
            if program == KUBELET {
                steps.extend([startup::gate(host, NodeStop::kubelet()), restart]);
            } else {
                steps.extend([restart, until_runtime_serves(host, self.cgroup_driver(host))]);
            }
        }
        steps
    }

    fn check_kubelet_version(
        &self,
        rollout: &KubernetesRollout,
        node: &NodeHost,
        replaced: &Replaced,
    ) -> Result<(), Diagnostic> {
        let Some(to) = &replaced.kubelet_to else { return Ok(()) };
        // It gets no further ahead than it is.
        if replaced.kubelet_from.as_deref().and_then(minor_of) >= minor_of(to) {
            return Ok(());
        }
        let name = &node.name;
        if let Some(behind) = self.existing.api_servers_behind(&rollout.cluster.name, to).first() {
            let detail = format!(
                "{name} would get kubelet {to}, but the API server on {} has {}. A kubelet must \
                 not be newer than any API server. Nothing was changed.",
                behind.machine.name,
                behind.api_server_version.as_deref().unwrap_or_default()
            );
            let help = "Keep the kubelet's package at its version until `kubeadm upgrade` has run \
                        on all control plane nodes.";
            return Err(
                Diagnostic::error("Kubelet would be newer than an API server", detail).help(help)
            );
        }
        // Such a kubelet can recreate the static pods, and no gate for the member precedes it.
        if replaced.new_minor_version().is_some() && self.runs_static_pod_member(&node.host) {
            let detail = format!(
                "The kubelet of {name} runs an etcd member, which kubelet {to} could restart \
                 without a check of the quorum. Nothing was changed."
            );
            let help = help!(
                "Upgrade the kubelet by hand, on one node at a time while `{}` shows all members \
                 as healthy. Then pin the new version.",
                Quorate::Status
            );
            return Err(
                Diagnostic::error("Cannot upgrade the kubelet of a member", detail).help(help)
            );
        }
        Ok(())
    }
}
