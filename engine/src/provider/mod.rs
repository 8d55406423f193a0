//! The provider interface.
//!
//! A resource type never contacts a host. It returns queries and steps as data and receives their
//! results. As a result, every type can be tested without a host, the displayed steps are exactly
//! those that run, and the engine alone controls batching, journaling and cancellation.
//!
//! ```text
//! look -> (engine: query) -> seen -> plan -> (engine: approve, journal) -> realize
//!                                         -> (engine: run the steps) -> finish
//! ```

mod certificates;
pub(crate) mod footprint;
pub mod host_checks;
pub mod machines;
mod membership;
mod registry;
pub mod revocations;
pub(crate) mod scheduled_plan;
pub mod schema;
mod secret_digest;
pub(crate) mod sensitive;
pub mod terraform_data;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::addr::{InstanceAddr, Key};
use crate::advice::Help;
use crate::diag::Diagnostic;
use crate::quorum::{ClusterId, Member, MemberChange, ObservedCluster, ObservedMember, Turn};
use crate::value::Value;
use crate::world::activity::Activity;
use crate::world::{Ask, Host, Machine, Reply, Step};
use schema::Schema;

pub use certificates::{IssuedCertificate, Issuer, RemovedCa};
pub use membership::{Membership, Remains};
pub use registry::Registry;
pub use secret_digest::SecretDigest;

/// A resource type's rejection of a configuration or change.
#[derive(Clone, Debug, PartialEq)]
pub struct Refusal {
    /// The attribute at fault, underlined in the configuration.
    pub attr: Option<&'static str>,
    /// The message for the user.
    pub diagnostic: Diagnostic,
}

impl Refusal {
    /// A refusal because of one attribute.
    pub fn of(attr: &'static str, diagnostic: Diagnostic) -> Refusal {
        Refusal { attr: Some(attr), diagnostic }
    }
}

impl From<Diagnostic> for Refusal {
    fn from(diagnostic: Diagnostic) -> Self {
        Refusal { attr: None, diagnostic }
    }
}

/// The result of observing an object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Seen {
    /// The object does not exist.
    Absent,
    /// The object exists with these attributes. Attributes that cannot be read have the values that
    /// were given to [`Resource::look`].
    Present(Value),
}

/// The inputs from which a resource type plans a change.
#[derive(Debug)]
pub struct PlanRequest<'a> {
    /// The refreshed object, or `None` if it will be created.
    pub prior: Option<&'a Value>,
    /// An unmanaged object that already exists at the new object's location.
    pub found: Option<&'a Value>,
    /// The object in the state, if it no longer exists on its host.
    pub lost: Option<&'a Value>,
    /// The refreshed object that this new object replaces.
    pub replaced: Option<&'a Value>,
    /// The CAs that were removed from the address of an object that is not in the state.
    pub removed_cas: &'a [RemovedCa],
    /// The keys of the instances of this block in the state, if the object
    /// [spans hosts](Resource::spans_hosts). They tell what another instance owns in a cluster from
    /// what none does.
    pub recorded_keys: &'a [Key],
    /// The serial numbers of the [revocations](revocations::Revocation) that are in effect for the
    /// object's module, if it has any.
    pub revoked: Option<&'a BTreeSet<String>>,
    /// The configuration as written. It includes values that the schema does not keep, such as
    /// facts of a host.
    pub config: &'a Value,
    /// The configuration in the schema's types, with defaults. Computed attributes keep the prior
    /// value, or are unknown if there is none.
    pub proposed: &'a Value,
    /// True if the type must not trust what it observes, because matching files do not show that
    /// the later steps have run. It then overwrites what it finds, and repeats its steps and waits.
    ///
    /// That is the case if an earlier run left a change of the object unfinished, if a restore
    /// recreates this member, if the object takes over what a lost host has left, or if it waits
    /// for members that may be down and that the plan changes.
    pub in_flight: bool,
    /// True if the object must be renewed in place although its attributes do not change.
    pub renew: bool,
    /// True if `quorate restore` applies the plan, with no prompt of its own. A change that the
    /// recovery does not need can wait for an ordinary plan.
    pub is_part_of_restore: bool,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
    /// The cluster that the object is a member of. See [`PlanRequest::cluster_of_member`].
    pub cluster: Option<&'a ObservedCluster>,
    /// The object itself, among the members of `cluster`.
    pub member: Option<&'a ObservedMember>,
    /// This change's place in the rollout. `None` if the cluster is not running, and before the
    /// rollout has been ordered (such a plan is never applied).
    pub turn: Option<&'a Turn>,
    /// The hosts that no step or query may use, because they are unreachable or excluded. Empty if
    /// the plan has all configured hosts. See [`Resource::spans_hosts`].
    pub missing: &'a [Host],
}

impl<'a> PlanRequest<'a> {
    /// Returns the cluster of a member.
    ///
    /// # Errors
    /// The member exists only because of another change in this plan, so the observations lack it.
    /// Planned without its cluster, it would bootstrap a second one.
    pub fn cluster_of_member(&self) -> Result<&'a ObservedCluster, Refusal> {
        self.cluster.ok_or_else(|| {
            let detail = "The member depends on other changes in this plan, so its cluster could \
                          not be queried about it. Nothing was changed.";
            let help = "Apply its dependencies first, using -target.";
            Diagnostic::error("Member not known until apply", detail).help(help).into()
        })
    }
}

/// The planned change of one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Planned {
    /// The object after the change. Values that only apply can determine are unknown.
    pub after: Value,
    /// The steps in order. Without steps, only the state changes.
    pub steps: Vec<Step>,
    /// The reason for a replacement, if the schema does not already require it.
    pub replace: Option<String>,
    /// Notes to display with the change, such as why a certificate is renewed.
    pub notes: Vec<String>,
    /// The joins, restarts and removals that the change causes in the object's cluster. They depend
    /// on the probe results, but not on the change's turn.
    pub member_changes: Vec<MemberChange>,
    /// True if the change of an object that is not a member restarts the members that
    /// [read](Membership::reads) it. Each of those restarts then has a turn in the rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarts_members: bool,
    /// True if no removal waits for the change, although the object depends on what is removed. Its
    /// failure then holds up no repair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delays_no_removal: bool,
    /// The steps that undo the change, if it can be undone.
    pub rollback: Option<Rollback>,
    /// The rollbacks of the [early jobs](machines::EarlyJob), whose steps are the first of `steps`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub early_rollbacks: Vec<Rollback>,
    /// The sealed secret that [`Resource::realize`] needs. Apply checks that it can be unsealed
    /// before the first step. Unknown if the same run seals it.
    #[serde(skip)]
    pub unseals: Option<Value>,
    /// The CA whose sign command [`Resource::realize`] needs. The command runs before the first
    /// step of the plan.
    #[serde(skip)]
    pub signed_by: Option<Value>,
    /// Warnings.
    #[serde(skip)]
    pub warnings: Vec<Diagnostic>,
    /// See [`Planned::held_back`].
    #[serde(skip)]
    pub held_back: Option<String>,
    /// True if a member may need steps that depend on the condition of its peers. The plan then
    /// involves its cluster, even if there are no such steps now.
    #[serde(skip)]
    pub depends_on_peers: bool,
    /// True if the only reason for the change is that certificates are about to expire.
    #[serde(skip)]
    pub is_due_renewal: bool,
    /// How a member that stays as it is contradicts its configuration. This refuses a plan that
    /// involves the member's cluster, but not one that leaves it alone.
    #[serde(skip)]
    pub objection: Option<Box<Refusal>>,
}

impl Planned {
    /// Returns a change without notes or warnings.
    pub fn new(after: Value, steps: Vec<Step>) -> Planned {
        Planned {
            after,
            steps,
            replace: None,
            notes: Vec::new(),
            member_changes: Vec::new(),
            restarts_members: false,
            delays_no_removal: false,
            rollback: None,
            early_rollbacks: Vec::new(),
            unseals: None,
            signed_by: None,
            warnings: Vec::new(),
            held_back: None,
            depends_on_peers: false,
            is_due_renewal: false,
            objection: None,
        }
    }

    /// Returns the rollbacks of all jobs of the change, in order.
    pub fn rollbacks(&self) -> impl Iterator<Item = &Rollback> {
        self.early_rollbacks.iter().chain(&self.rollback)
    }

    /// Returns a change that is unsafe while the hosts in [`PlanRequest::missing`] are missing. The
    /// plan then skips the object and its dependents, and changes everything else.
    ///
    /// `rule` is a sentence for the operator that says what waits, and why.
    pub fn held_back(request: &PlanRequest<'_>, rule: impl Into<String>) -> Planned {
        let unchanged = request.prior.unwrap_or(request.proposed).clone();
        Planned { held_back: Some(rule.into()), ..Planned::new(unchanged, Vec::new()) }
    }
}

/// The steps that roll back a failed change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollback {
    /// The indices of the planned steps whose failure triggers the rollback.
    pub covers: Range<usize>,
    /// The rollback steps, in order.
    pub steps: Vec<Step>,
}

impl Rollback {
    /// Returns the same rollback for a list that begins with `count` other steps.
    #[must_use]
    pub fn after(self, count: usize) -> Rollback {
        Rollback { covers: self.covers.start + count..self.covers.end + count, ..self }
    }
}

/// The inputs for destroying an object.
#[derive(Debug)]
pub struct DestroyRequest<'a> {
    /// The refreshed object.
    pub prior: &'a Value,
    /// The running cluster that the object leaves, if other members remain in it.
    pub leaves: Option<&'a ObservedCluster>,
    /// The object's entry in the member list of that cluster.
    pub listed: Option<&'a Member>,
    /// See [`PlanRequest::turn`].
    pub turn: Option<&'a Turn>,
    /// True for `quorate destroy`, which is the only command that may delete data.
    pub is_destroy: bool,
    /// True if the object is a member of a cluster that has not had quorum yet.
    pub is_bootstrapping: bool,
}

impl<'a> DestroyRequest<'a> {
    /// Returns the request for an object whose removal needs no membership change.
    pub fn of(prior: &'a Value) -> DestroyRequest<'a> {
        DestroyRequest {
            prior,
            leaves: None,
            listed: None,
            turn: None,
            is_destroy: true,
            is_bootstrapping: false,
        }
    }
}

/// The inputs for computing the values that were unknown at plan time.
pub struct RealizeRequest {
    /// The configuration as written, wholly known.
    pub config: Value,
    /// The observed object.
    pub prior: Option<Value>,
    /// The planned change, computed again with the wholly known configuration.
    pub planned: Planned,
}

/// The clock, randomness and encryption that resource types use during apply.
pub trait Env: Send + Sync {
    /// Returns the current time in Unix seconds.
    fn now(&self) -> i64;
    /// Seals a secret for the state, as an ASCII-armored age file.
    fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>>;
    /// Returns fresh random bytes.
    #[expect(clippy::disallowed_methods, reason = "the engine's only source of randomness")]
    fn salt(&self) -> [u8; 16] {
        let mut salt = [0; 16];
        // The aws-lc RNG would take 50 ms to initialize. A run cannot continue without randomness.
        getrandom::fill(&mut salt).expect("the system random number generator is available");
        salt
    }
    /// Checks that the configuration may upload this local file.
    fn check_upload(&self, _path: &str) -> Result<(), Diagnostic> {
        Ok(())
    }
    /// Decrypts a sealed secret.
    fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>>;
}

/// Final steps, and the object as far as it is known before they run.
#[derive(Clone, Debug)]
pub struct Realized {
    /// The object. Only the values that [`Resource::finish`] reads from the replies are unknown.
    pub after: Value,
    /// The planned steps, with their unknown parts filled in.
    pub steps: Vec<Step>,
}

/// The status of an awaited condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitStatus {
    /// The condition is met.
    Met,
    /// The condition is not met yet. The reason is shown during the wait and on timeout.
    Pending(String),
    /// The step only lets work finish. It waits while there is progress, and then succeeds.
    Busy(String),
    /// The condition is not met yet, and an error may prevent it permanently. The error is reported
    /// immediately.
    Failing(String),
    /// The condition will never be met, so waiting stops.
    Failed(String),
    /// Another status, with the advice for the error if the wait ends with it.
    Advised(Box<WaitStatus>, Help),
    /// Another status, with the number of things that are left to do. Each new low is progress, and
    /// starts the timeout again.
    Remaining(usize, Box<WaitStatus>),
}

impl WaitStatus {
    /// Returns the status of a wait whose condition no code recognizes. Waits are the gates of a
    /// rollout, so such a wait must not let the next step run.
    pub fn unevaluated() -> WaitStatus {
        WaitStatus::Failed("nothing evaluates this wait, which is a bug in Quorate".to_owned())
    }
}

/// Interprets the replies to the queries of all [`crate::world::Op::Await`] steps, whichever job or
/// command runs them.
#[derive(Clone, Copy)]
pub struct Conditions {
    /// Evaluates a step's condition against the latest replies. The value is the planned object of
    /// the job. It is null for a removal, and outside a plan of objects.
    pub status: fn(&Value, &Step, &[Reply]) -> WaitStatus,
    /// Interprets the replies to one group of a wait's `progress` queries. Returns `None` if the
    /// process does no work that could meet the condition.
    pub activity: fn(&[Reply]) -> Option<Activity>,
}

/// Fails every wait.
impl Default for Conditions {
    fn default() -> Conditions {
        Conditions { status: |_, _, _| WaitStatus::unevaluated(), activity: |_| None }
    }
}

/// A resource type.
pub trait Resource: Send + Sync {
    /// Returns the type's schema.
    fn schema(&self) -> &Schema;

    /// Checks the known parts of a configuration.
    fn check(&self, _config: &Value) -> Vec<Refusal> {
        Vec::new()
    }

    /// Returns the attributes that [`Resource::look`] needs to find the existing object with this
    /// `id`. The remaining attributes come from the typed configuration, or are unknown if only the
    /// host can supply them.
    ///
    /// # Errors
    /// Fails if `id` is invalid for this type. The error gives the reason and the expected format.
    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal>;

    /// Completes an imported object with values derived from the observed ones. A value that
    /// remains unknown is assumed to match the plan.
    ///
    /// # Errors
    /// Fails if the existing object cannot be imported.
    fn complete_import(&self, seen: Value) -> Result<Value, Refusal> {
        Ok(seen)
    }

    /// Like [`Resource::import`], for the object that a lost state had for this configuration.
    /// Returns `None` if a plan takes over an existing object without an import.
    ///
    /// # Errors
    /// Fails if the configuration does not say where the object is.
    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        Ok(Some(config.clone()))
    }

    /// Like [`Resource::complete_import`], for the object of [`Resource::recover`].
    ///
    /// # Errors
    /// Fails if the existing object cannot be imported.
    fn complete_recovery(&self, seen: Value) -> Result<Value, Refusal> {
        self.complete_import(seen)
    }

    /// Returns a stored object with what its refresh needs from the configuration.
    fn to_refresh(&self, stored: Value, _config: &Value) -> Value {
        stored
    }

    /// Returns the queries that observe an object. `attrs` come from the state or the configuration
    /// and may be partly unknown. Returns no queries if the object's location is unknown.
    fn look(&self, attrs: &Value) -> Vec<Ask>;

    /// Interprets the replies to [`Resource::look`].
    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen;

    /// Returns what [`Resource::seen`] would find of a stored object, if its hosts were healthy and
    /// as the last apply left them. An [offline plan](crate::prepare::offline) uses it in place of
    /// a refresh.
    ///
    /// A type needs this only for volatile attributes that it plans from. The state has those as
    /// they were before the last change, or not at all.
    fn expected(&self, stored: Value) -> Value {
        stored
    }

    /// Returns what [`Resource::seen`] would find of a new object, if its hosts were empty.
    fn expected_of_new(&self, _config: &Value) -> Seen {
        Seen::Absent
    }

    /// Returns warnings and findings from the replies to [`Resource::look`] that are not about an
    /// attribute, such as current health. A remark on an object that waits for members causes those
    /// members to be probed.
    fn remarks(&self, _attrs: &Value, _replies: &[Reply]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Plans a change. This is a pure function.
    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal>;

    /// Returns the steps that remove an object.
    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step>;

    /// Returns true if a replacement at the same location, as with `-replace`, can be planned with
    /// [`PlanRequest::renew`] instead, so that the old object stays until the new one exists.
    fn renews_in_place(&self) -> bool {
        false
    }

    /// Reconstructs the configuration of a stored object, if it can be renewed
    /// without the current configuration. `seen` is the object on its host, which may now be a
    /// different machine. `used` holds its dependencies.
    ///
    /// # Errors
    /// Returns a warning if this type supports renewal but this object cannot be renewed.
    fn recorded_config(
        &self,
        _object: &Value,
        _seen: &Value,
        _used: &[Value],
    ) -> Result<Option<Value>, Diagnostic> {
        Ok(None)
    }

    /// Returns warnings about replacing this object, such as data loss.
    ///
    /// # Errors
    /// Fails if the object must never be replaced on its own, because it could not be recreated.
    fn check_replace(&self, _prior: &Value) -> Result<Vec<Diagnostic>, Refusal> {
        Ok(Vec::new())
    }

    /// Returns true if an object stands for several hosts, and goes on while some are missing. Any
    /// other object is skipped if it needs a missing host.
    ///
    /// Such an object is refreshed with [`Reply::HostMissing`] for those hosts, and its
    /// configuration has unknown values for them, even during apply. It must either leave them out
    /// of its steps and catch up when they respond, or be [`Planned::held_back`].
    fn spans_hosts(&self) -> bool {
        false
    }

    /// Returns the [`WholeCluster`] of this type, if its objects stand for whole clusters.
    fn whole_cluster(&self) -> Option<&dyn WholeCluster> {
        None
    }

    /// Returns the [`Membership`] of this type, if its objects are cluster members.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    /// Computes the values that were unknown at plan time, for example by generating keys and
    /// signing certificates. This can be slow, so it runs on another thread unless there are no
    /// steps.
    fn realize(&self, request: RealizeRequest, _env: &dyn Env) -> Result<Realized, Refusal> {
        Ok(Realized { after: request.planned.after, steps: request.planned.steps })
    }

    /// Returns the leaf certificates that the object at `addr` holds.
    ///
    /// The engine records those of an imported, a realized and a finished object. No step runs
    /// until those from [`Resource::realize`] are durable, so a type that signs a certificate, or
    /// has one signed, must put it into [`Realized::after`] and return it here. Its
    /// attribute [`revocations::SERIAL`] keeps the current certificate from being revoked.
    fn certificates(&self, _addr: &InstanceAddr, _object: &Value) -> Vec<IssuedCertificate> {
        Vec::new()
    }

    /// Returns what the state keeps of a CA when an apply removes it. It must not be secret.
    fn removed_ca(&self, _addr: &InstanceAddr, _object: &Value) -> Option<RemovedCa> {
        None
    }

    /// Returns the object after its steps ran. For a wait step, `replies` holds the last poll.
    fn finish(&self, after: Value, _steps: &[Step], _replies: &[Vec<Reply>]) -> Value {
        after
    }

    /// Adds the secrets that the steps have read to the result of [`Resource::finish`].
    ///
    /// # Errors
    /// Fails if they cannot be sealed.
    fn seal_results(
        &self,
        after: Value,
        _replies: &[Vec<Reply>],
        _env: &dyn Env,
    ) -> Result<Value, Diagnostic> {
        Ok(after)
    }
}

/// A resource type whose objects stand for whole clusters, such as `etcd_cluster`. Each object
/// waits until the members that it depends on are healthy.
pub trait WholeCluster {
    /// Returns the ID of an object's cluster, once all members have agreed on it. That ends the
    /// cluster's bootstrap or import, so the state then records the cluster.
    fn cluster_id(&self, object: &Value) -> Option<ClusterId>;

    /// Returns true if a member object is part of an object's cluster.
    fn has_member(&self, object: &Value, member: &Value) -> bool;

    /// Updates a stored object with the results of the health check after an apply. Returns `None`
    /// if there is nothing to record.
    fn after_health_check(&self, object: &Value, cluster: &ObservedCluster) -> Option<Value>;
}

/// A data source type.
pub trait DataSource: Send + Sync {
    /// Returns the type's schema.
    fn schema(&self) -> &Schema;

    /// Checks the known parts of a configuration.
    fn check(&self, _config: &Value) -> Vec<Refusal> {
        Vec::new()
    }

    /// Returns the queries that read the data source.
    fn look(&self, config: &Value) -> Vec<Ask>;

    /// Returns false if the data source is read on the operator's machine, and needs no host.
    fn reads_host(&self) -> bool {
        true
    }

    /// Returns true if no change of an object can affect the result. A plan then uses the result
    /// even if a dependency is about to change, and does not leave the read to the apply.
    fn is_constant(&self) -> bool {
        false
    }

    /// Returns the values known without a query: the configuration and values derived from it.
    fn unread(&self, config: &Value) -> Value {
        config.clone()
    }

    /// Builds the result. `asked` is the time span of the query on the local clock, in Unix ms.
    fn read(
        &self,
        config: &Value,
        replies: &[Reply],
        asked: &RangeInclusive<i64>,
    ) -> Result<Value, Refusal>;

    /// Returns the parts of a result that the state records for the host's machine. They must not
    /// be secret, and must rarely change.
    fn lasting_facts(&self, _result: &Value) -> BTreeMap<String, serde_json::Value> {
        BTreeMap::new()
    }

    /// Returns what [`DataSource::read`] would, as far as the state tells. An
    /// [offline plan](crate::prepare::offline) uses it in place of a query.
    fn expected(&self, config: &Value, _host: ExpectedHost<'_>) -> Value {
        self.unread(config)
    }
}

/// What the state knows about a configured host.
#[derive(Clone, Copy, Debug)]
pub enum ExpectedHost<'s> {
    /// The host is this machine.
    Recorded(&'s Machine),
    /// The host is new, and is assumed to have the software of this machine.
    Like(&'s Machine),
    /// The state has no machine to go by.
    Unknown,
}
