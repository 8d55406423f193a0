//! Simulates the nftables table that the input `clients` installs on a member's host.
//!
//! It filters only new connections to the peer port. One open direction is enough for two members:
//! etcd sends its messages on a stream that the receiver has dialed, or else posts them to the
//! receiver (`pick` in rafthttp/peer.go).

use std::collections::{BTreeMap, BTreeSet};

use quorate_transport::fake::World;

use super::{Inner, Process, Simulation};

/// The unit that keeps the rules loaded.
pub const FIREWALL_UNIT: &str = "etcd-firewall.service";
const RULES_FILE: &str = "/etc/etcd-firewall.nft";
/// The timeout of the elements in the set `listed_ip`.
const ADMISSION_SECONDS: i64 = 3600;

/// The addresses and networks that the loaded rules of a host accept.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FirewallRules {
    /// The sources that may connect to the client port.
    pub clients: BTreeSet<String>,
    /// The sources that may connect to the peer port.
    pub peers: BTreeSet<String>,
}

impl FirewallRules {
    fn parse(text: &str) -> FirewallRules {
        let sources = |port: &str| {
            let prefix = format!("tcp dport {{ {port} }} ip saddr ");
            let rules = text.lines().filter_map(|line| line.trim().strip_prefix(&prefix));
            rules.filter_map(|rule| rule.strip_suffix(" accept")).map(str::to_owned).collect()
        };
        FirewallRules { clients: sources("2379"), peers: sources("2380") }
    }
}

/// The table of one host.
#[derive(Clone)]
struct Table {
    /// How often the unit had started, and the host had booted, when the rules were loaded.
    loaded_at: (u32, u32),
    rules: FirewallRules,
    /// By address, the Unix time at which it leaves the set `listed_ip`.
    listed: BTreeMap<String, i64>,
}

/// The tables of all hosts, by host.
#[derive(Clone, Default)]
pub(super) struct Firewalls(BTreeMap<String, Table>);

impl Firewalls {
    /// Returns true if `source` can open a connection to the peer port on `host`.
    pub fn admits(&self, host: &str, source: &str, now: i64) -> bool {
        let Some(table) = self.0.get(host) else { return true };
        table.rules.peers.contains(source) || table.listed.get(source).is_some_and(|end| now < *end)
    }
}

impl Process {
    /// Returns the address from which the member connects to its peers.
    pub(super) fn source_address(&self) -> &str {
        address_in(self.flag("initial-advertise-peer-urls"))
    }
}

/// Returns the address in a URL such as `https://10.0.0.6:2380`.
pub(super) fn address_in(url: &str) -> &str {
    url.trim_start_matches("https://").split(':').next().unwrap_or_default()
}

impl Inner {
    /// Loads the rules of a host when its unit starts, and deletes them when it stops. A change of
    /// the file alone has no effect.
    pub(super) fn run_firewall(&mut self, host: &str, world: &World) {
        let unit = world.units.get(FIREWALL_UNIT).and_then(Option::as_ref);
        let is_active = unit.is_some_and(|unit| unit.active == "active");
        let starts = world.starts.get(FIREWALL_UNIT).copied().unwrap_or_default();
        let boots = self.boots.get(host).copied().unwrap_or_default();
        let loaded_at = self.firewalls.0.get(host).map(|table| table.loaded_at);
        if loaded_at == is_active.then_some((starts, boots)) {
            return;
        }
        self.firewalls.0.remove(host);
        if is_active && let Some(text) = world.text(RULES_FILE) {
            let rules = FirewallRules::parse(text);
            let table = Table { loaded_at: (starts, boots), rules, listed: BTreeMap::new() };
            self.firewalls.0.insert(host.to_owned(), table);
        }
        self.elect(&format!("the firewall of {host} changed"));
    }

    /// Simulates `nft add element` for the set `listed_ip`.
    pub(super) fn admit(&mut self, host: &str, source: &str) {
        let Some(table) = self.firewalls.0.get_mut(host) else { return };
        table.listed.insert(source.to_owned(), self.clocks.now + ADMISSION_SECONDS);
        self.elect(&format!("{host} admitted {source}"));
    }
}

impl Simulation {
    /// Returns the rules that a host has loaded, if any.
    pub fn firewall_rules(&self, host: &str) -> Option<FirewallRules> {
        self.inner().firewalls.0.get(host).map(|table| table.rules.clone())
    }
}
