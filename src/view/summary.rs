//! Draws a summary for a terminal, as a table of labeled fields.

use std::io;

use super::page::{Page, Tone};
use crate::review::{Field, Summary};
use crate::wording::text::{clean, wrap};

/// The width of the column of labels.
const LABEL: usize = 12;

/// Writes the fields under a heading, unless there are none.
pub fn write_fields(page: &mut Page<'_>, fields: &[Field]) -> io::Result<()> {
    if !fields.is_empty() {
        page.heading("Summary")?;
    }
    let width = page.options.width.saturating_sub(LABEL);
    for (label, lines) in fields {
        let mut label = *label;
        // The order is a table of its own.
        let is_table =
            label == "Order" && lines.first().is_some_and(|line| line.starts_with("1. "));
        let width = if is_table { usize::MAX } else { width };
        for line in lines.iter().flat_map(|line| wrap(&clean(line), width)) {
            let label = page.paint(Tone::Bold, format!("{:LABEL$}", std::mem::take(&mut label)));
            page.line(format!("{label}{line}"))?;
        }
    }
    Ok(())
}

/// Writes the line that ends a plan which cannot be undone, if it is one.
pub fn write_last_line(page: &mut Page<'_>, summary: &Summary) -> io::Result<()> {
    let Some(line) = summary.last_line() else { return Ok(()) };
    page.line_after_gap(page.paint(Tone::Bold, line))
}
