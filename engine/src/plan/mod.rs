//! The plan data model: the changes to all objects.

mod builtin_modules;
mod cause;
mod offline;
mod path_conflicts;
mod planner;
pub mod saved;
mod schedule;
mod state_access;
mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::addr::{InstanceAddr, Mode, shell_quoted};
use crate::diag::{Diagnostic, ErrorKind};
use crate::provider::host_checks::{ControlPlaneCondition, EarlierData};
use crate::provider::machines::{Disruption, NodeReport};
use crate::provider::revocations::Revocations;
use crate::provider::{IssuedCertificate, Planned, Registry, Rollback};
use crate::quorum::{ClusterCondition, MemberChange, Rollout};
use crate::scope::{Extent, PlanOptions};
use crate::state::{QuorateVersion, RecipientChange};
use crate::value::{Text, Value};
use crate::world::{Host, Machine, Step, WorldError};

pub use crate::provider::scheduled_plan::{
    LocalBackup, Safeguarder, Safeguards, ScheduledObject, ScheduledPlan, Verifier,
};
pub use cause::{Cause, Causes};
pub use offline::{Assumptions, OfflinePlan};
pub use planner::{MemberAction, Planning, Reader, Request, Source, make};
pub(crate) use planner::{clocks, observed_clusters, refuse_actions};
pub use schedule::{BatchSlot, Job, Schedule, schedule};
pub use state_access::StateAccess;
pub use timeline::{TimelineChange, TimelineEntry};

/// The kind of a change, for sorting, counting and symbols.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// The object is unchanged.
    NoOp,
    /// A data source is read during apply.
    Read,
    /// The object is created.
    Create,
    /// The object is changed in place.
    Update,
    /// The object is replaced by a new one.
    Replace,
    /// The object is deleted.
    Delete,
    /// The object is removed from the state but left on its host.
    Forget,
}

/// The planned change of one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// The object is unchanged.
    NoOp {
        /// The current object.
        object: Value,
    },
    /// A data source is read during apply, because its inputs are unknown at plan time.
    Read {
        /// The known parts of the result.
        after: Value,
    },
    /// The object is created.
    Create {
        /// The planned object, with the steps.
        planned: Planned,
    },
    /// The object is changed in place.
    Update {
        /// The observed object.
        before: Value,
        /// The planned object, with the steps.
        planned: Planned,
    },
    /// The object is replaced by a new one.
    Replace {
        /// The observed object.
        before: Value,
        /// The steps that destroy the old object.
        destroy: Vec<Step>,
        /// The planned object, with the steps.
        planned: Planned,
        /// The reasons for the replacement.
        because: Vec<ReplaceReason>,
        /// The order of the create and destroy phases.
        order: ReplaceOrder,
    },
    /// The object is deleted.
    Delete {
        /// The observed object, or `None` if it no longer exists.
        before: Option<Value>,
        /// The steps that destroy the object.
        steps: Vec<Step>,
        /// The reason for the removal.
        because: DeleteReason,
    },
    /// The object is removed from the state only.
    Forget {
        /// The object in the state.
        before: Value,
    },
}

/// The order of the create and destroy phases of a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaceOrder {
    /// The old object is removed first, which is the default.
    DestroyThenCreate,
    /// The new object is created first, as with `create_before_destroy`.
    CreateThenDestroy,
}

/// One reason for a replacement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplaceReason {
    /// This attribute changed and cannot be updated in place.
    Attribute(String),
    /// A reason given by the resource type.
    Type(String),
    /// The user marked the object as tainted.
    Tainted,
    /// The replacement was requested with `-replace`.
    Requested,
}

impl fmt::Display for ReplaceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReplaceReason::Attribute(reason) | ReplaceReason::Type(reason) => reason,
            ReplaceReason::Tainted => "it is tainted",
            ReplaceReason::Requested => "-replace was specified",
        })
    }
}

/// The reason why an object is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeleteReason {
    /// The block or its module is no longer in the configuration.
    NotInConfiguration,
    /// The block no longer has an instance with this key.
    NoSuchInstance,
    /// The block's `count` or `for_each` was added, removed or switched, so the key no longer fits.
    WrongRepetition,
    /// The user asked to destroy everything.
    Destroy,
    /// The object no longer exists and is only removed from the state.
    AlreadyGone,
    /// The object was replaced, but the run stopped before destroying it.
    Deposed,
    /// The object was left on a lost host, which has returned.
    HostReturned,
}

impl Change {
    /// The kind of change.
    pub fn action(&self) -> Action {
        match self {
            Change::NoOp { .. } => Action::NoOp,
            Change::Read { .. } => Action::Read,
            Change::Create { .. } => Action::Create,
            Change::Update { .. } => Action::Update,
            Change::Replace { .. } => Action::Replace,
            Change::Delete { .. } => Action::Delete,
            Change::Forget { .. } => Action::Forget,
        }
    }

    /// Returns the object before the change, if there was one.
    pub fn before(&self) -> Option<&Value> {
        match self {
            Change::NoOp { object } => Some(object),
            Change::Update { before, .. }
            | Change::Replace { before, .. }
            | Change::Forget { before } => Some(before),
            Change::Delete { before, .. } => before.as_ref(),
            Change::Create { .. } | Change::Read { .. } => None,
        }
    }

    /// Returns the object after the change, if there is one.
    pub fn after(&self) -> Option<&Value> {
        match self {
            Change::NoOp { object } => Some(object),
            Change::Read { after } => Some(after),
            _ => self.planned().map(|planned| &planned.after),
        }
    }

    /// Returns the resource type's plan, if the object is created, updated or replaced.
    pub fn planned(&self) -> Option<&Planned> {
        match self {
            Change::Create { planned }
            | Change::Update { planned, .. }
            | Change::Replace { planned, .. } => Some(planned),
            _ => None,
        }
    }

    /// Returns all steps in the order in which they run.
    pub fn steps(&self) -> Vec<&Step> {
        match self {
            Change::Create { planned } | Change::Update { planned, .. } => {
                planned.steps.iter().collect()
            }
            Change::Replace { destroy, planned, order, .. } => match order {
                ReplaceOrder::DestroyThenCreate => destroy.iter().chain(&planned.steps).collect(),
                ReplaceOrder::CreateThenDestroy => planned.steps.iter().chain(destroy).collect(),
            },
            Change::Delete { steps, .. } => steps.iter().collect(),
            Change::NoOp { .. } | Change::Read { .. } | Change::Forget { .. } => Vec::new(),
        }
    }

    /// Returns the job that destroys the object at `index` of the plan, if it has steps.
    pub(crate) fn destroy_job(&self, index: usize) -> Option<(Job, &[Step])> {
        let (job, steps) = match self {
            Change::Replace { destroy, .. } => (Job::Remove(index), destroy),
            Change::Delete { steps, .. } => (Job::Object(index), steps),
            _ => return None,
        };
        if steps.is_empty() { None } else { Some((job, steps.as_slice())) }
    }

    /// Returns the steps that undo each job of the change that can be undone if it fails.
    pub fn rollbacks(&self) -> impl Iterator<Item = &Rollback> {
        self.planned().into_iter().flat_map(Planned::rollbacks)
    }

    /// Returns the reason for a replacement that Terraform would report.
    pub fn replace_reason(&self) -> Option<&ReplaceReason> {
        let Change::Replace { because, .. } = self else { return None };
        because.iter().min_by_key(|reason| match reason {
            ReplaceReason::Tainted => 0,
            ReplaceReason::Requested => 1,
            ReplaceReason::Attribute(_) | ReplaceReason::Type(_) => 2,
        })
    }

    /// Returns true for a replacement that runs as two jobs. One without destroy steps is a single
    /// job, unless its old object is on a host, and must stay in the state while it is in use.
    pub fn has_two_phases(&self) -> bool {
        let Change::Replace { destroy, planned, order, .. } = self else { return false };
        if !destroy.is_empty() {
            return true;
        }
        let is_on_host = planned.steps.iter().any(|step| step.host.is_some());
        is_on_host && *order == ReplaceOrder::CreateThenDestroy
    }

    /// Returns true if the change only affects the state, without querying or changing a host.
    pub(crate) fn is_state_only(&self) -> bool {
        !matches!(self, Change::Read { .. }) && self.steps().is_empty()
    }

    /// Returns the joins, restarts and removals that the change causes in the object's cluster.
    pub fn member_changes(&self) -> &[MemberChange] {
        self.planned().map_or(&[], |planned| &planned.member_changes)
    }

    /// See [`Planned::restarts_members`].
    pub fn restarts_members(&self) -> bool {
        self.planned().is_some_and(|planned| planned.restarts_members)
    }
}

/// One object in a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedObject {
    /// The address of the object.
    pub addr: InstanceAddr,
    /// The planned change.
    pub change: Change,
    /// The difference between the state and the observed object.
    pub drift: Option<Drift>,
    /// True if an earlier run has begun to update the object or to upgrade its cluster, and has not
    /// finished. Some or all of its drift is then that run's work.
    pub is_resumed: bool,
    /// The address in the state, if the object has moved.
    pub moved_from: Option<InstanceAddr>,
    /// The import ID, if the object is being imported.
    pub importing: Option<Text>,
}

impl PlannedObject {
    /// Returns an object without drift that was neither moved nor imported.
    pub fn new(addr: InstanceAddr, change: Change) -> Self {
        PlannedObject {
            addr,
            change,
            drift: None,
            is_resumed: false,
            moved_from: None,
            importing: None,
        }
    }

    /// Returns the attribute `host`, if the object is on a host.
    pub fn host(&self) -> Option<&Value> {
        self.change.after().or(self.change.before())?.attr("host")
    }

    /// True if nothing about the object changes, including its address.
    pub fn is_unchanged(&self) -> bool {
        let same_place = self.moved_from.is_none() && self.importing.is_none();
        self.change.action() == Action::NoOp && same_place
    }
}

/// The difference between an object and its entry in the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Drift {
    /// The object no longer exists.
    Gone {
        /// The object in the state.
        stored: Value,
    },
    /// The object was changed.
    Changed {
        /// The object in the state.
        stored: Value,
        /// The observed object.
        seen: Value,
    },
}

/// The planned change of an output of the root module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OutputChange {
    /// The stored value, or `None` if the output is new.
    pub before: Option<Value>,
    /// The new value, or `None` if the output is removed.
    pub after: Option<Value>,
}

/// An unreachable host and the objects that the plan skips as a result: those on the host and their
/// dependents.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnreachableHost {
    /// The host.
    pub host: Host,
    /// Why the host is unreachable.
    pub error: WorldError,
    /// The skipped objects, whose state entries stay unchanged.
    pub objects: Vec<InstanceAddr>,
    /// The safety rules that hold back changes on other hosts, each as a sentence.
    pub held_back: Vec<String>,
    /// True for a worker that the operator has cordoned. Its absence is no error.
    pub is_in_repair: bool,
}

impl UnreachableHost {
    /// Returns true for a worker that responds, but whose report would have refused the plan.
    pub fn is_left_out(&self) -> bool {
        self.error.kind == Some(ErrorKind::WorkerLeftOut)
    }

    /// Returns the message for the user of a plan with these options.
    pub fn diagnostic(&self, options: &PlanOptions) -> Diagnostic {
        if self.is_in_repair {
            let host = &self.host;
            let detail = format!(
                "{host} is unreachable, and you have cordoned it, so this plan skips it.\n{}",
                self.error.detail
            );
            let help = "Once it is back, apply again, and then uncordon it.";
            return Diagnostic::warning("Worker is in repair", detail).help(help);
        }
        let mut diagnostic = self.error.diagnostic();
        match self.objects.iter().filter(|addr| addr.block.mode == Mode::Managed).count() {
            0 => {}
            1 => diagnostic.detail.push_str("\nOne object is skipped as a result."),
            count => {
                let skipped = format!("\n{count} objects are skipped as a result.");
                diagnostic.detail.push_str(&skipped);
            }
        }
        // Excluding a data source excludes the host that it reads.
        if let Some(data_source) = self.objects.iter().find(|addr| addr.block.mode == Mode::Data) {
            let is_targeted = matches!(options.extent, Extent::Only(_));
            let how = if is_targeted { "replace -target with" } else { "add" };
            let mut exclude = format!(
                "To plan and apply without contacting this host, {how}: -exclude={}",
                shell_quoted(data_source)
            );
            if is_targeted {
                exclude += "\nThat can change more than your -target. Read its plan.";
            }
            diagnostic.help = Some(match diagnostic.help.take() {
                Some(help) => help + "\n" + exclude,
                None => exclude.into(),
            });
        }
        diagnostic
    }
}

/// What `-exclude` keeps out of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exclusion {
    /// The resources that are skipped: those that the option names, and those that depend on them.
    pub resources: BTreeSet<InstanceAddr>,
    /// The safety rules that hold back changes on other hosts, each as a sentence.
    pub held_back: BTreeSet<String>,
}

/// The whole plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The lineage and serial of the state that the plan is based on. A saved plan stores them
    /// separately.
    #[serde(skip)]
    pub base: (String, u64),
    /// The options that the plan was created with.
    pub options: PlanOptions,
    /// All objects in the state and the configuration, in dependency order.
    pub objects: Vec<PlannedObject>,
    /// Outputs of the root module, changed or not.
    pub outputs: BTreeMap<Text, OutputChange>,
    /// The ordered member changes of each running cluster that the plan affects.
    pub rollouts: Vec<Rollout>,
    /// What the plan does to nodes and container runtimes, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disruptions: Vec<Disruption>,
    /// What the plan does to each node, and what waits. Nodes that need no change are left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeReport>,
    /// The stages of the `rollouts` and the `disruptions` together, in the order of the schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimelineEntry>,
    /// The members of the clusters that the plan changes, waits for or warns about.
    pub involved_members: BTreeSet<InstanceAddr>,
    /// The condition of each cluster of which no member was skipped, by its first member.
    pub conditions: BTreeMap<InstanceAddr, ClusterCondition>,
    /// What earlier clusters have left on the hosts of the clusters that the plan bootstraps.
    pub earlier_data: Vec<EarlierData>,
    /// The condition of the control planes at the time of the plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub control_planes: Vec<ControlPlaneCondition>,
    /// The unexpired certificates of `cert issue`. They are only shown, and cause no change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<IssuedCertificate>,
    /// The changed objects of built-in modules. Each has the values that its module wants reviewed
    /// instead of its attributes, or null.
    pub builtin: BTreeMap<InstanceAddr, Value>,
    /// The values that the objects of those blocks had when last applied, without secrets.
    pub previously_reviewed: BTreeMap<InstanceAddr, BTreeMap<Text, serde_json::Value>>,
    /// The steps around all changes.
    pub safeguards: crate::provider::scheduled_plan::Safeguards,
    /// The certificates that the plan revokes after its last job.
    #[serde(default, skip_serializing_if = "Revocations::is_empty")]
    pub revocations: Revocations,
    /// True if the state is on a server. The operator's computer then keeps no backups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_remote_state: bool,
    /// The causes of the changes that can be traced to configured attributes.
    pub causes: BTreeMap<InstanceAddr, Causes>,
    /// The older version of Quorate that last applied the configuration, if this one has not.
    pub upgraded_from: Option<QuorateVersion>,
    /// The change of the state's recipients. The caller of `apply` makes it, after the last job.
    pub recipients: Option<RecipientChange>,
    /// What else affects access to the state. The caller of [`make`] sets it, as it has the keys.
    #[serde(default, skip_serializing_if = "StateAccess::is_empty")]
    pub state_access: StateAccess,
    /// All known machines, with their connections.
    #[serde(skip)]
    pub machines: Vec<Machine>,
    /// What the plan assumes, if it was made offline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline: Option<Assumptions>,
    /// The unreachable hosts.
    pub unreached: Vec<UnreachableHost>,
    /// What `-exclude` keeps out of the plan, if that option is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<Exclusion>,
    /// The titles of the findings that fail the command although the plan is valid.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failures: BTreeSet<String>,
    /// Warnings.
    #[serde(skip)]
    pub warnings: Vec<Diagnostic>,
}

/// The number of objects that a plan changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// The number of objects that are imported.
    pub import: usize,
    /// The number of objects that are created or replaced.
    pub add: usize,
    /// The number of objects that are updated in place.
    pub change: usize,
    /// The number of objects that are deleted or replaced.
    pub destroy: usize,
}

impl Summary {
    pub(crate) fn count(&mut self, action: Action) {
        match action {
            Action::Create => self.add += 1,
            Action::Update => self.change += 1,
            Action::Delete => self.destroy += 1,
            Action::Replace => {
                self.add += 1;
                self.destroy += 1;
            }
            Action::NoOp | Action::Read | Action::Forget => {}
        }
    }
}

/// The secrets in the state that a run encrypts (seals) or decrypts (unseals).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// The ciphertexts that the run unseals.
    pub opened: BTreeSet<Text>,
    /// True if the run seals new secrets.
    pub seals: bool,
    /// True if the run unseals a secret that it sealed itself.
    pub opens_own: bool,
}

impl Plan {
    /// Returns true if nothing that the configuration declares is left to a later plan.
    pub fn is_complete(&self) -> bool {
        let has_waiting_node = self.nodes.iter().any(|node| node.wait_reasons().next().is_some());
        self.options.extent == Extent::All && self.unreached.is_empty() && !has_waiting_node
    }

    /// Returns the number of jobs. A replacement that is split into destroy and create has two.
    pub fn job_count(&self) -> usize {
        let changes = self.objects.iter().filter(|object| object.change.action() != Action::NoOp);
        changes.map(|object| 1 + usize::from(object.change.has_two_phases())).sum()
    }

    /// Returns the hosts on which the plan has steps.
    pub fn changed_hosts(&self) -> BTreeSet<&Host> {
        let steps = self.objects.iter().flat_map(|object| object.change.steps());
        steps.chain(self.revocations.steps()).filter_map(|step| step.host.as_ref()).collect()
    }

    /// Returns the steps that follow the last job.
    pub fn final_steps(&self) -> Vec<Step> {
        self.revocations.steps().chain(&self.safeguards.after).cloned().collect()
    }

    /// Counts the changes like Terraform: a replacement counts as one to add and one to destroy.
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for object in &self.objects {
            summary.import += usize::from(object.importing.is_some());
            // An object that no longer exists is not destroyed, only forgotten.
            if let Change::Delete { because: DeleteReason::AlreadyGone, .. } = object.change {
                continue;
            }
            summary.count(object.change.action());
        }
        summary
    }

    /// True if the plan has nothing to apply or to approve.
    pub fn is_no_op(&self) -> bool {
        // Otherwise, a commit could trust the key of a removed recipient again without any review.
        if self.state_access.second_signing_key.is_some() {
            return false;
        }
        self.keeps_objects_and_outputs() && self.recipients.is_none()
    }

    /// True if the plan takes the state away from a recipient.
    pub fn removes_recipient(&self) -> bool {
        self.recipients.as_ref().is_some_and(|change| !change.removed.is_empty())
    }

    /// True if the plan changes no object and no output.
    pub fn keeps_objects_and_outputs(&self) -> bool {
        let same = |output: &OutputChange| output.before == output.after;
        self.objects.iter().all(PlannedObject::is_unchanged) && self.outputs.values().all(same)
    }

    /// Returns the secrets that applying this plan seals and unseals.
    pub fn secrets(&self, registry: &Registry) -> Secrets {
        let mut secrets = Secrets::default();
        for object in &self.objects {
            let Some(planned) = object.change.planned() else { continue };
            if let Some(resource) = registry.find_resource(&object.addr.block.kind) {
                // A sealed attribute that is still unknown gets its value during apply.
                for attr in resource.schema().attrs.iter().filter(|attr| attr.is_sealed) {
                    secrets.seals |= planned.after.attr(attr.name).is_some_and(Value::is_unknown);
                }
            }
            let Some(secret) = &planned.unseals else { continue };
            if secret.is_unknown() {
                secrets.opens_own = true;
            } else if let Some(ciphertext) = secret.as_str() {
                secrets.opened.insert(ciphertext.into());
            }
        }
        secrets
    }
}
