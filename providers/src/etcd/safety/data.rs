//! The last copy of the data stays: whenever a member drops its data, another member has a copy.

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::ProbeResult;

use super::effect::Effect;
use super::model::{Affected, Model};
use super::refusals;

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let cluster = &model.observed;
    let has_served = cluster.running().is_some() || model.recorded_id().is_some();
    if !has_served || !model.remains() {
        return None;
    }
    // A member on an unreachable host is not known to have a copy.
    let copies = cluster.members.iter().filter(|(_, member)| {
        !matches!(member.probe, None | Some(ProbeResult::NoData | ProbeResult::WaitingForPeers))
    });
    let member = |addr| model.members().find(|member| member.object.addr == addr);
    // `None` if any copy is never dropped.
    let dropped =
        copies.map(|(addr, _)| Some((member(addr)?, member(addr)?.job(Effect::DropData)?)));
    let dropped: Vec<(&Affected<'_>, _)> = dropped.collect::<Option<_>>()?;
    let is_copied = |job| model.members().any(|of| model.precedes(of.job(Effect::Promote), job));
    let (last, _) = dropped.last().filter(|_| !dropped.iter().any(|(_, job)| is_copied(*job)))?;
    Some(refusals::last_copy(&last.name))
}
