//! There is one cluster: a cluster whose ID is in the state never bootstraps again. Its clients
//! would find an empty database at a lower revision.

use quorate_engine::diag::Diagnostic;

use super::effect::Effect;
use super::model::Model;
use super::refusals;

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let bootstraps =
        model.observed.is_new() && model.members().any(|of| of.job(Effect::Start).is_some());
    model.recorded_id().filter(|_| bootstraps).map(refusals::second_bootstrap)
}
