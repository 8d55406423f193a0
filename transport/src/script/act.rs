//! Compiles steps into a shell script, and parses its output into replies.
//!
//! The reasons for three rules of `act.sh` are here, because the script is sent to every host.
//!
//! Root follows no link that another user can replace (`pinned`), and commands that write in a
//! user's directory run as that user. Files are not written as that user, because a file of root's
//! may have to be placed there.
//!
//! A file gets its content, owner and mode in a private directory next to its destination
//! (`receive`). Changing it through an open descriptor would not do: a shell creates files with
//! mode 0666, a default ACL overrides the umask, and a reader could open the file before `chmod`.
//!
//! Packages are installed and removed with `SYSTEMD_OFFLINE=1`, so that their scripts cannot start
//! or stop etcd. They are never purged, because purging Debian's `etcd-server` deletes all data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::world::{
    Content, Expect, Op, PROXY_FILE, Reply, StepResults, Tracker, WorldError,
};

use super::{Answer, Request, Scripts, body, decode, start};
use crate::account::is_valid_name;
use crate::compression::CompressedFiles;
use crate::path::{check_step, parent, temp_path};
use crate::{error, sh};

const LIBRARY: &str = include_str!("act.sh");
/// The steps that involve the kubelet. They use functions of `start.sh`.
const PODS: &str = include_str!("pod.sh");
/// The manifest of the pod that pulls an image. It is that of the test pod of a member with the
/// default name, whose next plan therefore finds a leftover.
const PULL_POD_FILE: &str = "quorate-test-etcd.yaml";

/// The timeout in seconds to start or stop a unit. It exceeds systemd's default of 90 s.
const UNIT_LIMIT: u64 = 120;
/// The timeout in seconds to download and install packages.
const PACKAGES_LIMIT: u64 = 600;
/// The time in seconds to wait for the package manager's lock.
const PACKAGES_LOCKED: u64 = 300;
/// The timeout in seconds to pull an image.
const IMAGE_LIMIT: u64 = 600;
/// The timeout in seconds for `systemctl daemon-reload`.
const RELOAD_LIMIT: u64 = 60;

/// Builds the script that runs the steps of several objects.
pub(crate) fn request(
    scripts: &Scripts,
    objects: &[Vec<Op>],
    pods: &start::PodSettings,
    compressed: &CompressedFiles,
) -> Request {
    let script = scripts.preamble() + LIBRARY;
    let mut writer = Writer { root: &scripts.root, script, payload: vec![], compressed };
    let involves_kubelet =
        |op: &Op| matches!(op, Op::PullImage { .. } | Op::TestPod { .. } | Op::StopOrphan { .. });
    if objects.iter().flatten().any(involves_kubelet) {
        writer.script.extend([start::LIBRARY, &pods.assignments(), PODS]);
    }
    for (index, ops) in objects.iter().enumerate() {
        writer.object(index, ops);
    }
    writer.script.push_str("printf '@end\\n'\n");
    let limit = Duration::from_secs(60 + objects.iter().flatten().map(extra_timeout).sum::<u64>());
    Request {
        compressed: compressed.clone(),
        ..Request::new(&writer.script, &writer.payload, limit)
    }
}

/// Returns the seconds that a step adds to the base timeout.
fn extra_timeout(op: &Op) -> u64 {
    match op {
        Op::Unit { .. } => UNIT_LIMIT + 10,
        Op::DaemonReload => RELOAD_LIMIT + 10,
        Op::RemoveTree { .. } | Op::KeepCopy { .. } | Op::Validate { .. } | Op::Chown { .. } => 120,
        // Allows for updating the package lists and waiting for the package manager's lock.
        Op::InstallPackages { .. }
        | Op::InstallKernelModules { .. }
        | Op::RemovePackages { .. } => 3 * (PACKAGES_LIMIT + PACKAGES_LOCKED),
        Op::HoldPackages { .. } => PACKAGES_LIMIT + PACKAGES_LOCKED,
        Op::PullImage { .. } | Op::TestPod { .. } => IMAGE_LIMIT + 10,
        Op::Run { limit, .. } => limit.as_secs() + 10,
        // Assumes a slow link of 100 kB/s.
        Op::WriteFile { content, .. } => content.size().map_or(0, |size| size / 100_000),
        _ => 0,
    }
}

struct Writer<'a> {
    root: &'a str,
    script: String,
    payload: Vec<&'a Content>,
    compressed: &'a CompressedFiles,
}

impl<'a> Writer<'a> {
    fn path(&self, path: &str) -> String {
        sh::quote(&format!("{}{path}", self.root))
    }

    /// Returns the quoted parent directory of a path.
    fn directory(&self, path: &str) -> String {
        sh::quote(parent(&format!("{}{path}", self.root)))
    }

    /// Returns the size of the compressed form of a file, if it is sent that way.
    fn compressed_size(&self, content: &Content) -> Option<u64> {
        let Content::File(file) = content else { return None };
        Some(self.compressed.get(&file.sha256)?.size)
    }

    /// Returns the number of bytes that a file takes in the input.
    fn sent_size(&self, content: &Content) -> Option<u64> {
        self.compressed_size(content).or(content.size())
    }

    /// Writes the steps of one object as a chain of commands that stops at the first failure.
    fn object(&mut self, index: usize, ops: &'a [Op]) {
        let size = |op: &Op| match op {
            Op::WriteFile { content, .. } => self.sent_size(content).map_or(0, |size| size + 2),
            _ => 0,
        };
        let mut chain = vec![format!("object {index} {}", ops.iter().map(size).sum::<u64>())];
        let mut unsynced = BTreeSet::new();
        let stages = |position: &usize| {
            matches!(ops[*position], Op::WriteFile { .. }) || validates_new_file(ops, *position)
        };
        let first = (0..ops.len()).find(stages);
        for (position, op) in ops.iter().enumerate() {
            if first == Some(position) {
                self.stage_all(ops, position, &mut chain);
            }
            match op {
                Op::WriteFile { path, .. }
                | Op::RemoveFile { path, .. }
                | Op::HideFile { path } => drop(unsynced.insert(self.directory(path))),
                _ => sync_dirs(&mut unsynced, &mut chain),
            }
            if !untouched_before(ops, position) {
                chain.extend(self.expect(op));
            }
            chain.push(self.command(ops, position));
            chain.extend(self.sync(op));
            if position + 1 == ops.len() {
                sync_dirs(&mut unsynced, &mut chain);
            }
            chain.push("ok".to_owned());
        }
        self.script.push_str(&chain.join(" &&\n"));
        self.script.push_str("\nfinish\n");
    }

    /// Returns the command that makes a step durable, unless it only adds or removes a file.
    fn sync(&self, op: &Op) -> Option<String> {
        let system = ["/etc", "/usr", "/var/lib"].into_iter();
        let paths: BTreeSet<&str> = match op {
            Op::MakeDir { path, .. }
            | Op::MakeMissingDir { path, .. }
            | Op::RemoveDir { path }
            | Op::RemoveTree { path, .. }
            | Op::SetAside { path, .. }
            | Op::Link { link: path, .. } => {
                return Some(format!("sync_dirs {} {}", self.path(path), self.directory(path)));
            }
            Op::KeepCopy { copy, .. } => [&**copy].into(),
            Op::Chown { paths, .. } => paths.iter().map(String::as_str).collect(),
            Op::InstallPackages { .. }
            | Op::InstallKernelModules { .. }
            | Op::RemovePackages { .. }
            | Op::HoldPackages { .. }
            | Op::PullImage { .. } => system.collect(),
            // A command writes to the system or to a path in its arguments. A job syncs by itself.
            Op::Run { argv, .. } if argv.first()? != "systemctl" => {
                let words = argv.iter().skip(1).filter_map(|word| word.rsplit('=').next());
                system.chain(words.filter(|word| word.starts_with('/'))).collect()
            }
            _ => return None,
        };
        let mut command = "sync_file_systems".to_owned();
        for path in paths {
            command.push(' ');
            command.push_str(&self.path(path));
        }
        Some(command)
    }

    /// Writes all files of an object to temporary paths, and checks their preconditions.
    fn stage_all(&mut self, ops: &'a [Op], from: usize, chain: &mut Vec<String>) {
        let mut temporary = Vec::new();
        for (at, op) in ops.iter().enumerate().skip(from) {
            let Op::WriteFile { path, mode, owner, group, content, .. } = op else { continue };
            let staging = self.path(&temp_path(&staged_as(path, &ops[..at])));
            chain.push(format!(
                "stage {at} {dir} {staging} {size} {mode:04o} {accounts}{encoding}",
                dir = self.directory(path),
                size = self.sent_size(content).unwrap_or_default(),
                encoding = if self.compressed_size(content).is_some() { " gzip" } else { "" },
                accounts = sh::join([owner, group]),
            ));
            if let Content::File(file) = content {
                chain.push(format!("is_same {staging} {}", file.sha256));
            }
            self.payload.push(content);
            temporary.push(staging);
        }
        chain.push(format!("try sync -- {}", temporary.join(" ")));
        for (at, op) in ops.iter().enumerate().skip(from) {
            if untouched_before(ops, at) {
                chain.extend(self.expect(op));
            }
        }
    }

    /// The check that must hold before a file is replaced or removed.
    fn expect(&self, op: &Op) -> Option<String> {
        let (path, expect, new) = match op {
            Op::WriteFile { path, expect, content, .. } => {
                (path, expect, content.sha256().unwrap_or_else(|| "-".to_owned()))
            }
            Op::RemoveFile { path, expect } => (path, expect, "-".to_owned()),
            _ => return None,
        };
        let old = match expect {
            Expect::Anything => return None,
            Expect::AbsentOrSame => "-",
            Expect::AbsentOrCommentsOnly => "#",
            Expect::Present => "+",
            Expect::Sha256(sha256) => sha256,
        };
        Some(format!("expect {} {new} {}", self.path(path), sh::quote(old)))
    }

    fn command(&self, ops: &[Op], at: usize) -> String {
        match &ops[at] {
            Op::KeepCopy { path, copy } => {
                let paths = [path, &temp_path(copy), copy].map(|path| self.path(path));
                format!("keep_copy {}", paths.join(" "))
            }
            Op::Link { path, link } => {
                format!("try at {} hard_link {}", self.path(link), self.path(path))
            }
            Op::Validate { path, args, prints } => {
                let path = if validates_new_file(ops, at) { &temp_path(path) } else { path };
                let line = sh::quote(prints.as_deref().unwrap_or_default());
                format!("validate {line} {} {}", self.path(path), sh::join(args))
            }
            Op::WriteFile { path, content, .. } => {
                let staging = self.path(&temp_path(&staged_as(path, &ops[..at])));
                let path = self.path(path);
                match content {
                    Content::File(file) => {
                        format!("place {staging} {path} && remember_upload {path} {}", file.sha256)
                    }
                    _ => format!("place {staging} {path}"),
                }
            }
            Op::RemoveFile { path, .. } => format!("remove {}", self.path(path)),
            Op::HideFile { path } => format!("hide {}", self.path(path)),
            Op::MakeDir { path, mode, owner, group } => format!(
                "make_dir {at} {} {} {mode:04o} {}",
                self.directory(path),
                self.path(path),
                sh::quote(&format!("{owner}:{group}"))
            ),
            Op::MakeMissingDir { path, owner } => format!(
                "make_missing_dir {at} {} {} 0755 {}",
                self.directory(path),
                self.path(path),
                sh::quote(&format!("{owner}:{owner}"))
            ),
            Op::Chown { paths, owner, from } => {
                let from = sh::quote(from.as_deref().unwrap_or_default());
                let paths: Vec<_> = paths.iter().map(|path| self.path(path)).collect();
                format!("change_owner {} {from} {}", sh::quote(owner), paths.join(" "))
            }
            Op::RemoveDir { path } => format!("remove_dir {}", self.path(path)),
            Op::RemoveTree { path, .. } => format!("tree {}", self.path(path)),
            Op::SetAside { path, .. } => format!("set_aside {}", self.path(path)),
            Op::PullImage { image } => {
                format!("pull_image {IMAGE_LIMIT} {} {PULL_POD_FILE}", sh::quote(image))
            }
            Op::TestPod { manifest, image } => {
                format!("test_pod {IMAGE_LIMIT} {} {}", self.path(manifest), sh::quote(image))
            }
            Op::StopOrphan { locked, older_than: None } => {
                format!("stop_orphan {}", self.path(locked))
            }
            Op::StopOrphan { locked, older_than: Some(file) } => {
                format!("stop_older_than {} {}", self.path(file), self.path(locked))
            }
            Op::DaemonReload => format!("run {RELOAD_LIMIT} systemctl daemon-reload"),
            Op::Unit { name, verb } => {
                format!("unit {UNIT_LIMIT} {} {}", verb.as_str(), sh::quote(name))
            }
            Op::InstallPackages { packages } => {
                format!("install {PACKAGES_LIMIT} {} {}", self.path(PROXY_FILE), sh::join(packages))
            }
            Op::InstallKernelModules { modules } => {
                let proxy_file = self.path(PROXY_FILE);
                format!(
                    "install_kernel_modules {PACKAGES_LIMIT} {proxy_file} {}",
                    sh::join(modules)
                )
            }
            Op::HoldPackages { packages, is_held } => {
                let verb = if *is_held { "hold" } else { "unhold" };
                format!(
                    "retry_while_locked {PACKAGES_LIMIT} apt-mark {verb} -- {}",
                    sh::join(packages)
                )
            }
            Op::RemovePackages { packages } => {
                format!("uninstall {PACKAGES_LIMIT} {}", sh::join(packages))
            }
            Op::Run { argv, limit, .. } => run(argv, limit.as_secs()),
            Op::Compute { .. } | Op::Call { .. } | Op::Await { .. } => {
                "fail x 'this step cannot run on a host'".to_owned()
            }
        }
    }
}

/// Returns the call that runs a command. The error of a oneshot unit is read from the journal.
fn run(argv: &[String], seconds: u64) -> String {
    match argv {
        [systemctl, verb, unit] if systemctl == "systemctl" && verb == "restart" => {
            format!("job {seconds} {}", sh::quote(unit))
        }
        _ => format!("run {seconds} {}", sh::join(argv)),
    }
}

/// Syncs the changed directories to disk. The script skips any that no longer exist.
fn sync_dirs(dirs: &mut BTreeSet<String>, chain: &mut Vec<String>) {
    if !dirs.is_empty() {
        let words: Vec<_> = std::mem::take(dirs).into_iter().collect();
        chain.push(format!("sync_dirs {}", words.join(" ")));
    }
}

/// Returns the path after which the temporary file of a write is named. All files are staged at
/// once, so it must differ from that of each `earlier` write to the same path.
pub(crate) fn staged_as(path: &str, earlier: &[Op]) -> String {
    let writes_it = |op: &&Op| matches!(op, Op::WriteFile { path: other, .. } if other == path);
    match earlier.iter().filter(writes_it).count() {
        0 => path.to_owned(),
        count => format!("{path}.quorate{count}"),
    }
}

/// Returns true if the step validates an executable that a later step writes.
pub(crate) fn validates_new_file(ops: &[Op], at: usize) -> bool {
    let Op::Validate { path, .. } = &ops[at] else { return false };
    ops[at..].iter().any(|op| matches!(op, Op::WriteFile { path: written, .. } if written == path))
}

/// True if no earlier step changes the path of this write, so that it can be checked first.
pub(crate) fn untouched_before(ops: &[Op], at: usize) -> bool {
    let Op::WriteFile { path, .. } = &ops[at] else { return false };
    !ops[..at].iter().any(|op| match op {
        Op::WriteFile { path: other, .. }
        | Op::RemoveFile { path: other, .. }
        | Op::HideFile { path: other } => path == other,
        Op::RemoveTree { path: tree, .. } | Op::SetAside { path: tree, .. } => {
            path.starts_with(&format!("{tree}/"))
        }
        _ => false,
    })
}

/// True if a text contains only comments and blank lines.
pub(crate) fn sets_nothing(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    text.lines().map(str::trim_start).all(|line| line.is_empty() || line.starts_with('#'))
}

/// Validates a step before it is sent to the host.
pub(crate) fn check(host: &str, op: &Op) -> Result<(), WorldError> {
    check_step(host, op)?;
    let (Op::WriteFile { owner, group, .. } | Op::MakeDir { owner, group, .. }) = op else {
        return Ok(());
    };
    let why = if matches!(op, Op::WriteFile { content: Content::Unknown, .. }) {
        "its content is not known"
    } else if !is_valid_name(owner) || !is_valid_name(group) {
        "its owner or group is not a valid name"
    } else {
        return Ok(());
    };
    Err(error::step_failed(host, &op.to_string(), why))
}

/// Parses the results of each object. An object that was not started yields `None`.
pub fn parse(scripts: &Scripts, objects: &[Vec<Op>], answer: &Answer) -> Vec<Option<StepResults>> {
    let (lines, complete) = body(answer, "act").unwrap_or_default();
    let mut started = lines.split(|line| line.starts_with("o ")).skip(1);
    let outcome = |ops: &Vec<Op>| Some(results(scripts, ops, started.next()?));
    let mut outcomes: Vec<_> = objects.iter().map(outcome).collect();
    let aborted = lines.contains(&"@abort");
    let last = objects.iter().zip(&mut outcomes).rfind(|(_, outcome)| outcome.is_some());
    if let Some((ops, Some(last))) = last
        && !complete
        && !aborted
        && last.failed.is_none()
    {
        let step = ops.get(last.replies.len());
        last.failed = Some(error::lost(&scripts.name, step, answer));
    }
    outcomes
}

/// Updates each object's tracker from the output that has arrived so far.
pub fn track(trackers: &[Tracker], output: &[u8]) {
    if trackers.is_empty() {
        return;
    }
    let lines = output.split(|byte| *byte == b'\n').skip_while(|line| *line != b"@quorate act");
    let lines: Vec<&[u8]> = lines.collect();
    for (tracker, object_lines) in
        trackers.iter().zip(lines.split(|line| line.starts_with(b"o ")).skip(1))
    {
        tracker.send_modify(|progress| {
            progress.done = object_lines.iter().filter(|line| **line == b"d").count()
        });
    }
}

/// Reads the results of one object's steps.
fn results(scripts: &Scripts, ops: &[Op], lines: &[&str]) -> StepResults {
    let mut results = StepResults { replies: vec![], failed: None };
    let mut made: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for line in lines {
        let current = results.replies.len();
        match line.split_once(' ') {
            None if *line == "d" => {
                let made = made.remove(&current).unwrap_or_default();
                results.replies.push(match ops.get(current) {
                    Some(Op::WriteFile { .. }) => Reply::Written { made },
                    Some(Op::MakeDir { .. }) if !made.is_empty() => Reply::Written { made },
                    _ => Reply::Done,
                });
            }
            Some(("m", dir)) => {
                let (position, path) = dir.split_once(' ').unwrap_or_default();
                if let Ok(position) = position.parse::<usize>()
                    && let Some(path) = path.strip_prefix(&*scripts.root)
                {
                    made.entry(position).or_default().push(path.to_owned());
                }
            }
            Some(("f", failure)) => {
                let staged = failure.get(1..).and_then(|rest| rest.split(' ').next()?.parse().ok());
                let op = ops.get(staged.unwrap_or(current));
                results.failed = Some(self::failure(scripts, op, failure));
            }
            _ => {}
        }
    }
    results
}

fn failure(scripts: &Scripts, op: Option<&Op>, failure: &str) -> WorldError {
    let (kind, text) = failure.split_once(' ').unwrap_or((failure, ""));
    let text = String::from_utf8_lossy(&decode(text).unwrap_or_default()).into_owned();
    let host = &scripts.name;
    let path = text.strip_prefix(&*scripts.root).unwrap_or(&text);
    let step = op.map_or("sync changes to disk".to_owned(), Op::to_string);
    // The position of a staged file can follow the kind.
    match (kind.trim_end_matches(|c: char| c.is_ascii_digit()), op) {
        ("c", _) => error::conflict(host, path, "not what the plan expected"),
        ("g", _) => error::conflict(host, path, "missing"),
        ("t", _) => error::step_timed_out(host, &step, &text),
        ("u", _) => error::untrusted_path(host, &step, &text),
        (_, Some(Op::TestPod { .. })) => error::test_pod_failed(host, &step, &text),
        _ => error::step_failed(host, &step, &text),
    }
}
