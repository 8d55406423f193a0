//! Warns about a Git clone that lacks the local state of its configuration.
//!
//! Only the hosts can tell such a clone from a configuration that was never applied, so the refusal
//! has to wait for them. This says where the state probably is, before they are read.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::LockedState;

use super::audit::git;

/// Returns the warning if a local state is empty, although Git has the configuration but would not
/// have that state.
pub fn warning(locked: &LockedState) -> Option<Diagnostic> {
    let state = locked.state();
    if !state.objects.is_empty() || !state.history.is_empty() {
        return None;
    }
    let location = locked.location();
    let succeeds = |arguments: &[&str]| {
        git().args(arguments).output().is_ok_and(|output| output.status.success())
    };
    if !succeeds(&["ls-files", "--error-unmatch", "--", "*.hcl"]) {
        return None;
    }
    if !succeeds(&["check-ignore", "--", &location]) {
        return None;
    }
    let detail = format!(
        "Git has this configuration, but .gitignore keeps {location} out of it. If the cluster \
         exists, its state is probably in the directory where it was last applied."
    );
    let help = help!(
        "Run Quorate there. If that state is lost, run: {}\nTo share the state, add a `backend`: \
         see docs/ci-cd.md.\nIf this configuration has never been applied, there is nothing to do.",
        Quorate::StateRecover
    );
    Some(Diagnostic::warning("This checkout has no state", detail).help(help))
}
