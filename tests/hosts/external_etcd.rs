//! Stacked etcd beside kubeadm, and the helpers for its documented migration to external hosts.

use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use crate::cluster::{host_fingerprints, read};
use crate::guides::{APPLY, PLAN};
use crate::kubernetes::{until, upgrade, wait_for_api_server};
use crate::workspace::Workspace;
use crate::{judge, lab};

/// Runs a lab script and asserts that it succeeds.
pub fn script(name: &str, args: &[&str]) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab").join(name);
    let output = Command::new(script).args(args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A load balancer for the ready API servers. It is killed on drop.
pub struct Balancer(Child);

impl Balancer {
    pub fn before(control_planes: &[&str]) -> Balancer {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/balancer");
        let backends = control_planes.iter().map(|host| format!("{}:6443", address(host)));
        Balancer(lab::operator(script).arg("6443").args(backends).spawn().unwrap())
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn address(host: &str) -> String {
    format!("10.77.0.1{}", host.trim_start_matches('h'))
}

/// Creates objects through the load balancer, retrying each until it succeeds, and prints the
/// latency.
const WRITER: &str = "rm -f /tmp/enough; n=0
    while test ! -e /tmp/enough; do
        n=$((n + 1)); begun=$(date +%s%N); tries=1
        until kubectl --request-timeout=5s create configmap writer-$n >/dev/null 2>/tmp/why || grep -q exists /tmp/why; do
            tries=$((tries + 1)); sleep 0.5
        done
        echo $n $(( ($(date +%s%N) - begun) / 1000000 )) $tries; sleep 2
    done";

/// A Kubernetes client that runs [`WRITER`] on a host.
pub struct Writer(Child, &'static str);

impl Writer {
    pub fn begin(host: &'static str) -> Writer {
        let config = lab::on("h1", "cat /etc/kubernetes/admin.conf");
        lab::on(host, &format!("mkdir -p /root/.kube; cat > /root/.kube/config <<'X'\n{config}X"));
        Writer(lab::begin(host, &format!("export HOME=/root; {WRITER}")), host)
    }

    /// Asserts that all objects exist, and returns the highest latency.
    pub fn end(self) -> Duration {
        lab::on(self.1, "sleep 1; touch /tmp/enough");
        let printed = String::from_utf8(self.0.wait_with_output().unwrap().stdout).unwrap();
        let rows: Vec<Vec<u64>> = printed
            .lines()
            .map(|row| row.split(' ').map(|n| n.parse().unwrap()).collect())
            .collect();
        let there =
            lab::on(self.1, "kubectl --kubeconfig=/root/.kube/config get configmaps -o name");
        let lost: Vec<_> = rows
            .iter()
            .filter(|row| !there.lines().any(|name| name == format!("configmap/writer-{}", row[0])))
            .collect();
        assert!(lost.is_empty(), "{lost:?}");
        let longest = rows.iter().map(|row| row[1]).max().unwrap();
        let again = rows.iter().filter(|row| row[2] > 1).count();
        println!("{} objects, the longest took {longest} ms, {again} were retried", rows.len());
        Duration::from_millis(longest)
    }
}

/// Reissues the kubelet client certificate without an organization, as kubeadm has done since May
/// 2026 (kubernetes/kubernetes PR 138957). It then has no right to read kubeadm's ConfigMap.
pub const RESTRICT_KUBELET_CLIENT: &str = "cd /etc/kubernetes/pki
    openssl req -new -key apiserver-kubelet-client.key -subj /CN=kube-apiserver-kubelet-client \\
        -CA ca.crt -CAkey ca.key -days 365 -addext basicConstraints=critical,CA:FALSE \\
        -addext extendedKeyUsage=clientAuth -out apiserver-kubelet-client.crt";

/// Adopts the stacked cluster on h1, which changes nothing on the hosts.
fn adopt() -> Workspace {
    let workspace = Workspace::empty();
    let before = host_fingerprints();
    workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
    let key = lab::on("h1", "cat /etc/kubernetes/pki/etcd/ca.key");
    let values = workspace.path().join("key.vars.hcl");
    std::fs::write(&values, format!("ca_key = <<EOT\n{key}EOT\n")).unwrap();
    workspace
        .run(&[&APPLY[..], &[&format!("-var-file={}", values.display())]].concat())
        .expect_exit(0);
    std::fs::remove_file(workspace.work().join("imports.hcl")).unwrap();
    workspace.run(&PLAN).expect_exit(0);
    assert_eq!(host_fingerprints(), before);
    workspace
}

fn check_flags_and_guard_survive_kubeadm_upgrade(workspace: &Workspace) {
    const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
    const QUOTA: &str = "--quota-backend-bytes=4294967296";
    let managed = "extra_args = { quota-backend-bytes = \"4294967296\" }";
    workspace.edit("keep_existing_config = [\n    \"h1\",\n  ]", managed);
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    upgrade("h1", "node");
    let manifest = read("h1", MANIFEST);
    assert!(manifest.contains(QUOTA) && !manifest.contains("bootstrap-guard"), "{manifest}");
    let status = || workspace.run(&["status", "-json"]).out;
    assert!(!status().contains("no_bootstrap_guard"));

    // Without its data, the member exits instead of forming an empty cluster.
    lab::on("h1", "mv /var/lib/etcd/member /var/lib/member; kill -KILL $(pidof etcd)");
    let refusal = "grep -qs 'cannot fetch cluster info' /var/log/pods/*etcd*/etcd/*.log";
    until("etcd refuses to start", || lab::succeeds_on("h1", refusal));
    lab::on("h1", "rm -rf /var/lib/etcd/member; mv -T /var/lib/member /var/lib/etcd/member");

    lab::on("h1", &format!("sed /initial-cluster-state/d {MANIFEST} >/etc/kubernetes/edited"));
    lab::on("h1", &format!("mv /etc/kubernetes/edited {MANIFEST}"));
    wait_for_api_server("h1");
    assert!(status().contains("no_bootstrap_guard"));
    workspace.run(&APPLY).expect_exit(0);
    assert!(!status().contains("no_bootstrap_guard"));
    workspace.run(&PLAN).expect_exit(0);
}

fn check_commands_in_the_findings_renew_the_certificates(workspace: &Workspace) {
    lab::on(
        "h1",
        "cd /etc/kubernetes/pki
         openssl req -new -key apiserver.key -subj /CN=kube-apiserver -CA ca.crt -CAkey ca.key \\
           -days 2 -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth \\
           -addext subjectAltName=IP:10.77.0.11 -out apiserver.crt
         kubeadm kubeconfig user --org system:nodes --client-name system:node:h1 \\
           --validity-period 1s | sed -n 's/.*client-.*-data: //p' |
           base64 -d > /var/lib/kubelet/pki/kubelet-client-current.pem
         sleep 2",
    );
    let status = || workspace.run(&["status", "-json"]);
    let planned = workspace.run(&PLAN).expect_exit(3).err;
    assert!(planned.contains("h1: apiserver") && planned.contains("h1: kubelet"), "{planned}");
    println!("{}", workspace.run(&["status"]).expect_exit(3).out);
    let report: serde_json::Value = serde_json::from_str(&status().out).unwrap();
    for finding in report["findings"].as_array().unwrap() {
        if finding["name"].as_str().unwrap().starts_with("kubernetes_certificate") {
            let help = finding["help"].as_str().unwrap().lines();
            let commands: Vec<&str> = help.filter(|line| line.starts_with("  ")).collect();
            lab::on("h1", &commands.join("\n"));
        }
    }
    let served = "openssl s_client -connect 10.77.0.11:6443 </dev/null 2>/dev/null |
                  openssl x509 -checkend 864000";
    until("the API server has its new certificate", || lab::succeeds_on("h1", served));
    wait_for_api_server("h1");
    let as_kubelet = "kubectl --kubeconfig=/etc/kubernetes/kubelet.conf get node h1";
    lab::on("h1", &format!("systemctl is-active kubelet && {as_kubelet}"));
    assert!(!status().expect_exit(0).out.contains("kubernetes_certificate"));
}

#[test]
#[ignore = "needs the lab"]
fn stacked_node_survives_kubeadm_upgrade_and_expired_certificates() {
    lab::reset();
    script("layout", &["stacked", "1", "10.77.0.11:6443"]);
    judge::deploy("h1");
    let workspace = adopt();
    check_flags_and_guard_survive_kubeadm_upgrade(&workspace);
    // The only member has just restarted, and kubeadm needs the API server.
    wait_for_api_server("h1");
    check_commands_in_the_findings_renew_the_certificates(&workspace);
    judge::assert_new_pod_works();
}

/// kubeadm upgrades etcd and renews its certificates. After a CA rotation, it can still sign.
#[test]
#[ignore = "needs the lab"]
fn stacked_cluster_stays_usable_for_kubeadm() {
    lab::reset();
    script("layout", &["stacked", "1", "10.77.0.11:6443", "1.33.4"]);
    judge::deploy("h1");
    let workspace = adopt();
    judge::service_keeps_serving(|| upgrade("h1", "apply v1.34.3 --yes"));
    workspace.run(&APPLY).expect_exit(0);
    workspace.edit("keep_existing_config = [\n    \"h1\",\n  ]", "keep_existing_config = []");
    let refused = workspace.run(&APPLY).expect_exit(1).errors();
    assert!(refused.contains("image = \"registry.k8s.io/etcd:3.6.5-0\""), "{refused}");
    workspace.edit("etcd:3.5.21-0", "etcd:3.6.5-0");
    let accepted = workspace.run(&APPLY).expect_exit(0).out;
    assert!(!accepted.contains("generate RSA"), "{accepted}");

    let list = |names: &str| format!("  certificate_authorities = [{names}]\n  ca_certificate_pem");
    let steps = ["\"etcd-ca\", \"next\"", "\"next\", \"etcd-ca\""].map(list);
    workspace.edit("  ca_certificate_pem", &steps[0]);
    workspace.run(&APPLY).expect_exit(0);
    workspace.edit(&steps[0], &steps[1]);
    let rotated = workspace.run(&APPLY).expect_exit(0).out;
    assert!(rotated.contains("The new CA key replaces kubeadm's copy"), "{rotated}");
    lab::on("h1", "kubeadm certs renew all");
    let renewed = workspace.run(&APPLY).expect_exit(0).out;
    assert!(!renewed.contains("generate RSA"), "{renewed}");
    workspace.run(&["reboot", "-auto-approve"]).expect_exit(0);
    lab::on("h1", "kubectl --kubeconfig=/etc/kubernetes/admin.conf get --raw=/readyz");
    judge::assert_new_pod_works();
    workspace.run(&PLAN).expect_exit(0);
}
