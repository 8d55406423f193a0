//! Tests that every importable resource type adopts existing objects, and that the next plan is
//! empty.

use std::collections::BTreeMap;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::Env as _;
use quorate_engine::scope::PlanOptions;
use quorate_engine::state::{Entry, Stored};
use quorate_simulator::fake_hosts;
use serde_json::Value as Json;

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::lifecycle::{HOST, hcl};
use crate::members::{ALL, NAMES, assert_converges, hcl as hcl_of, with_systemd};
use crate::running::single_host;

/// The attribute that holds the import ID of each resource type.
const IDS: [(&str, &str); 14] = [
    ("host_file", "path"),
    ("host_directory", "path"),
    ("kubelet_dropin", "drop_in_path"),
    ("pki_certificate", "cert_path"),
    ("pki_crl", "path"),
    ("kubeadm_join", "node_name"),
    ("kubeadm_external_etcd", "control_planes"),
    ("host_kernel", "files"),
    ("host_package", "names"),
    ("host_system_user", "name"),
    ("systemd_service", "name"),
    ("etcd_service", "name"),
    ("etcd_static_pod", "name"),
    ("etcd_cluster", "cluster_id"),
];

/// The types that the tests of all other types do not import. Some need no import.
const NOT_IMPORTED: [&str; 9] = [
    "container_runtime",
    "kube_proxy",
    "kubernetes_key_rotation",
    "kubernetes_manifest",
    "kubernetes_user",
    "pki_ca",
    "etcd_cluster",
    "kubeadm_cluster",
    "kubeadm_node",
];

pub(super) fn objects(bench: &Bench) -> BTreeMap<InstanceAddr, Stored> {
    bench.lock().state().objects.clone()
}

/// Removes objects of the selected types from the state.
fn forget(bench: &Bench, forgets: impl Fn(&str) -> bool) {
    let mut locked = bench.lock();
    let all: Vec<_> = locked.state().objects.keys().cloned().collect();
    let gone = all.into_iter().filter(|addr| forgets(&addr.block.kind));
    let gone: Vec<_> = gone.map(|addr| Entry::Gone { addr }).collect();
    assert!(!gone.is_empty());
    locked.record(&gone).unwrap();
    locked.fold().unwrap();
}

/// Returns `import` blocks for the selected objects of a previous state.
fn imports(objects: &BTreeMap<InstanceAddr, Stored>, imports: impl Fn(&str) -> bool) -> String {
    let wanted = objects.iter().filter(|(addr, _)| imports(&addr.block.kind));
    let block = |(addr, stored): (&InstanceAddr, &Stored)| {
        let (_, attr) = IDS.iter().find(|(kind, _)| **kind == *addr.block.kind).unwrap();
        let id = match &stored.record.attributes()[attr] {
            Json::Array(names) => names[0].as_str().unwrap(),
            Json::Object(files) => files.keys().next_back().unwrap(),
            name => name.as_str().unwrap(),
        };
        format!("import {{\n  to = {addr}\n  id = {id:?}\n}}\n")
    };
    wanted.map(block).collect()
}

/// Returns the attributes of the objects, except those that only a create can know, such as which
/// directories it created, and those that only a refresh reads.
fn known(objects: &BTreeMap<InstanceAddr, Stored>) -> BTreeMap<String, Json> {
    let one = |(addr, stored): (&InstanceAddr, &Stored)| {
        let mut attributes = stored.record.attributes().clone();
        for made in [
            "created_directories",
            "made",
            "added",
            "was_enabled",
            "was_running",
            "visible",
            "cluster_token",
            "etcd_servers",
            "unready",
            "found_flags",
            "join_certificate_pem",
            "serving_certificate_pem",
            "found_certificate",
        ] {
            attributes[made] = Json::Null;
        }
        (addr.to_string(), attributes)
    };
    objects.iter().map(one).collect()
}

#[tokio::test]
async fn every_type_imports_existing_objects() {
    let (bench, host) = single_host(HOST);
    bench.apply(&hcl(1)).await;
    let before = objects(&bench);
    host.world().done.clear();

    let on_host = |kind: &str| !NOT_IMPORTED.contains(&kind);
    forget(&bench, on_host);
    let with_imports = format!("{}\n{}", hcl(1), imports(&before, on_host));
    assert_eq!(bench.apply(&with_imports).await.changes, [""; 0]);
    assert_eq!(bench.plan(&with_imports).await.changes, [""; 0]);
    assert_eq!(bench.plan(&hcl(1)).await.changes, [""; 0]);
    assert_eq!(known(&objects(&bench)), known(&before));
    assert_eq!(host.world().done.len(), 0);

    // The import fails unless the members report the given cluster ID.
    let cluster = |kind: &str| kind == "etcd_cluster";
    forget(&bench, cluster);
    let wrong = imports(&before, cluster).replace("id = \"", "id = \"d");
    let (_, outcome) = bench
        .try_run(&format!("{}\n{wrong}", hcl(1)), quorate_engine::scope::Goal::Converge, true)
        .await;
    let failed = outcome.unwrap().failed;
    assert!(failed[0].1.detail.contains("the members belong to cluster "), "{failed:?}");
    forget(&bench, cluster);
    let with_imports = format!("{}\n{}", hcl(1), imports(&before, cluster));
    assert_eq!(bench.apply(&with_imports).await.changes, [""; 0]);
    assert_eq!(bench.plan(&hcl(1)).await.changes, [""; 0]);
    assert_eq!(known(&objects(&bench)), known(&before));

    // The members need not be in the state before the cluster is imported.
    let but_ca = |kind: &str| on_host(kind) || cluster(kind);
    forget(&bench, but_ca);
    let with_imports = format!("{}\n{}", hcl(1), imports(&before, but_ca));
    assert_eq!(bench.apply(&with_imports).await.changes, [""; 0]);
    assert_eq!(bench.plan(&hcl(1)).await.changes, [""; 0]);
    assert_eq!(known(&objects(&bench)), known(&before));
}

/// Another tool set up members under systemd, with its own paths for settings and certificates.
#[tokio::test(start_paused = true)]
async fn cluster_of_another_tool_is_adopted() {
    let (fakes, simulation) = simulated();
    ALL[..3].iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let with = |more: &str| {
        with_systemd(&hcl_of(&ALL[..3], &format!("settings_file = \"/etc/etcd.env\"\n{more}")))
    };
    let other = Bench::with(fake_hosts(fakes.clone()));
    let paths = "ca_file = \"/etc/ssl/etcd/ca.pem\"\n cert_file = \"/etc/ssl/etcd/member.pem\"\n \
                  key_file = \"/etc/ssl/etcd/member-key.pem\"";
    other.apply(&with(paths)).await;
    let all = objects(&other);
    let (_, ca) = all.iter().find(|(addr, _)| &*addr.block.kind == "pki_ca").unwrap();
    let ca = ca.record.attributes();
    let key = other.env.unseal(ca["sealed_key"].as_str().unwrap()).unwrap();
    let ca = format!(
        "ca_certificate_pem = {:?}\n ca_private_key_pem = {:?}",
        ca["certificate_pem"].as_str().unwrap(),
        std::str::from_utf8(&key).unwrap()
    );

    let bench = Bench::with(fake_hosts(fakes));
    let started = simulation.started();
    assert!(bench.attempt(&with(&ca), PlanOptions::default(), true).await.is_err());
    let import = |name: &&str| {
        format!("import {{\n to = module.etcd.etcd_service.member[{name:?}]\n id = {name:?}\n}}\n")
    };
    let imports: String = NAMES[..3].iter().map(import).collect();
    let without_ca = format!("{}\n{imports}", with(""));
    let refused = bench.attempt(&without_ca, PlanOptions::default(), true).await;
    let Err(refused) = refused else { panic!("the plan replaces the CA of the members") };
    assert!(refused.contains("Cannot rotate the CA in one step"), "{refused}");
    assert_eq!(simulation.started(), started);
    assert_converges(&bench, &simulation, &format!("{}\n{imports}", with(&ca)), &NAMES[..3]).await;
    assert_eq!(simulation.started(), started + 3);
}

/// Adopts the same cluster. No member changes until it is removed from `keep_existing_config`.
#[tokio::test(start_paused = true)]
async fn members_keep_existing_config() {
    let (fakes, simulation) = simulated();
    for (name, _) in &ALL[..4] {
        healthy_host(&fakes, name).put("/opt/etcd-v3.6.5/etcd", 0o755, b"etcd 3.6.5");
    }
    let with = |members: &[(&str, &str)], more: &str| {
        with_systemd(&hcl_of(members, &format!("settings_file = \"/etc/etcd.env\"\n{more}")))
            .replace("etcd_version = \"3.6.5\"", &crate::releases::unmanaged_inputs("3.6.5"))
    };
    let other = Bench::with(fake_hosts(fakes.clone()));
    let foreign = "restrict_peers = false\n extra_args = { snapshot-count = \"5000\" }";
    other.apply(&with(&ALL[..3], foreign)).await;
    let mut all = objects(&other);
    all.retain(|addr, _| &*addr.block.name != "needrestart");
    let (_, ca) = all.iter().find(|(addr, _)| &*addr.block.kind == "pki_ca").unwrap();
    let ca = ca.record.attributes();
    let key = other.env.unseal(ca["sealed_key"].as_str().unwrap()).unwrap();
    let certificate =
        format!("ca_certificate_pem = {:?}\n", ca["certificate_pem"].as_str().unwrap());
    let key = format!("ca_private_key_pem = {:?}\n", std::str::from_utf8(&key).unwrap());

    let bench = Bench::with(fake_hosts(fakes));
    let started = simulation.started();
    let cas = "import {\n to = module.etcd.pki_ca.this[\"etcd-ca\"]\n id = \"etcd-ca\"\n}\n";
    let on_host = |kind: &str| {
        !["pki_ca", "container_runtime", "host_package", "host_system_user"].contains(&kind)
    };
    let imports = format!("{cas}{}", imports(&all, on_host));
    let keeping = |names: &[&str]| format!("keep_existing_config = {names:?}\n{certificate}");
    let first = format!("{}\n{imports}", with(&ALL[..3], &keeping(&NAMES[..3])));
    // An etcd version that Quorate would not install keeps running.
    let older = first.replace("\"3.6.5\"", "\"3.5.1\"");
    assert_eq!(bench.plan(&older).await.changes, [""; 0]);
    assert_eq!(bench.apply(&first).await.changes, [""; 0]);
    assert_eq!(simulation.started(), started);
    let (destroyed, _) = bench.run("", quorate_engine::scope::Goal::Destroy, false).await;
    assert!(
        destroyed.warnings.contains("This plan destroys an adopted cluster"),
        "{}",
        destroyed.warnings
    );

    // Without the CA key, a member restarts with its existing certificate, and none can join.
    let next = with(&ALL[..3], &keeping(&NAMES[1..3]));
    assert_converges(&bench, &simulation, &next, &NAMES[..3]).await;
    assert_eq!(simulation.started(), started + 1);
    let grown = with(&ALL[..4], &keeping(&NAMES[1..3]));
    let refused = bench.attempt(&grown, PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|refused| refused.contains("The CA has no key")));
    let grown = with(&ALL[..4], &format!("{}{key}", keeping(&NAMES[1..3])));
    assert_converges(&bench, &simulation, &grown, &NAMES[..4]).await;
    assert_eq!(simulation.started(), started + 2);
}

#[tokio::test]
async fn no_certificate_is_issued_without_key_of_trusted_ca() {
    let (bench, host) = single_host(HOST);
    bench.apply(&hcl(1)).await;
    let before = objects(&bench);
    host.world().done.clear();

    forget(&bench, |_| true);
    let on_host = |kind: &str| !NOT_IMPORTED.contains(&kind);
    let with_imports = format!("{}\n{}", hcl(1), imports(&before, on_host));
    let refused = bench.attempt(&with_imports, PlanOptions::default(), true).await;
    let Err(refused) = refused else { panic!("the plan issues certificates from another CA") };
    assert!(refused.contains("Cannot rotate the CA in one step"), "{refused}");
    assert!(refused.contains("The members trust CN=etcd-ca (SHA-256 "), "{refused}");
    assert_eq!(host.world().done.len(), 0);
}

#[tokio::test]
async fn imported_object_is_updated_to_match_config() {
    let (bench, host) = single_host(HOST);
    let hcl = |content: &str| {
        format!(
            r#"
            data "host" "fake" {{
              name      = "infra0"
              transport = "fake"
              address   = "10.0.0.6"
            }}
            resource "host_file" "f" {{
              host    = data.host.fake
              path    = "/etc/f"
              content = "{content}"
            }}
            import {{
              to = host_file.f
              id = "infra0:/etc/f"
            }}
            "#
        )
    };
    host.put("/etc/f", 0o644, b"old");
    let planned = bench.apply(&hcl("new")).await;
    assert_eq!(planned.changes, ["Update host_file.f"]);
    assert_eq!(host.world().files["/etc/f"].content, b"new");
    // An object in the state is not imported again.
    assert_eq!(bench.plan(&hcl("new")).await.changes, [""; 0]);
}
