//! Keeps a version of Quorate that the state or `required_version` rules out from changing
//! anything.

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{LockedState, QuorateVersion, State};

use super::Access;
use crate::process::context::{Context, Stop};
use crate::registry::registry;

/// Refuses a command that writes, or warns one that only reads, if this version is ruled out.
pub fn check(context: &mut Context, locked: &LockedState, access: Access) -> Result<(), Stop> {
    locked.state().check_schema_versions(&registry())?;
    if access == Access::Read {
        warn(context, locked.state());
        return Ok(());
    }
    // Commands such as `restart` do not load the configuration, which would report this.
    context.settings_of_dir().check_required_version()?;
    Ok(locked.check_writable()?)
}

/// Warns a command that only reads if this version is ruled out. It still runs, because an operator
/// may need `status` or `snapshot save` during an incident.
pub fn warn(context: &mut Context, state: &State) {
    if let Err(error) = context.settings_of_dir().check_required_version() {
        context.diagnostics.push(error.as_warning());
    }
    let version = &state.written_by;
    if version.is_newer() {
        let detail = format!(
            "The state was written by Quorate {version}, but this is Quorate {}. This version \
             cannot change the state or apply a plan, and its output may be incomplete.",
            QuorateVersion::running()
        );
        let help = format!("Install Quorate {version} or later.");
        let warning = Diagnostic::warning("State is from a newer Quorate", detail).help(help);
        context.diagnostics.push(warning);
    }
}
