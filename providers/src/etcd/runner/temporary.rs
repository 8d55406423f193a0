//! Runs a temporary etcd next to a member, for a restore or a snapshot verification.
//!
//! It holds all data of the cluster, so it has no unauthenticated listener: TCP ports require a
//! certificate of a [throwaway CA](super::throwaway_ca), and Unix sockets are in a directory that
//! only its user can open.

use std::time::Duration;

use quorate_engine::world::timeout::scaled;

use super::Binaries;

/// The peer URL. etcd creates a socket of this name in its working directory.
pub const PEER_URL: &str = "unix://localhost:23800";

/// The transient systemd unit of a temporary etcd.
pub struct Etcd<'a> {
    /// The name of the systemd unit.
    pub unit: &'a str,
    /// The user that etcd runs as.
    pub user: &'a str,
    /// The time after which systemd stops the unit, even if Quorate was interrupted.
    pub lifetime: Duration,
}

impl Etcd<'_> {
    /// Returns the command that starts etcd with `flags`.
    pub fn command(&self, binaries: &Binaries, flags: &[String]) -> Vec<String> {
        let Etcd { unit, user, lifetime } = self;
        let start = [
            "systemd-run".to_owned(),
            "--quiet".to_owned(),
            "--collect".to_owned(),
            format!("--unit={unit}"),
            format!("--uid={user}"),
            format!("--property=RuntimeMaxSec={}", scaled(*lifetime).as_secs()),
            format!("--property=RuntimeDirectory={unit}"),
            "--property=RuntimeDirectoryMode=0700".to_owned(),
            format!("--property=WorkingDirectory=/run/{unit}"),
        ];
        start.into_iter().chain(arguments(&binaries.directory, flags)).collect()
    }
}

/// Returns the command line of the etcd in a directory, with `flags`.
pub fn arguments(directory: &str, flags: &[String]) -> Vec<String> {
    let start = [format!("{directory}/etcd"), format!("--listen-peer-urls={PEER_URL}")];
    [&start[..], flags].concat()
}
