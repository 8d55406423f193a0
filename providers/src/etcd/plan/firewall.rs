//! Connects a member that joins or restarts with those that are listed but no longer configured.
//! The firewall of each admits only the members that were configured when it was written.

use std::time::Duration;

use quorate_engine::quorum::{MemberChangeKind, ObservedMember};
use quorate_engine::resource::{PlanRequest, Planned};
use quorate_engine::value::Value;
use quorate_engine::world::{Query, Requirement, Step};

use super::membership::peers;
use crate::attrs;
use crate::etcd::spec::member::{self, Lifecycle};
use crate::etcd::wait;
use crate::host::steps;

/// A stopped firewall has no table, and admits everyone.
const ADMIT: &str =
    r#"! nft list set "$0" "$1" >/dev/null 2>&1 || nft add element "$0" "$1" "{ $2 }""#;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the steps that must precede a planned join or restart.
pub(super) fn admit_listed(request: &PlanRequest<'_>, planned: &Planned) -> Vec<Step> {
    let joins = planned.member_changes.iter().any(|of| of.kind == MemberChangeKind::Join);
    let (own, starts) = (request.proposed, !planned.member_changes.is_empty());
    let pairs = peers(request).filter_map(departing).flat_map(|old| [(own, old), (old, own)]);
    let admitted = pairs.filter(|_| starts).filter_map(|(on, from)| admit(on, from)).flatten();
    admitted.chain(until_connected(request).filter(|_| joins)).collect()
}

/// Returns the steps that open the firewall of one member, if it has one, to another member.
pub(super) fn admit(on: &Value, from: &Value) -> Option<impl Iterator<Item = Step> + use<>> {
    let (host, (address, network)) = (attrs::host(on).ok()?, member::network(from).ok()?);
    let table = Lifecycle::of(on).firewall()?.table;
    Some([address].into_iter().chain(network.peer_address).map(move |source| {
        let set = if source.is_ipv6() { "listed_ip6" } else { "listed_ip" };
        steps::run(&host, &["sh", "-c", ADMIT, &table, set, &source.to_string()], TIMEOUT)
    }))
}

/// Tests the peer ports, which the plan cannot do while this firewall has its previous rules.
fn until_connected(request: &PlanRequest<'_>) -> Option<Step> {
    let own = Lifecycle::of(request.proposed).firewall().and(Some(request.proposed))?;
    let staying = peers(request).filter(|of| of.view().is_some() && departing(of).is_none());
    let pairs = staying.flat_map(|of| &of.configured).flat_map(|peer| [(own, peer), (peer, own)]);
    let asks = pairs.filter_map(|(from, to)| {
        let port = Requirement::Reachable(member::peer_socket(to)?);
        Some(steps::ask(&attrs::host(from).ok()?, Query::Unmet(port)))
    });
    Some(wait::until_ports_are_open(&attrs::host(own).ok()?, asks.collect()))
}

/// Returns a listed, reachable member whose addresses are no longer configured.
pub(super) fn departing(peer: &ObservedMember) -> Option<&Value> {
    let old = peer.existing.as_ref().filter(|_| peer.listed.is_some() && peer.probe.is_some())?;
    let stays =
        peer.configured.iter().any(|new| attrs::same(old, new, &["address", "peer_address"]));
    (!stays).then_some(old)
}
