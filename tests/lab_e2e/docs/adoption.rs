//! The adoption of a cluster that was installed from Debian's package.

use super::everyday::{assert_version, invocations};
use super::reader::{Hosts, MEMBERS, Reader, script};
use crate::lab;

const ADOPTED: [&str; 3] = ["etcd1", "etcd2", "etcd3"];

#[test]
#[ignore = "needs the lab"]
fn package_cluster_is_adopted_managed_and_released() {
    let mut reader = Reader::new(Hosts::Bare, &MEMBERS[..3]);
    script("layout", &["package"]);
    reader.forbid_root_login();
    let put = "cd /etc/etcd && etcdctl --endpoints=https://127.0.0.1:2379 --cacert=ca.pem \
               --cert=member.pem --key=member-key.pem put first written";
    assert!((0..10).any(|_| lab::succeeds_on("h1", put)), "the cluster does not serve");

    let before = invocations();
    reader.follow("adopt.md#import-the-cluster");
    assert_eq!(invocations(), before);
    reader.continue_in_fresh_clone();
    reader.assert_converged(&ADOPTED);
    reader.follow_and_apply("adopt.md#let-quorate-manage-the-member-configuration");
    reader.follow_and_apply("etcd-releases.md#switch-from-a-package-or-unmanaged-binaries");
    assert_version(&reader, "3.5.36");
    reader.assert_converged(&ADOPTED);

    let before = invocations();
    reader.follow("adopt.md#stop-managing-a-cluster");
    assert_eq!((reader.run("quorate state list").trim(), invocations()), ("", before));
}
