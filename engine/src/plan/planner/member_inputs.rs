//! Finds the objects that change a file or package that an existing member reads.
//!
//! Certificates, binaries and packages are separate objects in the graph, but a bad one takes the
//! member down. The member's resource type therefore adds checks to such a change, and the
//! scheduler orders the change with that member's step of the rolling update.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Planner;
use crate::addr::InstanceAddr;
use crate::plan::{Change, PlannedObject, ReplaceOrder};
use crate::quorum::{ClusterCondition, ObservedCluster, ObservedMember};
use crate::resource::{Planned, Resource, Seen, WaitStatus};
use crate::value::Value;
use crate::world::{Host, Op, Reply, Step};

/// A cluster member that reads a file or package that another object changes.
#[derive(Clone)]
pub struct Reader {
    /// The address of the member.
    pub addr: InstanceAddr,
    /// The resource type of the member.
    pub resource: Arc<dyn Resource>,
    /// The cluster of the member.
    pub cluster: Arc<ObservedCluster>,
    /// The member as it is on its host, unless it was not refreshed.
    pub seen: Option<Seen>,
    /// True if an earlier run left the change of the input unfinished.
    pub in_flight: bool,
}

impl Reader {
    /// Adds the member's checks to the change of one of its inputs.
    pub fn protect(&self, planned: Planned) -> Planned {
        match self.resource.membership().zip(self.cluster.members.get(&self.addr)) {
            Some((of, member)) => {
                of.protect(member, self.seen.as_ref(), &self.cluster, self.in_flight, planned)
            }
            None => planned,
        }
    }

    /// Evaluates a wait that [`Reader::protect`] added. Returns `None` for other steps.
    pub fn check_status(&self, step: &Step, replies: &[Reply]) -> Option<WaitStatus> {
        self.resource.membership()?.check_status(step, replies)
    }

    fn reads(&self, step: &Step) -> bool {
        let both = self.resource.membership().zip(self.cluster.members.get(&self.addr));
        both.is_some_and(|(membership, member)| membership.reads(member, &step.op))
    }
}

impl Planner<'_> {
    /// Adds checks to every change of a member's input, and records the member for the scheduler.
    pub(super) fn protect_member_inputs(&mut self) {
        let readers = self.readers_by_host();
        let is_replaced = |object: &&PlannedObject| matches!(object.change, Change::Replace { .. });
        let replaced = self.plan.objects.iter().filter(is_replaced);
        let replaced: BTreeSet<InstanceAddr> = replaced.map(|object| object.addr.clone()).collect();
        for (object, source) in self.plan.objects.iter_mut().zip(&mut self.sources) {
            if self.clusters.contains_key(&object.addr) {
                continue;
            }
            let reader_of = |step: &Step| {
                readers.get(step.host.as_ref()?)?.iter().find(|reader| reader.reads(step))
            };
            let Some(reader) = object.change.steps().into_iter().find_map(reader_of) else {
                continue;
            };
            let in_flight = source.request.as_ref().is_some_and(|request| request.in_flight);
            let reader = &Reader { in_flight, ..reader.clone() };
            match &mut object.change {
                Change::Create { planned } | Change::Update { planned, .. } => {
                    *planned = reader.protect(planned.clone());
                }
                Change::Delete { steps, .. } => {
                    *steps = reader.protect(Planned::new(Value::NULL, steps.clone())).steps;
                }
                // The member needs the old files until it has restarted with the new ones.
                Change::Replace { destroy, planned, order, .. }
                    if !replaced.contains(&reader.addr)
                        && destroy.iter().any(|step| is_dropped(step, reader, planned)) =>
                {
                    *order = ReplaceOrder::CreateThenDestroy;
                    continue;
                }
                _ => continue,
            }
            source.reader = Some(reader.clone());
        }
    }

    /// Returns the members that may be running and that stay in their cluster. That includes
    /// partially created members, and members that run until a restore replaces their data.
    fn readers_by_host(&self) -> BTreeMap<Host, Vec<Reader>> {
        let mut readers: BTreeMap<Host, Vec<Reader>> = BTreeMap::new();
        let deleted = self.plan.objects.iter().filter(|object| object.change.after().is_none());
        let deleted: Vec<_> = deleted.filter(|o| self.clusters.contains_key(&o.addr)).collect();
        for (addr, cluster) in self.clusters.iter().collect::<BTreeMap<_, _>>() {
            let is_exempt = cluster.is_new() || deleted.iter().any(|object| object.addr == *addr);
            let stored = cluster.members.get(addr).and_then(|member| member.recorded.as_ref());
            let host = stored.and_then(host_of).filter(|_| !is_exempt);
            let resource = self.inputs.registry.find_resource(&addr.block.kind).cloned();
            if let Some((host, resource)) = host.zip(resource) {
                let seen = self.observed.objects.get(addr).cloned();
                let (addr, cluster) = (addr.clone(), cluster.clone());
                readers.entry(host).or_default().push(Reader {
                    addr,
                    resource,
                    cluster,
                    seen,
                    in_flight: false,
                });
            }
        }
        readers
    }

    /// Returns the members in the state whose hosts the plan changes in any way.
    pub(super) fn members_on_changed_hosts(&self) -> Vec<InstanceAddr> {
        let (hosts, registry) = (self.plan.changed_hosts(), &self.inputs.registry);
        let objects = self.state.objects.iter().filter(|_| !hosts.is_empty());
        let affected = objects.filter_map(|(addr, stored)| {
            let (membership, attrs) = (registry.membership(addr)?, stored.value(addr, registry)?);
            (membership.has_api(&attrs) && hosts.contains(&host_of(&attrs)?)).then(|| addr.clone())
        });
        affected.collect()
    }

    /// Returns the clusters that have a member on a changed host, and their members' probe results.
    /// A cluster with a split brain is included too, so that its health check fails the apply.
    pub(super) fn affected_clusters(
        &self,
    ) -> (Vec<Arc<ObservedCluster>>, BTreeMap<InstanceAddr, ObservedMember>) {
        let hosts = self.plan.changed_hosts();
        let is_affected = |member: &ObservedMember| {
            let mut attrs = member.existing.iter().chain(&member.configured);
            attrs.any(|attrs| host_of(attrs).is_some_and(|host| hosts.contains(&host)))
        };
        let (mut clusters, mut members) = (Vec::new(), BTreeMap::new());
        for (addr, member) in self.observed.members.iter().flatten() {
            let cluster = self.clusters.get(addr).filter(|all| {
                matches!(all.condition, ClusterCondition::SplitBrain(_))
                    || all.members.values().any(is_affected)
            });
            let Some(cluster) = cluster else { continue };
            if cluster.members.keys().next() == Some(addr) {
                clusters.push(cluster.clone());
            }
            members.insert(addr.clone(), member.clone());
        }
        (clusters, members)
    }
}

/// Returns `true` if a step removes a file that the member reads and `planned` does not rewrite.
fn is_dropped(step: &Step, reader: &Reader, planned: &Planned) -> bool {
    let Op::RemoveFile { path, .. } = &step.op else { return false };
    let rewrites = |new: &Step| matches!(&new.op, Op::WriteFile { path: at, .. } if at == path);
    reader.reads(step) && !planned.steps.iter().any(rewrites)
}

fn host_of(attrs: &Value) -> Option<Host> {
    Host::from_value(attrs.attr("host")?)
}
