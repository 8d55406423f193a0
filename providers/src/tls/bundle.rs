//! Bundles of CA certificates, such as the file that etcd's `--trusted-ca-file` names.

use std::collections::BTreeSet;

use quorate_engine::digest::sha256_hex;

use super::certificate::{Certificate, CertificateInfo};

/// True if a bundle contains the CA that issued a leaf certificate, directly or through the
/// intermediate certificates that follow the leaf. Both are PEM.
///
/// Checks the issuer name and the signature, but not the dates: an expired issuer still matches.
/// Returns false if either text has no readable certificate.
pub fn trusts(bundle: &str, leaf: &str) -> bool {
    issuer(bundle, leaf).is_some()
}

/// Returns the CA in a bundle that issued a leaf certificate, as [`trusts`] decides it.
pub fn issuer(bundle: &str, leaf: &str) -> Option<Certificate> {
    let authorities = Certificate::bundle(bundle).ok()?;
    let leaf_and_chain = Certificate::bundle(leaf).ok()?;
    let (leaf, chain) = leaf_and_chain.split_first()?;
    authorities.into_iter().find(|authority| leaf.verify_chain(chain, authority).is_ok())
}

/// True if a bundle contains a certificate, regardless of PEM formatting.
pub fn holds(bundle: &str, certificate: &str) -> bool {
    let Ok(bundle) = Certificate::bundle(bundle) else { return false };
    let Ok(certificate) = Certificate::from_pem(certificate) else { return false };
    bundle.iter().any(|held| held.fingerprint() == certificate.fingerprint())
}

/// Returns the SHA-256 fingerprints of the certificates in a bundle, in their order.
pub fn fingerprints(bundle: &str) -> Vec<String> {
    Certificate::bundle(bundle).unwrap_or_default().iter().map(Certificate::fingerprint).collect()
}

/// Returns the first certificate of a bundle, which is the one that kubeadm signs with.
pub fn first(bundle: &str) -> Option<String> {
    Some(Certificate::from_pem(bundle).ok()?.to_pem())
}

/// Re-encodes the certificates of a bundle and drops everything else. etcd trusts a certificate
/// under any PEM label, so other blocks must never be copied to a host.
pub fn canonical(bundle: &str) -> String {
    Certificate::bundle(bundle).unwrap_or_default().iter().map(Certificate::to_pem).collect()
}

/// Returns the latest expiry time in a bundle, as a Unix timestamp.
pub fn latest_expiry(bundle: &str) -> Option<i64> {
    let certificates = Certificate::bundle(bundle).ok()?;
    let expiry =
        |certificate: &Certificate| Some(certificate.info().ok()?.not_after.unix_timestamp());
    certificates.iter().filter_map(expiry).max()
}

/// Returns when the first certificate of a file expires, as a Unix timestamp. A leaf also expires
/// with the intermediate certificates that follow it.
pub fn expiry(file: &str) -> Option<i64> {
    Some(first_to_expire(file)?.not_after.unix_timestamp())
}

/// Returns the certificate of a file that decides its [`expiry`].
pub fn first_to_expire(file: &str) -> Option<CertificateInfo> {
    let certificates = Certificate::bundle(file).ok()?;
    let count = if certificates.first()?.parse().ok()?.is_ca() { 1 } else { certificates.len() };
    let infos = certificates.iter().take(count).filter_map(|certificate| certificate.info().ok());
    infos.min_by_key(|info| info.not_after)
}

/// Returns a digest of the certificates that a PEM bundle holds: 64 lower-case hexadecimal digits.
///
/// Two bundles with the same digest trust the same CAs. Comments, blank lines, order and duplicates
/// do not affect it. Returns `None` if the bundle cannot be parsed.
pub fn digest(bundle: &str) -> Option<String> {
    let certificates = Certificate::bundle(bundle).ok()?;
    let fingerprints: BTreeSet<String> =
        certificates.iter().map(Certificate::fingerprint).collect();
    Some(sha256_hex(fingerprints.into_iter().collect::<String>().as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CA: &str = include_str!("../../tests/x509/fixtures/kubeadm-1.20.2/ca.crt");
    const SERVER: &str = include_str!("../../tests/x509/fixtures/kubeadm-1.20.2/server.crt");
    const PEER: &str = include_str!("../../tests/x509/fixtures/kubeadm-1.20.2/peer.crt");

    #[test]
    fn bundle_trusts_leaves_of_any_of_its_cas() {
        let bundle = format!("# the present CA\n{PEER}\n\n{CA}");
        let cases = [
            (CA, SERVER, true),
            (&bundle, SERVER, true),
            (PEER, SERVER, false),
            ("", SERVER, false),
            (CA, "", false),
            (CA, "-----BEGIN CERTIFICATE-----", false),
        ];
        for (bundle, leaf, expected) in cases {
            assert_eq!(trusts(bundle, leaf), expected, "{bundle}\n{leaf}");
        }
    }

    #[test]
    fn digest_ignores_formatting_order_and_duplicates() {
        let both = digest(&format!("{CA}{PEER}"));
        assert!(both.is_some());
        assert_eq!(digest(&format!("# old\n\n{PEER}\n# new\r\n{CA}{PEER}\n")), both);
        assert_ne!(digest(CA), both);
        assert_ne!(digest(CA), digest(PEER));
        assert_eq!(digest("nothing"), None);
    }

    #[test]
    fn bundle_expires_with_its_longest_lived_certificate() {
        let expiries = [CA, SERVER].map(latest_expiry);
        assert!(expiries[1] < expiries[0]);
        assert_eq!(latest_expiry(&format!("{CA}{SERVER}")), expiries[0]);
        assert_eq!(latest_expiry("nothing"), None);
    }
}
