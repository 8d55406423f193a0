//! Members that run, but could not start again: `status` names the cause, and nothing stops them.

use std::process::{Child, Stdio};

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::{RELEASE_DIR, Run, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const FLAG: &str = "extra_args = { log-level = \"warn\" }";
const REFUSED: &str = "could not start again";
const NO_POD: &str = "Host cannot start a pod";
const IMAGE: &str = "registry.k8s.io/etcd:3.6.5-0";
const TEST_POD: &str = "/etc/kubernetes/manifests/quorate-test-etcd.yaml";
const CONTAINERD: &str = "/etc/containerd/config.toml";

/// What keeps a member from being stopped.
#[derive(Clone, Copy, PartialEq)]
enum Guard {
    /// `apply`, `restart` and `reboot` refuse.
    Refusal,
    /// `restart` and `reboot` refuse, and `apply` repairs the cause.
    RefusalOrRepair,
    /// Only `reboot` refuses, because the member can restart until then.
    RefusalOfReboot,
    /// The test pod fails.
    TestPod,
    /// The test pod fails, and `status` has no evidence.
    TestPodOnly,
}

struct Cause {
    name: &'static str,
    /// The script that causes it, in which `$BIN` is the path of the etcd binary.
    cause: &'static str,
    /// A part of the evidence.
    evidence: &'static str,
    guard: Guard,
    repair: &'static str,
}

const OF_STATIC_PODS: &[Cause] = &[
    // https://github.com/kubernetes/kubernetes/issues/81756
    Cause {
        name: "the pause image was garbage collected",
        cause: "ctr -n k8s.io images rm registry.k8s.io/pause:3.10.1",
        evidence: "registry.k8s.io/pause:3.10.1",
        guard: Guard::TestPod,
        repair: "ctr -n k8s.io images tag registry.k8s.io/pause:3.10 registry.k8s.io/pause:3.10.1",
    },
    Cause {
        name: "Docker's package has replaced containerd's configuration",
        cause: "cd /etc/containerd; mv config.toml saved
            echo 'disabled_plugins = [\"cri\"]' >config.toml; systemctl restart containerd",
        evidence: "CRI plugin",
        guard: Guard::Refusal,
        repair: "cd /etc/containerd; mv saved config.toml; systemctl restart containerd",
    },
    Cause {
        name: "containerd's configuration is invalid",
        cause: "echo '[plugins' >>/etc/containerd/config.toml",
        evidence: "containerd rejects its configuration",
        guard: Guard::RefusalOfReboot,
        repair: "sed -i '$d' /etc/containerd/config.toml; systemctl restart containerd",
    },
    // https://github.com/kubernetes-sigs/kubespray/issues/9504
    Cause {
        name: "runc went with another package",
        cause: "mv /usr/sbin/runc /root",
        evidence: "containerd needs runc",
        guard: Guard::Refusal,
        repair: "mv /root/runc /usr/sbin",
    },
    // https://github.com/kubernetes/kubernetes/issues/129364
    Cause {
        name: "a backup of the manifest is beside it",
        // A kubelet that sees the copy come or go restarts the pod.
        cause: "cd /etc/kubernetes/manifests; systemctl stop kubelet; cp etcd.yaml etcd.bak
            systemctl start kubelet",
        evidence: "etcd.bak defines the same pod",
        guard: Guard::Refusal,
        repair: "systemctl stop kubelet; rm /etc/kubernetes/manifests/etcd.bak
            systemctl start kubelet",
    },
    // https://github.com/clastix/yaki/issues/12
    Cause {
        name: "swap is off only until the next boot",
        cause: "touch /swap.img; echo '/swap.img none swap sw 0 0' >>/etc/fstab",
        evidence: "turns on swap",
        guard: Guard::RefusalOfReboot,
        repair: "sed -i '$d' /etc/fstab",
    },
    // https://github.com/kubernetes/website/issues/34755
    Cause {
        name: "the kubelet no longer has one of its flags",
        cause: "echo KUBELET_EXTRA_ARGS=--network-plugin=cni >/etc/default/kubelet
            printf '[Service]\\nExecStart=\\nExecStart=/usr/bin/kubelet $KUBELET_EXTRA_ARGS\\n' \
                >/etc/systemd/system/kubelet.service.d/90-node.conf; systemctl daemon-reload",
        evidence: "unknown flag: --network-plugin",
        guard: Guard::RefusalOfReboot,
        repair: "rm /etc/default/kubelet /etc/systemd/system/kubelet.service.d/90-node.conf
            systemctl daemon-reload",
    },
    // https://github.com/kubernetes/kubernetes/issues/98150
    Cause {
        name: "the client certificate of a node's kubelet has expired",
        cause:
            "cd /root; openssl req -new -newkey rsa:2048 -nodes -subj /CN=node -keyout node.key >csr
            openssl x509 -req -in csr -key node.key -days -1 -out node.pem
            echo '{current-context: c, contexts: [{name: c, context: {user: u}}],
                users: [{name: u, user: {client-certificate: /root/node.pem}}]}' >node.conf
            printf '[Service]\\nExecStart=\\nExecStart=/usr/bin/kubelet %s %s\\n' \
                --bootstrap-kubeconfig=/root/deleted.conf --kubeconfig=/root/node.conf \
                >/etc/systemd/system/kubelet.service.d/90-node.conf; systemctl daemon-reload",
        evidence: "/root/node.pem has expired",
        guard: Guard::RefusalOfReboot,
        repair: "rm /etc/systemd/system/kubelet.service.d/90-node.conf; systemctl daemon-reload",
    },
    Cause {
        name: "runc is there, but fails",
        cause: "mv /usr/sbin/runc /root; cp /bin/false /usr/sbin/runc",
        evidence: "runc",
        guard: Guard::TestPodOnly,
        repair: "mv /root/runc /usr/sbin",
    },
    Cause {
        name: "the kubelet is stopped",
        cause: "systemctl stop kubelet",
        evidence: "kubelet.service is not running",
        guard: Guard::RefusalOrRepair,
        repair: "",
    },
];

const OF_SERVICES: &[Cause] = &[
    Cause {
        name: "the unit is masked",
        cause: "cd /etc/systemd/system; rm etcd.service; systemctl mask etcd",
        evidence: "etcd.service is masked",
        guard: Guard::RefusalOrRepair,
        repair: "",
    },
    Cause {
        name: "the unit requires a service that is gone",
        cause:
            "printf '[Unit]\\nRequires=gone.service\\n' >/etc/systemd/system/etcd.service.d/x.conf
            systemctl daemon-reload",
        evidence: "requires gone.service",
        guard: Guard::Refusal,
        repair: "rm /etc/systemd/system/etcd.service.d/x.conf; systemctl daemon-reload",
    },
    // https://github.com/kubernetes-sigs/kubespray/issues/980
    Cause {
        name: "the data has another owner",
        cause: "chown root /var/lib/etcd/member/snap/db",
        evidence: "cannot write to /var/lib/etcd/member/snap/db",
        guard: Guard::Refusal,
        repair: "chown etcd /var/lib/etcd/member/snap/db",
    },
    // https://github.com/k0sproject/k0s/issues/219
    Cause {
        name: "only root can reach the binary",
        cause: "chmod 0750 /opt",
        evidence: "which its user cannot execute",
        guard: Guard::Refusal,
        repair: "chmod 0755 /opt",
    },
    // https://github.com/etcd-io/etcd/issues/12930
    Cause {
        name: "the CA file is unreadable",
        cause: "chmod 0600 /etc/etcd/ca.crt",
        evidence: "cannot read /etc/etcd/ca.crt",
        guard: Guard::RefusalOrRepair,
        repair: "",
    },
    Cause {
        name: "the binary is gone",
        cause: "rm $BIN",
        evidence: "which is missing",
        guard: Guard::RefusalOrRepair,
        repair: "",
    },
    Cause {
        name: "the binary is truncated",
        cause: "head -c 100000 $BIN >$BIN.new; chmod 755 $BIN.new; mv $BIN.new $BIN",
        evidence: "has been replaced",
        guard: Guard::RefusalOrRepair,
        repair: "",
    },
    Cause {
        name: "the settings file is gone",
        cause: "rm /etc/default/etcd",
        evidence: "/etc/default/etcd, which is missing",
        guard: Guard::RefusalOrRepair,
        repair: "",
    },
    Cause {
        name: "the unit is disabled",
        cause: "systemctl disable etcd",
        evidence: "etcd.service is disabled",
        guard: Guard::RefusalOfReboot,
        repair: "systemctl enable etcd",
    },
];

/// Collects the failures of independent parts, so that one run shows all of them.
#[derive(Default)]
struct Failures(Vec<String>);

impl Failures {
    /// Expects a command to print all `words`, and to succeed or fail.
    fn expect(&mut self, part: &str, run: &Run, succeeds: bool, words: &[&str]) {
        let printed = format!("{}\n{}", run.out, run.err);
        let unwrapped = printed.replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ");
        let has_words = words.iter().all(|word| unwrapped.contains(word));
        if !has_words || (run.code == Some(0)) != succeeds {
            self.add(format!("{part}: exit {:?}, expected {words:?}:\n{printed}", run.code));
        }
    }

    fn add(&mut self, failure: String) {
        println!("FAILED: {failure}");
        self.0.push(failure);
    }

    fn assert_none(self) {
        assert!(self.0.is_empty(), "{}", self.0.join("\n\n"));
    }
}

fn pid(host: &str) -> String {
    lab::on(host, "pidof etcd; true")
}

/// Tries all rollouts with each cause in place on the host of one member.
fn walk_through(workspace: &Workspace, host: &str, causes: &[Cause], failures: &mut Failures) {
    let mut has_flag = false;
    for Cause { name, cause, evidence, guard, repair } in causes {
        println!("CAUSE: {name}");
        let before = pid(host);
        lab::on(host, &format!("set -e; BIN={RELEASE_DIR}/etcd; {cause}"));
        if *guard != Guard::TestPodOnly {
            let status = workspace.run(&["status", "-detailed-exitcode"]);
            failures.expect(name, &status, false, &[evidence, "so after a reboot it"]);
        }
        let is_tested = matches!(guard, Guard::TestPod | Guard::TestPodOnly);
        let words = [if is_tested { NO_POD } else { REFUSED }, *evidence];
        failures.expect(name, &workspace.run(&["reboot", "-auto-approve"]), false, &words);
        if *guard != Guard::RefusalOfReboot {
            failures.expect(name, &workspace.run(&["restart", "-auto-approve"]), false, &words);
            workspace.keep();
            if has_flag {
                workspace.edit(FLAG, "");
            } else {
                workspace.with_inputs(FLAG);
            }
            let apply = workspace.run(&APPLY);
            if *guard == Guard::RefusalOrRepair {
                failures.expect(name, &apply, true, &["restarts"]);
                has_flag = !has_flag;
                continue;
            }
            failures.expect(name, &apply, false, &words);
            // Nothing is derived from a configuration with which containerd runs no pods.
            if apply.out.contains("cgroupfs") {
                failures.add(format!("{name}: the plan changes the cgroup driver"));
            }
            workspace.restore();
        }
        if pid(host) != before {
            failures.add(format!("{name}: the member was stopped"));
        }
        lab::on(host, repair);
    }
    failures.expect("repaired", &workspace.run(&["status", "-detailed-exitcode"]), true, &[]);
}

/// Asserts that a command restarts all members, and that clients do not notice.
fn assert_rolls(workspace: &Workspace, args: &[&str], restarts: bool, failures: &mut Failures) {
    let client = Client::new();
    let before = HOSTS.map(|(host, ..)| pid(host));
    let traffic = Traffic::begin(&client, &HOSTS.map(|(_, _, address)| address));
    let run = workspace.run(args);
    traffic.end(&client).assert_no_disruption();
    failures.expect("kubelet", &run, true, &["3. infra2", "3 of 3 voting members healthy"]);
    for ((host, ..), before) in HOSTS.into_iter().zip(before) {
        if restarts && pid(host) == before {
            failures.add(format!("the member on {host} has not restarted:\n{}", run.out));
        }
    }
}

/// The kubelet replaces its pods when its cgroup driver changes.
fn check_kubelet_changes_are_rollouts(workspace: &Workspace, failures: &mut Failures) {
    let edit = format!("sed -i 's/SystemdCgroup = true/SystemdCgroup = false/' {CONTAINERD}");
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, &edit)));
    let early = workspace.run(&APPLY);
    failures.expect("driver", &early, false, &[REFUSED, "containerd has not been restarted"]);
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, "systemctl restart containerd")));
    assert_rolls(workspace, &APPLY, true, failures);

    let replace =
        HOSTS.map(|(_, name, _)| format!("-replace=module.etcd.kubelet_dropin.this[{name:?}]"));
    let args: Vec<&str> = APPLY.into_iter().chain(replace.iter().map(String::as_str)).collect();
    assert_rolls(workspace, &args, false, failures);
}

/// A registry that serves one image, on the operator's side of the network.
struct Mirror(Child);

impl Mirror {
    fn start(workspace: &Workspace) -> Mirror {
        let archive = workspace.path().join("image.tar");
        let export = lab::begin("h1", &format!("ctr -n k8s.io images export - {IMAGE}"));
        std::fs::write(&archive, export.wait_with_output().unwrap().stdout).unwrap();
        let mut command =
            lab::operator(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/registry.py"));
        command.arg(archive).args(["10.77.0.1", "5000"]).stderr(Stdio::null());
        Mirror(command.spawn().unwrap())
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// `ctr` does not see the mirrors in containerd's own configuration, and the lab has no crictl.
fn check_removal_and_join_through_a_mirror(workspace: &Workspace, failures: &mut Failures) {
    let _mirror = Mirror::start(workspace);
    let last = r#", infra2 = "10.77.0.13""#;
    lab::on("h3", "systemctl stop containerd");
    workspace.edit(last, "");
    failures.expect("removal", &workspace.run(&APPLY), true, &[]);
    lab::on(
        "h3",
        &format!(
            r#"set -e; cat >>{CONTAINERD} <<END
[plugins."io.containerd.grpc.v1.cri".registry.mirrors."registry.k8s.io"]
endpoint = ["http://10.77.0.1:5000"]
END
systemctl start containerd; ctr -n k8s.io images rm {IMAGE}"#
        ),
    );
    workspace.edit(r#""10.77.0.12""#, &format!(r#""10.77.0.12"{last}"#));
    failures.expect("mirror", &workspace.run(&APPLY), true, &["3 of 3 voting members healthy"]);
}

fn check_leftover_is_removed(workspace: &Workspace, failures: &mut Failures) {
    lab::on("h1", &format!("echo '# left by a power cut' >{TEST_POD}"));
    failures.expect("leftover", &workspace.run(&APPLY), true, &[&format!("remove {TEST_POD}")]);
    for (host, ..) in HOSTS {
        let manifests = lab::on(host, "ls -A /etc/kubernetes/manifests");
        if manifests != "etcd.yaml\n" {
            failures.add(format!("{host} has other manifests: {manifests}"));
        }
    }
}

fn check_restore_chooses_another_host(workspace: &Workspace, failures: &mut Failures) {
    workspace.run(&["snapshot", "save", "before.db"]).expect_exit(0);
    let before = pid("h1");
    lab::on("h1", "systemctl stop containerd");
    let start_containerd = |_| drop(lab::on("h1", "systemctl start containerd"));
    let args = ["restore", "-confirm=module.etcd", "-verbose", "before.db"];
    // By then, the restored member serves on another host, and the others are about to join.
    let restore = workspace.run_until(&args, Some("Restore complete!"), start_containerd);
    failures.expect("restore", &restore, true, &["infra1: run a test pod"]);
    if pid("h1") == before {
        failures.add("the restore has left the previous member running".to_owned());
    }
}

#[test]
#[ignore = "needs the lab"]
fn static_pods_that_could_not_start_again_are_not_stopped() {
    lab::reset();
    let workspace = Workspace::static_pods();
    let created = workspace.run(&APPLY).expect_exit(0);
    assert!(!created.out.contains("test pod"), "{}", created.out);
    let failures = &mut Failures::default();
    failures.expect("healthy", &workspace.run(&["status", "-detailed-exitcode"]), true, &[]);
    walk_through(&workspace, "h2", OF_STATIC_PODS, failures);
    check_leftover_is_removed(&workspace, failures);
    check_removal_and_join_through_a_mirror(&workspace, failures);
    check_kubelet_changes_are_rollouts(&workspace, failures);
    check_restore_chooses_another_host(&workspace, failures);

    lab::on("h2", "systemctl stop kubelet");
    lab::on("h3", "systemctl stop containerd");
    failures.expect("destroy", &workspace.run(&["destroy", "-auto-approve"]), true, &[]);
    std::mem::take(failures).assert_none();
    assert!(HOSTS.iter().all(|(host, ..)| !cluster::runs(host)));
}

#[test]
#[ignore = "needs the lab"]
fn services_that_could_not_start_again_are_not_stopped() {
    lab::reset();
    let workspace = Workspace::new().single_member();
    workspace.run(&APPLY).expect_exit(0);
    let mut failures = Failures::default();
    walk_through(&workspace, "h1", OF_SERVICES, &mut failures);

    // The command of `-before` can break a host after the plan has checked it.
    let before = pid("h1");
    let reboot = workspace.run(&["reboot", "-auto-approve", "-before=chmod 0750 /opt"]);
    failures.expect("-before", &reboot, false, &[REFUSED]);
    assert_eq!(pid("h1"), before);
    lab::on("h1", "chmod 0755 /opt; cd /etc/systemd/system; rm etcd.service");
    lab::on("h1", "systemctl mask etcd");
    failures.expect("destroy", &workspace.run(&["destroy", "-auto-approve"]), true, &[]);
    failures.assert_none();
    assert!(!cluster::runs("h1"));
}
