//! Finds the cluster to restore in the state or, without a state, in the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use quorate_engine::addr::{InstanceAddr, Mode};
use quorate_engine::apply::Run;
use quorate_engine::config_graph::ConfigGraph;
use quorate_engine::diag::Diagnostic;
use quorate_engine::evaluation::Inputs;
use quorate_engine::observed::Observed;
use quorate_engine::provider::Registry;
use quorate_engine::quorum::lineage::{ClusterRecord, UnfinishedRestore};
use quorate_engine::quorum::{ListEntry, ObservedMember, match_members};
use quorate_engine::scope::{Target, configured_values};
use quorate_engine::state::refactor::Prior;
use quorate_engine::state::{Entry, Record, State, Stored};
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_providers::attrs;
use quorate_providers::etcd::resource::cluster as resource;
use quorate_providers::etcd::topology::managed_cluster::{
    ManagedCluster, is_selected, known, recorded, select,
};
use quorate_providers::etcd_api::{ListedMember, MemberList};

use super::preparation::Preparation;
use super::{KnownMember, SurveyedMembers};

/// The cluster of a restore, with the objects that depend on it.
#[derive(Clone)]
pub struct ClusterToRestore {
    /// Its name and its members.
    pub(super) managed: ManagedCluster,
    /// False if the members are only in the configuration.
    pub is_recorded: bool,
    /// The configuration of the `kubeadm_cluster` objects that use the cluster.
    pub(super) control_planes: BTreeMap<InstanceAddr, Value>,
    /// The objects that prepare the hosts of their nodes.
    pub(super) preparation: Preparation,
    /// The hosts on which a restore looks for API servers.
    pub(super) hosts: BTreeSet<Host>,
    /// The address in the state of each object that the configuration has renamed.
    pub(super) moved_from: BTreeMap<InstanceAddr, InstanceAddr>,
}

impl Deref for ClusterToRestore {
    type Target = ManagedCluster;

    fn deref(&self) -> &ManagedCluster {
        &self.managed
    }
}

impl ClusterToRestore {
    /// Returns the cluster to restore, under its name in the configuration. If the state has no
    /// member that `targets` select, the configured members take their place.
    ///
    /// # Errors
    /// Fails unless there is exactly one such cluster.
    pub fn find(
        inputs: &Inputs,
        config_graph: &ConfigGraph,
        state: &State,
        targets: &[Target],
    ) -> Result<ClusterToRestore, Diagnostic> {
        let mut configured: BTreeMap<_, _> =
            configured_values(inputs, config_graph).into_iter().collect();
        configured.retain(|addr, _| addr.block.mode == Mode::Managed);
        let registry = &inputs.registry;
        let Prior { state, moved_from } = Prior::with_renames(state, &configured, registry);
        let mut members = recorded(&state, registry);
        let mut hosts: BTreeSet<Host> = state.hosts(registry).collect();
        let is_recorded = members.keys().any(|addr| is_selected(addr, targets));
        if !is_recorded {
            hosts.extend(configured.values().filter_map(|object| attrs::host(object).ok()));
            members.clear();
            for (addr, object) in &configured {
                if registry.membership(addr).is_some() {
                    let existing = Some(object.clone());
                    members.insert(addr.clone(), ObservedMember { existing, ..Default::default() });
                }
            }
        }
        let cluster = ClusterToRestore {
            managed: select(&members, registry, targets)?,
            is_recorded,
            control_planes: BTreeMap::new(),
            preparation: Preparation::default(),
            hosts,
            moved_from,
        };
        Ok(cluster.with_control_planes(configured, config_graph))
    }

    /// Returns the listed members that are not in the state.
    pub(super) fn unmanaged<'l>(
        &self,
        list: &'l MemberList,
    ) -> impl Iterator<Item = &'l ListedMember> {
        let entries: Vec<ListEntry<'_>> = list.members.iter().map(Into::into).collect();
        let identities = self.members.iter().map(|member| &member.identity);
        let owners = match_members(identities, &list.header.cluster_id, &entries);
        list.members.iter().zip(owners).filter(|(_, owner)| owner.is_none()).map(|(entry, _)| entry)
    }

    /// Returns true if an `etcd_cluster` object describes this cluster.
    pub fn is_described_by(&self, addr: &InstanceAddr, object: &Value) -> bool {
        if &*addr.block.kind != "etcd_cluster" {
            return false;
        }
        if self.contains(addr) {
            return true;
        }
        let has_client_url = |url: &str| self.members.iter().any(|member| member.client_url == url);
        resource::members(object).iter().any(|described| has_client_url(&described.client_url))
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
    pub(super) fn unreached(&self, found: &SurveyedMembers) -> impl Iterator<Item = &KnownMember> {
        self.members.iter().filter(|member| found.unreached.contains(&member.host))
    }

    /// Takes the members as a plan has read them: with their secrets, and with the current
    /// connections to their machines. Returns true if a connection differs from the state's.
    pub(super) fn refresh(&mut self, observed: &Observed) -> bool {
        let mut has_moved = false;
        for member in &mut self.managed.members {
            let Some(read) = observed.members.get(&member.addr) else { continue };
            let Some(refreshed) = known(&member.addr, read.recorded.as_ref(), read) else {
                continue;
            };
            has_moved |= refreshed.host != member.host;
            self.hosts.remove(&member.host);
            self.hosts.insert(refreshed.host.clone());
            *member = refreshed;
        }
        has_moved
    }

    /// Returns the journal entries that update the ID and the revision that the `etcd_cluster`
    /// objects show.
    ///
    /// The checks report a cluster below the recorded revision as data loss, and the next restore
    /// starts above that revision.
    pub(super) fn describe_restored(
        &self,
        state: &State,
        run: &Run<'_>,
        restore: &UnfinishedRestore,
    ) -> Vec<Entry> {
        let registry = &run.inputs.registry;
        let mut entries = Vec::new();
        for (addr, stored) in &state.objects {
            let Some(object) = stored.value(addr, registry) else { continue };
            if !self.is_described_by(addr, &object) {
                continue;
            }
            if resource::ClusterAttrs::of(&object).cluster_id().is_none() {
                continue;
            }
            let Some(resource_type) = registry.find_resource(&addr.block.kind) else { continue };
            let id = resource::ClusterAttrs::cluster_id(restore.cluster_id.to_string());
            let revision = resource::ClusterAttrs::revision(i64::try_from(restore.revision).ok());
            let updated = attrs::with(&object, [id, revision]);
            let Ok(record) = Record::new(&updated, resource_type.schema().ty(), &*run.env) else {
                continue;
            };
            let object = Box::new(Stored { record, ..stored.clone() });
            entries.push(Entry::Became { addr: addr.clone(), object });
        }
        entries
    }
}

/// Returns the highest revision that a health check has recorded. That of another cluster may count
/// too, which is harmless.
pub(super) fn checked_revision(state: &State, registry: &Registry) -> u64 {
    let clusters = state.values_of("etcd_cluster", registry).into_iter();
    let highest =
        clusters.filter_map(|cluster| resource::ClusterAttrs::of(&cluster).revision()).max();
    highest.and_then(|revision| revision.try_into().ok()).unwrap_or_default()
}
