//! How a restore makes its plans, runs its steps and writes the state.

use quorate_engine::apply::{
    Halt, Outcome, Progress, Revalidated, StepRunner, Stop, apply, revalidate,
};
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep, Severity};
use quorate_engine::event::Event;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Extent, PlanOptions, Planning, Target, schedule};
use quorate_engine::refactor::in_order;
use quorate_engine::state::Entry;
use quorate_engine::world::{Host, Step, WorldError};

use super::kubernetes::or_only_etcd;
use super::{Operator, Proposal, Restoring, Survey};
use crate::etcd::wait;

/// The name under which the journal records steps that are not part of a plan.
pub const OPERATION: &str = "restore";

type Planned = (Planning, Observed);

impl<O: Operator> Restoring<'_, O> {
    /// Asks for approval, and locks the members' hosts. Then records the pending renames, because
    /// the plans that follow each cover only a part of the cluster.
    pub(super) async fn approve(
        &mut self,
        proposal: &Proposal<'_>,
        found: &Survey,
    ) -> Result<(), O::Error> {
        self.operator.approve(proposal, found)?;
        let hosts = Vec::from_iter(found.members.members.iter().map(|of| of.known.host.clone()));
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
        let (extent, restore) = (Extent::Only(targets), self.cluster.targets.clone());
        self.plan(PlanOptions { extent, restore, ..PlanOptions::default() }).await
    }

    /// Joins the other members to the restored one, with an ordinary plan.
    pub(super) async fn join(&mut self) -> Result<Outcome, O::Error> {
        let extent = Extent::Only(self.targets());
        let planned = self.plan(PlanOptions { extent, ..PlanOptions::default() }).await?;
        let plan = self.revalidate(planned).await?;
        plan.plan().unreached.iter().for_each(|of| self.diagnostics.push(of.error.diagnostic()));
        Ok(self.apply(plan).await)
    }

    async fn plan(&mut self, options: PlanOptions) -> Result<Planned, O::Error> {
        let mut found = Diagnostics::default();
        let result = self.operator.plan(self.state.state(), &options, &mut found).await;
        let (mut planning, observed) = result.inspect_err(|_| {
            // Advice to run this command would hide the warning that says how to unblock it.
            found.retain(|of| {
                of.severity == Severity::Error || of.next_step() != Some(&NextStep::Restore)
            });
            let modules =
                self.cluster.control_planes.keys().filter(|of| !self.cluster.contains(of));
            for error in found.iter().cloned() {
                let is_about =
                    |of: &_| error.address.iter().any(|at| at.starts_with(&format!("{of}.")));
                let is_optional =
                    modules.clone().any(|of| is_about(&of.module)) && !options.restore.is_empty();
                self.diagnostics.push(if is_optional { or_only_etcd(error) } else { error });
            }
        })?;
        // The restore resolves the members' existing problems, and the user gave no `-target`.
        found.retain(|warning| observed.remarks.iter().all(|(_, remark)| remark != warning));
        planning.plan.warnings.retain(|warning| Some(warning) != options.warning().as_ref());
        planning.plan.warnings.extend(found.iter().cloned());
        Ok((planning, observed))
    }

    pub(super) async fn revalidate(
        &mut self,
        (planning, observed): Planned,
    ) -> Result<Revalidated, O::Error> {
        let (graph, config) = (self.run.config_graph, &self.run.inputs.config);
        let schedule = schedule(&planning, graph, config, self.state.state())?;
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
        failed.chain(outcome.output_errors).for_each(|why| self.diagnostics.push(why));
        outcome.store_error.map_or(Ok(()), |error| Err(Halt::from(error)))?;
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
            conditions: wait::CONDITIONS,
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
        let errors = failed.into_iter().map(|(_, halt)| match halt {
            Halt::World(error) => self.diagnostics.error(explain(error).diagnostic()).into(),
            other => other.into(),
        });
        errors.collect::<Vec<O::Error>>().pop().map_or(Ok(()), Err)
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
