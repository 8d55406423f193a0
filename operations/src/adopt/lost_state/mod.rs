//! Makes a new state for a running cluster and its existing configuration. Read-only.
//!
//! 1. `clues` reads what the configuration does not say, such as the certificates of the CAs.
//! 2. A plan imports every object as its host has it. Its apply only waits and reads: it records
//!    the IDs of the members, and seals the keys of Kubernetes.
//! 3. An ordinary plan proves that the new state works, and that no restart follows from it.
//!
//! The apply writes to a temporary directory, and the caller saves the result with one write. So an
//! interrupted run leaves no partial state, whose next plan would take objects for missing.

mod authorities;
mod clues;
mod refusals;
mod restarts;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::addr::{InstanceAddr, Mode};
use quorate_engine::apply::{Outcome, Run, apply, revalidate};
use quorate_engine::diag::{Diagnostic, Diagnostics, Reported, Severity};
use quorate_engine::observe::ObserveContext;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Plan, Planning, schedule};
use quorate_engine::prepare::prepare;
use quorate_engine::provider::Registry;
use quorate_engine::quorum::ProbeResult;
use quorate_engine::scope::{LostState, PlanOptions, configured_values};
use quorate_engine::state::{Entry, FileStore, LockedState, Origin, Overwrite, State, StoreError};
use quorate_engine::value::Value;
use quorate_providers::builtin_block::{BuiltinBlock, is_in_snapshot_job};
use quorate_providers::etcd::{ManagedCluster, find_cluster};
use quorate_providers::kubeadm;
use quorate_providers::pki::Ca;

pub use self::authorities::{Rotation, rotations};

/// The objects of a configuration, as far as it determines them without any host.
struct Configured {
    members: Vec<(InstanceAddr, Value)>,
    others: Vec<(InstanceAddr, Value)>,
}

impl Configured {
    fn of(run: &Run<'_>) -> Configured {
        let mut objects = configured_values(run.inputs, run.config_graph);
        objects.retain(|(addr, _)| addr.block.mode == Mode::Managed);
        let is_member = |(addr, _): &(_, _)| run.inputs.registry.membership(addr).is_some();
        let (members, others) = objects.into_iter().partition(is_member);
        Configured { members, others }
    }

    fn of_kind(&self, kind: &str) -> impl Iterator<Item = &(InstanceAddr, Value)> {
        self.others.iter().filter(move |(addr, _)| *addr.block.kind == *kind)
    }
}

/// A new state that is not saved yet.
pub struct Imported {
    /// The state.
    pub state: State,
    /// Its etcd clusters.
    pub clusters: Vec<ManagedCluster>,
    /// The objects that the next apply changes. Only a renewal causes a restart.
    pub pending: Vec<InstanceAddr>,
    /// True if the next apply renews kubeadm's certificates.
    pub is_renewal_due: bool,
}

impl Imported {
    /// Saves the state in place of an empty one.
    ///
    /// # Errors
    /// Fails if the state cannot be written.
    pub fn save(&self, empty: &mut LockedState) -> Result<(), StoreError> {
        let next = State { serial: empty.state().serial + 1, ..self.state.clone() };
        empty.push(next, Overwrite::IfNewer)
    }
}

/// Reads a state from the hosts, to succeed the `empty` one. Changes neither.
///
/// # Errors
/// Adds the errors to `diagnostics` unless all hosts respond, and run the configured cluster.
pub async fn import(
    run: &Run<'_>,
    empty: &LockedState,
    diagnostics: &mut Diagnostics,
) -> Result<Imported, Reported> {
    let configured = Configured::of(run);
    let (clues, revocations) = clues::read(&*run.world, &configured, diagnostics).await?;
    let options = PlanOptions { lost_state: Some(LostState { clues }), ..PlanOptions::default() };

    let cannot_write = |error: &dyn std::error::Error| refusals::no_temporary_state(error);
    let directory = tempfile::tempdir().map_err(|error| diagnostics.error(cannot_write(&error)))?;
    let store = FileStore::new(directory.path().join("state.json"));
    let temporary = store.lock(empty.holder(), Duration::ZERO, || empty.state().lineage.clone());
    let mut temporary = temporary.map_err(|error| diagnostics.error(cannot_write(&error)))?;
    let revocations: Vec<Entry> = revocations.into_iter().map(Entry::Revoked).collect();
    temporary.record(&revocations).map_err(|error| diagnostics.error(cannot_write(&error)))?;

    // The warnings of this plan are about changes that it drops. The next plan has the real ones.
    let (planning, observed, _) = plan(run, temporary.state(), &options, diagnostics).await?;
    check_running(&configured, &planning.plan, &observed)
        .map_err(|error| diagnostics.error(error))?;
    let own = made_by_quorate(&configured, &planning.plan);
    let schedule = schedule(&planning, run.config_graph, &run.inputs.config, temporary.state())
        .map_err(|error| diagnostics.error(error))?;
    let ready = revalidate(run, (planning, schedule), &observed, &temporary).await;
    let ready = ready.map_err(|rejection| rejection.report(diagnostics))?;
    check_outcome(apply(run.clone(), ready, &mut temporary).await, diagnostics)?;

    let mut state = temporary.state().clone();
    for (addr, stored) in &mut state.objects {
        if own.contains(addr) {
            stored.origin = Origin::Made;
        }
    }
    let registry = &run.inputs.registry;
    let (next, _, warnings) = plan(run, &state, &PlanOptions::default(), diagnostics).await?;
    let restarts = restarts::of(&next.plan);
    if !restarts.is_empty() {
        return Err(diagnostics.error(refusals::differs(&restarts)));
    }
    diagnostics.extend(warnings);
    if !has_kubernetes_keys(&state, registry) {
        return Err(diagnostics.error(refusals::no_kubernetes_keys()));
    }
    let clusters = clusters(&state, &configured, registry);
    let clusters = clusters.map_err(|error| diagnostics.error(error))?;
    let changed = next.plan.objects.iter().filter(|object| !object.is_unchanged());
    let pending = changed.map(|object| object.addr.clone()).collect();
    let is_renewal_due = next.plan.objects.iter().any(restarts::is_due_renewal);
    Ok(Imported { state, clusters, pending, is_renewal_due })
}

/// Returns a plan that covers all hosts, with its warnings.
async fn plan(
    run: &Run<'_>,
    state: &State,
    options: &PlanOptions,
    diagnostics: &mut Diagnostics,
) -> Result<(Planning, Observed, Diagnostics), Reported> {
    let context = ObserveContext { look: &*run.world, env: &*run.env, events: &*run.events };
    let mut found = Diagnostics::default();
    let prepared = prepare(run.inputs, run.config_graph, state, options, context, &mut found);
    let Ok((planning, observed)) = Box::pin(prepared).await else {
        found.retain(|diagnostic| diagnostic.severity == Severity::Error);
        let conclusion = refusals::after_errors(&found);
        diagnostics.extend(found);
        return Err(diagnostics.error(conclusion));
    };
    check_all_respond(&observed, diagnostics)?;
    Ok((planning, observed, found))
}

/// The state would lack the objects of a missing host, and no later plan could import them.
fn check_all_respond(observed: &Observed, diagnostics: &mut Diagnostics) -> Result<(), Reported> {
    if observed.failed.is_empty() {
        return Ok(());
    }
    for error in observed.host_errors() {
        diagnostics.push(error);
    }
    Err(diagnostics.error(refusals::missing_hosts()))
}

/// Refuses a plan whose apply would wait for a member or a node that does not run.
fn check_running(
    configured: &Configured,
    plan: &Plan,
    observed: &Observed,
) -> Result<(), Diagnostic> {
    let mut down = Vec::new();
    for (addr, member) in &observed.members {
        if !member.probe.as_ref().is_some_and(ProbeResult::has_leader) {
            let condition = member.probe.as_ref().map_or("unreachable", ProbeResult::condition);
            down.push(format!("{addr} is {condition}"));
        }
    }
    if !down.is_empty() {
        return Err(refusals::members_down(&down));
    }

    let mut differences = Vec::new();
    for (addr, _) in configured.of_kind(kubeadm::CLUSTER).chain(configured.of_kind("kubeadm_join"))
    {
        if !plan.objects.iter().any(|object| object.addr == *addr) {
            differences.push(format!("{addr}: kubeadm has not set it up"));
        }
    }
    // The planner drops the changes of single objects, but a rule about the whole plan can add one.
    let steps = plan.objects.iter().flat_map(|object| object.change.steps());
    let safeguards = plan.safeguards.before.iter().chain(&plan.safeguards.after);
    if differences.is_empty()
        && let Some(step) = steps.chain(safeguards).find(|step| !step.is_read_only())
    {
        differences.push(format!("the import would have to run this step: {}", step.op));
    }
    if differences.is_empty() { Ok(()) } else { Err(refusals::differs(&differences)) }
}

/// Returns the imported objects that Quorate has created, and so deletes when they leave the
/// configuration. Otherwise a machine that is replaced would keep the keys of the cluster.
fn made_by_quorate(configured: &Configured, plan: &Plan) -> BTreeSet<InstanceAddr> {
    // The files of an adopted cluster may have other users. Only its CA shows that it was adopted.
    let may_be_adopted =
        configured.of_kind("pki_ca").any(|(_, ca)| Ca::of(ca).certificate_pem().is_some());
    let mut own = BTreeSet::new();
    for object in &plan.objects {
        let has_import_block = object.importing.as_deref() != Some(LostState::IMPORT_ID);
        let is_never_adopted =
            is_in_snapshot_job(&object.addr) || BuiltinBlock::of(&object.addr).is_some();
        if !has_import_block && (is_never_adopted || !may_be_adopted) {
            own.insert(object.addr.clone());
        }
    }
    own
}

fn check_outcome(outcome: Outcome, diagnostics: &mut Diagnostics) -> Result<(), Reported> {
    if outcome.is_complete() {
        return Ok(());
    }
    let failed = outcome.failed.into_iter().map(|(_, error)| error);
    let store_error = outcome.store_error.map(|error| refusals::no_temporary_state(&error));
    for error in failed.chain(outcome.unhealthy).chain(outcome.output_errors).chain(store_error) {
        diagnostics.push(error);
    }
    Err(diagnostics.error(refusals::unfinished()))
}

/// Returns false if the nodes of a control plane disagree on its keys, of which a plan only warns.
fn has_kubernetes_keys(state: &State, registry: &Registry) -> bool {
    let control_planes = state.values_of(kubeadm::CLUSTER, registry);
    control_planes.iter().all(|object| !kubeadm::resource::cluster::lacks_keys(object))
}

fn clusters(
    state: &State,
    configured: &Configured,
    registry: &Registry,
) -> Result<Vec<ManagedCluster>, Diagnostic> {
    let mut clusters: Vec<ManagedCluster> = Vec::new();
    for (addr, _) in &configured.members {
        if !clusters.iter().any(|cluster| cluster.contains(addr)) {
            clusters.push(find_cluster(state, registry, &[addr.clone().into()])?);
        }
    }
    Ok(clusters)
}
