//! The last step of an apply: checks the health of each cluster whose hosts were changed.

#![expect(clippy::disallowed_methods, reason = "waits have a timeout")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Coordinator, Stop};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::event::{Event, IgnoreEvents};
use crate::observe::{ObserveContext, probe_in_place};
use crate::plan::{Goal, PlannedObject};
use crate::quorum::{
    ClusterCondition, ObservedCluster, ObservedMember, ProbeResult, group_into_clusters,
};
use crate::state::{Entry, Record, Stored};
use crate::timeout::scaled;
use crate::value::Value;

/// How long a cluster may take to become healthy after the last change.
const TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

impl Coordinator<'_> {
    /// Waits until the affected clusters are healthy. Adds any that stay unhealthy to the outcome.
    pub(super) async fn check_health(&mut self) {
        let is_running = *self.run.stop.borrow() == Stop::Run;
        if self.plan.options.goal == Goal::Destroy
            || !is_running
            || !self.outcome.is_complete()
            || !self.flush()
        {
            return;
        }
        let (started, mut reported) = (Instant::now(), Instant::now());
        loop {
            let clusters = self.probe_clusters().await;
            let problems: Vec<_> = clusters.iter().filter_map(|one| self.problem(one)).collect();
            let Some((addr, why)) = problems.first().cloned() else {
                let unidentified = self.probe_unidentified().await;
                for cluster in clusters.iter().chain(&unidentified) {
                    self.confirm_members(cluster);
                }
                return self.record_revisions(&clusters);
            };
            if started.elapsed() >= scaled(TIMEOUT) || *self.run.stop.borrow() != Stop::Run {
                self.outcome.unhealthy = problems.iter().map(|(_, why)| unhealthy(why)).collect();
                return;
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                self.run.events.emit(Event::Waiting { addr, why, elapsed: started.elapsed() });
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Probes the remaining members at the locations now in the state. Skips unchanged members
    /// whose hosts were unreachable at plan time.
    async fn probe_clusters(&self) -> Vec<ObservedCluster> {
        let (registry, objects) = (&self.run.inputs.registry, &self.state.state().objects);
        let member = |(addr, before): (&InstanceAddr, &ObservedMember)| {
            // A member that the plan leaves out keeps its old address in the state.
            let untouched = || before.existing.clone().filter(|_| !self.is_planned(addr));
            let attrs =
                objects.get(addr).map_or_else(untouched, |now| now.value(addr, registry))?;
            let is_checked = (before.probe.is_some() || self.is_changed(addr))
                && registry.membership(addr)?.has_api(&attrs);
            is_checked.then(|| (addr.clone(), self.as_recorded(addr, attrs)))
        };
        self.probe(self.assumed.iter().filter_map(member).collect()).await
    }

    fn is_planned(&self, addr: &InstanceAddr) -> bool {
        self.plan.objects.iter().any(|object| object.addr == *addr)
    }

    fn is_changed(&self, addr: &InstanceAddr) -> bool {
        let mut objects = self.plan.objects.iter();
        objects.any(|object| object.addr == *addr && !object.change.steps().is_empty())
    }

    /// Returns the member to attribute a failed health check to, and the reason for the failure.
    fn problem(&self, cluster: &ObservedCluster) -> Option<(InstanceAddr, String)> {
        let first = cluster.members.keys().next()?.clone();
        if matches!(cluster.condition, ClusterCondition::SplitBrain(_)) {
            return Some((first, "the members belong to different clusters".to_owned()));
        }
        let mut probes = cluster.members.values().filter_map(|member| member.probe.as_ref());
        if !probes.any(ProbeResult::has_leader) {
            let why = format!("the cluster of {first} has no quorum: no member has a leader");
            return Some((first, why));
        }
        let mut members = cluster.members.iter();
        let (addr, member) = members.find(|(addr, member)| self.is_worse(addr, member))?;
        let condition = member.probe.as_ref().map_or("unreachable", ProbeResult::condition);
        Some((addr.clone(), format!("{addr} is {condition}")))
    }

    /// Returns true if a member is unhealthy now, and either was healthy before or was changed.
    fn is_worse(&self, addr: &InstanceAddr, now: &ObservedMember) -> bool {
        let before = self.assumed.get(addr).and_then(|member| member.probe.as_ref());
        let holds = |test: fn(&ProbeResult) -> bool| {
            (before.is_some_and(test), now.probe.as_ref().is_some_and(test))
        };
        let is_healthy = |of: &_| matches!(of, ProbeResult::Responding(view) if view.is_healthy);
        match (holds(is_healthy), holds(ProbeResult::has_leader)) {
            ((_, true), _) => false,
            ((true, false), _) | (_, (true, false)) => true,
            // A member that rejected queries before, as with authentication enabled, is healthy if
            // it still has a leader.
            (_, (true, true)) => false,
            (_, (false, _)) => self.is_changed(addr),
        }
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
        group_into_clusters(&members, &|addr| self.run.inputs.registry.membership(addr))
    }

    /// Stores health check results, such as the revision, in the objects that depend on a cluster.
    fn record_revisions(&mut self, clusters: &[ObservedCluster]) {
        let registry = &self.run.inputs.registry;
        for cluster in clusters {
            let blocks: BTreeSet<_> = cluster.members.keys().map(InstanceAddr::config).collect();
            let objects = self.state.state().objects.iter();
            let users = objects.filter(|(_, stored)| !stored.depends_on.is_disjoint(&blocks));
            let entries = users.filter_map(|(addr, stored)| {
                let resource = registry.find_resource(&addr.block.kind)?;
                let value = resource.after_health_check(&stored.value(addr, registry)?, cluster)?;
                let record = Record::new(&value, resource.schema().ty(), &*self.run.env).ok()?;
                let object = Box::new(Stored { record, ..stored.clone() });
                Some(Entry::Became { addr: addr.clone(), object })
            });
            self.entries.extend(entries);
        }
    }
}

fn unhealthy(why: &str) -> Diagnostic {
    let detail = format!("All changes were applied and are recorded in the state, but {why}.");
    Diagnostic::external("Cluster health check failed", detail).help(
        "Run `quorate status` to see the condition of each member. Keep all data directories.",
    )
}
