//! Diagnostics in Terraform's JSON format.

use quorate_engine::advice::Help;
use quorate_engine::diag::{Diagnostic, Diagnostics, Severity};
use quorate_engine::redact::misplaced_secrets;
use quorate_engine::source::{Position, SourceText, Sources, Span};
use serde_json::{Value as Json, json};

use super::{ordered, printable};

/// Builds the output of `validate -json`.
pub fn validation_json(diagnostics: &Diagnostics, sources: &Sources) -> Json {
    let sorted = ordered(diagnostics);
    let errors = sorted.iter().filter(|diagnostic| diagnostic.severity == Severity::Error).count();
    let entries = sorted.iter().map(|diagnostic| diagnostic_json(diagnostic, sources));
    json!({
        "format_version": "1.0",
        "valid": errors == 0,
        "error_count": errors,
        "warning_count": sorted.len() - errors,
        "diagnostics": entries.collect::<Vec<_>>(),
    })
}

/// Converts one diagnostic to JSON.
pub fn diagnostic_json(diagnostic: &Diagnostic, sources: &Sources) -> Json {
    let mut object = json!({
        "severity": match diagnostic.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        },
        "summary": diagnostic.summary,
        "detail": detail(diagnostic),
    });
    if let Some(address) = &diagnostic.address {
        object["address"] = json!(address);
    }
    if let Some(next) = &diagnostic.next {
        object["next"] = json!(next);
    }
    let source = diagnostic.span.and_then(|span| Some((span, sources.get(span.source)?)));
    if let Some((span, source)) = source {
        let marked = marked(source, span);
        object["range"] = range(source, marked);
        object["snippet"] = snippet(diagnostic, source, marked);
    }
    object
}

/// Joins the detail and the help, since the format has no field for the help.
fn detail(diagnostic: &Diagnostic) -> String {
    let help = diagnostic.help.as_ref().map(Help::plain);
    let parts = [Some(diagnostic.detail.as_str()), help.as_deref()];
    let parts: Vec<&str> = parts.into_iter().flatten().filter(|part| !part.is_empty()).collect();
    printable(&parts.join("\n\n"))
}

/// Returns the span to highlight. An empty span is widened to one byte.
fn marked(source: &SourceText, span: Span) -> Span {
    let start = source.floor(span.start);
    let end = source.floor(span.end);
    let end = if end <= start { start + 1 } else { end };
    Span { start, end, ..span }
}

fn range(source: &SourceText, span: Span) -> Json {
    let place =
        |Position { line, column, byte }| json!({ "line": line, "column": column, "byte": byte });
    let start = source.position(span.start);
    let mut end = source.position(span.end);
    if end.byte < span.end {
        // Past the end of the text.
        end = Position { column: end.column + 1, byte: span.end, ..end };
    }
    json!({ "filename": source.name, "start": place(start), "end": place(end) })
}

fn snippet(diagnostic: &Diagnostic, source: &SourceText, marked: Span) -> Json {
    let context = diagnostic.context.filter(|context| context.source == marked.source);
    let shown = context.map_or(marked, |context| Span {
        start: context.start.min(marked.start),
        end: context.end.max(marked.end),
        ..marked
    });
    let (first, code) = lines(source, shown);
    let begin = first.byte;
    let offset = |byte: u32| (byte.saturating_sub(begin) as usize).min(code.len());
    let values = diagnostic
        .values
        .iter()
        .map(|(name, shown)| json!({ "traversal": name, "statement": format!("is {}", misplaced_secrets(shown)) }));
    json!({
        "context": source.header(source.position(marked.start).line),
        "code": misplaced_secrets(code),
        "start_line": first.line,
        "highlight_start_offset": offset(marked.start),
        "highlight_end_offset": offset(marked.end),
        "values": values.collect::<Vec<_>>(),
    })
}

/// Returns the start position and the full text of the lines that a span covers.
fn lines(source: &SourceText, span: Span) -> (Position, &str) {
    let first = source.position(span.start).line;
    let last = source.position(span.end.saturating_sub(1)).line;
    let begin = source.line_start(first);
    let end = source.line_start(last) as usize + source.line(last).len();
    let code = source.text.get(begin as usize..end).unwrap_or("");
    (Position { line: first, column: 1, byte: begin }, code)
}
