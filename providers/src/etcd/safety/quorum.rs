//! Quorum is kept: the members of a running cluster that are up stop one at a time.
//!
//! `Rollout::of` has checked each stop against the quorum that the previous changes leave. That
//! proof holds only if the schedule orders all stops, so a violation is a bug in Quorate. The
//! arithmetic stays in `Cluster::after`, because it also orders the rollout and gates the apply.

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;

use super::effect::Effect;
use super::model::{Affected, Model};
use super::refusals;

/// Refuses a schedule in which two members that are up could stop at the same time. The planner has
/// checked quorum for one stop at a time, so a violation is a bug in Quorate.
pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    model.observed.running()?;
    // A cluster that is destroyed needs no quorum.
    if !model.remains() {
        return None;
    }
    let mut earlier_stops: Vec<(&str, Job)> = Vec::new();
    // Stopping a member that is not up costs no vote.
    for member in model.members().filter(|member| is_up(model, member)) {
        let Some(stop) = member.job(Effect::Stop) else { continue };
        for &(other_name, other_stop) in &earlier_stops {
            let is_ordered =
                model.precedes(Some(other_stop), stop) || model.precedes(Some(stop), other_stop);
            if !is_ordered {
                return Some(refusals::concurrent_stops(other_name, &member.name));
            }
        }
        earlier_stops.push((&member.name, stop));
    }
    None
}

fn is_up(model: &Model<'_>, member: &Affected<'_>) -> bool {
    let Some(observed) = model.observed.members.get(member.object.addr) else { return false };
    observed.listed.as_ref().is_some_and(|listed| listed.has_leader)
}
