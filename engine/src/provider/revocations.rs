//! The revocation of the certificates that removed machines have had.
//!
//! A member needs its revocation list before it starts, so the list is created before all members.
//! A machine needs its certificates until it has left, which it does after its successor has
//! joined. One job for each list cannot meet both orders, so a plan writes the lists once more
//! after its last job.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::IssuedCertificate;
use super::scheduled_plan::ScheduledPlan;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::value::Value;
use crate::world::Step;

/// The attribute in which an object has the serial number of its current certificate.
pub const SERIAL: &str = "serial";

/// Returns what a plan revokes.
pub type Revoker = fn(&ScheduledPlan<'_>, &RecordedCertificates<'_>) -> Revocations;

/// What the state knows about the certificates that a plan may revoke.
pub struct RecordedCertificates<'a> {
    /// Every certificate that was issued or imported.
    pub issued: &'a BTreeSet<IssuedCertificate>,
    /// The revocations of earlier plans.
    pub revocations: &'a BTreeSet<Revocation>,
    /// The objects that are in the state, but no longer on their hosts.
    pub vanished: BTreeMap<&'a InstanceAddr, Value>,
}

/// The certificates that one object has had on a machine which no longer needs them.
///
/// An apply records this before its first change, because the object then leaves the state at a
/// moment that no later run can reconstruct. The apply may stop before that moment, and the removal
/// may be reverted. So the record only [takes effect](Revocation::is_in_effect) with that moment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revocation {
    /// The module of the members that accept the certificates.
    pub module: ModuleInstance,
    /// The name of the host that had them. The import of a lost state does not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The serial numbers, in lower-case hex.
    pub serials: BTreeSet<String>,
}

impl Revocation {
    /// Returns true if no object has any of the certificates. `held` has the [`SERIAL`] of each.
    pub fn is_in_effect(&self, held: &BTreeSet<&str>) -> bool {
        !self.serials.iter().any(|serial| held.contains(serial.as_str()))
    }
}

/// What a plan revokes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Revocations {
    /// What the apply records before its first change. That includes clusters without a list, so
    /// that a list which is added later covers their removed machines.
    pub records: BTreeSet<Revocation>,
    /// The lists that the apply writes once all jobs have succeeded.
    pub updates: Vec<ListUpdate>,
    /// The hosts whose lists the plan does not cover. A later plan updates them.
    pub postponed: BTreeSet<String>,
}

impl Revocations {
    /// Returns true if the plan has nothing to revoke.
    pub fn is_empty(&self) -> bool {
        *self == Revocations::default()
    }

    /// Returns the steps that write the lists.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.updates.iter().map(|update| &update.step)
    }
}

/// The last change of one revocation list in a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListUpdate {
    /// The address of the list.
    pub addr: InstanceAddr,
    /// The revocations that the list gains.
    pub added: Vec<Revocation>,
    /// The step that writes it.
    pub step: Step,
    /// An object with the attributes that the step changes.
    pub attributes: Value,
}
