//! Renders an etcd member's static pod manifest, byte for byte as the matching kubeadm does.
//!
//! See phases/etcd/local.go and util/staticpod/utils.go in cmd/kubeadm/app. Real kubeadm releases
//! generated the golden files, and tests/kubeadm/run regenerates those of 1.29 and later.

mod probe;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::flags::{EtcdMember, https};
use crate::kube::pod::TRUSTED_CAS_ANNOTATION;
use crate::kube::release::V1BETA4;
use crate::kube::version::{KubernetesVersion, Since};
use crate::kube::yaml::{self, without_nulls};

/// Mode of the manifest file.
pub(crate) const MANIFEST_MODE: u32 = 0o600;
/// The annotation from which kubeadm learns a member's client URL.
pub(crate) const CLIENT_URL_ANNOTATION: &str = "kubeadm.kubernetes.io/etcd.advertise-client-urls";

/// The ephemeral storage request was removed (PR 102673 and its cherry-picks).
const NO_EPHEMERAL_STORAGE: Since = Since::minor(22).backported(&[(20, 8), (21, 2)]);
/// Seccomp profile RuntimeDefault (PR 100234).
const SECCOMP: Since = Since::minor(22);
/// A numeric priority accompanies the priority class (PR 114338 and its cherry-picks, whose patch
/// versions are inferred from their dates).
const NUMERIC_PRIORITY: Since = Since::minor(27).backported(&[(25, 12), (26, 7)]);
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
    let has = |change: &Since| member.version.has(change);
    let certificates = format!("{}/etcd", member.certificates_dir);
    let directory = |name: &str, path: &str| json!({ "hostPath": { "path": path, "type": "DirectoryOrCreate" }, "name": name });
    let seccomp = || json!({ "seccompProfile": { "type": "RuntimeDefault" } });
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
            "priority": has(&NUMERIC_PRIORITY).then_some(2_000_001_000),
            "priorityClassName": "system-node-critical",
            "securityContext": has(&SECCOMP).then(seccomp),
            "volumes": [
                directory("etcd-certs", &certificates),
                directory("etcd-data", &member.data_dir),
            ],
        },
        "status": {},
    })
}

fn container(member: &EtcdMember, certificates: &str) -> Value {
    let has = |change: &Since| member.version.has(change);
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
            "ephemeral-storage": (!has(&NO_EPHEMERAL_STORAGE)).then_some("100Mi"),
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
