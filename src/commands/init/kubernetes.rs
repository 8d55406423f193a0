//! The options of `init` for Kubernetes, and their checks.

use std::net::{IpAddr, SocketAddr};

use clap::Args as ClapArgs;
use quorate_engine::diag::{Diagnostic, ErrorKind};
use quorate_engine::world::Look;
use quorate_operations::health::new_nodes::{self, FirstNodes};
use quorate_providers::downloads::{ConfiguredVersion, Product};
use quorate_providers::host::routes::Route;
use quorate_providers::kubeadm::checks::subnets::{Subnets, address_in};
use quorate_providers::kubeadm::resource::readiness::NewNode;

use super::machine::MemberArg;
use super::pod_network::PodNetwork;
use crate::commands::members::ssh_host;
use crate::process::context::Context;
use crate::run::releases;

const NODE_NAMES: &str = "a node name may contain only lowercase letters, digits, '-' and '.'";

/// Selects the Kubernetes nodes of a generated configuration.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct KubernetesArgs {
    /// Set up Kubernetes, with this control plane node. Repeat the option for each. Unless members
    /// are given, the nodes are the etcd members too.
    #[arg(
        long = "node",
        value_name = "[NAME=][USER@]ADDRESS",
        value_parser = node
    )]
    pub nodes: Vec<MemberArg>,
    /// Add a Kubernetes worker. Without any, the control plane nodes take pods.
    #[arg(
        long = "worker",
        value_name = "[NAME=][USER@]ADDRESS",
        value_parser = node,
        requires = "nodes"
    )]
    pub workers: Vec<MemberArg>,
    /// The load balancer or DNS name of the API servers. Without it, each node gets a proxy of its
    /// own. The choice is permanent.
    #[arg(long, value_name = "HOST:PORT", value_parser = endpoint, requires = "nodes")]
    pub control_plane_endpoint: Option<String>,
    /// Install this Kubernetes release instead of the default one.
    #[arg(long, value_name = "VERSION", requires = "nodes")]
    pub kubernetes_version: Option<String>,
    /// Fetch the Kubernetes release from this base URL or directory instead of dl.k8s.io.
    #[arg(long, value_name = "URL|DIR", requires = "nodes")]
    pub kubernetes_mirror: Option<String>,
    /// Fetch containerd, runc and the CNI plugins from this base URL or directory instead of
    /// github.com.
    #[arg(long, value_name = "URL|DIR", requires = "nodes")]
    pub runtime_mirror: Option<String>,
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
    if node.is_named() && !is_dns_name(&node.name) {
        return Err(NODE_NAMES.into());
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
    /// Looks at the machines as the first plan will.
    pub async fn check(&self, look: &dyn Look) -> FirstNodes {
        let mut nodes = Vec::new();
        for machine in self.machines() {
            let is_control_plane = machine.is_among(&self.nodes);
            let address = machine.address.to_string();
            let node = NewNode::with_defaults(is_control_plane, address, self.version());
            nodes.push((machine.name.as_str(), ssh_host(&machine.host()), node));
        }
        // kubeadm creates the cluster on the control plane node with the first name.
        nodes.sort_by_key(|(name, _, node)| (!node.is_control_plane, *name));
        let nodes: Vec<_> = nodes.into_iter().map(|(_, host, node)| (host, node)).collect();
        new_nodes::of_defaults(look, &nodes, &PodNetwork::of(self).needs()).await
    }

    /// Checks the names that bare addresses have got from their hosts.
    pub fn check_names(&self) -> Result<(), Diagnostic> {
        let Some(node) = self.machines().find(|node| !is_dns_name(&node.name)) else {
            return Ok(());
        };
        let detail = format!(
            "{} has the host name {}, but {NODE_NAMES}. No configuration was written.",
            node.ssh_address, node.name
        );
        let help = format!("Give it a name: NAME={}", node.host());
        Err(Diagnostic::error("Machine needs a name", detail).help(help))
    }

    /// Returns the control plane nodes, and then the workers.
    pub fn machines(&self) -> impl Iterator<Item = &MemberArg> {
        self.nodes.iter().chain(&self.workers)
    }

    /// Like [`KubernetesArgs::machines`].
    pub fn machines_mut(&mut self) -> impl Iterator<Item = &mut MemberArg> {
        self.nodes.iter_mut().chain(&mut self.workers)
    }

    /// Returns true if a member is a node too.
    pub fn shares_machine_with(&self, members: &[MemberArg]) -> bool {
        self.machines().any(|node| node.is_among(members))
    }

    /// Returns the release to install.
    pub fn version(&self) -> &str {
        let given = self.kubernetes_version.as_deref();
        given.unwrap_or(Product::Kubernetes.default_version()).trim_start_matches('v')
    }

    /// Adds the release to the lock file.
    pub fn lock_release(&self, context: &Context) -> Result<(), Diagnostic> {
        let mirror = self.kubernetes_mirror.as_deref();
        let version = ConfiguredVersion::new(Product::Kubernetes, self.version(), mirror)?;
        let help = "Check -kubernetes-version, the network and HTTPS_PROXY, or pass \
                    -kubernetes-mirror with a URL or directory that contains \
                    vVERSION/bin/linux/ARCH.";
        lock(context, &version, help)
    }

    /// Chooses subnets that overlap neither the machines, nor their `routes`, nor the endpoint.
    pub fn choose_subnets(
        &self,
        members: &[MemberArg],
        routes: &[Route],
    ) -> Result<Subnets, Diagnostic> {
        let machines = self.machines().chain(members);
        let mut addresses: Vec<_> =
            machines.map(|machine| machine.address.to_canonical()).collect();
        addresses.extend(self.control_plane_endpoint.as_deref().and_then(address_in));
        let nodes = self.machines().count();
        if let Some(subnets) = Subnets::choose(&addresses, routes, nodes) {
            return Ok(subnets);
        }
        // Some networks send all private ranges to a gateway, whether or not they are in use.
        let attached: Vec<_> = routes.iter().filter(|route| route.is_attached).cloned().collect();
        Subnets::choose(&addresses, &attached, nodes).ok_or_else(|| {
            let detail =
                "The hosts' networks cover all private ranges. No configuration was written.";
            Diagnostic::error("No subnet is free for pods", detail)
                .help("Check `ip route` on the hosts, and remove the routes that they do not need.")
        })
    }
}

/// Adds a release to the lock file. That precedes the configuration, so that the same command can
/// be repeated with another version or mirror, as `help` says.
pub fn lock(context: &Context, version: &ConfiguredVersion, help: &str) -> Result<(), Diagnostic> {
    let store = releases::store(&context.environment).frozen(context.environment.is_unattended);
    // The warnings come up again when `init` locks the releases of the configuration.
    let Err(mut error) = store.lock(version) else { return Ok(()) };
    error.detail.push_str(" No configuration was written.");
    if error.kind == Some(ErrorKind::ChecksumMismatch) {
        return Err(error);
    }
    Err(error.help(help))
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
