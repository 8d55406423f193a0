//! Tests the report of `quorate status` on simulated clusters.

use std::time::Duration;

use quorate_engine::advice::AdvisedCommand;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WorldError};
use quorate_operations::health::report::{Report, Request, report};
use quorate_operations::health::status::MemberHost;
use quorate_operations::registry;
use tokio::time::{Instant, sleep};

use crate::hosts::{member_hosts, three_members};
use crate::latency::{Latency, Slow};
use crate::members::{ALL, hcl};
use crate::{Bench, NOW};

pub(crate) async fn status(bench: &Bench, look: &dyn Look) -> Report {
    report(look, Request { hosts: member_hosts(bench), now: NOW, ..Request::default() }).await
}

/// Asserts that `status HOST`, on each host, advises only commands that work without a state.
pub(crate) async fn assert_advice_needs_no_state(bench: &Bench) {
    for member in member_hosts(bench) {
        let hosts = vec![MemberHost::unknown(member.host)];
        let request = Request { hosts, now: bench.env.now, ..Request::default() };
        let Report { findings, recommendations, .. } = report(&*bench.hosts, request).await;
        for finding in findings.iter().chain(&recommendations) {
            let help = finding.diagnostic.help.clone().unwrap_or_default();
            let needs_state = help.commands().any(AdvisedCommand::needs_state);
            assert!(!needs_state, "{}: {}", finding.name, help.plain());
        }
    }
}

/// Returns the objects of one type in the state.
fn stored(bench: &Bench, kind: &str) -> Vec<Value> {
    let state = bench.lock().state().clone();
    let objects = state.objects.iter().filter(|(addr, _)| &*addr.block.kind == kind);
    objects.map(|(addr, stored)| stored.value(addr, &registry()).unwrap()).collect()
}

/// Returns a copy of an object with another value for one attribute.
fn with(object: &Value, name: &str, value: Value) -> Value {
    let entries = object.entries().unwrap().iter().map(|(name, value)| (&**name, value.clone()));
    Value::object(entries.filter(|(other, _)| *other != name).chain([(name, value)]))
}

/// Returns the name and member of each finding.
fn findings(report: &Report) -> Vec<(&str, Option<&str>)> {
    report.findings.iter().map(|finding| (finding.name, finding.member.as_deref())).collect()
}

/// Drops all packets to the host of infra0.
struct WithoutFirstHost<'l>(&'l dyn Look);

#[async_trait::async_trait]
impl Look for WithoutFirstHost<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        if &*host.name == "infra0" || format!("{queries:?}").contains("//10.0.0.6:") {
            sleep(Duration::from_secs(3600)).await;
        }
        self.0.ask(host, queries).await
    }
}

#[tokio::test(start_paused = true)]
async fn dead_host_delays_status_by_less_than_five_seconds() {
    let (bench, ..) = three_members().await;
    let started = Instant::now();
    let report = status(&bench, &WithoutFirstHost(&*bench.hosts)).await;
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    assert_eq!((report.clusters[0].down(), report.clusters[0].healthy()), (vec!["infra0"], 2));
    assert_eq!(report.failed[0].detail, "infra0: no response within 4 seconds.");
}

/// Makes infra0 take ten seconds for a script with several queries.
struct WithBusyFirstHost<'l>(&'l dyn Look);

#[async_trait::async_trait]
impl Look for WithBusyFirstHost<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        if &*host.name == "infra0" && queries.len() > 1 {
            sleep(Duration::from_secs(10)).await;
        }
        self.0.ask(host, queries).await
    }
}

#[tokio::test(start_paused = true)]
async fn busy_host_is_not_unreachable() {
    let (bench, ..) = three_members().await;
    let report = status(&bench, &WithBusyFirstHost(&*bench.hosts)).await;
    assert!(report.failed.is_empty(), "{:?}", report.failed);
    assert_eq!(report.clusters[0].healthy(), 3);
}

/// Delays the first connection to every host.
struct BehindSlowJumpHost<'l>(&'l dyn Look, Instant);

#[async_trait::async_trait]
impl Look for BehindSlowJumpHost<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        tokio::time::sleep_until(self.1).await;
        self.0.ask(host, queries).await
    }
}

#[tokio::test(start_paused = true)]
async fn slow_connections_to_all_hosts_are_not_a_failure() {
    let (bench, ..) = three_members().await;
    let slow = Slow(bench.hosts.clone(), Latency { pause: Duration::from_secs(1), seed: Some(1) });
    let connected = Instant::now() + Duration::from_secs(20);
    let report = status(&bench, &BehindSlowJumpHost(&slow, connected)).await;
    assert_eq!((report.clusters[0].healthy(), report.failed.len()), (3, 0));
}

#[tokio::test(start_paused = true)]
async fn configured_member_that_the_cluster_lacks_is_a_finding() {
    let (bench, _, simulation) = three_members().await;
    assert_eq!(findings(&status(&bench, &*bench.hosts).await), []);
    simulation.remove_by_hand("infra2");
    // The finding does not depend on the member itself being in the state.
    let hosts = member_hosts(&bench)[..2].to_vec();
    let report = report(&*bench.hosts, Request { hosts, now: NOW, ..Request::default() }).await;
    assert_eq!((report.clusters[0].healthy(), report.clusters[0].voters()), (2, 2));
    assert_eq!(findings(&report), [("member_missing", Some("infra2"))]);
}

#[tokio::test(start_paused = true)]
async fn missing_mount_of_a_down_member_is_named() {
    let (bench, fakes, simulation) = three_members().await;
    simulation.kill("infra1");
    fakes.host("infra1").world().unmounted.insert("/var/lib/etcd".to_owned());
    let report = status(&bench, &*bench.hosts).await;
    assert_eq!(findings(&report), [("mount_missing", Some("infra1"))]);
    assert!(report.findings[0].diagnostic.detail.contains("/var/lib/etcd, which is not mounted"));
}

/// An empty static pod catches up from the leader after the next election.
#[tokio::test(start_paused = true)]
async fn missing_mount_of_a_healthy_member_is_named_by_status_and_plan() {
    let (bench, fakes, _) = three_members().await;
    fakes.host("infra1").world().unmounted.insert("/var/lib/etcd".to_owned());
    let report = status(&bench, &*bench.hosts).await;
    assert_eq!(findings(&report), [("mount_missing", Some("infra1"))]);
    let planned = bench.plan(&hcl(&ALL[..3], "")).await;
    assert!(planned.warnings.contains("not mounted on the host of infra1"), "{}", planned.warnings);
    assert_eq!(planned.steps, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn revision_below_the_recorded_one_is_a_finding() {
    let (bench, _, simulation) = three_members().await;
    (0..5).for_each(|_| simulation.write());
    let now = i64::try_from(simulation.served_revision().unwrap()).unwrap();
    for (revision, expected) in [(now, &[][..]), (now + 1, &[("revision_decreased", None)])] {
        let recorded = vec![with(&stored(&bench, "etcd_cluster")[0], "revision", revision.into())];
        let request = Request { hosts: member_hosts(&bench), recorded, ..Request::default() };
        assert_eq!(findings(&report(&*bench.hosts, request).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_could_bootstrap_again_is_a_finding() {
    const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
    let (bench, hosts, _) = crate::members::running(3).await;
    let manifest = hosts[1].world().text(MANIFEST).unwrap().replace("state=existing", "state=new");
    hosts[1].put(MANIFEST, 0o600, manifest.as_bytes());
    let report = status(&bench, &*bench.hosts).await;
    assert_eq!(findings(&report), [("no_bootstrap_guard", Some("infra1"))]);
}
