//! Breaks a Kubernetes cluster, and checks what `status` and the gate between nodes make of it.

use crate::lab;
use crate::serving_cluster::ServingCluster;
use crate::workspace::{Run, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const CONTROL_PLANES: [&str; 2] = ["h4", "h5"];
const MANIFESTS: &str = "/etc/kubernetes/manifests";

#[test]
#[ignore = "needs the lab"]
fn faults_are_reported_with_their_causes() {
    ServingCluster::run_rows(&[
        ("lost endpoint", lost_endpoint),
        ("stopped kubelet", stopped_kubelet),
        ("rejected probes", rejected_probes),
        ("failing leaders", failing_leaders),
        ("no API server", no_api_server),
        ("500 nodes", five_hundred_nodes),
    ]);
}

/// A fault on some hosts, which is undone even if the row fails.
struct Fault {
    hosts: &'static [&'static str],
    undo: String,
}

impl Fault {
    fn inject(hosts: &'static [&'static str], script: &str, undo: &str) -> Fault {
        let fault = Fault { hosts, undo: undo.to_owned() };
        for host in hosts {
            lab::on(host, script);
        }
        fault
    }

    /// Adds flags to a component on both control plane nodes.
    fn with_flags(component: &str, flags: &[&str]) -> Fault {
        let manifest = format!("{MANIFESTS}/{component}.yaml");
        let lines: String = flags.iter().map(|flag| format!("\\n    - {flag}")).collect();
        let script = format!(
            "cp -p {manifest} /etc/good.yaml && \
             sed 's#^    - {component}$#&{lines}#' {manifest} > /etc/bad.yaml && \
             mv /etc/bad.yaml {manifest}"
        );
        Fault::inject(&CONTROL_PLANES, &script, &format!("mv /etc/good.yaml {manifest}"))
    }
}

impl Drop for Fault {
    fn drop(&mut self) {
        for host in self.hosts {
            lab::succeeds_on(host, &self.undo);
        }
    }
}

/// Returns all output as one line, without the frames of the diagnostics.
fn text(run: &Run) -> String {
    let all = format!("{}\n{}", run.err, run.out).replace('│', " ");
    all.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Repeats `status` until its output is accepted, since Kubernetes takes a while to notice a fault.
fn status_once(cluster: &ServingCluster, is_accepted: impl Fn(&str) -> bool) -> Run {
    let mut last = String::new();
    for _ in 0..40 {
        let run = cluster.workspace.run(&["status", "-detailed-exitcode"]);
        last = text(&run);
        if is_accepted(&last) {
            return run;
        }
        std::thread::sleep(std::time::Duration::from_secs(5));
    }
    panic!("status never had the expected output: {last}");
}

/// Waits until `status` ends with an outage that has this cause.
fn expect_outage(cluster: &ServingCluster, cause: &str) {
    let ends_with_cause = |text: &str| {
        let (_, last) = text.rsplit_once("voting members healthy").unwrap_or_default();
        last.contains("Kubernetes is down: ") && last.contains(cause)
    };
    status_once(cluster, ends_with_cause).expect_exit(3);
}

fn expect_recovery(cluster: &ServingCluster) {
    let is_healthy = |text: &str| {
        let has_finding = text.contains("not ready") || text.contains("is down");
        text.contains("2 of 2 API servers ready, 4 of 4 nodes ready") && !has_finding
    };
    status_once(cluster, is_healthy);
}

fn expect_without_state(destination: &str, code: i32, part: &str) {
    let run = Workspace::empty().run(&["status", "-detailed-exitcode", destination]);
    let text = text(&run.expect_exit(code));
    assert!(text.contains(part) && !text.contains("No etcd member responds"), "{text}");
}

fn lost_endpoint(cluster: &ServingCluster) {
    let rule = "to 10.77.0.1 ipproto tcp dport 6443 unreachable";
    let hosts = &["h4", "h5", "h6", "h7"];
    let fault =
        Fault::inject(hosts, &format!("ip rule add {rule}"), &format!("ip rule del {rule}"));
    let cause = "the endpoint https://10.77.0.1:6443 does not answer";
    expect_outage(cluster, cause);
    // One worker cannot tell an outage from a fault of its own network.
    expect_without_state("root@10.77.0.16", 2, "6443 does not answer from worker0");
    drop(fault);
    expect_recovery(cluster);
}

fn stopped_kubelet(cluster: &ServingCluster) {
    let fault = Fault::inject(&["h7"], "systemctl stop kubelet", "systemctl start kubelet");
    let cause = "kubelet.service is inactive";
    let parts = ["worker1: its kubelet is down", "Ready is Unknown", cause];
    status_once(cluster, |text| parts.iter().all(|part| text.contains(part))).expect_exit(2);
    expect_without_state("root@10.77.0.17", 2, cause);
    expect_without_state("root@10.77.0.14", 2, "worker1: its condition Ready is Unknown");
    drop(fault);
    expect_recovery(cluster);
}

fn rejected_probes(cluster: &ServingCluster) {
    let second = lab::on("h5", "pidof kube-apiserver");
    cluster.set("api_server_args", r#"{ anonymous-auth = "false" }"#);
    let refused = cluster.workspace.run(&APPLY);
    // This mode turns anonymous requests off too, which only the gate notices.
    cluster.set("api_server_args", r#"{ authorization-mode = "AlwaysAllow" }"#);
    let run = cluster.workspace.run(&APPLY);
    cluster.set("api_server_args", "{}");
    assert!(text(&refused.expect_exit(1)).contains("the kubelet kills it"));
    let error = text(&run.expect_exit(3));
    assert!(error.contains("gets status 401") && error.contains("was rolled back"), "{error}");
    assert_eq!(lab::on("h5", "pidof kube-apiserver"), second);
    expect_recovery(cluster);
}

/// <https://github.com/kubernetes/kubeadm/issues/2327>
fn failing_leaders(cluster: &ServingCluster) {
    let flags = ["--allocate-node-cidrs=true", "--cluster-cidr=10.244.0.0/25"];
    let fault = Fault::with_flags("kube-controller-manager", &flags);
    expect_outage(cluster, "mask size of cluster CIDR");
    drop(fault);
    expect_recovery(cluster);
}

fn no_api_server(cluster: &ServingCluster) {
    let fault = Fault::with_flags("kube-apiserver", &["--insecure-port=0"]);
    let cause = "unknown flag: --insecure-port";
    expect_outage(cluster, cause);
    expect_without_state("root@10.77.0.14", 3, cause);
    drop(fault);
    expect_recovery(cluster);
}

fn five_hundred_nodes(cluster: &ServingCluster) {
    let kubectl = "kubectl --kubeconfig=/etc/kubernetes/admin.conf";
    let node =
        r#"{"apiVersion":"v1","kind":"Node","metadata":{"name":"n%g","labels":{"fake":""}}}"#;
    let create = format!("seq -f '{node}' 496 | {kubectl} create --validate=false -f -");
    let delete = format!("{kubectl} delete --raw '/api/v1/nodes?labelSelector=fake'");
    let fault = Fault::inject(&["h4"], &create, &delete);
    let run = status_once(cluster, |text| text.contains("4 of 500 nodes ready")).expect_exit(2);
    // Two of its findings are about the lab's releases, which are out of support.
    assert!(run.out.lines().count() + run.err.lines().count() <= 70, "{}{}", run.out, run.err);
    drop(fault);
    expect_recovery(cluster);
}
