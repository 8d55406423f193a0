//! Fake hosts for simulated clusters.

use std::sync::Arc;

use quorate_engine::value::Value;
use quorate_engine::world::Reply;
use quorate_simulator::Simulation;
use quorate_transport::fake::{Fake, Fakes};

pub(crate) const MEMBERS: [(&str, &str); 3] =
    [("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"), ("infra2", "10.0.0.8")];

/// The members' hosts, in HCL.
pub(crate) const HOSTS: &str = r#"
        locals {
          members = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
        }
        data "host" "fake" {
          for_each  = local.members
          name      = each.key
          transport = "fake"
          address   = each.value
        }"#;

pub(crate) fn facts(name: &str) -> Value {
    let runtime = [
        ("name", Value::string("containerd")),
        ("socket", "/run/containerd/containerd.sock".into()),
        ("cgroup_driver", "systemd".into()),
    ];
    Value::object([
        ("machine_id", Value::string(name)),
        ("init", "systemd".into()),
        ("hostname", name.into()),
        ("kubeadm_version", "1.34.1".into()),
        ("kubelet_version", "1.34.1".into()),
        ("container_runtime", Value::object(runtime)),
    ])
}

/// Returns fake hosts with simulated kubelet and etcd.
pub(crate) fn simulated() -> (Fakes, Arc<Simulation>) {
    let simulation = Arc::new(Simulation::default());
    (Fakes::with_simulator(simulation.clone()), simulation)
}

/// Adds a host that is immediately healthy.
pub(crate) fn healthy_host(fakes: &Fakes, name: &str) -> Arc<Fake> {
    let host = fakes.host(name);
    host.unit("kubelet.service", "activating", "enabled", &[]);
    host.unit("fstrim.timer", "inactive", "disabled", &[]);
    let mut world = host.world();
    world.facts = Some(facts(name));
    let absent = [
        "etcd.service",
        "events.service",
        "containerd.service",
        "quorate-api-proxy.service",
        "quorate-api-proxy-reload.service",
        "quorate-vxlan.service",
    ];
    world.units.extend(absent.map(|name| (name.to_owned(), None)));
    let http = |status, body: &str| Reply::Http { status, body: body.as_bytes().into() };
    world.http.insert("http://127.0.0.1:10248/healthz".into(), http(200, "ok"));
    world.http.insert("http://127.0.0.1:2381/health".into(), Reply::Absent);
    drop(world);
    host
}
