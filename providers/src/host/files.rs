//! Shared refresh and planning logic for objects that own several files on one host.
//!
//! The `files` attribute records the observed mode, owner and digest of each path, so a plan shows
//! a missing or modified file as drift.
//!
//! | Object | File on the host | Action |
//! |---|---|---|
//! | new | missing | Write, unless a different file has appeared since the refresh. |
//! | new | differs | Fail the plan. |
//! | new or managed | up to date | None. |
//! | managed | differs | Write, unless the file has changed since the refresh. |
//! | left by an interrupted apply | missing or differs | Write unconditionally. |

use std::collections::BTreeMap;

use quorate_engine::diag::{Diagnostic, NextStep, Obstacle};
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::schema::Attr;
use quorate_engine::provider::{PlanRequest, Refusal};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{
    Ask, Content, Expect, FileReply, Host, Op, Query, Reply, Step, WantContent,
};

use super::facts::Facts;
use super::leftovers::KubeadmFiles;
use super::place::{self, Parents, Place};
use super::steps;
use crate::attrs;
use crate::attrs::typed::{Attribute as _, Given, Names, attributes, record};

pub use super::place::is_moved;
pub(crate) use super::place::remove_created_dirs;

/// The default owner and group.
pub(crate) const ROOT: &str = "root:root";
/// The attribute that records the files on the host.
pub(crate) const FILES: &str = Names::<Files>::files;

record! {
    /// The metadata of a file.
    struct FileFacts {
        mode: String,
        owner: String,
        sha256: Given<String>,
    }
}

attributes! {
    /// The metadata of an object's files.
    struct Files {
        /// The mode, owner and SHA-256 of the object's files on the host, by path.
        computed files: BTreeMap<String, FileFacts> [bookkeeping().may_be_sensitive()],
    }
}

/// The desired state of a file.
#[derive(Clone, Debug)]
pub struct WantedFile {
    /// The absolute path on the host.
    pub path: String,
    /// The permission bits.
    pub mode: u32,
    /// The user and group: `root:root`.
    pub owner: String,
    /// What the file must contain.
    pub content: Content,
    /// The precondition for writing the file if it has not been observed before.
    pub over: Expect,
}

impl WantedFile {
    /// Returns a root-owned file that must not overwrite different content.
    pub fn new(path: impl Into<String>, mode: u32, content: Content) -> WantedFile {
        WantedFile {
            path: path.into(),
            mode,
            owner: ROOT.to_owned(),
            content,
            over: Expect::AbsentOrSame,
        }
    }

    fn facts(&self) -> FileFacts {
        let sha256 =
            self.content.bytes().map_or_else(Given::later, |bytes| sha256_hex(bytes).into());
        facts(self.mode, self.owner.clone(), sha256)
    }
}

/// The changes to the files of an object.
pub(crate) struct FilePlan {
    /// The write steps, in the order in which the files were given.
    pub steps: Vec<Step>,
    /// The object's files after apply.
    files: BTreeMap<String, FileFacts>,
}

impl FilePlan {
    /// Returns the object with its planned `files`.
    pub fn described(&self, object: &Value) -> Value {
        let parents = match Parents::of(object).created_directories() {
            None if !self.steps.is_empty() => Given::later(),
            known => Given::from(Some(known.unwrap_or_default())),
        };
        attrs::with(
            object,
            [Files::files(self.files.clone()), Parents::created_directories(parents)],
        )
    }

    /// Like `described`, but for a subset of the object's files: other entries are kept.
    pub fn added(&self, object: &Value) -> Value {
        let mut files = known(object);
        files.extend(self.files.clone());
        attrs::with(&self.described(object), [Files::files(files)])
    }
}

/// Returns the object with its files unchanged and no additional directories created.
pub(crate) fn unchanged(object: &Value, prior: &Value) -> Value {
    FilePlan { steps: Vec::new(), files: known(prior) }.described(object)
}

/// Returns the schema of `files` and `created_directories`.
pub(crate) fn file_attrs() -> Vec<Attr> {
    [Files::schema(), Parents::schema()].concat()
}

fn known(object: &Value) -> BTreeMap<String, FileFacts> {
    Files::of(object).files().unwrap_or_default()
}

/// True if the object is on a directory host.
pub fn is_on_directory_host(object: &Value) -> bool {
    Place::of(object).host().is_some_and(|host| host.is_dir())
}

/// Queries a file. The content is fetched only if it differs from the recorded digest.
pub(crate) fn ask(host: &Host, object: &Value, path: &str) -> Ask {
    let content = if is_sealed(object) {
        WantContent::Always
    } else {
        known_sha256(object, path).map_or(WantContent::Never, WantContent::UnlessSha256)
    };
    steps::ask(host, Query::File { path: path.to_owned(), content })
}

/// True if the files contain secrets. Their contents and digests are then sealed in the state, so a
/// refresh must read them from the host.
pub(crate) fn is_sealed(object: &Value) -> bool {
    object.attr(FILES).is_some_and(Value::is_sensitive)
}

/// Queries a file's metadata, but never its content.
pub fn ask_secret(host: &Host, path: &str) -> Ask {
    steps::ask(host, Query::File { path: path.to_owned(), content: WantContent::Never })
}

/// Records `paths` with an empty digest, so that the next refresh fetches their content.
pub(crate) fn unread<'p>(object: &Value, paths: impl IntoIterator<Item = &'p str>) -> Value {
    let nothing = facts(0, String::new(), String::new().into());
    let files = paths.into_iter().map(|path| (path.to_owned(), nothing.clone()));
    attrs::with(object, [Files::files(files.collect::<BTreeMap<_, _>>())])
}

/// Returns the recorded digest of a file.
pub(crate) fn known_sha256(object: &Value, path: &str) -> Option<String> {
    known(object).remove(path)?.sha256.known
}

/// Returns the object with refreshed `files`, or `None` if none of the files exists.
pub(crate) fn seen<'a>(
    object: &Value,
    paths: impl IntoIterator<Item = &'a str>,
    replies: &'a [Reply],
) -> Option<Value> {
    let found = seen_files(object, paths.into_iter().zip(replies.iter().map(Some)));
    let is_there = found.entries().is_some_and(|files| !files.is_empty());
    is_there.then(|| attrs::with(object, [(FILES, found)]))
}

/// Builds the `files` attribute from the host's replies.
pub(crate) fn seen_files<'a>(
    object: &Value,
    answers: impl IntoIterator<Item = (&'a str, Option<&'a Reply>)>,
) -> Value {
    let known = known(object);
    let is_on_directory_host = is_on_directory_host(object);
    // On a directory host, all files belong to the user who runs Quorate.
    let local_owner = |path: &str| {
        let owner = known.get(path).map(|file| &file.owner).filter(|owner| !owner.is_empty());
        owner.map_or_else(|| ROOT.to_owned(), String::clone)
    };
    let existing = answers.into_iter().filter_map(|(path, reply)| {
        let Some(Reply::File(FileReply { mode, owner, group, sha256, .. })) = reply else {
            return None;
        };
        let owner = if is_on_directory_host {
            local_owner(path)
        } else {
            format!("{}:{}", owner.name, group.name)
        };
        Some((path.to_owned(), facts(*mode, owner, sha256.clone().into())))
    });
    existing.collect::<BTreeMap<_, _>>().write()
}

/// Returns `files` with the previously recorded digest of `path`, so that it shows no drift.
pub(crate) fn with_known_content(object: &Value, files: Value, path: &str) -> Value {
    let seen = attrs::with(object, [(FILES, files.clone())]);
    let Some(sha256) = known_sha256(object, path) else { return files };
    let mut files_seen = known(&seen);
    files_seen.entry(path.to_owned()).and_modify(|file| file.sha256 = sha256.into());
    files_seen.write()
}

/// Refreshes a string attribute that mirrors a file. It becomes null if the file is missing.
pub(crate) fn seen_text(object: &Value, name: &str, reply: Option<&Reply>) -> Value {
    match reply {
        Some(Reply::File(FileReply { content: Some(content), .. })) => {
            Value::string(String::from_utf8_lossy(content))
        }
        Some(Reply::File(_)) => object.attr(name).cloned().unwrap_or(Value::NULL),
        _ => Value::Null(Type::String),
    }
}

fn facts(mode: u32, owner: String, sha256: Given<String>) -> FileFacts {
    FileFacts { mode: format!("{mode:04o}"), owner, sha256 }
}

/// True if a file still has this mode and owner; its content may differ.
pub(crate) fn has_mode_and_owner(object: &Value, path: &str, mode: u32, owner: &str) -> bool {
    let files = known(object);
    files.get(path).is_some_and(|file| file.mode == format!("{mode:04o}") && file.owner == owner)
}

/// Plans which files to write.
///
/// # Errors
/// Refuses to overwrite a file that is not in the state.
pub(crate) fn plan_files(
    request: &PlanRequest<'_>,
    host: &Host,
    wanted: &[WantedFile],
) -> Result<FilePlan, Refusal> {
    let before = request.prior.or(request.found).map(known).unwrap_or_default();
    let mut steps = Vec::new();
    let mut conflict: Option<Refusal> = None;
    for file in wanted {
        let seen = before.get(&file.path);
        if seen == Some(&file.facts()) {
            continue;
        }
        match (expect(request, host, file, seen), &mut conflict) {
            (Ok(expect), _) => steps.push(Step::on(host, write(file, expect))),
            (Err(refusal), None) => conflict = Some(refusal),
            (Err(_), Some(first)) => {
                if let Some(obstacle) = &mut first.diagnostic.obstacle {
                    obstacle.other_paths.push(file.path.clone());
                }
            }
        }
    }
    match conflict {
        Some(refusal) => Err(refusal),
        None => Ok(FilePlan { steps, files: wanted_files(wanted) }),
    }
}

/// Returns the metadata of the desired files.
fn wanted_files(wanted: &[WantedFile]) -> BTreeMap<String, FileFacts> {
    wanted.iter().map(|file| (file.path.clone(), file.facts())).collect()
}

/// Returns the object as it is once all desired files are written.
pub(crate) fn written(object: &Value, wanted: &[WantedFile]) -> Value {
    attrs::with(object, [Files::files(wanted_files(wanted))])
}

fn expect(
    request: &PlanRequest<'_>,
    host: &Host,
    file: &WantedFile,
    seen: Option<&FileFacts>,
) -> Result<Expect, Refusal> {
    match seen.and_then(|seen| seen.sha256.known.as_ref()) {
        _ if request.in_flight => Ok(Expect::Anything),
        None => Ok(file.over.clone()),
        Some(seen) if request.prior.is_some() => Ok(Expect::Sha256(seen.clone())),
        Some(seen) if file.content.bytes().is_some_and(|bytes| sha256_hex(bytes) == *seen) => {
            Ok(Expect::AbsentOrSame)
        }
        Some(_) if file.over == Expect::AbsentOrCommentsOnly => Ok(Expect::AbsentOrCommentsOnly),
        Some(_) => Err(unmanaged_file_error(request.config, host, &file.path).into()),
    }
}

fn unmanaged_file_error(config: &Value, host: &Host, path: &str) -> Diagnostic {
    let detail =
        format!("{path} on {host} already exists with different content and is not in the state.");
    // A certificate of a CA that does not exist yet cannot be this cluster's.
    let is_of_other_cluster = attrs::any_unknown(config, &["ca"]);
    let obstacle = obstacle(config, host, path, is_of_other_cluster);
    let help = "Quorate does not overwrite files that it does not manage. If another state \
                manages the file, restore that state. Otherwise, import it. Remove the file only \
                if nothing uses it.";
    let refused = Diagnostic::error("File already exists", detail).because_of(obstacle);
    refused.help(help).next(NextStep::RestoreState)
}

/// Describes a file in the way of an object. Below `/etc/kubernetes`, it is a leftover if the
/// installation there is abandoned, or if the file is known not to be of this cluster.
pub(super) fn obstacle(
    config: &Value,
    host: &Host,
    path: &str,
    is_of_other_cluster: bool,
) -> Obstacle {
    let is_leftover = |found: &KubeadmFiles| {
        path.starts_with("/etc/kubernetes/")
            && found.shows_installation()
            && (is_of_other_cluster || found.is_abandoned())
    };
    let found = Facts::about(config).as_ref().and_then(KubeadmFiles::of).filter(is_leftover);
    let leftovers = found.map(|found| Box::new(found.error(&host.name)));
    Obstacle { leftovers, ..Obstacle::at(host.to_string(), path.to_owned()) }
}

/// Returns the operation that writes a file if `expect` holds.
pub fn write(file: &WantedFile, expect: Expect) -> Op {
    let (owner, group) = file.owner.split_once(':').unwrap_or((&file.owner, &file.owner));
    Op::WriteFile {
        path: file.path.clone(),
        mode: file.mode,
        owner: owner.to_owned(),
        group: group.to_owned(),
        content: file.content.clone(),
        expect,
    }
}

/// Creates a directory that only root can access.
pub fn private_dir(host: &Host, path: &str) -> Step {
    let owner = "root".to_owned();
    let group = "root".to_owned();
    Step::on(host, Op::MakeDir { path: path.to_owned(), mode: 0o700, owner, group })
}

/// Removes a file regardless of its content.
pub fn remove(host: &Host, path: &str) -> Step {
    Step::on(host, Op::RemoveFile { path: path.to_owned(), expect: Expect::Anything })
}

/// Removes the files of an object, and the directories that were created for them.
pub(crate) fn remove_all<'p>(
    object: &Value,
    host: &Host,
    paths: impl IntoIterator<Item = &'p str>,
) -> Vec<Step> {
    let files = paths.into_iter().map(|path| remove(host, path));
    files.chain(remove_created_dirs(object, host)).collect()
}

/// Returns the reason to replace the object, if it moves to another machine.
pub(crate) fn moved(prior: Option<&Value>, wanted: &Value) -> Option<String> {
    let is_moved = prior.is_some_and(|prior| is_moved(prior, wanted));
    is_moved.then(|| "it moves to another host".to_owned())
}

/// Records the directories that were created for the object.
pub(crate) fn finish(after: Value, replies: &[Vec<Reply>]) -> Value {
    place::finish(after, "", replies)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, PlanCase};

    const PATH: &str = "/etc/x";

    fn wanted(text: &str) -> [WantedFile; 1] {
        let content = Content::Plain(text.as_bytes().into());
        [WantedFile::new(PATH, 0o600, content)]
    }

    fn object(text: &str, mode: u32) -> Value {
        let host = testing::host_value("a");
        let object = Value::object([("host", host)]);
        let files =
            seen_files(&object, [(PATH, Some(&testing::file_reply(text.as_bytes(), mode)))]);
        attrs::with(&object, [(FILES, files)])
    }

    fn expectation(case: PlanCase<'_>) -> Result<Option<Expect>, &'static str> {
        let plan = plan_files(&case.request(), &testing::host("a"), &wanted("new"));
        let plan = plan.map_err(|refusal| refusal.diagnostic.summary)?;
        Ok(plan.steps.into_iter().next().map(|step| match step.op {
            Op::WriteFile { expect, .. } => expect,
            other => panic!("{other:?}"),
        }))
    }

    #[test]
    fn unmanaged_files_are_not_overwritten() {
        let nothing = Value::object::<&str>([]);
        let old = object("old", 0o600);
        let same = object("new", 0o600);
        let open = object("new", 0o644);
        let case = PlanCase::of(&nothing);
        let sha = |text: &str| Ok(Some(Expect::Sha256(sha256_hex(text.as_bytes()))));
        assert_eq!(expectation(case), Ok(Some(Expect::AbsentOrSame)));
        assert_eq!(expectation(case.found(&old)), Err("File already exists"));
        assert_eq!(expectation(case.found(&same)), Ok(None));
        assert_eq!(expectation(case.found(&open)), Ok(Some(Expect::AbsentOrSame)));
        assert_eq!(expectation(case.found(&old).in_flight()), Ok(Some(Expect::Anything)));
        assert_eq!(expectation(case.in_flight()), Ok(Some(Expect::Anything)));
        assert_eq!(expectation(case.prior(&old)), sha("old"));
        assert_eq!(expectation(case.prior(&open)), sha("new"));
        assert_eq!(expectation(case.prior(&same)), Ok(None));
    }
}
