//! Backend initialization and state migration for `init`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args as ClapArgs};
use quorate_engine::advice::{Quorate, help};
use quorate_engine::config::{Config, DiskFiles, values_of};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{Backend, Overwrite, StoreError, read_own};
use quorate_providers::backend::{Kind, Settings};

use super::configuration::EtcdArgs;
use super::kubernetes::KubernetesArgs;
use super::machine::MemberArg;
use crate::args::switch;
use crate::backend::proof::{prove_writes, require_lock};
use crate::backend::{SavedBackend, audit, configured_settings, connect, lock, setting_text};
use crate::keys::{local_key, signing};
use crate::process::context::{Context, Stop};
use crate::state_copies;
use crate::ui::MIGRATE;
use crate::wording::store_errors::state_failed;

/// Arguments of `init`.
#[derive(Clone, Debug, Default, ClapArgs)]
#[command(mut_arg("input", switch))]
#[command(group(ArgGroup::new("machines").args(["members", "nodes"]).multiple(true)))]
pub struct InitArgs {
    /// Generate a configuration for a new cluster with these etcd members. A machine without a name
    /// gets its host name. If SSH uses another address than the cluster, add the cluster's after a
    /// comma.
    #[arg(value_name = "[NAME=][USER@]ADDRESS")]
    pub members: Vec<MemberArg>,
    /// The etcd installation of a new cluster.
    #[command(flatten)]
    pub etcd: EtcdArgs,
    /// The Kubernetes nodes that use a new cluster.
    #[command(flatten)]
    pub kubernetes: KubernetesArgs,
    /// A backend setting, or a file of NAME = VALUE lines, to merge with the backend block. Secrets
    /// are not allowed.
    #[arg(long, value_name = "NAME=VALUE|FILE")]
    pub backend_config: Vec<String>,
    /// Use the configured backend without migrating the existing state.
    #[arg(long, conflicts_with = "migrate_state")]
    pub reconfigure: bool,
    /// Copy the existing state to the configured backend.
    #[arg(long)]
    pub migrate_state: bool,
    /// Like -migrate-state, but do not prompt, and overwrite any state in the new backend.
    #[arg(long)]
    pub force_copy: bool,
    /// With "false", as in a pipeline: never prompt, and add no checksum or signing key.
    #[arg(long, default_value_t = true)]
    pub input: bool,
}

impl InitArgs {
    /// Returns the members of a new cluster. Unless any are given, those are its nodes.
    pub fn members_or_nodes(&self) -> &[MemberArg] {
        if self.members.is_empty() { &self.kubernetes.nodes } else { &self.members }
    }
}

/// Initializes the configured backend for this directory, migrating the state if requested.
pub fn init_backend(context: &mut Context, args: &InitArgs, config: &Config) -> Result<(), Stop> {
    let block = config.settings.backend.as_ref();
    let old = if args.reconfigure {
        // An unreadable settings file is overwritten.
        SavedBackend::read().unwrap_or_default()
    } else {
        SavedBackend::read()?
    };
    let mut given = if args.reconfigure { BTreeMap::new() } else { old.given.clone() };
    let kind = block.and_then(|block| Kind::named(block.label.as_deref()?).ok());
    if kind != Some(old.settings.kind()) {
        given.clear();
    }
    given.extend(assignments(context, kind, &args.backend_config)?);
    let settings = configured_settings(block, &given, &mut context.diagnostics)?;
    let backend = connect(&context.environment, &settings)?;
    let is_unused = backend.is_remote() && read_own(&*backend)?.is_none();
    if !old.is(&settings) {
        // A backend that has a state stays usable, because a refusal would lock its owners out.
        if is_unused {
            require_lock(&*backend)?;
        }
        prove_writes(context, &*backend)?;
        if !args.reconfigure {
            move_state(context, args, &old, backend.clone())?;
        }
    }
    // A CI job would not commit the key, and the next job could not verify the state.
    if args.input {
        match backend.is_remote() {
            true => signing::create(context, &*backend, Overwrite::IfNewer)?,
            false => local_key::create(context, &config.settings)?,
        }
    }
    let untouched = old.is(&settings) && old.given == given;
    if untouched && settings == Settings::new(Kind::Local) {
        return Ok(());
    }
    SavedBackend { settings, given }.save()?;
    Ok(())
}

/// Merges all `-backend-config` settings and files. Later values take precedence.
fn assignments(
    context: &mut Context,
    kind: Option<Kind>,
    given: &[String],
) -> Result<BTreeMap<String, String>, Stop> {
    let mut merged = BTreeMap::new();
    for text in given {
        let settings = match text.split_once('=') {
            Some((name, value)) => vec![(name.to_owned(), value.to_owned())],
            None => file(context, text)?,
        };
        for (name, value) in settings {
            // Later commands need these settings, so a secret would be saved to disk.
            if let Some(variables) = kind.and_then(|kind| Settings::is_secret(kind, &name, &value))
            {
                let detail = format!(
                    "{name:?} is a secret, and \"init\" would save it to disk in plain text."
                );
                let help = format!("Set {} in the environment instead.", variables.join(" or "));
                return Err(Diagnostic::error("Invalid backend setting", detail).help(help).into());
            }
            merged.insert(name, value);
        }
    }
    Ok(merged)
}

/// Reads a file of `name = value` lines.
fn file(context: &mut Context, path: &str) -> Result<Vec<(String, String)>, Stop> {
    let Context { sources, diagnostics, .. } = context;
    let values = values_of(path, &DiskFiles::default(), sources, diagnostics)?;
    let texts = values.into_iter().map(|(name, (value, at))| match setting_text(&value) {
        Some(text) => Ok((name.to_string(), text)),
        None => {
            let detail = format!("{name:?} must be a string, a number or a bool.");
            Err(Diagnostic::error("Invalid backend setting", detail).at(at).into())
        }
    });
    texts.collect()
}

/// The previous backend may be the mistake that the user has just corrected.
fn old_backend_failed(error: &StoreError) -> Diagnostic {
    let diagnostic = state_failed(error);
    if matches!(error, StoreError::Misplaced { .. }) {
        return diagnostic;
    }
    diagnostic.help(help!(
        "That is the previous backend. If it has no state to copy, run \"{}\".",
        Quorate::Init.with("-reconfigure")
    ))
}

/// Copies the state of the old backend, if it has one.
fn move_state(
    context: &mut Context,
    args: &InitArgs,
    old: &SavedBackend,
    to: Arc<dyn Backend>,
) -> Result<(), Stop> {
    let from = connect(&context.environment, &old.settings)?;
    if read_own(&*from).map_err(|error| old_backend_failed(&error))?.is_none() {
        return Ok(());
    }
    if !args.migrate_state && !args.force_copy {
        let detail = format!(
            "The state is stored in {}, but the configuration now specifies {}.",
            from.location(),
            to.location()
        );
        let help = help!(
            "Run \"{}\" to copy the state, or \"{}\" to use the new backend without copying it.",
            Quorate::Init.with("-migrate-state"),
            Quorate::Init.with("-reconfigure")
        );
        return Err(Diagnostic::error("Backend configuration changed", detail).help(help).into());
    }
    if !args.force_copy && !context.ui.approve(&MIGRATE, args.input)? {
        return Err(Diagnostic::error("State migration cancelled", "Nothing was changed.").into());
    }
    let overwrite = if args.force_copy { Overwrite::Forced } else { Overwrite::IfNewer };
    let source = lock(context, from, "init", Duration::ZERO)?;
    signing::create(context, &*to, Overwrite::IfNewer)?;
    let mut target = lock(context, to, "init", Duration::ZERO)?;
    audit::push(&mut target, source.state().clone(), overwrite)?;
    state_copies::keep(context, &target);
    let from = source.location();
    let to = target.location();
    Ok(context.ui.line(format_args!("Copied the state from {from} to {to}.\n"))?)
}
