//! Tests the lifecycle of every resource type: if an apply fails at any step and is retried, the
//! result equals that of a clean apply, and the next plan is empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::scope::Goal;
use quorate_engine::state::State;
use quorate_operations::registry;
use quorate_transport::fake::{Fake, HostFault};
use tokio::sync::OnceCell;

use crate::fixture::Fixture;
use crate::running::single_host;
use crate::{Bench, sweep};

pub(crate) const HOST: &str = "infra0";

/// Declares every resource type on one host. `revision` changes what can be updated in place.
pub(crate) fn hcl(revision: u32) -> String {
    format!(
        r#"
        data "host" "fake" {{
          name      = "infra0"
          transport = "fake"
          address   = "10.0.0.6"
        }}
        module "etcd" {{
          source        = "builtin:etcd-static-pod"
          members       = {{ infra0 = "10.0.0.6" }}
          hosts         = {{ infra0 = data.host.fake }}
          key_algorithm = "ECDSA-P256"
          extra_args    = {{ snapshot-count = "1000{revision}" }}
        }}
        resource "pki_crl" "c" {{
          host            = data.host.fake
          path            = "/etc/revoked.crl"
          revoked_serials = ["a{revision}"]
        }}
        resource "host_directory" "d" {{
          host = data.host.fake
          path = "/srv/one/two"
          mode = "070{revision}"
        }}
        resource "host_file" "f" {{
          host    = data.host.fake
          path    = "${{host_directory.d.path}}/f"
          content = "revision {revision}"
        }}
        resource "kubeadm_cluster" "this" {{
          nodes                  = {{ cp = {{ host = data.host.fake, address = "10.0.0.6" }} }}
          endpoints              = module.etcd.endpoints
          control_plane_endpoint = "10.0.0.9:6443"
          depends_on             = [module.etcd]
        }}
        resource "kubeadm_join" "first" {{
          host      = data.host.fake
          node_name = "cp"
          cluster   = kubeadm_cluster.this
        }}
        resource "kubeadm_node" "first" {{
          host                   = data.host.fake
          node_name              = "cp"
          address                = "10.0.0.6"
          endpoints              = module.etcd.endpoints
          control_plane_endpoint = "10.0.0.9:6443"
          kubelet_configuration  = {revision} == 1 ? null : "maxPods: 50"
          depends_on             = [kubeadm_join.first]
        }}
        resource "kubeadm_external_etcd" "k" {{
          control_planes = {{ node1 = {{ host = data.host.node, address = "10.0.0.10" }} }}
          endpoints      = slice(["https://10.0.0.6:2379", "https://10.0.0.7:2379"], 0, {revision})
          ca             = {{ certificate_pem = null, chain_pem = null, sealed_key = null }}
          depends_on     = [kubeadm_join.first]
        }}
        data "host" "node" {{
          name      = "node1"
          transport = "fake"
          address   = "node1"
        }}
        resource "kubeadm_join" "node1" {{
          host               = data.host.node
          node_name          = "node1"
          cluster            = kubeadm_cluster.this
          depends_on         = [kubeadm_join.first]
        }}
        resource "kubernetes_manifest" "a" {{
          name     = "a"
          nodes    = {{ cp = data.host.fake }}
          manifest = "{{apiVersion: v1, kind: Namespace, metadata: {{name: a{revision}}}}}"
        }}
        resource "kube_proxy" "this" {{
          metrics_bind_address = "0.0.0.0:900{revision}"
          nodes                = {{ cp = data.host.fake }}
        }}
        resource "kubernetes_key_rotation" "this" {{
          cluster = kubeadm_cluster.this
          nodes   = {{ cp = data.host.fake }}
        }}
        resource "kubernetes_user" "ada" {{
          name         = "ada"
          cluster_role = {revision} == 1 ? "view" : "edit"
          nodes        = {{ cp = data.host.fake }}
          depends_on   = [kubeadm_cluster.this]
        }}
        resource "host_kernel" "k" {{
          host    = data.host.fake
          modules = ["overlay"]
          sysctls = {{ "vm.swappiness" = "{revision}" }}
          swap    = false
        }}
        resource "container_runtime" "this" {{
          host        = data.host.fake
          containerd  = {{ version = "2.3.8", mirror = null, directory = ".", checksums = {{}} }}
          runc        = {{ version = "1.6.1", mirror = null, directory = ".", checksums = {{}} }}
          cni_plugins = {{ version = "1.10.0", mirror = null, directory = ".", checksums = {{}} }}
        }}
        resource "host_system_user" "etcd" {{
          host = data.host.fake
          name = "etcd"
        }}
        resource "host_package" "etcd" {{
          host  = data.host.fake
          names = ["etcd-client"]
        }}
        resource "systemd_service" "timer" {{
          host       = data.host.fake
          name       = "fstrim.timer"
          restart_on = {{ revision = "{revision}" }}
        }}
        resource "host_file" "binary" {{
          host    = data.host.fake
          path    = "/opt/etcd"
          mode    = "0755"
          content = "etcd 3.6.5"
        }}
        resource "etcd_service" "events" {{
          host          = data.host.fake
          binary        = host_file.binary.path
          user          = "root"
          name          = "events"
          address       = "10.0.0.6"
          cluster       = {{ events = "10.0.0.6" }}
          client_port   = 12379
          peer_port     = 12380
          metrics_port  = 12381
          data_dir      = "/var/lib/etcd-events"
          unit_name     = "events.service"
          settings_file = "/etc/default/events"
          ca_file       = module.etcd.ca_file
          cert_file     = pki_certificate.extra.cert_path
          key_file      = pki_certificate.extra.key_path
          extra_args    = {{ snapshot-count = "1000{revision}" }}
        }}
        resource "pki_certificate" "extra" {{
          host             = data.host.fake
          ca               = module.etcd.ca
          profile          = "custom"
          common_name      = "extra"
          algorithm        = "ECDSA-P256"
          certificates_dir = "/srv/pki"
          cert_path        = "/srv/pki/extra.crt"
          key_path         = "/srv/pki/extra.key"
          sans             = ["r{revision}.example.com"]
        }}
        "#
    )
}

/// The kind of change under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    Create,
    Update,
    Destroy,
}

impl Scenario {
    fn goal(self) -> Goal {
        if self == Scenario::Destroy { Goal::Destroy } else { Goal::Converge }
    }

    fn hcl(self) -> String {
        hcl(if self == Scenario::Update { 2 } else { 1 })
    }

    /// Returns a host in the scenario's initial state.
    async fn set_up(self) -> (Bench, Arc<Fake>) {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        if self == Scenario::Create {
            return single_host(HOST);
        }
        let fixture = FIXTURE.get_or_init(async || Fixture::new(&[HOST, "node1"], &hcl(1)).await);
        let (bench, fakes, _) = fixture.await.copy();
        let host = fakes.host(HOST);
        host.world().done.clear();
        (bench, host)
    }
}

/// Returns the contents of a host, excluding randomly generated data.
fn host_contents(host: &Fake) -> (BTreeMap<String, String>, BTreeSet<String>, String) {
    let world = host.world();
    let files = world.files.iter().filter(|(path, _)| !path.starts_with("/var/lib/etcd"));
    let files = files.map(|(path, file)| {
        let random = path.ends_with(".key")
            || [".crt", ".pem", ".pub"].iter().any(|ending| path.ends_with(ending))
            || path.starts_with("/etc/kubernetes/") && path.ends_with(".conf");
        let content = if random { "".into() } else { String::from_utf8_lossy(&file.content) };
        // A repeated `kubeadm init` restarts the components, with a label in their manifests.
        let lines = content.split_inclusive('\n');
        let content: String = lines.filter(|line| !line.contains("quorate/restarted")).collect();
        (path.clone(), format!("{:o} {}:{} {content}", file.mode, file.owner, file.group))
    });
    let dirs = world.directories.iter().filter(|(path, _)| !path.starts_with("/var/lib/etcd"));
    let dirs = dirs.map(|(path, dir)| format!("{path} {dir:?}"));
    (files.collect(), dirs.collect(), format!("{:?}", world.units))
}

fn objects(state: &State) -> BTreeMap<String, String> {
    let objects = state.objects.iter();
    objects.map(|(addr, stored)| (addr.to_string(), format!("{:?}", stored.status))).collect()
}

/// Applies with a fault injected after the given number of steps, then applies again.
async fn apply_with_retry(
    scenario: Scenario,
    injected: Option<(usize, HostFault)>,
) -> (Bench, Arc<Fake>) {
    let (bench, host) = scenario.set_up().await;
    let hcl = scenario.hcl();
    if let Some((at, fault)) = injected {
        host.fault(at, fault);
        bench.try_run(&hcl, scenario.goal(), true).await;
        host.world().fault = None;
    }
    let (_, outcome) = bench.try_run(&hcl, scenario.goal(), true).await;
    let outcome = outcome.unwrap();
    assert!(outcome.is_complete(), "{scenario:?} {injected:?}: {outcome:#?}");
    (bench, host)
}

async fn assert_recovers(scenario: Scenario) {
    let (bench, host) = apply_with_retry(scenario, None).await;
    let (expected, expected_objects) = (host_contents(&host), objects(bench.lock().state()));
    let steps = host.world().done.len();
    let mut tried = 0;
    let stride = if sweep::is_exhaustive() { 1 } else { 7 };
    for at in 0..steps {
        for (kind, fault) in
            [HostFault::Fail, HostFault::Drop, HostFault::DiskFull].iter().enumerate()
        {
            if (at + kind) % stride != 0 {
                continue;
            }
            let (bench, host) = apply_with_retry(scenario, Some((at, *fault))).await;
            let about = format!("{scenario:?}, {fault:?} at step {at} of {steps}");
            assert_eq!(host_contents(&host), expected, "{about}");
            assert_eq!(objects(bench.lock().state()), expected_objects, "{about}");
            if scenario != Scenario::Destroy {
                assert_eq!(bench.plan(&scenario.hcl()).await.changes, [""; 0], "{about}");
            }
            tried += 1;
        }
    }
    println!("{scenario:?}: {steps} steps, recovered from all {tried} faults");
}

#[tokio::test(start_paused = true)]
async fn failed_create_succeeds_on_retry() {
    assert_recovers(Scenario::Create).await;
}

#[tokio::test(start_paused = true)]
async fn failed_update_succeeds_on_retry() {
    assert_recovers(Scenario::Update).await;
}

#[tokio::test(start_paused = true)]
async fn failed_destroy_succeeds_on_retry() {
    assert_recovers(Scenario::Destroy).await;
}

#[tokio::test(start_paused = true)]
async fn every_resource_type_is_covered() {
    let (bench, _) = apply_with_retry(Scenario::Create, None).await;
    let locked = bench.lock();
    let kinds: BTreeSet<_> =
        locked.state().objects.keys().map(|addr| addr.block.kind.to_string()).collect();
    for kind in registry().resource_kinds() {
        assert!(kinds.contains(kind), "{kind}");
    }
}
