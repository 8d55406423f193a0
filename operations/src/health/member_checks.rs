//! The checks that say why a member is unhealthy. Each member gets one of their findings: the one
//! that names its cause, or else the one that only lists the evidence.
//!
//! The findings contain no times, counts or process IDs, and do not say whether a member in a crash
//! loop happens to run. The same fault therefore has the same finding in every run of `status`. The
//! one exception is the number of connections of a member that can accept no more.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::quorum::lineage::Standing;
use quorate_engine::world::{EndedRun, Ending, Firewall, OpenFiles, Query, Stall};
use quorate_providers::advice::{Advice, REPAIR_GUIDE, rebuild_command};
use quorate_providers::etcd::spec::flags::host_of;
use quorate_providers::kubeadm::spec::pod_network::FIREWALL_TABLE;
use quorate_providers::kubelet::failure_log::quotes::{self, SIGKILL};
use quorate_transport::sh;

use super::evidence::{Evidence, StoredData, is_kill};
use super::host_checks::{mount_missing, wrong_owner};
use super::peer_links::{Link, Outcome, blocked, command_to_open};
use super::problem::Problem;
use super::status::MemberHost;
use super::view::View;

/// The kinds of causes. Each has its row in the list of checks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cause {
    Hangs,
    OutOfFiles,
    Killed,
    Exited,
    PeerUnreachable,
    PeerHandshake,
    NotIdentified,
}

/// Reports the members that are unhealthy for this cause.
pub(super) fn report(view: &View<'_>, cause: Cause) -> Vec<Problem> {
    let mut problems = Vec::new();
    for evidence in &view.evidence {
        if cause_of(view, evidence) != Some(cause) {
            continue;
        }
        let mut problem = match cause {
            Cause::Hangs => hangs(evidence),
            Cause::OutOfFiles => out_of_files(evidence),
            Cause::Killed => killed(evidence),
            Cause::Exited => exited(evidence),
            Cause::PeerUnreachable => peer_unreachable(view, evidence),
            Cause::PeerHandshake => peer_handshake(evidence),
            Cause::NotIdentified => not_identified(evidence),
        };
        for fact in facts(evidence, cause) {
            problem.diagnostic.detail += &format!("\n  - {fact}.");
        }
        problems.push(problem.of(&evidence.observed.member.name));
    }
    problems
}

/// Returns `None` if a member needs no finding here. Each case excludes the earlier ones.
fn cause_of(view: &View<'_>, evidence: &Evidence<'_>) -> Option<Cause> {
    let observed = evidence.observed;
    let last_run = evidence.decisive_run();
    let was_killed = last_run.is_some_and(|run| is_kill(&run.ending));
    if evidence.is_healthy {
        return if was_killed && evidence.runs.is_looping { Some(Cause::Killed) } else { None };
    }
    // These have findings of their own. etcd's message is misleading if it cannot access its data.
    if mount_missing(observed).is_some() || wrong_owner(observed).is_some() {
        return None;
    }
    if observed.has_lost_data() {
        return None;
    }
    if evidence.stall().is_some() {
        return Some(Cause::Hangs);
    }
    // Its peers and its own host may fail to connect too, which is only a consequence.
    if evidence.runs.open_files.is_some() {
        return Some(Cause::OutOfFiles);
    }
    let blocked_links = blocked(evidence, &view.evidence);
    if blocked_links.iter().any(|(_, peer)| peer.is_some()) {
        return Some(Cause::PeerUnreachable);
    }
    let mut outcomes = evidence.links.iter().map(|link| &link.outcome);
    let fails_handshake = outcomes.any(|outcome| matches!(outcome, Outcome::HandshakeFailed(_)));
    if fails_handshake && evidence.runs_steadily() {
        return Some(Cause::PeerHandshake);
    }
    // A peer whose host was not queried may just be down, or may have left the cluster long ago.
    // That is weaker evidence than a failed handshake.
    if !blocked_links.is_empty() {
        return Some(Cause::PeerUnreachable);
    }
    if was_killed {
        return Some(Cause::Killed);
    }
    if last_run.is_some() || evidence.exit_log.is_some() {
        return Some(Cause::Exited);
    }
    Some(Cause::NotIdentified)
}

fn hangs(evidence: &Evidence<'_>) -> Problem {
    let MemberHost { name, host, data_dir, .. } = &evidence.observed.member;
    let stall = evidence.stall().unwrap_or(Stall::Blocked);
    let state = quotes::of_stall(stall);
    let help = match stall {
        Stall::Suspended => {
            format!("Detach any debugger, and run this as root on {host}:\n  pkill -CONT -x etcd")
        }
        Stall::Frozen => {
            format!("Thaw it on {host}, with `systemctl thaw` or `ctr -n k8s.io task resume`.")
        }
        Stall::Blocked => format!(
            "Check `dmesg` on {host} for errors of the disk that holds {data_dir}. If a backup \
                 has frozen that file system, thaw it with `fsfreeze --unfreeze`. A restart does \
                 not help."
        ),
    };
    Problem::new("etcd member hangs", format!("The process of {name} {state}."), help)
}

fn out_of_files(evidence: &Evidence<'_>) -> Problem {
    const MAX_ADDRESSES: usize = 3;
    let MemberHost { name, host, .. } = &evidence.observed.member;
    let OpenFiles { limit, connections } = evidence.runs.open_files.clone().unwrap_or_default();
    let mut detail =
        format!("{name} is too close to its limit of {limit} open files to accept connections.");
    if !connections.is_empty() {
        let total: u64 = connections.iter().map(|(count, _)| u64::from(*count)).sum();
        let largest = connections.iter().take(MAX_ADDRESSES);
        let shares: Vec<String> =
            largest.map(|(count, address)| format!("{count} with {address}")).collect();
        detail += &format!(" It has {total}, of them {}.", shares.join(", "));
    }
    let help = format!(
        "Restart the client that leaks connections: `ss -tnp` on its machine names the process. \
         The member then recovers by itself. If the clients need that many, raise the member's \
         `LimitNOFILE` on {host}."
    );
    Problem::new("etcd member is out of file descriptors", detail, help)
}

fn killed(evidence: &Evidence<'_>) -> Problem {
    let MemberHost { name, host, .. } = &evidence.observed.member;
    let ending = evidence.decisive_run().map(|run| &run.ending);
    let help = match ending {
        Some(Ending::OutOfMemory) => format!(
            "Raise or remove its memory limit, or free memory on {host}. Keep its data: a rebuilt \
             member needs as much memory."
        ),
        Some(Ending::StoppedByKubelet) => format!(
            "The kubelet does that after the liveness or startup probe fails, or if the pod's \
             sandbox dies. On {host}, check the probes in the manifest, the disk's latency, and \
             that the kubelet and the container runtime use the same cgroup driver."
        ),
        Some(Ending::Signal(SIGKILL)) => format!(
            "The usual sender is the OOM killer. Check `dmesg` and the member's memory limit on \
             {host}, and any watchdog or security agent there."
        ),
        _ => read_log(&evidence.observed.member),
    };
    let how = ending.map(quotes::of_ending).unwrap_or_default();
    Problem::new("etcd member was killed", format!("{name} {how}."), help)
}

fn exited(evidence: &Evidence<'_>) -> Problem {
    let member = &evidence.observed.member;
    let ending = evidence.decisive_run().map(|run| &run.ending);
    let how = ending.map_or_else(|| "is no longer running".to_owned(), quotes::of_ending);
    let problem = |help: Help| {
        Problem::new("etcd member has exited", format!("{} {how}.", member.name), help)
    };
    match &evidence.exit_log {
        // There is no other member to rebuild it from.
        Some((_, Some(Advice::DamagedData))) if member.peers.len() == 1 => problem(help!(
            "Its data is damaged, or too new for its etcd. It is the only copy, so do not delete \
             it. `{}` says what can be recovered from it.",
            Quorate::Restore
        )),
        Some((_, Some(advice @ Advice::DamagedData))) => {
            problem(advice.help() + rebuild_command(member.addr.as_ref()))
                .without_state(advice.without_state())
        }
        Some((_, Some(advice))) => problem(advice.help()).without_state(advice.without_state()),
        Some((quote, None)) if quote.is_port_in_use => problem(
            format!(
                "Stop the process that listens on that port. `ss -tlnp` on {} names it.",
                member.host
            )
            .into(),
        ),
        _ => {
            let log = read_log(member);
            problem(help!("Fix the cause, and run `{}`. {log}", Quorate::Apply)).without_state(
                format!("Fix the cause, and start etcd unless its data is missing. {log}"),
            )
        }
    }
}

fn peer_unreachable(view: &View<'_>, evidence: &Evidence<'_>) -> Problem {
    let member = &evidence.observed.member;
    let links = blocked(evidence, &view.evidence);
    let names: Vec<&str> = links.iter().map(|(link, _)| &*link.peer.name).collect();
    let port = links.first().map(|(link, _)| link.peer.port).unwrap_or_default();
    let headline = format!(
        "{} runs, but cannot connect to {} on port {port}.",
        member.name,
        names.join(" or ")
    );
    let ends = links.iter().filter_map(|(_, peer)| Some(&peer.as_ref()?.observed.member));
    let mut commands: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for end in ends.chain([member]) {
        let found = view.firewalls.iter().filter(|found| found.host == end.host);
        for firewall in found.flat_map(|found| &found.firewalls) {
            if !is_own_firewall(end, firewall) {
                let hosts = commands.entry(command_to_open(firewall, port)).or_default();
                hosts.insert(end.host.to_string());
            }
        }
    }
    let are_peers_known_to_run = links.iter().any(|(_, peer)| peer.is_some());
    let mut help = if are_peers_known_to_run {
        help!("Open port {port} between the members.")
    } else {
        help!(
            "Those members or their hosts may be down. Check each with `{}`. If they run, open \
             port {port} between the members.",
            Quorate::Status.with(Argument::Host("HOST".into()))
        )
    };
    if are_peers_known_to_run && commands.is_empty() {
        help += " No firewall was found on their hosts, so check the routes, and the firewalls of \
                 the network.";
    }
    for (command, hosts) in commands {
        let hosts: Vec<String> = hosts.into_iter().collect();
        help += &format!("\nAs root on {}:\n  {command}", hosts.join(", "));
    }
    Problem::new("Member cannot reach its peers", headline, help)
}

/// Returns true for Quorate's own tables, which block no member: that of the input `clients` admits
/// all members, and that of `vxlan_firewall` filters only UDP.
fn is_own_firewall(member: &MemberHost, firewall: &Firewall) -> bool {
    let Firewall::Nftables { table, .. } = firewall else { return false };
    table == FIREWALL_TABLE || (member.firewall_unit.is_some() && table.starts_with("etcd"))
}

fn peer_handshake(evidence: &Evidence<'_>) -> Problem {
    let name = &evidence.observed.member.name;
    let other_causes = "check the hosts' clocks, and that the member connects from an address in \
                        its peer certificate. The peer logs the reason as `rejected connection`.";
    let help = help!(
        "Run `{}`, which replaces expired or changed certificates. If it has no changes, \
         {other_causes}",
        Quorate::Apply
    );
    let by_hand = format!(
        "Renew any expired certificate as {REPAIR_GUIDE} describes. Otherwise, {other_causes}"
    );
    let headline = format!("{name} and its peers do not accept each other's certificates.");
    Problem::new("Peer certificate rejected", headline, help).without_state(by_hand)
}

fn not_identified(evidence: &Evidence<'_>) -> Problem {
    let member = &evidence.observed.member;
    let name = &member.name;
    let state = &evidence.observed.state;
    let headline = match state.api.health() {
        _ if state.is_stopped => format!("{name} is not running."),
        Err(why) => format!("{name} runs, but {why}."),
        Ok(()) => format!("{name} responds on its own host, but is not healthy in its cluster."),
    };
    let log = read_log(member);
    // Neither `apply` nor a start does anything for a member that runs.
    if evidence.runs_steadily() && evidence.runs.process.is_some() {
        let suspects = network_advice(evidence).unwrap_or_default();
        let help = format!("Fix any other finding first. {log}{suspects}");
        return Problem::new("Member is unhealthy", headline, help);
    }
    let help = help!(
        "Fix any other finding first. `{}` starts a member that was stopped. {log}",
        Quorate::Apply
    );
    let by_hand = format!(
        "Fix any other finding first. Start a member that was stopped, unless its data is \
         missing. {log}"
    );
    Problem::new("Member is unhealthy", headline, help).without_state(by_hand)
}

/// Names the network as a suspect if a member reaches a peer. A connection opens with small packets
/// only, so it proves nothing about those that carry Raft's entries and snapshots.
fn network_advice(evidence: &Evidence<'_>) -> Option<String> {
    let is_open = |link: &&Link| {
        matches!(link.outcome, Outcome::Works | Outcome::RequestFailed(_) | Outcome::PortIsOpen)
    };
    let peer = host_of(&evidence.links.iter().find(is_open)?.peer.url);
    // The IP and ICMP headers fill these up to the usual MTU of 1,500 bytes.
    let payload = if peer.contains(':') { "1452" } else { "1472" };
    Some(format!(
        " The network may be dropping large packets, as with a wrong MTU. Run this on {}, and \
         lower the size to find the limit:\n  {}",
        evidence.observed.member.host,
        sh::join(["ping", "-c", "3", "-M", "do", "-s", payload, peer])
    ))
}

/// Returns the evidence that every finding lists below its first line.
fn facts(evidence: &Evidence<'_>, cause: Cause) -> Vec<String> {
    let Evidence { runs, links, exit_log, observed, .. } = evidence;
    let mut facts = Vec::new();
    if let Cause::Killed | Cause::Exited = cause {
        facts.extend(exit_log.iter().map(|(quote, _)| quote.text.clone()));
    } else {
        facts.extend(quotes::repeated(&runs.log).map(|quote| quote.text));
        // How an earlier process ended says nothing about one that has outlived that fault.
        let last_run =
            if runs.process.is_some() { evidence.decisive_run() } else { runs.last.as_ref() };
        if let Some(EndedRun { ending, .. }) = last_run {
            facts.push(format!("Its last run {}", quotes::of_ending(ending)));
        }
    }
    if let Some(quote) = runs.kubelet_line.as_deref().map(quotes::of_kubelet)
        && !facts.contains(&quote)
    {
        facts.push(quote);
    }
    if let Query::Log { unit, pod, .. } = &observed.member.log {
        if pod.is_some() && runs.is_looping {
            facts.push("The kubelet has delayed its starts (CrashLoopBackOff)".to_owned());
        }
        // A unit in a crash loop alternates between the other states.
        if matches!(&*runs.unit_state, "inactive" | "failed") {
            facts.push(format!("{unit} is {}", runs.unit_state));
        }
    }
    facts.extend(links.iter().map(|link| format!("It {}", link.describe())));
    facts
}

fn read_log(member: &MemberHost) -> String {
    let host = &member.host;
    match &member.log {
        Query::Log { unit, pod: None, .. } => {
            format!("`journalctl -u {unit}` on {host} has its full log.")
        }
        _ => format!("/var/log/pods and `journalctl -u kubelet` on {host} have its full log."),
    }
}

/// Reports a member that does not respond, and on whose data no plan would start it.
pub(super) fn unknown_data(view: &View<'_>) -> Vec<Problem> {
    let problem = |evidence: &Evidence<'_>| {
        let member = &evidence.observed.member;
        let MemberHost { name, host, data_dir, addr, .. } = member;
        // Without a record, as during a bootstrap, there is nothing to compare the data with.
        let recorded = member.cluster_record.as_ref()?.current()?;
        let what = match evidence.data.as_ref()? {
            StoredData::Empty => return None,
            StoredData::Unidentified => "data whose cluster ID cannot be read".to_owned(),
            StoredData::OfCluster(id) => match member.standing(id) {
                Standing::Foreign => {
                    format!("the data of cluster {id}, which the state does not record")
                }
                Standing::Superseded => format!("the data of cluster {id}, from before a restore"),
                Standing::Current | Standing::Empty | Standing::Unknown => return None,
            },
        };
        let detail = format!(
            "{name} does not respond, and {data_dir} on {host} has {what}. The state records \
             cluster {recorded}."
        );
        let help = help!(
            "Check that the state is the newest, and that the right disk is mounted. `{}` names \
             the ways to keep that data. To set it aside while the other members are healthy, \
             rebuild the member{}",
            Quorate::Plan,
            rebuild_command(addr.as_ref())
        );
        Some(Problem::new("Member may have the data of another cluster", detail, help).of(name))
    };
    view.evidence.iter().filter_map(problem).collect()
}
