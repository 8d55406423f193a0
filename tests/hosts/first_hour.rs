//! Typical first-time mistakes in hosts or configuration. Quorate must report the cause quickly,
//! and after the fix the next apply must produce a healthy cluster.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::cluster::Client;
use crate::first_hour::Step::{Edit, Lab, On};
use crate::first_hour::When::{All, Always};
use crate::lab::{self, lab};
use crate::workspace::Workspace;

/// The deadline for reporting the cause. An idle machine needs a tenth of it, and the member
/// startup timeout is longer.
const REPORT_DEADLINE: Duration = Duration::from_secs(90);

/// A fault, its expected message and its fix.
struct Fault {
    name: &'static str,
    when: When,
    steps: &'static [Step],
    /// Words that must all appear in the output after the plan.
    words: &'static [&'static str],
    fix: &'static [Step],
}

#[derive(Clone, Copy)]
enum Step {
    /// A script on a host's console.
    On(&'static str, &'static str),
    /// A command of the lab.
    Lab(&'static str),
    /// A search and replace in the configuration.
    Edit(&'static str, &'static str),
}

/// When a row runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    /// The row always runs, also in CI.
    Always,
    /// The row runs only if `QUORATE_LAB_ROWS` selects it.
    All,
}

const ADDRESS: &str = "address     = each.value";
const MEMBERS: &str = "members            = local.members";

/// Faults that do not depend on kubelet. `host_failures` covers a full disk.
const SERVICE_FAULTS: &[Fault] = &[
    Fault {
        name: "the etcd client port is in use",
        when: Always,
        steps: &[On(
            "h2",
            "systemd-run --unit other socat TCP-LISTEN:2379,fork,reuseaddr EXEC:true",
        )],
        words: &["infra1", "2379", "socat"],
        fix: &[On("h2", "systemctl stop other")],
    },
    Fault {
        name: "a host is powered off",
        when: All,
        steps: &[Lab("off h3")],
        words: &["infra2", "unreachable"],
        fix: &[Lab("boot h3"), Lab("ready h3")],
    },
    Fault {
        name: "unknown etcd flag",
        when: All,
        steps: &[Edit(
            MEMBERS,
            "members            = local.members\n  extra_args         = { quota-backend-byte = \"1\" }",
        )],
        words: &["quota-backend-byte", "quota-backend-bytes"],
        fix: &[Edit("  extra_args         = { quota-backend-byte = \"1\" }\n", "")],
    },
    Fault {
        name: "mistyped member address",
        when: All,
        steps: &[Edit(
            MEMBERS,
            "members            = merge(local.members, { infra2 = \"10.77.0.31\" })",
        )],
        words: &["infra2", "10.77.0.31", "10.77.0.13"],
        fix: &[Edit("merge(local.members, { infra2 = \"10.77.0.31\" })", "local.members")],
    },
    Fault {
        name: "swapped member addresses",
        when: All,
        steps: &[Edit(
            MEMBERS,
            "members            = merge(local.members, { infra1 = \"10.77.0.13\", infra2 = \"10.77.0.12\" })",
        )],
        words: &["infra1", "10.77.0.13", "10.77.0.12"],
        fix: &[Edit(
            "merge(local.members, { infra1 = \"10.77.0.13\", infra2 = \"10.77.0.12\" })",
            "local.members",
        )],
    },
    Fault {
        name: "the same host for two members",
        when: All,
        steps: &[Edit(
            ADDRESS,
            "address     = each.key == \"infra1\" ? \"10.77.0.11\" : each.value",
        )],
        words: &["infra0", "infra1", "same"],
        fix: &[Edit("each.key == \"infra1\" ? \"10.77.0.11\" : each.value", "each.value")],
    },
    Fault {
        name: "a host's clock is a day ahead",
        when: All,
        steps: &[On(
            "h1",
            "printf '#!/bin/sh\\nexec /bin/date -d \"+1 day\" \"$@\"\\n' > /usr/local/bin/date; chmod +x /usr/local/bin/date",
        )],
        words: &["infra0", "clock"],
        fix: &[On("h1", "rm /usr/local/bin/date")],
    },
    Fault {
        name: "leftover etcd data",
        when: All,
        steps: &[On(
            "h2",
            "mkdir -p /var/lib/etcd/member/snap; touch /var/lib/etcd/member/snap/db",
        )],
        words: &["infra1", "/var/lib/etcd"],
        fix: &[On("h2", "rm -r /var/lib/etcd/member")],
    },
    Fault {
        name: "the data directory is a mount point",
        when: All,
        steps: &[On(
            "h1",
            "mkdir -p /var/lib/etcd; mount -t tmpfs disk /var/lib/etcd; mkdir /var/lib/etcd/lost+found",
        )],
        words: &[],
        fix: &[],
    },
    Fault {
        name: "the disk is read-only",
        when: All,
        steps: &[Lab("readonly h2 /etc/etcd")],
        words: &["infra1", "read-only"],
        fix: &[Lab("readonly h2 /etc/etcd off")],
    },
];

/// Waits for an initial member that the interrupted apply has left restarting with its guard.
const UNTIL_RESTARTED: &str = r#"timeout 90 bash -c '
    flag=$(grep -o "cluster-state=[a-z]*" /etc/kubernetes/manifests/etcd.yaml)
    is_healthy() { printf "GET /health HTTP/1.0\r\n\r\n" >&0; grep -q "200 OK"; }
    until grep -qs "$flag" "/proc/$(pidof -s etcd)/cmdline" && is_healthy <>/dev/tcp/127.0.0.1/2381
    do sleep 0.5; done'"#;

const STATIC_POD_FAULTS: &[Fault] = &[
    Fault {
        name: "the runtime has no CRI plugin",
        when: All,
        steps: &[On(
            "h1",
            "sed -i '1a disabled_plugins = [\"io.containerd.grpc.v1.cri\"]' /etc/containerd/config.toml; systemctl restart containerd",
        )],
        words: &["infra0", "CRI"],
        fix: &[On("h1", "sed -i 2d /etc/containerd/config.toml; systemctl restart containerd")],
    },
    Fault {
        name: "containerd imports its cgroup driver",
        when: All,
        steps: &[On(
            "h1",
            "cd /etc/containerd; mkdir conf.d; mv config.toml conf.d; printf 'version = 2\\nimports = [\"/etc/containerd/conf.d/*.toml\"]\\n' > config.toml; systemctl restart containerd",
        )],
        words: &[],
        fix: &[],
    },
    Fault {
        name: "the container runtime is stopped",
        when: All,
        steps: &[On("h1", "systemctl disable --now containerd")],
        words: &["infra0", "containerd"],
        fix: &[On("h1", "systemctl enable --now containerd")],
    },
    Fault {
        name: "swap is enabled",
        when: All,
        steps: &[Lab("swap h1 on")],
        words: &["infra0", "swap"],
        fix: &[Lab("swap h1 off")],
    },
    Fault {
        name: "the kubelet port is in use",
        when: All,
        steps: &[On(
            "h1",
            "systemd-run --unit other socat TCP-LISTEN:10250,fork,reuseaddr EXEC:true",
        )],
        words: &["infra0", "10250"],
        fix: &[On("h1", "systemctl stop other")],
    },
    Fault {
        name: "another drop-in overrides the kubelet command",
        when: All,
        steps: &[On(
            "h1",
            "printf '[Service]\\nExecStart=\\nExecStart=/usr/bin/kubelet\\n' > /etc/systemd/system/kubelet.service.d/90-site.conf",
        )],
        words: &["infra0", "90-site.conf"],
        fix: &[On("h1", "rm /etc/systemd/system/kubelet.service.d/90-site.conf")],
    },
    Fault {
        name: "kubelet is masked",
        when: All,
        steps: &[On("h1", "systemctl mask --now kubelet")],
        words: &["infra0", "masked"],
        fix: &[On("h1", "systemctl unmask kubelet")],
    },
    Fault {
        name: "kubelet is not installed",
        when: All,
        steps: &[On("h1", "mv /usr/bin/kubelet /root")],
        words: &["infra0", "kubelet"],
        fix: &[On("h1", "mv /root/kubelet /usr/bin")],
    },
    Fault {
        name: "kubelet is in /usr/local/bin",
        when: All,
        steps: &[On(
            "h1",
            "mv /usr/bin/kubelet /usr/local/bin; sed -i s,/usr/bin/kubelet,/usr/local/bin/kubelet, $(grep -rl /usr/bin/kubelet /lib/systemd/system /etc/systemd/system); systemctl daemon-reload",
        )],
        words: &[],
        fix: &[],
    },
    Fault {
        name: "kubelet version mismatch",
        when: All,
        steps: &[Edit("\"1.34.3\"", "\"1.33.4\"")],
        words: &["1.33.4", "1.34.3"],
        fix: &[],
    },
    Fault {
        name: "a host loses power during apply",
        when: All,
        steps: &[On(
            "h1",
            "systemd-run --on-active=5 --timer-property=AccuracySec=100ms systemctl poweroff --force --force",
        )],
        words: &["infra0", "connect"],
        fix: &[Lab("off h1"), Lab("boot h1"), Lab("ready h1")],
    },
    Fault {
        name: "a firewall blocks the etcd ports",
        when: All,
        steps: &[
            On("h1", "iptables -A INPUT -i eth0 -p tcp -m multiport --dports 2379,2380 -j DROP"),
            On("h2", "iptables -A INPUT -i eth0 -p tcp -m multiport --dports 2379,2380 -j DROP"),
            On("h3", "iptables -A INPUT -i eth0 -p tcp -m multiport --dports 2379,2380 -j DROP"),
        ],
        words: &["infra0", "2380"],
        fix: &[
            On("h1", "iptables -F INPUT"),
            On("h2", "iptables -F INPUT"),
            On("h3", "iptables -F INPUT"),
        ],
    },
    Fault {
        name: "the pause image is missing",
        when: All,
        steps: &[On("h1", "ctr -n k8s.io images rm registry.k8s.io/pause:3.10.1")],
        words: &["infra0", "CreatePodSandbox", "pause", "3.10.1"],
        fix: &[
            On(
                "h1",
                "ctr -n k8s.io images tag registry.k8s.io/pause:3.9 registry.k8s.io/pause:3.10.1",
            ),
            On("h2", UNTIL_RESTARTED),
            On("h3", UNTIL_RESTARTED),
        ],
    },
    Fault {
        name: "the etcd image is missing",
        when: All,
        steps: &[Edit(
            MEMBERS,
            "members            = local.members\n  image              = \"registry.example/etcd:3.5.99-0\"",
        )],
        words: &["infra0", "registry.example/etcd:3.5.99-0"],
        fix: &[Edit("  image              = \"registry.example/etcd:3.5.99-0\"\n", "")],
    },
    Fault {
        name: "an unstarted member is renamed",
        when: All,
        steps: &[On("h3", "systemctl mask --now kubelet")],
        words: &["infra2", "masked"],
        fix: &[On("h3", "systemctl unmask kubelet"), Edit("infra2", "etcd2")],
    },
    Fault {
        name: "an unstarted member is removed",
        when: Always,
        steps: &[On("h3", "systemctl mask --now kubelet")],
        words: &["infra2", "masked"],
        fix: &[Edit(", infra2 = \"10.77.0.13\"", "")],
    },
    Fault {
        name: "two unstarted members are removed while the first waits for quorum",
        when: All,
        steps: &[
            On("h2", "systemctl mask --now kubelet"),
            On("h3", "systemctl mask --now kubelet"),
        ],
        words: &["infra1", "infra2", "masked"],
        fix: &[Edit(", infra1 = \"10.77.0.12\", infra2 = \"10.77.0.13\"", "")],
    },
    Fault {
        name: "a member name has no entry in hosts",
        when: All,
        steps: &[Edit(
            MEMBERS,
            "members            = { etcd0 = \"10.77.0.11\", infra1 = \"10.77.0.12\", infra2 = \"10.77.0.13\" }",
        )],
        words: &["etcd0", "hosts"],
        fix: &[Edit(
            "{ etcd0 = \"10.77.0.11\", infra1 = \"10.77.0.12\", infra2 = \"10.77.0.13\" }",
            "local.members",
        )],
    },
    Fault {
        name: "uppercase member name",
        when: All,
        steps: &[Edit("infra2", "Infra2")],
        words: &["Infra2", "RFC 1123"],
        fix: &[Edit("Infra2", "infra2")],
    },
    Fault {
        name: "a host is a node of a Kubernetes cluster",
        when: All,
        steps: &[On("h1", "echo 'kind: Config' > /etc/kubernetes/kubelet.conf")],
        words: &["infra0", "kubelet.conf"],
        fix: &[On("h1", "rm /etc/kubernetes/kubelet.conf")],
    },
    Fault {
        name: "leftover kubeadm files",
        when: All,
        steps: &[On(
            "h1",
            "kubeadm init phase certs all --kubernetes-version 1.34.3; kubeadm init phase etcd local",
        )],
        words: &["infra0", "kubeadm reset"],
        fix: &[On("h1", "kubeadm reset -f")],
    },
];

impl Step {
    fn take(self, workspace: &Workspace) {
        match self {
            On(host, script) => drop(lab::on(host, script)),
            Lab(command) => drop(lab(&command.split(' ').collect::<Vec<_>>())),
            Edit(from, to) => workspace.edit(from, to),
        }
    }
}

/// Asserts that the cause is reported in time, and that apply converges after the fix.
fn check_reported_and_fixed(fault: &Fault, workspace: fn() -> Workspace) {
    lab::reset();
    let workspace = workspace();
    fault.steps.iter().for_each(|step| step.take(&workspace));
    if !fault.words.is_empty() {
        workspace.assert_prints_within(&["apply", "-auto-approve"], fault.words, REPORT_DEADLINE);
    }
    // If the plan was refused, what follows the fix is an ordinary first apply.
    let printed = fs::read_to_string(workspace.path().join("out"));
    let was_refused = printed.is_ok_and(|printed| !printed.contains("\nPlan: "));
    fault.fix.iter().for_each(|step| step.take(&workspace));
    if was_refused && workspace.objects().is_empty() && fault.when != Always {
        workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(2);
        return;
    }
    workspace.run(&["apply", "-auto-approve"]).expect_exit(0);
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    let is_member = |o: &&String| o.contains(".etcd_service.") || o.contains(".etcd_static_pod.");
    let members = workspace.objects().iter().filter(is_member).count();
    let addresses = lab::HOSTS.map(|(_, _, address)| address);
    Client::new().assert_one_cluster(&addresses[..members]);
}

fn check_faults(faults: &[Fault], workspace: fn() -> Workspace) {
    let mut failed = Vec::new();
    for fault in faults.iter().filter(|fault| lab::is_wanted(fault.name, fault.when == Always)) {
        println!("== {}", fault.name);
        let check = AssertUnwindSafe(|| check_reported_and_fixed(fault, workspace));
        failed.extend(catch_unwind(check).is_err().then_some(fault.name));
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
#[ignore = "needs the lab"]
fn mistakes_with_services_are_reported() {
    check_faults(SERVICE_FAULTS, Workspace::new);
}

#[test]
#[ignore = "needs the lab"]
fn mistakes_with_static_pods_are_reported() {
    check_faults(STATIC_POD_FAULTS, Workspace::static_pods);
}
