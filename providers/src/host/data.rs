//! The `host` data source: connection settings and host facts.
//!
//! ```hcl
//! data "host" "etcd" {
//!   for_each = { infra0 = "10.0.0.6", infra1 = "10.0.0.7" }
//!   name     = each.key
//!   address  = each.value
//!   user     = "root"
//! }
//! ```

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::observed::clock_skew::minutes_ahead;
use quorate_engine::provider::schema::{Attr, Schema};
use quorate_engine::provider::{DataSource, ExpectedHost, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Query, Reply};
use quorate_transport::connection::{Connection, Transport, is_ssh_word};

use super::facts::Facts;
use super::{recorded_facts, steps};
use crate::attrs;
use crate::attrs::typed::{Given, Names, attributes};
use crate::rules::objection_to_address;

/// Clock offsets are reported in whole minutes. A finer value would differ in every plan.
const CLOCK_STEP_MS: i64 = 60_000;

attributes! {
    /// The connection settings of a host.
    pub(crate) struct Inputs {
        /// The name shown in plans and messages. Defaults to the address, or to the last component
        /// of `root`.
        defaulted name: Given<Option<String>>,
        /// How to reach the host: `ssh`, `directory` (a local directory that only gets files) or
        /// `local` (this machine). Defaults to `directory` if `root` is set, otherwise `ssh`.
        defaulted transport: Given<Option<String>>,
        /// The address of the host, or a host alias from `~/.ssh/config`.
        optional address: Given<Option<String>> = None,
        /// The SSH port. Defaults to the port in the SSH configuration.
        optional port: Given<Option<i64>> = None,
        /// The SSH user. Defaults to the user in the SSH configuration.
        optional user: Given<Option<String>> = None,
        /// If true, commands run through `sudo -n`. Defaults to true unless the user is root.
        defaulted sudo: Given<Option<bool>>,
        /// The local directory that serves as the host's root with the `directory` transport.
        optional root: Given<Option<String>> = None,
        /// The SSH configuration file. Defaults to the current user's.
        optional config_file: Given<Option<String>> = None,
    }
}

/// The data source `host`.
#[derive(Debug)]
pub struct HostData;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "The connection settings of a host, and facts gathered from it. Every resource on a \
               host takes one as `host`.";
    Schema::new("host", 0, doc, [Inputs::schema(), Facts::schema()].concat())
});

/// Returns the configured connection, or `None` if part of it is unknown.
fn connection(config: &Value) -> Option<Connection> {
    let inputs = Inputs::read(config).ok()?;
    let address = inputs.address.known?;
    let user = inputs.user.known?;
    let root = inputs.root.known?;
    let port = inputs.port.known?;
    let config_file = inputs.config_file.known?;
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

fn invalid_host(attr: &'static str, detail: String) -> Refusal {
    Refusal::of(attr, Diagnostic::error("Invalid host", detail))
}

fn check_transport(config: &Inputs) -> Option<Refusal> {
    let transport = config.transport.known.as_ref()?.as_ref()?;
    if Transport::named(transport).is_some() {
        return None;
    }
    let detail = format!("`{transport}` is not a transport. Use ssh, directory or local.");
    Some(invalid_host("transport", detail))
}

fn check_address(config: &Inputs) -> Option<Refusal> {
    let named = [("address", &config.address), ("user", &config.user)];
    named.into_iter().find_map(|(attr, value)| {
        let text = value.known.as_ref()?.as_ref().filter(|text| !is_ssh_word(text))?;
        let mut detail = format!("`{text}` is not a valid SSH {attr}.");
        // `init` takes machines in that form.
        if attr == "address" && text.contains('@') {
            detail += " Give only the address, and set the user apart, as a module's `host_user`.";
        }
        Some(invalid_host(attr, detail))
    })
}

fn check_address_form(config: &Inputs) -> Option<Refusal> {
    let address = config.address.known.as_ref()?.as_ref().filter(|text| is_ssh_word(text))?;
    Some(invalid_host("address", format!("{}.", objection_to_address(address)?)))
}

fn check_port(config: &Value) -> Option<Refusal> {
    let port = config.attr(Names::<Inputs>::port)?.as_number()?;
    if port.as_i64().is_some_and(|port| (1..=65535).contains(&port)) {
        return None;
    }
    Some(invalid_host("port", format!("The port must be from 1 to 65535, not {port}.")))
}

/// Rejects a configuration that lacks an attribute required by its transport.
fn check_required(config: &Inputs) -> Option<Refusal> {
    let has_address = config.address.known != Some(None);
    let has_root = config.root.known != Some(None);
    let default = if has_root { "directory" } else { "ssh" };
    let (attr, detail) = match config.transport.known.as_ref()?.as_deref().unwrap_or(default) {
        "ssh" if !has_address => ("address", "The `ssh` transport requires `address`."),
        "ssh" if has_root => ("root", "`root` requires the `directory` or `local` transport."),
        "directory" if !has_root => ("root", "The `directory` transport requires `root`."),
        _ => return None,
    };
    Some(invalid_host(attr, detail.to_owned()))
}

impl DataSource for HostData {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let Ok(inputs) = Inputs::read(config) else { return Vec::new() };
        let checks = [check_transport, check_address, check_address_form, check_required];
        checks.iter().filter_map(|check| check(&inputs)).chain(check_port(config)).collect()
    }

    fn look(&self, config: &Value) -> Vec<Ask> {
        let ask = |connection: Connection| steps::ask(&connection.host(), Query::Facts);
        connection(config).map(ask).into_iter().collect()
    }

    /// Returns the connection settings. The facts stay unknown until the host is queried.
    fn unread(&self, config: &Value) -> Value {
        let Some(connection) = connection(config) else { return config.clone() };
        let is_on_directory_host = connection.transport == Transport::Directory;
        attrs::with(
            config,
            connection.attrs().into_iter().chain([Facts::staging(is_on_directory_host)]),
        )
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

    fn lasting_facts(&self, result: &Value) -> BTreeMap<String, serde_json::Value> {
        recorded_facts::select(result)
    }

    fn expected(&self, config: &Value, host: ExpectedHost<'_>) -> Value {
        let unread = self.unread(config);
        let Some(connection) = connection(config) else { return unread };
        // A directory host reports no facts, so its result is certain.
        if connection.transport == Transport::Directory {
            return self.read(config, &[Reply::Absent], &(0..=0)).unwrap_or(unread);
        }
        attrs::with(&unread, recorded_facts::expected(&connection.host(), host))
    }
}

/// Returns the offset of a host clock that was read at some point in the interval `asked`.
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
    fn root_needs_no_sudo_and_directory_transport_needs_no_address() {
        let root = config(&[("address", "h".into()), ("user", "root".into())]);
        assert!(!connection(&root).unwrap().sudo);
        let dir = connection(&config(&[("root", "stage/infra0/".into())])).unwrap();
        assert_eq!((&*dir.name, dir.transport), ("infra0", Transport::Directory));
        assert!(!dir.sudo);
    }

    #[test]
    fn unknown_address_is_not_queried() {
        let config = config(&[("address", Value::unknown(Type::String))]);
        assert!(HostData.look(&config).is_empty());
        assert!(HostData.check(&config).is_empty());
    }

    #[test]
    fn invalid_settings_are_rejected() {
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
    fn result_refers_to_the_queried_host() {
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
    fn slow_response_is_not_clock_skew() {
        let asked = 1_000_000..=1_090_000;
        let offsets = [1_000_000, 1_090_000, 1_149_999, 1_150_000, 870_000];
        assert_eq!(offsets.map(|clock| offset(clock, &asked)), [0, 0, 0, 60_000, -120_000]);
    }
}
