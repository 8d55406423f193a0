//! Shows the copies that `state recover` has found, and why it uses one or none.

use std::collections::BTreeSet;
use std::io;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_operations::health::diagnosis::age;
use quorate_operations::state_copies::choice::{Chosen, Doubt, ca_fingerprints};
use quorate_operations::state_copies::search::{Found, Search};

use crate::keys::identity::{LocalIdentity, VARIABLE, now};
use crate::process::context::{Context, Stop};
use crate::registry::registry;
use crate::wording::text::{rfc3339, some_of};

/// The most copies, and the most rejected files, that are listed. A host can claim a thousand.
const MAX_LISTED: usize = 20;

/// Prints the copies, and warns at once about the places that may have a newer one.
pub fn print(context: &mut Context, search: &Search) -> io::Result<()> {
    let row = |[id, lineage, serial, age, signature, sources]: [&str; 6]| {
        format!("{id:16}  {lineage:8}  {serial:>6}  {age:>11}  {signature:12}  {sources}")
    };
    if search.found.is_empty() {
        context.ui.line("Found no copy of the state.")?;
    } else {
        context.ui.line(row(["COPY", "LINEAGE", "SERIAL", "AGE", "SIGNATURE", "SOURCE"]))?;
    }
    for found in search.found.iter().take(MAX_LISTED) {
        let name = found.copy.name();
        let lineage: String = name.lineage.chars().take(8).collect();
        let signature = if found.is_verified { "verified" } else { "NOT VERIFIED" };
        let serial = name.serial.to_string();
        let sources = some_of(&found.sources);
        context.ui.line(row([
            &found.copy.id(),
            &lineage,
            &serial,
            &age_of(found),
            signature,
            &sources,
        ]))?;
    }
    if search.found.len() > MAX_LISTED {
        context.ui.line(format_args!("... and {} more.", search.found.len() - MAX_LISTED))?;
    }
    context.ui.line("")?;
    let mut warnings = Diagnostics::default();
    for (place, error) in &search.unread {
        let detail = format!("{place} may have a newer copy, but was not read. {}", error.detail);
        let warning = Diagnostic::warning("Some copies may be missing", detail);
        warnings.push(Diagnostic { help: error.help.clone(), ..warning });
    }
    if !search.rejected.is_empty() {
        let listed: Vec<&str> =
            search.rejected.iter().take(MAX_LISTED).map(String::as_str).collect();
        let warning = Diagnostic::warning("Files ignored", listed.join("\n"));
        warnings.push(warning.help("Check who can write there."));
    }
    context.ui.report(&warnings, &context.sources);
    Ok(())
}

fn age_of(found: &Found) -> String {
    age(now().saturating_sub(found.copy.saved()))
}

/// Describes the copy that is about to be used, and what speaks against it.
pub fn print_chosen(context: &mut Context, chosen: &Chosen<'_>) -> io::Result<()> {
    let Chosen { found, state, doubts } = chosen;
    let mut page = context.ui.page();
    page.prose(&format!(
        "Copy {} is {} old ({}), and comes from {}.",
        found.copy.id(),
        age_of(found),
        rfc3339(found.copy.saved()),
        some_of(&found.sources)
    ))?;
    if doubts.is_empty() {
        return Ok(());
    }
    for doubt in doubts {
        page.prose(match doubt {
            Doubt::Unverified => {
                "The key in quorate.signing-key has not signed it. Either that file is not the \
                 latest one, or the copy is forged."
            }
            Doubt::SeveralLineages => {
                "There are copies of several states, as after an import or a new cluster on the \
                 same machines."
            }
            Doubt::NotHighest => "There is a copy with a higher serial.",
            Doubt::Forked => "A copy with a lower serial was made later, from an earlier state.",
            Doubt::OtherHosts => "It was made for other hosts than the configuration has.",
        })?;
    }
    let fingerprints = ca_fingerprints(state, &registry());
    if !fingerprints.is_empty() {
        page.line_after_gap("The SHA-256 fingerprints of its CAs are:")?;
    }
    for (address, fingerprint) in fingerprints {
        context.ui.line(format_args!("  {address}\n    {fingerprint}"))?;
    }
    Ok(())
}

/// Names those who could decrypt the copies, before the user gives the copies up.
pub fn print_recipients(
    context: &mut Context,
    search: &Search,
    identity: &LocalIdentity,
) -> io::Result<()> {
    if search.found.is_empty() {
        return Ok(());
    }
    let recipients: BTreeSet<_> =
        search.found.iter().take(MAX_LISTED).flat_map(|found| found.copy.recipients()).collect();
    let mut page = context.ui.page();
    page.prose(&format!(
        "Your identity ({}) cannot decrypt any of these copies. They are encrypted for:",
        identity.location.describe()
    ))?;
    for recipient in recipients.into_iter().take(MAX_LISTED) {
        page.line(format!("  {recipient}"))?;
    }
    page.prose(&format!(
        "On a new computer, \"init\" has made a new identity, and the old one usually exists \
         somewhere: look for a line that starts with AGE-SECRET-KEY-1. Set {VARIABLE} to that line \
         or to its file, and run this command again."
    ))?;
    page.gap()
}

/// Refuses to bring back the state of a cluster that was destroyed.
pub fn emptied(found: &Found) -> Diagnostic {
    let detail = format!(
        "Copy {} has no resources: the cluster was destroyed or removed from the state {} ago. \
         Nothing was changed.",
        found.copy.id(),
        age_of(found)
    );
    let help = help!(
        "To create a new cluster, run: {}\nTo get an earlier state back, for example for the keys \
         to a snapshot, take its ID from the list, and run: {}",
        Quorate::Apply,
        Quorate::StateRecover.with("-confirm=ID")
    );
    Diagnostic::error("The cluster no longer exists", detail).help(help)
}

/// Refuses a value of `-confirm` that names no copy, although there is one to use.
pub fn unknown_id(given: &str) -> Diagnostic {
    let detail = format!("-confirm is {given}, but no copy has that ID. Nothing was changed.");
    Diagnostic::error("Copy not found", detail).help("Give an ID from the list, or omit -confirm.")
}

/// Refuses a copy that `-confirm` names, but that yields no state.
pub fn unusable() -> Diagnostic {
    let detail =
        "That copy is damaged, or was not encrypted for your identity. Nothing was changed.";
    Diagnostic::error("Cannot use the copy", detail)
        .help(format!("Omit -confirm, or set {VARIABLE} to the identity of one of its recipients."))
}

/// Replaces the advice of a prompt that `restore` cannot show. Its `-confirm` names a cluster.
pub fn recover_first(stop: Stop, id: &str) -> Stop {
    let Stop::Failed(error) = stop else { return stop };
    let command = Quorate::StateRecover.with(format!("-confirm={id}"));
    error.help(help!("Review the copy, and before the restore, run: {}", command)).into()
}

/// Warns a restore that goes on without the copies that it has found.
pub fn not_used() -> Diagnostic {
    let detail = "No copy of the state is verified, encrypted for your identity, and of a cluster \
                  that still exists. The restore goes on without the keys in them.";
    let help = help!("To use one of them, cancel, and first run: {}", Quorate::StateRecover);
    Diagnostic::warning("Restoring without a state", detail).help(help)
}
