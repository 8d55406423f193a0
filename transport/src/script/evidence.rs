//! Parses what `evidence.sh` prints: lines that each begin with a key.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use quorate_engine::world::{
    Connection, Content, EndedRun, Ending, Firewall, OpenFiles, Reply, RunningProcess, Runs, Stall,
};

use super::fields::Fields;
use super::formats::firewalls::{of_iptables, of_nftables};

/// The functions that answer the queries. Only the scripts that need them include them.
pub(super) const LIBRARY: &str = include_str!("evidence.sh");

const SIGTERM: u32 = 15;

pub(super) fn runs(text: &str) -> Runs {
    let fields = Fields(text);
    Runs {
        unit_state: fields.last("unit").unwrap_or_default(),
        process: fields.last("process").as_deref().and_then(process),
        log: fields.all("log"),
        last: fields.last("ended").map(|seconds| EndedRun {
            ending: ending(&fields),
            // The number is negative if the run ended while the script was running.
            ago: Duration::from_secs(seconds.parse().unwrap_or_default()),
            log: fields.all("last"),
        }),
        is_looping: fields.last("looping").is_some(),
        kubelet_line: fields.last("kubelet"),
        open_files: open_files(&fields),
    }
}

fn open_files(fields: &Fields<'_>) -> Option<OpenFiles> {
    let limit = fields.number("file_limit")?;
    let lines = fields.all("connections");
    let mut connections: Vec<_> = lines.iter().filter_map(|line| counted_address(line)).collect();
    connections.sort_by_key(|&(count, address)| (Reverse(count), address));
    Some(OpenFiles { limit, connections })
}

/// Parses a line of `uniq -c`, such as `   361 [::ffff:10.0.0.9]`.
fn counted_address(line: &str) -> Option<(u32, IpAddr)> {
    let (count, address) = line.trim().split_once(' ')?;
    let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
    Some((count.parse().ok()?, address.to_canonical()))
}

fn process(text: &str) -> Option<RunningProcess> {
    let (condition, seconds) = text.split_once(' ')?;
    let stall = match condition {
        "suspended" => Some(Stall::Suspended),
        "frozen" => Some(Stall::Frozen),
        "blocked" => Some(Stall::Blocked),
        _ => None,
    };
    Some(RunningProcess { age: Duration::from_secs(seconds.parse().unwrap_or_default()), stall })
}

/// Chooses the most specific account of the end of a run.
fn ending(fields: &Fields<'_>) -> Ending {
    let reason = fields.last("reason");
    let result = fields.last("result");
    if reason.as_deref() == Some("OOMKilled") || result.as_deref() == Some("oom-kill") {
        return Ending::OutOfMemory;
    }
    // containerd makes up the exit code of a container that is gone after a reboot.
    if reason.as_deref() == Some("Unknown") {
        return Ending::Clean;
    }
    if fields.last("stopped").is_some() {
        return Ending::StoppedByKubelet;
    }
    // systemd sends a signal itself after a timeout, so the result says more than the signal.
    if let Some(result) = result
        && !matches!(&*result, "exit-code" | "signal" | "core-dump")
    {
        return Ending::UnitFailed(result);
    }
    if let Some(command) = fields.last("command")
        && command != "ExecStart"
    {
        return Ending::CommandFailed(command);
    }
    match (fields.number("signal"), fields.number("status")) {
        (Some(SIGTERM), _) | (None, None | Some(0)) => Ending::Clean,
        (Some(signal), _) => Ending::Signal(signal),
        (None, Some(status)) => Ending::Status(status),
    }
}

/// Returns the outcomes of `count` attempts, whose lines are in the order in which they ended.
pub(super) fn connections(text: &str, count: usize) -> Vec<Connection> {
    let outcome = |position: usize| {
        let line = Fields(text).last(&position.to_string()).unwrap_or_default();
        match line.split_once(' ') {
            Some(("0", _)) => Connection::Open,
            Some(("1", "Connection refused")) => Connection::Refused,
            Some(("1", error)) => Connection::Failed(error.to_owned()),
            // The status of `timeout`.
            Some(("124", _)) => Connection::Failed("Connection timed out".to_owned()),
            _ => Connection::Unknown,
        }
    };
    (0..count).map(outcome).collect()
}

/// Returns the request with which a client asks its proxy for a tunnel (RFC 9110, 9.3.6).
pub(super) fn tunnel_request(to: &str, authorization: Option<&Content>) -> String {
    let mut request = format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n");
    if let Some(login) = authorization.and_then(Content::bytes) {
        request += &format!("Proxy-Authorization: {}\r\n", String::from_utf8_lossy(login));
    }
    request + "\r\n"
}

/// Parses the first line of the proxy's response, such as `HTTP/1.1 403 Forbidden`.
pub(super) fn tunnel_response(line: &str) -> Reply {
    let status = line.strip_prefix("HTTP/").and_then(|rest| rest.split_whitespace().nth(1));
    match status.and_then(|status| status.parse().ok()) {
        Some(status) => Reply::Http { status, body: [].into() },
        None => Reply::Absent,
    }
}

/// Returns the firewall manager that is active, or else each chain that can block a connection.
pub(super) fn firewalls(text: &str) -> Vec<Firewall> {
    let fields = Fields(text);
    if matches!(fields.text("firewalld").as_str(), "active" | "reloading") {
        return vec![Firewall::Firewalld];
    }
    if fields.all("ufw").iter().any(|line| line == "Status: active") {
        return vec![Firewall::Ufw];
    }
    let iptables = ["ip6tables", "iptables"].map(|tool| of_iptables(tool, &fields.all(tool)));
    iptables.into_iter().flatten().chain(of_nftables(&fields.all("nft"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_account_of_an_ending_wins() {
        let unit_failed = |result: &str| Ending::UnitFailed(result.to_owned());
        for (fields, expected) in [
            ("result \ncommand \n", Ending::Clean),
            ("result exit-code\ncommand ExecStart\nstatus 1\n", Ending::Status(1)),
            ("result signal\ncommand ExecStart\nsignal 9\n", Ending::Signal(9)),
            ("result signal\nsignal 9\nreason OOMKilled\n", Ending::OutOfMemory),
            ("result oom-kill\nsignal 9\n", Ending::OutOfMemory),
            ("result timeout\nsignal 9\n", unit_failed("timeout")),
            ("command ExecStartPre\nstatus 1\n", Ending::CommandFailed("ExecStartPre".to_owned())),
            ("reason \nsignal 9\nstopped yes\n", Ending::StoppedByKubelet),
            ("reason Unknown\nstatus 255\n", Ending::Clean),
        ] {
            let last = runs(&format!("ended -1\n{fields}")).last.unwrap();
            assert_eq!((last.ending, last.ago), (expected, Duration::ZERO), "{fields}");
        }
    }

    #[test]
    fn client_with_the_most_connections_comes_first() {
        let text = "file_limit 512\nconnections       4 10.0.0.7\nconnections 1 run this\n\
                    connections     361 [::ffff:10.0.0.9]\n";
        let connections = vec![(361, [10, 0, 0, 9].into()), (4, [10, 0, 0, 7].into())];
        assert_eq!(runs(text).open_files, Some(OpenFiles { limit: 512, connections }));
        assert_eq!(runs("process running 5\n").open_files, None);
    }

    #[test]
    fn connections_are_matched_by_position() {
        let timed_out = Connection::Failed("Connection timed out".to_owned());
        assert_eq!(
            connections("2 0 \n0 1 Connection refused\n3 127 not found\n1 124 \n", 4),
            [Connection::Refused, timed_out, Connection::Open, Connection::Unknown]
        );
    }
}
