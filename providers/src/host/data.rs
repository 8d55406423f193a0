//! A host: how it is reached, and what it is.
//!
//! ```hcl
//! data "host" "etcd" {
//!   for_each = { infra0 = "10.0.0.6", infra1 = "10.0.0.7" }
//!   name     = each.key
//!   address  = each.value
//!   user     = "root"
//! }
//! ```

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use quorate_engine::clocks::minutes_ahead;
use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{DataSource, Refusal};
use quorate_engine::schema::{Attr, Schema};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Query, Reply};

use super::facts::Facts;
use super::steps;
use crate::attrs;
use crate::attrs::typed::{Given, Names, attributes};
use crate::transport::connection::{Connection, Transport};

/// Offsets of clocks are told in minutes: one in seconds would be another in each plan.
const CLOCK_STEP_MS: i64 = 60_000;

attributes! {
    /// The way to reach a host.
    pub(crate) struct Inputs {
        /// The name in plans and messages. By default the address, or the last part of `root`.
        defaulted name: Given<Option<String>>,
        /// The way to the host: `ssh`, `directory` (a folder stands for the host) or `local` (this
        /// machine). By default `directory` where `root` is given, and otherwise `ssh`.
        defaulted transport: Given<Option<String>>,
        /// The address of the host, or a name that ssh knows, such as one in `~/.ssh/config`.
        optional address: Given<Option<String>> = None,
        /// The port of sshd. By default the one that ssh is configured with.
        optional port: Given<Option<i64>> = None,
        /// The user to log in as. By default the one that ssh is configured with.
        optional user: Given<Option<String>> = None,
        /// If true, commands run through `sudo -n`. By default true where the user is not root.
        defaulted sudo: Given<Option<bool>>,
        /// The folder that stands for the root directory of the host, with the transport
        /// `directory`.
        optional root: Given<Option<String>> = None,
        /// The configuration file for ssh. By default the user's own.
        optional config_file: Given<Option<String>> = None,
    }
}

/// The data source `host`.
#[derive(Debug)]
pub struct HostData;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "A host: the way to it, and what it says about itself. Every resource on a host takes \
               one as `host`.";
    Schema::new("host", 0, doc, [Inputs::schema(), Facts::schema()].concat())
});

/// The connection that a configuration describes; none where a part of it is not known.
fn connection(config: &Value) -> Option<Connection> {
    let inputs = Inputs::read(config).ok()?;
    let (address, user, root) = (inputs.address.known?, inputs.user.known?, inputs.root.known?);
    let (port, config_file) = (inputs.port.known?, inputs.config_file.known?);
    let default = if root.is_some() { Transport::Directory } else { Transport::Ssh };
    let transport = inputs.transport.known.flatten();
    let transport = transport.map_or(Some(default), |name| Transport::named(&name))?;
    let last = |root: &String| root.rsplit('/').find(|part| !part.is_empty()).map(str::to_owned);
    let name = inputs.name.known.flatten().or(address.clone()).or(root.as_ref().and_then(last));
    let runs = matches!(transport, Transport::Ssh | Transport::Local);
    let sudo = inputs.sudo.known.flatten();
    Some(Connection {
        name: name.unwrap_or_else(|| "localhost".to_owned()),
        transport,
        address,
        port: port.and_then(|port| port.try_into().ok()),
        sudo: sudo.unwrap_or(runs && user.as_deref() != Some("root")),
        user,
        root,
        config_file,
    })
}

fn wrong(attr: &'static str, detail: String) -> Refusal {
    Refusal::of(attr, Diagnostic::error("Invalid host", detail))
}

fn wrong_transport(config: &Inputs) -> Option<Refusal> {
    let transport = config.transport.known.as_ref()?.as_ref()?;
    if Transport::named(transport).is_some() {
        return None;
    }
    let detail = format!("`{transport}` is no transport: there are ssh, directory and local.");
    Some(wrong("transport", detail))
}

/// ssh takes a leading dash for an option, and an at sign for a user.
fn wrong_address(config: &Inputs) -> Option<Refusal> {
    let odd = |c: char| c.is_whitespace() || c.is_control() || "@/\\'\"`$;&|<>(){}".contains(c);
    let is_odd = |text: &&String| text.is_empty() || text.starts_with('-') || text.contains(odd);
    let named = [("address", &config.address), ("user", &config.user)];
    named.into_iter().find_map(|(attr, value)| {
        let text = value.known.as_ref()?.as_ref().filter(is_odd)?;
        Some(wrong(attr, format!("`{text}` is no {attr} that ssh could take.")))
    })
}

fn wrong_port(config: &Value) -> Option<Refusal> {
    let port = config.attr(Names::<Inputs>::port)?.as_number()?;
    let good = port.as_i64().is_some_and(|port| (1..=65535).contains(&port));
    (!good).then(|| wrong("port", format!("{port} is no port: it must be from 1 to 65535.")))
}

/// Refuses a configuration that lacks what its transport needs.
fn missing(config: &Inputs) -> Option<Refusal> {
    let has_address = config.address.known != Some(None);
    let has_root = config.root.known != Some(None);
    let default = if has_root { "directory" } else { "ssh" };
    let (attr, detail) = match config.transport.known.as_ref()?.as_deref().unwrap_or(default) {
        "ssh" if !has_address => ("address", "A host that is reached by ssh needs an `address`."),
        "ssh" if has_root => ("root", "`root` is for the transports `directory` and `local`."),
        "directory" if !has_root => {
            ("root", "The transport `directory` needs the folder as `root`.")
        }
        _ => return None,
    };
    Some(wrong(attr, detail.to_owned()))
}

impl DataSource for HostData {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let Ok(inputs) = Inputs::read(config) else { return Vec::new() };
        let checks = [wrong_transport, wrong_address, missing];
        checks.iter().filter_map(|check| check(&inputs)).chain(wrong_port(config)).collect()
    }

    fn look(&self, config: &Value) -> Vec<Ask> {
        let ask = |connection: Connection| steps::ask(&connection.host(), Query::Facts);
        connection(config).map(ask).into_iter().collect()
    }

    /// Returns the connection, which the configuration knows. Only the host can tell the rest.
    fn unread(&self, config: &Value) -> Value {
        let Some(connection) = connection(config) else { return config.clone() };
        let staging = connection.transport == Transport::Directory;
        attrs::with(config, connection.attrs().into_iter().chain([Facts::staging(staging)]))
    }

    fn read(
        &self,
        config: &Value,
        replies: &[Reply],
        asked: &RangeInclusive<i64>,
    ) -> Result<Value, Refusal> {
        let early = || Diagnostic::bug("Host not known", "A host was read before it was known.");
        let connection = connection(config).ok_or_else(early)?;
        let facts = match replies.first() {
            Some(Reply::Value(facts)) => facts,
            _ => &Value::object([Facts::init("none".to_owned())]),
        };
        let clock = facts.attr("clock_ms").and_then(|clock| clock.as_number()?.as_i64());
        let value = |attr: &Attr| facts.attr(attr.name).cloned();
        let fact = |attr: Attr| (attr.name, value(&attr).unwrap_or(Value::Null(attr.ty)));
        let derived = [
            Facts::clock_offset_ms(clock.map(|clock| offset(clock, asked))),
            Facts::staging(connection.transport == Transport::Directory),
        ];
        let known = Facts::schema().into_iter().map(fact).chain(derived);
        Ok(Value::object(connection.attrs().into_iter().chain(known)))
    }
}

/// The offset of a host's clock that was read at some time while the host was asked.
fn offset(clock: i64, asked: &RangeInclusive<i64>) -> i64 {
    minutes_ahead(clock, asked) * CLOCK_STEP_MS
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Type;

    use super::*;

    fn config(attrs: &[(&'static str, Value)]) -> Value {
        Value::object(attrs.iter().cloned())
    }

    #[test]
    fn an_address_is_enough() {
        let config = config(&[("address", "10.0.0.6".into())]);
        let connection = connection(&config).unwrap();
        assert_eq!((&*connection.name, connection.transport), ("10.0.0.6", Transport::Ssh));
        assert!(connection.sudo);
        assert!(HostData.check(&config).is_empty());
    }

    #[test]
    fn root_needs_no_sudo_and_a_folder_no_address() {
        let root = config(&[("address", "h".into()), ("user", "root".into())]);
        assert!(!connection(&root).unwrap().sudo);
        let folder = connection(&config(&[("root", "stage/infra0/".into())])).unwrap();
        assert_eq!((&*folder.name, folder.transport), ("infra0", Transport::Directory));
        assert!(!folder.sudo);
    }

    #[test]
    fn an_unknown_address_is_not_asked() {
        let config = config(&[("address", Value::unknown(Type::String))]);
        assert!(HostData.look(&config).is_empty());
        assert!(HostData.check(&config).is_empty());
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let table = [
            (vec![], "address"),
            (vec![("transport", "telnet".into())], "transport"),
            (vec![("address", "-oProxyCommand=x".into())], "address"),
            (vec![("address", "h".into()), ("port", 70000.into())], "port"),
            (vec![("transport", "directory".into())], "root"),
        ];
        for (attrs, at) in table {
            let refusals = HostData.check(&config(&attrs));
            assert_eq!(refusals.first().and_then(|refusal| refusal.attr), Some(at));
        }
    }

    #[test]
    fn the_result_names_the_same_host_as_the_question() {
        let config = config(&[("root", "/tmp/x/h1".into())]);
        let asked = HostData.look(&config).remove(0).host;
        let value = HostData.read(&config, &[Reply::Absent], &(0..=0)).unwrap();
        let kept = Connection::default().attrs();
        let kept = kept.iter().map(|(name, _)| (*name, value.attr(name).unwrap().clone()));
        let host = quorate_engine::world::Host::from_value(&Value::object(kept)).unwrap();
        assert_eq!(host, asked);
        assert_eq!(value.attr("staging").and_then(Value::as_bool), Some(true));
        for attr in &HostData.schema().attrs {
            assert!(value.attr(attr.name).is_some(), "{}", attr.name);
        }
    }

    #[test]
    fn a_slow_answer_is_no_offset_of_the_clock() {
        let asked = 1_000_000..=1_090_000;
        let offsets = [1_000_000, 1_090_000, 1_149_999, 1_150_000, 870_000];
        assert_eq!(offsets.map(|clock| offset(clock, &asked)), [0, 0, 0, 60_000, -120_000]);
    }
}
