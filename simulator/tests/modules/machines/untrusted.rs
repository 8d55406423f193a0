//! Compromised workers, and tenants. `simulation/lies.rs` tries each of a worker's replies.

use quorate_engine::provider::machines::MachineAction;
use quorate_engine::state::Entry;
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Look as _, Op, Query, Reply, WantContent};
use quorate_operations::health::checks::Severity;
use quorate_operations::rolling::BOOT_ID;
use quorate_transport::fake::HostFault;
use serde_json::{Value as Json, json};

use super::{Cluster, NONE, assert_fails, reboot, without};
use crate::adopted::fake_host;
use crate::control_plane::read;
use crate::nodes::{finding, set_fact, status};
use crate::text;

const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

impl Cluster {
    fn removed_nodes(&self) -> Vec<String> {
        self.bench.lock().state().removed_nodes.keys().map(ToString::to_string).collect()
    }

    /// Has the API servers list one Node object.
    fn list_only(&self, node: &Json) {
        let body = json!({ "items": [node] }).to_string().as_bytes().into();
        let reply = Reply::Http { status: 200, body };
        let replies = ["cp0", "cp1"].map(|host| (host, "/api/v1/nodes?", reply.clone()));
        self.simulation.kubernetes(|api| api.replies = replies.into());
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_joins_again_gets_no_token_and_keeps_its_quarantine() {
    let cluster = Cluster::running().await;
    let taints = json!([{ "key": "quarantine", "effect": "NoExecute" }]);
    cluster.simulation.workload(|workload| {
        workload.cordon("worker0");
        workload.taints.insert("worker0".into(), taints.clone());
    });
    cluster.host("worker0").world().files.remove(KUBELET_CONF);
    let issued = || cluster.bench.lock().state().certificates.len();
    let issued_before = issued();

    let steps = cluster.bench.apply(&without(&[])).await.steps.join("\n");

    assert!(steps.contains("kubeadm join"), "{steps}");
    assert!(!steps.contains("token") && !steps.contains("delete node"), "{steps}");
    assert_eq!(cluster.cordoned(), ["worker0"]);
    cluster.simulation.workload(|workload| assert_eq!(workload.taints["worker0"], taints));
    // One is for the join, and one for serving.
    assert_eq!(issued(), issued_before + 2);
    let files = cluster.host("worker0").world().files.clone();
    assert!(files.keys().all(|path| !path.contains("discovery")), "{:?}", files.keys());
    assert_eq!(cluster.bench.plan(&without(&[])).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn only_the_token_of_kubeadm_init_is_deleted() {
    let (bench, hosts, _) = crate::members::running(1).await;
    let steps = bench.apply(&crate::nodes::config("")).await.steps;

    let about_tokens: Vec<&String> = steps.iter().filter(|step| step.contains("delete")).collect();
    assert_eq!(about_tokens.len(), 1, "{about_tokens:?}");
    assert!(about_tokens[0].contains("secret/bootstrap-token-quorat"));
    let has_that_id = |op: &Op| match op {
        Op::WriteFile { content: Content::Secret(bytes), .. } => {
            String::from_utf8_lossy(bytes).contains("token: quorat.")
        }
        _ => false,
    };
    assert!(hosts[1].world().done.iter().any(has_that_id));
}

#[tokio::test(start_paused = true)]
async fn failed_repair_of_one_worker_stops_no_other_machine() {
    let cluster = Cluster::running().await;
    for name in ["worker0", "worker1"] {
        cluster.host(name).put(KUBELET_CONFIG, 0o644, b"maxPods: 7\n");
    }
    cluster.host("worker0").fault(0, HostFault::Fail);

    assert_fails(cluster.apply(&without(&[])).await, &["worker0"]);

    assert!(read(&cluster.host("worker0"), KUBELET_CONFIG).contains("maxPods: 7"));
    assert!(!read(&cluster.host("worker1"), KUBELET_CONFIG).contains("maxPods: 7"));
}

#[tokio::test(start_paused = true)]
async fn worker_that_cannot_join_again_is_left_out_but_a_new_one_is_refused() {
    let cluster = Cluster::running().await;
    cluster.host("worker0").world().files.remove(KUBELET_CONF);
    set_fact(&cluster.host("worker0"), "swap", true.into());
    cluster.host("worker1").put(KUBELET_CONFIG, 0o644, b"maxPods: 7\n");

    let (_, outcome) =
        cluster.bench.attempt(&without(&[]), Default::default(), true).await.unwrap();

    let [left_out] = &outcome.unwrap().unreached[..] else { panic!("one host is left out") };
    assert!(left_out.error.detail.contains("swap is on"), "{left_out:?}");
    assert_eq!(cluster.host("worker0").world().done, []);
    assert!(!read(&cluster.host("worker1"), KUBELET_CONFIG).contains("maxPods: 7"));

    let smaller = Cluster::create(&without(&["worker0"])).await;
    set_fact(&smaller.host("worker0"), "swap", true.into());
    assert_fails(smaller.apply(&without(&[])).await, &["swap is on"]);
}

#[tokio::test(start_paused = true)]
async fn worker_cannot_pass_for_another_machine() {
    let cluster = Cluster::running().await;
    let facts = cluster.host("cp1").world().facts.clone().unwrap();
    set_fact(&cluster.host("worker0"), "machine_id", facts.attr("machine_id").unwrap().clone());
    let reported = finding(&status(&cluster.bench).await, "worker_implausible");
    assert!(reported.contains("worker0: it reports the machine ID of cp1"), "{reported}");

    cluster.apply(&without(&["cp1"])).await.unwrap();

    assert_eq!(cluster.host("worker0").world().done, []);
    assert_eq!(cluster.host("cp1").world().text("/etc/kubernetes/pki/ca.key"), None);
}

#[tokio::test(start_paused = true)]
async fn worker_cannot_take_the_reboot_of_another_one_with_its_boot_id() {
    let cluster = Cluster::running().await;
    let query = Query::File { path: BOOT_ID.to_owned(), content: WantContent::Always };
    let mut replies = cluster.bench.hosts.ask(&fake_host("worker1"), vec![query]).await.unwrap();
    cluster.simulation.kubernetes(|api| api.replies.push(("worker0", BOOT_ID, replies.remove(0))));

    let plan = cluster.plan(reboot(&[])).await.unwrap();
    assert!(plan.turns.iter().any(|turn| &*turn.name == "worker1"));
    cluster.roll(reboot(&["worker1"])).await.unwrap();
    assert_eq!(cluster.reboots(), [0, 0, 0, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn worker_that_calls_another_machine_its_bastion_is_named_and_can_be_left_out() {
    let cluster = Cluster::running().await;
    set_fact(&cluster.host("cp0"), "addresses", Value::tuple(["192.0.2.1".into()]));
    cluster.host("worker0").world().ssh_client = Some("192.0.2.1".to_owned());

    assert_fails(cluster.roll(reboot(&[])).await, &["cp0 is a bastion: worker0 reports"]);
    cluster.roll(reboot(&["cp0", "worker1"])).await.unwrap();
    assert_eq!(cluster.reboots(), [0, 1, 0, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn status_names_a_worker_with_an_unsupported_kubelet() {
    for (version, is_named) in
        [("v1.20.0-x", true), ("v1.99.0", true), ("?", true), ("v1.31.0", false)]
    {
        let cluster = Cluster::running().await;
        let lie = ("worker0", "/status/nodeInfo/kubeletVersion", version.into());
        cluster.simulation.kubernetes(|api| api.forged.push(lie));
        let reported = finding(&status(&cluster.bench).await, "worker_implausible");
        assert_eq!(reported.contains("worker0"), is_named, "{version}: {reported}");
    }
}

#[tokio::test(start_paused = true)]
async fn removed_worker_is_recorded_even_if_it_claims_to_be_gone_or_is_off() {
    for excuse in ["none", "no kubeconfig", "off"] {
        let cluster = Cluster::running().await;
        match excuse {
            "no kubeconfig" => drop(cluster.host("worker0").world().files.remove(KUBELET_CONF)),
            "off" => cluster.host("worker0").fault(0, HostFault::Unreachable),
            _ => {}
        }

        let planned = cluster.bench.apply(&without(&["worker0"])).await;

        assert_eq!(planned.disruptions[0].action, MachineAction::Remove, "{excuse}");
        assert!(planned.steps.iter().any(|step| step.contains("delete node/worker0")), "{excuse}");
        assert!(text(&planned.diagnostics).contains("cannot revoke"), "{excuse}");
        assert_eq!(cluster.removed_nodes(), [r#"module.kubernetes.removed_node.this["worker0"]"#]);
    }
}

#[tokio::test(start_paused = true)]
async fn status_fails_if_a_removed_worker_has_reported_since() {
    let cluster = Cluster::running().await;
    cluster.apply(&without(&["worker0"])).await.unwrap();
    let (before, after) = ("2001-01-01T00:00:00Z", "2101-01-01T00:00:00Z");
    let node = |created: &str, heartbeat: &str| {
        let ready = json!({ "type": "Ready", "status": "True", "lastHeartbeatTime": heartbeat });
        let metadata = json!({ "name": "worker0", "creationTimestamp": created });
        json!({ "metadata": metadata, "status": { "conditions": [ready] } })
    };
    for (object, check, severity) in [
        (node(before, before), "removed_node_restored", Severity::Warning),
        (node(before, after), "removed_node_returned", Severity::Failure),
        (node(after, before), "removed_node_returned", Severity::Failure),
    ] {
        cluster.list_only(&object);
        let findings = status(&cluster.bench).await.findings;
        let found = findings.iter().filter(|finding| finding.name.starts_with("removed_node"));
        let found: Vec<_> = found.map(|finding| (finding.name, finding.severity)).collect();
        assert_eq!(found, [(check, severity)]);
    }

    // That is what `state rm` records.
    let addr = cluster.removed_nodes()[0].parse().unwrap();
    cluster.bench.lock().record(&[Entry::Gone { addr }]).unwrap();
    assert_eq!(finding(&status(&cluster.bench).await, "removed_node_returned"), "");
}

#[tokio::test(start_paused = true)]
async fn name_that_is_declared_again_or_destroyed_is_no_longer_recorded() {
    let cluster = Cluster::running().await;
    cluster.apply(&without(&["worker0", "cp1"])).await.unwrap();
    assert_eq!(cluster.removed_nodes().len(), 2);

    cluster.apply(&without(&["cp1"])).await.unwrap();
    assert_eq!(cluster.removed_nodes(), [r#"module.kubernetes.removed_node.this["cp1"]"#]);

    cluster.bench.run(&without(&["cp1"]), quorate_engine::scope::Goal::Destroy, true).await;
    assert_eq!(cluster.removed_nodes(), NONE);
}

#[tokio::test(start_paused = true)]
async fn no_object_of_a_tenant_stops_a_drain() {
    let cluster = Cluster::running().await;
    let deep = (0..200).fold(json!({}), |inner, _| json!({ "f:a": inner }));
    cluster.simulation.workload(|workload| {
        workload.edit_pod("web-0", |pod| {
            pod["metadata"]["annotations"] = json!({ "a": "x".repeat(2 << 20) });
            pod["metadata"]["managedFields"] = json!([{ "fieldsV1": deep }]);
        });
    });
    let garbage = Reply::Http { status: 200, body: b"{\"items\": [".as_slice().into() };
    let replies = ["cp0", "cp1"].map(|host| (host, "poddisruptionbudgets", garbage.clone()));
    cluster.simulation.kubernetes(|api| api.replies = replies.into());

    cluster.roll(reboot(&["worker0"])).await.unwrap();

    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn pod_that_holds_a_drain_is_named_with_its_finalizer_and_its_grace_period() {
    let cluster = Cluster::running().await;
    cluster.simulation.workload(|workload| {
        workload.edit_pod("web-0", |pod| {
            pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
            pod["metadata"]["finalizers"] = json!(["example.org/keep"]);
            pod["spec"]["terminationGracePeriodSeconds"] = 86_400.into();
        });
    });

    let named = "default/web-0 (it has the finalizer example.org/keep and a grace period of 86400";
    assert_fails(cluster.roll(reboot(&["worker0"])).await, &[named, "never forces"]);
    assert_eq!(cluster.reboots(), [0; 5]);
}
