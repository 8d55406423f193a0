//! Refuses a plan that takes the container runtime or the kubelet from a machine that stays a node.
//!
//! No order would make such a change safe: each node that has had its turn would stay broken.

use std::collections::BTreeSet;

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::ObjectChange;
use quorate_engine::world::{Host, NodeEffect, Op, Step};

use super::{NodePlanner, is_on, kind};
use crate::attrs;
use crate::host::node_programs::{self, KUBELET, effects_of};

/// What a plan takes from the nodes.
#[derive(Default)]
struct Losses {
    /// Each as a clause, such as `stop containerd`.
    changes: BTreeSet<String>,
    nodes: BTreeSet<String>,
    /// The blocks that would lose nothing if they were not in the state.
    blocks_to_forget: BTreeSet<String>,
}

impl NodePlanner<'_> {
    /// Returns the error, if a node that stays would lose one of these programs.
    pub(super) fn check_required_programs(&self) -> Option<Diagnostic> {
        let mut losses = Losses::default();
        for object in self.plan.objects.iter().filter(|object| !object.addr.is_on_lost_host()) {
            if let Some((_, steps)) = object.destroy {
                self.add_stops(object, steps, &mut losses);
            }
            if let Some((_, planned)) = object.apply {
                self.add_stops(object, &planned.steps, &mut losses);
            }
            self.add_removed_configuration(object, &mut losses);
        }
        losses.refusal()
    }

    fn staying_node_on(&self, host: &Host) -> Option<String> {
        let node = self.existing.on(host)?;
        node.stays.then(|| node.machine.name.clone())
    }

    fn add_stops(&self, object: &ObjectChange<'_>, steps: &[Step], losses: &mut Losses) {
        // The machine joins again, possibly with another name or role.
        let mut effects = steps.iter().flat_map(|step| &step.effects);
        if effects.any(|effect| matches!(effect, NodeEffect::Leave | NodeEffect::SetUp)) {
            return;
        }
        for step in steps {
            for effect in effects_of(step) {
                let NodeEffect::Stop(program) = effect else { continue };
                if program != KUBELET && !node_programs::is_runtime(&program) {
                    continue;
                }
                let node = step.host.as_ref().and_then(|host| self.staying_node_on(host));
                let Some(node) = node else { continue };
                let is_uninstalled = matches!(step.op, Op::RemovePackages { .. });
                let verb = if is_uninstalled { "uninstall" } else { "stop" };
                losses.changes.insert(format!("{verb} {program}"));
                losses.nodes.insert(node);
                if is_uninstalled || object.destroy.is_some() {
                    losses.blocks_to_forget.insert(object.addr.config().to_string());
                }
            }
        }
    }

    /// A runtime that was running before Quorate managed it keeps running when its
    /// `systemd_service` is removed. Without its configuration, it fails only at its next start.
    fn add_removed_configuration(&self, service: &ObjectChange<'_>, losses: &mut Losses) {
        if kind(service) != "systemd_service" || service.after.is_some() {
            return;
        }
        let Some(before) = service.before else { return };
        if attrs::text(before, "name").and_then(node_programs::of_unit).is_none() {
            return;
        }
        let Some(host) = Host::of_object(before) else { return };
        let Some(node) = self.staying_node_on(&host) else { return };
        let is_removed_input = |file: &&ObjectChange<'_>| {
            kind(file) == "host_file"
                && file.addr.module == service.addr.module
                && service.depends_on.contains(&file.addr.config())
                && file.after.is_none()
                && file.destroy.is_some()
        };
        for file in self.plan.objects.iter().filter(is_removed_input) {
            let Some(before) = file.before.filter(|before| is_on(before, &host)) else { continue };
            let path = attrs::text(before, "path").unwrap_or("its configuration");
            losses.changes.insert(format!("delete {path}"));
            losses.nodes.insert(node.clone());
            losses.blocks_to_forget.insert(file.addr.config().to_string());
        }
    }
}

impl Losses {
    fn refusal(self) -> Option<Diagnostic> {
        if self.changes.is_empty() {
            return None;
        }
        let detail = format!(
            "The plan would {} on machines that remain Kubernetes nodes: {}. They could no longer \
             start pods. Nothing was changed.",
            Vec::from_iter(self.changes).join(" and "),
            Vec::from_iter(self.nodes).join(", ")
        );
        let mut advice = vec![help!("Revert that change, or remove these nodes from the cluster.")];
        if !self.blocks_to_forget.is_empty() {
            let forget = |block| help!("  {}", Quorate::StateRm.with(Argument::Address(block)));
            advice.push(help!(
                "To leave the machines as they are, and only stop managing this, run:"
            ));
            advice.extend(self.blocks_to_forget.into_iter().map(forget));
        }
        let error = Diagnostic::error("Nodes would lose their runtime or kubelet", detail);
        Some(error.help(Help::join(advice, "\n")))
    }
}
