//! What the pod network of `init` needs of the nodes: Flannel's tunnel, kube-router, and the
//! firewall that `modules/control-plane/vxlan_firewall.hcl` sets up.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde_json::Value as Json;

use crate::kube_formats::manifest::Object;

/// The name of the firewall's table in nftables.
pub const FIREWALL_TABLE: &str = "quorate-vxlan";
/// The kernel modules of the firewall's rules, and of the traffic that they filter.
pub const FIREWALL_MODULES: [&str; 4] = ["nf_tables", "nft_ct", "nft_fib_inet", "vxlan"];
/// The kernel modules that kube-router's rules need, besides those that kube-proxy's need too.
/// (kube-router, pkg/controllers/netpol)
pub const POLICY_MODULES: [&str; 7] = [
    "ip_set",
    "ip_set_hash_ip",
    "ip_set_hash_net",
    "xt_NFLOG",
    "xt_multiport",
    "xt_physdev",
    "xt_set",
];
/// The kernel module of [`Backend::WireGuard`].
pub const WIREGUARD_MODULE: &str = "wireguard";

/// The sources from which the firewall accepts VXLAN.
const PRIVATE_NETWORKS: [IpNet; 4] = [
    network(Ipv4Addr::new(10, 0, 0, 0), 8),
    network(Ipv4Addr::new(100, 64, 0, 0), 10),
    network(Ipv4Addr::new(172, 16, 0, 0), 12),
    network(Ipv4Addr::new(192, 168, 0, 0), 16),
];

const fn network(address: Ipv4Addr, prefix: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(address), prefix)
}

/// Returns true if the firewall accepts VXLAN from an address.
pub fn is_private(address: IpAddr) -> bool {
    PRIVATE_NETWORKS.iter().any(|network| network.contains(&address))
}

/// Returns the address at which the firewall's rules accept VXLAN.
pub(crate) fn address_in_rules(rules: &str) -> Option<IpAddr> {
    let (_, rest) = rules.split_once(" ip daddr ")?;
    rest.split(' ').next()?.parse().ok()
}

/// The backends of Flannel that `init` writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// Neither encrypted nor authenticated.
    Vxlan,
    /// Both.
    WireGuard,
}

impl Backend {
    /// Returns its `Type` in Flannel's configuration.
    pub fn name(self) -> &'static str {
        match self {
            Backend::Vxlan => "vxlan",
            Backend::WireGuard => "wireguard",
        }
    }

    /// Returns how the name of its network interface begins. VXLAN's ends in a number.
    pub(crate) fn interface(self) -> &'static str {
        match self {
            Backend::Vxlan => "flannel.",
            Backend::WireGuard => "flannel-wg",
        }
    }
}

/// Returns the `cni.hcl` that `init` writes. Without a `service_subnet`, it has kubeadm's default.
pub fn cni_file(backend: Backend, service_subnet: Option<&str>) -> String {
    const EXAMPLE: &str = include_str!("../../../../examples/three-machines/cni.hcl");
    let text = EXAMPLE.replace(r#""Type": "vxlan""#, &format!(r#""Type": "{}""#, backend.name()));
    match service_subnet {
        Some(subnet) => text.replace("10.96.0.0/12", subnet),
        None => text,
    }
}

/// How Flannel sends the packets of pods to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tunnel {
    /// The protocol.
    pub backend: Backend,
    /// The UDP port on which each node listens.
    pub port: u16,
}

impl Tunnel {
    /// Flannel's default, and the only tunnel that the firewall filters.
    pub const VXLAN: Tunnel = Tunnel { backend: Backend::Vxlan, port: 8472 };
    const WIREGUARD: Tunnel = Tunnel { backend: Backend::WireGuard, port: 51820 };

    /// Reads Flannel's ConfigMap among these objects. Returns `None` for another CNI or backend.
    /// (flannel-io/flannel, Documentation/backends.md)
    pub fn of(objects: &[Object]) -> Option<Tunnel> {
        let text =
            objects.iter().find_map(|object| object.document["data"]["net-conf.json"].as_str())?;
        let configuration: Json = serde_json::from_str(text).ok()?;
        let settings = &configuration["Backend"];
        let (default, port) = match settings["Type"].as_str()? {
            "vxlan" => (Tunnel::VXLAN, &settings["Port"]),
            "wireguard" => (Tunnel::WIREGUARD, &settings["ListenPort"]),
            _ => return None,
        };
        let port = port.as_u64().and_then(|port| u16::try_from(port).ok());
        Some(Tunnel { port: port.unwrap_or(default.port), ..default })
    }
}

/// Returns true if these objects run kube-router.
fn has_kube_router(objects: &[Object]) -> bool {
    objects.iter().flat_map(Object::images).any(|image| image.contains("/kube-router:"))
}

/// Returns the kernel modules that these objects need on every node.
pub fn kernel_modules(objects: &[Object]) -> Vec<&'static str> {
    let mut modules = Vec::new();
    if has_kube_router(objects) {
        modules.extend(POLICY_MODULES);
    }
    if Tunnel::of(objects).is_some_and(|tunnel| tunnel.backend == Backend::WireGuard) {
        modules.push(WIREGUARD_MODULE);
    }
    modules
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::manifest;

    const MODULE: &str = include_str!("../../../../modules/control-plane/vxlan_firewall.hcl");

    #[test]
    fn module_has_the_same_table_port_and_networks() {
        let networks = PRIVATE_NETWORKS.map(|network| network.to_string());
        assert!(MODULE.contains(&format!("private_networks = {networks:?}")));
        assert!(MODULE.contains(&format!("= \"inet {FIREWALL_TABLE}\"")));
        assert!(MODULE.contains(&format!("udp dport {} drop", Tunnel::VXLAN.port)));
    }

    /// Each module has its own copy, so that its directory works as a local module.
    #[test]
    fn rules_are_kept_loaded_in_the_same_way_as_those_of_etcd() {
        let commands = |module: &str| {
            let (_, service) = module.split_once("[Service]").unwrap();
            service.split_once("Restart=on-failure").unwrap().0.to_owned()
        };
        let of_etcd = commands(include_str!("../../../../modules/etcd-common/firewall.hcl"))
            .replace("local.table", "local.vxlan_table")
            .replace("host_file.firewall", "host_file.vxlan_firewall");
        assert_eq!(commands(MODULE), of_etcd);
    }

    #[test]
    fn tunnel_is_read_from_flannels_configuration() {
        for (backend, port, modules) in [
            (r#"{"Type": "vxlan"}"#, Some(8472), &[][..]),
            (r#"{"Type": "vxlan", "Port": 4789}"#, Some(4789), &[]),
            (r#"{"Type": "wireguard"}"#, Some(51820), &["wireguard"]),
            (r#"{"Type": "wireguard", "ListenPort": 500}"#, Some(500), &["wireguard"]),
            (r#"{"Type": "host-gw"}"#, None, &[]),
            ("[", None, &[]),
        ] {
            let objects = manifest::parse(&format!(
                "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, \
                 data: {{net-conf.json: '{{\"Backend\": {backend}}}'}}}}"
            ))
            .unwrap();
            assert_eq!(Tunnel::of(&objects).map(|tunnel| tunnel.port), port, "{backend}");
            assert_eq!(kernel_modules(&objects), modules, "{backend}");
        }
    }
}
