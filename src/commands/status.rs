//! The command `quorate status`.

use std::time::Duration;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind, Severity};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_operations::clients::newest_certificates;
use quorate_operations::health::checks::Finding;
use quorate_operations::health::diagnosis::recently_started;
use quorate_operations::health::report::{Report, Request, report};
use quorate_operations::health::status::{ClusterStatus, MemberHost};
use quorate_providers::kubeadm::status::Kubernetes;
use quorate_transport::connection::{Connection, Transport};
use serde_json::{Value as Json, json};

use crate::args::duration;
use crate::backend;
use crate::hosts::with_hosts;
use crate::keys::identity::now;
use crate::keys::signing;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::review::cluster_name;
use crate::run::last_backup::{LastBackup, only_on_machines};
use crate::run::session::{peek, unfinished_restores};
use crate::view::kubernetes as nodes;
use crate::view::status::{
    conditions, days_left, steps_without_state, write_cluster, write_not_evaluated,
};
use crate::wording::invocation::Invocation;
use crate::wording::text::rfc3339;

const FILES_ONLY: &str = "These hosts are local directories, so no etcd is running.\n\
                         To see a real cluster on this machine, run ./quickstart in Quorate's repository.";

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
    let (hosts, state) = match &args.host {
        Some(name) => (vec![MemberHost::unknown(ssh_host(name))], State::default()),
        None => {
            let state = peek(context)?;
            for error in unfinished_restores(&state) {
                // This is an error for other commands, but only a warning for `status`.
                let severity = Severity::Warning;
                context.diagnostics.push(Diagnostic { severity, ..error });
            }
            (member_hosts(&state)?, state)
        }
    };
    let mut old_key = None;
    let mut local_backups = Vec::new();
    let mut unprotected = Vec::new();
    if args.host.is_none() {
        let backend = backend::of_dir(context)?;
        old_key = signing::old_key_warning(&*backend)?;
        if backend.is_remote() {
            unprotected = only_on_machines(&state);
        } else {
            local_backups = LastBackup::all(context, &state);
        }
    }
    if !args.json && hosts.iter().all(|host| host.is_on_directory_host) {
        context.diagnostics.extend_with(old_key);
        context.ui.page().prose(FILES_ONLY)?;
        return Ok(Exit::Success);
    }
    let now = now();
    let rotations = crate::run::condition::rotations(&state);
    let recorded = recorded_clusters(&state);
    let backup_tests = state.backup_tests();
    let control_planes = state.values_of(quorate_providers::kubeadm::CLUSTER, &registry());
    let certificates = state.values_of("pki_certificate", &registry());
    let former_members = state.former_members(&registry());
    let request = Request {
        hosts: hosts.clone(),
        recorded,
        certificates,
        authorities: state.values_of("pki_ca", &registry()),
        clients: newest_certificates(&state, &registry(), now),
        control_planes,
        kubernetes: Kubernetes::all(&state, &registry()),
        former_members,
        backup_tests,
        period: args.between,
        hashkv: args.hashkv,
        now,
    };
    let Report { clusters, kubernetes, failed, mut findings, mut recommendations } =
        with_hosts(None, async |hosts, _| Ok(report(hosts, request).await))?;
    findings.extend(old_key.map(|warning| Finding::warning("old_signing_key", warning)));
    let outdated = local_backups.iter().filter_map(|backup| backup.warning(now));
    findings.extend(outdated.map(|warning| Finding::warning("old_local_backup", warning)));
    for advice in unprotected {
        recommendations.push(Finding::recommendation("backups_only_on_hosts", advice));
    }
    for error in &failed {
        let mut diagnostic = error.diagnostic();
        if let Some(name) = &args.host
            && error.kind == Some(ErrorKind::WrongUser)
        {
            let address = ssh_host(name).address();
            let help = help!(
                "Pass the user named above:\n  {}",
                Quorate::Status.with(Argument::Host(format!("USER@{address}")))
            );
            diagnostic = diagnostic.help(help);
        }
        context.diagnostics.error(diagnostic);
    }
    for finding in findings.iter().chain(&recommendations) {
        context.diagnostics.push(finding.diagnostic.clone());
    }
    if args.json {
        let mut document = document(
            &clusters,
            &kubernetes,
            &hosts,
            &findings,
            &recommendations,
            now,
            &context.ui.invocation,
        );
        for (index, cluster) in clusters.iter().enumerate() {
            let backup = local_backups.iter().find(|backup| backup.is_of(cluster));
            document["clusters"][index]["last_local_backup"] =
                json!(backup.and_then(|backup| backup.saved).map(rfc3339));
        }
        if args.host.is_none() {
            document["directory"] = json!(crate::run::plan_file::directory());
        }
        context.ui.line(format_args!("{document:#}"))?;
    } else {
        for cluster in &clusters {
            write_cluster(&mut context.ui.page(), cluster, now)?;
            for backup in local_backups.extract_if(.., |backup| backup.is_of(cluster)) {
                context.ui.line(backup.line("", now))?;
            }
            if args.between.is_none() {
                write_not_evaluated(&mut context.ui.page(), &recently_started(cluster, now))?;
            }
        }
        // The age matters most when no member responds.
        for backup in &local_backups {
            context.ui.line(backup.line(&format!(" of {}", backup.name), now))?;
        }
        for cluster in &kubernetes {
            nodes::write_nodes(&mut context.ui.page(), cluster, now)?;
        }
        let mut lines = crate::run::condition::of_kubernetes(&kubernetes);
        lines.extend(conditions(&clusters).into_iter().chain(rotations));
        if let Some(destination) = &args.host {
            let has_advice = !findings.is_empty() || !recommendations.is_empty();
            lines.extend(steps_without_state(&clusters, destination, has_advice));
        }
        lines.extend(crate::run::condition::outages(&kubernetes, &clusters));
        crate::run::condition::write(&mut context.ui.last_page(), &lines)?;
    }

    let is_healthy = |cluster: &ClusterStatus| {
        cluster.members.iter().all(|member| member.is_healthy) && !cluster.has_expired(now)
    };
    let all_healthy = failed.is_empty() && clusters.iter().all(is_healthy);
    if !all_healthy {
        return Ok(Exit::World);
    }
    // Recommendations do not count, because a health check that always fails gets ignored.
    if args.detailed_exitcode && !findings.is_empty() {
        return Ok(Exit::Changes);
    }
    Ok(Exit::Success)
}

/// Returns the etcd members in the state.
pub fn members(state: &State) -> Vec<Value> {
    let registry = registry();
    let objects = state.cluster_objects(&registry).into_iter();
    let members = objects.filter(|object| registry.membership(&object.addr).is_some());
    members.map(|member| member.attrs).collect()
}

/// Returns the `etcd_cluster` objects in the state.
pub fn recorded_clusters(state: &State) -> Vec<Value> {
    state.values_of("etcd_cluster", &registry())
}

/// The advice for a command that finds an empty state.
pub fn where_the_state_is() -> Help {
    help!(
        "Run the command where the cluster was applied. If that state is lost, run `{}`.",
        Quorate::StateRecover
    )
}

/// Returns the hosts of all members in the state.
pub fn member_hosts(state: &State) -> Result<Vec<MemberHost>, Stop> {
    let hosts = MemberHost::all(state, &registry());
    if hosts.is_empty() {
        let diagnostic =
            Diagnostic::error("No members found", "The state contains no etcd members.");
        let help = help!(
            "{} If Quorate has never managed the cluster, start from a host that runs a \
             member:\n  {}\n  {}",
            where_the_state_is(),
            Quorate::Status.with(Argument::Host("root@10.0.0.6".into())),
            Quorate::Adopt.with("root@10.0.0.6")
        );
        return Err(diagnostic.help(help).into());
    }
    Ok(hosts)
}

/// Like [`member_hosts`], for a command that needs etcd itself, which no directory host runs.
pub fn real_member_hosts(state: &State) -> Result<Vec<MemberHost>, Stop> {
    let mut hosts = member_hosts(state)?;
    hosts.retain(|host| !host.is_on_directory_host);
    if hosts.is_empty() {
        return Err(Diagnostic::error("No cluster is running", FILES_ONLY).into());
    }
    Ok(hosts)
}

/// Builds a host from an SSH destination, `[USER@]ADDRESS`.
pub fn ssh_host(name: &str) -> Host {
    let (user, address) = match name.rsplit_once('@') {
        Some((user, address)) => (Some(user.to_owned()), address),
        None => (None, name),
    };
    let connection = Connection {
        name: address.to_owned(),
        transport: Transport::Ssh,
        address: Some(address.to_owned()),
        port: None,
        sudo: user.as_deref() != Some("root"),
        user,
        root: None,
        config_file: None,
    };
    connection.host()
}

fn document(
    clusters: &[ClusterStatus],
    kubernetes: &[Kubernetes],
    hosts: &[MemberHost],
    findings: &[Finding],
    recommendations: &[Finding],
    now: i64,
    invocation: &Invocation,
) -> Json {
    let finding_json = |finding| finding_json(finding, invocation);
    let clusters: Vec<Json> =
        clusters.iter().map(|cluster| cluster_json(cluster, hosts, now)).collect();
    let kubernetes: Vec<Json> =
        kubernetes.iter().map(|cluster| nodes::to_json(cluster, now)).collect();
    let findings: Vec<Json> = findings.iter().map(finding_json).collect();
    let recommendations: Vec<Json> = recommendations.iter().map(finding_json).collect();
    json!({
        "format_version": "1.0",
        "directory": null,
        "clusters": clusters,
        "kubernetes": kubernetes,
        "findings": findings,
        "recommendations": recommendations,
    })
}

fn finding_json(
    Finding { name, member, diagnostic, .. }: &Finding,
    invocation: &Invocation,
) -> Json {
    let help = diagnostic.help.as_ref().map(|help| invocation.help(help));
    json!({ "name": name, "member": member, "detail": diagnostic.detail, "help": help })
}

fn cluster_json(cluster: &ClusterStatus, hosts: &[MemberHost], now: i64) -> Json {
    let members = cluster.members.iter().map(|member| {
        let certificates = member.certificates.iter().map(|certificate| {
            json!({ "path": certificate.path, "days_left": days_left(certificate.not_after, now) })
        });
        json!({
            "name": member.name,
            "client_url": member.client_url,
            "is_learner": !member.votes,
            "is_leader": member.is_leader,
            "is_healthy": member.is_healthy && member.alarms.is_empty(),
            "version": member.version,
            "db_size": member.db_size,
            "db_size_in_use": member.db_size_in_use,
            "quota": member.quota,
            "started": member.started.map(rfc3339),
            "alarms": member.alarms.iter().map(|alarm| alarm.name()).collect::<Vec<_>>(),
            "error": member.error,
            "certificates": certificates.collect::<Vec<_>>(),
        })
    });
    json!({
        "name": cluster.module(hosts).map(cluster_name),
        "cluster_id": cluster.id,
        "seen_from": cluster.seen_from,
        "may_fail": cluster.fault_tolerance(),
        "last_snapshot": cluster.last_snapshot().map(rfc3339),
        "last_proven_restore": cluster.proven_restore.map(|(time, _)| rfc3339(time)),
        "last_upload": cluster.last_upload().map(rfc3339),
        "members": members.collect::<Vec<_>>(),
    })
}
