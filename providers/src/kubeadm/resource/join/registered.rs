//! Plans an edit of the registration of a node that has joined: taints converge, and flags are
//! refused.
//!
//! A restart would not be enough for most flags that a `KubeletConfiguration` cannot replace. The
//! kubelet applies `node-labels`, `provider-id` and `cloud-provider` only when it creates its Node,
//! and loses its pods with another `root-dir`. So the operator migrates a node, and the
//! configuration follows, as for a subnet.
//!
//! Taints are not compared with the Node, because controllers remove those that only keep pods away
//! from a node that is starting.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Planned, Refusal, WaitStatus};
use quorate_engine::world::{
    Ask, EffectRequirement, Host, Op, Query, Reply, Requirement, Step, WantContent,
};

use super::JoinWait;
use crate::attrs::typed::Names;
use crate::host::steps;
use crate::kube_formats::fields;
use crate::kube_formats::taint::{Taint, TaintChange};
use crate::kubeadm::api::drain::NodeEdit;
use crate::kubeadm::api::request;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::registration::{KubeletFlags, Registration, RegistrationAttrs};

/// Where kubeadm writes the kubelet's flags.
const FLAGS_FILE: &str = "/var/lib/kubelet/kubeadm-flags.env";

/// A node that has joined.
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
    pub fn converge(&self, planned: &mut Planned) -> Result<(), Refusal> {
        if self.recorded.flags() != self.wanted.flags() {
            self.check_flags_are_migrated()?;
            planned.steps.push(until_kubelet_has_flags(&self.node.host));
        }
        planned.warnings.extend(self.drift_warning());
        let (old, new) = (self.taints(&self.recorded), self.taints(&self.wanted));
        if let Some(change) = TaintChange::between(&old, &new) {
            let what = format!("change the taints of {}: {change}", self.node.name);
            let via = self.check_taints(&change)?;
            if change.added.contains(&Taint::of_control_plane()) {
                planned.warnings.push(takes_no_pods(&self.node.name));
            }
            let change = NodeEdit::Taint(self.node.name.clone(), change);
            planned.steps.push(Step::on(via, request::call(&change, what)));
        }
        Ok(())
    }

    pub(crate) fn taints(&self, registration: &Registration) -> Vec<Taint> {
        match registration.taints() {
            Some(taints) => taints,
            None if self.node.is_control_plane => vec![Taint::of_control_plane()],
            None => Vec::new(),
        }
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
        let (recorded, wanted) = (self.recorded.flags(), self.wanted.flags());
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
        let wanted = self.wanted.flags();
        let declared = wanted.keys().map(String::as_str);
        let edits = describe_edits(declared, self.found.as_ref()?, &wanted)?;
        let detail = format!("The flags on {} were changed outside of Quorate.", self.node.name);
        Some(Diagnostic::warning("Kubelet lacks its declared flags", detail).help(edits))
    }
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

/// Queries the flags of a node, for [`flags_in`].
pub(crate) fn ask_flags(host: &Host) -> Ask {
    steps::ask(host, Query::File { path: FLAGS_FILE.to_owned(), content: WantContent::Always })
}

/// Parses the reply to [`ask_flags`].
pub(crate) fn flags_in(reply: &Reply) -> Option<KubeletFlags> {
    let Reply::File(file) = reply else { return None };
    let text = String::from_utf8_lossy(file.content.as_ref()?);
    let line = text.lines().rev().find_map(|line| line.strip_prefix("KUBELET_KUBEADM_ARGS="))?;
    let words = line.trim().trim_matches('"').split_whitespace();
    let flags = words.filter_map(|word| word.strip_prefix("--")?.split_once('='));
    Some(flags.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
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
