//! Chooses what `status` quotes from the log of one run. The choice does not depend on when the
//! log is read, so that a fault is described in the same words each time.

use quorate_engine::world::{EndedRun, Ending, Reply, Stall};

use super::{
    Message, Quote, Severity, corruption_advice, logged_hash, parse_etcd_line, parse_kubelet_line,
    plain,
};
use crate::advice::Advice;

/// The signal with which the OOM killer ends a process.
pub const SIGKILL: u32 = 9;
/// etcd logs some warnings twice at startup.
const MIN_REPETITIONS: usize = 3;
/// The first port that Linux assigns to outgoing connections.
const FIRST_EPHEMERAL_PORT: u16 = 32768;
/// etcd logs this only as a warning, and then exits with status 0 (`ErrIDRemoved` in rafthttp).
const REMOVED: &str = "permanently removed from the cluster";

/// Returns why a run has ended according to its own log, and a remediation if one is known.
pub fn of_ended_run(run: &EndedRun) -> Option<(Quote, Option<Advice>)> {
    if let Some(last) = final_message(run) {
        let log = Reply::Log { unit: run.log.clone(), pod: Vec::new() };
        let advice = corruption_advice(&last.text, logged_hash(&log));
        return Some((Quote::new("etcd logged", &last.text), advice));
    }
    // A process that fails without a fatal message has still said why, in some other format.
    if let Ending::Status(_) | Ending::CommandFailed(_) = run.ending
        && let Some(line) = run.log.last()
    {
        let text = parse_etcd_line(line).map_or_else(|| plain(line), |message| message.text);
        return Some((Quote::new("Its last output was", &text), None));
    }
    repeated(&run.log).map(|quote| (quote, None))
}

/// Returns true if a run has ended because of an error, whatever its exit status.
pub fn has_fatal_error(run: &EndedRun) -> bool {
    final_message(run).is_some()
}

fn final_message(run: &EndedRun) -> Option<Message> {
    let mut messages = causes(&run.log);
    // In some runs, a removed member goes on to log the fatal error "server is stopping".
    if let Some(index) = messages.iter().position(|message| message.text.contains(REMOVED)) {
        return Some(messages.swap_remove(index));
    }
    messages.into_iter().rfind(|message| message.severity >= Severity::CannotBind)
}

/// Returns the most severe message that etcd keeps logging. Of several, it is the most frequent.
pub fn repeated(log: &[String]) -> Option<Quote> {
    let messages = causes(log);
    let mut candidates = Vec::new();
    for message in &messages {
        let times = messages.iter().filter(|other| other.is_like(message)).count();
        if times >= MIN_REPETITIONS {
            candidates.push((message.severity, times, without_source_ports(&message.text)));
        }
    }
    let (_, _, text) = candidates.into_iter().max()?;
    Some(Quote::new("etcd repeatedly logged", &text))
}

/// Returns the message in a line of the kubelet's log.
pub fn of_kubelet(line: &str) -> String {
    let whole = || plain(line.split_once("] ").map_or(line, |(_, text)| text));
    let reason = if line.starts_with('I') { None } else { parse_kubelet_line(line) };
    let text = reason.map_or_else(whole, |message| message.text);
    format!("kubelet logged: {}", without_source_ports(&text))
}

/// Describes the end of a run, with the subject left out.
pub fn of_ending(ending: &Ending) -> String {
    match ending {
        Ending::Clean => "was stopped, or exited with status 0".to_owned(),
        Ending::Status(status) => format!("exited with status {status}"),
        Ending::Signal(SIGKILL) => "was killed by SIGKILL".to_owned(),
        Ending::Signal(signal) => format!("was killed by signal {signal}"),
        Ending::OutOfMemory => "was killed because it ran out of memory (OOMKilled)".to_owned(),
        Ending::StoppedByKubelet => "was stopped by the kubelet".to_owned(),
        Ending::CommandFailed(command) => format!("failed in the unit's {command}"),
        Ending::UnitFailed(result) => format!("failed with systemd's result `{result}`"),
    }
}

/// Describes a process that is not scheduled, with the subject left out.
pub fn of_stall(stall: Stall) -> &'static str {
    match stall {
        Stall::Suspended => "is suspended, by SIGSTOP or a debugger",
        Stall::Frozen => "is in a frozen cgroup",
        Stall::Blocked => "is blocked on I/O",
    }
}

/// Returns the error with which the kubelet or a component has exited, or else the last one that it
/// has logged.
pub(crate) fn of_kubernetes(log: &[String]) -> Option<String> {
    let newest_first = || log.iter().rev();
    let fatal = newest_first().find_map(|line| exit_error(line));
    let last = newest_first().find_map(|line| line.strip_prefix('E')?.split_once("] "));
    Some(without_source_ports(&plain(fatal.or(last.map(|(_, text)| text))?)))
}

/// Returns the error in a line with which the kubelet or a component exits.
/// (k8s.io/component-base/cli: `Run`)
pub(crate) fn exit_error(line: &str) -> Option<&str> {
    if let Some(error) = line.strip_prefix("Error: ").or(line.strip_prefix("panic: ")) {
        return Some(error);
    }
    let (header, text) = line.split_once("] ")?;
    if header.starts_with('F') {
        return Some(text);
    }
    text.strip_prefix("\"command failed\" err=")
}

/// Returns the messages that can name a cause.
fn causes(log: &[String]) -> Vec<Message> {
    let messages = log.iter().filter_map(|line| parse_etcd_line(line));
    messages.filter(|message| !is_consequence(message)).collect()
}

/// Returns true for what etcd logs whenever it is unhealthy, is probed or shuts down.
fn is_consequence(message: &Message) -> bool {
    const CONSEQUENCES: [&str; 9] = [
        "Health check error",
        "/health",
        "/readyz",
        "/livez",
        "use of closed network connection",
        "Server closed",
        "context canceled",
        "failed to publish local member",
        "failed to find remote peer in cluster",
    ];
    if message.severity >= Severity::CannotBind {
        return false;
    }
    let is_port_probe =
        message.text.contains("rejected connection") && message.text.contains("EOF");
    is_port_probe || CONSEQUENCES.iter().any(|text| message.text.contains(text))
}

/// Replaces the source ports in a message, which differ with each attempt.
pub fn without_source_ports(text: &str) -> String {
    let mut parts = text.split(':');
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
        let port = part[..part.len() - rest.len()].parse::<u16>();
        if port.is_ok_and(|port| port >= FIRST_EPHEMERAL_PORT) {
            masked += &format!(":*{rest}");
        } else {
            masked += &format!(":{part}");
        }
    }
    masked
}
