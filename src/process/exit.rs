//! Exit statuses, as documented in `docs/reference/errors.md`.

use quorate_engine::diag::{Diagnostics, Fault};

/// The exit status of a command, ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// The command succeeded or had nothing to do.
    Success,
    /// The configuration or the command line is invalid, or the user did not approve.
    User,
    /// With `-detailed-exitcode`, there are changes.
    Changes,
    /// A host, the network, a disk or a backend failed. Some changes may have been applied.
    World,
    /// The user interrupted the command.
    Interrupted,
    /// `fmt -check` found unformatted files. The status matches Terraform's.
    Unformatted,
    /// `fmt` failed. The status matches Terraform's.
    FmtFailed,
    /// The exit status of `etcdctl`.
    Etcdctl(u8),
    /// An internal error.
    Bug,
}

impl Exit {
    /// Returns the numeric exit status.
    pub fn code(self) -> u8 {
        match self {
            Exit::Success => 0,
            Exit::User => 1,
            Exit::Changes | Exit::FmtFailed => 2,
            Exit::World | Exit::Unformatted => 3,
            Exit::Interrupted => 4,
            Exit::Etcdctl(code) => code,
            Exit::Bug => 70,
        }
    }

    /// Returns the exit status for these diagnostics.
    pub fn of(diagnostics: &Diagnostics) -> Exit {
        match diagnostics.worst_fault() {
            None => Exit::Success,
            Some(Fault::User) => Exit::User,
            Some(Fault::External) => Exit::World,
            Some(Fault::Bug) => Exit::Bug,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::diag::Diagnostic;

    use super::*;

    #[test]
    fn exit_status_reflects_the_most_severe_fault() {
        let mut diagnostics = Diagnostics::default();
        diagnostics.push(Diagnostic::warning("w", "w"));
        assert_eq!(Exit::of(&diagnostics).code(), 0);
        diagnostics.push(Diagnostic::external("w", "w").as_warning());
        assert_eq!(Exit::of(&diagnostics).code(), 0);
        let mut found = diagnostics.clone();
        found.push(Diagnostic::finding("f", "f"));
        assert_eq!((Exit::of(&found).code(), found.has_errors()), (3, false));
        diagnostics.error(Diagnostic::error("e", "e"));
        assert_eq!(Exit::of(&diagnostics).code(), 1);
        diagnostics.error(Diagnostic::external("e", "e"));
        assert_eq!(Exit::of(&diagnostics).code(), 3);
        diagnostics.error(Diagnostic::bug("e", "e"));
        assert_eq!(Exit::of(&diagnostics).code(), 70);
    }

    #[test]
    fn every_code_is_documented() {
        let page = include_str!("../../docs/reference/errors.md");
        let all =
            [Exit::Success, Exit::User, Exit::Changes, Exit::World, Exit::Interrupted, Exit::Bug];
        for exit in all {
            assert!(page.contains(&format!("| {} |", exit.code())), "{exit:?}");
        }
        for exit in [Exit::FmtFailed, Exit::Unformatted] {
            assert!(page.contains(&format!("| {}, of `fmt` |", exit.code())), "{exit:?}");
        }
    }
}
