//! What a host needs before `kubeadm init` or `kubeadm join` can set it up.
//!
//! kubeadm checks most of this too, but only during the apply, after etcd has been created.

use std::net::{Ipv4Addr, SocketAddr};

use quorate_engine::value::Value;
use quorate_engine::world::{Host, Query, Reply, Requirement, WantContent};
use serde_json::Value as Json;

use super::cluster::ControlPlaneAttrs;
use super::declared::DeclaredAttrs;
use super::node::Options;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::facts::Facts;
use crate::host::readiness::{Readiness, port_conflict};
use crate::kube::version::KubernetesVersion;
use crate::kubelet::readiness::{NO_CGROUP_V1, runtime_problem, swap_problem};

const IP_FORWARD: &str = "/proc/sys/net/ipv4/ip_forward";
const API_SERVER_PORT: u16 = 6443;

/// A host that is to become a node.
pub struct NewNode<'a> {
    /// The host that becomes a node.
    pub host: &'a Host,
    /// False for a worker.
    pub is_control_plane: bool,
    /// Its `kubeadm_cluster`, or null for the default settings.
    pub cluster: &'a Value,
}

/// What a new node reports.
pub struct NodeFacts {
    facts: Facts,
    /// True if the kernel is known not to forward IPv4 packets.
    lacks_forwarding: bool,
    lacks_kubectl: bool,
}

impl NodeFacts {
    /// Returns `None` if the host reports no facts.
    pub fn read(ask: &mut dyn FnMut(Query) -> Reply) -> Option<NodeFacts> {
        let forwarding = ask(Query::File { path: IP_FORWARD.into(), content: WantContent::Always });
        let kubectl = ask(Query::Unmet(Requirement::Tools("kubectl".to_owned())));
        let Reply::Value(facts) = ask(Query::Facts) else { return None };
        let lacks_forwarding = match forwarding {
            Reply::File(file) => file.content.is_some_and(|content| content.starts_with(b"0")),
            _ => false,
        };
        let lacks_kubectl = matches!(kubectl, Reply::Value(_));
        Some(NodeFacts { facts: Facts::read(&facts).ok()?, lacks_forwarding, lacks_kubectl })
    }

    /// Returns the version of the host's kubeadm.
    pub fn kubeadm_version(&self) -> Option<KubernetesVersion> {
        self.facts.kubeadm_version.as_ref()?.parse().ok()
    }
}

impl<'a> NewNode<'a> {
    /// Returns the node of `cluster` that is on `host`.
    pub fn of(cluster: &'a Value, host: &'a Host) -> NewNode<'a> {
        let nodes = ControlPlaneAttrs::of(cluster).nodes().unwrap_or_default();
        let is_control_plane = nodes.values().any(|node| *node.host == *host);
        NewNode { host, is_control_plane, cluster }
    }

    /// Returns true if the operator has told kubeadm to ignore a preflight check.
    pub fn ignores(&self, check: &str) -> bool {
        Options::read(self.cluster).is_ok_and(|options| options.ignores(check))
    }

    /// Returns all problems of the host, each with its remediation.
    pub fn readiness(&self, found: &NodeFacts) -> Readiness {
        let facts = &found.facts;
        let mut problems = Vec::new();
        problems.extend(self.missing_binaries(found));
        // With `cri_socket`, the runtime may be one that Quorate does not detect.
        if Options::of(self.cluster).cri_socket().is_none() {
            problems.extend(runtime_problem(facts));
        }
        if !self.kubelet_may_tolerate("failSwapOn") {
            problems.extend(swap_problem(facts));
        }
        problems.extend(self.cgroup_v1(facts));
        problems.extend(self.no_forwarding(found));
        if self.is_control_plane && !self.ignores("Port-6443") {
            let socket = SocketAddr::from((Ipv4Addr::UNSPECIFIED, API_SERVER_PORT));
            problems.extend(port_conflict(facts, socket, None));
        }
        Readiness::new(self.host.to_string(), "Kubernetes", problems)
    }

    fn missing_binaries(&self, found: &NodeFacts) -> Option<String> {
        let mut missing = Vec::new();
        if found.facts.kubeadm_version.is_none() {
            missing.push("kubeadm");
        }
        if found.facts.kubelet_version.known == Some(None) {
            missing.push("kubelet");
        }
        // Other nodes are deleted through a control plane node.
        if self.is_control_plane && found.lacks_kubectl {
            missing.push("kubectl");
        }
        if missing.is_empty() {
            return None;
        }
        Some(format!("it lacks {}: install that from pkgs.k8s.io", missing.join(" and ")))
    }

    /// Returns true if the `KubeletConfiguration` turns off a check, or is not known yet.
    fn kubelet_may_tolerate(&self, check: &str) -> bool {
        if attrs::any_unknown(self.cluster, &[Names::<DeclaredAttrs>::kubelet_configuration]) {
            return true;
        }
        let yaml = DeclaredAttrs::of(self.cluster).kubelet_configuration().unwrap_or_default();
        serde_saphyr::from_str::<Json>(&yaml).unwrap_or_default()[check] == false
    }

    fn cgroup_v1(&self, facts: &Facts) -> Option<String> {
        let kubelet: KubernetesVersion = facts.kubelet_version.known.clone()??.parse().ok()?;
        let is_unsupported = facts.cgroup_version == Some(1) && kubelet.has(&NO_CGROUP_V1);
        if !is_unsupported {
            return None;
        }
        if !self.kubelet_may_tolerate("failCgroupV1") {
            return Some(format!(
                "the host uses cgroup v1, so kubelet {kubelet} will not start: boot with \
                 systemd.unified_cgroup_hierarchy=1"
            ));
        }
        // kubeadm does not read that setting (k8s.io/system-validators: `CgroupsValidator`).
        if !self.ignores("SystemVerification") {
            return Some(
                "the host uses cgroup v1, which kubeadm refuses even with `failCgroupV1 = false`: \
                 add \"SystemVerification\" to `ignore_preflight_errors`"
                    .to_owned(),
            );
        }
        None
    }

    fn no_forwarding(&self, found: &NodeFacts) -> Option<String> {
        if !found.lacks_forwarding || self.ignores("FileContent--proc-sys-net-ipv4-ip_forward") {
            return None;
        }
        // Whether kubeadm needs it in an IPv6 cluster depends on its version and on the subnets.
        let nodes = ControlPlaneAttrs::of(self.cluster).nodes().unwrap_or_default();
        if nodes.values().filter_map(|node| node.address.as_ref()).any(|ip| ip.contains(':')) {
            return None;
        }
        Some(
            "IP forwarding is off: run `echo net.ipv4.ip_forward=1 > /etc/sysctl.d/k8s.conf && \
             sysctl --system`"
                .to_owned(),
        )
    }
}
