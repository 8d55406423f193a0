//! The rows of a rendered plan, independent of the output format.

use crate::wording::text::{clean, count};

/// The symbol in front of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mark {
    /// No symbol.
    Same,
    /// `+`
    Add,
    /// `~`
    Change,
    /// `-`
    Remove,
    /// `-/+`
    Replace,
    /// `+/-`
    ReplaceCreateFirst,
    /// `<=`
    Read,
    /// `.`
    Forget,
}

impl Mark {
    /// Returns the symbol as text.
    pub fn symbol(self) -> &'static str {
        match self {
            Mark::Same => "",
            Mark::Add => "+",
            Mark::Change => "~",
            Mark::Remove => "-",
            Mark::Replace => "-/+",
            Mark::ReplaceCreateFirst => "+/-",
            Mark::Read => "<=",
            Mark::Forget => ".",
        }
    }
}

/// The kind of a row, which determines its style.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An empty line between objects.
    Gap,
    /// The object and its action.
    Title,
    /// A reason for the action.
    Reason,
    /// A value, or a part of one.
    Value,
    /// A comment on the surrounding values.
    Remark,
    /// A step on a host.
    Step,
}

/// One line of a rendered plan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// The nesting depth.
    pub level: usize,
    /// The symbol in front of the text.
    pub mark: Mark,
    /// The kind of row.
    pub kind: Kind,
    /// The text, with control characters escaped.
    pub text: String,
}

impl Row {
    /// Creates a value row.
    pub fn new(level: usize, mark: Mark, text: impl AsRef<str>) -> Row {
        Row { level, mark, kind: Kind::Value, text: clean(text.as_ref()).into_owned() }
    }

    /// Creates a row of the given kind, without a symbol.
    pub fn of(kind: Kind, text: impl AsRef<str>) -> Row {
        Row { kind, ..Row::new(0, Mark::Same, text) }
    }

    /// Creates an empty row.
    pub fn gap() -> Row {
        Row::of(Kind::Gap, "")
    }

    /// Creates a comment row: `# (3 unchanged lines hidden)`.
    pub fn remark(level: usize, text: impl AsRef<str>) -> Row {
        Row { kind: Kind::Remark, ..Row::new(level, Mark::Same, format!("# {}", text.as_ref())) }
    }

    /// Creates a comment with the number of hidden items, if there are any.
    pub fn hidden(level: usize, hidden: usize, noun: &str) -> Option<Row> {
        if hidden == 0 {
            return None;
        }
        let hidden = count(hidden, &format!("unchanged {noun}"));
        Some(Row::remark(level, format!("({hidden} hidden)")))
    }

    /// Returns the indentation before the symbol. Values are aligned to multiples of four columns.
    pub fn indent(&self) -> usize {
        match self.kind {
            Kind::Gap => 0,
            Kind::Title | Kind::Reason => 2,
            _ if self.mark == Mark::Same => 4 * self.level + 4,
            _ => 4 * self.level + 3 - self.mark.symbol().len(),
        }
    }

    /// Returns the row as plain text.
    pub fn line(&self) -> String {
        let indent = self.indent();
        let symbol = self.mark.symbol();
        let space = if self.mark == Mark::Same { "" } else { " " };
        format!("{:indent$}{symbol}{space}{}", "", self.text)
    }
}
