//! SSH connections that persist across commands. Only the user can access their socket directory.

use std::collections::BTreeSet;
use std::fs::DirBuilder;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use openssh::{ForwardType, Session};
use quorate_engine::digest::sha256_hex;
use quorate_engine::observe::join_all;
use tokio::io::AsyncReadExt as _;
use tokio::net::{UnixStream, lookup_host};
use tokio::process::Command;

use crate::transport::child_process;
use crate::transport::connection::Connection;

/// The timeout for probing a connection from an earlier command.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// A sentinel `ControlPath`. If `ssh -G` reports another value, the user manages sharing.
const UNSET: &str = "/unset";

/// The location of the control sockets for one host and SSH configuration.
#[derive(Clone, Debug)]
pub struct Shared {
    directory: PathBuf,
    /// The hash of the host's SSH settings and addresses.
    settings_hash: String,
}

impl Shared {
    /// Returns the socket location. Returns `None` if the user has set a `ControlPath`, or if a
    /// jump host resolves the host name, because a changed address would then go unnoticed.
    pub async fn of(connection: &Connection, own: &Path) -> Option<Shared> {
        let settings = settings(connection, own).await?;
        let setting = |name| setting(&settings, name);
        if setting("controlpath") != Some(UNSET) {
            return None;
        }
        let (host, port) = (setting("hostname")?, setting("port")?.parse().ok()?);
        let is_direct =
            ["proxyjump", "proxycommand"].into_iter().all(|name| setting(name).is_none());
        let addresses: BTreeSet<IpAddr> = match host.parse() {
            Ok(address) => BTreeSet::from([address]),
            Err(_) if !is_direct => return None,
            Err(_) => lookup_host((host, port)).await.ok()?.map(|found| found.ip()).collect(),
        };
        let settings_hash = sha256_hex(format!("{addresses:?}\n{settings}").as_bytes());
        Some(Shared { directory: directory(own)?, settings_hash: settings_hash[..16].to_owned() })
    }

    /// Returns a new socket path. Each connection has its own, as two commands may start at once.
    pub fn new_socket(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{}.{name}", self.settings_hash))
    }

    /// Finds a live connection, and removes the sockets of dead ones.
    pub async fn find(&self, own: &Path) -> Option<(Session, PathBuf)> {
        let files = std::fs::read_dir(&self.directory).ok()?.flatten();
        let is_ours =
            |path: &PathBuf| path.file_stem().is_some_and(|stem| *stem == *self.settings_hash);
        let sockets: Vec<PathBuf> = files.map(|file| file.path()).filter(is_ours).collect();
        let found = join_all(sockets.into_iter().map(async |socket| {
            let session = Session::resume_mux(socket.clone().into_boxed_path(), None);
            let is_live = is_responsive(&session, &own.join(socket.file_name()?)).await;
            if !is_live {
                let _ = std::fs::remove_file(&socket);
            }
            is_live.then_some((session, socket))
        }));
        found.await.into_iter().flatten().next()
    }
}

/// Returns a value in [`settings`], whose names are in lowercase.
pub fn setting<'s>(settings: &'s str, name: &str) -> Option<&'s str> {
    settings.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

/// Returns the effective SSH configuration for the host (`ssh -G`). Writes a file in `own`.
pub async fn settings(connection: &Connection, own: &Path) -> Option<String> {
    let included = match &connection.config_file {
        Some(file) => format!("Include \"{}\"\n", std::path::absolute(file).ok()?.display()),
        None => "Include ~/.ssh/config\nInclude /etc/ssh/ssh_config\n".to_owned(),
    };
    // The first value of a setting wins, so this fallback reveals whether the user has set one.
    let file = own.join("settings");
    std::fs::write(&file, format!("{included}ControlPath {UNSET}\n")).ok()?;
    let mut ssh = Command::from(child_process("ssh"));
    ssh.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    let output = ssh.arg("-G").arg("-F").arg(file).args(destination(connection)).output().await;
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The arguments that name a host.
pub fn destination(connection: &Connection) -> Vec<String> {
    let port = connection.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]);
    let user = connection.user.iter().flat_map(|user| ["-l".to_owned(), user.clone()]);
    let address = connection.address.clone().unwrap_or_default();
    port.chain(user).chain(["--".to_owned(), address]).collect()
}

/// Returns the directory of shared sockets, if it is private to the owner of `own`.
fn directory(own: &Path) -> Option<PathBuf> {
    let user = own.metadata().ok()?.uid();
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    // A socket path is limited to 108 bytes.
    let runtime = runtime.filter(|dir| dir.is_dir() && dir.as_os_str().len() < 50);
    let sockets = match runtime {
        Some(dir) => dir.join("quorate"),
        None => PathBuf::from(format!("/tmp/quorate-{user}")),
    };
    let _ = DirBuilder::new().mode(0o700).create(&sockets);
    let metadata = sockets.symlink_metadata().ok()?;
    (metadata.is_dir() && metadata.uid() == user && metadata.mode() & 0o077 == 0).then_some(sockets)
}

/// True if the host responds. The probe dials a closed port, which is cheapest for the host.
async fn is_responsive(session: &Session, socket: &Path) -> bool {
    let closed = || openssh::Socket::new("127.0.0.1", 1);
    let probe = async {
        session.request_port_forward(ForwardType::Local, socket, closed()).await.ok()?;
        let _ = UnixStream::connect(socket).await.ok()?.read(&mut [0]).await;
        // The stream also closes if the connection is dead, so check the session.
        session.check().await.ok()
    };
    let answered = tokio::time::timeout(ANSWER_LIMIT, probe).await;
    let _ = session.close_port_forward(ForwardType::Local, socket, closed()).await;
    let _ = std::fs::remove_file(socket);
    matches!(answered, Ok(Some(_)))
}
