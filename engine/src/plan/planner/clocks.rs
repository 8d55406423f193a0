//! Refuses a plan that depends on a clock that is wrong.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use crate::addr::InstanceAddr;
use crate::diag::Diagnostics;
use crate::plan::planner::Planner;
use crate::plan::{Plan, PlannedObject};
use crate::provider::Registry;
use crate::quorum::ClusterCondition;
use crate::world::{Host, Op};

impl Planner<'_> {
    /// Refuses a plan under clock skew if it issues certificates, or if it changes members that
    /// reject queries: the skew may make their certificates appear expired.
    ///
    /// Only the relevant hosts count. Otherwise one wrong clock would block renewal for every
    /// cluster.
    pub(super) fn check_clocks(&self, diagnostics: &mut Diagnostics) {
        let rejects_queries = |addr: &InstanceAddr| {
            let condition = self.clusters.get(addr).map(|cluster| &cluster.condition);
            matches!(condition, Some(ClusterCondition::QueryFailed { .. }))
        };
        let hosts =
            LazyCell::new(|| relevant_hosts(&self.plan, &self.inputs.registry, rejects_queries));
        if let Some(refusal) = self.observed.clock_skew.refusal(|host| hosts.contains(host)) {
            diagnostics.push(refusal);
        }
    }
}

/// Returns the hosts whose clocks matter to a plan: those of each module in which the plan issues a
/// certificate or changes an object that `depends_on_time`.
///
/// If all hosts counted, one wrong clock would block the renewal for every cluster.
pub(crate) fn relevant_hosts(
    plan: &Plan,
    registry: &Registry,
    depends_on_time: impl Fn(&InstanceAddr) -> bool,
) -> BTreeSet<Host> {
    let is_time_sensitive = |object: &&PlannedObject| {
        let mut steps = object.change.steps().into_iter();
        steps.any(|step| matches!(step.op, Op::Compute { .. }) || depends_on_time(&object.addr))
    };
    let modules: BTreeSet<_> =
        plan.objects.iter().filter(is_time_sensitive).map(|object| &object.addr.module).collect();
    let in_modules = plan.objects.iter().filter(|object| modules.contains(&object.addr.module));
    let asks =
        in_modules.filter_map(|object| Some(registry.look(&object.addr, object.change.after()?)));
    let mut hosts: BTreeSet<Host> = asks.flatten().map(|ask| ask.host).collect();
    if hosts.is_empty() {
        return hosts;
    }
    // No worker checks these certificates, and one that lies about its clock must block no renewal.
    let planned = |kinds: &[&str]| {
        let objects =
            plan.objects.iter().filter(|object| kinds.contains(&&*object.addr.block.kind));
        objects
            .filter_map(|object| Some((object.addr.clone(), object.change.after()?.clone())))
            .collect()
    };
    for worker in registry.workers(&planned) {
        hosts.remove(&worker.host);
    }
    hosts
}
