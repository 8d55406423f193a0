use super::*;
use crate::health::checks::CHECKS;
use crate::health::view::View;

/// Unix time, one day after the members started.
const NOW: i64 = 1_000_000 + DAY;

fn member(name: &str, is_leader: bool) -> MemberStatus {
    MemberStatus {
        id: format!("{name}id").into(),
        name: name.to_owned(),
        votes: true,
        is_leader,
        version: "3.5.36".to_owned(),
        db_size: 100_000_000,
        db_size_in_use: 90_000_000,
        quota: Some(2 << 30),
        ..MemberStatus::default()
    }
}

/// Returns the metrics of a healthy member, overridden by the lines in `more`.
fn metrics(more: &str) -> Metrics {
    let text = format!(
        "{more}process_start_time_seconds 1e+06\n\
         etcd_server_leader_changes_seen_total 1\n\
         etcd_server_heartbeat_send_failures_total 3\n\
         etcd_server_proposals_committed_total 90000\n\
         etcd_server_proposals_applied_total 90000\n\
         etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"0.032\"}} 99500\n\
         etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"0.064\"}} 99900\n\
         etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"+Inf\"}} 100000\n"
    );
    // The first occurrence of a metric wins.
    let mut seen = std::collections::BTreeSet::new();
    let lines =
        text.lines().filter(|line| seen.insert(line.rsplit_once(' ').unwrap().0.to_owned()));
    let body = lines.map(|line| format!("{line}\n")).collect::<String>();
    Metrics::read(Some(&Reply::Http { status: 200, body: body.into_bytes().into() })).unwrap()
}

/// Returns the findings for three members. The first is the leader and has additional metrics.
fn found(
    more: &str,
    change: fn(&mut ClusterStatus),
) -> Vec<(&'static str, Option<String>, String)> {
    found_in([more, "", ""], change)
}

/// Like [`found`], with additional metrics for each member.
fn found_in(
    more: [&str; 3],
    change: fn(&mut ClusterStatus),
) -> Vec<(&'static str, Option<String>, String)> {
    let members = vec![member("a", true), member("b", false), member("c", false)];
    let mut cluster = ClusterStatus { members, ..ClusterStatus::default() };
    change(&mut cluster);
    let measured = cluster.members.iter().enumerate().map(|(index, status)| MemberMetrics {
        status,
        now: metrics(more[index]),
        before: None,
        heartbeat: 0.1,
    });
    let members = measured.collect();
    let examined = ClusterMetrics { cluster: &cluster, members, now: NOW, between: None };
    let view = View { metrics: vec![examined], ..View::default() };
    let all = CHECKS.iter().flat_map(|check| check.findings(&view));
    all.map(|finding| (finding.name, finding.member, finding.diagnostic.detail)).collect()
}

fn one(more: &str, change: fn(&mut ClusterStatus)) -> (&'static str, Option<String>, String) {
    let mut all = found(more, change);
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

#[test]
fn a_healthy_cluster_has_no_finding() {
    assert_eq!(found("", |_| ()), []);
    // The first minutes of uptime are ignored.
    let young = format!("process_start_time_seconds {}\n{SLOW}", NOW - 300);
    assert_eq!(found(&young, |_| ()), []);
}

#[test]
fn recently_started_members_are_named() {
    let started = |name, ago| MemberStatus { started: Some(NOW - ago), ..member(name, false) };
    let members = vec![started("a", 599), started("b", 600), member("c", false)];
    let cluster = ClusterStatus { members, ..ClusterStatus::default() };
    assert_eq!(recently_started(&cluster, NOW), ["a"]);
}

#[test]
fn durations_and_sizes_have_readable_units() {
    assert_eq!([1, 2, DAY, 2 * DAY].map(age), ["1 second", "2 seconds", "24 hours", "2 days"]);
    assert_eq!([20_480, 25_600_000, 2 << 30].map(size), ["0.02 MB", "26 MB", "2 GiB"]);
}

const SLOW: &str = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.064\"} 98000\n";

#[test]
fn a_slow_disk_is_the_cause_of_elections() {
    let (name, member, detail) = one(SLOW, |_| ());
    assert_eq!((name, member.as_deref()), ("slow_disk", Some("a")));
    assert_eq!(
        detail,
        "a, the leader, has a slow disk: in the last 24 hours at least 1000 of 100000 WAL fsyncs \
         took longer than 64 ms (etcd recommends 10 ms). Late heartbeats from the leader trigger \
         elections, which stall clients."
    );
    let metric = "etcd_disk_wal_fsync_duration_seconds_bucket";
    let few =
        |slow: u32| format!("{metric}{{le=\"0.064\"}} 9\n{metric}{{le=\"+Inf\"}} {}\n", 9 + slow);
    assert_eq!((found(&few(9), |_| ()).len(), one(&few(10), |_| ()).0), (0, "slow_disk"));
    let often = format!(
        "{SLOW}etcd_server_leader_changes_seen_total 40\n\
                         etcd_server_heartbeat_send_failures_total 4000\n"
    );
    let all = found(&often, |_| ());
    assert_eq!(
        all.iter().map(|found| found.0).collect::<Vec<_>>(),
        ["slow_disk", "frequent_elections"]
    );
    assert!(all[1].2.contains("the leader changed 40 times"), "{all:?}");
    assert!(all[1].2.contains("most likely cause is a"), "{all:?}");
}

#[test]
fn each_finding_names_its_member() {
    let (name, ..) = one("etcd_server_heartbeat_send_failures_total 4000\n", |_| ());
    assert_eq!(name, "late_heartbeats");
    let trip = |to: &str| {
        let metric = "etcd_network_peer_round_trip_time_seconds_bucket";
        let bucket =
            |le: &str, count: u32| format!("{metric}{{To=\"{to}id\",le=\"{le}\"}} {count}\n");
        [bucket("0.1024", 2), bucket("0.2048", 90), bucket("+Inf", 90)].concat()
    };
    assert_eq!(found(&trip("c"), |_| ()), []);
    let from_a = trip("b") + &trip("c");
    let all = found_in([&from_a, &trip("a"), &trip("a")], |_| ());
    assert_eq!((all.len(), all[0].0, all[0].1.as_deref()), (1, "high_peer_latency", Some("a")));
    let (name, member, _) = one("etcd_server_proposals_applied_total 80000\n", |_| ());
    assert_eq!((name, member.as_deref()), ("member_lagging", Some("a")));
    let as_learner = |cluster: &mut ClusterStatus| cluster.members[0].votes = false;
    assert_eq!(one("etcd_server_proposals_applied_total 80000\n", as_learner).0, "member_lagging");
    let (name, _, detail) = one("", |cluster| cluster.members[0].quota = Some(110_000_000));
    assert_eq!(name, "nearly_full");
    assert!(detail.contains("has reached 91% of its 110 MB quota"), "{detail}");
    let (name, ..) = one("", |cluster| cluster.members[1].version = "3.5.1".to_owned());
    assert_eq!(name, "unsafe_release");
}

#[test]
fn defragmentation_is_advised_only_if_it_ends_the_finding() {
    for (in_use, freed, is_advised) in [(20_000_000, "80 MB", true), (95_000_000, "5.00 MB", false)]
    {
        let status =
            MemberStatus { quota: Some(110_000_000), db_size_in_use: in_use, ..member("a", true) };
        let measured =
            MemberMetrics { status: &status, now: metrics(""), before: None, heartbeat: 0.1 };
        let cluster = &ClusterStatus::default();
        let examined = ClusterMetrics { cluster, members: Vec::new(), now: NOW, between: None };
        let finding = examined.nearly_full(&measured).unwrap().diagnostic;
        assert!(finding.detail.ends_with(&format!("would free {freed}.")), "{}", finding.detail);
        let help = finding.help.unwrap().plain();
        assert_eq!(help.contains("quorate defrag"), is_advised, "{help}");
        assert!(help.contains("`quorate snapshot show`"), "{help}");
    }
}

#[test]
fn clock_far_from_median_is_reported() {
    let clocks = |all: [i64; 3]| {
        let named = all.into_iter().zip(["a", "b", "c"].map(str::to_owned));
        skewed_clocks(named.collect(), MAX_CLOCK_SKEW)
    };
    assert_eq!(clocks([1000, 2000, 5900]), []);
    let wrong = clocks([1000, 901_000, 1500]);
    assert_eq!(wrong[0].member.as_deref(), Some("b"));
    assert!(
        wrong[0].diagnostic.detail.starts_with("The clock of b is 14 minutes ahead of that of c.")
    );
    assert_eq!(skewed_clocks(Vec::new(), MAX_CLOCK_SKEW), []);
}
