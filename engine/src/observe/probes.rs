//! Probes members for their condition, their IDs and their member lists.

use std::collections::{BTreeMap, BTreeSet};

use super::{Lookup, ObserveContext, Subject, ask_all, probe_of};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::provider::sensitive::Secrets;
use crate::quorum::{ObservedMember, ProbeResult, group_into_clusters, with_peers};
use crate::scope::PlanOptions;
use crate::value::Value;
use crate::world::{Host, Reply};

/// The replies to the probes that have been sent already, by member.
pub(super) type ProbeReplies = BTreeMap<InstanceAddr, Vec<Reply>>;

/// Adds the results of probes to the observations. Sends those that have no `replies` yet.
pub(super) async fn record(
    inputs: &Inputs,
    probes: Vec<Lookup>,
    replies: ProbeReplies,
    context: ObserveContext<'_>,
    observed: &mut Observed,
) {
    let mut members = std::mem::take(&mut observed.members);
    let remarks = probe(inputs, probes, replies, context, observed, &mut members).await;
    observed.members = members;
    observed.remarks.extend(remarks);
}

/// Probes the [skipped members](Observed::skipped_members) of the clusters that `members` belong
/// to. Returns false if there are none.
pub(crate) async fn probe_skipped_peers(
    inputs: &Inputs,
    options: &PlanOptions,
    members: &BTreeSet<InstanceAddr>,
    context: ObserveContext<'_>,
    observed: &mut Observed,
) -> bool {
    if observed.skipped_members.is_empty() {
        return false;
    }
    let clusters = group_into_clusters(&observed.members, &inputs.registry);
    let mut probes = Vec::new();
    for addr in with_peers(members, &clusters) {
        let was_skipped = observed.skipped_members.remove(&addr);
        if was_skipped && let Some(member) = observed.members.get(&addr) {
            probes.extend(probe_of(inputs, options, observed, &addr, member));
        }
    }
    if probes.is_empty() {
        return false;
    }
    record(inputs, probes, ProbeReplies::new(), context, observed).await;
    true
}

/// Returns some of the `observed` members with new probe results.
pub(crate) async fn probe_again(
    inputs: &Inputs,
    options: &PlanOptions,
    mut members: BTreeMap<InstanceAddr, ObservedMember>,
    context: ObserveContext<'_>,
    observed: &Observed,
) -> BTreeMap<InstanceAddr, ObservedMember> {
    let mut probes = Vec::new();
    for (addr, member) in &mut members {
        member.probe = None;
        probes.extend(probe_of(inputs, options, observed, addr, member));
    }
    probe(inputs, probes, ProbeReplies::new(), context, observed, &mut members).await;
    members
}

/// Sets the probe results of members, and tries harder to reach those that seem to be down.
/// Returns the warnings about each member.
async fn probe(
    inputs: &Inputs,
    mut probes: Vec<Lookup>,
    replies: ProbeReplies,
    context: ObserveContext<'_>,
    observed: &Observed,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
) -> Vec<(InstanceAddr, Diagnostic)> {
    let mut remarks = run_probes(inputs, probes.clone(), replies, context, members).await;
    // One dropped connection must not refuse a plan, so a member is down only if two probes fail.
    // A member whose query timed out is not probed again, because that would double the wait.
    probes.retain(|lookup| {
        let probe = members.get(&lookup.addr).and_then(|member| member.probe.as_ref());
        matches!(probe, None | Some(ProbeResult::Down(_)))
    });
    remarks.retain(|(addr, _)| probes.iter().all(|lookup| lookup.addr != *addr));
    remarks.extend(run_probes(inputs, probes, ProbeReplies::new(), context, members).await);
    probe_open_changes(inputs, context, members, |host| observed.is_missing(host)).await;
    remarks
}

/// Probes the members that have not responded at the other end of their unfinished changes.
async fn probe_open_changes(
    inputs: &Inputs,
    context: ObserveContext<'_>,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
    is_missing: impl Fn(&Host) -> bool,
) {
    let mut other_ends = BTreeMap::new();
    for (addr, member) in members.iter() {
        if let Some(attrs) = other_end_of_change(inputs, addr, member, &is_missing) {
            let other_end =
                ObservedMember { existing: Some(attrs.clone()), ..ObservedMember::default() };
            other_ends.insert(addr.clone(), other_end);
        }
    }
    probe_in_place(inputs, context, &mut other_ends).await;
    for (addr, other_end) in other_ends {
        let responds = other_end.view().is_some();
        let is_up = other_end.probe.as_ref().is_some_and(ProbeResult::has_leader);
        // Without a sign of life there, the result of the first probe stands.
        if !responds && !is_up {
            continue;
        }
        let member = members.entry(addr).or_default();
        member.probe = other_end.probe;
        if member.existing.is_none() {
            member.existing = other_end.existing;
        }
    }
}

/// Returns the attributes with which a silent member may be running instead of the probed ones. An
/// interrupted change leaves it with either the new or the recorded attributes.
fn other_end_of_change<'m>(
    inputs: &Inputs,
    addr: &InstanceAddr,
    member: &'m ObservedMember,
    is_missing: &impl Fn(&Host) -> bool,
) -> Option<&'m Value> {
    let interrupted_change = member.interrupted_change.as_ref()?;
    let was_probed = member.probe.is_some();
    let responds = member.view().is_some();
    if !was_probed || responds {
        return None;
    }
    let membership = inputs.registry.membership(addr)?;
    let already_asked = membership.look(member.attrs()?);
    [interrupted_change].into_iter().chain(&member.recorded).find(|attrs| {
        let asks = membership.look(attrs);
        asks != already_asked && !asks.iter().any(|ask| is_missing(&ask.host))
    })
}

/// Probes members with their existing attributes.
pub(crate) async fn probe_in_place(
    inputs: &Inputs,
    context: ObserveContext<'_>,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
) {
    let lookup = |(addr, member): (&InstanceAddr, &ObservedMember)| {
        let attrs = member.existing.clone()?;
        let asks = inputs.registry.membership(addr)?.look(&attrs);
        Some(Lookup { addr: addr.clone(), attrs, subject: Subject::Object, asks })
    };
    let lookups = members.iter().filter_map(lookup).collect();
    run_probes(inputs, lookups, ProbeReplies::new(), context, members).await;
}

/// Probes members once, and sets their probe results. Returns the warnings about each member.
async fn run_probes(
    inputs: &Inputs,
    lookups: Vec<Lookup>,
    mut answered: ProbeReplies,
    context: ObserveContext<'_>,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
) -> Vec<(InstanceAddr, Diagnostic)> {
    let mut unreachable = BTreeMap::new();
    let mut unsent = lookups.clone();
    unsent.retain(|lookup| !answered.contains_key(&lookup.addr));
    let answers = ask_all(&unsent, context.look, context.events, &mut unreachable).await;
    for (lookup, replies) in unsent.into_iter().zip(answers) {
        answered.extend(replies.map(|replies| (lookup.addr, replies)));
    }
    let mut remarks = Vec::new();
    for Lookup { addr, attrs, asks, .. } in lookups {
        let Some(replies) = answered.remove(&addr) else {
            if let Some(error) = asks.iter().find_map(|ask| unreachable.get(&ask.host)) {
                let detail = format!("{}\nThe member counts as down.", error.detail);
                let warning = Diagnostic::warning("Cannot probe member", detail);
                remarks.push((addr.clone(), warning.about(addr.to_string())));
            }
            continue;
        };
        let Some(membership) = inputs.registry.membership(&addr) else { continue };
        let (probe, findings) = membership.probe_result(&addr, &attrs, &replies);
        // Another member may still be running at this member's new location.
        let is_from_other_member = members
            .iter()
            .any(|(other_addr, other)| *other_addr != addr && is_response_of(&probe, other));
        if is_from_other_member {
            continue;
        }
        let Some(member) = members.get_mut(&addr) else { continue };
        member.probe = Some(probe);
        for finding in findings {
            let redacted = Secrets::of(&attrs).redact_diagnostic(finding);
            remarks.push((addr.clone(), redacted.about(addr.to_string())));
        }
    }
    remarks
}

/// Returns true if a probe result has the IDs with which `member` has already responded.
fn is_response_of(probe: &ProbeResult, member: &ObservedMember) -> bool {
    let ProbeResult::Responding(response) = probe else { return false };
    let Some(view) = member.view() else { return false };
    response.cluster_id == view.cluster_id && response.member_id == view.member_id
}
