//! Simulates what a member needs from its host: a binary that runs, and files that its user may
//! read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate_transport::fake::World;

use super::{DEFAULT_VERSION, Inner, Simulation, UNITS};

/// The content of a binary that was built for another architecture.
pub const FOREIGN_BINARY: &str = "arm64 executable";

/// Returns the version of the binary at a path, or `None` if it is missing or cannot be executed.
pub(super) fn binary_version(path: &str, world: &World) -> Option<String> {
    let content = String::from_utf8_lossy(&world.files.get(path)?.content);
    let version = content.lines().next().and_then(|line| line.strip_prefix("etcd "));
    let version = version.unwrap_or(DEFAULT_VERSION);
    (content != FOREIGN_BINARY).then(|| version.to_owned())
}

/// Runs the `ExecStartPre=test -d "DIR" -a ...` lines in the drop-ins of a unit file. Returns true
/// if all succeed.
pub(super) fn passes_start_conditions(file: &str, world: &World) -> bool {
    let drop_in_dir = format!("{file}.d/");
    let drop_ins =
        world.files.keys().filter(|path| path.starts_with(&drop_in_dir) && path.ends_with(".conf"));
    let lines = drop_ins.filter_map(|path| world.text(path)).flat_map(str::lines);
    let tests = lines.filter_map(|line| line.strip_prefix("ExecStartPre=/usr/bin/test "));
    tests.flat_map(|test| test.split(" -a ")).all(|test| {
        test.strip_prefix("-d ")
            .is_some_and(|dir| world.directories.contains_key(dir.trim_matches('"')))
    })
}

/// Returns the user of the process that a manifest or unit starts.
pub(super) fn user_of(file: &str, world: &World) -> String {
    let unit = world.text(file).filter(|_| file.starts_with(UNITS)).unwrap_or_default();
    unit.lines().rev().find_map(|line| line.strip_prefix("User=")).unwrap_or("root").to_owned()
}

/// Returns false if a file exists and its mode denies the user read access. Each user is only in
/// the group of the same name.
pub(super) fn may_read(user: &str, path: &str, world: &World) -> bool {
    world.files.get(path).is_none_or(|file| {
        let as_group = file.group == user && file.mode & 0o040 != 0;
        user == "root" || file.owner == user || as_group || file.mode & 0o004 != 0
    })
}

/// Returns true if a user may read all files that the flags name, and write the data directory.
pub(super) fn may_start(
    user: &str,
    flags: &BTreeMap<String, String>,
    data_dir: &str,
    world: &World,
) -> bool {
    let mut files = flags.iter().filter(|(name, _)| name.ends_with("-file"));
    // etcd creates a missing data directory, if its user may write to the parent.
    let mut dirs = Path::new(data_dir).ancestors();
    let dir = dirs.find_map(|dir| world.directories.get(dir.to_str()?));
    let owns_dir = dir.is_none_or(|(_, owner, _)| owner == user);
    files.all(|(_, path)| may_read(user, path, world))
        && may_read(user, &format!("{data_dir}/member/id"), world)
        && (user == "root" || owns_dir)
}

impl Simulation {
    /// Returns the hosts whose member has a leader and can accept new connections.
    pub fn healthy(&self) -> BTreeSet<String> {
        let inner = self.inner();
        let healthy = inner.processes.values().filter(|p| p.has_leader && p.tls.has_keys());
        healthy.map(|process| process.host.clone()).collect()
    }

    /// Returns false if a data directory belongs to a cluster that never had quorum, so that no
    /// client has seen its revision.
    pub fn has_served(&self, world: &World, data_dir: &str) -> bool {
        let marker = world.text(&format!("{data_dir}/member/id")).unwrap_or_default();
        let cluster = marker.split(' ').next().unwrap_or_default();
        cluster != "restored" && self.inner().clusters.get(cluster).is_none_or(|of| of.had_leader)
    }

    /// Returns true if all running members have this version.
    pub fn runs_only(&self, version: &str) -> bool {
        self.inner().processes.values().all(|process| process.version == version)
    }

    /// Returns true if a cluster has a member with this ID in its member list.
    pub fn lists(&self, cluster: &str, id: &str) -> bool {
        let inner = self.inner();
        inner.clusters.get(cluster).is_some_and(|etcd| etcd.members.iter().any(|m| *m.id == *id))
    }

    /// Returns the hosts whose members could not read their keys at the same time, if there ever
    /// was more than one since the last call.
    pub fn take_locked_out_together(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.inner().locked_out_together)
    }
}

impl Inner {
    pub(super) fn record_lockouts(&mut self) {
        // Members that never had quorum have no service to interrupt.
        let has_formed = |id: &String| self.clusters.get(id).is_some_and(|etcd| etcd.had_leader);
        let formed = self.processes.values().filter(|process| has_formed(&process.cluster));
        let locked_out = formed.filter(|process| !process.tls.has_keys());
        let hosts: BTreeSet<String> = locked_out.map(|process| process.host.clone()).collect();
        if hosts.len() > 1 {
            self.locked_out_together = hosts;
        }
    }
}
