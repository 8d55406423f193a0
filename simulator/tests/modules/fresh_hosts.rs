//! Tests that one apply or one restore makes nodes of machines without a runtime or Kubernetes.

use std::sync::Arc;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::value::{Type, Value};
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_simulator::{API_SERVER, RUNTIME_CONFIG, Simulation};
use quorate_transport::fake::{Fake, HostFault};

use crate::control_plane::{module, read};
use crate::members::{ALL, hcl, running};
use crate::nodes::set_fact;
use crate::restore_command::Session;
use crate::{Bench, text};

const FIRST: (&str, usize) = ("cp0", 1);
const VERSION: &str = r#"kubernetes_version = "1.34.1""#;
const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
const PREPARATION: &str = r#"
    module "preparation" {
      source = "builtin:host-preparation"
      hosts  = data.host.node
    }"#;

/// Returns both modules. Nothing but their hosts connects them.
fn kubernetes(nodes: &[(&str, usize)], inputs: &str) -> String {
    let endpoint = "control_plane_endpoint";
    module(nodes).replace(endpoint, &format!("{inputs}\n{endpoint}")) + PREPARATION
}

fn config(nodes: &[(&str, usize)], inputs: &str) -> String {
    hcl(&ALL[..1], "") + &kubernetes(nodes, inputs)
}

fn make_fresh(host: &Fake) {
    let none = || Value::Null(Type::String);
    set_fact(host, "has_container_runtime", false.into());
    set_fact(host, "container_runtime", Value::object([("name", none())]));
    set_fact(host, "kubeadm_version", none());
    set_fact(host, "kubelet_version", none());
    host.put("/proc/sys/net/ipv4/ip_forward", 0o644, b"0\n");
}

/// Returns a member on infra0. infra3 has a runtime, and the other hosts are fresh.
async fn machines() -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>) {
    let (bench, hosts, simulation) = running(1).await;
    [1, 2, 4].into_iter().for_each(|number| make_fresh(&hosts[number]));
    set_fact(&hosts[3], "has_container_runtime", true.into());
    (bench, hosts, simulation)
}

async fn converge(bench: &Bench, hcl: &str) {
    bench.apply(hcl).await;
    assert_eq!(bench.plan(hcl).await.changes, [""; 0]);
}

async fn assert_refused(bench: &Bench, hcl: &str, reason: &str) {
    let refused = bench.attempt(hcl, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains(reason), "{refused}");
}

async fn assert_apply_fails(bench: &Bench, hcl: &str, reason: &str) {
    let (_, outcome) = bench.try_run(hcl, Goal::Converge, true).await;
    let failed = outcome.unwrap().failed;
    assert!(failed.iter().any(|(_, error)| error.detail.contains(reason)), "{failed:#?}");
}

#[tokio::test(start_paused = true)]
async fn first_and_later_nodes_take_one_apply_each() {
    let (bench, hosts, _) = machines().await;
    assert_refused(&bench, &config(&[FIRST], ""), "Set `kubernetes_version`").await;
    converge(&bench, &config(&[FIRST], VERSION)).await;
    converge(&bench, &config(&[FIRST, ("cp1", 2)], VERSION)).await;
    converge(&bench, &config(&[FIRST, ("cp1", 4)], VERSION)).await;
    assert!(read(&hosts[4], RUNTIME_CONFIG).contains("SystemdCgroup = true"));
    assert_eq!(read(&hosts[4], CA_KEY), read(&hosts[1], CA_KEY));
}

#[tokio::test(start_paused = true)]
async fn existing_runtime_is_left_alone() {
    let (bench, hosts, _) = machines().await;
    converge(&bench, &config(&[FIRST, ("cp1", 2)], VERSION)).await;
    for host in [&hosts[1], &hosts[3]] {
        host.world().packages.clear();
        host.put(RUNTIME_CONFIG, 0o644, b"the operator's");
    }
    converge(&bench, &config(&[FIRST, ("cp1", 3)], VERSION)).await;
    for host in [&hosts[1], &hosts[3]] {
        assert_eq!(read(host, RUNTIME_CONFIG), "the operator's");
        assert!(host.world().packages.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn kubeadm_waits_for_an_installation_that_fails_and_is_resumed() {
    let (bench, hosts, _) = machines().await;
    let hcl = config(&[FIRST], VERSION);
    hosts[1].world().missing_executables.insert("install".to_owned());
    let (_, outcome) = bench.try_run(&hcl, Goal::Converge, true).await;
    let failed = outcome.unwrap().failed;
    let kinds: Vec<&str> = failed.iter().map(|(addr, _)| &*addr.block.kind).collect();
    assert_eq!(kinds, ["container_runtime"]);
    assert!(hosts[1].world().packages.contains_key("containerd"));
    hosts[1].world().missing_executables.clear();
    converge(&bench, &hcl).await;
}

#[tokio::test(start_paused = true)]
async fn old_runtime_is_refused_only_if_the_kubelet_would_not_start() {
    let (bench, hosts, _) = machines().await;
    let hcl = config(&[("cp0", 3)], "");
    for (containerd, kubelet, starts) in [
        ("1.4.13~ds1", "1.34.1", false),
        ("1.6.20~ds1", "1.37.0", true),
        ("1.7.24", "1.38.0", false),
        ("2.0.0", "1.38.0", true),
    ] {
        set_fact(&hosts[3], "containerd_version", containerd.into());
        set_fact(&hosts[3], "kubelet_version", kubelet.into());
        if starts {
            bench.plan(&hcl).await;
        } else {
            assert_refused(&bench, &hcl, "#move-to-containerd-2").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn installed_runtime_is_checked_before_a_node_is_initialized_or_joined() {
    for outdated in [1, 2] {
        let (bench, hosts, _) = machines().await;
        set_fact(&hosts[outdated], "containerd_version", "1.4.13".into());
        let hcl = config(&[FIRST, ("cp1", 2)], VERSION);
        assert_apply_fails(&bench, &hcl, "has containerd 1.4.13").await;
        assert!(hosts[outdated].world().text(CA_KEY).is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn installed_kubeadm_checks_the_settings_before_it_initializes() {
    let unmounted = r#"{ apiServer = { extraArgs = { audit-policy-file = "/etc/audit.yaml" } } }"#;
    for (input, value, reason) in [
        ("kubelet_configuration", "{ maxPod = 50 }", "maxPod"),
        ("cluster_configuration", unmounted, "/etc/audit.yaml"),
    ] {
        let (bench, hosts, _) = machines().await;
        let hcl = config(&[FIRST], &format!("{VERSION}\n{input} = {value}"));
        assert_apply_fails(&bench, &hcl, reason).await;
        assert!(hosts[1].world().text(CA_KEY).is_none());
        converge(&bench, &config(&[FIRST], VERSION)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn dead_endpoint_is_named_and_can_be_repaired_or_corrected() {
    let (bench, hosts, simulation) = machines().await;
    let hcl = config(&[FIRST], VERSION);
    simulation.kubernetes(|cluster| cluster.is_endpoint_down = true);
    assert_apply_fails(&bench, &hcl, "`control_plane_endpoint` 10.0.0.100:6443 does not").await;
    let key = read(&hosts[1], CA_KEY);
    bench.plan(&hcl.replace("10.0.0.100", "10.0.0.101")).await;
    simulation.kubernetes(|cluster| cluster.is_endpoint_down = false);
    converge(&bench, &hcl).await;
    assert_eq!(read(&hosts[1], CA_KEY), key);
    assert!(read(&hosts[1], API_SERVER).contains("quorate/restarted"));
}

async fn restore(bench: &Bench, hcl: &str, powered_off: &[&str]) {
    let path = "../operations/src/backup/snapshot_file/testdata/150-keys.db".into();
    let snapshot = Some(Snapshot { path, ..bench.snapshot(1) });
    let powered_off = powered_off.iter().map(|name| (*name).to_owned()).collect();
    let request = |_: &ClusterToRestore| Request { snapshot, powered_off, ..Request::default() };
    let mut session = Session::default();
    let is_complete = bench.run_restore(hcl, request, &mut session).await;
    assert!(is_complete, "{}", text(&session.diagnostics));
}

#[tokio::test(start_paused = true)]
async fn restore_prepares_fresh_hosts_and_no_running_node() {
    let (bench, hosts, simulation) = machines().await;
    converge(&bench, &config(&[FIRST], VERSION)).await;
    hosts[..2].iter().for_each(|host| host.fault(0, HostFault::Unreachable));
    simulation.kill("infra0");
    let moved = hcl(&ALL[3..4], "") + &kubernetes(&[("cp0", 4)], VERSION);
    restore(&bench, &moved, &["infra0"]).await;
    assert_eq!(read(&hosts[4], CA_KEY), read(&hosts[1], CA_KEY));
    assert_eq!(bench.plan(&moved).await.changes, [""; 0]);

    let pending = moved.replace("hosts  = data", "packages = [\"jq\"]\nhosts = data");
    restore(&bench, &pending, &[]).await;
    assert!(!hosts[4].world().packages.contains_key("jq"));
    assert_eq!(bench.plan(&pending).await.changes.len(), 1);
}
