//! Upgrades of Kubernetes, with interruptions and failures.

use std::time::Duration;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::world::{Op, Query, Reply};
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;
use tokio::sync::OnceCell;

use super::kills::Kill;
use super::{CONTAINERD, Cluster, NONE, assert_fails, descriptions, without};
use crate::cluster::healthy_host;
use crate::control_plane::read;
use crate::fixture::Fixture;
use crate::latency::Latency;
use crate::reconfiguration::assert_contains;
use crate::{sweep, text};

pub(super) const OLD: &str = "1.34.1";
pub(super) const NEW: &str = "1.35.0";
pub(super) const NODES: [&str; 4] = ["cp0", "cp1", "worker0", "worker1"];
pub(super) const SCHEDULER: &str = "/etc/kubernetes/manifests/kube-scheduler.yaml";
const POSTPONED: &str = "Kubernetes upgrade is postponed";
/// A part of the command that upgrades the API server.
const KUBEADM_UPGRADE: &str = "v1.35.0/kubeadm init phase control-plane apiserver";

pub(super) fn at(version: &str) -> String {
    let inputs = format!(
        r#"kubernetes_version = "{version}"
        encryption_keys = ["key1"]
        cluster_configuration = {{ apiServer = {{ extraArgs = {{ v = "2" }} }} }}
        control_plane_endpoint"#
    );
    without(&[]).replace("control_plane_endpoint", &inputs)
}

impl Cluster {
    pub(super) async fn before_upgrade() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let create = async || {
            let Cluster { bench, fakes, simulation } = Cluster::create(&at(OLD)).await;
            simulation.kubernetes(|kubernetes| kubernetes.kube_proxy = Some(OLD.to_owned()));
            simulation.workload(|workload| workload.add_pod("web", "worker0", Some("ReplicaSet")));
            Fixture::of(&bench, fakes, simulation)
        };
        let (bench, fakes, simulation) = FIXTURE.get_or_init(create).await.copy();
        Cluster { bench, fakes, simulation }
    }

    /// Returns a cluster whose upgrade has stopped at a component that keeps exiting.
    pub(super) async fn failed_at(node: &str, component: &'static str) -> Cluster {
        let cluster = Cluster::before_upgrade().await;
        let broken = (node.to_owned(), component);
        cluster.simulation.kubernetes(|faults| faults.broken_by_upgrade.push(broken));
        assert_fails(cluster.apply(&at(NEW)).await, &["is broken", "The upgrade has stopped"]);
        assert!(cluster.simulation.api_servers().into_values().any(|serves| serves));
        assert_eq!(NODES.map(|name| cluster.has_binary(name, "kubelet", OLD)), [true; 4]);
        cluster.simulation.kubernetes(|faults| faults.broken_by_upgrade.clear());
        cluster
    }

    pub(super) fn has_binary(&self, node: &str, name: &str, version: &str) -> bool {
        read(&self.host(node), &format!("/usr/local/bin/{name}")).contains(version)
    }

    /// Counts the steps that a node has run, and that contain `part`.
    pub(super) fn runs_of(&self, node: &str, part: &str) -> usize {
        self.host(node).world().done.iter().filter(|op| op.to_string().contains(part)).count()
    }

    /// Applies, and asserts that everything has the version, and that nothing is left to do.
    pub(super) async fn reach(&self, version: &str, hcl: &str, nodes: &[&str]) {
        self.apply(hcl).await.unwrap();
        self.assert_at(version, nodes);
        assert_eq!(self.bench.plan(hcl).await.steps, NONE);
    }

    #[track_caller]
    pub(super) fn assert_at(&self, version: &str, nodes: &[&str]) {
        for node in nodes {
            for name in ["kubeadm", "kubelet", "kubectl"] {
                assert!(self.has_binary(node, name, version), "{name} on {node}");
            }
            if node.starts_with("cp") {
                assert_contains(&read(&self.host(node), API_SERVER), version);
                assert_contains(&read(&self.host(node), SCHEDULER), version);
            }
        }
        let recorded = &self.simulation.config_maps().cluster["kubernetesVersion"];
        assert_eq!(*recorded, format!("v{version}"));
        self.simulation.kubernetes(|api| assert_eq!(api.kube_proxy.as_deref(), Some(version)));
        self.assert_undisturbed();
    }

    /// Finishes an interrupted upgrade in one apply, which must repeat no finished part.
    async fn resume_upgrade(&self) {
        let mut finished = Vec::new();
        for node in NODES {
            for (record, step) in [("components", KUBEADM_UPGRADE), ("kubelet", "restart kubelet")]
            {
                let path = format!("/etc/kubernetes/quorate-backup/upgrade/{record}");
                let is_recorded = self.host(node).world().files.contains_key(&path);
                if !is_recorded && self.runs_of(node, step) == 1 {
                    finished.push((node, step));
                }
            }
        }
        self.reach(NEW, &at(NEW), &NODES).await;
        for (node, step) in finished {
            assert_eq!(self.runs_of(node, step), 1, "{step} on {node}");
        }
        for node in NODES {
            assert_ne!(self.runs_of(node, "restart kubelet"), 0, "{node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn raised_version_upgrades_the_cluster_in_one_apply() {
    let cluster = Cluster::before_upgrade().await;
    let manifest = read(&cluster.host("cp1"), API_SERVER);
    let planned = cluster.bench.apply(&at(NEW)).await;
    let components = "upgrades its control plane";
    let order = [
        format!("cp0 {components}"),
        format!("cp1 {components}"),
        "cp0 is drained (0 pods) and upgrades its kubelet".to_owned(),
        "cp1 is drained (0 pods) and upgrades its kubelet".to_owned(),
        "worker0 is drained (1 pod) and upgrades its kubelet".to_owned(),
        "worker1 is drained (0 pods) and upgrades its kubelet".to_owned(),
    ];
    let order = order.map(|turn| format!("{turn} to {NEW}"));
    assert_eq!(descriptions(&planned.disruptions), order);
    assert_contains(&planned.safeguards.before[0].op.to_string(), "snapshot");
    assert_contains(&text(&planned.diagnostics), "renews kubeadm's certificates");
    assert_eq!(NODES.map(|node| cluster.runs_of(node, "any missing image")), [1; 4]);

    cluster.assert_at(NEW, &NODES);
    // kubeadm's own health checks fail without a CNI.
    assert_eq!(cluster.runs_of("cp0", "--yes --ignore-preflight-errors=ControlPlane"), 1);
    assert_contains(&manifest, "--encryption-provider-config");
    assert_eq!(read(&cluster.host("cp1"), API_SERVER), manifest.replace(OLD, NEW));
    assert_eq!(cluster.bench.plan(&at(NEW)).await.changes, NONE);
}

/// The refresh, the checks and the survey of an upgrade each ask for a node's health.
#[tokio::test(start_paused = true)]
async fn plan_observes_each_machine_once() {
    let cluster = Cluster::before_upgrade().await;
    for node in NODES {
        cluster.host(node).world().queries.clear();
    }
    cluster.bench.plan(&at(NEW)).await;
    let is_health = |query: &&Query| format!("{query:?}").contains(":10248/healthz");
    let count = |node| cluster.host(node).world().queries.iter().filter(is_health).count();
    assert_eq!(NODES.map(count), [1; 4]);
}

#[tokio::test(start_paused = true)]
async fn saved_plan_is_stale_once_a_control_plane_node_has_broken() {
    for (manifest, cause) in [
        (API_SERVER, "the API server on cp1 is no longer ready"),
        (SCHEDULER, "cp1 now fails the check `kube-scheduler`"),
    ] {
        let cluster = Cluster::before_upgrade().await;
        let pending = cluster.bench.make_plan(&at(NEW), &PlanOptions::default()).await.unwrap();
        let saved = cluster.bench.save_plan(pending);
        let node = cluster.host("cp1");
        node.put(manifest, 0o600, format!("{}# broken\n", read(&node, manifest)).as_bytes());
        let pending = cluster.bench.load_plan(&saved).unwrap();
        let refused = cluster.bench.apply_plan(pending).await.map_err(|errors| text(&errors));
        assert_fails(refused, &["Plan is stale", cause]);
        assert_eq!(cluster.fakes.steps(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn upgrade_does_not_start_without_its_snapshot() {
    let cluster = Cluster::before_upgrade().await;
    // The API servers still reach the member.
    cluster.simulation.overload(["infra0".to_owned()]);
    assert_fails(cluster.apply(&at(NEW)).await, &["Cannot save a snapshot before the upgrade"]);
    assert_eq!(cluster.fakes.steps(), 0);
}

#[tokio::test(start_paused = true)]
async fn patch_release_needs_no_drain() {
    let cluster = Cluster::before_upgrade().await;
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = true);
    cluster.reach("1.34.3", &at("1.34.3"), &NODES).await;
}

#[tokio::test(start_paused = true)]
async fn blocked_drain_keeps_the_old_kubelet() {
    let cluster = Cluster::before_upgrade().await;
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = true);
    assert_fails(cluster.apply(&at(NEW)).await, &["disruption budget", "The upgrade has stopped"]);
    assert!(cluster.has_binary("worker0", "kubelet", OLD));
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = false);
    cluster.resume_upgrade().await;
}

#[tokio::test(start_paused = true)]
async fn spare_api_server_that_fails_during_a_drain_stops_the_upgrade() {
    let mut cluster = Cluster::before_upgrade().await;
    cluster.bench.latency.pause = Duration::from_secs(2);
    let fail_spare = async {
        cluster.until(|| cluster.cordoned() == ["cp0"]).await;
        let unready = ("cp1", "Readiness", Reply::Absent);
        cluster.simulation.kubernetes(|faults| faults.replies.push(unready));
    };
    let hcl = at(NEW);
    let (stopped, ()) = tokio::join!(cluster.apply(&hcl), fail_spare);
    assert_fails(stopped, &["the only API server that is ready"]);
    assert!(cluster.has_binary("cp0", "kubelet", OLD));
    cluster.simulation.kubernetes(|faults| faults.replies.clear());
    cluster.resume_upgrade().await;
}

#[tokio::test(start_paused = true)]
async fn old_version_can_be_set_again_until_a_node_has_finished() {
    let cluster = Cluster::failed_at("cp0", "kube-apiserver").await;
    cluster.reach(OLD, &at(OLD), &NODES).await;
    assert_eq!(cluster.runs_of("cp1", "manifests"), 0);

    let cluster = Cluster::failed_at("cp1", "kube-apiserver").await;
    assert_fails(cluster.apply(&at(OLD)).await, &["cannot be downgraded"]);
}

#[tokio::test(start_paused = true)]
async fn only_an_api_server_that_has_never_served_is_rolled_back() {
    for (broken, version) in [("kube-apiserver", OLD), ("kube-scheduler", NEW)] {
        let cluster = Cluster::failed_at("cp0", broken).await;
        assert_contains(&read(&cluster.host("cp0"), API_SERVER), version);
        assert_contains(&read(&cluster.host("cp0"), SCHEDULER), version);
        assert!(cluster.simulation.api_servers().into_values().all(|serves| serves));
        let recorded = &cluster.simulation.config_maps().cluster["kubernetesVersion"];
        assert_eq!(*recorded, format!("v{OLD}"));
        cluster.resume_upgrade().await;
    }
}

#[tokio::test(start_paused = true)]
async fn retry_saves_a_snapshot_until_the_new_release_has_served() {
    for (broken, saves) in [("kube-apiserver", true), ("kube-scheduler", false)] {
        let cluster = Cluster::failed_at("cp0", broken).await;
        let safeguards = cluster.bench.plan(&at(NEW)).await.safeguards;
        assert_eq!(!safeguards.before.is_empty(), saves, "{broken}");
    }
}

#[tokio::test(start_paused = true)]
async fn kubeadm_replaces_the_components_of_a_release_without_phases() {
    let (old, new) = ("1.31.1", "1.31.4");
    let cluster = Cluster::create(&at(old)).await;
    cluster.simulation.kubernetes(|api| api.kube_proxy = Some(old.to_owned()));
    cluster.reach(new, &at(new), &NODES).await;
    assert_eq!(cluster.runs_of("cp1", "--certificate-renewal=true"), 1);
    assert_eq!(cluster.runs_of("cp1", "phase control-plane"), 0);
}

#[tokio::test(start_paused = true)]
async fn new_upgrade_with_an_edit_of_the_nodes_is_refused_and_works_in_two_applies() {
    let keys = r#"encryption_keys = ["key1"]"#;
    let taint = r#"node_registration = { worker1 = { taints = ["a=b:NoSchedule"] } }"#;
    for (edited, change) in [
        (format!("{keys}\nkubelet_configuration = {{ maxPods = 150 }}"), "settings of worker0"),
        (r#"encryption_keys = ["key1", "key2"]"#.to_owned(), "settings of cp0"),
        (format!("{keys}\n{taint}"), "taints of worker1"),
    ] {
        let cluster = Cluster::before_upgrade().await;
        let edited_at = |version| at(version).replace(keys, &edited);
        let advice = format!("First apply these changes with `kubernetes_version = \"{OLD}\"`");
        assert_fails(cluster.apply(&edited_at(NEW)).await, &["Cannot combine", change, &advice]);
        cluster.apply(&edited_at(OLD)).await.unwrap();
        assert!(cluster.bench.plan(&edited_at(NEW)).await.is_complete, "{edited}");
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_is_not_refused_for_a_new_upgrade_but_holds_it_back() {
    let cluster = Cluster::before_upgrade().await;
    let now = cluster.bench.env.now;
    cluster.host("cp0").world().put_certificate("/etc/kubernetes/admin.conf", now - 9..now + 9000);
    assert!(!cluster.bench.apply(&at(NEW)).await.is_complete);
    assert_eq!(cluster.runs_of("cp0", "certs renew"), 1);
    assert_eq!(cluster.runs_of("cp0", KUBEADM_UPGRADE), 0);
    cluster.reach(NEW, &at(NEW), &NODES).await;
}

#[tokio::test(start_paused = true)]
async fn corrected_settings_come_first() {
    let cluster = Cluster::failed_at("cp1", "kube-apiserver").await;
    let corrected = at(NEW).replace(r#"v = "2""#, r#"v = "3""#);
    assert_contains(&text(&cluster.bench.apply(&corrected).await.diagnostics), POSTPONED);
    for (node, version) in [("cp0", NEW), ("cp1", OLD)] {
        assert_contains(&read(&cluster.host(node), API_SERVER), "--v=3");
        assert_contains(&read(&cluster.host(node), API_SERVER), version);
    }
    assert_eq!(cluster.bench.plan(&corrected).await.safeguards.before, []);
    cluster.reach(NEW, &corrected, &NODES).await;
    assert_eq!(cluster.runs_of("cp0", KUBEADM_UPGRADE), 1);
}

#[tokio::test(start_paused = true)]
async fn renewal_comes_first() {
    let cluster = Cluster::failed_at("cp1", "kube-scheduler").await;
    let now = cluster.bench.env.now;
    cluster.host("cp0").world().put_certificate("/etc/kubernetes/admin.conf", now - 9..now + 9000);
    assert_contains(&text(&cluster.bench.plan(&at(NEW)).await.diagnostics), POSTPONED);
    cluster.bench.run("", Goal::RenewOnly, true).await;
    // The upgrade has run the first.
    assert_eq!(cluster.runs_of("cp0", "certs renew"), 2);
    cluster.resume_upgrade().await;
}

#[tokio::test(start_paused = true)]
async fn lost_node_is_replaced_first() {
    for (lost, kept) in [("cp0", "cp1"), ("cp1", "cp0")] {
        let cluster = Cluster::failed_at("cp1", "kube-scheduler").await;
        cluster.simulation.kubernetes(|api| api.kube_proxy = Some(OLD.to_owned()));
        cluster.simulation.kill(lost);
        cluster.host(lost).fault(0, HostFault::Unreachable);
        assert_eq!(cluster.bench.plan(&at(NEW)).await.disruptions, []);

        healthy_host(&cluster.fakes, "cp2").unit(CONTAINERD, "active", "enabled", &[]);
        let replaced = at(NEW).replace(&format!("{lost} = \"10.0.1."), "cp2 = \"10.0.2.");
        assert_contains(&text(&cluster.bench.apply(&replaced).await.diagnostics), POSTPONED);
        cluster.reach(NEW, &replaced, &[kept, "cp2", "worker0", "worker1"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_is_off_delays_only_itself() {
    let cluster = Cluster::before_upgrade().await;
    cluster.host("worker0").fault(0, HostFault::Unreachable);
    cluster.reach(NEW, &at(NEW), &["cp0", "cp1", "worker1"]).await;
    cluster.host("worker0").world().fault = None;
    cluster.resume_upgrade().await;
}

#[tokio::test(start_paused = true)]
async fn worker_is_drained_although_the_other_one_is_unreachable() {
    let cluster = Cluster::before_upgrade().await;
    cluster.host("worker1").fault(0, HostFault::Unreachable);
    let planned = cluster.bench.plan(&at(NEW)).await;
    let turns = descriptions(&planned.disruptions);
    let turn = turns.iter().find(|turn| turn.starts_with("worker0")).unwrap();
    assert_contains(turn, "worker0 is drained");
}

#[tokio::test(start_paused = true)]
async fn old_addons_are_an_unfinished_upgrade() {
    let cluster = Cluster::before_upgrade().await;
    cluster.simulation.kubernetes(|api| api.kube_proxy = Some("1.33.4".to_owned()));
    cluster.reach(OLD, &at(OLD), &NODES).await;
}

#[tokio::test(start_paused = true)]
async fn files_that_a_power_cut_has_damaged_are_restored() {
    for version in [NEW, OLD] {
        let cluster = Cluster::failed_at("cp0", "kube-scheduler").await;
        let node = cluster.host("cp0");
        node.world().files.remove(SCHEDULER);
        for path in [API_SERVER, "/etc/kubernetes/admin.conf", "/var/lib/kubelet/config.yaml"] {
            node.put(path, 0o600, b"");
        }
        cluster.reach(version, &at(version), &NODES).await;
        assert_contains(&read(&node, API_SERVER), "--encryption-provider-config");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_kubelet_is_rolled_back_and_stops_the_run() {
    let steps = steps_on("worker0").await;
    let restart = steps.iter().position(|op| op.to_string().contains("restart kubelet")).unwrap();
    let cluster = Cluster::before_upgrade().await;
    cluster.host("worker0").fault(restart, HostFault::Fail);
    assert_fails(cluster.apply(&at(NEW)).await, &["was rolled back", "The upgrade has stopped"]);
    let upgraded = NODES.map(|name| cluster.has_binary(name, "kubelet", NEW));
    assert_eq!(upgraded, [true, true, false, false]);
    cluster.assert_undisturbed();
    cluster.reach(NEW, &at(NEW), &NODES).await;
}

/// Returns what an upgrade without faults runs on a node.
async fn steps_on(node: &str) -> Vec<Op> {
    let cluster = Cluster::before_upgrade().await;
    cluster.apply(&at(NEW)).await.unwrap();
    cluster.host(node).world().done.clone()
}

#[tokio::test(start_paused = true)]
async fn upgrade_is_resumed_after_a_kill_in_each_round_trip() {
    let mut reached = 0;
    for round_trip in sweep::steps(9) {
        let kill = Kill { round_trip, delay: Duration::ZERO };
        let mut cluster = Cluster::before_upgrade().await;
        cluster.bench.latency = Latency { pause: Duration::from_secs(2), seed: Some(1) };
        let Some(steps) = cluster.kill(kill, cluster.apply(&at(NEW))).await else { break };
        println!("{kill:?}");
        cluster.resume_upgrade().await;
        reached = steps;
    }
    assert!(reached >= 100, "too few runs were killed");
}

/// A control plane node has every kind of step that a worker has.
#[tokio::test(start_paused = true)]
async fn upgrade_is_resumed_after_each_step_within_a_round_trip() {
    let mut steps: Vec<(usize, Op)> = steps_on("cp0").await.into_iter().enumerate().collect();
    // One backup of a series stands for all.
    let is_backup = |op: &Op| matches!(op, Op::KeepCopy { .. });
    steps.dedup_by(|(_, next), (_, previous)| is_backup(next) && is_backup(previous));
    for position in sweep::steps(9) {
        let Some((index, op)) = steps.get(position) else { break };
        println!("{op}");
        let cluster = Cluster::before_upgrade().await;
        cluster.host("cp0").fault(*index, HostFault::Drop);
        cluster.apply(&at(NEW)).await.ok();
        assert!(cluster.host("cp0").world().fault.is_none());
        cluster.resume_upgrade().await;
    }
}

/// Returns the answer of an API server whose webhook for pods has lost its Service.
fn rejection() -> Reply {
    let body = br#"{"message": "failed calling webhook \"policy.example\": service not found"}"#;
    Reply::Http { status: 500, body: body.as_slice().into() }
}

#[tokio::test(start_paused = true)]
async fn rejected_write_stops_only_an_upgrade_that_has_not_begun() {
    for write in ["CreateMirrorPod", r#""Update":"/apis"#] {
        let cluster = Cluster::before_upgrade().await;
        cluster.simulation.kubernetes(|api| api.replies.push(("cp0", write, rejection())));
        assert_fails(cluster.apply(&at(NEW)).await, &["would reject", "webhook policy.example"]);
        assert_eq!(cluster.fakes.steps(), 0, "{write}");
    }
    let cluster = Cluster::failed_at("cp1", "kube-scheduler").await;
    cluster.simulation.kubernetes(|api| api.replies.push(("cp0", "CreateMirrorPod", rejection())));
    cluster.resume_upgrade().await;
}

#[tokio::test(start_paused = true)]
async fn dry_run_without_an_answer_is_a_warning() {
    let cluster = Cluster::before_upgrade().await;
    let timeout = ("cp1", "CreateMirrorPod", Reply::failed("the request timed out"));
    cluster.simulation.kubernetes(|api| api.replies.push(timeout));
    let warnings = text(&cluster.bench.apply(&at(NEW)).await.diagnostics);
    assert_contains(&warnings, "for pod/kube-apiserver-cp1 and 2 more: the request timed out");
    cluster.assert_at(NEW, &NODES);
}

#[tokio::test(start_paused = true)]
async fn skipped_phases_and_ignored_checks_hold_for_an_upgrade() {
    let without_addons = |version| {
        let inputs = "skip_phases = [\"addon\"]\nignore_preflight_errors = [\"ImagePull\"]";
        at(version).replace("encryption_keys", &format!("{inputs}\nencryption_keys"))
    };
    let cluster = Cluster::create(&without_addons(OLD)).await;
    let steps = cluster.bench.apply(&without_addons(NEW)).await.steps;
    let upgrades = Vec::from_iter(steps.iter().filter(|step| step.contains("kubeadm upgrade")));
    assert_contains(upgrades[0], "CoreDNSUnsupportedPlugins,CoreDNSMigration");
    for step in upgrades {
        assert_contains(step, "=ImagePull");
        assert!(step.contains("addon") || step.contains("phase preflight"), "{step}");
    }
    assert!(!steps.concat().contains("kube-proxy"));
}

#[tokio::test(start_paused = true)]
async fn edits_to_coredns_are_saved_before_kubeadm_overwrites_them() {
    let cluster = Cluster::create(&at(OLD)).await;
    let edit =
        serde_json::json!({ "manager": "kubectl", "fieldsV1": { "f:spec": { "f:paused": {} } } });
    let coredns = serde_json::json!({ "metadata": { "generation": 2, "managedFields": [edit] } });
    cluster.simulation.objects(|objects| {
        objects.applied.insert("deployments/coredns".to_owned(), coredns);
    });
    let steps = cluster.bench.apply(&at(NEW)).await.steps;
    let position = |text: &str| steps.iter().position(|step| step.contains(text));
    let file = format!("/var/backups/kubernetes/coredns-2-before-{NEW}.yaml");
    let save = position(&format!("save deployment/coredns to {file}")).unwrap();
    assert!(save < position("kubeadm upgrade").unwrap(), "{steps:#?}");
    assert_eq!(position("save daemonset/kube-proxy"), None);
}

/// `adopt` makes the same comparison.
#[tokio::test(start_paused = true)]
async fn probe_that_a_hand_edit_of_the_bind_address_has_kept_is_no_drift() {
    let cluster = Cluster::before_upgrade().await;
    let scheduler = r#"scheduler = { extraArgs = { bind-address = "0.0.0.0" } }, apiServer"#;
    let hcl = at(OLD).replace("apiServer", scheduler);
    let probed_on_loopback = read(&cluster.host("cp0"), SCHEDULER);
    cluster.apply(&hcl).await.unwrap();
    assert!(!read(&cluster.host("cp0"), SCHEDULER).contains("127.0.0.1"));
    let flag = "    - kube-scheduler\n    - --bind-address=0.0.0.0\n";
    let edited = probed_on_loopback.replace("    - kube-scheduler\n", flag);
    cluster.host("cp0").put(SCHEDULER, 0o600, edited.as_bytes());
    assert_eq!(cluster.bench.plan(&hcl).await.steps, NONE);
}
