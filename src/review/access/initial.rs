//! The values that give nobody access to a new cluster, although a change of them could.
//!
//! `quorate init` writes them. Listing them would bury the few lines of a first plan that matter.

use quorate_engine::plan::{Plan, PlannedObject};
use quorate_providers::kubeadm::spec::pod_network::{Backend, cni_file};

use crate::review::new_cluster::{cluster_fields, creates_kubernetes};
use crate::review::objects::text;
use crate::review::resource_type::ResourceType::{self, *};
use crate::review::settings::{Comparison, Setting};

/// A file that `init` writes beside `main.hcl`.
const HARDENING: &str = include_str!("../../../examples/three-machines/hardening.hcl");

/// The API server's volumes, by name and in Docker's notation. The name counts, because a volume
/// with that of one of kubeadm's would replace it.
const VOLUMES: [(&str, &str); 3] = [
    ("admission", "/etc/kubernetes/admission:/etc/kubernetes/admission:ro"),
    ("audit", "/etc/kubernetes/audit:/etc/kubernetes/audit:ro"),
    ("audit-log", "/var/log/kubernetes:/var/log/kubernetes:rw,DirectoryOrCreate"),
];
const ADMISSION_CONFIG: &str = "/etc/kubernetes/admission/config.yaml";
const AUDIT_POLICY: &str = "/etc/kubernetes/audit/policy.yaml";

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
    match (comparison.resource_type(), setting.attribute.as_str()) {
        (HostKernel, "modules") => setting.elements().is_some_and(|modules| {
            modules.added.iter().all(|module| NODE_MODULES.contains(module))
        }),
        (HostKernel, "sysctls") => NODE_SYSCTLS.contains(&setting.key.as_str()) && value == "1",
        (_, "cluster_configuration") => match setting.key.split_once(".extraArgs.") {
            Some((_, flag)) => is_hardening_flag(flag, value),
            None => {
                let volume = setting.key.strip_prefix("apiServer.extraVolumes.");
                volume.is_some_and(|name| VOLUMES.contains(&(name, value)))
            }
        },
        (_, "control_plane_files") => match setting.key.as_str() {
            ADMISSION_CONFIG => value == heredoc(HARDENING, "admission"),
            AUDIT_POLICY => value == heredoc(HARDENING, "audit_policy"),
            _ => false,
        },
        (_, "kubelet_configuration") => {
            setting.key == "tlsCipherSuites" && are_strong_cipher_suites(value)
        }
        // The first key exposes no Secret, unless `identity` comes before it.
        (_, "encryption_keys") => {
            let first = setting.new.as_ref().and_then(|keys| keys.elements()?.first()?.as_str());
            first != Some("identity")
        }
        (ContainerRuntime, "sandbox_image") => value.starts_with("registry.k8s.io/pause:"),
        // A node's first labels and taints move no pod.
        (KubeadmJoin, "labels") | (_, "taints") => true,
        _ => false,
    }
}

/// Returns true if a `kubernetes_manifest` gives a new cluster the unedited Flannel and
/// kube-router of `init`.
pub fn is_flannel_of_init(plan: &Plan, manifest: &PlannedObject) -> bool {
    if ResourceType::of(&manifest.addr) != KubernetesManifest {
        return false;
    }
    let mut own = plan.objects.iter().filter(|object| object.addr.module == manifest.addr.module);
    let cluster = own.find(|object| creates_kubernetes(&plan.nodes, object));
    let Some(cluster) = cluster.and_then(|object| object.change.after()) else { return false };
    let fields = cluster_fields(cluster);
    let Some(pods) = fields.get("networking.podSubnet") else { return false };
    let services = fields.get("networking.serviceSubnet").map(String::as_str);
    let declared = manifest.change.after().and_then(|after| text(after, "manifest"));
    [Backend::Vxlan, Backend::WireGuard].into_iter().any(|backend| {
        let written = heredoc(&cni_file(backend, services), "flannel");
        declared == Some(&written.replace("${local.pod_subnet}", pods))
    })
}

/// Returns the text of a local in a file that `init` writes.
fn heredoc(hcl: &str, local: &str) -> String {
    let start = format!("{local} = <<-EOT");
    let lines = hcl.lines().skip_while(|line| line.trim() != start).skip(1);
    let lines = lines.take_while(|line| line.trim() != "EOT");
    lines.map(|line| format!("{}\n", line.strip_prefix("    ").unwrap_or(line))).collect()
}

fn is_hardening_flag(flag: &str, value: &str) -> bool {
    match flag {
        "profiling" => value == "false",
        "audit-log-maxage" => value == "30",
        "audit-log-maxbackup" => value == "10",
        "audit-log-maxsize" => value == "100",
        "tls-cipher-suites" => are_strong_cipher_suites(value),
        "audit-log-path" => value.starts_with("/var/log/") && !value.contains(".."),
        // Any other content of these files has a line of its own.
        "admission-control-config-file" => value == ADMISSION_CONFIG,
        "audit-policy-file" => value == AUDIT_POLICY,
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
