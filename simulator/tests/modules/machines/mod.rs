//! The rolling procedure for machines, on a member, two control plane nodes and two workers.

mod api_proxy;
mod apps;
mod batches;
mod in_repair;
mod kills;
mod kube_proxy;
mod left_alone;
mod lost_state;
mod manifests;
mod node_plans;
mod pods_work;
mod pools;
mod reboots;
mod registration;
mod removals;
mod revocation;
mod runtime;
mod scale;
mod serving;
mod shared;
mod simulation;
mod soak;
mod stacked;
mod untrusted;
mod upgrades;
mod users;
mod vxlan_firewall;

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::apply::{StepRunner, Stop};
use quorate_engine::provider::machines::Disruption;
use quorate_engine::scope::PlanOptions;
use quorate_operations::rolling::{self, Plan, Reboot, Request};
use quorate_providers::etcd::find_cluster;
use quorate_providers::waits;
use quorate_simulator::{RUNTIME_CONFIG, Simulation, fake_hosts};
use quorate_transport::fake::{Fake, Fakes, World};
use tokio::sync::{OnceCell, watch};

use crate::cluster::{healthy_host, simulated};
use crate::fixture::Fixture;
use crate::latency::Latency;
use crate::members::{ALL, hcl, with_systemd};
use crate::restore_command::Failure;
use crate::{Bench, registry_with_builtins};

const MACHINES: [&str; 5] = ["infra0", "cp0", "cp1", "worker0", "worker1"];
const NONE: [&str; 0] = [];
const CONTAINERD: &str = "containerd.service";

/// Returns the configuration without some nodes, and with this configuration of containerd.
fn config(without: &[&str], runtime: &str) -> String {
    let nodes = |role: &str| {
        let mut entries = Vec::new();
        for (number, name) in MACHINES.iter().enumerate() {
            if name.starts_with(role) && !without.contains(name) {
                entries.push(format!("{name} = \"10.0.1.{number}\""));
            }
        }
        format!("{{ {} }}", entries.join(", "))
    };
    let (control_planes, workers) = (nodes("cp"), nodes("worker"));
    let etcd = with_systemd(&hcl(&ALL[..1], ""));
    format!(
        r#"{etcd}
        data "host" "node" {{
          for_each  = merge({control_planes}, {workers})
          name      = each.key
          transport = "fake"
          address   = each.key
        }}
        module "prepared" {{
          source  = "builtin:host-preparation"
          hosts   = data.host.node
          runtime = {{ service = "{CONTAINERD}", file = "{RUNTIME_CONFIG}", content = "{runtime}" }}
        }}
        module "kubernetes" {{
          source                 = "builtin:control-plane"
          etcd                   = module.etcd
          nodes                  = {control_planes}
          workers                = {workers}
          hosts                  = data.host.node
          control_plane_endpoint = "10.0.0.100:6443"
        }}"#
    )
}

fn without(nodes: &[&str]) -> String {
    config(nodes, "old")
}

fn with_runtime(content: &str) -> String {
    config(&[], content)
}

fn restart(names: &[&str]) -> Request {
    Request { names: names.iter().map(|name| (*name).into()).collect(), reboot: None }
}

fn reboot(names: &[&str]) -> Request {
    let before = Some("patch".to_owned());
    let reboot = Reboot { before, timeout: Duration::from_secs(900), local_boot_id: None };
    Request { reboot: Some(reboot), ..restart(names) }
}

fn descriptions<'d>(order: impl IntoIterator<Item = &'d Disruption>) -> Vec<String> {
    order.into_iter().map(Disruption::description).collect()
}

#[track_caller]
fn assert_fails<T>(result: Result<T, String>, parts: &[&str]) {
    let error = result.err().unwrap();
    for part in parts {
        assert!(error.contains(part), "{part:?} is not in:\n{error}");
    }
}

struct Cluster {
    bench: Bench,
    fakes: Fakes,
    simulation: Arc<Simulation>,
}

impl Cluster {
    /// Returns the whole cluster. Each worker has a replica and the pod of a DaemonSet.
    async fn running() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let create = async || {
            let Cluster { bench, fakes, simulation } = Cluster::create(&without(&[])).await;
            Fixture::of(&bench, fakes, simulation)
        };
        let (mut bench, fakes, simulation) = FIXTURE.get_or_init(create).await.copy();
        bench.latency = Latency { pause: Duration::from_secs(2), seed: Some(1) };
        simulation.workload(|workload| {
            for (number, node) in ["worker0", "worker1"].into_iter().enumerate() {
                workload.add_pod(&format!("web-{number}"), node, Some("ReplicaSet"));
                workload.add_pod(&format!("proxy-{number}"), node, Some("DaemonSet"));
            }
        });
        Cluster { bench, fakes, simulation }
    }

    async fn create(hcl: &str) -> Cluster {
        let (fakes, simulation) = simulated();
        for name in MACHINES {
            let host = healthy_host(&fakes, name);
            host.unit(CONTAINERD, "active", "enabled", &[]);
        }
        let bench = Bench::with(fake_hosts(fakes.clone()));
        bench.apply(hcl).await;
        for name in MACHINES {
            fakes.host(name).world().done.clear();
        }
        Cluster { bench, fakes, simulation }
    }

    fn host(&self, name: &str) -> Arc<Fake> {
        self.fakes.host(name)
    }

    fn on_all<T>(&self, read: impl Fn(&World) -> T) -> [T; 5] {
        MACHINES.map(|name| read(&self.host(name).world()))
    }

    fn reboots(&self) -> [u32; 5] {
        self.on_all(|world| world.reboots)
    }

    fn cordoned(&self) -> Vec<String> {
        self.simulation.workload(|workload| workload.cordoned())
    }

    /// Asserts that no pod has stopped without an eviction, and that nothing is left of a turn.
    #[track_caller]
    fn assert_undisturbed(&self) {
        assert_eq!(self.simulation.workload(|workload| workload.stopped_undrained.clone()), NONE);
        assert_eq!(self.cordoned(), NONE);
        let has_backup = |world: &World| {
            world.directories.keys().any(|path| path.contains("quorate-backup/file-"))
        };
        assert_eq!(self.on_all(has_backup), [false; 5]);
    }

    #[track_caller]
    fn assert_runtimes_have(&self, content: &str) {
        for name in &MACHINES[1..] {
            let world = self.host(name).world().clone();
            assert_eq!(world.text(RUNTIME_CONFIG), Some(content), "{name}");
            assert_eq!(world.units[CONTAINERD].as_ref().unwrap().active, "active", "{name}");
            assert!(world.unmet.is_empty(), "{name}");
        }
    }

    async fn apply(&self, hcl: &str) -> Result<(), String> {
        let (_, outcome) = Box::pin(self.bench.attempt(hcl, PlanOptions::default(), true)).await?;
        let outcome = outcome.unwrap();
        if outcome.is_complete() { Ok(()) } else { Err(format!("{outcome:?}")) }
    }

    async fn plan(&self, request: Request) -> Result<Plan, String> {
        let (locked, registry) = (self.bench.lock(), registry_with_builtins());
        let state = locked.state();
        let etcd = find_cluster(state, &registry, &[]).unwrap();
        let plan = rolling::plan(
            &*self.bench.hosts,
            (state, &registry),
            &etcd,
            request,
            self.bench.env.now,
        );
        Box::pin(plan).await.map_err(|refusal| format!("{refusal:?}"))
    }

    /// Runs a restart or a reboot, and returns what its plan said about the nodes.
    async fn roll(&self, request: Request) -> Result<Vec<Disruption>, String> {
        let mut plan = self.plan(request).await?;
        let order = plan.disruptions().cloned().collect();
        let runner = StepRunner {
            operation: "reboot".into(),
            world: &*self.bench.world(),
            state: &mut self.bench.lock(),
            now: self.bench.env.now,
            stop: watch::channel(Stop::Run).1,
            conditions: waits::CONDITIONS,
        };
        match Box::pin(plan.run(runner, &registry_with_builtins(), |_| {})).await {
            Ok(()) => Ok(order),
            Err(Failure(error)) => Err(format!("{error:?}")),
        }
    }
}
