//! A member's process and data, as plans, the checks, `restart` and `restore` all read them.

use quorate_engine::quorum::MemberIds;
use quorate_engine::world::{Host, Query, Reply};

use super::exchange::Ask;
use crate::etcd::spec::{data_dir, wal};
use crate::etcd_api::{Call, Credentials, Response};

/// Where a member runs.
#[derive(Clone, Debug)]
pub(crate) struct Location {
    pub host: Host,
    /// The client URLs that the member might have. A simulated host has none.
    pub endpoints: Vec<String>,
    pub credentials: Credentials,
    pub data_dir: String,
    /// The directory of the write-ahead log, if it is known.
    pub wal_dir: Option<String>,
}

impl Location {
    /// Sends a request to the member. A failed request is more informative than a closed port.
    pub fn call(&self, call: Call, ask: &mut Ask<'_>) -> Reply {
        let queries = self.endpoints.iter().map(|at| self.credentials.ask(&self.host, call, at));
        let rank = |reply: &Reply| (matches!(reply, Reply::Message(_)), *reply != Reply::Absent);
        queries.map(|of| ask(of.query)).max_by_key(rank).unwrap_or(Reply::Absent)
    }

    /// Reads the IDs in the write-ahead log, which identify the data of a stopped member.
    pub fn id_of_data(&self, ask: &mut Ask<'_>) -> Option<MemberIds> {
        let path = self.wal_dir.clone()?;
        let Reply::Listing { files, .. } = ask(Query::Listing { path }) else { return None };
        files.iter().find_map(|of| wal::member_id(&of.head))
    }

    /// Returns the data directory and the WAL directory.
    pub fn storage(&self) -> impl Iterator<Item = &String> {
        [&self.data_dir].into_iter().chain(&self.wal_dir)
    }
}

/// What a host reports about its member.
#[derive(Clone, Debug)]
pub(crate) struct MemberState {
    pub api: Response,
    /// True if no process has locked the database. Any local user can listen on the ports of a
    /// stopped member, but cannot lock its database.
    pub is_stopped: bool,
    /// False if the data directory is known to have no `member` directory.
    pub has_data: bool,
    /// The mount point of the data or the WAL, if nothing is mounted there.
    pub missing_mount: Option<String>,
}

impl MemberState {
    pub fn read(at: &Location, ask: &mut Ask<'_>) -> MemberState {
        let mount = |path: &String| match ask(Query::MissingMount { path: path.clone() }) {
            Reply::Value(mount) => mount.as_str().map(str::to_owned),
            _ => None,
        };
        let data = Query::Directory { path: format!("{}/member", at.data_dir) };
        MemberState {
            missing_mount: at.storage().map(mount).fold(None, Option::or),
            api: Response::of(|call| at.call(call, ask)),
            is_stopped: !at.endpoints.is_empty()
                && ask(data_dir::lock(&at.data_dir)) == Reply::Processes(Vec::new()),
            has_data: ask(data) != Reply::Absent,
        }
    }
}
