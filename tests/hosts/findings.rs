//! Injects real causes of outages and checks that `status` reports them. Healthy clusters have no
//! findings.
//!
//! `defrag_recovers_a_full_database` covers database findings and high peer latency.

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::snapshots::assert_prints;
use crate::traffic::Traffic;
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];

/// Returns the name and affected member of each `status` finding.
pub fn findings(workspace: &Workspace, options: &[&str], code: i32) -> Vec<String> {
    let status = workspace.run(&[&["status", "-json", "-detailed-exitcode"], options].concat());
    let status: serde_json::Value = serde_json::from_str(&status.expect_exit(code).out).unwrap();
    let all = status["findings"].as_array().unwrap().iter();
    all.map(|finding| format!("{} {}", finding["name"], finding["member"])).collect()
}

/// Asserts that three healthy members have no findings, idle and under write load. For each etcd
/// minor version, one test calls this.
pub fn assert_no_findings(workspace: &Workspace) {
    assert_eq!(findings(workspace, &[], 0), [""; 0]);
    let client = Client::new();
    let traffic = Traffic::begin(&client, &HOSTS.map(|(_, _, address)| address));
    assert_eq!(findings(workspace, &["-for=10s", "-hashkv"], 0), [""; 0]);
    traffic.end(&client).assert_no_disruption();
}

/// Runs the log query's script against a real journal.
#[test]
#[ignore = "needs the lab"]
fn log_query_returns_the_newest_lines_or_the_last_run() {
    lab::reset();
    let start = |script: &str| {
        let unit = format!("[Service]\nType=oneshot\nExecStart=sh -c \"{script}\"");
        let write = format!("echo '{unit}' >/run/systemd/system/t.service");
        lab::on(
            "h1",
            &format!("{write}; systemctl daemon-reload; systemctl start t; journalctl --sync"),
        );
    };
    let logs = |seconds: &str| {
        let script = include_str!("../../transport/src/script/ask.sh");
        let query =
            format!("logs 0 t.service '' '{seconds}' | cut -d ' ' -f 3 | cut -c 2- | base64 -d");
        lab::on("h1", &format!("set +eu; NL='\n'\n{{\n{script}\n}} >/dev/null\n{query}"))
    };
    start("seq 500; echo Error: first; sleep 0.2");
    assert_eq!(logs("600.0"), "Error: first\n");
    start("echo Error: second; sleep 0.2");
    assert_eq!(logs("600.0"), "Error: first\nError: second\n");
    assert_eq!(logs(""), "Error: second\n");
    start("echo no error; sleep 0.2");
    assert_eq!(logs(""), "");
}

/// Corrupts a value in one member's database and disables its initial corruption check.
fn corrupt_data(workspace: &Workspace, host: &str) {
    lab::on(host, "mv /etc/kubernetes/manifests/etcd.yaml /root");
    cluster::wait_for_exit(host);
    // The kubelet failed before the first apply configured it, but that is not why etcd is down.
    let status = workspace.run(&["status"]).expect_exit(3);
    assert!(!status.err.contains("kubelet logged"), "{}", status.err);
    assert!(status.out.contains("% of 2 GiB"), "{}", status.out);
    assert!(status.out.contains("were not checked on infra1, infra2"), "{}", status.out);
    lab::on(
        host,
        "sed -i s/right-value/wrong-value/g /var/lib/etcd/member/snap/db
         sed -i /initial-corrupt-check/d /root/etcd.yaml
         mv /root/etcd.yaml /etc/kubernetes/manifests",
    );
}

/// Asserts that both `plan` and `status` print these words.
fn assert_reported(workspace: &Workspace, words: &str) {
    for command in ["plan", "status"] {
        assert_prints(&workspace.run(&[command]), words);
    }
}

fn check_disks_and_owner(workspace: &Workspace) {
    for (options, words) in [("size=50m", "Disk is full"), ("nr_inodes=500", "free inodes")] {
        // The member keeps writing to the files that it has open.
        lab::on("h2", &format!("mount -t tmpfs -o {options} none /var/lib/etcd/member/wal"));
        assert_reported(workspace, words);
        lab::on("h2", "umount /var/lib/etcd/member/wal");
    }
    for paths in ["/var/lib/etcd", "-R /var/lib/etcd/member/wal"] {
        lab::on("h2", &format!("chown root {paths}; systemctl restart etcd || true"));
        let has_exited = "systemctl show -p SubState etcd | grep -q auto-restart";
        lab::on("h2", &format!("timeout 60 sh -c 'until {has_exited}; do sleep .2; done'"));
        let advice = "chown -hR etcd /var/lib/etcd";
        assert_reported(workspace, advice);
        lab::on("h2", advice);
        workspace.run(&APPLY).expect_exit(0);
        Client::new().wait_until_healthy();
    }
}

/// The member has just recovered from a crash loop, and is now killed.
fn check_error_of_an_earlier_run_is_not_quoted(workspace: &Workspace) {
    lab::on("h2", "systemctl kill --kill-whom=main -s KILL etcd; systemctl stop etcd");
    let plan = workspace.run(&["plan"]);
    assert_prints(&plan, "infra1 is not running");
    assert!(!plan.err.contains("has exited"), "{}", plan.err);
    workspace.run(&APPLY).expect_exit(0);
}

/// The checks of two directories above it both find the WAL directory.
fn check_unwritable_directory_is_named_once(workspace: &Workspace) {
    lab::on("h2", "chmod 0500 /var/lib/etcd/member/wal");
    let printed = workspace.run(&["status"]).err;
    assert_eq!(printed.matches("cannot write to /var/lib/etcd/member/wal").count(), 1, "{printed}");
    assert_eq!(printed.matches("Keep the data").count(), 1, "{printed}");
    lab::on("h2", "chmod 0700 /var/lib/etcd/member/wal");
}

/// One downgrade is reverted. During the next, a member loses its data.
fn check_downgrades(workspace: &Workspace) {
    workspace.run(&["etcdctl", "downgrade", "enable", "3.6"]).expect_exit(0);
    assert_reported(workspace, "Downgrade in progress");
    assert_prints(&workspace.run(&APPLY).expect_exit(0), "cancel downgrade mode");
    assert!(!workspace.run(&["status"]).expect_exit(0).err.contains("Downgrade"));

    workspace.edit("3.7.4", "3.6.17");
    let first = r#"-target=module.etcd.etcd_service.member["infra2"]"#;
    workspace.run(&[APPLY[0], APPLY[1], first]).expect_exit(0);
    lab::on("h3", "systemctl stop etcd; rm -r /var/lib/etcd/member");
    assert_reported(workspace, "Member data is missing");
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(workspace.run(&["status"]).expect_exit(0).out.matches("3.6.17").count(), 3);
}

#[test]
#[ignore = "needs the lab"]
fn missing_data_and_a_silent_member_are_named() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.with_inputs("wait_timeout = 15");
    workspace.run(&APPLY).expect_exit(0);
    // The data disappears between the stop and the start, so that only the guard notices.
    let drop_in = "/etc/systemd/system/etcd.service.d/lose.conf";
    let lose = "[Service]\nExecStopPost=+/bin/rm -rf /var/lib/etcd/member";
    lab::on("h2", &format!("echo '{lose}' >{drop_in}; systemctl daemon-reload"));
    let restart = workspace.run(&["restart", "-auto-approve", "infra1"]).expect_exit(3);
    assert_prints(&restart, "Member data is missing");
    assert_prints(&workspace.run(&APPLY).expect_exit(0), "Unfinished changes");
    assert!(!workspace.run(&["plan"]).err.contains("Unfinished changes"));
    workspace.with_argument("max-txn-ops = \"256\"");
    assert_prints(&workspace.run(&APPLY).expect_exit(3), "Member data is missing");
    lab::on("h2", &format!("rm {drop_in}; systemctl daemon-reload"));
    workspace.run(&APPLY).expect_exit(0);

    workspace.run(&["snapshot", "save", "s.db"]).expect_exit(0);
    lab::on("h3", "pkill -STOP -x etcd");
    let restore = workspace.run(&["restore", "s.db", "-confirm=module.etcd"]).expect_exit(0);
    let notice = "waiting for its host, or for etcd at https://10.77.0.13:2379";
    assert_eq!(restore.out.matches(notice).count(), 1, "{}", restore.out);
    // The snapshot has no keys.
    workspace.run(&["status"]).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn plan_and_status_report_disks_owners_and_downgrades() {
    lab::reset();
    let workspace = Workspace::services("3.7.4");
    workspace.run(&APPLY).expect_exit(0);
    assert_no_findings(&workspace);
    check_disks_and_owner(&workspace);
    check_error_of_an_earlier_run_is_not_quoted(&workspace);
    check_unwritable_directory_is_named_once(&workspace);
    check_downgrades(&workspace);
}

/// The members are static pods, so that kubelet's log is among the possible causes.
#[test]
#[ignore = "needs the lab"]
fn status_reports_slow_disk_clock_skew_and_corruption() {
    lab::reset();
    // With the systemd driver, the kubelet moves processes to cgroups that are not throttled.
    lab::on(
        "h2",
        "sed -i /SystemdCgroup/d /etc/containerd/config.toml; systemctl restart containerd",
    );
    let slow_down = || lab::lab(&["slowdisk", "h2", "/var/lib/etcd", "20"]);
    slow_down();
    let workspace = Workspace::static_pods();
    workspace.edit("\"1.34.3\"", "\"1.31\"");
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(lab::on("h2", "ls -A /var/lib/etcd"), "lost+found\nmember\n");

    slow_down();
    lab::lab(&["clock", "h3", "+900s"]);
    let client = Client::new();
    let traffic = Traffic::begin(&client, &HOSTS.map(|(_, _, address)| address));
    let named = findings(&workspace, &["-for=15s"], 2);
    assert_eq!(named, ["\"slow_disk\" \"infra1\"", "\"clock_skew\" \"infra2\""]);
    traffic.end(&client).assert_no_disruption();

    assert!(client.run(HOSTS[0].2, &["put", "key", "right-value"]).status.success());
    corrupt_data(&workspace, "h1");
    client.wait_until_healthy();
    let named = findings(&workspace, &["-hashkv"], 3);
    assert_eq!(named, ["\"inconsistent_data\" \"infra0\"", "\"clock_skew\" \"infra2\""]);
}
