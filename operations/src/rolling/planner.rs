//! Builds the turn of a machine from the steps of its members and those of its node.

use quorate_engine::provider::Refusal;
use quorate_engine::provider::machines::MachineAction;
use quorate_engine::state::Checkpoint;
use quorate_engine::world::{Host, Look, NodeEffect, Step};
use quorate_providers::etcd::wait;
use quorate_providers::kubeadm::API_SERVER;
use quorate_providers::kubeadm::observe::startup::{self, NodeStop};
use quorate_providers::kubeadm::plan::turns::{KubernetesRollout, NodeTurn};
use quorate_providers::kubeadm::spec::node_host::NodeHost;
use quorate_providers::kubeadm::turn::order::{NodeAttempt, Precedence};
use quorate_providers::kubeadm::turn::restart;

use super::machines::Machine;
use super::plan::{Candidate, rollout};
use super::turn::{Method, RestartTurn, before_command};
use super::{Request, preflight};

/// How far an earlier run has got with a machine, in the order in which this run goes on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Finished,
    /// It has a new incarnation, but has not passed its checks.
    Restarted,
    /// It may go down at any moment, so no other machine is stopped before it.
    Begun,
    Untouched,
}

impl Stage {
    pub fn of(machine: &Machine<'_>, record: &Checkpoint) -> Stage {
        let Some(current) = &machine.incarnation else { return Stage::Untouched };
        match record.previous.get(&machine.name) {
            _ if record.finished.contains(&machine.name) => Stage::Finished,
            Some(previous) if previous != current => Stage::Restarted,
            Some(_) => Stage::Begun,
            None => Stage::Untouched,
        }
    }

    pub fn has_restarted(self) -> bool {
        self <= Stage::Restarted
    }

    /// Returns `None` if nothing is left to do for the machine's node.
    fn attempt(self) -> Option<NodeAttempt> {
        match self {
            Stage::Finished => None,
            Stage::Restarted | Stage::Begun => Some(NodeAttempt::Resumed),
            Stage::Untouched => Some(NodeAttempt::First),
        }
    }
}

pub(super) struct Planner<'a> {
    /// The members of all clusters.
    pub all: &'a [Candidate<'a>],
    /// The hosts of the API servers that use any of them.
    pub api_servers: Vec<&'a Host>,
    pub kubernetes: &'a [KubernetesRollout],
    pub request: &'a Request,
    pub record: &'a Checkpoint,
    /// The Unix time.
    pub now: i64,
}

impl Planner<'_> {
    fn node<'m>(&self, machine: &'m Machine<'_>) -> Option<(&KubernetesRollout, &'m NodeHost)> {
        let node = machine.node.as_ref()?;
        Some((self.kubernetes.iter().find(|rollout| rollout.cluster.nodes.contains(node))?, node))
    }

    /// Returns the place of a machine among those that are at the same [`Stage`].
    pub fn precedence(&self, machine: &Machine<'_>) -> Precedence {
        match self.node(machine) {
            Some((rollout, node)) => rollout.precedence(node, NodeAttempt::First),
            None => Precedence::Healthy,
        }
    }

    pub async fn turn(
        &self,
        look: &dyn Look,
        machine: &Machine<'_>,
    ) -> Result<RestartTurn, Refusal> {
        let host = &machine.host;
        let stage = Stage::of(machine, self.record);
        let mut turn = RestartTurn::new(machine.name.clone(), host.clone());
        let node = self.node_turn(look, machine, stage, &mut turn).await?;
        let api_server = self.api_servers.iter().find(|other| other.name == host.name);
        // This wait is the longest, so it precedes the quorum checks.
        let mut gates = Vec::from_iter(match (&node, api_server) {
            (Some(node), _) => node.guards.gate.clone(),
            // A stacked API server is unready while its member restarts.
            (None, Some(own)) => restart::until_another_is_ready(own, &self.api_servers),
            (None, None) => None,
        });
        let mut data_checks = Vec::new();
        for candidate in self.affected(machine, stage)? {
            let member = candidate.listed()?;
            turn.verify_members.push(member.until_healthy()?);
            if !stage.has_restarted() {
                turn.objects.push(member.object.clone());
                turn.restarts.insert(candidate.addr.clone(), member.change());
                gates.extend(member.gate()?);
                data_checks.push(member.verify_data_dir()?);
            }
        }
        if !stage.has_restarted() {
            turn.method = self.method(machine)?;
            turn.effects_of_stop = self.effects_of_stop(machine);
        }
        if !turn.is_done() {
            gates.extend(node.as_ref().map(|_| startup::gate(host, stop_of(self.request))));
            turn.prepare = [gates.clone(), data_checks].concat();
            turn.drain = node.as_ref().and_then(|node| node.guards.drain.clone());
            turn.last_steps = self.last_steps(&turn, gates);
        }
        if let Some(member) = machine.member {
            wait::set_timeouts(
                &member.known.object,
                turn.prepare.iter_mut().chain(&mut turn.last_steps),
            );
        }
        if api_server.is_some() || machine.is_control_plane() {
            turn.release.push(restart::until_ready(host));
        }
        if let Some(node) = node {
            turn.is_cordoned = node.guards.uncordon.is_some();
            turn.release.extend(node.guards.verify);
            turn.release.extend(self.pod_network_check(machine, stage));
            turn.release.extend(node.guards.uncordon);
            turn.await_pinned = node.guards.await_pinned;
            turn.disruption = Some(node.disruption);
        }
        Ok(turn)
    }

    /// Returns the steps around the change of a machine's node, if the request changes it. For a
    /// restart, adds the steps of that change to `turn`.
    async fn node_turn(
        &self,
        look: &dyn Look,
        machine: &Machine<'_>,
        stage: Stage,
        turn: &mut RestartTurn,
    ) -> Result<Option<NodeTurn>, Refusal> {
        let Some((rollout, node)) = self.node(machine) else { return Ok(None) };
        let Some(attempt) = stage.attempt() else { return Ok(None) };
        if self.request.reboot.is_some() {
            preflight::check_drainable(rollout, node)?;
            return Ok(Some(rollout.turn(node, MachineAction::Reboot, attempt)));
        }
        if !node.is_control_plane {
            return Ok(None);
        }
        let found = restart::all_components(look, &node.host, self.now).await;
        let (mut programs, steps) = found.map_err(|error| error.diagnostic())?;
        turn.restart_components = steps;
        if machine.member.is_some() && !stage.has_restarted() {
            programs.insert(0, "etcd".to_owned());
        }
        Ok(Some(rollout.turn(node, MachineAction::Restart(programs), attempt)))
    }

    fn pod_network_check(&self, machine: &Machine<'_>, stage: Stage) -> Vec<Step> {
        match (self.node(machine), stage.attempt()) {
            (Some((rollout, node)), Some(attempt)) => rollout.check_after_reboot(node, attempt),
            _ => Vec::new(),
        }
    }

    fn method(&self, machine: &Machine<'_>) -> Result<Option<Method>, Refusal> {
        match (&self.request.reboot, machine.member) {
            (Some(reboot), _) => Ok(Some(Method::Reboot(reboot.timeout))),
            (None, Some(member)) => Method::of(&member.known.object, None).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// A reboot restarts all programs of a node. The restart of a member restarts none.
    fn effects_of_stop(&self, machine: &Machine<'_>) -> Vec<NodeEffect> {
        if self.request.reboot.is_none() || machine.node.is_none() {
            return Vec::new();
        }
        let mut programs = vec!["kubelet"];
        if machine.is_control_plane() {
            programs.push(API_SERVER);
        }
        programs.into_iter().map(|program| NodeEffect::Restart(program.to_owned())).collect()
    }

    /// Returns the steps between the drain and the stop. The drain and the command of `-before` can
    /// take long, and that command can stop processes itself, so the gates follow each of them.
    fn last_steps(&self, turn: &RestartTurn, gates: Vec<Step>) -> Vec<Step> {
        let mut steps = if turn.drain.is_some() { gates.clone() } else { Vec::new() };
        if let Some(command) = self.request.before() {
            steps.push(before_command(&turn.host, command));
            steps.extend(gates);
        }
        steps
    }

    /// Returns the members that a turn stops. A reboot also stops those of other clusters.
    fn affected<'m>(
        &'m self,
        machine: &Machine<'m>,
        stage: Stage,
    ) -> Result<Vec<&'m Candidate<'m>>, Refusal> {
        let mut affected = Vec::from_iter(machine.member);
        if self.request.reboot.is_none() {
            return Ok(affected);
        }
        let shares_host = |other: &&Candidate<'_>| {
            other.known.host.address() == machine.host.address()
                || other.incarnation == machine.incarnation
        };
        for other in self.all.iter().filter(shares_host) {
            match affected.iter().find(|member| other.cluster.members.contains_key(member.addr)) {
                Some(member) if member.addr == other.addr => continue,
                Some(member) => return Err(preflight::shared_host(member, other)),
                None => affected.push(other),
            }
            if !stage.has_restarted() {
                preflight::check_running(other)?;
                rollout(&[other])?;
            }
        }
        Ok(affected)
    }
}

/// Returns what a request stops on a node.
pub(super) fn stop_of(request: &Request) -> NodeStop {
    if request.reboot.is_some() { NodeStop::machine() } else { NodeStop::components() }
}
