//! Warns about the two settings of the kubelets' serving certificates that break `kubectl logs`.
//!
//! The nodes stay ready with either, so no rollout notices.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::{ObjectChange, PlannedChanges};
use quorate_engine::value::Value;

use crate::attrs;
use crate::kubeadm::resource::join::serving;
use crate::kubeadm::spec::declared::Declared;

const CA_FLAG: &str = "apiServer.extraArgs.kubelet-certificate-authority";

/// Returns the warnings for the nodes that get such a setting from a plan.
pub(crate) fn warnings(plan: &PlannedChanges<'_>) -> Vec<Diagnostic> {
    let nodes_that_get = |has_setting: fn(&Declared) -> bool| {
        let has = |object: Option<&Value>| {
            object.is_some_and(|object| Declared::of(object).is_ok_and(|it| has_setting(&it)))
        };
        let gets = |node: &&ObjectChange<'_>| {
            &*node.addr.block.kind == "kubeadm_node" && has(node.after) && !has(node.before)
        };
        let names = plan.objects.iter().filter(gets);
        names.filter_map(|node| attrs::text(node.after?, "node_name")).collect::<BTreeSet<&str>>()
    };
    let mut warnings = Vec::new();
    if let Some(first) = nodes_that_get(requests_certificate).first() {
        let detail = format!(
            "With `serverTLSBootstrap`, the kubelet of {first} and any other asks Kubernetes for \
             its serving certificate, and nothing there approves that request. Until something \
             does, `kubectl logs` and `exec` fail."
        );
        let help = "Run an approver for kubernetes.io/kubelet-serving, such as \
                    kubelet-csr-approver: see docs/add-ons.md.";
        warnings.push(Diagnostic::warning("Kubelets need an approver", detail).help(help));
    }
    if !nodes_that_get(verifies_default_files).is_empty() && !all_kubelets_start_signed(plan) {
        let detail = "With `kubelet-certificate-authority`, the API servers reject a kubelet that \
                      serves no certificate from that CA for its address. `kubectl logs` and \
                      `exec` then fail on its node.";
        let help =
            "Check every kubelet first: see docs/add-ons.md, \"The kubelets' certificates\".";
        warnings.push(Diagnostic::warning("API servers would reject kubelets", detail).help(help));
    }
    warnings
}

/// Returns true if all nodes are new, and get their certificates from Quorate.
fn all_kubelets_start_signed(plan: &PlannedChanges<'_>) -> bool {
    let mut joins = plan.objects.iter().filter(|object| &*object.addr.block.kind == "kubeadm_join");
    joins.all(|join| join.before.is_none() && join.after.is_some_and(serving::is_being_issued))
}

fn requests_certificate(declared: &Declared) -> bool {
    declared.kubelet_fields().get("serverTLSBootstrap").is_some_and(|value| value == "true")
}

fn verifies_default_files(declared: &Declared) -> bool {
    let has_other_certificate =
        requests_certificate(declared) || declared.kubelet_fields().contains_key("tlsCertFile");
    declared.cluster_fields().contains_key(CA_FLAG) && !has_other_certificate
}
