//! Pools of workers, and the labels and the kubelet settings of single nodes.

use std::time::Duration;

use quorate_engine::world::{EndedRun, Ending, Reply, Requirement, Runs, StartRequirement};
use quorate_simulator::API_SERVER;
use serde_json::{Value as Json, json};

use super::kills::Kill;
use super::upgrades::{NEW, NODES, OLD};
use super::{Cluster, NONE, assert_fails, without};
use crate::control_plane::read;
use crate::fixture::Fixture;
use crate::latency::Latency;
use crate::nodes::{finding, status};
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
pub(super) fn pooled(fields: &str, inputs: &str) -> String {
    with_inputs(&format!(
        "workers = {{ {WORKER0} }}
         pools = {{ gpu = {{ workers = {{ {WORKER1} }}, {fields} }} }}
         {inputs}"
    ))
}

/// Returns the cluster at a `version`, in which the pool holds worker1 at another one.
fn held(version: &str, kubelet: &str) -> String {
    let of_pool = format!("kubelet_version = {kubelet:?}");
    pooled(&of_pool, &format!("kubernetes_version = {version:?}"))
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
        (with_inputs("pools = [1]"), "must be a map from pool name"),
        (with_inputs("pools = { a = {}, b = { workers = {} } }"), "In pools.a: a pool needs"),
        (with_inputs(r#"pools = { a = { workers = ["10.0.1.3"] } }"#), "In pools.a: a pool needs"),
        (with_inputs("pools = { Web = { workers = {} } }"), "In pools.Web: the name of a pool"),
        (
            with_inputs(r#"pools = { a = { workers = { w = "10.0.1.3:22" } } }"#),
            "pools.a.workers.w:",
        ),
        (
            with_inputs(r#"pools = { a = { workers = { cp0 = "10.0.1.1" } } }"#),
            "Listed twice: cp0.",
        ),
        (with_inputs(&twice), "Listed twice: worker1."),
        (pooled("taint = []", ""), "In pools.gpu.taint: a pool can have only"),
        (pooled(r#"labels = ["a"]"#, ""), "In pools.gpu.labels: this must be a map"),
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
        (pooled("kubelet_configuration = { logging = { verbosty = 1 } }", ""), "\"verbosity\"?"),
        (pooled("kubelet_configuration = { authorization = null }", ""), "needs a value"),
        (
            pooled(r#"kubelet_configuration = { cgroupDriver = "cgroupfs" }"#, ""),
            "its own `cgroupDriver`",
        ),
        (pooled(r#"kubelet_version = "1.34.1""#, ""), "requires kubernetes_version"),
        (held("1.34.1", "1.34"), "In pools.gpu.kubelet_version: this must be an exact release"),
        (held("1.34.1", "1.34.2"), "newer than the cluster's"),
        (held("1.34.1", "1.30.9"), "no kubelet before 1.31"),
        (pooled("max_unavailable = 0", ""), "neither a whole number"),
        (pooled("drain_timeout = 600", ""), "is not a duration"),
        (pooled(r#"taints = ["a:NoExecute"]"#, ""), "would delete the pods on worker1"),
        (pooled("kubelet_flags = { v = 2 }", ""), "Cannot change the kubelet flags"),
    ] {
        assert_fails(cluster.apply(&hcl).await, &[error]);
    }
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
        let kill = Kill { round_trip, delay: Duration::ZERO };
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

#[tokio::test(start_paused = true)]
async fn null_takes_a_shared_kubelet_setting_from_a_pool_even_through_an_upgrade() {
    let with = |version: &str, fields: &str| {
        let shared = "kubelet_configuration = { maxPods = 90 }";
        pooled(fields, &format!("kubernetes_version = {version:?}\n{shared}"))
    };
    let cluster = Cluster::create(&with(OLD, "")).await;
    for version in [OLD, NEW] {
        let hcl = with(version, "kubelet_configuration = { maxPods = null }");
        cluster.apply(&hcl).await.unwrap();
        assert_eq!(cluster.max_pods(), [Some(90), Some(90), Some(90), None]);
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    }
    cluster.apply(&with(NEW, "")).await.unwrap();
    assert_eq!(cluster.max_pods(), [Some(90); 4]);
}

#[tokio::test(start_paused = true)]
async fn status_knows_the_pool_of_each_worker() {
    let cluster = Cluster::create(&pooled("", "")).await;
    let pools = [("worker1".to_owned(), "gpu".to_owned())];
    assert_eq!(status(&cluster.bench).await.kubernetes[0].pools, pools.into());
}

/// Applies, and returns the turns of worker1.
async fn turns_of_pool(cluster: &Cluster, hcl: &str) -> Vec<String> {
    let planned = cluster.bench.apply(hcl).await;
    assert!(planned.is_complete, "{}", text(&planned.diagnostics));
    assert_eq!(cluster.bench.plan(hcl).await.changes, NONE);
    cluster.assert_undisturbed();
    super::descriptions(planned.disruptions.iter().filter(|turn| turn.name == "worker1"))
}

#[tokio::test(start_paused = true)]
async fn pool_stays_behind_for_two_upgrades_and_is_drained_once() {
    let cluster = Cluster::create(&held(OLD, OLD)).await;
    cluster.simulation.workload(|workload| workload.add_pod("web", "worker1", Some("ReplicaSet")));
    for version in [NEW, "1.36.0"] {
        cluster.simulation.forget_snapshots();
        assert_eq!(turns_of_pool(&cluster, &held(version, OLD)).await, NONE);
        assert!(cluster.has_binary("worker0", "kubelet", version));
        assert!(cluster.has_binary("worker1", "kubelet", OLD));
    }

    // Its settings still change, with the kubeadm of the cluster.
    let with_settings = |hcl: String| {
        hcl.replace(
            "kubernetes_version = \"1.36",
            "kubelet_configuration = { maxPods = 50 }\nkubernetes_version = \"1.36",
        )
    };
    let turns = turns_of_pool(&cluster, &with_settings(held("1.36.0", OLD))).await;
    assert_eq!(turns, ["worker1 restarts kubelet"]);
    assert!(cluster.has_binary("worker1", "kubeadm", "1.36.0"));
    assert!(cluster.has_binary("worker1", "kubelet", OLD));

    let released = with_settings(pooled("", r#"kubernetes_version = "1.36.0""#));
    let [turn] = &turns_of_pool(&cluster, &released).await[..] else { panic!("not one turn") };
    assert!(turn.contains("is drained") && turn.ends_with("upgrades its kubelet to 1.36.0"));
    assert!(cluster.has_binary("worker1", "kubelet", "1.36.0"));
}

#[tokio::test(start_paused = true)]
async fn new_worker_gets_the_kubelet_of_its_pool_and_the_kubeadm_of_the_cluster() {
    let cluster = Cluster::create(&held(NEW, OLD)).await;
    assert!(cluster.has_binary("worker1", "kubelet", OLD));
    assert!(cluster.has_binary("worker1", "kubeadm", NEW));
    assert_eq!(cluster.bench.plan(&held(NEW, OLD)).await.changes, NONE);

    cluster.host("worker1").put("/usr/local/bin/kubelet", 0o755, b"kubelet v1.34.1\nother build");
    assert_eq!(turns_of_pool(&cluster, &held(NEW, OLD)).await, ["worker1 restarts kubelet"]);
}

#[tokio::test(start_paused = true)]
async fn pool_goes_back_with_a_drain_and_without_its_checkpoints() {
    let checkpoint = "/var/lib/kubelet/cpu_manager_state";
    let cluster = Cluster::create(&held("1.35.1", "1.35.1")).await;
    for release in [NEW, OLD] {
        cluster.host("worker1").put(checkpoint, 0o600, b"of a later release");
        let turns = turns_of_pool(&cluster, &held("1.35.1", release)).await;
        let [turn] = &turns[..] else { panic!("{turns:?}") };
        assert!(turn.contains("is drained") && turn.contains("downgrades its kubelet"), "{turn}");
        assert!(cluster.has_binary("worker1", "kubelet", release));
        assert_eq!(cluster.host("worker1").world().text(checkpoint), None);
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_move_of_a_pool_is_finished_or_taken_back() {
    for (from, to) in [(OLD, NEW), (NEW, OLD)] {
        let Cluster { bench, fakes, simulation } = Cluster::create(&held(NEW, from)).await;
        let fixture = Fixture::of(&bench, fakes, simulation);
        for round_trip in 0.. {
            let (mut bench, fakes, simulation) = fixture.copy();
            bench.latency = Latency { pause: Duration::from_secs(2), seed: Some(1) };
            let cluster = Cluster { bench, fakes, simulation };
            let kill = Kill { round_trip, delay: Duration::ZERO };
            if cluster.kill(kill, cluster.apply(&held(NEW, to))).await.is_none() {
                break;
            }
            let wanted = if round_trip % 2 == 0 { from } else { to };
            turns_of_pool(&cluster, &held(NEW, wanted)).await;
            assert!(cluster.has_binary("worker1", "kubelet", wanted), "{round_trip}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn status_quotes_the_kubelet_that_has_exited_during_its_join() {
    let cluster = Cluster::running().await;
    let worker = cluster.host("worker1");
    worker.world().files.remove("/etc/kubernetes/kubelet.conf");
    worker.world().files.remove("/var/lib/kubelet/pki/kubelet-client-current.pem");
    worker.put(CONFIG, 0o600, b"maxPods: broken\n");
    let starts = Requirement::Start(StartRequirement::KubeletStarts(API_SERVER.to_owned()));
    worker.world().unmet.insert(starts, "the kubelet's kubeconfig is missing");
    let error = r#"E0108 17:20:40.1 1 run.go:72] "command failed" err="invalid flag --a""#;
    let last = EndedRun { ending: Ending::Status(1), ago: Duration::ZERO, log: vec![error.into()] };
    let runs = Reply::Runs(Box::new(Runs { last: Some(last), ..Runs::default() }));
    cluster.simulation.kubernetes(|kubernetes| kubernetes.replies.push(("worker1", "Runs", runs)));

    let report = status(&cluster.bench).await;
    let reported = finding(&report, "node_not_ready");
    assert!(reported.contains("invalid flag --a"), "{reported}");
    assert_eq!(finding(&report, "kubelet_cannot_run"), "");
}
