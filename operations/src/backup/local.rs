//! The backups on the operator's computer, which outlive the hosts of a cluster that has no bucket.
//!
//! They are [archives](super::archive) in a directory for each cluster ID. All clusters of a user
//! share the directory above, so a backup is offered only for the cluster that it was taken from.

use std::cmp::Reverse;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::rfc3339;
use quorate_providers::etcd_api::DataHash;
use quorate_providers::seal::Sealer;

use super::archive::{self, ArchiveName, SUFFIX};
use super::manifest::Manifest;
use super::snapshot_file::OpenSnapshot;
use super::source::{CatalogEntry, SnapshotSource, Storage};

/// How many backups of a cluster ID are kept, besides the one from before the last upgrade.
const KEEP: usize = 3;

/// The kinds in the names of the backups.
const ROUTINE: &str = "etcd";
const BEFORE_UPGRADE: &str = "before-upgrade";

/// The end of the name of a backup that is being written. Its content is already encrypted.
const PARTIAL: &str = ".part";

/// The file that says whose backups a directory has. See [`NewBackup::owner`].
const OWNER: &str = "owner";

/// A snapshot that is about to be kept.
pub struct NewBackup<'a> {
    /// The verified snapshot.
    pub snapshot: &'a OpenSnapshot,
    /// The hash that a majority reported just before it, if any did.
    pub hash: Option<DataHash>,
    /// The current Unix time.
    pub now: i64,
    /// True if an upgrade follows. Only this backup leads back from it, so it is kept longer.
    pub precedes_upgrade: bool,
    /// Identifies the cluster after its state has forgotten the ID, as after `destroy`.
    pub owner: &'a str,
}

/// The directory with the backups of one cluster ID.
pub struct BackupDir {
    path: PathBuf,
    cluster_id: String,
}

impl BackupDir {
    /// Returns the directory of a cluster ID. Returns `None` for any other text, because an ID
    /// comes from a host or a state, and must not lead out of `root`.
    pub fn of(root: &Path, cluster_id: &str) -> Option<BackupDir> {
        u64::from_str_radix(cluster_id, 16).ok()?;
        Some(BackupDir { path: root.join(cluster_id), cluster_id: cluster_id.to_owned() })
    }

    /// Returns the directories of all clusters.
    ///
    /// # Errors
    /// Fails if `root` exists and cannot be read.
    pub fn all(root: &Path) -> Result<Vec<BackupDir>, Diagnostic> {
        let names = names_in(root).map_err(|error| unreadable(root, &error))?;
        Ok(names.iter().filter_map(|name| BackupDir::of(root, name)).collect())
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the cluster ID.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns true if the last backup was saved for this [owner](NewBackup::owner).
    pub fn belongs_to(&self, owner: &str) -> bool {
        fs::read_to_string(self.path.join(OWNER)).is_ok_and(|text| text.trim_end() == owner)
    }

    /// Lists the backups.
    ///
    /// # Errors
    /// Fails if the directory exists and cannot be read.
    pub fn list(&self) -> Result<Vec<CatalogEntry>, Diagnostic> {
        let unreadable = |error| unreadable(&self.path, &error);
        let mut entries = Vec::new();
        for name in names_in(&self.path).map_err(unreadable)? {
            let Some(ArchiveName { saved, revision, .. }) = self.parse(&name) else { continue };
            let path = self.path.join(&name);
            entries.push(CatalogEntry {
                size: fs::metadata(&path).map_err(unreadable)?.len(),
                source: SnapshotSource::File(path),
                saved,
                revision: Some(revision),
                is_truncated: false,
                is_unconfirmed: false,
                storage: Storage::ThisComputer { cluster_id: self.cluster_id.clone() },
            });
        }
        Ok(entries)
    }

    /// Returns the Unix time of the newest backup. One that a wrong clock has dated after `now`
    /// does not count, because it would look recent until then.
    ///
    /// # Errors
    /// Fails if the directory exists and cannot be read.
    pub fn last_saved(&self, now: i64) -> Result<Option<i64>, Diagnostic> {
        let entries = self.list()?.into_iter();
        Ok(entries.filter(|entry| !entry.is_postdated(now)).map(|entry| entry.saved).max())
    }

    /// Creates the directory and its parents, for their owner only.
    ///
    /// # Errors
    /// Fails if that is not possible.
    pub fn create(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path)
    }

    /// Saves a backup, and only then deletes the expired ones. Returns its path.
    ///
    /// # Errors
    /// Fails if the disk does. The earlier backups are then still there.
    pub async fn add(&self, backup: &NewBackup<'_>, sealer: &Sealer) -> io::Result<PathBuf> {
        let NewBackup { snapshot, hash, now, precedes_upgrade, owner } = *backup;
        let kind = if precedes_upgrade { BEFORE_UPGRADE } else { ROUTINE };
        let time = rfc3339(now).replace(['-', ':'], "");
        let name = format!("{kind}-{time}-{}-r{}{SUFFIX}", self.cluster_id, snapshot.revision);
        let path = self.path.join(&name);

        self.remove_partial_files()?;
        if !self.belongs_to(owner) {
            fs::write(self.path.join(OWNER), format!("{owner}\n"))?;
        }
        let partial = tempfile::Builder::new().suffix(PARTIAL).tempfile_in(&self.path)?;
        let manifest = Manifest::of_local_backup(&name, &self.cluster_id, snapshot, hash);
        archive::write(snapshot, &manifest, sealer, partial.as_file()).await?;
        partial.as_file().sync_all()?;
        partial.persist(&path)?;
        // After a power cut, the deletions must not have happened without the new name.
        File::open(&self.path)?.sync_all()?;
        self.remove_expired(&name)?;
        Ok(path)
    }

    /// Removes what killed runs have left. The caller holds the lock of the cluster's state.
    fn remove_partial_files(&self) -> io::Result<()> {
        let names = names_in(&self.path)?;
        let mut partial = names.iter().filter(|name| name.ends_with(PARTIAL));
        partial.try_for_each(|name| fs::remove_file(self.path.join(name)))
    }

    fn remove_expired(&self, just_saved: &str) -> io::Result<()> {
        let names = names_in(&self.path)?;
        let mut backups: Vec<_> =
            names.iter().filter_map(|name| Some((name, self.parse(name)?))).collect();
        // The new backup is the newest, even if the clock was set back.
        backups.sort_by_key(|(name, parts)| {
            Reverse((*name == just_saved, parts.saved, parts.revision))
        });
        let last_upgrade = backups.iter().position(|(_, parts)| parts.kind == BEFORE_UPGRADE);
        for (position, (name, _)) in backups.iter().enumerate().skip(KEEP) {
            if Some(position) != last_upgrade {
                fs::remove_file(self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// Returns `None` for a file that Quorate has not saved here. It is neither listed nor deleted.
    fn parse<'n>(&self, name: &'n str) -> Option<ArchiveName<'n>> {
        let parts = ArchiveName::parse(name)?;
        let is_own_kind = [ROUTINE, BEFORE_UPGRADE].contains(&parts.kind);
        (is_own_kind && parts.cluster_id == self.cluster_id).then_some(parts)
    }
}

/// Returns the names in a directory, or none if it does not exist.
fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn unreadable(directory: &Path, error: &io::Error) -> Diagnostic {
    let detail = format!("Reading {} failed: {error}.", directory.display());
    Diagnostic::external("Cannot list the backups on this computer", detail)
        .help("Check the permissions of that directory.")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use quorate_providers::seal::{Unsealer, generate_identity};

    use super::super::download;
    use super::super::snapshot_file::IfDamaged;
    use super::*;

    const SNAPSHOT: &str =
        concat!(env!("CARGO_MANIFEST_DIR"), "/src/backup/snapshot_file/testdata/150-keys.db");
    const HASH: DataHash = DataHash { hash: 7, revision: 151, compact_revision: -1 };

    struct Computer {
        root: tempfile::TempDir,
        dir: BackupDir,
        identity: Unsealer,
    }

    impl Computer {
        fn new() -> Computer {
            let root = tempfile::tempdir().unwrap();
            let dir = BackupDir::of(root.path(), "cdf8").unwrap();
            dir.create().unwrap();
            let identity = generate_identity(time::OffsetDateTime::UNIX_EPOCH);
            Computer { root, dir, identity: Unsealer::with_identities(&identity.text).unwrap() }
        }

        async fn save(&self, now: i64, precedes_upgrade: bool) -> PathBuf {
            self.save_file(SNAPSHOT.as_ref(), now, precedes_upgrade).await
        }

        async fn save_file(&self, path: &Path, now: i64, precedes_upgrade: bool) -> PathBuf {
            let snapshot = &OpenSnapshot::at(path, IfDamaged::Refuse).unwrap();
            let backup =
                NewBackup { snapshot, hash: Some(HASH), now, precedes_upgrade, owner: "me" };
            let sealer = Sealer::for_recipients(self.identity.recipients()).unwrap();
            self.dir.add(&backup, &sealer).await.unwrap()
        }

        fn times(&self) -> Vec<i64> {
            let mut times: Vec<_> = self.dir.list().unwrap().iter().map(|it| it.saved).collect();
            times.sort_unstable();
            times
        }
    }

    #[tokio::test]
    async fn backup_is_private_and_reads_like_an_object_in_a_bucket() {
        let computer = Computer::new();
        let path = computer.save(60, false).await;
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!([mode(computer.dir.path()), mode(&path)], [0o700, 0o600]);
        let file = File::open(&path).unwrap();
        assert!(archive::is_encrypted(&file));

        let source = SnapshotSource::File(path);
        let (manifest, plain) = download::decrypt(&source, file, &computer.identity).unwrap();
        let mut content = Vec::new();
        download::copy(&source, plain, &mut content).unwrap();
        assert_eq!(content, fs::read(SNAPSHOT).unwrap());
        assert_eq!(manifest.sha256, quorate_engine::digest::sha256_hex(&content));
        assert_eq!(manifest.hashkv, Some(HASH));
        assert!(computer.dir.belongs_to("me") && !computer.dir.belongs_to("another"));
    }

    #[tokio::test]
    async fn backup_of_many_chunks_keeps_their_order() {
        let computer = Computer::new();
        // A database may end with unused pages. These differ from each other.
        let mut database = fs::read(SNAPSHOT).unwrap();
        database.truncate(database.len() - 32);
        database.extend((0..1300_u32).flat_map(|page| page.to_le_bytes().repeat(1024)));
        let original = computer.root.path().join("large.db");
        fs::write(&original, &database).unwrap();
        let path = computer.save_file(&original, 60, false).await;

        let file = File::open(&path).unwrap();
        let source = SnapshotSource::File(path);
        let (manifest, plain) = download::decrypt(&source, file, &computer.identity).unwrap();
        let mut content = Vec::new();
        download::copy(&source, plain, &mut content).unwrap();
        assert!(content == database);
        assert_eq!(manifest.sha256, quorate_engine::digest::sha256_hex(&content));
    }

    #[tokio::test]
    async fn last_three_and_the_one_before_the_last_upgrade_are_kept() {
        let computer = Computer::new();
        for (now, precedes_upgrade, kept) in [
            (1, false, &[1][..]),
            (2, true, &[1, 2]),
            (3, false, &[1, 2, 3]),
            (4, false, &[2, 3, 4]),
            (5, false, &[2, 3, 4, 5]),
            (6, false, &[2, 4, 5, 6]),
            (7, true, &[5, 6, 7]),
            // The clock was set back.
            (0, false, &[0, 6, 7]),
        ] {
            computer.save(now, precedes_upgrade).await;
            assert_eq!(computer.times(), kept, "{now}");
        }
    }

    #[tokio::test]
    async fn only_partial_files_are_removed_of_those_that_are_no_backups() {
        let computer = Computer::new();
        let foreign = [
            "notes.txt",
            "mine-19700101T000000Z-cdf8-r1.db.gz.age",
            "etcd-19700101T000000Z-ab-r1.db.gz.age",
        ];
        for name in foreign.iter().chain(&[".tmp1.part"]) {
            fs::write(computer.dir.path().join(name), "").unwrap();
        }
        for now in 1..=4 {
            computer.save(now, false).await;
        }
        assert_eq!(computer.times(), [2, 3, 4]);
        assert!(foreign.iter().all(|name| computer.dir.path().join(name).exists()));
        assert!(!computer.dir.path().join(".tmp1.part").exists());
    }

    #[tokio::test]
    async fn backup_from_the_future_is_not_recent() {
        let computer = Computer::new();
        assert_eq!(computer.dir.last_saved(100), Ok(None));
        computer.save(50, false).await;
        computer.save(1_000_000, false).await;
        assert_eq!(computer.dir.last_saved(100), Ok(Some(50)));
    }

    #[test]
    fn only_a_cluster_id_names_a_directory() {
        let computer = Computer::new();
        for name in ["", "..", "../cdf8", "/etc", "states"] {
            assert!(BackupDir::of(computer.root.path(), name).is_none(), "{name}");
        }
        fs::create_dir(computer.root.path().join("states")).unwrap();
        assert_eq!(BackupDir::all(computer.root.path()).unwrap().len(), 1);
    }
}
