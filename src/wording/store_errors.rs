//! Converts state store errors to diagnostics with recovery instructions.

use std::path::{Path, PathBuf};

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind};
use quorate_engine::state::{Backup, StoreError};

use crate::wording::text::{capitalized, shell_word};

/// Converts a state store error to a diagnostic.
pub fn state_failed(error: &StoreError) -> Diagnostic {
    let mut detail = format!("{}.", capitalized(&error.to_string()));
    if let Some(source) = std::error::Error::source(error) {
        detail = format!("{} {source}.", detail.trim_end_matches('.').to_owned() + ":");
    }
    match error {
        StoreError::Locked { .. } => Diagnostic::external("State locked", detail).help(help!(
            "Wait for the lock, for example with -lock-timeout=5m. If the process that holds it is \
             no longer running, release it with \"{}\".",
            Quorate::ForceUnlock.with("ID")
        )),
        StoreError::Newer { .. } => Diagnostic::error("Unsupported state version", detail)
            .help("Use the Quorate version that wrote the state, or a newer one."),
        StoreError::NewerQuorate { version, .. } => {
            let detail = format!(
                "{detail} An older version could revert changes to the hosts, and drop parts of \
                 the state. Nothing was changed."
            );
            let help = format!("Install Quorate {version} or later.");
            Diagnostic::error("State is from a newer Quorate", detail).help(help)
        }
        StoreError::Corrupt { backup, .. } => {
            Diagnostic::external("Invalid state", detail).help(corrupt_state_help(backup.as_ref()))
        }
        StoreError::Unverified { .. } => Diagnostic::external("Cannot verify the state", detail)
            .of_kind(ErrorKind::UnverifiedState)
            .help(unverified_help()),
        StoreError::Outdated(..) => Diagnostic::external("State is outdated", detail).help(help!(
            "Find out who restored an earlier version, and restore the latest one in the backend. \
             To keep this version, save it with \"{}\", compare it with quorate.backup, and run \
             \"{}\".",
            Quorate::StatePull,
            Quorate::StatePush.with_all(["-force", "FILE"])
        )),
        StoreError::DamagedJournal { path, valid_lines: intact, .. } => {
            Diagnostic::external("Journal damaged", detail)
                .help(damaged_journal_help(path, *intact))
        }
        StoreError::ForeignJournal { path, .. } => {
            Diagnostic::external("Journal belongs to another state", detail).help(help!(
                "Restore the state that the journal belongs to:\n  {}\nTo continue without the \
                 journal, rename it:\n{}\n{LOST}",
                Quorate::StatePush.with_all(["-force", "FILE"]),
                aside(path)
            ))
        }
        StoreError::Missing { .. } => Diagnostic::external("State missing", detail).help(help!(
            "Restore the state from a copy or from its backup (.backup), then run the command \
             again:\n  {}\nDelete the journal only if none of its objects still exists.",
            Quorate::StatePush.with_all(["-force", "FILE"])
        )),
        StoreError::Io { .. } | StoreError::Backend { .. } | StoreError::Denied { .. } => {
            Diagnostic::external("Cannot access the state", detail).help(
                "Fix that cause, and run the command again. The journal keeps any completed work.",
            )
        }
        StoreError::ForeignContent { .. } => Diagnostic::external("Not a Quorate state", detail)
            .help(
                "Check the backend's address and credentials. Quorate needs an address of its own. \
                 If its state was there before, restore an earlier version in the backend.",
            ),
        StoreError::Misplaced { place, variable, .. } => misplaced(&detail, place, *variable),
        StoreError::Changed { .. } => Diagnostic::external("State has changed", detail).help(
            "Another process wrote the state after this run read it. This run's changes are safe \
             in its journal. Run the command again.",
        ),
        StoreError::StillLocked { id, .. } => Diagnostic::external("State still locked", detail)
            .help(help!(
                "The command has finished and no longer needs its lock. Fix the cause, then \
                 release the lock:\n  {}",
                Quorate::ForceUnlock.with(id.to_string())
            )),
        StoreError::NotUnlocked { .. } => Diagnostic::error("Cannot unlock the state", detail),
        StoreError::Refused { .. } => Diagnostic::error("Cannot replace the state", detail),
    }
}

/// Explains a state that Quorate 0.1.0 has written to another place than the configured one. Its
/// signature names the configured place, so a copy of the object is valid there.
fn misplaced(detail: &str, place: &str, variable: Option<&str>) -> Diagnostic {
    let (cause, otherwise) = match variable {
        Some(variable) => (format!("took the endpoint from {variable}"), help!("unset {variable}")),
        None => (
            "ignored \"bucket\" with this endpoint".to_owned(),
            help!("set use_path_style = true, and run \"{}\"", Quorate::Init.with("-reconfigure")),
        ),
    };
    let detail = format!("{detail} Quorate 0.1.0 {cause}, and wrote there. Nothing was changed.");
    Diagnostic::error("State is in another location", detail).help(help!(
        "Copy that object unchanged to {place} with your S3 client, which keeps its signature \
         valid. Delete the original once everyone has upgraded Quorate. If it belongs to another \
         cluster, {}.",
        otherwise
    ))
}

/// Returns the recovery instructions for a corrupt state.
fn corrupt_state_help(backup: Option<&Backup>) -> Help {
    let restore = match backup {
        Some(Backup { path, serial, objects }) => help!(
            "The backup contains the state before the last change (serial {serial}, {objects} \
             objects). To restore it:\n  {}\nIf you have a newer copy, push that instead.",
            Quorate::StatePush.with("-force").with(path.display().to_string())
        ),
        None => {
            help!(
                "There is no backup beside it. Move the file aside, and run \"{}\", which finds the \
                 copies on the hosts and on this computer. Or restore a copy of your own with \"{}\".",
                Quorate::StateRecover,
                Quorate::StatePush.with_all(["-force", "FILE"])
            )
        }
    };
    help!(
        "{} The damaged file is kept with the suffix .damaged. The next plan compares the restored \
         state with the hosts. Delete the state only if nothing was ever applied.",
        restore
    )
}

/// The recovery instructions for a state without a valid signature.
fn unverified_help() -> Help {
    help!(
        "If \"{}\" was interrupted, run it again. Otherwise, check that quorate.signing-key is the \
         latest version. If it is, find out who wrote the state, and restore an earlier version in \
         the backend. To sign a copy that you have reviewed, such as quorate.backup, run \"{}\".",
        Quorate::StateReseal,
        Quorate::StatePush.with_all(["-force", "FILE"])
    )
}

/// The consequences of discarding a journal.
const LOST: &str = "Objects recorded only in the journal then exist on their hosts but not in the \
                    state. The next plan creates them, adopting those that already match the \
                    configuration.";

/// Returns the recovery instructions for a damaged journal.
fn damaged_journal_help(path: &Path, intact: usize) -> String {
    let aside = aside(path);
    if intact == 0 {
        return format!(
            "Nothing was changed. Restore the journal from a copy, or continue without \
             it:\n{aside}\n{LOST}"
        );
    }
    let from = shell_path(&damaged(path));
    let to = shell_path(path);
    format!(
        "Nothing was changed. The first {intact} lines of the journal are intact. To continue with \
         them:\n{aside} && head -n {intact} {from} > {to}\nTo continue without it:\n{aside}\n{LOST}"
    )
}

/// Returns the shell command that renames a journal.
fn aside(path: &Path) -> String {
    format!("  mv {} {}", shell_path(path), shell_path(&damaged(path)))
}

fn shell_path(path: &Path) -> String {
    shell_word(&path.display().to_string())
}

/// Returns an unused `.damaged` path, so that an earlier damaged file is not overwritten.
fn damaged(path: &Path) -> PathBuf {
    let numbered = (2..).map(|number| format!("damaged.{number}"));
    let mut extensions = std::iter::once("damaged".to_owned()).chain(numbered);
    let free = extensions.find(|extension| !path.with_added_extension(extension).exists());
    path.with_added_extension(free.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_state_suggests_lock_timeout() {
        let error = StoreError::Locked { path: "s.json".into(), holder: None };
        let diagnostic = state_failed(&error);
        assert_eq!(diagnostic.detail, "The state s.json is locked.");
        assert!(diagnostic.help.is_some_and(|help| help.plain().contains("-lock-timeout")));
    }
}
