//! Moves the objects of the state to the addresses that the configuration has for them.

mod removed;
mod renamed;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::addr::{ConfigAddr, DeposedKey, InstanceAddr};
use crate::provider::Registry;
use crate::state::State;
use crate::value::Value;

pub(crate) use removed::RemovedModules;
pub(crate) use renamed::{reinstated, renamed};

/// The state with every object at its address in the current configuration.
#[derive(Clone, Debug)]
pub struct Prior<'s> {
    /// The objects at their new addresses.
    pub state: Cow<'s, State>,
    /// Maps the new address of each moved object to its old address.
    pub moved_from: BTreeMap<InstanceAddr, InstanceAddr>,
}

impl<'s> Prior<'s> {
    /// Returns the state without any moves.
    pub(crate) fn of(state: &'s State) -> Prior<'s> {
        Prior { state: Cow::Borrowed(state), moved_from: BTreeMap::new() }
    }

    /// Follows the `configured` objects that were renamed.
    pub fn with_renames(
        state: &'s State,
        configured: &BTreeMap<InstanceAddr, Value>,
        registry: &Registry,
    ) -> Prior<'s> {
        Prior::of(state).readdressed(&renamed(state, configured, registry))
    }

    /// Applies additional moves, keyed by new address.
    pub(crate) fn readdressed(
        mut self,
        earlier: &BTreeMap<InstanceAddr, InstanceAddr>,
    ) -> Prior<'s> {
        if earlier.is_empty() {
            return self;
        }
        self.state = Cow::Owned(relocated(&self.state, earlier));
        for (to, from) in earlier {
            let origin = self.moved_from.remove(from).unwrap_or_else(|| from.clone());
            self.moved_from.insert(to.clone(), origin);
        }
        self
    }
}

/// Returns the state with objects at their new addresses, and updates their dependents.
fn relocated(state: &State, moved_from: &BTreeMap<InstanceAddr, InstanceAddr>) -> State {
    let moved_to: BTreeMap<&InstanceAddr, &InstanceAddr> =
        moved_from.iter().map(|(to, from)| (from, to)).collect();
    let mut blocks: BTreeMap<ConfigAddr, Vec<ConfigAddr>> = BTreeMap::new();
    for (to, from) in moved_from.iter().filter(|(to, from)| to.config() != from.config()) {
        blocks.entry(from.config()).or_default().push(to.config());
    }
    let mut next = State { objects: BTreeMap::new(), ..state.clone() };
    for (addr, stored) in &state.objects {
        let swapped = moved_from.get(addr).filter(|from| from.instance() == *addr);
        let addr = moved_to.get(addr).copied().or(swapped).unwrap_or(addr);
        let mut stored = stored.clone();
        let moved_dependencies = stored.depends_on.iter().filter_map(|block| blocks.get(block));
        let added: Vec<ConfigAddr> = moved_dependencies.flatten().cloned().collect();
        if !added.is_empty() {
            Arc::make_mut(&mut stored.depends_on).extend(added);
        }
        next.objects.insert(addr.clone(), stored);
    }
    next.move_certificates(&moved_to);
    for (to, from) in moved_from {
        next.move_revocations(from, to);
        next.move_removed_cas(from, to);
    }
    next
}

/// Returns the steps of moves whose destinations are free. As the only exception, a deposed object
/// may move to its own instance, and then changes places with the object there.
pub fn in_order(moves: Vec<(InstanceAddr, InstanceAddr)>) -> Vec<(InstanceAddr, InstanceAddr)> {
    let mut steps = Vec::new();
    for (from, to) in moves {
        match from.deposed {
            Some(DeposedKey(key)) if from.instance() == to => {
                let spare = to.with_deposed(DeposedKey(!key));
                steps.push((to.clone(), spare.clone()));
                steps.push((from.clone(), to));
                steps.push((spare, from));
            }
            _ => steps.push((from, to)),
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependents_of_a_renamed_block_get_its_new_address() {
        let example = include_bytes!("../../../../state-examples/v4.json");
        let mut state = crate::state::parse(example, "v4.json").unwrap();
        let [old, new, dependent] =
            ["t.a", "t.b", "t.z"].map(|addr| addr.parse::<InstanceAddr>().unwrap());
        let (_, mut stored) = state.objects.pop_first().unwrap();
        state.objects.insert(old.clone(), stored.clone());
        Arc::make_mut(&mut stored.depends_on).insert(old.config());
        state.objects.insert(dependent.clone(), stored);
        let moved = relocated(&state, &[(new.clone(), old)].into());
        assert!(moved.objects[&dependent].depends_on.contains(&new.config()));
    }
}
