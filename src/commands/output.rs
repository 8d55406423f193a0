//! `quorate output`
//!
//! As in Terraform, the list of outputs masks sensitive values, but a named output and JSON show
//! them. They are encrypted in the state, so showing them requires the identity.

use std::collections::BTreeMap;

use clap::Args as ClapArgs;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env as _;
use quorate_engine::state::{OpenError, State, StoredOutput};
use quorate_engine::suggest::did_you_mean;
use quorate_engine::value::{Text, Type, Value};
use serde_json::{Map, Value as Json, json};

use super::state::outputs;
use crate::backend::{audit, setting_text};
use crate::keys::identity::LocalIdentity;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::session::peek;
use crate::view::json::value_json;
use crate::view::state::{shown, write_each};

/// Arguments of `output`.
#[derive(Clone, Debug, ClapArgs)]
pub struct OutputArgs {
    /// The output to show; omit to show all.
    pub name: Option<String>,
    /// Print the outputs as JSON.
    #[arg(long, conflicts_with = "raw")]
    pub json: bool,
    /// Print a single string, number or bool without quotes.
    #[arg(long, requires = "name")]
    pub raw: bool,
}

/// Shows one output or all.
pub fn run(context: &mut Context, args: &OutputArgs) -> Result<Exit, Stop> {
    let state = peek(context)?;
    match &args.name {
        Some(name) => one(context, &state, name, args),
        None if args.json => all_as_json(context, &state),
        None => all(context, &state),
    }
}

fn all(context: &mut Context, state: &State) -> Result<Exit, Stop> {
    let outputs = outputs(state);
    if outputs.is_empty() {
        let detail = "The state has no outputs. Either none are defined, or the configuration has \
                      not been applied yet.";
        context.diagnostics.push(Diagnostic::warning("No outputs found", detail));
    }
    let outputs = outputs.iter().map(|(name, value)| (&**name, value));
    write_each(&mut context.ui.page(), outputs)?;
    Ok(Exit::Success)
}

fn all_as_json(context: &mut Context, state: &State) -> Result<Exit, Stop> {
    let outputs = decrypted(context, state.outputs.iter())?;
    let document = outputs.iter().map(|(name, value)| {
        let output = json!({
            "sensitive": state.outputs.get(name).is_some_and(|output| output.sensitive),
            "type": value.type_of().to_json(),
            "value": value_json(value),
        });
        (name.to_string(), output)
    });
    let text = Json::Object(document.collect::<Map<_, _>>());
    context.ui.line(format_args!("{text:#}"))?;
    Ok(Exit::Success)
}

fn one(context: &mut Context, state: &State, name: &str, args: &OutputArgs) -> Result<Exit, Stop> {
    let Some(found) = state.outputs.get_key_value(name) else {
        let detail = format!("The state has no output named {name:?}.");
        let help = did_you_mean(name, state.outputs.keys());
        return Err(Diagnostic::error("Output not found", detail).maybe_help(help).into());
    };
    let outputs = decrypted(context, [found].into_iter())?;
    let value = outputs.get(name).unwrap_or(&Value::NULL);
    match (args.raw, args.json) {
        (true, _) => context.ui.out.write_all(raw(name, value)?.as_bytes())?,
        (_, true) => context.ui.line(value_json(value))?,
        _ => context.ui.line(shown(value))?,
    }
    Ok(Exit::Success)
}

/// Returns the outputs in plain text. Reads the configuration only if an output is encrypted.
fn decrypted<'s>(
    context: &mut Context,
    outputs: impl Iterator<Item = (&'s Text, &'s StoredOutput)> + Clone,
) -> Result<BTreeMap<Text, Value>, Stop> {
    let sealed = outputs.clone().any(|(_, output)| output.record.sealed().next().is_some());
    let settings = if sealed { context.settings_of_dir() } else { Default::default() };
    let identity = LocalIdentity::shared(context, &settings)?;
    let open = |text: &str| identity.unseal(text);
    let decrypt = |(name, output): (&Text, &StoredOutput)| {
        let value =
            output.record.opened(&Type::Any, &open).map_err(|error| decrypt_failed(name, error))?;
        Ok((name.clone(), value.revealed()))
    };
    let decrypted = outputs.map(decrypt).collect::<Result<_, Stop>>()?;
    if sealed {
        audit::record_read_or_warn(context, "output");
    }
    Ok(decrypted)
}

fn decrypt_failed(name: &str, error: OpenError) -> Diagnostic {
    match error {
        OpenError::Decrypt(diagnostic) => {
            let detail =
                format!("The output {name:?} is sensitive and encrypted. {}", diagnostic.detail);
            Diagnostic { detail, ..*diagnostic }
        }
        OpenError::Shape(error) => Diagnostic::bug(
            "Cannot read output",
            format!("The output {name:?} is invalid: {error}."),
        ),
    }
}

fn raw(name: &str, value: &Value) -> Result<String, Diagnostic> {
    setting_text(value).ok_or_else(|| {
        let detail =
            format!("The output {name:?} is not a string, number or bool, as -raw requires.");
        let diagnostic = Diagnostic::error("Unsupported value for raw output", detail);
        diagnostic.help("Use -json instead.")
    })
}
