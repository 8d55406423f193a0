//! Tests that Quorate and kubeadm do not undo each other's work.

use quorate_engine::scope::{Extent, PlanOptions};
use quorate_transport::fake::Fake;

use crate::cluster::facts;
use crate::members::{ALL, NAMES, assert_converges, hcl, running};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";

fn manifest(host: &Fake) -> String {
    String::from_utf8(host.world().files[MANIFEST].content.clone()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn joining_member_gets_the_version_of_the_cluster() {
    let (bench, hosts, simulation) = running(1).await;
    let newer = facts("infra1").with_parts(|name, value| match name {
        "kubelet_version" => "1.37.0".into(),
        _ => value.clone(),
    });
    hosts[1].world().facts = Some(newer);
    let unversioned = hcl(&ALL[..2], "").replace("kubernetes_version = \"1.34.1\"", "");
    assert_converges(&bench, &simulation, &unversioned, &NAMES[..2]).await;
    assert!(manifest(&hosts[1]).contains("etcd:3.6.4-0"), "{}", manifest(&hosts[1]));
}

#[tokio::test(start_paused = true)]
async fn upgrade_by_kubeadm_is_not_undone() {
    let (bench, hosts, simulation) = running(3).await;
    let kept = hcl(&ALL[..3], r#"keep_existing_config = ["infra0", "infra1", "infra2"]"#);
    bench.apply(&kept).await;
    for host in &hosts[..3] {
        host.put(MANIFEST, 0o600, manifest(host).replace("3.6.4-0", "3.6.8-0").as_bytes());
    }
    // This apply records the new image in the state.
    bench.apply(&kept).await;
    let refused = bench.attempt(&hcl(&ALL[..3], ""), PlanOptions::default(), false).await;
    let refused = refused.err().unwrap();
    assert!(refused.contains("etcd was upgraded outside of Quorate"), "{refused}");

    let accepted = hcl(&ALL[..3], r#"image = "registry.k8s.io/etcd:3.6.8-0""#);
    assert_converges(&bench, &simulation, &accepted, &NAMES[..3]).await;
    // From then on, a downgrade is a change of the configuration.
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
    assert!(manifest(&hosts[0]).contains("etcd:3.6.4-0"));
}

#[tokio::test(start_paused = true)]
async fn ca_rotation_includes_the_api_servers_of_the_control_plane_module() {
    let (bench, _, simulation) = running(1).await;
    let kubernetes = &crate::control_plane::module(&[("cp0", 4)]);
    let with =
        |cas: &str| hcl(&ALL[..1], &format!("certificate_authorities = [{cas}]")) + kubernetes;
    let steps = [r#""etcd-ca", "next""#, r#""next", "etcd-ca""#, r#""next""#].map(with);
    let only_etcd = || {
        let extent = Extent::Only(["module.etcd".parse().unwrap()].into());
        PlanOptions { extent, ..PlanOptions::default() }
    };
    bench.apply(&with(r#""etcd-ca""#)).await;
    bench.attempt(&steps[0], only_etcd(), true).await.unwrap();
    assert!(bench.attempt(&steps[1], only_etcd(), false).await.is_err());
    for step in &steps {
        bench.apply(step).await;
        assert_eq!(Vec::from_iter(simulation.api_servers().into_values()), [true]);
    }
}
