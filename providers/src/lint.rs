//! Lint findings, and their conversion to diagnostics.

use quorate_engine::advice::Help;
use quorate_engine::diag::{Diagnostic, Severity};
use quorate_engine::provider::Refusal;

/// A configuration problem, detected before anything is changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// An error stops the plan; a warning does not.
    pub severity: Severity,
    /// The kind of problem; constant for each kind.
    pub summary: &'static str,
    /// The explanation of the problem.
    pub detail: String,
    /// The suggested fix.
    pub help: Option<Help>,
    /// The attribute at fault.
    pub attr: Option<&'static str>,
}

impl Finding {
    pub(crate) fn error(summary: &'static str, detail: String) -> Self {
        Self { severity: Severity::Error, summary, detail, help: None, attr: None }
    }

    pub(crate) fn warning(summary: &'static str, detail: String) -> Self {
        Self { severity: Severity::Warning, summary, detail, help: None, attr: None }
    }

    pub(crate) fn help(self, help: impl Into<Help>) -> Self {
        Self { help: Some(help.into()), ..self }
    }
}

/// Attributes the findings to `attr`.
pub(crate) fn about(
    attr: &'static str,
    found: impl IntoIterator<Item = Finding>,
) -> impl Iterator<Item = Finding> {
    found.into_iter().map(move |finding| Finding { attr: Some(attr), ..finding })
}

/// Converts the findings to warnings.
///
/// # Errors
/// Fails with the first error, whose detail also lists the other errors, one per line.
pub(crate) fn warnings(findings: &[Finding]) -> Result<Vec<Diagnostic>, Refusal> {
    let is_error = |finding: &&Finding| finding.severity == Severity::Error;
    let errors: Vec<&Finding> = findings.iter().filter(is_error).collect();
    let Some((first, rest)) = errors.split_first() else {
        return Ok(findings.iter().map(diagnostic).collect());
    };
    let mut refusal = diagnostic(first);
    for other in rest {
        if other.summary == first.summary {
            refusal.detail += &format!("\n{}", other.detail);
        } else {
            refusal.detail += &format!("\n{}: {}", other.summary, other.detail);
        }
    }
    Err(Refusal { attr: first.attr, diagnostic: refusal })
}

/// Converts a finding to a diagnostic.
pub fn diagnostic(finding: &Finding) -> Diagnostic {
    let Finding { severity, summary, detail, help, .. } = finding.clone();
    Diagnostic { severity, help, ..Diagnostic::error(summary, detail) }
}
