//! The document of `quorate status -json`.

use quorate_operations::health::checks::Finding;
use quorate_operations::health::report::Report;
use quorate_operations::health::status::{ClusterStatus, MemberHost};
use serde_json::{Value as Json, json};

use crate::review::cluster_name;
use crate::run::last_backup::LastBackup;
use crate::view::kubernetes as nodes;
use crate::view::status::days_left;
use crate::wording::invocation::Invocation;
use crate::wording::text::rfc3339;

/// Returns the document, whose `directory` is null.
pub fn document(
    report: &Report,
    hosts: &[MemberHost],
    backups: &[LastBackup],
    now: i64,
    invocation: &Invocation,
) -> Json {
    let finding_json = |finding| finding_json(finding, invocation);
    let clusters: Vec<Json> =
        report.clusters.iter().map(|cluster| cluster_json(cluster, hosts, backups, now)).collect();
    let kubernetes: Vec<Json> =
        report.kubernetes.iter().map(|cluster| nodes::to_json(cluster, now)).collect();
    let findings: Vec<Json> = report.findings.iter().map(finding_json).collect();
    let recommendations: Vec<Json> = report.recommendations.iter().map(finding_json).collect();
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

fn cluster_json(
    cluster: &ClusterStatus,
    hosts: &[MemberHost],
    backups: &[LastBackup],
    now: i64,
) -> Json {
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
    let local_backup = backups.iter().find(|backup| backup.is_of(cluster));
    json!({
        "name": cluster.module(hosts).map(cluster_name),
        "cluster_id": cluster.id,
        "seen_from": cluster.seen_from,
        "may_fail": cluster.fault_tolerance(),
        "last_snapshot": cluster.last_snapshot().map(rfc3339),
        "last_proven_restore": cluster.proven_restore.map(|(time, _)| rfc3339(time)),
        "last_upload": cluster.last_upload().map(rfc3339),
        "members": members.collect::<Vec<_>>(),
        "last_local_backup": local_backup.and_then(|backup| backup.saved).map(rfc3339),
    })
}
