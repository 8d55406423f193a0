//! The procedures that encrypt Secrets, on the README's cluster.

use std::collections::BTreeSet;

use super::reader::assert_contains;
use super::shared_cluster::{Layout, SharedCluster};
use crate::{judge, lab};

const ROTATE: &str = "reconfigure-kubernetes.md#rotate-the-key";
const FILE: &str = "/etc/kubernetes/encryption/config.yaml";

fn declare(cluster: &SharedCluster, keys: &[&str]) {
    cluster.reader.configure("kubernetes", &format!("encryption_keys = {keys:?}"));
}

/// Runs a command that must fail, and returns its output on one line.
fn refusal(cluster: &SharedCluster, command: &str, status: i32) -> String {
    let output = cluster.reader.run_expecting(command, status);
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Kills an apply when it reports a step of a node.
fn kill_at(cluster: &SharedCluster, step: &str) {
    cluster.reader.run(&format!(
        ": > ~/killed.log; quorate apply -auto-approve -verbose >> ~/killed.log 2>&1 & pid=$!
         until sed -n '/kubeadm_node.*: Modifying/,$p' ~/killed.log | grep -F '{step}'; do
           kill -0 $pid || break; sleep 0.2
         done
         kill -9 $pid || {{ cat ~/killed.log; false; }}; wait $pid || true"
    ));
}

/// Asserts which keys the Secrets in etcd use.
fn assert_stored_with(cluster: &SharedCluster, expected: &[&str]) {
    let output = cluster.reader.run(
        "quorate etcdctl get --prefix /registry/secrets/ > ~/secrets
         grep -aoP '^k8s(:enc:secretbox:v1:\\w+)?' ~/secrets | cat",
    );
    let prefixes = output.lines().map(str::trim).filter(|line| line.starts_with("k8s"));
    let keys: BTreeSet<&str> =
        prefixes.map(|prefix| prefix.rsplit_once(':').map_or("identity", |(_, key)| key)).collect();
    assert_eq!(Vec::from_iter(keys), expected);
}

/// Rotates from `key1` to `key2`. Each step is first tried too early.
pub(super) fn rotate_key_with_kills(cluster: &mut SharedCluster) {
    declare(cluster, &["key2"]);
    assert_contains(&refusal(cluster, "quorate plan", 1), r#"["key1", "key2"]"#);
    judge::keeps_serving(|| {
        cluster.reader.step(ROTATE);
        kill_at(cluster, "could start again");
        kill_at(cluster, FILE);
        declare(cluster, &["key2", "key1"]);
        assert_contains(&refusal(cluster, "quorate plan", 1), "is not on all nodes yet");
        declare(cluster, &["key1", "key2"]);
        cluster.reader.step(ROTATE);

        cluster.reader.step(ROTATE);
        kill_at(cluster, "kube-apiserver is ready");
        assert_contains(&cluster.reader.step(ROTATE), "kubectl replace");
        old_key_is_found_behind_a_full_page(cluster);
        cluster.reader.step(ROTATE);

        cluster.reader.step(ROTATE);
        kill_at(cluster, "Kubernetes works");
        cluster.reader.step(ROTATE);
    });
    assert_stored_with(cluster, &["key2"]);
    for host in cluster.hosts() {
        assert!(!lab::succeeds_on(&host, &format!("grep -q key1 {FILE}")), "{host}");
    }
    cluster.reader.run("quorate plan -detailed-exitcode");
}

/// The first Secrets have the new key, and exceed the size of one response from etcd.
fn old_key_is_found_behind_a_full_page(cluster: &SharedCluster) {
    cluster.reader.run(
        "head -c 900000 /dev/zero > ~/large
         for n in 1 2 3 4 5; do kubectl create secret generic a$n --from-file=$HOME/large; done",
    );
    assert_stored_with(cluster, &["key1", "key2"]);
    declare(cluster, &["key2"]);
    let refused = refusal(cluster, "quorate plan", 1);
    assert_contains(&refused, "secretbox:key1 cannot be removed: secrets in etcd still use it");
    judge::kubectl("delete secret a1 a2 a3 a4 a5");
}

/// Replaces the secret of each key on one node, and keeps the names.
pub(super) fn replaced_key_is_named_and_put_back(cluster: &mut SharedCluster) {
    let host = &cluster.hosts()[0];
    let original = lab::on(host, &format!("sha256sum {FILE}"));
    lab::on(host, &format!("sed -i 's/secret: .*/secret: {}=/' {FILE}", "A".repeat(43)));
    for (command, status) in [("quorate status -detailed-exitcode", 2), ("quorate reboot", 1)] {
        assert_contains(&refusal(cluster, command, status), "lacks the key secretbox:key");
    }
    judge::keeps_serving(|| cluster.reader.run("quorate apply"));
    assert_eq!(lab::on(host, &format!("sha256sum {FILE}")), original);
    cluster.reader.run("quorate plan -detailed-exitcode");
}

fn turn_off(cluster: &mut SharedCluster) {
    declare(cluster, &["identity", "key1"]);
    cluster.reader.run("quorate apply; kubectl get secrets -A -o json | kubectl replace -f -");
    declare(cluster, &["identity"]);
    cluster.reader.run("quorate apply");
    assert_stored_with(cluster, &["identity"]);
}

fn turn_on(cluster: &mut SharedCluster) {
    judge::keeps_serving(|| cluster.reader.follow("reconfigure-kubernetes.md#turn-encryption-on"));
    assert_stored_with(cluster, &["key1"]);
}

#[test]
#[ignore = "needs the lab"]
fn encryption_is_turned_off_and_on() {
    SharedCluster::run_rows(&Layout::readme(), &[("turn off", turn_off), ("turn on", turn_on)]);
}
