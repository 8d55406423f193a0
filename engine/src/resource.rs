//! The interface of providers.
//!
//! A resource type never reaches a host. It returns questions and steps as data, and receives the
//! results. So every type can be tested without a host, the printed steps are the steps that run,
//! and only the engine decides about batching, journalling and stopping.
//!
//! ```text
//! look -> (engine asks) -> seen -> plan -> (engine: approve, journal) -> realize
//!                                       -> (engine: run the steps) -> finish
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::addr::{BlockAddr, ConfigAddr, InstanceAddr, Mode};
use crate::diag::Diagnostic;
use crate::quorum::{Heard, Membership, Move, Service, ServiceStatus, Turn};
use crate::schema::Schema;
use crate::value::Value;
use crate::world::{Ask, Reply, Step};

/// The refusal of a configuration or change by a resource type.
#[derive(Clone, Debug)]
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

/// The result of looking at an object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Seen {
    /// The object does not exist.
    Absent,
    /// The object exists with these attributes. Attributes that cannot be read have the values that
    /// were given to [`Resource::look`].
    Present(Value),
}

/// The data from which a resource type makes its plan.
#[derive(Debug)]
pub struct PlanRequest<'a> {
    /// The object as it was just seen, or none if it will be created.
    pub prior: Option<&'a Value>,
    /// An object in the place of a new one that the state does not know.
    pub found: Option<&'a Value>,
    /// The object in the state, if it no longer exists on its host.
    pub lost: Option<&'a Value>,
    /// The configuration as written. It includes values that the schema does not keep, such as
    /// facts of a host.
    pub config: &'a Value,
    /// The configuration in the schema's types, with defaults. Computed attributes keep the prior
    /// value, or are unknown if there is none.
    pub proposed: &'a Value,
    /// True if an earlier run did not finish a change of this object, or if the object waits for
    /// unhealthy members that the plan changes.
    pub in_flight: bool,
    /// True if the object must be renewed in place although its attributes do not change.
    pub renew: bool,
    /// The time of the plan, in seconds since 1970.
    pub now: i64,
    /// The replicated service that the object is a member of. None if its type has no members, and
    /// in the first plan, which only determines whether members must be asked.
    pub service: Option<&'a Service>,
    /// The turn of this change among the changes of the other members. None while the moves are not
    /// ordered yet, because such a plan is not carried out, and if the service does not run.
    pub turn: Option<&'a Turn>,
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
    /// Notes about this change for the reader: `renewed: 20 days left of 365`.
    pub notes: Vec<String>,
    /// The effect of the change on the cluster that the object is a member of. It depends on the
    /// answers of the members, but not on the turn of the change.
    pub moves: Vec<Move>,
    /// The steps that undo the change, if it can be undone.
    pub rollback: Option<Rollback>,
    /// The sealed secret that [`Resource::realize`] opens. Apply tries to open it before the first
    /// step. It is unknown if the same run seals it.
    #[serde(skip)]
    pub unseals: Option<Value>,
    /// Warnings.
    #[serde(skip)]
    pub warnings: Vec<Diagnostic>,
}

impl Planned {
    /// Returns a change without notes or warnings.
    pub fn new(after: Value, steps: Vec<Step>) -> Planned {
        let (replace, notes, moves, rollback, unseals, warnings) = Default::default();
        Planned { after, steps, replace, notes, moves, rollback, unseals, warnings }
    }
}

/// The steps that restore an object after a change of it has failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollback {
    /// The indices of the planned steps whose failure is undone.
    pub covers: Range<usize>,
    /// The steps that undo them, in order.
    pub steps: Vec<Step>,
}

/// The data that is needed to remove an object.
#[derive(Debug)]
pub struct DestroyRequest<'a> {
    /// The object as it was just seen.
    pub prior: &'a Value,
    /// The running service that the object leaves, if other members continue it.
    pub leaves: Option<&'a Service>,
    /// See [`PlanRequest::turn`].
    pub turn: Option<&'a Turn>,
}

impl<'a> DestroyRequest<'a> {
    /// Returns the request for an object that leaves no service.
    pub fn of(prior: &'a Value) -> DestroyRequest<'a> {
        DestroyRequest { prior, leaves: None, turn: None }
    }
}

/// The data that is needed to determine the values that the plan did not know.
pub struct RealizeRequest {
    /// The configuration as written, wholly known.
    pub config: Value,
    /// The object as it was seen.
    pub prior: Option<Value>,
    /// The planned change, computed again with the wholly known configuration.
    pub planned: Planned,
}

/// The time, randomness and the seal, which resource types use to determine these values.
pub trait Env: Send + Sync {
    /// Now, in seconds since 1970.
    fn now(&self) -> i64;
    /// Seals a secret for the state.
    fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>>;
    /// Returns fresh random bytes.
    #[expect(clippy::disallowed_methods, reason = "the door to randomness")]
    fn salt(&self) -> [u8; 16] {
        let mut salt = [0; 16];
        // The generator of aws-lc would take 50 ms to start. Without randomness no run may
        // continue.
        getrandom::fill(&mut salt).expect("the system's random number generator answers");
        salt
    }
    /// Opens a sealed secret.
    fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>>;
}

/// Final steps, and the object as far as it is known before they run.
#[derive(Clone, Debug)]
pub struct Realized {
    /// The object. Only the values that [`Resource::finish`] reads from the replies are unknown.
    pub after: Value,
    /// The steps, each completing the planned one.
    pub steps: Vec<Step>,
}

/// The state of a wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The condition is met.
    Yes,
    /// The condition is not met yet, for this reason. The reason is shown during the wait and if
    /// the time runs out.
    NotYet(String),
    /// The condition is not met yet, because of a process that ends by itself and may take long.
    /// Its time does not count.
    Busy(String),
    /// The condition is not met yet, and an error may prevent it for ever. The error is reported at
    /// once.
    Ailing(String),
    /// The condition will never be met, so waiting stops.
    Never(String),
}

/// One resource type.
pub trait Resource: Send + Sync {
    /// Its attributes.
    fn schema(&self) -> &Schema;

    /// Checks the known parts of a configuration.
    fn check(&self, _config: &Value) -> Vec<Refusal> {
        Vec::new()
    }

    /// True if the objects also exist outside of the state, so that they can be looked at.
    fn exists_outside(&self) -> bool {
        true
    }

    /// Returns the attributes that [`Resource::look`] needs for an existing object with this `id`.
    /// The configuration, in the schema's types, gives the other attributes. Attributes that only
    /// the answers can determine are unknown.
    ///
    /// # Errors
    /// No object of this type has such an id. The refusal gives the reason and the form of an id.
    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal>;

    /// Completes an imported object with the values that follow from those that were seen. A value
    /// that stays unknown is assumed to be as planned.
    ///
    /// # Errors
    /// The state cannot take over the object that is there.
    fn imported(&self, seen: Value) -> Result<Value, Refusal> {
        Ok(seen)
    }

    /// Converts an object of another type to this type, if it can continue as one: a member of etcd
    /// stays the same, whatever program runs it. `wanted` is the object in the configuration.
    /// Terraform calls this moving state between resource types.
    fn converted(&self, _kind: &str, _object: &Value, _wanted: &Value) -> Option<Value> {
        None
    }

    /// Returns the questions about an object with these attributes, which come from the state or
    /// the configuration and may have unknown parts. Returns none if its place is not known.
    fn look(&self, attrs: &Value) -> Vec<Ask>;

    /// Interprets the answers to [`Resource::look`].
    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen;

    /// Returns warnings and findings about the answers to [`Resource::look`] that concern no
    /// attribute, such as the current health. If an object waits for members, a remark about it is
    /// a reason to ask them.
    fn remarks(&self, _attrs: &Value, _replies: &[Reply]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Plans a change. This is a pure function.
    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal>;

    /// Returns the steps that remove an object.
    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step>;

    /// Returns true if an object that must be replaced in the same place, as with `-replace`, can
    /// be planned with [`PlanRequest::renew`] instead. Then the old one is not removed before the
    /// new one exists.
    fn renews_in_place(&self) -> bool {
        false
    }

    /// Returns the configuration as written that an object of the state was made with, if the
    /// object can be renewed without the configuration that there is now. `seen` is the object on
    /// its host, which may be another machine by now, and `used` are the objects that it was made
    /// from.
    ///
    /// # Errors
    /// Returns a warning if objects of this type are renewed, and this one cannot be.
    fn recorded(
        &self,
        _object: &Value,
        _seen: &Value,
        _used: &[Value],
    ) -> Result<Option<Value>, Diagnostic> {
        Ok(None)
    }

    /// Returns warnings about a replacement of this object, such as the loss of its data.
    ///
    /// # Errors
    /// The object must never be replaced alone, because it could not be created again.
    fn replaced(&self, _prior: &Value) -> Result<Vec<Diagnostic>, Refusal> {
        Ok(Vec::new())
    }

    /// Returns true if an object waits until the members that it depends on are healthy. If they
    /// are not, the plan asks them and takes their answers into account.
    fn waits_for_members(&self) -> bool {
        false
    }

    /// Returns how objects of this type are members of a cluster, if they are.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    /// Determines the values that the plan did not know: makes keys, signs certificates. This may
    /// take long, so it runs on another thread, unless the plan has no steps.
    fn realize(&self, request: RealizeRequest, _env: &dyn Env) -> Result<Realized, Refusal> {
        Ok(Realized { after: request.planned.after, steps: request.planned.steps })
    }

    /// Decides whether the answers end an [`crate::world::Op::Await`] of this object.
    fn awaited(&self, _after: &Value, _step: &Step, _replies: &[Reply]) -> Awaited {
        Awaited::Yes
    }

    /// Returns warnings about what the steps found out, such as a disk that is too slow. `replies`
    /// are as in [`Resource::finish`].
    fn noticed(&self, _after: &Value, _replies: &[Vec<Reply>]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Returns the object after its steps. The replies to an await are those of its last round.
    fn finish(&self, after: Value, _steps: &[Step], _replies: &[Vec<Reply>]) -> Value {
        after
    }
}

/// One data source type.
pub trait DataSource: Send + Sync {
    /// Its attributes.
    fn schema(&self) -> &Schema;

    /// Checks the known parts of a configuration.
    fn check(&self, _config: &Value) -> Vec<Refusal> {
        Vec::new()
    }

    /// Returns the questions to ask.
    fn look(&self, config: &Value) -> Vec<Ask>;

    /// Returns the values that are known without asking: the configuration, and what follows from
    /// it.
    fn unread(&self, config: &Value) -> Value {
        config.clone()
    }

    /// Returns the result. `asked` is the time from the question to the answers by the operator's
    /// clock, in milliseconds since 1970.
    fn read(
        &self,
        config: &Value,
        replies: &[Reply],
        asked: &RangeInclusive<i64>,
    ) -> Result<Value, Refusal>;
}

/// The planned result for one object, as a [`Rule`] sees it.
#[derive(Debug)]
pub struct Outcome<'a> {
    /// The address of the object.
    pub addr: &'a InstanceAddr,
    /// The current object, or none if it will be created.
    pub before: Option<&'a Value>,
    /// The planned object, or none if it will be removed.
    pub after: Option<&'a Value>,
    /// The steps of its change. There are none if the plan does not change it.
    pub steps: Vec<&'a Step>,
    /// The blocks that it was made from, according to the state.
    pub made_from: &'a BTreeSet<ConfigAddr>,
    /// The service that it is a member of, if the members were asked.
    pub service: Option<&'a Service>,
}

impl Outcome<'_> {
    /// True if this plan gives it the data of a snapshot, as it does to all others of its service.
    pub fn is_restored(&self) -> bool {
        let status = self.service.map(|service| &service.status);
        self.after.is_some() && matches!(status, Some(ServiceStatus::Restores(_)))
    }

    /// True if the other members of its service run without it, and this plan does not change that.
    pub fn stays_down(&self) -> bool {
        let service = self.service.filter(|service| service.cluster().is_some());
        let peer = service.and_then(|service| service.peers.get(self.addr));
        self.steps.is_empty()
            && peer.is_some_and(|peer| {
                matches!(peer.heard, None | Some(Heard::Nothing | Heard::Silent))
            })
    }
}

/// A rule about several objects at once, including those that a plan does not cover. It is checked
/// when the plan is finished, so that no option of the command line can avoid it.
pub trait Rule: Send + Sync {
    /// The types of the objects that it concerns. It is not checked before such an object exists.
    fn kinds(&self) -> &'static [&'static str];

    /// Returns the violations of a plan at a time, in seconds since 1970.
    fn check(&self, objects: &[Outcome<'_>], now: i64) -> Vec<Diagnostic>;
}

/// All types that configurations can use.
#[derive(Clone, Default)]
pub struct Registry {
    rules: Vec<Arc<dyn Rule>>,
    resources: BTreeMap<&'static str, Arc<dyn Resource>>,
    data: BTreeMap<&'static str, Arc<dyn DataSource>>,
}

impl Registry {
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

    /// Adds a rule about several objects.
    pub fn rule(&mut self, rule: Arc<dyn Rule>) -> &mut Self {
        self.rules.push(rule);
        self
    }

    /// The rules that every plan must keep.
    pub fn rules(&self) -> &[Arc<dyn Rule>] {
        &self.rules
    }

    /// The resource type of a name.
    pub fn find_resource(&self, kind: &str) -> Option<&Arc<dyn Resource>> {
        self.resources.get(kind)
    }

    /// Returns how an object is a member of a service, if objects of its type are.
    pub fn membership(&self, addr: &InstanceAddr) -> Option<&dyn Membership> {
        self.find_resource(&addr.block.kind)?.membership()
    }

    /// Returns the programs of all replicated services.
    pub(crate) fn programs(&self) -> BTreeSet<&'static str> {
        self.resources.values().filter_map(|kind| Some(kind.membership()?.program())).collect()
    }

    /// Returns the questions about an object with these attributes.
    pub(crate) fn look(&self, addr: &InstanceAddr, attrs: &Value) -> Vec<Ask> {
        self.find_resource(&addr.block.kind).map_or_else(Vec::new, |resource| resource.look(attrs))
    }

    /// The data source type of a name.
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
