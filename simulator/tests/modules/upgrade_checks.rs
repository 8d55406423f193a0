//! Tests what a plan says before a Kubernetes upgrade, and a restore about a snapshot's version.

use std::sync::Arc;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::value::Value;
use quorate_engine::world::Reply;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::attrs;
use quorate_simulator::{API_SERVER, Simulation};
use quorate_transport::fake::{Fake, HostFault};
use serde_json::json;
use tokio::sync::OnceCell;

use crate::control_plane::read;
use crate::fixture::Fixture;
use crate::members::NAMES;
use crate::reconfiguration::{assert_contains, config_with};
use crate::restore_command::Session;
use crate::{Bench, text};

const CP0: usize = 1;
const CP1: usize = 2;
const WORKER: usize = 3;
const CURRENT: &str = "1.34.1";
const NEXT: &str = "1.35.0";
const NODES: &str = "cp0 = 1, cp1 = 2";
const UNHEALTHY: &str = "Control plane is not healthy enough to upgrade";
/// It has kubeadm's ConfigMap as a real API server stored it, after a revision with 1.33.4.
const SNAPSHOT: &str = "../operations/src/backup/snapshot_file/testdata/kubernetes-1.34.3.db";

fn with_nodes(nodes: &str, workers: &str, version: &str) -> String {
    config_with(nodes, workers, &format!("kubernetes_version = {version:?}"))
}

fn at(version: &str) -> String {
    with_nodes(NODES, "worker0 = 3", version)
}

fn with_etcd_input(hcl: &str, input: &str) -> String {
    hcl.replace("key_algorithm", &format!("{input}\nkey_algorithm"))
}

struct Cluster {
    bench: Bench,
    hosts: Vec<Arc<Fake>>,
    simulation: Arc<Simulation>,
}

impl Cluster {
    async fn new() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        Cluster::of(FIXTURE.get_or_init(async || Fixture::new(&NAMES, &at(CURRENT)).await).await)
    }

    fn of(fixture: &Fixture) -> Cluster {
        let (bench, fakes, simulation) = fixture.copy();
        Cluster { bench, hosts: NAMES.map(|name| fakes.host(name)).to_vec(), simulation }
    }

    async fn refusal(&self, hcl: &str) -> String {
        self.bench.attempt(hcl, PlanOptions::default(), false).await.err().expect(hcl)
    }

    /// Also asserts that an offline plan has the same errors.
    async fn refusal_without_hosts(&self, hcl: &str) -> String {
        let (real, offline) = self.bench.both_reviews(hcl).await;
        assert_eq!(real, offline);
        self.refusal(hcl).await
    }

    async fn warnings(&self, hcl: &str) -> String {
        text(&self.bench.plan(hcl).await.diagnostics)
    }

    fn serve(&self, host: usize, path: &'static str, body: &str) {
        let reply = Reply::Http { status: 200, body: body.as_bytes().into() };
        self.simulation.kubernetes(|faults| faults.replies.insert(0, (NAMES[host], path, reply)));
    }

    fn upgrade_components_by_hand(&self, host: usize) {
        let node = &self.hosts[host];
        for name in ["apiserver", "controller-manager", "scheduler"] {
            let path = format!("/etc/kubernetes/manifests/kube-{name}.yaml");
            node.put(&path, 0o600, read(node, &path).replace(CURRENT, NEXT).as_bytes());
        }
        let mut config_maps = self.simulation.config_maps();
        config_maps.cluster["kubernetesVersion"] = format!("v{NEXT}").into();
        self.simulation.set_config_maps(config_maps);
    }

    fn reinstall_nodes(&self) {
        for host in &self.hosts[CP0..=WORKER] {
            host.world().files.clear();
        }
    }

    /// Restores [`SNAPSHOT`], and returns the warnings, or else the errors.
    async fn restore(&self, version: &str, is_etcd_only: bool) -> Result<String, String> {
        let snapshot = Some(Snapshot { path: SNAPSHOT.into(), ..self.bench.snapshot(2) });
        let request =
            |_: &ClusterToRestore| Request { snapshot, is_etcd_only, ..Request::default() };
        let mut session = Session::default();
        if self.bench.run_restore(&at(version), request, &mut session).await {
            Ok(text(&session.warnings))
        } else {
            Err(text(&session.diagnostics))
        }
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_minor_version_and_downgrade_are_refused() {
    let cluster = Cluster::new().await;
    assert_contains(&cluster.refusal_without_hosts(&at("1.36.0")).await, "a release of 1.35");
    for lower in ["1.34.0", "1.33.4"] {
        let refused = cluster.refusal_without_hosts(&at(lower)).await;
        assert_contains(&refused, r#"Set `kubernetes_version = "1.34.1"`"#);
    }
    cluster.reinstall_nodes();
    assert_contains(&cluster.refusal(&at("1.33.4")).await, "it last ran 1.34.1");
    assert_contains(&cluster.refusal(&at("1.36.0")).await, "a release of 1.35");
}

#[tokio::test(start_paused = true)]
async fn upgrade_by_hand_gets_the_version_to_set_and_blocks_no_recovery() {
    let cluster = Cluster::new().await;
    cluster.upgrade_components_by_hand(CP0);
    cluster.upgrade_components_by_hand(CP1);
    assert_contains(&cluster.refusal(&at(CURRENT)).await, r#"`kubernetes_version = "1.35.0"`"#);
    cluster.bench.plan(&at(NEXT)).await;
    cluster.bench.attempt(&at(CURRENT), Goal::RenewOnly.into(), false).await.unwrap();
    assert_contains(&cluster.restore(CURRENT, false).await.unwrap(), "would run 1.35.0");
}

#[tokio::test(start_paused = true)]
async fn other_changes_are_refused_only_at_the_start() {
    let cluster = Cluster::new().await;
    let member = r#"infra0 = "10.0.0.6""#;
    let cases = [
        (with_nodes(NODES, "worker0 = 3, worker1 = 4", NEXT), "add the node worker1"),
        (with_nodes(NODES, "", NEXT), "remove the node worker0"),
        (
            at(NEXT).replace(member, &format!(r#"{member}, infra4 = "10.0.0.10""#)),
            "add the etcd member infra4",
        ),
        (with_etcd_input(&at(NEXT), r#"etcd_version = "3.6.17""#), "the version of the etcd"),
        (with_etcd_input(&at(NEXT), r#"certificate_authorities = ["etcd-ca", "b"]"#), "a CA of"),
    ];
    for (hcl, change) in &cases {
        let refused = cluster.refusal_without_hosts(hcl).await;
        assert_contains(&refused, change);
        assert_contains(&refused, r#"these changes with `kubernetes_version = "1.34.1"`"#);
    }
    cluster.upgrade_components_by_hand(CP0);
    for (hcl, _) in &cases {
        cluster.bench.plan(hcl).await;
    }
}

#[tokio::test(start_paused = true)]
async fn unhealthy_control_plane_is_refused_only_at_the_start() {
    let cluster = Cluster::new().await;
    cluster.hosts[WORKER].fault(0, HostFault::Unreachable);
    cluster.bench.plan(&at(NEXT)).await;

    cluster.hosts[CP1].fault(0, HostFault::Unreachable);
    assert_contains(&cluster.refusal(&at(NEXT)).await, "cp1 is unreachable");
    cluster.hosts[CP1].world().fault = None;

    cluster.simulation.kubernetes(|faults| faults.idle = ["kube-scheduler"].into());
    assert_contains(&cluster.refusal(&at(NEXT)).await, UNHEALTHY);
    cluster.upgrade_components_by_hand(CP0);
    assert!(!cluster.warnings(&at(NEXT)).await.contains(UNHEALTHY));
}

#[tokio::test(start_paused = true)]
async fn old_etcd_is_refused() {
    let on_old_etcd = |version| with_etcd_input(&at(version), r#"etcd_version = "3.5.21""#);
    let cluster = Cluster::of(&Fixture::new(&NAMES, &on_old_etcd(CURRENT)).await);
    assert_contains(&cluster.refusal_without_hosts(&on_old_etcd(NEXT)).await, "needs etcd 3.5.24");
}

#[tokio::test(start_paused = true)]
async fn unsupported_hosts_and_unmanaged_kubelets_are_refused() {
    let cluster = Cluster::new().await;
    let facts = cluster.hosts[WORKER].world().facts.clone().unwrap();
    let outdated = [("cgroup_version", Value::from(1)), ("containerd_version", "1.5.9".into())];
    cluster.hosts[WORKER].world().facts = Some(attrs::with(&facts, outdated));
    let node = json!({
        "metadata": { "name": "legacy" },
        "status": { "nodeInfo": { "kubeletVersion": "v1.31.2" } },
    });
    let ready = |name| {
        let conditions = json!([{ "type": "Ready", "status": "True" }]);
        json!({ "metadata": { "name": name }, "status": { "conditions": conditions } })
    };
    let nodes = json!({ "items": [ready("cp0"), ready("cp1"), node] });
    cluster.serve(CP0, "/api/v1/nodes?", &nodes.to_string());
    let refused = cluster.refusal(&at(NEXT)).await;
    for cause in ["worker0: the host uses cgroup v1", "1.5.9", "legacy has kubelet 1.31.2"] {
        assert_contains(&refused, cause);
    }
}

#[tokio::test(start_paused = true)]
async fn removed_apis_are_named_whichever_api_server_got_the_requests() {
    let cluster = Cluster::new().await;
    assert!(!cluster.warnings(&at(NEXT)).await.contains("APIs"));
    let sample = |(resource, release): (&str, &str)| {
        format!(
            "apiserver_requested_deprecated_apis{{group=\"a.k8s.io\",removed_release={release:?},\
             resource={resource:?},subresource=\"\",version=\"v1beta1\"}} 1\n"
        )
    };
    let samples = [("gone", "1.35"), ("later", "1.36"), ("kept", "")].map(sample).concat();
    cluster.serve(CP1, "\"/metrics", &format!("{samples}process_start_time_seconds 1\n"));
    let warnings = cluster.warnings(&at(NEXT)).await;
    assert_contains(&warnings, "gone in a.k8s.io/v1beta1");
    assert_eq!(warnings.matches("a.k8s.io").count(), 1, "{warnings}");

    cluster.serve(CP0, "\"/metrics", "apiserver_request_total{cut off");
    assert_contains(&cluster.warnings(&at(NEXT)).await, "cannot be read on infra1");
}

#[tokio::test(start_paused = true)]
async fn restore_refuses_only_a_lower_minor_version() {
    let cluster = Cluster::new().await;
    cluster.reinstall_nodes();
    let later = "Snapshot is from a later Kubernetes release";
    assert_contains(&cluster.restore("1.33.4", false).await.unwrap_err(), later);
    assert_contains(&cluster.restore("1.33.4", true).await.unwrap(), later);
    let warnings = cluster.restore("1.36.0", false).await.unwrap();
    assert_contains(&warnings, "from Kubernetes 1.34.3, but the control plane would run 1.36.0");

    // The snapshot's version is below the one that the state has now.
    cluster.reinstall_nodes();
    assert!(!cluster.restore("1.34.3", false).await.unwrap().contains("Snapshot is from"));
    assert_contains(&read(&cluster.hosts[CP1], API_SERVER), "kube-apiserver:v1.34.3");
}

#[tokio::test(start_paused = true)]
async fn soak_period_refuses_the_snapshot_of_a_completed_upgrade() {
    let cluster = Cluster::new().await;
    cluster.reinstall_nodes();
    let input = "emulated_version = \"1.33.4\"\ncontrol_plane_endpoint";
    let soak = at("1.34.3").replace("control_plane_endpoint", input);
    let snapshot = Some(Snapshot { path: SNAPSHOT.into(), ..cluster.bench.snapshot(2) });
    let request = |_: &ClusterToRestore| Request { snapshot, ..Request::default() };
    let mut session = Session::default();
    assert!(!cluster.bench.run_restore(&soak, request, &mut session).await);
    let versions = "from Kubernetes 1.34.3, but the control plane would run 1.33.4";
    assert_contains(&text(&session.diagnostics), versions);
}
