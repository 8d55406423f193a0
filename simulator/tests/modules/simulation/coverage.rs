//! Counts how often the simulator reaches each row of the decision tables, each refusal, and
//! each situation that the default seeds must cover.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Mutex;

use super::desired::Desired;
use super::optional_inputs::Restriction;
use crate::decisions::{Decisions, member_rows};

static COUNTS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// The code whose errors are about a running cluster, relative to this crate.
const SOURCES: [&str; 5] = [
    "../providers/src/etcd/plan",
    "../operations/src/restore",
    "../providers/src/etcd/safety",
    "../engine/src/apply/revalidate.rs",
    "../engine/src/plan/planner/members.rs",
];

pub(super) fn count(what: String) {
    *COUNTS.lock().unwrap().entry(what).or_default() += 1;
}

/// Something that users do or meet. A change of the configuration counts once it is fully applied.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Situation {
    SnapshotsSet,
    SnapshotsChanged,
    SnapshotsUnset,
    ClientsSet,
    ClientsChanged,
    ClientsUnset,
    MembersChangedBehindFirewall,
    PeersRestricted,
    PeersUnrestricted,
    CertificatesRevoked,
    RevocationInUseRefused,
    AdoptedClusterChanged,
    NameOfLostHostReused,
    RenamedAsAdvised,
    HandMadeMemberRuns,
    HandMadeMemberIsStopped,
    PlannedOffline,
}

impl Situation {
    const ALL: [Situation; 17] = [
        Situation::SnapshotsSet,
        Situation::SnapshotsChanged,
        Situation::SnapshotsUnset,
        Situation::ClientsSet,
        Situation::ClientsChanged,
        Situation::ClientsUnset,
        Situation::MembersChangedBehindFirewall,
        Situation::PeersRestricted,
        Situation::PeersUnrestricted,
        Situation::CertificatesRevoked,
        Situation::RevocationInUseRefused,
        Situation::AdoptedClusterChanged,
        Situation::NameOfLostHostReused,
        Situation::RenamedAsAdvised,
        Situation::HandMadeMemberRuns,
        Situation::HandMadeMemberIsStopped,
        Situation::PlannedOffline,
    ];

    /// Returns the situations in the change from one applied configuration to the next.
    pub fn of_change(old: &Desired, new: &Desired) -> Vec<Situation> {
        let mut found = Vec::new();
        match (old.optional.snapshots, new.optional.snapshots) {
            (None, Some(_)) => found.push(Situation::SnapshotsSet),
            (Some(_), None) => found.push(Situation::SnapshotsUnset),
            (old_job, new_job) if old_job != new_job => found.push(Situation::SnapshotsChanged),
            _ => {}
        }
        match (old.optional.clients, new.optional.clients) {
            (None, Some(_)) => found.push(Situation::ClientsSet),
            (Some(_), None) => found.push(Situation::ClientsUnset),
            (old_list, new_list) if old_list != new_list => found.push(Situation::ClientsChanged),
            _ => {}
        }
        let has_firewall = old.optional.clients.is_some() && new.optional.clients.is_some();
        if has_firewall && old.members != new.members {
            found.push(Situation::MembersChangedBehindFirewall);
        }
        match (old.optional.restrict_peers, new.optional.restrict_peers) {
            (Restriction::Off, Restriction::On) => found.push(Situation::PeersRestricted),
            (Restriction::On, Restriction::Off) => found.push(Situation::PeersUnrestricted),
            _ => {}
        }
        if !new.optional.revoked_serials.is_subset(&old.optional.revoked_serials) {
            found.push(Situation::CertificatesRevoked);
        }
        let is_adopted = old.ca_key.is_some();
        if is_adopted && old.members != new.members {
            found.push(Situation::AdoptedClusterChanged);
        }
        let has_moved = |(name, (host, _)): (&String, &(usize, String))| {
            old.members.get(name).is_some_and(|(old_host, _)| old_host != host)
        };
        if new.members.iter().any(has_moved) {
            found.push(Situation::NameOfLostHostReused);
        }
        found
    }

    fn label(self) -> String {
        format!("situation: {self:?}")
    }
}

/// Counts the situations of a random run. Those of scenarios do not count.
pub(super) fn count_situations(seed: u64, situations: &[Situation]) {
    if std::env::var_os("QUORATE_COVERAGE").is_some() {
        println!("seed {seed} reached {situations:?}");
    }
    situations.iter().for_each(|situation| count(situation.label()));
}

/// Returns the situations that no random run has reached.
pub(super) fn missed_situations() -> Vec<Situation> {
    let counts = COUNTS.lock().unwrap();
    Situation::ALL
        .into_iter()
        .filter(|situation| !counts.contains_key(&situation.label()))
        .collect()
}

pub(super) fn count_decisions() {
    tracing::subscriber::set_global_default(Decisions(count)).unwrap();
}

/// Returns the summaries of the errors that a source file or directory creates.
fn summaries(path: &Path) -> Vec<String> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flat_map(|entry| summaries(&entry.unwrap().path())).collect();
    }
    let text = std::fs::read_to_string(path).unwrap();
    let calls = ["::error(", "::external(", "::bug(", "refusal(", "refused("].into_iter();
    let arguments = calls.flat_map(|call| text.split(call).skip(1));
    let literals =
        arguments.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split_once('"'));
    literals.map(|(summary, _)| summary.to_owned()).filter(|text| text.len() < 70).collect()
}

/// Returns the counts, including the rows, errors and situations that were never reached.
pub(super) fn report() -> String {
    let (mut counts, root) =
        (COUNTS.lock().unwrap().clone(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let errors: BTreeSet<_> = SOURCES.iter().flat_map(|path| summaries(&root.join(path))).collect();
    let errors = errors.into_iter().map(|summary| format!("error: {summary}"));
    for what in errors.chain(member_rows()).chain(Situation::ALL.map(Situation::label)) {
        if !counts.keys().any(|counted| counted.starts_with(&what)) {
            counts.insert(what, 0);
        }
    }
    counts.iter().map(|(what, count)| format!("{count:8} {what}\n")).collect()
}
