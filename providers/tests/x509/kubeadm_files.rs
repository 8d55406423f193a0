//! A CA outlives many upgrades, so our certificates must fit in with those of an old kubeadm.

use quorate_providers::tls::{
    AltName, Authority, CA_LIFETIME, CaRequest, Certificate, CertificateInfo, LEAF_LIFETIME,
    LeafRequest, MemberNames, PrivateKey, Profile,
};

const CA: &str = include_str!("fixtures/kubeadm-1.20.2/ca.crt");
const CA_KEY: &str = include_str!("fixtures/kubeadm-1.20.2/ca.key");
const SERVER: &str = include_str!("fixtures/kubeadm-1.20.2/server.crt");
const SERVER_KEY: &str = include_str!("fixtures/kubeadm-1.20.2/server.key");
const PEER: &str = include_str!("fixtures/kubeadm-1.20.2/peer.crt");
const HEALTHCHECK: &str = include_str!("fixtures/kubeadm-1.20.2/healthcheck-client.crt");
const APISERVER: &str = include_str!("fixtures/kubeadm-1.20.2/apiserver-etcd-client.crt");

fn member(extra: &[&str]) -> MemberNames {
    let extra = extra.iter().map(|name| name.parse::<AltName>().unwrap()).collect();
    MemberNames::new("infra0", "10.0.0.6".parse().unwrap(), extra).unwrap()
}

/// Returns the names, without the group that kubeadm no longer gives to clients, and the expiry.
fn content(certificate: &Certificate) -> (String, Vec<String>, time::OffsetDateTime) {
    let CertificateInfo { subject, alt_names, not_after, .. } = certificate.info().unwrap();
    (subject.replace("O=system:masters", "").trim_matches([',', ' ']).into(), alt_names, not_after)
}

fn check_leaf(file: &str, profile: Profile) {
    let golden = Certificate::from_pem(file).unwrap();
    let info = golden.info().unwrap();
    let now = info.not_after - LEAF_LIFETIME;
    let request = LeafRequest {
        profile,
        serial: u64::from_str_radix(&info.serial, 16).unwrap(),
        now,
        lifetime: LEAF_LIFETIME,
    };
    let ca = Authority::adopt(CA, CA_KEY, now).unwrap();
    let ours = ca.issue(&request, &PrivateKey::from_pem(SERVER_KEY).unwrap()).unwrap();
    assert_eq!(content(&ours), content(&golden));
    golden.verify_chain(&[], ca.certificate()).unwrap();
}

#[test]
fn leaf_certificates_match_kubeadm() {
    let peer = member(&["b.example.org", "10.0.0.9", "*.a.example.org", "fd00::6"]);
    check_leaf(SERVER, Profile::Server(member(&["10.0.0.6"])));
    check_leaf(PEER, Profile::Peer(peer));
    check_leaf(HEALTHCHECK, Profile::HealthcheckClient);
    check_leaf(APISERVER, Profile::ApiserverEtcdClient);
}

#[test]
fn renewed_ca_can_replace_the_kubeadm_ca() {
    let golden = Certificate::from_pem(CA).unwrap();
    let request = CaRequest {
        common_name: "etcd-ca".to_owned(),
        serial: 7,
        now: golden.info().unwrap().not_before,
        lifetime: CA_LIFETIME,
    };
    let ca = Authority::create(&request, PrivateKey::from_pem(CA_KEY).unwrap()).unwrap();
    assert_eq!(content(ca.certificate()).0, content(&golden).0);
    Certificate::from_pem(SERVER).unwrap().verify_chain(&[], ca.certificate()).unwrap();
}

#[test]
fn kubeadms_keys_are_read_and_written_back() {
    for key in [CA_KEY, SERVER_KEY] {
        assert_eq!(*PrivateKey::from_pem(key).unwrap().to_pem(), key);
    }
}
