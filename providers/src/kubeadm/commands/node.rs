//! The steps that make a host a node with `kubeadm init` or `kubeadm join`, and that undo it.
//!
//! `kubeadm reset` is never used, because it would also delete the manifests, certificates and data
//! of an etcd member on the same host.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{
    Ask, Content, Expect, Host, NodeEffect, Op, Query, Reply, Step, UnitVerb,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::backup;
use crate::attrs::typed::attributes;
use crate::host::files::{self, WantedFile};
use crate::host::{steps, unit};
use crate::kubeadm::spec::certificates;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared_file::secret;
use crate::kubeadm::spec::keys::CA;
use crate::kubeadm::spec::paths::{
    ADMIN_CONF, API_SERVER, CONTROL_PLANE_FILES, DIR, INIT_CONFIG, KUBELET, KUBELET_CONF,
    NODE_FILES,
};

/// The preflight checks that fail on the files and processes of an interrupted `kubeadm init` or
/// `kubeadm join`. (kubeadm, cmd/kubeadm/app/preflight/checks.go)
const LEFTOVER_CHECKS: [&str; 11] = [
    "DirAvailable--etc-kubernetes-manifests",
    "FileAvailable--etc-kubernetes-bootstrap-kubelet.conf",
    "FileAvailable--etc-kubernetes-kubelet.conf",
    "FileAvailable--etc-kubernetes-manifests-kube-apiserver.yaml",
    "FileAvailable--etc-kubernetes-manifests-kube-controller-manager.yaml",
    "FileAvailable--etc-kubernetes-manifests-kube-scheduler.yaml",
    "FileAvailable--etc-kubernetes-pki-ca.crt",
    "Port-6443",
    "Port-10250",
    "Port-10257",
    "Port-10259",
];
/// The command timeout. It covers image pulls and kubeadm's four-minute wait for a control plane.
pub(crate) const LIMIT: Duration = Duration::from_secs(900);

/// The waits around the setup and the removal of a node.
#[derive(Serialize, Deserialize)]
pub(crate) enum SetupWait {
    /// A process has ended.
    Exited,
    /// The host has not become a node. If it has, the wait fails at once.
    StillEmpty,
}

attributes! {
    /// How kubeadm runs on each node.
    pub(crate) struct Options {
        /// The kubeadm preflight checks whose errors are treated as warnings.
        optional ignore_preflight_errors: Vec<String> [unordered()] = [],
        /// The container runtime socket of new nodes. Set this if kubeadm cannot detect it.
        optional cri_socket: Option<String> = None,
    }
}

impl Options {
    /// Lets kubeadm run although these hosts are `missing`. Its preflight check fails unless every
    /// etcd endpoint responds (`ExternalEtcdVersionCheck`), while an API server needs only one.
    pub fn despite(mut self, missing: &[Host]) -> Options {
        const CHECK: &str = "ExternalEtcdVersion";
        // kubeadm rejects the name of a check beside `all`.
        if !missing.is_empty() && !self.ignores(CHECK) {
            self.ignore_preflight_errors.push(CHECK.to_owned());
        }
        self
    }

    /// Returns true if kubeadm treats the errors of a preflight check as warnings.
    pub fn ignores(&self, check: &str) -> bool {
        let mut ignored = self.ignore_preflight_errors.iter();
        ignored.any(|name| name.eq_ignore_ascii_case(check) || name.eq_ignore_ascii_case("all"))
    }

    /// Returns the flag with which any command of kubeadm ignores the declared checks, and those
    /// that the command has `waived`. Returns `None` if there are none.
    pub fn ignore_flag(&self, waived: &[&str]) -> Option<String> {
        let mut ignored: Vec<&str> =
            self.ignore_preflight_errors.iter().map(String::as_str).collect();
        // kubeadm rejects a list that has both `all` and a name.
        ignored.extend(waived.iter().filter(|check| !self.ignores(check)));
        (!ignored.is_empty()).then(|| format!("--ignore-preflight-errors={}", ignored.join(",")))
    }

    /// Runs kubeadm with a configuration file. A retry also ignores the preflight errors that the
    /// earlier attempt has caused, but not the one that may have stopped it.
    pub fn kubeadm(
        &self,
        host: &Host,
        [verb, config]: [&str; 2],
        skipped: &[&str],
        is_retry: bool,
    ) -> Step {
        let ignore = self.ignore_flag(if is_retry { &LEFTOVER_CHECKS } else { &[] });
        let skip = format!("--skip-phases={}", skipped.join(","));
        let mut words = vec!["kubeadm", verb, "--config", config];
        words.extend(ignore.as_deref());
        if !skipped.is_empty() {
            words.push(&skip);
        }
        command(host, &words).with_effect(NodeEffect::SetUp)
    }
}

/// Makes the kubelet start at boot. kubeadm only starts it, and RPM packages do not enable it.
pub(crate) fn enable_kubelet(host: &Host) -> Step {
    unit::unit(host, KUBELET, UnitVerb::Enable)
}

/// Returns true if a step begins `kubeadm init` or `kubeadm join`, and does not run later phases.
pub fn sets_up_node(step: &Step) -> bool {
    step.effects.contains(&NodeEffect::SetUp)
}

/// Deletes a Node object through the control plane node `via`.
pub(crate) fn delete(via: &Host, name: &str) -> Step {
    let name = format!("node/{name}");
    command(via, &["kubectl", "--kubeconfig", ADMIN_CONF, "delete", &name, "--ignore-not-found"])
}

/// Follows the registration of a node, whose new Node object may have got another pod range.
///
/// Flannel's files and its bridge outlive `kubeadm reset` and a removal. Pods would keep getting
/// addresses of the old range, look healthy, and be unreachable from all other nodes.
pub(crate) fn follow_pod_range(host: &Host, name: &str) -> Step {
    let what = "restart the pods that Flannel has given addresses of an earlier range";
    steps::script(host, what, &[include_str!("pod_range.sh"), "pod-range", name], LIMIT)
}

/// Fills in the contents that the plan left unknown from `files`, by path.
pub(crate) fn fill(
    steps: &mut [Step],
    files: &BTreeMap<String, Zeroizing<String>>,
) -> Result<(), Diagnostic> {
    for step in steps {
        let Op::WriteFile { path, content: content @ Content::Unknown, .. } = &mut step.op else {
            continue;
        };
        // The capture of this apply can differ from what the plan saw, such as in its encryption.
        let Some(text) = files.get(path) else {
            let detail =
                format!("The control plane no longer uses {path}. The node was not changed.");
            let stale = Diagnostic::external("Plan is stale", detail);
            return Err(stale.help(help!("Run `{}` again.", Quorate::Apply.scope(Scope::SameRun))));
        };
        *content = secret(text);
    }
    Ok(())
}

/// Writes a root-only file. It overwrites any existing one, except for another cluster's CA.
pub(crate) fn write(host: &Host, path: &str, content: Content) -> Step {
    let expect = if path == CA { Expect::AbsentOrSame } else { Expect::Anything };
    Step::on(host, files::write(&WantedFile::new(path, 0o600, content), expect))
}

/// Runs a command.
pub(crate) fn command(host: &Host, words: &[&str]) -> Step {
    steps::run(host, words, LIMIT)
}

/// Queries for processes whose command line includes `arguments`.
pub(crate) fn process(host: &Host, arguments: &[&str]) -> Ask {
    process_since(host, arguments, None)
}

/// Like [`process`], but matches only processes started after `file` was written.
pub(crate) fn process_since(host: &Host, arguments: &[&str], file: Option<&str>) -> Ask {
    let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
    steps::ask(host, Query::Process { arguments, since: file.map(str::to_owned) })
}

fn wait(host: &Host, condition: SetupWait, what: String, asks: Vec<Ask>, limit: Duration) -> Step {
    let condition = condition.into();
    Step::on(host, Op::Await { condition, what, asks, progress: Vec::new(), limit, retry: None })
}

fn wait_for_exit(host: &Host, arguments: &[&str], what: String, limit: Duration) -> Step {
    wait(host, SetupWait::Exited, what, vec![process(host, arguments)], limit)
}

/// Returns the step that precedes `kubeadm VERB` and its files. The kubeadm process of an
/// interrupted run keeps running on the host, so a retry waits for it.
pub(crate) fn gate(host: &Host, verb: &str, is_retry: bool) -> Step {
    if is_retry {
        let what = format!("no earlier `kubeadm {verb}` is running");
        wait_for_exit(host, &["kubeadm", verb], what, LIMIT)
    } else {
        still_empty(host)
    }
}

/// Fails if kubeadm has set up the host since the plan. The next steps would overwrite its keys.
fn still_empty(host: &Host) -> Step {
    let asks = [KUBELET_CONF, INIT_CONFIG].map(|path| files::ask_secret(host, path));
    let what = "kubeadm has not set up this host".to_owned();
    wait(host, SetupWait::StillEmpty, what, asks.into(), Duration::from_secs(30))
}

/// Removes a control plane, stopping its pods first.
pub(crate) fn remove_control_plane(host: &Host) -> Vec<Step> {
    let remove = |file: &&str| files::remove(host, &format!("{DIR}/{file}"));
    let stop = |component: Component| {
        let effect = NodeEffect::Stop(component.name().to_owned());
        files::remove(host, &component.manifest()).with_effect(effect)
    };
    let what = "the API server has exited".to_owned();
    let mut steps = Vec::from(Component::ALL.map(stop));
    // Only the kubelet stops the pods, so it must keep running until the API server has exited.
    steps.push(wait_for_exit(host, &[API_SERVER], what, Duration::from_secs(90)));
    steps.extend(remove_node(host));
    steps.extend(CONTROL_PLANE_FILES.iter().map(remove));
    steps
}

/// Removes the CAs, certificates and kubeconfigs that an earlier setup has left.
pub(crate) fn remove_certificates(host: &Host) -> Step {
    let mut paths = certificates::renewed_paths();
    paths.extend(certificates::FILES.iter().map(|file| file.path.to_owned()));
    let mut words = vec![r#"rm -f -- "$@""#, "remove"];
    words.extend(paths.iter().map(String::as_str));
    steps::script(host, "remove the node's earlier CAs and certificates", &words, LIMIT)
}

/// Removes the kubelet's state and certificates, which the next cluster would not accept.
pub(crate) fn remove_node(host: &Host) -> Vec<Step> {
    let path = "/var/lib/kubelet/pki".to_owned();
    let what = "kubelet's certificates".to_owned();
    let stop = unit::unit(host, KUBELET, UnitVerb::Stop).with_effect(NodeEffect::Leave);
    let files = NODE_FILES.iter().map(|file| files::remove(host, file));
    let certificates = Step::on(host, Op::RemoveTree { path, what });
    [stop].into_iter().chain(files).chain([certificates, backup::remove_all(host)]).collect()
}

/// The files in which a kubelet records the resources that it has given to pods.
const CHECKPOINTS: [&str; 6] = [
    "/var/lib/kubelet/actuated_pods_state",
    "/var/lib/kubelet/allocated_pods_state",
    "/var/lib/kubelet/cpu_manager_state",
    "/var/lib/kubelet/dra_manager_state",
    "/var/lib/kubelet/memory_manager_state",
    "/var/lib/kubelet/pod_status_manager_state",
];

/// Stops the kubelet of a drained node, and removes its checkpoints. An older kubelet exits if a
/// newer one has changed their format, and then asks for just this. (kubernetes/kubernetes#86689)
pub(crate) fn remove_checkpoints(host: &Host) -> Vec<Step> {
    let mut steps = vec![unit::unit(host, KUBELET, UnitVerb::Stop)];
    steps.extend(CHECKPOINTS.map(|path| files::remove(host, path)));
    steps
}

/// Returns true if a reply to [`process`] lists a process.
pub(crate) fn runs(reply: &Reply) -> bool {
    matches!(reply, Reply::Processes(pids) if !pids.is_empty())
}

/// Evaluates a [`gate`], or a wait for a process to exit.
pub(crate) fn status(wait: SetupWait, replies: &[Reply]) -> WaitStatus {
    let is_node = "it has become a Kubernetes node since the plan. Nothing was changed on it";
    match (wait, replies) {
        // The host has a kubelet.conf, and no interrupted `kubeadm init`.
        (SetupWait::StillEmpty, [Reply::File(_), Reply::Absent]) => {
            WaitStatus::Failed(is_node.to_owned())
        }
        (SetupWait::StillEmpty, _) => WaitStatus::Met,
        (SetupWait::Exited, _) => has_exited(replies),
    }
}

/// Evaluates replies that must list no process.
pub(crate) fn has_exited(replies: &[Reply]) -> WaitStatus {
    if replies.iter().any(runs) {
        return WaitStatus::Pending("it is still running".to_owned());
    }
    WaitStatus::Met
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::host;

    #[test]
    fn retry_adds_only_the_checks_of_leftovers() {
        let command = |ignored: &str, is_retry| {
            let options =
                Options { ignore_preflight_errors: vec![ignored.into()], cri_socket: None };
            options.kubeadm(&host("cp0"), ["init", "x"], &[], is_retry).op.to_string()
        };
        let prefix = "kubeadm init --config x --ignore-preflight-errors=";
        assert_eq!(command("Mem", false), format!("{prefix}Mem"));
        assert_eq!(command("Mem", true), format!("{prefix}Mem,{}", LEFTOVER_CHECKS.join(",")));
        assert_eq!(command("All", true), format!("{prefix}All"));
    }
}
