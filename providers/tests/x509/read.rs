//! Checks what `CertificateInfo` reads from files that kubeadm and OpenSSL made.

use std::fs;

use quorate_providers::tls::{Authority, Certificate, KeyAlgorithm, ReadError};
use time::macros::datetime;

use crate::openssl;
use crate::samples::{NOW, ca, directory};

const PEER: &str = include_str!("fixtures/kubeadm-1.20.2/peer.crt");
const CA: &str = include_str!("fixtures/kubeadm-1.20.2/ca.crt");

#[test]
fn a_leaf_of_kubeadm_is_read_in_full() {
    let certificate = Certificate::from_pem(PEER).unwrap();
    let info = certificate.info().unwrap();
    let dir = directory(&[("c.pem", PEER)]);
    let ask = |what: &str| {
        let text = openssl::run(dir.path(), &format!("x509 -in c.pem -noout {what}")).unwrap();
        text.trim().split_once('=').unwrap().1.replace(':', "").to_lowercase()
    };
    assert_eq!(info.subject, "CN=infra0");
    assert_eq!(
        info.alt_names.join(" "),
        "DNS:*.a.example.org DNS:b.example.org DNS:infra0 DNS:localhost \
         IP:10.0.0.6 IP:127.0.0.1 IP:::1 IP:10.0.0.9 IP:fd00::6"
    );
    assert_eq!(info.extended_key_usage, ["serverAuth", "clientAuth"]);
    assert_eq!(info.serial, ask("-serial"));
    assert_eq!(info.fingerprint, ask("-fingerprint -sha256"));
    assert_eq!(info.key_algorithm, "RSA-2048");
    assert!(info.not_before > datetime!(2026-01-01 0:00 UTC));
}

#[test]
fn key_algorithms_are_reported() {
    for algorithm in KeyAlgorithm::ALL {
        let info = ca(algorithm, NOW).certificate().info().unwrap();
        assert_eq!(info.key_algorithm, algorithm.to_string());
    }
}

#[test]
fn uncommon_sans_and_key_usages_are_shown() {
    let dir = directory(&[]);
    let config = "[req]\ndistinguished_name=dn\nprompt=no\nx509_extensions=e\n[dn]\nCN=a\n[e]\n\
        subjectAltName=URI:spiffe://a/b,email:a@example.org,RID:1.2.3,dirName:d\n\
        extendedKeyUsage=codeSigning,1.3.6.1.5.2.3.4\n[d]\nO=x\nOU=y\n";
    fs::write(dir.path().join("o.cnf"), config).unwrap();
    let make = "req -x509 -newkey ed25519 -nodes -keyout k.pem -config o.cnf -out c.pem";
    openssl::run(dir.path(), make).unwrap();
    let text = fs::read_to_string(dir.path().join("c.pem")).unwrap();
    let info = Certificate::from_pem(&text).unwrap().info().unwrap();
    assert_eq!(info.alt_names[..2], ["URI:spiffe://a/b", "email:a@example.org"]);
    assert!(info.alt_names[2].contains("1.2.3") && info.alt_names[3].contains("O=x, OU=y"));
    assert_eq!(info.extended_key_usage, ["codeSigning", "1.3.6.1.5.2.3.4"]);
}

#[test]
fn bundles_are_split() {
    let bundle = Certificate::bundle(&format!("old CA\n{CA}\nnew CA\n{PEER}")).unwrap();
    assert_eq!(bundle.len(), 2);
    assert_eq!([bundle[0].to_pem(), bundle[1].to_pem()], [CA, PEER]);
    assert_eq!(Certificate::bundle("nothing"), Err(ReadError::Missing));
    let damaged = CA.replace("MII", "AAA");
    let read = Certificate::bundle(&format!("{CA}{damaged}"));
    assert_eq!(read, Err(ReadError::Damaged { position: 2 }));
}

#[test]
fn an_adopted_key_finds_its_certificate_in_a_bundle() {
    let old = ca(KeyAlgorithm::Rsa2048, NOW);
    let new = ca(KeyAlgorithm::EcdsaP256, NOW);
    let bundle = [old.certificate().to_pem(), new.certificate().to_pem()].concat();
    for one in [&old, &new] {
        let adopted = Authority::adopt(&bundle, &one.key().to_pem(), NOW).unwrap();
        assert_eq!(adopted.certificate(), one.certificate());
    }
}
