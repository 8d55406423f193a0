//! Slow or hung members and clock skew, on real hosts. The simulation models this behavior.

use std::time::Instant;

use serde_json::Value as Json;

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];

/// Five members tolerate the reboot of one while another is down.
fn check_reboot_and_apply_exit_with_status_3(workspace: &Workspace, follower: &Json, dead: &Json) {
    let follower = follower["name"].as_str().unwrap();
    let dead = dead["name"].as_str().unwrap();
    let reboot = workspace.run(&["reboot", "-auto-approve", follower]).expect_exit(3).out;
    assert!(reboot.contains(&format!("is done. Not healthy: {dead}.")), "{reboot}");
    assert!(reboot.contains("4 of 5 voting members healthy"), "{reboot}");
    let apply = workspace.run(&APPLY).expect_exit(3).out;
    assert!(apply.contains("Apply incomplete: a host is unreachable."), "{apply}");
}

fn check_leadership_transfers_to_a_running_member(
    workspace: &Workspace,
    client: &Client,
    members: &[Json],
    leader: &Json,
    dead: &Json,
) {
    let dead_id = format!("{:x}", dead["ID"].as_u64().unwrap());
    // The leader retries until the client's timeout. Either side may report the timeout first.
    let (words, begun) = (["--command-timeout=3s", "move-leader", &dead_id], Instant::now());
    let url = |member: &Json| member["clientURLs"][0].as_str().unwrap().to_owned();
    let running: Vec<String> = members.iter().filter(|member| *member != dead).map(url).collect();
    let moved = client.command(&running).args(words).output().unwrap();
    let has_timed_out = !moved.status.success() && begun.elapsed().as_secs() >= 3;
    assert!(has_timed_out, "{}", cluster::combined_output(&moved));

    workspace.with_argument("snapshot-count = \"20000\"");
    let target = format!("-target=module.etcd.etcd_service.member[{}]", leader["name"]);
    let run = workspace.run(&["apply", "-auto-approve", &target]);
    assert!(run.out.contains("Modifications complete"), "{}\n{}", run.out, run.err);
}

#[test]
#[ignore = "needs the lab"]
fn apply_refuses_on_clock_skew_or_hung_members() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);

    // A world-readable key makes the certificate due for renewal.
    lab::on("h1", "chmod 0644 /etc/etcd/member.key");
    workspace.run(&["plan", "-out=renewal"]).expect_exit(0);
    lab::lab(&["clock", "h1", "-10800s"]);
    for words in [&["-renew-only"][..], &["renewal"]] {
        let printed = workspace.run(&[&APPLY, words].concat()).expect_exit(1).errors();
        assert!(printed.contains("infra0: 3 hours behind"), "{words:?}: {printed}");
    }

    lab::on("h1", "chmod 0600 /etc/etcd/member.key");
    workspace.with_argument("snapshot-count = \"20000\"");
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, "pkill -STOP -x etcd")));
    // No member is known to have quorum, which is a failure of its own.
    let printed = workspace.run(&APPLY).expect_exit(3).errors();
    assert!(printed.contains("was not changed:"), "{printed}");

    // Running members keep their files even if they are not in the state.
    let members = ["module.etcd.etcd_service.member", "module.etcd.etcd_cluster.this"];
    workspace.run(&[["state", "rm"], members].concat()).expect_exit(0);
    let printed = workspace.run(&["destroy", "-auto-approve"]).expect_exit(1).errors();
    assert!(
        printed.contains("Cannot delete files that are in use")
            && printed.contains("etcd/member.key"),
        "{printed}"
    );
}

/// The first member in the list is down when the leader restarts.
#[test]
#[ignore = "needs the lab"]
fn leader_restarts_and_follower_reboots_while_a_host_is_off() {
    lab::lab(&["up", "5"]);
    lab::lab(&["reset", "h1", "h2", "h3", "h4", "h5"]);
    let workspace = Workspace::new();
    let more = ", infra3 = \"10.77.0.14\", infra4 = \"10.77.0.15\" }";
    workspace.edit("\"10.77.0.13\" }", &format!("\"10.77.0.13\"{more}"));
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    let ask = |words: [&str; 2]| -> Json {
        let output = client.run(HOSTS[0].2, &[words[0], words[1], "-w", "json"]);
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let (status, list) = (ask(["endpoint", "status"]), ask(["member", "list"]));
    let members = list["members"].as_array().unwrap();
    let (leader, others): (Vec<_>, Vec<_>) =
        members.iter().partition(|member| member["ID"] == status[0]["Status"]["leader"]);
    let number = |member: &Json| member["name"].as_str().unwrap()[5..].parse::<u8>().unwrap() + 1;
    lab::lab(&["off", &format!("h{}", number(others[0]))]);

    // The reboot of a follower does not change the leader.
    check_reboot_and_apply_exit_with_status_3(&workspace, others[1], others[0]);
    check_leadership_transfers_to_a_running_member(
        &workspace, &client, members, leader[0], others[0],
    );
    // The next test reuses this lab and resets only the hosts that it needs.
    lab::lab(&["reset", "h4", "h5"]);
}
