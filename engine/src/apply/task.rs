//! Runs the steps of one object's change in order.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};

use super::wait::{Progress, Wait, WaitError, title};
use super::{Stop, batch};
use crate::addr::InstanceAddr;
use crate::advice::{Help, Quorate, Scope, help};
use crate::diag::Diagnostic;
use crate::evaluation::Configured;
use crate::event::{Event, Events};
use crate::provider::sensitive::Secrets;
use crate::provider::{
    Conditions, DataSource, Env, IssuedCertificate, RealizeRequest, Realized, Resource, Rollback,
};
use crate::value::Value;
use crate::world::{Act, Ask, FailureEffect, Host, Look, Op, Reply, Step, WorldError, join_all};

/// A request to the coordinator to journal what a task is about to do. `durable` receives a message
/// once the task may go on, and is closed if it must stop.
pub(super) enum Intent {
    /// The next steps are about to run.
    Steps {
        index: usize,
        /// The number of steps to record as started.
        begun: usize,
        /// The number of steps that have succeeded.
        done: usize,
        durable: oneshot::Sender<()>,
    },
    /// These certificates are about to be sent to a host.
    Install { certificates: Vec<IssuedCertificate>, durable: oneshot::Sender<()> },
}

/// The work on one object.
#[expect(clippy::large_enum_variant, reason = "there is one for each running job")]
pub(super) enum Work {
    /// Creates or updates an object.
    Apply { resource: Arc<dyn Resource>, request: RealizeRequest },
    /// Runs the first steps of an update. `after` is the planned object.
    Early { after: Value, steps: Vec<Step>, rollback: Option<Rollback> },
    /// Removes an object.
    Delete { steps: Vec<Step> },
    /// Records an object as observed, or forgets it. Only the state changes.
    Record(Option<Value>),
    /// Reads a data source.
    Read { data: Arc<dyn DataSource>, configured: Configured },
}

impl Work {
    /// Returns all steps in order.
    pub fn steps(&self) -> &[Step] {
        match self {
            Work::Apply { request, .. } => &request.planned.steps,
            Work::Early { steps, .. } | Work::Delete { steps } => steps,
            Work::Read { .. } | Work::Record(_) => &[],
        }
    }

    /// Returns the number of steps that start immediately: the leading local computations and the
    /// first batch sent to a host.
    pub fn first_batch_len(&self) -> usize {
        let steps = self.steps().iter();
        let computed = steps.take_while(|step| matches!(step.op, Op::Compute { .. })).count();
        let rest = &self.steps()[computed..];
        let host = rest.first().and_then(|step| step.host.as_ref());
        computed + host.map_or(0, |host| next_batch(rest, host).len())
    }

    /// Performs work that has no steps. Returns the object, or `None` if it was removed.
    pub fn run_state_only(
        self,
        addr: &InstanceAddr,
        env: &dyn Env,
    ) -> Result<Option<Value>, Diagnostic> {
        match self {
            Work::Apply { resource, request } => {
                let realized = resource.realize(request, env);
                let Realized { after, steps } = realized.map_err(|refusal| refusal.diagnostic)?;
                require_planned_steps(addr, &steps, &[])?;
                require_known(addr, resource.finish(after, &[], &[])).map(Some)
            }
            Work::Early { .. } | Work::Delete { .. } => Ok(None),
            Work::Record(value) => Ok(value),
            Work::Read { .. } => {
                let detail = format!("Reading {addr} queries hosts but was treated as state-only.");
                Err(Diagnostic::bug("Unexpected data source read", detail))
            }
        }
    }
}

/// The result of the work on an object.
pub(super) struct Done {
    pub index: usize,
    /// The object, or `None` if it was removed or has further jobs.
    pub result: Result<Option<Value>, Failure>,
}

/// A failed change.
pub(super) struct Failure {
    pub diagnostic: Box<Diagnostic>,
    /// True if the host may have been changed.
    pub touched: bool,
    /// The number of steps that had started, including the one that failed.
    pub begun: usize,
    /// The number of steps that had succeeded.
    pub done: usize,
}

/// The change in progress for one object.
pub(super) struct Task {
    pub index: usize,
    pub addr: InstanceAddr,
    pub conditions: Conditions,
    /// See [`crate::provider::machines::Protection::advice`].
    pub advice: Option<Help>,
    pub world: Arc<dyn Act>,
    pub env: Arc<dyn Env>,
    pub events: Arc<dyn Events>,
    pub intent_sender: mpsc::UnboundedSender<Intent>,
    pub stop: watch::Receiver<Stop>,
    /// True if the host may have been changed.
    pub touched: bool,
    /// True if a step was rejected or timed out, rather than interrupted or cut off from its host.
    pub is_refused: bool,
    /// The number of steps that the journal records as started.
    pub begun: usize,
    /// The number of steps that have succeeded.
    pub done: usize,
}

impl Task {
    /// Performs the work. A failure says how far the steps got, for the journal.
    pub async fn run(mut self, work: Work) -> Done {
        let result = match work {
            Work::Apply { resource, request } => {
                self.create_or_update(resource, request).await.map(Some)
            }
            Work::Early { after, steps, rollback } => {
                self.run_or_roll_back(&after, &steps, rollback).await.map(|_| None)
            }
            Work::Delete { steps } => self.run_steps(&Value::NULL, &steps).await.map(|_| None),
            Work::Record(value) => Ok(value),
            Work::Read { data, configured } => self.read(&*data, configured).await.map(Some),
        };
        let result = result.map_err(|diagnostic| Failure {
            diagnostic: Box::new(self.with_advice(diagnostic)),
            touched: self.touched,
            // The journal counts a whole batch as started, but a batch ends at its failed step.
            begun: self.begun.min(self.done + 1),
            done: self.done,
        });
        Done { index: self.index, result }
    }

    fn with_advice(&self, mut failure: Diagnostic) -> Diagnostic {
        let Some(advice) = self.advice.clone() else { return failure };
        let about_step = failure.help.take().filter(|help| !help.is_empty());
        failure.help(Help::join(about_step.into_iter().chain([advice]), "\n"))
    }

    /// Performs the local computations, such as generating a key, runs the steps with their results
    /// filled in, and returns the finished object.
    async fn create_or_update(
        &mut self,
        resource: Arc<dyn Resource>,
        request: RealizeRequest,
    ) -> Result<Value, Diagnostic> {
        let approved = request.planned.steps.clone();
        let rollback = request.planned.rollback.clone();
        for step in &approved {
            if matches!(step.op, Op::Compute { .. }) {
                self.report(Progress::Started(step));
            }
        }
        // Key generation is slow and must not block the coordinator.
        let realize = {
            let resource = resource.clone();
            let env = self.env.clone();
            move || resource.realize(request, &*env)
        };
        let realized = tokio::task::spawn_blocking(realize).await;
        let realized =
            realized.map_err(|error| Diagnostic::bug("Task panicked", error.to_string()))?;
        let Realized { after, steps } = realized.map_err(|refusal| refusal.diagnostic)?;
        // The type may have filled in contents, but must not run a step that the user has not seen.
        require_planned_steps(&self.addr, &steps, &approved)?;
        self.record_certificates(resource.certificates(&self.addr, &after)).await?;
        let replies = self.run_or_roll_back(&after, &steps, rollback).await?;
        let value = resource.finish(after, &steps, &replies);
        require_known(&self.addr, resource.seal_results(value, &replies, &*self.env)?)
    }

    async fn run_or_roll_back(
        &mut self,
        after: &Value,
        steps: &[Step],
        rollback: Option<Rollback>,
    ) -> Result<Vec<Vec<Reply>>, Diagnostic> {
        match self.run_steps(after, steps).await {
            Ok(replies) => Ok(replies),
            Err(failure) => Err(self.roll_back(after, rollback, failure).await),
        }
    }

    /// Rolls back a rejected change if the plan has rollback steps. Returns `failure` with the
    /// rollback result appended.
    ///
    /// Relying on a second apply would leave the member down in the meantime. Not every change has
    /// a rollback: a member cannot start below the cluster version, or with a CA that its peers no
    /// longer use.
    async fn roll_back(
        &mut self,
        after: &Value,
        rollback: Option<Rollback>,
        mut failure: Diagnostic,
    ) -> Diagnostic {
        let Some(Rollback { covers, steps }) = rollback else { return failure };
        // After an interrupt or a lost connection, nothing shows that the change itself is bad.
        if !self.is_refused {
            return failure;
        }
        let failed_step = self.done;
        // The rollback relies on earlier steps, such as a backup, and must not undo a change that
        // has been verified. `covers` has the steps in between.
        if !covers.contains(&failed_step) {
            return failure;
        }
        let why = failure.detail.lines().next().unwrap_or_default().to_owned();
        self.events.emit(Event::RollingBack { addr: self.addr.clone(), why });
        // The journal already marks the object as changing, and counts only the steps of the
        // change. With all steps counted as begun, those of the rollback request no journal entry.
        let begun = self.begun;
        self.begun = usize::MAX;
        let outcome = self.run_steps(after, &steps).await;
        self.begun = begun;
        self.done = failed_step;
        let result = match outcome {
            Ok(_) => {
                // The host is as it was, so the state gets its previous entry back.
                self.touched = false;
                "The change was rolled back, and the previous configuration is running.".to_owned()
            }
            Err(why) => format!("The rollback also failed. {}", why.detail),
        };
        failure.detail = format!("{}\n\n{result}", failure.detail);
        failure
    }

    async fn read(
        &self,
        data: &dyn DataSource,
        configured: Configured,
    ) -> Result<Value, Diagnostic> {
        let unix_millis = || self.env.now().saturating_mul(1000);
        let asks = data.look(&configured.typed).into_iter();
        let begun = unix_millis();
        let replies = join_all(asks.map(|query| ask(&*self.world, query))).await;
        let replies: Result<Vec<Reply>, WorldError> = replies.into_iter().collect();
        let replies = replies.map_err(|error| error.diagnostic())?;
        let result = data.read(&configured.typed, &replies, &(begun..=unix_millis()));
        result.map_err(|refusal| configured.refused(refusal, &self.addr))
    }

    fn report(&self, progress: Progress<'_>) {
        let addr = self.addr.clone();
        self.events.emit(match progress {
            Progress::Started(step) => Event::StepStarted { addr, step: step.clone() },
            Progress::Working(activity) => Event::Working { addr, activity },
            Progress::Waiting(why, elapsed) => Event::Waiting { addr, why, elapsed },
            Progress::Failing(why) => Event::Ailing { addr, why },
        });
    }

    /// Runs steps in order. Consecutive steps on the same host are sent as one batch. Returns the
    /// replies of each step.
    ///
    /// Each step is journaled before it starts, so that the next run knows what to inspect after a
    /// crash. `after` is the planned object, which waits compare the host with.
    async fn run_steps(
        &mut self,
        after: &Value,
        steps: &[Step],
    ) -> Result<Vec<Vec<Reply>>, Diagnostic> {
        let mut replies: Vec<Vec<Reply>> = Vec::with_capacity(steps.len());
        while replies.len() < steps.len() {
            let step = &steps[replies.len()];
            match (&step.op, &step.host) {
                // `Resource::realize` has already done the computation.
                (Op::Compute { .. }, _) => {
                    self.done += 1;
                    replies.push(Vec::new());
                }
                (Op::Await { retry, .. }, _) => {
                    self.journal_intent(1).await?;
                    self.touched |= retry.is_some();
                    self.report(Progress::Started(step));
                    replies.push(self.wait(after, step).await?);
                    self.done += 1;
                }
                (Op::Call { .. }, Some(host)) => {
                    self.journal_intent(1).await?;
                    replies.extend(self.act(host, std::slice::from_ref(step)).await?);
                }
                (_, Some(host)) => {
                    let batch = next_batch(&steps[replies.len()..], host);
                    self.journal_intent(batch.len()).await?;
                    replies.extend(self.act(host, batch).await?);
                }
                (op, None) => {
                    let detail = format!("The step \"{op}\" of {} has no host.", self.addr);
                    return Err(Diagnostic::bug("Step without a host", detail));
                }
            }
        }
        Ok(replies)
    }

    /// Polls the hosts until the condition is met.
    ///
    /// A condition that fails or times out sets `is_refused`, which permits a rollback. An
    /// interrupt or an unreachable host does not.
    async fn wait(&mut self, after: &Value, step: &Step) -> Result<Vec<Reply>, Diagnostic> {
        let status = |replies: &[Reply]| (self.conditions.status)(after, step, replies);
        let activity = &self.conditions.activity;
        let wait = Wait {
            step,
            world: &*self.world,
            stop: self.stop.clone(),
            secrets: Secrets::of(after),
            allows_reboot: false,
            status,
            activity,
            report: |progress: Progress<'_>| self.report(progress),
        };
        let result = wait.run().await;
        result.map_err(|error| match error {
            WaitError::Interrupted => was_interrupted(step),
            WaitError::Failed { error, is_refused } => {
                self.is_refused = is_refused;
                error.diagnostic()
            }
        })
    }

    /// Waits until the journal records the next steps as started.
    async fn journal_intent(&mut self, step_count: usize) -> Result<(), Diagnostic> {
        let begun = self.done + step_count;
        // The first batch was journaled before the task started, and a rollback needs no entry.
        if begun <= self.begun {
            return Ok(());
        }
        let (durable, flushed) = oneshot::channel();
        let intent = Intent::Steps { index: self.index, begun, done: self.done, durable };
        let is_journaled = self.intent_sender.send(intent).is_ok() && flushed.await.is_ok();
        if !is_journaled {
            let detail = format!(
                "Cannot write the journal, so the next step of {} was not started.",
                self.addr
            );
            return Err(Diagnostic::external("Apply stopped between steps", detail).help(help!(
                "Run `{}` again to resume from the completed steps.",
                Quorate::Apply.scope(Scope::SameRun)
            )));
        }
        self.begun = begun;
        Ok(())
    }

    /// Waits until the state records these certificates.
    ///
    /// The result of the steps cannot decide this: a compromised host can keep a certificate and
    /// its key, and report that the write failed.
    async fn record_certificates(
        &self,
        certificates: Vec<IssuedCertificate>,
    ) -> Result<(), Diagnostic> {
        if certificates.is_empty() {
            return Ok(());
        }
        let (durable, flushed) = oneshot::channel();
        let intent = Intent::Install { certificates, durable };
        if self.intent_sender.send(intent).is_ok() && flushed.await.is_ok() {
            return Ok(());
        }
        let detail = format!(
            "Cannot write the state, so the certificate of {} was not sent to its host.",
            self.addr
        );
        Err(Diagnostic::external("Certificate not recorded", detail).help(help!(
            "Run `{}` again once the state can be written.",
            Quorate::Apply.scope(Scope::SameRun)
        )))
    }

    /// Runs one batch of steps on a host, and returns the replies of each step.
    async fn act(&mut self, host: &Host, steps: &[Step]) -> Result<Vec<Vec<Reply>>, Diagnostic> {
        let was_touched = self.touched;
        // Unless a failure proves otherwise, the host counts as changed.
        self.touched = true;
        let results = batch::run(&*self.world, host, steps, |progress| self.report(progress)).await;
        let (succeeded, unfinished) = steps.split_at(results.replies.len().min(steps.len()));
        self.done += succeeded.len();
        if let Some(error) = results.failed {
            // Only a step that is known not to have taken effect may trigger a rollback. After a
            // lost connection, it may have succeeded.
            self.is_refused = error.effect == FailureEffect::NotDone;
            // If nothing changed on the host, the previous state entry is restored. Otherwise the
            // next plan would treat an unmanaged file at this path as managed.
            let batch_changed_nothing = self.is_refused
                && succeeded.iter().all(|step| only_prepares(&step.op))
                && unfinished.first().is_none_or(|failed| fails_without_effect(&failed.op));
            self.touched = was_touched || !batch_changed_nothing;
            return Err(error.diagnostic());
        }
        if results.replies.len() != steps.len() {
            let detail = format!(
                "{host} returned results for {} of {} steps.",
                results.replies.len(),
                steps.len()
            );
            return Err(Diagnostic::bug("Missing step results", detail));
        }
        Ok(results.replies.into_iter().map(|reply| vec![reply]).collect())
    }
}

/// Sends one query.
pub(super) async fn ask(world: &dyn Look, ask: Ask) -> Result<Reply, WorldError> {
    let replies = world.ask(&ask.host, vec![ask.query]).await?;
    Ok(replies.into_iter().next().unwrap_or(Reply::Absent))
}

fn was_interrupted(step: &Step) -> Diagnostic {
    let detail = format!("{} was canceled because the run was interrupted.", title(step));
    let help = help!(
        "Run `{}` again to resume from the current state of the hosts.",
        Quorate::Apply.scope(Scope::SameRun)
    );
    Diagnostic::external("Wait interrupted", detail).help(help)
}

fn require_known(addr: &InstanceAddr, value: Value) -> Result<Value, Diagnostic> {
    if !value.is_wholly_known() {
        let detail = format!("{addr} was applied, but its resource type left a value unknown.");
        return Err(Diagnostic::bug("Unknown value after apply", detail));
    }
    Ok(value)
}

/// Refuses steps that do more than fill in the unknown contents of the `approved` ones, so that
/// every change to a host is a step that the plan has shown.
fn require_planned_steps(
    addr: &InstanceAddr,
    steps: &[Step],
    approved: &[Step],
) -> Result<(), Diagnostic> {
    let are_approved = steps.len() == approved.len()
        && steps.iter().zip(approved).all(|(step, approved)| step.completes(approved));
    if !are_approved {
        let detail =
            format!("The resource type of {addr} returned steps that differ from its plan.");
        return Err(Diagnostic::bug("Steps differ from the plan", detail));
    }
    Ok(())
}

/// Returns true if the operation writes no file that the object manages, even when it succeeds.
fn only_prepares(op: &Op) -> bool {
    matches!(op, Op::MakeDir { .. } | Op::KeepCopy { .. } | Op::Validate { .. })
}

/// Returns true if the operation has no effect when it fails.
fn fails_without_effect(op: &Op) -> bool {
    matches!(
        op,
        Op::WriteFile { .. }
            | Op::RemoveFile { .. }
            | Op::HideFile { .. }
            | Op::MakeDir { .. }
            | Op::KeepCopy { .. }
            | Op::Validate { .. }
    )
}

/// Returns the leading steps that can be sent to a host in one round trip.
fn next_batch<'s>(steps: &'s [Step], host: &Host) -> &'s [Step] {
    let is_unbatchable =
        |op: &Op| matches!(op, Op::Compute { .. } | Op::Await { .. } | Op::Call { .. });
    let is_batched = |step: &&Step| !is_unbatchable(&step.op) && step.host.as_ref() == Some(host);
    &steps[..steps.iter().take_while(is_batched).count()]
}
