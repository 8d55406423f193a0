//! Checks upgrades from one version of etcd to the next while clients write.

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::snapshots::assert_prints;
use crate::traffic::Traffic;
use crate::workspace::{WITH_ETCD_3_4, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];

/// Applies a change under write load. Asserts that no write is lost and each member restarts once.
fn apply_rolling_change(workspace: &Workspace, client: &Client) {
    let addresses = HOSTS.map(|(_, _, address)| address);
    let id = client.assert_one_cluster(&addresses);
    let starts =
        || HOSTS.map(|(host, ..)| cluster::pod_starts(host) + cluster::service_starts(host));
    let before = starts();
    let traffic = Traffic::begin(client, &addresses);
    workspace.run(&APPLY).expect_exit(0);
    traffic.end(client).assert_no_disruption();
    assert_eq!(starts(), before.map(|count| count + 1));
    assert_eq!(client.assert_one_cluster(&addresses), id);
    client.assert_healthy();
    workspace.run(&PLAN).expect_exit(0);
}

/// Returns true if the version of every member starts with `start`.
fn runs_version(client: &Client, start: &str) -> bool {
    let status = client.run(HOSTS[0].2, &["endpoint", "status", "--cluster"]);
    cluster::combined_output(&status).matches(&format!(", {start}")).count() == HOSTS.len()
}

#[test]
#[ignore = "needs the lab"]
fn static_pods_are_upgraded_one_minor_at_a_time() {
    lab::reset();
    let workspace = Workspace::static_pods();
    workspace.edit("1.34.3", WITH_ETCD_3_4);
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    client.assert_healthy();
    assert!(runs_version(&client, "3.4."));

    let hops =
        [(WITH_ETCD_3_4, "1.33", "3.5."), ("1.33", "1.34", "3.6."), ("1.34", "1.37", "3.7.")];
    for (from, to, etcd) in hops {
        workspace.edit(&format!("\"{from}\""), &format!("\"{to}\""));
        apply_rolling_change(&workspace, &client);
        assert!(runs_version(&client, etcd));
        lab::power_cycle(&HOSTS.map(|(host, ..)| host));
        client.wait_until_healthy();
    }
    // kubelet is configured for its actual version, 1.34.3, and etcd as by kubeadm 1.37.
    let warned = workspace.run(&PLAN).expect_exit(0).err;
    assert!(warned.contains("Kubelet version differs from the configured version"), "{warned}");

    // Downgrade, which etcd supports since 3.6.
    workspace.edit("\"1.37\"", "\"1.34\"");
    apply_rolling_change(&workspace, &client);

    lab::power_cycle(&HOSTS.map(|(host, ..)| host));
    client.wait_until_healthy();
    client.assert_one_cluster(&HOSTS.map(|(_, _, address)| address));
    workspace.run(&PLAN).expect_exit(0);
}

/// A member promoted under an early etcd 3.5 patch release can revert to a learner after the
/// upgrade to 3.6.
#[test]
#[ignore = "needs the lab"]
fn members_promoted_under_an_old_patch_stay_voters() {
    lab::reset();
    let workspace = Workspace::services("3.5.16").single_member();
    workspace.run(&APPLY).expect_exit(0);
    let first = r#"infra0 = "10.77.0.11""#;
    workspace.edit(first, &format!(r#"{first}, infra1 = "10.77.0.12", infra2 = "10.77.0.13""#));
    workspace.run(&APPLY).expect_exit(0);

    workspace.edit("3.5.16", "3.6.17");
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(refused.err.contains("Intermediate etcd upgrade required"), "{}", refused.err);
    workspace.edit("3.6.17", "3.5.16");
    let client = Client::new();
    for (from, to) in [("3.5.16", "3.5.36"), ("3.5.36", "3.6.17")] {
        workspace.edit(from, to);
        apply_rolling_change(&workspace, &client);
        let members = cluster::combined_output(&client.run(HOSTS[0].2, &["member", "list"]));
        assert_eq!(members.matches(", false").count(), HOSTS.len(), "{members}");
    }
}

/// A member that crashes during a downgrade has only the Raft snapshots from before it.
#[test]
#[ignore = "needs the lab"]
fn member_that_missed_a_downgrade_is_rebuilt() {
    lab::reset();
    let workspace = Workspace::services("3.6.17");
    workspace.with_argument(r#"snapshot-count = "10""#);
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    (0..30).for_each(|_| assert!(client.run(HOSTS[0].2, &["put", "k", "v"]).status.success()));
    lab::on("h3", "mkdir /tmp/raft && cp -p /var/lib/etcd/member/snap/*.snap /tmp/raft");
    workspace.edit("3.6.17", "3.5.36");
    workspace.run(&APPLY).expect_exit(0);
    // The member still starts until etcd has ended the downgrade, some seconds later.
    lab::on(
        "h3",
        "for try in $(seq 30); do
           systemctl stop etcd
           rm /var/lib/etcd/member/snap/*.snap && cp -p /tmp/raft/* /var/lib/etcd/member/snap
           systemctl start etcd || break
           sleep 2
         done
         rm -r /tmp/raft",
    );

    let failed = workspace.run(&APPLY).expect_exit(3);
    assert_prints(&failed, "too new for its etcd");
    assert!(!failed.out.contains("No etcd member responds"), "{}", failed.out);
    let replace = r#"module.etcd.etcd_service.member["infra2"]"#;
    let status = workspace.run(&["status"]).expect_exit(3);
    assert_prints(&status, &format!("quorate apply -replace='{replace}'"));
    workspace.run(&[&APPLY[..], &[&format!("-replace={replace}")]].concat()).expect_exit(0);
    assert!(runs_version(&client, "3.5.36"));
    workspace.run(&PLAN).expect_exit(0);
}
