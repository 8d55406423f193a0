//! Collects the findings of a provider's checks about the running clusters.

use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::provider::Seen;
use crate::provider::host_checks::Inspection;
use crate::state::State;
use crate::world::{Host, Look};

/// Checks the objects that a plan has refreshed, or could not because their hosts are unreachable.
/// Another member is contacted only if the quorum of its cluster is in doubt.
pub(crate) async fn inspect(
    Inputs { registry, now, .. }: &Inputs,
    state: &State,
    observed: &Observed,
    look: &dyn Look,
) -> Inspection {
    let Some(checks) = &registry.checks else { return Inspection::default() };
    let mut objects = Vec::new();
    let mut skipped = Vec::new();
    for object in state.cluster_objects(registry) {
        let Some(host) = Host::of_object(&object.attrs) else {
            objects.push(object);
            continue;
        };
        if observed.objects.contains_key(&object.addr) || observed.failed.contains_key(&host) {
            objects.push(object);
        } else if !observed.excluded.contains(&host) {
            skipped.push(object);
        }
    }
    let mut former_members = state.former_members(registry);
    former_members.retain(|member| {
        observed.returned.values().any(|host| host.members.contains_key(&member.addr))
    });
    let stored = |kinds: &[&str]| state.objects_of(kinds, registry);
    let is_reached = |host: &Host| has_refreshed_object(observed, host);
    let (mut findings, nodes) = tokio::join!(
        checks.run(look, &objects, &skipped, &former_members, &observed.failed, *now),
        checks.control_planes(look, &stored, &is_reached, *now)
    );
    findings.extend(nodes.findings);
    Inspection { findings, control_planes: nodes.control_planes }
}

/// Returns true if a plan has found one of its objects on `host`, which has not failed since.
fn has_refreshed_object(observed: &Observed, host: &Host) -> bool {
    if observed.failed.contains_key(host) {
        return false;
    }
    observed.objects.values().any(|seen| {
        let Seen::Present(object) = seen else { return false };
        let name = object.attr("host").and_then(|host| host.attr("name")?.as_str());
        name == Some(&*host.name) && Host::of_object(object).as_ref() == Some(host)
    })
}
