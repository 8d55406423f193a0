//! The resources of a plan, as one collapsed diff for each host.

use quorate_engine::plan::Plan;

use super::space::Space;
use super::syntax::{collapsed, diff_block, length};
use crate::review::{Detail, Kind, Mark, Piece, Row, drift, outputs, pieces};

/// Renders the drift, the resources and the outputs, as far as they fit.
pub fn render(plan: &Plan, space: &mut Space) -> String {
    let budget = space.left();
    let drift = drift(plan, Detail::Full);
    let mut text = Fold::new("Changed outside of Quorate", &drift, budget).render(space);
    let mut fold = Fold::new("Objects", &[], budget);
    // Writing to a string cannot fail.
    let _ = pieces(plan, Detail::Brief, &mut |piece| {
        match piece {
            Piece::Title(title) => {
                text += &fold.render(space);
                fold = Fold::new(title, &[], budget);
            }
            Piece::Rows(rows) => fold.add(rows, budget),
        }
        Ok(())
    });
    text += &fold.render(space);
    text + &Fold::new("Outputs", &outputs(plan), budget).render(space)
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

    /// Renders the section, or as many of its object titles as fit if it is too long.
    fn render(&self, space: &mut Space) -> String {
        if self.text.is_empty() {
            return String::new();
        }
        let section = |lines: &str| collapsed(&self.title, &diff_block(lines));
        let whole = section(&self.text);
        if space.reserve(&whole) {
            return whole;
        }
        let mut used = length(&section(""));
        let fits = |line: &&str| {
            used += length(line);
            used <= space.left()
        };
        let names: String = self.titles.split_inclusive('\n').take_while(fits).collect();
        if names.is_empty() {
            space.omit(self.title.clone());
            return String::new();
        }
        space.omit(format!("{} (names only)", self.title));
        space.take(&self.title, section(&names))
    }
}

/// Moves a row's symbol to the first column, where diff highlighting expects it.
pub fn diff_line(row: &Row) -> String {
    let symbol = match row.mark {
        Mark::Add => '+',
        Mark::Remove => '-',
        Mark::Change => '!',
        Mark::Replace | Mark::ReplaceCreateFirst => return format!("! {}", row.line()),
        Mark::Same | Mark::Read | Mark::Forget => return row.line(),
    };
    format!("{symbol}{:1$}{2}", "", row.indent() + 1, row.text)
}
