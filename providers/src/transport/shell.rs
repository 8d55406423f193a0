//! Queries and changes a host through shell scripts, independent of the transport.

use quorate_engine::world::{Op, Query, StepResults, Tracker, WorldError};

use super::error;
use super::machine::Answers;
use super::script::{Answer, Request, Scripts, act, ask};

/// A transport that can run scripts.
#[async_trait::async_trait]
pub trait Shell: Send + Sync {
    /// Runs one script. Fails only if the script definitely did not start.
    async fn run(&self, request: Request) -> Result<Answer, WorldError>;
}

impl Scripts {
    /// Runs queries in one script.
    pub async fn ask(&self, shell: &impl Shell, queries: &[Query]) -> Result<Answers, WorldError> {
        let answer = shell.run(ask::request(self, queries)).await?;
        ask::parse(self, queries, &answer)
    }

    /// Runs the steps of several objects, in a single script unless it aborts.
    pub async fn act(
        &self,
        shell: &impl Shell,
        objects: &[Vec<Op>],
        trackers: &[Tracker],
    ) -> Vec<StepResults> {
        let refused = |ops: &Vec<Op>| {
            let error = ops.iter().find_map(|op| act::check(&self.name, op).err())?;
            Some(StepResults { replies: vec![], failed: Some(error) })
        };
        let mut outcomes: Vec<_> = objects.iter().map(refused).collect();
        // A script aborts if it loses its position in the stream of files. Objects that it had not
        // started are sent again. Every round yields at least one more outcome.
        while outcomes.iter().any(Option::is_none) {
            self.round(shell, objects, trackers, &mut outcomes).await;
        }
        outcomes.into_iter().flatten().collect()
    }

    /// Runs the steps of those objects that have no outcome yet.
    async fn round(
        &self,
        shell: &impl Shell,
        objects: &[Vec<Op>],
        trackers: &[Tracker],
        outcomes: &mut [Option<StepResults>],
    ) {
        let pending: Vec<_> = (0..objects.len()).filter(|i| outcomes[*i].is_none()).collect();
        let wanted: Vec<_> = pending.iter().map(|i| objects[*i].clone()).collect();
        let failed = |error| Some(StepResults { replies: vec![], failed: Some(error) });
        let trackers = pending.iter().map(|i| trackers[*i].clone()).collect();
        let answer = match shell.run(Request { trackers, ..act::request(self, &wanted) }).await {
            Ok(answer) => answer,
            Err(error) => return pending.iter().for_each(|i| outcomes[*i] = failed(error.clone())),
        };
        let parsed = act::parse(self, &wanted, &answer);
        let progress = parsed.iter().any(Option::is_some);
        // The other objects reported nothing, but a script may outlive a lost connection.
        let unreported = || match answer.broken {
            Some(_) => failed(error::lost(&self.name, None, &answer)),
            None if progress => None,
            None => failed(error::not_started(&self.name, &answer)),
        };
        for (index, outcome) in pending.into_iter().zip(parsed) {
            outcomes[index] = outcome.or_else(unreported);
        }
    }
}
