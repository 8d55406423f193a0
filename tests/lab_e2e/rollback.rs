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

    // This flag makes etcd exit at startup.
    let version = "  kubernetes_version = \"1.34.3\"\n";
    let broken = format!(
        "{version}  extra_args = {{ auth-token = \"jwt,pub-key=/etc/kubernetes/pki/etcd/none,sign-method=RS256\" }}\n"
    );
    assert_healthy_after(&client, || {
        workspace.edit(version, &broken);
        let failed = workspace.run(&APPLY).expect_exit(3);
        assert!(failed.err.contains("The change was rolled back"), "{}", failed.err);
        assert!(failed.out.contains("Rolling back. The step"), "{}", failed.out);
        workspace.edit(&broken, version);
    });
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    // An earlier failed join left a stale member.
    let infra2 = r#"-replace=module.etcd.etcd_static_pod.member["infra2"]"#;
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
    workspace.edit(version, &format!("{version}  keep_data = true\n"));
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

/// One host cannot pull the new image, which is detected before any member restarts. The upgrade is
/// then reverted.
#[test]
#[ignore = "needs the lab"]
fn member_keeps_running_when_its_image_is_missing() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    let images = "ctr -n k8s.io images list -q | grep etcd:3.7 | xargs ctr -n k8s.io images remove";
    lab::on("h1", images);
    assert_healthy_after(&client, || {
        workspace.edit("\"1.34.3\"", "\"1.37\"");
        let failed = workspace.run(&APPLY).expect_exit(3);
        assert!(failed.err.contains("could not be fetched"), "{}", failed.err);
    });
    assert_healthy_after(&client, || {
        workspace.edit("\"1.37\"", "\"1.34.3\"");
        workspace.run(&APPLY).expect_exit(0);
    });
    workspace.run(&PLAN).expect_exit(0);
}
