//! The `sign_command` blocks that a run may use.

use std::sync::Arc;

use quorate_engine::config::Settings;
use quorate_providers::pki::Signers;

use crate::process::environment::Environment;
use crate::trust;

/// Returns the commands of `settings`, which must be those of the working directory. A command
/// without its grant fails only a run that needs it.
pub fn declared_in(settings: &Settings, environment: &Environment) -> Arc<Signers> {
    let commands = settings.sign_commands.iter().map(|(name, declared)| {
        let granted = trust::check_sign_command(environment, &declared.command);
        (name.to_string(), granted.map(|()| declared.command.clone()))
    });
    Arc::new(Signers::new(commands.collect()))
}
