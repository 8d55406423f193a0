//! A host, and how it is told from others.

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value as Json;

use crate::value::{Number, Text, Value};

/// The port of a connection that names none.
const SSH_PORT: i64 = 22;

/// A machine that objects are deployed to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Host {
    /// The display name.
    pub name: Text,
    /// The connection.
    pub connection: ConnectionJson,
}

/// The canonical JSON of a `host` value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct ConnectionJson {
    text: Text,
    /// Derived from `text` once, because a plan compares the addresses of hosts very often.
    address: Option<Text>,
}

impl Host {
    /// Converts a `host` value. Returns `None` if any part of the value is unknown.
    pub fn from_value(value: &Value) -> Option<Host> {
        let name = value.attr("name")?.as_str()?.into();
        let parts = value.entries()?.iter().map(|(key, part)| (key, ConnectionPart(part)));
        let mut text = Vec::with_capacity(256);
        serde_json::Serializer::new(&mut text).collect_map(parts).ok()?;
        let text = str::from_utf8(&text).ok()?.into();
        let port = value.attr("port").and_then(Value::as_number).and_then(Number::as_i64);
        let address = value.attr("address").and_then(Value::as_str);
        let address = address.map(|address| with_port(address, port));
        Some(Host { name, connection: ConnectionJson { text, address } })
    }

    /// Returns the host in an object's attribute `host`, if it has one and it is known.
    pub fn of_object(attrs: &Value) -> Option<Host> {
        Host::from_value(attrs.attr("host")?)
    }

    /// Returns where the machine is, which unlike its name does not pass to a replacement:
    /// `10.0.0.6`, or `10.0.0.6:2222` with a configured port. Without an address, this is the name.
    pub fn address(&self) -> Text {
        self.connection.address.as_ref().unwrap_or(&self.name).clone()
    }

    /// Identifies the machine in a message: `infra0 (10.0.0.6)`.
    pub fn with_address(&self) -> String {
        let address = self.address();
        if address == self.name { address.to_string() } else { format!("{self} ({address})") }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

fn with_port(address: &str, port: Option<i64>) -> Text {
    match port {
        None | Some(SSH_PORT) => address.into(),
        Some(port) => format!("{address}:{port}").into(),
    }
}

impl From<&str> for ConnectionJson {
    fn from(text: &str) -> ConnectionJson {
        let json: Json = serde_json::from_str(text).unwrap_or_default();
        let port = json["port"].as_i64();
        let address = json["address"].as_str().map(|address| with_port(address, port));
        ConnectionJson { text: text.into(), address }
    }
}

impl From<String> for ConnectionJson {
    fn from(text: String) -> ConnectionJson {
        text.as_str().into()
    }
}

impl From<ConnectionJson> for String {
    fn from(connection: ConnectionJson) -> String {
        connection.text.to_string()
    }
}

impl Deref for ConnectionJson {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for ConnectionJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

/// A part of a connection, which is a string, a whole number, a bool or null. Every query of every
/// object needs its host, so the parts are written without building a JSON tree first.
struct ConnectionPart<'v>(&'v Value);

impl Serialize for ConnectionPart<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let unsuitable = || serde::ser::Error::custom("not a part of a connection");
        match self.0.bare() {
            Value::Null(_) => serializer.serialize_none(),
            Value::Bool(value) => serializer.serialize_bool(*value),
            Value::Number(number) => match number.as_i64() {
                Some(whole) => serializer.serialize_i64(whole),
                None => Err(unsuitable()),
            },
            Value::String(text) => serializer.serialize_str(text),
            _ => Err(unsuitable()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn host_is_the_same_from_a_value_and_from_a_stored_text() {
        for (connection, address) in [
            (json!({ "name": "a", "address": null, "sudo": true }), "a"),
            (json!({ "name": "a", "address": "10.0.0.6", "port": 22 }), "10.0.0.6"),
            (json!({ "name": "a", "address": "10.0.0.6", "port": 2222 }), "10.0.0.6:2222"),
        ] {
            let host = Host::from_value(&Value::from(&connection)).unwrap();
            assert_eq!(&*host.address(), address);
            let stored = json!({ "name": "a", "connection": connection.to_string() });
            assert_eq!(json!(host), stored);
            assert_eq!(Host::deserialize(&stored).unwrap(), host);
        }
    }
}
