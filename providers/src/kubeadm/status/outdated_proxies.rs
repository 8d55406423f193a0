//! The nodes whose proxy lacks an API server, because their host was off when the servers changed.

use quorate_engine::addr::{InstanceAddr, Key, ModuleInstance};
use quorate_engine::value::Value;

use crate::kubeadm::resource::cluster::ControlPlaneAttrs;
use crate::kubeadm::spec::api_proxy::api_servers_of;

/// A node with an outdated list. This comes from the state, since its host may still be off.
#[derive(Clone, Debug)]
pub struct OutdatedProxy {
    /// The name of the node.
    pub node: String,
    /// The addresses that its proxy has.
    pub listed: Vec<String>,
}

impl OutdatedProxy {
    /// Finds those of a module among the `kubeadm_cluster` and `systemd_service` objects.
    pub(super) fn all_in(
        objects: &[(InstanceAddr, Value)],
        module: &ModuleInstance,
    ) -> Vec<OutdatedProxy> {
        let own = || objects.iter().filter(|(addr, _)| addr.module == *module);
        let nodes = own().find_map(|(_, object)| ControlPlaneAttrs::of(object).nodes());
        let current: Vec<String> =
            nodes.into_iter().flatten().filter_map(|(_, node)| node.address).collect();
        let outdated = own().filter_map(|(addr, object)| {
            let Some(Key::Name(node)) = &addr.key else { return None };
            let listed = api_servers_of(object)?;
            let is_complete = current.iter().all(|address| listed.contains(address));
            (!is_complete).then(|| OutdatedProxy { node: node.to_string(), listed })
        });
        outdated.collect()
    }
}
