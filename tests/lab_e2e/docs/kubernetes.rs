//! The procedures for Kubernetes, on static pods.

use std::path::Path;

use super::everyday::THREE;
use super::reader::{Hosts, Reader, assert_contains, script};
use crate::external_etcd::{Balancer, RESTRICT_KUBELET_CLIENT, Writer};
use crate::kubernetes::until;
use crate::lab;

/// The lab has no registry, and so no images for kube-proxy and CoreDNS.
const WITHOUT_REGISTRY: &str =
    "ignore_preflight_errors = [\"ImagePull\"]\nskip_phases = [\"addon\"]";

fn install_kubectl(reader: &Reader) {
    let directory = script("kubernetes", &["control-plane", &lab::env("LAB_KUBERNETES")]);
    reader.terminal.install(&Path::new(directory.trim()).join("kubectl"));
}

fn wait_for_nodes(reader: &Reader, count: usize) {
    until(&format!("exactly {count} nodes exist and are ready"), || {
        let (_, nodes) = reader.terminal.run("sleep 1; kubectl get nodes --no-headers");
        nodes.matches(" Ready ").count() == count && nodes.lines().count() == count
    });
}

#[test]
#[ignore = "needs the lab"]
fn kubernetes_is_created_and_loses_its_first_node() {
    let addresses = ["10.0.0.6", "10.0.0.7", "10.0.0.8", "10.0.0.11", "10.0.0.12", "10.0.0.20"];
    let mut reader = Reader::after_quick_start(Hosts::WithKubelet, &addresses);
    for node in ["h4", "h5", "h6"] {
        lab::lab(&["kubernetes", node]);
    }
    install_kubectl(&reader);
    let _balancer = Balancer::before(&["h4", "h5"]);
    reader.step("kubernetes.md#create-a-cluster-with-external-etcd");
    reader.configure("kubernetes", WITHOUT_REGISTRY);
    reader.follow("kubernetes.md#create-a-cluster-with-external-etcd");
    wait_for_nodes(&reader, 3);
    reader.assert_converged(&THREE);
    reader.follow("connect-clients.md#connect-an-application-in-kubernetes");

    lab::lab(&["off", "h4"]);
    reader.follow("disaster-recovery.md#replace-the-first-control-plane-node");
    wait_for_nodes(&reader, 2);
    reader.assert_converged(&THREE);
    assert_contains(&reader.run("kubectl describe secret app-etcd"), "tls.key");
}

mod slow {
    use super::*;

    #[test]
    #[ignore = "needs the lab"]
    fn stacked_etcd_is_migrated_and_a_control_plane_node_is_added() {
        let addresses =
            ["10.0.0.11", "10.0.0.12", "10.0.0.21", "10.0.0.22", "10.0.0.23", "10.0.0.13"];
        let mut reader = Reader::new(Hosts::WithKubelet, &addresses);
        for (host, name) in [("h1", "master0"), ("h2", "master1"), ("h6", "master2")] {
            lab::on(host, &format!("hostname {name} && hostname > /etc/hostname"));
        }
        let _balancer = Balancer::before(&["h1", "h2"]);
        script("layout", &["stacked", "2", "10.77.0.1:6443"]);
        ["h1", "h2"].iter().for_each(|host| drop(lab::on(host, RESTRICT_KUBELET_CLIENT)));
        lab::lab(&["kubernetes", "h6"]);
        reader.follow("kubernetes.md#1-adopt-the-stacked-cluster");
        reader.run("quorate etcdctl put first written");
        reader.continue_in_fresh_clone();
        let writer = Writer::begin("h6");
        reader.follow("kubernetes.md#2-add-the-new-members");
        lab::on("h1", "mv /etc/kubernetes/admin.conf /root");
        assert_contains(&reader.run_expecting("quorate plan", 3), "admin.conf");
        lab::on("h1", "mv /root/admin.conf /etc/kubernetes");
        reader.run("quorate apply");
        reader.assert_converged(&["etcd1", "etcd2", "etcd3", "master0", "master1"]);
        reader.follow_and_apply("kubernetes.md#3-remove-the-stacked-members");
        reader.assert_converged(&["etcd1", "etcd2", "etcd3"]);
        let longest = writer.end();
        assert!(longest.as_secs() < 5, "{longest:?}");
        for host in ["h1", "h2"] {
            lab::on(
                host,
                "test ! -e /etc/kubernetes/manifests/etcd.yaml && kubeadm certs renew all",
            );
        }

        let section = "kubernetes.md#add-a-control-plane-node-after-the-migration";
        let printed = reader.step(section);
        let join = printed.lines().find(|line| line.starts_with("kubeadm join")).unwrap();
        let key = printed.lines().skip_while(|line| !line.contains("certificate key")).nth(1);
        let flags = "--ignore-preflight-errors=ImagePull --control-plane --certificate-key";
        lab::on("h6", &format!("{join} {flags} {}", key.unwrap()));
        reader.follow_and_apply(section);
        reader.assert_converged(&["etcd1", "etcd2", "etcd3"]);
        install_kubectl(&reader);
        reader.run(
            "mkdir ~/.kube && ssh ops@h6 sudo cat /etc/kubernetes/admin.conf |
             sed -n '/^apiVersion/,$p' > ~/.kube/config",
        );
        wait_for_nodes(&reader, 3);
    }
}
