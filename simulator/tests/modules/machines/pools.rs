//! Pools of workers, and the labels and the kubelet settings of single nodes.

use serde_json::{Value as Json, json};

use super::kills::Kill;
use super::upgrades::{NEW, NODES, OLD};
use super::{Cluster, NONE, assert_fails, without};
use crate::control_plane::read;
use crate::text;

const FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";
const CONFIG: &str = "/var/lib/kubelet/config.yaml";
const PATCH: &str = "/etc/kubernetes/quorate-patches/kubeletconfiguration+merge.json";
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

impl Cluster {
    pub(super) fn labels(&self, name: &str) -> Json {
        let mut labels = None;
        self.simulation.kubernetes(|kubernetes| labels = kubernetes.labels.get(name).cloned());
        labels.unwrap_or_default().into()
    }

    /// Does what `kubectl label` does. `None` removes the label.
    fn label(&self, name: &str, key: &str, value: Option<&str>) {
        self.simulation.kubernetes(|kubernetes| {
            let labels = kubernetes.labels.entry(name.to_owned()).or_default();
            match value {
                Some(value) => labels.insert(key.to_owned(), value.into()),
                None => labels.remove(key),
            };
        });
    }

    fn taint_keys(&self, name: &str) -> Vec<String> {
        let taints = self.simulation.workload(|workload| workload.taints.get(name).cloned());
        let taints = taints.unwrap_or(json!([]));
        taints.as_array().unwrap().iter().map(|it| it["key"].as_str().unwrap().into()).collect()
    }

    fn max_pods(&self) -> [Option<u32>; 4] {
        NODES.map(|name| {
            let config = read(&self.host(name), CONFIG);
            config.lines().find_map(|line| line.strip_prefix("maxPods: ")?.parse().ok())
        })
    }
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
        (pooled(r#"labels = ["a"]"#, ""), "must be maps"),
        (pooled(r#"labels = { "a b" = "c" }"#, ""), "is not the key of a label"),
        (pooled(r#"labels = { a = "b c" }"#, ""), "the value of the label a"),
        (pooled(r#"labels = { "kubernetes.io/os" = "a" }"#, ""), "the kubelet sets"),
        (
            pooled(r#"labels = { "node-role.kubernetes.io/control-plane" = "" }"#, ""),
            "kubeadm gives",
        ),
        (
            pooled(r#"kubelet_flags = { node-labels = "node-role.kubernetes.io/worker=" }"#, ""),
            "to `labels`",
        ),
        (pooled("kubelet_configuration = { maxPod = 1 }", ""), "maxPods"),
        (
            pooled(r#"kubelet_configuration = { cgroupDriver = "cgroupfs" }"#, ""),
            "its own `cgroupDriver`",
        ),
        (pooled("max_unavailable = 0", ""), "neither a whole number"),
        (pooled("drain_timeout = 600", ""), "is not a duration"),
        (pooled(r#"taints = ["a:NoExecute"]"#, ""), "would delete the pods on worker1"),
        (pooled("kubelet_flags = { v = 2 }", ""), "Cannot change the kubelet flags"),
    ] {
        assert_fails(cluster.apply(&hcl).await, &[error]);
    }
    // Only the worker's own kubeadm knows the inner fields, so the plan leaves that worker out.
    let misspelled = pooled("kubelet_configuration = { logging = { verbosty = 1 } }", "");
    let planned = cluster.bench.plan(&misspelled).await;
    assert!(!planned.is_complete && planned.steps.is_empty(), "{:?}", planned.steps);
    let warnings = text(&planned.diagnostics);
    assert!(warnings.contains("verbosty"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn labels_converge_without_a_restart_and_others_stay() {
    let cluster = Cluster::running().await;
    cluster.label("worker1", "theirs", Some("1"));
    let role = r#"node_registration = {
        workers = { labels = { "node-role.kubernetes.io/worker" = "", tier = "any", rack = "a" } }
        worker1 = { labels = { rack = null } }
    }"#;
    let hcl = pooled(r#"labels = { tier = "gpu" }"#, role);
    assert_eq!(cluster.bench.apply(&hcl).await.disruptions, []);
    let labeled = json!({ "node-role.kubernetes.io/worker": "", "tier": "gpu", "theirs": "1" });
    assert_eq!(cluster.labels("worker1"), labeled);
    assert_eq!(cluster.labels("worker0")["rack"], "a");
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);

    for value in [None, Some("other")] {
        cluster.label("worker1", "tier", value);
        let planned = cluster.bench.apply(&hcl).await;
        assert_eq!(planned.notes, ["drift in the labels of worker1: restore tier"]);
        assert_eq!(cluster.labels("worker1"), labeled);
    }

    assert_eq!(cluster.bench.apply(&without(&[])).await.disruptions, []);
    assert_eq!(cluster.labels("worker1"), json!({ "theirs": "1" }));
    assert!(!read(&cluster.host("worker1"), FLAGS).contains("register-with-taints"));
}

#[tokio::test(start_paused = true)]
async fn changed_flag_with_labels_reaches_the_node_and_its_next_object() {
    let with = |list: &str| pooled(&format!("kubelet_flags = {{ node-labels = {list:?} }}"), "");
    let cluster = Cluster::create(&with("a=1,b=1")).await;
    assert_eq!(cluster.bench.plan(&with("a=1,b=1")).await.changes, NONE);
    assert_eq!(cluster.bench.apply(&with("a=2")).await.disruptions, []);
    assert_eq!(cluster.labels("worker1"), json!({ "a": "2" }));
    assert!(read(&cluster.host("worker1"), FLAGS).ends_with(" --node-labels=a=2\"\n"));

    cluster.label("worker1", "a", None);
    cluster.apply(&with("a=2")).await.unwrap();
    assert_eq!(cluster.labels("worker1"), json!({ "a": "2" }));
}

#[tokio::test(start_paused = true)]
async fn removed_taint_only_gets_a_note() {
    let cluster = Cluster::running().await;
    let hcl = pooled(r#"taints = ["starting:NoSchedule"]"#, "");
    cluster.apply(&hcl).await.unwrap();
    assert!(!text(&cluster.bench.plan(&hcl).await.diagnostics).contains("lacks"));
    cluster.simulation.workload(|workload| workload.taints.insert("worker1".into(), json!([])));
    let planned = cluster.bench.plan(&hcl).await;
    assert_eq!(planned.changes, NONE);
    assert!(text(&planned.diagnostics).contains("worker1 lacks starting:NoSchedule"));
}

#[tokio::test(start_paused = true)]
async fn new_node_takes_no_pod_until_it_has_its_labels_however_its_join_is_interrupted() {
    let hcl = pooled(r#"labels = { tier = "gpu" }, taints = ["gpu:PreferNoSchedule"]"#, "");
    let mut has_waited = false;
    for round_trip in 0.. {
        let cluster = Cluster::running().await;
        cluster.apply(&without(&["worker1"])).await.unwrap();
        let kill = Kill { round_trip, delay: std::time::Duration::ZERO };
        let was_killed = cluster.kill(kill, cluster.apply(&hcl)).await.is_some();
        let is_registered = cluster.simulation.node_names().contains(&"worker1".to_owned());
        if is_registered && cluster.labels("worker1") == json!({}) {
            assert_eq!(cluster.taint_keys("worker1"), ["gpu", "quorate/unlabeled"]);
            has_waited = true;
        }
        cluster.apply(&hcl).await.unwrap();
        assert_eq!(cluster.labels("worker1"), json!({ "tier": "gpu" }));
        assert_eq!(cluster.taint_keys("worker1"), ["gpu"]);
        if !was_killed {
            break;
        }
    }
    assert!(has_waited);
}

#[tokio::test(start_paused = true)]
async fn node_whose_object_is_gone_registers_with_what_is_declared_now() {
    let cluster = Cluster::running().await;
    let hcl = pooled(r#"labels = { tier = "gpu" }, taints = ["gpu:NoSchedule"]"#, "");
    cluster.apply(&hcl).await.unwrap();
    let flag = "--register-with-taints=gpu:NoSchedule,quorate/unlabeled:NoSchedule";
    assert!(read(&cluster.host("worker1"), FLAGS).contains(flag));

    cluster.simulation.kubernetes(|kubernetes| kubernetes.delete_node("worker1"));
    let registered = json!([{ "key": "quorate/unlabeled", "effect": "NoSchedule" }]);
    cluster.simulation.workload(|workload| workload.taints.insert("worker1".into(), registered));
    cluster.apply(&hcl).await.unwrap();
    assert_eq!(cluster.labels("worker1"), json!({ "tier": "gpu" }));
    assert_eq!(cluster.taint_keys("worker1"), ["gpu"]);
}

/// Returns a cluster in which cp0 and worker1 have kubelet settings of their own.
fn with_own_settings(version: &str, shared: u32) -> String {
    let inputs = format!(
        r#"kubernetes_version    = "{version}"
           kubelet_configuration = {{ maxPods = {shared} }}
           node_registration     = {{
             cp0 = {{ labels = {{ first = "yes" }}, kubelet_configuration = {{ maxPods = 20 }} }}
           }}"#
    );
    pooled("kubelet_configuration = { maxPods = 30 }", &inputs)
}

#[tokio::test(start_paused = true)]
async fn own_kubelet_settings_survive_joins_changes_and_upgrades() {
    let cluster = Cluster::create(&with_own_settings(OLD, 100)).await;
    assert_eq!(cluster.labels("cp0"), json!({ "first": "yes" }));
    assert_eq!(cluster.taint_keys("cp0"), ["node-role.kubernetes.io/control-plane"]);
    assert_eq!(cluster.bench.plan(&with_own_settings(OLD, 100)).await.changes, NONE);
    for (version, shared) in [(OLD, 100), (OLD, 90), (NEW, 90)] {
        let hcl = with_own_settings(version, shared);
        cluster.apply(&hcl).await.unwrap();
        assert_eq!(cluster.max_pods(), [20, shared, shared, 30].map(Some));
        assert_eq!(cluster.simulation.config_maps().kubelet["maxPods"], shared);
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    }
    assert!(cluster.has_binary("worker1", "kubelet", NEW));
}

#[tokio::test(start_paused = true)]
async fn own_kubelet_settings_change_drift_and_roll_back_on_their_node_only() {
    let cluster = Cluster::running().await;
    let worker = cluster.host("worker1");
    let hcl = pooled("kubelet_configuration = { maxPods = 30 }", "");
    let planned = cluster.bench.apply(&hcl).await;
    assert_eq!(super::descriptions(&planned.disruptions), ["worker1 restarts kubelet"]);
    assert_eq!(cluster.max_pods(), [None, None, None, Some(30)]);

    // `kubeadm upgrade node` without the patch does this.
    worker.put(CONFIG, 0o600, read(&cluster.host("worker0"), CONFIG).as_bytes());
    let planned = cluster.bench.apply(&hcl).await;
    assert_eq!(planned.notes, [r#"drift in kubelet on worker1: set maxPods to "30""#]);

    let broken = pooled(r#"kubelet_configuration = { resolvConf = "/broken" }"#, "");
    assert!(cluster.apply(&broken).await.is_err());
    assert_eq!(cluster.max_pods()[3], Some(30));
    assert!(read(&worker, PATCH).contains("maxPods"));

    cluster.apply(&without(&[])).await.unwrap();
    assert_eq!(cluster.max_pods(), [None; 4]);
    assert_eq!(worker.world().text(PATCH), None);
}
