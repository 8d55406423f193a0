//! Keeps CoreDNS from forwarding queries to itself.
//!
//! kubeadm's Corefile forwards to the DNS servers of the node. Inside a pod, a loopback address is
//! the pod's own, so CoreDNS detects a loop and exits (kubernetes/kubeadm#1292). Its pods can move
//! to any node.

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Resolver};

use crate::attrs;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;

const SUMMARY: &str = "Node's DNS server is on its loopback address";

/// What the DNS servers of a machine mean for the node that a plan sets up on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResolverUse {
    /// CoreDNS will forward to them.
    Forwarded,
    /// The same, but the node or its cluster has run before, perhaps with another Corefile. A
    /// refusal would block a repair or a restore.
    AsBefore,
    /// The configuration names another file, or the cluster has no CoreDNS.
    Unused,
}

/// Returns true if the settings of a `kubeadm_cluster` keep CoreDNS from the DNS servers of all
/// machines.
pub fn is_unused_by(cluster: &Value) -> bool {
    let Ok(declared) = Declared::of(cluster) else { return false };
    declared.kubelet_fields().contains_key("resolvConf")
        || declared.cluster_fields().get("dns.disabled").is_some_and(|value| value == "true")
}

/// Returns true if a `kubeadm_join` gives its kubelet another file.
pub fn is_replaced_by(join: &Value) -> bool {
    let patch = KubeletPatch::of(join).unwrap_or_default();
    attrs::text_map(join, "kubelet_flags").contains_key("resolv-conf")
        || patch.0.get("resolvConf").is_some_and(|path| !path.is_null())
}

/// Returns an error if CoreDNS is certain to exit on a new node, and a warning if it may.
pub(super) fn check(host: &Host, resolver: &Resolver, usage: ResolverUse) -> Option<Diagnostic> {
    if usage == ResolverUse::Unused {
        return None;
    }
    let Resolver { path, servers } = resolver;
    let local = servers.iter().find(|server| server.is_loopback())?;
    let detail = format!(
        "{path} on {host} names {local}. In a pod, that is the pod itself, so CoreDNS would \
         forward queries to itself, and exit."
    );
    let help = "Name only the upstream servers in that file. Or put them in another file on every \
                node, and set `resolvConf` in `kubelet_configuration` to its path.";
    if usage == ResolverUse::Forwarded && servers.iter().all(|server| server.is_loopback()) {
        return Some(Diagnostic::error(SUMMARY, detail + " Nothing was changed.").help(help));
    }
    Some(Diagnostic::warning(SUMMARY, detail).help(help))
}
