//! Tests the modules on hosts with simulated services: the kubelet unit, etcd and health checks.

use std::sync::Arc;

use quorate_engine::scope::Goal;
use quorate_engine::world::Op;
use quorate_simulator::fake_hosts;
use quorate_transport::fake::Fake;

use crate::Bench;
use crate::cluster::{HOSTS, MEMBERS, healthy_host, simulated};
use crate::members::{self, ALL, NAMES, assert_converges, with_systemd};

fn hcl(extra: &str) -> String {
    format!(
        r#"{HOSTS}
        module "etcd" {{
          source  = "builtin:etcd-static-pod"
          members = local.members
          hosts   = data.host.fake
          {extra}
        }}
        output "id" {{ value = module.etcd.cluster_id }}
        "#
    )
}

/// Returns a bench with a healthy host for a one-member cluster.
pub(crate) fn single_host(name: &str) -> (Bench, Arc<Fake>) {
    let (fakes, _) = simulated();
    let host = healthy_host(&fakes, name);
    healthy_host(&fakes, "node1");
    (Bench::with(fake_hosts(fakes)), host)
}

fn writes(host: &Fake) -> usize {
    let world = host.world();
    world.done.iter().filter(|op| matches!(op, Op::WriteFile { .. })).count()
}

#[tokio::test(start_paused = true)]
async fn cluster_is_created_updated_and_destroyed() {
    let (fakes, _) = simulated();
    let hosts = MEMBERS.map(|(name, _)| healthy_host(&fakes, name));
    let bench = Bench::with(fake_hosts(fakes));
    let first = bench.apply(&hcl("")).await;
    assert_eq!(first.changes.len(), 3 * 7 + 2);
    let again = bench.plan(&hcl("")).await;
    assert_eq!(again.changes, [""; 0]);
    // A CA file, four key pairs, kubelet's drop-in and config, and the manifest
    // for the bootstrap, to end it, and after it.
    assert_eq!(hosts.each_ref().map(|host| writes(host)), [14; 3]);

    let changed = hcl("extra_args = { log-level = \"debug\" }");
    let planned = bench.apply(&changed).await;
    let waits = planned.steps.iter().filter(|step| step.starts_with("wait until")).count();
    assert_eq!(waits, 9, "{:#?}", planned.steps);
    assert_eq!(bench.plan(&changed).await.changes, [""; 0]);

    bench.run(&changed, Goal::Destroy, true).await;
    for host in &hosts {
        let world = host.world();
        assert!(world.files.is_empty(), "{:?}", world.files.keys());
        assert_eq!(world.units["kubelet.service"].as_ref().unwrap().active, "inactive");
    }
}

/// A plan that restarts members warns too, because raising the quota does not clear the alarm.
#[tokio::test(start_paused = true)]
async fn every_plan_warns_about_full_database() {
    let (fakes, simulation) = simulated();
    MEMBERS.iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&hcl("")).await;
    simulation.exhaust_quota();
    let larger = hcl("extra_args = { quota-backend-bytes = \"8589934592\" }");
    for hcl in [&hcl(""), &larger, &larger] {
        let planned = bench.apply(hcl).await;
        assert_eq!(planned.warnings.matches("etcd database is full").count(), 1);
        let (_, amounts) = planned.warnings.split_once("would free").unwrap();
        for (name, _) in MEMBERS {
            assert!(amounts.contains(&format!(" on {name}")), "{amounts}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn refused_upgrade_names_the_input_in_use() {
    for (module, input, setting) in [
        ("static-pod", "etcd_version", r#""3.5.36""#),
        ("static-pod", "image", r#""registry.k8s.io/etcd:3.5.36-0""#),
        ("systemd", "etcd_version", r#""3.5.36""#),
        ("systemd", "binary_version", "\"3.5.36\"\n packages = []"),
    ] {
        let (fakes, _) = simulated();
        for (name, _) in MEMBERS {
            healthy_host(&fakes, name).put("/usr/local/bin/etcd", 0o755, b"etcd 3.5.36");
        }
        let bench = Bench::with(fake_hosts(fakes));
        let old = hcl(&format!("{input} = {setting}")).replace("static-pod", module);
        bench.apply(&old).await;
        let new = old.replace("3.5.36", "3.7.4");
        let refused = bench.attempt_with_diagnostics(&new, Goal::Converge.into(), false).await;
        let why = crate::text(&refused.err().unwrap());
        assert!(why.contains(&format!("first: set `{input}`, and apply.")), "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn down_member_causes_warning_but_no_change() {
    let (fakes, simulation) = simulated();
    MEMBERS.iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&hcl("")).await;
    simulation.kill("infra1");
    let planned = bench.plan(&hcl("")).await;
    assert_eq!(planned.changes, [""; 0]);
    assert!(planned.warnings.contains("infra1 is not running."), "{}", planned.warnings);
}

#[tokio::test(start_paused = true)]
async fn unmanaged_binaries_move_to_a_release_in_a_rolling_restart() {
    let (fakes, simulation) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name));
    hosts.iter().for_each(|host| host.put("/usr/local/bin/etcd", 0o755, b"etcd 3.6.4"));
    let bench = Bench::with(fake_hosts(fakes));
    let release = with_systemd(&members::hcl(&ALL[..3], ""));
    let unmanaged = "packages = []\n binary_version = \"3.6.4\"";
    bench.apply(&release.replace("etcd_version = \"3.6.5\"", unmanaged)).await;
    assert!(simulation.runs_only("3.6.4"));
    simulation.forget_quorum_losses();
    assert_converges(&bench, &simulation, &release, &NAMES[..3]).await;
    assert!(simulation.runs_only("3.6.5"));
    assert_eq!(hosts[0].world().text("/usr/local/bin/etcd"), Some("etcd 3.6.4"));

    // /usr may be read-only.
    let elsewhere = with_systemd(&members::hcl(&ALL[..3], "binaries_dir = \"/opt/bin\""));
    assert_eq!(bench.apply(&elsewhere).await.moves, [""; 0]);
    let has = |path| hosts[0].world().text(path).is_some();
    assert_eq!(["/usr/local/bin/etcdctl", "/opt/bin/etcdctl"].map(has), [false, true]);

    let moved = with_systemd(&members::hcl(&ALL[..3], "install_dir = \"/srv\""));
    assert_converges(&bench, &simulation, &moved, &NAMES[..3]).await;
    assert_eq!(["/opt/etcd-v3.6.5/etcd", "/srv/etcd-v3.6.5/etcd"].map(has), [false, true]);
}
