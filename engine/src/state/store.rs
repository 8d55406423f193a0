//! The local backend: a state file that is protected by an OS file lock and replaced atomically.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::atomic_file::{Files, failed, with_suffix};
use super::disk::{Disk, DiskLock, OsDisk};
use super::error::describe_holder;
use super::{
    Backend, HeldLocks, Holder, JournalLocation, Lease, LockRequest, LockedState, Overwrite, Seen,
    Signing, Snapshot, State, StoreError,
};

const JOURNAL: &str = ".journal";
const LOCK: &str = ".lock";

/// A state file, with its lock file and journal in the same directory.
#[derive(Clone, Debug)]
pub struct FileStore {
    path: PathBuf,
    files: Files,
}

impl FileStore {
    /// Returns the store of a state file, which may not exist yet.
    pub fn new(path: impl Into<PathBuf>) -> FileStore {
        FileStore::on(Arc::new(OsDisk), path)
    }

    /// Returns the store of a state file on the given disk.
    pub fn on(disk: Arc<dyn Disk>, path: impl Into<PathBuf>) -> FileStore {
        FileStore { path: path.into(), files: Files(disk) }
    }

    /// Reads the state and its journal without a lock, and writes nothing.
    ///
    /// # Errors
    /// Fails if the state or its journal cannot be used.
    pub fn peek(&self) -> Result<State, StoreError> {
        super::peek(self, &Signing::Off)
    }

    /// Locks and reads the state. A state that does not exist yet gets the given `lineage`.
    ///
    /// # Errors
    /// See [`LockedState::open`].
    pub fn lock(
        &self,
        holder: &Holder,
        timeout: Duration,
        lineage: impl FnOnce() -> String,
    ) -> Result<LockedState, StoreError> {
        let on_wait = &mut |_: Option<&_>| {};
        let held = &HeldLocks::default();
        let request = LockRequest { holder, timeout, on_wait, held };
        LockedState::open(
            Arc::new(self.clone()),
            Signing::Off,
            request,
            Overwrite::IfNewer,
            lineage,
        )
    }

    fn sibling(&self, extension: &str) -> PathBuf {
        with_suffix(&self.path, extension)
    }

    /// Returns the current state if its version is still `over`.
    fn unchanged(&self, over: &Seen) -> Result<Option<Snapshot>, StoreError> {
        let current = self.read()?;
        let seen = current.as_ref().map_or(Seen::Nothing, Snapshot::seen);
        if seen != *over {
            return Err(StoreError::Changed { place: self.location() });
        }
        Ok(current)
    }

    fn put(&self, text: &[u8]) -> Result<Seen, StoreError> {
        self.files.write(&self.path, text)?;
        self.files.sync_dir(&self.path)?;
        Ok(Seen::text(text))
    }

    fn lock_file(&self) -> Result<(Box<dyn DiskLock>, bool), StoreError> {
        let path = self.sibling(LOCK);
        let mut lock = self.files.0.open_lock(&path).map_err(failed("opening", &path))?;
        let taken = lock.try_lock().map_err(failed("locking", &path))?;
        Ok((lock, taken))
    }
}

impl Backend for FileStore {
    fn location(&self) -> String {
        self.path.display().to_string()
    }

    fn journal(&self) -> JournalLocation {
        JournalLocation::NextToState(self.sibling(JOURNAL))
    }

    fn files(&self) -> Files {
        self.files.clone()
    }

    fn read(&self) -> Result<Option<Snapshot>, StoreError> {
        Ok(self.files.read_if_exists(&self.path)?.map(Snapshot::of))
    }

    fn write(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError> {
        if let Some(snapshot) = self.unchanged(over)? {
            let backup = self.journal().backup();
            self.files.write(&backup, &snapshot.text)?;
            // The backup must be durable before the new state is.
            self.files.sync_dir(&backup)?;
        }
        self.put(text)
    }

    fn write_without_backup(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError> {
        self.unchanged(over)?;
        self.put(text)
    }

    /// Takes an OS file lock, which is released when the process exits.
    fn lock(&self, holder: &Holder) -> Result<Arc<dyn Lease>, StoreError> {
        let (mut lock, taken) = self.lock_file()?;
        if !taken {
            let holder = read_holder(&mut *lock);
            return Err(StoreError::Locked { path: self.path.clone(), holder });
        }
        let path = self.sibling(LOCK);
        let text = serde_json::to_vec(holder).map_err(|e| failed("writing", &path)(e.into()))?;
        lock.write(&text).map_err(failed("writing", &path))?;
        Ok(Arc::new(FileLease(Mutex::new(Some(lock)))))
    }

    fn holder(&self) -> Option<Holder> {
        let (mut lock, taken) = self.lock_file().ok()?;
        if taken { None } else { read_holder(&mut *lock) }
    }

    fn force_unlock(&self, _: &str) -> Result<(), StoreError> {
        let (mut lock, taken) = self.lock_file()?;
        let place = self.location();
        let reason = if taken {
            format!(
                "the state {place} is not locked. It uses an OS file lock, which is released \
                 automatically when a process exits"
            )
        } else {
            let by = read_holder(&mut *lock).as_ref().map(describe_holder).unwrap_or_default();
            format!(
                "the state {place} is locked{by}. It uses an OS file lock, so that process is \
                 still running. Stop the process to release the lock"
            )
        };
        Err(StoreError::NotUnlocked { reason })
    }

    fn pause(&self) -> Duration {
        Duration::from_millis(50)
    }
}

/// A file lock. It is released when the value is dropped or the process exits.
#[derive(Debug)]
struct FileLease(Mutex<Option<Box<dyn DiskLock>>>);

impl Lease for FileLease {
    fn release(&self) -> Result<(), StoreError> {
        drop(self.0.lock().unwrap_or_else(PoisonError::into_inner).take());
        Ok(())
    }
}

fn read_holder(lock: &mut dyn DiskLock) -> Option<Holder> {
    serde_json::from_slice(&lock.read().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use std::{fs, io};

    use super::super::record::tests::StubEnv;
    use super::super::{Entry, Record, Status, Stored};
    use super::*;
    use crate::value::{Type, Value};

    fn holder() -> Holder {
        Holder {
            id: "1d".into(),
            who: "a@b".into(),
            pid: 1,
            operation: "apply".into(),
            since: "now".into(),
            directory: "/work".into(),
        }
    }

    fn store() -> (tempfile::TempDir, FileStore) {
        let dir = tempfile::tempdir().unwrap();
        let store = FileStore::new(dir.path().join("quorate.state.json"));
        (dir, store)
    }

    fn lock(store: &FileStore) -> LockedState {
        store.lock(&holder(), Duration::ZERO, || "lineage".to_owned()).unwrap()
    }

    fn became(name: &str) -> Entry {
        let ty = Type::object([("path", Type::String)]);
        let value = Value::object([("path", Value::from(name))]);
        let record = Record::new(&value, &ty, &StubEnv).unwrap();
        let depends_on = Default::default();
        let status = Status::Ready;
        let origin = Default::default();
        let object = Stored { status, depends_on, origin, ..Stored::new(record, 1) };
        Entry::Became {
            addr: format!("host_file.{name}").parse().unwrap(),
            object: Box::new(object),
        }
    }

    #[test]
    fn state_names_the_new_version_before_its_first_journal_entry() {
        let dir = tempfile::tempdir().unwrap();
        let store = FileStore::new(dir.path().join("s.json"));
        let written_by = serde_json::from_str("\"0.0.1\"").unwrap();
        let old = State { written_by, lineage: "l".into(), serial: 1, ..State::default() };
        std::fs::write(dir.path().join("s.json"), super::super::render(&old).unwrap()).unwrap();
        lock(&store).record(&[became("a")]).unwrap();
        let crashed = store.peek().unwrap();
        assert!(!crashed.written_by.is_older());
        assert_eq!((crashed.upgraded_from(), crashed.objects.len()), (Some(&old.written_by), 1));
    }

    #[test]
    fn journaled_entries_survive_without_a_fold() {
        let (_dir, store) = store();
        let mut locked = lock(&store);
        locked.record(&[became("a")]).unwrap();
        locked.record(&[became("b")]).unwrap();
        drop(locked);
        assert_eq!(store.peek().unwrap().objects.len(), 2);
        let again = lock(&store);
        assert_eq!(again.state().objects.len(), 2);
        assert_eq!(again.state().serial, 1, "the journal was folded in");
        assert!(!store.sibling(JOURNAL).exists());
    }

    #[test]
    fn only_a_journal_that_was_folded_in_is_removed() {
        let (_dir, store) = store();
        let mut locked = lock(&store);
        locked.record(&[became("a")]).unwrap();
        let journal = fs::read(store.sibling(JOURNAL)).unwrap();
        locked.fold().unwrap();
        drop(locked);
        // Simulate a crash just before the journal was removed.
        fs::write(store.sibling(JOURNAL), &journal).unwrap();
        let mut locked = lock(&store);
        assert_eq!(locked.state().objects.len(), 1);
        assert!(!store.sibling(JOURNAL).exists());
        locked.record(&[Entry::Gone { addr: "host_file.a".parse().unwrap() }]).unwrap();
        locked.fold().unwrap();
        drop(locked);
        // The state has since moved past this journal.
        fs::write(store.sibling(JOURNAL), &journal).unwrap();
        let refused = store.lock(&holder(), Duration::ZERO, String::new);
        assert!(matches!(refused, Err(StoreError::ForeignJournal { .. })), "{refused:?}");
        assert_eq!(fs::read(store.sibling(JOURNAL)).unwrap(), journal);
    }

    #[test]
    fn journal_of_another_lineage_is_refused() {
        let (_dir, store) = store();
        let mut locked = lock(&store);
        locked.record(&[became("a")]).unwrap();
        locked.fold().unwrap();
        drop(locked);
        let text =
            fs::read_to_string(&store.path).unwrap().replace("lineage\": \"lin", "lineage\": \"x");
        let mut locked = lock(&store);
        locked.record(&[became("b")]).unwrap();
        drop(locked);
        fs::write(&store.path, text).unwrap();
        let refused = store.lock(&holder(), Duration::ZERO, String::new);
        assert!(matches!(refused, Err(StoreError::ForeignJournal { .. })), "{refused:?}");
    }

    #[test]
    fn a_journal_without_its_state_is_refused() {
        let (_dir, store) = store();
        let mut locked = lock(&store);
        locked.record(&[became("a")]).unwrap();
        drop(locked);
        fs::remove_file(&store.path).unwrap();
        let refused = store.lock(&holder(), Duration::ZERO, || "lineage".to_owned());
        assert!(matches!(refused, Err(StoreError::Missing { .. })), "{refused:?}");
        assert!(matches!(store.peek(), Err(StoreError::Missing { .. })));
        assert!(store.sibling(JOURNAL).exists());
    }

    #[test]
    fn backup_holds_the_previous_state() {
        let (_dir, store) = store();
        let mut locked = lock(&store);
        locked.record(&[became("a")]).unwrap();
        locked.fold().unwrap();
        let before = fs::read(&store.path).unwrap();
        locked.record(&[became("b")]).unwrap();
        locked.fold().unwrap();
        assert_eq!(fs::read(store.journal().backup()).unwrap(), before);
        assert!(!store.sibling(".new").exists());
    }

    #[test]
    fn existing_journal_is_never_overwritten() {
        let (_dir, store) = store();
        let files = store.files();
        let path = store.sibling(JOURNAL);
        fs::write(&path, "facts").unwrap();
        let begun = super::super::journal::Journal::begin(&files, &path, "l", 1, "r");
        assert_eq!(begun.unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"facts");
    }

    #[test]
    fn forced_push_saves_the_corrupt_state() {
        let (_dir, store) = store();
        let mut locked = lock(&store);
        locked.record(&[became("a")]).unwrap();
        locked.fold().unwrap();
        drop(locked);
        let valid = fs::read(&store.path).unwrap();
        let backup = store.journal().backup();
        let before = fs::read(&backup).unwrap();
        for aside in ["damaged", "damaged.2"] {
            fs::write(&store.path, aside).unwrap();
            assert!(matches!(store.peek(), Err(StoreError::Corrupt { backup: Some(_), .. })));
            let holder = &holder();
            let on_wait = &mut |_: Option<&_>| {};
            let held = &HeldLocks::default();
            let request = LockRequest { holder, timeout: Duration::ZERO, on_wait, held };
            let store = Arc::new(store.clone());
            let forced = Overwrite::Forced;
            let locked =
                LockedState::open(store.clone(), Signing::Off, request, forced, String::new);
            let mut locked = locked.unwrap();
            let next = super::super::parse(&valid, "").unwrap();
            locked.push(next.clone(), forced).unwrap();
            assert_eq!(
                locked.corrupt_copy(),
                Some(&*store.path.with_extension(format!("json.{aside}")))
            );
            drop(locked);
            let kept = store.path.with_extension(format!("json.{aside}"));
            assert_eq!(fs::read_to_string(kept).unwrap(), aside);
            assert_eq!(fs::read(&backup).unwrap(), before, "the only good copy stays");
            assert_eq!(store.peek().unwrap(), next);
        }
    }

    #[test]
    fn an_empty_file_is_never_an_empty_state() {
        let (_dir, store) = store();
        fs::write(&store.path, "").unwrap();
        assert!(matches!(store.peek(), Err(StoreError::Corrupt { .. })));
    }

    #[test]
    fn a_newer_version_is_refused() {
        let (_dir, store) = store();
        fs::write(&store.path, r#"{"version": 9}"#).unwrap();
        assert!(matches!(store.peek(), Err(StoreError::Newer { version: 9, .. })));
    }

    #[test]
    fn lock_error_names_the_holder() {
        let (_dir, store) = store();
        let _first = lock(&store);
        let second = store.lock(&holder(), Duration::ZERO, String::new).unwrap_err();
        assert!(
            second
                .to_string()
                .contains("by a@b (process 1) for apply in /work since now. The lock ID is 1d"),
            "{second}"
        );
    }
}
