//! Diagnostics: errors and warnings with a location and a suggested next step.

use std::any::Any;

use serde::{Deserialize, Serialize};

use crate::advice::Help;
use crate::payload::Payload;
use crate::source::Span;

/// The severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The command continues.
    Warning,
    /// The command stops before it changes anything.
    Error,
}

/// The category of a problem's cause, which determines the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The configuration, the command line or a value is wrong.
    User,
    /// A host, the network, a disk or a backend failed.
    External,
    /// An internal invariant was violated.
    Bug,
}

/// The errors that a caller handles. It recognizes them by this, and never by their wording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// A variable's value fails a validation rule.
    ValidationFailed,
    /// A setting needs a grant that the operator has not given.
    UntrustedSetting,
    /// The signature of the state cannot be verified.
    UnverifiedState,
    /// A download does not have its expected checksum.
    ChecksumMismatch,
    /// A cloud image refuses the SSH user, and names its own.
    WrongUser,
    /// A host has not run a test pod.
    TestPodFailed,
    /// No member runs on a host.
    NoMember,
    /// Quorum is lost, or cannot be confirmed.
    NoQuorum,
    /// The members of a cluster have different data.
    InconsistentData,
    /// Kubernetes does not work.
    KubernetesDown,
    /// A node or a component is not ready, as it also is while it starts.
    NotReady,
    /// A plan skips a worker, because what that worker reports would have refused the plan.
    WorkerLeftOut,
}

/// An error or warning for the user.
#[derive(Clone, Debug, PartialEq)]
pub struct Diagnostic {
    /// Whether this is an error or a warning.
    pub severity: Severity,
    /// The category of the cause.
    pub fault: Fault,
    /// Identifies the error to a caller that handles it.
    pub kind: Option<ErrorKind>,
    /// The title. It is the same for every occurrence of a problem, so that users recognize it.
    pub summary: &'static str,
    /// The full description of the problem and how to fix it.
    pub detail: String,
    /// The address of the affected object, if any.
    pub address: Option<String>,
    /// The part of the configuration to underline.
    pub span: Option<Span>,
    /// The expression or block header that encloses `span`, if useful.
    pub context: Option<Span>,
    /// Relevant values, such as `("var.size", "3")`. Never contains sensitive values.
    pub values: Vec<(String, String)>,
    /// A suggestion, as a sentence.
    pub help: Option<Help>,
    /// The machine-readable form of `help`, if it has one.
    pub next: Option<Payload>,
    /// The existing object that blocks a create, if that is the cause.
    pub obstacle: Option<Box<Obstacle>>,
}

/// An existing object that is not in the state and occupies the path of a planned one.
#[derive(Clone, Debug, PartialEq)]
pub struct Obstacle {
    /// The name of the host.
    pub host: String,
    /// The absolute path of the object.
    pub path: String,
    /// The paths of the object's other files that are in the way, such as a key's certificate.
    pub other_paths: Vec<String>,
    /// The diagnostic summary to use if the object belongs to a running service.
    pub in_use: Option<&'static str>,
    /// The error to report instead, if the object is a leftover of another installation.
    pub leftovers: Option<Box<Diagnostic>>,
    /// True if the planned object is in the state on another host, so that it cannot be imported.
    pub blocks_move: bool,
}

impl Obstacle {
    /// Creates an obstacle of which only the location is known.
    pub fn at(host: String, path: String) -> Obstacle {
        let other_paths = Vec::new();
        Obstacle { host, path, other_paths, in_use: None, leftovers: None, blocks_move: false }
    }
}

impl Diagnostic {
    /// Creates an error caused by user input.
    pub fn error(summary: &'static str, detail: impl Into<String>) -> Self {
        Diagnostic {
            severity: Severity::Error,
            fault: Fault::User,
            kind: None,
            summary,
            detail: detail.into(),
            address: None,
            span: None,
            context: None,
            values: Vec::new(),
            help: None,
            next: None,
            obstacle: None,
        }
    }

    /// Creates a warning, which does not stop the command.
    pub fn warning(summary: &'static str, detail: impl Into<String>) -> Self {
        Diagnostic { severity: Severity::Warning, ..Self::error(summary, detail) }
    }

    /// Creates an error caused by a host, the network, a disk or a backend.
    pub fn external(summary: &'static str, detail: impl Into<String>) -> Self {
        Diagnostic { fault: Fault::External, ..Self::error(summary, detail) }
    }

    /// Creates a warning about an external problem. The command continues, but exits with a failure
    /// status.
    pub fn finding(summary: &'static str, detail: impl Into<String>) -> Self {
        Diagnostic { severity: Severity::Warning, ..Self::external(summary, detail) }
    }

    /// Downgrades this diagnostic to a warning that does not affect the exit code.
    pub fn as_warning(self) -> Self {
        Diagnostic { severity: Severity::Warning, fault: Fault::User, ..self }
    }

    /// Creates an error caused by a bug in Quorate.
    pub fn bug(summary: &'static str, detail: impl Into<String>) -> Self {
        Diagnostic { fault: Fault::Bug, ..Self::error(summary, detail) }
    }

    /// Sets the kind by which callers recognize the error.
    pub fn of_kind(self, kind: ErrorKind) -> Self {
        Diagnostic { kind: Some(kind), ..self }
    }

    /// Underlines a part of the configuration.
    pub fn at(mut self, span: impl Into<Option<Span>>) -> Self {
        self.span = self.span.or(span.into());
        self
    }

    /// Sets the span that encloses the underlined one.
    pub fn within(mut self, context: Span) -> Self {
        self.context.get_or_insert(context);
        self
    }

    /// Sets the address of the affected object.
    pub fn about(mut self, address: impl Into<String>) -> Self {
        self.address.get_or_insert_with(|| address.into());
        self
    }

    /// Adds advice on what to do next.
    pub fn help(mut self, help: impl Into<Help>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Sets the machine-readable next step.
    pub fn next(mut self, step: impl Any + Serialize + Send + Sync) -> Self {
        self.next = Some(Payload::new(step));
        self
    }

    /// Sets the machine-readable next step, if there is one.
    pub fn maybe_next(mut self, step: Option<impl Any + Serialize + Send + Sync>) -> Self {
        self.next = step.map(Payload::new).or(self.next);
        self
    }

    /// Returns the machine-readable next step if there is one of type `T`.
    pub fn next_step<T: Any>(&self) -> Option<&T> {
        self.next.as_ref()?.get()
    }

    /// Sets the help text, if there is one.
    pub fn maybe_help(mut self, help: Option<impl Into<Help>>) -> Self {
        self.help = help.map(Into::into).or(self.help);
        self
    }

    /// Records the unmanaged object that caused the error.
    pub fn because_of(mut self, obstacle: Obstacle) -> Self {
        self.obstacle = Some(Box::new(obstacle));
        self
    }

    /// Adds a relevant value. The caller must not pass sensitive values.
    pub fn value(mut self, name: impl Into<String>, shown: impl Into<String>) -> Self {
        self.values.push((name.into(), shown.into()));
        self
    }
}

/// Proof that an error was recorded, so that nothing can fail without a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reported(());

/// All diagnostics of one run, in the order they were reported.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Diagnostics {
    items: Vec<Diagnostic>,
}

impl Diagnostics {
    /// Records an error; the only way to obtain a [`Reported`].
    pub fn error(&mut self, mut diagnostic: Diagnostic) -> Reported {
        diagnostic.severity = Severity::Error;
        self.items.push(diagnostic);
        Reported(())
    }

    /// Records a diagnostic of any severity.
    pub fn push(&mut self, diagnostic: Diagnostic) {
        self.items.push(diagnostic);
    }

    /// Appends all diagnostics from `other`.
    pub fn extend(&mut self, other: Diagnostics) {
        self.items.extend(other.items);
    }

    /// Records a diagnostic, if there is one.
    pub fn extend_with(&mut self, diagnostic: Option<Diagnostic>) {
        self.items.extend(diagnostic);
    }

    /// Keeps only the diagnostics for which `keep` returns true.
    pub fn retain(&mut self, keep: impl FnMut(&Diagnostic) -> bool) {
        self.items.retain(keep);
    }

    /// Returns true if an error was recorded.
    pub fn has_errors(&self) -> bool {
        self.items.iter().any(|diagnostic| diagnostic.severity == Severity::Error)
    }

    /// Returns `Err` if an error was recorded.
    pub fn reported(&self) -> Result<(), Reported> {
        self.reported_since(0)
    }

    /// Returns `Err` if an error was recorded after the first `count` diagnostics.
    pub fn reported_since(&self, count: usize) -> Result<(), Reported> {
        let is_error = |diagnostic: &Diagnostic| diagnostic.severity == Severity::Error;
        if self.items.iter().skip(count).any(is_error) { Err(Reported(())) } else { Ok(()) }
    }

    /// Returns the most recent diagnostic.
    pub fn last_mut(&mut self) -> Option<&mut Diagnostic> {
        self.items.last_mut()
    }

    /// Returns all diagnostics.
    pub fn iter(&self) -> impl Iterator<Item = &Diagnostic> {
        self.items.iter()
    }

    /// Returns all diagnostics, to add to their text.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Diagnostic> {
        self.items.iter_mut()
    }

    /// Returns true if nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the number of diagnostics.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Removes and returns the diagnostics after the first `count`.
    pub fn split_off(&mut self, count: usize) -> Diagnostics {
        Diagnostics { items: self.items.split_off(count.min(self.items.len())) }
    }

    /// Returns the most severe fault among the errors and external warnings.
    pub fn worst_fault(&self) -> Option<Fault> {
        let counts = |diagnostic: &&Diagnostic| {
            diagnostic.severity == Severity::Error || diagnostic.fault == Fault::External
        };
        self.items.iter().filter(counts).map(|diagnostic| diagnostic.fault).max()
    }
}
