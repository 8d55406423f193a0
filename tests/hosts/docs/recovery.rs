//! The procedures of the disaster recovery page that need no backup of the data.

use super::everyday::{THREE, invocations};
use super::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::lab;

fn boot_into_split_brain(reader: &mut Reader) {
    for host in ["h2", "h3"] {
        lab::lab(&["boot", host]);
    }
    lab::lab(&["ready", "h2", "h3"]);
    let reports = |_| reader.terminal.run("quorate status").1.contains("Split brain detected");
    assert!((0..20).any(reports), "status does not report the split brain");
}

#[test]
#[ignore = "needs the lab"]
fn quorum_is_recovered_and_the_lost_hosts_return() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    lab::lab(&["off", "h3"]);
    // An unreachable host does not keep a stopped member from starting.
    lab::on("h1", "systemctl stop etcd");
    reader.run_expecting("quorate apply", 3);
    reader.run("quorate etcdctl -member=infra0 put second written");

    lab::lab(&["off", "h2"]);
    reader.follow("disaster-recovery.md#recover-from-quorum-loss");
    reader.assert_converged(&["infra0"]);
    assert_eq!(reader.value("second"), "written");

    boot_into_split_brain(&mut reader);
    reader.follow("disaster-recovery.md#resolve-a-split-brain");
    reader.run("quorate status && ls .quorate/*.db");
    assert!(!lab::succeeds_on("h2", "pidof etcd || test -e /var/lib/etcd/member"));
    reader.reinstall(&["h3"]);
    reader.run("git checkout -q main.hcl && quorate apply");
    reader.assert_converged(&THREE);
}

#[test]
#[ignore = "needs the lab"]
fn split_brain_is_resolved() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    for host in ["h2", "h3"] {
        lab::lab(&["off", host]);
    }
    assert_contains(&reader.run_expecting("quorate restore", 3), "-powered-off=infra1,infra2");
    // The status is that of the hosts that were left out.
    reader.run_expecting("quorate restore -powered-off=infra1,infra2", 3);
    reader.run("quorate etcdctl -member=infra0 put restored written");
    boot_into_split_brain(&mut reader);
    reader.follow("disaster-recovery.md#resolve-a-split-brain");
    reader.assert_converged(&THREE);
    assert_eq!(reader.value("restored"), "written");
    reader.run("ls .quorate/*.db");
}

#[test]
#[ignore = "needs the lab"]
fn lost_state_is_recovered() {
    let section = "disaster-recovery.md#recover-a-lost-state";
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    let before = invocations();
    reader.follow("reference/state.md#export-the-ca-key");
    reader.run("rm ca.key");
    reader.follow("connect-clients.md#get-the-endpoints");

    // A new computer has only the repository and the identity, and one host lacks the copy.
    reader.move_to_new_machine();
    assert_contains(&reader.run_expecting("quorate plan", 1), "quorate state recover");
    lab::on("h3", "mv /var/lib/quorate-state /root/aside");
    assert_contains(&reader.follow(section), "comes from infra0, infra1.");
    assert_contains(&reader.run("quorate output"), "endpoints_csv");
    reader.run("quorate cert issue app; rm -r app");
    assert_eq!(lab::on("h3", "ls /var/lib/quorate-state | wc -l"), "1\n");

    reader.run("unset QUORATE_IDENTITY; rm -r quorate.state.json* ~/.local/share/quorate");
    let output = reader.follow("disaster-recovery.md#if-the-identity-is-lost-too");
    assert_contains(&output, "They are encrypted for:");
    assert_contains(&output, "certificate_authorities = ");
    reader.assert_converged(&THREE);
    assert_eq!(invocations(), before);

    // Data whose IDs cannot be read is neither started nor given up without a request.
    let damage =
        "dd if=/dev/zero of=$(ls /var/lib/etcd/member/wal/*.wal) bs=64 count=1 conv=notrunc";
    lab::on("h3", &format!("systemctl stop etcd && {damage}"));
    assert_contains(&reader.run_expecting("quorate plan", 1), "cluster ID cannot be read");

    // An imported cluster is protected like a created one.
    lab::on("h2", "systemctl stop etcd && rm -r /var/lib/etcd/member");
    let reports = |_| reader.terminal.run("quorate status").1.contains("infra1: has no data");
    assert!((0..20).any(reports), "status does not report the lost data");
}

#[test]
#[ignore = "needs the lab"]
fn restored_member_is_kept_with_a_state_from_before_the_restore() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    reader.run("cp quorate.state.json ~/outdated.json");
    ["h2", "h3"].iter().for_each(|host| drop(lab::lab(&["off", host])));
    reader.run_expecting("quorate restore -powered-off=infra1,infra2", 3);
    reader.run("quorate etcdctl -member=infra0 put restored written");
    boot_into_split_brain(&mut reader);
    lab::on("h1", "systemctl stop etcd");
    reader.run("rm quorate.state.json* && cp ~/outdated.json quorate.state.json");
    let refusal = reader.run_expecting("quorate apply", 1);
    println!("{refusal}");
    assert_contains(&refusal, "Member may have the data of another cluster");

    let advised = "quorate restore -exclude-survivor=infra1,infra2";
    assert_contains(&refusal, advised);
    ["h2", "h3"].iter().for_each(|host| drop(lab::on(host, "systemctl stop etcd")));
    assert_contains(&reader.run_expecting(advised, 0), "is on infra0, but the state records");
    reader.assert_converged(&THREE);
    assert_eq!(reader.value("restored"), "written");
}
