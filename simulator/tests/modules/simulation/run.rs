//! One simulation run: a simulated cluster, and the operator who applies configurations to it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_engine::diag::{Diagnostics, NextStep, Severity};
use quorate_engine::state::{FileStore, Overwrite, State};
use quorate_simulator::{FIREWALL_UNIT, OPERATOR, Simulation, fake_hosts};
use quorate_transport::fake::{Fake, Fakes, HostFault, ServiceSimulator as _};

use super::coverage::Situation;
use super::desired::{DATA_DIRS, Desired, RELEASES};
use super::in_effect::{SNAPSHOT_SERVICE, SNAPSHOT_TIMER};
use super::invariants::binary_of;
use super::outages::Disk;
use super::script::Act;
use crate::cluster::{facts, healthy_host, simulated};
use crate::sent_certificates::SentCertificate;
use crate::{Bench, NOW};

/// The number of hosts that can have a member.
pub(super) const HOSTS: usize = 7;
/// The total number of hosts. The last ones only run control planes.
pub(super) const MACHINES: usize = HOSTS + 2;
/// A time limit that is never reached.
pub(super) const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);

/// The record of a run, as text and as actions for the lab. It survives a panic.
#[derive(Default)]
pub(super) struct Trace {
    pub text: String,
    pub acts: Vec<Act>,
    pub situations: Vec<Situation>,
}

pub(super) type SharedTrace = Arc<Mutex<Trace>>;

/// The outcome and diagnostics of one apply.
pub(super) struct ApplyResult {
    pub status: ApplyStatus,
    pub diagnostics: Diagnostics,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ApplyStatus {
    Complete,
    /// A step failed, or the apply was killed.
    Partial,
    Refused,
}

impl ApplyResult {
    /// Returns the first advised next step. Errors take precedence over warnings.
    pub fn next(&self) -> Option<&NextStep> {
        let errors =
            self.diagnostics.iter().filter(|diagnostics| diagnostics.severity == Severity::Error);
        let mut steps = errors
            .chain(self.diagnostics.iter())
            .filter_map(|diagnostics| diagnostics.next_step::<NextStep>());
        steps.find(|step| !matches!(step, NextStep::Wipe { .. } | NextStep::ApplyObject))
    }
}

pub(super) struct Run {
    pub bench: Bench,
    pub fakes: Fakes,
    pub simulation: Arc<Simulation>,
    pub hosts: Vec<Arc<Fake>>,
    pub desired: Desired,
    /// The last configuration that was fully applied.
    pub applied: Option<Desired>,
    /// Hosts that a plan dropped. As it advises, they are wiped before they are reused.
    pub abandoned: BTreeSet<usize>,
    /// If false, a host that the state records as lost returns as it was.
    pub wipes_lost_hosts: bool,
    /// The maximum number of clusters that may ever have had quorum.
    pub clusters: u32,
    /// Whether an apply has finished the bootstrap, so that empty members must not form a cluster.
    pub is_guarded: bool,
    /// For each member that the operator stopped, the number of steps on its host until then.
    pub stopped: BTreeMap<usize, usize>,
    /// The file systems that hosts booted without.
    pub unmounted: BTreeMap<usize, Disk>,
    pub snapshots: u32,
    /// The host that has the snapshot, or `None` for a local file.
    pub snapshot_host: Option<usize>,
    /// The survivors that the next restore excludes.
    pub excluded_survivors: Cell<Vec<String>>,
    /// A stale copy of the state, as another operator might have.
    pub old_state: Option<StateFiles>,
    /// The state after the last apply with that copy, which alone records what that apply did.
    pub other_state: Option<StateFiles>,
    /// Whether two operators have applied changes with diverged states.
    pub has_diverged_states: bool,
    /// Whether the members were ever imported.
    pub was_adopted: bool,
    /// Whether authentication is enabled before the next plain edit.
    pub enables_auth: bool,
    /// True from an adoption until the configuration first has `etcd_version`.
    pub has_unmanaged_binaries: Cell<bool>,
    /// How many seconds the operator's clock is ahead.
    ahead: i64,
    trace: SharedTrace,
}

/// The state and journal files, by file name.
pub(super) type StateFiles = Vec<(OsString, Vec<u8>)>;

impl Run {
    /// Creates the hosts and an initial configuration, without applying it.
    pub fn new(count: usize, is_systemd: bool, release: usize, trace: SharedTrace) -> Run {
        Run::on_empty_hosts(Desired::new(count, is_systemd, release), trace)
    }

    /// Creates the hosts, without applying the configuration.
    pub fn on_empty_hosts(desired: Desired, trace: SharedTrace) -> Run {
        let (fakes, simulation) = simulated();
        (0..MACHINES).for_each(|host| drop(install_host(&fakes, &format!("h{host}"))));
        simulation.set_time(NOW);
        Run::on_hosts(fakes, simulation, desired, trace)
    }

    /// Starts with an empty state on existing hosts.
    pub fn on_hosts(
        fakes: Fakes,
        simulation: Arc<Simulation>,
        desired: Desired,
        trace: SharedTrace,
    ) -> Run {
        let hosts = (0..MACHINES).map(|host| fakes.host(&format!("h{host}"))).collect();
        let mut bench = Bench::with(fake_hosts(fakes.clone()));
        bench.sent_certificates = Some(Arc::default());
        bench.latency.pause = Duration::from_secs(4);
        let (abandoned, applied, clusters, snapshots) = (BTreeSet::new(), None, 1, 0);
        let run = Run {
            bench,
            fakes,
            simulation,
            hosts,
            desired,
            applied,
            abandoned,
            clusters,
            wipes_lost_hosts: true,
            is_guarded: false,
            stopped: BTreeMap::new(),
            unmounted: BTreeMap::new(),
            snapshots,
            snapshot_host: None,
            excluded_survivors: Cell::default(),
            old_state: None,
            other_state: None,
            has_diverged_states: false,
            has_unmanaged_binaries: Cell::new(false),
            was_adopted: false,
            enables_auth: false,
            ahead: 0,
            trace,
        };
        let Desired { members, is_systemd, release, .. } = &run.desired;
        let (count, release) = (members.len(), RELEASES[*release]);
        run.log(format!("{count} members, systemd: {is_systemd}, etcd {release}"));
        run
    }

    pub fn log(&self, what: impl AsRef<str>) {
        // Every refusal is logged. It has no placeholder, and no input that the modules lack.
        for word in ["ADDRESS", "=NAME", "`overwrite", "`binaries`"] {
            assert!(!what.as_ref().contains(word), "{}", what.as_ref());
        }
        let mut trace = self.trace.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(trace.text, "{}", what.as_ref()).unwrap();
    }

    pub fn act(&self, act: Act) {
        self.trace.lock().unwrap_or_else(PoisonError::into_inner).acts.push(act);
    }

    /// Records that the run has reached a situation.
    pub fn reach(&self, situation: Situation) {
        self.trace.lock().unwrap_or_else(PoisonError::into_inner).situations.push(situation);
    }

    pub fn hcl(&self) -> String {
        // The operator switches to `etcd_version` once no member keeps its configuration, or a host
        // lacks the binary.
        let Desired { members, release, keep_existing_config, .. } = &self.desired;
        let has_binary = |(host, _): &(usize, String)| {
            self.hosts[*host].world().text(&binary_of(*release)).is_some()
        };
        let stay = !keep_existing_config.is_empty() && members.values().all(has_binary);
        self.has_unmanaged_binaries.set(self.has_unmanaged_binaries.get() && stay);
        self.desired.hcl(self.has_unmanaged_binaries.get())
    }

    pub fn state_files(&self) -> StateFiles {
        let files = std::fs::read_dir(self.bench.dir.path()).unwrap().map(Result::unwrap);
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with("state"));
        files.map(|file| (file.file_name(), std::fs::read(file.path()).unwrap())).collect()
    }

    pub fn put_state_files(&self, files: &StateFiles) {
        let dir = self.bench.dir.path();
        self.state_files()
            .iter()
            .for_each(|(name, _)| std::fs::remove_file(dir.join(name)).unwrap());
        files.iter().for_each(|(name, bytes)| std::fs::write(dir.join(name), bytes).unwrap());
    }

    pub fn sent_certificates(&self) -> Vec<SentCertificate> {
        self.bench.sent_certificates.iter().flat_map(|sent| sent.lock().unwrap().clone()).collect()
    }

    /// Drops the removed CAs from the state. A run has only three names for CAs, and each new use
    /// of one stands for a name that was never used. `rotation.rs` tests the return of a CA.
    pub fn free_names_of_removed_cas(&self) {
        let stored = FileStore::new(self.bench.dir.path().join("state.json")).peek();
        if stored.is_ok_and(|state| !state.removed_cas.is_empty()) {
            let mut locked = self.bench.lock();
            let next = State { removed_cas: Vec::new(), ..locked.state().clone() };
            locked.push(next, Overwrite::Forced).unwrap();
        }
    }

    pub fn steps(&self) -> usize {
        self.hosts.iter().map(|host| host.world().done.len()).sum()
    }

    /// Allows one more cluster to form, unless the bootstrap guard must prevent that.
    pub fn allow_bootstrap_if_unguarded(&mut self) {
        if !self.is_guarded {
            self.clusters = self.simulation.clusters_formed() + 1;
        }
    }

    /// Lets the hosts finish the steps that a killed command had already sent to them.
    pub async fn finish_sent_steps(&self) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    /// Lets kubelet and systemd reconcile on every host.
    pub fn wait(&self) {
        for host in (0..MACHINES).chain(0..MACHINES) {
            self.simulation.before_query(&format!("h{host}"), &mut self.hosts[host].world());
        }
    }

    pub fn is_unreachable(&self, host: usize) -> bool {
        self.hosts[host].world().fault == Some((0, HostFault::Unreachable))
    }

    pub fn kill_host(&self, host: usize) {
        self.act(Act::Dies(host));
        self.simulation.kill(&format!("h{host}"));
        self.hosts[host].world().fault = Some((0, HostFault::Unreachable));
    }

    pub fn wipe(&mut self, host: usize) {
        self.end_outage(host);
        self.act(Act::Reinstalled(host));
        let name = format!("h{host}");
        self.simulation.kill(&name);
        let mut world = self.hosts[host].world();
        let installed = world.done.len();
        world.files.clear();
        world.directories.clear();
        world.units.clear();
        world.packages.clear();
        world.held.clear();
        world.users.clear();
        drop(world);
        install_host(&self.fakes, &name);
        self.start_kubelet(host);
        self.hosts[host].world().facts = Some(facts(&format!("{name}-{installed}")));
    }

    pub fn lose_data(&mut self, host: usize) {
        self.act(Act::LosesData(host));
        self.end_outage(host);
        self.simulation.kill(&format!("h{host}"));
        let is_data = |path: &String| DATA_DIRS.iter().any(|dir| path.starts_with(dir));
        self.hosts[host].world().files.retain(|path, _| !is_data(path));
        self.hosts[host].world().directories.retain(|path, _| !is_data(path));
        self.allow_bootstrap_if_unguarded();
        self.recover_host(host);
    }

    pub fn recover_host(&mut self, host: usize) {
        if self.abandoned.remove(&host) {
            self.wipe(host);
        }
        self.end_outage(host);
        if self.hosts[host].world().fault.take().is_some() {
            self.act(Act::Recovers(host));
        }
        self.simulation.revive(&format!("h{host}"));
    }

    pub async fn advance_days(&mut self, days: i64) {
        self.advance_seconds(days * 86_400).await;
    }

    pub async fn advance_seconds(&mut self, seconds: i64) {
        self.shift_operator_clock(seconds).await;
        self.simulation.set_time(self.bench.env.now - self.ahead);
    }

    /// Sets the operator's clock ahead of the true time.
    pub async fn set_operator_clock(&mut self, seconds: i64) {
        self.shift_operator_clock(seconds - self.ahead).await;
        self.ahead = seconds;
        self.simulation.set_clock(OPERATOR, seconds);
    }

    async fn shift_operator_clock(&mut self, seconds: i64) {
        // Tasks of the last apply may still hold a reference to the environment.
        while Arc::strong_count(&self.bench.env) > 1 {
            tokio::task::yield_now().await;
        }
        self.bench.advance_clock(seconds);
    }
}

/// Sets up a host that has none of the modules' units yet.
fn install_host(fakes: &Fakes, name: &str) -> Arc<Fake> {
    let host = healthy_host(fakes, name);
    let units = [FIREWALL_UNIT, SNAPSHOT_SERVICE, SNAPSHOT_TIMER];
    host.world().units.extend(units.map(|unit| (unit.to_owned(), None)));
    host
}

impl Drop for Run {
    /// Prints the trace after a failed assertion, which would otherwise lack the diagnostics.
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.trace.lock().unwrap_or_else(PoisonError::into_inner).text);
        }
    }
}
