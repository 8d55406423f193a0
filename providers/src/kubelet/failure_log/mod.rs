//! Extracts failure reasons from kubelet and etcd logs to explain why a wait does not finish. The
//! kubelet's log includes the container runtime's errors.

pub mod quotes;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Query, Reply, Step};

use crate::advice::Advice;

const KUBELET: &str = "kubelet.service";
const BIND_ERRORS: [&str; 2] = [PORT_IN_USE, "cannot assign requested address"];
const PORT_IN_USE: &str = "address already in use";
/// The length at which a message is truncated.
const MAX_MESSAGE_LEN: usize = 800;

/// A message from the log of a process that has exited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quote {
    /// The message after an introduction, as in `etcd logged: ...`.
    pub text: String,
    /// True if the message says that another process has the port.
    pub is_port_in_use: bool,
}

impl Quote {
    fn new(introduction: &str, logged: &str) -> Quote {
        Quote {
            text: format!("{introduction}: {logged}"),
            is_port_in_use: logged.contains(PORT_IN_USE),
        }
    }
}

/// Returns a query for the kubelet's log and, optionally, a static pod's log.
pub(crate) fn query(pod: Option<&str>) -> Query {
    Query::Log { unit: KUBELET.to_owned(), pod: pod.map(str::to_owned), within: None }
}

/// Appends the most severe log message to an unfinished wait's reason. Fails the wait if the same
/// fatal error appears twice.
pub(crate) fn explained(awaited: WaitStatus, step: &Step, replies: &[Reply]) -> WaitStatus {
    let WaitStatus::Pending(why) = awaited else { return awaited };
    let Op::Await { asks, .. } = &step.op else { return WaitStatus::Pending(why) };
    let hosts = asks.iter().zip(replies);
    let hosts = hosts.filter_map(|(ask, reply)| Some((&ask.host, messages(&ask.query, reply)?)));
    let hosts: Vec<(&Host, Vec<Message>)> = hosts.collect();
    let last = hosts.iter().rev().filter_map(|(host, messages)| {
        let last = messages.iter().max_by_key(|message| message.severity)?;
        // Use the first occurrence, so that the message is the same on every poll.
        let mut same = messages.iter().filter(|message| message.is_like(last));
        Some((host, same.next()?, 1 + same.count()))
    });
    let Some((host, message, times)) =
        last.max_by_key(|(_, message, times)| (message.severity, *times))
    else {
        return WaitStatus::Pending(why);
    };
    let why = format!("{why}; {} on {host} logged: {}", message.source, message.text);
    let status = match message.severity {
        Severity::Fatal if times > 1 => WaitStatus::Failed(why),
        Severity::Fatal | Severity::CannotBind | Severity::Timeout => WaitStatus::Failing(why),
        Severity::Error | Severity::Warning => WaitStatus::Pending(why),
    };
    let Some(advice) = corruption_advice(&message.text, None) else { return status };
    let mut help = advice.help();
    if advice == Advice::DamagedData {
        help += help!(", with the `-replace` command that `{}` prints.", Quorate::Status);
    }
    WaitStatus::Advised(Box::new(status), help)
}

/// Returns the last fatal message in a log reply, which says why a process exited or failed to
/// start, along with a remediation if one is known.
pub fn last_fatal_message(query: &Query, reply: &Reply) -> Option<(Quote, Option<Advice>)> {
    let messages = messages(query, reply)?;
    let last =
        messages.into_iter().rev().find(|message| message.severity >= Severity::CannotBind)?;
    let advice = corruption_advice(&last.text, logged_hash(reply));
    Some((Quote::new(&format!("{} logged", last.source), &last.text), advice))
}

/// Returns the hash, the revision and the compact revision from etcd's last startup check.
fn logged_hash(reply: &Reply) -> Option<(u32, u64, i64)> {
    let Reply::Log { unit, pod } = reply else { return None };
    unit.iter().chain(pod).rev().find_map(|line| {
        let json: serde_json::Value = serde_json::from_str(&line[line.find('{')?..]).ok()?;
        let fields = ["hash", "revision", "compact-revision"];
        let values = fields.map(|field| json[format!("local-member-{field}")].clone());
        serde_json::from_value(values.into()).ok()
    })
}

/// Returns a remediation if the message indicates that etcd cannot use its data. Each pattern was
/// observed after part of a file was lost or not written.
fn corruption_advice(line_text: &str, hash: Option<(u32, u64, i64)>) -> Option<Advice> {
    const DAMAGED: [&str; 7] = [
        "failed to open database",
        "cannot open database",
        "crc mismatch",
        "raft log corrupted",
        // The database is older than the Raft snapshot.
        "failed to recover v3 backend from snapshot",
        // The database file is shorter than its recorded size.
        "fatal error: fault",
        // The member crashed before it saved the Raft snapshot that records a downgrade.
        "lower than determined cluster version",
    ];
    const INTACT: [&str; 3] = ["permission denied", "no space left", "read-only file system"];
    let has = |patterns: &[&str]| patterns.iter().any(|pattern| line_text.contains(pattern));
    let differs = has(&["found data inconsistency"]).then_some(Advice::DataDiffers(hash));
    differs.or((has(&DAMAGED) && !has(&INTACT)).then_some(Advice::DamagedData))
}

/// The message in a log line.
#[derive(Debug, PartialEq, Eq)]
struct Message {
    severity: Severity,
    source: &'static str,
    text: String,
}

impl Message {
    /// Returns true if two messages differ only in numbers, such as a source port.
    fn is_like(&self, other: &Message) -> bool {
        let letters =
            |text: &str| -> String { text.chars().filter(|c| !c.is_ascii_digit()).collect() };
        self.severity == other.severity && letters(&self.text) == letters(&other.text)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Warning,
    Error,
    /// A connection timeout, typical of a firewall. A starting member refuses connections instead.
    Timeout,
    /// The previous process may still hold the port: etcd exits slowly while clients are watching.
    /// After a reboot, the host may not have its address yet.
    CannotBind,
    /// A process exited or failed to start.
    Fatal,
}

fn messages(query: &Query, reply: &Reply) -> Option<Vec<Message>> {
    let Query::Log { unit: queried_unit, .. } = query else { return None };
    let Reply::Log { unit, pod } = reply else { return None };
    let is_kubelet = queried_unit == KUBELET;
    let fatal =
        |line: &str| Message { severity: Severity::Fatal, source: "etcd", text: plain(line) };
    let other =
        |line: &String| if is_kubelet { parse_kubelet_line(line) } else { Some(fatal(line)) };
    let unit = unit.iter().filter_map(|line| parse_etcd_line(line).or_else(|| other(line)));
    Some(unit.chain(pod.iter().filter_map(|line| parse_etcd_line(line))).collect())
}

/// Parses why the kubelet exited or a pod failed to start. Its other messages are noise caused by
/// the missing API server.
fn parse_kubelet_line(line: &str) -> Option<Message> {
    let text = line.split_once("] ").map_or(line, |(_, text)| text);
    let after = |mark: &str| text.split_once(mark).map(|(_, rest)| rest);
    let digit = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    let is_error = line.strip_prefix('E').is_some_and(digit);
    let is_fatal = !is_error || text.contains("\"command failed\"");
    let reason = if is_fatal {
        after("err=").unwrap_or(text)
    } else if text.contains("BackOff") {
        // A back-off message does not state the cause.
        return None;
    } else {
        after("skipping: ").or(after("skipping\" err="))?
    };
    let reason = reason.split("\" pod=\"").next().unwrap_or(reason);
    Some(Message { severity: Severity::Fatal, source: "kubelet", text: plain(reason) })
}

/// Parses an etcd log line in JSON or text format, after the container runtime's prefix.
fn parse_etcd_line(line: &str) -> Option<Message> {
    let has_prefix = line.contains(" std");
    let text = if has_prefix { line.splitn(4, ' ').nth(3).unwrap_or(line) } else { line };
    // etcd warns about data directories that were moved aside.
    if text.contains("under data dir") {
        return None;
    }
    let message = |severity: Severity, text: &str| {
        let severity = match severity {
            Severity::Fatal if BIND_ERRORS.iter().any(|error| text.contains(error)) => {
                Severity::CannotBind
            }
            _ if text.contains("i/o timeout") => severity.max(Severity::Timeout),
            _ => severity,
        };
        Some(Message { severity, source: "etcd", text: plain(text) })
    };
    if let Ok(json) = serde_json::from_str::<serde_json::Value>(text) {
        let get = |key: &str| json[key].as_str();
        let severity = match get("level")? {
            "fatal" | "panic" => Severity::Fatal,
            "error" => Severity::Error,
            // etcd 3.5 and later exit after this warning (`startEtcdOrProxyV2` in etcdmain).
            "warn" if get("msg") == Some("failed to verify flags") => Severity::Fatal,
            "warn" => Severity::Warning,
            _ => return None,
        };
        let parts = ["msg", "remote-peer-addr", "error"].map(get);
        return message(severity, &parts.into_iter().flatten().collect::<Vec<_>>().join(": "));
    }
    let forms = [(" C", Severity::Fatal), (" E", Severity::Error), (" W", Severity::Warning)];
    // Only a timestamp precedes the level. The rest of the line may quote what a client sent.
    let is_time = |text: &&str| text.chars().all(|c| c.is_ascii_digit() || "-:. ".contains(c));
    let found = text.split_once(" | ").and_then(|(start, rest)| {
        let is_level = |mark| start.strip_suffix(mark).filter(is_time).is_some();
        forms.into_iter().find(|(mark, _)| is_level(*mark)).map(|(_, severity)| (rest, severity))
    });
    let fatal_prefixes =
        ["panic: ", "fatal error: ", "flag provided", "invalid value ", "invalid boolean value "];
    let is_fatal = fatal_prefixes.iter().any(|start| text.starts_with(start));
    let (text, severity) = found.or(is_fatal.then_some((text, Severity::Fatal)))?;
    message(severity, text)
}

/// Removes nested quotes and escapes, and shortens long text in the middle: the cause is last.
pub(crate) fn plain(text: &str) -> String {
    let text: String = text.chars().filter(|c| !matches!(c, '\\' | '"')).collect();
    // After a line break, a host's words would look like Quorate's own.
    let text = text.replace(['\n', '\r'], " ");
    let mut text: Vec<char> = without_repeats(text.trim()).chars().collect();
    if text.len() > MAX_MESSAGE_LEN {
        text.splice(MAX_MESSAGE_LEN / 2..text.len() - MAX_MESSAGE_LEN / 2, "...".chars());
    }
    text.into_iter().collect()
}

/// Removes the clauses of a Go error chain that only name an earlier clause's subject again. An
/// image pull has four of them, which would crowd out the image's name and the cause.
fn without_repeats(text: &str) -> String {
    let mut kept: Vec<&str> = Vec::new();
    for clause in text.split(": ") {
        let subject = clause.rsplit(' ').next().unwrap_or_default();
        let names_an_object = subject.contains(['/', '(']);
        let is_wrapper = clause.to_lowercase().starts_with("failed to ") && names_an_object;
        let is_repeat = is_wrapper && kept.iter().any(|earlier| earlier.contains(subject));
        if !is_repeat {
            kept.push(clause);
        }
    }
    kept.join(": ")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_engine::world::Ask;

    use super::*;

    const SWAP: &str = "F1218 21:00:00.123456    1234 server.go:269] failed to run Kubelet: running with swap on is \
                        not supported, please disable swap!";
    const PULL: &str = "E1218 21:00:00.123456    1234 pod_workers.go:191] Error syncing pod 4d5f \
                        (\"etcd-h1_kube-system(4d5f)\"), skipping: failed to \"StartContainer\" for \"etcd\" with \
                        ErrImagePull: \"rpc error: failed to resolve reference \\\"r.example/etcd:3.5.99-0\\\"\"";

    fn explain(unit: &[&str], pod: &[&str]) -> WaitStatus {
        let lines = |all: &[&str]| all.iter().map(|line| (*line).to_owned()).collect();
        let log = Reply::Log { unit: lines(unit), pod: lines(pod) };
        let host = crate::testing::host("h1");
        let asks =
            [query(None), query(None)].map(|query| Ask { host: host.clone(), query }).to_vec();
        let what = String::new();
        let limit = Duration::ZERO;
        let step = Step::local(Op::Await {
            condition: crate::kubelet::dropin::KubeletHealthy.into(),
            what,
            asks,
            progress: Vec::new(),
            limit,
            retry: None,
        });
        explained(WaitStatus::Pending("no answer".to_owned()), &step, &[Reply::Absent, log])
    }

    #[test]
    fn reports_the_most_severe_message() {
        let new = "E1218 21:00:00.1 1 run.go:74] \"command failed\" err=\"failed to run Kubelet: no cgroups\"";
        let noise = "E1218 21:00:00.1 1 kubelet.go:2240] node \"h1\" not found";
        let back = "E1218 21:00:00.1 1 pod_workers.go:191] Error syncing pod 4 (\"etcd\"), skipping: failed to \
                    \"StartContainer\" for \"etcd\" with ImagePullBackOff: \"Back-off pulling image\"";
        let old = "2026-12-18T21:00:00.1Z stderr F 2026-12-18 21:00:00.1 C | etcdmain: listen tcp 10.0.0.6:2379: \
                   bind: address already in use";
        let json = "2026-12-18T21:00:00.1Z stderr F {\"level\":\"warn\",\"msg\":\"prober detected unhealthy \
                    status\",\"error\":\"dial tcp 10.0.0.6:2380: i/o timeout\"}";
        let table: [(&[&str], &[&str], &str); 7] = [
            (&[noise], &[], "no answer"),
            (
                &[SWAP, noise],
                &[],
                "no answer; kubelet on h1 logged: failed to run Kubelet: running with swap on",
            ),
            (&[new], &[], "no answer; kubelet on h1 logged: failed to run Kubelet: no cgroups"),
            (
                &[PULL, back],
                &[],
                "no answer; kubelet on h1 logged: failed to StartContainer for etcd with ErrImagePull: rpc",
            ),
            (&[], &[old, json], "no answer; etcd on h1 logged: etcdmain: listen tcp 10.0.0.6:2379"),
            (
                &[],
                &[json],
                "no answer; etcd on h1 logged: prober detected unhealthy status: dial tcp 10.0.0.6:2380",
            ),
            (
                &["Error: unknown flag: --x"],
                &[],
                "no answer; kubelet on h1 logged: Error: unknown flag: --x",
            ),
        ];
        for (unit, pod, expected) in table {
            let (WaitStatus::Pending(why) | WaitStatus::Failing(why)) = explain(unit, pod) else {
                panic!("{unit:?}")
            };
            assert!(why.starts_with(expected), "{why}");
        }
    }

    #[test]
    fn repeated_fatal_error_fails_the_wait() {
        let later = SWAP.replace("21:00:00", "21:00:10");
        assert!(matches!(explain(&[SWAP, &later], &[]), WaitStatus::Failed(_)));
        let other_port = PULL.replace("rpc error", "rpc error from port 42");
        let again = other_port.replace("42", "4711");
        assert!(matches!(explain(&[&other_port, &again], &[]), WaitStatus::Failed(_)));
        assert!(matches!(explain(&[SWAP, PULL], &[]), WaitStatus::Failing(_)));
        let taken = "{\"level\":\"fatal\",\"msg\":\"discovery failed\",\"error\":\"bind: address already in use\"}";
        assert!(matches!(explain(&[], &[taken, taken]), WaitStatus::Failing(_)));
    }

    /// The database file was truncated.
    #[test]
    fn finds_the_fatal_error_of_a_crashed_member() {
        let pod = [
            "[WARNING] Deprecated",
            "unexpected fault address 0x7f",
            "fatal error: fault",
            "[signal SIGBUS: bus]",
        ];
        let pod =
            pod.map(|line| format!("2026-12-20T17:44:13.124833827Z stderr F {line}")).to_vec();
        let unit = vec![format!("{PULL} CrashLoopBackOff"), SWAP.replace("F1218", "I1218")];
        let (quote, advice) =
            last_fatal_message(&query(Some("etcd")), &Reply::Log { unit, pod }).unwrap();
        let line_text = "etcd logged: fatal error: fault".to_owned();
        assert_eq!((quote.text, advice), (line_text, Some(Advice::DamagedData)));
        assert_eq!(
            corruption_advice("failed to open database: open db: permission denied", None),
            None
        );
    }

    /// etcd 3.5.36 logged this at its second start after a downgrade from 3.6.17, during which the
    /// member's disk was full.
    #[test]
    fn member_that_missed_a_downgrade_is_to_be_rebuilt() {
        let line = r#"{"level":"fatal","msg":"invalid downgrade; server version is lower than determined cluster version","current-server-version":"3.5.36","determined-cluster-version":"3.6"}"#;
        let log = Reply::Log { unit: Vec::new(), pod: vec![line.to_owned()] };
        assert_eq!(last_fatal_message(&query(None), &log).unwrap().1, Some(Advice::DamagedData));
        let WaitStatus::Advised(status, help) = explain(&[], &[line, line]) else {
            panic!("the wait has no advice")
        };
        assert!(matches!(*status, WaitStatus::Failed(_)));
        assert!(help.commands().any(|command| command.subcommand == Quorate::Status));
    }

    /// etcd 3.5.36 and 3.6.17 exited after these lines.
    #[test]
    fn rejected_flag_is_quoted_and_ends_the_wait() {
        let unverified = r#"{"level":"warn","msg":"failed to verify flags","error":"--a is odd"}"#;
        let unparsed = r#"invalid value "x" for flag -snapshot-count: parse error"#;
        for (line, cause) in [(unverified, "--a is odd"), (unparsed, "-snapshot-count")] {
            let status = explain(&[], &[line, line]);
            assert!(matches!(&status, WaitStatus::Failed(why) if why.contains(cause)), "{line}");
        }
    }

    #[test]
    fn missing_address_does_not_end_a_wait() {
        let line = r#"{"level":"fatal","msg":"discovery failed","error":"listen tcp 10.0.0.6:2380: bind: cannot assign requested address"}"#;
        assert_eq!(parse_etcd_line(line).unwrap().severity, Severity::CannotBind);
        let log = Reply::Log { unit: vec![line.to_owned()], pod: Vec::new() };
        assert!(last_fatal_message(&query(None), &log).unwrap().0.text.contains("cannot assign"));
    }

    /// Under systemd, etcd 3.4 logs messages without a severity marker.
    #[test]
    fn unmarked_lines_from_an_etcd_unit_are_fatal() {
        let unit = "etcd.service".to_owned();
        let within = None;
        let query = Query::Log { unit, pod: None, within };
        let line = "error listing data dir: /var/lib/etcd".to_owned();
        let log = Reply::Log { unit: vec![line.clone()], pod: Vec::new() };
        let message = Message { severity: Severity::Fatal, source: "etcd", text: line };
        assert_eq!(messages(&query, &log), Some(vec![message]));
    }

    #[test]
    fn long_message_keeps_its_cause() {
        let text = plain(&format!("failed to start: {}: expected cgroupsPath", "ü".repeat(900)));
        assert!(text.starts_with("failed to start") && text.ends_with("expected cgroupsPath"));
        assert_eq!(text.chars().count(), MAX_MESSAGE_LEN + 3);
    }

    #[test]
    fn level_in_the_middle_of_a_line_is_ignored() {
        let line = "2026-12-18 21:00:00.1 I | embed: rejected (ServerName \"x C | crc mismatch\")";
        assert_eq!(parse_etcd_line(line), None);
    }
}
