//! Selects the attributes to show in a plan. Derived values, and values that the title or a step
//! already shows, are hidden.

use quorate_engine::addr::Key;
use quorate_engine::plan::{Action, Change, Drift, PlannedObject, ReplaceReason};
use quorate_engine::provider::schema::Role;
use quorate_engine::scope::Goal;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::Op;

use super::detail::Detail;
use super::objects::host_of;
use super::resource_type::ResourceType;
use super::row::{Mark, Row};
use super::schemas::{attr, schema};
use super::value::{Position, brief, is_multi_line, leads};
use super::value_diff::{names, push_difference};

/// How an attribute is shown.
enum Show {
    Full,
    /// Shows only the size of drifted text. The diff appears with the change that reverts it.
    Restored,
    Hidden,
}

/// Attributes of a new certificate that its steps or summary already show, or that all certificates
/// of a cluster share.
const IMPLIED_CERTIFICATE_ATTRS: [&str; 11] = [
    "address",
    "ca",
    "common_name",
    "group",
    "kubernetes_version",
    "organizations",
    "owner",
    "profile",
    "sans",
    "uses",
    "validity_hours",
];

/// Returns the attribute rows of a change.
pub fn changed(object: &PlannedObject, goal: Goal, detail: Detail) -> Vec<Row> {
    let change = &object.change;
    let (before, after) = match change {
        Change::NoOp { object: value } if object.importing.is_some() => (None, Some(value)),
        Change::NoOp { .. } | Change::Forget { .. } => return Default::default(),
        _ => (change.before(), change.after()),
    };
    let because = match change {
        Change::Replace { because, .. } => because.as_slice(),
        _ => &[],
    };
    let show = |name: &Text, before: Option<&Value>, after: Option<&Value>| match detail {
        _ if before == after => Show::Hidden,
        _ if is_observation(object, name, [before, after]) => Show::Hidden,
        Detail::Brief if is_hidden(object, goal, name, [before, after]) => Show::Hidden,
        _ => Show::Full,
    };
    let mut rows = differences(before, after, because, show);
    if change.action() == Action::NoOp {
        // Importing does not change the object.
        rows.iter_mut().for_each(|row| row.mark = Mark::Same);
    }
    rows
}

/// Returns true for what a refresh has found, and whose difference is not a change. The state does
/// not keep all of it, which would look like the removal of settings and keys.
fn is_observation(object: &PlannedObject, name: &str, values: [Option<&Value>; 2]) -> bool {
    let [old, new] = values.map(|value| value.unwrap_or(&Value::NULL));
    let Some(attr) = attr(&object.addr.block.kind, name) else { return false };
    attr.is_internal && attr.role == Role::Computed && (attr.same)(old, new)
}

/// Returns true if a brief plan omits an attribute with these old and new values.
pub fn is_hidden(
    object: &PlannedObject,
    goal: Goal,
    name: &str,
    [old, new]: [Option<&Value>; 2],
) -> bool {
    let kind = &object.addr.block.kind;
    let is_implied = match object.change.action() {
        // The steps show what is removed, unless the object exists only in the state.
        Action::Delete => goal == Goal::Destroy || schema(kind).is_some(),
        Action::Create => {
            ResourceType::of(&object.addr).is_pki() && IMPLIED_CERTIFICATE_ATTRS.contains(&name)
        }
        _ => false,
    };
    is_implied || is_derived(object, name, old, new)
}

/// Returns the attributes that drifted. If the plan changes a multi-line text again, its diff is
/// shown with that change instead.
pub fn drifted(object: &PlannedObject, drift: &Drift) -> Vec<Row> {
    let Drift::Changed { stored, seen } = drift else { return Vec::new() };
    let kind = &object.addr.block.kind;
    let planned = object.change.after();
    let show = |name: &Text, before: Option<&Value>, after: Option<&Value>| {
        let is_internal = attr(kind, name).is_some_and(|attr| attr.is_internal);
        let mut texts = [before, after].into_iter().flatten().filter_map(Value::as_str);
        let stays = planned.and_then(|planned| planned.attr(name)) == after;
        if before == after || is_internal {
            Show::Hidden
        } else if !stays && texts.any(is_multi_line) {
            Show::Restored
        } else {
            Show::Full
        }
    };
    differences(Some(stored), Some(seen), &[], show)
}

fn differences(
    before: Option<&Value>,
    after: Option<&Value>,
    because: &[ReplaceReason],
    show: impl Fn(&Text, Option<&Value>, Option<&Value>) -> Show,
) -> Vec<Row> {
    // Treat null attributes as absent.
    let old = |name: &Text| before?.attr(name).filter(|value| !value.is_null());
    let new = |name: &Text| after?.attr(name).filter(|value| !value.is_null());
    let mut shown = Vec::new();
    for name in names([before, after]) {
        match (old(name), new(name)) {
            (None, None) => {}
            (before, after) => match show(name, before, after) {
                Show::Hidden => {}
                how => shown.push((name, before, after, how)),
            },
        }
    }
    let mut rows = Vec::new();
    let leads = leads(shown.iter().map(|(name, ..)| *name));
    for ((name, before, after, how), lead) in shown.into_iter().zip(&leads) {
        let is_reason = because.contains(&ReplaceReason::Attribute(name.to_string()));
        let tail = if is_reason { " # forces replacement" } else { "" };
        let at = Position { level: 1, mark: Mark::Same, lead, tail };
        match how {
            Show::Restored => rows.push(restored(at, before, after)),
            _ => push_difference(&mut rows, at, before, after),
        }
    }
    rows
}

fn restored(at: Position<'_>, before: Option<&Value>, after: Option<&Value>) -> Row {
    let mark = match (before, after) {
        (None, _) => Mark::Add,
        (_, None) => Mark::Remove,
        _ => Mark::Change,
    };
    let value = before.or(after).map(brief).unwrap_or_default();
    at.marked(mark).row(format!("{value} # will be restored, see below"))
}

/// Returns true if an attribute has its default value or is derived from what is already shown.
fn is_derived(
    object: &PlannedObject,
    name: &str,
    before: Option<&Value>,
    after: Option<&Value>,
) -> bool {
    let action = object.change.action();
    let is_later = after.is_some_and(|after| after.is_unknown() && !after.is_sensitive());
    if is_later && action == Action::Read {
        return true;
    }
    let Some(attr) = attr(&object.addr.block.kind, name) else { return false };
    match &attr.role {
        _ if attr.is_internal => true,
        Role::Computed => is_later || before.is_none() || after.is_none(),
        // For an existing object, show every change.
        _ if !matches!(action, Action::Create | Action::NoOp) => false,
        Role::Optional(default) if after == Some(default) => true,
        _ => after
            .is_some_and(|value| is_all_unknown(value) || is_shown_already(object, name, value)),
    }
}

/// Returns true for a nonempty object or map whose values are all unknown.
fn is_all_unknown(value: &Value) -> bool {
    let open = |part: &Value| part.is_unknown() || is_all_unknown(part);
    value.entries().is_some_and(|entries| !entries.is_empty() && entries.values().all(open))
}

/// Returns true if the object's heading, address or steps already show this value.
fn is_shown_already(object: &PlannedObject, name: &str, value: &Value) -> bool {
    let text = value.as_str();
    let is_path = |op: &Op| match op {
        Op::WriteFile { path, .. }
        | Op::RemoveFile { path, .. }
        | Op::HideFile { path }
        | Op::MakeDir { path, .. } => text == Some(path.as_str()),
        _ => false,
    };
    match name {
        _ if value.is_sensitive() => false,
        "host" => value.attr("name").and_then(Value::as_str) == host_of(object),
        "name" => matches!(&object.addr.key, Some(Key::Name(key)) if text == Some(&**key)),
        _ => object.change.steps().iter().any(|step| is_path(&step.op)),
    }
}
