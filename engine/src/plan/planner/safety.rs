//! Passes the finished plan to the provider's safety verifier.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use super::Planning;
use super::members::ClustersByMember;
use crate::addr::InstanceAddr;
use crate::config_graph::ConfigGraph;
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::plan::{
    Change, Job, PlannedObject, Safeguards, ScheduledObject, ScheduledPlan, Targeting, schedule,
};
use crate::quorum::{ObservedCluster, ObservedMember, ProbeResult, group_into_clusters};
use crate::resource::Registry;
use crate::state::State;
use crate::value::Value;
use crate::world::Host;

/// What a plan was made from.
pub(super) struct Scope<'a> {
    pub inputs: &'a Inputs,
    pub config_graph: &'a ConfigGraph,
    /// The state as it was read.
    pub recorded: &'a State,
    /// The state after all moves and renames.
    pub state: &'a State,
    /// The objects that the plan covers.
    pub visited: &'a FxHashSet<InstanceAddr>,
    pub targeting: &'a Targeting,
}

impl Scope<'_> {
    /// Returns the verifier's errors and warnings, and the safeguards.
    pub fn verify(
        &self,
        planning: &Planning,
        clusters: &ClustersByMember,
    ) -> (Vec<Diagnostic>, Safeguards) {
        let Scope { inputs, config_graph, recorded, state, visited, targeting } = self;
        let registry = &inputs.registry;
        let Some((verifier, safeguarder)) = registry.verifier.filter(|_| !planning.plan.is_no_op())
        else {
            return Default::default();
        };
        let skipped = state.objects.iter().filter(|(addr, _)| !visited.contains(*addr));
        let skipped =
            skipped.filter_map(|(addr, stored)| Some((addr, stored.value(addr, registry)?)));
        let skipped: Vec<(&InstanceAddr, Value)> = skipped.collect();
        let planned = planning.plan.objects.iter().enumerate();
        // The objects of a lost host belong to no cluster, although its name may have passed on.
        let planned = planned.filter(|(_, object)| !object.addr.is_on_lost_host());
        let planned = planned.map(|(index, object)| ScheduledObject::planned(index, object));
        let unchanged =
            skipped.iter().map(|(addr, object)| ScheduledObject::unchanged(addr, object));
        let mut objects: Vec<_> = planned.chain(unchanged).collect();
        for object in &mut objects {
            object.before = object.before.or_else(|| unfinished_member(clusters, object.addr));
            object
                .depends_on
                .extend(state.objects.get(object.addr).iter().flat_map(|of| &*of.depends_on));
        }
        let jobs = LazyCell::new(|| {
            let graph = schedule(planning, config_graph, &inputs.config, recorded).ok()?.graph;
            let nodes: FxHashMap<Job, usize> =
                (0..graph.len()).map(|at| (*graph.get(at), at)).collect();
            Some((graph, nodes))
        });
        // A plan that cannot be scheduled is never applied, and the caller reports why.
        let precedes = |first, then| {
            let Some((graph, nodes)) = &*jobs else { return true };
            nodes
                .get(&then)
                .zip(nodes.get(&first))
                .is_some_and(|(job, on)| graph.depends_on(*job, *on))
        };
        let clusters = all_clusters(&objects, clusters, state, registry);
        let is_lost = &|host: &Host| targeting.is_lost(host);
        let plan =
            ScheduledPlan { objects, clusters, precedes: &precedes, is_lost, now: inputs.now };
        (verifier(&plan), safeguarder(&plan))
    }
}

/// Returns the recorded attributes of a member that votes although its creation was interrupted.
fn unfinished_member<'c>(clusters: &'c ClustersByMember, addr: &InstanceAddr) -> Option<&'c Value> {
    let member = clusters.get(addr)?.members.get(addr)?;
    member.recorded.as_ref().filter(|_| member.probe.as_ref().is_some_and(ProbeResult::has_leader))
}

/// Returns the probed clusters, and those that the remaining member objects form.
fn all_clusters(
    objects: &[ScheduledObject<'_>],
    probed: &ClustersByMember,
    state: &State,
    registry: &Registry,
) -> Vec<Arc<ObservedCluster>> {
    let members = objects.iter().filter(|object| registry.membership(object.addr).is_some());
    let unprobed = members.filter(|object| !probed.contains_key(object.addr)).map(|object| {
        let (stored, desired) = (object.before.cloned(), object.after.cloned());
        (
            object.addr.clone(),
            ObservedMember {
                existing: stored,
                configured: desired,
                ..state.recorded_member(object.addr)
            },
        )
    });
    let unprobed = group_into_clusters(&unprobed.collect(), &|addr| registry.membership(addr));
    let probed: BTreeMap<_, _> =
        probed.values().map(|one| (one.members.keys().next(), one)).collect();
    probed.into_values().cloned().chain(unprobed.into_iter().map(Arc::new)).collect()
}

impl<'a> ScheduledObject<'a> {
    fn planned(
        index: usize,
        PlannedObject { addr, change, importing, .. }: &'a PlannedObject,
    ) -> Self {
        let destroy = match change {
            Change::Replace { destroy, .. } => Some((Job::Remove(index), &**destroy)),
            Change::Delete { steps, .. } => Some((Job::Object(index), &**steps)),
            _ => None,
        };
        let apply = change.planned().map(|planned| (Job::Object(index), &*planned.steps));
        let [destroy, apply] = [destroy, apply].map(|job| job.filter(|job| !job.1.is_empty()));
        let (after, member_changes) = (change.after(), change.member_changes());
        let (is_imported, object) = (importing.is_some(), Self::unchanged(addr, change.before()));
        Self { after, destroy, apply, member_changes, is_planned: true, is_imported, ..object }
    }
}
