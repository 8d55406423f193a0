//! What the kubelet checks when it starts, and whether it would then run a manifest.

use serde_json::Value as Json;

use super::kubelet_settings::{Kubelet, relative_to};
use super::{Inspection, runtime};
use crate::path::parent;
use crate::script::formats::fstab;
use crate::script::formats::unit_properties::Properties;

/// The first minor version in which `failCgroupV1` defaults to true (KEP-5573).
const REFUSES_CGROUP_V1: u32 = 35;

pub(super) fn cannot_start(host: &Inspection, manifest: &str) -> Option<String> {
    let kubelet = &Kubelet::of(host)?;
    // A wrapper script can add any flag.
    if host.output(&["head", "-c", "2", "--", kubelet.program]) == Some("#!") {
        return None;
    }
    rejects_flag(kubelet)
        .or_else(|| lacks_credentials(kubelet))
        .or_else(|| lacks_config(kubelet))
        .or_else(|| ignores_manifest(kubelet, manifest))
        .or_else(|| refuses_swap(kubelet))
        .or_else(|| refuses_cgroup_v1(kubelet))
        .or_else(|| other_cgroup_driver(kubelet))
}

/// The outcome of `kubelet --version`, which first parses all other flags.
enum Trial<'h> {
    Accepted { minor_version: u32 },
    UnknownFlag(&'h str),
}

impl<'h> Trial<'h> {
    /// The trial takes long, so it is skipped if the kubelet that runs has accepted the same flags.
    fn of(kubelet: &Kubelet<'h>) -> Option<Trial<'h>> {
        let Kubelet { host, unit, program, arguments } = kubelet;
        if let Some(process) = unit.process() {
            let mut is_edited = vec!["written_since", &process];
            is_edited.extend(unit.properties.words(&["FragmentPath", "DropInPaths"]));
            is_edited.extend(unit.properties.environment_files().map(|file| file.path));
            if !host.confirms(&is_edited) && !unit.is_replaced(program) {
                return None;
            }
        }
        // A later `--version=false` would start a second kubelet.
        if arguments.iter().any(|argument| argument.starts_with("--version")) {
            return None;
        }
        let mut command = vec!["with_stderr", "run_trusted", "", program, "--version"];
        command.extend(arguments.iter().map(String::as_str));
        let (_, printed) = host.run(&command)?;
        Trial::parse(printed)
    }

    fn parse(printed: &'h str) -> Option<Trial<'h>> {
        if let Some((_, rest)) = printed.split_once("unknown flag: ") {
            let ends_name = |c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c);
            return rest.split(ends_name).next().map(Trial::UnknownFlag);
        }
        // Warnings about deprecated flags come first.
        let version = printed.lines().find_map(|line| line.strip_prefix("Kubernetes v1."))?;
        Some(Trial::Accepted { minor_version: version.split('.').next()?.parse().ok()? })
    }
}

fn rejects_flag(kubelet: &Kubelet<'_>) -> Option<String> {
    let Trial::UnknownFlag(flag) = Trial::of(kubelet)? else { return None };
    Some(format!("the kubelet rejects its command line (unknown flag: {flag})"))
}

fn lacks_config(kubelet: &Kubelet<'_>) -> Option<String> {
    let path = kubelet.path_flag("config").filter(|path| !path.is_empty())?;
    let is_empty = kubelet.host.denies(&["test", "-s", path]);
    is_empty.then(|| format!("the kubelet's configuration file {path} is missing or empty"))
}

fn ignores_manifest(kubelet: &Kubelet<'_>, manifest: &str) -> Option<String> {
    let host = kubelet.host;
    let has_manifest = host.confirms(&["test", "-f", manifest]);
    let watched = kubelet.static_pod_path()?;
    // The setting names a directory or a single file, possibly through a link.
    let differs = |path: &str| watched != path && host.denies(&["test", &watched, "-ef", path]);
    if !has_manifest || !differs(parent(manifest)) || !differs(manifest) {
        return None;
    }
    let watched = if watched.is_empty() { "not set" } else { &watched };
    Some(format!("the kubelet's staticPodPath is {watched}, so it would not run {manifest}"))
}

/// Without a valid client certificate, the kubelet exits unless it can bootstrap a new one.
fn lacks_credentials(kubelet: &Kubelet<'_>) -> Option<String> {
    let host = kubelet.host;
    let kubeconfig = kubelet.path_flag("kubeconfig").filter(|path| !path.is_empty())?;
    let bootstrap = kubelet.path_flag("bootstrap-kubeconfig")?;
    let obstacle = unusable_kubeconfig(host, kubeconfig);
    if bootstrap.is_empty() || host.lacks(bootstrap) { obstacle } else { None }
}

fn unusable_kubeconfig(host: &Inspection, kubeconfig: &str) -> Option<String> {
    if host.lacks(kubeconfig) {
        return Some(format!("the kubelet's kubeconfig {kubeconfig} is missing"));
    }
    let now = host.output(&["date", "+%s"]);
    let text = host.output(&["read_without_keys", kubeconfig])?;
    let path = relative_to(kubeconfig, &client_certificate(text)?);
    if host.lacks(&path) {
        return Some(format!("the kubelet's client certificate {path} is missing"));
    }
    let certificates = host.output(&["read_certificates", &path])?;
    let (_, first) = x509_parser::pem::parse_x509_pem(certificates.as_bytes()).ok()?;
    let expiry = first.parse_x509().ok()?.validity().not_after.timestamp();
    (expiry < now?.parse::<i64>().ok()?)
        .then(|| format!("the kubelet's client certificate {path} has expired"))
}

/// Returns the path of the client certificate in the current context of a kubeconfig.
fn client_certificate(kubeconfig: &str) -> Option<String> {
    let config: Json = quorate_engine::yaml::read(kubeconfig).ok()?;
    let named = |list: &str, name: &Json| {
        config[list].as_array()?.iter().find(|entry| entry["name"] == *name)
    };
    let context = named("contexts", &config["current-context"])?;
    let user = named("users", &context["context"]["user"])?;
    let path = user["user"]["client-certificate"].as_str().filter(|path| !path.is_empty())?;
    // `read_without_keys` cannot tell a very long path from a key.
    if path.contains("withheld") { None } else { Some(path.to_owned()) }
}

fn refuses_swap(kubelet: &Kubelet<'_>) -> Option<String> {
    let Kubelet { host, unit, .. } = kubelet;
    let [swaps, table] = ["/proc/swaps", "/etc/fstab"].map(|path| host.file(path));
    if !kubelet.is_on("fail-swap-on", "failSwapOn")? {
        return None;
    }
    // The unit may turn swap off before each start, also from a shell.
    if unit.properties.all("ExecStartPre").any(|command| command.contains("swapoff")) {
        return None;
    }
    if swaps.is_some_and(|swaps| swaps.lines().count() > 1) {
        return Some("swap is on, which the kubelet refuses".to_owned());
    }
    // `swapoff -a` lasts until the next boot, unless the entry is gone or its unit is masked.
    let is_turned_on = |device: &String| {
        let exists = host.confirms(&["test", "-e", device]);
        let Some(units) = host.output(&["swap_units", device]) else { return false };
        exists && Properties(units).all("LoadState").all(|state| state != "masked")
    };
    let device = fstab::swap_at_boot(table?).find(is_turned_on)?;
    Some(format!("/etc/fstab turns on swap ({device}) at boot, which the kubelet refuses"))
}

fn refuses_cgroup_v1(kubelet: &Kubelet<'_>) -> Option<String> {
    let has_v1 = kubelet.host.lacks("/sys/fs/cgroup/cgroup.controllers");
    let Trial::Accepted { minor_version } = Trial::of(kubelet)? else { return None };
    if !has_v1 || minor_version < REFUSES_CGROUP_V1 {
        return None;
    }
    let refuses = kubelet.is_on("fail-cgroupv1", "failCgroupV1")?;
    refuses
        .then(|| "the installed kubelet refuses cgroup v1 unless failCgroupV1 is false".to_owned())
}

fn other_cgroup_driver(kubelet: &Kubelet<'_>) -> Option<String> {
    if kubelet.text("cgroup-driver", "cgroupDriver")? == "systemd" {
        return None;
    }
    let config = runtime::Containerd::in_use(kubelet.host, None)?.config()?;
    // From containerd 2 on, whose format has version 3, the kubelet can ask for the driver.
    let differs = config.version() == Some(2) && config.cgroup_driver() == "systemd";
    differs
        .then(|| "the kubelet's cgroup driver is cgroupfs, but containerd's is systemd".to_owned())
}
