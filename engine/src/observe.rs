//! Reads everything a plan needs from the hosts, with one round trip per host and wave.
//!
//! This module has read-only access to the hosts.

#![expect(clippy::disallowed_methods, reason = "events report the duration of each host query")]

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Instant;
use std::vec::IntoIter;

pub use futures_util::future::join_all;

use crate::addr::{InstanceAddr, Mode};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::evaluation::{Configured, Inputs};
use crate::event::{Event, Events, IgnoreEvents};
use crate::inspect::inspect;
use crate::lost_host::observe_returned;
use crate::observed::Observed;
use crate::plan::{Desired, Goal, PlanOptions, Targeting};
use crate::quorum::{ObservedMember, ProbeResult, block_of, group_into_clusters};
use crate::readable::natural_sort_key;
use crate::refactor::{Prior, RemovedModules, reinstated, renamed};
use crate::resource::{Env, Seen};
use crate::schema::Schema;
use crate::sensitive::{Secrets, propagate};
use crate::state::{State, Status, Stored, reconnected};
use crate::value::Value;
use crate::world::{Ask, FailureEffect, Host, Look, Query, Reply, WorldError};

/// The dependencies of [`observe`].
#[derive(Clone, Copy)]
pub struct ObserveContext<'a> {
    /// Read-only access to the hosts.
    pub look: &'a dyn Look,
    /// Seals the key of an imported CA.
    pub env: &'a dyn Env,
    /// The receiver of progress events.
    pub events: &'a dyn Events,
}

impl ObserveContext<'_> {
    /// Returns the local time in Unix milliseconds.
    fn clock(&self) -> i64 {
        self.env.now().saturating_mul(1000)
    }
}

/// The maximum number of query waves. No realistic chain of data sources is longer.
const MAX_WAVES: usize = 32;

/// The queries for one object or data source in one wave.
#[derive(Clone)]
struct Lookup {
    addr: InstanceAddr,
    attrs: Value,
    /// The configuration of a data source.
    data: Option<Configured>,
    asks: Vec<Ask>,
}

/// Reads all hosts involved in the plan. A failed host is recorded and does not stop the rest.
///
/// # Errors
/// Adds an error to `diagnostics` if a reply cannot be interpreted or no host is reachable.
pub async fn observe(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    context: ObserveContext<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Observed, Reported> {
    let mut prior = Prior::of(state);
    let ObserveContext { look, events, .. } = context;
    let mut observed = Observed::default();
    let mut declared = BTreeSet::new();
    let removed = RemovedModules::of(&inputs.config);
    if !has_external_objects(inputs, state) {
        return Ok(observed);
    }
    for _ in 0..MAX_WAVES {
        let machines = observed.machines(&inputs.registry);
        let (reached, _) = reconnected(&prior.state, &machines);
        let state = &*reached;
        let mut desired = Desired::find(inputs, config_graph, state, &observed, options);
        let mut renamed = renamed(state, &desired.objects, &inputs.registry);
        // A `removed` block says that the module has no successor.
        renamed.retain(|_, from| !removed.contains(from));
        let reverted = reinstated(state, &desired.objects, &inputs.registry).into_iter();
        renamed.extend(reverted.filter(|(to, _)| !prior.moved_from.contains_key(to)));
        if !renamed.is_empty() {
            drop(reached);
            prior = prior.readdressed(&renamed);
            // These objects were observed as new before the rename was detected. Discard those
            // results, so that the next wave refreshes the objects from their prior state.
            renamed.keys().chain(renamed.values()).for_each(|of| drop(observed.objects.remove(of)));
            // An object can move again in a later wave, so keep its address in the state.
            observed.renamed.clone_from(&prior.moved_from);
            continue;
        }
        let failed = observed.failed.keys().cloned().collect();
        let targeting = Targeting::of(options, inputs, config_graph, state, &desired, &failed);
        desired.keep(&targeting);
        let import_id = !desired.imports.is_empty();
        let lookups = lookups(inputs, state, &observed, desired, &targeting);
        if lookups.is_empty() {
            break;
        }
        // Only data sources and imports can change the set of desired objects.
        let last = !import_id && lookups.iter().all(|lookup| lookup.data.is_none());
        let started = context.clock();
        let answers = ask_all(&lookups, look, events, &mut observed.failed).await;
        let asked = started..=context.clock();
        declared.extend(hosts_of(&lookups, options.goal == Goal::RenewOnly));
        for (lookup, replies) in lookups.into_iter().zip(answers) {
            record_replies(inputs, lookup, replies, &asked, &mut observed, diagnostics);
        }
        if last || diagnostics.has_errors() {
            break;
        }
    }
    if options.goal == Goal::RenewOnly {
        query_clocks(&declared, context, &mut observed).await;
    }
    if !options.restore.is_empty() {
        // The members that a restore replaces need no probe, so the first plan can have them.
        let none = BTreeSet::new();
        let listed = probe_members(inputs, config_graph, state, options, &none, context, &observed);
        observed.members = Some(listed.await.0);
    } else if options.goal != Goal::Destroy {
        let (state, _) = reconnected(&prior.state, &observed.machines(&inputs.registry));
        if options.goal == Goal::Converge {
            observed.returned = observe_returned(&state, &inputs.registry, &observed, look).await;
        }
        let findings = inspect(inputs, &state, &observed, look).await;
        observed.remarks.extend(findings);
    }
    refuse_without_hosts(&observed, &declared, diagnostics);
    diagnostics.reported().map(|()| observed)
}

/// Queries the hosts' clocks. A plan that ignores the configuration has no data source for this.
pub(crate) async fn query_clocks(
    hosts: &BTreeSet<Host>,
    context: ObserveContext<'_>,
    observed: &mut Observed,
) {
    let started = context.clock();
    let reached = hosts.iter().filter(|host| !observed.failed.contains_key(host));
    let ask =
        |host: &Host| query_host(host.clone(), vec![Query::Facts], context.look, &IgnoreEvents);
    let answers = join_all(reached.map(ask)).await;
    let asked = started..=context.clock();
    for (host, answer) in answers {
        match answer {
            Ok(replies) => {
                replies.iter().for_each(|facts| observed.clock_skew.compare(&host, facts, &asked))
            }
            Err(error) => drop(observed.failed.insert(host, error)),
        }
    }
}

/// Repeats the checks after an apply, and queries the objects that had remarks again. Returns the
/// new warnings and findings.
pub async fn refresh_remarks(
    inputs: &Inputs,
    state: &State,
    before: &Observed,
    look: &dyn Look,
) -> Vec<Diagnostic> {
    let about: BTreeSet<&InstanceAddr> = before.remarks.iter().map(|(addr, _)| addr).collect();
    let lookups = about.into_iter().filter_map(|addr| {
        let attrs = state.objects.get(addr)?.value(addr, &inputs.registry)?;
        let asks = inputs.registry.look(addr, &attrs);
        Some(Lookup { addr: addr.clone(), attrs, data: None, asks })
    });
    let lookups: Vec<Lookup> = lookups.collect();
    let answers = ask_all(&lookups, look, &IgnoreEvents, &mut BTreeMap::new()).await;
    let remarks = lookups.into_iter().zip(answers).filter_map(|(lookup, replies)| {
        let Lookup { addr, attrs, .. } = lookup;
        let remarks = inputs.registry.find_resource(&addr.block.kind)?.remarks(&attrs, &replies?);
        Some(remarks.into_iter().map(move |remark| remark.about(addr.to_string())))
    });
    let findings = inspect(inputs, state, before, look).await;
    remarks.flatten().chain(findings.into_iter().map(|(_, finding)| finding)).collect()
}

/// Probes all members of the clusters that the `touched` objects belong to, including members
/// outside the plan's scope. Hosts that were unreachable earlier or are excluded on the command
/// line are skipped, so their members count as down.
pub(crate) async fn probe_members(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    touched: &BTreeSet<InstanceAddr>,
    context: ObserveContext<'_>,
    observed: &Observed,
) -> (BTreeMap<InstanceAddr, ObservedMember>, Vec<(InstanceAddr, Diagnostic)>) {
    let mut members = BTreeMap::new();
    let mut lookups = Vec::new();
    let prior = Prior::of(state).readdressed(&observed.renamed);
    let (state, _) = reconnected(&prior.state, &observed.machines(&inputs.registry));
    let desired = Desired::find(inputs, config_graph, &state, observed, options);
    let targeting =
        Targeting::of(options, inputs, config_graph, &state, &desired, &BTreeSet::new());
    let is_skipped = |host: &Host| observed.failed.contains_key(host) || targeting.excludes(host);
    let membership = |addr: &InstanceAddr| inputs.registry.membership(addr);
    let mut member_objects = member_objects(inputs, &state, &desired.objects, observed);
    let imported =
        member_objects.iter_mut().filter(|(addr, _)| desired.imports.contains_key(*addr));
    for (addr, member) in imported.filter(|(_, member)| member.existing.is_none()) {
        member.existing = imported_member(inputs, addr, observed);
    }
    // The members of a block may share no peer URL if all were replaced and the old ones have
    // not left yet. Only probing shows whether they form one cluster.
    let blocks: BTreeSet<_> = touched.iter().map(block_of).collect();
    let all = group_into_clusters(&member_objects, &membership).into_iter();
    let is_wanted = |of: &InstanceAddr| blocks.contains(&block_of(of)) || options.is_in_restore(of);
    let affected = all.filter(|cluster| cluster.members.keys().any(is_wanted));
    for (addr, member) in affected.flat_map(|cluster| cluster.members) {
        let attrs = member.attrs().cloned().unwrap_or(Value::NULL);
        let asks = membership(&addr).map_or(Vec::new(), |membership| membership.look(&attrs));
        let is_reached = !asks.is_empty() && !asks.iter().any(|ask| is_skipped(&ask.host));
        if is_reached && !options.is_in_restore(&addr) {
            lookups.push(Lookup { addr: addr.clone(), attrs, data: None, asks });
        }
        let is_replaced = options.replace.contains(&addr);
        members.insert(addr, ObservedMember { is_replaced, ..member });
    }
    let mut remarks = run_probes(inputs, lookups.clone(), context, &mut members).await;
    // One dropped connection must not refuse a plan, so a member is down only if two probes fail.
    lookups.retain(|lookup| {
        let probe = members.get(&lookup.addr).and_then(|member| member.probe.as_ref());
        matches!(probe, None | Some(ProbeResult::Down(_)))
    });
    remarks.retain(|(addr, _)| lookups.iter().all(|lookup| lookup.addr != *addr));
    remarks.extend(run_probes(inputs, lookups, context, &mut members).await);
    probe_open_changes(inputs, context, &mut members, is_skipped).await;
    (members, remarks)
}

/// Probes the members that have not responded at the other end of their unfinished changes.
async fn probe_open_changes(
    inputs: &Inputs,
    context: ObserveContext<'_>,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
    is_skipped: impl Fn(&Host) -> bool,
) {
    let other_end = |(addr, own): (&InstanceAddr, &ObservedMember)| {
        let target = own
            .interrupted_change
            .as_ref()
            .filter(|_| own.probe.is_some() && own.view().is_none())?;
        let (membership, probed) = inputs.registry.membership(addr).zip(own.attrs())?;
        let stored = [target].into_iter().chain(&own.recorded).find(|end| {
            let asks = membership.look(end);
            asks != membership.look(probed) && !asks.iter().any(|ask| is_skipped(&ask.host))
        });
        Some((addr.clone(), ObservedMember { existing: Some(stored?.clone()), ..<_>::default() }))
    };
    let mut found = members.iter().filter_map(other_end).collect();
    probe_in_place(inputs, context, &mut found).await;
    found.retain(|_, end| end.view().is_some() || end.probe.iter().any(ProbeResult::has_leader));
    for (addr, end) in found {
        let own = members.entry(addr).or_default();
        (own.existing, own.probe) = (own.existing.take().or(end.existing), end.probe);
    }
}

/// Probes members at their stored location.
pub(crate) async fn probe_in_place(
    inputs: &Inputs,
    context: ObserveContext<'_>,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
) {
    let lookup = |(addr, member): (&InstanceAddr, &ObservedMember)| {
        let attrs = member.existing.clone()?;
        let asks = inputs.registry.membership(addr)?.look(&attrs);
        Some(Lookup { addr: addr.clone(), attrs, data: None, asks })
    };
    let lookups = members.iter().filter_map(lookup).collect();
    run_probes(inputs, lookups, context, members).await;
}

/// Returns the current attributes of an imported member, so it can be probed like a stored one.
fn imported_member(inputs: &Inputs, addr: &InstanceAddr, observed: &Observed) -> Option<Value> {
    let Some(Seen::Present(seen)) = observed.objects.get(addr) else { return None };
    let resource = inputs.registry.find_resource(&addr.block.kind)?;
    Some(propagate(resource.schema(), seen, resource.complete_import(seen.clone()).ok()?))
}

async fn run_probes(
    inputs: &Inputs,
    lookups: Vec<Lookup>,
    context: ObserveContext<'_>,
    members: &mut BTreeMap<InstanceAddr, ObservedMember>,
) -> Vec<(InstanceAddr, Diagnostic)> {
    let (mut unreachable, mut remarks) = (BTreeMap::new(), Vec::new());
    let answers = ask_all(&lookups, context.look, context.events, &mut unreachable).await;
    for (Lookup { addr, attrs, asks, .. }, replies) in lookups.into_iter().zip(answers) {
        let Some((membership, replies)) = inputs.registry.membership(&addr).zip(replies) else {
            if let Some(error) = asks.iter().find_map(|ask| unreachable.get(&ask.host)) {
                let detail = format!("{}\nThe member counts as down.", error.detail);
                let warning = Diagnostic::warning("Cannot probe member", detail);
                remarks.push((addr.clone(), warning.about(addr.to_string())));
            }
            continue;
        };
        let (probe, findings) = membership.probe_result(&addr, &attrs, &replies);
        // Another member may still be running at this member's new location.
        let is_other =
            members.iter().any(|(of, member)| *of != addr && is_same_member(&member.probe, &probe));
        if let Some(member) = members.get_mut(&addr).filter(|_| !is_other) {
            member.probe = Some(probe);
            let redacted = |remark| Secrets::of(&attrs).redact_diagnostic(remark);
            let about = |remark| (addr.clone(), redacted(remark).about(addr.to_string()));
            remarks.extend(findings.into_iter().map(about));
        }
    }
    remarks
}

/// Returns true if two probe results come from the same member.
fn is_same_member(known: &Option<ProbeResult>, probe: &ProbeResult) -> bool {
    let member_id = |probe: &ProbeResult| match probe {
        ProbeResult::Responding(view) => Some((view.cluster_id.clone(), view.member_id.clone())),
        _ => None,
    };
    member_id(probe).is_some_and(|id| known.as_ref().and_then(member_id) == Some(id))
}

/// Returns the objects that are cluster members.
fn member_objects(
    inputs: &Inputs,
    state: &State,
    desired: &BTreeMap<InstanceAddr, Value>,
    observed: &Observed,
) -> BTreeMap<InstanceAddr, ObservedMember> {
    let mut member_objects = BTreeMap::new();
    let addrs: BTreeSet<&InstanceAddr> = state.objects.keys().chain(desired.keys()).collect();
    for addr in addrs.into_iter().filter(|addr| inputs.registry.membership(addr).is_some()) {
        let Some(resource) = inputs.registry.find_resource(&addr.block.kind) else { continue };
        let desired = desired.get(addr).cloned();
        // A partially created object uses its configured location. If it is being removed, it uses
        // its stored location instead, because other members may list it.
        let is_known = |stored: &&Stored| stored.status != Status::Creating || desired.is_none();
        let object = state.objects.get(addr);
        let recorded = object.and_then(|stored| {
            stored.revealed_by(resource.schema(), desired.as_ref(), observed.objects.get(addr)).ok()
        });
        let stored = recorded.clone().filter(|_| object.filter(is_known).is_some());
        let target = object.and_then(|stored| stored.at_target(resource.schema()));
        let member = ObservedMember {
            existing: stored,
            configured: desired,
            recorded,
            interrupted_change: target,
            ..state.recorded_member(addr)
        };
        member_objects.insert(addr.clone(), member);
    }
    member_objects
}

/// Returns the hosts that data sources query, or all queried hosts for a state-only plan.
fn hosts_of(lookups: &[Lookup], is_state_only: bool) -> BTreeSet<Host> {
    let selected = lookups.iter().filter(|lookup| is_state_only || lookup.data.is_some());
    selected.flat_map(|lookup| lookup.asks.iter().map(|ask| ask.host.clone())).collect()
}

/// Refuses to plan if no configured host is reachable. Such a plan could only contain objects
/// without a host, such as a new CA.
fn refuse_without_hosts(
    observed: &Observed,
    declared: &BTreeSet<Host>,
    diagnostics: &mut Diagnostics,
) {
    let unreached: BTreeSet<&Host> = observed.failed.keys().collect();
    if declared.is_empty() || !declared.iter().all(|host| unreached.contains(host)) {
        return;
    }
    for mut cause in observed.host_errors() {
        cause.detail.push_str("\nNo host is reachable. Nothing was changed.");
        diagnostics.error(cause);
    }
}

/// Returns true if any configured or stored object exists outside the state. If none does, there is
/// nothing to query and the configuration need not be evaluated.
fn has_external_objects(inputs: &Inputs, state: &State) -> bool {
    if inputs.config.modules.values().any(|m| !m.imports.is_empty()) || !state.lost_hosts.is_empty()
    {
        return true;
    }
    let configured = inputs.config.modules.values().flat_map(|module| module.blocks.keys());
    let mut blocks = configured.chain(state.objects.keys().map(|addr| &addr.block));
    blocks.any(|block| {
        let resource = inputs.registry.find_resource(&block.kind);
        block.mode == Mode::Data || resource.is_none_or(|resource| resource.exists_outside())
    })
}

fn lookups(
    inputs: &Inputs,
    state: &State,
    observed: &Observed,
    desired: Desired,
    targeting: &Targeting,
) -> Vec<Lookup> {
    let mut lookups = Vec::new();
    for (addr, config) in desired.data.iter().filter(|(_, config)| config.raw.is_wholly_known()) {
        let read = observed.data.get(addr).is_some_and(|(with, _)| *with == config.typed);
        let source = inputs.registry.find_data_source(&addr.block.kind).filter(|_| !read);
        let Some(source) = source else { continue };
        let (attrs, asks) = (config.typed.clone(), source.look(&config.typed));
        lookups.push(Lookup { addr: addr.clone(), attrs, data: Some(config.clone()), asks });
    }
    let stored = state
        .objects
        .keys()
        .filter(|addr| !desired.objects.contains_key(*addr) && targeting.covers_stored(addr));
    for addr in stored.chain(desired.objects.keys()) {
        if observed.objects.contains_key(addr) || addr.block.mode == Mode::Data {
            continue;
        }
        let Some(resource) = inputs.registry.find_resource(&addr.block.kind) else { continue };
        let like = desired.objects.get(addr);
        let attrs = match state.objects.get(addr) {
            Some(stored) => (stored.record.value_like(resource.schema().ty(), like).ok())
                .map(|stored| resource.to_refresh(stored, like.unwrap_or(&Value::NULL))),
            None => desired.imports.get(addr).or(like).cloned(),
        };
        let Some(attrs) = attrs else { continue };
        let asks = resource.look(&attrs);
        let is_stored = state.objects.contains_key(addr);
        if !asks.is_empty() || is_stored || desired.imports.contains_key(addr) {
            lookups.push(Lookup { addr: addr.clone(), attrs, data: None, asks });
        }
    }
    let reachable =
        |lookup: &Lookup| lookup.asks.iter().all(|ask| !observed.failed.contains_key(&ask.host));
    lookups.retain(reachable);
    // Query the configured hosts first. Their machine IDs show whether a host in the state is a
    // configured machine whose connection settings have changed.
    let declared = hosts_of(&lookups, false);
    if !declared.is_empty() {
        lookups.retain(|lookup| lookup.asks.iter().all(|ask| declared.contains(&ask.host)));
    }
    lookups
}

/// Queries each host in one round trip. Returns the replies for each lookup, or `None` if one of
/// its hosts failed.
async fn ask_all(
    lookups: &[Lookup],
    look: &dyn Look,
    events: &dyn Events,
    failed: &mut BTreeMap<Host, WorldError>,
) -> Vec<Option<Vec<Reply>>> {
    let mut by_host: BTreeMap<Host, Vec<Query>> = BTreeMap::new();
    for ask in lookups.iter().flat_map(|lookup| &lookup.asks) {
        by_host.entry(ask.host.clone()).or_default().push(ask.query.clone());
    }
    let mut by_host: Vec<_> = by_host.into_iter().collect();
    by_host.sort_by_cached_key(|(host, _)| natural_sort_key(&host.name));
    let exchanges =
        by_host.into_iter().map(|(host, queries)| query_host(host, queries, look, events));
    let mut answers: BTreeMap<Host, IntoIter<Reply>> = BTreeMap::new();
    for (host, result) in join_all(exchanges).await {
        match result {
            Ok(replies) => drop(answers.insert(host, replies.into_iter())),
            Err(error) => drop(failed.insert(host, error)),
        }
    }
    // Each host's replies are in lookup order. A lookup must consume all of its replies, even if
    // another host failed.
    let mut next = |ask: &Ask| answers.get_mut(&ask.host)?.next();
    let replies = lookups.iter().map(|lookup| {
        let replies: Vec<Option<Reply>> = lookup.asks.iter().map(&mut next).collect();
        replies.into_iter().collect()
    });
    replies.collect()
}

pub(crate) async fn query_host(
    host: Host,
    queries: Vec<Query>,
    look: &dyn Look,
    events: &dyn Events,
) -> (Host, Result<Vec<Reply>, WorldError>) {
    events.emit(Event::Reading { host: host.clone(), queries: queries.len() });
    let started = Instant::now();
    let expected = queries.len();
    let result = look.ask(&host, queries).await;
    if result.is_ok() {
        events.emit(Event::Read { host: host.clone(), took: started.elapsed() });
    }
    let result = result.and_then(|replies| match replies.len() == expected {
        true => Ok(replies),
        false => Err(WorldError {
            summary: "Incomplete response",
            detail: format!("{host} replied to {} of {expected} queries.", replies.len()),
            help: None,
            effect: FailureEffect::NotDone,
        }),
    });
    (host, result)
}

fn record_replies(
    inputs: &Inputs,
    lookup: Lookup,
    replies: Option<Vec<Reply>>,
    asked: &RangeInclusive<i64>,
    observed: &mut Observed,
    diagnostics: &mut Diagnostics,
) {
    let Some(replies) = replies else { return };
    let Lookup { addr, attrs, data, asks } = lookup;
    for (ask, facts) in asks.iter().zip(&replies).filter(|(ask, _)| ask.query == Query::Facts) {
        observed.clock_skew.compare(&ask.host, facts, asked);
    }
    let Some(config) = data else {
        let Some(resource) = inputs.registry.find_resource(&addr.block.kind) else { return };
        let remarks = resource.remarks(&attrs, &replies).into_iter();
        let remarks = remarks.map(|remark| (addr.clone(), remark.about(addr.to_string())));
        observed.remarks.extend(remarks);
        let seen = match resource.seen(&attrs, &replies) {
            Seen::Present(seen) => Seen::Present(propagate(resource.schema(), &attrs, seen)),
            Seen::Absent => Seen::Absent,
        };
        observed.objects.insert(addr, seen);
        return;
    };
    let Some(source) = inputs.registry.find_data_source(&addr.block.kind) else { return };
    match source.read(&attrs, &replies, asked) {
        Ok(result) => {
            let result = complete(source.schema(), &attrs, result);
            observed.data.insert(addr, (attrs, result));
        }
        // The instances of a block often fail for the same reason.
        Err(refusal) if diagnostics.iter().any(|d| d.detail == refusal.diagnostic.detail) => {}
        Err(refusal) => diagnostics.push(config.refused(refusal, &addr)),
    }
}

/// Returns a result with every attribute of the schema.
fn complete(schema: &Schema, config: &Value, result: Value) -> Value {
    let attrs = schema.attrs.iter().map(|attr| {
        let value = result.attr(attr.name).or_else(|| config.attr(attr.name));
        (attr.key.clone(), value.cloned().unwrap_or(Value::Null(attr.ty.clone())))
    });
    Value::object(attrs.collect::<Vec<_>>())
}
