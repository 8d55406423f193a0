//! A real Patroni with PostgreSQL, configured as in `docs/connect-clients.md`. It runs on this
//! machine, in the lab's network, and needs the packages that tests/lab/README.md lists.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::guides::APPLY;
use crate::lab;
use crate::workspace::{VERSION, Workspace, signal};

/// Patroni's default lifetime of the leader key.
const TTL: Duration = Duration::from_secs(30);

/// A Patroni process, which stops its PostgreSQL and exits when it is dropped.
struct Node(Child);

impl Node {
    /// `credentials` are additional lines of the section `etcd3`.
    fn start(dir: &Path, postgres: &Path, number: u16, credentials: &str) -> Node {
        let page = include_str!("../../docs/connect-clients.md");
        let etcd = page.split("```").find_map(|block| block.strip_prefix("yaml\netcd3:")).unwrap();
        let etcd = [(6, 11), (7, 12), (8, 13)].iter().fold(etcd.to_owned(), |text, (from, to)| {
            text.replace(&format!("10.0.0.{from}"), &format!("10.77.0.{to}"))
        });
        let (dir, postgres) = (dir.display(), postgres.display());
        let etcd = etcd.replace("/etc/patroni", &dir.to_string()) + credentials;
        let [api, sql] = [8008, 5432].map(|port| format!("127.0.0.1:{}", port + number));
        let config = format!(
            "scope: db
name: node{number}
etcd3:{etcd}
restapi: {{ listen: '{api}', connect_address: '{api}' }}
bootstrap: {{ dcs: {{ loop_wait: 2 }}, initdb: [no-sync] }}
postgresql:
  listen: '{sql}'
  connect_address: '{sql}'
  bin_dir: {postgres}
  data_dir: {dir}/data{number}
  pgpass: {dir}/pgpass{number}
  parameters: {{ unix_socket_directories: {dir} }}
  authentication: {{ superuser: {{ username: postgres }}, replication: {{ username: replicator }} }}
"
        );
        let file = format!("{dir}/node{number}.yml");
        fs::write(&file, config).unwrap();
        let mut command = lab::operator("setpriv");
        command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups", "patroni", &file]);
        command.env_clear().env("PATH", "/usr/bin:/bin").current_dir(dir.to_string());
        Node(command.spawn().unwrap())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        signal("-TERM", self.0.id());
        self.0.wait().unwrap();
    }
}

/// Returns the directory of PostgreSQL's binaries, or skips the test if a package is missing.
fn postgres_binaries() -> Option<PathBuf> {
    let version = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten().next();
    if version.is_none() || !Path::new("/usr/bin/patroni").exists() {
        lab::skip("install the packages patroni, python3-etcd, python3-idna and postgresql");
        return None;
    }
    Some(version?.path().join("bin"))
}

/// Issues Patroni's certificate, and returns the directory that has it in `etcd`.
fn issue(workspace: &Workspace, flags: &[&str]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let out = format!("-out={}/etcd", dir.path().display());
    workspace.run(&[&["cert", "issue", "patroni", &out], flags].concat()).expect_exit(0);
    workspace.shell(&format!("chown -R postgres: {}", dir.path().display()));
    dir
}

/// Reads the leader key through the JSON gateway, without a password or an `Accept` header.
fn read_without_password(dir: &Path) -> String {
    let mut curl = lab::operator("curl");
    curl.args(["-s", "--noproxy", "*", "-H", "Accept:", "--cacert", "ca.crt"]);
    curl.args(["--cert", "tls.crt", "--key", "tls.key", "https://10.77.0.11:2379/v3/kv/range"]);
    curl.args(["-d", r#"{"key": "L3NlcnZpY2UvZGIvbGVhZGVy"}"#]).current_dir(dir.join("etcd"));
    String::from_utf8(curl.output().unwrap().stdout).unwrap()
}

/// Waits until the value of one of Patroni's keys contains `text`.
fn wait_for(workspace: &Workspace, key: &str, text: &str) {
    let (key, deadline) = (format!("/service/db/{key}"), Instant::now() + Duration::from_secs(120));
    while !workspace.run(&["etcdctl", "get", &key, "--print-value-only"]).out.contains(text) {
        assert!(Instant::now() < deadline, "{key} never contained {text}");
        std::thread::sleep(Duration::from_secs(2));
    }
}

/// Returns the leader key with its revisions and its lease, which change with every election.
fn leader_key(workspace: &Workspace) -> Value {
    let run = workspace.run(&["etcdctl", "get", "/service/db/leader", "-w", "json"]).expect_exit(0);
    serde_json::from_str::<Value>(&run.out).unwrap()["kvs"][0].clone()
}

#[test]
#[ignore = "needs the lab"]
fn patroni_keeps_its_leader_through_a_rolling_upgrade() {
    let Some(postgres) = postgres_binaries() else { return };
    lab::reset();
    let workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    let dir = issue(&workspace, &[]);

    let leader = Node::start(dir.path(), &postgres, 1, "");
    wait_for(&workspace, "leader", "node1");
    let _replica = Node::start(dir.path(), &postgres, 2, "");
    wait_for(&workspace, "members/node2", r#""state":"running""#);
    let postmaster = || fs::read_to_string(dir.path().join("data1/postmaster.pid")).unwrap();
    let before = (leader_key(&workspace), postmaster());

    workspace.edit(VERSION, "3.7.4");
    workspace.run(&APPLY).expect_exit(0);
    let status = workspace.run(&["etcdctl", "endpoint", "status"]).expect_exit(0).out;
    assert_eq!(status.matches(", 3.7.4,").count(), 3, "{status}");
    // The key outlives its TTL only if Patroni renews the lease on etcd 3.7.
    std::thread::sleep(TTL + Duration::from_secs(5));
    // A demotion restarts PostgreSQL.
    assert_eq!((leader_key(&workspace), postmaster()), before);

    drop(leader);
    wait_for(&workspace, "leader", "node2");
}

/// Follows "Connect a client of the JSON gateway" in `docs/connect-clients.md`.
#[test]
#[ignore = "needs the lab"]
fn patroni_authenticates_with_a_password() {
    let Some(postgres) = postgres_binaries() else { return };
    lab::reset();
    let mut workspace = Workspace::new();
    workspace.run(&APPLY).expect_exit(0);
    let etcdctl = |workspace: &Workspace, line: &str| {
        let words: Vec<&str> = ["etcdctl"].into_iter().chain(line.split(' ')).collect();
        workspace.run(&words).expect_exit(0);
    };
    for line in [
        "user add root:hunter2",
        "user grant-role root root",
        "user add patroni:swordfish",
        "role add patroni",
        "role grant-permission patroni --prefix=true readwrite /service/",
        "user grant-role patroni patroni",
        "auth enable",
    ] {
        etcdctl(&workspace, line);
    }
    workspace.set_env("QUORATE_ETCD_PASSWORD", "hunter2");
    let with_common_name = issue(&workspace, &[]);
    let answer = read_without_password(with_common_name.path());
    assert!(answer.contains("CommonName of client"), "{answer}");

    let dir = issue(&workspace, &["-no-common-name"]);
    let credentials = "  username: patroni\n  password: swordfish\n";
    let leader = Node::start(dir.path(), &postgres, 1, credentials);
    wait_for(&workspace, "leader", "node1");
    let _replica = Node::start(dir.path(), &postgres, 2, credentials);
    wait_for(&workspace, "members/node2", r#""state":"running""#);
    drop(leader);
    wait_for(&workspace, "leader", "node2");
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);

    // The warning of `cert issue` is true, and its advice is enough.
    let answer = read_without_password(dir.path());
    assert!(answer.contains("permission denied"), "{answer}");
    etcdctl(&workspace, "user add infra0 --no-password");
    etcdctl(&workspace, "user grant-role infra0 root");
    let answer = read_without_password(dir.path());
    assert!(answer.contains("kvs"), "{answer}");
}
