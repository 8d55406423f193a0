//! Recovers what a database still has, by Quorate's advice, in a cluster without any backup.

use std::fs;

use crate::cluster::{self, Client};
use crate::guides::APPLY;
use crate::lab::{self, HOSTS};
use crate::workspace::{Run, Workspace};

const DATABASE: &str = "/var/lib/etcd/member/snap/db";

fn only_member(inputs: &str) -> (Workspace, Client) {
    lab::reset();
    let workspace = Workspace::single_service(inputs);
    workspace.run(&APPLY).expect_exit(0);
    (workspace, Client::new())
}

fn put(client: &Client, prefix: &str, count: usize, value: &str) {
    for number in 0..count {
        let key = format!("{prefix}{number:03}");
        assert!(client.run(HOSTS[0].2, &["put", &key, value]).status.success());
    }
}

fn stop_member() {
    lab::on("h1", "systemctl stop etcd");
    cluster::wait_for_exit("h1");
}

/// Returns the word of an error that starts with `start`.
fn advised(run: &Run, start: &str) -> String {
    println!("{}", run.err);
    let word = run.err.split_whitespace().find(|word| word.starts_with(start)).unwrap();
    word.trim_end_matches(['.', ',', '`']).to_owned()
}

fn exported_keys(workspace: &Workspace) -> usize {
    fs::read_to_string(workspace.work().join("keys.export.txt")).unwrap().lines().count()
}

#[test]
#[ignore = "needs the lab"]
fn database_that_is_older_than_its_raft_snapshot_is_restored() {
    let (workspace, client) = only_member("extra_args = { snapshot-count = 10 }");
    put(&client, "early/", 20, "value");
    stop_member();
    lab::on("h1", &format!("cp -p {DATABASE} /root/db; systemctl start etcd"));
    client.wait_until_healthy();
    put(&client, "late/", 40, "value");
    stop_member();
    lab::on("h1", &format!("cp -p /root/db {DATABASE}; systemctl start etcd; sleep 3"));

    let status = workspace.run(&["status"]).expect_exit(3);
    assert!(status.err.contains("It is the only copy"), "{}", status.err);
    let restore = ["restore", "-confirm=module.etcd"];
    let unreadable = workspace.run(&restore).expect_exit(3);
    let excluded = workspace.run(&[&restore[..], &["-exclude-survivor=infra0"]].concat());
    let file = format!("infra0:{DATABASE}");
    for refusal in [unreadable, excluded] {
        assert_eq!(advised(&refusal, "infra0:"), file);
        assert_eq!(advised(&refusal, "21"), "21");
    }
    workspace.run(&[&restore[..], &[&file]].concat()).expect_exit(0);
    assert_eq!(client.keys("early/").iter().filter(|key| !key.is_empty()).count(), 20);
}

#[test]
#[ignore = "needs the lab"]
fn deleted_keys_and_a_database_with_a_zeroed_page_are_exported() {
    let (workspace, client) = only_member("");
    put(&client, "gone/", 5, "value");
    put(&client, "kept/", 60, &"v".repeat(500));
    assert!(client.run(HOSTS[0].2, &["del", "--prefix", "gone/"]).status.success());

    let export = |arguments: &[&str]| workspace.run(&[&["snapshot", "export"], arguments].concat());
    let no_backup = export(&["latest", "-prefix=gone/"]);
    assert!(no_backup.err.contains("quorate snapshot save"), "{}", no_backup.err);
    workspace.run(&["snapshot", "save", "now.db"]).expect_exit(0);
    let revision = advised(&export(&["now.db", "-prefix=gone/"]).expect_exit(1), "-revision=");
    export(&["now.db", "-prefix=gone/", &revision]).expect_exit(0);
    assert_eq!(exported_keys(&workspace), 5);
    workspace.shell("rm keys.export.txt");

    // A defragmentation leaves no second copy of a page.
    assert!(client.run(HOSTS[0].2, &["defrag"]).status.success());
    stop_member();
    let page = lab::on(
        "h1",
        &format!(
            "page=$(($(grep -abo kept/030 {DATABASE} | head -n 1 | cut -d : -f 1) / 4096))
             dd if=/dev/zero of={DATABASE} bs=4096 seek=$page count=1 conv=notrunc 2> /dev/null
             echo $page"
        ),
    );
    let damaged = export(&[&format!("infra0:{DATABASE}"), "-prefix=kept/"]).expect_exit(3);
    println!("{}", damaged.err);
    assert!(damaged.err.contains(&format!("Page {} led to", page.trim())));
    assert!((50..60).contains(&exported_keys(&workspace)));
}
