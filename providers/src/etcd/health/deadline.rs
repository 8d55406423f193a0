//! Short timeouts for `status`, so that one dead host does not delay the report on the others.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_engine::observe::join_all;
use quorate_engine::world::{Host, Look, Query, Reply, WorldError};
use tokio::sync::watch;

use crate::transport::error::world;
use crate::transport::services::is_service_query;

/// The timeout for a host's first response, and for every response from a member.
const LIMIT: Duration = Duration::from_secs(4);

/// Queries hosts with a deadline. A host whose first query failed is not queried again.
pub(super) struct WithDeadline<'l> {
    look: &'l dyn Look,
    /// The outcome of the first script on each host.
    contacted: Mutex<HashMap<Host, Result<(), WorldError>>>,
    /// True once any host has responded. No deadline runs before that, because a slow jump host or
    /// a hardware key delays all connections.
    has_response: watch::Sender<bool>,
}

impl<'l> WithDeadline<'l> {
    pub fn new(look: &'l dyn Look) -> Self {
        WithDeadline { look, contacted: Mutex::default(), has_response: watch::Sender::new(false) }
    }

    fn contacted(&self) -> MutexGuard<'_, HashMap<Host, Result<(), WorldError>>> {
        self.contacted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn expired(&self) {
        // Cannot fail: `self` holds the sender.
        let _ = self.has_response.subscribe().wait_for(|has_response| *has_response).await;
        tokio::time::sleep(LIMIT).await;
    }

    /// Runs the queries that need a script. Only the first script on a host has the deadline: a
    /// host that is known to be up may take its time to read a large log.
    async fn run_script(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        if queries.is_empty() {
            return Ok(Vec::new());
        }
        if self.contacted().contains_key(host) {
            return self.look.ask(host, queries).await;
        }
        let replies = tokio::select! {
            replies = self.look.ask(host, queries) => replies,
            () = self.expired() => {
                let detail = format!("{host}: no response within {} seconds.", LIMIT.as_secs());
                let help = "Check that the host is up and that sshd is listening.";
                Err(world("Host unreachable", detail, help))
            }
        };
        self.has_response.send_modify(|has_response| *has_response |= replies.is_ok());
        self.contacted().insert(host.clone(), replies.as_ref().map(drop).map_err(Clone::clone));
        replies
    }

    async fn call(&self, host: &Host, query: Query) -> Result<Reply, WorldError> {
        tokio::select! {
            replies = self.look.ask(host, vec![query]) => Ok(replies?.pop().unwrap_or(Reply::Absent)),
            () = self.expired() => Ok(Reply::Failed(format!("timed out after {} s", LIMIT.as_secs()))),
        }
    }
}

#[async_trait::async_trait]
impl Look for WithDeadline<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        self.contacted().get(host).cloned().transpose()?;
        let (calls, scripted): (Vec<_>, Vec<_>) =
            queries.iter().cloned().partition(is_service_query);
        let calls = join_all(calls.into_iter().map(|query| self.call(host, query)));
        let (called, printed) = tokio::join!(calls, self.run_script(host, scripted));
        let (mut called, mut printed) = (called.into_iter(), printed?.into_iter().map(Ok));
        let next = |query| if is_service_query(query) { called.next() } else { printed.next() };
        queries.iter().filter_map(next).collect()
    }
}
