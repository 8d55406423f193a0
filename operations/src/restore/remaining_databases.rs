//! Looks at the database files on the hosts, before a recovery says that it has no data.
//!
//! A database on which etcd cannot start, as when it is older than its Raft snapshot, still has all
//! keys up to its own revision, and can be restored like a snapshot.

use std::cmp::Reverse;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Host, Query, Reply, WorldError};
use quorate_providers::etcd::spec::data_dir;
use quorate_providers::etcd::topology::exchange::ask_one;

use super::cluster::checked_revision;
use super::{KnownMember, Operator, Restoring};
use crate::backup::snapshot_file::Snapshot;

/// The revision of a database that was never written to.
const EMPTY: u64 = 1;

impl<O: Operator> Restoring<'_, O> {
    /// Returns the readable database with the highest revision on the hosts of these members.
    pub(super) async fn newest_database(&mut self, members: &[&KnownMember]) -> Option<Snapshot> {
        let mut databases = Vec::new();
        for member in members {
            let mut paths = vec![data_dir::database(&member.data_dir)];
            match self.other_databases(member).await {
                Ok(others) => paths.extend(others),
                Err(_) => self.diagnostics.push(not_searched(member)),
            }
            for path in paths {
                databases.extend(self.operator.inspect(&member.host, &path).await);
            }
        }
        databases.retain(|database| database.revision > EMPTY);
        databases.into_iter().min_by_key(|database| Reverse(database.revision))
    }

    /// Returns the databases that a member has received from a leader but not installed, and those
    /// that earlier changes have set aside.
    async fn other_databases(&self, member: &KnownMember) -> Result<Vec<String>, WorldError> {
        let KnownMember { host, data_dir, .. } = member;
        let mut paths = Vec::new();
        let snap_dir = format!("{data_dir}/member/snap");
        for name in self.names_in(host, &snap_dir).await? {
            if name.ends_with(".snap.db") {
                paths.push(format!("{snap_dir}/{name}"));
            }
        }
        for name in self.names_in(host, data_dir).await? {
            if name.starts_with("member-") {
                paths.push(format!("{data_dir}/{name}/snap/db"));
            }
        }
        Ok(paths)
    }

    async fn names_in(&self, host: &Host, directory: &str) -> Result<Vec<String>, WorldError> {
        match ask_one(&*self.run.world, host, Query::Names { path: directory.to_owned() }).await? {
            Reply::Names(names) => Ok(names),
            _ => Ok(Vec::new()),
        }
    }

    /// Says how to restore a `database` from [`Restoring::newest_database`], and what that loses.
    pub(super) fn advice_to_restore(&self, database: &Snapshot) -> Help {
        let Snapshot { name, revision, .. } = database;
        let mut loss = "That loses all writes after that revision".to_owned();
        let checked = checked_revision(self.state.state(), &self.run.inputs.registry);
        if checked > *revision {
            loss += &format!(", and the last apply has seen revision {checked}");
        }
        help!(
            "{name} has the keys up to revision {revision}. Unless `{}` shows a newer snapshot, \
             restore that file. {loss}.\n  {}",
            Quorate::SnapshotList,
            Quorate::Restore.with(name.clone())
        )
    }
}

fn not_searched(KnownMember { host, data_dir, .. }: &KnownMember) -> Diagnostic {
    let detail =
        format!("{data_dir} on {host} could not be listed, and may still have a database.");
    Diagnostic::warning("Host was not searched for data", detail)
}
