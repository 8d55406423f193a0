//! The interface that every transport implements.

use std::io;
use std::time::Duration;

use quorate_engine::world::{Op, Query, Reply, StepResults, Tracker, WorldError};
use tokio::io::{AsyncRead, AsyncWrite};

use super::queue::Queue;

/// A byte stream to a port as seen from a host.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The replies in query order. Each query can fail independently.
pub type Answers = Vec<Result<Reply, WorldError>>;

/// Describes a run to the hosts that it locks.
#[derive(Clone, Debug)]
pub struct LockHolder {
    /// A random ID, by which a host recognizes the run after a reconnect.
    pub id: String,
    /// The user and the command, shown to other runs that want the lock.
    pub description: String,
}

/// A host that can be queried and changed.
///
/// [`Query::Http`] and [`Query::Api`] are answered by the caller, through [`Machine::dial`].
#[async_trait::async_trait]
pub trait Machine: Send + Sync {
    /// Runs queries in one round trip.
    async fn ask(&self, queries: &[Query]) -> Result<Answers, WorldError>;

    /// Runs the steps of several objects in one round trip. A failure stops only its own object.
    /// Each object has a tracker.
    async fn act(&self, objects: &[Vec<Op>], trackers: &[Tracker]) -> Vec<StepResults>;

    /// Connects to a port from the host. Fails with `ConnectionRefused` if nothing listens.
    async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>>;

    /// Returns a local command that runs `script` on the host with the command's standard streams.
    async fn command(&self, _script: &str) -> Result<std::process::Command, WorldError> {
        let detail = "The host is a local directory, so it runs no etcd and no commands.";
        Err(super::error::world("Cannot run a command", detail, ""))
    }

    /// Answers [`Query::Http`] and [`Query::Api`] directly, or returns `None` to use `dial`.
    fn canned(&self, query: &Query) -> Option<Result<Reply, WorldError>> {
        let _ = query;
        None
    }

    /// Takes the host lock, if supported, and holds it until the connection is closed.
    async fn lock(&self, holder: &LockHolder) -> Result<(), WorldError> {
        let _ = holder;
        Ok(())
    }

    /// Returns the host's place in the queue, if only so many of its kind can be busy at once.
    fn queue(&self) -> Option<&Queue> {
        None
    }

    /// Returns how long the user's settings and a jump host allow for a login.
    async fn login_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// True if the host is in memory, and runs [`Op::Call`] like any other step.
    fn is_simulated(&self) -> bool {
        false
    }

    /// Closes the connection.
    async fn close(&self) {}

    /// Closes the connection immediately, because the process is about to exit.
    fn abandon(&self) {}
}
