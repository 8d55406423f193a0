//! Members on directory hosts only get files, and never take the place of real ones.

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_simulator::fake_hosts;

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, NAMES, assert_converges, hcl, running};

/// Returns a configuration in which these members are on directory hosts.
fn in_directories(bench: &Bench, members: &[(&str, &str)]) -> String {
    let root = format!(r#"root = "{}/hosts/${{each.key}}""#, bench.dir.path().display());
    hcl(members, "").replace(r#"transport = "fake""#, &root).replace("address   = each.key", "")
}

#[tokio::test(start_paused = true)]
async fn members_come_and_go_as_files_and_leave_data_alone() {
    let bench = Bench::new();
    bench.apply(&in_directories(&bench, &ALL[..2])).await;
    let data = bench.dir.path().join("hosts/infra1/var/lib/etcd/member/wal");
    std::fs::create_dir_all(&data).unwrap();

    let others = in_directories(&bench, &ALL[1..3]);
    let planned = bench.apply(&others).await;
    assert_eq!(planned.moves, [""; 0]);
    assert!(!planned.steps.iter().any(|step| step.starts_with("wait")), "{:#?}", planned.steps);
    assert!(bench.read("infra1/etc/kubernetes/manifests/etcd.yaml").contains("infra2=https"));
    assert_eq!(bench.plan(&others).await.changes, [""; 0]);

    bench.run(&others, Goal::Destroy, true).await;
    assert!(data.exists());
}

#[tokio::test(start_paused = true)]
async fn running_members_are_not_replaced_with_files() {
    let (bench, ..) = running(1).await;
    let options = PlanOptions::default;
    let same_name = bench.attempt(&in_directories(&bench, &ALL[..1]), options(), false).await;
    let new_name = bench.attempt(&in_directories(&bench, &ALL[1..2]), options(), false).await;
    for refused in [same_name.err().unwrap(), new_name.err().unwrap()] {
        assert!(refused.contains("Cannot mix directory hosts and real hosts"), "{refused}");
    }
}

#[tokio::test(start_paused = true)]
async fn configuration_that_was_tried_in_directories_bootstraps_on_real_hosts() {
    let (fakes, simulation) = simulated();
    let _hosts = NAMES.map(|name| healthy_host(&fakes, name));
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&in_directories(&bench, &ALL[..3])).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
}
