//! Uses etcd's own metrics to predict failures in a working cluster, name the responsible member
//! and suggest a fix.
//!
//! False alarms teach operators to ignore findings, so each one needs more evidence than a busy
//! minute. The thresholds are above what a healthy cluster on a laptop reaches.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::value::Value;
use quorate_engine::world::{Look, Query, Reply, join_all};
use quorate_providers::advice::upgrade_by_hand;
use quorate_providers::etcd::spec::lint;
use quorate_providers::etcd_api::metrics::{Metrics, Period};
use quorate_providers::units::size;
use tokio::time::{Instant, sleep};

use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost, MemberStatus};

/// The p99 threshold for WAL fsyncs, in seconds. A leader sends heartbeats between fsyncs, every
/// 100 ms. etcd recommends 10 ms. (etcd: FAQ, "What does the etcd warning ... mean?")
const SLOW_SYNC: f64 = 0.064;
/// The p99 threshold for backend commits, in seconds. etcd recommends 25 ms.
const SLOW_COMMIT: f64 = 0.128;
/// The minimum number of slow fsyncs to report. Kept low, since a very slow disk completes few.
const MIN_SLOW_SYNCS: f64 = 10.0;
/// The minimum uptime, in seconds. Before that, the metrics mostly reflect startup.
const MIN_UPTIME: f64 = 600.0;
/// The minimum number of leader changes to report. Startup and rolling restarts cause a few.
const MIN_ELECTIONS: f64 = 5.0;
/// The minimum number of late heartbeats to report. Every machine has a few.
const LATE_HEARTBEATS: f64 = 20.0;
/// The fraction of its quota above which a database is nearly full.
const NEARLY_FULL: f64 = 0.8;
/// The maximum number of unapplied entries. At this gap, etcd starts to reject requests.
/// (`maxGapBetweenApplyAndCommitIndex` in server/etcdserver/v3_server.go)
const MAX_APPLY_LAG: f64 = 5000.0;
/// The clock skew above which a clock is assumed not to be synchronized.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5);

const HOUR: f64 = 3600.0;
pub(super) const DAY: i64 = 86_400;

/// A member and its metrics.
struct MemberMetrics<'c> {
    status: &'c MemberStatus,
    now: Metrics,
    before: Option<Metrics>,
    /// The heartbeat interval, in seconds.
    heartbeat: f64,
}

/// The metrics of a cluster's members, and when they were scraped.
pub(super) struct ClusterMetrics<'c> {
    cluster: &'c ClusterStatus,
    members: Vec<MemberMetrics<'c>>,
    /// Unix time, in seconds.
    now: i64,
    /// The seconds between two scrapes, or `None` if counters cover the whole process uptime.
    between: Option<f64>,
}

/// Scrapes the members' metrics, twice if `between` is given.
pub(super) async fn measure<'c>(
    look: &dyn Look,
    vantages: &[MemberHost],
    clusters: &'c [ClusterStatus],
    now: i64,
    between: Option<Duration>,
) -> Vec<ClusterMetrics<'c>> {
    let identified = clusters.iter().filter(|cluster| cluster.id.is_some());
    let measurements = identified.map(async |cluster: &'c ClusterStatus| {
        let scrape = async || cluster.scrape(look, vantages).await;
        let mut before = BTreeMap::new();
        if let Some(between) = between {
            before = scrape().await;
            sleep(between).await;
        }
        let mut latest = scrape().await;
        let measured = cluster.members.iter().filter_map(|status| {
            let host = vantages.iter().find(|vantage| status.runs_on(vantage));
            Some(MemberMetrics {
                status,
                now: latest.remove(&status.id)?,
                before: before.remove(&status.id),
                heartbeat: host.map_or(0.1, |host| host.heartbeat.as_secs_f64()),
            })
        });
        let members = measured.collect();
        let between = between.map(|between| between.as_secs_f64());
        ClusterMetrics { cluster, members, now, between }
    });
    join_all(measurements).await
}

/// Returns the members that started too recently for their latency and elections to be evaluated.
pub fn recently_started(cluster: &ClusterStatus, now: i64) -> Vec<&str> {
    let is_recent = |started: i64| ((now - started) as f64) < MIN_UPTIME;
    let recent = cluster.members.iter().filter(|member| member.started.is_some_and(is_recent));
    recent.map(|member| &*member.name).collect()
}

/// The clocks of the hosts.
#[derive(Default)]
pub(super) struct Clocks {
    /// Each Unix time in milliseconds, with the name of the host's member.
    times: Vec<(i64, String)>,
    /// The time that it took to read them.
    took: Duration,
}

impl Clocks {
    pub async fn read(look: &dyn Look, vantages: &[MemberHost]) -> Clocks {
        let started = Instant::now();
        let read = async |vantage: &MemberHost| {
            let replies = look.ask(&vantage.host, vec![Query::Facts]).await.ok()?;
            let Some(Reply::Value(facts)) = replies.first() else { return None };
            let clock = facts.attr("clock_ms").and_then(Value::as_number)?.as_i64()?;
            Some((clock, vantage.name.clone()))
        };
        let clocks = join_all(vantages.iter().map(read)).await;
        Clocks { times: clocks.into_iter().flatten().collect(), took: started.elapsed() }
    }

    pub fn skewed(&self) -> Vec<Problem> {
        skewed_clocks(self.times.clone(), MAX_CLOCK_SKEW + self.took)
    }
}

/// Reports the clocks that differ from the median by more than `limit`.
fn skewed_clocks(mut clocks: Vec<(i64, String)>, limit: Duration) -> Vec<Problem> {
    clocks.sort();
    let Some((median, median_name)) = clocks.get(clocks.len().saturating_sub(1) / 2).cloned()
    else {
        return Vec::new();
    };
    let limit = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
    let skewed = clocks.into_iter().filter(|(clock, _)| (clock - median).abs() > limit);
    let finding = |(clock, name): (i64, String)| {
        let side = if clock > median { "ahead of" } else { "behind" };
        let skew = age((clock - median).abs() / 1000);
        let detail = format!(
            "The clock of {name} is {skew} {side} that of {median_name}. One of the hosts may \
             reject valid certificates, and their log timestamps cannot be compared."
        );
        let help = "Run `timedatectl` on that host to check NTP synchronization.";
        Problem::new("Clock skew detected", detail, help).of(&name)
    };
    skewed.map(finding).collect()
}

/// At least `least` of `total` writes took longer than `longer_than` seconds.
struct SlowWrites {
    least: f64,
    total: f64,
    longer_than: f64,
}

impl SlowWrites {
    /// Returns the slowest 1% of a histogram's writes, and at least [`MIN_SLOW_SYNCS`], if they
    /// took `limit` seconds or more.
    fn find(period: &Period<'_>, metric: &str, limit: f64) -> Option<SlowWrites> {
        let durations = period.histogram(metric, None);
        let total = durations.total();
        let least = MIN_SLOW_SYNCS.max(total / 100.0);
        let longer_than = durations.exceeded_by(least / total);
        (longer_than >= limit).then_some(SlowWrites { least, total, longer_than })
    }
}

impl ClusterMetrics<'_> {
    pub fn slow_disks(&self) -> Vec<Problem> {
        self.members.iter().filter_map(|member| self.slow_disk(member)).collect()
    }

    pub fn late_leaders(&self) -> Vec<Problem> {
        let fast = self.members.iter().filter(|member| self.slow_disk(member).is_none());
        fast.filter_map(|member| self.late_heartbeats(member)).collect()
    }

    /// All members hold the same data, so this reports only one.
    pub fn fullest(&self) -> Option<Problem> {
        self.members.iter().find_map(|member| self.nearly_full(member))
    }

    pub fn lagging(&self) -> Vec<Problem> {
        self.members.iter().filter_map(|member| self.behind(member)).collect()
    }

    pub fn unsafe_releases(&self) -> Vec<Problem> {
        self.members.iter().filter_map(|member| self.release(member)).collect()
    }

    /// Returns the period a member's counters cover and its length, or `None` if it is too short.
    fn period<'m>(&self, member: &'m MemberMetrics<'_>) -> Option<(Period<'m>, f64)> {
        let period = Period { now: &member.now, before: member.before.as_ref() };
        let seconds = period.seconds(self.now as f64, self.between.unwrap_or_default())?;
        let mostly_reflects_startup = self.between.is_none() && seconds < MIN_UPTIME;
        if mostly_reflects_startup {
            return None;
        }
        Some((period, seconds))
    }

    fn slow_disk(&self, member: &MemberMetrics<'_>) -> Option<Problem> {
        let (period, seconds) = self.period(member)?;
        let slow_syncs =
            SlowWrites::find(&period, "etcd_disk_wal_fsync_duration_seconds", SLOW_SYNC);
        let slow_commits =
            SlowWrites::find(&period, "etcd_disk_backend_commit_duration_seconds", SLOW_COMMIT);
        let (what, slow, wanted) = match (slow_syncs, slow_commits) {
            (Some(slow), _) => ("WAL fsyncs", slow, 10),
            (None, Some(slow)) => ("backend commits", slow, 25),
            (None, None) => return None,
        };
        let SlowWrites { least, total, longer_than } = slow;
        let consequence = if member.status.is_leader {
            "Late heartbeats from the leader trigger elections, which stall clients."
        } else {
            "If it becomes the leader, it will slow down the whole cluster."
        };
        let detail = format!(
            "{} has a slow disk: {} at least {least:.0} of {total:.0} {what} took longer than \
             {:.0} ms (etcd recommends {wanted} ms). {consequence}",
            member.label(),
            within(seconds),
            longer_than * 1000.0,
        );
        let help = "Run `iostat -x 5` on the host to check disk load. etcd needs a dedicated \
                    disk, preferably an SSD.";
        Some(Problem::new("Slow disk", detail, help).of(&member.status.name))
    }

    pub fn elections(&self) -> Option<Problem> {
        let changes = |member: &MemberMetrics<'_>| {
            let (period, seconds) = self.period(member)?;
            Some((period.count("etcd_server_leader_changes_seen_total"), seconds))
        };
        // Every running member sees the same leader changes.
        let frequent = self.members.iter().filter_map(changes).filter(|(count, seconds)| {
            let is_more_than_hourly = count * HOUR > *seconds;
            *count >= MIN_ELECTIONS && is_more_than_hourly
        });
        let (count, seconds) = frequent.max_by(|(count, _), (other, _)| count.total_cmp(other))?;
        let causes = self.slow_disks().into_iter().chain(self.late_leaders());
        let why = match causes.chain(self.high_latency()).find_map(|cause| cause.member) {
            Some(member) => {
                format!("The most likely cause is {member}, which has its own finding.")
            }
            None => "No member has a slow disk or high peer latency.".to_owned(),
        };
        let detail = format!(
            "In the last {} the leader changed {count:.0} times, stalling clients each time. {why}",
            age(seconds as i64)
        );
        let help = "Search the member logs for `lost leader` to see when. CPU starvation and \
                    swapping also cause elections.";
        Some(Problem::new("Frequent leader changes", detail, help))
    }

    fn late_heartbeats(&self, member: &MemberMetrics<'_>) -> Option<Problem> {
        let (period, seconds) = self.period(member)?;
        let late = period.count("etcd_server_heartbeat_send_failures_total");
        // A long uptime collects a few, so the threshold also applies to the number per hour.
        let is_rare = late * HOUR < LATE_HEARTBEATS * seconds;
        if late < LATE_HEARTBEATS || is_rare {
            return None;
        }
        let detail = format!(
            "{} sent {late:.0} late heartbeats {}, although its disk is not slow. Followers that \
             miss several heartbeats start an election.",
            member.label(),
            within(seconds)
        );
        let help = "Run `vmstat 5` on the host to check for CPU starvation or swapping.";
        Some(Problem::new("Late heartbeats", detail, help).of(&member.status.name))
    }

    /// Returns the round-trip time between two members, which etcd measures twice a minute. (etcd:
    /// server/etcdserver/api/rafthttp/probing_status.go)
    fn round_trip(&self, from: &MemberMetrics<'_>, to: &MemberMetrics<'_>) -> Option<f64> {
        let (period, _) = self.period(from)?;
        let label = Some(("To", &*to.status.id));
        let times = period.histogram("etcd_network_peer_round_trip_time_seconds", label);
        (times.total() > 0.0).then(|| times.exceeded_by(0.5))
    }

    /// Reports the member with the highest peer latency if it exceeds the heartbeat interval. Both
    /// ends must measure it, because either one may just have been busy.
    pub fn high_latency(&self) -> Option<Problem> {
        let latency = |from: &MemberMetrics<'_>, to: &MemberMetrics<'_>| {
            if from.status.id == to.status.id {
                return None;
            }
            Some(self.round_trip(from, to)?.min(self.round_trip(to, from)?))
        };
        let total_latency = |member: &MemberMetrics<'_>| -> f64 {
            self.members.iter().filter_map(|peer| latency(member, peer)).sum()
        };
        let member = self
            .members
            .iter()
            .max_by(|left, right| total_latency(left).total_cmp(&total_latency(right)))?;
        let peers = self.members.iter().filter_map(|peer| Some((latency(member, peer)?, peer)));
        let (round_trip, farthest_peer) =
            peers.max_by(|(seconds, _), (other, _)| seconds.total_cmp(other))?;
        if round_trip < member.heartbeat {
            return None;
        }
        // The bucket bound underestimates the measured time by at most half. So this
        // suggests 1.5 times the bound, in milliseconds, rounded up to a multiple of 10.
        let heartbeat = (round_trip * 150.0).ceil() * 10.0;
        let detail = format!(
            "The round-trip time from {} to {} exceeds {:.0} ms, and the heartbeat interval is \
             {:.0} ms. Slightly higher latency would cause election timeouts.",
            farthest_peer.status.name,
            member.status.name,
            round_trip * 1000.0,
            member.heartbeat * 1000.0
        );
        let help = format!(
            "Set `extra_args = {{ heartbeat-interval = \"{heartbeat:.0}\", election-timeout = \
             \"{:.0}\" }}` for all members, or reduce the latency between them.",
            heartbeat * 10.0
        );
        let by_hand = format!(
            "Restart the members one at a time with --heartbeat-interval={heartbeat:.0} and \
             --election-timeout={:.0}, or reduce the latency between them.",
            heartbeat * 10.0
        );
        Some(
            Problem::new("High peer latency", detail, help)
                .without_state(by_hand)
                .of(&member.status.name),
        )
    }

    fn nearly_full(&self, member: &MemberMetrics<'_>) -> Option<Problem> {
        let MemberStatus { name, db_size, db_size_in_use, alarms, quota, .. } = member.status;
        let used = *db_size as f64;
        let quota = (*quota)?;
        if used < NEARLY_FULL * quota as f64 {
            return None;
        }
        // An alarm has a finding of its own.
        if !alarms.is_empty() {
            return None;
        }
        let when = self.full_in(used, quota as f64).map_or_else(String::new, |left| {
            format!(" At the growth rate of its snapshots, it will be full in {}.", age(left))
        });
        let detail = format!(
            "The database of {name} has reached {:.0}% of its {} quota.{when} Once it is full, \
             etcd rejects all writes. A defragmentation would free {}.",
            100.0 * used / quota as f64,
            size(quota),
            size(db_size.saturating_sub(*db_size_in_use))
        );
        let help = if (*db_size_in_use as f64) < NEARLY_FULL * quota as f64 {
            help!(
                "Run `{}`. To see what fills the rest, run `{}`.",
                Quorate::Defrag.with("-threshold=0"),
                Quorate::SnapshotShow
            )
        } else {
            help!(
                "That is not enough. To see whether old revisions or live keys fill the database, \
                 and what to do, run `{}`.",
                Quorate::SnapshotShow
            )
        };
        let by_hand = help!(
            "To see what fills it, run `{}` and `{}`. After `{}`, Quorate can compact and \
             defragment it.",
            Quorate::SnapshotSave.with(Argument::Host("HOST".into())).with("FILE"),
            Quorate::SnapshotShow.with("FILE"),
            Quorate::Adopt.with("HOST")
        );
        Some(Problem::new("Database nearly full", detail, help).without_state(by_hand).of(name))
    }

    /// Extrapolates the seconds until the database is full from the first and last snapshot sizes.
    fn full_in(&self, size: f64, quota: f64) -> Option<i64> {
        let host = self.cluster.snapshots.iter().max_by_key(|host| host.files.len())?;
        let first = host.files.first()?;
        let last = host.files.last()?;
        let days = (last.modified - first.modified) as f64 / DAY as f64;
        let daily_growth = (last.size as f64 - first.size as f64) / days;
        (days >= 1.0 && daily_growth > 0.0)
            .then(|| ((quota - size).max(0.0) / daily_growth * DAY as f64) as i64)
    }

    fn behind(&self, member: &MemberMetrics<'_>) -> Option<Problem> {
        let committed =
            |peer: &MemberMetrics<'_>| peer.now.value("etcd_server_proposals_committed_total");
        let last_committed = self.members.iter().filter_map(committed).max_by(f64::total_cmp)?;
        let behind = last_committed - member.now.value("etcd_server_proposals_applied_total")?;
        if behind < MAX_APPLY_LAG {
            return None;
        }
        let detail = format!(
            "{} has not yet applied {behind:.0} committed entries. Until it does, it cannot stand \
             in for a failed member.",
            member.label()
        );
        let help = "Run this command again to see whether the gap shrinks. If it grows, the \
                    member's disk or CPU is too slow.";
        Some(Problem::new("Member is lagging", detail, help).of(&member.status.name))
    }

    fn release(&self, member: &MemberMetrics<'_>) -> Option<Problem> {
        let MemberStatus { name, version, .. } = member.status;
        let unsafe_release = lint::corrupts_data(&version.parse().ok()?)?;
        let detail = format!("{name} runs etcd {version}. {}", unsafe_release.detail);
        let help = "Set a newer patch release and apply. The members restart one at a time.";
        Some(
            Problem::new(unsafe_release.summary, detail, help)
                .without_state(upgrade_by_hand())
                .of(name),
        )
    }
}

impl MemberMetrics<'_> {
    fn label(&self) -> String {
        let MemberStatus { name, is_leader, .. } = self.status;
        if *is_leader { format!("{name}, the leader,") } else { name.clone() }
    }
}

fn within(seconds: f64) -> String {
    format!("in the last {}", age(seconds as i64))
}

/// Formats a duration in the largest unit that gives a count of at least two.
pub fn age(seconds: i64) -> String {
    match seconds.max(0) {
        1 => "1 second".to_owned(),
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / DAY),
    }
}

#[cfg(test)]
mod tests;
