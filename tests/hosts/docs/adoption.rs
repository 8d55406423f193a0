//! The adoption of a cluster that was installed from Debian's package.

use super::everyday::{assert_version, invocations, on_each};
use super::reader::{Hosts, MEMBERS, Reader, script};
use crate::lab;

const ADOPTED: [&str; 3] = ["etcd1", "etcd2", "etcd3"];

#[test]
#[ignore = "needs the lab"]
fn package_cluster_is_adopted_managed_and_released() {
    let mut reader = Reader::new(Hosts::Bare, &MEMBERS[..3]);
    script("layout", &["package"]);
    let put = "cd /etc/etcd && etcdctl --endpoints=https://127.0.0.1:2379 --cacert=ca.pem \
               --cert=member.pem --key=member-key.pem put first written";
    assert!((0..10).any(|_| lab::succeeds_on("h1", put)), "the cluster does not serve");

    on_each(
        "sed -i '/^.Service/a Nice=5\\nIOSchedulingClass=idle' /lib/systemd/system/etcd.service
         echo GOMEMLIMIT=900MiB >>/etc/default/etcd; systemctl daemon-reload",
    );
    let before = invocations();
    reader.follow("adopt.md#import-the-cluster");
    assert_eq!(invocations(), before);
    reader.continue_in_fresh_clone();
    reader.assert_converged(&ADOPTED);
    reader.follow_and_apply("adopt.md#let-quorate-manage-the-member-configuration");
    reader.follow_and_apply("software.md#switch-from-a-package-or-unmanaged-binaries");
    let kept =
        "p=$(pidof etcd); echo $(ps -o ni= $p; ionice -p $p; grep -ao 900MiB /proc/$p/environ)";
    assert_eq!(on_each(kept), ["5 idle 900MiB"; 3]);
    assert_version(&reader, "3.5.36");
    reader.assert_converged(&ADOPTED);

    let before = invocations();
    reader.follow("destroy.md#stop-managing-without-a-plan");
    assert_eq!((reader.run("quorate state list").trim(), invocations()), ("", before));
}
