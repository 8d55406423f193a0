//! Membership and maintenance changes. Every change is idempotent, so rerunning completes an
//! interrupted run, and changes already made with `etcdctl` count as done.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use quorate_engine::quorum::Member;
use quorate_engine::world::{Op, Step};
use quorate_transport::services::LIMIT;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::alarm::Alarm;
use super::etcdserverpb::alarm_request::AlarmAction;
use super::etcdserverpb::downgrade_request::DowngradeAction;
use super::requests::{Credentials, Endpoints, ListedMember, Status, numeric_id};
use super::safeguard::{CheckV2Store, CompareData};
use super::{Rpc, etcdserverpb as pb};

/// A change to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Transfers leadership to another member, so that stopping this one causes no election.
    MoveLeader {
        /// The member's name.
        member: String,
    },
    /// Adds a learner with this URL, provided the existing members are exactly `others`.
    AddLearner {
        /// The member's name.
        member: String,
        /// Its advertised peer URL.
        peer_url: String,
        /// The members that the cluster must have before the change.
        others: BTreeSet<String>,
    },
    /// Promotes the learner with this URL.
    Promote {
        /// The member's name.
        member: String,
        /// Its advertised peer URL.
        peer_url: String,
    },
    /// Removes the member with this ID, but not a replacement that has joined since. Without an ID,
    /// removes any member with this name or URL.
    Remove {
        /// The member's name.
        member: String,
        /// The member's ID.
        id: Option<String>,
        /// Its advertised peer URL.
        peer_url: String,
    },
    /// Removes the member with this ID, provided it has never started.
    RemoveUnstarted {
        /// The member's ID.
        id: String,
        /// Its advertised peer URL.
        peer_url: String,
    },
    /// Updates the peer URL of the member with this name.
    SetPeerUrl {
        /// The member's name.
        member: String,
        /// Its new peer URL.
        peer_url: String,
    },
    /// Enables a downgrade, which migrates all members' storage to a minor version such as `3.6`.
    EnableDowngrade {
        /// The minor version.
        to: String,
    },
    /// Ends downgrade mode. The cluster version then follows the oldest member again.
    CancelDowngrade,
    /// Persists which members are voters. Before 3.5.20, etcd 3.5 did not persist learner
    /// promotions, and a member that starts as 3.6 exits if its data lists two learners (etcd issue
    /// 20793). Newer patch releases persist the flag on any member update, even a no-op.
    PersistVoters,
    /// Makes every etcd 3.5 member write a Raft snapshot, so that it does not replay older entries
    /// on restart. Those can include etcd 3.4 health checks, which crash 3.6 (etcd issue 20809).
    /// etcd snapshots after `total` entries, and each alarm list request appends a harmless one.
    /// This step appends `entries` of them, after the `written` ones of earlier steps.
    /// The rejected alternative is a second rolling restart.
    WriteSnapshots {
        /// The Raft entries that this step appends.
        entries: usize,
        /// The entries that earlier steps have appended.
        written: usize,
        /// The entries after which etcd writes a snapshot.
        total: usize,
    },
    /// Compares the hashes of the members' data.
    CompareData(Box<CompareData>),
    /// Checks the v2 store before an upgrade.
    CheckV2Store(Box<CheckV2Store>),
    /// Compacts the key history up to the current revision.
    Compact,
    /// Defragments the member's database. The member serves no requests in the meantime.
    Defragment {
        /// The member's name.
        member: String,
    },
    /// Disarms the NOSPACE alarm, provided all databases are below `quota` bytes.
    ClearNoSpace {
        /// The quota, in bytes.
        quota: u64,
    },
    /// Disarms the alarms that were raised for no current member. etcd stores alarms in the
    /// database, so a restored cluster inherits those of the snapshot, with the old member IDs.
    /// They no longer apply: those members are gone, and all restored members have the same data.
    DisarmInheritedAlarms,
    /// Deletes objects of Kubernetes while no API server runs.
    DeleteKeys {
        /// What they are, for the plan.
        what: String,
        /// The start of all the keys.
        prefix: String,
        /// The ends, of which a key must have one.
        endings: Vec<String>,
    },
}

/// A [`Change`] and the endpoints to send it to. The payload of [`Op::Call`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ChangeRequest {
    /// The change to make.
    pub change: Change,
    /// The client URLs of the members that may be asked.
    pub endpoints: BTreeSet<String>,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
}

impl Endpoints {
    /// Returns the step that performs a change.
    pub fn step(&self, change: Change) -> Step {
        let endpoints = self.urls.clone();
        let credentials = self.credentials.clone();
        let what = change.to_string();
        let request = json!(ChangeRequest { change, endpoints, credentials });
        Step::on(&self.host, Op::Call { request, what })
    }
}

/// The next action needed to complete a change.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Next {
    /// The change is complete.
    Done,
    /// Send this to a member, then check again.
    Send { endpoint: String, rpc: Rpc },
    /// Send these to a member; then the change is complete.
    Finish { endpoint: String, rpcs: Vec<Rpc> },
    /// Send this to a member `times` times; then the change is complete.
    Repeat { endpoint: String, rpc: Rpc, times: usize },
    /// The change is not possible yet; retry.
    NotYet(String),
    /// The change must not be made.
    Refused(String),
}

/// The step description shown in the plan.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::MoveLeader { member } => {
                write!(f, "transfer leadership away from {member} if it is the leader")
            }
            Change::AddLearner { member, peer_url, .. } => {
                write!(f, "add {member} ({peer_url}) as a learner")
            }
            Change::Promote { member, .. } => {
                write!(f, "promote {member} once it has caught up")
            }
            Change::Remove { member, .. } => write!(f, "remove {member} from the cluster"),
            Change::RemoveUnstarted { id, peer_url } => {
                write!(f, "remove {id} ({peer_url}), which never started, if it is still listed")
            }
            Change::SetPeerUrl { member, peer_url } => {
                write!(f, "update the peer URL of {member} to {peer_url}")
            }
            Change::EnableDowngrade { to } => {
                write!(f, "enable the downgrade to etcd {to} on all members")
            }
            Change::CancelDowngrade => f.write_str("cancel downgrade mode if it is enabled"),
            Change::PersistVoters => write!(f, "persist the voting status of every member"),
            Change::WriteSnapshots { entries, written, total } => {
                write!(f, "force a Raft snapshot ({} of {total} entries)", written + entries)
            }
            Change::CompareData(task) => match &task.snapshot {
                Some(snapshot) => {
                    let directory = &snapshot.directory;
                    write!(f, "compare the members' data, and save a snapshot in {directory}")
                }
                None => f.write_str("compare the members' data"),
            },
            Change::CheckV2Store(task) => write!(f, "check that {} has no v2 keys", task.member),
            Change::Compact => f.write_str("compact the key history up to the current revision"),
            Change::DisarmInheritedAlarms => f.write_str("disarm any alarms in the snapshot"),
            Change::DeleteKeys { what, .. } => write!(f, "delete {what}"),
            Change::Defragment { member } => write!(f, "defragment the database of {member}"),
            Change::ClearNoSpace { quota } => write!(
                f,
                "disarm the NOSPACE alarm if all databases are smaller than {} MB",
                quota / 1_000_000
            ),
        }
    }
}

impl Change {
    /// Returns the change that removes a listed member.
    pub(crate) fn remove(member: &Member) -> Change {
        let id = member.id.to_string();
        let peer_url = member.peer_url.to_string();
        // A member without a name is identified by its ID.
        let is_unnamed = *member.name == *member.id;
        if member.is_abandoned && is_unnamed {
            return Change::RemoveUnstarted { id, peer_url };
        }
        let id = if id.is_empty() { None } else { Some(id) };
        Change::Remove { member: member.name.to_string(), id, peer_url }
    }

    /// Returns the change that promotes a listed learner.
    pub(crate) fn promote(learner: &Member) -> Change {
        Change::Promote { member: learner.name.to_string(), peer_url: learner.peer_url.to_string() }
    }

    /// Returns how long to retry. etcd rejects changes for a few seconds after a member starts, and
    /// catching up a learner or writing Raft snapshots can take a long time.
    pub(crate) fn retry_timeout(&self) -> Duration {
        Duration::from_secs(match self {
            Change::Promote { .. }
            | Change::EnableDowngrade { .. }
            | Change::WriteSnapshots { .. } => 300,
            _ => 45,
        })
    }

    /// Returns true if the change needs the status of every member, not just of one.
    pub(crate) fn needs_all_statuses(&self, members: &[ListedMember], status: &Status) -> bool {
        match self {
            // Only a leader needs a successor, which is chosen by the others' statuses.
            Change::MoveLeader { member } => {
                named(members, member).is_some_and(|listed| is_leader(listed, status))
            }
            Change::EnableDowngrade { .. }
            | Change::CancelDowngrade
            | Change::WriteSnapshots { .. }
            | Change::Defragment { .. }
            | Change::ClearNoSpace { .. } => true,
            _ => false,
        }
    }

    /// Returns the timeout for one request. Rewriting a database of several gigabytes takes
    /// minutes.
    pub(crate) fn request_timeout(&self) -> Duration {
        match self {
            Change::Compact | Change::Defragment { .. } => Duration::from_secs(1800),
            _ => LIMIT,
        }
    }

    /// Returns the next action for the current membership. The first status is from the member that
    /// returned the list.
    pub fn next(&self, members: &[ListedMember], statuses: &[Status]) -> Next {
        let Some(status) = statuses.first() else { return not_yet("no member is reachable") };
        match self {
            Change::EnableDowngrade { to } => enable_downgrade(to, members, statuses),
            Change::CancelDowngrade => cancel_downgrade(members, statuses),
            Change::PersistVoters => persist_voters(members, status),
            // The client runs these by itself.
            Change::CompareData(_) | Change::CheckV2Store(_) | Change::DeleteKeys { .. } => {
                Next::Done
            }
            Change::WriteSnapshots { entries, .. } => write_snapshots(*entries, members, statuses),
            Change::Compact => compact(members, status),
            Change::Defragment { member } => defragment(member, members, statuses),
            Change::ClearNoSpace { quota } => clear_alarm(*quota, members, statuses),
            Change::DisarmInheritedAlarms => disarm_inherited(members, status),
            Change::MoveLeader { member } => move_leader(member, members, statuses),
            Change::AddLearner { peer_url, others, .. } => {
                add_learner(peer_url, others, members, status)
            }
            Change::Promote { member, peer_url } => {
                promote_learner(member, peer_url, members, status)
            }
            Change::Remove { member, id: Some(id), peer_url } => {
                remove_by_id(id, member, peer_url, members, status)
            }
            Change::Remove { member, id: None, peer_url } => {
                remove_by_url_or_name(member, peer_url, members, status)
            }
            Change::RemoveUnstarted { id, peer_url } => {
                remove_unstarted(id, peer_url, members, status)
            }
            Change::SetPeerUrl { member, peer_url } => {
                set_peer_url(member, peer_url, members, status)
            }
        }
    }
}

pub(crate) fn not_yet(why: &str) -> Next {
    Next::NotYet(why.to_owned())
}

fn with_peer_url<'m>(members: &'m [ListedMember], peer_url: &str) -> Option<&'m ListedMember> {
    members.iter().find(|member| member.peer_url() == peer_url)
}

fn with_id<'m>(members: &'m [ListedMember], id: &str) -> Option<&'m ListedMember> {
    members.iter().find(|member| *member.id == *id)
}

/// Returns true if `status` names this member as the leader.
fn is_leader(member: &ListedMember, status: &Status) -> bool {
    status.leader.as_ref() == Some(&member.id)
}

pub(crate) fn named<'m>(members: &'m [ListedMember], name: &str) -> Option<&'m ListedMember> {
    members.iter().find(|member| member.name == name)
}

/// Directs a change to the leader. Only the leader knows a learner's progress, and a removal must
/// not be sent to the member being removed.
pub(crate) fn at_leader(
    members: &[ListedMember],
    status: &Status,
    next: impl FnOnce(&ListedMember, String) -> Next,
) -> Next {
    match members.iter().find(|member| is_leader(member, status)) {
        Some(leader) => next(leader, leader.client_url().to_owned()),
        None => not_yet("the cluster has no leader"),
    }
}

/// Sends a request to the leader.
fn send(members: &[ListedMember], status: &Status, rpc: Rpc) -> Next {
    at_leader(members, status, |_, endpoint| Next::Send { endpoint, rpc })
}

/// Sends the last requests of a change to the leader.
fn finish(members: &[ListedMember], status: &Status, rpcs: Vec<Rpc>) -> Next {
    at_leader(members, status, |_, endpoint| Next::Finish { endpoint, rpcs })
}

fn removal(member: &ListedMember) -> Rpc {
    Rpc::MemberRemove(pb::MemberRemoveRequest { id: numeric_id(&member.id) })
}

fn update(member: &ListedMember, peer_ur_ls: Vec<String>) -> Rpc {
    Rpc::MemberUpdate(pb::MemberUpdateRequest { id: numeric_id(&member.id), peer_ur_ls })
}

/// Transfers leadership to a voter that is up. etcd accepts no writes while it waits for a
/// transferee that is down (go.etcd.io/raft: raft.go, `leadTransferee`).
fn move_leader(member: &str, members: &[ListedMember], statuses: &[Status]) -> Next {
    let is_up = |voter: &ListedMember| {
        statuses.iter().any(|status| status.header.member_id == voter.id && status.leader.is_some())
    };
    at_leader(members, &statuses[0], |leader, endpoint| {
        if leader.name != member {
            return Next::Done;
        }
        let mut followers =
            members.iter().filter(|other| other.id != leader.id && !other.is_learner);
        let Some(successor) = followers.find(|follower| is_up(follower)) else {
            // No member can take over, so waiting would not help.
            return Next::Done;
        };
        let request = pb::MoveLeaderRequest { target_id: numeric_id(&successor.id) };
        Next::Send { endpoint, rpc: Rpc::MoveLeader(request) }
    })
}

/// Enables a downgrade. A member can start with the previous minor version only after the storage
/// is migrated (etcd: server/etcdserver/version/downgrade.go). If a member already runs that
/// version, the cluster was either never upgraded or is already downgraded.
fn enable_downgrade(to: &str, members: &[ListedMember], statuses: &[Status]) -> Next {
    let is_target = |version: &str| version.starts_with(&format!("{to}."));
    if statuses.iter().any(|status| is_target(&status.version)) {
        return Next::Done;
    }
    // The storage of a member that does not respond may not be migrated.
    if statuses.len() < members.len() {
        return not_yet("not all members are reachable");
    }
    let is_migrated = statuses.iter().all(|status| is_target(&status.storage_version));
    let is_enabled = statuses.iter().any(|status| status.downgrade().is_some());
    match (is_migrated, is_enabled) {
        (true, true) => return Next::Done,
        (false, true) => return not_yet("the members are still migrating their storage"),
        // The cluster version rises a few seconds after the last member is upgraded.
        (true, false) => return not_yet("the cluster is still being upgraded"),
        (false, false) => {}
    }
    let request =
        pb::DowngradeRequest { action: DowngradeAction::Enable.into(), version: format!("{to}.0") };
    send(members, &statuses[0], Rpc::Downgrade(request))
}

/// Cancels a downgrade through a voter that reports it, which etcd 3.5 does not.
fn cancel_downgrade(members: &[ListedMember], statuses: &[Status]) -> Next {
    let voters: Vec<&ListedMember> = members.iter().filter(|member| !member.is_learner).collect();
    for voter in &voters {
        let Some(status) = statuses.iter().find(|status| status.header.member_id == voter.id)
        else {
            continue;
        };
        if status.leader.is_some() && status.downgrade().is_some() {
            let request = pb::DowngradeRequest {
                action: DowngradeAction::Cancel.into(),
                version: String::new(),
            };
            return Next::Send {
                endpoint: voter.client_url().to_owned(),
                rpc: Rpc::Downgrade(request),
            };
        }
    }
    // If only etcd 3.5 members respond, a voter that does not may be the one to report the mode.
    // Only etcd 3.6 and later have a storage version.
    let has_all_voters = statuses.len() >= voters.len();
    let any_can_report_mode = statuses.iter().any(|status| !status.storage_version.is_empty());
    let is_mode_known = has_all_voters || any_can_report_mode;
    // A member without a leader may not have learned that the mode was enabled.
    let is_off_everywhere =
        statuses.iter().all(|status| status.leader.is_some() && status.downgrade().is_none());
    if is_mode_known && is_off_everywhere {
        return Next::Done;
    }
    not_yet("no voting member that knows the downgrade status has a leader")
}

/// Sends a no-op update for each voter. Learners are skipped, because an update can promote them
/// (etcd issue 21694).
fn persist_voters(members: &[ListedMember], status: &Status) -> Next {
    let voters = members.iter().filter(|member| !member.is_learner);
    finish(members, status, voters.map(|voter| update(voter, voter.peer_urls.clone())).collect())
}

/// Does nothing unless all members run etcd 3.5. One that is down applies the entries later.
fn write_snapshots(entries: usize, members: &[ListedMember], statuses: &[Status]) -> Next {
    if statuses.iter().any(|status| !status.version.starts_with("3.5.")) {
        return Next::Done;
    }
    let list = pb::AlarmRequest { action: AlarmAction::Get.into(), ..Default::default() };
    let rpc = Rpc::Alarm(list);
    let times = entries + 1;
    at_leader(members, &statuses[0], |_, endpoint| Next::Repeat { endpoint, rpc, times })
}

/// Adds a learner, provided the other members have exactly the peer URLs in `planned_others`.
fn add_learner(
    peer_url: &str,
    planned_others: &BTreeSet<String>,
    members: &[ListedMember],
    status: &Status,
) -> Next {
    let listed_urls = members.iter().map(|member| member.peer_url().to_owned());
    let listed_others: BTreeSet<String> = listed_urls.filter(|url| url != peer_url).collect();
    // The plan has fixed the learner's `initial-cluster`, and etcd exits if that does not match the
    // member list.
    if listed_others != *planned_others {
        let urls: Vec<String> = listed_others.into_iter().collect();
        return Next::Refused(format!(
            "the membership changed since the plan was created; the peer URLs are now {}",
            urls.join(", ")
        ));
    }
    if with_peer_url(members, peer_url).is_some() {
        return Next::Done;
    }
    let learner = pb::MemberAddRequest { peer_ur_ls: vec![peer_url.to_owned()], is_learner: true };
    send(members, status, Rpc::MemberAdd(learner))
}

/// Promotes a learner. It is found by its URL, because it has no name before its first start.
fn promote_learner(name: &str, peer_url: &str, members: &[ListedMember], status: &Status) -> Next {
    let Some(listed) = with_peer_url(members, peer_url) else {
        return Next::Refused(format!("{name} at {peer_url} is not in the member list"));
    };
    if !listed.is_learner {
        return Next::Done;
    }
    let request = pb::MemberPromoteRequest { id: numeric_id(&listed.id) };
    send(members, status, Rpc::MemberPromote(request))
}

/// Removes the member with this ID. A replacement that has joined since has another ID, and stays.
fn remove_by_id(
    id: &str,
    name: &str,
    peer_url: &str,
    members: &[ListedMember],
    status: &Status,
) -> Next {
    let Some(listed) = with_id(members, id) else { return Next::Done };
    // The operator approved a name and a URL. With a wrong ID, another member would be removed in
    // that member's place. A member has no name before its first start.
    let has_approved_url = listed.peer_url() == peer_url;
    let has_approved_name = listed.name == name || listed.name.is_empty();
    if has_approved_url && has_approved_name {
        return send(members, status, removal(listed));
    }
    Next::Refused(format!(
        "the ID {} belongs to {} at {}, not to {name} at {peer_url}",
        listed.id,
        listed.name,
        listed.peer_url()
    ))
}

/// Removes a member whose ID was unknown when the plan was created.
fn remove_by_url_or_name(
    name: &str,
    peer_url: &str,
    members: &[ListedMember],
    status: &Status,
) -> Next {
    match with_peer_url(members, peer_url).or_else(|| named(members, name)) {
        Some(listed) => send(members, status, removal(listed)),
        None => Next::Done,
    }
}

fn remove_unstarted(id: &str, peer_url: &str, members: &[ListedMember], status: &Status) -> Next {
    let Some(listed) = with_id(members, id) else { return Next::Done };
    // The operator approved the removal of an unused entry, not of a member that runs.
    let has_started = !listed.name.is_empty();
    if has_started {
        return Next::Refused(format!(
            "{id} at {peer_url} has started as {} since the plan was created",
            listed.name
        ));
    }
    send(members, status, removal(listed))
}

fn set_peer_url(name: &str, peer_url: &str, members: &[ListedMember], status: &Status) -> Next {
    let Some(listed) = named(members, name) else {
        return Next::Refused(format!("{name} is not in the member list"));
    };
    if listed.peer_url() == peer_url {
        return Next::Done;
    }
    send(members, status, update(listed, vec![peer_url.to_owned()]))
}

/// Compacts the history up to the revision in `status`.
pub(crate) fn compact(members: &[ListedMember], status: &Status) -> Next {
    let revision = status.header.revision.cast_signed();
    finish(members, status, vec![Rpc::Compact(pb::CompactionRequest { revision, physical: true })])
}

/// Defragments a member, but only while all members are up. It serves no requests in the meantime,
/// so quorum must not depend on it.
pub fn defragment(member: &str, members: &[ListedMember], statuses: &[Status]) -> Next {
    let all_respond = statuses.len() >= members.len();
    let are_all_up = all_respond && statuses.iter().all(|status| status.leader.is_some());
    if !are_all_up {
        return not_yet("not all members are healthy");
    }
    match named(members, member) {
        Some(listed) => {
            Next::Finish { endpoint: listed.client_url().to_owned(), rpcs: vec![Rpc::Defragment] }
        }
        None => Next::Refused(format!("{member} is not in the member list")),
    }
}

/// Disarms NOSPACE for every member that raised it, including members removed since.
pub fn clear_alarm(quota: u64, members: &[ListedMember], statuses: &[Status]) -> Next {
    // The next write would raise the alarm again.
    let largest = statuses.iter().map(|status| status.db_size).max();
    if let Some(largest) = largest
        && largest >= quota
    {
        return Next::Refused(format!(
            "a database is still {} MB, and the quota is {} MB",
            largest / 1_000_000,
            quota / 1_000_000
        ));
    }
    let raised: BTreeSet<_> = statuses.iter().flat_map(Status::raised_alarms).collect();
    let raised = raised.into_iter().filter(|(_, alarm)| *alarm == Alarm::NoSpace);
    finish(members, &statuses[0], raised.map(|(id, alarm)| alarm.disarm(id)).collect())
}

fn disarm_inherited(members: &[ListedMember], status: &Status) -> Next {
    let is_inherited = |id: u64| members.iter().all(|member| numeric_id(&member.id) != id);
    match status.raised_alarms().find(|(id, _)| is_inherited(*id)) {
        Some((id, alarm)) => send(members, status, alarm.disarm(id)),
        None => Next::Done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_api::requests::Header;

    fn listed(id: &str, name: &str, is_learner: bool) -> ListedMember {
        let port = |port: u16| format!("https://{name}:{port}");
        ListedMember {
            id: id.into(),
            name: name.into(),
            peer_urls: vec![port(2380), port(2390)],
            client_urls: vec![port(2379)],
            is_learner,
        }
    }

    fn status(leader: &str) -> Status {
        Status::new(Header::new("c", "a", 7), Some(leader), "3.5.36")
    }

    fn path(next: &Next) -> &str {
        match next {
            Next::Done => "done",
            Next::Send { rpc, .. } => rpc.encode().0.rsplit('/').next().unwrap(),
            Next::Finish { .. } | Next::Repeat { .. } => "finish",
            Next::NotYet(_) => "not yet",
            Next::Refused(_) => "refused",
        }
    }

    #[test]
    fn changes_are_idempotent() {
        let members =
            [listed("a", "infra0", false), listed("b", "infra1", false), listed("c", "new", true)];
        let member = "new".to_owned();
        let peer_url = "https://new:2380".to_owned();
        let urls = |names: &[&str]| names.iter().map(|n| format!("https://{n}:2380")).collect();
        let add = |others: &[&str]| Change::AddLearner {
            member: member.clone(),
            peer_url: peer_url.clone(),
            others: urls(others),
        };
        let table = [
            (Change::MoveLeader { member: "infra1".into() }, "done"),
            (Change::MoveLeader { member: "infra0".into() }, "MoveLeader"),
            (add(&["infra0", "infra1"]), "done"),
            (add(&["infra0"]), "refused"),
            (
                Change::Promote { member: member.clone(), peer_url: peer_url.clone() },
                "MemberPromote",
            ),
            (
                Change::Promote { member: "x".into(), peer_url: "https://infra1:2380".into() },
                "done",
            ),
            (Change::Promote { member: "x".into(), peer_url: "https://x:2380".into() }, "refused"),
            (
                Change::Remove { member: "infra1".into(), id: None, peer_url: String::new() },
                "MemberRemove",
            ),
            (Change::Remove { member: "x".into(), id: None, peer_url: String::new() }, "done"),
            // The member has since rejoined with a new ID.
            (
                Change::Remove {
                    member: "b".into(),
                    id: Some("z".into()),
                    peer_url: String::new(),
                },
                "done",
            ),
            (Change::RemoveUnstarted { id: "d".into(), peer_url: "https://x:2380".into() }, "done"),
            (
                Change::RemoveUnstarted { id: "c".into(), peer_url: "https://new:2380".into() },
                "refused",
            ),
            (
                Change::SetPeerUrl {
                    member: "infra1".into(),
                    peer_url: "https://infra1:2380".into(),
                },
                "done",
            ),
            (
                Change::SetPeerUrl { member: "infra1".into(), peer_url: "https://y:2380".into() },
                "MemberUpdate",
            ),
        ];
        for (change, expected) in table {
            let mut statuses = [status("a"), status("a")];
            statuses[1].header.member_id = "b".into();
            assert_eq!(path(&change.next(&members, &statuses)), expected, "{change}");
        }
    }

    #[test]
    fn downgrade_waits_for_all_members() {
        let members = [listed("a", "infra0", false), listed("b", "infra1", false)];
        let reporting = |version: &str, storage: &str, to: &str| Status {
            version: version.into(),
            storage_version: storage.into(),
            downgrade_info: pb::DowngradeInfo { target_version: to.into() },
            ..status("a")
        };
        let change = Change::EnableDowngrade { to: "3.6".into() };
        for (statuses, expected) in [
            (vec![reporting("3.7.4", "3.7.0", ""), reporting("3.7.4", "3.7.0", "")], "Downgrade"),
            (
                vec![reporting("3.7.4", "3.7.0", "3.6.0"), reporting("3.7.4", "3.6.0", "3.6.0")],
                "not yet",
            ),
            (
                vec![reporting("3.7.4", "3.6.0", "3.6.0"), reporting("3.7.4", "3.6.0", "3.6.0")],
                "done",
            ),
            // The members have just been upgraded.
            (vec![reporting("3.7.4", "3.6.0", ""), reporting("3.7.4", "3.6.0", "")], "not yet"),
            // Only this member was upgraded to 3.7.
            (vec![reporting("3.7.4", "3.6.0", ""), reporting("3.6.17", "3.6.0", "")], "done"),
            (vec![reporting("3.7.4", "3.7.0", "")], "not yet"),
        ] {
            assert_eq!(path(&change.next(&members, &statuses)), expected, "{statuses:?}");
        }
    }

    #[test]
    fn snapshots_are_written_before_the_first_member_of_the_next_minor() {
        let members = [listed("a", "infra0", false), listed("b", "infra1", false)];
        let change = Change::WriteSnapshots { entries: 10_000, written: 0, total: 10_000 };
        let next = change.next(&members, &[status("a"), status("a")]);
        assert!(matches!(next, Next::Repeat { times: 10_001, .. }), "{next:?}");
        let first = Status { version: "3.6.17".into(), ..status("a") };
        assert_eq!(change.next(&members, &[status("a"), first]), Next::Done);
    }

    #[test]
    fn only_inherited_alarms_are_disarmed() {
        let members = [listed("a", "infra0", false)];
        for (error, expected) in [
            ("memberID:10 alarm:CORRUPT ", None),
            ("memberID:11 alarm:NOSPACE ", Some(Alarm::NoSpace.disarm(11))),
            ("alarm:CORRUPT ", Some(Alarm::Corrupt.disarm(0))),
        ] {
            let status = Status { errors: vec![error.to_owned()], ..status("a") };
            let endpoint = "https://infra0:2379".to_owned();
            let expected = expected.map_or(Next::Done, |rpc| Next::Send { endpoint, rpc });
            assert_eq!(Change::DisarmInheritedAlarms.next(&members, &[status]), expected);
        }
    }

    #[test]
    fn persisting_voters_skips_learners() {
        let members = [listed("a", "infra0", false), listed("1f", "infra1", true)];
        let next = Change::PersistVoters.next(&members, &[status("a")]);
        let peer_ur_ls = members[0].peer_urls.clone();
        let rpcs = vec![Rpc::MemberUpdate(pb::MemberUpdateRequest { id: 10, peer_ur_ls })];
        assert_eq!(next, Next::Finish { endpoint: "https://infra0:2379".to_owned(), rpcs });
    }

    #[test]
    fn a_removal_is_sent_to_the_leader() {
        let members = [listed("1f", "infra0", false), listed("2a", "infra1", false)];
        let change = Change::Remove { member: "infra0".into(), id: None, peer_url: String::new() };
        let Next::Send { endpoint, rpc } = change.next(&members, &[status("2a")]) else {
            panic!("expected a request")
        };
        assert_eq!(endpoint, "https://infra1:2379");
        assert_eq!(rpc, Rpc::MemberRemove(pb::MemberRemoveRequest { id: 31 }));
    }
}
