//! Batches concurrent calls to one host into few round trips over one connection.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use quorate_engine::world::{Op, Query, Reply, StepResults, Tracker, WorldError};
use tokio::sync::{Semaphore, oneshot};

use super::error;
use super::machine::{Answers, Machine};
use super::queue::Turn;

/// The maximum number of concurrent round trips to one host. sshd allows 10 sessions per
/// connection, and keeps counting a session for a while after it is closed.
const MAX_CONCURRENT_ROUND_TRIPS: usize = 4;

/// The calls queued for the next round trip, each with a sender for its result.
type Calls<I, O> = Vec<(I, oneshot::Sender<O>)>;

/// The connection to one host, and the queues of calls that share it.
pub struct HostBatcher {
    /// The connection.
    pub machine: Arc<dyn Machine>,
    asks: Mutex<Calls<Vec<Query>, Result<Answers, WorldError>>>,
    acts: Mutex<Calls<(Vec<Op>, Tracker), StepResults>>,
    at_once: Semaphore,
    /// The parent directories created for files. The lock is held while steps run.
    acting: tokio::sync::Mutex<BTreeSet<String>>,
}

impl HostBatcher {
    /// Creates a batcher with empty queues.
    pub fn new(machine: Arc<dyn Machine>) -> HostBatcher {
        HostBatcher {
            machine,
            asks: Mutex::default(),
            acts: Mutex::default(),
            at_once: Semaphore::new(MAX_CONCURRENT_ROUND_TRIPS),
            acting: tokio::sync::Mutex::default(),
        }
    }

    /// Waits until few enough other hosts are busy.
    pub async fn turn(&self) -> Turn {
        self.machine.queue()?.turn().await
    }

    /// Runs queries, in one round trip with those of other waiting callers.
    pub async fn ask(self: Arc<Self>, queries: Vec<Query>) -> Result<Answers, WorldError> {
        if queries.is_empty() {
            return Ok(vec![]);
        }
        let answer = enqueue(&self.asks, queries);
        // Use a separate task, so the batch continues for other callers if this one is canceled.
        tokio::spawn(async move {
            let Ok(_permit) = self.at_once.acquire().await else { return };
            let calls = take(&self.asks);
            if !calls.is_empty() {
                answer_all(&*self.machine, calls).await;
            }
        });
        answer.await.unwrap_or_else(|_| Err(unfinished()))
    }

    /// Runs the steps of one object, in one round trip with those of other waiting objects.
    pub async fn act(self: Arc<Self>, ops: Vec<Op>, tracker: Tracker) -> StepResults {
        let outcome = enqueue(&self.acts, (ops, tracker));
        tokio::spawn(async move {
            let mut made = self.acting.lock().await;
            let Ok(_permit) = self.at_once.acquire().await else { return };
            let calls = take(&self.acts);
            if !calls.is_empty() {
                let ((objects, trackers), callers): ((Vec<_>, Vec<_>), Vec<_>) =
                    calls.into_iter().unzip();
                let outcomes = self.machine.act(&objects, &trackers).await;
                for ((caller, mut outcome), ops) in callers.into_iter().zip(outcomes).zip(&objects)
                {
                    share_directories(&mut made, ops, &mut outcome.replies);
                    // Sending fails only if the caller was canceled.
                    let _ = caller.send(outcome);
                }
            }
        });
        let lost = |_| StepResults { replies: vec![], failed: Some(unfinished()) };
        outcome.await.unwrap_or_else(lost)
    }
}

/// Adds the parent directories created for earlier objects to the replies of later objects in those
/// directories. Each object then records them, so destroying the last object removes them. A
/// directory that is managed as an object of its own is not shared.
fn share_directories(made: &mut BTreeSet<String>, ops: &[Op], replies: &mut [Reply]) {
    let of_others = made.clone();
    for (op, reply) in ops.iter().zip(replies) {
        match op {
            Op::WriteFile { path, .. } | Op::MakeDir { path, .. } => {
                let mine: BTreeSet<String> = match reply {
                    Reply::Written { made: mine } => mine.drain(..).collect(),
                    _ => BTreeSet::new(),
                };
                made.extend(mine.iter().filter(|dir| *dir != path).cloned());
                let within = |dir: &&String| path.starts_with(&format!("{dir}/"));
                let shared: BTreeSet<_> =
                    of_others.iter().filter(within).cloned().chain(mine).collect();
                *reply = Reply::Written { made: shared.into_iter().collect() };
            }
            Op::RemoveDir { path } => {
                made.remove(path);
            }
            _ => {}
        }
    }
}

fn enqueue<I, O>(waiting: &Mutex<Calls<I, O>>, call: I) -> oneshot::Receiver<O> {
    let (sender, receiver) = oneshot::channel();
    waiting.lock().unwrap_or_else(PoisonError::into_inner).push((call, sender));
    receiver
}

fn take<I, O>(waiting: &Mutex<Calls<I, O>>) -> Calls<I, O> {
    std::mem::take(&mut waiting.lock().unwrap_or_else(PoisonError::into_inner))
}

fn unfinished() -> WorldError {
    error::world("Request aborted", "The request to the host was aborted.", "")
}

/// Runs the deduplicated queries of all callers in one round trip.
async fn answer_all(machine: &dyn Machine, calls: Calls<Vec<Query>, Result<Answers, WorldError>>) {
    let mut unique: Vec<Query> = Vec::new();
    for query in calls.iter().flat_map(|(queries, _)| queries) {
        if !unique.contains(query) {
            unique.push(query.clone());
        }
    }
    let answers = machine.ask(&unique).await;
    for (queries, caller) in calls {
        let mine = |answers: &Answers| -> Answers {
            let place = |query: &Query| unique.iter().position(|known| known == query);
            queries.iter().filter_map(place).map(|place| answers[place].clone()).collect()
        };
        let _ = caller.send(answers.as_ref().map(mine).map_err(Clone::clone));
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::world::{Content, Expect};

    use super::*;

    fn write(path: &str) -> Op {
        Op::WriteFile {
            path: path.into(),
            mode: 0o600,
            owner: "root".into(),
            group: "root".into(),
            content: Content::Unknown,
            expect: Expect::Anything,
        }
    }

    fn written(made: &[&str]) -> Reply {
        Reply::Written { made: made.iter().map(|path| path.to_string()).collect() }
    }

    #[test]
    fn directories_belong_to_all_objects_with_files_in_them() {
        let mut made = BTreeSet::new();
        let mut share = |op: Op, reply: Reply| {
            let mut replies = [reply];
            share_directories(&mut made, &[op], &mut replies);
            let [reply] = replies;
            reply
        };
        assert_eq!(share(write("/a/b/x"), written(&["/a", "/a/b"])), written(&["/a", "/a/b"]));
        assert_eq!(share(write("/a/b/y"), written(&[])), written(&["/a", "/a/b"]));
        assert_eq!(share(write("/a/z"), written(&[])), written(&["/a"]));
        assert_eq!(share(write("/ab/z"), written(&[])), written(&[]));
        share(Op::RemoveDir { path: "/a/b".into() }, Reply::Done);
        assert_eq!(share(write("/a/b/y"), written(&["/a/b"])), written(&["/a", "/a/b"]));
    }

    #[test]
    fn managed_directory_is_not_shared_with_its_files() {
        let mut made = BTreeSet::new();
        let make = Op::MakeDir {
            path: "/a/own".into(),
            mode: 0o700,
            owner: "root".into(),
            group: "root".into(),
        };
        let mut share = |op: &Op, reply: Reply| {
            let mut replies = [reply];
            share_directories(&mut made, std::slice::from_ref(op), &mut replies);
            replies
        };
        share(&make, written(&["/a", "/a/own"]));
        assert_eq!(share(&write("/a/own/x"), written(&[])), [written(&["/a"])]);
        // The parent directory was created implicitly, so it is shared with the later object.
        assert_eq!(share(&make, Reply::Done), [written(&["/a"])]);
        assert_eq!(share(&make, written(&["/a/own"])), [written(&["/a", "/a/own"])]);
    }
}
