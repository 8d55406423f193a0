//! Renders one object of a plan: its action, reasons, diff and steps.

use quorate_engine::addr::{InstanceAddr, Mode};
use quorate_engine::plan::{Action, Cause, Drift, Plan, PlannedObject};
use quorate_engine::provider::Rollback;
use quorate_engine::world::Step;

use super::action::{self, mark};
use super::attributes::{changed, drifted};
use super::causes;
use super::detail::Detail;
use super::folded::{flat_diff, is_folded};
use super::groups::grouped;
use super::objects::{host_of, outside_change};
use super::pem::planned_certificate;
use super::row::{Kind, Mark, Row};
use super::sections::is_shown_elsewhere;
use super::value::{Position, leads};
use super::value_diff::push_difference;
use crate::wording::text::{clean, count};

/// The rendered parts of one planned object.
pub struct Object<'p> {
    /// The object in the plan.
    pub planned: &'p PlannedObject,
    /// The reasons for the change and a summary of the planned certificate, one line each.
    reasons: Vec<String>,
    /// The attribute diff.
    attributes: Vec<Row>,
    detail: Detail,
}

impl<'p> Object<'p> {
    /// Collects the parts to show for an object.
    pub fn new(plan: &Plan, object: &'p PlannedObject, detail: Detail) -> Object<'p> {
        let kind = &object.addr.block.kind;
        let mut causes = plan.causes.get(&object.addr).cloned().unwrap_or_default();
        causes.retain(|(cause, _)| *cause != Cause::Drift || outside_change(object).is_some());
        let certificate = object.change.after().map(|after| planned_certificate(kind, after));
        let mut reasons = action::reasons(object);
        reasons.extend(causes::lines(kind, &causes));
        reasons.extend(certificate.into_iter().flatten());
        let attributes = changed(object, plan.options.goal, detail);
        Object { planned: object, reasons, attributes, detail }
    }

    /// Returns true if the object needs only a title line, with any deletion reason, and its steps.
    fn is_short(&self) -> bool {
        let is_deleted = self.planned.change.action() == Action::Delete;
        self.reasons.len() <= usize::from(is_deleted) && self.attributes.is_empty()
    }

    /// Returns all rows, including the title.
    pub fn rows(&self) -> Vec<Row> {
        let title = title(self.planned);
        if self.is_short() {
            let line = [&[title], self.reasons.as_slice()].concat().join(" ");
            let title = Row::new(0, mark(&self.planned.change), line);
            return [title].into_iter().chain(self.steps()).collect();
        }
        let title = [Row::gap(), Row::of(Kind::Title, format!("# {title}"))];
        title.into_iter().chain(self.body()).collect()
    }

    /// Returns the rows for the reasons, attributes and steps.
    pub fn body(&self) -> Vec<Row> {
        let reason = |reason: &String| Row::of(Kind::Reason, format!("# {reason}"));
        let mut rows: Vec<Row> = self.reasons.iter().map(reason).collect();
        push_block(&mut rows, mark(&self.planned.change), &self.planned.addr, &self.attributes);
        rows.extend(self.steps());
        rows
    }

    fn steps(&self) -> impl Iterator<Item = Row> {
        let steps = self.planned.change.steps().into_iter();
        let is_repeated = |step: &Step| is_shown_elsewhere(self.planned, step);
        let shown = steps.filter(move |step| self.detail == Detail::Full || !is_repeated(step));
        let shown = shown.map(|step| Row::of(Kind::Step, format!("→ {}", step_line(step))));
        shown.chain(self.planned.change.rollbacks().map(rollback_row))
    }
}

fn rollback_row(rollback: &Rollback) -> Row {
    let steps: Vec<String> = rollback.steps.iter().map(|step| step.op.to_string()).collect();
    Row::of(Kind::Step, clean(&format!("↩ on failure, roll back: {}", steps.join("; "))))
}

/// `pki_ca.etcd will be created`
pub fn title(object: &PlannedObject) -> String {
    match &object.moved_from {
        Some(from) if object.change.action() == Action::NoOp => {
            format!("{from} has moved to {}", object.addr)
        }
        _ => format!("{} {}", object.addr, action::of(object)),
    }
}

/// Appends the attributes inside their `resource` or `data` block, unless there are none.
fn push_block(rows: &mut Vec<Row>, mark: Mark, addr: &InstanceAddr, attributes: &[Row]) {
    if attributes.is_empty() {
        return;
    }
    let word = if addr.block.mode == Mode::Data { "data" } else { "resource" };
    let header = format!("{word} \"{}\" \"{}\" {{", addr.block.kind, addr.block.name);
    rows.push(Row::new(0, mark, header));
    rows.extend_from_slice(attributes);
    rows.push(Row::new(0, Mark::Same, "}"));
}

/// `infra0: write /etc/… (0600 root:root)`
pub fn step_line(step: &Step) -> String {
    let host = step.host.as_ref().map(|host| format!("{host}: ")).unwrap_or_default();
    clean(&format!("{host}{}", step.op)).into_owned()
}

/// Returns the object's address in the state, before any move.
fn previous_addr(object: &PlannedObject) -> &InstanceAddr {
    object.moved_from.as_ref().unwrap_or(&object.addr)
}

/// Returns the rows for the drift between the state and the hosts.
pub fn drift(plan: &Plan, detail: Detail) -> Vec<Row> {
    // A reinstalled host has lost every object. The folded lines name them, as "recreate".
    let (recreated, others): (Vec<_>, Vec<_>) = plan.objects.iter().partition(|object| {
        detail == Detail::Brief && action::is_recreated(object) && is_folded(plan, object)
    });
    let mut rows = Vec::new();
    if !recreated.is_empty() {
        rows.push(Row::gap());
    }
    let by_host = recreated.iter().map(|object| (host_of(object).unwrap_or("no host"), object));
    for (host, objects) in grouped(by_host) {
        let line = format!("# Deleted on {host}: {} to recreate", count(objects.len(), "resource"));
        rows.push(Row::of(Kind::Title, line));
    }
    for object in others {
        let Some(drift) = outside_change(object) else { continue };
        if rows.last().is_none_or(|row| row.kind != Kind::Title) {
            rows.push(Row::gap());
        }
        rows.push(Row::of(Kind::Title, format!("# {}", drift_title(object, drift))));
        push_block(&mut rows, Mark::Change, previous_addr(object), &drifted(object, drift));
    }
    rows
}

/// `host_file.motd has changed (on infra0)`
pub fn drift_title(object: &PlannedObject, drift: &Drift) -> String {
    let happened = match drift {
        Drift::Gone { .. } => "has been deleted",
        Drift::Changed { .. } if object.is_resumed => "has changed, perhaps in the unfinished run",
        Drift::Changed { .. } => "has changed",
    };
    let host = host_of(object).map(|host| format!(" (on {host})")).unwrap_or_default();
    format!("{} {happened}{host}", previous_addr(object))
}

/// Returns the rows for the changed outputs.
pub fn outputs(plan: &Plan) -> Vec<Row> {
    let changed = || plan.outputs.iter().filter(|(_, output)| output.before != output.after);
    let mut rows = Vec::new();
    for ((name, output), lead) in changed().zip(&leads(changed().map(|(name, _)| name))) {
        let old = output.before.as_ref();
        let new = output.after.as_ref();
        let is_list = old.into_iter().chain(new).all(|value| value.elements().is_some());
        if is_list && !plan.builtin.is_empty() {
            rows.extend(flat_diff(0, name, old, new).concat());
            continue;
        }
        let at = Position { level: 0, mark: Mark::Same, lead, tail: "" };
        push_difference(&mut rows, at, old, new);
    }
    rows
}
