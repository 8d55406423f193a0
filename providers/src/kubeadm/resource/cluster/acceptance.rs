//! Has the first node's kubeadm check the settings before `kubeadm init`, which only warns about an
//! unknown field. A plan does the same, but a fresh host has no kubeadm until the apply.

use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Step};

use super::ClusterWait;
use crate::kubeadm::api::request;
use crate::kubeadm::observe::drift::why_not_generated;
use crate::kubeadm::observe::effect::SettingsEffect;
use crate::kubeadm::observe::reading::{Reading, ReadingRequest, Versions};
use crate::kubeadm::spec::declared::Declared;

const LIMIT: Duration = Duration::from_secs(120);

/// Returns the step that fails unless the node `name` could run with the `declared` settings.
pub(crate) fn gate(host: &Host, name: &str, declared: &Declared) -> Step {
    let settings = Some(Versions { recorded: declared.clone(), wanted: declared.clone() });
    let request = ReadingRequest { name: name.to_owned(), address: None, settings };
    let wait = Op::Await {
        condition: ClusterWait::SettingsAccepted.into(),
        what: "kubeadm accepts the settings".to_owned(),
        asks: vec![request::ask(host, &request)],
        progress: Vec::new(),
        limit: LIMIT,
        retry: None,
    };
    Step::on(host, wait)
}

/// Evaluates the [`gate`].
pub(crate) fn status(declared: &Declared, replies: &[Reply]) -> WaitStatus {
    let Some(reading) = replies.first().and_then(Reading::of) else {
        return WaitStatus::Pending("the host's reply is incomplete".to_owned());
    };
    let Some(generated) = &reading.generated else {
        return WaitStatus::Pending(why_not_generated(&reading));
    };
    let reasons = match &generated.wanted {
        Ok(_) => SettingsEffect::found_in(&reading, declared).unusable_paths,
        Err(rejection) => vec![rejection.clone()],
    };
    if reasons.is_empty() {
        return WaitStatus::Met;
    }
    let advice = help!(
        "`kubeadm init` was not started. Correct `cluster_configuration` or \
         `kubelet_configuration`, and run `{}`. Now that the host has kubeadm, its plan checks the \
         settings.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    WaitStatus::Advised(Box::new(WaitStatus::Failed(reasons.join("; "))), advice)
}
