//! Draws progress either as plain lines or as rows that are updated in place at the bottom of a
//! terminal.

use std::collections::BTreeMap;
use std::io::Write;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

/// The maximum number of live rows. More would push the plan off the screen.
const ROWS: usize = 12;

/// The maximum number of redraws per second.
const RATE: u8 = 10;

/// The progress output.
pub enum Screen {
    /// Plain lines, for files, pipes and terminals that cannot move the cursor.
    Lines(Box<dyn Write + Send>),
    /// Plain lines, with live rows for the running operations below them.
    Live(Live),
}

impl Screen {
    /// Prints a permanent line. Write errors are ignored so that they cannot abort the run.
    pub fn line(&mut self, text: &str) {
        match self {
            Screen::Lines(out) => {
                let _ = writeln!(out, "{text}");
                let _ = out.flush();
            }
            Screen::Live(live) => {
                let _ = live.all.println(text);
            }
        }
    }

    /// Returns true if running operations are shown as live rows instead of lines.
    pub fn is_live(&self) -> bool {
        matches!(self, Screen::Live(_))
    }
}

/// The live rows at the bottom of a terminal.
pub struct Live {
    all: MultiProgress,
    last: ProgressBar,
    rows: BTreeMap<String, ProgressBar>,
}

impl Live {
    /// Draws to standard output.
    pub fn on_stdout() -> Live {
        Live::on(ProgressDrawTarget::stdout_with_hz(RATE))
    }

    /// Draws to `target`.
    pub fn on(target: ProgressDrawTarget) -> Live {
        let all = MultiProgress::with_draw_target(target);
        let last = all.add(row());
        Live { all, last, rows: BTreeMap::new() }
    }

    /// Shows the rows, each with its key, followed by `sentence`.
    pub fn show(&mut self, running: &[(String, String)], sentence: String) {
        let shown = &running[..running.len().min(ROWS)];
        self.rows.retain(|addr, bar| {
            let is_shown = shown.iter().any(|(shown, _)| shown == addr);
            if !is_shown {
                bar.finish_and_clear();
                self.all.remove(bar);
            }
            is_shown
        });
        for (addr, text) in shown {
            let bar = self.rows.entry(addr.clone());
            let bar = bar.or_insert_with(|| self.all.insert_before(&self.last, row()));
            bar.set_message(text.clone());
        }
        self.last.set_message(sentence);
    }

    /// Removes all rows.
    pub fn clear(&mut self) {
        for bar in std::mem::take(&mut self.rows).into_values() {
            bar.finish_and_clear();
        }
        self.last.finish_and_clear();
        self.all.remove(&self.last);
        let _ = self.all.clear();
        // A finished bar is never redrawn, so add a new one for later updates.
        self.last = self.all.add(row());
    }
}

/// Returns a row that is cut off at the width of the terminal, and erased when it is dropped.
pub fn row() -> ProgressBar {
    let style =
        ProgressStyle::with_template("{wide_msg}").unwrap_or(ProgressStyle::default_spinner());
    ProgressBar::new_spinner().with_style(style)
}

#[cfg(test)]
mod tests {
    use indicatif::InMemoryTerm;

    use super::*;

    fn rows(count: usize) -> Vec<(String, String)> {
        let row = |n: usize| (format!("a.b[{n}]"), format!("row {n}"));
        (0..count).map(row).collect()
    }

    #[test]
    fn rows_change_in_place_and_lines_stay() {
        let term = InMemoryTerm::new(30, 40);
        let mut screen =
            Screen::Live(Live::on(ProgressDrawTarget::term_like(Box::new(term.clone()))));
        let show = |screen: &mut Screen, count, sentence: &str| {
            let Screen::Live(live) = screen else { panic!("lines") };
            live.show(&rows(count), sentence.to_owned());
        };
        show(&mut screen, 2, "0 of 3 done");
        assert_eq!(term.contents(), "row 0\nrow 1\n0 of 3 done");
        screen.line("a.b[1]: Creation complete");
        show(&mut screen, 1, "1 of 3 done");
        assert_eq!(term.contents(), "a.b[1]: Creation complete\nrow 0\n1 of 3 done");
        show(&mut screen, 20, "1 of 20 done");
        assert_eq!(term.contents().lines().count(), 1 + ROWS + 1);
        let Screen::Live(live) = &mut screen else { panic!("lines") };
        live.clear();
        assert_eq!(term.contents(), "a.b[1]: Creation complete");
        show(&mut screen, 1, "again");
        assert!(term.contents().ends_with("row 0\nagain"));
    }
}
