//! Configures a standalone kubelet as etcd's service manager, using a systemd drop-in and a kubelet
//! configuration file.
//!
//! This kubelet has no API server or kubeconfig and runs only static pods. The drop-in sorts after
//! the package's `10-kubeadm.conf` and so replaces its command line. It must be removed before
//! running `kubeadm join` on the same host.

use std::net::Ipv4Addr;

use serde_json::json;

use crate::kube_formats::version::{KubernetesVersion, Since};
use crate::kube_formats::yaml::{self, without_nulls};
use crate::rules::is_unit_word;

/// The drop-in path. Files under `/etc` take precedence over those from packages.
pub const DROP_IN_PATH: &str = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf";
/// The configuration file. It is outside the drop-in directory, where systemd parses `.conf` files.
pub(crate) const CONFIG_PATH: &str = "/var/lib/kubelet/etcd-service-manager.yaml";
/// The static pod manifest directory.
pub const MANIFESTS_DIR: &str = "/etc/kubernetes/manifests";
/// The path at which packages install the kubelet.
pub(crate) const KUBELET_PATH: &str = "/usr/bin/kubelet";

/// The release that added `failCgroupV1` (kubelet: pkg/kubelet/apis/config/types.go).
const FAIL_CGROUP_V1: Since = Since::minor(31);

/// A kubelet that runs etcd and nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdKubelet {
    /// The kubelet's version, which determines the available flags.
    pub version: KubernetesVersion,
    /// `systemd` or `cgroupfs`. No pod starts unless it matches the runtime's driver.
    pub cgroup_driver: String,
    /// The container runtime socket, such as `unix:///run/containerd/containerd.sock`.
    pub runtime: String,
    /// The path of the binary.
    pub kubelet_path: String,
    /// The path that [`Self::config`] is written to.
    pub config_path: String,
    /// The static pod manifest directory.
    pub manifests_dir: String,
    /// The node name, if it differs from the hostname.
    pub hostname_override: Option<String>,
    /// Whether the kubelet starts with swap enabled.
    pub tolerates_swap: bool,
    /// Whether the kubelet starts with cgroup v1, which it refuses by default since 1.35.
    pub tolerates_cgroup_v1: bool,
}

/// An error rendering the drop-in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KubeletError {
    /// A value contains characters that systemd would interpret.
    #[error("`{0}` is not safe in a systemd command line; use only letters, digits and -_./:@=,+")]
    UnsafeArgument(String),
}

impl EtcdKubelet {
    /// Renders the drop-in.
    pub fn drop_in(&self) -> Result<String, KubeletError> {
        let command = self.command()?.join(" ");
        // The empty `ExecStart=` clears the package's command; systemd rejects a second one.
        Ok(format!("[Service]\nExecStart=\nExecStart={command}\nRestart=always\n"))
    }

    fn command(&self) -> Result<Vec<String>, KubeletError> {
        let mut args = vec![self.kubelet_path.clone(), format!("--config={}", self.config_path)];
        args.extend(
            self.hostname_override.iter().map(|name| format!("--hostname-override={name}")),
        );
        match args.iter().find(|arg| !is_unit_word(arg)) {
            Some(arg) => Err(KubeletError::UnsafeArgument(arg.clone())),
            None => Ok(args),
        }
    }

    /// Renders the configuration file.
    pub fn config(&self) -> String {
        let old_cgroups = self.tolerates_cgroup_v1 && self.version.has(&FAIL_CGROUP_V1);
        yaml::document(&without_nulls(json!({
            // Only this host needs to reach the kubelet.
            "address": Ipv4Addr::LOCALHOST,
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            // A standalone kubelet requires both methods off and authorization mode AlwaysAllow.
            "authentication": { "anonymous": { "enabled": false }, "webhook": { "enabled": false } },
            "authorization": { "mode": "AlwaysAllow" },
            "cgroupDriver": self.cgroup_driver,
            "containerRuntimeEndpoint": self.runtime,
            "failCgroupV1": old_cgroups.then_some(false),
            "failSwapOn": self.tolerates_swap.then_some(false),
            "kind": "KubeletConfiguration",
            "staticPodPath": self.manifests_dir,
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubelet(version: &str) -> EtcdKubelet {
        EtcdKubelet {
            version: version.parse().unwrap(),
            cgroup_driver: "systemd".to_owned(),
            runtime: "unix:///run/containerd/containerd.sock".to_owned(),
            kubelet_path: KUBELET_PATH.to_owned(),
            config_path: CONFIG_PATH.to_owned(),
            manifests_dir: MANIFESTS_DIR.to_owned(),
            hostname_override: None,
            tolerates_swap: false,
            tolerates_cgroup_v1: false,
        }
    }

    #[test]
    fn runtime_is_set_in_config() {
        let expected = "\
address: 127.0.0.1
apiVersion: kubelet.config.k8s.io/v1beta1
authentication:
  anonymous:
    enabled: false
  webhook:
    enabled: false
authorization:
  mode: AlwaysAllow
cgroupDriver: systemd
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
kind: KubeletConfiguration
staticPodPath: /etc/kubernetes/manifests
";
        assert_eq!(kubelet("1.29.0").config(), expected);
        assert_eq!(
            kubelet("1.29.0").drop_in().unwrap(),
            "[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --config=/var/lib/kubelet/etcd-service-manager.yaml\nRestart=always\n"
        );
    }

    #[test]
    fn renders_non_default_host_settings() {
        let mut odd = kubelet("1.35");
        odd.cgroup_driver = "cgroupfs".to_owned();
        odd.hostname_override = Some("infra0".to_owned());
        (odd.tolerates_swap, odd.tolerates_cgroup_v1) = (true, true);
        let config = odd.config();
        for line in ["cgroupDriver: cgroupfs", "failCgroupV1: false", "failSwapOn: false"] {
            assert!(config.contains(line), "{config}");
        }
        assert!(odd.drop_in().unwrap().contains(" --hostname-override=infra0\n"));
        let older = EtcdKubelet { version: "1.30".parse().unwrap(), ..odd };
        assert!(!older.config().contains("failCgroupV1"));
    }

    #[test]
    fn rejects_arguments_that_systemd_would_interpret() {
        for bad in ["a b", "%n", "$HOME", "a\nb", "\"", ";"] {
            let kubelet =
                EtcdKubelet { hostname_override: Some(bad.to_owned()), ..kubelet("1.34") };
            assert!(matches!(kubelet.drop_in(), Err(KubeletError::UnsafeArgument(_))), "{bad:?}");
        }
    }
}
