//! Whether the README's cluster is ready for pods: its registries, its runtime, its DNS, its pod
//! network, its kube-proxy and its kubelets' certificates.

use std::fs;
use std::process::{Child, Stdio};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::reader::{Reader, assert_contains, script};
use super::shared_cluster::{Layout, SharedCluster, directory};
use crate::kubernetes::until;
use crate::{judge, lab};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const OPERATOR: &str = "10.77.0.1";
const APPLY: &str = "quorate apply -auto-approve";
const NFTABLES: &str = r#"mode = "nftables""#;

/// A registry on the operator's machine, with the login `ada:hunter2` and a private CA.
struct Registry(Child);

impl Registry {
    /// Writes that CA into the configuration's directory, and the servers' certificate beside it.
    fn write_certificates() {
        let mut ca = CertificateParams::default();
        ca.distinguished_name.push(DnType::CommonName, "registry-ca");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let server = CertificateParams::new([OPERATOR.to_owned()]).unwrap();
        let server = server.signed_by(&key, &ca).unwrap();
        fs::write(directory().join("work/registry-ca.crt"), ca.pem()).unwrap();
        fs::write(directory().join("registry.crt"), server.pem()).unwrap();
        fs::write(directory().join("registry.key"), key.serialize_pem()).unwrap();
    }

    fn start(port: &str, options: &[&str]) -> Registry {
        let images = script("addons", &[&lab::env("LAB_KUBERNETES")]);
        let mut command =
            lab::operator(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/registry.py"));
        command.arg(format!("{}/busybox.tar", images.trim())).args([OPERATOR, port]);
        command
            .arg("--tls")
            .args(["crt", "key"].map(|it| directory().join(format!("registry.{it}"))));
        command.args(["--login", "ada:hunter2"]).args(options).stderr(Stdio::null());
        Registry(command.spawn().unwrap())
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn declare_registries(cluster: &SharedCluster, password: &str) {
    let access = format!(
        r#"{{ ca_certificate_pem = file("registry-ca.crt"), username = "ada", password = {password:?} }}"#
    );
    let registries = format!(
        r#"registries = {{
             "{OPERATOR}:5443" = {access}
             "{OPERATOR}:5444" = {access}
             "images.example" = {{ mirrors = ["https://{OPERATOR}:5444"] }}
           }}"#
    );
    cluster.reader.configure("preparation", &registries);
}

fn assert_pod_starts_from(registry: &str) {
    let spec = r#"{"spec": {"nodeName": "cp0", "terminationGracePeriodSeconds": 1}}"#;
    judge::kubectl(&format!(
        "run pulled --image={registry}/busybox:1 --image-pull-policy=Always --overrides='{spec}' \
         --command -- sleep 600"
    ));
    judge::kubectl("wait pod pulled --for=condition=Ready --timeout=120s");
    judge::kubectl("delete pod pulled");
}

fn runtime_processes() -> [String; 3] {
    HOSTS.map(|host| lab::on(host, "systemctl show --value -p MainPID containerd"))
}

fn pods_start_from_private_registries(cluster: &mut SharedCluster) {
    Registry::write_certificates();
    let _servers = [Registry::start("5443", &[]), Registry::start("5444", &["--tokens"])];
    let processes = runtime_processes();
    declare_registries(cluster, "hunter2");
    println!("{}", cluster.reader.run(APPLY));
    assert_pod_starts_from(&format!("{OPERATOR}:5443"));
    assert_pod_starts_from("images.example");
    assert_eq!(lab::on("h1", "find /etc/containerd/certs.d -type f -perm /077"), "");

    declare_registries(cluster, "mistyped");
    let failed = cluster.reader.run_expecting(APPLY, 3);
    println!("{failed}");
    assert_contains(&failed, "but not with the new ones");
    declare_registries(cluster, "hunter2");
    cluster.reader.run("quorate plan -detailed-exitcode && ! grep -r hunter2 quorate.state.json*");
    assert_eq!(runtime_processes(), processes);
}

fn broken_drop_in_is_rolled_back_on_the_first_node(cluster: &mut SharedCluster) {
    let declare = |setting: &str| {
        let text = format!("version = 3\n[plugins.'io.containerd.cri.v1.images']\n{setting}");
        cluster
            .reader
            .configure("preparation", &format!("runtime_drop_ins = {{ own = {text:?} }}"));
    };
    let [_, untouched @ ..] = runtime_processes();
    declare("snapshotter = 'mistyped'");
    let failed = cluster.reader.run_expecting(APPLY, 3);
    println!("{failed}");
    assert_contains(&failed, "rolled back");
    assert_eq!(runtime_processes()[1..], untouched);
    assert!(!lab::succeeds_on("h1", "test -e /etc/containerd/conf.d/quorate-own.toml"));

    declare("stats_collect_period = 11");
    cluster.reader.run(APPLY);
    lab::on("h3", "/usr/local/bin/containerd config dump | grep 'stats_collect_period = 11'");
}

/// Returns the output of `status`, or nothing if it has no finding about pods.
fn pod_findings(cluster: &SharedCluster) -> String {
    let output = cluster.reader.run("quorate status || true");
    let summaries = ["has no DNS", "CoreDNS is not", "Pod network is", "add-on is", "a kubelet"];
    if summaries.iter().any(|summary| output.contains(summary)) { output } else { String::new() }
}

fn until_pods_work(cluster: &SharedCluster) {
    until("status has no finding about pods", || pod_findings(cluster).is_empty());
}

fn assert_finding(cluster: &SharedCluster, text: &str) {
    let findings = pod_findings(cluster);
    println!("{findings}");
    assert_contains(&findings, text);
}

fn status_names_a_missing_dns(cluster: &mut SharedCluster) {
    until_pods_work(cluster);
    judge::kubectl("-n kube-system delete deployment coredns --cascade=foreground");
    let status = cluster.reader.run_expecting("quorate status", 3);
    println!("{status}");
    assert_contains(&status, "Kubernetes has no DNS");
    let advice = status.lines().map(|line| line.trim_start_matches(['│', ' ']));
    let commands =
        advice.filter(|line| line.starts_with("kubectl ") || line.starts_with("kubeadm "));
    lab::on("h1", &Vec::from_iter(commands).join(" && "));
    judge::kubectl("-n kube-system rollout status deployment coredns --timeout=180s");
    until_pods_work(cluster);
}

fn status_names_a_node_without_a_pod_network(cluster: &mut SharedCluster) {
    until_pods_work(cluster);
    let rules = "add table inet fault
        add chain inet fault input { type filter hook input priority 0; }
        add rule inet fault input udp dport 8472 drop
        add rule inet fault input tcp dport 10250 reject with tcp reset";
    lab::on("h3", &format!("nft '{rules}'"));
    assert_finding(cluster, "cp2: it cannot connect to CoreDNS");
    assert_finding(cluster, "fail for pods on cp2");
    lab::on("h3", "nft delete table inet fault");

    lab::on("h3", "echo 0 > /proc/sys/net/ipv4/ip_forward");
    assert_finding(cluster, "cp2: net.ipv4.ip_forward is 0");
    cluster.reader.run(APPLY);

    // Flannel would create its interface again at once.
    lab::on("h3", "kill -STOP $(pgrep -x flanneld) && ip link delete flannel.1");
    assert_finding(cluster, "cp2: Flannel's network interface is missing");
    judge::kubectl(
        "-n kube-flannel delete pod -l app=flannel --field-selector spec.nodeName=cp2 --now",
    );
    until_pods_work(cluster);
}

fn nodes_take_traffic_and_keep_a_share(_: &mut SharedCluster) {
    let excluded = "get nodes -o name -l node.kubernetes.io/exclude-from-external-load-balancers";
    assert_eq!(judge::kubectl(excluded).trim(), "");
    // A whole number of CPUs would have no unit.
    let cpu = judge::kubectl("get node cp0 -o jsonpath={.status.allocatable.cpu}");
    assert!(cpu.trim().ends_with("650m"), "{cpu}");
}

fn deleted_node_gets_its_pod_network_back(cluster: &mut SharedCluster) {
    judge::kubectl("delete node cp2");
    println!("{}", cluster.reader.run(APPLY));
    assert!(!pod_findings(cluster).contains("Pod network is"));
    until_pods_work(cluster);
    nodes_take_traffic_and_keep_a_share(cluster);
}

fn reboot_restarts_the_network_of_a_node_that_is_cut_off(cluster: &mut SharedCluster) {
    // This firewall lasts until Flannel has a new pod.
    lab::on(
        "h3",
        r#"cat > /root/cut-off <<'END'
pods() { ls -d /var/log/pods/kube-flannel_*; }
before=$(pods)
nft 'add table inet fault
     add chain inet fault input { type filter hook input priority 0; }
     add rule inet fault input udp dport 8472 drop'
while [ "$(pods)" = "$before" ]; do sleep 1; done
nft delete table inet fault
END
printf '%s\n' [Service] 'ExecStart=/bin/sh /root/cut-off' [Install] WantedBy=multi-user.target \
  > /etc/systemd/system/cut-off.service
systemctl enable cut-off"#,
    );
    let flannel_pod =
        || judge::kubectl("-n kube-flannel get pods -o name --field-selector spec.nodeName=cp2");
    let before = flannel_pod();
    let output = cluster.reader.run("QUORATE_TIMEOUT_SCALE=1 quorate reboot -auto-approve cp2");
    println!("{output}");
    assert_contains(&output, "it cannot connect to CoreDNS");
    assert_ne!(flannel_pod(), before);
    lab::on("h3", "systemctl disable cut-off");
    until_pods_work(cluster);
}

/// Waits until metrics-server has verified and read the kubelet of every node.
fn until_all_nodes_have_metrics() {
    until("kubectl top shows every node", || {
        let top = judge::kubectl("top nodes --no-headers 2>&1 || true");
        top.lines().filter(|line| line.starts_with("cp") && line.contains('%')).count() == 3
    });
}

fn metrics_server_verifies_the_kubelets(cluster: &mut SharedCluster) {
    let release = script("metrics-server", &[]);
    let release = release.trim();
    for host in HOSTS {
        let copy = format!("{}/hosts/{host}/root/root/image.tar", lab::env("LAB_DIR"));
        fs::copy(format!("{release}/image.tar"), copy).unwrap();
        lab::on(host, "ctr -n k8s.io images import /root/image.tar && rm /root/image.tar");
    }
    judge::kubectl(&format!("apply -k {release}/manifests"));
    judge::kubectl("-n kube-system rollout status deployment metrics-server --timeout=240s");
    until_all_nodes_have_metrics();

    // The node of an adopted cluster looks like this.
    let pki = "/var/lib/kubelet/pki";
    lab::on("h3", &format!("rm {pki}/kubelet.crt {pki}/kubelet.key && systemctl restart kubelet"));
    until("the kubelet has signed its own certificate", || {
        lab::succeeds_on("h3", &format!("test -s {pki}/kubelet.key"))
    });
    let kept = format!("sha256sum {pki}/kubelet.key; systemctl show -p MainPID kubelet");
    let before = lab::on("h3", &kept);
    assert_contains(&cluster.reader.run(APPLY), "serving certificates from the cluster's CA");
    assert_eq!(lab::on("h3", &kept), before);
    lab::on("h3", "systemctl restart kubelet");
    let verify = "openssl s_client -connect 10.77.0.13:10250 -verify_ip 10.77.0.13 \
                  -CAfile /etc/kubernetes/pki/ca.crt -verify_return_error </dev/null";
    until("the kubelet serves its new certificate", || lab::succeeds_on("h3", verify));
    until_all_nodes_have_metrics();
    cluster.reader.run("quorate plan -detailed-exitcode");
    judge::kubectl(&format!("delete -k {release}/manifests"));
}

fn declare_kube_proxy(reader: &Reader, fields: &str) {
    reader.configure("kubernetes", &format!("kube_proxy_configuration = {{ {fields} }}"));
}

/// Returns each node's process of kube-proxy, after asserting that it has only this mode's rules.
fn kube_proxies_in(mode: &str) -> [String; 3] {
    HOSTS.map(|host| {
        let has_nftables = lab::succeeds_on(host, "nft list table ip kube-proxy");
        let has_iptables = lab::succeeds_on(host, "iptables-save -t nat | grep KUBE-SVC-");
        assert_eq!(
            (has_nftables, has_iptables),
            (mode == "nftables", mode == "iptables"),
            "{host}"
        );
        lab::on(host, "pgrep -x kube-proxy")
    })
}

fn kube_proxy_keeps_its_settings_and_a_failed_mode_is_rolled_back(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    // This changes nothing if the cluster was created for this row.
    declare_kube_proxy(reader, NFTABLES);
    reader.run(APPLY);
    let processes = kube_proxies_in("nftables");

    // The lab's image lacks ipset, so kube-proxy exits after it has deleted the rules of nftables.
    declare_kube_proxy(reader, r#"mode = "ipvs""#);
    let failed = reader.run_expecting(APPLY, 3);
    println!("{failed}");
    assert_contains(&failed, "The change was rolled back");
    assert_eq!(kube_proxies_in("nftables")[1..], processes[1..]);
    declare_kube_proxy(reader, NFTABLES);
    reader.run("quorate plan -detailed-exitcode");

    // The part of an upgrade that writes the ConfigMap and the DaemonSet again.
    let upgrade = lab::on("h1", "kubeadm upgrade node phase addon kube-proxy");
    assert_contains(&upgrade, "Applied essential addon: kube-proxy");
    judge::kubectl("-n kube-system rollout status daemonset kube-proxy --timeout=120s");
    reader.run("quorate plan -detailed-exitcode");

    reader.run(
        "kubectl -n kube-system get configmap kube-proxy -o yaml | sed 's/mode: nftables/mode: \"\"/' \
         | kubectl replace -f -",
    );
    let repaired = reader.run(APPLY);
    assert_contains(&repaired, "Revert kube-proxy's mode from iptables to nftables");
    assert!(!repaired.contains("Restart kube-proxy"), "{repaired}");

    let serves_others = || lab::succeeds_on("h1", "bash -c ': </dev/tcp/10.77.0.13/9249'");
    assert!(!serves_others());
    declare_kube_proxy(reader, r#"mode = "iptables", metricsBindAddress = "0.0.0.0:9249""#);
    println!("{}", judge::keeps_serving(|| reader.run(APPLY)));
    let processes = kube_proxies_in("iptables");
    assert!(serves_others());

    declare_kube_proxy(reader, "");
    assert_contains(&reader.run(APPLY), "Stop managing the settings of kube-proxy");
    assert_eq!(kube_proxies_in("iptables"), processes);
}

#[test]
#[ignore = "needs the lab"]
fn cluster_is_ready_for_pods_and_status_says_when_it_is_not() {
    let start_in_nftables = |reader: &Reader| {
        if lab::is_wanted("kube-proxy", true) {
            declare_kube_proxy(reader, NFTABLES);
        }
    };
    SharedCluster::run_rows_on(
        || SharedCluster::start_edited(&Layout::readme(), start_in_nftables),
        &[
            ("kube-proxy", kube_proxy_keeps_its_settings_and_a_failed_mode_is_rolled_back),
            ("nodes", nodes_take_traffic_and_keep_a_share),
            ("metrics-server", metrics_server_verifies_the_kubelets),
            ("registries", pods_start_from_private_registries),
            ("pod network", status_names_a_node_without_a_pod_network),
            ("dns", status_names_a_missing_dns),
            ("deleted node", deleted_node_gets_its_pod_network_back),
            ("reboot", reboot_restarts_the_network_of_a_node_that_is_cut_off),
            ("drop-in", broken_drop_in_is_rolled_back_on_the_first_node),
        ],
    );
}
