//! The state and the identity are lost, and the cluster is imported under its configuration.

use std::fs;
use std::sync::Arc;

use quorate_engine::apply::{Run, Stop};
use quorate_engine::config_graph::build;
use quorate_engine::diag::Diagnostics;
use quorate_engine::event::IgnoreEvents;
use quorate_engine::state::State;
use quorate_operations::adopt::lost_state::{self, Imported};
use quorate_providers::seal::{Sealer, Unsealer, generate_identity};
use quorate_transport::fake::Fake;
use tokio::sync::watch;

use super::shared::config;
use super::{Cluster, NONE, assert_fails, without};
use crate::control_plane::read;
use crate::members::{ALL, hcl, running, running_services, with_systemd};
use crate::{Bench, NOW, TestEnv, fresh_hosts, registry_with_builtins, text};

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const REPLACED: [&str; 3] = ["cp1", "cp2", "cp3"];
const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
const DIFFERS: &str = "Configuration differs from the hosts";
const ROTATION: [&str; 3] =
    [r#"["etcd-ca", "etcd-ca-2026"]"#, r#"["etcd-ca-2026", "etcd-ca"]"#, r#"["etcd-ca-2026"]"#];

impl Bench {
    /// Deletes the state, and replaces the identity.
    pub(super) fn lose_state(&mut self) {
        self.dir = tempfile::tempdir().unwrap();
        let identity = generate_identity(time::OffsetDateTime::UNIX_EPOCH);
        self.env = Arc::new(TestEnv {
            sealer: Sealer::for_recipients([&identity.recipient]).unwrap(),
            unsealer: Unsealer::with_identities(&identity.text).unwrap(),
            now: NOW,
        });
    }

    /// Imports the cluster as `state recover` does, or returns the errors.
    pub(super) async fn import(&self, hcl: &str) -> Result<Imported, String> {
        let (inputs, mut diagnostics) = (self.inputs(hcl), Diagnostics::default());
        let run = Run {
            inputs: &inputs,
            config_graph: &build(&inputs.config, &mut diagnostics).unwrap(),
            world: self.world(),
            env: self.env.clone(),
            events: Arc::new(IgnoreEvents),
            parallelism: 10,
            stop: watch::channel(Stop::Run).1,
        };
        let mut locked = self.lock();
        let imported = Box::pin(lost_state::import(&run, &locked, &mut diagnostics)).await;
        assert!(!fs::exists(self.dir.path().join("state.json")).unwrap());
        let imported = imported.map_err(|_| text(&diagnostics))?;
        imported.save(&mut locked).unwrap();
        Ok(imported)
    }

    /// Loses the state and imports it. Asserts that it has the same objects and members, that no
    /// host has changed, and that the next plan is empty.
    pub(super) async fn recover(&mut self, hcl: &str, hosts: &[Arc<Fake>]) {
        let lost = self.lock().state().clone();
        self.lose_state();
        hosts.iter().for_each(|host| host.world().done.clear());
        let imported = self.import(hcl).await.unwrap_or_else(|errors| panic!("{errors}"));
        for host in hosts {
            assert_eq!(host.world().done, []);
        }
        let planned = self.plan(hcl).await;
        assert_eq!(planned.changes, NONE, "{:#?}", planned.steps);
        assert_eq!(imported.pending, []);
        let outline = |state: &State| -> Vec<String> {
            let objects = state.objects.iter();
            objects.map(|(addr, it)| format!("{addr} {:?} {:?}", it.member_id, it.origin)).collect()
        };
        if !hcl.contains("ca_certificate_pem") {
            assert_eq!(outline(&imported.state), outline(&lost));
        }
        assert_eq!(imported.state.clusters.len(), lost.clusters.len());
    }
}

impl Cluster {
    fn hosts(&self, names: &[&str]) -> Vec<Arc<Fake>> {
        names.iter().map(|name| self.host(name)).collect()
    }

    async fn recovered() -> Cluster {
        let mut cluster = Cluster::shared().await;
        cluster.simulation.rewrite_secrets("cp0");
        let hosts = cluster.hosts(&THREE);
        cluster.bench.recover(&config(&THREE), &hosts).await;
        cluster
    }
}

/// Adds an input to the etcd module.
fn with(hcl: &str, input: &str) -> String {
    hcl.replace("key_algorithm", &format!("{input}\nkey_algorithm"))
}

fn with_cas(hcl: &str, cas: &str) -> String {
    with(hcl, &format!("certificate_authorities = {cas}"))
}

#[tokio::test(start_paused = true)]
async fn imported_cluster_rotates_its_ca_replaces_a_machine_and_is_rebuilt() {
    let cluster = Box::pin(Cluster::recovered()).await;
    let key = read(&cluster.host("cp0"), CA_KEY);
    assert_fails(cluster.apply(&config(&REPLACED)).await, &["certificate_authorities"]);

    let rotations =
        lost_state::rotations(cluster.bench.lock().state(), &registry_with_builtins(), 2026);
    let edits: Vec<&str> = rotations.iter().map(|rotation| &*rotation.edit).collect();
    assert_eq!(edits, [format!("certificate_authorities = {}", ROTATION[0])]);
    for cas in ROTATION {
        cluster.apply(&with_cas(&config(&THREE), cas)).await.unwrap();
    }

    let replaced = with_cas(&config(&REPLACED), ROTATION[2]);
    cluster.apply(&replaced).await.unwrap();
    cluster.assert_kept_serving();
    assert!(cluster.simulation.are_secrets_readable());
    assert_eq!(cluster.host("cp0").world().text(CA_KEY), None);

    REPLACED.iter().for_each(|name| cluster.reinstall(name));
    Box::pin(cluster.rebuild_shared(&replaced, &[])).await.unwrap();
    assert_eq!(cluster.simulation.api_servers().into_values().collect::<Vec<_>>(), [true; 3]);
    assert_eq!(read(&cluster.host("cp3"), CA_KEY), key);
    assert!(cluster.simulation.are_secrets_readable());
}

#[tokio::test(start_paused = true)]
async fn cluster_that_is_lost_before_the_rotation_is_rebuilt_with_a_new_ca() {
    let cluster = Box::pin(Cluster::recovered()).await;
    THREE.iter().for_each(|name| cluster.reinstall(name));
    let refused = Box::pin(cluster.rebuild_shared(&config(&THREE), &[])).await;
    assert_fails(refused, &["The CA has no key", "replace its name"]);
    let new_ca = with_cas(&config(&THREE), ROTATION[2]);
    Box::pin(cluster.rebuild_shared(&new_ca, &[])).await.unwrap();
    assert_eq!(cluster.simulation.api_servers().into_values().collect::<Vec<_>>(), [true; 3]);
    assert!(cluster.simulation.are_secrets_readable());
}

#[tokio::test(start_paused = true)]
async fn configuration_that_would_restart_something_is_refused() {
    let mut cluster = Cluster::shared().await;
    cluster.bench.lose_state();
    let applied = config(&THREE);
    for (hcl, reason) in [
        (with(&applied, "extra_args = { snapshot-count = 5 }"), "/etc/default/etcd differs"),
        (applied.replace("3.6.17", "3.6.18"), "etcd_service.member"),
        (applied.replace("= 1000 }", "= 999 }"), "kubeadm_node.control_plane"),
        (applied.replace(r#"["key1"]"#, r#"["key1", "key2"]"#), "kubeadm_node.control_plane"),
        (applied.replace("1.37.3", "1.37.4"), "kubeadm_"),
        (with_cas(&applied, ROTATION[0]), r#"does not trust the CA "etcd-ca-2026""#),
        (with_cas(&applied, ROTATION[2]), r#"trusts the CA "etcd-ca", which is not in"#),
        (with(&applied, r#"revoked_serials = ["0a"]"#), "revoked_serials = []"),
        (config(&REPLACED), "cp3 has no etcd member"),
        (config(&THREE[1..]), "commit that was last applied"),
    ] {
        assert_ne!(hcl, applied, "{reason}");
        THREE.iter().for_each(|name| cluster.host(name).world().done.clear());
        assert_fails(cluster.bench.import(&hcl).await, &[reason, "No state was written"]);
        assert_eq!(THREE.map(|name| cluster.host(name).world().done.len()), [0; 3], "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn harmless_difference_is_left_to_the_next_apply() {
    let mut cluster = Cluster::shared().await;
    cluster.bench.lose_state();
    let needrestart = "/etc/needrestart/conf.d/quorate-etcd.conf";
    cluster.host("cp1").world().files.remove(needrestart).unwrap();
    cluster.host("cp0").world().done.clear();
    let hcl = config(&THREE).replace("keep = 7", "keep = 9");
    let imported = cluster.bench.import(&hcl).await.unwrap_or_else(|errors| panic!("{errors}"));
    assert_eq!(cluster.host("cp0").world().done, []);
    // That file, and the script and the job of each machine.
    assert_eq!(imported.pending.len(), 7, "{:#?}", imported.pending);
    let planned = cluster.bench.apply(&hcl).await;
    assert_eq!((planned.moves, planned.disruptions), (Vec::new(), Vec::new()));
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn certificates_that_are_due_are_renewed_after_the_import() {
    let yearly = config(&THREE).replace("87600", "8760");
    let mut cluster = Cluster::empty();
    cluster.apply(&yearly).await.unwrap();
    cluster.bench.lose_state();
    cluster.bench.advance_clock(350 * 24 * 3600);
    cluster.simulation.set_time(cluster.bench.env.now);
    let imported = cluster.bench.import(&yearly).await;
    assert!(imported.unwrap_or_else(|errors| panic!("{errors}")).is_renewal_due);
    for cas in ROTATION {
        cluster.apply(&with_cas(&yearly, cas)).await.unwrap();
    }
    assert_eq!(cluster.bench.plan(&with_cas(&yearly, ROTATION[2])).await.changes, NONE);
    cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn hosts_must_respond_and_run_the_cluster() {
    assert_fails(Cluster::empty().bench.import(&config(&THREE)).await, &["No running cluster"]);

    let mut cluster = Cluster::shared().await;
    cluster.bench.lose_state();
    cluster.simulation.kill("cp1");
    assert_fails(cluster.bench.import(&config(&THREE)).await, &["Not all etcd members", "cp1"]);
    cluster.power_off("cp1");
    assert_fails(cluster.bench.import(&config(&THREE)).await, &["Not all hosts respond", "cp1"]);
    cluster.power_on("cp1");
    assert!(cluster.bench.import(&config(&THREE)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn workers_are_imported_and_must_all_respond() {
    let mut cluster = Cluster::running().await;
    let hosts = cluster.hosts(&super::MACHINES);
    cluster.bench.recover(&without(&[]), &hosts).await;
    cluster.bench.lose_state();
    cluster.power_off("worker1");
    assert_fails(cluster.bench.import(&without(&[])).await, &["Not all hosts respond"]);
    assert!(cluster.bench.import(&without(&["worker1"])).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn members_that_have_restarted_for_a_ca_or_a_revocation_are_imported() {
    let pods = hcl(&ALL[..3], "");
    let services = with_systemd(&pods);
    for (hcl, (mut bench, hosts, simulation)) in
        [(pods, running(3).await), (services, running_services(3).await)]
    {
        bench.recover(&hcl, &hosts).await;
        for cas in ROTATION {
            bench.apply(&with_cas(&hcl, cas)).await;
        }
        let rotated = with_cas(&hcl, ROTATION[2]);
        bench.recover(&rotated, &hosts).await;

        let revoking = with(&rotated, r#"revoked_serials = ["0a", "80ff"]"#);
        bench.apply(&revoking).await;
        bench.recover(&revoking, &hosts).await;
        bench.lose_state();
        let edit = r#"revoked_serials = ["0a", "80ff"]"#;
        assert_fails(bench.import(&rotated).await, &[DIFFERS, edit]);
        assert_eq!(simulation.quorum_losses(), NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn one_host_cannot_choose_the_ca() {
    const CA_FILE: &str = "/etc/kubernetes/pki/etcd/ca.crt";
    let (mut bench, hosts, _) = running(3).await;
    let (_, other_cluster, _) = running(1).await;
    hosts[0].put(CA_FILE, 0o644, read(&other_cluster[0], CA_FILE).as_bytes());
    bench.lose_state();
    assert_fails(bench.import(&hcl(&ALL[..3], "")).await, &[DIFFERS, "another CA named"]);
}

#[tokio::test(start_paused = true)]
async fn peers_stay_as_restricted_as_they_were_created() {
    let (mut bench, hosts, _) = running_services(1).await;
    let open = with_systemd(&hcl(&ALL[..1], "restrict_peers = false"));
    bench.apply(&open).await;
    bench.recover(&open, &hosts).await;
    let warnings = text(&bench.plan(&open).await.diagnostics);
    assert!(!warnings.contains("Cannot issue certificate"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn runtime_keeps_its_pause_image() {
    let (mut bench, hosts, _) = fresh_hosts::machines().await;
    let installed = fresh_hosts::config(&[fresh_hosts::FIRST], fresh_hosts::VERSION);
    let with_image = |tag: &str| {
        let hosts = format!(
            "{{ for name, host in data.host.node : name => \
             merge(host, {{ sandbox_image = \"registry.k8s.io/pause:{tag}\" }}) }}"
        );
        installed.replace("hosts               = data.host.node", &format!("hosts = {hosts}"))
    };
    bench.apply(&with_image("3.9")).await;
    assert_ne!(with_image("3.9"), with_image("3.10"));
    bench.recover(&with_image("3.10"), &hosts).await;
}

#[tokio::test(start_paused = true)]
async fn firewall_and_bucket_are_imported_with_their_secrets() {
    let mut cluster = Cluster::shared().await;
    for name in THREE {
        cluster.host(name).world().units.insert("etcd-firewall.service".to_owned(), None);
    }
    let bucket = format!(
        r#"keep = 7, s3 = {{ bucket = "b-1", prefix = "a", region = "eu-west-1", recipients = [{:?}] }}"#,
        crate::IDENTITY.recipient
    );
    let inputs = r#"clients = ["10.9.0.0/16"]
        snapshot_s3_credentials = { access_key = "backup", secret_key = "hidden-secret" }"#;
    let hcl = with(&config(&THREE), inputs).replace("keep = 7", &bucket);
    cluster.apply(&hcl).await.unwrap();
    let hosts = cluster.hosts(&THREE);
    cluster.bench.recover(&hcl, &hosts).await;
    let state = fs::read_to_string(cluster.bench.dir.path().join("state.json")).unwrap();
    assert!(!state.contains("hidden-secret") && !state.contains("PRIVATE KEY"));
}
