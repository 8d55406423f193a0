//! The `host` attribute shared by all resources on a host.

use std::ops::Deref;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::{Type, Value};
use quorate_engine::world::Host;
use quorate_transport::connection::{Transport, connection_type};

use super::text;
use super::typed::{Attribute, itself};

/// The host of an object.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ManagedHost {
    host: Host,
    value: Value,
}

impl ManagedHost {
    /// Converts to the host that steps and queries refer to.
    pub fn into_host(self) -> Host {
        self.host
    }

    /// True for a directory host: nothing runs, and the user owns all files.
    pub fn is_dir(&self) -> bool {
        text(&self.value, "transport") == Some(Transport::Directory.as_str())
    }

    /// True if both are the same machine, regardless of name, user and SSH options.
    pub fn is_same_machine(&self, other: &ManagedHost) -> bool {
        let parts = ["transport", "address", "port", "root"];
        parts.into_iter().all(|name| self.part(name) == other.part(name))
    }

    /// Returns a connection setting, or `None` if it is not set.
    fn part(&self, name: &str) -> Option<&Value> {
        self.value.attr(name).map(Value::bare).filter(|part| !part.is_null())
    }
}

impl Deref for ManagedHost {
    type Target = Host;

    fn deref(&self) -> &Host {
        &self.host
    }
}

impl Attribute for ManagedHost {
    itself!();

    fn ty() -> Type {
        connection_type()
    }

    fn read(value: &Value) -> Option<ManagedHost> {
        Some(ManagedHost { host: Host::from_value(value)?, value: value.clone() })
    }

    fn write(self) -> Value {
        self.value
    }

    fn refusal(name: &'static str) -> Refusal {
        let detail = "The connection settings of a host must be known at plan time.";
        let help = format!("Set `{name}` to a `data.host` whose inputs are known.");
        Refusal::of(name, Diagnostic::error("Host not known at plan time", detail).help(help))
    }
}
