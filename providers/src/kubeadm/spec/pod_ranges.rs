//! How many nodes the pod subnet has room for.
//!
//! The controller manager gives each node a range of the subnet. A node that gets none still joins,
//! but Flannel cannot start on it (flannel-io/flannel#1509).

use ipnet::IpNet;

use crate::kube_formats::fields::Fields;

/// The prefix of a node's range by default (kube-controller-manager: `--node-cidr-mask-size-ipv4`).
pub const IPV4_NODE_PREFIX: u8 = 24;
/// The same for IPv6.
pub const IPV6_NODE_PREFIX: u8 = 64;

/// Returns the number of nodes that get a range under the fields of a `ClusterConfiguration`, or
/// `None` if Kubernetes assigns no ranges. With dual stack, a node needs one of each family.
pub fn capacity(cluster: &Fields) -> Option<usize> {
    let flag = |name: &str| cluster.get(&format!("controllerManager.extraArgs.{name}"));
    if flag("allocate-node-cidrs").is_some_and(|value| value == "false") {
        return None;
    }
    let of_subnet = |subnet: IpNet| {
        let (own_flag, default) = match subnet {
            IpNet::V4(_) => ("node-cidr-mask-size-ipv4", IPV4_NODE_PREFIX),
            IpNet::V6(_) => ("node-cidr-mask-size-ipv6", IPV6_NODE_PREFIX),
        };
        let node_prefix = match flag(own_flag).or(flag("node-cidr-mask-size")) {
            Some(declared) => declared.parse().ok()?,
            None => default,
        };
        // kubeadm reports a subnet that is smaller than one range.
        2_usize.checked_pow(node_prefix.checked_sub(subnet.prefix_len())?.into())
    };
    let subnets = cluster.get("networking.podSubnet")?.split(',');
    subnets.filter_map(|text| of_subnet(text.trim().parse().ok()?)).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::fields;

    #[test]
    fn capacity_follows_the_subnets_and_the_size_of_a_range() {
        for (subnets, flags, expected) in [
            ("10.244.0.0/16", "{}", Some(256)),
            ("10.244.0.0/16", "{node-cidr-mask-size: 25}", Some(512)),
            ("10.244.0.0/16", "[{name: node-cidr-mask-size-ipv4, value: '23'}]", Some(128)),
            ("10.244.0.0/14,fd00:10:244::/56", "{}", Some(256)),
            ("10.244.0.0/16", "{allocate-node-cidrs: false}", None),
            ("10.244.0.0/25", "{}", None),
            ("", "{}", None),
        ] {
            let yaml = format!(
                "{{networking: {{podSubnet: '{subnets}'}}, controllerManager: {{extraArgs: {flags}}}}}"
            );
            assert_eq!(capacity(&fields::of_declared(&yaml).unwrap()), expected, "{yaml}");
        }
    }
}
