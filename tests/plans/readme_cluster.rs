//! The cluster of the README, on simulated machines that start without a runtime or Kubernetes.

use quorate::review::Summary;
use quorate_engine::plan::Plan;
use quorate_engine::scope::Goal;
use quorate_engine::value::{Type, Value};

use crate::cluster::facts;
use crate::running::{NOW, SimulatedCluster};

const MAIN: &str = include_str!("../../examples/three-machines/main.hcl");
const HARDENING: &str = include_str!("../../examples/three-machines/hardening.hcl");
const CNI: &str = include_str!("../../examples/three-machines/cni.hcl");

const MACHINES: [(&str, &str); 5] = [
    ("cp0", "10.0.0.6"),
    ("cp1", "10.0.0.7"),
    ("cp2", "10.0.0.8"),
    ("cp3", "10.0.0.9"),
    ("w0", "10.0.0.20"),
];

/// An edit of the configuration: a text, and what takes its place.
pub type Edit = (&'static str, &'static str);

pub const NEXT_MINOR: Edit = (r#"= "1.36.8""#, r#"= "1.37.3""#);
pub const SOAK: Edit = (r#"= "1.36.8""#, "= \"1.37.3\"\nemulated_version = \"1.36.8\"");
pub const REPLACED: Edit = (r#"cp0 = "10.0.0.6""#, r#"cp3 = "10.0.0.9""#);
pub const WORKER: Edit = ("workers = {}", r#"workers = { w0 = "10.0.0.20" }"#);
pub const OIDC: Edit = (
    "audit-log-maxage ",
    "oidc-issuer-url = \"https://id.example.org\"\noidc-client-id = \"kubernetes\"\n\
     audit-log-maxage ",
);
pub const SECOND_KEY: Edit = (r#"["key1"]"#, r#"["key1", "key2"]"#);
pub const SECOND_KEY_FIRST: Edit = (r#"["key1"]"#, r#"["key2", "key1"]"#);
pub const LOAD_BALANCER: Edit =
    ("encryption_keys ", "control_plane_endpoint = \"10.0.0.100:6443\"\nencryption_keys ");

/// Returns what `init` writes, one release earlier and with these edits.
pub fn hcl(edits: &[Edit]) -> String {
    let main = MAIN
        .replace(
            r#"host_user     = "root""#,
            "hosts = { for name, _ in local.machines : name => data.host.fake[name] }",
        )
        .replace(
            r#"host_user          = "root""#,
            "hosts = data.host.fake\nworkers = local.workers",
        )
        .replace("1.37.3", "1.36.8")
        .replace("data_dir ", "key_algorithm = \"ECDSA-P256\"\ndata_dir ");
    let hosts = r#"
        locals {
          workers = {}
        }
        data "host" "fake" {
          for_each  = merge(local.machines, local.workers)
          name      = each.key
          transport = "fake"
          address   = each.value
        }"#;
    let mut text = [&main, HARDENING, CNI, hosts].concat();
    for (old, new) in edits {
        assert_eq!(text.matches(old).count(), 1, "{old}");
        text = text.replace(old, new);
    }
    text
}

impl SimulatedCluster {
    /// Returns fresh machines for the README's cluster, a spare one, and a worker.
    pub fn fresh() -> SimulatedCluster {
        let cluster = SimulatedCluster::of(&MACHINES);
        for (host, (name, _)) in cluster.fakes.iter().zip(MACHINES) {
            let mut fresh = facts(name).entries().unwrap().clone();
            let none = || Value::Null(Type::String);
            fresh.insert("has_container_runtime".into(), false.into());
            fresh.insert("container_runtime".into(), Value::object([("name", none())]));
            fresh.insert("kubeadm_version".into(), none());
            fresh.insert("kubelet_version".into(), none());
            let mut world = host.world();
            world.facts = Some(Value::object(fresh));
            let units = ["snapshot.timer", "snapshot.service", "firewall.service"];
            world.units.extend(units.map(|unit| (format!("etcd-{unit}"), None)));
        }
        cluster
    }

    /// Returns the running cluster, with a pod on each node.
    pub async fn of_readme(edits: &[Edit]) -> SimulatedCluster {
        let cluster = SimulatedCluster::fresh();
        cluster.apply(&hcl(edits)).await;
        cluster.simulation.elect("cp1");
        cluster.simulation.workload(|workload| {
            for node in ["cp0", "cp1", "cp2"] {
                workload.add_pod(&format!("web-{node}"), node, Some("ReplicaSet"));
            }
        });
        cluster
    }

    /// Applies a configuration, which must succeed.
    pub async fn apply(&self, hcl: &str) {
        let run = Box::pin(self.run(hcl, Goal::Converge, NOW, true)).await;
        let outcome = run.outcome.as_ref().unwrap_or_else(|| panic!("{}", run.messages()));
        assert!(outcome.is_complete(), "{:#?}", outcome.failed);
    }

    /// Plans a configuration, which must not be refused.
    pub async fn planned(&self, hcl: &str) -> Plan {
        let mut run = Box::pin(self.run(hcl, Goal::Converge, NOW, false)).await;
        run.planning.take().unwrap_or_else(|| panic!("{}", run.messages())).plan
    }

    /// Returns the summary of a plan as JSON.
    pub async fn summary(&self, hcl: &str) -> serde_json::Value {
        serde_json::to_value(Summary::of(&self.planned(hcl).await, [])).unwrap()
    }
}
