//! Says how to give a new cluster its pod network, which Quorate does not manage.

use std::net::Ipv4Addr;

const FLANNEL: &str =
    "https://github.com/flannel-io/flannel/releases/latest/download/kube-flannel.yml";
/// The subnet in Flannel's manifest.
const FLANNEL_SUBNET: &str = "10.244.0.0/16";
const ADDONS: &str = "https://kubernetes.io/docs/concepts/cluster-administration/addons/";

/// Returns the lines for a cluster with this `networking.podSubnet`.
pub(super) fn advice(pod_subnet: Option<&str>) -> [String; 2] {
    let (choice, next) = match pod_subnet.filter(|subnet| is_ipv4_subnet(subnet)) {
        Some(FLANNEL_SUBNET) => (", such as Flannel", format!("kubectl apply -f {FLANNEL}")),
        Some(subnet) => (
            ", such as Flannel",
            format!(
                "curl -fsSL {FLANNEL} | sed 's#{FLANNEL_SUBNET}#{subnet}#' | kubectl apply -f -"
            ),
        ),
        // Flannel's manifest works only with a single IPv4 subnet.
        None => ("", ADDONS.to_owned()),
    };
    [format!("Pods need a CNI. If the cluster has none, install one{choice}:"), format!("  {next}")]
}

fn is_ipv4_subnet(subnet: &str) -> bool {
    let Some((address, length)) = subnet.split_once('/') else { return false };
    address.parse::<Ipv4Addr>().is_ok() && length.parse::<u8>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_fits_the_pod_subnet() {
        for (subnet, expected) in [
            (Some("10.244.0.0/16"), "kubectl apply -f https://"),
            (Some("10.245.0.0/16"), "sed 's#10.244.0.0/16#10.245.0.0/16#' | kubectl apply -f -"),
            (Some("10.244.0.0/16,fd00::/56"), ADDONS),
            (None, ADDONS),
        ] {
            let [_, next] = advice(subnet);
            assert!(next.contains(expected), "{next}");
        }
    }
}
