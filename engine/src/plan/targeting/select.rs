//! Selects the objects that a plan skips.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};

use super::{Links, Targeting, matches_any, slot};
use crate::addr::{InstanceAddr, Key, Mode, ModuleInstance};
use crate::config_graph::{ConfigGraph, Node};
use crate::evaluation::{Inputs, NodeRef};
use crate::plan::dependencies::Dependencies;
use crate::plan::{Desired, Extent, Goal, PlanOptions};
use crate::state::State;
use crate::value::{Text, Value};
use crate::world::Host;

/// Why an object is skipped: an unreachable host, or `None` for a command-line exclusion.
type Reason = Option<Host>;

pub(super) struct Selector<'a> {
    options: &'a PlanOptions,
    inputs: &'a Inputs,
    config_graph: &'a ConfigGraph,
    state: &'a State,
    desired: &'a Desired,
    dependencies: Dependencies<'a>,
    /// The module and the instance key of each configured cluster member.
    members: BTreeSet<(&'a ModuleInstance, &'a Option<Key>)>,
    /// The hosts that are excluded or unreachable.
    skipped_hosts: BTreeMap<Host, Reason>,
    /// The skipped instances, and the blocks that contain them.
    skipped: HashMap<NodeRef, Reason>,
    /// The values that are unknown because a host is skipped, such as `data.host.a.hostname`.
    unknown: HashMap<Text, Reason>,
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
    ) -> Self {
        let members = desired.objects.keys().filter(|of| inputs.registry.membership(of).is_some());
        let mut selector = Selector {
            options,
            inputs,
            config_graph,
            state,
            desired,
            dependencies: Dependencies::of(config_graph, &desired.tables),
            members: members.map(|addr| (&addr.module, &addr.key)).collect(),
            skipped_hosts: BTreeMap::new(),
            skipped: HashMap::default(),
            unknown: HashMap::default(),
            hosts: BTreeMap::new(),
            scope: Targeting {
                is_partial: true,
                extent: options.extent.clone(),
                goal: options.goal,
                ..Targeting::everything(inputs)
            },
        };
        selector.scope.lost = selector.lost_hosts(failed);
        let failed = failed.difference(&selector.scope.lost).cloned();
        selector.skipped_hosts = failed.map(|host| (host.clone(), Some(host))).collect();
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
            resource.is_some_and(|resource| resource.waits_for_members())
        };
        for (addr, attrs) in self.desired.objects.iter().filter(|(addr, _)| !lists_members(addr)) {
            let asks = self.inputs.registry.look(addr, attrs).into_iter();
            declared.extend(asks.map(|ask| ask.host));
        }
        match declared.is_subset(failed) {
            true => BTreeSet::new(),
            false => failed.difference(&declared).cloned().collect(),
        }
    }

    pub fn select(mut self) -> Targeting {
        self.skip_excluded_hosts();
        let managed = self.blocks(Mode::Managed);
        managed.iter().for_each(|(node, module)| self.mark_skipped(*node, *module));
        let within = self.within();
        let mut in_scope = vec![(false, true); self.config_graph.nodes.len()];
        for (node, module) in managed {
            for dep in self.instances(node, module) {
                let named = within.as_ref().is_none_or(|within| within.contains(&dep));
                let reason = self.skipped.get(&dep);
                let addr = self.desired.places.get(&dep);
                if let (true, Some(Some(host)), Some(addr)) = (named, reason, addr) {
                    self.scope.unreached.entry(host.clone()).or_default().insert(addr.clone());
                }
                let is_in = named && reason.is_none();
                self.scope.skipped.extend(addr.filter(|_| !is_in).cloned());
                in_scope[node] = (in_scope[node].0 | is_in, in_scope[node].1 & is_in);
            }
        }
        self.keep_stored();
        self.limit_queried_hosts(&mut in_scope);
        let overlooked = propagate_scope(self.config_graph, |node| in_scope[node].0);
        self.scope.out_of_scope = overlooked.into_iter().map(|whole| !whole).collect();
        self.scope.fully_covered = propagate_scope(self.config_graph, |node| in_scope[node].1);
        self.scope
    }

    /// Returns the blocks in the order of their dependencies, each with an instance of its module.
    fn blocks(&self, mode: Mode) -> Vec<(usize, usize)> {
        let config_graph = self.config_graph;
        let is = |node: &usize| matches!(&config_graph.nodes[*node], Node::Block(_, a) if a.mode == mode);
        let modules = |node| (0..self.dependencies.modules(node)).map(move |module| (node, module));
        config_graph.order.iter().copied().filter(is).flat_map(modules).collect()
    }

    /// Returns the instances of a block, or the block itself if it has none.
    fn instances(&self, node: usize, module: usize) -> Vec<NodeRef> {
        let places = self.desired.tables.instance_refs(node, module);
        let all: Vec<NodeRef> = places.map(NodeRef::Instance).collect();
        if all.is_empty() { vec![NodeRef::Block(node, module)] } else { all }
    }

    /// Marks the hosts excluded on the command line as skipped.
    fn skip_excluded_hosts(&mut self) {
        for addr in self.desired.data.keys() {
            let hosts = self.hosts_of_data(addr);
            if self.is_excluded(addr) {
                self.scope.excluded.extend(hosts.iter().cloned());
                self.skipped_hosts.extend(hosts.iter().map(|host| (host.clone(), None)));
            }
            if let Some(reason) =
                hosts.iter().find_map(|host| self.skipped_hosts.get(host)).cloned()
            {
                self.mark_unknown(addr, &reason);
                let unreached = reason.map(|host| self.scope.unreached.entry(host).or_default());
                unreached.into_iter().for_each(|objects| objects.extend([addr.clone()]));
            }
        }
    }

    /// Records which instances of a block are skipped. Their dependencies must already have been
    /// processed.
    fn mark_skipped(&mut self, node: usize, module: usize) {
        for dep in self.instances(node, module) {
            let addr = self.desired.places.get(&dep);
            let own = addr.and_then(|addr| self.own_reason(addr));
            let Some(reason) = own.or_else(|| self.dependency_reason(dep)) else { continue };
            if let Some(addr) = addr.filter(|addr| !self.state.objects.contains_key(addr)) {
                self.mark_unknown(addr, &reason);
            }
            self.skipped.insert(NodeRef::Block(node, module), reason.clone());
            self.skipped.insert(dep, reason);
        }
    }

    /// Returns the reason to skip an object because a dependency is skipped. An object can still be
    /// destroyed when its dependency is skipped.
    fn dependency_reason(&self, dep: NodeRef) -> Option<Reason> {
        let reason = self.needs(dep).into_iter().find_map(|on| self.skipped.get(&on));
        reason.filter(|_| self.options.goal != Goal::Destroy).cloned()
    }

    /// Returns an object's dependencies. The objects of a member do not depend on a block that has
    /// instances only for other members.
    fn needs(&self, dep: NodeRef) -> Vec<NodeRef> {
        let addr = self.desired.places.get(&dep);
        let is_member = addr.is_some_and(|addr| self.members.contains(&(&addr.module, &addr.key)));
        let mut needs = self.dependencies.of_object(dep);
        needs.retain(|on| !is_member || !self.dependencies.is_for_siblings(dep, *on));
        needs
    }

    fn own_reason(&mut self, addr: &InstanceAddr) -> Option<Reason> {
        let hosts = self.hosts_of(addr);
        let host_reason = hosts.iter().find_map(|host| self.skipped_hosts.get(host)).cloned();
        self.hosts.insert(addr.clone(), hosts);
        if self.is_excluded(addr) {
            return Some(None);
        }
        let attrs = self.desired.objects.get(addr).and_then(Value::entries);
        let mut waits =
            attrs.into_iter().flat_map(|attrs| attrs.values().filter_map(Value::waits_for));
        host_reason.or_else(|| waits.find_map(|on| self.unknown.get(&on)).cloned())
    }

    fn is_excluded(&self, addr: &InstanceAddr) -> bool {
        matches!(&self.options.extent, Extent::Except(targets) if matches_any(targets, addr))
    }

    fn reads_host(&self, addr: &InstanceAddr) -> bool {
        self.inputs.registry.find_data_source(&addr.block.kind).is_none_or(|data| data.reads_host())
    }

    /// Returns the hosts that a data source reads.
    fn hosts_of_data(&self, addr: &InstanceAddr) -> Vec<Host> {
        let source = self.inputs.registry.find_data_source(&addr.block.kind);
        let config = self.desired.data.get(addr);
        let asks = source.zip(config).map(|(source, config)| source.look(&config.typed));
        asks.into_iter().flatten().map(|ask| ask.host).collect()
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

    fn attrs_of(&self, addr: &InstanceAddr) -> Vec<Text> {
        let schema = self.inputs.registry.schema(addr.block.mode, &addr.block.kind);
        let attrs = schema.into_iter().flat_map(|schema| &schema.attrs);
        attrs.map(|attr| format!("{addr}.{}", attr.name).into()).collect()
    }

    fn mark_unknown(&mut self, addr: &InstanceAddr, reason: &Reason) {
        self.unknown.extend(self.attrs_of(addr).into_iter().map(|name| (name, reason.clone())));
    }

    /// Returns the targets and their transitive dependencies, if `-target` is used.
    fn within(&self) -> Option<HashSet<NodeRef>> {
        let Extent::Only(targets) = &self.options.extent else { return None };
        let named = self.desired.places.iter().filter(|(_, addr)| matches_any(targets, addr));
        let mut queue: Vec<NodeRef> = named.map(|(dep, _)| *dep).collect();
        for (node, module) in self.blocks(Mode::Managed) {
            let addr = self.config_graph.nodes[node].block();
            let named = addr.is_some_and(|addr| targets.iter().any(|t| t.touches(&addr)));
            let empty = self.instances(node, module).into_iter();
            queue.extend(empty.filter(|dep| named && matches!(dep, NodeRef::Block(..))));
        }
        let mut within = HashSet::default();
        while let Some(dep) = queue.pop() {
            if within.insert(dep) {
                queue.extend(self.needs(dep));
                if let NodeRef::Block(node, module) = dep {
                    queue.extend(self.instances(node, module));
                }
            }
        }
        Some(within)
    }

    /// Keeps the skipped objects in the state, along with their dependencies and dependents.
    fn keep_stored(&mut self) {
        let state = self.state;
        let declared: HashSet<&InstanceAddr> = self.desired.places.values().collect();
        let mut stay = Vec::new();
        for addr in state.objects.keys() {
            if declared.contains(addr) || self.scope.removed.contains(addr) {
                continue;
            }
            if let Some(reason) = self.own_reason(addr) {
                let host = reason.map(|host| self.scope.unreached.entry(host).or_default());
                host.into_iter().for_each(|objects| objects.extend([addr.clone()]));
                stay.push(slot(addr));
            }
        }
        let skipped = self.skipped.keys().filter_map(|dep| self.desired.places.get(dep));
        stay.extend(skipped.filter(|addr| state.objects.contains_key(addr)).map(slot));
        let sources = Links::new(state, |user, source| (user, source));
        let users = Links::new(state, |user, source| (source, user));
        self.scope.kept = sources.reach(stay.iter().cloned());
        if self.options.goal != Goal::Destroy {
            self.scope.kept.extend(users.reach(stay.iter().cloned()));
        }
        self.scope.kept.extend(stay);
        let named = state.objects.keys().filter(|addr| matches_any(self.options.targets(), addr));
        self.scope.dependents = users.reach(named.map(|addr| (addr.config(), None)));
    }

    /// Skips the data sources of hosts that no object in scope is on or depends on.
    fn limit_queried_hosts(&mut self, in_scope: &mut [(bool, bool)]) {
        let mut busy: BTreeMap<&Host, bool> = BTreeMap::new();
        let mut waits: BTreeSet<Text> = BTreeSet::new();
        for (addr, hosts) in &self.hosts {
            let is_in = !self.scope.skipped.contains(addr);
            hosts.iter().for_each(|host| *busy.entry(host).or_default() |= is_in);
            let attrs = self.desired.objects.get(addr).filter(|_| is_in);
            let attrs = attrs.and_then(Value::entries).into_iter().flatten();
            waits.extend(attrs.filter_map(|(_, value)| value.waits_for()));
        }
        let only = matches!(self.options.extent, Extent::Only(_));
        let is_queried = |addr: &InstanceAddr| {
            let is_awaited = || self.attrs_of(addr).iter().any(|name| waits.contains(name));
            if !self.reads_host(addr) {
                // Its arguments stay unknown if they depend on a host that is not queried.
                return self.desired.data.get(addr).is_some_and(|data| data.raw.is_wholly_known())
                    || is_awaited();
            }
            let hosts = self.hosts_of_data(addr);
            let needed = |host: &Host| busy.get(host).copied().unwrap_or(!only);
            let is_skipped = hosts.iter().any(|host| self.skipped_hosts.contains_key(host));
            !is_skipped
                && (self.options.extent == Extent::All
                    || (only && matches_any(self.options.targets(), addr))
                    || hosts.iter().any(needed)
                    || is_awaited())
        };
        let mut unqueried = Vec::new();
        for (node, module) in self.blocks(Mode::Data) {
            let addrs = self.instances(node, module);
            let addrs = addrs.iter().filter_map(|dep| self.desired.places.get(dep));
            let mine: Vec<_> = addrs.filter(|addr| !is_queried(addr)).cloned().collect();
            in_scope[node] = (true, in_scope[node].1 & mine.is_empty());
            unqueried.extend(mine);
        }
        self.scope.skipped.extend(unqueried);
    }
}

/// Returns, for each node, whether all blocks that it depends on are `inside`. For a block, returns
/// whether the block itself is.
fn propagate_scope(config_graph: &ConfigGraph, inside: impl Fn(usize) -> bool) -> Vec<bool> {
    let mut whole = vec![true; config_graph.nodes.len()];
    for &node in &config_graph.order {
        whole[node] = match &config_graph.nodes[node] {
            Node::Block(..) => inside(node),
            _ => config_graph.graph.dependencies(node).all(|on| whole[on]),
        };
    }
    whole
}
