//! Rotates the keys of the README's cluster with two workers. The rows build on each other.
//!
//! The module's name keeps `tests/run-lab` from running it beside another Kubernetes cluster.

use std::fs;

use super::reader::{assert_contains, script};
use super::running_apply::Apply;
use super::shared_cluster::{Layout, SharedCluster};
use crate::kubernetes::until;
use crate::{judge, lab};

const HOSTS: [&str; 5] = ["h1", "h2", "h3", "h4", "h5"];
const UNAUTHORIZED: &str = "You must be logged in to the server";
/// The options of kubectl on h1 for the old `admin.conf`, kubelet certificate and token.
const OLD_CREDENTIALS: [&str; 3] = [
    "--client-certificate=/root/admin.pem --client-key=/root/admin.pem",
    "--client-certificate=/root/kubelet.pem --client-key=/root/kubelet.pem",
    "--token=$(cat /root/token)",
];

/// Pods that call the API with their tokens. Like client-go, they read the CAs only once.
const CALLERS: &str = r#"
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: caller, namespace: kube-system }
spec:
  selector: { matchLabels: { app: caller } }
  template:
    metadata: { labels: { app: caller } }
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{ operator: Exists }]
      nodeSelector: { caller: "yes" }
      volumes:
        - { name: kubectl, hostPath: { path: /usr/local/bin/kubectl } }
        - { name: lib, hostPath: { path: /lib } }
        - { name: lib64, hostPath: { path: /lib64 } }
      containers:
        - name: caller
          image: lab.test/busybox:1
          volumeMounts:
            - { name: kubectl, mountPath: /kubectl }
            - { name: lib, mountPath: /lib, readOnly: true }
            - { name: lib64, mountPath: /lib64, readOnly: true }
          workingDir: /var/run/secrets/kubernetes.io/serviceaccount
          command:
            - sh
            - -c
            - |
              cp ca.crt /ca.crt
              while sleep 2; do
                /kubectl --server=https://$KUBERNETES_SERVICE_HOST --certificate-authority=/ca.crt \
                  --token=$(cat token) --request-timeout=5s get --raw /api >/dev/null &&
                  echo answered
              done
"#;

/// Returns the reply of each server to each of the [`OLD_CREDENTIALS`].
fn replies_to_old_credentials() -> Vec<String> {
    let pod = "-n kube-system get endpoints metrics-server -o jsonpath={..addresses[0].ip}";
    let mut servers = vec![(format!("{}:10250", judge::kubectl(pod)), "/apis")];
    servers.extend((11..=13).map(|number| (format!("10.77.0.{number}:6443"), "/api")));
    servers.extend((11..=15).map(|number| (format!("10.77.0.{number}:10250"), "/healthz")));
    let mut replies = Vec::new();
    for (server, path) in servers {
        for credentials in OLD_CREDENTIALS {
            let reply = lab::on(
                "h1",
                &format!(
                    "kubectl --kubeconfig=/dev/null --insecure-skip-tls-verify {credentials} \
                     --server=https://{server} get --raw {path} 2>&1 || true"
                ),
            );
            replies.push(format!("{server} {credentials}: {reply}"));
        }
    }
    replies
}

fn assert_old_keys_are_useless() {
    until("kubectl top shows every node", || {
        let top = judge::kubectl("top nodes --no-headers 2>&1 || true");
        top.lines().filter(|line| line.contains('%')).count() == HOSTS.len()
    });
    for reply in replies_to_old_credentials() {
        assert_contains(&reply, UNAUTHORIZED);
    }
    let cas = lab::on("h1", "cat /etc/kubernetes/pki/ca.crt");
    assert_eq!(cas.matches("BEGIN").count(), 1);
    assert_only_published(&cas);
}

/// Checks that the ConfigMaps have the `cas` of h1, and no others.
fn assert_only_published(cas: &str) {
    for (name, key) in
        [("extension-apiserver-authentication", "client-ca-file"), ("kube-root-ca.crt", r"ca\.crt")]
    {
        let get = format!("-n kube-system get configmap {name} -o 'jsonpath={{.data.{key}}}'");
        assert_eq!(judge::kubectl(&get).trim(), cas.trim(), "{name}");
    }
    let encoded = lab::on("h1", "base64 -w0 /etc/kubernetes/pki/ca.crt");
    let info =
        judge::kubectl("-n kube-public get configmap cluster-info -o jsonpath={..kubeconfig}");
    assert_contains(&info, encoded.trim());
}

/// The restart of an API server can end a request, but none may fail because of a key.
fn assert_callers_kept_working() {
    let log = judge::kubectl("-n kube-system logs -l app=caller --tail=-1");
    let (answers, failures): (Vec<&str>, Vec<&str>) = log.lines().partition(|it| *it == "answered");
    println!("{} calls were answered, and these failed: {failures:#?}", answers.len());
    assert!(answers.len() > 10 * failures.len());
    assert!(!log.contains(UNAUTHORIZED) && !log.contains("x509"));
}

fn keys_are_copied(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    cluster.reinstall(&["h5"]);
    let workers = r#"workers = { worker0 = "10.77.0.14", worker1 = "10.77.0.15" }"#;
    reader.configure("kubernetes", workers);
    reader.run("quorate apply");

    let release = script("metrics-server", &[]);
    let release = release.trim();
    for host in HOSTS {
        let copy = format!("{}/hosts/{host}/root/root/image.tar", lab::env("LAB_DIR"));
        fs::copy(format!("{release}/image.tar"), copy).unwrap();
        lab::on(host, "ctr -n k8s.io images import /root/image.tar && rm /root/image.tar");
    }
    judge::kubectl(&format!("apply -k {release}/manifests"));
    // It must outlive the worker that is off, and the control plane node that is reinstalled.
    let on_worker0 = r#"{"spec":{"template":{"spec":{"nodeName":"worker0"}}}}"#;
    judge::kubectl(&format!("-n kube-system patch deployment metrics-server -p '{on_worker0}'"));
    judge::kubectl("label nodes cp0 worker0 caller=yes");
    judge::kubectl(&format!("apply -f - <<'END'{CALLERS}END"));
    judge::kubectl("-n kube-system rollout status deployment metrics-server --timeout=240s");

    let pair = lab::on("h4", "cat /var/lib/kubelet/pki/kubelet-client-current.pem");
    let token = judge::kubectl("create token default --duration=24h");
    lab::on(
        "h1",
        &format!(
            "cd /root; echo '{pair}' > kubelet.pem; echo '{}' > token
             sed -n 's/.*client-.*-data: //p' /etc/kubernetes/admin.conf | base64 -d > admin.pem",
            token.trim()
        ),
    );
    for reply in replies_to_old_credentials() {
        assert!(!reply.contains(UNAUTHORIZED) && !reply.contains("Unable to connect"), "{reply}");
    }
    reader.run("rm -f ~/before.db; quorate snapshot save ~/before.db");
    reader.run("mkdir -p ~/before; cp -r . ~/before");
}

fn plan_names_what_an_administrator_keeps(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    let recipient = |command| reader.run(&format!("{command} 2>&1 | grep -om1 'age1[a-z0-9]*'"));
    let (own, other) = (recipient("cat ~/.config/quorate/identity.txt"), recipient("age-keygen"));
    let set_recipients = |recipients: &[&str]| {
        let seal = format!("quorate {{\nseal {{ recipients = {recipients:?} }}\n}}");
        fs::write(reader.terminal.dir().join("seal.hcl"), seal).unwrap();
    };
    set_recipients(&[own.trim(), other.trim()]);
    let private = r#"registries = { "r.example" = { username = "ada", password = "hunter2" } }"#;
    reader.configure("preparation", private);
    reader.run("quorate apply");

    set_recipients(&[own.trim()]);
    let output = reader.run("quorate apply");
    println!("{output}");
    let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
    for edit in [
        "`certificate_authorities` in module.etcd",
        "`certificate_authorities` in module.kubernetes",
        "`encryption_keys` in module.kubernetes",
        "the password of r.example",
    ] {
        assert_contains(&output, edit);
    }
}

fn new_keys_are_trusted(cluster: &mut SharedCluster) {
    let output =
        judge::keeps_serving(|| cluster.reader.follow("rotate-keys.md#step-1-trust-the-new-keys"));
    println!("{output}");
    assert_contains(&output, "step 1 of 3 is done");
    assert_callers_kept_working();
    judge::deploy("h1");
    cluster.reader.run("quorate plan -detailed-exitcode");
}

/// Leaves h1 with an `admin.conf` that trusts only the new CA, while the others have the old one.
fn kill_after_first_renewal(cluster: &SharedCluster) {
    let certificate = || lab::on("h1", "cat /etc/kubernetes/pki/apiserver.crt");
    let old = certificate();
    let mut apply = Apply::begin(cluster);
    apply.run_until(|_| certificate() != old);
    apply.kill();
    // The apply may already have repaired that file.
    lab::on("h1", "kubeadm certs renew admin.conf");
}

fn new_keys_sign_while_a_worker_is_off(cluster: &mut SharedCluster) {
    const SECTION: &str = "rotate-keys.md#step-2-sign-with-the-new-keys";
    let reader = &mut cluster.reader;
    reader.step(SECTION);
    let refusal = reader.run_expecting("quorate plan", 1);
    println!("{refusal}");
    assert_contains(&refusal, "daemonset/caller");
    assert_contains(&refusal, "deployment/metrics-server");
    assert!(!refusal.contains("coredns") && !refusal.contains("kube-proxy"), "{refusal}");
    for (_, command) in refusal.lines().filter_map(|line| line.split_once("kubectl -n ")) {
        judge::kubectl(&format!("-n {command}"));
    }
    for namespace in ["kube-system", "judge"] {
        judge::kubectl(&format!("-n {namespace} rollout status deploy,ds --timeout=240s"));
    }

    kill_after_first_renewal(cluster);

    let reader = &mut cluster.reader;
    lab::lab(&["off", "h5"]);
    judge::kubectl("wait node worker1 --for=condition=Ready=Unknown --timeout=120s");
    // An apply that leaves a host out exits with status 3.
    let output = judge::keeps_serving(|| reader.run_expecting("quorate apply", 3));
    println!("{output}");
    assert_contains(&output, "step 2 of 3 is done");
    lab::lab(&["boot", "h5"]);
    lab::lab(&["ready", "h5"]);
    println!("{}", reader.follow(SECTION));
    assert_callers_kept_working();
    judge::deploy("h1");
    reader.run("quorate plan -detailed-exitcode");
}

fn node_joins_between_the_steps(cluster: &mut SharedCluster) {
    cluster.reinstall(&["h3"]);
    println!("{}", cluster.reader.run("quorate apply"));
    let node = r#"module.kubernetes.kubeadm_node.control_plane["cp1"]"#;
    cluster.reader.run(&format!("quorate apply -replace='{node}'"));
    cluster.reader.run("quorate plan -detailed-exitcode");
}

fn old_keys_are_removed(cluster: &mut SharedCluster) {
    let reader = &mut cluster.reader;
    reader.run("rm ~/.kube/config; quorate kubernetes kubeconfig ~/.kube/config");
    let output =
        judge::keeps_serving(|| reader.follow("rotate-keys.md#step-3-remove-the-old-keys"));
    println!("{output}");
    assert_contains(&output, "rotation has ended: only");
    assert_old_keys_are_useless();
    assert_callers_kept_working();
    reader.run("kubectl get nodes && quorate plan -detailed-exitcode && quorate status");
}

fn snapshot_brings_no_old_key_back(cluster: &mut SharedCluster) {
    println!("{}", cluster.reader.run("quorate restore ~/before.db"));
    assert_old_keys_are_useless();
    until("kubectl logs works", || {
        let log = judge::try_kubectl("-n kube-system logs -l app=caller --tail=1");
        log.is_ok_and(|log| log == "answered\nanswered\n")
    });
}

fn rebuild_brings_no_old_key_back(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    reader.run("rm -f ~/after.db; quorate snapshot save ~/after.db");
    let cas = lab::on("h1", "cat /etc/kubernetes/pki/ca.crt");
    cluster.reinstall(&HOSTS[..3]);
    let refusal = reader.run_expecting("(cd ~/before; quorate restore ~/after.db)", 1);
    assert_contains(&refusal, "State is older than the snapshot's keys");
    assert!(!lab::succeeds_on("h1", "test -e /etc/kubernetes/pki/ca.key"));

    println!("{}", reader.run("quorate restore ~/before.db"));
    assert_eq!(lab::on("h1", "cat /etc/kubernetes/pki/ca.crt"), cas);
    assert_only_published(&cas);
}

#[test]
#[ignore = "needs the lab"]
fn keys_are_rotated_while_the_workload_serves() {
    SharedCluster::run_rows(
        &Layout { has_worker: true, ..Layout::readme() },
        &[
            ("copy", keys_are_copied),
            ("leave", plan_names_what_an_administrator_keeps),
            ("trust", new_keys_are_trusted),
            ("sign", new_keys_sign_while_a_worker_is_off),
            ("join", node_joins_between_the_steps),
            ("remove", old_keys_are_removed),
            ("restore", snapshot_brings_no_old_key_back),
            ("rebuild", rebuild_brings_no_old_key_back),
        ],
    );
}
