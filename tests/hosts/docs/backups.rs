//! Scheduled snapshots, backups in a bucket, and the restores from them.

use super::everyday::{THREE, assert_version};
use super::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::lab;
use crate::s3_server::S3Server;

#[test]
#[ignore = "needs the lab"]
fn snapshots_are_scheduled_verified_and_restored() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    reader.follow_and_apply("backup-and-restore.md#schedule-snapshots");
    assert_contains(&lab::on("h1", "systemctl cat etcd-snapshot.timer"), "02:00:00");
    reader.follow("backup-and-restore.md#run-the-snapshot-job-by-hand");
    reader.follow("backup-and-restore.md#take-a-snapshot-now");
    reader.run("test -s ~/etcd.db");
    assert_contains(&reader.follow("backup-and-restore.md#list-and-verify-snapshots"), "Proven");

    // The page restores a snapshot with this name.
    lab::on("h1", "cd /var/backups/etcd && mv $(ls *.db | tail -n 1) etcd-20261220T020000Z.db");
    reader.run("quorate etcdctl del first && quorate etcdctl put later written");
    reader.follow("backup-and-restore.md#restore-a-snapshot");
    reader.assert_converged(&THREE);
    assert_eq!(reader.value("later"), "");

    // The entry that has bumped the revision is no key.
    reader.run("quorate snapshot save ~/restored.db");
    assert_contains(&reader.run("quorate snapshot verify ~/restored.db"), ", 1 keys.");

    // A snapshot job that fails is an error of its own.
    reader.configure("etcd", "snapshots = { copy = \"test -e /etc/target-is-up\" }");
    let output = reader.run_expecting("quorate restore ~/etcd.db", 3);
    assert_contains(&output, "The restore is complete");
    ["h1", "h2", "h3"].into_iter().for_each(|host| drop(lab::on(host, "touch /etc/target-is-up")));
    reader.run("quorate apply");

    lab::lab(&["off", "h3"]);
    reader.run("quorate etcdctl -member=infra0 del first");
    reader.run_expecting("quorate restore ~/etcd.db", 3);
    assert_contains(&reader.run("quorate etcdctl -member=infra1 get first"), "written");
    lab::lab(&["boot", "h3"]);
    lab::lab(&["ready", "h3"]);
    reader.run("quorate apply");
    reader.assert_converged(&THREE);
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
    let output: String = (0..3).map(|_| reader.step(section)).collect();
    let output = Vec::from_iter(output.split_whitespace()).join(" ");
    assert_contains(&output, "comes from s3://backups/etcd/prod/state.");
    assert!(!output.contains("etcd gets a new CA"), "{output}");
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

    // Without the signing key, no copy of the state is verified.
    reader.run("rm *.age quorate.signing-key");
    reader.run("install -D -m 600 -t ~/.config/quorate ~/backup/identity.txt");
    reader.reinstall(&["h1", "h2", "h3"]);
    reader.move_to_new_machine();
    let output: String = (0..3).map(|_| reader.step(section)).collect();
    reader.leave(section);
    assert_contains(&output, "Restoring without a state");
    assert_contains(&output, "etcd gets a new CA");
    reader.assert_converged(&THREE);
}

#[test]
#[ignore = "needs the lab"]
fn upgrade_is_rolled_back_with_a_snapshot() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    reader.follow("backup-and-restore.md#take-a-snapshot-now");
    (0..2).for_each(|_| drop(reader.step("etcd.md#upgrade-etcd")));
    let refused = reader.run_expecting("quorate restore ~/etcd.db", 1);
    assert_contains(&refused, "etcd_version = \"3.6.17\"");
    reader.follow("etcd.md#upgrade-etcd");
    let output = reader.follow("etcd.md#roll-back-an-upgrade-with-a-snapshot");
    assert_contains(&output, "This rolls etcd back from 3.7.4 to 3.6.17.");
    assert_version(&reader, "3.6.17");
    reader.assert_converged(&THREE);
}
