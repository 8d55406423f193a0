//! Runs the work with hosts, and ends it if this computer fails.

use std::sync::{Arc, Mutex, PoisonError};

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::WorldError;
use quorate_transport::Hosts;

use super::context::Stop;

/// The async runtime of a command.
pub struct Runtime {
    tokio: tokio::runtime::Runtime,
    hosts: Arc<Hosts>,
    /// True once changes may be made.
    acting: Arc<Mutex<bool>>,
}

impl Runtime {
    pub(super) fn new(
        tokio: tokio::runtime::Runtime,
        hosts: Arc<Hosts>,
        acting: Arc<Mutex<bool>>,
    ) -> Runtime {
        Runtime { tokio, hosts, acting }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tokio.spawn(task);
    }

    /// Runs `work` to its end. After a [local failure](quorate_transport::local_failure), it is
    /// canceled instead, before it can take that failure for one of a host.
    pub fn block_on<T>(&self, work: impl Future<Output = Result<T, Stop>>) -> Result<T, Stop> {
        let local_failure = self.hosts.local_failure();
        let outcome = self.tokio.block_on(async {
            tokio::select! {
                biased;
                failure = local_failure.occurred() => Err(failure),
                outcome = work => local_failure.get().map_or(Ok(outcome), Err),
            }
        });
        outcome.unwrap_or_else(|failure| {
            self.hosts.abandon();
            crate::files::downloads::remove_own();
            Err(self.explain(&failure).into())
        })
    }

    /// Runs work that judges no host, such as closing connections, and so may follow any failure.
    pub fn clean_up(&self, work: impl Future<Output = ()>) {
        self.tokio.block_on(work);
    }

    /// Drops the runtime without waiting for its tasks.
    pub fn shutdown_background(self) {
        self.tokio.shutdown_background();
    }

    fn explain(&self, failure: &WorldError) -> Diagnostic {
        let condition = if *self.acting.lock().unwrap_or_else(PoisonError::into_inner) {
            "The command has stopped, and resumes its unfinished changes when you run it again."
        } else {
            "Nothing was changed."
        };
        let detail = format!("{} This says nothing about the hosts. {condition}", failure.detail);
        Diagnostic { detail, ..failure.diagnostic() }
    }
}
