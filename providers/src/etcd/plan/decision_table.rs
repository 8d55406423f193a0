//! Decision table: cluster status, host state and configuration diff -> action for a member.
//!
//! [`Facts::case`] selects the case, and [`crate::etcd::plan`] has one function per case. The same
//! table appears in `docs/reference/members.md`. Tests check that the two match, and that every
//! combination of facts has a row. A growing list of conditions in its place could not be reviewed.

use self::ClusterFact::*;
use self::ConfigFact::{Address, Changed, Location, Same};
use self::HostFact::{Files, Lost, Nothing};
use crate::tables::{fits, in_words};

in_words! {
    /// The status of the cluster, as reported by its members and their hosts.
    pub(crate) enum ClusterFact {
        /// is being restored from a snapshot
        ///
        /// `quorate restore` sets this regardless of the previous status.
        Restoring,
        /// is not bootstrapped
        ///
        /// Every host was queried, and none has member data.
        NotBootstrapped,
        /// is waiting for its initial members
        ///
        /// Some members are running. The cluster never had quorum, so it holds no writes.
        Bootstrapping,
        /// never finished bootstrapping
        ///
        /// No member is reachable, and too few were ever created to form a quorum.
        Incomplete,
        /// has quorum
        ///
        /// The member is a voter, or a permanent learner that has joined.
        Voter,
        /// has lost quorum
        ///
        /// The member is a voter, or a permanent learner that has joined.
        NoQuorum,
        /// lists the member as a learner that has yet to join or be promoted
        Learner,
        /// does not list the member
        Removed,
        /// needs the member for quorum
        ///
        /// The member was added as a voter but never ran, and no member responds without it.
        Awaiting,
        /// is unreachable
        ///
        /// Member data exists on the hosts.
        Unreachable,
        /// has only expired CAs
        ///
        /// The members are running but reject all new connections, from clients or from peers.
        Expired,
        /// has an unknown status
        ///
        /// Hosts are unreachable, or members return no member list or conflicting ones.
        Unknown,
    }
}

in_words! {
    /// The state of the member's host.
    pub(crate) enum HostFact {
        /// nothing (new member)
        Nothing,
        /// files, no data
        Files,
        /// files and data
        Data,
        /// data lost
        ///
        /// The cluster expects data that is gone, or expects a member with different data.
        Lost,
    }
}

in_words! {
    /// How the member's configuration differs from what is on its host.
    pub(crate) enum ConfigFact {
        /// unchanged
        Same,
        /// changed settings
        Changed,
        /// new address
        Address,
        /// new host or data directory
        Location,
    }
}

in_words! {
    /// The action taken for the member.
    pub(crate) enum Case {
        /// One member starts alone with the restored data. The others join in the next plan.
        Restore,
        /// Bootstraps the cluster with the other new members.
        Bootstrap,
        /// Error: a cluster may already exist, so a second one is not bootstrapped.
        RefuseBootstrap,
        /// Joins as a learner once all others are healthy. A voter is promoted when caught up.
        Join,
        /// Starts as the member that is already in the member list.
        StartAsListed,
        /// Is removed, then created in the new location as a new member.
        Relocate,
        /// Its files are corrected, and it bootstraps the cluster with the other new members.
        Start,
        /// Is recreated and bootstraps the cluster, which cannot hold any writes yet.
        Rebootstrap,
        /// Is recreated and joins the cluster.
        RecreateAndJoin,
        /// Error: without its data, it would bootstrap a separate cluster.
        RefuseRebootstrap,
        /// Starts. A voter is promoted when caught up.
        ResumeJoin,
        /// Is removed from the member list and joins as a new member.
        Rejoin,
        /// No change, except that file modes are repaired.
        Keep,
        /// Restarts once the cluster has quorum without it.
        Restart,
        /// Error: its peer URL cannot be updated, so the other members would not find it.
        RefuseAddress,
        /// Error: it is not changed until the cluster status is known.
        RefuseChange,
        /// Starts with its new settings immediately, since there is no quorum to protect.
        StartAlone,
    }
}

impl Case {
    /// Returns true if the member keeps its identity, which limits what can change.
    pub fn keeps_the_member(self) -> bool {
        use Case::*;
        let is_new = matches!(self, Restore | Bootstrap | RefuseBootstrap | StartAsListed | Join);
        !is_new && !matches!(self, Relocate | Rebootstrap | RecreateAndJoin | Start)
    }
}

/// The inputs of the decision table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    pub cluster: ClusterFact,
    pub host: HostFact,
    pub config: ConfigFact,
}

/// A row of the table. An empty column matches any value.
type Row = (&'static [ClusterFact], &'static [HostFact], &'static [ConfigFact], Case);

/// The table. The first matching row wins.
const TABLE: [Row; 19] = [
    (&[Restoring], &[], &[], Case::Restore),
    (&[NotBootstrapped, Bootstrapping, Incomplete], &[Nothing], &[], Case::Bootstrap),
    (&[Unreachable, Expired, Unknown], &[Nothing], &[], Case::RefuseBootstrap),
    (&[Awaiting], &[Nothing], &[], Case::StartAsListed),
    (&[], &[Nothing], &[], Case::Join),
    (&[], &[], &[Location], Case::Relocate),
    (&[NotBootstrapped], &[], &[], Case::Start),
    (&[Bootstrapping], &[Files], &[], Case::Start),
    (&[Bootstrapping], &[], &[Changed, Address], Case::Rebootstrap),
    (&[Removed], &[], &[], Case::RecreateAndJoin),
    (&[Voter, Learner], &[Lost], &[], Case::Rejoin),
    (&[Learner], &[], &[Address], Case::Rejoin),
    (&[NoQuorum], &[Lost], &[Changed, Address], Case::RefuseRebootstrap),
    (&[Learner], &[], &[], Case::ResumeJoin),
    (&[], &[], &[Same], Case::Keep),
    (&[Voter, NoQuorum, Awaiting], &[], &[], Case::Restart),
    (&[Unreachable, Incomplete], &[], &[Address], Case::RefuseAddress),
    (&[Unknown], &[], &[], Case::RefuseChange),
    (&[Unreachable, Incomplete, Expired], &[], &[], Case::StartAlone),
];

impl Facts {
    /// Returns the index of the first matching row. A test checks that there always is one.
    fn row(self) -> Option<usize> {
        TABLE.iter().position(|(clusters, hosts, configs, _)| {
            fits(clusters, &self.cluster) && fits(hosts, &self.host) && fits(configs, &self.config)
        })
    }

    /// Returns the case.
    pub fn case(self) -> Case {
        let Some(row) = self.row() else { return Case::RefuseChange };
        let (_, _, _, case) = TABLE[row];
        tracing::trace!(target: "decision_table", "member row {:02}: {:?}", row + 1, case);
        case
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::tables::cell;

    #[test]
    fn every_combination_of_facts_is_in_the_table() {
        let on_host =
            |host: &HostFact| ConfigFact::ALL.iter().map(|config| (*host, *config)).collect();
        let rest: Vec<Vec<(HostFact, ConfigFact)>> = HostFact::ALL.iter().map(on_host).collect();
        let mut used = BTreeSet::new();
        for &cluster in ClusterFact::ALL {
            for &(host, config) in rest.iter().flatten() {
                let facts = Facts { cluster, host, config };
                used.insert(facts.row().unwrap_or_else(|| panic!("no row for {facts:?}")));
            }
        }
        assert_eq!(used.len(), TABLE.len(), "every row is reachable");
        let has_row = |case: &Case| TABLE.iter().any(|(_, _, _, action)| action == case);
        assert!(Case::ALL.iter().all(has_row), "each case is in the table");
    }

    #[test]
    fn documented_table_matches() {
        let row = |(clusters, hosts, configs, case): &Row| {
            let cluster = cell(clusters.iter().map(|cluster| cluster.words()).collect());
            let host = cell(hosts.iter().map(|host| host.words()).collect());
            let config = cell(configs.iter().map(|config| config.words()).collect());
            format!("| {cluster} | {host} | {config} | {} |\n", case.words())
        };
        let table: String = TABLE.iter().map(row).collect();
        let page = include_str!("../../../../docs/reference/members.md");
        assert!(
            page.contains(&table),
            "docs/reference/members.md should have these rows:\n{table}"
        );
    }
}
