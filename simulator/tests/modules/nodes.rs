//! Tests the checks of new Kubernetes nodes, and the reports on existing ones.

use std::sync::Arc;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{Query, Requirement, WantContent};
use quorate_operations::health::checks::Severity;
use quorate_operations::health::report::{Report, Request, report};
use quorate_operations::registry;
use quorate_providers::kubeadm::CLUSTER;
use quorate_providers::kubeadm::status::Kubernetes;
use quorate_simulator::{API_SERVER, fake_hosts};
use quorate_transport::fake::{Fake, HostFault};

use crate::cluster::{healthy_host, simulated};
use crate::hosts::member_hosts;
use crate::members::{ALL, hcl, running, running_services, with_systemd};
use crate::{Bench, NOW, text};

const DAY: i64 = 86_400;
const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
const API_SERVER_CERT: &str = "/etc/kubernetes/pki/apiserver.crt";
const KUBELET_CERT: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";
const IP_FORWARD: &str = "/proc/sys/net/ipv4/ip_forward";

/// Returns the module, with control plane nodes on infra1 and infra2, and a worker on infra3.
fn kubernetes(more: &str) -> String {
    format!(
        r#"
        data "host" "node" {{
          for_each  = {{ cp0 = "infra1", cp1 = "infra2", worker0 = "infra3" }}
          name      = each.value
          transport = "fake"
          address   = each.value
        }}
        module "kubernetes" {{
          source                 = "builtin:control-plane"
          etcd                   = module.etcd
          nodes                  = {{ cp0 = "10.0.1.1", cp1 = "10.0.1.2" }}
          workers                = {{ worker0 = "10.0.1.3" }}
          hosts                  = data.host.node
          control_plane_endpoint = "10.0.0.100:6443"
          {more}
        }}"#
    )
}

pub(crate) fn config(more: &str) -> String {
    hcl(&ALL[..1], "") + &kubernetes(more)
}

pub(crate) fn set_fact(host: &Fake, name: &str, value: Value) {
    let mut world = host.world();
    let mut facts = world.facts.as_ref().unwrap().entries().unwrap().clone();
    facts.insert(name.into(), value);
    world.facts = Some(Value::object(facts));
}

/// Gives a host a certificate of one year that has `days` left.
fn expire_in(host: &Fake, path: &str, days: i64) {
    host.world().put_certificate(path, NOW + (days - 365) * DAY..NOW + days * DAY);
}

async fn refusal(bench: &Bench, hcl: &str) -> String {
    bench.attempt(hcl, PlanOptions::default(), false).await.err().unwrap()
}

async fn created() -> (Bench, Vec<Arc<Fake>>) {
    let (bench, hosts, _) = running(1).await;
    bench.apply(&config("")).await;
    for host in &hosts[1..3] {
        expire_in(host, ADMIN_CONF, 300);
        expire_in(host, API_SERVER_CERT, 300);
    }
    hosts[1..4].iter().for_each(|host| expire_in(host, KUBELET_CERT, 200));
    (bench, hosts)
}

pub(crate) async fn status(bench: &Bench) -> Report {
    let state = bench.lock().state().clone();
    let request = Request {
        hosts: member_hosts(bench),
        kubernetes: Kubernetes::all(&state, &registry()),
        control_planes: state.values_of(CLUSTER, &registry()),
        certificates: state.values_of("pki_certificate", &registry()),
        authorities: state.values_of("pki_ca", &registry()),
        now: bench.env.now,
        ..Request::default()
    };
    report(&*bench.hosts, request).await
}

/// Returns the details and the advice of the findings of one check.
pub(crate) fn finding(report: &Report, name: &str) -> String {
    let found = report.findings.iter().filter(|finding| finding.name == name);
    let lines = found.map(|finding| {
        format!(
            "{}\n{}\n",
            finding.diagnostic.detail,
            finding.diagnostic.help.as_ref().unwrap().plain()
        )
    });
    lines.collect()
}

#[tokio::test(start_paused = true)]
async fn plan_names_everything_that_new_nodes_lack() {
    let (bench, hosts, _) = running(1).await;
    set_fact(&hosts[1], "swap", true.into());
    hosts[1].put(IP_FORWARD, 0o644, b"0\n");
    hosts[2].world().unmet.insert(Requirement::Tools("kubectl".into()), "missing");
    let listeners =
        Value::object([("0.0.0.0:6443", Value::object([("process", "haproxy".into())]))]);
    set_fact(&hosts[2], "readiness", Value::object([("listeners", listeners)]));
    // A worker needs no kubectl.
    hosts[3].world().unmet.insert(Requirement::Tools("kubectl".into()), "missing");
    set_fact(&hosts[3], "container_runtime", Value::object([("name", Value::Null(Type::String))]));
    let refused = refusal(&bench, &config("")).await;
    for expected in [
        "infra1 is not ready to run Kubernetes:\n  - swap is on",
        "IP forwarding is off",
        "infra2 is not ready to run Kubernetes:\n  - it lacks kubectl",
        "port 6443 is in use by haproxy",
        "infra3 is not ready to run Kubernetes:\n  - no container runtime",
    ] {
        assert!(refused.contains(expected), "{expected}\n{refused}");
    }

    hosts[2].world().unmet.clear();
    let tolerant = r#"
        kubelet_configuration   = { failSwapOn = false }
        cri_socket              = "unix:///run/other.sock"
        ignore_preflight_errors = ["port-6443", "FileContent--proc-sys-net-ipv4-ip_forward"]"#;
    bench.plan(&config(tolerant)).await;
}

#[tokio::test(start_paused = true)]
async fn cgroup_v1_must_be_tolerated_by_both_kubelet_and_kubeadm() {
    let (bench, hosts, _) = running(1).await;
    set_fact(&hosts[3], "cgroup_version", 1_i64.into());
    set_fact(&hosts[3], "kubelet_version", "1.35.0".into());
    let kubelet = "kubelet_configuration = { failCgroupV1 = false }";
    let kubeadm = r#"ignore_preflight_errors = ["SystemVerification"]"#;
    let refused = refusal(&bench, &config(kubeadm)).await;
    assert!(refused.contains("kubelet 1.35.0 will not start"), "{refused}");
    let refused = refusal(&bench, &config(kubelet)).await;
    assert!(refused.contains("add \"SystemVerification\""), "{refused}");
    bench.plan(&config(&format!("{kubelet}\n{kubeadm}"))).await;
}

#[tokio::test(start_paused = true)]
async fn node_that_the_plan_prepares_is_not_refused() {
    let (bench, hosts, _) = running(1).await;
    hosts[1].put(IP_FORWARD, 0o644, b"0\n");
    let kernel = r#"
        resource "host_kernel" "cp0" {
          host    = data.host.node["cp0"]
          name    = "k8s"
          sysctls = { "net.ipv4.ip_forward" = "1" }
        }"#;
    bench.plan(&(config("") + kernel)).await;
}

#[tokio::test(start_paused = true)]
async fn retry_is_checked_again_and_ignores_only_leftovers() {
    let (bench, hosts, _) = running(1).await;
    hosts[1].world().missing_executables.insert("kubeadm".to_owned());
    let (_, outcome) = bench.try_run(&config(""), Goal::Converge, true).await;
    assert!(!outcome.unwrap().is_complete());
    let steps = bench.plan(&config("")).await.steps.join("\n");
    assert!(steps.contains("Port-6443") && !steps.contains("errors=all"), "{steps}");
    set_fact(&hosts[1], "swap", true.into());
    assert!(refusal(&bench, &config("")).await.contains("swap is on"));
}

#[tokio::test(start_paused = true)]
async fn kubelet_of_every_node_starts_at_boot() {
    let (bench, hosts, _) = running(1).await;
    hosts[1..4].iter().for_each(|host| host.unit("kubelet.service", "inactive", "disabled", &[]));
    bench.apply(&config("")).await;
    for host in &hosts[1..4] {
        assert_eq!(host.world().units["kubelet.service"].as_ref().unwrap().enabled, "enabled");
    }
}

#[tokio::test(start_paused = true)]
async fn etcd_that_kubeadm_rejects_is_refused_before_it_is_created() {
    let (fakes, _) = simulated();
    for (name, _) in ALL {
        set_fact(&healthy_host(&fakes, name), "kubeadm_version", "1.35.0".into());
    }
    let bench = Bench::with(fake_hosts(fakes));
    let with = |version: &str| {
        with_systemd(&hcl(&ALL[..1], "")).replace("3.6.5", version) + &kubernetes("")
    };
    let refused = refusal(&bench, &with("3.5.16")).await;
    assert_eq!(refused.matches("needs etcd 3.5.24 or later").count(), 1, "{refused}");
    assert!(refused.contains("etcd_version = \"3.5.36\""), "{refused}");
    bench.plan(&with("3.5.36")).await;
}

#[tokio::test(start_paused = true)]
async fn plan_warns_about_auto_compaction_only_under_kubernetes() {
    let (bench, ..) = running_services(1).await;
    let etcd =
        with_systemd(&hcl(&ALL[..1], r#"extra_args = { auto-compaction-retention = "8h" }"#));
    for (more, warns) in [(String::new(), false), (kubernetes(""), true)] {
        let warnings = text(&bench.plan(&format!("{etcd}{more}")).await.diagnostics);
        assert_eq!(warnings.contains("Kubernetes already compacts"), warns, "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn status_and_plan_report_certificates_before_and_after_they_expire() {
    let (bench, hosts) = created().await;
    let healthy = status(&bench).await;
    assert_eq!(healthy.findings, []);
    // The kubelets' certificates expire earlier, but they renew those themselves.
    let condition = healthy.kubernetes[0].condition();
    assert_eq!((condition.ready, condition.next_expiry), (2, Some(NOW + 300 * DAY)));

    expire_in(&hosts[1], ADMIN_CONF, 2);
    expire_in(&hosts[1], API_SERVER_CERT, 3);
    expire_in(&hosts[2], KUBELET_CERT, 36);
    expire_in(&hosts[3], KUBELET_CERT, -3);
    hosts.iter().for_each(|host| host.world().queries.clear());
    let report = status(&bench).await;
    let expiring = finding(&report, "kubernetes_certificate_expiring");
    assert!(
        expiring.starts_with("cp0: admin.conf, apiserver (in 2 days).\n`quorate"),
        "{expiring}"
    );
    assert!(expiring.contains("cp1: kubelet (in 36 days)."), "{expiring}");
    let expired = finding(&report, "kubernetes_certificate_expired");
    assert!(expired.starts_with("worker0: kubelet (3 days ago)."), "{expired}");
    assert!(expired.contains("--client-name system:node:worker0"), "{expired}");
    assert_eq!(report.findings[0].severity, Severity::Failure);
    let reads_key = |query: &Query| matches!(query, Query::File { path, content: WantContent::Always } if path == KUBELET_CERT);
    assert!(!hosts[3].world().queries.iter().any(reads_key));

    let planned = text(&bench.plan(&config("")).await.diagnostics);
    assert!(
        planned.contains("cp0: admin.conf") && planned.contains("worker0: kubelet"),
        "{planned}"
    );
}

#[tokio::test(start_paused = true)]
async fn renewal_plan_prints_the_command_for_a_node_in_control_planes() {
    let (bench, hosts, _) = running(1).await;
    let config = hcl(&ALL[..1], r#"control_planes = { infra1 = "10.0.0.7" }"#)
        .replace("for_each  = local.members", r#"for_each  = toset(["infra0", "infra1"])"#);
    bench.apply(&config).await;
    expire_in(&hosts[1], API_SERVER_CERT, 2);
    let (planned, _) = bench.try_run(&config, Goal::RenewOnly, false).await;
    let warnings = text(&planned.diagnostics);
    assert!(warnings.contains("infra1: apiserver (in 2 days)"), "{warnings}");
    assert!(warnings.contains("kubeadm certs renew all"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn status_says_why_a_node_is_not_ready_or_not_checked() {
    let (bench, hosts) = created().await;
    hosts[1].world().files.remove("/etc/kubernetes/pki/apiserver-etcd-client.crt").unwrap();
    hosts[1].world().files.remove(API_SERVER).unwrap();
    hosts[2].fault(0, HostFault::Unreachable);
    let report = status(&bench).await;
    let condition = report.kubernetes[0].condition();
    assert_eq!((condition.api_servers, condition.ready, condition.unknown), (2, 0, 1));
    let unready = finding(&report, "api_server_not_ready");
    assert!(unready.contains("cp0 is not ready") && !unready.contains("cp1"), "{unready}");
    let unchecked = finding(&report, "node_not_checked");
    for cause in ["apiserver-etcd-client.crt is missing", "infra2: no route to host"] {
        assert!(unchecked.contains(cause), "{unchecked}");
    }
}

#[tokio::test(start_paused = true)]
async fn status_reads_the_bootstrap_guard_from_the_manifest_on_the_host() {
    const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
    let (bench, hosts, _) = running(1).await;
    let guarded = hosts[0].world().text(MANIFEST).unwrap().to_owned();
    // `kubeadm upgrade` lists only the member itself.
    let upgraded = guarded.replace(",bootstrap-guard=https://bootstrap-guard.invalid:2380", "");
    let unguarded = upgraded.replace("    - --initial-cluster-state=existing\n", "");
    assert_ne!(guarded, upgraded);
    for (manifest, is_reported) in [(upgraded, false), (unguarded, true)] {
        hosts[0].put(MANIFEST, 0o600, manifest.as_bytes());
        assert_eq!(!finding(&status(&bench).await, "no_bootstrap_guard").is_empty(), is_reported);
    }
}

#[tokio::test(start_paused = true)]
async fn new_static_pods_do_not_take_different_versions_from_their_kubelets() {
    let (fakes, _) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name));
    set_fact(&hosts[1], "kubelet_version", "1.33.4".into());
    let bench = Bench::with(fake_hosts(fakes));
    let pinned = hcl(&ALL[..2], "");
    let refused = refusal(&bench, &pinned.replace("kubernetes_version =", "#")).await;
    assert!(refused.contains("infra1: registry.k8s.io/etcd:3.5.21-0"), "{refused}");
    bench.plan(&pinned).await;
}

#[tokio::test(start_paused = true)]
async fn ca_rotation_does_not_leave_kubeadm_with_the_previous_key() {
    const KEY: &str = "/etc/kubernetes/pki/etcd/ca.key";
    let (bench, hosts, _) = running(1).await;
    hosts[0].put(KEY, 0o600, b"kubeadm's copy");
    let trusting = |names: &str| hcl(&ALL[..1], &format!("certificate_authorities = [{names}]"));
    bench.apply(&trusting(r#""etcd-ca", "next""#)).await;
    let second_step = trusting(r#""next", "etcd-ca""#);
    assert!(refusal(&bench, &second_step).await.contains(&format!("{KEY} on infra0")));
    hosts[0].world().files.remove(KEY);
    bench.apply(&second_step).await;
}
