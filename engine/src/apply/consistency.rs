//! Checks that values resolved during apply are consistent with the approved plan.

use std::collections::BTreeMap;

use crate::provider::Planned;
use crate::value::{Text, Value};
use crate::world::Step;

/// Checks that a plan made during apply differs from the approved plan only in values that were
/// unknown. Otherwise a step would run, even as part of a rollback, that the user has not seen.
pub(super) fn check_consistent(planned: &Planned, approved: &Planned) -> Result<(), String> {
    let steps = all_steps(planned);
    let approved_steps = all_steps(approved);
    if steps.len() != approved_steps.len() {
        return Err(format!(
            "{} steps instead of the planned {}",
            steps.len(),
            approved_steps.len()
        ));
    }
    for (step, approved_step) in steps.into_iter().zip(approved_steps) {
        if !step.completes(approved_step) {
            return Err(format!(
                "step \"{}\" instead of the planned \"{}\"",
                step.op, approved_step.op
            ));
        }
    }
    match first_difference(&planned.after, &approved.after, "") {
        Some(path) => Err(format!("the value of {path} changed")),
        None => Ok(()),
    }
}

/// Returns the steps of a change and those of its rollback.
fn all_steps(planned: &Planned) -> Vec<&Step> {
    let undo = planned.rollbacks().flat_map(|rollback| &rollback.steps);
    planned.steps.iter().chain(undo).collect()
}

/// Returns the path of the first value that was known in the `approved` plan and has changed. A
/// value that was unknown may become anything.
fn first_difference(actual: &Value, approved: &Value, path: &str) -> Option<String> {
    if approved.is_unknown() || actual == approved {
        return None;
    }
    if matches!(actual.bare(), Value::Set(_)) && matches!(approved.bare(), Value::Set(_)) {
        // An unknown element may sort anywhere in the set, or equal another element.
        let is_proven_different = actual.equals(approved).as_bool() == Some(false);
        return is_proven_different.then(|| path.to_owned());
    }
    if let Some(actual_entries) = actual.entries()
        && let Some(approved_entries) = approved.entries()
        && actual_entries.len() == approved_entries.len()
    {
        return first_different_entry(actual_entries, approved_entries, path);
    }
    if let Some(actual_elements) = actual.elements()
        && let Some(approved_elements) = approved.elements()
        && actual_elements.len() == approved_elements.len()
    {
        return first_different_element(actual_elements, approved_elements, path);
    }
    // The values are scalars or have different shapes, so the difference is here.
    Some(if path.is_empty() { "the object".to_owned() } else { path.to_owned() })
}

fn first_different_entry(
    actual: &BTreeMap<Text, Value>,
    approved: &BTreeMap<Text, Value>,
    parent: &str,
) -> Option<String> {
    for (name, approved_entry) in approved {
        let path = if parent.is_empty() { name.to_string() } else { format!("{parent}.{name}") };
        let Some(actual_entry) = actual.get(name) else { return Some(path) };
        if let Some(difference) = first_difference(actual_entry, approved_entry, &path) {
            return Some(difference);
        }
    }
    None
}

fn first_different_element(actual: &[Value], approved: &[Value], parent: &str) -> Option<String> {
    for (index, (actual_element, approved_element)) in actual.iter().zip(approved).enumerate() {
        let path = format!("{parent}[{index}]");
        if let Some(difference) = first_difference(actual_element, approved_element, &path) {
            return Some(difference);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Type;
    use crate::world::{Content, Expect, Host, Op};

    fn planned(content: Content, value: Value) -> Planned {
        let host = Host { name: "h".into(), connection: "{}".into() };
        let write = Op::WriteFile {
            path: "/x".to_owned(),
            mode: 0o600,
            owner: "root".to_owned(),
            group: "root".to_owned(),
            content,
            expect: Expect::AbsentOrSame,
        };
        Planned::new(Value::object([("text", value)]), vec![Step::on(&host, write)])
    }

    fn text(text: &str) -> Planned {
        planned(Content::Plain(text.as_bytes().into()), Value::from(text))
    }

    #[test]
    fn unknown_values_may_become_known() {
        let approved = planned(Content::Unknown, Value::unknown(Type::String));
        assert_eq!(check_consistent(&text("a"), &approved), Ok(()));
    }

    #[test]
    fn unknown_set_element_may_sort_first_or_be_a_duplicate() {
        let set = |items: Vec<Value>| planned(Content::Unknown, Value::set(Type::String, items));
        let approved = set(vec!["b".into(), Value::unknown(Type::String)]);
        for held in [vec!["a".into(), "b".into()], vec!["b".into()], vec!["b".into(), "c".into()]] {
            assert_eq!(check_consistent(&set(held), &approved), Ok(()));
        }
        let other = check_consistent(&set(vec!["a".into(), "c".into()]), &approved);
        assert_eq!(other, Err("the value of text changed".into()));
    }

    #[test]
    fn call_may_differ_only_in_its_unknown_fields() {
        let call = |user: &str, role: &str| {
            let request = serde_json::json!({ "bind": { "user": user, "role": role } });
            Planned::new(Value::NULL, vec![Step::local(Op::Call { request, what: String::new() })])
        };
        let approved = call(crate::world::UNKNOWN_FIELD, "view");
        assert_eq!(check_consistent(&call("ada", "view"), &approved), Ok(()));
        assert!(check_consistent(&call("ada", "edit"), &approved).is_err());
        assert!(check_consistent(&call("ada", "view"), &call("bob", "view")).is_err());
    }

    #[test]
    fn known_values_must_not_change() {
        assert!(check_consistent(&text("a"), &text("b")).is_err());
        let other_value = planned(Content::Plain(b"a".as_slice().into()), Value::from("b"));
        assert_eq!(
            check_consistent(&other_value, &text("a")),
            Err("the value of text changed".into())
        );
        let more_steps = Planned { steps: vec![], ..text("a") };
        assert_eq!(
            check_consistent(&more_steps, &text("a")),
            Err("0 steps instead of the planned 1".into())
        );
    }
}
