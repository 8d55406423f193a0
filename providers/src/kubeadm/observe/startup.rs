//! What the components and the kubelet of a node need in order to start again.
//!
//! These are the needs of a member's static pod, with the files that the flags name. Only the host
//! knows those flags, so the needs are derived when a query is answered. The same query is a step
//! before the stop, and is asked ahead by `plan` and `status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::StartRequirement::{self, *};
use quorate_engine::world::{Ask, Host, Look, Op, Query, Reply, Requirement, Step, WorldError};
use quorate_transport::path::{below, objection};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::reading::ReadingRequest;
use crate::host::startup::{self, Obstacle, Prevents, StartNeed};
use crate::kube_formats::container::Container;
use crate::kube_formats::flag_files;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::commands::binaries::Binary;
use crate::kubeadm::commands::node;
use crate::kubeadm::commands::programs::{self, Programs};
use crate::kubeadm::encryption::hazard::Hazard;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{KUBELET, MANIFEST};

/// The summary of the finding and of the refusals.
pub const SUMMARY: &str = "Kubernetes component could not start again";
const LIMIT: Duration = Duration::from_secs(60);

/// What is about to stop on a node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct NodeStop {
    pub(crate) programs: Programs,
    pub(crate) is_reboot: bool,
    /// What changes before the programs start again.
    pub(crate) change: Option<NextStart>,
}

impl NodeRequest for NodeStop {
    const NAME: &str = "Startup";
}

/// The part of a node's change that decides whether its programs start.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NextStart {
    /// The node with its next settings.
    pub node: ReadingRequest,
    pub regenerated: BTreeSet<Component>,
    pub written: BTreeSet<String>,
    pub removed: BTreeSet<String>,
}

impl NextStart {
    fn installs_keys(&self) -> bool {
        self.node.managed_encryption_file().is_some_and(|path| self.written.contains(&path))
    }
}

/// The obstacles of the programs that run on a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UnstartableProgram {
    /// By the name of the program.
    obstacles: BTreeMap<String, Vec<Obstacle>>,
    /// What the API server would start with, but must not.
    keys: Option<Hazard>,
    /// True if the configuration removes a file that a program needs. Unlike a fault of the host,
    /// that is undone by reverting the edit.
    pub is_caused_by_edit: bool,
}

impl NodeStop {
    /// A restart of the control plane components.
    pub fn components() -> NodeStop {
        NodeStop::of(Programs::components())
    }

    /// A restart of the kubelet, which leaves the pods running.
    pub fn kubelet() -> NodeStop {
        NodeStop::of(Programs::kubelet())
    }

    /// A reboot.
    pub fn machine() -> NodeStop {
        NodeStop { is_reboot: true, ..NodeStop::of(Programs::all()) }
    }

    pub(crate) fn of(programs: Programs) -> NodeStop {
        NodeStop { programs, ..NodeStop::default() }
    }

    /// Returns the query whose reply [`UnstartableProgram::of`] decodes.
    pub fn ask(self, host: &Host) -> Ask {
        request::ask(host, &self)
    }

    pub(crate) async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let (running, mut containers) =
            tokio::try_join!(self.running(caller), self.programs.containers(caller))?;
        let mut needs = self.needs_of_kubelet(&running);
        if let Some(change) = &self.change {
            let mut next = change.node.read_next(caller).await?;
            for component in &change.regenerated {
                // Without kubeadm's answer, the files of the next manifest are unknown.
                let generated = next.containers.remove(component.name());
                containers.insert(*component, generated.unwrap_or_default());
            }
            // The change brings its own binary and unit, so it repairs those that are missing.
            if change.written.contains(&Binary::Kubelet.active()) {
                needs
                    .retain(|(_, need)| !matches!(need.requirement, UnitCommand(_) | UnitLoads(_)));
            }
            if next.changes_start_of_kubelet {
                needs.retain(|(_, need)| !matches!(need.requirement, KubeletStarts(_)));
            }
        }
        for &component in &running.components {
            let own = self.needs_of_component(component, containers.get(&component));
            needs.extend(own.into_iter().map(|need| (component.name().to_owned(), need)));
        }
        let mut found = UnstartableProgram::default();
        if let Some(change) = &self.change {
            for path in &change.written {
                needs.retain(|(_, need)| !is_about(&need.requirement, path));
            }
            found.add_removed(&needs, &change.removed);
        }
        let unmet = programs::unmet(caller, needs, |(_, need)| {
            Requirement::Start(need.requirement.clone())
        });
        for ((program, need), reason) in unmet.await? {
            found.obstacles.entry(program).or_default().push(Obstacle { need, reason });
        }
        // The plan has checked the keys that the change installs.
        let installs_keys = self.change.as_ref().is_some_and(NextStart::installs_keys);
        if running.components.contains(&Component::ApiServer) && !installs_keys {
            found.keys = Hazard::find(caller).await?;
        }
        Ok(Reply::Message(json!(found).to_string().as_bytes().into()))
    }

    /// Returns the programs that run. An attempt to start one that is down cannot make it worse.
    async fn running(&self, caller: &Caller) -> Result<Programs, WorldError> {
        let components = &self.programs.components;
        let mut queries = Vec::new();
        for component in components {
            queries.push(node::process(&caller.host, &[component.name()]).query);
        }
        queries.push(Query::Unit { name: KUBELET.to_owned() });
        let replies = programs::ask(caller, queries).await?;
        let is_active =
            matches!(replies.last(), Some(Reply::Unit(unit)) if unit.active == "active");
        let running = components.iter().zip(&replies).filter(|(_, reply)| node::runs(reply));
        Ok(Programs {
            components: running.map(|(component, _)| *component).collect(),
            has_kubelet: self.programs.has_kubelet && is_active,
        })
    }

    fn needs_of_kubelet(&self, running: &Programs) -> Vec<(String, StartNeed)> {
        // After a boot, the components depend on a kubelet that is down now.
        let must_start_pods = self.is_reboot && !running.components.is_empty();
        if !running.has_kubelet && !must_start_pods {
            return Vec::new();
        }
        let mut needs = startup::needs_of_unit(KUBELET, Prevents::AnyStart);
        needs.push(Prevents::AnyStart.unless(KubeletStarts(MANIFEST.to_owned())));
        needs.push(Prevents::Boot.unless(RuntimeStarts));
        needs.retain(|need| self.is_reboot || need.prevents != Prevents::Boot);
        needs.into_iter().map(|need| ("kubelet".to_owned(), need)).collect()
    }

    /// A missing image counts although a registry might have it, because no test pod tries that.
    fn needs_of_component(
        &self,
        component: Component,
        container: Option<&Container>,
    ) -> Vec<StartNeed> {
        let mut needs = startup::needs_of_pod(&component.manifest(), component.name());
        // These are reported once, for the kubelet.
        needs.retain(|need| need.prevents != Prevents::Boot);
        // A boot starts a kubelet that was only stopped.
        if self.is_reboot {
            needs.retain(|need| !matches!(need.requirement, UnitRuns(_)));
        }
        let files = container.map(required_files).unwrap_or_default();
        needs.extend(files.into_iter().map(|file| Prevents::AnyStart.unless(file)));
        needs
    }
}

/// Returns what the flags and the volumes of a component require of the host.
fn required_files(container: &Container) -> BTreeSet<StartRequirement> {
    let mut required = BTreeSet::new();
    for file in flag_files::inputs(container) {
        let Some(path) = container.on_host(&file.path) else { continue };
        required.insert(if file.is_pem() {
            ReadablePem { unit: None, path }
        } else {
            FileExists(path)
        });
    }
    // The kubelet does not start a pod with a volume of another type (kubernetes.io: "Volumes").
    for mount in &container.mounts {
        match (mount.path_type.as_deref(), mount.host_path.clone()) {
            (Some("File"), Some(path)) => required.insert(FileExists(path)),
            (Some("Directory"), Some(path)) => required.insert(DirectoryExists(path)),
            _ => continue,
        };
    }
    // A host chooses these paths, and messages quote them.
    required.retain(|requirement| path_of(requirement).and_then(objection).is_none());
    required
}

fn path_of(requirement: &StartRequirement) -> Option<&str> {
    match requirement {
        ReadablePem { path, .. } | FileExists(path) | DirectoryExists(path) => Some(path),
        _ => None,
    }
}

/// Returns true if a requirement is about a path, or about a directory that writing it creates.
fn is_about(requirement: &StartRequirement, path: &str) -> bool {
    path_of(requirement).is_some_and(|required| below(path, required).is_some())
}

/// Returns true if an operation changes what a requirement is about.
fn repairs(op: &Op, requirement: &StartRequirement) -> bool {
    match (op, requirement) {
        (Op::WriteFile { path, .. } | Op::MakeDir { path, .. }, _) => is_about(requirement, path),
        (_, UnitRuns(_) | KubeletStarts(_)) => startup::starts_kubelet(op),
        (_, RuntimeRuns) => startup::starts_runtime(op),
        _ => false,
    }
}

impl UnstartableProgram {
    /// Decodes the reply to [`NodeStop::ask`]. Evidence that cannot be read is no obstacle.
    pub fn of(reply: Option<&Reply>) -> UnstartableProgram {
        let Some(Reply::Message(bytes)) = reply else { return UnstartableProgram::default() };
        serde_json::from_slice(bytes).unwrap_or_default()
    }

    fn add_removed(&mut self, needs: &[(String, StartNeed)], removed: &BTreeSet<String>) {
        for (program, need) in needs {
            if let Some(path) = path_of(&need.requirement)
                && removed.contains(path)
            {
                let reason = format!("{path} is still in use, but no longer in `files`");
                let obstacle = Obstacle { need: need.clone(), reason };
                self.is_caused_by_edit = true;
                self.obstacles.entry(program.clone()).or_default().push(obstacle);
            }
        }
    }

    /// Drops the obstacles that these operations on the host may remove.
    pub fn except_repaired_by(mut self, ops: &[&Op]) -> UnstartableProgram {
        for obstacles in self.obstacles.values_mut() {
            obstacles
                .retain(|obstacle| !ops.iter().any(|op| repairs(op, &obstacle.need.requirement)));
        }
        self.obstacles.retain(|_, obstacles| !obstacles.is_empty());
        self
    }

    /// Describes the obstacles as an error, or returns `None` if there are none.
    pub fn describe(&self, host: &Host) -> Option<Diagnostic> {
        if let Some(hazard) = &self.keys {
            return Some(hazard.describe(&host.name));
        }
        let mut obstacles: Vec<Obstacle> = Vec::new();
        for obstacle in self.obstacles.values().flatten() {
            if !obstacles.iter().any(|listed| listed.reason == obstacle.reason) {
                obstacles.push(obstacle.clone());
            }
        }
        if obstacles.is_empty() {
            return None;
        }
        let names: Vec<&str> = self.obstacles.keys().map(String::as_str).collect();
        Some(startup::explain(SUMMARY, &names.join(" or "), host, &obstacles))
    }
}

/// Returns an error if a program that would stop could not start again.
///
/// # Errors
/// Fails if the host is unreachable.
pub async fn check(
    look: &dyn Look,
    host: &Host,
    stop: NodeStop,
) -> Result<Option<Diagnostic>, WorldError> {
    let replies = look.ask(host, vec![stop.ask(host).query]).await?;
    Ok(UnstartableProgram::of(replies.first()).describe(host))
}

/// The condition of the [`gate`].
#[derive(Serialize, Deserialize)]
pub(crate) struct CouldStartAgain;

/// Returns the step that fails if a program that would stop could not start again. No rollback may
/// cover it, because that would restart the program too.
pub fn gate(host: &Host, stop: NodeStop) -> Step {
    let what = format!("{} could start again", stop.programs.describe());
    let asks = vec![stop.ask(host)];
    let condition = CouldStartAgain.into();
    Step::on(
        host,
        Op::Await { condition, what, asks, progress: Vec::new(), limit: LIMIT, retry: None },
    )
}

/// Returns the query of a [`gate`], or `None` for any other step.
pub fn query_of_gate(step: &Step) -> Option<&Ask> {
    match &step.op {
        Op::Await { condition, asks, .. } if CouldStartAgain::try_from(condition).is_ok() => {
            asks.first()
        }
        _ => None,
    }
}

/// Evaluates a [`gate`].
pub(crate) fn status(step: &Step, replies: &[Reply]) -> WaitStatus {
    let Some(Ask { host, .. }) = query_of_gate(step) else { return WaitStatus::unevaluated() };
    let Some(error) = UnstartableProgram::of(replies.first()).describe(host) else {
        return WaitStatus::Met;
    };
    let failed = WaitStatus::Failed(format!("it was not stopped.\n{}", error.detail));
    WaitStatus::Advised(Box::new(failed), error.help.unwrap_or_default())
}
