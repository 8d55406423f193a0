//! Plans a `pki_ca` at the address of one that was removed, as after a revert of a rotation.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Change, PlannedObject};
use quorate_engine::provider::{PlanRequest, Planned, Refusal, RemovedCa};
use quorate_engine::value::Value;

use super::{Ca, Description};
use crate::attrs;
use crate::tls::{Certificate, bundle};

/// Returns what the state keeps of a `pki_ca`.
pub(super) fn of(addr: &InstanceAddr, ca: &Value) -> Option<RemovedCa> {
    Some(RemovedCa {
        address: addr.instance(),
        name: Ca::of(ca).common_name()?,
        fingerprint: Description::of(ca).fingerprint()?,
        certificate_pem: Some(bundle::canonical(&Ca::of(ca).certificate_pem()?)),
    })
}

/// Plans the removed CA, without a key, in place of a generated one. Returns `None` if there is no
/// such CA, or if it is forgotten or has expired.
pub(super) fn trust_again(request: &PlanRequest<'_>, proposed: &Value) -> Option<Planned> {
    let removed = request.removed_cas.iter().find(|removed| !removed.is_forgotten())?;
    let pem = removed.certificate_pem.clone()?;
    let certificates = Certificate::bundle(&pem).ok()?;
    let certificate = certificates.iter().find(|ca| ca.fingerprint() == removed.fingerprint)?;
    let info = certificate.info().ok()?;
    if info.not_after.unix_timestamp() < request.now {
        return None;
    }
    let parts = [Ca::certificate_pem(Some(pem)), Ca::sealed_key(None)];
    let after = attrs::with(proposed, Description::attrs(&info).into_iter().chain(parts));
    Some(Planned::new(after, Vec::new()))
}

/// Returns true if a change trusts a removed CA again. Every other new CA has steps.
pub fn is_trusted_again(object: &PlannedObject) -> bool {
    let Change::Create { planned } = &object.change else { return false };
    &*object.addr.block.kind == "pki_ca" && planned.steps.is_empty()
}

/// Says whether the planned CA is the removed one. The name alone would suggest that it is.
///
/// # Errors
/// Refuses a CA that was forgotten.
pub(super) fn review(request: &PlanRequest<'_>, mut planned: Planned) -> Result<Planned, Refusal> {
    let Some(last) = request.removed_cas.last() else { return Ok(planned) };
    let pem = Ca::of(&planned.after).certificate_pem().unwrap_or_default();
    let certificates = Certificate::bundle(&pem).unwrap_or_default();
    let is_planned = |removed: &&RemovedCa| {
        certificates.iter().any(|certificate| certificate.fingerprint() == removed.fingerprint)
    };
    let returning: Vec<&RemovedCa> = request.removed_cas.iter().filter(is_planned).collect();
    if let Some(forgotten) = returning.iter().find(|removed| removed.is_forgotten()) {
        return Err(Refusal::of("certificate_pem", is_forgotten(&forgotten.name)));
    }
    planned.warnings.push(match returning.first() {
        Some(removed) => trusted_again(&removed.name),
        None => not_trusted_again(&last.name),
    });
    Ok(planned)
}

fn is_forgotten(name: &str) -> Diagnostic {
    let detail = format!(
        "The configuration supplies the CA {name} again, which `quorate cert forget` has ruled \
         out. Whoever has its key would regain access. Nothing was changed."
    );
    let help = "Remove it from the configuration, and issue new certificates to its clients. If \
                it was forgotten by mistake, supply it under another name.";
    Diagnostic::error("CA was forgotten", detail).help(help)
}

fn trusted_again(name: &str) -> Diagnostic {
    let detail = format!(
        "This plan trusts the removed CA {name} again. The members will accept every certificate \
         that it has signed, and any that a copy of its key signs."
    );
    let help = help!(
        "If that key may have leaked, do not apply: run `{}`. Otherwise, give the remaining \
         clients new certificates, and remove the CA again.",
        Quorate::CertForget.with(name.to_string())
    );
    Diagnostic::warning("Removed CA is trusted again", detail).help(help)
}

fn not_trusted_again(name: &str) -> Diagnostic {
    let detail = format!(
        "This plan creates a new CA with the name {name}. The members keep rejecting the \
         certificates of the removed CA that had this name."
    );
    let help = help!("To let its clients back in, run `{}` for each of them.", Quorate::CertIssue);
    Diagnostic::warning("Removed CA is not trusted again", detail).help(help)
}
