//! Clusters as other people run them: with authentication, DNS names, a separate peer network,
//! other ports or a permanent learner.

use std::path::Path;
use std::process::Command;

use crate::cluster::{self, Client, combined_output, host_fingerprints};
use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::traffic::{Report, Traffic};
use crate::workspace::{Workspace, release};

const HOSTS: [&str; 4] = ["h1", "h2", "h3", "h4"];
/// The members' addresses once the fourth host has replaced the third.
const ADDRESSES: [&str; 3] = ["10.77.0.11", "10.77.0.12", "10.77.0.14"];
const RESTORE: [&str; 3] = ["restore", "-confirm=module.etcd", "etcd.db"];

/// Resets the hosts and connects them to the peer network.
fn reset() {
    lab::lab(&[&["reset"], &HOSTS[..]].concat());
    HOSTS.iter().for_each(|host| drop(lab::lab(&["peernet", host])));
}

/// Returns the attributes of the member on a host, with DNS names and a separate peer network.
fn long_form(host: usize) -> String {
    format!(
        r#"address = "10.77.0.1{host}", peer_address = "10.77.1.1{host}", dns_name = "h{host}", peer_dns_name = "h{host}.peer.test""#
    )
}

/// A cluster that was installed from the distribution's package.
struct LayoutCluster {
    workspace: Workspace,
    client: Client,
}

impl LayoutCluster {
    fn install(layout: &str) -> LayoutCluster {
        reset();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/layout");
        let output = Command::new(script).arg(layout).output().unwrap();
        assert!(output.status.success(), "{}", combined_output(&output));
        let files = ["ca", "member", "member-key"].map(|name| format!("/etc/etcd/{name}.pem"));
        let cluster =
            LayoutCluster { workspace: Workspace::empty(), client: Client::with("h1", files) };
        // This machine cannot resolve the names that the members advertise.
        cluster.client.wait_for_endpoints("--endpoints=10.77.0.12:2379,10.77.0.13:2379");
        cluster
    }

    fn etcdctl(&self, command: &str) -> String {
        let args = Vec::from_iter(command.split(' ').chain(["--command-timeout=30s"]));
        let output = self.client.run(ADDRESSES[0], &args);
        assert!(output.status.success(), "{command}: {}", combined_output(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Gives the certificate of each member the role root.
    fn enable_authentication(&self) {
        for user in ["root", "etcd1", "etcd2", "etcd3", "etcd4"] {
            self.etcdctl(&format!("user add {user}:secret"));
            self.etcdctl(&format!("user grant-role {user} root"));
        }
        self.etcdctl("auth enable");
    }

    /// Runs `work` under write load, and asserts that no acknowledged write is lost.
    fn under_load(&self, addresses: &[&str], work: impl FnOnce()) -> Report {
        let traffic = Traffic::begin_with_grpc(&self.client, addresses);
        work();
        let report = traffic.end(&self.client);
        report.assert_no_disruption();
        report
    }

    fn apply(&self) {
        self.workspace.run(&APPLY).expect_exit(0);
        self.workspace.run(&PLAN).expect_exit(0);
    }

    fn adopt(&self) {
        let (workspace, before) = (&self.workspace, host_fingerprints());
        workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
        let key = cluster::read("h1", "/etc/etcd/ca-key.pem");
        std::fs::write(workspace.work().join("key.vars.hcl"), format!("ca_key = {key:?}\n"))
            .unwrap();
        workspace.run(&[&APPLY[..], &["-var-file=key.vars.hcl"]].concat()).expect_exit(0);
        assert_eq!(host_fingerprints(), before);
        workspace.shell(r#"rm imports.hcl key.vars.hcl; sed -i '/^    "etcd[123]",$/d' main.hcl"#);
        self.apply();
    }

    /// Replaces etcd3 with a member on the fourth host.
    fn replace(&self, entry: &str) {
        self.workspace
            .shell(r#"sed -i '/^    etcd3 *= {$/,/^    }$/d; /^    etcd3 *= /d' main.hcl"#);
        self.workspace.edit("  members = {\n", &format!("  members = {{\n    etcd4 = {entry}\n"));
        self.apply();
        self.client.assert_one_cluster(&ADDRESSES);
    }

    fn upgrade(&self) {
        self.workspace.edit("  data_dir ", &format!("{}\n  data_dir ", release("3.5.36")));
        self.apply();
        assert_eq!(
            self.etcdctl("endpoint status --endpoints=10.77.0.12:2379,10.77.0.14:2379")
                .matches("3.5.36")
                .count(),
            3
        );
    }

    fn save(&self) {
        self.etcdctl("put saved x");
        self.workspace.run(&["snapshot", "save", "etcd.db"]).expect_exit(0);
        self.workspace.run(&["snapshot", "verify", "etcd.db"]).expect_exit(0);
        self.etcdctl("put saved later");
    }

    fn restore(&self) {
        self.workspace.run(&RESTORE).expect_exit(0);
        assert_eq!(self.etcdctl("get saved"), "saved\nx\n");
        self.client.assert_one_cluster(&ADDRESSES);
    }

    fn reboot(&self) {
        let boot_ids = || {
            ["h1", "h2", "h4"].map(|host| cluster::read(host, "/proc/sys/kernel/random/boot_id"))
        };
        let before = boot_ids();
        let report = self.under_load(&ADDRESSES, || {
            self.workspace.run(&["reboot", "-auto-approve"]).expect_exit(0);
        });
        println!("longest write gap during the reboot: {:?}", report.longest_gap);
        assert!(report.longest_gap.as_secs() < 1, "{report:?}");
        assert!(before.iter().zip(boot_ids()).all(|(old, new)| *old != new));
    }
}

/// Asserts that `status` shows a healthy cluster, in which infra3 is or is not a learner.
fn assert_role(workspace: &Workspace, is_learner: bool) {
    let status = workspace.run(&["status"]).expect_exit(0).out;
    let row = status.lines().find(|line| line.trim_start().starts_with("infra3")).unwrap();
    assert!(row.contains(" healthy") && row.contains("learner") == is_learner, "{status}");
    assert_eq!(workspace.run(&["output"]).out.contains("//h4:"), !is_learner);
}

/// The fourth host first reaches its peers from another address, and then cannot resolve one.
fn check_route_warnings(workspace: &Workspace) {
    let warnings = || workspace.run(&["plan"]).expect_exit(0).err.replace("\n│", "");
    lab::on(
        "h4",
        "ip addr add 10.77.1.99/32 dev eth0; ip route add 10.77.1.12 dev eth0 src 10.77.1.99",
    );
    let warned = warnings();
    lab::on("h4", "ip route del 10.77.1.12; ip addr del 10.77.1.99/32 dev eth0");
    assert!(warned.contains("h2.peer.test leave from 10.77.1.99"), "{warned}");
    lab::on("h4", "cp /etc/hosts /root; grep -v h2.peer /root/hosts >/etc/hosts");
    assert!(warnings().contains("h2.peer.test is unknown"));
    lab::on("h4", "cat /root/hosts >/etc/hosts");
}

/// The learner serves no member list, so the apply has to ask voters that it has not changed.
fn check_condition_after_starting_the_learner(workspace: &Workspace) {
    lab::on("h4", "systemctl stop etcd");
    let printed = workspace.run(&APPLY).expect_exit(0).out;
    let (_, last_lines) = printed.split_once("Apply complete").unwrap();
    assert!(last_lines.contains("3 of 3 voting members healthy"), "{printed}");
}

#[test]
#[ignore = "needs the lab"]
fn adopted_cluster_is_replaced_upgraded_restored_and_rebooted() {
    let cluster = LayoutCluster::install("dns");
    cluster.enable_authentication();
    cluster.under_load(&["10.77.0.11", "10.77.0.12", "10.77.0.13"], || cluster.adopt());
    cluster.under_load(&ADDRESSES[..2], || cluster.replace(&format!("{{ {} }}", long_form(4))));
    cluster.under_load(&ADDRESSES, || {
        cluster.upgrade();
        cluster.save();
    });
    cluster.restore();
    cluster.reboot();
    cluster.workspace.run(&["status"]).expect_exit(0);
    cluster.workspace.run(&PLAN).expect_exit(0);
    assert!(cluster.etcdctl("auth status").contains("Status: true"));
    assert_eq!(cluster.etcdctl("member list").matches(".peer.test:2380, https://h").count(), 3);
}

#[test]
#[ignore = "needs the lab"]
fn permanent_learner_is_created_adopted_restored_and_promoted() {
    for (row, is_systemd) in [("learner under systemd", true), ("learner in a static pod", false)] {
        if !lab::is_wanted(row, true) {
            continue;
        }
        reset();
        let workspace =
            if is_systemd { Workspace::services("3.5.36") } else { Workspace::static_pods() };
        let [one, two, three, four] = [1, 2, 3, 4].map(long_form);
        let members = format!(
            "infra0 = {{ {one} }}, infra1 = {{ {two} }}, infra2 = {{ {three} }}, infra3 = {{ {four}, learner = true }}"
        );
        workspace.edit(
            r#"infra0 = "10.77.0.11", infra1 = "10.77.0.12", infra2 = "10.77.0.13""#,
            &members,
        );
        workspace.edit("= each.value", "= each.value.address");
        if is_systemd {
            HOSTS.iter().for_each(|host| {
                drop(lab::on(host, "apt-get update && apt-get install -y nftables"))
            });
            workspace.with_inputs("client_port = 4001\npeer_port = 7001\nclients = []");
        }
        check_route_warnings(&workspace);
        workspace.run(&APPLY).expect_exit(0);
        if !is_systemd {
            cluster::assert_manifests_match_kubeadm();
        }
        if is_systemd {
            check_condition_after_starting_the_learner(&workspace);
        }
        for command in [
            "restart -auto-approve infra3",
            "defrag -auto-approve -threshold=0",
            "snapshot save etcd.db",
        ] {
            workspace.run(&Vec::from_iter(command.split(' '))).expect_exit(0);
        }
        workspace.run(&RESTORE).expect_exit(0);
        workspace.run(&PLAN).expect_exit(0);
        assert_role(&workspace, true);

        let adopter = Workspace::empty();
        adopter.run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
        adopter.run(&APPLY).expect_exit(0);
        assert_role(&adopter, true);

        workspace.edit(", learner = true", "");
        workspace.run(&APPLY).expect_exit(0);
        assert_role(&workspace, false);
    }
}
