//! Asks a node that does not work for the usual reasons why a kubelet runs no pods.
//!
//! These lead "Troubleshooting kubeadm" and the issues of kubeadm: swap that has come back after a
//! reboot, an expired client certificate, a container runtime that is stopped or has no CRI, a
//! missing configuration file, and a flag that an upgraded kubelet no longer has. Each is a fact of
//! the host, which a restart checks too. No log line is interpreted.

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::StartRequirement::{KubeletStarts, RuntimeRuns};
use quorate_engine::world::{Look, Query, Reply, Requirement};

use super::ReportedNode;
use crate::host::startup::{self, Obstacle, Prevents, StartNeed};
use crate::kubeadm::observe::health::NodePart;
use crate::kubeadm::spec::paths::{KUBELET, MANIFEST};
use crate::kubelet::failure_log::plain;

impl ReportedNode {
    /// Fills in the `causes` of its report, if its kubelet is down or its Node is not ready.
    pub(super) async fn query_causes(&mut self, look: &dyn Look) {
        if self.failure(NodePart::Kubelet).is_none() && self.failure(NodePart::Node).is_none() {
            return;
        }
        let mut needs = vec![Prevents::AnyStart.unless(RuntimeRuns)];
        // After a failed join, the kubeconfig is missing because the kubelet exits, and not the
        // other way around.
        let has_failed_join = !self.is_set_up() && self.failure(NodePart::Kubelet).is_some();
        // What a kubelet needs in order to start says nothing about one that runs.
        if !self.works(NodePart::Kubelet) && !has_failed_join {
            needs.push(Prevents::AnyStart.unless(KubeletStarts(MANIFEST.to_owned())));
            needs.extend(startup::needs_of_unit(KUBELET, Prevents::AnyStart));
        }
        let query = |need: &StartNeed| Query::Unmet(Requirement::Start(need.requirement.clone()));
        let Ok(replies) = look.ask(&self.host, needs.iter().map(query).collect()).await else {
            return;
        };
        let Ok(report) = &mut self.report else { return };
        for (need, reply) in needs.into_iter().zip(replies) {
            if let Reply::Value(reason) = reply {
                let reason = plain(reason.as_str().unwrap_or_default());
                report.causes.push(Obstacle { need, reason });
            }
        }
    }

    /// Describes the proven reasons why it runs no pods, and how to remove them.
    pub fn describe_causes(&self) -> Option<Diagnostic> {
        let causes = &self.report.as_ref().ok()?.causes;
        if causes.is_empty() {
            return None;
        }
        let lead = format!("The host of {} has these faults:", self.name);
        Some(startup::list_obstacles("Kubelet cannot run pods", &lead, causes))
    }
}
