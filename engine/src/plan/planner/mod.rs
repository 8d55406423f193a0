//! Creates a plan from the configuration, the state and the observations. Planning is pure.

mod change;
pub(crate) mod clocks;
mod deposed;
mod destinations;
mod destruction;
mod existing_files;
mod involvement;
mod lost_hosts;
mod lost_state;
mod machine_turns;
mod machines;
mod member_data;
mod member_inputs;
mod member_names;
mod member_types;
mod members;
mod missing_hosts;
mod orphans;
mod removed_modules;
mod renewal;
mod request;
mod returned_hosts;
mod safety;
mod unfinished_restore;
mod unmatched_addresses;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};

use super::{Action, Change, OutputChange, Plan, PlannedObject, UnreachableHost};
use crate::addr::{ConfigAddr, InstanceAddr, Mode, ModuleInstance, ModulePath};
use crate::config_graph::{ConfigGraph, Node};
use crate::diag::{Diagnostic, Diagnostics, Fault, Reported};
use crate::evaluation::{
    Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler, InstanceRef, Tables,
    visible,
};
use crate::observed::Observed;
use crate::provider::machines::{EarlyJob, NodeNames, Prerequisite, Protection, Round};
use crate::quorum::{ObservedCluster, ObservedMember};
use crate::scope::{Desired, Extent, Goal, HeldBack, PlanOptions, Targeting};
use crate::state::lost_objects::DecodedHost;
use crate::state::refactor::Prior;
use crate::state::{LostHost, State, Status, Stored, StoredOutput, known, reconnected};
use crate::value::{Text, Type, Value};
use crate::world::{Host, WorldError};
use change::{ManagedChange, create_before_destroy};
use destinations::OccupiedDestination;
use involvement::Objection;
use lost_state::AsFound;
use machine_turns::PlanInContext;
use members::{ClustersByMember, Turns};
use safety::{Scope, Verified};

pub use member_data::MemberAction;
pub(crate) use member_data::refuse_actions;
pub use member_inputs::Reader;
pub(crate) use members::observed_clusters;
pub use request::Request;

/// A plan together with the data needed to apply it.
pub struct Planning {
    /// The plan.
    pub plan: Plan,
    /// The results of the evaluation. Unknown values are evaluated again during apply.
    pub tables: Tables,
    /// The source of each object of the plan, in the same order.
    pub sources: Vec<Source>,
    /// Index pairs of an old object and an object that it is in the way of, such as one to be
    /// created at its path. The old object is destroyed first.
    pub removed_before: Vec<(usize, usize)>,
    /// The clusters that have a member on a host that the plan changes.
    pub clusters: Vec<Arc<ObservedCluster>>,
    /// The members of these clusters as they were probed. Apply probes them again.
    pub assumed: BTreeMap<InstanceAddr, ObservedMember>,
    /// What the plan does with the members' data. Apply asks again whether that is allowed.
    pub member_actions: Vec<MemberAction>,
    /// The hosts that the plan gives up, by address. Apply records them first.
    pub lost_hosts: BTreeMap<Text, LostHost>,
    /// What the jobs that set up machines wait for.
    pub prerequisites: Vec<Prerequisite>,
    /// The jobs that disrupt machines, in the order that the provider prefers.
    pub rounds: Vec<Round>,
    /// See [`crate::provider::machines::MachineRollout::widest_batch`].
    pub widest_batch: usize,
    /// See [`crate::provider::machines::MachineRollout::contained`].
    pub contained: Vec<super::Job>,
    /// The names that the plan gives to nodes or takes from them.
    pub node_names: NodeNames,
    /// What the provider needs to know about those machines.
    pub survey_request: Option<serde_json::Value>,
}

/// The inputs needed to replan an object once more values are known.
#[derive(Default)]
pub struct Source {
    /// The instance of the configuration, if the object is declared.
    pub instance: Option<InstanceRef>,
    /// The blocks that the object depends on, to be recorded in the state.
    pub depends_on: Arc<BTreeSet<ConfigAddr>>,
    /// The request that was passed to the resource type.
    pub request: Option<Request>,
    /// The configuration reconstructed from the state, for a renew-only plan.
    pub recorded: Option<Configured>,
    /// The existing member that reads what the change writes or removes.
    pub reader: Option<Reader>,
    /// The steps that were added to the change because it disrupts a machine.
    pub protections: Vec<Protection>,
    /// The jobs that run the first steps of the change.
    pub early_jobs: Vec<EarlyJob>,
    /// The indices of the changes that must succeed first, although no reference says so.
    pub waits_for: Vec<usize>,
}

/// Creates a plan. The same inputs always produce the same plan.
///
/// # Errors
/// All errors are added to `diagnostics`.
pub fn make(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    recorded: &State,
    observed: &Observed,
    options: &PlanOptions,
    diagnostics: &mut Diagnostics,
) -> Result<Planning, Reported> {
    // Only its planned change shows that an object must wait for a missing host. Its dependents
    // have seen that change by then, so the plan starts over without it. Each round skips more.
    let earlier_diagnostics = diagnostics.clone();
    let mut held_back = BTreeMap::new();
    loop {
        match attempt(inputs, config_graph, recorded, observed, options, &held_back, diagnostics)? {
            Attempt::Planned(planning) => return Ok(*planning),
            Attempt::HeldBack(more) => held_back.extend(more),
        }
        *diagnostics = earlier_diagnostics.clone();
    }
}

/// The result of planning with a given scope.
enum Attempt {
    Planned(Box<Planning>),
    /// These objects must be skipped too.
    HeldBack(BTreeMap<InstanceAddr, HeldBack>),
}

/// Creates a plan that skips the objects that are `held_back`, unless it finds more of them.
fn attempt(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    recorded: &State,
    observed: &Observed,
    options: &PlanOptions,
    held_back: &BTreeMap<InstanceAddr, HeldBack>,
    diagnostics: &mut Diagnostics,
) -> Result<Attempt, Reported> {
    let prior = Prior::of(recorded).readdressed(&observed.renamed);
    for (_, remark) in &observed.remarks {
        diagnostics.push(remark.clone());
    }
    let machines = observed.machines(&inputs.registry);
    machines::check(&machines, diagnostics);
    let (state, reconnected) = reconnected(&prior.state, &machines);

    // Finding the desired objects takes an evaluation of its own, which most plans do not need.
    let find_desired = || Desired::find(inputs, config_graph, &state, observed, options);
    let unreachable: BTreeSet<Host> = observed.failed.keys().cloned().collect();
    let is_partial = options.extent != Extent::All || !unreachable.is_empty();
    let has_restore = state.clusters.iter().any(|record| record.unfinished_restore().is_some());
    let desired = if is_partial || has_restore { Some(find_desired()) } else { None };
    let targeting = match &desired {
        Some(desired) => Targeting::holding_back(
            options,
            inputs,
            config_graph,
            &state,
            desired,
            &unreachable,
            held_back,
        ),
        None => Targeting::everything(inputs),
    };
    if options.goal == Goal::Converge
        && member_types::are_mixed(inputs, &state)
        && let Some(error) = member_types::check(inputs, &state, &find_desired())
    {
        return Err(diagnostics.error(error));
    }
    if let Some(desired) = &desired {
        let refusal =
            unfinished_restore::refusal(&state, &inputs.registry, desired, options, &targeting);
        diagnostics.extend_with(refusal);
    }
    diagnostics.reported()?;

    let mut lost_hosts = state.decode_lost_hosts(&inputs.registry);
    // What a removed module has left on a lost host is forgotten with it, and never cleaned up.
    for lost in &mut lost_hosts {
        lost.objects.retain(|object| !targeting.removed().contains(object.original));
    }
    lost_hosts.retain(|lost| !lost.objects.is_empty());
    let new_planner = || {
        let mut planner =
            Planner::new(inputs, config_graph, &state, &lost_hosts, observed, options, &targeting);
        planner.plan.machines = known(&prior.state, &machines);
        if options.changes_recipients() {
            let configured = inputs.config.settings.recipients();
            planner.plan.recipients = recorded.recipient_change(&configured);
        }
        planner
    };

    let earlier_diagnostics = diagnostics.clone();
    let mut first_pass = new_planner();
    let tables = first_pass.plan_changes(&prior, &reconnected, diagnostics);
    first_pass.hold_back_steps_on_missing_hosts();
    first_pass.held_back.retain(|addr, _| !held_back.contains_key(addr));
    // This comes before the errors, which may be about the dependents of these objects.
    if !first_pass.held_back.is_empty() {
        return Ok(Attempt::HeldBack(first_pass.held_back));
    }
    let tables = tables?;
    if first_pass.plan.rollouts.is_empty() {
        let planning = first_pass.finish(tables, recorded, diagnostics)?;
        return Ok(Attempt::Planned(Box::new(planning)));
    }
    // Plan again, now that the rollouts are ordered: a member's steps depend on who is in the
    // cluster at its turn. When members predicted that themselves, one removed a member that had
    // just rejoined.
    *diagnostics = earlier_diagnostics;
    let mut second_pass = Planner { turns: first_pass.turns(), ..new_planner() };
    let tables = second_pass.plan_changes(&prior, &reconnected, diagnostics)?;
    let planning = second_pass.finish(tables, recorded, diagnostics)?;
    Ok(Attempt::Planned(Box::new(planning)))
}

struct Planner<'a> {
    inputs: &'a Inputs,
    config_graph: &'a ConfigGraph,
    state: &'a State,
    /// An index of the objects in the state, for faster lookup.
    stored: HashMap<&'a InstanceAddr, &'a Stored>,
    /// See [`crate::provider::PlanRequest::revoked`].
    revoked: BTreeMap<&'a ModuleInstance, Arc<BTreeSet<String>>>,
    /// The hosts that earlier plans have given up.
    lost_hosts: &'a [DecodedHost<'a>],
    /// The hosts that this plan gives up, by address.
    newly_lost: BTreeMap<Text, LostHost>,
    observed: &'a Observed,
    clusters: ClustersByMember,
    turns: Turns,
    /// The members whose plans depend on the condition of their peers.
    dependent_on_peers: BTreeSet<InstanceAddr>,
    objections: Vec<Objection>,
    options: &'a PlanOptions,
    targeting: &'a Targeting,
    /// Blocks whose new objects are created before the old ones are removed.
    create_before_destroy: BTreeSet<ConfigAddr>,
    /// The blocks that each node of the configuration graph refers to.
    references: Vec<Arc<BTreeSet<ConfigAddr>>>,
    /// The objects that are in the plan so far.
    visited: HashSet<InstanceAddr>,
    /// The configuration of each object that changes, from which `cause::of` traces why it does.
    configured: HashMap<InstanceAddr, Value>,
    /// The configuration of each object that the plan does not cover. The cleanup of a returned
    /// host must not destroy what such an object will take over in a later plan.
    skipped: Vec<(InstanceAddr, Value)>,
    /// The covered objects whose changes have turned out to need a missing host.
    held_back: BTreeMap<InstanceAddr, HeldBack>,
    occupied_destinations: Vec<OccupiedDestination>,
    plan: Plan,
    sources: Vec<Source>,
    removed_before: Vec<(usize, usize)>,
}

impl<'a> Planner<'a> {
    fn new(
        inputs: &'a Inputs,
        config_graph: &'a ConfigGraph,
        state: &'a State,
        lost_hosts: &'a [DecodedHost<'a>],
        observed: &'a Observed,
        options: &'a PlanOptions,
        targeting: &'a Targeting,
    ) -> Self {
        let to_unreachable = |(host, error): (&Host, &WorldError)| UnreachableHost {
            host: host.clone(),
            error: error.clone(),
            objects: targeting.unreached(host),
            held_back: targeting.rules_of(host),
            is_in_repair: observed.in_repair.contains(host),
        };
        // A lost host holds nothing up: the plan goes on without it, and warns.
        let failed = observed.failed.iter().filter(|(host, _)| !targeting.is_lost(host));
        let plan = Plan {
            base: (state.lineage.clone(), state.serial),
            options: options.clone(),
            unreached: failed.map(to_unreachable).collect(),
            ..Plan::default()
        };
        let references = config_graph.mentioned_blocks();
        let revoked = state.revoked_serials().into_iter();
        Planner {
            inputs,
            config_graph,
            state,
            stored: state.objects.iter().collect(),
            revoked: revoked.map(|(module, serials)| (module, Arc::new(serials))).collect(),
            lost_hosts,
            newly_lost: BTreeMap::new(),
            observed,
            clusters: observed_clusters(
                observed.members.clone(),
                observed,
                lost_hosts,
                &inputs.registry,
                options,
            ),
            turns: Turns::default(),
            dependent_on_peers: BTreeSet::new(),
            objections: Vec::new(),
            options,
            targeting,
            create_before_destroy: create_before_destroy(&inputs.config, config_graph, &references),
            references,
            visited: HashSet::default(),
            configured: HashMap::default(),
            skipped: Vec::new(),
            held_back: BTreeMap::new(),
            occupied_destinations: Vec::new(),
            plan,
            sources: Vec::new(),
            removed_before: Vec::new(),
        }
    }

    /// Plans the change of each object and orders the member changes.
    ///
    /// Declared objects are planned first, because orphans are only known afterwards. `destroy`
    /// skips them, and `-renew-only` runs with a configuration that has none, so in both cases
    /// `plan_orphans` plans the stored objects. Member changes are ordered last, because they
    /// include the removals of orphans.
    fn plan_changes(
        &mut self,
        prior: &Prior,
        reconnected: &BTreeSet<InstanceAddr>,
        diagnostics: &mut Diagnostics,
    ) -> Result<Tables, Reported> {
        let mut evaluator = Evaluator::new(self.inputs, self.config_graph, EvalMode::Strict)
            .reusing(self.observed.evaluation.as_deref());
        evaluator.errors_ignored = self.targeting.out_of_scope();
        if self.options.goal != Goal::Destroy {
            // This comes first, because the members' objects would only report files in their way.
            self.check_member_names().map_err(|error| diagnostics.error(error))?;
            let earlier_diagnostics = diagnostics.clone();
            evaluator.run(self, diagnostics);
            if let Some(duplicate) = self.check_peer_urls() {
                // Two clusters were taken for one, so other errors about them would mislead.
                if diagnostics.has_errors() {
                    *diagnostics = earlier_diagnostics;
                    return Err(diagnostics.error(duplicate.error));
                }
                self.objections.push(duplicate);
            }
            existing_files::explain_obstacles(diagnostics);
            diagnostics.reported()?;
        }
        match self.options.goal {
            // Only `destroy` may delete a whole cluster, and only all at once.
            Goal::Converge => self.refuse_destruction(diagnostics),
            Goal::Destroy => self.refuse_partial_destroy(diagnostics),
            Goal::RenewOnly => {}
        }
        diagnostics.reported()?;
        self.plan_orphans(diagnostics);
        self.record_new_connections(&prior.state, reconnected);
        self.record_lost_hosts();
        self.plan_returned_hosts();
        self.plan_outputs(&evaluator.tables);
        for object in &mut self.plan.objects {
            object.moved_from = prior.moved_from.get(&object.addr).cloned();
        }
        self.check_cli_addresses(prior, diagnostics);
        // Only a normal plan imports.
        if self.options.goal == Goal::Converge {
            self.check_imports(&evaluator, diagnostics);
        }
        self.plan.involved_members = self.involved_members();
        self.raise_objections(diagnostics);
        diagnostics.reported()?;
        self.plan_rollouts(diagnostics);
        Ok(evaluator.tables)
    }

    /// Orders objects that take over another object's path, and checks the plan as a whole.
    ///
    /// Deposed objects are handled first, because some of them end up only being forgotten. Objects
    /// that move to another host are handled after those, whose order they must not change.
    fn finish(
        mut self,
        tables: Tables,
        recorded: &State,
        diagnostics: &mut Diagnostics,
    ) -> Result<Planning, Reported> {
        self.check_clocks(diagnostics);
        self.order_after_deposed();
        self.order_after_moved();
        self.create_relocated_first();
        self.remove_filters_first();
        self.protect_member_inputs();
        let machines = self.protect_machines(diagnostics);
        self.annotate(&tables);
        crate::plan::path_conflicts::check(&self.plan, &self.inputs.registry, diagnostics);
        diagnostics.reported()?;
        // Those checks come first, because they name the object whose files are in the way.
        self.refuse_occupied_destinations(diagnostics);
        diagnostics.reported()?;
        let (clusters, assumed) = self.affected_clusters();
        let member_actions = self.member_actions();
        let Planner { plan, sources, removed_before, inputs, config_graph, state, .. } = self;
        let lost_hosts = self.newly_lost;
        let mut planning = Planning {
            plan,
            tables,
            sources,
            removed_before,
            clusters,
            assumed,
            member_actions,
            lost_hosts,
            prerequisites: machines.prerequisites,
            rounds: machines.rounds,
            widest_batch: machines.widest_batch,
            contained: machines.contained,
            node_names: machines.node_names,
            survey_request: machines.survey_request,
        };
        // The stages of a single rollout are in order already.
        let mut schedule = None;
        if !machines.disruptions.is_empty() || planning.plan.rollouts.len() > 1 {
            // A plan that cannot be scheduled is never applied, and the caller reports why.
            schedule = super::schedule(&planning, config_graph, &inputs.config, recorded).ok();
        }
        super::timeline::record(&mut planning.plan, machines.disruptions, schedule.as_ref());
        machines::mark_resumed_upgrades(&mut planning.plan);
        let scope = Scope {
            inputs,
            config_graph,
            recorded,
            state,
            visited: &self.visited,
            targeting: self.targeting,
            survey: self.observed.survey.as_ref(),
        };
        let Verified { findings, safeguards, revocations } =
            scope.verify(&planning, &self.clusters);
        planning.plan.revocations = revocations;
        planning.plan.safeguards = safeguards;
        planning.plan.has_remote_state = scope.has_remote_state();
        for finding in findings {
            diagnostics.push(finding);
        }
        // The objects of removed modules keep running, so they are added only after the verifier
        // has seen them as unchanged.
        removed_modules::forget(&mut planning, state, inputs, self.targeting, diagnostics);
        diagnostics.reported()?;
        let finished = PlanInContext {
            plan: &planning.plan,
            sources: &planning.sources,
            state,
            stored: &self.stored,
            observed: self.observed,
            registry: &inputs.registry,
            now: inputs.now,
        };
        planning.plan.nodes = finished.report_nodes(machines.reports);
        Ok(planning)
    }

    /// Adds what only a reviewer needs.
    fn annotate(&mut self, tables: &Tables) {
        self.plan.exclusion = self.exclusion();
        let plan = &mut self.plan;
        let config = &*self.inputs.config;
        plan.upgraded_from = self.state.upgraded_from().cloned();
        plan.clients = self.state.client_certificates(self.inputs.now);
        plan.causes = super::cause::of(config, plan, &self.configured);
        plan.builtin =
            super::builtin_modules::objects(config, self.config_graph, tables, plan, &self.sources);
        plan.previously_reviewed = super::builtin_modules::previous_values(plan, self.state);
        let remarks = self.observed.remarks.iter().map(|(_, remark)| remark);
        for finding in remarks.chain(&plan.warnings) {
            if finding.fault == Fault::External {
                plan.failures.insert(finding.summary.to_owned());
            }
        }
        for (addr, cluster) in &self.clusters {
            // `clusters` has each cluster once for each of its members.
            let is_first_member = cluster.members.keys().next() == Some(addr);
            let is_skipped = |member| self.observed.skipped_members.contains(member);
            if is_first_member && !cluster.members.keys().any(is_skipped) {
                plan.conditions.insert(addr.clone(), cluster.condition.clone());
            }
        }
        plan.control_planes.clone_from(&self.observed.control_planes);
        plan.earlier_data.clone_from(&self.observed.earlier_data);
    }

    fn push(&mut self, object: PlannedObject, source: Source) {
        self.visited.insert(object.addr.clone());
        self.plan.objects.push(object);
        self.sources.push(source);
    }
}

fn unreadable(addr: &InstanceAddr, error: &dyn std::fmt::Display) -> Diagnostic {
    let detail = format!("Cannot read the state entry for {addr}: {error}.");
    Diagnostic::error("Invalid object in the state", detail).about(addr.to_string())
}

impl InstanceHandler for Planner<'_> {
    fn decide(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        match instance.addr.block.mode {
            Mode::Managed => self.decide_managed(instance, configured, diagnostics),
            Mode::Data => Ok(self.decide_data(instance, configured)),
        }
    }
}

impl Planner<'_> {
    /// Adds a resource to the plan. Returns the value that other expressions see, and whether the
    /// object changes.
    fn decide_managed(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        let addr = &instance.addr;
        let Some(resource) = self.inputs.registry.find_resource(&addr.block.kind).cloned() else {
            let detail = format!("{addr} has no registered resource type.");
            return Err(diagnostics.error(Diagnostic::bug("Unknown resource type", detail)));
        };
        // The plan leaves this object as it is, so that is how its dependents must see it.
        if !self.targeting.covers(addr) {
            self.skipped.push((addr.clone(), configured.typed.clone()));
            return Ok((self.as_stored(addr, configured, &*resource), false));
        }
        let ManagedChange { mut change, drift, request, importing } = self
            .plan_managed(instance, configured, &*resource)
            .map_err(|diagnostic| diagnostics.error(diagnostic))?;
        if self.options.lost_state.is_some() {
            match lost_state::as_found(change) {
                AsFound::Recorded(without_effect) => change = *without_effect,
                AsFound::LeftOut(planned) => return Ok((visible(&planned, addr), false)),
            }
        }
        if let Some(planned) = change.planned() {
            self.plan.warnings.extend(planned.warnings.iter().cloned());
        }
        let after = change.after().cloned().unwrap_or(Value::NULL);
        let after = visible(&after, addr);
        let is_changed = change.action() != Action::NoOp;
        if is_changed {
            self.configured.insert(addr.clone(), configured.raw.clone());
        }
        let is_resumed = self.stored.get(addr).is_some_and(|it| it.status == Status::Updating);
        let object = PlannedObject {
            drift,
            is_resumed,
            importing,
            ..PlannedObject::new(addr.clone(), change)
        };
        let source = Source {
            instance: Some(instance.place),
            depends_on: self.references[instance.place.node].clone(),
            request: Some(request),
            ..Source::default()
        };
        self.push(object, source);
        Ok((after, is_changed))
    }

    /// Returns the value of a data source, and whether it is left to be read during apply.
    fn decide_data(&mut self, instance: &InstanceAt<'_>, configured: &Configured) -> (Value, bool) {
        let addr = &instance.addr;
        let data_source = self.inputs.registry.find_data_source(&addr.block.kind);
        let is_constant = data_source.is_some_and(|data_source| data_source.is_constant());
        // A result is outdated if it is for other arguments, or a dependency is about to change.
        if let Some((arguments, result)) = self.observed.data.get(addr)
            && *arguments == configured.typed
            && (is_constant || !instance.pending)
        {
            return (result.clone(), false);
        }
        let after = match data_source {
            Some(data_source) => data_source.unread(&configured.typed),
            None => configured.typed.clone(),
        };
        if !self.targeting.covers(addr) {
            return (after, false);
        }
        let object = PlannedObject::new(addr.clone(), Change::Read { after: after.clone() });
        self.push(object, Source { instance: Some(instance.place), ..Source::default() });
        (after, true)
    }

    /// Plans the outputs of the root module.
    fn plan_outputs(&mut self, tables: &Tables) {
        let goal = self.options.goal;
        if goal == Goal::RenewOnly {
            return;
        }
        // If only some objects are destroyed, outputs stay as they are, as in Terraform.
        if goal == Goal::Destroy && self.targeting.is_partial() {
            return;
        }
        let stored_value = |stored: &StoredOutput, like: Option<&Value>| {
            stored.record.value_like(&Type::Any, like).ok()
        };
        let root = ModulePath::default();
        let declared = self.inputs.config.modules.get(&root).map(|module| &module.outputs);
        for name in declared.into_iter().flat_map(|outputs| outputs.keys()) {
            let node = self.config_graph.find(&Node::Output(root.clone(), name.clone()));
            // An output that depends on a skipped object keeps its stored value.
            if node.is_some_and(|node| !self.targeting.covers_value(node)) {
                continue;
            }
            let after = match node.and_then(|node| tables.value(node, 0)) {
                Some(value) if !value.is_null() && goal != Goal::Destroy => Some(value.clone()),
                _ => None,
            };
            let stored = self.state.outputs.get(name);
            let before = stored.and_then(|stored| stored_value(stored, after.as_ref()));
            if before.is_some() || after.is_some() {
                self.plan.outputs.insert(name.clone(), OutputChange { before, after });
            }
        }
        // The remaining stored outputs are removed, unless some may just have been skipped.
        let has_declared = declared.is_some_and(|outputs| !outputs.is_empty());
        if has_declared && self.targeting.is_partial() {
            return;
        }
        for (name, stored) in &self.state.outputs {
            let removal = || OutputChange { before: stored_value(stored, None), after: None };
            self.plan.outputs.entry(name.clone()).or_insert_with(removal);
        }
    }
}
