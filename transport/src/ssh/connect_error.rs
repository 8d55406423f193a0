//! Turns the output of a failed ssh connection into an error with a remediation.

use quorate_engine::world::WorldError;

use super::settings::Proxy;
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

const JUMP_KEY: &str = "Check that the jump host accepts your key. Quorate does not repeat a login \
                        that has failed, because sshd would then lock out your address.";
const JUMP_CHANGED: &str = "An attacker may be intercepting the connection, or the jump host was \
                            reinstalled. If you know that it was reinstalled, remove its old key \
                            with `ssh-keygen -R`.";
const JUMP_UNREACHABLE: &str = "Check the jump host's address in your ssh_config, and that its \
                                sshd is listening.";
const JUMP_SILENT: &str = "Check that the jump host is up. If its login is only slow, raise \
                           ConnectTimeout in your ssh_config, for the hosts behind it.";
const JUMP_BUSY: &str = "Its sshd may be overloaded (MaxStartups), or refuse your address for a \
                         while after failed logins (PerSourcePenalties). Try again in a minute.";
const JUMP_FORWARDING: &str = "Its sshd must allow TCP forwarding to the SSH ports of the hosts. \
                               See AllowTcpForwarding and PermitOpen in sshd_config.";

/// A message of ssh, a summary and a remediation.
type Known = (&'static str, &'static str, &'static str);

/// The refusals that last until the user has changed something. The first match wins.
const LASTING: [Known; 7] = [
    ("account has expired", "Account expired", EXPIRED),
    ("REMOTE HOST IDENTIFICATION HAS CHANGED", "Host key changed", CHANGED),
    ("revoked", "Host key changed", CHANGED),
    ("Host key verification failed", "Host key unknown", UNKNOWN),
    ("host key is known", "Host key unknown", UNKNOWN),
    ("Permission denied", "SSH authentication failed", KEY),
    ("Too many authentication failures", "SSH authentication failed", KEY),
];

/// The other known failures.
const PASSING: [Known; 11] = [
    ("Could not resolve", "Host name unknown", NAME),
    ("Connection refused", "Host unreachable", UNREACHABLE),
    ("No route to host", "Host unreachable", UNREACHABLE),
    ("unreachable", "Host unreachable", UNREACHABLE),
    ("timed out", "Host unreachable", TIMED_OUT),
    ("not responding", "Host unreachable", TIMED_OUT),
    (NOT_FORWARDED, "Host unreachable", UNREACHABLE),
    ("Connection closed by", "Host closed the connection", BUSY),
    ("Connection reset by", "Host closed the connection", BUSY),
    ("onfiguration option", "Invalid SSH configuration", CONFIG),
    ("Can't open user config", "Invalid SSH configuration", CONFIG),
];

/// Like [`LASTING`], in the output of a proxy.
const LASTING_OF_JUMP_HOST: [Known; 4] = [
    ("REMOTE HOST IDENTIFICATION HAS CHANGED", "Key of the jump host changed", JUMP_CHANGED),
    ("Host key verification failed", "Key of the jump host unknown", UNKNOWN),
    ("Permission denied (", "Jump host rejected the login", JUMP_KEY),
    ("Too many authentication failures", "Jump host rejected the login", JUMP_KEY),
];

/// Like [`PASSING`], in the output of a proxy.
const PASSING_OF_JUMP_HOST: [Known; 5] = [
    ("administratively prohibited", "Jump host forbids forwarding", JUMP_FORWARDING),
    ("ssh: Could not resolve", "Jump host unreachable", JUMP_UNREACHABLE),
    ("ssh: connect to host", "Jump host unreachable", JUMP_UNREACHABLE),
    ("Connection closed by", JUMP_HOST_CLOSED, JUMP_BUSY),
    ("Connection reset by", JUMP_HOST_CLOSED, JUMP_BUSY),
];

const JUMP_HOST_CLOSED: &str = "Jump host closed the connection";
/// A jump host says this if it cannot connect to the host.
const NOT_FORWARDED: &str = "open failed: connect failed";
/// ssh logs this after a login.
const LOGGED_IN: &str = "Authenticated to ";
/// With `-v`, ssh logs this once an sshd has responded.
const SSHD_RESPONDED: &str = "debug1: Remote protocol version";
/// The beginnings of the lines that explain no failure.
const NOISE: [&str; 7] =
    ["@@@", "@  ", "** ", "Warning: Permanently added", "debug1: ", "OpenSSH_", LOGGED_IN];

/// Why a login has failed.
#[derive(Clone, Debug)]
pub struct Refusal {
    summary: &'static str,
    help: &'static str,
    output: String,
    /// True if the jump host has failed, so that nothing is known about the host behind it.
    pub is_of_jump_host: bool,
    /// True if another login would fail in the same way.
    pub is_lasting: bool,
    /// True if a retry may succeed, because sshd is throttling new connections.
    pub is_throttling: bool,
}

impl Refusal {
    /// Reads the log of a login to a host.
    pub fn of_host(log: &str) -> Refusal {
        let output = without_noise(log);
        // The warning about a changed key is among the noise.
        let messages = without_debugging(log);
        let lasting = find(&LASTING, &messages);
        let known = lasting.or_else(|| find(&PASSING, &messages));
        let (summary, help) = known.unwrap_or(("Connection failed", ""));
        let is_throttling = help == BUSY && output.contains("kex_exchange_identification");
        let is_lasting = lasting.is_some();
        Refusal { summary, help, output, is_of_jump_host: false, is_lasting, is_throttling }
    }

    /// Reads the log of a login through a proxy, and the standard error of that proxy.
    pub fn behind(proxy: &Proxy, log: &str, proxy_log: &str) -> Refusal {
        // The host's banner is in `proxy_log` too, and must not pass for an error of the jump host.
        if log.contains(SSHD_RESPONDED) {
            return Refusal::of_host(log);
        }
        let messages = without_debugging(proxy_log);
        // In a chain of jump hosts, the later ones see their own connection close.
        if messages.contains(NOT_FORWARDED) {
            return Refusal::of_host(&messages);
        }
        let output = without_noise(proxy_log);
        let lasting = find(&LASTING_OF_JUMP_HOST, &messages);
        if let Some((summary, help)) = lasting.or_else(|| find(&PASSING_OF_JUMP_HOST, &messages)) {
            let is_lasting = lasting.is_some();
            let is_throttling = summary == JUMP_HOST_CLOSED;
            let is_of_jump_host = true;
            return Refusal { summary, help, output, is_of_jump_host, is_lasting, is_throttling };
        }
        let of_host = Refusal::of_host(&format!(
            "{output}
{log}"
        ));
        // Only for ProxyJump does ssh pass -v on, so that a login to the jump host is logged.
        let lacks_login = matches!(proxy, Proxy::Jump(_)) && !messages.contains(LOGGED_IN);
        if lacks_login && of_host.help == TIMED_OUT {
            return Refusal {
                summary: "Jump host unreachable",
                help: JUMP_SILENT,
                is_of_jump_host: true,
                // Otherwise each host behind it would wait as long.
                is_lasting: true,
                ..of_host
            };
        }
        of_host
    }

    /// Returns the error for a host, which ssh reaches through `proxy` if there is one.
    pub fn error(&self, connection: &Connection, proxy: Option<&Proxy>) -> WorldError {
        let host = format!("{} ({})", connection.name, target(connection));
        let jump_host = proxy.map(|proxy| match proxy {
            Proxy::Jump(hosts) => format!("the jump host {hosts}"),
            Proxy::Command(_) => "the jump host in its ProxyCommand".to_owned(),
        });
        let subject = match jump_host {
            Some(jump_host) if self.is_of_jump_host => {
                format!("{host} was not contacted, because {jump_host} failed.")
            }
            Some(jump_host) => format!("{host}, behind {jump_host}:"),
            None => format!("{host}:"),
        };
        let detail = format!("{subject} ssh reported:\n{}", last_lines(&self.output));
        let address = connection.address.as_deref().unwrap_or_default();
        let help = self.help.replace("  SSH", &format!("  {}", command(connection)));
        world(self.summary, detail.trim_end(), help.replace("ADDRESS", address))
    }
}

/// Returns the summary and the remediation of the first known message in `output`.
fn find(table: &[Known], output: &str) -> Option<(&'static str, &'static str)> {
    let known = table.iter().find(|(text, _, _)| output.contains(text));
    known.map(|(_, summary, help)| (*summary, *help))
}

fn without_debugging(log: &str) -> String {
    log.lines().filter(|line| !line.starts_with("debug1: ")).collect::<Vec<_>>().join("\n")
}

fn without_noise(log: &str) -> String {
    let is_relevant = |line: &&str| !NOISE.iter().any(|noise| line.starts_with(noise));
    log.lines().filter(is_relevant).collect::<Vec<_>>().join("\n")
}

/// Returns the command for connecting manually: `ssh -p 2222 root@10.0.0.6`.
fn command(connection: &Connection) -> String {
    let file =
        connection.config_file.as_ref().map(|file| format!("-F {file} ")).unwrap_or_default();
    let port = connection.port.map(|port| format!("-p {port} ")).unwrap_or_default();
    let user = connection.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
    format!("ssh {file}{port}{user}{}", connection.address.as_deref().unwrap_or_default())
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
            let error = Refusal::of_host(output).error(&connection, None);
            assert_eq!(error.summary, summary, "{output}");
            assert!(error.detail.starts_with("infra0 (root@10.0.0.6): ssh reported:\n"));
            assert!(!error.detail.contains("@@@"));
        }
        let is_throttling =
            |text| Refusal::of_host(&format!("kex_exchange_identification: {text}")).is_throttling;
        assert!(is_throttling("Connection closed by remote host"));
        assert!(!is_throttling("Connection timed out"));
    }

    #[test]
    fn failure_behind_a_jump_host_is_given_to_the_machine_that_caused_it() {
        let closed = "kex_exchange_identification: Connection closed by remote host";
        let silent = "Connection timed out during banner exchange";
        let denied = "ops@bastion: Permission denied (publickey).";
        let logged_in = "Authenticated to bastion ([10.0.0.1]:22) using \"publickey\".";
        let host_denied = format!("{SSHD_RESPONDED} 2.0\nroot@h: Permission denied (publickey).");
        let no_host = "channel 0: open failed: connect failed: Name or service not known";
        let no_jump_host = "ssh: connect to host bastion port 22: Connection refused";
        // The last column says whether the login is tried again at once.
        for (log, proxy_log, summary, is_throttling) in [
            (closed, denied, "Jump host rejected the login", false),
            (closed, "Connection reset by 10.0.0.1 port 22", JUMP_HOST_CLOSED, true),
            (closed, no_jump_host, "Jump host unreachable", false),
            (silent, "debug1: Connecting to bastion", "Jump host unreachable", false),
            (silent, logged_in, "Host unreachable", false),
            (closed, no_host, "Host unreachable", false),
            (closed, logged_in, "Host closed the connection", true),
            // The host's banner imitates the jump host.
            (&host_denied, denied, "SSH authentication failed", false),
        ] {
            let refusal = Refusal::behind(&Proxy::Jump("bastion".into()), log, proxy_log);
            assert_eq!((refusal.summary, refusal.is_throttling), (summary, is_throttling));
            assert_eq!(refusal.is_of_jump_host, summary.starts_with("Jump host"), "{summary}");
        }
    }
}
