//! The repairs by hand of a cluster that has no configuration and no state.

use crate::docs::reader::{Hosts, MEMBERS, Reader, assert_contains, script};
use crate::lab;

/// Waits until `status HOST` prints `text`, and returns its output.
fn status_with(reader: &Reader, address: &str, text: &str) -> String {
    let status = reader.substitute(&format!("quorate status ops@{address}"));
    let mut output = String::new();
    for _ in 0..30 {
        (_, output) = reader.terminal.run(&status);
        if output.contains(text) {
            break;
        }
    }
    println!("{output}");
    assert_contains(&output, text);
    output
}

fn assert_diagnosed(reader: &Reader, address: &str, cause: &str) {
    let output = status_with(reader, address, cause);
    assert_contains(&output, "docs/adopt.md#repair-a-cluster-before-you-adopt-it");
    for command in ["quorate plan", "quorate apply", "quorate restore"] {
        assert!(!output.contains(command), "{command} needs a configuration");
    }
}

/// Adopts the cluster, without the configuration and the state from an earlier incident.
fn assert_adoptable(reader: &mut Reader, members: &[&str]) {
    status_with(reader, MEMBERS[0], &format!(": {0} of {0} voting", members.len()));
    reader.run("cd && rm -rf prod");
    reader.follow("adopt.md#import-the-cluster");
    reader.assert_converged(members);
}

#[test]
#[ignore = "needs the lab"]
fn broken_cluster_is_repaired_by_hand_and_adopted() {
    let mut reader = Reader::new(Hosts::Bare, &MEMBERS[..3]);
    script("layout", &["package"]);
    let put = "cd /etc/etcd && etcdctl --endpoints=https://127.0.0.1:2379 --cacert=ca.pem \
               --cert=member.pem --key=member-key.pem put first written";
    assert!((0..10).any(|_| lab::succeeds_on("h1", put)), "the cluster does not serve");

    // Only h1 has the CA key. The restart closes the connections from before the expiry.
    let openssl = "cd /etc/etcd && openssl x509 -copy_extensions copy";
    let csr = lab::on("h2", &format!("{openssl} -x509toreq -in member.pem -key member-key.pem"));
    let sign = "-req -CA ca.pem -CAkey ca-key.pem -days -1";
    let expired = lab::on("h1", &format!("echo '{csr}' | ({openssl} {sign})"));
    lab::on("h2", &format!("echo '{expired}' >/etc/etcd/member.pem"));
    lab::on("h2", "systemctl stop etcd");
    assert_diagnosed(&reader, MEMBERS[1], "no running etcd was found");
    lab::on("h2", "systemctl start --no-block etcd");
    assert_diagnosed(&reader, MEMBERS[0], "To check etcd2, run: quorate status ops@");
    assert_diagnosed(&reader, MEMBERS[1], "Certificates have expired");
    reader.follow("adopt.md#repair-a-cluster-before-you-adopt-it");
    reader.follow("adopt.md#renew-expired-certificates-by-hand");
    assert_adoptable(&mut reader, &["etcd1", "etcd2", "etcd3"]);

    lab::lab(&["off", "h3"]);
    assert_diagnosed(&reader, MEMBERS[0], "2 of 3 voting members healthy");
    reader.follow("adopt.md#remove-a-member-by-hand");
    assert_adoptable(&mut reader, &["etcd1", "etcd2"]);

    lab::lab(&["off", "h2"]);
    assert_diagnosed(&reader, MEMBERS[0], "To regain quorum, bring back 1 of: etcd2");
    reader.follow("adopt.md#restart-from-one-survivor");
    lab::on("h1", "! grep -a FORCE_NEW /etc/default/etcd /proc/$(pidof etcd)/environ");
    assert_adoptable(&mut reader, &["etcd1"]);
    // Debian's etcd 3.4 cannot bump the revision.
    let etcdutl = format!("-etcdutl={}/3.5.36/etcdutl", lab::env("LAB_ETCD"));
    reader.run(&format!("quorate snapshot save ~/s.db && quorate restore ~/s.db {etcdutl}"));
    reader.assert_converged(&["etcd1"]);
}
