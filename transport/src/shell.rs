//! Queries and changes a host through shell scripts, independent of the transport.

use quorate_engine::world::{Op, Query, Reply, Requirement, StepResults, Tracker, WorldError};

use super::machine::Answers;
use super::script::start::{self, Inspection, PodSettings};
use super::script::{Answer, Request, Scripts, act, ask};
use super::{compression, error};

/// Bounds the round trips of an inspection. The longest chain of files that name each other is
/// shorter, and what remains unread counts as unknown.
const MAX_INSPECTION_ROUNDS: usize = 8;

/// A transport that can run scripts.
#[async_trait::async_trait]
pub trait Shell: Send + Sync {
    /// Runs one script. Fails only if the script definitely did not start.
    async fn run(&self, request: Request) -> Result<Answer, WorldError>;

    /// Like [`Shell::run`], for a script that has no input and changes nothing, and so may be
    /// repeated.
    async fn read(&self, request: Request) -> Result<Answer, WorldError> {
        self.run(request).await
    }
}

impl Scripts {
    /// Runs queries in one script. Only those about the start of a service need further ones.
    pub async fn ask(&self, shell: &impl Shell, queries: &[Query]) -> Result<Answers, WorldError> {
        let is_about_start = |query: &Query| {
            matches!(query, Query::Unmet(Requirement::Start(_) | Requirement::InEffect(_)))
        };
        let mut answers = if queries.iter().all(is_about_start) {
            vec![Ok(Reply::Absent); queries.len()]
        } else {
            let sent = self.files.conditional(queries);
            let answer = shell.read(ask::request(self, &sent.queries)).await?;
            let mut answers = ask::parse(self, &sent.queries, &answer)?;
            self.files.complete(sent, &mut answers);
            answers
        };
        let obstacles = self.inspect(shell, |host| start_obstacles(host, queries)).await?;
        for (answer, obstacle) in answers.iter_mut().zip(obstacles) {
            if let Some(obstacle) = obstacle {
                *answer = Ok(Reply::Value(obstacle.into()));
            }
        }
        Ok(answers)
    }

    /// Reads from the host what `judge` asks for, until it asks for nothing new.
    async fn inspect<T>(
        &self,
        shell: &impl Shell,
        judge: impl Fn(&Inspection) -> T,
    ) -> Result<T, WorldError> {
        let mut host = Inspection::default();
        for _ in 0..MAX_INSPECTION_ROUNDS {
            let verdict = judge(&host);
            let Some(request) = host.next_request() else { return Ok(verdict) };
            let answer = shell.read(request).await?;
            host.record(&ask::complete_output(&self.name, &answer)?);
        }
        Ok(judge(&host))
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

    /// Runs one script of steps. Fails only if none of them has started.
    async fn run_steps(
        &self,
        shell: &impl Shell,
        objects: &[Vec<Op>],
        trackers: Vec<Tracker>,
    ) -> Result<Answer, WorldError> {
        let ops: Vec<&Op> = objects.iter().flatten().collect();
        let large_files: Vec<_> = ops.iter().copied().filter_map(compression::candidate).collect();
        let judge = |host: &Inspection| {
            (PodSettings::of(host, &ops), !large_files.is_empty() && host.has_command("gzip"))
        };
        let (pods, can_unpack) = self.inspect(shell, judge).await?;
        let compressed =
            self.compressor.compress(if can_unpack { &large_files } else { &[] }).await;
        shell.run(Request { trackers, ..act::request(self, objects, &pods, &compressed) }).await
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
        let answer = match self.run_steps(shell, &wanted, trackers).await {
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

/// Returns an obstacle for each query about the last or next start of a service that has one.
fn start_obstacles(host: &Inspection, queries: &[Query]) -> Vec<Option<String>> {
    let mut effects = Vec::new();
    for query in queries {
        if let Query::Unmet(Requirement::InEffect(requirement)) = query {
            effects.push(requirement);
        }
    }
    let obstacle = |query: &Query| match query {
        Query::Unmet(Requirement::Start(requirement)) => start::obstacle(host, requirement),
        Query::Unmet(Requirement::InEffect(requirement)) => {
            start::not_in_effect(host, requirement, &effects)
        }
        _ => None,
    };
    queries.iter().map(obstacle).collect()
}
