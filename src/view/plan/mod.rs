//! Renders a plan for a terminal: drift, the planned changes and the counts. The summary follows.
//!
//! Plans are rendered on one thread. Parallel rendering only helped with thousands of objects.

#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeSet;
use std::io::{self, Write};

use quorate_engine::plan::{Plan, UnreachableHost};
use quorate_engine::scope::{Extent, Goal};

use super::page::{Page, Tone, ViewOptions};
use crate::review::{
    Detail, Mark, Piece, Row, drift, is_folded, mark, no_changes_sentence, outputs, pieces,
    plan_counts, step_line, unreached,
};

/// Writes a plan incrementally, so that a large one starts to appear immediately.
pub fn render(plan: &Plan, options: ViewOptions, out: &mut dyn Write) -> io::Result<()> {
    let mut page = Page::new(out, options);
    write_plan(&mut page, plan)?;
    write_unreached(&mut page, plan)
}

fn write_plan(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    write_drift(page, plan)?;
    if plan.is_no_op() {
        return write_no_changes(page, plan);
    }
    if plan.objects.iter().any(|object| !object.is_unchanged()) {
        write_symbols(page, plan)?;
        write_objects(page, plan)?;
        page.line_after_gap(format!("{} {}.", page.paint(Tone::Bold, "Plan:"), plan_counts(plan)))?;
    }
    if plan.keeps_objects_and_outputs() {
        page.line_after_gap("Only the access to the state changes.")?;
    }
    write_outputs(page, plan)?;
    Ok(())
}

fn write_drift(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rows = drift(plan, page.options.detail);
    if rows.is_empty() {
        return Ok(());
    }
    let title = page.paint(Tone::Read, "Note:");
    let rest = page.paint(Tone::Bold, "Objects have changed outside of Quorate");
    page.line_after_gap(format!("{title} {rest}"))?;
    page.gap()?;
    page.prose("Quorate found these differences between its state and the hosts:")?;
    page.rows(&rows)?;
    page.gap()?;
    page.rule()
}

fn write_no_changes(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rest = match plan.options.goal {
        _ if !plan.unreached.is_empty() => "The reachable hosts need no changes.",
        _ if !plan.failures.is_empty() => "There is a problem that this plan does not solve.",
        Goal::Converge if plan.options.extent != Extent::All => {
            "The selected resources match the configuration."
        }
        Goal::Converge if plan.offline.is_some() => "The state matches the configuration.",
        Goal::Converge => "Your infrastructure matches the configuration.",
        Goal::RenewOnly => "No certificate needs to be renewed.",
        Goal::Destroy => "No objects need to be destroyed.",
    };
    let tone = if plan.failures.is_empty() { Tone::Add } else { Tone::Bold };
    let title = page.paint(tone, "No changes.");
    let rest = page.paint(Tone::Bold, rest);
    page.line_after_gap(format!("{title} {rest}"))?;
    page.gap()?;
    page.prose(&no_changes_sentence(plan))
}

/// Explains the symbols that this plan uses.
fn write_symbols(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let is_full = page.options.detail == Detail::Full;
    let shown = plan
        .objects
        .iter()
        .filter(|object| !object.is_unchanged() && (is_full || !is_folded(plan, object)));
    let mut marks: BTreeSet<Mark> = shown.map(|object| mark(&object.change)).collect();
    if marks.is_empty() {
        return Ok(());
    }
    marks.remove(&Mark::Same);
    if !marks.is_empty() {
        let row = |mark| Row::new(0, mark, meaning(mark));
        page.line_after_gap("Resource actions are indicated with the following symbols:")?;
        page.rows(&marks.into_iter().map(row).collect::<Vec<_>>())?;
    }
    page.line_after_gap("Quorate will perform the following actions:")?;
    page.flush()
}

fn meaning(mark: Mark) -> &'static str {
    match mark {
        Mark::Same => "",
        Mark::Add => "create",
        Mark::Change => "update in-place",
        Mark::Remove => "destroy",
        Mark::Replace => "destroy and then create replacement",
        Mark::ReplaceCreateFirst => "create replacement and then destroy",
        Mark::Read => "read (data resources)",
        Mark::Forget => "remove from the state only",
    }
}

fn write_objects(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    pieces(plan, page.options.detail, &mut |piece| match piece {
        Piece::Title(title) => page.heading(title),
        Piece::Rows(rows) => page.rows(rows),
    })?;
    if page.options.detail != Detail::Full {
        return Ok(());
    }
    let safeguards =
        [("Before any change", &plan.safeguards.before), ("At the end", &plan.final_steps())];
    for (when, steps) in safeguards {
        if !steps.is_empty() {
            page.heading(when)?;
            steps.iter().try_for_each(|step| page.line(format!("    → {}", step_line(step))))?;
        }
    }
    Ok(())
}

fn write_unreached(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rows = unreached(plan);
    if rows.is_empty() {
        return Ok(());
    }
    let is_left_out = plan.unreached.iter().any(UnreachableHost::is_left_out);
    let heading = if is_left_out { "Hosts that are left out:" } else { "Unreachable hosts:" };
    page.line_after_gap(page.paint(Tone::Bold, heading))?;
    page.rows(&rows)?;
    page.gap()?;
    page.prose(
        "These objects could not be refreshed, so this plan skips them. They remain unchanged in \
         the state.",
    )
}

fn write_outputs(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rows = outputs(plan);
    if rows.is_empty() {
        return Ok(());
    }
    page.line_after_gap("Changes to Outputs:")?;
    page.rows(&rows)
}
