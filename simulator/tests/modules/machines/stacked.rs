//! A cluster that kubeadm has created with stacked etcd: its adoption, and its conversion.

use std::time::Duration;

use quorate_engine::provider::Env as _;
use quorate_engine::world::Host;
use quorate_operations::adopt::{NamedHosts, RunningCluster, discover};
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::host::steps;
use quorate_providers::kubeadm::adoption::AdoptedFile;
use quorate_simulator::{API_SERVER, fake_hosts};
use quorate_transport::fake::HostFault;
use serde_json::{Value as Json, json};
use tokio::sync::OnceCell;

use super::kills::Kill;
use super::shared::address;
use super::{Cluster, NONE, assert_fails, descriptions, reboot};
use crate::adopt::objects;
use crate::adopted::{fake_host, imports};
use crate::control_plane::read;
use crate::fixture::Fixture;
use crate::latency::Latency;
use crate::restore_command::Session;
use crate::{Bench, sweep, text};

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const POD: &str = "/etc/kubernetes/manifests/etcd.yaml";
const UNIT: &str = "/etc/systemd/system/etcd.service";
const CA_KEY: &str = "/etc/kubernetes/pki/etcd/ca.key";
const POLICY: &str = "/etc/kubernetes/api/policy.yaml";
const TOKENS: &str = "/etc/kubernetes/api/tokens.csv";
const STACKED: &str = "stacked = true";

fn machines(names: &[&str]) -> String {
    let entries: String =
        names.iter().map(|name| format!("{name} = {:?}, ", address(name))).collect();
    format!(
        r#"locals {{
          machines = {{ {entries} }}
        }}
        data "host" "fake" {{
          for_each  = local.machines
          name      = each.key
          transport = "fake"
          address   = each.key
        }}
        "#
    )
}

fn host_at(target: &str) -> Host {
    fake_host(&target.replace("10.0.0.1", "cp"))
}

/// Returns the section of the API servers, whose flags name a public file and a secret one.
fn api_server() -> Json {
    let directory = "/etc/kubernetes/api";
    json!({
        "extraArgs": [
            { "name": "audit-policy-file", "value": POLICY },
            { "name": "token-auth-file", "value": TOKENS },
        ],
        "extraVolumes": [{ "name": "api", "hostPath": directory, "mountPath": directory }],
    })
}

/// A stacked cluster, and the inputs with its etcd CA, which a reinstallation deletes.
struct Stacked {
    cluster: Cluster,
    ca: String,
}

impl Stacked {
    /// Returns the cluster before its adoption. Another workspace creates the members, because
    /// `etcd-static-pod` writes kubeadm's files.
    async fn inherited(names: &[&str]) -> Stacked {
        let maker = Cluster::empty();
        let members = r#"module "etcd" {
          source             = "builtin:etcd-static-pod"
          members            = local.machines
          hosts              = data.host.fake
          kubernetes_version = "1.34.1"
          key_algorithm      = "ECDSA-P256"
          listen_on_loopback = true
          manage_kubelet     = false
        }"#;
        for name in names {
            maker.host(name).unit("kubelet.service", "active", "enabled", &[]);
        }
        maker.bench.apply(&(machines(names) + members)).await;
        let all = objects(&maker.bench);
        let (_, ca) = all.iter().find(|(addr, _)| &*addr.block.kind == "pki_ca").unwrap();
        let ca = ca.record.attributes();
        let key = maker.bench.env.unseal(ca["sealed_key"].as_str().unwrap()).unwrap();
        let cluster = Cluster { bench: Bench::with(fake_hosts(maker.fakes.clone())), ..maker };
        for name in names {
            cluster.host(name).put(CA_KEY, 0o600, &key);
            cluster.run_kubeadm_by_hand(name);
        }
        let ca = format!(
            "ca_certificate_pem = {}\n ca_private_key_pem = {:?}",
            ca["certificate_pem"],
            str::from_utf8(&key).unwrap()
        );
        Stacked { cluster, ca }
    }

    async fn adopt(names: &[&str]) -> Stacked {
        let stacked = Stacked::inherited(names).await;
        let found = stacked.cluster.discover().await.unwrap();
        let mut hcl = stacked.config(names, STACKED) + &imports(&found);
        for (object, ids) in found.control_plane.unwrap().imports() {
            for (name, id) in ids {
                hcl += &format!(
                    "import {{\n to = module.kubernetes.{object}[{name:?}]\n id = {id:?}\n}}\n"
                );
            }
        }
        let started = stacked.cluster.simulation.started();
        let planned = stacked.cluster.bench.apply(&hcl).await;
        assert_eq!((planned.disruptions, planned.moves), (Vec::new(), Vec::new()));
        assert_eq!(stacked.cluster.simulation.started(), started);
        stacked.assert_converged(&stacked.config(names, STACKED)).await;
        stacked
    }

    /// Returns the adopted cluster on [`THREE`].
    async fn adopted() -> Stacked {
        static FIXTURE: OnceCell<(Fixture, String)> = OnceCell::const_new();
        let create = async || {
            let Stacked { cluster, ca } = Box::pin(Stacked::adopt(&THREE)).await;
            for name in THREE {
                cluster.host(name).world().done.clear();
            }
            (Fixture::of(&cluster.bench, cluster.fakes, cluster.simulation), ca)
        };
        let (fixture, ca) = FIXTURE.get_or_init(create).await;
        let (bench, fakes, simulation) = fixture.copy();
        Stacked { cluster: Cluster { bench, fakes, simulation }, ca: ca.clone() }
    }

    /// Returns what `adopt` writes, with `inputs` in place of [`STACKED`].
    fn config(&self, names: &[&str], inputs: &str) -> String {
        format!(
            r#"{machines}
            module "etcd" {{
              source         = "builtin:etcd-systemd"
              members        = local.machines
              hosts          = data.host.fake
              etcd_version   = "3.6.4"
              key_algorithm  = "ECDSA-P256"
              restrict_peers = false
              {ca}
              {inputs}
            }}
            module "kubernetes" {{
              source                 = "builtin:control-plane"
              etcd                   = module.etcd
              nodes                  = local.machines
              hosts                  = data.host.fake
              control_plane_endpoint = "10.0.0.100:6443"
              files                  = {{ "{POLICY}" = "kind: Policy\n", "{TOKENS}" = null }}
              cluster_configuration  = {{ apiServer = {api_server} }}
            }}
            "#,
            machines = machines(names),
            ca = self.ca,
            api_server = api_server(),
        )
    }

    async fn assert_converged(&self, hcl: &str) {
        assert_eq!(self.cluster.bench.plan(hcl).await.changes, NONE);
        assert!(self.cluster.simulation.api_servers().values().any(|is_served| *is_served));
    }

    async fn converge(&self, hcl: &str) {
        self.cluster.apply(hcl).await.unwrap();
        self.assert_converged(hcl).await;
    }

    #[track_caller]
    fn assert_stacked(&self, names: &[&str]) {
        for name in names {
            let world = self.cluster.host(name).world().clone();
            assert_eq!((world.text(POD).is_some(), world.text(UNIT)), (true, None), "{name}");
            assert!(
                world.text(API_SERVER).unwrap().contains("=https://127.0.0.1:2379\n"),
                "{name}"
            );
            assert_eq!(self.cluster.simulation.api_servers().get(*name), Some(&true), "{name}");
        }
        assert!(self.cluster.simulation.config_maps().cluster["etcd"]["local"].is_object());
    }

    #[track_caller]
    fn assert_converted(&self, names: &[&str]) {
        let urls: Vec<_> =
            names.iter().map(|name| format!("https://{}:2379", address(name))).collect();
        for name in names {
            let world = self.cluster.host(name).world().clone();
            assert_eq!((world.text(POD), world.text(UNIT).is_some()), (None, true), "{name}");
            assert!(world.text(API_SERVER).unwrap().contains(&format!("={}\n", urls.join(","))));
            assert_eq!(world.text(TOKENS), Some("secret,admin,1"), "{name}");
            assert_eq!(self.cluster.simulation.api_servers().get(*name), Some(&true), "{name}");
        }
        let etcd = &self.cluster.simulation.config_maps().cluster["etcd"];
        assert_eq!((&etcd["external"]["endpoints"], &etcd["local"]), (&json!(urls), &Json::Null));
    }

    async fn restore(&self, hcl: &str) {
        let path = "../operations/src/backup/snapshot_file/testdata/150-keys.db".into();
        let snapshot = Some(Snapshot { path, ..self.cluster.bench.snapshot(1) });
        let request = |_: &ClusterToRestore| Request { snapshot, ..Request::default() };
        let mut session = Session::default();
        let is_complete =
            Box::pin(self.cluster.bench.run_restore(hcl, request, &mut session)).await;
        assert!(is_complete, "{}", text(&session.diagnostics));
    }
}

impl Cluster {
    fn run_kubeadm_by_hand(&self, name: &str) {
        let host = self.host(name);
        host.put(POLICY, 0o600, b"kind: Policy\n");
        host.put(TOKENS, 0o600, b"secret,admin,1");
        self.host("cp0").world().put_kubernetes_ca();
        for path in ["/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/pki/ca.key"] {
            host.put(path, 0o600, read(&self.host("cp0"), path).as_bytes());
        }
        for key in ["front-proxy-ca.crt", "front-proxy-ca.key", "sa.key", "sa.pub"] {
            host.put(&format!("/etc/kubernetes/pki/{key}"), 0o600, key.as_bytes());
        }
        let node = json!({
            "nodeRegistration": { "name": name },
            "localAPIEndpoint": { "advertiseAddress": address(name) },
        });
        let cluster = json!({
            "apiVersion": "kubeadm.k8s.io/v1beta4",
            "kind": "ClusterConfiguration",
            "apiServer": api_server(),
            "certificatesDir": "/etc/kubernetes/pki",
            "controlPlaneEndpoint": "10.0.0.100:6443",
            "etcd": { "local": { "dataDir": "/var/lib/etcd" } },
            "kubernetesVersion": "v1.34.1",
        });
        let kubelet = json!({ "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration" });
        host.put(
            "/root/kubeadm.yaml",
            0o600,
            format!("{node}\n---\n{cluster}\n---\n{kubelet}").as_bytes(),
        );
        for command in ["init", "init phase upload-config all"] {
            let line = format!("kubeadm {command} --config /root/kubeadm.yaml");
            let words: Vec<&str> = line.split(' ').collect();
            host.execute(&[steps::run(&fake_host(name), &words, Duration::from_secs(1))]);
        }
    }

    /// Makes a machine a worker whose kubelet has these `settings` besides those of cp0.
    fn join_by_hand(&self, name: &'static str, settings: &str) {
        let config = "/var/lib/kubelet/config.yaml";
        let user = format!("system:node:{name}");
        self.install(name);
        let host = self.host(name);
        host.unit("kubelet.service", "active", "enabled", &[]);
        host.put(config, 0o600, (read(&self.host("cp0"), config) + settings).as_bytes());
        let kubeconfig = read(&self.host("cp0"), "/etc/kubernetes/kubelet.conf");
        let kubeconfig = kubeconfig.replace("system:node:cp0", &user);
        host.put("/etc/kubernetes/kubelet.conf", 0o600, kubeconfig.as_bytes());
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, user);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        host.put(
            "/var/lib/kubelet/pki/kubelet-client-current.pem",
            0o600,
            certificate.pem().as_bytes(),
        );
        // The simulation looks at a host after each of its steps.
        host.execute(&[steps::run(&fake_host(name), &["true"], Duration::from_secs(1))]);
        let addresses = json!([{ "type": "InternalIP", "address": address(name) }]);
        self.simulation.kubernetes(|it| it.forged.push((name, "/status/addresses", addresses)));
    }

    /// Returns the cluster with its control plane, or why that is declined.
    async fn discover(&self) -> Result<RunningCluster, String> {
        let hosts = &*self.bench.hosts;
        let named = NamedHosts::of(hosts, &["cp0".to_owned()], &host_at).await;
        let cluster = discover(hosts, &named.members, &host_at).await.unwrap();
        let found = Box::pin(cluster.find_control_plane(hosts, &named, &host_at)).await;
        Ok(RunningCluster {
            control_plane: found.map_err(|reasons| reasons.join("\n"))?,
            ..cluster
        })
    }

    fn edit(&self, name: &str, path: &str, from: &str, to: &str) {
        let before = read(&self.host(name), path);
        assert!(before.contains(from), "{before}");
        self.host(name).put(path, 0o600, before.replacen(from, to, 1).as_bytes());
    }

    fn steps_on_three(&self) -> usize {
        THREE.iter().map(|name| self.host(name).world().done.len()).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn flags_added_by_hand_are_declared_and_secrets_stay_out_of_the_repository() {
    let Stacked { cluster, .. } = Stacked::inherited(&THREE).await;
    for name in THREE {
        cluster.edit(name, API_SERVER, "- --audit", "- --profiling=false\n    - --audit");
    }
    let running = cluster.discover().await.unwrap().control_plane.unwrap().running;
    let inputs = format!("{:?}", running.inputs);
    assert!(running.is_stacked && inputs.contains("profiling"), "{inputs}");
    assert_eq!(running.files[POLICY], AdoptedFile::Public("kind: Policy\n".to_owned()));
    assert_eq!(running.files[TOKENS], AdoptedFile::Captured);
}

#[tokio::test(start_paused = true)]
async fn workers_with_other_kubelet_settings_are_grouped_into_pools() {
    let Stacked { cluster, .. } = Stacked::inherited(&THREE).await;
    for (name, settings) in [
        ("cp3", ""),
        ("cp4", "maxPods: 30\n"),
        ("cp5", "maxPods: 30\n"),
        ("cp6", "maxPods: 9\n"),
        ("cp7", "maxPods: many\n"),
    ] {
        cluster.join_by_hand(name, settings);
    }
    let running = cluster.discover().await.unwrap().control_plane.unwrap().running;
    let pool = |workers: Json, max_pods: u32| json!({ "workers": workers, "kubelet_configuration": { "maxPods": max_pods } });
    let pools = json!({
        "pool1": pool(json!({ "cp4": address("cp4"), "cp5": address("cp5") }), 30),
        "pool2": pool(json!({ "cp6": address("cp6") }), 9),
    });
    assert!(running.inputs.contains(&("pools", (&pools).into())), "{running:?}");
    let in_pool = running.workers.iter().map(|worker| worker.is_in_pool());
    assert_eq!(Vec::from_iter(in_pool), [false, true, true, true]);
    let [left_out] = &running.unlisted_workers[..] else { panic!("{running:?}") };
    assert!(left_out.starts_with("cp7") && left_out.contains("maxPods"), "{left_out}");
}

#[tokio::test(start_paused = true)]
async fn worker_that_lacks_a_kubelet_setting_gets_a_pool_that_takes_it_away() {
    let Stacked { cluster, .. } = Stacked::inherited(&THREE).await;
    cluster.join_by_hand("cp3", "featureGates: {A: true}\n");
    let settings = "maxPods: 30\nfeatureGates: {A: true, B: true}\n";
    for name in THREE {
        cluster.edit(name, "/var/lib/kubelet/config.yaml", "kind:", &format!("{settings}kind:"));
    }
    let running = cluster.discover().await.unwrap().control_plane.unwrap().running;
    assert_eq!(running.unlisted_workers, NONE);
    let pools = json!({ "pool1": {
        "workers": { "cp3": address("cp3") },
        "kubelet_configuration": { "maxPods": null, "featureGates": { "B": null } },
    } });
    assert!(running.inputs.contains(&("pools", (&pools).into())), "{running:?}");
}

#[tokio::test(start_paused = true)]
async fn node_that_differs_is_named() {
    for (path, from, to, reason) in [
        (API_SERVER, "- --audit", "- --profiling=false\n    - --audit", "--profiling"),
        (API_SERVER, "  volumes:", "  hostPID: true\n  volumes:", "hostPID"),
        (POLICY, "Policy", "Other", POLICY),
        (TOKENS, "secret", "other", "differ"),
    ] {
        let Stacked { cluster, .. } = Stacked::inherited(&THREE).await;
        cluster.edit("cp1", path, from, to);
        assert_fails(cluster.discover().await, &["cp1", reason]);
    }
}

#[tokio::test(start_paused = true)]
async fn settings_renewals_and_reboots_keep_etcd_stacked() {
    let mut stacked = Stacked::adopted().await;
    let state = std::fs::read_to_string(stacked.cluster.bench.dir.path().join("state.json"));
    assert!(!state.unwrap().contains("secret,admin"));
    let hcl = stacked
        .config(&THREE, STACKED)
        .replace("{ apiServer", "{ scheduler = { extraArgs = { v = \"2\" } }, apiServer");
    stacked.converge(&hcl).await;
    stacked.assert_stacked(&THREE);

    let certificates = ["apiserver", "apiserver-etcd-client", "etcd/server", "etcd/peer"];
    let host = stacked.cluster.host("cp1");
    let issued =
        || certificates.map(|name| read(&host, &format!("/etc/kubernetes/pki/{name}.crt")));
    let before = issued();
    stacked.cluster.bench.advance_clock(340 * 86_400);
    stacked.cluster.simulation.set_time(stacked.cluster.bench.env.now);
    stacked.converge(&hcl).await;
    assert!(issued().iter().all(|certificate| !before.contains(certificate)));

    stacked.cluster.roll(reboot(&[])).await.unwrap();
    stacked.assert_stacked(&THREE);
    stacked.cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn whatever_needs_the_conversion_is_refused_with_its_edit() {
    let stacked = Stacked::adopted().await;
    let with = |input: &str| stacked.config(&THREE, &format!("{STACKED}\n{input}"));
    for hcl in [
        with("").replace("3.6.4", "3.6.17"),
        with("extra_args = { snapshot-count = \"5\" }"),
        with("data_dir = \"/srv/etcd\""),
        with("certificate_authorities = [\"etcd-ca\", \"next\"]"),
        with("").replace(
            "control_plane_endpoint",
            "kubernetes_version = \"1.34.1\"\ncontrol_plane_endpoint",
        ),
        stacked.config(&["cp0", "cp1", "cp2", "cp3"], STACKED),
        stacked.config(&THREE[..2], STACKED),
    ] {
        assert_fails(stacked.cluster.apply(&hcl).await, &["remove `stacked = true`"]);
    }
    for (hcl, edit) in [
        (stacked.config(&THREE, "").replace("3.6.4", "3.6.17"), "Set `etcd_version = \"3.6.4\"`"),
        (stacked.config(&THREE, "data_dir = \"/srv/etcd\""), "Keep `data_dir`"),
        (with("certificate_authorities = [\"etcd-ca\", \"next\"]"), "If the CA key is lost"),
    ] {
        assert_fails(stacked.cluster.apply(&hcl).await, &[edit]);
    }
    assert_eq!(stacked.cluster.steps_on_three(), 0);
}

#[tokio::test(start_paused = true)]
async fn conversion_keeps_the_cluster_and_leads_to_replacements() {
    let stacked = Stacked::adopted().await;
    let before = stacked.cluster.simulation.clusters();
    let planned = stacked.cluster.bench.apply(&stacked.config(&THREE, "")).await;
    assert_eq!(planned.api_downtime, NONE);
    assert_eq!(planned.disruptions.len(), 3, "each API server restarts once");
    assert_ne!(planned.safeguards, Default::default());
    stacked.assert_converged(&stacked.config(&THREE, "")).await;
    stacked.assert_converted(&THREE);
    assert_fails(
        stacked.cluster.apply(&stacked.config(&THREE, STACKED)).await,
        &["cannot be undone"],
    );

    let replaced = ["cp1", "cp2", "cp3"];
    let planned = stacked.cluster.bench.apply(&stacked.config(&replaced, "")).await;
    let order = descriptions(&planned.disruptions);
    let turn = |start: &str| order.iter().rposition(|turn| turn.starts_with(start)).unwrap();
    assert!(turn("cp3 joins") < turn("cp0 is drained"), "{order:?}");
    stacked.assert_converged(&stacked.config(&replaced, "")).await;
    stacked.assert_converted(&replaced);
    stacked.cluster.assert_kept_serving();
    assert_eq!(stacked.cluster.simulation.clusters(), before);
}

#[tokio::test(start_paused = true)]
async fn single_node_is_converted() {
    let stacked = Stacked::adopt(&THREE[..1]).await;
    stacked.converge(&stacked.config(&THREE[..1], "")).await;
    stacked.assert_converted(&THREE[..1]);
}

#[tokio::test(start_paused = true)]
async fn member_that_does_not_start_gets_its_pod_back() {
    let stacked = Stacked::adopted().await;
    for name in THREE {
        stacked.cluster.simulation.fail_start_on(name, "ExecStart");
    }
    assert_fails(stacked.cluster.apply(&stacked.config(&THREE, "")).await, &["rolled back"]);
    stacked.converge(&stacked.config(&THREE, STACKED)).await;
    stacked.assert_stacked(&THREE);
    stacked.cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn conversion_is_resumed_after_a_kill_at_every_step() {
    for delay in [Duration::ZERO, Duration::from_secs(2)] {
        let mut reached = 0;
        for round_trip in sweep::steps(9) {
            let mut stacked = Stacked::adopted().await;
            stacked.cluster.bench.latency =
                Latency { pause: Duration::from_secs(2), seed: Some(1) };
            let cluster = &stacked.cluster;
            let hcl = stacked.config(&THREE, "");
            let kill = Kill { round_trip, delay };
            let Some(steps) = cluster.kill(kill, cluster.apply(&hcl)).await else { break };
            println!("{kill:?}");
            reached = steps;
            stacked.converge(&hcl).await;
            stacked.assert_converted(&THREE);
            cluster.assert_kept_serving();
        }
        assert!(reached >= 10, "too few runs were killed");
    }
}

#[tokio::test(start_paused = true)]
async fn conversion_is_resumed_after_a_lost_connection_at_every_step() {
    let mut reached = 0;
    for step in sweep::steps(5) {
        let stacked = Stacked::adopted().await;
        let hcl = stacked.config(&THREE, "");
        stacked.cluster.host("cp1").fault(step, HostFault::Drop);
        if stacked.cluster.apply(&hcl).await.is_ok() {
            break;
        }
        reached = step;
        println!("dropped at step {step}");
        stacked.converge(&hcl).await;
        stacked.assert_converted(&THREE);
        stacked.cluster.assert_kept_serving();
    }
    assert!(reached >= 10, "too few runs have failed");
}

#[tokio::test(start_paused = true)]
async fn machine_that_is_lost_before_the_conversion_is_replaced() {
    let stacked = Stacked::adopted().await;
    stacked.cluster.power_off("cp0");
    stacked.converge(&stacked.config(&THREE[1..], STACKED)).await;
    stacked.converge(&stacked.config(&THREE[1..], "")).await;
    let replaced = ["cp1", "cp2", "cp3"];
    stacked.converge(&stacked.config(&replaced, "")).await;
    stacked.assert_converted(&replaced);
}

#[tokio::test(start_paused = true)]
async fn restore_keeps_the_pods() {
    let stacked = Stacked::adopted().await;
    stacked.restore(&stacked.config(&THREE, STACKED)).await;
    stacked.converge(&stacked.config(&THREE, STACKED)).await;
    stacked.assert_stacked(&THREE);
}

#[tokio::test(start_paused = true)]
async fn total_loss_is_rebuilt_as_converted() {
    let stacked = Stacked::adopted().await;
    for name in THREE {
        stacked.cluster.reinstall(name);
    }
    stacked.cluster.apply(&stacked.config(&THREE, STACKED)).await.unwrap_err();
    stacked.restore(&stacked.config(&THREE, "")).await;
    stacked.converge(&stacked.config(&THREE, "")).await;
    stacked.assert_converted(&THREE);
}

#[tokio::test(start_paused = true)]
async fn adopted_cluster_is_imported_again_after_its_state_is_lost() {
    let mut stacked = Stacked::adopted().await;
    let hosts = THREE.map(|name| stacked.cluster.host(name));
    for inputs in [STACKED, ""] {
        let hcl = stacked.config(&THREE, inputs);
        stacked.cluster.apply(&hcl).await.unwrap();
        Box::pin(stacked.cluster.bench.recover(&hcl, &hosts)).await;
    }
}
