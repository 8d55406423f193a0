//! The summary gives a running Kubernetes cluster its own changes, order and downtime.

use quorate::review::{Detail, kubernetes_access};
use quorate::view::{ViewOptions, plan};
use quorate_engine::scope::Goal;
use quorate_simulator::API_SERVER;

use crate::golden;
use crate::running::{NOW, SimulatedCluster};

const HOSTS: [(&str, &str); 8] = [
    ("infra0", "10.0.0.6"),
    ("cp0", "10.0.1.1"),
    ("cp1", "10.0.1.2"),
    ("w0", "10.0.1.3"),
    ("w1", "10.0.1.4"),
    ("w2", "10.0.1.5"),
    ("infra1", "10.0.0.7"),
    ("infra2", "10.0.0.8"),
];
const SECOND_NODE: &str = r#", cp1 = "10.0.1.2""#;

/// The rows of a default terminal.
const SCREEN: usize = 24;

/// As in `docs/reconfigure-kubernetes.md`.
const AUDIT: &str = r#"
    files = { "/etc/kubernetes/audit/policy.yaml" = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n  - level: Metadata\n" }
    cluster_configuration = {
      apiServer = {
        extraArgs = {
          audit-policy-file = "/etc/kubernetes/audit/policy.yaml"
          audit-log-path    = "/var/log/kubernetes/audit.log"
        }
        extraVolumes = [
          { name = "audit", hostPath = "/etc/kubernetes/audit", mountPath = "/etc/kubernetes/audit", readOnly = true },
          { name = "audit-log", hostPath = "/var/log/kubernetes", mountPath = "/var/log/kubernetes", pathType = "DirectoryOrCreate" },
        ]
      }
    }"#;

fn hcl(inputs: &str) -> String {
    format!(
        r#"
        data "host" "all" {{
          for_each  = toset(["infra0", "cp0", "cp1", "w0", "w1", "w2"])
          name      = each.key
          transport = "fake"
          address   = each.key
        }}
        module "etcd" {{
          source             = "builtin:etcd-static-pod"
          members            = {{ infra0 = "10.0.0.6" }}
          hosts              = {{ infra0 = data.host.all["infra0"] }}
          kubernetes_version = "1.34.1"
          extra_args         = {{ log-level = "info" }}
        }}
        locals {{
          nodes   = {{ cp0 = "10.0.1.1"{SECOND_NODE} }}
          workers = {{ w0 = "10.0.1.3", w1 = "10.0.1.4", w2 = "10.0.1.5" }}
        }}
        module "kubernetes" {{
          source  = "builtin:control-plane"
          etcd    = module.etcd
          nodes   = local.nodes
          workers = local.workers
          hosts   = {{ for name, _ in merge(local.nodes, local.workers) : name => data.host.all[name] }}
          control_plane_endpoint = "10.0.0.100:6443"
          {inputs}
        }}
        resource "systemd_service" "runtime" {{
          host       = data.host.all["w0"]
          name       = "containerd.service"
          restart_on = {{ configuration = "first" }}
        }}
        resource "systemd_service" "proxy" {{
          host       = data.host.all["w0"]
          name       = "haproxy.service"
          restart_on = {{ configuration = "first" }}
        }}
        "#
    )
}

fn fresh() -> SimulatedCluster {
    let cluster = SimulatedCluster::of(&HOSTS);
    for unit in ["containerd.service", "haproxy.service"] {
        cluster.fakes[3].unit(unit, "active", "enabled", &[]);
    }
    cluster
}

async fn running(hcl: &str) -> SimulatedCluster {
    let cluster = fresh();
    let made = cluster.run(hcl, Goal::Converge, NOW, true).await;
    assert!(made.outcome.is_some_and(|outcome| outcome.is_complete()), "{:?}", made.diagnostics);
    cluster
}

fn summary(plan: &str) -> &str {
    let start = plan.find("Summary").unwrap_or_else(|| panic!("{plan}"));
    &plan[start..]
}

#[tokio::test(start_paused = true)]
async fn changes_of_nodes_have_an_order_and_a_downtime() {
    let cluster = running(&hcl("")).await;
    cluster.simulation.workload(|workload| workload.add_pod("scratch", "w2", None));
    let audit = cluster.plan(&hcl(AUDIT), Goal::Converge, NOW).await;
    golden("kubernetes-audit", &audit);
    assert!(summary(&audit).lines().count() <= SCREEN, "{audit}");
    assert_eq!(audit.matches("kubernetes/audit.log").count(), 1, "{audit}");

    for (name, changed, goal) in [
        ("kubelets", hcl("kubelet_configuration = { maxPods = 200 }"), Goal::Converge),
        ("services", hcl("").replace("first", "second"), Goal::Converge),
        ("removal", hcl("").replace(r#", w2 = "10.0.1.5""#, ""), Goal::Converge),
        ("etcd-restart", hcl("").replace("\"info\"", "\"warn\""), Goal::Converge),
        ("destroy", hcl(""), Goal::Destroy),
    ] {
        let plan = cluster.plan(&changed, goal, NOW).await;
        golden(&format!("kubernetes-{name}"), summary(&plan));
        assert!(goal == Goal::Destroy || !plan.contains("outside of the clusters"), "{plan}");
    }
}

#[tokio::test(start_paused = true)]
async fn renamed_worker_is_summarized_with_both_names() {
    let cluster = running(&hcl("")).await;
    let renamed = hcl("").replace("w2 =", "w3 =");
    let renamed = renamed.replace("all[name]", r#"all[name == "w3" ? "w2" : name]"#);
    let plan = cluster.plan(&renamed, Goal::Converge, NOW).await;
    assert!(summary(&plan).contains("Replace the worker w2 with w3"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn verbose_plan_does_not_show_observations_as_removals() {
    let cluster = running(&hcl("")).await;
    let made = cluster.run(&hcl(AUDIT), Goal::Converge, NOW, false).await;
    let verbose = ViewOptions::new(false, 80).with(Detail::Full);
    let mut out = Vec::new();
    plan::render(&made.planning.unwrap().plan, verbose, &mut out).unwrap();
    let text = String::from_utf8(out).unwrap();
    assert!(text.contains(r#"~ resource "kubeadm_cluster""#), "{text}");
    assert!(!text.contains("-> null"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn first_plan_lists_hardening_under_access_only_if_it_is_weakened() {
    let inputs = r#"
        files                 = local.files
        kubelet_configuration = local.kubelet
        cluster_configuration = { apiServer = local.api_server, scheduler = local.scheduler }"#;
    let hardened = hcl(inputs) + include_str!("../../examples/three-machines/hardening.hcl");
    let cluster = SimulatedCluster::of(&HOSTS);
    for unit in ["containerd.service", "haproxy.service"] {
        cluster.fakes[3].unit(unit, "active", "enabled", &[]);
    }
    for (setting, strong, weak) in [
        ("profiling", "profiling = false", "profiling = true"),
        ("tls-cipher-suites", "RSA_WITH_AES_128_GCM_SHA256", "RSA_WITH_RC4_128_SHA"),
        ("tlsCipherSuites", "TLS_ECDHE_RSA", "TLS_RSA"),
        ("audit-log-path", "/var/log/kubernetes/audit.log", "/dev/null"),
    ] {
        for (hcl, is_listed) in [(hardened.clone(), false), (hardened.replace(strong, weak), true)]
        {
            let plan = cluster.plan(&hcl, Goal::Converge, NOW).await;
            assert_eq!(summary(&plan).contains(setting), is_listed, "{setting}: {plan}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn restart_of_the_only_api_server_is_downtime() {
    let cluster = running(&hcl("").replace(SECOND_NODE, "")).await;
    let plan = cluster.plan(&hcl(AUDIT).replace(SECOND_NODE, ""), Goal::Converge, NOW).await;
    assert!(plan.contains("Downtime    No API server is spare"), "{plan}");
}

fn with_second_member() -> String {
    hcl("")
        .replace(r#"["infra0", "#, r#"["infra0", "infra1", "#)
        .replace(r#"{ infra0 = "10"#, r#"{ infra1 = "10.0.0.7", infra0 = "10"#)
        .replace("{ infra0 = data", r#"{ infra1 = data.host.all["infra1"], infra0 = data"#)
}

/// The first member is then no longer a part of every quorum.
fn with_three_members() -> String {
    with_second_member()
        .replace(r#"["infra0", "#, r#"["infra0", "infra2", "#)
        .replace(r#"{ infra1 = "10"#, r#"{ infra2 = "10.0.0.8", infra1 = "10"#)
        .replace("{ infra1 = data", r#"{ infra2 = data.host.all["infra2"], infra1 = data"#)
}

#[tokio::test(start_paused = true)]
async fn stopped_api_server_is_no_spare_for_urgent_etcd_endpoints() {
    let cluster = running(&hcl("")).await;
    let plan = cluster.plan(&with_three_members(), Goal::Converge, NOW).await;
    assert!(summary(&plan).contains("None for the Kubernetes API"), "{plan}");

    cluster.fakes[2].world().files.remove(API_SERVER);
    let plan = cluster.plan(&with_three_members(), Goal::Converge, NOW).await;
    assert!(summary(&plan).contains("No API server is spare"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn new_node_is_a_spare_only_if_the_api_server_can_wait_for_its_etcd_endpoints() {
    let cluster = running(&hcl("").replace(SECOND_NODE, "")).await;
    let plan = cluster.plan(&with_second_member(), Goal::Converge, NOW).await;
    assert!(summary(&plan).contains("Add the node cp1"), "{plan}");
    assert!(summary(&plan).contains("None for the Kubernetes API"), "{plan}");

    let plan = cluster.plan(&with_three_members(), Goal::Converge, NOW).await;
    assert!(summary(&plan).contains("No API server is spare"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn upgrade_names_its_versions_its_order_and_a_blocking_budget() {
    let at = |version: &str| hcl(&format!("kubernetes_version = {version:?}"));
    let cluster = running(&at("1.34.1")).await;
    cluster.simulation.workload(|workload| {
        workload.add_pod("web", "w2", Some("ReplicaSet"));
        workload.is_budget_exhausted = true;
    });
    let plan = cluster.plan(&at("1.35.0"), Goal::Converge, NOW).await;
    golden("kubernetes-upgrade", summary(&plan));
    assert!(plan.contains("disruption budget"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn new_minor_version_of_a_kubelet_waits_for_another_api_server() {
    let at = |version: &str| hcl(&format!("kubernetes_version = {version:?}"));
    let cluster = running(&at("1.34.1")).await;
    // The first gate is that of the components.
    for (version, expected) in [("1.34.2", 1), ("1.35.0", 3)] {
        let made = cluster.run(&at(version), Goal::Converge, NOW, false).await;
        let objects = made.planning.unwrap().plan.objects;
        let address = r#"module.kubernetes.kubeadm_node.control_plane["cp0"]"#;
        let node = objects.iter().find(|object| object.addr.to_string() == address).unwrap();
        let steps: Vec<String> =
            node.change.steps().iter().map(|step| step.op.to_string()).collect();
        let gates = steps.iter().filter(|step| step.contains("another API server"));
        assert_eq!(gates.count(), expected, "{steps:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_joins_again_is_listed_under_access() {
    let cluster = running(&hcl("")).await;
    cluster.fakes[4].world().files.remove("/etc/kubernetes/kubelet.conf");
    let plan = cluster.plan(&hcl(""), Goal::Converge, NOW).await;
    golden("kubernetes-rejoin", summary(&plan));
}

#[tokio::test(start_paused = true)]
async fn destroy_loses_no_key_to_a_snapshot() {
    let encrypted = hcl(r#"encryption_keys = ["key1"]"#);
    let cluster = running(&encrypted).await;
    let plan = cluster.plan(&encrypted, Goal::Destroy, NOW).await;
    golden("kubernetes-destroy-encrypted", &plan[plan.find("Data loss").unwrap()..]);
}

#[tokio::test(start_paused = true)]
async fn settings_that_adopt_shows_are_those_that_affect_security() {
    let inputs = r#"cluster_configuration = { apiServer = { extraArgs = {
        oidc-issuer-url = "https://evil.example", v = "2"
    } } }
    encryption_keys   = ["identity", "key1"]
    node_registration = { w1 = { kubelet_flags = { anonymous-auth = "true" } } }"#;
    // Like an import, this plan changes nothing.
    let cluster = running(&hcl(inputs)).await;
    let made = cluster.run(&hcl(inputs), Goal::Converge, NOW, false).await;
    let lines = kubernetes_access(&made.planning.unwrap().plan);
    golden("kubernetes-adopted-settings", &(lines.join("\n") + "\n"));
}

#[tokio::test(start_paused = true)]
async fn new_worker_has_no_old_values() {
    let only_w0 = r#", w1 = "10.0.1.4", w2 = "10.0.1.5""#;
    let of_w0 = r#"w0 = { taints = ["gpu:NoSchedule"], kubelet_flags = { max-pods = 50 } }"#;
    let registered = |entries: &str| hcl(&format!("node_registration = {{ {entries} }}"));
    let cluster = running(&registered(of_w0).replace(only_w0, "")).await;
    let added = registered(&format!("{of_w0}, w2 = {{ kubelet_flags = {{ max-pods = 9 }} }}"));
    let summary = cluster.summary(&added).await;
    let access = summary["access"].as_array().unwrap().iter();
    let settings = access.filter(|line| line["kind"] == "kubernetes");
    let expected = r#"Kubernetes, kubelet_flags.max-pods: (unset) -> "9" (on w2)"#;
    assert_eq!(Vec::from_iter(settings.map(|line| &line["description"])), [expected]);
}

#[tokio::test(start_paused = true)]
async fn many_new_workers_are_counted() {
    let names = Vec::from_iter((0..30).map(|number| format!("web{number}")));
    let addresses = Vec::from_iter((0..30).map(|number| format!("10.0.2.{}", number + 1)));
    let pool = r#"pools = { web = {
        workers = local.web
        labels  = { tier = "web" }
        kubelet_configuration = { readOnlyPort = 10255 }
    } }"#;
    let web = r#"locals {
        web = { for number in range(30) : "web${number}" => "10.0.2.${number + 1}" }
    }"#;
    let hcl = hcl(pool)
        .replace(r#"toset(["infra0", "#, r#"setunion(keys(local.web), ["infra0", "#)
        .replace("local.workers)", "local.workers, local.web)");
    let of_pool = names.iter().zip(&addresses).map(|(name, address)| (&**name, &**address));
    let cluster = SimulatedCluster::of(&Vec::from_iter(HOSTS.into_iter().chain(of_pool)));
    for unit in ["containerd.service", "haproxy.service"] {
        cluster.fakes[3].unit(unit, "active", "enabled", &[]);
    }
    let plan = cluster.plan(&(hcl + web), Goal::Converge, NOW).await;
    let words = Vec::from_iter(summary(&plan).split_whitespace()).join(" ");
    assert!(words.contains("can be placed on 33 workers"), "{plan}");
    assert!(words.contains("kubelet_configuration.readOnlyPort"), "{plan}");
    assert!(words.contains("and 23 more)") && !words.contains("web29"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn field_that_a_pool_takes_away_is_shown() {
    let with = |fields: &str| {
        let inputs = format!(
            r#"kubelet_configuration = {{ protectKernelDefaults = true }}
            pools = {{ gpu = {{ workers = {{ w1 = "10.0.1.4", w2 = "10.0.1.5" }}, {fields} }} }}"#
        );
        hcl(&inputs).replace("workers = local.workers", r#"workers = { w0 = "10.0.1.3" }"#)
    };
    let without_field = with("kubelet_configuration = { protectKernelDefaults = null }");
    let plan = running(&with("")).await.plan(&without_field, Goal::Converge, NOW).await;
    golden("kubernetes-pool-loses-field", summary(&plan));
}

#[tokio::test(start_paused = true)]
async fn new_cluster_names_its_pools() {
    let pool = r#"pools = { gpu = { workers = { w1 = "10.0.1.4", w2 = "10.0.1.5" } } }"#;
    let hcl = hcl(pool).replace("workers = local.workers", r#"workers = { w0 = "10.0.1.3" }"#);
    let plan = fresh().plan(&hcl, Goal::Converge, NOW).await;
    let words = Vec::from_iter(summary(&plan).split_whitespace()).join(" ");
    assert!(words.contains("3 workers: w0, w1, w2. Pools: gpu (2 workers)"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn move_to_a_pool_names_its_workers() {
    let cluster = running(&hcl("")).await;
    let pool = r#"pools = { gpu = {
        workers = { w1 = "10.0.1.4", w2 = "10.0.1.5" }
        labels  = { tier = "gpu" }
        taints  = ["gpu=yes:NoSchedule"]
        kubelet_configuration = { maxPods = 30 }
    } }"#;
    let moved = hcl(pool).replace("workers = local.workers", r#"workers = { w0 = "10.0.1.3" }"#);
    golden("kubernetes-pool", &cluster.plan(&moved, Goal::Converge, NOW).await);
}

#[tokio::test(start_paused = true)]
async fn pool_that_goes_back_or_catches_up_can_be_reverted() {
    let with = |field: &str| {
        let inputs = format!(
            r#"kubernetes_version = "1.35.0"
            pools = {{ gpu = {{ workers = {{ w1 = "10.0.1.4", w2 = "10.0.1.5" }}, {field} }} }}"#
        );
        hcl(&inputs).replace("workers = local.workers", r#"workers = { w0 = "10.0.1.3" }"#)
    };
    let (held, current) = (with(r#"kubelet_version = "1.34.1""#), with(""));
    for (name, from, to) in [("goes-back", &current, &held), ("catches-up", &held, &current)] {
        let plan = running(from).await.plan(to, Goal::Converge, NOW).await;
        golden(&format!("kubernetes-pool-{name}"), summary(&plan));
    }
}
