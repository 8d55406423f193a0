//! The input `kube_proxy_configuration`.

use quorate_providers::kube_formats::kube_proxy::Mode::{self, Iptables, Ipvs, Nftables};
use quorate_providers::kube_formats::kube_proxy::ProxySettings;
use quorate_providers::kubeadm::api::kube_proxy::{Configure, ProxyChange, ProxyConfig};
use quorate_simulator::ProxyFault;

use super::upgrades::{NEW, NODES, OLD, at};
use super::{Cluster, NONE, assert_fails, shared, without};
use crate::reconfiguration::assert_contains;

const NFTABLES: &str = r#"mode = "nftables""#;
const IPTABLES: &str = r#"mode = "iptables""#;
const IPVS: &str = r#"mode = "ipvs""#;
const ROLLED_BACK: &str = "The change was rolled back";

fn added_to(hcl: &str, fields: &str) -> String {
    let source = "\"builtin:control-plane\"";
    hcl.replace(source, &format!("{source}\nkube_proxy_configuration = {{ {fields} }}"))
}

fn with(fields: &str) -> String {
    added_to(&without(&[]), fields)
}

fn in_mode(mode: Mode) -> ProxySettings {
    ProxySettings { mode, ..ProxySettings::DEFAULT }
}

impl Cluster {
    /// Asserts that the ConfigMap and the nodes have these settings, and that no change is open.
    #[track_caller]
    fn assert_proxies_have(&self, settings: ProxySettings) {
        let nodes = self.simulation.node_names();
        let proxies = self.simulation.kube_proxies(|proxies| proxies.clone());
        assert_eq!(proxies.config(), Some(ProxyConfig { settings, previous: None }));
        for node in nodes {
            assert_eq!(proxies.running_on(&node), settings, "{node}");
        }
    }

    /// Applies, and returns the nodes on which kube-proxy has restarted.
    async fn restarts_for(&self, hcl: &str) -> Vec<String> {
        let before = self.proxy_restarts().len();
        self.apply(hcl).await.unwrap();
        assert_eq!(self.bench.plan(hcl).await.changes, NONE);
        self.proxy_restarts().split_off(before)
    }

    fn proxy_restarts(&self) -> Vec<String> {
        self.simulation.kube_proxies(|proxies| proxies.restarts.clone())
    }

    fn edit_config_map(&self, settings: ProxySettings, previous: Option<ProxySettings>) {
        let from = self.simulation.kube_proxies(|proxies| proxies.config()).unwrap().settings;
        let edit = Configure { from, to: ProxyConfig { settings, previous } };
        self.simulation.change_kube_proxy(&ProxyChange::Configure(edit)).unwrap();
    }

    fn break_nftables(&self, node: &'static str, fault: ProxyFault) {
        self.simulation.kube_proxies(|proxies| proxies.faults.insert(node, (Nftables, fault)));
    }

    fn restart_by_hand(&self, nodes: &[&str]) {
        for node in nodes {
            self.simulation.kube_proxies(|proxies| proxies.restart(node));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn settings_reach_each_node_and_stay_without_the_input() {
    let cluster = Cluster::running().await;
    let both = with(r#"mode = "nftables", metricsBindAddress = "0.0.0.0:9249""#);
    cluster.bench.assert_same_offline(&both, "mode from iptables to nftables").await;
    assert_eq!(cluster.restarts_for(&both).await, NODES);
    let settings = ProxySettings { mode: Nftables, metrics: "0.0.0.0:9249".parse().unwrap() };
    cluster.assert_proxies_have(settings);
    cluster.bench.assert_no_changes_offline(&both).await;
    let config_map = cluster.simulation.kube_proxies(|proxies| proxies.config_map.clone());
    assert_contains(&config_map.unwrap().to_string(), "clusterCIDR: 10.244.0.0/16");

    for hcl in [with(NFTABLES), without(&[]), both] {
        assert_eq!(cluster.restarts_for(&hcl).await, NONE);
        cluster.assert_proxies_have(settings);
    }
    assert_eq!(cluster.restarts_for(&with(IPTABLES)).await, NODES);
    cluster.assert_proxies_have(ProxySettings { mode: Iptables, ..settings });
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn new_cluster_has_the_mode_before_its_pod_network() {
    let cluster = Cluster::empty();
    let hcl = added_to(&shared::config(&["cp0", "cp1", "cp2"]), NFTABLES);
    cluster.break_nftables("cp2", ProxyFault::Exits);
    assert_fails(cluster.apply(&hcl).await, &["kube-proxy on cp2", ROLLED_BACK]);
    assert!(cluster.simulation.objects(|objects| objects.applied.is_empty()));

    cluster.simulation.kube_proxies(|proxies| proxies.faults.clear());
    assert_eq!(cluster.restarts_for(&hcl).await, ["cp0", "cp1", "cp2"]);
    cluster.assert_proxies_have(in_mode(Nftables));
}

#[tokio::test(start_paused = true)]
async fn failed_mode_is_rolled_back_on_the_nodes_that_have_it() {
    for (fault, why) in [
        (ProxyFault::Exits, "it keeps exiting"),
        (ProxyFault::WritesNoRules, "has not written them"),
    ] {
        let cluster = Cluster::running().await;
        cluster.break_nftables("cp1", fault);
        assert_fails(cluster.apply(&with(NFTABLES)).await, &["on cp1", why, ROLLED_BACK]);
        assert_eq!(cluster.proxy_restarts(), ["cp0", "cp1", "cp0", "cp1"]);
        cluster.assert_proxies_have(ProxySettings::DEFAULT);
        assert_eq!(cluster.bench.plan(&without(&[])).await.changes, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_change_is_finished_or_rolled_back_or_reverted() {
    let interrupted = async || {
        let cluster = Cluster::running().await;
        cluster.edit_config_map(in_mode(Nftables), Some(ProxySettings::DEFAULT));
        cluster.restart_by_hand(&["cp0", "worker1"]);
        cluster
    };
    let cluster = interrupted().await;
    assert_eq!(cluster.restarts_for(&with(NFTABLES)).await, ["cp1", "worker0"]);
    cluster.assert_proxies_have(in_mode(Nftables));

    let cluster = interrupted().await;
    cluster.break_nftables("cp0", ProxyFault::WritesNoRules);
    assert_fails(cluster.apply(&with(NFTABLES)).await, &["on cp0", ROLLED_BACK]);
    cluster.assert_proxies_have(ProxySettings::DEFAULT);

    let cluster = interrupted().await;
    cluster.break_nftables("cp0", ProxyFault::Exits);
    assert_eq!(cluster.restarts_for(&with(IPTABLES)).await, ["cp0", "worker1"]);
    cluster.assert_proxies_have(ProxySettings::DEFAULT);
}

#[tokio::test(start_paused = true)]
async fn failed_rollback_is_finished_by_the_next_apply() {
    let cluster = Cluster::running().await;
    cluster.break_nftables("cp1", ProxyFault::WritesNoRules);
    cluster.simulation.kube_proxies(|proxies| proxies.restarts_left = Some(3));
    assert_fails(cluster.apply(&with(NFTABLES)).await, &["The rollback also failed"]);
    cluster.simulation.kube_proxies(|proxies| proxies.restarts_left = None);
    assert_eq!(cluster.restarts_for(&with(IPTABLES)).await, ["cp1"]);
    cluster.assert_proxies_have(ProxySettings::DEFAULT);
}

#[tokio::test(start_paused = true)]
async fn drift_is_reverted_and_restarts_only_the_nodes_that_have_it() {
    let cluster = Cluster::running().await;
    cluster.apply(&with(NFTABLES)).await.unwrap();
    for restarted in [&[][..], &["worker0"]] {
        cluster.edit_config_map(ProxySettings::DEFAULT, None);
        cluster.restart_by_hand(restarted);
        assert_eq!(cluster.restarts_for(&with(NFTABLES)).await, restarted);
        cluster.assert_proxies_have(in_mode(Nftables));
    }

    cluster.simulation.kube_proxies(|proxies| proxies.config_map = None);
    assert_contains(&cluster.warnings(&with(NFTABLES)).await.unwrap(), "it does not exist");
    assert_fails(cluster.apply(&with(IPTABLES)).await, &["it does not exist"]);
}

#[tokio::test(start_paused = true)]
async fn node_that_is_down_delays_only_itself() {
    let cluster = Cluster::running().await;
    cluster.power_off("worker0");
    // The run reports the unreachable host, whatever else it does.
    let _ = cluster.apply(&with(NFTABLES)).await;
    assert_eq!(cluster.proxy_restarts(), ["cp0", "cp1", "worker1"]);
    cluster.power_on("worker0");
    assert_eq!(cluster.restarts_for(&with(NFTABLES)).await, ["worker0"]);
    cluster.assert_proxies_have(in_mode(Nftables));
}

#[tokio::test(start_paused = true)]
async fn ipvs_is_reached_and_left_only_through_nftables() {
    let cluster = Cluster::running().await;
    for (fields, mode) in [(IPVS, Ipvs), (IPTABLES, Iptables)] {
        assert_fails(cluster.apply(&with(fields)).await, &["cannot change to this mode directly"]);
        cluster.apply(&with(NFTABLES)).await.unwrap();
        cluster.apply(&with(fields)).await.unwrap();
        cluster.assert_proxies_have(in_mode(mode));
    }
    cluster.edit_config_map(in_mode(Ipvs), None);
    assert_contains(&cluster.warnings(&with(IPTABLES)).await.unwrap(), "to this mode directly");
}

#[tokio::test(start_paused = true)]
async fn change_and_upgrade_share_a_plan() {
    let cluster = Cluster::before_upgrade().await;
    cluster.bench.assert_no_changes_offline(&at(OLD)).await;
    cluster.reach(NEW, &added_to(&at(NEW), NFTABLES), &NODES).await;
    cluster.assert_proxies_have(in_mode(Nftables));
}
