//! The upgrade of three shared machines and a worker, and its rollback.
//!
//! An upgrade takes many minutes, so one of them gets all faults: each row continues where the
//! previous one has stopped it. After the rollback, a second one runs undisturbed.

use std::fs;
use std::path::Path;

use super::reader::assert_contains;
use super::running_apply::Apply;
use super::shared_cluster::{Layout, SharedCluster};
use crate::{judge, lab};

const UPGRADE: &str = "upgrade-kubernetes.md#upgrade-in-one-step";
const FIND_SNAPSHOT: &str = "upgrade-kubernetes.md#find-the-snapshot";
const REBUILD: &str = "upgrade-kubernetes.md#rebuild-with-the-old-version";

const WORKER: &str = "h4";
const SCHEDULER: &str = "local.scheduler";
/// Unlike a process, a manifest is not replaced when a leader on a busy machine loses its lease.
const COMPONENTS: &str = "pidof kube-apiserver; find /etc/kubernetes/manifests -type f -ls";
const KUBELET_VERSION: &str = "/proc/$(systemctl show -p MainPID --value kubelet)/exe --version";

impl Apply {
    /// Waits until the upgrade has replaced the manifest of a component.
    fn run_until_replaced(&mut self, host: &str, component: &str) {
        let manifest = format!("hosts/{host}/root/etc/kubernetes/manifests/{component}.yaml");
        let manifest = Path::new(&lab::env("LAB_DIR")).join(manifest);
        let image = format!("{component}:v{}", new_version());
        self.run_until(|_| fs::read_to_string(&manifest).is_ok_and(|text| text.contains(&image)));
    }
}

fn new_version() -> String {
    lab::env("LAB_KUBERNETES")
}

fn all_nodes(cluster: &SharedCluster) -> Vec<String> {
    [cluster.hosts(), vec![WORKER.to_owned()]].concat()
}

fn declare(cluster: &SharedCluster, version: &str) {
    cluster.reader.configure("kubernetes", &format!("kubernetes_version = {version:?}"));
}

/// Returns the error of an apply that must fail before it stops anything.
fn fails_without_a_restart(cluster: &SharedCluster) -> String {
    let script = format!("{COMPONENTS}; systemctl show -p MainPID kubelet");
    let running = || Vec::from_iter(all_nodes(cluster).iter().map(|host| lab::on(host, &script)));
    let before = running();
    let output = Apply::begin(cluster).expect_exit(3);
    assert_eq!(running(), before);
    output.split_once("Error: ").unwrap().1.to_owned()
}

/// Asserts that every part of the cluster has this version, and the declared settings.
fn assert_cluster_has(cluster: &SharedCluster, version: &str) {
    for host in all_nodes(cluster) {
        for command in [KUBELET_VERSION, "kubeadm version", "kubectl version --client"] {
            assert_contains(&lab::on(&host, command), version);
        }
        lab::on(&host, "grep tlsCipherSuites /var/lib/kubelet/config.yaml");
    }
    for host in cluster.hosts() {
        let flags = lab::on(&host, "cat /proc/$(pidof kube-apiserver)/cmdline");
        assert_contains(&flags, "--audit-policy-file=");
        assert_contains(&flags, "--encryption-provider-config=");
        for member in cluster.hosts() {
            assert_contains(&flags, &format!("https://10.77.0.1{}:2379", &member[1..]));
        }
        let images = lab::on(&host, "grep -h image: /etc/kubernetes/manifests/*.yaml");
        assert_eq!(images.matches(version).count(), 3, "{images}");
    }
    let object = |name: &str| judge::kubectl(&format!("-n kube-system get {name} -o yaml"));
    assert_contains(&object("configmap/kubeadm-config"), &format!("kubernetesVersion: v{version}"));
    assert_contains(&object("daemonset/kube-proxy"), &format!("kube-proxy:v{version}"));
    let dns = format!("kubeadm config images list --kubernetes-version={version} | grep coredns");
    assert_contains(&object("deployment/coredns"), lab::on(WORKER, &dns).trim());
    // The plan would also have a change if the state lacked the version.
    cluster.reader.run("quorate plan -detailed-exitcode");
}

/// Returns the scheduler's settings with a feature gate that only the old release knows.
fn scheduler_with_old_gate() -> String {
    let gate = format!("{{ feature-gates = \"{}=true\" }}", old_gate());
    format!("{{ extraArgs = merge({SCHEDULER}.extraArgs, {gate}) }}")
}

fn old_gate() -> &'static str {
    if lab::has_new_kubernetes() { "SidecarContainers" } else { "ElasticIndexedJob" }
}

fn old_release_accepts_the_gate(cluster: &mut SharedCluster) {
    cluster.workspace.edit(SCHEDULER, &scheduler_with_old_gate());
    Apply::begin(cluster).expect_exit(0);
}

fn missing_image_stops_nothing(cluster: &mut SharedCluster) {
    declare(cluster, &new_version());
    // kubeadm would need this one last.
    let image = format!("kube-proxy:v{}", new_version());
    cluster.withhold_image(&image);
    let error = fails_without_a_restart(cluster);
    cluster.serve_all_images();
    assert_contains(&error, &image);
}

fn removed_gate_stops_nothing(cluster: &mut SharedCluster) {
    let error = fails_without_a_restart(cluster);
    assert_contains(&error, &format!("kube-scheduler {} rejects its settings", new_version()));
    assert_contains(&error, old_gate());
    cluster.workspace.edit(&scheduler_with_old_gate(), SCHEDULER);
    assert_contains(&Apply::begin(cluster).expect_exit(0), "Kubernetes upgrade is postponed");
}

fn power_cut_starts_no_staged_kubelet(cluster: &mut SharedCluster) {
    let watch = judge::Watch::begin();
    let mut apply = Apply::begin(cluster);
    apply.run_until_replaced("h1", "kube-apiserver");
    for command in ["powercut", "boot", "ready"] {
        lab::lab(&[command, "h1"]);
    }
    apply.expect_exit(3);
    watch.end().assert_service_kept_serving();
    crate::kubernetes::until("the kubelet runs", || lab::succeeds_on("h1", KUBELET_VERSION));
    assert_contains(&lab::on("h1", KUBELET_VERSION), &lab::kubernetes_before_upgrade());
}

fn snapshot_is_on_the_operators_computer(cluster: &mut SharedCluster) {
    assert_contains(&cluster.reader.follow(FIND_SNAPSHOT), "/before-upgrade-");
    judge::kubectl("create configmap after-the-snapshot");
}

fn resumed_apply_is_killed(cluster: &mut SharedCluster) {
    let watch = judge::Watch::begin();
    let mut apply = Apply::begin(cluster);
    apply.run_until_replaced("h1", "kube-controller-manager");
    apply.kill();
    watch.end().assert_kept_serving();
}

fn machine_is_lost_after_the_first_node_and_replaced(cluster: &mut SharedCluster) {
    let watch = judge::Watch::begin();
    let mut apply = Apply::begin(cluster);
    apply.run_until_replaced("h2", "kube-apiserver");
    lab::lab(&["off", "h2"]);
    cluster.balance(&["h1", "h3", "h5"]);
    cluster.reinstall(&["h5"]);
    let error = apply.expect_exit(3);

    cluster.workspace.edit(r#"cp1 = "10.77.0.12""#, r#"cp3 = "10.77.0.15""#);
    assert_contains(&Apply::begin(cluster).expect_exit(0), "Kubernetes upgrade is postponed");
    watch.end().assert_service_kept_serving();
    assert_contains(&error, "The upgrade has stopped");
    let mixed = format!("{} (kubelet {})", new_version(), lab::kubernetes_before_upgrade());
    assert_contains(&cluster.workspace.run(&["status"]).out, &mixed);
}

fn budget_delays_the_rest_of_the_upgrade(cluster: &mut SharedCluster) {
    const BLOCKER: &str = "the disruption budget judge/web allows no eviction";
    let require = |replicas: u8| {
        let patch = format!(r#"{{"spec":{{"minAvailable":{replicas}}}}}"#);
        judge::kubectl(&format!("-n judge patch pdb web --type=merge -p '{patch}'"));
    };
    let replicas = || judge::kubectl("-n judge get pods -l app=web -o name");
    let finished = || lab::on("h1", "cat /etc/kubernetes/pki/apiserver.crt");
    let (replicas_before, finished_before) = (replicas(), finished());
    require(2);

    let watch = judge::Watch::begin();
    let mut apply = Apply::begin(cluster);
    apply.run_until(|apply| {
        let output = apply.output();
        output.split_once("Data loss").is_some_and(|(_, progress)| progress.contains(BLOCKER))
    });
    assert_eq!(replicas(), replicas_before);
    require(1);
    let output = apply.expect_exit(0);
    let gaps = watch.end();

    let (plan, _) = output.split_once("Data loss").unwrap();
    assert_contains(plan, "Drain is blocked");
    assert_contains(&output, &format!("has to wait: {BLOCKER}"));
    assert_eq!(finished(), finished_before, "kubeadm upgraded the first node again");
    assert_cluster_has(cluster, &new_version());
    gaps.assert_kept_serving();
}

fn cluster_is_rebuilt_with_the_old_version(cluster: &mut SharedCluster) {
    let old_version = lab::kubernetes_before_upgrade();
    cluster.reader.step(REBUILD);
    cluster.workspace.edit("\"1.36.8\"", &format!("{old_version:?}"));
    let refused = cluster.reader.run_expecting("quorate plan", 1);
    assert_contains(&refused, "Kubernetes cannot be downgraded");

    for host in all_nodes(cluster) {
        cluster.reinstall(&[&host]);
    }
    let output = cluster.reader.follow(REBUILD);
    println!("{output}");
    assert!(!output.contains("version of the snapshot is unknown"));
    // As the page says, the snapshot has the machines of its time.
    judge::kubectl("delete node cp1 --ignore-not-found");
    assert_eq!(judge::kubectl("get configmap after-the-snapshot --ignore-not-found"), "");
    judge::settle();
    assert_cluster_has(cluster, &old_version);
}

fn one_edit_and_one_apply_upgrade_everything(cluster: &mut SharedCluster) {
    cluster.reader.step(UPGRADE);
    cluster.workspace.edit("\"1.37.3\"", &format!("{:?}", new_version()));
    let watch = judge::Watch::begin();
    let output = cluster.reader.follow(UPGRADE);
    let gaps = watch.end();
    println!("{output}");
    assert_contains(&output, "Upgrade renews kubeadm's certificates");
    assert!(!output.contains("Use of removed APIs is unknown"));
    assert_cluster_has(cluster, &new_version());
    gaps.assert_kept_serving();
}

#[test]
#[ignore = "needs the lab"]
fn upgrade_survives_faults_is_rolled_back_and_runs_as_documented() {
    SharedCluster::run_rows(
        &Layout { version: lab::kubernetes_before_upgrade(), has_worker: true },
        &[
            ("old gate", old_release_accepts_the_gate),
            ("missing image", missing_image_stops_nothing),
            ("removed gate", removed_gate_stops_nothing),
            ("power cut", power_cut_starts_no_staged_kubelet),
            ("snapshot", snapshot_is_on_the_operators_computer),
            ("kill", resumed_apply_is_killed),
            ("lost machine", machine_is_lost_after_the_first_node_and_replaced),
            ("budget", budget_delays_the_rest_of_the_upgrade),
            ("rollback", cluster_is_rebuilt_with_the_old_version),
            ("one apply", one_edit_and_one_apply_upgrade_everything),
        ],
    );
}
