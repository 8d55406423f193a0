//! Plans `removed` blocks: the objects of a module leave the state, and no host is changed.
//!
//! `destroy` treats these modules in the same way, because their blocks say `destroy = false`.
//!
//! A block takes only whole modules. The planner and the verifier treat their objects as out of
//! scope, so they are no special case in membership.

use std::collections::BTreeMap;

use super::{Planning, Source};
use crate::addr::{InstanceAddr, ModulePath};
use crate::diag::{Diagnostic, Diagnostics};
use crate::evaluation::Inputs;
use crate::plan::{Change, PlannedObject};
use crate::scope::Targeting;
use crate::state::State;

/// Plans to take the objects of modules with a `removed` block out of the state, without changing a
/// host. Refuses a `-target` or `-exclude` that selects only a part of such a module.
pub(super) fn forget(
    planning: &mut Planning,
    state: &State,
    inputs: &Inputs,
    targeting: &Targeting,
    diagnostics: &mut Diagnostics,
) {
    // Several blocks can name the same object.
    let mut forgotten = BTreeMap::new();
    for module in targeting.removed().iter() {
        let objects = state.all_objects().filter(|(addr, _)| module.contains(&original(addr)));
        let (selected, skipped): (Vec<_>, Vec<_>) =
            objects.partition(|(addr, _)| planning.plan.options.selects(&original(addr)));
        if selected.is_empty() {
            continue;
        }
        // What stays in the state would be a cluster without its CA, or without some members.
        if let Some((addr, _)) = skipped.first() {
            diagnostics.push(partly_selected(module, addr));
        }
        forgotten.extend(selected);
    }
    for (addr, stored) in forgotten {
        let before = stored.value_or_text(&addr, &inputs.registry);
        planning.plan.objects.push(PlannedObject::new(addr, Change::Forget { before }));
        let depends_on = stored.depends_on.clone();
        planning.sources.push(Source { depends_on, ..Source::default() });
    }
}

/// Returns an object's address without the prefix of a lost host.
fn original(addr: &InstanceAddr) -> InstanceAddr {
    addr.split_lost_host().map_or_else(|| addr.clone(), |(_, original)| original)
}

fn partly_selected(module: &ModulePath, skipped: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "A removed block names {module}, but this plan would keep a part of it in the state, such \
         as {skipped}. Nothing was changed."
    );
    let help = format!("Give -target or -exclude the whole module: {module}");
    Diagnostic::error("Cannot stop managing a part of a module", detail).help(help)
}
