//! The pod network that `init` writes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_engine::diag::Diagnostic;
use quorate_providers::kube_formats::manifest::registry_of;

use super::kubernetes::KubernetesArgs;
use crate::wording::text::some_of;

/// The name of the file with Flannel's manifest.
pub const CNI_FILE: &str = "cni.hcl";
/// Its content.
pub const CNI: &str = include_str!("../../../examples/three-machines/cni.hcl");

/// The CNI of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodNetwork {
    Flannel,
    /// The manifest is written and tested only for IPv4.
    NoneForIpv6,
}

impl PodNetwork {
    pub fn of(kubernetes: &KubernetesArgs) -> PodNetwork {
        if kubernetes.machines().all(|machine| machine.address.to_canonical().is_ipv4()) {
            PodNetwork::Flannel
        } else {
            PodNetwork::NoneForIpv6
        }
    }

    /// Returns the registries of its images.
    pub fn registries(self) -> BTreeSet<String> {
        let text = if self == PodNetwork::Flannel { CNI } else { "" };
        let images = text.lines().filter_map(|line| line.trim().strip_prefix("image: "));
        images.map(|image| registry_of(image).to_owned()).collect()
    }

    /// Returns what `init` says about it.
    pub fn note(self) -> String {
        match self {
            PodNetwork::Flannel => format!("Created {CNI_FILE}, with Flannel as the pod network."),
            PodNetwork::NoneForIpv6 => {
                "An IPv6 cluster gets no pod network. To add one, see docs/pod-network.md.".into()
            }
        }
    }

    /// Warns if anybody on the internet could send packets to the pods.
    pub fn exposure(self, kubernetes: &KubernetesArgs) -> Option<Diagnostic> {
        let public = kubernetes.machines().filter(|machine| is_public(machine.address));
        let names: Vec<&String> = public.map(|machine| &machine.name).collect();
        if self != PodNetwork::Flannel || names.is_empty() {
            return None;
        }
        let detail = format!(
            "The cluster uses a public address of {}. Flannel's VXLAN is neither encrypted nor \
             authenticated, so whoever reaches UDP port 8472 can send packets to any pod.",
            some_of(names)
        );
        let help = "Open that port only between the nodes, or give the cluster private addresses: \
                    see docs/pod-network.md.";
        Some(Diagnostic::warning("Pod network is on public addresses", detail).help(help))
    }
}

fn is_public(address: IpAddr) -> bool {
    let IpAddr::V4(address) = address.to_canonical() else { return false };
    // 100.64.0.0/10 (RFC 6598), which VPNs such as Tailscale use.
    let is_shared = matches!(address.octets(), [100, 64..128, ..]);
    !(address.is_private() || address.is_loopback() || address.is_link_local() || is_shared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flannel_is_for_ipv4_and_warns_about_public_addresses() {
        for (node, registries, is_exposed) in [
            ("a=10.0.0.6", &["ghcr.io"][..], false),
            ("a=100.100.0.6", &["ghcr.io"], false),
            ("a=203.0.113.6,10.0.0.6", &["ghcr.io"], false),
            ("a=203.0.113.6", &["ghcr.io"], true),
            ("a=2001:db8::6", &[], false),
        ] {
            let nodes = vec![node.parse().unwrap()];
            let kubernetes = KubernetesArgs { nodes, ..KubernetesArgs::default() };
            let network = PodNetwork::of(&kubernetes);
            assert_eq!(Vec::from_iter(network.registries()), registries, "{node}");
            assert_eq!(network.exposure(&kubernetes).is_some(), is_exposed, "{node}");
        }
    }
}
