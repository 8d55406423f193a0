//! Decides when to log in to a host, and whether to try again.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use quorate_engine::world::WorldError;
use quorate_engine::world::timeout::scaled;
use tempfile::TempDir;
use tokio::sync::OnceCell;

use super::connect_error::Refusal;
use super::jump_host::JumpHost;
use super::master::{Master, Timeouts, socket_dir};
use super::settings::{Proxy, Settings};
use crate::connection::Connection;
use crate::error::world;
use crate::local_failure::LocalFailure;
use crate::open_files::{MINIMUM, OpenFiles};
use crate::queue::Queue;

/// The connect timeout per address and the keepalive interval, unless the user's SSH configuration
/// sets them. A dead host must not stall a plan.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional time for the connection setup, including hardware keys.
const SETUP_TIMEOUT: Duration = Duration::from_secs(55);
/// Retry delays in milliseconds for when sshd throttles new connections (MaxStartups).
const PAUSES: [u64; 3] = [300, 900, 2000];

const INSTALL_SSH: &str =
    "Install the OpenSSH client. Quorate runs it with your configuration, keys and agent.";
const CHECK_TMPDIR: &str = "Set TMPDIR to a directory that is writable and has free space.";

/// A proxy, and the SSH configuration file that gives its names their meaning.
type Route = (Proxy, Option<String>);

/// What all SSH connections of a run share.
#[derive(Default)]
pub(crate) struct Shared {
    pub failure: LocalFailure,
    pub files: OpenFiles,
    jump_hosts: Mutex<HashMap<Route, Arc<JumpHost>>>,
}

/// Opens the connections to one host.
pub struct Connector {
    pub connection: Connection,
    pub shared: Arc<Shared>,
    pub queue: Queue,
    /// The directory for sockets. Removing it prevents new connections.
    sockets: TempDir,
    settings: OnceCell<Settings>,
    has_logged_in: AtomicBool,
    is_closed: AtomicBool,
    /// The refusal that another login would only repeat. sshd and fail2ban lock out an address
    /// after a few of those.
    refusal: OnceLock<WorldError>,
}

impl Connector {
    /// Prepares the connections, but opens none.
    pub fn new(connection: Connection, shared: Arc<Shared>) -> Result<Connector, WorldError> {
        let limit = shared.files.limit;
        // Running out of files later could stop an apply while a member is down.
        if limit < MINIMUM {
            let detail = format!("The limit of open files is {limit}, and SSH needs {MINIMUM}.");
            let help = "Raise the hard limit of open files, which `ulimit -Hn` shows.";
            return Err(shared.failure.record(detail, help));
        }
        let sockets = socket_dir().map_err(|error| {
            shared.failure.record_io("create a temporary directory", &error, CHECK_TMPDIR)
        })?;
        Ok(Connector {
            queue: Queue::new(shared.files.busy_hosts.clone()),
            connection,
            shared,
            sockets,
            settings: OnceCell::new(),
            has_logged_in: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            refusal: OnceLock::new(),
        })
    }

    /// Logs in. Fails after [`Connector::close`].
    pub async fn connect(&self) -> Result<Master, WorldError> {
        if let Some(refusal) = self.refusal.get() {
            return Err(refusal.clone());
        }
        let settings = self.settings().await?;
        let refusal = match self.log_in(settings).await? {
            Ok(master) => {
                self.has_logged_in.store(true, Ordering::Relaxed);
                return Ok(master);
            }
            Err(refusal) => refusal,
        };
        let error = refusal.error(&self.connection, settings.proxy.as_ref());
        // A host that has accepted the key in this run may only be booting.
        let has_logged_in = self.has_logged_in.load(Ordering::Relaxed);
        if refusal.is_lasting && !refusal.is_of_jump_host && !has_logged_in {
            self.refusal.get_or_init(|| error.clone());
        }
        Err(error)
    }

    /// Returns how long the user's settings and the jump host allow for a login.
    pub async fn login_timeout(&self) -> Duration {
        let Ok(settings) = self.settings().await else { return Duration::ZERO };
        let through_jump_host = settings.proxy.as_ref().map(|_| self.timeouts(settings).connect);
        let allowed = [settings.connect_timeout, settings.max_silence, through_jump_host];
        allowed.into_iter().flatten().max().unwrap_or_default()
    }

    /// Makes all further logins fail, including one that is in progress.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        let _ = std::fs::remove_dir_all(self.sockets.path());
    }

    async fn log_in(&self, settings: &Settings) -> Result<Result<Master, Refusal>, WorldError> {
        let Some(jump_host) = self.jump_host(settings) else {
            return self.retry_while_throttled(settings).await;
        };
        let _admission = match self.queue.wait(jump_host.admit()).await {
            Ok(admission) => admission,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let began = Instant::now();
        let outcome = self.retry_while_throttled(settings).await?;
        match &outcome {
            Ok(_) => jump_host.succeeded(began.elapsed()),
            Err(refusal) => jump_host.failed(refusal),
        }
        Ok(outcome)
    }

    async fn retry_while_throttled(
        &self,
        settings: &Settings,
    ) -> Result<Result<Master, Refusal>, WorldError> {
        let mut pauses = PAUSES.iter();
        loop {
            let proxy = settings.proxy.as_ref();
            let timeouts = self.timeouts(settings);
            let started = Master::start(&self.connection, proxy, timeouts, self.sockets.path());
            match (started.await.map_err(|error| self.not_started(&error))?, pauses.next()) {
                (Err(refusal), Some(pause)) if refusal.is_throttling => {
                    tokio::time::sleep(Duration::from_millis(*pause)).await;
                }
                (outcome, _) => return Ok(outcome),
            }
        }
    }

    fn not_started(&self, error: &io::Error) -> WorldError {
        if self.is_closed.load(Ordering::SeqCst) {
            let detail = format!("{}: the connection was closed.", self.connection.name);
            return world("Connection failed", detail, "");
        }
        self.shared.failure.record_io("start ssh", error, CHECK_TMPDIR)
    }

    async fn settings(&self) -> Result<&Settings, WorldError> {
        let settings = self.settings.get_or_try_init(|| Settings::of(&self.connection)).await;
        settings.map_err(|error| self.shared.failure.record_io("start ssh", &error, INSTALL_SSH))
    }

    fn jump_host(&self, settings: &Settings) -> Option<Arc<JumpHost>> {
        let route = (settings.proxy.clone()?, self.connection.config_file.clone());
        let mut known = self.shared.jump_hosts.lock().unwrap_or_else(PoisonError::into_inner);
        Some(known.entry(route).or_default().clone())
    }

    fn timeouts(&self, settings: &Settings) -> Timeouts {
        let default = scaled(DEFAULT_TIMEOUT);
        let extra = self.jump_host(settings).map(|jump_host| jump_host.extra_time());
        let connect = settings.connect_timeout.unwrap_or(default + extra.unwrap_or_default());
        let keepalive = settings.keepalive_interval.unwrap_or(default);
        let silence = settings.max_silence.unwrap_or(default);
        let login = connect + keepalive + silence + scaled(SETUP_TIMEOUT);
        Timeouts { connect, keepalive, login }
    }
}
