//! Renders a plan as a pull request comment: a summary, then one collapsible section per host,
//! within the Git host's size limit.

use std::fmt::Write as _;

use quorate_engine::plan::Plan;

use super::notice::{Notice, Origin};
use crate::review::{
    Detail, Kind, Mark, Piece, Row, Summary, drift, no_changes_sentence, outputs, pieces,
    plan_counts,
};
use crate::wording::invocation::Invocation;
use crate::wording::text::{clean, count};

/// GitHub's comment size limit in characters, minus a margin. Other Git hosts allow more.
pub const COMMENT_LIMIT: usize = 65_000;

/// The space reserved for the truncation note.
const MARGIN: usize = 1_000;

/// Renders the plan as Markdown of at most `limit` characters, with a note if it is truncated.
pub fn render(plan: &Plan, origin: &Origin, notices: &[Notice], limit: usize) -> String {
    let budget = limit.saturating_sub(MARGIN);
    let text = head(plan, origin, notices, budget / 2);
    let mut comment = Comment { left: budget.saturating_sub(length(&text)), text, cut: Vec::new() };
    comment.push_fold(Fold::new("Changed outside of Quorate", &drift(plan, Detail::Full), budget));
    let mut fold = Fold::new("Objects", &[], budget);
    // Writing to a string cannot fail.
    let _ = pieces(plan, Detail::Brief, &mut |piece| {
        match piece {
            Piece::Title(title) => {
                comment.push_fold(std::mem::replace(&mut fold, Fold::new(title, &[], budget)))
            }
            Piece::Rows(rows) => fold.add(rows, budget),
        }
        Ok(())
    });
    comment.push_fold(fold);
    comment.push_fold(Fold::new("Outputs", &outputs(plan), budget));
    comment.end()
}

/// Renders the summary in at most `budget` characters.
fn head(plan: &Plan, origin: &Origin, notices: &[Notice], budget: usize) -> String {
    let mut head = if plan.is_no_op() {
        format!("### Quorate: no changes\n\n{}\n", escape(&no_changes_sentence(plan)))
    } else {
        format!("### Quorate plan: {}\n", plan_counts(plan))
    };
    let _ = write!(head, "\n{}\n", escape(&origin.to_string()));
    let fields = Summary::of(plan, []).fields(&Invocation::default());
    if !fields.is_empty() {
        head.push_str("\n| Summary | |\n|---|---|\n");
    }
    for (label, lines) in &fields {
        let cell = lines.iter().map(|line| escape(line)).collect::<Vec<_>>().join("<br>");
        let shown: String = cell.chars().take(budget / 2 / fields.len()).collect();
        let cut = if shown == cell { "" } else { " … (truncated)" };
        let _ = writeln!(head, "| **{label}** | {shown}{cut} |");
    }
    for (index, notice) in notices.iter().enumerate() {
        let text = format!("\n> [!NOTE]\n> {}\n", escape(&notice.sentence()));
        if length(&head) + length(&text) > budget {
            let more = count(notices.len() - index, "more warning");
            let _ = write!(head, "\n> [!NOTE]\n> {more}: run `quorate show` on the saved plan.\n");
            break;
        }
        head.push_str(&text);
    }
    head
}

/// A collapsible section of a comment.
struct Fold {
    title: String,
    /// The section's lines, as far as they could fit.
    text: String,
    /// Only the object titles, as a fallback if the full text is too long.
    titles: String,
}

impl Fold {
    fn new(title: &str, rows: &[Row], budget: usize) -> Fold {
        let mut fold = Fold { title: title.to_owned(), text: String::new(), titles: String::new() };
        fold.add(rows, budget);
        fold
    }

    /// Appends rows, skipping those that are certain to exceed the budget.
    fn add(&mut self, rows: &[Row], budget: usize) {
        // A character has at most four bytes.
        let may_fit = |text: &str| text.len() / 4 <= budget;
        for row in rows {
            let line = diff_line(row) + "\n";
            if may_fit(&self.text) {
                self.text.push_str(&line);
            }
            let is_title = row.kind == Kind::Title || row.level == 0 && row.mark != Mark::Same;
            if is_title && may_fit(&self.titles) {
                self.titles.push_str(&line);
            }
        }
    }
}

struct Comment {
    text: String,
    /// The number of characters still available.
    left: usize,
    cut: Vec<String>,
}

impl Comment {
    /// Appends a section, or as many of its object titles as fit if the section is too long.
    fn push_fold(&mut self, fold: Fold) {
        if fold.text.is_empty() {
            return;
        }
        let title = escape(&fold.title);
        let mut part = folded(&title, &fold.text);
        if length(&part) > self.left {
            let mut used = length(&folded(&title, ""));
            let fits = |line: &&str| {
                used += length(line);
                used <= self.left
            };
            let names: String = fold.titles.split_inclusive('\n').take_while(fits).collect();
            let only = if names.is_empty() { "" } else { " (names only)" };
            self.cut.push(format!("{title}{only}"));
            part = if names.is_empty() { String::new() } else { folded(&title, &names) };
        }
        self.left = self.left.saturating_sub(length(&part));
        self.text.push_str(&part);
    }

    fn end(mut self) -> String {
        if self.cut.is_empty() {
            return self.text;
        }
        let few: Vec<_> = self.cut.iter().take(5).map(String::as_str).collect();
        let more = self.cut.len().saturating_sub(few.len());
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let few: String = few.join("; ").chars().take(MARGIN / 2).collect();
        let _ = write!(
            self.text,
            "\n**This comment was truncated** to fit the size limit. Not shown in full: \
             {few}{more}. Run `quorate show` on the saved plan to see everything.\n",
        );
        self.text
    }
}

fn length(text: &str) -> usize {
    text.chars().count()
}

fn folded(title: &str, lines: &str) -> String {
    let lines = lines.trim_start_matches('\n');
    let fence = fence(lines);
    format!("\n<details><summary>{title}</summary>\n\n{fence}diff\n{lines}{fence}\n\n</details>\n")
}

/// Returns a code fence that is longer than any run of backticks in the text.
fn fence(text: &str) -> String {
    let runs = text.split(|c| c != '`').map(str::len);
    "`".repeat(3.max(runs.max().unwrap_or(0) + 1))
}

/// Moves a row's symbol to the first column, where diff highlighting expects it.
fn diff_line(row: &Row) -> String {
    let symbol = match row.mark {
        Mark::Add => '+',
        Mark::Remove => '-',
        Mark::Change => '!',
        Mark::Replace | Mark::ReplaceCreateFirst => return format!("! {}", row.line()),
        Mark::Same | Mark::Read | Mark::Forget => return row.line(),
    };
    format!("{symbol}{:1$}{2}", "", row.indent() + 1, row.text)
}

/// Escapes Markdown, HTML and @-mentions, and joins the text into one line.
fn escape(text: &str) -> String {
    let mut out = String::new();
    for c in clean(&text.replace(['\n', '\r'], " ")).chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '@' => out.push_str("&#64;"),
            '\\' | '`' | '*' | '_' | '[' | ']' | '#' | '|' | '~' => out.extend(['\\', c]),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests;
