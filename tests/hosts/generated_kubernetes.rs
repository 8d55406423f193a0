//! Adopts the clusters that kubeadm's guide and other projects' configurations lead to.

use std::fs;

use crate::external_etcd::script;
use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::workspace::Workspace;

const PROCESSES: &str =
    "pidof etcd kube-apiserver kubelet; ls -l --full-time /etc/kubernetes/manifests";
const DECLINED: &str = "The control plane is not adopted";

/// The files in `tests/lab/kubeadm-configs`, and why each is declined.
const CONFIGURATIONS: [(&str, Option<&str>); 5] = [
    ("kind", None),
    ("kubeone", None),
    ("cluster-api", None),
    ("minikube", Some("`certificatesDir` is \"/var/lib/minikube/certs\"")),
    ("kubespray", Some("`certificatesDir` is \"/etc/kubernetes/ssl\"")),
];

fn set_up_node(configuration: &str) {
    lab::lab(&["reset", "h1"]);
    lab::lab(&["kubernetes", "h1"]);
    let path =
        format!("{}/tests/lab/kubeadm-configs/{configuration}.yaml", env!("CARGO_MANIFEST_DIR"));
    let version = format!("kubernetesVersion: v{}\n---", lab::env("LAB_KUBERNETES"));
    let text = fs::read_to_string(path).unwrap().replace("---", &version);
    let tolerance = if lab::has_new_kubernetes() { "failCgroupV1: false\n" } else { "" };
    lab::on(
        "h1",
        &format!(
            "cat > /root/kubeadm.yaml <<'END'\n{text}{tolerance}END
             kubeadm init --config /root/kubeadm.yaml --ignore-preflight-errors=all
             timeout 120 sh -c 'until kubectl --kubeconfig=/etc/kubernetes/admin.conf \\
               -n kube-system wait --for=condition=Ready pod/kube-apiserver-h1; do sleep 1; done'"
        ),
    );
}

/// Applies what `adopt` has written, and asserts that nothing restarts and nothing is left to do.
fn import(workspace: &Workspace, hosts: &[&str]) {
    let running = || hosts.iter().map(|host| lab::on(host, PROCESSES)).collect::<Vec<_>>();
    let before = running();
    let key = lab::on("h1", "cat /etc/kubernetes/pki/etcd/ca.key");
    let values = workspace.path().join("key.vars.hcl");
    fs::write(&values, format!("ca_key = <<EOT\n{key}EOT\n")).unwrap();
    let values = format!("-var-file={}", values.display());
    workspace.run(&[&APPLY[..], &[&values]].concat()).expect_exit(0);
    workspace.shell("cat main.hcl; rm imports.hcl kubernetes-imports.hcl");
    workspace.run(&PLAN).expect_exit(0);
    assert_eq!(running(), before);
}

#[test]
#[ignore = "needs the lab"]
fn configurations_of_other_projects_are_adopted_or_declined_with_the_reason() {
    for (name, reason) in CONFIGURATIONS {
        if !lab::is_wanted(name, true) {
            continue;
        }
        set_up_node(name);
        let workspace = Workspace::empty();
        let warnings = workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0).err;
        assert_eq!(warnings.contains(DECLINED), reason.is_some(), "{name}: {warnings}");
        match reason {
            Some(reason) => assert!(warnings.contains(reason), "{name}: {warnings}"),
            None => import(&workspace, &["h1"]),
        }
        println!("row passed: {name}");
    }
}

/// The named host is a member, so `adopt` has to find the API servers in etcd.
#[test]
#[ignore = "needs the lab"]
fn cluster_with_the_external_etcd_of_the_guide_is_adopted_and_reconfigured() {
    lab::lab(&["down"]);
    lab::lab(&["up", "5"]);
    for node in ["h4", "h5"] {
        lab::lab(&["kubernetes", node]);
    }
    script("guide", &["--mux", "--kubernetes"]);
    let workspace = Workspace::empty();
    let warnings = workspace.run(&["adopt", "root@10.77.0.11"]).expect_exit(0).err;
    assert!(!warnings.contains(DECLINED), "{warnings}");
    import(&workspace, &["h1", "h2", "h3", "h4", "h5"]);

    workspace.edit("dns = {", "scheduler = { extraArgs = { v = \"2\" } }\ndns = {");
    workspace.run(&APPLY).expect_exit(0);
    for node in ["h4", "h5"] {
        lab::on(node, "grep -a -e --v=2 /proc/$(pidof kube-scheduler)/cmdline");
    }
    workspace.run(&PLAN).expect_exit(0);
}
