//! The command `quorate init`.

pub mod configuration;
pub mod kubernetes;
mod layout;
pub mod machine;
pub mod migrate;
mod pod_network;
mod preparation;

use std::path::Path;
use std::{fs, io};

use migrate::InitArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::config::{Config, Settings, UnsealMethods};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{Signing, peek, sealed_texts};
use quorate_providers::downloads::ConfiguredVersion;

use crate::backend;
use crate::files::names::WORKING_DIR;
use crate::keys::identity::{self, LocalIdentity, Location};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::terraform_names;
use crate::registry::registry;
use crate::run::releases;
use crate::run::session::checkout;
use crate::view::page::Tone;

/// Initializes the working directory. Safe to run repeatedly.
pub fn run(context: &mut Context, args: &InitArgs) -> Result<Exit, Stop> {
    make_dir()?;
    let members = args.members_or_nodes();
    if !members.is_empty() {
        must_be_empty()?;
        configuration::write(context, members, &args.etcd, &args.kubernetes)?;
    }
    let config = if is_empty() {
        context.diagnostics.extend_with(terraform_names::files(&[]));
        None
    } else {
        Some(context.config()?)
    };
    if let Some(config) = &config {
        // Reject invalid recipients now instead of at the first encryption.
        LocalIdentity::shared(context, &config.settings)?;
    }
    let settings = config.as_ref().map(|config| &config.settings);
    let is_new = match settings.filter(|settings| !identity::uses_default(settings)) {
        Some(settings) if Location::given(&context.environment).is_none() => {
            check_seal(context, settings);
            false
        }
        _ => make_identity(context)?,
    };
    if let Some(config) = &config {
        // Neither depends on the other. The author of a pull request may have no access to the
        // backend, and an operator in an incident none to the mirror.
        let locked = lock_releases(context);
        let backend = migrate::init_backend(context, args, config);
        if let Err(error) = locked {
            context.diagnostics.error(error);
        }
        backend?;
    }
    if is_new {
        warn_of_existing_secrets(context);
    }
    context.diagnostics.reported()?;
    print_result(context, config.as_ref())?;
    Ok(Exit::Success)
}

/// Adds the configuration's releases to the lock file, unless the run is unattended.
fn lock_releases(context: &mut Context) -> Result<(), Diagnostic> {
    let Some(inputs) = checkout(&context.environment) else { return Ok(()) };
    let store = releases::store(&context.environment).frozen(context.environment.is_unattended);
    for version in ConfiguredVersion::find_all(inputs) {
        for warning in store.lock(&version)? {
            context.diagnostics.push(warning);
        }
    }
    Ok(())
}

/// Fails if the directory already contains a configuration.
pub fn must_be_empty() -> Result<(), Diagnostic> {
    if is_empty() {
        return Ok(());
    }
    let detail = "This directory already contains a configuration, so Quorate cannot generate one.";
    let help = help!(
        "Add the members to the configuration and run \"{}\" without arguments, or start in an \
         empty directory.",
        Quorate::Init
    );
    Err(Diagnostic::error("Configuration already exists", detail).help(help))
}

fn is_empty() -> bool {
    let Ok(entries) = fs::read_dir(".") else { return false };
    !entries
        .flatten()
        .any(|entry| entry.path().extension().is_some_and(|extension| extension == "hcl"))
}

/// Creates `.quorate` with a `.gitignore` that excludes it. Its contents can be recreated.
pub(super) fn make_dir() -> Result<(), Diagnostic> {
    let dir = Path::new(WORKING_DIR);
    if dir.is_symlink() || dir.join(".gitignore").is_symlink() {
        let detail = format!("{WORKING_DIR} or its .gitignore is a symbolic link.");
        return Err(Diagnostic::error("Cannot create directory", detail).help("Remove the link."));
    }
    let made = fs::create_dir_all(dir).and_then(|()| fs::write(dir.join(".gitignore"), "*\n"));
    made.map_err(|error| {
        let detail = format!("Creating {} failed: {error}.", dir.display());
        Diagnostic::external("Cannot create directory", detail)
    })
}

/// Warns if the configured identity file does not exist.
fn check_seal(context: &mut Context, settings: &Settings) {
    let Some(Location::File(path)) =
        Location::configured(&context.environment, &identity::opening(settings))
    else {
        return;
    };
    if !path.exists() {
        let path = Location::File(path).describe();
        let detail = format!(
            "The \"seal\" block refers to the identity file {path}, which does not exist. Without \
             it, Quorate cannot sign with a CA in the state or read sensitive outputs."
        );
        let help = format!(
            "Copy the file there, create one with \"age-keygen -o {path}\", or remove \
             \"identity\" from the block to use your default identity."
        );
        context.diagnostics.push(Diagnostic::warning("Identity not found", detail).help(help));
    }
}

/// Creates the user's age identity file unless it exists. Returns true if it did not.
fn make_identity(context: &mut Context) -> Result<bool, Stop> {
    let path = match Location::of(&context.environment, &UnsealMethods::default()) {
        Location::File(path) => path,
        Location::Text(_) => return Ok(false),
        Location::Nowhere => {
            let detail = "HOME is not set, so there is no default location for the age identity \
                          that encrypts secrets.";
            context.diagnostics.push(Diagnostic::warning("No identity created", detail));
            return Ok(false);
        }
    };
    match identity::generate(&path) {
        Ok(recipient) => Ok(print_identity(context, &path, &recipient).map(|()| true)?),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_file() => Ok(false),
        Err(error) => {
            let detail = format!("Creating {} failed: {error}.", path.display());
            Err(Diagnostic::external("Cannot create the identity", detail).into())
        }
    }
}

/// Warns if the state already contains secrets, which a new identity cannot decrypt.
fn warn_of_existing_secrets(context: &mut Context) {
    // Other commands report errors in the state.
    let Ok(backend) = backend::of_dir(context) else { return };
    let Ok(state) = peek(&*backend, &Signing::Off) else { return };
    if sealed_texts(&state, &registry()).next().is_none() {
        return;
    }
    let detail = "The state contains secrets that were encrypted for other identities. The new \
                  identity cannot decrypt them.";
    let help = help!(
        "If you have one of those identities, replace the new file with it or set QUORATE_IDENTITY \
         to its path. Otherwise, add your public key to the recipients in the \"seal\" block, and \
         ask a user with access to run \"{}\".",
        Quorate::Apply
    );
    let summary = "State is encrypted for other identities";
    context.diagnostics.push(Diagnostic::warning(summary, detail).help(help));
}

fn print_identity(context: &mut Context, path: &Path, recipient: &str) -> io::Result<()> {
    let mut page = context.ui.page();
    page.line(format!(
        "Created an age identity for encrypting the secrets in the state:\n  {}",
        path.display()
    ))?;
    page.line(format!("Its public key (recipient) is:\n  {recipient}"))?;
    page.gap()?;
    page.prose(
        "Keep its line AGE-SECRET-KEY-1... in a safe place, such as a password manager. It decrypts \
         the backups, and Quorate keeps no copy of it.",
    )?;
    page.gap()
}

fn print_result(context: &mut Context, config: Option<&Config>) -> io::Result<()> {
    let mut page = context.ui.page();
    if config.is_none() {
        page.line(page.paint(Tone::Bold, "Quorate initialized in an empty directory!"))?;
        page.gap()?;
        page.prose(
            "To get started, create a .hcl configuration file, or generate one from the names and \
             addresses of the machines. For Kubernetes, and for etcd alone:",
        )?;
        let machines = ["a=root@10.0.0.6", "b=root@10.0.0.7", "c=root@10.0.0.8"];
        let nodes = machines.into_iter().flat_map(|machine| ["-node", machine]);
        page.advise(help!("  {}", Quorate::Init.with_all(nodes)))?;
        return page.advise(help!("  {}", Quorate::Init.with_all(machines)));
    }
    page.line(page.paint(Tone::Add, "Quorate has been successfully initialized!"))?;
    page.line(
        page.advice(help!("To see what it would change on the hosts, run: {}", Quorate::Plan)),
    )
}
