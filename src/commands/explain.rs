//! The command `quorate explain`.

use clap::Args as ClapArgs;
use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::suggest::did_you_mean;

use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::reference::{Entry, modules, types};

/// Arguments of `explain`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ExplainArgs {
    /// A type or module, such as "host_file", "data.host" or "etcd-systemd"; omit to list all.
    pub name: Option<String>,
}

/// Prints the arguments and attributes of a type or module.
pub fn run(context: &mut Context, args: &ExplainArgs) -> Result<Exit, Stop> {
    let entries: Vec<Entry> = modules().into_iter().chain(types()).collect();
    let Some(name) = &args.name else {
        for Entry { name, about, .. } in &entries {
            context.ui.line(format_args!("{name}\n    {about}"))?;
        }
        return Ok(Exit::Success);
    };
    let is_wanted =
        |entry: &&Entry| entry.name.trim_start_matches("builtin:") == name || entry.name == *name;
    let Some(entry) = entries.iter().find(is_wanted) else {
        let names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
        let detail = format!("There is no type or module {name:?}.");
        let help = did_you_mean(name, &names);
        let help = help
            .map(Help::from)
            .unwrap_or_else(|| help!("Run \"{}\" to list them.", Quorate::Explain));
        return Err(Diagnostic::error("Unknown type", detail).help(help).into());
    };
    context.ui.line(entry.to_string().trim_end())?;
    Ok(Exit::Success)
}
