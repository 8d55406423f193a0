//! A cluster with the configuration that 0.1.0 wrote keeps working, and gets today's defaults
//! without downtime. The changelog's steps for an upgrade end with the files that `init` writes.
//!
//! The module's name keeps `tests/run-lab` from running it beside another Kubernetes cluster.

use super::closed_network_kubernetes;
use super::reader::{Reader, assert_contains};
use super::shared_cluster::{Layout, SharedCluster};
use crate::{judge, lab};

const NODES: [&str; 3] = ["cp0", "cp1", "cp2"];
const RECORDING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/state-examples/0.1.0-remote");
/// The lines of `main.hcl` that 0.1.0 did not write.
const NEW_INPUTS: &str =
    "certificate_validity_hours|revoke_on_removal|users|vxlan_firewall|certificateValidityPeriod";

fn use_the_files_of_the_release(reader: &Reader) {
    reader.run(&format!(
        "mkdir ~/current; cp *.hcl ~/current
         cp {RECORDING}/cni.hcl {RECORDING}/hardening.hcl .
         sed -i -E '/^ *({NEW_INPUTS}) *=/d' main.hcl"
    ));
}

fn keeps_working(cluster: &mut SharedCluster) {
    cluster.reader.assert_converged(&NODES);
    let saved = cluster.reader.run("rm -f ~/old.conf; quorate kubernetes kubeconfig ~/old.conf");
    assert_contains(&saved, "cannot be revoked");
    assert!(!lab::succeeds_on("h1", "systemctl is-active quorate-vxlan"));
}

fn gets_the_new_defaults(cluster: &mut SharedCluster) {
    let reader = &cluster.reader;
    let output = judge::keeps_serving(|| reader.run("cp ~/current/*.hcl .; quorate apply"));
    println!("{output}");
    reader.assert_converged(&NODES);
    reader.run(
        "rm ~/.kube/config; quorate kubernetes kubeconfig ~/.kube/config
         kubectl -n kube-system rollout status daemonset kube-router --timeout=180s",
    );
    judge::assert_tenant_cannot_become_root();
    for host in ["h1", "h2", "h3"] {
        assert_certificates_last_nine_years(host);
    }
    closed_network_kubernetes::network_policies_are_enforced(cluster);
}

/// Also asserts that the kubelet's own certificate, which it renews, lasts less than two.
pub(super) fn assert_certificates_last_nine_years(host: &str) {
    let lasts = |years: u64, pem: &str| {
        let check = format!("openssl x509 -noout -checkend {}", years * 365 * 86_400);
        lab::on(host, &format!("{pem} | {check} || true")).contains("will not expire")
    };
    let listed = lab::on(host, "ls /etc/etcd/*.crt /etc/kubernetes/pki/*.crt");
    for path in listed.lines() {
        assert!(lasts(9, &format!("cat {path}")), "{path} on {host}");
    }
    for name in ["admin", "controller-manager", "scheduler"] {
        let embedded = "sed -n 's/.*client-certificate-data: //p'";
        let pem = format!("{embedded} /etc/kubernetes/{name}.conf | base64 -d");
        assert!(lasts(9, &pem), "{name}.conf on {host}");
    }
    let of_kubelet = "cat /var/lib/kubelet/pki/kubelet-client-current.pem";
    assert!(lasts(0, of_kubelet) && !lasts(2, of_kubelet), "{host}");
}

#[test]
#[ignore = "needs the lab"]
fn configuration_of_0_1_0_keeps_working_and_is_brought_up_to_date() {
    SharedCluster::run_rows_on(
        || SharedCluster::start_edited(&Layout::readme(), use_the_files_of_the_release),
        &[("released", keeps_working), ("new defaults", gets_the_new_defaults)],
    );
}
