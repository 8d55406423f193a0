//! Finds the objects of built-in modules, whose internals a plan need not show.

use std::collections::BTreeMap;

use super::{Plan, Source};
use crate::addr::InstanceAddr;
use crate::config::Config;
use crate::config_graph::{ConfigGraph, Node};
use crate::evaluation::{Tables, caller};
use crate::value::Value;

/// Returns the changed objects of built-in modules, each with its block's entry in the module's
/// `local.review`, or null.
pub fn objects(
    (config, graph): (&Config, &ConfigGraph),
    tables: &Tables,
    plan: &Plan,
    sources: &[Source],
) -> BTreeMap<InstanceAddr, Value> {
    let entry = |addr: &InstanceAddr, source: &Source| {
        let node = graph.find(&Node::Local(addr.module.path(), "review".into()))?;
        let review = tables.value(node, source.instance?.module)?;
        Some(review.attr(&addr.block.to_string())?.clone().sensitive_if(review.is_sensitive()))
    };
    (plan.objects.iter().zip(sources))
        .filter(|(of, _)| !of.is_unchanged() && is_builtin(config, &of.addr))
        .map(|(of, source)| (of.addr.clone(), entry(&of.addr, source).unwrap_or(Value::NULL)))
        .collect()
}

fn is_builtin(config: &Config, addr: &InstanceAddr) -> bool {
    let module = match addr.split_lost_host() {
        Some((_, original)) => original.module.path(),
        None => addr.module.path(),
    };
    caller(config, &module).is_some()
}
