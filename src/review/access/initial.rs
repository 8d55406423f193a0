//! The values that give nobody access to a new cluster, although a change of them could.
//!
//! `quorate init` writes them. Listing them would bury the few lines of a first plan that matter.

use crate::review::settings::{Comparison, Setting};

/// The kernel modules that every Kubernetes node needs.
const NODE_MODULES: [&str; 2] = ["overlay", "br_netfilter"];

/// The kernel parameters that every Kubernetes node needs, with the value 1.
const NODE_SYSCTLS: [&str; 3] = [
    "net.bridge.bridge-nf-call-ip6tables",
    "net.bridge.bridge-nf-call-iptables",
    "net.ipv4.ip_forward",
];

/// Returns true if a new object's setting is harmless with this value.
pub(super) fn is_harmless(comparison: &Comparison<'_>, setting: &Setting) -> bool {
    let value = setting.new_text().unwrap_or_default();
    match (comparison.kind(), setting.attribute.as_str()) {
        ("host_kernel", "modules") => setting.elements().is_some_and(|modules| {
            modules.added.iter().all(|module| NODE_MODULES.contains(module))
        }),
        ("host_kernel", "sysctls") => NODE_SYSCTLS.contains(&setting.key.as_str()) && value == "1",
        (_, "cluster_configuration") => match setting.key.split_once(".extraArgs.") {
            Some((_, flag)) => is_hardening_flag(flag, value),
            None => false,
        },
        (_, "kubelet_configuration") => {
            setting.key == "tlsCipherSuites" && are_strong_cipher_suites(value)
        }
        // The first key exposes no Secret, unless `identity` comes before it.
        (_, "encryption_keys") => {
            let first = setting.new.as_ref().and_then(|keys| keys.elements()?.first()?.as_str());
            first != Some("identity")
        }
        ("container_runtime", "sandbox_image") => value.starts_with("registry.k8s.io/pause:"),
        // A node's first taints move no pod.
        (_, "taints") => true,
        _ => false,
    }
}

fn is_hardening_flag(flag: &str, value: &str) -> bool {
    match flag {
        "profiling" => value == "false",
        "tls-cipher-suites" => are_strong_cipher_suites(value),
        "audit-log-path" => value.starts_with("/var/log/") && !value.contains(".."),
        // The file has a line of its own.
        "audit-policy-file" => true,
        _ => false,
    }
}

/// Returns true if all suites of a comma-separated list have forward secrecy and authenticated
/// encryption.
fn are_strong_cipher_suites(list: &str) -> bool {
    list.split(',').map(str::trim).all(|suite| {
        suite.starts_with("TLS_ECDHE_") && (suite.contains("_GCM_") || suite.contains("_CHACHA20_"))
    })
}
