//! Tests whether a member can connect to its peers, from its host and with its peer certificate.

use std::collections::BTreeSet;

use quorate_engine::world::{Connection, Firewall, Host, Look, Query, Reply, join_all};
use quorate_providers::etcd::spec::flags::host_of;
use quorate_providers::etcd::spec::network::port_of;
use quorate_providers::etcd::topology::exchange::{Ask, ask_one};
use quorate_providers::etcd::topology::observation::Observation;
use quorate_providers::etcd_api::Call;
use quorate_transport::sh;

use super::evidence::Evidence;
use super::status::MemberHost;

/// Another member of the cluster.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub name: String,
    pub url: String,
    pub port: u16,
    /// Its host and data directory, if it is in the state.
    pub location: Option<(Host, String)>,
}

/// A connection from a member to a peer.
pub(super) struct Link {
    pub peer: Peer,
    pub outcome: Outcome,
}

/// How far a connection got.
#[derive(Debug, PartialEq)]
pub(super) enum Outcome {
    /// The peer answered the request.
    Works,
    /// No TCP connection was established, for this reason.
    NoConnection(String),
    /// One side did not accept the other's certificate.
    HandshakeFailed(String),
    /// The port is open, but the request failed.
    RequestFailed(String),
    /// The port is open, and the member's peer certificate is not known.
    PortIsOpen,
    Unknown,
}

/// Returns the peers of a member, sorted by name: those in the state, or else those it lists.
pub(super) fn peers_of(observed: &Observation, hosts: &[MemberHost]) -> Vec<Peer> {
    let member = &observed.member;
    let mut peers = Vec::new();
    let mut add = |name: &str, url: &str, location| {
        if name != member.name
            && let Some(port) = port_of(url)
        {
            peers.push(Peer { name: name.to_owned(), url: url.to_owned(), port, location });
        }
    };
    if member.addr.is_some() {
        for other in hosts.iter().filter(|other| other.is_peer_of(member)) {
            let url = other.identity.existing_url.as_deref().unwrap_or_default();
            add(&other.name, url, Some(other.location()));
        }
    } else if let Ok(list) = &observed.state.api.list {
        for listed in list.members.iter().filter(|listed| !listed.name.is_empty()) {
            add(&listed.name, listed.peer_url(), None);
        }
    } else {
        for (name, url) in
            member.initial_cluster.split(',').filter_map(|entry| entry.split_once('='))
        {
            add(name, url, None);
        }
    }
    peers.sort_by(|left, right| left.name.cmp(&right.name));
    peers
}

impl Link {
    /// Connects to each peer twice. The plain connection tells a firewall from a peer that hangs.
    pub fn test_all(member: &MemberHost, peers: &[Peer], ask: &mut Ask<'_>) -> Vec<Link> {
        let to = peers.iter().map(|peer| (host_of(&peer.url).to_owned(), peer.port)).collect();
        let connections = match ask(Query::Connections { to }) {
            Reply::Connections(connections) => connections,
            _ => Vec::new(),
        };
        let mut links = Vec::new();
        for (index, peer) in peers.iter().enumerate() {
            let credentials = member.peer_credentials.as_ref();
            let probe =
                credentials.map(|files| files.ask(&member.host, Call::PeerProbe, &peer.url));
            let reply = probe.map(|probe| ask(probe.query));
            let connection = connections.get(index).unwrap_or(&Connection::Unknown);
            links.push(Link { peer: peer.clone(), outcome: Outcome::of(connection, reply) });
        }
        links
    }

    /// Describes the link, with the member as the subject left out.
    pub fn describe(&self) -> String {
        let Peer { name, port, .. } = &self.peer;
        match &self.outcome {
            Outcome::Works => format!("can connect to {name} with its peer certificate"),
            Outcome::NoConnection(why) => {
                format!("cannot connect to {name} on port {port} ({why})")
            }
            Outcome::HandshakeFailed(why) => format!("fails the TLS handshake with {name}: {why}"),
            Outcome::RequestFailed(why) => {
                format!("reaches {name} on port {port}, but the request fails: {why}")
            }
            Outcome::PortIsOpen => format!("reaches {name} on port {port}"),
            Outcome::Unknown => format!("could not be tested against {name}"),
        }
    }
}

impl Outcome {
    /// `reply` is the reply to the request with the peer certificate, if that was sent.
    fn of(connection: &Connection, reply: Option<Reply>) -> Outcome {
        match (connection, reply) {
            (_, Some(Reply::Http { .. })) => Outcome::Works,
            (Connection::Refused, _) => Outcome::NoConnection("Connection refused".to_owned()),
            (Connection::Failed(why), _) => Outcome::NoConnection(why.clone()),
            // A server that rejects the client sends an alert, and closes the connection. Either
            // can arrive first. etcd sends no alert if it rejects the client's address.
            (_, Some(Reply::Failed(failure))) if failure.kind.is_client_rejected() => {
                Outcome::HandshakeFailed("the peer does not accept its certificate".to_owned())
            }
            (_, Some(Reply::Failed(failure))) if failure.kind.is_certificate_error() => {
                Outcome::HandshakeFailed(failure.message)
            }
            (Connection::Open, Some(Reply::Failed(failure))) => {
                Outcome::RequestFailed(failure.message)
            }
            (Connection::Open, _) => Outcome::PortIsOpen,
            (Connection::Unknown, _) => Outcome::Unknown,
        }
    }
}

/// The firewalls of a host.
pub(super) struct HostFirewalls {
    pub host: Host,
    pub firewalls: Vec<Firewall>,
}

/// Queries the firewalls at both ends of the connections that could not be established.
pub(super) async fn firewalls(look: &dyn Look, members: &[Evidence<'_>]) -> Vec<HostFirewalls> {
    let mut hosts = BTreeSet::new();
    for evidence in members {
        for (_, peer) in blocked(evidence, members) {
            hosts.insert(evidence.observed.member.host.clone());
            hosts.extend(peer.map(|peer| peer.observed.member.host.clone()));
        }
    }
    let queries = hosts.into_iter().map(async |host| {
        let firewalls = match ask_one(look, &host, Query::Firewalls).await {
            Ok(Reply::Firewalls(firewalls)) => firewalls,
            _ => Vec::new(),
        };
        HostFirewalls { host, firewalls }
    });
    join_all(queries).await
}

/// Returns the links of a running member on which no connection is established, and for which no
/// stopped peer is to blame. Each comes with its peer's evidence, if that peer is in the state.
///
/// etcd listens on its peer port before it opens its database (`StartEtcd` in server/embed). So a
/// peer that has locked its database does not refuse connections itself.
pub(super) fn blocked<'e, 'o>(
    evidence: &'e Evidence<'o>,
    members: &'e [Evidence<'o>],
) -> Vec<(&'e Link, Option<&'e Evidence<'o>>)> {
    let mut links = Vec::new();
    if !evidence.runs_steadily() {
        return links;
    }
    for link in &evidence.links {
        if !matches!(link.outcome, Outcome::NoConnection(_)) {
            continue;
        }
        let Some(location) = &link.peer.location else {
            links.push((link, None));
            continue;
        };
        let peer = members.iter().find(|peer| peer.observed.member.location() == *location);
        if peer.is_some_and(Evidence::runs_steadily) {
            links.push((link, peer));
        }
    }
    links
}

/// Returns the command that lets TCP connections to a port pass a firewall.
pub(super) fn command_to_open(firewall: &Firewall, port: u16) -> String {
    match firewall {
        Firewall::Firewalld => format!(
            "firewall-cmd --add-port={port}/tcp && firewall-cmd --permanent --add-port={port}/tcp"
        ),
        Firewall::Ufw => format!("ufw allow {port}/tcp"),
        Firewall::Iptables { tool, chain } => {
            format!("{} -p tcp --dport {port} -j ACCEPT", sh::join([tool.as_str(), "-I", chain]))
        }
        Firewall::Nftables { family, table, chain } => {
            format!("nft insert rule {} tcp dport {port} accept", sh::join([family, table, chain]))
        }
    }
}
