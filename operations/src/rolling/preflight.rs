//! Refuses a restart or reboot from which a member or the run itself would not recover.

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Refusal, Registry};
use quorate_engine::quorum::ProbeResult;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, join_all};
use quorate_providers::etcd::ManagedCluster;
use quorate_providers::etcd::topology::exchange::ask_one;

use super::Request;
use super::plan::Candidate;

/// Refuses unknown names, and members whose files an earlier run may have left half changed.
pub(super) fn check_state(
    state: &State,
    registry: &Registry,
    cluster: &ManagedCluster,
    request: &Request,
) -> Result<(), Refusal> {
    let names: Vec<&str> = cluster.members.iter().map(|member| &*member.name).collect();
    if let Some(name) = request.members.iter().find(|name| !names.contains(&&***name)) {
        let why = format!("{} has no member {name}", cluster.name);
        return Err(refused("Unknown member", &why, format!("Choose from {}.", names.join(", "))));
    }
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

/// Checks that each member runs, and that its host may reboot. `hosts` are all hosts in the state.
pub(super) async fn check_members(
    look: &dyn Look,
    hosts: &[Host],
    members: &[&Candidate<'_>],
    request: &Request,
) -> Result<(), Refusal> {
    members.iter().try_for_each(|member| check_running(member))?;
    let Some(reboot) = &request.reboot else { return Ok(()) };
    let clients = join_all(hosts.iter().map(|host| look.ask(host, vec![Query::SshClient]))).await;
    let clients: Vec<Reply> = clients.into_iter().flatten().flatten().collect();
    for member in members {
        let facts = ask_one(look, &member.known.host, Query::Facts).await;
        let facts = facts.map_err(|error| error.diagnostic())?;
        let is_local = member.incarnation == reboot.local_boot_id;
        check_not_needed(member, is_local, is_among(&clients, &facts))?;
    }
    Ok(())
}

/// Returns true if one of the addresses in a host's facts is among `clients`.
///
/// The source address of the SSH connections identifies a bastion. Reading `ProxyJump` instead
/// would miss `ProxyCommand`, and a bastion that is known by its public address.
fn is_among(clients: &[Reply], facts: &Reply) -> bool {
    let Reply::Value(facts) = facts else { return false };
    let mut addresses = facts.attr("addresses").into_iter().flat_map(Value::parts);
    addresses.any(|address| clients.contains(&Reply::Value(address.clone())))
}

/// Refuses to reboot a host without which the run cannot continue.
fn check_not_needed(
    member: &Candidate<'_>,
    is_local: bool,
    is_bastion: bool,
) -> Result<(), Refusal> {
    let role = match (is_local, is_bastion) {
        (true, _) => "the machine that runs Quorate",
        (_, true) => "a bastion: SSH connections to the hosts come from its address",
        _ => return Ok(()),
    };
    let why = format!("The host of {} is {role}", member.known.name);
    let help = "Name the other members to reboot only their hosts. Reboot this one from a machine \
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
