//! The address, the taints and the kubelet flags of nodes.

use quorate_engine::world::{EffectRequirement, KubeletSetting, Requirement};
use serde_json::json;

use super::{Cluster, NONE, assert_fails, descriptions, without};
use crate::control_plane::read;
use crate::nodes::{finding, status};
use crate::text;

const FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";

fn registered(entries: &str) -> String {
    let module = "module \"kubernetes\" {";
    without(&[]).replace(module, &format!("{module}\nnode_registration = {{ {entries} }}"))
}

#[tokio::test(start_paused = true)]
async fn new_nodes_register_their_declared_address_flags_and_taints() {
    let hcl = registered(
        r#"nodes   = { taints = [], kubelet_flags = { v = 2 } }
           workers = { taints = ["a=b:NoExecute"] }
           worker1 = { kubelet_flags = { node-ip = "10.9.9.9" } }"#,
    );
    let cluster = Cluster::create(&hcl).await;
    let tainted = json!([{ "key": "a", "value": "b", "effect": "NoExecute" }]);
    for (name, flags, taints) in [
        ("cp0", "--node-ip=10.0.1.1 --v=2", &json!([])),
        ("cp1", "--node-ip=10.0.1.2 --v=2", &json!([])),
        ("worker0", "--node-ip=10.0.1.3", &tainted),
        ("worker1", "--node-ip=10.9.9.9", &tainted),
    ] {
        assert_eq!(read(&cluster.host(name), FLAGS), format!("KUBELET_KUBEADM_ARGS={flags:?}\n"));
        cluster.simulation.workload(|workload| assert_eq!(workload.taints[name], *taints));
    }
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn taints_converge_without_a_restart_unless_they_evict() {
    let cluster = Cluster::running().await;
    let taints = |name: &str| cluster.simulation.workload(|workload| workload.taints[name].clone());
    let hcl = registered(r#"nodes = { taints = [] }, worker0 = { taints = ["a:NoSchedule"] }"#);
    assert_eq!(cluster.bench.apply(&hcl).await.steps.len(), 8);
    assert_eq!(taints("cp1"), json!([]));
    assert_eq!(taints("worker0")[0]["key"], "a");
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);

    let evicting = hcl.replace("NoSchedule", "NoExecute");
    assert_fails(cluster.apply(&evicting).await, &["would delete the pods on worker0"]);

    let reverted = cluster.bench.apply(&registered("")).await;
    assert!(text(&reverted.diagnostics).contains("Node will take no new pods"));
    assert_eq!(taints("cp1")[0]["key"], "node-role.kubernetes.io/control-plane");
    assert_eq!(taints("worker0"), json!([]));
}

#[tokio::test(start_paused = true)]
async fn changed_flag_is_refused_until_the_kubelet_has_it() {
    let cluster = Cluster::running().await;
    let worker = cluster.host("worker0");
    let hcl = registered("worker0 = { kubelet_flags = { v = 2 } }");
    assert_fails(cluster.apply(&hcl).await, &[FLAGS, "set v to \"2\""]);

    worker.put(FLAGS, 0o644, b"KUBELET_KUBEADM_ARGS=\"--v=2\"\n");
    let loaded = EffectRequirement::Loaded { program: "kubelet".into(), path: FLAGS.into() };
    worker.world().unmet.insert(Requirement::InEffect(loaded), "the file is newer");
    assert_fails(cluster.apply(&hcl).await, &["it started before"]);
    worker.world().unmet.clear();
    cluster.apply(&hcl).await.unwrap();

    worker.put(FLAGS, 0o644, b"KUBELET_KUBEADM_ARGS=\"--v=9\"\n");
    let planned = cluster.bench.plan(&hcl).await;
    assert_eq!(planned.changes, NONE);
    assert!(text(&planned.diagnostics).contains("set v to \"2\" (now \"9\")"));
}

#[tokio::test(start_paused = true)]
async fn misspelled_registration_is_refused() {
    let cluster = Cluster::running().await;
    for (entries, error) in [
        ("worker9 = {}", "the name of a node"),
        ("nodes = { taint = [] }", "only `taints`"),
        ("cp0 = { taints = [\"a\"] }", "is not a taint"),
    ] {
        assert_fails(cluster.apply(&registered(entries)).await, &[error]);
    }
}

#[tokio::test(start_paused = true)]
async fn node_without_its_object_is_registered_again() {
    let hcl = without(&[]);
    for (name, taint) in [("cp0", Some("node-role.kubernetes.io/control-plane")), ("worker0", None)]
    {
        let cluster = Cluster::running().await;
        cluster.simulation.kubernetes(|kubernetes| kubernetes.delete_node(name));
        cluster.simulation.workload(|workload| workload.taints.insert(name.into(), json!([])));
        let report = status(&cluster.bench).await;
        let counts = report.kubernetes[0].condition().nodes.unwrap();
        assert_eq!((counts.ready, counts.total), (3, 4));
        let reported = finding(&report, "node_not_ready");
        assert!(reported.contains("run: quorate apply"), "{reported}");

        assert_eq!(cluster.bench.apply(&hcl).await.changes.len(), 1);
        let taints = cluster.simulation.workload(|workload| workload.taints[name].clone());
        assert_eq!(taints[0]["key"].as_str(), taint);
        assert_eq!(finding(&status(&cluster.bench).await, "node_not_ready"), "");
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_are_registered_again_one_at_a_time() {
    let cluster = Cluster::running().await;
    for name in ["worker0", "worker1"] {
        cluster.simulation.kubernetes(|kubernetes| kubernetes.delete_node(name));
    }
    let order = descriptions(&cluster.bench.plan(&without(&[])).await.disruptions);
    assert_eq!(order, ["worker0 restarts kubelet", "worker1 restarts kubelet"]);
}

#[tokio::test(start_paused = true)]
async fn control_plane_node_that_has_registered_itself_gets_its_role_back() {
    let cluster = Cluster::running().await;
    cluster.simulation.kubernetes(|kubernetes| kubernetes.delete_node("cp1"));
    cluster.roll(super::reboot(&["cp1"])).await.unwrap();
    assert_eq!(cluster.bench.apply(&without(&[])).await.changes.len(), 1);
    assert_eq!(cluster.bench.plan(&without(&[])).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn missing_object_does_not_block_the_repair_of_its_kubelet() {
    let cluster = Cluster::running().await;
    cluster.simulation.kubernetes(|kubernetes| kubernetes.delete_node("worker0"));
    cluster.host("worker0").put("/var/lib/kubelet/config.yaml", 0o644, b"maxPods: broken\n");
    let planned = cluster.bench.apply(&without(&[])).await;
    assert!(planned.changes.iter().all(|change| !change.contains("kubeadm_join")));
    assert_eq!(finding(&status(&cluster.bench).await, "node_not_ready"), "");
}

#[tokio::test(start_paused = true)]
async fn worker_cannot_have_a_taint_removed() {
    let cluster = Cluster::running().await;
    let taints = json!([{ "key": "quarantine", "effect": "NoSchedule" }]);
    cluster
        .simulation
        .workload(|workload| workload.taints.insert("worker0".into(), taints.clone()));
    cluster.simulation.kubernetes(|kubernetes| kubernetes.delete_node("worker0"));
    let flags = b"KUBELET_KUBEADM_ARGS=\"--register-with-taints=quarantine:NoSchedule\"\n";
    cluster.host("worker0").put(FLAGS, 0o644, flags);
    assert_eq!(cluster.bench.apply(&without(&[])).await.changes.len(), 1);
    cluster.simulation.workload(|workload| assert_eq!(workload.taints["worker0"], taints));
}

#[tokio::test(start_paused = true)]
async fn declared_flag_takes_precedence_over_the_settings_of_all_kubelets() {
    let hcl = registered("worker0 = { kubelet_flags = { max-pods = 50 } }");
    let cluster = Cluster::create(&hcl).await;
    let file = "/var/lib/kubelet/config.yaml";
    let setting = KubeletSetting { file: file.into(), field: "maxPods".into(), value: "80".into() };
    for requirement in [EffectRequirement::KubeletHas, EffectRequirement::KubeletWouldHave] {
        let unmet = Requirement::InEffect(requirement(setting.clone()));
        let reason = "the kubelet's flag --max-pods overrides maxPods";
        cluster.host("worker0").world().unmet.insert(unmet, reason);
    }
    let hcl = hcl.replace(
        "node_registration",
        "kubelet_configuration = { maxPods = 80 }\nnode_registration",
    );
    assert!(cluster.bench.apply(&hcl).await.is_complete);
    assert!(read(&cluster.host("worker0"), file).contains("maxPods: 80"));
    let planned = cluster.bench.plan(&hcl).await;
    assert_eq!(planned.changes, NONE);
    assert!(!text(&planned.diagnostics).contains("overrid"), "{}", text(&planned.diagnostics));
}
