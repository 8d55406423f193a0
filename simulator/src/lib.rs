//! Simulates kubelet, systemd and etcd on fake hosts, modeled on their observed behavior.
//!
//! kubelet starts and stops pods to match its manifests, and systemd starts and stops units on
//! request. An etcd member keeps its ID in its data directory, bootstraps or joins a cluster
//! according to its flags, serves requests only with quorum, and exits when it is removed from the
//! cluster. Every loss of quorum is recorded.

mod access;
mod api_proxy;
mod api_servers;
mod apps;
mod auth;
mod data;
mod events;
mod files;
mod firewall;
mod hand_made;
mod host;
mod keys;
mod kube_proxy;
mod kubeadm;
pub mod kubelet_pki;
mod kubernetes;
mod node_watch;
mod objects;
mod pods;
mod reboot;
mod revocation;
mod secrets;
mod start;
mod transfer;
mod trust;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{Query, Reply};
use quorate_providers::etcd_api::membership::{ChangeRequest, Next};
use quorate_providers::etcd_api::replies::rejected;
use quorate_providers::etcd_api::{
    self, Call, Header, ListedMember, MemberList, Request, Rpc, Status,
};
use quorate_providers::kube_formats::kubelet::DROP_IN_PATH;
use quorate_providers::kubeadm::api::bindings::SetBinding;
use quorate_providers::kubeadm::api::drain::NodeEdit;
use quorate_providers::kubeadm::api::kube_proxy::ProxyChange;
use quorate_providers::kubeadm::api::objects::ApplyObject;
use quorate_providers::kubeadm::spec::encryption_config::layout::EncryptionKey;
use quorate_providers::kubeadm::{FlagsEdit, ManifestEdit};
use quorate_providers::service_clients::ServiceClients;
use quorate_transport::Hosts;
use quorate_transport::fake::{Fakes, ServiceSimulator, World};
use serde::Deserialize as _;
use serde_json::Value as Json;
use tonic::Code;

use self::access::passes_start_conditions;
use self::api_servers::ApiServer;
use self::files::{flags_and_version, process_spec};
use self::firewall::Firewalls;
use self::node_watch::NodeWatch;
use self::trust::{Clocks, Side, TlsFiles};

pub use self::access::FOREIGN_BINARY;
pub use self::api_servers::{API_SERVER, api_server_manifest};
pub use self::apps::{App, Apps, Placement};
pub use self::auth::unknown_user_denials;
pub use self::data::revision;
pub use self::events::SwappedField;
pub use self::firewall::{FIREWALL_UNIT, FirewallRules};
pub use self::keys::{Keys, PublishedCas};
pub use self::kube_proxy::{KubeProxies, ProxyFault};
pub use self::kubeadm::ConfigMaps;
pub use self::kubernetes::Kubernetes;
pub use self::node_watch::NodeReport;
pub use self::pods::{RUNTIME_CONFIG, Workload};
pub use self::transfer::Transfer;

const MANIFESTS: &str = "/etc/kubernetes/manifests/";
/// The name of the machine on which Quorate runs.
pub const OPERATOR: &str = "operator";
const TIMED_OUT: &str = "no answer within 10 seconds";
const UNITS: &str = "/etc/systemd/system/";
/// The etcd version, unless a package or the binary specifies one.
const DEFAULT_VERSION: &str = "3.6.5";

/// The state of all simulated clusters and processes.
#[derive(Default)]
pub struct Simulation(Mutex<Inner>);

#[derive(Clone, Default)]
struct Inner {
    clusters: BTreeMap<String, Etcd>,
    /// The etcd processes, by host and by the manifest or unit file that started them.
    processes: BTreeMap<(String, String), Process>,
    /// Hosts that are powered off.
    dead: BTreeSet<String>,
    /// By host, the number of times that it has booted again.
    boots: BTreeMap<String, u32>,
    /// By host, the number of queries that it still answers before its reboot takes effect.
    shutting_down: BTreeMap<String, u32>,
    /// By host, a substring that prevents a member from starting if its manifest or unit contains
    /// it.
    start_blockers: BTreeMap<String, String>,
    /// How many more learners catch up, if that is limited.
    promotions_left: Option<usize>,
    /// By host, the IDs of the clusters whose data it holds.
    data: BTreeMap<String, BTreeSet<String>>,
    /// Pairs of PIDs with an established peer connection, which needs no new TLS handshake.
    links: BTreeSet<(u32, u32)>,
    /// The API servers, by host.
    api_servers: BTreeMap<String, ApiServer>,
    /// kubeadm's ConfigMaps, once `kubeadm init` has run.
    config_maps: Option<ConfigMaps>,
    /// The keys with which Secrets are stored.
    secrets: Vec<EncryptionKey>,
    kubernetes: Kubernetes,
    workload: Workload,
    node_watch: NodeWatch,
    /// Hosts whose members time out on requests.
    overloaded: BTreeSet<String>,
    /// By host, its snapshot transfer, the last PID before it, and whether it affects all PIDs.
    transfers: BTreeMap<String, (Transfer, u32, bool)>,
    /// Hosts whose members exit on every start.
    crashing: BTreeSet<String>,
    /// By host, why its member exited at its last start.
    exits: BTreeMap<String, &'static str>,
    /// By host, how its member falsifies the member list.
    lies: BTreeMap<String, SwappedField>,
    /// Hosts whose peer traffic is dropped.
    blocked: BTreeSet<String>,
    firewalls: Firewalls,
    /// The IDs of the clusters that someone has bootstrapped by hand.
    hand_made: BTreeSet<String>,
    /// By host, the cluster that its member is bootstrapping again from an empty data directory.
    rebootstrapping: BTreeMap<String, String>,
    /// The clusters that a majority of empty members has bootstrapped again.
    rebootstrapped: BTreeSet<String>,
    locked_out_together: BTreeSet<String>,
    /// The users with the role `root`, if authentication is enabled.
    root_users: Option<auth::RootUsers>,
    clocks: Clocks,
    writes: u64,
    deleted_in_use: BTreeSet<String>,
    started: u32,
    clusters_formed: u32,
    quorum_losses: Vec<String>,
}

/// The replicated state of one cluster.
#[derive(Clone, Default)]
struct Etcd {
    members: Vec<ListedMember>,
    leader: Option<String>,
    /// Whether the cluster ever had quorum.
    had_leader: bool,
    /// The minor of the storage version. It follows the member with the oldest version.
    minor: u32,
    /// The minor of the downgrade target version.
    target: Option<u32>,
    /// Whether the NOSPACE alarm is raised, so that writes are rejected.
    is_full: bool,
    /// Whether the members reject every query.
    is_rejecting: bool,
}

/// A running etcd process.
#[derive(Clone)]
struct Process {
    pid: u32,
    since: tokio::time::Instant,
    host: String,
    /// The data directory on the host.
    data_dir: String,
    /// The latest revision that the member has.
    revision: u64,
    /// The spec that started the process. The process runs until the spec changes.
    spec: String,
    flags: BTreeMap<String, String>,
    version: String,
    cluster: String,
    id: String,
    tls: TlsFiles,
    /// Whether the member is connected to a leader, or is the leader.
    has_leader: bool,
    /// Whether the member has had quorum since it started. Until then, client handshakes hang.
    serves: bool,
}

impl Process {
    fn flag(&self, name: &str) -> &str {
        self.flags.get(name).map_or("", String::as_str)
    }
}

impl Simulation {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Describes the running processes and the member lists, for failure messages.
    pub fn describe(&self) -> String {
        let inner = self.inner();
        let runs = inner.processes.iter().map(|((host, _), p)| format!("{host}={}", p.id));
        let runs: Vec<String> = runs.collect();
        let lists = inner.clusters.iter().map(|(id, etcd)| {
            let members = etcd.members.iter();
            let members = members.map(|m| format!("{} {} learner={}", m.id, m.name, m.is_learner));
            format!("{id} led by {:?}: {:?}", etcd.leader, members.collect::<Vec<_>>())
        });
        let exits = inner.exits.iter().map(|(host, why)| format!("{host} exits: {why}"));
        format!("{runs:?}\n{}", lists.chain(exits).collect::<Vec<_>>().join("\n"))
    }

    /// Returns a description of each loss of quorum that a step caused.
    pub fn quorum_losses(&self) -> Vec<String> {
        self.inner().quorum_losses.clone()
    }

    /// Returns the IDs of all clusters with running members.
    pub fn clusters(&self) -> BTreeSet<String> {
        self.inner().processes.values().map(|process| process.cluster.clone()).collect()
    }

    /// Returns the names of the voting members of all running clusters, except hand-made ones.
    pub fn voters(&self) -> Vec<String> {
        let inner = self.inner();
        let running =
            inner.clusters.iter().filter(|(id, _)| inner.processes_of(id).next().is_some());
        let running = running.filter(|(id, _)| !inner.hand_made.contains(*id));
        let members = running.flat_map(|(_, etcd)| etcd.members.iter().filter(|m| !m.is_learner));
        let mut names: Vec<String> = members.map(|member| member.name.clone()).collect();
        names.sort();
        names
    }

    /// Returns the cluster ID, member ID and PID of each running member, by host.
    pub fn running(&self) -> BTreeMap<String, (String, String, u32)> {
        let inner = self.inner();
        let one = |((host, _), p): (&(String, String), &Process)| {
            (host.clone(), (p.cluster.clone(), p.id.clone(), p.pid))
        };
        inner.processes.iter().map(one).collect()
    }

    /// Returns the number of clusters that ever had quorum, and so may have accepted writes.
    pub fn clusters_formed(&self) -> u32 {
        let inner = self.inner();
        inner.clusters_formed + inner.rebootstrapped.len() as u32
    }

    /// Returns how many more voter failures the cluster tolerates, or `None` without quorum.
    pub fn fault_tolerance(&self) -> Option<usize> {
        let inner = self.inner();
        let with_quorum = inner.clusters.iter().filter(|(_, etcd)| etcd.leader.is_some());
        // A hand-made cluster counts only if it is the only one.
        let (id, etcd) = with_quorum.min_by_key(|(id, _)| inner.hand_made.contains(*id))?;
        let runs =
            |member: &&ListedMember| inner.processes_of(id).any(|process| process.id == *member.id);
        let voters = etcd.members.iter().filter(|member| !member.is_learner);
        Some(voters.clone().filter(runs).count() - (voters.count() / 2 + 1))
    }

    /// Returns the name of each running member, by host.
    pub fn names(&self) -> BTreeMap<String, String> {
        let inner = self.inner();
        let processes = inner.processes.values();
        processes.map(|process| (process.host.clone(), process.flag("name").to_owned())).collect()
    }

    /// Returns the number of running members that have a flag.
    pub fn count_with_flag(&self, name: &str) -> usize {
        self.inner().processes.values().filter(|process| process.flags.contains_key(name)).count()
    }

    /// Returns the total number of etcd process starts.
    pub fn started(&self) -> u32 {
        self.inner().started
    }

    /// Makes the member on `host` the leader of its cluster.
    pub fn elect(&self, host: &str) {
        let mut inner = self.inner();
        let process = inner.processes.iter().find(|((at, _), _)| at == host);
        let (cluster, id) = process.map(|(_, p)| (p.cluster.clone(), p.id.clone())).unzip();
        if let Some(etcd) = cluster.and_then(|cluster| inner.clusters.get_mut(&cluster)) {
            etcd.leader = id;
        }
    }
}

impl Inner {
    fn processes_of<'i>(&'i self, cluster: &'i str) -> impl Iterator<Item = &'i Process> {
        self.processes.values().filter(move |process| process.cluster == cluster)
    }

    /// Elects a leader in each cluster that has quorum, and records each loss of quorum.
    fn elect(&mut self, cause: &str) {
        let clusters: Vec<String> = self.clusters.keys().cloned().collect();
        clusters.iter().for_each(|id| self.elect_in(id, cause));
    }

    fn elect_in(&mut self, id: &str, cause: &str) {
        let following = self.leader_and_followers(id);
        let Some(etcd) = self.clusters.get_mut(id) else { return };
        let mut own_processes: Vec<&mut Process> =
            self.processes.values_mut().filter(|process| process.cluster == id).collect();
        let before = std::mem::replace(&mut etcd.leader, following.as_ref().map(|f| f.0.clone()));
        for process in &mut own_processes {
            process.has_leader =
                following.as_ref().is_some_and(|(_, ids)| ids.contains(&process.id));
            process.serves |= process.has_leader;
        }
        if following.is_none() {
            let voters: Vec<&ListedMember> =
                etcd.members.iter().filter(|m| !m.is_learner).collect();
            let up = voters
                .iter()
                .filter(|voter| own_processes.iter().any(|p| p.id == *voter.id))
                .count();
            if before.is_some() && voters.len() > 2 {
                let count = voters.len();
                self.quorum_losses.push(format!("{up} of {count} voters are up: {cause}"));
            }
            return;
        }
        let newest = own_processes
            .iter()
            .filter(|p| p.has_leader)
            .map(|p| p.revision)
            .max()
            .unwrap_or_default();
        own_processes.iter_mut().filter(|p| p.has_leader).for_each(|p| p.revision = newest);
        self.clusters_formed += u32::from(!etcd.had_leader);
        etcd.had_leader = true;
        let minors = own_processes.iter().map(|process| minor(&process.version));
        // The cluster version follows the oldest member once all are up. A downgrade ends when
        // every member runs the target version. (etcd: version.Monitor)
        let is_downgraded = |target| minors.clone().all(|minor| minor <= target);
        let are_all_up = etcd.minor == 0 || own_processes.len() == etcd.members.len();
        if are_all_up && etcd.target.is_none_or(is_downgraded) {
            (etcd.minor, etcd.target) = (minors.min().unwrap_or_default(), None);
        }
    }

    /// Returns the leader and the members connected to it. A leader must reach a majority of the
    /// voters. The current leader is preferred.
    fn leader_and_followers(&mut self, id: &str) -> Option<(String, BTreeSet<String>)> {
        let etcd = &self.clusters[id];
        let votes = |id: &String| etcd.members.iter().any(|m| *m.id == **id && !m.is_learner);
        let voters = etcd.members.iter().filter(|member| !member.is_learner).count();
        let own_processes: Vec<&Process> =
            self.processes.values().filter(|p| p.cluster == id).collect();
        let (links, clocks, blocked) = (&mut self.links, &self.clocks, &self.blocked);
        let firewalls = &self.firewalls;
        let mut can_reach = |a: &Process, b: &Process| {
            if a.pid != b.pid && (blocked.contains(&a.host) || blocked.contains(&b.host)) {
                return false;
            }
            let pair = (a.pid.min(b.pid), a.pid.max(b.pid));
            let dials = |from: &Process, to: &Process| {
                let [client, server] = [from, to].map(|p| p.tls.for_peers(clocks.on(&p.host)));
                firewalls.admits(&to.host, from.source_address(), clocks.now)
                    && client.connect(server).is_ok()
            };
            let can_reach = a.pid == b.pid || links.contains(&pair) || dials(a, b) || dials(b, a);
            if can_reach {
                links.insert(pair);
            }
            can_reach
        };
        let mut reachable =
            own_processes.iter().filter(|process| votes(&process.id)).map(|process| {
                let all = own_processes.iter().filter(|other| can_reach(process, other));
                (process.id.clone(), all.map(|other| other.id.clone()).collect::<BTreeSet<_>>())
            });
        let reachable: Vec<_> = reachable.by_ref().collect();
        let mut can_lead = reachable
            .into_iter()
            .filter(|(_, ids)| ids.iter().filter(|id| votes(id)).count() > voters / 2);
        let first = can_lead.next()?;
        if etcd.leader.as_ref() == Some(&first.0) {
            return Some(first);
        }
        can_lead.find(|(id, _)| Some(id) == etcd.leader.as_ref()).or(Some(first))
    }

    fn observe_host(&mut self, host: &str, world: &World) {
        self.run_api_server(host, world);
        self.kubernetes.observe(host, world);
        self.observe_keys(host, world);
        self.run_firewall(host, world);
        let data = world.files.iter().filter(|(path, _)| path.ends_with("/member/id"));
        let text = data.map(|(_, file)| String::from_utf8_lossy(&file.content).into_owned());
        let clusters = text.filter_map(|text| Some(text.split_once(' ')?.0.to_owned()));
        self.data.insert(host.to_owned(), clusters.collect());
        let own_processes = self.processes.iter_mut().filter(|((of, _), _)| of == host);
        let renewed =
            own_processes.filter_map(|(_, p)| p.tls.reload(&p.flags, world).then_some(()));
        if renewed.count() > 0 {
            self.elect(&format!("the certificates on {host} changed"));
        }
    }

    fn stop(&mut self, host: &str, world: &World) {
        let before = self.processes.len();
        // An initial member restarts once to drop its token, before any client has written.
        let is_initial =
            |p: &Process| p.revision == 0 && !p.flag("initial-cluster-token").is_empty();
        let is_bootstrap = self.processes.values().any(|p| p.host == host && is_initial(p));
        self.processes.retain(|(of, file), process| {
            of != host
                || lacks_kubelet(file, world)
                || process_spec(file, world).as_ref() == Some(&process.spec)
        });
        if self.processes.len() != before {
            let losses = self.quorum_losses.len();
            self.elect(&format!("{host} stopped a member"));
            if is_bootstrap {
                self.quorum_losses.truncate(losses);
            }
        }
    }

    fn is_start_blocked(&self, host: &str, file: &str, world: &World) -> bool {
        let refused = self.start_blockers.get(host).zip(world.files.get(file));
        refused.is_some_and(|(word, file)| String::from_utf8_lossy(&file.content).contains(word))
            || self.crashing.contains(host) && flags_and_version(file, world).is_some()
            || !passes_start_conditions(file, world)
    }

    fn start(&mut self, host: &str, world: &mut World) {
        let specs =
            world.files.keys().filter_map(|file| Some((file.clone(), process_spec(file, world)?)));
        let orders: Vec<(String, String)> = specs.collect();
        self.rebootstrapping.remove(host);
        self.exits.remove(host);
        for (file, spec) in orders {
            let key = (host.to_owned(), file);
            if self.processes.contains_key(&key) || lacks_kubelet(&key.1, world) {
                continue;
            }
            let started = match flags_and_version(&key.1, world) {
                _ if self.is_start_blocked(host, &key.1, world) => Err("its start is blocked"),
                Some((flags, version)) if !self.dead.contains(host) => {
                    self.start_member(&key, spec, flags, version, world).map(Some)
                }
                _ => Ok(None),
            };
            // systemd reports a unit that waits for its next restart as activating.
            let state = if started.is_err() { "activating" } else { "active" };
            let unit = key.1.strip_prefix(UNITS).and_then(|unit| world.units.get_mut(unit));
            unit.into_iter().flatten().for_each(|unit| state.clone_into(&mut unit.active));
            match started {
                Ok(Some(process)) => {
                    self.processes.insert(key, process);
                    self.elect("a member started");
                    self.observe_host(host, world);
                }
                Ok(None) => {}
                Err(why) => drop(self.exits.insert(host.to_owned(), why)),
            }
        }
        let own_processes = self.processes.iter().filter(|((of, _), _)| of == host);
        let cmdline = |file: &str, process: &Process| {
            // Under systemd, etcd reads its settings from a file.
            if file.starts_with(UNITS) {
                return vec!["etcd".to_owned()];
            }
            let flags = process.flags.iter().map(|(name, value)| format!("--{name}={value}"));
            flags.collect::<Vec<_>>()
        };
        world.processes = own_processes
            .map(|((_, file), process)| (process.pid, cmdline(file, process)))
            .collect();
        if let Some(server) = self.api_servers.get(host).filter(|server| !server.is_broken) {
            world.processes.insert(1, vec!["kube-apiserver".to_owned(), server.flag()]);
        }
        let others = kubeadm::other_components(world).map(|name| vec![name.to_owned()]);
        let others: Vec<_> = (4_000_000..).zip(others).collect();
        world.processes.extend(others);
    }

    /// Returns the member that serves a client URL.
    fn at(&self, endpoint: &str) -> Option<(&Process, &Etcd)> {
        let is_there = |p: &&Process| p.serves && p.flag("advertise-client-urls") == endpoint;
        let process =
            self.processes.values().find(is_there).filter(|p| self.incoming(p).is_none())?;
        Some((process, self.clusters.get(&process.cluster)?))
    }

    /// Like `at`, but only if the member has quorum, which every change requires.
    fn with_quorum_at(&self, endpoint: &str) -> Option<(&Process, &Etcd)> {
        self.at(endpoint).filter(|(p, _)| p.has_leader && !self.overloaded.contains(&p.host))
    }

    fn ask(&self, call: Call, endpoint: &str) -> Reply {
        let Some((process, etcd)) = self.at(endpoint) else { return Reply::Absent };
        if self.overloaded.contains(&process.host) {
            return Reply::failed(TIMED_OUT);
        }
        if etcd.is_rejecting {
            return rejected(Code::ResourceExhausted, "etcdserver: too many requests");
        }
        let header = Header::new(&process.cluster, &process.id, process.revision);
        let is_learner = etcd.members.iter().any(|m| process.id == *m.id && m.is_learner);
        match call {
            Call::Health | Call::Members | Call::LocalMembers | Call::Permissions if is_learner => {
                rejected(Code::Unavailable, "etcdserver: rpc not supported for learner")
            }
            Call::Health if !process.has_leader => {
                rejected(Code::Unavailable, "etcdserver: request timed out")
            }
            Call::Status => {
                let leader = etcd.leader.as_deref().filter(|_| process.has_leader);
                let mut status = Status::new(header, leader, &process.version);
                status.storage_version = format!("3.{}.0", etcd.minor);
                let target = etcd.target.map(|minor| format!("3.{minor}.0"));
                status.downgrade_info.target_version = target.unwrap_or_default();
                status.errors.extend(etcd.is_full.then(|| "memberID:1 alarm:NOSPACE ".to_owned()));
                status.reply()
            }
            Call::Members | Call::LocalMembers => {
                MemberList { header, members: self.member_list_of(process, etcd) }.reply()
            }
            Call::Permissions => rejected(
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            Call::Metrics => Reply::Http { status: 200, body: [].into() },
            _ => header.reply(),
        }
    }

    /// Returns the status of every running member, starting with the one at `endpoint`.
    fn statuses(&self, endpoint: &str) -> Option<Vec<Status>> {
        let (process, _) = self.with_quorum_at(endpoint)?;
        let others = self.processes_of(&process.cluster).filter(|other| other.id != process.id);
        let all = [process].into_iter().chain(others);
        let replies = all.map(|p| self.ask(Call::Status, p.flag("advertise-client-urls")));
        Some(replies.filter_map(|reply| etcd_api::status(Some(&reply)).ok()).collect())
    }

    /// Returns true if a member runs on the host and its requests time out.
    fn times_out(&self, host: &str) -> bool {
        self.overloaded.contains(host) && self.processes.values().any(|p| p.host == host)
    }

    /// Returns the metrics of the member on a host.
    fn metrics(&self, host: &str) -> Reply {
        let own_processes = self.processes.iter().find(|((of, _), _)| of == host);
        let Some((_, process)) = own_processes else { return Reply::Absent };
        let Some(etcd) = self.clusters.get(&process.cluster) else { return Reply::Absent };
        let (leader, seen) = (u8::from(process.has_leader), u8::from(etcd.had_leader));
        let applied = etcd.members.len() + 9 * usize::from(etcd.had_leader);
        let text = format!(
            "etcd_server_has_leader {leader}\netcd_server_leader_changes_seen_total {seen}\n\
             etcd_server_proposals_applied_total {applied}\netcd_debugging_mvcc_keys_total 0\n\
             etcd_cluster_version{{cluster_version=\"3.{}\"}} 1\n",
            etcd.minor
        );
        Reply::Http { status: 200, body: text.into_bytes().into() }
    }

    fn call(&mut self, endpoint: &str, cert: &str, rpc: &Rpc) -> Result<(), String> {
        if let Some(denial) =
            self.denial(endpoint, cert, rpc).as_ref().and_then(etcd_api::Denial::of)
        {
            return Err(denial.to_string());
        }
        let (process, _) = self.with_quorum_at(endpoint).ok_or("does not answer")?;
        let cluster = process.cluster.clone();
        let max_learners = process.flag("max-learners").parse().unwrap_or(1);
        let running = self.processes_of(&cluster).filter(|process| process.has_leader);
        let running: BTreeSet<String> = running.map(|process| process.id.clone()).collect();
        let etcd = self.clusters.get_mut(&cluster).ok_or("no cluster")?;
        let id = match rpc {
            Rpc::MemberPromote(request) => request.id,
            Rpc::MemberUpdate(request) => request.id,
            Rpc::MemberRemove(request) => request.id,
            Rpc::MoveLeader(request) => request.target_id,
            _ => 0,
        };
        let named = etcd.members.iter_mut().find(|member| etcd_api::numeric_id(&member.id) == id);
        match (rpc, named) {
            (Rpc::Alarm(_), _) => {}
            (Rpc::Downgrade(request), _) if request.version.is_empty() => etcd.target = None,
            (Rpc::Downgrade(request), _) => {
                let target = minor(&request.version);
                (etcd.minor, etcd.target) = (target, Some(target));
            }
            (Rpc::MemberAdd(request), _) => {
                let url = &request.peer_ur_ls[0];
                let down = etcd.members.iter().any(|m| !m.is_learner && !running.contains(&*m.id));
                if down {
                    return Err("etcdserver: unhealthy cluster".to_owned());
                }
                if etcd.members.iter().filter(|member| member.is_learner).count() >= max_learners {
                    return Err("etcdserver: too many learner members in cluster".to_owned());
                }
                let id = derive_id(&format!("{url} {}", self.started));
                etcd.members.push(ListedMember { is_learner: true, ..new_member(id, url) });
            }
            (Rpc::MemberPromote(_), Some(member))
                if running.contains(&*member.id) && self.promotions_left != Some(0) =>
            {
                member.is_learner = false;
                self.promotions_left = self.promotions_left.map(|left| left - 1);
            }
            (Rpc::MemberUpdate(request), Some(member)) => {
                member.peer_urls.clone_from(&request.peer_ur_ls);
            }
            (Rpc::MemberRemove(_), Some(member)) => {
                let gone = member.id.clone();
                etcd.members.retain(|member| member.id != gone);
                self.processes.retain(|_, process| process.id != *gone);
            }
            (Rpc::MoveLeader(_), Some(member)) if !running.contains(&*member.id) => {
                return Err(TIMED_OUT.to_owned());
            }
            (Rpc::MoveLeader(_), Some(member)) => etcd.leader = Some(member.id.to_string()),
            _ => {
                return Err(
                    "etcdserver: can only promote a learner member which is in sync".to_owned()
                );
            }
        }
        self.elect(rpc.encode().0);
        Ok(())
    }
}

/// Returns true for a manifest on a host whose kubelet is not running, and so neither starts nor
/// stops the pod.
fn lacks_kubelet(file: &str, world: &World) -> bool {
    let kubelet = world.units.get("kubelet.service").and_then(Option::as_ref);
    file.starts_with(MANIFESTS)
        && kubelet.is_some_and(|unit| unit.active != "active")
        && !world.files.contains_key(DROP_IN_PATH)
}

/// Returns the minor of a version: 6 for `3.6.17`.
fn minor(version: &str) -> u32 {
    version.split('.').nth(1).and_then(|minor| minor.parse().ok()).unwrap_or_default()
}

/// Derives an ID in etcd's format: 64 bits, in hex.
fn derive_id(of: &str) -> String {
    sha256_hex(of.as_bytes())[..16].trim_start_matches('0').to_owned()
}

/// Returns a member that has not started yet.
fn new_member(id: String, peer_url: &str) -> ListedMember {
    let (name, peer_urls, client_urls) = (String::new(), vec![peer_url.to_owned()], Vec::new());
    ListedMember { id: id.into(), name, peer_urls, client_urls, is_learner: false }
}

impl ServiceSimulator for Simulation {
    fn after_step(&self, host: &str, world: &mut World, removed: &[String]) {
        upgrade::update_facts(world);
        let mut inner = self.inner();
        inner.watch_step(host, world);
        inner.observe_host(host, world);
        inner.sync(host, world);
        inner.stop(host, world);
        inner.record_deleted_in_use(host, removed);
        inner.record_lockouts();
        inner.workload.run_runtime(host, world);
    }

    fn after_command(&self, host: &str, world: &mut World, argv: &[String]) {
        self.inner().kubernetes.run_command(argv);
        self.inner().run_command(host, world, argv);
    }

    fn before_query(&self, host: &str, world: &mut World) {
        let mut inner = self.inner();
        inner.continue_shutdown(host, world);
        inner.observe_host(host, world);
        inner.stop(host, world);
        inner.start(host, world);
        inner.sync(host, world);
        inner.run_controllers();
    }

    fn answer(&self, host: &str, world: &World, query: &Query) -> Option<Reply> {
        self.inner().watch_query(host, query);
        if let Some(reply) = data::ask_temporary_etcd(world, query) {
            return Some(reply);
        }
        if let Some(reply) = self.inner().secrets_answer(host, world, query) {
            return Some(reply);
        }
        if let Some(reply) = self.inner().kubernetes_answer(host, world, query) {
            return Some(reply);
        }
        if let Some(reply) = kubeadm::answer(world, query) {
            return Some(reply);
        }
        let inner = self.inner();
        match query {
            Query::Api { request } if request["api_server"]["Keys"].is_array() => {
                Some(inner.keys(host, world, &request["api_server"]["Keys"]))
            }
            Query::Api { request } if request["api_server"] == "Settings" => {
                Some(Reply::Message(inner.settings(host).to_string().as_bytes().into()))
            }
            Query::Api { request } if request.get("api_server").is_some() => {
                let is_ready = match request["api_server"]["ReadinessOf"].as_str() {
                    Some(address) => inner.is_served_at(address),
                    None => inner.is_served(host),
                };
                let status = if is_ready { 200 } else { 500 };
                Some(Reply::Http { status, body: b"ok".as_slice().into() })
            }
            Query::Api { request } => {
                let Request { call, endpoint, credentials } = Request::deserialize(request).ok()?;
                let files = [credentials.ca_file, credentials.cert_file, credentials.key_file];
                let [Some(trusted_cas), Some(cert), Some(_)] =
                    files.each_ref().map(|file| world.text(file))
                else {
                    return Some(Reply::Absent);
                };
                let own = Side::client(trusted_cas, cert, inner.clocks.on(OPERATOR));
                Some(match call {
                    Call::PeerProbe => inner.connect_as_peer(host, own, &endpoint),
                    _ => match (inner.connect_as_client(own, call, &endpoint), call.rpc()) {
                        // etcd checks this before the permissions (`newUnaryInterceptor`).
                        (reply, _)
                            if etcd_api::Rejection::of(&reply)
                                == Some(etcd_api::Rejection::Learner) =>
                        {
                            reply
                        }
                        (reply @ (Reply::Message(_) | Reply::Rejected { .. }), Ok(rpc)) => {
                            inner.denial(&endpoint, cert, &rpc).unwrap_or(reply)
                        }
                        (reply, _) => reply,
                    },
                })
            }
            Query::Http { url } if inner.times_out(host) && !url.ends_with("/healthz") => {
                Some(Reply::failed(TIMED_OUT))
            }
            Query::Http { url } if url.ends_with("/metrics") => Some(inner.metrics(host)),
            Query::Http { url } => {
                let at = url.strip_suffix("/health")?;
                let own_processes = inner.processes.iter().filter(|((of, _), _)| of == host);
                let mut urls = own_processes.map(|(_, p)| (p.flag("listen-metrics-urls"), p));
                let (_, process) = urls.find(|(urls, _)| urls.split(',').any(|url| url == at))?;
                let etcd = inner.clusters.get(&process.cluster);
                let healthy = process.has_leader && etcd.is_some_and(|etcd| !etcd.is_full);
                let body = format!(r#"{{"health":"{healthy}"}}"#);
                Some(Reply::Http {
                    status: if healthy { 200 } else { 503 },
                    body: body.into_bytes().into(),
                })
            }
            _ => inner.host_answer(host, world, query),
        }
    }

    fn change(&self, world: &mut World, request: &Json) -> Result<(), String> {
        if let Some(call) = request.get("api_server") {
            if let Ok(change) = NodeEdit::deserialize(&call["ChangeNode"]) {
                return self.change_node(&change);
            }
            if let Ok(request) = ApplyObject::deserialize(&call["ApplyObject"]) {
                return self.inner().kubernetes.objects.apply(&request);
            }
            if let Ok(request) = SetBinding::deserialize(&call["SetBinding"]) {
                return self.inner().kubernetes.objects.set_binding(request);
            }
            if let Ok(change) = ProxyChange::deserialize(&call["ChangeKubeProxy"]) {
                return self.change_kube_proxy(&change);
            }
            self.inner().kubernetes.keys.call(world, call)?;
            let restarted = call["RestartFlannel"].as_str();
            if let Some(node) = restarted.or(call["RestartIfCutOff"]["node"].as_str()) {
                self.inner().kubernetes.objects.cut_off.remove(node);
            }
            if call.get("SpreadDns").is_some() {
                self.inner().spread_dns();
            }
            if let Ok(edit) = FlagsEdit::deserialize(&call["EditKubeletFlags"]) {
                kubeadm::edit_flags(world, &edit);
            }
            if let Ok(edit) = ManifestEdit::deserialize(&call["EditManifest"]) {
                return kubeadm::edit_manifest(world, &edit);
            }
            if let Some(config_maps) = &mut self.inner().config_maps
                && let Some(external) = call.get("SetEtcd")
            {
                config_maps.cluster["etcd"] = match external {
                    Json::Null => serde_json::json!({ "local": { "dataDir": "/var/lib/etcd" } }),
                    _ => serde_json::json!({ "external": external }),
                };
            }
            return Ok(());
        }
        let request = ChangeRequest::deserialize(request).map_err(|error| error.to_string())?;
        // The simulator has no keys that could differ, and a comparison needs no answer.
        if matches!(&request.change, etcd_api::membership::Change::CompareData(of) if of.snapshot.is_none())
        {
            return Ok(());
        }
        if matches!(request.change, etcd_api::membership::Change::DeleteKeys { .. }) {
            self.inner().kubernetes.keys.delete_config_maps();
        }
        let cert = world.text(&request.credentials.cert_file).unwrap_or_default();
        let is_comparison = matches!(request.change, etcd_api::membership::Change::CompareData(_));
        let mut why = "no member answers".to_owned();
        for _ in 0..10 {
            let mut inner = self.inner();
            let found = request.endpoints.iter().find_map(|url| inner.statuses(url));
            let Some(all) = found else { return Err(why) };
            let members = inner.member_list_at(&all[0]);
            match request.change.next(&members, &all) {
                Next::Done => {
                    // Only a comparison with a snapshot gets here.
                    inner.node_watch.has_snapshot |= is_comparison;
                    return Ok(());
                }
                Next::Refused(why) => return Err(why),
                Next::NotYet(reason) => why = reason,
                Next::Send { endpoint, rpc } => {
                    if let Err(reason) = inner.call(&endpoint, cert, &rpc) {
                        why = reason;
                    }
                }
                Next::Repeat { endpoint, rpc, .. } => return inner.call(&endpoint, cert, &rpc),
                Next::Finish { endpoint, rpcs } => {
                    return rpcs.iter().try_for_each(|rpc| inner.call(&endpoint, cert, rpc));
                }
            }
        }
        Err(why)
    }
}

/// Returns connections to fake hosts, with the real clients of etcd and Kubernetes.
pub fn fake_hosts(fakes: Fakes) -> Hosts {
    Hosts::with_fakes(fakes, Some(Arc::new(ServiceClients)))
}
