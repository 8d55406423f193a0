//! The errors for certificates and CAs that change in the wrong order.

use std::collections::BTreeSet;

use quorate_engine::addr::{InstanceAddr, Key};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::plan::ScheduledObject;

use super::handshakes::{Certificates, Issued, current_bundle, issuer, pem};
use super::model::Model;
use super::process::{Process, Setup};
use super::refusals::{manage, refusal};
use crate::attrs;
use crate::tls::{Certificate, bundle};

const ROTATION_HELP: &str = "If the state or its CA was lost, set certificate_pem and \
    private_key_pem of the `pki_ca` (ca_certificate_pem and ca_private_key_pem in the module) to the \
    CA that the members trust, or run `quorate state push` with the backup next to the state file. \
    If the CA key is lost, `quorate adopt HOST` in an empty directory adopts the members without \
    it. To rotate the CA, change certificate_authorities in three steps and apply each: append the \
    new name, move it to the front, then remove the old name.";

fn unsafe_rotation(detail: String) -> Diagnostic {
    refusal("Cannot rotate the CA in one step", detail, ROTATION_HELP)
}

/// Adapts an error to a separate peer CA, which has inputs of its own.
pub(super) fn of_peer_ca(error: Diagnostic) -> Diagnostic {
    let help = format!(
        "This concerns the peer CA, whose module inputs begin with peer_. {}",
        error.help.unwrap_or_default()
    );
    Diagnostic { help: Some(help), next: None, ..error }
}

/// Returns the names of the trusted CAs before and after the plan, if a member's differ.
pub(super) fn trust_change(model: &Model<'_>) -> Option<[Vec<String>; 2]> {
    let existing = model.members().filter(|of| of.object.before.and(of.object.after).is_some());
    let mut names = Vec::from_iter(existing.map(|member| member.ca_names()));
    if names.is_empty() {
        // All members are replaced, so compare those that leave with those that join.
        let any = |side: usize| {
            model.members().map(|of| of.ca_names()[side].clone()).find(|all| !all.is_empty())
        };
        names.extend(any(0).zip(any(1)).map(<[_; 2]>::from));
    }
    names.into_iter().find(|[before, after]| before != after)
}

/// Returns the step that trusts the CAs of both lists. The first CA issues the certificates.
fn trust_both(mut value: Vec<String>, mut more: Vec<String>) -> NextStep {
    more.retain(|name| !value.contains(name));
    value.extend(more);
    NextStep::ApplyFirst { argument: "certificate_authorities", value }
}

/// Returns the step of the rotation to apply first. If `is_new_first`, the new CA issues.
fn trust_first(model: &Model<'_>, is_new_first: bool) -> Option<NextStep> {
    // A member with `keep_existing_config` never loads a new CA.
    if let Some(member) = model.members().find(|of| of.keeps_existing_config() && of.next.is_some())
    {
        return Some(manage(&member.name));
    }
    let [before, after] = trust_change(model)?;
    Some(if is_new_first { trust_both(after, before) } else { trust_both(before, after) })
}

/// Explains why a process would reject a new certificate.
pub(super) fn untrusted_issuer(
    model: &Model<'_>,
    all: &Certificates<'_, '_>,
    new: &Issued<'_, '_>,
    process: &Process<'_>,
) -> Diagnostic {
    let (name, holder) = (&process.name, &new.holder.name);
    let wanted = model
        .members()
        .map(|of| of.ca_names())
        .find(|[before, after]| before != after && !after.is_empty());
    let wanted = wanted.unwrap_or_else(|| new.holder.ca_names())[1].clone();
    let both = || trust_both(process.ca_names()[0].clone(), wanted.clone());
    let file = process.now.as_ref().and_then(|now| current_bundle(model, now));
    let is_in_file =
        file.zip(issuer(new.object.after)).is_some_and(|(cas, ca)| bundle::holds(cas, ca));
    if !process.is_member() {
        api_server_not_restarted(model, process, wanted)
    } else if process.next.is_none() {
        let detail = format!(
            "{name} is being removed and does not trust the CA of the other members' new \
             certificates. They may need it for quorum until it is removed."
        );
        unsafe_rotation(detail).next(both())
    } else if new.holder.now.is_none() && process.now.is_some() && !process.keeps_existing_config()
    {
        let detail = format!(
            "{holder} would join with certificates from a CA that {name} does not trust, and \
             would be rejected."
        );
        unsafe_rotation(detail).next(both())
    } else if is_in_file && trust_first(model, false).is_none() {
        let detail = format!(
            "{name} has not restarted since the new CA was added, and would reject certificates \
             from it."
        );
        let help = "Plan without -target and -exclude while all hosts are reachable.";
        refusal("A member does not trust the new CA yet", detail, help).next(NextStep::ApplyAll)
    } else {
        one_step(model, BTreeSet::from_iter(all.issued.iter().map(|of| of.object.addr)).len())
    }
}

fn api_server_not_restarted(
    model: &Model<'_>,
    server: &Process<'_>,
    names: Vec<String>,
) -> Diagnostic {
    let loaded = server.now.as_ref().and_then(|now| now.loaded).unwrap_or_default();
    // The configuration may no longer name the CA that the API server has loaded.
    let held = model
        .authorities()
        .iter()
        .filter(|ca| pem(ca.before).is_some_and(|ca| bundle::holds(loaded, ca)));
    let name = |ca: &&ScheduledObject<'_>| match &ca.addr.key {
        Some(Key::Name(name)) => Some(name.to_string()),
        _ => None,
    };
    let mut known = Vec::from_iter(held.filter_map(name));
    known.sort_by_key(|name| names.iter().position(|of| of == name).unwrap_or(usize::MAX));
    let detail = format!(
        "The API server on {} may not have restarted since the new CA was added, and would reject \
         the members' new certificates.",
        server.name
    );
    known.extend(Vec::from_iter(names.into_iter().filter(|name| !known.contains(name))));
    let help = format!(
        "Set certificate_authorities = {known:?} and apply while all hosts are reachable. Then \
         move the new name to the front."
    );
    refusal("An API server does not trust the new CA yet", detail, help)
        .next(NextStep::ApplyFirst { argument: "certificate_authorities", value: known })
}

/// Names the CAs that the members trust, so that the operator can find the matching key.
pub(super) fn one_step(model: &Model<'_>, certificates: usize) -> Diagnostic {
    let setups: Vec<&Setup<'_>> =
        model.members().filter_map(|of| of.now.as_ref().or(of.next.as_ref())).collect();
    let bundles = setups.iter().filter_map(|now| current_bundle(model, now));
    let cas = bundles.flat_map(|text| Certificate::bundle(text).unwrap_or_default());
    let cas = cas.filter_map(|ca| ca.info().ok());
    let names =
        BTreeSet::from_iter(cas.map(|ca| format!("{} (SHA-256 {})", ca.subject, ca.fingerprint)));
    let trusted = Some(Vec::from_iter(names).join(" and ")).filter(|names| !names.is_empty());
    let detail = format!(
        "{certificates} certificates used by {} etcd members and their clients would be issued by \
         a CA that the members do not trust yet. The members trust {} and load CAs only at \
         startup, so they would reject each other and every client.",
        setups.len(),
        trusted.as_deref().unwrap_or("the CAs in their ca.crt")
    );
    unsafe_rotation(detail).next(trust_first(model, false).unwrap_or(NextStep::RestoreState))
}

/// Lists the certificates that step 2 missed, for example because their host was down.
pub(super) fn not_reissued(model: &Model<'_>, late: &[&ScheduledObject<'_>]) -> Diagnostic {
    let hosts = late.iter().filter_map(|of| Some(attrs::host(of.before?).ok()?.to_string()));
    let detail = format!(
        "This plan removes a trusted CA whose certificates are still in use on {}: {}. Step 2 of \
         the CA rotation has not reached them.",
        Vec::from_iter(BTreeSet::from_iter(hosts)).join(", "),
        Vec::from_iter(late.iter().map(|object| object.addr.to_string())).join(", ")
    );
    let help = "Complete step 2: add the old name back at the end of certificate_authorities and \
                apply while all hosts are reachable. Then remove it.";
    refusal("Certificates from the old CA are still in use", detail, help)
        .maybe_next(trust_first(model, true))
}

/// The CAs that follow a CA which is not created yet are unknown at plan time.
pub(super) fn new_ca_is_not_last(model: &Model<'_>) -> Diagnostic {
    let detail = "This plan creates a CA, and changes the CA that issues the certificates in use.";
    unsafe_rotation(detail.to_owned()).maybe_next(trust_first(model, false))
}

pub(super) fn not_trusted(
    model: &Model<'_>,
    Setup { host, ca_file, .. }: &Setup<'_>,
) -> Diagnostic {
    let detail = format!(
        "{ca_file} on {host} would no longer contain the CA of certificates in use. After its next \
         start, the member or API server there would reject all connections."
    );
    unsafe_rotation(detail).maybe_next(trust_first(model, false))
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
    let help = "Run `quorate apply -renew-only`, which restarts no member. Then try again.";
    refusal("Expired certificates must be renewed first", detail, help).next(NextStep::Renew)
}

pub(super) fn unrecorded_api_server(name: &str) -> Diagnostic {
    let detail = format!("This plan changes the etcd CAs on {name}, but not its API server.");
    let help = "Apply with the current CAs first. Change them in a later plan.";
    refusal("API server is not managed yet", detail, help)
}
