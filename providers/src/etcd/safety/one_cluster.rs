//! There is one cluster: a cluster whose ID is in the state never bootstraps again. Its clients
//! would find an empty database at a lower revision.

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::ClusterCondition;

use super::effect::Effect;
use super::model::Model;
use super::refusals;

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    // While the cluster is down, a new member cannot have been added to it.
    let is_down = matches!(model.observed.condition, ClusterCondition::Down(_));
    let mut started = model.members().filter(|of| of.job(Effect::Start).is_some());
    let adds_member = is_down && started.any(|of| of.object.before.is_none());
    // If no member has data, any step may start one, whatever the state says about it.
    let starts_empty =
        model.observed.is_new() && model.members().any(|of| of.object.apply.is_some());
    let bootstraps = adds_member || starts_empty;
    model.recorded_id().filter(|_| bootstraps).map(refusals::second_bootstrap)
}
