//! The options of `init` for Kubernetes, and the module call that it writes for them.

use std::net::{IpAddr, SocketAddr};

use clap::Args as ClapArgs;
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Look, join_all};
use quorate_operations::health::new_nodes;

use super::configuration::{MemberArg, quoted};
use crate::commands::status::ssh_host;

/// Selects the Kubernetes nodes of a generated configuration.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct KubernetesArgs {
    /// Also set up Kubernetes, with this control plane node. Repeat the option for each.
    #[arg(
        long = "node",
        value_name = "NAME=[USER@]ADDRESS",
        value_parser = node,
        requires_all = ["members", "control_plane_endpoint"]
    )]
    pub nodes: Vec<MemberArg>,
    /// The load balancer or DNS name of the API servers. It cannot be changed later.
    #[arg(long, value_name = "HOST:PORT", value_parser = endpoint, requires = "nodes")]
    pub control_plane_endpoint: Option<String>,
}

/// Returns true for a lowercase DNS name, which is also what a Node may be called.
fn is_dns_name(text: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    let is_label = |label: &str| {
        let has_outer_dash = label.starts_with('-') || label.ends_with('-');
        !label.is_empty() && !has_outer_dash && label.bytes().all(is_allowed)
    };
    text.split('.').all(is_label)
}

fn node(text: &str) -> Result<MemberArg, String> {
    let node: MemberArg = text.parse()?;
    if !is_dns_name(&node.name) {
        return Err("a node name may contain only lowercase letters, digits, '-' and '.'".into());
    }
    Ok(node)
}

fn endpoint(text: &str) -> Result<String, &'static str> {
    let is_address = text.parse::<SocketAddr>().is_ok() || text.parse::<IpAddr>().is_ok();
    let is_name = match text.split_once(':') {
        Some((name, port)) => is_dns_name(name) && port.parse::<u16>().is_ok(),
        None => is_dns_name(text),
    };
    if is_address || is_name {
        return Ok(text.to_owned());
    }
    Err("expected an address or a lowercase DNS name, and a port, such as 10.0.0.100:6443")
}

impl KubernetesArgs {
    /// Returns an error for each node that lacks something that kubeadm needs.
    pub async fn check(&self, look: &dyn Look) -> Vec<Diagnostic> {
        let checks = self
            .nodes
            .iter()
            .map(async |node| new_nodes::of_defaults(look, &ssh_host(&node.host())).await);
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Returns the module call, or `None` without nodes.
    pub fn module(&self, user: Option<&str>) -> Option<String> {
        let endpoint = self.control_plane_endpoint.as_ref()?;
        let mut inputs = vec![
            ("source", "\"builtin:control-plane\"".to_owned()),
            ("etcd", "module.etcd".to_owned()),
        ];
        inputs.extend(user.map(|user| ("host_user", format!("\"{user}\""))));
        inputs.push(("nodes", addresses(&self.nodes)));
        inputs.push(("control_plane_endpoint", format!("\"{endpoint}\"")));
        let width = inputs.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
        let rows: String =
            inputs.iter().map(|(name, value)| format!("  {name:width$} = {value}\n")).collect();
        Some(format!("module \"kubernetes\" {{\n{rows}}}\n"))
    }
}

fn addresses(nodes: &[MemberArg]) -> String {
    let entry = |node: &MemberArg| format!("{} = \"{}\"", quoted(&node.name), node.address);
    format!("{{ {} }}", nodes.iter().map(entry).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_endpoints_that_kubeadm_rejects_are_rejected() {
        for text in ["CP0=10.0.0.10", "cp_0=10.0.0.10", "cp0-=10.0.0.10"] {
            assert!(node(text).is_err(), "{text}");
        }
        for text in ["10.0.0.100:6443", "[fd00::1]:6443", "fd00::1", "lb.example.org", "lb:443"] {
            assert!(endpoint(text).is_ok(), "{text}");
        }
        for text in ["", "https://lb:6443", "lb:", "lb:99999", "a\"b", "${x}"] {
            assert!(endpoint(text).is_err(), "{text}");
        }
    }
}
