//! The commands `quorate restart` and `quorate reboot`: their flags and output. The sequence is in
//! [`quorate_providers::etcd::rolling`].

use std::time::Duration;

use clap::Args as ClapArgs;
use quorate_engine::apply::Stop as StopSignal;
use quorate_engine::checks::Checks as _;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Target;
use quorate_providers::etcd::health::report::PlanChecks;
use quorate_providers::etcd::restore::find_cluster;
use quorate_providers::etcd::rolling::{self, BOOT_ID, Plan, Reboot, Request};

use super::maintenance::{begin, printer};
use crate::args::{LockArgs, duration};
use crate::audit;
use crate::context::{Context, Stop};
use crate::exit::Exit;
use crate::identity::now;
use crate::review::rollout::downtime_warning;
use crate::review::step_line;
use crate::session::{lock_state, registry, with_hosts};
use crate::text::{clean, count};
use crate::ui::RESTART;

/// Arguments of `restart`.
#[derive(Clone, Debug, ClapArgs)]
pub struct RestartArgs {
    /// The names of the members; omit for all members.
    #[arg(value_name = "MEMBER")]
    pub members: Vec<String>,
    /// The cluster, if the state contains several.
    #[arg(long, value_name = "NAME")]
    pub target: Option<Target>,
    /// Skip interactive approval.
    #[arg(long)]
    pub auto_approve: bool,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Arguments of `reboot`.
#[derive(Clone, Debug, ClapArgs)]
pub struct RebootArgs {
    /// Run this shell command as root on each host before its reboot, after leadership has moved
    /// away. It is printed and journaled, so it must not contain secrets.
    #[arg(long, value_name = "COMMAND")]
    pub before: Option<String>,
    /// How long a host may take to come back.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = duration)]
    pub timeout: Duration,
    /// The options shared with `restart`.
    #[command(flatten)]
    pub common: RestartArgs,
}

/// Restarts the members, after showing the steps for approval.
pub fn restart(context: &mut Context, args: &RestartArgs) -> Result<Exit, Stop> {
    run(context, args, None)
}

/// Reboots the members' hosts, after showing the steps for approval.
pub fn reboot(context: &mut Context, args: &RebootArgs) -> Result<Exit, Stop> {
    let local_boot_id = std::fs::read_to_string(BOOT_ID).ok().map(|id| id.trim().into());
    let reboot = Reboot { before: args.before.clone(), timeout: args.timeout, local_boot_id };
    run(context, &args.common, Some(reboot))
}

fn run(context: &mut Context, args: &RestartArgs, reboot: Option<Reboot>) -> Result<Exit, Stop> {
    let members = args.members.iter().map(|name| name.as_str().into()).collect();
    let (request, registry, now) = (Request { members, reboot }, registry(), now());
    let command = request.command();
    let mut locked = lock_state(context, command, args.lock.lock_timeout)?;
    let cluster = find_cluster(locked.state(), &registry, args.target.as_slice())?;
    let outcome = with_hosts(locked.lease(), async |hosts, interrupts| {
        let plan = rolling::plan(hosts, (locked.state(), &registry), &cluster, request, now).await;
        let plan = plan.map_err(|refusal| refusal.diagnostic)?;
        print_plan(context, &plan)?;
        if !args.auto_approve && !context.ui.approve(&RESTART, true)? {
            context.ui.line(format_args!("\nThe {command} was cancelled."))?;
            return Err(Stop::Cancelled);
        }
        context.ui.line("")?;
        let members = count(plan.turns.len(), "member");
        locked.note_plan(&Vec::from_iter(plan.turns.iter().map(|turn| turn.steps())));
        // The plan locks its hosts itself.
        let runner = begin(hosts, interrupts, &mut locked, &[]).await?;
        let result = plan.run::<Stop>(runner, &registry, printer(context)).await;
        if result.is_err() && *interrupts.stop.borrow() == StopSignal::Run {
            // The findings may explain the failure.
            let objects = locked.state().cluster_objects(&registry);
            let findings = PlanChecks.run(hosts, &objects, &[], &<_>::default(), now).await;
            findings.into_iter().for_each(|(_, finding)| context.diagnostics.push(finding));
        }
        result?;
        context.ui.line(format_args!("\nThe rolling {command} of {members} is complete."))?;
        Ok(Exit::Success)
    });
    audit::finish(context, &mut locked, outcome)
}

fn print_plan(context: &mut Context, plan: &Plan) -> Result<(), Stop> {
    let leader = plan.rollout.before.members.iter().find(|member| member.is_leader);
    let turns = plan.turns.iter().zip(1..).map(|(turn, number)| {
        let note = match leader.is_some_and(|leader| leader.name == turn.member) {
            _ if turn.is_done => " (done by an earlier run)",
            true => " (the leader)",
            false => "",
        };
        (format!("{number}. {}{note}", clean(&turn.member)), turn.steps())
    });
    let last = ("Final health check".to_owned(), plan.health_check.clone());
    for (title, steps) in turns.chain([last]).filter(|(_, steps)| !steps.is_empty()) {
        context.ui.line(title)?;
        steps
            .iter()
            .try_for_each(|step| context.ui.line(format_args!("  - {}", step_line(step))))?;
    }
    let downtime = downtime_warning(&plan.rollout);
    context.diagnostics.extend_with(downtime.map(|why| Diagnostic::warning("Downtime", why)));
    context.report_warnings();
    Ok(())
}
