//! Renders an etcd member's static pod manifest, byte for byte as the matching kubeadm does.
//! On real hosts, the plan adds the bootstrap guard and extends the startup probe.
//!
//! See phases/etcd/local.go and util/staticpod/utils.go in cmd/kubeadm/app. Real kubeadm releases
//! generated the golden files, and tests/kubeadm_parity/run regenerates them.
//!
//! Because the files match, kubeadm's documentation applies to them.

mod probe;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::flags::{EtcdMember, https};
use crate::kube_formats::pod::TRUSTED_CAS_ANNOTATION;
use crate::kube_formats::release::V1BETA4;
use crate::kube_formats::version::{KubernetesVersion, Since};
use crate::kube_formats::yaml::{self, without_nulls};

/// Mode of the manifest file.
pub(crate) const MANIFEST_MODE: u32 = 0o600;
/// The annotation from which kubeadm learns a member's client URL.
pub(crate) const CLIENT_URL_ANNOTATION: &str = "kubeadm.kubernetes.io/etcd.advertise-client-urls";

/// An unset `creationTimestamp` is omitted.
const NO_CREATION_TIMESTAMP: Since = Since::minor(34);

/// The error returned when this kubeadm version cannot set environment variables for etcd.
#[derive(Debug, thiserror::Error)]
#[error("kubeadm {0} cannot set environment variables for etcd; 1.31 or later is required")]
pub struct UnsupportedEnvironment(KubernetesVersion);

/// Renders a member's manifest, including the trailing newline.
pub fn render(member: &EtcdMember) -> Result<String, UnsupportedEnvironment> {
    let has = |change: &Since| member.version.has(change);
    if !member.extra_envs.is_empty() && !has(&V1BETA4) {
        return Err(UnsupportedEnvironment(member.version));
    }
    let mut pod = without_nulls(pod(member));
    if !has(&NO_CREATION_TIMESTAMP) {
        pod["metadata"]["creationTimestamp"] = Value::Null;
    }
    Ok(yaml::document(&pod))
}

/// Builds the pod object. The caller strips null fields.
fn pod(member: &EtcdMember) -> Value {
    let certificates = format!("{}/etcd", member.certificates_dir);
    let directory = |name: &str, path: &str| json!({ "hostPath": { "path": path, "type": "DirectoryOrCreate" }, "name": name });
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "annotations": {
                CLIENT_URL_ANNOTATION: https(member.advertise_address, member.ports.client),
                TRUSTED_CAS_ANNOTATION: member.restarted_for,
            },
            // kubeadm finds its etcd by `component=etcd`, so a second cluster needs another label.
            "labels": { "component": member.pod_name, "tier": "control-plane" },
            "name": member.pod_name,
            "namespace": "kube-system",
        },
        "spec": {
            "containers": [container(member, &certificates)],
            "hostNetwork": true,
            "priority": 2_000_001_000,
            "priorityClassName": "system-node-critical",
            "securityContext": { "seccompProfile": { "type": "RuntimeDefault" } },
            "terminationGracePeriodSeconds": member.grace_period_seconds,
            "volumes": [
                directory("etcd-certs", &certificates),
                directory("etcd-data", &member.data_dir),
            ],
        },
        "status": {},
    })
}

fn container(member: &EtcdMember, certificates: &str) -> Value {
    let flags = member.flags();
    let command = std::iter::once("etcd".to_owned()).chain(flags.iter().map(ToString::to_string));
    let [liveness, readiness, startup] = probe::probes(member);
    json!({
        "command": command.collect::<Value>(),
        "env": environment(&member.extra_envs),
        "image": member.image.to_string(),
        "imagePullPolicy": "IfNotPresent",
        "livenessProbe": liveness,
        "name": "etcd",
        "ports": probe::ports(member),
        "readinessProbe": readiness,
        "resources": { "requests": {
            "cpu": "100m",
            "memory": "100Mi",
        } },
        "startupProbe": startup,
        "volumeMounts": [
            { "mountPath": member.data_dir, "name": "etcd-data" },
            { "mountPath": certificates, "name": "etcd-certs" },
        ],
    })
}

/// Returns the variables sorted by name, or null if there are none.
fn environment(variables: &BTreeMap<String, String>) -> Value {
    let variable = |(name, value): (&String, &String)| json!({ "name": name, "value": Some(value).filter(|value| !value.is_empty()) });
    if variables.is_empty() { Value::Null } else { variables.iter().map(variable).collect() }
}

#[cfg(test)]
mod tests;
