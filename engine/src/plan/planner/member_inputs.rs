//! Finds the objects that change a file or package that an existing member reads.
//!
//! Certificates, binaries and packages are separate objects in the graph, but a bad one takes the
//! member down. The member's resource type therefore adds checks to such a change, and the
//! scheduler orders the change with that member's step of the rolling update. As attributes of the
//! member, they could not be targeted, replaced or imported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Planner;
use crate::addr::InstanceAddr;
use crate::plan::{Change, PlannedObject, ReplaceOrder};
use crate::provider::{Planned, Resource, Seen};
use crate::quorum::{ClusterCondition, ObservedCluster, ObservedMember};
use crate::value::Value;
use crate::world::{Host, Op, Step};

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
    /// The `in_flight` flag of the input's request. If it is set, an interrupted run may have
    /// installed a bad input, and left the backup of the good one.
    pub in_flight: bool,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
    /// The members of other clusters on the same host that the change restarts too.
    pub neighbors: Vec<Reader>,
}

impl Reader {
    /// Adds the member's backups, checks and rollback to the change of one of its inputs.
    pub fn protect(&self, planned: Planned) -> Planned {
        let Some(membership) = self.resource.membership() else { return planned };
        let Some(member) = self.cluster.members.get(&self.addr) else { return planned };
        let seen = self.seen.as_ref();
        let mut planned =
            membership.protect(member, seen, &self.cluster, self.in_flight, self.now, planned);
        for neighbor in &self.neighbors {
            planned = neighbor.protect(planned);
        }
        planned
    }

    fn reads(&self, step: &Step) -> bool {
        let Some(membership) = self.resource.membership() else { return false };
        let Some(member) = self.cluster.members.get(&self.addr) else { return false };
        membership.reads(member, &step.op)
    }
}

impl Planner<'_> {
    /// Lets a member add backups, checks and a rollback to the creation or update of an input that
    /// it reads, and checks to a deletion. Records the member, so that the scheduler lets these
    /// changes reach one member at a time.
    ///
    /// A replacement gets none of this. If it moves a file to another path, the member reads the
    /// new file only after its own restart, which is checked. If it removes a file that the member
    /// still needs afterward, the plan is refused later. A type whose replacement could take a
    /// member down in any other way [renews in place](Resource::renews_in_place).
    ///
    /// An input is a certificate, binary or package. It is an object of its own, but a bad one
    /// takes the member down, and would cost quorum if it reached all members at once.
    pub(super) fn protect_member_inputs(&mut self) {
        let readers = self.readers_by_host();
        let is_replaced = |object: &&PlannedObject| matches!(object.change, Change::Replace { .. });
        let replaced = self.plan.objects.iter().filter(is_replaced);
        let replaced: BTreeSet<InstanceAddr> = replaced.map(|object| object.addr.clone()).collect();
        for (object, source) in self.plan.objects.iter_mut().zip(&mut self.sources) {
            // A member's own change already has its checks and its turn.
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
            let restarted = restarted_by(&object.change, &readers).into_iter();
            let neighbors = restarted.filter(|other| other.addr != reader.addr).cloned().collect();
            let reader = &Reader { in_flight, neighbors, ..reader.clone() };
            match &mut object.change {
                Change::Create { planned } | Change::Update { planned, .. } => {
                    *planned = reader.protect(planned.clone());
                }
                Change::Delete { steps, .. } => {
                    *steps = reader.protect(Planned::new(Value::NULL, steps.clone())).steps;
                }
                Change::Replace { destroy, planned, order, .. } => {
                    // The member needs the old files until it has restarted with the new ones. A
                    // member that is replaced does not restart: it is stopped and created again.
                    let member_stays = !replaced.contains(&reader.addr);
                    if member_stays && moves_all_files(destroy, reader, planned) {
                        *order = ReplaceOrder::CreateThenDestroy;
                    }
                    continue;
                }
                Change::NoOp { .. } | Change::Read { .. } | Change::Forget { .. } => continue,
            }
            source.reader = Some(reader.clone());
        }
    }

    /// Returns the members that the changes of their inputs restart, each with the index of the
    /// input.
    pub(super) fn restarts_by_inputs(&self) -> Vec<(usize, Reader)> {
        if !self.plan.objects.iter().any(|object| object.change.restarts_members()) {
            return Vec::new();
        }
        let readers = self.readers_by_host();
        let mut restarts = Vec::new();
        for (index, object) in self.plan.objects.iter().enumerate() {
            for reader in restarted_by(&object.change, &readers) {
                restarts.push((index, reader.clone()));
            }
        }
        restarts
    }

    /// Returns the members that may be running and that stay in their cluster. That includes
    /// partially created members, and members that run until a restore replaces their data.
    fn readers_by_host(&self) -> BTreeMap<Host, Vec<Reader>> {
        let mut deleted_members = BTreeSet::new();
        for object in &self.plan.objects {
            if object.change.after().is_none() && self.clusters.contains_key(&object.addr) {
                deleted_members.insert(&object.addr);
            }
        }
        let mut readers: BTreeMap<Host, Vec<Reader>> = BTreeMap::new();
        let sorted_members: BTreeMap<_, _> = self.clusters.iter().collect();
        for (addr, cluster) in sorted_members {
            // A cluster that never had quorum has no clients to protect.
            if cluster.is_new() || deleted_members.contains(addr) {
                continue;
            }
            let Some(member) = cluster.members.get(addr) else { continue };
            let Some(host) = member.recorded.as_ref().and_then(host_of) else { continue };
            let Some(resource) = self.inputs.registry.find_resource(&addr.block.kind) else {
                continue;
            };
            readers.entry(host).or_default().push(Reader {
                addr: addr.clone(),
                resource: resource.clone(),
                cluster: cluster.clone(),
                seen: self.observed.objects.get(addr).cloned(),
                in_flight: false,
                now: self.inputs.now,
                neighbors: Vec::new(),
            });
        }
        readers
    }

    /// Returns the clusters that have a member on a changed host, and their members' probe results.
    /// A cluster with a split brain is included too, so that its health check fails the apply.
    ///
    /// Any change on a host can take its member down, so apply probes these members again before it
    /// starts, and checks the health of these clusters at the end.
    pub(super) fn affected_clusters(
        &self,
    ) -> (Vec<Arc<ObservedCluster>>, BTreeMap<InstanceAddr, ObservedMember>) {
        let changed_hosts = self.plan.changed_hosts();
        // A member that moves has two hosts, and a change on either one counts.
        let is_on_changed_host = |member: &ObservedMember| {
            let mut hosts = member.existing.iter().chain(&member.configured).filter_map(host_of);
            hosts.any(|host| changed_hosts.contains(&host))
        };
        let mut clusters = Vec::new();
        let mut members = BTreeMap::new();
        for addr in &self.plan.involved_members {
            let Some(member) = self.observed.members.get(addr) else { continue };
            let Some(cluster) = self.clusters.get(addr) else { continue };
            let is_split = matches!(cluster.condition, ClusterCondition::SplitBrain(_));
            if !is_split && !cluster.members.values().any(is_on_changed_host) {
                continue;
            }
            let is_first_member = cluster.members.keys().next() == Some(addr);
            if is_first_member {
                clusters.push(cluster.clone());
            }
            members.insert(addr.clone(), member.clone());
        }
        (clusters, members)
    }
}

/// Returns the members that the change of an input restarts.
fn restarted_by<'r>(change: &Change, readers: &'r BTreeMap<Host, Vec<Reader>>) -> Vec<&'r Reader> {
    if !change.restarts_members() {
        return Vec::new();
    }
    let Some(host) = change.after().and_then(host_of) else { return Vec::new() };
    let steps = change.steps();
    let on_host = readers.get(&host).into_iter().flatten();
    on_host.filter(|reader| steps.iter().any(|step| reader.reads(step))).collect()
}

/// Returns true if a replacement removes a file that the member reads, and reuses none of the paths
/// that it removes. One that keeps a path cannot be created first. The verifier refuses it.
fn moves_all_files(destroy: &[Step], reader: &Reader, planned: &Planned) -> bool {
    let mut is_read = false;
    for step in destroy {
        let Op::RemoveFile { path, .. } = &step.op else { continue };
        let rewrites =
            |new: &Step| matches!(&new.op, Op::WriteFile { path: written, .. } if written == path);
        let Some(new) = planned.steps.iter().find(|new| rewrites(new)) else {
            is_read |= reader.reads(step);
            continue;
        };
        if new.host == step.host {
            return false;
        }
    }
    is_read
}

fn host_of(attrs: &Value) -> Option<Host> {
    Host::from_value(attrs.attr("host")?)
}
