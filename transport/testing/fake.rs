//! In-memory fake hosts for testing the layers above the transport. Stricter than real hosts.
//!
//! A file exists only if the test created it. A query for a unit, URL or call that the test did not
//! stub is an error instead of "absent", so that a typo cannot pass for a missing resource.

mod fake_certificates;
mod fake_programs;

pub use self::fake_certificates::ANY_TIME;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::digest::sha256_hex;
use quorate_engine::value::Value;
use quorate_engine::world::{
    Content, Disk, Expect, FileReply, Host, ListedFile, Op, Query, Reply, Requirement,
    StartRequirement, Step, StepResults, Tracker, UnitReply, WantContent, WorldError,
};
use serde_json::Value as Json;

use super::machine::{Answers, Machine, Stream};
use super::script::Answer;
use super::script::act::{sets_nothing, untouched_before};
use super::services::ServiceApi;
use super::{Hosts, error, path};

/// Simulates the services on fake hosts. It sees their files and answers queries to the services.
pub trait ServiceSimulator: Send + Sync {
    /// Called after a step ran on a host. `removed` lists the files that the step deleted.
    fn after_step(&self, host: &str, world: &mut World, removed: &[String]);
    /// Called after a command ran on a host, before [`ServiceSimulator::after_step`].
    fn after_command(&self, host: &str, world: &mut World, argv: &[String]);
    /// Called before a host is queried.
    fn before_query(&self, host: &str, world: &mut World);
    /// Answers [`Query::Http`] or [`Query::Api`]. Returns `None` to use the test's stub.
    fn answer(&self, host: &str, world: &World, query: &Query) -> Option<Reply>;
    /// Executes [`Op::Call`].
    fn change(&self, world: &mut World, request: &Json) -> Result<(), String>;
}

/// All fake hosts of a test, by name.
#[derive(Clone, Default)]
pub struct Fakes {
    hosts: Arc<Mutex<BTreeMap<String, Arc<Fake>>>>,
    simulator: Option<Arc<dyn ServiceSimulator>>,
}

impl Hosts {
    /// Returns an empty set of connections, with the hosts of the transport `fake`.
    pub fn with_fakes(fakes: Fakes, api: Option<Arc<dyn ServiceApi>>) -> Hosts {
        Hosts { fakes, api, ..Hosts::default() }
    }

    /// Opens the fake with a host's name. One that is called `NAME@ADDRESS` takes precedence, so
    /// that two machines can have the same name.
    pub(super) fn open_fake(&self, host: &Host) -> Result<Arc<dyn Machine>, WorldError> {
        let qualified = self.fakes.machine(&format!("{host}@{}", host.address()));
        qualified.or_else(|_| self.fakes.machine(&host.name))
    }
}

impl Fakes {
    /// Creates a set of hosts whose services are simulated.
    pub fn with_simulator(simulator: Arc<dyn ServiceSimulator>) -> Fakes {
        Fakes { simulator: Some(simulator), ..Fakes::default() }
    }

    /// Returns the host with this name, creating an empty one if needed.
    pub fn host(&self, name: &str) -> Arc<Fake> {
        let simulator = self.simulator.clone();
        let new = || Arc::new(Fake { name: name.to_owned(), world: Mutex::default(), simulator });
        self.hosts().entry(name.to_owned()).or_insert_with(new).clone()
    }

    /// Returns a deep copy of all hosts that uses a different simulator.
    pub fn copy(&self, simulator: Arc<dyn ServiceSimulator>) -> Fakes {
        let copy = Fakes::with_simulator(simulator);
        for (name, host) in &*self.hosts() {
            *copy.host(name).world() = host.world().clone();
        }
        copy
    }

    /// Returns the names of all hosts.
    pub fn names(&self) -> Vec<String> {
        self.hosts().keys().cloned().collect()
    }

    /// Returns the number of steps that all hosts together have run.
    pub fn steps(&self) -> usize {
        self.hosts().values().map(|host| host.world().done.len()).sum()
    }

    /// Renames a host.
    pub fn rename(&self, old: &str, new: &str) {
        let mut hosts = self.hosts();
        let host = hosts.remove(old);
        hosts.extend(host.map(|host| (new.to_owned(), host)));
    }

    pub(super) fn machine(&self, name: &str) -> Result<Arc<dyn Machine>, WorldError> {
        match self.hosts().get(name) {
            Some(host) => Ok(host.clone()),
            None => {
                Err(error::world("Host unreachable", format!("{name}: no such fake host."), ""))
            }
        }
    }

    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Fake>>> {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An in-memory host.
pub struct Fake {
    name: String,
    world: Mutex<World>,
    simulator: Option<Arc<dyn ServiceSimulator>>,
}

/// A fault to inject after a given number of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFault {
    /// The next step fails and changes nothing.
    Fail,
    /// The next step runs, but the connection drops before its result arrives.
    Drop,
    /// The connection drops before the next step reaches the host.
    DropEarly,
    /// The next write fails with a full disk. Other steps succeed.
    DiskFull,
    /// The host is unreachable.
    Unreachable,
}

/// Returns the bytes that a step writes. A missing local file is empty.
fn bytes_of(content: &Content) -> Option<Vec<u8>> {
    match content {
        Content::File(file) => Some(std::fs::read(&file.path).unwrap_or_default()),
        _ => content.bytes().map(<[u8]>::to_vec),
    }
}

/// The contents of a host, which tests can read and change.
#[derive(Clone, Default)]
pub struct World {
    /// The files by path.
    pub files: BTreeMap<String, FakeFile>,
    /// The mode, owner and group of each directory, including all parents.
    pub directories: BTreeMap<String, (u32, String, String)>,
    /// The systemd units by name. `None` marks a unit that does not exist.
    pub units: BTreeMap<String, Option<UnitReply>>,
    /// The number of metrics queries that will fail because the connection drops.
    pub dropped_queries: usize,
    /// The number of times that each unit was started.
    pub starts: BTreeMap<String, u32>,
    /// The number of times that each unit was reloaded.
    pub reloads: BTreeMap<String, u32>,
    /// Versions of the installed packages by name.
    pub packages: BTreeMap<String, String>,
    /// The packages that are held.
    pub held: BTreeSet<String>,
    /// The number of reboots that steps have started.
    pub reboots: u32,
    /// Whether the host stays off when it is rebooted.
    pub fails_to_boot: bool,
    /// The address that SSH connections come from.
    pub ssh_client: Option<String>,
    /// By destination, the address that connections leave from.
    pub source_addresses: BTreeMap<String, String>,
    /// The requirements that the host does not meet, with the reasons.
    pub unmet: BTreeMap<Requirement, &'static str>,
    /// The system users that were created.
    pub users: BTreeSet<String>,
    /// Images that the host does not have and cannot pull.
    pub missing_images: BTreeSet<String>,
    /// The mount points besides the root.
    pub mounted: BTreeSet<String>,
    /// Mount points that are configured but not mounted.
    pub unmounted: BTreeSet<String>,
    /// The file systems whose free space is known, by mount point.
    pub disks: BTreeMap<String, Disk>,
    /// The names of the executables that are not installed.
    pub missing_executables: BTreeSet<String>,
    /// Command lines by PID.
    pub processes: BTreeMap<u32, Vec<String>>,
    /// The error lines in the unit logs.
    pub log: Vec<String>,
    /// The runs of the host's member, if the host has a record of them.
    pub runs: Option<quorate_engine::world::Runs>,
    /// The firewalls that the host reports. They block nothing by themselves.
    pub firewalls: Vec<quorate_engine::world::Firewall>,
    /// The stubbed responses by URL.
    pub http: BTreeMap<String, Reply>,
    /// The response to [`Query::Facts`], if any.
    pub facts: Option<Value>,
    /// The response to [`Query::Inventory`], if any.
    pub inventory: Option<quorate_engine::world::Inventory>,
    /// Every query received, in order.
    pub queries: Vec<Query>,
    /// Every step executed, in order.
    pub done: Vec<Op>,
    /// The files that steps deleted together with their directory, in order.
    pub deleted: Vec<(String, FakeFile)>,
    /// The number of round trips.
    pub round_trips: usize,
    /// The number of steps until the next injected fault, and the fault.
    pub fault: Option<(usize, HostFault)>,
}

/// A file of a fake host.
#[derive(Clone, Debug, PartialEq)]
pub struct FakeFile {
    /// The permission bits.
    pub mode: u32,
    /// The name of the owner.
    pub owner: String,
    /// The name of the group.
    pub group: String,
    /// The bytes.
    pub content: Vec<u8>,
}

impl Fake {
    /// Returns the contents of the host.
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a file and its parent directories.
    pub fn put(&self, path: &str, mode: u32, content: &[u8]) {
        let root = || "root".to_owned();
        let file = FakeFile { mode, owner: root(), group: root(), content: content.to_vec() };
        self.world().put(path, file);
    }

    /// Creates a systemd unit.
    pub fn unit(&self, name: &str, active: &str, enabled: &str, files: &[&str]) {
        let unit = UnitReply {
            active: active.to_owned(),
            enabled: enabled.to_owned(),
            needs_reload: false,
            files: files.iter().map(|file| (*file).to_owned()).collect(),
            overrides: Vec::new(),
        };
        self.world().units.insert(name.to_owned(), Some(unit));
    }

    /// Runs steps without fault injection, and panics if one fails.
    pub fn execute(&self, steps: &[Step]) {
        let fault = self.world().fault.take();
        let ops: Vec<Op> = steps.iter().map(|step| step.op.clone()).collect();
        assert_eq!(self.run(&ops).failed, None);
        self.world().fault = fault;
    }

    /// Injects a fault after `after` more steps.
    pub fn fault(&self, after: usize, inject_fault: HostFault) {
        self.world().fault = Some((after, inject_fault));
    }

    fn not_stubbed(&self, what: &str) -> WorldError {
        let detail = format!("{}: the test did not stub the {what}.", self.name);
        error::world("Missing stub on fake host", detail, "")
    }

    /// Lets the simulated services react to file changes before a query.
    fn catch_up(&self) {
        if let Some(simulator) = &self.simulator {
            simulator.before_query(&self.name, &mut self.world());
        }
    }

    fn answer(&self, query: &Query) -> Result<Reply, WorldError> {
        path::check_query(&self.name, query)?;
        let mut world = self.world();
        world.queries.push(query.clone());
        if let Some(simulator) = &self.simulator
            && let Some(answer) = simulator.answer(&self.name, &world, query)
        {
            return Ok(answer);
        }
        match query {
            Query::Facts => Ok(world.facts.clone().map_or(Reply::Absent, Reply::Value)),
            Query::File { path, content } => {
                world.file(path, content).map_err(|e| self.broken(query, e))
            }
            Query::Certificates { path } => Ok(world.certificates(path)),
            Query::Directory { path } => world.directory(path).map_err(|e| self.broken(query, e)),
            Query::Unit { name } => match world.units.get(name) {
                Some(unit) => Ok(unit.clone().map_or(Reply::Absent, Reply::Unit)),
                None => Err(self.not_stubbed(&format!("unit `{name}`"))),
            },
            Query::Package { name } => {
                let version = world.packages.get(name);
                Ok(version.map_or(Reply::Absent, |version| Reply::Value(version.as_str().into())))
            }
            Query::PackageCandidate { .. }
            | Query::ProcessSettings { .. }
            | Query::Usage { .. }
            | Query::KubeadmVersion
            | Query::KubeletVersion
            | Query::KubeadmDryRun { .. } => Ok(Reply::Absent),
            Query::Runs { .. } => {
                Ok(world.runs.clone().map_or(Reply::Absent, |runs| Reply::Runs(Box::new(runs))))
            }
            // A simulator overrides this response.
            Query::Connections { .. } | Query::Tunnel { .. } | Query::Clock => Ok(Reply::Absent),
            Query::Firewalls => Ok(Reply::Firewalls(world.firewalls.clone())),
            Query::Inventory { .. } => Ok(world
                .inventory
                .clone()
                .map_or(Reply::Absent, |found| Reply::Inventory(found.into()))),
            Query::PackageHold { name } => {
                Ok(if world.held.contains(name) { Reply::Done } else { Reply::Absent })
            }
            Query::Unmet(requirement) => Ok(world
                .why_unmet(requirement)
                .map_or(Reply::Absent, |why| Reply::Value(why.into()))),
            Query::SourceAddress { to } => {
                let source = world.source_addresses.get(to);
                Ok(source.map_or(Reply::Absent, |at| Reply::Value(at.as_str().into())))
            }
            Query::SshClient => {
                Ok(world.ssh_client.as_deref().map_or(Reply::Absent, |at| Reply::Value(at.into())))
            }
            Query::User { name } => Ok(world
                .users
                .get(name)
                .map_or(Reply::Absent, |name| Reply::Value((&**name).into()))),
            Query::Process { arguments, .. } => {
                let matches = |words: &Vec<String>| arguments.iter().all(|a| words.contains(a));
                let found = world.processes.iter().filter(|(_, words)| matches(words));
                Ok(Reply::Processes(found.map(|(pid, _)| *pid).collect()))
            }
            // A simulator overrides these responses.
            Query::Executable { .. } | Query::Readers { .. } | Query::Locked { .. } => {
                Ok(Reply::Processes(vec![]))
            }
            // Only commands use this query, and no resource type does.
            // Only the uploads of a restore are listed, and only by name.
            Query::Listing { path }
                if ["/var/lib/quorate-restore", "/var/lib/quorate-state"].contains(&&**path) =>
            {
                let names =
                    world.files.keys().filter_map(|of| of.strip_prefix(&format!("{path}/")));
                let file = |name: &str| ListedFile {
                    name: name.into(),
                    size: 1,
                    modified: 0,
                    head: vec![],
                };
                Ok(Reply::Listing { files: names.map(file).collect(), free: u64::MAX })
            }
            Query::Listing { path } => Ok(list_wal(&world, path).unwrap_or(Reply::Absent)),
            Query::Names { path } => {
                let prefix = format!("{path}/");
                let paths = world.files.keys().chain(world.directories.keys());
                let below = paths.filter_map(|entry| entry.strip_prefix(&prefix));
                let names: std::collections::BTreeSet<&str> =
                    below.filter_map(|rest| rest.split('/').next()).collect();
                Ok(Reply::Names(names.into_iter().map(str::to_owned).collect()))
            }
            Query::Disk { path } => {
                let disk =
                    world.disks.iter().rfind(|(mount, _)| path::below(path, mount).is_some());
                Ok(disk.map_or(Reply::Absent, |(_, disk)| Reply::Disk(*disk)))
            }
            // A member in memory sets only the owner of its log directory.
            Query::OtherOwner { path, user } => {
                let directory = world.directories.get(path).filter(|_| path.ends_with("/wal"));
                let other = directory.map(|(_, owner, _)| owner).filter(|owner| *owner != user);
                Ok(other.map_or(Reply::Absent, |owner| Reply::Value(owner.as_str().into())))
            }
            Query::MissingMount { path } => {
                let missing =
                    world.unmounted.iter().find(|mount| path::below(path, mount).is_some());
                Ok(missing.map_or(Reply::Absent, |mount| Reply::Value(mount.as_str().into())))
            }
            Query::MountPoint { path } => {
                let mount = world.mounted.iter().rfind(|mount| path::below(path, mount).is_some());
                Ok(mount.map_or(Reply::Absent, |mount| Reply::Value(mount.as_str().into())))
            }
            // A member in memory keeps its identity and its log in one file.
            Query::RaftLog { path } => {
                let has_log = world.files.contains_key(&path.replace("/member/wal", "/member/id"));
                Ok(if has_log { Reply::Done } else { Reply::Absent })
            }
            Query::TerminatingPod { .. } | Query::PathWalk { .. } => Ok(Reply::Absent),
            Query::Log { .. } => Ok(Reply::Log { unit: world.log.clone(), pod: vec![] }),
            Query::Http { url } => world
                .http
                .get(url)
                .cloned()
                .ok_or_else(|| self.not_stubbed(&format!("response of {url}"))),
            Query::Api { request } => Err(self.not_stubbed(&format!("call {request}"))),
        }
    }

    fn broken(&self, query: &Query, why: String) -> WorldError {
        error::step_failed(&self.name, &format!("{query:?}"), &why)
    }

    fn run(&self, ops: &[Op]) -> StepResults {
        let mut results = StepResults { replies: vec![], failed: None };
        let mut world = self.world();
        for at in 0..ops.len() {
            match self.step(&mut world, ops, at) {
                Ok(reply) => results.replies.push(reply),
                Err(error) => {
                    results.failed = Some(error);
                    break;
                }
            }
        }
        results
    }

    /// Checks the preconditions of all files before the first write, as a real host does.
    fn check(&self, world: &World, ops: &[Op], at: usize) -> Result<(), WorldError> {
        let write = |op: &Op| matches!(op, Op::WriteFile { .. });
        let first = write(&ops[at]) && !ops[..at].iter().any(write);
        let later = (at + 1..ops.len()).filter(|later| first && untouched_before(ops, *later));
        for checked in std::iter::once(at).chain(later) {
            world.check(&ops[checked]).map_err(|why| self.failure(&ops[checked], why))?;
        }
        Ok(())
    }

    fn failure(&self, op: &Op, why: StepError) -> WorldError {
        match why {
            StepError::Conflict(path) => {
                error::conflict(&self.name, &path, "not what the plan expected")
            }
            StepError::Failed(text) => error::step_failed(&self.name, &op.to_string(), &text),
        }
    }

    fn step(&self, world: &mut World, ops: &[Op], at: usize) -> Result<Reply, WorldError> {
        let op = &ops[at];
        path::check_step(&self.name, op)?;
        let fault = world.due_fault(op);
        match fault {
            Some(HostFault::Fail) => {
                return Err(error::step_failed(&self.name, &op.to_string(), "injected failure"));
            }
            Some(HostFault::DropEarly) => return Err(self.dropped()),
            Some(HostFault::DiskFull) => {
                let text = "head: write error: No space left on device";
                return Err(error::step_failed(&self.name, &op.to_string(), text));
            }
            _ => {}
        }
        self.check(world, ops, at)?;
        world
            .validate(ops, at)
            .map_err(|why| error::step_failed(&self.name, &op.to_string(), &why))?;
        if self.is_used(world, op) {
            return Err(error::step_failed(
                &self.name,
                &op.to_string(),
                "A process is using the directory",
            ));
        }
        let mut removed: Vec<String> = world.files.keys().cloned().collect();
        let reply = match (&self.simulator, op) {
            (Some(simulator), Op::Call { request, .. }) => {
                let changed = simulator.change(world, request).map(|()| Reply::Done);
                changed.map_err(|why| error::step_failed(&self.name, &op.to_string(), &why))?
            }
            _ => world.apply(op).map_err(|why| self.failure(op, why))?,
        };
        if let Some(simulator) = &self.simulator {
            removed.retain(|path| !world.files.contains_key(path));
            if let Op::Run { argv, .. } = op {
                simulator.after_command(&self.name, world, argv);
            }
            if let Op::StopOrphan { locked, older_than: None } = op
                && world.is_kubelet_down()
                && let Some(Reply::Processes(pids)) =
                    simulator.answer(&self.name, world, &Query::Locked { path: locked.clone() })
            {
                for pid in pids {
                    let kill = ["sh".to_owned(), "-c".to_owned(), format!("kill {pid}")];
                    simulator.after_command(&self.name, world, &kill);
                }
            }
            simulator.after_step(&self.name, world, &removed);
        }
        world.done.push(op.clone());
        match fault {
            Some(HostFault::Drop) => Err(self.dropped()),
            _ => Ok(reply),
        }
    }

    /// Returns true if the step would move the data of a running member, however it was started.
    fn is_used(&self, world: &World, op: &Op) -> bool {
        let Op::SetAside { path, .. } = op else { return false };
        let lock = Query::Locked { path: format!("{path}/snap/db") };
        let used = self.simulator.as_ref().and_then(|all| all.answer(&self.name, world, &lock));
        matches!(used, Some(Reply::Processes(users)) if !users.is_empty())
    }

    fn reachable(&self) -> Result<(), WorldError> {
        let mut world = self.world();
        world.round_trips += 1;
        match world.fault {
            Some((0, HostFault::Unreachable)) => Err(self.unreachable()),
            _ => Ok(()),
        }
    }

    fn dropped(&self) -> WorldError {
        let broken = Some("the connection was closed".to_owned());
        error::lost(&self.name, None, &Answer { broken, ..Answer::default() })
    }

    fn unreachable(&self) -> WorldError {
        error::world("Host unreachable", format!("{}: no route to host.", self.name), "")
    }
}

/// Why a step failed.
enum StepError {
    Conflict(String),
    Failed(String),
}

/// Lists a WAL directory. Its file has only the IDs that a member in memory keeps in `member/id`.
fn list_wal(world: &World, path: &str) -> Option<Reply> {
    use prost::encoding::{bytes, uint64};
    let ids = world.text(&format!("{}/id", path.strip_suffix("/wal")?))?.split_once(' ')?;
    let (mut metadata, mut head) = (Vec::new(), vec![0; 24]);
    for (tag, id) in [(1, ids.1), (2, ids.0)] {
        uint64::encode(tag, &u64::from_str_radix(id, 16).ok()?, &mut metadata);
    }
    bytes::encode(3, &metadata, &mut head);
    head[16] = u8::try_from(head.len() - 24).ok()?;
    let file = ListedFile { name: "0.wal".into(), size: 1, modified: 0, head };
    Some(Reply::Listing { files: vec![file], free: u64::MAX })
}

impl World {
    /// Creates a file and its parent directories.
    pub fn put(&mut self, path: &str, file: FakeFile) {
        self.make_parents(path);
        self.files.insert(path.to_owned(), file);
    }

    /// Returns the text of a file.
    pub fn text(&self, path: &str) -> Option<&str> {
        std::str::from_utf8(&self.files.get(path)?.content).ok()
    }

    /// Returns the reason that a test has set, or the one that the state of a unit gives.
    fn why_unmet(&self, requirement: &Requirement) -> Option<&'static str> {
        if let Some(why) = self.unmet.get(requirement) {
            return Some(why);
        }
        match requirement {
            Requirement::Start(StartRequirement::UnitRuns(name)) => {
                let unit = self.units.get(name)?.as_ref()?;
                matches!(&*unit.active, "inactive" | "failed").then_some("the unit is not running")
            }
            Requirement::Start(StartRequirement::FileExists(path)) => {
                (!self.files.contains_key(path)).then_some("the file is missing")
            }
            Requirement::Start(StartRequirement::UnitEnabled(name)) => {
                let unit = self.units.get(name)?.as_ref()?;
                (unit.enabled == "disabled").then_some("the unit is disabled")
            }
            _ => None,
        }
    }

    fn is_kubelet_down(&self) -> bool {
        let runs = StartRequirement::UnitRuns("kubelet.service".to_owned());
        self.why_unmet(&Requirement::Start(runs)).is_some()
    }

    fn file(&self, path: &str, want: &WantContent) -> Result<Reply, String> {
        if self.directories.contains_key(path) {
            return Err("It is not a file".to_owned());
        }
        let Some(file) = self.files.get(path) else { return Ok(Reply::Absent) };
        let sha256 = sha256_hex(&file.content);
        let wanted = match want {
            WantContent::Never => false,
            WantContent::UnlessSha256(known) => *known != sha256,
            WantContent::Always => true,
        };
        Ok(Reply::File(FileReply {
            mode: file.mode,
            owner: file.owner.clone().into(),
            group: file.group.clone().into(),
            sha256,
            content: wanted.then(|| Arc::from(&*file.content)),
        }))
    }

    fn directory(&self, path: &str) -> Result<Reply, String> {
        if self.files.contains_key(path) {
            return Err("It is not a directory".to_owned());
        }
        let Some((mode, owner, group)) = self.directories.get(path).cloned() else {
            return Ok(Reply::Absent);
        };
        let entries = self.entries(path) as u64;
        Ok(Reply::Directory { mode, owner: owner.into(), group: group.into(), entries })
    }

    fn entries(&self, path: &str) -> usize {
        let all = self.files.keys().chain(self.directories.keys());
        all.filter(|entry| path::parent(entry) == path).count()
    }

    /// Creates the missing parent directories of a path, outermost first.
    fn make_parents(&mut self, path: &str) -> Vec<String> {
        let parents = path.match_indices('/').skip(1).map(|(end, _)| path[..end].to_owned());
        let missing: Vec<_> = parents.filter(|p| !self.directories.contains_key(p)).collect();
        for dir in &missing {
            let root = || "root".to_owned();
            self.directories.insert(dir.clone(), (0o755, root(), root()));
        }
        missing
    }

    /// Returns the fault to inject at this step. A full disk is deferred until a write.
    fn due_fault(&mut self, op: &Op) -> Option<HostFault> {
        let (after, fault) = self.fault?;
        if after > 0 {
            self.fault = Some((after - 1, fault));
            return None;
        }
        let writes = matches!(op, Op::WriteFile { .. } | Op::MakeDir { .. });
        if fault == HostFault::DiskFull && !writes {
            return None;
        }
        self.fault = None;
        Some(fault)
    }

    fn check(&self, op: &Op) -> Result<(), StepError> {
        let (path, expect, new) = match op {
            Op::WriteFile { path, expect, content, .. } => {
                let later = || StepError::Failed("its content is not known".to_owned());
                (path, expect, Some(bytes_of(content).ok_or_else(later)?))
            }
            Op::RemoveFile { path, expect } => (path, expect, None),
            _ => return Ok(()),
        };
        let found = self.files.get(path);
        let fine = match (expect, found) {
            (Expect::Anything, _) | (Expect::AbsentOrSame | Expect::AbsentOrCommentsOnly, None) => {
                true
            }
            (Expect::Sha256(_) | Expect::Present, None) => new.is_none(),
            (Expect::Present, Some(_)) => true,
            (_, Some(file)) if new.as_ref() == Some(&file.content) => true,
            (Expect::AbsentOrSame, Some(_)) => false,
            (Expect::AbsentOrCommentsOnly, Some(file)) => sets_nothing(&file.content),
            (Expect::Sha256(sha256), Some(file)) => *sha256 == sha256_hex(&file.content),
        };
        if fine { Ok(()) } else { Err(StepError::Conflict(path.clone())) }
    }

    fn apply(&mut self, op: &Op) -> Result<Reply, StepError> {
        match op {
            Op::WriteFile { path, mode, owner, group, content, .. } => {
                let content = bytes_of(content).unwrap_or_default();
                let (owner, group) = (owner.clone(), group.clone());
                return self.write_file(path, FakeFile { mode: *mode, owner, group, content });
            }
            Op::RemoveFile { path, .. } => {
                self.files.remove(path);
                self.touched(path);
            }
            Op::HideFile { path } => {
                let (dir, name) = path.rsplit_once('/').unwrap_or_default();
                self.rename(path, &format!("{dir}/.{name}-TIME"));
                self.touched(path);
            }
            Op::MakeDir { path, mode, owner, group } => {
                return self.make_dir(path, (*mode, owner.clone(), group.clone()));
            }
            Op::RemoveDir { path } if self.entries(path) == 0 => {
                drop(self.directories.remove(path))
            }
            Op::RemoveTree { path, .. } => {
                let below = format!("{path}/");
                let is_inside = |file: &String| file == path || file.starts_with(&below);
                self.deleted.extend(self.files.extract_if(.., |file, _| is_inside(file)));
                self.directories.retain(|dir, _| dir != path && !dir.starts_with(&below));
            }
            Op::SetAside { path, .. } => self.rename(path, &format!("{path}-TIME")),
            Op::PullImage { image } | Op::TestPod { image, .. }
                if self.missing_images.contains(image) =>
            {
                return Err(StepError::Failed(
                    "The image is not on the host and could not be fetched".to_owned(),
                ));
            }
            Op::TestPod { .. } if self.is_kubelet_down() => {
                return Err(StepError::Failed("The kubelet has ignored the manifest".to_owned()));
            }
            Op::TestPod { manifest, .. } => drop(self.files.remove(manifest)),
            Op::PullImage { .. } | Op::StopOrphan { .. } => {}
            Op::Chown { owner, .. } if owner.contains(':') => {
                return Err(StepError::Failed(format!("chown: invalid group: '{owner}:{owner}'")));
            }
            Op::Chown { paths, owner, .. } => paths.iter().for_each(|path| self.chown(owner, path)),
            Op::KeepCopy { path, copy } => {
                let file = self.files.get(path).filter(|_| !self.files.contains_key(copy));
                file.cloned().into_iter().for_each(|file| self.put(copy, file));
            }
            Op::Link { path, link } => {
                let missing = || StepError::Failed("No such file or directory".to_owned());
                let file = self.files.get(path).cloned().ok_or_else(missing)?;
                self.put(link, file);
            }
            // Checked before the step, because it may run a file that is not in place yet.
            Op::Validate { .. } => {}
            Op::DaemonReload => self.reload(),
            Op::Unit { name, verb } => return self.change_unit(name, *verb),
            Op::InstallPackages { packages } | Op::RemovePackages { packages }
                if packages.iter().any(|package| self.held.contains(&version(package).0)) =>
            {
                return Err(StepError::Failed("Held packages were changed".to_owned()));
            }
            Op::HoldPackages { packages, is_held: true } => self.held.extend(packages.clone()),
            Op::HoldPackages { packages, .. } => self.held.retain(|name| !packages.contains(name)),
            Op::InstallPackages { packages } => {
                self.packages.extend(packages.iter().map(|package| version(package)));
                self.sync_packaged_binary();
            }
            Op::InstallKernelModules { .. } => {
                self.inventory.iter_mut().for_each(|inventory| inventory.missing_modules.clear());
            }
            Op::RemovePackages { packages } => {
                self.packages.retain(|name, _| !packages.contains(name));
                self.sync_packaged_binary();
            }
            Op::Run { argv, .. } => {
                let name = argv.first().and_then(|path| path.rsplit('/').next());
                if name.is_some_and(|name| self.missing_executables.contains(name)) {
                    return Err(StepError::Failed("The command is not installed.".to_owned()));
                }
                self.run(&argv.iter().map(String::as_str).collect::<Vec<_>>());
            }
            // The test's stubbed responses model the effect of a call.
            Op::MakeMissingDir { .. } | Op::RemoveDir { .. } | Op::Call { .. } => {}
            Op::Compute { .. } | Op::Await { .. } => {
                return Err(StepError::Failed("this step does not run on a host".to_owned()));
            }
        }
        Ok(Reply::Done)
    }

    /// Renames a directory with its contents.
    fn rename(&mut self, from: &str, to: &str) {
        let renamed = |path: &String| match path.strip_prefix(from) {
            Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("{to}{rest}"),
            _ => path.clone(),
        };
        self.files = self.files.iter().map(|(path, file)| (renamed(path), file.clone())).collect();
        let dirs = self.directories.iter();
        self.directories = dirs.map(|(path, dir)| (renamed(path), dir.clone())).collect();
    }

    fn write_file(&mut self, path: &str, file: FakeFile) -> Result<Reply, StepError> {
        if self.directories.contains_key(path) {
            return Err(StepError::Failed("Is a directory".to_owned()));
        }
        let made = self.make_parents(path);
        self.files.insert(path.to_owned(), file);
        self.touched(path);
        Ok(Reply::Written { made })
    }

    fn make_dir(&mut self, path: &str, dir: (u32, String, String)) -> Result<Reply, StepError> {
        if self.files.contains_key(path) {
            return Err(StepError::Failed("File exists".to_owned()));
        }
        let mut made = self.make_parents(path);
        if self.directories.insert(path.to_owned(), dir).is_none() {
            made.push(path.to_owned());
        }
        Ok(if made.is_empty() { Reply::Done } else { Reply::Written { made } })
    }
}

#[async_trait::async_trait]
impl Machine for Fake {
    async fn ask(&self, queries: &[Query]) -> Result<Answers, WorldError> {
        self.reachable()?;
        self.catch_up();
        Ok(queries.iter().map(|query| self.answer(query)).collect())
    }

    async fn act(&self, objects: &[Vec<Op>], _: &[Tracker]) -> Vec<StepResults> {
        match self.reachable() {
            Ok(()) => objects.iter().map(|ops| self.run(ops)).collect(),
            Err(error) => none_done(objects, &error),
        }
    }

    async fn dial(&self, _: &str, _: u16) -> io::Result<Box<dyn Stream>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn canned(&self, query: &Query) -> Option<Result<Reply, WorldError>> {
        let gone = matches!(self.world().fault, Some((0, HostFault::Unreachable)));
        if gone {
            return Some(Err(self.unreachable()));
        }
        // The real client answers it, because it only combines other queries.
        let combining = [
            "Bindings",
            "Encryption",
            "Health",
            "InEffect",
            "Network",
            "NodeConfig",
            "Nodes",
            "Objects",
            "Startup",
            "Trust",
        ];
        if let Query::Api { request } = query
            && combining.iter().any(|call| request["api_server"].get(call).is_some())
        {
            return None;
        }
        let is_metrics = matches!(query, Query::Http { url } if url.ends_with("/metrics"));
        if is_metrics && self.world().dropped_queries > 0 {
            self.world().dropped_queries -= 1;
            return Some(Err(self.unreachable()));
        }
        self.catch_up();
        Some(self.answer(query))
    }

    fn is_simulated(&self) -> bool {
        true
    }
}

/// Splits a package such as `etcd-server=3.4.23-4` into name and version.
fn version(package: &str) -> (String, String) {
    let (name, version) = package.split_once('=').unwrap_or((package, "3.4.23-4"));
    (name.to_owned(), version.to_owned())
}

/// Returns results in which every object fails with `error` before its first step.
fn none_done(objects: &[Vec<Op>], error: &WorldError) -> Vec<StepResults> {
    let failed = || StepResults { replies: vec![], failed: Some(error.clone()) };
    objects.iter().map(|_| failed()).collect()
}
