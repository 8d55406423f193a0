//! The procedures for Kubernetes, on static pods.

use std::path::Path;

use super::everyday::THREE;
use super::reader::{Hosts, Reader, assert_contains, script};
use super::{compromised_worker, configuration};
use crate::external_etcd::{Balancer, RESTRICT_KUBELET_CLIENT, Writer};
use crate::kubernetes::{until, upgrade};
use crate::{judge, lab};

/// Returns the inputs that the `control-plane` module needs in the lab.
pub(super) fn lab_inputs() -> &'static str {
    if lab::has_new_kubernetes() {
        return r#"ignore_preflight_errors = ["ImagePull", "SystemVerification"]
            kubelet_configuration = { failCgroupV1 = false }"#;
    }
    ""
}

/// Runs an `init` with nodes, and removes from its result what these procedures do by hand: the
/// preparation, the binaries, the encryption, the CNI and the settings. `SharedCluster` keeps all
/// of that.
pub(super) fn init_for_prepared_nodes(
    reader: &mut Reader,
    init: impl FnOnce(&mut Reader) -> String,
) {
    let version = lab::env("LAB_KUBERNETES");
    let mirror = lab::kubernetes_mirror(&version);
    let options = format!("-kubernetes-version={version} -kubernetes-mirror={mirror}");
    reader.run(&format!("export QUORATE_CLI_ARGS_init='{options}'"));
    init(reader);
    reader.run("unset QUORATE_CLI_ARGS_init");
    reader.configure("preparation", "hosts = {}");
    let inputs = [
        "kubernetes_version",
        "kubernetes_mirror",
        "encryption_keys",
        "manifests",
        "vxlan_firewall",
        "files",
        "kubelet_configuration",
        "cluster_configuration",
    ];
    configuration::unset(&reader.terminal.dir(), "kubernetes", &inputs);
}

/// Returns the flag that kubeadm needs in the lab, when a test runs it.
fn ignore_preflight_errors() -> &'static str {
    if lab::has_new_kubernetes() {
        return "--ignore-preflight-errors=ImagePull,SystemVerification";
    }
    ""
}

/// Lets the kubelets of static pod members start in the lab.
fn tolerate_cgroup_v1(reader: &Reader) {
    if lab::has_new_kubernetes() {
        reader.configure("etcd", "tolerate_cgroup_v1 = true");
    }
}

/// Waits until kube-proxy forwards the `kubernetes` Service from the worker to exactly these API
/// servers.
pub(super) fn wait_for_kube_proxy(api_servers: &[&str]) {
    until(&format!("kube-proxy forwards to {api_servers:?}"), || {
        let rules = lab::on("h6", "sleep 1; iptables-save -t nat");
        let has_rule = |host: &&str| rules.contains(&format!("10.77.0.1{}:6443", &host[1..]));
        api_servers.iter().all(has_rule)
            && rules.matches(":6443\n").count() == api_servers.len()
            && lab::succeeds_on("h6", "timeout 5 bash -c ': </dev/tcp/10.96.0.1/443'")
    });
}

/// Runs `kubeadm upgrade` on both control plane nodes.
pub(super) fn upgrade_control_plane() {
    // The lab has no registry from which the worker could pull the new kube-proxy and CoreDNS.
    lab::lab(&["kubernetes", "h6"]);
    upgrade("h4", &format!("apply v{} --yes", lab::env("LAB_KUBERNETES")));
    upgrade("h5", "node");
}

pub(super) fn install_kubectl(reader: &Reader) {
    let directory = script("kubernetes", &["control-plane", &lab::env("LAB_KUBERNETES")]);
    reader.terminal.install(&Path::new(directory.trim()).join("kubectl"));
}

pub(super) fn wait_for_nodes(reader: &Reader, count: usize) {
    until(&format!("exactly {count} nodes exist and are ready"), || {
        let (_, nodes) = reader.terminal.run("sleep 1; kubectl get nodes --no-headers");
        nodes.matches(" Ready ").count() == count && nodes.lines().count() == count
    });
}

/// The documented addresses of h1 to h8: three members, two nodes, a worker and two spare hosts.
const ADDRESSES: [&str; 8] = [
    "10.0.0.6",
    "10.0.0.7",
    "10.0.0.8",
    "10.0.0.11",
    "10.0.0.12",
    "10.0.0.20",
    "10.0.0.13",
    "10.0.0.9",
];

/// With the default deadline of 10 seconds, a leader on a busy machine exits, which is an outage.
const LONG_LEASES: &str = r#"cluster_configuration = {
  controllerManager = {
    extraArgs = { leader-elect-lease-duration = "40s", leader-elect-renew-deadline = "30s" }
  }
  scheduler = {
    extraArgs = { leader-elect-lease-duration = "40s", leader-elect-renew-deadline = "30s" }
  }
}"#;

/// Creates the documented cluster with this Kubernetes version, in a lab of `hosts` hosts, and
/// deploys the workload.
pub(super) fn create(hosts: usize, version: &str, inputs: &str) -> (Reader, Balancer) {
    let mut reader = Reader::new(Hosts::WithKubelet, &ADDRESSES[..hosts]);
    for node in ["h4", "h5", "h6"] {
        if version != lab::env("LAB_KUBERNETES") {
            lab::lab(&["kubelet", node, version]);
        }
        lab::lab(&["kubernetes", node, version]);
    }
    install_kubectl(&reader);
    let balancer = Balancer::before(&["h4", "h5"]);
    init_for_prepared_nodes(&mut reader, |reader| {
        reader.step("kubernetes.md#create-a-cluster-with-dedicated-etcd-hosts")
    });
    reader.configure("kubernetes", &format!("{}\n{inputs}", lab_inputs()));
    tolerate_cgroup_v1(&reader);
    // On a busy machine, a node can miss the deadline of the report that ends the apply.
    reader.run("export QUORATE_TIMEOUT_SCALE=10");
    let created = reader.follow("kubernetes.md#create-a-cluster-with-dedicated-etcd-hosts");
    reader.run("export QUORATE_TIMEOUT_SCALE=1");
    assert_contains(&created, "Saved an encrypted backup of etcd on this computer.");
    assert_contains(&created, "To use kubectl, run: quorate kubernetes kubeconfig");
    assert_contains(&created, &format!("Kubernetes: v{version}, 2 of 2 API servers ready"));
    reader.run("quorate etcdctl put first written");
    wait_for_nodes(&reader, 3);
    judge::deploy("h4");
    wait_for_kube_proxy(&["h4", "h5"]);
    judge::assert_new_pod_works();
    reader.assert_converged(&THREE);
    (reader, balancer)
}

/// Upgrades etcd and moves a member to h8 while a client on h5 writes, and then restores etcd.
fn check_client_that_retries_once_sees_no_failure_with_500_mb(reader: &Reader) {
    reader.run(&format!(
        "quorate cert issue bulk; head -c 750000 /dev/urandom | base64 -w 0 > ~/value
         for key in $(seq 500); do
           {}/3.6.17/etcdctl --endpoints=https://10.77.0.11:2379 --command-timeout=60s \\
             --cacert=bulk/ca.crt --cert=bulk/tls.crt --key=bulk/tls.key put $key < ~/value
         done",
        lab::env("LAB_ETCD")
    ));
    let writer = lab::begin(
        "h5",
        r#"create() { kubectl --kubeconfig=/etc/kubernetes/admin.conf create configmap "$1" 2>&1; }
           n=0; until test -e /tmp/enough; do
             n=$((n + 1)); create first-$n || create retry-$n || echo FAILED; sleep 2
           done"#,
    );
    reader.configure("etcd", r#"etcd_version = "3.7.4""#);
    judge::keeps_serving(|| {
        reader.run("quorate apply");
        reader.run("sed -i 's/infra2 = .*/infra3 = \"10.77.0.18\"/' main.hcl; quorate apply");
    });
    lab::on("h5", "touch /tmp/enough");
    let requests = String::from_utf8(writer.wait_with_output().unwrap().stdout).unwrap();
    println!("{requests}");
    assert!(requests.lines().count() > 10 && !requests.contains("FAILED"));

    reader.run("quorate snapshot save ~/etcd.db");
    judge::service_keeps_serving(|| reader.run("quorate restore ~/etcd.db"));
    wait_for_nodes(reader, 3);
    let objects = reader.run("kubectl get configmaps -o name");
    let created = requests.lines().filter_map(|line| line.strip_suffix(" created"));
    created.for_each(|name| assert!(objects.lines().any(|line| line.trim() == name), "{name}"));
    reader.assert_converged(&["infra0", "infra1", "infra3"]);
}

#[test]
#[ignore = "needs the lab"]
fn kubernetes_is_created_and_loses_its_first_node() {
    let has_large_step = lab::is_step_selected("changes with 500 MB");
    let hosts = if has_large_step { 8 } else { 7 };
    let (mut reader, balancer) = create(hosts, &lab::env("LAB_KUBERNETES"), LONG_LEASES);
    reader.follow("connect-clients.md#connect-an-application-in-kubernetes");
    // On a busy machine, a node can miss the 5 seconds that `status` gives it.
    reader.run("export QUORATE_TIMEOUT_SCALE=10");
    let checked = reader.follow("monitoring.md#check-cluster-health");
    reader.run("export QUORATE_TIMEOUT_SCALE=3");
    println!("{checked}");
    assert_contains(&checked, "2 of 2 API servers ready");
    for (node, certificate) in [("cp1", "admin.conf"), ("cp1", "apiserver"), ("worker0", "kubelet")]
    {
        let is_row = |line: &str| line.split_whitespace().take(2).eq([node, certificate]);
        assert!(checked.lines().any(is_row), "{node} {certificate}");
    }

    let watch = judge::Watch::begin();
    lab::lab(&["off", "h4"]);
    drop(balancer);
    let _balancer = Balancer::before(&["h5", "h7"]);
    reader.follow("machines.md#replace-a-control-plane-node");
    lab::on("h7", "sysctl -qw net.ipv4.ip_forward=0");
    let refused = reader.run_expecting("quorate plan", 1);
    assert_contains(&refused, "it lacks kubectl");
    assert_contains(&refused, "IP forwarding is off");
    lab::lab(&["kubernetes", "h7"]);
    lab::on("h7", "systemctl disable kubelet");
    reader.run("rm $KUBECONFIG && quorate kubernetes kubeconfig $KUBECONFIG");
    println!("{}", reader.run("quorate apply"));
    lab::on("h7", "systemctl is-enabled kubelet");
    wait_for_nodes(&reader, 3);
    wait_for_kube_proxy(&["h5", "h7"]);
    watch.end().assert_kept_serving();
    judge::assert_new_pod_works();
    reader.assert_converged(&THREE);
    let secret = reader.run("kubectl --server=https://10.77.0.17:6443 describe secret app-etcd");
    assert_contains(&secret, "tls.key");

    if has_large_step {
        check_client_that_retries_once_sees_no_failure_with_500_mb(&reader);
    }
    if lab::is_step_selected("compromised worker") {
        compromised_worker::gains_nothing_and_stays_out(&mut reader);
    }
}

/// The members run under systemd.
#[test]
#[ignore = "needs the lab"]
fn operator_runs_kubeadm_and_recovers_from_exported_keys() {
    let mut reader = Reader::new(Hosts::WithKubelet, &ADDRESSES[..4]);
    let members = "infra0=ops@10.77.0.11 infra1=ops@10.77.0.12 infra2=ops@10.77.0.13";
    reader.run(&format!(
        "mkdir prod; cd prod; quorate init -etcd-mirror={} {members}
         printf '%s\\n' 'apiVersion: kubelet.config.k8s.io/v1beta1' 'kind: KubeletConfiguration' \\
           'cgroupDriver: {}' 'failCgroupV1: false' --- \\
           'apiVersion: kubeadm.k8s.io/v1beta4' \\
           'kind: ClusterConfiguration' 'kubernetesVersion: v{}' > kubeadm.yaml",
        lab::mirror(),
        lab::env("LAB_CGROUP_DRIVER"),
        lab::env("LAB_KUBERNETES"),
    ));
    let init = |flags: &str| {
        lab::lab(&["kubernetes", "h4"]);
        let ignore = ignore_preflight_errors();
        lab::on("h4", &format!("kubeadm init {ignore} {flags}"));
    };
    reader.follow("self-managed-kubernetes.md#run-kubeadm-yourself");
    reader.run("ssh ops@10.77.0.14 sudo tee /root/kubeadm.yaml < kubeadm.yaml");
    init("--config /root/kubeadm.yaml");
    judge::deploy("h4");
    judge::assert_new_pod_works();
    assert_contains(&reader.run("quorate status"), "Kubernetes keys are not captured");
    install_kubectl(&reader);
    reader.run(
        "quorate apply; quorate kubernetes kubeconfig ~/.kube/config
         kubectl create configmap kept; quorate etcdctl put first written",
    );
    reader.assert_converged(&THREE);

    reader.reinstall(&["h4"]);
    reader.follow("self-managed-kubernetes.md#export-the-keys");
    // As the page says, the add-ons return from etcd.
    init("--config /etc/kubernetes/pki/kubeadm.yaml --skip-phases=addon");
    lab::on(
        "h4",
        "kubeadm init phase upload-config kubeadm --config /etc/kubernetes/pki/kubeadm.yaml",
    );
    reader.run("kubectl get configmap kept");
    judge::assert_new_pod_works();
    reader.assert_converged(&THREE);

    let api_server = lab::on("h4", "pidof kube-apiserver");
    println!("{}", reader.follow("adopt-kubernetes.md#move-from-control_planes-to-the-module"));
    assert_eq!(lab::on("h4", "pidof kube-apiserver"), api_server);
    reader.assert_converged(&THREE);
}

#[test]
#[ignore = "needs the lab"]
fn stacked_etcd_is_migrated_and_a_control_plane_node_is_added() {
    let addresses = ["10.0.0.11", "10.0.0.12", "10.0.0.21", "10.0.0.22", "10.0.0.23", "10.0.0.13"];
    let mut reader = Reader::new(Hosts::WithKubelet, &addresses);
    for (host, name) in [("h1", "master0"), ("h2", "master1"), ("h6", "master2")] {
        lab::on(host, &format!("hostname {name} && hostname > /etc/hostname"));
    }
    let _balancer = Balancer::before(&["h1", "h2"]);
    script("layout", &["stacked", "2", "10.77.0.1:6443"]);
    ["h1", "h2"].iter().for_each(|host| drop(lab::on(host, RESTRICT_KUBELET_CLIENT)));
    lab::lab(&["kubernetes", "h6"]);
    judge::deploy("h1");
    let watch = judge::Watch::begin();
    reader.follow("self-managed-kubernetes.md#1-adopt-the-stacked-cluster");
    reader.run("quorate etcdctl put first written");
    reader.continue_in_fresh_clone();
    let writer = Writer::begin("h6");
    reader.follow("self-managed-kubernetes.md#2-add-the-new-members");
    tolerate_cgroup_v1(&reader);
    lab::on("h1", "mv /etc/kubernetes/admin.conf /root");
    assert_contains(&reader.run_expecting("quorate plan", 3), "admin.conf");
    lab::on("h1", "mv /root/admin.conf /etc/kubernetes");
    reader.run("quorate apply");
    reader.assert_converged(&["etcd1", "etcd2", "etcd3", "master0", "master1"]);
    reader.follow_and_apply("self-managed-kubernetes.md#3-remove-the-stacked-members");
    reader.assert_converged(&["etcd1", "etcd2", "etcd3"]);
    let longest = writer.end();
    assert!(longest.as_secs() < 5, "{longest:?}");
    watch.end().assert_kept_serving();
    judge::assert_new_pod_works();
    for host in ["h1", "h2"] {
        lab::on(host, "test ! -e /etc/kubernetes/manifests/etcd.yaml && kubeadm certs renew all");
    }

    let section = "self-managed-kubernetes.md#add-a-control-plane-node-after-the-migration";
    let printed = reader.step(section);
    let join = printed.lines().find(|line| line.starts_with("kubeadm join")).unwrap();
    let key = printed.lines().skip_while(|line| !line.contains("certificate key")).nth(1);
    let flags = format!("{} --control-plane --certificate-key", ignore_preflight_errors());
    judge::keeps_serving(|| {
        lab::on("h6", &format!("{join} {flags} {}", key.unwrap()));
        reader.follow_and_apply(section);
    });
    reader.assert_converged(&["etcd1", "etcd2", "etcd3"]);
    install_kubectl(&reader);
    reader.run(
        "mkdir ~/.kube && ssh ops@h6 sudo cat /etc/kubernetes/admin.conf |
         sed -n '/^apiVersion/,$p' > ~/.kube/config",
    );
    wait_for_nodes(&reader, 3);
}
