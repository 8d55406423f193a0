//! Proves the summary's "Revert the commit": each kind of change for which `review/rollback.rs`
//! says so is applied and reverted, and must leave the earlier cluster.

use std::collections::{BTreeMap, BTreeSet};

use quorate_providers::kubeadm::api::kube_proxy::ProxyConfig;

use crate::readme_cluster::*;
use crate::running::SimulatedCluster;

const ETCD_VERSION: &str = r#""3.6.17""#;
const ETCD_INPUT: &str = "key_algorithm ";
const MACHINES: &str = r#"cp2 = "10.0.0.8""#;

/// The files that differ after any change: data, backups, new keys and certificates, and the list
/// of those that they have replaced.
const VOLATILE: [&str; 13] = [
    "/var/lib/quorate-etcd/",
    "/var/backups/",
    "/var/lib/kubelet/pki/",
    "/etc/kubernetes/pki/apiserver",
    "/etc/kubernetes/pki/front-proxy-client",
    "/etc/kubernetes/admin.conf",
    "/etc/kubernetes/super-admin.conf",
    "/etc/kubernetes/controller-manager.conf",
    "/etc/kubernetes/scheduler.conf",
    "/etc/kubernetes/kubelet.conf",
    "/etc/etcd/member.",
    "/etc/etcd/revoked.crl",
    "/run/",
];

/// Returns true for a line that only records how a cluster came about. Quorate restarts a static
/// pod by changing an annotation, and a unit by changing a comment. etcd reads its initial cluster
/// only when it joins.
fn is_history(line: &str) -> bool {
    let starts = ["annotations:", "quorate", "# Restarted to", "ETCD_INITIAL_CLUSTER"];
    starts.iter().any(|start| line.starts_with(start))
}

/// What makes a cluster the same as before.
#[derive(Debug, PartialEq)]
struct Cluster {
    voters: Vec<String>,
    /// The taints of each node.
    nodes: BTreeMap<String, serde_json::Value>,
    kube_proxy: Option<ProxyConfig>,
    /// The lines of each file, by host and path.
    files: BTreeMap<(usize, String), Vec<String>>,
}

impl Cluster {
    fn of(simulated: &SimulatedCluster) -> Cluster {
        let mut files = BTreeMap::new();
        for (index, host) in simulated.fakes[..3].iter().enumerate() {
            for (path, file) in &host.world().files {
                if !VOLATILE.iter().any(|start| path.starts_with(start)) {
                    let content = String::from_utf8_lossy(&file.content);
                    let lines = content.lines().map(str::trim).filter(|line| !is_history(line));
                    files.insert((index, path.clone()), lines.map(str::to_owned).collect());
                }
            }
        }
        let mut voters = simulated.simulation.voters();
        voters.sort();
        let mut taints = simulated.simulation.workload(|workload| workload.taints.clone());
        let mut nodes = BTreeMap::new();
        for name in simulated.simulation.node_names() {
            let own = taints.remove(&name).unwrap_or_default();
            nodes.insert(name, own);
        }
        let kube_proxy = simulated.simulation.kube_proxies(|proxies| proxies.config());
        Cluster { voters, nodes, kube_proxy, files }
    }

    /// Lists the files that differ, each with the first line that does.
    fn differences(&self, other: &Cluster) -> Vec<String> {
        let mut differences = Vec::new();
        for name in BTreeSet::from_iter(self.files.keys().chain(other.files.keys())) {
            match (self.files.get(name), other.files.get(name)) {
                (Some(own), Some(others)) if own == others => {}
                (Some(own), Some(others)) => {
                    let mut pairs = own.iter().zip(others);
                    let first = pairs.find(|(line, other_line)| line != other_line);
                    differences.push(format!("{name:?}: {first:?}"));
                }
                _ => differences.push(format!("{name:?}")),
            }
        }
        differences
    }
}

/// Applies and reverts each of the `changes` to the cluster that has the edits of `base`.
async fn assert_reverts(base: &[Edit], changes: &[&[Edit]]) {
    let cluster = SimulatedCluster::of_readme(base).await;
    let original = hcl(base);
    for change in changes {
        let before = Cluster::of(&cluster);
        let mut changed = original.clone();
        for (old, new) in *change {
            assert!(changed.contains(old), "{old}");
            changed = changed.replace(old, new);
        }
        let summary = cluster.summary(&changed).await;
        assert_eq!(summary["rollback"]["kind"], "revert", "{change:?}: {}", summary["rollback"]);
        assert!(!summary["access"].to_string().contains("unexplained"), "{change:?}: {summary:#}");
        cluster.apply(&changed).await;
        assert_ne!(Cluster::of(&cluster), before, "{change:?} changes nothing");

        cluster.apply(&original).await;
        let after = Cluster::of(&cluster);
        assert_eq!((&after.voters, &after.nodes), (&before.voters, &before.nodes), "{change:?}");
        assert_eq!(after.kube_proxy, before.kube_proxy, "{change:?}");
        assert_eq!(after.differences(&before), [""; 0], "{change:?}");
        assert!(cluster.planned(&original).await.is_no_op(), "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn first_step_of_a_rotation_of_the_kubernetes_keys() {
    const FIRST: &str = "certificate_authorities = [\"kubernetes-ca\", \"new\"]\nencryption_keys";
    assert_reverts(&[], &[&[("encryption_keys", FIRST)]]).await;
}

#[tokio::test(start_paused = true)]
async fn settings_and_versions_of_etcd() {
    let changes: [&[Edit]; 9] = [
        &[(ETCD_INPUT, "extra_args = { log-level = \"warn\" }\nkey_algorithm ")],
        &[(ETCD_INPUT, "extra_envs = { GOGC = 50 }\nkey_algorithm ")],
        &[("IOWeight = 10000", "IOWeight = 5000")],
        &[(ETCD_VERSION, r#""3.6.14""#)],
        &[(ETCD_VERSION, r#""3.7.4""#)],
        &[(ETCD_VERSION, r#""3.5.36""#)],
        &[(ETCD_INPUT, "clients = [\"10.0.0.0/16\"]\nkey_algorithm ")],
        &[(r#""daily", keep = 7"#, r#""hourly", keep = 24"#)],
        &[(r#"{ schedule = "daily", keep = 7 }"#, "null")],
    ];
    assert_reverts(&[], &changes).await;
}

#[tokio::test(start_paused = true)]
async fn first_two_steps_of_a_ca_rotation() {
    let with = |cas: &'static str| (ETCD_INPUT, cas);
    let first = with("certificate_authorities = [\"etcd-ca\", \"next\"]\nkey_algorithm ");
    assert_reverts(&[], &[&[first]]).await;
    assert_reverts(&[first], &[&[(r#""etcd-ca", "next""#, r#""next", "etcd-ca""#)]]).await;
}

#[tokio::test(start_paused = true)]
async fn settings_of_kubernetes_its_runtime_and_a_soak_period() {
    let changes: [&[Edit]; 6] = [
        &[OIDC],
        &[("{ tlsCipherSuites", "{ maxPods = 50, tlsCipherSuites")],
        &[("omitStages: [RequestReceived]", "omitStages: []")],
        &[
            (r#""2.3.8""#, r#""2.3.9""#),
            (r#""1.6.1""#, r#""1.6.2""#),
            (r#""1.10.0""#, r#""1.10.1""#),
        ],
        &[SOAK],
        &[SECOND_KEY],
    ];
    assert_reverts(&[], &changes).await;
    let cluster = SimulatedCluster::of_readme(&[]).await;
    cluster.apply(&hcl(&[SOAK])).await;
    let soaking = Cluster::of(&cluster);
    let rolled_back = hcl(&[]);
    assert_eq!(cluster.summary(&rolled_back).await["rollback"]["kind"], "revert");
    cluster.apply(&rolled_back).await;
    cluster.apply(&hcl(&[SOAK])).await;
    assert_eq!(Cluster::of(&cluster).differences(&soaking), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn registries() {
    let mirror = r#"registries = { "docker.io" = { mirrors = ["https://a.example"] } }
        runc_version "#;
    let declared = ("runc_version ", mirror);
    assert_reverts(&[], &[&[declared]]).await;
    assert_reverts(&[declared], &[&[("a.example", "b.example")]]).await;
}

#[tokio::test(start_paused = true)]
async fn declared_settings_of_kube_proxy() {
    let input = r#"kube_proxy_configuration = { mode = "iptables", metricsBindAddress = "[::]:9" }
        encryption_keys "#;
    let changes: [&[Edit]; 2] = [&[(r#""iptables","#, r#""nftables","#)], &[("[::]:9", "[::]:8")]];
    assert_reverts(&[("encryption_keys ", input)], &changes).await;
}

#[tokio::test(start_paused = true)]
async fn firewall_for_vxlan() {
    let (on, off) = ("vxlan_firewall     = true", "vxlan_firewall     = false");
    assert_reverts(&[], &[&[(on, off)]]).await;
    assert_reverts(&[(on, off)], &[&[(off, on)]]).await;
}

#[tokio::test(start_paused = true)]
async fn taints_unless_one_that_evicts_is_removed() {
    let untainted = "taints = []";
    let changes: [&[Edit]; 2] =
        [&[(untainted, r#"taints = ["a=b:NoSchedule"]"#)], &[(untainted, "taints = null")]];
    assert_reverts(&[], &changes).await;

    let evicting = (untainted, r#"taints = ["a=b:NoExecute"]"#);
    let cluster = SimulatedCluster::of_readme(&[evicting]).await;
    let rollback = &cluster.summary(&hcl(&[])).await["rollback"];
    assert_eq!(rollback["kind"], "manual");
    let how = "A running node cannot get a=b:NoExecute back. Remove the node, and add it again";
    assert_eq!(rollback["description"], serde_json::json!([how]));
}

#[tokio::test(start_paused = true)]
async fn later_steps_of_a_key_rotation() {
    let changes: [&[Edit]; 2] =
        [&[(SECOND_KEY.1, SECOND_KEY_FIRST.1)], &[(SECOND_KEY.1, SECOND_KEY.0)]];
    assert_reverts(&[SECOND_KEY], &changes).await;
}

#[tokio::test(start_paused = true)]
async fn machines_that_come_and_go() {
    let changes: [&[Edit]; 3] =
        [&[WORKER], &[(MACHINES, r#"cp2 = "10.0.0.8", cp3 = "10.0.0.9""#)], &[REPLACED]];
    assert_reverts(&[], &changes).await;
    assert_reverts(&[WORKER], &[&[(WORKER.1, WORKER.0)]]).await;
    let four = (MACHINES, r#"cp2 = "10.0.0.8", cp3 = "10.0.0.9""#);
    assert_reverts(&[four], &[&[(four.1, four.0)]]).await;
}

#[tokio::test(start_paused = true)]
async fn no_other_change_is_promised_a_revert() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    for (edit, kind) in [
        (NEXT_MINOR, "impossible"),
        ((r#"= "1.36.8""#, r#"= "1.36.9""#), "impossible"),
        (("verbs: [patch]", "verbs: [get, patch]"), "manual"),
        ((r#""2.3.8""#, r#""2.4.3""#), "unknown"),
        (("/var/lib/quorate-etcd", "/var/lib/other-etcd"), "unknown"),
    ] {
        let summary = cluster.summary(&hcl(&[edit])).await;
        assert_eq!(summary["rollback"]["kind"], kind, "{edit:?}: {summary:#}");
    }
    cluster.fakes[0].world().files.remove("/etc/quorate-api-proxy/joined.cfg");
    assert_eq!(cluster.summary(&hcl(&[])).await["rollback"]["kind"], "not_needed");
}
