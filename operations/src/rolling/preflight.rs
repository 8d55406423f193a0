//! Refuses a restart or reboot from which a member or the run itself would not recover.

use std::collections::BTreeSet;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Refusal, Registry};
use quorate_engine::quorum::ProbeResult;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, join_all};
use quorate_providers::etcd::ManagedCluster;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::kubeadm::plan::turns::KubernetesRollout;
use quorate_providers::kubeadm::spec::node_host::NodeHost;

use super::Request;
use super::machines::Machine;
use super::plan::Candidate;

/// Refuses members whose files an earlier run may have left half changed.
pub(super) fn check_state(
    state: &State,
    registry: &Registry,
    cluster: &ManagedCluster,
) -> Result<(), Refusal> {
    if let Some(error) = state.clusters.iter().find_map(|record| record.unfinished_error()) {
        return Err(error.into());
    }
    let unfinished = state.objects.iter().filter(|(_, stored)| stored.status.is_in_flight());
    let mut addrs = unfinished.map(|(addr, _)| addr);
    let found = addrs.find(|addr| cluster.contains(addr) || registry.membership(addr).is_some());
    found.map_or(Ok(()), |addr| {
        let why = format!("An apply did not finish {addr}, so a member might not start again");
        Err(refused("Unfinished changes", &why, help!("Run `{}` first.", Quorate::Apply)))
    })
}

/// Refuses a name that none of the `machines` has.
pub(super) fn check_names(
    cluster: &ManagedCluster,
    machines: &[Machine<'_>],
    request: &Request,
) -> Result<(), Refusal> {
    let known: BTreeSet<&str> = machines.iter().flat_map(Machine::names).collect();
    let Some(name) = request.names.iter().find(|name| !known.contains(&***name)) else {
        return Ok(());
    };
    let help = format!("Choose from {}.", Vec::from_iter(known).join(", "));
    let why = format!("{} has no member {name}", cluster.name);
    if machines.iter().all(|machine| machine.node.is_none()) {
        return Err(refused("Unknown member", &why, help));
    }
    Err(refused("Unknown member or node", &format!("{why}, and no node has that name"), help))
}

/// Refuses nodes that are unreachable, have nothing to restart, or may be half changed.
pub(super) fn check_nodes(
    state: &State,
    registry: &Registry,
    machines: &[&Machine<'_>],
    request: &Request,
) -> Result<(), Refusal> {
    for machine in machines {
        let Some(NodeHost { name, host, is_control_plane }) = &machine.node else { continue };
        if machine.member.is_none() && machine.incarnation.is_none() {
            let why = format!("{name} is on an unreachable host");
            let help = "If it is rebooting, wait for it. To leave it out, name the others. A reboot \
                        without names also leaves out a worker that you have cordoned.";
            return Err(refused("Node is not available", &why, help));
        }
        if machine.member.is_none() && !is_control_plane && request.reboot.is_none() {
            let why = format!("{name} is a worker, with no member and no control plane component");
            let help = "Reboot it instead, or run `systemctl restart kubelet` there.";
            return Err(refused("Nothing to restart", &why, help));
        }
        for (addr, stored) in
            state.objects.iter().filter(|(_, stored)| stored.status.is_in_flight())
        {
            let changed = stored.value(addr, registry).as_ref().and_then(Host::of_object);
            if changed.is_some_and(|changed| changed.address() == host.address()) {
                let why = format!("An apply did not finish {addr}, so {name} might not work again");
                let help = help!(
                    "Run `{}` first. If the node is too broken for that, reboot it by hand.",
                    Quorate::Apply
                );
                return Err(refused("Unfinished changes", &why, help));
            }
        }
    }
    Ok(())
}

/// Refuses to skip a drain only because no API server can be asked. One may well be serving.
pub(super) fn check_drainable(rollout: &KubernetesRollout, node: &NodeHost) -> Result<(), Refusal> {
    let cluster = &rollout.cluster;
    if cluster.control_planes().any(|other| !cluster.unusable.contains(&other.name)) {
        return Ok(());
    }
    let why =
        format!("{} cannot be drained, because no control plane node is reachable", node.name);
    let help = "Restore SSH access to one of them, or reboot the machine by hand.";
    Err(refused("Host cannot be rebooted", &why, help))
}

/// Returns the hosts that are asked where their SSH connections come from.
///
/// A worker without a turn is not. The run does not need it, and it could keep any machine from
/// rebooting by naming that machine's address.
pub(super) fn witnesses_of_bastions(
    state: &State,
    registry: &Registry,
    machines: &[&Machine<'_>],
) -> BTreeSet<Host> {
    let mut hosts: BTreeSet<Host> = state.hosts(registry).collect();
    for worker in state.workers(registry) {
        if machines.iter().all(|machine| machine.host != worker.host) {
            hosts.remove(&worker.host);
        }
    }
    hosts
}

/// Checks that each member runs, and that its host may reboot.
pub(super) async fn check_machines(
    look: &dyn Look,
    witnesses: &BTreeSet<Host>,
    machines: &[&Machine<'_>],
    request: &Request,
) -> Result<(), Refusal> {
    machines.iter().filter_map(|machine| machine.member).try_for_each(check_running)?;
    let Some(reboot) = &request.reboot else { return Ok(()) };
    let clients =
        join_all(witnesses.iter().map(|host| ask_one(look, host, Query::SshClient))).await;
    for machine in machines {
        let facts = ask_one(look, &machine.host, Query::Facts).await;
        let facts = facts.map_err(|error| error.diagnostic())?;
        let is_local = machine.incarnation == reboot.local_boot_id;
        let mut reports = witnesses.iter().zip(&clients);
        let behind =
            reports.find(|(_, client)| client.as_ref().is_ok_and(|it| has_address(&facts, it)));
        check_not_needed(machine, is_local, behind.map(|(host, _)| host))?;
    }
    Ok(())
}

/// Returns true if one of the addresses in a host's facts is that of an SSH `client`.
///
/// The source address of the SSH connections identifies a bastion. Reading `ProxyJump` instead
/// would miss `ProxyCommand`, and a bastion that is known by its public address.
fn has_address(facts: &Reply, client: &Reply) -> bool {
    let Reply::Value(facts) = facts else { return false };
    let mut addresses = facts.attr("addresses").into_iter().flat_map(Value::parts);
    addresses.any(|address| *client == Reply::Value(address.clone()))
}

/// Refuses to reboot a host without which the run cannot continue. `behind` is a host that Quorate
/// reaches through it.
fn check_not_needed(
    machine: &Machine<'_>,
    is_local: bool,
    behind: Option<&Host>,
) -> Result<(), Refusal> {
    let role = match (is_local, behind) {
        (true, _) => "the machine that runs Quorate".to_owned(),
        (_, Some(host)) => format!("a bastion: {host} reports SSH connections from its address"),
        _ => return Ok(()),
    };
    let why = format!("The host of {} is {role}", machine.name);
    let help = "Name the others to reboot only their hosts. Reboot this one from a machine \
                that connects to the hosts without it.";
    Err(refused("Host cannot be rebooted", &why, help))
}

/// Refuses a member without a process. Only a plan can tell whether starting it is safe, because
/// its data may be missing or predate a restore.
pub(super) fn check_running(member: &Candidate<'_>) -> Result<(), Refusal> {
    let condition = match (&member.observed.probe, &member.incarnation) {
        (Some(ProbeResult::Responding(_) | ProbeResult::QueryFailed { .. }), Some(_)) => {
            return Ok(());
        }
        (Some(ProbeResult::Responding(_)), None) => "not using the data directory in the state",
        (probe, _) => probe.as_ref().map_or("on an unreachable host", ProbeResult::condition),
    };
    Err(not_running(&member.known.name, condition))
}

pub(super) fn not_running(name: &str, condition: &str) -> Refusal {
    let help = help!(
        "Bring the member back first: `{}` shows the cause, and `{}` starts a stopped member. To \
         leave it out, name the other members.",
        Quorate::Status,
        Quorate::Apply
    );
    refused("Member is not available", &format!("{name} is {condition}"), help)
}

pub(super) fn shared_host(member: &Candidate<'_>, other: &Candidate<'_>) -> Refusal {
    let member = &member.known.name;
    let other = &other.known.name;
    let why = format!("{member} and {other} run on the same machine and would stop together");
    refused("Host cannot be rebooted", &why, "Move one of these members to another host.")
}

fn refused(summary: &'static str, why: &str, help: impl Into<Help>) -> Refusal {
    Diagnostic::error(summary, format!("{why}. Nothing was changed.")).help(help).into()
}
