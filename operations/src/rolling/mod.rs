//! Restarts the members of a cluster, or reboots their hosts and the Kubernetes nodes that use it,
//! one machine at a time. The CLI and the simulator share this sequence.
//!
//! Before a member stops, the state records its *incarnation*: the boot ID of its host, or the ID
//! of its process. Another incarnation proves the restart, also to a run that resumes this one.
//! Health alone does not: a member stays healthy for a moment after `systemctl reboot`, so the next
//! host would go down too.

mod machines;
mod plan;
mod planner;
mod preflight;
mod safety;
mod startup;
mod turn;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::apply::{Halt, Progress, StepRunner, Stop, check_unchanged};
use quorate_engine::diag::{Diagnostic, ErrorKind};
use quorate_engine::provider::Registry;
use quorate_engine::provider::machines::Disruption;
use quorate_engine::value::Text;
use quorate_engine::world::{FailureEffect, Host, Step, WorldError};
use quorate_transport::error;

use turn::Method;

pub use plan::{Plan, plan};
pub use turn::{BOOT_ID, BOOT_TARGET, RestartTurn};

/// The arguments of `quorate restart` or `quorate reboot`.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The names of members or nodes. Empty for all of them.
    pub names: BTreeSet<Text>,
    /// `None` to restart only processes.
    pub reboot: Option<Reboot>,
}

/// How to reboot the hosts.
#[derive(Clone, Debug)]
pub struct Reboot {
    /// A shell command that runs as root on each host before its reboot.
    pub before: Option<String>,
    /// How long a host may take to come back.
    pub timeout: Duration,
    /// The boot ID of the machine that runs Quorate, if it has one.
    pub local_boot_id: Option<Text>,
}

impl Request {
    /// Returns the command of `-before`.
    pub fn before(&self) -> Option<&str> {
        self.reboot.as_ref()?.before.as_deref()
    }

    /// Returns false for a restart without names, which restarts only etcd.
    fn covers_nodes(&self) -> bool {
        self.reboot.is_some() || !self.names.is_empty()
    }

    /// Returns the name of the command.
    pub fn command(&self) -> &'static str {
        if self.reboot.is_some() { "reboot" } else { "restart" }
    }
}

impl Plan {
    /// Returns what the remaining turns do to nodes, in order.
    pub fn disruptions(&self) -> impl Iterator<Item = &Disruption> {
        let pending = self.turns.iter().filter(|turn| !turn.is_done());
        pending.filter_map(|turn| turn.disruption.as_ref())
    }

    /// Returns a warning for each worker that is left out.
    pub fn repair_warnings(&self) -> impl Iterator<Item = Diagnostic> {
        self.in_repair.iter().map(|name| {
            let detail =
                format!("{name} is unreachable, and you have cordoned it, so it is skipped.");
            let help = "Once it is back, run this command with its name, and then uncordon it.";
            Diagnostic::warning("Worker is in repair", detail).help(help)
        })
    }

    /// Locks the hosts, checks that the plan is not stale, and runs its turns in order. Only those
    /// that are not done remain in the plan.
    ///
    /// # Errors
    /// Stops at the first failure. The same request then resumes with the remaining machines.
    pub async fn run<E: From<Diagnostic> + From<Halt>>(
        &mut self,
        mut runner: StepRunner<'_>,
        registry: &Registry,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<(), E> {
        let world = runner.world;
        let state = runner.state.state();
        // A reboot clears the lock in /run. The transport takes it again when it reconnects.
        let mut hosts: BTreeSet<Host> = state.hosts(registry).collect();
        // As in an apply, a worker must not be able to block the run by claiming to be locked.
        for worker in state.workers(registry) {
            hosts.remove(&worker.host);
        }
        let hosts: Vec<Host> = hosts.into_iter().collect();
        world.lock(&hosts, runner.state.holder()).await.map_err(Halt::World)?;
        let probe = || plan::probe_members(world, state, registry);
        check_unchanged(&self.assumed, probe).await.map_err(|stale| *stale)?;
        runner.operation = self.key.clone();
        runner.test_hosts(&self.test_pods, &mut report).await?;
        while let Some(turn) = self.turns.first().cloned() {
            let result = self.take_turn(&turn, &mut runner, &mut report).await;
            result.map_err(|halt| self.stopped_at(&turn, halt))?;
            self.turns.remove(0);
        }
        runner.in_order(&self.health_check, Stop::Finish, report).await?;
        Ok(runner.save(None)?)
    }

    async fn take_turn(
        &mut self,
        turn: &RestartTurn,
        runner: &mut StepRunner<'_>,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        runner.in_order(&turn.prepare, Stop::Finish, &mut report).await?;
        // A drain that fails uncordons the node itself.
        if let Some(drain) = &turn.drain {
            runner.in_order(std::slice::from_ref(drain), Stop::Finish, &mut report).await?;
        }
        if let Err(halt) = self.last_checks(turn, runner, &mut report).await {
            // The machine has not stopped, so its node takes pods again if it still works.
            if turn.is_cordoned
                && runner.in_order(&turn.release, Stop::Abort, report).await.is_err()
            {
                return Err(still_cordoned(turn, halt));
            }
            return Err(halt);
        }
        if let Some(method) = &turn.method {
            let result = self.restart(turn, method, runner, &mut report).await;
            result.map_err(|halt| still_cordoned(turn, halt))?;
        }
        let result = runner.in_order(&turn.after_restart(), Stop::Finish, &mut report).await;
        result.map_err(|halt| still_cordoned(turn, halt))?;
        self.record.finished.insert(turn.name.clone());
        runner.save(Some(self.record.clone()))?;
        if let Some(wait) = &turn.await_pinned {
            runner.in_order(std::slice::from_ref(wait), Stop::Finish, report).await?;
        }
        Ok(())
    }

    async fn last_checks(
        &self,
        turn: &RestartTurn,
        runner: &mut StepRunner<'_>,
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        if !turn.last_steps.is_empty() {
            runner.in_order(&turn.last_steps, Stop::Finish, report).await?;
        }
        startup::check_again(runner.world, turn, &self.request).await.map_err(Halt::World)
    }

    /// Ends the incarnation of a machine or its member, and waits for the next one.
    async fn restart(
        &mut self,
        turn: &RestartTurn,
        method: &Method,
        runner: &mut StepRunner<'_>,
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        // An incarnation from the plan could have ended since, which would pass for the restart.
        let previous = method.incarnation(runner.world, &turn.host).await;
        let previous = previous.and_then(|found| found.ok_or_else(|| exited(turn)));
        let previous = previous.map_err(Halt::World)?;
        self.record.previous.insert(turn.name.clone(), previous.clone());
        runner.save(Some(self.record.clone()))?;
        let steps = method.steps(&turn.host, &previous);
        match method {
            Method::Reboot(_) => reboot(turn, steps, &previous, runner, report).await,
            Method::Process { .. } => runner.in_order(&steps, Stop::Finish, report).await,
        }
    }

    /// Adds the machine and the next step to the error of a turn.
    fn stopped_at(&self, RestartTurn { name, host, .. }: &RestartTurn, halt: Halt) -> Halt {
        let error = match halt {
            Halt::World(error) if error.kind != Some(ErrorKind::InconsistentData) => error,
            other => return other,
        };
        let detail = format!(
            "{}\nThe rolling {} stopped at {name}. The machines after it were not changed.",
            error.detail,
            self.request.command()
        );
        let resume = help!(
            "Check the host {host} and `{}`. Then run the same command again: it continues with \
             the machines that are not done.",
            Quorate::Status
        );
        let help = Help::join(error.help.clone().into_iter().chain([resume]), "\n");
        Halt::World(WorldError { detail, help: Some(help), ..error })
    }
}

/// Adds to an error that the node of a turn was not uncordoned.
fn still_cordoned(turn: &RestartTurn, mut halt: Halt) -> Halt {
    if turn.is_cordoned
        && let Halt::World(error) = &mut halt
    {
        error.detail += "\nThe node stays cordoned until a run finds that it works.";
    }
    halt
}

/// Sends the reboot command, and waits until the host no longer has the `previous` boot ID.
async fn reboot(
    turn: &RestartTurn,
    [command, mut proof]: [Step; 2],
    previous: &Text,
    runner: &mut StepRunner<'_>,
    mut report: impl FnMut(Progress<'_>),
) -> Result<(), Halt> {
    match runner.in_order(&[command], Stop::Finish, &mut report).await {
        // A reboot may close the connection before the result arrives. So does a failure of SSH,
        // after which the host may never reboot. The command is not sent again, because the quorum
        // check is old by then. The run stops, and the next one repeats that check.
        Err(Halt::World(error)) if error.effect == FailureEffect::Unknown => {
            turn::require_shutdown(&turn.host, &mut proof);
        }
        result => result?,
    }
    let error = match runner.in_order(&[proof], Stop::Finish, report).await {
        Err(Halt::World(error)) => error,
        result => return result,
    };
    let summary = match turn::boot_id(runner.world, &turn.host).await {
        Some(boot_id) if boot_id == *previous => "Host did not reboot",
        _ => "Host did not come back",
    };
    Err(Halt::World(WorldError { summary, ..error }))
}

fn exited(turn: &RestartTurn) -> WorldError {
    error::world("Member is down", format!("{} has exited.", turn.name), "")
}
