//! Reboots, restarts, runtime changes and removals, while a workload keeps serving.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::serving_cluster::ServingCluster;
use crate::workspace::{Run, signal};
use crate::{judge, lab};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const MACHINES: [&str; 7] = ["h1", "h2", "h3", "h4", "h5", "h6", "h7"];
const NODES: [&str; 4] = ["h4", "h5", "h6", "h7"];
const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
const RUNTIME_PID: &str = "systemctl show -p MainPID containerd";
const RUNTIME_FILES: &str =
    "cat /etc/containerd/config.toml; find /etc/kubernetes -name quorate-backup";

fn on_each(hosts: &[&str], script: &str) -> Vec<String> {
    hosts.iter().map(|host| lab::on(host, script).trim().to_owned()).collect()
}

/// Returns the hosts on which `script` prints something else after `action`.
fn changed<'h>(hosts: &[&'h str], script: &str, action: impl FnOnce()) -> Vec<&'h str> {
    let before = on_each(hosts, script);
    action();
    let after = on_each(hosts, script);
    let indices = (0..hosts.len()).filter(|index| before[*index] != after[*index]);
    indices.map(|index| hosts[index]).collect()
}

#[track_caller]
fn assert_says(run: &Run, parts: &[&str]) {
    let printed = format!("{}\n{}", run.out, run.err);
    let unwrapped = Vec::from_iter(printed.replace('│', "").split_whitespace()).join(" ");
    for part in parts {
        assert!(unwrapped.contains(part), "{part:?} is not in:\n{printed}");
    }
}

/// Kills a command once it prints `text` after its summary.
fn kill_at(cluster: &ServingCluster, args: &[&str], text: &str) {
    let printed = || std::fs::read_to_string(cluster.workspace.path().join("said")).unwrap();
    let is_due = |_, _| {
        // The lab's machines need the CPU.
        std::thread::sleep(Duration::from_millis(20));
        printed().split_once("Data loss").is_some_and(|(_, progress)| progress.contains(text))
    };
    assert!(cluster.workspace.kill_when(args, is_due).killed, "no {text:?} in:\n{}", printed());
}

fn reboot_patches_every_machine(cluster: &ServingCluster) {
    on_each(&MACHINES, "rm -f /root/patched");
    let rebooted = changed(&MACHINES, BOOT_ID, || {
        let reboot = ["reboot", "-auto-approve", "-before=echo done >>/root/patched"];
        let run = judge::keeps_serving(|| cluster.workspace.run(&reboot).expect_exit(0));
        assert_says(&run, &["cp0 is drained", "uncordon cp0", "of 7 machines is complete"]);
    });
    assert_eq!(rebooted, MACHINES);
    assert_eq!(on_each(&MACHINES, "cat /root/patched"), ["done"; 7]);
}

fn killed_reboot_is_resumed(cluster: &ServingCluster) {
    let reboot = ["reboot", "-auto-approve", "-before=sleep 2", "worker0"];
    let has_rebooted = format!("[ $({BOOT_ID}) != {} ]", lab::on("h6", BOOT_ID).trim());
    judge::keeps_serving(|| {
        for step in ["evict its pods", "sleep 2", "new boot ID"] {
            kill_at(cluster, &reboot, step);
        }
        let deadline = Instant::now() + Duration::from_secs(300);
        while !lab::succeeds_on("h6", &has_rebooted) {
            assert!(Instant::now() < deadline, "the host did not reboot");
            std::thread::sleep(Duration::from_secs(1));
        }
        lab::lab(&["ready", "h6"]);
        let rebooted_again = changed(&["h6"], BOOT_ID, || {
            kill_at(cluster, &reboot, "Kubernetes works");
            assert!(cluster.kubectl("get node worker0").contains("SchedulingDisabled"));
            kill_at(cluster, &reboot, "uncordon worker0");
            cluster.workspace.run(&reboot).expect_exit(0);
        });
        assert!(rebooted_again.is_empty());
    });
}

fn restart_replaces_the_components_of_one_node(cluster: &ServingCluster) {
    let pids = "pidof kube-apiserver kube-controller-manager kube-scheduler";
    let before = lab::on("h5", pids);
    let restarted = changed(&NODES[..2], pids, || {
        let restart = ["restart", "-auto-approve", "cp1"];
        judge::keeps_serving(|| cluster.workspace.run(&restart).expect_exit(0));
    });
    assert_eq!(restarted, ["h5"]);
    for pid in lab::on("h5", pids).split_whitespace() {
        assert!(!before.split_whitespace().any(|old| old == pid));
    }
    cluster.workspace.run(&PLAN).expect_exit(0);
}

fn runtime_typo_is_rolled_back_on_the_first_host(cluster: &ServingCluster) {
    let files = on_each(&NODES, RUNTIME_FILES);
    let restarted = changed(&NODES, RUNTIME_PID, || {
        cluster.set("runtime_settings", r#""[debug\n""#);
        kill_at(cluster, &APPLY, "systemctl restart");
        assert_says(&cluster.workspace.run(&APPLY).expect_exit(3), &["was rolled back"]);
        // With this one, containerd and the running pods work.
        cluster.set("runtime_settings", r#""""#);
        cluster.workspace.shell("sed -i 's/sandbox_image = \"/&typo./' containerd.toml");
        assert_says(&cluster.workspace.run(&APPLY).expect_exit(3), &["typo.", "was rolled back"]);
        cluster.workspace.shell("sed -i 's/\"typo\\./\"/' containerd.toml");
    });
    assert_eq!(restarted, ["h4"]);
    assert_eq!(on_each(&NODES, RUNTIME_FILES), files);
}

fn runtime_setting_reaches_every_node(cluster: &ServingCluster) {
    let pods = || cluster.kubectl("-n judge get pods -l app=web -o name");
    let before = pods();
    cluster.set("runtime_settings", r#""[metrics]\naddress = \"127.0.0.1:1338\"\n""#);
    judge::keeps_serving(|| {
        for step in ["write /etc/containerd", "Kubernetes works", "run a test pod"] {
            kill_at(cluster, &APPLY, step);
        }
        cluster.workspace.run(&APPLY).expect_exit(0);
    });
    on_each(&NODES, "ss -ltn | grep 127.0.0.1:1338");
    assert_eq!(pods(), before);
    cluster.workspace.run(&PLAN).expect_exit(0);
}

fn removal_respects_the_budget_and_leaves_no_pod(cluster: &ServingCluster) {
    let require = |replicas: u8| {
        let patch = format!(r#"{{"spec":{{"minAvailable":{replicas}}}}}"#);
        cluster.kubectl(&format!("-n judge patch pdb web --type=merge -p '{patch}'"));
    };
    require(2);
    let spec = r#"{"spec":{"nodeName":"worker1","terminationGracePeriodSeconds":1,
        "volumes":[{"name":"cache","emptyDir":{}}]}}"#;
    let image = "--image=lab.test/busybox:1";
    cluster.kubectl(&format!("run scratch {image} --overrides='{spec}' --command -- sleep 999"));
    // The host stays prepared, so that it can join again.
    let all = r#"{ worker0 = "10.77.0.16", worker1 = "10.77.0.17" }"#;
    let remove = [&APPLY[..], &["-target=module.kubernetes"]].concat();
    cluster.set("workers", r#"{ worker0 = "10.77.0.16" }"#);
    let blocker = "the disruption budget judge/web allows no eviction";
    let plan = cluster.workspace.run(&PLAN).expect_exit(2);
    assert_says(
        &plan,
        &["worker1 is drained", blocker, "emptyDir data of default/scratch", "bare pods"],
    );

    judge::keeps_serving(|| {
        cluster.workspace.run_until(&remove, Some(blocker), |pid| signal("-INT", pid));
        assert!(!cluster.kubectl("get node worker1").contains("SchedulingDisabled"));
        kill_at(cluster, &remove, blocker);
        assert!(cluster.kubectl("get node worker1").contains("SchedulingDisabled"));
        require(1);
        kill_at(cluster, &remove, "stop all containers");
        cluster.workspace.run(&remove).expect_exit(0);
    });
    assert_eq!(lab::on("h7", "ctr -n k8s.io tasks list --quiet").trim(), "");
    assert!(cluster.try_kubectl("get node worker1").is_err());
    cluster.set("workers", all);
    cluster.workspace.run(&APPLY).expect_exit(0);
}

/// Follows "Switch from packages" in `docs/software.md`, and returns to them.
fn nodes_move_from_packages_to_a_release(cluster: &ServingCluster) {
    const RUNNING: &str = "readlink /proc/$(systemctl show -p MainPID --value kubelet)/exe";
    const PUBLISH: &str = r#"mkdir -p "$1/v$2/bin/linux/$(dpkg --print-architecture)" && cd "$_"
        ln -sf "$("$0" node "$2")"/usr/bin/kube{adm,let} "$("$0" control-plane "$2")/kubectl" .
        for name in kube{adm,let,ctl}; do sha256sum $name > $name.sha256; done"#;
    let version = lab::env("LAB_KUBERNETES");
    let mirror = format!("{}/kubernetes-mirror", lab::env("LAB_DIR"));
    let builds = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/kubernetes");
    let published = Command::new("bash").args(["-ec", PUBLISH, builds, &mirror, &version]).status();
    assert!(published.unwrap().success());
    let next = "  control_plane_endpoint";
    let inputs = format!("  kubernetes_version = {version:?}\n  kubernetes_mirror = {mirror:?}\n");
    cluster.workspace.edit(next, &(inputs + next));
    cluster.workspace.run(&["init"]).expect_exit(0);
    judge::keeps_serving(|| drop(cluster.workspace.run(&APPLY).expect_exit(0)));
    assert_eq!(on_each(&NODES, RUNNING), ["/usr/local/bin/kubelet"; 4]);

    // The repair restarts the kubelet, which must not depend on the package's files.
    lab::on("h7", "mv /usr/bin/kubelet /usr/bin/kubeadm /root && rm /usr/local/bin/kubelet");
    cluster.workspace.run(&APPLY).expect_exit(0);
    assert_eq!(on_each(&["h7"], RUNNING), ["/usr/local/bin/kubelet"]);
    cluster.workspace.run(&PLAN).expect_exit(0);
    lab::on("h7", "mv /root/kubelet /root/kubeadm /usr/bin");

    cluster.reset_configuration();
    cluster.workspace.run(&APPLY).expect_exit(0);
    let to_packages = "cd /usr/local && rm -r bin/kube??? lib/systemd/system/kubelet.service* &&
        systemctl daemon-reload && systemctl reenable kubelet && systemctl restart kubelet";
    on_each(&NODES, to_packages);
}

#[test]
#[ignore = "needs the lab"]
fn machines_change_one_at_a_time_while_the_workload_serves() {
    ServingCluster::run_rows(&[
        ("runtime typo", runtime_typo_is_rolled_back_on_the_first_host),
        ("runtime setting", runtime_setting_reaches_every_node),
        ("patch", reboot_patches_every_machine),
        ("killed reboot", killed_reboot_is_resumed),
        ("restart", restart_replaces_the_components_of_one_node),
        ("packages", nodes_move_from_packages_to_a_release),
        ("removal", removal_respects_the_budget_and_leaves_no_pod),
    ]);
}
