//! The nodes that an apply has removed, and whether they have stayed out.

use std::collections::BTreeMap;

use quorate_engine::addr::{BlockAddr, InstanceAddr, Key, Mode, ModuleInstance};

use super::Kubernetes;
use crate::kubeadm::observe::health::nodes::NodeObject;

/// The state's record of a removed node.
#[derive(Clone, Debug)]
pub struct RemovedNode {
    /// The address by which `state rm` drops the record.
    pub addr: InstanceAddr,
    /// The name of the node.
    pub name: String,
    /// The Unix time of its removal.
    time: i64,
}

impl RemovedNode {
    /// Returns the address of the record for the node `name`, of the cluster in this module.
    pub(crate) fn address(module: &ModuleInstance, name: &str) -> InstanceAddr {
        InstanceAddr {
            module: module.clone(),
            block: BlockAddr {
                mode: Mode::Managed,
                kind: "removed_node".into(),
                name: "this".into(),
            },
            key: Some(Key::Name(name.into())),
            deposed: None,
        }
    }

    /// Returns those of the state's `records` that belong to the cluster in this module.
    pub(super) fn all_in(
        records: &BTreeMap<InstanceAddr, i64>,
        module: &ModuleInstance,
    ) -> Vec<RemovedNode> {
        let mut nodes = Vec::new();
        for (addr, &time) in records.iter().filter(|(addr, _)| addr.module == *module) {
            if let Some(Key::Name(name)) = &addr.key {
                nodes.push(RemovedNode { addr: addr.clone(), name: name.to_string(), time });
            }
        }
        nodes
    }

    /// Returns true if a kubelet has written to a Node object since the removal. Otherwise a
    /// restore has brought the object back.
    fn has_reported(&self, object: &NodeObject) -> bool {
        // The API server sets the time of the creation, so no kubelet can backdate that.
        object.created.max(object.heartbeat).is_some_and(|time| time > self.time)
    }
}

impl Kubernetes {
    /// Returns the removed nodes whose kubelets have reported since.
    pub fn returned_nodes(&self) -> Vec<&RemovedNode> {
        let returned =
            self.removed_with_objects().filter(|(node, object)| node.has_reported(object));
        returned.map(|(node, _)| node).collect()
    }

    /// Returns the removed nodes that have a Node object from before their removal.
    pub fn restored_nodes(&self) -> Vec<&RemovedNode> {
        let restored =
            self.removed_with_objects().filter(|(node, object)| !node.has_reported(object));
        restored.map(|(node, _)| node).collect()
    }

    fn removed_with_objects(&self) -> impl Iterator<Item = (&RemovedNode, &NodeObject)> {
        let object_of = |name: &str| self.objects().iter().find(|object| object.name == name);
        self.removed.iter().filter_map(move |node| Some((node, object_of(&node.name)?)))
    }
}
