//! The steps that turn a snapshot into a member's data directory: transfer, build and move.
//!
//! The etcd user controls the data directory and could plant links there. So files are staged in a
//! root-owned directory, and every command that writes to the data directory runs as its owner.

use std::time::Duration;

use quorate_engine::quorum::Restore;
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Step};

use super::upgrade;
use crate::attrs;
use crate::etcd::runner::{self, Binaries};
use crate::etcd::spec::data_dir::RestorePaths;
use crate::etcd::spec::member;
use crate::host::files::{self, WantedFile};
use crate::host::steps;

/// The timeout for copying a snapshot on a host, or for building a data directory from it.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(1800);
/// The directory for uploads. Only root can create or change it.
pub(crate) const STAGING_DIR: &str = "/var/lib/quorate-restore";
/// Checks that file `$1` has SHA-256 `$0` and ends with its own checksum. Root must do this before
/// the etcd user gets the copy, because the original may have been a link to any file.
const VERIFY: &str = concat!(
    r#"echo "$0  $1" | sha256sum -c && sum=$(tail -c 32 "$1" | od -vAn -tx1 | tr -dc 0-9a-f) && "#,
    r#"{ head -c -32 "$1" | sha256sum | grep -q "^$sum " || ! echo "The checksum is wrong."; }"#,
);

/// Returns true if a planned member is restored from the snapshot. The others join as learners.
pub(crate) fn gets_snapshot(object: &Value, restore: &Restore) -> bool {
    let is_on = |name| attrs::host(object).is_ok_and(|host| host.name == name);
    !member::is_learner(object) && restore.source_host.clone().is_none_or(is_on)
}

/// Returns the step that removes the uploaded files.
pub(crate) fn remove_staging_dir(host: &Host) -> Step {
    let (path, what) = (STAGING_DIR.to_owned(), "uploaded restore files".to_owned());
    Step::on(host, Op::RemoveTree { path, what })
}

/// The data that a restore gives to one planned member.
pub(crate) struct RestoredData<'a> {
    object: &'a Value,
    restore: &'a Restore,
    pub host: Host,
    pub data_dir: String,
    /// The user that owns the data directory once the runner has created it.
    pub owner: String,
    /// The absolute path of the executable that runs `snapshot restore`.
    pub tool: String,
    /// How to make the member's own tool available. Empty if the tool is uploaded.
    pub binaries: Binaries,
    paths: RestorePaths,
}

impl<'a> RestoredData<'a> {
    pub fn of(object: &'a Value, restore: &'a Restore) -> Result<RestoredData<'a>, Refusal> {
        let (runner, host, data_dir) =
            (runner::of(object), attrs::host(object)?, member::data_dir(object)?);
        let owner = runner.directories(object, &host)?.into_iter().find_map(|step| match step.op {
            Op::MakeDir { path, owner, .. } if path == data_dir => Some(owner),
            _ => None,
        });
        let release = attrs::text(object, runner.version_attr()).and_then(upgrade::release);
        // etcdctl can restore up to etcd 3.5. From 3.6, it prints its help and exits with status 0.
        let name = if release.is_some_and(|r| r.minor < 6) { "etcdctl" } else { "etcdutl" };
        let (tool, binaries) = match restore.program {
            Some(_) => (format!("{STAGING_DIR}/etcdutl"), Binaries::default()),
            None => {
                let binaries = runner.binaries(object, &host)?;
                (format!("{}/{name}", binaries.directory), binaries)
            }
        };
        let (owner, paths) = (owner.unwrap_or("root".to_owned()), RestorePaths::of(&data_dir));
        Ok(RestoredData { object, restore, host, data_dir, owner, tool, binaries, paths })
    }

    /// Returns steps that provide the tool, and fail unless it runs and can bump the revision.
    pub fn check_tool(&self) -> Vec<Step> {
        let upload = self.restore.program.clone();
        let upload = upload.map(|file| self.write(&self.tool, 0o755, Content::File(file)));
        let words = [&*self.tool, "snapshot", "restore", "--bump-revision=1", "--help"];
        let test = steps::run(&self.host, &words, RESTORE_TIMEOUT);
        upload.into_iter().chain(self.binaries.before.clone()).chain([test]).collect()
    }

    /// Returns the path from which the tool reads the snapshot. An upload gets its name only once
    /// it is complete, so a later run can reuse it.
    pub fn snapshot(&self) -> String {
        let file = &self.restore.snapshot;
        match &self.restore.source_host {
            None => format!("{STAGING_DIR}/{}.db", file.sha256),
            Some(_) if self.restore.is_from_survivor() => file.path.display().to_string(),
            Some(_) => format!("{STAGING_DIR}/copy.db"),
        }
    }

    /// Returns the steps that stage the snapshot and verify its SHA-256.
    pub fn transfer(&self) -> Vec<Step> {
        let (file, staged) = (&self.restore.snapshot, self.snapshot());
        let run = |words: &[&str]| steps::run(&self.host, words, RESTORE_TIMEOUT);
        match &self.restore.source_host {
            None => vec![self.write(&staged, 0o600, Content::File(file.clone()))],
            Some(_) if self.restore.is_from_survivor() => Vec::new(),
            Some(_) => vec![
                run(&["install", "-DTm600", "--", &file.path.to_string_lossy(), &staged]),
                run(&["sh", "-c", VERIFY, &file.sha256, &staged]),
            ],
        }
    }

    /// Returns the steps that build the new data directory beside the member's current one. They
    /// skip etcd's checksum if the staged file `is_verified`.
    pub fn build(&self, is_verified: bool) -> Result<Vec<Step>, Refusal> {
        let (snapshot, marker) = (self.snapshot(), format!("{STAGING_DIR}/token"));
        let flags = [
            format!("--name={}", member::name(self.object)?),
            format!("--initial-cluster={}", self.flag("initial-cluster")),
            format!("--initial-cluster-token={}", self.restore.token),
            format!("--initial-advertise-peer-urls={}", self.flag("initial-advertise-peer-urls")),
            format!("--data-dir={}", self.paths.prepared),
            format!("--bump-revision={}", self.restore.revision_bump),
            "--mark-compacted".to_owned(),
        ];
        let skip = (is_verified || self.restore.lacks_checksum).then_some("--skip-hash-check");
        let words = [&*self.tool, "snapshot", "restore", &snapshot].into_iter();
        let words: Vec<_> = words.chain(flags.iter().map(String::as_str)).chain(skip).collect();
        let staged = [&snapshot, &marker].into_iter().filter(|path| path.starts_with(STAGING_DIR));
        let (paths, owner) = (staged.cloned().collect(), self.owner.clone());
        Ok(vec![
            self.discard(),
            self.write(&marker, 0o600, Content::Plain(self.marker().into_bytes().into())),
            Step::on(&self.host, Op::Chown { paths, owner, from: None }),
            self.run(&words),
            self.run(&["cp", "--preserve", &marker, &format!("{}/token", self.paths.prepared)]),
        ])
    }

    /// Returns the step that removes the result of [`RestoredData::build`].
    pub fn discard(&self) -> Step {
        self.remove(&self.paths.prepared)
    }

    fn remove(&self, path: &str) -> Step {
        let (path, what) = (path.to_owned(), "unused restored data".to_owned());
        Step::on(&self.host, Op::RemoveTree { path, what })
    }

    /// Returns the steps that move the built data into place, after those that `set_aside` the
    /// current data of the stopped member.
    pub fn swap(&self, set_aside: Vec<Step>) -> Vec<Step> {
        let RestorePaths { prepared, data, token, .. } = &self.paths;
        let (from, to) = (format!("{data}/member"), format!("{}/member", self.data_dir));
        let rename = |from: &str, to: &str| self.run(&["mv", "--no-target-directory", from, to]);
        let begin = [files::remove(&self.host, token), self.remove(data), rename(prepared, data)];
        let mut steps = [begin.into(), set_aside].concat();
        let log = self.flag("wal-dir");
        if !log.is_empty() {
            // The owner of the data may not be allowed to create the WAL directory.
            let (path, wal) = (log.clone(), format!("{from}/wal"));
            let (owner, group) = (self.owner.clone(), self.owner.clone());
            steps.push(Step::on(&self.host, Op::MakeDir { path, mode: 0o700, owner, group }));
            steps.push(self.run(&["cp", "--archive", "--no-target-directory", &wal, &log]));
            steps.push(self.run(&["rm", "--recursive", &wal]));
        }
        steps.extend([rename(&from, &to), self.run(&["mv", &format!("{data}/token"), token])]);
        steps
    }

    /// Returns the content of the marker file, which records the settings that the restored data
    /// depends on.
    pub fn marker(&self) -> String {
        let Restore { token, revision_bump, .. } = self.restore;
        let (all, data_dir, owner) = (self.flag("initial-cluster"), &self.data_dir, &self.owner);
        format!("{token}\n{revision_bump}\n{all}\n{data_dir}\n{owner}\n")
    }

    fn flag(&self, name: &str) -> String {
        runner::flags_of(self.object).remove(name).unwrap_or_default()
    }

    fn write(&self, path: &str, mode: u32, content: Content) -> Step {
        Step::on(&self.host, files::write(&WantedFile::new(path, mode, content), Expect::Anything))
    }

    fn run(&self, words: &[&str]) -> Step {
        steps::run_as(&self.host, &self.owner, words, RESTORE_TIMEOUT)
    }
}
