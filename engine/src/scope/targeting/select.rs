//! Selects the objects that a plan skips.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};

use super::removals::Removals;
use super::{HeldBack, Links, Targeting, matches_any, slot};
use crate::addr::{InstanceAddr, Key, Mode, ModuleInstance};
use crate::config_graph::{ConfigGraph, Node};
use crate::evaluation::{Inputs, NodeRef};
use crate::scope::dependencies::Dependencies;
use crate::scope::{Desired, Extent, Goal, PlanOptions};
use crate::state::State;
use crate::value::{Text, Value};
use crate::world::Host;

/// Why an object is skipped.
#[derive(Clone)]
enum Reason {
    /// The command line excludes it, or something that it needs.
    Excluded,
    /// It needs this host, which is unreachable or excluded.
    Missing(Host),
}

/// How much of a block is in scope.
#[derive(Clone, Copy)]
struct Coverage {
    any_instance: bool,
    every_instance: bool,
}

pub(super) struct Selector<'a> {
    options: &'a PlanOptions,
    inputs: &'a Inputs,
    config_graph: &'a ConfigGraph,
    state: &'a State,
    desired: &'a Desired,
    held_back: &'a BTreeMap<InstanceAddr, HeldBack>,
    dependencies: Dependencies<'a>,
    /// The module and the instance key of each configured cluster member.
    members: BTreeSet<(&'a ModuleInstance, &'a Option<Key>)>,
    /// The hosts that are excluded or unreachable.
    skipped_hosts: BTreeSet<Host>,
    /// The skipped instances, and the blocks that contain them.
    skipped: HashMap<NodeRef, Reason>,
    /// The values that are unknown because a host is skipped, such as `data.host.a.hostname`.
    unknown: HashMap<Text, Reason>,
    /// Those of the unknown values that are attributes of members on missing hosts.
    unknown_of_members: HashSet<Text>,
    /// The missing hosts that each instance does without, because one of its dependencies does.
    done_without: HashMap<NodeRef, BTreeSet<Host>>,
    /// The hosts of each object.
    hosts: BTreeMap<InstanceAddr, BTreeSet<Host>>,
    scope: Targeting,
}

impl<'a> Selector<'a> {
    /// `failed` holds the unreachable hosts.
    pub fn new(
        options: &'a PlanOptions,
        inputs: &'a Inputs,
        config_graph: &'a ConfigGraph,
        state: &'a State,
        desired: &'a Desired,
        failed: &BTreeSet<Host>,
        held_back: &'a BTreeMap<InstanceAddr, HeldBack>,
    ) -> Self {
        let members =
            desired.objects.keys().filter(|addr| inputs.registry.membership(addr).is_some());
        let mut selector = Selector {
            options,
            inputs,
            config_graph,
            state,
            desired,
            held_back,
            dependencies: Dependencies::of(config_graph, &desired.tables),
            members: members.map(|addr| (&addr.module, &addr.key)).collect(),
            skipped_hosts: BTreeSet::new(),
            skipped: HashMap::default(),
            unknown: HashMap::default(),
            unknown_of_members: HashSet::default(),
            done_without: HashMap::default(),
            hosts: BTreeMap::new(),
            scope: Targeting {
                is_partial: true,
                extent: options.extent.clone(),
                goal: options.goal,
                ..Targeting::everything(inputs)
            },
        };
        selector.scope.lost = selector.lost_hosts(failed);
        selector.skipped_hosts = failed.difference(&selector.scope.lost).cloned().collect();
        selector
    }

    /// Returns the unreachable hosts that are no longer in the configuration. If no configured host
    /// is reachable either, the local network may be at fault, so no host is treated as lost.
    fn lost_hosts(&self, failed: &BTreeSet<Host>) -> BTreeSet<Host> {
        if failed.is_empty() {
            return BTreeSet::new();
        }
        let mut declared = BTreeSet::new();
        for addr in self.desired.data.keys().filter(|addr| self.reads_host(addr)) {
            let hosts = self.hosts_of_data(addr);
            if hosts.is_empty() {
                // This data source's host is unknown, so it could be any of the unreachable hosts.
                return BTreeSet::new();
            }
            declared.extend(hosts);
        }
        // An object that lists members still has their hosts from the state.
        let lists_members = |addr: &InstanceAddr| {
            let resource = self.inputs.registry.find_resource(&addr.block.kind);
            resource.is_some_and(|resource| resource.whole_cluster().is_some())
        };
        for (addr, attrs) in self.desired.objects.iter().filter(|(addr, _)| !lists_members(addr)) {
            let asks = self.inputs.registry.look(addr, attrs).into_iter();
            declared.extend(asks.map(|ask| ask.host));
        }
        let none_is_reachable = declared.is_subset(failed);
        if none_is_reachable {
            return BTreeSet::new();
        }
        failed.difference(&declared).cloned().collect()
    }

    /// Returns the scope: what `-target` selects, if it is used, except what must be skipped.
    pub fn select(mut self) -> Targeting {
        self.skip_excluded_hosts();
        if !self.skipped_hosts.is_empty() {
            self.scope.missing = self.skipped_hosts.union(&self.scope.lost).cloned().collect();
        }
        let managed = self.blocks(Mode::Managed);
        for (node, module) in &managed {
            self.mark_skipped(*node, *module);
        }
        let targeted = self.targets_with_dependencies();
        let no_instances = Coverage { any_instance: false, every_instance: true };
        let mut coverage = vec![no_instances; self.config_graph.nodes.len()];
        for (node, module) in managed {
            for instance in self.instances(node, module) {
                let is_wanted = match &targeted {
                    Some(targeted) => targeted.contains(&instance),
                    None => true,
                };
                let reason = self.skipped.get(&instance).cloned();
                let is_covered = is_wanted && reason.is_none();
                coverage[node].any_instance |= is_covered;
                coverage[node].every_instance &= is_covered;
                let Some(addr) = self.desired.places.get(&instance) else { continue };
                if !is_covered {
                    self.scope.skipped.insert(addr.clone());
                }
                if matches!(reason, Some(Reason::Missing(_))) {
                    self.scope.skipped_for_host.insert(addr.clone());
                }
                // A host is not to blame for an object that `-target` leaves out anyway.
                if is_wanted && let Some(reason) = reason {
                    self.record_if_unreachable(addr, reason);
                }
            }
        }
        self.keep_stored();
        self.limit_queried_hosts(&mut coverage);
        let partly_covered = propagate_scope(self.config_graph, |node| coverage[node].any_instance);
        self.scope.out_of_scope =
            partly_covered.into_iter().map(|is_covered| !is_covered).collect();
        self.scope.fully_covered =
            propagate_scope(self.config_graph, |node| coverage[node].every_instance);
        self.scope
    }

    /// Lists a skipped object under the unreachable host that is the reason, if one is.
    fn record_if_unreachable(&mut self, addr: &InstanceAddr, reason: Reason) {
        let Reason::Missing(host) = reason else { return };
        if let Some(HeldBack { rule, .. }) = self.held_back.get(addr) {
            self.scope.rules.entry(host.clone()).or_default().insert(rule.clone());
        }
        if !self.scope.excluded.contains(&host) {
            self.scope.unreached.entry(host).or_default().insert(addr.clone());
        }
    }

    /// Returns the blocks in the order of their dependencies, each with an instance of its module.
    fn blocks(&self, mode: Mode) -> Vec<(usize, usize)> {
        let mut blocks = Vec::new();
        for &node in &self.config_graph.order {
            let Node::Block(_, addr) = &self.config_graph.nodes[node] else { continue };
            if addr.mode == mode {
                blocks.extend((0..self.dependencies.modules(node)).map(|module| (node, module)));
            }
        }
        blocks
    }

    /// Returns the instances of a block, or the block itself if it has none.
    fn instances(&self, node: usize, module: usize) -> Vec<NodeRef> {
        let places = self.desired.tables.instance_refs(node, module);
        let instances: Vec<NodeRef> = places.map(NodeRef::Instance).collect();
        if instances.is_empty() { vec![NodeRef::Block(node, module)] } else { instances }
    }

    /// Marks the hosts of excluded data sources as skipped, and the results of data sources on
    /// skipped hosts as unknown.
    fn skip_excluded_hosts(&mut self) {
        for addr in self.desired.data.keys() {
            let hosts = self.hosts_of_data(addr);
            if self.is_excluded(addr) {
                for host in &hosts {
                    self.scope.excluded.insert(host.clone());
                    self.skipped_hosts.insert(host.clone());
                }
            }
            if let Some(host) = hosts.into_iter().find(|host| self.skipped_hosts.contains(host)) {
                let reason = Reason::Missing(host);
                self.mark_unknown(addr, &reason);
                self.record_if_unreachable(addr, reason);
            }
        }
    }

    /// Records which instances of a block are skipped. Their dependencies must already have been
    /// processed.
    fn mark_skipped(&mut self, node: usize, module: usize) {
        for instance in self.instances(node, module) {
            let addr = self.desired.places.get(&instance);
            let direct_reason = addr.and_then(|addr| self.own_reason(addr));
            let reason = direct_reason.or_else(|| self.dependency_reason(instance));
            let Some(reason) = reason else { continue };
            // A skipped object has the values in the state. One that is not there yet has none.
            if let Some(addr) = addr
                && !self.state.objects.contains_key(addr)
            {
                self.mark_unknown(addr, &reason);
                if self.inputs.registry.membership(addr).is_some()
                    && self.missing_host_of(addr, &reason).is_some()
                {
                    self.unknown_of_members.extend(self.attrs_of(addr));
                }
            }
            self.skipped.insert(NodeRef::Block(node, module), reason.clone());
            self.skipped.insert(instance, reason);
        }
    }

    /// Returns the reason to skip an object because a dependency is skipped. An object can still be
    /// destroyed when its dependency is skipped.
    ///
    /// An object that spans hosts goes on without a dependency that belongs to a missing host, and
    /// is recorded as incomplete. Otherwise one dead node would block the change of its cluster.
    fn dependency_reason(&mut self, instance: NodeRef) -> Option<Reason> {
        if self.options.goal == Goal::Destroy {
            return None;
        }
        let needs = self.needs(instance);
        if !needs.iter().any(|dependency| self.skipped.contains_key(dependency)) {
            return None;
        }
        let spanning = self.desired.places.get(&instance).filter(|addr| self.goes_on(addr));
        let done_without = self.hosts_missing_from_any(&needs);
        for dependency in needs {
            for skipped in self.instances_in(dependency) {
                let Some(reason) = self.skipped.get(&skipped).cloned() else { continue };
                let Some(addr) = self.desired.places.get(&skipped) else { return Some(reason) };
                let Some(host) = self.missing_host_of(addr, &reason) else { return Some(reason) };
                if let Some(spanning) = spanning {
                    self.scope.incomplete.entry(spanning.clone()).or_default().insert(host);
                    continue;
                }
                // An object that follows a cluster and "all of its nodes" follows those that the
                // cluster has. One that names a node needs that node.
                let is_one_of_many = matches!(dependency, NodeRef::Block(..)) && addr.key.is_some();
                if is_one_of_many && done_without.contains(&host) {
                    continue;
                }
                return Some(reason);
            }
        }
        self.done_without.insert(instance, done_without);
        None
    }

    /// Returns the instances that a dependency stands for.
    fn instances_in(&self, dependency: NodeRef) -> Vec<NodeRef> {
        match dependency {
            NodeRef::Block(node, module) => self.instances(node, module),
            _ => vec![dependency],
        }
    }

    /// Returns the hosts without which any of these dependencies goes on.
    fn hosts_missing_from_any(&self, dependencies: &[NodeRef]) -> BTreeSet<Host> {
        let mut hosts = BTreeSet::new();
        for instance in dependencies.iter().flat_map(|dependency| self.instances_in(*dependency)) {
            hosts.extend(self.done_without.get(&instance).into_iter().flatten().cloned());
            let Some(addr) = self.desired.places.get(&instance) else { continue };
            hosts.extend(self.scope.incomplete.get(addr).into_iter().flatten().cloned());
        }
        hosts
    }

    /// Returns true for an object that is not skipped because some of its hosts are missing. Only a
    /// converging plan does with a part of the hosts: a destroyed cluster must stop everywhere.
    fn goes_on(&self, addr: &InstanceAddr) -> bool {
        self.options.goal == Goal::Converge
            && self.inputs.registry.spans_hosts(addr)
            && self.desired.objects.contains_key(addr)
    }

    /// Returns the missing host for which an object is skipped, if the object belongs to that host.
    fn missing_host_of(&self, addr: &InstanceAddr, reason: &Reason) -> Option<Host> {
        let Reason::Missing(host) = reason else { return None };
        // It belongs to all of its hosts, so skipping it also affects those that respond.
        if self.inputs.registry.spans_hosts(addr) {
            return None;
        }
        let is_queried_there = self.hosts.get(addr).is_some_and(|hosts| hosts.contains(host));
        // An object has no queries while a path is unknown, as one that depends on its host is.
        let configured = self.desired.objects.get(addr).and_then(Host::of_object);
        let belongs_to_host = is_queried_there || configured.as_ref() == Some(host);
        belongs_to_host.then(|| host.clone())
    }

    /// Returns an object's dependencies. The objects of a member do not depend on a block that has
    /// instances only for other members.
    fn needs(&self, instance: NodeRef) -> Vec<NodeRef> {
        let addr = self.desired.places.get(&instance);
        let belongs_to_member =
            addr.is_some_and(|addr| self.members.contains(&(&addr.module, &addr.key)));
        let mut needs = self.dependencies.of_object(instance);
        if belongs_to_member {
            needs.retain(|dependency| !self.dependencies.is_for_siblings(instance, *dependency));
        }
        needs
    }

    /// Returns why an object is skipped for its own sake: it is excluded or held back, is on a
    /// skipped host, or has an attribute that stays unknown. Also records the object's hosts.
    fn own_reason(&mut self, addr: &InstanceAddr) -> Option<Reason> {
        let hosts = self.hosts_of(addr);
        let missing: BTreeSet<Host> = hosts.intersection(&self.skipped_hosts).cloned().collect();
        self.hosts.insert(addr.clone(), hosts);
        if self.is_excluded(addr) {
            return Some(Reason::Excluded);
        }
        if let Some(HeldBack { host, .. }) = self.held_back.get(addr) {
            return Some(Reason::Missing(host.clone()));
        }
        let mut awaited = self.awaited_by(addr);
        if self.goes_on(addr) {
            if !missing.is_empty() {
                self.scope.incomplete.insert(addr.clone(), missing);
            }
            awaited.retain(|value| !self.unknown_of_members.contains(value));
        } else if let Some(host) = missing.into_iter().next() {
            return Some(Reason::Missing(host));
        }
        awaited.iter().find_map(|value| self.unknown.get(value)).cloned()
    }

    /// Returns the names of the unknown values that an object's attributes wait for.
    fn awaited_by(&self, addr: &InstanceAddr) -> Vec<Text> {
        let Some(attrs) = self.desired.objects.get(addr).and_then(Value::entries) else {
            return Vec::new();
        };
        attrs.values().filter_map(Value::waits_for).map(|cause| cause.to_string().into()).collect()
    }

    fn is_excluded(&self, addr: &InstanceAddr) -> bool {
        matches!(&self.options.extent, Extent::Except(targets) if matches_any(targets, addr))
    }

    fn reads_host(&self, addr: &InstanceAddr) -> bool {
        self.inputs.registry.find_data_source(&addr.block.kind).is_none_or(|data| data.reads_host())
    }

    /// Returns the hosts that a data source reads.
    fn hosts_of_data(&self, addr: &InstanceAddr) -> Vec<Host> {
        let Some(source) = self.inputs.registry.find_data_source(&addr.block.kind) else {
            return Vec::new();
        };
        let Some(config) = self.desired.data.get(addr) else { return Vec::new() };
        source.look(&config.typed).into_iter().map(|ask| ask.host).collect()
    }

    /// Returns the hosts that an object is on, according to the configuration and the state.
    fn hosts_of(&self, addr: &InstanceAddr) -> BTreeSet<Host> {
        let registry = &self.inputs.registry;
        let stored = self.state.objects.get(addr);
        let stored = stored.and_then(|stored| stored.value(addr, registry));
        let desired = self.desired.objects.get(addr);
        let asks = stored.iter().chain(desired).flat_map(|attrs| registry.look(addr, attrs));
        asks.map(|ask| ask.host).collect()
    }

    /// Returns the names by which unknown values refer to an object's attributes.
    fn attrs_of(&self, addr: &InstanceAddr) -> Vec<Text> {
        let schema = self.inputs.registry.schema(addr.block.mode, &addr.block.kind);
        let attrs = schema.into_iter().flat_map(|schema| &schema.attrs);
        attrs.map(|attr| format!("{addr}.{}", attr.name).into()).collect()
    }

    fn mark_unknown(&mut self, addr: &InstanceAddr, reason: &Reason) {
        self.unknown.extend(self.attrs_of(addr).into_iter().map(|name| (name, reason.clone())));
    }

    /// Returns the targets and their transitive dependencies, if `-target` is used.
    fn targets_with_dependencies(&self) -> Option<HashSet<NodeRef>> {
        let Extent::Only(targets) = &self.options.extent else { return None };
        let mut queue = Vec::new();
        for (instance, addr) in &self.desired.places {
            if matches_any(targets, addr) {
                queue.push(*instance);
            }
        }
        // A block without instances has no address to match, but can still be a target.
        for (node, module) in self.blocks(Mode::Managed) {
            let Some(block) = self.config_graph.nodes[node].block() else { continue };
            let has_instances = self.desired.tables.instance_refs(node, module).next().is_some();
            if !has_instances && targets.iter().any(|target| target.touches(&block)) {
                queue.push(NodeRef::Block(node, module));
            }
        }
        let mut reached = HashSet::default();
        while let Some(node_ref) = queue.pop() {
            if !reached.insert(node_ref) {
                continue;
            }
            queue.extend(self.needs(node_ref));
            if let NodeRef::Block(node, module) = node_ref {
                queue.extend(self.instances(node, module));
            }
        }
        Some(reached)
    }

    /// Keeps the skipped objects in the state, along with their dependencies and dependents.
    /// That applies to excluded objects. One that waits for a missing host keeps only what
    /// `keep_waiting` holds back, so that other removals can go on. With `destroy`, both kinds keep
    /// their dependencies, and neither keeps its dependents.
    fn keep_stored(&mut self) {
        let state = self.state;
        let declared: HashSet<&InstanceAddr> = self.desired.places.values().collect();
        let mut skipped = BTreeMap::new();
        for addr in state.objects.keys() {
            if declared.contains(addr) || self.scope.removed.contains(addr) {
                continue;
            }
            if let Some(reason) = self.own_reason(addr) {
                self.record_if_unreachable(addr, reason.clone());
                skipped.insert(addr, reason);
            }
        }
        for (instance, reason) in &self.skipped {
            let Some(addr) = self.desired.places.get(instance) else { continue };
            if state.objects.contains_key(addr) {
                skipped.insert(addr, reason.clone());
            }
        }
        let mut staying = Vec::new();
        let mut waiting = BTreeMap::new();
        for (addr, reason) in skipped {
            match reason {
                // Only `destroy` keeps all that such an object depends on. A renewal that did would
                // skip the certificates of every host.
                Reason::Missing(host) if self.options.goal != Goal::Destroy => {
                    waiting.insert(addr, host);
                }
                Reason::Missing(_) | Reason::Excluded => staying.push(slot(addr)),
            }
        }
        let to_dependencies = Links::new(state, |dependent, dependency| (dependent, dependency));
        let to_dependents = Links::new(state, |dependent, dependency| (dependency, dependent));
        // An object that stays must not lose what it uses.
        self.scope.kept = to_dependencies.reach(staying.iter().cloned());
        // `destroy` removes dependents first, so it can remove those of an object that stays.
        if self.options.goal != Goal::Destroy {
            self.scope.kept.extend(to_dependents.reach(staying.iter().cloned()));
        }
        self.scope.kept.extend(staying);
        let targets = state.objects.keys().filter(|addr| matches_any(self.options.targets(), addr));
        self.scope.dependents = to_dependents.reach(targets.map(|addr| (addr.config(), None)));
        self.keep_waiting(&waiting, &declared);
    }

    /// Keeps the stored objects that are `waiting` for a missing host, and holds back the removals
    /// that would be unsafe without that host.
    fn keep_waiting(
        &mut self,
        waiting: &BTreeMap<&InstanceAddr, Host>,
        declared: &HashSet<&InstanceAddr>,
    ) {
        if self.scope.missing.is_empty() {
            return;
        }
        self.scope.waiting = waiting.keys().map(|addr| (*addr).clone()).collect();
        let stored = self.state.objects.keys();
        let removed = stored.filter(|addr| !declared.contains(addr));
        let removed: Vec<_> = removed.filter(|addr| self.scope.covers_stored(addr)).collect();
        if self.options.goal != Goal::Converge || removed.is_empty() {
            return;
        }
        let removals = Removals::new(self.state, &self.inputs.registry, &self.scope.lost, removed);
        for (addr, held_back) in removals.held_back(waiting, &self.scope.incomplete) {
            let HeldBack { host, rule } = held_back;
            self.scope.rules.entry(host.clone()).or_default().insert(rule);
            self.record_if_unreachable(&addr, Reason::Missing(host));
            self.scope.waiting.insert(addr);
        }
    }

    /// Skips the data sources of hosts that no object in scope is on or depends on.
    fn limit_queried_hosts(&mut self, coverage: &mut [Coverage]) {
        let mut has_covered_object: BTreeMap<&Host, bool> = BTreeMap::new();
        let mut awaited: BTreeSet<Text> = BTreeSet::new();
        for (addr, hosts) in &self.hosts {
            let is_covered = !self.scope.skipped.contains(addr);
            for host in hosts {
                *has_covered_object.entry(host).or_default() |= is_covered;
            }
            if is_covered {
                awaited.extend(self.awaited_by(addr));
            }
        }
        let mut unqueried = Vec::new();
        for (node, module) in self.blocks(Mode::Data) {
            coverage[node].any_instance = true;
            for instance in self.instances(node, module) {
                let Some(addr) = self.desired.places.get(&instance) else { continue };
                if !self.is_queried(addr, &has_covered_object, &awaited) {
                    coverage[node].every_instance = false;
                    unqueried.push(addr.clone());
                }
            }
        }
        self.scope.skipped.extend(unqueried);
    }

    /// Returns true if the plan reads a data source. `has_covered_object` has the hosts with any
    /// object, and `awaited` the unknown values that the objects in scope wait for.
    fn is_queried(
        &self,
        addr: &InstanceAddr,
        has_covered_object: &BTreeMap<&Host, bool>,
        awaited: &BTreeSet<Text>,
    ) -> bool {
        let is_awaited = || self.attrs_of(addr).iter().any(|name| awaited.contains(name));
        if !self.reads_host(addr) {
            // Its arguments stay unknown if they depend on a host that is not queried.
            let has_arguments =
                self.desired.data.get(addr).is_some_and(|data| data.raw.is_wholly_known());
            return has_arguments || is_awaited();
        }
        let hosts = self.hosts_of_data(addr);
        if hosts.iter().any(|host| self.skipped_hosts.contains(host)) {
            return false;
        }
        // A host without any object is left out by `-target`, but not by `-exclude`.
        let is_needed = match &self.options.extent {
            Extent::All => true,
            Extent::Only(targets) => {
                matches_any(targets, addr)
                    || hosts.iter().any(|host| has_covered_object.get(host) == Some(&true))
            }
            Extent::Except(_) => {
                hosts.iter().any(|host| has_covered_object.get(host) != Some(&false))
            }
        };
        is_needed || is_awaited()
    }
}

/// Returns, for each node, whether all blocks that it depends on are `inside`. For a block, returns
/// whether the block itself is.
fn propagate_scope(config_graph: &ConfigGraph, inside: impl Fn(usize) -> bool) -> Vec<bool> {
    let mut is_inside = vec![true; config_graph.nodes.len()];
    for &node in &config_graph.order {
        is_inside[node] = match &config_graph.nodes[node] {
            Node::Block(..) => inside(node),
            _ => config_graph.graph.dependencies(node).all(|on| is_inside[on]),
        };
    }
    is_inside
}
