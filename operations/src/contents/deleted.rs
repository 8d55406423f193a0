//! Finds deleted keys whose values a database still has. etcd keeps them until a compaction.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use quorate_engine::advice::{Help, help};

use super::Revision;

/// An earlier revision at which deleted keys existed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recoverable {
    /// The revision.
    pub revision: u64,
    /// The number of deleted keys that it has.
    pub keys: usize,
}

impl Recoverable {
    /// Says how to export that revision, and what the export then lacks.
    pub fn advice(self) -> Help {
        let revision = self.revision;
        help!(
            "Run the command again with -revision={revision}. That export lacks the later writes, \
             and what was deleted earlier."
        )
    }
}

/// Collects the lifetimes of keys from their revisions, oldest first.
#[derive(Default)]
pub(super) struct Deletions {
    /// The first known revision of each key that exists.
    existing: HashMap<Vec<u8>, u64>,
    /// The revisions at which each deleted key existed.
    deleted: HashMap<Vec<u8>, Range<u64>>,
}

impl Deletions {
    pub fn add(&mut self, Revision { number, key, value, has_lease }: Revision<'_>) {
        if value.is_none() {
            if let Some(created) = self.existing.remove(key) {
                self.deleted.insert(key.to_vec(), created..number);
            }
            return;
        }
        self.deleted.remove(key);
        // It is meant to expire, and no export has it.
        if has_lease {
            self.existing.remove(key);
            return;
        }
        self.existing.entry(key.to_vec()).or_insert(number);
    }

    /// Returns the last of the revisions that have the most of the deleted keys. They may have been
    /// deleted one at a time, and long after others.
    pub fn finish(self) -> Option<Recoverable> {
        let mut changes: BTreeMap<u64, isize> = BTreeMap::new();
        for lifetime in self.deleted.into_values() {
            *changes.entry(lifetime.start).or_default() += 1;
            *changes.entry(lifetime.end).or_default() -= 1;
        }
        let mut candidates = Vec::new();
        let mut keys: usize = 0;
        for (number, change) in changes {
            if keys > 0 {
                candidates.push(Recoverable { revision: number.saturating_sub(1), keys });
            }
            keys = keys.saturating_add_signed(change);
        }
        candidates.into_iter().max_by_key(|candidate| candidate.keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a revision, from 1 on: `+a` writes a key, `~a` with a lease, `-a` deletes it.
    fn recoverable(history: &str) -> Option<(u64, usize)> {
        let mut deletions = Deletions::default();
        for (number, word) in (1..).zip(history.split(' ')) {
            let (action, key) = word.split_at(1);
            let value = (action != "-").then_some(&b"value"[..]);
            let has_lease = action == "~";
            deletions.add(Revision { number, key: key.as_bytes(), value, has_lease });
        }
        deletions.finish().map(|found| (found.revision, found.keys))
    }

    #[test]
    fn revision_has_the_most_deleted_keys_with_their_last_values() {
        for (history, expected) in [
            ("+a +b", None),
            ("+a +b +a -a -b", Some((3, 2))),
            ("+old -old +a +b -a -b +new", Some((4, 2))),
            ("+a -a +b -b", Some((3, 1))),
            ("+a -a +a", None),
            ("~lock -lock", None),
            // A compaction has discarded the value.
            ("-a", None),
        ] {
            assert_eq!(recoverable(history), expected, "{history}");
        }
    }
}
