//! Recognizes a machine by its ID when its connection settings (port, user, name) change, so that
//! its objects are not replaced.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};
use serde_json::Value as Json;

use super::State;
use crate::addr::InstanceAddr;
use crate::value::Text;
use crate::world::Machine;

/// Returns the machines in the state, updated with those that responded.
pub fn known(state: &State, responded: &[Machine]) -> Vec<Machine> {
    let all = state.machines.iter().chain(responded).cloned();
    // If several machines have the same connection, the last one wins.
    let by_connection: BTreeMap<String, Machine> =
        all.map(|machine| (machine.connection.to_string(), machine)).collect();
    by_connection.into_values().collect()
}

/// Returns the state with each machine's current connection, and the objects that were updated.
pub(crate) fn reconnected<'s>(
    state: &'s State,
    responded: &[Machine],
) -> (Cow<'s, State>, BTreeSet<InstanceAddr>) {
    let still_used: HashSet<&Json> = responded.iter().map(|machine| &machine.connection).collect();
    let mut current: HashMap<&Text, &Json> = HashMap::default();
    for machine in responded {
        current.entry(&machine.id).or_insert(&machine.connection);
    }
    // The new connection to a machine, by its old one.
    let mut routes: HashMap<&Json, &Json> = HashMap::default();
    for recorded in &state.machines {
        if !still_used.contains(&recorded.connection)
            && let Some(connection) = current.get(&recorded.id)
        {
            routes.entry(&recorded.connection).or_insert(connection);
        }
    }
    if routes.is_empty() {
        return (Cow::Borrowed(state), BTreeSet::new());
    }
    let new_connection = |part: &Json| routes.get(part).map(|new| Json::clone(new));
    let mut next = state.clone();
    let mut changed = BTreeSet::new();
    for (addr, stored) in &mut next.objects {
        if let Some(record) = stored.record.with_parts(&new_connection) {
            stored.record = record;
            changed.insert(addr.clone());
        }
    }
    // A lost machine may be configured again under another name or address.
    for stored in next.lost_hosts.values_mut().flat_map(|host| host.objects.values_mut()) {
        if let Some(record) = stored.record.with_parts(&new_connection) {
            stored.record = record;
        }
    }
    (Cow::Owned(next), changed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn machine(id: &str, port: u16) -> Machine {
        let connection = json!({ "address": "10.0.0.6", "port": port });
        Machine { id: id.into(), connection, facts: BTreeMap::new() }
    }

    #[test]
    fn latest_machine_id_wins_for_each_connection() {
        let state =
            State { machines: vec![machine("a", 22), machine("b", 23)], ..State::default() };
        let all = known(&state, &[machine("c", 22), machine("a", 2222)]);
        assert_eq!(all, [machine("a", 2222), machine("c", 22), machine("b", 23)]);
        assert_eq!(known(&State { machines: all.clone(), ..state }, &[]), all);
    }
}
