//! Transports to hosts, which implement [`Look`] and [`Act`].

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

pub mod account;
mod batching;
mod binary_cache;
mod compression;
pub mod connection;
pub mod directory;
pub mod directory_owners;
pub mod error;
#[cfg(any(test, feature = "testing"))]
#[path = "../testing/fake.rs"]
pub mod fake;
mod frame;
pub mod grpc;
mod host_lock;
pub mod http;
mod known_files;
pub mod local;
pub mod local_failure;
pub mod login;
pub mod machine;
pub mod open_files;
pub mod path;
pub mod queue;
pub mod script;
pub mod services;
pub mod sh;
pub mod shell;
pub mod ssh;
pub mod tls_client;

use std::collections::HashMap;
use std::io::BufReader;
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_engine::state::Holder;
use quorate_engine::world::{
    Act, Host, Look, Op, Query, Reply, StepResults, Tracker, WorldError, join_all,
};

use self::batching::HostBatcher;
use self::binary_cache::BinaryCache;
use self::connection::{Connection, Transport, is_ssh_word};
use self::directory::Directory;
use self::frame::Frame;
use self::local::LocalShell;
use self::local_failure::LocalFailure;
use self::login::Login;
use self::machine::{LockHolder, Machine};
use self::queue::Queue;
use self::script::Scripts;
use self::services::{Caller, Clients, ServiceApi, is_service_query};
use self::ssh::SshShell;

/// The number of connections that are closed at once. Closing one runs `ssh`, which takes files.
const MAX_CONCURRENT_CLOSES: usize = 8;

/// The batcher of each host, or the error from opening its transport.
type Batchers = HashMap<Host, Result<Arc<HostBatcher>, WorldError>>;

/// The standard output of a script on a host, without that of the login.
pub type ScriptOutput = BufReader<Frame<ChildStdout>>;

/// Decides whether a connection may be opened.
pub type Permit = dyn Fn(&Connection) -> Result<(), WorldError> + Send + Sync;

/// Returns a command without Quorate's environment variables, which may hold keys and passwords.
pub fn child_process(executable: &str) -> std::process::Command {
    let mut command = std::process::Command::new(executable);
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"QUORATE_") {
            command.env_remove(name);
        }
    }
    command
}

/// All hosts of a run. Connections are opened when they are first needed, and kept.
#[derive(Default)]
pub struct Hosts {
    batchers: Mutex<Batchers>,
    clients: Arc<Clients>,
    ssh: Arc<ssh::Shared>,
    /// The hosts that this run has locked.
    locked: tokio::sync::Mutex<Vec<Host>>,
    binaries: Arc<BinaryCache>,
    compressor: Arc<compression::Compressor>,
    api: Option<Arc<dyn ServiceApi>>,
    login: Option<Arc<Login>>,
    permit: Option<Box<Permit>>,
    #[cfg(any(test, feature = "testing"))]
    fakes: fake::Fakes,
}

impl Hosts {
    /// Returns an empty set of connections. `api` handles calls to replicated services. The file
    /// `cache` keeps the versions of binaries on hosts between runs.
    pub fn new(cache: &Path, api: Arc<dyn ServiceApi>) -> Hosts {
        let binaries = Arc::new(BinaryCache::load(cache));
        Hosts { binaries, api: Some(api), ..Hosts::default() }
    }

    /// Uses a password for the services that deny access to the client certificate.
    pub fn with_login(self, login: Option<Login>) -> Hosts {
        Hosts { login: login.map(Arc::new), ..self }
    }

    /// Returns the login of [`Hosts::with_login`].
    pub fn login(&self) -> Option<&Login> {
        self.login.as_deref()
    }

    /// Opens only the connections that `permit` accepts.
    pub fn restricted(self, permit: Box<Permit>) -> Hosts {
        Hosts { permit: Some(permit), ..self }
    }

    /// Returns the record of failures on this computer, which the caller must watch.
    pub fn local_failure(&self) -> &LocalFailure {
        &self.ssh.failure
    }

    /// Runs a request, unless this computer has failed before it or during it.
    async fn unless_local_failure<T>(
        &self,
        request: impl Future<Output = Result<T, WorldError>>,
    ) -> Result<T, WorldError> {
        self.local_failure().withhold_result().await?;
        let result = request.await;
        self.local_failure().withhold_result().await?;
        result
    }

    /// Keeps other runs from changing these hosts until [`Hosts::close`].
    ///
    /// # Errors
    /// Fails if another run holds a lock. Hosts that are unreachable or cannot lock are skipped.
    async fn lock_all(&self, hosts: &[Host], holder: &LockHolder) -> Result<(), WorldError> {
        let mut locked = self.locked.lock().await;
        let new: Vec<&Host> = hosts.iter().filter(|host| !locked.contains(host)).collect();
        let batchers: Vec<_> = new.iter().flat_map(|host| self.batcher_for(host)).collect();
        // Lock the first host on its own, so that one of two competing runs gets all locks.
        let (first, others) = batchers.split_at(batchers.len().min(1));
        for hosts in [first, others] {
            let locks = join_all(hosts.iter().map(|host| host.machine.lock(holder))).await;
            locks.into_iter().collect::<Result<(), _>>()?;
        }
        locked.extend(new.into_iter().cloned());
        Ok(())
    }

    /// Closes all connections, and saves the binary cache.
    pub async fn close(&self) {
        let opened: Vec<_> = self.all_batchers().values().flatten().cloned().collect();
        for batchers in opened.chunks(MAX_CONCURRENT_CLOSES) {
            join_all(batchers.iter().map(|batcher| batcher.machine.close())).await;
        }
        self.binaries.save();
    }

    /// Closes all connections immediately, because the process is about to exit.
    pub fn abandon(&self) {
        self.all_batchers().values().flatten().for_each(|batcher| batcher.machine.abandon());
    }

    fn all_batchers(&self) -> MutexGuard<'_, Batchers> {
        self.batchers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn batcher_for(&self, host: &Host) -> Result<Arc<HostBatcher>, WorldError> {
        let open = || self.open(host).map(|machine| Arc::new(HostBatcher::new(machine)));
        self.all_batchers().entry(host.clone()).or_insert_with(open).clone()
    }

    /// Returns a handle for calling services from a host.
    ///
    /// # Errors
    /// Fails if the host's connection settings are invalid.
    pub fn connect(&self, host: &Host) -> Result<Caller, WorldError> {
        Ok(Caller {
            files: Default::default(),
            host: host.clone(),
            batcher: self.batcher_for(host)?,
            clients: self.clients.clone(),
            api: self.api.clone(),
            login: self.login.clone(),
        })
    }

    /// Starts a script on a host, and returns the local process that stands for it.
    ///
    /// # Errors
    /// Fails if the host is unreachable or only a directory.
    pub async fn spawn(
        &self,
        host: &Host,
        script: &str,
        [stdin, stderr]: [Stdio; 2],
    ) -> Result<(Child, ScriptOutput), WorldError> {
        let (script, marker) = frame::around(script);
        let command = async { self.batcher_for(host)?.machine.command(&script).await };
        let mut command = self.unless_local_failure(command).await?;
        let failed = |why: String| error::world("Cannot run a command", why, "");
        let child = command.stdin(stdin).stdout(Stdio::piped()).stderr(stderr).spawn();
        let mut child = child.map_err(|error| failed(format!("{host}: {error}.")))?;
        let output = child.stdout.take().ok_or_else(|| failed(format!("{host}: no output.")))?;
        Ok((child, BufReader::with_capacity(64 << 10, Frame::new(output, marker))))
    }

    /// Creates the transport for a host. SSH connects on first use.
    fn open(&self, host: &Host) -> Result<Arc<dyn Machine>, WorldError> {
        let connection = Connection::of(host).map_err(|e| {
            let detail = format!("{host}: cannot read the connection settings: {e}.");
            error::world("Invalid host", detail, "Set `host` to a whole `data.host` object.")
        })?;
        let mut words = connection.address.iter().chain(&connection.user);
        if let Some(word) = words.find(|word| !is_ssh_word(word)) {
            let detail = format!("{host}: `{word}` is not a valid SSH address or user.");
            let help = "If the value comes from the state, restore an earlier version of it.";
            return Err(error::world("Invalid host", detail, help));
        }
        self.permit.iter().try_for_each(|permit| permit(&connection))?;
        let Connection { name, root, transport, .. } = connection.clone();
        tracing::info!(host = %name, ?transport, "connecting");
        let scripts = Scripts {
            name,
            root: root.unwrap_or_default(),
            binaries: self.binaries.clone(),
            files: Default::default(),
            compressor: self.compressor.clone(),
        };
        Ok(match transport {
            Transport::Directory => Arc::new(Directory::open(&scripts.name, &scripts.root)?),
            Transport::Local => Arc::new(LocalShell { scripts, sudo: connection.sudo }),
            Transport::Ssh => {
                let scripts = Scripts { root: String::new(), ..scripts };
                Arc::new(SshShell::new(connection, scripts, self.ssh.clone())?)
            }
            Transport::Fake => return self.open_fake(host),
        })
    }

    #[cfg(not(any(test, feature = "testing")))]
    fn open_fake(&self, host: &Host) -> Result<Arc<dyn Machine>, WorldError> {
        let detail = format!("{host}: the `fake` transport is for tests only.");
        Err(error::world("Invalid host", detail, ""))
    }
}

impl Hosts {
    async fn run_queries(
        &self,
        host: &Host,
        queries: Vec<Query>,
    ) -> Result<Vec<Reply>, WorldError> {
        tracing::debug!(host = %host.name, queries = queries.len(), "running queries");
        let caller = self.connect(host)?;
        let _turn = caller.batcher.turn().await;
        let (over_ports, by_script): (Vec<_>, Vec<_>) =
            queries.iter().cloned().partition(is_service_query);
        let calls = join_all(over_ports.iter().map(|query| caller.answer(query)));
        let (called, printed) = tokio::join!(calls, caller.batcher.clone().ask(by_script));
        let mut called = called.into_iter();
        let mut printed = printed?.into_iter();
        let next = |query| if is_service_query(query) { called.next() } else { printed.next() };
        queries.iter().filter_map(next).collect()
    }

    async fn run_steps(&self, host: &Host, ops: Vec<Op>, tracker: Tracker) -> StepResults {
        tracing::debug!(host = %host.name, steps = ops.len(), "running steps");
        self.clients.forget(host, &ops);
        let caller = match self.connect(host) {
            Ok(caller) => caller,
            Err(error) => return StepResults { replies: vec![], failed: Some(error) },
        };
        let _turn = caller.batcher.turn().await;
        match &ops[..] {
            [Op::Call { request, .. }] if !caller.batcher.machine.is_simulated() => {
                match caller.change(request).await {
                    Ok(done) => StepResults { replies: vec![done], failed: None },
                    Err(error) => StepResults { replies: vec![], failed: Some(error) },
                }
            }
            _ => caller.batcher.act(ops, tracker).await,
        }
    }
}

#[async_trait::async_trait]
impl Look for Hosts {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        self.unless_local_failure(self.run_queries(host, queries)).await
    }

    async fn login_timeout(&self, host: &Host) -> Duration {
        let Ok(batcher) = self.batcher_for(host) else { return Duration::ZERO };
        batcher.machine.login_timeout().await
    }

    fn time_in_queue(&self, host: &Host) -> Duration {
        let Ok(batcher) = self.batcher_for(host) else { return Duration::ZERO };
        batcher.machine.queue().map(Queue::time_waited).unwrap_or_default()
    }
}

#[async_trait::async_trait]
impl Act for Hosts {
    async fn lock(&self, hosts: &[Host], holder: &Holder) -> Result<(), WorldError> {
        // The changes begin now, and may end with a kill. The run that resumes them should not
        // have to run every binary again.
        self.binaries.save();
        let Holder { id, who, operation, since, .. } = holder;
        let description = format!("{who} has been running \"quorate {operation}\" since {since}");
        let holder = LockHolder { id: id.clone(), description };
        self.unless_local_failure(self.lock_all(hosts, &holder)).await
    }

    async fn act(&self, host: &Host, ops: Vec<Op>) -> StepResults {
        self.act_tracked(host, ops, Tracker::default()).await
    }

    async fn act_tracked(&self, host: &Host, ops: Vec<Op>, tracker: Tracker) -> StepResults {
        let steps = async { Ok(self.run_steps(host, ops, tracker).await) };
        let not_run = |error| StepResults { replies: vec![], failed: Some(error) };
        self.unless_local_failure(steps).await.unwrap_or_else(not_run)
    }
}

#[cfg(test)]
mod tests;
