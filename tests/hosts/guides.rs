//! Runs the guide examples in `examples/`: create the cluster, run the guide's final check, roll
//! out a change, and destroy.

use std::fs;
use std::path::Path;

use crate::kubernetes::until;
use crate::lab;
use crate::workspace::Workspace;

pub const APPLY: [&str; 2] = ["apply", "-auto-approve"];
pub const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];

/// The paths in which a guide may leave files.
const PLACES: &str = "/etc/default /etc/etcd /etc/kubernetes /etc/systemd/system /usr/local/bin /usr/local/sbin /var/lib/etcd";

pub fn files(hosts: &[&str]) -> Vec<String> {
    let find = format!("find {PLACES} 2>/dev/null | sort");
    hosts.iter().map(|host| lab::on(host, &find)).collect()
}

/// Loads an example and points it at the lab's hosts, which need the lab's SSH configuration.
pub fn example(name: &str, hosts: usize, changes: &[(&str, &str)]) -> Workspace {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples").join(name).join("main.hcl");
    let mut text = fs::read_to_string(path).unwrap();
    let ssh = format!("config_file = \"{}\"", lab::env("LAB_SSH_CONFIG"));
    for (from, to) in changes {
        assert!(text.contains(from), "{from} is not in:\n{text}");
        text = text.replace(from, &to.replace("SSH", &ssh));
    }
    let workspace = Workspace::new();
    fs::write(workspace.work().join("main.hcl"), text).unwrap();
    let addresses: Vec<String> = (11..11 + hosts).map(|n| format!("\"{n}\"")).collect();
    let hosts = format!(
        "data \"host\" \"lab\" {{\n  for_each = toset([{}])\n  address  = \"10.77.0.${{each.key}}\"\n  \
         user     = \"root\"\n  {ssh}\n}}\n",
        addresses.join(", ")
    );
    workspace.add(&hosts);
    workspace
}

/// Runs a guide from creation to destruction, checking the health of all members.
fn run_guide(workspace: &Workspace, hosts: &[&str], files_of: [&str; 3], setting: (&str, &str)) {
    let before = files(hosts);
    let [ca, cert, key] = files_of;
    let health = format!(
        "ETCDCTL_API=3 etcdctl --endpoints=https://10.77.0.11:2379 --cacert={ca} --cert={cert} --key={key} \
         endpoint health --cluster 2>&1 | grep -c 'is healthy'"
    );
    let members = |count: usize| assert_eq!(lab::on("h1", &health), format!("{count}\n"));
    let count = hosts.len();
    workspace.run(&APPLY).expect_exit(0);
    members(count);
    workspace.run(&PLAN).expect_exit(0);

    workspace.edit(setting.0, setting.1);
    let plan = workspace.run(&PLAN).expect_exit(2);
    assert!(plan.out.contains("wait until the cluster has quorum"), "{}", plan.out);
    workspace.run(&APPLY).expect_exit(0);
    members(count);
    workspace.run(&PLAN).expect_exit(0);

    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    assert_eq!(files(hosts), before);
}

#[test]
#[ignore = "needs the lab"]
fn five_members_from_a_package() {
    lab::lab(&["up", "5"]);
    let hosts = ["h1", "h2", "h3", "h4", "h5"];
    lab::lab(&[&["reset"], &hosts[..]].concat());
    let given = "hosts = { for n in range(1, 6) : \"icc-etcd-${n}\" => data.host.lab[\"1${n}\"] }";
    let changes = [("host_user = \"root\"", given), ("10.0.0.", "10.77.0.")];
    let workspace = example("systemd-packages", hosts.len(), &changes);
    let files_of =
        ["ca", "kubernetes", "kubernetes-key"].map(|name| format!("/etc/etcd/{name}.pem"));
    let setting = ("\"etcd-cluster-0\" }", "\"etcd-cluster-0\", snapshot-count = 20000 }");
    run_guide(&workspace, &hosts, files_of.each_ref().map(String::as_str), setting);
}

#[test]
#[ignore = "needs the lab"]
fn hosts_are_prepared_with_containerd() {
    let hosts = ["h1", "h2", "h3"];
    lab::reset();
    for host in hosts {
        lab::lab(&["unprepare", host, "packages"]);
    }
    let changes = [
        ("10.107.88.15", "10.77.0.11"),
        ("10.107.88.16", "10.77.0.12"),
        ("10.107.88.17", "10.77.0.13"),
        ("  user    = \"root\"", "  user    = \"root\"\n  SSH"),
        // A lab host cannot set negative OOM scores.
        ("sandbox_image =", "restrict_oom_score_adj = true\n        sandbox_image ="),
    ];
    let workspace = example("prepare-hosts", 0, &changes);
    workspace.run(&["apply", "-auto-approve", "-target=module.prepared"]).expect_exit(0);
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    lab::power_cycle(&hosts);
    until("the members are back", || workspace.run(&["status"]).code == Some(0));
    lab::on("h1", "grep kubepods.slice /proc/$(pidof etcd)/cgroup");
    workspace.run(&PLAN).expect_exit(0);
}

/// Omits the firewall, which `firewall.rs` tests.
#[test]
#[ignore = "needs the lab"]
fn three_members_from_a_release() {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let mirror = format!("  etcd_mirror = {:?}\n  etcd_version ", lab::mirror());
    let given = "hosts = { for n in range(1, 4) : \"etcd-node${n}\" => data.host.lab[\"1${n}\"] }";
    let changes = [
        ("  etcd_version ", &*mirror),
        ("  clients      = values(local.api_servers)\n", ""),
        ("host_user = \"root\"", given),
        ("  user    = \"root\"", "  user    = \"root\"\n  SSH"),
        ("192.168.1.10", "10.77.0.14"),
        ("192.168.1.", "10.77.0.1"),
    ];
    let workspace = example("systemd-release", 3, &changes);
    let files_of = ["ca.crt", "server.crt", "server.key"].map(|name| format!("/etc/etcd/{name}"));
    let setting = ("\"etcd-cluster\" }", "\"etcd-cluster\", snapshot-count = 20000 }");
    run_guide(&workspace, &["h1", "h2", "h3"], files_of.each_ref().map(String::as_str), setting);
    lab::on("h4", "test ! -e /etc/kubernetes/pki/etcd/ca.crt");
}
