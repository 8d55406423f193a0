//! The text writer used by all terminal views, with optional color.

use std::fmt::Display;
use std::io::{self, Write};

use anstyle::{AnsiColor, Style};
use quorate_engine::advice::Help;
use unicode_width::UnicodeWidthStr as _;

use crate::review::{Detail, Kind, Mark, Row};
use crate::wording::invocation::Invocation;
use crate::wording::text::wrap;

/// The options for all views.
#[derive(Clone, Copy, Debug)]
pub struct ViewOptions {
    /// True if ANSI colors are used.
    pub color: bool,
    /// The width of wrapped text and horizontal rules.
    pub width: usize,
    /// The level of detail of a plan.
    pub detail: Detail,
    /// True if a warning is one paragraph instead of a box, because a summary follows.
    pub has_short_warnings: bool,
}

impl ViewOptions {
    /// Creates options with the default level of detail.
    pub const fn new(color: bool, width: usize) -> ViewOptions {
        ViewOptions { color, width, detail: Detail::Brief, has_short_warnings: false }
    }

    /// Returns these options with another level of detail.
    pub const fn with(self, detail: Detail) -> ViewOptions {
        ViewOptions { detail, ..self }
    }
}

/// A semantic text style.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// A heading or an important name.
    Bold,
    /// The color of an addition.
    Add,
    /// The color of a removal.
    Remove,
    /// The color of a change.
    Change,
    /// The color of a read.
    Read,
    /// Secondary information.
    Dim,
}

impl From<Tone> for Style {
    fn from(tone: Tone) -> Style {
        let fg = |color: AnsiColor| Style::new().fg_color(Some(color.into()));
        match tone {
            Tone::Bold => Style::new().bold(),
            Tone::Add => fg(AnsiColor::Green),
            Tone::Remove => fg(AnsiColor::Red),
            Tone::Change => fg(AnsiColor::Yellow),
            Tone::Read => fg(AnsiColor::Cyan),
            Tone::Dim => Style::new().dimmed(),
        }
    }
}

/// Returns the parts of a symbol with their colors.
fn tones(mark: Mark) -> &'static [(&'static str, Tone)] {
    match mark {
        Mark::Same => &[],
        Mark::Add => &[("+", Tone::Add)],
        Mark::Change => &[("~", Tone::Change)],
        Mark::Remove => &[("-", Tone::Remove)],
        Mark::Replace => &[("-", Tone::Remove), ("/", Tone::Dim), ("+", Tone::Add)],
        Mark::ReplaceCreateFirst => &[("+", Tone::Add), ("/", Tone::Dim), ("-", Tone::Remove)],
        Mark::Read => &[("<=", Tone::Read)],
        Mark::Forget => &[(".", Tone::Remove)],
    }
}

/// A writer for styled and wrapped text.
pub struct Page<'a> {
    out: &'a mut dyn Write,
    /// The rendering options.
    pub options: ViewOptions,
    invocation: Option<&'a Invocation>,
}

impl<'a> Page<'a> {
    /// Creates a page that writes to `out`.
    pub fn new(out: &'a mut dyn Write, options: ViewOptions) -> Page<'a> {
        Page { out, options, invocation: None }
    }

    /// Makes the advice on this page fit the way that Quorate was called.
    pub fn of_run(self, invocation: &'a Invocation) -> Page<'a> {
        Page { invocation: Some(invocation), ..self }
    }

    /// Returns advice as text for this page.
    pub fn advice(&self, advice: impl Into<Help>) -> String {
        self.invocation.unwrap_or(&Invocation::default()).text(advice)
    }

    /// Returns the styled text, or the plain text if color is disabled.
    pub fn paint(&self, style: impl Into<Style>, text: impl Display) -> String {
        if !self.options.color {
            return text.to_string();
        }
        let style = style.into();
        format!("{style}{text}{style:#}")
    }

    /// Writes a line without wrapping it.
    pub fn line(&mut self, text: impl Display) -> io::Result<()> {
        writeln!(self.out, "{text}")
    }

    /// Writes an empty line, followed by `text`.
    pub fn line_after_gap(&mut self, text: impl Display) -> io::Result<()> {
        self.gap()?;
        self.line(text)
    }

    /// Writes an empty line.
    pub fn gap(&mut self) -> io::Result<()> {
        writeln!(self.out)
    }

    /// Flushes the output.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Writes a horizontal rule.
    pub fn rule(&mut self) -> io::Result<()> {
        let rule = "─".repeat(self.options.width.min(77));
        self.line(self.paint(Tone::Dim, rule))
    }

    /// Writes a full-width heading.
    pub fn heading(&mut self, title: &str) -> io::Result<()> {
        let text = format!("── {title} ");
        let rule = "─".repeat(self.options.width.min(77).saturating_sub(text.width()));
        self.line_after_gap(self.paint(Tone::Bold, format!("{text}{rule}").trim_end()))
    }

    /// Writes the rows of a plan.
    pub fn rows(&mut self, rows: &[Row]) -> io::Result<()> {
        for row in rows {
            write!(self.out, "{:1$}", "", row.indent())?;
            for (symbol, tone) in tones(row.mark) {
                write!(self.out, "{}", self.paint(*tone, symbol))?;
            }
            let space = if row.mark == Mark::Same { "" } else { " " };
            match row.kind {
                Kind::Title => self.line(self.paint(Tone::Bold, &row.text))?,
                Kind::Remark => self.line(self.paint(Tone::Dim, &row.text))?,
                _ => writeln!(self.out, "{space}{}", row.text)?,
            }
        }
        Ok(())
    }

    /// Writes advice, wrapped at the page width.
    pub fn advise(&mut self, advice: Help) -> io::Result<()> {
        self.prose(&self.advice(advice))
    }

    /// Writes text, wrapped at the page width.
    pub fn prose(&mut self, text: &str) -> io::Result<()> {
        wrap(text, self.options.width).iter().try_for_each(|line| self.line(line))
    }
}
