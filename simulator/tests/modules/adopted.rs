//! Tests that adopted clusters are as safe to operate as clusters that Quorate created.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::advice::Help;
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::world::{Host, Requirement};
use quorate_operations::adopt::{RunningCluster, discover};
use quorate_operations::health::report::{Report, Request, report};
use quorate_operations::health::status::MemberHost;
use quorate_providers::advice::REPAIR_GUIDE;
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::connection::{Connection, Transport};
use quorate_transport::fake::{Fake, Fakes};

use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, NAMES, hcl, running, with_systemd};
use crate::releases::{installed_in, unmanaged_inputs};
use crate::{Bench, text};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const RESTORED: &str = "/var/lib/etcd-from-backup";
const CA: &str = "/etc/kubernetes/ssl/ca.pem";
/// The file paths that other tools use for members.
const PATHS: &str = "settings_file = \"/etc/etcd.env\"\n ca_file = \"/etc/kubernetes/ssl/ca.pem\"\n \
                      cert_file = \"/etc/etcd/ssl/etcd.pem\"\n key_file = \"/etc/etcd/ssl/etcd-key.pem\"\n";

/// Returns the host of a member, by name or address.
pub(super) fn resolve_host(target: &str) -> Host {
    let (name, _) = ALL.iter().find(|(name, at)| *name == target || *at == target).unwrap();
    fake_host(name)
}

/// Returns a fake host with only a name.
pub(super) fn fake_host(name: &str) -> Host {
    let connection = Connection {
        name: name.to_owned(),
        transport: Transport::Fake,
        address: None,
        port: None,
        user: None,
        sudo: false,
        root: None,
        config_file: None,
    };
    connection.host()
}

pub(super) async fn discovered(bench: &Bench, members: usize) -> RunningCluster {
    let cluster = discover(&*bench.hosts, &[NAMES[0].to_owned()], &resolve_host).await;
    let cluster = cluster.unwrap_or_else(|refused| panic!("{refused:?}"));
    assert_eq!(cluster.members.len(), members);
    cluster
}

/// Returns a module input that discovery derived from the cluster.
pub(super) fn input(cluster: &RunningCluster, name: &str) -> Option<String> {
    let (_, value) = cluster.inputs().into_iter().find(|(input, _)| *input == name)?;
    value.as_str().map(str::to_owned)
}

/// Returns `import` blocks for all objects of a cluster.
pub(super) fn imports(cluster: &RunningCluster) -> String {
    let single = [("pki_ca.this[\"etcd-ca\"]", "etcd-ca"), ("etcd_cluster.this", &*cluster.id)];
    let mut all = single.map(|(to, id)| (to.to_owned(), id.to_owned())).to_vec();
    for (object, ids) in cluster.imports() {
        all.extend(ids.into_iter().map(|(name, id)| (format!("{object}[{name:?}]"), id)));
    }
    let block = |(to, id): (String, String)| {
        format!("import {{\n to = module.etcd.{to}\n id = {id:?}\n}}\n")
    };
    all.into_iter().map(block).collect()
}

pub(super) fn ca(cluster: &RunningCluster) -> String {
    format!("ca_certificate_pem = {:?}\n", cluster.authorities()[0].certificates)
}

/// Creates a kubeadm member, restores a snapshot to another directory, and changes only the volume
/// to point there.
async fn restored_by_the_guide() -> (Bench, Fakes, Arc<Fake>, Arc<Simulation>) {
    let (fakes, simulation) = simulated();
    let host = healthy_host(&fakes, NAMES[0]);
    let other = Bench::with(fake_hosts(fakes.clone()));
    other.apply(&hcl(&ALL[..1], "")).await;
    restore(&host);
    // The simulated kubelet reacts on the next query.
    drop(other.attempt(&hcl(&ALL[..1], ""), PlanOptions::default(), false).await);
    (other, fakes, host, simulation)
}

fn restore(host: &Fake) {
    host.put(
        &format!("{RESTORED}/member/id"),
        0o600,
        b"restored backup infra0=https://10.0.0.6:2380",
    );
    let manifest = String::from_utf8(host.world().files[MANIFEST].content.clone()).unwrap();
    let moved = manifest.replace("path: /var/lib/etcd\n", &format!("path: {RESTORED}\n"));
    assert_ne!(moved, manifest);
    host.put(MANIFEST, 0o600, moved.as_bytes());
}

#[tokio::test(start_paused = true)]
async fn adopted_member_keeps_its_actual_data_dir() {
    let (_, fakes, host, simulation) = restored_by_the_guide().await;
    let (before, started) = (simulation.clusters(), simulation.started());
    let bench = Bench::with(fake_hosts(fakes));
    let cluster = discovered(&bench, 1).await;
    assert_eq!(input(&cluster, "data_dir").as_deref(), Some(RESTORED));
    assert_eq!(BTreeSet::from([cluster.id.clone()]), before);
    let with = |found: &[&str]| {
        hcl(
            &ALL[..1],
            &format!(
                "keep_existing_config = {found:?}\n data_dir = {RESTORED:?}\n{}",
                ca(&cluster)
            ),
        )
    };
    let first = format!("{}\n{}", with(&NAMES[..1]), imports(&cluster));
    assert_eq!(bench.apply(&first).await.changes, [""; 0]);
    assert_eq!(simulation.started(), started);
    bench.apply(&with(&[])).await;
    assert_eq!((simulation.clusters(), simulation.started()), (before, started + 1));
    let manifest = String::from_utf8(host.world().files[MANIFEST].content.clone()).unwrap();
    assert!(manifest.contains(&format!("--data-dir={RESTORED}")), "{manifest}");
}

/// The same procedure on a cluster that Quorate created, whose configuration still has the old
/// directory.
#[tokio::test(start_paused = true)]
async fn member_is_not_reverted_to_old_data() {
    let (bench, _, _, simulation) = restored_by_the_guide().await;
    let (before, started) = (simulation.clusters(), simulation.started());
    let refused = bench.attempt(&hcl(&ALL[..1], ""), PlanOptions::default(), true).await;
    let Err(refused) = refused else { panic!("{:#?}", refused.unwrap().0.steps) };
    assert!(refused.contains("data_dir"), "{refused}");
    assert_eq!((simulation.clusters(), simulation.started()), (before.clone(), started));
    let moved = hcl(&ALL[..1], &format!("data_dir = {RESTORED:?}"));
    bench.apply(&moved).await;
    assert_eq!(simulation.clusters(), before);
    assert_eq!(bench.plan(&moved).await.changes, [""; 0]);
}

/// Sets up members as kubeasz does: an API server on the same host reads the same CA file.
async fn foreign_cluster() -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>, String, String) {
    let (fakes, simulation) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name)).to_vec();
    let other = Bench::with(fake_hosts(fakes.clone()));
    other.apply(&with_systemd(&hcl(&ALL[..3], PATHS))).await;
    let bench = Bench::with(fake_hosts(fakes));
    let cluster = discovered(&bench, 3).await;
    (bench, hosts, simulation, imports(&cluster), format!("{PATHS}{}", ca(&cluster)))
}

#[tokio::test(start_paused = true)]
async fn imported_files_remain_when_member_leaves() {
    let (bench, hosts, simulation, imports, inputs) = foreign_cluster().await;
    let with = |members: usize, found: &[&str]| {
        with_systemd(&hcl(&ALL[..members], &format!("keep_existing_config = {found:?}\n{inputs}")))
    };
    assert_eq!(bench.apply(&format!("{}\n{imports}", with(3, &NAMES[..3]))).await.steps, [""; 0]);
    // The last member leaves with its existing configuration, the one before with Quorate's files.
    bench.apply(&with(3, &NAMES[2..3])).await;
    for (members, host) in [(2, &hosts[2]), (1, &hosts[1])] {
        let planned = bench.apply(&with(members, &[])).await;
        assert!(
            text(&planned.diagnostics).contains("Imported objects will not be deleted"),
            "{}",
            text(&planned.diagnostics)
        );
        assert_eq!(simulation.voters(), NAMES[..members]);
        let world = host.world();
        assert!(world.files.contains_key(CA) && world.files.contains_key("/etc/etcd/ssl/etcd.pem"));
        assert!(!world.files.contains_key("/etc/systemd/system/etcd.service"));
        let aside = world.files.keys().any(|path| path.contains("/.etcd.service-"));
        assert!(aside, "{:?}", world.files.keys());
    }
    assert_eq!(simulation.quorum_losses(), [""; 0]);
    // An explicit destroy deletes imported files too.
    bench.run(&with(1, &[]), Goal::Destroy, true).await;
    assert!(!hosts[0].world().files.contains_key(CA));
}

#[tokio::test(start_paused = true)]
async fn member_keeping_config_reports_deferred_settings() {
    let (bench, _, simulation, imports, inputs) = foreign_cluster().await;
    let found = format!("keep_existing_config = {:?}\n", &NAMES[..3]);
    let first = with_systemd(&hcl(&ALL[..3], &format!("{found}{inputs}")));
    bench.apply(&format!("{first}\n{imports}")).await;
    // Settings that are not applied to these members are still reported.
    let planned = bench
        .plan(
            &first.replace(&found, &format!("{found} extra_args = {{ log-level = \"debug\" }}\n")),
        )
        .await;
    assert_eq!(planned.changes, [""; 0]);
    assert!(
        text(&planned.diagnostics).contains("settings are not applied: extra_args"),
        "{}",
        text(&planned.diagnostics)
    );
    assert_eq!(simulation.quorum_losses(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_image_is_on_all_hosts_before_the_first_member_restarts() {
    let (bench, hosts, simulation) = running(3).await;
    let started = simulation.started();
    hosts[2].world().missing_images.insert("registry.k8s.io/etcd:3.6.17-0".to_owned());
    let newer = hcl(&ALL[..3], "image = \"registry.k8s.io/etcd:3.6.17-0\"");
    let (_, outcome) = bench.attempt(&newer, PlanOptions::default(), true).await.unwrap();
    assert!(!outcome.unwrap().is_complete());
    assert_eq!(simulation.started(), started);
}

/// A permanently lost member must be removed first, and so must a second learner.
#[tokio::test(start_paused = true)]
async fn adopting_degraded_cluster_is_refused_with_next_step() {
    let help = async |bench: &Bench| {
        let refusal =
            discover(&*bench.hosts, &["infra0".to_owned()], &resolve_host).await.unwrap_err();
        refusal.help.unwrap().plain()
    };
    let (bench, _, simulation) = running(3).await;
    simulation.kill("infra2");
    let advice = help(&bench).await;
    assert!(advice.contains("etcdctl member remove") && advice.contains(REPAIR_GUIDE), "{advice}");
    let (bench, _, simulation) = running(3).await;
    for (name, address) in &ALL[3..] {
        simulation.add_by_hand(&format!("https://{address}:2380"), true);
        simulation.start_by_hand(&format!("https://{address}:2380"), name);
    }
    let advice = help(&bench).await;
    assert!(advice.contains("etcdctl member promote"), "{advice}");
}

/// A drop-in would keep overriding the unit that Quorate writes.
#[tokio::test(start_paused = true)]
async fn unit_with_drop_in_is_not_replaced() {
    let (bench, hosts, simulation, imports, inputs) = foreign_cluster().await;
    let drop_in = "/etc/systemd/system/etcd.service.d/override.conf";
    {
        let mut world = hosts[0].world();
        let unit = world.units.get_mut("etcd.service").unwrap().as_mut().unwrap();
        unit.overrides.push(drop_in.to_owned());
    }
    let findings = discovered(&bench, 3).await.findings(bench.env.now);
    assert!(findings.iter().any(|finding| finding.detail.contains(drop_in)));
    let with = |found: &[&str], more: &str| {
        with_systemd(&hcl(&ALL[..3], &format!("keep_existing_config = {found:?}\n{inputs}{more}")))
    };
    bench.apply(&format!("{}\n{imports}", with(&NAMES[..3], ""))).await;
    let started = simulation.started();
    let changed = with(&NAMES[1..3], "extra_args = { log-level = \"debug\" }");
    let refused = bench.attempt(&changed, PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|refused| refused.contains(drop_in)));
    assert_eq!(simulation.started(), started);
}

/// Gets the status from a host that is not in the state and runs its member under systemd.
#[tokio::test(start_paused = true)]
async fn status_discovers_member_on_unknown_host() {
    let (bench, _, _, _, _) = foreign_cluster().await;
    let hosts = vec![MemberHost::unknown(resolve_host(NAMES[0]))];
    let Report { clusters: found, failed, findings, .. } =
        report(&*bench.hosts, Request { hosts, now: crate::NOW, ..Request::default() }).await;
    assert_eq!((found.len(), failed.len()), (1, 0));
    assert_eq!((found[0].healthy(), findings.len()), (3, 0), "{found:#?}");
}

/// Only one host is queried, so nothing is known about the firewalls or the members of the others.
#[tokio::test(start_paused = true)]
async fn status_of_one_host_does_not_blame_a_firewall_for_stopped_peers() {
    let (bench, _, simulation, _, _) = foreign_cluster().await;
    simulation.kill(NAMES[1]);
    simulation.kill(NAMES[2]);
    let hosts = vec![MemberHost::unknown(resolve_host(NAMES[0]))];
    let request = Request { hosts, now: crate::NOW, ..Request::default() };
    let findings = report(&*bench.hosts, request).await.findings;
    let help: String = findings
        .iter()
        .filter_map(|finding| finding.diagnostic.help.as_ref())
        .map(Help::plain)
        .collect();
    assert!(help.contains("may be down") && !help.contains("No firewall"), "{findings:#?}");
}

/// Kubespray names each member's certificate after its host.
#[tokio::test(start_paused = true)]
async fn member_added_to_an_adopted_cluster_uses_its_certificate_directory() {
    let (fakes, _simulation) = simulated();
    let mut paths = String::new();
    for name in &NAMES[..2] {
        healthy_host(&fakes, name);
        let stem = format!("/etc/ssl/etcd/{name}");
        paths += &format!("{name} = {{ cert_file = \"{stem}.pem\", key_file = \"{stem}.key\" }},");
    }
    let bench = Bench::with(fake_hosts(fakes));
    let inputs = format!("member_certificates = {{ {paths} }}");
    bench.apply(&with_systemd(&hcl(&ALL[..2], &inputs))).await;
    let cluster = discovered(&bench, 2).await;
    assert_eq!(input(&cluster, "cert_file").as_deref(), Some("/etc/ssl/etcd/member.crt"));
    assert_eq!(input(&cluster, "key_file").as_deref(), Some("/etc/ssl/etcd/member.key"));
}

#[tokio::test(start_paused = true)]
async fn new_host_without_the_unmanaged_binary_fails_the_plan() {
    let (fakes, _simulation) = simulated();
    let host = healthy_host(&fakes, NAMES[0]);
    let binary = format!("{}/etcd", installed_in("3.6.5"));
    host.world().unmet.insert(Requirement::Tools(binary), "etcd is not installed");
    let bench = Bench::with(fake_hosts(fakes));
    let managed = with_systemd(&hcl(&ALL[..1], ""));
    let unmanaged = managed.replace("etcd_version = \"3.6.5\"", &unmanaged_inputs("3.6.5"));
    let refused = bench.attempt(&unmanaged, PlanOptions::default(), false).await;
    assert!(refused.is_err_and(|refused| refused.contains("etcd is not installed")));
    // The plan for a release uploads that binary.
    assert!(bench.attempt(&managed, PlanOptions::default(), false).await.is_ok());
}
