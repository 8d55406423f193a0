//! What a check reports.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::Help;
use quorate_engine::diag::{Diagnostic, ErrorKind};

use super::status::MemberHost;

/// The evidence for a finding, and its next step. The list of checks adds a name and a severity.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Problem {
    /// The responsible member, if there is exactly one.
    pub member: Option<String>,
    /// The object in the state through which the problem was found. If that is a member, a plan
    /// probes its cluster.
    pub witness: Option<InstanceAddr>,
    pub diagnostic: Diagnostic,
    /// The advice of `status HOST`, if that of the diagnostic needs a configuration or a state.
    pub help_without_state: Option<Help>,
}

impl From<Diagnostic> for Problem {
    fn from(diagnostic: Diagnostic) -> Problem {
        Problem { member: None, witness: None, diagnostic, help_without_state: None }
    }
}

impl Problem {
    pub fn new(summary: &'static str, detail: String, help: impl Into<Help>) -> Problem {
        Diagnostic::warning(summary, detail).help(help).into()
    }

    /// Sets the advice for an operator who has no configuration and no state.
    pub fn without_state(self, help: impl Into<Help>) -> Problem {
        Problem { help_without_state: Some(help.into()), ..self }
    }

    /// Sets the kind by which callers recognize the finding.
    pub fn of_kind(self, kind: ErrorKind) -> Problem {
        Problem { diagnostic: self.diagnostic.of_kind(kind), ..self }
    }

    /// Names the responsible member.
    pub fn of(self, member: &str) -> Problem {
        Problem { member: Some(member.to_owned()), ..self }
    }

    /// Names the member that has reported a problem.
    pub fn seen_by(self, member: &MemberHost) -> Problem {
        Problem { witness: member.addr.clone(), ..self }
    }
}
