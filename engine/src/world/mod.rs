//! Defines hosts, the queries that read them, and the operations that change them.
//!
//! [`Query`] and [`Op`] are exhaustive, so this file shows everything that Quorate can do to a
//! host. The implementations live elsewhere.

pub mod activity;
mod content;
mod evidence;
mod failure;
pub(crate) mod holder;
mod host;
mod in_effect;
mod inventory;
mod machine;
mod node_effect;
mod process_settings;
mod start;
pub mod timeout;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;

use crate::advice::Help;
use crate::diag::{Diagnostic, ErrorKind};
use crate::value::Value;
use holder::Holder;

pub use content::{Content, LocalFile};
pub use evidence::{
    Connection, EndedRun, Ending, Firewall, OpenFiles, ProcessOf, RunningProcess, Runs, Stall,
};
pub use failure::{FailureKind, RequestFailure};
pub use futures_util::future::join_all;
pub use host::{ConnectionJson, Host};
pub use in_effect::{EffectRequirement, KubeletSetting};
pub use inventory::{Inventory, PackageManager, ProxyVariables, Resolver, RunningContainerd};
pub use machine::Machine;
pub use node_effect::{NodeEffect, ReleaseSwitch};
pub use process_settings::ProcessSettings;
pub use start::StartRequirement;

/// The file on a host with the declared proxy variables, as lines of `NAME=VALUE`.
pub const PROXY_FILE: &str = "/etc/quorate/proxy.env";

/// A query addressed to one host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ask {
    /// The host to query.
    pub host: Host,
    /// The query.
    pub query: Query,
}

/// The read-only queries that a host supports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Query {
    /// The host's facts: hostname, addresses, OS and versions. Returns [`Reply::Value`].
    Facts,
    /// What a Kubernetes node needs besides those facts. [`Reply::Inventory`], or `Absent` if the
    /// host cannot tell.
    Inventory {
        /// The commands to look for.
        tools: Vec<String>,
        /// The kernel modules to look for.
        modules: Vec<String>,
    },
    /// A file's mode, owner, digest and optionally content. Returns [`Reply::File`] or `Absent`.
    File {
        /// The absolute path.
        path: String,
        /// When to include the content.
        content: WantContent,
    },
    /// The certificates in a PEM file, or the client certificates that a kubeconfig embeds. A
    /// private key in the file stays on the host. [`Reply::Value`] with PEM text, which is empty if
    /// none can be read, or `Absent` if there is no such file.
    Certificates {
        /// The absolute path.
        path: String,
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
    /// The names of a directory's entries of all kinds. [`Reply::Names`] or `Absent`. Fails if the
    /// directory cannot be read.
    Names {
        /// The absolute path.
        path: String,
    },
    /// The file system that holds a path, or would hold it. [`Reply::Disk`], or `Absent` if the
    /// host cannot tell.
    Disk {
        /// The absolute path, which need not exist.
        path: String,
    },
    /// Why a host does not meet a requirement: [`Reply::Value`] with the reason, or `Absent`.
    Unmet(Requirement),
    /// The owner of a directory, or of a database or log file in it, if that is not `user` and
    /// only that owner can write to it. [`Reply::Value`] with the name, or `Absent`.
    OtherOwner {
        /// The absolute path.
        path: String,
        /// A name or a numeric ID.
        user: String,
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
    /// The version that apt would install, according to its current package lists.
    /// [`Reply::Value`] with the version as text, or `Absent`.
    PackageCandidate {
        /// `etcd-server`
        name: String,
    },
    /// Whether dpkg holds a package at its version. [`Reply::Done`] if it does, otherwise `Absent`.
    PackageHold {
        /// `etcd-server`
        name: String,
    },
    /// The address from which the SSH connection reaches the host, which is a bastion's if there is
    /// one. [`Reply::Value`] with the address as text, or `Absent` without SSH.
    SshClient,
    /// The local address that the host's connections to a destination leave from. [`Reply::Value`]
    /// with that address, or with empty text if the name does not resolve. `Absent` if the host
    /// cannot tell.
    SourceAddress {
        /// An IP address or a DNS name.
        to: String,
    },
    /// A user and the group of the same name. [`Reply::Value`] with the name if both exist, or
    /// `Absent`.
    User {
        /// `etcd`
        name: String,
    },
    /// The processes whose command line has all of these arguments. Returns [`Reply::Processes`].
    Process {
        /// The complete arguments, such as `--name=infra0`.
        arguments: Vec<String>,
        /// If set, only processes started after this file was written match, because the old and
        /// new processes of a restart may have the same arguments.
        since: Option<String>,
    },
    /// The processes of an executable, wherever it is installed. Returns [`Reply::Processes`].
    Executable {
        /// The executable's file name, such as `etcd`.
        name: String,
    },
    /// The processes of an executable that reference a path in an argument, an environment variable
    /// or their `--config-file`. Only those of root, of the path's owner, or in a system unit named
    /// after the executable count, since any user can start one. Returns [`Reply::Processes`].
    Readers {
        /// The executable's file name, such as `etcd`.
        executable: String,
        /// The absolute path.
        path: String,
    },
    /// The processes that hold a lock on a file, as etcd does on its database. Returns
    /// [`Reply::Processes`].
    Locked {
        /// The absolute path.
        path: String,
    },
    /// The settings of the process that holds a lock on a file. Returns
    /// [`Reply::ProcessSettings`], or `Absent` if there is no such process.
    ProcessSettings {
        /// The absolute path of the locked file.
        path: String,
        /// The start of the names of the variables to read. The others stay on the host.
        prefix: String,
    },
    /// The work of the process that holds a lock on a file. Returns [`Reply::Usage`], or `Absent`
    /// if there is no such process.
    Usage {
        /// The absolute path of the locked file.
        path: String,
        /// A glob for the path of an open file to measure, as the process sees it.
        open: String,
    },
    /// The current and the last run of a unit or a static pod. [`Reply::Runs`], or `Absent` if the
    /// host cannot tell.
    Runs {
        /// The service's own unit, or the kubelet's.
        unit: String,
        /// The name of the pod, as for [`Query::Log`].
        pod: Option<String>,
        /// How to find the service's process.
        process: ProcessOf,
    },
    /// The host's Unix time. [`Reply::Value`] with the seconds as text, or `Absent`.
    Clock,
    /// Whether TCP connections can be opened. [`Reply::Connections`], or `Absent` if the host
    /// cannot tell.
    Connections {
        /// The address or DNS name, and the port, of each destination.
        to: Vec<(String, u16)>,
    },
    /// Whether an HTTP proxy opens a tunnel. [`Reply::Http`] with the status of its response to
    /// `CONNECT`, or `Absent` if there is none.
    Tunnel {
        /// The address or DNS name, and the port, of the proxy.
        proxy: (String, u16),
        /// The value of the header `Proxy-Authorization`.
        #[serde(skip)]
        authorization: Option<Content>,
        /// The destination, as `HOST:PORT`.
        to: String,
    },
    /// The firewalls that are active. [`Reply::Firewalls`], or `Absent` if the host cannot tell.
    Firewalls,
    /// The directory entry that a path names, and then every directory, symbolic link and file that
    /// opening it passes. Answered with [`Reply::Names`], or `Absent` if the host has no links. The
    /// names are opaque, and equal for one entry however it is reached.
    PathWalk {
        /// The absolute path, which need not exist.
        path: String,
    },
    /// The mount point that `/etc/fstab` or a mount unit configures at or above a path, if nothing
    /// is mounted there. Answered with [`Reply::Value`], or `Absent` if no mount is missing.
    MissingMount {
        /// The absolute path, which need not exist. Symbolic links are resolved.
        path: String,
    },
    /// The mount point of the file system that has a path. Answered with [`Reply::Value`], or
    /// `Absent` for the root file system.
    MountPoint {
        /// The absolute path, which need not exist. Symbolic links are resolved.
        path: String,
    },
    /// Whether a write-ahead log has entries. Answered with [`Reply::Done`] if it does, otherwise
    /// with `Absent`.
    RaftLog {
        /// The absolute path of the directory with the `.wal` files.
        path: String,
    },
    /// Whether the kubelet may still be terminating a static pod that it no longer wants.
    /// [`Reply::Done`] if so, otherwise `Absent`.
    TerminatingPod {
        /// The name of the pod, such as `etcd`.
        pod: String,
    },
    /// Recent errors of a systemd unit and recent log lines of a static pod. Returns
    /// [`Reply::Log`].
    Log {
        /// `kubelet.service`
        unit: String,
        /// The name of the pod, such as `etcd`, or `None` to read only the unit's log. It includes
        /// the node name if that may differ from the hostname.
        pod: Option<String>,
        /// The maximum age of a line, or `None` for the lines of the last run. During a wait, this
        /// is the time since the wait started.
        within: Option<Duration>,
    },
    /// The version of the installed kubeadm. [`Reply::Value`] with text such as `v1.34.3`, or
    /// `Absent` if it does not run.
    KubeadmVersion,
    /// Like [`Query::KubeadmVersion`], for the kubelet on the `PATH`.
    KubeletVersion,
    /// What the installed kubeadm generates from a configuration, in a dry run that leaves nothing
    /// behind. [`Reply::Value`] with YAML documents: the configuration with its defaults, the
    /// static pods and the `KubeletConfiguration`. [`Reply::Failed`] with kubeadm's error if it
    /// rejects the configuration, or `Absent` if it does not run.
    KubeadmDryRun {
        /// The configuration of `kubeadm init`. It must not contain secrets.
        config: String,
    },
    /// `GET` of a plain `http` URL from the host. [`Reply::Http`], or `Absent` if nothing listens.
    Http {
        /// `http://127.0.0.1:2381/health`
        url: String,
    },
    /// A read-only request to a cluster's API, sent from the host. Returns the HTTP or gRPC
    /// response, `Absent` if nothing listens, or [`Reply::Failed`].
    Api {
        /// The request, which is opaque to the engine and interpreted by the API client.
        request: Json,
    },
}

/// When a file query returns the file's content.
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

/// A host's reply to a query or step.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The step completed.
    Done,
    /// The file was written.
    Written {
        /// The absolute paths of the parent directories that were created, outermost first.
        made: Vec<String>,
    },
    /// The object does not exist or does not respond.
    Absent,
    /// The query was not sent, because its host is missing. Only the refresh of an object that
    /// [spans hosts](crate::provider::Resource::spans_hosts) has such replies.
    HostMissing,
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
    /// The names of directory entries, in any order unless the query gives one.
    Names(Vec<String>),
    /// A file system.
    Disk(Disk),
    /// The inventory of a machine.
    Inventory(Box<Inventory>),
    /// A systemd unit.
    Unit(UnitReply),
    /// The ids of the matching processes.
    Processes(Vec<u32>),
    /// The work that a process has done.
    Usage(Usage),
    /// What a process was started with.
    ProcessSettings(ProcessSettings),
    /// The runs of a service.
    Runs(Box<Runs>),
    /// The outcome of each connection, in the order of the query.
    Connections(Vec<Connection>),
    /// The active firewalls.
    Firewalls(Vec<Firewall>),
    /// A few log lines, oldest first. Long lines are truncated.
    Log {
        /// Errors of the unit.
        unit: Vec<String>,
        /// The last lines of the pod's containers.
        pod: Vec<String>,
    },
    /// An HTTP response.
    Http {
        /// The status code.
        status: u16,
        /// The body, truncated to 1 MiB.
        body: Arc<[u8]>,
    },
    /// The encoded response of a gRPC call.
    Message(Arc<[u8]>),
    /// The error status of a gRPC call.
    Rejected {
        /// The gRPC status code.
        code: i32,
        /// The server's message.
        message: String,
        /// The user that the client authenticated as, if the server denied access. Otherwise empty.
        user: String,
    },
    /// The server is listening but the request failed, for example on a rejected certificate.
    Failed(RequestFailure),
    /// A structured reply.
    Value(Value),
}

impl Reply {
    /// Returns a failure of the kind [`FailureKind::Other`].
    pub fn failed(message: impl Into<String>) -> Reply {
        Reply::Failed(FailureKind::Other.with_message(message))
    }

    /// Returns why a host does not meet a requirement, if this is such a reply to [`Query::Unmet`].
    ///
    /// The host chooses the words. So they are cut to one line of limited length, which can neither
    /// fill the screen nor pass for a line of Quorate's.
    pub fn unmet_reason(&self) -> Option<String> {
        const MAX_CHARS: usize = 800;
        let Reply::Value(reason) = self else { return None };
        let reason = reason.as_str().unwrap_or_default();
        Some(reason.chars().take(MAX_CHARS).map(|c| if c == '\n' { ' ' } else { c }).collect())
    }
}

/// What a step needs from its host. It is judged without changing the host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Requirement {
    /// These commands, separated by spaces, are installed and have the options that are used. Of
    /// `a|b`, either will do.
    Tools(String),
    /// A directory, which need not exist, is on a writable file system.
    Writable(String),
    /// Only root can change what a path names.
    RootOnly(String),
    /// The file system of a path allows execution.
    Executable(String),
    /// No directory above a path is closed to all users but root.
    Searchable(String),
    /// Two paths do not name the same file, as they could through a link or a bind mount.
    Distinct(String, String),
    /// No firewall drops or rejects connections to an address. Nothing has to listen there.
    Reachable(std::net::SocketAddr),
    /// A service could start again.
    Start(StartRequirement),
    /// A running program has what its files say.
    InEffect(EffectRequirement),
}

/// What a file system has left for unprivileged users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// The free bytes.
    pub free: u64,
    /// The free inodes, or `None` if their number is not limited, as on Btrfs.
    pub free_inodes: Option<u64>,
}

/// The work that a process has done since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The process ID.
    pub pid: u64,
    /// The inode of the locked file, which changes when the file is replaced.
    pub inode: u64,
    /// The CPU time.
    pub cpu: Duration,
    /// The bytes read from storage.
    pub read: u64,
    /// The path and size of the matching open file that was written last.
    pub open: Option<(String, u64)>,
}

/// A user or group of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The name, or the numeric ID if the host has no name for it.
    pub name: String,
    /// The numeric ID, if the host returned it.
    pub id: Option<String>,
}

impl Account {
    /// Returns true if a configured name or numeric ID refers to this account.
    pub fn matches(&self, name_or_id: &str) -> bool {
        self.name == name_or_id || self.id.as_deref() == Some(name_or_id)
    }
}

impl<T: Into<String>> From<T> for Account {
    fn from(name: T) -> Account {
        Account { name: name.into(), id: None }
    }
}

/// A file observed on a host.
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
    /// The modification time, in Unix seconds.
    pub modified: i64,
    /// The first 64 bytes of a file named `db`, `*.db` or `*.wal`. Those of a write-ahead log hold
    /// the IDs of its cluster and member. Empty for other files, which may be keys.
    pub head: Vec<u8>,
}

/// A systemd unit observed on a host.
#[derive(Clone, Debug, PartialEq)]
pub struct UnitReply {
    /// `ActiveState`: active, inactive, failed, activating.
    pub active: String,
    /// `UnitFileState`: enabled, disabled, static.
    pub enabled: String,
    /// True if the unit's own files have changed since systemd loaded them. `NeedDaemonReload` can
    /// be true for other reasons too.
    pub needs_reload: bool,
    /// The files that make up the unit: `FragmentPath` and `DropInPaths`.
    pub files: Vec<String>,
    /// The drop-ins among them that change the command line or the environment.
    pub overrides: Vec<String>,
}

/// A precondition that the host checks immediately before a step changes a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// There is no file, or a file with the content that will be written.
    AbsentOrSame,
    /// Like [`Expect::AbsentOrSame`], but also accepts a comment-only file, as packages install.
    AbsentOrCommentsOnly,
    /// The file has this SHA-256, or already has the content that will be written. A saved plan
    /// omits the digest, because the content may be secret.
    Sha256(#[serde(skip)] String),
    /// A write replaces an existing file, whatever its content, and never creates one.
    Present,
    /// No precondition. Used when resuming an interrupted change or only removing the object.
    Anything,
}

/// A change outside the state, represented as printable data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// The host, or `None` for a step that runs locally.
    pub host: Option<Host>,
    /// The operation.
    pub op: Op,
    /// What it does to a Kubernetes node, unless the kind of operation says so already.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<NodeEffect>,
}

/// The operations that steps can perform. There is no other way to change a host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Op {
    /// Writes a file atomically: creates a hidden temporary file next to it, sets owner and mode,
    /// syncs and renames. Missing parent directories are created with mode 0755. All files of an
    /// object are written before any is renamed.
    WriteFile {
        /// The absolute path.
        path: String,
        /// The permission bits.
        mode: u32,
        /// The name of the owner.
        owner: String,
        /// The name of the group.
        group: String,
        /// The file content.
        #[serde(skip_deserializing)]
        content: Content,
        /// The precondition on the path.
        expect: Expect,
    },
    /// Removes a file. A missing file is not an error.
    RemoveFile {
        /// The absolute path.
        path: String,
        /// The precondition on the path.
        expect: Expect,
    },
    /// Renames a file to a timestamped dotfile, which kubelet and systemd ignore. A missing file is
    /// not an error.
    HideFile {
        /// The absolute path.
        path: String,
    },
    /// Creates a directory, or sets the mode and owner of an existing one.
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
    /// Creates a directory for a user. An existing one, such as `/var/log`, keeps its owner.
    MakeMissingDir {
        /// The absolute path.
        path: String,
        /// The name of the owner, and of the group.
        owner: String,
    },
    /// Changes the owner of files, and of directories with their contents. Skips missing paths.
    Chown {
        /// The absolute paths.
        paths: Vec<String>,
        /// The name of the new user and group.
        owner: String,
        /// If set, only this user's files change owner.
        from: Option<String>,
    },
    /// Removes a directory if it is empty. A non-empty directory is kept and is not an error.
    RemoveDir {
        /// The absolute path.
        path: String,
    },
    /// Removes a directory with its contents.
    RemoveTree {
        /// The absolute path, at least two levels deep.
        path: String,
        /// A description of the data being deleted, such as `etcd data of infra0`.
        what: String,
    },
    /// Renames a directory with a timestamp suffix and sets its mode to 0700. A missing directory
    /// is not an error. A directory with a file that stays locked is in use and is not renamed.
    SetAside {
        /// The absolute path.
        path: String,
        /// A description of the data, such as `etcd data of infra0`.
        what: String,
    },
    /// Pulls an image if the container runtime lacks it, unless only kubelet may pull it. On a host
    /// that has only `ctr`, the kubelet pulls it for an [`Op::TestPod`].
    PullImage {
        /// `registry.k8s.io/etcd:3.6.5-0`
        image: String,
    },
    /// Has the kubelet run `etcd --version` as a static pod, and removes that pod again. The pod
    /// mounts nothing and opens no port. An image of kube-proxy or kube-scheduler runs that
    /// program instead.
    TestPod {
        /// The absolute path of the temporary manifest.
        manifest: String,
        /// `registry.k8s.io/etcd:3.6.5-0`
        image: String,
    },
    /// Terminates the process of a static pod whose manifest is gone, if the kubelet or its runtime
    /// is down and so cannot.
    StopOrphan {
        /// The absolute path of a file that the process has locked.
        locked: String,
        /// The absolute path of the kubelet's configuration, if the manifest stays. The process is
        /// then terminated only if it is older than that file, and even if the kubelet works: it
        /// does not see the containers of its previous runtime.
        older_than: Option<String>,
    },
    /// `systemctl daemon-reload`.
    DaemonReload,
    /// Copies a file with its mode, unless the copy already exists.
    KeepCopy {
        /// The absolute path of the file.
        path: String,
        /// The absolute path of the copy. Missing parent directories are created.
        copy: String,
    },
    /// Makes a hard link to a file, and replaces any file at that name. Follows no symbolic link.
    Link {
        /// The absolute path of the file.
        path: String,
        /// The absolute path of the link, in the same directory.
        link: String,
    },
    /// Runs an executable to check that it works on the host. If a later step of the same batch
    /// writes the executable, the new file is run before it replaces anything.
    Validate {
        /// The absolute path of the executable.
        path: String,
        /// The arguments, such as `--version`.
        args: Vec<String>,
        /// A line that the output must contain.
        prints: Option<String>,
    },
    /// `systemctl VERB NAME`. Stopping or disabling a missing unit is not an error.
    Unit {
        /// `kubelet.service`
        name: String,
        /// The action.
        verb: UnitVerb,
    },
    /// Installs distribution packages with apt or dnf, or changes their versions, without starting
    /// or restarting any service. The variables in [`PROXY_FILE`] apply.
    InstallPackages {
        /// The names, with or without a version, such as `etcd-server=3.4.23-4`.
        packages: Vec<String>,
    },
    /// Installs Red Hat's `kernel-modules-extra` for the running kernel, unless that has these
    /// modules already. The variables in [`PROXY_FILE`] apply.
    InstallKernelModules {
        /// The names of the modules, such as `br_netfilter`.
        modules: Vec<String>,
    },
    /// Holds packages at their versions with `apt-mark`, or lifts the hold.
    HoldPackages {
        /// The names of the packages.
        packages: Vec<String>,
        /// False to lift the hold.
        is_held: bool,
    },
    /// Removes packages without purging them, because purging can delete data.
    RemovePackages {
        /// The names of the packages.
        packages: Vec<String>,
    },
    /// Runs a command without a shell. The arguments must not contain secrets. kubeadm and kubectl
    /// do not get the proxy variables of the login.
    Run {
        /// The executable and its arguments.
        argv: Vec<String>,
        /// The timeout.
        limit: Duration,
        /// What a plan shows instead of one of Quorate's own shell scripts. Any other command is
        /// shown as it runs.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        what: Option<String>,
    },
    /// Computes a value locally, such as a key or a signature.
    Compute {
        /// A human-readable description, such as `generate RSA-2048 key`.
        what: String,
    },
    /// Changes a cluster through its API, from the host. The call is idempotent.
    Call {
        /// The request, which is opaque to the engine and interpreted by the API client.
        request: Json,
        /// A human-readable description, such as `promote infra3`.
        what: String,
    },
    /// Polls until a condition is met. See [`crate::provider::Conditions`].
    Await {
        /// The condition to wait for.
        condition: WaitCondition,
        /// A human-readable description of the condition, such as `all 3 members are healthy`.
        what: String,
        /// The queries to poll.
        asks: Vec<Ask>,
        /// The queries that measure the progress of each process that the condition depends on. See
        /// [`crate::provider::Conditions::activity`].
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        progress: Vec<Vec<Ask>>,
        /// The timeout, which starts again with any progress.
        limit: Duration,
        /// The change that brings the condition about, if it has to be requested repeatedly.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        retry: Option<Box<Retry>>,
    },
}

/// The condition of an [`Op::Await`] step, which is opaque to the engine. The providers convert
/// each kind of wait that they evaluate into one, so a step gets its condition with `.into()`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitCondition(pub Json);

/// A change that a cluster may put off, as Kubernetes does with an eviction. One long [`Op::Call`]
/// could neither report what it waits for, nor be interrupted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Retry {
    /// The [`Op::Call`] that runs on the step's host before each poll.
    pub call: Op,
    /// The [`Op::Call`] that runs before `undo` if the wait times out.
    pub at_limit: Option<Op>,
    /// The [`Op::Call`] that runs if the wait fails or is interrupted.
    pub undo: Option<Op>,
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
    /// `reload`
    Reload,
}

impl UnitVerb {
    /// Returns the `systemctl` subcommand.
    pub fn as_str(self) -> &'static str {
        match self {
            UnitVerb::Enable => "enable",
            UnitVerb::Disable => "disable",
            UnitVerb::Start => "start",
            UnitVerb::Stop => "stop",
            UnitVerb::Restart => "restart",
            UnitVerb::Reload => "reload",
        }
    }
}

/// Formats the step as it is shown for approval.
impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Op::WriteFile { path, mode, owner, group, .. } => {
                write!(f, "write {path} ({mode:04o} {owner}:{group})")
            }
            Op::RemoveFile { path, .. } => write!(f, "remove {path}"),
            Op::HideFile { path } => {
                let (dir, name) = path.rsplit_once('/').unwrap_or_default();
                write!(f, "rename {path} to {dir}/.{name}-TIME")
            }
            Op::MakeDir { path, mode, .. } => write!(f, "create directory {path} ({mode:04o})"),
            Op::Chown { paths, owner, from } => {
                let from = from.as_ref().map(|from| format!(" from {from}")).unwrap_or_default();
                write!(f, "change the owner of {}{from} to {owner}", paths.join(", "))
            }
            Op::MakeMissingDir { path, owner } => {
                write!(f, "create directory {path} for {owner} if missing")
            }
            Op::RemoveDir { path } => write!(f, "remove directory {path} if empty"),
            Op::RemoveTree { path, what } => write!(f, "remove {path} recursively ({what})"),
            Op::SetAside { path, what } => write!(f, "rename {path} to {path}-TIME ({what})"),
            Op::PullImage { image } => write!(f, "pull {image} if not present"),
            Op::TestPod { image, .. } => write!(f, "run a test pod with {image}"),
            Op::StopOrphan { .. } => f.write_str("terminate etcd if the kubelet cannot"),
            Op::DaemonReload => f.write_str("systemctl daemon-reload"),
            Op::KeepCopy { path, copy } => write!(f, "keep {path} as {copy} for a rollback"),
            Op::Link { path, link } => write!(f, "link {path} as {link}"),
            Op::Validate { path, args, prints } => {
                let outcome =
                    prints.as_ref().map_or("succeeds".into(), |line| format!("prints {line:?}"));
                write!(f, "check that `{path} {}` {outcome}", args.join(" "))
            }
            Op::Unit { name, verb } => write!(f, "systemctl {} {name}", verb.as_str()),
            Op::InstallPackages { packages } => {
                write!(f, "install {} without starting services", packages.join(", "))
            }
            Op::InstallKernelModules { modules } => {
                let modules = modules.join(" or ");
                write!(f, "install kernel-modules-extra, if the running kernel lacks {modules}")
            }
            Op::HoldPackages { packages, is_held } => {
                let verb = if *is_held { "hold" } else { "unhold" };
                write!(f, "apt-mark {verb} {}", packages.join(" "))
            }
            Op::RemovePackages { packages } => write!(f, "uninstall {}", packages.join(", ")),
            Op::Run { what: Some(what), .. } => f.write_str(what),
            Op::Run { argv, what: None, .. } => {
                let word = |word: &String| match word.contains(' ') {
                    true => format!("'{word}'"),
                    false => word.clone(),
                };
                f.write_str(&argv.iter().map(word).collect::<Vec<_>>().join(" "))
            }
            Op::Compute { what } | Op::Call { what, .. } => f.write_str(what),
            Op::Await { what, limit, retry: Some(retry), .. } => {
                let Retry { call, undo, .. } = &**retry;
                let limit = limit.as_secs();
                let or_else = undo.as_ref().map(|undo| format!(", or else {undo}"));
                let or_else = or_else.unwrap_or_default();
                write!(f, "{call} until {what} (at most {limit} s without progress{or_else})")
            }
            Op::Await { what, limit, progress, .. } => {
                let idle = if progress.is_empty() { "" } else { " without progress" };
                write!(f, "wait until {what} (at most {} s{idle})", limit.as_secs())
            }
        }
    }
}

impl Step {
    /// A step on a host.
    pub fn on(host: &Host, op: Op) -> Step {
        Step { host: Some(host.clone()), op, effects: Vec::new() }
    }

    /// A step that runs locally.
    pub fn local(op: Op) -> Step {
        Step { host: None, op, effects: Vec::new() }
    }

    /// Declares an effect of the step.
    pub fn with_effect(mut self, effect: NodeEffect) -> Step {
        self.effects.push(effect);
        self
    }

    /// Returns true if the step only reads hosts, or computes something on this machine.
    pub fn is_read_only(&self) -> bool {
        matches!(self.op, Op::Compute { .. } | Op::Await { retry: None, .. })
    }

    /// True if this step is the planned one with its unknown parts filled in.
    pub fn completes(&self, planned: &Step) -> bool {
        let mut op = self.op.clone();
        if let Op::WriteFile { content, .. } = &mut op
            && let Op::WriteFile { content: Content::Unknown, .. } = &planned.op
        {
            *content = Content::Unknown;
        }
        if let Op::Call { request, .. } = &mut op
            && let Op::Call { request: planned_request, .. } = &planned.op
        {
            forget_unknown_fields(request, planned_request);
        }
        self.host == planned.host && op == planned.op
    }
}

/// Stands for a text in the request of an [`Op::Call`] that only apply can determine, such as a
/// random name.
pub const UNKNOWN_FIELD: &str = "(known after apply)";

/// Puts [`UNKNOWN_FIELD`] back in place of each text that has filled it in.
fn forget_unknown_fields(request: &mut Json, planned: &Json) {
    match request {
        Json::String(text) if planned == UNKNOWN_FIELD => UNKNOWN_FIELD.clone_into(text),
        Json::Object(fields) => {
            for (name, field) in fields {
                forget_unknown_fields(field, &planned[name.as_str()]);
            }
        }
        _ => {}
    }
}

/// A static string. The alias keeps serde from trying to borrow it from the input.
pub type Constant = &'static str;

/// Deserializes a static string by leaking it. There are only a few, so the leak is harmless.
fn constant<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Constant, D::Error> {
    String::deserialize(deserializer).map(|text| &*text.leak())
}

/// A failure outside of this process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{summary}")]
pub struct WorldError {
    /// The title, such as `Host unreachable`.
    #[serde(deserialize_with = "constant")]
    pub summary: Constant,
    /// The details: host, step, and the last lines of output.
    pub detail: String,
    /// The advice on what to do next.
    pub help: Option<Help>,
    /// The effect of the failed step, as far as it is known.
    pub effect: FailureEffect,
    /// Identifies the error to a caller that handles it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<ErrorKind>,
}

/// The effect of a failed step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureEffect {
    /// The step was refused or undone. A failed write leaves the file as it was.
    NotDone,
    /// The connection was lost, so the step may or may not have taken effect.
    Unknown,
}

impl WorldError {
    /// Sets the kind by which callers recognize the error.
    pub fn of_kind(self, kind: ErrorKind) -> WorldError {
        WorldError { kind: Some(kind), ..self }
    }

    /// Converts the error to a diagnostic.
    pub fn diagnostic(&self) -> Diagnostic {
        let diagnostic = Diagnostic::external(self.summary, self.detail.clone());
        Diagnostic { help: self.help.clone(), kind: self.kind, ..diagnostic }
    }
}

/// The results of a list of steps on one host.
#[derive(Debug)]
pub struct StepResults {
    /// The replies of the completed steps, in order.
    pub replies: Vec<Reply>,
    /// The error of the first failed step. Later steps were not started.
    pub failed: Option<WorldError>,
}

/// How far a host has got with a list of steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The number of steps that have completed.
    pub done: usize,
    /// The local file that was last being sent to the host, and the number of bytes sent.
    pub upload: Option<(LocalFile, u64)>,
}

/// The shared [`Position`] of a list of steps, which a transport updates while they run.
pub type Tracker = tokio::sync::watch::Sender<Position>;

/// Read-only access to hosts.
#[async_trait::async_trait]
pub trait Look: Send + Sync {
    /// Sends several queries to a host in one round trip. Replies are in query order.
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError>;

    /// Returns how long the user's own settings or a jump host allow for a login, or else zero.
    async fn login_timeout(&self, _host: &Host) -> Duration {
        Duration::ZERO
    }

    /// Returns how long requests to a host have waited in all, because other hosts were busy.
    fn time_in_queue(&self, _host: &Host) -> Duration {
        Duration::ZERO
    }
}

/// Write access to hosts. This is the only way to change a host.
#[async_trait::async_trait]
pub trait Act: Look {
    /// Runs one object's steps on a host, in order and in one round trip, stopping at the first
    /// failure. Never receives [`Op::Compute`] or [`Op::Await`]. Calls made while a round trip to
    /// the same host is in progress are batched into the next one.
    async fn act(&self, host: &Host, ops: Vec<Op>) -> StepResults;

    /// Like [`Act::act`], and keeps `tracker` up to date if the transport can.
    async fn act_tracked(&self, host: &Host, ops: Vec<Op>, _tracker: Tracker) -> StepResults {
        self.act(host, ops).await
    }

    /// Locks hosts against other runs until the connections close. Locking them again has no
    /// effect.
    ///
    /// # Errors
    /// Fails if another run holds one of the locks.
    async fn lock(&self, _hosts: &[Host], _holder: &Holder) -> Result<(), WorldError> {
        Ok(())
    }
}
