//! The SSH control master, which multiplexes all traffic to a host.
//!
//! Quorate starts it directly, because the openssh crate would override host key checking. This way
//! the user's SSH configuration and OpenSSH's defaults apply.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use openssh::Session;
use quorate_engine::world::WorldError;
use tempfile::TempDir;
use tokio::process::Command;

use super::connect_error::{is_transient, refused};
use super::shared::{Shared, destination, setting, settings};
use crate::transport::child_process;
use crate::transport::connection::Connection;
use crate::transport::error::world;

/// The connect timeout per address in seconds, unless the user's SSH configuration sets one. A dead
/// host must not stall a plan.
const CONNECT_SECONDS: u64 = 5;
/// The additional time for the connection setup, including jump hosts and hardware keys.
const SETUP_TIMEOUT: Duration = Duration::from_secs(55);
/// The file in which ssh keeps its log.
const LOG: &str = "log";
/// Retry delays in milliseconds for when sshd throttles new connections (MaxStartups).
const PAUSES: [u64; 3] = [300, 900, 2000];

/// How an SSH connection is shared between commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// The connection closes when this command exits.
    Exclusive,
    /// Later commands can reuse the connection for a minute.
    Shared,
    /// An earlier command opened the connection, so its log is not available.
    Reused,
}

/// A running control master, with a directory for its log and local sockets.
pub struct Master {
    directory: TempDir,
    /// The session for starting remote commands.
    pub session: Session,
    socket: PathBuf,
    /// How the connection is shared.
    pub sharing: Sharing,
}

impl Master {
    /// Connects to the host. Fails once the `sockets` directory has been removed.
    pub async fn start(
        connection: &Connection,
        sockets: &Path,
        shared: Option<&Shared>,
    ) -> Result<Master, WorldError> {
        let mut pauses = PAUSES.iter();
        loop {
            let dir = new_dir(connection, "", sockets)?;
            let name = dir.path().file_name().unwrap_or_default().to_string_lossy();
            let (socket, sharing) = match shared {
                Some(shared) => (shared.new_socket(&name), Sharing::Shared),
                None => (dir.path().join("c"), Sharing::Exclusive),
            };
            let output = match connect(connection, dir.path(), &socket, sharing).await {
                Ok(None) => {
                    let session = Session::resume_mux(socket.clone().into_boxed_path(), None);
                    return Ok(Master { directory: dir, session, socket, sharing });
                }
                Ok(Some(output)) => output,
                Err(error) => return Err(spawn_error(connection, &error)),
            };
            match pauses.next().filter(|_| is_transient(&output)) {
                Some(pause) => tokio::time::sleep(Duration::from_millis(*pause)).await,
                None => return Err(refused(connection, &output)),
            }
        }
    }

    /// Reuses a live connection from an earlier command, if there is one.
    pub async fn find(connection: &Connection, sockets: &Path, shared: &Shared) -> Option<Master> {
        let dir = new_dir(connection, "", sockets).ok()?;
        let (session, socket) = shared.find(dir.path()).await?;
        Some(Master { directory: dir, session, socket, sharing: Sharing::Reused })
    }

    /// Returns a path for a local socket, in a directory that other users cannot access.
    pub fn socket(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns an `ssh` that runs a command over this connection, and never opens another. Unlike
    /// the openssh crate, `ssh` waits until all output has been delivered.
    pub fn command(&self, command: &str) -> std::process::Command {
        let mut ssh = child_process("ssh");
        ssh.arg("-S").arg(&self.socket);
        ssh.args(["-T", "-a", "-x", "-F", "none", "-o", "ProxyCommand=false", "x", command]);
        ssh
    }

    /// Stops the ssh process unless it is shared, and removes its files.
    pub fn end(&self) {
        if self.sharing == Sharing::Exclusive {
            self.terminate();
        }
        // The directory may already have been removed.
        let _ = std::fs::remove_dir_all(self.directory.path());
    }

    /// Stops the ssh process with `ssh -O exit`, which needs no async runtime.
    pub fn terminate(&self) {
        let mut exit = child_process("ssh");
        exit.arg("-S").arg(&self.socket).args(["-O", "exit", "-F", "none", "x"]);
        exit.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // The process may already have exited.
        let _ = exit.status();
    }

    /// Returns the log of the ssh process.
    pub fn log(&self) -> String {
        read_log(self.directory.path())
    }
}

impl Drop for Master {
    fn drop(&mut self) {
        self.end();
    }
}

fn read_log(dir: &Path) -> String {
    let bytes = std::fs::read(dir.join(LOG)).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Creates the directory for a host's sockets. A socket path is limited to 108 bytes.
pub fn socket_dir(connection: &Connection) -> Result<TempDir, WorldError> {
    let usual = std::env::temp_dir();
    let is_short = usual.as_os_str().len() < 50;
    new_dir(connection, "quorate", if is_short { &usual } else { Path::new("/tmp") })
}

fn new_dir(connection: &Connection, prefix: &str, at: &Path) -> Result<TempDir, WorldError> {
    let private = Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix(prefix).permissions(private).tempdir_in(at);
    dir.map_err(|error| spawn_error(connection, &error))
}

/// Starts the control master. Returns ssh's error output if the connection fails.
async fn connect(
    connection: &Connection,
    dir: &Path,
    socket: &Path,
    sharing: Sharing,
) -> io::Result<Option<String>> {
    let settings = settings(connection, dir).await.unwrap_or_default();
    let configured = setting(&settings, "connecttimeout").and_then(|text| text.parse().ok());
    let seconds = configured.unwrap_or(CONNECT_SECONDS);
    let mut ssh = command(connection, dir, socket, sharing, seconds);
    let limit = Duration::from_secs(seconds) + SETUP_TIMEOUT;
    let status = match tokio::time::timeout(limit, ssh.status()).await {
        Ok(status) => status?,
        Err(_) => return Ok(Some("connection setup timed out".to_owned())),
    };
    if status.success() {
        return Ok(None);
    }
    Ok(Some(read_log(dir)))
}

fn command(
    connection: &Connection,
    dir: &Path,
    socket: &Path,
    sharing: Sharing,
    connect_seconds: u64,
) -> Command {
    let mut ssh = Command::from(child_process("ssh"));
    ssh.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    ssh.arg("-E").arg(dir.join(LOG)).arg("-S").arg(socket).args(["-M", "-f", "-N"]);
    let connect_timeout = format!("ConnectTimeout={connect_seconds}");
    // If Quorate is killed, ssh exits after this idle time.
    let persist =
        if sharing == Sharing::Exclusive { "ControlPersist=300" } else { "ControlPersist=60" };
    let options = [
        "BatchMode=yes",
        &connect_timeout,
        "ServerAliveInterval=5",
        "ServerAliveCountMax=3",
        persist,
        // Override settings that the user may have for interactive sessions.
        "ClearAllForwardings=yes",
        "ForwardAgent=no",
        "ForwardX11=no",
        "RemoteCommand=none",
        "RequestTTY=no",
        "PermitLocalCommand=no",
        "LogLevel=INFO",
    ];
    for option in options {
        ssh.args(["-o", option]);
    }
    if let Some(file) = &connection.config_file {
        ssh.arg("-F").arg(file);
    }
    ssh.args(destination(connection));
    ssh
}

fn spawn_error(connection: &Connection, error: &io::Error) -> WorldError {
    let detail = format!("{}: cannot start ssh: {error}.", connection.name);
    let help = if error.kind() == io::ErrorKind::NotFound {
        "Install the OpenSSH client. Quorate runs it with your configuration, keys and agent."
    } else {
        ""
    };
    world("Cannot start ssh", detail, help)
}
