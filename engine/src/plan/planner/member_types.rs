//! Ensures that the members of a cluster have one resource type, which never changes.
//!
//! Without this check, a new module `source` would destroy all members and bootstrap an empty
//! cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::addr::{InstanceAddr, Mode};
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::plan::Desired;
use crate::quorum::{ObservedMember, group_into_clusters};
use crate::refactor::RemovedModules;
use crate::state::State;

/// Returns true if the configuration and the state have more than one member type between them.
pub(super) fn are_mixed(inputs: &Inputs, state: &State) -> bool {
    let declared = inputs.config.modules.values().flat_map(|module| module.blocks.keys());
    let blocks = declared.chain(state.objects.keys().map(|addr| &addr.block));
    let kinds = blocks.filter(|block| block.mode == Mode::Managed).map(|block| &block.kind);
    let resources = BTreeSet::from_iter(kinds).into_iter();
    let resources = resources.filter_map(|kind| inputs.registry.find_resource(kind));
    resources.filter(|resource| resource.membership().is_some()).count() > 1
}

/// Refuses a cluster with members of two types. Also refuses to remove a member while creating one
/// of another type, because the two may have no name, address or host in common.
pub(super) fn check(inputs: &Inputs, state: &State, desired: &Desired) -> Option<Diagnostic> {
    let membership = |addr: &InstanceAddr| inputs.registry.membership(addr);
    let unmanaged = RemovedModules::of(&inputs.config);
    let stored = state.objects.keys().filter(|addr| !unmanaged.contains(addr));
    let addrs = stored.chain(desired.objects.keys());
    let members = addrs.filter(|addr| membership(addr).is_some()).map(|addr| {
        let object = state.objects.get(addr);
        let stored = object.and_then(|stored| stored.value(addr, &inputs.registry));
        let desired = desired.objects.get(addr).cloned();
        (
            addr.clone(),
            ObservedMember { existing: stored, configured: desired, ..state.recorded_member(addr) },
        )
    });
    let members: BTreeMap<_, _> = members.collect();
    let differs = |[a, b]: &[&InstanceAddr; 2]| a.block.kind != b.block.kind;
    let created = members.keys().filter(|addr| !state.objects.contains_key(*addr));
    let removed = members.keys().filter(|addr| !desired.objects.contains_key(*addr));
    let replaced = removed.flat_map(|old| created.clone().map(move |new| [old, new]));
    let clusters = group_into_clusters(&members, &membership);
    let peers = clusters.iter().flat_map(|cluster| {
        let all = cluster.members.keys();
        all.clone().zip(all.skip(1)).map(<[_; 2]>::from)
    });
    replaced.chain(peers).find(differs).map(refusal)
}

fn refusal([one, other]: [&InstanceAddr; 2]) -> Diagnostic {
    let detail = format!(
        "{one} and {other} have different resource types. A cluster cannot change the type of its \
         members, or have members of both types. Nothing was changed."
    );
    let help = "Revert the module's `source` or the resource type. To move the data to a cluster \
                of the other type, run `quorate snapshot save FILE`, create that cluster on new \
                hosts from a new working directory, and run `quorate restore FILE` there. If you \
                do not need the data, run `quorate destroy` first.";
    Diagnostic::error("Cannot change or mix member types", detail).help(help)
}
