//! Renders diagnostics in Terraform's box style: summary, location, source snippet, detail and
//! help.

mod json;
mod source_line;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::io::{self, Write};

use anstyle::Style;
use quorate_engine::advice::Help;
use quorate_engine::diag::{Diagnostic, Diagnostics, Fault, Severity};
use quorate_engine::redact;
use quorate_engine::source::Sources;
use unicode_width::UnicodeWidthStr as _;

use super::page::{Page, Tone, ViewOptions};
use crate::wording::text::{clean, natural_sort_key, some_of, wrap};
use source_line::Snippet;

pub use json::{diagnostic_json, validation_json};

/// The width of the box's left border.
const EDGE: usize = 2;

/// The maximum number of objects to list in one diagnostic.
const MAX_LISTED: usize = 3;

/// Writes all diagnostics in source order, warnings first so that the errors end up at the bottom.
pub fn render(
    diagnostics: &Diagnostics,
    sources: &Sources,
    options: ViewOptions,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut groups: Vec<Vec<&Diagnostic>> = Vec::new();
    let mut index: HashMap<_, Vec<usize>> = HashMap::new();
    let mut located_warnings = HashSet::new();
    for diagnostic in ordered(diagnostics) {
        // A check of the hosts may find what a line of the configuration is already warned about.
        if diagnostic.severity == Severity::Warning {
            let text = (diagnostic.summary, &diagnostic.detail);
            if diagnostic.span.is_some() {
                located_warnings.insert(text);
            } else if located_warnings.contains(&text) {
                continue;
            }
        }
        let alike = index.entry((diagnostic.summary, diagnostic.span)).or_default();
        match alike.iter().find(|group| is_repeat(groups[**group][0], diagnostic)) {
            Some(group) => groups[*group].push(diagnostic),
            None => {
                alike.push(groups.len());
                groups.push(vec![diagnostic]);
            }
        }
    }
    groups.iter().try_for_each(|group| render_group(group, sources, options, out))
}

/// Sorts and deduplicates diagnostics: warnings, then errors. In each group, external failures come
/// first because they may cause the others. The rest are in source order.
pub fn ordered(diagnostics: &Diagnostics) -> Vec<&Diagnostic> {
    let mut sorted: Vec<&Diagnostic> = diagnostics.iter().collect();
    sorted.sort_by_key(|diagnostic| {
        (
            diagnostic.severity,
            diagnostic.fault != Fault::External,
            diagnostic.span.is_none(),
            diagnostic.span,
        )
    });
    // The same error may be detected several times.
    sorted.dedup();
    sorted
}

/// Returns true if a diagnostic repeats an earlier one for another object.
///
/// Warnings count as repeats if they have the same advice, even if their details name different
/// hosts. Errors must have the same detail, location and values, which implies a single cause in
/// the configuration.
fn is_repeat(first: &Diagnostic, other: &Diagnostic) -> bool {
    let same_detail = first.detail == other.detail;
    let same_help = first.help == other.help;
    match (first.severity, other.severity) {
        (Severity::Warning, Severity::Warning) => same_detail || same_help,
        (Severity::Error, Severity::Error) => {
            same_detail && same_help && first.span.is_some() && first.values == other.values
        }
        _ => false,
    }
}

/// Hides any secret that a message quotes, and strips its redundant `(os error N)` suffixes.
fn printable(text: &str) -> String {
    let text = redact::misplaced_secrets(text);
    let mut parts = text.split(" (os error ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.split_once(')').map_or(part, |(_, rest)| rest))
}

/// Writes a diagnostic that applies to several objects once, and lists the objects.
fn render_group(
    group: &[&Diagnostic],
    sources: &Sources,
    options: ViewOptions,
    out: &mut dyn Write,
) -> io::Result<()> {
    let [diagnostic, ..] = group else { return Ok(()) };
    let color = match diagnostic.severity {
        Severity::Error => Tone::Remove,
        Severity::Warning => Tone::Change,
    };
    let mut shown = HashSet::new();
    let details = group.iter().map(|repeat| &*repeat.detail).filter(|detail| shown.insert(*detail));
    let details = details.collect::<Vec<_>>().join("\n");
    let mut frame = MessageFrame { page: Page::new(out, options), color: color.into() };
    if options.has_short_warnings && diagnostic.severity == Severity::Warning {
        return frame.short(group, &details, sources);
    }
    frame.corner("╷")?;
    frame.title(diagnostic)?;
    frame.place(group, sources)?;
    frame.paragraph(&details)?;
    if let Some(help) = &diagnostic.help {
        frame.paragraph(&help.plain())?;
    }
    frame.corner("╵")
}

/// Returns the label that starts a diagnostic.
pub fn severity_word(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "Error",
        Severity::Warning => "Warning",
    }
}

/// The box around one diagnostic.
struct MessageFrame<'a> {
    page: Page<'a>,
    /// The color of the border and the highlights.
    color: Style,
}

impl MessageFrame<'_> {
    /// Writes a warning as one paragraph.
    fn short(&mut self, group: &[&Diagnostic], details: &str, sources: &Sources) -> io::Result<()> {
        let [Diagnostic { summary, span, help, .. }, ..] = group else { return Ok(()) };
        let objects = || some_of(group.iter().filter_map(|repeat| repeat.address.as_ref()));
        let place = span.map_or_else(objects, |span| sources.location(span));
        let place = if place.is_empty() { place } else { format!(" ({place})") };
        let gap = if details.contains('\n') { '\n' } else { ' ' };
        let help = help.as_ref().map(Help::plain).unwrap_or_default();
        let text = format!("Warning: {summary}{place}. {details}{gap}{help}");
        let width = self.page.options.width.saturating_sub(EDGE);
        wrap(printable(&text).trim_end(), width).iter().try_for_each(|line| self.line(line))
    }

    fn corner(&mut self, corner: &str) -> io::Result<()> {
        self.page.line(self.page.paint(self.color, corner))
    }

    fn line(&mut self, text: &str) -> io::Result<()> {
        let edge = self.page.paint(self.color, "│");
        let space = if text.is_empty() { "" } else { " " };
        self.page.line(format!("{edge}{space}{text}"))
    }

    fn title(&mut self, diagnostic: &Diagnostic) -> io::Result<()> {
        let word = format!("{}: ", severity_word(diagnostic.severity));
        let word = self.page.paint(self.color.bold(), word);
        let summary = self.page.paint(Tone::Bold, diagnostic.summary);
        self.line(&format!("{word}{summary}"))
    }

    /// Writes an empty line, followed by the wrapped text.
    fn paragraph(&mut self, text: &str) -> io::Result<()> {
        if text.is_empty() {
            return Ok(());
        }
        self.line("")?;
        let width = self.page.options.width.saturating_sub(EDGE);
        wrap(&printable(text), width).iter().try_for_each(|line| self.line(line))
    }

    /// Writes the affected objects, the source snippet and the relevant values.
    fn place(&mut self, group: &[&Diagnostic], sources: &Sources) -> io::Result<()> {
        let [diagnostic, ..] = group else { return Ok(()) };
        let snippet = Snippet::of(diagnostic, sources);
        if snippet.is_none() && diagnostic.address.is_none() && diagnostic.values.is_empty() {
            return Ok(());
        }
        self.line("")?;
        self.objects(group, if snippet.is_some() { "," } else { "" })?;
        if let Some(snippet) = snippet {
            self.source(&snippet)?;
        }
        self.values(&diagnostic.values)
    }

    fn objects(&mut self, group: &[&Diagnostic], comma: &str) -> io::Result<()> {
        let mut addresses: Vec<&str> =
            group.iter().filter_map(|repeat| repeat.address.as_deref()).collect();
        addresses.sort_by_cached_key(|address| natural_sort_key(address));
        addresses.dedup();
        let (named, rest) = addresses.split_at(addresses.len().min(MAX_LISTED));
        named.iter().enumerate().try_for_each(|(index, address)| match (index + 1, rest.len()) {
            (MAX_LISTED, more @ 1..) => {
                self.line(&format!("  with {} and {more} more{comma}", clean(address)))
            }
            _ => self.line(&format!("  with {}{comma}", clean(address))),
        })
    }

    fn source(&mut self, snippet: &Snippet<'_>) -> io::Result<()> {
        let within =
            snippet.header.as_ref().map_or(String::new(), |header| format!(", in {header}"));
        self.line(&format!("  on {} line {}{within}:", clean(snippet.name), snippet.line))?;
        let number = format!("{:>4}: ", snippet.line);
        let max_width = self.page.options.width.saturating_sub(EDGE + number.len()).max(20);
        let [before, marked, after] = snippet.cut(max_width);
        let column = number.len() + before.width();
        // An empty span still gets a caret.
        let carets = self.page.paint(self.color, "^".repeat(marked.width().max(1)));
        let marked = self.page.paint(Style::new().underline(), marked);
        self.line(&format!("{number}{before}{marked}{after}"))?;
        self.line(&format!("{:column$}{carets}", ""))
    }

    fn values(&mut self, values: &[(String, String)]) -> io::Result<()> {
        if values.is_empty() {
            return Ok(());
        }
        self.line("    ├────────────────")?;
        values.iter().try_for_each(|(name, shown)| {
            let name = self.page.paint(Tone::Bold, clean(name));
            self.line(&format!("    │ {name} is {}", clean(&redact::misplaced_secrets(shown))))
        })
    }
}
