//! Gives a node its declared labels, through the API.
//!
//! A kubelet may not give itself a role, or a label that decides which Secrets it gets. So a node
//! with labels registers with a taint, and one update sets the labels and removes that taint.
//!
//! Only the state says which labels are Quorate's. A record on the Node object would let a
//! compromised kubelet have any label removed.

use quorate_engine::world::{Host, Step};
use serde_json::Value as Json;

use super::registered::Registered;
use super::reregistration;
use crate::attrs::typed::record;
use crate::kube_formats::label::{self, LabelChange};
use crate::kube_formats::node_marks::{NO_LOAD_BALANCERS_LABEL, NodeMarks};
use crate::kube_formats::taint::{Taint, TaintChange};
use crate::kubeadm::api::drain::NodeEdit;
use crate::kubeadm::api::request;
use crate::kubeadm::spec::registration::Registration;

record! {
    /// How a Node object differs from the recorded labels.
    ///
    /// - `keys`: the labels that it lacks, or that have another value.
    /// - `is_unlabeled`: it still has the taint with which it has registered.
    pub(crate) struct LabelDrift {
        keys: Vec<String>,
        is_unlabeled: bool,
    }
}

impl LabelDrift {
    /// Returns `None` if the Node object has its labels.
    pub fn of(object: &Json, recorded: &Registration) -> Option<LabelDrift> {
        let found = label::all_of(object);
        let mut lacking = recorded.all_labels();
        lacking.retain(|key, value| found.get(key) != Some(&*value));
        let is_unlabeled = Taint::all_of(object).contains(&Taint::until_labeled());
        if lacking.is_empty() && !is_unlabeled {
            return None;
        }
        Some(LabelDrift { keys: lacking.into_keys().collect(), is_unlabeled })
    }

    /// Returns the note of the plan that repairs it.
    pub fn describe(&self, name: &str) -> String {
        if self.is_unlabeled {
            return format!("let {name} take pods, which has waited for its labels");
        }
        format!("drift in the labels of {name}: restore {}", self.keys.join(", "))
    }
}

impl Registered<'_> {
    /// Returns what gives the Node object all wanted labels, whatever it has now.
    pub fn label_change(&self) -> LabelChange {
        LabelChange::replacing(&self.recorded.all_labels(), &self.wanted.all_labels())
    }

    /// Returns true for a control plane node that lacks kubeadm's taint, and so takes pods.
    pub fn is_open(&self, registration: &Registration) -> bool {
        self.node.is_control_plane
            && !self.taints(registration).contains(&Taint::of_control_plane())
    }

    /// Adds to a `change` what makes kubeadm's label against load balancers follow its taint. If
    /// all nodes had the label, no Service would get any traffic. `before` has the previous taints.
    pub fn follow_taint(
        &self,
        mut change: LabelChange,
        before: &Registration,
        after: &Registration,
    ) -> LabelChange {
        let key = NO_LOAD_BALANCERS_LABEL.to_owned();
        if change.set.contains_key(&key) {
            return change;
        }
        match (self.is_open(before), self.is_open(after)) {
            (false, true) => change.removed.push(key),
            (true, false) if self.node.is_control_plane => {
                change.set.insert(key, String::new());
            }
            _ => {}
        }
        change
    }

    /// Returns the step that makes the [`Registered::label_change`], and lets the node take pods.
    /// `before` has the taints with which the Node object got kubeadm's labels.
    pub fn set_labels(&self, via: &Host, before: &Registration) -> Step {
        let name = &self.node.name;
        let labels = self.follow_taint(self.label_change(), before, &self.wanted);
        let what = if labels.is_empty() {
            format!("remove the taint {} of {name}", Taint::until_labeled())
        } else {
            format!("label {name}: {labels}")
        };
        let taints = TaintChange::between(&[Taint::until_labeled()], &[]);
        let marks = NodeMarks { labels, taints, ..NodeMarks::default() };
        Step::on(via, request::call(&NodeEdit::Mark(name.clone(), marks), what))
    }

    /// Returns the step for a Node object that exists before its node joins, as after a restore.
    /// The kubelet gives such an object neither its taints nor its labels.
    pub fn mark_before_join(&self, via: &Host) -> Option<Step> {
        let name = &self.node.name;
        let labels = self.label_change();
        let taints = TaintChange::between(&[], &self.wanted.taints().unwrap_or_default());
        if labels.is_empty() && taints.is_none() {
            return None;
        }
        let marks = NodeMarks { labels, taints, ..NodeMarks::default() };
        let what = format!("if {name} has a Node object already, give it its labels and taints");
        Some(Step::on(via, request::call(&NodeEdit::Mark(name.clone(), marks), what)))
    }

    /// Returns the steps after `kubeadm init` or `kubeadm join`. kubeadm may end before the kubelet
    /// has registered.
    pub fn label_after_setup(&self, via: &Host) -> Vec<Step> {
        if self.label_change().is_empty() && !self.is_open(&self.wanted) {
            return Vec::new();
        }
        let labeled = self.set_labels(via, &Registration::DEFAULT);
        vec![reregistration::until_registered(&self.node), labeled]
    }
}
