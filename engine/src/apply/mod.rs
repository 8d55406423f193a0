//! Applies a plan by running its jobs in dependency order.
//!
//! A single coordinator owns the state and the journal. Tasks run concurrently; each changes one
//! object and returns the result. Results and intents are flushed to the journal before any
//! dependent job starts. The coordinator applies state-only changes itself and flushes them in
//! batches.
//!
//! Throughout this module, `job` is a node of the schedule, and `index` is the position of an
//! object in the plan. A replacement with destroy steps has two jobs with one index, and an update
//! has one more for each of its early jobs.

mod batch;
mod begin;
mod cluster_records;
mod consistency;
mod containment;
mod finish_run;
mod flush;
mod health_check;
mod prepare;
mod record_result;
mod replacement;
mod revalidate;
mod revocations;
mod rounds;
mod safeguards;
mod step_runner;
mod stored;
mod task;
mod wait;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::addr::{BlockAddr, DeposedKey, InstanceAddr, Mode};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostic, Diagnostics};
use crate::evaluation::{Evaluator, Inputs};
use crate::event::Events;
use crate::plan::{
    Action, Job, Plan, Planning, Safeguards, Schedule, Source, Summary, UnreachableHost,
};
use crate::provider::Env;
use crate::provider::machines::NodeNames;
use crate::quorum::{ObservedCluster, ObservedMember};
use crate::state::{Entry, LockedState, StoreError};
use crate::value::Value;
use crate::world::Act;
use replacement::Previous;
use rounds::Rounds;
use task::{Done, Intent, Task, Work};

pub use revalidate::{Rejection, Revalidated, check_unchanged, revalidate};
pub use step_runner::{Halt, SharedRunner, StepRunner};
pub use wait::Progress;

/// The user's request to stop a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    /// The run continues.
    #[default]
    Run,
    /// Start no new changes, but finish those in progress.
    Finish,
    /// Stop immediately. The journal records which changes were started.
    Abort,
}

/// Waits until the user requests at least this stop level. Never returns if the sender is dropped.
async fn stopped(stop: &mut watch::Receiver<Stop>, level: Stop) {
    if stop.wait_for(|stop| *stop >= level).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// The inputs and dependencies of an apply.
#[derive(Clone)]
pub struct Run<'a> {
    /// The inputs of the plan.
    pub inputs: &'a Inputs,
    /// The configuration's dependency graph.
    pub config_graph: &'a ConfigGraph,
    /// Read and write access to the hosts.
    pub world: Arc<dyn Act>,
    /// Provides the clock and the encryption of secrets.
    pub env: Arc<dyn Env>,
    /// The receiver of progress events.
    pub events: Arc<dyn Events>,
    /// The maximum number of objects to change concurrently.
    pub parallelism: usize,
    /// The user's request to stop.
    pub stop: watch::Receiver<Stop>,
}

/// The result of an apply.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The number of changes made.
    pub done: Summary,
    /// The objects that failed, with the error.
    pub failed: Vec<(InstanceAddr, Diagnostic)>,
    /// Warnings derived from step results.
    pub warnings: Vec<Diagnostic>,
    /// The skipped objects, each with the failed dependency that blocked it, if any.
    pub skipped: Vec<(InstanceAddr, Option<InstanceAddr>)>,
    /// The objects whose changes were started but not finished.
    pub in_flight: Vec<InstanceAddr>,
    /// True if the user stopped the run.
    pub interrupted: bool,
    /// The error from writing the state, if any.
    pub store_error: Option<StoreError>,
    /// The outputs of the root module.
    pub outputs: BTreeMap<String, Value>,
    /// Errors from storing outputs, which may need a recipient, and from changing the recipients.
    pub output_errors: Vec<Diagnostic>,
    /// The clusters that failed a safeguard, or the health check after the last change.
    pub unhealthy: Vec<Diagnostic>,
    /// True if a safeguard failed before the first change.
    pub is_blocked: bool,
    /// The hosts for which the plan skipped objects. [`Outcome::is_complete`] is about the others.
    pub unreached: Vec<UnreachableHost>,
}

impl Outcome {
    /// Returns true if all changes were applied and recorded.
    pub fn is_complete(&self) -> bool {
        let is_applied =
            self.failed.is_empty() && self.skipped.is_empty() && self.in_flight.is_empty();
        let is_recorded = self.store_error.is_none() && self.output_errors.is_empty();
        is_applied && is_recorded && self.unhealthy.is_empty()
    }
}

/// Applies a plan. The state must have stayed locked since the plan was created.
///
/// A safeguard that fails before the first change, such as a snapshot, blocks the whole plan. A
/// failed job blocks only its dependents, and the changes that did finish are saved.
pub async fn apply(
    run: Run<'_>,
    Revalidated { planning, schedule }: Revalidated,
    state: &mut LockedState,
) -> Outcome {
    let Planning {
        plan,
        tables,
        sources,
        clusters,
        assumed,
        lost_hosts,
        node_names,
        contained,
        ..
    } = planning;
    state.note_plan(&plan);
    let evaluator = Evaluator::resume(run.inputs, run.config_graph, tables);
    let pending_dependencies = schedule.graph.dependency_counts();
    let job_count = pending_dependencies.len();
    let ready = (0..job_count).filter(|job| pending_dependencies[*job] == 0).collect();
    let (intent_sender, intents) = mpsc::unbounded_channel();
    let outcome = Outcome { unreached: plan.unreached.clone(), ..Outcome::default() };
    let mut coordinator = Coordinator {
        plan,
        sources,
        schedule,
        clusters,
        assumed,
        node_names,
        evaluator,
        pending_dependencies,
        ready,
        blocked: vec![false; job_count],
        contained,
        passed_over: vec![false; job_count],
        rounds: Rounds::default(),
        running: JoinSet::new(),
        in_flight: BTreeMap::new(),
        previous: BTreeMap::new(),
        deposed: BTreeMap::new(),
        entries: Vec::new(),
        intent_sender,
        intents,
        flush_waiters: Vec::new(),
        certificate_waiters: Vec::new(),
        outcome,
        run,
        state,
    };
    let Safeguards { before, after, .. } = coordinator.plan.safeguards.clone();
    if !coordinator.run_safeguards(&before, "Nothing was changed.").await {
        return Outcome { is_blocked: true, ..coordinator.outcome };
    }
    coordinator.move_objects();
    coordinator.record_lost_hosts(lost_hosts);
    coordinator.record_declared_nodes();
    coordinator.record_revocations();
    coordinator.drive().await;
    coordinator.update_revocation_lists().await;
    // The check records member IDs and revisions, which `finish` saves with everything else.
    coordinator.check_health().await;
    coordinator.finish();
    // These safeguards check the result of the whole plan, which an incomplete run does not have.
    if coordinator.outcome.is_complete() {
        coordinator.run_safeguards(&after, "All changes were applied.").await;
    }
    coordinator.outcome
}

/// A job whose task has been prepared and has not finished.
struct InFlight {
    job: usize,
    started: Instant,
}

/// Starts the jobs of a plan, and is the only writer of the state while they run.
struct Coordinator<'a> {
    run: Run<'a>,
    plan: Plan,
    /// What each object of the plan was planned from, by index.
    sources: Vec<Source>,
    /// The clusters that have a member on a host that the plan changes.
    clusters: Vec<Arc<ObservedCluster>>,
    /// The members of these clusters, as the plan saw them.
    assumed: BTreeMap<InstanceAddr, ObservedMember>,
    node_names: NodeNames,
    schedule: Schedule,
    evaluator: Evaluator<'a>,
    state: &'a mut LockedState,
    /// For each job, the number of jobs that it still waits for.
    pending_dependencies: Vec<usize>,
    /// The jobs that wait for no other job, and have not started.
    ready: VecDeque<usize>,
    /// For each job, true if it will never start because a dependency has failed.
    blocked: Vec<bool>,
    /// See [`Planning::contained`].
    contained: Vec<Job>,
    /// For each job, true if it is skipped after such a failure, and its dependents are not.
    passed_over: Vec<bool>,
    rounds: Rounds,
    running: JoinSet<Done>,
    /// The changes in progress, by index.
    in_flight: BTreeMap<usize, InFlight>,
    /// The state entry of each object before its change started.
    previous: BTreeMap<usize, Previous>,
    /// The state keys of the objects deposed by this run's replacements.
    deposed: BTreeMap<usize, DeposedKey>,
    /// The journal entries that the next flush writes.
    entries: Vec<Entry>,
    /// The channel on which tasks announce their next steps.
    intent_sender: mpsc::UnboundedSender<Intent>,
    intents: mpsc::UnboundedReceiver<Intent>,
    /// Wakes the tasks that are waiting for their intents to be flushed.
    flush_waiters: Vec<oneshot::Sender<()>>,
    /// Wakes the tasks that are waiting for their certificates to be in the state.
    certificate_waiters: Vec<oneshot::Sender<()>>,
    outcome: Outcome,
}

/// The number of pending journal entries that triggers a flush between state-only changes. A crash
/// can lose these entries, but nothing outside the state depends on them.
const MAX_PENDING_ENTRIES: usize = 1000;

impl Coordinator<'_> {
    /// Runs jobs until no more can start and all tasks have ended, or until the user aborts.
    async fn drive(&mut self) {
        loop {
            let tasks = self.prepare_ready();
            // A task starts only once its intent is in the journal. Otherwise a crash could leave
            // a change on a host that the next run does not know to inspect.
            let is_durable = self.flush();
            for (task, work) in tasks {
                if is_durable {
                    self.running.spawn(task.run(work));
                } else {
                    self.requeue(&task);
                }
            }
            if self.running.is_empty() {
                break;
            }
            // Each branch takes all that has arrived, so that one flush records it together.
            tokio::select! {
                Some(joined) = self.running.join_next() => {
                    self.task_finished(joined);
                    while let Some(joined) = self.running.try_join_next() {
                        self.task_finished(joined);
                    }
                }
                Some(intent) = self.intents.recv() => {
                    self.queue_intent(intent);
                    while let Ok(intent) = self.intents.try_recv() {
                        self.queue_intent(intent);
                    }
                }
                () = stopped(&mut self.run.stop, Stop::Abort) => {
                    self.running.abort_all();
                    break;
                }
            }
        }
    }

    /// Returns true if the user has asked the run to stop.
    fn is_interrupted(&self) -> bool {
        *self.run.stop.borrow() != Stop::Run
    }

    /// Completes the ready jobs that need no task, and prepares tasks for the rest. Jobs that
    /// cannot start now stay ready.
    fn prepare_ready(&mut self) -> Vec<(Task, Work)> {
        let mut tasks = Vec::new();
        let mut postponed = VecDeque::new();
        while let Some(job) = self.ready.pop_front() {
            let Some(index) = self.index_of(job) else {
                self.evaluate(job);
                continue;
            };
            let object = &self.plan.objects[index];
            let is_no_op = object.change.action() == Action::NoOp;
            // An import must be recorded even if it changes nothing.
            if self.passed_over[job] || is_no_op && object.importing.is_none() {
                self.release(job);
                continue;
            }
            let is_state_only = is_no_op || object.change.is_state_only();
            if self.skip_after_failure_in_round(job) {
                continue;
            }
            // After a failed write, a new change could not be recorded.
            let may_start_changes = !self.is_interrupted() && self.outcome.store_error.is_none();
            if !may_start_changes {
                postponed.push_back(job);
            } else if is_state_only {
                self.apply_state_only(job, index);
                if self.entries.len() >= MAX_PENDING_ENTRIES {
                    self.flush();
                }
            } else if self.in_flight.len() < self.run.parallelism.max(1) {
                tasks.extend(self.begin(job, index));
            } else {
                postponed.push_back(job);
            }
        }
        self.ready = postponed;
        tasks
    }

    /// Completes a job that has no object, by evaluating a value that was unknown at plan time.
    fn evaluate(&mut self, job: usize) {
        let Job::Value(node, module) = *self.schedule.graph.get(job) else {
            // A gate only orders other jobs.
            return self.release(job);
        };
        if let Err(diagnostic) = self.evaluator.resolve_each_of_call(node, module) {
            return self.failed_value(job, diagnostic);
        }
        let planned_value = self.evaluator.tables.value(node, module);
        let has_unknowns = planned_value.is_some_and(|value| !value.is_wholly_known());
        if has_unknowns || self.evaluator.needs_revalidation(node, module) {
            let mut diagnostics = Diagnostics::default();
            self.evaluator.visit_value(node, module, &mut diagnostics);
            if let Some(diagnostic) = diagnostics.iter().next() {
                return self.failed_value(job, diagnostic.clone());
            }
        }
        self.release(job);
    }

    /// Records the failure of a value. Failures are listed by address, so it is given one.
    fn failed_value(&mut self, job: usize, diagnostic: Diagnostic) {
        let Job::Value(node, _) = *self.schedule.graph.get(job) else { return };
        let name = self.run.config_graph.nodes[node].to_string();
        let addr = InstanceAddr {
            module: Default::default(),
            block: BlockAddr { mode: Mode::Managed, kind: "value".into(), name: name.into() },
            key: None,
            deposed: None,
        };
        self.outcome.failed.push((addr.clone(), diagnostic));
        self.skip_dependents(job, &addr);
    }

    /// Marks a job as done, and queues the jobs that were waiting only for it.
    fn release(&mut self, job: usize) {
        // Sort by plan order so that a given plan always starts its jobs in the same order.
        let mut dependents: Vec<usize> = self.schedule.graph.dependents(job).collect();
        dependents.sort_unstable();
        for dependent in dependents {
            self.pending_dependencies[dependent] -= 1;
            if self.pending_dependencies[dependent] > 0 || self.blocked[dependent] {
                continue;
            }
            // The second phase of a replacement takes priority over all other jobs.
            let index = self.index_of(job);
            let is_second_phase = index.is_some() && index == self.index_of(dependent);
            if is_second_phase || self.continues_turn(dependent) {
                self.ready.push_front(dependent);
            } else {
                self.ready.push_back(dependent);
            }
        }
    }
}

fn missing_type(addr: &InstanceAddr) -> Diagnostic {
    let detail = format!("{addr} is in the plan, but its resource type or block was not found.");
    Diagnostic::bug("Missing resource type", detail)
}
