//! The planning request passed to a resource type.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::addr::{InstanceAddr, Key};
use crate::config::IgnoreChanges;
use crate::diag::Diagnostic;
use crate::evaluation::Configured;
use crate::provider::schema::{Role, Schema};
use crate::provider::sensitive::{Secrets, hide_contents, propagate};
use crate::provider::{PlanRequest, Planned, RemovedCa, Resource};
use crate::quorum::{ObservedCluster, Turn};
use crate::value::Value;
use crate::world::Host;

/// The planning request passed to a resource type. Apply repeats it once all values are known.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// See [`PlanRequest::prior`].
    pub prior: Option<Value>,
    /// See [`PlanRequest::found`].
    pub found: Option<Value>,
    /// See [`PlanRequest::lost`].
    pub lost: Option<Value>,
    /// See [`PlanRequest::removed_cas`].
    pub removed_cas: Vec<RemovedCa>,
    /// See [`PlanRequest::recorded_keys`].
    pub recorded_keys: Vec<Key>,
    /// See [`PlanRequest::revoked`].
    pub revoked: Option<Arc<BTreeSet<String>>>,
    /// True if the type must overwrite what it finds, and repeat its steps and waits. See
    /// [`PlanRequest::in_flight`] for the causes.
    pub in_flight: bool,
    /// See [`PlanRequest::renew`].
    pub renew: bool,
    /// See [`PlanRequest::is_part_of_restore`].
    pub is_part_of_restore: bool,
    /// The time of the plan.
    pub now: i64,
    /// The `ignore_changes` setting.
    pub ignore: IgnoreChanges,
    /// See [`PlanRequest::cluster`].
    pub cluster: Option<Arc<ObservedCluster>>,
    /// See [`PlanRequest::turn`].
    pub turn: Option<Arc<Turn>>,
    /// See [`PlanRequest::missing`].
    pub missing: Vec<Host>,
}

impl Request {
    /// Asks the resource type to plan, marks sensitive values, and refuses steps that would show
    /// one. `prior` is `None` to plan a new object, which then replaces [`Request::prior`] if there
    /// is one.
    pub fn plan(
        &self,
        resource: &dyn Resource,
        configured: &Configured,
        prior: Option<&Value>,
        addr: &InstanceAddr,
    ) -> Result<Planned, Diagnostic> {
        let proposed = proposed(resource.schema(), configured, prior, &self.ignore);
        let request = PlanRequest {
            prior,
            found: self.found.as_ref(),
            lost: self.lost.as_ref(),
            replaced: if prior.is_none() { self.prior.as_ref() } else { None },
            removed_cas: &self.removed_cas,
            recorded_keys: &self.recorded_keys,
            revoked: self.revoked.as_deref(),
            config: &configured.raw,
            proposed: &proposed,
            in_flight: self.in_flight,
            renew: self.renew,
            is_part_of_restore: self.is_part_of_restore,
            now: self.now,
            cluster: self.cluster.as_deref(),
            member: self.cluster.as_ref().and_then(|cluster| cluster.members.get(addr)),
            turn: self.turn.as_deref(),
            missing: &self.missing,
        };
        let mut planned =
            resource.plan(&request).map_err(|refusal| configured.refused(refusal, addr))?;
        planned.after = resource.schema().without_write_only(planned.after);
        planned.after = propagate(resource.schema(), &configured.typed, planned.after);
        if configured.typed.has_sensitive() || prior.is_some_and(Value::has_sensitive) {
            hide_contents(&mut planned);
        }
        if Secrets::of(&configured.typed).are_exposed_by(&planned) {
            let detail = "A sensitive value is a path or URL that the steps of this object use, so \
                          it would be shown in the plan.";
            let diagnostic = Diagnostic::error("Sensitive value would be shown", detail);
            let help = "If the value is not a secret, wrap it in nonsensitive().";
            return Err(configured.refused(diagnostic.help(help).into(), addr));
        }
        for warning in &mut planned.warnings {
            *warning = configured.refused(warning.clone().into(), addr);
        }
        Ok(planned)
    }
}

/// Merges the configuration with the object's prior values. The type compares the result with
/// `prior`, so an attribute that keeps its prior value here causes no change.
fn proposed(
    schema: &Schema,
    configured: &Configured,
    prior: Option<&Value>,
    ignore: &IgnoreChanges,
) -> Value {
    let attrs = schema.attrs.iter().map(|attr| {
        let written = configured.typed.attr(attr.name).cloned().unwrap_or(Value::NULL);
        let is_computed = match attr.role {
            Role::Computed => true,
            Role::OptionalComputed => configured.raw.attr(attr.name).is_none_or(Value::is_null),
            Role::Required | Role::Optional(_) => false,
        };
        let previous =
            prior.and_then(|prior| prior.attr(attr.name)).filter(|value| !value.is_null());
        let is_ignored_by_name =
            matches!(ignore, IgnoreChanges::Names(names) if names.contains(&attr.key));
        let value = match previous {
            Some(previous) if is_computed => previous.clone(),
            // Another spelling of the same value is no change.
            Some(previous) if (attr.same)(&written, previous) => previous.clone(),
            Some(previous) if is_ignored_by_name || *ignore == IgnoreChanges::All => {
                previous.clone()
            }
            // An ignored attribute that was null stays null.
            None if prior.is_some() && !is_computed && is_ignored_by_name => {
                Value::Null(written.type_of())
            }
            _ => written,
        };
        (attr.key.clone(), value)
    });
    Value::object(attrs)
}
