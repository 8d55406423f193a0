//! Preflight checks, based on `data.host`, for the kubelet that runs etcd.

use std::net::{Ipv4Addr, SocketAddr};

use quorate_engine::value::Value;

use crate::host::facts::Facts;
use crate::host::readiness::{self, Readiness, port_conflict};
use crate::kube_formats::kubelet::{EtcdKubelet, KUBELET_PATH};
use crate::kube_formats::version::{KubernetesVersion, Since};

/// The kubelet's API and health ports, both on loopback.
const KUBELET_PORTS: [u16; 2] = [10250, 10248];
/// The release from which the kubelet refuses by default to start with cgroup v1.
pub(crate) const NO_CGROUP_V1: Since = Since::minor(35);
/// The release from which the kubelet exits unless the runtime reports its cgroup driver, which
/// containerd 1 does not (KEP-4033). Earlier releases only warn.
const NO_CONTAINERD_1: Since = Since::minor(38);

/// Checks whether an object's host is ready for a kubelet with the drop-in at `drop_in`.
pub(super) fn for_kubelet(config: &Value, kubelet: &EtcdKubelet, drop_in: &str) -> Readiness {
    readiness::of(config, "kubelet for etcd", |facts| {
        let checks: [fn(&Facts, &EtcdKubelet) -> Option<String>; 5] =
            [belongs_to_a_cluster, is_missing, swap_enabled, lacks_runtime, cgroup_v1];
        let ports = KUBELET_PORTS.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let mut problems: Vec<String> =
            checks.iter().filter_map(|check| check(facts, kubelet)).collect();
        problems.extend(ports.into_iter().filter_map(|port| port_conflict(facts, port, None)));
        problems.extend(later_drop_in(facts, drop_in));
        problems
    })
}

/// Returns true if the host's facts were read.
fn are_known(facts: &Facts) -> bool {
    matches!(facts.hostname.known, Some(Some(_)))
}

fn belongs_to_a_cluster(facts: &Facts, _: &EtcdKubelet) -> Option<String> {
    let is_node = facts.readiness.as_ref()?.kubernetes_node == Some(true);
    is_node.then(|| {
        "the host is a Kubernetes node (/etc/kubernetes/kubelet.conf exists), and reconfiguring \
         its kubelet would take it out of that cluster and stop its pods: set `manage_kubelet = \
         false` to let the node's kubelet run etcd, or remove the host from the cluster first"
            .to_owned()
    })
}

fn is_missing(facts: &Facts, kubelet: &EtcdKubelet) -> Option<String> {
    let is_missing = are_known(facts) && facts.kubelet_version.known == Some(None);
    if is_missing && kubelet.kubelet_path == KUBELET_PATH {
        return Some(format!("the kubelet is not installed: install kubelet {}", kubelet.version));
    }
    None
}

fn swap_enabled(facts: &Facts, kubelet: &EtcdKubelet) -> Option<String> {
    if kubelet.tolerates_swap { None } else { swap_problem(facts) }
}

/// Describes the problem if swap is on, which a kubelet refuses by default.
pub(crate) fn swap_problem(facts: &Facts) -> Option<String> {
    (facts.swap == Some(true)).then(|| {
        "swap is on, so the kubelet will not start: run `swapoff -a` and remove swap from \
         /etc/fstab"
            .to_owned()
    })
}

fn lacks_runtime(facts: &Facts, kubelet: &EtcdKubelet) -> Option<String> {
    let containerd = kubelet.runtime.ends_with("/run/containerd/containerd.sock");
    if !containerd || !are_known(facts) {
        return None;
    }
    runtime_problem(facts).or_else(|| outdated_runtime(facts, kubelet.version))
}

/// Describes the problem if this `kubelet` would not start with the host's containerd. One that is
/// merely out of support is accepted, because distributions maintain theirs for longer.
pub(crate) fn outdated_runtime(facts: &Facts, kubelet: KubernetesVersion) -> Option<String> {
    let version = facts.containerd_version.as_ref()?;
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    let installed = (numbers.next()??, numbers.next()??);
    // containerd 1.6 is the first with CRI v1.
    let (major, minor) = if kubelet.has(&NO_CONTAINERD_1) { (2, 0) } else { (1, 6) };
    if installed >= (major, minor) {
        return None;
    }
    Some(format!(
        "the host has containerd {version}, so kubelet {kubelet} will not start: install \
         {major}.{minor} or later, or see docs/software.md#hand-a-runtime-over-to-quorate"
    ))
}

/// Describes the problem if the host has no container runtime that a kubelet can use.
pub(crate) fn runtime_problem(facts: &Facts) -> Option<String> {
    let runtime = facts.container_runtime.as_ref()?;
    if runtime.name.is_none() {
        return Some(
            "no container runtime is running: set `containerd_version` in the module \
             `host-preparation`, or run `systemctl enable --now containerd`"
                .to_owned(),
        );
    }
    let is_cri_disabled = runtime.cri == Some(false);
    is_cri_disabled.then(|| {
        "containerd's CRI plugin is disabled: remove `cri` from disabled_plugins in \
         /etc/containerd/config.toml and restart containerd"
            .to_owned()
    })
}

fn cgroup_v1(facts: &Facts, kubelet: &EtcdKubelet) -> Option<String> {
    let is_unsupported = facts.cgroup_version == Some(1) && kubelet.version.has(&NO_CGROUP_V1);
    if !is_unsupported || kubelet.tolerates_cgroup_v1 {
        return None;
    }
    Some(format!(
        "the host uses cgroup v1, so kubelet {} will not start: boot with \
             systemd.unified_cgroup_hierarchy=1, or set `tolerate_cgroup_v1`",
        kubelet.version
    ))
}

/// systemd sorts drop-ins by file name across directories, and the last command line wins.
fn later_drop_in(facts: &Facts, ours: &str) -> Option<String> {
    let name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
    let mut drop_ins = facts.readiness.as_ref()?.kubelet_drop_ins.iter().flatten();
    let later = drop_ins.find(|path| name(path) > name(ours))?;
    Some(format!(
        "{later} sets the kubelet's command line and overrides Quorate's drop-in ({}): remove it, \
         or rename it to sort earlier",
        name(ours)
    ))
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Type;

    use super::*;
    use crate::host::readiness::tests::{host, listener, readiness};

    fn problems(config: &Value) -> Vec<String> {
        let kubelet = EtcdKubelet {
            version: "1.29.4".parse().unwrap(),
            cgroup_driver: "cgroupfs".to_owned(),
            runtime: "unix:///run/containerd/containerd.sock".to_owned(),
            kubelet_path: KUBELET_PATH.to_owned(),
            config_path: String::new(),
            manifests_dir: String::new(),
            hostname_override: None,
            tolerates_swap: false,
            tolerates_cgroup_v1: false,
        };
        for_kubelet(config, &kubelet, "/etc/systemd/system/kubelet.service.d/20-x.conf").problems
    }

    #[test]
    fn reports_each_problem() {
        let no_runtime = Value::object([("name", Value::Null(Type::String))]);
        let no_cri = Value::object([("name", "containerd".into()), ("cri", false.into())]);
        let drop_in = crate::testing::list(["/run/systemd/system/kubelet.service.d/90-site.conf"]);
        let table: [((&'static str, Value), &str); 7] = [
            (("swap", true.into()), "swap is on"),
            (("kubelet_version", Value::Null(Type::String)), "the kubelet is not installed"),
            (("container_runtime", no_runtime), "no container runtime"),
            (("container_runtime", no_cri), "CRI plugin"),
            (readiness("kubernetes_node", true.into()), "kubelet.conf"),
            (readiness("kubelet_drop_ins", drop_in), "90-site.conf"),
            (listener("[::]:10250"), "port 10250 is in use by socat"),
        ];
        for (change, expected) in table {
            let problems = problems(&host(&[change]));
            assert!(matches!(&problems[..], [one] if one.contains(expected)), "{problems:?}");
        }
    }

    #[test]
    fn ready_or_unread_host_has_no_problems() {
        let elsewhere = host(&[listener("127.0.0.1:2379")]);
        for config in [host(&[]), elsewhere, Value::object::<&str>([])] {
            assert_eq!(problems(&config), [""; 0]);
        }
    }
}
