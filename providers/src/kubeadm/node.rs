//! The files that `kubeadm init` and `kubeadm join` create on a host, and how to remove them.
//!
//! `kubeadm reset` is never used, because it would also delete the manifests, certificates and data
//! of an etcd member on the same host.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::WaitStatus;
use quorate_engine::world::{
    Ask, Content, Expect, Host, Op, Query, Reply, Step, UnitVerb, WantContent,
};

use crate::attrs::host::ManagedHost;
use crate::attrs::typed::attributes;
use crate::host::files::{self, WantedFile};
use crate::host::{steps, unit};

pub(super) const DIR: &str = "/etc/kubernetes";
const KUBELET: &str = "kubelet.service";
/// The kubeconfig of the cluster administrator.
pub(super) const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
pub(super) const API_SERVER: &str = "kube-apiserver";
/// The path of the API server's manifest.
pub(crate) const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
/// Where `quorate restore` moves the manifest to stop the API server, which must then stay stopped.
pub(super) const STOPPED: &str = "/etc/kubernetes/kube-apiserver.yaml.stopped";
/// The control plane's static pod manifests.
const PODS: [&str; 3] = [
    "manifests/kube-apiserver.yaml",
    "manifests/kube-controller-manager.yaml",
    "manifests/kube-scheduler.yaml",
];
/// The other files that kubeadm creates on a control plane node with external etcd.
const CONTROL_PLANE_FILES: [&str; 16] = [
    "admin.conf",
    "super-admin.conf",
    "controller-manager.conf",
    "scheduler.conf",
    "pki/apiserver.crt",
    "pki/apiserver.key",
    "pki/apiserver-kubelet-client.crt",
    "pki/apiserver-kubelet-client.key",
    "pki/ca.key",
    "pki/front-proxy-ca.crt",
    "pki/front-proxy-ca.key",
    "pki/front-proxy-client.crt",
    "pki/front-proxy-client.key",
    "pki/sa.key",
    "pki/sa.pub",
    "pki/ca.crt",
];
/// The files that every node has.
const NODE_FILES: [&str; 5] = [
    "/var/lib/kubelet/instance-config.yaml",
    "/etc/kubernetes/bootstrap-kubelet.conf",
    "/etc/kubernetes/kubelet.conf",
    "/var/lib/kubelet/config.yaml",
    "/var/lib/kubelet/kubeadm-flags.env",
];
/// The command timeout. It covers image pulls and kubeadm's four-minute wait for a control plane.
pub(super) const LIMIT: Duration = Duration::from_secs(900);

attributes! {
    /// The attributes shared by all resources that run kubeadm.
    pub(super) struct Run {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The kubeadm preflight checks whose errors are treated as warnings.
        optional ignore_preflight_errors: Vec<String> [unordered()] = [],
        /// The kubeadm phases to skip, such as `addon/kube-proxy`.
        optional skip_phases: Vec<String> [unordered()] = [],
        /// True if all files that kubeadm creates exist.
        computed complete: Option<bool>,
    }
}

impl Run {
    /// Runs kubeadm with a configuration file. A retry ignores all preflight errors.
    pub fn kubeadm(&self, verb: &str, config: &str, is_retry: bool) -> Step {
        let ignored = self.ignore_preflight_errors.join(",");
        let ignored =
            format!("--ignore-preflight-errors={}", if is_retry { "all" } else { &ignored });
        let skipped = format!("--skip-phases={}", self.skip_phases.join(","));
        let options = [&*ignored, &*skipped].into_iter().filter(|word| !word.ends_with('='));
        let words: Vec<&str> =
            ["kubeadm", verb, "--config", config].into_iter().chain(options).collect();
        command(&self.host, &words)
    }
}

/// Warns that a running node ignores changed `settings`, which only `kubeadm VERB` reads.
pub(super) fn ignored_settings(host: &Host, verb: &str, settings: &[String]) -> Option<Diagnostic> {
    let detail = format!(
        "These settings apply only to `kubeadm {verb}`, which has already run on {host}: {}. \
         Quorate records the new values, but does not change the node.",
        settings.join(", ")
    );
    let help = "To change the version, run `kubeadm upgrade`. For other settings, follow \
                \"Reconfiguring a kubeadm cluster\" in the Kubernetes documentation.";
    let warning = Diagnostic::warning("Settings do not affect a running node", detail).help(help);
    (!settings.is_empty()).then_some(warning)
}

/// Warns about a node that lacks one of its `files`. Regenerating a file from the initial
/// configuration would undo upgrades and manual changes.
pub(super) fn incomplete(host: &Host, files: &[&str]) -> Diagnostic {
    let files = files.join(", ");
    let detail = format!("One of these files is missing from {DIR} on {host}: {files}.");
    let help = "Quorate does not repair a running node. Restore the file from a backup, or \
                regenerate it with `kubeadm init phase kubeconfig`.";
    Diagnostic::warning("Node lacks a file that kubeadm created", detail).help(help)
}

/// Queries files under [`DIR`]. Only certificates are read, because other files may contain keys.
pub(super) fn asks(host: &Host, marker_files: &[&str]) -> Vec<Ask> {
    let ask = |file: &&str| {
        let content = if file.ends_with(".crt") { WantContent::Always } else { WantContent::Never };
        steps::ask(host, Query::File { path: format!("{DIR}/{file}"), content })
    };
    marker_files.iter().map(ask).collect()
}

/// Writes a root-only file, overwriting any existing one.
pub(super) fn write(host: &Host, path: &str, content: Content) -> Step {
    let file = WantedFile::new(path, 0o600, content);
    Step::on(host, files::write(&file, Expect::Anything))
}

/// Runs a command.
pub(super) fn command(host: &Host, words: &[&str]) -> Step {
    steps::run(host, words, LIMIT)
}

/// Queries for processes whose command line includes `arguments`.
pub(super) fn process(host: &Host, arguments: &[&str]) -> Ask {
    process_since(host, arguments, None)
}

/// Like [`process`], but matches only processes started after `file` was written.
pub(super) fn process_since(host: &Host, arguments: &[&str], file: Option<&str>) -> Ask {
    let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
    steps::ask(host, Query::Process { arguments, since: file.map(str::to_owned) })
}

fn wait_for_exit(host: &Host, arguments: &[&str], what: String, limit: Duration) -> Step {
    let asks = vec![process(host, arguments)];
    Step::on(
        host,
        Op::Await { condition: serde_json::Value::Null, what, asks, progress: Vec::new(), limit },
    )
}

/// Waits for the kubeadm process of an interrupted run, which keeps running on the host.
pub(super) fn wait_for_earlier_run(host: &Host, verb: &str) -> Step {
    wait_for_exit(
        host,
        &["kubeadm", verb],
        format!("no earlier `kubeadm {verb}` is running"),
        LIMIT,
    )
}

/// Removes a control plane, stopping its pods first.
pub(super) fn remove_control_plane(host: &Host) -> Vec<Step> {
    let remove = |file: &&str| files::remove(host, &format!("{DIR}/{file}"));
    let what = "the API server has exited".to_owned();
    let mut steps: Vec<Step> = PODS.iter().map(remove).collect();
    steps.push(wait_for_exit(host, &[API_SERVER], what, Duration::from_secs(90)));
    steps.extend(remove_node(host));
    steps.extend(CONTROL_PLANE_FILES.iter().map(remove));
    steps
}

/// Removes the kubelet's state and certificates, which the next cluster would not accept.
pub(super) fn remove_node(host: &Host) -> Vec<Step> {
    let (path, what) = ("/var/lib/kubelet/pki".to_owned(), "kubelet's certificates".to_owned());
    let stop = unit::unit(host, KUBELET, UnitVerb::Stop);
    let files = NODE_FILES.iter().map(|file| files::remove(host, file));
    let certificates = Step::on(host, Op::RemoveTree { path, what });
    [stop].into_iter().chain(files).chain([certificates]).collect()
}

/// Returns true if a reply to [`process`] lists a process.
pub(super) fn runs(reply: &Reply) -> bool {
    matches!(reply, Reply::Processes(pids) if !pids.is_empty())
}

/// Evaluates a wait for a process to exit.
pub(super) fn has_exited(replies: &[Reply]) -> WaitStatus {
    match replies.iter().any(runs) {
        true => WaitStatus::Pending("it is still running".to_owned()),
        false => WaitStatus::Met,
    }
}
