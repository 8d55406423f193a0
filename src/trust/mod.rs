//! Limits what a configuration can do to this machine while `QUORATE_CONFINE` is set.
//!
//! Each setting that runs code, reaches local files or receives credentials then needs a grant in
//! `QUORATE_ALLOW`, such as `config_file=PATH`.

pub mod signers;

use std::collections::BTreeSet;
use std::path::Path;

use quorate_engine::config::{Settings, UnsealMethods};
use quorate_engine::diag::{Diagnostic, ErrorKind};
use quorate_engine::plan::OfflinePlan;
use quorate_engine::world::WorldError;
use quorate_operations::backup::bucket::Bucket;
use quorate_providers::downloads::LOCK_FILE;
use quorate_transport::connection::{Connection, Transport};
use quorate_transport::error;

use crate::files::names::{KEY_FILE, PENDING_KEY_FILE, WORKING_DIR, backend_file};
use crate::process::environment::Environment;
use crate::wording::text::shell_word;

/// Checks the connection to a host. An SSH configuration file can run commands.
pub fn check_connection(environment: &Environment, to: &Connection) -> Result<(), WorldError> {
    require(environment, connection_grant(to))
}

fn connection_grant(to: &Connection) -> Option<String> {
    match to.transport {
        Transport::Local => Some("transport=local".to_owned()),
        Transport::Directory => {
            let root = Path::new(to.root.as_deref().unwrap_or_default());
            let dir = root.file_name().and(root.parent()).unwrap_or(root);
            Some(format!("root_dir={}", dir.display()))
        }
        _ => to.config_file.as_ref().map(|path| format!("config_file={path}")),
    }
}

/// Checks the hosts, buckets and sign commands of an offline plan. It uses none of them, but the
/// runs after the merge would fail without their grants.
pub fn check_for_later_runs(
    environment: &Environment,
    offline: &OfflinePlan,
    settings: &Settings,
) -> Result<(), Diagnostic> {
    let mut grants = Vec::new();
    for host in offline.hosts() {
        grants.extend(Connection::of(host).ok().as_ref().and_then(connection_grant));
    }
    for object in &offline.plan().objects {
        let bucket = object.change.after().and_then(Bucket::of);
        grants.extend(bucket.map(|bucket| format!("bucket={}", bucket.address())));
    }
    for declared in settings.sign_commands.values() {
        grants.push(sign_command_grant(&declared.command));
    }
    require(environment, grants).map_err(|error| error.diagnostic())
}

/// Checks that each value of a setting is granted.
pub fn check<'v>(
    environment: &Environment,
    setting: &str,
    values: impl IntoIterator<Item = &'v str>,
) -> Result<(), Diagnostic> {
    let grants = values.into_iter().map(|value| format!("{setting}={value}"));
    require(environment, grants).map_err(|error| error.diagnostic())
}

/// Checks that a file is inside the confinement, or granted. `text` is the path as configured.
pub fn check_path(environment: &Environment, text: &str, path: &Path) -> Result<(), Diagnostic> {
    if environment.files().is_outside(path) { check(environment, "path", [text]) } else { Ok(()) }
}

/// Checks a file that Quorate opens under a fixed name. A checkout can replace it with a link.
pub fn check_link(environment: &Environment, path: &Path) -> Result<(), Diagnostic> {
    if !path.is_symlink() {
        return Ok(());
    }
    check_path(environment, &path.to_string_lossy(), path)
}

/// Checks the files with fixed names in the working directory, other than those of the state.
pub fn check_working_directory(environment: &Environment) -> Result<(), Diagnostic> {
    for name in [LOCK_FILE, KEY_FILE, PENDING_KEY_FILE, WORKING_DIR] {
        check_link(environment, Path::new(name))?;
    }
    check_link(environment, &backend_file())
}

/// Checks the identity file of a `seal` block.
pub fn check_seal(environment: &Environment, seal: &UnsealMethods) -> Result<(), Diagnostic> {
    seal.identity.iter().try_for_each(|text| check_path(environment, text, &environment.path(text)))
}

/// Checks a `sign_command`. The grant has its text, because the configuration chooses the name.
pub fn check_sign_command(environment: &Environment, command: &str) -> Result<(), Diagnostic> {
    require(environment, [sign_command_grant(command)]).map_err(|error| error.diagnostic())
}

fn sign_command_grant(command: &str) -> String {
    // Commas separate the grants, and the shell would drop a final line break from the variable.
    let encoded = command.replace('%', "%25").replace(',', "%2C").replace('\n', "%0A");
    format!("sign_command={encoded}")
}

/// Reports all missing grants at once, in the form that `QUORATE_ALLOW` takes.
fn require(
    environment: &Environment,
    grants: impl IntoIterator<Item = String>,
) -> Result<(), WorldError> {
    let allowed = environment.get("QUORATE_ALLOW").unwrap_or_default();
    let mut missing: BTreeSet<String> = grants.into_iter().collect();
    missing.retain(|grant| !allowed.to_string_lossy().split(',').any(|granted| granted == grant));
    if missing.is_empty() || environment.confinement().is_none() {
        return Ok(());
    }
    let grants = missing.into_iter().collect::<Vec<_>>().join(",");
    let detail = format!(
        "QUORATE_CONFINE is set, so {grants} requires your consent. It could run code or expose \
         data, so it was not used."
    );
    // The new value replaces the old one, so it repeats the existing grants.
    let all_grants =
        if allowed.is_empty() { grants } else { format!("{},{grants}", allowed.to_string_lossy()) };
    let help = format!("If you trust this setting, set QUORATE_ALLOW={}.", shell_word(&all_grants));
    Err(error::world("Untrusted setting", detail, &help).of_kind(ErrorKind::UntrustedSetting))
}
