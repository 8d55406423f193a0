//! Tries the connections that a new node needs, before any host changes.
//!
//! Nothing listens yet, so a closed port counts as reachable: the kernel answers it with a reset,
//! and a firewall with silence or an ICMP error.

use std::net::{IpAddr, SocketAddr};

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Connection, Host, Look, Query, Reply, Requirement, join_all};

use crate::kubeadm::resource::readiness::API_SERVER_PORT;

const KUBELET_PORT: u16 = 10250;

/// A node whose host responds. One that is off would look like a firewall.
pub struct Peer<'a> {
    /// Its host.
    pub host: &'a Host,
    /// Its declared address.
    pub address: Option<IpAddr>,
    /// False for a worker.
    pub is_control_plane: bool,
    /// True if it is not a node yet.
    pub is_new: bool,
}

impl Peer<'_> {
    /// Returns the ports of `other` that it must reach, if either is new.
    fn ports_of(&self, other: &Peer<'_>) -> Vec<u16> {
        let mut ports = Vec::new();
        if self.host == other.host {
            return ports;
        }
        if other.is_control_plane && (self.is_new || (self.is_control_plane && other.is_new)) {
            ports.push(API_SERVER_PORT);
        }
        if self.is_control_plane && other.is_new {
            ports.push(KUBELET_PORT);
        }
        ports
    }
}

/// The connections from one node that do not work, or that could not be tried.
#[derive(Default)]
struct Findings {
    blocked: Vec<String>,
    untried: Vec<String>,
}

/// Returns an error for the connections between nodes that a firewall blocks, and a warning for
/// those that could not be tried.
pub async fn between(look: &dyn Look, peers: &[Peer<'_>]) -> Vec<Diagnostic> {
    let results = join_all(peers.iter().map(|source| try_from(look, source, peers))).await;
    let rows = |select: fn(&Findings) -> &Vec<String>| -> String {
        results.iter().flat_map(select).map(|row| format!("\n  - {row}")).collect()
    };
    let mut found = Vec::new();
    let blocked = rows(|findings| &findings.blocked);
    if !blocked.is_empty() {
        let detail = format!("These connections fail. Nothing was changed.{blocked}");
        let help = "Open TCP port 6443 of the control plane nodes to all nodes, and port 10250 of \
                    all nodes to the control plane nodes. Check the hosts' firewall and any on the \
                    network, such as a security group. docs/requirements.md has the commands for \
                    firewalld and ufw.";
        found.push(Diagnostic::error("Nodes cannot reach each other", detail).help(help));
    }
    let untried = rows(|findings| &findings.untried);
    if !untried.is_empty() {
        let detail = format!("These connections could not be tried:{untried}");
        let help = "Check them yourself. The test needs bash on the host.";
        found.push(Diagnostic::warning("Connections were not tested", detail).help(help));
    }
    found
}

async fn try_from(look: &dyn Look, source: &Peer<'_>, peers: &[Peer<'_>]) -> Findings {
    let mut findings = Findings::default();
    let mut targets = Vec::new();
    for peer in peers {
        // A worker with a DNS name registers an address that is not known yet.
        let Some(address) = peer.address else { continue };
        for port in source.ports_of(peer) {
            let row = format!("from {} to port {port} of {}", source.host, peer.host);
            targets.push((SocketAddr::new(address, port), row));
        }
    }
    if targets.is_empty() {
        return findings;
    }
    let to = targets.iter().map(|(socket, _)| (socket.ip().to_string(), socket.port())).collect();
    let mut queries = vec![Query::Connections { to }];
    queries.extend(targets.iter().map(|(socket, _)| Query::Unmet(Requirement::Reachable(*socket))));
    let replies = look.ask(source.host, queries).await.unwrap_or_default();
    let Some((attempts, verdicts)) = replies.split_first() else {
        findings.untried = targets.into_iter().map(|(_, row)| row).collect();
        return findings;
    };
    // A verdict has tried twice, and is slow, so a host gives only its first. The single attempts
    // run at once, and complete the list.
    let has_firewall = verdicts.iter().any(|verdict| verdict.unmet_reason().is_some());
    for (index, ((socket, row), verdict)) in targets.into_iter().zip(verdicts).enumerate() {
        let attempt = match attempts {
            Reply::Connections(attempts) => attempts.get(index),
            _ => None,
        };
        let has_failed = has_firewall && matches!(attempt, Some(Connection::Failed(_)));
        if verdict.unmet_reason().is_some() || has_failed {
            findings.blocked.push(format!("{row} ({})", socket.ip()));
        } else if attempt == Some(&Connection::Unknown) {
            findings.untried.push(row);
        }
    }
    findings
}
