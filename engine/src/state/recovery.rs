//! Determines which journal entries of an interrupted run are not in the state yet.

use std::collections::{BTreeMap, BTreeSet};

use super::replay::Replay;
use super::{Entry, State, Stored};
use crate::addr::InstanceAddr;

/// Returns the unapplied journal entries for a local state, or `None` if there is no run to resume.
///
/// # Errors
/// Fails if the journal does not match the state. The error completes a sentence.
pub(super) fn unapplied_local(
    state: &State,
    replay: Option<Replay>,
) -> Result<Option<Vec<Entry>>, String> {
    let Some(replay) = replay else { return Ok(None) };
    if replay.lineage == state.lineage && is_folded(&replay, state) {
        return Ok(None);
    }
    let is_new_state = state.lineage.is_empty() && state.serial == 0;
    let continues_state = replay.lineage == state.lineage && replay.serial == state.serial;
    if !is_new_state && !continues_state {
        return Err(mismatch(&replay, state));
    }
    if replay.entries.is_empty() {
        return Ok(None);
    }
    Ok(Some(replay.entries))
}

/// Returns true if the state already contains every journal entry, as after a crash between writing
/// the state and removing the journal. The state then has the next serial and matches the last
/// entry for each object. Any other stale journal may hold changes that are recorded nowhere else.
fn is_folded(replay: &Replay, state: &State) -> bool {
    let mut last: BTreeMap<InstanceAddr, Option<&Stored>> = BTreeMap::new();
    for entry in &replay.entries {
        match entry {
            Entry::Began { addr, object, deposes, .. } => {
                let previous = last.insert(addr.clone(), Some(object));
                if let Some(previous) = previous
                    && let Some(key) = *deposes
                {
                    last.insert(addr.with_deposed(key), previous);
                }
            }
            Entry::Became { addr, object } => drop(last.insert(addr.clone(), Some(object))),
            Entry::Gone { addr } => drop(last.insert(addr.clone(), None)),
            Entry::Moved { from, to } => match last.insert(from.clone(), None) {
                Some(object) => drop(last.insert(to.clone(), object)),
                None => drop(last.remove(to)),
            },
            Entry::Step { .. }
            | Entry::HostLost { .. }
            | Entry::Run(_)
            | Entry::Converged
            | Entry::Issued(_)
            | Entry::CaRemoved(_)
            | Entry::NodeRemoved { .. }
            | Entry::CaForgotten { .. }
            | Entry::Outputs { .. }
            | Entry::Machines { .. }
            | Entry::Maintenance { .. }
            | Entry::BackupKnown(_)
            | Entry::Cluster(_)
            | Entry::Revoked(_)
            | Entry::ClusterGone { .. } => {}
        }
    }
    // The state has not been written since the journal began.
    if replay.serial >= state.serial {
        return false;
    }
    if replay.entries.is_empty() {
        return true;
    }
    let is_next_serial = replay.serial + 1 == state.serial;
    is_next_serial && last.iter().all(|(addr, object)| state.object(addr) == *object)
}

/// Returns the unapplied journal entries for a remote state.
///
/// A remote state receives each entry before anything depends on it. So a run whose journal is lost
/// or on another machine is resumed from the state alone, and its objects are refreshed from the
/// hosts.
///
/// # Errors
/// See [`unapplied_local`].
pub(super) fn unapplied_remote(
    state: &State,
    replay: Option<Replay>,
) -> Result<Option<Vec<Entry>>, String> {
    let open = state.runs.open.as_ref();
    let without_journal = open.map(|_| Vec::new());
    let Some(mut replay) = replay else { return Ok(without_journal) };
    let recorded = state.runs.recorded;
    let is_own = open.is_some_and(|open| open.id == replay.run);
    // The serial increases with each batch of entries.
    let written = state.serial.checked_sub(replay.serial);
    let follows = written.is_some_and(|times| times <= recorded as u64);
    match replay.lineage == state.lineage {
        true if is_own && follows && recorded <= replay.entries.len() => {
            Ok(Some(replay.entries.split_off(recorded)))
        }
        // Another run has since taken over, or the journal's run exited without any change.
        true if !is_own && written.is_some() => Ok(without_journal),
        _ if !is_own && replay.entries.is_empty() => Ok(without_journal),
        _ => Err(mismatch(&replay, state)),
    }
}

fn mismatch(replay: &Replay, state: &State) -> String {
    let names = match affected_names(&replay.entries) {
        names if names.is_empty() => "no objects".to_owned(),
        names => names,
    };
    format!(
        "the journal is for lineage {} serial {}, but the state has lineage {} serial {}. The \
         journal mentions {names}",
        replay.lineage, replay.serial, state.lineage, state.serial
    )
}

/// The maximum number of names to list in a message. The rest are only counted.
const MAX_NAMES: usize = 20;

fn affected_names(entries: &[Entry]) -> String {
    let names = entries.iter().filter_map(|entry| match entry {
        Entry::Began { addr, .. }
        | Entry::Step { addr, .. }
        | Entry::Became { addr, .. }
        | Entry::Gone { addr } => Some(addr.to_string()),
        Entry::HostLost { address, .. } => Some(address.to_string()),
        Entry::Moved { to, .. } => Some(to.to_string()),
        Entry::Cluster(record) => Some(format!("cluster {}", record.ids().next()?)),
        Entry::ClusterGone { id } => Some(format!("cluster {id}")),
        Entry::Maintenance { operation, .. } => Some(format!("quorate {operation}")),
        Entry::Converged
        | Entry::BackupKnown(_)
        | Entry::Outputs { .. }
        | Entry::Machines { .. }
        | Entry::Run(_)
        | Entry::CaRemoved(_)
        | Entry::NodeRemoved { .. }
        | Entry::CaForgotten { .. }
        | Entry::Revoked(_)
        | Entry::Issued(_) => None,
    });
    let names: BTreeSet<String> = names.collect();
    let first = names.iter().take(MAX_NAMES).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().checked_sub(MAX_NAMES).filter(|more| *more > 0) {
        Some(more) => format!("{first} and {more} more"),
        None => first,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Holder, Runs};
    use super::*;

    fn state(serial: u64, open: Option<&str>, recorded: usize) -> State {
        let open = open.map(|id| Holder { id: id.to_owned(), ..Holder::default() });
        let runs = Runs { open, recorded };
        State { lineage: "l".to_owned(), serial, runs, ..State::default() }
    }

    fn replay(run: &str, serial: u64, entries: usize) -> Option<Replay> {
        let gone = Entry::Gone { addr: "host_file.a".parse().unwrap() };
        let lineage = "l".to_owned();
        let run = run.to_owned();
        Some(Replay { lineage, serial, run, entries: vec![gone; entries] })
    }

    fn outcome(entries: Result<Option<Vec<Entry>>, String>) -> String {
        match entries {
            Ok(None) => "nothing".to_owned(),
            Ok(Some(entries)) => format!("fold {}", entries.len()),
            Err(_) => "refuse".to_owned(),
        }
    }

    #[test]
    fn remote_state_replays_only_unapplied_entries() {
        for (why, state, replay, expected) in [
            ("no open run", state(3, None, 0), None, "nothing"),
            ("crash on another machine", state(5, Some("b"), 2), None, "fold 0"),
            ("crash", state(3, Some("a"), 0), replay("a", 3, 2), "fold 2"),
            ("crash after two writes", state(5, Some("a"), 3), replay("a", 3, 4), "fold 1"),
            ("crash before the first entry", state(3, Some("a"), 0), replay("a", 3, 0), "fold 0"),
            ("crash before the run was open", state(2, None, 0), replay("a", 3, 0), "nothing"),
            ("... then another run crashed", state(4, Some("b"), 0), replay("a", 3, 0), "fold 0"),
            ("merged, journal not removed", state(4, None, 0), replay("a", 3, 2), "nothing"),
            ("another machine continued", state(9, None, 0), replay("a", 3, 2), "nothing"),
            ("... and also crashed", state(9, Some("b"), 1), replay("a", 3, 2), "fold 0"),
            ("state was rolled back", state(2, None, 0), replay("a", 3, 2), "refuse"),
            ("state was modified", state(5, Some("a"), 0), replay("a", 3, 2), "refuse"),
            ("journal was modified", state(5, Some("a"), 3), replay("a", 3, 2), "refuse"),
        ] {
            assert_eq!(outcome(unapplied_remote(&state, replay)), expected, "{why}");
        }
    }

    #[test]
    fn mismatch_error_lists_affected_objects() {
        let reason = unapplied_remote(&state(2, None, 0), replay("a", 3, 2)).unwrap_err();
        assert!(reason.ends_with("The journal mentions host_file.a"), "{reason}");
    }
}
