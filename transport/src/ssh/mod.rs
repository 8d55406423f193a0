//! The `ssh` transport, based on the OpenSSH client.

mod connect_error;
mod connector;
mod jump_host;
mod master;
mod readers;
mod relay;
mod settings;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openssh::{ForwardType, Session, Socket, Stdio};
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Op, Query, StepResults, Tracker, WorldError};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::sync::{Mutex, OnceCell, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use self::connect_error::Refusal;
use self::connector::Connector;
use self::master::Master;
use self::readers::Readers;
use super::connection::Connection;
use super::error::{self, chain};
use super::host_lock::Answer::{Locked, LockedBy, Unlocked};
use super::local::communicate;
use super::machine::{Answers, LockHolder, Machine, Stream};
use super::queue::Queue;
use super::script::{Answer, Request, Scripts, arguments, inline_arguments, reader_arguments};
use super::shell::Shell;
use super::{host_lock, sh};

pub(super) use self::connector::Shared;

/// Retry delays in milliseconds for opening a session. sshd briefly still counts closed sessions.
const PAUSES: [u64; 6] = [20, 50, 100, 200, 400, 800];
/// How long a command waits for a free session, and a relay for its login.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a script has to exit after its last output.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request waits for a host whose last connection attempt has timed out.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// A shell on a host, reached over SSH.
pub struct SshShell {
    scripts: Scripts,
    command: String,
    reader_command: String,
    link: Mutex<LinkState>,
    lock: Mutex<Option<Lock>>,
    /// Dropped last. It deletes the sockets, without which ssh could not be told to exit.
    connector: Arc<Connector>,
}

/// The host lock, which a task holds until `end` fires.
struct Lock {
    request: Request,
    end: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The state of the SSH connection.
#[derive(Default)]
struct LinkState {
    link: Option<Arc<Link>>,
    /// The time and error of the last failed connection attempt.
    refused: Option<(Instant, WorldError)>,
    /// True if the failure took seconds, so that further ones would add up.
    is_silent: bool,
    /// An attempt that continues although its caller has stopped waiting.
    attempt: JoinSet<Result<Master, WorldError>>,
}

/// An SSH connection, its readers and its forwarded ports.
struct Link {
    readers: Readers,
    master: Master,
    shared: Arc<Shared>,
    needs_relay: OnceCell<bool>,
    forwards: Mutex<HashMap<(String, u16), std::path::PathBuf>>,
}

impl SshShell {
    /// Creates a shell that connects on first use.
    pub(super) fn new(
        connection: Connection,
        scripts: Scripts,
        shared: Arc<Shared>,
    ) -> Result<SshShell, WorldError> {
        Ok(SshShell {
            command: format!("sh {}", sh::join(arguments(connection.sudo))),
            reader_command: format!("sh {}", sh::join(reader_arguments(connection.sudo))),
            connector: Arc::new(Connector::new(connection, shared)?),
            scripts,
            link: Mutex::default(),
            lock: Mutex::default(),
        })
    }

    /// Returns the connection. Opens a new one if there is none or the current one is `broken`.
    async fn link(&self, broken: Option<&Arc<Link>>) -> Result<Arc<Link>, WorldError> {
        let asked = Instant::now();
        let mut state = self.link.lock().await;
        if let Some(link) = &state.link
            && !broken.is_some_and(|broken| Arc::ptr_eq(broken, link))
        {
            return Ok(link.clone());
        }
        // Callers that waited for a failed attempt share its error.
        if let Some((when, error)) = &state.refused
            && *when > asked
        {
            return Err(error.clone());
        }
        let waited_before = self.connector.queue.time_waited();
        let master = self.connect(&mut state).await;
        let queued = self.connector.queue.time_waited().saturating_sub(waited_before);
        let is_slow = asked.elapsed().saturating_sub(queued) > 2 * RETRY_TIMEOUT;
        let shared = &self.connector.shared;
        let link = master.map(|master| {
            Arc::new(Link {
                readers: Readers::new(shared.files.idle_readers.clone()),
                master,
                shared: shared.clone(),
                needs_relay: OnceCell::new(),
                forwards: Mutex::default(),
            })
        });
        state.is_silent = link.is_err() && (state.is_silent || is_slow);
        state.refused = link.clone().err().map(|error| (Instant::now(), error));
        state.link = link.clone().ok();
        link
    }

    async fn connect(&self, state: &mut LinkState) -> Result<Master, WorldError> {
        if let Some(Ok(Ok(master))) = state.attempt.try_join_next() {
            return Ok(master);
        }
        let connector = self.connector.clone();
        let attempt = async move { connector.connect().await };
        if !state.is_silent {
            return attempt.await;
        }
        let Some((_, earlier)) = state.refused.clone() else { return attempt.await };
        if state.attempt.is_empty() {
            state.attempt.spawn(attempt);
        }
        let finished = tokio::time::timeout(scaled(RETRY_TIMEOUT), state.attempt.join_next()).await;
        finished.ok().flatten().and_then(Result::ok).unwrap_or(Err(earlier))
    }

    /// Takes the host lock. Returns `None` if the host cannot lock or is unreachable.
    async fn take_lock(&self, request: Request) -> Result<Option<Lock>, WorldError> {
        if self.link.lock().await.refused.is_some() {
            return Ok(None);
        }
        let Ok(mut link) = self.link(None).await else { return Ok(None) };
        if link.master.session.check().await.is_err() {
            let Ok(new) = self.link(Some(&link)).await else { return Ok(None) };
            link = new;
        }
        let (end, ended) = oneshot::channel();
        let (result_tx, result_rx) = oneshot::channel();
        let command = self.command.clone();
        let asked = request.clone();
        let task = tokio::spawn(async move {
            let Ok(mut shell) = spawn(&link, &command).await else { return };
            let stdin = shell.stdin().take();
            let stdout = shell.stdout().take();
            host_lock::keep(&asked, stdin, stdout, result_tx, ended).await;
            let _ = tokio::time::timeout(EXIT_TIMEOUT, shell.wait()).await;
        });
        match result_rx.await.unwrap_or(Unlocked) {
            Locked => Ok(Some(Lock { request, end, task })),
            LockedBy(other) => Err(error::in_use(&self.connector.connection.name, &other)),
            Unlocked => {
                tracing::warn!(host = %self.connector.connection.name, "cannot lock the host");
                Ok(None)
            }
        }
    }

    /// Reacquires the lock if it was lost because the connection closed or this process was
    /// suspended. All requests to the host wait for the outcome.
    async fn keep_lock(&self) -> Result<(), WorldError> {
        let mut held = self.lock.lock().await;
        let lost = held.as_ref().filter(|lock| lock.task.is_finished());
        if let Some(request) = lost.map(|lock| lock.request.clone())
            && let Some(lock) = self.take_lock(request).await?
        {
            *held = Some(lock);
        }
        Ok(())
    }

    /// Releases the lock. Returns true if it was held.
    async fn unlock(&self) -> bool {
        let mut held = self.lock.lock().await;
        let Some(Lock { end, task, .. }) = held.take() else { return false };
        drop(end);
        let _ = task.await;
        true
    }
}

type Child = openssh::Child<Arc<Session>>;

/// Starts a command. If the host allows no more sessions, waits for one to end, and then briefly.
async fn spawn(link: &Link, command: &str) -> Result<Child, openssh::Error> {
    let session = &link.master.session;
    let mut pauses = PAUSES.iter();
    let deadline = Instant::now() + scaled(SESSION_TIMEOUT);
    loop {
        let mut shell = session.clone().arc_raw_command(command);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let outcome = shell.spawn().await;
        drop(shell);
        if let Err(error) = &outcome {
            link.shared.failure.record_if_exhausted(error);
        }
        if outcome.as_ref().is_err_and(is_full) {
            link.readers.close().await;
        }
        // The master and the lock have the first two references.
        let is_busy = Arc::strong_count(session) > 2 && Instant::now() < deadline;
        match (outcome, if is_busy { PAUSES.get(1) } else { pauses.next() }) {
            (Err(error), Some(pause)) if is_full(&error) => {
                tokio::time::sleep(Duration::from_millis(*pause)).await;
            }
            (outcome, _) => return outcome,
        }
    }
}

/// True if the host allows no more sessions.
fn is_full(error: &openssh::Error) -> bool {
    chain(error).contains("open refused")
}

/// Runs a script in a started shell.
async fn run_script(session: &Session, mut child: Child, request: &Request) -> Answer {
    let stdin = child.stdin().take();
    let stdout = child.stdout().take();
    let mut answer = communicate(request, stdin, stdout, child.stderr().take()).await;
    if answer.broken.is_none() {
        // Status 127, signals and a lost connection look the same here, so check the connection.
        let exited = tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await;
        let lost = !matches!(exited, Ok(Ok(_))) && session.check().await.is_err();
        if lost {
            answer.broken = Some("the connection was closed".to_owned());
        }
    }
    answer
}

impl SshShell {
    /// Starts a command, after reconnecting if necessary.
    async fn start(&self, command: &str) -> Result<(Arc<Link>, Child), WorldError> {
        let mut link = self.link(None).await?;
        let mut started = spawn(&link, command).await;
        // The host rebooted, or this machine was suspended.
        if matches!(started, Err(openssh::Error::Disconnected)) {
            link = self.link(Some(&link)).await?;
            started = spawn(&link, command).await;
        }
        if started.as_ref().is_err_and(is_full) {
            // Free the lock's session, or a host that allows too few could never be repaired.
            if self.unlock().await {
                let host = &self.connector.connection.name;
                tracing::warn!(%host, "released the host lock: sshd allows too few sessions");
            }
            started = spawn(&link, command).await;
        }
        let child = started.map_err(|error| {
            if let Some(line) =
                link.master.log().lines().find(|line| line.contains("not responding"))
            {
                return Refusal::of_host(line).error(&self.connector.connection, None);
            }
            let detail = format!("{}: {}.", self.connector.connection.name, chain(&error));
            error::world("Connection failed", detail, "Try again.")
        })?;
        Ok((link, child))
    }
}

#[async_trait::async_trait]
impl Shell for SshShell {
    async fn run(&self, request: Request) -> Result<Answer, WorldError> {
        let (link, child) = self.start(&self.command).await?;
        // Reacquire a lost lock before sending the script, so that nothing changes unlocked.
        self.keep_lock().await?;
        Ok(run_script(&link.master.session, child, &request).await)
    }

    async fn read(&self, request: Request) -> Result<Answer, WorldError> {
        let first = if self.link(None).await?.readers.are_open() {
            self.read_in_reader(&request).await?
        } else {
            Some(self.read_in_session(&request).await?)
        };
        match first {
            Some(answer) if !answer.was_cut_short() => Ok(answer),
            // A shell that something on the host has killed does not make the host unreachable.
            _ => self.read_in_session(&request).await,
        }
    }
}

impl SshShell {
    /// Returns `None` if the reader has failed.
    async fn read_in_reader(&self, request: &Request) -> Result<Option<Answer>, WorldError> {
        let link = self.link(None).await?;
        let (link, reader) = match link.readers.take() {
            Some(reader) => (link, reader),
            None => self.start(&self.reader_command).await?,
        };
        self.keep_lock().await?;
        Ok(link.readers.run(reader, request).await)
    }

    async fn read_in_session(&self, request: &Request) -> Result<Answer, WorldError> {
        let (link, child) = self.start(&self.command).await?;
        self.keep_lock().await?;
        let answer = run_script(&link.master.session, child, request).await;
        if answer.is_complete() {
            link.readers.open();
        }
        Ok(answer)
    }
}

#[async_trait::async_trait]
impl Machine for SshShell {
    async fn ask(&self, queries: &[Query]) -> Result<Answers, WorldError> {
        // A batch continues if its callers are canceled, and so needs the turn itself.
        let _turn = self.connector.queue.turn().await;
        self.scripts.ask(self, queries).await
    }

    async fn act(&self, objects: &[Vec<Op>], trackers: &[Tracker]) -> Vec<StepResults> {
        self.scripts.act(self, objects, trackers).await
    }

    async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        let failed = |error: WorldError| io::Error::other(error.detail);
        let mut broken = None;
        loop {
            let link = self.link(broken.as_ref()).await.map_err(failed)?;
            self.keep_lock().await.map_err(failed)?;
            if *link.needs_relay.get_or_init(|| link.forbids_forwarding()).await {
                let (_, child) = self.start(&relay::command(host, port)).await.map_err(failed)?;
                let stream = tokio::time::timeout(scaled(SESSION_TIMEOUT), relay::stream(child));
                return Ok(Box::new(stream.await??));
            }
            match link.dial(host, port).await {
                Err(_) if broken.is_none() => broken = Some(link),
                stream => return Ok(Box::new(stream?)),
            }
        }
    }

    async fn command(&self, script: &str) -> Result<std::process::Command, WorldError> {
        let arguments = sh::join(inline_arguments(script, self.connector.connection.sudo));
        let link = self.link(None).await?;
        // That `ssh` does not wait for a free session.
        link.readers.end_idle().await;
        Ok(link.master.command(&format!("sh {arguments}")))
    }

    async fn lock(&self, holder: &LockHolder) -> Result<(), WorldError> {
        let may_keep = self.connector.shared.files.locks.try_acquire();
        let _turn = self.connector.queue.turn().await;
        let mut held = self.lock.lock().await;
        *held = self.take_lock(host_lock::request(holder)).await?;
        drop(held);
        match may_keep {
            Ok(permit) => permit.forget(),
            // A lock takes open files. This host is only checked, then. Another run is still
            // refused if it locks any of the hosts whose locks this run keeps.
            Err(_) => {
                self.unlock().await;
            }
        }
        Ok(())
    }

    fn queue(&self) -> Option<&Queue> {
        Some(&self.connector.queue)
    }

    async fn login_timeout(&self) -> Duration {
        self.connector.login_timeout().await
    }

    async fn close(&self) {
        self.unlock().await;
        // Do not wait for a connection attempt that no caller needs any longer.
        let link = self.link.try_lock().ok().map(|mut state| std::mem::take(&mut *state));
        // Stopping ssh blocks for a few milliseconds.
        let _ = tokio::task::spawn_blocking(move || drop(link)).await;
        self.connector.close();
    }

    fn abandon(&self) {
        if let Ok(state) = self.link.try_lock() {
            state.link.iter().for_each(|link| link.master.end());
            // Leak the guard, so that no new connection can be opened.
            std::mem::forget(state);
        }
        self.connector.close();
    }
}

impl Link {
    /// Tries a closed port that no `PermitOpen` list has. Only the log tells a refusal by sshd from
    /// one by the kernel.
    async fn forbids_forwarding(&self) -> bool {
        let closed = async { self.dial("0.0.0.0", 1).await?.read(&mut [0]).await };
        let is_known = tokio::time::timeout(scaled(EXIT_TIMEOUT), closed).await.is_ok();
        !is_known || self.master.log().contains("administratively prohibited")
    }

    /// Connects to a port through a local socket that ssh forwards.
    async fn dial(&self, host: &str, port: u16) -> io::Result<UnixStream> {
        let mut forwards = self.forwards.lock().await;
        let key = (host.to_owned(), port);
        let path = match forwards.get(&key) {
            Some(path) => path.clone(),
            None => {
                let path = self.master.socket(&format!("f{}", forwards.len()));
                let session = &self.master.session;
                let to = Socket::new(host.to_owned(), port);
                let request = session.request_port_forward(ForwardType::Local, &*path, to);
                request.await.map_err(|error| {
                    self.shared.failure.record_if_exhausted(&error);
                    io::Error::other(chain(&error))
                })?;
                forwards.insert(key, path.clone());
                path
            }
        };
        drop(forwards);
        let stream = UnixStream::connect(path).await;
        if let Err(error) = &stream {
            self.shared.failure.record_if_exhausted(error);
        }
        stream
    }
}
