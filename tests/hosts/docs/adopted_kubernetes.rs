//! A cluster from plain kubeadm, from its adoption to its rebuild. The rows build on each other.

use std::fs;
use std::path::Path;

use super::reader::assert_contains;
use super::running_apply::{Apply, unwrapped};
use super::shared_cluster::SharedCluster;
use crate::kubernetes::{until, wait_for_api_server};
use crate::{judge, lab};

const IMPORT: &str = "adopt-kubernetes.md#import-the-cluster";
const CONVERT: &str = "adopt-kubernetes.md#convert-stacked-etcd";
const MOVE_DATA: &str = "adopt-kubernetes.md#move-the-data-out-of-kubeadms-reach";
const MOVE_ONLY_COPY: &str = "adopt-kubernetes.md#move-the-data-of-a-single-member";
const TAKE_OVER: &str = "adopt-kubernetes.md#take-over-upgrades-and-new-machines";
const ENDPOINT: &str = "adopt-kubernetes.md#give-a-single-node-an-endpoint";

const POD: &str = "etc/kubernetes/manifests/etcd.yaml";
const API_SERVER: &str = "etc/kubernetes/manifests/kube-apiserver.yaml";
const UNIT: &str = "etc/systemd/system/etcd.service";
const ENCRYPTION_FILE: &str = "/etc/kubernetes/enc/enc.yaml";
const KUBELET_VERSION: &str = "/proc/$(systemctl show -p MainPID --value kubelet)/exe --version";

/// Returns the hosts that are nodes now.
fn hosts() -> Vec<String> {
    let addresses =
        judge::kubectl("get nodes -o 'jsonpath={.items[*].status.addresses[0].address}'");
    addresses.split(' ').map(|address| address.replace("10.77.0.1", "h")).collect()
}

/// Reads a file without a login, so that a test can poll it.
fn read(host: &str, path: &str) -> Option<String> {
    fs::read_to_string(Path::new(&lab::env("LAB_DIR")).join(format!("hosts/{host}/root/{path}")))
        .ok()
}

fn kubeadm_config() -> String {
    judge::kubectl("-n kube-system get configmap kubeadm-config -o yaml")
}

/// Runs a procedure while the cluster serves. A single node keeps only its pods running.
fn while_serving<T>(procedure: impl FnOnce() -> T) -> T {
    if hosts().len() == 1 {
        return judge::service_keeps_serving(procedure);
    }
    judge::keeps_serving(procedure)
}

/// Asserts that the plan is empty, and that what was added to the manifests by hand still works.
fn assert_converged(cluster: &SharedCluster) {
    cluster.reader.run("quorate plan -detailed-exitcode");
    let stored =
        cluster.reader.run("quorate etcdctl get /registry/secrets/judge/ --prefix | strings");
    assert_contains(&stored, "k8s:enc:aescbc:v1:key1:");
    for host in hosts() {
        let name = format!("absent-on-{host}");
        let server = format!("--server=https://10.77.0.1{}:6443", &host[1..]);
        judge::kubectl(&format!("{server} -n judge get secrets"));
        judge::kubectl(&format!("{server} get secret {name} --ignore-not-found"));
        lab::on(&host, &format!("grep -q {name} /var/log/kubernetes/audit/audit.log"));
    }
}

fn assert_converted(cluster: &SharedCluster) {
    for host in hosts() {
        assert_eq!(read(&host, POD), None);
        lab::on(&host, "systemctl is-enabled etcd");
        lab::on(&host, "test $(pidof etcd) = $(systemctl show -p MainPID --value etcd)");
    }
    assert_contains(&kubeadm_config(), "external:");
    assert_converged(cluster);
}

fn adoption_restarts_nothing(cluster: &mut SharedCluster) {
    let script = "pidof etcd kube-apiserver kubelet; find /etc/kubernetes/manifests -type f -ls";
    let running = || hosts().iter().map(|host| lab::on(host, script)).collect::<Vec<_>>();
    let before = running();
    let output = cluster.reader.follow(IMPORT);
    println!("{output}");
    assert_eq!(running(), before);
    assert_contains(&output, "No changes");
    let taken = output.split_once("These settings were taken from the cluster").unwrap().1;
    assert_contains(taken, "audit-policy.yaml");
    assert_eq!(unwrapped(&output).contains("A second node"), before.len() == 1);

    let key = lab::on("h1", &format!("grep -o '[A-Za-z0-9+/]*=' {ENCRYPTION_FILE}"));
    cluster.reader.run_expecting(&format!("grep -rlF -e 'PRIVATE KEY' -e {} .", key.trim()), 1);
    cluster.reader.run("grep -q secrets files/etc/kubernetes/audit-policy.yaml");
    assert_contains(&kubeadm_config(), "audit-policy-file");
    assert_contains(&kubeadm_config(), "local:");
    lab::on("h1", "systemctl start etcd-snapshot.service");
    assert_contains(&cluster.reader.run("quorate status"), "kubeadm reset");
    assert_converged(cluster);
}

fn setting_and_renewal_keep_the_stacked_etcd(cluster: &mut SharedCluster) {
    let expiry = |name: &str| {
        lab::on("h1", &format!("openssl x509 -noout -enddate -in /etc/kubernetes/pki/{name}.crt"))
    };
    let before = ["apiserver", "etcd/server"].map(expiry);
    cluster.workspace.edit(" audit-log-path", " event-ttl = \"2h\"\n audit-log-path");
    let output = while_serving(|| {
        cluster.reader.run(
            r#"quorate apply -replace='module.kubernetes.kubeadm_node.control_plane["cp0"]' \
                 -replace='module.etcd.pki_certificate.stacked["cp0/server"]'"#,
        )
    });
    println!("{output}");
    assert_ne!(expiry("apiserver"), before[0]);
    assert_ne!(expiry("etcd/server"), before[1]);
    for host in hosts() {
        let flags = lab::on(&host, "cat /proc/$(pidof kube-apiserver)/cmdline");
        assert_contains(&flags, "--event-ttl=2h");
        assert_contains(&flags, "--etcd-servers=https://127.0.0.1:2379");
    }
    assert_contains(&kubeadm_config(), "local:");
    assert_converged(cluster);
}

fn stacked_members_are_restored(cluster: &mut SharedCluster) {
    cluster.reader.run("quorate snapshot save ~/stacked.db");
    judge::kubectl("create configmap after-the-snapshot");
    let output =
        judge::service_keeps_serving(|| cluster.reader.run("quorate restore ~/stacked.db"));
    println!("{output}");
    assert_eq!(judge::kubectl("get configmap after-the-snapshot --ignore-not-found"), "");
    assert!(hosts().iter().all(|host| read(host, POD).is_some()));
    assert_converged(cluster);
}

fn use_etcd_mirror(cluster: &SharedCluster) {
    cluster.reader.configure("etcd", &format!("etcd_mirror = {:?}", lab::mirror()));
}

fn unit_that_cannot_start_brings_the_pod_back(cluster: &mut SharedCluster) {
    use_etcd_mirror(cluster);
    cluster.reader.run("cp main.hcl ~/stacked.hcl");
    cluster.workspace.edit("stacked = true", "");
    cluster.workspace.edit("OOMScoreAdjust", "MemoryMax = \"1M\"\nOOMScoreAdjust");
    cluster.reader.configure("etcd", "wait_timeout = 20");
    cluster.reader.run("quorate init");
    while_serving(|| Apply::begin(cluster).expect_exit(3));
    for host in hosts() {
        assert!(read(&host, POD).is_some() && read(&host, UNIT).is_none(), "{host}");
    }
    cluster.reader.run("quorate etcdctl endpoint health --cluster");
    println!(
        "{}",
        while_serving(|| cluster.reader.run("cp ~/stacked.hcl main.hcl; quorate apply"))
    );
    assert_contains(&kubeadm_config(), "local:");
    assert_converged(cluster);
}

fn conversion_resumes_after_each_kill(cluster: &mut SharedCluster) {
    use_etcd_mirror(cluster);
    let hosts = hosts();
    let count = |is_reached: &dyn Fn(&str) -> bool| hosts.iter().filter(|h| is_reached(h)).count();
    let is_switched = |host: &str| {
        read(host, API_SERVER).is_some_and(|manifest| !manifest.contains("https://127.0.0.1:2379"))
    };
    let has_unit = |host: &str| read(host, UNIT).is_some();
    let lacks_pod = |host: &str| read(host, POD).is_none();
    let has_started =
        |host: &str| lacks_pod(host) && lab::succeeds_on(host, "systemctl is-active etcd");
    cluster.reader.step(CONVERT);
    cluster.reader.run("quorate init");
    let output = while_serving(|| {
        let moments: [&dyn Fn(&str) -> bool; 4] =
            [&is_switched, &has_unit, &lacks_pod, &has_started];
        for moment in moments {
            let reached = count(moment);
            if reached == hosts.len() {
                continue;
            }
            let mut apply = Apply::begin(cluster);
            apply.run_until(|_| count(moment) > reached);
            apply.kill();
            println!("{}\nKILLED", apply.output());
        }
        cluster.reader.follow(CONVERT)
    });
    println!("{output}");
    assert!(count(&|host| lab::succeeds_on(host, "ls /var/backups/etcd/before-change-*")) > 0);
    assert_converted(cluster);
}

fn data_is_moved(cluster: &mut SharedCluster) {
    assert_contains(&cluster.reader.run("quorate status"), "kubeadm reset");
    if hosts().len() == 1 {
        cluster.reader.follow(MOVE_ONLY_COPY);
        wait_for_api_server("h1");
    }
    println!("{}", while_serving(|| cluster.reader.follow(MOVE_DATA)));
    assert!(!cluster.reader.run("quorate status").contains("kubeadm reset"));
    lab::on("h1", "rm /etc/kubernetes/pki/etcd/ca.key");
    assert_converted(cluster);
}

fn etcd_is_upgraded(cluster: &mut SharedCluster) {
    cluster.reader.configure("etcd", r#"etcd_version = "3.6.17""#);
    println!("{}", while_serving(|| cluster.reader.run("quorate init; quorate apply")));
    let versions = cluster.reader.run("quorate etcdctl endpoint status --cluster");
    assert_eq!(versions.matches("3.6.17").count(), hosts().len(), "{versions}");
    assert_converted(cluster);
}

/// Follows the page up to its apply.
fn declare_binaries_and_preparation(cluster: &mut SharedCluster) {
    cluster.reader.step(TAKE_OVER);
    cluster.reader.step(TAKE_OVER);
    cluster.workspace.edit("\"1.33.4\"", &format!("{:?}", lab::kubernetes_before_upgrade()));
    let mirror = cluster.workspace.path().join("mirror");
    cluster.reader.configure("kubernetes", &format!("kubernetes_mirror = {mirror:?}"));
    cluster.reader.configure("preparation", &format!("runtime_mirror = {mirror:?}"));
}

fn packages_no_longer_decide_the_version(cluster: &mut SharedCluster) {
    declare_binaries_and_preparation(cluster);
    let pods = || judge::kubectl("-n judge get pods -l app=web -o name");
    let before = pods();
    println!("{}", while_serving(|| cluster.reader.follow(TAKE_OVER)));
    assert_eq!(pods(), before);

    // What a package of a broken release would do.
    lab::on(
        "h1",
        "install /bin/false /usr/bin/kubelet; systemctl daemon-reload; systemctl restart kubelet",
    );
    assert_contains(&lab::on("h1", KUBELET_VERSION), &lab::kubernetes_before_upgrade());
    judge::settle();
    assert_converted(cluster);
}

fn kubernetes_is_upgraded(cluster: &mut SharedCluster) {
    let version = lab::env("LAB_KUBERNETES");
    cluster.reader.configure("kubernetes", &format!("kubernetes_version = {version:?}"));
    println!("{}", while_serving(|| cluster.reader.run("quorate init; quorate apply")));
    for host in hosts() {
        assert_contains(&lab::on(&host, KUBELET_VERSION), &version);
        assert_contains(&read(&host, API_SERVER).unwrap(), &version);
    }
    assert_converted(cluster);
}

fn machine_is_replaced(cluster: &mut SharedCluster) {
    cluster.reinstall(&["h5"]);
    cluster.balance(&["h1", "h2", "h3", "h5"]);
    cluster.workspace.edit(r#"cp0 = "10.77.0.11""#, r#"cp3 = "10.77.0.15""#);
    println!("{}", while_serving(|| cluster.reader.run("quorate apply")));
    cluster.balance(&["h2", "h3", "h5"]);
    assert_eq!(hosts(), ["h2", "h3", "h5"]);
    assert_converted(cluster);
}

fn lose_all_machines_and_restore(cluster: &SharedCluster) {
    for host in hosts() {
        cluster.reinstall(&[&host]);
    }
    println!("{}", cluster.reader.run("quorate init; quorate restore ~/last.db; quorate apply"));
    until("the API answers", || judge::try_kubectl("get nodes").is_ok());
    judge::settle();
    assert_converted(cluster);
}

/// Follows the table in "Recover before the conversion".
fn stacked_cluster_is_rebuilt_as_converted(cluster: &mut SharedCluster) {
    cluster.reader.run("quorate snapshot save ~/last.db");
    use_etcd_mirror(cluster);
    cluster.workspace.edit("stacked = true", "");
    declare_binaries_and_preparation(cluster);
    lose_all_machines_and_restore(cluster);
    cluster.reader.follow(TAKE_OVER);
}

fn single_node_gets_an_endpoint(cluster: &mut SharedCluster) {
    cluster.balance(&["h1"]);
    cluster.workspace.edit("apiServer = {", "apiServer = {\ncertSANs = [\"10.77.0.1\"]");
    cluster.reader.run("quorate apply");
    println!("{}", cluster.reader.follow(ENDPOINT));
    assert_contains(&kubeadm_config(), "controlPlaneEndpoint: 10.77.0.1:6443");
    assert_converged(cluster);
}

#[test]
#[ignore = "needs the lab"]
fn three_stacked_nodes_are_adopted_converted_and_upgraded() {
    SharedCluster::run_rows_on(
        || SharedCluster::inherit(3),
        &[
            ("adoption", adoption_restarts_nothing),
            ("setting", setting_and_renewal_keep_the_stacked_etcd),
            ("rollback", unit_that_cannot_start_brings_the_pod_back),
            ("conversion", conversion_resumes_after_each_kill),
            ("data", data_is_moved),
            ("etcd upgrade", etcd_is_upgraded),
            ("packages", packages_no_longer_decide_the_version),
            ("Kubernetes upgrade", kubernetes_is_upgraded),
            ("replacement", machine_is_replaced),
        ],
    );
}

#[test]
#[ignore = "needs the lab"]
fn single_stacked_node_is_adopted_restored_and_converted() {
    SharedCluster::run_rows_on(
        || SharedCluster::inherit(1),
        &[
            ("adoption", adoption_restarts_nothing),
            ("restore", stacked_members_are_restored),
            ("conversion", conversion_resumes_after_each_kill),
            ("data", data_is_moved),
            ("endpoint", single_node_gets_an_endpoint),
        ],
    );
}

#[test]
#[ignore = "needs the lab"]
fn stacked_node_is_lost_before_its_conversion_and_rebuilt() {
    SharedCluster::run_rows_on(
        || SharedCluster::inherit(1),
        &[
            ("adoption", adoption_restarts_nothing),
            ("rebuild", stacked_cluster_is_rebuilt_as_converted),
        ],
    );
}
