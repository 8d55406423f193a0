//! Finds the cluster to restore in the state.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Change, Plan, Target};
use quorate_engine::quorum::{
    ListEntry, ObservedMember, Restore, RestoreRecord, group_into_clusters, match_members,
};
use quorate_engine::resource::Registry;
use quorate_engine::state::State;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Op, Step};

use super::{KnownMember, ObservedCluster, cluster_id};
use crate::etcd::api::{ListedMember, MemberList};
use crate::etcd::plan::restored_data::gets_snapshot;
use crate::etcd::topology::probe;

/// A cluster in the state.
pub struct Cluster {
    /// The cluster's module, or the first resource block of its members.
    pub name: Target,
    /// The modules and resource blocks of all its members.
    pub targets: Vec<Target>,
    /// The members in the state.
    pub members: Vec<KnownMember>,
}

impl Cluster {
    /// Returns true if an object is in one of the cluster's modules or resource blocks.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        self.targets.iter().any(|target| target.contains(addr))
    }

    /// Returns the highest revision in the state: from the last health check or the last restore.
    /// The revision of another cluster may count too, which is harmless.
    pub(super) fn recorded_revision(&self, state: &State, registry: &Registry) -> u64 {
        let clusters = state.objects.iter().filter(|(addr, _)| &*addr.block.kind == "etcd_cluster");
        let checked = clusters.filter_map(|(addr, stored)| {
            match stored.value(addr, registry)?.attr("revision")?.bare() {
                Value::Number(revision) => u64::try_from(revision.as_i64()?).ok(),
                _ => None,
            }
        });
        let restored = state.restores.get(&*self.name.to_string());
        checked.chain(restored.map(|record| record.restore.revision)).max().unwrap_or_default()
    }

    /// Returns the listed members that are not in the state.
    pub(super) fn unmanaged<'l>(
        &self,
        list: &'l MemberList,
    ) -> impl Iterator<Item = &'l ListedMember> {
        let entries: Vec<ListEntry<'_>> = list.members.iter().map(Into::into).collect();
        let known = self.members.iter().map(|member| &member.identity);
        let owners = match_members(known, &list.header.cluster_id, &entries);
        list.members.iter().zip(owners).filter(|(_, owner)| owner.is_none()).map(|(entry, _)| entry)
    }

    /// Returns the members of a plan, each with whether the plan sets its data aside.
    pub(super) fn planned_members<'p>(
        &self,
        plan: &'p Plan,
        registry: &Registry,
    ) -> Vec<(&'p Value, bool)> {
        let objects = plan.objects.iter().filter(|object| self.contains(&object.addr));
        let members = objects.filter(|object| registry.membership(&object.addr).is_some());
        let sets_aside = |step: &&Step| matches!(step.op, Op::SetAside { .. });
        let member = |of: &'p Change| Some((of.after()?, of.steps().iter().any(sets_aside)));
        members.filter_map(|object| member(&object.change)).collect()
    }

    /// Returns the members that start with the snapshot. The others join them afterwards.
    pub(super) fn initial_members<'p>(
        &self,
        plan: &'p Plan,
        registry: &Registry,
        restore: &Restore,
    ) -> Vec<&'p Value> {
        let members = self.planned_members(plan, registry).into_iter().map(|(member, _)| member);
        members.filter(|member| gets_snapshot(member, restore)).collect()
    }

    /// Returns true if a plan continues the restored cluster `id`: a majority is already restored,
    /// and all of it keeps its data. Otherwise, revisions that clients have seen could be reused.
    pub(super) fn resumes(
        &self,
        id: &str,
        restore: &Restore,
        plan: &Plan,
        registry: &Registry,
    ) -> bool {
        let members = self.initial_members(plan, registry, restore);
        let steps = plan.objects.iter().flat_map(|object| object.change.steps());
        let mut replaced = steps.filter(|step| matches!(step.op, Op::SetAside { .. }));
        // A member that was restored alone may list others, which would lose their data here.
        restore.source_host.is_none()
            && *restored_id(&members, &restore.token) == *id
            && restore.done.len() * 2 > members.len()
            && !replaced.any(|step| step.host.iter().any(|on| restore.done.contains_key(&on.name)))
    }

    /// Returns the addresses of the hosts that this or an earlier restore leaves out.
    pub(super) fn excluded(
        &self,
        observed: &ObservedCluster,
        previous: Option<&RestoreRecord>,
    ) -> BTreeSet<Text> {
        let members =
            self.members.iter().filter(|member| observed.unreached.contains(&member.host));
        let earlier = previous.into_iter().flat_map(|record| &record.excluded);
        members.map(|member| &member.address).chain(earlier).cloned().collect()
    }
}

/// Computes the ID of the cluster that these members will bootstrap.
pub(super) fn restored_id(members: &[&Value], token: &str) -> Text {
    let keys: Vec<_> = members.iter().filter_map(|member| probe::member_key(member)).collect();
    cluster_id(token, keys.iter().map(|key| &*key.peer_url))
}

/// Returns the cluster that `targets` select, or the only one in the state.
///
/// # Errors
/// Fails unless there is exactly one such cluster.
pub fn find(state: &State, registry: &Registry, targets: &[Target]) -> Result<Cluster, Diagnostic> {
    let stored = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
    let members = stored.map(|(addr, stored)| {
        let (id, stored) = (stored.member.clone(), stored.value(addr, registry));
        (addr.clone(), ObservedMember { stored, id, ..ObservedMember::default() })
    });
    let members: BTreeMap<_, _> = members.collect();
    let mut clusters: BTreeMap<String, Candidate> = BTreeMap::new();
    for group in group_into_clusters(&members, &|addr| registry.membership(addr)) {
        let others = || members.keys().filter(|of| !group.members.contains_key(of));
        let names: BTreeSet<String> =
            group.members.keys().map(|addr| name(addr, others())).collect();
        let cluster = clusters.entry(names.first().cloned().unwrap_or_default()).or_default();
        cluster.names.extend(names);
        cluster.recorded += usize::from(group.members.values().any(|member| member.id.is_some()));
        cluster.is_selected |= targets.is_empty()
            || group.members.keys().any(|addr| targets.iter().any(|target| target.contains(addr)));
        cluster.members.extend(group.members.values().filter_map(known));
    }
    clusters.retain(|_, cluster| cluster.is_selected);
    // A restore onto other hosts leaves the previous members in the state until it has finished.
    let is_shared = |(name, cluster): &(&String, &Candidate)| {
        cluster.recorded > 1 && !state.restores.contains_key(&***name)
    };
    if let Some((name, _)) = clusters.iter().find(is_shared) {
        let detail = format!("{name} contains more than one cluster. Nothing was changed.");
        let help = "Move the members of each cluster to a resource block of their own.";
        return Err(Diagnostic::error("Multiple clusters", detail).help(help));
    }
    only_cluster(clusters, targets)
}

/// The members under one name.
#[derive(Default)]
struct Candidate {
    /// The modules and resource blocks that contain them.
    names: BTreeSet<String>,
    members: Vec<KnownMember>,
    /// How many of their clusters have a recorded ID.
    recorded: usize,
    is_selected: bool,
}

fn known(member: &ObservedMember) -> Option<KnownMember> {
    let mut known = KnownMember::of(member.stored.as_ref()?)?;
    known.identity.id.clone_from(&member.id);
    Some(known)
}

fn only_cluster(
    clusters: BTreeMap<String, Candidate>,
    targets: &[Target],
) -> Result<Cluster, Diagnostic> {
    let names: Vec<&String> = clusters.keys().collect();
    let list = names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
    let mut all = clusters.into_iter();
    match (all.next(), all.next()) {
        (Some((name, Candidate { names, members, .. })), None) => {
            let parse = |name: &String| {
                name.parse().map_err(|_| Diagnostic::bug("Invalid address", name.clone()))
            };
            let targets = names.iter().map(parse).collect::<Result<_, _>>()?;
            Ok(Cluster { name: parse(&name)?, targets, members })
        }
        (None, _) => {
            let selected = if targets.is_empty() { "" } else { " that -target selects" };
            let detail = format!("The state contains no etcd members{selected}.");
            let help =
                "To create a cluster, or to restore onto new hosts, run \"quorate apply\" first.";
            Err(Diagnostic::error("No cluster found", detail).help(help))
        }
        _ => {
            let detail = format!("The state contains more than one cluster: {list}.");
            let help = "Select one with -target=NAME.";
            Err(Diagnostic::error("Multiple clusters", detail).help(help))
        }
    }
}

/// Returns a member's module, or its resource block if the module is the root module or also
/// contains members of `other` clusters.
fn name<'a>(addr: &InstanceAddr, mut other: impl Iterator<Item = &'a InstanceAddr>) -> String {
    let shares_module = |other: &InstanceAddr| {
        let is_sibling = other.module == addr.module && other.block.name == addr.block.name;
        other.module.0.starts_with(&addr.module.0) && !is_sibling
    };
    match addr.module.0.is_empty() || other.any(shares_module) {
        true => InstanceAddr { key: None, ..addr.clone() }.to_string(),
        false => addr.module.to_string(),
    }
}
