//! The settings that give nobody access, whatever their value.
//!
//! The harmless settings are listed, and not the dangerous ones. An omission, or a flag of a future
//! release, then costs a reviewer one line instead of hiding an access.

use quorate_providers::downloads::Product;

use super::initial;
use crate::review::member_release::releases;
use crate::review::resource_type::ResourceType::*;
use crate::review::schemas::is_member;
use crate::review::settings::{Baseline, Comparison, Setting};

/// etcd's flags for storage, timing and logging, without the prefix `experimental-`.
const ETCD_FLAGS: &[&str] = &[
    "auto-compaction-mode",
    "auto-compaction-retention",
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-enabled",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "downgrade-check-time",
    "election-timeout",
    "enable-lease-checkpoint",
    "enable-lease-checkpoint-persist",
    "enable-log-rotation",
    "feature-gates",
    "grpc-keepalive-interval",
    "grpc-keepalive-min-time",
    "grpc-keepalive-timeout",
    "heartbeat-interval",
    "initial-corrupt-check",
    "initial-election-tick-advance",
    "log-format",
    "log-level",
    "log-rotation-config-json",
    "logger",
    "max-concurrent-streams",
    "max-learners",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "memory-mlock",
    "metrics",
    "pre-vote",
    "quota-backend-bytes",
    "raft-read-timeout",
    "raft-write-timeout",
    "snapshot-catchup-entries",
    "snapshot-count",
    "stop-grpc-service-on-defrag",
    "strict-reconfig-check",
    "txn-mode-write-with-shared-buffer",
    "unsafe-no-fsync",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// The variables that tune the Go runtime.
const GO_VARIABLES: &[&str] = &["GOGC", "GOMAXPROCS", "GOMEMLIMIT"];

/// A member's attributes. `override_flags` only permits a flag, which is judged itself.
const MEMBER_ATTRIBUTES: &[&str] = &[
    "keep_data",
    "kubernetes_version",
    "learner",
    "metrics_port",
    "override_flags",
    "pod_name",
    "query_with_peer_cert",
    "unit_name",
    "unit_settings",
    "version",
    "wait_timeout",
];

/// The highest log level of Kubernetes without the details of API requests. From level 8 on, a log
/// has their bodies, and so Secrets and tokens.
const MAX_HARMLESS_VERBOSITY: u32 = 5;

/// The control plane's flags for capacity and timing.
const KUBERNETES_FLAGS: &[&str] = &[
    "default-not-ready-toleration-seconds",
    "default-unreachable-toleration-seconds",
    "etcd-compaction-interval",
    "event-ttl",
    "goaway-chance",
    "kube-api-burst",
    "kube-api-qps",
    "leader-elect-lease-duration",
    "leader-elect-renew-deadline",
    "leader-elect-retry-period",
    "logging-format",
    "max-mutating-requests-inflight",
    "max-requests-inflight",
    "min-request-timeout",
    "node-monitor-grace-period",
    "node-monitor-period",
    "request-timeout",
    "shutdown-delay-duration",
    "shutdown-watch-termination-grace-period",
    "terminated-pod-gc-threshold",
    "watch-cache-sizes",
];

/// The sections of a `KubeletConfiguration` for resources, timing and logs.
const KUBELET_FIELDS: &[&str] = &[
    "cgroupDriver",
    "containerLogMaxFiles",
    "containerLogMaxSize",
    "cpuManagerPolicy",
    "evictionHard",
    "evictionSoft",
    "evictionSoftGracePeriod",
    "failCgroupV1",
    "failSwapOn",
    "imageGCHighThresholdPercent",
    "imageGCLowThresholdPercent",
    "kubeAPIBurst",
    "kubeAPIQPS",
    "kubeReserved",
    "maxParallelImagePulls",
    "maxPods",
    "memorySwap",
    "nodeStatusUpdateFrequency",
    "podPidsLimit",
    "serializeImagePulls",
    "shutdownGracePeriod",
    "shutdownGracePeriodCriticalPods",
    "systemReserved",
    "topologyManagerPolicy",
];

/// The packages that the built-in modules install by default.
const DEFAULT_PACKAGES: &[&str] =
    &["age", "etcd-client", "etcd-server", "haproxy", "nftables", "rclone"];

const OFFICIAL_IMAGES: &str = "registry.k8s.io/etcd";

/// Returns true if a setting does not belong in the field `Access`.
pub fn is_routine(comparison: &Comparison<'_>, setting: &Setting) -> bool {
    let is_first = matches!(comparison.baseline, Baseline::Defaults);
    if is_first && is_module_default(comparison, setting) {
        return true;
    }
    if is_first && initial::is_harmless(comparison, setting) {
        return true;
    }
    if is_member(&comparison.object.addr) {
        return is_routine_for_member(comparison, setting);
    }
    match (comparison.resource_type(), setting.attribute.as_str()) {
        (_, "cluster_configuration") => is_routine_cluster_field(setting),
        // A setting that is no longer declared stays as it is.
        (KubeProxy, _) if setting.new.is_none() => true,
        // The other modes open NodePorts on more addresses.
        (KubeProxy, "mode") => setting.old_text() != Some("nftables"),
        (KubeProxy, _) => setting.new_text().is_some_and(|new| new.starts_with("127.0.0.1:")),
        (HostKernel, "sysctls") => setting.key.starts_with("fs.inotify."),
        (ContainerRuntime, "containerd" | "runc" | "cni_plugins") => setting.key == "version",
        (_, "kubelet_configuration" | "kubelet_patch") => is_routine_kubelet_field(setting),
        (
            _,
            "kubernetes_version"
            | "emulating_version"
            | "keep_existing_config"
            | "ignore_preflight_errors"
            | "stacked",
        )
        | (EtcdCluster, _)
        | (KubeadmNode, "kubelet_version" | "pool" | "max_unavailable" | "drain_timeout")
        | (PkiCa, "common_name" | "labels")
        | (PkiCa | PkiCertificate, "algorithm" | "validity_hours" | "renew_before_hours")
        | (HostFile, "schedule" | "keep" | "keep_days" | "region" | "overwrite")
        | (HostDirectory, "force")
        | (HostPackage, "versions" | "hold")
        | (HostKernel, "name" | "swap")
        | (SystemdService, "stop_on_destroy")
        | (KubeletDropin, "cgroup_driver" | "requires_mounts_for")
        | (KubeletDropin, "tolerate_swap" | "tolerate_cgroup_v1") => true,
        _ => false,
    }
}

fn is_routine_for_member(member: &Comparison<'_>, setting: &Setting) -> bool {
    let key = setting.key.as_str();
    match setting.attribute.as_str() {
        "data_dir" => is_private_directory(setting),
        "extra_args" if key == "wal-dir" => is_private_directory(setting),
        "extra_args" => ETCD_FLAGS.contains(&key.trim_start_matches("experimental-")),
        "extra_envs" => GO_VARIABLES.contains(&key),
        "image" => {
            let Some((old, new)) = setting.old_text().zip(setting.new_text()) else { return false };
            if repository(old) != repository(new) {
                return false;
            }
            // Another build of the same version is no upgrade, unless Kubernetes publishes it.
            repository(new) == OFFICIAL_IMAGES || releases(member.object).is_some()
        }
        attribute => MEMBER_ATTRIBUTES.contains(&attribute),
    }
}

/// Returns true if etcd's data goes to its default place, or to one that is plainly its own. Other
/// trees are read by other programs: log collectors mount `/var/log`, for example.
fn is_private_directory(setting: &Setting) -> bool {
    if setting.new.is_none() {
        return true;
    }
    let Some(path) = setting.new_text().filter(|path| !path.contains("..")) else { return false };
    let name = path.strip_prefix("/var/lib/").and_then(|rest| rest.split('/').next());
    name.is_some_and(|name| name.contains("etcd"))
}

fn is_routine_kubelet_field(setting: &Setting) -> bool {
    match setting.key.split('.').collect::<Vec<_>>()[..] {
        ["logging", "verbosity"] => logs_no_requests(setting),
        ["logging", "format" | "flushFrequency"] => true,
        [section, ..] => KUBELET_FIELDS.contains(&section),
        [] => false,
    }
}

fn logs_no_requests(verbosity: &Setting) -> bool {
    let level = verbosity.new_text().and_then(|level| level.parse::<u32>().ok());
    verbosity.new.is_none() || level.is_some_and(|level| level <= MAX_HARMLESS_VERBOSITY)
}

/// Returns true if a limit of the audit log rises. A lower one deletes evidence, and 0 means none.
fn keeps_more_audit_logs(limit: &Setting) -> bool {
    let [old, new] = [limit.old_text(), limit.new_text()].map(|it| it?.parse::<u32>().ok());
    old.zip(new).is_some_and(|(old, new)| old != 0 && new >= old)
}

fn is_routine_cluster_field(setting: &Setting) -> bool {
    match setting.key.split('.').collect::<Vec<_>>()[..] {
        [_, "extraArgs", "v"] => logs_no_requests(setting),
        [_, "extraArgs", "audit-log-maxage" | "audit-log-maxbackup" | "audit-log-maxsize"] => {
            keeps_more_audit_logs(setting)
        }
        [_, "extraArgs", flag] => KUBERNETES_FLAGS.contains(&flag),
        [_, "extraEnvs", variable] => GO_VARIABLES.contains(&variable),
        ["networking", _] => true,
        ["clusterName" | "certificateValidityPeriod"] => true,
        _ => false,
    }
}

/// Returns true for what every new cluster or snapshot job of a built-in module has.
fn is_module_default(comparison: &Comparison<'_>, setting: &Setting) -> bool {
    if !comparison.is_generated {
        return false;
    }
    let value = setting.new_text().unwrap_or_default();
    let is_below = |directory: &str| value.starts_with(directory) && !value.contains("..");
    match setting.name().as_str() {
        "image" => repository(value) == OFFICIAL_IMAGES,
        "source" => Product::ALL.map(Product::upstream).contains(&value),
        "binary" => is_below("/opt/etcd-v"),
        "directory" => is_below("/var/backups/"),
        "names" => setting
            .elements()
            .is_some_and(|names| names.added.iter().all(|name| DEFAULT_PACKAGES.contains(name))),
        // The module writes a member's files itself.
        "ca_file" | "cert_file" | "key_file" => is_member(&comparison.object.addr),
        "--peer-cert-allowed-hostname" | "control_plane_endpoint" | "cri_socket" => true,
        _ => false,
    }
}

/// Returns an image without its tag and digest. A registry's port also follows a colon.
fn repository(image: &str) -> &str {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => name,
    }
}
