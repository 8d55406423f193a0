//! Tests that members of a cluster that never had quorum can be changed, moved and removed freely.

use std::sync::Arc;

use quorate_engine::scope::PlanOptions;
use quorate_engine::world::{Content, Op};
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::fake::{Fake, HostFault};

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, assert_converges, hcl};

/// Runs a first apply of three members that succeeds only on these hosts.
async fn half_bootstrapped(works: &[usize]) -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>) {
    let (fakes, simulation) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name)).to_vec();
    let bench = Bench::with(fake_hosts(fakes));
    let broken = || (0..3).filter(|index| !works.contains(index));
    broken().for_each(|index| hosts[index].fault(0, HostFault::Fail));
    let (_, outcome) =
        bench.attempt(&hcl(&ALL[..3], ""), PlanOptions::default(), true).await.unwrap();
    assert!(!outcome.unwrap().is_complete());
    broken().for_each(|index| hosts[index].world().fault = None);
    (bench, hosts, simulation)
}

#[tokio::test(start_paused = true)]
async fn waiting_member_is_bootstrapped_with_new_peers() {
    for (members, voters) in [
        (&[ALL[0]][..], &["infra0"][..]),
        (&[ALL[0], ALL[3], ALL[4]], &["infra0", "infra3", "infra4"]),
        (&ALL[..3], &["infra0", "infra1", "infra2"]),
    ] {
        let (bench, _, simulation) = half_bootstrapped(&[0]).await;
        assert_converges(&bench, &simulation, &hcl(members, ""), voters).await;
    }
}

#[tokio::test(start_paused = true)]
async fn initial_member_that_never_started_is_removed() {
    let (bench, _, simulation) = half_bootstrapped(&[0, 1]).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[..2], ""), &["infra0", "infra1"]).await;
}

#[tokio::test(start_paused = true)]
async fn first_pods_stop_quickly_and_restart_one_after_another() {
    let (fakes, simulation) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name));
    let bench = Bench::with(fake_hosts(fakes));
    let config = hcl(&ALL[..3], "wait_timeout = 600");
    let steps = bench.plan(&config).await.steps;
    let waits: Vec<&String> = steps.iter().filter(|step| step.contains("listens for")).collect();
    assert_eq!(
        waits,
        [
            "wait until the pod has stopped and infra0 listens for its peers (at most 8 s)",
            "wait until the pod has stopped and infra1 listens for its peers (at most 8 s)",
        ]
    );

    assert_converges(&bench, &simulation, &config, &["infra0", "infra1", "infra2"]).await;
    let mut has_grace_period = Vec::new();
    for op in &hosts[0].world().done {
        if let Op::WriteFile { path, content: Content::Plain(text), .. } = op
            && path.ends_with("/etcd.yaml")
        {
            has_grace_period.push(String::from_utf8_lossy(text).contains("terminationGrace"));
        }
    }
    assert_eq!(has_grace_period, [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn saved_plan_that_names_earlier_data_can_be_applied() {
    let (fakes, _) = simulated();
    healthy_host(&fakes, "infra0").put("/var/backups/etcd/etcd-20251228T020000Z.db", 0o600, b"");
    let bench = Bench::with(fake_hosts(fakes));
    let pending = bench.make_plan(&hcl(&ALL[..1], ""), &PlanOptions::default()).await.unwrap();
    let saved = bench.save_plan(pending);
    assert!(String::from_utf8_lossy(&saved).contains("etcd-20251228T020000Z.db"));
    let (_, outcome) = bench.apply_plan(bench.load_plan(&saved).unwrap()).await.unwrap();
    assert!(outcome.is_complete(), "{outcome:?}");
}
