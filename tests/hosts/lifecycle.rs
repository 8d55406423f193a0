//! The lifecycle of static pods, from bare hosts to `destroy`.

use crate::clients;
use crate::cluster::{self, Client};
use crate::golden::{after_plan, check, transcript};
use crate::lab::{self, HOSTS};
use crate::secrets::{self, STATIC_POD};
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];

#[test]
#[ignore = "needs the lab"]
fn static_pods_are_created_repaired_and_destroyed() {
    lab::reset();
    let mut workspace = Workspace::static_pods();
    workspace.set_env("QUORATE_CLI_ARGS_plan", "");
    let before = HOSTS.map(|(host, ..)| lab::files(host));

    let plan = workspace.run(&PLAN).expect_exit(2);
    check("plan.txt", &transcript(&workspace, &PLAN, &plan));
    let (apply, arguments) = secrets::watching_hosts(&STATIC_POD, || {
        secrets::watching_arguments(|| workspace.run(&APPLY))
    });
    let apply = apply.expect_exit(0);
    check("apply.txt", after_plan(&transcript(&workspace, &APPLY, &apply)));

    let client = Client::new();
    client.assert_healthy();
    client.assert_requires_client_certificate();
    cluster::assert_manifests_match_kubeadm();
    clients::assert_etcdctl_is_transparent(&workspace, HOSTS.len());
    let quiet = workspace.run(&PLAN).expect_exit(0);
    check("quiet.txt", &transcript(&workspace, &PLAN, &quiet));
    secrets::assert_not_leaked(&STATIC_POD, &workspace, &arguments);

    check_drift_is_repaired(&workspace);
    secrets::assert_not_leaked(&STATIC_POD, &workspace, &arguments);

    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    HOSTS.iter().for_each(|(host, ..)| cluster::wait_for_exit(host));
    assert_eq!(HOSTS.map(|(host, ..)| lab::files(host)), before);
    assert!(workspace.objects().is_empty());
}

/// Checks that the plan reports exactly three manual changes, and that apply reverts them.
fn check_drift_is_repaired(workspace: &Workspace) {
    let drop_in = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf";
    lab::on("h1", &format!("echo '# by hand' >> {drop_in}"));
    lab::on("h2", "rm /etc/kubernetes/pki/etcd/server.key");
    lab::on("h3", "chmod 0600 /etc/kubernetes/pki/etcd/ca.crt");

    let plan = workspace.run(&PLAN).expect_exit(2);
    let changed = plan.out.lines().filter_map(|line| line.split_once(" has changed"));
    let changed: Vec<&str> = changed.map(|(object, _)| object).collect();
    let expected = [
        r#"  # module.etcd.host_file.ca["infra2"]"#,
        r#"  # module.etcd.kubelet_dropin.this["infra0"]"#,
        r#"  # module.etcd.pki_certificate.server["infra1"]"#,
    ];
    assert_eq!(changed, expected);
    check("drift.txt", &transcript(workspace, &PLAN, &plan));

    let apply = workspace.run(&APPLY).expect_exit(0);
    check("repaired.txt", after_plan(&transcript(workspace, &APPLY, &apply)));
    workspace.run(&PLAN).expect_exit(0);
    assert_eq!(lab::on("h3", "stat -c %a /etc/kubernetes/pki/etcd/ca.crt"), "644\n");
    assert!(!cluster::read("h1", drop_in).contains("by hand"));
    Client::new().assert_healthy();
}
