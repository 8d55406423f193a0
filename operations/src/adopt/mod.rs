//! Discovers a running cluster and how each member is configured. Read-only.
//!
//! Membership comes from etcd's member list. Each member's flags come from its running process,
//! because the files on its host may have changed since it started.
//!
//! There is no state yet, so processes are matched with the member list by ID alone. The operator
//! supplies the CA's key: `adopt` never reads it from a host, and also works if the key is lost.

pub(super) mod addresses;
mod authorities;
mod control_plane;
mod findings;
mod flags;
mod generate_config;
pub mod lost_state;
mod member;
mod mounts;
pub(super) mod process;
mod unit;
mod unsupported;

use std::collections::BTreeSet;

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind, Fault, NextStep};
use quorate_engine::quorum::MemberId;
use quorate_engine::world::{Host, Look, Query, Reply, WantContent, WorldError, join_all};
use quorate_providers::advice::{Advice, REPAIR_GUIDE};
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd_api::{self, Call, Denial, ListedMember, MemberList, Response, Status};
use quorate_providers::modules::Runner;

use self::process::{Process, Supervisor};

pub use self::authorities::TrustedCa;
pub use self::control_plane::{AdoptedControlPlane, NamedHosts, declined};
pub use self::generate_config::Imports;
pub use self::member::RunningMember;

/// The unit that the `etcd-systemd` module adopts.
const UNIT: &str = "etcd.service";

/// A discovered cluster.
#[derive(Debug)]
pub struct RunningCluster {
    /// The supervisor of all members.
    pub runner: Runner,
    /// The cluster ID, in hexadecimal.
    pub id: String,
    /// The members, sorted by name.
    pub members: Vec<RunningMember>,
    /// The control plane that is adopted too. See [`RunningCluster::find_control_plane`].
    pub control_plane: Option<AdoptedControlPlane>,
}

/// The result of probing a host: its etcd process, endpoint status and member list.
struct Probe {
    host: Host,
    reached_at: String,
    process: Process,
    status: Status,
    /// Empty for a learner, until it is copied from a voter.
    list: MemberList,
}

/// Discovers the cluster that has members on the `named` hosts. The remaining members' hosts are
/// reached at the addresses or names that they advertise.
///
/// # Errors
/// Fails if a host is unreachable or the cluster cannot be adopted.
pub async fn discover(
    look: &dyn Look,
    named: &[String],
    host_for: &dyn Fn(&str) -> Host,
) -> Result<RunningCluster, Box<Diagnostic>> {
    let probe_named = async |name: &String| probe_host(look, host_for(name), name.clone()).await;
    let mut probes = all(join_all(named.iter().map(probe_named)).await)?;
    let first = probes.iter().find(|probe| !probe.list.members.is_empty()).ok_or_else(no_voter)?;
    let id = first.list.header.cluster_id.clone();
    let listed = first.list.members.clone();
    if let Some(unstarted) = first.list.members.iter().find(|member| member.name.is_empty()) {
        let detail =
            format!("{} was added to the cluster but has never started.", unstarted.peer_url());
        let advice = Advice::PossiblyLost(unstarted.id.to_string()).help();
        let next = NextStep::RemoveMember { id: unstarted.id.to_string() };
        return Err(Box::new(refused("Member has never started", detail, advice).next(next)));
    }
    if let Some(listed_learner) =
        first.list.members.iter().filter(|member| member.is_learner).nth(1)
    {
        return Err(learner(listed_learner.id.to_string()));
    }
    let is_probed = |id: &MemberId| probes.iter().any(|probe| probe.status.header.member_id == *id);
    let missing = first.list.members.iter().filter(|member| !is_probed(&member.id));
    let missing = missing.map(|member| Ok((addresses::ssh_address(member, first)?, member)));
    let missing = all(missing.collect())?;
    let probe_listed =
        async |(address, member): &(String, &ListedMember)| match probe_named(address).await {
            Err(refusal) => Err(not_found(look, first, member, refusal).await),
            found => found,
        };
    let others = all(join_all(missing.iter().map(probe_listed)).await)?;
    probes.extend(others);
    for probe in &mut probes {
        let entry = listed.iter().find(|member| member.id == probe.status.header.member_id);
        // A learner does not return the member list.
        if let Some(entry) = entry
            && entry.is_learner
            && probe.list.members.is_empty()
        {
            unsupported::check_member(&probe.process, entry, &probe.reached_at)?;
            probe.list.members.clone_from(&listed);
        }
    }
    if let Some(other) = probes.iter().find(|probe| probe.list.header.cluster_id != id) {
        let detail = format!(
            "{} and {} run members of different clusters.",
            other.reached_at, probes[0].reached_at
        );
        let help = "Adopt one cluster at a time, each in its own directory.";
        return Err(refused("Hosts belong to different clusters", detail, help));
    }
    check_member_lists(&probes)?;
    // The same host may be given twice, by name and by address.
    let mut known = BTreeSet::new();
    probes.retain(|probe| known.insert(probe.status.header.member_id.clone()));
    let runner = common_runner(&probes)?;
    let examined =
        join_all(probes.into_iter().map(|probe| RunningMember::examine(look, probe))).await;
    let mut members = all(examined)?;
    members.sort_by(|a, b| a.name.cmp(&b.name));
    unsupported::check_all(&members)?;
    Ok(RunningCluster { runner, id: id.to_string(), members, control_plane: None })
}

/// Adds advice if a listed member's host was not found. The `first` host tells whether it runs.
async fn not_found(
    look: &dyn Look,
    first: &Probe,
    member: &ListedMember,
    refusal: Box<Diagnostic>,
) -> Box<Diagnostic> {
    if refusal.fault != Fault::External && refusal.kind != Some(ErrorKind::NoMember) {
        return refusal;
    }
    let query = first.process.credentials().ask(&first.host, Call::Status, member.client_url());
    let reply = ask_one(look, &first.host, query.query).await.ok();
    let ListedMember { id, name, .. } = member;
    if etcd_api::status(reply.as_ref()).is_ok_and(|status| status.header.member_id == *id) {
        let help = format!("{name} is running. Add the SSH address of its host to the command.");
        return Box::new(refusal.help(help));
    }
    let advice = Advice::PossiblyLost(id.to_string()).help();
    Box::new(refusal.help(advice).next(NextStep::RemoveMember { id: id.to_string() }))
}

/// Fails unless every host lists exactly the probed members, with the same names and URLs.
fn check_member_lists(probes: &[Probe]) -> Result<(), Box<Diagnostic>> {
    let list = |probe: &Probe| {
        let entry = |member: &ListedMember| {
            let role = if member.is_learner { ", learner" } else { "" };
            format!("{} ({}, {}{role})", member.name, member.id, member.peer_url())
        };
        let entries: BTreeSet<String> = probe.list.members.iter().map(entry).collect();
        entries.into_iter().collect::<Vec<_>>().join(", ")
    };
    let probed: BTreeSet<_> = probes.iter().map(|probe| &probe.status.header.member_id).collect();
    let agrees = |probe: &Probe| {
        list(probe) == list(&probes[0])
            && probed == probe.list.members.iter().map(|member| &member.id).collect()
    };
    if probes.iter().all(agrees) {
        return Ok(());
    }
    let row = |probe: &Probe| {
        format!("\n  {} ({}): {}", probe.reached_at, probe.status.header.member_id, list(probe))
    };
    let rows: String = probes.iter().map(row).collect();
    let detail = format!("The hosts do not report the same members:{rows}");
    let help = "If the membership just changed, retry. Otherwise, treat the host that differs as \
                compromised.";
    Err(refused("Member lists differ", detail, help))
}

fn all<T>(results: Vec<Result<T, Box<Diagnostic>>>) -> Result<Vec<T>, Box<Diagnostic>> {
    results.into_iter().collect()
}

fn refused(summary: &'static str, detail: String, help: impl Into<Help>) -> Box<Diagnostic> {
    Box::new(Diagnostic::error(summary, detail).help(help))
}

fn unreachable_host(error: &WorldError) -> Box<Diagnostic> {
    let mut diagnostic = error.diagnostic();
    diagnostic.detail += "\nEvery member's host must be reachable to read its configuration.";
    Box::new(diagnostic)
}

fn learner(id: String) -> Box<Diagnostic> {
    let detail = format!("Member {id} is a second learner, and Quorate manages only one.");
    let help = format!("Run `etcdctl member promote {id}`, or `etcdctl member remove {id}`.");
    refused("Member is a learner", detail, help)
}

fn no_voter() -> Box<Diagnostic> {
    let detail = "None of the hosts runs a voting member, and a learner has no member list.";
    refused("No voting member", detail.to_owned(), "Specify a host that runs a voting member.")
}

/// Returns a query for a file and its content.
pub(super) fn file(path: &str) -> Query {
    Query::File { path: path.to_owned(), content: WantContent::Always }
}

/// Returns the file content in a reply to [`file()`].
pub(super) fn text(reply: Option<&Reply>) -> Option<String> {
    let Some(Reply::File(file)) = reply else { return None };
    Some(String::from_utf8_lossy(file.content.as_deref()?).into_owned())
}

async fn ask(
    look: &dyn Look,
    host: &Host,
    queries: Vec<Query>,
) -> Result<Vec<Reply>, Box<Diagnostic>> {
    look.ask(host, queries).await.map_err(|error| unreachable_host(&error))
}

/// Finds the etcd process on a host and queries its status and member list.
async fn probe_host(
    look: &dyn Look,
    host: Host,
    reached_at: String,
) -> Result<Probe, Box<Diagnostic>> {
    let process = process::running(look, &host).await.map_err(|error| unreachable_host(&error))?;
    let Some(process) = process else {
        let detail = format!("No etcd process is running on {reached_at}.");
        let help = "Specify hosts that run etcd members, and start any stopped members first.";
        let error = Diagnostic::error("No etcd member found", detail).help(help);
        return Err(Box::new(error.of_kind(ErrorKind::NoMember)));
    };
    let tls_url = if process.has_tls() { process.client_url() } else { None };
    let url = tls_url.ok_or_else(|| {
        let detail = format!("The member on {reached_at} serves clients without TLS.");
        let help = "Quorate requires mutual TLS for clients and peers. See docs/adopt.md to enable \
                    TLS on a running cluster in stages.";
        refused("etcd cluster does not use TLS", detail, help)
    })?;
    let credentials = process.credentials();
    let response = in_one_round_trip(look, &host, |ask| {
        Response::of(|call| ask(credentials.ask(&host, call, url).query))
    });
    let response = response.await.map_err(|error| unreachable_host(&error))?;
    if let Some(finding) = Denial::finding([&response.status_reply, &response.list_reply]) {
        return Err(refused(finding.summary, finding.detail, finding.help.unwrap_or_default()));
    }
    let is_learner = response.is_learner();
    match (response.status, response.list) {
        (Ok(status), Ok(list)) => {
            let id = &status.header.member_id;
            if let Some(entry) = list.members.iter().find(|member| member.id == *id) {
                unsupported::check_member(&process, entry, &reached_at)?;
            }
            Ok(Probe { host, reached_at, process, status, list })
        }
        // A learner reports its status but rejects member list requests.
        (Ok(status), _) if is_learner => {
            let list = MemberList { header: status.header.clone(), members: Vec::new() };
            Ok(Probe { host, reached_at, process, status, list })
        }
        (Err(why), _) | (_, Err(why)) => {
            let detail = format!("The member on {reached_at} {why}.");
            let help = help!(
                "Every member must respond before the cluster can be adopted. Run `{}` with that \
                 host to see why this one does not. To repair it, see {REPAIR_GUIDE}.",
                Quorate::Status.with(Argument::Host("HOST".into()))
            );
            Err(refused("Cannot read the member list", detail, help))
        }
    }
}

/// Returns the runner that all members share.
fn common_runner(probes: &[Probe]) -> Result<Runner, Box<Diagnostic>> {
    let mut runners = Vec::new();
    for probe in probes {
        runners.push(match &probe.process.supervisor {
            Supervisor::Kubelet => Runner::Kubelet,
            Supervisor::Unit(unit) if unit == UNIT => Runner::Systemd,
            Supervisor::Unit(unit) => {
                let detail = format!(
                    "The member on {} is run by the systemd unit {unit}.",
                    probe.reached_at
                );
                let help =
                    format!("A systemd member can be adopted only if its unit is named {UNIT}.");
                return Err(refused("Unsupported systemd unit", detail, help));
            }
            Supervisor::Unknown => {
                let detail = format!(
                    "On {}, etcd is run by neither the kubelet nor a systemd unit, so it will not \
                     start after a reboot.",
                    probe.reached_at
                );
                let help =
                    format!("Run etcd with the same flags from a unit named {UNIT}, then retry.");
                return Err(refused("Member has no runner", detail, help));
            }
        });
    }
    if runners.iter().any(|runner| *runner != runners[0]) {
        let detail = "Some members are run by the kubelet and others by systemd.".to_owned();
        let help = "Run all members with either the kubelet or systemd.";
        return Err(refused("Members have different runners", detail, help));
    }
    Ok(runners[0])
}
