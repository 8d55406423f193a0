//! `quorate state`: lists, shows, pulls and pushes the state.

pub mod edit;
pub mod recover;
pub mod reseal;

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use edit::{MoveArgs, RemoveArgs, not_found};
use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{Overwrite, State, StoreError, Stored, parse, render, stored_text};
use quorate_engine::value::{Text, Type, Value};
use recover::RecoverArgs;
use reseal::ResealArgs;

use crate::args::LockArgs;
use crate::backend::{self, Access, audit, versions};
use crate::keys::signing;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::run::session::peek;
use crate::state_copies;
use crate::view::json::object_json;
use crate::view::json::state::StateObject;
use crate::view::state::write_object;
use crate::wording::store_errors::state_failed;

/// The subcommands of `state`.
#[derive(Clone, Debug, Subcommand)]
pub enum StateCommand {
    /// List the resources in the state.
    #[command(after_help = "Example:\n  quorate state list module.etcd")]
    List {
        /// List only resources that match or are nested under these addresses.
        addresses: Vec<String>,
        /// List only resources whose "id" attribute has this value.
        #[arg(long, value_name = "ID")]
        id: Option<String>,
    },
    /// Move resources to another address in the state, without changing the hosts.
    #[command(after_help = "Example:\n  quorate state mv pki_ca.etcd module.etcd.pki_ca.this")]
    Mv(MoveArgs),
    /// Remove resources from the state, without changing the hosts.
    #[command(after_help = "Example:\n  quorate state rm 'etcd_static_pod.member[\"infra0\"]'")]
    Rm(RemoveArgs),
    /// Get a lost state back from its copies on the etcd hosts, in the bucket or on this computer.
    #[command(after_help = "Example:\n  quorate state recover")]
    Recover(RecoverArgs),
    /// Re-encrypt all secrets in the state for the current recipients of the "seal" block, and
    /// replace the signing key.
    #[command(
        after_help = "Example:\n  quorate state reseal -prepare\n  quorate state reseal -from=old-identity.txt"
    )]
    Reseal(ResealArgs),
    /// Print the state to standard output; secrets stay encrypted.
    #[command(after_help = "Example:\n  quorate state pull > state.json")]
    Pull,
    /// Replace the state with the contents of a file.
    #[command(after_help = "Example:\n  quorate state push state.json")]
    Push {
        /// The state file to push, or "-" for standard input.
        file: PathBuf,
        /// Overwrite the state even if it has a higher serial or a different lineage.
        #[arg(long)]
        force: bool,
        /// State locking options.
        #[command(flatten)]
        lock: LockArgs,
    },
    /// Show a resource in the state.
    #[command(after_help = "Example:\n  quorate state show pki_ca.etcd")]
    Show {
        /// The address of the resource instance.
        address: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Runs a subcommand.
pub fn run(context: &mut Context, command: &StateCommand) -> Result<Exit, Stop> {
    match command {
        StateCommand::List { addresses, id } => list(context, addresses, id.as_deref()),
        StateCommand::Mv(args) => edit::mv(context, args),
        StateCommand::Rm(args) => edit::rm(context, args),
        StateCommand::Recover(args) => recover::run(context, args),
        StateCommand::Reseal(args) => reseal::run(context, args),
        StateCommand::Pull => pull(context),
        StateCommand::Push { file, force, lock } => {
            let overwrite = if *force { Overwrite::Forced } else { Overwrite::IfNewer };
            push(context, file, overwrite, lock.lock_timeout)
        }
        StateCommand::Show { address, json } => show(context, address, *json),
    }
}

fn pull(context: &mut Context) -> Result<Exit, Stop> {
    let backend = backend::of_dir(context)?;
    let verifier = signing::verifier(&*backend)?;
    let state = quorate_engine::state::peek(&*backend, &verifier)?;
    versions::warn(context, &state);
    // Rendering would drop the fields that this version does not know.
    if state.written_by.is_newer() {
        context.ui.out.write_all(&stored_text(&*backend, &verifier)?.unwrap_or_default())?;
        return Ok(Exit::Success);
    }
    // Otherwise a backup job would save an empty file, and report success.
    if state == State::default() {
        let detail = format!("There is no state at {}.", backend.location());
        let help = "If this configuration has been applied, check the directory and its backend.";
        return Err(Diagnostic::error("No state", detail).help(help).into());
    }
    context.ui.out.write_all(&render(&state)?)?;
    Ok(Exit::Success)
}

fn push(
    context: &mut Context,
    file: &Path,
    overwrite: Overwrite,
    lock_timeout: Duration,
) -> Result<Exit, Stop> {
    let text = read(file).map_err(|error| {
        let detail = format!("Reading {} failed: {error}.", file.display());
        Diagnostic::error("Cannot read the state", detail)
    })?;
    let next = parse(&text, &file.display().to_string()).map_err(|error| match error {
        StoreError::Corrupt { reason, .. } => {
            let detail = format!("{} is not a valid state file: {reason}.", file.display());
            Diagnostic::error("Cannot read the state", detail)
        }
        error => state_failed(&error),
    })?;
    let backend = backend::of_dir(context)?;
    signing::create(context, &*backend, overwrite)?;
    let signing = signing::signer(context, &*backend, None)?;
    let mut locked = backend::lock_with(
        context,
        backend,
        signing,
        "state push",
        Access::Write,
        lock_timeout,
        overwrite,
    )?;
    if let Some(aside) = locked.corrupt_copy() {
        let detail = format!("The rejected state was saved as {}.", aside.display());
        context.diagnostics.push(Diagnostic::warning("Damaged state backed up", detail));
    }
    audit::push(&mut locked, next, overwrite)?;
    state_copies::keep(context, &locked);
    Ok(Exit::Success)
}

fn read(file: &Path) -> std::io::Result<Vec<u8>> {
    if file == Path::new("-") {
        let mut text = Vec::new();
        std::io::stdin().read_to_end(&mut text)?;
        return Ok(text);
    }
    std::fs::read(file)
}

fn list(context: &mut Context, addresses: &[String], id: Option<&str>) -> Result<Exit, Stop> {
    let state = peek(context)?;
    let objects = all_objects(&state);
    let names: Vec<String> =
        objects.iter().map(|object| object.addr.instance().to_string()).collect();
    for address in addresses {
        if !names.iter().any(|name| is_below(name, address)) {
            return Err(not_found(&state, address).into());
        }
    }
    let is_wanted = |(object, name): &(&StateObject, &String)| {
        let has_id = id.is_none() || object.value.attr("id").and_then(Value::as_str) == id;
        let is_below = |address: &String| is_below(name, address);
        has_id && (addresses.is_empty() || addresses.iter().any(is_below))
    };
    let wanted = objects.iter().zip(&names).filter(is_wanted);
    let mut shown: Vec<&String> = wanted.map(|(_, name)| name).collect();
    // The current and deposed objects of an instance are adjacent.
    shown.dedup();
    shown.iter().try_for_each(|name| context.ui.line(name))?;
    Ok(Exit::Success)
}

/// Returns true if `name` is `address` or nested under it, as `module.a.b.c[0]` is in `module.a`.
fn is_below(name: &str, address: &str) -> bool {
    let rest = name.strip_prefix(address);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

fn show(context: &mut Context, address: &str, json: bool) -> Result<Exit, Stop> {
    let addr: InstanceAddr = address.parse().map_err(|error| {
        let detail = format!("{error}.");
        let diagnostic = Diagnostic::error("Invalid address", detail);
        diagnostic.help(help!("Run \"{}\" to see all addresses.", Quorate::StateList))
    })?;
    let state = peek(context)?;
    let objects = all_objects(&state);
    let Some(object) = objects.iter().find(|object| object.addr == addr) else {
        return Err(not_found(&state, address).into());
    };
    if json {
        let text = object_json(&object.addr, object.schema_version, &object.value);
        context.ui.line(format_args!("{text:#}"))?;
    } else {
        write_object(&mut context.ui.page(), &object.addr, object.status, &object.value)?;
    }
    Ok(Exit::Success)
}

/// Returns the current objects of a state.
pub fn objects(state: &State) -> Vec<StateObject> {
    let mut objects = all_objects(state);
    objects.retain(|object| !object.addr.is_on_lost_host());
    objects
}

/// Returns the current objects of a state, and then those of its lost hosts.
fn all_objects(state: &State) -> Vec<StateObject> {
    let registry = registry();
    let shown = |(addr, stored): (InstanceAddr, &Stored)| StateObject {
        status: stored.status,
        schema_version: stored.schema_version,
        depends_on: stored.depends_on.clone(),
        value: stored.value_or_text(&addr, &registry),
        addr,
    };
    state.all_objects().map(shown).collect()
}

/// Returns the outputs of a state, with sensitive values marked.
pub fn outputs(state: &State) -> BTreeMap<Text, Value> {
    let outputs = state.outputs.iter().filter_map(|(name, output)| {
        let value = output.record.value(&Type::Any).ok()?;
        Some((name.clone(), if output.sensitive { value.sensitive() } else { value }))
    });
    outputs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_filter_matches_nested_addresses() {
        for (name, address, below) in [
            ("module.a.b.c[0]", "module.a", true),
            ("a.b[0]", "a.b", true),
            ("a.b", "a.b", true),
            ("a.bc", "a.b", false),
            ("module.ab.c.d", "module.a", false),
        ] {
            assert_eq!(is_below(name, address), below, "{name} {address}");
        }
    }
}
