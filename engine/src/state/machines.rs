//! Recognizes a machine by its ID when its connection settings (port, user, name) change, so that
//! its objects are not replaced.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::State;
use crate::addr::InstanceAddr;
use crate::value::Text;
use crate::world::Host;

/// A machine, and a connection to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// The machine ID: the content of `/etc/machine-id`.
    pub id: Text,
    /// The connection of a [`Host`].
    pub connection: Json,
}

impl Machine {
    /// Creates the record of the machine that a host connects to.
    pub fn new(host: &Host, id: Text) -> Machine {
        Machine { id, connection: serde_json::from_str(&host.connection).unwrap_or_default() }
    }

    /// Returns the host that connects to the machine.
    pub(crate) fn host(&self) -> Host {
        let name = self.name().unwrap_or_default().into();
        Host { name, connection: self.connection.to_string().into() }
    }

    /// Returns the host name.
    pub(crate) fn name(&self) -> Option<&str> {
        self.connection["name"].as_str()
    }
}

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
    let is_declared = |old: &Machine| responded.iter().any(|now| now.connection == old.connection);
    let route = |old: &Machine| {
        let now = responded.iter().find(|now| now.id == old.id)?;
        Some((old.connection.clone(), now.connection.clone()))
    };
    let old = state.machines.iter().filter(|old| !is_declared(old));
    let routes: Vec<(Json, Json)> = old.filter_map(route).collect();
    if routes.is_empty() {
        return (Cow::Borrowed(state), BTreeSet::new());
    }
    let now = |part: &Json| routes.iter().find(|(old, _)| old == part).map(|(_, now)| now.clone());
    let mut next = state.clone();
    let mut changed = BTreeSet::new();
    for (addr, stored) in &mut next.objects {
        if let Some(record) = stored.record.with_parts(&now) {
            stored.record = record;
            changed.insert(addr.clone());
        }
    }
    // A lost machine may be configured again under another name or address.
    for stored in next.lost_hosts.values_mut().flat_map(|host| host.objects.values_mut()) {
        if let Some(record) = stored.record.with_parts(&now) {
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
        Machine { id: id.into(), connection: json!({ "address": "10.0.0.6", "port": port }) }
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
