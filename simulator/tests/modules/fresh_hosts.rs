//! Tests that one apply or one restore makes nodes of machines without a runtime or Kubernetes.

use std::sync::Arc;

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{PROXY_FILE, Requirement};
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::host::runtime::MARKER;
use quorate_simulator::{API_SERVER, RUNTIME_CONFIG, Simulation};
use quorate_transport::fake::{Fake, HostFault};

use crate::control_plane::{module, read};
use crate::members::{ALL, hcl, running};
use crate::new_machines::set_dns_servers;
use crate::nodes::set_fact;
use crate::restore_command::Session;
use crate::{Bench, text};

pub(crate) const FIRST: (&str, usize) = ("cp0", 1);
pub(crate) const VERSION: &str = r#"kubernetes_version = "1.34.1""#;
const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
pub(crate) const CONTAINERD: &str = "/usr/local/bin/containerd";
const BRIDGE: &str = "/opt/cni/bin/bridge";
const PREPARATION: &str = r#"
    module "preparation" {
      source              = "builtin:host-preparation"
      hosts               = data.host.node
      containerd_version  = "2.3.8"
      runc_version        = "1.6.1"
      cni_plugins_version = "1.10.0"
    }"#;

/// Returns both modules. Nothing but their hosts connects them.
fn kubernetes(nodes: &[(&str, usize)], inputs: &str) -> String {
    let endpoint = "control_plane_endpoint";
    module(nodes).replace(endpoint, &format!("{inputs}\n{endpoint}")) + PREPARATION
}

pub(crate) fn config(nodes: &[(&str, usize)], inputs: &str) -> String {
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
pub(crate) async fn machines() -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>) {
    let (bench, hosts, simulation) = running(1).await;
    [1, 2, 4].into_iter().for_each(|number| make_fresh(&hosts[number]));
    set_fact(&hosts[3], "has_container_runtime", true.into());
    (bench, hosts, simulation)
}

pub(crate) async fn converge(bench: &Bench, hcl: &str) {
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
async fn existing_runtime_is_named_and_gets_only_the_plugins_that_it_lacks() {
    let (bench, hosts, _) = machines().await;
    hosts[3].put(RUNTIME_CONFIG, 0o644, b"the operator's");
    hosts[3].put(BRIDGE, 0o755, b"the operator's");
    let hcl = config(&[FIRST, ("cp1", 3)], VERSION);
    converge(&bench, &hcl).await;
    let warnings = text(&bench.plan(&hcl).await.diagnostics);
    assert!(warnings.contains("infra3 has a container runtime that Quorate has not"), "{warnings}");
    assert_eq!(read(&hosts[3], RUNTIME_CONFIG), "the operator's");
    assert_eq!(read(&hosts[3], BRIDGE), "the operator's");
    assert!(read(&hosts[3], "/opt/cni/bin/portmap").contains("v1.10.0"));
    assert_eq!(hosts[3].world().text(CONTAINERD), None);
}

#[tokio::test(start_paused = true)]
async fn marker_hands_a_runtime_over_and_takes_it_back() {
    let (bench, hosts, _) = machines().await;
    hosts[3].unit("containerd.service", "active", "enabled", &[]);
    hosts[3].put(RUNTIME_CONFIG, 0o644, b"the operator's");
    let hcl = config(&[("cp0", 3)], VERSION);
    converge(&bench, &hcl).await;
    hosts[3].put(MARKER, 0o644, b"");
    assert_eq!(bench.plan(&hcl).await.disruptions.len(), 1);
    converge(&bench, &hcl).await;
    assert_eq!(read(&hosts[3], "/etc/containerd/.config.toml-TIME"), "the operator's");

    hosts[3].world().files.remove(MARKER);
    converge(&bench, &hcl.replace("2.3.8", "2.4.3")).await;
    assert!(read(&hosts[3], CONTAINERD).contains("v2.3.8"));
}

#[tokio::test(start_paused = true)]
async fn plugin_of_a_cni_is_no_drift_but_a_missing_plugin_or_another_binary_is() {
    let (bench, hosts, _) = machines().await;
    let hcl = config(&[FIRST], VERSION);
    converge(&bench, &hcl).await;
    hosts[1].put(BRIDGE, 0o755, b"the CNI's");
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
    let hcl = hcl.replace("1.10.0", "1.11.0");
    converge(&bench, &hcl).await;
    assert_eq!(read(&hosts[1], BRIDGE), "the CNI's");
    assert!(read(&hosts[1], "/opt/cni/bin/portmap").contains("v1.11.0"));

    hosts[1].world().files.remove(BRIDGE);
    assert_eq!(bench.apply(&hcl).await.disruptions.len(), 0);
    assert!(read(&hosts[1], BRIDGE).contains("v1.11.0"));
    hosts[1].put(CONTAINERD, 0o755, b"another");
    assert_eq!(bench.apply(&hcl).await.disruptions.len(), 1);
    assert!(read(&hosts[1], CONTAINERD).contains("v2.3.8"));
}

#[tokio::test(start_paused = true)]
async fn sandbox_image_follows_the_repository_and_keeps_its_tag() {
    let (bench, hosts, _) = machines().await;
    let inputs =
        format!("{VERSION}\ncluster_configuration = {{ imageRepository = \"a.example/k\" }}");
    let hcl = config(&[FIRST], &inputs)
        .replace("  = data.host.node\n      containerd", "= module.kubernetes.hosts\ncontainerd");
    converge(&bench, &hcl).await;
    assert!(read(&hosts[1], RUNTIME_CONFIG).contains(r#"sandbox = "a.example/k/pause:3.10.1""#));
    let later = "{ for name, host in module.kubernetes.hosts : name => \
                 merge(host, { sandbox_image = \"a.example/k/pause:4\" }) }";
    let hcl = hcl.replace("module.kubernetes.hosts", later);
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn proxy_precedes_the_packages_and_its_password_is_sealed() {
    let (bench, hosts, _) = machines().await;
    hosts[1].world().unmet.insert(Requirement::Tools("iptables".into()), "missing");
    let with_proxy = |url: &str| {
        let proxy = format!("proxy = {{ https_proxy = {url:?} }}\nrunc_version");
        config(&[FIRST], VERSION).replace("runc_version", &proxy)
    };
    bench.apply(&with_proxy("http://ada:hush@proxy:3128")).await;
    hosts[1].world().unmet.clear();
    let done: Vec<String> = hosts[1].world().done.iter().map(ToString::to_string).collect();
    let position = |text: &str| done.iter().position(|step| step.contains(text)).unwrap();
    assert!(position(PROXY_FILE) < position("install iptables"), "{done:#?}");
    assert!(read(&hosts[1], PROXY_FILE).contains("HTTPS_PROXY=http://ada:hush@proxy:3128\n"));
    assert!(!format!("{:?}", bench.lock().state()).contains("hush"));

    for hcl in [with_proxy("http://ada:other@proxy:3128"), config(&[FIRST], VERSION)] {
        assert_eq!(bench.apply(&hcl).await.disruptions.len(), 1);
        assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
    }
    assert!(!read(&hosts[1], "/usr/local/lib/systemd/system/containerd.service").contains("proxy"));
}

#[tokio::test(start_paused = true)]
async fn interrupted_installation_of_the_runtime_is_resumed() {
    let hcl = config(&[FIRST], VERSION);
    let target = "module.preparation.container_runtime.this".parse().unwrap();
    let options = PlanOptions { extent: Extent::Only(vec![target]), ..PlanOptions::default() };
    for step in 0.. {
        let (bench, hosts, _) = machines().await;
        hosts[1].fault(step, HostFault::Drop);
        let (_, outcome) = bench.attempt(&hcl, options.clone(), true).await.unwrap();
        if outcome.unwrap().is_complete() {
            assert!(step > 5);
            break;
        }
        converge(&bench, &hcl).await;
        assert!(read(&hosts[1], CONTAINERD).contains("v2.3.8"));
    }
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
            assert_refused(&bench, &hcl, "#hand-a-runtime-over-to-quorate").await;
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
        ("kubelet_configuration", "{ logging = { verbosty = 2 } }", "verbosty"),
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
    // This would refuse a new node, but must not block a restore.
    set_dns_servers(&hosts[4], &["127.0.0.1"]);
    let moved = hcl(&ALL[3..4], "") + &kubernetes(&[("cp0", 4)], VERSION);
    restore(&bench, &moved, &["infra0"]).await;
    assert_eq!(read(&hosts[4], CA_KEY), read(&hosts[1], CA_KEY));
    assert_eq!(bench.plan(&moved).await.changes, [""; 0]);

    let pending = moved.replace("runc_version", "packages = [\"jq\"]\nrunc_version");
    restore(&bench, &pending, &[]).await;
    assert!(!hosts[4].world().packages.contains_key("jq"));
    assert_eq!(bench.plan(&pending).await.changes.len(), 1);
}
