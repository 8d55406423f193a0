//! Reclaims database space: compacts the history, defragments each member and disarms the NOSPACE
//! alarm. (etcd: `op-guide/maintenance`)

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Look, Query, Reply, Step};
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd_api::Endpoints;
use quorate_providers::etcd_api::alarm::{Alarm, DEFAULT_QUOTA};
use quorate_providers::etcd_api::membership::Change;

use super::health::status::{ClusterStatus, MemberHost, MemberStatus};

/// Returns the steps that defragment a cluster. The leader goes last and transfers leadership
/// first, so that writes continue. Unless the database is full, the history is kept, and a member
/// is skipped if it would free less than `threshold` percent of its quota.
///
/// # Errors
/// A member is unhealthy, or its disk has no space for a copy of the database.
pub async fn steps(
    look: &dyn Look,
    vantages: &[MemberHost],
    cluster: &ClusterStatus,
    threshold: u8,
) -> Result<Vec<Step>, Box<Diagnostic>> {
    let is_unhealthy =
        |member: &&MemberStatus| !member.is_healthy || member.alarms.contains(&Alarm::Corrupt);
    if let Some(MemberStatus { name, .. }) = cluster.members.iter().find(is_unhealthy) {
        let why = format!("{name} is not healthy");
        return Err(refused(
            &why,
            help!("Fix that first. Run `{}` to check all members.", Quorate::Status),
        ));
    }
    let quota = cluster.members.iter().filter_map(|member| member.quota).min().unwrap_or(u64::MAX);
    for member in due(cluster, threshold) {
        check_free_space(look, vantages, member).await?;
    }
    if due(cluster, threshold).count() == 0 {
        return Ok(vec![]);
    }
    let Some(members) = vantages.iter().find_map(|vantage| endpoints(vantage, cluster)) else {
        return Ok(vec![]);
    };
    let steps = changes(cluster, quota, threshold).map(|change| members.step(change));
    Ok(steps.chain([members.wait_for_leader()]).collect())
}

/// Returns the members that are worth defragmenting. A learner rejects the request.
///
/// The threshold is a share of the quota. A share of the database would also need a minimum size,
/// and no minimum fits every quota.
fn due(cluster: &ClusterStatus, threshold: u8) -> impl Iterator<Item = &MemberStatus> {
    let is_full = cluster.alarms().contains(&Alarm::NoSpace);
    cluster.members.iter().filter(move |member| {
        let unused = member.db_size.saturating_sub(member.db_size_in_use);
        let percent = unused.saturating_mul(100) / member.quota.unwrap_or(DEFAULT_QUOTA).max(1);
        member.votes && (is_full || percent >= threshold.into())
    })
}

fn changes(cluster: &ClusterStatus, quota: u64, threshold: u8) -> impl Iterator<Item = Change> {
    let is_full = cluster.alarms().contains(&Alarm::NoSpace);
    let defragment = |member: &MemberStatus| Change::Defragment { member: member.name.clone() };
    let followers = due(cluster, threshold).filter(|member| !member.is_leader);
    let leaders = || due(cluster, threshold).filter(|member| member.is_leader);
    let mut changes = Vec::new();
    // Only a full database is compacted. Quorate cannot keep a fixed number of revisions, because
    // only the operator knows how far watchers lag. `auto-compaction-retention` sets that.
    if is_full {
        changes.push(Change::Compact);
    }
    changes.extend(followers.map(defragment));
    changes.extend(leaders().map(|leader| Change::MoveLeader { member: leader.name.clone() }));
    changes.extend(leaders().map(defragment));
    if is_full {
        changes.push(Change::ClearNoSpace { quota });
    }
    changes.into_iter()
}

/// The bytes to keep free for etcd's WAL, which grows in 64 MB files.
const MARGIN: u64 = 200_000_000;

/// Checks that a member's disk has space for a copy of the database.
async fn check_free_space(
    look: &dyn Look,
    vantages: &[MemberHost],
    member: &MemberStatus,
) -> Result<(), Box<Diagnostic>> {
    let name = &member.name;
    let Some(vantage) = vantages.iter().find(|vantage| member.runs_on(vantage)) else {
        let why = format!("the host of {name} is not in the state");
        return Err(refused(&why, "Import the member so that its free disk space can be checked."));
    };
    let path = format!("{}/member/snap", vantage.data_dir);
    let reply = ask_one(look, &vantage.host, Query::Listing { path }).await;
    let reply = reply.map_err(|error| error.diagnostic())?;
    let free = if let Reply::Listing { free, .. } = reply { free } else { 0 };
    let needed = member.db_size_in_use + MARGIN;
    if free < needed {
        let free = free / 1_000_000;
        let needed = needed / 1_000_000;
        let why = format!("the disk of {name} has {free} MB free, but {needed} MB is needed");
        return Err(refused(&why, "Each member needs disk space for a copy of its data in use."));
    }
    Ok(())
}

fn endpoints(vantage: &MemberHost, cluster: &ClusterStatus) -> Option<Endpoints> {
    if !cluster.members.iter().any(|member| member.runs_on(vantage)) {
        return None;
    }
    Some(Endpoints {
        host: vantage.host.clone(),
        credentials: vantage.credentials.clone(),
        urls: cluster.members.iter().map(|member| member.client_url.clone()).collect(),
    })
}

fn refused(why: &str, help: impl Into<Help>) -> Box<Diagnostic> {
    let detail = format!("Cannot defragment etcd: {why}.");
    Box::new(Diagnostic::external("Nothing was defragmented", detail).help(help))
}

#[cfg(test)]
mod tests {
    use super::{Alarm, ClusterStatus, MemberStatus, changes};
    use quorate_providers::etcd_api::membership::{Next, clear_alarm, defragment};
    use quorate_providers::etcd_api::{Header, ListedMember, Rpc, Status, etcdserverpb as pb};

    fn listed(id: &str, is_learner: bool) -> ListedMember {
        let urls = |port: u16| vec![format!("https://{id}:{port}")];
        let peer_urls = urls(2380);
        let client_urls = urls(2379);
        ListedMember { id: id.into(), name: format!("m{id}"), peer_urls, client_urls, is_learner }
    }

    /// Returns a member status with a NOSPACE alarm, in the format of etcd 3.4.
    fn status(db_size: u64) -> Status {
        let errors = vec!["memberID:18446744073709551615 alarm:NOSPACE ".to_owned()];
        Status { db_size, errors, ..Status::new(Header::new("1", "a", 7), Some("a"), "3.4.23") }
    }

    #[test]
    fn threshold_skips_members_and_history_is_kept_unless_the_database_is_full() {
        let member = |name: &str, db_size_in_use| MemberStatus {
            name: name.to_owned(),
            is_leader: name == "a",
            votes: true,
            db_size: 500,
            db_size_in_use,
            quota: Some(1000),
            ..MemberStatus::default()
        };
        let members = vec![member("a", 401), member("b", 400)];
        let mut cluster = ClusterStatus { members, ..ClusterStatus::default() };
        let verbs = |cluster: &ClusterStatus, threshold| -> Vec<String> {
            let all = changes(cluster, 1000, threshold).map(|change| change.to_string());
            all.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
        };
        assert_eq!(verbs(&cluster, 11), [""; 0]);
        assert_eq!(verbs(&cluster, 10), ["defragment"]);
        assert_eq!(verbs(&cluster, 0), ["defragment", "transfer", "defragment"]);
        cluster.members[0].alarms.insert(Alarm::NoSpace);
        let all = ["compact", "defragment", "transfer", "defragment", "disarm"];
        assert_eq!(verbs(&cluster, 100), all);
    }

    #[test]
    fn defragment_requires_all_members_healthy() {
        let members = [listed("a", false), listed("b", false)];
        let both = [status(1), status(1)];
        let next = defragment("mb", &members, &both);
        assert!(matches!(next, Next::Finish { endpoint, .. } if endpoint == "https://b:2379"));
        assert!(matches!(defragment("mb", &members, &both[..1]), Next::NotYet(_)));
        let learns = [listed("a", false), listed("b", true)];
        assert!(matches!(defragment("ma", &learns, &both), Next::Finish { .. }));
        let leaderless = [status(1), Status { leader: None, ..status(1) }];
        assert!(matches!(defragment("ma", &members, &leaderless), Next::NotYet(_)));
    }

    #[test]
    fn the_alarm_is_cleared_below_the_quota() {
        let members = [listed("a", false)];
        let next = clear_alarm(100, &members, &[status(99)]);
        let Next::Finish { rpcs, .. } = next else { panic!("{next:?}") };
        let disarm = pb::AlarmRequest { action: 2, member_id: u64::MAX, alarm: 1 };
        assert_eq!(rpcs, [Rpc::Alarm(disarm)]);
        assert!(matches!(clear_alarm(100, &members, &[status(100)]), Next::Refused(_)));
    }
}
