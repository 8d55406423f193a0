//! The README's example, from fresh machines to its rebuild. The rows build on each other.
//!
//! The module's name keeps `tests/run-lab` from running it beside another Kubernetes cluster.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use regex::Regex;

use super::reader::assert_contains;
use super::shared_cluster::{Layout, SharedCluster};
use super::{
    closed_network_kubernetes, encrypted_kubernetes, layout_kubernetes, released_kubernetes,
};
use crate::cluster::service_starts;
use crate::kubernetes::{until, wait_for_api_server};
use crate::revocation::KeptCertificate;
use crate::{judge, lab};

/// The content of a Secret. That of the judge's Secret is also in the spec of its Jobs.
const PASSWORD: &str = "only-in-the-canary";

const ORIGINAL: [&str; 3] = ["cp0", "cp1", "cp2"];
/// The machines after the replacement, and their hosts.
const REPLACED: [&str; 3] = ["cp1", "cp2", "cp3"];
const HOSTS: [&str; 3] = ["h2", "h3", "h5"];

fn is_created(cluster: &mut SharedCluster) {
    cluster.reader.assert_converged(&ORIGINAL);
    cluster.reader.run("quorate status -detailed-exitcode");
    judge::kubectl(&format!("create secret generic canary --from-literal=password={PASSWORD}"));
    judge::assert_tenant_cannot_become_root();
    for host in ["h1", "h2", "h3"] {
        released_kubernetes::assert_certificates_last_nine_years(host);
    }
}

/// First tries a containerd that prints its version, but does not start.
fn upgrade_the_runtime(cluster: &mut SharedCluster) {
    let on_all = |script: &str| ["h1", "h2", "h3"].map(|host| lab::on(host, script));
    let api_servers = on_all("pidof kube-apiserver");
    let limits = lab::on("h1", "grep 'open files' /proc/$(pidof kube-apiserver)/limits");
    assert!(!limits.contains(" 1024 "), "{limits}");
    judge::keeps_serving(|| {
        cluster.reader.run(
            r#"name=containerd-static-2.9.9-linux-$(dpkg --print-architecture).tar.gz
               to=../mirror/containerd/containerd/releases/download/v2.9.9
               mkdir -p $to/bin
               for binary in containerd containerd-shim-runc-v2 ctr; do
                 printf '#!/bin/sh\ntest "$1" = --version\n' > $to/bin/$binary
               done
               (cd $to && tar -czf $name bin && sha256sum $name > $name.sha256sum)"#,
        );
        let [_, others @ ..] = on_all("systemctl show -p MainPID containerd");
        cluster.reader.configure("preparation", r#"containerd_version = "2.9.9""#);
        assert_contains(&cluster.reader.run_expecting("quorate apply", 3), "rolled back");
        assert_eq!(on_all("systemctl show -p MainPID containerd")[1..], others);
        assert_eq!(on_all("containerd --version | grep -c v2.3"), ["1\n"; 3]);

        println!("{}", cluster.reader.follow("software.md#upgrade-the-runtime"));
    });
    assert_eq!(on_all("ctr version | grep -c v2.4"), ["2\n"; 3]);
    assert_eq!(on_all("pidof kube-apiserver"), api_servers);
    cluster.reader.assert_converged(&ORIGINAL);
}

/// Cuts the power of cp0, and waits until Kubernetes has noticed.
fn cut_power() {
    let watch = judge::Watch::begin();
    lab::lab(&["powercut", "h1"]);
    until("cp0 is not ready", || {
        judge::try_kubectl("wait node/cp0 --for=condition=Ready=Unknown").is_ok()
    });
    watch.end().assert_kept_serving_after_power_cut();
    judge::assert_new_pod_works();
}

fn survives_a_power_cut(cluster: &mut SharedCluster) {
    cut_power();
    judge::keeps_serving(|| {
        lab::lab(&["boot", "h1"]);
        lab::lab(&["ready", "h1"]);
        wait_for_api_server("h1");
        judge::settle();
    });
    cluster.reader.assert_converged(&ORIGINAL);
}

fn replace_a_lost_machine(cluster: &mut SharedCluster) {
    cluster.reinstall(&["h5"]);
    // Only the client ports count here, because a peer port accepts a certificate only from its
    // own machine. `revocation.rs` covers the peer ports.
    let kept = ["/etc/etcd/member", "/etc/kubernetes/pki/apiserver-etcd-client"]
        .map(|path| KeptCertificate::of("h1", path));
    let ports = |members: &[&str]| kept.each_ref().map(|it| it.open_ports_from("h2", members));
    assert!(ports(&["10.77.0.12", "10.77.0.13"]).iter().all(|open| *open >= 2));
    let starts = ["h2", "h3"].map(service_starts);
    cut_power();
    cluster.balance(&HOSTS);
    let proxy = lab::on("h2", "systemctl show --value -p MainPID quorate-api-proxy");
    judge::keeps_serving(|| {
        cluster.reader.run(r#"sed -i 's/cp0 = "10.77.0.11"/cp3 = "10.77.0.15"/' main.hcl"#);
        let apply = "quorate plan -out replacement.plan; quorate apply replacement.plan";
        println!("{}", cluster.reader.run(apply));
    });
    assert_eq!(judge::kubectl("get nodes -o name"), "node/cp1\nnode/cp2\nnode/cp3\n");
    assert_eq!(ports(&["10.77.0.12", "10.77.0.13", "10.77.0.15"]), [0, 0]);
    assert_eq!(["h2", "h3"].map(service_starts), starts);
    let servers = lab::on("h2", "grep '^  server' /run/quorate-api-proxy/haproxy.cfg");
    assert!(servers.contains("10.77.0.15") && !servers.contains("10.77.0.11"), "{servers}");
    assert_eq!(lab::on("h2", "systemctl show --value -p MainPID quorate-api-proxy"), proxy);
    cluster.reader.run("kubectl config use-context cp1; kubectl get nodes");
    assert_canary_is_readable(&HOSTS);
    cluster.reader.assert_converged(&REPLACED);
}

fn back_up(cluster: &mut SharedCluster) {
    cluster.reader.run("quorate snapshot save before-rotation.db");
    assert_nothing_is_plaintext(cluster);
}

fn rebuild_with_one_machine_off(cluster: &mut SharedCluster) {
    assert!(!encryption_file("h3").contains("key1"), "the backup's key is still installed");
    cluster.reader.run("quorate snapshot save after-rotation.db");
    lab::lab(&["off", "h2"]);
    cluster.reinstall(&["h3", "h5"]);
    let restore = "quorate restore -powered-off=cp1 before-rotation.db";
    let output = cluster.reader.run_expecting(restore, 3);
    println!("{output}");
    assert_contains(&output, "Apply incomplete: a host is unreachable");
    assert_canary_is_readable(&["h3", "h5"]);

    cluster.reinstall(&["h2"]);
    println!("{}", cluster.reader.follow("disaster-recovery.md#if-a-new-host-does-not-boot"));
    assert_canary_is_readable(&HOSTS);
    cluster.reader.assert_converged(&REPLACED);
}

/// The restored Secrets need a key that is no longer declared.
fn reboot(cluster: &mut SharedCluster) {
    let boot_ids = || HOSTS.map(|host| lab::on(host, "cat /proc/sys/kernel/random/boot_id"));
    let before = boot_ids();
    println!("{}", judge::keeps_serving(|| cluster.reader.run("quorate reboot")));
    assert!(boot_ids().iter().all(|id| !before.contains(id)));
    for host in HOSTS {
        assert_contains(&encryption_file(host), "key1");
    }
    assert_canary_is_readable(&HOSTS);
    cluster.reader.assert_converged(&REPLACED);
    assert_nothing_is_plaintext(cluster);
}

fn encryption_file(host: &str) -> String {
    lab::on(host, "cat /etc/kubernetes/encryption/config.yaml")
}

fn assert_canary_is_readable(hosts: &[&str]) {
    for host in hosts {
        let server = format!("--server=https://10.77.0.1{}:6443", &host[1..]);
        let request = format!("{server} get secret canary -o jsonpath={{.data.password}}");
        until(&format!("the API server of {host} reads the Secret"), || {
            judge::try_kubectl(&request) == Ok(BASE64_STANDARD.encode(PASSWORD))
        });
    }
}

/// Searches the snapshots, plans and states for the Secret, and for the keys that decrypt it.
fn assert_nothing_is_plaintext(cluster: &SharedCluster) {
    let file = encryption_file("h3");
    let key = Regex::new("[A-Za-z0-9+/]{43}=").unwrap();
    let mut secrets: Vec<&str> = key.find_iter(&file).map(|key| key.as_str()).collect();
    assert!(!secrets.is_empty(), "the encryption file has no key");
    let encoded = BASE64_STANDARD.encode(PASSWORD);
    secrets.extend([PASSWORD, &encoded]);
    let search = format!("grep -rlF -e {}", secrets.join(" -e "));

    let snapshot = fs::read(cluster.workspace.work().join("before-rotation.db")).unwrap();
    assert!(String::from_utf8_lossy(&snapshot).contains("/registry/secrets/default/canary"));
    cluster.reader.run("quorate show -json replacement.plan > replacement.json");
    cluster.reader.run_expecting(&format!("{search} ."), 1);
    for host in HOSTS {
        lab::on(host, "systemctl start etcd-snapshot.service");
        let places = "/var/backups/etcd /var/lib/quorate-etcd /var/log/kubernetes";
        assert_eq!(lab::on(host, &format!("{search} {places}; echo $?")), "1\n", "{host}");
    }
}

#[test]
#[ignore = "needs the lab"]
fn readme_example_is_created_on_fresh_machines_and_survives_their_loss() {
    SharedCluster::run_rows(
        &Layout::readme(),
        &[
            ("creation", is_created),
            ("hardening", layout_kubernetes::is_hardened),
            ("vxlan", closed_network_kubernetes::only_nodes_can_send_vxlan),
            ("network policy", closed_network_kubernetes::network_policies_are_enforced),
            ("runtime", upgrade_the_runtime),
            ("taint", layout_kubernetes::taint_converges),
            ("kubeadm reset", layout_kubernetes::member_survives_kubeadm_reset),
            ("power cut", survives_a_power_cut),
            ("replacement", replace_a_lost_machine),
            ("backup", back_up),
            ("replaced key", encrypted_kubernetes::replaced_key_is_named_and_put_back),
            ("key rotation", encrypted_kubernetes::rotate_key_with_kills),
            ("rebuild", rebuild_with_one_machine_off),
            ("reboot", reboot),
        ],
    );
}
