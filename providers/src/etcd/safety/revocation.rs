//! No certificate is revoked while a member or a managed API server presents it, and none of them
//! begins to present a revoked one.
//!
//! A list changes at two moments. Its own job precedes the members' changes, so it may add only
//! what no process presents during the plan. Its [final update](ListUpdate) follows all jobs, so it
//! may add what no process presents after the plan.

use std::collections::BTreeSet;

use quorate_engine::advice::{Argument, Quorate, Scope, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::plan::ScheduledObject;
use quorate_engine::provider::revocations::ListUpdate;
use quorate_transport::path::parent;

use super::handshakes::{Certificates, pem};
use super::model::Model;
use super::process::Setup;
use crate::attrs;
use crate::host::files;
use crate::pki::{is_own, revoked};
use crate::tls::Certificate;
use crate::tls::crl::Serial;

/// Refuses to revoke a certificate that a member or a managed API server presents, or to start a
/// new one with a revoked certificate. The members would reject its connections and lock it out.
pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let lists_on_host = |setup: &Setup<'_>| {
        model.on(&setup.host).iter().filter(|object| object.kind() == "pki_crl")
    };
    let mut revoked_before = BTreeSet::new();
    let mut revoked_after = BTreeSet::new();
    for member in model.members() {
        let current_lists = member.current.iter().flat_map(lists_on_host);
        revoked_before.extend(current_lists.filter_map(|list| list.before).flat_map(revoked));
        let planned_lists = member.planned.iter().flat_map(lists_on_host);
        revoked_after.extend(planned_lists.filter_map(|list| list.after).flat_map(revoked));
    }
    if let Some(error) = starts_with_revoked(model, &revoked_after) {
        return Some(error);
    }
    if let Some(error) = check_final_updates(model) {
        return Some(error);
    }
    // For existing processes, only new serial numbers count, so that a host with a revoked
    // certificate can be repaired.
    let newly_revoked = &revoked_after - &revoked_before;
    if newly_revoked.is_empty() {
        return None;
    }
    locked_out(model, &newly_revoked).or_else(|| locked_out(&model.for_peers()?, &newly_revoked))
}

/// Refuses a new member whose flags name the modules' list, although no object writes it. `adopt`
/// generates such flags. The member would reject all its peers, and its clients.
pub(super) fn check_list_exists(model: &Model<'_>) -> Option<Diagnostic> {
    for member in model.members() {
        let Some(planned) = &member.planned else { continue };
        if member.object.before.is_some_and(|before| !files::is_moved(before, planned.attrs)) {
            continue;
        }
        let path = format!("{}/revoked.crl", parent(&planned.ca_file));
        let objects = model.on(&planned.host).iter().filter_map(|object| object.after);
        let mut paths = objects.filter_map(|object| attrs::text(object, "path"));
        if !planned.files.contains(&path) || paths.any(|written| written == path) {
            continue;
        }
        let detail = format!(
            "The flags of {} name {path}, which this configuration does not write. Without that \
             file, etcd rejects every connection. Nothing was changed.",
            member.name
        );
        let help = "Replace client-crl-file and peer-crl-file with revoke_on_removal or \
                    revoked_serials: see docs/reference/certificates.md.";
        return Some(Diagnostic::error("New member lacks the revocation list", detail).help(help));
    }
    None
}

/// Refuses to revoke, after the last job, a certificate that is still on the host of its user.
fn check_final_updates(model: &Model<'_>) -> Option<Diagnostic> {
    let is_of_cluster = |update: &&ListUpdate| {
        model.members().any(|member| member.object.addr.module == update.addr.module)
    };
    let updates = model.plan.revocations.updates.iter().filter(is_of_cluster);
    let added = updates.flat_map(|update| &update.added).flat_map(|it| &it.serials);
    let added: BTreeSet<Serial> = added.filter_map(|serial| Serial::parse(serial)).collect();
    if added.is_empty() {
        return None;
    }
    for process in &model.processes {
        let Some(planned) = &process.planned else { continue };
        for certificate in model.on(&planned.host) {
            let is_untouched = certificate.apply.is_none() && certificate.destroy.is_none();
            let is_used = certificate.before.is_some_and(|before| planned.presents(before));
            if is_untouched
                && is_used
                && let Some(serial) = revoked_serial(certificate, &added)
            {
                let detail = format!(
                    "The plan would revoke {serial}, which {} still presents with {}. Nothing was \
                     changed.",
                    process.name, certificate.addr
                );
                return Some(Diagnostic::bug("Cannot revoke a certificate in use", detail));
            }
        }
    }
    None
}

/// Refuses a process that is new to its host, and would use revoked certificates that it finds
/// there, such as those that an adopted member has left. Its peers would reject it.
fn starts_with_revoked(model: &Model<'_>, revoked: &BTreeSet<Serial>) -> Option<Diagnostic> {
    if revoked.is_empty() {
        return None;
    }
    let mut addresses = BTreeSet::new();
    for process in &model.processes {
        let Some(planned) = &process.planned else { continue };
        if process.current.as_ref().is_some_and(|current| current.host == planned.host) {
            continue;
        }
        for certificate in model.on(&planned.host) {
            // A certificate that the plan writes is a new one.
            let is_kept = certificate.apply.is_none();
            let is_used = certificate.after.is_some_and(|after| planned.uses(after));
            if is_kept && is_used && revoked_serial(certificate, revoked).is_some() {
                addresses.insert(certificate.addr);
            }
        }
    }
    if addresses.is_empty() {
        return None;
    }
    let listed: String = addresses.iter().map(|addr| format!("\n  - {addr}")).collect();
    let detail = format!(
        "A new member or API server would present revoked certificates, and be locked out:{listed}\n\
         Nothing was changed."
    );
    // The planner adds the command.
    let help = "Replace them with new ones.";
    let members = addresses.iter().map(ToString::to_string).collect();
    let error = Diagnostic::error("Certificate is revoked", detail).help(help);
    Some(error.next(NextStep::Replace { members }))
}

fn locked_out(model: &Model<'_>, newly_revoked: &BTreeSet<Serial>) -> Option<Diagnostic> {
    for certificate in Certificates::of(model).in_use {
        let Some(serial) = revoked_serial(certificate, newly_revoked) else { continue };
        let detail = format!(
            "A member or an API server presents {serial} with {}, and would be locked out. Nothing \
             was changed.",
            certificate.addr
        );
        let help = help!(
            "Take {serial} out of revoked_serials until an apply has removed its member or \
             replaced the certificate. To replace it, run: {}",
            Quorate::Apply
                .with(Argument::Replace(certificate.addr.to_string()))
                .scope(Scope::AsWritten)
        );
        let error = Diagnostic::error("Cannot revoke a certificate in use", detail).help(help);
        return Some(
            error.next(NextStep::RemoveValue { argument: "revoked_serials", value: serial }),
        );
    }
    None
}

/// Returns the first serial number in a certificate's file that is one of `serials`.
fn revoked_serial(certificate: &ScheduledObject<'_>, serials: &BTreeSet<Serial>) -> Option<String> {
    // A host cannot prevent a revocation with a copy of another certificate.
    if !is_own(certificate.before?) {
        return None;
    }
    // etcd also looks up the intermediate CAs that follow a certificate.
    let chain = Certificate::bundle(pem(certificate.before)?).ok()?;
    let mut presented = chain.iter().filter_map(|link| Some(link.info().ok()?.serial));
    presented.find(|text| Serial::parse(text).is_some_and(|serial| serials.contains(&serial)))
}
