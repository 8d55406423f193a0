//! The input `vxlan_firewall` of the README's cluster. The lab tests what its rules drop.

use quorate_engine::value::Value;
use serde_json::json;

use super::api_proxy::with_nodes;
use super::shared::{address, config};
use super::{Cluster, NONE, assert_fails};
use crate::control_plane::read;
use crate::nodes::set_fact;

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const RULES: &str = "/etc/quorate-vxlan.nft";
const UNIT: &str = "quorate-vxlan.service";

fn without_firewall(hcl: &str) -> String {
    assert!(hcl.contains("vxlan_firewall     = true"));
    hcl.replace("vxlan_firewall     = true", "")
}

impl Cluster {
    /// Asserts that a machine got its own rules before it became a node.
    #[track_caller]
    fn assert_filtered_from_the_start(&self, name: &str) {
        let host = self.host(name);
        assert!(read(&host, RULES).contains(&format!("ip daddr {} ", address(name))));
        let done: Vec<String> = host.world().done.iter().map(ToString::to_string).collect();
        let position = |is_step: &dyn Fn(&str) -> bool| {
            done.iter().position(|step| is_step(step)).unwrap_or_else(|| panic!("{done:#?}"))
        };
        let installed = position(&|step| step.contains("install nftables"));
        let started = position(&|step| step.contains("start") && step.contains(UNIT));
        let set_up =
            position(&|step| step.contains("kubeadm init") || step.contains("kubeadm join"));
        assert!([installed, started, set_up].is_sorted(), "{name}: {done:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_node_gets_its_rules_before_it_joins() {
    let cluster = Cluster::empty();
    cluster.apply(&with_nodes(&["cp0", "cp1"])).await.unwrap();
    for name in ["cp0", "cp1", "cp4"] {
        cluster.assert_filtered_from_the_start(name);
    }
    assert!(cluster.host("cp5").world().text(RULES).is_none(), "it is only a member");
}

#[tokio::test(start_paused = true)]
async fn new_node_changes_the_rules_of_no_other() {
    let cluster = Cluster::shared().await;
    let mut changes = cluster.bench.plan(&config(&["cp0", "cp1", "cp2", "cp3"])).await.changes;
    changes.retain(|change| change.contains("vxlan_firewall"));
    assert!(!changes.is_empty());
    assert!(changes.iter().all(|change| change.contains("cp3")), "{changes:#?}");
}

#[tokio::test(start_paused = true)]
async fn rebuilt_cluster_gets_the_rules_too() {
    let cluster = Cluster::shared().await;
    let rebuilt = ["cp3", "cp4", "cp5"];
    for name in THREE {
        cluster.power_off(name);
    }
    cluster.rebuild_shared(&config(&rebuilt), &THREE).await.unwrap();
    for name in rebuilt {
        cluster.assert_filtered_from_the_start(name);
    }
}

#[tokio::test(start_paused = true)]
async fn address_that_the_rules_would_drop_is_refused_for_a_new_node() {
    let cluster = Cluster::empty();
    let hcl = config(&THREE);
    for public in ["203.0.113.12", "172.32.0.12", "fd00::12"] {
        let hcl = hcl.replace(&address("cp2"), public);
        assert_fails(cluster.warnings(&hcl).await, &[&format!("traffic of cp2 ({public}).")]);
    }
    let flag = r#"cp1 = { kubelet_flags = { node-ip = "10.9.0.11" } }, nodes = { taints"#;
    let with_flag = hcl.replace("nodes = { taints", flag);
    assert_fails(cluster.warnings(&with_flag).await, &["its `node-ip` is 10.9.0.11"]);

    // A worker behind NAT.
    let hcl = with_nodes(&["cp0"]);
    set_fact(&cluster.host("cp4"), "addresses", Value::tuple([Value::from("10.9.0.14")]));
    assert_fails(cluster.warnings(&hcl).await, &["10.0.0.14, which none of its interfaces has"]);
    cluster.warnings(&without_firewall(&hcl)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn running_cluster_gets_the_rules_unless_a_node_uses_another_address() {
    let cluster = Cluster::shared().await;
    let hcl = config(&THREE);
    cluster.apply(&without_firewall(&hcl)).await.unwrap();
    assert!(cluster.host("cp0").world().text(RULES).is_none());

    let registered = json!([{ "type": "InternalIP", "address": "203.0.113.11" }]);
    cluster.simulation.kubernetes(|api| api.forged.push(("cp1", "/status/addresses", registered)));
    let expected = "cp1 is declared with 10.0.0.11, but uses 203.0.113.11";
    assert_fails(cluster.warnings(&hcl).await, &[expected]);

    cluster.simulation.kubernetes(|api| api.forged.clear());
    cluster.apply(&hcl).await.unwrap();
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    assert!(cluster.host("cp0").world().text(RULES).is_some());
    cluster.assert_kept_serving();
}
