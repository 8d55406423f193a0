//! Counts workers where a list of them would push the rest of the summary off the screen.
//!
//! An author could hide a machine of their own in a long list, and also in a count. So workers are
//! counted by network, and one that is elsewhere or is reached in another way is still named.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use quorate_engine::value::Value;

use crate::review::groups::grouped;
use crate::review::objects::text;
use crate::review::value::connection;
use crate::wording::text::some_of;

/// The most machines of one kind that are all named.
const MAX_NAMED: usize = 12;

/// A machine in a sentence.
pub struct Machine {
    /// Its name, and how it is reached.
    pub label: String,
    /// `None` if it is always named, as a member or a control plane node is.
    pub network: Option<String>,
}

/// Returns the connection to a host, with the network in place of the address.
pub fn network_of(host: &Value) -> Option<String> {
    let address = text(host, "address")?;
    let network = match address.parse() {
        Ok(IpAddr::V4(ip)) => format!("{}/24", Ipv4Addr::from_bits(ip.to_bits() & (u32::MAX << 8))),
        Ok(IpAddr::V6(ip)) => {
            format!("{}/64", Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64)))
        }
        Err(_) => address.split_once('.').map_or("*".to_owned(), |(_, zone)| format!("*.{zone}")),
    };
    let connection = connection(host)?;
    let (before, after) = connection.rsplit_once(address)?;
    Some(format!("{before}{network}{after}"))
}

/// `cp0 (10.0.0.6), 254 workers (ssh 10.0.1.0/24)`
pub fn list(machines: Vec<Machine>) -> String {
    if machines.len() <= MAX_NAMED {
        return Vec::from_iter(machines.into_iter().map(|machine| machine.label)).join(", ");
    }
    let mut parts = Vec::new();
    for (network, labels) in grouped(machines.into_iter().map(|it| (it.network, it.label))) {
        match network {
            Some(network) if labels.len() > MAX_NAMED => {
                parts.push(format!("{} workers ({network})", labels.len()));
            }
            _ => parts.extend(labels),
        }
    }
    parts.join(", ")
}

/// Lists the names of machines that share a change, which the sentence has described in full.
pub fn names(names: BTreeSet<&str>) -> String {
    if names.len() <= MAX_NAMED { Vec::from_iter(names).join(", ") } else { some_of(names) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_in_another_network_is_not_hidden_in_a_count() {
        let worker = |address: String| {
            let host =
                Value::object([("transport", "ssh".into()), ("address", Value::from(&*address))]);
            Machine { label: address, network: network_of(&host) }
        };
        let mut addresses = vec!["203.0.113.9".to_owned(), "eve.example.com".to_owned()];
        for number in 0..20 {
            addresses.push(format!("10.0.1.{number}"));
            addresses.push(format!("fd00::{number}"));
            addresses.push(format!("w{number}.example.org"));
        }
        assert_eq!(
            list(addresses.into_iter().map(worker).collect()),
            "203.0.113.9, eve.example.com, 20 workers (ssh 10.0.1.0/24), 20 workers (ssh \
             fd00::/64), 20 workers (ssh *.example.org)"
        );
    }
}
