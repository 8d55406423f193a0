//! Passes the finished plan to the provider's safety verifier.

use std::cell::{LazyCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use super::members::ClustersByMember;
use super::{Planning, Source};
use crate::addr::InstanceAddr;
use crate::advice::help;
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostic, NextStep};
use crate::evaluation::Inputs;
use crate::plan::{
    Change, Drift, Job, Plan, PlannedObject, Safeguards, ScheduledObject, ScheduledPlan, schedule,
};
use crate::provider::revocations::{RecordedCertificates, Revocations};
use crate::quorum::{ObservedCluster, ProbeResult};
use crate::scope::Targeting;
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
    /// What the machines that the plan disrupts have reported.
    pub survey: Option<&'a serde_json::Value>,
}

/// What the provider says about a finished plan.
#[derive(Default)]
pub(super) struct Verified {
    /// The verifier's errors and warnings. An error refuses the plan.
    pub findings: Vec<Diagnostic>,
    /// The steps that run before the first change and after the last, such as a snapshot.
    pub safeguards: Safeguards,
    pub revocations: Revocations,
}

impl Scope<'_> {
    /// Verifies a plan, and returns its safeguards and its revocations.
    ///
    /// The rules are the provider's. This gives it all objects and clusters, and tells it which
    /// jobs the schedule orders before which others.
    pub fn verify(&self, planning: &Planning, clusters: &ClustersByMember) -> Verified {
        let Scope { inputs, config_graph, recorded, state, visited, targeting, survey } = self;
        let registry = &inputs.registry;
        let Some((verifier, safeguarder)) = registry.verifier else { return Verified::default() };
        if planning.plan.keeps_objects_and_outputs() {
            return Verified::default();
        }
        let mut skipped: Vec<(&InstanceAddr, Value)> = Vec::new();
        for (addr, stored) in state.objects.iter().filter(|(addr, _)| !visited.contains(*addr)) {
            if let Some(attrs) = stored.value(addr, registry) {
                skipped.push((addr, attrs));
            }
        }
        let mut objects = Vec::new();
        for (index, object) in planning.plan.objects.iter().enumerate() {
            // A lost host's objects belong to no cluster, although its name may have passed on.
            if !object.addr.is_on_lost_host() {
                objects.push(ScheduledObject::planned(index, object, &planning.sources[index]));
            }
        }
        // The plan can break an object that it does not cover, so the verifier must see it too.
        for (addr, attrs) in &skipped {
            objects.push(ScheduledObject::unchanged(addr, attrs));
        }
        for object in &mut objects {
            // A member whose creation was interrupted is planned as new, but may already vote.
            if object.before.is_none() {
                object.before = unfinished_member(clusters, object.addr);
            }
            if let Some(stored) = state.objects.get(object.addr) {
                object.depends_on.extend(stored.depends_on.iter());
            }
        }
        let jobs = LazyCell::new(|| {
            let graph = schedule(planning, config_graph, &inputs.config, recorded).ok()?.graph;
            let nodes: FxHashMap<Job, usize> =
                (0..graph.len()).map(|node| (*graph.get(node), node)).collect();
            Some((graph, nodes))
        });
        // The verifier of nodes compares all pairs of their jobs.
        let awaited: RefCell<FxHashMap<usize, Vec<bool>>> = RefCell::default();
        let precedes = |earlier: Job, later: Job| {
            // A plan that cannot be scheduled is never applied, and the caller reports why.
            let Some((graph, nodes)) = &*jobs else { return true };
            let Some(earlier) = nodes.get(&earlier) else { return false };
            let Some(later) = nodes.get(&later) else { return false };
            let mut awaited = awaited.borrow_mut();
            awaited.entry(*later).or_insert_with(|| graph.awaited_by(*later))[*earlier]
        };
        let clusters = distinct(clusters);
        let is_lost = &|host: &Host| targeting.is_lost(host);
        let mut plan = ScheduledPlan {
            objects,
            clusters,
            precedes: &precedes,
            is_lost,
            disruptions: &planning.plan.disruptions,
            survey: *survey,
            revocations: Revocations::default(),
            is_part_of_restore: planning.plan.options.is_part_of_restore,
            now: inputs.now,
        };
        if let Some(revoker) = registry.revoker {
            plan.revocations = revoker(&plan, &self.recorded_certificates(&planning.plan));
        }
        let findings = verifier(&plan).into_iter();
        let findings = findings.map(|finding| with_replace_command(finding, &planning.plan));
        let mut safeguards = safeguarder(&plan);
        if self.has_remote_state() {
            safeguards.local_backups.clear();
        }
        Verified { findings: findings.collect(), safeguards, revocations: plan.revocations }
    }

    fn recorded_certificates<'s>(&'s self, plan: &'s Plan) -> RecordedCertificates<'s> {
        let mut vanished = BTreeMap::new();
        for PlannedObject { addr, change, drift, .. } in &plan.objects {
            let is_gone = matches!(drift, Some(Drift::Gone { .. }))
                || matches!(change, Change::Delete { before: None, .. });
            if is_gone
                && let Some(stored) = self.state.objects.get(addr)
                && let Some(object) = stored.value(addr, &self.inputs.registry)
            {
                vanished.insert(addr, object);
            }
        }
        let State { certificates: issued, revocations, .. } = self.state;
        RecordedCertificates { issued, revocations, vanished }
    }

    /// Returns true if the configuration keeps its state on a server.
    pub fn has_remote_state(&self) -> bool {
        let backend = self.inputs.config.settings.backend.as_ref();
        backend.is_some_and(|block| block.label.as_deref() != Some("local"))
    }
}

/// Adds the command to a finding that advises `-replace`. The verifier cannot write it, because it
/// does not see the options of the plan.
fn with_replace_command(finding: Diagnostic, plan: &Plan) -> Diagnostic {
    let Some(NextStep::Replace { members }) = finding.next_step() else { return finding };
    let planned: FxHashSet<String> =
        plan.objects.iter().map(|object| object.addr.to_string()).collect();
    let are_planned = members.iter().all(|member| planned.contains(member));
    let command = plan.options.command_to_replace(members, are_planned);
    let replaced = plan.options.replace_and(members.clone());
    let advice = finding.help.clone().unwrap_or_default();
    let help = help!("{} Run:\n  {}", advice, command);
    finding.help(help).next(NextStep::Replace { members: replaced })
}

/// Returns the recorded attributes of a member that votes although its creation was interrupted.
fn unfinished_member<'c>(clusters: &'c ClustersByMember, addr: &InstanceAddr) -> Option<&'c Value> {
    let member = clusters.get(addr)?.members.get(addr)?;
    let is_up = member.probe.as_ref().is_some_and(ProbeResult::has_leader);
    if is_up { member.recorded.as_ref() } else { None }
}

/// Returns each cluster once, in the order of their first members.
fn distinct(clusters: &ClustersByMember) -> Vec<Arc<ObservedCluster>> {
    let by_first_member: BTreeMap<_, _> =
        clusters.values().map(|cluster| (cluster.members.keys().next(), cluster)).collect();
    by_first_member.into_values().cloned().collect()
}

impl<'a> ScheduledObject<'a> {
    fn planned(index: usize, object: &'a PlannedObject, source: &Source) -> Self {
        let change = &object.change;
        let apply = change.planned().map(|planned| (Job::Object(index), &*planned.steps));
        let early_jobs = source.early_jobs.iter().enumerate();
        let early_jobs = early_jobs.map(|(part, job)| (Job::Early(index, part), job.steps.len()));
        Self {
            early_jobs: early_jobs.collect(),
            after: change.after(),
            destroy: change.destroy_job(index),
            apply: apply.filter(|(_, steps)| !steps.is_empty()),
            member_changes: change.member_changes(),
            is_planned: true,
            is_imported: object.importing.is_some(),
            is_resumed: object.is_resumed,
            ..Self::unchanged(&object.addr, change.before())
        }
    }
}
