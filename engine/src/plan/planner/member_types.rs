//! Ensures that the members of a cluster have one resource type, which never changes.
//!
//! Without this check, a new module `source` would destroy all members and bootstrap an empty
//! cluster. Members are not switched in place, because every other change and interruption would
//! have to account for that. The way to another type is to restore a snapshot into a new cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::addr::{InstanceAddr, Mode};
use crate::advice::{Quorate, Scope, help};
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::quorum::{ObservedMember, group_into_clusters};
use crate::scope::Desired;
use crate::state::State;
use crate::state::refactor::RemovedModules;

/// Returns true if the configuration and the state have more than one member type between them.
pub(super) fn are_mixed(inputs: &Inputs, state: &State) -> bool {
    let declared = inputs.config.modules.values().flat_map(|module| module.blocks.keys());
    let blocks = declared.chain(state.objects.keys().map(|addr| &addr.block));
    let kinds = blocks.filter(|block| block.mode == Mode::Managed).map(|block| &block.kind);
    let kinds: BTreeSet<_> = kinds.collect();
    let resources = kinds.into_iter().filter_map(|kind| inputs.registry.find_resource(kind));
    resources.filter(|resource| resource.membership().is_some()).count() > 1
}

/// Refuses a cluster with members of two types. Also refuses to remove a member while creating one
/// of another type, because the two may have no name, address or host in common.
///
/// Without this, a new module `source` would destroy all members and bootstrap an empty cluster.
pub(super) fn check(inputs: &Inputs, state: &State, desired: &Desired) -> Option<Diagnostic> {
    let unmanaged = RemovedModules::of(&inputs.config);
    let stored = state.objects.keys().filter(|addr| !unmanaged.contains(addr));
    let mut members = BTreeMap::new();
    for addr in stored
        .chain(desired.objects.keys())
        .filter(|addr| inputs.registry.membership(addr).is_some())
    {
        let member = ObservedMember {
            existing: state
                .objects
                .get(addr)
                .and_then(|stored| stored.value(addr, &inputs.registry)),
            configured: desired.objects.get(addr).cloned(),
            ..state.recorded_member(addr)
        };
        members.insert(addr.clone(), member);
    }
    for removed in members.keys().filter(|addr| !desired.objects.contains_key(*addr)) {
        for created in members.keys().filter(|addr| !state.objects.contains_key(*addr)) {
            if removed.block.kind != created.block.kind {
                return Some(refusal(removed, created));
            }
        }
    }
    for cluster in group_into_clusters(&members, &inputs.registry) {
        for (member, next) in cluster.members.keys().zip(cluster.members.keys().skip(1)) {
            if member.block.kind != next.block.kind {
                return Some(refusal(member, next));
            }
        }
    }
    None
}

fn refusal(first: &InstanceAddr, second: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "{first} and {second} have different resource types. A cluster cannot change the type of \
         its members, or have members of both types. Nothing was changed."
    );
    let help = help!(
        "Revert the module's `source` or the resource type. To move the data to a cluster of the \
         other type, run `{}`, create that cluster on new hosts from a new working directory, and \
         run `{}` there. If you do not need the data, run `{}` first.",
        Quorate::SnapshotSave.with("FILE"),
        Quorate::Restore.with("FILE").scope(Scope::Elsewhere),
        Quorate::Destroy
    );
    Diagnostic::error("Cannot change or mix member types", detail).help(help)
}
