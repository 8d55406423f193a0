//! Reads a journal, and distinguishes a torn write from corruption.
//!
//! The header is synced before the journal is renamed into place, and each batch is synced before
//! the next starts. So a crash can affect only the last batch: it may be truncated, or some sectors
//! may read as zeros. Entries from that point on were never committed. A crash cannot produce a
//! complete line that is invalid or out of order, or a gap before a later batch.

use std::path::Path;

use serde::de::DeserializeOwned;

use super::StoreError;
use super::file_format::VERSION;
use super::journal::{Entry, Header, checksum};

/// The contents of a journal file.
#[derive(Debug)]
pub(super) struct Replay {
    /// The lineage of the state that the journal applies to.
    pub lineage: String,
    /// The serial of the state that the journal applies to.
    pub serial: u64,
    /// The ID of the run that wrote the journal.
    pub run: String,
    /// The entries in order.
    pub entries: Vec<Entry>,
}

/// The position of a line: the first line of its batch, and its own number.
#[derive(Clone, Copy)]
struct Position {
    first: u64,
    line: u64,
}

impl Position {
    fn may_follow(self, last: Option<Position>) -> bool {
        let Some(last) = last else { return (self.first, self.line) == (1, 1) };
        self.line == last.line + 1 && self.is_last_batch(last)
    }

    /// Returns true if this line is in the same batch as `before`, or in the next batch.
    fn is_last_batch(self, before: Position) -> bool {
        // The header is a batch of its own.
        self.first == before.line + 1 || self.first == before.first && self.first > 1
    }
}

/// One line of the file.
enum Line<'t> {
    /// The line is intact.
    Valid(Position, &'t str),
    /// The line is unterminated or contains zeros, as after a crash.
    Torn,
    /// The line is complete but fails its checksum.
    Corrupt,
}

impl<'t> Line<'t> {
    fn read(line: &'t [u8]) -> Line<'t> {
        match parse_line(line) {
            Some((position, json)) => Line::Valid(position, json),
            None if line.last() != Some(&b'\n') || line.contains(&0) => Line::Torn,
            None => Line::Corrupt,
        }
    }
}

fn parse_line(line: &[u8]) -> Option<(Position, &str)> {
    let text = std::str::from_utf8(line).ok()?.strip_suffix('\n')?;
    let (sum, rest) = text.split_once(' ')?;
    let (position, json) = rest.split_once(' ')?;
    let (first, number) = position.split_once('.')?;
    let position = Position { first: first.parse().ok()?, line: number.parse().ok()? };
    (sum == checksum(rest)).then_some((position, json))
}

/// Parses a journal. `path` is used in error messages.
///
/// # Errors
/// Fails if the journal is damaged, or if a newer version wrote it.
pub(super) fn replay(text: &[u8], path: &Path) -> Result<Replay, StoreError> {
    let lines: Vec<_> = text.split_inclusive(|byte| *byte == b'\n').map(Line::read).collect();
    let mut valid = Vec::new();
    let mut last = None;
    for line in &lines {
        let Line::Valid(position, json) = line else { break };
        if !position.may_follow(last) {
            break;
        }
        valid.push(*json);
        last = Some(*position);
    }
    let missing_header = || {
        let empty = "it is empty, which a crash cannot cause";
        let reason = if lines.is_empty() { empty } else { "line 1 is not a valid header" };
        damaged(path, 0, reason.to_owned())
    };
    let (first, records) = valid.split_first().ok_or_else(missing_header)?;
    let last = last.ok_or_else(missing_header)?;
    let Header { lineage, serial, run, .. } = header(first, path)?;
    check_torn_tail(&lines[valid.len()..], last)
        .map_err(|what| damaged(path, valid.len(), format!("line {} {what}", valid.len() + 1)))?;
    let entries = records.iter().zip(2..).map(|(json, number)| parse(json, number, path));
    Ok(Replay { lineage, serial, run, entries: entries.collect::<Result<_, _>>()? })
}

fn damaged(path: &Path, valid_lines: usize, reason: String) -> StoreError {
    StoreError::DamagedJournal { path: path.to_owned(), valid_lines, reason }
}

fn header(json: &str, path: &Path) -> Result<Header, StoreError> {
    #[derive(serde::Deserialize)]
    struct Head {
        version: u64,
    }
    // A newer version may use a different header format.
    match serde_json::from_str(json) {
        Ok(Head { version }) if version > VERSION => {
            Err(StoreError::Newer { path: path.to_owned(), version })
        }
        _ => parse(json, 1, path),
    }
}

fn parse<T: DeserializeOwned>(json: &str, number: usize, path: &Path) -> Result<T, StoreError> {
    serde_json::from_str(json)
        .map_err(|error| damaged(path, number - 1, format!("line {number}: {error}")))
}

/// Checks that the lines after the last valid one could be a torn final batch. Otherwise returns
/// what is wrong with the first of them.
fn check_torn_tail(rest: &[Line<'_>], last: Position) -> Result<(), &'static str> {
    let mut rest = rest.iter();
    match rest.next() {
        None => return Ok(()),
        Some(Line::Valid(..)) => return Err("is out of sequence"),
        Some(Line::Corrupt) => return Err("does not match its checksum"),
        Some(Line::Torn) => {}
    }
    let torn = rest.try_fold(last, |before, line| match line {
        Line::Torn => Some(before),
        Line::Valid(position, _) => {
            let same = before.line == last.line || position.first == before.first;
            (same && position.is_last_batch(last) && position.line > before.line)
                .then_some(*position)
        }
        Line::Corrupt => None,
    });
    match torn {
        Some(_) => Ok(()),
        None => Err("is incomplete, but later writes follow it"),
    }
}

#[cfg(test)]
mod tests;
