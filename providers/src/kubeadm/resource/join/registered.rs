//! Plans an edit of the registration of a node that has joined: taints and labels converge, and
//! other flags than `node-labels` are refused.
//!
//! A restart would not be enough for most flags that a `KubeletConfiguration` cannot replace. The
//! kubelet applies `provider-id` and `cloud-provider` only when it creates its Node, and loses its
//! pods with another `root-dir`. So the operator migrates a node, and the configuration follows, as
//! for a subnet.
//!
//! A taint that the Node lacks is not added again, because controllers remove those that only keep
//! pods away from a node that is starting.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Planned, Refusal, WaitStatus};
use quorate_engine::world::{EffectRequirement, Host, Op, Query, Reply, Requirement, Step};

use super::JoinWait;
use super::flags_file::{FlagsEdit, PATH as FLAGS_FILE};
use super::labels::LabelDrift;
use crate::attrs::typed::Names;
use crate::host::steps;
use crate::kube_formats::fields;
use crate::kube_formats::taint::{Taint, TaintChange};
use crate::kubeadm::api::drain::NodeEdit;
use crate::kubeadm::api::request;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::registration::{
    KubeletFlags, LABELS_FLAG, Registration, RegistrationAttrs,
};

/// A node, and how its registration changes.
pub(crate) struct Registered<'a> {
    pub node: NodeHost,
    /// The host of a control plane node with an API server.
    pub via: Option<&'a Host>,
    pub recorded: Registration,
    pub wanted: Registration,
    /// The flags in [`FLAGS_FILE`], if it was read.
    pub found: Option<KubeletFlags>,
}

impl Registered<'_> {
    /// Adds the steps that give the node the wanted registration.
    ///
    /// # Errors
    /// Fails for a change that would not take effect, or that would evict pods.
    pub fn converge(
        &self,
        drift: Option<&LabelDrift>,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        if fixed_flags(&self.recorded) != fixed_flags(&self.wanted) {
            self.check_flags_are_migrated()?;
            planned.steps.push(until_kubelet_has_flags(&self.node.host));
        }
        planned.warnings.extend(self.drift_warning());
        // A node that moves gets its new taints before its labels attract other pods, and its new
        // labels before it loses its old taints.
        let change = TaintChange::between(&self.taints(&self.recorded), &self.taints(&self.wanted));
        let (added, mut removed) = change.map(|it| (it.added, it.removed)).unwrap_or_default();
        self.change_taints(TaintChange::between(&[], &added), planned)?;
        self.change_labels(drift, planned)?;
        // An added taint has replaced one with the same key and effect.
        removed.retain(|old| !added.iter().any(|new| new.conflicts_with(old)));
        self.change_taints(TaintChange::between(&removed, &[]), planned)?;

        let [old, new] = [&self.recorded, &self.wanted]
            .map(|registration| registration.flags_for_new_object(self.node.is_control_plane));
        planned.steps.extend(FlagsEdit::step(&self.node.host, &old, &new));
        Ok(())
    }

    fn change_taints(
        &self,
        change: Option<TaintChange>,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        let Some(change) = change else { return Ok(()) };
        let what = format!("change the taints of {}: {change}", self.node.name);
        let via = self.check_taints(&change)?;
        if change.added.contains(&Taint::of_control_plane()) {
            planned.warnings.push(takes_no_pods(&self.node.name));
        }
        let change = NodeEdit::Taint(self.node.name.clone(), change);
        planned.steps.push(Step::on(via, request::call(&change, what)));
        Ok(())
    }

    fn change_labels(
        &self,
        drift: Option<&LabelDrift>,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        let name = &self.node.name;
        let is_changed = self.recorded.all_labels() != self.wanted.all_labels()
            || self.is_open(&self.recorded) != self.is_open(&self.wanted);
        if !is_changed && drift.is_none() {
            return Ok(());
        }
        let Some(via) = self.via else {
            // Like any drift, this must not block other changes.
            if !is_changed {
                return Ok(());
            }
            let detail = format!(
                "No node is known to have an API server that could change {name}. Nothing was \
                 changed."
            );
            let error = Diagnostic::error("Cannot change the labels of a node", detail)
                .help("Keep the previous labels until Kubernetes works again.");
            return Err(Refusal::of(Names::<RegistrationAttrs>::labels, error));
        };
        if !is_changed {
            planned.notes.extend(drift.map(|drift| drift.describe(name)));
        }
        planned.steps.push(self.set_labels(via, &self.recorded));
        Ok(())
    }

    pub(crate) fn taints(&self, registration: &Registration) -> Vec<Taint> {
        registration.all_taints(self.node.is_control_plane)
    }

    /// Says which of the recorded taints that the Node object lacks are still declared.
    pub fn note_on_taints(&self, missing: &[String]) -> Option<Diagnostic> {
        let name = &self.node.name;
        let mut lacking = self.wanted.taints()?;
        lacking.retain(|taint| missing.contains(&taint.to_string()));
        if lacking.is_empty() {
            return None;
        }
        let list = Vec::from_iter(lacking.iter().map(Taint::to_string)).join(" ");
        let detail = format!(
            "{name} lacks {list}. Quorate adds no taint again, because controllers remove those \
             that keep pods away from a starting node."
        );
        let help = format!("If the node should have it, run: kubectl taint node {name} {list}");
        Some(Diagnostic::warning("Node lacks a declared taint", detail).help(help))
    }

    /// Returns the host through which the taints change.
    fn check_taints(&self, change: &TaintChange) -> Result<&Host, Refusal> {
        let name = &self.node.name;
        let refusal = |why: String, help: &str| {
            let detail = format!("{why} Nothing was changed.");
            let error = Diagnostic::error("Cannot change the taints of a node", detail);
            Refusal::of(Names::<RegistrationAttrs>::taints, error.help(help.to_owned()))
        };
        if let Some(taint) = change.added.iter().find(|taint| taint.evicts()) {
            return Err(refusal(
                format!("{taint} would delete the pods on {name}, despite any disruption budget."),
                "Use the effect NoSchedule, or remove the node and add it again with the taint.",
            ));
        }
        self.via.ok_or_else(|| {
            let why = format!("No node is known to have an API server that could change {name}.");
            refusal(why, "Keep the previous taints until Kubernetes works again.")
        })
    }

    fn check_flags_are_migrated(&self) -> Result<(), Refusal> {
        let (recorded, wanted) = (fixed_flags(&self.recorded), fixed_flags(&self.wanted));
        let found = self.found.as_ref().unwrap_or(&recorded);
        let changed = fields::differing(&recorded, &wanted);
        let Some(edits) = describe_edits(changed, found, &wanted) else { return Ok(()) };
        let detail = format!(
            "{} has joined with other flags, and a kubelet applies some only when it registers. \
             Nothing was changed.",
            self.node.name
        );
        let help = format!(
            "Keep its previous `kubelet_flags`, and use `kubelet_configuration` if that has the \
             setting. Or migrate the node by hand, after which Quorate accepts them. {edits}"
        );
        let error = Diagnostic::error("Cannot change the kubelet flags of a node", detail);
        Err(Refusal::of(Names::<RegistrationAttrs>::kubelet_flags, error.help(help)))
    }

    fn drift_warning(&self) -> Option<Diagnostic> {
        let wanted = fixed_flags(&self.wanted);
        let declared = wanted.keys().map(String::as_str);
        let edits = describe_edits(declared, self.found.as_ref()?, &wanted)?;
        let detail = format!("The flags on {} were changed outside of Quorate.", self.node.name);
        Some(Diagnostic::warning("Kubelet lacks its declared flags", detail).help(edits))
    }
}

/// Returns the flags that Quorate cannot change on a running node.
pub(super) fn fixed_flags(registration: &Registration) -> KubeletFlags {
    let mut flags = registration.flags();
    flags.remove(LABELS_FLAG);
    flags
}

/// Deleting a line is enough to bring kubeadm's taint back, so the diff does not show it.
fn takes_no_pods(name: &str) -> Diagnostic {
    let detail = format!("{name} gets the taint {}.", Taint::of_control_plane());
    Diagnostic::warning("Node will take no new pods", detail)
        .help("Unless workers can run them, keep `taints = []` in `node_registration`.")
}

/// Says how to give the flags with these `names` their wanted values, unless they have them.
fn describe_edits<'n>(
    names: impl IntoIterator<Item = &'n str>,
    found: &KubeletFlags,
    wanted: &KubeletFlags,
) -> Option<String> {
    let differing = names.into_iter().filter(|name| found.get(*name) != wanted.get(*name));
    let edits: Vec<_> =
        differing.map(|name| fields::describe_change(name, found, wanted)).collect();
    if edits.is_empty() {
        return None;
    }
    Some(format!("In {FLAGS_FILE}, {}. Then run `systemctl restart kubelet`.", edits.join(", ")))
}

/// The state must not record flags that only the file has.
fn until_kubelet_has_flags(host: &Host) -> Step {
    let loaded = EffectRequirement::Loaded { program: "kubelet".into(), path: FLAGS_FILE.into() };
    let wait = Op::Await {
        condition: JoinWait::HasFlags.into(),
        what: "the kubelet has its flags".to_owned(),
        asks: vec![steps::ask(host, Query::Unmet(Requirement::InEffect(loaded)))],
        progress: Vec::new(),
        limit: Duration::from_secs(30),
        retry: None,
    };
    Step::on(host, wait)
}

/// Evaluates the wait of [`Registered::converge`].
pub(crate) fn status(replies: &[Reply]) -> WaitStatus {
    let [Reply::Value(_)] = replies else { return WaitStatus::Met };
    let why = format!("it started before {FLAGS_FILE} changed. Run `systemctl restart kubelet`");
    WaitStatus::Failed(why)
}
