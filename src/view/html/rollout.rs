//! Draws the timeline of a plan as a table, with a row for each step and a column for each machine.
//!
//! A table needs no script, wraps its text, and can be read aloud. Every state has a symbol, so
//! that none depends on color.

use std::collections::BTreeSet;
use std::io::{self, Write};

use quorate_engine::plan::Plan;
use quorate_engine::provider::machines::{ApiServerEffect, Drain, MachineAction, NoDrain};
use quorate_engine::quorum::MemberChangeKind;

use super::escape::escape;
use crate::review::{Availability, Summary, TimelineStep, describe_app, machine_names};
use crate::wording::text::natural_sort_key;

/// The number of machines whose names fit side by side without being turned.
const MAX_UPRIGHT_NAMES: usize = 8;

/// The number of machines that each get a column. With more, the workers share one, because each
/// also has a row, and the page would grow with the square of their number.
const MAX_COLUMNS: usize = 64;

/// A column of the table.
enum Column<'p> {
    Machine(Machine<'p>),
    /// Shows the worker that takes its turn in each step.
    Workers,
}

/// A machine that has its own column.
struct Machine<'p> {
    name: &'p str,
    /// The indices of the steps in which it joins or leaves, and which of the two it does.
    movements: Vec<(usize, Mark)>,
}

/// What is true of a machine during a step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Joins,
    Leaves,
    MemberDown,
    ApiServerDown,
    PodsStop,
    Changes,
    Serves,
}

impl Mark {
    /// Returns its symbol, its class and its meaning.
    fn style(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Mark::Joins => ("+", "joins", "joins"),
            Mark::Leaves => ("−", "leaves", "leaves"),
            Mark::MemberDown => ("E", "down", "its etcd member is down"),
            Mark::ApiServerDown => ("A", "down", "its API server is down"),
            Mark::PodsStop => ("P", "down", "its pods are evicted or stop"),
            Mark::Changes => ("~", "changes", "changes, and keeps serving"),
            Mark::Serves => ("·", "serves", "serves"),
        }
    }
}

/// Writes the table and its legend, unless no machine takes a turn.
pub fn write(plan: &Plan, summary: &Summary, out: &mut dyn Write) -> io::Result<()> {
    let steps = &summary.order().steps;
    if steps.is_empty() {
        return Ok(());
    }
    let columns = columns(plan, steps);
    let class = if columns.len() > MAX_UPRIGHT_NAMES { "rollout many" } else { "rollout" };
    write!(
        out,
        "<section><h2 id=\"rollout\">Rollout</h2>\n<div class=\"scrolls\" tabindex=\"0\" \
         role=\"region\" aria-labelledby=\"rollout\"><table class=\"{class}\">\n\
         <thead><tr><th scope=\"col\">Step</th><th scope=\"col\">Meanwhile</th>"
    )?;
    for column in &columns {
        let name = match column {
            Column::Machine(machine) => machine.name,
            Column::Workers => "The step's worker",
        };
        write!(out, "<th scope=\"col\" class=\"machine\"><span>{}</span></th>", escape(name))?;
    }
    writeln!(out, "</tr></thead>\n<tbody>")?;
    let mut used = BTreeSet::new();
    for (index, step) in steps.iter().enumerate() {
        if summary.rollback().point_of_no_return == Some(index + 1) {
            writeln!(
                out,
                "<tr class=\"final\"><td colspan=\"{}\">▼ Point of no return: from here on, the \
                 change cannot be undone</td></tr>",
                columns.len() + 2
            )?;
        }
        write_step(step, index + 1, out)?;
        for column in &columns {
            let marks = match (column, step.machine.as_deref()) {
                (Column::Machine(machine), _) => machine.marks(step, index),
                (Column::Workers, Some(name)) if is_turn_of_worker(step, &columns) => {
                    effects(name, step)
                }
                (Column::Workers, _) => Vec::new(),
            };
            write_cell(&marks, out)?;
            used.extend(marks);
        }
        writeln!(out, "</tr>")?;
    }
    write!(out, "</tbody></table></div>\n<ul class=\"legend\">")?;
    for (symbol, class, meaning) in used.into_iter().map(Mark::style) {
        write!(out, "<li><b class=\"{class}\">{symbol}</b> {meaning}</li>")?;
    }
    writeln!(out, "</ul></section>")
}

fn columns<'p>(plan: &'p Plan, steps: &'p [TimelineStep]) -> Vec<Column<'p>> {
    let mut names: BTreeSet<&str> = machine_names(plan);
    names.extend(steps.iter().filter_map(|step| step.machine.as_deref()));
    let workers_share_column = names.len() > MAX_COLUMNS;
    if workers_share_column {
        names = affected_servers(steps);
    }
    let mut names = Vec::from_iter(names);
    names.sort_by_cached_key(|name| natural_sort_key(name));
    if names.len() > MAX_UPRIGHT_NAMES {
        // The eye can follow a diagonal through many columns.
        names.sort_by_cached_key(|name| {
            steps.iter().position(|step| step.machine.as_deref() == Some(name))
        });
    }
    let machine = |name| Column::Machine(Machine::new(name, steps));
    let mut columns: Vec<Column<'_>> = names.into_iter().map(machine).collect();
    if workers_share_column {
        columns.push(Column::Workers);
    }
    columns
}

/// Returns the machines whose etcd member or API server changes or is down in some step.
fn affected_servers(steps: &[TimelineStep]) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for step in steps {
        let is_control_plane = step.node.as_ref().is_some_and(|node| {
            node.api_server != ApiServerEffect::None || node.api_servers.contains_key(&node.name)
        });
        if step.member.is_some() || is_control_plane {
            names.extend(step.machine.as_deref());
        }
        for service in step.etcd.iter().chain(&step.api_servers) {
            names.extend(service.down.iter().map(String::as_str));
        }
    }
    names
}

fn is_turn_of_worker(step: &TimelineStep, columns: &[Column<'_>]) -> bool {
    !columns.iter().any(|column| match column {
        Column::Machine(machine) => step.machine.as_deref() == Some(machine.name),
        Column::Workers => false,
    })
}

/// Begins the row of a step, with what happens and what is up.
fn write_step(step: &TimelineStep, number: usize, out: &mut dyn Write) -> io::Result<()> {
    let overlap = if step.may_overlap { " (may overlap the previous step)" } else { "" };
    write!(out, "<tr><th scope=\"row\">{number}. {}{overlap}</th><td>", escape(&step.description))?;
    let etcd = step.etcd.as_ref().map(|etcd| (etcd, etcd.describe_etcd()));
    let api = step.api_servers.as_ref().map(|api| (api, api.describe_api_servers()));
    for (availability, sentence) in etcd.into_iter().chain(api) {
        match availability.tolerance {
            Some(1..) => write!(out, "<div>{sentence}</div>")?,
            _ => write!(out, "<div class=\"risk\">⚠ {sentence}</div>")?,
        }
    }
    if let Some(app) = &step.app {
        let sentence = describe_app(app);
        match app.up {
            0 => write!(out, "<div class=\"risk\">⚠ {}</div>", escape(&sentence))?,
            _ => write!(out, "<div>{}</div>", escape(&sentence))?,
        }
    }
    write!(out, "</td>")
}

fn write_cell(marks: &[Mark], out: &mut dyn Write) -> io::Result<()> {
    let Some((_, class, _)) = marks.first().map(|mark| mark.style()) else {
        return write!(out, "<td class=\"machine\"></td>");
    };
    let symbols: String = marks.iter().map(|mark| mark.style().0).collect();
    let meanings: Vec<&str> = marks.iter().map(|mark| mark.style().2).collect();
    write!(out, "<td class=\"machine {class}\" title=\"{}\">{symbols}</td>", meanings.join(", "))
}

impl<'p> Machine<'p> {
    fn new(name: &'p str, steps: &[TimelineStep]) -> Machine<'p> {
        let mut movements = Vec::new();
        for (index, step) in steps.iter().enumerate() {
            if step.machine.as_deref() == Some(name) {
                movements.extend(movement(step).map(|mark| (index, mark)));
            }
        }
        Machine { name, movements }
    }

    /// Returns what is true of the machine during the step at `index`. That is nothing if it has
    /// left, or has yet to join.
    fn marks(&self, step: &TimelineStep, index: usize) -> Vec<Mark> {
        let effects = effects(self.name, step);
        if !effects.is_empty() || step.machine.is_none() {
            return effects;
        }
        // A machine that is both a member and a node joins twice, and leaves twice.
        let last = self.movements.iter().rfind(|(at, _)| *at < index).map(|(_, mark)| *mark);
        let next = self.movements.iter().find(|(at, _)| *at >= index).map(|(_, mark)| *mark);
        let is_absent = match (last, next) {
            (None, Some(Mark::Joins)) => true,
            (Some(Mark::Leaves), next) => next != Some(Mark::Leaves),
            _ => false,
        };
        if is_absent { Vec::new() } else { vec![Mark::Serves] }
    }
}

/// Returns what happens to a machine during a step, and what of it is down meanwhile.
fn effects(name: &str, step: &TimelineStep) -> Vec<Mark> {
    let is_own_step = step.machine.as_deref() == Some(name);
    let mut marks = Vec::new();
    if is_own_step {
        marks.extend(movement(step));
    }
    let is_down = |service: &Option<Availability>| {
        service.as_ref().is_some_and(|service| service.down.iter().any(|down| down == name))
    };
    if is_down(&step.etcd) {
        marks.push(Mark::MemberDown);
    }
    if is_down(&step.api_servers) {
        marks.push(Mark::ApiServerDown);
    }
    if is_own_step && step.node.as_ref().is_some_and(|node| stops_pods(&node.drain)) {
        marks.push(Mark::PodsStop);
    }
    if is_own_step && marks.is_empty() {
        marks.push(Mark::Changes);
    }
    marks
}

fn movement(step: &TimelineStep) -> Option<Mark> {
    match (step.member, step.node.as_ref().map(|node| &node.action)) {
        (Some(MemberChangeKind::Join), _) | (_, Some(MachineAction::Join)) => Some(Mark::Joins),
        (Some(MemberChangeKind::Leave), _) | (_, Some(MachineAction::Remove)) => Some(Mark::Leaves),
        _ => None,
    }
}

fn stops_pods(drain: &Drain) -> bool {
    !matches!(drain, Drain::NotNeeded | Drain::Skipped(NoDrain::Lost | NoDrain::NotRegistered))
}
