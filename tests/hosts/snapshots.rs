//! Scheduled and manual snapshots, off-host copies, corrupt snapshots, full disks and a full
//! database.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_providers::advice::Advice;

use crate::cluster::Client;
use crate::findings::findings;
use crate::lab::{self, HOSTS};
use crate::workspace::{RELEASE_DIR, Run, WITH_ETCD_3_4, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
/// Snapshots are sent to the operator's side of the network, once `/send` exists on the host.
const SETTINGS: &str =
    r#"snapshots = { keep = 2, copy = "[ ! -e /send ] || gzip > /dev/tcp/10.77.0.1/7777" }"#;
const SAVE: &str = "systemctl start etcd-snapshot.service";
/// Listens on etcd's port from a directory with a fake `etcdctl`, which creates `/marker`.
const IMPOSTOR: &str = r#"mkdir /tmp/x; cd /tmp/x; cp /usr/bin/perl .
    printf '#!/bin/sh\nid >/marker\n' >etcdctl; chmod +x etcdctl; chown -R daemon .
    systemd-run --uid=daemon /tmp/x/perl -MIO::Socket::INET -e \
      '@s = map IO::Socket::INET->new(LocalAddr => qq(127.0.1.$_:2379), Listen => 1), 1..200; sleep 600'
    until ss -Hltn | grep -q 127.0.1.200:2379; do sleep 0.1; done"#;

/// Accepts one connection and writes the received data to a file.
fn receive(file: &Path) -> Child {
    let script = "import socket, sys\n\
                  server = socket.create_server(('10.77.0.1', 7777))\n\
                  server.settimeout(60)\n\
                  print('ready', flush=True)\n\
                  source = server.accept()[0].makefile('rb')\n\
                  open(sys.argv[1], 'wb').write(source.read())";
    let mut command = lab::operator("python3");
    let mut child = command.args(["-c", script]).arg(file).stdout(Stdio::piped()).spawn().unwrap();
    let mut ready = [0; 6];
    std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut ready).unwrap();
    child
}

/// The snapshots on the first host.
fn kept() -> Vec<String> {
    let list = lab::on("h1", "ls /var/backups/etcd");
    list.lines().map(str::to_owned).collect()
}

pub fn assert_prints(run: &Run, words: &str) {
    let plain =
        |text: &str| text.replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ");
    let printed = plain(&format!("{}{}", run.out, run.err));
    assert!(printed.contains(words), "{words}\n{}\n{}", run.out, run.err);
}

fn check_scheduled_snapshots(workspace: &Workspace) {
    lab::reset();
    workspace.with_inputs(SETTINGS);
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(kept().len(), 1, "apply runs the job once");
    let client = Client::new();
    assert!(client.run(HOSTS[0].2, &["put", "before", "yes"]).status.success());
    lab::on("h1", &format!("rm /var/backups/etcd/*; touch /send; {IMPOSTOR}"));
    let list = || workspace.run(&["snapshot", "list"]).expect_exit(0);
    assert!(!list().out.contains("infra0:"));

    // Saved by the unit that the timer starts, and copied off the host.
    let file = workspace.work().join("copy.db.gz");
    let mut receiver = receive(&file);
    lab::on("h1", SAVE);
    assert!(receiver.wait().unwrap().success());
    lab::on("h1", "test ! -e /marker && ! grep etcd-snapshot-image /proc/mounts");
    workspace.shell("gunzip copy.db.gz");
    let on_host = lab::on("h1", "cat /var/backups/etcd/*.db | sha256sum");
    let copy = fs::read(workspace.work().join("copy.db")).unwrap();
    assert!(on_host.starts_with(&quorate_engine::digest::sha256_hex(&copy)));
    assert_eq!(lab::on("h1", "stat -c %a /var/backups/etcd/*.db"), "600\n");
    assert_prints(&workspace.run(&["status"]).expect_exit(0), "The latest scheduled snapshot is");
    let listed = list().out;
    let row = listed.lines().last().unwrap();
    assert!(row.ends_with(&format!("infra0:/var/backups/etcd/{}", kept()[0])), "{listed}");
    assert_eq!(row.split_whitespace().nth(3), Some("2"), "the revision in {row}");
    lab::on("h1", "cd /var/backups/etcd; head -c -4096 etcd-*.db >cut; mv cut cut.db");
    assert_prints(&list(), "cut.db damaged: truncated");
    // `latest` skips the truncated file, although it is newer.
    let verified = workspace.run(&["snapshot", "verify", "latest"]).expect_exit(0);
    for words in ["Read infra0:/var/backups/etcd/etcd-", "Proven", ", 1 keys."] {
        assert_prints(&verified, words);
    }
    workspace.shell("test -z \"$(find .quorate -name '*.db')\"");
    lab::on("h1", "rm /var/backups/etcd/cut.db");
    assert!(
        !lab::succeeds_on("h1", "ls -d /var/tmp/quorate* /run/quorate-etcd"),
        "nothing is left"
    );

    // A failed copy is reported, and no snapshot is deleted.
    lab::on("h1", &format!("sleep 1; ! {SAVE}; sleep 1; ! {SAVE}"));
    assert_eq!(kept().len(), 3, "{:?}", kept());
    assert_prints(&workspace.run(&["status"]).expect_exit(3), "the last attempt failed");
    let printed = lab::on("h1", "journalctl -u etcd-snapshot.service -o cat");
    assert!(printed.contains("was saved, but copying it failed"), "{printed}");

    // The same holds for a full disk.
    lab::on("h1", "mount -t tmpfs -o size=16k none /var/backups/etcd");
    lab::on("h1", &format!("! {SAVE}"));
    assert_eq!(kept(), [""; 0]);
    lab::on("h1", "umount /var/backups/etcd");
    assert_eq!(kept().len(), 3);

    // The next successful snapshot clears the error and prunes the oldest ones.
    let mut receiver = receive(&file);
    lab::on("h1", SAVE);
    assert!(receiver.wait().unwrap().success());
    assert_eq!(kept().len(), 2);
    workspace.run(&["status"]).expect_exit(0);
    check_manual_snapshots(workspace);
}

fn check_manual_snapshots(workspace: &Workspace) {
    assert_prints(&workspace.run(&["snapshot", "save", "mine.db"]).expect_exit(0), "Saved mine.db");
    let mine = workspace.work().join("mine.db");
    let whole = fs::read(&mine).unwrap();
    assert_prints(
        &workspace.run(&["snapshot", "save", "mine.db"]).expect_exit(3),
        "Existing files are never overwritten",
    );
    assert_eq!(fs::read(&mine).unwrap(), whole);
    workspace.shell("mkdir full; mount -t tmpfs -o size=16k none full");
    let full = workspace.run(&["snapshot", "save", "full/etcd.db"]);
    workspace.shell("test -z \"$(ls full)\"; umount full");
    assert_prints(&full.expect_exit(3), "No space left on device");

    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    for damaged in [&flipped[..], &whole[..whole.len() / 2]] {
        fs::write(&mine, damaged).unwrap();
        assert_prints(
            &workspace.run(&["snapshot", "verify", "mine.db"]).expect_exit(3),
            "Corrupt snapshot",
        );
    }
}

#[test]
#[ignore = "needs the lab"]
fn snapshot_job_is_verified_by_apply_and_trusts_only_root() {
    let directory = "/var/it's $(touch marker)";
    let listing = "ls /var/it*/ | wc -l";
    lab::reset();
    lab::on("h1", "echo HTTPS_PROXY=http://127.0.0.1:9 >/etc/default/etcd-snapshot");
    let inputs =
        format!("snapshots = {{ keep = 1, directory = {directory:?}, copy = \"absent\" }}");
    let workspace = Workspace::single_service(&inputs);
    for _ in 0..2 {
        assert_prints(&workspace.run(&APPLY).expect_exit(3), "etcd-snapshot.service failed");
    }

    // Only the copy command uses the proxy. The run during apply deletes no snapshot.
    workspace.edit("absent", "echo $HTTPS_PROXY >/root/proxy");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    assert_eq!(lab::on("h1", "cat /root/proxy"), "http://127.0.0.1:9\n");
    assert_ne!(lab::on("h1", listing), "1\n");
    assert_eq!(lab::on("h1", &format!("{SAVE} && {listing}")), "1\n");
    lab::on("h1", "test ! -e /marker");
    lab::on("h1", "systemd-analyze security --threshold=30 etcd-snapshot.service >&2");

    for (weaken, undo) in [
        ("chmod o+w .", "chmod o-w ."),
        ("chown daemon etcdctl", "chown root etcdctl"),
        ("chown daemon /var/it*", "chown root /var/it*"),
        // Both ends of the link belong to root, but the link in between does not.
        (
            "install -d -o daemon /srv/own && mv etcdctl /srv && \
             ln -s /srv/etcdctl /srv/own && ln -s ../../srv/own/etcdctl .",
            "mv /srv/etcdctl .",
        ),
    ] {
        lab::on("h1", &format!("cd {RELEASE_DIR} && {weaken} && ! {SAVE} && {undo}"));
    }
    let log = lab::on("h1", "journalctl --sync; journalctl -t bash -o cat");
    assert_eq!(log.matches("writable only by root").count(), 4, "{log}");

    lab::on("h1", &format!("{SAVE}; cd /var/it*; touch -d '15 days ago' .first-success"));
    let status = ["status", "-detailed-exitcode"];
    assert_prints(&workspace.run(&status).expect_exit(2), "proven to restore for 15 days");
    workspace.run(&["snapshot", "verify", "latest"]).expect_exit(0);
    workspace.run(&status).expect_exit(0);

    // `snapshot verify` does not fill the disk of a member.
    workspace.run(&["snapshot", "save", "s.db"]).expect_exit(0);
    lab::on("h1", "mount -t tmpfs -o size=100m none /var/lib");
    let refused = workspace.run(&["snapshot", "verify", "s.db"]).expect_exit(3);
    assert_prints(&refused, "infra0 has 105 MB free in /var/lib, but needs 200 MB");
}

#[test]
#[ignore = "needs the lab"]
fn snapshot_is_verified_while_the_first_host_is_off() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["snapshot", "save", "s.db"]).expect_exit(0);
    lab::lab(&["off", "h1"]);
    let verified = workspace.run(&["snapshot", "verify", "s.db"]).expect_exit(0);
    assert_prints(&verified, "from the snapshot on infra1");
    let named = workspace.run(&["snapshot", "verify", "-host=infra0", "s.db"]).expect_exit(3);
    assert_prints(&named, "Host unreachable");
}

#[test]
#[ignore = "needs the lab"]
fn snapshots_of_services_are_saved_copied_and_checked() {
    check_scheduled_snapshots(&Workspace::new());
}

/// Writes fail while the database is full and succeed after `defrag`. `status` warns
/// beforehand, and also reports high peer latency.
#[test]
#[ignore = "needs the lab"]
fn defrag_recovers_a_full_database() {
    lab::reset();
    let mut workspace = Workspace::new();
    workspace.with_argument("quota-backend-bytes = \"16777216\"");
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    let put =
        |key: &str, value: &str| client.run(HOSTS[0].2, &["put", key, value]).status.success();
    let large = "x".repeat(100_000);
    // A busy machine can cause other findings.
    let is_nearly_full = || workspace.run(&["status", "-json"]).out.contains("\"nearly_full\"");
    assert!(!is_nearly_full());
    (0..100).for_each(|_| assert!(put("large", &large)));
    while !is_nearly_full() {
        (0..3).for_each(|_| assert!(put("large", &large)));
    }
    while put("large", &large) {}
    let status = workspace.run(&["status"]).expect_exit(3);
    let advice = Advice::FullDatabase.help().plain();
    for words in [&advice, "`quorate defrag`", "would free", "`quorate snapshot show`"] {
        assert_prints(&status, words);
    }
    assert_prints(&workspace.run(&["plan"]), &advice);
    let shown = workspace.run(&["snapshot", "show"]).expect_exit(0);
    assert_prints(&shown, "Old revisions, led by");
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut written = 0;
            while written == 0 || !done.load(Ordering::Relaxed) {
                written += usize::from(put("small", "yes"));
            }
            written
        });
        let run = workspace.run(&["defrag", "-auto-approve"]);
        assert!(put("small", "again"), "{}", run.err);
        done.store(true, Ordering::Relaxed);
        assert_prints(&run.expect_exit(0), "3 of 3 voting members healthy");
        assert!(writer.join().unwrap() > 0);
    });
    client.wait_until_healthy();
    workspace.run(&["status"]).expect_exit(0);
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    // Without an alarm, defrag does not compact.
    let idle = workspace.run(&["defrag"]).expect_exit(0);
    assert_prints(&idle, "nothing was defragmented");
    let again = workspace.run(&["defrag", "-auto-approve", "-threshold=0"]).expect_exit(0);
    assert_prints(&again, "defragment the database of");
    assert!(!again.out.contains("compact the key history"), "{}", again.out);
    if !lab::is_step_selected("high peer latency") {
        return;
    }
    // At this round-trip time, an SSH login takes about as long as the default limit.
    workspace.set_env("QUORATE_TIMEOUT_SCALE", "3");
    lab::lab(&["lat", "h3", "200"]);
    assert_eq!(findings(&workspace, &["-for=50s"], 2), ["\"high_peer_latency\" \"infra2\""]);
    lab::lab(&["lat", "h3", "0"]);
}

/// The images of etcd 3.4 and 3.7 have different tools.
#[test]
#[ignore = "needs the lab"]
fn snapshots_of_pods_are_saved_copied_and_checked() {
    for kubernetes in [WITH_ETCD_3_4, "1.37"] {
        let workspace = Workspace::static_pods().single_member();
        workspace.edit("1.34.3", kubernetes);
        check_scheduled_snapshots(&workspace);
    }
}
