//! Compiles queries into a shell script, and parses its output into replies.
//!
//! A plan writes only below `/run`: the cache of `digests.sh`, and the dry runs of kubeadm.
//! It must change nothing else. So paths are judged by mount options, owners and modes, and not
//! by a test write. A port counts as open if the kernel resets the connection, so no listener is
//! needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::digest::sha256_hex;
use quorate_engine::readable::quoted;
use quorate_engine::world::{
    Account, Disk, FileReply, ListedFile, ProcessOf, Query, Reply, Requirement, UnitReply, Usage,
    WantContent, WorldError,
};

use super::{
    Answer, Request, Scripts, body, decode, evidence, facts, inventory, mounts, process_settings,
    readers, unit_reload,
};
use crate::machine::Answers;
use crate::{error, path, sh};

const LIBRARY: &str = include_str!("ask.sh");
const FACTS: &str = include_str!("facts.sh");

/// The maximum number of paths per command, far below any limit on arguments.
const PATHS_AT_ONCE: usize = 400;

/// The time limit of a script. It may give each of five programs 20 seconds, and hash 200 MB of
/// Kubernetes binaries. SSH keepalives notice a dead host much earlier.
const LIMIT: Duration = Duration::from_secs(180);

/// Writes the script that answers queries.
pub fn request(scripts: &Scripts, queries: &[Query]) -> Request {
    let word = |path: &str| sh::quote(&format!("{}{path}", scripts.root));
    let mut paths = Vec::new();
    let mut units = Vec::new();
    let mut packages = Vec::new();
    let mut commands = Vec::new();
    let mut logs = Vec::new();
    let mut evidence = Vec::new();
    let mut patterns = String::new();
    for (index, query) in queries.iter().enumerate() {
        match query {
            _ if path::check_query(&scripts.name, query).is_err() => {}
            Query::File { path, content } => paths.push((word(path), content)),
            Query::Directory { path } => paths.push((word(path), &WantContent::Never)),
            Query::Unit { name } => units.push(name),
            Query::Package { name } => packages.push(name),
            Query::PackageCandidate { name } => {
                commands.push(format!("answer {index} apt-cache policy -- {}", sh::quote(name)));
            }
            Query::PackageHold { name } => {
                commands.push(format!("held {index} {}", sh::quote(name)));
            }
            Query::Unmet(requirement) => {
                commands
                    .extend(test(requirement, word).map(|test| format!("unmet {index} {test}")));
            }
            Query::Certificates { path } => {
                commands.push(format!("certificates {index} {}", word(path)));
            }
            Query::Inventory { tools, modules } => {
                let lists = sh::join([tools.join(" "), modules.join(" ")]);
                commands.push(format!("{}answer {index} inventory {lists}", inventory::LIBRARY));
            }
            Query::KubeadmVersion => commands.push(format!("kubeadm_version {index}")),
            Query::KubeletVersion => commands.push(format!("kubelet_version {index}")),
            Query::KubeadmDryRun { config } => {
                commands.push(format!("kubeadm_dry_run {index} {}", sh::quote(config)));
            }
            Query::SshClient => commands.push(format!("ssh_client {index}")),
            Query::SourceAddress { to } => {
                commands.push(format!("source_address {index} {}", sh::quote(to)));
            }
            Query::User { name } => commands.push(format!("user {index} {}", sh::quote(name))),
            Query::Listing { path } => commands.push(format!("listing {index} {}", word(path))),
            Query::Names { path } => commands.push(format!("names {index} {}", word(path))),
            Query::PathWalk { path } => {
                commands.push(format!("path_walk {index} {}", word(path)));
            }
            Query::MissingMount { path } | Query::MountPoint { path } => {
                commands.push(format!("answer {index} mounts {}", word(path)));
            }
            Query::Disk { path } => commands.push(format!("disk {index} {}", word(path))),
            Query::OtherOwner { path, user } => {
                commands.push(format!("other_owner {index} {} {}", word(path), sh::quote(user)));
            }
            Query::RaftLog { path } => commands.push(format!("raft_log {index} {}", word(path))),
            Query::TerminatingPod { pod } => {
                commands.push(format!("terminating_pod {index} {}", sh::quote(pod)));
            }
            Query::Locked { path } => commands.push(format!("holders {index} {}", word(path))),
            Query::ProcessSettings { path, prefix } => {
                let prefix = sh::quote(prefix);
                commands.push(format!("answer {index} process_settings {} {prefix}", word(path)));
            }
            Query::Usage { path, open } => {
                commands.push(format!("usage {index} {} {}", word(path), sh::quote(open)));
            }
            Query::Clock => commands.push(format!("date '+t {index} %s'")),
            Query::Runs { unit, pod, process } => {
                let names = sh::join([unit.as_str(), pod.as_deref().unwrap_or_default()]);
                let process = match process {
                    ProcessOf::Lock(path) => format!("etcd {}", word(path)),
                    ProcessOf::Executable(name) => {
                        format!("{} ''", sh::quote(name))
                    }
                };
                evidence.push(format!("runs {index} {names} {process}"));
            }
            Query::Connections { to } => {
                let words = to.iter().flat_map(|(host, port)| [host.clone(), port.to_string()]);
                evidence.push(format!("connections {index} {}", sh::join(words)));
            }
            Query::Tunnel { proxy: (host, port), authorization, to } => {
                let request = evidence::tunnel_request(to, authorization.as_ref());
                let words = sh::join([host, &port.to_string(), &request]);
                evidence.push(format!("answer {index} tunnel {words}"));
            }
            Query::Firewalls => evidence.push(format!("answer {index} firewalls")),
            Query::Executable { name } => {
                commands.push(format!("program {index} {}", sh::quote(name)));
            }
            Query::Readers { executable, path } => {
                commands.push(format!(
                    "answer {index} readers {} {}",
                    sh::quote(executable),
                    word(path)
                ));
            }
            Query::Log { unit, pod, within } => {
                let unit = sh::quote(unit);
                let pod = sh::quote(pod.as_deref().unwrap_or_default());
                let seconds = within.map(|within| format!("{:.1}", within.as_secs_f64()));
                logs.push(format!("logs {index} {unit} {pod} '{}'", seconds.unwrap_or_default()));
            }
            Query::Process { arguments, since } => {
                patterns.push_str(&pattern(index, arguments, since.as_deref()));
            }
            Query::Facts | Query::Http { .. } | Query::Api { .. } => {}
        }
    }
    commands.extend(paths.chunks(PATHS_AT_ONCE).flat_map(look));
    for (kind, names) in [("units", units), ("packages", packages)] {
        if !names.is_empty() {
            commands.push(format!("{kind} {}", sh::join(names)));
        }
    }
    if !patterns.is_empty() {
        let begin = "compare() {\n[ -n \"$cur\" ] || return 0\n";
        commands.push(format!("{begin}{patterns}}}\nprocesses"));
    }
    if queries.contains(&Query::Facts) {
        commands.push(format!("{FACTS}facts"));
    }
    if !evidence.is_empty() {
        commands.push(evidence::LIBRARY.to_owned());
        commands.extend(evidence);
    }
    // Read logs last, so that they cover a unit that has just exited.
    commands.extend(logs);
    let cached = scripts.binaries.words(&scripts.name);
    let commands = commands.join("\n");
    let preamble = scripts.preamble();
    let script = format!("{preamble}{LIBRARY}K={cached}\n{commands}\nprintf '@end\\n'\n");
    Request::new(&script, &[], LIMIT)
}

/// Returns the call that tests a requirement. Those of a start need an inspection instead.
fn test(requirement: &Requirement, word: impl Fn(&str) -> String) -> Option<String> {
    Some(match requirement {
        Requirement::Tools(names) => format!("tools {}", sh::join(names.split(' '))),
        Requirement::Writable(path) => format!("mounted ro read-only {}", word(path)),
        Requirement::RootOnly(path) => format!("root_only {}", word(path)),
        Requirement::Executable(path) => format!("mounted noexec noexec {}", word(path)),
        Requirement::Searchable(path) => format!("searchable {}", word(path)),
        Requirement::Distinct(a, b) => format!("distinct {} {}", word(a), word(b)),
        Requirement::Reachable(to) => format!("reachable {} {}", to.ip(), to.port()),
        Requirement::Start(_) | Requirement::InEffect(_) => return None,
    })
}

fn look(paths: &[(String, &WantContent)]) -> Vec<String> {
    let words: Vec<_> = paths.iter().map(|(word, _)| word.as_str()).collect();
    let content = |(word, want): &(String, &WantContent)| match want {
        WantContent::Never => None,
        WantContent::Always => Some(format!("content {word} -")),
        WantContent::UnlessSha256(known) => Some(format!("content {word} {}", sh::quote(known))),
    };
    let look = format!("look {}", words.join(" "));
    [look].into_iter().chain(paths.iter().filter_map(content)).collect()
}

/// Returns shell code that matches a process for one query, with one nested `case` per argument.
fn pattern(index: usize, arguments: &[String], since: Option<&str>) -> String {
    let has = |argument: &String| {
        let word = sh::quote(argument);
        format!("case \"$NL$cur\" in *\"$NL\"{word}\"$NL\"*)\n")
    };
    let begin: String = arguments.iter().map(has).collect();
    let since = since.map(|file| format!("began_since {} &&\n", sh::quote(file)));
    let since = since.unwrap_or_default();
    let end = ";; esac\n".repeat(arguments.len());
    format!("{begin}{since}printf 'q {index} %s\\n' \"$pid\"\n{end}")
}

/// Returns the lines that a read-only script has printed. Fails unless it ran to its end.
pub(crate) fn complete_output<'a>(
    host: &str,
    answer: &'a Answer,
) -> Result<Vec<&'a str>, WorldError> {
    let Some((lines, complete)) = body(answer, "ask") else {
        return Err(error::not_started(host, answer));
    };
    if !complete {
        let why = answer.broken.as_deref().unwrap_or("the script exited early");
        let detail = format!("{host}: {why}.\n{}", quoted(&error::last_lines(&answer.stderr)));
        return Err(error::world("Connection lost", detail.trim_end(), "Try again."));
    }
    Ok(lines)
}

/// Parses the replies, in query order.
pub fn parse(scripts: &Scripts, queries: &[Query], answer: &Answer) -> Result<Answers, WorldError> {
    let host = &scripts.name;
    let lines = complete_output(host, answer)?;
    let found = ScriptOutput::read(&lines, &scripts.root);
    let reply = |(index, query)| match query {
        &Query::Facts => match facts::timed_out_command(&found.facts) {
            Some(command) => Err(error::command_timed_out(host, command)),
            None => Ok(Reply::Value(facts::value(&found.facts, host, &scripts.binaries))),
        },
        query => found.reply(scripts, index, query),
    };
    Ok(queries.iter().enumerate().map(reply).collect())
}

/// The parsed output of a script, indexed by path and name.
#[derive(Default)]
struct ScriptOutput<'a> {
    /// The mode, owner and group of each path.
    stats: BTreeMap<&'a str, (u32, Account, Account)>,
    digests: BTreeMap<&'a str, String>,
    contents: BTreeMap<&'a str, &'a str>,
    entries: BTreeMap<&'a str, u64>,
    /// Why a path could not be read: `a` for absent, `p` for permission denied, `x` for untrusted.
    unread: BTreeMap<&'a str, &'a str>,
    units: BTreeMap<&'a str, BTreeMap<&'a str, &'a str>>,
    unit_error: Option<String>,
    /// The drop-ins that override a unit's command or environment.
    overrides: Vec<&'a str>,
    /// The files of units that have changed since systemd's last reload.
    changed_unit_files: Vec<&'a str>,
    packages: BTreeMap<&'a str, &'a str>,
    processes: Vec<(usize, u32)>,
    /// The queries whose user exists.
    users: Vec<usize>,
    /// The free bytes on the file system of each listed directory.
    free: BTreeMap<usize, u64>,
    /// The output of `find` for each listed directory, in base64.
    listed: BTreeMap<usize, &'a str>,
    logs: BTreeMap<usize, (&'a str, &'a str)>,
    /// The encoded text that answers a query, by the index of the query.
    values: BTreeMap<usize, &'a str>,
    /// The lines that answer a query, by the index of the query.
    texts: BTreeMap<usize, Vec<&'a str>>,
    facts: Vec<&'a str>,
    error_lines: Vec<&'a str>,
}

fn text_reply(text: Option<&str>) -> Reply {
    text.map_or(Reply::Absent, |text| Reply::Value(text.into()))
}

/// Returns the name and the version in a line of `packages`.
fn installed_package(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix("installed ")?.split_once(' ')
}

/// Returns the version to install in the output of `apt-cache policy`.
fn candidate(policy: &str) -> Option<&str> {
    let version = policy.lines().find_map(|line| line.trim_start().strip_prefix("Candidate: "))?;
    (version != "(none)").then_some(version)
}

/// Parses an entry from `find`: `4096 1766262000.1234 =HEAD etcd.db`.
fn listed_file(text: &str) -> Option<ListedFile> {
    let mut parts = text.splitn(4, ' ');
    let size = parts.next()?.parse().ok()?;
    let modified = parts.next()?.split('.').next()?.parse().ok()?;
    let head = decode(parts.next()?.strip_prefix('=')?)?;
    Some(ListedFile { name: parts.next()?.to_owned(), size, modified, head })
}

/// Parses the output of `kubeadm_dry_run`: an exit status, and then documents or an error.
fn dry_run(encoded: &str) -> Option<Reply> {
    let output = String::from_utf8(decode(encoded)?).ok()?;
    match output.split_once('\n')? {
        ("0", documents) => Some(Reply::Value(documents.into())),
        // Any other status is not kubeadm's own, as after a timeout. It says nothing of the input.
        ("1" | "3", errors) => {
            let lines = errors.lines().filter(|line| !line.starts_with("To see the stack trace"));
            Some(Reply::failed(lines.collect::<Vec<_>>().join("\n")))
        }
        _ => None,
    }
}

/// Parses the output of `usage`. Linux reports CPU time in ticks of 10 ms (proc_pid_stat(5)).
fn usage(encoded: &str) -> Option<Usage> {
    let text = String::from_utf8(decode(encoded)?).ok()?;
    let mut words = text.splitn(7, ' ');
    let mut number = || words.next()?.parse::<u64>().ok();
    let pid = number()?;
    let ticks = number()?.saturating_add(number()?);
    let read = number()?;
    let inode = number()?;
    let size = number();
    let cpu = Duration::from_millis(ticks.saturating_mul(10));
    let open = match (words.next(), size) {
        (Some(path), Some(size)) => Some((path.to_owned(), size)),
        _ => None,
    };
    Some(Usage { pid, inode, cpu, read, open })
}

/// Parses the output of `disk`. A total of 0 means that the file system has no limit (statfs(2)).
fn disk(text: &str) -> Option<Disk> {
    let numbers =
        text.split(',').map(|number| number.parse().ok()).collect::<Option<Vec<u64>>>()?;
    let [size, free, 1..=u64::MAX, free_inodes, inodes] = numbers[..] else { return None };
    Some(Disk { free: free.saturating_mul(size), free_inodes: (inodes > 0).then_some(free_inodes) })
}

/// Parses an account from `stat`: `alice:1000`, or `UNKNOWN:1000` if it has no name.
fn account(text: &str) -> Account {
    match text.split_once(':') {
        Some(("UNKNOWN", id)) => Account { name: id.to_owned(), id: Some(id.to_owned()) },
        Some((name, id)) => Account { name: name.to_owned(), id: Some(id.to_owned()) },
        None => text.into(),
    }
}

impl<'a> ScriptOutput<'a> {
    fn read(lines: &[&'a str], root: &str) -> ScriptOutput<'a> {
        let mut found = ScriptOutput::default();
        let mut section = "@content";
        let mut unit = Vec::new();
        for &line in lines {
            if section == "@facts" {
                found.facts.push(line);
            } else if let Some(status) = line.strip_prefix("@status ") {
                found.unit(&mut unit);
                if status != "0" && found.unit_error.is_none() {
                    found.unit_error = Some(format!("systemctl show exited with status {status}"));
                }
            } else if line.starts_with('@') {
                section = line;
            } else {
                match section {
                    "@packages" => found.packages.extend(installed_package(line)),
                    "@units" if line.is_empty() => found.unit(&mut unit),
                    "@units" => unit.push(line),
                    "@changed" => found.changed_unit_files.push(line),
                    "@overrides" => found.overrides.push(line),
                    _ if found.line(section, line, root).is_some() => {}
                    _ => found.error_lines.push(line),
                }
            }
        }
        found
    }

    fn unit(&mut self, lines: &mut Vec<&'a str>) {
        let unit: BTreeMap<_, _> = lines.drain(..).filter_map(|l| l.split_once('=')).collect();
        if let Some(id) = unit.get("Id") {
            self.units.insert(id, unit);
        } else if !unit.is_empty() {
            self.unit_error = Some(format!("{unit:?}"));
        }
    }

    /// Parses a line about a path or an indexed query. Returns `None` for an error message.
    fn line(&mut self, section: &str, line: &'a str, root: &str) -> Option<()> {
        let inside = |path: &'a str| path.strip_prefix(root).unwrap_or(path);
        let (kind, rest) = line.split_once(' ')?;
        match (section, kind) {
            ("@stat", mode) => {
                let (owner, rest) = rest.split_once(' ')?;
                let (group, path) = rest.split_once(' ')?;
                let mode = u32::from_str_radix(mode, 16).ok()? & 0o7777;
                self.stats.insert(path.strip_prefix(root)?, (mode, account(owner), account(group)));
            }
            ("@sha", digest) if digest.len() == 64 => {
                self.digests.insert(inside(rest.strip_prefix(' ')?), digest.to_owned());
            }
            (_, "u") => self.users.push(rest.parse().ok()?),
            (_, "a" | "p" | "x") => drop(self.unread.insert(inside(rest), kind)),
            _ => {
                let (first, second) = rest.split_once(' ')?;
                match kind {
                    "c" => drop(self.contents.insert(inside(second), first)),

                    "n" => drop(self.entries.insert(inside(second), first.parse().unwrap_or(0))),
                    "q" => self.processes.push((first.parse().ok()?, second.parse().ok()?)),
                    "f" => drop(self.free.insert(first.parse().ok()?, second.parse().ok()?)),
                    "e" => drop(self.listed.insert(first.parse().ok()?, second)),
                    "v" => drop(self.values.insert(first.parse().ok()?, second)),
                    "t" => self.texts.entry(first.parse().ok()?).or_default().push(second),
                    "l" => drop(self.logs.insert(first.parse().ok()?, second.split_once(' ')?)),
                    _ => return None,
                }
            }
        }
        Some(())
    }

    fn names(&self, index: usize) -> Reply {
        let Some(encoded) = self.listed.get(&index) else { return Reply::Absent };
        let bytes = decode(encoded).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        Reply::Names(text.split_terminator('\0').map(str::to_owned).collect())
    }

    /// A directory that cannot be listed is not empty: it may hold the last copy of a database.
    fn directory_names(&self, host: &str, path: &str, index: usize) -> Result<Reply, WorldError> {
        match self.names(index) {
            Reply::Names(names) if names.iter().any(|name| name.contains('/')) => {
                let detail = format!("{host}: {path} exists, but `find` cannot read it.");
                let help = "Check the directory with `ls`, and its disk with `dmesg`.";
                Err(error::world("Cannot list a directory", detail, help))
            }
            reply => Ok(reply),
        }
    }

    fn listing(&self, index: usize) -> Reply {
        let Some(&free) = self.free.get(&index) else { return Reply::Absent };
        let listed = self.listed.get(&index).and_then(|text| decode(text)).unwrap_or_default();
        let files = String::from_utf8_lossy(&listed).split('\0').filter_map(listed_file).collect();
        Reply::Listing { files, free }
    }

    fn log(&self, index: usize) -> Reply {
        let lines = |text: &str| -> Vec<String> {
            let text = decode(text.trim_start_matches('=')).unwrap_or_default();
            String::from_utf8_lossy(&text).lines().map(str::to_owned).collect()
        };
        let (unit, pod) = self.logs.get(&index).copied().unwrap_or_default();
        Reply::Log { unit: lines(unit), pod: lines(pod) }
    }

    /// Joins the lines that answer a query, without the empty ones.
    fn text(&self, index: usize) -> Reply {
        let Some(lines) = self.texts.get(&index) else { return Reply::Absent };
        let text: String =
            lines.iter().filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect();
        Reply::Value(text.into())
    }

    /// Parses the text that answers a query, if there is any.
    fn parsed(&self, index: usize, parse: impl Fn(&str) -> Reply) -> Reply {
        let bytes = self.values.get(&index).and_then(|encoded| decode(encoded));
        bytes.map_or(Reply::Absent, |bytes| parse(&String::from_utf8_lossy(&bytes)))
    }

    fn reply(&self, scripts: &Scripts, index: usize, query: &Query) -> Result<Reply, WorldError> {
        let Scripts { name: host, root, .. } = scripts;
        path::check_query(host, query)?;
        match query {
            Query::File { path, .. } | Query::Directory { path }
                if self.unread.get(&**path) == Some(&"a") =>
            {
                Ok(Reply::Absent)
            }
            Query::File { path, content } => self.file(host, path, content),
            Query::Directory { path } => self.directory(host, path),
            Query::Unit { name } => self.unit_reply(host, name),
            Query::Package { name } => {
                let version = self.packages.get(&**name).copied();
                Ok(version.map_or(Reply::Absent, |version| Reply::Value(version.into())))
            }
            Query::Process { .. } | Query::Executable { .. } | Query::Locked { .. } => {
                let mine = self.processes.iter().filter(|(query, _)| *query == index);
                Ok(Reply::Processes(mine.map(|(_, pid)| *pid).collect()))
            }
            Query::Readers { path, .. } => {
                let path = format!("{root}{path}");
                Ok(self.parsed(index, |text| Reply::Processes(readers::of(text, &path))))
            }
            Query::MissingMount { .. } => {
                Ok(self.parsed(index, |text| text_reply(mounts::missing(text).as_deref())))
            }
            Query::MountPoint { .. } => {
                Ok(self.parsed(index, |text| text_reply(mounts::containing(text).as_deref())))
            }
            Query::PackageCandidate { .. } => {
                Ok(self.parsed(index, |text| text_reply(candidate(text))))
            }
            Query::User { name } if self.users.contains(&index) => {
                Ok(Reply::Value(name.as_str().into()))
            }
            Query::User { .. } => Ok(Reply::Absent),
            Query::Log { .. } => Ok(self.log(index)),
            Query::Disk { .. } => Ok(self
                .values
                .get(&index)
                .and_then(|text| disk(text))
                .map_or(Reply::Absent, Reply::Disk)),
            Query::Certificates { .. } | Query::Clock => Ok(self.text(index)),
            Query::KubeadmVersion
            | Query::KubeletVersion
            | Query::OtherOwner { .. }
            | Query::SshClient
            | Query::Unmet(_)
            | Query::SourceAddress { .. } => {
                let path = self.values.get(&index).and_then(|path| decode(path));
                let text = |path: Vec<u8>| Reply::Value((&*String::from_utf8_lossy(&path)).into());
                Ok(path.map_or(Reply::Absent, text))
            }
            Query::KubeadmDryRun { .. } => {
                Ok(self.values.get(&index).and_then(|text| dry_run(text)).unwrap_or(Reply::Absent))
            }
            Query::RaftLog { .. } | Query::TerminatingPod { .. } | Query::PackageHold { .. } => {
                Ok(self.values.get(&index).map_or(Reply::Absent, |_| Reply::Done))
            }
            Query::ProcessSettings { .. } => Ok(self.parsed(index, process_settings::reply)),
            Query::Usage { .. } => Ok(self
                .values
                .get(&index)
                .and_then(|text| usage(text))
                .map_or(Reply::Absent, Reply::Usage)),
            Query::Runs { .. } => {
                Ok(self.parsed(index, |text| Reply::Runs(Box::new(evidence::runs(text)))))
            }
            Query::Connections { to } => Ok(self
                .parsed(index, |text| Reply::Connections(evidence::connections(text, to.len())))),
            Query::Tunnel { .. } => Ok(self.parsed(index, evidence::tunnel_response)),
            Query::Firewalls => {
                Ok(self.parsed(index, |text| Reply::Firewalls(evidence::firewalls(text))))
            }
            Query::Inventory { tools, modules } => Ok(self.parsed(index, |text| {
                Reply::Inventory(Box::new(inventory::parse(text, tools, modules)))
            })),
            Query::Listing { .. } => Ok(self.listing(index)),
            Query::Names { path } => self.directory_names(host, path, index),
            Query::PathWalk { .. } => Ok(self.names(index)),
            Query::Facts | Query::Http { .. } | Query::Api { .. } => {
                Err(error::world("Unsupported query", format!("{host}: {query:?}"), ""))
            }
        }
    }

    /// Returns the error for a path that could not be read.
    fn read_error(&self, host: &str, path: &str, wanted: &str) -> WorldError {
        let step = format!("read {path}");
        let about = self.error_lines.iter().copied().filter(|line| line.contains(path));
        let text = match self.unread.get(path) {
            Some(&"p") => "Permission denied".to_owned(),
            _ if about.clone().next().is_none() => format!("Not a {wanted}"),
            _ => about.collect::<Vec<_>>().join("\n"),
        };
        if self.unread.get(path) == Some(&"x") {
            return error::untrusted_path(host, &step, &text);
        }
        error::step_failed(host, &step, &text)
    }

    fn file(&self, host: &str, path: &str, want: &WantContent) -> Result<Reply, WorldError> {
        let unreadable = || self.read_error(host, path, "file");
        let (mode, owner, group) = self.stats.get(path).cloned().ok_or_else(unreadable)?;
        let digest = self.digests.get(path).ok_or_else(unreadable)?;
        let content = self.contents.get(path).and_then(|content| decode(content));
        // The file may have changed between hashing and reading, so hash the content if present.
        let sha256 = content.as_deref().map_or_else(|| digest.clone(), sha256_hex);
        let wanted = want.wants(&sha256);
        if wanted && content.is_none() {
            return Err(self.read_error(host, path, "file"));
        }
        let content = if wanted { content.map(Arc::from) } else { None };
        Ok(Reply::File(FileReply { mode, owner, group, sha256, content }))
    }

    fn directory(&self, host: &str, path: &str) -> Result<Reply, WorldError> {
        match (self.stats.get(path).cloned(), self.entries.get(path).copied()) {
            (Some((mode, owner, group)), Some(entries)) => {
                Ok(Reply::Directory { mode, owner, group, entries })
            }
            _ => Err(self.read_error(host, path, "directory")),
        }
    }

    fn needs_reload(&self, name: &str, files: &[&str]) -> bool {
        let is_flagged = |name: &str| {
            self.units.get(name).and_then(|unit| unit.get("NeedDaemonReload")) == Some(&"yes")
        };
        if !is_flagged(name) {
            return false;
        }
        if !is_flagged(unit_reload::UNIT_WITHOUT_FILES) {
            return true;
        }
        self.changed_unit_files.iter().any(|path| unit_reload::is_own_edit(path, name, files))
    }

    fn unit_reply(&self, host: &str, name: &str) -> Result<Reply, WorldError> {
        let unit = match (self.units.get(name), &self.unit_error) {
            (Some(unit), _) => unit,
            (None, None) => return Ok(Reply::Absent),
            (None, Some(trouble)) => {
                return Err(error::step_failed(host, &format!("systemctl show {name}"), trouble));
            }
        };
        let get = |key: &str| unit.get(key).copied().unwrap_or_default();
        if get("LoadState") == "not-found" && get("ActiveState") == "inactive" {
            return Ok(Reply::Absent);
        }
        let fragment = Some(get("FragmentPath")).filter(|path| !path.is_empty());
        let drop_ins = get("DropInPaths").split_whitespace();
        let files: Vec<&str> = fragment.into_iter().chain(drop_ins.clone()).collect();
        let needs_reload = self.needs_reload(name, &files);
        let overrides = drop_ins.filter(|path| self.overrides.contains(path));
        Ok(Reply::Unit(UnitReply {
            active: get("ActiveState").to_owned(),
            enabled: get("UnitFileState").to_owned(),
            needs_reload,
            files: files.into_iter().map(str::to_owned).collect(),
            overrides: overrides.map(str::to_owned).collect(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::process::Command;

    use super::LIBRARY;

    /// Tests a closed port, while the host's count of ICMP errors takes these values in turn.
    fn is_blocked(counts: &str) -> bool {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let script = format!(
            "{LIBRARY}SCALE=5
             icmp_errors() {{ read -r count <&3; echo \"$count\"; }}
             printf '%s\\n' {counts} | {{ reachable 127.0.0.1 {port} 3<&0; [ -n \"$why\" ]; }}"
        );
        Command::new("sh").args(["-c", &script]).output().unwrap().status.success()
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn only_errors_that_come_with_each_attempt_show_a_firewall() {
        // Each attempt reads the count twice, and so does the pause after it.
        assert!(is_blocked("0 1 1 1  1 2 2 2  2 3 3 3  3 4 4 4"));
        assert!(!is_blocked("0 0"));
        assert!(!is_blocked("0 1 1 1  1 2 2 2  2 2"));
        assert!(!is_blocked("0 1 2 3  4 5 6 7  8 9 10 11  12 13 14 15"));
    }
}
