//! No certificate is revoked while a member or an API server presents it.

use quorate_engine::scope::{Extent, PlanOptions};

use crate::fixture::Fixture;
use crate::members::{ALL, NAMES, hcl, running, running_services, with_systemd};
use crate::{Bench, external_etcd};

const IN_USE: &str = "Cannot revoke a certificate in use";
const MEMBER_CERTIFICATE: &str = r#"module.etcd.pki_certificate.member["infra0"]"#;

/// Returns the serial number of the only certificate that an object has had.
fn serial(bench: &Bench, object: &str) -> String {
    let issued = bench.lock().state().certificates.clone();
    issued.into_iter().find(|certificate| certificate.name == object).unwrap().serial
}

fn revoking(hcl: &str, serial: &str) -> String {
    hcl.replace("key_algorithm", &format!("revoked_serials = [{serial:?}]\nkey_algorithm"))
}

fn target(addr: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Only(vec![addr.parse().unwrap()]), ..PlanOptions::default() }
}

fn replace(addr: &str) -> PlanOptions {
    PlanOptions { replace: [addr.parse().unwrap()].into(), ..PlanOptions::default() }
}

async fn apply_with(bench: &Bench, hcl: &str, options: PlanOptions) {
    let (_, outcome) = bench.attempt(hcl, options, true).await.unwrap();
    assert!(outcome.as_ref().unwrap().is_complete(), "{outcome:?}");
}

async fn assert_revoked_only_after_replacement(bench: Bench, hcl: &str, name: &str) {
    let object = format!(r#"module.etcd.pki_certificate.{name}["infra0"]"#);
    let revoked = revoking(hcl, &serial(&bench, &object));
    for options in [PlanOptions::default(), replace(&object), target("module.etcd.pki_crl.this")] {
        let why = bench.attempt(&revoked, options, false).await.err().unwrap();
        assert!(why.contains(IN_USE), "{name}: {why}");
    }
    apply_with(&bench, hcl, replace(&object)).await;
    bench.apply(&revoked).await;
}

#[tokio::test(start_paused = true)]
async fn certificate_of_a_member_is_revoked_only_after_its_replacement() {
    let pods = hcl(&ALL[..1], "");
    let (bench, ..) = running(1).await;
    assert_revoked_only_after_replacement(bench, &pods, "healthcheck_client").await;

    let (bench, ..) = running_services(1).await;
    assert_revoked_only_after_replacement(bench, &with_systemd(&pods), "member").await;

    let peer_ca = with_systemd(&hcl(&ALL[..2], r#"peer_ca_file = "/etc/etcd/peer-ca.crt""#));
    let (bench, ..) = Fixture::new(&NAMES, &peer_ca).await.copy();
    assert_revoked_only_after_replacement(bench, &peer_ca, "member_peer").await;
}

#[tokio::test(start_paused = true)]
async fn certificate_of_an_api_server_is_revoked_only_after_its_replacement() {
    let (bench, ..) = external_etcd::stacked().await;
    let external = external_etcd::hcl(&ALL[2..3], 2);
    bench.apply(&external).await;
    assert_revoked_only_after_replacement(bench, &external, "apiserver_etcd_client").await;
}

#[tokio::test(start_paused = true)]
async fn list_of_a_future_member_does_not_hide_that_a_certificate_is_in_use() {
    let (bench, ..) = running_services(1).await;
    let larger = revoking(&with_systemd(&hcl(&ALL[..2], "")), &serial(&bench, MEMBER_CERTIFICATE));
    apply_with(&bench, &larger, target(r#"module.etcd.pki_crl.this["infra1"]"#)).await;
    let why = bench.attempt(&larger, PlanOptions::default(), false).await.err().unwrap();
    assert!(why.contains(IN_USE), "{why}");
}

#[tokio::test(start_paused = true)]
async fn host_cannot_prevent_a_revocation_with_a_copy_of_the_certificate() {
    const PATH: &str = "/etc/etcd/member.crt";
    let (bench, hosts, _) = running_services(3).await;
    let services = with_systemd(&hcl(&ALL[..3], ""));
    let revoked = revoking(&services, &serial(&bench, MEMBER_CERTIFICATE));
    let copy = hosts[0].world().files[PATH].clone();
    apply_with(&bench, &services, replace(MEMBER_CERTIFICATE)).await;
    hosts[1].world().put(PATH, copy);
    bench.plan(&revoked).await;
}
