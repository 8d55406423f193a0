//! Keeps the plan for a lost state from changing any host.
//!
//! The new state describes the hosts as they are. Where the configuration differs from them, the
//! next plan shows that, and its apply asks for approval.

use crate::plan::Change;
use crate::value::Value;

/// What the plan for a lost state does in place of a change.
pub(super) enum AsFound {
    /// The object enters the state with this change, which only reads hosts.
    Recorded(Box<Change>),
    /// The object is not on its host. Its dependents see this planned value.
    LeftOut(Value),
}

/// Drops a change that would affect a host.
pub(super) fn as_found(change: Change) -> AsFound {
    if !affects_host(&change) {
        return AsFound::Recorded(Box::new(change));
    }
    match change.before() {
        Some(found) => AsFound::Recorded(Box::new(Change::NoOp { object: found.clone() })),
        None => AsFound::LeftOut(change.after().cloned().unwrap_or(Value::NULL)),
    }
}

fn affects_host(change: &Change) -> bool {
    // Without steps of its own, it would still make the state forget the object that was found.
    if matches!(change, Change::Replace { .. }) {
        return true;
    }
    !change.steps().iter().all(|step| step.is_read_only())
}
