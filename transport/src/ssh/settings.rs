//! Asks `ssh -G` what the user's SSH configuration says about a host.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use crate::child_process;
use crate::connection::Connection;

/// The settings that Quorate must know. A timeout is `None` unless the user has set it.
#[derive(Debug, Default, PartialEq)]
pub struct Settings {
    pub connect_timeout: Option<Duration>,
    pub keepalive_interval: Option<Duration>,
    /// How long that keepalive lets a host be silent.
    pub max_silence: Option<Duration>,
    pub proxy: Option<Proxy>,
}

/// How ssh reaches a host that it does not connect to directly.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Proxy {
    /// The value of `ProxyJump`.
    Jump(String),
    /// The value of `ProxyCommand`. It may contain a credential, so it is never shown.
    Command(String),
}

impl Settings {
    /// Reads the settings. An invalid configuration has none, and the login then reports it.
    pub async fn of(connection: &Connection) -> io::Result<Settings> {
        let mut ssh = Command::from(child_process("ssh"));
        // Debian's ssh has another default interval in batch mode.
        ssh.stdin(Stdio::null()).kill_on_drop(true).args(["-G", "-o", "BatchMode=no"]);
        let output = ssh.args(destination(connection)).output().await?;
        Ok(Settings::parse(&String::from_utf8_lossy(&output.stdout)))
    }

    fn parse(options: &str) -> Settings {
        let text = |key: &str| options.lines().find_map(|line| line.strip_prefix(key));
        let number = |key| text(key)?.parse::<u32>().ok();
        let seconds = |key| number(key).filter(|seconds| *seconds > 0).map(u64::from);
        let keepalive_interval = seconds("serveraliveinterval ").map(Duration::from_secs);
        let max_silence = match (keepalive_interval, number("serveralivecountmax ")) {
            (Some(interval), Some(count)) => Some(interval.saturating_mul(count.saturating_add(1))),
            _ => None,
        };
        let proxy = match (text("proxyjump "), text("proxycommand ")) {
            (Some(hosts), _) => Some(Proxy::Jump(hosts.to_owned())),
            (None, Some(command)) => Some(Proxy::Command(command.to_owned())),
            (None, None) => None,
        };
        let connect_timeout = seconds("connecttimeout ").map(Duration::from_secs);
        Settings { connect_timeout, keepalive_interval, max_silence, proxy }
    }
}

/// Returns the arguments that name a host and its configuration file.
pub fn destination(connection: &Connection) -> Vec<String> {
    let Connection { config_file, port, user, address, .. } = connection.clone();
    let port = port.map(|port| port.to_string());
    let options = [("-F", config_file), ("-p", port), ("-l", user), ("--", address)].into_iter();
    options.filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect()
}
