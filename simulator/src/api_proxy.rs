//! Simulates the proxy through which a node reaches the API servers. Like HAProxy, it has the
//! servers that its files had when it was last started or reloaded.

use std::collections::{BTreeMap, BTreeSet};

use quorate_providers::kubeadm::spec::api_proxy::UNIT;
use quorate_transport::fake::World;

use super::Simulation;

const FILES: [&str; 2] =
    ["/etc/quorate-api-proxy/haproxy.cfg", "/etc/quorate-api-proxy/joined.cfg"];
const RELOAD_JOB: &str = "quorate-api-proxy-reload.service";

/// The proxies, by host.
#[derive(Clone, Default)]
pub(super) struct ApiProxies(BTreeMap<String, Loaded>);

#[derive(Clone, Default)]
struct Loaded {
    /// How often it has read its files.
    loads: u32,
    addresses: BTreeSet<String>,
}

impl ApiProxies {
    pub fn observe(&mut self, host: &str, world: &World) {
        if world.text(FILES[0]).is_none() {
            self.0.remove(host);
            return;
        }
        let proxy = self.0.entry(host.to_owned()).or_default();
        let is_active =
            matches!(world.units.get(UNIT), Some(Some(unit)) if unit.active == "active");
        if !is_active {
            *proxy = Loaded::default();
            return;
        }
        let counts =
            [world.starts.get(UNIT), world.reloads.get(UNIT), world.starts.get(RELOAD_JOB)];
        let loads = world.reboots + counts.into_iter().flatten().sum::<u32>();
        if loads != proxy.loads {
            let lines = FILES.into_iter().filter_map(|path| world.text(path)).flat_map(str::lines);
            let servers =
                lines.filter_map(|line| line.strip_prefix("  server ")?.split(' ').next());
            *proxy = Loaded { loads, addresses: servers.map(str::to_owned).collect() };
        }
    }

    /// Returns `None` for a host that uses a load balancer.
    pub fn addresses(&self, host: &str) -> Option<&BTreeSet<String>> {
        Some(&self.0.get(host)?.addresses)
    }
}

impl Simulation {
    /// Returns the addresses of the API servers that the proxy of a host has loaded.
    pub fn proxied_addresses(&self, host: &str) -> Vec<String> {
        self.inner().kubernetes.proxies.addresses(host).into_iter().flatten().cloned().collect()
    }
}
