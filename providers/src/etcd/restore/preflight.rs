//! The checks that a restore must pass before it stops a member or an API server.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, Severity};
use quorate_engine::observe::join_all;
use quorate_engine::plan::Plan;
use quorate_engine::quorum::Restore;
use quorate_engine::value::Value;
use quorate_engine::world::{FailureEffect, Host, Look, Reply, WorldError};

use super::{Cluster, KnownMember, ObservedCluster};
use crate::etcd::api::{self, Call, is_certificate_error};
use crate::etcd::plan::restored_data::STAGING_DIR;

const ETCDUTL_HELP: &str = "Run the command again with -etcdutl=FILE, where FILE is the etcdutl of \
                            etcd 3.5.10 or later, built for the hosts. It is part of every etcd \
                            release archive.";

/// Fails if a member denies access to its status, because it would appear to be down.
pub(super) fn check_access(observed: &ObservedCluster) -> Result<(), Diagnostic> {
    let denial = observed.members.iter().find_map(|member| member.denial.clone());
    denial.map_or(Ok(()), |finding| Err(Diagnostic { severity: Severity::Error, ..finding }))
}

/// Fails if the members that the restore leaves out could keep a quorum of their own. They are
/// queried from the other hosts, because a member can be healthy while its host rejects SSH.
pub(super) async fn check_no_split(
    look: &dyn Look,
    cluster: &Cluster,
    observed: &ObservedCluster,
    plan: Option<&Plan>,
) -> Result<(), Diagnostic> {
    let is_restored = |member: &&KnownMember| {
        let objects = plan.iter().flat_map(|plan| &plan.objects);
        let mut hosts = objects.flat_map(|object| object.change.steps()).map(|step| &step.host);
        !observed.unreached.contains(&member.host)
            && (plan.is_none()
                || hosts
                    .any(|host| host.as_ref().is_some_and(|host| host.name == member.host.name)))
    };
    let restored: Vec<&KnownMember> = cluster.members.iter().filter(is_restored).collect();
    let lists = observed.members.iter().filter_map(|member| member.list.as_ref());
    let unmanaged = lists.flat_map(|list| cluster.unmanaged(list));
    let unmanaged = unmanaged.filter_map(|listed| listed.client_urls.first());
    let all = cluster.members.iter().map(|member| &member.client_url).chain(unmanaged);
    let excluded: BTreeSet<&String> =
        all.filter(|url| restored.iter().all(|member| member.client_url != **url)).collect();
    let replies = join_all(excluded.iter().map(|url| query_excluded(look, &restored, url))).await;
    let running: Vec<_> =
        excluded.iter().zip(replies).filter_map(|(url, reply)| Some((url, reply?))).collect();
    let lists = running.iter().filter_map(|(_, reply)| api::members(Some(reply)).ok());
    let voters = lists.map(|list| list.members.iter().filter(|m| !m.is_learner).count());
    // The restored cluster starts serving while a minority of its hosts may still run the old one.
    let late = if running.is_empty() { 0 } else { restored.len().saturating_sub(1) / 2 };
    if (running.len() + late) * 2
        <= voters.filter(|count| *count > 0).min().unwrap_or(cluster.members.len())
    {
        return Ok(());
    }
    let urls: Vec<&str> = running.iter().map(|(url, _)| url.as_str()).collect();
    let detail = format!(
        "The members at {} are running, but the restore cannot reach their hosts. They could keep \
         a quorum and accept writes beside the restored cluster. Nothing was changed.",
        urls.join(", ")
    );
    let help = "Repair SSH access to these hosts and run the command again. If that is impossible \
                and their data must be replaced, power them off first.";
    Err(Diagnostic::external("Restore would cause a split brain", detail).help(help))
}

/// Returns a reply that shows that a member runs at this URL, even if it rejects the query.
async fn query_excluded(look: &dyn Look, from: &[&KnownMember], url: &str) -> Option<Reply> {
    let ask = async |member: &&KnownMember| {
        let query = member.credentials.ask(&member.host, Call::LocalMembers, url).query;
        look.ask(&member.host, vec![query]).await.unwrap_or_default()
    };
    let replies = join_all(from.iter().map(ask)).await.into_iter().flatten();
    let running = replies.filter(|reply| match reply {
        Reply::Failed(why) => is_certificate_error(why) || why.contains("the server's certificate"),
        other => matches!(other, Reply::Message(_) | Reply::Rejected { .. }),
    });
    running.max_by_key(|reply| api::members(Some(reply)).is_ok())
}

/// Fails unless there are initial `members`, and their tools can bump the revision.
pub(super) fn check_tool_versions(
    cluster: &Cluster,
    members: &[&Value],
    restore: &Restore,
) -> Result<(), Diagnostic> {
    if members.is_empty() {
        return Err(no_member_restorable());
    }
    for KnownMember { name, release, .. } in members.iter().filter_map(|of| KnownMember::of(of)) {
        // The version of a package is unknown until it is installed.
        let release = release.or_else(|| cluster.members.iter().find_map(|known| known.release));
        if let Some(old) =
            release.filter(|r| restore.program.is_none() && !super::can_bump_revision(*r))
        {
            let detail = format!(
                "{name} runs etcd {old}, whose tools cannot bump the revision. The restored \
                 cluster would reuse revisions, and watchers would miss writes. Nothing was \
                 changed."
            );
            return Err(Diagnostic::error("Cannot bump the revision", detail).help(ETCDUTL_HELP));
        }
    }
    Ok(())
}

/// Explains a failure in the first phase, which `is_tool` if the test of the restore tool failed.
pub(super) fn not_prepared(error: WorldError, is_tool: bool) -> WorldError {
    let detail = format!("{}\nNo member or API server was stopped.", error.detail.trim_end());
    let (summary, next) = match is_tool && error.effect == FailureEffect::NotDone {
        true => ("Cannot run the restore tool", ETCDUTL_HELP),
        false => ("Cannot prepare the restore", "Fix the cause, and run the command again."),
    };
    let help = error.help.iter().map(String::as_str).chain([next]).collect::<Vec<_>>();
    WorldError { summary, detail, help: Some(help.join("\n")), ..error }
}

/// Returns the warning about the files of a restore that ended in its first phase.
pub(super) fn files_kept(uploads: &[Host], has_data: bool) -> Diagnostic {
    let hosts = Vec::from_iter(uploads.iter().map(Host::to_string)).join(", ");
    let uploads = format!(
        " Finished uploads stay in {STAGING_DIR} on {hosts}, so that the next run skips them."
    );
    let data = " `quorate-restore` in each data directory may hold a copy of the snapshot.";
    let detail = format!(
        "The restore ended before it stopped a member or an API server.{}{}",
        if hosts.is_empty() { "" } else { &uploads },
        if has_data { data } else { "" }
    );
    let help = "If you do not run the command again, delete these files to free their disk space.";
    Diagnostic::warning("Temporary restore files kept", detail).help(help)
}

/// Returns the warning for a host whose temporary files could not be removed.
pub(super) fn left_behind(error: &WorldError) -> Diagnostic {
    let help = "The files are harmless. Do not repeat a completed restore to remove them.";
    Diagnostic::warning("Temporary restore files not removed", error.detail.clone()).help(help)
}

/// Returns the error for a restore in which no member can receive the snapshot.
fn no_member_restorable() -> Diagnostic {
    let detail = "Every member depends on an unreachable host, so none can receive the snapshot. \
                  Nothing was changed.";
    let help = "Bring these hosts back online or remove their members from the configuration, then \
                run the command again.";
    Diagnostic::external("No member can be restored", detail).help(help)
}

/// Returns the error for a restore without a snapshot if the cluster has quorum or is split.
pub(super) fn recovery_refused(before: &ObservedCluster) -> Diagnostic {
    if before.is_split() {
        let each =
            before.members.iter().map(|member| format!("{}: {}", member.name, member.status()));
        let detail = format!(
            "The members form two separate clusters, and the state does not record which to \
             keep:\n{}",
            each.collect::<Vec<_>>().join("\n")
        );
        let help = "Back up each cluster that has quorum with `quorate snapshot save -host=HOST`. \
                    Then restore the snapshot that you want to keep: quorate restore FILE";
        return Diagnostic::external("Split brain detected", detail).help(help);
    }
    let detail = "A majority of the members is reachable, so no data needs to be recovered.";
    let help = "Run \"quorate apply\" to repair the other members. To restore a snapshot anyway: \
                quorate restore FILE";
    Diagnostic::error("The cluster has quorum", detail).help(help)
}

/// Fails if a host lacks free disk space. Each entry is `(host, needed bytes, free bytes)`.
///
/// # Errors
/// Returns an error that lists the hosts.
pub fn check_disk_space(space: &[(Host, u64, u64)]) -> Result<(), Diagnostic> {
    let small: Vec<String> = (space.iter())
        .filter(|(_, needed, free)| free < needed)
        .map(|(host, needed, free)| {
            format!("{host} has {} MB free but needs {} MB", free / 1_000_000, needed / 1_000_000)
        })
        .collect();
    if small.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "The restore writes a copy next to each member's current data and uploads the snapshot \
         to /var/lib, and {}. Nothing was changed.",
        small.join(", ")
    );
    let help = "Free up disk space. Subdirectories of the data directory that are named \
                member-TIME hold previous data that no process uses.";
    Err(Diagnostic::external("Not enough disk space", detail).help(help))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insufficient_disk_space_is_rejected() {
        let host = Host { name: "infra0".into(), connection: "{}".into() };
        assert!(check_disk_space(&[(host.clone(), 30_000_000, 30_000_000)]).is_ok());
        let refused = check_disk_space(&[(host, 230_000_000, 30_000_000)]).unwrap_err();
        assert!(refused.detail.contains("has 30 MB free but needs 230 MB"), "{}", refused.detail);
        assert!(refused.detail.contains("Nothing was changed"), "{}", refused.detail);
    }
}
