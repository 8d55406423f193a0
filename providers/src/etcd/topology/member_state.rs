//! A member's process and data, as plans, the checks, `restart` and `restore` all read them.

use quorate_engine::quorum::MemberIds;
use quorate_engine::world::{Host, Query, Reply};

use super::exchange::Ask;
use crate::etcd::spec::{data_dir, wal};
use crate::etcd_api::{Call, Credentials, Response};

/// Where a member runs.
#[derive(Clone, Debug)]
pub struct Location {
    /// The host that the member runs on.
    pub host: Host,
    /// The client URLs that the member might have. A directory host has none.
    pub endpoints: Vec<String>,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
    /// The data directory on the host.
    pub data_dir: String,
    /// The directory of the write-ahead log, if it is known.
    pub wal_dir: Option<String>,
}

impl Location {
    /// Sends a request to the member. A failed request is more informative than a closed port.
    pub fn call(&self, call: Call, ask: &mut Ask<'_>) -> Reply {
        let mut replies = Vec::new();
        for endpoint in &self.endpoints {
            replies.push(ask(self.credentials.ask(&self.host, call, endpoint).query));
        }
        let informativeness = |reply: &Reply| match reply {
            Reply::Message(_) => 2,
            Reply::Absent => 0,
            _ => 1,
        };
        replies.into_iter().max_by_key(informativeness).unwrap_or(Reply::Absent)
    }

    /// Reads the IDs in the write-ahead log, which identify the data of a stopped member.
    pub fn id_of_data(&self, ask: &mut Ask<'_>) -> Option<MemberIds> {
        let path = self.wal_dir.clone()?;
        let Reply::Listing { files, .. } = ask(Query::Listing { path }) else { return None };
        files.iter().find_map(|file| wal::member_id(&file.head))
    }

    /// Returns true if the data directory only has what etcd creates when it starts without its
    /// data.
    pub fn has_empty_data(&self, ask: &mut Ask<'_>) -> bool {
        let wal_dir = self.wal_dir.clone().unwrap_or_default();
        let [log, snap] = data_dir::ask_for_content(&self.data_dir, wal_dir).map(ask);
        data_dir::is_empty(&log, &snap)
    }

    /// Returns the data directory and the WAL directory.
    pub fn storage(&self) -> impl Iterator<Item = &String> {
        [&self.data_dir].into_iter().chain(&self.wal_dir)
    }
}

/// What a host reports about its member.
#[derive(Clone, Debug)]
pub struct MemberState {
    /// What the member answers on its client port.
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
    /// Queries the member's API, process and data.
    pub fn read(location: &Location, ask: &mut Ask<'_>) -> MemberState {
        let mut missing_mount = None;
        for path in location.storage() {
            let reply = ask(Query::MissingMount { path: path.clone() });
            if missing_mount.is_none()
                && let Reply::Value(mount) = reply
            {
                missing_mount = mount.as_str().map(str::to_owned);
            }
        }
        let api = Response::of(|call| location.call(call, ask));
        // A failed query proves nothing, so only a definite reply counts as stopped or as empty.
        let runs_etcd = !location.endpoints.is_empty();
        let is_stopped =
            runs_etcd && ask(data_dir::lock(&location.data_dir)) == Reply::Processes(Vec::new());
        let member_dir = Query::Directory { path: format!("{}/member", location.data_dir) };
        let has_data = ask(member_dir) != Reply::Absent;
        MemberState { api, is_stopped, has_data, missing_mount }
    }
}
