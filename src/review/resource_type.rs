//! The resource types, for the rules of a summary that depend on them.
//!
//! A misspelled name would compile, and its rule would silently never apply. So this is the only
//! file of a review that has their names.

use quorate_engine::addr::InstanceAddr;

/// The type of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceType {
    ContainerRuntime,
    EtcdCluster,
    EtcdService,
    EtcdStaticPod,
    HostDirectory,
    HostFile,
    HostKernel,
    HostPackage,
    HostSystemUser,
    KubeProxy,
    KubeadmCluster,
    KubeadmExternalEtcd,
    KubeadmJoin,
    KubeadmNode,
    KubeletDropin,
    KubernetesKeyRotation,
    KubernetesManifest,
    KubernetesUser,
    PkiCa,
    PkiCertificate,
    PkiCrl,
    SystemdService,
    TerraformData,
    /// A data source, or a type that exists only in the state.
    Unlisted,
}

impl ResourceType {
    /// Returns the type of an object.
    pub fn of(addr: &InstanceAddr) -> ResourceType {
        ResourceType::named(&addr.block.kind)
    }

    /// Returns the type that a configuration calls `name`.
    pub fn named(name: &str) -> ResourceType {
        match name {
            "container_runtime" => ResourceType::ContainerRuntime,
            "etcd_cluster" => ResourceType::EtcdCluster,
            "etcd_service" => ResourceType::EtcdService,
            "etcd_static_pod" => ResourceType::EtcdStaticPod,
            "host_directory" => ResourceType::HostDirectory,
            "host_file" => ResourceType::HostFile,
            "host_kernel" => ResourceType::HostKernel,
            "host_package" => ResourceType::HostPackage,
            "host_system_user" => ResourceType::HostSystemUser,
            "kube_proxy" => ResourceType::KubeProxy,
            "kubeadm_cluster" => ResourceType::KubeadmCluster,
            "kubeadm_external_etcd" => ResourceType::KubeadmExternalEtcd,
            "kubeadm_join" => ResourceType::KubeadmJoin,
            "kubeadm_node" => ResourceType::KubeadmNode,
            "kubelet_dropin" => ResourceType::KubeletDropin,
            "kubernetes_key_rotation" => ResourceType::KubernetesKeyRotation,
            "kubernetes_manifest" => ResourceType::KubernetesManifest,
            "kubernetes_user" => ResourceType::KubernetesUser,
            "pki_ca" => ResourceType::PkiCa,
            "pki_certificate" => ResourceType::PkiCertificate,
            "pki_crl" => ResourceType::PkiCrl,
            "systemd_service" => ResourceType::SystemdService,
            "terraform_data" => ResourceType::TerraformData,
            _ => ResourceType::Unlisted,
        }
    }

    /// Returns true for the types that configure or run kubeadm.
    pub fn is_kubeadm(self) -> bool {
        use ResourceType::{KubeadmCluster, KubeadmExternalEtcd, KubeadmJoin, KubeadmNode};
        matches!(self, KubeadmCluster | KubeadmExternalEtcd | KubeadmJoin | KubeadmNode)
    }

    /// Returns true for a CA, a certificate or a revocation list.
    pub fn is_pki(self) -> bool {
        matches!(self, ResourceType::PkiCa | ResourceType::PkiCertificate | ResourceType::PkiCrl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_registered_type_is_listed_in_its_family() {
        let mut registry = quorate_operations::registry();
        quorate_engine::provider::terraform_data::register(&mut registry);
        for name in registry.resource_kinds() {
            let listed = ResourceType::named(name);
            assert_ne!(listed, ResourceType::Unlisted, "{name}");
            assert_eq!(listed.is_kubeadm(), name.starts_with("kubeadm_"), "{name}");
            assert_eq!(listed.is_pki(), name.starts_with("pki_"), "{name}");
        }
    }
}
