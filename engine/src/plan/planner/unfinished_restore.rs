//! Refuses to change a cluster while its restore is unfinished.

use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::provider::Registry;
use crate::scope::{Desired, Goal, PlanOptions, Targeting};
use crate::state::State;

/// Refuses to change a cluster with an unfinished restore, because some members may still have the
/// old data. Destroying the whole cluster is allowed.
pub(super) fn refusal(
    state: &State,
    registry: &Registry,
    desired: &Desired,
    options: &PlanOptions,
    targeting: &Targeting,
) -> Option<Diagnostic> {
    // `-renew-only` starts and stops no member, so it stays allowed.
    let changes_members = matches!(options.goal, Goal::Converge | Goal::Destroy);
    if !changes_members {
        return None;
    }
    for record in &state.clusters {
        let Some(error) = record.unfinished_error() else { continue };
        let mut members = state.members_of(record, registry);
        for (addr, attrs) in &desired.objects {
            if state.is_member_of(record, addr, attrs, registry) {
                members.push(addr);
            }
        }
        let continues_restore = members.iter().any(|addr| options.is_in_restore(addr));
        let destroys_whole_cluster =
            options.goal == Goal::Destroy && members.iter().all(|addr| options.selects(addr));
        if continues_restore || destroys_whole_cluster {
            continue;
        }
        // The objects beside a member, such as its certificates, count as part of the cluster. A
        // plan that covers none of them may go ahead, so that other clusters are not blocked.
        let declared = desired.objects.keys().filter(|addr| targeting.covers(addr));
        let orphans = state.objects.keys().filter(|addr| !desired.objects.contains_key(addr));
        let mut covered = declared.chain(orphans.filter(|addr| targeting.covers_stored(addr)));
        if covered.any(|addr| members.iter().any(|member| is_beside(addr, member))) {
            return Some(error);
        }
    }
    None
}

/// Returns true for an object in the module of a member. The root module can hold unrelated
/// objects, so there only the member's own block counts.
fn is_beside(addr: &InstanceAddr, member: &InstanceAddr) -> bool {
    if addr.module != member.module {
        return false;
    }
    let is_root = addr.module.0.is_empty();
    !is_root || addr.block == member.block
}
