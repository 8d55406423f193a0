//! Refuses to give the name of a member to another machine while the member exists.
//!
//! A member's certificates and other objects are keyed by its name. If the name moved, each of them
//! could be on either machine after an interruption, and every other rule would have to allow for
//! that. Under a new name, the same change is an ordinary replacement.
//!
//! A name may pass on from a host that is lost or was reinstalled, and in a restore. A machine that
//! only has a new address is no concern here: its ID has already given the state that address.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::{InstanceAddr, Key};
use crate::diag::{Diagnostic, NextStep};
use crate::provider::Seen;
use crate::provider::footprint::Footprint;
use crate::quorum::ObservedMember;
use crate::quorum::lineage::Standing;
use crate::scope::Desired;
use crate::value::{Text, Value};
use crate::world::Host;

/// Why a name cannot go to the machine that is configured for it.
enum Objection {
    /// The new machine has the files of another member.
    NewHostIsTaken { by: Text },
    /// The previous machine has files of this member, and is configured for another one.
    OldHostIsReused { by: Text },
    /// The member runs on its previous machine, or can start there at any time.
    MemberExists,
}

/// The addresses of the recorded and the configured host of an object, which differ.
struct HostChange {
    from: Text,
    to: Text,
}

/// A configured member that needs another name.
struct MovedName<'d> {
    addr: &'d InstanceAddr,
    configured: &'d Value,
    name: Text,
    hosts: HostChange,
    objection: Objection,
}

impl Planner<'_> {
    /// Refuses the members whose names cannot move. An offline plan only warns if the real plan may
    /// find that the previous host is lost, or that both addresses are one machine.
    pub(super) fn check_member_names(&mut self) -> Result<(), Diagnostic> {
        // Finding the desired objects takes an evaluation of its own, which most plans do not need.
        if !self.may_change_hosts() {
            return Ok(());
        }
        let desired =
            Desired::find(self.inputs, self.config_graph, self.state, self.observed, self.options);
        let members = self.observed.members.keys();
        let moved: Vec<MovedName<'_>> =
            members.filter_map(|addr| self.moved_name(addr, &desired)).collect();
        if moved.is_empty() {
            return Ok(());
        }
        let new_names = self.new_names(&moved, &desired);
        let depends_on_hosts =
            moved.iter().all(|member| matches!(member.objection, Objection::MemberExists));
        if self.observed.is_assumed && depends_on_hosts {
            self.plan.warnings.push(offline_warning(&moved, &new_names));
            return Ok(());
        }
        Err(refusal(&moved, &new_names))
    }

    fn may_change_hosts(&self) -> bool {
        let changes_host = |member: &ObservedMember| match (&member.recorded, &member.configured) {
            (Some(recorded), Some(configured)) => HostChange::of(recorded, configured).is_some(),
            _ => false,
        };
        !self.observed.destinations.is_empty() || self.observed.members.values().any(changes_host)
    }

    /// Returns `None` unless the member at `addr` needs another name.
    fn moved_name<'d>(&self, addr: &InstanceAddr, desired: &'d Desired) -> Option<MovedName<'d>> {
        let (addr, configured) = desired.objects.get_key_value(addr)?;
        let name = self.inputs.registry.membership(addr)?.member_key(configured)?.name;
        // An interrupted or targeted apply can leave a member's other objects without the member.
        let is_of_member =
            |object: &&InstanceAddr| object.module == addr.module && key_of(object) == Some(&name);
        let mut objects = desired.objects.keys().filter(is_of_member);
        let (hosts, objection) = objects
            .find_map(|object| self.collision(object, desired))
            .or_else(|| self.member_left_behind(addr, configured))?;
        Some(MovedName { addr, configured, name, hosts, objection })
    }

    /// Objects if an object changes its host, and meets that of another member on either one.
    fn collision(&self, addr: &InstanceAddr, desired: &Desired) -> Option<(HostChange, Objection)> {
        if !self.targeting.covers(addr) {
            return None;
        }
        let registry = &self.inputs.registry;
        let recorded = self.state.objects.get(addr)?.value(addr, registry)?;
        let configured = desired.objects.get(addr)?;
        let hosts = HostChange::of(&recorded, configured)?;
        let is_sibling = |other: &InstanceAddr| {
            other.module == addr.module && other.block == addr.block && other.key != addr.key
        };
        let overlap = |left: &Value, right: &Value| {
            Footprint::of(addr, left, registry).overlaps(&Footprint::of(addr, right, registry))
        };
        for other in self.state.objects.keys().filter(|other| is_sibling(other)) {
            if self.on_recorded_host(other).is_some_and(|found| overlap(found, configured)) {
                return Some((hosts, Objection::NewHostIsTaken { by: key_of(other)?.clone() }));
            }
        }
        let found = self.on_recorded_host(addr)?;
        let (successor, _) = (desired.objects.iter())
            .find(|(other, wanted)| is_sibling(other) && overlap(wanted, found))?;
        Some((hosts, Objection::OldHostIsReused { by: key_of(successor)?.clone() }))
    }

    /// Objects if a member is configured on another host than the one that has it.
    fn member_left_behind(
        &self,
        addr: &InstanceAddr,
        configured: &Value,
    ) -> Option<(HostChange, Objection)> {
        // Its new host may be unreachable, and then turn out to be the same machine.
        if !self.targeting.covers(addr) {
            return None;
        }
        // A restore stops every member before it starts the first one.
        if self.options.is_part_of_restore {
            return None;
        }
        // An ordinary apply adds the members that a restore has left out, or has not got to.
        if self.is_superseded(addr) {
            return None;
        }
        let hosts = HostChange::of(self.on_recorded_host(addr)?, configured)?;
        Some((hosts, Objection::MemberExists))
    }

    /// Returns true if the state has a member from before the last restore of its cluster.
    fn is_superseded(&self, addr: &InstanceAddr) -> bool {
        let member = self.state.recorded_member(addr);
        let Some(ids) = &member.id else { return false };
        let Some(record) = &member.cluster_record else { return false };
        record.standing(&ids.cluster_id) == Standing::Superseded
    }

    /// Returns an object as the refresh has found it. A lost or reinstalled host has none.
    fn on_recorded_host(&self, addr: &InstanceAddr) -> Option<&Value> {
        match self.observed.objects.get(addr)? {
            Seen::Present(found) => Some(found),
            Seen::Absent => None,
        }
    }

    /// Chooses a name for each of the `moved` members, in the same order.
    fn new_names(&self, moved: &[MovedName<'_>], desired: &Desired) -> Vec<Text> {
        let addrs =
            self.state.objects.keys().chain(desired.objects.keys()).chain(desired.data.keys());
        let mut used: BTreeSet<Text> = addrs.filter_map(key_of).cloned().collect();
        let mut staying = BTreeSet::new();
        for (addr, configured) in &desired.objects {
            let Some(membership) = self.inputs.registry.membership(addr) else { continue };
            let Some(key) = membership.member_key(configured) else { continue };
            used.insert(key.name.clone());
            if moved.iter().all(|member| member.addr != addr) {
                staying.insert((&addr.module, key.name));
            }
        }
        let mut new_names = Vec::new();
        for member in moved {
            let is_free = |name: &Text| !staying.contains(&(&member.addr.module, name.clone()));
            let new_name = match &member.objection {
                // Under any other name, the member on that machine would have to restart.
                Objection::NewHostIsTaken { by } if is_free(by) => by.clone(),
                _ => next_name(&member.name, &used),
            };
            used.insert(new_name.clone());
            new_names.push(new_name);
        }
        new_names
    }
}

impl HostChange {
    fn of(recorded: &Value, configured: &Value) -> Option<HostChange> {
        let from = Host::of_object(recorded)?.address();
        let to = Host::of_object(configured)?.address();
        (from != to).then_some(HostChange { from, to })
    }
}

impl MovedName<'_> {
    fn describe(&self) -> String {
        let MovedName { name, hosts: HostChange { from, to }, .. } = self;
        match &self.objection {
            Objection::NewHostIsTaken { by } => {
                format!("{name} is configured on {to}, which is the machine of {by}.")
            }
            Objection::OldHostIsReused { by } => format!(
                "{name} is configured on {to}, but its files are still on {from}, where {by} is \
                 configured."
            ),
            Objection::MemberExists => {
                format!("{name} is configured on {to}, but that member is still on {from}.")
            }
        }
    }

    /// Returns the lines that show how to give the member a new name.
    fn edit(&self, new_name: &str) -> String {
        let MovedName { addr, name, .. } = self;
        // The resource address of a handwritten member need not follow its name.
        if key_of(addr) != Some(name) {
            return format!("\n  {addr}: rename the block or its key, and set name = {new_name:?}");
        }
        let address = self.configured.attr("address").filter(|address| !address.has_sensitive());
        let address = address.and_then(Value::as_str).unwrap_or("...");
        format!("\n  - {name} = {address:?}\n  + {new_name} = {address:?}")
    }
}

fn key_of(addr: &InstanceAddr) -> Option<&Text> {
    match &addr.key {
        Some(Key::Name(name)) => Some(name),
        Some(Key::Index(_)) | None => None,
    }
}

/// Counts up the number at the end of a name until the name is unused.
fn next_name(name: &str, used: &BTreeSet<Text>) -> Text {
    let stem = name.trim_end_matches(|character: char| character.is_ascii_digit());
    let digits = &name[stem.len()..];
    let width = digits.len().min(9);
    let mut number = u64::from(digits.parse::<u32>().unwrap_or(1));
    loop {
        number += 1;
        let candidate = Text::from(format!("{stem}{number:0width$}"));
        if !used.contains(&candidate) {
            return candidate;
        }
    }
}

fn advice(moved: &[MovedName<'_>], new_names: &[Text]) -> String {
    let edits: String = moved.iter().zip(new_names).map(|(old, new)| old.edit(new)).collect();
    format!(
        "To replace a member, change its name in `members`, and wherever else the configuration \
         has it:{edits}\nYou can rename a member in a later apply, once the name is free."
    )
}

fn refusal(moved: &[MovedName<'_>], new_names: &[Text]) -> Diagnostic {
    let causes: Vec<String> = moved.iter().map(MovedName::describe).collect();
    let detail = format!("{}\nNothing was changed.", causes.join("\n"));
    let mut names = BTreeMap::new();
    for (member, new_name) in moved.iter().zip(new_names) {
        names.insert(member.name.to_string(), new_name.to_string());
    }
    Diagnostic::error("Cannot move a member to another machine", detail)
        .help(advice(moved, new_names))
        .next(NextStep::RenameMembers { names })
}

fn offline_warning(moved: &[MovedName<'_>], new_names: &[Text]) -> Diagnostic {
    let mut detail = String::new();
    for MovedName { name, hosts: HostChange { from, to }, .. } in moved {
        detail += &format!("The host of {name} changes from {from} to {to}.\n");
    }
    detail += "If these are one machine, the real plan only changes the address. Otherwise it is \
               refused, unless the previous host is lost or was reinstalled.";
    Diagnostic::warning("The real plan may refuse to move a member", detail)
        .help(advice(moved, new_names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_name_continues_the_numbering() {
        let used = ["infra2", "infra3"].map(Text::from).into();
        for (name, expected) in [("infra1", "infra4"), ("etcd-01", "etcd-02"), ("a", "a2")] {
            assert_eq!(&*next_name(name, &used), expected);
        }
    }
}
