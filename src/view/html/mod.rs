//! Renders a plan as a self-contained HTML page: the summary, a drawing of the rollout, and every
//! changed object in full.

mod escape;
mod rollout;
#[cfg(test)]
mod tests;

use std::io::{self, Write};

use quorate_engine::plan::{Action, Plan, Summary};
use quorate_engine::world::Step;

use super::notice::{Notice, Origin};
use crate::review::{
    self, Detail, Kind, Mark, Object, Place, Row, Section, counts, drift, no_changes_sentence,
    outputs, sections, step_line, title,
};
use crate::wording::invocation::Invocation;
use crate::wording::text::count;
use escape::escape;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("script.js");
/// The script's hash for the Content Security Policy, which blocks all other scripts.
const SCRIPT_SHA256: &str = "2xKJuAv8BeW6NNfo2nX2VUYc7qYZthCukFhNYFo9MsU=";

/// Writes the page.
pub fn render(
    plan: &Plan,
    origin: &Origin,
    notices: &[Notice],
    out: &mut dyn Write,
) -> io::Result<()> {
    let sections = sections(plan, Detail::Full);
    let summary = review::Summary::of(plan, []);
    write_head(plan, &summary, origin, notices, out)?;
    rollout::write(plan, &summary, out)?;
    write_contents(plan, &sections, out)?;
    write_part("Changed outside of Quorate", &drift(plan, Detail::Full), out)?;
    write_part("Before any change", &step_rows(&plan.safeguards.before), out)?;
    write_sections(plan, &sections, out)?;
    write_part("At the end", &step_rows(&plan.final_steps()), out)?;
    write_part("Outputs", &outputs(plan), out)?;
    write!(out, "</main>\n<script>{SCRIPT}</script>\n</body>\n</html>\n")
}

fn step_rows(steps: &[Step]) -> Vec<Row> {
    steps.iter().map(|step| Row::of(Kind::Step, step_line(step))).collect()
}

fn write_head(
    plan: &Plan,
    summary: &review::Summary,
    origin: &Origin,
    notices: &[Notice],
    out: &mut dyn Write,
) -> io::Result<()> {
    let Summary { import, add, change, destroy } = plan.summary();
    let import = match import {
        0 => String::new(),
        import => format!("<span class=\"import\">{import} to import</span>, "),
    };
    write!(
        out,
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src \
         'unsafe-inline'; script-src 'sha256-{SCRIPT_SHA256}'\">\n\
         <title>Quorate plan: {counts}</title>\n\
         <style>{STYLE}</style>\n</head>\n<body>\n<a class=\"skip\" href=\"#objects\">Skip to the \
         objects</a>\n<header>\n<h1>Quorate plan</h1>\n<p class=\"counts\">{import}<span \
         class=\"add\">{add} to add</span>, <span class=\"change\">{change} to change</span>, \
         <span class=\"destroy\">{destroy} to destroy</span></p>\n",
        counts = counts(plan.summary()),
    )?;
    writeln!(out, "<p class=\"origin\">{}</p>", escape(&origin.to_string()))?;
    if let Some(line) = summary.last_line() {
        writeln!(out, "<p class=\"final\">{line}</p>")?;
    }
    write_summary(summary, out)?;
    for notice in notices {
        let lines: Vec<String> = notice.sentence().lines().map(escape).collect();
        writeln!(out, "<p class=\"warning\">Warning: {}</p>", lines.join("<br>"))?;
    }
    write!(out, "</header>\n<main>\n")
}

fn write_summary(summary: &review::Summary, out: &mut dyn Write) -> io::Result<()> {
    write!(out, "<dl class=\"summary\">")?;
    for (label, lines) in summary.fields(&Invocation::default()) {
        write!(out, "<dt>{label}</dt>")?;
        if label == "Order" && !summary.order().steps.is_empty() {
            let steps = count(summary.order().steps.len(), "step");
            writeln!(out, "<dd><a href=\"#rollout\">{steps}, drawn below</a></dd>")?;
            continue;
        }
        lines.iter().try_for_each(|line| writeln!(out, "<dd>{}</dd>", escape(line)))?;
    }
    writeln!(out, "</dl>")
}

fn write_contents(plan: &Plan, sections: &[Section<'_>], out: &mut dyn Write) -> io::Result<()> {
    if plan.is_no_op() {
        return writeln!(out, "<p>No changes. {}</p>", escape(&no_changes_sentence(plan)));
    }
    if sections.is_empty() {
        return Ok(());
    }
    write!(out, "<nav aria-label=\"Sections\"><ul>")?;
    for (index, section) in sections.iter().enumerate() {
        write!(out, "<li><a href=\"#s{index}\">{}</a></li>", escape(&section.title()))?;
    }
    writeln!(out, "</ul></nav>")
}

/// Writes rows under a heading, unless there are none.
fn write_part(heading: &str, rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    writeln!(out, "<section><h2>{heading}</h2>")?;
    write_rows(rows, out)?;
    writeln!(out, "</section>")
}

fn write_sections(plan: &Plan, sections: &[Section<'_>], out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "<div id=\"objects\"><p class=\"tools\" hidden><label>Filter objects <input \
         type=\"search\" id=\"filter\"></label> <button type=\"button\" id=\"fold\">Collapse all\
         </button> <output id=\"shown\" aria-live=\"polite\"></output></p>"
    )?;
    for (index, section) in sections.iter().enumerate() {
        writeln!(out, "<section id=\"s{index}\"><h2>{}</h2>", escape(&section.title()))?;
        // State-only changes start collapsed, because few reviewers need them.
        let open = if section.place == Place::State { "" } else { "open " };
        for object in &section.objects {
            write_object(&Object::new(plan, object, Detail::Full), open, out)?;
        }
        writeln!(out, "</section>")?;
    }
    writeln!(out, "</div>")
}

fn write_object(object: &Object<'_>, open: &str, out: &mut dyn Write) -> io::Result<()> {
    let class = match object.planned.change.action() {
        Action::Create => "add",
        Action::Update => "change",
        Action::Replace => "replace",
        Action::Delete => "destroy",
        Action::Read | Action::Forget | Action::NoOp => "other",
    };
    let title = escape(&title(object.planned));
    writeln!(out, "<details {open}class=\"object {class}\"><summary>{title}</summary>")?;
    write_rows(&object.body(), out)?;
    writeln!(out, "</details>")
}

/// Writes rows colored by kind. The symbols are kept for readers who cannot see color.
fn write_rows(rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
    write!(out, "<pre>")?;
    let gaps = rows.iter().take_while(|row| row.kind == Kind::Gap).count();
    for row in &rows[gaps..] {
        match class(row) {
            Some(class) => writeln!(out, "<span class=\"{class}\">{}</span>", escape(&row.line()))?,
            None => writeln!(out, "{}", escape(&row.line()))?,
        }
    }
    writeln!(out, "</pre>")
}

fn class(row: &Row) -> Option<&'static str> {
    match (row.kind, row.mark) {
        (Kind::Step, _) => Some("step"),
        (Kind::Remark | Kind::Reason, _) => Some("remark"),
        (_, Mark::Add) => Some("add"),
        (_, Mark::Remove) => Some("destroy"),
        (_, Mark::Change | Mark::Replace | Mark::ReplaceCreateFirst) => Some("change"),
        _ => None,
    }
}
