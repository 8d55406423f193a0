//! The end of a CA, which is also the end of every certificate that it has issued.

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;

use super::validity::Validity;
use super::{Ca, Description, ca};
use crate::tls::{BACKDATE, Certificate, CertificateInfo};

/// Returns the Unix time at which a `pki_ca` expires, or one of its intermediate CAs before it.
pub fn end(ca: &Value) -> Option<i64> {
    let of_root = Validity::of(ca, 0)?.left.whole_seconds();
    let of_intermediates = intermediates(ca).into_iter().map(|info| info.not_after);
    Some(of_intermediates.map(time::OffsetDateTime::unix_timestamp).fold(of_root, i64::min))
}

/// Returns true if a certificate lasts until its CA ends. Both are Unix times.
///
/// Such a certificate is never due. Its successor would stop working on the same day, and one that
/// a signer has cut off at that day would be due again at once. The margin is for a certificate and
/// a CA that were created together, with the same lifetime.
pub fn is_capped(not_after: i64, end_of_ca: i64) -> bool {
    not_after.saturating_add(BACKDATE.whole_seconds()) >= end_of_ca
}

/// Like [`is_capped`], for a certificate of a `pki_ca`. False if that CA is not known yet.
pub fn is_capped_by(ca: &Value, not_after: i64) -> bool {
    end(ca).is_some_and(|end| is_capped(not_after, end))
}

/// Warns about a `pki_ca` and each of its intermediate CAs that is near its end, or past it.
pub fn warnings(ca: &Value, now: i64) -> Vec<Diagnostic> {
    let of_intermediates = intermediates(ca).into_iter().filter_map(|info| {
        let validity = Validity::of(&Value::object(Description::attrs(&info)), now)?;
        let detail = format!("{}: {}.", info.subject, validity.describe());
        let help = "Set the module's ca_chain_pem to a new intermediate CA of the same root, with \
                    its ca_private_key_pem or ca_sign_command, and apply. No member restarts.";
        let warning = Diagnostic::warning("An intermediate CA is due for renewal", detail);
        validity.is_due().then(|| warning.help(help))
    });
    root_warning(ca, now).into_iter().chain(of_intermediates).collect()
}

fn intermediates(ca: &Value) -> Vec<CertificateInfo> {
    let chain = Certificate::bundle(&ca::chain(ca)).unwrap_or_default();
    chain.iter().filter_map(|certificate| certificate.info().ok()).collect()
}

fn root_warning(ca: &Value, now: i64) -> Option<Diagnostic> {
    let validity = Validity::of(ca, now).filter(|validity| validity.is_due())?;
    let name = Ca::of(ca)
        .certificate_pem()
        .and_then(|pem| Certificate::from_pem(&pem).ok()?.info().ok())
        .map_or_else(|| "the CA".to_owned(), |info| info.subject);
    let detail = format!("{name}: {}.", validity.describe());
    if validity.left.is_negative() {
        let help = "The certificates that this CA issued are no longer accepted. Replace its name \
                    with a new one in the module's `certificate_authorities`, and apply.";
        return Some(Diagnostic::warning("A CA certificate has expired", detail).help(help));
    }
    let help = "All certificates that this CA issued stop working when it expires. To rotate the \
                CA, append a new name to the module's `certificate_authorities`, and apply. The \
                plan shows the next step.";
    Some(Diagnostic::warning("A CA certificate expires soon", detail).help(help))
}
