//! Derives a running member's addresses, DNS names and ports from its URLs.

use std::net::IpAddr;

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Look, Query};
use quorate_providers::etcd::spec::flags::host_of;
use quorate_providers::etcd::spec::network::{Network, is_dns_name};
use quorate_providers::etcd::topology::routes;
use quorate_providers::etcd_api::ListedMember;

use super::{Probe, RunningMember, ask, refused};

/// Returns true if other hosts can connect to an address.
fn is_routable(address: &IpAddr) -> bool {
    !address.is_loopback() && !address.is_unspecified()
}

/// Returns the host of a URL if it is a routable address or a DNS name, and so safe to pass to ssh.
pub(crate) fn usable_host(url: &str) -> Option<&str> {
    let host = host_of(url);
    let is_usable = match host.parse() {
        Ok(address) => is_routable(&address),
        Err(_) => is_dns_name(host) && host != "localhost",
    };
    is_usable.then_some(host)
}

/// Returns where to reach a listed member over SSH: on the client network, unless the `first` host
/// was reached on the peer network.
pub(super) fn ssh_address(member: &ListedMember, first: &Probe) -> Result<String, Box<Diagnostic>> {
    let mut peer_hosts = first.list.members.iter().map(|listed| host_of(listed.peer_url()));
    let is_on_peer_network = peer_hosts.any(|host| host == first.reached_at);
    let host = if is_on_peer_network { None } else { usable_host(member.client_url()) };
    let host = host.or(usable_host(member.peer_url())).map(str::to_owned);
    host.ok_or_else(|| no_address(&member.name, member.peer_url()))
}

/// Returns the client address of the probed `member`, and its other addresses and names.
pub(super) async fn of(
    look: &dyn Look,
    probe: &Probe,
    member: &ListedMember,
) -> Result<(IpAddr, Network), Box<Diagnostic>> {
    let peer = usable_host(member.peer_url())
        .ok_or_else(|| no_address(&member.name, member.peer_url()))?;
    let client = probe.process.client_url().and_then(usable_host).unwrap_or(peer);
    let address =
        resolve(look, probe, client, "listen-client-urls", ListedMember::client_url).await?;
    let peer_address =
        resolve(look, probe, peer, "listen-peer-urls", ListedMember::peer_url).await?;
    let name = |host: &str| is_dns_name(host).then(|| host.to_owned());
    let mut network = Network { dns_name: name(client), ..Network::default() };
    if peer_address != address || !is_dns_name(peer) && network.dns_name.is_some() {
        network.peer_address = Some(peer_address);
    }
    if network.peer_host(address) != peer {
        network.peer_dns_name = name(peer);
    }
    Ok((address, network))
}

/// Returns the address behind the host of an advertised URL. If the member listens on all
/// addresses, this is the one from which it reaches that name, or else the other members.
async fn resolve(
    look: &dyn Look,
    probe: &Probe,
    host: &str,
    listen_flag: &str,
    url: fn(&ListedMember) -> &str,
) -> Result<IpAddr, Box<Diagnostic>> {
    let listeners = probe.process.flag(listen_flag).unwrap_or_default().split(',').map(host_of);
    let known = [host].into_iter().chain(listeners).filter_map(|host| host.parse().ok());
    if let Some(address) = known.into_iter().find(is_routable) {
        return Ok(address);
    }
    let others = probe.list.members.iter().filter_map(|member| usable_host(url(member)));
    let queries = [host].into_iter().chain(others).map(|to| Query::SourceAddress { to: to.into() });
    let replies = ask(look, &probe.host, queries.collect()).await?;
    let address = replies.iter().filter_map(routes::source).flatten().find(is_routable);
    address.ok_or_else(|| no_address(&probe.reached_at, host))
}

fn no_address(name: &str, advertised: &str) -> Box<Diagnostic> {
    let detail = format!("{name} advertises {advertised:?}, at which no other host can reach it.");
    let help = "Advertise the member's IP address, or a lowercase DNS name that its host resolves to \
                that address. To change a peer URL, also run `etcdctl member update`.";
    refused("Member has no usable address", detail, help)
}

impl RunningMember {
    /// Returns the member's entry in the module input `members`, in the short form if possible.
    pub fn entry(&self) -> Value {
        let Network { peer_address, dns_name, peer_dns_name } = self.network.clone();
        let texts = [
            ("peer_address", peer_address.map(|address| address.to_string())),
            ("dns_name", dns_name),
            ("peer_dns_name", peer_dns_name),
        ];
        let texts = texts.into_iter().filter_map(|(name, text)| Some((name, Value::from(text?))));
        let mut more: Vec<_> = texts.collect();
        if self.is_learner {
            more.push(("learner", true.into()));
        }
        let address = Value::from(self.address.to_string());
        if more.is_empty() {
            address
        } else {
            Value::object([vec![("address", address)], more].concat())
        }
    }
}
