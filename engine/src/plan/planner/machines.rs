//! Handles machines whose connection settings changed, that no longer exist, or whose upgrade
//! resumes.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::InstanceAddr;
use crate::advice::{Argument, Quorate, help};
use crate::diag::{Diagnostic, Diagnostics};
use crate::plan::path_conflicts::removes_file;
use crate::plan::{Change, Plan};
use crate::provider::machines::MachineAction;
use crate::provider::{DestroyRequest, Planned, Resource};
use crate::scope::Goal;
use crate::state::{Origin, State};
use crate::world::{Machine, Op, Step};

/// Adapts a removal step so that it stops an imported member without deleting files. The file that
/// starts the member is renamed so that it cannot start again.
fn without_deletion(step: Step) -> Option<Step> {
    match step.op {
        Op::RemoveFile { path, .. } => Some(Step { op: Op::HideFile { path }, ..step }),
        Op::RemoveTree { .. } | Op::RemoveDir { .. } => None,
        _ => Some(step),
    }
}

/// Returns true if one of `steps` writes a file that `removal` deletes.
fn is_written(removal: &Step, steps: &[Step]) -> bool {
    let writes_removed_file = |step: &Step| match (&step.host, &step.op) {
        (Some(host), Op::WriteFile { path, .. }) => removes_file(removal, host, path),
        _ => false,
    };
    steps.iter().any(writes_removed_file)
}

/// Refuses two hosts that are the same machine, because its failure would stop two members.
pub(super) fn check(machines: &[Machine], diagnostics: &mut Diagnostics) {
    let mut by_id: BTreeMap<&str, Vec<&Machine>> = BTreeMap::new();
    for machine in machines {
        let with_same_id = by_id.entry(&machine.id).or_default();
        with_same_id.push(machine);
        let has_other_name = |other: &&&Machine| other.name() != machine.name();
        let Some(other) = with_same_id.iter().find(has_other_name) else { continue };
        // Offline, the ID of a new machine is made up from its address, and must not be blamed.
        let address = machine.host().address();
        if address == other.host().address() {
            let detail = format!(
                "{} and {} are the same machine: both have the address {address}.",
                other.name().unwrap_or_default(),
                machine.name().unwrap_or_default(),
            );
            let help = "Correct the address of one host. If they really are one machine, give both \
                        the same `name`.";
            diagnostics.push(Diagnostic::error("Duplicate address", detail).help(help));
            continue;
        }
        let detail = format!(
            "{} and {} are the same machine: both have the machine-id {}.",
            other.name().unwrap_or_default(),
            machine.name().unwrap_or_default(),
            machine.id
        );
        let help = "Correct the address of one host. If they were cloned from one disk, regenerate \
                    one ID with `rm -f /etc/machine-id /var/lib/dbus/machine-id && \
                    systemd-machine-id-setup` and reboot that host while all other members are \
                    healthy. If they really are one machine, give both the same `name`.";
        diagnostics.push(Diagnostic::error("Duplicate machine ID", detail).help(help));
    }
}

/// Marks the nodes whose upgrade an earlier run has begun. The state lists a node as unfinished
/// only if that run has stopped within one of the node's jobs.
pub(super) fn mark_resumed_upgrades(plan: &mut Plan) {
    let mut nodes = BTreeSet::new();
    for turn in &plan.disruptions {
        if let MachineAction::Upgrade(upgrade) = &turn.action
            && upgrade.state.has_begun()
        {
            nodes.extend(&turn.objects);
        }
    }
    for object in plan.objects.iter_mut().filter(|object| nodes.contains(&object.addr)) {
        object.is_resumed = true;
    }
}

impl Planner<'_> {
    /// Records the new connection settings of objects that are otherwise unchanged.
    pub(super) fn record_new_connections(
        &mut self,
        before: &State,
        reconnected: &BTreeSet<InstanceAddr>,
    ) {
        let objects = self.plan.objects.iter_mut();
        for object in objects.filter(|object| reconnected.contains(&object.addr)) {
            let Change::NoOp { object: after } = &object.change else { continue };
            let resource = self.inputs.registry.find_resource(&object.addr.block.kind);
            let old = match (before.objects.get(&object.addr), resource) {
                (Some(stored), Some(resource)) => {
                    stored.record.value_like(resource.schema().ty(), Some(after)).ok()
                }
                _ => None,
            };
            let planned = Planned::new(after.clone(), Vec::new());
            let before = old.unwrap_or_else(|| after.clone());
            object.change = Change::Update { before, planned };
        }
    }

    /// Returns the steps that destroy an object, omitting those on permanently lost hosts. An
    /// imported object's files are deleted only by `destroy` or `-replace`, or if they are in the
    /// way of its successor.
    ///
    /// # Errors
    /// Fails if a running member would be removed from the state without being stopped.
    pub(super) fn removal(
        &self,
        addr: &InstanceAddr,
        resource: &dyn Resource,
        request: &DestroyRequest<'_>,
        successor: &[Step],
    ) -> Result<Vec<Step>, Diagnostic> {
        if let Some(membership) = resource.membership() {
            membership.check_leave(request).map_err(|error| error.about(addr.to_string()))?;
        }
        let mut steps = resource.destroy(request);
        let is_member = resource.membership().is_some();
        // A member's type returns no steps if it cannot read the member's location from the state.
        if is_member && steps.is_empty() {
            return Err(unknown_location(addr));
        }
        // Quorate did not create an imported object, and cannot know what else uses its files. An
        // imported member must still stop and leave its cluster.
        if self.stays_on_host(addr) {
            if is_member {
                steps = steps.into_iter().filter_map(without_deletion).collect();
            } else {
                steps.retain(|step| is_written(step, successor));
            }
        }
        // A step on a lost host could only fail. If that host has returned, its former member may
        // still run with these files, so they are removed only after it has been retired.
        steps.retain(|step| match &step.host {
            Some(host) => !self.targeting.is_lost(host) && !self.is_left_to_record(addr, host),
            None => true,
        });
        Ok(steps)
    }

    /// Returns true if an object stays on its host because it was imported and its destruction was
    /// not explicitly requested. This differs from Terraform: Quorate did not create the object,
    /// and cannot know what else uses it.
    pub(super) fn stays_on_host(&self, addr: &InstanceAddr) -> bool {
        let is_imported = match self.state.objects.get(addr) {
            Some(stored) => stored.origin == Origin::Imported,
            // This plan imports it.
            None => true,
        };
        let is_requested =
            self.options.goal == Goal::Destroy || self.options.replace.contains(addr);
        is_imported && !is_requested
    }
}

fn unknown_location(addr: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "{addr} is a cluster member, but its location is not stored in plaintext in the state. \
         Nothing was changed."
    );
    let help = help!(
        "First apply with the member in the configuration and its host, name, addresses and \
         directories not sensitive. Then remove it and apply again. To keep it running without \
         Quorate, run `{}`.",
        Quorate::StateRm.with(Argument::Address(addr.to_string()))
    );
    Diagnostic::error("Cannot remove member", detail).about(addr.to_string()).help(help)
}
