//! Gives people access to the README's cluster, and takes it away. The rows build on each other.
//!
//! The module's name keeps `tests/run-lab` from running it beside another Kubernetes cluster.

use super::reader::{Reader, assert_contains};
use super::shared_cluster::{Layout, SharedCluster};
use crate::judge;
use crate::kubernetes::until;

const SERVERS: [&str; 3] = ["cp0", "cp1", "cp2"];

/// Runs kubectl with a file in the home directory. The output includes any error.
fn kubectl(reader: &Reader, file: &str, words: &str) -> String {
    reader.run(&format!("kubectl --kubeconfig ~/{file} {words} 2>&1 || true"))
}

/// Waits until each API server gives this answer to the holder of a file.
fn assert_answer(reader: &Reader, file: &str, answer: &str) {
    for server in SERVERS {
        let request = format!("--context={server} get service kubernetes -o name");
        until(&format!("{server} answers {file} with {answer}"), || {
            kubectl(reader, file, &request).contains(answer)
        });
    }
}

fn assert_works(reader: &Reader, file: &str) {
    assert_answer(reader, file, "service/kubernetes");
}

fn assert_forbidden(reader: &Reader, file: &str) {
    assert_answer(reader, file, "Error from server (Forbidden)");
}

/// Applies ada, who is the reader of the page, and some other users.
fn declare(reader: &Reader, others: &str) -> String {
    reader.configure("kubernetes", &format!(r#"users = {{ ada = "cluster-admin", {others} }}"#));
    reader.run("quorate apply")
}

fn issue(reader: &Reader, file: &str, user: &str) {
    reader.run(&format!("rm -f ~/{file}; quorate kubernetes kubeconfig ~/{file} -user={user}"));
}

fn colleague_comes_and_goes(cluster: &mut SharedCluster) {
    let reader = &mut cluster.reader;
    reader.run("rm -f ~/bob.conf");
    let granted = reader.follow("access.md#give-a-colleague-access");
    println!("{granted}");
    assert_contains(&granted, "+ bob gets the ClusterRole view");
    issue(reader, ".kube/config", "ada");
    assert_works(reader, "bob.conf");
    assert_contains(&kubectl(reader, "bob.conf", "get secrets"), "Forbidden");
    let groups = kubectl(reader, "bob.conf", "auth whoami -o jsonpath={..groups}");
    assert_contains(&groups, r#"["system:authenticated"]"#);

    // The finalizer would keep a binding that is only deleted.
    reader.run(
        r#"kubectl patch clusterrolebinding quorate:user:bob \
             -p '{"metadata": {"finalizers": ["example.org/stay"]}}'"#,
    );
    let revoked = reader.follow_and_apply("access.md#take-access-away");
    println!("{revoked}");
    assert_contains(&revoked, "- All existing kubeconfigs of bob stop working");
    assert_forbidden(reader, "bob.conf");

    declare(reader, r#"bob = "view""#);
    issue(reader, "new-bob.conf", "bob");
    assert_works(reader, "new-bob.conf");
    assert_forbidden(reader, "bob.conf");
}

fn editor_cannot_mount_a_node(cluster: &mut SharedCluster) {
    const VOLUME: &str = r#"{"spec":{"volumes":[{"name":"a","hostPath":{"path":"/etc"}}]}}"#;
    const START: &str = "run a --image=a --dry-run=server";
    let reader = &cluster.reader;
    declare(reader, r#"bob = "view""#);
    issue(reader, "bob.conf", "bob");
    assert_contains(&kubectl(reader, "bob.conf", START), "Forbidden");
    assert_contains(&declare(reader, r#"bob = "edit""#), "edit instead of view");
    until("the file has the new role", || kubectl(reader, "bob.conf", START).contains("created"));
    let refused = kubectl(reader, "bob.conf", &format!("{START} --overrides='{VOLUME}'"));
    assert_contains(&refused, "violates PodSecurity");
    judge::assert_tenant_cannot_become_root();
}

fn drift_is_reverted(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    declare(reader, "");
    issue(reader, "ada.conf", "ada");
    judge::kubectl("delete clusterrolebinding quorate:user:ada");
    judge::kubectl("create clusterrolebinding quorate:user:eve --clusterrole=view --user=eve");
    assert_forbidden(reader, "ada.conf");
    assert_contains(&reader.run("quorate apply"), "kubeconfigs of eve stop working");
    assert_works(reader, "ada.conf");
    let error = judge::try_kubectl("get clusterrolebinding quorate:user:eve").unwrap_err();
    assert_contains(&error, "NotFound");
}

fn revocations_survive_a_restore(cluster: &mut SharedCluster) {
    let reader = &mut cluster.reader;
    declare(reader, r#"bob = "view""#);
    issue(reader, "bob.conf", "bob");
    issue(reader, "leaked.conf", "ada");
    reader.run("rm -f ~/access.db; quorate snapshot save ~/access.db");

    declare(reader, "");
    println!("{}", reader.follow("access.md#revoke-a-leaked-kubeconfig"));
    declare(reader, r#"eve = "view""#);
    issue(reader, "eve.conf", "eve");
    let assert_access = || {
        ["eve.conf", ".kube/config"].iter().for_each(|file| assert_works(reader, file));
        ["bob.conf", "leaked.conf"].iter().for_each(|file| assert_forbidden(reader, file));
    };
    assert_access();

    let restored = reader.run("quorate restore ~/access.db");
    println!("{restored}");
    assert_contains(&restored, "delete the ClusterRoleBinding quorate:user:bob");
    assert_access();
    reader.assert_converged(&SERVERS);
}

/// Each file is issued with and without the identity, so by the state and by a node's kubeadm.
fn state_and_kubeadm_sign_alike(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    let assert_signed = |identity: &str| {
        for environment in ["", "QUORATE_IDENTITY=~/no-identity"] {
            let output = reader.run(&format!(
                "rm -f ~/signed.conf
                 USER=ada {environment} quorate kubernetes kubeconfig ~/signed.conf -valid-for=50h"
            ));
            println!("{output}");
            assert_contains(&output, "in 2 days");
            assert_works(reader, "signed.conf");
            assert_contains(&kubectl(reader, "signed.conf", "auth whoami"), identity);
        }
    };
    declare(reader, "");
    assert_signed("[system:authenticated]");

    reader.run("sed -i '/^ *users *=/d' main.hcl; quorate apply");
    assert_signed("[kubeadm:cluster-admins system:authenticated]");
    declare(reader, "");
    issue(reader, ".kube/config", "ada");
}

#[test]
#[ignore = "needs the lab"]
fn access_is_granted_and_revoked() {
    SharedCluster::run_rows(
        &Layout::readme(),
        &[
            ("colleague", colleague_comes_and_goes),
            ("restore", revocations_survive_a_restore),
            ("signers", state_and_kubeadm_sign_alike),
            ("editor", editor_cannot_mount_a_node),
            ("drift", drift_is_reverted),
        ],
    );
}
