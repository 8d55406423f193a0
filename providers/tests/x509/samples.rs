//! Test fixtures: keys, requests and temporary directories.

use std::fs;
use std::sync::LazyLock;

use quorate_providers::tls::{
    Authority, CA_LIFETIME, CaRequest, Certificate, KeyAlgorithm, LEAF_LIFETIME, LeafRequest,
    MemberNames, PrivateKey, Profile,
};
use tempfile::TempDir;
use time::OffsetDateTime;
use time::macros::datetime;

/// A fixed current time.
pub const NOW: OffsetDateTime = datetime!(2027-03-04 05:06:07 UTC);

/// Creates a temporary directory with these files.
pub fn directory(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    dir
}

/// A CA key and a leaf key per algorithm, generated once because RSA is slow.
static KEYS: LazyLock<Vec<(KeyAlgorithm, [String; 2])>> = LazyLock::new(|| {
    let make = |algorithm| PrivateKey::generate(algorithm).unwrap().to_pem().to_string();
    KeyAlgorithm::ALL.map(|algorithm| (algorithm, [make(algorithm), make(algorithm)])).to_vec()
});

/// The use of a key.
#[derive(Clone, Copy)]
pub enum Role {
    Ca,
    Leaf,
}

/// Returns the cached key for an algorithm and role.
pub fn key(algorithm: KeyAlgorithm, role: Role) -> PrivateKey {
    let (_, keys) = KEYS.iter().find(|(kind, _)| *kind == algorithm).unwrap();
    PrivateKey::from_pem(&keys[role as usize]).unwrap()
}

pub fn ca(algorithm: KeyAlgorithm, now: OffsetDateTime) -> Authority {
    let request = CaRequest {
        common_name: "etcd-ca".to_owned(),
        serial: 0x11C9_A4F5_264E_0F3B,
        now,
        lifetime: CA_LIFETIME,
    };
    Authority::create(&request, key(algorithm, Role::Ca)).unwrap()
}

pub fn member(name: &str, address: &str) -> MemberNames {
    MemberNames::new(name, address.parse().unwrap(), Vec::new()).unwrap()
}

pub fn request(profile: Profile, now: OffsetDateTime) -> LeafRequest {
    LeafRequest { profile, serial: 0x0102_0304, now, lifetime: LEAF_LIFETIME }
}

/// Issues a certificate for the cached leaf key of an algorithm.
pub fn leaf(
    ca: &Authority,
    request: &LeafRequest,
    algorithm: KeyAlgorithm,
) -> (Certificate, PrivateKey) {
    let key = key(algorithm, Role::Leaf);
    let certificate = ca.issue(request, &key).unwrap();
    (certificate, key)
}
