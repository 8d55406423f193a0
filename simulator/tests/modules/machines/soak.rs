//! Upgrades in two steps: the soak period, its rollback, and its end.

use std::time::Duration;

use quorate_engine::scope::Goal;
use quorate_engine::world::Reply;
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;

use super::kills::Kill;
use super::upgrades::{NEW, NODES, OLD, SCHEDULER, at};
use super::{CONTAINERD, Cluster, NONE, assert_fails, descriptions};
use crate::cluster::healthy_host;
use crate::control_plane::read;
use crate::latency::Latency;
use crate::reconfiguration::assert_contains;
use crate::{sweep, text};

const CONTROL_PLANE: [&str; 2] = ["cp0", "cp1"];
const FLAG: &str = "--emulated-version=1.34";
const TOO_LATE: &str = "can no longer be rolled back";

fn emulating(release: &str, emulated: &str) -> String {
    at(release)
        .replace("encryption_keys", &format!("emulated_version = {emulated:?}\nencryption_keys"))
}

fn soak() -> String {
    emulating(NEW, OLD)
}

fn with_flag(hcl: &str, flag: &str) -> String {
    hcl.replace(r#"v = "2""#, flag)
}

impl Cluster {
    async fn soaking() -> Cluster {
        let cluster = Cluster::before_upgrade().await;
        cluster.apply(&soak()).await.unwrap();
        cluster
    }

    /// Asserts that only the components of the `nodes` have the new release, and that nothing is
    /// left to do.
    async fn assert_soaks(&self, hcl: &str, nodes: &[&str]) {
        for node in nodes {
            for path in [API_SERVER, SCHEDULER] {
                let manifest = read(&self.host(node), path);
                assert_contains(&manifest, &format!(":v{NEW}"));
                assert_eq!(manifest.matches(FLAG).count(), 1, "{manifest}");
            }
            assert!(self.has_binary(node, "kubelet", OLD));
        }
        assert_eq!(self.simulation.config_maps().cluster["kubernetesVersion"], format!("v{OLD}"));
        self.simulation.kubernetes(|api| assert_eq!(api.kube_proxy.as_deref(), Some(OLD)));
        self.assert_undisturbed();
        assert_eq!(self.bench.plan(hcl).await.steps, NONE);
    }

    async fn roll_back(&self, hcl: &str, nodes: &[&str]) {
        self.reach(OLD, hcl, nodes).await;
        for node in nodes.iter().filter(|node| node.starts_with("cp")) {
            let manifest = read(&self.host(node), API_SERVER);
            assert!(!manifest.contains("emulated") && !manifest.contains(NEW), "{manifest}");
        }
    }

    fn edit_file(&self, node: &str, path: &str, from: &str, to: &str) {
        let host = self.host(node);
        host.put(path, 0o600, read(&host, path).replace(from, to).as_bytes());
    }

    fn lose(&self, node: &str) {
        self.simulation.kill(node);
        self.host(node).fault(0, HostFault::Unreachable);
    }
}

#[tokio::test(start_paused = true)]
async fn first_step_is_rolled_back_repeated_and_completed() {
    let cluster = Cluster::before_upgrade().await;
    let planned = cluster.bench.apply(&soak()).await;
    let turn = |node| format!("{node} upgrades its control plane to {NEW}, emulating {OLD}");
    assert_eq!(descriptions(&planned.disruptions), CONTROL_PLANE.map(turn));
    assert_contains(&planned.safeguards.before[0].op.to_string(), "snapshot");
    let checks = planned.steps.iter().take_while(|step| !step.contains("that emulates"));
    let checks = checks.cloned().collect::<Vec<_>>().concat();
    assert_eq!(CONTROL_PLANE.map(|node| cluster.runs_of(node, "any missing image")), [1; 2]);
    assert_contains(&checks, "upgrade apply phase preflight");
    cluster.assert_soaks(&soak(), &CONTROL_PLANE).await;

    let turn = |node| format!("{node} rolls back its control plane to {OLD}");
    assert_eq!(
        descriptions(&cluster.bench.plan(&at(OLD)).await.disruptions),
        CONTROL_PLANE.map(turn)
    );
    cluster.roll_back(&at(OLD), &NODES).await;

    cluster.apply(&soak()).await.unwrap();
    assert_contains(&text(&cluster.bench.plan(&at(NEW)).await.diagnostics), "cannot be undone");
    cluster.reach(NEW, &at(NEW), &NODES).await;
    assert!(!read(&cluster.host("cp1"), API_SERVER).contains("emulated"));
    assert_fails(cluster.apply(&soak()).await, &[TOO_LATE, "Remove `emulated_version`"]);
    assert_fails(cluster.apply(&at(OLD)).await, &["cannot be downgraded"]);
}

#[tokio::test(start_paused = true)]
async fn invalid_emulations_change_nothing() {
    let cluster = Cluster::before_upgrade().await;
    let metrics = b"kubernetes_feature_enabled{name=\"Young\",stage=\"ALPHA\"} 0\n\
                    kubernetes_feature_enabled{name=\"Ripe\",stage=\"BETA\"} 0\n";
    let metrics = Reply::Http { status: 200, body: metrics.as_slice().into() };
    cluster.simulation.kubernetes(|api| api.replies.push(("cp0", "/metrics", metrics)));
    for (hcl, refusal) in [
        (emulating(NEW, "1.34.3"), "Set `emulated_version = \"1.34.1\"`"),
        (emulating("1.34.3", OLD), "1.34.3 cannot emulate 1.34.1"),
        (emulating("1.36.0", OLD), "1.36.0 cannot emulate 1.34.1"),
        (with_flag(&soak(), r#"emulated-version = "1.34""#), "which Quorate sets itself"),
        (with_flag(&soak(), r#"runtime-config = "a/v1=true,a/v1alpha1""#), "enables a/v1alpha1"),
        (with_flag(&soak(), r#"feature-gates = "Ripe=true,Young=true""#), "cannot read: Young."),
    ] {
        assert_fails(cluster.apply(&hcl).await, &[refusal]);
    }
    assert_eq!(cluster.fakes.steps(), 0);
    cluster.apply(&with_flag(&soak(), r#"feature-gates = "Ripe=true,Young=false""#)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn new_cluster_cannot_emulate() {
    let cluster = Cluster::empty();
    for name in ["infra0"].into_iter().chain(NODES) {
        healthy_host(&cluster.fakes, name).unit(CONTAINERD, "active", "enabled", &[]);
    }
    assert_fails(cluster.apply(&soak()).await, &["A new cluster cannot emulate"]);
}

#[tokio::test(start_paused = true)]
async fn settings_renewals_and_drift_keep_the_emulation() {
    let cluster = Cluster::soaking().await;
    let verbose = with_flag(&soak(), r#"v = "3""#);
    cluster.apply(&verbose).await.unwrap();
    cluster.assert_soaks(&verbose, &CONTROL_PLANE).await;

    let now = cluster.bench.env.now;
    cluster.host("cp0").world().put_certificate("/etc/kubernetes/admin.conf", now - 9..now + 9000);
    cluster.bench.run("", Goal::RenewOnly, true).await;
    assert_eq!(cluster.runs_of("cp0", "certs renew"), 1);
    cluster.assert_soaks(&verbose, &CONTROL_PLANE).await;

    cluster.edit_file("cp1", API_SERVER, "--v=3", "--v=9");
    cluster.apply(&verbose).await.unwrap();
    assert_contains(&read(&cluster.host("cp1"), API_SERVER), "--v=3");
    cluster.assert_soaks(&verbose, &CONTROL_PLANE).await;
}

#[tokio::test(start_paused = true)]
async fn rollback_needs_no_api_server() {
    let cluster = Cluster::soaking().await;
    // The simulated API server exits if its manifest has this word. An edit drops the comment.
    for node in CONTROL_PLANE {
        cluster.edit_file(node, API_SERVER, "kind: Pod", "kind: Pod # broken");
    }
    cluster.bench.plan(&at(OLD)).await;
    assert!(!cluster.simulation.api_servers().into_values().any(|serves| serves));
    cluster.roll_back(&at(OLD), &NODES).await;
}

#[tokio::test(start_paused = true)]
async fn node_that_joins_emulates_too_and_gets_the_old_kubelet() {
    let cluster = Cluster::soaking().await;
    healthy_host(&cluster.fakes, "cp2").unit(CONTAINERD, "active", "enabled", &[]);
    let extended = |hcl: String| hcl.replace("cp0 = ", "cp2 = \"10.0.2.1\", cp0 = ");
    cluster.apply(&extended(soak())).await.unwrap();
    cluster.assert_soaks(&extended(soak()), &["cp0", "cp1", "cp2"]).await;

    cluster.lose("cp0");
    assert_fails(cluster.apply(&extended(at(OLD))).await, &["emulation: cp0", "Start them"]);
    let without_lost = at(OLD).replace("cp0 = \"10.0.1.", "cp2 = \"10.0.2.");
    cluster.roll_back(&without_lost, &["cp1", "cp2"]).await;
}

#[tokio::test(start_paused = true)]
async fn any_sign_of_the_new_release_without_emulation_ends_the_soak_period() {
    type Sign = fn(&Cluster);
    let signs: [(Sign, &str); 4] = [
        (
            |cluster| cluster.edit_file("cp1", API_SERVER, FLAG, "--a=b"),
            "kube-apiserver.yaml has 1.35.0",
        ),
        (
            |cluster| cluster.edit_file("cp1", SCHEDULER, FLAG, "--a=b"),
            "kube-scheduler.yaml has 1.35.0",
        ),
        (
            |cluster| {
                let body = br#"{"minor": "35", "emulationMinor": "35", "gitVersion": "v1.35.0"}"#;
                let version = Reply::Http { status: 200, body: body.as_slice().into() };
                cluster.simulation.kubernetes(|api| api.replies.push(("cp1", "/version", version)));
            },
            "the process of its API server has 1.35.0",
        ),
        (
            |cluster| {
                let mut maps = cluster.simulation.config_maps();
                maps.cluster["kubernetesVersion"] = "v1.35.0".into();
                cluster.simulation.set_config_maps(maps);
            },
            "kubeadm-config has 1.35.0",
        ),
    ];
    for (sign, evidence) in signs {
        let cluster = Cluster::soaking().await;
        let steps = cluster.fakes.steps();
        sign(&cluster);
        assert_fails(cluster.apply(&at(OLD)).await, &[evidence]);
        assert_fails(cluster.apply(&soak()).await, &[TOO_LATE]);
        assert_eq!(cluster.fakes.steps(), steps);
        cluster.simulation.kubernetes(|api| api.replies.clear());
        cluster.reach(NEW, &at(NEW), &NODES).await;
    }
}

#[tokio::test(start_paused = true)]
async fn record_outlives_the_only_node_that_has_run_without_emulation() {
    let cluster = Cluster::soaking().await;
    let maps = cluster.simulation.config_maps();
    let broken = ("cp0".to_owned(), "kube-scheduler");
    cluster.simulation.kubernetes(|api| api.broken_by_upgrade.push(broken));
    assert_fails(cluster.apply(&at(NEW)).await, &["The upgrade has stopped"]);
    // kubeadm writes the ConfigMap only after the components.
    cluster.simulation.set_config_maps(maps);
    cluster.lose("cp0");
    healthy_host(&cluster.fakes, "cp2").unit(CONTAINERD, "active", "enabled", &[]);
    let replaced = |hcl: String| hcl.replace("cp0 = \"10.0.1.", "cp2 = \"10.0.2.");
    for hcl in [at(OLD), soak()] {
        assert_fails(cluster.apply(&replaced(hcl)).await, &[TOO_LATE, "cp1: its record"]);
    }
    cluster.apply(&replaced(at(NEW))).await.unwrap();
    cluster.reach(NEW, &replaced(at(NEW)), &["cp1", "cp2", "worker0", "worker1"]).await;
}

/// After each kill, the first step is finished or withdrawn, and so is its rollback.
#[tokio::test(start_paused = true)]
async fn switch_is_resumed_after_a_kill_in_each_round_trip() {
    let mut kills = 0;
    for round_trip in sweep::steps(3) {
        let mut is_killed = false;
        for (is_rollback, ends_soaking) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let mut cluster = if is_rollback {
                Cluster::soaking().await
            } else {
                Cluster::before_upgrade().await
            };
            cluster.bench.latency = Latency { pause: Duration::from_secs(2), seed: Some(1) };
            let hcl = if is_rollback { at(OLD) } else { soak() };
            let kill = Kill { round_trip, delay: Duration::ZERO };
            if cluster.kill(kill, cluster.apply(&hcl)).await.is_none() {
                continue;
            }
            println!("{kill:?}, rollback: {is_rollback}, ends soaking: {ends_soaking}");
            is_killed = true;
            kills += 1;
            if ends_soaking {
                cluster.apply(&soak()).await.unwrap();
                cluster.assert_soaks(&soak(), &CONTROL_PLANE).await;
            } else {
                cluster.roll_back(&at(OLD), &NODES).await;
            }
        }
        if !is_killed {
            break;
        }
    }
    assert!(kills >= 12, "too few runs were killed");
}
