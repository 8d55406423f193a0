//! The connection settings within a `host` value.

use quorate_engine::value::{Type, Value};
use quorate_engine::world::Host;
use serde::Deserialize;

/// Returns the type of the `host` attribute of resources. It accepts a whole `data.host`.
pub fn connection_type() -> Type {
    Value::object(Connection::default().attrs()).type_of()
}

/// True if an address or user is safe for ssh, which parses a leading dash as an option and `@` as
/// a separator, and passes both values to the shell in `ProxyCommand` and `Match exec`.
pub fn is_ssh_word(text: &str) -> bool {
    let odd = |c: char| c.is_whitespace() || c.is_control() || "@/\\'\"`$;&|<>(){}".contains(c);
    !(text.is_empty() || text.starts_with('-') || text.contains(odd))
}

/// The kind of connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// The host is reached through OpenSSH.
    #[default]
    Ssh,
    /// The host is a local directory, which only receives files.
    Directory,
    /// The host is this machine.
    Local,
    /// The host is in memory, for tests.
    Fake,
}

impl Transport {
    /// Returns the name as it is written in a configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Transport::Ssh => "ssh",
            Transport::Directory => "directory",
            Transport::Local => "local",
            Transport::Fake => "fake",
        }
    }

    /// Looks up a transport by its name in the configuration.
    pub fn named(name: &str) -> Option<Transport> {
        let transports = [Transport::Ssh, Transport::Directory, Transport::Local, Transport::Fake];
        transports.into_iter().find(|transport| transport.as_str() == name)
    }
}

/// The connection to a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Connection {
    /// The display name.
    pub name: String,
    /// The kind of connection.
    pub transport: Transport,
    /// The address or SSH host alias.
    pub address: Option<String>,
    /// The port. Overrides the SSH configuration.
    pub port: Option<u16>,
    /// The user. Overrides the SSH configuration.
    pub user: Option<String>,
    /// True if commands run as root through `sudo -n`, unless the user is root already.
    #[serde(default)]
    pub sudo: bool,
    /// The local directory that serves as the host's root.
    pub root: Option<String>,
    /// The SSH configuration file. Overrides the current user's.
    pub config_file: Option<String>,
}

impl Connection {
    /// Reads the connection of a host.
    pub fn of(host: &Host) -> Result<Connection, serde_json::Error> {
        serde_json::from_str(&host.connection)
    }

    /// The attributes of the `host` value.
    pub fn attrs(&self) -> [(&'static str, Value); 8] {
        let text =
            |text: &Option<String>| text.as_ref().map_or(Value::Null(Type::String), Value::string);
        [
            ("name", Value::string(&self.name)),
            ("transport", self.transport.as_str().into()),
            ("address", text(&self.address)),
            ("port", self.port.map_or(Value::Null(Type::Number), |port| i64::from(port).into())),
            ("user", text(&self.user)),
            ("sudo", self.sudo.into()),
            ("root", text(&self.root)),
            ("config_file", text(&self.config_file)),
        ]
    }

    /// Returns the host that this connection reaches.
    pub fn host(&self) -> Host {
        let described = Host::from_value(&Value::object(self.attrs()));
        described.expect("every attribute of a connection is known")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_round_trips_through_host() {
        let connection = Connection {
            name: "infra0".into(),
            transport: Transport::Ssh,
            address: Some("10.0.0.6".into()),
            port: Some(2222),
            user: None,
            sudo: true,
            root: None,
            config_file: None,
        };
        let host = connection.host();
        assert_eq!(&*host.name, "infra0");
        assert_eq!(Connection::of(&host).unwrap(), connection);
        assert_eq!(host.connection.matches("address").count(), 1);
    }

    #[test]
    fn a_transport_is_found_by_its_name() {
        for name in ["ssh", "directory", "local", "fake"] {
            assert_eq!(Transport::named(name).map(Transport::as_str), Some(name));
        }
    }
}
