//! The SSH control master, which multiplexes all traffic to a host.
//!
//! Quorate starts it directly, because the openssh crate would override host key checking. This way
//! the user's SSH configuration and OpenSSH's defaults apply.
//!
//! Each command opens its own connections. The same settings and address can reach another machine
//! a moment later, as after a change of VPN, and only a new connection shows that. Keeping
//! connections for the next command saved only a third of a second per plan.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use openssh::Session;
use tempfile::TempDir;
use tokio::process::Command;

use super::connect_error::Refusal;
use super::settings::{Proxy, destination};
use crate::child_process;
use crate::connection::Connection;

/// The file in which ssh keeps its log.
const LOG: &str = "log";
/// The file for the standard error of a proxy, such as the ssh that logs in to a jump host.
const PROXY_LOG: &str = "proxy";

/// Runs its arguments, which ignore the signals that a terminal sends to all its processes.
const IGNORE_TERMINAL: &str = r#"trap '' HUP INT QUIT; exec "$@""#;

/// The time limits of a login.
#[derive(Clone, Copy)]
pub struct Timeouts {
    /// `ConnectTimeout`.
    pub connect: Duration,
    /// `ServerAliveInterval`.
    pub keepalive: Duration,
    /// The limit for the whole login.
    pub login: Duration,
}

/// A running control master, with a directory for its log and local sockets.
pub struct Master {
    directory: TempDir,
    /// The session for starting remote commands. Each running one holds a reference.
    pub session: Arc<Session>,
    socket: PathBuf,
}

impl Master {
    /// Makes one attempt to log in. The outer error is a failure on this computer.
    pub async fn start(
        connection: &Connection,
        proxy: Option<&Proxy>,
        timeouts: Timeouts,
        sockets: &Path,
    ) -> io::Result<Result<Master, Refusal>> {
        let directory = new_dir("", sockets)?;
        let dir = directory.path();
        let socket = dir.join("c");
        let mut ssh = if proxy.is_some() { ssh_with_proxy(dir)? } else { ssh_without_proxy() };
        add_arguments(&mut ssh, connection, dir, &socket, timeouts);
        let log = match tokio::time::timeout(timeouts.login, ssh.status()).await {
            Ok(Ok(status)) if status.success() => {
                let session = Session::resume_mux(socket.clone().into_boxed_path(), None).into();
                return Ok(Ok(Master { directory, session, socket }));
            }
            Ok(Ok(_)) => read(&dir.join(LOG)),
            Ok(Err(error)) => return Err(error),
            Err(_) => read(&dir.join(LOG)) + "connection setup timed out",
        };
        Ok(Err(match proxy {
            Some(proxy) => Refusal::behind(proxy, &log, &read(&dir.join(PROXY_LOG))),
            None => Refusal::of_host(&log),
        }))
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
        read(&self.directory.path().join(LOG))
    }
}

impl Drop for Master {
    fn drop(&mut self) {
        self.end();
    }
}

fn read(log: &Path) -> String {
    let bytes = std::fs::read(log).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Creates the directory for a host's sockets. A socket path is limited to 108 bytes.
pub fn socket_dir() -> io::Result<TempDir> {
    let usual = std::env::temp_dir();
    let is_short = usual.as_os_str().len() < 50;
    new_dir("quorate", if is_short { &usual } else { Path::new("/tmp") })
}

fn new_dir(prefix: &str, at: &Path) -> io::Result<TempDir> {
    let private = Permissions::from_mode(0o700);
    tempfile::Builder::new().prefix(prefix).permissions(private).tempdir_in(at)
}

fn ssh_without_proxy() -> Command {
    let mut ssh = Command::from(child_process("ssh"));
    // Since OpenSSH 9.5, only this level shows that sshd has closed a connection before the login.
    ssh.stderr(Stdio::null()).args(["-o", "LogLevel=VERBOSE"]);
    ssh
}

fn ssh_with_proxy(dir: &Path) -> io::Result<Command> {
    // The master leaves the terminal after the login, but its proxy stays there. Ctrl-C or closing
    // the terminal would kill the proxy, and so break the connection in the middle of a step.
    let mut ssh = Command::from(child_process("/bin/sh"));
    ssh.args(["-c", IGNORE_TERMINAL, "sh", "ssh"]);
    // With ControlPersist, ssh discards the errors of the proxy unless it has -v. Source:
    // `ssh_proxy_connect` in OpenSSH's sshconnect.c.
    ssh.stderr(File::create(dir.join(PROXY_LOG))?).arg("-v");
    Ok(ssh)
}

fn add_arguments(
    ssh: &mut Command,
    connection: &Connection,
    dir: &Path,
    socket: &Path,
    timeouts: Timeouts,
) {
    ssh.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
    ssh.arg("-E").arg(dir.join(LOG)).arg("-S").arg(socket).args(["-M", "-f", "-N"]);
    let options = [
        "BatchMode=yes",
        &format!("ConnectTimeout={}", timeouts.connect.as_secs()),
        &format!("ServerAliveInterval={}", timeouts.keepalive.as_secs()),
        // If Quorate is killed, ssh exits after this idle time.
        "ControlPersist=300",
        // Override settings that the user may have for interactive sessions.
        "ClearAllForwardings=yes",
        "ForwardAgent=no",
        "ForwardX11=no",
        "RemoteCommand=none",
        "RequestTTY=no",
        "PermitLocalCommand=no",
    ];
    for option in options {
        ssh.args(["-o", option]);
    }
    ssh.args(destination(connection));
}
