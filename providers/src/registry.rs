//! The registry of all resource and data source types.

use std::sync::Arc;

use quorate_engine::diag::{Diagnostic, Severity};
use quorate_engine::plan::ScheduledPlan;
use quorate_engine::provider::Registry;

use crate::downloads::{Product, ReleaseData};
use crate::etcd::spec::lint;
use crate::etcd::{EtcdCluster, EtcdService, EtcdStaticPod, revocations, safeguards};
use crate::kubeadm::{
    KubeProxy, KubeadmCluster, KubeadmExternalEtcd, KubeadmJoin, KubeadmNode,
    KubernetesKeyRotation, KubernetesManifest, KubernetesUser, RollingMachines,
};
use crate::kubelet::KubeletDropin;
use crate::pki::{PkiCa, PkiCertificate, PkiCrl};
use crate::state_recipients::StateRecipients;
use crate::{etcd, host, kubeadm, waits};

/// Lists every resource type and data source type, with the verifier. Commands use
/// `quorate_operations::registry`, which adds the checks that query hosts.
pub fn resource_types() -> Registry {
    let mut registry = Registry::default();
    for product in Product::ALL {
        registry.data_source(Arc::new(ReleaseData::new(product, Arc::default())));
    }
    registry
        .data_source(Arc::new(host::data::HostData))
        .data_source(Arc::new(StateRecipients::default()))
        .resource(Arc::new(host::file::HostFile))
        .resource(Arc::new(host::directory::HostDirectory))
        .resource(Arc::new(host::kernel::HostKernel))
        .resource(Arc::new(host::package::HostPackage { lint: lint::package }))
        .resource(Arc::new(host::runtime::ContainerRuntime))
        .resource(Arc::new(host::system_user::HostSystemUser))
        .resource(Arc::new(host::unit::SystemdService))
        .resource(Arc::new(PkiCa))
        .resource(Arc::new(PkiCertificate::default()))
        .resource(Arc::new(PkiCrl))
        .resource(Arc::new(KubeletDropin))
        .resource(Arc::new(EtcdStaticPod::default()))
        .resource(Arc::new(EtcdService::default()))
        .resource(Arc::new(EtcdCluster::default()))
        .resource(Arc::new(KubeadmExternalEtcd))
        .resource(Arc::new(KubeadmCluster))
        .resource(Arc::new(KubeadmJoin))
        .resource(Arc::new(KubeadmNode))
        .resource(Arc::new(KubeProxy))
        .resource(Arc::new(KubernetesManifest))
        .resource(Arc::new(KubernetesKeyRotation))
        .resource(Arc::new(KubernetesUser))
        .machines(Arc::new(RollingMachines))
        .conditions(waits::CONDITIONS)
        .revoker(revocations)
        .verifier(verify, safeguards);
    registry
}

/// Verifies a plan against the invariants of the members, and then against those of the nodes.
fn verify(plan: &ScheduledPlan<'_>) -> Vec<Diagnostic> {
    let mut findings = etcd::verify(plan);
    // A plan that is refused with a next step need not be safe for the nodes.
    if findings.iter().all(|finding| finding.severity != Severity::Error) {
        findings.extend(kubeadm::safety::verify(plan));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_unique_and_documented() {
        let registry = resource_types();
        for kind in registry.resource_kinds() {
            let schema = registry.find_resource(kind).unwrap().schema();
            let mut names: Vec<_> = schema.attrs.iter().map(|attr| attr.name).collect();
            names.sort_unstable();
            let count = names.len();
            names.dedup();
            assert_eq!(names.len(), count, "{kind}");
            for attr in &schema.attrs {
                assert!(attr.doc.ends_with('.'), "{kind}.{}", attr.name);
            }
        }
    }
}
