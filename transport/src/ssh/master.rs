//! The SSH control master, which multiplexes all traffic to a host.
//!
//! Quorate starts it directly, because the openssh crate would override host key checking. This way
//! the user's SSH configuration and OpenSSH's defaults apply.
//!
//! Each command opens its own connections. The same settings and address can reach another machine
//! a moment later, as after a change of VPN, and only a new connection shows that. Keeping
//! connections for the next command saved only a third of a second per plan.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use openssh::Session;
use quorate_engine::world::WorldError;
use quorate_engine::world::timeout::scaled;
use tempfile::TempDir;
use tokio::process::Command;

use super::connect_error::{is_transient, refused};
use crate::child_process;
use crate::connection::Connection;
use crate::error::world;

/// The connect timeout per address and the keepalive interval, unless the user's SSH configuration
/// sets them. A dead host must not stall a plan.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional time for the connection setup, including jump hosts and hardware keys.
const SETUP_TIMEOUT: Duration = Duration::from_secs(55);
/// The file in which ssh keeps its log.
const LOG: &str = "log";
/// Retry delays in milliseconds for when sshd throttles new connections (MaxStartups).
const PAUSES: [u64; 3] = [300, 900, 2000];

/// A running control master, with a directory for its log and local sockets.
pub struct Master {
    directory: TempDir,
    /// The session for starting remote commands. Each running one holds a reference.
    pub session: Arc<Session>,
    socket: PathBuf,
}

impl Master {
    /// Connects to the host. Fails once the `sockets` directory has been removed.
    pub async fn start(connection: &Connection, sockets: &Path) -> Result<Master, WorldError> {
        let mut pauses = PAUSES.iter();
        loop {
            let dir = new_dir(connection, "", sockets)?;
            let socket = dir.path().join("c");
            let output = match connect(connection, dir.path(), &socket).await {
                Ok(None) => {
                    let session =
                        Session::resume_mux(socket.clone().into_boxed_path(), None).into();
                    return Ok(Master { directory: dir, session, socket });
                }
                Ok(Some(output)) => output,
                Err(error) => return Err(spawn_error(connection, &error)),
            };
            match pauses.next() {
                Some(pause) if is_transient(&output) => {
                    tokio::time::sleep(Duration::from_millis(*pause)).await
                }
                _ => return Err(refused(connection, &output)),
            }
        }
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

    /// Stops ssh with `ssh -O exit`, which needs no async runtime, and removes its files.
    pub fn end(&self) {
        let mut exit = child_process("ssh");
        exit.arg("-S").arg(&self.socket).args(["-O", "exit", "-F", "none", "x"]);
        exit.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // Both may already be gone.
        let _ = exit.status();
        let _ = std::fs::remove_dir_all(self.directory.path());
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
async fn connect(connection: &Connection, dir: &Path, socket: &Path) -> io::Result<Option<String>> {
    let configured = configured_timeouts(connection).await;
    let timeouts = configured.map(|timeout| timeout.unwrap_or(scaled(DEFAULT_TIMEOUT)));
    let mut ssh = command(connection, dir, socket, timeouts.map(|timeout| timeout.as_secs()));
    let limit = timeouts.into_iter().sum::<Duration>() + scaled(SETUP_TIMEOUT);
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
    [connect, interval, _]: [u64; 3],
) -> Command {
    let mut ssh = Command::from(child_process("ssh"));
    ssh.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    ssh.arg("-E").arg(dir.join(LOG)).arg("-S").arg(socket).args(["-M", "-f", "-N"]);
    let options = [
        "BatchMode=yes",
        &format!("ConnectTimeout={connect}"),
        &format!("ServerAliveInterval={interval}"),
        // If Quorate is killed, ssh exits after this idle time.
        "ControlPersist=300",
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
    ssh.args(destination(connection));
    ssh
}

/// Returns the user's `ConnectTimeout` and `ServerAliveInterval`, and how long that keepalive lets
/// a host be silent. Debian's ssh has another default interval in batch mode.
pub async fn configured_timeouts(connection: &Connection) -> [Option<Duration>; 3] {
    let mut ssh = Command::from(child_process("ssh"));
    ssh.stdin(Stdio::null()).kill_on_drop(true).args(["-G", "-o", "BatchMode=no"]);
    let output = ssh.args(destination(connection)).output().await.map(|output| output.stdout);
    let options = String::from_utf8(output.unwrap_or_default()).unwrap_or_default();
    let get = |key| options.lines().find_map(|line| line.strip_prefix(key))?.parse::<u32>().ok();
    let interval = get("serveraliveinterval ");
    let silence = match (interval, get("serveralivecountmax ")) {
        (Some(interval), Some(count)) => Some(interval.saturating_mul(count + 1)),
        _ => None,
    };
    let duration = |seconds: Option<u32>| match seconds {
        None | Some(0) => None,
        Some(seconds) => Some(Duration::from_secs(seconds.into())),
    };
    [duration(get("connecttimeout ")), duration(interval), duration(silence)]
}

/// Returns the arguments that name a host and its configuration file.
fn destination(connection: &Connection) -> Vec<String> {
    let Connection { config_file, port, user, address, .. } = connection.clone();
    let port = port.map(|port| port.to_string());
    let options = [("-F", config_file), ("-p", port), ("-l", user), ("--", address)].into_iter();
    options.filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect()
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
