//! What `status` says about DNS, the pod network and `kubectl logs` on the README's cluster.

use quorate_engine::world::Reply;
use quorate_operations::health::checks::Severity;
use serde_json::{Value as Json, json};

use super::shared::config;
use super::{Cluster, NONE, assert_fails, reboot};
use crate::nodes::{finding, status};

const CHECKS: [&str; 5] = [
    "dns_missing",
    "network_add_on_not_ready",
    "pod_network_broken",
    "dns_not_ready",
    "kubelet_unreachable",
];

impl Cluster {
    /// Returns the README's cluster, with CoreDNS on cp0 and cp1.
    async fn with_add_ons() -> Cluster {
        let cluster = Cluster::shared().await;
        cluster.simulation.kubernetes(|api| api.kube_proxy = Some("1.37.3".to_owned()));
        cluster.simulation.objects(|api| api.dns_nodes = vec!["cp0".into(), "cp1".into()]);
        cluster
    }

    /// Makes the API answer the requests whose paths contain `part`.
    fn answer(&self, part: &'static str, status: u16, body: &Json) {
        let reply = Reply::Http { status, body: body.to_string().as_bytes().into() };
        self.simulation.kubernetes(|api| api.replies.insert(0, ("cp0", part, reply)));
    }

    /// Asserts that exactly these checks of pods have a finding, and returns their text.
    async fn pod_findings(&self, expected: &[&str]) -> String {
        let report = status(&self.bench).await;
        let names = report.findings.iter().map(|finding| finding.name);
        let names: Vec<&str> = names.filter(|name| CHECKS.contains(name)).collect();
        assert_eq!(names, expected, "{:#?}", report.findings);
        names.iter().map(|name| finding(&report, name)).collect()
    }

    async fn assert_pod_finding(&self, check: &str, parts: &[&str]) {
        let text = self.pod_findings(&[check]).await;
        for part in parts {
            assert!(text.contains(part), "{part:?} is not in:\n{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_without_dns_fails_unless_another_server_has_taken_over() {
    let cluster = Cluster::with_add_ons().await;
    cluster.pod_findings(&[]).await;
    cluster.answer("deployments/coredns", 200, &json!({ "spec": { "replicas": 2 } }));
    cluster.assert_pod_finding("dns_not_ready", &["describe pod coredns-0"]).await;
    cluster.answer("deployments/coredns", 200, &json!({ "spec": { "replicas": 0 } }));
    cluster.assert_pod_finding("dns_missing", &["has 0 replicas", "--replicas=2"]).await;

    cluster.answer("deployments/coredns", 404, &Json::Null);
    cluster.assert_pod_finding("dns_missing", &["is gone", "phase addon coredns"]).await;
    let findings = status(&cluster.bench).await.findings;
    assert!(findings.iter().any(|finding| finding.severity == Severity::Failure));

    let subset = json!({ "addresses": [{ "ip": "10.244.0.9" }], "ports": [{ "port": 53 }] });
    cluster.answer("/endpoints?", 200, &json!({ "items": [{ "subsets": [subset] }] }));
    cluster.pod_findings(&[]).await;
}

#[tokio::test(start_paused = true)]
async fn failed_query_and_skipped_add_ons_are_no_finding() {
    let cluster = Cluster::with_add_ons().await;
    cluster.answer("deployments/coredns", 500, &Json::Null);
    cluster.pod_findings(&[]).await;

    let cluster = Cluster::empty();
    let skipped = "skip_phases = [\"addon\"]\nencryption_keys";
    cluster.apply(&config(&["cp0"]).replace("encryption_keys", skipped)).await.unwrap();
    cluster.answer("deployments/coredns", 404, &Json::Null);
    cluster.pod_findings(&[]).await;
}

#[tokio::test(start_paused = true)]
async fn node_with_a_broken_pod_network_is_named_with_its_cause() {
    const CHECK: &str = "pod_network_broken";
    for (node, evidence) in [
        ("cp2", "cp2: it cannot connect to CoreDNS on cp0 or cp1, although others can.\nCheck"),
        ("cp1", "cp1: it cannot connect to CoreDNS on cp0, although others can.\nCheck"),
    ] {
        let cluster = Cluster::with_add_ons().await;
        cluster.simulation.objects(|api| api.cut_off.insert(node.to_owned()));
        let restart = format!("spec.nodeName={node}");
        cluster.assert_pod_finding(CHECK, &[evidence, "UDP port 8472", &restart]).await;

        let policy = json!({ "spec": { "podSelector": {}, "policyTypes": ["Ingress"] } });
        cluster.answer("networkpolicies", 200, &json!({ "items": [policy] }));
        cluster.pod_findings(&[]).await;
    }

    let cluster = Cluster::with_add_ons().await;
    cluster.host("cp1").put("/sys/class/net/lo/mtu", 0o644, b"");
    cluster.assert_pod_finding(CHECK, &["cp1: Flannel's network interface is missing"]).await;
    cluster.host("cp1").put("/sys/class/net/flannel.1/mtu", 0o644, b"");
    cluster.host("cp2").put("/proc/sys/net/ipv4/ip_forward", 0o644, b"0\n");
    cluster.assert_pod_finding(CHECK, &["cp2: net.ipv4.ip_forward is 0"]).await;
}

#[tokio::test(start_paused = true)]
async fn kube_proxy_and_the_pods_of_the_network_must_be_ready_on_ready_nodes() {
    const CHECK: &str = "network_add_on_not_ready";
    let cluster = Cluster::with_add_ons().await;
    let owner = json!({ "kind": "DaemonSet", "name": "kube-flannel-ds" });
    let waiting = json!({ "reason": "CrashLoopBackOff", "message": "back-off 5m0s" });
    let pod = json!({
        "metadata": { "namespace": "kube-flannel", "name": "x", "ownerReferences": [owner] },
        "spec": { "nodeName": "cp2", "hostNetwork": true },
        "status": { "containerStatuses": [{ "state": { "waiting": waiting } }] },
    });
    cluster.simulation.objects(|api| api.system_pods.push(pod));
    let cause = "kube-flannel/x on cp2 cannot start: CrashLoopBackOff";
    cluster.assert_pod_finding(CHECK, &[cause, "describe pod x"]).await;
    // That node has its own finding.
    cluster.host("cp2").unit("kubelet.service", "inactive", "enabled", &[]);
    cluster.pod_findings(&[]).await;

    cluster.answer(
        "daemonsets/kube-proxy",
        200,
        &json!({ "status": { "desiredNumberScheduled": 3 } }),
    );
    cluster.assert_pod_finding(CHECK, &["kube-proxy has no pod on cp0, cp1."]).await;
    cluster.answer("daemonsets/kube-proxy", 404, &Json::Null);
    cluster.assert_pod_finding(CHECK, &["kube-proxy is gone", "phase addon kube-proxy"]).await;
}

#[tokio::test(start_paused = true)]
async fn kubelet_that_the_api_server_cannot_use_is_named_with_its_pending_request() {
    const CHECK: &str = "kubelet_unreachable";
    let cluster = Cluster::with_add_ons().await;
    let error =
        |message: &str| json!({ "message": format!("error trying to reach service: {message}") });
    cluster.answer("cp2/proxy", 503, &error("dial tcp 10.0.0.8:10250: connect: no route to host"));
    cluster.assert_pod_finding(CHECK, &["pods on cp2.", "no route to host", "port 10250"]).await;
    cluster.answer("cp2/proxy", 503, &error("x509: certificate signed by unknown authority"));
    cluster.assert_pod_finding(CHECK, &["`kubelet-certificate-authority`"]).await;

    cluster.answer("cp2/proxy", 503, &error("remote error: tls: internal error"));
    let request = |name: &str, user: &str, time: &str| json!({ "metadata": { "name": name, "creationTimestamp": time }, "spec": { "username": user } });
    let items = [
        request("csr-old", "system:node:cp2", "2027-01-01T00:00:00Z"),
        request("csr-new", "system:node:cp2", "2027-01-02T00:00:00Z"),
        request("csr-eve", "eve", "2027-01-03T00:00:00Z"),
    ];
    cluster.answer("certificatesigningrequests", 200, &json!({ "items": items }));
    cluster.assert_pod_finding(CHECK, &["nobody has approved csr-new", "needs an approver"]).await;
}

#[tokio::test(start_paused = true)]
async fn plan_names_the_settings_that_break_kubectl_logs() {
    let cluster = Cluster::shared().await;
    let plain = config(&["cp0", "cp1", "cp2"]);
    let bootstrap = |hcl: &str| {
        hcl.replace("tlsCipherSuites =", "serverTLSBootstrap = true\ntlsCipherSuites =")
    };
    let flag = "kubelet-certificate-authority = \"/etc/kubernetes/pki/ca.crt\"";
    let verifying = plain.replace("audit-log-maxage ", &format!("{flag}\naudit-log-maxage "));
    for (hcl, needs_approver, rejects) in [
        (plain.clone(), false, false),
        (bootstrap(&plain), true, false),
        (verifying.clone(), false, true),
        (bootstrap(&verifying), true, false),
    ] {
        let warnings = cluster.warnings(&hcl).await.unwrap();
        assert_eq!(warnings.contains("nothing there approves"), needs_approver, "{warnings}");
        assert_eq!(warnings.contains("reject a kubelet"), rejects, "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_reserve_a_share_for_etcd_and_the_kubelet() {
    let cluster = Cluster::shared().await;
    let world = cluster.host("cp1").world().clone();
    let settings = world.text("/var/lib/kubelet/config.yaml").unwrap();
    assert!(settings.contains("systemReserved") && settings.contains("kubeReserved"), "{settings}");
}

#[tokio::test(start_paused = true)]
async fn node_that_registers_again_gets_its_pod_network_back_or_the_apply_fails() {
    let hcl = config(&["cp0", "cp1", "cp2"]);
    let cluster = Cluster::with_add_ons().await;
    cluster.simulation.kubernetes(|api| api.delete_node("cp2"));
    cluster.simulation.objects(|api| api.cut_off.insert("cp2".to_owned()));
    cluster.apply(&hcl).await.unwrap();
    cluster.pod_findings(&[]).await;

    cluster.simulation.kubernetes(|api| api.delete_node("cp2"));
    cluster.simulation.objects(|api| api.is_overlay_blocked = true);
    assert_fails(cluster.apply(&hcl).await, &["cannot connect to CoreDNS on cp0"]);
    // The failure holds up no later run.
    cluster.apply(&hcl).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn node_that_takes_pods_also_takes_the_traffic_of_load_balancers() {
    const LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
    let open = config(&["cp0", "cp1", "cp2"]);
    let removal = format!("remove {LABEL}");
    let steps = Cluster::empty().bench.plan(&open).await.steps;
    assert_eq!(steps.iter().filter(|step| step.contains(&removal)).count(), 3, "{steps:#?}");

    let cluster = Cluster::with_add_ons().await;
    let is_excluded = || cluster.labels("cp2").get(LABEL).is_some();
    cluster.apply(&open.replace("taints = []", "taints = null")).await.unwrap();
    assert!(is_excluded());
    cluster.apply(&open).await.unwrap();
    assert!(!is_excluded());
    cluster.simulation.kubernetes(|api| api.delete_node("cp2"));
    cluster.apply(&open).await.unwrap();
    assert!(!is_excluded());
}

const RESTART: &str = "restart the pod network's pod";

fn network_checks(steps: &[String]) -> usize {
    steps.iter().filter(|step| step.contains(RESTART)).count()
}

#[tokio::test(start_paused = true)]
async fn new_node_that_is_cut_off_gets_one_restart_of_its_network() {
    let cluster = Cluster::with_add_ons().await;
    cluster.install("cp3");
    let replaced = config(&["cp0", "cp1", "cp3"]);
    assert_eq!(network_checks(&cluster.bench.plan(&replaced).await.steps), 1);
    cluster.simulation.objects(|api| api.cut_off.insert("cp3".to_owned()));
    cluster.apply(&replaced).await.unwrap();
    cluster.pod_findings(&[]).await;
    assert_eq!(cluster.bench.plan(&replaced).await.steps, NONE);
}

#[tokio::test(start_paused = true)]
async fn successor_without_a_pod_network_gets_no_pods_and_does_not_join_twice() {
    let cluster = Cluster::with_add_ons().await;
    cluster.install("cp3");
    cluster.simulation.objects(|api| api.firewalled.insert("cp3".to_owned()));
    let replaced = config(&["cp0", "cp1", "cp3"]);
    let parts = ["cannot connect to CoreDNS on cp0 or cp1", "Pods on cp3 have no network"];
    for _ in 0..2 {
        assert_fails(cluster.apply(&replaced).await, &parts);
        assert_eq!(cluster.cordoned(), NONE);
        assert_eq!(cluster.simulation.api_servers().get("cp2"), Some(&true));
    }

    cluster.simulation.objects(|api| api.firewalled.clear());
    let steps = cluster.bench.plan(&replaced).await.steps.concat();
    assert!(!steps.contains("kubeadm join"), "{steps}");
    cluster.apply(&replaced).await.unwrap();
    cluster.pod_findings(&[]).await;
}

#[tokio::test(start_paused = true)]
async fn single_connection_does_not_prove_the_network_of_a_new_node() {
    let cluster = Cluster::with_add_ons().await;
    cluster.install("cp3");
    cluster.simulation.objects(|api| api.intermittent.insert("cp3".to_owned()));
    assert_fails(cluster.apply(&config(&["cp0", "cp1", "cp3"])).await, &["Pods on cp3"]);
}

#[tokio::test(start_paused = true)]
async fn lost_member_is_replaced_although_its_successor_has_no_pod_network() {
    let cluster = Cluster::with_add_ons().await;
    cluster.power_off("cp2");
    cluster.install("cp3");
    cluster.simulation.objects(|api| api.firewalled.insert("cp3".to_owned()));
    assert_fails(cluster.apply(&config(&["cp0", "cp1", "cp3"])).await, &["Pods on cp3"]);
    assert_eq!(cluster.simulation.healthy().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn network_that_was_broken_before_or_is_isolated_holds_up_no_join_and_no_reboot() {
    let policy = json!({ "spec": { "podSelector": {}, "policyTypes": ["Ingress"] } });
    for is_isolated in [false, true] {
        let cluster = Cluster::with_add_ons().await;
        if is_isolated {
            cluster.answer("networkpolicies", 200, &json!({ "items": [policy] }));
            cluster.simulation.objects(|api| api.firewalled.insert("cp3".to_owned()));
        } else {
            cluster.simulation.objects(|api| api.is_overlay_blocked = true);
        }
        let reboot_steps = cluster.plan(reboot(&["cp2"])).await.unwrap().turns[0].steps();
        assert!(reboot_steps.iter().all(|step| !step.op.to_string().contains(RESTART)));
        cluster.install("cp3");
        cluster.apply(&config(&["cp0", "cp1", "cp3"])).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn reboot_stops_at_a_node_that_comes_back_without_a_pod_network() {
    let cluster = Cluster::with_add_ons().await;
    cluster.simulation.objects(|api| api.firewalled_at_boot.insert("cp2".to_owned()));
    // The second run must not take the fault for an old one.
    for _ in 0..2 {
        let parts = ["Pods on cp2 have no network", "stays cordoned"];
        assert_fails(cluster.roll(reboot(&["cp2"])).await, &parts);
        assert_eq!(cluster.cordoned(), ["cp2"]);
    }
    cluster.simulation.objects(|api| api.firewalled_at_boot.clear());
    cluster.roll(reboot(&["cp2"])).await.unwrap();
    assert_eq!(cluster.cordoned(), NONE);
    assert_eq!(cluster.host("cp2").world().reboots, 1);
}

#[tokio::test(start_paused = true)]
async fn first_apply_names_the_node_at_fault_and_a_kubelet_out_of_reach() {
    let hcl = config(&["cp0", "cp1", "cp2"]);
    let cluster = Cluster::empty();
    cluster.simulation.objects(|api| {
        api.dns_nodes = vec!["cp0".into(), "cp1".into()];
        api.firewalled.insert("cp2".to_owned());
    });
    assert_fails(cluster.apply(&hcl).await, &["pod network is broken on cp2:", "UDP port 8472"]);

    cluster.simulation.objects(|api| api.firewalled.clear());
    cluster.answer("cp2/proxy", 503, &json!({ "message": "no route to host" }));
    assert_fails(cluster.apply(&hcl).await, &["kubelet on cp2", "no route to host", "10250"]);

    // An approver can only be installed afterward.
    let request = json!({
        "metadata": { "name": "csr-1", "creationTimestamp": "2027-01-01T00:00:00Z" },
        "spec": { "username": "system:node:cp2" },
    });
    cluster.answer("certificatesigningrequests", 200, &json!({ "items": [request] }));
    cluster.apply(&hcl).await.unwrap();
}
