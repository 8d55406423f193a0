//! Deletes and changes each input of the modules `control-plane` and `host-preparation` in turn.
//! Each plan is either refused with a next step, or applied under the invariants.

use std::collections::BTreeSet;

use quorate_engine::scope::PlanOptions;
use quorate_providers::modules::builtin_modules;
use tokio::sync::OnceCell;

use super::desired::Desired;
use super::run::{Ending, Run, Trace};
use crate::fixture::Fixture;
use crate::machines::shared;

/// The name of an input, its value in the running cluster, and another value.
type Input = [&'static str; 3];

const CONTROL_PLANE: [Input; 24] = [
    [
        "etcd",
        "module.etcd",
        r#"merge(module.etcd, { endpoints = slice(module.etcd.endpoints, 0, 2) })"#,
    ],
    ["nodes", "local.machines", r#"merge(local.machines, { cp2 = "10.0.0.99" })"#],
    ["control_plane_endpoint", r#""10.0.0.100:6443""#, r#""10.0.0.101:6443""#],
    ["workers", r#"{ worker0 = "10.0.0.20" }"#, r#"{ worker0 = "10.0.0.29" }"#],
    ["pools", "{}", r#"{ spare = { workers = {}, max_unavailable = "50%" } }"#],
    [
        "node_registration",
        "{ nodes = { taints = [] } }",
        r#"{ workers = { taints = ["a:NoSchedule"], labels = { a = "b" }, kubelet_configuration = { maxPods = 9 } } }"#,
    ],
    ["host_user", "null", r#""ops""#],
    [
        "hosts",
        r#"merge(data.host.fake, { worker0 = data.host.worker["root"] })"#,
        r#"merge(data.host.fake, { worker0 = data.host.worker["ops"] })"#,
    ],
    ["kubernetes_version", r#""1.34.3""#, r#""1.35.0""#],
    ["emulated_version", "null", r#""1.34.3""#],
    ["kubernetes_mirror", r#""https://a.example""#, r#""https://b.example""#],
    [
        "cri_socket",
        r#""unix:///run/containerd/containerd.sock""#,
        r#""unix:///run/crio/crio.sock""#,
    ],
    [
        "cluster_configuration",
        "{ apiServer = local.api_server }",
        "{ apiServer = local.api_server, scheduler = local.scheduler }",
    ],
    ["kubelet_configuration", "local.kubelet", "{ maxPods = 50 }"],
    [
        "files",
        "local.files",
        r#"merge(local.files, { "/etc/kubernetes/audit/policy.yaml" = "rules: []" })"#,
    ],
    ["manifests", "{ cni = local.flannel }", "{ network = local.flannel }"],
    ["users", r#"{ ada = "cluster-admin" }"#, r#"{ ada = "view", bob = "edit" }"#],
    ["kube_proxy_configuration", r#"{ mode = "nftables" }"#, r#"{ mode = "iptables" }"#],
    ["vxlan_firewall", "true", "false"],
    ["certificate_authorities", r#"["first"]"#, r#"["first", "second"]"#],
    ["encryption_keys", r#"["key1"]"#, r#"["key2"]"#],
    [
        "existing_ca_fingerprints",
        "null",
        r#"["5d1c0a6e93b7f2445d1c0a6e93b7f2445d1c0a6e93b7f2445d1c0a6e93b7f244"]"#,
    ],
    ["ignore_preflight_errors", r#"["Mem"]"#, r#"["NumCPU"]"#],
    ["skip_phases", r#"["addon/coredns"]"#, r#"["addon/kube-proxy"]"#],
];

const HOST_PREPARATION: [Input; 13] = [
    ["hosts", "module.kubernetes.hosts", "data.host.fake"],
    ["modules", r#"["overlay", "br_netfilter", "ip_vs"]"#, r#"["overlay"]"#],
    [
        "sysctls",
        r#"{ "net.ipv4.ip_forward" = "1" }"#,
        r#"{ "net.ipv4.ip_forward" = "1", "vm.swappiness" = "0" }"#,
    ],
    ["containerd_version", r#""2.3.8""#, r#""2.4.3""#],
    ["runc_version", r#""1.6.1""#, r#""1.6.2""#],
    ["cni_plugins_version", r#""1.10.0""#, r#""1.11.0""#],
    ["runtime_mirror", r#""https://a.example""#, r#""https://b.example""#],
    ["proxy", r#"{ https_proxy = "http://a" }"#, r#"{ https_proxy = "http://ada:hush@b" }"#],
    ["packages", r#"["jq", "kubelet"]"#, r#"["kubelet"]"#],
    ["package_versions", r#"{ kubelet = "1.34.1" }"#, r#"{ kubelet = "1.34.2", jq = "1.8" }"#],
    [
        "runtime",
        r#"{ service = "containerd.service", file = "/etc/containerd/config.toml", content = "old" }"#,
        r#"{ service = "containerd.service", file = "/etc/containerd/config.toml", content = "new" }"#,
    ],
    ["registries", "{}", r#"{ "docker.io" = { mirrors = ["https://cache.example"] } }"#],
    ["runtime_drop_ins", "{}", r#"{ debug = "[debug]\nlevel = 'warn'" }"#],
];

/// The name of each module's block and of its source, and its inputs.
const MODULES: [(&str, &str, &[Input]); 2] = [
    ("kubernetes", "control-plane", &CONTROL_PLANE),
    ("preparation", "host-preparation", &HOST_PREPARATION),
];

/// The source of a module, one of its inputs, and the new value, or `None` to delete the input.
pub(super) type Edit<'e> = (&'e str, &'e str, Option<&'e str>);

/// Returns an edit, and the one without which the module's validation would refuse it.
pub(super) fn with_dependent(edit: Edit<'_>) -> Vec<Edit<'_>> {
    let (source, ..) = edit;
    let dependent = match edit {
        (_, "workers", None) => ("hosts", Some("data.host.fake")),
        (_, "kubernetes_version", None) => ("kubernetes_mirror", None),
        (_, "emulated_version", Some(_)) => ("kubernetes_version", Some(r#""1.35.0""#)),
        (_, "packages", None) => ("package_versions", None),
        _ => return vec![edit],
    };
    let (name, value) = dependent;
    vec![edit, (source, name, value)]
}

/// Returns the README's example with a worker, and with a value for every input.
pub(super) fn hcl(edits: &[Edit<'_>]) -> String {
    let example = shared::config(&["cp0", "cp1", "cp2"]);
    let (of_etcd, rest) = example.split_once("module \"preparation\"").unwrap();
    let (_, hardening_and_hosts) = rest.split_once("# Pod Security").unwrap();
    let mut hcl = format!("{of_etcd}#{hardening_and_hosts}\n");
    hcl += r#"
        data "host" "worker" {
          for_each  = toset(["root", "ops"])
          name      = "worker0"
          transport = "fake"
          address   = "worker0"
          user      = each.key
        }
    "#;
    for (block, source, inputs) in MODULES {
        hcl += &format!("module {block:?} {{\nsource = \"builtin:{source}\"\n");
        for &[name, value, _] in inputs {
            let edit = edits.iter().find(|(module, input, _)| (*module, *input) == (source, name));
            let value = edit.map_or(Some(value), |(_, _, edited)| *edited);
            hcl.extend(value.map(|value| format!("{name} = {value}\n")));
        }
        hcl += "}\n";
    }
    hcl
}

/// Returns the deletion and the change of each input of a module.
pub(super) fn edits_of(module: &str) -> Vec<Edit<'static>> {
    let mut edits = Vec::new();
    for (_, source, inputs) in MODULES.into_iter().filter(|(_, source, _)| *source == module) {
        for &[name, _, changed] in inputs {
            edits.extend([(source, name, None), (source, name, Some(changed))]);
        }
    }
    // The nodes would then be real hosts, which no test here may contact.
    edits.retain(|edit| *edit != ("control-plane", "hosts", None));
    edits
}

/// Returns the cluster that has the first value of every input.
pub(super) async fn unedited(trace: Trace) -> Run {
    static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
    let desired = Desired { workers: vec!["worker0"], ..Desired::new(false) };
    let fixture = FIXTURE.get_or_init(async || Run::bootstrap(&desired, &hcl(&[])).await).await;
    Run::of(fixture, desired, trace)
}

async fn try_edit(edit: Edit<'_>, trace: Trace) -> Result<(), String> {
    let run = unedited(trace).await;
    let mut nodes = run.desired.nodes();
    let hcl = hcl(&with_dependent(edit));
    // The loader refuses a module without a required input.
    if !run.cluster.bench.can_load(&hcl) {
        return Ok(());
    }
    match run.apply(&hcl, &PlanOptions::default(), None).await? {
        Ending::Refused(_) | Ending::Unchanged => {}
        Ending::Complete if edit == ("control-plane", "workers", None) => {
            nodes.retain(|name| *name != "worker0")
        }
        Ending::Complete => {}
        ending => return Err(format!("the plan was accepted, and then: {ending:?}")),
    }
    run.check_nodes_work(&nodes)
}

#[test]
fn table_has_every_input() {
    for (_, source, inputs) in MODULES {
        let lines = builtin_modules()[source].iter().flat_map(|(_, text)| text.lines());
        let declared: BTreeSet<&str> = lines
            .filter_map(|line| line.strip_prefix("variable \"")?.strip_suffix("\" {"))
            .collect();
        assert_eq!(declared, inputs.iter().map(|[name, ..]| *name).collect());
    }
}

#[tokio::test(start_paused = true)]
async fn each_deleted_or_changed_input_is_refused_or_applied_safely() {
    let mut failures = Vec::new();
    for edit in MODULES.into_iter().flat_map(|(_, source, _)| edits_of(source)) {
        let trace = Trace::default();
        let result = try_edit(edit, trace.clone()).await;
        println!("{edit:?}\n{}", trace.lock().unwrap());
        failures.extend(result.err().map(|why| format!("{edit:?}: {why}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
