//! Sends each member's probe in the round trip in which the checks read that member.
//!
//! Most queries of a probe are among those of the checks, so both judge the same replies, and a
//! member that hangs costs one timeout. Running both concurrently would not do: the checks wait for
//! an election and read again, and a probe from before that would find no quorum.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::Lookup;
use super::probes::ProbeReplies;
use crate::world::{Host, Look, Query, Reply, WorldError};

/// Access to hosts that adds a probe to every request which has a query in common with it.
pub(super) struct SharedRoundTrips<'a> {
    look: &'a dyn Look,
    probes: &'a [Lookup],
    replies: Mutex<ProbeReplies>,
}

impl<'a> SharedRoundTrips<'a> {
    pub fn new(look: &'a dyn Look, probes: &'a [Lookup]) -> SharedRoundTrips<'a> {
        SharedRoundTrips { look, probes, replies: Mutex::default() }
    }

    /// Returns the replies to each probe whose latest round trip has succeeded.
    pub fn into_replies(self) -> ProbeReplies {
        self.replies.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait::async_trait]
impl Look for SharedRoundTrips<'_> {
    async fn ask(&self, host: &Host, mut queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        let requested = queries.len();
        let probes: Vec<&Lookup> =
            self.probes.iter().filter(|probe| overlaps(probe, host, &queries)).collect();
        for ask in probes.iter().flat_map(|probe| &probe.asks) {
            if !queries.contains(&ask.query) {
                queries.push(ask.query.clone());
            }
        }
        let result = self.look.ask(host, queries.clone()).await;

        let mut latest = self.replies.lock().unwrap_or_else(PoisonError::into_inner);
        for probe in probes {
            match replies_to(probe, &queries, result.as_deref().unwrap_or_default()) {
                Some(replies) => latest.insert(probe.addr.clone(), replies),
                None => latest.remove(&probe.addr),
            };
        }
        let mut replies = result?;
        replies.truncate(requested);
        Ok(replies)
    }

    async fn login_timeout(&self, host: &Host) -> Duration {
        self.look.login_timeout(host).await
    }

    fn time_in_queue(&self, host: &Host) -> Duration {
        self.look.time_in_queue(host)
    }
}

fn overlaps(probe: &Lookup, host: &Host, queries: &[Query]) -> bool {
    let is_on_host = probe.asks.iter().all(|ask| ask.host == *host);
    is_on_host && probe.asks.iter().any(|ask| queries.contains(&ask.query))
}

/// Picks the replies to a probe from those to all `queries` of its round trip.
fn replies_to(probe: &Lookup, queries: &[Query], replies: &[Reply]) -> Option<Vec<Reply>> {
    // Replies are matched by position, so with a wrong count none can be trusted.
    if replies.len() != queries.len() {
        return None;
    }
    let mut picked = Vec::new();
    for ask in &probe.asks {
        let position = queries.iter().position(|query| *query == ask.query)?;
        picked.push(replies.get(position)?.clone());
    }
    Some(picked)
}
