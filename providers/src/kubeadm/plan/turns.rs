//! The turn of a node in a rolling change. A reboot, a restart, an upgrade, a removal, and a change
//! of the runtime or the kubelet all take their `Guards` from [`KubernetesRollout::turn`], and
//! their place from [`Precedence`].
//!
//! A member on the same machine adds its own gate and health check.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::{
    ApiServerEffect, Disruption, Drain, MachineAction, PartUpgrade, UpgradeState, UpgradedPart,
};
use quorate_engine::world::{Host, Step};

use super::survey::{ApiServerCondition, NodeSurvey, Nodes};
use crate::kube_formats::version::minor_of;
use crate::kubeadm::api::drain;
use crate::kubeadm::api::drain::cordon::Cordon;
use crate::kubeadm::observe::health::{NodePart, Parts, gate};
use crate::kubeadm::resource::node_config::soak::release_switch;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::paths::API_SERVER;
use crate::kubeadm::turn::guards::Guards;
use crate::kubeadm::turn::order::{NodeAttempt, Precedence};
use crate::kubeadm::turn::restart;

/// A run through the nodes of one cluster.
#[derive(Debug)]
pub struct KubernetesRollout {
    /// The cluster before the run.
    pub cluster: Nodes,
    /// What its nodes have reported.
    pub survey: NodeSurvey,
    /// The nodes that the run removes.
    pub leaving: BTreeSet<String>,
    /// The nodes that the run waits for before it touches a healthy one, if they are broken.
    pub repaired: BTreeSet<String>,
    /// The nodes that join before any leaves.
    pub joining: Vec<NodeHost>,
}

/// What the change of one node needs, and what it means.
#[derive(Debug)]
pub struct NodeTurn {
    /// The steps around the change.
    pub guards: Guards,
    /// What the turn means for the operator.
    pub disruption: Disruption,
}

impl KubernetesRollout {
    /// Returns a run in which no node joins or leaves.
    pub fn new(cluster: Nodes, survey: NodeSurvey) -> KubernetesRollout {
        let (leaving, repaired, joining) = Default::default();
        KubernetesRollout { cluster, survey, leaving, repaired, joining }
    }

    /// Returns the steps around an action on a node.
    pub fn turn(&self, node: &NodeHost, action: MachineAction, attempt: NodeAttempt) -> NodeTurn {
        let (stops_pods, stops_api_server) = match &action {
            // Containers outlive a restart of the kubelet and of the runtime.
            MachineAction::Restart(programs) => {
                (false, programs.iter().any(|program| program == API_SERVER))
            }
            MachineAction::Upgrade(PartUpgrade { part: UpgradedPart::ControlPlane, .. }) => {
                (false, true)
            }
            // The kubelet loses its record of what the pods have been given.
            MachineAction::Upgrade(PartUpgrade { state: UpgradeState::PoolReturns, .. }) => {
                (true, false)
            }
            MachineAction::Upgrade(PartUpgrade {
                part: UpgradedPart::Kubelet, from, to, ..
            }) => {
                // A kubelet must not take over the pods of another minor version.
                // (kubernetes.io: "Version Skew Policy")
                let is_new_minor = minor_of(from) != minor_of(to);
                // Such a kubelet can also recreate the static pods, as 1.34's does after 1.33's.
                (is_new_minor, is_new_minor && node.is_control_plane)
            }
            MachineAction::SwitchRelease(_) => (false, true),
            MachineAction::Join => (false, false),
            MachineAction::Reboot | MachineAction::Remove => (true, node.is_control_plane),
        };
        let mut disruption = Disruption::new(node.name.clone(), action);
        disruption.cluster = Some(self.cluster.name.clone());
        disruption.api_servers = (self.cluster.control_planes())
            .map(|other| (other.name.clone(), self.survey.may_serve(other)))
            .collect();
        if disruption.action == MachineAction::Join && node.is_control_plane {
            disruption.api_server = ApiServerEffect::Start;
        }
        let mut gate = None;
        if stops_api_server {
            disruption.api_server = ApiServerEffect::Stop;
            gate = self.until_another_api_server_is_ready(node);
            disruption.is_api_down = gate.is_none() && self.survey.may_serve(node);
        }
        let excused = self.excused(node, &disruption.action, attempt);
        let verify = Some(gate::until_works(&node.host, &excused));
        let mut guards = Guards { gate, verify, ..Guards::default() };
        if stops_pods {
            self.stop_pods(node, &mut disruption, &mut guards);
        }
        let name = self.survey.registered_name(node);
        let is_drained = matches!(disruption.drain, Drain::Planned { .. });
        // Without an API server, the survey could not see the cordon.
        let may_have_been_drained =
            attempt == NodeAttempt::Resumed && stops_pods && !self.has_api_server();
        if is_drained || may_have_been_drained || self.is_left_cordoned(node) {
            guards.uncordon = self.via().map(|via| drain::uncordon(via, name));
        }
        NodeTurn { guards, disruption }
    }

    /// Describes the restart of `programs` by `steps` that already have their gates.
    pub(crate) fn describe_restart(
        &self,
        node: &NodeHost,
        programs: Vec<String>,
        steps: &[Step],
    ) -> Disruption {
        let stops_api_server = programs.iter().any(|program| program == API_SERVER);
        let mut disruption =
            self.turn(node, MachineAction::Restart(programs), NodeAttempt::First).disruption;
        if let Some(switch) = steps.iter().find_map(release_switch) {
            disruption.action = MachineAction::SwitchRelease(switch.clone());
        }
        // Another node stands in only if the steps wait for it. New etcd endpoints, for one, reach
        // the running API servers before any node joins.
        if stops_api_server && !steps.iter().any(restart::waits_for_another) {
            disruption.is_api_down = self.survey.may_serve(node);
        }
        disruption
    }

    /// Returns the place of a node among those that get the same change.
    pub fn precedence(&self, node: &NodeHost, attempt: NodeAttempt) -> Precedence {
        let is_broken = self.is_broken(node);
        let is_api_server_down =
            node.is_control_plane && self.survey.api_server(node) == ApiServerCondition::Down;
        Precedence::of(attempt, is_broken && is_api_server_down, is_broken)
    }

    /// Returns true if a node does not work or takes no pods.
    pub(super) fn is_broken(&self, node: &NodeHost) -> bool {
        self.has_own_failure(node) || self.is_left_cordoned(node)
    }

    /// Returns the step that ends the drain of an earlier run, if there was one and the node works.
    pub(crate) fn uncordon_if_healthy(&self, node: &NodeHost) -> Option<Step> {
        if !self.is_left_cordoned(node) || self.has_own_failure(node) {
            return None;
        }
        Some(drain::uncordon(self.via()?, self.survey.registered_name(node)))
    }

    fn has_own_failure(&self, node: &NodeHost) -> bool {
        self.survey.failing(node).iter().any(|part| !part.is_shared())
    }

    /// Returns true if an earlier run has cordoned a node.
    pub(super) fn is_left_cordoned(&self, node: &NodeHost) -> bool {
        let scheduling = self.survey.scheduling(node);
        scheduling.is_some_and(|scheduling| scheduling.cordon == Some(Cordon::Quorate))
    }

    /// Returns the host whose API server gets the requests, or `None` if all are known to be down.
    pub(crate) fn via(&self) -> Option<&Host> {
        self.best_api_server(self.cluster.control_planes())
    }

    /// Like [`KubernetesRollout::via`], for a request that follows the stop of a control plane
    /// node.
    pub(crate) fn staying_via(&self) -> Option<&Host> {
        let control_planes = self.cluster.control_planes();
        self.best_api_server(control_planes.filter(|node| !self.leaving.contains(&node.name)))
    }

    fn best_api_server<'n>(&self, nodes: impl Iterator<Item = &'n NodeHost>) -> Option<&'n Host> {
        let is_usable =
            |node: &&NodeHost| self.survey.may_serve(node) || self.repaired.contains(&node.name);
        let best = nodes
            .filter(is_usable)
            .min_by_key(|node| (self.survey.api_server(node), self.leaving.contains(&node.name)));
        best.map(|node| &node.host)
    }

    /// Returns `None` if the cluster has no spare API server.
    fn until_another_api_server_is_ready(&self, node: &NodeHost) -> Option<Step> {
        let staying =
            self.cluster.control_planes().filter(|other| !self.leaving.contains(&other.name));
        let joining = self.joining.iter().filter(|other| other.is_control_plane);
        let mut others: Vec<&NodeHost> =
            staying.chain(joining).filter(|other| other.host != node.host).collect();
        // One unreachable host would fail the wait. If all are, it must: none stands in.
        let is_reached =
            |other: &&NodeHost| self.survey.api_server(other) != ApiServerCondition::Unreachable;
        if others.iter().any(is_reached) {
            others.retain(is_reached);
        }
        let hosts: Vec<&Host> = others.into_iter().chain([node]).map(|node| &node.host).collect();
        restart::until_another_is_ready(&node.host, &hosts)
    }

    pub(super) fn has_api_server(&self) -> bool {
        self.cluster.control_planes().any(|node| self.survey.may_serve(node))
    }

    /// Returns the failures that cannot be blamed on the change of a node.
    fn excused(&self, node: &NodeHost, action: &MachineAction, attempt: NodeAttempt) -> Parts {
        let mut excused = self.survey.failing(node);
        // No node works without the API, and waiting for it could block the repair of etcd.
        if self.via().is_none() {
            return excused;
        }
        // A bad change must not pass for an earlier fault, nor a broken node be uncordoned.
        if attempt == NodeAttempt::Resumed || self.is_left_cordoned(node) {
            excused.retain(|part| part.is_shared());
        }
        // Everything starts anew, and the next nodes count on this one to take their pods.
        if *action == MachineAction::Reboot {
            excused.retain(|part| part.is_shared() || *part == NodePart::Resources);
        }
        excused
    }
}

/// Warns that a drain would not finish if it ran now.
pub fn blocked_warning(disruption: &Disruption) -> Option<Diagnostic> {
    if disruption.blockers().is_empty() {
        return None;
    }
    let detail = format!(
        "The drain of {} has to wait: {}. If that lasts, the run stops there.",
        disruption.name,
        disruption.blockers().join("; ")
    );
    Some(Diagnostic::warning("Drain is blocked", detail).help(drain::BLOCKED_HELP))
}
