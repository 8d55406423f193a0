//! The HAProxy through which each node reaches the API servers of a cluster that has no load
//! balancer. `modules/control-plane/api_proxy.hcl` sets it up.

use quorate_engine::value::Value;

use super::declared::DeclaredAttrs;
use crate::attrs;

/// The address on which it listens, which is the cluster's `controlPlaneEndpoint`.
pub const ENDPOINT: &str = "127.0.0.1:7445";
/// Its unit.
pub const UNIT: &str = "quorate-api-proxy.service";
/// What to do if it does not reach an API server.
pub const HELP: &str = "That is the node's own proxy. See `systemctl status quorate-api-proxy` \
    there, and check that the node can reach port 6443 of the control plane nodes. If the \
    proxy logs \"Permission denied\", SELinux blocks it, and `setenforce 0` lets it connect.";

/// Returns true if the nodes of a `kubeadm_cluster` have the proxy.
pub fn is_used_by(cluster: &Value) -> bool {
    DeclaredAttrs::of(cluster).control_plane_endpoint().as_deref() == Some(ENDPOINT)
}

/// Returns the addresses that a `systemd_service` has last loaded, if it is the proxy.
pub(crate) fn api_servers_of(service: &Value) -> Option<Vec<String>> {
    if attrs::text(service, "name") != Some(UNIT) {
        return None;
    }
    let list = attrs::text(service.attr("reload_on")?, "api_servers")?;
    Some(list.split(',').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_has_the_same_names() {
        let module = include_str!("../../../../modules/control-plane/api_proxy.hcl");
        for name in [ENDPOINT, UNIT] {
            assert!(module.contains(&format!("= {name:?}")), "{name}");
        }
    }
}
