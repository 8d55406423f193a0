//! Decides whether kube-proxy's ConfigMap changes, and on which nodes kube-proxy restarts.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::world::Host;

use super::steps::{NodeTurn, ProxyRollout};
use super::{Declared, Observed, ProxyAttrs, all_nodes};
use crate::attrs;
use crate::attrs::typed::{Attribute, Names};
use crate::kube_formats::kube_proxy::{Mode, ProxySettings};
use crate::kubeadm::api::drain::first_few;
use crate::kubeadm::api::kube_proxy::{Presence, ProxyConfig};
use crate::kubeadm::resource::manifest::real_hosts;

/// The inputs of a plan, parsed.
pub(super) struct ProxyCase<'a> {
    request: &'a PlanRequest<'a>,
    observed: Option<&'a Observed>,
    declared: Declared,
    /// What the state has.
    recorded: Declared,
    /// What the ConfigMap has. If that is not known, what the last apply or kubeadm has left.
    current: ProxyConfig,
    /// What the ConfigMap is to have.
    wanted: ProxySettings,
}

impl<'a> ProxyCase<'a> {
    pub fn of(
        request: &'a PlanRequest<'a>,
        observed: Option<&'a Observed>,
    ) -> Result<ProxyCase<'a>, Refusal> {
        // An unknown value would otherwise read as one that is left alone.
        for name in [Names::<ProxyAttrs>::mode, Names::<ProxyAttrs>::metrics_bind_address] {
            if attrs::any_unknown(request.proposed, &[name]) {
                return Err(String::refusal(name));
            }
        }
        let declared = Declared::of(request.proposed);
        let recorded = request.prior.map(Declared::of).unwrap_or_default();
        let assumed =
            ProxyConfig { settings: recorded.over(ProxySettings::DEFAULT), previous: None };
        let found = observed.and_then(|observed| observed.cluster.config.clone().ok());
        let current = found.unwrap_or(assumed);
        let wanted = declared.over(current.settings);
        Ok(ProxyCase { request, observed, declared, recorded, current, wanted })
    }

    pub fn plan(&self, planned: &mut Planned) -> Result<(), Refusal> {
        // That is no refusal, because an interrupted `kubeadm init` has not created it yet.
        if let Some(Err(why)) = self.observed.map(|observed| &observed.cluster.config) {
            planned.warnings.push(unusable_config_map(why));
        }
        if let Some(error) = self.stale_rules() {
            if self.declared.mode != self.recorded.mode {
                return Err(Refusal::of(Names::<ProxyAttrs>::mode, error));
            }
            // Somebody else has changed the mode. That must not block a repair.
            planned.warnings.push(error.as_warning());
            return Ok(());
        }
        // Directory hosts have no API.
        let Some(via) = self.api_server()? else { return Ok(()) };
        let rollout =
            ProxyRollout { via, current: self.current, wanted: self.wanted, turns: self.turns() };
        rollout.add_to(planned);
        planned.notes.extend(self.notes(&rollout.turns));
        planned.warnings.extend(self.nodes_left_out(&rollout.turns));
        Ok(())
    }

    /// Returns true if the ConfigMap changes, or if an earlier change of it has not finished.
    fn is_changing(&self) -> bool {
        self.current.settings != self.wanted || self.current.previous.is_some()
    }

    /// Returns the modes that the nodes may have, going by the ConfigMap.
    fn possible_modes(&self) -> impl Iterator<Item = Mode> + use<> {
        let settings = self.current.previous.into_iter().chain([self.current.settings]);
        settings.map(|settings| settings.mode)
    }

    fn stale_rules(&self) -> Option<Diagnostic> {
        let to = self.wanted.mode;
        let from = self.possible_modes().find(|&from| to.keeps_rules_of(from))?;
        let detail = format!(
            "The cluster has or starts with the mode {from}. In the mode {to}, kube-proxy would \
             keep those rules, and they would break Services."
        );
        let help = format!(
            "Apply `mode = \"nftables\"` first, which deletes the rules of both other modes. Then \
             stay with it, or go on to {to}."
        );
        Some(Diagnostic::error("kube-proxy cannot change to this mode directly", detail).help(help))
    }

    fn api_server(&self) -> Result<Option<Host>, Refusal> {
        let mut nodes = real_hosts(ProxyAttrs::read(self.request.proposed)?.nodes);
        nodes.retain(|_, host| !self.request.missing.contains(host));
        let answered = self.observed.and_then(|observed| nodes.get(&observed.via));
        Ok(answered.or(nodes.values().next()).cloned())
    }

    /// A missing host is left out. A later plan finds that its process has other settings.
    fn turns(&self) -> Vec<NodeTurn> {
        let mut nodes = all_nodes(self.request.proposed);
        nodes.retain(|(_, host)| !self.request.missing.contains(host));
        nodes.into_iter().filter_map(|(name, host)| self.turn_of(name, host)).collect()
    }

    fn turn_of(&self, name: String, host: Host) -> Option<NodeTurn> {
        let presence = self.observed.and_then(|observed| observed.cluster.nodes.get(&name));
        let (run, is_ready) = match presence {
            // The wait would fail, and roll back all other nodes.
            Some(Presence::NoPod | Presence::KubeletSilent) => return None,
            Some(Presence::Pod { run, is_ready }) => (Some(run.clone()), *is_ready),
            // The node joins in this plan, before the ConfigMap changes.
            None => (None, false),
        };
        let answer = self.observed.and_then(|observed| observed.processes.get(&name));
        let running = answer.copied().flatten();
        let needs_restart = match running {
            Some(running) => running != self.wanted,
            None if self.is_changing() => true,
            // It works, and so must have another address.
            None => is_ready && answer.is_some() && self.asked_at_wanted_address(),
        };
        // An interrupted run may have restarted it, without seeing that it works.
        if !needs_restart && self.current.previous.is_none() {
            return None;
        }
        let changes_mode = match running {
            Some(running) => running.mode != self.wanted.mode,
            None => self.possible_modes().any(|mode| mode != self.wanted.mode),
        };
        Some(NodeTurn { name, host, needs_restart, changes_mode, process: run.zip(running) })
    }

    fn asked_at_wanted_address(&self) -> bool {
        self.observed.is_some_and(|observed| observed.asked == self.wanted.metrics)
    }

    fn notes(&self, turns: &[NodeTurn]) -> Vec<String> {
        let (from, to) = (self.current.settings, self.wanted);
        let mut notes = Vec::new();
        if from.mode != to.mode {
            let verb = if self.recorded.mode == self.declared.mode { "revert" } else { "change" };
            let node_ports = match (from.mode, to.mode) {
                (_, Mode::Nftables) => ", whose NodePorts are only on a node's primary address",
                (Mode::Nftables, _) => ", whose NodePorts are on all addresses of a node",
                _ => "",
            };
            notes.push(format!(
                "{verb} kube-proxy's mode from {} to {}{node_ports}",
                from.mode, to.mode
            ));
        }
        if from.metrics != to.metrics {
            let is_drift = self.recorded.metrics == self.declared.metrics;
            let verb = if is_drift { "revert" } else { "change" };
            notes.push(format!(
                "{verb} kube-proxy's metrics address from {} to {}",
                from.metrics, to.metrics
            ));
        }
        if from == to && self.current.previous.is_some() {
            notes.push(format!("finish the change of kube-proxy to {to}"));
        }
        if !self.is_changing() && self.recorded != self.declared {
            notes.push(format!("keep kube-proxy as it is configured, with {to}"));
        }
        let restarted = turns.iter().filter(|turn| turn.needs_restart);
        let names: Vec<String> = restarted.map(|turn| turn.name.clone()).collect();
        if !names.is_empty() {
            let why = if self.is_changing() { "" } else { ", where it runs with other settings" };
            notes.push(format!("restart kube-proxy on {}{why}", first_few(names)));
        }
        notes
    }

    /// Names the nodes that have a kube-proxy, and that the change does not reach.
    fn nodes_left_out(&self, turns: &[NodeTurn]) -> Option<Diagnostic> {
        if !self.is_changing() {
            return None;
        }
        let observed = self.observed?;
        let mut names = Vec::new();
        for (name, presence) in &observed.cluster.nodes {
            let has_turn = turns.iter().any(|turn| turn.name == *name);
            let is_current = observed.processes.get(name) == Some(&Some(self.wanted));
            if *presence != Presence::NoPod && !has_turn && !is_current {
                names.push(name.clone());
            }
        }
        if names.is_empty() {
            return None;
        }
        let detail = format!(
            "These nodes are down, excluded or not in the configuration: {}. They get the new \
             settings when their kube-proxy restarts, without a check.",
            first_few(names)
        );
        let help = "Apply again when a node is back. For a node that Quorate does not manage, run \
                    this after the apply:\n  kubectl -n kube-system delete pod -l \
                    k8s-app=kube-proxy --field-selector spec.nodeName=NODE";
        Some(Diagnostic::warning("kube-proxy does not restart on all nodes", detail).help(help))
    }
}

fn unusable_config_map(why: &str) -> Diagnostic {
    let detail = format!("Quorate cannot use the ConfigMap kube-system/kube-proxy, because {why}.");
    let help = "Unless this plan installs kube-proxy, repair the ConfigMap. If the cluster has no \
                kube-proxy, remove `kube_proxy_configuration`.";
    Diagnostic::warning("Settings of kube-proxy are not checked", detail).help(help)
}
