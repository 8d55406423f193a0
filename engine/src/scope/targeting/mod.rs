//! Determines the scope of a plan: the objects selected on the command line, minus those on
//! missing hosts and their dependents. A host is missing if it is unreachable or excluded.
//!
//! A missing host delays only itself. Nearly everything depends on an object that spans hosts, such
//! as a cluster, so such an object is not skipped with one of its hosts. It goes on without that
//! host, unless it names a safety rule that holds it back.

mod removals;
mod select;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashSet as HashSet;

use super::{Desired, Extent, Goal, PlanOptions, Target};
use crate::addr::{ConfigAddr, InstanceAddr, Key};
use crate::config_graph::ConfigGraph;
use crate::evaluation::Inputs;
use crate::state::State;
use crate::state::refactor::RemovedModules;
use crate::world::Host;
use select::Selector;

/// Why a change that is not on a missing host waits for that host.
#[derive(Clone, Debug)]
pub(crate) struct HeldBack {
    pub host: Host,
    /// A sentence that says what waits, and why.
    pub rule: String,
}

/// The scope of a plan. By default a plan covers everything.
#[derive(Debug, Default)]
pub struct Targeting {
    /// The modules whose objects no plan queries or changes.
    removed: RemovedModules,
    /// True if the plan may skip other objects. Otherwise the following fields are empty.
    is_partial: bool,
    extent: Extent,
    goal: Goal,
    /// The declared instances that are skipped.
    skipped: HashSet<InstanceAddr>,
    /// The stored objects that are kept even if the configuration does not declare them.
    kept: BTreeSet<Slot>,
    /// The stored objects that stay as they are until a missing host responds.
    waiting: BTreeSet<InstanceAddr>,
    /// The stored objects that depend on the targets.
    dependents: BTreeSet<Slot>,
    /// For each node, whether all blocks that it depends on are fully in scope.
    fully_covered: Vec<bool>,
    /// For each node, whether it depends on a block that is entirely out of scope.
    out_of_scope: Vec<bool>,
    /// The hosts excluded on the command line.
    excluded: BTreeSet<Host>,
    /// The unreachable hosts that are no longer in the configuration.
    lost: BTreeSet<Host>,
    /// The objects skipped because of each unreachable host.
    unreached: BTreeMap<Host, BTreeSet<InstanceAddr>>,
    /// The hosts that cannot be used, including the lost ones. Empty if only those are missing.
    missing: Vec<Host>,
    /// The declared instances that are skipped because a host is missing.
    skipped_for_host: HashSet<InstanceAddr>,
    /// The objects that span hosts and go on without some of them, with those hosts.
    incomplete: BTreeMap<InstanceAddr, BTreeSet<Host>>,
    /// The safety rules that hold back changes on other hosts, by missing host.
    rules: BTreeMap<Host, BTreeSet<String>>,
}

impl Targeting {
    /// Returns the scope of a plan without `-target`, `-exclude` or unreachable hosts.
    pub(crate) fn everything(inputs: &Inputs) -> Targeting {
        Targeting { removed: RemovedModules::of(&inputs.config), ..Targeting::default() }
    }

    /// Determines the scope of a plan. `failed` holds the unreachable hosts.
    pub(crate) fn of(
        options: &PlanOptions,
        inputs: &Inputs,
        config_graph: &ConfigGraph,
        state: &State,
        desired: &Desired,
        failed: &BTreeSet<Host>,
    ) -> Targeting {
        let held_back = BTreeMap::new();
        Targeting::holding_back(options, inputs, config_graph, state, desired, failed, &held_back)
    }

    /// Like [`Targeting::of`], but also skips the objects that are `held_back`.
    pub(crate) fn holding_back(
        options: &PlanOptions,
        inputs: &Inputs,
        config_graph: &ConfigGraph,
        state: &State,
        desired: &Desired,
        failed: &BTreeSet<Host>,
        held_back: &BTreeMap<InstanceAddr, HeldBack>,
    ) -> Targeting {
        if options.extent == Extent::All && failed.is_empty() {
            return Targeting::everything(inputs);
        }
        Selector::new(options, inputs, config_graph, state, desired, failed, held_back).select()
    }

    /// Returns true if the plan may skip objects.
    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// True if the plan covers an instance of the configuration.
    pub(crate) fn covers(&self, addr: &InstanceAddr) -> bool {
        !self.skipped.contains(addr)
    }

    /// Returns true if the plan covers an object that exists only in the state.
    pub(crate) fn covers_stored(&self, addr: &InstanceAddr) -> bool {
        let in_extent = match &self.extent {
            Extent::All | Extent::Except(_) => true,
            // Destroying a target also destroys its dependents.
            Extent::Only(targets) => {
                let goes_with_target = self.goal == Goal::Destroy && is_in(&self.dependents, addr);
                matches_any(targets, addr) || goes_with_target
            }
        };
        let is_kept = is_in(&self.kept, addr) || self.waiting.contains(addr);
        in_extent && !is_kept && !self.removed.contains(addr)
    }

    /// Returns true if only a missing host keeps the plan from changing a stored object.
    pub(crate) fn is_waiting(&self, addr: &InstanceAddr) -> bool {
        self.waiting.contains(addr) && !is_in(&self.kept, addr) && !self.removed.contains(addr)
    }

    /// Returns the instances of the configuration that the plan does not cover.
    pub(crate) fn skipped(&self) -> impl Iterator<Item = &InstanceAddr> {
        self.skipped.iter()
    }

    /// Returns the modules that the configuration has stopped managing.
    pub(crate) fn removed(&self) -> &RemovedModules {
        &self.removed
    }

    /// Returns true if all dependencies of a value are in scope.
    pub(crate) fn covers_value(&self, node: usize) -> bool {
        !self.is_partial || self.fully_covered[node]
    }

    /// Returns, for each node, whether its errors are ignored because it is out of scope.
    pub(crate) fn out_of_scope(&self) -> Option<Vec<bool>> {
        self.is_partial.then(|| self.out_of_scope.clone())
    }

    /// Returns the hosts that are excluded on the command line.
    pub(crate) fn excluded_hosts(&self) -> &BTreeSet<Host> {
        &self.excluded
    }

    /// Returns true if a host is unreachable and no longer in the configuration.
    pub fn is_lost(&self, host: &Host) -> bool {
        self.lost.contains(host)
    }

    /// Returns each unreachable host with the objects that are skipped because of it.
    pub(crate) fn unreached_hosts(&self) -> &BTreeMap<Host, BTreeSet<InstanceAddr>> {
        &self.unreached
    }

    /// Returns the objects that are skipped because a host is unreachable.
    pub fn unreached(&self, host: &Host) -> Vec<InstanceAddr> {
        self.unreached.get(host).into_iter().flatten().cloned().collect()
    }

    /// See [`crate::provider::PlanRequest::missing`].
    pub(crate) fn missing_hosts(&self) -> &[Host] {
        &self.missing
    }

    /// Returns true if an instance of the configuration is skipped because a host is missing.
    pub(crate) fn is_skipped_for_host(&self, addr: &InstanceAddr) -> bool {
        self.skipped_for_host.contains(addr)
    }

    /// Returns the hosts without which an object that spans hosts goes on, if there are any.
    pub(crate) fn hosts_missing_from(&self, addr: &InstanceAddr) -> Option<&BTreeSet<Host>> {
        self.incomplete.get(addr)
    }

    /// Returns the safety rules that hold back changes on other hosts while `host` is missing.
    pub(crate) fn rules_of(&self, host: &Host) -> Vec<String> {
        self.rules.get(host).into_iter().flatten().cloned().collect()
    }
}

fn matches_any(targets: &[Target], addr: &InstanceAddr) -> bool {
    targets.iter().any(|target| target.contains(addr))
}

/// A block and the key of one instance, or `None` for all instances.
type Slot = (ConfigAddr, Option<Key>);

/// The recorded dependencies between blocks, in one direction.
struct Links {
    next: BTreeMap<ConfigAddr, BTreeSet<ConfigAddr>>,
    /// The instances in the state.
    stored: BTreeSet<Slot>,
}

impl Links {
    /// `link` receives a block and one of its dependencies, and returns the edge as (from, to).
    fn new(state: &State, link: fn(ConfigAddr, ConfigAddr) -> (ConfigAddr, ConfigAddr)) -> Links {
        let mut next: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (addr, stored) in &state.objects {
            for source in stored.depends_on.iter() {
                let (from, to) = link(addr.config(), source.clone());
                next.entry(from).or_default().insert(to);
            }
        }
        Links { next, stored: state.objects.keys().map(slot).collect() }
    }

    /// Returns all reachable slots. An instance links to the instance with the same key, if the
    /// other block has one. The files `a/etcd` and `a/etcdctl` belong to the instance `a`.
    fn reach(&self, from: impl IntoIterator<Item = Slot>) -> BTreeSet<Slot> {
        let mut queue: Vec<Slot> = from.into_iter().collect();
        let mut reached = BTreeSet::new();
        while let Some((block, key)) = queue.pop() {
            for linked_block in self.next.get(&block).into_iter().flatten() {
                let slot = self.counterpart(linked_block, key.as_ref());
                if reached.insert(slot.clone()) {
                    queue.push(slot);
                }
            }
        }
        reached
    }

    /// Returns the instance of `block` that belongs to `key`, or else all its instances.
    fn counterpart(&self, block: &ConfigAddr, key: Option<&Key>) -> Slot {
        for candidate in [key.cloned(), key.and_then(owner)] {
            let slot = (block.clone(), candidate);
            if self.stored.contains(&slot) {
                return slot;
            }
        }
        (block.clone(), None)
    }
}

/// Returns the part of a key before the first slash.
fn owner(key: &Key) -> Option<Key> {
    let Key::Name(name) = key else { return None };
    let (owner, _) = name.split_once('/')?;
    Some(Key::Name(owner.into()))
}

fn slot(addr: &InstanceAddr) -> Slot {
    (addr.config(), addr.key.clone())
}

/// True if the object is in the set.
fn is_in(reached: &BTreeSet<Slot>, addr: &InstanceAddr) -> bool {
    reached.contains(&slot(addr)) || reached.contains(&(addr.config(), None))
}
