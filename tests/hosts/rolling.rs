//! `quorate restart` and `quorate reboot` under load, and the protection from unattended upgrades.

use std::fs;
use std::time::{Duration, Instant};

use crate::cluster::Client;
use crate::findings::assert_no_findings;
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
const TARGET: &str = "-target=module.etcd";
const NEEDRESTART: &str = "/etc/needrestart/conf.d/quorate-etcd.conf";
const EVENTS: &str = r#"module "events" {
  source             = "builtin:etcd-static-pod"
  name               = "etcd-events"
  kubernetes_version = "1.34.3"
  members            = local.members
  hosts              = module.etcd.hosts
  client_port        = 2382
  peer_port          = 2383
  metrics_port       = 2384
}
"#;

fn on_all(script: &str) -> [String; 3] {
    HOSTS.map(|(host, ..)| lab::on(host, script).trim().to_owned())
}

/// Runs a command under load. Asserts that it changes what `script` prints on every host.
fn roll(workspace: &Workspace, client: &Client, args: &[&str], script: &str) {
    let before = on_all(script);
    let traffic = Traffic::begin(client, &HOSTS.map(|(_, _, address)| address));
    let run = workspace.run(args).expect_exit(0);
    // The report prints the longest time in which no member accepted a write.
    traffic.end(client).assert_no_disruption();
    client.assert_healthy();
    assert!(run.out.lines().any(|line| line.contains(" 3. ") && line.contains("the leader")));
    assert!(before.iter().zip(on_all(script)).all(|(old, new)| *old != new), "{}", run.out);
}

fn check_restart_under_load(workspace: &Workspace, client: &Client) {
    roll(workspace, client, &["restart", "-auto-approve", TARGET], "pidof etcd");
}

fn check_reboot_under_load(workspace: &Workspace, client: &Client) {
    let reboot = ["reboot", "-auto-approve", TARGET, "-before=echo done >>/root/patched"];
    roll(workspace, client, &reboot, BOOT_ID);
    // The reboot cleared /run, so the run has locked each host again.
    assert_eq!(on_all("grep -c 'quorate reboot' /run/quorate.lock"), ["1"; 3]);
    assert_eq!(on_all("cat /root/patched"), ["done"; 3]);
    workspace.run(&PLAN).expect_exit(0);
}

fn check_reboot_resumes_after_a_kill_and_a_host_that_stays_down(workspace: &Workspace) {
    let before = "-before=echo done >>/root/patched; [ ! -e /root/break ] || systemctl disable ssh";
    let reboot = ["reboot", "-auto-approve", "-timeout=45s", before];
    let patched = || on_all("cat /root/patched 2>/dev/null | wc -l");

    // The first host comes back without sshd.
    on_all("touch /root/break");
    let failed = workspace.run(&reboot).expect_exit(3);
    let (_, name, _) = HOSTS[patched().iter().position(|count| count == "1").unwrap()];
    assert!(
        failed.err.contains("did not come back") && failed.err.contains(name),
        "{}",
        failed.err
    );
    assert!(failed.out.contains("Not done: infra0, infra1, infra2."), "{}", failed.out);
    workspace.run(&reboot).expect_exit(1);
    on_all("rm /root/break; systemctl enable --now ssh");

    // The next run is killed while the second host reboots.
    let is_wait = |line: &str| line.starts_with("  infra") && line.contains("new boot ID");
    let printed = || fs::read_to_string(workspace.path().join("said")).unwrap();
    let before = on_all(BOOT_ID);
    assert!(workspace.kill_when(&reboot, |_, _| printed().lines().any(is_wait)).killed);
    let second = printed().lines().find(|line| is_wait(line)).unwrap().trim().to_owned();
    let index = HOSTS.iter().position(|(_, name, _)| second.starts_with(name)).unwrap();
    let has_rebooted = format!("[ $({BOOT_ID}) != {} ]", before[index]);
    let until = Instant::now() + Duration::from_secs(120);
    while !lab::succeeds_on(HOSTS[index].0, &has_rebooted) {
        assert!(Instant::now() < until, "the host did not reboot");
        std::thread::sleep(Duration::from_millis(200));
    }
    lab::lab(&["ready", HOSTS[index].0]);
    workspace.run(&reboot).expect_exit(0);
    assert_eq!(patched(), ["1"; 3]);
    workspace.run(&PLAN).expect_exit(0);
}

fn check_reboot_refuses_a_bastion(workspace: &Workspace) {
    let ssh_config = workspace.work().join("ssh_config");
    let direct = fs::read_to_string(&ssh_config).unwrap();
    fs::write(&ssh_config, format!("Host 10.77.0.11\n  ProxyJump h2\n{direct}")).unwrap();
    let refused = workspace.run(&["reboot", "-auto-approve"]).expect_exit(1);
    assert!(refused.err.contains("infra1 is a bastion"), "{}", refused.err);
    fs::write(&ssh_config, &direct).unwrap();
}

fn check_needrestart_and_destroy(workspace: &Workspace) {
    // needrestart evaluates the file as Perl, and matches each unit against the keys.
    let restarts = format!(
        r#"perl -e 'do "{NEEDRESTART}"; %all = %{{$nrconf{{override_rc}}}};
       print map {{ $all{{$_}} }} grep {{ "etcd.service" =~ $_ }} keys %all'"#
    );
    assert_eq!(lab::on("h1", &restarts), "0");
    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    let leftovers = "find /etc/needrestart /opt/etcd* /usr/local/bin/etcd* 2>/dev/null; true";
    assert_eq!(on_all(leftovers), [""; 3]);
}

#[test]
#[ignore = "needs the lab"]
fn reboot_waits_for_an_address_that_appears_late() {
    lab::reset();
    lab::lab(&["peernet", "h1"]);
    let workspace = Workspace::new().single_member();
    workspace.edit(
        "members            = local.members",
        r#"members = { infra0 = { address = "10.77.0.11", peer_address = "10.77.1.11" } }"#,
    );
    workspace.run(&APPLY).expect_exit(0);
    let reboot = ["reboot", "-auto-approve", "-before=ip address del 10.77.1.11/24 dev eth0"];
    let failures = "journalctl -u etcd | grep fatal | grep -c 'cannot assign requested address'";
    let run = workspace.run_until(&reboot, Some("cannot assign requested address"), |_| {
        lab::on("h1", &format!("until [ $({failures}) -ge 3 ]; do sleep 1; done"));
        lab::on("h1", "ip address add 10.77.1.11/24 dev eth0");
    });
    run.expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn static_pods_restart_and_reboot_without_losing_writes() {
    lab::reset();
    let workspace = Workspace::static_pods();
    workspace.add(EVENTS);
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();
    check_restart_under_load(&workspace, &client);
    check_reboot_under_load(&workspace, &client);

    // A reboot also stops the members of a second cluster, so that cluster can refuse it.
    let reboot = ["reboot", "-auto-approve", TARGET, "infra0"];
    let preview = workspace.run(&["reboot", TARGET, "infra0"]).expect_exit(1).out;
    assert_eq!(preview.matches("infra0: wait until infra0 is healthy").count(), 2, "{preview}");
    lab::on("h2", "mv /etc/kubernetes/manifests/etcd-events.yaml /root");
    lab::on("h2", "while [ $(pidof etcd | wc -w) != 1 ]; do sleep 0.2; done");
    let refused = workspace.run(&reboot).expect_exit(1);
    assert!(refused.err.contains("module.events") && refused.err.contains("quorum would be lost"));
}

/// `layouts` reboots services under load.
#[test]
#[ignore = "needs the lab"]
fn services_restart_under_load_and_their_reboot_resumes() {
    lab::reset();
    let workspace = Workspace::new();
    fs::copy(lab::env("LAB_SSH_CONFIG"), workspace.work().join("ssh_config")).unwrap();
    workspace.edit(&lab::env("LAB_SSH_CONFIG"), "ssh_config");
    workspace.edit("var.user", "\"ops\"");
    workspace.run(&APPLY).expect_exit(0);
    assert_no_findings(&workspace);
    check_restart_under_load(&workspace, &Client::new());
    check_reboot_resumes_after_a_kill_and_a_host_that_stays_down(&workspace);
    check_reboot_refuses_a_bastion(&workspace);
    check_needrestart_and_destroy(&workspace);
}
