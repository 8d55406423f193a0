//! Splits the changed objects of a plan into chunks, so that a large plan is streamed.

use std::io;

use quorate_engine::plan::Plan;

use super::detail::Detail;
use super::folded;
use super::object_diff::Object;
use super::row::{Kind, Row};
use super::sections::{Place, sections};

/// A chunk of a rendered plan.
pub enum Piece<'a> {
    /// The heading of a section.
    Title(&'a str),
    /// Rows of the current section.
    Rows(&'a [Row]),
}

/// Passes each piece to `emit` in order.
pub fn pieces(
    plan: &Plan,
    detail: Detail,
    emit: &mut dyn FnMut(Piece<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let sections = sections(plan, detail);
    for section in &sections {
        // A single section needs no heading, unless it is a host.
        if matches!(section.place, Place::Host(_)) || sections.len() > 1 {
            emit(Piece::Title(&section.title()))?;
        }
        let mut after_short = false;
        for object in &section.objects {
            let rows = Object::new(plan, object, detail).rows();
            // Separate objects with a blank line, except for consecutive one-line objects.
            let is_short = rows.first().is_some_and(|row| row.kind != Kind::Gap);
            if is_short && !after_short {
                emit(Piece::Rows(&[Row::gap()]))?;
            }
            after_short = is_short;
            emit(Piece::Rows(&rows))?;
        }
    }
    let folded = if detail == Detail::Brief { folded::rows(plan) } else { Vec::new() };
    if !folded.is_empty() {
        emit(Piece::Title("Built-in modules (-verbose shows every step)"))?;
    }
    emit(Piece::Rows(&folded))
}
