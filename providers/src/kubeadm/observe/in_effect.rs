//! Whether the processes of a node have what its files say.
//!
//! A file proves nothing: the kubelet may be down, or run a copy of the manifest, and most files
//! are read only at startup. One comparison serves the step after a restart, `plan` and `status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::EffectRequirement::{self, *};
use quorate_engine::world::{Ask, Host, KubeletSetting, Op, Reply, Requirement, Step, WorldError};
use quorate_transport::path::objection;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::kube_formats::container::Container;
use crate::kube_formats::fields::Fields;
use crate::kube_formats::flag_files;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::commands::programs::{self, Programs};
use crate::kubeadm::spec::paths::KUBELET_CONFIG;

/// A process that is being replaced has a grace period of 30 seconds.
const LIMIT: Duration = Duration::from_secs(60);
const KUBELET: &str = "kubelet";

/// The condition of [`until_in_effect`].
#[derive(Serialize, Deserialize)]
pub(crate) struct InEffect;

/// The programs to compare with their files.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Expected {
    pub programs: Programs,
    /// The settings that the kubelet must take from its file.
    pub kubelet_settings: Fields,
}

impl NodeRequest for Expected {
    const NAME: &str = "InEffect";
}

/// Something that a running program lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outdated {
    /// The name of the program.
    pub program: String,
    /// The host's evidence, as a clause.
    pub reason: String,
    pub(crate) requirement: EffectRequirement,
}

impl Outdated {
    /// Decodes the reply to [`ask`].
    pub fn all_in(reply: Option<&Reply>) -> Vec<Outdated> {
        let Some(Reply::Message(bytes)) = reply else { return Vec::new() };
        serde_json::from_slice(bytes).unwrap_or_default()
    }
}

impl Expected {
    pub async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let outdated = self.compare(caller).await?;
        Ok(Reply::Message(json!(outdated).to_string().as_bytes().into()))
    }

    pub async fn compare(&self, caller: &Caller) -> Result<Vec<Outdated>, WorldError> {
        let mut required = Vec::new();
        for (component, container) in self.programs.containers(caller).await? {
            required.extend(of_component(component.name(), &container));
        }
        if self.programs.has_kubelet {
            required.push(Loaded { program: KUBELET.to_owned(), path: KUBELET_CONFIG.to_owned() });
            required.extend(settings(&self.kubelet_settings).into_iter().map(KubeletHas));
        }
        let unmet =
            programs::unmet(caller, required, |required| Requirement::InEffect(required.clone()));
        let mut outdated = Vec::new();
        for (requirement, reason) in unmet.await? {
            let program = match &requirement {
                Arguments { program, .. } | Loaded { program, .. } => program.clone(),
                KubeletHas(_) | KubeletWouldHave(_) => KUBELET.to_owned(),
            };
            outdated.push(Outdated { program, reason, requirement });
        }
        Ok(outdated)
    }

    /// Returns the step that waits until nothing is outdated.
    pub fn wait(self, host: &Host) -> Step {
        let what = format!("the files of {} are in effect", self.programs.describe());
        let asks = vec![request::ask(host, &self)];
        let condition = InEffect.into();
        Step::on(
            host,
            Op::Await { condition, what, asks, progress: Vec::new(), limit: LIMIT, retry: None },
        )
    }
}

/// The time of the manifest is not compared, because the kubelet ignores an edited comment.
fn of_component(program: &str, container: &Container) -> BTreeSet<EffectRequirement> {
    let mut required = BTreeSet::new();
    // A wrapper, such as a shell, can pass any arguments.
    if let [executable, arguments @ ..] = &container.command[..]
        && executable.ends_with(program)
    {
        required.insert(Arguments { program: program.to_owned(), arguments: arguments.to_vec() });
    }
    for file in flag_files::inputs(container) {
        if file.is_reloaded(container) {
            continue;
        }
        // `kubeadm_external_etcd` records which CAs are loaded, and restarts in a safe order.
        if file.flag == "etcd-cafile" {
            continue;
        }
        if let Some(path) = container.on_host(&file.path)
            && objection(&path).is_none()
        {
            required.insert(Loaded { program: program.to_owned(), path });
        }
    }
    required
}

fn settings(fields: &Fields) -> Vec<KubeletSetting> {
    let setting = |(field, value)| KubeletSetting { file: KUBELET_CONFIG.to_owned(), field, value };
    fields.clone().into_iter().map(setting).collect()
}

/// Returns the settings that no restart would give to the kubelet, each with the reason.
pub(crate) async fn overridden(
    caller: &Caller,
    fields: &Fields,
) -> Result<BTreeMap<String, String>, WorldError> {
    let unmet = programs::unmet(caller, settings(fields), |setting| {
        Requirement::InEffect(KubeletWouldHave(setting.clone()))
    });
    Ok(unmet.await?.into_iter().map(|(setting, reason)| (setting.field, reason)).collect())
}

/// Compares all programs of a node with their files. See [`Outdated::all_in`].
pub fn ask(host: &Host) -> Ask {
    request::ask(host, &Expected { programs: Programs::all(), kubelet_settings: Fields::new() })
}

/// Waits until programs that have restarted have their flags and files. It must follow the wait for
/// their start, because a program that is down passes.
pub fn until_in_effect(host: &Host, programs: Programs) -> Step {
    Expected { programs, kubelet_settings: Fields::new() }.wait(host)
}

/// Evaluates [`until_in_effect`].
pub(crate) fn status(replies: &[Reply]) -> WaitStatus {
    let outdated = Outdated::all_in(replies.first()).into_iter().next();
    outdated.map_or(WaitStatus::Met, |outdated| WaitStatus::Pending(outdated.reason))
}
