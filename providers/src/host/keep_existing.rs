//! Implements `keep_existing_config`, which leaves imported objects unchanged on their host.
//!
//! The state holds the contents of an adopted member's files, so the configuration needs no copies,
//! and the modules need no inputs for the layout of every other tool. All files of a member are
//! converted together, and not one kind of file at a time, because operators want to see one member
//! running before the next one changes.

use quorate_engine::provider::{PlanRequest, Planned};
use quorate_engine::value::Value;

use super::files;
use crate::attrs;
use crate::attrs::typed::{Names, attributes};

attributes! {
    /// The `keep_existing_config` attribute.
    pub struct KeepExistingConfig {
        /// If true, the object stays as it was when it was imported. The other attributes take
        /// effect once this one is removed.
        optional keep_existing_config: Option<bool> = None,
    }
}

/// True if `keep_existing_config` is set and the object exists and has not moved.
fn keeps_existing(request: &PlanRequest<'_>) -> bool {
    let is_moved = |prior| files::is_moved(prior, request.proposed);
    KeepExistingConfig::of(request.config).keep_existing_config() == Some(true)
        && request.prior.is_some_and(|prior| !is_moved(prior))
}

/// Returns a plan without steps if `keep_existing_config` applies. Only the `following` attributes
/// track the configuration.
pub(crate) fn keep(request: &PlanRequest<'_>, following: &[&'static str]) -> Option<Planned> {
    if !keeps_existing(request) {
        return None;
    }
    Some(unchanged(request, request.prior?, following))
}

/// Returns a plan without steps that updates only `host`, the flag itself and `following`.
pub(crate) fn unchanged(
    request: &PlanRequest<'_>,
    prior: &Value,
    following: &[&'static str],
) -> Planned {
    let always_following = ["host", Names::<KeepExistingConfig>::keep_existing_config];
    let following = always_following.iter().chain(following);
    let following =
        following.filter_map(|name| Some((*name, request.proposed.attr(name)?.clone())));
    Planned::new(attrs::with(prior, following), Vec::new())
}
