//! A machine on the command line of `init`, and its addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::str::FromStr;

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_providers::attrs;

use super::configuration::quoted;

/// A member or a node: `infra0=root@10.0.0.6`, `root@etcd0.example.com`, `10.0.0.6`, or with one
/// address for SSH and another for the cluster, `infra0=root@203.0.113.6,10.0.0.6`.
#[derive(Clone, Debug)]
pub struct MemberArg {
    /// A bare address is its own name until [`MemberArg::name_after_host`].
    pub name: String,
    is_named: bool,
    pub user: Option<String>,
    /// The address at which the other machines reach it.
    pub address: IpAddr,
    pub ssh_address: IpAddr,
    pub dns_name: Option<String>,
}

impl FromStr for MemberArg {
    type Err = String;

    fn from_str(text: &str) -> Result<MemberArg, String> {
        let form = || {
            "expected a machine such as cp0=root@10.0.0.6, 10.0.0.6 or cp0.example.com".to_owned()
        };
        let (text, own_address) = match text.split_once(',') {
            Some((text, own)) => (text, Some(own.parse::<IpAddr>().map_err(|_| form())?)),
            None => (text, None),
        };
        let (name, place) = text.split_once('=').unwrap_or(("", text));
        let (user, address) = match place.split_once('@') {
            Some((user, address)) => (Some(user.to_owned()), address),
            None => (None, place),
        };
        let is_named = text.contains('=') || address.parse::<IpAddr>().is_err();
        let name = match address.split('.').next() {
            _ if text.contains('=') => name,
            Some(first_label) if is_named => first_label,
            _ => address,
        };
        let (ssh_address, dns_name) = match address.parse() {
            _ if is_named && !is_name(name) => return Err(form()),
            _ if !user.as_deref().is_none_or(is_name) => return Err(form()),
            Ok(address) => (address, None),
            Err(_) if is_name(address) => (resolve(address)?, Some(address.to_lowercase())),
            Err(_) => return Err(form()),
        };
        let address = own_address.unwrap_or(ssh_address);
        Ok(MemberArg { name: name.to_owned(), is_named, user, address, ssh_address, dns_name })
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

/// Returns the address of a host, because etcd cannot listen on a name. IPv4 is preferred.
fn resolve(name: &str) -> Result<IpAddr, String> {
    let found =
        (name, 0).to_socket_addrs().map_err(|why| format!("cannot resolve {name}: {why}"))?;
    let mut addresses: BTreeSet<IpAddr> =
        found.map(|socket| socket.ip()).filter(|address| !address.is_loopback()).collect();
    match addresses.pop_first() {
        Some(first) if addresses.iter().all(|other| other.is_ipv4() != first.is_ipv4()) => {
            Ok(first)
        }
        _ => Err(format!("{name} has no single address on a network; give the address instead")),
    }
}

impl MemberArg {
    /// Returns true if one of the `others` has the same name, user and addresses.
    pub fn is_among(&self, others: &[MemberArg]) -> bool {
        others.iter().any(|other| {
            other.name == self.name && other.host() == self.host() && other.address == self.address
        })
    }

    /// Returns the SSH destination.
    pub fn host(&self) -> String {
        let user = self.user.as_ref().map(|user| format!("{user}@"));
        format!("{}{}", user.unwrap_or_default(), self.ssh_address)
    }

    /// Returns false for a bare address whose host has not been asked for its name yet.
    pub fn is_named(&self) -> bool {
        self.is_named
    }

    /// Gives a bare address the first label of its host name, in lowercase as the kubelet has it.
    pub fn name_after_host(&mut self, facts: &Value) -> Result<(), Diagnostic> {
        if self.is_named {
            return Ok(());
        }
        let hostname = attrs::text(facts, "hostname").unwrap_or_default().to_lowercase();
        let name = hostname.split('.').next().unwrap_or_default();
        if !is_name(name) || name == "localhost" {
            let detail = format!(
                "{} has the host name {hostname:?}, which cannot name a machine. No configuration \
                 was written.",
                self.ssh_address
            );
            let help = format!("Give it a name: NAME={}", self.host());
            return Err(Diagnostic::error("Machine needs a name", detail).help(help));
        }
        self.name = name.to_owned();
        self.is_named = true;
        Ok(())
    }

    /// Returns true if SSH uses another address than the cluster.
    pub fn has_two_addresses(&self) -> bool {
        self.address != self.ssh_address
    }

    /// Gives the cluster the machine's own address, if the one for SSH is on none of its
    /// interfaces. A cloud translates a public address, so nothing can listen on it.
    pub fn use_own_address(&mut self, facts: &Value) -> Result<(), Diagnostic> {
        let addresses = attrs::texts(facts, "addresses");
        let mut own: Vec<IpAddr> = addresses.iter().filter_map(|text| text.parse().ok()).collect();
        if own.is_empty()
            || self.address.is_loopback()
            || own.contains(&self.address.to_canonical())
        {
            return Ok(());
        }
        if own.iter().any(|address| address.is_ipv4() == self.address.is_ipv4()) {
            own.retain(|address| address.is_ipv4() == self.address.is_ipv4());
        }
        if let [only] = own[..]
            && !self.has_two_addresses()
        {
            self.address = only;
            return Ok(());
        }
        let candidates: Vec<String> = own.iter().map(IpAddr::to_string).collect();
        let detail = format!(
            "{} is on none of the interfaces of {}, so the cluster needs one of these: {}. No \
             configuration was written.",
            self.address,
            self.name,
            candidates.join(", ")
        );
        let help = format!(
            "Add the one that the other machines reach after a comma: {}={},{}",
            self.name,
            self.host(),
            candidates.first().map_or("ADDRESS", String::as_str)
        );
        Err(Diagnostic::error("Cannot choose an address", detail).help(help))
    }
}

/// The machines that SSH reaches at another address than the cluster, each once.
pub struct SshHosts<'a>(Vec<&'a MemberArg>);

impl<'a> SshHosts<'a> {
    pub fn among(machines: impl IntoIterator<Item = &'a MemberArg>) -> SshHosts<'a> {
        let mut names = BTreeSet::new();
        let machines = machines.into_iter().filter(|machine| machine.has_two_addresses());
        SshHosts(machines.filter(|machine| names.insert(&machine.name)).collect())
    }

    /// Returns what `init` says about each.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|MemberArg { name, address, ssh_address, .. }| {
            format!("{name} has the address {address} in the cluster, and {ssh_address} for SSH.")
        })
    }

    /// Returns the block that declares them.
    pub fn block(&self) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        let entry = |machine: &&MemberArg| {
            let user = machine.user.as_ref().map_or("null".to_owned(), |user| format!("{user:?}"));
            let (name, address) = (quoted(&machine.name), machine.ssh_address);
            format!("{name} = {{ address = \"{address}\", user = {user} }}")
        };
        let entries: Vec<String> = self.0.iter().map(entry).collect();
        Some(format!(
            "# SSH reaches these machines at other addresses than those of the cluster.
            data \"host\" \"ssh\" {{
              for_each = {{\n{}\n}}

              name = each.key
              address = each.value.address
              user = each.value.user
            }}\n",
            entries.join("\n")
        ))
    }

    /// Returns the input `hosts` of the module with these `machines`, if it needs one.
    pub fn input<'m>(&self, machines: impl IntoIterator<Item = &'m MemberArg>) -> Option<String> {
        let own = machines.into_iter().filter(|machine| machine.has_two_addresses());
        let entry = |it: &MemberArg| format!("{} = data.host.ssh[{:?}]", quoted(&it.name), it.name);
        let entries: Vec<String> = own.map(entry).collect();
        match entries.len() {
            0 => None,
            count if count == self.0.len() => Some("hosts = data.host.ssh".to_owned()),
            _ => Some(format!("hosts = {{\n{}\n}}", entries.join("\n"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_address_takes_the_host_name() {
        for (argument, hostname, expected) in [
            ("10.0.0.6", "Web-1.example.org", Some("web-1")),
            ("root@fd00::6", "web", Some("web")),
            ("a=10.0.0.6", "web", Some("a")),
            ("10.0.0.6", "localhost.localdomain", None),
            ("10.0.0.6", "a\" = ${b}", None),
        ] {
            let mut machine: MemberArg = argument.parse().unwrap();
            let result = machine.name_after_host(&Value::object([("hostname", hostname.into())]));
            assert_eq!(result.ok().map(|()| &*machine.name), expected, "{argument} {hostname}");
        }
    }

    #[test]
    fn cluster_gets_an_address_that_the_machine_has() {
        for (argument, own, expected) in [
            ("a=10.0.0.6", "10.0.0.6 172.17.0.1", Ok("10.0.0.6")),
            ("a=203.0.113.6", "10.0.0.6 2001:db8::6", Ok("10.0.0.6")),
            ("a=203.0.113.6,10.0.0.6", "10.0.0.6 203.0.113.6", Ok("10.0.0.6")),
            ("a=ops@203.0.113.6", "10.0.0.6 172.17.0.1", Err("a=ops@203.0.113.6,10.0.0.6")),
            ("a=203.0.113.6,10.0.0.7", "10.0.0.6", Err("a=203.0.113.6,10.0.0.6")),
        ] {
            let mut machine: MemberArg = argument.parse().unwrap();
            let addresses = Value::tuple(own.split(' ').map(Value::from));
            let result = machine.use_own_address(&Value::object([("addresses", addresses)]));
            match expected {
                Ok(address) => {
                    assert_eq!((result, machine.address), (Ok(()), address.parse().unwrap()))
                }
                Err(form) => assert!(result.unwrap_err().help.unwrap().plain().ends_with(form)),
            }
        }
    }
}
