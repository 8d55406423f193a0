//! What keeps the container runtime from running a pod, now or after a boot.
//!
//! `endpoint` is that of the runtime to judge, or `None` for the one that the kubelet has.

use super::kubelet_settings::Kubelet;
use super::{Inspection, Unit};
use crate::path::parent;
use crate::script::formats::containerd::Config;

const CONTAINERD: &str = "containerd.service";
const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
const CRIO_SOCKET: &str = "/run/crio/crio.sock";

/// Returns the unit and the socket of a familiar runtime.
fn find(host: &Inspection, endpoint: Option<&str>) -> Option<(&'static str, &'static str)> {
    // Asking for the usual runtime's unit this early saves a round trip.
    Unit::of(host, CONTAINERD);
    let endpoint = match endpoint {
        Some(endpoint) => endpoint.to_owned(),
        None => {
            Kubelet::of(host)?.text("container-runtime-endpoint", "containerRuntimeEndpoint")?
        }
    };
    match endpoint.trim_start_matches("unix://").trim_start_matches("/var") {
        "" | CONTAINERD_SOCKET => Some((CONTAINERD, CONTAINERD_SOCKET)),
        CRIO_SOCKET => Some(("crio.service", CRIO_SOCKET)),
        _ => None,
    }
}

/// containerd, as its unit starts it.
pub(super) struct Containerd<'h> {
    host: &'h Inspection,
    unit: Unit<'h>,
    program: &'h str,
    config_flag: Option<&'h str>,
}

impl<'h> Containerd<'h> {
    /// Returns the host's containerd, whether or not the kubelet uses it.
    pub fn of(host: &'h Inspection) -> Option<Containerd<'h>> {
        let unit = Unit::of(host, CONTAINERD)?;
        let command = unit.command().filter(|command| command.file_name() == "containerd")?;
        let mut words = command.arguments.iter().flat_map(|argument| argument.splitn(2, '='));
        let flag = words.find(|word| matches!(*word, "-c" | "--c" | "-config" | "--config"));
        let config_flag = flag.and_then(|_| words.next());
        // A variable can name any configuration file.
        if command.arguments.iter().any(|argument| argument.contains('$')) {
            return None;
        }
        Some(Containerd { host, unit, program: command.path, config_flag })
    }

    pub fn in_use(host: &'h Inspection, endpoint: Option<&str>) -> Option<Containerd<'h>> {
        let (unit, _) = find(host, endpoint)?;
        if unit == CONTAINERD { Containerd::of(host) } else { None }
    }

    fn config_path(&self) -> &str {
        self.config_flag.unwrap_or("/etc/containerd/config.toml")
    }

    fn dump_command(&self) -> Vec<&str> {
        let mut command = vec!["run_trusted", "", self.program];
        command.extend(self.config_flag.into_iter().flat_map(|path| ["--config", path]));
        command.extend(["config", "dump"]);
        command
    }

    /// Returns the configuration of the next start, with its defaults and its imported files.
    pub fn config(&self) -> Option<Config> {
        Config::parse(self.host.output(&self.dump_command())?)
    }

    fn unusable_config(&self) -> Option<String> {
        let mut dump = self.dump_command();
        if self.host.denies(&dump) {
            dump.insert(0, "with_stderr");
            let (1, printed) = self.host.run(&dump)? else { return None };
            let error = printed.lines().next_back().unwrap_or_default();
            return Some(format!("containerd rejects its configuration ({error})"));
        }
        let is_disabled = !self.config()?.has_cri();
        is_disabled.then(|| format!("{} disables containerd's CRI plugin", self.config_path()))
    }

    /// containerd runs these programs anew for each container.
    fn lacks_runc(&self) -> Option<String> {
        let process = self.unit.process()?;
        let is_missing =
            |name: &&str| self.host.denies(&["is_on_path", &process, parent(self.program), name]);
        let missing = ["runc", "containerd-shim-runc-v2"].into_iter().find(is_missing);
        if !self.config()?.runs_runc_from_path() {
            return None;
        }
        missing.map(|name| format!("containerd needs {name}, which is missing or not executable"))
    }
}

pub(super) fn not_running(host: &Inspection, endpoint: Option<&str>) -> Option<String> {
    // This much can be said even of an unfamiliar runtime.
    let path = endpoint.unwrap_or_default().trim_start_matches("unix://");
    if path.starts_with('/') && host.denies(&["test", "-S", path]) {
        return Some(format!("no container runtime listens on {path}"));
    }
    // A runtime that was killed leaves its socket behind, so ask the kernel. `ctr` would wait for
    // such a runtime, and must not run before the answer is known.
    let sockets = host.run(&[
        "grep",
        "-oE",
        "/run/(containerd/containerd|crio/crio).sock$",
        "/proc/net/unix",
    ]);
    let (unit, socket) = find(host, endpoint)?;
    let (0 | 1, open) = sockets? else { return None };
    if !open.lines().any(|path| path == socket) {
        return Some(format!("no container runtime listens on {socket}"));
    }
    if unit != CONTAINERD {
        return None;
    }
    if let Some(plugins) = host.output(&["limited", "ctr", "plugins", "list"])
        && !plugins.lines().any(is_working_cri)
    {
        return Some("containerd's CRI plugin is disabled or has failed".to_owned());
    }
    Containerd::of(host)?.lacks_runc()
}

/// Reads a row of `ctr plugins list`: the type, the ID, the platforms and the status.
fn is_working_cri(row: &str) -> bool {
    let columns: Vec<&str> = row.split_whitespace().collect();
    matches!(columns[..], ["io.containerd.grpc.v1", "cri", .., "ok"])
}

pub(super) fn cannot_start(host: &Inspection, endpoint: Option<&str>) -> Option<String> {
    let (name, _) = find(host, endpoint)?;
    let unit = Unit::of(host, name)?;
    unit.cannot_load()
        .or_else(|| unit.lacks_dependency())
        .or_else(|| unit.cannot_execute())
        .or_else(|| unit.lacks_environment_file())
        .or_else(|| unit.disabled())
        .or_else(|| Containerd::in_use(host, endpoint)?.unusable_config())
}

/// Returns why containerd, as it runs now, cannot start the pods of a kubelet with this driver.
pub(super) fn other_driver(
    host: &Inspection,
    endpoint: Option<&str>,
    wanted: &str,
) -> Option<String> {
    let containerd = Containerd::in_use(host, endpoint)?;
    let driver = containerd.config()?.cgroup_driver();
    if driver != wanted {
        return Some(format!(
            "containerd's cgroup driver is {driver}, but the kubelet's would be {wanted}"
        ));
    }
    let path = containerd.config_path();
    let is_edited = host.confirms(&["written_since", &containerd.unit.process()?, path]);
    is_edited.then(|| format!("containerd has not been restarted since {path} changed"))
}

/// Looks for the sandbox image, and for the images in a manifest.
pub(super) fn lacks_image(
    host: &Inspection,
    endpoint: Option<&str>,
    manifest: Option<&str>,
) -> Option<String> {
    let pod = manifest.and_then(|path| host.document(path)).unwrap_or_default();
    let config = Containerd::in_use(host, endpoint)?.config();
    let stored =
        host.output(&["limited", "ctr", "--namespace=k8s.io", "images", "list", "--quiet"])?;
    let lists = ["containers", "initContainers"].map(|key| pod["spec"][key].as_array());
    let of_pod =
        lists.into_iter().flatten().flatten().filter_map(|container| container["image"].as_str());
    let mut images = of_pod.chain(config.as_ref()?.sandbox_image());
    let missing = images.find(|image| !stored.lines().any(|name| is_name_of(name, image)))?;
    Some(format!("containerd does not have the image {missing}"))
}

/// Compares a full name in containerd with an image whose registry or tag may be implied.
fn is_name_of(name: &str, image: &str) -> bool {
    if let Some((_, digest)) = image.split_once('@') {
        return name.ends_with(&format!("@{digest}"));
    }
    let image = image.trim_start_matches("docker.io/").trim_end_matches(":latest");
    let name = name.trim_end_matches(":latest");
    name == image || name.ends_with(&format!("/{image}"))
}
