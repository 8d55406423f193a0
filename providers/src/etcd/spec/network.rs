//! The addresses and names at which a member listens and is advertised.

use std::net::IpAddr;

use super::flags::https;
use crate::rules::is_subdomain;

/// How a member differs from one that uses its client address for everything.
///
/// etcd listens only on IP addresses, but can advertise DNS names (etcd: `checkBindURLs` in
/// server/embed/config.go).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Network {
    /// The address that the member listens on for peers.
    pub peer_address: Option<IpAddr>,
    /// The name in the client URL.
    pub dns_name: Option<String>,
    /// The name in the peer URL.
    pub peer_dns_name: Option<String>,
}

impl Network {
    /// Returns the host in the client URL of a member at `address`.
    pub fn client_host(&self, address: IpAddr) -> String {
        self.dns_name.clone().unwrap_or_else(|| address.to_string())
    }

    /// Returns the host in the peer URL of a member at `address`.
    pub fn peer_host(&self, address: IpAddr) -> String {
        match (&self.peer_dns_name, self.peer_address) {
            (Some(name), _) => name.clone(),
            (None, Some(peer_address)) => peer_address.to_string(),
            (None, None) => self.client_host(address),
        }
    }
}

/// Formats the URL of an IP address or a DNS name.
pub fn url(host: &str, port: u16) -> String {
    host.parse().map_or_else(|_| format!("https://{host}:{port}"), |address| https(address, port))
}

/// Returns the port of a URL such as `https://10.0.0.6:2379`.
pub fn port_of(url: &str) -> Option<u16> {
    url.rsplit_once(':')?.1.parse().ok()
}

/// Returns true for a lowercase DNS name. A mistyped IPv4 address is not one.
pub fn is_dns_name(text: &str) -> bool {
    is_subdomain(text) && text.contains(|c: char| c.is_ascii_lowercase())
}
