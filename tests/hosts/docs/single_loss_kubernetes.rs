//! With the defaults, the README's cluster survives the loss of the operator's computer, or of all
//! machines. With a bucket, it survives both. The rows build on each other.
//!
//! The module's name keeps `tests/run-lab` from running it beside another Kubernetes cluster.

use super::reader::assert_contains;
use super::shared_cluster::{Layout, SharedCluster};
use crate::s3_server::S3Server;
use crate::{judge, lab};

const NODES: [&str; 3] = ["cp0", "cp1", "cp2"];
const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// Changes a setting that restarts nothing. The apply backs up the Secret of the workload.
fn keep_snapshots(cluster: &SharedCluster, count: usize) {
    cluster.reader.configure("etcd", &format!("snapshots = {{ keep = {count} }}"));
    println!("{}", cluster.reader.run("quorate apply"));
}

/// Leaves nothing of the directory but what Git has, and deletes the local backups.
fn lose_the_computer(cluster: &SharedCluster) {
    cluster.reader.run(
        "git init -q; git add -A; git -c user.name=a -c user.email=a@b commit -qm a --allow-empty
         git clean -qxdf; rm -rf ~/.local/share/quorate; ! test -e quorate.state.json",
    );
}

fn api_servers() -> [String; 3] {
    HOSTS.map(|host| lab::on(host, "pidof etcd kube-apiserver kubelet"))
}

fn assert_works(cluster: &SharedCluster) {
    cluster.reader.assert_converged(&NODES);
    judge::assert_new_pod_works();
    judge::assert_tenant_cannot_become_root();
}

fn computer_is_lost(cluster: &mut SharedCluster) {
    keep_snapshots(cluster, 8);
    lose_the_computer(cluster);
    assert_contains(&cluster.reader.run_expecting("quorate plan", 1), "quorate state recover");
    let output = cluster.reader.run("quorate init; quorate state recover");
    println!("{output}");
    assert_contains(&output, "comes from cp0, cp1, cp2");
    assert_contains(&output, "Saved an encrypted backup of etcd on this computer");
    assert_works(cluster);
}

fn machines_are_lost(cluster: &mut SharedCluster) {
    judge::kubectl("label nodes --all --overwrite disk=ssd");
    keep_snapshots(cluster, 9);
    cluster.reinstall(&HOSTS);
    println!("{}", cluster.reader.run("quorate restore latest"));
    assert_eq!(judge::kubectl("get nodes -l disk=ssd -o name").lines().count(), 3);
    assert_works(cluster);
}

fn both_are_lost(cluster: &mut SharedCluster) {
    let server = S3Server::start("ACCESS_KEY", "SECRET_KEY");
    server.request(&["-X", "PUT"], "backups").unwrap();
    cluster.reader.configure(
        "etcd",
        r#"snapshots = { s3 = { bucket = "backups", prefix = "prod", endpoint = "http://10.77.0.1:8333" } }
           snapshot_s3_credentials = { access_key = "ACCESS_KEY", secret_key = "SECRET_KEY" }"#,
    );
    cluster.reader.run("export AWS_ACCESS_KEY_ID=ACCESS_KEY AWS_SECRET_ACCESS_KEY=SECRET_KEY");
    println!("{}", cluster.reader.run("quorate apply"));
    lose_the_computer(cluster);
    cluster.reinstall(&HOSTS);
    let output = cluster.reader.run("quorate init; quorate restore latest");
    println!("{output}");
    assert_contains(&output, "comes from s3://backups/prod/state");
    assert_works(cluster);

    // The bucket ends with this row.
    cluster.reader.configure("etcd", "snapshot_s3_credentials = null");
    keep_snapshots(cluster, 7);
}

fn identity_is_lost_too(cluster: &mut SharedCluster) {
    let before = api_servers();
    lose_the_computer(cluster);
    cluster.reader.run("rm ~/.config/quorate/identity.txt");
    let output = cluster.reader.follow("disaster-recovery.md#if-the-identity-is-lost-too");
    println!("{output}");
    assert_contains(&output, "the current keys of Kubernetes");
    assert_contains(&output, "certificate_authorities = ");
    println!("{}", cluster.reader.run("quorate apply"));
    assert_eq!(api_servers(), before);
    assert_works(cluster);
}

#[test]
#[ignore = "needs the lab"]
fn no_single_loss_costs_the_cluster() {
    SharedCluster::run_rows(
        &Layout::readme(),
        &[
            ("computer", computer_is_lost),
            ("machines", machines_are_lost),
            ("both", both_are_lost),
            ("identity", identity_is_lost_too),
        ],
    );
}
