//! The `directory` transport: a host whose root is a local directory.
//!
//! Files, directories and their modes are real, but no processes run.
//!
//! It is implemented in Rust. Reusing the host scripts would save 300 lines, but a prototype took
//! about 10 ms of CPU time per file and query, and needed one shell per directory host.

use std::collections::HashMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{
    Content, Expect, FileReply, Op, Query, Reply, Requirement, StepResults, Tracker, WantContent,
    WorldError,
};
use tempfile::NamedTempFile;
use time::OffsetDateTime;
use time::macros::format_description;

use super::directory_owners::{OWNERS_FILE, Owners};
use super::machine::{Answers, Machine, Stream};
use super::script::act::{sets_nothing, staged_as, untouched_before};
use super::{error, path};

/// Temporary files that await their rename, by target path, with the directories created for them.
/// Any that remain are deleted on drop.
type Staged = HashMap<usize, (NamedTempFile, Vec<String>)>;

/// A local directory that stands for a host.
pub struct Directory {
    name: String,
    root: PathBuf,
    owners: Mutex<Owners>,
}

/// Resolves symbolic links in the part of a path that exists.
fn canonical(path: &Path) -> io::Result<PathBuf> {
    match (fs::canonicalize(path), path.parent(), path.file_name()) {
        (Err(error), Some(parent), Some(name)) if error.kind() == io::ErrorKind::NotFound => {
            Ok(canonical(parent)?.join(name))
        }
        (found, ..) => found,
    }
}

impl Directory {
    /// Opens the root directory, which does not have to exist until the first write.
    pub fn open(name: &str, root: &str) -> Result<Directory, WorldError> {
        let fail = |error: io::Error| {
            let detail = format!("{name}: cannot use {root} as the host's root: {error}.");
            error::world("Invalid root directory", detail, "Set `root` to another directory.")
        };
        let root = canonical(&std::path::absolute(root).map_err(fail)?).map_err(fail)?;
        if root == Path::new("/") {
            let detail = format!("{name}: `root` is the root directory of this machine.");
            let help = "Set `root` to another directory, or use the `local` transport.";
            return Err(error::world("Invalid root directory", detail, help));
        }
        let owners = Mutex::new(Owners::load(&root).map_err(fail)?);
        Ok(Directory { name: name.to_owned(), root, owners })
    }

    fn owners(&self) -> MutexGuard<'_, Owners> {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Maps a host path to a local path. Fails if a symbolic link escapes the root.
    fn place(&self, path: &str) -> Result<PathBuf, WorldError> {
        let place = self.root.join(path.trim_start_matches('/'));
        let reserved = place == self.root.join(OWNERS_FILE);
        let dirs = place.ancestors().skip(1);
        let existing = dirs.take_while(|dir| dir.starts_with(&self.root));
        let real = existing.filter_map(|dir| fs::canonicalize(dir).ok()).next();
        // If the root does not exist yet, no link can escape it.
        if reserved || !real.is_none_or(|real| real.starts_with(&self.root)) {
            let objection = "it is outside the root directory of the host";
            return Err(error::path_refused(&self.name, path, objection));
        }
        Ok(place)
    }

    /// Resolves a path within the root and returns its metadata, or `None` if it does not exist.
    fn metadata(&self, path: &str) -> Result<Option<(PathBuf, fs::Metadata)>, WorldError> {
        let place = self.place(path)?;
        let Ok(real) = fs::canonicalize(&place) else { return Ok(None) };
        if !real.starts_with(&self.root) {
            let objection = "it links outside the root directory of the host";
            return Err(error::path_refused(&self.name, path, objection));
        }
        let metadata = fs::metadata(&real).map_err(|e| self.failed(&format!("read {path}"), &e))?;
        Ok(Some((real, metadata)))
    }

    /// Answers whether [`Requirement::Distinct`] is unmet.
    fn distinct(&self, first: &str, second: &str) -> Result<Reply, WorldError> {
        let Some((first_target, _)) = self.metadata(first)? else { return Ok(Reply::Absent) };
        let Some((second_target, _)) = self.metadata(second)? else { return Ok(Reply::Absent) };
        if first_target != second_target {
            return Ok(Reply::Absent);
        }
        Ok(Reply::Value(format!("{first} and {second} are the same").as_str().into()))
    }

    /// Answers [`Query::PathWalk`].
    fn path_walk(&self, path: &str) -> Result<Reply, WorldError> {
        let mut pending = vec![self.place(path)?];
        let mut names = Vec::new();
        while let Some(entry) = pending.pop() {
            let Some(parent) = entry.parent() else { continue };
            pending.push(parent.to_owned());
            let Some(file_name) = entry.file_name() else { continue };
            let directory =
                canonical(parent).map_err(|error| self.failed(&format!("read {path}"), &error))?;
            let name = directory.join(file_name).display().to_string();
            // Links can form a loop.
            if names.contains(&name) {
                continue;
            }
            names.push(name);
            if let Ok(target) = fs::read_link(&entry) {
                pending.push(directory.join(target));
            }
        }
        Ok(Reply::Names(names))
    }

    fn failed(&self, step: &str, error: &io::Error) -> WorldError {
        error::step_failed(&self.name, step, &error.to_string())
    }

    fn answer(&self, query: &Query) -> Result<Reply, WorldError> {
        path::check_query(&self.name, query)?;
        match query {
            Query::File { path, content } => self.file(path, content),
            Query::Directory { path } => self.directory(path),
            Query::Names { path } => self.names(path),
            Query::PathWalk { path } => self.path_walk(path),
            Query::Unmet(Requirement::Distinct(first, second)) => self.distinct(first, second),
            Query::Process { .. }
            | Query::Executable { .. }
            | Query::Readers { .. }
            | Query::Locked { .. } => Ok(Reply::Processes(vec![])),
            Query::Log { .. } => Ok(Reply::Log { unit: vec![], pod: vec![] }),
            Query::Facts
            | Query::Certificates { .. }
            | Query::KubeadmVersion
            | Query::KubeletVersion
            | Query::KubeadmDryRun { .. }
            | Query::Listing { .. }
            | Query::Unit { .. }
            | Query::Package { .. }
            | Query::PackageCandidate { .. }
            | Query::PackageHold { .. }
            | Query::SshClient
            | Query::Unmet(_)
            | Query::SourceAddress { .. }
            | Query::User { .. }
            | Query::MissingMount { .. }
            | Query::MountPoint { .. }
            | Query::Disk { .. }
            | Query::OtherOwner { .. }
            | Query::RaftLog { .. }
            | Query::TerminatingPod { .. }
            | Query::ProcessSettings { .. }
            | Query::Usage { .. }
            | Query::Runs { .. }
            | Query::Clock
            | Query::Connections { .. }
            | Query::Tunnel { .. }
            | Query::Firewalls
            | Query::Inventory { .. }
            | Query::Http { .. }
            | Query::Api { .. } => Ok(Reply::Absent),
        }
    }

    fn file(&self, path: &str, want: &WantContent) -> Result<Reply, WorldError> {
        let Some((real, metadata)) = self.metadata(path)? else { return Ok(Reply::Absent) };
        if !metadata.is_file() {
            return Err(error::step_failed(&self.name, &format!("read {path}"), "Not a file"));
        }
        let bytes = fs::read(&real).map_err(|e| self.failed(&format!("read {path}"), &e))?;
        let sha256 = sha256_hex(&bytes);
        let wanted = want.wants(&sha256);
        let (owner, group) = self.owners().get(path, &metadata);
        let mode = metadata.mode() & 0o7777;
        let content = wanted.then(|| Arc::from(bytes));
        Ok(Reply::File(FileReply { mode, owner, group, sha256, content }))
    }

    fn names(&self, path: &str) -> Result<Reply, WorldError> {
        let Some((real, metadata)) = self.metadata(path)? else { return Ok(Reply::Absent) };
        if !metadata.is_dir() {
            return Ok(Reply::Absent);
        }
        let failed = |error: io::Error| self.failed(&format!("read {path}"), &error);
        let mut names = Vec::new();
        for entry in fs::read_dir(&real).map_err(failed)? {
            names.push(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
        }
        Ok(Reply::Names(names))
    }

    fn directory(&self, path: &str) -> Result<Reply, WorldError> {
        let Some((real, metadata)) = self.metadata(path)? else { return Ok(Reply::Absent) };
        let step = format!("read {path}");
        if !metadata.is_dir() {
            return Err(error::step_failed(&self.name, &step, "Not a directory"));
        }
        let entries = fs::read_dir(&real).map_err(|e| self.failed(&step, &e))?.count() as u64;
        let (owner, group) = self.owners().get(path, &metadata);
        Ok(Reply::Directory { mode: metadata.mode() & 0o7777, owner, group, entries })
    }

    fn run(&self, ops: &[Op]) -> StepResults {
        let mut done = StepResults { replies: vec![], failed: None };
        let mut staged = None;
        for at in 0..ops.len() {
            match self.step(ops, at, &mut staged) {
                Ok(reply) => done.replies.push(reply),
                Err(error) => return StepResults { failed: Some(error), ..done },
            }
        }
        done
    }

    fn step(
        &self,
        ops: &[Op],
        at: usize,
        staged: &mut Option<Staged>,
    ) -> Result<Reply, WorldError> {
        let op = &ops[at];
        path::check_step(&self.name, op)?;
        let failed = |e: io::Error| self.failed(&op.to_string(), &e);
        match op {
            Op::WriteFile { path, owner, group, expect, content, .. } => {
                let staged = match staged {
                    Some(staged) => staged,
                    none => none.insert(self.stage_all(ops, at)?),
                };
                self.check(path, expect, content.sha256())?;
                let place = self.place(path)?;
                let (file, made) = staged.remove(&at).ok_or_else(|| failed(missing()))?;
                file.persist(&place).map_err(|e| failed(e.error))?;
                sync_dir(&place).map_err(failed)?;
                self.owners().set(path, owner, group).map_err(failed)?;
                Ok(Reply::Written { made })
            }
            Op::RemoveFile { path, expect } => {
                self.check(path, expect, None)?;
                self.remove(path, |place| fs::remove_file(place)).map_err(failed)
            }
            Op::HideFile { path } => self.hide(path).map_err(failed),
            Op::MakeDir { path, mode, owner, group } => self.make(path, *mode, (owner, group)),
            Op::RemoveDir { path } => self
                .remove(path, |place| match fs::remove_dir(place) {
                    Err(e) if e.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
                    outcome => outcome,
                })
                .map_err(failed),
            Op::RemoveTree { path, .. } => {
                self.remove(path, |place| fs::remove_dir_all(place)).map_err(failed)
            }
            Op::SetAside { path, .. } => self.set_aside(path).map_err(failed),
            op => {
                let why = "is not possible on a directory host, where no processes run";
                let detail = format!("{}: `{op}` {why}.", self.name);
                let help = "Use the `ssh` or `local` transport.";
                Err(error::world("Step requires a real host", detail, help))
            }
        }
    }

    /// Writes temporary files for all remaining write steps, and checks their preconditions.
    fn stage_all(&self, ops: &[Op], from: usize) -> Result<Staged, WorldError> {
        let mut staged = Staged::new();
        for (at, op) in ops.iter().enumerate().skip(from) {
            let Op::WriteFile { path, mode, owner, group, content, expect } = op else { continue };
            let failed = |e: io::Error| self.failed(&op.to_string(), &e);
            if untouched_before(ops, at) {
                self.check(path, expect, content.sha256())?;
            }
            let place = self.place(&staged_as(path, &ops[..at]))?;
            let made = self.make_parents(&place).map_err(failed)?;
            let file = stage(&place, *mode, (owner, group), content).map_err(failed)?;
            staged.insert(at, (file, made));
        }
        Ok(staged)
    }

    fn make_parents(&self, place: &Path) -> io::Result<Vec<String>> {
        let dirs = place.ancestors().skip(1);
        let mut missing: Vec<_> = dirs.take_while(|dir| !dir.exists()).collect();
        missing.reverse();
        let mut made = Vec::new();
        for dir in missing {
            fs::create_dir(dir)?;
            fs::set_permissions(dir, Permissions::from_mode(0o755))?;
            let relative = dir.strip_prefix(&self.root).unwrap_or(dir);
            made.push(format!("/{}", relative.display()));
        }
        Ok(made)
    }

    fn make(&self, path: &str, mode: u32, owner: (&str, &str)) -> Result<Reply, WorldError> {
        let failed = |e: io::Error| self.failed(&format!("make directory {path}"), &e);
        // An existing path may be a link; the mode applies to its target.
        let existing = self.metadata(path)?;
        let place = existing.map_or_else(|| self.place(path), |(real, _)| Ok(real))?;
        let mut made = self.make_parents(&place).map_err(failed)?;
        if !place.is_dir() {
            fs::create_dir(&place).map_err(failed)?;
            made.push(path.to_owned());
        }
        fs::set_permissions(&place, Permissions::from_mode(mode)).map_err(failed)?;
        let (user, group) = owner;
        self.owners().set(path, user, group).map_err(failed)?;
        Ok(if made.is_empty() { Reply::Done } else { Reply::Written { made } })
    }

    fn hide(&self, path: &str) -> io::Result<Reply> {
        let time = now()?;
        self.remove(path, |place| {
            let name = place.file_name().unwrap_or_default().to_string_lossy();
            fs::rename(place, place.with_file_name(format!(".{name}-{time}")))
        })
    }

    fn set_aside(&self, path: &str) -> io::Result<Reply> {
        let time = now()?;
        self.remove(path, |place| {
            let aside = PathBuf::from(format!("{}-{time}", place.display()));
            fs::rename(place, &aside)?;
            fs::set_permissions(&aside, Permissions::from_mode(0o700))
        })
    }

    fn remove(&self, path: &str, how: impl Fn(&Path) -> io::Result<()>) -> io::Result<Reply> {
        let place = self.place(path).map_err(|error| io::Error::other(error.detail))?;
        match how(&place) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            outcome => outcome?,
        }
        if !place.exists() {
            self.owners().forget(path)?;
        }
        Ok(Reply::Done)
    }

    /// Checks the precondition for changing a path.
    fn check(&self, path: &str, expect: &Expect, new: Option<String>) -> Result<(), WorldError> {
        if *expect == Expect::Anything {
            return Ok(());
        }
        let place = self.place(path)?;
        self.metadata(path)?;
        let conflict = |found| Err(error::conflict(&self.name, path, found));
        match (expect, fs::read(&place)) {
            (_, Err(error)) if error.kind() == io::ErrorKind::NotFound => match expect {
                Expect::Sha256(_) | Expect::Present if new.is_some() => conflict("missing"),
                _ => Ok(()),
            },
            (_, Err(error)) => Err(self.failed(&format!("read {path}"), &error)),
            (_, Ok(found)) if new == Some(sha256_hex(&found)) => Ok(()),
            (Expect::Sha256(sha256), Ok(found)) if *sha256 == sha256_hex(&found) => Ok(()),
            (Expect::Present, Ok(_)) => Ok(()),
            (Expect::AbsentOrCommentsOnly, Ok(found)) if sets_nothing(&found) => Ok(()),
            _ => conflict("not what the plan expected"),
        }
    }
}

/// Writes a temporary file next to the target path.
fn stage(
    place: &Path,
    mode: u32,
    owner: (&str, &str),
    content: &Content,
) -> io::Result<NamedTempFile> {
    if !place.components().all(|part| matches!(part, Component::Normal(_) | Component::RootDir)) {
        return Err(io::Error::other(format!("{} is not a plain path", place.display())));
    }
    // The name is fixed, so the next run cleans up after a killed one.
    let name = place.file_name().unwrap_or_default().to_string_lossy();
    let staged = place.with_file_name(path::temp_name(&name));
    match fs::remove_file(&staged) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let dir = staged.parent().unwrap_or(place);
    let name = staged.file_name().unwrap_or_default();
    let mut file = tempfile::Builder::new().prefix(name).rand_bytes(0).tempfile_in(dir)?;
    match content {
        Content::File(local) => drop(io::copy(&mut File::open(&local.path)?, &mut file)?),
        _ => file.write_all(content.bytes().ok_or_else(missing)?)?,
    }
    // Best effort: chown needs privileges, and the user may not exist on this machine.
    let _ = chown_by_name(file.path(), owner);
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    file.as_file().sync_all()?;
    Ok(file)
}

/// Changes the owner of a file to a local user and group.
fn chown_by_name(file: &Path, (owner, group): (&str, &str)) -> io::Result<()> {
    if (owner, group) == ("root", "root") {
        return Ok(());
    }
    let id = |table: &str, name: &str| {
        let text = fs::read_to_string(table).ok()?;
        let line = text.lines().find(|line| line.split(':').next() == Some(name))?.to_owned();
        line.split(':').nth(2)?.parse().ok()
    };
    std::os::unix::fs::chown(file, id("/etc/passwd", owner), id("/etc/group", group))
}

fn sync_dir(place: &Path) -> io::Result<()> {
    File::open(place.parent().unwrap_or(place))?.sync_all()
}

/// Returns the current time as a file name suffix.
fn now() -> io::Result<String> {
    let form = format_description!("[year][month][day]T[hour][minute][second]Z");
    OffsetDateTime::now_utc().format(form).map_err(io::Error::other)
}

fn missing() -> io::Error {
    io::Error::other("its content is not known")
}

#[async_trait::async_trait]
impl Machine for Directory {
    async fn ask(&self, queries: &[Query]) -> Result<Answers, WorldError> {
        Ok(queries.iter().map(|query| self.answer(query)).collect())
    }

    async fn act(&self, objects: &[Vec<Op>], _: &[Tracker]) -> Vec<StepResults> {
        // A failure here surfaces at the first write.
        let _ = fs::create_dir_all(&self.root);
        objects.iter().map(|ops| self.run(ops)).collect()
    }

    async fn dial(&self, _: &str, _: u16) -> io::Result<Box<dyn Stream>> {
        Err(io::ErrorKind::ConnectionRefused.into())
    }
}
