//! Invalid certificate requests, and edge cases of the validity period.

use quorate_providers::tls::{
    Authority, AuthorityError, CA_LIFETIME, CaRequest, IssueError, KeyAlgorithm, LeafRequest,
    Profile, Subject, Template,
};
use time::macros::datetime;
use time::{Duration, OffsetDateTime};

use crate::openssl;
use crate::samples::{NOW, Role, ca, directory, key, leaf, member, request};

fn free(subject: Subject) -> Profile {
    Profile::Custom(Template { subject, alt_names: Vec::new(), uses: Vec::new() })
}

fn refusal(request: &LeafRequest) -> IssueError {
    let ca = ca(KeyAlgorithm::EcdsaP256, NOW);
    let key = key(KeyAlgorithm::EcdsaP256, Role::Leaf);
    ca.issue(request, &key).unwrap_err()
}

fn asked(profile: Profile) -> LeafRequest {
    request(profile, NOW)
}

#[test]
fn leaf_needs_a_subject_distinct_from_the_ca() {
    assert!(matches!(refusal(&asked(free(Subject::default()))), IssueError::Nameless));
    let cas = Subject::common_name("etcd-ca").unwrap();
    assert!(matches!(refusal(&asked(free(cas))), IssueError::SameSubject));
}

#[test]
fn leaf_needs_a_valid_lifetime() {
    for lifetime in [Duration::ZERO, Duration::seconds(-1), Duration::MAX] {
        let asked = LeafRequest { lifetime, ..asked(Profile::HealthcheckClient) };
        assert!(matches!(refusal(&asked), IssueError::Lifetime), "{lifetime}");
    }
}

#[test]
fn ca_issues_only_within_its_validity_period() {
    let at = |now| refusal(&LeafRequest { now, ..asked(Profile::HealthcheckClient) });
    let late = at(NOW + CA_LIFETIME + Duration::SECOND);
    assert!(matches!(late, IssueError::Authority(AuthorityError::Expired(..))));
    let early = at(NOW - Duration::minutes(6));
    assert!(matches!(early, IssueError::Authority(AuthorityError::NotYetValid(..))));
}

fn ca_at(now: OffsetDateTime, name: &str) -> Result<Authority, IssueError> {
    let request = CaRequest { common_name: name.to_owned(), serial: 3, now, lifetime: CA_LIFETIME };
    Authority::create(&request, key(KeyAlgorithm::EcdsaP256, Role::Ca))
}

#[test]
fn ca_needs_a_name_and_an_encodable_expiry() {
    assert!(matches!(ca_at(NOW, ""), Err(IssueError::Subject(_))));
    let too_late = ca_at(datetime!(9999-12-31 0:00 UTC), "ca");
    assert!(matches!(too_late, Err(IssueError::Lifetime)));
}

#[test]
fn validity_past_2050_with_fractional_seconds_is_encoded_correctly() {
    let now = datetime!(2045-06-07 10:11:12.999 +2);
    let ca = ca_at(now, "etcd-ca").unwrap();
    let asked = request(Profile::Server(member("infra0", "10.0.0.6")), now);
    let (certificate, _) = leaf(&ca, &asked, KeyAlgorithm::EcdsaP256);
    let pem = ca.certificate().to_pem();
    let dir = directory(&[("ca.pem", &pem), ("c.pem", &certificate.to_pem())]);
    let dates = openssl::run(dir.path(), "x509 -in ca.pem -noout -dates").unwrap();
    let expected = "notBefore=Jun  7 08:06:12 2045 GMT\nnotAfter=Jun  5 08:11:12 2055 GMT\n";
    assert_eq!(dates, expected);
    let at = now.unix_timestamp();
    let verify = format!("verify -x509_strict -CAfile ca.pem -attime {at} c.pem");
    openssl::run(dir.path(), &verify).unwrap();
}
