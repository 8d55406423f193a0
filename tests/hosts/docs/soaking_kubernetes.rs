//! The upgrade of the README's cluster in two steps, with a rollback in between.

use super::reader::assert_contains;
use super::running_apply::{Apply, unwrapped};
use super::shared_cluster::{Layout, SharedCluster};
use crate::{judge, lab};

const FIRST_STEP: &str = "upgrade-kubernetes.md#start-the-soak-period";
const WEBHOOK: &str = "{apiVersion: admissionregistration.k8s.io/v1, \
    kind: ValidatingWebhookConfiguration, metadata: {name: forgotten}, webhooks: [{\
    name: forgotten.example.org, admissionReviewVersions: [v1], sideEffects: None, \
    clientConfig: {service: {namespace: default, name: gone}}, \
    rules: [{apiGroups: [\"\"], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}]}";

fn new_version() -> String {
    lab::env("LAB_KUBERNETES")
}

fn declare(cluster: &SharedCluster, version: &str, emulated: Option<&str>) {
    let emulated = emulated.map_or("null".to_owned(), |emulated| format!("{emulated:?}"));
    let inputs = format!("kubernetes_version = {version:?}\nemulated_version = {emulated}");
    cluster.reader.configure("kubernetes", &inputs);
    cluster.reader.run("quorate init");
}

fn declare_soak(cluster: &SharedCluster) {
    declare(cluster, &new_version(), Some(&lab::kubernetes_before_upgrade()));
}

/// Asserts which release the components run, and which one everything else has.
fn assert_versions(cluster: &SharedCluster, components: &str, others: &str) {
    for host in cluster.hosts() {
        for name in ["kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
            let process = format!("/proc/$(pidof {name})");
            assert_contains(&lab::on(&host, &format!("{process}/exe --version")), components);
            let flags = lab::on(&host, &format!("cat {process}/cmdline"));
            assert_eq!(flags.contains("--emulated-version="), components != others, "{flags}");
        }
        assert_contains(&lab::on(&host, "/proc/$(pidof kubelet)/exe --version"), others);
    }
    let objects = "-n kube-system get configmap/kubeadm-config daemonset/kube-proxy -o yaml";
    let objects = judge::kubectl(objects);
    assert_contains(&objects, &format!("kubernetesVersion: v{others}"));
    assert_contains(&objects, &format!("kube-proxy:v{others}"));
    cluster.reader.run("quorate plan -detailed-exitcode");
}

fn assert_soaks(cluster: &SharedCluster) {
    assert_versions(cluster, &new_version(), &lab::kubernetes_before_upgrade());
}

fn forgotten_webhook_is_named_by_the_plan(cluster: &mut SharedCluster) {
    declare(cluster, &new_version(), None);
    judge::kubectl(&format!("apply -f - <<<'{WEBHOOK}'"));
    let refusal = cluster.reader.run_expecting("quorate plan", 1);
    judge::kubectl("delete validatingwebhookconfiguration forgotten");
    println!("{refusal}");
    assert_contains(&unwrapped(&refusal), "failed calling webhook forgotten.example.org");

    judge::kubectl("-n kube-system set env deployment/coredns BY_HAND=yes");
    let plan = unwrapped(&cluster.reader.run("quorate plan"));
    assert_contains(&plan, "env.BY_HAND.value, set by kubectl-set");
    assert_contains(&plan, "A copy is saved first, in /var/backups/kubernetes/coredns-");
    assert!(!plan.contains("untested"), "{plan}");
    declare(cluster, &lab::kubernetes_before_upgrade(), None);
}

fn first_step_changes_only_the_components(cluster: &mut SharedCluster) {
    cluster.reader.step(FIRST_STEP);
    declare_soak(cluster);
    println!("{}", judge::keeps_serving(|| cluster.reader.follow(FIRST_STEP)));
    assert_soaks(cluster);
    let both = format!("{} emulating {}", new_version(), lab::kubernetes_before_upgrade());
    assert_contains(&cluster.workspace.run(&["status"]).out, &both);
}

fn rollback_keeps_what_was_written_meanwhile(cluster: &mut SharedCluster) {
    judge::kubectl("create secret generic soaked --from-literal=by=new");
    let old = lab::kubernetes_before_upgrade();
    declare(cluster, &old, None);
    println!("{}", judge::keeps_serving(|| Apply::begin(cluster).expect_exit(0)));
    assert_versions(cluster, &old, &old);
    assert_eq!(judge::kubectl("get secret soaked -o jsonpath={.data.by} | base64 -d"), "new");
}

fn first_step_is_killed_and_resumed(cluster: &mut SharedCluster) {
    declare_soak(cluster);
    judge::keeps_serving(|| {
        let mut apply = Apply::begin(cluster);
        let has_switched = "grep -q emulated /etc/kubernetes/manifests/kube-apiserver.yaml";
        apply.run_until(|_| lab::succeeds_on("h2", has_switched));
        apply.kill();
        Apply::begin(cluster).expect_exit(0);
    });
    assert_soaks(cluster);
}

fn machine_is_replaced_during_the_soak_period(cluster: &mut SharedCluster) {
    cluster.reinstall(&["h5"]);
    cluster.balance(&["h2", "h3", "h5"]);
    cluster.workspace.edit(r#"cp0 = "10.77.0.11""#, r#"cp3 = "10.77.0.15""#);
    judge::keeps_serving(|| Apply::begin(cluster).expect_exit(0));
    lab::lab(&["off", "h1"]);
    assert_soaks(cluster);
}

fn second_step_completes_the_upgrade(cluster: &mut SharedCluster) {
    declare(cluster, &new_version(), None);
    let output = judge::keeps_serving(|| Apply::begin(cluster).expect_exit(0));
    println!("{output}");
    assert_contains(&output, "Completing the upgrade cannot be undone");
    assert_versions(cluster, &new_version(), &new_version());

    declare_soak(cluster);
    assert_contains(&cluster.reader.run_expecting("quorate plan", 1), "no longer be rolled back");
    declare(cluster, &new_version(), None);
}

#[test]
#[ignore = "needs the lab"]
fn upgrade_soaks_is_rolled_back_and_is_completed() {
    SharedCluster::run_rows(
        &Layout { version: lab::kubernetes_before_upgrade(), has_worker: false },
        &[
            ("webhook", forgotten_webhook_is_named_by_the_plan),
            ("first step", first_step_changes_only_the_components),
            ("first step's rollback", rollback_keeps_what_was_written_meanwhile),
            ("kill", first_step_is_killed_and_resumed),
            ("replacement", machine_is_replaced_during_the_soak_period),
            ("second step", second_step_completes_the_upgrade),
        ],
    );
}
