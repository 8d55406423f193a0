//! Finds the configuration errors that can be detected without hosts, state or variable values.

use std::collections::BTreeSet;

use crate::addr::ConfigAddr;
use crate::config::{Config, Repetition};
use crate::config_graph::{ConfigGraph, build};
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::{Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler};
use crate::provider::Registry;
use crate::value::{Text, Value};

/// Returns an unknown value of the right type for each variable of the root module.
pub fn unknown_variables(config: &Config) -> impl Iterator<Item = (Text, Value)> {
    let root = config.modules.get(&crate::addr::ModulePath::default());
    let variables = root.into_iter().flat_map(|module| &module.variables);
    variables.map(|(name, variable)| {
        let ty = variable.ty.plain();
        let value =
            if variable.nullable { Value::unknown(ty) } else { Value::unknown_not_null(ty) };
        (name.clone(), value.sensitive_if(variable.sensitive))
    })
}

/// Evaluates everything once. If a block's instances are unknown, one placeholder represents them.
/// Values that depend on an error become unknown, so each error is reported once.
pub fn validate(inputs: &Inputs, diagnostics: &mut Diagnostics) -> Result<(), Reported> {
    let before = diagnostics.len();
    let config_graph = build(&inputs.config, diagnostics)?;
    let mut evaluator = Evaluator::new(inputs, &config_graph, EvalMode::Types);
    evaluator.run(&mut PlaceholderValues::new(&inputs.registry), diagnostics);
    diagnostics.reported_since(before)
}

/// Returns the blocks that have an instance. One counts too if only a host can tell.
pub fn blocks_with_instances(inputs: &Inputs, config_graph: &ConfigGraph) -> BTreeSet<ConfigAddr> {
    let mut values = PlaceholderValues::new(&inputs.registry);
    let mut evaluator = Evaluator::new(inputs, config_graph, EvalMode::Types);
    evaluator.run(&mut values, &mut Diagnostics::default());
    values.blocks
}

/// Derives the value of each object from its configuration and its type.
struct PlaceholderValues<'a> {
    registry: &'a Registry,
    /// The blocks of those objects.
    blocks: BTreeSet<ConfigAddr>,
}

impl PlaceholderValues<'_> {
    fn new(registry: &Registry) -> PlaceholderValues<'_> {
        PlaceholderValues { registry, blocks: BTreeSet::new() }
    }
}

impl InstanceHandler for PlaceholderValues<'_> {
    fn decide(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        _: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        self.blocks.insert(at.addr.config());
        let schema = self.registry.schema(at.addr.block.mode, &at.addr.block.kind);
        let value = match (&at.block.repetition, schema) {
            (Repetition::Count(_) | Repetition::ForEach(_), Some(schema)) => {
                Value::unknown_not_null(schema.ty().plain())
            }
            _ => configured.typed.clone(),
        };
        Ok((value, true))
    }
}
