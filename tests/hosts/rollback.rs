//! Changes are reversible: a member that fails to start is rolled back, and old data is moved aside
//! instead of deleted.

use std::time::{Duration, Instant};

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const LAST: &str = r#"infra2 = "10.77.0.13""#;
const STRANGER: &str = "--peer-urls=https://10.77.0.99:2380";

/// Runs `change` while clients write. No write is lost, and all members are there afterwards.
fn assert_healthy_after(client: &Client, change: impl FnOnce()) {
    let traffic = Traffic::begin(client, &[HOSTS[0].2, HOSTS[1].2]);
    change();
    traffic.end(client).assert_no_disruption();
    client.wait_until_healthy();
    client.assert_one_cluster(&HOSTS.map(|(_, _, address)| address));
}

fn set_aside(host: &str) -> usize {
    let count = "find /var/lib/etcd -maxdepth 1 -name 'member-*' -perm 0700 | wc -l";
    lab::on(host, count).trim().parse().unwrap()
}

/// Retries `etcdctl`, because etcd rejects membership changes for a few seconds after a member
/// starts.
fn etcdctl(client: &Client, args: &[&str]) {
    let until = Instant::now() + Duration::from_secs(30);
    loop {
        let output = client.run(HOSTS[0].2, args);
        if output.status.success() {
            return;
        }
        assert!(Instant::now() < until, "{}", cluster::combined_output(&output));
        std::thread::sleep(Duration::from_secs(1));
    }
}

#[test]
#[ignore = "needs the lab"]
fn member_is_rolled_back_or_recreated() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();

    // These flags make etcd exit at startup, after nothing worse than a warning in its log.
    let broken = "extra_args = { tls-min-version = \"TLS1.3\", tls-max-version = \"TLS1.2\" }";
    assert_healthy_after(&client, || {
        workspace.with_inputs(broken);
        let failed = workspace.run(&APPLY).expect_exit(3);
        assert!(failed.err.contains("The change was rolled back"), "{}", failed.err);
        let error = failed.err.replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(error.contains("failed to verify flags"), "{error}");
        assert!(failed.out.contains("Rolling back. The step"), "{}", failed.out);
        workspace.edit(broken, "");
    });
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    // An earlier failed join left a stale member.
    let infra2 = r#"-replace=module.etcd.etcd_service.member["infra2"]"#;
    for kind in [&["--learner"][..], &[]] {
        etcdctl(&client, &[&["member", "add", "old", STRANGER], kind].concat());
        assert_healthy_after(&client, || {
            drop(workspace.run(&[&APPLY[..], &[infra2]].concat()).expect_exit(0))
        });
    }
    assert_eq!(set_aside("h3"), 2);

    // A member was removed manually, and its data directory still exists.
    let list = cluster::combined_output(&client.run(HOSTS[0].2, &["member", "list"]));
    let id = list.lines().find(|line| line.contains("infra2")).unwrap().split(',').next().unwrap();
    etcdctl(&client, &["member", "remove", id]);
    assert_healthy_after(&client, || drop(workspace.run(&APPLY).expect_exit(0)));
    assert_eq!(set_aside("h3"), 3);

    // A member that was removed with `keep_data` is added again.
    workspace.with_inputs("keep_data = true");
    workspace.run(&APPLY).expect_exit(0);
    workspace.edit(&format!(", {LAST}"), "");
    workspace.run(&APPLY).expect_exit(0);
    assert!(lab::succeeds_on("h3", "test -d /var/lib/etcd/member"));
    workspace.edit("infra1 = \"10.77.0.12\"", &format!("infra1 = \"10.77.0.12\", {LAST}"));
    assert_healthy_after(&client, || drop(workspace.run(&APPLY).expect_exit(0)));
    assert_eq!(set_aside("h3"), 4);
    lab::power_cycle(&HOSTS.map(|(host, ..)| host));
    client.wait_until_healthy();
    workspace.run(&PLAN).expect_exit(0);
}
