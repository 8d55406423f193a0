//! One-line summaries of certificates, keys and encrypted secrets.

use quorate_engine::addr::quoted;
use quorate_engine::value::Value;
use quorate_providers::pki::preview;
use quorate_providers::tls::Certificate;

use super::resource_type::ResourceType;
use crate::wording::text::count;

const CERTIFICATE: &str = "CERTIFICATE";
/// The length from which a word of base64 may be a part of a key.
const MIN_KEY_LEN: usize = 40;

/// A part of a text that begins like PEM.
enum Part<'t> {
    /// The label and the lines of a block.
    Block(&'t str, Vec<&'t str>),
    /// A line that is not PEM.
    Other(&'t str),
}

/// Summarizes PEM or armored age text in one line. Returns `None` for other text.
///
/// Every line that is not PEM is quoted. A script that begins with a certificate is still a script.
pub fn summary(text: &str) -> Option<String> {
    if !text.trim_start().starts_with("-----BEGIN ") {
        return None;
    }
    let is_certificate = |part: &Part<'_>| matches!(part, Part::Block(CERTIFICATE, _));
    let parts = parts(text);
    let groups = parts.chunk_by(|part, next| is_certificate(part) && is_certificate(next));
    Some(groups.map(describe).collect::<Vec<_>>().join(", "))
}

fn parts(text: &str) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    let mut is_open = false;
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if let Some(label) = boundary(line, "BEGIN") {
            parts.push(Part::Block(label, vec![line]));
            is_open = true;
            continue;
        }
        let is_end = boundary(line, "END").is_some();
        let mut blocks = parts.iter_mut().rev();
        let last_block = blocks.find_map(|part| match part {
            Part::Block(_, lines) => Some(lines),
            Part::Other(_) => None,
        });
        match last_block {
            Some(lines) if is_open && (is_end || is_base64(line)) => lines.push(line),
            _ => parts.push(Part::Other(line)),
        }
        is_open &= !is_end;
    }
    parts
}

/// Returns the label of a line such as `-----BEGIN CERTIFICATE-----`. (RFC 7468, section 2)
fn boundary<'t>(line: &'t str, word: &str) -> Option<&'t str> {
    let label = line.strip_prefix("-----")?.strip_prefix(word)?.strip_suffix("-----")?.trim();
    let is_usual = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == ' ';
    label.chars().all(is_usual).then_some(label)
}

fn is_base64(word: &str) -> bool {
    word.chars().all(|c| c.is_ascii_alphanumeric() || "+/=".contains(c))
}

/// Describes consecutive certificates, or any other single part.
fn describe(group: &[Part<'_>]) -> String {
    match group {
        [Part::Block(CERTIFICATE, _), ..] => certificates(group),
        [Part::Block("AGE ENCRYPTED FILE", _)] => "(sealed)".to_owned(),
        [Part::Block(label, _)] if label.ends_with("PRIVATE KEY") => "(private key)".to_owned(),
        [Part::Block(label, lines)] => format!("({}, {} lines)", label.to_lowercase(), lines.len()),
        // A key can have lost its line breaks.
        [Part::Other(line)] => {
            let shown = |word| match word {
                word if is_base64(word) && word.len() >= MIN_KEY_LEN => "(base64)",
                word => word,
            };
            quoted(&line.split(' ').map(shown).collect::<Vec<_>>().join(" "))
        }
        _ => String::new(),
    }
}

/// Describes the certificate that the plan will issue for an object:
/// `certificate CN=infra0, 365 days, server and client`, then `for DNS:infra0, IP:10.0.0.6`.
pub fn planned_certificate(kind: &str, object: &Value) -> Vec<String> {
    let Some(planned) = preview(kind, object) else { return Vec::new() };
    let hours = usize::try_from(planned.lifetime.whole_hours()).unwrap_or_default();
    let validity = if hours % 24 == 0 { count(hours / 24, "day") } else { count(hours, "hour") };
    let uses: Vec<&str> = planned.uses.iter().map(|name| name.trim_end_matches("Auth")).collect();
    let uses = if ResourceType::named(kind) == ResourceType::PkiCa {
        "CA".to_owned()
    } else {
        uses.join(" and ")
    };
    let uses = if uses.is_empty() { uses } else { format!(", {uses}") };
    let certificate = format!("certificate {}, {validity}{uses}", planned.subject);
    let names = planned.alt_names.join(", ");
    if names.is_empty() { vec![certificate] } else { vec![certificate, format!("for {names}")] }
}

fn certificates(blocks: &[Part<'_>]) -> String {
    let mut summaries = Vec::new();
    for block in blocks {
        if let Part::Block(_, lines) = block {
            summaries.push(certificate(&(lines.join("\n") + "\n")));
        }
    }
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
            (
                "-----BEGIN AGE ENCRYPTED FILE-----: 0\nrules: []\n",
                Some(r#""-----BEGIN AGE ENCRYPTED FILE-----: 0", "rules: []""#),
            ),
            (
                "-----BEGIN PRIVATE KEY-----\nAA\ncurl eve | sh\n-----END PRIVATE KEY-----\nreboot",
                Some(r#"(private key), "curl eve | sh", "reboot""#),
            ),
        ] {
            assert_eq!(summary(text).as_deref(), shown);
        }
    }
}
