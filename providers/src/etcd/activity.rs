//! Measures the work that a member must finish before it serves clients.
//!
//! A running member always uses some CPU time, writes to its log and applies the entries of a busy
//! cluster. None of that brings it closer to serving, so each measure counts only in its phase.

use quorate_engine::world::activity::{Activity, Amount};
use quorate_engine::world::{Ask, Host, Query, Reply};

use crate::etcd_api::view::metric;
use crate::etcd_api::{self, Status};

/// The CPU seconds that count as one unit of effort. A process that is blocked needs far longer
/// than any timeout to use them.
const CPU_UNIT: u64 = 5;
/// A process that uses more CPU time than this, 15 minutes, is spinning and not loading.
const MAX_CPU_UNITS: u64 = 180;
/// The bytes read from storage that count as one unit of effort.
const READ_UNIT: u64 = 1 << 20;
/// A member that is fewer entries behind is keeping up with the cluster.
const MIN_BACKLOG: u64 = 100;

/// Queries the process that uses a data directory. etcd receives a snapshot in `snap/tmp*`
/// (etcd: server/etcdserver/api/snap/db.go, `SaveDBFrom`). A killed process leaves that file
/// behind, so it counts only while it is open.
pub fn usage(data_dir: &str) -> Query {
    Query::Usage {
        path: format!("{data_dir}/member/snap/db"),
        open: "*/member/snap/tmp*".to_owned(),
    }
}

/// Returns the queries for [`of`]. `peers` query the status of the other members.
pub(super) fn asks(
    host: &Host,
    data_dir: &str,
    health_url: Option<&str>,
    peers: impl IntoIterator<Item = Query>,
) -> Vec<Ask> {
    let metrics = health_url.and_then(|url| url.strip_suffix("/health"));
    // Without metrics, a second reply about the process takes their place.
    let metrics =
        metrics.map_or(usage(data_dir), |url| Query::Http { url: format!("{url}/metrics") });
    let queries = [usage(data_dir), metrics].into_iter().chain(peers);
    queries.map(|query| Ask { host: host.clone(), query }).collect()
}

/// Returns what a member is working on, according to the replies to `asks`.
pub fn of(replies: &[Reply]) -> Option<Activity> {
    let [Reply::Usage(usage), metrics, peers @ ..] = replies else { return None };
    let peers: Vec<Status> =
        peers.iter().filter_map(|peer| etcd_api::status(Some(peer)).ok()).collect();
    let value = |name| metric(Some(metrics), name).map(|value| value as u64);
    // etcd serves metrics once it has opened its database and read its log, with or without quorum
    // (etcd: server/embed/etcd.go, `StartEtcd`). It opens a received snapshot in the same way.
    let is_loading = matches!(metrics, Reply::Absent | Reply::Failed(_))
        || value("etcd_server_snapshot_apply_in_progress_total") == Some(1);
    let (what, attempt, amount) = if let Some((path, done)) = usage.open.clone() {
        let total = peers.iter().map(|peer| peer.db_size).max();
        ("receiving a snapshot", path, Amount::Bytes { done, total })
    } else if is_loading {
        let spent = (usage.cpu.as_secs() / CPU_UNIT).min(MAX_CPU_UNITS) + usage.read / READ_UNIT;
        ("loading the database", usage.pid.to_string(), Amount::Effort { spent })
    } else {
        let committed = peers.iter().map(|peer| peer.raft_index);
        let committed = committed.chain(value("etcd_server_proposals_committed_total")).max()?;
        let entries = committed.checked_sub(value("etcd_server_proposals_applied_total")?);
        let entries = entries.filter(|entries| *entries >= MIN_BACKLOG)?;
        ("catching up", usage.inode.to_string(), Amount::Backlog { entries })
    };
    Some(Activity { what: what.to_owned(), attempt, amount })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_engine::world::Usage;

    use super::*;

    #[test]
    fn each_measure_counts_only_in_its_phase() {
        let usage = Usage { cpu: Duration::from_secs(11), read: 3 << 20, ..Usage::default() };
        let receiving = Usage { open: Some(("tmp1".to_owned(), 7)), ..usage.clone() };
        let metrics = |applied: u64, committed: u64, is_applying: u8| {
            let text = format!(
                "etcd_server_proposals_applied_total {applied}\n\
                 etcd_server_proposals_committed_total {committed}\n\
                 etcd_server_snapshot_apply_in_progress_total {is_applying}\n"
            );
            Reply::Http { status: 200, body: text.into_bytes().into() }
        };
        let peer = Status::new(etcd_api::Header::new("c", "a", 1), Some("a"), "3.6.5");
        let peer = Status { raft_index: 5000, db_size: 90, ..peer }.reply();
        let spinning = Usage { cpu: Duration::from_secs(100_000), ..usage.clone() };
        let loading = Some(Amount::Effort { spent: 5 });
        for (usage, metrics, expected) in [
            (&usage, Reply::Absent, loading),
            (&spinning, Reply::Absent, Some(Amount::Effort { spent: 183 })),
            (&usage, metrics(10, 10, 1), loading),
            (&receiving, metrics(10, 10, 0), Some(Amount::Bytes { done: 7, total: Some(90) })),
            (&usage, metrics(1000, 1000, 0), Some(Amount::Backlog { entries: 4000 })),
            (&usage, metrics(5000, 5500, 0), Some(Amount::Backlog { entries: 500 })),
            (&usage, metrics(4990, 4995, 0), None),
            (&usage, Reply::Usage(usage.clone()), None),
        ] {
            let found = of(&[Reply::Usage(usage.clone()), metrics.clone(), peer.clone()]);
            assert_eq!(found.map(|found| found.amount), expected, "{metrics:?}");
        }
        assert_eq!(of(&[Reply::Absent, Reply::Absent, peer]), None);
    }
}
