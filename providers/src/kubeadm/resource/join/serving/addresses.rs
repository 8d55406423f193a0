//! The addresses for which a kubelet gets a serving certificate.
//!
//! Every client of the cluster trusts its CA for the API server too. So a certificate has only
//! declared IP addresses: a worker could report any other, and it can be named like a Service.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use crate::kube_formats::fields::Fields;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::registration::KubeletFlags;

/// kubeadm's default.
const SERVICE_SUBNET: &str = "10.96.0.0/12";

/// What the configuration says about a node.
pub(super) struct DeclaredNode<'a> {
    /// Its address, which may be a DNS name.
    pub address: Option<&'a str>,
    pub is_control_plane: bool,
    pub flags: &'a KubeletFlags,
    /// Its `KubeletConfiguration`.
    pub fields: &'a Fields,
}

impl DeclaredNode<'_> {
    /// Returns `None` for a kubelet that is told to get its certificate in another way.
    /// `api_servers` are the addresses of the control plane nodes.
    pub fn addresses(&self, cluster: &Declared, api_servers: &[&str]) -> Option<BTreeSet<IpAddr>> {
        if self.has_other_source() {
            return None;
        }
        let of_flag = self.flags.get("node-ip").into_iter().flat_map(|list| list.split(','));
        let mut addresses: BTreeSet<IpAddr> =
            self.address.into_iter().chain(of_flag).filter_map(ip_in).collect();
        let services = service_subnets(cluster);
        addresses.retain(|address| {
            let is_service = services.iter().any(|subnet| subnet.contains(address));
            !is_service && !address.is_loopback() && !address.is_unspecified()
        });
        // A control plane node has the CA's key, and its API server has a certificate for these.
        if !self.is_control_plane {
            let names = api_servers.iter().copied().chain(cluster.alt_names());
            for address in names.chain([cluster.endpoint()]).filter_map(ip_in) {
                addresses.remove(&address);
            }
        }
        Some(addresses)
    }

    fn has_other_source(&self) -> bool {
        let is_on = |value: Option<&String>| value.is_some_and(|value| value == "true");
        is_on(self.fields.get("serverTLSBootstrap"))
            || is_on(self.flags.get("rotate-server-certificates"))
            || self.fields.contains_key("tlsCertFile")
            || ["tls-cert-file", "cert-dir"].iter().any(|flag| self.flags.contains_key(*flag))
    }
}

/// Parses an IP address, with or without a port.
fn ip_in(text: &str) -> Option<IpAddr> {
    let text = text.trim();
    let address = text.parse().or_else(|_| text.parse().map(|socket: SocketAddr| socket.ip()));
    Some(address.ok()?.to_canonical())
}

fn service_subnets(cluster: &Declared) -> Vec<IpNet> {
    let declared = cluster.cluster_fields().remove("networking.serviceSubnet");
    let subnets = declared.as_deref().unwrap_or(SERVICE_SUBNET).split(',');
    subnets.filter_map(|subnet| subnet.trim().parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Value;

    use super::*;

    fn addresses(address: &str, flag: Option<(&str, &str)>, is_control_plane: bool) -> String {
        let cluster = Declared::of(&Value::object([
            ("control_plane_endpoint", "10.0.0.100:6443".into()),
            ("cluster_configuration", "apiServer: { certSANs: [203.0.113.7] }".into()),
        ]));
        let flags = flag.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let node = DeclaredNode {
            address: Some(address),
            is_control_plane,
            flags: &flags.into_iter().collect(),
            fields: &Fields::new(),
        };
        let found = node.addresses(&cluster.unwrap(), &["10.0.0.6"]);
        Vec::from_iter(found.iter().flatten().map(IpAddr::to_string)).join(" ")
    }

    #[test]
    fn worker_gets_no_address_at_which_clients_expect_an_api_server_or_a_service() {
        for address in [
            "kubernetes",
            "worker0.example.org",
            "127.0.0.1",
            "::1",
            "0.0.0.0",
            "10.96.0.1",
            "10.0.0.6",
            "::ffff:10.0.0.6",
            "10.0.0.100",
            "203.0.113.7",
        ] {
            assert_eq!(addresses(address, None, false), "", "{address}");
            let flag = Some(("node-ip", address));
            assert_eq!(addresses("10.0.0.21", flag, false), "10.0.0.21", "{address}");
        }
    }

    #[test]
    fn node_gets_its_declared_addresses_unless_its_kubelet_has_another_source() {
        let both = Some(("node-ip", "192.168.0.21,fd00::21"));
        assert_eq!(addresses("10.0.0.21", both, false), "10.0.0.21 192.168.0.21 fd00::21");
        assert_eq!(addresses("10.0.0.6", None, true), "10.0.0.6");
        for flag in [("rotate-server-certificates", "true"), ("cert-dir", "/etc/kubelet")] {
            assert_eq!(addresses("10.0.0.21", Some(flag), false), "");
        }
    }
}
