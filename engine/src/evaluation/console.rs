//! Evaluates console expressions in the root module, using the values in the state.

use crate::addr::ModulePath;
use crate::config::Config;
use crate::config::check::check_expression;
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::eval::{evaluate_for_console, type_argument};
use crate::evaluation::{
    Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler, Tables,
};
use crate::provider::Registry;
use crate::state::State;
use crate::syntax::Expr;
use crate::value::{Type, Value};

/// The evaluated root module.
pub struct Console<'a> {
    evaluator: Evaluator<'a>,
    config: &'a Config,
}

impl<'a> Console<'a> {
    /// Evaluates the configuration with the objects of the state. Values with errors are unknown.
    pub fn open(
        inputs: &'a Inputs,
        config_graph: &'a ConfigGraph,
        state: &State,
        diagnostics: &mut Diagnostics,
    ) -> Console<'a> {
        let mut evaluator = Evaluator::new(inputs, config_graph, EvalMode::Strict);
        evaluator.run(&mut StateValues { state, registry: &inputs.registry }, diagnostics);
        Console { evaluator, config: &inputs.config }
    }

    /// Uses the values of a plan that was created from the same inputs.
    pub fn planned(
        inputs: &'a Inputs,
        config_graph: &'a ConfigGraph,
        tables: Tables,
    ) -> Console<'a> {
        let evaluator = Evaluator::resume(inputs, config_graph, tables);
        Console { evaluator, config: &inputs.config }
    }

    /// Returns the value of an expression as text.
    pub fn evaluate(&self, expr: &Expr, diagnostics: &mut Diagnostics) -> Result<String, Reported> {
        let before = diagnostics.len();
        let checked = type_argument(expr).unwrap_or_else(|| expr.clone());
        check_expression(&self.config.modules, &checked, diagnostics);
        diagnostics.reported_since(before)?;
        evaluate_for_console(expr, &self.evaluator.scope(&ModulePath::default(), 0), diagnostics)
    }
}

/// Resolves objects to their values in the state. Objects not in the state are unknown.
struct StateValues<'a> {
    state: &'a State,
    registry: &'a Registry,
}

impl InstanceHandler for StateValues<'_> {
    fn decide(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        _: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        let stored = self.state.objects.get(&at.addr);
        let resource = self.registry.find_resource(&at.addr.block.kind);
        let value = match (stored, resource) {
            (Some(stored), Some(resource)) => {
                stored.record.value_like(resource.schema().ty(), Some(&configured.typed)).ok()
            }
            _ => None,
        };
        Ok((value.unwrap_or_else(|| Value::unknown(Type::Any)), false))
    }
}
