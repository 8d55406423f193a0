//! Selects, opens and locks the state backend of the working directory.
//!
//! `init` saves the backend settings, without secrets. All other commands compare the configuration
//! with the saved settings, so that none runs on an empty state by accident.

pub mod audit;
pub mod last_state;
pub mod missing_state;
pub mod proof;
pub mod versions;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::config::SettingsBlock;
use quorate_engine::diag::{Diagnostic, Diagnostics, Reported};
use quorate_engine::provider::Env as _;
use quorate_engine::state::{
    Backend, Holder, LockRequest, LockedState, Overwrite, Signing, StoreError,
};
use quorate_engine::suggest::did_you_mean;
use quorate_engine::value::Value;
use quorate_providers::backend::{AwsEnvironment, Kind, SettingError, Settings, open};
use serde_json::{Value as Json, json};

use crate::files::atomic_file;
use crate::files::names::backend_file;
use crate::keys::identity::{LocalIdentity, now};
use crate::keys::signing;
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;
use crate::process::terraform_names;
use crate::trust;
use crate::view::stderr;
use crate::wording::text::{clean, rfc3339};

/// What a run does with the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Never signs a remote state.
    Read,
    /// Changes the state, which needs the private signing key.
    Write,
    /// Changes the state, but signs it with a new key.
    Rekey,
}

/// The backend settings saved by `init`.
#[derive(Debug)]
pub struct SavedBackend {
    /// The settings, without secrets.
    pub settings: Settings,
    /// The settings from `-backend-config`, by name.
    pub given: BTreeMap<String, String>,
}

impl Default for SavedBackend {
    fn default() -> SavedBackend {
        SavedBackend { settings: Settings::new(Kind::Local), given: BTreeMap::new() }
    }
}

/// The operation of `quorate plan`.
pub const PLAN: &str = "plan";

/// The journal of a remote state. It exists only while a run has unsaved changes.
const JOURNAL: &str = "quorate.journal";

impl SavedBackend {
    /// Reads the saved settings. Defaults to the local backend if there are none.
    pub fn read() -> Result<SavedBackend, Diagnostic> {
        let text = match std::fs::read(backend_file()) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(SavedBackend::default());
            }
            Err(error) => return Err(unreadable(error)),
        };
        let json: Json = serde_json::from_slice(&text).map_err(unreadable)?;
        SavedBackend::of(&json).ok_or_else(|| unreadable("unexpected format"))
    }

    fn of(json: &Json) -> Option<SavedBackend> {
        let mut settings = Settings::new(Kind::named(json.get("type")?.as_str()?).ok()?);
        for (name, value) in json.get("settings")?.as_object()? {
            settings.set(name, value.as_str()?).ok()?;
        }
        let given = serde_json::from_value(json.get("given")?.clone()).ok()?;
        Some(SavedBackend { settings, given })
    }

    /// Saves the settings, without secrets.
    pub fn save(&self) -> Result<(), Diagnostic> {
        let json = json!({
            "type": self.settings.kind().name(),
            "settings": self.settings.plain(),
            "given": self.given,
        });
        atomic_file::write(&backend_file(), format!("{json:#}\n").as_bytes(), 0o644).map_err(
            |error| {
                let detail = format!("Writing {} failed: {error}.", backend_file().display());
                Diagnostic::external("Cannot save the backend settings", detail)
            },
        )
    }

    /// Returns true if `other` refers to the same state.
    pub fn is(&self, other: &Settings) -> bool {
        self.settings.kind() == other.kind() && self.settings.plain() == other.plain()
    }
}

fn unreadable(reason: impl Display) -> Diagnostic {
    let detail = format!("Reading {} failed: {reason}.", backend_file().display());
    let help = help!("Run \"{}\" to recreate the file.", Quorate::Init.with("-reconfigure"));
    Diagnostic::external("Cannot read the backend settings", detail).help(help)
}

/// Merges the `backend` block with the `-backend-config` settings. Reports all errors at once.
pub fn configured_settings(
    block: Option<&SettingsBlock>,
    given: &BTreeMap<String, String>,
    diagnostics: &mut Diagnostics,
) -> Result<Settings, Reported> {
    let Some(block) = block else { return Ok(Settings::new(Kind::Local)) };
    let invalid = |error: &dyn Display| {
        Diagnostic::error("Invalid backend", format!("In the backend block, {error}."))
    };
    let label = block.label.as_deref().unwrap_or_default();
    let kind = Kind::named(label);
    let kind = kind.map_err(|error| diagnostics.error(invalid(&error).at(block.span)))?;
    let mut settings = Settings::new(kind);
    let before = diagnostics.len();
    let written =
        block.attrs.iter().map(|(name, (value, at))| (&**name, setting_text(value), Some(*at)));
    let given = given.iter().map(|(name, text)| (&**name, Some(text.clone()), None));
    for (name, text, span) in written.chain(given) {
        let is_text = text.is_some();
        let problem = match settings.set(name, text.unwrap_or_default()) {
            Err(error) => invalid(&error)
                .maybe_help(did_you_mean(name, kind.names()))
                .maybe_help(terraform_names::instead_of(kind, name).map(str::to_owned)),
            Ok(()) if is_text => continue,
            Ok(()) => invalid(&format!("{name:?} must be a string, a number or a bool")),
        };
        diagnostics.error(Diagnostic { span, ..problem });
    }
    diagnostics.reported_since(before)?;
    Ok(settings)
}

/// Converts a string, number or bool to its text form.
pub fn setting_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(truth) => Some(truth.to_string()),
        _ => None,
    }
}

/// Opens a backend, taking missing settings from the environment.
pub fn connect(
    environment: &Environment,
    settings: &Settings,
) -> Result<Arc<dyn Backend>, Diagnostic> {
    settings.paths().try_for_each(|path| trust::check_path(environment, path, Path::new(path)))?;
    trust::check(environment, "backend", settings.urls())?;
    let text = |name: &str| environment.get(name).and_then(|value| value.into_string().ok());
    let settings = settings.clone().completed(text);
    let aws = AwsEnvironment { variable: &text, is_confined: environment.confinement().is_some() };
    let backend =
        open(&settings, JOURNAL.into(), aws).map_err(|error| unusable(&settings, &error))?;
    let journal = backend.journal();
    trust::check_link(environment, journal.path())?;
    trust::check_link(environment, &journal.backup())?;
    Ok(backend)
}

fn unusable(settings: &Settings, error: &SettingError) -> Diagnostic {
    if let SettingError::NoAccessKey(reason) = error {
        let detail = format!("The backend \"s3\" requires an access key. {reason}");
        let help = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or select a profile with \
                    AWS_PROFILE.";
        return Diagnostic::external("No credentials for the state", detail).help(help);
    }
    let kind = settings.kind().name();
    Diagnostic::error("Invalid backend", format!("In the backend {kind:?}, {error}."))
}

/// Opens the configured backend. Fails if it differs from the one that `init` saved.
pub fn of_config(
    context: &mut Context,
    block: Option<&SettingsBlock>,
) -> Result<Arc<dyn Backend>, Stop> {
    let chosen = SavedBackend::read()?;
    let settings = configured_settings(block, &chosen.given, &mut context.diagnostics)?;
    if chosen.is(&settings) {
        return Ok(connect(&context.environment, &settings)?);
    }
    let required = |detail: &str| Diagnostic::error("Backend initialization required", detail);
    let error = if backend_file().exists() {
        required("The backend configuration has changed since the last \"quorate init\".").help(
            help!(
                "Run \"{}\" to copy the state to the new backend, or \"{}\" to use the state that \
                 is already there.",
                Quorate::Init.with("-migrate-state"),
                Quorate::Init.with("-reconfigure")
            ),
        )
    } else {
        let detail = format!(
            "The configuration uses the backend {:?}, but this directory has not been initialized \
             yet.",
            settings.kind().name()
        );
        required(&detail).help(help!("Run \"{}\" first.", Quorate::Init))
    };
    Err(error.into())
}

/// Like [`of_config`], but needs no `init`, which writes files and tests the backend's lock. What
/// `init` guards against, a run on an empty state, is harmless for a plan that cannot be applied.
pub fn without_init(
    context: &mut Context,
    block: Option<&SettingsBlock>,
) -> Result<Arc<dyn Backend>, Stop> {
    if backend_file().exists() {
        return of_config(context, block);
    }
    let settings = configured_settings(block, &BTreeMap::new(), &mut context.diagnostics)?;
    Ok(connect(&context.environment, &settings)?)
}

/// Opens the backend of the working directory without loading the whole configuration.
pub fn of_dir(context: &mut Context) -> Result<Arc<dyn Backend>, Stop> {
    let settings = context.settings_of_dir();
    of_config(context, settings.backend.as_ref())
}

/// Returns the lock holder information for this process.
pub fn holder(environment: &Environment, operation: &str) -> Holder {
    let directory = std::env::current_dir().map(|dir| dir.display().to_string());
    Holder {
        id: random_id(environment),
        who: environment.who(),
        pid: std::process::id(),
        operation: operation.to_owned(),
        since: rfc3339(now()),
        directory: directory.unwrap_or_default(),
    }
}

/// Generates a UUID for a state lineage or a run.
fn random_id(environment: &Environment) -> String {
    uuid::Builder::from_random_bytes(LocalIdentity::from_environment(environment).salt())
        .into_uuid()
        .to_string()
}

/// Locks and reads the state. Prints the current lock holder while waiting.
pub fn lock(
    context: &mut Context,
    backend: Arc<dyn Backend>,
    operation: &str,
    timeout: Duration,
) -> Result<LockedState, Stop> {
    let signing = signing::signer(context, &*backend, None)?;
    lock_with(context, backend, signing, operation, Access::Write, timeout, Overwrite::IfNewer)
}

/// Locks the state of the working directory for a command that needs no configuration.
pub fn lock_state(
    context: &mut Context,
    operation: &str,
    lock_timeout: Duration,
) -> Result<LockedState, Stop> {
    let backend = of_dir(context)?;
    let mut locked = lock(context, backend, operation, lock_timeout)?;
    audit::begin(&mut locked, None);
    Ok(locked)
}

/// Locks a state, and verifies it with `signing`. With `Overwrite::Forced`, it may be unreadable.
pub fn lock_with(
    context: &mut Context,
    backend: Arc<dyn Backend>,
    signing: Signing,
    operation: &str,
    access: Access,
    timeout: Duration,
    overwrite: Overwrite,
) -> Result<LockedState, Stop> {
    let holder = holder(&context.environment, operation);
    let held = &*context.locks;
    let request = LockRequest { holder: &holder, timeout, on_wait: &mut print_waiting, held };
    let lineage = || random_id(&context.environment);
    let opened = LockedState::open(backend.clone(), signing.clone(), request, overwrite, lineage);
    let locked = match opened {
        // A plan needs no lock to be safe: it writes nothing, and its apply checks the state again.
        Err(error) if operation == PLAN && is_read_only(&error) => {
            return unlocked(context, backend, signing, operation, access);
        }
        opened => opened?,
    };
    warn_of_resumed(&locked, &mut context.diagnostics);
    check_access(context, &locked, access)?;
    Ok(locked)
}

/// Returns true if this user cannot write to the directory of the state.
fn is_read_only(error: &StoreError) -> bool {
    let StoreError::Io { source, .. } = error else { return false };
    matches!(source.kind(), ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied)
}

/// Reads the state without locking it, for `-lock=false`.
pub fn unlocked(
    context: &mut Context,
    backend: Arc<dyn Backend>,
    signing: Signing,
    operation: &str,
    access: Access,
) -> Result<LockedState, Stop> {
    let holder = holder(&context.environment, operation);
    let lineage = || random_id(&context.environment);
    let unlocked = LockedState::open_unlocked(backend, signing, &holder, lineage)?;
    check_access(context, &unlocked, access)?;
    Ok(unlocked)
}

/// Stops a command that could not write the state before it changes a host.
fn check_access(context: &mut Context, locked: &LockedState, access: Access) -> Result<(), Stop> {
    if access == Access::Write {
        signing::check_can_sign(locked)?;
    }
    versions::check(context, locked, access)
}

fn print_waiting(by: Option<&Holder>) {
    let by = by.map_or_else(String::new, |Holder { who, operation, since, .. }| {
        if operation.is_empty() {
            return format!(", held by {who} since {since}");
        }
        format!(", held by {who} for \"{operation}\" since {since}")
    });
    stderr::print_line(format_args!("Waiting for the state lock{}.", clean(&by)));
}

/// Warns if the remote state records an earlier run that did not finish.
fn warn_of_resumed(locked: &LockedState, diagnostics: &mut Diagnostics) {
    let Some(resumed) = locked.resumed() else { return };
    let Some(Holder { operation, who, since, .. }) = &resumed.run else { return };
    let journal = match resumed.entries {
        0 => String::new(),
        facts => format!(", including {facts} entries just recovered from its journal"),
    };
    let detail = format!(
        "An earlier \"{operation}\" by {who} (started {since}) did not finish. The state {} \
         records every operation that it started{journal}.",
        locked.location()
    );
    diagnostics.push(Diagnostic::warning("Earlier run did not finish", detail));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_settings_contain_no_secrets() {
        let mut settings = Settings::new(Kind::Http);
        settings.set("address", "https://x/s").unwrap();
        settings.set("password", "hunter2").unwrap();
        let json = json!({"type": "http", "settings": settings.plain(), "given": {}});
        assert!(!json.to_string().contains("hunter2"));
        assert!(SavedBackend::of(&json).unwrap().is(&settings));
    }
}
