//! The summary's field `Rollback`: how to undo a plan once it is applied.
//!
//! "Revert the commit" is a promise that a reviewer acts on. So it is given only for the kinds of
//! change that `tests/plans/reverts.rs` applies and reverts, and any other is "unknown".

use std::collections::BTreeSet;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::plan::{Action, Drift, Plan, PlannedObject};
use quorate_engine::provider::machines::{
    MachineAction, NodeAction, NodeReport, PartUpgrade, UpgradeState, UpgradedPart,
};
use quorate_engine::scope::Goal;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_providers::builtin_block::is_in_snapshot_job;
use quorate_providers::etcd::EtcdRelease;
use quorate_providers::kube_formats::taint::Taint;
use quorate_providers::kube_formats::version::minor_of;
use quorate_providers::kubeadm::resource::user::User;
use quorate_providers::kubeadm::spec::rotation::RotationStep;
use serde::Serialize;

use super::access::{Access, AccessKind, is_routine};
use super::changes::ChangeKind;
use super::member_release::{converts, releases};
use super::objects::{begun_rotation_step, host_of, is_member_or_node, previous};
use super::resource_type::ResourceType;
use super::schemas::is_member;
use super::settings::{Comparison, Setting};
use super::timeline::Timeline;
use super::{ca_rotation, creation};
use crate::wording::text::some_of;

/// The field `Rollback` of a run that changes no configuration.
pub const NOTHING_TO_REVERT: &str = "Nothing to revert: no setting changes";

/// A machine that is lost, or that keeps its files, cannot simply join again.
const UNCLEAN_REMOVAL: &str = "the removal of a lost or adopted machine";

/// The first release that can migrate its data to the format of the previous minor version.
const FIRST_WITH_DOWNGRADE: EtcdRelease = EtcdRelease::v3(6, 0);
/// The first release that may be upgraded to that one.
const FIRST_WITH_UPGRADE: EtcdRelease = EtcdRelease::v3(5, 24);

/// How a plan can be undone, from the easiest to the hardest. Policies match on these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RollbackKind {
    /// The plan only repairs or renews, so there is no commit to revert.
    NotNeeded,
    /// Applying the previous configuration is enough.
    Revert,
    /// It takes another command, or more than a revert.
    Manual,
    /// A revert may not be enough.
    Unknown,
    /// Only a backup leads back, and loses what was written since.
    Impossible,
}

/// How to undo a plan.
#[derive(Serialize)]
pub struct Rollback {
    /// The hardest among its changes.
    pub kind: RollbackKind,
    /// The sentences for people.
    #[serde(serialize_with = "super::field::plain_lines")]
    pub description: Vec<Help>,
    /// The number of the step in the timeline from which there is no way back, counted from 1.
    pub point_of_no_return: Option<usize>,
}

impl Rollback {
    /// Judges a plan, whose clusters have these `kinds` of change.
    pub fn of(
        plan: &Plan,
        comparisons: &[Comparison<'_>],
        kinds: &BTreeSet<ChangeKind>,
        access: &[Access],
        timeline: &Timeline,
    ) -> Rollback {
        let mut review = Review { plan, timeline, verdicts: Verdicts::default() };
        if creation::is_everything_new(plan) {
            let destroy = help!("`{}` deletes the new cluster, with its data", Quorate::Destroy);
            review.verdicts.manual.push(destroy);
            return review.verdicts.into_rollback();
        }
        review.whole_clusters(kinds);
        review.kubernetes_release();
        if access.iter().any(|access| access.kind == AccessKind::Unexplained) {
            review.verdicts.untested.insert("unexplained content".to_owned());
        }
        if plan.options.goal == Goal::Destroy && !plan.is_no_op() {
            review.verdicts.untested.insert("destroyed resources".to_owned());
        }
        review.nodes();
        for object in plan.objects.iter().filter(|object| !object.is_unchanged()) {
            review.membership(object);
            review.key_rotation(object);
        }
        let moving = joining_or_leaving_hosts(plan);
        for comparison in comparisons {
            let comes_or_goes = comparison.is_new() || comparison.after().is_none();
            // Whatever a machine gets or loses with its member or its node is part of that change.
            if !(comes_or_goes && moving.contains(&host_of(comparison.object))) {
                review.settings(comparison);
            }
        }
        review.verdicts.into_rollback()
    }
}

/// What is known about the changes of a plan.
#[derive(Default)]
struct Verdicts {
    has_proven_change: bool,
    manual: Vec<Help>,
    /// What no test has reverted, each as a noun.
    untested: BTreeSet<String>,
    /// What cannot be undone, each with the index of its decisive step and its sentences.
    impossible: Vec<(Option<usize>, Vec<String>)>,
}

impl Verdicts {
    fn into_rollback(mut self) -> Rollback {
        let mut description = Vec::new();
        let steps = self.impossible.iter().filter_map(|(index, _)| *index);
        let point_of_no_return = steps.min().map(|index| index + 1);
        let kind = if !self.impossible.is_empty() {
            let sentences = self.impossible.into_iter().flat_map(|(_, sentences)| sentences);
            description.extend(sentences.map(Help::from));
            RollbackKind::Impossible
        } else if !self.untested.is_empty() {
            let untested = some_of(&self.untested);
            description.push(format!("Unknown: a revert may not undo {untested}").into());
            description.append(&mut self.manual);
            RollbackKind::Unknown
        } else if !self.manual.is_empty() {
            description.append(&mut self.manual);
            RollbackKind::Manual
        } else if self.has_proven_change {
            description.push("Revert the commit, and apply".into());
            RollbackKind::Revert
        } else {
            description.push(NOTHING_TO_REVERT.into());
            RollbackKind::NotNeeded
        };
        // All members of a cluster have the same verdict.
        description.dedup();
        Rollback { kind, description, point_of_no_return }
    }

    fn prove_if(&mut self, is_proven: bool, what: impl Into<String>) {
        if is_proven {
            self.has_proven_change = true;
        } else {
            self.untested.insert(what.into());
        }
    }

    fn forbid(&mut self, step: Option<usize>, why: &str) {
        let when = step.map(|index| format!(" once step {} begins", index + 1));
        self.impossible
            .push((step, vec![format!("Not possible{}: {why}", when.unwrap_or_default())]));
    }
}

struct Review<'r> {
    plan: &'r Plan,
    timeline: &'r Timeline,
    verdicts: Verdicts,
}

impl Review<'_> {
    fn whole_clusters(&mut self, kinds: &BTreeSet<ChangeKind>) {
        if kinds.contains(&ChangeKind::Destroy) {
            self.verdicts.forbid(None, "only a backup brings the data back");
        }
        if kinds.contains(&ChangeKind::StopManaging) {
            let adopt = help!("Take the cluster over again with `{}`", Quorate::Adopt.with("HOST"));
            self.verdicts.manual.push(adopt);
        }
        if kinds.contains(&ChangeKind::Create) {
            self.verdicts.untested.insert("a new cluster beside others".to_owned());
        }
        // Each member has a verdict of its own on a step that removes a CA.
        if kinds.contains(&ChangeKind::Firewall) || kinds.contains(&ChangeKind::RotateCa) {
            self.verdicts.has_proven_change = true;
        }
    }

    fn actions(&self) -> impl Iterator<Item = (usize, &MachineAction)> {
        let steps = self.timeline.steps.iter().enumerate();
        steps.filter_map(|(index, step)| Some((index, &step.node.as_ref()?.action)))
    }

    fn changes_kubernetes_release(&self) -> bool {
        self.actions().any(|(_, action)| {
            matches!(action, MachineAction::Upgrade(_) | MachineAction::SwitchRelease(_))
        })
    }

    fn kubernetes_release(&mut self) {
        let upgrade = self.actions().find_map(|(index, action)| match action {
            MachineAction::Upgrade(upgrade) if !upgrade.state.is_of_pool() => {
                Some((index, upgrade.clone()))
            }
            _ => None,
        });
        let Some((index, PartUpgrade { part, from, to, state })) = upgrade else {
            self.verdicts.has_proven_change |= self.changes_kubernetes_release();
            return;
        };
        let why = "Kubernetes cannot be downgraded. You would have to reinstall all nodes and \
                   restore a snapshot, which loses every later change.";
        let can_emulate = part == UpgradedPart::ControlPlane && minor_of(&from) != minor_of(&to);
        let advice = match state {
            // The point of no return lies in an earlier run, and emulation would come too late.
            UpgradeState::Irreversible => {
                return self.verdicts.forbid(None, &format!("the upgrade has begun, and {why}"));
            }
            UpgradeState::Withdrawable { old_version } => Some(format!(
                "No node has run {to} yet, so you can still set `kubernetes_version` back to \
                 {old_version:?}"
            )),
            UpgradeState::New if can_emulate => Some(
                "To keep a way back, add `emulated_version` to this change \
                 (docs/upgrade-kubernetes.md)"
                    .to_owned(),
            ),
            UpgradeState::New
            | UpgradeState::Soaking
            | UpgradeState::PoolAdvances
            | UpgradeState::PoolReturns => None,
        };
        self.verdicts.forbid(Some(index), why);
        self.verdicts.impossible.extend(advice.map(|advice| (None, vec![advice])));
    }

    /// Judges the nodes that come or go.
    fn nodes(&mut self) {
        for action in self.plan.nodes.iter().flat_map(NodeReport::actions) {
            match action {
                NodeAction::Add => self.verdicts.has_proven_change = true,
                NodeAction::Remove { is_cleaned } => {
                    self.verdicts.prove_if(*is_cleaned, UNCLEAN_REMOVAL)
                }
                _ => {}
            }
        }
    }

    /// Judges what happens to a member, apart from its settings.
    fn membership(&mut self, object: &PlannedObject) {
        if !is_member(&object.addr) || object.addr.is_on_lost_host() {
            return;
        }
        match (previous(object), object.change.after()) {
            (None, Some(_)) => self.verdicts.has_proven_change |= object.importing.is_none(),
            (Some(old), None) if object.change.action() == Action::Delete => {
                let host = Host::of_object(old);
                let is_cleaned = object.change.steps().iter().any(|step| step.host == host);
                self.verdicts.prove_if(is_cleaned, UNCLEAN_REMOVAL);
            }
            (Some(old), Some(new)) => self.member(object, old, new),
            _ => {}
        }
    }

    fn member(&mut self, member: &PlannedObject, old: &Value, new: &Value) {
        let steps = &self.timeline.steps;
        if converts(member) {
            let first = steps.iter().position(|step| step.member.is_some());
            return self.verdicts.forbid(first, "etcd cannot be converted back to a static pod");
        }
        if let Some((from, to)) = releases(member) {
            if from.minor == to.minor || (from < to && to >= FIRST_WITH_DOWNGRADE) {
                self.verdicts.has_proven_change = true;
            } else if from < to {
                // The cluster keeps its old version for as long as one member does.
                let last = steps.iter().rposition(|step| step.member.is_some());
                let why = format!(
                    "etcd {to} cannot be downgraded. You would have to restore a snapshot."
                );
                self.verdicts.forbid(last, &why);
            } else {
                self.verdicts.prove_if(to >= FIRST_WITH_UPGRADE, "this downgrade");
            }
        }
        if ca_rotation::changes_bundle(old, new) {
            self.verdicts.prove_if(ca_rotation::keeps_all_cas(old, new), "this change of CAs");
        }
    }

    fn key_rotation(&mut self, object: &PlannedObject) {
        match begun_rotation_step(object).map(|begun| begun.step) {
            Some(RotationStep::Trust | RotationStep::Sign) => {
                self.verdicts.has_proven_change = true;
            }
            Some(RotationStep::Remove) => {
                self.verdicts.forbid(None, "Kubernetes never trusts removed keys again");
            }
            None => {}
        }
    }

    fn user(&mut self, object: &PlannedObject) {
        let [old, new] = [previous(object), object.change.after()].map(|side| User::of(side?));
        let is_revoked = old.is_some() && new.is_none();
        if is_revoked {
            let how = "A revoked kubeconfig never works again: its user needs a new one";
            self.verdicts.manual.push(how.into());
        } else {
            self.verdicts.has_proven_change |= old != new || old.is_none();
        }
    }

    /// A setting of kube-proxy that is no longer declared stays as it is.
    fn kube_proxy(&mut self, comparison: &Comparison<'_>) {
        let has_steps = !comparison.object.change.steps().is_empty();
        if has_steps && comparison.settings.iter().any(|setting| setting.old.is_none()) {
            let how = "Set the previous values in `kube_proxy_configuration`, and apply. Removing \
                       a field there does not undo it";
            self.verdicts.manual.push(how.into());
        } else if comparison.after().is_none() || !comparison.settings.is_empty() {
            self.verdicts.has_proven_change = true;
        }
    }

    fn settings(&mut self, comparison: &Comparison<'_>) {
        let object = comparison.object;
        if comparison.resource_type() == ResourceType::KubernetesUser {
            return self.user(object);
        }
        if comparison.resource_type() == ResourceType::KubeProxy {
            return self.kube_proxy(comparison);
        }
        if comparison.resource_type() == ResourceType::KubernetesManifest {
            let declared = |side: Option<&Value>| side?.attr("manifest").cloned();
            if declared(previous(object)) != declared(comparison.after()) {
                let how = "Revert the commit and apply, and then delete any new Kubernetes object";
                self.verdicts.manual.push(how.into());
            }
            return;
        }
        let comes_or_goes = comparison.is_new() || comparison.after().is_none();
        if comes_or_goes && !comparison.is_generated {
            self.verdicts.untested.insert(object.addr.config().to_string());
            return;
        }
        // A CA matters through the members that trust it, which have their own verdict.
        if comes_or_goes && comparison.resource_type() == ResourceType::PkiCa {
            return;
        }
        for setting in comparison.settings.iter().filter(|setting| !is_repair(object, setting)) {
            if let Some(taint) = removed_evicting_taint(setting) {
                let how = format!(
                    "A running node cannot get {taint} back. Remove the node, and add it again"
                );
                self.verdicts.manual.push(how.into());
                continue;
            }
            let is_proven = self.is_proven(comparison, setting);
            self.verdicts.prove_if(is_proven, setting.name());
        }
    }

    fn is_proven(&self, comparison: &Comparison<'_>, setting: &Setting) -> bool {
        let addr = &comparison.object.addr;
        if comparison.is_generated && is_in_snapshot_job(addr) {
            return true;
        }
        match (comparison.resource_type(), setting.attribute.as_str()) {
            // That flag moves data.
            (_, "extra_args") if setting.key == "wal-dir" => false,
            (_, "extra_args" | "extra_envs" | "unit_settings") => is_routine(comparison, setting),
            (_, "cluster_configuration" | "kubelet_configuration" | "control_plane_files") => true,
            (ResourceType::KubeadmJoin, "labels") | (_, "kubelet_patch" | "kubelet_version") => {
                true
            }
            (_, "kubelet_flags") => setting.key == "node-labels",
            (_, "taints" | "pool" | "max_unavailable" | "drain_timeout") => true,
            // Once Secrets are encrypted, the list of keys cannot become empty again.
            (_, "encryption_keys") => setting.old.is_some(),
            (
                ResourceType::KubeadmCluster | ResourceType::KubeadmNode,
                "kubernetes_version" | "emulating_version",
            ) => self.changes_kubernetes_release(),
            // That package comes and goes with the rules of `vxlan_firewall`.
            (ResourceType::HostPackage, "names") if comparison.is_generated => {
                setting.elements().is_some_and(|names| names.added == ["nftables"])
            }
            (ResourceType::ContainerRuntime, "registries") => true,
            // A new minor version of containerd can migrate its database.
            (ResourceType::ContainerRuntime, _) if setting.key == "version" => {
                let [old, new] = [setting.old_text(), setting.new_text()]
                    .map(|version| Some(version?.rsplit_once('.')?.0));
                old.is_some() && old == new
            }
            _ => false,
        }
    }
}

/// Returns a taint that a node loses, and that a revert would be refused for.
fn removed_evicting_taint(setting: &Setting) -> Option<&str> {
    if setting.attribute != "taints" {
        return None;
    }
    let evicts = |text: &&str| text.parse::<Taint>().is_ok_and(|taint| taint.evicts());
    setting.elements()?.removed.into_iter().find(evicts)
}

/// Returns true if a setting only returns to the value that the state has.
fn is_repair(object: &PlannedObject, setting: &Setting) -> bool {
    let Some(Drift::Changed { stored, .. }) = &object.drift else { return false };
    let Some(declared) = stored.attr(&setting.attribute) else { return false };
    object.change.after().and_then(|after| after.attr(&setting.attribute)) == Some(declared)
}

fn joining_or_leaving_hosts(plan: &Plan) -> BTreeSet<Option<&str>> {
    let machines = plan.objects.iter().filter(|object| is_member_or_node(object));
    let moving = machines.filter(|it| previous(it).is_none() || it.change.after().is_none());
    moving.map(host_of).collect()
}
