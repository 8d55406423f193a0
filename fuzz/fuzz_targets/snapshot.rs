//! Fuzzes the reader of snapshots, and what `snapshot show` and `diff` compute from its keys.
//!
//! A panic, timeout or out-of-memory condition is a bug. So is a file that yields more data than it
//! has, a name that is unsafe to print, and a disagreement between the two commands.
//!
//! The modules are included by their paths, because building their crate would take many minutes.

#![no_main]
#![allow(dead_code)]

#[path = "../../operations/src/backup/snapshot_file/bolt.rs"]
mod bolt;
#[path = "../../operations/src/contents/difference.rs"]
mod difference;
#[path = "../../operations/src/contents/group.rs"]
mod group;
#[path = "../../operations/src/contents/key.rs"]
mod key;
#[path = "../../operations/src/backup/snapshot_file/mvcc.rs"]
mod mvcc;
#[path = "../../operations/src/contents/usage.rs"]
mod usage;

use std::io::{self, Read as _};

use libfuzzer_sys::fuzz_target;

use crate::bolt::{Database, ReadAt};
use crate::difference::Comparison;
use crate::mvcc::Revision;
use crate::usage::Tally;

impl ReadAt for &[u8] {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.get(offset as usize..).unwrap_or_default().read_exact(buffer)
    }
}

fuzz_target!(|file: &[u8]| {
    let size = file.len() as u64;
    let Ok(Some(database)) = Database::open(file) else { return };
    // Quorate rejects a truncated file before it reads the keys.
    if database.size > size {
        return;
    }
    let mut tally = Tally::default();
    let mut with_nothing = Comparison::default();
    let mut with_itself = Comparison::default();
    let scanned = mvcc::scan(&database, |revision| {
        tally.add(revision);
        with_nothing.add_after(revision);
        with_itself.add_before(revision);
        with_itself.add_after(revision);
    });
    let Ok(used) = scanned else { return };

    let usage = tally.finish(size, used);
    assert!(usage.total.bytes() <= size, "{:?}", usage.total);
    let added = with_nothing.finish();
    assert_eq!(added.counts().added + added.folded.added, usage.total.keys);
    for changed in added.groups.values().flatten() {
        assert!(changed.key.bytes().all(|byte| byte.is_ascii_graphic()), "{changed:?}");
    }
    assert_eq!(with_itself.finish(), Default::default());
});
