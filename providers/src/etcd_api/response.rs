//! What a member reports about itself, as probes, checks, waits and `adopt` all read it.

use quorate_engine::quorum::MemberView;
use quorate_engine::world::{FailureKind, Host, Op, Query, Reply, RequestFailure, Step};
use serde::Deserialize as _;

use super::requests::{self, Call, MemberList, NO_LEADER, Request, Status};

/// A member's responses. An error means "unknown", and is worded to follow the member's name.
#[derive(Clone, Debug)]
pub struct Response {
    /// The member's status, or why it is unknown.
    pub status: Result<Status, String>,
    /// The member's own copy of the member list.
    pub list: Result<MemberList, String>,
    /// The replies themselves, which tell a closed port from a rejection.
    pub status_reply: Reply,
    /// The reply to the request for the member list.
    pub list_reply: Reply,
    /// The reply to a linearizable read.
    pub read_reply: Reply,
}

impl Response {
    /// Makes the calls, and collects their replies.
    pub fn of(call: impl FnMut(Call) -> Reply) -> Response {
        let [status_reply, list_reply, read_reply] =
            [Call::Status, Call::LocalMembers, Call::Health].map(call);
        let status = requests::status(Some(&status_reply));
        let list = requests::members(Some(&list_reply));
        Response { status, list, status_reply, list_reply, read_reply }
    }

    /// Returns the member's status if it has a leader, and so knows the cluster's current state.
    pub fn following(&self) -> Option<&Status> {
        self.status.as_ref().ok().filter(|status| status.leader.is_some())
    }

    /// Checks that the member is healthy: it has a leader, and serves a linearizable read.
    pub fn health(&self) -> Result<(), String> {
        let status = self.status.as_ref()?;
        if status.leader.is_none() {
            return Err(NO_LEADER.to_owned());
        }
        requests::health(Some(&self.read_reply))
    }

    /// Returns true for a healthy voter. A learner keeps reporting its last leader without quorum.
    pub fn proves_quorum(&self) -> bool {
        self.health().is_ok() && !self.is_learner()
    }

    /// Returns true if the member is known to be a learner.
    pub fn is_learner(&self) -> bool {
        super::Rejection::of(&self.read_reply) == Some(super::Rejection::Learner)
    }

    /// Returns the member's view of the cluster. A learner returns no member list.
    pub fn view(&self) -> Result<MemberView, String> {
        Ok(super::view::view(self.status.clone()?, self.list.clone().ok(), self.health().is_ok()))
    }
}

/// The replies of one poll of a wait step, by what they are about.
#[derive(Default)]
pub(crate) struct Poll<'r> {
    /// The members, in the order of their status queries.
    pub members: Vec<Response>,
    /// Each failed connection to a peer port. A closed port is no failure.
    pub peer_failures: Vec<RequestFailure>,
    pub metrics: Vec<&'r Reply>,
    /// The member's unit, its processes, or the processes that lock its data.
    pub process: Option<&'r Reply>,
    pub missing_mount: Option<&'r str>,
    pub has_wal: bool,
    pub lacks_file: bool,
}

/// A request to etcd, the host that sent it, and its reply.
struct AnsweredCall<'h, 'r> {
    request: Request,
    host: &'h Host,
    reply: &'r Reply,
}

impl AnsweredCall<'_, '_> {
    /// Combines the replies that this call's member gave to this call's host.
    fn response_of_member(&self, calls: &[Self]) -> Response {
        Response::of(|wanted| {
            for other in calls {
                let is_same_route =
                    other.request.endpoint == self.request.endpoint && other.host == self.host;
                // A response has one member list, whether it is linearizable or not.
                let call = match other.request.call {
                    Call::Members => Call::LocalMembers,
                    call => call,
                };
                if is_same_route && call == wanted {
                    return other.reply.clone();
                }
            }
            Reply::Absent
        })
    }
}

impl<'r> Poll<'r> {
    pub fn of(step: &Step, replies: &'r [Reply]) -> Poll<'r> {
        let mut poll = Poll::default();
        let mut calls = Vec::new();
        let Op::Await { asks, .. } = &step.op else { return poll };
        for (ask, reply) in asks.iter().zip(replies) {
            match (&ask.query, reply) {
                (Query::Api { request }, _) => {
                    if let Ok(request) = Request::deserialize(request) {
                        calls.push(AnsweredCall { request, host: &ask.host, reply });
                    }
                }
                (Query::Http { .. }, _) => poll.metrics.push(reply),
                (Query::MissingMount { .. }, Reply::Value(mount)) => {
                    poll.missing_mount = mount.as_str()
                }
                (Query::Unmet(_), Reply::Value(why)) => {
                    let message = format!("{} {}", ask.host, why.as_str().unwrap_or_default());
                    poll.peer_failures.push(FailureKind::Other.with_message(message));
                }
                (Query::RaftLog { .. }, Reply::Done) => poll.has_wal = true,
                (Query::File { .. }, Reply::Absent) => poll.lacks_file = true,
                (_, Reply::Unit(_) | Reply::Processes(_)) => poll.process = Some(reply),
                _ => {}
            }
        }
        for answered in &calls {
            let AnsweredCall { request: Request { call, endpoint, .. }, host, reply } = answered;
            match (call, requests::success_body(reply)) {
                (Call::Status, _) => poll.members.push(answered.response_of_member(&calls)),
                (Call::Metrics, _) => poll.metrics.push(reply),
                (Call::PeerProbe, Err(why)) if **reply != Reply::Absent => {
                    let message = format!("{host} cannot connect to {endpoint}: {why}");
                    poll.peer_failures.push(requests::failure_kind(reply).with_message(message));
                }
                _ => {}
            }
        }
        poll
    }
}
