//! No fault that changes a key or a value ends in a successful rollout or a proven backup.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use quorate_engine::digest::sha256_hex;
use serde_json::json;

use crate::cluster::Client;
use crate::guides::APPLY;
use crate::lab::{self, HOSTS};
use crate::s3_server::{ENDPOINT, S3Server};
use crate::snapshots::assert_prints;
use crate::workspace::{Run, Workspace};

const DB: &str = "/var/lib/etcd/member/snap/db";
const JOB: &str = "sleep 1; systemctl start etcd-snapshot.service";
const PREFIX: &str = "s3://backups/etcd/prod/";
const PAGE: usize = 4096;

/// A change of a database, at every copy of a text.
#[derive(Clone, Copy, Debug)]
enum Damage {
    /// One bit of the text's last byte.
    Flip(&'static str),
    /// The page that is this many pages after the text.
    Zero(&'static str, usize),
}

/// Damage to the first, a middle and the last value, to a key, and within a long value.
const SILENT: [Damage; 5] = [
    Damage::Flip("value-00"),
    Damage::Flip("value-06"),
    Damage::Flip("value-11"),
    Damage::Flip("key/03"),
    Damage::Zero("value-08", 1),
];

impl Damage {
    /// Returns the offsets to write at, and the bytes.
    fn writes(self, db: &[u8]) -> Vec<(usize, Vec<u8>)> {
        let (Damage::Flip(text) | Damage::Zero(text, _)) = self;
        let found = (0..db.len()).filter(|end| db[..=*end].ends_with(text.as_bytes()));
        let writes = Vec::from_iter(found.map(|end| match self {
            Damage::Flip(_) => (end, vec![db[end] ^ 0x40]),
            Damage::Zero(_, pages) => ((end / PAGE + pages) * PAGE, vec![0; PAGE]),
        }));
        assert!(!writes.is_empty(), "{self:?} changes nothing");
        writes
    }

    /// Damages a member's database in place, and returns the function that undoes it.
    fn inflict(self, host: &str) -> impl FnOnce() + use<> {
        println!("FAULT on {host}: {self:?}");
        let db = fs::read(on_host(host, DB)).unwrap();
        let file = fs::File::options().write(true).open(on_host(host, DB)).unwrap();
        let writes = self.writes(&db);
        writes.iter().for_each(|(at, bytes)| file.write_all_at(bytes, *at as u64).unwrap());
        move || {
            for (at, bytes) in writes {
                file.write_all_at(&db[at..at + bytes.len()], at as u64).unwrap();
            }
        }
    }
}

/// Returns the offset of the header of each leaf page that has a copy of `text`. A leaf with long
/// values continues in pages that have no header.
fn leaf_pages_with(db: &[u8], text: &str) -> Vec<usize> {
    const LEAF: [u8; 2] = [2, 0];
    let is_leaf = |number: &usize| {
        let header = &db[number * PAGE..];
        header[..8] == (*number as u64).to_le_bytes() && header[8..10] == LEAF
    };
    let copies = (0..db.len()).filter(|start| db[*start..].starts_with(text.as_bytes()));
    copies.map(|start| (0..=start / PAGE).rfind(is_leaf).unwrap() * PAGE).collect()
}

fn on_host(host: &str, path: &str) -> PathBuf {
    format!("{}/hosts/{host}/root{path}", lab::env("LAB_DIR")).into()
}

/// Writes values of several pages each. Defragmentation leaves one copy of each in the file.
fn fill(client: &Client) {
    for key in 0..12 {
        let value = format!("value-{key:02}{}", "x".repeat(3 * PAGE));
        assert!(
            client.run(HOSTS[0].2, &["put", &format!("key/{key:02}"), &value]).status.success()
        );
    }
    assert!(client.run(HOSTS[0].2, &["defrag", "--cluster"]).status.success());
}

fn filled_cluster() -> (Workspace, Client) {
    lab::reset();
    let workspace = Workspace::new();
    workspace.with_inputs("snapshots = {}\n  wait_timeout = 20");
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    fill(&client);
    (workspace, client)
}

fn rebuild(workspace: &Workspace, member: &str) -> Run {
    let flag = format!("-replace=module.etcd.etcd_service.member[\"{member}\"]");
    workspace.run(&["apply", "-auto-approve", &flag])
}

/// Returns a run of `status` that names a member. One that restarts in a loop may be starting.
fn status_naming(workspace: &Workspace, member: &str) -> Run {
    let mut runs = (0..10).map(|_| workspace.run(&["status"]).expect_exit(3));
    runs.find(|run| run.err.contains(&format!("the data of {member} differs"))).unwrap()
}

/// One member, and the only object in its bucket.
struct Backup {
    workspace: Workspace,
    server: S3Server,
    recipient: String,
    name: String,
}

impl Backup {
    /// The host may only upload.
    fn new() -> Backup {
        lab::reset();
        let (server, mut workspace) =
            (S3Server::start("backup", "secret"), Workspace::new().single_member());
        server.request(&["-X", "PUT"], "backups").unwrap();
        let identity =
            fs::read_to_string(workspace.path().join("home/.config/quorate/identity.txt")).unwrap();
        let recipient =
            identity.split_whitespace().find(|of| of.starts_with("age1")).unwrap().to_owned();
        workspace.with_inputs(&format!(
            r#"snapshot_s3_credentials = {{ access_key = "uploader", secret_key = "secret" }}
  snapshots = {{
    s3 = {{ bucket = "backups", prefix = "etcd/prod", endpoint = "{ENDPOINT}", recipients = ["{STRANGER}"] }}
  }}"#
        ));
        workspace.set_env("AWS_ACCESS_KEY_ID", "backup");
        workspace.set_env("AWS_SECRET_ACCESS_KEY", "secret");
        workspace.run(&APPLY).expect_exit(0);
        let mut backup = Backup { workspace, server, recipient, name: String::new() };
        // The configuration lists only a stranger, but the state's identity reads the backup too.
        backup.verify("latest").expect_exit(0);
        let empty = backup.keep_only_newest();
        backup.delete(&empty);

        lab::on("h1", &format!("cp /var/backups/etcd/{}.db /srv/stale.db", &empty[..21]));
        fill(&Client::new());
        backup.workspace.edit(STRANGER, &backup.recipient);
        backup.workspace.run(&APPLY).expect_exit(0);
        backup.name = backup.keep_only_newest();
        backup
    }

    /// Returns the sorted names of the snapshots in the bucket, which also has copies of the state.
    fn snapshots(&self) -> Vec<String> {
        let mut names = self.server.names();
        names.retain(|name| name.starts_with("etcd-"));
        names
    }

    /// Deletes the older snapshots from the bucket, and returns the name of the newest. An apply
    /// uploads two: one to test the job, and one with the state.
    fn keep_only_newest(&self) -> String {
        let mut names = self.snapshots();
        let newest = names.pop().unwrap();
        names.iter().for_each(|name| self.delete(name));
        newest
    }

    fn verify(&self, source: &str) -> Run {
        self.workspace.run(&["snapshot", "verify", source])
    }

    fn delete(&self, name: &str) {
        self.server.request(&["-X", "DELETE"], &format!("backups/etcd/prod/{name}")).unwrap();
    }

    /// Returns the snapshot on the host, without its checksum.
    fn database(&self) -> Vec<u8> {
        let file =
            fs::read(on_host("h1", &format!("/var/backups/etcd/{}.db", &self.name[..21]))).unwrap();
        file[..file.len() - 32].to_vec()
    }

    /// Returns the object that the job would upload as `url`, had the member sent this database.
    fn object(&self, db: &[u8], url: &str, recipient: &str) -> Vec<u8> {
        let digest = sha256_hex(db);
        let checksum = (0..32).map(|at| u8::from_str_radix(&digest[2 * at..][..2], 16).unwrap());
        let file = Vec::from_iter(db.iter().copied().chain(checksum));
        let hashkv =
            lab::on("h1", &format!("cat /var/backups/etcd/.{}.db.hashkv", &self.name[..21]));
        let parts = Vec::from_iter(url.split(['-', '.']));
        let manifest = json!({
            "endpoint": ENDPOINT, "url": url, "cluster_id": parts[2], "sha256": sha256_hex(&file),
            "revision": parts[3][1..].parse::<u64>().unwrap(),
            "hashkv": hashkv.parse::<serde_json::Value>().unwrap(),
        });
        let mut gzip = flate2::GzBuilder::new()
            .comment(manifest.to_string())
            .write(Vec::new(), <_>::default());
        gzip.write_all(&file).unwrap();
        fs::write(on_host("h1", "/srv/plain"), gzip.finish().unwrap()).unwrap();
        lab::on("h1", &format!("age -r {recipient} /srv/plain >/srv/sealed"));
        fs::read(on_host("h1", "/srv/sealed")).unwrap()
    }

    /// Uploads a well-formed object under any name, as every writer of the bucket can.
    fn forge(&self, name: &str) {
        self.server
            .put(name, &self.object(&self.database(), &format!("{PREFIX}{name}"), &self.recipient));
    }

    #[track_caller]
    fn assert_unproven(&self, fault: &str, object: &[u8], words: &str) {
        println!("FAULT in the bucket: {fault}");
        self.server.put(&self.name, object);
        let run = self.verify("latest");
        assert!(run.code != Some(0) && !run.out.contains("Proven"), "{}", run.out);
        assert_prints(&run, words);
    }
}

/// A public key whose identity nobody has.
const STRANGER: &str = "age1vsgldk2snl6hwcxqfwuaf6l4vyt87wzt89ntu73smc04ztm0nf0s0k37te";

fn check_damaged_objects(backup: &Backup, whole: &[u8]) {
    for end in [0, 60, whole.len() / 2, whole.len() - 1] {
        backup.assert_unproven("truncated", &whole[..end], "Corrupt snapshot");
    }
    let (db, url) = (backup.database(), format!("{PREFIX}{}", backup.name));
    backup.assert_unproven("not encrypted", &db, "Corrupt snapshot");
    backup.assert_unproven("another key", &backup.object(&db, &url, STRANGER), "Cannot decrypt");
    let object = |db: &[u8]| backup.object(db, &url, &backup.recipient);
    for damage in SILENT {
        let mut db = db.clone();
        damage.writes(&db).iter().for_each(|(at, new)| db[*at..][..new.len()].copy_from_slice(new));
        backup.assert_unproven(&format!("{damage:?}"), &object(&db), "Its keys differ");
    }
    // Quorate's own reader checks the type of a page. Only etcd also checks its number.
    let unreadable = format!("{url} is not a readable etcd database");
    for (fault, length, words) in
        [("a zeroed page", PAGE, &*unreadable), ("a zeroed page number", 8, "does not restore")]
    {
        let mut zeroed = db.clone();
        for start in leaf_pages_with(&db, "value-00") {
            zeroed[start..][..length].fill(0);
        }
        backup.assert_unproven(fault, &object(&zeroed), words);
    }
    let stale = fs::read(on_host("h1", "/srv/stale.db")).unwrap();
    backup.assert_unproven("a stale disk", &object(&stale[..stale.len() - 32]), "Its keys differ");
    assert_prints(
        &backup.workspace.run(&["status", "-detailed-exitcode"]).expect_exit(2),
        "Backups are not proven",
    );

    // Another cluster's secrets reach no host, unless the operator confirms a restore.
    let swapped = backup.object(&db, &url.replace("prod", "other"), &backup.recipient);
    backup.assert_unproven("swapped", &swapped, "was uploaded as s3://backups/etcd/other/");
    assert!(!backup.verify(&url).expect_exit(3).out.contains("infra0"));
    let asked = backup.workspace.run(&["restore", &url]).expect_exit(1);
    ["was uploaded as", "Approval required"].iter().for_each(|words| assert_prints(&asked, words));
    backup.server.put(&backup.name, whole);
}

fn check_planted_objects(backup: &Backup, whole: &[u8]) {
    let (time, rest) = backup.name.split_at(21);
    let later = lab::on("h1", "date -u -d '5 minutes' +etcd-%Y%m%dT%H%M%SZ").trim().to_owned();
    println!(
        "FAULT in the bucket: replayed\nFAULT in the bucket: backdated\nFAULT in the bucket: postdated"
    );
    backup.server.put(&format!("{later}{rest}"), whole);
    ["2020", "2099"]
        .iter()
        .for_each(|year| backup.forge(&format!("etcd-{year}{}{rest}", &time[9..])));
    backup.workspace.run(&["plan", "-out=pending.plan"]).expect_exit(0);
    let run = backup.verify("latest").expect_exit(0);
    backup.workspace.run(&["apply", "pending.plan"]).expect_exit(0);
    let genuine = format!("Read {PREFIX}{}", backup.name);
    for words in [&genuine, "was uploaded as", "claims to be from 2099", "Proven"] {
        assert_prints(&run, words);
    }
    assert_prints(
        &backup.workspace.run(&["status", "-detailed-exitcode"]).expect_exit(0),
        "ago, took",
    );
    backup.workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);

    // A newer object of an unknown cluster is forged, or shows that the state is old.
    let unknown = format!("{later}-ab-r1.db.gz.age");
    backup.forge(&unknown);
    for command in [&["restore", "latest"][..], &["snapshot", "verify", "latest"]] {
        let run = backup.workspace.run(command).expect_exit(1);
        for words in ["is ambiguous", &time[5..], &unknown] {
            assert_prints(&run, words);
        }
    }
    let named = backup.workspace.run(&["restore", &format!("{PREFIX}{unknown}")]).expect_exit(1);
    assert_prints(&named, "Approval required");

    // Without a state, the newest object is that of a cluster with less data.
    backup.workspace.keep();
    backup.workspace.shell("rm quorate.state.json*");
    assert_prints(&backup.workspace.run(&["restore", "latest"]).expect_exit(1), "is ambiguous");
    backup.workspace.restore();
    backup.delete(&unknown);

    lab::on("h1", "touch -d '1 day' /var/backups/etcd/.last-upload");
    assert_prints(&backup.verify("latest").expect_exit(3), "Backups are missing");
    let before = backup.snapshots().len();
    lab::on("h1", JOB);
    assert_eq!(backup.snapshots().len(), before + 1, "an object has suppressed the upload");
}

/// The writer of the bucket controls every date but the one in the state. Quorate does not read the
/// server's, so it makes no difference that SeaweedFS, unlike MinIO, lets no client set it.
fn check_known_objects(backup: &Backup, whole: &[u8]) {
    let workspace = &backup.workspace;
    let genuine = format!("{PREFIX}{}", backup.name);
    let backdated = format!("{PREFIX}etcd-2020{}", &backup.name[9..]);
    println!("FAULT in the bucket: names that are no paths\nFAULT in the bucket: flooded");
    // SeaweedFS lists a line break as it is, and MinIO any control character.
    for name in ["x%01", "etcd-%0A", "x%0A/y"] {
        backup.server.put(name, b"");
    }
    backup.server.put(&format!("etcd-20190101T0000[10-59]Z{}", &backup.name[21..]), b"");
    let listed = workspace.run(&["snapshot", "list"]).expect_exit(0).out;
    assert_eq!(listed.matches("etcd-2019").count(), 50, "{listed}");
    assert_eq!(listed.matches("known since").count(), 1, "{listed}");
    assert!(listed.contains(&format!("{genuine}  known since")), "{listed}");
    assert_prints(&workspace.run(&["restore", &genuine]).expect_exit(1), "Known since");
    assert_prints(&workspace.run(&["restore", &backdated]).expect_exit(1), "is not known");

    let verified = backup.verify(&backdated).expect_exit(0);
    assert_prints(&verified, "known only from now on");
    assert_prints(&verified, "does not show who wrote it");
    let state = fs::read(workspace.work().join("quorate.state.json")).unwrap();
    let known = quorate_engine::state::parse(&state, "state").unwrap().known_backups;
    // The first is the object that `Backup::new` has verified.
    let urls: Vec<&String> = known.iter().skip(1).map(|known| &known.url).collect();
    assert_eq!(urls, [&genuine, &backdated], "each run records one object, with the current time");

    println!("FAULT in the bucket: a known object is overwritten");
    let mut forged = backup.database();
    for (offset, bytes) in SILENT[0].writes(&forged) {
        forged[offset..][..bytes.len()].copy_from_slice(&bytes);
    }
    backup.server.put(&backup.name, &backup.object(&forged, &genuine, &backup.recipient));
    let listed = workspace.run(&["snapshot", "list"]).expect_exit(0);
    assert_prints(&listed, &format!("{genuine} suspicious: replaced after"));
    assert_prints(&backup.verify(&genuine).expect_exit(3), "had other content at");
    let asked = workspace.run(&["restore", &genuine]).expect_exit(1);
    assert_prints(&asked, "had other content at");
    assert_prints(&asked, "is not known");
    backup.server.put(&backup.name, whole);
}

fn check_earlier_version(backup: &Backup, whole: &[u8]) {
    let enable = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let flags = ["-X", "PUT", "-H", "Content-Type: application/xml", "-d", enable];
    backup.server.request(&flags, "backups?versioning=").unwrap();
    backup.server.put(&backup.name, whole);
    let flags = ["-o", "/dev/null", "-w", "%header{x-amz-version-id}"];
    let id = backup.server.request(&flags, &format!("backups/etcd/prod/{}", backup.name)).unwrap();
    backup.server.put(&backup.name, b"overwritten");
    let url = format!("{PREFIX}{}?versionId={}", backup.name, String::from_utf8(id).unwrap());
    let verified = backup.verify(&url).expect_exit(0);
    assert_prints(&verified, "Proven");
    assert_prints(&verified, "This object is known since");
}

#[test]
#[ignore = "needs the lab"]
fn damaged_moved_or_misdated_backup_is_not_proven() {
    let backup = Backup::new();
    let whole = backup.server.request(&[], &format!("backups/etcd/prod/{}", backup.name)).unwrap();
    check_damaged_objects(&backup, &whole);
    check_planted_objects(&backup, &whole);
    check_known_objects(&backup, &whole);
    check_earlier_version(&backup, &whole);
}

/// Needs members that have never restarted, and leaves a healthy cluster.
fn check_damaged_member_is_named_blocks_rollouts_and_is_no_source(
    workspace: &Workspace,
    client: &Client,
) {
    workspace.with_argument("max-txn-ops = \"256\"");
    let mut commands = [APPLY, ["restart", "-auto-approve"]].into_iter().cycle();
    for (host, name, _) in HOSTS {
        for damage in SILENT {
            let undo = damage.inflict(host);
            let run = workspace.run(&commands.next().unwrap()).expect_exit(3);
            assert_prints(&run, &format!("the data of {name} differs from the majority"));
            undo();
        }
    }
    assert_eq!(HOSTS.map(|(host, ..)| crate::cluster::service_starts(host)), [1; 3]);
    workspace.edit("extra_args", "# extra_args");

    drop(SILENT[0].inflict("h1"));
    lab::on("h1", &format!("! ({JOB}) && test $(ls /var/backups/etcd | wc -l) = 1"));
    lab::on("h2", JOB);
    workspace.run(&["snapshot", "save", "s.db"]).expect_exit(0);
    workspace.shell("grep -q value-00 s.db");
    assert_prints(&rebuild(workspace, "infra1").expect_exit(3), "the data of infra0 differs");

    // etcd's startup check stops a healthy member beside the damaged one.
    lab::on("h2", "systemctl restart etcd");
    assert_prints(&status_naming(workspace, "infra0"), "First stop etcd on infra0");
    // Rebuilt from the damaged member, it would make that data the majority.
    assert_ne!(rebuild(workspace, "infra1").code, Some(0));
    lab::on("h1", "systemctl stop etcd");
    assert!((0..20).any(|_| client.run(HOSTS[1].2, &["get", "key"]).status.success()));

    // The damaged member does not get to serve again.
    lab::on("h1", "systemctl start etcd");
    assert_prints(&status_naming(workspace, "infra0"), "member[\"infra0\"]");
    assert!(!client.run(HOSTS[0].2, &["--command-timeout=2s", "get", "key/00"]).status.success());
    rebuild(workspace, "infra0").expect_exit(0);

    drop(SILENT[1].inflict("h3"));
    rebuild(workspace, "infra2").expect_exit(0);
    lab::on("h1", JOB);
    workspace.run(&["status", "-hashkv"]).expect_exit(0);
}

/// etcd repairs some of these from its log, and exits on the others.
fn check_stale_or_zeroed_disk_serves_no_wrong_data(workspace: &Workspace, client: &Client) {
    for (round, stale) in [Some("member/snap/db"), Some("member"), None].into_iter().enumerate() {
        let (host, name, _) = HOSTS[round];
        let stopped = |script: &str| {
            lab::on(host, &format!("set -e; systemctl stop etcd; cd /var/lib/etcd; {script}"))
        };
        stopped("cp -a member /srv; systemctl start etcd");
        client.wait_until_healthy();
        assert!(client.run(HOSTS[0].2, &["put", "key/new", name]).status.success());
        let keys = |address| client.run(address, &["get", "--prefix", "key"]).stdout;
        let expected = keys(HOSTS[round].2);
        stopped(
            &stale.map_or(String::new(), |path| format!("rm -r {path}; cp -a /srv/{path} {path}")),
        );
        if stale.is_none() {
            drop(Damage::Zero("value-00", 0).inflict(host));
        }
        lab::on(host, "systemctl start etcd; sleep 3");
        if workspace.run(&["restart", "-auto-approve"]).code != Some(0) {
            rebuild(workspace, name).expect_exit(0);
        }
        assert!(HOSTS.iter().all(|(.., address)| keys(address) == expected), "{stale:?}");
    }
}

#[test]
#[ignore = "needs the lab"]
fn damaged_or_stale_member_spreads_no_wrong_data() {
    let (workspace, client) = filled_cluster();
    check_damaged_member_is_named_blocks_rollouts_and_is_no_source(&workspace, &client);
    check_stale_or_zeroed_disk_serves_no_wrong_data(&workspace, &client);
}
