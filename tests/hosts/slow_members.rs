//! A member that needs longer than any timeout to receive its data joins without a restart.

use std::process::Command;
use std::time::Instant;

use crate::cluster::Client;
use crate::guides::{APPLY, PLAN};
use crate::lab::{self, HOSTS};
use crate::workspace::{self, Workspace};

const REPLACE: &str = r#"-replace=module.etcd.etcd_service.member["infra2"]"#;
/// With so few entries kept, a new member needs a snapshot.
const FLAGS: &str = r#"extra_args = { snapshot-count = "10", snapshot-catchup-entries = "10" }"#;

/// Limits the peer traffic to h3 until it is dropped.
struct Throttle;

impl Throttle {
    fn to(rate: &str) -> Throttle {
        assert!(tc("qdisc add dev h3 root handle 1: htb"));
        assert!(tc(&format!("class add dev h3 parent 1: classid 1:1 htb rate {rate}")));
        assert!(tc("qdisc add dev h3 parent 1:1 bfifo limit 32k"));
        assert!(tc(
            "filter add dev h3 parent 1: protocol ip u32 match ip dport 2380 0xffff flowid 1:1"
        ));
        Throttle
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        tc("qdisc del dev h3 root");
    }
}

/// Runs `tc` on the lab's switch.
fn tc(command: &str) -> bool {
    let switch = format!("{}-sw", lab::env("LAB"));
    let status = Command::new("tc").args(["-n", &switch]).args(command.split(' ')).status();
    status.unwrap().success()
}

#[test]
#[ignore = "needs the lab"]
fn learner_on_a_slow_link_joins() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.with_inputs(FLAGS);
    workspace.run(&APPLY).expect_exit(0);
    let (client, value) = (Client::new(), "x".repeat(120_000));
    for key in 0..280 {
        assert!(client.run(HOSTS[0].2, &["put", &format!("key{key}"), &value]).status.success());
    }
    let replace = [&APPLY[..], &[REPLACE]].concat();
    let process = || lab::on("h3", "systemctl show -p MainPID etcd");

    // 39 MB take almost six minutes.
    let (throttle, begun) = (Throttle::to("1mbit"), Instant::now());
    let joined = workspace.run(&replace).expect_exit(0);
    println!("{}", joined.out);
    assert!(begun.elapsed().as_secs() > 240, "{}", joined.out);
    let is_progress =
        |line: &&str| line.contains("receiving a snapshot: ") && line.ends_with("left");
    assert!(joined.out.lines().filter(is_progress).count() > 10, "{}", joined.out);

    // An interrupted join is resumed without a restart.
    let interrupt = |pid| workspace::signal("-INT", pid);
    let stopped = workspace.run_until(&replace, Some("receiving a snapshot"), interrupt);
    assert!(!format!("{}{}", stopped.out, stopped.err).contains("-replace="), "{}", stopped.out);
    let (before, status) = (process(), workspace.run(&["status"]));
    println!("{}", status.out);
    assert!(status.out.contains("is receiving a snapshot"), "{}\n{}", status.out, status.err);
    let resumed = workspace.run_until(&APPLY, Some("receiving a snapshot"), |_| drop(throttle));
    resumed.expect_exit(0);
    assert_eq!(process(), before);
    client.assert_one_cluster(&HOSTS.map(|(_, _, address)| address));
    workspace.run(&PLAN).expect_exit(0);
}
