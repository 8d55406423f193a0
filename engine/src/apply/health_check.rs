//! The last step of an apply: checks the health of each cluster whose hosts were changed.
//!
//! Every step can succeed and still leave the cluster broken. A member that already had no leader
//! and was not changed does not fail the check, so that a degraded cluster can still be maintained.

#![expect(clippy::disallowed_methods, reason = "waits have a timeout")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Coordinator;
use crate::addr::InstanceAddr;
use crate::advice::{Quorate, help};
use crate::diag::Diagnostic;
use crate::event::{Event, IgnoreEvents};
use crate::observe::{ObserveContext, probe_in_place};
use crate::plan::PlannedObject;
use crate::quorum::{
    ClusterCondition, ObservedCluster, ObservedMember, ProbeResult, group_into_clusters,
};
use crate::scope::Goal;
use crate::state::{Entry, Record, Stored};
use crate::value::Value;
use crate::world::timeout::scaled;

/// How long a cluster may take to become healthy after the last change.
const TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// The time between two progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Why a cluster fails the health check.
struct Problem {
    /// The member to attribute the failure to.
    addr: InstanceAddr,
    why: String,
}

impl Coordinator<'_> {
    /// Waits until the affected clusters are healthy. Adds any that stay unhealthy to the outcome.
    ///
    /// Every step can succeed and still leave a cluster broken. A member that was already down and
    /// was not changed does not fail the check, so that a degraded cluster can be maintained.
    pub(super) async fn check_health(&mut self) {
        if self.plan.options.goal == Goal::Destroy {
            return;
        }
        // A failure of this check says that all changes were applied and recorded.
        if self.is_interrupted() || !self.outcome.is_complete() {
            return;
        }
        // The probes take the members' locations from the state, so it must be up to date.
        if !self.flush() {
            return;
        }
        let started = Instant::now();
        let mut last_report = started;
        loop {
            let clusters = self.probe_clusters().await;
            let problems: Vec<Problem> =
                clusters.iter().filter_map(|cluster| self.problem(cluster)).collect();
            let Some(first_problem) = problems.first() else {
                return self.record_passed_check(&clusters).await;
            };
            if started.elapsed() >= scaled(TIMEOUT) || self.is_interrupted() {
                self.outcome.unhealthy =
                    problems.iter().map(|problem| unhealthy(&problem.why)).collect();
                return;
            }
            if last_report.elapsed() >= REPORT_INTERVAL {
                last_report = Instant::now();
                self.run.events.emit(Event::Waiting {
                    addr: first_problem.addr.clone(),
                    why: first_problem.why.clone(),
                    elapsed: started.elapsed(),
                });
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Records what is known only once the clusters have passed: member IDs and revisions.
    async fn record_passed_check(&mut self, clusters: &[ObservedCluster]) {
        let unidentified = self.probe_unidentified().await;
        for cluster in clusters.iter().chain(&unidentified) {
            self.confirm_members(cluster);
        }
        self.record_revisions(clusters);
    }

    /// Probes the remaining members at the locations now in the state. Skips unchanged members
    /// whose hosts were unreachable at plan time.
    async fn probe_clusters(&self) -> Vec<ObservedCluster> {
        let registry = &self.run.inputs.registry;
        let mut members = BTreeMap::new();
        for (addr, at_plan_time) in &self.assumed {
            let Some(attrs) = self.attrs_after_apply(addr, at_plan_time) else { continue };
            let was_unreachable = at_plan_time.probe.is_none();
            if was_unreachable && !self.is_changed(addr) {
                continue;
            }
            let Some(membership) = registry.membership(addr) else { continue };
            if membership.has_api(&attrs) {
                members.insert(addr.clone(), self.as_recorded(addr, attrs));
            }
        }
        self.probe(members).await
    }

    /// Returns a member's attributes, or `None` if it was removed or its record is unreadable.
    fn attrs_after_apply(
        &self,
        addr: &InstanceAddr,
        at_plan_time: &ObservedMember,
    ) -> Option<Value> {
        if let Some(recorded) = self.state.state().objects.get(addr) {
            return recorded.value(addr, &self.run.inputs.registry);
        }
        let was_removed = self.is_planned(addr);
        if was_removed {
            return None;
        }
        // A member that the plan leaves out keeps its old address in the state.
        at_plan_time.existing.clone()
    }

    fn is_planned(&self, addr: &InstanceAddr) -> bool {
        self.plan.objects.iter().any(|object| object.addr == *addr)
    }

    fn is_changed(&self, addr: &InstanceAddr) -> bool {
        let mut objects = self.plan.objects.iter();
        objects.any(|object| object.addr == *addr && !object.change.steps().is_empty())
    }

    /// Returns why a cluster fails the check: it is split, has no quorum, or has a worse member.
    fn problem(&self, cluster: &ObservedCluster) -> Option<Problem> {
        // A problem of the whole cluster is attributed to its first member.
        let first = cluster.members.keys().next()?.clone();
        if matches!(cluster.condition, ClusterCondition::SplitBrain(_)) {
            let why = "the members belong to different clusters".to_owned();
            return Some(Problem { addr: first, why });
        }
        let mut probes = cluster.members.values().filter_map(|member| member.probe.as_ref());
        if !probes.any(ProbeResult::has_leader) {
            let why = format!("the etcd cluster of {first} has no quorum: no member has a leader");
            return Some(Problem { addr: first, why });
        }
        for (addr, member) in &cluster.members {
            if self.is_worse(addr, member) {
                let condition = member.probe.as_ref().map_or("unreachable", ProbeResult::condition);
                return Some(Problem { addr: addr.clone(), why: format!("{addr} is {condition}") });
            }
        }
        None
    }

    /// Returns true if a member is unhealthy now, and the apply may be the cause.
    fn is_worse(&self, addr: &InstanceAddr, member: &ObservedMember) -> bool {
        let before = self.assumed.get(addr).and_then(|assumed| assumed.probe.as_ref());
        let after = member.probe.as_ref();
        if after.is_some_and(is_healthy) {
            return false;
        }
        if before.is_some_and(is_healthy) {
            return true;
        }
        // A member that rejected queries before, as with authentication enabled, only has to stay
        // up.
        let was_up = before.is_some_and(ProbeResult::has_leader);
        if was_up {
            let is_up = after.is_some_and(ProbeResult::has_leader);
            return !is_up;
        }
        // It was down or did not exist, which is not the fault of an apply that left it alone.
        self.is_changed(addr)
    }

    /// Probes the members of the plan whose current IDs are not recorded. An import changes no
    /// host, so the health check does not cover its members.
    async fn probe_unidentified(&self) -> Vec<ObservedCluster> {
        let registry = &self.run.inputs.registry;
        let state = self.state.state();
        let mut members = BTreeMap::new();
        for PlannedObject { addr, .. } in &self.plan.objects {
            let Some(membership) = registry.membership(addr) else { continue };
            let Some(stored) = state.objects.get(addr) else { continue };
            if state.has_current_ids(addr) || self.assumed.contains_key(addr) {
                continue;
            }
            let Some(attrs) = stored.value(addr, registry) else { continue };
            if membership.has_api(&attrs) {
                members.insert(addr.clone(), self.as_recorded(addr, attrs));
            }
        }
        self.probe(members).await
    }

    fn as_recorded(&self, addr: &InstanceAddr, attrs: Value) -> ObservedMember {
        let recorded = self.state.state().recorded_member(addr);
        ObservedMember { existing: Some(attrs.clone()), configured: Some(attrs), ..recorded }
    }

    async fn probe(
        &self,
        mut members: BTreeMap<InstanceAddr, ObservedMember>,
    ) -> Vec<ObservedCluster> {
        let context =
            ObserveContext { look: &*self.run.world, env: &*self.run.env, events: &IgnoreEvents };
        probe_in_place(self.run.inputs, context, &mut members).await;
        group_into_clusters(&members, &self.run.inputs.registry)
    }

    /// Stores health check results in the objects that depend on a cluster. With the revision, a
    /// later plan can detect that data was lost. An object that cannot be read or stored keeps its
    /// previous entry, which does not fail the apply.
    fn record_revisions(&mut self, clusters: &[ObservedCluster]) {
        let registry = &self.run.inputs.registry;
        for cluster in clusters {
            let member_blocks: BTreeSet<_> =
                cluster.members.keys().map(InstanceAddr::config).collect();
            for (addr, stored) in &self.state.state().objects {
                if stored.depends_on.is_disjoint(&member_blocks) {
                    continue;
                }
                let Some(resource) = registry.find_resource(&addr.block.kind) else { continue };
                let Some(attrs) = stored.value(addr, registry) else { continue };
                let Some(kind) = resource.whole_cluster() else { continue };
                let Some(updated) = kind.after_health_check(&attrs, cluster) else { continue };
                let Ok(record) = Record::new(&updated, resource.schema().ty(), &*self.run.env)
                else {
                    continue;
                };
                let object = Box::new(Stored { record, ..stored.clone() });
                self.entries.push(Entry::Became { addr: addr.clone(), object });
            }
        }
    }
}

fn is_healthy(probe: &ProbeResult) -> bool {
    matches!(probe, ProbeResult::Responding(view) if view.is_healthy)
}

fn unhealthy(why: &str) -> Diagnostic {
    let detail = format!("All changes were applied and are recorded in the state, but {why}.");
    Diagnostic::external("etcd cluster health check failed", detail).help(help!(
        "Run `{}` to see the condition of each member. Keep all data directories.",
        Quorate::Status
    ))
}
