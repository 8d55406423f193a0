//! Pools of workers, and the labels and the kubelet settings of single nodes.

use serde_json::json;

use super::{Cluster, NONE, assert_fails, without};
use crate::control_plane::read;

const FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";
const WORKER0: &str = r#"worker0 = "10.0.1.3""#;
const WORKER1: &str = r#"worker1 = "10.0.1.4""#;

/// Returns the cluster in which these `inputs` stand in place of `workers`.
fn with_inputs(inputs: &str) -> String {
    let workers = format!("workers                = {{ {WORKER0}, {WORKER1} }}");
    let hcl = without(&[]);
    assert!(hcl.contains(&workers));
    hcl.replace(&workers, inputs)
}

/// Returns the cluster in which worker1 is in a pool with these `fields`, and has other `inputs`.
fn pooled(fields: &str, inputs: &str) -> String {
    with_inputs(&format!(
        "workers = {{ {WORKER0} }}
         pools = {{ gpu = {{ workers = {{ {WORKER1} }}, {fields} }} }}
         {inputs}"
    ))
}

#[tokio::test(start_paused = true)]
async fn move_to_a_pool_and_its_limits_change_no_host() {
    let cluster = Cluster::running().await;
    for fields in ["", r#"max_unavailable = "25%", drain_timeout = "10m""#, "max_unavailable = 2"] {
        let hcl = pooled(fields, "");
        let planned = cluster.bench.apply(&hcl).await;
        assert_eq!(planned.changes.len(), 1, "{:?}", planned.changes);
        assert_eq!(planned.steps, NONE);
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    }
    assert_eq!(cluster.bench.apply(&without(&[])).await.steps, NONE);
}

#[tokio::test(start_paused = true)]
async fn node_wins_over_its_pool_which_wins_over_its_role() {
    let hcl = pooled(
        r#"taints = ["pool:NoSchedule"], kubelet_flags = { v = 2 }"#,
        r#"node_registration = {
             workers = { taints = ["role:NoSchedule"], kubelet_flags = { v = 1 } }
             worker1 = { kubelet_flags = { v = 3 } }
           }"#,
    );
    let cluster = Cluster::create(&hcl).await;
    for (name, taint, flag) in [("worker0", "role", "--v=1"), ("worker1", "pool", "--v=3")] {
        let taints = cluster.simulation.workload(|workload| workload.taints[name].clone());
        assert_eq!(taints, json!([{ "key": taint, "effect": "NoSchedule" }]));
        assert!(read(&cluster.host(name), FLAGS).contains(flag), "{name}");
    }
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn invalid_pool_and_unsafe_move_are_refused() {
    let cluster = Cluster::running().await;
    let twice = format!(
        "workers = {{ {WORKER0}, {WORKER1} }}\npools = {{ a = {{ workers = {{ {WORKER1} }} }} }}"
    );
    for (hcl, error) in [
        (with_inputs("pools = [1]"), "Each pool needs `workers`"),
        (with_inputs("pools = { a = {} }"), "Each pool needs `workers`"),
        (with_inputs(r#"pools = { a = { workers = ["10.0.1.3"] } }"#), "Each pool needs `workers`"),
        (with_inputs("pools = { Web = { workers = {} } }"), "The name of a pool"),
        (with_inputs(r#"pools = { a = { workers = { w = "10.0.1.3:22" } } }"#), "without a user"),
        (with_inputs(r#"pools = { a = { workers = { cp0 = "10.0.1.1" } } }"#), "listed twice"),
        (with_inputs(&twice), "listed twice"),
        (pooled("taint = []", ""), "only these fields"),
        (pooled("max_unavailable = 0", ""), "neither a whole number"),
        (pooled("drain_timeout = 600", ""), "is not a duration"),
        (pooled(r#"taints = ["a:NoExecute"]"#, ""), "would delete the pods on worker1"),
        (pooled("kubelet_flags = { v = 2 }", ""), "Cannot change the kubelet flags"),
    ] {
        assert_fails(cluster.apply(&hcl).await, &[error]);
    }
}
