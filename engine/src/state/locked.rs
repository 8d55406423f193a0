//! Modifies a locked state. Changes go to the journal first and are later merged into the state.

#![expect(clippy::disallowed_methods, reason = "waiting for a lock sleeps between attempts")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::atomic_file::{Files, failed};
use super::journal::Journal;
use super::load::{Loaded, read_consistent, signed_backup};
use super::{
    Backend, Entry, HeldLocks, Holder, JournalLocation, Lease, RunRecord, Runs, Seen, Signing,
    State, StoreError, parse, render, version,
};
use crate::value::with_secrets;

/// A request for the lock of a state.
pub struct LockRequest<'a> {
    /// The run that requests the lock.
    pub holder: &'a Holder,
    /// How long to wait for the lock.
    pub timeout: Duration,
    /// Called once if another run holds the lock, with that holder if it is known.
    pub on_wait: &'a mut dyn FnMut(Option<&Holder>),
    /// The locks that this process holds. The new lock is added to them.
    pub held: &'a HeldLocks,
}

/// An interrupted run that the current run resumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resumed {
    /// The number of journal entries that were applied to the state.
    pub entries: usize,
    /// The run, if the state still recorded it as unfinished.
    pub run: Option<Holder>,
}

/// The policy for replacing the stored state with another state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overwrite {
    /// Only an older state of the same lineage may be replaced.
    IfNewer,
    /// Any state may be replaced, even if it cannot be read.
    Forced,
}

/// A state that this process has locked.
#[derive(Debug)]
pub struct LockedState {
    backend: Arc<dyn Backend>,
    key: Signing,
    holder: Holder,
    state: State,
    seen: Seen,
    journal: Option<Journal>,
    resumed: Option<Resumed>,
    lease: Option<Arc<dyn Lease>>,
    /// The serialized state from before this run, until it is backed up. `None` if the backend
    /// makes its own backup.
    before: Option<Vec<u8>>,
    /// The file in which a corrupt state was saved.
    corrupt_copy: Option<PathBuf>,
    /// The record of this run, which enters the history with the first change.
    pub run: Option<RunRecord>,
    /// True if the next write must not replace the backup.
    keeps_backup: bool,
}

fn wait_for_lock(
    backend: &dyn Backend,
    request: LockRequest<'_>,
) -> Result<Arc<dyn Lease>, StoreError> {
    let until = Instant::now() + request.timeout;
    let mut reported = false;
    loop {
        match request.held.take(backend, request.holder) {
            Err(StoreError::Locked { holder, .. }) if Instant::now() < until => {
                if !std::mem::replace(&mut reported, true) {
                    (request.on_wait)(holder.as_ref());
                }
                let rest = until.saturating_duration_since(Instant::now());
                std::thread::sleep(backend.pause().min(rest));
            }
            outcome => return outcome,
        }
    }
}

impl LockedState {
    /// Locks and reads a state, and replays the journal of an interrupted run. A new state gets the
    /// given `lineage`.
    ///
    /// With [`Overwrite::Forced`], the state may be missing, corrupt, unverified or outdated. Its
    /// text is then saved to another file. A journal whose state is missing is kept, because it may
    /// belong to the state that is pushed next.
    ///
    /// # Errors
    /// Fails if waiting for the lock times out, or if the state or its journal is unusable.
    pub fn open(
        backend: Arc<dyn Backend>,
        key: Signing,
        request: LockRequest<'_>,
        overwrite: Overwrite,
        lineage: impl FnOnce() -> String,
    ) -> Result<LockedState, StoreError> {
        let holder = request.holder.clone();
        let lease = wait_for_lock(&*backend, request)?;
        let mut locked = LockedState::unread(backend, key, holder, Some(lease));
        match (locked.load(lineage), overwrite) {
            (
                Err(
                    StoreError::Corrupt { .. }
                    | StoreError::Unverified { .. }
                    | StoreError::ForeignContent { .. },
                ),
                Overwrite::Forced,
            ) => locked.save_corrupt_copy()?,
            (Err(StoreError::Outdated(..)), Overwrite::Forced) => locked.save_corrupt_copy()?,
            (Err(StoreError::Missing { .. }), Overwrite::Forced) => {}
            (outcome, _) => outcome?,
        }
        Ok(locked)
    }

    /// Reads a state without a lock, at the user's own risk. Journal entries are replayed in memory
    /// but not saved, because the run that writes them may still be active. Nothing can be recorded
    /// while that journal exists.
    ///
    /// # Errors
    /// Fails if the state or its journal cannot be used.
    pub fn open_unlocked(
        backend: Arc<dyn Backend>,
        key: Signing,
        holder: &Holder,
        lineage: impl Fn() -> String,
    ) -> Result<LockedState, StoreError> {
        let found = read_consistent(&*backend, &key, &lineage)?;
        found.check_serial(&*backend, &key)?;
        let mut locked = LockedState::unread(backend, found.key.clone(), holder.clone(), None);
        locked.seen = found.seen.clone();
        locked.state = found.replayed();
        Ok(locked)
    }

    fn unread(
        backend: Arc<dyn Backend>,
        key: Signing,
        holder: Holder,
        lease: Option<Arc<dyn Lease>>,
    ) -> LockedState {
        Self {
            backend,
            key,
            holder,
            state: State::default(),
            seen: Seen::Nothing,
            journal: None,
            resumed: None,
            lease,
            before: None,
            corrupt_copy: None,
            run: None,
            keeps_backup: false,
        }
    }

    fn save_corrupt_copy(&mut self) -> Result<(), StoreError> {
        let Some(snapshot) = self.backend.read()? else { return Ok(()) };
        let corrupt_copy =
            self.files().write_new(self.backend.journal().damaged_paths(), &snapshot.text)?;
        self.seen = snapshot.seen();
        self.corrupt_copy = Some(corrupt_copy);
        self.keeps_backup = true;
        // GitLab stores each serial only once. The limit keeps a forged serial from overflowing.
        let serial = parse(&snapshot.text, "").map_or(0, |state| state.serial.min(1 << 30));
        let backup = signed_backup(&*self.backend, &self.key);
        backup.iter().for_each(|backup| self.state.inherit_history(backup));
        self.state.serial = backup.map_or(serial, |backup| backup.serial.max(serial));
        Ok(())
    }

    fn load(&mut self, lineage: impl FnOnce() -> String) -> Result<(), StoreError> {
        let mut found = Loaded::read(&*self.backend, &self.key, lineage)?;
        found.check_serial(&*self.backend, &self.key)?;
        // Chosen under the lock, because a run that held it may have switched to the new key.
        self.key = found.key.clone();
        self.seen = found.seen.clone();
        self.before = found.text.take();
        // The journal is left to the version that wrote it.
        if found.state.written_by.is_newer() {
            self.state = found.replayed();
            return Ok(());
        }
        if let Some(entries) = &found.unapplied {
            let run = found.state.runs.open.clone();
            self.resumed = Some(Resumed { entries: entries.len(), run });
            self.state = found.replayed();
            // A run that cannot sign leaves it to the next writer to close the interrupted run.
            return if self.can_sign() { self.checkpoint() } else { Ok(()) };
        }
        self.state = found.state;
        if found.has_journal {
            // The state already contains every entry. Sync it before removing the journal.
            let files = self.files();
            let journal = self.backend.journal();
            files.sync_dir(journal.path())?;
            files.remove_if_exists(journal.path())?;
        }
        Ok(())
    }

    fn files(&self) -> Files {
        self.backend.files()
    }

    /// Returns the state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Checks that this version of Quorate may write the state. Every write checks that too, but a
    /// command must call this before it changes a host.
    ///
    /// # Errors
    /// Fails with [`StoreError::NewerQuorate`].
    pub fn check_writable(&self) -> Result<(), StoreError> {
        self.state.written_by.check_not_newer(&self.location())
    }

    /// Returns the public key that signs the state, or `None` if it is not signed.
    pub fn public_key(&self) -> Option<String> {
        self.key.public_key()
    }

    /// Returns the key with which the state is written.
    pub fn signing(&self) -> &Signing {
        &self.key
    }

    /// Returns true if this run has written the state.
    pub fn is_changed(&self) -> bool {
        self.state.history.last().is_some_and(|last| last.id == self.holder.id)
    }

    /// Returns false if the state is signed, and this run lacks the private key.
    pub fn can_sign(&self) -> bool {
        self.key.can_sign()
    }

    /// Returns the identity of this run, which is also used for host locks.
    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Returns true if the state is on a server instead of next to its journal.
    pub fn is_remote(&self) -> bool {
        self.backend.is_remote()
    }

    /// Returns the path or address of the state, for messages.
    pub fn location(&self) -> String {
        self.backend.location()
    }

    /// Returns the path of the backup of the previous state.
    pub fn backup(&self) -> PathBuf {
        self.backend.journal().backup()
    }

    /// Returns the file in which a corrupt state was saved.
    pub fn corrupt_copy(&self) -> Option<&Path> {
        self.corrupt_copy.as_deref()
    }

    /// Returns the interrupted run that the current run resumed.
    pub fn resumed(&self) -> Option<&Resumed> {
        self.resumed.as_ref()
    }

    /// Returns the lock, so that a process that exits without unwinding can release it.
    pub fn lease(&self) -> Option<Arc<dyn Lease>> {
        self.lease.clone()
    }

    /// Adds the digest of a plan to the record of this run, unless it has one.
    pub fn note_plan(&mut self, plan: &impl serde::Serialize) {
        if let Some(run) = &mut self.run {
            run.plan.get_or_insert_with(|| with_secrets(&mut Vec::new(), || version(plan)));
        }
    }

    /// Sets the exit status of this run, and saves it if the run has changed the state. A command
    /// whose change is a single write calls this first.
    ///
    /// # Errors
    /// Fails if the state cannot be replaced.
    pub fn set_exit_status(&mut self, status: u8) -> Result<(), StoreError> {
        let Some(run) = &mut self.run else { return Ok(()) };
        run.exit_status = Some(status);
        if self.state.history.last().is_none_or(|last| last.id != run.id) {
            return Ok(());
        }
        self.keeps_backup = self.journal.is_none();
        self.save(&[])
    }

    /// Saves this run as a finished one that has only read a secret. The backup stays the state
    /// before the last change.
    ///
    /// # Errors
    /// Fails if the state cannot be replaced.
    pub fn save_read(&mut self) -> Result<(), StoreError> {
        self.set_exit_status(0)?;
        self.keeps_backup = true;
        self.before = None;
        self.save(&[])
    }

    /// Returns the entry for this run, unless the state has it.
    fn unrecorded_run(&self) -> Option<Entry> {
        let run = self.run.as_ref().filter(|run| self.state.history.last() != Some(run))?;
        Some(Entry::Run(run.clone().into()))
    }

    /// Appends entries to the journal with one sync. They survive a crash once this returns. A
    /// remote state is updated too, because a CI runner's journal disappears with the runner, and
    /// would take a new CA key with it. A single write at the end would save only about a second.
    ///
    /// # Errors
    /// After an error, none of the entries is recorded and no more can be. Only
    /// [`LockedState::save`] still works.
    pub fn record(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        if entries.is_empty() {
            return Ok(());
        }
        self.check_writable()?;
        let with_run = self.unrecorded_run().map(|run| [&[run], entries].concat());
        let entries = with_run.as_deref().unwrap_or(entries);
        if self.journal.is_none() {
            self.journal = Some(self.start_journal()?);
        }
        if let Some(journal) = &mut self.journal {
            let path = self.backend.journal();
            journal.append(entries).map_err(failed("writing", path.path()))?;
        }
        if !self.is_remote() {
            entries.iter().for_each(|entry| self.state.apply(entry));
            return Ok(());
        }
        let mut next = self.next_state();
        entries.iter().for_each(|entry| next.apply(entry));
        next.runs.recorded += entries.len();
        self.write(next)
    }

    /// Saves entries that could not be journaled, together with all journaled ones.
    ///
    /// # Errors
    /// Fails if the state cannot be replaced.
    pub fn save(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.unrecorded_run().iter().chain(entries).for_each(|entry| self.state.apply(entry));
        self.checkpoint()
    }

    fn start_journal(&mut self) -> Result<Journal, StoreError> {
        match self.backend.journal() {
            JournalLocation::NextToState(path) => {
                // A journal refers to a stored state, so a new state must be written first.
                if self.seen == Seen::Nothing {
                    self.write(self.state.clone())?;
                }
                // After a crash, the state must keep an older Quorate from replaying the journal.
                if self.state.written_by.is_older() {
                    self.write(self.next_state())?;
                }
                self.new_journal(&path, self.state.serial)
            }
            // Create the journal before marking the run as open in the state, so that an open run
            // always has a complete journal.
            JournalLocation::WorkingDir(path) => {
                let runs = Runs { open: Some(self.holder.clone()), recorded: 0 };
                let next = State { runs, ..self.next_state() };
                let journal = self.new_journal(&path, next.serial)?;
                self.write(next)?;
                Ok(journal)
            }
        }
    }

    fn new_journal(&self, path: &Path, serial: u64) -> Result<Journal, StoreError> {
        let files = self.files();
        let journal = Journal::begin(&files, path, &self.state.lineage, serial, &self.holder.id);
        let journal = journal.map_err(failed("creating", path))?;
        files.sync_dir(path)?;
        Ok(journal)
    }

    /// Merges the journal into the stored state and removes the journal. Writes nothing if nothing
    /// was recorded.
    ///
    /// # Errors
    /// Fails if the state cannot be replaced. The journal is kept, and the next run replays it.
    pub fn fold(&mut self) -> Result<(), StoreError> {
        let journal = self.backend.journal();
        if self.journal.is_none() && self.files().read_if_exists(journal.path())?.is_none() {
            return Ok(());
        }
        self.checkpoint()
    }

    fn checkpoint(&mut self) -> Result<(), StoreError> {
        self.write(State { runs: Runs::default(), ..self.next_state() })?;
        let has_failed = self.journal.take().is_some_and(|journal| journal.has_failed());
        let journal = self.backend.journal();
        self.files().remove_if_exists(journal.path())?;
        // The state now has entries that this journal lacks. If a power cut brought the journal
        // back, the next run would refuse both as a mismatch.
        if has_failed {
            self.files().sync_dir(journal.path())?;
        }
        Ok(())
    }

    /// Returns a copy of the state with the next serial.
    fn next_state(&self) -> State {
        State { serial: self.state.serial + 1, ..self.state.clone() }
    }

    /// Replaces the state with `next`.
    ///
    /// # Errors
    /// Unless forced, fails with [`StoreError::Refused`] for an older serial or a different
    /// lineage.
    pub fn push(&mut self, mut next: State, overwrite: Overwrite) -> Result<(), StoreError> {
        next.written_by.check_not_newer("to be pushed")?;
        next.inherit_history(&self.state);
        // The key stays, so an earlier version must not take it from a recipient who was added.
        if self.state.sealed_signing_key.is_some() {
            next.sealed_signing_key.clone_from(&self.state.sealed_signing_key);
        }
        let has_stored_state = self.seen != Seen::Nothing;
        if self.corrupt_copy.is_none() {
            next.runs = self.state.runs.clone();
        }
        if has_stored_state && overwrite == Overwrite::IfNewer {
            if next == self.state {
                return Ok(());
            }
            self.check_successor(&next)?;
        }
        if has_stored_state && overwrite == Overwrite::Forced {
            // Never reuse a serial for different content.
            next.serial = next.serial.max(self.state.serial + 1);
        }
        self.unrecorded_run().iter().for_each(|run| next.apply(run));
        self.write(next)
    }

    /// Replaces the state's contents with a re-encrypted copy, and signs it with `key`. The same
    /// write records the reseal, so the history is right wherever the run is interrupted.
    ///
    /// # Errors
    /// Fails if the state cannot be replaced.
    pub fn save_resealed(&mut self, next: State, key: Signing) -> Result<(), StoreError> {
        if let Some(run) = &mut self.run {
            run.has_resealed = true;
            // The backup stays the state from before this run.
            self.keeps_backup = self.state.history.last().is_some_and(|last| last.id == run.id);
        }
        self.state = State { serial: self.state.serial, ..next };
        self.key = key;
        self.save(&[])
    }

    fn check_successor(&self, next: &State) -> Result<(), StoreError> {
        let State { lineage, serial, .. } = &self.state;
        let reason = if next.lineage != *lineage {
            let new = &next.lineage;
            format!("its lineage {lineage} differs from the new state's lineage {new}")
        } else if next.serial <= *serial {
            format!("its serial {serial} is not lower than the new state's serial {}", next.serial)
        } else {
            return Ok(());
        };
        Err(StoreError::Refused { place: self.backend.location(), reason })
    }

    fn write(&mut self, next: State) -> Result<(), StoreError> {
        self.check_writable()?;
        let next = next.with_running_version();
        let place = self.backend.location();
        let text = render(&next).map_err(failed("writing", Path::new(&place)))?;
        let text = self.key.sign(text, &place)?;
        if let Some(before) = &self.before {
            self.files().write(&self.backup(), before)?;
            self.files().sync_dir(&self.backup())?;
            self.before = None;
        }
        let written = match self.keeps_backup {
            true => self.backend.write_without_backup(&text, &self.seen),
            false => self.backend.write(&text, &self.seen),
        };
        self.seen = written.or_else(|error| self.written_despite_error(&text).ok_or(error))?;
        self.state = next;
        Ok(())
    }

    /// Checks whether a server stored the state although its response was lost or was an error. Not
    /// used for a local file, which counts as written only once it is synced.
    fn written_despite_error(&self, text: &[u8]) -> Option<Seen> {
        if !self.is_remote() {
            return None;
        }
        let found = self.backend.read().ok()??;
        (found.text == text).then(|| found.seen())
    }
}

impl Drop for LockedState {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.take() {
            // The process retries before it exits, and reports a lock that is still held.
            drop(lease.release());
        }
    }
}
