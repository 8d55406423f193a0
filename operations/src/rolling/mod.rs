//! Restarts the members of a cluster, or reboots their hosts and the Kubernetes nodes that use it,
//! one machine or one batch of workers at a time. The CLI and the simulator share this sequence.
//!
//! Before a member stops, the state records its *incarnation*: the boot ID of its host, or the ID
//! of its process. Another incarnation proves the restart, also to a run that resumes this one.
//! Health alone does not: a member stays healthy for a moment after `systemctl reboot`, so the next
//! host would go down too.

mod machines;
mod plan;
mod planner;
mod preflight;
mod round;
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
use quorate_engine::world::{Host, WorldError};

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
        while !self.turns.is_empty() {
            self.run_next_round(&mut runner, &mut report).await?;
        }
        runner.in_order(&self.health_check, Stop::Finish, report).await?;
        Ok(runner.save(None)?)
    }

    /// Lets all turns of a round end, even if one fails. Those that fail remain in the plan.
    async fn run_next_round(
        &mut self,
        runner: &mut StepRunner<'_>,
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        let mut rounds = self.turns.chunk_by(|first, next| first.round == next.round);
        let turns = rounds.next().unwrap_or_default();
        let results = round::run(turns, &self.request, &mut self.record, runner, report).await;
        let later = self.turns.split_off(results.len());
        let mut failures = Vec::new();
        for (turn, result) in std::mem::take(&mut self.turns).into_iter().zip(results) {
            if let Err(halt) = result {
                failures.push(halt);
                self.turns.push(turn);
            }
        }
        let failure = self.describe_failures(failures);
        self.turns.extend(later);
        failure.map_or(Ok(()), Err)
    }

    /// Returns one error for the failures of the remaining turns, with the machine and the next
    /// step.
    fn describe_failures(&self, failures: Vec<Halt>) -> Option<Halt> {
        let mut failures = self.turns.iter().zip(failures);
        let (RestartTurn { name, host, .. }, first) = failures.next()?;
        let error = match first {
            Halt::World(error) if error.kind != Some(ErrorKind::InconsistentData) => error,
            other => return Some(other),
        };
        let mut detail = error.detail.clone();
        for (turn, halt) in failures {
            if let Halt::World(other) = halt {
                detail += &format!("\n{} has failed too: {}", turn.name, other.detail);
            }
        }
        detail += &format!(
            "\nThe rolling {} stopped at {name}. No further machine was changed.",
            self.request.command()
        );
        let resume = help!(
            "Check the host {host} and `{}`. Then run the same command again: it continues with \
             the machines that are not done.",
            Quorate::Status
        );
        let help = Help::join(error.help.clone().into_iter().chain([resume]), "\n");
        Some(Halt::World(WorldError { detail, help: Some(help), ..error }))
    }
}
