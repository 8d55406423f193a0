//! Draws how two databases differ.

use std::io;

use quorate_engine::advice::{Quorate, help};
use quorate_operations::backup::snapshot_file::OpenSnapshot;
use quorate_operations::contents::difference::{Change, ChangedKey, Counts, Difference};

use super::page::{Page, Tone};
use super::usage::{describe, group_name};
use crate::review::Field;
use crate::wording::invocation::Invocation;
use crate::wording::text::some_of;

/// Writes every key that differs, under the name of its group. Keys are whole, for `grep`.
pub fn write_keys(page: &mut Page<'_>, difference: &Difference) -> io::Result<()> {
    for (group, keys) in &difference.groups {
        let name = page.paint(Tone::Bold, group_name(group));
        page.line_after_gap(format_args!("{name}: {}", in_words(Counts::of(keys))))?;
        for ChangedKey { key, change } in keys {
            let symbol = match change {
                Change::Added => page.paint(Tone::Add, "+"),
                Change::Changed => page.paint(Tone::Change, "~"),
                Change::Deleted => page.paint(Tone::Remove, "-"),
            };
            page.line(format_args!("  {symbol} {key}"))?;
        }
    }
    Ok(())
}

/// Returns the totals, and the namespaces that were deleted.
pub fn summary(
    from: &OpenSnapshot,
    to: &OpenSnapshot,
    difference: &Difference,
    invocation: &Invocation,
) -> Vec<Field> {
    let mut fields = vec![("From", vec![describe(from)]), ("To", vec![describe(to)])];
    if difference.folded != Counts::default() {
        let folded = format!("Events and leases: {}", in_words(difference.folded));
        fields.push(("Not listed", vec![folded]));
    }
    fields.push(("Keys", vec![in_words(difference.counts())]));
    if let Some(first) = difference.deleted_namespaces.first() {
        let names = some_of(&difference.deleted_namespaces);
        let export = help!(
            "  {}",
            Quorate::SnapshotExport.with(from.name.to_string()).with(format!("-namespace={first}"))
        );
        let lines =
            vec![format!("Deleted: {names}. To recover {first}, run:"), invocation.text(export)];
        fields.push(("Namespaces", lines));
    }
    fields
}

fn in_words(Counts { added, changed, deleted }: Counts) -> String {
    let mut parts = Vec::new();
    for (number, word) in [(added, "added"), (changed, "changed"), (deleted, "deleted")] {
        if number > 0 {
            parts.push(format!("{number} {word}"));
        }
    }
    if parts.is_empty() { "No differences".to_owned() } else { parts.join(", ") }
}
