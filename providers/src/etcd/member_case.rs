//! Which case a member is in: the table that decides over a cluster in use.
//!
//! Three facts decide: how the cluster is, what the member's host has, and what the configuration
//! says. [`Facts::case`] names the case, and [`super::member_plan`] has one function for each.
//! People read the same table in `docs/reference/members.md`; a test holds the two against each
//! other, for all combinations of facts.

/// Declares an enum whose cases people read by the first line of their description.
macro_rules! in_words {
    ($(#[doc = $about:literal])+ $name:ident {
        $(#[doc = $words:literal] $(#[doc = $more:literal])* $case:ident,)+
    }) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum $name { $(#[doc = $words] $(#[doc = $more])* $case,)+ }

        #[cfg(test)]
        impl $name {
            const ALL: &[$name] = &[$($name::$case),+];

            fn words(self) -> &'static str {
                match self { $($name::$case => $words.trim_ascii()),+ }
            }
        }
    };
}

in_words! {
    /// The cluster, as its members and their hosts say.
    Cluster {
        /// was not asked
        ///
        /// A first plan only finds out whether that is necessary. Nobody sees it.
        Unasked,
        /// begins again from a snapshot
        ///
        /// `quorate restore` asks for it, whatever the cluster was before.
        Restored,
        /// is not founded
        ///
        /// Every host was asked, and none has data of a member.
        Unfounded,
        /// waits for its founders
        ///
        /// Some are there. It never had a quorum, so nobody can have written to it.
        Gathering,
        /// was never wholly founded
        ///
        /// Nobody answers, and those that were ever made are no quorum.
        Incomplete,
        /// has a quorum
        ///
        /// The member has a vote.
        Voter,
        /// has lost its quorum
        ///
        /// The member has a vote.
        Stuck,
        /// has given the member no vote yet
        Learner,
        /// does not list the member
        Removed,
        /// waits for the member
        ///
        /// Somebody gave it a vote before it ever ran, and nobody answers without it.
        Awaiting,
        /// does not answer
        ///
        /// There are data of members.
        Silent,
        /// has no valid CA any more
        ///
        /// It runs, and lets nobody in any more.
        Expired,
        /// is unclear
        ///
        /// Hosts were not reached, or members do not say who they are, or contradict each other.
        Unclear,
    }
}

in_words! {
    /// The host of the member.
    Host {
        /// nothing, it is new
        Nothing,
        /// a folder stands for the host
        Folder,
        /// files, no data
        Files,
        /// files and data
        Data,
        /// its data are gone
        ///
        /// The others still count on them, or wait for a member with others.
        Lost,
    }
}

in_words! {
    /// The configuration of the member, beside what its host has.
    Config {
        /// what there is
        Same,
        /// other settings
        Changed,
        /// another address
        Address,
        /// another host or data folder
        Place,
    }
}

in_words! {
    /// The step that is taken for the member.
    Case {
        /// It begins with the data of the snapshot, as all others do. Its own are set aside.
        Restore,
        /// It founds the cluster, together with all that are new.
        Found,
        /// Refused: no second cluster is founded beside one that may be there.
        RefuseToFound,
        /// It joins when all others are healthy, and gets a vote when it has caught up.
        Join,
        /// It starts as the member that the others list.
        StartAsListed,
        /// It leaves, and is made there as a new member.
        Move,
        /// Its files are written.
        Write,
        /// Its files are put right, and it founds the cluster, together with all that are new.
        Start,
        /// It is made anew and founds the cluster: nobody can have written to it.
        FoundAgain,
        /// It is made anew and joins.
        JoinAnew,
        /// Refused: without its data it would found another cluster.
        RefuseToFoundAgain,
        /// It gets its vote when it has caught up.
        JoinOn,
        /// The others remove it, and it joins as a new member.
        JoinAgain,
        /// Nothing. At most a file gets its mode back.
        Rest,
        /// It restarts when the others are a quorum without it.
        Restart,
        /// Refused: the others cannot be told, and would not find it.
        RefuseAddress,
        /// Refused: it is left alone until that is clear.
        RefuseToTouch,
        /// It starts with its new settings at once: there is no quorum to protect.
        StartAlone,
    }
}

impl Case {
    /// True if the member stays what it is, so that not everything about it can change.
    pub fn keeps_the_member(self) -> bool {
        use Case::*;
        let is_new = matches!(self, Restore | Found | RefuseToFound | StartAsListed | Join);
        !is_new && !matches!(self, Move | FoundAgain | JoinAnew | Start)
    }
}

/// The facts that decide about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Facts {
    pub cluster: Cluster,
    pub host: Host,
    pub config: Config,
}

impl Facts {
    /// Returns the case. The first row that fits counts.
    pub fn case(self) -> Case {
        use Cluster::*;
        use Config::{Address, Changed, Place, Same};
        use Host::{Files, Folder, Lost, Nothing};
        match (self.cluster, self.host, self.config) {
            (Restored, _, _) => Case::Restore,
            // A new member.
            (Unasked | Unfounded | Gathering | Incomplete, Nothing, _) => Case::Found,
            (Silent | Expired | Unclear, Nothing, _) => Case::RefuseToFound,
            (Awaiting, Nothing, _) => Case::StartAsListed,
            (Voter | Stuck | Learner | Removed, Nothing, _) => Case::Join,
            // A member that is made anew, or has yet to begin.
            (_, _, Place) => Case::Move,
            (_, Folder, Same) => Case::Rest,
            (_, Folder, _) => Case::Write,
            (Unfounded, _, _) | (Gathering, Files, _) => Case::Start,
            (Gathering, _, Changed | Address) => Case::FoundAgain,
            (Removed, _, _) => Case::JoinAnew,
            (Voter | Learner, Lost, _) | (Learner, _, Address) => Case::JoinAgain,
            (Stuck, Lost, Changed | Address) => Case::RefuseToFoundAgain,
            (Learner, _, _) => Case::JoinOn,
            // A member that goes on as it is.
            (_, _, Same) => Case::Rest,
            (Voter | Stuck | Awaiting, _, _) => Case::Restart,
            (Silent | Incomplete, _, Address) => Case::RefuseAddress,
            (Unclear, _, _) => Case::RefuseToTouch,
            (Unasked | Silent | Incomplete | Expired, _, _) => Case::StartAlone,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Cluster::*;
    use super::Config::{Address, Changed, Place, Same};
    use super::Host::{Files, Folder, Lost, Nothing};
    use super::*;

    /// A row of the table. No fact in a column stands for all of them.
    type Row = (&'static [Cluster], &'static [Host], &'static [Config], Case);

    /// The table, read from the top: the first row that fits counts.
    const TABLE: [Row; 21] = [
        (&[Restored], &[], &[], Case::Restore),
        (&[Unasked, Unfounded, Gathering, Incomplete], &[Nothing], &[], Case::Found),
        (&[Silent, Expired, Unclear], &[Nothing], &[], Case::RefuseToFound),
        (&[Awaiting], &[Nothing], &[], Case::StartAsListed),
        (&[], &[Nothing], &[], Case::Join),
        (&[], &[], &[Place], Case::Move),
        (&[], &[Folder], &[Same], Case::Rest),
        (&[], &[Folder], &[], Case::Write),
        (&[Unfounded], &[], &[], Case::Start),
        (&[Gathering], &[Files], &[], Case::Start),
        (&[Gathering], &[], &[Changed, Address], Case::FoundAgain),
        (&[Removed], &[], &[], Case::JoinAnew),
        (&[Voter, Learner], &[Lost], &[], Case::JoinAgain),
        (&[Learner], &[], &[Address], Case::JoinAgain),
        (&[Stuck], &[Lost], &[Changed, Address], Case::RefuseToFoundAgain),
        (&[Learner], &[], &[], Case::JoinOn),
        (&[], &[], &[Same], Case::Rest),
        (&[Voter, Stuck, Awaiting], &[], &[], Case::Restart),
        (&[Silent, Incomplete], &[], &[Address], Case::RefuseAddress),
        (&[Unclear], &[], &[], Case::RefuseToTouch),
        (&[Unasked, Silent, Incomplete, Expired], &[], &[], Case::StartAlone),
    ];

    fn fits<T: PartialEq>(column: &[T], fact: &T) -> bool {
        column.is_empty() || column.contains(fact)
    }

    #[test]
    fn every_combination_of_facts_is_in_the_table() {
        let on_host = |host: &Host| Config::ALL.iter().map(|config| (*host, *config)).collect();
        let rest: Vec<Vec<(Host, Config)>> = Host::ALL.iter().map(on_host).collect();
        let mut used = BTreeSet::new();
        for &cluster in Cluster::ALL {
            for &(host, config) in rest.iter().flatten() {
                let facts = Facts { cluster, host, config };
                let row = TABLE.iter().position(|(clusters, hosts, configs, _)| {
                    fits(clusters, &cluster) && fits(hosts, &host) && fits(configs, &config)
                });
                assert_eq!(row.map(|row| TABLE[row].3), Some(facts.case()), "{facts:?}");
                used.extend(row);
            }
        }
        assert_eq!(used.len(), TABLE.len(), "each row is of use");
        let has_row = |case: &Case| TABLE.iter().any(|row| row.3 == *case);
        assert!(Case::ALL.iter().all(has_row), "each case is in the table");
    }

    #[test]
    fn people_read_the_same_table() {
        let cell = |words: Vec<&str>| match words.is_empty() {
            true => "any".to_owned(),
            false => words.join(", or "),
        };
        let row = |(clusters, hosts, configs, case): &Row| {
            // Nobody sees a plan for which nobody was asked.
            let clusters = clusters.iter().filter(|cluster| **cluster != Unasked);
            let cluster = cell(clusters.map(|cluster| cluster.words()).collect());
            let host = cell(hosts.iter().map(|host| host.words()).collect());
            let config = cell(configs.iter().map(|config| config.words()).collect());
            format!("| {cluster} | {host} | {config} | {} |\n", case.words())
        };
        let table: String = TABLE.iter().map(row).collect();
        let page = include_str!("../../../docs/reference/members.md");
        assert!(
            page.contains(&table),
            "docs/reference/members.md should have these rows:\n{table}"
        );
    }
}
