//! Runs the steps of one object's change in order.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};

use super::Stop;
use super::wait::{Progress, Wait, WaitError, title};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::evaluation::Configured;
use crate::event::{Event, Events};
use crate::observe::join_all;
use crate::plan::Reader;
use crate::resource::{DataSource, Env, RealizeRequest, Realized, Resource, Rollback};
use crate::sensitive::Secrets;
use crate::value::Value;
use crate::world::{Act, Ask, FailureEffect, Host, Look, Op, Reply, Step, WorldError};

/// A request to the coordinator to journal the next steps before they run.
pub(super) struct Intent {
    pub index: usize,
    pub begun: usize,
    pub done: usize,
    /// Receives a message once the journal is synced. The channel is closed if the sync fails.
    pub durable: oneshot::Sender<()>,
}

/// The work on one object.
pub(super) enum Work {
    /// Creates or updates an object.
    Apply { resource: Arc<dyn Resource>, request: RealizeRequest },
    /// Removes an object.
    Delete { steps: Vec<Step>, resource: Arc<dyn Resource> },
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
            Work::Delete { steps, .. } => steps,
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
        computed + host.map_or(0, |host| batch(rest, host).len())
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
            Work::Delete { .. } => Ok(None),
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
    /// The object, or `None` if it was removed.
    pub result: Result<Option<Value>, Failure>,
}

/// A failed change.
pub(super) struct Failure {
    pub diagnostic: Box<Diagnostic>,
    /// True if any step had started.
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
    /// The member that reads the object's files. Its resource type evaluates the checks it added.
    pub reader: Option<Reader>,
    pub world: Arc<dyn Act>,
    pub env: Arc<dyn Env>,
    pub events: Arc<dyn Events>,
    pub intent_sender: mpsc::UnboundedSender<Intent>,
    pub stop: watch::Receiver<Stop>,
    /// True if any step has started.
    pub touched: bool,
    /// True if a step was rejected or timed out, rather than interrupted or cut off from its host.
    pub is_refused: bool,
    /// The number of steps that the journal records as started.
    pub begun: usize,
    /// The number of steps that have succeeded.
    pub done: usize,
}

impl Task {
    pub async fn run(mut self, work: Work) -> Done {
        let result = match work {
            Work::Apply { resource, request } => {
                self.create_or_update(resource, request).await.map(Some)
            }
            Work::Delete { steps, resource } => {
                self.steps(&*resource, &Value::NULL, &steps).await.map(|_| None)
            }
            Work::Record(value) => Ok(value),
            Work::Read { data, configured } => self.read(&*data, configured).await.map(Some),
        };
        let (touched, done) = (self.touched, self.done);
        let begun = self.begun.min(done + 1);
        let failure =
            |diagnostic| Failure { diagnostic: Box::new(diagnostic), touched, begun, done };
        Done { index: self.index, result: result.map_err(failure) }
    }

    async fn create_or_update(
        &mut self,
        resource: Arc<dyn Resource>,
        request: RealizeRequest,
    ) -> Result<Value, Diagnostic> {
        let approved = request.planned.steps.clone();
        let rollback = request.planned.rollback.clone();
        let computes = approved.iter().filter(|step| matches!(step.op, Op::Compute { .. }));
        computes.for_each(|step| self.report(Progress::Started(step)));
        let (kind, env) = (resource.clone(), self.env.clone());
        // Key generation is slow and must not block the coordinator.
        let realized = tokio::task::spawn_blocking(move || kind.realize(request, &*env)).await;
        let realized =
            realized.map_err(|error| Diagnostic::bug("Task panicked", error.to_string()))?;
        let Realized { after, steps } = realized.map_err(|refusal| refusal.diagnostic)?;
        require_planned_steps(&self.addr, &steps, &approved)?;
        let replies = match self.steps(&*resource, &after, &steps).await {
            Ok(replies) => replies,
            Err(failure) => {
                return Err(self.roll_back(&*resource, &after, rollback, failure).await);
            }
        };
        let value = resource.finish(after, &steps, &replies);
        require_known(&self.addr, resource.seal_results(value, &replies, &*self.env)?)
    }

    /// Rolls back a rejected change if the plan has rollback steps. Returns `failure` with the
    /// rollback result appended.
    async fn roll_back(
        &mut self,
        resource: &dyn Resource,
        after: &Value,
        rollback: Option<Rollback>,
        mut failure: Diagnostic,
    ) -> Diagnostic {
        let rollback = rollback.filter(|undo| self.is_refused && undo.covers.contains(&self.done));
        let Some(Rollback { steps, .. }) = rollback else { return failure };
        let why = failure.detail.lines().next().unwrap_or_default().to_owned();
        self.events.emit(Event::RollingBack { addr: self.addr.clone(), why });
        // The journal already marks the object as changing.
        let place = (self.done, std::mem::replace(&mut self.begun, usize::MAX));
        let outcome = self.steps(resource, after, &steps).await;
        (self.done, self.begun) = place;
        let result = match outcome {
            Ok(_) => {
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
        let clock = || self.env.now().saturating_mul(1000);
        let asks = data.look(&configured.typed).into_iter();
        let begun = clock();
        let replies = join_all(asks.map(|query| ask(&*self.world, query))).await;
        let replies: Result<Vec<Reply>, WorldError> = replies.into_iter().collect();
        let replies = replies.map_err(|error| error.diagnostic())?;
        let result = data.read(&configured.typed, &replies, &(begun..=clock()));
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

    /// Runs steps in order. Consecutive steps on the same host are sent as one batch.
    async fn steps(
        &mut self,
        resource: &dyn Resource,
        after: &Value,
        steps: &[Step],
    ) -> Result<Vec<Vec<Reply>>, Diagnostic> {
        let mut replies: Vec<Vec<Reply>> = Vec::with_capacity(steps.len());
        while replies.len() < steps.len() {
            let step = &steps[replies.len()];
            match (&step.op, &step.host) {
                (Op::Compute { .. }, _) => {
                    self.done += 1;
                    replies.push(Vec::new());
                }
                (Op::Await { .. }, _) => {
                    self.journal_intent(1).await?;
                    self.report(Progress::Started(step));
                    replies.push(self.wait(resource, after, step).await?);
                    self.done += 1;
                }
                (Op::Call { .. }, Some(host)) => {
                    self.journal_intent(1).await?;
                    replies.extend(self.act(host, std::slice::from_ref(step)).await?);
                }
                (_, Some(host)) => {
                    let batch = batch(&steps[replies.len()..], host);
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

    /// Polls the hosts until the resource type reports that the condition is met.
    async fn wait(
        &mut self,
        resource: &dyn Resource,
        after: &Value,
        step: &Step,
    ) -> Result<Vec<Reply>, Diagnostic> {
        let status = |replies: &[Reply]| {
            let check = self.reader.as_ref().and_then(|reader| reader.check_status(step, replies));
            check.unwrap_or_else(|| resource.wait_status(after, step, replies))
        };
        let report = |progress: Progress<'_>| self.report(progress);
        let activity = &|replies: &[Reply]| resource.activity(replies);
        let (look, stop, secrets) = (&*self.world, self.stop.clone(), Secrets::of(after));
        let wait =
            Wait { step, look, stop, secrets, allows_reboot: false, status, activity, report };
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
    async fn journal_intent(&mut self, steps: usize) -> Result<(), Diagnostic> {
        let (begun, done) = (self.done + steps, self.done);
        if begun <= self.begun {
            return Ok(());
        }
        let (durable, is_durable) = oneshot::channel();
        let sent = self.intent_sender.send(Intent { index: self.index, begun, done, durable });
        if sent.is_err() || is_durable.await.is_err() {
            let detail = format!(
                "Cannot write the journal, so the next step of {} was not started.",
                self.addr
            );
            return Err(Diagnostic::external("Apply stopped between steps", detail)
                .help("Run `quorate apply` again to resume from the completed steps."));
        }
        self.begun = begun;
        Ok(())
    }

    async fn act(&mut self, host: &Host, steps: &[Step]) -> Result<Vec<Vec<Reply>>, Diagnostic> {
        let earlier = std::mem::replace(&mut self.touched, true);
        let acted = super::batch::run(&*self.world, host, steps, |at| self.report(at)).await;
        let (done, rest) = steps.split_at(acted.replies.len().min(steps.len()));
        self.done += done.len();
        match acted.failed {
            Some(error) => {
                // If nothing changed on the host, the previous state entry is restored. Otherwise
                // the next plan would treat an unmanaged file at this path as managed.
                let creates_no_file = |step: &Step| {
                    matches!(
                        step.op,
                        Op::MakeDir { .. } | Op::KeepCopy { .. } | Op::Validate { .. }
                    )
                };
                self.is_refused = error.effect == FailureEffect::NotDone;
                let untouched = self.is_refused
                    && done.iter().all(creates_no_file)
                    && rest.first().is_none_or(|step| fails_without_effect(&step.op));
                self.touched = earlier || !untouched;
                Err(error.diagnostic())
            }
            None if acted.replies.len() == steps.len() => {
                Ok(acted.replies.into_iter().map(|reply| vec![reply]).collect())
            }
            None => Err(Diagnostic::bug(
                "Missing step results",
                format!(
                    "{host} returned results for {} of {} steps.",
                    acted.replies.len(),
                    steps.len()
                ),
            )),
        }
    }
}

/// Sends one query.
pub(super) async fn ask(world: &dyn Look, ask: Ask) -> Result<Reply, WorldError> {
    let replies = world.ask(&ask.host, vec![ask.query]).await?;
    Ok(replies.into_iter().next().unwrap_or(Reply::Absent))
}

fn was_interrupted(step: &Step) -> Diagnostic {
    let detail = format!("{} was canceled because the run was interrupted.", title(step));
    let help = "Run `quorate apply` again to resume from the current state of the hosts.";
    Diagnostic::external("Wait interrupted", detail).help(help)
}

fn require_known(addr: &InstanceAddr, value: Value) -> Result<Value, Diagnostic> {
    match value.is_wholly_known() {
        true => Ok(value),
        false => Err(Diagnostic::bug(
            "Unknown value after apply",
            format!("{addr} was applied, but its resource type left a value unknown."),
        )),
    }
}

fn require_planned_steps(
    addr: &InstanceAddr,
    steps: &[Step],
    approved: &[Step],
) -> Result<(), Diagnostic> {
    let same = steps.len() == approved.len()
        && steps.iter().zip(approved).all(|(step, approved)| step.completes(approved));
    match same {
        true => Ok(()),
        false => Err(Diagnostic::bug(
            "Steps differ from the plan",
            format!("The resource type of {addr} returned steps that differ from its plan."),
        )),
    }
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
fn batch<'s>(steps: &'s [Step], host: &Host) -> &'s [Step] {
    let is_unbatchable =
        |op: &Op| matches!(op, Op::Compute { .. } | Op::Await { .. } | Op::Call { .. });
    let is_batched = |step: &&Step| !is_unbatchable(&step.op) && step.host.as_ref() == Some(host);
    &steps[..steps.iter().take_while(is_batched).count()]
}
