//! Warnings about plans that are safe, but that need action outside the configuration.

use quorate_engine::advice::{Argument, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::ScheduledObject;
use quorate_engine::provider::revocations::SERIAL;
use quorate_engine::world::Op;

use super::handshakes::Certificates;
use super::in_use::{known_endpoints, removed_endpoints};
use super::model::{EXTERNAL_ETCD, Model};
use super::process::{Setup, is_for_api_server};
use crate::{attrs, pki};

pub(super) fn all(model: &Model<'_>) -> Vec<Diagnostic> {
    let warnings = [
        expired_ca,
        expired_peer_ca,
        new_endpoints,
        not_revoked,
        api_server_certificates_stay_valid,
        destroys_adopted_cluster,
    ];
    warnings.iter().filter_map(|warning| warning(model)).collect()
}

/// An expired CA is replaced on all members at once. No client can connect anyway, so there is no
/// availability to protect.
fn expired_ca(model: &Model<'_>) -> Option<Diagnostic> {
    let members = members_with_expired_ca(model)?;
    let locked_out = if model.for_peers().is_some() {
        "clients cannot"
    } else {
        "neither clients nor peers can"
    };
    let detail = format!(
        "The cluster's CA has expired, so {locked_out} connect to the members. All {members} \
         members restart at once with certificates from the new CA and are available again a few \
         seconds later. Their data is kept."
    );
    Some(Diagnostic::warning("Replacing an expired CA in one step", detail).help(
        "Distribute the new ca.crt and certificates from the new CA to every client outside this \
         configuration.",
    ))
}

/// The cluster may still serve, but a member that has restarted cannot reach those that have not.
fn expired_peer_ca(model: &Model<'_>) -> Option<Diagnostic> {
    let members = members_with_expired_ca(&model.for_peers()?)?;
    let detail = format!(
        "The peer CA has expired, so the members cannot open new connections to each other. All \
         {members} members restart at once with certificates from the new CA, and the cluster is \
         unavailable for a few seconds. Their data is kept."
    );
    Some(Diagnostic::warning("Replacing an expired peer CA in one step", detail))
}

/// Returns the number of members that continue, if the plan replaces their expired CA.
fn members_with_expired_ca(model: &Model<'_>) -> Option<usize> {
    let members = model.members().filter(|member| member.continues()).count();
    if members == 0 {
        return None;
    }
    let certificates = Certificates::of(model);
    if !certificates.all_authorities_expired() || certificates.issued.is_empty() {
        return None;
    }
    Some(members)
}

fn new_endpoints(model: &Model<'_>) -> Option<Diagnostic> {
    let removed = removed_endpoints(model, &known_endpoints(model).concat());
    if removed.is_empty() {
        return None;
    }
    let list = removed.join(", ");
    let detail = format!("After this plan, no member serves {list}, which clients may still use.");
    let help = "Update `--etcd-servers` on API servers outside this configuration. The `endpoints` \
                output lists the URLs.";
    Some(Diagnostic::warning("Clients need the new endpoints", detail).help(help))
}

/// Without `revoke_on_removal`, a removed member keeps its access to the other members.
fn not_revoked(model: &Model<'_>) -> Option<Diagnostic> {
    if !model.remains() {
        return None;
    }
    let (remaining, removed): (Vec<_>, Vec<_>) =
        model.members().partition(|member| member.planned.is_some());
    let names: Vec<&str> = removed
        .iter()
        .filter(|member| !is_revoked_on_removal(model, member.object))
        .map(|member| member.name.as_str())
        .filter(|name| !remaining.iter().any(|member| member.name == *name))
        .collect();
    let names = names.join(", ");
    if names.is_empty() {
        return None;
    }
    let detail = format!(
        "The certificates of {names} are not revoked. Until they expire, any copy of their keys \
         can read and write all data."
    );
    let help = help!(
        "To revoke them, set revoke_on_removal = true in the module, and run `{}`.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Some(Diagnostic::warning("Certificates of removed members stay valid", detail).help(help))
}

/// Returns true if the lists of a member's module gain its certificates. If the plan leaves those
/// in the state, as with `-target`, that happens in the plan that removes them.
fn is_revoked_on_removal(model: &Model<'_>, member: &ScheduledObject<'_>) -> bool {
    model.plan.objects.iter().any(|list| {
        list.addr.module == member.addr.module && list.after.is_some_and(pki::revokes_on_removal)
    })
}

/// The static pod module gives each member's host a certificate for API servers. Without the API
/// servers in the configuration, nothing shows whether one of them uses a copy.
fn api_server_certificates_stay_valid(model: &Model<'_>) -> Option<Diagnostic> {
    if !model.remains() || model.clients.iter().any(|client| client.kind() == EXTERNAL_ETCD) {
        return None;
    }
    let mut serials = Vec::new();
    for member in model.members().filter(|member| member.planned.is_none()) {
        let Some(setup) = member.object.before.and_then(Setup::of_member) else { continue };
        if !is_revoked_on_removal(model, member.object) {
            continue;
        }
        for certificate in model.on(&setup.host).iter().filter_map(|object| object.before) {
            if is_for_api_server(certificate) && setup.uses(certificate) {
                serials.extend(attrs::text(certificate, SERIAL));
            }
        }
    }
    if serials.is_empty() {
        return None;
    }
    let detail = format!(
        "An API server outside this configuration may use a copy of a removed member's \
         apiserver-etcd-client.crt, so this plan does not revoke {}.",
        serials.join(", ")
    );
    let help = help!(
        "If none does, add it to revoked_serials after this apply. `{}` also shows its \
         predecessors.",
        Quorate::CertList
    );
    Some(Diagnostic::warning("Certificate for API servers stays valid", detail).help(help))
}

/// The operator of an adopted cluster may only want to stop managing it.
fn destroys_adopted_cluster(model: &Model<'_>) -> Option<Diagnostic> {
    if model.remains() {
        return None;
    }
    let adopted: Vec<_> = model.members().filter(|member| member.keeps_existing_config()).collect();
    let module = adopted.first()?.object.addr.module.to_string();
    let mut steps = adopted.iter().flat_map(|member| member.object.steps());
    let deletes_data = steps.any(|(_, step)| matches!(step.op, Op::RemoveTree { .. }));
    let consequence = if deletes_data {
        "and deletes their data, certificates and settings"
    } else {
        "and deletes their certificates and settings. Their data is kept"
    };
    let (place, how) = match &*module {
        "" => ("this configuration", help!(" with \"{}\".", Quorate::StateRm)),
        _ => (
            &*module,
            help!(" instead: {}", Quorate::StateRm.with(Argument::Address(module.to_string()))),
        ),
    };
    let detail =
        format!("The members of {place} were adopted. This plan stops them {consequence}.");
    let help = help!("To keep them running without Quorate, remove them from the state{}", how);
    Some(Diagnostic::warning("This plan destroys an adopted cluster", detail).help(help))
}
