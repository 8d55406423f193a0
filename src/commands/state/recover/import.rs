//! Imports the running cluster into a new state, if no copy of the lost one can be decrypted.

use std::io;
use std::sync::Arc;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::event::IgnoreEvents;
use quorate_engine::provider::{Env as _, Registry};
use quorate_engine::state::LockedState;
use quorate_operations::adopt::lost_state::{self, Imported, Rotation};
use quorate_providers::pki::{Ca, can_sign};
use quorate_providers::tls::Certificate;
use quorate_providers::{attrs, kubeadm};
use time::OffsetDateTime;

use crate::args::PARALLELISM;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::runtime;
use crate::run::session::Session;
use crate::ui::Question;
use crate::view::page::Page;
use crate::wording::text::clean;

const IMPORT: Question = Question {
    title: "Do you want to import the running cluster into a new state?",
    explanation: "No host changes. Keys that only the lost state had stay lost.",
    unattended: "Review the import and run the command again with -confirm=NAME, or in a terminal.",
};

/// Reads a state from the hosts, shows it, and saves it in place of the `locked`, empty one once
/// the user has confirmed. That is a single write, so an interrupted run leaves no state.
pub fn run(
    context: &mut Context,
    session: Session,
    locked: &mut LockedState,
    input: bool,
    confirm: Option<&str>,
) -> Result<Exit, Stop> {
    // The recipients in the configuration may all be lost, and the new state must not be.
    let sealed = session.identity.seal(b"test").map_err(|error| *error)?;
    session.identity.unseal(&sealed).map_err(|error| *error)?;

    let (runtime, interrupts) = runtime(context.held_lock(locked.lease()), session.hosts.clone())?;
    context.ui.line("Reading the running cluster from its hosts...")?;
    context.ui.out.flush()?;
    let run = session.run(Arc::new(IgnoreEvents), PARALLELISM, interrupts.stop.clone());
    let imported = runtime.block_on(async {
        let imported = lost_state::import(&run, locked, &mut context.diagnostics).await;
        session.hosts.close().await;
        Ok(imported?)
    })?;

    let registry = &session.inputs.registry;
    describe(&mut context.ui.page(), &imported, registry)?;
    context.report_warnings()?;
    if !is_confirmed(context, &imported, input, confirm)? {
        context.ui.line("\nImport cancelled.")?;
        return Err(Stop::Cancelled);
    }
    imported.save(locked)?;

    let now = OffsetDateTime::from_unix_timestamp(session.inputs.now);
    let year = now.unwrap_or(OffsetDateTime::UNIX_EPOCH).year();
    let rotations = lost_state::rotations(&imported.state, registry, year);
    write_next_steps(&mut context.ui.last_page(), &imported, &rotations)?;
    Ok(Exit::Success)
}

/// Shows what the new state has, and what it lacks.
fn describe(page: &mut Page<'_>, imported: &Imported, registry: &Registry) -> io::Result<()> {
    let state = &imported.state;
    page.line_after_gap("The hosts run the cluster of this configuration:")?;
    for cluster in &imported.clusters {
        let names: Vec<&str> = cluster.members.iter().map(|member| &*member.name).collect();
        page.line(format_args!("  {}: etcd on {}", cluster.name, clean(&names.join(", "))))?;
    }
    for (addr, ca) in state.objects_of(&["pki_ca"], registry) {
        let pem = Ca::of(&ca).certificate_pem().unwrap_or_default();
        let Ok(certificate) = Certificate::from_pem(&pem) else { continue };
        let key = if can_sign(&ca) { "can sign" } else { "without its key" };
        page.line(format_args!("  {addr}: a CA, {key}"))?;
        page.line(format_args!("    SHA-256 {}", certificate.fingerprint()))?;
    }
    for (addr, control_plane) in state.objects_of(&[kubeadm::CLUSTER], registry) {
        if !attrs::is_empty(&control_plane, "sealed_keys") {
            page.line(format_args!("  {addr}: the current keys of Kubernetes"))?;
            page.line(
                "    Keys that were rotated out are lost, so older snapshots may be useless.",
            )?;
        }
    }
    Ok(())
}

fn is_confirmed(
    context: &mut Context,
    imported: &Imported,
    input: bool,
    confirm: Option<&str>,
) -> Result<bool, Stop> {
    let names: Vec<String> =
        imported.clusters.iter().map(|cluster| cluster.name.to_string()).collect();
    let name = names.join(",");
    match confirm {
        None => Ok(context.ui.confirm(&IMPORT, &name, input)?),
        Some(given) if given == name => Ok(true),
        Some(given) => {
            let detail =
                format!("-confirm is {given}, but the cluster is {name}. Nothing was changed.");
            Err(Diagnostic::error("Cluster name does not match", detail).into())
        }
    }
}

fn write_next_steps(
    page: &mut Page<'_>,
    imported: &Imported,
    rotations: &[Rotation],
) -> io::Result<()> {
    let count = imported.state.objects.len();
    page.line_after_gap(format_args!("Imported {count} resources. No host was changed."))?;
    if imported.is_renewal_due {
        page.advise(help!(
            "The certificates of Kubernetes are due. To renew them, one node at a time, run: {}",
            Quorate::Apply.scope(Scope::AsWritten)
        ))?;
    } else if !imported.pending.is_empty() {
        page.advise(help!(
            "The hosts differ from the configuration in ways that restart no member and no node. \
             To see them, run: {}",
            Quorate::Plan.scope(Scope::AsWritten)
        ))?;
    }
    for Rotation { module, ca, edit } in rotations {
        let place = if module.0.is_empty() { String::new() } else { format!(" in {module}") };
        page.gap()?;
        page.advise(help!(
            "Without the key of the CA {ca}, no certificate can be renewed, and no machine can be \
             added, replaced or rebuilt. To start its rotation, set this{place}, and run `{}`:",
            Quorate::Apply.scope(Scope::AsWritten)
        ))?;
        page.line(format_args!("  {edit}"))?;
    }
    Ok(())
}
