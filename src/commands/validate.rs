//! The command `quorate validate`.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args as ClapArgs;
use quorate_engine::config::{Config, Missing};
use quorate_engine::evaluation::validate::{unknown_variables, validate};

use crate::args::VariableArgs;
use crate::backend::configured_settings;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::releases;
use crate::run::session::offline_inputs;
use crate::view::diagnostic::validation_json;
use crate::view::page::Tone;

/// Arguments of `validate`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ValidateArgs {
    /// Values of input variables. If none are given, all variables are treated as unknown.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Print the result in Terraform's JSON format.
    #[arg(long)]
    pub json: bool,
}

/// Validates the configuration and its lock file without reading the hosts or the state.
pub fn run(context: &mut Context, args: &ValidateArgs) -> Result<Exit, Stop> {
    let config = context.config();
    let backend = config.as_ref().ok().map(backend_type);
    let outcome = config.and_then(|config| check(context, config, &args.variables));
    let outcome = outcome.map_err(|stop| match stop {
        Stop::Failed(diagnostic) => context.diagnostics.error(*diagnostic).into(),
        stop => stop,
    });
    if args.json {
        // The diagnostics are part of the JSON, so take them to avoid printing them twice.
        let messages = std::mem::take(&mut context.diagnostics);
        let mut shown =
            validation_json(&context.ui.invocation.complete(&messages), &context.sources);
        shown["backend"] = backend.into();
        context.ui.line(format_args!("{shown:#}"))?;
        return Ok(Exit::of(&messages));
    }
    outcome?;
    let page = context.ui.page();
    let success = page.paint(Tone::Add, "Success!");
    let rest = if context.diagnostics.is_empty() {
        "The configuration is valid."
    } else {
        "The configuration is valid, but there were some warnings as shown below."
    };
    context.ui.page().line(format_args!("{success} {rest}"))?;
    Ok(Exit::Success)
}

/// Returns the type of the backend, by which a pipeline can refuse a local state without `init`.
fn backend_type(config: &Config) -> String {
    let block = config.settings.backend.as_ref();
    block.and_then(|block| block.label.as_deref()).unwrap_or("local").to_owned()
}

fn check(context: &mut Context, config: Config, args: &VariableArgs) -> Result<(), Stop> {
    let variables = if args.given.is_empty() {
        unknown_variables(&config).collect()
    } else {
        context.variables(Missing::Reject, &config, args)?
    };
    configured_settings(
        config.settings.backend.as_ref(),
        &BTreeMap::new(),
        &mut context.diagnostics,
    )?;
    let mut inputs = offline_inputs(context, config, variables)?;
    for locked in releases::locked(&context.environment) {
        inputs.registry.data_source(Arc::new(locked));
    }
    Ok(validate(&inputs, &mut context.diagnostics)?)
}
