//! Warnings about plans that are safe, but that need action outside the configuration.

use quorate_engine::addr::shell_quoted;
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::Op;

use super::handshakes::Certificates;
use super::in_use::{known_endpoints, removed_endpoints};
use super::model::Model;

pub(super) fn all(model: &Model<'_>) -> Vec<Diagnostic> {
    let all = [expired_ca, new_endpoints, not_revoked, destroys_adopted_cluster];
    all.iter().filter_map(|warning| warning(model)).collect()
}

fn expired_ca(model: &Model<'_>) -> Option<Diagnostic> {
    let members = model.members().filter(|of| of.now.is_some() && of.next.is_some()).count();
    let certificates = (members > 0).then(|| Certificates::of(model))?;
    (certificates.have_expired() && !certificates.issued.is_empty()).then_some(())?;
    let detail = format!(
        "The cluster's CA has expired, so neither clients nor peers can connect to the members. \
         All {members} members restart at once with certificates from the new CA and are \
         available again a few seconds later. Their data is kept."
    );
    Some(Diagnostic::warning("Replacing an expired CA in one step", detail).help(
        "Distribute the new ca.crt and certificates from the new CA to every client outside this \
         configuration.",
    ))
}

fn new_endpoints(model: &Model<'_>) -> Option<Diagnostic> {
    let removed = removed_endpoints(model, &known_endpoints(model).concat());
    let list = removed.join(", ");
    let detail = format!("After this plan, no member serves {list}, which clients may still use.");
    let help = "Update `--etcd-servers` on API servers outside this configuration. The `endpoints` \
                output lists the URLs.";
    (!removed.is_empty())
        .then(|| Diagnostic::warning("Clients need the new endpoints", detail).help(help))
}

fn not_revoked(model: &Model<'_>) -> Option<Diagnostic> {
    model.members().find(|of| of.object.before.and(of.object.after).is_some())?;
    let (remaining, removed): (Vec<_>, Vec<_>) = model.members().partition(|of| of.next.is_some());
    let removed = removed.iter().filter(|old| remaining.iter().all(|new| new.name != old.name));
    let names = Vec::from_iter(removed.map(|member| &*member.name)).join(", ");
    let detail = format!(
        "The certificates of {names} are not revoked. Until they expire, any copy of their keys \
         can read and write all data."
    );
    let help = "To revoke them, run `quorate cert list` after this apply, and add their serial \
                numbers to revoked_serials.";
    let warning = Diagnostic::warning("Certificates of removed members stay valid", detail);
    (!names.is_empty()).then(|| warning.help(help))
}

/// The operator of an adopted cluster may only want to stop managing it.
fn destroys_adopted_cluster(model: &Model<'_>) -> Option<Diagnostic> {
    let adopted = model.members().filter(|of| !model.remains() && of.keeps_existing_config());
    let module = adopted.clone().next()?.object.addr.module.to_string();
    let mut steps = adopted.flat_map(|member| member.object.steps());
    let consequence = match steps.any(|(_, step)| matches!(step.op, Op::RemoveTree { .. })) {
        true => "and deletes their data, certificates and settings",
        false => "and deletes their certificates and settings. Their data is kept",
    };
    let (place, how) = match &*module {
        "" => ("this configuration", " with \"quorate state rm\".".to_owned()),
        _ => (&*module, format!(" instead: quorate state rm {}", shell_quoted(&module))),
    };
    let detail =
        format!("The members of {place} were adopted. This plan stops them {consequence}.");
    let help = format!("To keep them running without Quorate, remove them from the state{how}");
    Some(Diagnostic::warning("This plan destroys an adopted cluster", detail).help(help))
}
