//! An etcd client that sends queries and membership changes through a host.

use std::time::{Duration, Instant};

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Reply, WorldError, join_all};
use quorate_transport::error;
use quorate_transport::grpc::Responses;
use quorate_transport::services::{Caller, Files, LIMIT, ServiceApi};
use serde::Deserialize;
use serde_json::Value as Json;

use super::membership::{Change, ChangeRequest, Next};
use super::requests::{self, Call, Credentials, MemberList, Request, Status};
use super::{Denial, Rejection, Rpc};

/// The polling interval while a change is incomplete.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of concurrent calls of a repeated request. They share round trips and disk writes.
/// etcd rejects requests once 5,000 entries wait to be applied.
const CONCURRENCY: usize = 1000;

fn plan_again_help() -> Help {
    help!("Run `{}` again to read the current member list.", Quorate::Plan.scope(Scope::SameRun))
}

/// A client for the gRPC API that every member serves on its client port.
///
/// etcd's JSON gateway is not used, because it can be disabled and cannot authenticate by
/// certificate. Neither are `etcd-client` and tonic's transport: their connection pools and retries
/// would hide a member that rejects new connections.
#[derive(Debug)]
pub struct EtcdClient;

#[async_trait::async_trait]
impl ServiceApi for EtcdClient {
    async fn ask(&self, caller: &Caller, request: &Json) -> Result<Reply, WorldError> {
        let Request { call, endpoint, credentials } = read(caller, request)?;
        Session { caller, credentials: &credentials }.ask(call, &endpoint).await
    }

    async fn change(&self, caller: &Caller, request: &Json) -> Result<Reply, WorldError> {
        let ChangeRequest { change, endpoints, credentials } = read(caller, request)?;
        let session = Session { caller, credentials: &credentials };
        match &change {
            Change::CompareData(task) => return session.compare(task, &endpoints).await,
            Change::CheckV2Store(task) => return session.check_v2_store(task).await,
            Change::DeleteKeys { prefix, endings, .. } => {
                let deleted =
                    session.delete_keys(&Vec::from_iter(endpoints), prefix, endings).await;
                let help = || help!("To resume, run: {}", Quorate::Restore);
                return deleted
                    .map(|()| Reply::Done)
                    .map_err(|why| refused(caller, &change, &why, help()));
            }
            _ => {}
        }
        let started = Instant::now();
        loop {
            let (reply, completes_change) = match session.next(&change, &endpoints).await? {
                Next::Done => return Ok(Reply::Done),
                Next::Refused(why) => {
                    return Err(refused(caller, &change, &why, plan_again_help()));
                }
                Next::NotYet(why) => (Reply::failed(why), false),
                // The next iteration checks the member list to see whether the change took effect.
                Next::Send { endpoint, rpc } => {
                    (session.call(&endpoint, &rpc, LIMIT).await?, false)
                }
                Next::Finish { endpoint, rpcs } => {
                    (session.call_each(&endpoint, &rpcs, change.request_timeout()).await?, true)
                }
                Next::Repeat { endpoint, rpc, times } => {
                    (session.repeat(&endpoint, &rpc, times).await?, true)
                }
            };
            if let Some(denial) = Denial::of(&reply) {
                return Err(refused(caller, &change, &denial.to_string(), Denial::help([&denial])));
            }
            let why = match requests::success_body(&reply) {
                Ok(_) if completes_change => return Ok(Reply::Done),
                Ok(_) => continue,
                Err(why) => why,
            };
            // The history is already compacted up to that revision, which was the goal.
            if Rejection::of(&reply) == Some(Rejection::Compacted) {
                return Ok(Reply::Done);
            }
            // etcd rejects changes for a while after a member starts, and a promotion until the
            // learner has caught up, so any other failure is retried.
            if started.elapsed() >= scaled(change.retry_timeout()) {
                return Err(refused(caller, &change, &why, plan_again_help()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn read<'j, T: Deserialize<'j>>(caller: &Caller, request: &'j Json) -> Result<T, WorldError> {
    T::deserialize(request).map_err(|error| caller.unknown(&format!("{error}")))
}

impl Credentials {
    /// Returns the paths in the order the transport expects: CA, certificate, key.
    pub fn files(&self) -> Files {
        [&self.ca_file, &self.cert_file, &self.key_file].map(String::clone)
    }
}

/// Sends requests to members from one host. No connection is kept, so each call also shows that
/// the current certificates work.
pub struct Session<'c> {
    /// The host from which requests are sent.
    pub caller: &'c Caller,
    /// The client's TLS files on the host.
    pub credentials: &'c Credentials,
}

impl Session<'_> {
    pub(super) async fn ask(&self, call: Call, endpoint: &str) -> Result<Reply, WorldError> {
        match call.rpc() {
            Ok(rpc) => self.call(endpoint, &rpc, call.timeout()).await,
            Err(path) => {
                self.caller.get(&format!("{endpoint}{path}"), &self.credentials.files()).await
            }
        }
    }

    async fn call(&self, endpoint: &str, rpc: &Rpc, limit: Duration) -> Result<Reply, WorldError> {
        match self.open(endpoint, rpc, limit).await? {
            Ok((_connection, reply)) => Ok(reply),
            Err(failure) => Ok(failure),
        }
    }

    /// Sends requests in order. Returns the first failure, if any.
    async fn call_each(
        &self,
        endpoint: &str,
        rpcs: &[Rpc],
        limit: Duration,
    ) -> Result<Reply, WorldError> {
        for rpc in rpcs {
            match self.call(endpoint, rpc, limit).await? {
                Reply::Message(_) => {}
                failure => return Ok(failure),
            }
        }
        Ok(Reply::Message([].into()))
    }

    /// Sends a request at least `times` times. Returns the first failure, if any.
    async fn repeat(&self, endpoint: &str, rpc: &Rpc, times: usize) -> Result<Reply, WorldError> {
        let connection = match self.open(endpoint, rpc, LIMIT).await? {
            Ok((connection, Reply::Message(_))) => connection,
            Ok((_, failure)) | Err(failure) => return Ok(failure),
        };
        let send_share = async || {
            for _ in 0..times.div_ceil(CONCURRENCY) {
                match connection.call(rpc, LIMIT).await {
                    Reply::Message(_) => {}
                    failure => return Some(failure),
                }
            }
            None
        };
        let failures = join_all((0..CONCURRENCY).map(|_| send_share())).await;
        Ok(failures.into_iter().flatten().next().unwrap_or(Reply::Message([].into())))
    }

    /// Requests a snapshot. `limit` is the maximum wait for each chunk.
    ///
    /// # Errors
    /// Fails if the host is unreachable. The inner error comes from the member.
    pub async fn snapshot(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<Result<Responses, Reply>, WorldError> {
        // A stream reports a denial only with its first message, so authenticate beforehand.
        Ok(match self.open(endpoint, &Rpc::PERMISSIONS, LIMIT).await? {
            Ok((connection, _)) => connection.stream(&Rpc::Snapshot, limit).await,
            Err(failure) => Err(failure),
        })
    }

    /// Reads the member list and leader from the first reachable member and picks the next action.
    async fn next<'e>(
        &self,
        change: &Change,
        endpoints: impl IntoIterator<Item = &'e String>,
    ) -> Result<Next, WorldError> {
        let mut why = "no member is reachable".to_owned();
        for endpoint in endpoints {
            let (members, status) = tokio::try_join!(
                self.ask(Call::Members, endpoint),
                self.ask(Call::Status, endpoint)
            )?;
            match (requests::members(Some(&members)), requests::status(Some(&status))) {
                (Ok(list), Ok(status)) => {
                    let needs_all = change.needs_all_statuses(&list.members, &status);
                    let mut statuses = vec![status];
                    if needs_all {
                        statuses.extend(self.other_statuses(&list).await?);
                    }
                    return Ok(change.next(&list.members, &statuses));
                }
                (Err(reason), _) | (_, Err(reason)) => why = format!("{endpoint} {reason}"),
            }
        }
        Ok(Next::NotYet(why))
    }

    /// Returns the statuses of the members that respond, except the one that returned `list`.
    async fn other_statuses(&self, list: &MemberList) -> Result<Vec<Status>, WorldError> {
        let mut calls = Vec::new();
        for member in &list.members {
            // A member that has never started has no client URL to query.
            let has_started = !member.client_urls.is_empty();
            if has_started && member.id != list.header.member_id {
                calls.push(self.ask(Call::Status, member.client_url()));
            }
        }
        let mut statuses = Vec::new();
        for reply in join_all(calls).await {
            if let Ok(status) = requests::status(Some(&reply?)) {
                statuses.push(status);
            }
        }
        Ok(statuses)
    }
}

fn refused(caller: &Caller, change: &Change, why: &str, help: impl Into<Help>) -> WorldError {
    let detail = format!("Cannot {change} (request sent from {}): {why}.", caller.host);
    error::world(
        "etcd cluster change failed",
        detail,
        help!("No later steps were started. ") + help,
    )
}
