//! Runs `examples/virtual-ip` on fresh machines, after a first attempt with a dead endpoint.

use std::fs;
use std::path::Path;

use crate::docs::reader::{assert_contains, script};
use crate::guides::{APPLY, PLAN};
use crate::kubernetes::until;
use crate::lab;
use crate::workspace::Workspace;

const KEEPALIVED: &str = include_str!("../../../examples/virtual-ip/keepalived.hcl");
const VIRTUAL_IP: &str = "10.77.0.100";
const DEAD_IP: &str = "10.77.0.99";

/// Writes the configuration of three shared machines, whose endpoint is [`DEAD_IP`].
fn configure() -> Workspace {
    script("machines", &["up", "3"]);
    let directory = Path::new(&lab::env("LAB_DIR")).join("machines");
    // No other test may attach to this cluster.
    fs::remove_file(directory.join("layout")).unwrap();
    let mut init = vec![
        "init".to_owned(),
        format!("-control-plane-endpoint={DEAD_IP}:6443"),
        format!("-etcd-mirror={}", lab::mirror()),
        format!("-kubernetes-version={}", lab::env("LAB_KUBERNETES")),
        format!("-kubernetes-mirror={}", directory.join("mirror").display()),
        format!("-runtime-mirror={}", directory.join("mirror").display()),
    ];
    for number in 1..=3 {
        let machine = format!("h{number}=root@10.77.0.1{number}");
        init.extend([format!("-node={machine}"), machine]);
    }
    let workspace = Workspace::at(directory);
    workspace.run(&init.iter().map(String::as_str).collect::<Vec<_>>()).expect_exit(0);
    if lab::has_new_kubernetes() {
        let tolerant = "merge(local.kubelet, { failCgroupV1 = false })
                        ignore_preflight_errors = [\"SystemVerification\"]";
        workspace.edit("local.kubelet", tolerant);
    }
    workspace
}

fn has_virtual_ip(host: &str) -> bool {
    lab::on(host, "ip -brief address").contains(VIRTUAL_IP)
}

#[test]
#[ignore = "needs the lab"]
fn virtual_ip_replaces_a_dead_endpoint_and_survives_its_node() {
    let mut workspace = configure();
    workspace.set_env("QUORATE_TIMEOUT_SCALE", "3");
    let failed = workspace.run(&APPLY).expect_exit(3).err;
    assert_contains(&failed, &format!("{DEAD_IP}:6443 does not reach it"));
    let advised = failed.lines().find_map(|line| line.get(line.find("cd /etc/kubernetes")?..));
    lab::on("h1", advised.unwrap());

    workspace.edit(DEAD_IP, VIRTUAL_IP);
    workspace.add(&KEEPALIVED.replace("10.0.0.100", VIRTUAL_IP));
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    let (holders, others): (Vec<_>, Vec<_>) =
        ["h1", "h2", "h3"].into_iter().partition(|host| has_virtual_ip(host));
    let [holder] = holders[..] else { panic!("{holders:?} have the address") };
    lab::lab(&["off", holder]);
    let readiness = "kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout 3s \
                     get --raw /readyz || true";
    for host in others {
        until("the endpoint answers again", || lab::on(host, readiness).trim() == "ok");
    }
}
