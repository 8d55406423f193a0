//! The networks that a host has routes to, as the kernel lists them. See proc_net(5).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use quorate_engine::world::{Host, Look, Query, Reply, WantContent};

const TABLES: [&str; 2] = ["/proc/net/route", "/proc/net/ipv6_route"];
/// A shorter prefix is the default route, or the half of it that a VPN takes.
const SHORTEST_PREFIX: u8 = 7;

/// A route to a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The destination.
    pub network: IpNet,
    /// The name of the interface.
    pub interface: String,
    /// False if the network is behind a gateway.
    pub is_attached: bool,
}

/// Returns the routes of a host, without the default ones. The list is empty if the query fails.
pub async fn read(look: &dyn Look, host: &Host) -> Vec<Route> {
    let queries =
        TABLES.map(|path| Query::File { path: path.into(), content: WantContent::Always });
    let mut routes = Vec::new();
    for reply in look.ask(host, queries.into()).await.unwrap_or_default() {
        if let Reply::File(file) = reply {
            let table = file.content.unwrap_or_default();
            routes.extend(String::from_utf8_lossy(&table).lines().filter_map(parse));
        }
    }
    routes
}

fn parse(line: &str) -> Option<Route> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let (network, gateway, interface) = match columns[..] {
        [interface, destination, gateway, _, _, _, _, mask, _, _, _] => {
            (IpNet::with_netmask(ipv4(destination)?, ipv4(mask)?), gateway, interface)
        }
        [destination, prefix, _, _, gateway, _, _, _, _, interface] => {
            let address = Ipv6Addr::from_bits(u128::from_str_radix(destination, 16).ok()?);
            (IpNet::new(address.into(), u8::from_str_radix(prefix, 16).ok()?), gateway, interface)
        }
        _ => return None,
    };
    let network = network.ok().filter(|network| network.prefix_len() >= SHORTEST_PREFIX)?;
    let is_attached = gateway.bytes().all(|digit| digit == b'0');
    Some(Route { network, interface: interface.to_owned(), is_attached })
}

/// The kernel prints an address in the byte order of the host, and amd64 and arm64 agree on that.
fn ipv4(hex: &str) -> Option<IpAddr> {
    Some(Ipv4Addr::from(u32::from_str_radix(hex, 16).ok()?.to_le_bytes()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_tables_are_parsed_without_the_default_route() {
        let zero = "0".repeat(32);
        let tables = format!(
            "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
             eth0 00000000 01004D0A 0003 0 0 0 00000000 0 0 0
             eth0 00004D0A 00000000 0001 0 0 0 00FFFFFF 0 0 0
             eth0 0001F40A 0B004D0A 0003 0 0 0 00FFFFFF 0 0 0
             fd000010000000000000000000000000 40 {zero} 00 {zero} 00000100 00000001 0 1 eth1"
        );
        let describe =
            |route: Route| format!("{} {} {}", route.network, route.interface, route.is_attached);
        assert_eq!(
            tables.lines().filter_map(parse).map(describe).collect::<Vec<_>>(),
            ["10.77.0.0/24 eth0 true", "10.244.1.0/24 eth0 false", "fd00:10::/64 eth1 true"]
        );
    }
}
