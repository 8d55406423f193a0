//! Refuses new nodes for which the pod subnet has no range left. That needs no host, so an offline
//! plan does it too.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::ObjectChange;

use super::{NodePlanner, kind};
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::resource::manifest;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::pod_ranges::capacity;

const JOIN: &str = "kubeadm_join";
const SUMMARY: &str = "Pod subnet is too small";

impl NodePlanner<'_> {
    pub(super) fn check_pod_ranges(&mut self, cluster: &ObjectChange<'_>) {
        // A restore brings back the nodes that the cluster had.
        if self.plan.is_part_of_restore {
            return;
        }
        let plan = self.plan;
        let own = || plan.objects.iter().filter(|object| object.addr.module == cluster.addr.module);
        let joins: Vec<_> = own().filter(|object| kind(object) == JOIN).collect();
        // No node that exists is refused, as when it is adopted.
        let mut changes = joins.iter().filter_map(|join| join.apply);
        if !changes.any(|(_, planned)| planned.steps.iter().any(sets_up_node)) {
            return;
        }
        let Some(declared) = cluster.after.and_then(|after| Declared::of(after).ok()) else {
            return;
        };
        let Some(capacity) = capacity(&declared.cluster_fields()) else { return };
        let (recorded, nodes) = self.count_nodes(cluster, &joins);
        // A node that joins again, or in place of another, needs no further range.
        if nodes <= recorded || nodes <= capacity {
            return;
        }

        let lack = format!(
            "The cluster would have {nodes} nodes, but `networking.podSubnet` has address ranges \
             for {capacity}."
        );
        let manifests = own().filter(|object| kind(object) == manifest::KIND);
        let mut manifests = manifests.filter_map(|object| object.after);
        if !manifests.any(|after| manifest::has_flannel(&manifest::objects_of(after))) {
            let detail =
                format!("{lack} If your CNI uses those ranges, the other nodes get no pods.");
            let help =
                "Ignore this if the CNI assigns addresses itself, as Calico does by default.";
            self.result.warnings.push(Diagnostic::warning(SUMMARY, detail).help(help));
            return;
        }
        let detail = format!("{lack} Flannel cannot start on the others. Nothing was changed.");
        let help = if recorded == 0 {
            "Choose a larger subnet: each bit less in its prefix doubles the room. It is permanent \
             after the first apply."
        } else {
            "The subnet of a cluster cannot change. Add fewer nodes, or put them in a new cluster."
        };
        let error = Diagnostic::error(SUMMARY, detail).help(help);
        self.result.errors.push(error.about(cluster.addr.to_string()));
    }

    /// Returns the number of nodes before and after the plan. With -target, `joins` lacks some of
    /// those in the state.
    fn count_nodes(
        &self,
        cluster: &ObjectChange<'_>,
        joins: &[&ObjectChange<'_>],
    ) -> (usize, usize) {
        let stored = (self.plan.stored)(&[JOIN]);
        let addresses = stored.iter().map(|(addr, _)| addr);
        let mut nodes: BTreeSet<_> =
            addresses.filter(|addr| addr.module == cluster.addr.module).collect();
        let before = nodes.len();
        for join in joins {
            if join.after.is_some() {
                nodes.insert(join.addr);
            } else {
                nodes.remove(join.addr);
            }
        }
        (before, nodes.len())
    }
}
