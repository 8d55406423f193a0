//! Renders the objects and outputs in the state.

use std::io;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::state::Status;
use quorate_engine::value::Value;

use super::page::{Page, Tone};
use crate::review::attribute_rows;
use crate::wording::text::clean;

/// Writes one object.
pub fn write_object(
    page: &mut Page<'_>,
    addr: &InstanceAddr,
    status: Status,
    value: &Value,
) -> io::Result<()> {
    let remark = match status {
        Status::Ready => "",
        Status::Tainted => " (tainted)",
        Status::Creating => " (being created)",
        Status::Updating => " (being changed)",
        Status::Deleting => " (being removed)",
    };
    let deposed = addr.deposed.map(|key| format!(" (deposed object {key})")).unwrap_or_default();
    let name = addr.instance().to_string();
    page.line(page.paint(Tone::Bold, format!("# {}:{deposed}{remark}", clean(&name))))?;
    page.line(format!("resource \"{}\" \"{}\" {{", addr.block.kind, addr.block.name))?;
    page.rows(&attribute_rows(value))?;
    page.line("}")
}

/// Writes the heading and all outputs.
pub fn write_outputs<'v>(
    page: &mut Page<'_>,
    outputs: impl Iterator<Item = (&'v str, &'v Value)>,
) -> io::Result<()> {
    page.line_after_gap(page.paint(Tone::Add, "Outputs:"))?;
    page.gap()?;
    write_each(page, outputs)
}

/// Writes all outputs.
pub fn write_each<'v>(
    page: &mut Page<'_>,
    mut outputs: impl Iterator<Item = (&'v str, &'v Value)>,
) -> io::Result<()> {
    outputs.try_for_each(|(name, value)| page.line(format!("{name} = {}", shown(value))))
}

/// Renders a value as HCL, masking it if it is sensitive.
pub fn shown(value: &Value) -> String {
    if value.is_sensitive() { "<sensitive>".to_owned() } else { clean_lines(&value.to_console()) }
}

/// Escapes the control characters in each line of the text.
pub fn clean_lines(text: &str) -> String {
    text.lines().map(clean).collect::<Vec<_>>().join("\n")
}
