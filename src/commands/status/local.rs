//! What `quorate status` finds on this computer and in the backend, without asking a host.

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::State;
use quorate_operations::health::checks::Finding;
use quorate_operations::health::report::Report;

use crate::backend;
use crate::keys::signing;
use crate::process::context::{Context, Stop};
use crate::run::last_backup::{LastBackup, only_on_machines};

/// The signing key and the backups. It is empty for `status HOST`, which reads no state.
#[derive(Default)]
pub struct Local {
    /// The warning about a signing key that should be replaced.
    pub old_key: Option<Diagnostic>,
    /// The newest backup of each cluster of a local state.
    pub backups: Vec<LastBackup>,
    /// A warning for each cluster of a remote state that has no backup off its machines.
    unprotected: Vec<Diagnostic>,
}

impl Local {
    /// Reads the signing key and the directory of the backups.
    pub fn read(context: &mut Context, state: &State) -> Result<Local, Stop> {
        let backend = backend::of_dir(context)?;
        let old_key = signing::old_key_warning(&*backend)?;
        Ok(if backend.is_remote() {
            Local { old_key, backups: Vec::new(), unprotected: only_on_machines(state) }
        } else {
            Local { old_key, backups: LastBackup::all(context, state), unprotected: Vec::new() }
        })
    }

    /// Adds its findings and recommendations after those of the hosts.
    pub fn add_to(&self, report: &mut Report, now: i64) {
        if let Some(warning) = self.old_key.clone() {
            report.findings.push(Finding::warning("old_signing_key", warning));
        }
        for warning in self.backups.iter().filter_map(|backup| backup.warning(now)) {
            report.findings.push(Finding::warning("old_local_backup", warning));
        }
        for advice in self.unprotected.iter().cloned() {
            report.recommendations.push(Finding::recommendation("backups_only_on_hosts", advice));
        }
    }
}
