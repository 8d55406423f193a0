//! Orders the changes of replicas that have no quorum, such as API servers.
//!
//! References cannot express this order, because an instance cannot refer to its own block.

use std::collections::BTreeMap;

use super::Scheduler;

impl Scheduler<'_> {
    /// Chains the changes of each block that have a [`crate::provider::Planned::rollout_rank`].
    pub(super) fn one_replica_at_a_time(&mut self) {
        let mut blocks = BTreeMap::new();
        let mut other_renewals = Vec::new();
        for (index, object) in self.planning.plan.objects.iter().enumerate() {
            match object.change.planned().and_then(|planned| planned.rollout_rank) {
                Some(rank) => {
                    let block = (&object.addr.module, &object.addr.block);
                    blocks.entry(block).or_insert_with(Vec::new).push((rank, index));
                }
                None if self.planning.sources[index].recorded.is_some() => {
                    other_renewals.push(self.objects[index]);
                }
                None => {}
            }
        }
        for mut changes in blocks.into_values() {
            changes.sort_unstable();
            // A renewal has no references to order it. A replica cannot become ready while a
            // certificate of its own or of the cluster that it uses has expired.
            let mut earlier = other_renewals.clone();
            for (_, index) in changes {
                let job = self.objects[index];
                for dependency in earlier {
                    self.graph.add_dependency(job, dependency);
                }
                earlier = vec![job];
            }
        }
    }
}
