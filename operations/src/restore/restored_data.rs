//! The steps that turn a snapshot into a member's data directory: transfer, build and move.
//!
//! The etcd user controls the data directory and could plant links there. So files are staged in a
//! root-owned directory, and every command that writes to the data directory runs as its owner.
//! The cost is disk space for one snapshot in `/var/lib`.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{
    Content, Expect, Host, LocalFile, Look, Op, Query, Reply, Step, WorldError,
};
use quorate_providers::etcd::runner::{self, Binaries};
use quorate_providers::host::files::{self, WantedFile};
use quorate_providers::host::steps;

use super::members::{data_owner, set_data_aside, survey_member};
use super::{KnownMember, SurveyedMember};
use crate::backup::snapshot_file::Snapshot;

/// The timeout for copying a snapshot on a host, or for building a data directory from it.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(1800);
/// The directory for uploads. Only root can create or change it.
pub(super) const STAGING_DIR: &str = "/var/lib/quorate-restore";
/// Checks that file `$1` has SHA-256 `$0` and ends with its own checksum. Root must do this before
/// the etcd user gets the copy, because the original may have been a link to any file.
const VERIFY: &str = concat!(
    r#"echo "$0  $1" | sha256sum -c && sum=$(tail -c 32 "$1" | od -vAn -tx1 | tr -dc 0-9a-f) && "#,
    r#"{ head -c -32 "$1" | sha256sum | grep -q "^$sum " || ! echo "The checksum is wrong."; }"#,
);

/// Returns the directory for a restore's data. It is inside the data directory, so that the data
/// can be renamed instead of copied.
pub(super) fn restore_dir(data_dir: &str) -> String {
    format!("{data_dir}/quorate-restore")
}

/// Returns the step that removes a directory of temporary files.
pub(super) fn remove(host: &Host, path: &str) -> Step {
    let what = "temporary restore files".to_owned();
    Step::on(host, Op::RemoveTree { path: path.to_owned(), what })
}

/// The steps that build the data beside the member's current data.
pub(super) struct Build {
    /// Provide the restore tool and test it, so that no upload is wasted.
    pub check_tool: Vec<Step>,
    /// Transfer the snapshot and run the tool.
    pub work: Vec<Step>,
    /// Release the tool and remove the uploads, whatever the result.
    pub release_tool: Vec<Step>,
}

impl Build {
    pub fn steps(&self) -> impl Iterator<Item = Step> {
        self.check_tool.iter().chain(&self.work).chain(&self.release_tool).cloned()
    }
}

/// How far the data of an interrupted restore has got.
pub(super) struct Progress {
    /// True if the member's data is the restored data.
    pub is_swapped: bool,
    /// False between the two renames of the swap, and on a new host.
    pub has_data: bool,
}

/// The data of the restored member.
pub(super) struct RestoredData<'a> {
    member: &'a KnownMember,
    revision: u64,
    /// The user that owns the data.
    owner: String,
    /// The data directory that was built. It stays, empty, until the restore has finished.
    built: String,
}

impl<'a> RestoredData<'a> {
    /// `revision` is the first revision of the restored cluster, which identifies the restore.
    pub fn of(member: &'a KnownMember, revision: u64) -> RestoredData<'a> {
        let owner = data_owner(member);
        let built = format!("{}/{revision}", restore_dir(&member.data_dir));
        RestoredData { member, revision, owner, built }
    }

    /// Returns the steps that build the data of a cluster with this `token`. They use the member's
    /// own tool, unless there is an `etcdutl` to upload.
    ///
    /// The revision is bumped and marked as compacted, so that watchers list again instead of
    /// keeping a cache of data that the restore has undone.
    pub fn build(
        &self,
        snapshot: &Snapshot,
        token: &str,
        etcdutl: Option<LocalFile>,
        found: &SurveyedMember,
    ) -> Result<Build, Diagnostic> {
        let KnownMember { object, host, name, peer_url, data_dir, .. } = self.member;
        let (tool, binaries) = self.tool(etcdutl)?;
        let test = [&*tool, "snapshot", "restore", "--bump-revision=1", "--help"];
        let test = steps::run(host, &test, RESTORE_TIMEOUT);
        let (staged, transfer) = self.transfer(snapshot);
        let partial = format!("{}/partial", restore_dir(data_dir));
        // etcdutl adds to the revision of the last write, and revision 1 has none.
        let last_write = if snapshot.revision == 1 { 0 } else { snapshot.revision };
        let restore = self.run(&[
            &tool,
            "snapshot",
            "restore",
            &staged,
            &format!("--name={name}"),
            &format!("--initial-cluster={name}={peer_url}"),
            &format!("--initial-cluster-token={token}"),
            &format!("--initial-advertise-peer-urls={peer_url}"),
            &format!("--data-dir={partial}"),
            &format!("--bump-revision={}", self.revision - last_write),
            "--mark-compacted",
            // The transfer has verified the checksum, if the file has one.
            "--skip-hash-check",
        ]);
        let mut work = transfer;
        let directories = runner::of(object).directories(object, host);
        work.extend(directories.map_err(|refusal| refusal.diagnostic)?);
        // The tool runs as the member's user, who could not write there.
        if found.has_foreign_restore_dir {
            work.push(remove(host, &restore_dir(data_dir)));
        }
        work.extend([remove(host, &partial), remove(host, &self.built), restore]);
        // Only complete data gets the name from which an interrupted restore resumes.
        work.push(self.rename(&partial, &self.built));
        let unstage = vec![remove(host, STAGING_DIR)];
        let check_tool = [unstage.clone(), binaries.before, vec![test]].concat();
        Ok(Build { check_tool, work, release_tool: [binaries.after, unstage].concat() })
    }

    /// Returns the executable that runs `snapshot restore`, and how to make it available.
    fn tool(&self, etcdutl: Option<LocalFile>) -> Result<(String, Binaries), Diagnostic> {
        let KnownMember { object, host, release, .. } = self.member;
        if let Some(file) = etcdutl {
            let path = format!("{STAGING_DIR}/etcdutl");
            let before = vec![self.upload(&path, 0o755, file)];
            return Ok((path, Binaries { before, ..Binaries::default() }));
        }
        // etcdctl can restore up to etcd 3.5. From 3.6, it prints its help and exits with status 0.
        let is_before_3_6 = release.is_some_and(|release| release.minor < 6);
        let name = if is_before_3_6 { "etcdctl" } else { "etcdutl" };
        let binaries =
            runner::of(object).binaries(object, host).map_err(|refusal| refusal.diagnostic)?;
        Ok((format!("{}/{name}", binaries.directory), binaries))
    }

    /// Returns where the tool reads the snapshot, and the steps that put it there and verify it.
    fn transfer(&self, snapshot: &Snapshot) -> (String, Vec<Step>) {
        let Snapshot { path, size, sha256, .. } = snapshot.clone();
        let host = &self.member.host;
        let staged = format!("{STAGING_DIR}/snapshot.db");
        let mut steps = match snapshot.host {
            None => vec![self.upload(&staged, 0o600, LocalFile { path, size, sha256 })],
            // The copy of a survivor's database already belongs to the member's user.
            Some(_) if !snapshot.has_checksum => return (path.display().to_string(), Vec::new()),
            Some(_) => {
                let copy = ["install", "-DTm600", "--", &path.to_string_lossy(), &staged];
                let what = format!("verify the checksums of {staged}");
                vec![
                    steps::run(host, &copy, RESTORE_TIMEOUT),
                    steps::script(host, what, &[VERIFY, &sha256, &staged], RESTORE_TIMEOUT),
                ]
            }
        };
        let chown =
            Op::Chown { paths: vec![staged.clone()], owner: self.owner.clone(), from: None };
        steps.push(Step::on(host, chown));
        (staged, steps)
    }

    /// Returns the steps that remove the result of [`RestoredData::build`].
    pub fn discard(&self) -> Vec<Step> {
        let host = &self.member.host;
        let path = restore_dir(&self.member.data_dir);
        let partial = remove(host, &format!("{path}/partial"));
        vec![partial, remove(host, &self.built), Step::on(host, Op::RemoveDir { path })]
    }

    /// Returns the steps that set the data of the stopped member aside, and move the built data
    /// into its place. They can be repeated until that move has happened.
    ///
    /// The previous data is only renamed, so that it can be recovered if the wrong snapshot was
    /// restored.
    pub fn swap(&self) -> Vec<Step> {
        let KnownMember { host, data_dir, wal_dir, .. } = self.member;
        let from = format!("{}/member", self.built);
        let to = format!("{data_dir}/member");
        let default_wal = format!("{to}/wal");
        let mut steps = set_data_aside(self.member);
        if *wal_dir == default_wal {
            steps.push(self.rename(&from, &to));
            return steps;
        }
        // The owner of the data may not be allowed to create the WAL directory.
        let make_wal_dir = Op::MakeDir {
            path: wal_dir.clone(),
            mode: 0o700,
            owner: self.owner.clone(),
            group: self.owner.clone(),
        };
        // The log is copied before the rename, which marks the swap as done.
        steps.extend([
            Step::on(host, make_wal_dir),
            self.run(&[
                "cp",
                "--archive",
                "--no-target-directory",
                &format!("{from}/wal"),
                wal_dir,
            ]),
            self.rename(&from, &to),
            self.run(&["rm", "--recursive", &default_wal]),
        ]);
        steps
    }

    /// Asks the host about the data of an interrupted restore. Returns `None` if it is gone.
    pub async fn progress(&self, look: &dyn Look) -> Result<Option<Progress>, WorldError> {
        let KnownMember { host, data_dir, .. } = self.member;
        let paths =
            [self.built.clone(), format!("{}/member", self.built), format!("{data_dir}/member")];
        let replies = look.ask(host, paths.map(|path| Query::Directory { path }).into()).await?;
        let [built_dir, built_data, current_data] = &replies[..] else { return Ok(None) };
        let exists = |reply: &Reply| matches!(reply, Reply::Directory { .. });
        if exists(built_data) {
            // A failed query does not show that the member has no data.
            let has_data = *current_data != Reply::Absent;
            return Ok(Some(Progress { is_swapped: false, has_data }));
        }
        // The swap moves the data out of the directory that was built, and leaves that empty.
        let is_swapped = exists(built_dir) && *built_data == Reply::Absent && exists(current_data);
        if !is_swapped {
            return Ok(None);
        }
        // If the data was lost since, each failed start has created the directory again.
        let has_data = survey_member(self.member, look).await?.has_recoverable_data();
        Ok(has_data.then_some(Progress { is_swapped, has_data }))
    }

    fn upload(&self, path: &str, mode: u32, file: LocalFile) -> Step {
        let file = WantedFile::new(path, mode, Content::File(file));
        Step::on(&self.member.host, files::write(&file, Expect::Anything))
    }

    fn rename(&self, from: &str, to: &str) -> Step {
        self.run(&["mv", "--no-target-directory", from, to])
    }

    fn run(&self, words: &[&str]) -> Step {
        steps::run_as(&self.member.host, &self.owner, words, RESTORE_TIMEOUT)
    }
}
