//! Previews, at plan time, a certificate that is issued during apply.

use quorate_engine::value::Value;
use time::Duration;

use super::algorithm;
use super::ca::Ca;
use super::profile::{self, Identity, Made};
use super::validity::{Lifetime, lifetime};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::tls::{AltName, ExtendedUse};

/// A planned certificate: everything except the serial number, dates and key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificatePreview {
    /// The subject, such as `CN=infra0`.
    pub subject: String,
    /// The alternative names in order, such as `DNS:infra0`, `IP:10.0.0.6`.
    pub alt_names: Vec<String>,
    /// The extended key usages, such as `serverAuth`; empty for a CA.
    pub uses: Vec<&'static str>,
    /// The key algorithm, such as `RSA-2048`.
    pub algorithm: String,
    /// The length of the validity period.
    pub lifetime: Duration,
}

/// Returns the content of the certificate that a planned object will have.
///
/// Returns `None` if no certificate is planned, or if an input is unknown or sensitive.
pub fn preview(kind: &str, object: &Value) -> Option<CertificatePreview> {
    let pem = object.attr(Names::<Made>::certificate_pem);
    let is_made = pem.is_none_or(|pem| !pem.is_unknown());
    let is_secret = |name: &&str| object.attr(name).is_some_and(Value::has_sensitive);
    let lasts = [Names::<Lifetime>::validity_hours];
    let made_from = [&Identity::NAMES[..], &lasts].concat();
    if is_made || attrs::any_unknown(object, &made_from) || made_from.iter().any(is_secret) {
        return None;
    }
    let (subject, alt_names, uses) = match kind {
        "pki_ca" => (format!("CN={}", Ca::of(object).common_name()?), Vec::new(), Vec::new()),
        "pki_certificate" => {
            let template = profile::profile(object).ok()?.template();
            let names = template.alt_names.iter().map(AltName::to_string).collect();
            let uses = template.uses.into_iter().map(ExtendedUse::name).collect();
            (template.subject.to_string(), names, uses)
        }
        _ => return None,
    };
    Some(CertificatePreview {
        subject,
        alt_names,
        uses,
        algorithm: algorithm(object).ok()?.to_string(),
        lifetime: lifetime(object).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Type;

    use super::*;

    fn object(parts: &[(&'static str, Value)]) -> Value {
        let unknown = ("certificate_pem", Value::unknown(Type::String));
        let life = ("validity_hours", 48.into());
        Value::object([unknown, life].into_iter().chain(parts.iter().cloned()))
    }

    #[test]
    fn names_and_uses_are_known_before_the_certificate() {
        let server = object(&[
            ("profile", "server".into()),
            ("name", "infra0".into()),
            ("address", "10.0.0.6".into()),
        ]);
        let preview = preview("pki_certificate", &server).unwrap();
        assert_eq!(preview.subject, "CN=infra0");
        let names = ["DNS:infra0", "DNS:localhost", "IP:10.0.0.6", "IP:127.0.0.1", "IP:::1"];
        assert_eq!(preview.alt_names, names);
        assert_eq!(preview.uses, ["serverAuth", "clientAuth"]);
        assert_eq!(preview.lifetime, Duration::days(2));
        assert_eq!(preview.algorithm, "RSA-2048");
    }

    #[test]
    fn unknown_inputs_give_no_preview() {
        let incomplete = object(&[
            ("profile", "server".into()),
            ("name", "infra0".into()),
            ("address", Value::unknown(Type::String)),
        ]);
        assert_eq!(preview("pki_certificate", &incomplete), None);
        assert_eq!(preview("host_file", &object(&[])), None);
        let made = Value::object([("certificate_pem", "x".into())]);
        assert_eq!(preview("pki_ca", &made), None);
    }
}
