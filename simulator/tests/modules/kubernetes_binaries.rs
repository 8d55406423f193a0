//! Tests the move from packages to Quorate's Kubernetes binaries, and their repair.

use quorate_engine::scope::Goal;
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;

use crate::control_plane::read;
use crate::reconfiguration::{Cluster, assert_contains, config};

const VERSION: &str = r#"kubernetes_version = "1.34.1""#;
const KUBELET: &str = "/usr/local/bin/kubelet";
const DROP_IN: &str = "/usr/local/lib/systemd/system/kubelet.service.d/11-quorate.conf";

#[tokio::test(start_paused = true)]
async fn declaring_the_version_moves_each_node_from_its_packages() {
    let cluster = Cluster::new().await;
    let manifest = read(&cluster.hosts[1], API_SERVER);
    let (real, offline) = cluster.bench.both_reviews(&config(VERSION)).await;
    assert_eq!(real, offline);
    let turns = cluster.bench.plan(&config(VERSION)).await.disruptions;
    assert_eq!(
        turns.iter().map(|turn| turn.description()).collect::<Vec<_>>(),
        ["cp0", "cp1", "worker0"].map(|node| format!("{node} restarts kubelet"))
    );
    cluster.converge(&config(VERSION)).await;
    for host in &cluster.hosts[1..4] {
        assert_eq!(read(host, KUBELET), "kubelet v1.34.1\n");
        assert_contains(&read(host, DROP_IN), KUBELET);
    }
    assert_eq!(read(&cluster.hosts[1], API_SERVER), manifest);

    for path in [KUBELET, DROP_IN, "/usr/local/bin/kubeadm"] {
        let intact = read(&cluster.hosts[2], path);
        cluster.hosts[2].put(path, 0o755, b"");
        let notes = cluster.converge(&config(VERSION)).await;
        assert_eq!(notes, "install Quorate's Kubernetes 1.34.1 on cp1");
        assert_eq!(read(&cluster.hosts[2], path), intact);
    }

    // Without the version, the nodes keep what they run.
    cluster.converge(&config("")).await;
    assert_eq!(read(&cluster.hosts[1], KUBELET), "kubelet v1.34.1\n");
}

#[tokio::test(start_paused = true)]
async fn failed_move_returns_to_the_packages_even_after_a_kill() {
    let broken =
        config(&format!("{VERSION}\nkubelet_configuration = {{ providerID = \"broken\" }}"));
    let complete = Cluster::new().await;
    complete.try_apply(&broken, Goal::Converge).await;
    let steps = complete.hosts[1].world().done.len();
    for step in (0..steps).step_by(4) {
        let mut cluster = Cluster::new().await;
        cluster.hosts[1].fault(step, HostFault::Drop);
        cluster.try_apply(&broken, Goal::Converge).await;
        cluster.pass(60);
        let (_, outcome) = cluster.try_apply(&broken, Goal::Converge).await;
        assert_contains(&outcome.failed[0].1.detail, "The change was rolled back");
        for host in &cluster.hosts[1..4] {
            let world = host.world();
            assert_eq!([KUBELET, DROP_IN].map(|path| world.text(path)), [None; 2], "step {step}");
        }
        cluster.assert_serving();
    }
}

#[tokio::test(start_paused = true)]
async fn packages_of_running_nodes_are_neither_downgraded_nor_uninstalled() {
    let with_pin = |pin: &str| {
        config("")
            + &format!(
                r#"
            module "prepared" {{
              source           = "builtin:host-preparation"
              hosts            = data.host.node
              packages         = ["kubelet"]
              package_versions = {{ kubelet = "{pin}" }}
            }}"#
            )
    };
    let cluster = Cluster::new().await;
    cluster.converge(&with_pin("1.33.4-1.1")).await;
    for host in &cluster.hosts[1..4] {
        host.world().packages.insert("kubelet".into(), "1.34.1-1.1".into());
    }
    let refused = cluster.refusal(&with_pin("1.33.4-1.1")).await;
    assert_contains(&refused, "Cannot downgrade Kubernetes packages");
    assert_contains(&refused, r#"Set `kubelet = "1.34.1-1.1"` in `package_versions`"#);
    assert_eq!(cluster.bench.apply(&with_pin("1.34.1-1.1")).await.steps, [""; 0]);

    cluster.converge(&config(VERSION)).await;
    assert!(cluster.hosts[1].world().packages.contains_key("kubelet"));
}
