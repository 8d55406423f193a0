//! Shows the effect of built-in modules instead of their internals: one line for each resource
//! block on all hosts, and below it the values that change.
//!
//! A module names the inputs of its generated files in `local.review`, and other values are shown
//! by default. Only the blocks of built-in modules are folded. Folding similar handwritten
//! resources by their text was rejected.

use std::collections::BTreeSet;

use quorate_engine::plan::{Action, Cause, Drift, Plan, PlannedObject};
use quorate_engine::scope::Goal;
use quorate_engine::value::Value;
use quorate_providers::kube_formats::fields;

use super::action::{self, mark};
use super::attributes::is_hidden;
use super::groups::grouped;
use super::new_cluster::creates_kubernetes;
use super::objects::{has_notes_in_summary, host_label, host_of, is_state_only, outside_change};
use super::pem::planned_certificate;
use super::resource_type::ResourceType;
use super::row::{Kind, Mark, Row};
use super::settings::KUBERNETES_DOCUMENTS;
use super::value::{Position, connection, is_multi_line, one_line};
use super::value_diff::{names, push_difference};
use crate::wording::text::{count, listed, some_of};

/// Attributes that only connect the resources of a module, or that the summary describes.
const WIRING: [&str; 6] =
    ["ca", "ca_certificate_pem", "cluster", "endpoints", "reload_on", "restart_on"];

/// The same for new objects. A later change of these attributes is shown.
const WIRING_OF_NEW: [&str; 19] = [
    "address",
    "binary_checksums",
    "cni_plugins",
    "containerd",
    "manifest",
    "node_name",
    "other_api_servers",
    "runc",
    "ca_file",
    "cert_file",
    "client_url",
    "firewall",
    "key_file",
    "name",
    "oneshot",
    "snapshot_before_changes",
    "snapshots",
    "trusted_cas",
    "version",
];

/// Returns true if a brief plan folds the object. One that was edited on its host is never folded.
pub fn is_folded(plan: &Plan, object: &PlannedObject) -> bool {
    // A renew-only plan has no configuration, and changes no setting.
    (plan.builtin.contains_key(&object.addr) || plan.options.goal == Goal::RenewOnly)
        && !object.is_unchanged()
        && !matches!(outside_change(object), Some(Drift::Changed { .. }))
}

/// Returns the rows for all folded objects.
pub fn rows(plan: &Plan) -> Vec<Row> {
    let objects = plan.objects.iter().filter(|object| is_folded(plan, object));
    let created = objects.clone().filter(|object| object.change.action() == Action::Create);
    let hosts: BTreeSet<String> = created.filter_map(host_label).collect();
    let mut rows = Vec::new();
    if !hosts.is_empty() {
        let hosts: Vec<String> = hosts.into_iter().collect();
        rows.extend(listed("Hosts:", &hosts).into_iter().map(|line| Row::of(Kind::Reason, line)));
    }
    // The summary describes a new Kubernetes cluster better than its hundred resources do.
    let is_counted = plan.objects.iter().any(|object| creates_kubernetes(&plan.nodes, object));
    let (counted, objects): (Vec<&PlannedObject>, Vec<&PlannedObject>) =
        objects.partition(|object| is_counted && object.change.action() == Action::Create);
    rows.extend(counts_by_module(&counted));
    for (_, block) in grouped(objects.into_iter().map(|object| (object.addr.config(), object))) {
        rows.push(title(plan, &block));
        let remaining = block.iter().filter(|object| object.change.after().is_some());
        let parts = remaining.clone().flat_map(|object| {
            details(plan, object).into_iter().map(|part| (part, host_of(object)))
        });
        for (mut part, hosts) in grouped(parts) {
            let is_partial = hosts.len() < remaining.clone().count();
            let hosts: BTreeSet<&str> = hosts.into_iter().flatten().collect();
            if is_partial && !hosts.is_empty() {
                for row in &mut part {
                    row.text += &format!(" ({})", some_of(&hosts));
                }
            }
            rows.extend(part);
        }
    }
    rows
}

/// `+ module.etcd: create 40 resources`, for each module that the root module calls.
fn counts_by_module(objects: &[&PlannedObject]) -> Vec<Row> {
    let calls = objects.iter().filter_map(|object| Some((&object.addr.module.0.first()?.0, ())));
    let row = |(call, objects): (_, Vec<()>)| {
        Row::new(
            0,
            Mark::Add,
            format!("module.{call}: create {}", count(objects.len(), "resource")),
        )
    };
    grouped(calls).into_iter().map(row).collect()
}

/// `~ module.etcd.etcd_service.member: update on infra0, infra1 (main.hcl:15)`
fn title(plan: &Plan, block: &[&PlannedObject]) -> Row {
    let name = match block {
        [only] => only.addr.to_string(),
        _ => block[0].addr.config().to_string(),
    };
    // Beside other changes, it is not worth naming the hosts whose state entries only follow them.
    let acting: Vec<_> = block.iter().copied().filter(|object| !is_state_only(object)).collect();
    let block = if acting.is_empty() { block } else { &acting };
    let marks: BTreeSet<Mark> = block.iter().map(|object| mark(&object.change)).collect();
    let mark = match marks.first() {
        Some(only) if marks.len() == 1 => *only,
        _ => Mark::Change,
    };
    let sources: BTreeSet<String> = block.iter().flat_map(|object| sources(plan, object)).collect();
    let sources =
        if sources.is_empty() { String::new() } else { format!(" ({})", some_of(sources)) };
    Row::new(0, mark, format!("{name}: {}{sources}", actions(block)))
}

/// `create on infra3; destroy on infra1`
pub fn actions(objects: &[&PlannedObject]) -> String {
    let by_verb = grouped(objects.iter().map(|object| verb_and_host(object)));
    let by_hosts = grouped(by_verb.into_iter().map(|(verb, hosts)| {
        let hosts: BTreeSet<&str> = hosts.into_iter().flatten().collect();
        (hosts, verb)
    }));
    let mut parts = Vec::new();
    for (hosts, verbs) in by_hosts {
        let verbs = verbs.join(", ");
        parts.push(if hosts.is_empty() { verbs } else { format!("{verbs} on {}", some_of(hosts)) });
    }
    parts.join("; ")
}

/// Names an object's action, and its host unless only the state changes.
fn verb_and_host(object: &PlannedObject) -> (&'static str, Option<&str>) {
    if is_state_only(object) && object.importing.is_none() {
        return ("update in the state only", None);
    }
    (action::verb(object), host_of(object))
}

/// Returns the user's lines and variables that are the only possible cause of a changed attribute.
fn sources(plan: &Plan, object: &PlannedObject) -> Vec<String> {
    let causes = plan.causes.get(&object.addr).into_iter().flatten();
    let by_attr =
        grouped(causes.flat_map(|(cause, attrs)| attrs.iter().map(move |name| (name, cause))));
    let source = |(_, causes): (_, Vec<&Cause>)| match causes[..] {
        [Cause::Line(place)] => Some(place.clone()),
        [Cause::Variable(name)] => Some(format!("var.{name}")),
        _ => None,
    };
    by_attr.into_iter().filter_map(source).collect()
}

/// Returns the notes and values of an object, in parts that several hosts may have in common.
fn details(plan: &Plan, object: &PlannedObject) -> Vec<Vec<Row>> {
    let Some(planned) = object.change.planned() else { return Vec::new() };
    let before = object.change.before();
    let after = &planned.after;
    let certificate = planned_certificate(&object.addr.block.kind, after);
    // A renew-only plan takes the subject and the names from the state, so show both.
    let shown = if plan.options.goal == Goal::RenewOnly { 2 } else { before.is_none().into() };
    let mut notes = action::change_reasons(&object.addr, &object.change);
    if has_notes_in_summary(object) {
        notes.retain(|note| !planned.notes.contains(note));
    }
    let notes =
        notes.into_iter().chain(certificate[certificate.len().saturating_sub(shown)..].to_vec());
    let mut parts: Vec<_> = notes.map(|note| vec![Row::remark(1, note)]).collect();
    if let Some(review) = plan.builtin.get(&object.addr).filter(|review| !review.is_null()) {
        parts.push(review_rows(plan, object, review));
        return parts;
    }
    for name in names([before, Some(after)]) {
        let old = non_null_attr(before, name);
        let new = non_null_attr(Some(after), name);
        if is_repeated_kubernetes_setting(object, name, [old, new]) {
            continue;
        }
        let is_wiring = WIRING.contains(&&**name)
            || before.is_none() && WIRING_OF_NEW.contains(&&**name)
            || &**name == "certificate_pem" && new.is_some_and(Value::is_unknown);
        if !is_wiring && !is_hidden(object, plan.options.goal, name, [old, new]) {
            parts.extend(flat_diff(1, name, old, new));
        }
    }
    parts
}

/// Returns true for a changed setting of Kubernetes that the plan shows in full elsewhere.
fn is_repeated_kubernetes_setting(
    object: &PlannedObject,
    name: &str,
    sides: [Option<&Value>; 2],
) -> bool {
    let is_document = KUBERNETES_DOCUMENTS.contains(&name);
    // Each node has a copy of the settings of its `kubeadm_cluster`.
    if ResourceType::of(&object.addr) == ResourceType::KubeadmNode {
        return is_document || name == "control_plane_files";
    }
    if !is_document || object.change.before().is_none() {
        return false;
    }
    // The summary has each changed field, but hides the values of environment variables.
    sides.into_iter().flatten().all(|yaml| {
        let fields = yaml.as_str().and_then(fields::of_declared);
        fields.is_some_and(|fields| !fields.keys().any(|path| fields::may_be_secret(path)))
    })
}

/// Returns an attribute or map element, treating null as absent.
fn non_null_attr<'v>(object: Option<&'v Value>, name: &str) -> Option<&'v Value> {
    object?.attr(name).filter(|value| !value.is_null())
}

/// Returns true for a map or an object whose keys may be shown.
fn has_visible_keys(value: &Value) -> bool {
    value.entries().is_some() && !value.is_sensitive()
}

/// Lists the values of a module's `local.review`: those that change with their old values, and then
/// the others, the short ones side by side.
fn review_rows(plan: &Plan, object: &PlannedObject, review: &Value) -> Vec<Row> {
    let current = plan.reviewed_values(&object.addr);
    let mut changed = Vec::new();
    let mut shown = BTreeSet::new();
    for (name, old) in plan.previously_reviewed.get(&object.addr).into_iter().flatten() {
        if current.get(name) == Some(old) {
            continue;
        }
        // Plain values are compared as JSON, which does not tell a list from a tuple.
        let new = match current.get(name) {
            Some(plain) => Some(Value::from(plain)),
            None => review.attr(name).map(|new| new.clone().sensitive_if(review.is_sensitive())),
        };
        let old = Value::from(old);
        let [old, new] = [Some(&old), new.as_ref()].map(|side| side.filter(|side| !side.is_null()));
        changed.extend(flat_diff(1, name, old, new).concat());
        shown.insert(name);
    }
    let mut short = Vec::new();
    let mut long = Vec::new();
    for (name, value) in review.entries().into_iter().flatten() {
        if shown.contains(name) || WIRING_OF_NEW.contains(&&**name) {
            continue;
        }
        let value = value.clone().sensitive_if(review.is_sensitive());
        match one_line(&value) {
            Some(text) => short.push(format!("{name} = {text}")),
            None => long.extend(flat_diff(1, name, None, Some(&value)).concat()),
        }
    }
    let short = listed("", &short).into_iter().filter(|line| !line.is_empty());
    let long = long.into_iter().map(|row| Row { mark: Mark::Same, ..row });
    let short = short.map(|line| Row::new(1, Mark::Same, line.trim_start()));
    changed.into_iter().chain(short).chain(long).collect()
}

/// Returns a diff without brackets or context: one part for each changed value, with its path.
pub fn flat_diff(
    level: usize,
    path: &str,
    old: Option<&Value>,
    new: Option<&Value>,
) -> Vec<Vec<Row>> {
    let sides = || old.into_iter().chain(new);
    if old == new {
        return Vec::new();
    }
    if sides().all(|side| has_visible_keys(side) && connection(side).is_none()) {
        let entries = names([old, new]).into_iter().flat_map(|name| {
            let path = format!("{path}.{name}");
            flat_diff(level, &path, non_null_attr(old, name), non_null_attr(new, name))
        });
        return entries.collect();
    }
    let mut rows = Vec::new();
    let lead = &format!("{path} = ");
    push_difference(&mut rows, Position { level, mark: Mark::Same, lead, tail: "" }, old, new);
    let is_flat = sides().all(|side| match side.elements() {
        Some(elements) => elements.iter().all(|element| one_line(element).is_some()),
        None => side.as_str().is_some_and(is_multi_line),
    });
    if !is_flat {
        return vec![rows];
    }
    if let Some(orders) = old.zip(new).and_then(|(old, new)| new_order(old, new)) {
        return vec![vec![Row::new(level, Mark::Change, format!("{lead}{orders}"))]];
    }
    let is_list = sides().all(|side| side.elements().is_some());
    let mut lines = Vec::new();
    for row in rows.iter().filter(|row| row.level > level && row.mark != Mark::Same) {
        let text =
            if is_list { row.text.strip_suffix(',').unwrap_or(&row.text) } else { &row.text };
        lines.push(vec![Row::new(level, row.mark, format!("{path}: {}", text.trim_start()))]);
    }
    if lines.is_empty() { vec![rows] } else { lines }
}

/// Shows both lists if only their order differs. A diff would add and remove the same element.
fn new_order(old: &Value, new: &Value) -> Option<String> {
    let texts = |list: &Value| list.elements()?.iter().map(one_line).collect::<Option<Vec<_>>>();
    let (old, new) = (texts(old)?, texts(new)?);
    let is_reordered =
        old != new && old.len() == new.len() && new.iter().all(|text| old.contains(text));
    is_reordered.then(|| format!("[{}] -> [{}]", old.join(", "), new.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_order_shows_both_lists() {
        let list = |names: &[&str]| Value::tuple(names.iter().map(|name| Value::from(*name)));
        let old = list(&["a", "b"]);
        let reordered = new_order(&old, &list(&["b", "a"]));
        assert_eq!(reordered.as_deref(), Some(r#"["a", "b"] -> ["b", "a"]"#));
        for other in [&["a", "b"][..], &["b"], &["b", "c"], &["b", "a", "c"]] {
            assert_eq!(new_order(&old, &list(other)), None, "{other:?}");
        }
    }
}
