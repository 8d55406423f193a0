//! Compares the current values of two databases.
//!
//! Values are compared, and not revisions: a write may leave a value as it was, and two clusters
//! that were restored from one snapshot use the same revisions for different writes.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::num::NonZeroU64;

use super::Revision;
use super::group::{Group, Grouping};
use super::key::escaped;

/// What has happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Only the second database has it.
    Added,
    /// Its values differ.
    Changed,
    /// Only the first database has it.
    Deleted,
}

/// A key that differs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangedKey {
    /// The key, [`escaped`].
    pub key: Box<str>,
    /// What has happened to it.
    pub change: Change,
}

/// Numbers of keys that differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// See [`Change::Added`].
    pub added: u64,
    /// See [`Change::Changed`].
    pub changed: u64,
    /// See [`Change::Deleted`].
    pub deleted: u64,
}

impl Counts {
    /// Counts these keys.
    pub fn of<'k>(keys: impl IntoIterator<Item = &'k ChangedKey>) -> Counts {
        let mut counts = Counts::default();
        keys.into_iter().for_each(|key| counts.add(key.change));
        counts
    }

    fn add(&mut self, change: Change) {
        match change {
            Change::Added => self.added += 1,
            Change::Changed => self.changed += 1,
            Change::Deleted => self.deleted += 1,
        }
    }
}

/// How two databases differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// The keys that differ, in order, without the folded ones.
    pub groups: BTreeMap<Group, Vec<ChangedKey>>,
    /// Kubernetes events and leases, and keys that are attached to an etcd lease.
    pub folded: Counts,
    /// The Kubernetes namespaces that only the first database has, in order and [`escaped`].
    pub deleted_namespaces: Vec<String>,
}

impl Difference {
    /// Counts the keys that differ, without the folded ones.
    pub fn counts(&self) -> Counts {
        Counts::of(self.groups.values().flatten())
    }
}

/// The current state of a key in one database, in eight bytes: a hash of its value, whose lowest
/// bit says whether it has a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint(NonZeroU64);

impl Fingerprint {
    /// Returns `None` for a deletion.
    fn of(revision: Revision<'_>, hasher: &RandomState) -> Option<Fingerprint> {
        // Setting the second bit keeps the number from being 0.
        let hash = (hasher.hash_one(revision.value?) << 2) | 2;
        NonZeroU64::new(hash | u64::from(revision.has_lease)).map(Fingerprint)
    }

    fn has_lease(self) -> bool {
        self.0.get() & 1 == 1
    }
}

#[derive(Clone, Copy, Default)]
struct Sides {
    before: Option<Fingerprint>,
    after: Option<Fingerprint>,
}

impl Sides {
    fn change(self) -> Option<Change> {
        match (self.before, self.after) {
            (before, after) if before == after => None,
            (None, _) => Some(Change::Added),
            (_, None) => Some(Change::Deleted),
            _ => Some(Change::Changed),
        }
    }

    /// A key that gains or loses its lease is not transient on both sides, so it is listed.
    fn is_always_leased(self) -> bool {
        self.before.into_iter().chain(self.after).all(Fingerprint::has_lease)
    }
}

/// Collects a [`Difference`] from the revisions of two databases, each oldest first.
#[derive(Default)]
pub(super) struct Comparison {
    keys: HashMap<Box<[u8]>, Sides>,
    /// Its key is random, so nobody can prepare a value that hides a change.
    hasher: RandomState,
}

impl Comparison {
    pub fn add_before(&mut self, revision: Revision<'_>) {
        let fingerprint = Fingerprint::of(revision, &self.hasher);
        self.keys.entry(revision.key.into()).or_default().before = fingerprint;
    }

    pub fn add_after(&mut self, revision: Revision<'_>) {
        let fingerprint = Fingerprint::of(revision, &self.hasher);
        self.keys.entry(revision.key.into()).or_default().after = fingerprint;
    }

    pub fn finish(self) -> Difference {
        let grouping = Grouping::of(&self.keys);
        let mut difference = Difference::default();
        for (key, sides) in &self.keys {
            let Some(change) = sides.change() else { continue };
            let object = grouping.object(key);
            if sides.is_always_leased() || object.is_some_and(|object| object.is_transient()) {
                difference.folded.add(change);
                continue;
            }
            if let Some(object) = object
                && change == Change::Deleted
                && object.resource() == "namespaces"
            {
                difference.deleted_namespaces.push(escaped(object.name.as_bytes()));
            }
            let changed = ChangedKey { key: escaped(key).into(), change };
            difference.groups.entry(grouping.group(key)).or_default().push(changed);
        }
        difference.groups.values_mut().for_each(|keys| keys.sort_unstable());
        difference.deleted_namespaces.sort_unstable();
        difference
    }
}
