//! What a worker reports that cannot be true of a healthy one. A plan leaves such a worker out, or
//! refuses an upgrade because of it, so `status` must not show it as fine.

use quorate_engine::world::{Look, Query, Reply};

use super::{Kubernetes, ReportedNode};
use crate::host::facts::Facts;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::observe::health::PartReadiness;
use crate::kubeadm::spec::version::MAX_KUBELET_LAG;

impl Kubernetes {
    /// Returns the names of the workers whose reports are implausible, each with the reason.
    pub fn implausible_workers(&self) -> Vec<(&str, String)> {
        let mut found = Vec::new();
        for worker in self.nodes.iter().filter(|node| !node.is_control_plane) {
            let reasons = [self.borrowed_id(worker), self.unsupported_kubelet(worker)];
            found.extend(reasons.into_iter().flatten().map(|why| (worker.name.as_str(), why)));
        }
        found
    }

    fn borrowed_id(&self, worker: &ReportedNode) -> Option<String> {
        let id = worker.report.as_ref().ok()?.machine_id.as_deref()?;
        let owners = self.machines.iter().filter(|machine| *machine.id == *id);
        let owners: Vec<&str> = owners.filter_map(|machine| machine.name()).collect();
        if owners.contains(&&*worker.host.name) {
            return None;
        }
        Some(format!("the machine ID of {}", owners.first()?))
    }

    /// (kubernetes.io: "Version Skew Policy", "kubelet")
    fn unsupported_kubelet(&self, worker: &ReportedNode) -> Option<String> {
        let object = self.object_of(worker)?;
        // A kubelet that is not ready has a finding, and may not have reported yet.
        if object.readiness != PartReadiness::Ready {
            return None;
        }
        let reports = self.nodes.iter().filter_map(|node| node.report.as_ref().ok());
        let newest = reports.filter_map(|report| minor_of(report.version.as_deref()?)).max()?;
        let supported = newest.saturating_sub(MAX_KUBELET_LAG)..=newest;
        match object.version.as_deref().and_then(minor_of) {
            Some(minor) if supported.contains(&minor) => None,
            _ => Some(format!("a kubelet version that Kubernetes 1.{newest} does not support")),
        }
    }
}

impl ReportedNode {
    /// Adds the machine ID to the report of a worker.
    pub(super) async fn query_machine_id(&mut self, look: &dyn Look) {
        let Ok(report) = &mut self.report else { return };
        if self.is_control_plane {
            return;
        }
        if let Ok([Reply::Value(facts)]) = look.ask(&self.host, vec![Query::Facts]).await.as_deref()
        {
            report.machine_id = Facts::read(facts).ok().and_then(|facts| facts.machine_id);
        }
    }
}
