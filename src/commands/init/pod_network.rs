//! The pod network that `init` writes.

use std::collections::BTreeSet;

use quorate_operations::health::new_nodes::NetworkNeeds;
use quorate_providers::kube_formats::manifest::registry_of;
use quorate_providers::kubeadm::spec::pod_network::{
    Backend, FIREWALL_MODULES, POLICY_MODULES, WIREGUARD_MODULE, cni_file, is_private,
};

use super::kubernetes::KubernetesArgs;

/// The name of the file with the manifest of Flannel and kube-router.
pub const CNI_FILE: &str = "cni.hcl";

/// The CNI of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodNetwork {
    Flannel(Backend),
    /// The manifest is written and tested only for IPv4.
    NoneForIpv6,
}

impl PodNetwork {
    pub fn of(kubernetes: &KubernetesArgs) -> PodNetwork {
        let addresses = || kubernetes.machines().map(|machine| machine.address);
        if addresses().any(|address| address.to_canonical().is_ipv6()) {
            PodNetwork::NoneForIpv6
        } else if addresses().all(is_private) {
            PodNetwork::Flannel(Backend::Vxlan)
        } else {
            // No firewall can protect VXLAN there, because anybody can forge a source address.
            PodNetwork::Flannel(Backend::WireGuard)
        }
    }

    /// Returns the content of [`CNI_FILE`]. Without a `service_subnet`, it has kubeadm's default.
    pub fn file(self, service_subnet: Option<&str>) -> Option<String> {
        let PodNetwork::Flannel(backend) = self else { return None };
        Some(cni_file(backend, service_subnet))
    }

    /// Returns its lines in the module `control-plane`.
    pub fn inputs(self) -> Vec<String> {
        let PodNetwork::Flannel(backend) = self else { return Vec::new() };
        let mut lines = vec![format!("manifests = {{ cni = local.flannel }} # in {CNI_FILE}")];
        if backend == Backend::Vxlan {
            lines.push("vxlan_firewall = true".to_owned());
        }
        lines
    }

    /// Returns what it needs of the machines.
    pub fn needs(self) -> NetworkNeeds {
        let PodNetwork::Flannel(backend) = self else { return NetworkNeeds::default() };
        let of_backend: &[&str] = match backend {
            Backend::Vxlan => &FIREWALL_MODULES,
            Backend::WireGuard => &[WIREGUARD_MODULE],
        };
        let text = cni_file(backend, None);
        let images = text.lines().filter_map(|line| line.trim().strip_prefix("image: "));
        let registries: BTreeSet<String> =
            images.map(|image| registry_of(image).to_owned()).collect();
        NetworkNeeds { registries, kernel_modules: [&POLICY_MODULES, of_backend].concat() }
    }

    /// Returns what `init` says about it.
    pub fn notes(self) -> Vec<String> {
        let PodNetwork::Flannel(backend) = self else {
            let note = "An IPv6 cluster gets no pod network. To add one, see docs/pod-network.md.";
            return vec![note.to_owned()];
        };
        let mut notes = vec![format!(
            "Created {CNI_FILE}, with Flannel as the pod network, and kube-router for network \
             policies."
        )];
        if backend == Backend::WireGuard {
            let note = "The nodes have public addresses, so Flannel uses WireGuard. Open UDP port \
                        51820 between them.";
            notes.push(note.to_owned());
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network_of(node: &str, worker: &str) -> PodNetwork {
        let [nodes, workers] = [node, worker].map(|machine| vec![machine.parse().unwrap()]);
        PodNetwork::of(&KubernetesArgs { nodes, workers, ..KubernetesArgs::default() })
    }

    #[test]
    fn private_addresses_get_the_firewall_and_one_public_address_gets_wireguard() {
        for (worker, backend, has_firewall, module) in [
            ("b=192.168.0.7", "vxlan", true, "nft_fib_inet"),
            ("b=100.100.0.7", "vxlan", true, "nft_fib_inet"),
            ("b=203.0.113.7,10.0.0.7", "vxlan", true, "nft_fib_inet"),
            ("b=172.32.0.7", "wireguard", false, "wireguard"),
            ("b=203.0.113.7", "wireguard", false, "wireguard"),
        ] {
            let network = network_of("a=10.0.0.6", worker);
            let file = network.file(None).unwrap();
            assert!(file.contains(&format!(r#""Type": "{backend}""#)), "{worker}");
            assert_eq!(network.inputs().join("\n").contains("vxlan_firewall"), has_firewall);
            assert_eq!(network.notes().join("\n").contains("51820"), !has_firewall);
            let NetworkNeeds { registries, kernel_modules } = network.needs();
            assert_eq!(Vec::from_iter(registries), ["ghcr.io", "registry-1.docker.io"]);
            assert!(kernel_modules.contains(&module) && kernel_modules.contains(&"ip_set"));
        }
    }

    #[test]
    fn kube_router_gets_the_chosen_service_subnet() {
        let file = network_of("a=10.96.0.6", "b=10.96.0.7").file(Some("10.245.0.0/16")).unwrap();
        assert!(file.contains("--service-cluster-ip-range=10.245.0.0/16\n"), "{file}");
    }

    #[test]
    fn ipv6_gets_no_pod_network() {
        let network = network_of("a=2001:db8::6", "b=10.0.0.7");
        assert_eq!(network.file(None), None);
        assert!(network.inputs().is_empty() && network.needs().registries.is_empty());
    }
}
