//! Apply is safe for the cluster as it is now: after it has changed since the plan, while keys
//! change, and when data is missing.

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::{Workspace, signal};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
/// Makes `/var/lib/etcd` a separate file system, without which the host still boots.
const MOUNT: &str = "mkdir -p /srv/disk /var/lib/etcd && \
    echo '/srv/disk /var/lib/etcd none bind,nofail 0 0' >> /etc/fstab && \
    systemctl daemon-reload && mount /var/lib/etcd";

fn partition(state: &str) {
    for [a, b] in [["h1", "h2"], ["h1", "h3"], ["h2", "h3"]] {
        lab::lab(&["part", a, b, state]);
    }
}

fn put_keys(client: &Client) {
    for key in 0..5 {
        assert!(client.run(HOSTS[0].2, &["put", &format!("key{key}"), "x"]).status.success());
    }
}

fn has_keys(client: &Client) -> bool {
    client.keys("key").iter().filter(|key| !key.is_empty()).count() == 5
}

/// Writes to a member's log without a certificate: etcd logs the server name of a failed handshake.
fn inject_log_line(host: &str, address: &str, text: &str) {
    let mut openssl = lab::operator("openssl");
    openssl.args(["s_client", "-connect", &format!("{address}:2379"), "-servername", text]);
    openssl.output().unwrap();
    let is_logged = format!("journalctl -u etcd | grep -qF \"{text}\"");
    lab::on(host, &format!("timeout 10 sh -c 'until {is_logged}; do sleep 0.1; done'"));
}

/// Applies a configuration that must fail, and checks that clients notice nothing.
fn assert_fails_harmlessly(workspace: &Workspace, client: &Client, cause: &str) {
    let failed = workspace.run(&APPLY).expect_exit(3);
    assert!(failed.err.contains(cause), "{}", failed.err);
    client.assert_healthy();
}

/// Interrupts the first apply, which starts no new change, and completes it.
fn check_interrupt_cancels_the_wait_for_kubelet(workspace: &Workspace) {
    let kubelet = Some("  infra0: wait until kubelet is healthy");
    let run = workspace.run_until(&APPLY, kubelet, |pid| signal("-INT", pid)).expect_exit(4);
    let members = run.created().iter().filter(|made| made.contains("etcd_static_pod")).count();
    assert_eq!(members, 0, "changes started after the interrupt:\n{}", run.out);
    workspace.assert_state_tracks(&run);
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
}

/// One host cannot pull the new image, which is detected before any member restarts. The upgrade is
/// then reverted.
fn check_missing_image_stops_no_member(workspace: &Workspace, client: &Client) {
    let images = "ctr -n k8s.io images list -q | grep etcd:3.7 | xargs ctr -n k8s.io images remove";
    lab::on("h1", images);
    let traffic = Traffic::begin(client, &HOSTS.map(|(_, _, address)| address));
    workspace.edit("\"1.34.3\"", "\"1.37\"");
    assert_fails_harmlessly(workspace, client, "Host cannot start a pod");
    workspace.edit("\"1.37\"", "\"1.34.3\"");
    workspace.run(&APPLY).expect_exit(0);
    traffic.end(client).assert_no_disruption();
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn stale_plan_and_missing_mount_do_not_replace_data() {
    lab::reset();
    let workspace = Workspace::new();
    lab::on("h3", MOUNT);
    let waits = Some("wait until all 3 members");
    let is_applying = |pid| signal("-INT", pid);
    workspace.run(&["plan", "-out=first"]).expect_exit(0);
    partition("on");
    assert_ne!(workspace.run_until(&["apply", "first"], waits, is_applying).code, Some(0));
    workspace.with_argument("snapshot-count = \"5000\"");
    let plan = workspace.run(&["plan", "-out=second"]).expect_exit(0);
    assert!(plan.out.contains("never had quorum"), "{}", plan.out);

    partition("off");
    let client = Client::new();
    client.wait_until_healthy();
    put_keys(&client);
    let refused = workspace.run(&["apply", "second"]).expect_exit(3);
    assert!(refused.err.contains("The cluster has formed since"), "{}", refused.err);
    workspace.run(&APPLY).expect_exit(0);
    assert!(has_keys(&client));

    // Text that a client gets into the log must not make a stopped member look empty.
    inject_log_line("h2", HOSTS[1].2, "x C | has already been bootstrapped");
    lab::on("h2", "systemctl stop etcd");
    let plan = workspace.run(&["plan"]).expect_exit(0);
    assert!(!plan.out.contains("remove infra1"), "{}", plan.out);
    workspace.run(&APPLY).expect_exit(0);

    // The disk fails to mount. Neither systemd nor Quorate starts the member without it.
    lab::on("h3", "systemctl stop etcd && umount /var/lib/etcd && mv /srv/disk /srv/away");
    lab::on("h3", "touch /srv/disk; systemctl start etcd; true");
    assert!(!cluster::runs("h3"));
    let refused = workspace.run(&APPLY).expect_exit(3);
    assert!(refused.err.contains("Data mount is missing"), "{}", refused.err);
    assert!(lab::succeeds_on("h3", "test ! -e /var/lib/etcd/member"));
    lab::on("h3", "rm /srv/disk && mv /srv/away /srv/disk && mount /var/lib/etcd");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    for (host, ..) in HOSTS {
        lab::on(
            host,
            "systemctl stop etcd; rm -r /var/lib/etcd/member; systemctl start etcd; true",
        );
        assert!(!cluster::runs(host));
    }
    let refused = workspace.run(&APPLY).expect_exit(3);
    assert!(refused.err.contains("The data of all members is missing"), "{}", refused.err);

    // A mount point cannot be removed, so it is emptied.
    lab::on("h3", "mkdir /var/lib/etcd/member-old");
    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    assert_eq!(lab::on("h3", "ls -A /srv/disk"), "");
}

#[test]
#[ignore = "needs the lab"]
fn static_pods_survive_failed_changes_and_do_not_bootstrap_when_empty() {
    lab::reset();
    let workspace = Workspace::static_pods();
    workspace.edit("\"1.34.3\"\n", "\"1.34.3\"\n  sans = [\"peer.test\"]\n");
    workspace.with_argument("peer-cert-allowed-hostname = \"peer.test\"");
    check_interrupt_cancels_the_wait_for_kubelet(&workspace);
    let client = Client::new();
    check_missing_image_stops_no_member(&workspace, &client);

    // Peers reject a certificate without that name.
    let peer_certificates =
        || HOSTS.map(|(host, ..)| cluster::read(host, "/etc/kubernetes/pki/etcd/peer.crt"));
    let before = peer_certificates();
    workspace.edit("[\"peer.test\"]", "[\"other.test\"]");
    assert_fails_harmlessly(&workspace, &client, "rolled back");
    assert_eq!(peer_certificates(), before);
    workspace.edit("[\"other.test\"]", "[\"peer.test\"]");

    // The kubelet does not start without the member's file system.
    let broken = "/srv/none /var/lib/etcd none bind,nofail 0 0";
    lab::on(
        "h3",
        &format!("touch /srv/none; echo {broken} >> /etc/fstab; systemctl daemon-reload"),
    );
    assert!(!lab::succeeds_on("h3", "systemctl stop kubelet; systemctl start kubelet"));
    lab::on("h3", "sed -i /srv.none/d /etc/fstab; systemctl daemon-reload");

    for (host, ..) in HOSTS {
        lab::on(host, "systemctl stop kubelet; kill -9 $(pidof etcd); rm -r /var/lib/etcd/member");
    }
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, "systemctl start kubelet")));
    let has_tried =
        "for _ in $(seq 60); do test -d /var/lib/etcd/member && exit; sleep 1; done; false";
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, has_tried)));
    let refused = workspace.run(&APPLY).expect_exit(3);
    assert!(refused.err.contains("The data of all members is missing"), "{}", refused.err);
    assert!(!client.run(HOSTS[0].2, &["--command-timeout=2s", "get", "key"]).status.success());
}
