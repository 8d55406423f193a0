//! Reads everything a plan needs from the hosts, with one round trip per host and wave.
//!
//! This module has read-only access to the hosts. There is no `-refresh=false`, because the state
//! does not know which members have data, or which API servers have started since the last apply.

#![expect(clippy::disallowed_methods, reason = "queries and waits are timed")]

mod destination;
pub(crate) mod findings;
pub mod lost_hosts;
mod members;
pub(crate) mod offline;
pub(crate) mod offline_hosts;
mod probes;
mod shared_round_trips;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use findings::inspect;
use lost_hosts::observe_returned;

use self::members::ConfiguredMembers;
use self::shared_round_trips::SharedRoundTrips;
use crate::addr::{InstanceAddr, Mode};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostic, Diagnostics, ErrorKind, Reported};
use crate::evaluation::{Configured, Inputs};
use crate::event::{Event, Events, IgnoreEvents};
use crate::observed::Observed;
use crate::provider::schema::Schema;
use crate::provider::sensitive::propagate;
use crate::provider::{Env, Resource, Seen, terraform_data};
use crate::quorum::ObservedMember;
use crate::readable::natural_sort_key;
use crate::scope::{Desired, Goal, PlanOptions, Targeting};
use crate::state::refactor::{Prior, RemovedModules, reinstated, renamed};
use crate::state::{State, reconnected};
use crate::value::Value;
use crate::world::timeout::scaled;
use crate::world::{Ask, FailureEffect, Host, Look, Query, Reply, WorldError, join_all};

/// How long a node or a component may take to become ready after an apply, before that is reported.
const START_LIMIT: Duration = Duration::from_secs(60);
const START_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) use self::members::probe_of;
pub(crate) use self::probes::{probe_again, probe_in_place, probe_skipped_peers};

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
pub(crate) struct Lookup {
    pub addr: InstanceAddr,
    pub attrs: Value,
    pub subject: Subject,
    pub asks: Vec<Ask>,
}

/// What can be read with the observations so far.
pub(crate) struct Wave {
    pub lookups: Vec<Lookup>,
    /// The objects and data sources of the configuration that the plan covers.
    pub desired: Desired,
}

/// Yields waves of lookups, because the results of one wave can make further objects known.
pub(crate) struct Waves<'a> {
    inputs: &'a Inputs,
    config_graph: &'a ConfigGraph,
    options: &'a PlanOptions,
    /// The state with the renames that have been detected so far.
    pub prior: Prior<'a>,
    /// The members that the latest evaluation has found, in or outside the plan's scope.
    configured: ConfiguredMembers,
    remaining: usize,
    /// The number of failed hosts before a wave that was expected to be the last.
    failed_before_last: Option<usize>,
}

impl<'a> Waves<'a> {
    pub fn new(
        inputs: &'a Inputs,
        config_graph: &'a ConfigGraph,
        state: &'a State,
        options: &'a PlanOptions,
    ) -> Waves<'a> {
        Waves {
            inputs,
            config_graph,
            options,
            prior: Prior::of(state),
            configured: ConfiguredMembers::default(),
            remaining: MAX_WAVES,
            failed_before_last: None,
        }
    }

    /// Returns the members of all clusters, without probe results, once everything has been read.
    pub fn members(&self, observed: &Observed) -> BTreeMap<InstanceAddr, ObservedMember> {
        let machines = observed.machines(&self.inputs.registry);
        let (state, _) = reconnected(&self.prior.state, &machines);
        members::find(self.inputs, &state, &self.configured, self.options, observed)
    }

    /// Returns the next wave, or `None` once everything has been read. The caller adds the results
    /// of each wave to `observed`.
    pub fn next(&mut self, observed: &mut Observed) -> Option<Wave> {
        // An object that spans a host which has just failed is queried again without that host.
        if self.failed_before_last == Some(observed.failed.len()) {
            return None;
        }
        let Waves { inputs, config_graph, options, .. } = *self;
        let removed = RemovedModules::of(&inputs.config);
        loop {
            self.remaining = self.remaining.checked_sub(1)?;
            let machines = observed.machines(&inputs.registry);
            let (reconnected_state, _) = reconnected(&self.prior.state, &machines);
            let state = &*reconnected_state;
            let mut desired = Desired::find(inputs, config_graph, state, observed, options);
            observed.evaluation = Some(desired.tables.clone());
            let mut renamed = renamed(state, &desired.objects, &inputs.registry);
            // A `removed` block says that the module has no successor.
            renamed.retain(|_, from| !removed.contains(from));
            let reverted = reinstated(state, &desired.objects, &inputs.registry).into_iter();
            renamed.extend(reverted.filter(|(to, _)| !self.prior.moved_from.contains_key(to)));
            if !renamed.is_empty() {
                drop(reconnected_state);
                self.prior = self.prior.clone().readdressed(&renamed);
                // These objects were observed as new before the rename was detected. Discard those
                // results, so that the next wave refreshes the objects from their prior state.
                for addr in renamed.keys().chain(renamed.values()) {
                    observed.objects.remove(addr);
                    observed.destinations.remove(addr);
                    observed.aliases.remove(addr);
                }
                // An object can move again in a later wave, so keep its address in the state.
                observed.renamed.clone_from(&self.prior.moved_from);
                continue;
            }
            let failed = observed.failed.keys().cloned().collect();
            let targeting = Targeting::of(options, inputs, config_graph, state, &desired, &failed);
            self.configured = ConfiguredMembers::of(&desired, &inputs.registry);
            desired.keep(&targeting);
            observed.excluded.clone_from(targeting.excluded_hosts());
            let lookups = lookups(inputs, state, observed, &desired, &targeting);
            if lookups.is_empty() {
                return None;
            }
            // Only data sources and imports can change the set of desired objects.
            if desired.imports.is_empty() && !lookups.iter().any(Lookup::is_data_source) {
                self.failed_before_last = Some(observed.failed.len());
            }
            return Some(Wave { lookups, desired });
        }
    }
}

/// What a [`Lookup`] reads.
#[derive(Clone)]
pub(crate) enum Subject {
    /// An object where the state has it, or a new object.
    Object,
    /// The configured location of an object that the state has on another host or at another path.
    Destination,
    /// A data source, with its configuration.
    Data(Configured),
}

impl Lookup {
    fn is_data_source(&self) -> bool {
        matches!(self.subject, Subject::Data(_))
    }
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
    let ObserveContext { look, events, .. } = context;
    let mut observed = Observed::default();
    let mut declared = BTreeSet::new();
    if !has_external_objects(inputs, state) {
        return Ok(observed);
    }
    let mut waves = Waves::new(inputs, config_graph, state, options);
    while let Some(Wave { lookups, .. }) = waves.next(&mut observed) {
        let started = context.clock();
        let answers = ask_all(&lookups, look, events, &mut observed.failed).await;
        let asked = started..=context.clock();
        let asks = lookups.iter().flat_map(|lookup| &lookup.asks);
        observed.contacted.extend(asks.map(|ask| ask.host.clone()));
        declared.extend(hosts_of(&lookups, options.goal == Goal::RenewOnly));
        for (lookup, replies) in lookups.into_iter().zip(answers) {
            record_replies(inputs, lookup, replies, &asked, &mut observed, diagnostics);
        }
        if diagnostics.has_errors() {
            break;
        }
    }
    if options.goal == Goal::RenewOnly {
        query_clocks(&declared, context, &mut observed).await;
    }
    observed.members = waves.members(&observed);
    check_and_probe(inputs, &waves.prior.state, options, context, &mut observed).await;
    refuse_without_hosts(&observed, &declared, diagnostics);
    diagnostics.reported().map(|()| observed)
}

/// Runs the checks and probes the members in the plan's scope, with one round trip for both.
async fn check_and_probe(
    inputs: &Inputs,
    state: &State,
    options: &PlanOptions,
    context: ObserveContext<'_>,
    observed: &mut Observed,
) {
    let look = context.look;
    let (probes, skipped): (Vec<Lookup>, Vec<Lookup>) = (observed.members.iter())
        .filter_map(|(addr, member)| probe_of(inputs, options, observed, addr, member))
        .partition(|probe| observed.objects.contains_key(&probe.addr));
    observed.skipped_members = skipped.into_iter().map(|probe| probe.addr).collect();

    let shared = SharedRoundTrips::new(look, &probes);
    // A cluster that is restored or destroyed needs no findings about its health.
    if options.restore.is_empty() && options.goal != Goal::Destroy {
        let (state, _) = reconnected(state, &observed.machines(&inputs.registry));
        if options.goal == Goal::Converge {
            observed.returned = observe_returned(&state, &inputs.registry, observed, look).await;
        }
        let inspection = inspect(inputs, &state, observed, &shared).await;
        observed.remarks.extend(inspection.findings);
        observed.control_planes = inspection.control_planes;
    }
    let replies = shared.into_replies();
    probes::record(inputs, probes, replies, context, observed).await;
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
                for facts in &replies {
                    observed.clock_skew.compare(&host, facts, &asked);
                }
            }
            Err(error) => {
                observed.failed.insert(host, error);
            }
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
    let with_remarks: BTreeSet<&InstanceAddr> =
        before.remarks.iter().map(|(addr, _)| addr).collect();
    let mut lookups = Vec::new();
    for addr in with_remarks {
        let Some(stored) = state.objects.get(addr) else { continue };
        let Some(attrs) = stored.value(addr, &inputs.registry) else { continue };
        let asks = inputs.registry.look(addr, &attrs);
        lookups.push(Lookup { addr: addr.clone(), attrs, subject: Subject::Object, asks });
    }
    let answers = ask_all(&lookups, look, &IgnoreEvents, &mut BTreeMap::new()).await;
    let findings = inspect(inputs, state, before, look).await.findings;
    let mut remarks = Vec::new();
    for (Lookup { addr, attrs, .. }, replies) in lookups.into_iter().zip(answers) {
        let Some(resource) = inputs.registry.find_resource(&addr.block.kind) else { continue };
        let Some(replies) = replies else { continue };
        for remark in resource.remarks(&attrs, &replies) {
            remarks.push(remark.about(addr.to_string()));
        }
    }
    remarks.extend(findings.into_iter().map(|(_, finding)| finding));
    remarks
}

/// Like [`refresh_remarks`], after an apply that has restarted or joined nodes.
///
/// A renewal and a join end before everything that they have started is ready, and one observation
/// cannot tell a slow start from a failure. So a new finding of that kind counts only if it lasts.
pub async fn settled_remarks(
    inputs: &Inputs,
    state: &State,
    before: &Observed,
    look: &dyn Look,
) -> Vec<Diagnostic> {
    let may_pass = |remark: &Diagnostic| {
        matches!(remark.kind, Some(ErrorKind::NotReady | ErrorKind::KubernetesDown))
            && before.remarks.iter().all(|(_, earlier)| earlier != remark)
    };
    let started = tokio::time::Instant::now();
    loop {
        let remarks = refresh_remarks(inputs, state, before, look).await;
        if !remarks.iter().any(may_pass) || started.elapsed() >= scaled(START_LIMIT) {
            return remarks;
        }
        tokio::time::sleep(START_INTERVAL).await;
    }
}

/// Returns the hosts that data sources query, or all queried hosts for a state-only plan.
fn hosts_of(lookups: &[Lookup], is_state_only: bool) -> BTreeSet<Host> {
    let selected = lookups.iter().filter(|lookup| is_state_only || lookup.is_data_source());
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
    let has_imports = inputs.config.modules.values().any(|module| !module.imports.is_empty());
    if has_imports || !state.lost_hosts.is_empty() {
        return true;
    }
    let configured = inputs.config.modules.values().flat_map(|module| module.blocks.keys());
    let mut blocks = configured.chain(state.objects.keys().map(|addr| &addr.block));
    blocks.any(|block| block.mode == Mode::Data || *block.kind != *terraform_data::KIND)
}

/// Returns the queries of the next wave: those for what is known by now, but has not been read.
fn lookups(
    inputs: &Inputs,
    state: &State,
    observed: &Observed,
    desired: &Desired,
    targeting: &Targeting,
) -> Vec<Lookup> {
    let mut lookups = Vec::new();
    for (addr, config) in desired.data.iter().filter(|(_, config)| config.raw.is_wholly_known()) {
        let was_read =
            observed.data.get(addr).is_some_and(|(arguments, _)| *arguments == config.typed);
        if was_read {
            continue;
        }
        let Some(source) = inputs.registry.find_data_source(&addr.block.kind) else { continue };
        let asks = source.look(&config.typed);
        let attrs = config.typed.clone();
        let subject = Subject::Data(config.clone());
        lookups.push(Lookup { addr: addr.clone(), attrs, subject, asks });
    }
    let orphans = state
        .objects
        .keys()
        .filter(|addr| !desired.objects.contains_key(*addr) && targeting.covers_stored(addr));
    for addr in orphans.chain(desired.objects.keys()) {
        if addr.block.mode == Mode::Managed && !observed.objects.contains_key(addr) {
            lookups.extend(object_lookup(inputs, state, desired, addr));
        }
    }
    for (addr, configured) in &desired.objects {
        if !observed.destinations.contains_key(addr) {
            lookups.extend(destination::lookup(inputs, state, addr, configured));
        }
    }
    for lookup in &mut lookups {
        if targeting.hosts_missing_from(&lookup.addr).is_some() {
            lookup.asks.retain(|ask| !targeting.missing_hosts().contains(&ask.host));
        }
        // A lost host must not hide what has happened to the others, such as a reinstallation.
        if inputs.registry.spans_hosts(&lookup.addr) && desired.objects.contains_key(&lookup.addr) {
            lookup.asks.retain(|ask| !targeting.is_lost(&ask.host));
        }
    }
    lookups.retain(|lookup| lookup.asks.iter().all(|ask| !observed.failed.contains_key(&ask.host)));
    // Query the configured hosts first. Their machine IDs show whether a host in the state is a
    // configured machine whose connection settings have changed.
    let declared = hosts_of(&lookups, false);
    if !declared.is_empty() {
        lookups.retain(|lookup| lookup.asks.iter().all(|ask| declared.contains(&ask.host)));
    }
    lookups
}

/// Returns the queries for a resource. A new one is inspected too, so that the plan does not
/// overwrite a file that Quorate did not write, and needs no step if the object already exists.
fn object_lookup(
    inputs: &Inputs,
    state: &State,
    desired: &Desired,
    addr: &InstanceAddr,
) -> Option<Lookup> {
    let resource = inputs.registry.find_resource(&addr.block.kind)?;
    let configured = desired.objects.get(addr);
    let stored = state.objects.get(addr);
    let imported = desired.imports.get(addr);
    let attrs = match stored {
        Some(stored) => {
            let recorded = stored.record.value_like(resource.schema().ty(), configured).ok()?;
            resource.to_refresh(recorded, configured.unwrap_or(&Value::NULL))
        }
        None => imported.or(configured)?.clone(),
    };
    let asks = resource.look(&attrs);
    // A new object may have queries in a later wave, once its host is known.
    let is_new = stored.is_none() && imported.is_none();
    if is_new && asks.is_empty() {
        return None;
    }
    Some(Lookup { addr: addr.clone(), attrs, subject: Subject::Object, asks })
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
            Ok(replies) => {
                answers.insert(host, replies.into_iter());
            }
            Err(error) => {
                failed.insert(host, error);
            }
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

/// Queries one host. Replies are matched with queries by position, so a wrong count is an error.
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
    let result = match result {
        Ok(replies) if replies.len() != expected => Err(WorldError {
            summary: "Incomplete response",
            detail: format!("{host} replied to {} of {expected} queries.", replies.len()),
            help: None,
            effect: FailureEffect::NotDone,
            kind: None,
        }),
        result => result,
    };
    (host, result)
}

/// Adds the result of a lookup to the observations. `replies` is `None` if one of its hosts failed.
/// `asked` is the local time during which the hosts were queried, in Unix milliseconds.
pub(crate) fn record_replies(
    inputs: &Inputs,
    lookup: Lookup,
    replies: Option<Vec<Reply>>,
    asked: &RangeInclusive<i64>,
    observed: &mut Observed,
    diagnostics: &mut Diagnostics,
) {
    let Some(mut replies) = replies else { return };
    let Lookup { addr, attrs, subject, asks } = lookup;
    for (ask, facts) in asks.iter().zip(&replies).filter(|(ask, _)| ask.query == Query::Facts) {
        observed.clock_skew.compare(&ask.host, facts, asked);
    }
    let Subject::Data(config) = subject else {
        let Some(resource) = inputs.registry.find_resource(&addr.block.kind) else { return };
        if matches!(subject, Subject::Destination)
            && let Some(alias) = destination::take_alias(&asks, &mut replies)
        {
            observed.aliases.insert(addr.clone(), alias);
        }
        let replies = with_missing_hosts(&**resource, &attrs, &asks, replies);
        let seen = match resource.seen(&attrs, &replies) {
            Seen::Present(seen) => Seen::Present(propagate(resource.schema(), &attrs, seen)),
            Seen::Absent => Seen::Absent,
        };
        if matches!(subject, Subject::Destination) {
            observed.destinations.insert(addr, seen);
            return;
        }
        let remarks = resource.remarks(&attrs, &replies).into_iter();
        let remarks = remarks.map(|remark| (addr.clone(), remark.about(addr.to_string())));
        observed.remarks.extend(remarks);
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
        Err(refusal)
            if diagnostics.iter().any(|reported| reported.detail == refusal.diagnostic.detail) => {}
        Err(refusal) => diagnostics.push(config.refused(refusal, &addr)),
    }
}

/// Returns a reply to each query of an object, given the `replies` to those that were `asked`.
fn with_missing_hosts(
    resource: &dyn Resource,
    attrs: &Value,
    asked: &[Ask],
    replies: Vec<Reply>,
) -> Vec<Reply> {
    if !resource.spans_hosts() {
        return replies;
    }
    let mut replies = replies.into_iter();
    let mut completed = Vec::new();
    for ask in resource.look(attrs) {
        let was_asked = asked.iter().any(|asked| asked.host == ask.host);
        let reply = if was_asked { replies.next() } else { None };
        completed.push(reply.unwrap_or(Reply::HostMissing));
    }
    completed
}

/// Returns a result with every attribute of the schema.
fn complete(schema: &Schema, config: &Value, result: Value) -> Value {
    let attrs = schema.attrs.iter().map(|attr| {
        let value = result.attr(attr.name).or_else(|| config.attr(attr.name));
        (attr.key.clone(), value.cloned().unwrap_or(Value::Null(attr.ty.clone())))
    });
    Value::object(attrs.collect::<Vec<_>>())
}
