//! The checks that a restore must pass before it stops a member or an API server.

use std::collections::BTreeMap;

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind, NextStep, Severity};
use quorate_engine::quorum::lineage::{
    ClusterRecord, Consent, DataAction, Standing, UnfinishedRestore, permit,
};
use quorate_engine::quorum::majority;
use quorate_engine::suggest::did_you_mean;
use quorate_engine::world::{FailureEffect, Host, Look, Reply, WorldError, join_all};
use quorate_providers::etcd::plan::{quota, upgrade};
use quorate_providers::etcd::runner;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd::topology::probe;
use quorate_providers::etcd_api::{self, Call, MemberList};
use quorate_providers::host::files;

use super::members::data_owner;
use super::start_obstacles::StartObstacles;
use super::{ClusterToRestore, KnownMember, Request, Survey, SurveyedMember, SurveyedMembers};
use crate::backup::snapshot_file::Snapshot;

/// The bytes that etcd needs for two WAL files.
pub(super) const WAL_BYTES: u64 = 200_000_000;
const ETCDUTL_HELP: &str = "Run the command again with -etcdutl=FILE, where FILE is the etcdutl of \
                            etcd 3.5.10 or later, built for the hosts. It is part of every etcd \
                            release archive.";

/// Fails if a member is on a directory host.
pub(super) fn check_hosts_are_real(cluster: &ClusterToRestore) -> Result<(), Diagnostic> {
    let in_directory =
        cluster.members.iter().find(|member| files::is_on_directory_host(&member.object));
    let Some(member) = in_directory else { return Ok(()) };
    let detail = format!("{} is on a directory host, where etcd cannot run.", member.name);
    Err(Diagnostic::error("No member can be restored", detail))
}

/// Fails if a member denies access to its status, because it would appear to be down.
pub(super) fn check_access(observed: &SurveyedMembers) -> Result<(), Diagnostic> {
    let replies = observed.members.iter().map(|member| &member.state.api.status_reply);
    match etcd_api::Denial::finding(replies) {
        Some(finding) => Err(Diagnostic { severity: Severity::Error, ..finding }),
        None => Ok(()),
    }
}

/// Fails if a former member would give a snapshot only for the password, which it never gets.
pub(super) async fn check_former_members(
    look: &dyn Look,
    members: &[KnownMember],
) -> Result<(), Diagnostic> {
    for former in members.iter().filter(|member| member.addr.is_on_lost_host()) {
        let KnownMember { host, credentials, client_url, .. } = former;
        let query = credentials.ask(host, Call::Permissions, client_url).query;
        let reply = ask_one(look, host, query).await;
        if !reply.is_ok_and(|reply| etcd_api::Denial::of(&reply).is_some()) {
            continue;
        }
        let detail = format!(
            "The removed member on {host} serves a second cluster, and requires a password for a \
             snapshot. Quorate sends none to a removed member. Nothing was changed."
        );
        let help = help!(
            "Power that host off. Or stop etcd there and run `{}`, which renames its data.",
            Quorate::Apply
        );
        return Err(Diagnostic::external("Cannot back up the second cluster", detail).help(help));
    }
    Ok(())
}

/// Fails if `-powered-off` names a member whose host is reachable, or if `-exclude-survivor` names
/// an unknown member. Both flags waive a safety check, so a wrong name must not pass unnoticed.
///
/// `-powered-off` may have other names, because it also covers members that are not in the state.
pub(super) fn check_names(
    request: &Request,
    cluster: &ClusterToRestore,
    found: &SurveyedMembers,
    unfinished: Option<&UnfinishedRestore>,
) -> Result<(), Diagnostic> {
    for member in &found.members {
        let name = &member.known.name;
        if request.powered_off.contains(&**name) {
            let detail = format!("The host of {name} is reachable. Nothing was changed.");
            let help = format!("Remove {name} from -powered-off, or power its host off.");
            return Err(Diagnostic::error("Host is not powered off", detail).help(help));
        }
    }
    let mut names: Vec<String> =
        cluster.members.iter().map(|member| member.name.to_string()).collect();
    // The member of an interrupted restore can be excluded even if it is not in the state yet.
    if let Some(restore) = unfinished {
        names.push(restore.member.name.to_string());
    }
    for name in &request.excluded_survivors {
        if !names.contains(name) {
            let detail = format!("{} has no member {name}. Nothing was changed.", cluster.name);
            let error = Diagnostic::error("Unknown member", detail);
            return Err(error.maybe_help(did_you_mean(name, &names)));
        }
    }
    Ok(())
}

/// Fails if a cluster that is not in the state may exist on the hosts.
pub(super) fn check_hosts_are_empty(found: &SurveyedMembers) -> Result<(), Diagnostic> {
    let used =
        found.members.iter().find(|member| member.state.has_data || member.revision().is_some());
    let Some(member) = used else { return Ok(()) };
    let KnownMember { host, address, .. } = &member.known;
    let detail = format!(
        "{host} has etcd data or a running member, but the state has no cluster. That data may be \
         newer than any snapshot. Nothing was changed."
    );
    let help = help!(
        "If the state is lost, run `{}`. If there never was one, run `{}` in an empty directory. \
         To restore a snapshot without a state, use new or reinstalled hosts.",
        Quorate::StateRecover,
        Quorate::Adopt.with(address.to_string())
    );
    Err(Diagnostic::error("Existing etcd data is not in the state", detail).help(help))
}

/// Fails if the members that the restore leaves out could keep a quorum of their own. They are
/// queried from the other hosts, because a member can be healthy while its host rejects SSH. One
/// that does not respond may run too, unless the operator says that it is powered off.
///
/// A minority may keep running: it cannot accept writes, and refusing would block the recovery
/// whenever one host has lost SSH.
pub(super) async fn check_no_split(
    look: &dyn Look,
    cluster: &ClusterToRestore,
    found: &Survey,
    new: Option<&KnownMember>,
    request: &Request,
) -> Result<(), Diagnostic> {
    let surveyed = &found.members.members;
    let reached: Vec<&KnownMember> =
        surveyed.iter().map(|member| &member.known).chain(new).collect();
    let mut lists: Vec<MemberList> =
        surveyed.iter().filter_map(|member| member.state.api.list.as_ref().ok()).cloned().collect();
    let left_out = left_out_members(cluster, &found.members, &lists);
    let replies = join_all(left_out.values().map(|url| query_excluded(look, &reached, url))).await;

    let mut running = Vec::new();
    let mut silent = Vec::new();
    for (name, reply) in left_out.into_keys().zip(&replies) {
        match reply {
            Some(_) => running.push(name),
            None => silent.push(name),
        }
    }
    lists.extend(replies.iter().filter_map(|reply| etcd_api::members(reply.as_ref()).ok()));
    let quorum = majority(fewest_voters(recorded_voters(cluster, found), &lists));

    if running.len() >= quorum {
        return Err(split_brain("Restore would cause a split brain", "are running", &running, ""));
    }
    let unconfirmed = silent.iter().filter(|name| !request.powered_off.contains(*name)).count();
    if running.len() + unconfirmed >= quorum {
        let flag = format!(" with -powered-off={}", silent.join(","));
        let summary = "Restore could cause a split brain";
        return Err(split_brain(summary, "may still be running", &silent, &flag));
    }
    Ok(())
}

/// Returns the client URL, by name, of each member that the restore cannot stop: the voters on
/// unreachable hosts, and the members in `lists` that are not in the state.
fn left_out_members(
    cluster: &ClusterToRestore,
    found: &SurveyedMembers,
    lists: &[MemberList],
) -> BTreeMap<String, String> {
    let mut client_urls = BTreeMap::new();
    for voter in cluster.unreached(found).filter(|member| !member.is_learner) {
        client_urls.insert(voter.name.to_string(), voter.client_url.clone());
    }
    for unmanaged in lists.iter().flat_map(|list| cluster.unmanaged(list)) {
        if let Some(url) = unmanaged.client_urls.first() {
            client_urls.insert(unmanaged.name.to_string(), url.clone());
        }
    }
    client_urls
}

/// Returns the lowest number of voters that the state or any member reports. The smallest cluster
/// has the smallest quorum, so it is the cautious assumption.
fn fewest_voters(recorded: usize, lists: &[MemberList]) -> usize {
    let mut fewest = recorded;
    for list in lists {
        let voters = list.members.iter().filter(|member| !member.is_learner).count();
        if voters > 0 {
            fewest = fewest.min(voters);
        }
    }
    fewest
}

fn split_brain(summary: &'static str, condition: &str, names: &[String], flag: &str) -> Diagnostic {
    let detail = format!(
        "These members {condition}, but their hosts are unreachable: {}. They could keep a quorum \
         and accept writes beside the restored cluster. No member was stopped.",
        names.join(", ")
    );
    let help = format!(
        "Repair SSH access to these hosts. If that is impossible, power them off, and run the \
         command again{flag}"
    );
    Diagnostic::external(summary, detail).help(help)
}

/// Returns the number of voters that the unreachable members' cluster has according to the state.
/// After a restore, that cluster may consist of only those that are known to have joined it.
fn recorded_voters(cluster: &ClusterToRestore, found: &Survey) -> usize {
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    let Some(record) = &found.record else { return voters.count() };
    if cluster.unreached(&found.members).any(|member| has_restored_data(member, record)) {
        return voters.filter(|member| has_restored_data(member, record)).count();
    }
    voters.count()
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
    // A reply with a member list is preferred, because it shows the size of that member's cluster.
    running.max_by_key(|reply| etcd_api::members(Some(reply)).is_ok())
}

/// Chooses the member to restore among the `planned` ones whose hosts can start it: the one that
/// has the snapshot, or else the first whose host needs the fewest changes. `found` has the members
/// in the state.
pub(super) fn choose<'p>(
    cluster: &ClusterToRestore,
    record: Option<&ClusterRecord>,
    planned: &'p SurveyedMembers,
    found: &SurveyedMembers,
    snapshot: &Snapshot,
    obstacles: &StartObstacles,
) -> Result<&'p SurveyedMember, Diagnostic> {
    let candidates =
        planned.members.iter().filter(|member| can_be_restored(member, cluster, record, found));
    let chosen = candidates.min_by_key(|member| {
        (obstacles.prospect(&member.known), Effort::to_restore(member, cluster, snapshot))
    });
    if let Some(member) = chosen {
        obstacles.check(&member.known)?;
    }
    chosen.ok_or_else(|| {
        let detail = "Every voting member is on a host that is unreachable or has \
                      unknown etcd data, or moves away from a host that still has its data. No \
                      member was changed.";
        let help = "Bring a host back online, or add a member with a new name on an empty host.";
        Diagnostic::external("No member can be restored", detail)
            .help(help)
            .next(NextStep::AddMember)
    })
}

/// Returns true if a planned member can become the first voter of the restored cluster.
fn can_be_restored(
    candidate: &SurveyedMember,
    cluster: &ClusterToRestore,
    record: Option<&ClusterRecord>,
    found: &SurveyedMembers,
) -> bool {
    let new = &candidate.known;
    // etcd cannot restore a learner: the only member must be a voter.
    if new.is_learner {
        return false;
    }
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
    let leaves_data_behind = found.members.iter().any(|old| {
        let has_moved = old.known.addr == new.addr && old.known.address != new.address;
        has_moved && old.state.has_data
    });
    !leaves_data_behind
}

/// What it takes to restore a member. Less is better, and the fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Effort {
    needs_snapshot_transfer: bool,
    is_new_or_moved: bool,
    lacks_data: bool,
}

impl Effort {
    fn to_restore(
        candidate: &SurveyedMember,
        cluster: &ClusterToRestore,
        snapshot: &Snapshot,
    ) -> Effort {
        let new = &candidate.known;
        let has_snapshot =
            snapshot.host.as_ref().is_some_and(|host| host.connection == new.host.connection);
        let stays_in_place = cluster.members.iter().any(|old| {
            old.addr == new.addr
                && old.peer_url == new.peer_url
                && old.data_dir == new.data_dir
                && data_owner(old) == data_owner(new)
        });
        Effort {
            needs_snapshot_transfer: !has_snapshot,
            is_new_or_moved: !stays_in_place,
            lacks_data: !candidate.state.has_data,
        }
    }
}

/// Fails unless the `restored` member can build its data from a snapshot, and all `planned` members
/// can hold that data. A snapshot above the quota is refused, because the first write would raise
/// the NOSPACE alarm.
///
/// `has_etcdutl` means that the operator passed `-etcdutl=FILE`. That program then builds the data,
/// so the member's own release need not be able to bump the revision.
pub(super) fn check_snapshot(
    restored: &KnownMember,
    snapshot: &Snapshot,
    planned: &SurveyedMembers,
    has_etcdutl: bool,
) -> Result<(), Diagnostic> {
    check_version(restored, snapshot)?;
    if !has_etcdutl
        && let Some(old) = restored.release
        && !super::can_bump_revision(old)
    {
        let detail = format!(
            "{} runs etcd {old}, whose tools cannot bump the revision. The restored cluster would \
             reuse revisions, and watchers would miss writes. No member was changed.",
            restored.name
        );
        return Err(Diagnostic::error("Cannot bump the revision", detail).help(ETCDUTL_HELP));
    }
    // The other members copy the restored data when they join. A problem on their hosts must
    // surface now, before the cluster is stopped.
    let mut space = Vec::new();
    for member in &planned.members {
        let KnownMember { name, host, object, .. } = &member.known;
        if let Some(path) = &member.state.missing_mount {
            return Err(probe::missing_data_mount(name, path, host));
        }
        quota::check_snapshot(name, &runner::flags_of(object), snapshot.size)?;
        // The copy of a survivor's database, which has no checksum, is read where it is.
        let is_read_in_place = snapshot.host.is_some() && !snapshot.has_checksum;
        let is_staged = *name == restored.name && !is_read_in_place;
        let staged_bytes = if is_staged { snapshot.size } else { 0 };
        if let Some(free) = member.free_for_data {
            // The staging directory may be on the same file system as the data.
            space.push((host.clone(), snapshot.size + staged_bytes + WAL_BYTES, free));
        }
        if let Some(free) = member.free_for_staging {
            space.push((host.clone(), staged_bytes, free));
        }
    }
    check_disk_space(&space)
}

/// Fails unless a member has the minor version that wrote the snapshot, or the next one, as after
/// an upgrade. A snapshot does not record its patch release.
fn check_version(member: &KnownMember, snapshot: &Snapshot) -> Result<(), Diagnostic> {
    let written = snapshot.version.as_deref().and_then(upgrade::minor_of);
    let Some((major, minor)) = written else { return Ok(()) };
    let Some(release) = member.release else { return Ok(()) };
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

/// Explains a failure in the first phase, which includes the test of the restore tool.
pub(super) fn not_prepared(error: WorldError, has_tool_failed: bool) -> WorldError {
    let detail = format!("{}\nNo member or API server was stopped.", error.detail.trim_end());
    // Every rerun would choose this host again, until it has an obstacle that a query can find.
    if error.kind == Some(ErrorKind::TestPodFailed) {
        let help = "Repair the host or correct the image, and run the command again. To restore on \
                    another host instead, first run `systemctl stop containerd` on this one, or \
                    stop its other runtime. Its member cannot join until the host is repaired.";
        return WorldError { detail, help: Some(help.into()), ..error };
    }
    let (summary, next) = if has_tool_failed && error.effect == FailureEffect::NotDone {
        ("Cannot run the restore tool", ETCDUTL_HELP)
    } else {
        ("Cannot prepare the restore", "Fix the cause, and run the command again.")
    };
    let help = Help::join([error.help.unwrap_or_default(), next.into()], "\n");
    WorldError { summary, detail, help: Some(help), ..error }
}

/// Returns the error for a restore without a snapshot if the cluster has quorum or is split. With
/// quorum, `apply` repairs the members without downtime. Of two clusters, either may have writes
/// that the other lacks, so the operator must choose.
pub(super) fn recovery_refused(before: &SurveyedMembers) -> Diagnostic {
    if before.is_split() {
        let statuses: Vec<String> = before
            .members
            .iter()
            .map(|member| format!("{}: {}", member.known.name, member.status()))
            .collect();
        let detail = format!(
            "The members form two separate clusters, and the state does not record which to \
             keep:\n{}",
            statuses.join("\n")
        );
        let help = help!(
            "Back up each cluster that has quorum with `{}`. Then restore the snapshot that you \
             want to keep: {}",
            Quorate::SnapshotSave.with(Argument::Host("HOST".into())),
            Quorate::Restore.with("FILE")
        );
        return Diagnostic::external("Split brain detected", detail).help(help);
    }
    let detail = "A majority of the members is reachable, so no data needs to be recovered.";
    let help = help!(
        "Run \"{}\" to repair the other members. To restore a snapshot anyway: {}",
        Quorate::Apply,
        Quorate::Restore.with("FILE")
    );
    Diagnostic::error("The cluster has quorum", detail).help(help)
}

/// Fails if a location lacks free disk space. Each entry is `(host, needed bytes, free bytes)` for
/// one directory, so a host can have several. They are not added up: the caller includes in an
/// entry whatever else may be written to the same file system.
pub(super) fn check_disk_space(space: &[(Host, u64, u64)]) -> Result<(), Diagnostic> {
    let mut shortages = Vec::new();
    for (host, needed, free) in space {
        if free < needed {
            let free = free / 1_000_000;
            let needed = needed / 1_000_000;
            shortages.push(format!("{host} has {free} MB free but needs {needed} MB"));
        }
    }
    if shortages.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "The restore writes a copy next to each member's current data and uploads the snapshot \
         to /var/lib, and {}. Nothing was changed.",
        shortages.join(", ")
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
