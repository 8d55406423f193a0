//! The serving certificates of the kubelets.

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::world::Reply;
use quorate_providers::tls::{Certificate, CertificateInfo, PrivateKey, bundle};
use quorate_simulator::kubelet_pki::sign_own_certificate;

use super::upgrades::{NEW, NODES, OLD, at};
use super::{Cluster, NONE, assert_fails, without};
use crate::control_plane::read;
use crate::reconfiguration::assert_contains;
use crate::text;

const CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet.crt";
const KEY: &str = "/var/lib/kubelet/pki/kubelet.key";
const DAY: i64 = 86_400;

impl Cluster {
    /// Returns the certificate of a node, which must be from the cluster's CA and for its key.
    fn serving(&self, node: &str) -> CertificateInfo {
        let pem = read(&self.host(node), CERTIFICATE);
        let ca = read(&self.host("cp0"), "/etc/kubernetes/pki/ca.crt");
        assert!(bundle::trusts(&ca, &pem), "{node}");
        let info = Certificate::from_pem(&pem).unwrap().info().unwrap();
        let key = PrivateKey::public_fingerprint(read(&self.host(node), KEY).as_bytes());
        assert_eq!(key.as_ref(), Some(&info.key_fingerprint), "{node}");
        info
    }

    fn sign_own_certificates(&self) {
        for node in NODES {
            sign_own_certificate(&mut self.host(node).world());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_nodes_serve_only_their_declared_address_whatever_their_name() {
    let hcl = without(&[]).replace("worker1 =", "kubernetes =");
    let cluster = Cluster::create(&without(&["worker1"])).await;
    crate::cluster::healthy_host(&cluster.fakes, "kubernetes").unit(
        super::CONTAINERD,
        "active",
        "enabled",
        &[],
    );
    cluster.apply(&hcl).await.unwrap();
    for (node, number) in [("cp0", 1), ("cp1", 2), ("worker0", 3), ("kubernetes", 4)] {
        let info = cluster.serving(node);
        assert_eq!(info.alt_names, [format!("IP:10.0.1.{number}")]);
        assert_eq!(info.extended_key_usage, ["serverAuth"]);
    }
    assert_eq!(cluster.bench.plan(&hcl).await.steps, NONE);
}

#[tokio::test(start_paused = true)]
async fn running_kubelet_gets_a_certificate_for_its_own_key_without_a_restart() {
    let cluster = Cluster::before_upgrade().await;
    cluster.sign_own_certificates();
    let keys = || NODES.map(|node| read(&cluster.host(node), KEY));
    let before = keys();
    let planned = cluster.bench.apply(&at(OLD)).await;
    assert_eq!(planned.disruptions, []);
    assert_contains(&text(&planned.diagnostics), "only after its next start");
    assert_eq!(keys(), before);
    for node in NODES {
        cluster.serving(node);
        assert_eq!(cluster.runs_of(node, "restart"), 0);
    }
    assert_eq!(cluster.bench.plan(&at(OLD)).await.steps, NONE);
}

#[tokio::test(start_paused = true)]
async fn certificates_hold_up_no_upgrade() {
    let cluster = Cluster::before_upgrade().await;
    cluster.sign_own_certificates();
    cluster.reach(NEW, &at(NEW), &NODES).await;
    for node in NODES {
        cluster.serving(node);
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_claims_the_address_of_an_api_server_gets_only_its_own() {
    let cluster = Cluster::before_upgrade().await;
    let of_api_server = read(&cluster.host("cp0"), CERTIFICATE);
    cluster.host("worker0").put(CERTIFICATE, 0o600, of_api_server.as_bytes());
    assert_eq!(cluster.bench.plan(&at(OLD)).await.steps, NONE);

    sign_own_certificate(&mut cluster.host("worker0").world());
    let flags = b"KUBELET_KUBEADM_ARGS=\"--node-ip=10.0.1.1\"\n";
    cluster.host("worker0").put("/var/lib/kubelet/kubeadm-flags.env", 0o600, flags);
    cluster.apply(&at(OLD)).await.unwrap();
    assert_eq!(cluster.serving("worker0").alt_names, ["IP:10.0.1.3"]);
}

#[tokio::test(start_paused = true)]
async fn certificate_is_renewed_when_it_is_due_also_without_the_configuration() {
    for (hcl, goal) in [(at(OLD), Goal::Converge), (String::new(), Goal::RenewOnly)] {
        let mut cluster = Cluster::before_upgrade().await;
        let before = cluster.serving("worker0");
        cluster.bench.advance_clock(200 * DAY);
        cluster.bench.run(&hcl, goal, true).await;
        assert_eq!(cluster.serving("worker0"), before);

        cluster.bench.advance_clock(100 * DAY);
        cluster.bench.run(&hcl, goal, true).await;
        let after = cluster.serving("worker0");
        assert!(after.not_after > before.not_after, "{goal:?}");
        assert_eq!(after.alt_names, before.alt_names);
    }
}

#[tokio::test(start_paused = true)]
async fn certificate_of_the_user_and_a_kubelet_that_asks_kubernetes_are_left_alone() {
    let cluster = Cluster::before_upgrade().await;
    let now = cluster.bench.env.now;
    cluster.host("worker0").world().put_certificate(CERTIFICATE, now - 9..now + 9);
    assert_eq!(cluster.bench.plan(&at(OLD)).await.steps, NONE);

    cluster.sign_own_certificates();
    let bootstrap = "kubelet_configuration = { serverTLSBootstrap = true }\nencryption_keys";
    let steps = cluster.bench.plan(&at(OLD).replace("encryption_keys", bootstrap)).await.steps;
    assert!(!steps.concat().contains(CERTIFICATE), "{steps:#?}");
}

#[tokio::test(start_paused = true)]
async fn key_that_has_changed_since_the_plan_gets_no_certificate() {
    let cluster = Cluster::before_upgrade().await;
    sign_own_certificate(&mut cluster.host("worker0").world());
    let own = read(&cluster.host("worker0"), CERTIFICATE);
    let pending = cluster.bench.make_plan(&at(OLD), &PlanOptions::default()).await.unwrap();
    let other = Reply::Value(read(&cluster.host("worker1"), CERTIFICATE).into());
    cluster.simulation.kubernetes(|faults| faults.replies.push(("worker0", CERTIFICATE, other)));
    let outcome = cluster.bench.apply_plan(pending).await.map_err(|errors| text(&errors));
    let outcome = outcome.and_then(|(_, outcome)| match outcome.failed.first() {
        Some((_, error)) => Err(error.detail.clone()),
        None => Ok(()),
    });
    assert_fails(outcome, &["changed"]);
    assert_eq!(read(&cluster.host("worker0"), CERTIFICATE), own);
}

#[tokio::test(start_paused = true)]
async fn ca_that_cannot_sign_leaves_the_kubelet_its_own_certificate() {
    let cluster = Cluster::before_upgrade().await;
    let no_ca = read(&cluster.host("worker1"), CERTIFICATE);
    sign_own_certificate(&mut cluster.host("worker0").world());
    cluster.host("worker0").put("/etc/kubernetes/pki/ca.crt", 0o600, no_ca.as_bytes());
    let steps = cluster.bench.plan(&at(OLD)).await.steps;
    assert!(!steps.concat().contains(CERTIFICATE), "{steps:#?}");
}
