//! Line diffs of multi-line strings, showing each changed line under its parent lines.

use quorate_engine::functions::normalize_yaml;
use similar::{ChangeTag, TextDiff};

use super::row::{Mark, Row};
use super::value::{Position, brief};

/// Appends the diff of two strings.
pub fn push_diff(rows: &mut Vec<Row>, at: Position<'_>, old: &str, new: &str) {
    match (canonical(old), canonical(new)) {
        (Some(before), Some(after)) if before == after => {
            let same = format!("{} # only the formatting changes", brief(&old.into()));
            rows.push(at.row(same));
        }
        // Reordered keys would obscure the values that actually differ.
        (Some(before), Some(after)) if changes(&before, &after) < changes(old, new) => {
            let tail = format!("{} # keys sorted for comparison", at.tail);
            push_lines(rows, Position { tail: &tail, ..at }, &before, &after);
        }
        _ => push_lines(rows, at, old, new),
    }
}

/// Returns the canonical form of a JSON or YAML document, with sorted keys.
fn canonical(text: &str) -> Option<String> {
    match serde_json::from_str::<serde_json::Value>(text) {
        Ok(json) if json.is_object() || json.is_array() => Some(format!("{json:#}\n")),
        Ok(_) => None,
        Err(_) => normalize_yaml(text),
    }
}

fn changes(old: &str, new: &str) -> usize {
    let diff = TextDiff::from_lines(old, new);
    diff.iter_all_changes().filter(|change| change.tag() != ChangeTag::Equal).count()
}

fn push_lines(rows: &mut Vec<Row>, at: Position<'_>, old: &str, new: &str) {
    let diff = TextDiff::from_lines(old, new);
    let lines: Vec<(ChangeTag, &str)> =
        diff.iter_all_changes().map(|change| (change.tag(), change.value())).collect();
    rows.push(at.open("<<-EOT"));
    let mut hidden = 0;
    for ((tag, line), shown) in lines.iter().zip(shown(&lines)) {
        if !shown {
            hidden += 1;
            continue;
        }
        // In indented text, the parent lines already locate the change.
        if depth(line) == 0 {
            rows.extend(Row::hidden(at.level + 1, std::mem::take(&mut hidden), "line"));
        }
        let (mark, line) = match tag {
            ChangeTag::Equal => (Mark::Same, line.trim_end().to_owned()),
            ChangeTag::Insert => (Mark::Add, escape_whitespace(line)),
            ChangeTag::Delete => (Mark::Remove, escape_whitespace(line)),
        };
        rows.push(Row::new(at.level + 1, mark, line));
    }
    rows.extend(Row::hidden(at.level + 1, hidden, "line"));
    // A trailing newline is invisible, so describe its change.
    match (old.ends_with('\n'), new.ends_with('\n')) {
        (true, false) => rows.push(Row::remark(at.level + 1, "(trailing newline removed)")),
        (false, true) => rows.push(Row::remark(at.level + 1, "(trailing newline added)")),
        _ => {}
    }
    rows.push(at.close("EOT"));
}

/// Escapes the tabs and trailing whitespace of a changed line.
fn escape_whitespace(line: &str) -> String {
    let line = line.strip_suffix('\n').unwrap_or(line);
    let text = line.trim_end();
    let blanks = line[text.len()..].chars().map(|blank| format!("\\u{:04x}", blank as u32));
    text.replace('\t', "\\t") + &blanks.collect::<String>()
}

/// Selects the lines to show: the changed ones and their less indented ancestors. In YAML, JSON and
/// HCL, these form the path to the change.
fn shown(lines: &[(ChangeTag, &str)]) -> Vec<bool> {
    let mut shown = vec![false; lines.len()];
    // Handle each side separately, so that a deleted line is never the parent of an inserted one.
    for other_side in [ChangeTag::Insert, ChangeTag::Delete] {
        show_paths(lines, other_side, &mut shown);
    }
    // In unindented text, show one line of context on each side.
    for (index, (tag, line)) in lines.iter().enumerate() {
        if *tag != ChangeTag::Equal && depth(line) == 0 {
            for neighbor in index.saturating_sub(1)..(index + 2).min(lines.len()) {
                let (_, text) = lines[neighbor];
                shown[neighbor] |= depth(text) == 0;
            }
        }
    }
    shown
}

/// Selects the changes and their ancestors in one side of the diff, skipping lines tagged
/// `other_side`.
fn show_paths(lines: &[(ChangeTag, &str)], other_side: ChangeTag, shown: &mut [bool]) {
    let mut above: Vec<(usize, usize)> = Vec::new();
    for (index, (tag, line)) in lines.iter().enumerate() {
        if line.trim().is_empty() || *tag == other_side {
            continue;
        }
        let depth = depth(line);
        above.retain(|(other, _)| *other < depth);
        above.push((depth, index));
        if *tag != ChangeTag::Equal {
            for &(_, ancestor) in above.iter().rev() {
                // The ancestors of a selected line are already selected.
                if shown[ancestor] {
                    break;
                }
                shown[ancestor] = true;
            }
        }
    }
}

/// Returns a line's nesting depth. A list item is nested under a key in the same column.
fn depth(line: &str) -> usize {
    let line = line.trim_end();
    let text = line.trim_start();
    2 * (line.len() - text.len()) + usize::from(text.starts_with("- "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_shown_under_their_parent_key() {
        let old = "a:\n- one\n- two\nb: 1\n";
        let new = "a:\n- one\n- two\n- three\nb: 2\n";
        let diff = TextDiff::from_lines(old, new);
        let lines: Vec<_> = diff.iter_all_changes().map(|c| (c.tag(), c.value())).collect();
        let kept = lines.iter().zip(shown(&lines)).filter(|(_, shown)| *shown);
        let kept: String = kept.map(|((_, line), _)| *line).collect();
        assert_eq!(kept, "a:\nb: 1\n- three\nb: 2\n");
    }

    #[test]
    fn invisible_whitespace_is_escaped() {
        assert_eq!(escape_whitespace("\ta b \r"), "\\ta b\\u0020\\u000d");
    }
}
