//! The types, checks and verifier that the engine is given.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::host_checks::{Checks, StoredObjects};
use super::machines::{Machines, Worker};
use super::membership::Membership;
use super::revocations::Revoker;
use super::scheduled_plan::{Safeguarder, Verifier};
use super::schema::Schema;
use super::{Conditions, DataSource, Refusal, Resource};
use crate::addr::{BlockAddr, InstanceAddr, Mode};
use crate::quorum::{MemberKey, MemberKeys};
use crate::value::Value;
use crate::world::Ask;

/// All types that configurations can use.
#[derive(Clone, Default)]
pub struct Registry {
    pub(crate) verifier: Option<(Verifier, Safeguarder)>,
    pub(crate) revoker: Option<Revoker>,
    pub(crate) checks: Option<Arc<dyn Checks>>,
    pub(crate) machines: Option<Arc<dyn Machines>>,
    pub(crate) conditions: Conditions,
    resources: BTreeMap<&'static str, Arc<dyn Resource>>,
    data: BTreeMap<&'static str, Arc<dyn DataSource>>,
}

impl Registry {
    /// Returns the workers among some objects.
    pub fn workers(&self, objects: &StoredObjects<'_>) -> Vec<Worker> {
        self.machines.as_ref().map(|machines| machines.workers(objects)).unwrap_or_default()
    }

    /// Adds a resource type.
    pub fn resource(&mut self, resource: Arc<dyn Resource>) -> &mut Self {
        self.resources.insert(resource.schema().kind, resource);
        self
    }

    /// Adds a data source type.
    pub fn data_source(&mut self, data: Arc<dyn DataSource>) -> &mut Self {
        self.data.insert(data.schema().kind, data);
        self
    }

    /// Sets the check that every finished plan must pass, and the source of its safeguards.
    pub fn verifier(&mut self, verifier: Verifier, safeguarder: Safeguarder) -> &mut Self {
        self.verifier = Some((verifier, safeguarder));
        self
    }

    /// Sets the function that finds the certificates which a plan revokes.
    pub fn revoker(&mut self, revoker: Revoker) -> &mut Self {
        self.revoker = Some(revoker);
        self
    }

    /// Sets the checks of running clusters, whose findings every plan reports.
    pub fn checks(&mut self, checks: Arc<dyn Checks>) -> &mut Self {
        self.checks = Some(checks);
        self
    }

    /// Sets the rolling procedure for the changes that disrupt a machine.
    pub fn machines(&mut self, machines: Arc<dyn Machines>) -> &mut Self {
        self.machines = Some(machines);
        self
    }

    /// Sets the evaluation of all waits.
    pub fn conditions(&mut self, conditions: Conditions) -> &mut Self {
        self.conditions = conditions;
        self
    }

    /// Finds a resource type by name.
    pub fn find_resource(&self, kind: &str) -> Option<&Arc<dyn Resource>> {
        self.resources.get(kind)
    }

    /// Returns the [`Membership`] of an object's type, if it has one. An object in the record of a
    /// lost host belongs to no cluster.
    pub fn membership(&self, addr: &InstanceAddr) -> Option<&dyn Membership> {
        if addr.is_on_lost_host() {
            return None;
        }
        self.find_resource(&addr.block.kind)?.membership()
    }

    /// Returns true if an object's type [spans hosts](Resource::spans_hosts).
    pub(crate) fn spans_hosts(&self, addr: &InstanceAddr) -> bool {
        self.find_resource(&addr.block.kind).is_some_and(|kind| kind.spans_hosts())
    }

    /// Returns true if an object is a member of a cluster, or was one until its host was lost.
    pub(crate) fn has_member_type(&self, addr: &InstanceAddr) -> bool {
        self.find_resource(&addr.block.kind).is_some_and(|kind| kind.membership().is_some())
    }

    /// Returns the server executables of all member types.
    pub(crate) fn executables(&self) -> BTreeSet<&'static str> {
        self.resources.values().filter_map(|kind| Some(kind.membership()?.executable())).collect()
    }

    /// Returns the queries that observe an object with these attributes.
    pub(crate) fn look(&self, addr: &InstanceAddr, attrs: &Value) -> Vec<Ask> {
        let resource = self.find_resource(&addr.block.kind);
        resource.map_or_else(Vec::new, |resource| resource.look(attrs))
    }

    /// Finds a data source type by name.
    pub fn find_data_source(&self, kind: &str) -> Option<&Arc<dyn DataSource>> {
        self.data.get(kind)
    }

    /// The schema of a resource type or data source.
    pub fn schema(&self, mode: Mode, kind: &str) -> Option<&Schema> {
        match mode {
            Mode::Managed => self.find_resource(kind).map(|found| found.schema()),
            Mode::Data => self.find_data_source(kind).map(|found| found.schema()),
        }
    }

    /// Checks the known parts of a block's configuration.
    pub(crate) fn check(&self, block: &BlockAddr, config: &Value) -> Vec<Refusal> {
        let refusals = match block.mode {
            Mode::Managed => self.find_resource(&block.kind).map(|kind| kind.check(config)),
            Mode::Data => self.find_data_source(&block.kind).map(|kind| kind.check(config)),
        };
        refusals.unwrap_or_default()
    }

    /// The names of all resource types, sorted.
    pub fn resource_kinds(&self) -> impl Iterator<Item = &'static str> {
        self.resources.keys().copied()
    }

    /// The names of all data source types, sorted.
    pub fn data_kinds(&self) -> impl Iterator<Item = &'static str> {
        self.data.keys().copied()
    }
}

impl MemberKeys for Registry {
    fn member_key(&self, addr: &InstanceAddr, attrs: &Value) -> Option<MemberKey> {
        self.membership(addr)?.member_key(attrs)
    }
}
