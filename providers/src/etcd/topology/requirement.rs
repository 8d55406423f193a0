//! What a member needs from its host, and the advice if that is missing.

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Host, Query, Requirement};

use super::exchange::Ask;

/// A requirement, and how to meet or avoid it.
pub type Need = (Requirement, String);

/// Returns the tools that a member's changes, backups and restores use.
pub fn tools(is_root: bool) -> Need {
    let setpriv = if is_root { "" } else { " setpriv" };
    let help = "Install bash, findutils, util-linux, and GNU or uutils coreutils. A restore needs \
                them too. Only a member whose `user` is not root needs setpriv.";
    (Requirement::Tools(format!("bash coreutils find xargs systemd-run{setpriv}")), help.to_owned())
}

/// Returns the error for a need that a host does not meet.
pub fn check(host: &Host, (what, help): &Need, ask: &mut Ask<'_>) -> Option<Diagnostic> {
    let why = ask(Query::Unmet(what.clone())).unmet_reason()?;
    Some(Diagnostic::error("Host not ready", format!("{host}: {why}.")).help(help))
}
