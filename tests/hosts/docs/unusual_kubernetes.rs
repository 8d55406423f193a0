//! A cluster on machines that are unlike the lab's. h1 has only dnf, and a public address. Both are
//! behind a proxy, and h2 also has a firewall and an earlier installation.

use super::reader::{assert_contains, script};
use super::shared_cluster::{SharedCluster, release_options};
use crate::{judge, lab};

const FIREWALL: &str = "apt-get update && apt-get install -y nftables && nft 'add table inet f
    add chain inet f input { type filter hook input priority 0; }
    add rule inet f input tcp dport 10250 reject'";

fn leave_an_installation(version: &str) {
    let kubeadm = format!("{}/v{version}/bin/linux/*/kubeadm", lab::kubernetes_mirror(version));
    let copy = format!("scp -F \"$LAB_SSH_CONFIG\" {kubeadm} h2:/root");
    assert!(lab::operator("sh").args(["-c", &copy]).status().unwrap().success());
    for phase in ["certs all", "kubeconfig all"] {
        lab::on("h2", &format!("/root/kubeadm init phase {phase} --kubernetes-version {version}"));
    }
}

#[test]
#[ignore = "needs the lab"]
fn cluster_comes_up_with_dnf_behind_a_proxy_after_its_obstacles_are_named() {
    let version = lab::env("LAB_KUBERNETES");
    script("machines", &["up", "2"]);
    script("unusual", &["proxy"]);
    for (change, host) in [("behind", "h1"), ("behind", "h2"), ("dnf", "h1"), ("public", "h1")] {
        script("unusual", &[change, host]);
    }
    lab::on("h2", FIREWALL);
    leave_an_installation(&version);
    let reader = SharedCluster::attach().reader;

    let output = reader.run(&format!(
        "quorate init -node cp0=root@10.77.9.11 -worker w0=root@10.77.0.12 \
         -control-plane-endpoint=10.77.0.1:6443 -etcd-mirror={} {}",
        lab::mirror(),
        release_options(&version)
    ));
    println!("{output}");
    for expected in ["10.77.0.11 in the cluster", "port 10250", "earlier kubeadm", "has a login"] {
        assert_contains(&output, expected);
    }
    reader.run_expecting("grep -r hush .", 1);

    assert_contains(&reader.run_expecting("quorate plan", 1), "kubeadm reset");
    lab::on("h2", "/root/kubeadm reset --force");
    assert_contains(&reader.run_expecting("quorate plan", 1), "from cp0 to port 10250 of w0");
    lab::on("h2", "nft delete table inet f");

    reader.run("export QUORATE_VAR_proxy_login=ada:hush");
    reader.run(
        r#"sed -i 's,http://10,http://${var.proxy_login}@10,' main.hcl
           echo 'variable "proxy_login" { sensitive = true }' >> main.hcl"#,
    );
    let output = reader.run("quorate apply");
    println!("{output}");
    assert!(!output.contains("hush"));
    reader.run_expecting("grep -r hush .", 1);
    script("machines", &["deploy", "h1"]);
    judge::assert_new_pod_works();
    assert_contains(&lab::on("h1", "rpm -q --whatprovides iptables"), "iptables-nft");
    assert_eq!(lab::on("h1", "grep -ril _proxy /etc/kubernetes/manifests; true"), "");
    reader.run("quorate plan -detailed-exitcode; quorate etcdctl endpoint health");
}
