//! A change to a node counts only once the process has it, and nothing stops that could not start.

use crate::kubernetes::until;
use crate::lab;
use crate::serving_cluster::ServingCluster;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const MANIFESTS: &str = "/etc/kubernetes/manifests";

/// Runs a command, and asserts its exit status and parts of its output, however they are wrapped.
#[track_caller]
fn expect(cluster: &ServingCluster, args: &[&str], status: i32, parts: &[&str]) -> String {
    let run = cluster.workspace.run(args).expect_exit(status);
    let words = run.out.split_whitespace().chain(run.err.split_whitespace());
    let output = words.filter(|word| *word != "│").collect::<Vec<_>>().join(" ");
    for part in parts {
        assert!(output.contains(part), "{part:?} is not in:\n{}{}", run.out, run.err);
    }
    output
}

fn assert_in_effect(cluster: &ServingCluster) {
    let output = expect(cluster, &["plan", "-detailed-exitcode"], 0, &[]);
    assert!(!output.contains("not in effect"), "{output}");
}

fn unmounted_and_missing_files_are_refused(cluster: &ServingCluster) {
    cluster.set("api_server_args", r#"{ audit-policy-file = "/audit/policy.yaml" }"#);
    expect(cluster, &["plan"], 1, &["/audit/policy.yaml", "extraVolumes"]);
    let volume = r#"[{ name = "audit", hostPath = "/srv/audit", mountPath = "/audit" }]"#;
    cluster.set("api_server_volumes", volume);
    expect(cluster, &["plan"], 1, &["/srv/audit/policy.yaml is missing"]);
    cluster.reset_configuration();
}

/// Runs a command in the manifests directory of h4, and waits until another scheduler is ready.
/// The UID of a static pod depends on its file name, so even a copy replaces the pod.
fn replace_scheduler(cluster: &ServingCluster, command: &str) {
    let pod = "-n kube-system pod/kube-scheduler-cp0";
    let uid = format!("get {pod} -o jsonpath={{.metadata.uid}}");
    let old = cluster.kubectl(&uid);
    lab::on("h4", &format!("cd {MANIFESTS}; {command}"));
    until("the scheduler is replaced", || cluster.try_kubectl(&uid).is_ok_and(|new| new != old));
    let is_ready = format!("wait {pod} --for=condition=Ready --timeout=5s");
    until("the scheduler is ready", || cluster.try_kubectl(&is_ready).is_ok());
}

fn component_that_could_not_start_is_not_stopped(cluster: &ServingCluster) {
    replace_scheduler(cluster, "cp kube-scheduler.yaml scheduler.bak");
    lab::on("h5", "mv /etc/kubernetes/scheduler.conf /root");
    let causes = ["scheduler.bak defines the same pod", "scheduler.conf is missing"];
    expect(cluster, &["status"], 0, &causes);
    expect(cluster, &["restart", "cp1", "-auto-approve"], 1, &causes[1..]);
    cluster.set("scheduler_args", "{ v = 3 }");
    expect(cluster, &APPLY, 1, &causes);
    cluster.reset_configuration();
    replace_scheduler(cluster, "rm scheduler.bak; touch kube-scheduler.yaml");
    lab::on("h5", "mv /root/scheduler.conf /etc/kubernetes");
}

fn setting_that_a_flag_overrides_is_refused(cluster: &ServingCluster) {
    let flags = "/var/lib/kubelet/kubeadm-flags.env";
    lab::on("h6", &format!("cp -p {flags} /root/flags; sed -i 's/=\"/&--max-pods=90 /' {flags}"));
    cluster.set("kubelet_configuration", "{ maxPods = 70 }");
    let causes = ["Worker is left out", "worker0", "--max-pods overrides maxPods"];
    expect(cluster, &["plan"], 3, &causes);
    cluster.reset_configuration();
    lab::on("h6", &format!("mv /root/flags {flags}"));
}

fn process_with_other_flags_is_found_behind_a_correct_manifest(cluster: &ServingCluster) {
    lab::on(
        "h5",
        &format!(
            "cd {MANIFESTS}; cp -p kube-scheduler.yaml .original
             sed 's/^    - kube-scheduler$/&\\n    - --v=1/' .original > .edited
             mv .edited kube-scheduler.yaml
             timeout 120 sh -c 'until grep -qs -e --v=1 /proc/$(pidof -s kube-scheduler)/cmdline
               do sleep 1; done'
             systemctl stop kubelet; mv .original kube-scheduler.yaml"
        ),
    );
    expect(cluster, &["plan"], 1, &["differs from its manifest in --v", "restart kubelet"]);
    lab::on(
        "h5",
        "old=$(pidof kube-scheduler); systemctl start kubelet
         timeout 120 sh -c \"while test -e /proc/$old || ! pidof kube-scheduler; do sleep 1; done\"",
    );
}

fn process_that_is_older_than_its_file_is_restarted(cluster: &ServingCluster) {
    let pids = || [lab::on("h4", "pidof kube-controller-manager"), lab::on("h7", "pidof kubelet")];
    let before = pids();
    lab::on("h4", "kubeadm certs renew controller-manager.conf");
    lab::on("h7", "touch /var/lib/kubelet/config.yaml");
    expect(cluster, &APPLY, 0, &["controller-manager.conf changed", "config.yaml changed"]);
    assert!(pids().iter().zip(&before).all(|(after, before)| after != before));
    assert_in_effect(cluster);
}

fn renewal_names_another_static_pod(cluster: &ServingCluster) {
    let manifest = "{apiVersion: v1, kind: Pod, metadata: {name: vip}, spec: {hostNetwork: true, \
        containers: [{name: vip, image: 'lab.test/busybox:1', command: [sleep, 1h], \
        volumeMounts: [{name: a, mountPath: /a}]}], terminationGracePeriodSeconds: 1, \
        volumes: [{name: a, hostPath: {path: /etc/kubernetes/admin.conf}}]}}";
    lab::on("h4", &format!("printf '%s\\n' --- \"{manifest}\" > {MANIFESTS}/kube-vip.yaml"));
    let renewal = r#"-replace=module.kubernetes.kubeadm_node.control_plane["cp0"]"#;
    expect(cluster, &["plan", renewal], 0, &["kube-vip.yaml on cp0", "sleep 30"]);
    lab::on("h4", &format!("rm {MANIFESTS}/kube-vip.yaml"));
}

/// Encryption cannot be turned off again, so this row comes last.
fn keys_below_an_extra_volume_are_found(cluster: &ServingCluster) {
    let path = "/etc/kubernetes/pki/keys.yaml";
    let keys = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n\
                resources: [{resources: [secrets], providers: [{identity: {}}]}]";
    for host in ["h4", "h5"] {
        lab::on(host, "mkdir -p /srv/cis");
    }
    cluster.set("api_server_args", &format!("{{ encryption-provider-config = {path:?} }}"));
    let volume = r#"[{ name = "cis", hostPath = "/srv/cis", mountPath = "/etc/kubernetes" }]"#;
    cluster.set("api_server_volumes", volume);
    expect(cluster, &["plan"], 1, &["keys are not declared"]);
    cluster.set("files", &format!("{{ {path:?} = sensitive({keys:?}) }}"));
    expect(cluster, &APPLY, 0, &[path]);
    let planned = expect(cluster, &["plan", "-detailed-exitcode"], 0, &[]);
    assert!(!planned.contains("not compared"), "{planned}");
    assert_in_effect(cluster);

    lab::on("h4", &format!("cp -p {path} /root/keys.yaml; touch {path}"));
    expect(cluster, &["plan", "-detailed-exitcode"], 2, &["keys.yaml changed"]);
    lab::on("h4", &format!("cp -p /root/keys.yaml {path}"));
}

#[test]
#[ignore = "needs the lab"]
fn changes_reach_the_processes_or_are_refused() {
    ServingCluster::run_rows(&[
        ("refused: files", unmounted_and_missing_files_are_refused),
        ("refused: start", component_that_could_not_start_is_not_stopped),
        ("refused: kubelet flag", setting_that_a_flag_overrides_is_refused),
        ("process: flags", process_with_other_flags_is_found_behind_a_correct_manifest),
        ("process: files", process_that_is_older_than_its_file_is_restarted),
        ("process: static pod", renewal_names_another_static_pod),
        ("nested volumes", keys_below_an_extra_volume_are_found),
    ]);
}
