//! Connects a member that joins or restarts with those that are listed but no longer configured.
//! The firewall of each admits only the members that were configured when it was written.

use std::time::Duration;

use quorate_engine::provider::{PlanRequest, Planned};
use quorate_engine::quorum::{MemberChangeKind, ObservedMember};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Query, Requirement, Step};

use super::membership::peers;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::wait;
use crate::host::steps;

/// A stopped firewall has no table, and admits everyone.
const ADMIT: &str =
    r#"! nft list set "$0" "$1" >/dev/null 2>&1 || nft add element "$0" "$1" "{ $2 }""#;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the steps that must precede a planned join or restart.
pub(super) fn admit_listed(request: &PlanRequest<'_>, planned: &Planned) -> Vec<Step> {
    let mut steps = Vec::new();
    if planned.member_changes.is_empty() {
        return steps;
    }
    for departing in peers(request).filter_map(departing) {
        steps.extend(admit(request.proposed, departing));
        steps.extend(admit(departing, request.proposed));
    }
    let joins = planned.member_changes.iter().any(|change| change.kind == MemberChangeKind::Join);
    if joins {
        steps.extend(until_connected(request));
    }
    steps
}

/// Returns the steps that open the firewall of `receiver`, if it has one, to the member `sender`.
pub(super) fn admit(receiver: &Value, sender: &Value) -> Vec<Step> {
    let Some(firewall) = Lifecycle::of(receiver).firewall() else { return Vec::new() };
    let Ok(host) = attrs::host(receiver) else { return Vec::new() };
    let Ok((address, network)) = member::network(sender) else { return Vec::new() };
    let mut admissions = Vec::new();
    for source in [address].into_iter().chain(network.peer_address) {
        let set = if source.is_ipv6() { "listed_ip6" } else { "listed_ip" };
        let what = format!("admit {source} in the nftables table {}", firewall.table);
        let words = [ADMIT, &firewall.table, set, &source.to_string()];
        admissions.push(steps::script(&host, what, &words, TIMEOUT));
    }
    admissions
}

/// Tests the peer ports, which the plan cannot do while this firewall has its previous rules.
fn until_connected(request: &PlanRequest<'_>) -> Option<Step> {
    let joining = request.proposed;
    Lifecycle::of(joining).firewall()?;
    let staying = peers(request).filter(|peer| peer.view().is_some() && departing(peer).is_none());
    let mut asks = Vec::new();
    for peer in staying.filter_map(|peer| peer.configured.as_ref()) {
        asks.extend(ask_if_reachable(joining, peer));
        asks.extend(ask_if_reachable(peer, joining));
    }
    Some(wait::until_ports_are_open(&attrs::host(joining).ok()?, asks))
}

/// Asks the host of `sender` whether it reaches the peer port of `receiver`.
fn ask_if_reachable(sender: &Value, receiver: &Value) -> Option<Ask> {
    let port = Requirement::Reachable(member::peer_socket(receiver)?);
    Some(steps::ask(&attrs::host(sender).ok()?, Query::Unmet(port)))
}

/// Returns a listed, reachable member whose addresses are no longer configured.
pub(super) fn departing(peer: &ObservedMember) -> Option<&Value> {
    if peer.listed.is_none() || peer.probe.is_none() {
        return None;
    }
    let existing = peer.existing.as_ref()?;
    let addresses = [Names::<Inputs>::address, Names::<Inputs>::peer_address];
    match &peer.configured {
        Some(configured) if attrs::same(existing, configured, &addresses) => None,
        _ => Some(existing),
    }
}

/// Returns true if a member's address changes behind firewalls. They drop its current address when
/// they are updated, and admit it again only for the member's restart.
pub(super) fn may_be_shut_out(member: &ObservedMember) -> bool {
    let has_firewall = |attrs: &Value| Lifecycle::of(attrs).firewall().is_some();
    departing(member).is_some() && member.configured.as_ref().is_some_and(has_firewall)
}
