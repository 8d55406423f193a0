//! A member's data directory. It has data only if it contains `member/`: a dedicated file system
//! always contains `lost+found`, which etcd ignores.

use quorate_engine::diag::{Diagnostic, Obstacle};
use quorate_engine::provider::Refusal;
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{Ask, Host, ListedFile, Op, Query, Reply, Step};

use crate::attrs::typed::Attribute;

/// The state of the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Data {
    /// The directory contains member data.
    Present,
    /// The directory exists but contains no member data.
    Empty,
    /// The directory does not exist.
    Absent,
}

impl Attribute for Data {
    type Known = Data;

    fn ty() -> Type {
        Type::String
    }

    fn read(value: &Value) -> Option<Data> {
        match value.as_str()? {
            "present" => Some(Data::Present),
            "empty" => Some(Data::Empty),
            "absent" => Some(Data::Absent),
            _ => None,
        }
    }

    fn known(self) -> Option<Data> {
        Some(self)
    }

    fn write(self) -> Value {
        let word = match self {
            Data::Present => "present",
            Data::Empty => "empty",
            Data::Absent => "absent",
        };
        word.into()
    }
}

/// Queries the data directory and its `member` subdirectory.
pub(crate) fn asks(host: &Host, data_dir: &str) -> [Ask; 2] {
    let ask = |path: String| Ask { host: host.clone(), query: Query::Directory { path } };
    [ask(data_dir.to_owned()), ask(format!("{data_dir}/member"))]
}

/// Queries which processes use the data. etcd locks its database for as long as it runs.
pub fn lock(data_dir: &str) -> Query {
    Query::Locked { path: database(data_dir) }
}

/// Returns the path of the database in a data directory.
pub fn database(data_dir: &str) -> String {
    format!("{data_dir}/member/snap/db")
}

/// Parses the replies to [`asks`].
pub(crate) fn from_replies(replies: &[Reply]) -> Data {
    match replies {
        [_, Reply::Directory { .. }] => Data::Present,
        [Reply::Directory { .. }, ..] => Data::Empty,
        _ => Data::Absent,
    }
}

/// A database below this size contains only what etcd writes at startup.
const EMPTY_DATABASE_BYTES: u64 = 128 * 1024;

/// Queries the raft log and the database files, for [`is_empty`].
pub(crate) fn ask_for_content(data_dir: &str, wal_dir: String) -> [Query; 2] {
    [Query::RaftLog { path: wal_dir }, Query::Listing { path: format!("{data_dir}/member/snap") }]
}

/// Returns the bytes in use according to the first meta page, given the start of a bbolt database
/// (`internal/common/meta.go`). The file can be larger: current releases preallocate 16 MiB.
pub fn used_size(head: &[u8]) -> Option<u64> {
    const MAGIC: u32 = 0xED0C_DAED;
    let u32_at = |offset: usize| Some(u32::from_le_bytes(*head.get(offset..)?.first_chunk()?));
    let pages = u64::from_le_bytes(*head.get(56..)?.first_chunk()?);
    (u32_at(16)? == MAGIC).then_some(pages.saturating_mul(u32_at(24)?.into()))
}

/// Returns true if the data directory only has what etcd creates when it starts without its data,
/// just before it exits. This is decided from files alone: any client can write to etcd's log.
pub(crate) fn is_empty(log: &Reply, snap: &Reply) -> bool {
    let size = |file: &ListedFile| used_size(&file.head).unwrap_or(file.size);
    let is_small =
        |file: &ListedFile| size(file) < EMPTY_DATABASE_BYTES && !file.name.ends_with(".snap");
    *log == Reply::Absent
        && !matches!(snap, Reply::Listing { files, .. } if !files.iter().all(is_small))
}

/// How plan steps describe a member's old data.
pub const PREVIOUS: &str = "its previous data";

/// Renames a member's data directory, and its WAL directory if that is separate.
pub fn set_aside(host: &Host, data_dir: &str, wal_dir: Option<String>, what: &str) -> Vec<Step> {
    let member = format!("{data_dir}/member");
    let log = wal_dir.filter(|log| !log.is_empty() && !log.starts_with(&format!("{member}/")));
    let aside = |path| Step::on(host, Op::SetAside { path, what: what.to_owned() });
    [member].into_iter().chain(log).map(aside).collect()
}

/// Warns that existing data will be set aside, since only the operator can know who owns it.
pub(crate) fn stale_data_warning(host: &Host, data_dir: &str) -> Diagnostic {
    let detail = format!(
        "{data_dir} on {host} contains the data of a member that this cluster does not list, and \
         no etcd responds there. The data will be renamed, and the new member will start empty."
    );
    let help =
        "If the data belongs to another cluster, correct the host's address before you apply.";
    Diagnostic::warning("Data of a previous member found", detail).help(help)
}

/// The error for creating a member in a directory that holds another member's data.
pub(crate) fn in_use(host: &Host, data_dir: &str) -> Refusal {
    let summary = "Existing etcd data is not in the state";
    let detail = format!("{data_dir} on {host} already contains the data of an etcd member.");
    let host = host.to_string();
    let path = data_dir.to_owned();
    let obstacle = Obstacle { in_use: Some(summary), ..Obstacle::at(host, path) };
    Refusal::of("data_dir", Diagnostic::error(summary, detail).because_of(obstacle))
}
