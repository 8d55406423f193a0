//! The identity of the machine behind a host.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::value::Text;
use crate::world::Host;

/// A machine, and a connection to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// The machine ID: the content of `/etc/machine-id`.
    pub id: Text,
    /// The connection of a [`Host`].
    pub connection: Json,
    /// What the machine last reported about itself, by name. Only an offline plan reads it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub facts: BTreeMap<String, Json>,
}

impl Machine {
    /// Creates the record of the machine that a host connects to.
    pub fn new(host: &Host, id: Text) -> Machine {
        let connection = serde_json::from_str(&host.connection).unwrap_or_default();
        Machine { id, connection, facts: BTreeMap::new() }
    }

    /// Returns the host that connects to the machine.
    pub(crate) fn host(&self) -> Host {
        let name = self.name().unwrap_or_default().into();
        Host { name, connection: self.connection.to_string().into() }
    }

    /// Returns the host name.
    pub fn name(&self) -> Option<&str> {
        self.connection["name"].as_str()
    }
}
