//! Reads the keys in a snapshot: what fills it, how it differs from another, and parts of its data.
//!
//! The file and its keys are untrusted. Each function makes one pass over the revisions, and none
//! but an export keeps a value. The fuzz target includes `key`, `group`, `usage` and `difference`
//! by their paths, so they import only from this module.

pub mod deleted;
pub mod difference;
pub mod group;
pub mod key;
pub mod namespace;
pub mod prefix;
pub mod usage;

use quorate_engine::diag::Diagnostic;

use self::difference::{Comparison, Difference};
use self::usage::{Tally, Usage};
use super::backup::snapshot_file::{OpenSnapshot, Revision};

/// Measures what fills a snapshot.
///
/// # Errors
/// Fails if the file is unreadable or corrupt.
pub fn usage_of(snapshot: &OpenSnapshot) -> Result<Usage, Diagnostic> {
    let mut tally = Tally::default();
    let used = snapshot.scan(|revision| tally.add(revision))?;
    Ok(tally.finish(snapshot.database_size(), used))
}

/// Compares the current values of two snapshots.
///
/// # Errors
/// Fails if a file is unreadable or corrupt.
pub fn compare(before: &OpenSnapshot, after: &OpenSnapshot) -> Result<Difference, Diagnostic> {
    let mut comparison = Comparison::default();
    before.scan(|revision| comparison.add_before(revision))?;
    after.scan(|revision| comparison.add_after(revision))?;
    Ok(comparison.finish())
}

#[cfg(test)]
mod tests;
