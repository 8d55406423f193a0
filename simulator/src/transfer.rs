//! Simulates members that must receive a snapshot before they serve clients.

use std::time::Duration;

use quorate_engine::world::{Reply, Usage};

use super::{Inner, Process, Simulation};

/// How the snapshot transfers to a host proceed. They run at 1 MB/s of tokio's time.
#[derive(Clone, Copy, Debug)]
pub enum Transfer {
    /// The transfer completes after this many seconds.
    Takes(u64),
    /// The transfer stops after this many seconds.
    StallsAfter(u64),
    /// The transfer starts again after each this many seconds.
    RepeatsAfter(u64),
}

impl Simulation {
    /// Makes the next process on `host` receive a snapshot, and with `is_lasting` all later ones.
    pub fn send_snapshot(&self, host: &str, transfer: Transfer, is_lasting: bool) {
        let mut inner = self.inner();
        let processes = inner.started;
        inner.transfers.insert(host.to_owned(), (transfer, 1000 + processes, is_lasting));
    }
}

impl Inner {
    /// Returns the file that a process is receiving, and its size.
    pub(super) fn incoming(&self, process: &Process) -> Option<(String, u64)> {
        let &(transfer, last, is_lasting) = self.transfers.get(&process.host)?;
        let is_affected = process.pid > last && (is_lasting || process.pid == last + 1);
        let age = is_affected.then(|| process.since.elapsed().as_secs())?;
        let (attempt, seconds) = match transfer {
            Transfer::Takes(total) => (age < total).then_some((0, age))?,
            Transfer::StallsAfter(limit) => (0, age.min(limit)),
            Transfer::RepeatsAfter(period) => (age / period, age % period),
        };
        Some((format!("tmp{}{attempt}", process.pid), seconds * 1_000_000))
    }

    /// Returns the usage of a process. Like a real one, it uses CPU time even when it is idle.
    pub(super) fn usage(&self, process: &Process) -> Reply {
        let cpu = Duration::from_secs(process.since.elapsed().as_secs() / 4);
        let open = self.incoming(process);
        Reply::Usage(Usage { pid: process.pid.into(), cpu, open, ..Usage::default() })
    }
}
