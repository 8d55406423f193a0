//! Altering any byte of a certificate fails verification and never panics the parser.

use quorate_providers::tls::{Certificate, KeyAlgorithm, Profile};

use crate::samples::{NOW, ca, leaf, member, request};

#[test]
fn a_certificate_with_any_byte_altered_is_refused() {
    for algorithm in [KeyAlgorithm::Rsa2048, KeyAlgorithm::EcdsaP256, KeyAlgorithm::Ed25519] {
        let ca = ca(algorithm, NOW);
        let asked = request(Profile::Server(member("infra0", "10.0.0.6")), NOW);
        let (certificate, _) = leaf(&ca, &asked, algorithm);
        for index in 0..certificate.der().len() {
            for flip in [0x01, 0x20, 0x80, 0xff] {
                let mut der = certificate.der().to_vec();
                der[index] ^= flip;
                assert!(!passes(der, ca.certificate()), "{algorithm}: byte {index} ^ {flip:#x}");
            }
        }
        assert!(passes(certificate.der().to_vec(), ca.certificate()));
    }
}

#[test]
fn a_ca_with_any_byte_altered_does_not_make_the_reader_panic() {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    let asked = request(Profile::HealthcheckClient, NOW);
    let (certificate, _) = leaf(&ca, &asked, KeyAlgorithm::EcdsaP256);
    for index in 0..ca.certificate().der().len() {
        for byte in [0x00, 0x01, 0x30, 0x7f, 0x80, 0x84, 0xff] {
            let mut der = ca.certificate().der().to_vec();
            der[index] = byte;
            if let Some(altered) = read(der) {
                let _ = altered.info();
                let _ = certificate.verify_chain(&[], &altered);
            }
        }
    }
}

fn read(der: Vec<u8>) -> Option<Certificate> {
    Certificate::from_pem(&pem::encode(&pem::Pem::new("CERTIFICATE", der))).ok()
}

/// Returns true if the certificate parses and verifies.
fn passes(der: Vec<u8>, ca: &Certificate) -> bool {
    let Some(altered) = read(der) else { return false };
    let _ = altered.info();
    altered.verify_chain(&[], ca).is_ok()
}
