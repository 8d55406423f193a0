//! Quorum is kept: the healthy members of a running cluster stop one at a time.
//!
//! `Rollout::of` has checked each stop against the quorum that the previous changes leave. That
//! proof holds only if the schedule orders all stops, so a violation is a bug in Quorate.

use quorate_engine::diag::Diagnostic;

use super::effect::Effect;
use super::model::Model;
use super::refusals;

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    // Members on simulated hosts have no cluster ID, and no process to stop.
    model.observed.running().filter(|cluster| !cluster.id.is_empty() && model.remains())?;
    let stops = model.members().filter_map(|member| {
        let listed = model.observed.members.get(member.object.addr)?.listed.as_ref()?;
        Some((&member.name, member.job(Effect::Stop).filter(|_| listed.has_leader)?))
    });
    let stops: Vec<_> = stops.collect();
    stops.iter().enumerate().find_map(|(index, (name, job))| {
        let is_ordered =
            |other| model.precedes(Some(other), *job) || model.precedes(Some(*job), other);
        let (other, _) = stops[..index].iter().find(|(_, other)| !is_ordered(*other))?;
        Some(refusals::concurrent_stops(other, name))
    })
}
