//! Measures what fills a database.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::AddAssign;

use super::Revision;
use super::group::{Group, Grouping};
use super::key::escaped;

/// The length of the lists of the largest and the most rewritten keys.
const TOP_KEYS: usize = 10;

/// The amount of data under some keys. Bytes are those of keys and values, without etcd's overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of keys that exist.
    pub keys: u64,
    /// The size of their current revisions.
    pub live_bytes: u64,
    /// The number of revisions that a compaction would discard: earlier values, and deletions.
    pub old_revisions: u64,
    /// The size of those revisions.
    pub old_bytes: u64,
}

impl Totals {
    /// Returns the size of all revisions.
    pub fn bytes(&self) -> u64 {
        self.live_bytes + self.old_bytes
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Totals) {
        self.keys += other.keys;
        self.live_bytes += other.live_bytes;
        self.old_revisions += other.old_revisions;
        self.old_bytes += other.old_bytes;
    }
}

/// The data of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUsage {
    /// The key, [`escaped`].
    pub key: String,
    /// Its revisions.
    pub totals: Totals,
}

/// What takes the most space in a database. Each has another remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A defragmentation frees them.
    FreePages,
    /// A compaction discards them.
    OldRevisions,
    /// Only deleting them helps.
    LiveKeys,
}

/// What fills a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The size of the database in bytes.
    pub size: u64,
    /// The size of the pages without keys. Nearly all are free; a few have leases, users and so on.
    pub free_bytes: u64,
    /// The data of all keys.
    pub total: Totals,
    /// The data of each group.
    pub groups: BTreeMap<Group, Totals>,
    /// The keys with the largest current revisions, largest first.
    pub largest: Vec<KeyUsage>,
    /// The keys with the most old revisions, most first.
    pub most_rewritten: Vec<KeyUsage>,
}

impl Usage {
    /// Returns what takes the most space.
    pub fn cause(&self) -> Cause {
        // The overhead of small keys exceeds their size, so they count with their share of pages.
        let used = self.size.saturating_sub(self.free_bytes) as f64;
        let larger = self.total.live_bytes.max(self.total.old_bytes) as f64;
        if self.free_bytes as f64 > used * larger / self.total.bytes().max(1) as f64 {
            return Cause::FreePages;
        }
        if self.total.old_bytes > self.total.live_bytes {
            return Cause::OldRevisions;
        }
        Cause::LiveKeys
    }
}

/// The revisions of one key so far. It is half the size of [`Totals`], for millions of keys.
#[derive(Clone, Copy, Default)]
struct History {
    /// 0 if the key does not exist. etcd accepts no empty key, and bbolt no record over 2 GiB.
    live_bytes: u32,
    old_revisions: u32,
    old_bytes: u64,
}

impl History {
    fn add(&mut self, revision: Revision<'_>) {
        if self.live_bytes != 0 {
            self.add_old(self.live_bytes.into());
        }
        match revision.value {
            Some(value) => {
                let bytes = revision.key.len() + value.len();
                self.live_bytes = bytes.try_into().unwrap_or(u32::MAX);
            }
            None => {
                self.live_bytes = 0;
                self.add_old(revision.key.len() as u64);
            }
        }
    }

    fn add_old(&mut self, bytes: u64) {
        self.old_revisions = self.old_revisions.saturating_add(1);
        self.old_bytes += bytes;
    }

    fn totals(&self) -> Totals {
        Totals {
            keys: u64::from(self.live_bytes != 0),
            live_bytes: self.live_bytes.into(),
            old_revisions: self.old_revisions.into(),
            old_bytes: self.old_bytes,
        }
    }
}

/// Collects a [`Usage`] from revisions.
#[derive(Default)]
pub(super) struct Tally {
    keys: HashMap<Box<[u8]>, History>,
}

impl Tally {
    /// Adds the next revision. They must come oldest first.
    pub fn add(&mut self, revision: Revision<'_>) {
        self.keys.entry(revision.key.into()).or_default().add(revision);
    }

    /// `size` is that of the database, and `used` that of the pages with revisions, in bytes.
    pub fn finish(self, size: u64, used: u64) -> Usage {
        let grouping = Grouping::of(&self.keys);
        let mut total = Totals::default();
        let mut groups: BTreeMap<Group, Totals> = BTreeMap::new();
        for (key, history) in &self.keys {
            total += history.totals();
            *groups.entry(grouping.group(key)).or_default() += history.totals();
        }
        Usage {
            size,
            free_bytes: size.saturating_sub(used),
            total,
            groups,
            largest: self.top(|history| history.live_bytes),
            most_rewritten: self.top(|history| history.old_revisions),
        }
    }

    /// Returns the keys with the highest measure above 0. Ties are in the order of the keys.
    fn top(&self, measure: impl Fn(&History) -> u32) -> Vec<KeyUsage> {
        let mut top = BTreeMap::new();
        for (key, history) in self.keys.iter().filter(|(_, history)| measure(history) > 0) {
            let rank = (Reverse(measure(history)), key);
            let is_outranked = top.last_key_value().is_some_and(|(last, _)| *last < rank);
            if top.len() == TOP_KEYS && is_outranked {
                continue;
            }
            top.insert(rank, history.totals());
            if top.len() > TOP_KEYS {
                top.pop_last();
            }
        }
        top.into_iter().map(|((_, key), totals)| KeyUsage { key: escaped(key), totals }).collect()
    }
}
