//! The checks of what a sign command returns, and the limits on the command itself.

use std::time::Duration as StdDuration;

use quorate_providers::pki::SignCommand;
use quorate_providers::tls::{
    Certificate, KeyAlgorithm, PrivateKey, Profile, ResponseError, SigningRequest,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use time::Duration;

use crate::samples::{self, NOW, Role};

/// A change that a signer makes to a certificate.
type Edit = fn(&mut CertificateParams);

struct Signer {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Signer {
    fn new(name: &str, parent: Option<&Signer>, edit: Edit) -> Signer {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        edit(&mut params);
        let signed = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer),
            None => params.self_signed(&key),
        };
        Signer { certificate: signed.unwrap().into(), issuer: Issuer::new(params, key) }
    }

    fn root() -> Signer {
        Signer::new("root", None, |_| ())
    }

    /// Returns a request for a member's certificate from this CA.
    fn request(&self) -> SigningRequest {
        SigningRequest {
            template: Profile::Server(samples::member("infra0", "10.0.0.6")).template(),
            lifetime: Duration::days(365),
            roots: vec![self.certificate.clone()],
            chain: Vec::new(),
        }
    }

    /// Signs the CSR of a request as it is, except for `edit`.
    fn sign(&self, request: &SigningRequest, key: &PrivateKey, edit: Edit) -> String {
        let csr = request.to_pem(key).unwrap();
        let mut csr = CertificateSigningRequestParams::from_pem(&csr).unwrap();
        csr.params.not_before = NOW;
        csr.params.not_after = NOW + request.lifetime;
        edit(&mut csr.params);
        csr.signed_by(&self.issuer).unwrap().pem()
    }
}

fn key() -> PrivateKey {
    PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap()
}

#[track_caller]
fn assert_rejected(result: Result<Certificate, ResponseError>, expected: &str) {
    let message = result.expect_err(expected).to_string();
    assert!(message.contains(expected), "{expected}: {message}");
}

#[test]
fn request_is_signed_and_accepted_with_every_key_algorithm() {
    let signer = Signer::root();
    let request = signer.request();
    for algorithm in KeyAlgorithm::ALL {
        let key = samples::key(algorithm, Role::Leaf);
        let response = signer.sign(&request, &key, |_| ());
        assert_eq!(request.accept(response.as_bytes(), &key, NOW).unwrap().to_pem(), response);
    }
}

#[test]
fn harmless_changes_are_accepted() {
    let cases: [Edit; 7] = [
        |params| params.not_after = NOW + Duration::hours(1),
        |params| params.not_after += Duration::minutes(4),
        |params| params.not_before = NOW + Duration::seconds(5),
        |params| params.subject_alt_names.reverse(),
        |params| params.distinguished_name.push(DnType::OrganizationalUnitName, "platform"),
        |params| params.key_usages.clear(),
        |params| params.serial_number = Some(vec![0xff; 20].into()),
    ];
    let signer = Signer::root();
    let request = signer.request();
    let key = key();
    for (index, edit) in cases.into_iter().enumerate() {
        let result = request.accept(signer.sign(&request, &key, edit).as_bytes(), &key, NOW);
        assert!(result.is_ok(), "{index}: {result:?}");
    }
}

fn add_second_common_name(params: &mut CertificateParams) {
    params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "root-user");
}

fn add_unknown_critical_extension(params: &mut CertificateParams) {
    let mut extension = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
    extension.set_criticality(true);
    params.custom_extensions.push(extension);
}

#[test]
fn certificate_that_differs_from_the_request_is_rejected() {
    let cases: [(Edit, &str); 20] = [
        (|params| params.distinguished_name.push(DnType::CommonName, "infra1"), "[CN=infra1]"),
        (add_second_common_name, "[CN=infra0, CN=root-user] instead of [CN=infra0]"),
        (|params| params.distinguished_name.push(DnType::OrganizationName, "admins"), "O=admins"),
        (|params| params.distinguished_name.push(DnType::CommonName, "\x1b[2J"), r"\u{1b}[2J"),
        (|params| params.subject_alt_names.truncate(1), "names [DNS:infra0] instead of"),
        (
            |params| params.subject_alt_names.push(SanType::IpAddress([10, 0, 0, 7].into())),
            "IP:10.0.0.7",
        ),
        (|params| params.extended_key_usages.truncate(1), "usages [serverAuth] instead of"),
        (|params| params.extended_key_usages.clear(), "usages [] instead of"),
        (|params| params.extended_key_usages.push(ExtendedKeyUsagePurpose::Any), "[any, "),
        (|params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), "is a CA"),
        (|params| params.key_usages.push(KeyUsagePurpose::KeyCertSign), "is a CA"),
        (|params| params.key_usages = vec![KeyUsagePurpose::KeyAgreement], "digitalSignature"),
        (add_unknown_critical_extension, "does not verify"),
        (|params| params.serial_number = Some(0.into()), "serial number"),
        (|params| params.serial_number = Some(vec![1; 22].into()), "serial number"),
        (|params| params.not_before = NOW + Duration::minutes(1), "is not valid before"),
        (|params| params.not_after = NOW + Duration::minutes(29), "expires too soon"),
        (
            |params| {
                params.not_before = NOW - Duration::days(2);
                params.not_after = NOW - Duration::days(1);
            },
            "expires too soon",
        ),
        (|params| params.not_after += Duration::minutes(6), "later than requested"),
        (|params| params.not_after = rcgen::date_time_ymd(9999, 1, 1), "later than requested"),
    ];
    let signer = Signer::root();
    let request = signer.request();
    let key = key();
    for (edit, expected) in cases {
        let response = signer.sign(&request, &key, edit);
        assert_rejected(request.accept(response.as_bytes(), &key, NOW), expected);
    }
}

#[test]
fn response_must_start_with_a_certificate_for_the_key() {
    let signer = Signer::root();
    let request = signer.request();
    let good_key = key();
    let good = signer.sign(&request, &good_key, |_| ());
    let cases = [
        (Vec::new(), "cannot be read"),
        (vec![0xff; 60_000], "cannot be read"),
        (good.as_bytes()[..good.len() / 2].to_vec(), "cannot be read"),
        (b"-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----\n".to_vec(), "cannot be"),
        (request.to_pem(&good_key).unwrap().into_bytes(), "cannot be read"),
        (signer.sign(&request, &key(), |_| ()).into_bytes(), "is not for the key"),
        ((signer.certificate.to_pem() + &good).into_bytes(), "is not for the key"),
    ];
    for (response, expected) in cases {
        assert_rejected(request.accept(&response, &good_key, NOW), expected);
    }
    let noisy =
        format!("Success!\n{}{good}{}", *key().to_pem(), Signer::root().certificate.to_pem());
    assert_eq!(request.accept(noisy.as_bytes(), &good_key, NOW).unwrap().to_pem(), good);
}

#[test]
fn certificate_must_verify_with_the_configured_chain() {
    let root = Signer::root();
    let issuing = Signer::new("issuing", Some(&root), |_| ());
    let expired = Signer::new("expired", Some(&root), |params| {
        params.not_after = NOW - Duration::hours(1);
    });
    let server_only = Signer::new("server", Some(&root), |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let key = key();
    let accept = |signer: &Signer, chain: &[&Signer]| {
        let chain = chain.iter().map(|ca| ca.certificate.clone()).collect();
        let request = SigningRequest { chain, ..root.request() };
        let backdate: Edit = |params| params.not_before -= Duration::days(1);
        let response = signer.sign(&request, &key, backdate) + &signer.certificate.to_pem();
        request.accept(response.as_bytes(), &key, NOW)
    };
    accept(&issuing, &[&issuing]).unwrap();
    accept(&issuing, &[&issuing, &root]).unwrap();
    assert_rejected(accept(&issuing, &[]), "does not verify");
    assert_rejected(accept(&issuing, &[&server_only]), "does not verify");
    // This CA has only the name of the root.
    assert_rejected(accept(&Signer::root(), &[]), "does not verify");
    assert_rejected(accept(&expired, &[&expired]), "unusable issuer");
    assert_rejected(accept(&server_only, &[&server_only]), "unusable issuer");
}

#[test]
fn command_gets_the_request_and_the_lifetime_and_may_log_a_lot() {
    let script = "head -c 1000000 /dev/zero >&2 && cat && echo $QUORATE_VALIDITY_SECONDS";
    let command = SignCommand { script, time_limit: StdDuration::from_secs(600) };
    assert_eq!(command.run("request\n", 3600).unwrap(), b"request\n3600\n");
}

#[test]
fn failed_command_is_described_without_its_standard_output() {
    let cases: [(&str, &str, &[&str]); 4] = [
        (r"echo key; printf 'a\n\n\033[2Jb\n' >&2; exit 2", "exit status: 2", &["a", " [2Jb"]),
        ("kill -s KILL $$", "signal: 9", &[]),
        ("yes", "more than 64 KiB", &[]),
        ("echo \0", "could not be run", &[]),
    ];
    for (script, cause, messages) in cases {
        let command = SignCommand { script, time_limit: StdDuration::from_secs(600) };
        let failure = command.run("request\n", 3600).unwrap_err();
        assert!(failure.cause.to_string().contains(cause), "{script}: {failure:?}");
        assert_eq!(failure.messages, messages, "{script}");
    }
}

#[test]
fn command_that_hangs_is_killed_with_its_children() {
    for script in ["sleep 600", "exec >&-; sleep 600", "sleep 600 & exit 0"] {
        // The message arrives only once no process has standard error open.
        let script = &format!("echo waiting >&2; {script}");
        let command = SignCommand { script, time_limit: StdDuration::from_secs(2) };
        let failure = command.run("request\n", 3600).unwrap_err();
        assert_eq!(failure.cause.to_string(), "did not finish within 2 seconds", "{script}");
        assert_eq!(failure.messages, ["waiting"], "{script}");
    }
}
