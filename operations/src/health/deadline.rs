//! Short timeouts for `status`, so that one dead host does not delay the report on the others.
//! Commands that change hosts wait longer.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_engine::world::timeout::{give_host, scaled};
use quorate_engine::world::{Host, Look, Query, Reply, WorldError, join_all};
use quorate_transport::error::{TIMED_OUT, world};
use quorate_transport::services::is_service_query;
use tokio::sync::watch;

/// The timeout for a host's first response, and for every response from a member.
const LIMIT: Duration = Duration::from_secs(4);
/// The further time for the first script of a host that has shown that it is up.
const LIMIT_IF_BUSY: Duration = Duration::from_secs(20);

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

    /// Returns the seconds that have passed. A login may take as long as the user's settings allow.
    async fn expired(&self, host: &Host) -> u64 {
        // Cannot fail: `self` holds the sender.
        let _ = self.has_response.subscribe().wait_for(|has_response| *has_response).await;
        let mut limit = scaled(LIMIT);
        give_host(self.look, host, limit).await;
        if !self.contacted().contains_key(host) {
            limit = limit.max(self.look.login_timeout(host).await);
            give_host(self.look, host, limit - scaled(LIMIT)).await;
        }
        limit.as_secs()
    }

    /// Like `expired`, but later if the host answers a trivial query. An overloaded machine is
    /// common in an incident, and must not pass for a dead one.
    async fn script_expired(&self, host: &Host) -> u64 {
        let sign_of_life = async {
            tokio::time::sleep(scaled(LIMIT) / 2).await;
            self.look.ask(host, vec![Query::Clock]).await
        };
        tokio::select! {
            seconds = self.expired(host) => seconds,
            Ok(_) = sign_of_life => {
                tokio::time::sleep(scaled(LIMIT_IF_BUSY)).await;
                scaled(LIMIT_IF_BUSY).as_secs()
            }
        }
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
            seconds = self.script_expired(host) => {
                let detail = format!("{host}: no response within {seconds} seconds.");
                Err(world("Host unreachable", detail, TIMED_OUT))
            }
        };
        self.has_response.send_modify(|has_response| *has_response |= replies.is_ok());
        self.contacted().insert(host.clone(), replies.as_ref().map(drop).map_err(Clone::clone));
        replies
    }

    async fn call(&self, host: &Host, query: Query) -> Result<Reply, WorldError> {
        tokio::select! {
            replies = self.look.ask(host, vec![query]) => Ok(replies?.pop().unwrap_or(Reply::Absent)),
            seconds = self.expired(host) => {
                Ok(Reply::failed(format!("timed out after {seconds} s")))
            }
        }
    }
}

#[async_trait::async_trait]
impl Look for WithDeadline<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        if let Some(Err(first_failure)) = self.contacted().get(host) {
            return Err(first_failure.clone());
        }
        let (calls, scripted): (Vec<_>, Vec<_>) =
            queries.iter().cloned().partition(is_service_query);
        let calls = join_all(calls.into_iter().map(|query| self.call(host, query)));
        let (call_replies, script_replies) = tokio::join!(calls, self.run_script(host, scripted));
        let mut call_replies = call_replies.into_iter();
        let mut script_replies = script_replies?.into_iter();
        // Merge the replies into the order of the queries.
        let mut replies = Vec::new();
        for query in &queries {
            if is_service_query(query) {
                replies.extend(call_replies.next().transpose()?);
            } else {
                replies.extend(script_replies.next());
            }
        }
        Ok(replies)
    }
}
