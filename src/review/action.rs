//! Describes the action planned for an object and the reasons for it.

use quorate_engine::addr::{InstanceAddr, Key, quoted};
use quorate_engine::plan::{Change, DeleteReason, PlannedObject, ReplaceOrder, ReplaceReason};

use super::objects::is_state_only;
use super::row::Mark;

/// Describes the planned action in Terraform's words, such as "will be created".
pub fn of(object: &PlannedObject) -> &'static str {
    match &object.change {
        Change::NoOp { .. } if object.importing.is_some() => "will be imported",
        Change::NoOp { .. } => "does not change",
        Change::Read { .. } => "will be read during apply",
        Change::Create { .. } => "will be created",
        Change::Update { .. } if is_state_only(object) => {
            "will be updated in-place, in the state only"
        }
        Change::Update { .. } => "will be updated in-place",
        Change::Replace { .. } => match object.change.replace_reason() {
            Some(ReplaceReason::Tainted) => "is tainted, so must be replaced",
            Some(ReplaceReason::Requested) => "will be replaced, as requested",
            _ => "must be replaced",
        },
        Change::Delete { because: DeleteReason::AlreadyGone, .. } => {
            "is already gone, and will be removed from the state"
        }
        Change::Delete { .. } => "will be destroyed",
        Change::Forget { .. } => "will no longer be managed by Quorate, but will not be destroyed",
    }
}

/// Returns true if the object is created because it was deleted outside of Quorate.
pub fn is_recreated(object: &PlannedObject) -> bool {
    object.drift.is_some() && matches!(object.change, Change::Create { .. })
}

/// Names the planned action in one word.
pub fn verb(object: &PlannedObject) -> &'static str {
    match &object.change {
        Change::NoOp { .. } if object.importing.is_some() => "import",
        Change::NoOp { .. } => "move",
        Change::Read { .. } => "read",
        _ if is_recreated(object) => "recreate",
        Change::Create { .. } => "create",
        Change::Update { .. } if object.importing.is_some() => "import and update",
        Change::Update { .. } if is_state_only(object) => "record",
        Change::Update { .. } => "update",
        Change::Replace { .. } => "replace",
        Change::Delete { .. } => "destroy",
        Change::Forget { .. } => "forget",
    }
}

/// Returns the reasons for the action, one per line.
pub fn reasons(object: &PlannedObject) -> Vec<String> {
    let mut reasons = Vec::new();
    // If the object only moves, its title already shows the old address.
    if let Some(from) = &object.moved_from
        && !matches!(object.change, Change::NoOp { .. })
    {
        reasons.push(format!("(moved from {from})"));
    }
    if let Some(id) = &object.importing {
        reasons.push(format!("(imported from {})", quoted(id)));
    }
    reasons.extend(change_reasons(&object.addr, &object.change));
    reasons
}

/// Returns the reasons that do not concern a move or an import.
pub fn change_reasons(addr: &InstanceAddr, change: &Change) -> Vec<String> {
    match change {
        Change::Read { .. } => vec!["(config refers to values not yet known)".to_owned()],
        Change::Create { planned } | Change::Update { planned, .. } => planned.notes.clone(),
        Change::Replace { planned, because, .. } => {
            // Attribute reasons are marked in the diff, and requested replacements in the title.
            let words = because.iter().filter(|reason| matches!(reason, ReplaceReason::Type(_)));
            words.map(|reason| format!("(because {reason})")).chain(planned.notes.clone()).collect()
        }
        Change::Delete { because, .. } => delete_reason(addr, *because).into_iter().collect(),
        Change::NoOp { .. } | Change::Forget { .. } => Vec::new(),
    }
}

fn delete_reason(addr: &InstanceAddr, reason: DeleteReason) -> Option<String> {
    let because = match (reason, &addr.key) {
        (DeleteReason::NotInConfiguration, _) => {
            format!("{} is not in configuration", addr.config())
        }
        (DeleteReason::NoSuchInstance, Some(key @ Key::Name(_))) => {
            format!("key {key} is not in for_each map")
        }
        (DeleteReason::NoSuchInstance, Some(key @ Key::Index(_))) => {
            format!("index {key} is out of range for count")
        }
        (DeleteReason::NoSuchInstance, None) => "its module has no such instance".to_owned(),
        (DeleteReason::WrongRepetition, key) => match key {
            None => "resource uses count or for_each".to_owned(),
            Some(Key::Index(_)) => "resource does not use count".to_owned(),
            Some(Key::Name(_)) => "resource does not use for_each".to_owned(),
        },
        (DeleteReason::HostReturned, _) => "its lost host has returned".to_owned(),
        (DeleteReason::Deposed, _) => {
            let left = "(left over from a partially-failed replacement of this instance)";
            return Some(left.to_owned());
        }
        (DeleteReason::Destroy | DeleteReason::AlreadyGone, _) => return None,
    };
    Some(format!("(because {because})"))
}

/// Returns the symbol for a change.
pub fn mark(change: &Change) -> Mark {
    match change {
        Change::NoOp { .. } => Mark::Same,
        Change::Read { .. } => Mark::Read,
        Change::Create { .. } => Mark::Add,
        Change::Update { .. } => Mark::Change,
        Change::Delete { .. } => Mark::Remove,
        Change::Forget { .. } => Mark::Forget,
        Change::Replace { order: ReplaceOrder::CreateThenDestroy, .. } => Mark::ReplaceCreateFirst,
        Change::Replace { order: ReplaceOrder::DestroyThenCreate, .. } => Mark::Replace,
    }
}
