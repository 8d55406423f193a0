//! Tests that the settings and certificates of a running control plane converge.

use std::sync::Arc;

use quorate_engine::apply::Outcome;
use quorate_engine::provider::Env;
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::world::Op;
use quorate_operations::registry;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::kubeadm::ManifestEdit;
use quorate_providers::kubeadm::{CLUSTER, recovery};
use quorate_simulator::{API_SERVER, Simulation};
use quorate_transport::fake::{Fake, HostFault};
use serde::Deserialize as _;
use tokio::sync::OnceCell;

use crate::control_plane::{add_flag, encrypt, encrypt_at, read};
use crate::fixture::Fixture;
use crate::members::{ALL, NAMES, hcl};
use crate::restore_command::Session;
use crate::{Bench, Planned, sweep};

const POLICY: &str = "/etc/kubernetes/audit/policy.yaml";
const KUBELET: &str = "/var/lib/kubelet/config.yaml";
const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
const SERVING_CERTIFICATE: &str = "/etc/kubernetes/pki/apiserver.crt";
const DAY: i64 = 86_400;

/// Changes something of each kind.
pub(crate) const AUDIT: &str = r#"
    files                 = { "/etc/kubernetes/audit/policy.yaml" = "rules: []" }
    kubelet_configuration = { maxPods = 50 }
    cluster_configuration = {
      scheduler = { extraArgs = { v = 2 } }
      apiServer = {
        certSANs     = ["k8s.example.org"]
        extraArgs    = { audit-policy-file = "/audit/policy.yaml" }
        extraVolumes = [{ name = "audit", hostPath = "/etc/kubernetes/audit", mountPath = "/audit" }]
      }
    }"#;

/// One member on infra0, and Kubernetes nodes by the number of their host.
pub(crate) fn config_with(nodes: &str, workers: &str, inputs: &str) -> String {
    hcl(&ALL[..1], "")
        + &format!(
            r#"
            data "host" "node" {{
              for_each  = merge({{ {nodes} }}, {{ {workers} }})
              name      = "infra${{each.value}}"
              transport = "fake"
              address   = "infra${{each.value}}"
            }}
            module "kubernetes" {{
              source  = "builtin:control-plane"
              etcd    = module.etcd
              nodes   = {{ for name, host in {{ {nodes} }} : name => "10.0.1.${{host}}" }}
              workers = {{ for name, host in {{ {workers} }} : name => "10.0.1.${{host}}" }}
              hosts   = data.host.node
              control_plane_endpoint = "10.0.0.100:6443"
              {inputs}
            }}"#
        )
}

pub(crate) fn config(inputs: &str) -> String {
    config_with("cp0 = 1, cp1 = 2", "worker0 = 3", inputs)
}

/// The cluster of [`config`], with infra4 to spare.
pub(crate) struct Cluster {
    pub(crate) bench: Bench,
    pub(crate) hosts: Vec<Arc<Fake>>,
    pub(crate) simulation: Arc<Simulation>,
}

impl Cluster {
    pub(crate) async fn new() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let fixture = FIXTURE.get_or_init(async || Fixture::new(&NAMES, &config("")).await);
        let (bench, fakes, simulation) = fixture.await.copy();
        let hosts = NAMES.map(|name| fakes.host(name)).to_vec();
        let mut cluster = Cluster { bench, hosts, simulation };
        cluster.forget_steps();
        cluster.pass(60);
        cluster
    }

    pub(crate) fn nodes(&self) -> &[Arc<Fake>] {
        &self.hosts[1..3]
    }

    pub(crate) fn pass(&mut self, seconds: i64) {
        self.bench.advance_clock(seconds);
        self.simulation.set_time(self.bench.env.now());
    }

    fn forget_steps(&self) {
        self.hosts.iter().for_each(|host| host.world().done.clear());
    }

    /// Applies, asserts that the next plan is empty, and returns the notes of the plan.
    pub(crate) async fn converge(&self, hcl: &str) -> String {
        let planned = self.bench.apply(hcl).await;
        assert_eq!(self.bench.plan(hcl).await.changes, [""; 0]);
        planned.notes.join("\n")
    }

    pub(crate) async fn try_apply(
        &self,
        hcl: &str,
        options: impl Into<PlanOptions>,
    ) -> (Planned, Outcome) {
        let (planned, outcome) = self.bench.attempt(hcl, options.into(), true).await.unwrap();
        (planned, outcome.unwrap())
    }

    pub(crate) async fn refusal(&self, hcl: &str) -> String {
        self.bench.attempt(hcl, PlanOptions::default(), false).await.err().unwrap()
    }

    /// Returns the programs that were restarted on a host since [`Cluster::forget_steps`].
    pub(crate) fn restarted(&self, host: usize) -> Vec<String> {
        let world = self.hosts[host].world();
        let program = |op: &Op| match op {
            Op::Run { argv, .. } if argv[0] == "mv" => argv[2].rsplit('/').next().map(String::from),
            Op::Call { request, .. } => {
                let edit =
                    ManifestEdit::deserialize(&request["api_server"]["EditManifest"]).ok()?;
                edit.target().rsplit('/').next().map(String::from)
            }
            Op::Unit { name, .. } => Some(name.clone()),
            _ => None,
        };
        let files = world.done.iter().filter_map(program);
        files.map(|file| file.split('.').next().unwrap().to_owned()).collect()
    }

    /// Returns the files of a node, without the marks that restart its components.
    fn files(&self, host: usize) -> Vec<(String, String)> {
        let world = self.hosts[host].world();
        let unmarked = |path: &String| {
            let lines = world
                .text(path)
                .unwrap()
                .lines()
                .filter(|line| !line.contains("quorate/restarted"));
            (path.clone(), lines.collect::<Vec<_>>().join("\n"))
        };
        world.files.keys().map(unmarked).collect()
    }

    pub(crate) fn assert_serving(&self) {
        let ready: Vec<bool> = self.simulation.api_servers().into_values().collect();
        assert_eq!(ready, [true; 2]);
    }

    fn assert_audits(&self, hosts: &[usize]) {
        for &host in hosts {
            let node = &self.hosts[host];
            assert!(read(node, API_SERVER).contains("--audit-policy-file=/audit/policy.yaml"));
            assert!(read(node, "/etc/kubernetes/manifests/kube-scheduler.yaml").contains("--v=2"));
            assert_eq!(read(node, POLICY), "rules: []");
            assert!(read(node, KUBELET).contains("maxPods: 50"));
            let pem = read(node, SERVING_CERTIFICATE);
            let info = crate::Certificate::from_pem(&pem).unwrap().info().unwrap();
            assert!(info.alt_names.contains(&"DNS:k8s.example.org".to_owned()));
            assert!(!node.world().files.keys().any(|path| path.contains("quorate-backup")));
        }
        let config_maps = self.simulation.config_maps();
        assert_eq!(config_maps.cluster["apiServer"]["certSANs"][0], "k8s.example.org");
        assert_eq!(config_maps.kubelet["maxPods"], 50);
    }
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[tokio::test(start_paused = true)]
async fn settings_reach_every_node_and_restart_only_what_reads_them() {
    let mut cluster = Cluster::new().await;
    assert_eq!(cluster.bench.plan(&config(AUDIT)).await.api_downtime, [""; 0]);
    let notes = cluster.converge(&config(AUDIT)).await;
    assert!(!notes.contains("drift"), "{notes}");
    cluster.assert_audits(&[1, 2]);
    assert_contains(&read(&cluster.hosts[3], KUBELET), "maxPods: 50");
    assert_eq!(cluster.restarted(1), ["kube-apiserver", "kube-scheduler", "kubelet"]);
    assert_eq!(cluster.restarted(0), [""; 0]);

    cluster.forget_steps();
    cluster.pass(60);
    cluster.converge(&config(&AUDIT.replace("rules: []", "rules: [{}]"))).await;
    assert_eq!(read(&cluster.hosts[2], POLICY), "rules: [{}]");
    assert_eq!([2, 3].map(|host| cluster.restarted(host)), [vec!["kube-apiserver"], vec![]]);

    cluster.pass(60);
    cluster.converge(&config("")).await;
    assert!(cluster.hosts[2].world().text(POLICY).is_none());
    assert!(!read(&cluster.hosts[2], API_SERVER).contains("audit"));
}

#[tokio::test(start_paused = true)]
async fn setting_that_stops_a_program_is_rolled_back_and_never_reaches_the_second_node() {
    for (good, bad) in [
        ("audit-policy-file =", "broken ="),
        ("rules: []", "broken"),
        ("v = 2", "broken = 2"),
        ("maxPods = 50", "providerID = \"broken\""),
    ] {
        let cluster = Cluster::new().await;
        let files = cluster.files(1);
        let config_maps = cluster.simulation.config_maps();
        let broken = config(&AUDIT.replace(good, bad));
        let (_, outcome) = cluster.try_apply(&broken, Goal::Converge).await;
        let [(addr, error)] = &outcome.failed[..] else { panic!("{outcome:?}") };
        assert_contains(&addr.to_string(), "cp0");
        assert_contains(&error.detail, "The change was rolled back");
        assert_eq!(cluster.files(1), files, "{bad}");
        assert_eq!(cluster.simulation.config_maps(), config_maps, "{bad}");
        assert!(cluster.hosts[2..].iter().all(|host| host.world().done.is_empty()), "{bad}");
        cluster.assert_serving();
        // No node is recorded as having the setting.
        let again = cluster.bench.plan(&broken).await;
        assert_eq!(again.changes.iter().filter(|change| change.contains("_node.")).count(), 3);
        assert_eq!(cluster.bench.plan(&config("")).await.steps, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn change_is_resumed_after_a_kill_at_any_step() {
    let renewal = || {
        let nodes = ["cp0", "cp1"].map(|name| {
            format!("module.kubernetes.kubeadm_node.control_plane[{name:?}]").parse().unwrap()
        });
        PlanOptions { replace: nodes.into(), ..PlanOptions::default() }
    };
    let complete = Cluster::new().await;
    complete.try_apply(&config(AUDIT), renewal()).await;
    for host in 1..4 {
        let steps = complete.hosts[host].world().done.len();
        assert!(steps > 5);
        for step in (0..steps).filter(|step| sweep::is_selected(*step, 9)) {
            let mut cluster = Cluster::new().await;
            let admin_conf = read(&cluster.hosts[2], ADMIN_CONF);
            cluster.hosts[host].fault(step, HostFault::Drop);
            assert!(!cluster.try_apply(&config(AUDIT), renewal()).await.1.is_complete());
            cluster.pass(60);
            let (planned, outcome) = cluster.try_apply(&config(AUDIT), renewal()).await;
            assert!(outcome.is_complete(), "host {host}, step {step}: {outcome:?}");
            let mut drift = planned.notes.iter().filter(|note| note.starts_with("drift"));
            assert!(drift.all(|note| note.contains("missing")), "{:?}", planned.notes);
            cluster.assert_audits(&[1, 2]);
            cluster.assert_serving();
            assert_ne!(read(&cluster.hosts[2], ADMIN_CONF), admin_conf);
            assert_contains(&read(&cluster.hosts[3], KUBELET), "maxPods: 50");
            assert_eq!(cluster.bench.plan(&config(AUDIT)).await.changes, [""; 0]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn bad_flag_is_rolled_back_after_a_kill_at_any_step_of_the_change_or_its_rollback() {
    let broken = config(&AUDIT.replace("audit-policy-file =", "broken ="));
    let complete = Cluster::new().await;
    complete.try_apply(&broken, Goal::Converge).await;
    let steps = complete.hosts[1].world().done.len();
    for step in (0..steps).filter(|step| sweep::is_selected(*step, 9)) {
        for is_reverted in [false, true] {
            let mut cluster = Cluster::new().await;
            cluster.hosts[1].fault(step, HostFault::Drop);
            cluster.try_apply(&broken, Goal::Converge).await;
            cluster.pass(60);
            let next = if is_reverted { config("") } else { broken.clone() };
            let (_, outcome) = cluster.try_apply(&next, Goal::Converge).await;
            assert_eq!(outcome.is_complete(), is_reverted, "step {step}: {outcome:?}");
            cluster.assert_serving();
            assert!(cluster.hosts[2].world().done.is_empty(), "step {step}");
            assert_eq!(cluster.bench.plan(&config("")).await.steps, [""; 0], "step {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn last_ready_api_server_is_restarted_only_after_another_is_repaired() {
    let cluster = Cluster::new().await;
    add_flag(&cluster.hosts[2], "--broken");
    cluster.converge(&config(AUDIT)).await;

    // This one is down for a reason that the plan does not repair.
    cluster.hosts[2].world().files.remove(API_SERVER);
    add_flag(&cluster.hosts[1], "--v=9");
    cluster.forget_steps();
    let (_, outcome) = cluster.try_apply(&config(AUDIT), Goal::Converge).await;
    assert_contains(&outcome.failed[0].1.detail, "this is the only API server that is ready");
    assert_eq!(cluster.restarted(1), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn plan_refuses_misspelled_keys_and_fixed_settings() {
    let cluster = Cluster::new().await;
    let misspelled = r#"cluster_configuration = { apiServer = { certSAN = ["a"] } }"#;
    let subnet = r#"cluster_configuration = { networking = { serviceSubnet = "10.8.0.0/16" } }"#;
    for (hcl, part) in [
        (config(misspelled), r#"unknown field "certSAN""#),
        (
            config("kubelet_configuration = { logging = { verbosty = 2 } }"),
            "Correct `kubelet_configuration`",
        ),
        (config(&misspelled.replace(r#"["a"]"#, "[]")), r#"unknown field "certSAN""#),
        (config(r#"kubelet_configuration = { cgroupDriver = "cgroupfs" }"#), "stop all pods"),
        (config(subnet), "Remove `networking.serviceSubnet`"),
        (config("").replace("100:6443", "101:6443"), r#"back to "10.0.0.100:6443""#),
        (config(r#"skip_phases = ["addon/kube-proxy"]"#), "Set `skip_phases` back to []"),
        (config("").replacen("10.0.1.", "10.0.2.", 1), "Return to 10.0.1.1"),
    ] {
        assert_contains(&cluster.refusal(&hcl).await, part);
    }
    let (new, ..) = crate::members::running(1).await;
    let refused = new.attempt(&config(misspelled), PlanOptions::default(), false).await;
    assert_contains(&refused.err().unwrap(), r#"unknown field "certSAN""#);

    let mirror = config(r#"cluster_configuration = { imageRepository = "mirror.example" }"#);
    assert_contains(&cluster.refusal(&mirror).await, "once the ConfigMap");
    let mut config_maps = cluster.simulation.config_maps();
    config_maps.cluster["imageRepository"] = "mirror.example".into();
    cluster.simulation.set_config_maps(config_maps);
    cluster.converge(&mirror).await;
    assert_contains(&read(&cluster.hosts[2], API_SERVER), "mirror.example/kube-apiserver");
}

#[tokio::test(start_paused = true)]
async fn upgrade_by_hand_is_never_undone() {
    let cluster = Cluster::new().await;
    let upgrade = |node: &Fake| {
        let facts = node.world().facts.clone().unwrap();
        node.world().facts = Some(facts.with_parts(|name, value| match name {
            "kubeadm_version" => "1.35.0".into(),
            _ => value.clone(),
        }));
        for name in ["apiserver", "controller-manager", "scheduler"] {
            let path = format!("/etc/kubernetes/manifests/kube-{name}.yaml");
            node.put(&path, 0o600, read(node, &path).replace("v1.34.1", "v1.35.0").as_bytes());
        }
    };
    upgrade(&cluster.hosts[1]);
    let mut config_maps = cluster.simulation.config_maps();
    config_maps.cluster["kubernetesVersion"] = "v1.35.0".into();
    cluster.simulation.set_config_maps(config_maps);
    assert_eq!(cluster.bench.plan(&config("")).await.steps, [""; 0]);
    assert_contains(&cluster.refusal(&config(AUDIT)).await, "Finish the upgrade");

    upgrade(&cluster.hosts[2]);
    cluster.converge(&config(AUDIT)).await;
    assert_contains(&read(&cluster.hosts[2], API_SERVER), "kube-apiserver:v1.35.0");
    assert_eq!(cluster.simulation.config_maps().cluster["kubernetesVersion"], "v1.35.0");
}

#[tokio::test(start_paused = true)]
async fn drift_is_named_and_repaired_but_encryption_stays() {
    let mut cluster = Cluster::new().await;
    let rolled_back = cluster.simulation.config_maps();
    cluster.converge(&config(AUDIT)).await;
    cluster.simulation.set_config_maps(rolled_back);
    cluster.forget_steps();
    let notes = cluster.converge(&config(AUDIT)).await;
    assert_contains(
        &notes,
        r#"drift in kubeadm's ConfigMaps: set maxPods to "50" for the kubelets"#,
    );
    assert_eq!(cluster.restarted(1), [""; 0]);
    cluster.assert_audits(&[1, 2]);

    cluster.nodes().iter().for_each(|node| encrypt(node, "key1"));
    cluster.converge(&config(AUDIT)).await;
    assert_eq!(cluster.restarted(1), [""; 0]);

    add_flag(&cluster.hosts[2], "--profiling=false");
    add_flag(&cluster.hosts[2], "--v=4");
    cluster.hosts[1].put(POLICY, 0o600, b"edited");
    cluster.hosts[1].world().files.remove(SERVING_CERTIFICATE);
    cluster.hosts[3].put(
        KUBELET,
        0o644,
        read(&cluster.hosts[3], KUBELET).replace("50", "9").as_bytes(),
    );
    cluster.pass(60);
    let declared = AUDIT.replace("{ audit-policy-file", "{ v = 4, audit-policy-file");
    let notes = cluster.converge(&config(&declared)).await;
    let drift: Vec<&str> = notes.lines().filter(|note| note.starts_with("drift")).collect();
    let expected = [
        "drift in /etc/kubernetes/audit/policy.yaml on cp0: overwrite the edited file",
        "drift in apiserver.crt on cp0: issue the missing certificate",
        r#"drift in kube-apiserver on cp1: remove --profiling (now "false")"#,
        r#"drift in kubelet on worker0: set maxPods to "50" (now "9")"#,
    ];
    assert_eq!(drift, expected);
    cluster.assert_audits(&[1, 2]);
    for node in cluster.nodes() {
        let flag = "--encryption-provider-config=/etc/kubernetes-encryption/encryption.yaml";
        assert_contains(&read(node, API_SERVER), flag);
    }

    let other_file = r#"{ encryption-provider-config = "/audit/keys.yaml", audit-policy-file"#;
    let refused = cluster.refusal(&config(&AUDIT.replace("{ audit-policy-file", other_file))).await;
    assert_contains(&refused, "Declare the file that is in use");
}

#[tokio::test(start_paused = true)]
async fn manifest_whose_encryption_flag_is_not_understood_is_not_regenerated() {
    let cluster = Cluster::new().await;
    add_flag(&cluster.hosts[1], "--encryption_provider_config=/etc/kubernetes/pki/keys.yaml");
    assert_contains(&cluster.refusal(&config(AUDIT)).await, "=PATH as one word");
    assert_eq!(cluster.bench.plan(&config("")).await.steps, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn rollback_does_not_return_to_expired_certificates() {
    let mut cluster = Cluster::new().await;
    cluster.pass(400 * DAY);
    let etcd = Extent::Only(vec!["module.etcd".parse().unwrap()]);
    let renewal = PlanOptions { goal: Goal::RenewOnly, extent: etcd, ..PlanOptions::default() };
    cluster.try_apply(&config(""), renewal).await;
    let broken = config(&AUDIT.replace("audit-policy-file =", "broken ="));
    let (_, outcome) = cluster.try_apply(&broken, Goal::Converge).await;
    assert_contains(&outcome.failed[0].1.detail, "The change was rolled back");
}

#[tokio::test(start_paused = true)]
async fn restore_leaves_running_nodes_to_the_next_plan() {
    let cluster = Cluster::new().await;
    add_flag(&cluster.hosts[1], "--v=4");
    let snapshot = Some(cluster.bench.snapshot(1));
    let request = |_: &ClusterToRestore| Request { snapshot, ..Request::default() };
    let mut session = Session::default();
    let is_complete = cluster.bench.run_restore(&config(AUDIT), request, &mut session).await;
    assert!(is_complete, "{}", crate::text(&session.diagnostics));
    assert_contains(&read(&cluster.hosts[1], API_SERVER), "--v=4");
    let notes = cluster.converge(&config(AUDIT)).await;
    assert_contains(&notes, "remove --v");
    cluster.assert_audits(&[1, 2]);
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_when_due_and_after_they_have_expired() {
    for (days, goal) in [(363, Goal::Converge), (363, Goal::RenewOnly), (400, Goal::RenewOnly)] {
        let mut cluster = Cluster::new().await;
        cluster.pass(250 * DAY);
        assert_eq!(cluster.bench.run(&config(""), goal, false).await.0.steps, [""; 0]);
        cluster.pass((days - 250) * DAY);
        // A renewal follows neither the configuration, nor does it repair drift.
        let is_renewal_only = goal == Goal::RenewOnly;
        add_flag(&cluster.hosts[1], "--v=4");
        let hcl = config(if is_renewal_only { AUDIT } else { "" });
        let started = cluster.simulation.started();
        let (planned, _) = cluster.bench.run(&hcl, goal, true).await;
        let verb = if days > 365 { "expired" } else { "expires" };
        let note = format!("renew kubeadm's certificates on cp1 (the first {verb} on 2027-01-01)");
        assert_contains(&planned.notes.join("\n"), &note);
        assert_contains(&crate::text(&planned.diagnostics), "quorate kubernetes kubeconfig FILE");
        let components = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];
        assert_eq!([1, 2].map(|host| cluster.restarted(host)), [components; 2]);
        assert_eq!(cluster.simulation.started(), started);
        let manifest = read(&cluster.hosts[1], API_SERVER);
        assert_eq!(manifest.contains("--v=4"), is_renewal_only);
        assert!(!manifest.contains("audit"));
        cluster.pass(100 * DAY);
        assert_eq!(cluster.bench.run(&hcl, goal, false).await.0.steps, [""; 0]);
        cluster.assert_serving();
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_of_expired_certificates_is_resumed_after_a_kill_at_any_step() {
    for step in (0..40).filter(|step| sweep::is_selected(*step, 9)) {
        let mut cluster = Cluster::new().await;
        cluster.pass(400 * DAY);
        cluster.hosts[1].fault(step, HostFault::Drop);
        cluster.try_apply(&config(""), Goal::RenewOnly).await;
        cluster.hosts[1].world().fault = None;
        cluster.pass(60);
        cluster.bench.run(&config(""), Goal::RenewOnly, true).await;
        cluster.assert_serving();
        assert_eq!(cluster.bench.plan(&config("")).await.steps, [""; 0], "step {step}");
    }
}

#[tokio::test(start_paused = true)]
async fn single_node_announces_its_downtime() {
    let cluster = Cluster::new().await;
    cluster.converge(&config_with("cp0 = 1", "", "")).await;
    let downtime = cluster.bench.plan(&config_with("cp0 = 1", "", AUDIT)).await.api_downtime;
    assert_contains(&downtime.concat(), "cp0 restarts kube-apiserver");
    cluster.converge(&config_with("cp0 = 1", "", AUDIT)).await;
    cluster.assert_audits(&[1]);

    let with_second_member =
        config_with("cp0 = 1", "", AUDIT).replace(&hcl(&ALL[..1], ""), &hcl(&[ALL[0], ALL[4]], ""));
    let downtime = cluster.bench.plan(&with_second_member).await.api_downtime;
    assert_eq!(downtime, ["cp0 restarts kube-apiserver"]);
}

#[tokio::test(start_paused = true)]
pub(crate) async fn new_node_gets_the_settings_of_the_others() {
    let cluster = Cluster::new().await;
    cluster.converge(&config(AUDIT)).await;
    cluster.hosts[1].fault(0, HostFault::Unreachable);
    cluster.simulation.kill("infra1");
    cluster.converge(&config_with("cp1 = 2, cp2 = 4", "worker0 = 3", AUDIT)).await;
    cluster.assert_audits(&[2, 4]);
}

#[tokio::test(start_paused = true)]
async fn join_uploads_no_setting_that_could_stop_a_program() {
    let cluster = Cluster::new().await;
    let joining = |inputs: &str| config_with("cp0 = 1, cp1 = 2, cp2 = 4", "worker0 = 3", inputs);
    let broken = AUDIT.replace("audit-policy-file =", "broken =");
    let refused = cluster.refusal(&joining(&broken)).await;
    assert_contains(&refused, "cp2 would join with settings that no running node has");
    assert_contains(&refused, "- apiServer.extraArgs.broken\n");
    assert_contains(&refused, "- maxPods for the kubelets\n");

    // The cluster's object records the settings although the nodes have rolled them back.
    assert!(!cluster.try_apply(&config(&broken), Goal::Converge).await.1.is_complete());
    assert_contains(&cluster.refusal(&joining(&broken)).await, "apiServer.extraArgs.broken");

    let name = r#"cluster_configuration = { apiServer = { certSANs = ["cp2.example.org"] } }"#;
    cluster.converge(&joining(name)).await;
}

#[tokio::test(start_paused = true)]
async fn restore_names_a_node_that_is_not_ready_before_it_changes_etcd() {
    let cluster = Cluster::new().await;
    let hcl = config_with("cp0 = 1, cp1 = 2, cp2 = 4", "worker0 = 3", "");
    cluster.hosts[4].put("/proc/sys/net/ipv4/ip_forward", 0o644, b"0\n");
    let refused = cluster.bench.restore(&hcl).await.unwrap_err();
    assert_contains(&refused, "IP forwarding is off");
    assert_contains(&refused, "add -etcd-only");
    assert!(cluster.hosts.iter().all(|host| host.world().done.is_empty()));

    let snapshot = Some(cluster.bench.snapshot(1));
    let request =
        |_: &ClusterToRestore| Request { snapshot, is_etcd_only: true, ..Request::default() };
    let mut session = Session::default();
    let is_complete = cluster.bench.run_restore(&hcl, request, &mut session).await;
    assert!(is_complete, "{}", crate::text(&session.diagnostics));
}

#[tokio::test(start_paused = true)]
async fn restore_with_other_members_leaves_nothing_to_apply() {
    let cluster = Cluster::new().await;
    let with_second_member = config("").replace(&hcl(&ALL[..1], ""), &hcl(&[ALL[0], ALL[4]], ""));
    cluster.bench.restore(&with_second_member).await.unwrap();
    assert_eq!(cluster.bench.plan(&with_second_member).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn rebuild_takes_neither_settings_nor_a_path_from_the_cluster() {
    let cluster = Cluster::new().await;
    cluster.converge(&config(AUDIT)).await;
    let mut config_maps = cluster.simulation.config_maps();
    config_maps.cluster["imageRepository"] = "attacker.example".into();
    cluster.simulation.set_config_maps(config_maps.clone());
    cluster.nodes().iter().for_each(|node| encrypt_at(node, "/etc/profile.d/keys.sh", "key1"));
    let notes = cluster.converge(&config(AUDIT)).await;
    assert_contains(&notes, r#"set imageRepository to "registry.k8s.io" (now "attacker.example")"#);
    let joining = config_with("cp0 = 1, cp1 = 2, cp2 = 4", "worker0 = 3", AUDIT);
    assert_contains(&cluster.refusal(&joining).await, "declares that path");

    let objects = cluster.bench.lock().state().values_of(CLUSTER, &registry());
    for (name, text) in recovery::export(&objects[0], &*cluster.bench.env).unwrap() {
        assert!(!text.contains("attacker") && !text.contains("profile.d"), "{name}");
    }

    cluster.simulation.set_config_maps(config_maps);
    cluster.nodes().iter().for_each(|node| node.fault(0, HostFault::Unreachable));
    let notes = cluster.converge(&config_with("cp0 = 4", "worker0 = 3", AUDIT)).await;
    assert_contains(&notes, r#"["aescbc:key1"] in /etc/kubernetes/encryption/config.yaml"#);
    cluster.assert_audits(&[4]);
    assert_contains(&read(&cluster.hosts[4], "/etc/kubernetes/encryption/config.yaml"), "key1");
    for (path, text) in cluster.files(4) {
        assert!(!format!("{path}{text}").contains("profile.d") && !text.contains("attacker"));
    }
}

#[tokio::test(start_paused = true)]
async fn pod_is_not_captured_as_an_encryption_configuration() {
    let pod = "apiVersion: v1\nkind: Pod\nresources: []";
    for (path, text, why) in [
        ("/etc/kubernetes/keys.yaml", Some(pod), "has no valid /etc/kubernetes/keys.yaml"),
        ("/etc/kubernetes/manifests/keys.yaml", None, "among the static pods"),
    ] {
        let cluster = Cluster::new().await;
        for node in cluster.nodes() {
            encrypt_at(node, path, "key1");
            text.iter().for_each(|text| node.put(path, 0o600, text.as_bytes()));
        }
        let planned = cluster.bench.plan(&config("")).await;
        assert_contains(&crate::text(&planned.diagnostics), why);
        assert!(!planned.notes.join("\n").contains("capture"), "{:?}", planned.notes);
    }
}

#[tokio::test(start_paused = true)]
async fn settings_of_a_cluster_that_the_operator_runs_are_shown_when_they_are_captured() {
    let cluster = Cluster::new().await;
    let unmanaged = format!(
        r#"{}
        resource "kubeadm_cluster" "captured" {{
          nodes     = {{ cp0 = {{ host = data.host.node["cp0"], address = "10.0.1.1" }} }}
          endpoints = module.etcd.endpoints
        }}"#,
        config("")
    );
    cluster.converge(&unmanaged).await;
    let mut config_maps = cluster.simulation.config_maps();
    config_maps.cluster["imageRepository"] = "attacker.example".into();
    cluster.simulation.set_config_maps(config_maps);
    let notes = cluster.bench.plan(&unmanaged).await.notes.join("\n");
    assert_contains(&notes, r#"captured setting: imageRepository is now "attacker.example""#);
}
