//! Locks the hosts of a plan, and checks under these locks that the plan is still safe.
//!
//! Hours can pass between plan and apply, with a saved plan or at an open prompt. So the members
//! and the nodes are probed again, and the checks of clocks, deletions and restarts are repeated.
//! [`super::apply`] accepts only a [`Revalidated`] plan, so no command can skip this step.

#![expect(clippy::disallowed_methods, reason = "waits have a timeout")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Run;
use crate::addr::InstanceAddr;
use crate::diag::{Diagnostic, Diagnostics, NextStep, Reported, Severity};
use crate::event::IgnoreEvents;
use crate::observe::lost_hosts::machine_id_of;
use crate::observe::{ObserveContext, probe_again, query_clocks};
use crate::observed::Observed;
use crate::plan::{
    Plan, PlannedObject, Planning, Schedule, clocks, observed_clusters, refuse_actions,
};
use crate::preflight::host_requirements::check_restarts;
use crate::preflight::{files_in_use, shared_files};
use crate::prepare::workers::is_error_of;
use crate::provider::Registry;
use crate::provider::machines::Worker;
use crate::quorum::{ObservedMember, ProbeResult, change_since};
use crate::state::{LockedState, State};
use crate::value::Text;
use crate::world::Host;

/// How long a cluster must differ from the plan before the plan is stale. Outlasts an election.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// A plan whose assumptions were checked while its hosts were locked.
pub struct Revalidated {
    pub(super) planning: Planning,
    pub(super) schedule: Schedule,
}

impl Revalidated {
    /// Returns the plan.
    pub fn plan(&self) -> &Plan {
        &self.planning.plan
    }

    /// Returns the largest number of machines that the plan disrupts at the same time.
    pub fn widest_batch(&self) -> usize {
        self.planning.widest_batch
    }
}

/// Why a plan cannot be applied. Nothing was changed.
#[derive(Debug)]
pub enum Rejection {
    /// A cluster is no longer as the plan assumed. A new plan may succeed.
    Stale(Box<Diagnostic>),
    /// A host is locked, a clock is wrong, or the plan would delete files that are in use or stop a
    /// member that could not start again.
    Blocked(Box<Diagnostic>, Vec<Diagnostic>),
}

impl Rejection {
    /// Adds the errors to `diagnostics`.
    pub fn report(self, diagnostics: &mut Diagnostics) -> Reported {
        match self {
            Rejection::Stale(error) => diagnostics.error(*error),
            Rejection::Blocked(first, others) => {
                let reported = diagnostics.error(*first);
                for error in others {
                    diagnostics.push(error);
                }
                reported
            }
        }
    }
}

/// Locks the hosts, probes the affected clusters again, and repeats the checks that need the hosts.
/// `observed` is what the plan was made from.
///
/// Hours can pass between plan and apply, with a saved plan or at an open prompt.
///
/// # Errors
/// Returns why the plan must not be applied.
pub async fn revalidate(
    run: &Run<'_>,
    (planning, schedule): (Planning, Schedule),
    observed: &Observed,
    state: &LockedState,
) -> Result<Revalidated, Rejection> {
    let plan = &planning.plan;
    let registry = &run.inputs.registry;
    if plan.changed_hosts().is_empty() {
        return Ok(Revalidated { planning, schedule });
    }
    // The state lock does not keep out a run with another copy of the state, which could undo any
    // of the checks below.
    let workers = state.state().workers(registry);
    let hosts = hosts_to_lock(plan, state.state(), registry, &workers);
    run.world.lock(&hosts, state.holder()).await.map_err(|mut error| {
        error.detail.push_str(" Nothing was changed.");
        Rejection::Blocked(error.diagnostic().into(), Vec::new())
    })?;
    let context = ObserveContext { look: &*run.world, env: &*run.env, events: &IgnoreEvents };
    let mut clock_readings = Observed::default();
    let mut errors = Diagnostics::default();
    // Only modules in which the plan issues a certificate count. Otherwise one wrong clock would
    // block every cluster.
    let certificate_hosts = clocks::relevant_hosts(plan, registry, |_| false);
    let ((), (), shared, unstartable, assumptions, machines) = tokio::join!(
        query_clocks(&certificate_hosts, context, &mut clock_readings),
        files_in_use::check(&planning, registry, context.look, &mut errors),
        shared_files::check(plan, state.state(), observed, registry, context.look),
        check_restarts(run.inputs, plan, context.look),
        check_assumptions(run, &planning, observed, state.state(), context),
        check_machines(&planning, observed, registry, context),
    );
    errors.extend_with(clock_readings.clock_skew.refusal(|_| true));
    errors.extend_with(shared.refusal);
    // The plan has shown the warnings.
    for error in unstartable.into_iter().filter(|found| found.severity == Severity::Error) {
        // A worker must not block the plan. Its own job repeats the check before it stops anything.
        if !workers.iter().any(|worker| is_error_of(worker, &error, state.state())) {
            errors.push(error);
        }
    }
    // These errors take precedence over a stale plan, which only advises planning again.
    let mut errors = errors.iter().cloned();
    if let Some(first) = errors.next() {
        return Err(Rejection::Blocked(first.into(), errors.collect()));
    }
    assumptions?;
    machines?;
    check_returned_machines(plan, observed, context).await?;
    // A new plan skips a host that has failed since, and can still change the others.
    if let Some(failure) = shared.failures.first() {
        let detail = format!("{}\nNothing was changed.", failure.detail);
        return Err(Rejection::Stale(stale_plan_error(detail).into()));
    }
    Ok(Revalidated { planning, schedule })
}

/// Checks that no machine has failed that worked when the plan chose its turns.
///
/// The gates of a turn would stop the run only halfway, and an upgrade cannot be undone from there.
async fn check_machines(
    planning: &Planning,
    observed: &Observed,
    registry: &Registry,
    context: ObserveContext<'_>,
) -> Result<(), Rejection> {
    let Some(machines) = &registry.machines else { return Ok(()) };
    let Some(request) = &planning.survey_request else { return Ok(()) };
    let Some(survey) = &observed.survey else { return Ok(()) };
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let failures = machines.failures_since(context.look, request, survey).await;
        if failures.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let list: String = failures.iter().map(|failure| format!("\n  - {failure}")).collect();
            let detail = format!(
                "Kubernetes has changed since the plan was made:{list}\nNothing was changed."
            );
            return Err(Rejection::Stale(stale_plan_error(detail).into()));
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// Checks that each returned host is still the machine whose files the plan may delete.
async fn check_returned_machines(
    plan: &Plan,
    observed: &Observed,
    context: ObserveContext<'_>,
) -> Result<(), Rejection> {
    for (key, host) in returned_hosts(plan) {
        let planned_id =
            observed.returned.get(key).and_then(|returned| returned.machine_id.as_ref());
        let change = match machine_id_of(context.look, &host).await {
            Ok(found_id) if found_id.as_ref() == planned_id => continue,
            Ok(_) => "has become another machine",
            Err(_) => "has become unreachable",
        };
        let host = host.with_address();
        let detail = format!("{host} {change} since the plan was made. Nothing was changed.");
        return Err(Rejection::Stale(stale_plan_error(detail).into()));
    }
    Ok(())
}

/// Returns the lost hosts that a plan changes, each with its key in the state.
fn returned_hosts(plan: &Plan) -> BTreeSet<(&Text, Host)> {
    let mut hosts = BTreeSet::new();
    for object in &plan.objects {
        if object.change.steps().is_empty() {
            continue;
        }
        let Some((key, _)) = object.addr.split_lost_host() else { continue };
        if let Some(host) = host_of(object) {
            hosts.insert((key, host));
        }
    }
    hosts
}

fn host_of(object: &PlannedObject) -> Option<Host> {
    Host::from_value(object.host()?)
}

fn stale_plan_error(detail: String) -> Diagnostic {
    Diagnostic::external("Plan is stale", detail)
        .help("Make a new plan, and review it.")
        .next(NextStep::PlanAgain)
}

/// Returns all hosts in the state or the plan, because a `-target` plan omits some hosts.
fn hosts_to_lock(plan: &Plan, state: &State, registry: &Registry, workers: &[Worker]) -> Vec<Host> {
    let current = plan.objects.iter().filter(|object| !object.addr.is_on_lost_host());
    let planned = current.filter_map(host_of);
    // Several connections to one machine have the same name. The newest one is used.
    let hosts: BTreeMap<Text, Host> =
        state.hosts(registry).chain(planned).map(|host| (host.name.clone(), host)).collect();
    let mut hosts: Vec<Host> = hosts.into_values().collect();
    // A worker could claim to be locked forever. Two runs still meet on the other hosts.
    hosts.retain(|host| workers.iter().all(|worker| worker.host.address() != host.address()));
    // A lost host may have the name of its replacement.
    for (_, returned) in returned_hosts(plan) {
        if hosts.iter().all(|host| host.address() != returned.address()) {
            hosts.push(returned);
        }
    }
    hosts
}

/// Probes the members again, and checks that the plan would still be safe for them.
///
/// Hours can pass between plan and apply. If another member has failed since, a restart that was
/// safe could cost quorum.
async fn check_assumptions(
    run: &Run<'_>,
    planning: &Planning,
    observed: &Observed,
    state: &State,
    context: ObserveContext<'_>,
) -> Result<(), Rejection> {
    let assumed = &planning.assumed;
    let options = &planning.plan.options;
    // The plan changes no host that has a member.
    if assumed.is_empty() {
        return Ok(());
    }
    let inputs = run.inputs;
    let probe = || probe_again(inputs, options, assumed.clone(), context, observed);
    let members = check_unchanged(assumed, probe).await.map_err(Rejection::Stale)?;
    // Data that has become unreadable is not a change of condition, but the table refuses it.
    let lost_hosts = state.decode_lost_hosts(&inputs.registry);
    let clusters = observed_clusters(members, observed, &lost_hosts, &inputs.registry, options);
    for cluster in clusters.values() {
        if let Some(refusal) = refuse_actions(cluster, &planning.member_actions, options) {
            return Err(Rejection::Stale(refusal.into()));
        }
    }
    Ok(())
}

/// Calls `probe` until the members are as a plan `assumed`, and returns them.
///
/// # Errors
/// Fails if a difference outlasts a leader election.
pub async fn check_unchanged<F: Future<Output = Members>>(
    assumed: &Members,
    probe: impl Fn() -> F,
) -> Result<Members, Box<Diagnostic>> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let members = probe().await;
        match stale(assumed, &members) {
            None => return Ok(members),
            Some(error) if Instant::now() >= deadline => return Err(error.into()),
            Some(_) => sleep(PROBE_INTERVAL).await,
        }
    }
}

type Members = BTreeMap<InstanceAddr, ObservedMember>;

/// Returns an error that lists the members whose condition has changed, if there are any.
fn stale(assumed: &Members, current: &Members) -> Option<Diagnostic> {
    let mut changes = String::new();
    for (addr, member) in assumed {
        // The plan assumed nothing about a member whose host was unreachable.
        let Some(planned_probe) = &member.probe else { continue };
        let current_probe = current.get(addr).and_then(|member| member.probe.as_ref());
        if let Some(change) = change_since(planned_probe, current_probe) {
            changes.push_str(&format!("\n  - {addr} {change}"));
        }
    }
    if changes.is_empty() {
        return None;
    }
    let verb = if has_data(current) && !has_data(assumed) { "formed" } else { "changed" };
    let detail =
        format!("The cluster has {verb} since the plan was made:{changes}\nNothing was changed.");
    Some(stale_plan_error(detail))
}

/// Returns true if any member that was reached may have data that clients have written.
fn has_data(members: &Members) -> bool {
    let mut probes = members.values().filter_map(|member| member.probe.as_ref());
    probes.any(|probe| !matches!(probe, ProbeResult::NoData | ProbeResult::WaitingForPeers))
}
