//! Plans the change of one configured object, including the reasons for a replacement.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Planner, Request, unreadable};
use crate::addr::{ConfigAddr, InstanceAddr, shell_quoted};
use crate::config::Config;
use crate::config_graph::{ConfigGraph, Node};
use crate::diag::Diagnostic;
use crate::evaluation::{Configured, InstanceAt, visible};
use crate::plan::import::ImportedObject;
use crate::plan::{Change, Drift, ReplaceOrder, ReplaceReason};
use crate::quorum::{ChangePhase, host_address};
use crate::resource::{Planned, Resource, Seen};
use crate::schema::{Attr, Schema};
use crate::state::Status;
use crate::value::{Text, Value};

impl Planner<'_> {
    /// Returns the stored value of an object that this plan does not cover.
    pub(super) fn as_stored(
        &self,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Value {
        let stored = self.state.objects.get(addr);
        let value = stored.and_then(|stored| {
            // An interrupted creation has recorded its unknown values as null.
            if stored.status == Status::Creating {
                return Some(configured.typed.clone());
            }
            stored.record.value_like(resource.schema().ty(), Some(&configured.typed)).ok()
        });
        visible(&value.unwrap_or_else(|| Value::unknown(resource.schema().ty().clone())), addr)
    }

    pub(super) fn plan_managed(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Result<(Change, Option<Drift>, Request, Option<Text>), Diagnostic> {
        let schema = resource.schema();
        let stored = self.stored.get(&at.addr).copied();
        if let (None, Some(id)) = (stored, self.options.import_id(at)) {
            let seen = self.observed.objects.get(&at.addr);
            let imported = ImportedObject::find(id, &at.addr, configured, resource, seen)?;
            return self.plan_imported(at, configured, resource, &imported);
        }
        if resource.membership().is_some() && self.options.is_in_restore(&at.addr) {
            // The restore removes the member's files before this change runs.
            let request = Request { in_flight: true, ..self.request(at) };
            let planned = request.plan(resource, configured, None, &at.addr)?;
            return Ok((Change::Create { planned }, None, request, None));
        }
        let seen = self.observed.objects.get(&at.addr);
        let stored_value = stored
            .map(|stored| stored.revealed_by(schema, Some(&configured.typed), seen))
            .transpose()
            .map_err(|error| unreadable(&at.addr, &error))?;
        let status = stored.map(|stored| stored.status);
        let (prior, found, drift) = classify(schema, status, stored_value, seen);
        if let Some(partial) = found.as_ref().filter(|_| status == Some(Status::Creating)) {
            let known = |value: &&Value| !value.is_null() && value.is_wholly_known();
            let because = replacing(schema, |attr| {
                let partial = partial.attr(attr.name).filter(known);
                let desired = configured.typed.attr(attr.name).filter(known);
                partial.zip(desired).is_some_and(|(partial, desired)| partial != desired)
            });
            if !because.is_empty() {
                return self.replace_partial(at, configured, resource, partial, because);
            }
        }
        // Overwrite what a lost host has left as if resuming a change. Members are exempt: their
        // probe results decide whether their data is stale.
        let moves = prior.iter().any(|old| host_address(old) != host_address(&configured.typed));
        let inherits = (found.is_some() || moves)
            && self.inherits(&at.addr, &configured.typed)?
            && !self.clusters.contains_key(&at.addr);
        let mut request = Request {
            prior,
            found,
            lost: match &drift {
                Some(Drift::Gone { stored }) => Some(stored.clone()),
                _ => None,
            },
            in_flight: status.is_some_and(Status::is_in_flight)
                || inherits
                || self.waits_for_member_recovery(at, resource),
            ..self.request(at)
        };
        let change = match (self.change(at, configured, resource, &mut request, status)?, &drift) {
            // The object already matches the plan, so only the state needs updating.
            (Change::NoOp { object }, Some(Drift::Changed { stored, .. })) => {
                let planned = Planned::new(object, Vec::new());
                Change::Update { before: stored.clone(), planned }
            }
            (change, _) => change,
        };
        Ok((change, drift, request, None))
    }

    /// Replaces a partially created object that is not at the configured location. Nothing depends
    /// on it yet.
    fn replace_partial(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        partial: &Value,
        because: Vec<ReplaceReason>,
    ) -> Result<(Change, Option<Drift>, Request, Option<Text>), Diagnostic> {
        let request = self.request(at);
        let refused = |refusal| configured.refused(refusal, &at.addr);
        resource.check_replace(partial).map_err(refused)?;
        let planned = request.plan(resource, configured, None, &at.addr)?;
        let destroy_request = self.destroy_request(&at.addr, partial, None, None);
        let destroy = self.removal(&at.addr, resource, &destroy_request, &planned.steps)?;
        let (before, order) = (partial.clone(), ReplaceOrder::DestroyThenCreate);
        let change = Change::Replace { before, destroy, planned, because, order };
        Ok((change, None, request, None))
    }

    /// Returns the request for an object that does not exist yet.
    fn request(&self, at: &InstanceAt<'_>) -> Request {
        Request {
            now: self.inputs.now,
            ignore: at.block.lifecycle.ignore_changes.clone(),
            cluster: self.clusters.get(&at.addr).cloned(),
            turn: self.turns.get(&(at.addr.clone(), ChangePhase::CreateOrUpdate)).cloned(),
            ..Request::default()
        }
    }

    /// Plans an imported object as if it had always been in the state.
    fn plan_imported(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        imported: &ImportedObject,
    ) -> Result<(Change, Option<Drift>, Request, Option<Text>), Diagnostic> {
        let mut request = Request { prior: Some(imported.prior()), ..self.request(at) };
        let change = self.change(at, configured, resource, &mut request, Some(Status::Ready))?;
        Ok((imported.simplify(change), None, request, Some(imported.id.clone())))
    }

    fn change(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        request: &mut Request,
        status: Option<Status>,
    ) -> Result<Change, Diagnostic> {
        let Some(prior) = &request.prior.clone() else {
            let planned = request.plan(resource, configured, None, &at.addr)?;
            return Ok(Change::Create { planned });
        };
        let planned = request.plan(resource, configured, Some(prior), &at.addr)?;
        let differs = |attr: &Attr| prior.attr(attr.name) != planned.after.attr(attr.name);
        let mut because = replacing(resource.schema(), differs);
        because.extend(planned.replace.clone().map(ReplaceReason::Type));
        because.extend((status == Some(Status::Tainted)).then_some(ReplaceReason::Tainted));
        because.extend(self.options.replace.contains(&at.addr).then_some(ReplaceReason::Requested));
        let forces_replacement = |why: &ReplaceReason| {
            matches!(why, ReplaceReason::Attribute(_) | ReplaceReason::Type(_))
        };
        if !because.is_empty()
            && resource.renews_in_place()
            && !because.iter().any(forces_replacement)
        {
            request.renew = true;
            let planned = request.plan(resource, configured, Some(prior), &at.addr)?;
            return Ok(Change::Update { before: prior.clone(), planned });
        }
        if !because.is_empty() {
            return self.replacement(at, configured, resource, request, prior, because);
        }
        let unsettled = status.is_some_and(|status| status != Status::Ready);
        if planned.steps.is_empty() && planned.after == *prior && !unsettled {
            // An unchanged object may still have warnings, such as a CA that expires soon.
            self.plan.warnings.extend(planned.warnings);
            return Ok(Change::NoOp { object: prior.clone() });
        }
        Ok(Change::Update { before: prior.clone(), planned })
    }

    fn replacement(
        &self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
        request: &Request,
        prior: &Value,
        because: Vec<ReplaceReason>,
    ) -> Result<Change, Diagnostic> {
        self.may_destroy(&at.addr)?;
        let lost = resource.check_replace(prior).map_err(|refusal| {
            let diagnostic = configured.refused(refusal, &at.addr);
            explain_refused_replacement(diagnostic, &at.addr, &because)
        })?;
        let mut planned = request.plan(resource, configured, None, &at.addr)?;
        let place = |loss: Diagnostic| loss.about(at.addr.to_string()).at(configured.places.header);
        planned.warnings.extend(lost.into_iter().map(place));
        let leaves = self.clusters.get(&at.addr).filter(|cluster| cluster.running().is_some());
        // A member must leave its cluster before another can join under the same name.
        let order = match self.create_before_destroy.contains(&at.addr.config()) && leaves.is_none()
        {
            true => ReplaceOrder::CreateThenDestroy,
            false => ReplaceOrder::DestroyThenCreate,
        };
        let turn = self.turns.get(&(at.addr.clone(), ChangePhase::Removal)).map(|turn| &**turn);
        let destroy_request = self.destroy_request(&at.addr, prior, leaves.map(|s| &**s), turn);
        let destroy = self.removal(&at.addr, resource, &destroy_request, &planned.steps)?;
        if self.stays_on_host(&at.addr) {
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
    let mut all = BTreeSet::new();
    let mut queue: Vec<ConfigAddr> = Vec::new();
    for (path, module) in &config.modules {
        let blocks = module.blocks.values().filter(|block| block.lifecycle.create_before_destroy);
        let addrs = blocks.map(|block| block.addr.clone());
        queue.extend(addrs.map(|block| ConfigAddr { module: path.clone(), block }));
    }
    while let Some(addr) = queue.pop() {
        let node = config_graph.find(&Node::Block(addr.module.clone(), addr.block.clone()));
        if all.insert(addr) {
            queue.extend(node.into_iter().flat_map(|node| references[node].iter().cloned()));
        }
    }
    all
}

/// Returns the current object, any unmanaged object at its location, and the drift.
fn classify(
    schema: &Schema,
    status: Option<Status>,
    stored: Option<Value>,
    seen: Option<&Seen>,
) -> (Option<Value>, Option<Value>, Option<Drift>) {
    match (status, stored, seen) {
        (None | Some(Status::Creating), _, Some(Seen::Present(seen))) => {
            (None, Some(seen.clone()), None)
        }
        (None | Some(Status::Creating), ..) | (Some(_), None, _) => (None, None, None),
        (Some(Status::Deleting), Some(_), Some(Seen::Absent)) => (None, None, None),
        (Some(_), Some(stored), Some(Seen::Absent)) => (None, None, Some(Drift::Gone { stored })),
        (Some(_), Some(stored), Some(Seen::Present(seen))) => {
            let drift = (!schema.is_same(&stored, seen))
                .then(|| Drift::Changed { stored, seen: seen.clone() });
            (Some(seen.clone()), None, drift)
        }
        (Some(_), Some(stored), None) => (Some(stored), None, None),
    }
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
        ReplaceReason::Requested => Some(format!("Remove -replace={}.", shell_quoted(addr))),
        ReplaceReason::Tainted | ReplaceReason::Attribute(_) | ReplaceReason::Type(_) => None,
    };
    let hints: Vec<String> =
        because.iter().filter_map(remediation).chain(diagnostic.help.clone()).collect();
    let detail = format!("{} {cause}", diagnostic.detail);
    Diagnostic { detail, ..diagnostic }.help(hints.join("\n"))
}
