//! Tests that the keys of a control plane are captured, kept and given to new nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::registry;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::kubeadm::{CLUSTER, recovery};
use quorate_simulator::API_SERVER;
use quorate_transport::fake::{Fake, HostFault};

use crate::cluster::facts;
use crate::members::{ALL, hcl, running};
use crate::restore_command::Session;
use crate::{Bench, sweep};

const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
const ENCRYPTION: &str = "/etc/kubernetes/encryption.yaml";
const TWO: [(&str, usize); 2] = [("cp0", 1), ("cp1", 2)];

/// Returns the module with these nodes, each on the host with that number.
pub(crate) fn module(nodes: &[(&str, usize)]) -> String {
    let nodes: String = nodes.iter().map(|(name, host)| format!("{name} = {host}, ")).collect();
    format!(
        r#"
        data "host" "node" {{
          for_each  = {{ {nodes} }}
          name      = "infra${{each.value}}"
          transport = "fake"
          address   = "infra${{each.value}}"
        }}
        module "kubernetes" {{
          source                 = "builtin:control-plane"
          etcd                   = module.etcd
          nodes                  = {{ for name, host in {{ {nodes} }} : name => "10.0.1.${{host}}" }}
          hosts                  = data.host.node
          control_plane_endpoint = "10.0.0.100:6443"
        }}"#
    )
}

fn config(nodes: &[(&str, usize)]) -> String {
    hcl(&ALL[..1], "") + &module(nodes)
}

async fn converge(bench: &Bench, nodes: &[(&str, usize)]) -> String {
    let steps = bench.apply(&config(nodes)).await.steps.join("\n");
    assert_eq!(bench.plan(&config(nodes)).await.changes, [""; 0]);
    steps
}

async fn refusal(bench: &Bench, nodes: &[(&str, usize)]) -> String {
    bench.attempt(&config(nodes), PlanOptions::default(), false).await.err().unwrap()
}

/// Returns a cluster with the nodes [`TWO`], whose encryption key `old` is captured.
async fn created() -> (Bench, Vec<Arc<Fake>>) {
    let (bench, hosts, _) = running(1).await;
    converge(&bench, &TWO).await;
    hosts[1..3].iter().for_each(|host| encrypt(host, "old"));
    converge(&bench, &TWO).await;
    (bench, hosts)
}

/// Gives a node an encryption configuration as the Kubernetes documentation does: in its manifest.
pub(crate) fn encrypt(host: &Fake, key: &str) {
    encrypt_at(host, ENCRYPTION, key);
}

pub(crate) fn encrypt_at(host: &Fake, path: &str, key: &str) {
    let text = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n\
         resources: [providers: [aescbc: {{keys: [{{name: {key}, secret: hidden}}]}}]]"
    );
    host.put(path, 0o600, text.as_bytes());
    if !read(host, API_SERVER).contains("--encryption-provider-config") {
        add_flag(host, &format!("--encryption-provider-config={path}"));
    }
}

/// Adds a flag to the manifest of a node's API server.
pub(crate) fn add_flag(host: &Fake, flag: &str) {
    let command = "    - kube-apiserver\n";
    let manifest = read(host, API_SERVER).replace(command, &format!("{command}    - {flag}\n"));
    host.put(API_SERVER, 0o600, manifest.as_bytes());
}

pub(crate) fn read(host: &Fake, path: &str) -> String {
    host.world().text(path).unwrap().to_owned()
}

fn reinstall(host: &Fake) {
    host.world().files.retain(|path, _| !path.starts_with("/etc/kubernetes/"));
}

fn is_kept(bench: &Bench, key: &str) -> bool {
    let objects = bench.lock().state().values_of(CLUSTER, &registry());
    recovery::check_kept(&objects, &BTreeSet::from([format!("aescbc:{key}")])).is_ok()
}

#[tokio::test(start_paused = true)]
async fn keys_are_captured_once_the_nodes_agree_and_are_never_dropped() {
    let (bench, hosts) = created().await;
    encrypt(&hosts[1], "new");
    let warnings = crate::text(&bench.apply(&config(&TWO)).await.diagnostics);
    assert!(warnings.contains("cp0 and cp1 differ in") && !is_kept(&bench, "new"), "{warnings}");
    let three = [TWO[0], TWO[1], ("cp2", 3)];
    assert!(refusal(&bench, &three).await.contains("cp2 cannot join"));

    encrypt(&hosts[2], "new");
    converge(&bench, &three).await;
    assert!(is_kept(&bench, "old") && is_kept(&bench, "new"));
    assert!(!read(&hosts[3], ENCRYPTION).contains("old"));
    let state = quorate_engine::state::render(bench.lock().state()).unwrap();
    let state = String::from_utf8(state).unwrap();
    assert!(!state.contains("hidden") && !state.contains("PRIVATE KEY"), "{state}");

    hosts[1..4].iter().for_each(|host| drop(host.world().files.remove(CA_KEY)));
    let planned = bench.plan(&config(&three)).await;
    assert!(planned.changes.is_empty() && crate::text(&planned.diagnostics).contains(CA_KEY));
}

#[tokio::test(start_paused = true)]
async fn first_node_is_replaced_with_the_current_keys() {
    for (name, host) in [("cp0", 1), ("cp0", 3), ("cp2", 3)] {
        let (bench, hosts) = created().await;
        encrypt(&hosts[2], "new");
        reinstall(&hosts[1]);
        hosts[1].world().fault = (host != 1).then_some((0, HostFault::Unreachable));
        let steps = converge(&bench, &[(name, host), TWO[1]]).await;
        // On its own machine, a node keeps its Node object, and so its labels and taints.
        assert_eq!(steps.contains("delete node/cp0"), host != 1, "{steps}");
        assert!(!steps.contains("init --config"), "{steps}");
        assert_eq!(read(&hosts[host], CA_KEY), read(&hosts[2], CA_KEY));
        assert!(read(&hosts[host], ENCRYPTION).contains("new"));
    }
}

#[tokio::test(start_paused = true)]
async fn lost_control_plane_is_rebuilt_despite_a_failure_at_any_step() {
    let (bench, hosts) = created().await;
    let key = read(&hosts[1], CA_KEY);
    hosts[1..3].iter().for_each(|host| encrypt(host, "new"));
    converge(&bench, &TWO).await;
    hosts[1..3].iter().for_each(|host| host.fault(0, HostFault::Unreachable));
    let nodes = [("cp0", 3), ("cp1", 4)];
    let mut reached = 0;
    for step in sweep::steps(5) {
        hosts[3..].iter().for_each(|host| reinstall(host));
        hosts[3].world().done.clear();
        hosts[3].fault(step, HostFault::Drop);
        let (_, outcome) = bench.try_run(&config(&nodes), Goal::Converge, true).await;
        hosts[3].world().fault = None;
        converge(&bench, &nodes).await;
        for host in &hosts[3..] {
            let text = read(host, ENCRYPTION);
            assert!(text.find("new").unwrap() < text.find("old").unwrap(), "{text}");
            assert_eq!(read(host, CA_KEY), key);
        }
        if outcome.unwrap().is_complete() {
            break;
        }
        reached = step;
    }
    assert!(reached >= 10, "too few runs have failed");
}

/// The state must say where an interrupted run has written, or those files block the next run.
#[tokio::test(start_paused = true)]
async fn move_from_lost_hosts_is_resumed_after_a_failure_at_any_step() {
    for step in sweep::steps(5) {
        let (bench, hosts) = created().await;
        let key = read(&hosts[1], CA_KEY);
        hosts[1..3].iter().for_each(|host| host.fault(0, HostFault::Unreachable));
        let nodes = [("cp0", 3), ("cp1", 4)];
        hosts[3].fault(step, HostFault::Drop);
        let (_, outcome) = bench.try_run(&config(&nodes), Goal::Converge, true).await;
        if outcome.unwrap().is_complete() {
            return assert!(step > 10, "too few runs have failed");
        }
        converge(&bench, &nodes).await;
        assert_eq!(read(&hosts[3], CA_KEY), key);
        assert_eq!(read(&hosts[4], CA_KEY), key);
    }
}

#[tokio::test(start_paused = true)]
async fn host_that_kubeadm_sets_up_after_the_plan_keeps_its_keys() {
    // `kubeadm init` writes the CA first, and the kubelet's kubeconfig later.
    for file in ["/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/kubelet.conf"] {
        for nodes in [&[("cp0", 3)][..], &[TWO[0], TWO[1], ("cp2", 3)]] {
            let (bench, hosts) = created().await;
            if nodes.len() == 1 {
                hosts[1..3].iter().for_each(|host| host.fault(0, HostFault::Unreachable));
            }
            let pending = bench.make_plan(&config(nodes), &PlanOptions::default()).await.unwrap();
            [file, CA_KEY].iter().for_each(|path| hosts[3].put(path, 0o600, b"theirs"));
            assert!(!bench.apply_plan(pending).await.unwrap().1.is_complete(), "{file}");
            assert_eq!([file, CA_KEY].map(|path| read(&hosts[3], path)), ["theirs"; 2]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unsuitable_hosts_are_refused() {
    let (bench, hosts) = created().await;
    hosts[3].put("/etc/kubernetes/pki/ca.crt", 0o644, b"another CA");
    hosts[3].put(API_SERVER, 0o600, b"--etcd-servers=https://127.0.0.1:2379");
    hosts[4].world().facts = Some(facts("infra4").with_parts(|name, value| match name {
        "kubeadm_version" => "1.35.0".into(),
        _ => value.clone(),
    }));
    for (host, why) in [(3, "Node belongs to another cluster"), (4, "has kubeadm 1.35.0")] {
        for nodes in [&[("cp0", host)][..], &[("cp0", host), TWO[1]]] {
            // A single node rebuilds the control plane, which is refused while the old one runs.
            for old in &hosts[1..3] {
                old.world().fault = (nodes.len() == 1).then_some((0, HostFault::Unreachable));
            }
            let refused = refusal(&bench, nodes).await;
            assert!(refused.contains(why), "{refused}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn restore_rebuilds_everything_at_new_addresses_unless_a_key_is_missing() {
    let (bench, hosts, simulation) = running(1).await;
    converge(&bench, &TWO).await;
    let key = read(&hosts[1], CA_KEY);
    hosts[..3].iter().for_each(|host| host.fault(0, HostFault::Unreachable));
    simulation.kill("infra0");
    let moved = hcl(&ALL[3..4], "") + &module(&[("cp0", 4)]);
    for (file, is_kept) in [("encrypted.db", false), ("150-keys.db", true)] {
        let path = format!("../operations/src/backup/snapshot_file/testdata/{file}").into();
        let snapshot = Some(Snapshot { path, ..bench.snapshot(1) });
        let powered_off = ["infra0".to_owned()].into();
        let request =
            |_: &ClusterToRestore| Request { snapshot, powered_off, ..Request::default() };
        let mut session = Session::default();
        let is_complete = bench.run_restore(&moved, request, &mut session).await;
        let text = crate::text(&session.diagnostics);
        assert_eq!([is_complete, session.is_approved], [is_kept; 2], "{text}");
        assert_eq!(text.contains("aescbc:current"), !is_kept, "{text}");
    }
    assert_eq!(read(&hosts[4], CA_KEY), key);
    assert_eq!(bench.plan(&moved).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn running_nodes_are_replaced_while_one_of_them_stays() {
    let (bench, hosts) = created().await;
    assert!(refusal(&bench, &[("cp2", 3)]).await.contains("Cannot replace all"));
    converge(&bench, &[("cp0", 3), TWO[1]]).await;
    converge(&bench, &[("cp0", 3), ("cp2", 4)]).await;
    assert!(hosts[1..3].iter().all(|host| host.world().text(CA_KEY).is_none()));
}

#[tokio::test(start_paused = true)]
async fn unsupported_kubeadm_is_refused_by_the_plan() {
    let (bench, hosts, _) = running(1).await;
    hosts[1].world().facts = Some(facts("infra1").with_parts(|name, value| match name {
        "kubeadm_version" => "1.28.9".into(),
        _ => value.clone(),
    }));
    let refused = refusal(&bench, &TWO[..1]).await;
    assert!(refused.contains("1.28.9 is not supported"), "{refused}");
}
