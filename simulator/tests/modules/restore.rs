//! Tests what a restore needs, and what it refuses. Interruptions are in `simulation/scenarios`.

use std::collections::BTreeMap;

use quorate_engine::scope::PlanOptions;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::registry;
use quorate_providers::etcd::find_cluster;
use quorate_simulator::fake_hosts;
use quorate_transport::fake::{Fake, HostFault};

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, NAMES, hcl, running, running_services, with_systemd};

fn wipe(host: &Fake) {
    host.world().files.clear();
    host.world().directories.clear();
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
        bench.restore(&hcl).await.unwrap();
        assert_eq!(simulation.voters(), NAMES[..3], "{lost} lost");
        assert_eq!(simulation.clusters().len(), 1);
        assert!(simulation.clusters().is_disjoint(&before));
        assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
    }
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
async fn directory_hosts_cannot_be_restored() {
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
    let refused = bench.restore(&one).await.unwrap_err();
    assert!(refused.contains("No member can be restored"), "{refused}");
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
    bench.restore(&hcl).await.unwrap();
    assert_eq!(simulation.voters(), NAMES[..1]);
}

#[tokio::test(start_paused = true)]
async fn snapshot_that_exceeds_the_quota_is_refused() {
    let (bench, ..) = running(3).await;
    let snapshot = Snapshot { size: 3 << 20, ..bench.snapshot(1) };
    let with =
        |quota: u64| hcl(&ALL[..3], &format!("extra_args = {{ quota-backend-bytes = {quota} }}"));
    let refused = bench.restore_snapshot(&with(2 << 20), snapshot.clone()).await.unwrap_err();
    assert!(refused.contains("Snapshot exceeds the space quota"), "{refused}");
    bench.restore_snapshot(&with(4 << 20), snapshot).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn restore_applies_no_changes_outside_the_cluster() {
    let (bench, ..) = running(1).await;
    let hcl = hcl(&ALL[..1], "") + "\nresource \"pki_ca\" \"other\" { common_name = \"other\" }\n";
    let pending = bench.plan(&hcl).await.changes;
    assert_eq!(pending.len(), 1);
    bench.restore(&hcl).await.unwrap();
    assert_eq!(bench.plan(&hcl).await.changes, pending);
}

fn one_service_with(release: &str) -> String {
    with_systemd(&hcl(&ALL[..1], "")).replace("3.6.5", release)
}

#[tokio::test(start_paused = true)]
async fn release_that_cannot_bump_the_revision_is_refused() {
    let (fakes, _) = simulated();
    healthy_host(&fakes, "infra0");
    let bench = Bench::with(fake_hosts(fakes));
    let hcl = one_service_with("3.5.9");
    bench.apply(&hcl).await;
    let snapshot = Snapshot { version: None, ..bench.snapshot(1) };
    let refused = bench.restore_snapshot(&hcl, snapshot).await.unwrap_err();
    assert!(refused.contains("Cannot bump the revision"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn patch_release_only_goes_back_and_only_with_data_of_its_minor_version() {
    let (bench, ..) = running_services(1).await;
    let written_by =
        |version: &str| Snapshot { version: Some(version.to_owned()), ..bench.snapshot(1) };
    for (release, data) in [("3.6.6", "3.6.0"), ("3.6.4", "3.5.0")] {
        let hcl = one_service_with(release);
        let refused = bench.restore_snapshot(&hcl, written_by(data)).await.unwrap_err();
        assert!(refused.contains("A restore cannot change settings"), "{release}: {refused}");
    }
    bench.restore_snapshot(&one_service_with("3.6.4"), written_by("3.6.0")).await.unwrap();
}
