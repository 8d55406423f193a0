//! Creates a plan from the configuration, the state and the observations. Planning is pure.

mod change;
mod checks;
mod deposed;
mod destruction;
mod existing_files;
mod lost_hosts;
mod machines;
mod member_data;
mod member_inputs;
mod member_types;
mod members;
mod orphans;
mod passed_names;
mod removed_modules;
mod renewal;
mod request;
mod returned_hosts;
mod safety;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};

pub use member_data::MemberAction;
pub(crate) use member_data::refuse_actions;
pub use member_inputs::Reader;
pub(crate) use members::observed_clusters;
pub use request::Request;

use super::{
    Action, Change, Desired, Extent, Goal, OutputChange, Plan, PlanOptions, PlannedObject,
    Targeting, UnreachableHost,
};
use crate::addr::{ConfigAddr, InstanceAddr, Mode, ModulePath};
use crate::config_graph::{ConfigGraph, Node};
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::evaluation::{
    Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler, InstanceRef, Tables,
    visible,
};
use crate::lost_host::DecodedHost;
use crate::observed::Observed;
use crate::quorum::{ObservedCluster, ObservedMember};
use crate::refactor::Prior;
use crate::state::{LostHost, State, Stored, StoredOutput, known, reconnected};
use crate::value::{Text, Type, Value};
use crate::world::{Host, WorldError};
use change::create_before_destroy;
use members::{ClustersByMember, Turns};
use safety::Scope;

/// A plan together with the data needed to apply it.
pub struct Planning {
    /// The plan.
    pub plan: Plan,
    /// The results of the evaluation. Unknown values are evaluated again during apply.
    pub tables: Tables,
    /// The source of each object of the plan, in the same order.
    pub sources: Vec<Source>,
    /// Members that the plan would change but whose cluster has not been probed. If there are any,
    /// the caller must probe them and plan again.
    pub unprobed: BTreeSet<InstanceAddr>,
    /// Index pairs of an old object and the object to be created at its path. The old object is
    /// destroyed first.
    pub removed_before: Vec<(usize, usize)>,
    /// The clusters that have a member on a host that the plan changes.
    pub clusters: Vec<Arc<ObservedCluster>>,
    /// The members of these clusters as they were probed. Apply probes them again.
    pub assumed: BTreeMap<InstanceAddr, ObservedMember>,
    /// What the plan does with the members' data. Apply asks again whether that is allowed.
    pub member_actions: Vec<MemberAction>,
    /// The hosts that the plan gives up, by address. Apply records them first.
    pub lost_hosts: BTreeMap<Text, LostHost>,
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
    let prior = Prior::of(recorded).readdressed(&observed.renamed);
    observed.remarks.iter().for_each(|(_, remark)| diagnostics.push(remark.clone()));
    let machines = observed.machines(&inputs.registry);
    machines::check(&machines, diagnostics);
    let (state, reconnected) = reconnected(&prior.state, &machines);
    let failed: BTreeSet<Host> = observed.failed.keys().cloned().collect();
    let is_partial = options.extent != Extent::All || !failed.is_empty();
    let has_restore = state.clusters.iter().any(|record| record.unfinished_restore().is_some());
    let desired = (is_partial || has_restore)
        .then(|| Desired::find(inputs, config_graph, &state, observed, options));
    let targeting = desired.as_ref().map_or_else(
        || Targeting::everything(inputs),
        |desired| Targeting::of(options, inputs, config_graph, &state, desired, &failed),
    );
    if options.goal == Goal::Converge && member_types::are_mixed(inputs, &state) {
        let desired = Desired::find(inputs, config_graph, &state, observed, options);
        if let Some(error) = member_types::check(inputs, &state, &desired) {
            return Err(diagnostics.error(error));
        }
    }
    if let Some(desired) = &desired {
        let scope = (options, &targeting);
        diagnostics.extend_with(checks::unfinished_restore(
            &state,
            &inputs.registry,
            desired,
            scope,
        ));
    }
    diagnostics.reported()?;
    let mut lost_hosts = state.decode_lost_hosts(&inputs.registry);
    // What a removed module has left on a lost host is forgotten with it, and never cleaned up.
    for lost in &mut lost_hosts {
        lost.objects.retain(|object| !targeting.removed().contains(object.original));
    }
    lost_hosts.retain(|lost| !lost.objects.is_empty());
    let planner = || {
        let mut planner =
            Planner::new(inputs, config_graph, &state, &lost_hosts, observed, options, &targeting);
        planner.plan.machines = known(&prior.state, &machines);
        planner
    };
    let before = diagnostics.clone();
    let mut first = planner();
    let tables = first.changes(&prior, &reconnected, diagnostics)?;
    if first.plan.rollouts.is_empty() {
        return first.finish(tables, recorded, diagnostics);
    }
    // Plan again: a member's steps depend on the membership at its position in the rollout.
    *diagnostics = before;
    let mut second = Planner { turns: first.turns(), ..planner() };
    let tables = second.changes(&prior, &reconnected, diagnostics)?;
    second.finish(tables, recorded, diagnostics)
}

struct Planner<'a> {
    inputs: &'a Inputs,
    config_graph: &'a ConfigGraph,
    state: &'a State,
    /// An index of the objects in the state, for faster lookup.
    stored: HashMap<&'a InstanceAddr, &'a Stored>,
    /// The hosts that earlier plans have given up.
    lost_hosts: &'a [DecodedHost<'a>],
    /// The hosts that this plan gives up, by address.
    newly_lost: BTreeMap<Text, LostHost>,
    observed: &'a Observed,
    clusters: ClustersByMember,
    turns: Turns,
    options: &'a PlanOptions,
    targeting: &'a Targeting,
    /// Blocks whose new objects are created before the old ones are removed.
    create_before_destroy: BTreeSet<ConfigAddr>,
    references: Vec<Arc<BTreeSet<ConfigAddr>>>,
    visited: HashSet<InstanceAddr>,
    /// The configuration of each object that changes.
    configured: HashMap<InstanceAddr, Value>,
    /// The configuration of each object that the plan does not cover.
    skipped: Vec<(InstanceAddr, Value)>,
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
        };
        let failed = observed.failed.iter().filter(|(host, _)| !targeting.is_lost(host));
        let plan = Plan {
            base: (state.lineage.clone(), state.serial),
            options: options.clone(),
            unreached: failed.map(to_unreachable).collect(),
            ..Plan::default()
        };
        let references = config_graph.mentioned_blocks();
        Planner {
            inputs,
            config_graph,
            state,
            stored: state.objects.iter().collect(),
            lost_hosts,
            newly_lost: BTreeMap::new(),
            observed,
            clusters: observed_clusters(
                observed.members.clone().unwrap_or_default(),
                observed,
                lost_hosts,
                &inputs.registry,
                options,
            ),
            turns: Turns::default(),
            options,
            targeting,
            create_before_destroy: create_before_destroy(&inputs.config, config_graph, &references),
            references,
            visited: HashSet::default(),
            configured: HashMap::default(),
            skipped: Vec::new(),
            plan,
            sources: Vec::new(),
            removed_before: Vec::new(),
        }
    }

    /// Plans the change of each object and orders the member changes.
    ///
    /// Declared objects are planned first, because orphans are only known afterwards. Member
    /// changes are ordered last, because they refer to objects by index and deferring data sources
    /// removes entries from the list.
    fn changes(
        &mut self,
        prior: &Prior,
        reconnected: &BTreeSet<InstanceAddr>,
        diagnostics: &mut Diagnostics,
    ) -> Result<Tables, Reported> {
        let mut evaluator = Evaluator::new(self.inputs, self.config_graph, EvalMode::Strict);
        evaluator.errors_ignored = self.targeting.out_of_scope();
        if self.options.goal != Goal::Destroy {
            self.check_peer_urls().map_or(Ok(()), |error| Err(diagnostics.error(error)))?;
            evaluator.run(self, diagnostics);
            self.explain_existing_files(diagnostics);
            diagnostics.reported()?;
        }
        if self.options.goal == Goal::Converge {
            self.refuse_destruction(diagnostics);
            diagnostics.reported()?;
        }
        self.orphans(diagnostics);
        self.record_new_connections(&prior.state, reconnected);
        self.record_lost_hosts();
        self.plan_returned_hosts();
        self.outputs(&evaluator.tables);
        for object in &mut self.plan.objects {
            object.moved_from = prior.moved_from.get(&object.addr).cloned();
        }
        self.check_cli_addresses(prior, diagnostics);
        if self.options.goal == Goal::Converge {
            self.check_imports(&evaluator, diagnostics);
        }
        diagnostics.reported()?;
        self.plan_rollouts(diagnostics);
        Ok(evaluator.tables)
    }

    /// Orders objects that take over another object's path, and checks the plan as a whole.
    ///
    /// Deposed objects are handled first, because some of them end up only being forgotten. Objects
    /// that move to another host are handled last, because their order depends on the rest.
    fn finish(
        mut self,
        tables: Tables,
        recorded: &State,
        diagnostics: &mut Diagnostics,
    ) -> Result<Planning, Reported> {
        // If members must be probed first, these checks run on the second plan.
        let is_final = self.observed.members.is_some() || self.unprobed().is_empty();
        if is_final {
            self.refuse_unprobed(diagnostics);
            self.check_clocks(diagnostics);
        }
        self.order_after_deposed();
        self.order_after_moved();
        self.create_relocated_first();
        self.protect_member_inputs();
        self.annotate(&tables);
        super::check::check(&self.plan, &self.inputs.registry, diagnostics);
        diagnostics.reported()?;
        let unprobed = self.unprobed();
        let (clusters, assumed) = self.affected_clusters();
        let member_actions = self.member_actions();
        let Planner { plan, sources, removed_before, inputs, config_graph, state, .. } = self;
        let lost_hosts = self.newly_lost;
        let mut planning = Planning {
            plan,
            tables,
            sources,
            unprobed,
            removed_before,
            clusters,
            assumed,
            member_actions,
            lost_hosts,
        };
        if is_final {
            let (visited, targeting) = (&self.visited, self.targeting);
            let scope = Scope { inputs, config_graph, recorded, state, visited, targeting };
            let (findings, safeguards) = scope.verify(&planning, &self.clusters);
            planning.plan.safeguards = safeguards;
            findings.into_iter().for_each(|finding| diagnostics.push(finding));
        }
        // The objects of removed modules keep running, so the verifier has seen them as unchanged.
        removed_modules::forget(&mut planning, state, inputs, self.targeting, diagnostics);
        diagnostics.reported().map(|()| planning)
    }

    /// Replaces the errors about files that already exist with one that gives their cause.
    fn explain_existing_files(&self, diagnostics: &mut Diagnostics) {
        if diagnostics.iter().all(|error| error.obstacle.is_none()) {
            return;
        }
        match self.passed_name_error() {
            Some(cause) => {
                diagnostics.retain(|error| error.obstacle.is_none());
                diagnostics.push(cause);
            }
            None => existing_files::explain_obstacles(diagnostics),
        }
    }

    /// Adds what only a reviewer needs.
    fn annotate(&mut self, tables: &Tables) {
        let (plan, config) = (&mut self.plan, &*self.inputs.config);
        plan.upgraded_from = self.state.upgraded_from().cloned();
        plan.causes = super::cause::of(config, plan, &self.configured);
        let config = (config, self.config_graph);
        plan.builtin = super::builtin_modules::objects(config, tables, plan, &self.sources);
        plan.previously_reviewed = super::builtin_modules::previous_values(plan, self.state);
        let first =
            self.clusters.iter().filter(|(addr, of)| of.members.keys().next() == Some(addr));
        plan.conditions = first.map(|(addr, of)| (addr.clone(), of.condition.clone())).collect();
        // New members of a running cluster copy its data, so they do not start empty.
        let bootstraps = |member| self.clusters.get(member).is_some_and(|cluster| cluster.is_new());
        let earlier = self.observed.earlier_data.iter().filter(|found| bootstraps(&found.member));
        plan.earlier_data = earlier.cloned().collect();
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
        at: &InstanceAt<'_>,
        configured: &Configured,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        match at.addr.block.mode {
            Mode::Managed => self.managed(at, configured, diagnostics),
            Mode::Data => Ok(self.data(at, configured)),
        }
    }
}

impl Planner<'_> {
    fn managed(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        let Some(resource) = self.inputs.registry.find_resource(&at.addr.block.kind).cloned()
        else {
            let detail = format!("{} has no registered resource type.", at.addr);
            return Err(diagnostics.error(Diagnostic::bug("Unknown resource type", detail)));
        };
        if !self.targeting.covers(&at.addr) {
            self.skipped.push((at.addr.clone(), configured.typed.clone()));
            return Ok((self.as_stored(&at.addr, configured, &*resource), false));
        }
        let (change, drift, request, importing) = self
            .plan_managed(at, configured, &*resource)
            .map_err(|diagnostic| diagnostics.error(diagnostic))?;
        if let Some(planned) = change.planned() {
            self.plan.warnings.extend(planned.warnings.iter().cloned());
        }
        let after = change.after().cloned().unwrap_or(Value::NULL);
        let after = visible(&after, &at.addr);
        let changes = change.action() != Action::NoOp;
        if changes {
            self.configured.insert(at.addr.clone(), configured.raw.clone());
        }
        let (addr, moved_from) = (at.addr.clone(), None);
        let object = PlannedObject { addr, change, drift, moved_from, importing };
        let depends_on = self.references[at.place.node].clone();
        let instance = Some(at.place);
        let source = Source { instance, depends_on, request: Some(request), ..Source::default() };
        self.push(object, source);
        Ok((after, changes))
    }

    fn data(&mut self, at: &InstanceAt<'_>, configured: &Configured) -> (Value, bool) {
        let read = self.observed.data.get(&at.addr);
        let known = read.filter(|(config, _)| *config == configured.typed && !at.pending);
        if let Some((_, result)) = known {
            return (result.clone(), false);
        }
        let source = self.inputs.registry.find_data_source(&at.addr.block.kind);
        let after =
            source.map_or_else(|| configured.typed.clone(), |s| s.unread(&configured.typed));
        if !self.targeting.covers(&at.addr) {
            return (after, false);
        }
        let change = Change::Read { after: after.clone() };
        let object = PlannedObject::new(at.addr.clone(), change);
        self.push(object, Source { instance: Some(at.place), ..Source::default() });
        (after, true)
    }

    /// Plans the outputs of the root module.
    fn outputs(&mut self, tables: &Tables) {
        let goal = self.options.goal;
        // If only some objects are destroyed, outputs stay as they are, as in Terraform.
        if goal == Goal::RenewOnly || goal == Goal::Destroy && self.targeting.is_partial() {
            return;
        }
        let root = ModulePath::default();
        let before = |stored: &StoredOutput, like: Option<&Value>| {
            stored.record.value_like(&Type::Any, like).ok()
        };
        let declared = self.inputs.config.modules.get(&root).map(|module| &module.outputs);
        for name in declared.into_iter().flat_map(|outputs| outputs.keys()) {
            let node = self.config_graph.find(&Node::Output(root.clone(), name.clone()));
            if node.is_some_and(|node| !self.targeting.covers_value(node)) {
                continue;
            }
            let after = node.and_then(|node| tables.value(node, 0)).filter(|v| !v.is_null());
            let after = after.filter(|_| goal != Goal::Destroy).cloned();
            let before = self.state.outputs.get(name).and_then(|o| before(o, after.as_ref()));
            if before.is_some() || after.is_some() {
                self.plan.outputs.insert(name.clone(), OutputChange { before, after });
            }
        }
        let all = declared.is_none_or(BTreeMap::is_empty) || !self.targeting.is_partial();
        for (name, stored) in self.state.outputs.iter().filter(|_| all) {
            let gone = || OutputChange { before: before(stored, None), after: None };
            self.plan.outputs.entry(name.clone()).or_insert_with(gone);
        }
    }
}
