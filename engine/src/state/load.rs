//! Loads a state from a backend, together with the journal of an interrupted run.

use super::recovery;
use super::replay::{Replay, replay};
use super::{Backend, Backup, Entry, Seen, Signing, State, StoreError, parse, read_own};

/// The maximum number of attempts to read a state that is being replaced concurrently.
const MAX_READS: usize = 10;

/// A state, its version, and the contents of its journal.
pub(super) struct Loaded {
    pub state: State,
    pub seen: Seen,
    /// The key with which the state is written again.
    pub key: Signing,
    /// The journal entries of an interrupted run that are not in the state yet.
    pub unapplied: Option<Vec<Entry>>,
    pub has_journal: bool,
    /// The serialized state, if the backend does not make its own backup.
    pub text: Option<Vec<u8>>,
}

impl Loaded {
    pub fn read(
        backend: &dyn Backend,
        signing: &Signing,
        lineage: impl FnOnce() -> String,
    ) -> Result<Loaded, StoreError> {
        let snapshot = read_own(backend)?;
        let key = match &snapshot {
            Some(found) => signing.verify(&found.text, &backend.location())?.clone(),
            None => signing.clone(),
        };
        let location = backend.journal();
        let path = location.path();
        let text = backend.files().read_if_exists(path)?;
        let replay = text.map(|text| replay(&text, path)).transpose().or_else(|error| {
            // The journal of a newer Quorate may have unknown entries, which are not damage.
            if let Some(found) = &snapshot
                && let Ok(state) = parse(&found.text, "")
            {
                state.written_by.check_not_newer(&backend.location())?;
            }
            Err(error)
        })?;
        let has_journal = replay.is_some();
        let is_local = !backend.is_remote();
        // A local journal is created after its state is durable, so a missing state was deleted.
        let orphaned = |replay: &Replay| is_local || !replay.entries.is_empty();
        if snapshot.is_none() && replay.as_ref().is_some_and(orphaned) {
            return Err(StoreError::Missing {
                path: backend.location().into(),
                journal: path.clone(),
            });
        }
        let (state, seen, text) = match snapshot {
            Some(found) => (parsed(backend, &found.text)?, found.seen(), Some(found.text)),
            None => (State { lineage: lineage(), ..State::default() }, Seen::Nothing, None),
        };
        let unapplied_entries =
            if is_local { recovery::unapplied_local } else { recovery::unapplied_remote };
        let unapplied = unapplied_entries(&state, replay)
            .map_err(|reason| StoreError::ForeignJournal { path: path.clone(), reason })?;
        // A local backend makes its own backup, so only a remote state's text is needed later.
        let text = if is_local { None } else { text };
        Ok(Loaded { state, seen, key, unapplied, has_journal, text })
    }

    /// Fails if the state is older than its signed backup.
    ///
    /// A replayed earlier state has a valid signature, so only a newer local backup reveals it. The
    /// backup counts only if it is signed for the same location, so that a state can be migrated
    /// back. [`peek`] does not check, because `status` and `state pull` are needed for recovery.
    pub fn check_serial(&self, backend: &dyn Backend, key: &Signing) -> Result<(), StoreError> {
        let State { lineage, serial, .. } = &self.state;
        let Some(backup) = signed_backup(backend, key) else { return Ok(()) };
        // The serials of different lineages are not comparable.
        if backup.lineage != *lineage {
            return Ok(());
        }
        if backup.serial <= *serial {
            return Ok(());
        }
        // An outdated state can be replaced by force, but that of a newer Quorate cannot.
        self.state.written_by.check_not_newer(&backend.location())?;
        Err(StoreError::Outdated(*serial, backup.serial))
    }

    /// Returns the state with the unapplied journal entries replayed.
    pub fn replayed(self) -> State {
        let mut state = self.state;
        self.unapplied.iter().flatten().for_each(|entry| state.apply(entry));
        state
    }
}

/// Parses a state. If it is corrupt, the error points to a usable backup.
fn parsed(backend: &dyn Backend, text: &[u8]) -> Result<State, StoreError> {
    parse(text, &backend.location()).map_err(|error| match error {
        StoreError::Corrupt { path, reason, .. } => {
            StoreError::Corrupt { path, reason, backup: backup(backend) }
        }
        error => error,
    })
}

fn backup(backend: &dyn Backend) -> Option<Backup> {
    let path = backend.journal().backup();
    let text = backend.files().read_if_exists(&path).ok()??;
    let state = parse(&text, "").ok()?;
    Some(Backup { path, serial: state.serial, objects: state.objects.len() })
}

/// Returns the local backup if it is signed with this key for the backend's location.
pub(super) fn signed_backup(backend: &dyn Backend, key: &Signing) -> Option<State> {
    key.public_key()?;
    let text = backend.files().read_if_exists(&backend.journal().backup()).ok()??;
    key.verify(&text, &backend.location()).and_then(|_| parse(&text, "")).ok()
}

/// Reads a state and its journal without a lock, and writes nothing.
///
/// # Errors
/// Fails if the state or its journal cannot be used.
pub fn peek(backend: &dyn Backend, signing: &Signing) -> Result<State, StoreError> {
    read_consistent(backend, signing, &String::new).map(Loaded::replayed)
}

/// Returns the verified text of the stored state, without the changes in a journal.
///
/// # Errors
/// Fails if the state cannot be read or has no valid signature.
pub fn stored_text(
    backend: &dyn Backend,
    signing: &Signing,
) -> Result<Option<Vec<u8>>, StoreError> {
    let Some(snapshot) = read_own(backend)? else { return Ok(None) };
    signing.verify(&snapshot.text, &backend.location())?;
    Ok(Some(snapshot.text))
}

/// Reads a state and its journal without a lock. The lock holder may replace both between the two
/// reads, so this retries until they are consistent.
pub(super) fn read_consistent(
    backend: &dyn Backend,
    signing: &Signing,
    lineage: &dyn Fn() -> String,
) -> Result<Loaded, StoreError> {
    let seen = || Ok(backend.read()?.map_or(Seen::Nothing, |snapshot| snapshot.seen()));
    let mut before = seen()?;
    let mut found = Loaded::read(backend, signing, lineage);
    for _ in 0..MAX_READS {
        let after = seen()?;
        if after == before {
            break;
        }
        found = Loaded::read(backend, signing, lineage);
        before = after;
    }
    found
}
