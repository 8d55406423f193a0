//! Plans the member that a restore starts, and a member on the host of a former member.

use quorate_engine::quorum::ClusterCondition;
use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;

use super::{MemberPlan, create_and_start, keep_existing_config, plain};
use crate::etcd::plan::decision_table::Case;
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::etcd_api::Endpoints;
use crate::etcd_api::membership::Change;
use crate::host::files;

/// Returns the member that may run on a planned member's host until a restore stops it.
pub(super) fn previous_member<'r>(request: &PlanRequest<'r>) -> Option<&'r Value> {
    let cluster = request.cluster.filter(|of| of.condition == ClusterCondition::Restoring)?;
    let mut recorded = cluster.members.values().filter_map(|member| member.recorded.as_ref());
    recorded.find(|member| !files::is_moved(member, request.proposed))
}

impl MemberPlan<'_> {
    /// Stops the former member, sets its data aside, and joins as a new member.
    pub(super) fn reuse_host(self) -> Result<Planned, Refusal> {
        let stop = self.runner.stop(self.wanted, self.host)?;
        let set_aside = self.set_aside_mounted_data();
        let name = self.member.name.clone();
        let request = PlanRequest { found: None, in_flight: true, ..*self.request };
        let mut planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Join, None)?;
        let metrics = probe::ask_for_metrics(&planned.after);
        let gate = Vec::from_iter(metrics.map(|ask| wait::only_without_quorum(&name, ask)));
        planned.steps.splice(0..0, [gate, stop, set_aside].concat());
        Ok(planned)
    }

    /// Starts the only member of a restored cluster, and waits until it accepts writes.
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
            self.parts,
            plain(&texts),
        )?;
        let (host, credentials) = (self.host.clone(), probe::credentials(&after));
        let own = Endpoints { host, credentials, urls: [self.member.client_url()].into() };
        planned.steps.extend([
            self.probe(None)?.until_responding(),
            own.step(Change::DisarmInheritedAlarms),
            self.probe(None)?.until_healthy(),
        ]);
        Ok(planned)
    }
}
