//! Import of a certificate that a host has already: its content is compared with the configuration,
//! so that a certificate stays only if it is as it should be.
//!
//! The key is never read: of it only mode and digest are known.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;

use super::Description;
use super::profile::{self, Identity, Made, Place, Signed, Signer};
use crate::host::files;
use crate::tls::{Certificate, CertificateFormat, CertificateInfo, bundle};
use crate::transport::error::chain;
use crate::{attrs, import_id};

/// Completes an object with the content of its certificate. An attribute that differs from the
/// certificate takes the certificate's value, so that the plan sees that it changes.
pub(super) fn described(seen: &Value) -> Result<Value, Refusal> {
    let help = "Put the certificate in its place, or remove the key: apply then makes both.";
    let missing = || import_id::refused("The key is there, but its certificate is not.", help);
    let pem = Made::of(seen).certificate_pem().ok_or_else(missing)?;
    let certificate = Certificate::from_pem(&pem).map_err(|error| unreadable(seen, &error))?;
    let info = certificate.info().map_err(|error| unreadable(seen, &error))?;
    let key = Place::of(seen).key_path().and_then(|path| files::known_sha256(seen, &path));
    let fingerprint = Made::public_key_fingerprint(info.key_fingerprint.clone());
    let known = Description::attrs(&info).into_iter().chain([Made::key_sha256(key), fingerprint]);
    let known = known.chain(differences(seen, &info)?).chain(other_issuer(seen, &certificate));
    Ok(attrs::with(seen, known))
}

/// Lists the attributes in which the certificate differs from the configuration.
fn differences(
    wanted: &Value,
    info: &CertificateInfo,
) -> Result<Vec<(&'static str, Value)>, Refusal> {
    let mut found = Vec::new();
    if Identity::of(wanted).algorithm().as_ref() != Some(&info.key_algorithm) {
        found.push(Identity::algorithm(info.key_algorithm.clone()));
    }
    if attrs::any_open(wanted, &Identity::NAMES) {
        return Ok(found);
    }
    let profile = profile::profile(wanted)?;
    // Another format counts from the next certificate on.
    let formats = [CertificateFormat::Classic, CertificateFormat::Modern];
    let [classic, template] = formats.map(|format| profile.template(format));
    if [&classic, &template].iter().all(|form| form.subject.to_string() != info.subject) {
        let subject = info.subject.clone();
        found.push(match Identity::of(wanted).name() {
            Some(_) => Identity::name(subject),
            None => Identity::common_name(subject),
        });
    }
    let names: BTreeSet<String> = template.alt_names.iter().map(ToString::to_string).collect();
    if names != info.alt_names.iter().cloned().collect() {
        found.push(Identity::sans(info.alt_names.clone()));
    }
    let uses: BTreeSet<&str> = template.uses.iter().map(|one| one.name()).collect();
    if uses != info.extended_key_usage.iter().map(String::as_str).collect() {
        found.push(Identity::uses(info.extended_key_usage.clone()));
    }
    Ok(found)
}

/// Gives the successor of an imported certificate the names that this one has, if nobody asks for
/// others, as with `-renew-only`. Its attributes only say that it differs from their profile. The
/// CA must have signed these names before, or a host could have any of them signed.
pub(super) fn with_own_names(prior: &Value, wanted: &Value) -> Option<Value> {
    let (pem, ca) = (Made::of(prior).certificate_pem()?, Signed::of(wanted).ca()?.certificate_pem?);
    let certificate = Certificate::from_pem(&pem).ok()?;
    let info = certificate.info().ok()?;
    let is_kept = was_imported(prior, &info) && attrs::same(prior, wanted, &Identity::NAMES);
    let fits = || differences(prior, &info).is_ok_and(|found| found.is_empty());
    if !is_kept || fits() || !bundle::trusts(&ca, &pem) {
        return None;
    }
    let holder = certificate.holder().ok()?;
    let identity = [
        Identity::profile("free".to_owned()),
        Identity::common_name(holder.common_name),
        Identity::organizations(holder.organizations),
        Identity::sans(holder.alt_names),
        Identity::uses(holder.uses),
    ];
    Some(attrs::with(wanted, identity))
}

/// True if a certificate is the recorded one, or has the [`differences`] of that one, as after
/// another tool has renewed it. Anybody can put the public certificate of another holder there.
fn was_imported(prior: &Value, info: &CertificateInfo) -> bool {
    let known = Identity::of(prior);
    Description::of(prior).fingerprint().as_ref() == Some(&info.fingerprint)
        || known.name().or(known.common_name()).as_ref() == Some(&info.subject)
        || !info.alt_names.is_empty() && known.sans().as_ref() == Some(&info.alt_names)
}

/// A CA that did not sign the certificate is not its own: the object has none.
fn other_issuer(wanted: &Value, certificate: &Certificate) -> Option<(&'static str, Value)> {
    let cas = Signed::of(wanted).ca()?.certificate_pem?;
    let is_other = !bundle::trusts(&cas, &certificate.to_pem());
    is_other.then(|| Signed::ca(Signer { certificate_pem: None }))
}

fn unreadable(seen: &Value, error: &dyn std::error::Error) -> Refusal {
    let path = Place::of(seen).cert_path().unwrap_or_default();
    let detail = format!("{path} is not a certificate: {}.", chain(error));
    let help = "Look at it on the host. What is there has to be a certificate in PEM.";
    Refusal::of("cert_path", Diagnostic::error("Cannot import this object", detail).help(help))
}
