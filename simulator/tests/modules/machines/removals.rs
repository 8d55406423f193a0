//! Nodes that leave the configuration.

use quorate_engine::provider::machines::Loss;
use quorate_engine::scope::PlanOptions;
use quorate_engine::world::Op;
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;

use super::{CONTAINERD, Cluster, assert_fails, descriptions, without};
use crate::cluster::healthy_host;
use crate::text;

#[tokio::test(start_paused = true)]
async fn removal_names_the_budget_and_the_losses_and_leaves_no_pod() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| {
        workload.is_budget_exhausted = true;
        workload.add_pod("scratch", "worker0", None);
    });
    let hcl = without(&["worker0"]);
    let blocker = "the disruption budget default/web allows no eviction of default/web-0";
    let pending = cluster.bench.make_plan(&hcl, &PlanOptions::default()).await.unwrap();
    let planned = cluster.bench.load_plan(&cluster.bench.save_plan(pending)).unwrap().planned;
    assert_eq!(
        descriptions(&planned.disruptions),
        ["worker0 is drained (2 pods) and leaves Kubernetes"]
    );
    let lost = [Loss::EmptyDir, Loss::BarePod].map(|loss| loss("default/scratch".to_owned()));
    assert_eq!(planned.disruptions[0].lost, lost);
    assert!(text(&planned.diagnostics).contains(blocker));

    assert_fails(cluster.apply(&hcl).await, &[blocker]);
    cluster.assert_undisturbed();
    // Its runtime and its kernel settings leave the configuration too, but it still needs them.
    assert_eq!(cluster.host("worker0").world().done, []);

    cluster.simulation.workload(|workload| workload.is_budget_exhausted = false);
    cluster.apply(&hcl).await.unwrap();
    assert!(cluster.simulation.workload(|workload| workload.pods_on("worker0")).is_empty());
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn lost_node_and_last_worker_are_not_drained() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = true);
    cluster.host("worker0").fault(0, HostFault::Unreachable);
    let planned = cluster.bench.apply(&without(&["worker0", "worker1"])).await;
    let mut order = descriptions(&planned.disruptions);
    order.sort();
    let expected = [
        "worker0 leaves Kubernetes without a drain: the node is lost",
        "worker1 leaves Kubernetes without a drain: no other node is schedulable",
    ];
    assert_eq!(order, expected);
    assert!(planned.steps.iter().any(|step| step.contains("delete node/worker0")));
}

#[tokio::test(start_paused = true)]
async fn only_worker_is_drained_if_all_its_pods_tolerate_the_control_plane() {
    let cluster = Cluster::running().await;
    cluster.apply(&without(&["worker1"])).await.unwrap();
    let pods = cluster.simulation.workload(|workload| workload.pods_on("worker0"));
    let names = pods.iter().map(|pod| pod["metadata"]["name"].as_str().unwrap());
    let replicas: Vec<&str> = names.filter(|name| name.starts_with("web")).collect();
    let expected = [
        "worker0 leaves Kubernetes without a drain: no other node is schedulable",
        "worker0 is drained (2 pods) and leaves Kubernetes",
    ];
    assert_eq!(replicas.len(), expected.len());
    for (replica, expected) in replicas.into_iter().zip(expected) {
        cluster.simulation.workload(|workload| workload.tolerate_control_plane(replica));
        let planned = cluster.bench.plan(&without(&["worker0", "worker1"])).await;
        assert_eq!(descriptions(&planned.disruptions), [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_worker_is_drained_after_its_successor_has_joined() {
    let cluster = Cluster::create(&without(&["worker1"])).await;
    cluster.simulation.workload(|workload| workload.add_pod("web", "worker0", Some("ReplicaSet")));
    let planned = cluster.bench.apply(&without(&["worker0"])).await;
    let order = ["worker1 joins Kubernetes", "worker0 is drained (1 pod) and leaves Kubernetes"];
    assert_eq!(descriptions(&planned.disruptions), order);
    assert_eq!(cluster.simulation.workload(|workload| workload.pods_on("worker1")).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn node_is_drained_before_a_successor_that_takes_its_name_or_its_machine() {
    let on_machine = |from: &str, to: &str| format!("replace(each.key, {from:?}, {to:?})");
    let same_name = without(&[]).replace("each.key", &on_machine("cp1", "cp2"));
    let same_machine = without(&[])
        .replace("worker0 =", "worker2 =")
        .replace("each.key", &on_machine("worker2", "worker0"));
    for (hcl, node, successor) in [(same_name, "cp1", "cp2"), (same_machine, "worker0", "worker0")]
    {
        let cluster = Cluster::running().await;
        healthy_host(&cluster.fakes, "cp2").unit(CONTAINERD, "active", "enabled", &[]);
        cluster.simulation.workload(|workload| workload.add_pod("dns", node, Some("ReplicaSet")));
        let joins = |op: &Op| op.to_string().starts_with("kubeadm join");
        let pods_at_join = async {
            cluster.until(|| cluster.host(successor).world().done.iter().any(joins)).await;
            cluster.simulation.workload(|workload| workload.pods_on(node))
        };
        let (_, pods) = tokio::join!(cluster.bench.apply(&hcl), pods_at_join);
        assert!(pods.is_empty(), "{successor}");
        cluster.assert_undisturbed();
    }
}

#[tokio::test(start_paused = true)]
async fn worker_leaves_a_cluster_without_an_api_server() {
    let cluster = Cluster::running().await;
    for name in ["cp0", "cp1"] {
        cluster.host(name).world().files.remove(API_SERVER);
    }
    let planned = cluster.bench.plan(&without(&["worker0"])).await;
    let expected = "worker0 leaves Kubernetes without a drain: no API server is ready";
    assert_eq!(descriptions(&planned.disruptions).last().unwrap(), expected);
    assert!(text(&planned.diagnostics).contains("kubectl delete node worker0"));
}

#[tokio::test(start_paused = true)]
async fn node_with_the_last_ready_api_server_is_not_removed() {
    let cluster = Cluster::running().await;
    let unready = ("cp1", "Readiness", quorate_engine::world::Reply::Absent);
    cluster.simulation.kubernetes(|faults| faults.replies.push(unready));
    assert_fails(cluster.apply(&without(&["cp0"])).await, &["the only API server that is ready"]);
    assert!(cluster.simulation.api_servers()["cp0"]);
    cluster.assert_undisturbed();
}
