//! Tests that `status`, plans and the gate between nodes notice when Kubernetes does not work. A
//! link names the public report that a fault is taken from.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::diag::Fault;
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::world::{
    EndedRun, Ending, FailureKind, FileReply, Op, Query, Reply, RunningProcess, Runs, Stall,
    StartRequirement,
};
use quorate_operations::health::checks::Severity;
use quorate_operations::health::report::{Report, Request, report};
use quorate_operations::health::status::MemberHost;
use quorate_simulator::{API_SERVER, Simulation};
use quorate_transport::fake::{Fake, HostFault};
use tokio::sync::OnceCell;

use crate::control_plane::{add_flag, read};
use crate::fixture::Fixture;
use crate::members::NAMES;
use crate::nodes::{config, finding, status};
use crate::restartable::obstruct;
use crate::{Bench, text};

const CP0: usize = 1;
const CP1: usize = 2;
const WORKER: usize = 3;
const SCHEDULER: &str = "/etc/kubernetes/manifests/kube-scheduler.yaml";
const READYZ: &str = "\"Readiness\"";
const EVICTION: &str =
    r#"kubelet_configuration = { evictionHard = { "nodefs.available" = "99%" } }"#;
const MAX_PODS: &str = "kubelet_configuration = { maxPods = 50 }";

/// One member, two control plane nodes and a worker.
struct Cluster {
    bench: Bench,
    hosts: Vec<Arc<Fake>>,
    simulation: Arc<Simulation>,
}

impl Cluster {
    async fn new() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let fixture = FIXTURE.get_or_init(async || Fixture::new(&NAMES, &config("")).await);
        let (bench, fakes, simulation) = fixture.await.copy();
        let hosts = NAMES.map(|name| fakes.host(name)).to_vec();
        hosts.iter().for_each(|host| host.world().done.clear());
        Cluster { bench, hosts, simulation }
    }

    /// Makes a host give `reply` to the queries that contain `part`.
    fn reply(&self, host: usize, part: &'static str, reply: Reply) {
        self.simulation.kubernetes(|faults| faults.replies.push((NAMES[host], part, reply)));
    }

    fn stop_kubelet(&self, host: usize) {
        self.hosts[host].unit("kubelet.service", "inactive", "enabled", &[]);
    }

    fn has_changed(&self, host: usize) -> bool {
        !self.hosts[host].world().done.is_empty()
    }

    /// Asserts that `status` has exactly these findings, and that a plan has them too and fails
    /// only in an outage. Returns the text of the first.
    async fn expect(&self, names: &[&str]) -> String {
        let report = status(&self.bench).await;
        assert_eq!(names_in(&report), names, "{:#?}", report.findings);
        let planned = self.bench.plan(&config("")).await.diagnostics;
        for finding in &report.findings {
            assert!(planned.iter().any(|found| *found == finding.diagnostic), "{}", text(&planned));
        }
        let is_down = names.contains(&"kubernetes_down");
        assert_eq!(planned.worst_fault() == Some(Fault::External), is_down);
        assert_eq!(
            report.findings.iter().any(|found| found.severity == Severity::Failure),
            is_down
        );
        report.findings.first().map(|first| first.diagnostic.detail.clone()).unwrap_or_default()
    }

    /// Asserts that `inputs` are rolled back on one node, and returns the error.
    async fn rolled_back(&self, inputs: &str, node: &str) -> String {
        let (_, outcome) = self.bench.try_run(&config(inputs), Goal::Converge, true).await;
        let outcome = outcome.unwrap();
        let [(addr, error)] = &outcome.failed[..] else { panic!("{outcome:?}") };
        assert_contains(&addr.to_string(), node);
        assert_contains(&error.detail, "The change was rolled back");
        error.detail.clone()
    }

    async fn status_of_host(&self, host: usize) -> Report {
        let nodes = status(&self.bench).await.kubernetes.remove(0).nodes;
        let node = nodes.into_iter().find(|node| *node.host.name == *NAMES[host]).unwrap();
        let hosts = vec![MemberHost::unknown(node.host)];
        let request = Request { hosts, now: self.bench.env.now, ..Request::default() };
        report(&*self.bench.hosts, request).await
    }
}

fn names_in(report: &Report) -> Vec<&'static str> {
    report.findings.iter().map(|finding| finding.name).collect()
}

fn flag(section: &str, assignment: &str) -> String {
    format!("cluster_configuration = {{ {section} = {{ extraArgs = {{ {assignment} }} }} }}")
}

fn http(status: u16, body: &str) -> Reply {
    Reply::Http { status, body: body.as_bytes().into() }
}

fn ended(ending: Ending, line: &str) -> Reply {
    let last = EndedRun { ending, ago: Duration::from_secs(5), log: vec![line.to_owned()] };
    Reply::Runs(Box::new(Runs { last: Some(last), ..Runs::default() }))
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[tokio::test(start_paused = true)]
async fn flag_that_locks_out_the_probes_is_refused_or_rolled_back_on_the_first_node() {
    let cluster = Cluster::new().await;
    let config_maps = cluster.simulation.config_maps();
    let hardened = config(&flag("apiServer", r#"anonymous-auth = "false""#));
    let refused = cluster.bench.attempt(&hardened, PlanOptions::default(), false).await;
    assert_contains(&refused.err().unwrap(), "the kubelet kills it");
    let indirect = flag("apiServer", r#"authorization-mode = "AlwaysAllow""#);
    let error = cluster.rolled_back(&indirect, "cp0").await;
    assert_contains(&error, "gets status 401, so the kubelet will kill it");
    assert!(!cluster.has_changed(CP1));
    assert_eq!(cluster.simulation.config_maps(), config_maps);
    cluster.expect(&[]).await;

    add_flag(&cluster.hosts[CP1], "--anonymous-auth=false");
    assert_contains(
        &cluster.expect(&["api_server_not_ready"]).await,
        "cp1 is not ready: its probe",
    );
    assert_eq!(status(&cluster.bench).await.kubernetes[0].condition().ready, 1);
}

#[tokio::test(start_paused = true)]
async fn lost_endpoint_is_an_outage_that_names_it() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.is_endpoint_down = true);
    let outage = cluster.expect(&["kubernetes_down", "endpoint_unreachable"]).await;
    assert_contains(&outage, "https://10.0.0.100:6443 does not answer from cp0: No route to host");
}

#[tokio::test(start_paused = true)]
async fn stopped_kubelet_is_reported_with_the_condition_and_the_cause() {
    let cluster = Cluster::new().await;
    cluster.stop_kubelet(WORKER);
    let finding = cluster.expect(&["node_not_ready"]).await;
    for part in ["worker0: ", "Ready is Unknown", "kubelet.service is inactive"] {
        assert_contains(&finding, part);
    }
}

#[tokio::test(start_paused = true)]
async fn status_names_the_proven_faults_of_a_node_only_if_it_does_not_work() {
    for requirement in [
        StartRequirement::KubeletStarts(API_SERVER.to_owned()),
        StartRequirement::RuntimeRuns,
        StartRequirement::UnitLoads("kubelet.service".to_owned()),
    ] {
        let cluster = Cluster::new().await;
        obstruct(&cluster.hosts[WORKER], requirement);
        assert!(!names_in(&status(&cluster.bench).await).contains(&"kubelet_cannot_run"));
        cluster.stop_kubelet(WORKER);
        let found = finding(&status(&cluster.bench).await, "kubelet_cannot_run");
        assert_contains(&found, "The host of worker0 has these faults:\n  - the host's evidence\n");
    }
}

#[tokio::test(start_paused = true)]
async fn outage_of_all_api_servers_has_its_cause_and_is_repaired() {
    let cluster = Cluster::new().await;
    add_flag(&cluster.hosts[CP0], "--broken");
    add_flag(&cluster.hosts[CP1], "--broken");
    let outage = status(&cluster.bench).await.findings.remove(0);
    assert_eq!((outage.name, outage.severity), ("kubernetes_down", Severity::Failure));
    assert_contains(&outage.diagnostic.detail, "exited with status 1: the setting is broken");
    cluster.bench.apply(&config("")).await;
    cluster.expect(&[]).await;
}

#[tokio::test(start_paused = true)]
async fn unreachable_host_or_wrong_clock_is_no_outage() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.leader_clock_lag = 3600);
    cluster.expect(&[]).await;
    add_flag(&cluster.hosts[CP0], "--broken");
    cluster.hosts[CP1].fault(0, HostFault::Unreachable);
    let report = status(&cluster.bench).await;
    assert_eq!(names_in(&report), ["api_server_not_ready", "node_not_checked"]);
}

#[tokio::test(start_paused = true)]
async fn cluster_without_a_cni_is_told_so_and_can_be_changed() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.lacks_cni = true);
    cluster.expect(&["cni_missing"]).await;
    cluster.bench.apply(&config(&format!("{MAX_PODS}\n{}", flag("apiServer", "v = 2")))).await;
}

/// <https://github.com/rancher/rke2/issues/4476>
#[tokio::test(start_paused = true)]
async fn installed_cni_that_does_not_initialize_is_an_outage() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.lacks_cni = true);
    cluster.hosts[CP0].put("/etc/cni/net.d/10-canal.conflist", 0o644, b"{");
    let outage = cluster.expect(&["kubernetes_down", "node_not_ready"]).await;
    assert_contains(&outage, "cni plugin not initialized");
}

#[tokio::test(start_paused = true)]
async fn unrelated_faults_do_not_fail_the_gate() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| {
        faults.other_nodes = 2;
        faults.silent_nodes = 2;
        faults.idle.insert("kube-scheduler");
    });
    cluster.reply(CP0, "https://127.0.0.1:10259", Reply::Absent);
    cluster.bench.apply(&config(&flag("apiServer", "v = 2"))).await;
    assert_contains(&read(&cluster.hosts[CP1], API_SERVER), "--v=2");
}

#[tokio::test(start_paused = true)]
async fn broken_node_goes_first_and_must_work_before_a_healthy_one_changes() {
    let cluster = Cluster::new().await;
    let unready = r#"{"status":{"containerStatuses":[{"name":"kube-scheduler","ready":false}]}}"#;
    cluster.reply(CP1, "pods/kube-scheduler-cp1", http(200, unready));
    let error = cluster.rolled_back(&flag("scheduler", "v = 2"), "cp1").await;
    assert_contains(&error, "kube-scheduler: the kubelet does not find it ready");
    assert!(!cluster.has_changed(CP0));
}

#[tokio::test(start_paused = true)]
async fn report_on_the_previous_process_does_not_pass_the_gate() {
    for (query, why) in [
        (r#""Executable":"kubelet""#, "the new kubelet has yet to report"),
        (r#""pod":"kube-scheduler"#, "has yet to report on the new process"),
    ] {
        let cluster = Cluster::new().await;
        let process = RunningProcess { age: Duration::from_secs(20), stall: None };
        let runs = Runs { process: Some(process), ..Runs::default() };
        cluster.reply(CP0, query, Reply::Runs(Box::new(runs)));
        cluster.expect(&[]).await;
        assert_contains(&cluster.rolled_back(&flag("apiServer", "v = 2"), "cp0").await, why);
        assert!(!cluster.has_changed(CP1));
    }
}

#[tokio::test(start_paused = true)]
async fn apply_warns_about_a_component_or_a_node_only_if_it_stays_unready() {
    let pod = r#"{"status":{"containerStatuses":[{"name":"kube-scheduler","ready":false}]}}"#;
    for (title, is_component) in
        [("Control plane component not ready", true), ("Kubernetes node not ready", false)]
    {
        for (seconds_to_start, is_reported) in [(50, false), (600, true)] {
            let mut cluster = Cluster::new().await;
            cluster.bench.latency.pause = Duration::from_secs(1);
            let now = cluster.bench.env.now;
            let host = &cluster.hosts[CP0];
            host.world().put_certificate("/etc/kubernetes/admin.conf", now - 9..now + 9000);
            let start_slowly = async {
                while !host.world().done.iter().any(|op| op.to_string().contains("certs renew")) {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                if is_component {
                    cluster.reply(CP0, "pods/kube-scheduler-cp0", http(200, pod));
                } else {
                    cluster.stop_kubelet(WORKER);
                }
                tokio::time::sleep(Duration::from_secs(seconds_to_start)).await;
                cluster.simulation.kubernetes(|faults| faults.replies.clear());
                cluster.hosts[WORKER].unit("kubelet.service", "active", "enabled", &[]);
            };
            let hcl = config("");
            let (planned, ()) = tokio::join!(Box::pin(cluster.bench.apply(&hcl)), start_slowly);
            let is_found = planned.remaining.iter().any(|finding| finding.summary == title);
            assert_eq!(is_found, is_reported, "{title}: {:#?}", planned.remaining);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn outage_blocks_neither_a_renewal_nor_a_repair_of_etcd() {
    const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
    const ETCD: &str = "/etc/kubernetes/manifests/etcd.yaml";
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.is_endpoint_down = true);
    cluster.reply(CP0, "127.0.0.1:10259/", Reply::Absent);
    let before = read(&cluster.hosts[CP0], ADMIN_CONF);
    let node = r#"module.kubernetes.kubeadm_node.control_plane["cp0"]"#.parse().unwrap();
    let renewal = PlanOptions { replace: [node].into(), ..PlanOptions::default() };
    let (_, outcome) = cluster.bench.attempt(&config(""), renewal, true).await.unwrap();
    assert_eq!(outcome.unwrap().failed, []);
    assert_ne!(read(&cluster.hosts[CP0], ADMIN_CONF), before);

    cluster.hosts[0].world().files.remove(ETCD);
    cluster.bench.apply(&config("")).await;
    assert!(cluster.hosts[0].world().text(ETCD).is_some());
}

#[tokio::test(start_paused = true)]
async fn status_of_one_host_has_the_same_findings_without_a_state() {
    let cluster = Cluster::new().await;
    for host in [CP0, WORKER] {
        let healthy = cluster.status_of_host(host).await;
        assert_eq!(healthy.findings, []);
        assert_eq!(healthy.clusters, [], "the host has no member");
    }
    cluster.stop_kubelet(WORKER);
    add_flag(&cluster.hosts[CP0], "--broken");
    let all = status(&cluster.bench).await;
    for (host, name) in [(CP0, "api_server_not_ready"), (WORKER, "node_not_ready")] {
        let expected = all.findings.iter().find(|finding| finding.name == name).unwrap();
        let found = cluster.status_of_host(host).await.findings.remove(0);
        assert_eq!(found.diagnostic.detail, expected.diagnostic.detail);
    }
}

#[tokio::test(start_paused = true)]
async fn status_of_500_nodes_is_as_short_and_as_cheap_as_that_of_five() {
    let mut costs = Vec::new();
    // A page has 64 nodes.
    for (total, expected_pages) in [(5, 1), (500, 8)] {
        let cluster = Cluster::new().await;
        cluster.simulation.kubernetes(|faults| {
            faults.other_nodes = total - 3;
            faults.silent_nodes = total / 5;
        });
        cluster.hosts.iter().for_each(|host| host.world().queries.clear());
        let report = status(&cluster.bench).await;
        let nodes = report.kubernetes[0].condition().nodes.unwrap();
        assert_eq!((nodes.total, nodes.ready), (total, total - total / 5));
        assert_eq!(names_in(&report), ["node_not_ready"]);
        assert!(report.findings[0].diagnostic.detail.len() < 160, "{:?}", report.findings);
        let queries = cluster.hosts.iter().flat_map(|host| host.world().queries.clone());
        let (pages, others): (Vec<Query>, Vec<Query>) =
            queries.partition(|query| format!("{query:?}").contains("/nodes?"));
        assert_eq!(pages.len(), expected_pages);
        costs.push(others.len());
        let of_worker = cluster.hosts[WORKER].world().queries.clone();
        assert!(!of_worker.iter().any(|query| format!("{query:?}").contains("\"Get\"")));
    }
    assert_eq!(costs[0], costs[1]);
}

/// <https://github.com/kubernetes/kubeadm/issues/2327>
#[tokio::test(start_paused = true)]
async fn flag_that_stops_only_a_leader_does_not_take_the_last_controller_manager() {
    let cluster = Cluster::new().await;
    let inputs = flag("controllerManager", "node-cidr-mask-size = 8");
    let error = cluster.rolled_back(&inputs, "cp1").await;
    assert_contains(&error, "no kube-controller-manager renews the lease");
    assert_contains(&error, "Invalid --cluster-cidr");
    assert_eq!(status(&cluster.bench).await.kubernetes[0].condition().outage, None);
}

/// <https://github.com/kubernetes/kubernetes/issues/82773>
#[tokio::test(start_paused = true)]
async fn controller_managers_that_pass_their_probes_but_do_not_lead_are_an_outage() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.idle = ["kube-controller-manager"].into());
    let line = r#"E0917 1 controllermanager.go:273] "Error starting controllers" err="bad cidr""#;
    cluster.reply(CP0, r#""pod":"kube-controller-manager"#, ended(Ending::Status(1), line));
    let outage = cluster.expect(&["kubernetes_down"]).await;
    assert_contains(&outage, "no kube-controller-manager renews the lease, which cp0 held last");
    assert_contains(&outage, "bad cidr");
}

/// <https://github.com/kubernetes/kubernetes/issues/65966>
#[tokio::test(start_paused = true)]
async fn schedulers_that_keep_losing_their_lease_are_an_outage() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| faults.idle = ["kube-scheduler"].into());
    let line = "F1228 17:00:42.008059 1 server.go:264] leaderelection lost";
    cluster.reply(CP0, "https://127.0.0.1:10259", Reply::Absent);
    cluster.reply(CP0, r#""pod":"kube-scheduler"#, ended(Ending::Status(255), line));
    let outage = cluster.expect(&["kubernetes_down", "component_not_ready"]).await;
    assert_contains(&outage, "exited with status 255: leaderelection lost");
}

/// <https://github.com/kelseyhightower/kubernetes-the-hard-way/issues/354>
#[tokio::test(start_paused = true)]
async fn standby_whose_credentials_are_rejected_is_not_ready() {
    let cluster = Cluster::new().await;
    let route = r#""Kubeconfig":"/etc/kubernetes/controller-manager.conf""#;
    cluster.reply(CP1, route, http(401, r#"{"message":"Unauthorized"}"#));
    let finding = cluster.expect(&["component_not_ready"]).await;
    assert_contains(&finding, "kube-controller-manager on cp1: it cannot read its lease");
    assert_contains(&finding, "Unauthorized");
}

/// <https://github.com/karmada-io/karmada/issues/2110>
#[tokio::test(start_paused = true)]
async fn component_that_does_not_listen_where_it_is_probed_is_rolled_back() {
    let cluster = Cluster::new().await;
    cluster.reply(CP0, "http://127.0.0.1:10300/", http(400, ""));
    let error = cluster.rolled_back(&flag("controllerManager", "secure-port = 10300"), "cp0").await;
    assert_contains(&error, "nothing listens at https://127.0.0.1:10257/healthz");
    assert!(!cluster.has_changed(CP1));
}

#[tokio::test(start_paused = true)]
async fn setting_under_which_a_program_runs_but_does_harm_is_rolled_back() {
    let paths = flag("scheduler", r#"authorization-always-allow-paths = "/metrics""#);
    for (inputs, cause) in [(EVICTION, "DiskPressure"), (paths.as_str(), "gets status 403")] {
        let cluster = Cluster::new().await;
        assert_contains(&cluster.rolled_back(inputs, "cp0").await, cause);
        assert!(!cluster.has_changed(CP1) && !cluster.has_changed(WORKER));
    }
}

#[tokio::test(start_paused = true)]
async fn harm_of_an_interrupted_change_is_not_excused_when_it_is_resumed() {
    let complete = Cluster::new().await;
    complete.rolled_back(EVICTION, "cp0").await;
    let is_restart = |op: &Op| matches!(op, Op::Unit { .. });
    let restart = complete.hosts[CP0].world().done.iter().position(is_restart).unwrap();
    let cluster = Cluster::new().await;
    cluster.hosts[CP0].fault(restart, HostFault::Drop);
    cluster.bench.try_run(&config(EVICTION), Goal::Converge, true).await;
    assert!(names_in(&status(&cluster.bench).await).contains(&"node_under_pressure"));
    assert_contains(&cluster.rolled_back(EVICTION, "cp0").await, "DiskPressure");
}

#[tokio::test(start_paused = true)]
async fn node_that_evicts_pods_is_reported() {
    const CONFIG: &str = "/var/lib/kubelet/config.yaml";
    let cluster = Cluster::new().await;
    let edited = read(&cluster.hosts[WORKER], CONFIG) + "evictionHard: {nodefs.available: 99%}\n";
    cluster.hosts[WORKER].put(CONFIG, 0o644, edited.as_bytes());
    let finding = cluster.expect(&["node_under_pressure"]).await;
    assert_contains(&finding, "worker0: it has DiskPressure");
}

/// <https://github.com/kubernetes/kubeadm/issues/110>
#[tokio::test(start_paused = true)]
async fn swap_that_returns_after_a_reboot_is_the_cause_of_the_outage() {
    let cluster = Cluster::new().await;
    let line = r#"E0719 1 run.go:72] "command failed" err="running with swap on is not supported""#;
    for host in [CP0, CP1] {
        cluster.reply(host, READYZ, Reply::Absent);
        cluster.reply(host, ":10248/", Reply::Absent);
        cluster.reply(host, r#""Executable":"kubelet""#, ended(Ending::Status(1), line));
    }
    let names = ["kubernetes_down", "api_server_not_ready", "node_not_ready"];
    let outage = cluster.expect(&names).await;
    assert_contains(&outage, "The kubelet of cp0 is down");
    assert_contains(&outage, "running with swap on");
}

/// <https://github.com/kubernetes/kubernetes/issues/105265>
#[tokio::test(start_paused = true)]
async fn api_server_that_runs_out_of_memory_is_reported_as_such() {
    let cluster = Cluster::new().await;
    cluster.reply(CP0, READYZ, Reply::Absent);
    let killed = ended(Ending::OutOfMemory, "E0927 1 status.go:71] unrelated");
    cluster.reply(CP0, r#""pod":"kube-apiserver"#, killed);
    let finding = cluster.expect(&["api_server_not_ready"]).await;
    assert!(finding.contains("OOMKilled") && !finding.contains("unrelated"), "{finding}");
}

/// <https://github.com/kubernetes/kubernetes/issues/107320>
#[tokio::test(start_paused = true)]
async fn api_server_that_runs_but_is_not_ready_has_the_failed_check_and_its_log() {
    let cluster = Cluster::new().await;
    let checks = "[+]etcd ok\n[-]informer-sync failed: reason withheld\nreadyz check failed";
    let log = vec!["E0515 1 cacher.go:440] failed to list *core.Secret".to_owned()];
    cluster.reply(CP1, READYZ, http(500, checks));
    let runs = Reply::Runs(Box::new(Runs { log, ..Runs::default() }));
    cluster.reply(CP1, r#""pod":"kube-apiserver"#, runs);
    let finding = cluster.expect(&["api_server_not_ready"]).await;
    assert_contains(&finding, "status 500 (informer-sync failed)");
    assert_contains(&finding, "It logged: failed to list *core.Secret");
}

/// <https://github.com/k3s-io/k3s/issues/9257>
#[tokio::test(start_paused = true)]
async fn certificate_without_the_name_of_the_endpoint_is_an_outage() {
    let cluster = Cluster::new().await;
    let failure = FailureKind::HandshakeFailed.with_message("not valid for this name");
    for host in [CP0, CP1] {
        cluster.reply(host, r#""path":"/readyz""#, Reply::Failed(failure.clone()));
    }
    let outage = cluster.expect(&["kubernetes_down", "endpoint_unreachable"]).await;
    assert_contains(&outage, "not valid for this name");

    // Unlike a timeout, it needs no working API server to compare with.
    for host in [CP0, CP1] {
        cluster.reply(host, READYZ, Reply::failed("timed out"));
    }
    assert!(names_in(&status(&cluster.bench).await).contains(&"endpoint_unreachable"));
}

/// <https://github.com/kube-vip/kube-vip/issues/309>
#[tokio::test(start_paused = true)]
async fn load_balancer_that_passes_nothing_on_is_an_outage() {
    for reply in [Reply::Absent, Reply::failed("timed out")] {
        let cluster = Cluster::new().await;
        cluster.reply(CP0, r#""path":"/readyz""#, reply.clone());
        cluster.expect(&["endpoint_unreachable"]).await;
        cluster.reply(CP1, r#""path":"/readyz""#, reply);
        cluster.expect(&["kubernetes_down", "endpoint_unreachable"]).await;
    }
}

/// <https://github.com/siderolabs/talos/issues/9984>
#[tokio::test(start_paused = true)]
async fn node_whose_runtime_is_down_is_not_mistaken_for_one_without_a_cni() {
    let cluster = Cluster::new().await;
    cluster.simulation.kubernetes(|faults| {
        faults.lacks_cni = true;
        faults.without_runtime.insert(NAMES[CP1].to_owned());
    });
    let finding = cluster.expect(&["node_not_ready", "cni_missing"]).await;
    assert_eq!(finding, r#"cp1: its condition Ready is False ("container runtime is down")."#);
}

#[tokio::test(start_paused = true)]
async fn manifest_that_is_damaged_or_missing_is_named() {
    let cluster = Cluster::new().await;
    cluster.hosts[CP1].put(SCHEDULER, 0o600, b"spec: [");
    assert_contains(&cluster.expect(&["component_not_ready"]).await, "is not a valid Pod");
    cluster.hosts[CP1].world().files.remove(SCHEDULER);
    assert_contains(&cluster.expect(&["component_not_ready"]).await, "does not exist");
}

#[tokio::test(start_paused = true)]
async fn timeout_counts_as_a_failure_only_if_the_process_is_stalled() {
    let cluster = Cluster::new().await;
    cluster.reply(CP1, "https://127.0.0.1:10259", Reply::failed("timed out"));
    assert_eq!(names_in(&status(&cluster.bench).await), ["node_not_checked"]);
    let process = RunningProcess { age: Duration::from_secs(900), stall: Some(Stall::Frozen) };
    let runs = Runs { process: Some(process), ..Runs::default() };
    cluster.reply(CP1, r#""pod":"kube-scheduler"#, Reply::Runs(Box::new(runs)));
    assert_contains(&cluster.expect(&["component_not_ready"]).await, "frozen cgroup");
}

#[tokio::test(start_paused = true)]
async fn stopped_runtime_is_reported_before_the_kubelet_notices_it() {
    let cluster = Cluster::new().await;
    obstruct(&cluster.hosts[WORKER], StartRequirement::RuntimeRuns);

    let report = status(&cluster.bench).await;

    let finding = report.findings.iter().find(|finding| finding.name == "node_not_ready").unwrap();
    assert_contains(&finding.diagnostic.detail, "worker0: it cannot start pods");
}

#[tokio::test(start_paused = true)]
async fn endpoint_that_fails_from_one_host_is_no_outage_while_other_nodes_report() {
    for host in [CP0, WORKER] {
        let cluster = Cluster::new().await;
        cluster.simulation.kubernetes(|faults| faults.is_endpoint_down = true);

        let names = names_in(&cluster.status_of_host(host).await);

        assert!(names.contains(&"endpoint_unreachable"), "{names:?}");
        assert!(!names.contains(&"kubernetes_down"), "{names:?}");
    }
}

/// <https://github.com/deckhouse/deckhouse/issues/102>
#[tokio::test(start_paused = true)]
async fn node_that_is_not_ready_has_its_new_host_name_or_a_line_that_explains_it() {
    let log = [
        r#"E0106 1 kubelet_node_status.go:548] "Error updating node status" err="timeout""#,
        r#"E0106 1 pod_workers.go:1324] "Error syncing pod, skipping" pod="default/web""#,
    ];
    for (command_line, expected) in [
        ("kubelet\0--hostname-override=worker0\0", "It logged: Error updating node status"),
        ("kubelet\0--v=2\0", "Its host name has changed to ip-10-0-0-9"),
    ] {
        let cluster = Cluster::new().await;
        let silent = serde_json::json!([{ "type": "Ready", "status": "Unknown" }]);
        let conditions = ("worker0", "/status/conditions", silent);
        cluster.simulation.kubernetes(|faults| faults.forged.push(conditions));
        let runs = Runs { log: log.map(str::to_owned).into(), ..Runs::default() };
        cluster.reply(WORKER, r#""Runs""#, Reply::Runs(Box::new(runs)));
        let file = FileReply {
            mode: 0o444,
            owner: "root".into(),
            group: "root".into(),
            sha256: String::new(),
            content: Some(command_line.as_bytes().into()),
        };
        cluster.reply(WORKER, "/proc/1/cmdline", Reply::File(file));
        cluster.hosts[WORKER].put("/proc/sys/kernel/hostname", 0o444, b"IP-10-0-0-9\n");

        let finding = cluster.expect(&["node_not_ready"]).await;
        assert_contains(&finding, expected);
        assert!(!finding.contains("default/web"), "{finding}");
    }
}
