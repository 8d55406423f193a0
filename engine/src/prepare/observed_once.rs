//! Observes each machine once in a plan.
//!
//! The refresh of a node, the checks of its cluster and the survey before a rollout all ask whether
//! it works. With separate answers, a plan could excuse a part that its own warning calls healthy.
//! An apply observes the machines again, under their locks.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::provider::machines::Machines;
use crate::world::{Host, Look, Query, Reply, WorldError};

/// Access to hosts that remembers each one's reply to [`Machines::observation`].
pub(super) struct ObservedOnce<'a> {
    look: &'a dyn Look,
    machines: Option<&'a dyn Machines>,
    replies: Mutex<BTreeMap<Host, Reply>>,
}

impl<'a> ObservedOnce<'a> {
    pub fn new(look: &'a dyn Look, machines: Option<&'a dyn Machines>) -> ObservedOnce<'a> {
        ObservedOnce { look, machines, replies: Mutex::default() }
    }

    /// Returns the position of the query that the observation answers, and that observation.
    fn observation_among(&self, queries: &[Query]) -> Option<(usize, Query)> {
        let machines = self.machines?;
        let mut numbered = queries.iter().enumerate();
        numbered.find_map(|(position, query)| Some((position, machines.observation(query)?)))
    }

    fn replies(&self) -> MutexGuard<'_, BTreeMap<Host, Reply>> {
        self.replies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait::async_trait]
impl Look for ObservedOnce<'_> {
    async fn ask(&self, host: &Host, mut queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        let Some((position, observation)) = self.observation_among(&queries) else {
            return self.look.ask(host, queries).await;
        };
        let known = self.replies().get(host).cloned();
        let Some(known) = known else {
            queries[position] = observation;
            let replies = self.look.ask(host, queries).await?;
            self.replies().extend(replies.get(position).map(|it| (host.clone(), it.clone())));
            return Ok(replies);
        };
        queries.remove(position);
        let mut replies =
            if queries.is_empty() { Vec::new() } else { self.look.ask(host, queries).await? };
        replies.insert(position.min(replies.len()), known);
        Ok(replies)
    }

    async fn login_timeout(&self, host: &Host) -> Duration {
        self.look.login_timeout(host).await
    }

    fn time_in_queue(&self, host: &Host) -> Duration {
        self.look.time_in_queue(host)
    }
}
