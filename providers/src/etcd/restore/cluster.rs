//! Finds a cluster in the state, or for a restore without a state, in the configuration.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::{InstanceAddr, Mode};
use quorate_engine::apply::Run;
use quorate_engine::config_graph::ConfigGraph;
use quorate_engine::diag::Diagnostic;
use quorate_engine::evaluation::Inputs;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Target, configured_values};
use quorate_engine::quorum::lineage::{ClusterRecord, UnfinishedRestore};
use quorate_engine::quorum::{ListEntry, ObservedMember, group_into_clusters, match_members};
use quorate_engine::refactor::Prior;
use quorate_engine::resource::Registry;
use quorate_engine::state::{Entry, Record, State, Stored};
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use super::{KnownMember, ObservedCluster};
use crate::attrs;
use crate::etcd::resource::cluster as resource;
use crate::etcd_api::{ListedMember, MemberList};

type Members = BTreeMap<InstanceAddr, ObservedMember>;

/// A cluster and its members.
#[derive(Clone)]
pub struct Cluster {
    /// The cluster's module, or the first resource block of its members.
    pub name: Target,
    /// The modules and resource blocks of all its members.
    pub targets: Vec<Target>,
    /// The members.
    pub members: Vec<KnownMember>,
    /// False if the members are only in the configuration.
    pub is_recorded: bool,
    /// The configuration of the `kubeadm_cluster` objects that use the cluster.
    pub(super) control_planes: BTreeMap<InstanceAddr, Value>,
    /// The hosts on which a restore looks for API servers.
    pub(super) hosts: BTreeSet<Host>,
    /// The address in the state of each object that the configuration has renamed.
    pub(super) moved_from: BTreeMap<InstanceAddr, InstanceAddr>,
}

impl Cluster {
    /// Returns the cluster to restore, under its name in the configuration. If the state has no
    /// member that `targets` select, the configured members take their place.
    ///
    /// # Errors
    /// Fails unless there is exactly one such cluster.
    pub fn to_restore(
        inputs: &Inputs,
        config_graph: &ConfigGraph,
        state: &State,
        targets: &[Target],
    ) -> Result<Cluster, Diagnostic> {
        let mut configured = BTreeMap::from_iter(configured_values(inputs, config_graph));
        configured.retain(|addr, _| addr.block.mode == Mode::Managed);
        let registry = &inputs.registry;
        let Prior { state, moved_from } = Prior::with_renames(state, &configured, registry);
        let (mut members, mut hosts) =
            (recorded(&state, registry), BTreeSet::from_iter(state.hosts(registry)));
        let is_recorded = members.keys().any(|addr| is_selected(addr, targets));
        if !is_recorded {
            hosts.extend(configured.values().filter_map(|object| attrs::host(object).ok()));
            let all = configured.iter().filter(|(addr, _)| registry.membership(addr).is_some());
            let member = |object| ObservedMember { stored: Some(object), ..<_>::default() };
            members = all.map(|(addr, of)| (addr.clone(), member(of.clone()))).collect();
        }
        let cluster = select(&members, registry, targets)?;
        let cluster = cluster.with_control_planes(configured, config_graph);
        Ok(Cluster { is_recorded, hosts, moved_from, ..cluster })
    }

    /// Returns true if an object is in one of the cluster's modules or resource blocks.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        self.targets.iter().any(|target| target.contains(addr))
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

    /// Returns true if an `etcd_cluster` object describes this cluster.
    pub fn is_described_by(&self, addr: &InstanceAddr, object: &Value) -> bool {
        let is_own = |url: &String| self.members.iter().any(|own| own.client_url == *url);
        &*addr.block.kind == "etcd_cluster"
            && (self.contains(addr)
                || resource::members(object).iter().any(|of| is_own(&of.client_url)))
    }

    /// Returns the state's record of this cluster.
    pub fn record<'s>(&self, state: &'s State, registry: &Registry) -> Option<&'s ClusterRecord> {
        state.clusters.iter().find(|record| {
            let mut members = self.members.iter();
            members.any(|member| {
                // A renamed member has its previous address in the state until the first approval.
                let addr = self.moved_from.get(&member.addr).unwrap_or(&member.addr);
                state.is_member_of(record, addr, &member.object, registry)
            })
        })
    }

    /// Returns the members whose hosts are unreachable.
    pub(super) fn unreached(&self, found: &ObservedCluster) -> impl Iterator<Item = &KnownMember> {
        self.members.iter().filter(|member| found.unreached.contains(&member.host))
    }

    /// Takes the members as a plan has read them: with their secrets, and with the current
    /// connections to their machines. Returns true if a connection differs from the state's.
    pub(super) fn refresh(&mut self, observed: &Observed) -> bool {
        let mut has_moved = false;
        for member in &mut self.members {
            let read = observed.members.as_ref().and_then(|all| all.get(&member.addr));
            let Some(now) = read.and_then(|of| known(&member.addr, of.recorded.as_ref(), of))
            else {
                continue;
            };
            has_moved |= now.host != member.host;
            self.hosts.remove(&member.host);
            self.hosts.insert(now.host.clone());
            *member = now;
        }
        has_moved
    }

    /// Returns the journal entries that update the ID and the revision that the `etcd_cluster`
    /// objects show.
    pub(super) fn describe_restored(
        &self,
        state: &State,
        run: &Run<'_>,
        restore: &UnfinishedRestore,
    ) -> Vec<Entry> {
        let registry = &run.inputs.registry;
        let entries = state.objects.iter().filter_map(|(addr, stored)| {
            let object =
                stored.value(addr, registry).filter(|of| self.is_described_by(addr, of))?;
            resource::Cluster::of(&object).cluster_id()?;
            let id = resource::Cluster::cluster_id(restore.cluster_id.to_string());
            let revision = resource::Cluster::revision(i64::try_from(restore.revision).ok());
            let ty = registry.find_resource(&addr.block.kind)?.schema().ty();
            let record = Record::new(&attrs::with(&object, [id, revision]), ty, &*run.env).ok()?;
            let object = Box::new(Stored { record, ..stored.clone() });
            Some(Entry::Became { addr: addr.clone(), object })
        });
        entries.collect()
    }
}

/// Returns the highest revision that a health check has recorded. That of another cluster may count
/// too, which is harmless.
pub(super) fn checked_revision(state: &State, registry: &Registry) -> u64 {
    let clusters = state.values_of("etcd_cluster", registry).into_iter();
    let highest = clusters.filter_map(|cluster| resource::Cluster::of(&cluster).revision()).max();
    highest.and_then(|revision| revision.try_into().ok()).unwrap_or_default()
}

/// Returns the cluster that `targets` select, or the only one in the state.
///
/// # Errors
/// Fails unless there is exactly one such cluster.
pub fn find(state: &State, registry: &Registry, targets: &[Target]) -> Result<Cluster, Diagnostic> {
    select(&recorded(state, registry), registry, targets)
}

fn is_selected(addr: &InstanceAddr, targets: &[Target]) -> bool {
    targets.is_empty() || targets.iter().any(|target| target.contains(addr))
}

fn recorded(state: &State, registry: &Registry) -> Members {
    let stored = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
    let members = stored.map(|(addr, stored)| {
        let stored = stored.value(addr, registry);
        (addr.clone(), ObservedMember { stored, ..state.recorded_member(addr) })
    });
    members.collect()
}

fn select(
    members: &Members,
    registry: &Registry,
    targets: &[Target],
) -> Result<Cluster, Diagnostic> {
    let mut clusters: BTreeMap<String, Candidate> = BTreeMap::new();
    for group in group_into_clusters(members, &|addr| registry.membership(addr)) {
        let others = || members.keys().filter(|of| !group.members.contains_key(of));
        let names: BTreeSet<String> =
            group.members.keys().map(|addr| name(addr, others())).collect();
        let cluster = clusters.entry(names.first().cloned().unwrap_or_default()).or_default();
        cluster.names.extend(names);
        cluster.recorded += usize::from(group.members.values().any(|member| member.id.is_some()));
        cluster.is_selected |= group.members.keys().any(|addr| is_selected(addr, targets));
        let members = group.members.iter();
        cluster
            .members
            .extend(members.filter_map(|(addr, of)| known(addr, of.stored.as_ref(), of)));
    }
    clusters.retain(|_, cluster| cluster.is_selected);
    if let Some((name, _)) = clusters.iter().find(|(_, cluster)| cluster.recorded > 1) {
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

fn known(
    addr: &InstanceAddr,
    object: Option<&Value>,
    member: &ObservedMember,
) -> Option<KnownMember> {
    let mut known = KnownMember::of(addr, object?)?;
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
            let (control_planes, hosts, moved_from) = Default::default();
            Ok(Cluster {
                name: parse(&name)?,
                targets,
                members,
                is_recorded: true,
                control_planes,
                hosts,
                moved_from,
            })
        }
        (None, _) => {
            let selected = if targets.is_empty() { "" } else { " that -target selects" };
            let detail = format!("The state contains no etcd members{selected}.");
            let help =
                "Create a cluster with `quorate apply`, or rebuild one with `quorate restore`.";
            Err(Diagnostic::error("No cluster found", detail).help(help))
        }
        _ => {
            let detail = format!("There is more than one cluster: {list}.");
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
