//! Scheduled snapshots, backups in a bucket, and the restores from them.

use super::everyday::THREE;
use super::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::lab;
use crate::s3_server::S3Server;

#[test]
#[ignore = "needs the lab"]
fn snapshots_are_scheduled_verified_and_restored() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    reader.follow_and_apply("backup-and-restore.md#schedule-snapshots");
    assert_contains(&lab::on("h1", "systemctl cat etcd-snapshot.timer"), "02:00:00");
    reader.follow("backup-and-restore.md#copy-backups-with-a-command");
    reader.follow("backup-and-restore.md#take-a-snapshot-now");
    reader.run("test -s ~/etcd.db");
    assert_contains(&reader.follow("backup-and-restore.md#list-and-verify-snapshots"), "1 key");

    // The page restores a snapshot with this name.
    lab::on("h1", "cd /var/backups/etcd && mv $(ls *.db | tail -n 1) etcd-20261220T020000Z.db");
    reader.run("quorate etcdctl del first && quorate etcdctl put later written");
    reader.follow("backup-and-restore.md#restore-a-snapshot");
    reader.assert_converged(&THREE);
    assert_eq!(reader.value("later"), "");
}

#[test]
#[ignore = "needs the lab"]
fn cluster_is_rebuilt_from_a_bucket() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    let server = S3Server::start("ACCESS_KEY", "SECRET_KEY");
    server.request(&["-X", "PUT"], "backups").unwrap();
    let listed = reader.follow("backup-and-restore.md#store-backups-in-s3");
    assert_contains(&listed, "s3://backups/etcd/prod/etcd-");
    reader.run("quorate validate && quorate etcdctl put later written");

    reader.reinstall(&["h1", "h2", "h3"]);
    reader.move_to_new_machine();
    reader.run("! git grep SECRET_KEY");
    let section = "disaster-recovery.md#rebuild-the-cluster-from-a-backup";
    let output: String = (0..4).map(|_| reader.step(section)).collect();
    assert_contains(&output, "Restore module.etcd from s3://backups/etcd/prod/etcd-");
    reader.assert_converged(&THREE);
    assert_eq!(reader.value("later"), "");

    // The section ends with an object that the user has downloaded.
    let name = server.names().remove(0);
    let object = server.request(&[], &format!("backups/etcd/prod/{name}")).unwrap();
    std::fs::write(reader.terminal.dir().join(name), object).unwrap();
    reader.run("quorate etcdctl del first");
    reader.follow(section);
    reader.assert_converged(&THREE);
}
