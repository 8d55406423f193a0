//! The errors for certificates and CAs that change in the wrong order.

use std::collections::BTreeSet;

use quorate_engine::addr::{InstanceAddr, Key};
use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::plan::ScheduledObject;

use super::handshakes::{Certificates, Issued, current_bundle, issuer, member_with_fixed_cas, pem};
use super::model::Model;
use super::process::{CaNames, Process, Setup};
use super::refusals::{manage, refusal};
use crate::attrs;
use crate::tls::{Certificate, bundle};

fn rotation_help() -> Help {
    help!(
        "If the state was lost, run `{}`. If only its CA was, set certificate_pem and \
         private_key_pem of the `pki_ca` (ca_certificate_pem and ca_private_key_pem in the module) \
         to the CA that the members trust. To rotate the CA, change certificate_authorities in \
         three steps and apply each: append the new name, move it to the front, then remove the \
         old name.",
        Quorate::StateRecover
    )
}

fn unsafe_rotation(detail: String) -> Diagnostic {
    refusal("Cannot rotate the CA in one step", detail, rotation_help())
}

/// Adapts an error to a separate peer CA, which has inputs of its own.
pub(super) fn of_peer_ca(error: Diagnostic) -> Diagnostic {
    let help = help!(
        "This concerns the peer CA, whose module inputs begin with peer_. {}",
        error.help.unwrap_or_default()
    );
    Diagnostic { help: Some(help), next: None, ..error }
}

/// Returns the names of the trusted CAs before and after the plan, if a member's differ.
fn trust_change(model: &Model<'_>) -> Option<CaNames> {
    let staying: Vec<_> = model.members().filter(|member| member.keeps_its_object()).collect();
    if !staying.is_empty() {
        return staying.iter().map(|member| member.ca_names()).find(CaNames::differ);
    }
    // All members are replaced, so compare those that leave with those that join.
    let all_names = || model.members().map(|member| member.ca_names());
    let before = all_names().map(|names| names.before).find(|before| !before.is_empty())?;
    let after = all_names().map(|names| names.after).find(|after| !after.is_empty())?;
    Some(CaNames { before, after }).filter(CaNames::differ)
}

/// Returns `first`, followed by the names of `second` that it lacks.
fn merged(mut first: Vec<String>, mut second: Vec<String>) -> Vec<String> {
    second.retain(|name| !first.contains(name));
    first.extend(second);
    first
}

/// Returns the step that trusts the CAs of both lists. The first CA issues the certificates.
fn trust_both(first: Vec<String>, second: Vec<String>) -> NextStep {
    NextStep::ApplyFirst { argument: "certificate_authorities", value: merged(first, second) }
}

/// The steps of a CA rotation in which the members trust both CAs.
#[derive(Clone, Copy)]
enum RotationStep {
    /// Step 1: the old CA still issues the certificates.
    TrustNewCa,
    /// Step 2: the new CA issues them.
    Reissue,
}

/// Returns the advice to apply a step of the rotation first. `None` if the configuration changes no
/// CA name, and no member is in the way.
fn apply_first(model: &Model<'_>, step: RotationStep) -> Option<NextStep> {
    if let Some(member) = member_with_fixed_cas(model) {
        return Some(manage(&member.name));
    }
    let CaNames { before, after } = trust_change(model)?;
    Some(match step {
        RotationStep::TrustNewCa => trust_both(before, after),
        RotationStep::Reissue => trust_both(after, before),
    })
}

/// Returns the CA names that the configuration asks for.
fn configured_cas(model: &Model<'_>, holder: &Process<'_>) -> Vec<String> {
    let mut all_names = model.members().map(|member| member.ca_names());
    // A member that leaves has no names after the plan.
    let changed = all_names.find(|names| names.differ() && !names.after.is_empty());
    changed.unwrap_or_else(|| holder.ca_names()).after
}

/// Returns true if the CA file of a process already has the issuer of a new certificate.
fn has_issuer_in_file(model: &Model<'_>, process: &Process<'_>, issued: &Issued<'_, '_>) -> bool {
    let Some(current) = &process.current else { return false };
    let Some(cas) = current_bundle(model, current) else { return false };
    issuer(issued.object.after).is_some_and(|ca| bundle::holds(cas, ca))
}

/// Explains why a process would reject a new certificate, and picks the advice that helps.
///
/// A process loads its CAs only at startup, so every process must restart with both CAs before the
/// new one issues a certificate.
pub(super) fn untrusted_issuer(
    model: &Model<'_>,
    certificates: &Certificates<'_, '_>,
    issued: &Issued<'_, '_>,
    rejecting: &Process<'_>,
) -> Diagnostic {
    let name = &rejecting.name;
    let configured = configured_cas(model, issued.holder);
    if !rejecting.is_member() {
        return api_server_not_restarted(model, rejecting, configured);
    }
    if rejecting.planned.is_none() {
        let detail = format!(
            "{name} is being removed and does not trust the CA of the other members' new \
             certificates. They may need it for quorum until it is removed."
        );
        return unsafe_rotation(detail).next(trust_both(rejecting.ca_names().before, configured));
    }
    let holder_joins = issued.holder.current.is_none();
    let can_load_new_ca = rejecting.current.is_some() && !rejecting.keeps_existing_config();
    if holder_joins && can_load_new_ca {
        let holder = &issued.holder.name;
        let detail = format!(
            "{holder} would join with certificates from a CA that {name} does not trust, and \
             would be rejected."
        );
        return unsafe_rotation(detail).next(trust_both(rejecting.ca_names().before, configured));
    }
    // The file is written and the configuration needs no change, so only the restart is missing.
    let lacks_only_restart = has_issuer_in_file(model, rejecting, issued)
        && apply_first(model, RotationStep::TrustNewCa).is_none();
    if lacks_only_restart {
        let detail = format!(
            "{name} has not restarted since the new CA was added, and would reject certificates \
             from it."
        );
        let help = "Plan without -target and -exclude while all hosts are reachable.";
        return refusal("A member does not trust the new CA yet", detail, help)
            .next(NextStep::ApplyAll);
    }
    // Several processes can present the same certificate.
    let distinct: BTreeSet<_> = certificates.issued.iter().map(|new| new.object.addr).collect();
    one_step(model, distinct.len())
}

/// Advises a list of CAs that starts with those that the API server has loaded, so that one of them
/// issues the certificates until it has restarted.
///
/// An API server loads its CAs only at startup, so it would lose access to etcd if the members
/// presented certificates from the new CA before then.
fn api_server_not_restarted(
    model: &Model<'_>,
    server: &Process<'_>,
    configured: Vec<String>,
) -> Diagnostic {
    // The configuration may no longer name the CA that the API server has loaded.
    let mut loaded = loaded_ca_names(model, server);
    let rank = |name: &String| configured.iter().position(|other| other == name);
    loaded.sort_by_key(|name| rank(name).unwrap_or(usize::MAX));
    let advised = merged(loaded, configured);
    let detail = format!(
        "The API server on {} may not have restarted since the new CA was added, and would reject \
         the members' new certificates.",
        server.name
    );
    let help = format!(
        "Set certificate_authorities = {advised:?} and apply while all hosts are reachable. Then \
         move the new name to the front."
    );
    refusal("An API server does not trust the new CA yet", detail, help)
        .next(NextStep::ApplyFirst { argument: "certificate_authorities", value: advised })
}

/// Returns the instance keys of the `pki_ca` objects that a process has loaded.
fn loaded_ca_names(model: &Model<'_>, process: &Process<'_>) -> Vec<String> {
    let loaded = process.current.as_ref().and_then(|current| current.loaded_bundle);
    let loaded = loaded.unwrap_or_default();
    let mut names = Vec::new();
    for authority in model.authorities() {
        let Some(Key::Name(name)) = &authority.addr.key else { continue };
        if pem(authority.before).is_some_and(|ca| bundle::holds(loaded, ca)) {
            names.push(name.to_string());
        }
    }
    names
}

/// Returns the subjects and fingerprints of the CAs in the current CA files.
fn describe_trusted_cas(model: &Model<'_>, setups: &[&Setup<'_>]) -> String {
    let descriptions: BTreeSet<String> = setups
        .iter()
        .filter_map(|setup| current_bundle(model, setup))
        .flat_map(|text| Certificate::bundle(text).unwrap_or_default())
        .filter_map(|ca| ca.info().ok())
        .map(|ca| format!("{} (SHA-256 {})", ca.subject, ca.fingerprint))
        .collect();
    if descriptions.is_empty() {
        return "the CAs in their ca.crt".to_owned();
    }
    descriptions.into_iter().collect::<Vec<_>>().join(" and ")
}

/// Names the CAs that the members trust, so that the operator can find the matching key.
pub(super) fn one_step(model: &Model<'_>, certificates: usize) -> Diagnostic {
    let setups: Vec<&Setup<'_>> =
        model.members().filter_map(|member| member.setups().next()).collect();
    let detail = format!(
        "{certificates} certificates used by {} etcd members and their clients would be issued by \
         a CA that the members do not trust yet. The members trust {} and load CAs only at \
         startup, so they would reject each other and every client.",
        setups.len(),
        describe_trusted_cas(model, &setups)
    );
    // If no name changes, this is no rotation, and the CA has probably been lost from the state.
    let next = apply_first(model, RotationStep::TrustNewCa).unwrap_or(NextStep::RestoreState);
    unsafe_rotation(detail).next(next)
}

/// Lists the certificates that step 2 missed, for example because their host was down.
pub(super) fn not_reissued(model: &Model<'_>, late: &[&ScheduledObject<'_>]) -> Diagnostic {
    let hosts = late.iter().filter_map(|certificate| attrs::host(certificate.before?).ok());
    let hosts: BTreeSet<String> = hosts.map(|host| host.to_string()).collect();
    let hosts: Vec<String> = hosts.into_iter().collect();
    let addrs: Vec<String> = late.iter().map(|certificate| certificate.addr.to_string()).collect();
    let detail = format!(
        "This plan removes a trusted CA whose certificates are still in use on {}: {}. Step 2 of \
         the CA rotation has not reached them.",
        hosts.join(", "),
        addrs.join(", ")
    );
    let help = "Complete step 2: add the old name back at the end of certificate_authorities and \
                apply while all hosts are reachable. Then remove it.";
    refusal("Certificates from the old CA are still in use", detail, help)
        .maybe_next(apply_first(model, RotationStep::Reissue))
}

/// The CAs that follow a CA which is not created yet are unknown at plan time.
pub(super) fn new_ca_is_not_last(model: &Model<'_>) -> Diagnostic {
    let detail = "This plan creates a CA, and changes the CA that issues the certificates in use.";
    unsafe_rotation(detail.to_owned()).maybe_next(apply_first(model, RotationStep::TrustNewCa))
}

pub(super) fn not_trusted(
    model: &Model<'_>,
    Setup { host, ca_file, .. }: &Setup<'_>,
) -> Diagnostic {
    let detail = format!(
        "{ca_file} on {host} would no longer contain the CA of certificates in use. After its next \
         start, the member or API server there would reject all connections."
    );
    unsafe_rotation(detail).maybe_next(apply_first(model, RotationStep::TrustNewCa))
}

pub(super) fn cannot_load_new_ca(member: &str) -> Diagnostic {
    let detail = format!(
        "This plan creates a CA that {member} cannot trust, because it keeps its existing \
         configuration. Remove it from keep_existing_config first, and apply while its host is \
         reachable."
    );
    unsafe_rotation(detail).next(manage(member))
}

pub(super) fn renewal_required(expired: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "{expired} has expired, and this plan restarts or changes members of its cluster. A \
         restarted member could not reconnect to its peers."
    );
    let help = help!(
        "Run `{}`, which restarts no member. Then try again.",
        Quorate::Apply.with(Argument::RenewOnly)
    );
    refusal("Expired certificates must be renewed first", detail, help).next(NextStep::Renew)
}

pub(super) fn unrecorded_api_server(name: &str) -> Diagnostic {
    let detail = format!("This plan changes the etcd CAs on {name}, but not its API server.");
    let help = "Apply with the current CAs first. Change them in a later plan.";
    refusal("API server is not managed yet", detail, help)
}
