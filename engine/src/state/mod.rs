//! The state records the objects that Quorate manages.
//!
//! It never contains unknown values or plaintext secrets, because [`Record`] rejects them. Only a
//! [`LockedState`] can be saved.

mod armor;
mod atomic_file;
mod attributes;
mod backend;
mod certificates;
mod clusters;
mod disk;
mod encode;
mod error;
#[cfg(any(test, feature = "testing"))]
#[path = "../../testing/faulty_disk.rs"]
pub mod faulty_disk;
mod file_format;
mod foreign_content;
mod history;
mod in_progress;
mod journal;
mod known_backups;
mod load;
mod locked;
mod lost_hosts;
pub mod lost_objects;
mod machines;
mod quorate_version;
mod recipients;
mod record;
mod recovery;
pub mod refactor;
mod removed_cas;
mod removed_nodes;
mod replay;
mod reseal;
mod revocations;
mod schema_versions;
mod signing;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::addr::{ConfigAddr, InstanceAddr};
use crate::digest::sha256_hex;
use crate::provider::host_checks::ClusterObject;
use crate::provider::machines::Worker;
use crate::provider::revocations::Revocation;
use crate::provider::schema::Schema;
use crate::provider::sensitive::is_derived;
use crate::provider::{IssuedCertificate, Registry, RemovedCa, Seen as Observation};
use crate::quorum::lineage::ClusterRecord;
use crate::quorum::{ClusterId, MemberId};
use crate::value::{Text, Value};
use crate::world::{Host, Machine};

pub use crate::world::holder::Holder;
pub use atomic_file::Files;
pub use backend::{Backend, HeldLocks, JournalLocation, Lease, Seen, Snapshot};
pub use disk::{Disk, DiskFile, DiskLock, OsDisk};
pub use error::{Backup, StoreError};
pub use file_format::{parse, render};
pub use foreign_content::{foreign_content, read_own};
pub use history::{BackupTest, RestoreProof, RunRecord};
pub use in_progress::{Checkpoint, RESUMABLE_FOR, StepProgress, StepRecord, rfc3339};
pub use journal::Entry;
pub use known_backups::{KnownBackup, MAX_KNOWN_BACKUPS};
pub use load::{peek, stored_text};
pub use locked::{LockRequest, LockedState, Overwrite, Resumed};
pub use lost_hosts::LostHost;
pub use machines::known;
pub(crate) use machines::reconnected;
pub use quorate_version::QuorateVersion;
pub use recipients::{RecipientChange, Recipients};
pub use record::{Open, OpenError, Record, RecordError};
pub use reseal::{Reseal, Resealed, reseal, sealed_attributes, sealed_texts};
pub use signing::Signing;
pub use store::FileStore;

/// The objects that Quorate manages, with outputs and records of unfinished work.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The version of Quorate that last wrote the state. No older version writes it.
    #[serde(default, rename = "quorate_version")]
    pub written_by: QuorateVersion,
    /// The version that last applied the whole configuration, if that is older than `written_by`.
    ///
    /// It is kept until a whole apply, because a weekly job may write the state first. A digest of
    /// the configuration would always tell an upgrade from an edit, but change with every comment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_by: Option<QuorateVersion>,
    /// A unique ID, assigned when the state is first written and shared by all its versions.
    pub lineage: String,
    /// The version number, incremented on every write.
    pub serial: u64,
    /// The current run, if the state is remote.
    #[serde(default, skip_serializing_if = "Runs::is_empty")]
    pub runs: Runs,
    /// Outputs of the root module.
    pub outputs: BTreeMap<Text, StoredOutput>,
    /// The objects that exist.
    #[serde(deserialize_with = "file_format::objects")]
    pub objects: BTreeMap<InstanceAddr, Stored>,
    /// The progress of unfinished changes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub under_way: BTreeMap<InstanceAddr, StepProgress>,
    /// The progress of unfinished maintenance commands (all but `apply`), by command.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance: BTreeMap<Text, StepProgress>,
    /// The machine IDs of the hosts that the objects connect to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<Machine>,
    /// The record of each cluster that was bootstrapped, imported or restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ClusterRecord>,
    /// The machines that were unreachable when their members were removed, by [`Host::address`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost_hosts: BTreeMap<Text, LostHost>,
    /// The commands that changed the state or read a secret, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<RunRecord>,
    /// Every certificate that was issued or imported.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub certificates: BTreeSet<IssuedCertificate>,
    /// The certificates that removed machines have had.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub revocations: BTreeSet<Revocation>,
    /// The CAs that applies have removed, without their keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_cas: Vec<RemovedCa>,
    /// The Unix time at which each node was removed, by the address of its record:
    /// `module.kubernetes.removed_node.this["w0"]`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub removed_nodes: BTreeMap<InstanceAddr, i64>,
    /// The objects in a bucket that `snapshot verify` has restored, oldest first. Like the history,
    /// they are no part of any object, so that no saved plan becomes stale.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known_backups: Vec<KnownBackup>,
    /// The private key that signs the state, encrypted for the recipients. The key file has it only
    /// for those who were recipients when it was committed, and a pipeline cannot update that file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_signing_key: Option<String>,
}

/// The run that is modifying a remote state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Runs {
    /// The run that has started and not finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open: Option<Holder>,
    /// The number of the open run's journal entries that the state already contains.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub recorded: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &usize) -> bool {
    *number == 0
}

impl Runs {
    fn is_empty(&self) -> bool {
        self.open.is_none()
    }
}

/// An object in the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    /// The status of the object.
    pub status: Status,
    /// The version of the schema that the attributes follow.
    pub schema_version: u32,
    /// The attributes.
    #[serde(flatten)]
    pub record: Record,
    /// The blocks that the object depends on, which determine the destroy order.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub depends_on: Arc<BTreeSet<ConfigAddr>>,
    /// Whether the object was created or imported.
    #[serde(default, skip_serializing_if = "Origin::is_made")]
    pub origin: Origin,
    /// The ID that the cluster had when this member joined it. It selects the cluster's record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// The member's ID in that cluster, once a health check has seen it. The IDs are not
    /// attributes, because an attribute that changed after the health check would make the next
    /// plan differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<MemberId>,
    /// The attributes that an unfinished change of a member sets, without secrets. A plan refuses a
    /// third value. Otherwise it would have to probe every location that the member might have,
    /// which each new setting multiplies.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub target: BTreeMap<String, serde_json::Value>,
    /// The values of a built-in module's `local.review` from which the object was last generated,
    /// without secrets. A plan shows them as the old values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reviewed: BTreeMap<Text, serde_json::Value>,
}

/// The origin of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    /// Quorate created the object.
    #[default]
    Made,
    /// The object was imported and may have other users, so it stays on its host when it is removed
    /// from the configuration. Terraform deletes it, but Quorate cannot know what else uses it.
    Imported,
}

impl Origin {
    fn is_made(&self) -> bool {
        *self == Origin::Made
    }
}

/// The status of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// The object was created and recorded.
    Ready,
    /// The object exists but must be replaced.
    Tainted,
    /// A run started creating the object and did not record the outcome.
    Creating,
    /// A run started updating the object and did not record the outcome.
    Updating,
    /// A run started destroying the object and did not record the outcome.
    Deleting,
}

impl Status {
    /// Returns true if the object may be partly changed, because no outcome was recorded.
    pub fn is_in_flight(self) -> bool {
        matches!(self, Status::Creating | Status::Updating | Status::Deleting)
    }
}

/// One output of the root module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredOutput {
    /// True if the value must not be shown.
    pub sensitive: bool,
    /// The value.
    #[serde(flatten)]
    pub record: Record,
}

impl Stored {
    /// Returns an object that Quorate has created, without dependencies.
    pub fn new(record: Record, schema_version: u32) -> Stored {
        Stored {
            status: Status::Ready,
            schema_version,
            record,
            depends_on: Arc::default(),
            origin: Origin::Made,
            cluster_id: None,
            member_id: None,
            target: BTreeMap::new(),
            reviewed: BTreeMap::new(),
        }
    }

    /// Returns the address of the object's host, if it has one.
    pub(crate) fn host_address(&self) -> Option<Text> {
        let host = self.record.attributes().get("host")?;
        let text = |name: &str| host.get(name)?.as_str();
        text("address").or_else(|| text("name")).map(Text::from)
    }

    /// Returns the object with null for each secret. That is enough to find and to remove it.
    pub(crate) fn without_secrets(&self) -> Stored {
        let record = Record { attributes: self.record.attributes.clone(), secrets: Vec::new() };
        Stored { record, target: BTreeMap::new(), ..self.clone() }
    }

    /// Adds what `next` changes to the target. A revert thus keeps the target that it returns from.
    pub(crate) fn extend_target(&mut self, next: &Record) {
        for (name, value) in next.attributes().as_object().into_iter().flatten() {
            if name != "host" && self.record.attributes().get(name) != Some(value) {
                self.target.insert(name.clone(), value.clone());
            }
        }
    }

    /// Decodes the object as its unfinished creation or update would leave it, if it has one.
    pub(crate) fn at_target(&self, schema: &Schema) -> Option<Value> {
        let is_open = matches!(self.status, Status::Creating | Status::Updating);
        if !is_open {
            return None;
        }
        let mut attributes = self.record.attributes().clone();
        attributes.as_object_mut()?.extend(self.target.clone());
        let record = Record { attributes: attributes.into(), ..self.record.clone() };
        record.value(schema.ty()).ok()
    }

    /// Decodes the object at `addr` with its schema. Returns `None` if there is no schema or the
    /// attributes do not match it.
    pub fn value(&self, addr: &InstanceAddr, registry: &Registry) -> Option<Value> {
        self.record.value(registry.find_resource(&addr.block.kind)?.schema().ty()).ok()
    }

    /// Decodes the object without decrypting it. A secret is known if it matches the configuration
    /// or, for a rendered file, the content on the host.
    pub(crate) fn revealed_by(
        &self,
        schema: &Schema,
        configured: Option<&Value>,
        seen: Option<&Observation>,
    ) -> Result<Value, RecordError> {
        if self.record.secrets.is_empty() {
            return self.record.value_like(schema.ty(), configured);
        }
        let Some(Observation::Present(on_host)) = seen else {
            return self.record.value_like(schema.ty(), configured);
        };
        let like = on_host.with_parts(|name, observed| {
            let is_input = schema.attr(name).is_some_and(|attr| !is_derived(attr));
            match configured.and_then(|configured| configured.attr(name)) {
                Some(input) if is_input => input.clone(),
                _ => observed.clone(),
            }
        });
        self.record.value_like(schema.ty(), Some(&like))
    }

    /// Decodes the object with its schema, falling back to the raw JSON attributes.
    pub fn value_or_text(&self, addr: &InstanceAddr, registry: &Registry) -> Value {
        self.value(addr, registry).unwrap_or_else(|| Value::from(self.record.attributes()))
    }
}

/// Returns a digest of a stored object or output, which changes whenever any part of it does.
pub(crate) fn version(stored: &impl Serialize) -> String {
    sha256_hex(&serde_json::to_vec(stored).unwrap_or_default())
}

impl State {
    /// Returns the host of each object, including duplicates.
    pub fn hosts(&self, registry: &Registry) -> impl Iterator<Item = Host> {
        let objects = self.objects.iter();
        objects.filter_map(|(addr, stored)| {
            Host::from_value(stored.value(addr, registry)?.attr("host")?)
        })
    }

    /// Returns the workers.
    pub fn workers(&self, registry: &Registry) -> Vec<Worker> {
        registry.workers(&|kinds| self.objects_of(kinds, registry))
    }

    /// Returns the members, and the objects that describe their clusters.
    pub fn cluster_objects(&self, registry: &Registry) -> Vec<ClusterObject> {
        let mut objects = Vec::new();
        for (addr, stored) in &self.objects {
            let Some(resource) = registry.find_resource(&addr.block.kind) else { continue };
            let belongs_to_cluster =
                resource.membership().is_some() || resource.whole_cluster().is_some();
            if !belongs_to_cluster {
                continue;
            }
            let Some(attrs) = stored.value(addr, registry) else { continue };
            objects.push(ClusterObject {
                addr: addr.clone(),
                attrs,
                id: stored.member_ids(),
                cluster_record: self.cluster_of(addr).cloned(),
                is_changing: stored.status.is_in_flight(),
                target: stored.at_target(resource.schema()),
            });
        }
        objects
    }

    /// Returns the objects that have one of these resource types, without secrets.
    pub fn objects_of(&self, kinds: &[&str], registry: &Registry) -> Vec<(InstanceAddr, Value)> {
        let objects = self.objects.iter().filter(|(addr, _)| kinds.contains(&&*addr.block.kind));
        objects
            .filter_map(|(addr, stored)| Some((addr.clone(), stored.value(addr, registry)?)))
            .collect()
    }

    /// Returns the attributes of the objects of one resource type, without secrets.
    pub fn values_of(&self, kind: &str, registry: &Registry) -> Vec<Value> {
        self.objects_of(&[kind], registry).into_iter().map(|(_, object)| object).collect()
    }

    /// Returns the checkpoint from which an unfinished maintenance command resumes.
    pub fn checkpoint(&self, operation: &str) -> Option<&Checkpoint> {
        self.maintenance.get(operation)?.checkpoint.as_ref()
    }

    /// Applies a journal entry. Used both when recording and when replaying.
    pub fn apply(&mut self, entry: &Entry) {
        match entry {
            Entry::Run(run) => {
                self.history.pop_if(|last| last.id == run.id);
                self.history.push((**run).clone());
            }
            Entry::Issued(certificate) => drop(self.certificates.insert(certificate.clone())),
            Entry::Revoked(revocation) => drop(self.revocations.insert(revocation.clone())),
            Entry::CaRemoved(ca) => self.add_removed_ca(ca),
            Entry::NodeRemoved { addr, time } => {
                self.removed_nodes.insert(addr.clone(), *time);
            }
            Entry::CaForgotten { fingerprint } => self.forget_ca(fingerprint),
            Entry::Began { addr, object, work, deposes } => {
                if let Some(key) = *deposes
                    && let Some(deposed) = self.objects.remove(addr)
                {
                    self.objects.insert(addr.with_deposed(key), deposed);
                }
                self.insert_object(addr, object);
                self.under_way.insert(addr.clone(), work.clone());
            }
            Entry::Step { addr, begun, done } => {
                if let Some(work) = self.under_way.get_mut(addr) {
                    work.begun = *begun;
                    work.done = *done;
                }
            }
            Entry::Became { addr, object } => {
                if !object.status.is_in_flight() {
                    self.under_way.remove(addr);
                }
                self.insert_object(addr, object);
                self.drop_ca_removed_from(addr);
            }
            Entry::Gone { addr } => {
                self.under_way.remove(addr);
                if self.remove_object(addr).is_some_and(|stored| stored.cluster_id.is_some()) {
                    self.remove_clusters_without_members();
                }
                self.drop_cas_without_successor(addr);
                self.drop_removed_nodes(addr);
            }
            Entry::Moved { from, to } => {
                self.under_way.remove(to);
                if let Some(work) = self.under_way.remove(from) {
                    self.under_way.insert(to.clone(), work);
                }
                if let Some(object) = self.objects.remove(from) {
                    self.objects.insert(to.clone(), object);
                }
                self.move_certificates(&[(from, to)].into());
                self.move_revocations(from, to);
                self.move_removed_cas(from, to);
                self.move_removed_nodes(from, to);
            }
            Entry::HostLost { address, host } => self.add_lost_host(address, host),
            Entry::Outputs { outputs } => self.outputs = outputs.clone(),
            Entry::Converged => self.applied_by = None,
            Entry::Machines { machines } => self.machines = machines.clone(),
            Entry::Maintenance { operation, work } => {
                self.maintenance.remove(operation);
                self.maintenance.extend(work.clone().map(|work| (operation.clone(), work)));
            }
            Entry::BackupKnown(backup) => self.add_known_backup(backup),
            Entry::Cluster(record) => self.set_cluster(record),
            Entry::ClusterGone { id } => self.clusters.retain(|record| !record.knows(id)),
        }
    }
}
