//! Turns the output of a failed ssh connection into an error with a remediation.

use quorate_engine::world::WorldError;

use crate::connection::Connection;
use crate::error::{TIMED_OUT, last_lines, world};

const KEY: &str = "Check that the host accepts your key: `ssh` with the same address, user and \
                   configuration must log in without a prompt. Quorate never asks for a password; \
                   it uses your agent, and the keys and jump hosts in your ssh_config.";
const CHANGED: &str = "An attacker may be intercepting the connection, or the host was \
                       reinstalled. If you know that it was reinstalled, remove its old key:\n  \
                       ssh-keygen -R ADDRESS";
const UNKNOWN: &str = "Connect once manually, verify the fingerprint, and accept the key:\n  SSH";
const UNREACHABLE: &str =
    "Check that the address is correct, the host is up, and sshd is listening.";
const NAME: &str = "Check the address. A name must resolve through DNS, /etc/hosts or ssh_config.";
const BUSY: &str = "sshd closed the connection. It may be overloaded (MaxStartups) or deny this \
                    user or address, or the host may still be booting.";
const EXPIRED: &str = "Reactivate the account as root on the host's console: `chage -E -1 USER`.";
const CONFIG: &str = "Fix the configuration file that ssh reports above.";

/// Known ssh messages, each with a summary and a remediation. The first match wins.
const TEXTS: [(&str, &str, &str); 17] = [
    ("account has expired", "Account expired", EXPIRED),
    ("REMOTE HOST IDENTIFICATION HAS CHANGED", "Host key changed", CHANGED),
    ("revoked", "Host key changed", CHANGED),
    ("Host key verification failed", "Host key unknown", UNKNOWN),
    ("host key is known", "Host key unknown", UNKNOWN),
    ("Permission denied", "SSH authentication failed", KEY),
    ("Too many authentication failures", "SSH authentication failed", KEY),
    ("Could not resolve", "Host name unknown", NAME),
    ("Connection refused", "Host unreachable", UNREACHABLE),
    ("No route to host", "Host unreachable", UNREACHABLE),
    ("unreachable", "Host unreachable", UNREACHABLE),
    ("timed out", "Host unreachable", TIMED_OUT),
    ("not responding", "Host unreachable", TIMED_OUT),
    ("Connection closed by", "Host closed the connection", BUSY),
    ("Connection reset by", "Host closed the connection", BUSY),
    ("onfiguration option", "Invalid SSH configuration", CONFIG),
    ("Can't open user config", "Invalid SSH configuration", CONFIG),
];

/// Converts the output of a failed ssh connection into an error.
pub fn refused(connection: &Connection, output: &str) -> WorldError {
    let known = TEXTS.iter().find(|(text, _, _)| output.contains(text));
    let (summary, help) = known.map_or(("Connection failed", ""), |(_, s, h)| (*s, *h));
    let noise = ["@@@", "@  ", "Warning: Permanently added"];
    let is_relevant = |line: &&str| !noise.iter().any(|noise| line.starts_with(noise));
    let relevant: Vec<_> = output.lines().filter(is_relevant).collect();
    let Connection { name, .. } = connection;
    let detail = format!(
        "{name} ({}): ssh reported:\n{}",
        target(connection),
        last_lines(&relevant.join("\n"))
    );
    let address = connection.address.as_deref().unwrap_or_default();
    let help = help.replace("SSH", &command(connection)).replace("ADDRESS", address);
    world(summary, detail.trim_end(), &help)
}

/// Returns the command for connecting manually: `ssh -p 2222 root@10.0.0.6`.
fn command(connection: &Connection) -> String {
    let file =
        connection.config_file.as_ref().map(|file| format!("-F {file} ")).unwrap_or_default();
    let port = connection.port.map(|port| format!("-p {port} ")).unwrap_or_default();
    let user = connection.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
    format!("ssh {file}{port}{user}{}", connection.address.as_deref().unwrap_or_default())
}

/// True if a retry may succeed, because sshd is throttling new connections.
pub(crate) fn is_transient(output: &str) -> bool {
    output.contains("kex_exchange_identification")
        && !output.contains("timed out")
        && !output.contains("refused")
}

/// Formats the user, address and port for messages.
pub fn target(connection: &Connection) -> String {
    let user = connection.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
    let port = connection.port.map(|port| format!(" port {port}")).unwrap_or_default();
    format!("{user}{}{port}", connection.address.as_deref().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Transport;

    #[test]
    fn connection_failures_get_specific_summaries() {
        let connection = Connection {
            name: "infra0".into(),
            transport: Transport::Ssh,
            address: Some("10.0.0.6".into()),
            port: None,
            user: Some("root".into()),
            sudo: false,
            root: None,
            config_file: None,
        };
        let table = [
            ("ssh: connect to host 10.0.0.6 port 22: Connection refused", "Host unreachable"),
            ("ssh: connect to host 10.0.0.6 port 22: No route to host", "Host unreachable"),
            ("ssh: connect to host x port 22: Connection timed out", "Host unreachable"),
            ("ssh: Could not resolve hostname x: Name or service not known", "Host name unknown"),
            ("root@10.0.0.6: Permission denied (publickey).", "SSH authentication failed"),
            (
                "No ED25519 host key is known for x and you have requested strict checking.\n\
              Host key verification failed.",
                "Host key unknown",
            ),
            (
                "@@@@@@@\n@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\n\
              Host key verification failed.",
                "Host key changed",
            ),
            (
                "kex_exchange_identification: read: Connection reset by peer",
                "Host closed the connection",
            ),
            (
                "Your account has expired; please contact your system administrator.\n\
              Connection closed by 10.0.0.6 port 22",
                "Account expired",
            ),
            ("what?", "Connection failed"),
        ];
        for (output, summary) in table {
            let error = refused(&connection, output);
            assert_eq!(error.summary, summary, "{output}");
            assert!(error.detail.starts_with("infra0 (root@10.0.0.6): ssh reported:\n"));
            assert!(!error.detail.contains("@@@"));
        }
        assert!(is_transient("kex_exchange_identification: Connection closed by remote host"));
        assert!(!is_transient("kex_exchange_identification: Connection timed out"));
    }
}
