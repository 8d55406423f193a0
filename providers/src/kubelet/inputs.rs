//! The attributes of a `kubelet_dropin`. Unset ones come from the host's facts, then the prior
//! state, then built-in defaults.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Refusal};
use quorate_engine::value::Value;

use crate::attrs;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, attributes};
use crate::host::facts::Facts;
use crate::kube_formats::kubelet::{
    CONFIG_PATH, DROP_IN_PATH, EtcdKubelet, KUBELET_PATH, MANIFESTS_DIR,
};
use crate::kube_formats::version::KubernetesVersion;
use crate::rules::{no_path, no_path_in_unit};

/// containerd's default socket.
const CONTAINERD: &str = "unix:///run/containerd/containerd.sock";

attributes! {
    /// The attributes of a `kubelet_dropin`, other than the common file attributes.
    pub(super) struct Inputs {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The kubelet version. Defaults to the installed version.
        defaulted kubernetes_version: Given<Option<String>>,
        /// The cgroup driver: `systemd` or `cgroupfs`. Defaults to the container runtime's driver.
        defaulted cgroup_driver: Given<Option<String>>,
        /// The container runtime socket. Defaults to the detected socket.
        defaulted container_runtime_endpoint: Given<Option<String>>,
        /// The path of the kubelet binary. Defaults to the one that the host's kubelet unit runs.
        defaulted kubelet_path: Given<Option<String>> [validated_by(no_path_in_unit)],
        /// The static pod manifest directory.
        optional manifests_dir: String [validated_by(no_path)] = MANIFESTS_DIR,
        /// The path of the systemd drop-in.
        optional drop_in_path: String [validated_by(no_path)] = DROP_IN_PATH,
        /// The path of the kubelet configuration file.
        optional config_path: String [validated_by(no_path)] = CONFIG_PATH,
        /// The kubelet does not start until the file system of this path is mounted.
        optional requires_mounts_for: Option<String> [validated_by(no_path)] = None,
        /// The node name. Defaults to the hostname.
        optional hostname_override: Option<String> = None,
        /// If true, the kubelet starts even if swap is enabled.
        optional tolerate_swap: bool = false,
        /// If true, the kubelet starts even if the host uses cgroup v1.
        optional tolerate_cgroup_v1: bool = false,
        /// The content of the systemd drop-in.
        computed drop_in: Given<Option<String>>,
        /// The content of the kubelet configuration file.
        computed config: Given<Option<String>>,
        /// The state of the kubelet unit. Null for a directory host.
        computed unit: Option<String>,
    }
}

impl Inputs {
    /// Returns the paths of the drop-in and the configuration file.
    pub fn paths(&self) -> [&str; 2] {
        [&self.drop_in_path, &self.config_path]
    }
}

/// Fills in the attributes that default to host facts.
pub(super) fn with_defaults(config: &Value, proposed: &Value) -> Result<Value, Refusal> {
    let given = Inputs::of(config);
    let kept = Inputs::of(proposed);
    let facts = Facts::about(config);
    let runtime = facts.as_ref().and_then(|facts| facts.container_runtime.as_ref());
    let version = version(facts.as_ref(), given.kubernetes_version(), kept.kubernetes_version());
    let version = version.ok_or_else(|| no_kubelet(proposed))?;
    let driver = given
        .cgroup_driver()
        .or_else(|| runtime?.cgroup_driver.clone())
        .or_else(|| kept.cgroup_driver())
        .unwrap_or_else(|| "systemd".to_owned());
    let endpoint = given
        .container_runtime_endpoint()
        .or_else(|| Some(as_url(runtime?.socket.as_ref()?)))
        .or_else(|| kept.container_runtime_endpoint())
        .unwrap_or_else(|| CONTAINERD.to_owned());
    let path = given
        .kubelet_path()
        .or_else(|| facts.as_ref()?.kubelet_path.clone())
        .or_else(|| kept.kubelet_path())
        .unwrap_or_else(|| KUBELET_PATH.to_owned());
    let settled = [
        Inputs::kubernetes_version(Some(version.trim_start_matches('v').to_owned())),
        Inputs::cgroup_driver(Some(driver)),
        Inputs::container_runtime_endpoint(Some(endpoint)),
        Inputs::kubelet_path(Some(path)),
    ];
    Ok(attrs::with(proposed, settled))
}

/// Builds the kubelet model from an object whose defaults are resolved.
pub(super) fn kubelet(object: &Value) -> Result<EtcdKubelet, Refusal> {
    let inputs = Inputs::read(object)?;
    let known = Inputs::of(object);
    let version = known.kubernetes_version().unwrap_or_default().parse::<KubernetesVersion>();
    let version = version.map_err(|error| attrs::unusable("kubernetes_version", &error))?;
    let cgroup_driver = known.cgroup_driver().unwrap_or_default();
    if let Some(refusal) = invalid_driver(&cgroup_driver) {
        return Err(refusal);
    }
    Ok(EtcdKubelet {
        version,
        cgroup_driver,
        runtime: known.container_runtime_endpoint().unwrap_or_default(),
        kubelet_path: known.kubelet_path().unwrap_or_default(),
        config_path: inputs.config_path,
        manifests_dir: inputs.manifests_dir,
        hostname_override: inputs.hostname_override,
        tolerates_swap: inputs.tolerate_swap,
        tolerates_cgroup_v1: inputs.tolerate_cgroup_v1,
    })
}

/// Returns the installed kubelet version, or the configured one if the installed version is unknown
/// or unsupported.
fn version(facts: Option<&Facts>, given: Option<String>, kept: Option<String>) -> Option<String> {
    let is_supported = |text: &String| text.parse::<KubernetesVersion>().is_ok();
    let unread = if facts.is_some_and(Facts::are_unread) { kept.clone() } else { None };
    let installed =
        facts.and_then(|facts| facts.kubelet_version.known.clone().flatten()).or(unread);
    installed.filter(|text| given.is_none() || is_supported(text)).or(given).or(kept)
}

/// Warns if the configured minor version differs from the kubelet's.
pub(super) fn version_mismatch(config: &Value, kubelet: KubernetesVersion) -> Option<Diagnostic> {
    let configured: KubernetesVersion = Inputs::of(config).kubernetes_version()?.parse().ok()?;
    if configured.minor() == kubelet.minor() {
        return None;
    }
    let detail = format!(
        "The host has kubelet {kubelet}, but `kubernetes_version` is {configured}. The kubelet is \
         configured for its installed version, and etcd as kubeadm {configured} would configure it."
    );
    let help =
        format!("To make them match, install kubelet {configured} or change `kubernetes_version`.");
    let warning =
        Diagnostic::warning("Kubelet version differs from the configured version", detail);
    Some(warning.help(help))
}

/// Warns if the configured cgroup driver overrides the one that the container runtime reports.
pub(super) fn driver_mismatch(config: &Value, wanted: &str) -> Option<Diagnostic> {
    let found = Facts::about(config)?.container_runtime?.cgroup_driver?;
    if found == wanted {
        return None;
    }
    let detail = format!("The container runtime reports {found}, but `cgroup_driver` is {wanted}.");
    let help = "Pods start only if the kubelet uses the runtime's actual driver.";
    Some(Diagnostic::warning("Cgroup drivers differ", detail).help(help))
}

/// Warns when a kubelet gets the cgroupfs driver on cgroup v2. systemd then manages the same
/// cgroups, and pods restart every few minutes (kubernetes/kubernetes issue 110177).
pub(super) fn cgroupfs_on_cgroup_v2(request: &PlanRequest<'_>, wanted: &str) -> Option<Diagnostic> {
    if wanted != "cgroupfs" || Facts::about(request.config)?.cgroup_version != Some(2) {
        return None;
    }
    let current = request.prior.and_then(|prior| Inputs::of(prior).cgroup_driver());
    if current.as_deref() == Some(wanted) {
        return None;
    }
    let detail = "The kubelet would use the cgroupfs driver on a host with cgroup v2, where \
                  systemd manages the cgroups too. Pods, including etcd, can then restart at random.";
    let help = "Set `SystemdCgroup = true` in /etc/containerd/config.toml, and restart containerd.";
    Some(Diagnostic::warning("Cgroup driver is unstable on cgroup v2", detail).help(help))
}

/// Rejects a cgroup driver that the kubelet does not support.
pub(super) fn invalid_driver(name: &str) -> Option<Refusal> {
    let detail = format!("`{name}` is neither `systemd` nor `cgroupfs`.");
    let is_invalid = !["systemd", "cgroupfs"].contains(&name);
    is_invalid.then(|| attrs::invalid("cgroup_driver", detail))
}

fn as_url(socket: &str) -> String {
    if socket.contains("://") { socket.to_owned() } else { format!("unix://{socket}") }
}

fn no_kubelet(proposed: &Value) -> Refusal {
    let help = if Inputs::of(proposed).host().is_some_and(|host| host.is_dir()) {
        "Set `kubernetes_version`, because a directory host has no kubelet."
    } else {
        "Install the kubelet on the host, or set `kubernetes_version`."
    };
    let detail = "The host did not report a kubelet version.";
    let diagnostic = Diagnostic::error("Unknown kubelet version", detail);
    Refusal::of("kubernetes_version", diagnostic.help(help))
}
