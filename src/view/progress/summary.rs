//! The summary after an apply: completed, failed and skipped changes, and how to resume.

use std::io;
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::apply::Outcome;
use quorate_engine::plan::UnreachableHost;

use crate::review::{counts_done, held_back};
use crate::view::page::{Page, Tone};
use crate::wording::text::{capitalized, clean, count, seconds};

/// The command that was run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `apply`
    Apply,
    /// `destroy`
    Destroy,
    /// `restore`
    Restore,
}

impl Command {
    /// Returns the capitalized name.
    pub fn title(self) -> String {
        capitalized(self.name())
    }

    /// Returns the name as typed on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Command::Apply => "apply",
            Command::Destroy => "destroy",
            Command::Restore => "restore",
        }
    }
}

/// Writes the result, and what has not been done. Internal objects that did not start are counted.
pub fn write_summary(
    page: &mut Page<'_>,
    command: Command,
    outcome: &Outcome,
    took: Duration,
    is_internal: &dyn Fn(&InstanceAddr) -> bool,
) -> io::Result<()> {
    // Omit the duration if it is under a second.
    let took = match took.as_secs() {
        0 => String::new(),
        _ => format!(" Took {}.", seconds(took)),
    };
    let title = format!("{}{took}", headline(command, outcome));
    page.gap()?;
    if is_finished(outcome) {
        return page.line(page.paint(Tone::Add, title));
    }
    page.line(page.paint(Tone::Change, title))?;
    write_list(page, "Failed:", outcome.failed.iter().map(|(addr, _)| addr.to_string()))?;
    let in_flight = outcome.in_flight.iter().map(ToString::to_string);
    write_list(page, "In flight (the next run checks these again):", in_flight)?;
    let (internal, named): (Vec<_>, Vec<_>) =
        outcome.skipped.iter().partition(|(addr, _)| is_internal(addr));
    let more =
        if internal.is_empty() { None } else { Some(count(internal.len(), "supporting resource")) };
    let skipped = named.into_iter().map(|(addr, because)| match because {
        Some(other) => format!("{addr} (depends on {other})"),
        None => addr.to_string(),
    });
    write_list(page, "Not started:", skipped.chain(more))
}

/// Returns true if nothing is left to do on any host, apart from the workers in repair.
pub fn is_finished(outcome: &Outcome) -> bool {
    outcome.is_complete() && !outcome.interrupted && !misses_hosts(outcome)
}

fn misses_hosts(outcome: &Outcome) -> bool {
    outcome.unreached.iter().any(|host| !host.is_in_repair)
}

/// Says what waits for unreachable hosts, and suggests `resume_command` if the run is incomplete.
pub fn write_next_command(
    page: &mut Page<'_>,
    outcome: &Outcome,
    resume_command: &str,
) -> io::Result<()> {
    if is_finished(outcome) {
        return Ok(());
    }
    page.gap()?;
    for line in held_back(&outcome.unreached) {
        page.prose(&clean(&line))?;
    }
    if outcome.is_complete() && !outcome.interrupted {
        page.prose("Then run:")?;
        return page.line(format!("  {}", clean(resume_command)));
    }
    let is_saved = outcome.store_error.is_none() && outcome.output_errors.is_empty();
    let saved = if is_saved {
        "All completed changes are saved in the state."
    } else {
        "Some changes could not be saved in the state."
    };
    let has_no_failure = is_saved && outcome.failed.is_empty() && outcome.unhealthy.is_empty();
    let next = if has_no_failure { "To continue, run:" } else { "Fix the cause, then run:" };
    page.prose(&format!("{saved} {next}"))?;
    page.line(format!("  {}", clean(resume_command)))
}

/// `Apply incomplete. Resources: 1 added, 0 changed, 0 destroyed, 1 failed.`
pub fn headline(command: Command, outcome: &Outcome) -> String {
    let result = match (outcome.interrupted, outcome.is_complete()) {
        (true, _) => "interrupted.",
        (false, true) if !misses_hosts(outcome) => "complete!",
        (false, true) if outcome.unreached.iter().all(UnreachableHost::is_left_out) => {
            "incomplete: a worker is left out."
        }
        (false, true) if outcome.unreached.len() == 1 => "incomplete: a host is unreachable.",
        (false, true) => "incomplete: hosts are unreachable.",
        (false, false) if outcome.is_blocked => "stopped before its first change.",
        (false, false) if !outcome.unhealthy.is_empty() => "failed its health check.",
        (false, false) => "incomplete.",
    };
    let done = match command {
        Command::Destroy => format!("{} destroyed", outcome.done.destroy),
        Command::Apply | Command::Restore => counts_done(outcome.done),
    };
    let more = [
        (outcome.failed.len(), "failed"),
        (outcome.in_flight.len(), "in flight"),
        (outcome.skipped.len(), "not started"),
    ];
    let more = more
        .iter()
        .filter(|(number, _)| *number > 0)
        .map(|(number, what)| format!(", {number} {what}"));
    format!("{} {result} Resources: {done}{}.", command.title(), more.collect::<String>())
}

fn write_list(
    page: &mut Page<'_>,
    title: &str,
    rows: impl Iterator<Item = String>,
) -> io::Result<()> {
    let mut rows = rows.peekable();
    if rows.peek().is_some() {
        page.line_after_gap(title)?;
    }
    rows.try_for_each(|row| page.line(format!("  {}", clean(&row))))
}
