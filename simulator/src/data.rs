//! Simulates client writes, and tracks the files that processes need. A member's data is modeled as
//! just its latest revision.

use std::collections::BTreeSet;

use quorate_engine::world::{Query, Reply};
use quorate_transport::fake::{FakeFile, World};

use super::api_servers::FILES;
use super::{DEFAULT_VERSION, Header, Inner, Process, Simulation, Status, derive_id};

/// The file that holds the latest revision, relative to the data directory.
const REVISION: &str = "/member/revision";

/// Returns the latest revision in a data directory.
pub fn revision(world: &World, data_dir: &str) -> u64 {
    let text = world.text(&format!("{data_dir}{REVISION}"));
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Answers a query to the temporary etcd on the copy of a survivor's data. TLS and authentication
/// are not simulated.
pub(super) fn ask_temporary_etcd(world: &World, query: &Query) -> Option<Reply> {
    match query {
        Query::Unit { name } if name == "quorate-etcd.service" => {}
        Query::Api { request } if request.get("endpoint")?.as_str()?.contains(":23790") => {}
        _ => return None,
    }
    let mut dirs = world.files.keys().filter_map(|path| path.strip_suffix("/member/id"));
    let Some(dir) = dirs.find(|dir| dir.ends_with("/copy")) else { return Some(Reply::Absent) };
    let (cluster, _) = world.text(&format!("{dir}/member/id"))?.split_once(' ')?;
    // `--force-new-cluster` keeps the cluster ID. Restored data has only a token until it runs.
    let cluster = if cluster == "restored" { derive_id(cluster) } else { cluster.to_owned() };
    let header = Header::new(&cluster, "1", revision(world, dir));
    Some(Status::new(header, Some("1"), DEFAULT_VERSION).reply())
}

impl Simulation {
    /// Simulates a client write to each cluster that has quorum, unless it is hand-made.
    pub fn write(&self) {
        let inner = &mut *self.inner();
        // A restore bumps the revision.
        let serving = inner.processes.values().filter(|process| process.has_leader);
        let highest = serving.map(|process| process.revision).max();
        inner.writes = inner.writes.max(highest.unwrap_or_default()) + 1;
        for process in inner.processes.values_mut() {
            if process.has_leader && !inner.hand_made.contains(&process.cluster) {
                process.revision = inner.writes;
            }
        }
    }

    /// Returns the latest revision that clients can read, or `None` without quorum.
    pub fn served_revision(&self) -> Option<u64> {
        let inner = self.inner();
        let serving = inner.processes.values().filter(|p| p.has_leader && !inner.is_hand_made(p));
        serving.map(|process| process.revision).max()
    }

    /// Returns the files that a step deleted while a process was still using them.
    pub fn deleted_in_use(&self) -> BTreeSet<String> {
        self.inner().deleted_in_use.clone()
    }
}

impl Process {
    fn marker(&self) -> String {
        format!("{}/member/id", self.data_dir)
    }

    fn reads(&self) -> impl Iterator<Item = String> {
        let files = self.flags.iter().filter(|(name, _)| name.ends_with("-file"));
        files.map(|(_, path)| path.clone()).chain([self.marker()])
    }
}

impl Inner {
    /// Flushes the revisions of the members on a host to its disk.
    pub(super) fn sync(&self, host: &str, world: &mut World) {
        for process in self.processes.values().filter(|process| process.host == host) {
            if revision(world, &process.data_dir) < process.revision
                && let Some(marker) = world.files.get(&process.marker())
            {
                let content = process.revision.to_string().into_bytes();
                let file = FakeFile { content, ..marker.clone() };
                world.put(&format!("{}{REVISION}", process.data_dir), file);
            }
        }
    }

    /// Records which of the files that a step deleted are in use by a process on the host.
    pub(super) fn record_deleted_in_use(&mut self, host: &str, removed: &[String]) {
        let members = self.processes.values().filter(|process| process.host == host);
        let of_api_server = FILES.into_iter().filter(|_| self.api_servers.contains_key(host));
        let read = members.flat_map(Process::reads).chain(of_api_server.map(str::to_owned));
        let taken = read.filter(|path| removed.contains(path));
        self.deleted_in_use.extend(taken.map(|path| format!("{host}:{path}")));
    }
}
