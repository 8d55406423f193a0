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
            let host = |of: Option<&'p Value>| attrs::text(of?.attr("host")?, "name");
            let hosts =
                BTreeSet::from_iter(host(object.before).into_iter().chain(host(object.after)));
            hosts.into_iter().for_each(|host| by_host.entry(host).or_default().push(object));
        }
        let by_addr = plan.objects.iter().map(|object| (object.addr, object)).collect();
        let authorities = plan.objects.iter().filter(|object| object.kind() == "pki_ca").collect();
        Index { by_addr, by_host, authorities }
    }

    fn on(&self, host: &Host) -> &[Object<'p>] {
        self.by_host.get(&*host.name).map_or(&[], |objects| objects)
    }

    /// Returns true if the plan removes the manifest of a host's API server.
    fn is_reset(&self, host: &Host) -> bool {
        let mut steps = self.on(host).iter().flat_map(|object| object.steps());
        steps.any(
            |of| matches!(&of.1.op, Op::RemoveFile { path, .. } if path == API_SERVER_MANIFEST),
        )
    }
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
        for host in BTreeSet::from_iter(process.now.iter().chain(&process.next).map(|of| &of.host))
        {
            let inputs = index.on(host).iter().filter(|object| object.addr != process.object.addr);
            effects.extend(inputs.flat_map(|object| effect::of_input(&process, host, object)));
        }
        Affected { process, effects }
    }

    /// Returns the first job that has an effect of the same kind.
    pub fn job(&self, kind: Effect<'_>) -> Option<Job> {
        let is_same = |effect| std::mem::discriminant(effect) == std::mem::discriminant(&kind);
        self.effects.iter().find(|(_, effect)| is_same(effect)).map(|(job, _)| *job)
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
        let all = plan.objects.iter().filter(|of| matches!(of.kind(), CLUSTER | EXTERNAL_ETCD));
        let clusters = plan.clusters.iter().cloned().chain([Arc::default()]);
        let is_gone = |host: &Host| index.is_reset(host) || (plan.is_lost)(host);
        let model = |(observed, clients): (Arc<ObservedCluster>, Vec<Object<'p>>)| {
            let members = observed.members.keys().filter_map(|addr| index.by_addr.get(addr));
            let members = members.filter_map(|object| Process::member(object, &observed));
            let (stay, leave): (Vec<_>, Vec<_>) = members.partition(|of| of.object.after.is_some());
            let servers = clients.iter().filter(|client| client.kind() == EXTERNAL_ETCD);
            let servers = servers.flat_map(|of| Process::api_servers(of, is_gone));
            let processes = stay.into_iter().chain(leave).chain(servers);
            let processes = processes.map(|process| Affected::of(process, index)).collect();
            Model { plan, observed, processes, clients, index }
        };
        clusters.zip(clients::by_cluster(&plan.clusters, all)).map(model).collect()
    }

    /// Returns a model of the members' peer ports, if any of them has a CA file of its own.
    pub fn for_peers(&self) -> Option<Model<'p>> {
        let mut setups = self.members().flat_map(|of| of.now.iter().chain(&of.next));
        setups.find(|setup| setup.peer_ca_file.is_some())?;
        let processes = self.members().map(|of| {
            let [now, next] = [&of.now, &of.next].map(|setup| setup.as_ref()?.for_peers());
            Affected::of(Process { name: of.name.clone(), now, next, ..of.process }, self.index)
        });
        let (processes, observed) = (processes.collect(), self.observed.clone());
        Some(Model { processes, observed, clients: Vec::new(), ..*self })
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
        let mut clusters = self.clients.iter().filter_map(|client| client.before);
        clusters.find_map(|cluster| attrs::text(cluster, "cluster_id"))
    }

    /// Returns true if `first` has succeeded whenever `then` starts.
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
