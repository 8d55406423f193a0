//! Decision table: the state of a node and what the configuration wants of it -> its change.
//!
//! The same table appears in `docs/reference/nodes.md`. Tests check that the two match, that every
//! combination has a row, and that a simulated plan reaches each row.

use self::NodeDemand::{NewVersion, OldVersion, Removal, Renewal, Settings, Unchanged};
use crate::kubeadm::observe::health::NodeState::{
    self, Empty, HalfChanged, Lost, Returned, Stopped, UpgradingComponents,
};
use crate::tables::{fits, in_words};

in_words! {
    /// What a plan wants of a node. If several apply, it is the first.
    pub(crate) enum NodeDemand {
        /// no longer a node
        Removal,
        /// only new certificates (`-renew-only`)
        Renewal,
        /// other settings, files, certificates or binaries
        ///
        /// That includes drift, a renewal that is due, and the start or the rollback of a soak
        /// period.
        Settings,
        /// the old version again
        ///
        /// The node's components are half upgraded, and the version that they had is declared.
        OldVersion,
        /// a later version
        NewVersion,
        /// unchanged
        Unchanged,
    }
}

in_words! {
    /// What happens to a node.
    pub(crate) enum NodeChange {
        /// Its Node object is deleted through another node. Its files stay on its host.
        Forget,
        /// Nothing, until its host responds. A control plane node also postpones an upgrade.
        Wait,
        /// Is drained unless another node has its name, and its pods and its files are removed.
        CleanUp,
        /// Is drained, stopped and removed from the cluster.
        Remove,
        /// Is set up by `kubeadm init` or `kubeadm join`, with the declared settings.
        SetUp,
        /// Nothing, because a restart would start an API server that was stopped on purpose.
        LeaveStopped,
        /// Finishes the interrupted change along with any new one, or rolls both back.
        Finish,
        /// Returns to its old version, with any new settings. A later apply can upgrade it.
        ReturnToOldVersion,
        /// Restarts what reads the changed files, and is rolled back if it then does not work.
        Reconfigure,
        /// Is upgraded, unless the plan has other changes for the nodes or the members.
        Upgrade,
        /// No change.
        Keep,
    }
}

/// A row of the table. An empty column matches any value.
type Row = (&'static [NodeState], &'static [NodeDemand], NodeChange);

/// The table. The first matching row wins.
const TABLE: [Row; 11] = [
    (&[Lost], &[Removal], NodeChange::Forget),
    (&[Lost], &[], NodeChange::Wait),
    (&[Returned], &[], NodeChange::CleanUp),
    (&[], &[Removal], NodeChange::Remove),
    (&[Empty], &[], NodeChange::SetUp),
    (&[Stopped], &[], NodeChange::LeaveStopped),
    (&[HalfChanged], &[], NodeChange::Finish),
    // Its files would otherwise be a mix that no kubeadm generates.
    (&[UpgradingComponents], &[Settings, OldVersion], NodeChange::ReturnToOldVersion),
    (&[], &[Renewal, Settings], NodeChange::Reconfigure),
    (&[], &[NewVersion], NodeChange::Upgrade),
    (&[], &[OldVersion, Unchanged], NodeChange::Keep),
];

/// Returns the index of the first matching row. A test checks that there always is one.
fn row(state: NodeState, demand: NodeDemand) -> Option<usize> {
    TABLE.iter().position(|(states, demands, _)| fits(states, &state) && fits(demands, &demand))
}

/// Returns the change of the node `name`.
pub(crate) fn decide(name: &str, state: NodeState, demand: NodeDemand) -> NodeChange {
    let Some(row) = row(state, demand) else { return NodeChange::Keep };
    let (_, _, change) = TABLE[row];
    tracing::trace!(target: "decision_table", "node row {:02}: {change:?} {name}", row + 1);
    change
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::tables::cell;

    #[test]
    fn every_combination_is_in_the_table() {
        let mut used = BTreeSet::new();
        for &state in NodeState::ALL {
            for &demand in NodeDemand::ALL {
                let row = row(state, demand);
                used.insert(row.unwrap_or_else(|| panic!("no row for {state:?} and {demand:?}")));
            }
        }
        assert_eq!(used.len(), TABLE.len(), "every row is reachable");
        let has_row = |change: &NodeChange| TABLE.iter().any(|(_, _, of_row)| of_row == change);
        assert!(NodeChange::ALL.iter().all(has_row), "each change is in the table");
    }

    #[test]
    fn documented_table_matches() {
        let row = |(states, demands, change): &Row| {
            let states = cell(states.iter().map(|state| state.words()).collect());
            let demands = cell(demands.iter().map(|demand| demand.words()).collect());
            format!("| {states} | {demands} | {} |\n", change.words())
        };
        let table: String = TABLE.iter().map(row).collect();
        let page = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/nodes.md"));
        assert!(page.contains(&table), "docs/reference/nodes.md should have these rows:\n{table}");
        for state in NodeState::ALL {
            assert!(page.contains(&format!("\n| {} | ", state.words())), "{state:?}");
        }
    }
}
