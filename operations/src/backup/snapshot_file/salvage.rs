//! Reads what is left of the history in a damaged database.
//!
//! A damaged page leaves a gap between the revisions of its neighbors. etcd never changes the entry
//! of a revision, so any other page in the file can fill that gap: a child of a damaged branch, or
//! a freed copy of a damaged leaf. A freed page may also have a value whose deletion has been
//! compacted, so a gap stays uncertain however much is found.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;

use super::bolt::{Buffers, Database, Page, ReadAt};
use super::mvcc::{self, Id, Revision};

const FIRST: Id = [0; _];
const LAST: Id = [u8::MAX; _];

/// Where the readable entries of a database are.
pub(super) struct Salvage {
    /// In the order of the history.
    runs: Vec<Run>,
    /// What is not readable.
    pub gaps: Vec<Gap>,
}

/// Consecutive entries in one page.
struct Run {
    offset: u64,
    ids: RangeInclusive<Id>,
}

/// A part of the history whose pages are damaged.
pub(super) struct Gap {
    /// The numbers of those pages. It is empty if the way to the first page is damaged.
    pub pages: Vec<u64>,
    /// The last entry before the gap.
    after: Id,
    /// The first entry behind it.
    before: Id,
    /// The number of its entries that other pages have.
    pub found: usize,
}

impl Gap {
    /// Returns the revisions on either side, unless the gap is at that end of the history.
    pub fn bounds(&self) -> [Option<u64>; 2] {
        [(self.after, FIRST), (self.before, LAST)]
            .map(|(id, end)| (id != end).then(|| mvcc::number_in(&id)))
    }
}

impl Salvage {
    /// Reads the whole bucket `key`, and the rest of the file if that has gaps.
    ///
    /// # Errors
    /// Fails only if the disk that has the file does.
    pub fn of(database: &Database<impl ReadAt>) -> io::Result<Salvage> {
        let mut salvage = Salvage { runs: Vec::new(), gaps: Vec::new() };
        match unless_damaged(database.bucket("key"))?.flatten() {
            Some(bucket) => salvage.walk(database, bucket.0)?,
            None => salvage.open_gap(),
        }
        if !salvage.gaps.is_empty() {
            salvage.fill_gaps(database)?;
        }
        Ok(salvage)
    }

    /// Returns the last revision, or `None` if nothing is readable.
    pub fn revision(&self) -> Option<u64> {
        Some(mvcc::number_in(self.runs.last()?.ids.end()))
    }

    /// Calls `visit` with each readable revision, oldest first.
    pub fn scan(
        &self,
        database: &Database<impl ReadAt>,
        mut visit: impl FnMut(Revision<'_>),
    ) -> io::Result<()> {
        let mut buffers = Buffers::default();
        for Run { offset, ids } in &self.runs {
            database.visit_page(*offset, &mut buffers, |id, record| {
                if let (id, Some(revision)) = mvcc::parse(id, record)?
                    && ids.contains(&id)
                {
                    visit(revision);
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn walk(&mut self, database: &Database<impl ReadAt>, root: u64) -> io::Result<()> {
        let mut pending = vec![root];
        let mut visited = BTreeSet::new();
        let mut unread = database.size;
        let mut buffers = Buffers::default();
        while let Some(offset) = pending.pop() {
            // Pages that repeat or overlap could otherwise keep this busy for ever.
            let may_read = visited.insert(offset) && unread > 0;
            let read = if may_read { read_ids(database, offset, &mut buffers)? } else { None };
            let Some((page, ids)) = read else {
                self.add_damaged_page(database.page_number(offset));
                continue;
            };
            unread = unread.saturating_sub(page.allocated);
            pending.extend(page.children.into_iter().rev());
            let Some((first, last)) = ids.first().zip(ids.last()) else { continue };
            // In another order, an old value would pass for the current one.
            if *first <= self.last_id() {
                self.add_damaged_page(database.page_number(offset));
                continue;
            }
            if let Some(gap) = self.gaps.last_mut().filter(|gap| gap.before == LAST) {
                gap.before = *first;
            }
            self.runs.push(Run { offset, ids: *first..=*last });
        }
        Ok(())
    }

    fn last_id(&self) -> Id {
        self.runs.last().map_or(FIRST, |run| *run.ids.end())
    }

    fn open_gap(&mut self) {
        self.gaps.push(Gap { pages: Vec::new(), after: self.last_id(), before: LAST, found: 0 });
    }

    fn add_damaged_page(&mut self, number: u64) {
        if self.gaps.last().is_none_or(|gap| gap.before != LAST) {
            self.open_gap();
        }
        if let Some(gap) = self.gaps.last_mut() {
            gap.pages.push(number);
        }
    }

    fn fill_gaps(&mut self, database: &Database<impl ReadAt>) -> io::Result<()> {
        let mut found: Vec<BTreeMap<Id, u64>> = self.gaps.iter().map(|_| BTreeMap::new()).collect();
        let mut buffers = Buffers::default();
        let mut offset = 0;
        while offset < database.size {
            let is_page = database.has_page_at(offset);
            let read = if is_page { read_ids(database, offset, &mut buffers)? } else { None };
            let Some((page, ids)) = read else {
                offset += database.page_len();
                continue;
            };
            for id in ids {
                let index = self.gaps.partition_point(|gap| gap.before <= id);
                if self.gaps.get(index).is_some_and(|gap| gap.after < id) {
                    found[index].entry(id).or_insert(offset);
                }
            }
            offset += page.allocated;
        }
        for (gap, entries) in self.gaps.iter_mut().zip(found) {
            gap.found = entries.len();
            let entries = Vec::from_iter(entries);
            for run in entries.chunk_by(|(_, page), (_, next_page)| page == next_page) {
                if let Some(((first, offset), (last, _))) = run.first().zip(run.last()) {
                    self.runs.push(Run { offset: *offset, ids: *first..=*last });
                }
            }
        }
        self.runs.sort_by_key(|run| *run.ids.start());
        Ok(())
    }
}

/// Reads a page, and the positions of its entries. Returns `None` unless all are valid revisions.
fn read_ids(
    database: &Database<impl ReadAt>,
    offset: u64,
    buffers: &mut Buffers,
) -> io::Result<Option<(Page, Vec<Id>)>> {
    let mut ids: Vec<Id> = Vec::new();
    let page = database.visit_page(offset, buffers, |id, record| {
        let (id, _) = mvcc::parse(id, record)?;
        if !mvcc::is_revision(&id) || ids.last().is_some_and(|previous| id <= *previous) {
            return Err(ErrorKind::InvalidData.into());
        }
        ids.push(id);
        Ok(())
    });
    Ok(unless_damaged(page)?.map(|page| (page, ids)))
}

fn unless_damaged<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_damage(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Tells damage in the file from a failure of the disk that has it.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
}
