//! The commands `quorate restart` and `quorate reboot`: their flags and output. The sequence is in
//! [`quorate_operations::rolling`].

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args as ClapArgs;
use quorate_engine::advice::help;
use quorate_engine::apply::Stop as StopSignal;
use quorate_engine::plan::Safeguards;
use quorate_engine::provider::host_checks::Checks as _;
use quorate_engine::scope::Target;
use quorate_operations::health::report::PlanChecks;
use quorate_operations::rolling::{self, BOOT_ID, Plan, Reboot, Request, RestartTurn};
use quorate_providers::etcd::find_cluster;
use quorate_providers::kubeadm::plan::turns::blocked_warning;

use crate::args::{LockArgs, duration};
use crate::backend::lock_state;
use crate::hosts::with_hosts;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::review::{
    Field, KubernetesSummary, NOTHING_TO_REVERT, Timeline, grouped, lost_in_drains, rollout,
    step_line,
};
use crate::run::condition::{self, Condition, SECOND_QUERY_AFTER};
use crate::run::maintenance::{begin, printer};
use crate::run::session::finish_run;
use crate::ui::APPLY;
use crate::wording::text::{clean, count, some_of};

/// Arguments of `restart`.
#[derive(Clone, Debug, ClapArgs)]
pub struct RestartArgs {
    /// The names of members or Kubernetes nodes; omit to restart all members, or to reboot all
    /// machines.
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// The etcd cluster, if the state contains several.
    #[arg(long, value_name = "NAME")]
    pub target: Option<Target>,
    /// Skip interactive approval.
    #[arg(long)]
    pub auto_approve: bool,
    /// Show every step.
    #[arg(long)]
    pub verbose: bool,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Arguments of `reboot`.
#[derive(Clone, Debug, ClapArgs)]
pub struct RebootArgs {
    /// Run this shell command as root on each host before its reboot, after its drain and after
    /// leadership has moved away. It is printed and journaled, so it must not contain secrets.
    #[arg(long, value_name = "COMMAND")]
    pub before: Option<String>,
    /// How long a host may take to come back.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = duration)]
    pub timeout: Duration,
    /// The options shared with `restart`.
    #[command(flatten)]
    pub common: RestartArgs,
}

/// Restarts the members, after showing a summary for approval.
pub fn restart(context: &mut Context, args: &RestartArgs) -> Result<Exit, Stop> {
    run(context, args, None)
}

/// Reboots the hosts of members and nodes, after showing a summary for approval.
pub fn reboot(context: &mut Context, args: &RebootArgs) -> Result<Exit, Stop> {
    let local_boot_id = std::fs::read_to_string(BOOT_ID).ok().map(|id| id.trim().into());
    let reboot = Reboot { before: args.before.clone(), timeout: args.timeout, local_boot_id };
    run(context, &args.common, Some(reboot))
}

fn run(context: &mut Context, args: &RestartArgs, reboot: Option<Reboot>) -> Result<Exit, Stop> {
    let names = args.names.iter().map(|name| name.as_str().into()).collect();
    let (verb, before) = match &reboot {
        Some(reboot) => ("Reboot", reboot.before.clone()),
        None => ("Restart", None),
    };
    let request = Request { names, reboot };
    let registry = registry();
    let now = now();
    let command = request.command();
    let mut locked = lock_state(context, command, args.lock.lock_timeout)?;
    let cluster = find_cluster(locked.state(), &registry, args.target.as_slice())?;
    super::members::real_member_hosts(locked.state())?;
    let outcome = with_hosts(context.held_lock(locked.lease()), async |hosts, interrupts| {
        let plan = rolling::plan(hosts, (locked.state(), &registry), &cluster, request, now).await;
        let mut plan = plan.map_err(|refusal| refusal.diagnostic)?;
        for warning in plan.disruptions().filter_map(blocked_warning).chain(plan.repair_warnings())
        {
            context.diagnostics.push(warning);
        }
        if args.verbose {
            print_steps(context, &plan)?;
        }
        context.ui.summarize(&summary(&cluster.name.to_string(), verb, before, &plan))?;
        context.report_warnings()?;
        if !args.auto_approve && !context.ui.approve(&APPLY, true)? {
            context.ui.line(format_args!("\nThe {command} was cancelled."))?;
            return Err(Stop::Cancelled);
        }
        context.ui.line("")?;
        let has_only_members = plan.turns.len() == plan.rollout.stages.len();
        let machines = count(plan.turns.len(), if has_only_members { "member" } else { "machine" });
        locked.note_plan(&plan.turns.iter().map(|turn| turn.steps()).collect::<Vec<_>>());
        // The plan locks its hosts itself.
        let runner = begin(hosts, interrupts, &mut locked, &[]).await?;
        let changed = plan.turns.iter().map(|turn| turn.host.clone()).collect();
        let result = plan.run::<Stop>(runner, &registry, printer(context)).await;
        if result.is_err() && *interrupts.stop.borrow() == StopSignal::Run {
            // The findings may explain the failure.
            let objects = locked.state().cluster_objects(&registry);
            let findings = PlanChecks.run(hosts, &objects, &[], &[], &<_>::default(), now).await;
            findings.into_iter().for_each(|(_, finding)| context.diagnostics.push(finding));
        }
        let queried = condition::with_voters(locked.state(), changed, |_| true);
        let query =
            || condition::query(hosts, locked.state(), &queried, &[], result.is_ok(), interrupts);
        let mut found = query().await;
        let is_aborted = *interrupts.stop.borrow() == StopSignal::Abort;
        // One slow response must not fail the command.
        if result.is_ok() && found.problem.is_some() && !is_aborted {
            tokio::time::sleep(SECOND_QUERY_AFTER).await;
            found = query().await;
        }
        let Condition { mut lines, problem } = found;
        let left: BTreeSet<_> = plan.turns.iter().map(|turn| &turn.name).collect();
        let left = some_of(left);
        if result.is_ok() {
            let line = match &problem {
                None => format!("The rolling {command} of {machines} is complete."),
                Some(problem) => format!("The rolling {command} of {machines} is done. {problem}"),
            };
            lines.insert(0, line.into());
        } else if !left.is_empty() {
            lines.push(help!("Not done: {left}. The same command continues there."));
        }
        condition::write(&mut context.ui.last_page(), &lines)?;
        result.map(|()| if problem.is_none() { Exit::Success } else { Exit::World })
    });
    finish_run(context, &mut locked, outcome)
}

fn summary(cluster: &str, verb: &str, before: Option<String>, plan: &Plan) -> Vec<Field> {
    let names = |is_listed: fn(&&RestartTurn) -> bool| {
        let turns = plan.turns.iter().filter(is_listed);
        Some(some_of(turns.map(|turn| &turn.name))).filter(|names| !names.is_empty())
    };
    let changes = names(|turn| !turn.is_done()).map(|names| format!("{verb} {names}"));
    let command = before.map(|command| format!("As root, before each reboot: {command}"));
    let skipped =
        names(|turn| turn.is_done()).map(|names| format!("{names} (done by an earlier run)"));
    let mut fields = vec![
        ("Changes", changes.into_iter().collect()),
        ("Command", command.into_iter().collect()),
        ("Skipped", skipped.into_iter().collect()),
        ("Held back", plan.in_repair.iter().map(|name| format!("{name} is in repair")).collect()),
    ];
    let downtime = rollout::downtime(&plan.rollout);
    let mut downtimes = Vec::new();
    if !plan.rollout.stages.is_empty() {
        let health = rollout::health_of(&plan.rollout.before);
        fields.insert(0, ("etcd", vec![format!("{cluster}: {health}")]));
        downtimes.push(downtime.as_deref().unwrap_or(rollout::no_downtime(true)).to_owned());
    }
    let order = Timeline::of_turns(plan);
    let nodes = plan.disruptions().filter_map(|turn| Some((turn.cluster.clone()?, turn.clone())));
    for (name, turns) in grouped(nodes) {
        let mut kubernetes = KubernetesSummary::of_turns(name, verb, turns);
        if downtime.is_some() {
            kubernetes.add_downtime_of_etcd();
        }
        downtimes.extend(kubernetes.downtime_lines(&order));
    }
    fields.extend([("Order", order.lines()), ("Downtime", downtimes)]);
    fields.push(("Rollback", vec![NOTHING_TO_REVERT.to_owned()]));
    let safeguards = Safeguards { before: plan.test_pods.clone(), ..Safeguards::default() };
    let mut lost = lost_in_drains(plan.disruptions());
    if lost.is_empty() {
        lost.push("None".to_owned());
    }
    fields.extend([("Safeguards", rollout::safeguards(&safeguards)), ("Data loss", lost)]);
    fields
}

fn print_steps(context: &mut Context, plan: &Plan) -> Result<(), Stop> {
    let turns = plan.turns.iter().map(|turn| (clean(&turn.name).into_owned(), turn.steps()));
    let last = ("Final health check".to_owned(), plan.health_check.clone());
    let first = ("Before any change".to_owned(), plan.test_pods.clone());
    for (title, steps) in
        [first].into_iter().chain(turns).chain([last]).filter(|(_, steps)| !steps.is_empty())
    {
        context.ui.line(title)?;
        steps
            .iter()
            .try_for_each(|step| context.ui.line(format_args!("  - {}", step_line(step))))?;
    }
    Ok(())
}
