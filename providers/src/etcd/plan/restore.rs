//! Plans the member that a restore starts, and a member on the host of a former member.

use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::quorum::{ClusterCondition, ObservedCluster};
use quorate_engine::value::Value;

use super::{MemberPlan, create_and_start, keep_existing_config, plain};
use crate::etcd::plan::decision_table::Case;
use crate::etcd::topology::probe;
use crate::etcd_api::Endpoints;
use crate::etcd_api::membership::Change;
use crate::host::files;

/// Returns the member that may run on a planned member's host until a restore stops it.
pub(super) fn previous_member<'r>(
    request: &PlanRequest<'_>,
    cluster: &'r ObservedCluster,
) -> Option<&'r Value> {
    if cluster.condition != ClusterCondition::Restoring {
        return None;
    }
    let mut recorded = cluster.members.values().filter_map(|member| member.recorded.as_ref());
    recorded.find(|member| !files::is_moved(member, request.proposed))
}

impl MemberPlan<'_> {
    /// Joins as a new member on a host whose former member an earlier job has retired.
    pub(super) fn reuse_host(self) -> Result<Planned, Refusal> {
        // The new member may have other directories than the former one.
        let set_aside = self.set_aside_mounted_data();
        let request = PlanRequest { found: None, in_flight: true, ..*self.request };
        let mut planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Join, None)?;
        planned.steps.splice(0..0, set_aside);
        Ok(planned)
    }

    /// Starts the only member of a restored cluster, and waits until it accepts writes.
    ///
    /// `quorate restore` moves the restored data into place before it applies these steps. It plans
    /// every member this way for its preview, but applies only one. The others join later.
    pub(super) fn restore(mut self) -> Result<Planned, Refusal> {
        keep_existing_config::check_not_new(self.request)?;
        self.member.initial_cluster.retain(|peer| peer.name == self.member.name);
        // If the member loses its data later, it must not bootstrap a new cluster from its flags.
        self.member.guard();
        let texts = self.runner.render(&self.member, self.wanted)?;
        let after = self.planned_object(&texts);
        let mut planned = create_and_start(
            self.runner,
            self.request,
            self.host,
            &after,
            self.startup_files,
            plain(&texts),
        )?;
        let endpoint = Endpoints {
            host: self.host.clone(),
            credentials: probe::credentials(&after),
            urls: [self.member.client_url()].into(),
        };
        planned.steps.extend([
            self.probe(None)?.until_responding(),
            // The alarms in the snapshot name members that no longer exist.
            endpoint.step(Change::DisarmInheritedAlarms),
            self.probe(None)?.until_healthy(),
        ]);
        Ok(planned)
    }
}
