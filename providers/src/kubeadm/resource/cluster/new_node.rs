//! Derives what a new node needs from the settings of its cluster.

use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use super::ControlPlaneAttrs;
use crate::kubeadm::commands::node::Options;
use crate::kubeadm::resource::readiness::{
    BinarySource, DEFAULT_REPOSITORY, NewNode, WaivableCheck,
};
use crate::kubeadm::spec::declared::Declared;

impl NewNode {
    /// Returns the node `name` of a `kubeadm_cluster` that runs `cluster_version`.
    ///
    /// # Errors
    /// Fails if its settings are unknown or invalid.
    pub fn of(
        cluster: &Value,
        name: &str,
        cluster_version: Option<String>,
    ) -> Result<NewNode, Refusal> {
        let nodes = ControlPlaneAttrs::of(cluster).nodes().unwrap_or_default();
        let is_control_plane = nodes.contains_key(name);
        let binaries = match ControlPlaneAttrs::of(cluster).kubernetes_version() {
            Some(version) => BinarySource::Quorate(version),
            None if is_control_plane => BinarySource::Operator { cluster_version },
            // A worker may be older than the control plane.
            None => BinarySource::Operator { cluster_version: None },
        };
        let options = Options::read(cluster)?;
        let declared = Declared::known(cluster)?;
        let kubelet = declared.kubelet_fields();
        let is_off = |field: &str| kubelet.get(field).is_some_and(|value| value == "false");
        let mut addresses = nodes.values().filter_map(|node| node.address.as_ref());
        let waivers = [
            // The runtime may be one that Quorate does not detect.
            (WaivableCheck::Runtime, Options::of(cluster).cri_socket().is_some()),
            (WaivableCheck::Runtime, options.ignores("CRI")),
            (WaivableCheck::Cpus, options.ignores("NumCPU")),
            (WaivableCheck::Memory, options.ignores("Mem")),
            (WaivableCheck::Swap, is_off("failSwapOn")),
            (WaivableCheck::CgroupsOfKubelet, is_off("failCgroupV1")),
            // kubeadm does not read that setting (k8s.io/system-validators: `CgroupsValidator`).
            (WaivableCheck::CgroupsOfKubeadm, options.ignores("SystemVerification")),
            (
                WaivableCheck::Forwarding,
                options.ignores("FileContent--proc-sys-net-ipv4-ip_forward"),
            ),
            // Whether kubeadm needs it with IPv6 depends on its version and on the subnets.
            (WaivableCheck::Forwarding, addresses.any(|address| address.contains(':'))),
            (WaivableCheck::Port, options.ignores("Port-6443")),
            (WaivableCheck::EtcdVersion, options.ignores("ExternalEtcdVersion")),
        ];
        let waived = waivers.into_iter().filter(|(_, is_waived)| *is_waived);
        let repository = declared.cluster_fields().remove("imageRepository");
        Ok(NewNode {
            is_control_plane,
            address: nodes.get(name).and_then(|node| node.address.clone()),
            image_repository: repository.unwrap_or_else(|| DEFAULT_REPOSITORY.to_owned()),
            has_own_files: false,
            confirmed_cas: ControlPlaneAttrs::of(cluster)
                .existing_ca_fingerprints()
                .unwrap_or_default(),
            binaries,
            waived: waived.map(|(check, _)| check).collect(),
        })
    }
}
