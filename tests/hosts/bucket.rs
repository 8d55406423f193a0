//! Backups in a bucket of SeaweedFS, which checks signatures, and disaster recovery from there.

use std::fs;
use std::time::Duration;

use crate::cluster::Client;
use crate::lab::{self, HOSTS};
use crate::s3_server::{ENDPOINT, S3Server};
use crate::snapshots::assert_prints;
use crate::workspace::{Workspace, signal};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const RESTORE: [&str; 3] = ["restore", "-confirm=module.etcd", "latest"];
const SECRET: &str = "hunter2-of-the-bucket";
const PREFIX: &str = "s3://backups/etcd/prod/";
const MEMBERS: &str = "  members            = local.members\n";

/// Runs the snapshot job on these hosts in turn, and returns the new objects.
fn run_jobs(server: &S3Server, hosts: &[&str]) -> Vec<String> {
    let before = server.names();
    for host in hosts {
        lab::on(host, "sleep 1; systemctl start etcd-snapshot.service");
    }
    server.names().into_iter().filter(|name| !before.contains(name)).collect()
}

/// Returns the downloaded snapshots in the working directory.
fn downloads(workspace: &Workspace) -> Vec<fs::DirEntry> {
    let files = fs::read_dir(workspace.work().join(".quorate")).unwrap().flatten();
    files.filter(|file| file.file_name().to_string_lossy().ends_with(".db")).collect()
}

fn set_credentials(workspace: &mut Workspace) {
    workspace.set_env("QUORATE_VAR_secret", SECRET);
    workspace.set_env("AWS_ACCESS_KEY_ID", "backup");
    workspace.set_env("AWS_SECRET_ACCESS_KEY", SECRET);
}

/// Writes a key, and retries during a leader election.
fn put(key: &str) {
    let client = Client::new();
    assert!((0..5).any(|_| client.run(HOSTS[0].2, &["put", key, "x"]).status.success()));
}

fn configure_uploads(workspace: &mut Workspace) {
    let settings = format!(
        r#"{MEMBERS}  snapshot_s3_credentials = {{ access_key = "backup", secret_key = var.secret }}
  snapshots = {{
    schedule = "2099-01-01"
    s3 = {{ bucket = "backups", prefix = "etcd/prod", endpoint = "{ENDPOINT}" }}
  }}
"#
    );
    workspace.edit(MEMBERS, &settings);
    workspace.add("variable \"secret\" {\n  sensitive = true\n}\n");
    set_credentials(workspace);
}

fn check_first_apply(workspace: &mut Workspace, server: &S3Server) {
    configure_uploads(workspace);
    assert_prints(&workspace.run(&APPLY).expect_exit(3), "The bucket backups does not exist.");
    assert_prints(&workspace.run(&RESTORE).expect_exit(3), "Bucket not found");
    server.request(&["-X", "PUT"], "backups").unwrap();
    workspace.set_env("QUORATE_VAR_secret", "wrong");
    assert_prints(&workspace.run(&APPLY).expect_exit(3), "the region and the credentials.");
    set_credentials(workspace);
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    assert!(!server.names().is_empty());
    let readable = format!("grep -rl {SECRET} /etc | xargs stat -c '%a %U %n'");
    assert_eq!(lab::on("h1", &readable), "600 root /etc/etcd-snapshot.rclone.conf\n");
}

/// Returns the name of the newest object, which was uploaded in parts.
fn check_uploads(server: &S3Server) -> String {
    let newest = server.names().pop().unwrap();
    let own = newest.split('-').nth(2).unwrap();
    let name = |year, cluster| format!("etcd-{year}0101T000000Z-{cluster}-r1.db.gz.age");
    let expired = [name(2020, own), name(2020, "ab")];
    let kept = [name(2021, "ab"), name(2099, own), name(2020, own) + ".bak", "notes".to_owned()];
    expired.iter().chain(&kept).for_each(|name| server.put(name, b"x"));
    assert_eq!(run_jobs(server, &["h2", "h1", "h3"]).len(), 3);
    let names = server.names();
    assert!(kept.iter().chain([&newest]).all(|name| names.contains(name)), "{names:?}");
    assert!(!expired.iter().any(|name| names.contains(name)), "{names:?}");
    server.request(&["-X", "DELETE"], &format!("backups/etcd/prod/{}", kept[1])).unwrap();

    // A member that is cut off still uploads, but its outdated snapshot is not the latest.
    let firewall = |verb| {
        // Raft messages arrive in responses, so the source port must be blocked too.
        let rule = |port| format!("iptables -{verb} $chain -p tcp --{port} 2380 -j DROP");
        let rules = ["dport", "sport"].map(rule).join("; ");
        lab::on("h2", &format!("for chain in INPUT OUTPUT; do {rules}; done"))
    };
    firewall("I");
    put("key/saved");
    lab::on("h3", "echo RCLONE_S3_UPLOAD_CUTOFF=0 >/etc/default/etcd-snapshot");
    let [uploaded, _] = run_jobs(server, &["h3", "h2"]).try_into().unwrap();
    firewall("D");
    Client::new().wait_until_healthy();
    uploaded
}

fn check_catalog(workspace: &Workspace, newest: &str) {
    assert_prints(&workspace.run(&["status"]), "The latest snapshot in the bucket is");
    let listed = workspace.run(&["snapshot", "list"]).expect_exit(0).out;
    println!("{listed}");
    // The snapshot on the host has the same time and revision as its copy.
    let on_host = format!("infra2:/var/backups/etcd/{}.db", &newest[..21]);
    let revision = newest.rsplit("-r").next().unwrap().trim_end_matches(".db.gz.age");
    for source in [&on_host, &format!("{PREFIX}{newest}")] {
        let row = listed.lines().find(|row| row.ends_with(source)).unwrap();
        assert_eq!(row.split_whitespace().nth(3), Some(revision), "{row}");
        let verified = workspace.run(&["snapshot", "verify", source]).expect_exit(0);
        assert_prints(&verified, &format!("revision {revision}, 1 keys."));
    }
    assert!(!listed.contains("notes") && !listed.contains(".bak"), "{listed}");
    // Nothing is restored without approval, and `latest` is resolved before it.
    let asked = workspace.run(&["restore", "latest"]).expect_exit(1);
    assert_prints(&asked, "Restore module.etcd from infra2:/var/backups/etcd/etcd-");
    assert_prints(&asked, "is unconfirmed, and behind an older snapshot");
    let asked = workspace.run(&["restore", &format!("{PREFIX}{newest}")]).expect_exit(1);
    assert_prints(&asked, "Anyone who could write to the bucket before");
    assert!(downloads(workspace).is_empty());
    workspace.run_until(&["restore", &format!("{PREFIX}{newest}")], Some("Downloading"), |pid| {
        let has_download = |_| {
            std::thread::sleep(Duration::from_millis(10));
            !downloads(workspace).is_empty()
        };
        assert!((0..1000).any(has_download));
        signal("-INT", pid);
    });
    assert!(downloads(workspace).is_empty());
}

fn check_errors(workspace: &mut Workspace, server: &S3Server, newest: &str) {
    let source = format!("{PREFIX}{newest}");
    let refused = |workspace: &Workspace, source: &str, words| {
        let run = workspace.run(&[RESTORE[0], RESTORE[1], source]);
        assert!(run.code != Some(0) && downloads(workspace).is_empty(), "{}", run.out);
        println!("{}", run.err);
        assert_prints(&run, words);
    };
    refused(workspace, &source.replace("-r", "-r9"), "Snapshot not found");
    refused(workspace, "infra0:/absent.db", "No such file or directory");
    refused(workspace, "10.77.0.11:/etc/hosts", "infra0:/etc/hosts is not an etcd snapshot");
    for (name, value, words) in [
        ("AWS_SECRET_ACCESS_KEY", "wrong", "Access to the bucket denied"),
        ("AWS_SECRET_ACCESS_KEY", "", "No credentials for the bucket"),
        ("QUORATE_IDENTITY", "absent.txt", "there is no age identity in absent.txt"),
    ] {
        workspace.set_env(name, value);
        refused(workspace, &source, words);
        workspace.set_env("QUORATE_IDENTITY", "");
        set_credentials(workspace);
    }
    let whole = server.request(&[], &format!("backups/etcd/prod/{newest}")).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() - 100] ^= 1;
    for damaged in [&flipped[..], &whole[..whole.len() - 100]] {
        server.put(newest, damaged);
        refused(workspace, &source, "is truncated or has been modified");
    }
    server.put(newest, &whole);
    workspace.shell("mount -t tmpfs -o size=16k none .quorate");
    let full = workspace.run(&[RESTORE[0], RESTORE[1], &source]);
    workspace.shell("umount .quorate");
    assert_prints(&full.expect_exit(3), "No space left on device");
}

/// Restores onto new hosts, from a new machine with only the configuration, state and identity.
fn check_disaster_recovery(old: &Workspace, server: &S3Server, newest: &str) {
    lab::reset();
    let mut workspace = Workspace::static_pods();
    let from = old.path().display();
    workspace.shell(&format!(
        "rm -r .quorate; cp {from}/work/*.hcl {from}/work/quorate.state.json .
         cp {from}/home/.config/quorate/identity.txt ../home/.config/quorate"
    ));
    set_credentials(&mut workspace);
    // The status is that of the warning that the new hosts have no snapshot timer.
    assert_prints(&workspace.run(&["snapshot", "list"]).expect_exit(3), newest);

    let stopped = workspace.run_until(&RESTORE, Some("Creation complete"), |pid| {
        let [download] = &downloads(&workspace)[..] else { panic!("expected one download") };
        workspace.shell(&format!("test $(stat -c %a {}) = 600", download.path().display()));
        signal("-INT", pid);
    });
    assert_prints(&stopped.expect_exit(4), &format!("Restore module.etcd from {PREFIX}{newest}"));
    assert!(downloads(&workspace).is_empty());
    let before = server.names().len();
    workspace.run(&RESTORE).expect_exit(0);
    assert!(downloads(&workspace).is_empty());

    let client = Client::new();
    client.wait_until_healthy();
    client.assert_one_cluster(&HOSTS.map(|host| host.2));
    assert_eq!(String::from_iter(client.keys("key")), "key/saved");
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    assert!(server.names().len() > before, "the new hosts upload snapshots");
    assert!(!lab::succeeds_on("h1", "grep -rq AGE-SECRET-KEY-1 /etc /root /tmp /var/tmp /run"));
    for (place, text) in old.everything().into_iter().chain(workspace.everything()) {
        assert!(!text.contains(SECRET), "{place}");
    }
}

#[test]
#[ignore = "needs the lab"]
fn job_uploads_new_and_changed_states_with_a_write_only_key() {
    const NAME: &str = "0a-1.state";
    lab::lab(&["reset", "h1"]);
    let server = S3Server::start("backup", SECRET);
    server.request(&["-X", "PUT"], "backups").unwrap();
    let mut workspace = Workspace::single_service("");
    configure_uploads(&mut workspace);
    workspace.edit(r#"access_key = "backup""#, r#"access_key = "uploader""#);
    workspace.run(&APPLY).expect_exit(0);
    let write = |text| {
        let directory = "/var/lib/quorate-state";
        lab::on("h1", &format!("mkdir -p {directory}; printf {text} > {directory}/{NAME}"))
    };
    let job_succeeds = || lab::succeeds_on("h1", "sleep 1; systemctl start etcd-snapshot.service");
    let uploaded = |prefix| server.request(&[], &format!("backups/{prefix}/state/{NAME}")).unwrap();
    let snapshots = || lab::on("h1", "ls /var/backups/etcd/*.db").lines().count();

    // A link without a target stands for a file that vanishes.
    write("first");
    lab::on("h1", "ln -s absent /var/lib/quorate-state/0a-0.state");
    assert!(job_succeeds());
    assert_eq!(uploaded("etcd/prod"), b"first");
    server.put(&format!("state/{NAME}"), b"untouched");
    assert!(job_succeeds());
    assert_eq!(uploaded("etcd/prod"), b"untouched");
    let listed = workspace.run(&["snapshot", "list"]).expect_exit(0).out;
    assert!(listed.contains(PREFIX) && !listed.contains(NAME), "{listed}");
    workspace.run(&["snapshot", "verify", "latest"]).expect_exit(0);

    write("second");
    lab::on("h1", "systemctl stop etcd");
    assert!(!job_succeeds());
    assert_eq!(uploaded("etcd/prod"), b"second");
    lab::on("h1", "systemctl start etcd");

    workspace.edit("etcd/prod", "etcd/moved");
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(uploaded("etcd/moved"), b"second");

    // Only the upload of the state needs a temporary file.
    write("third");
    let before = snapshots();
    lab::on("h1", "echo TMPDIR=/absent > /etc/default/etcd-snapshot");
    assert!(!job_succeeds());
    assert_eq!(snapshots(), before + 1);
    lab::on("h1", "rm /etc/default/etcd-snapshot");
    assert!(job_succeeds());
    lab::on("h1", "rm -r /var/lib/quorate-state");
    assert!(job_succeeds());
    assert_eq!(uploaded("etcd/moved"), b"third");
}

#[test]
#[ignore = "needs the lab"]
fn old_state_does_not_restore_an_old_backup() {
    lab::lab(&["reset", "h1"]);
    let server = S3Server::start("backup", SECRET);
    server.request(&["-X", "PUT"], "backups").unwrap();
    let mut workspace = Workspace::single_service("");
    configure_uploads(&mut workspace);
    workspace.run(&APPLY).expect_exit(0);
    put("key/before");
    run_jobs(&server, &["h1"]);
    workspace.keep();
    workspace.run(&RESTORE).expect_exit(0);
    put("key/after");
    let newest = format!("{PREFIX}{}", run_jobs(&server, &["h1"]).pop().unwrap());

    lab::lab(&["reset", "h1"]);
    workspace.restore();
    let refused = workspace.run(&RESTORE);
    assert_ne!(refused.code, Some(0));
    assert_prints(&refused, "The state may be old");
    assert_prints(&refused, &newest);
    workspace.run(&[RESTORE[0], RESTORE[1], &newest]).expect_exit(0);
    assert!(Client::new().keys("key").contains("key/after"));
}

#[test]
#[ignore = "needs the lab"]
fn cluster_is_rebuilt_from_encrypted_snapshots_in_a_bucket() {
    lab::reset();
    // The documented procedure covers systemd.
    let (server, mut workspace) = (S3Server::start("backup", SECRET), Workspace::static_pods());
    check_first_apply(&mut workspace, &server);
    let newest = check_uploads(&server);
    put("key/lost");
    check_catalog(&workspace, &newest);
    check_errors(&mut workspace, &server, &newest);
    check_disaster_recovery(&workspace, &server, &newest);
}
