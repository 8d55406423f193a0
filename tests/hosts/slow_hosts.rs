//! Slow or busy hosts cause no spurious diffs, and steps wait for them.

use crate::lab;
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];

/// Makes SSH authentication slower than the response timeout, and delays `kubelet --version`.
const SLOW: &str = r#"
    sed -i '1i account optional pam_exec.so /bin/sleep 12' /etc/pam.d/sshd
    mv /usr/bin/kubelet /usr/bin/kubelet.slow
    printf '#!/bin/sh\n[ "$1" != --version ] || sleep 7\nexec /usr/bin/kubelet.slow "$@"\n' > /usr/bin/kubelet
    chmod +x /usr/bin/kubelet
"#;

/// Holds the lock of apt's lists, as `apt-get update` does on a host that has just booted.
const UPDATE: &str = r#"mkdir -p /var/lib/apt/lists && exec perl -MFcntl -e '
    open(my $lock, ">>", "/var/lib/apt/lists/lock") or die;
    my $whole = pack("s s x!8 l! l! i x4", F_WRLCK, 0, 0, 0, 0);
    fcntl($lock, F_SETLK, $whole) or die;
    sleep 15'"#;

#[test]
#[ignore = "needs the lab"]
fn apply_waits_for_the_apt_lock() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.add(
        "resource \"host_package\" \"client\" {\n  host  = data.host.member[\"infra0\"]\n  names = [\"etcd-client\"]\n}\n",
    );
    let mut update = lab::begin("h1", UPDATE);
    workspace.run(&[&APPLY[..], &["-target=host_package.client"]].concat()).expect_exit(0);
    assert!(update.wait().unwrap().success());
    lab::on("h1", "command -v etcdctl");
}

#[test]
#[ignore = "needs the lab"]
fn slow_host_causes_no_diff() {
    lab::reset();
    let workspace = Workspace::static_pods();
    workspace.run(&APPLY).expect_exit(0);
    lab::on("h2", SLOW);
    let plan = workspace.run(&PLAN).expect_exit(0);
    assert!(!plan.err.contains("healthy"), "{}", plan.err);

    lab::on("h3", "pkill -STOP -x etcd");
    let plan = workspace.run(&PLAN).expect_exit(0);
    assert!(
        plan.err.contains("infra2 cannot be queried: no answer within 10 seconds"),
        "{}",
        plan.err
    );
    lab::on("h3", "pkill -CONT -x etcd");
}
