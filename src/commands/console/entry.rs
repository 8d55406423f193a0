//! Assembles input lines into console entries.

use quorate_engine::syntax::{is_unfinished, without_comments};

/// The output of `help`.
pub const HELP: &str = "\
The console evaluates expressions of the configuration language. You can refer to
values from the configuration and the state in this directory, such as \"local.name\"
or \"pki_ca.etcd.cert_pem\". The console-only function \"type\" returns the type of a
value.

Type an expression and hit <enter> to see its value. An expression continues on the
next line while a bracket or a heredoc is open.

To exit the console, type \"exit\" and hit <enter>, or use Control-D.";

/// A complete input of one or more lines.
#[derive(Debug, PartialEq)]
pub enum Entry {
    /// An empty line or a comment.
    Blank,
    /// `help`
    Help,
    /// `exit`
    Exit,
    /// An expression.
    Expression(String),
}

/// The lines of an incomplete expression.
#[derive(Default)]
pub struct Pending {
    text: String,
}

impl Pending {
    /// Returns true if the expression needs more lines.
    pub fn is_open(&self) -> bool {
        !self.text.is_empty()
    }

    /// Adds a line, and returns the entry if it is now complete.
    pub fn take(&mut self, line: &str) -> Option<Entry> {
        if self.text.is_empty() {
            self.text.push_str(line.trim_start());
        } else {
            self.text.push('\n');
            self.text.push_str(line.trim_end_matches('\r'));
        }
        if is_unfinished(&self.text) { None } else { Some(self.end()) }
    }

    /// Returns the pending entry, even if a bracket or a string is still open.
    pub fn end(&mut self) -> Entry {
        let text = std::mem::take(&mut self.text);
        match without_comments(&text) {
            "" => Entry::Blank,
            "help" => Entry::Help,
            "exit" => Entry::Exit,
            text => Entry::Expression(text.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Vec<Entry> {
        let mut pending = Pending::default();
        let mut entries: Vec<Entry> = text.lines().filter_map(|line| pending.take(line)).collect();
        if pending.is_open() {
            entries.push(pending.end());
        }
        entries
    }

    fn expressions(text: &str) -> Vec<String> {
        let shown = |entry| match entry {
            Entry::Expression(text) => text,
            other => format!("{other:?}"),
        };
        entries(text).into_iter().map(shown).collect()
    }

    #[test]
    fn expressions_continue_while_a_bracket_or_heredoc_is_open() {
        for (text, expected) in [
            ("1 + 1\n 2\n", vec!["1 + 1", "2"]),
            ("[\n1,\n2]\n3", vec!["[\n1,\n2]", "3"]),
            ("<<EOT\na\n\nEOT\n3", vec!["<<EOT\na\n\nEOT", "3"]),
            ("\"${\n1}\"", vec!["\"${\n1}\""]),
            ("\"a\n1", vec!["\"a", "1"]),
            ("\"[{(\"", vec!["\"[{(\""]),
            (")\n1", vec![")", "1"]),
            ("[1,", vec!["[1,"]),
            ("1 # [\n# x\n2", vec!["1", "Blank", "2"]),
            ("\n help \n exit", vec!["Blank", "Help", "Exit"]),
        ] {
            assert_eq!(expressions(text), expected, "{text:?}");
        }
    }
}
