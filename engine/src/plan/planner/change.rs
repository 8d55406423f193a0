//! Plans the change of one configured object, including the reasons for a replacement.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Planner, Request, unreadable};
use crate::addr::{ConfigAddr, InstanceAddr, Key, shell_quoted};
use crate::advice::{Help, help};
use crate::config::Config;
use crate::config_graph::{ConfigGraph, Node};
use crate::diag::Diagnostic;
use crate::evaluation::{Configured, InstanceAt, visible};
use crate::plan::{Change, Drift, ReplaceOrder, ReplaceReason};
use crate::provider::schema::{Attr, Schema};
use crate::provider::{Planned, Resource, Seen};
use crate::quorum::{ChangePhase, host_address};
use crate::scope::ImportedObject;
use crate::state::Status;
use crate::value::{Text, Value};

/// The result of planning one configured object.
pub(super) struct ManagedChange {
    pub change: Change,
    pub drift: Option<Drift>,
    /// The request that was passed to the resource type.
    pub request: Request,
    /// The import ID, if the object is being imported.
    pub importing: Option<Text>,
}

/// What exists at the location of a configured object.
#[derive(Default)]
struct Existing {
    /// The object itself, if it was completely created and still exists.
    prior: Option<Value>,
    /// Something that the state does not own, or that an interrupted creation has left.
    found: Option<Value>,
    drift: Option<Drift>,
}

impl Planner<'_> {
    /// Returns the stored value of an object that this plan does not cover.
    pub(super) fn as_stored(
        &self,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Value {
        let ty = resource.schema().ty();
        // Its cluster goes on without it. The configuration says which member is meant, and the
        // unknown URLs keep clients from being sent to a host that has no data, or outdated data.
        if self.is_missing_before_join(addr) {
            return visible(&configured.typed, addr);
        }
        let value = match self.state.objects.get(addr) {
            // An interrupted creation has recorded its unknown values as null.
            Some(stored) if stored.status == Status::Creating => Some(configured.typed.clone()),
            Some(stored) => stored.record.value_like(ty, Some(&configured.typed)).ok(),
            None => None,
        };
        visible(&value.unwrap_or_else(|| Value::unknown(ty.clone())), addr)
    }

    /// Plans a configured object from its entry in the state and from what is on its host.
    pub(super) fn plan_managed(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Result<ManagedChange, Diagnostic> {
        let addr = &instance.addr;
        let schema = resource.schema();
        let stored = self.stored.get(addr).copied();
        let seen = self.observed.objects.get(addr);
        // An `import` block has no effect once its object is in the state.
        if stored.is_none()
            && let Some(id) = self.options.import_id(instance)
        {
            let imported = ImportedObject::find(id, addr, configured, resource, seen)?;
            return self.plan_imported(instance, configured, resource, &imported);
        }
        if let Some(lost_state) = &self.options.lost_state
            && let Some(imported) = lost_state.find(addr, configured, resource, seen)?
        {
            return self.plan_imported(instance, configured, resource, &imported);
        }
        if resource.membership().is_some() && self.options.is_in_restore(addr) {
            // The restore removes the member's files before this change runs.
            let request = Request { in_flight: true, ..self.request(instance) };
            let change =
                Change::Create { planned: request.plan(resource, configured, None, addr)? };
            return Ok(ManagedChange { change, drift: None, request, importing: None });
        }
        let stored_value = stored
            .map(|stored| stored.revealed_by(schema, Some(&configured.typed), seen))
            .transpose()
            .map_err(|error| unreadable(addr, &error))?;
        let status = stored.map(|stored| stored.status);
        let Existing { prior, found, drift } = classify(schema, status, stored_value, seen);
        if status == Some(Status::Creating)
            && let Some(partial) = &found
        {
            // An object whose creation was interrupted has no prior value. If it is now configured
            // at another location, creating it there would leave the first attempt behind,
            // untracked.
            let mut because =
                replacing(schema, |attr| is_known_to_differ(attr, partial, &configured.typed));
            because.extend(self.move_of_partial(instance, configured, resource, partial));
            if !because.is_empty() {
                return self.replace_partial(instance, configured, resource, partial, because);
            }
        }
        let lost = match &drift {
            Some(Drift::Gone { stored }) => Some(stored.clone()),
            _ => None,
        };
        // An object that is gone from its old host can still find files on its new one.
        let old = prior.as_ref().or(lost.as_ref());
        let changes_host =
            old.is_some_and(|old| host_address(old) != host_address(&configured.typed));
        // Overwrite what a lost host has left as if resuming a change. Members are exempt: their
        // probe results decide whether their data is stale.
        let may_have_predecessor = found.is_some() || changes_host;
        let overwrites_predecessor = may_have_predecessor
            && self.inherits(addr, &configured.typed)?
            && !self.clusters.contains_key(addr);
        // In each of these cases, the type must overwrite what it finds and repeat its steps and
        // waits, even if the object looks up to date.
        let in_flight = status.is_some_and(Status::is_in_flight)
            || overwrites_predecessor
            || self.waits_for_member_recovery(instance, resource);
        let mut request = Request { prior, found, lost, in_flight, ..self.request(instance) };
        let change = self.change(instance, configured, resource, &mut request, status)?;
        // An unfinished change excuses only the files at the old location.
        let is_created = matches!(change, Change::Create { .. } | Change::Replace { .. });
        if is_created && !overwrites_predecessor {
            self.check_destination(instance, configured, resource)?;
        }
        let change = match (change, &drift) {
            // The object already matches the plan, so only the state needs updating.
            (Change::NoOp { object }, Some(Drift::Changed { stored, .. })) => {
                let planned = Planned::new(object, Vec::new());
                Change::Update { before: stored.clone(), planned }
            }
            (change, _) => change,
        };
        Ok(ManagedChange { change, drift, request, importing: None })
    }

    /// Returns the reason to replace a partially created object that is on another machine. Only
    /// its type knows whether a different `host` is one.
    fn move_of_partial(
        &self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        partial: &Value,
    ) -> Option<ReplaceReason> {
        if !self.observed.is_on_other_host(&instance.addr, &configured.typed) {
            return None;
        }
        let request = Request { in_flight: true, ..self.request(instance) };
        // The real plan of the object reports any error.
        let planned = request.plan(resource, configured, Some(partial), &instance.addr).ok()?;
        planned.replace.map(ReplaceReason::Type)
    }

    /// Replaces a partially created object that is not at the configured location. Nothing depends
    /// on it yet.
    fn replace_partial(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        partial: &Value,
        because: Vec<ReplaceReason>,
    ) -> Result<ManagedChange, Diagnostic> {
        let overwrites_predecessor = self.inherits(&instance.addr, &configured.typed)?;
        let request = Request { in_flight: overwrites_predecessor, ..self.request(instance) };
        let refused = |refusal| configured.refused(refusal, &instance.addr);
        resource.check_replace(partial).map_err(refused)?;
        if !overwrites_predecessor {
            self.check_destination(instance, configured, resource)?;
        }
        let planned = request.plan(resource, configured, None, &instance.addr)?;
        let destroy_request = self.destroy_request(&instance.addr, partial, None, None);
        let destroy = self.removal(&instance.addr, resource, &destroy_request, &planned.steps)?;
        let order = ReplaceOrder::DestroyThenCreate;
        let change = Change::Replace { before: partial.clone(), destroy, planned, because, order };
        Ok(ManagedChange { change, drift: None, request, importing: None })
    }

    /// Returns the request for an object that does not exist yet.
    pub(super) fn request(&self, instance: &InstanceAt<'_>) -> Request {
        let mut removed_cas = self.state.cas_removed_from(&instance.addr);
        // A forgotten CA that is in use, as after `state push`, must be planned to be rotated out.
        if self.stored.contains_key(&instance.addr) {
            removed_cas.clear();
        }
        Request {
            removed_cas,
            recorded_keys: self.recorded_keys(&instance.addr),
            revoked: self.revoked.get(&instance.addr.module).cloned(),
            now: self.inputs.now,
            is_part_of_restore: self.options.is_part_of_restore,
            ignore: instance.block.lifecycle.ignore_changes.clone(),
            missing: self.targeting.missing_hosts().to_vec(),
            cluster: self.clusters.get(&instance.addr).cloned(),
            turn: self.turns.get(&(instance.addr.clone(), ChangePhase::CreateOrUpdate)).cloned(),
            ..Request::default()
        }
    }

    /// Other blocks can have thousands of instances, each of which would list all the others.
    fn recorded_keys(&self, addr: &InstanceAddr) -> Vec<Key> {
        if !self.inputs.registry.spans_hosts(addr) {
            return Vec::new();
        }
        let stored = self.state.objects.keys();
        let instances =
            stored.filter(|other| other.module == addr.module && other.block == addr.block);
        instances.filter_map(|instance| instance.key.clone()).collect()
    }

    /// Plans an imported object as if it had always been in the state.
    fn plan_imported(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        imported: &ImportedObject,
    ) -> Result<ManagedChange, Diagnostic> {
        let mut request = Request { prior: Some(imported.prior()), ..self.request(instance) };
        let change =
            self.change(instance, configured, resource, &mut request, Some(Status::Ready))?;
        let change = imported.simplify(change);
        Ok(ManagedChange { change, drift: None, request, importing: Some(imported.id.clone()) })
    }

    /// Decides whether an object is created, replaced, updated or left alone.
    fn change(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        request: &mut Request,
        status: Option<Status>,
    ) -> Result<Change, Diagnostic> {
        let addr = &instance.addr;
        let Some(prior) = request.prior.clone() else {
            self.protect_destination(addr, configured, request)?;
            let planned = request.plan(resource, configured, None, addr)?;
            self.note_held_back(addr, &planned);
            return Ok(Change::Create { planned });
        };
        let planned = request.plan(resource, configured, Some(&prior), addr)?;
        self.note_held_back(addr, &planned);
        self.note_involvement(addr, configured, &planned);
        let differs = |attr: &Attr| prior.attr(attr.name) != planned.after.attr(attr.name);
        let mut because = replacing(resource.schema(), differs);
        if let Some(reason) = &planned.replace {
            because.push(ReplaceReason::Type(reason.clone()));
        }
        let cannot_update_in_place = !because.is_empty();
        if status == Some(Status::Tainted) {
            because.push(ReplaceReason::Tainted);
        }
        if self.options.replace.contains(addr) {
            because.push(ReplaceReason::Requested);
        }
        if !because.is_empty() {
            if cannot_update_in_place || !resource.renews_in_place() {
                self.protect_destination(addr, configured, request)?;
                return self.replacement(instance, configured, resource, request, &prior, because);
            }
            // Only the user wants a new object, and this type can make one without a removal.
            request.renew = true;
            let planned = request.plan(resource, configured, Some(&prior), addr)?;
            return Ok(Change::Update { before: prior, planned });
        }
        // Even without steps, it takes an update to record an unfinished object as ready.
        let is_unfinished = status.is_some_and(|status| status != Status::Ready);
        if planned.steps.is_empty() && planned.after == prior && !is_unfinished {
            // An unchanged object may still have warnings, such as a CA that expires soon.
            self.plan.warnings.extend(planned.warnings);
            return Ok(Change::NoOp { object: prior });
        }
        Ok(Change::Update { before: prior, planned })
    }

    /// Plans both phases of a replacement, unless `prevent_destroy` or the type forbids it.
    fn replacement(
        &self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        request: &Request,
        prior: &Value,
        because: Vec<ReplaceReason>,
    ) -> Result<Change, Diagnostic> {
        let addr = &instance.addr;
        self.may_destroy(addr)?;
        let losses = resource.check_replace(prior).map_err(|refusal| {
            explain_refused_replacement(configured.refused(refusal, addr), addr, &because)
        })?;
        let mut planned = request.plan(resource, configured, None, addr)?;
        let locate = |loss: Diagnostic| loss.about(addr.to_string()).at(configured.places.header);
        planned.warnings.extend(losses.into_iter().map(locate));
        let cluster = self.clusters.get(addr).map(Arc::as_ref);
        // Only a running cluster has a member list that the old member can be removed from.
        let cluster_to_leave = cluster.filter(|cluster| cluster.running().is_some());
        let order = if cluster_to_leave.is_some() {
            // A member must leave its cluster before another can join under the same name. A
            // temporary member cannot go first, because a member's files have fixed paths.
            ReplaceOrder::DestroyThenCreate
        } else if self.create_before_destroy.contains(&addr.config()) {
            ReplaceOrder::CreateThenDestroy
        } else {
            ReplaceOrder::DestroyThenCreate
        };
        let turn = self.turns.get(&(addr.clone(), ChangePhase::Removal)).map(Arc::as_ref);
        let destroy_request = self.destroy_request(addr, prior, cluster_to_leave, turn);
        let destroy = self.removal(addr, resource, &destroy_request, &planned.steps)?;
        if self.stays_on_host(addr) {
            planned.notes.push("the old object was imported and stays on its host".to_owned());
        }
        Ok(Change::Replace { before: prior.clone(), destroy, planned, because, order })
    }
}

/// Returns the blocks with `create_before_destroy` and all their dependencies, because an object
/// that still exists must not lose an object that it uses.
pub(super) fn create_before_destroy(
    config: &Config,
    config_graph: &ConfigGraph,
    references: &[Arc<BTreeSet<ConfigAddr>>],
) -> BTreeSet<ConfigAddr> {
    let mut queue: Vec<ConfigAddr> = Vec::new();
    for (path, module) in &config.modules {
        for block in module.blocks.values().filter(|block| block.lifecycle.create_before_destroy) {
            queue.push(ConfigAddr { module: path.clone(), block: block.addr.clone() });
        }
    }
    let mut blocks = BTreeSet::new();
    while let Some(addr) = queue.pop() {
        let node = config_graph.find(&Node::Block(addr.module.clone(), addr.block.clone()));
        let is_new = blocks.insert(addr);
        if is_new && let Some(node) = node {
            queue.extend(references[node].iter().cloned());
        }
    }
    blocks
}

/// Compares an object's entry in the state with its host. `seen` is `None` if it was not queried.
fn classify(
    schema: &Schema,
    status: Option<Status>,
    stored: Option<Value>,
    seen: Option<&Seen>,
) -> Existing {
    let was_created = !matches!(status, None | Some(Status::Creating));
    // What an interrupted creation has left is not a prior object, so the creation is repeated.
    if !was_created {
        return match seen {
            Some(Seen::Present(seen)) => {
                Existing { found: Some(seen.clone()), ..Existing::default() }
            }
            Some(Seen::Absent) | None => Existing::default(),
        };
    }
    let Some(stored) = stored else { return Existing::default() };
    match seen {
        // An interrupted run has deleted it, so its absence is no drift.
        Some(Seen::Absent) if status == Some(Status::Deleting) => Existing::default(),
        Some(Seen::Absent) => {
            Existing { drift: Some(Drift::Gone { stored }), ..Existing::default() }
        }
        Some(Seen::Present(seen)) => {
            let has_drifted = !schema.is_same(&stored, seen);
            let drift = has_drifted.then(|| Drift::Changed { stored, seen: seen.clone() });
            Existing { prior: Some(seen.clone()), found: None, drift }
        }
        None => Existing { prior: Some(stored), ..Existing::default() },
    }
}

/// Returns true if both objects have a value for an attribute, and the values differ. An
/// interrupted creation has recorded its unknown values as null, so null proves no difference.
fn is_known_to_differ(attr: &Attr, partial: &Value, configured: &Value) -> bool {
    let is_known = |value: &Value| !value.is_null() && value.is_wholly_known();
    let Some(old) = partial.attr(attr.name) else { return false };
    let Some(new) = configured.attr(attr.name) else { return false };
    is_known(old) && is_known(new) && old != new
}

/// Returns a reason for each changed attribute that forces replacement.
fn replacing(schema: &Schema, differs: impl Fn(&Attr) -> bool) -> Vec<ReplaceReason> {
    let attrs = schema.attrs.iter().filter(|attr| attr.replaces && differs(attr));
    attrs.map(|attr| ReplaceReason::Attribute(attr.name.to_owned())).collect()
}

/// Adds to a refusal why the replacement was planned and how to avoid the replacement.
fn explain_refused_replacement(
    diagnostic: Diagnostic,
    addr: &InstanceAddr,
    because: &[ReplaceReason],
) -> Diagnostic {
    let reasons: Vec<String> = because.iter().map(ToString::to_string).collect();
    let cause = format!("{addr} would be replaced because: {}.", reasons.join(", "));
    let remediation = |reason: &ReplaceReason| match reason {
        ReplaceReason::Requested => Some(help!("Remove -replace={}.", shell_quoted(addr))),
        ReplaceReason::Tainted | ReplaceReason::Attribute(_) | ReplaceReason::Type(_) => None,
    };
    let hints: Vec<Help> =
        because.iter().filter_map(remediation).chain(diagnostic.help.clone()).collect();
    let detail = format!("{} {cause}", diagnostic.detail);
    Diagnostic { detail, ..diagnostic }.help(Help::join(hints, "\n"))
}

impl ImportedObject {
    /// Turns a change without steps into a no-op if the object already has all planned values.
    /// Values that cannot be observed are assumed to match.
    pub(super) fn simplify(&self, change: Change) -> Change {
        let Change::Update { before, planned } = change else { return change };
        let is_complete = planned.steps.is_empty() && planned.after.is_wholly_known();
        if is_complete && self.matches(&planned.after) {
            return Change::NoOp { object: planned.after };
        }
        Change::Update { before, planned }
    }
}
