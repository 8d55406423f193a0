//! Renders the diff of two values.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use quorate_engine::value::{Text, Value};
use similar::{Algorithm, DiffOp, capture_diff_slices_by_key};
use unicode_width::UnicodeWidthStr as _;

use super::row::{Mark, Row};
use super::text_diff;
use super::value::{Position, brief, is_multi_line, leads, one_line, push_value};

/// Appends the rows for a value that is added, removed or changed.
pub fn push_difference(
    rows: &mut Vec<Row>,
    at: Position<'_>,
    before: Option<&Value>,
    after: Option<&Value>,
) {
    match (before, after) {
        (None, None) => {}
        (None, Some(after)) => push_value(rows, at.marked(Mark::Add), after),
        (Some(before), None) => {
            let tail = format!(" -> null{}", at.tail);
            push_value(rows, Position { mark: Mark::Remove, tail: &tail, ..at }, before);
        }
        (Some(before), Some(after)) => push_change(rows, at.marked(Mark::Change), before, after),
    }
}

fn push_change(rows: &mut Vec<Row>, at: Position<'_>, before: &Value, after: &Value) {
    // If either side is sensitive, mask both: they are likely the same secret.
    match (before.is_sensitive(), after.is_sensitive()) {
        (false, false) => {}
        (true, false) => return rows.push(at.row("(sensitive value) # no longer sensitive")),
        (false, true) => return rows.push(at.row("(sensitive value) # now sensitive")),
        (true, true) => return rows.push(at.row("(sensitive value) # changed")),
    }
    if before.entries().is_some() && after.entries().is_some() {
        rows.push(at.open("{"));
        push_entries(rows, at.level + 1, before, after);
        return rows.push(at.close("}"));
    }
    if let Some(old) = before.elements()
        && let Some(new) = after.elements()
    {
        rows.push(at.open("["));
        push_elements(rows, at.level + 1, old, new);
        return rows.push(at.close("]"));
    }
    if let Some(old) = before.as_str()
        && let Some(new) = after.as_str()
        && (is_multi_line(old) || is_multi_line(new))
        && (one_line(before).is_none() || one_line(after).is_none())
    {
        return text_diff::push_diff(rows, at, old, new);
    }
    let old = format!("{}{}", at.lead, brief(before));
    match one_line(after) {
        Some(new) if old.width() + new.width() > WIDE && at.lead.width() >= ARROW.len() => {
            let indent = at.lead.width() - ARROW.len();
            rows.push(Row::new(at.level, at.mark, old));
            let new = format!("{:indent$}{ARROW}{new}{}", "", at.tail);
            rows.push(Row::new(at.level, Mark::Same, new));
        }
        _ => push_value(rows, Position { lead: &format!("{old} {ARROW}"), ..at }, after),
    }
}

/// Separates the old value from the new one.
const ARROW: &str = "-> ";

/// The old and new values go on separate lines if together they are wider than this.
const WIDE: usize = 84;

/// Returns the union of the keys of two values.
pub fn names(values: [Option<&Value>; 2]) -> BTreeSet<&Text> {
    values.into_iter().flatten().filter_map(Value::entries).flat_map(BTreeMap::keys).collect()
}

/// Appends the changed entries and a count of the unchanged ones.
fn push_entries(rows: &mut Vec<Row>, level: usize, before: &Value, after: &Value) {
    let names = names([Some(before), Some(after)]).into_iter();
    let (same, changed): (Vec<&Text>, Vec<&Text>) =
        names.partition(|name| before.attr(name) == after.attr(name));
    for (name, lead) in changed.iter().zip(&leads(changed.iter().copied())) {
        let at = Position { level, mark: Mark::Same, lead, tail: "" };
        push_difference(rows, at, before.attr(name), after.attr(name));
    }
    rows.extend(Row::hidden(level, same.len(), "attribute"));
}

/// Appends the changed elements and a count of the unchanged ones.
fn push_elements(rows: &mut Vec<Row>, level: usize, old: &[Value], new: &[Value]) {
    let at = Position { level, mark: Mark::Same, lead: "", tail: "," };
    let element = |value: &Value| Element(value.clone());
    for op in capture_diff_slices_by_key(Algorithm::Myers, old, new, element) {
        let removed = &old[op.old_range()];
        let added = &new[op.new_range()];
        let is_large = |value: &Value| one_line(value).is_none();
        if let DiffOp::Equal { len, .. } = op {
            rows.extend(Row::hidden(level, len, "element"));
        } else if removed.len() == added.len() && removed.iter().chain(added).all(is_large) {
            for (old, new) in removed.iter().zip(added) {
                push_change(rows, at.marked(Mark::Change), old, new);
            }
        } else {
            removed.iter().for_each(|value| push_value(rows, at.marked(Mark::Remove), value));
            added.iter().for_each(|value| push_value(rows, at.marked(Mark::Add), value));
        }
    }
}

/// A list element with the `Eq` and `Hash` implementations that diffing needs.
#[derive(PartialEq)]
struct Element(Value);

/// Numbers are exact and never NaN, so equality is reflexive.
impl Eq for Element {}

impl Hash for Element {
    fn hash<H: Hasher>(&self, state: &mut H) {
        brief(&self.0).hash(state);
    }
}
