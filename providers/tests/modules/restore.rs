//! Tests restoring a cluster from a snapshot, whatever state it is in, and resuming a killed
//! restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::apply::Outcome;
use quorate_engine::plan::PlanOptions;
use quorate_engine::quorum::{Restore, RestoreRecord};
use quorate_engine::state::Entry;
use quorate_engine::value::Text;
use quorate_engine::world::LocalFile;
use quorate_providers::etcd::restore::{
    KnownMember, ObservedCluster, RestoreAction, cluster_id, find_cluster, observe_members,
};
use quorate_providers::etcd::simulation::Simulation;
use quorate_providers::registry::registry;
use quorate_providers::transport::fake::{Fake, HostFault};

use crate::Bench;
use crate::members::{ALL, NAMES, hcl, running, running_services, with_systemd};

const TOKEN: &str = "/var/lib/etcd/quorate-restore/token";

fn from_snapshot(done: BTreeMap<Text, Text>) -> Restore {
    let snapshot = LocalFile { path: "snapshot.db".into(), size: 1, sha256: "ab".into() };
    Restore {
        snapshot,
        source_host: None,
        prepared: [].into(),
        version: None,
        token: "ab-1".into(),
        program: None,
        revision_bump: 1,
        revision: 1,
        lacks_checksum: false,
        done,
    }
}

pub(crate) fn options(done: BTreeMap<Text, Text>) -> PlanOptions {
    PlanOptions { restore: Some(Arc::new(from_snapshot(done))), ..PlanOptions::default() }
}

/// Records a restore with the given number of initial members, as the command does.
fn record(bench: &Bench, initial_members: usize, is_over: bool) -> RestoreRecord {
    let urls = ALL[..initial_members].iter().map(|(_, address)| format!("https://{address}:2380"));
    let urls: Vec<String> = urls.collect();
    let (restore, since) = (from_snapshot(BTreeMap::new()), "now".to_owned());
    let service = cluster_id(&restore.token, urls.iter().map(String::as_str));
    let record = RestoreRecord {
        restore,
        service,
        since,
        is_over,
        follows_unfinished: false,
        has_served: false,
        excluded: [].into(),
        previous: None,
    };
    let mut state = bench.lock();
    let entry = Entry::Restore { of: "module.etcd".into(), record: Some(record.clone().into()) };
    state.record(&[entry]).unwrap();
    state.fold().unwrap();
    record
}

/// Observes the members as the command does. Simulated members start when their host is queried.
async fn look(bench: &Bench) -> ObservedCluster {
    let (state, registry) = (bench.lock(), registry());
    let objects = state.state().objects.iter();
    let members = objects.filter(|(addr, _)| registry.membership(addr).is_some());
    let members =
        members.filter_map(|(addr, stored)| KnownMember::of(&stored.value(addr, &registry)?));
    observe_members(&*bench.hosts, &members.collect::<Vec<_>>()).await
}

/// Joins members with foreign data to the restored cluster.
async fn join(bench: &Bench, hcl: &str, record: &RestoreRecord, simulation: &Simulation) {
    let now = look(bench).await;
    assert_eq!(
        RestoreAction::of(Some(record), None, &now),
        RestoreAction::Join,
        "{}",
        simulation.describe()
    );
    let rejoin = Some(now.foreign(record).map(|member| member.name.clone()).collect());
    let options = PlanOptions { rejoin, ..PlanOptions::default() };
    let (_, outcome) = bench.attempt(hcl, options, true).await.unwrap();
    let outcome = outcome.unwrap();
    assert!(outcome.is_complete(), "{:#?}\n{}", outcome.failed, simulation.describe());
}

fn wipe(host: &Fake) {
    host.world().files.clear();
    host.world().directories.clear();
}

/// Returns the hosts whose data is restored, with their token files.
fn done(hosts: &[Arc<Fake>]) -> BTreeMap<Text, Text> {
    let note = |(host, name): (&Arc<Fake>, &&str)| {
        let world = host.world();
        let note = String::from_utf8_lossy(&world.files.get(TOKEN)?.content).into_owned();
        Some((Text::from(*name), note.into()))
    };
    hosts.iter().zip(&NAMES).filter_map(note).collect()
}

/// The restore was interrupted while a member had neither its old nor its new data.
#[tokio::test(start_paused = true)]
async fn unfinished_restore_is_not_replaced_by_empty_cluster() {
    let (bench, hosts, simulation) = running(1).await;
    simulation.kill("infra0");
    hosts[0].world().files.remove("/etc/kubernetes/manifests/etcd.yaml");
    let data = |path: &String| path.starts_with("/var/lib/etcd/member");
    hosts[0].world().files.retain(|path, _| !data(path));
    hosts[0].world().directories.retain(|path, _| !data(path));
    hosts[0].put("/var/lib/etcd/quorate-restore/data/member/id", 0o600, b"restored ab-1");
    simulation.revive("infra0");
    let hcl = hcl(&ALL[..1], "");
    let refused = bench.attempt(&hcl, PlanOptions::default(), true).await.err().unwrap();
    assert!(refused.contains("Cannot determine the cluster status"), "{refused}");
    assert!(restore(&bench, &hcl, BTreeMap::new()).await.is_complete());
    assert_eq!(simulation.voters(), NAMES[..1]);
}

pub(crate) async fn restore(bench: &Bench, hcl: &str, done: BTreeMap<Text, Text>) -> Outcome {
    let (_, outcome) = bench.attempt(hcl, options(done), true).await.unwrap();
    outcome.unwrap()
}

#[tokio::test(start_paused = true)]
async fn all_members_are_restored_however_many_were_lost() {
    for (lost, is_systemd) in [(0, false), (2, true), (3, false)] {
        let (bench, hosts, simulation) =
            if is_systemd { running_services(3).await } else { running(3).await };
        let hcl = hcl(&ALL[..3], "");
        let hcl = if is_systemd { with_systemd(&hcl) } else { hcl };
        let before = simulation.clusters();
        for (host, name) in hosts.iter().zip(NAMES).take(lost) {
            simulation.kill(name);
            wipe(host);
            simulation.revive(name);
        }
        assert!(restore(&bench, &hcl, BTreeMap::new()).await.is_complete());
        assert_eq!(simulation.voters(), NAMES[..3], "{lost} lost");
        assert_eq!(simulation.clusters().len(), 1);
        assert!(simulation.clusters().is_disjoint(&before));
        assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_restore_resumes() {
    let hcl = hcl(&ALL[..3], "");
    // This is a sample. All other combinations also passed when the test was written.
    let all = [HostFault::Fail, HostFault::Drop, HostFault::DiskFull].into_iter().cycle();
    for (after, fault) in (0..18).step_by(2).zip(all) {
        let (bench, hosts, simulation) = running(3).await;
        hosts[1].fault(after, fault);
        let mut is_complete = restore(&bench, &hcl, BTreeMap::new()).await.is_complete();
        hosts[1].world().fault = None;
        if !is_complete {
            is_complete = restore(&bench, &hcl, done(&hosts)).await.is_complete();
        }
        let case = format!("{fault:?} after {after} steps");
        assert!(is_complete, "{case}");
        assert_eq!(simulation.voters(), NAMES[..3], "{case}");
        assert_eq!(simulation.clusters().len(), 1, "{case}");
        assert_eq!(bench.plan(&hcl).await.changes, [""; 0], "{case}");
    }
}

/// The restore was killed after some members had their data. No plan may start the rest with their
/// old data.
#[tokio::test(start_paused = true)]
async fn no_other_plan_touches_an_unfinished_restore() {
    let (bench, hosts, simulation) = running(3).await;
    let hcl = hcl(&ALL[..3], "");
    let record = record(&bench, 3, false);
    hosts[1].fault(4, HostFault::Fail);
    assert!(!restore(&bench, &hcl, BTreeMap::new()).await.is_complete());
    look(&bench).await;
    let started = simulation.started();
    let refused = bench.attempt(&hcl, PlanOptions::default(), true).await.err().unwrap();
    assert!(refused.contains("Unfinished restore"), "{refused}");
    assert_eq!(simulation.started(), started);

    // The two restored members have quorum, so clients may have written to them since.
    let snapshots = |host: &Arc<Fake>| {
        let is_restored = |op: &_| format!("{op:?}").contains("\"snapshot\", \"restore\"");
        host.world().done.iter().filter(|op| is_restored(op)).count()
    };
    let given: Vec<usize> = hosts.iter().map(snapshots).collect();
    join(&bench, &hcl, &record, &simulation).await;
    assert_eq!(hosts.iter().map(snapshots).collect::<Vec<_>>(), given);
    assert_eq!(simulation.voters(), NAMES[..3]);
    assert_eq!(simulation.clusters(), [record.service.to_string()].into());
}

#[tokio::test(start_paused = true)]
async fn two_clusters_in_one_module_are_selected_by_block() {
    let (bench, ..) = running(3).await;
    let (mut state, registry) = (bench.lock().state().clone(), registry());
    let stored = serde_json::to_string(&state.objects).unwrap();
    let events = stored.replace("etcd_static_pod.member", "etcd_static_pod.events");
    let events =
        events.replace("10.0.0.", "10.9.0.").replace(r#""cluster_id":""#, r#""cluster_id":"e"#);
    let siblings =
        events.replace(r#"etcd_static_pod.events[\""#, r#"etcd_static_pod.member[\"events-"#);
    let [events, siblings] =
        [events, siblings].map(|all| serde_json::from_str::<BTreeMap<_, _>>(&all).unwrap());
    let find = |state: &_, target: &str| find_cluster(state, &registry, &[target.parse().unwrap()]);
    assert_eq!(find(&state, "module.etcd").unwrap().name.to_string(), "module.etcd");
    let mut one_block = state.clone();
    one_block.objects.extend(siblings);
    let refused = find(&one_block, "module.etcd.etcd_static_pod.member").err().unwrap();
    assert!(refused.detail.contains("contains more than one cluster"), "{}", refused.detail);
    state.objects.extend(events);
    assert_eq!(find(&state, "module.etcd").err().unwrap().summary, "Multiple clusters");
    let block = "module.etcd.etcd_static_pod.events";
    let cluster = find(&state, block).unwrap();
    assert_eq!((cluster.name.to_string(), cluster.members.len()), (block.to_owned(), 3));
}

#[tokio::test(start_paused = true)]
async fn cluster_that_spans_several_blocks_is_selected_as_a_whole() {
    let (bench, ..) = running(3).await;
    let mut state = bench.lock().state().clone();
    let stored = serde_json::to_string(&state.objects).unwrap().replace("module.etcd.", "");
    let stored = stored.replace(r#"pod.member[\"infra1\"]"#, "pod.other");
    state.objects = serde_json::from_str(&stored).unwrap();
    for targets in [vec![], vec!["etcd_static_pod.other".parse().unwrap()]] {
        let cluster = find_cluster(&state, &registry(), &targets).unwrap();
        assert_eq!((cluster.members.len(), cluster.targets.len()), (3, 2));
    }
    let other = ["module.other".parse().unwrap()];
    assert_eq!(
        find_cluster(&state, &registry(), &other).err().unwrap().summary,
        "No cluster found"
    );
}

#[tokio::test(start_paused = true)]
async fn snapshot_of_a_newer_minor_version_is_refused() {
    let (bench, ..) = running(1).await;
    let restore = Restore { version: Some("3.7.0".into()), ..from_snapshot(BTreeMap::new()) };
    let options = PlanOptions { restore: Some(Arc::new(restore)), ..PlanOptions::default() };
    let refused = bench.attempt(&hcl(&ALL[..1], ""), options, false).await.err().unwrap();
    assert!(refused.contains("The snapshot is from etcd 3.7"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn simulated_hosts_can_neither_restore_nor_add_a_member() {
    let bench = Bench::new();
    let hcl = |members: &str| {
        format!(
            "module \"etcd\" {{\n source = \"builtin:etcd-static-pod\"\n members = {{ {members} }}\n \
             kubernetes_version = \"1.34.1\"\n key_algorithm = \"ECDSA-P256\"\n \
             transport          = \"directory\"\n}}\n"
        )
    };
    let one = hcl(r#"a = "10.0.0.6""#);
    bench.apply(&one).await;
    let refused = bench.attempt(&one, options(BTreeMap::new()), false).await.err().unwrap();
    assert!(refused.contains("No member to restore"), "{refused}");
    let wal = bench.dir.path().join("hosts/a/var/lib/etcd/member/wal");
    std::fs::create_dir_all(wal).unwrap();
    let two = hcl(r#"a = "10.0.0.6", b = "10.0.0.7""#);
    let refused = bench.attempt(&two, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains("Cannot add a member on simulated hosts"), "{refused}");
}

/// One of two members is permanently lost, and was removed from the configuration.
#[tokio::test(start_paused = true)]
async fn lost_quorum_error_advises_restore() {
    let (bench, hosts, simulation) = running(2).await;
    simulation.kill("infra1");
    hosts[1].world().fault = Some((0, HostFault::Unreachable));
    let hcl = hcl(&ALL[..1], "");
    let refused = bench.attempt(&hcl, PlanOptions::default(), true).await.err().unwrap();
    assert!(refused.contains("quorate restore"), "{refused}");
    assert!(restore(&bench, &hcl, BTreeMap::new()).await.is_complete());
    assert_eq!(simulation.voters(), NAMES[..1]);
}

/// A majority of the hosts was down while the rest were restored, and now all are back.
#[tokio::test(start_paused = true)]
async fn members_of_old_cluster_rejoin_only_when_named() {
    let (bench, hosts, simulation) = running(5).await;
    let hcl = hcl(&ALL, "");
    for (host, name) in hosts.iter().zip(NAMES).skip(2) {
        simulation.kill(name);
        host.world().fault = Some((0, HostFault::Unreachable));
    }
    let record = record(&bench, 2, true);
    assert!(restore(&bench, &hcl, BTreeMap::new()).await.is_complete());
    look(&bench).await;
    assert_eq!(simulation.clusters(), [record.service.to_string()].into());
    for (host, name) in hosts.iter().zip(NAMES).skip(2) {
        simulation.revive(name);
        host.world().fault = None;
    }
    look(&bench).await;
    assert_eq!(simulation.clusters().len(), 2, "{}", simulation.describe());
    let started = simulation.started();
    let refused = bench.attempt(&hcl, PlanOptions::default(), true).await.err();
    assert!(refused.is_none_or(|error| error.contains("quorate restore")));
    assert_eq!((simulation.started(), simulation.clusters().len()), (started, 2));

    join(&bench, &hcl, &record, &simulation).await;
    assert_eq!(simulation.voters(), NAMES);
    assert_eq!(simulation.clusters(), [record.service.to_string()].into());
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn snapshot_that_exceeds_the_quota_is_refused() {
    let (bench, ..) = crate::hosts::three_members().await;
    let mut restore = from_snapshot(BTreeMap::new());
    restore.snapshot.size = 3 << 30;
    let options = PlanOptions { restore: Some(Arc::new(restore)), ..PlanOptions::default() };
    let refused = bench.make_plan(&hcl(&ALL[..3], ""), &options).await.err().unwrap();
    assert!(crate::text(&refused).contains("Snapshot exceeds the space quota"));
    let raised = r#"extra_args = { quota-backend-bytes = "4294967296" }"#;
    assert!(bench.make_plan(&hcl(&ALL[..3], raised), &options).await.is_ok());
}

/// The old guard would test the previous WAL directory, and keep the member from starting.
#[tokio::test(start_paused = true)]
async fn restore_removes_the_guard_if_the_wal_dir_changes() {
    let (bench, ..) = running_services(1).await;
    let moved = hcl(&ALL[..1], r#"extra_args = { wal-dir = "/var/lib/etcd/wal" }"#);
    let plan = bench.make_plan(&with_systemd(&moved), &options(BTreeMap::new())).await;
    let steps = plan.ok().unwrap().planned.steps;
    let removes_guard = |step: &String| step.contains("remove /") && step.contains("guard.conf");
    assert!(steps.iter().any(removes_guard), "{steps:#?}");
}
