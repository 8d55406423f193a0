//! Certificate revocation lists for etcd's `--client-crl-file` and `--peer-crl-file`.
//!
//! etcd reads the file at every handshake, and compares only serial numbers. It checks neither the
//! issuer, the signature nor the dates (`checkCRL` in client/pkg/transport/listener_tls.go).

use std::collections::BTreeSet;
use std::fmt;

use rcgen::{
    CertificateParams, CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair,
    RevokedCertParams,
};

/// The PKCS#8 encoding of an Ed25519 key, up to its 32-byte seed (RFC 8410, section 10.3).
const KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A positive serial number, in big-endian bytes without leading zeros.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Serial(Vec<u8>);

impl Serial {
    /// Parses hexadecimal digits in either case, with or without colons.
    pub fn parse(text: &str) -> Option<Serial> {
        let digits = text.chars().filter(|c| *c != ':').skip_while(|c| *c == '0');
        let digits: Vec<u8> = digits.map(|c| Some(c.to_digit(16)? as u8)).collect::<Option<_>>()?;
        if digits.is_empty() {
            return None;
        }
        let byte = |pair: &[u8]| pair.iter().fold(0, |high, low| high << 4 | low);
        Some(Serial(digits.rchunks(2).rev().map(byte).collect()))
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Returns the serial numbers in the result of [`encode`], or `None` if `der` is no such list.
pub fn decode(der: &[u8]) -> Option<BTreeSet<Serial>> {
    let (_, list) = x509_parser::parse_x509_crl(der).ok()?;
    let revoked = list.iter_revoked_certificates();
    revoked.map(|entry| Serial::parse(&entry.raw_serial_as_string())).collect()
}

/// Returns a list in DER, the only encoding that etcd 3.6 reads. A fixed, public key signs it, so
/// it depends only on `serials`, covers all CAs, and needs no CA key.
///
/// The CA's key may be missing, and kubeadm's CA certificate lacks `cRLSign`.
pub fn encode(serials: BTreeSet<Serial>) -> Result<Vec<u8>, rcgen::Error> {
    let issuer = CertificateParams::default();
    let entry = |Serial(bytes)| RevokedCertParams {
        serial_number: bytes.into(),
        revocation_time: issuer.not_before,
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: issuer.not_before,
        next_update: issuer.not_after,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.into_iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let key = KeyPair::try_from([KEY_PREFIX, &[0; 32]].concat())?;
    Ok(list.signed_by(&Issuer::new(issuer, key))?.der().to_vec())
}
