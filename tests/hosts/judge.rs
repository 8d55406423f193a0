//! Judges a Kubernetes cluster by the workload in `tests/lab/workload.yaml`.
//!
//! A cluster **keeps serving** if no request to the workload's Service or to the API fails when it
//! is retried for ten seconds.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/workload");

/// How long a client retries a request.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// How long an API server keeps sending requests to a member that has lost power: the keepalive
/// timeout of its etcd client. (k8s.io/apiserver: storagebackend/factory/etcd3.go)
const ETCD_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Deploys the workload, and waits for it. All later requests use the `admin.conf` that this host
/// has now.
pub fn deploy(host: &str) {
    run(&["deploy", host]);
}

/// Waits until all nodes are ready, and the replicas are ready and on different nodes.
pub fn settle() {
    run(&["settle"]);
}

/// Asserts that a new pod is scheduled, resolves the Service and reads the Secret.
pub fn assert_new_pod_works() {
    run(&["check"]);
}

/// Asserts that the nodes and the replicas become ready, that no node is cordoned, and that a new
/// pod works.
pub fn assert_healthy() {
    assert_new_pod_works();
    let cordoned = kubectl("get nodes --field-selector=spec.unschedulable=true -o name");
    assert_eq!(cordoned, "", "nodes are still cordoned");
    settle();
}

/// Asserts that the cluster keeps serving during a procedure, and that a new pod works after it.
pub fn keeps_serving<T>(procedure: impl FnOnce() -> T) -> T {
    let watch = Watch::begin();
    let result = procedure();
    watch.end().assert_kept_serving();
    assert_new_pod_works();
    result
}

/// Like [`keeps_serving`], for a procedure during which the API is down.
pub fn service_keeps_serving<T>(procedure: impl FnOnce() -> T) -> T {
    let watch = Watch::begin();
    let result = procedure();
    watch.end().assert_service_kept_serving();
    assert_new_pod_works();
    result
}

/// Runs `kubectl WORDS` in a shell, through the endpoint, and asserts that it succeeds.
pub fn kubectl(words: &str) -> String {
    try_kubectl(words).unwrap_or_else(|error| panic!("kubectl {words}: {error}"))
}

/// Asserts that whoever may edit a namespace cannot mount a node's files, until it has the label
/// that the docs show.
pub fn assert_tenant_cannot_become_root() {
    const VOLUME: &str = r#"{"spec":{"volumes":[{"name":"a","hostPath":{"path":"/etc"}}]}}"#;
    let as_tenant = |words: &str| try_kubectl(&format!("-n tenant --as=tenant {words}"));
    let start = || as_tenant(&format!("run a --image=a --dry-run=server --overrides='{VOLUME}'"));
    let label = "label namespace tenant pod-security.kubernetes.io/enforce=privileged";
    kubectl("create namespace tenant");
    kubectl("-n tenant create rolebinding tenant --clusterrole=edit --user=tenant");
    let is_refused = || start().is_err_and(|error| error.contains("violates PodSecurity"));
    crate::kubernetes::until("Pod Security refuses the pod", is_refused);
    assert!(as_tenant(label).unwrap_err().contains("forbidden"));
    kubectl(label);
    crate::kubernetes::until("the label allows the pod", || start().is_ok());
    kubectl("delete namespace tenant");
}

/// Like [`kubectl`], but returns the error output of a failure.
pub fn try_kubectl(words: &str) -> Result<String, String> {
    let script = format!("kubectl() {{ \"$0\" kubectl \"$@\"; }}; kubectl {words}");
    let output = Command::new("bash").args(["-ec", &script, SCRIPT]).output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(String::from_utf8(output.stdout).unwrap())
}

fn run(args: &[&str]) {
    let started = Instant::now();
    let output = Command::new(SCRIPT).args(args).output().unwrap();
    println!("{:6.2} s  workload {}", started.elapsed().as_secs_f64(), args.join(" "));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A client of the Service and of the API. It also ends on drop, which closes its input.
pub struct Watch {
    client: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Watch {
    /// Starts the requests. The API must be up, to list the nodes.
    pub fn begin() -> Watch {
        let mut command = Command::new(SCRIPT);
        command.arg("watch").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut client = command.spawn().unwrap();
        let mut output = BufReader::new(client.stdout.take().unwrap()).lines();
        assert_eq!(output.next().unwrap().unwrap(), "watching");
        Watch { client, output }
    }

    /// Ends the requests, and prints and returns the longest gaps.
    pub fn end(mut self) -> Gaps {
        drop(self.client.stdin.take());
        assert!(self.client.wait().unwrap().success());
        let report = self.output.next().unwrap().unwrap();
        let report: serde_json::Value = serde_json::from_str(&report).unwrap();
        let longest = |target: &str| Duration::from_secs_f64(report[target].as_f64().unwrap());
        let gaps = Gaps { service: longest("service"), api: longest("api") };
        println!("LONGEST GAP: Service {:.1?}, API {:.1?}", gaps.service, gaps.api);
        gaps
    }
}

/// The longest times from the first try of a request to its answer.
#[derive(Debug)]
pub struct Gaps {
    /// For the workload's page, through the Service.
    pub service: Duration,
    /// For the workload's Secret, through the control plane endpoint.
    pub api: Duration,
}

impl Gaps {
    /// Asserts that both the Service and the API answered each request in time.
    pub fn assert_kept_serving(&self) {
        self.assert_service_kept_serving();
        assert!(self.api <= RETRY_TIME, "the API stopped serving: {self:?}");
    }

    /// Like [`Gaps::assert_kept_serving`], if an etcd member has lost power meanwhile.
    pub fn assert_kept_serving_after_power_cut(&self) {
        self.assert_service_kept_serving();
        let limit = ETCD_KEEPALIVE_TIMEOUT + RETRY_TIME;
        assert!(self.api <= limit, "the API stopped serving: {self:?}");
    }

    /// Asserts that the Service answered each request in time.
    pub fn assert_service_kept_serving(&self) {
        assert!(self.service <= RETRY_TIME, "the Service stopped serving: {self:?}");
    }
}
