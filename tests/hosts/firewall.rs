//! The `clients` firewall of both etcd modules, with real nftables.

use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::workspace::Workspace;

fn connects(host: &str, port: u16) -> bool {
    lab::succeeds_on(host, &format!("timeout 1 bash -c ': </dev/tcp/10.77.0.11/{port}'"))
}

fn wait_until(condition: &str) {
    lab::on("h1", &format!("timeout 30 sh -c 'until {condition}; do sleep 0.1; done'"));
}

/// h1 is the only member, h2 is a client, and h3 is neither.
#[test]
#[ignore = "needs the lab"]
fn firewall_admits_clients_to_the_client_port_only_and_survives_a_reload() {
    lab::reset();
    lab::on("h1", "apt-get update && apt-get install -y nftables && systemctl start nftables");
    let workspace = Workspace::single_service("clients = [\"10.77.0.12\", \"fd00::/64\"]");
    workspace.run(&APPLY).expect_exit(0);
    assert!(connects("h2", 2379) && !connects("h2", 2380) && !connects("h3", 2379));

    for command in [
        "systemctl reload nftables",
        "systemctl restart nftables",
        "nft flush table inet etcd",
        "nft delete table inet etcd",
    ] {
        lab::on("h1", command);
        wait_until("nft list table inet etcd | grep -q drop");
    }
    assert!(connects("h2", 2379) && !connects("h3", 2379));
    workspace.run(&PLAN).expect_exit(0);

    // A table that cannot be reloaded is drift.
    lab::on("h1", "mv /etc/etcd-firewall.nft /root && nft flush ruleset");
    wait_until("systemctl is-failed etcd-firewall");
    lab::on("h1", "mv /root/etcd-firewall.nft /etc && systemctl reset-failed");
    for args in [&PLAN[..], &["status", "-detailed-exitcode"]] {
        let run = workspace.run(args);
        assert!(format!("{}{}", run.out, run.err).contains("Firewall is stopped"), "{}", run.err);
        run.expect_exit(2);
    }
    workspace.run(&APPLY).expect_exit(0);
    assert!(!connects("h3", 2379));

    workspace.edit("clients = ", "# clients = ");
    workspace.run(&APPLY).expect_exit(0);
    assert!(connects("h3", 2379));
}

/// h1 is the only member, h2 is a client, and h3 is neither.
pub fn check_static_pod_firewall(workspace: &Workspace) {
    lab::on("h1", "apt-get update && apt-get install -y nftables");
    workspace.with_inputs("clients = [\"10.77.0.12\"]");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
    assert!(connects("h2", 2379) && !connects("h2", 2380) && !connects("h3", 2379));
    workspace.edit("clients = ", "# clients = ");
    workspace.run(&APPLY).expect_exit(0);
    assert!(connects("h3", 2379));
}

fn three_members_with_firewalls() -> Workspace {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    for host in ["h1", "h2", "h3", "h4"] {
        lab::on(host, "apt-get update && apt-get install -y nftables");
    }
    let workspace = Workspace::new();
    workspace.with_inputs("clients = [\"10.77.0.1\"]");
    workspace.run(&APPLY).expect_exit(0);
    workspace
}

/// Interrupted removals have left h1 and its peers out of each other's rules, so that only
/// existing connections work. The rename issues a certificate and restarts a member.
#[test]
#[ignore = "needs the lab"]
fn members_change_while_a_departing_one_has_outdated_rules() {
    let workspace = three_members_with_firewalls();
    // Its peers must be able to ask a departing leader to hand over.
    let status = workspace.run(&["status", "-json"]).out;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let mut members = status["clusters"][0]["members"].as_array().unwrap().iter();
    let leader = members.find(|member| member["is_leader"] == true).unwrap();
    let through = format!("-member={}", leader["name"].as_str().unwrap());
    let list = workspace.run(&["etcdctl", "member", "list"]).out;
    let first = list.lines().find(|line| line.contains("infra0")).unwrap();
    let (id, _) = first.split_once(',').unwrap();
    workspace.run(&["etcdctl", &through, "move-leader", id]).expect_exit(0);
    for host in ["h2", "h3"] {
        lab::on(host, "sed -i /10.77.0.11/d /etc/etcd-firewall.nft");
    }
    lab::on("h1", "sed -i '/10.77.0.1[23]/d' /etc/etcd-firewall.nft");
    for host in ["h1", "h2", "h3"] {
        lab::on(host, "systemctl restart etcd-firewall");
    }
    let status = workspace.run(&["status"]).out;
    assert!(status.contains("2 of 3 voting members healthy"), "{status}");

    workspace.edit("infra0 = \"10.77.0.11\", ", "");
    workspace.edit("infra1 =", "renamed =");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn leader_is_replaced_behind_the_firewall() {
    let workspace = three_members_with_firewalls();
    let status: serde_json::Value =
        serde_json::from_str(&workspace.run(&["status", "-json"]).out).unwrap();
    let mut members = status["clusters"][0]["members"].as_array().unwrap().iter();
    let leader = members.position(|member| member["is_leader"] == true).unwrap();
    workspace
        .edit(&format!("infra{leader} = \"10.77.0.1{}\"", leader + 1), "infra3 = \"10.77.0.14\"");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
}
