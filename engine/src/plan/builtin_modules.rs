//! Finds the objects of built-in modules, whose internals a plan need not show.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::{Plan, Source};
use crate::addr::InstanceAddr;
use crate::config::Config;
use crate::config_graph::{ConfigGraph, Node};
use crate::evaluation::{Tables, caller};
use crate::state::State;
use crate::value::{Text, Value};

/// Returns the changed objects of built-in modules, each with its block's entry in the module's
/// `local.review`, or null.
pub fn objects(
    config: &Config,
    graph: &ConfigGraph,
    tables: &Tables,
    plan: &Plan,
    sources: &[Source],
) -> BTreeMap<InstanceAddr, Value> {
    let review_entry = |addr: &InstanceAddr, source: &Source| {
        let node = graph.find(&Node::Local(addr.module.path(), "review".into()))?;
        let review = tables.value(node, source.instance?.module)?;
        Some(review.attr(&addr.block.to_string())?.clone().sensitive_if(review.is_sensitive()))
    };
    let mut objects = BTreeMap::new();
    for (object, source) in plan.objects.iter().zip(sources) {
        if !object.is_unchanged() && is_builtin(config, &object.addr) {
            let review = review_entry(&object.addr, source).unwrap_or(Value::NULL);
            objects.insert(object.addr.clone(), review);
        }
    }
    objects
}

fn is_builtin(config: &Config, addr: &InstanceAddr) -> bool {
    let module = match addr.split_lost_host() {
        Some((_, original)) => original.module.path(),
        None => addr.module.path(),
    };
    caller(config, &module).is_some()
}

/// Returns the values that were reviewed when the changed objects were last applied. A new object
/// is compared with the other instances of its block, so their values are included. `state` has
/// the renamed objects at their new addresses.
pub fn previous_values(plan: &Plan, state: &State) -> BTreeMap<InstanceAddr, BTreeMap<Text, Json>> {
    let mut previous = BTreeMap::new();
    let blocks: BTreeSet<_> = plan.builtin.keys().map(InstanceAddr::config).collect();
    for object in plan.objects.iter().filter(|object| blocks.contains(&object.addr.config())) {
        let addr = &object.addr;
        if let Some(stored) = state.objects.get(addr)
            && !stored.reviewed.is_empty()
        {
            previous.insert(addr.clone(), stored.reviewed.clone());
        }
    }
    previous
}

impl Plan {
    /// Returns the values to review for an object of a built-in module, except those that are
    /// sensitive or unknown.
    pub fn reviewed_values(&self, addr: &InstanceAddr) -> BTreeMap<Text, Json> {
        let review = self.builtin.get(addr).filter(|review| !review.is_sensitive());
        let entries = review.and_then(Value::entries).into_iter().flatten();
        let plain = entries.filter(|(_, value)| !value.has_sensitive());
        plain.filter_map(|(name, value)| Some((name.clone(), value.to_json()?))).collect()
    }
}
