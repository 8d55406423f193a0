//! The names of the nodes that an apply has removed.
//!
//! Kubernetes cannot revoke a kubelet's certificate, so whoever has a copy can register the node
//! again. With this record, `status` tells that from a node which the user has joined.

use super::State;
use crate::addr::InstanceAddr;

impl State {
    /// Drops the record at `gone`, and all records of its module if that has no object left.
    pub(super) fn drop_removed_nodes(&mut self, gone: &InstanceAddr) {
        self.removed_nodes.remove(gone);
        if !self.removed_nodes.keys().any(|node| node.module == gone.module) {
            return;
        }
        if !self.objects.keys().any(|addr| addr.module == gone.module) {
            self.removed_nodes.retain(|node, _| node.module != gone.module);
        }
    }

    /// Lets the records of a module follow its objects to another one.
    pub(crate) fn move_removed_nodes(&mut self, from: &InstanceAddr, to: &InstanceAddr) {
        if from.module == to.module {
            return;
        }
        for (mut node, time) in std::mem::take(&mut self.removed_nodes) {
            if node.module == from.module {
                node.module = to.module.clone();
            }
            self.removed_nodes.insert(node, time);
        }
    }
}
