//! The checks that a restore must pass before it stops a member or an API server.

use std::collections::BTreeMap;

use quorate_engine::diag::{Diagnostic, NextStep, Severity};
use quorate_engine::observe::join_all;
use quorate_engine::quorum::lineage::{
    ClusterRecord, Consent, DataAction, Standing, UnfinishedRestore, permit,
};
use quorate_engine::quorum::majority;
use quorate_engine::suggest::did_you_mean;
use quorate_engine::world::{FailureEffect, Host, Look, Reply, WorldError};

use super::{ClusterToRestore, KnownMember, Request, Survey, SurveyedMember, SurveyedMembers};
use crate::etcd::backup::snapshot_file::Snapshot;
use crate::etcd::plan::{quota, upgrade};
use crate::etcd::runner;
use crate::etcd::topology::probe;
use crate::etcd_api::{self, Call};
use crate::host::files;

/// The bytes that etcd needs for two WAL files.
pub(super) const WAL_BYTES: u64 = 200_000_000;
const ETCDUTL_HELP: &str = "Run the command again with -etcdutl=FILE, where FILE is the etcdutl of \
                            etcd 3.5.10 or later, built for the hosts. It is part of every etcd \
                            release archive.";

/// Fails if a member is on a simulated host.
pub(super) fn check_hosts_are_real(cluster: &ClusterToRestore) -> Result<(), Diagnostic> {
    cluster.members.iter().find(|of| files::is_simulated(&of.object)).map_or(Ok(()), |member| {
        let detail = format!("{} is on a simulated host, where etcd cannot run.", member.name);
        Err(Diagnostic::error("No member can be restored", detail))
    })
}

/// Fails if a member denies access to its status, because it would appear to be down.
pub(super) fn check_access(observed: &SurveyedMembers) -> Result<(), Diagnostic> {
    let denial =
        etcd_api::Denial::finding(observed.members.iter().map(|of| &of.state.api.status_reply));
    denial.map_or(Ok(()), |finding| Err(Diagnostic { severity: Severity::Error, ..finding }))
}

/// Fails if the command names a member that the cluster does not have, or calls a reachable host
/// powered off.
pub(super) fn check_names(
    request: &Request,
    cluster: &ClusterToRestore,
    found: &SurveyedMembers,
    unfinished: Option<&UnfinishedRestore>,
) -> Result<(), Diagnostic> {
    let mut reached = found.members.iter().map(|member| &member.known.name);
    if let Some(name) = reached.find(|name| request.powered_off.contains(&***name)) {
        let detail = format!("The host of {name} is reachable. Nothing was changed.");
        let help = format!("Remove {name} from -powered-off, or power its host off.");
        return Err(Diagnostic::error("Host is not powered off", detail).help(help));
    }
    let restored = unfinished.map(|restore| &restore.member.name);
    let known = cluster.members.iter().map(|member| &member.name).chain(restored);
    let known = Vec::from_iter(known.map(ToString::to_string));
    request.excluded_survivors.iter().find(|name| !known.contains(name)).map_or(Ok(()), |name| {
        let detail = format!("{} has no member {name}. Nothing was changed.", cluster.name);
        Err(Diagnostic::error("Unknown member", detail).maybe_help(did_you_mean(name, &known)))
    })
}

/// Fails if a cluster that is not in the state may exist on the hosts.
pub(super) fn check_hosts_are_empty(found: &SurveyedMembers) -> Result<(), Diagnostic> {
    let used =
        found.members.iter().find(|member| member.state.has_data || member.revision().is_some());
    let Some(KnownMember { host, address, .. }) = used.map(|of| &of.known) else { return Ok(()) };
    let detail = format!(
        "{host} has etcd data or a running member, but the state has no cluster. That data may be \
         newer than any snapshot. Nothing was changed."
    );
    let help = format!(
        "Recover the state, or run `quorate adopt {address}` in an empty directory. To restore a \
         snapshot without a state, use new or reinstalled hosts."
    );
    Err(Diagnostic::error("Existing etcd data is not in the state", detail).help(help))
}

/// Fails if the members that the restore leaves out could keep a quorum of their own. They are
/// queried from the other hosts, because a member can be healthy while its host rejects SSH. One
/// that does not respond may run too, unless the operator says that it is powered off.
pub(super) async fn check_no_split(
    look: &dyn Look,
    cluster: &ClusterToRestore,
    found: &Survey,
    new: Option<&KnownMember>,
    request: &Request,
) -> Result<(), Diagnostic> {
    let observed = &found.members;
    let from = Vec::from_iter(observed.members.iter().map(|member| &member.known).chain(new));
    let lists = observed.members.iter().filter_map(|member| member.state.api.list.as_ref().ok());
    let unmanaged = lists.clone().flat_map(|list| cluster.unmanaged(list));
    let unmanaged = unmanaged.filter_map(|of| Some((&*of.name, of.client_urls.first()?)));
    let unreached = cluster.unreached(observed).filter(|member| !member.is_learner);
    let left_out =
        BTreeMap::from_iter(unreached.map(|of| (&*of.name, &of.client_url)).chain(unmanaged));
    let replies = join_all(left_out.values().map(|url| query_excluded(look, &from, url))).await;
    let theirs =
        Vec::from_iter(replies.iter().filter_map(|of| etcd_api::members(of.as_ref()).ok()));
    let sizes = lists.chain(&theirs).map(|of| of.members.iter().filter(|m| !m.is_learner).count());
    let quorum =
        majority(sizes.filter(|size| *size > 0).fold(recorded_voters(cluster, found), usize::min));
    let [running, silent] = [true, false].map(|runs| {
        let all = left_out.keys().zip(&replies);
        Vec::from_iter(all.filter(|(_, reply)| reply.is_some() == runs).map(|(name, _)| *name))
    });
    let unconfirmed = silent.iter().filter(|name| !request.powered_off.contains(**name)).count();
    let (summary, names, condition, then) = if running.len() >= quorum {
        ("Restore would cause a split brain", running, "are running", String::new())
    } else if running.len() + unconfirmed >= quorum {
        let flag = format!(" with -powered-off={}", silent.join(","));
        ("Restore could cause a split brain", silent, "may still be running", flag)
    } else {
        return Ok(());
    };
    let detail = format!(
        "These members {condition}, but their hosts are unreachable: {}. They could keep a quorum \
         and accept writes beside the restored cluster. No member was stopped.",
        names.join(", ")
    );
    let help = format!(
        "Repair SSH access to these hosts. If that is impossible, power them off, and run the \
         command again{then}"
    );
    Err(Diagnostic::external(summary, detail).help(help))
}

/// Returns the number of voters that the unreachable members' cluster has according to the state.
/// After a restore, that cluster may consist of only those that are known to have joined it.
fn recorded_voters(cluster: &ClusterToRestore, found: &Survey) -> usize {
    let is_restored = |member: &&KnownMember| {
        found.record.as_ref().is_some_and(|record| has_restored_data(member, record))
    };
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    match cluster.unreached(&found.members).find(is_restored) {
        Some(_) => voters.filter(is_restored).count(),
        None => voters.count(),
    }
}

/// Returns true if the state shows that a member belongs to the cluster of the last restore.
fn has_restored_data(member: &KnownMember, record: &ClusterRecord) -> bool {
    if let Some(restore) = record.unfinished_restore() {
        return restore.member.peer_url == member.peer_url;
    }
    let Some(ids) = &member.identity.id else { return false };
    record.last_restore().is_some() && record.standing(&ids.cluster_id) == Standing::Current
}

/// Returns a reply that shows that a member runs at this URL, even if it rejects the query.
async fn query_excluded(look: &dyn Look, from: &[&KnownMember], url: &str) -> Option<Reply> {
    let ask = async |member: &&KnownMember| {
        let query = member.credentials.ask(&member.host, Call::LocalMembers, url).query;
        look.ask(&member.host, vec![query]).await.unwrap_or_default()
    };
    let replies = join_all(from.iter().map(ask)).await.into_iter().flatten();
    let running = replies.filter(probe::is_from_server);
    running.max_by_key(|reply| etcd_api::members(Some(reply)).is_ok())
}

/// Chooses the member to restore among the `planned` ones: the one that has the snapshot, or else
/// the first whose host needs the fewest changes. `found` has the members in the state.
pub(super) fn choose<'p>(
    cluster: &ClusterToRestore,
    record: Option<&ClusterRecord>,
    (planned, found): (&'p SurveyedMembers, &SurveyedMembers),
    snapshot: &Snapshot,
) -> Result<(&'p KnownMember, &'p SurveyedMember), Diagnostic> {
    let can_start = |candidate: &&SurveyedMember| {
        let new = &candidate.known;
        // Approving a restore gives up the data of the cluster's members, but not that of others.
        let is_member = cluster.members.iter().any(|old| old.address == new.address)
            || record.is_some_and(|record| record.is_restoring_at(&new.peer_url));
        let consent = if is_member { Consent::Given } else { Consent::Missing };
        // Every member stops before its data is replaced.
        let serving = Standing::Empty;
        if permit(candidate.standing(record), serving, DataAction::Restore, consent).is_err() {
            return false;
        }
        // Moving a member removes its files from its previous host, where they may be in use.
        let leaves_data = found.members.iter().any(|old| {
            old.state.has_data && old.known.addr == new.addr && old.known.address != new.address
        });
        !new.is_learner && !leaves_data
    };
    let rank = |SurveyedMember { known: new, state, .. }: &&SurveyedMember| {
        let place = |of: &KnownMember| {
            (of.addr.clone(), of.peer_url.clone(), of.data_dir.clone(), of.owner())
        };
        let has_snapshot = snapshot.host.iter().any(|host| host.connection == new.host.connection);
        (!has_snapshot, cluster.members.iter().all(|old| place(old) != place(new)), !state.has_data)
    };
    let chosen = planned.members.iter().filter(can_start).min_by_key(rank);
    chosen.map(|member| (&member.known, member)).ok_or_else(|| {
        let detail = "Every voting member is on a host that is unreachable or has \
                      unknown etcd data, or moves away from a host that still has its data. No \
                      member was changed.";
        let help = "Bring a host back online, or add a member with a new name on an empty host.";
        Diagnostic::external("No member can be restored", detail)
            .help(help)
            .next(NextStep::AddMember)
    })
}

/// Fails unless the `restored` member can build its data from a snapshot, and all `planned` members
/// can hold that data.
pub(super) fn check_snapshot(
    restored: &KnownMember,
    snapshot: &Snapshot,
    planned: &SurveyedMembers,
    has_etcdutl: bool,
) -> Result<(), Diagnostic> {
    check_version(restored, snapshot)?;
    if let Some(old) = restored.release.filter(|of| !has_etcdutl && !super::can_bump_revision(*of))
    {
        let detail = format!(
            "{} runs etcd {old}, whose tools cannot bump the revision. The restored cluster would \
             reuse revisions, and watchers would miss writes. No member was changed.",
            restored.name
        );
        return Err(Diagnostic::error("Cannot bump the revision", detail).help(ETCDUTL_HELP));
    }
    let (size, mut space) = (snapshot.size, Vec::new());
    for member @ SurveyedMember { known: KnownMember { name, host, object, .. }, .. } in
        &planned.members
    {
        if let Some(path) = &member.state.missing_mount {
            return Err(probe::missing_data_mount(name, path, host));
        }
        quota::check_snapshot(name, &runner::flags_of(object), size)?;
        let is_staged =
            *name == restored.name && (snapshot.host.is_none() || snapshot.has_checksum);
        let staged = if is_staged { size } else { 0 };
        let needs =
            [(member.free_for_data, size + staged + WAL_BYTES), (member.free_for_staging, staged)];
        space.extend(
            needs.iter().filter_map(|(free, needed)| Some((host.clone(), *needed, (*free)?))),
        );
    }
    check_disk_space(&space)
}

/// Fails unless a member has the minor version that wrote the snapshot, or the next one, as after
/// an upgrade. A snapshot does not record its patch release.
fn check_version(member: &KnownMember, snapshot: &Snapshot) -> Result<(), Diagnostic> {
    let written = snapshot.version.as_deref().and_then(upgrade::minor_of);
    let Some((release, (major, minor))) = member.release.zip(written) else { return Ok(()) };
    if release.major == major && (minor..=minor.saturating_add(1)).contains(&release.minor) {
        return Ok(());
    }
    let minor = format!("{major}.{minor}");
    let detail = format!(
        "The snapshot is from etcd {minor}, but the members would run etcd {release}. etcd reads \
         only the data of its own and the previous minor version. No member was changed."
    );
    let help =
        format!("Configure a release of etcd {minor} for the restore, and change it afterward.");
    let error = Diagnostic::error("Snapshot is from another etcd version", detail).help(help);
    Err(error.next(NextStep::KeepVersion { minor }))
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

/// Returns the error for a restore without a snapshot if the cluster has quorum or is split.
pub(super) fn recovery_refused(before: &SurveyedMembers) -> Diagnostic {
    if before.is_split() {
        let each = before
            .members
            .iter()
            .map(|member| format!("{}: {}", member.known.name, member.status()));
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
pub(super) fn check_disk_space(space: &[(Host, u64, u64)]) -> Result<(), Diagnostic> {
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
