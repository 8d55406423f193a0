//! Renders a plan for a terminal: the member rollout, drift, the planned changes and the counts.

#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeSet;
use std::io::{self, Write};

use quorate_engine::diag::Severity;
use quorate_engine::plan::{Goal, Plan, Refresh};

use super::page::{Page, Tone, ViewOptions};
use crate::review::rollout;
use crate::review::{
    Mark, NOT_REFRESHED, Row, drift, hidden_sentence, losses, mark, no_changes_sentence, outputs,
    pieces, plan_counts, unreached,
};

/// Writes a plan incrementally, so that a large one starts to appear immediately.
pub fn render(plan: &Plan, options: ViewOptions, out: &mut dyn Write) -> io::Result<()> {
    let mut page = Page::new(out, options);
    write_plan(&mut page, plan)?;
    write_unreached(&mut page, plan)
}

fn write_plan(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    write_rollouts(page, plan)?;
    write_drift(page, plan)?;
    if plan.is_no_op() {
        return write_no_changes(page, plan);
    }
    if plan.options.goal == Goal::RefreshOnly {
        write_refresh(page)?;
        return write_outputs(page, plan);
    }
    if plan.objects.iter().any(|object| !object.is_unchanged()) {
        write_symbols(page, plan)?;
        write_objects(page, plan)?;
        let safeguards = rollout::safeguards(&plan.safeguards);
        if !safeguards.is_empty() {
            page.gap()?;
            safeguards.iter().try_for_each(|sentence| page.prose(sentence))?;
        }
        write_losses(page, plan)?;
        page.line_after_gap(format!("{} {}.", page.paint(Tone::Bold, "Plan:"), plan_counts(plan)))?;
    }
    write_outputs(page, plan)?;
    if plan.options.refresh == Refresh::Disabled {
        page.gap()?;
        page.prose(NOT_REFRESHED)?;
    }
    Ok(())
}

fn write_drift(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rows = drift(plan);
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

/// Explains that a refresh-only plan only updates the state.
fn write_refresh(page: &mut Page<'_>) -> io::Result<()> {
    page.gap()?;
    page.prose(
        "This is a refresh-only plan, so Quorate will not take any actions to undo these. If you \
         were expecting these changes then you can apply this plan to record the updated values in \
         the state without changing any host.",
    )
}

fn write_no_changes(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rest = match plan.options.goal {
        _ if !plan.unreached.is_empty() => "The reachable hosts need no changes.",
        _ if plan.warnings.iter().any(|found| found.severity == Severity::Error) => {
            "The cluster has a problem that an apply cannot fix."
        }
        Goal::Converge => "Your infrastructure matches the configuration.",
        Goal::RefreshOnly => "Your infrastructure still matches the state.",
        Goal::RenewOnly => "No certificate needs to be renewed.",
        Goal::Destroy => "No objects need to be destroyed.",
    };
    let title = page.paint(Tone::Add, "No changes.");
    let rest = page.paint(Tone::Bold, rest);
    page.line_after_gap(format!("{title} {rest}"))?;
    page.gap()?;
    page.prose(no_changes_sentence(plan))
}

/// Explains the symbols that this plan uses.
fn write_symbols(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let mut marks: BTreeSet<Mark> = plan.objects.iter().map(|o| mark(&o.change)).collect();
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
    let hidden = pieces(plan, page.options.detail, &mut |piece| {
        if let Some(title) = &piece.title {
            page.heading(title)?;
        }
        page.rows(&piece.rows)
    })?;
    let Some(sentence) = hidden_sentence(hidden) else { return Ok(()) };
    page.gap()?;
    page.prose(&sentence)
}

fn write_rollouts(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    for rollout in &plan.rollouts {
        page.gap()?;
        page.prose(&rollout::sentence(rollout))?;
        for row in rollout::rows(rollout) {
            page.rows(&[Row::new(0, Mark::Same, row)])?;
        }
        if let Some(pause) = rollout::downtime_warning(rollout) {
            page.prose(&pause)?;
        }
    }
    Ok(())
}

/// The maximum number of permanent deletions to list. The rest are counted.
const MAX_LISTED: usize = 20;

fn write_losses(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let losses = losses(plan);
    if losses.is_empty() {
        return Ok(());
    }
    page.line_after_gap(page.paint(Tone::Remove, "Will be permanently deleted:"))?;
    let more = losses.len().saturating_sub(MAX_LISTED);
    let more = (more > 0).then(|| format!("and {more} more"));
    let rows = losses.into_iter().take(MAX_LISTED).chain(more);
    page.rows(&rows.map(|loss| Row::new(0, Mark::Same, loss)).collect::<Vec<_>>())
}

fn write_unreached(page: &mut Page<'_>, plan: &Plan) -> io::Result<()> {
    let rows = unreached(plan);
    if rows.is_empty() {
        return Ok(());
    }
    page.line_after_gap(page.paint(Tone::Bold, "Unreachable hosts:"))?;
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
