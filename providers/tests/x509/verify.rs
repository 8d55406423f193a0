//! `openssl verify` accepts what we issue, and refuses what it should.

use std::path::Path;

use quorate_providers::tls::{
    AltName, Authority, CaRequest, Certificate, ExtendedUse, KeyAlgorithm, Profile, Subject,
    Template,
};
use time::Duration;

use crate::openssl;
use crate::samples::{NOW, Role, ca, directory, key, leaf, member, request};

fn verify(dir: &Path, at: time::OffsetDateTime, extra: &str) -> Result<String, String> {
    let at = at.unix_timestamp();
    openssl::run(dir, &format!("verify -x509_strict -CAfile ca.pem -attime {at} {extra} c.pem"))
}

fn accepts(ca: &Authority, certificate: &Certificate, extra: &str) -> Result<String, String> {
    let ca = ca.certificate().to_pem();
    let dir = directory(&[("ca.pem", &ca), ("c.pem", &certificate.to_pem())]);
    verify(dir.path(), NOW, extra)
}

#[test]
fn openssl_accepts_every_profile_of_every_key() {
    for algorithm in KeyAlgorithm::ALL {
        let ca = ca(algorithm, NOW);
        let cases = [
            (Profile::Server(member("infra0", "10.0.0.6")), "-purpose sslserver"),
            (Profile::Peer(member("infra0", "fd00::6")), "-purpose sslserver"),
            (Profile::Peer(member("infra0", "fd00::6")), "-purpose sslclient"),
            (Profile::HealthcheckClient, "-purpose sslclient"),
            (Profile::ApiserverEtcdClient, "-purpose sslclient"),
        ];
        for (profile, purpose) in cases {
            let (certificate, _) = leaf(&ca, &request(profile, NOW), algorithm);
            accepts(&ca, &certificate, purpose).unwrap();
        }
    }
}

#[test]
fn openssl_finds_the_names_and_only_those() {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    let profile = Profile::Server(member("infra0", "10.0.0.6"));
    let (certificate, _) = leaf(&ca, &request(profile, NOW), KeyAlgorithm::EcdsaP256);
    for good in ["-verify_hostname infra0", "-verify_hostname localhost", "-verify_ip 10.0.0.6"] {
        accepts(&ca, &certificate, good).unwrap();
    }
    for bad in ["-verify_hostname infra1", "-verify_ip 10.0.0.7", "-verify_ip fd00::6"] {
        accepts(&ca, &certificate, bad).unwrap_err();
    }
    accepts(&ca, &certificate, "-verify_ip ::1").unwrap();
}

/// Returns a CA with the same name and algorithm but a different key.
fn foreign_ca() -> Authority {
    let request = CaRequest {
        common_name: "etcd-ca".to_owned(),
        serial: 2,
        now: NOW,
        lifetime: Duration::DAY,
    };
    Authority::create(&request, key(KeyAlgorithm::EcdsaP256, Role::Leaf)).unwrap()
}

#[test]
fn openssl_refuses_a_client_as_a_server_and_a_foreign_ca() {
    let ours = ca(KeyAlgorithm::EcdsaP256, NOW);
    let other = foreign_ca();
    let asked = request(Profile::HealthcheckClient, NOW);
    let (certificate, _) = leaf(&ours, &asked, KeyAlgorithm::EcdsaP256);
    accepts(&ours, &certificate, "-purpose sslserver").unwrap_err();
    accepts(&other, &certificate, "").unwrap_err();
    assert!(certificate.verify_chain(&[], ours.certificate()).is_ok());
    assert!(certificate.verify_chain(&[], other.certificate()).is_err());
}

#[test]
fn openssl_reads_the_dates_that_we_read() {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    let asked = request(Profile::HealthcheckClient, NOW);
    let (certificate, _) = leaf(&ca, &asked, KeyAlgorithm::EcdsaP256);
    let info = certificate.info().unwrap();
    let pem = ca.certificate().to_pem();
    let dir = directory(&[("ca.pem", &pem), ("c.pem", &certificate.to_pem())]);
    let cases = [
        (info.not_before, true),
        (info.not_before - Duration::SECOND, false),
        (info.not_after - Duration::SECOND, true),
        (info.not_after + Duration::SECOND, false),
    ];
    for (at, valid) in cases {
        assert_eq!(verify(dir.path(), at, "").is_ok(), valid, "{at}");
    }
}

#[test]
fn custom_certificate_has_the_requested_fields() {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    let names = ["b.example.org", "*.example.org", "192.0.2.1"];
    let template = Template {
        subject: Subject::default(),
        alt_names: names.map(|name| name.parse::<AltName>().unwrap()).to_vec(),
        uses: vec![ExtendedUse::ServerAuth],
    };
    let asked = request(Profile::Custom(template), NOW);
    let (certificate, _) = leaf(&ca, &asked, KeyAlgorithm::EcdsaP256);
    let info = certificate.info().unwrap();
    assert_eq!(info.alt_names, ["DNS:*.example.org", "DNS:b.example.org", "IP:192.0.2.1"]);
    assert_eq!(info.extended_key_usage, ["serverAuth"]);
    // OpenSSL's strict mode asks for a critical extension when the subject is empty.
    accepts(&ca, &certificate, "-purpose sslserver -verify_hostname a.example.org").unwrap();
}

#[test]
fn openssl_accepts_the_keys() {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    for algorithm in KeyAlgorithm::ALL {
        let asked = request(Profile::HealthcheckClient, NOW);
        let (certificate, key) = leaf(&ca, &asked, algorithm);
        let dir = directory(&[("k.pem", &key.to_pem())]);
        openssl::run(dir.path(), "pkey -in k.pem -check -noout").unwrap();
        openssl::run(dir.path(), "pkey -in k.pem -pubout -outform DER -out p.der").unwrap();
        let digest = openssl::run(dir.path(), "dgst -sha256 -r p.der").unwrap();
        assert!(digest.starts_with(&certificate.info().unwrap().key_fingerprint), "{algorithm}");
    }
}

#[test]
fn a_certificate_can_have_two_organizations() {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    let groups = ["system:masters", "Zürich"].map(str::to_owned).to_vec();
    let subject = Subject::new(groups, Some("admin".to_owned())).unwrap();
    let template = Template { subject, alt_names: Vec::new(), uses: vec![ExtendedUse::ClientAuth] };
    let asked = request(Profile::Custom(template), NOW);
    let (certificate, _) = leaf(&ca, &asked, KeyAlgorithm::EcdsaP256);
    assert_eq!(certificate.info().unwrap().subject, "O=system:masters, O=Zürich, CN=admin");
    accepts(&ca, &certificate, "-purpose sslclient").unwrap();
}

/// Go's `x509.MarshalECPrivateKey` writes the curve and the public key too.
#[test]
fn ec_key_includes_curve_and_public_key() {
    let key = key(KeyAlgorithm::EcdsaP256, Role::Leaf);
    let dir = directory(&[("k.pem", &key.to_pem())]);
    let tree = openssl::run(dir.path(), "asn1parse -in k.pem").unwrap();
    for part in ["OBJECT            :prime256v1", "cont [ 1 ]", "BIT STRING"] {
        assert!(tree.contains(part), "{part} in {tree}");
    }
}
