//! Runs a guide end to end: two Kubernetes control planes and a worker on an external etcd cluster.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::cluster::{Client, read};
use crate::guides::{APPLY, PLAN, example, files};
use crate::workspace::{Workspace, signal};
use crate::{judge, lab};

const ALL: [&str; 6] = ["h1", "h2", "h3", "h4", "h5", "h6"];
/// The first control plane, an additional control plane, and a worker.
const NODES: [&str; 3] = ["h4", "h5", "h6"];

/// Runs `kubectl` on a control plane and returns its output, even on failure.
fn kubectl(host: &str, words: &str) -> String {
    let command = format!("kubectl --kubeconfig=/etc/kubernetes/admin.conf {words} 2>&1 || true");
    lab::on(host, &command)
}

pub fn until(what: &str, holds: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(180);
    while !holds() {
        assert!(Instant::now() < end, "{what}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Waits until an API server and its etcd check are ready.
pub fn wait_for_api_server(host: &str) {
    until(&format!("the API server of {host} is ready"), || {
        let server = format!("--server=https://10.77.0.1{}:6443", &host[1..]);
        let ready = kubectl(host, &format!("{server} get --raw '/readyz?verbose'"));
        ready.contains("[+]etcd ok") && ready.contains("readyz check passed")
    });
}

/// Rotates the etcd CA and checks that the API servers keep working.
fn rotate_ca(workspace: &Workspace) {
    let line = |names: &str| format!("  certificate_authorities = [{names}]\n");
    let stages = ["\"etcd-ca\"", "\"etcd-ca\", \"next\"", "\"next\", \"etcd-ca\"", "\"next\""];
    workspace.edit("  members   =", &format!("{}  members   =", line(stages[0])));
    for (stage, pair) in stages.windows(2).enumerate() {
        workspace.edit(&line(pair[0]), &line(pair[1]));
        workspace.run(&APPLY).expect_exit(0);
        workspace.run(&PLAN).expect_exit(0);
        for host in &NODES[..2] {
            wait_for_api_server(host);
            let created = kubectl(host, &format!("create configmap {host}-{stage}"));
            assert!(created.contains("created"), "{created}");
        }
    }
}

/// Sets up the guide's example on fresh hosts. The last three are the Kubernetes nodes.
fn guide() -> Workspace {
    lab::lab(&["up", "6"]);
    lab::lab(&[&["reset"], &ALL[..]].concat());
    NODES.iter().for_each(|host| drop(lab::lab(&["kubernetes", host])));
    let hosts = |names: &str, first: u8| {
        let host = format!("data.host.lab[tostring({first} + index)]");
        format!("hosts = {{ for index, name in split(\" \", {names:?}) : name => {host} }}")
    };
    let (members, nodes) = (hosts("infra0 infra1 infra2", 11), hosts("cp0 cp1 worker0", 14));
    let changes = [
        ("host_user = \"root\"", &*members),
        ("host_user              = \"root\"", &*nodes),
        ("10.0.0.10", "10.77.0.14"),
        ("10.0.0.11", "10.77.0.15"),
        ("10.0.0.20", "10.77.0.16"),
        ("10.0.0.9:6443", "10.77.0.14:6443"),
        ("10.0.0.6", "10.77.0.11"),
        ("10.0.0.7", "10.77.0.12"),
        ("10.0.0.8", "10.77.0.13"),
    ];
    example("kubernetes-control-plane", 6, &changes)
}

fn wait_for_nodes() {
    until("three nodes are ready", || kubectl("h4", "get nodes").matches(" Ready ").count() == 3);
}

/// Creates objects through two API servers during a rolling restart. Only a request that reaches a
/// member during shutdown may fail: etcd sends an empty response on the port shared by gRPC and
/// HTTP.
fn check_api_serves_while_members_restart(workspace: &Workspace) {
    let clients = ["h4", "h5"].map(|host| {
        let create = format!(
            "rm -f /tmp/enough; for client in a b c; do
                 for n in $(seq 600); do test ! -e /tmp/enough || break
                     kubectl --kubeconfig=/etc/kubernetes/admin.conf create configmap {host}-$client-$n 2>&1
                     sleep 2
                 done &
             done; wait"
        );
        (host, lab::begin(host, &create))
    });
    let members = "  members   =";
    workspace.edit(members, &format!("  extra_args = {{ log-level = \"warn\" }}\n{members}"));
    workspace.run(&APPLY).expect_exit(0);
    for (host, client) in clients {
        lab::on(host, "sleep 2; touch /tmp/enough");
        let printed = String::from_utf8(client.wait_with_output().unwrap().stdout).unwrap();
        let failed: Vec<&str> =
            printed.lines().filter(|line| !line.ends_with(" created")).collect();
        println!("{host}: {} objects created", printed.lines().count());
        let is_known = |line: &&str| line.contains("missing content-type field");
        assert!(failed.len() <= 3 && failed.iter().all(is_known), "{failed:#?}");
    }
}

/// Objects and nodes are restored from a snapshot, even if all etcd hosts are new.
fn check_restore(workspace: &Workspace) {
    assert!(kubectl("h4", "create configmap before").contains("created"));
    let snapshot = workspace.path().join("snapshot.db").display().to_string();
    let saved = Client::new().run("10.77.0.12", &["snapshot", "save", &snapshot]);
    assert!(saved.status.success());
    assert!(kubectl("h4", "create configmap later").contains("created"));

    lab::lab(&["reset", "h1", "h2", "h3"]);
    workspace.run(&["restore", &snapshot, "-confirm=module.etcd"]).expect_exit(0);
    NODES[..2].iter().for_each(|host| wait_for_api_server(host));
    wait_for_nodes();
    let objects = kubectl("h5", "get configmap before later");
    assert!(objects.contains("before ") && objects.contains("\"later\" not found"), "{objects}");
    assert!(kubectl("h5", "create configmap later").contains("created"));
    workspace.run(&PLAN).expect_exit(0);
}

/// Two control planes and one etcd member, with the versions that the hosts have.
const TWO_CONTROL_PLANES: &str = r#"
locals {
  members = { h1 = "10.77.0.11" }
}

module "etcd" {
  source  = "builtin:etcd-static-pod"
  members = local.members
}

module "kubernetes" {
  source                 = "builtin:control-plane"
  nodes                  = { h3 = "10.77.0.13", h4 = "10.77.0.14" }
  control_plane_endpoint = "10.77.0.13:6443"
  etcd                   = module.etcd

  # Otherwise, open watches delay each restart by 30 seconds.
  cluster_configuration = {
    apiServer = { extraArgs = [{ name = "shutdown-watch-termination-grace-period", value = "1s" }] }
  }
}
"#;
const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

/// Upgrades a control plane node to the lab's version. `command` is `apply VERSION --yes` or
/// `node`.
pub fn upgrade(host: &str, command: &str) {
    lab::lab(&["kubernetes", host]);
    // On a busy machine, kubeadm's health check job misses its deadline of 15 seconds.
    let options = "--ignore-preflight-errors=all";
    lab::on(host, &format!("kubeadm upgrade {command} {options}"));
}

/// Runs `change`, and returns the longest time in which none of the API servers was ready.
fn longest_outage(addresses: &[&str], change: impl FnOnce()) -> Duration {
    struct SetOnDrop<'a>(&'a AtomicBool);
    impl Drop for SetOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let is_ready = |address: &&str| {
        let url = format!("https://{address}:6443/readyz");
        let mut curl = lab::operator("curl");
        curl.args(["-fsk", "--noproxy", "*", "-m", "2", "-o", "/dev/null", &url]);
        curl.status().unwrap().success()
    };
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let (mut longest, mut last_ready) = (Duration::ZERO, Instant::now());
            while !is_done.load(Ordering::Relaxed) {
                match addresses.iter().any(is_ready) {
                    true => last_ready = Instant::now(),
                    false => longest = longest.max(last_ready.elapsed()),
                }
                std::thread::sleep(Duration::from_millis(500));
            }
            longest
        });
        let done = SetOnDrop(&is_done);
        change();
        drop(done);
        watcher.join().unwrap()
    })
}

#[test]
#[ignore = "needs the lab"]
fn kubernetes_survives_restarts_ca_rotation_and_restore() {
    let workspace = guide();
    let before = files(&ALL);
    workspace.run_until(&APPLY, Some("kubeadm_join.control_plane[\"cp1\"]: Creating"), |pid| {
        until("h5 joins", || lab::succeeds_on("h5", "pgrep -f 'kubeadm join'"));
        signal("-KILL", pid);
    });
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    wait_for_nodes();
    NODES[..2].iter().for_each(|host| wait_for_api_server(host));
    let keys = Client::new().keys("/registry/").len();
    assert!(keys > 100, "{keys} keys of Kubernetes are in our etcd");

    judge::deploy("h4");
    judge::keeps_serving(|| check_api_serves_while_members_restart(&workspace));
    // The endpoint is the API server of h4, which both of these restart.
    judge::service_keeps_serving(|| rotate_ca(&workspace));
    judge::service_keeps_serving(|| check_restore(&workspace));

    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    assert_eq!(files(&ALL), before);
}

/// After `kubeadm upgrade`, a member joins on a host with a newer kubelet. The apply is killed
/// while it restarts an API server.
#[test]
#[ignore = "needs the lab"]
fn member_change_after_kubeadm_upgrade_keeps_the_version() {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    ["h1", "h3", "h4"].iter().for_each(|host| drop(lab::lab(&["kubelet", host, "1.33.4"])));
    ["h3", "h4"].iter().for_each(|host| drop(lab::lab(&["kubernetes", host, "1.33.4"])));
    let workspace = Workspace::empty();
    fs::write(workspace.work().join("main.hcl"), TWO_CONTROL_PLANES).unwrap();
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    wait_for_api_server("h3");
    judge::deploy("h3");
    upgrade("h3", "apply v1.34.3 --yes");
    upgrade("h4", "node");
    ["h3", "h4"].into_iter().for_each(wait_for_api_server);
    let manifests = || ["h3", "h4"].map(|host| read(host, API_SERVER));
    let upgraded = manifests();
    let captured = workspace.run(&APPLY).expect_exit(0).out;
    assert!(captured.contains("Capture the Kubernetes version in the state"), "{captured}");
    assert_eq!(manifests(), upgraded);
    workspace.run(&PLAN).expect_exit(0);

    let mirror = lab::kubernetes_mirror("1.33.4");
    let outdated = format!("kubernetes_version = \"1.33.4\"\nkubernetes_mirror = {mirror:?}\n");
    workspace.edit("  nodes ", &format!("{outdated}  nodes "));
    let refused = workspace.run(&PLAN).expect_exit(1).err;
    assert!(refused.contains("kubernetes_version = \"1.34.3\""), "{refused}");
    workspace.edit(&outdated, "");

    let manual = "    - --audit-log-maxage=7";
    let edit = format!("sed '/- kube-apiserver$/a\\{manual}' {API_SERVER} >/etc/kubernetes/edited");
    lab::on("h4", &format!("{edit} && mv /etc/kubernetes/edited {API_SERVER}"));
    until("h4 runs with the flag", || {
        lab::succeeds_on("h4", "grep -qs 'maxage=[7]' /proc/*/cmdline")
    });
    ["h3", "h4"].into_iter().for_each(wait_for_api_server);
    let planned = workspace.run(&PLAN).expect_exit(2).out;
    assert!(planned.contains("Drift in kube-apiserver on h4"), "{planned}");

    workspace.edit("h1 = \"10.77.0.11\"", "h1 = \"10.77.0.11\", h2 = \"10.77.0.12\"");
    let outage = longest_outage(&["10.77.0.13", "10.77.0.14"], || {
        let restarting = Some("h3: wait until the new API server is ready");
        workspace.run_until(&APPLY, restarting, |pid| signal("-KILL", pid));
        workspace.run(&APPLY).expect_exit(0);
    });
    println!("no API server was ready for {outage:?}");
    assert!(outage < Duration::from_secs(5));
    workspace.run(&PLAN).expect_exit(0);

    let servers = "--etcd-servers=https://10.77.0.11:2379,https://10.77.0.12:2379\n";
    for host in ["h3", "h4"] {
        let manifest = read(host, API_SERVER);
        assert!(manifest.contains(servers) && manifest.contains(":v1.34.3\n"), "{manifest}");
        assert!(!manifest.contains(manual), "{manifest}");
    }
    let config = kubectl("h4", "-n kube-system get configmap kubeadm-config -o yaml");
    assert!(config.contains("v1.34.3") && config.contains("10.77.0.12:2379"), "{config}");
    assert!(read("h2", "/etc/kubernetes/manifests/etcd.yaml").contains("etcd:3.5.21-0"));
    judge::assert_new_pod_works();
    // The next test reuses this lab and resets only the hosts that it needs.
    lab::lab(&["reset", "h3", "h4"]);
}
