//! The host facts that `data.host` exposes.

use std::collections::BTreeMap;

use quorate_engine::value::Value;

use crate::attrs::typed::{Given, attributes, record};

attributes! {
    /// The facts that a host reports about itself.
    pub(crate) struct Facts {
        /// The hostname.
        computed hostname: Given<Option<String>>,
        /// The machine ID, from /etc/machine-id.
        computed machine_id: Option<String>,
        /// The host's IP addresses, excluding loopback and link-local addresses.
        computed addresses: Option<Vec<String>>,
        /// The distribution, from os-release.
        computed os: Option<Os>,
        /// The architecture, as Go and Kubernetes name it: `amd64`, `arm64`.
        computed arch: Option<String>,
        /// The service manager: `systemd` or `none`.
        computed init: Option<String>,
        /// The cgroup version: 1 or 2.
        computed cgroup_version: Option<i64>,
        /// The container runtime that kubelet would use.
        computed container_runtime: Option<ContainerRuntime>,
        /// True if containerd, CRI-O or Docker is installed, even if it does not run.
        computed has_container_runtime: Option<bool>,
        /// The installed containerd version, or null unless containerd runs.
        computed containerd_version: Option<String>,
        /// The installed kubeadm version, or null.
        computed kubeadm_version: Option<String>,
        /// The installed kubelet version, or null.
        computed kubelet_version: Given<Option<String>>,
        /// The path of the binary that the host's own kubelet unit runs, or null.
        computed kubelet_path: Option<String>,
        /// The installed etcd version, or null.
        computed etcd_version: Option<String>,
        /// True if swap is on.
        computed swap: Option<bool>,
        /// True if /usr/local is read-only while /etc is not, as on an immutable distribution.
        computed read_only_usr: Option<bool>,
        /// Conditions on the host that could prevent a new etcd member from running. They are
        /// checked at plan time.
        computed readiness: Option<PreflightFacts>,
        /// How far the host's clock is ahead of this machine's, in milliseconds, rounded to whole
        /// minutes.
        computed clock_offset_ms: Option<i64>,
        /// True for a directory host, where nothing runs.
        computed staging: Option<bool>,
    }
}

record! {
    /// A distribution.
    pub(crate) struct Os {
        id: Option<String>,
        version: Option<String>,
        name: Option<String>,
    }
}

record! {
    /// The container runtime of a host. All fields are null if there is none.
    pub(crate) struct ContainerRuntime {
        name: Option<String>,
        socket: Option<String>,
        cgroup_driver: Option<String>,
        cri: Option<bool>,
    }
}

record! {
    /// A process that listens on a port, and its systemd service if it has one.
    pub(crate) struct Listener {
        process: String,
        unit: Option<String>,
    }
}

record! {
    /// Conditions that could interfere with a new etcd member or the kubelet that runs it.
    pub(crate) struct PreflightFacts {
        kubernetes_node: Option<bool>,
        kubernetes_files: Option<Vec<String>>,
        manifests: Option<Vec<String>>,
        kubelet_drop_ins: Option<Vec<String>>,
        listeners: Option<BTreeMap<String, Listener>>,
        free_mib: Option<i64>,
    }
}

impl Facts {
    /// Returns the facts of an object's host, or `None` if the object has no host.
    pub fn about(config: &Value) -> Option<Facts> {
        Facts::read(config.attr("host")?).ok()
    }

    /// Returns true for a distribution whose cloud images can lack `kernel-modules-extra`, which
    /// has `br_netfilter` since RHEL 10. Oracle Linux names the packages of its kernel otherwise.
    pub fn has_package_of_extra_modules(&self) -> bool {
        let id = self.os.as_ref().and_then(|os| os.id.as_deref());
        matches!(id, Some("almalinux" | "centos" | "fedora" | "rhel" | "rocky"))
    }

    /// True if the facts are not known until apply.
    pub fn are_unread(&self) -> bool {
        self.hostname.known.is_none()
    }
}
