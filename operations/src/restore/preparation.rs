//! What a rebuild needs on fresh machines, such as a container runtime or a virtual IP.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::scope::Target;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, join_all};
use quorate_providers::attrs;
use quorate_providers::etcd::topology::clients::is_member;
use quorate_providers::kubeadm::recovery::is_known_not_to_be_node;
use quorate_providers::kubeadm::resource::readiness::prepares_node;

/// The objects that prepare the hosts of nodes.
#[derive(Clone, Default)]
pub(super) struct Preparation(BTreeMap<Host, Vec<InstanceAddr>>);

impl Preparation {
    /// Finds the `configured` objects that prepare the nodes of these `control_planes`.
    pub fn of(
        control_planes: &BTreeMap<InstanceAddr, Value>,
        configured: &BTreeMap<InstanceAddr, Value>,
    ) -> Preparation {
        let mut node_addresses = BTreeSet::new();
        let mut by_host: BTreeMap<Host, Vec<InstanceAddr>> = BTreeMap::new();
        for (addr, object) in configured {
            let Ok(host) = attrs::host(object) else { continue };
            let is_rebuilt = control_planes.keys().any(|cluster| cluster.module == addr.module);
            if is_rebuilt && &*addr.block.kind == "kubeadm_join" {
                node_addresses.insert(host.address());
            }
            if prepares_node(&addr.block.kind) && !is_in_etcd_module(addr, configured) {
                by_host.entry(host).or_default().push(addr.clone());
            }
        }
        by_host.retain(|host, _| node_addresses.contains(&host.address()));
        Preparation(by_host)
    }

    /// Leaves out the hosts that are still nodes. A pending change would restart their runtime
    /// without a review, and while no health gate can pass.
    pub async fn on_fresh_hosts(&self, look: &dyn Look) -> Preparation {
        let hosts = self.0.iter().map(async |(host, objects)| {
            is_known_not_to_be_node(look, host).await.then(|| (host.clone(), objects.clone()))
        });
        Preparation(join_all(hosts).await.into_iter().flatten().collect())
    }

    pub fn targets(&self) -> impl Iterator<Item = Target> {
        self.0.values().flatten().map(|addr| addr.clone().into())
    }
}

/// The services of an etcd module would bring in its members, which may be another cluster's.
fn is_in_etcd_module(addr: &InstanceAddr, configured: &BTreeMap<InstanceAddr, Value>) -> bool {
    let members = configured.keys().filter(|member| is_member(&member.block.kind));
    let mut modules = members.map(|member| &member.module.0);
    modules.any(|module| !module.is_empty() && addr.module.0.starts_with(module))
}
