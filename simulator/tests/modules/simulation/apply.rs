//! Plans and applies the configuration of a run, and checks the invariants afterward.

use std::time::Duration;

use quorate_engine::apply::Outcome;
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep, Severity};
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_transport::fake::HostFault;
use tokio::time::timeout;

use super::coverage::Situation;
use super::invariants::Before;
use super::run::{ApplyResult, ApplyStatus, Run};
use super::script::Act;
use crate::commands::PendingPlan;
use crate::{Planned, text};

/// The result of planning. Anything may happen before it is applied.
pub(super) struct Plan {
    options: PlanOptions,
    form: Form,
}

enum Form {
    Refused(Diagnostics),
    /// `apply` waits at its prompt.
    Pending(Box<PendingPlan>),
    /// The file of `plan -out`.
    Saved(Vec<u8>),
}

impl Run {
    /// Plans and applies the configuration with any scheduled faults, then checks the invariants.
    pub async fn apply(
        &mut self,
        options: PlanOptions,
        time_limit: Duration,
    ) -> Result<ApplyResult, String> {
        let plan = self.plan(options).await?;
        self.apply_plan(plan, time_limit).await
    }

    /// Makes a plan, which must not change any host.
    pub async fn plan(&mut self, options: PlanOptions) -> Result<Plan, String> {
        self.advance_seconds(1).await;
        self.simulation.write();
        self.wait();
        let steps = self.steps();
        let form = match self.bench.make_plan(&self.hcl(), &options).await {
            Ok(pending) => Form::Pending(Box::new(pending)),
            Err(diagnostics) => Form::Refused(diagnostics),
        };
        if self.steps() != steps {
            return Err("a plan executed steps".to_owned());
        }
        if let Form::Pending(pending) = &form
            && options == PlanOptions::default()
        {
            let Planned { changes, diagnostics, .. } = &pending.planned;
            self.check_empty_plan_implies_quorum(changes, diagnostics)?;
            self.check_skipped_objects_have_a_rule(&pending.planned)?;
        }
        Ok(Plan { options, form })
    }

    /// Turns a plan into a plan file.
    pub fn save(&self, plan: Plan) -> Plan {
        match plan.form {
            Form::Pending(pending) => {
                Plan { form: Form::Saved(self.bench.save_plan(*pending)), ..plan }
            }
            Form::Refused(_) | Form::Saved(_) => plan,
        }
    }

    /// Lets a client write, applies a plan with any scheduled faults, and checks the invariants.
    pub async fn apply_plan(
        &mut self,
        Plan { options, form }: Plan,
        time_limit: Duration,
    ) -> Result<ApplyResult, String> {
        self.simulation.write();
        self.wait();
        let before = self.before();
        if !self.simulation.has_data() {
            self.allow_bootstrap_if_unguarded();
        }
        let pending = match form {
            Form::Refused(diagnostics) => Err(diagnostics),
            Form::Pending(pending) => Ok(*pending),
            Form::Saved(file) => self.bench.load_plan(&file),
        };
        let applied = timeout(time_limit, async { self.bench.apply_plan(pending?).await }).await;
        self.finish_sent_steps().await;
        let result = match applied {
            // The apply was killed after its plan was shown.
            Err(_) => ApplyResult { status: ApplyStatus::Partial, diagnostics: self.bench.shown() },
            Ok(Err(diagnostics)) if self.steps() != before.steps => {
                return Err(format!("a refused plan executed steps | {}", text(&diagnostics)));
            }
            Ok(Err(diagnostics)) => ApplyResult { status: ApplyStatus::Refused, diagnostics },
            Ok(Ok((planned, outcome))) => self.finished(&before, &options, planned, outcome)?,
        };
        let (hcl, end) = (self.hcl(), format!("{:?}", result.status));
        self.act(Act::Run { hcl, words: cli_args(&options), end });
        self.log_steps(&before);
        self.log_result(&result);
        self.free_names_of_removed_cas();
        self.clear_faults();
        self.wait();
        self.check_invariants(&before, &options, result.status).map(|()| result)
    }

    pub fn check_invariants(
        &self,
        before: &Before,
        options: &PlanOptions,
        status: ApplyStatus,
    ) -> Result<(), String> {
        if options.goal != Goal::Destroy {
            self.check_no_data_deleted(before)?;
        }
        self.check_safety()?;
        self.check_hosts_usable(before)?;
        self.check_no_revoked_certificate_in_use(before)?;
        self.check_hand_made_left_alone(&before.hand_made, options)?;
        self.check_no_data_loss(before)?;
        if status == ApplyStatus::Complete && options.goal != Goal::Destroy {
            self.check_success_implies_health(before)?;
        }
        self.check_api_servers_keep_etcd(before, status)
    }

    /// Evaluates an apply that was neither refused nor killed.
    fn finished(
        &mut self,
        before: &Before,
        options: &PlanOptions,
        planned: Planned,
        outcome: Outcome,
    ) -> Result<ApplyResult, String> {
        self.check_unplanned_members_unchanged(before, &planned.changes)?;
        if !planned.moves.is_empty() {
            self.log(format!("  {}", planned.moves.join(", ")));
        }
        let (is_complete, mut diagnostics) = (outcome.is_complete(), planned.diagnostics);
        let failed = outcome.failed.into_iter().map(|(_, why)| why);
        failed.chain(outcome.unhealthy).for_each(|why| diagnostics.push(why));
        if is_complete && planned.unreached.is_empty() && *options == PlanOptions::default() {
            let mut placements = self.desired.members.values();
            if !placements.any(|(host, _)| self.is_unreachable(*host)) {
                if let Some(previous) = self.applied.replace(self.desired.clone()) {
                    let situations = Situation::of_change(&previous, &self.desired);
                    situations.into_iter().for_each(|situation| self.reach(situation));
                }
                if self.desired.keep_existing_config.is_empty() {
                    self.is_guarded = true;
                }
            }
        }
        let status = if is_complete { ApplyStatus::Complete } else { ApplyStatus::Partial };
        Ok(ApplyResult { status, diagnostics })
    }

    pub fn log_result(&mut self, result: &ApplyResult) {
        // Errors first, because they matter most.
        let is_error = |d: &&Diagnostic| d.severity == Severity::Error;
        let (errors, others): (Vec<_>, Vec<_>) = result.diagnostics.iter().partition(is_error);
        errors.iter().for_each(|error| super::coverage::count(format!("error: {}", error.summary)));
        let mut all = Diagnostics::default();
        let others = others.into_iter().filter(|d| d.next.is_some());
        errors.into_iter().chain(others).for_each(|d| all.push(d.clone()));
        let diagnostics: String = text(&all).chars().take(900).collect();
        self.log(format!("  -> {:?} {}", result.status, diagnostics.replace('\n', "\n     ")));
        for warning in result.diagnostics.iter() {
            let Some(NextStep::Wipe { host }) = warning.next_step() else { continue };
            let Ok(host) = host.trim_start_matches('h').parse::<usize>() else { continue };
            let is_watched = warning.help.iter().any(|help| help.plain().contains("keep watching"));
            // Quorate cleans up a lost host only if it returns with the data of its member.
            if self.wipes_lost_hosts || !is_watched || self.has_hand_made_data(host) {
                self.abandoned.insert(host);
            }
        }
    }

    /// Clears the faults that were scheduled for an apply. Unreachable hosts stay unreachable.
    pub fn clear_faults(&self) {
        self.simulation.overload([]);
        self.bench.before_apply.lock().unwrap().take();
        for host in &self.hosts {
            let mut world = host.world();
            world.fault = world.fault.filter(|fault| *fault == (0, HostFault::Unreachable));
        }
    }
}

/// Returns the command-line arguments for these options.
fn cli_args(options: &PlanOptions) -> Vec<String> {
    let command = if options.goal == Goal::Destroy { "destroy" } else { "apply" };
    let renewal = (options.goal == Goal::RenewOnly).then(|| "-renew-only".to_owned());
    let part: Vec<String> = match &options.extent {
        Extent::All => Vec::new(),
        Extent::Only(targets) => targets.iter().map(|target| format!("-target={target}")).collect(),
        Extent::Except(targets) => {
            targets.iter().map(|target| format!("-exclude={target}")).collect()
        }
    };
    let replaced = options.replace.iter().map(|addr| format!("-replace={addr}"));
    let words = [command, "-auto-approve"].map(str::to_owned).into_iter();
    words.chain(renewal).chain(part).chain(replaced).collect()
}
