//! How a restore makes its plans, runs its steps and writes the state.

use quorate_engine::apply::{
    Halt, Outcome, Progress, Revalidated, StepRunner, Stop, apply, revalidate,
};
use quorate_engine::diag::{Diagnostic, Diagnostics, ErrorKind, NextStep, Severity};
use quorate_engine::event::Event;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Planning, schedule};
use quorate_engine::scope::{Extent, PlanOptions, Target};
use quorate_engine::state::Entry;
use quorate_engine::state::refactor::in_order;
use quorate_engine::world::{Host, Step, WorldError};
use quorate_providers::waits;

use super::kubernetes::or_only_etcd;
use super::start_obstacles::joins_to_go_first;
use super::{Operator, Proposal, Restoring, Survey};

/// The name under which the journal records steps that are not part of a plan.
pub const OPERATION: &str = "restore";

/// A plan, and the observations that it rests on.
pub(super) struct Planned {
    pub planning: Planning,
    pub observed: Observed,
}

impl<O: Operator> Restoring<'_, O> {
    /// Asks for approval, and locks the members' hosts. Then records the pending renames, because
    /// the plans that follow each cover only a part of the cluster.
    pub(super) async fn approve(
        &mut self,
        proposal: &Proposal<'_>,
        found: &Survey,
    ) -> Result<(), O::Error> {
        self.operator.approve(proposal, found)?;
        if let Some(plan) = proposal.plan_to_sign() {
            self.operator.sign(plan).await?;
        }
        let hosts: Vec<Host> =
            found.members.members.iter().map(|member| member.known.host.clone()).collect();
        self.run.world.lock(&hosts, self.state.holder()).await.map_err(Halt::World)?;
        let moves = std::mem::take(&mut self.cluster.moved_from).into_iter();
        let moves = in_order(moves.map(|(to, from)| (from, to)).collect()).into_iter();
        Ok(self.save(moves.map(|(from, to)| Entry::Moved { from, to }).collect())?)
    }

    /// Plans these targets for a cluster whose members are replaced.
    pub(super) async fn plan_restored(
        &mut self,
        targets: Vec<Target>,
    ) -> Result<Planned, O::Error> {
        let restore = self.cluster.targets.clone();
        self.plan(PlanOptions { extent: Extent::Only(targets), restore, ..PlanOptions::default() })
            .await
    }

    /// Joins the other members to the restored one, with an ordinary plan.
    ///
    /// That plan has no prompt of its own. It can be made only once the restored member serves, and
    /// a prompt would leave a single voter running. The first prompt has named the members.
    pub(super) async fn join(&mut self) -> Result<Outcome, O::Error> {
        let mut planned = self.plan_joins(self.targets()).await?;
        // A failed join ends its apply, which would leave the cluster with a single voter.
        let sound =
            joins_to_go_first(&*self.run.world, &self.cluster, &planned.planning.plan).await;
        if !sound.is_empty() {
            let sound = self.plan_joins(sound).await?;
            let plan = self.revalidate(sound).await?;
            let outcome = self.apply(plan).await;
            if !outcome.is_complete() {
                return Ok(outcome);
            }
            planned = self.plan_joins(self.targets()).await?;
        }
        let plan = self.revalidate(planned).await?;
        for host in &plan.plan().unreached {
            self.diagnostics.push(host.error.diagnostic());
        }
        Ok(self.apply(plan).await)
    }

    async fn plan_joins(&mut self, targets: Vec<Target>) -> Result<Planned, O::Error> {
        self.plan(PlanOptions { extent: Extent::Only(targets), ..PlanOptions::default() }).await
    }

    async fn plan(&mut self, options: PlanOptions) -> Result<Planned, O::Error> {
        let options = PlanOptions { is_part_of_restore: true, ..options };
        let mut found = Diagnostics::default();
        let result = self.operator.plan(self.state.state(), &options, &mut found).await;
        let (mut planning, observed) = match result {
            Ok(planned) => planned,
            Err(error) => {
                self.report_failed_plan(&found, &options);
                return Err(error);
            }
        };
        // The restore resolves the members' existing problems, and the user gave no `-target`.
        found.retain(|warning| observed.remarks.iter().all(|(_, remark)| remark != warning));
        planning.plan.warnings.retain(|warning| Some(warning) != options.warning().as_ref());
        planning.plan.warnings.extend(found.iter().cloned());
        Ok(Planned { planning, observed })
    }

    fn report_failed_plan(&mut self, found: &Diagnostics, options: &PlanOptions) {
        let is_before_joins = !options.restore.is_empty();
        for diagnostic in found.iter().cloned() {
            // Advice to run this command would hide the warning that says how to unblock it.
            let advises_restore = diagnostic.next_step() == Some(&NextStep::Restore);
            if advises_restore && diagnostic.severity != Severity::Error {
                continue;
            }
            // A restore expects a cluster without quorum, so that is not why it has failed.
            if diagnostic.kind == Some(ErrorKind::NoQuorum) {
                self.diagnostics.push(diagnostic.as_warning());
                continue;
            }
            // A problem of a control plane must not block the recovery of etcd.
            if is_before_joins && self.is_about_control_plane(&diagnostic) {
                self.diagnostics.push(or_only_etcd(diagnostic));
            } else {
                self.diagnostics.push(diagnostic);
            }
        }
    }

    /// Returns true if a diagnostic is about a module that `-etcd-only` leaves out.
    fn is_about_control_plane(&self, diagnostic: &Diagnostic) -> bool {
        let Some(address) = &diagnostic.address else { return false };
        self.cluster
            .control_planes
            .keys()
            .filter(|control_plane| !self.cluster.contains(control_plane))
            .any(|control_plane| address.starts_with(&format!("{}.", control_plane.module)))
    }

    pub(super) async fn revalidate(&mut self, planned: Planned) -> Result<Revalidated, O::Error> {
        let Planned { planning, observed } = planned;
        // As in an apply, a signer can fail only before the first step of a plan.
        self.operator.sign(&planning.plan).await?;
        let config = &self.run.inputs.config;
        let schedule = schedule(&planning, self.run.config_graph, config, self.state.state())?;
        let plan = revalidate(&self.run, (planning, schedule), &observed, self.state).await;
        Ok(plan.map_err(|rejection| rejection.report(&mut self.diagnostics))?)
    }

    async fn apply(&mut self, plan: Revalidated) -> Outcome {
        let jobs = plan.plan().job_count();
        self.operator.during(jobs, apply(self.run.clone(), plan, self.state)).await
    }

    /// Applies a plan, and fails unless all of its changes are made.
    pub(super) async fn apply_completely(&mut self, plan: Revalidated) -> Result<(), O::Error> {
        let outcome = self.apply(plan).await;
        let is_complete = outcome.is_complete();
        let failed = outcome.failed.into_iter().map(|(_, why)| why).chain(outcome.unhealthy);
        for error in failed.chain(outcome.output_errors) {
            self.diagnostics.push(error);
        }
        if let Some(error) = outcome.store_error {
            return Err(Halt::from(error).into());
        }
        self.diagnostics.reported()?;
        if is_complete { Ok(()) } else { Err(Halt::Interrupted.into()) }
    }

    /// Runs steps on all their hosts at once, and returns the hosts that did not finish. The steps
    /// are canceled from the stop level given.
    pub(super) async fn on_hosts(
        &mut self,
        steps: Vec<Step>,
        cancel_at: Stop,
    ) -> Result<Vec<(Host, Halt)>, Halt> {
        let run = &self.run;
        let mut runner = StepRunner {
            operation: OPERATION.into(),
            world: &*run.world,
            state: self.state,
            now: run.inputs.now,
            stop: run.stop.clone(),
            conditions: waits::CONDITIONS,
        };
        let report = |host: &Host, progress: Progress<'_>| match progress {
            Progress::Started(step) => run.events.emit(Event::HostStep { step: step.clone() }),
            Progress::Working(activity) => {
                run.events.emit(Event::HostWorking { host: host.clone(), activity })
            }
            Progress::Waiting(..) | Progress::Failing(_) => {}
        };
        Ok(self.operator.during(0, runner.by_host(&steps, cancel_at, report)).await?)
    }

    /// Like [`Self::on_hosts`], but fails unless all hosts finish.
    pub(super) async fn on_all_hosts(&mut self, steps: Vec<Step>) -> Result<(), O::Error> {
        let failed = self.on_hosts(steps, Stop::Finish).await?;
        self.report(failed, |error| error)
    }

    /// Reports each failure as `explain` words it, and fails if there is any.
    pub(super) fn report(
        &mut self,
        failed: Vec<(Host, Halt)>,
        explain: impl Fn(WorldError) -> WorldError,
    ) -> Result<(), O::Error> {
        let mut result = Ok(());
        for (_, halt) in failed {
            result = Err(match halt {
                Halt::World(error) => self.diagnostics.error(explain(error).diagnostic()).into(),
                other => other.into(),
            });
        }
        result
    }

    /// Removes temporary files, and ends the operation. A failed removal is only a warning.
    pub(super) async fn clean_up(&mut self, steps: Vec<Step>) -> Result<(), O::Error> {
        for (host, halt) in self.on_hosts(steps, Stop::Finish).await? {
            let detail = match halt {
                Halt::World(error) => error.detail,
                _ => format!("The command was interrupted, and {host} may still be busy."),
            };
            let warning = Diagnostic::warning("Temporary restore files not removed", detail);
            let help = "Unless a restore is unfinished, you can delete `quorate-restore` in \
                        /var/lib and in the data directory to free disk space.";
            self.diagnostics.push(warning.help(help));
        }
        Ok(self.save(vec![Entry::Maintenance { operation: OPERATION.into(), work: None }])?)
    }

    pub(super) fn save(&mut self, entries: Vec<Entry>) -> Result<(), Halt> {
        if !entries.is_empty() {
            self.state.record(&entries)?;
            self.state.fold()?;
        }
        Ok(())
    }
}
