//! Keeps the subnets of pods and Services apart from the networks of the hosts.
//!
//! kubeadm accepts an overlap. The CNI or kube-proxy then takes over the addresses of real
//! machines, and by then the subnets cannot be changed.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::IpNet;
use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use crate::host::routes::Route;
use crate::kubeadm::resource::cluster::{Captured, ControlPlaneAttrs};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::pod_ranges::{IPV4_NODE_PREFIX, IPV6_NODE_PREFIX};

const PODS: &str = "networking.podSubnet";
const SERVICES: &str = "networking.serviceSubnet";
/// kubeadm's `serviceSubnet`.
const DEFAULT_SERVICES: IpNet = IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(10, 96, 0, 0)), 12);
/// The private ranges from which subnets are chosen. Docker takes those below 172.20.0.0 first.
const IPV4_RANGES: [&str; 5] =
    ["10.244.0.0/14", "172.20.0.0/14", "172.24.0.0/13", "10.0.0.0/8", "100.64.0.0/10"];
const IPV6_RANGES: [&str; 2] = ["fd00:10:244::/48", "fdc7:10:244::/48"];
/// The pod subnet is permanent, so it gets room for this many times the first nodes, and for no
/// fewer than [`MIN_NODES`].
const GROWTH: usize = 4;
const MIN_NODES: usize = 256;
/// The beginnings of the names of interfaces that a CNI leaves on a machine that has been a node.
/// `*` and `lo` have the blackhole routes.
const CNI_INTERFACES: [&str; 12] = [
    "*",
    "antrea",
    "cali",
    "cilium",
    "cni",
    "flannel",
    "kube-",
    "lo",
    "lxc",
    "veth",
    "vxlan.calico",
    "weave",
];

/// The subnets for a new cluster.
#[derive(Debug, PartialEq, Eq)]
pub struct Subnets {
    /// The `podSubnet`.
    pub pods: IpNet,
    /// The `serviceSubnet`, or `None` if kubeadm's default is free.
    pub services: Option<IpNet>,
}

impl Subnets {
    /// Chooses subnets for a number of `nodes`, in the family of the first of the `addresses`. They
    /// contain none of them, and overlap no route. Returns `None` if no private range has room.
    pub fn choose(addresses: &[IpAddr], routes: &[Route], nodes: usize) -> Option<Subnets> {
        let mut taken: Vec<IpNet> = addresses.iter().copied().map(IpNet::from).collect();
        taken.extend(routes.iter().filter(|route| !is_of_cni(route)).map(|route| route.network));
        let room = nodes.saturating_mul(GROWTH).max(MIN_NODES).checked_next_power_of_two()?;
        let node_bits = u8::try_from(room.ilog2()).ok()?;
        if addresses.first()?.is_ipv6() {
            let prefix = IPV6_NODE_PREFIX.checked_sub(node_bits)?;
            let pods = free_subnet(&IPV6_RANGES, prefix, &taken)?;
            taken.push(pods);
            // kubeadm refuses a Service subnet with more than 20 bits for addresses.
            let services = free_subnet(&IPV6_RANGES, 56, &taken)?.subnets(112).ok()?.next();
            return Some(Subnets { pods, services });
        }
        let is_default_free = !taken.iter().any(|network| overlap(network, &DEFAULT_SERVICES));
        taken.push(DEFAULT_SERVICES);
        let pods = free_subnet(&IPV4_RANGES, IPV4_NODE_PREFIX.checked_sub(node_bits)?, &taken)?;
        if is_default_free {
            return Some(Subnets { pods, services: None });
        }
        taken.push(pods);
        Some(Subnets { pods, services: Some(free_subnet(&IPV4_RANGES, 16, &taken)?) })
    }
}

fn free_subnet(ranges: &[&str], prefix: u8, taken: &[IpNet]) -> Option<IpNet> {
    let ranges = ranges.iter().filter_map(|range| range.parse::<IpNet>().ok());
    let mut subnets = ranges.filter_map(|range| range.subnets(prefix).ok()).flatten();
    subnets.find(|subnet| !taken.iter().any(|network| overlap(network, subnet)))
}

fn overlap(first: &IpNet, second: &IpNet) -> bool {
    first.contains(second) || second.contains(first)
}

fn is_of_cni(route: &Route) -> bool {
    CNI_INTERFACES.iter().any(|prefix| route.interface.starts_with(prefix))
}

/// Returns the IP address in `ADDRESS`, `ADDRESS:PORT` or an HTTPS URL, or `None` for a DNS name.
pub fn address_in(endpoint: &str) -> Option<IpAddr> {
    let endpoint = endpoint.trim_start_matches("https://");
    endpoint.parse().ok().or_else(|| Some(endpoint.parse::<SocketAddr>().ok()?.ip()))
}

/// Checks the subnets of a `kubeadm_cluster` against each other, its addresses and the routes of
/// its new nodes. `prior` is the object in the state.
pub fn check(
    prior: Option<&Value>,
    cluster: &Value,
    new_nodes: &[(&Host, Vec<Route>)],
) -> Option<Diagnostic> {
    let declared = Declared::known(cluster).ok()?;
    let subnets = declared_subnets(&declared);
    let networks = networks(cluster, &declared, new_nodes);
    let (summary, detail) = match first_overlap(&subnets, &networks) {
        Some(detail) => ("Subnet overlaps a host's network", detail),
        None => ("Subnets overlap", first_overlap(&subnets, &subnets)?),
    };
    // The subnets are permanent by now, and a refusal would block a replacement or a rebuild.
    if prior.is_some_and(|prior| Captured::of(prior).summary().is_some()) {
        let help = "The subnets of a cluster cannot change. Prefer machines in another network.";
        return Some(Diagnostic::warning(summary, detail).help(help));
    }
    let help =
        "Set another subnet in `cluster_configuration`. It is permanent after the first apply.";
    Some(Diagnostic::error(summary, format!("{detail} Nothing was changed.")).help(help))
}

/// A network, and how a message refers to it.
type Named = (IpNet, String);

fn first_overlap(subnets: &[Named], networks: &[Named]) -> Option<String> {
    for (subnet, name) in subnets {
        for (network, other) in networks {
            if name != other && overlap(subnet, network) {
                return Some(format!("{name} overlaps {other}, so traffic would be misrouted."));
            }
        }
    }
    None
}

/// kubeadm reports a subnet that is not valid.
fn declared_subnets(declared: &Declared) -> Vec<Named> {
    let mut fields = declared.cluster_fields();
    fields.entry(SERVICES.to_owned()).or_insert_with(|| DEFAULT_SERVICES.to_string());
    let mut subnets = Vec::new();
    for field in [PODS, SERVICES] {
        let texts = fields.get(field).into_iter().flat_map(|list| list.split(','));
        for subnet in texts.filter_map(|text| text.trim().parse::<IpNet>().ok()) {
            subnets.push((subnet, format!("`{field}` ({subnet})")));
        }
    }
    subnets
}

fn networks(cluster: &Value, declared: &Declared, new_nodes: &[(&Host, Vec<Route>)]) -> Vec<Named> {
    let mut networks = Vec::new();
    for (host, routes) in new_nodes {
        // A route through a gateway may be meant for the pods, or only summarize a private range.
        for route in routes.iter().filter(|route| route.is_attached && !is_of_cni(route)) {
            let Route { network, interface, .. } = route;
            networks.push((*network, format!("{network}, which {host} has on {interface:?}")));
        }
    }
    // Some clouds give a machine no route but the default one.
    let attrs = ControlPlaneAttrs::of(cluster);
    let mut places = attrs.endpoints().unwrap_or_default();
    places.extend(attrs.nodes().unwrap_or_default().into_values().filter_map(|node| node.address));
    places.push(declared.endpoint().to_owned());
    for address in places.iter().filter_map(|place| address_in(place)) {
        networks.push((address.into(), format!("the address {address}")));
    }
    networks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chosen_subnets_avoid_all_addresses_and_routes() {
        for (address, network, interface, pods, services) in [
            ("10.0.0.6", "10.0.0.0/24", "eth0", "10.244.0.0/16", ""),
            ("10.0.0.6", "10.244.1.0/24", "cni0", "10.244.0.0/16", ""),
            ("10.0.0.6", "10.244.1.0/24", "eth1", "10.245.0.0/16", ""),
            ("10.244.0.6", "10.100.0.0/16", "eth0", "10.245.0.0/16", "10.246.0.0/16"),
            ("10.0.0.6", "10.0.0.0/8", "eth0", "172.20.0.0/16", "172.21.0.0/16"),
            ("fd00::6", "fd00::/64", "eth0", "fd00:10:244::/56", "fd00:10:244:100::/112"),
        ] {
            let network = network.parse().unwrap();
            let route = Route { network, interface: interface.into(), is_attached: false };
            let expected = Subnets { pods: pods.parse().unwrap(), services: services.parse().ok() };
            assert_eq!(Subnets::choose(&[address.parse().unwrap()], &[route], 3), Some(expected));
        }
    }

    #[test]
    fn chosen_pod_subnet_has_room_to_grow() {
        for (address, nodes, pods) in [
            ("10.0.0.6", 64, "10.244.0.0/16"),
            ("10.0.0.6", 65, "10.244.0.0/15"),
            ("10.0.0.6", 303, "172.24.0.0/13"),
            ("10.0.0.6", 1003, "10.16.0.0/12"),
            ("fd00::6", 303, "fd00:10:244::/53"),
        ] {
            let chosen = Subnets::choose(&[address.parse().unwrap()], &[], nodes).unwrap();
            assert_eq!(chosen.pods.to_string(), pods);
        }
    }
}
