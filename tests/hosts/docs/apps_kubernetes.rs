//! Apps without a disruption budget during reboots and an upgrade, and a worker in repair.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value as Json, json};

use super::reader::assert_contains;
use super::running_apply::{Apply, unwrapped};
use super::shared_cluster::{Layout, SharedCluster};
use crate::{judge, lab};

const WORKER_HOST: &str = "h4";
/// The nodes of the slow apps. With more, the test would only wait for more starts.
const NODES: [&str; 2] = ["cp2", "worker0"];
/// One has a pod on each of those nodes, and the other has both pods on the first.
const SLOW_APPS: [&str; 2] = ["spread", "packed"];
const START_SECONDS: u32 = 90;

fn apply_object(object: &Json) {
    judge::kubectl(&format!("-n apps apply --validate=false -f - <<'END'\n{object}\nEND"));
}

fn on_nodes(nodes: &[&str]) -> Json {
    let hostname = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": nodes });
    json!({ "nodeSelectorTerms": [{ "matchExpressions": [hostname] }] })
}

/// Returns a Deployment whose pods take as long to start as the ConfigMap `start` says. They ignore
/// SIGTERM, so an evicted one stays in the list for its grace period.
fn deployment(name: &str, replicas: u32) -> Json {
    let container = json!({
        "name": "web",
        "image": "lab.test/busybox:1",
        "command": ["sh", "-c", "sleep $SECONDS_TO_START; exec httpd -f"],
        "envFrom": [{ "configMapRef": { "name": "start" } }],
        "readinessProbe": { "tcpSocket": { "port": 80 }, "periodSeconds": 2, "timeoutSeconds": 5 },
    });
    let affinity = json!({ "requiredDuringSchedulingIgnoredDuringExecution": on_nodes(&NODES) });
    let pod = json!({
        "containers": [container],
        "affinity": { "nodeAffinity": affinity },
        "tolerations": [{ "key": "node-role.kubernetes.io/control-plane", "operator": "Exists" }],
        "terminationGracePeriodSeconds": 15,
    });
    let labels = json!({ "app": name });
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": { "name": name },
        "spec": {
            "replicas": replicas,
            "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels }, "spec": pod },
        },
    })
}

fn set_start(seconds: u32) {
    let data = json!({ "SECONDS_TO_START": seconds.to_string() });
    let metadata = json!({ "name": "start" });
    apply_object(
        &json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data }),
    );
}

fn until_deployed(name: &str) {
    judge::kubectl(&format!("-n apps rollout status deployment/{name} --timeout=300s"));
}

/// Runs a row in the namespace `apps`, in which pods start at once.
fn in_namespace(row: impl FnOnce()) {
    judge::kubectl("delete namespace apps --ignore-not-found; kubectl create namespace apps");
    set_start(0);
    row();
    judge::kubectl("delete namespace apps --wait=false");
}

fn deploy_slow_apps() {
    let [first, second] = NODES;
    let steps = [(second, "packed", 2), (second, "spread", 1), (first, "spread", 2)];
    for (avoided, name, replicas) in steps {
        judge::kubectl(&format!("cordon {avoided}"));
        apply_object(&deployment(name, replicas));
        until_deployed(name);
        judge::kubectl(&format!("uncordon {avoided}"));
    }
    set_start(START_SECONDS);
}

fn unix_time(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn time_in(field: &Json) -> Option<u64> {
    Some(unix_time(humantime::parse_rfc3339(field.as_str()?).unwrap()))
}

/// The seconds in which each pod was ready, by its app, its name and the first of those seconds.
/// They come from the times in the pods, so they do not depend on how often the API answers.
#[derive(Debug, Default)]
struct Readiness(BTreeMap<(String, String, u64), RangeInclusive<u64>>);

impl Readiness {
    fn read_pods(&mut self) {
        let now = unix_time(SystemTime::now());
        let list =
            judge::try_kubectl("--request-timeout=5s get --raw /api/v1/namespaces/apps/pods");
        let Ok(list) = list else { return };
        let list: Json = serde_json::from_str(&list).unwrap();
        for pod in list["items"].as_array().unwrap() {
            self.add(pod, now);
        }
    }

    fn add(&mut self, pod: &Json, now: u64) {
        let metadata = &pod["metadata"];
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        let is_ready = |it: &&Json| it["type"] == "Ready" && it["status"] == "True";
        let Some(ready) = conditions.find(is_ready) else { return };
        let since = time_in(&ready["lastTransitionTime"]).unwrap();
        // A Service drops a pod at its eviction.
        let until = match time_in(&metadata["deletionTimestamp"]) {
            Some(end) => end - metadata["deletionGracePeriodSeconds"].as_u64().unwrap(),
            None => now,
        };
        let text = |field: &Json| field.as_str().unwrap().to_owned();
        let key = (text(&metadata["labels"]["app"]), text(&metadata["name"]), since);
        self.0.insert(key, since..=until);
    }

    fn has_ready_pod(&self, app: &str, second: u64) -> bool {
        self.0.iter().any(|((of, ..), seconds)| of == app && seconds.contains(&second))
    }
}

/// Asserts that each slow app has a ready pod in every second of a `procedure` that moves them all.
fn assert_slow_apps_stay_up(procedure: impl FnOnce()) {
    deploy_slow_apps();
    let mut readiness = Readiness::default();
    let begin = unix_time(SystemTime::now());
    readiness.read_pods();
    let first_pods: Vec<String> = readiness.0.keys().map(|(_, name, _)| name.clone()).collect();
    std::thread::scope(|scope| {
        // A panic of the procedure drops the sender too, and so ends the thread.
        let (_running, ended) = mpsc::channel::<()>();
        let readiness = &mut readiness;
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_secs(2)) == Err(RecvTimeoutError::Timeout) {
                readiness.read_pods();
            }
        });
        procedure();
    });
    let end = unix_time(SystemTime::now());
    readiness.read_pods();

    let left = judge::kubectl("-n apps get pods -o name");
    assert!(first_pods.iter().all(|name| !left.contains(name)), "{first_pods:?} in {left}");
    for app in SLOW_APPS {
        let down = (begin..=end).filter(|second| !readiness.has_ready_pod(app, *second)).count();
        println!("{app} had no ready pod in {down} of {} seconds", end - begin + 1);
        assert_eq!(down, 0, "{app}: {readiness:#?}");
    }
}

fn reboot(cluster: &SharedCluster, names: &[&str]) -> String {
    let run = cluster.workspace.run(&[&["reboot", "-auto-approve"], names].concat()).expect_exit(0);
    println!("{}", run.out);
    unwrapped(&run.out)
}

fn slow_apps_survive_a_reboot(cluster: &mut SharedCluster) {
    let workspace = &cluster.workspace;
    in_namespace(|| {
        assert_slow_apps_stay_up(|| {
            let run =
                workspace.run(&["reboot", "-auto-approve", NODES[0], NODES[1]]).expect_exit(0);
            println!("{}", run.out);
            let output = unwrapped(&run.out);
            assert_contains(&output, "None for the apps that exist now");
            assert_contains(&output, "Deployment apps/packed has only 1 of 2 pods ready");
        });
    });
}

fn slow_apps_survive_an_upgrade(cluster: &mut SharedCluster) {
    let version = format!("kubernetes_version = {:?}", lab::env("LAB_KUBERNETES"));
    cluster.reader.configure("kubernetes", &version);
    let workspace = &cluster.workspace;
    in_namespace(|| {
        assert_slow_apps_stay_up(|| {
            let run = workspace.run(&["apply", "-auto-approve"]).expect_exit(0);
            println!("{}", run.out);
            assert_contains(&unwrapped(&run.out), "None for the apps that exist now");
        });
    });
}

fn deploy_app_with_a_local_volume() {
    lab::on(WORKER_HOST, "mkdir -p /srv/disk");
    let (modes, size) = (json!(["ReadWriteOnce"]), json!({ "storage": "1Mi" }));
    let volume = json!({
        "accessModes": modes,
        "capacity": size,
        "local": { "path": "/srv/disk" },
        "nodeAffinity": { "required": on_nodes(&["worker0"]) },
    });
    let claim = json!({ "accessModes": modes, "resources": { "requests": size } });
    for (kind, spec) in [("PersistentVolume", volume), ("PersistentVolumeClaim", claim)] {
        let metadata = json!({ "name": "disk" });
        apply_object(
            &json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec }),
        );
    }
    let mut db = deployment("db", 1);
    db["spec"]["template"]["spec"]["volumes"] =
        json!([{ "name": "disk", "persistentVolumeClaim": { "claimName": "disk" } }]);
    apply_object(&db);
    until_deployed("db");
}

fn local_volume_is_named_and_its_pod_awaited(cluster: &mut SharedCluster) {
    in_namespace(|| {
        deploy_app_with_a_local_volume();
        let output = reboot(cluster, &["worker0"]);
        assert_contains(&output, "because of a local volume: Deployment apps/db");
        assert_contains(&output, "the pods that can only run on worker0 are ready");

        let path = cluster.workspace.work().join("main.hcl");
        let original = fs::read_to_string(&path).unwrap();
        cluster.reader.configure("kubernetes", "workers = {}");
        let plan = cluster.workspace.run(&["plan"]);
        fs::write(path, original).unwrap();
        let plan = unwrapped(&plan.expect_exit(0).out);
        assert_contains(&plan, "the local volumes disk (apps/disk) on worker0");
        assert_contains(&plan, "can only run on a node that leaves: Deployment apps/db");
    });
    judge::kubectl("delete persistentvolume disk --wait=false");
}

fn worker_in_repair_fails_no_maintenance(cluster: &mut SharedCluster) {
    judge::kubectl("drain worker0 --ignore-daemonsets --delete-emptydir-data");
    lab::lab(&["off", WORKER_HOST]);
    assert_contains(&Apply::begin(cluster).expect_exit(0), "Worker is in repair");
    for command in [&["defrag", "-auto-approve"][..], &["plan", "-detailed-exitcode"]] {
        cluster.workspace.run(command).expect_exit(0);
    }
    let output = reboot(cluster, &[]);
    assert_contains(&output, "worker0 is in repair");
    assert_contains(&output, "of 3 members is complete");
    for command in ["boot", "ready"] {
        lab::lab(&[command, WORKER_HOST]);
    }
    judge::kubectl("uncordon worker0");
}

#[test]
#[ignore = "needs the lab"]
fn apps_stay_up_unless_the_plan_says_otherwise() {
    SharedCluster::run_rows(
        &Layout { version: lab::kubernetes_before_upgrade(), has_worker: true },
        &[
            ("local volume", local_volume_is_named_and_its_pod_awaited),
            ("slow reboot", slow_apps_survive_a_reboot),
            ("repair", worker_in_repair_fails_no_maintenance),
            ("slow upgrade", slow_apps_survive_an_upgrade),
        ],
    );
}
