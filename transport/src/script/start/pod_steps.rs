//! What the steps in `pod.sh` need to know about the kubelet and its runtime.
//!
//! This is read just before their script. A step that reconfigures the kubelet is followed by a
//! wait, so it is never in the same script as a step that depends on it.

use quorate_engine::world::Op;

use super::kubelet_settings::{KUBELET, Kubelet};
use super::runtime::{self, Containerd};
use super::{Inspection, Unit};
use crate::sh;

/// The variables of `pod.sh`. A path is empty if it is unknown or not set.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct PodSettings {
    /// True if the kubelet or its runtime is known to be down.
    is_kubelet_down: bool,
    /// True if the kubelet has an API server, in which it mirrors its static pods.
    is_node: bool,
    /// The `staticPodPath` of a kubelet that runs.
    manifests_dir: String,
    pod_logs_dir: String,
    kubelet_root_dir: String,
    /// The directory with containerd's registry mirrors.
    hosts_dir: String,
}

impl PodSettings {
    /// Reads the settings that these steps use. For most steps, it reads nothing.
    pub fn of(host: &Inspection, ops: &[&Op]) -> PodSettings {
        let pulls = ops.iter().any(|op| matches!(op, Op::PullImage { .. }));
        let tests = ops.iter().any(|op| matches!(op, Op::TestPod { .. }));
        let stops = ops.iter().any(|op| matches!(op, Op::StopOrphan { older_than: None, .. }));
        let mut settings = PodSettings::default();
        if pulls || stops {
            let obstacle = Unit::of(host, KUBELET).and_then(|unit| unit.not_running());
            settings.is_kubelet_down =
                obstacle.or_else(|| runtime::not_running(host, None)).is_some();
        }
        if pulls && let Some(config) = Containerd::of(host).and_then(|runtime| runtime.config()) {
            settings.hosts_dir = config.hosts_dir().unwrap_or_default().to_owned();
        }
        if (pulls || tests)
            && let Some(kubelet) = Kubelet::of(host)
        {
            settings.is_node = kubelet.path_flag("kubeconfig") != Some("");
            settings.pod_logs_dir = kubelet.path("pod-logs-dir", "podLogsDir").unwrap_or_default();
            settings.kubelet_root_dir =
                kubelet.path_flag("root-dir").unwrap_or_default().to_owned();
            if kubelet.unit.process().is_some() {
                settings.manifests_dir = kubelet.static_pod_path().unwrap_or_default();
            }
        }
        settings
    }

    /// Returns the shell code that assigns the variables.
    pub fn assignments(&self) -> String {
        let variables = [
            ("IS_KUBELET_DOWN", &self.is_kubelet_down.to_string()),
            ("IS_NODE", &self.is_node.to_string()),
            ("MANIFESTS_DIR", &self.manifests_dir),
            ("POD_LOGS_DIR", &self.pod_logs_dir),
            ("KUBELET_ROOT_DIR", &self.kubelet_root_dir),
            ("HOSTS_DIR", &self.hosts_dir),
        ];
        variables.map(|(name, value)| format!("{name}={}\n", sh::quote(value))).concat()
    }
}
