//! One cluster of a plan: its processes, the objects that they depend on, and the effects on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::plan::{Job, ScheduledObject, ScheduledPlan};
use quorate_engine::quorum::ObservedCluster;
use quorate_engine::quorum::lineage::ClusterRecord;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op};

use super::effect::{self, Effect};
use super::process::Process;
use crate::attrs;
use crate::etcd::topology::clients;
use crate::kubeadm::API_SERVER_MANIFEST;

pub(super) const CLUSTER: &str = "etcd_cluster";
pub(super) const EXTERNAL_ETCD: &str = "kubeadm_external_etcd";

type Object<'p> = &'p ScheduledObject<'p>;

/// The objects of a plan by address and by the names of their hosts.
pub(super) struct Index<'p> {
    by_addr: BTreeMap<&'p InstanceAddr, Object<'p>>,
    by_host: BTreeMap<&'p str, Vec<Object<'p>>>,
    authorities: Vec<Object<'p>>,
}

impl<'p> Index<'p> {
    pub fn of(plan: &'p ScheduledPlan<'p>) -> Index<'p> {
        let mut by_host: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for object in &plan.objects {
            let versions = object.before.into_iter().chain(object.after);
            let hosts: BTreeSet<&str> = versions.filter_map(host_name).collect();
            for host in hosts {
                by_host.entry(host).or_default().push(object);
            }
        }
        let by_addr = plan.objects.iter().map(|object| (object.addr, object)).collect();
        let authorities = plan.objects.iter().filter(|object| object.kind() == "pki_ca").collect();
        Index { by_addr, by_host, authorities }
    }

    fn on(&self, host: &Host) -> &[Object<'p>] {
        self.by_host.get(&*host.name).map_or(&[], |objects| objects)
    }

    /// Returns true if the plan removes the manifest of a host's API server.
    pub fn is_reset(&self, host: &Host) -> bool {
        self.on(host).iter().any(|object| removes_file(object, API_SERVER_MANIFEST))
    }
}

fn host_name(object: &Value) -> Option<&str> {
    attrs::text(object.attr("host")?, "name")
}

/// Returns true if a step of `object` removes the file at this path.
pub(super) fn removes_file(object: &ScheduledObject<'_>, file: &str) -> bool {
    object.steps().any(|(_, step)| matches!(&step.op, Op::RemoveFile { path, .. } if path == file))
}

/// A process, and what the jobs of the plan do to it.
pub(super) struct Affected<'p> {
    pub process: Process<'p>,
    pub effects: Vec<(Job, Effect<'p>)>,
}

impl<'p> std::ops::Deref for Affected<'p> {
    type Target = Process<'p>;

    fn deref(&self) -> &Process<'p> {
        &self.process
    }
}

impl<'p> Affected<'p> {
    fn of(process: Process<'p>, index: &Index<'p>) -> Affected<'p> {
        let mut effects =
            if process.is_member() { effect::of_member(&process) } else { Vec::new() };
        let hosts: BTreeSet<&Host> = process.setups().map(|setup| &setup.host).collect();
        for host in hosts {
            for object in index.on(host) {
                if object.addr != process.object.addr {
                    effects.extend(effect::of_input(&process, host, object));
                }
            }
        }
        Affected { process, effects }
    }

    /// Returns the first job that has an effect of the same kind.
    pub fn job(&self, kind: Effect<'_>) -> Option<Job> {
        let is_same = |effect| std::mem::discriminant(effect) == std::mem::discriminant(&kind);
        self.effects.iter().find(|(_, effect)| is_same(effect)).map(|(job, _)| *job)
    }

    /// Returns true if any job has an effect of the same kind.
    pub fn has(&self, kind: Effect<'_>) -> bool {
        self.job(kind).is_some()
    }
}

/// One cluster of a plan.
pub(super) struct Model<'p> {
    pub plan: &'p ScheduledPlan<'p>,
    pub observed: Arc<ObservedCluster>,
    /// The members that stay, then the members that leave, then the API servers.
    pub processes: Vec<Affected<'p>>,
    /// The `etcd_cluster` and `kubeadm_external_etcd` objects that refer to the cluster.
    pub clients: Vec<Object<'p>>,
    index: &'p Index<'p>,
}

impl<'p> Model<'p> {
    /// Returns a model of each cluster, and one without members for the clients of other clusters.
    pub fn of(plan: &'p ScheduledPlan<'p>, index: &'p Index<'p>) -> Vec<Model<'p>> {
        let objects = plan.objects.iter();
        let clients = objects.filter(|object| matches!(object.kind(), CLUSTER | EXTERNAL_ETCD));
        let clients_by_cluster = clients::by_cluster(&plan.clusters, clients);
        let clusters = plan.clusters.iter().cloned().chain([Arc::default()]);
        clusters
            .zip(clients_by_cluster)
            .map(|(observed, clients)| Model::of_cluster(plan, index, observed, clients))
            .collect()
    }

    fn of_cluster(
        plan: &'p ScheduledPlan<'p>,
        index: &'p Index<'p>,
        observed: Arc<ObservedCluster>,
        clients: Vec<Object<'p>>,
    ) -> Model<'p> {
        let objects = observed.members.keys().filter_map(|addr| index.by_addr.get(addr));
        let members = objects.filter_map(|object| Process::member(object, &observed));
        let (staying, leaving): (Vec<_>, Vec<_>) =
            members.partition(|member| member.object.after.is_some());

        let is_node_gone = |host: &Host| index.is_reset(host) || (plan.is_lost)(host);
        let resources = clients.iter().filter(|client| client.kind() == EXTERNAL_ETCD);
        let api_servers = resources.flat_map(|object| Process::api_servers(object, is_node_gone));

        let processes = staying.into_iter().chain(leaving).chain(api_servers);
        let processes = processes.map(|process| Affected::of(process, index)).collect();
        Model { plan, observed, processes, clients, index }
    }

    /// Returns a model of the members' peer ports, if any of them has a CA file of its own.
    ///
    /// The same rules then verify the peer CA, and none of them needs a parameter for the port.
    pub fn for_peers(&self) -> Option<Model<'p>> {
        let mut setups = self.members().flat_map(|member| member.setups());
        if !setups.any(|setup| setup.peer_ca_file.is_some()) {
            return None;
        }
        let peers = self.members().map(|member| Affected::of(member.for_peers(), self.index));
        Some(Model {
            processes: peers.collect(),
            observed: self.observed.clone(),
            clients: Vec::new(),
            ..*self
        })
    }

    pub fn members(&self) -> impl Iterator<Item = &Affected<'p>> + Clone {
        self.processes.iter().filter(|process| process.is_member())
    }

    pub fn api_servers(&self) -> impl Iterator<Item = &Affected<'p>> {
        self.processes.iter().filter(|process| !process.is_member())
    }

    /// Returns true if the cluster still has members after the plan.
    pub fn remains(&self) -> bool {
        self.members().any(|member| member.object.after.is_some())
    }

    /// Returns the cluster ID in the state. After `state rm` of all members, only the
    /// `etcd_cluster` object has it.
    pub fn recorded_id(&self) -> Option<&str> {
        if let Some(id) = self.observed.record().and_then(ClusterRecord::current) {
            return Some(id);
        }
        self.clients.iter().find_map(|client| attrs::text(client.before?, "cluster_id"))
    }

    /// Returns true if `first` has succeeded whenever `then` starts, and false if there is no
    /// such job.
    pub fn precedes(&self, first: Option<Job>, then: Job) -> bool {
        first.is_some_and(|first| first != then && (self.plan.precedes)(first, then))
    }

    /// Returns the objects that are or will be on a host with this name.
    pub fn on(&self, host: &Host) -> &'p [Object<'p>] {
        self.index.on(host)
    }

    /// Returns all `pki_ca` objects of the plan.
    pub fn authorities(&self) -> &'p [Object<'p>] {
        &self.index.authorities
    }
}
