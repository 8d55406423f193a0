//! One-line summaries of certificates, keys and encrypted secrets.

use quorate_engine::value::Value;
use quorate_providers::pki::preview;
use quorate_providers::tls::Certificate;

use crate::wording::text::count;

/// Summarizes PEM or armored age text in one line. Returns `None` for other text.
pub fn summary(text: &str) -> Option<String> {
    let start = text.trim_start();
    let label = start.strip_prefix("-----BEGIN ")?.split("-----").next()?;
    Some(match label {
        "AGE ENCRYPTED FILE" => "(sealed)".to_owned(),
        "CERTIFICATE" => certificates(start),
        label if label.ends_with("PRIVATE KEY") => "(private key)".to_owned(),
        label => format!("({}, {} lines)", label.to_lowercase(), start.lines().count()),
    })
}

/// Describes the certificate that the plan will issue for an object:
/// `certificate CN=infra0, 365 days, server and client`, then `for DNS:infra0, IP:10.0.0.6`.
pub fn planned_certificate(kind: &str, object: &Value) -> Vec<String> {
    let Some(planned) = preview(kind, object) else { return Vec::new() };
    let hours = usize::try_from(planned.lifetime.whole_hours()).unwrap_or_default();
    let validity = if hours % 24 == 0 { count(hours / 24, "day") } else { count(hours, "hour") };
    let uses: Vec<&str> = planned.uses.iter().map(|name| name.trim_end_matches("Auth")).collect();
    let uses = if kind == "pki_ca" { "CA".to_owned() } else { uses.join(" and ") };
    let uses = if uses.is_empty() { uses } else { format!(", {uses}") };
    let certificate = format!("certificate {}, {validity}{uses}", planned.subject);
    let names = planned.alt_names.join(", ");
    if names.is_empty() { vec![certificate] } else { vec![certificate, format!("for {names}")] }
}

fn certificates(text: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    let summaries: Vec<String> =
        text.split(BEGIN).skip(1).map(|rest| certificate(&format!("{BEGIN}{rest}"))).collect();
    match summaries.as_slice() {
        [only] => format!("(certificate {only})"),
        many => format!("({} certificates: {})", many.len(), many.join("; ")),
    }
}

fn certificate(pem: &str) -> String {
    let Ok(info) = Certificate::from_pem(pem).and_then(|certificate| certificate.info()) else {
        return format!("unreadable, {} lines", pem.lines().count());
    };
    let digest = info.fingerprint.get(..12).unwrap_or_default();
    format!("{}, expires {}, sha256 {digest}…", info.subject, info.not_after.date())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CA: &str = include_str!("../../providers/tests/x509/fixtures/kubeadm-1.20.2/ca.crt");

    #[test]
    fn pem_and_age_texts_are_summarized_in_one_line() {
        let one = summary(CA).unwrap();
        assert!(one.starts_with("(certificate CN=etcd-ca, expires 20"), "{one}");
        let two = summary(&format!("{CA}{CA}")).unwrap();
        assert!(two.starts_with("(2 certificates: CN=etcd-ca, expires 20"), "{two}");
        for (text, shown) in [
            ("-----BEGIN AGE ENCRYPTED FILE-----\nYW\n", Some("(sealed)")),
            ("-----BEGIN RSA PRIVATE KEY-----\nAA\n", Some("(private key)")),
            (
                "-----BEGIN PUBLIC KEY-----\nAA\n-----END PUBLIC KEY-----\n",
                Some("(public key, 3 lines)"),
            ),
            ("-----BEGIN CERTIFICATE-----\nAA\n", Some("(certificate unreadable, 2 lines)")),
            ("no\nPEM\n", None),
        ] {
            assert_eq!(summary(text).as_deref(), shown);
        }
    }
}
