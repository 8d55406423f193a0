//! Draws a summary for a terminal, as a table of labeled fields.

use std::io;

use super::page::{Page, Tone};
use crate::review::Field;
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
        let width = if label == "Order" { usize::MAX } else { width };
        for line in lines.iter().flat_map(|line| wrap(&clean(line), width)) {
            let label = page.paint(Tone::Bold, format!("{:LABEL$}", std::mem::take(&mut label)));
            page.line(format!("{label}{line}"))?;
        }
    }
    Ok(())
}
