//! Defines hosts, the questions that they answer, and the operations that change them.
//!
//! [`Query`] and [`Op`] are complete lists, so this file shows everything that Quorate can do to a
//! host. It contains no implementation.

mod content;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;

use crate::diag::Diagnostic;
use crate::value::{Text, Value};

pub use content::{Content, LocalFile};

/// A machine that objects live on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Host {
    /// The display name.
    pub name: Text,
    /// The connection as canonical JSON of the `host` value. The engine does not interpret it.
    pub connection: Text,
}

impl Host {
    /// Returns the host of a `host` value, or none if a part of the value is unknown.
    pub fn from_value(value: &Value) -> Option<Host> {
        let name = value.attr("name")?.as_str()?.into();
        let parts = value.entries()?.iter().map(|(key, part)| Some((key.to_string(), json(part)?)));
        let connection = Json::Object(parts.collect::<Option<_>>()?);
        Some(Host { name, connection: connection.to_string().into() })
    }
}

/// Converts a part of a connection, which is a string, a number, a bool or null.
fn json(part: &Value) -> Option<Json> {
    match part.bare() {
        Value::Null(_) => Some(Json::Null),
        Value::Bool(value) => Some((*value).into()),
        Value::Number(number) => Some(number.as_i64()?.into()),
        Value::String(text) => Some((**text).into()),
        _ => None,
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A question to one host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ask {
    /// The host to ask.
    pub host: Host,
    /// The question.
    pub query: Query,
}

/// The questions that a host can answer. None of them changes anything.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Query {
    /// The properties of the host: hostname, addresses, os, versions. Answered with
    /// [`Reply::Value`].
    Facts,
    /// A file's mode, owner, digest and perhaps content. [`Reply::File`] or `Absent`.
    File {
        /// The absolute path.
        path: String,
        /// The condition on which the content is sent.
        content: WantContent,
    },
    /// A directory's mode and owner. [`Reply::Directory`] or `Absent`.
    Directory {
        /// The absolute path.
        path: String,
    },
    /// The files in a directory, and the free space on its disk. [`Reply::Listing`] or `Absent`.
    Listing {
        /// The absolute path.
        path: String,
    },
    /// A systemd unit. [`Reply::Unit`], or `Absent` if there is no such unit.
    Unit {
        /// `kubelet.service`
        name: String,
    },
    /// A package of the host's distribution. [`Reply::Value`] with its version as text, or `Absent`
    /// if it is not installed.
    Package {
        /// `etcd-server`
        name: String,
    },
    /// The processes whose command line has all of these arguments. Answered with
    /// [`Reply::Processes`].
    Process {
        /// The complete arguments, such as `--name=infra0`.
        arguments: Vec<String>,
        /// A file that must be older than the process. Processes that started before do not count,
        /// because a restarted process may have the same arguments.
        since: Option<String>,
    },
    /// The processes of a program, which may be installed anywhere. Answered with
    /// [`Reply::Processes`].
    Program {
        /// The name of its file, such as `etcd`.
        name: String,
    },
    /// The processes of a program that were told a path: by an argument, a variable, or the file of
    /// their `--config-file`. Answered with [`Reply::Processes`].
    Readers {
        /// The name of the program's file, such as `etcd`.
        program: String,
        /// The absolute path.
        path: String,
    },
    /// The processes that have locked a file, as etcd does with its database. Answered with
    /// [`Reply::Processes`].
    Locked {
        /// The absolute path.
        path: String,
    },
    /// The last errors of a systemd unit and the last lines of a static pod. Answered with
    /// [`Reply::Log`].
    Log {
        /// `kubelet.service`
        unit: String,
        /// The name of the pod, such as `etcd`, or none for the unit alone.
        pod: Option<String>,
        /// The greatest age of a line. During a wait, that is the time since it began.
        within: Duration,
    },
    /// `GET` of a plain `http` URL from the host. [`Reply::Http`], or `Absent` if nothing listens.
    Http {
        /// `http://127.0.0.1:2381/health`
        url: String,
    },
    /// A read-only request to the API of a replicated service from the host. [`Reply::Http`],
    /// `Absent` if nothing listens, or [`Reply::Failed`].
    Api {
        /// The request, which only the client of that service interprets.
        request: Json,
    },
}

/// The rule for sending the content of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WantContent {
    /// The content is never sent, because it may be secret.
    Never,
    /// The content is sent unless it has this SHA-256 in lower-case hex.
    UnlessSha256(String),
    /// The content is always sent.
    Always,
}

impl WantContent {
    /// True if the content of a file with this SHA-256 is sent.
    pub fn wants(&self, sha256: &str) -> bool {
        match self {
            WantContent::Never => false,
            WantContent::UnlessSha256(known) => known != sha256,
            WantContent::Always => true,
        }
    }
}

/// The answer of a host.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The step was done.
    Done,
    /// The file was written.
    Written {
        /// The absolute paths of the parent directories that were made for it, outermost first.
        made: Vec<String>,
    },
    /// The disk was measured.
    Synced {
        /// The number of records that it took within a second.
        records: u32,
    },
    /// The object does not exist, or does not answer.
    Absent,
    /// A file.
    File(FileReply),
    /// A directory.
    Directory {
        /// The permission bits.
        mode: u32,
        /// The owner.
        owner: Account,
        /// The group.
        group: Account,
        /// The number of entries in it.
        entries: u64,
    },
    /// The files in a directory.
    Listing {
        /// The files in any order.
        files: Vec<ListedFile>,
        /// The number of free bytes on the disk.
        free: u64,
    },
    /// A systemd unit.
    Unit(UnitReply),
    /// The ids of the matching processes.
    Processes(Vec<u32>),
    /// A few lines of logs, oldest first. Long lines are cut.
    Log {
        /// Errors of the unit.
        unit: Vec<String>,
        /// The last lines of the pod's containers.
        pod: Vec<String>,
    },
    /// An HTTP answer.
    Http {
        /// The status code.
        status: u16,
        /// The body, cut at 1 MiB.
        body: Arc<[u8]>,
    },
    /// A service listens but did not answer, for this reason, such as a refused certificate.
    Failed(String),
    /// A structured answer.
    Value(Value),
}

/// A user or group of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The name, or the number if the host has no name for it.
    pub name: String,
    /// The number, if the host returned it.
    pub id: Option<String>,
}

impl Account {
    /// True if a configuration means this account, by its name or by its number.
    pub fn is_called(&self, written: &str) -> bool {
        self.name == written || self.id.as_deref() == Some(written)
    }
}

impl<T: Into<String>> From<T> for Account {
    fn from(name: T) -> Account {
        Account { name: name.into(), id: None }
    }
}

/// A file as it is on a host.
#[derive(Clone, Debug, PartialEq)]
pub struct FileReply {
    /// The permission bits.
    pub mode: u32,
    /// The owner.
    pub owner: Account,
    /// The group.
    pub group: Account,
    /// SHA-256 of the content, lower-case hex.
    pub sha256: String,
    /// The content, if it was requested.
    pub content: Option<Arc<[u8]>>,
}

/// A file in a directory of a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedFile {
    /// The name in the directory.
    pub name: String,
    /// The length in bytes.
    pub size: u64,
    /// The time of the last change, in seconds since 1970.
    pub modified: i64,
}

/// A systemd unit as it is on a host.
#[derive(Clone, Debug, PartialEq)]
pub struct UnitReply {
    /// `ActiveState`: active, inactive, failed, activating.
    pub active: String,
    /// `UnitFileState`: enabled, disabled, static.
    pub enabled: String,
    /// The property `NeedDaemonReload`.
    pub needs_reload: bool,
    /// The files that make up the unit: `FragmentPath` and `DropInPaths`.
    pub files: Vec<String>,
    /// The drop-ins among them that change the command line or the environment.
    pub overrides: Vec<String>,
}

/// A condition on a path, which the host checks just before a step changes the path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// There is no file, or a file with the content that will be written.
    AbsentOrSame,
    /// As [`Expect::AbsentOrSame`], or a file that contains only comments, as packages install it.
    Unset,
    /// A file with this SHA-256, or with the content that will be written. A saved plan does not
    /// contain the digest, because the content may be secret.
    Sha256(#[serde(skip)] String),
    /// Any file or none. An earlier run was changing the object, or the object is only removed.
    Anything,
}

/// A change outside of the state, as data that can be printed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// The host, or none for steps in this process.
    pub host: Option<Host>,
    /// The operation.
    pub op: Op,
}

/// The operations that steps can perform. There is no other way to change a host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// Writes a file atomically: temporary dot-file beside it, owner, mode, fsync, rename. Missing
    /// parent directories are made with mode 0755. All files of one object are written before the
    /// first of them is renamed.
    WriteFile {
        /// The absolute path.
        path: String,
        /// The permission bits.
        mode: u32,
        /// The name of the owner.
        owner: String,
        /// The name of the group.
        group: String,
        /// The bytes.
        #[serde(skip_deserializing)]
        content: Content,
        /// The condition on the path before the change.
        expect: Expect,
    },
    /// Removes a file. A missing file is no error.
    RemoveFile {
        /// The absolute path.
        path: String,
        /// The condition on the path before the change.
        expect: Expect,
    },
    /// Renames a file to a name that begins with a dot, which kubelet and systemd ignore, and that
    /// contains the time. A missing file is no error.
    HideFile {
        /// The absolute path.
        path: String,
    },
    /// Makes a directory, or sets the mode and owner of an existing one.
    MakeDir {
        /// The absolute path.
        path: String,
        /// The permission bits.
        mode: u32,
        /// The name of the owner.
        owner: String,
        /// The name of the group.
        group: String,
    },
    /// Removes a directory if it is empty. Another directory stays, which is no error.
    RemoveDir {
        /// The absolute path.
        path: String,
    },
    /// Removes a directory with its contents.
    RemoveTree {
        /// The absolute path, at least two levels deep.
        path: String,
        /// The description of the lost data for people, such as `etcd data of infra0`.
        what: String,
    },
    /// Adds the time to the name of a directory, and sets its mode to 0700. A missing directory is
    /// no error. A directory with a locked file is in use, and stays.
    SetAside {
        /// The absolute path.
        path: String,
        /// The description of its data for people, such as `etcd data of infra0`.
        what: String,
    },
    /// Writes records as large as those of etcd's log to a temporary file, each with a sync, for at
    /// most a second. If that was too short for all of them, it is done once more, because the disk
    /// may have been busy. Answered with [`Reply::Synced`], or `Done` if it cannot be measured.
    MeasureSyncs {
        /// The absolute path of a directory. If there is none, the nearest one above it is used.
        path: String,
        /// The number of records.
        records: u32,
    },
    /// Makes sure that the container runtime has an image, unless only kubelet may pull it.
    PullImage {
        /// `registry.k8s.io/etcd:3.6.5-0`
        image: String,
    },
    /// `systemctl daemon-reload`.
    DaemonReload,
    /// `systemctl VERB NAME`. Stopping or disabling a missing unit is no error.
    Unit {
        /// `kubelet.service`
        name: String,
        /// The action.
        verb: UnitVerb,
    },
    /// Installs packages of the host's distribution, or other versions of them. This starts or
    /// restarts no service.
    InstallPackages {
        /// The names, with or without a version, such as `etcd-server=3.4.23-4`.
        packages: Vec<String>,
    },
    /// Removes packages, but not their files, because purging a package can delete data.
    RemovePackages {
        /// The names of the packages.
        packages: Vec<String>,
    },
    /// Runs a program without a shell. The arguments contain no secret.
    Run {
        /// The program and its arguments.
        words: Vec<String>,
        /// The longest time that the program may run.
        limit: Duration,
    },
    /// Computes a value in this process, such as a key or a signature.
    Compute {
        /// The description for people, such as `generate RSA-2048 key`.
        what: String,
    },
    /// Changes a replicated service through its API from the host. It does nothing if the service
    /// is already in the wanted state.
    Call {
        /// The request, which only the client of that service interprets.
        request: Json,
        /// The description for people, such as `give infra3 a vote`.
        what: String,
    },
    /// Waits until the answers satisfy the resource type ([`crate::resource::Resource::awaited`]).
    Await {
        /// The condition to wait for, which only the resource type interprets.
        condition: Json,
        /// The condition for people, such as `all 3 members answer with one cluster id`.
        what: String,
        /// The questions that are asked repeatedly.
        asks: Vec<Ask>,
        /// The longest time to wait.
        limit: Duration,
    },
}

/// The actions on a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnitVerb {
    /// `enable`
    Enable,
    /// `disable`
    Disable,
    /// `start`
    Start,
    /// `stop`
    Stop,
    /// `restart`
    Restart,
}

impl UnitVerb {
    /// Returns the word that `systemctl` uses.
    pub fn as_str(self) -> &'static str {
        match self {
            UnitVerb::Enable => "enable",
            UnitVerb::Disable => "disable",
            UnitVerb::Start => "start",
            UnitVerb::Stop => "stop",
            UnitVerb::Restart => "restart",
        }
    }
}

/// The line that a person approves.
impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Op::WriteFile { path, mode, owner, group, .. } => {
                write!(f, "write {path} ({mode:04o} {owner}:{group})")
            }
            Op::RemoveFile { path, .. } => write!(f, "remove {path}"),
            Op::HideFile { path } => {
                let (folder, name) = path.rsplit_once('/').unwrap_or_default();
                write!(f, "rename {path} to {folder}/.{name}-TIME")
            }
            Op::MakeDir { path, mode, .. } => write!(f, "make directory {path} ({mode:04o})"),
            Op::RemoveDir { path } => write!(f, "remove directory {path} if empty"),
            Op::RemoveTree { path, what } => write!(f, "remove {path} with all in it ({what})"),
            Op::SetAside { path, what } => write!(f, "rename {path} to {path}-TIME ({what})"),
            Op::MeasureSyncs { path, records } => {
                write!(f, "measure the disk of {path} with {records} small writes (at most 2 s)")
            }
            Op::PullImage { image } => write!(f, "pull {image} if it is not there"),
            Op::DaemonReload => f.write_str("systemctl daemon-reload"),
            Op::Unit { name, verb } => write!(f, "systemctl {} {name}", verb.as_str()),
            Op::InstallPackages { packages } => {
                write!(f, "install {}, without starting anything", packages.join(", "))
            }
            Op::RemovePackages { packages } => write!(f, "uninstall {}", packages.join(", ")),
            Op::Run { words, .. } => {
                let word = |word: &String| match word.contains(' ') {
                    true => format!("'{word}'"),
                    false => word.clone(),
                };
                f.write_str(&words.iter().map(word).collect::<Vec<_>>().join(" "))
            }
            Op::Compute { what } | Op::Call { what, .. } => f.write_str(what),
            Op::Await { what, limit, .. } => {
                write!(f, "wait until {what} (at most {} s)", limit.as_secs())
            }
        }
    }
}

impl Step {
    /// A step on a host.
    pub fn on(host: &Host, op: Op) -> Step {
        Step { host: Some(host.clone()), op }
    }

    /// A step in this process.
    pub fn here(op: Op) -> Step {
        Step { host: None, op }
    }

    /// True if this step is the planned one with its unknown parts filled in.
    pub fn completes(&self, planned: &Step) -> bool {
        let mut op = self.op.clone();
        if let Op::WriteFile { content, .. } = &mut op
            && let Op::WriteFile { content: Content::Later, .. } = &planned.op
        {
            *content = Content::Later;
        }
        self.host == planned.host && op == planned.op
    }
}

/// A text of the program. With this alias, serde does not borrow it from its input.
pub type Constant = &'static str;

/// Reads a constant of the program that wrote it. Few of them exist, so leaking them is harmless.
fn constant<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Constant, D::Error> {
    String::deserialize(deserializer).map(|text| &*text.leak())
}

/// A failure outside of this process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{summary}")]
pub struct WorldError {
    /// The kind of failure, such as `Host unreachable`.
    #[serde(deserialize_with = "constant")]
    pub summary: Constant,
    /// The details: host, step, and the last lines of output.
    pub detail: String,
    /// The advice on what to do next.
    pub help: Option<String>,
    /// The effect of the failed step, as far as it is known.
    pub effect: FailureEffect,
}

/// The effect of a failed step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureEffect {
    /// The step was refused or undone. A failed write leaves the file as it was.
    NotDone,
    /// The host did not answer any more.
    Unknown,
}

impl WorldError {
    /// The message for a person.
    pub fn diagnostic(&self) -> Diagnostic {
        let diagnostic = Diagnostic::world(self.summary, self.detail.clone());
        Diagnostic { help: self.help.clone(), ..diagnostic }
    }
}

/// The results of a list of steps on one host.
#[derive(Debug)]
pub struct StepResults {
    /// The replies of the steps that were done, in order.
    pub replies: Vec<Reply>,
    /// The reason why the next step failed; the steps after it were not begun.
    pub failed: Option<WorldError>,
}

/// The access to hosts for reading, which cannot change anything.
#[async_trait::async_trait]
pub trait Look: Send + Sync {
    /// Asks one host several questions in one exchange. The replies have the same order.
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError>;
}

/// The access to hosts for changes. There is no other way to change a host.
#[async_trait::async_trait]
pub trait Act: Look {
    /// Runs the steps of one object on one host in order and in one exchange. It stops at the first
    /// step that fails. [`Op::Compute`] and [`Op::Await`] never come here. Calls that are made
    /// during an exchange with the same host are joined into the next one.
    async fn act(&self, host: &Host, ops: Vec<Op>) -> StepResults;
}
