//! The command `quorate defrag`.

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::apply::Halt;
use quorate_engine::apply::Stop::Finish;
use quorate_engine::world::{Host, Step};
use quorate_operations::defrag;
use quorate_operations::health::status::{ClusterStatus, MemberHost, clusters};
use quorate_providers::etcd_api::alarm::Alarm;
use quorate_transport::Hosts;

use super::members::real_member_hosts;
use crate::args::LockArgs;
use crate::backend::lock_state;
use crate::hosts::with_hosts;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::review::NOTHING_TO_REVERT;
use crate::review::rollout::health;
use crate::run::condition::{SECOND_QUERY_AFTER, check_help, health_problem};
use crate::run::maintenance::{begin, printer};
use crate::run::session::finish_run;
use crate::ui::APPLY;
use crate::view::status::{condition, write_cluster};

/// Arguments of `defrag`.
#[derive(Clone, Debug, ClapArgs)]
pub struct DefragArgs {
    /// Skip a member that would free less than this percentage of its quota, unless the database
    /// is full.
    #[arg(long, value_name = "PERCENT", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
    pub threshold: u8,
    /// Skip interactive approval.
    #[arg(long)]
    pub auto_approve: bool,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Defragments the clusters in the state, after showing the steps for approval.
pub fn run(context: &mut Context, args: &DefragArgs) -> Result<Exit, Stop> {
    let mut locked = lock_state(context, "defrag", args.lock.lock_timeout)?;
    let vantages = real_member_hosts(locked.state())?;
    let outcome = with_hosts(context.held_lock(locked.lease()), async |hosts, interrupts| {
        let steps = plan(context, hosts, &vantages, args.threshold).await?;
        if steps.is_empty() {
            context.ui.line(format_args!(
                "No member would free {}% of its quota, so nothing was defragmented.\n\
                 To defragment anyway, pass -threshold=0.",
                args.threshold
            ))?;
            return Ok(Exit::Success);
        }
        if !args.auto_approve && !context.ui.approve(&APPLY, true)? {
            context.ui.line("\nDefrag cancelled.")?;
            return Err(Stop::Cancelled);
        }
        let to_lock: Vec<Host> = vantages.iter().map(|vantage| vantage.host.clone()).collect();
        locked.note_plan(&steps);
        let mut runner = begin(hosts, interrupts, &mut locked, &to_lock).await?;
        context.ui.line("")?;
        runner.in_order(&steps, Finish, printer(context)).await.map_err(failed)?;
        context.ui.line("")?;
        conclude(context, hosts, &vantages).await
    });
    finish_run(context, &mut locked, outcome)
}

/// Shows the clusters after all steps have succeeded, and fails unless they are healthy.
async fn conclude(
    context: &mut Context,
    hosts: &Hosts,
    vantages: &[MemberHost],
) -> Result<Exit, Stop> {
    let (mut found, mut unreachable) = clusters(hosts, vantages.to_vec()).await;
    // One slow response must not fail the command.
    if health_problem(&found, &unreachable).is_some() {
        tokio::time::sleep(SECOND_QUERY_AFTER).await;
        (found, unreachable) = clusters(hosts, vantages.to_vec()).await;
    }
    print_status(context, &found)?;
    found.iter().try_for_each(|cluster| context.ui.last_page().advise(condition(cluster)))?;
    let Some(problem) = health_problem(&found, &unreachable) else { return Ok(Exit::Success) };
    context
        .ui
        .last_page()
        .advise(help!("The defragmentation is done. {problem} {}", check_help()))?;
    Ok(Exit::World)
}

fn print_status(context: &mut Context, found: &[ClusterStatus]) -> Result<(), Stop> {
    let now = now();
    Ok(found.iter().try_for_each(|cluster| write_cluster(&mut context.ui.page(), cluster, now))?)
}

/// Queries all members, prints their status and returns the steps to run.
async fn plan(
    context: &mut Context,
    hosts: &Hosts,
    vantages: &[MemberHost],
    threshold: u8,
) -> Result<Vec<Step>, Stop> {
    let (found, unreachable) = clusters(hosts, vantages.to_vec()).await;
    if let Some(error) = unreachable.first() {
        return Err(error.diagnostic().into());
    }
    print_status(context, &found)?;
    let mut steps = Vec::new();
    for cluster in &found {
        steps.extend(defrag::steps(hosts, vantages, cluster, threshold).await?);
    }
    if steps.is_empty() {
        found.iter().try_for_each(|cluster| context.ui.last_page().advise(condition(cluster)))?;
        return Ok(steps);
    }
    let downtime = if found.iter().all(|cluster| cluster.fault_tolerance() > Some(0)) {
        "None for etcd, but each member is unavailable during its turn"
    } else {
        "etcd is unavailable while a member is defragmented"
    };
    let is_full = found.iter().any(|cluster| cluster.alarms().contains(&Alarm::NoSpace));
    let loss =
        if is_full { "Compaction discards the earlier revisions of all keys" } else { "None" };
    let clusters = found.iter().map(|cluster| health(cluster.healthy(), cluster.voters()));
    context.ui.summarize(&[
        ("etcd", clusters.collect()),
        ("Changes", steps.iter().map(|step| step.op.to_string()).collect()),
        ("Downtime", vec![downtime.to_owned()]),
        ("Rollback", vec![NOTHING_TO_REVERT.to_owned()]),
        ("Data loss", vec![loss.to_owned()]),
    ])?;
    context.report_warnings()?;
    Ok(steps)
}

fn failed(halt: Halt) -> Stop {
    let Halt::World(error) = halt else { return halt.into() };
    let help = help!(
        "The remaining steps were not started, and no data was lost. Check the members with `{}`. \
         If a database is still at its quota, raise the quota with `extra_args = {{ \
         quota-backend-bytes = \"8589934592\" }}` and run `{}`. Then run `{}` again.",
        Quorate::Status,
        Quorate::Apply,
        Quorate::Defrag
    );
    error.diagnostic().help(help).into()
}
