//! Decides which copy replaces a lost state, and whether a person has to confirm that.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::provider::Registry;
use quorate_engine::state::{State, StoreError};
use quorate_engine::value::Value;
use quorate_providers::kubeadm;
use quorate_providers::tls::Certificate;

use super::format::{OpenError, StateCopy};
use super::search::Found;

/// What the copies amount to.
#[derive(Debug)]
pub enum Choice<'a> {
    /// This copy is the best one that the user can decrypt.
    Recover(Box<Chosen<'a>>),
    /// The best copy has no objects, so the cluster was destroyed or is no longer managed. An
    /// earlier copy would describe members that are gone.
    Emptied(&'a Found),
    /// The best copy is from a newer Quorate. An earlier one would lose what that has done.
    Newer(StoreError),
    /// There are copies, but the user can decrypt none.
    Sealed,
    /// There is no copy.
    Nothing,
}

/// A copy, decrypted.
#[derive(Debug)]
pub struct Chosen<'a> {
    /// The copy.
    pub found: &'a Found,
    /// Its state, with a serial that no verified copy of its lineage exceeds. Otherwise, the next
    /// recovery would undo this one.
    pub state: State,
    /// The reasons to ask first.
    pub doubts: Vec<Doubt>,
}

/// A reason why a copy may not be the state that was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// Anyone who knows a recipient's public key can make such a copy.
    Unverified,
    /// The hosts have belonged to several states, and serials do not compare across those.
    SeveralLineages,
    /// A verified copy of the lineage has a higher serial.
    NotHighest,
    /// A verified copy with a lower serial was made later, so an earlier state was put back and
    /// then used.
    Forked,
    /// See [`Found::is_of_other_hosts`].
    OtherHosts,
}

/// Sorts the copies, best first: verified ones, then the lineage that was used last, and then the
/// highest serial.
pub fn rank(found: &mut [Found]) {
    // The time of an unverified copy is only a claim, and must not promote a verified one.
    let group = |found: &Found| (found.is_verified, found.copy.name().lineage.clone());
    let mut last_used = BTreeMap::new();
    for found in &*found {
        let time = last_used.entry(group(found)).or_insert(i64::MIN);
        *time = found.copy.saved().max(*time);
    }
    found.sort_by_cached_key(|found| {
        let name = found.copy.name();
        let lineage = (last_used.get(&group(found)).copied(), name.lineage.clone());
        let is_of_these_hosts = !found.is_of_other_hosts;
        Reverse((found.is_verified, is_of_these_hosts, lineage, name.serial, found.copy.saved()))
    });
}

/// Chooses among [ranked](rank) copies. With `id`, only that copy counts.
pub fn choose<'a>(
    ranked: &'a [Found],
    id: Option<&str>,
    open: impl Fn(&StateCopy) -> Result<State, OpenError>,
) -> Choice<'a> {
    let mut choice = Choice::Nothing;
    for found in ranked.iter().filter(|found| id.is_none_or(|id| found.copy.id() == id)) {
        match open(&found.copy) {
            Ok(state) if state.objects.is_empty() => return Choice::Emptied(found),
            Ok(state) => return Choice::Recover(Box::new(Chosen::of(found, state, ranked))),
            Err(OpenError::Newer(error)) if found.is_verified => return Choice::Newer(error),
            Err(OpenError::Sealed) => choice = Choice::Sealed,
            Err(OpenError::Newer(_) | OpenError::Damaged) => {}
        }
    }
    choice
}

impl<'a> Chosen<'a> {
    fn of(found: &'a Found, mut state: State, all: &[Found]) -> Chosen<'a> {
        let name = found.copy.name();
        let mut doubts = Vec::new();
        if !found.is_verified {
            doubts.push(Doubt::Unverified);
        }
        let mut relevant = all.iter().filter(|other| !other.is_of_other_hosts);
        if relevant.any(|other| other.copy.name().lineage != name.lineage) {
            doubts.push(Doubt::SeveralLineages);
        }
        let is_sibling =
            |other: &&Found| other.is_verified && other.copy.name().lineage == name.lineage;
        let siblings: Vec<&StateCopy> =
            all.iter().filter(is_sibling).map(|other| &other.copy).collect();
        let highest = siblings.iter().map(|copy| copy.name().serial).max().unwrap_or_default();
        if highest > name.serial {
            doubts.push(Doubt::NotHighest);
            state.serial = highest.saturating_add(1);
        }
        let is_fork = |copy: &&StateCopy| {
            copy.name().serial < name.serial && copy.saved() > found.copy.saved()
        };
        if siblings.iter().any(is_fork) {
            doubts.push(Doubt::Forked);
        }
        if found.is_of_other_hosts {
            doubts.push(Doubt::OtherHosts);
        }
        Chosen { found, state, doubts }
    }
}

/// Returns the address and the SHA-256 fingerprint of each CA in a state. They are computed from
/// the certificates, because a forged state can claim any fingerprint.
pub fn ca_fingerprints(state: &State, registry: &Registry) -> BTreeSet<(String, String)> {
    let mut fingerprints = BTreeSet::new();
    for (addr, stored) in &state.objects {
        let attribute = match &*addr.block.kind {
            "pki_ca" => "certificate_pem",
            kubeadm::CLUSTER => "ca_certificate_pem",
            _ => continue,
        };
        let Some(object) = stored.value(addr, registry) else { continue };
        let Some(pem) = object.attr(attribute).and_then(Value::as_str) else { continue };
        for certificate in Certificate::bundle(pem).unwrap_or_default() {
            fingerprints.insert((addr.to_string(), certificate.fingerprint()));
        }
    }
    fingerprints
}
