//! The command `quorate status`.

mod json;
mod local;

use std::time::Duration;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind, Severity};
use quorate_engine::state::State;
use quorate_engine::world::WorldError;
use quorate_operations::clients::newest_certificates;
use quorate_operations::health::diagnosis::recently_started;
use quorate_operations::health::report::{Report, Request, report};
use quorate_operations::health::status::{ClusterStatus, MemberHost};
use quorate_providers::kubeadm::status::Kubernetes;

use self::local::Local;
use super::members::{FILES_ONLY, member_hosts, ssh_host};
use crate::args::duration;
use crate::hosts::with_hosts;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::run::condition;
use crate::run::last_backup::LastBackup;
use crate::run::session::{peek, unfinished_restores};
use crate::view::kubernetes::write_nodes;
use crate::view::status::{conditions, steps_without_state, write_cluster, write_not_evaluated};

/// Arguments of `status`.
#[derive(Clone, Debug, ClapArgs)]
pub struct StatusArgs {
    /// Query this host instead of those in the state: USER@ADDRESS or an SSH alias.
    pub host: Option<String>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// Measure disk latency, peer latency and leader elections over this period, such as 30s,
    /// instead of since each member started.
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub between: Option<Duration>,
    /// Check the members for data inconsistency, like "etcdctl endpoint hashkv". Each member reads
    /// its entire database, one at a time.
    #[arg(long)]
    pub hashkv: bool,
    /// Exit with status 2 if there are findings. Failures always exit with status 3.
    #[arg(long)]
    pub detailed_exitcode: bool,
}

/// Shows the status of each cluster's members.
pub fn run(context: &mut Context, args: &StatusArgs) -> Result<Exit, Stop> {
    let (hosts, local, state) = match &args.host {
        Some(name) => {
            (vec![MemberHost::unknown(ssh_host(name))], Local::default(), State::default())
        }
        None => {
            let state = read_state(context)?;
            (member_hosts(&state)?, Local::read(context, &state)?, state)
        }
    };
    if !args.json && hosts.iter().all(|host| host.is_on_directory_host) {
        context.diagnostics.extend_with(local.old_key);
        context.ui.page().prose(FILES_ONLY)?;
        return Ok(Exit::Success);
    }

    let now = now();
    let request = request(args, &hosts, &state, now);
    let mut report = with_hosts(None, async |hosts, _| Ok(report(hosts, request).await))?;
    local.add_to(&mut report, now);

    for error in &report.failed {
        context.diagnostics.error(explain(error, args));
    }
    for finding in report.findings.iter().chain(&report.recommendations) {
        context.diagnostics.push(finding.diagnostic.clone());
    }
    if args.json {
        let invocation = &context.ui.invocation;
        let mut document = json::document(&report, &hosts, &local.backups, now, invocation);
        if args.host.is_none() {
            document["directory"] = serde_json::json!(crate::run::plan_file::directory());
        }
        context.ui.line(format_args!("{document:#}"))?;
    } else {
        write_tables(context, args, &report, local.backups, now)?;
        write_conditions(context, args, &report, &state)?;
    }
    Ok(exit(args, &report, now))
}

/// Reads the state without a lock. An unfinished restore is an error for other commands, but only a
/// warning here.
fn read_state(context: &mut Context) -> Result<State, Stop> {
    let state = peek(context)?;
    for error in unfinished_restores(&state) {
        context.diagnostics.push(Diagnostic { severity: Severity::Warning, ..error });
    }
    Ok(state)
}

fn request(args: &StatusArgs, hosts: &[MemberHost], state: &State, now: i64) -> Request {
    let registry = registry();
    Request {
        hosts: hosts.to_vec(),
        recorded: state.values_of("etcd_cluster", &registry),
        certificates: state.values_of("pki_certificate", &registry),
        authorities: state.values_of("pki_ca", &registry),
        clients: newest_certificates(state, &registry, now),
        control_planes: state.values_of(quorate_providers::kubeadm::CLUSTER, &registry),
        kubernetes: Kubernetes::all(state, &registry),
        former_members: state.former_members(&registry),
        backup_tests: state.backup_tests(),
        period: args.between,
        hashkv: args.hashkv,
        now,
    }
}

/// Explains why a host was not reached. With `status HOST`, the user comes from that argument, and
/// not from a configuration.
fn explain(error: &WorldError, args: &StatusArgs) -> Diagnostic {
    match &args.host {
        Some(name) if error.kind == Some(ErrorKind::WrongUser) => {
            let destination = format!("USER@{}", ssh_host(name).address());
            let command = Quorate::Status.with(Argument::Host(destination));
            error.diagnostic().help(help!("Pass the user named above:\n  {}", command))
        }
        _ => error.diagnostic(),
    }
}

/// Prints the members, the age of the backups, and the nodes.
fn write_tables(
    context: &mut Context,
    args: &StatusArgs,
    report: &Report,
    mut backups: Vec<LastBackup>,
    now: i64,
) -> Result<(), Stop> {
    for cluster in &report.clusters {
        write_cluster(&mut context.ui.page(), cluster, now)?;
        for backup in backups.extract_if(.., |backup| backup.is_of(cluster)) {
            context.ui.line(backup.line("", now))?;
        }
        if args.between.is_none() {
            write_not_evaluated(&mut context.ui.page(), &recently_started(cluster, now))?;
        }
    }
    // The age matters most when no member responds.
    for backup in &backups {
        context.ui.line(backup.line(&format!(" of {}", backup.name), now))?;
    }
    for cluster in &report.kubernetes {
        write_nodes(&mut context.ui.page(), cluster, now)?;
    }
    Ok(())
}

/// Prints the last lines, which sum up each cluster.
fn write_conditions(
    context: &mut Context,
    args: &StatusArgs,
    report: &Report,
    state: &State,
) -> Result<(), Stop> {
    let mut lines = condition::of_kubernetes(&report.kubernetes);
    lines.extend(conditions(&report.clusters));
    lines.extend(condition::rotations(state));
    if let Some(destination) = &args.host {
        let has_advice = !report.findings.is_empty() || !report.recommendations.is_empty();
        lines.extend(steps_without_state(&report.clusters, destination, has_advice));
    }
    lines.extend(condition::outages(&report.kubernetes, &report.clusters));
    condition::write(&mut context.ui.last_page(), &lines)?;
    Ok(())
}

fn exit(args: &StatusArgs, report: &Report, now: i64) -> Exit {
    let is_healthy = |cluster: &ClusterStatus| {
        cluster.members.iter().all(|member| member.is_healthy) && !cluster.has_expired(now)
    };
    if !report.failed.is_empty() || !report.clusters.iter().all(is_healthy) {
        return Exit::World;
    }
    // Recommendations do not count, because a health check that always fails gets ignored.
    if args.detailed_exitcode && !report.findings.is_empty() {
        return Exit::Changes;
    }
    Exit::Success
}
