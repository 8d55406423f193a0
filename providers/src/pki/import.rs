//! Imports an existing certificate. Its content is compared with the configuration, so it is kept
//! only if it matches.
//!
//! Certificates are public, so a host could present another host's. The key is therefore read once,
//! to check that it matches. Only its mode and digest are recorded.
//!
//! The check runs here, so hosts need no OpenSSL. Quorate reads a key on each host anyway, to query
//! etcd.
//!
//! `-renew-only` keeps the names in an imported certificate, because clients may use them. It does
//! not copy the names of whichever certificate is on the host, which would let a host obtain
//! another host's identity.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Query, Reply, WantContent};
use quorate_transport::error::chain;

use super::certificate::located;
use super::profile::{self, Identity, ImportedSubject, Made, Place, Signed, Signer};
use super::{Description, validity};
use crate::attrs::typed::Names;
use crate::host::{files, steps};
use crate::tls::{Certificate, CertificateInfo, PrivateKey, Subject, bundle};
use crate::{attrs, import_id};

/// Queries a certificate's key file. Its content is requested only for an import, or if another
/// tool has replaced it.
pub(super) fn ask_for_key(host: &Host, object: &Value, [cert_path, key_path]: [&str; 2]) -> Ask {
    let content = match files::known_sha256(object, cert_path) {
        Some(digest) if digest.is_empty() => WantContent::Always,
        _ => Made::of(object).key_sha256().map_or(WantContent::Never, WantContent::UnlessSha256),
    };
    steps::ask(host, Query::File { path: key_path.to_owned(), content })
}

/// Returns the attributes that accept a certificate which another tool has renewed, as `kubeadm
/// upgrade` does. It must have the recorded issuer, subject, names and usages, match the key on the
/// host, and expire later than the recorded certificate.
pub(super) fn renewed_elsewhere(seen: &Value) -> Option<Vec<(&'static str, Value)>> {
    let key = files::known_sha256(seen, &Place::of(seen).key_path()?);
    if key == Made::of(seen).key_sha256() {
        return None;
    }
    let pem = Made::of(seen).certificate_pem()?;
    let certificate = Certificate::from_pem(&pem).ok()?;
    let info = certificate.info().ok()?;
    let profile = profile::profile(seen).ok()?;
    let subject = subject_of(&certificate)?;
    let is_renewal = profile.has_subject(&subject)
        && differences(seen, &info).ok()?.is_empty()
        && bundle::trusts(&Signed::of(seen).ca()?.certificate_pem?, &pem)
        && Made::of(seen).public_key_fingerprint().as_ref() == Some(&info.key_fingerprint)
        && validity::rfc3339(info.not_after) > Description::of(seen).not_after()?;
    is_renewal.then(|| [&Description::attrs(&info)[..], &[Made::key_sha256(key)]].concat())
}

/// Returns the fingerprint attribute, if the reply to [`ask_for_key`] contains the key.
pub(super) fn seen_key(reply: Option<&Reply>) -> Option<(&'static str, Value)> {
    let Some(Reply::File(file)) = reply else { return None };
    Some(Made::public_key_fingerprint(PrivateKey::public_fingerprint(file.content.as_deref()?)))
}

/// Fills in an object from its certificate. Attributes that differ take the certificate's values,
/// so that the plan shows them as changes.
pub(super) fn described(seen: &Value) -> Result<Value, Refusal> {
    let help = "Restore the certificate, or remove the key so that apply creates both.";
    let missing = || import_id::refused("The key exists, but its certificate is missing.", help);
    let pem = Made::of(seen).certificate_pem().ok_or_else(missing)?;
    let certificate = Certificate::from_pem(&pem).map_err(|error| unreadable(seen, &error))?;
    let info = certificate.info().map_err(|error| unreadable(seen, &error))?;
    let key_path = Place::of(seen).key_path().unwrap_or_default();
    if Made::of(seen).public_key_fingerprint().as_ref() != Some(&info.key_fingerprint) {
        let detail = format!("{key_path} is missing, unreadable, or not the certificate's key.");
        let help = "Restore the key, or remove both files and the import block so that apply \
                    creates them.";
        return Err(import_id::refused(detail, help));
    }
    let key = Made::key_sha256(files::known_sha256(seen, &key_path));
    let known = Description::attrs(&info).into_iter().chain([key]);
    let seen = attrs::with(seen, [Made::imported_subject(other_subject(seen, &certificate))]);
    let known = known.chain(differences(&seen, &info)?).chain(other_issuer(&seen, &pem));
    Ok(attrs::with(&seen, known))
}

/// Returns the certificate's subject if it is not the configured one. etcd users and
/// `--peer-cert-allowed-cn` depend on it. A subject that the CA did not sign is not trusted.
fn other_subject(wanted: &Value, certificate: &Certificate) -> Option<ImportedSubject> {
    let holder = certificate.holder().ok()?;
    let subject = subject_of(certificate)?;
    let profile = profile::profile(wanted).ok()?;
    let is_other = !profile.has_subject(&subject);
    let cas = Signed::of(wanted).ca()?.certificate_pem?;
    (is_other && bundle::trusts(&cas, &Made::of(wanted).certificate_pem()?)).then_some(
        ImportedSubject { common_name: holder.common_name, organizations: holder.organizations },
    )
}

/// Returns the common name and organizations. Other parts of a subject are never signed.
fn subject_of(certificate: &Certificate) -> Option<Subject> {
    let holder = certificate.holder().ok()?;
    Subject::new(holder.organizations, holder.common_name).ok()
}

/// Returns the imported subject, unless the configuration changes the subject.
pub(super) fn kept_subject(prior: &Value, wanted: &Value) -> Option<ImportedSubject> {
    let names = [
        Names::<Identity>::profile,
        Names::<Identity>::name,
        Names::<Identity>::common_name,
        Names::<Identity>::organizations,
    ];
    if attrs::same(prior, wanted, &names) { Made::of(prior).imported_subject() } else { None }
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
    if attrs::any_unknown(wanted, &Identity::NAMES) {
        return Ok(found);
    }
    let template = profile::profile(wanted)?.template();
    let names: BTreeSet<String> = template.alt_names.iter().map(ToString::to_string).collect();
    if names != info.alt_names.iter().cloned().collect() {
        found.push(Identity::sans(info.alt_names.clone()));
    }
    let uses: BTreeSet<&str> = template.uses.iter().map(|usage| usage.name()).collect();
    if uses != info.extended_key_usage.iter().map(String::as_str).collect() {
        found.push(Identity::uses(info.extended_key_usage.clone()));
    }
    Ok(found)
}

/// Copies an imported certificate's names to its replacement if they differ from the profile and
/// the configuration is unchanged, as with `-renew-only`. Certificates are public, so the host must
/// have the recorded one, or its key. Otherwise it could get another certificate's names signed.
pub(super) fn with_own_names(prior: &Value, wanted: &Value) -> Option<Value> {
    let with_names = with_found_names(prior, wanted)?;
    is_own(prior).then_some(with_names)
}

/// Warns about the names that [`with_own_names`] does not copy because the key is missing.
pub(super) fn unproven_names(prior: &Value, wanted: &Value) -> Option<Diagnostic> {
    let found = with_found_names(prior, wanted)?;
    if is_own(prior) {
        return None;
    }
    let found = profile::alt_names(&found)?;
    let kept = profile::alt_names(wanted)?;
    let lost = found.difference(&kept).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if lost.is_empty() {
        return None;
    }
    let detail = format!(
        "{} is not the certificate in the state, and the host does not have its key. The new \
         certificate will lack these names: {lost}.",
        located(wanted)
    );
    let help = "If they belong to this member, add them to member_sans. Otherwise, find out who \
                put the certificate there.";
    Some(Diagnostic::warning("Certificate loses names", detail).help(help))
}

/// True if the certificate on the host is the recorded one, or matches the last key seen there.
pub(crate) fn is_own(seen: &Value) -> bool {
    let found = Made::of(seen).certificate_pem().and_then(|pem| Certificate::from_pem(&pem).ok());
    found.and_then(|found| found.info().ok()).is_some_and(|info| {
        Made::of(seen).public_key_fingerprint() == Some(info.key_fingerprint)
            || Description::of(seen).fingerprint() == Some(info.fingerprint)
    })
}

/// Returns `wanted` with the names of the certificate on the host, if the CA has signed them.
fn with_found_names(prior: &Value, wanted: &Value) -> Option<Value> {
    let pem = Made::of(prior).certificate_pem()?;
    let ca = Signed::of(wanted).ca()?.certificate_pem?;
    let certificate = Certificate::from_pem(&pem).ok()?;
    let info = certificate.info().ok()?;
    let is_kept = was_imported(prior, &info) && attrs::same(prior, wanted, &Identity::NAMES);
    let fits = || differences(prior, &info).is_ok_and(|found| found.is_empty());
    if !is_kept || fits() || !bundle::trusts(&ca, &pem) {
        return None;
    }
    let holder = certificate.holder().ok()?;
    let identity = [
        Identity::profile("custom".to_owned()),
        Identity::common_name(holder.common_name),
        Identity::organizations(holder.organizations),
        Identity::sans(holder.alt_names),
        Identity::uses(holder.uses),
    ];
    Some(attrs::with(wanted, identity))
}

/// True if a certificate is the recorded one, or has the same [`differences`] because another tool
/// renewed it.
fn was_imported(prior: &Value, info: &CertificateInfo) -> bool {
    let known = Identity::of(prior);
    Description::of(prior).fingerprint().as_ref() == Some(&info.fingerprint)
        || Made::of(prior).imported_subject().is_some()
            && profile::profile(prior)
                .is_ok_and(|profile| profile.template().subject.to_string() == info.subject)
        || !info.alt_names.is_empty() && known.sans().as_ref() == Some(&info.alt_names)
}

/// Clears `ca` if the configured CA did not sign the certificate.
fn other_issuer(wanted: &Value, pem: &str) -> Option<(&'static str, Value)> {
    let cas = Signed::of(wanted).ca()?.certificate_pem?;
    if bundle::trusts(&cas, pem) {
        return None;
    }
    Some(Signed::ca(Signer { certificate_pem: None }))
}

fn unreadable(seen: &Value, error: &dyn std::error::Error) -> Refusal {
    let path = Place::of(seen).cert_path().unwrap_or_default();
    let detail = format!("{path} is not a certificate: {}.", chain(error));
    let help = "Inspect the file on the host. It must contain a PEM certificate.";
    Refusal::of("cert_path", Diagnostic::error("Cannot import this object", detail).help(help))
}
