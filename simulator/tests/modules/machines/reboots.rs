//! `reboot` and `restart` on nodes.

use quorate_engine::world::Reply;
use quorate_simulator::API_SERVER;

use super::{Cluster, NONE, assert_fails, descriptions, reboot, restart, without};
use crate::nodes::{finding, status};

#[tokio::test(start_paused = true)]
async fn named_control_plane_node_is_drained_rebooted_and_uncordoned() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| workload.add_pod("dns", "cp0", Some("ReplicaSet")));
    let order = cluster.roll(reboot(&["cp0"])).await.unwrap();
    assert_eq!(descriptions(&order), ["cp0 is drained (1 pod) and reboots"]);
    assert!(!order[0].is_api_down);
    assert_eq!(cluster.reboots(), [0, 1, 0, 0, 0]);
    cluster.assert_undisturbed();
    assert_fails(cluster.roll(reboot(&["cp9"])).await, &["cp0, cp1, infra0, worker0, worker1"]);
}

#[tokio::test(start_paused = true)]
async fn machine_that_is_a_member_and_a_node_has_one_turn() {
    let shared = without(&[]).replace("each.key", r#"replace(each.key, "cp0", "infra0")"#);
    let cluster = Cluster::create(&shared).await;
    cluster.roll(reboot(&[])).await.unwrap();
    assert_eq!(cluster.reboots(), [1, 0, 1, 1, 1]);
    let started = cluster.simulation.started();
    let order = cluster.roll(restart(&["cp0", "infra0"])).await.unwrap();
    let expected = "cp0 restarts etcd, kube-apiserver, kube-controller-manager, kube-scheduler";
    assert_eq!(descriptions(&order), [expected]);
    assert_eq!(cluster.simulation.started(), started + 1);
    assert_eq!(cluster.roll(restart(&[])).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn restart_replaces_the_components_of_only_the_named_node() {
    let cluster = Cluster::running().await;
    let manifests = || cluster.on_all(|world| world.files.get(API_SERVER).cloned());
    let before = manifests();
    cluster.roll(restart(&[])).await.unwrap();
    assert_eq!(manifests(), before);
    cluster.roll(restart(&["cp1"])).await.unwrap();
    assert_eq!(manifests()[1], before[1]);
    assert_ne!(manifests()[2], before[2]);
    assert_eq!(cluster.bench.plan(&without(&[])).await.changes, NONE);
    assert_fails(cluster.roll(restart(&["worker0"])).await, &["Nothing to restart"]);
}

#[tokio::test(start_paused = true)]
async fn cordon_of_an_operator_stays_and_the_other_node_is_drained_too() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| workload.cordon("worker0"));
    let order = cluster.roll(reboot(&["worker0", "worker1"])).await.unwrap();
    let expected =
        ["worker0 is drained (1 pod) and reboots", "worker1 is drained (1 pod) and reboots"];
    assert_eq!(descriptions(&order), expected);
    assert_eq!(cluster.cordoned(), ["worker0"]);
}

#[tokio::test(start_paused = true)]
async fn node_that_does_not_reboot_is_uncordoned() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = true);
    let blocked = cluster.roll(reboot(&["worker0"])).await;
    assert_fails(blocked, &["budget default/web", "default/web-0", "kubectl get pdb"]);
    cluster.assert_undisturbed();

    cluster.simulation.workload(|workload| workload.is_budget_exhausted = false);
    cluster.host("worker0").world().missing_executables.insert("env".to_owned());
    assert_fails(cluster.roll(reboot(&["worker0", "worker1"])).await, &["stopped at worker0"]);
    cluster.assert_undisturbed();
    assert_eq!(cluster.reboots(), [0; 5]);
}

#[tokio::test(start_paused = true)]
async fn node_that_stays_broken_stays_cordoned_and_stops_every_run() {
    let cluster = Cluster::running().await;
    let workers = || reboot(&["worker0", "worker1"]);
    let break_at_boot = async {
        cluster.until(|| cluster.reboots()[3] == 1).await;
        cluster.host("worker0").unit("kubelet.service", "failed", "enabled", &[]);
    };
    let (failed, ()) = tokio::join!(cluster.roll(workers()), break_at_boot);
    assert_fails(failed, &["kubelet", "stays cordoned"]);
    assert_fails(cluster.roll(workers()).await, &["stays cordoned"]);
    assert_eq!(cluster.cordoned(), ["worker0"]);
    assert_eq!(cluster.reboots(), [0, 0, 0, 1, 0]);

    cluster.host("worker0").unit("kubelet.service", "active", "enabled", &[]);
    cluster.roll(workers()).await.unwrap();
    assert_eq!(cluster.reboots(), [0, 0, 0, 1, 1]);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn last_ready_api_server_is_kept_and_the_broken_one_goes_first() {
    let cluster = Cluster::running().await;
    cluster.host("cp1").world().files.remove(API_SERVER);
    assert_fails(cluster.roll(reboot(&["cp0"])).await, &["the only API server that is ready"]);
    assert_eq!(cluster.reboots(), [0; 5]);
    assert_eq!(&*cluster.plan(reboot(&[])).await.unwrap().turns[0].name, "cp1");
}

#[tokio::test(start_paused = true)]
async fn reboot_of_the_only_api_server_announces_downtime() {
    let cluster = Cluster::create(&without(&["cp1"])).await;
    assert!(cluster.roll(reboot(&["cp0"])).await.unwrap()[0].is_api_down);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn drain_is_skipped_only_if_the_api_is_known_to_stay_down() {
    let drained = "worker0 is drained and reboots";
    let skipped = "worker0 reboots without a drain: no API server is ready";
    for (reply, names, expected) in [
        (Reply::Absent, &["worker0"][..], skipped),
        (Reply::Absent, &["cp0", "worker0"], drained),
        (Reply::failed("timed out"), &["worker0"], drained),
    ] {
        let cluster = Cluster::running().await;
        let replies = ["cp0", "cp1"].map(|host| (host, "Readiness", reply.clone()));
        cluster.simulation.kubernetes(|faults| faults.replies = replies.into());
        let plan = cluster.plan(reboot(names)).await.unwrap();
        assert_eq!(descriptions(plan.disruptions()).last().unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn broken_worker_must_recover_and_then_takes_the_pods_of_the_next() {
    let cluster = Cluster::running().await;
    cluster.host("worker1").unit("kubelet.service", "failed", "enabled", &[]);
    let workers = || reboot(&["worker0", "worker1"]);
    let expected = [
        "worker1 reboots without a drain: the node is lost",
        "worker0 is drained (1 pod) and reboots",
    ];
    assert_eq!(descriptions(cluster.plan(workers()).await.unwrap().disruptions()), expected);
    assert_fails(cluster.roll(workers()).await, &["stopped at worker1"]);
    assert_eq!(cluster.reboots(), [0, 0, 0, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn cordon_of_an_unfinished_reboot_is_reported_and_an_operators_is_not() {
    let cluster = Cluster::running().await;
    cluster.host("worker0").world().fails_to_boot = true;
    assert!(cluster.roll(reboot(&["worker0"])).await.is_err());
    cluster.simulation.workload(|workload| workload.cordon("worker1"));
    let reported = finding(&status(&cluster.bench).await, "node_left_cordoned");
    assert!(reported.contains("No new pods run on worker0, because"), "{reported}");
}
