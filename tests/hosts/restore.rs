//! Disaster recovery: from a snapshot onto new hosts, and from the surviving members after quorum
//! loss.

use std::fs;
use std::time::Instant;

use crate::cluster::{self, Client};
use crate::findings::assert_no_findings;
use crate::lab::{self, HOSTS};
use crate::workspace::{Workspace, signal};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const ADDRESSES: [&str; 3] = [HOSTS[0].2, HOSTS[1].2, HOSTS[2].2];

fn put(client: &Client, key: &str) {
    let done = client.run(ADDRESSES[0], &["put", key, "x"]);
    assert!(done.status.success(), "{}", cluster::combined_output(&done));
}

/// Raises or disarms both alarms. `etcdctl` cannot raise one.
fn set_alarms(client: &Client, action: &str) {
    let [ca, cert, key] = client.files();
    for alarm in ["NOSPACE", "CORRUPT"] {
        let body = format!(r#"{{"action": "{action}", "memberID": "1", "alarm": "{alarm}"}}"#);
        let mut curl = lab::operator("curl");
        curl.args(["-fsS", "--noproxy", "*", "--cacert", &ca, "--cert", &cert, "--key", &key]);
        curl.args(["-d", &body, &format!("{}/v3/maintenance/alarm", cluster::url(ADDRESSES[1]))]);
        let done = curl.output().unwrap();
        assert!(done.status.success(), "{}", cluster::combined_output(&done));
    }
}

/// Saves a snapshot off the hosts.
fn save(client: &Client, workspace: &Workspace, name: &str) -> String {
    let path = workspace.path().join(name).display().to_string();
    let done = client.run(ADDRESSES[1], &["snapshot", "save", &path]);
    assert!(done.status.success(), "{}", cluster::combined_output(&done));
    path
}

/// Asserts that the members form one healthy cluster with exactly these keys.
fn assert_cluster_has_keys(workspace: &Workspace, keys: &[&str]) -> Client {
    let client = Client::new();
    client.wait_until_healthy();
    client.assert_one_cluster(&ADDRESSES);
    let found: Vec<String> = client.keys("key").into_iter().filter(|key| !key.is_empty()).collect();
    assert_eq!(found, keys);
    put(&client, "accepts-writes");
    workspace.run(&PLAN).expect_exit(0);
    client
}

/// Asserts that only the owner can read the data directory.
fn is_private(host: &str) {
    let mode = lab::on(host, "stat -c %a /var/lib/etcd/member /var/lib/etcd/member/snap");
    assert_eq!(mode, "700\n700\n");
}

/// Stops a systemd member and copies its database.
fn database_of(host: &str, workspace: &Workspace) -> String {
    let read = "systemctl stop etcd && cat /var/lib/etcd/member/snap/db";
    let config = lab::env("LAB_SSH_CONFIG");
    let read = lab::operator("ssh").args(["-F", &config, host, read]).output().unwrap();
    assert!(read.status.success(), "{}", cluster::combined_output(&read));
    let path = workspace.path().join("left.db");
    fs::write(&path, read.stdout).unwrap();
    path.display().to_string()
}

fn revision(client: &Client) -> u64 {
    let reply = client.run(ADDRESSES[0], &["get", "key", "--write-out=json"]);
    let reply: serde_json::Value = serde_json::from_slice(&reply.stdout).unwrap();
    reply["header"]["revision"].as_u64().unwrap()
}

/// Asserts that a short summary names the loss first, and that "yes" does not approve a restore.
fn check_prompt(workspace: &Workspace, restore: &[&str]) {
    let screen = workspace.run_in_terminal(restore, "yes");
    let expected = [
        "Restore module.etcd from",
        "All current data is replaced",
        "Type `module.etcd` to confirm",
        "Restore cancelled",
    ];
    let positions = expected.map(|text| screen.find(text));
    assert!(positions[0].is_some() && positions.is_sorted(), "{screen}");
    assert!(screen[positions[0].unwrap()..].lines().count() < 35, "{screen}");
    let help = workspace.run(&["restore", "-help"]).expect_exit(0).out;
    assert!(!help.contains("-renew-only"), "{help}");
}

/// Restores the same snapshot again after clients have written.
fn check_second_restore(workspace: &Workspace, restore: &[&str]) {
    let client = Client::new();
    ["key/1", "key/2", "key/3"].into_iter().for_each(|key| put(&client, key));
    let seen = revision(&client);
    check_prompt(workspace, &[&restore[..2], &restore[3..]].concat());
    workspace.run(restore).expect_exit(0);
    assert_cluster_has_keys(workspace, &["key/before"]);
    assert!(revision(&client) > seen, "{} is not above {seen}", revision(&client));
    // A watcher that was disconnected must not mistake new revisions for ones it has seen.
    let watch = client.run(ADDRESSES[0], &["watch", "--prefix", &format!("--rev={seen}"), "key"]);
    let watch = cluster::combined_output(&watch);
    assert!(watch.contains("has been compacted"), "{watch}");
}

/// Restores a snapshot that is on a host, after a damaged copy has been rejected.
fn check_restore_in_place(workspace: &Workspace, restore: &[&str]) {
    let mut copy = lab::operator("scp");
    copy.args(["-qF", &lab::env("LAB_SSH_CONFIG"), restore[1], "h2:/root/etcd.db"]);
    assert!(copy.status().unwrap().success());
    let damage = "cp etcd.db bad.db && printf 12345678 | \
                  dd of=bad.db bs=1 seek=$(($(stat -c %s bad.db) - 8)) conv=notrunc";
    lab::on("h2", &format!("cd /root && {damage}"));
    put(&Client::new(), "key/later");
    let from = |source| workspace.run(&[&["restore", source], &restore[2..]].concat());
    let refused = from("infra1:/root/bad.db").expect_exit(3);
    assert!(refused.err.contains("No member or API server was stopped"), "{}", refused.err);
    assert_cluster_has_keys(workspace, &["key/before", "key/later"]);
    lab::on("h2", TIDY);
    let restored = from("infra1:/root/etcd.db").expect_exit(0);
    assert!(!restored.out.contains("Downloading"), "{}", restored.out);
    assert!(restored.out.contains("3 of 3 voting members healthy"), "{}", restored.out);
    assert_cluster_has_keys(workspace, &["key/before"]);
}

/// Creates the workspace's cluster on fresh hosts.
fn create(workspace: Workspace) -> Workspace {
    lab::reset();
    workspace.run(&APPLY).expect_exit(0);
    workspace
}

/// `etcdutl` is the version of the operator's etcdutl, if the hosts have none that is suitable.
fn check_snapshot_restore(workspace: Workspace, etcdutl: Option<&str>) {
    let client = Client::new();
    put(&client, "key/before");
    // The alarms are stored in the snapshot, and would make every restored cluster reject writes.
    set_alarms(&client, "ACTIVATE");
    let snapshot = save(&client, &workspace, "snapshot.db");
    set_alarms(&client, "DEACTIVATE");
    put(&client, "key/later");

    // Restore while all members are running.
    let mut restore = vec!["restore", &snapshot, "-confirm=module.etcd"];
    let flag =
        etcdutl.map(|version| format!("-etcdutl={}/{version}/etcdutl", lab::env("LAB_ETCD")));
    if let Some(flag) = &flag {
        let refused = workspace.run(&restore);
        assert!(
            refused.code != Some(0) && refused.err.contains("-etcdutl=FILE"),
            "{}",
            refused.err
        );
        assert_cluster_has_keys(&workspace, &["key/before", "key/later"]);
        restore.push(flag);
    }
    // The next run resumes a killed restore.
    workspace.run_until(&restore, Some("its previous data"), |pid| signal("-KILL", pid));
    let refused = workspace.run(&APPLY).expect_exit(3);
    assert!(refused.err.contains("Unfinished restore"), "{}", refused.err);
    // An API server must not start while the alarms are active.
    lab::on(
        "h3",
        &format!(
            "mkdir -p $(dirname {MANIFEST}); echo '# {}' >{MANIFEST}",
            cluster::url(ADDRESSES[0])
        ),
    );
    let resumed =
        workspace.run(&["restore", "-verbose", "-confirm=module.etcd"]).expect_exit(0).out;
    let (_, progress) = resumed.split_once("Resume the restore").expect(&resumed);
    let order = ["disarm any alarms", &format!("write {MANIFEST}"), "Restore complete"];
    let positions = order.map(|text| progress.find(text));
    assert!(positions[0].is_some() && positions.is_sorted(), "{resumed}");
    lab::on("h3", &format!("rm {MANIFEST}"));
    assert_cluster_has_keys(&workspace, &["key/before"]);
    HOSTS.iter().for_each(|(host, ..)| is_private(host));

    // These do not depend on how etcd is installed.
    if etcdutl.is_none() {
        check_second_restore(&workspace, &restore);
        check_restore_in_place(&workspace, &restore);
        check_healthy_majority_is_not_left_out(&workspace, &snapshot);
    }

    let database;
    if lab::succeeds_on("h1", "systemctl is-active etcd") {
        // Only one host's data directory survives, and there is no snapshot.
        database = database_of("h1", &workspace);
        restore[1] = &database;
    }
    lab::reset();
    let begun = Instant::now();
    workspace.run(&restore).expect_exit(0);
    let client = Client::new();
    put(&client, "key/next");
    println!("{:6.2} s  from new hosts to the first write", begun.elapsed().as_secs_f64());
    lab::power_cycle(&HOSTS.map(|(host, ..)| host));
    assert_cluster_has_keys(&workspace, &["key/before", "key/next"]);
}

/// Succeeds if the host has no leftover data copy or temporary etcd process.
const TIDY: &str = "! test -e /var/lib/etcd/quorate-restore && ! test -e /var/lib/quorate-restore && \
                    ! systemctl is-active quorate-etcd";

/// Loses a majority of the hosts, and restores the cluster from the survivors with one command.
fn check_quorum_loss_recovery() {
    lab::lab(&["up", "5"]);
    lab::lab(&["reset", "h1", "h2", "h3", "h4", "h5"]);
    let workspace = Workspace::static_pods();
    let last = r#"infra2 = "10.77.0.13""#;
    workspace.edit(last, &format!(r#"{last}, infra3 = "10.77.0.14", infra4 = "10.77.0.15""#));
    workspace.run(&APPLY).expect_exit(0);
    put(&Client::new(), "key/before");

    // One host is not replaced, and later returns with its old data.
    lab::lab(&["off", "h5"]);
    lab::lab(&["reset", "h4"]);
    // A third member survives, but with a damaged database.
    lab::on(
        "h3",
        "systemctl stop kubelet; pkill -KILL -x etcd
         dd if=/dev/urandom of=/var/lib/etcd/member/snap/db bs=32k count=1 conv=notrunc
         systemctl start --no-block kubelet",
    );
    let refused = workspace.run(&APPLY);
    assert!(refused.err.contains("quorate restore"), "{}", refused.err);
    let mut restore = vec!["restore", "-powered-off=infra4"];
    // A new machine looks like one that has booted without its data disk.
    let exclude_new = "-exclude-survivor=infra3";
    let stopped = workspace.run(&restore).expect_exit(3).err;
    assert!(stopped.contains("Is its disk mounted?") && stopped.contains(exclude_new), "{stopped}");
    restore.push(exclude_new);
    // Without confirmation, nothing is copied.
    let asked = workspace.run(&restore);
    assert!(
        asked.out.contains("Inspect the data of the surviving members") && asked.code != Some(0)
    );
    lab::on("h1", TIDY);
    restore.push("-confirm=module.etcd");
    let stopped = workspace.run(&restore).expect_exit(3).err;
    let exclude_damaged = "-exclude-survivor=infra2";
    assert!(stopped.contains("exited") && stopped.contains(exclude_damaged), "{stopped}");
    lab::on("h1", TIDY);
    restore.push(exclude_damaged);
    let result = workspace.run(&restore);
    assert!(result.out.contains("only the lost members had"), "{}", result.out);
    assert!(result.out.contains("Restore complete"), "{}{}", result.out, result.err);
    result.expect_exit(3);

    // Repeating the finished restore would lose the writes made since.
    for command in ["status", "plan"] {
        let advice = workspace.run(&[command]).err;
        assert!(!advice.contains("Run that command again"), "{advice}");
    }
    lab::lab(&["boot", "h5"]);
    lab::lab(&["ready", "h5"]);
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    client.wait_until_healthy();
    client.assert_one_cluster(&[&ADDRESSES[..], &["10.77.0.14", "10.77.0.15"]].concat());
    assert!(client.keys("key").contains("key/before"));
    put(&client, "key/next");
    workspace.run(&PLAN).expect_exit(0);
    lab::on("h1", TIDY);
}

/// Only SSH fails on a majority of the hosts, so a restore of the rest would split the cluster.
fn check_healthy_majority_is_not_left_out(workspace: &Workspace, snapshot: &str) {
    for host in ["h2", "h3"] {
        lab::on(host, "systemctl stop ssh; pkill -x sshd; true");
    }
    let restore = ["restore", snapshot, "-confirm=module.etcd", "-powered-off=infra1,infra2"];
    let refused = workspace.run(&restore).expect_exit(3);
    assert!(refused.err.contains("Restore would cause a split brain"), "{}", refused.err);
}

#[test]
#[ignore = "needs the lab"]
fn a_snapshot_restores_the_cluster() {
    check_snapshot_restore(create(Workspace::new()), None);
}

/// etcd 3.4.23 cannot bump the revision.
#[test]
#[ignore = "needs the lab"]
fn a_snapshot_restores_etcd_3_4_with_a_newer_etcdutl() {
    let workspace = create(Workspace::packaged());
    assert_no_findings(&workspace);
    check_snapshot_restore(workspace, Some("3.5.16"));
}

/// The image of Kubernetes 1.34.1 has no etcdutl.
#[test]
#[ignore = "needs the lab"]
fn a_snapshot_restores_static_pods_without_etcdutl() {
    let workspace = Workspace::static_pods();
    workspace.edit("1.34.3", "1.34.1");
    check_snapshot_restore(create(workspace), Some("3.6.17"));
}

/// `docs::recovery` recovers from one of three systemd members.
#[test]
#[ignore = "needs the lab"]
fn restore_recovers_from_two_of_five_members() {
    check_quorum_loss_recovery();
}
