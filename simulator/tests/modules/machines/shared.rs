//! The layout that `init` writes: each machine is an etcd member and a node that takes pods.

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::world::Op;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_simulator::{API_SERVER, fake_hosts};
use quorate_transport::fake::HostFault;
use tokio::sync::OnceCell;

use super::{CONTAINERD, Cluster, NONE, assert_fails, descriptions, reboot, restart};
use crate::cluster::{facts, healthy_host, simulated};
use crate::control_plane::{add_flag, read};
use crate::fixture::Fixture;
use crate::restore_command::Session;
use crate::{Bench, file, text};

/// The machine `cpN` has the address `10.0.0.1N`.
const ALL: [&str; 6] = ["cp0", "cp1", "cp2", "cp3", "cp4", "cp5"];
const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const REPLACED: [&str; 3] = ["cp1", "cp2", "cp3"];
const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";

pub(super) fn address(name: &str) -> String {
    name.replace("cp", "10.0.0.1")
}

/// Returns the example with these machines, on fake hosts.
pub(super) fn config(names: &[&str]) -> String {
    let machines: String =
        names.iter().map(|name| format!("{name} = {:?}, ", address(name))).collect();
    let main = file("examples/three-machines/main.hcl")
        .replace(r#"cp0 = "10.0.0.6", cp1 = "10.0.0.7", cp2 = "10.0.0.8""#, &machines)
        .replace("host_user", "hosts")
        .replace("\"root\"", "data.host.fake")
        .replace("data_dir", "key_algorithm = \"ECDSA-P256\"\ndata_dir");
    let hosts = r#"
        data "host" "fake" {
          for_each  = local.machines
          name      = each.key
          transport = "fake"
          address   = each.key
        }"#;
    main + &file("examples/three-machines/hardening.hcl")
        + &file("examples/three-machines/cni.hcl")
        + hosts
}

impl Cluster {
    pub(super) fn empty() -> Cluster {
        let (fakes, simulation) = simulated();
        let cluster = Cluster { bench: Bench::with(fake_hosts(fakes.clone())), fakes, simulation };
        for name in ALL {
            cluster.install(name);
        }
        cluster
    }

    /// Returns the cluster on [`THREE`], with a pod on `cp0`.
    pub(super) async fn shared() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let create = async || {
            let cluster = Cluster::empty();
            cluster.converge(&THREE).await;
            Fixture::of(&cluster.bench, cluster.fakes, cluster.simulation)
        };
        let (bench, fakes, simulation) = FIXTURE.get_or_init(create).await.copy();
        simulation.workload(|workload| workload.add_pod("web", "cp0", Some("ReplicaSet")));
        Cluster { bench, fakes, simulation }
    }

    pub(super) fn install(&self, name: &str) {
        let host = healthy_host(&self.fakes, name);
        host.unit(CONTAINERD, "active", "enabled", &[]);
        let units = ["etcd-snapshot.timer", "etcd-snapshot.service"];
        host.world().units.extend(units.map(|unit| (unit.to_owned(), None)));
    }

    pub(super) fn reinstall(&self, name: &str) {
        let host = self.host(name);
        self.simulation.kill(name);
        host.world().files.clear();
        host.world().directories.clear();
        self.install(name);
        host.world().facts = Some(facts(&format!("{name}-reinstalled")));
        self.simulation.revive(name);
    }

    pub(super) fn power_off(&self, name: &str) {
        self.simulation.kill(name);
        self.host(name).fault(0, HostFault::Unreachable);
    }

    pub(super) fn power_on(&self, name: &str) {
        self.host(name).world().fault = None;
        self.simulation.revive(name);
    }

    /// Applies, and asserts that each machine votes and has an API server that uses all members.
    async fn converge(&self, names: &[&str]) {
        self.apply(&config(names)).await.unwrap();
        assert_eq!(self.bench.plan(&config(names)).await.changes, NONE);
        let mut voters = self.simulation.voters();
        voters.sort();
        assert_eq!(voters, names);
        let urls: Vec<_> =
            names.iter().map(|name| format!("https://{}:2379", address(name))).collect();
        for name in names {
            assert_eq!(self.simulation.api_servers().get(*name), Some(&true), "{name}");
            let manifest = read(&self.host(name), API_SERVER);
            assert!(manifest.contains(&format!("={}\n", urls.join(","))), "{name}: {manifest}");
        }
    }

    /// Restores a snapshot at revision 1, and returns the warnings, or else the errors.
    pub(super) async fn rebuild_shared(
        &self,
        hcl: &str,
        powered_off: &[&str],
    ) -> Result<String, String> {
        let path = "../operations/src/backup/snapshot_file/testdata/150-keys.db".into();
        let snapshot = Some(Snapshot { path, ..self.bench.snapshot(1) });
        let powered_off = powered_off.iter().map(ToString::to_string).collect();
        let request =
            |_: &ClusterToRestore| Request { snapshot, powered_off, ..Request::default() };
        let mut session = Session::default();
        let is_complete = self.bench.run_restore(hcl, request, &mut session).await;
        if is_complete { Ok(text(&session.warnings)) } else { Err(text(&session.diagnostics)) }
    }

    #[track_caller]
    pub(super) fn assert_kept_serving(&self) {
        assert_eq!(self.simulation.quorum_losses(), NONE);
        self.assert_undisturbed();
    }
}

#[tokio::test(start_paused = true)]
async fn lost_machine_is_replaced_in_one_apply() {
    let cluster = Cluster::shared().await;
    cluster.power_off("cp0");
    assert_eq!(cluster.bench.apply(&config(&THREE)).await.steps, NONE);
    cluster.converge(&REPLACED).await;
    cluster.assert_kept_serving();
    let slice = read(&cluster.host("cp3"), "/etc/systemd/system/etcd.slice");
    assert_eq!(slice, "[Slice]\nCPUWeight=10000\nIOWeight=10000\n");
}

#[tokio::test(start_paused = true)]
async fn lost_machine_is_removed_and_cleaned_up_when_it_returns() {
    let cluster = Cluster::shared().await;
    cluster.power_off("cp0");
    cluster.converge(&THREE[1..]).await;
    cluster.power_on("cp0");
    // Its kubelet starts, and registers again.
    cluster.host("cp0").world().reboots += 1;
    let planned = cluster.bench.plan(&config(&THREE[1..])).await;
    assert_eq!(
        descriptions(&planned.disruptions),
        ["cp0 is drained (1 pod) and leaves Kubernetes"]
    );
    assert!(planned.steps.iter().any(|step| step.contains("delete node/cp0")));
    cluster.converge(&THREE[1..]).await;
    assert_eq!(cluster.host("cp0").world().text(CA_KEY), None);
    assert!(cluster.simulation.workload(|workload| workload.pods_on("cp0")).is_empty());
    cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn machine_that_returns_during_its_replacement_is_cleaned_up_too() {
    let cluster = Cluster::shared().await;
    cluster.simulation.workload(|workload| workload.add_pod("proxy", "cp0", Some("DaemonSet")));
    let host = cluster.host("cp0");
    let has_keys = || host.world().files.keys().any(|path| path.contains("encryption"));
    assert!(has_keys());
    cluster.power_off("cp0");
    // The state then has the lost host, but the cluster still lists its node.
    let extent = Extent::Only(vec!["module.etcd".parse().unwrap()]);
    let only_etcd = PlanOptions { extent, ..PlanOptions::default() };
    let (_, outcome) = cluster.bench.attempt(&config(&REPLACED), only_etcd, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    cluster.power_on("cp0");
    cluster.converge(&REPLACED).await;
    assert!(cluster.simulation.workload(|workload| workload.pods_on("cp0")).is_empty());
    assert!(!has_keys());
    cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn returned_machine_leaves_the_node_that_has_its_name_alone() {
    let cluster = Cluster::shared().await;
    cluster.power_off("cp0");
    cluster.converge(&THREE[1..]).await;
    let hcl = config(&THREE)
        .replace(&format!("{:?}", address("cp0")), &format!("{:?}", address("cp3")))
        .replace("= each.key", r#"= replace(each.key, "cp0", "cp3")"#);
    cluster.apply(&hcl).await.unwrap();
    cluster.power_on("cp0");
    let steps = cluster.bench.apply(&hcl).await.steps.join("\n");
    assert!(steps.contains("stop all containers"), "{steps}");
    assert!(!steps.contains("delete node/") && !steps.contains("cordon"), "{steps}");
}

#[tokio::test(start_paused = true)]
async fn running_machine_is_drained_and_replaced_or_removed() {
    for names in [&REPLACED[..], &THREE[1..]] {
        let cluster = Cluster::shared().await;
        cluster.converge(names).await;
        cluster.assert_kept_serving();
        assert_eq!(cluster.simulation.workload(|workload| workload.pods_on("cp1")).len(), 1);
        assert_eq!(cluster.host("cp0").world().text(CA_KEY), None);
    }
}

#[tokio::test(start_paused = true)]
async fn successor_joins_before_the_drain_and_gets_the_pods() {
    let cluster = Cluster::shared().await;
    for name in &THREE[1..] {
        cluster.simulation.workload(|workload| workload.cordon(name));
    }
    let order = descriptions(&cluster.bench.apply(&config(&REPLACED)).await.disruptions);
    assert_eq!(
        [&order[0], &order[order.len() - 1]],
        ["cp3 joins Kubernetes", "cp0 is drained (1 pod) and leaves Kubernetes"]
    );
    assert_eq!(cluster.simulation.workload(|workload| workload.pods_on("cp3")).len(), 1);
    assert_eq!(cluster.simulation.node_names(), REPLACED);
}

#[tokio::test(start_paused = true)]
async fn machine_that_is_lost_during_its_replacement_leaves_no_node_object() {
    let cluster = Cluster::shared().await;
    cluster.simulation.workload(|workload| workload.is_budget_exhausted = true);
    assert_fails(cluster.apply(&config(&REPLACED)).await, &["disruption budget"]);
    cluster.power_off("cp0");
    cluster.converge(&REPLACED).await;
    assert_eq!(cluster.simulation.node_names(), REPLACED);
}

#[tokio::test(start_paused = true)]
async fn broken_api_server_is_repaired_while_a_lost_machine_is_replaced() {
    let cluster = Cluster::shared().await;
    add_flag(&cluster.host("cp1"), "--broken=true");
    cluster.power_off("cp0");
    cluster.converge(&REPLACED).await;
}

#[tokio::test(start_paused = true)]
async fn api_server_that_fails_with_new_endpoints_is_rolled_back() {
    let complete = Cluster::shared().await;
    complete.host("cp1").world().done.clear();
    complete.converge(&REPLACED).await;
    let steps = Vec::from_iter(complete.host("cp1").world().done.iter().map(Op::to_string));
    let backup = steps.iter().position(|step| step.contains("quorate-backup/change/previous"));
    let restart = steps.iter().position(|step| step.contains("--etcd-servers="));
    assert!(backup.is_some() && backup < restart, "{steps:#?}");

    let cluster = Cluster::shared().await;
    cluster.host("cp1").world().done.clear();
    cluster.host("cp1").fault(restart.unwrap(), HostFault::Fail);
    assert_fails(cluster.apply(&config(&REPLACED)).await, &["was rolled back"]);
    for name in ["cp1", "cp2"] {
        assert!(read(&cluster.host(name), API_SERVER).contains(&address("cp0")), "{name}");
    }
    assert!(cluster.simulation.voters().contains(&"cp0".to_owned()));
    cluster.converge(&REPLACED).await;
    cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn new_endpoints_and_a_new_key_share_one_restart() {
    let cluster = Cluster::shared().await;
    let hcl = config(&REPLACED).replace(r#"["key1"]"#, r#"["key1", "key2"]"#);
    assert_ne!(hcl, config(&REPLACED));
    let order = descriptions(&cluster.bench.apply(&hcl).await.disruptions);
    assert_eq!(order[1..3], ["cp1 restarts kube-apiserver", "cp2 restarts kube-apiserver"]);
    assert_eq!(order.len(), 4, "{order:?}");
    assert!(read(&cluster.host("cp1"), API_SERVER).contains(&address("cp3")));
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn reinstalled_machine_joins_again() {
    let cluster = Cluster::shared().await;
    cluster.reinstall("cp0");
    cluster.converge(&THREE).await;
    cluster.assert_kept_serving();
}

#[tokio::test(start_paused = true)]
async fn reinstalled_machine_keeps_what_the_user_has_set_on_its_node_object() {
    let cluster = Cluster::shared().await;
    cluster.simulation.workload(|workload| workload.cordon("cp0"));
    cluster.reinstall("cp0");
    cluster.converge(&THREE).await;
    assert_eq!(cluster.simulation.workload(|workload| workload.cordoned()), ["cp0"]);
}

#[tokio::test(start_paused = true)]
async fn machine_gives_up_one_role_and_keeps_the_other() {
    for (input, is_node) in [("members       = ", true), ("nodes              = ", false)] {
        let cluster = Cluster::shared().await;
        let others = r#"{ for name, value in MAP : name => value if name != "cp0" }"#;
        let [hosts, machines] =
            ["data.host.fake", "local.machines"].map(|map| others.replace("MAP", map));
        let hcl = config(&THREE).replace(
            &format!("data.host.fake\n  {input}local.machines"),
            &format!("{hosts}\n  {input}{machines}"),
        );
        cluster.apply(&hcl).await.unwrap();
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
        assert_eq!(cluster.simulation.api_servers().get("cp0") == Some(&true), is_node);
        assert_eq!(cluster.simulation.healthy().contains("cp0"), !is_node);
        cluster.assert_kept_serving();
    }
}

#[tokio::test(start_paused = true)]
async fn machines_reboot_once_each_and_not_while_another_is_off() {
    let cluster = Cluster::shared().await;
    cluster.roll(restart(&["cp0"])).await.unwrap();
    cluster.roll(reboot(&[])).await.unwrap();
    cluster.assert_kept_serving();
    cluster.power_off("cp2");
    assert_fails(cluster.roll(reboot(&["cp0"])).await, &["cp2"]);
    assert_eq!(THREE.map(|name| cluster.host(name).world().reboots), [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn cluster_is_rebuilt_while_one_machine_is_off() {
    for (names, off) in [(&ALL[..3], "cp0"), (&ALL[3..], "cp5")] {
        let cluster = Cluster::shared().await;
        let key = read(&cluster.host("cp0"), CA_KEY);
        let is_off = |name: &&str| *name == off || !names.contains(name);
        for name in THREE {
            cluster.reinstall(name);
        }
        for name in ALL.into_iter().filter(is_off) {
            cluster.power_off(name);
        }
        let powered_off: Vec<&str> = THREE.into_iter().filter(is_off).collect();
        cluster.rebuild_shared(&config(names), &powered_off).await.unwrap();
        assert_eq!(cluster.simulation.api_servers().into_values().collect::<Vec<_>>(), [true; 2]);

        cluster.power_on(off);
        cluster.converge(names).await;
        assert_eq!(read(&cluster.host(off), CA_KEY), key);
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_is_rebuilt_on_two_reinstalled_machines_and_a_new_one() {
    let cluster = Cluster::shared().await;
    for name in THREE {
        cluster.reinstall(name);
    }
    cluster.power_off("cp0");
    let warnings = cluster.rebuild_shared(&config(&REPLACED), &["cp0"]).await.unwrap();
    assert!(warnings.contains("Snapshot is empty"), "{warnings}");
    assert_eq!(cluster.simulation.api_servers().into_values().collect::<Vec<_>>(), [true; 3]);
    cluster.converge(&REPLACED).await;
}

#[tokio::test(start_paused = true)]
async fn rebuild_with_settings_that_the_state_lacks_is_resumed_after_its_first_node() {
    let hcl = config(&THREE).replace("profiling = false }", "profiling = false, v = 2 }");
    let hcl = hcl.replace("{ tlsCipherSuites", "{ maxPods = 50, tlsCipherSuites");
    let lost = async || {
        let cluster = Cluster::shared().await;
        for name in THREE {
            cluster.reinstall(name);
            cluster.host(name).world().done.clear();
        }
        cluster
    };
    let complete = lost().await;
    complete.rebuild_shared(&hcl, &[]).await.unwrap();
    let prepares_join = |op: &Op| matches!(op, Op::WriteFile { path, .. } if path == CA_KEY);
    let step = complete.host("cp1").world().done.iter().position(prepares_join).unwrap();

    let cluster = lost().await;
    cluster.host("cp1").fault(step, HostFault::Drop);
    cluster.rebuild_shared(&hcl, &[]).await.unwrap_err();
    cluster.apply(&hcl).await.unwrap();
    assert_eq!(cluster.simulation.api_servers().into_values().collect::<Vec<_>>(), [true; 3]);
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn no_node_joins_with_a_setting_that_was_only_uploaded() {
    let hcl = config(&THREE).replace("{ tlsCipherSuites", "{ maxPods = 50, tlsCipherSuites");
    let complete = Cluster::shared().await;
    complete.host("cp0").world().done.clear();
    complete.apply(&hcl).await.unwrap();
    let uploads = |op: &Op| op.to_string().contains("upload-config");
    let upload = complete.host("cp0").world().done.iter().position(uploads).unwrap();

    let interrupted = Cluster::shared().await;
    interrupted.host("cp0").world().done.clear();
    interrupted.host("cp0").fault(upload + 1, HostFault::Drop);
    interrupted.apply(&hcl).await.unwrap_err();
    let edited = Cluster::shared().await;
    edited.simulation.set_config_maps(complete.simulation.config_maps());
    for cluster in [interrupted, edited] {
        assert_eq!(cluster.simulation.config_maps(), complete.simulation.config_maps());
        cluster.reinstall("cp2");
        assert_fails(cluster.apply(&hcl).await, &["maxPods for the kubelets"]);
    }
}

#[tokio::test(start_paused = true)]
async fn plan_that_exposes_the_data_to_kubeadm_reset_warns() {
    const WARNING: &str = "kubeadm reset would delete etcd data";
    let cluster = Cluster::shared().await;
    assert!(!text(&cluster.bench.plan(&config(&REPLACED)).await.diagnostics).contains(WARNING));
    let exposed = config(&THREE).replace("/var/lib/quorate-etcd", "/var/lib/etcd");
    assert!(text(&cluster.bench.apply(&exposed).await.diagnostics).contains(WARNING));
    assert!(!text(&cluster.bench.plan(&exposed).await.diagnostics).contains(WARNING));
}

#[tokio::test(start_paused = true)]
async fn cluster_is_destroyed() {
    let cluster = Cluster::shared().await;
    cluster.bench.run(&config(&THREE), Goal::Destroy, true).await;
    assert!(cluster.simulation.api_servers().is_empty());
    assert!(cluster.simulation.healthy().is_empty());
}

#[tokio::test(start_paused = true)]
async fn overlapping_subnet_is_refused_until_it_is_permanent() {
    let route = b"eth1 0005F40A 00000000 0001 0 0 0 00FFFFFF 0 0 0\n";
    let cluster = Cluster::empty();
    cluster.host("cp2").put("/proc/net/route", 0o444, route);
    for (subnet, overlapped) in [
        ("10.244.0.0/16", "overlaps 10.244.5.0/24, which cp2 has"),
        ("10.0.0.0/16", "overlaps the address 10.0.0.10"),
        ("10.100.0.0/16", "overlaps `networking.serviceSubnet`"),
    ] {
        let hcl = config(&THREE).replace("10.244.0.0/16", subnet);
        assert_fails(cluster.apply(&hcl).await, &[overlapped]);
        assert_eq!(cluster.host("cp0").world().done, []);
    }
    let cluster = Cluster::shared().await;
    cluster.host("cp3").put("/proc/net/route", 0o444, route);
    let planned = cluster.bench.plan(&config(&REPLACED)).await;
    assert!(text(&planned.diagnostics).contains("which cp3 has"));
}

#[tokio::test(start_paused = true)]
async fn virtual_ip_and_runtime_precede_kubeadm() {
    const KEEPALIVED: &str = "keepalived.service";
    let cluster = Cluster::empty();
    let host = cluster.host("cp0");
    let endpoint = "control_plane_endpoint = \"10.0.0.100:6443\"\nencryption_keys";
    let hcl = config(&["cp0"]).replace("encryption_keys", endpoint)
        + &file("examples/virtual-ip/keepalived.hcl");
    crate::nodes::set_fact(&host, "has_container_runtime", false.into());
    host.world().units.insert(KEEPALIVED.to_owned(), None);
    assert_fails(cluster.apply(&hcl).await, &[KEEPALIVED]);
    assert!(host.world().text(crate::fresh_hosts::CONTAINERD).is_some());
    assert!(host.world().text(CA_KEY).is_none());

    host.unit(KEEPALIVED, "inactive", "enabled", &[]);
    cluster.apply(&hcl).await.unwrap();
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}
