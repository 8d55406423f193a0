//! Simulates the pair with which a kubelet serves.

#![allow(clippy::unwrap_used, reason = "a test fixture fails by panicking")]

use quorate_providers::tls::{Authority, CaRequest, Certificate, KeyAlgorithm, PrivateKey};
use quorate_transport::fake::World;
use time::{Duration, OffsetDateTime};

use super::kubeadm;

/// The directory of the pair.
const DIR: &str = "/var/lib/kubelet/pki";

/// Gives a host a new self-signed pair, as a kubelet does that starts without one.
pub fn sign_own_certificate(world: &mut World) {
    let request = CaRequest {
        common_name: "host@1767225600".to_owned(),
        serial: 1,
        now: OffsetDateTime::from_unix_timestamp(1_767_225_600).unwrap(),
        lifetime: Duration::days(365),
    };
    let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
    let own = Authority::create(&request, key).unwrap();
    kubeadm::write(world, &format!("{DIR}/kubelet.key"), own.key().to_pem().to_string());
    kubeadm::write(world, &format!("{DIR}/kubelet.crt"), own.certificate().to_pem());
}

/// Does what a starting kubelet does about its pair.
pub(super) fn start(world: &mut World) {
    if world.text(&format!("{DIR}/kubelet.crt")).is_none() {
        sign_own_certificate(world);
    }
}

/// Runs the script that installs the pair with this `name`.
pub(super) fn install(world: &mut World, name: &str) {
    let existing = world.text(&format!("{DIR}/kubelet.crt"));
    let owner = existing.and_then(|pem| Certificate::from_pem(pem).ok()?.common_name());
    let is_replaced = owner.is_none_or(|owner| owner.contains('@'));
    for extension in ["key", "crt"] {
        let file = world.files.remove(&format!("{DIR}/{name}.{extension}")).unwrap();
        if is_replaced {
            world.put(&format!("{DIR}/kubelet.{extension}"), file);
        }
    }
}
