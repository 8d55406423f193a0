//! The diagnostics of the language crate, and the remediation steps that a plan can attach to them.

use std::collections::{BTreeMap, BTreeSet};

pub use quorate_language::diag::*;
use serde::Serialize;

/// The machine-readable form of the next step that a diagnostic's help text recommends.
///
/// The simulator follows these steps until the cluster converges, which detects circular advice.
/// Tests therefore need not search the text of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum NextStep {
    /// Apply with this argument value first, then apply the intended change.
    ApplyFirst {
        /// The argument.
        argument: &'static str,
        /// The value, as a list because some arguments are lists.
        value: Vec<String>,
    },
    /// Remove a value from an argument.
    RemoveValue {
        /// The argument.
        argument: &'static str,
        /// The value.
        value: String,
    },
    /// Apply all other changes first, then change this argument in an apply of its own.
    ChangeAlone {
        /// The argument.
        argument: &'static str,
    },
    /// Give configured members other names, and keep their hosts and addresses.
    RenameMembers {
        /// The new names, by the configured ones.
        names: BTreeMap<String, String>,
    },
    /// Apply with this intermediate version first, then apply the intended change.
    IntermediateVersion {
        /// The version.
        version: String,
    },
    /// Keep the currently running version.
    KeepVersion {
        /// The minor version, such as `3.6`. Any patch release is acceptable.
        minor: String,
    },
    /// Renew the certificates recorded in the state (`-renew-only`), then retry.
    Renew,
    /// Apply the whole configuration, without options that limit the plan.
    ApplyAll,
    /// Apply only the object that the diagnostic refers to, with `-target`.
    ApplyObject,
    /// Add another member first, then retry.
    AddMember,
    /// Remove an unmanaged member from the cluster, provided that it is not running.
    RemoveMember {
        /// The member ID.
        id: String,
    },
    /// Apply with one of these members left in place, then apply the intended change.
    KeepMember {
        /// The client URLs of the members.
        client_urls: Vec<String>,
    },
    /// Restore the state file that tracks the existing objects.
    RestoreState,
    /// Import the conflicting files, unless another state manages them.
    Import {
        /// The address and import ID of each object.
        objects: BTreeSet<(String, String)>,
    },
    /// Revert a pending change of a member's attribute, then retry.
    Revert {
        /// The attribute.
        attribute: &'static str,
        /// A member that has the value to return to.
        member: String,
    },
    /// Finish or revert a member's unfinished change, then apply the intended change.
    FinishChange {
        /// The name of the member.
        member: String,
        /// The value to apply for each setting that is configured differently.
        settings: BTreeMap<&'static str, String>,
    },
    /// Run `quorate restore` again with `-exclude-survivor`, if the members' data may be lost.
    ExcludeSurvivors {
        /// The names of the members.
        names: Vec<String>,
    },
    /// Apply with `-replace`, if the members' data may be lost.
    Replace {
        /// The addresses of the members or their certificates, and any that the refused plan was
        /// asked to replace.
        members: Vec<String>,
    },
    /// Run `quorate restore` without a snapshot. It also resumes an interrupted restore.
    Restore,
    /// Run `quorate restore` with a snapshot, because no member has data.
    RestoreSnapshot,
    /// Make a new plan, because the cluster has changed.
    PlanAgain,
    /// Move files aside that are in the way of an object that moves to their host.
    MoveAside {
        /// The name of the host and the path of each file.
        files: BTreeSet<(String, String)>,
    },
    /// Wipe a host before reusing it.
    Wipe {
        /// The address of the host. Its name may have passed to its replacement.
        host: String,
    },
}
