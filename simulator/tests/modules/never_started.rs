//! Tests a manually added member that is not in the configuration and never started. It is removed
//! before any change that reduces availability.

use quorate_engine::scope::PlanOptions;

use crate::members::{ALL, NAMES, assert_converges, hcl, running};
use crate::nodes::{finding, status};

const URL: &str = "https://10.77.0.99:2380";

fn replace(name: &str) -> PlanOptions {
    let addr = format!("module.etcd.etcd_static_pod.member[{name:?}]").parse().unwrap();
    PlanOptions { replace: [addr].into(), ..PlanOptions::default() }
}

#[tokio::test(start_paused = true)]
async fn unstarted_member_is_removed_before_replacement() {
    for is_learner in [true, false] {
        let (bench, _, simulation) = running(3).await;
        simulation.add_by_hand(URL, is_learner);
        let rest = hcl(&ALL[..3], "");
        let (planned, outcome) = bench.attempt(&rest, replace("infra2"), true).await.unwrap();
        assert!(outcome.unwrap().is_complete(), "{:#?}", planned.steps);
        let named: Vec<usize> = (planned.steps.iter().enumerate())
            .filter(|(_, step)| step.contains(URL) && step.contains("never started"))
            .map(|(index, _)| index)
            .collect();
        assert_eq!(named, [0], "{:#?}", planned.steps);
        assert!(!simulation.describe().contains("  learner"), "{}", simulation.describe());
        assert_converges(&bench, &simulation, &rest, &NAMES[..3]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn unstarted_member_is_removed_before_restart_join_or_leave() {
    let changed = hcl(&ALL[..3], "extra_args = { log-level = \"debug\" }");
    for is_learner in [true, false] {
        for (next, voters) in [(&changed, 3), (&hcl(&ALL[..4], ""), 4), (&hcl(&ALL[..2], ""), 2)] {
            let (bench, _, simulation) = running(3).await;
            simulation.add_by_hand(URL, is_learner);
            assert_converges(&bench, &simulation, next, &NAMES[..voters]).await;
            assert_eq!(bench.plan(next).await.warnings, "");
        }
    }
}

/// A member that is down is started first, because without it there is no quorum for a removal.
#[tokio::test(start_paused = true)]
async fn unstarted_member_does_not_block_starting_down_member() {
    let (bench, hosts, simulation) = running(3).await;
    simulation.add_by_hand(URL, false);
    simulation.kill("infra2");
    hosts[2].world().files.remove("/etc/kubernetes/manifests/etcd.yaml");
    simulation.revive("infra2");
    let (planned, outcome) =
        bench.attempt(&hcl(&ALL[..3], ""), PlanOptions::default(), true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert!(!planned.steps.iter().any(|step| step.contains(URL)), "{:#?}", planned.steps);
    let changed = hcl(&ALL[..3], "extra_args = { log-level = \"debug\" }");
    assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
}

#[tokio::test(start_paused = true)]
async fn unknown_member_that_started_is_not_removed() {
    let (bench, _, simulation) = running(3).await;
    simulation.add_by_hand(URL, true);
    simulation.start_by_hand(URL, "old");
    let (started, before) = (simulation.started(), simulation.describe());
    for (next, options) in
        [(hcl(&ALL[..3], ""), replace("infra2")), (hcl(&ALL[..4], ""), PlanOptions::default())]
    {
        let Err(refused) = bench.attempt(&next, options, true).await else { panic!("planned") };
        assert!(refused.contains("etcd cluster already has a learner"), "{refused}");
        assert!(refused.contains("old (") && refused.contains(URL), "{refused}");
    }
    assert_eq!((simulation.started(), simulation.describe()), (started, before));
    // The learner does not block a rolling restart.
    let changed = hcl(&ALL[..3], "extra_args = { log-level = \"debug\" }");
    assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
    assert!(simulation.describe().contains("old learner=true"));
}

#[tokio::test(start_paused = true)]
async fn empty_plan_only_warns_about_unstarted_member() {
    for is_learner in [true, false] {
        let (bench, _, simulation) = running(3).await;
        let rest = hcl(&ALL[..3], "");
        assert_eq!(bench.plan(&rest).await.warnings, "");
        simulation.add_by_hand(URL, is_learner);
        let before = simulation.describe();
        let planned = bench.apply(&rest).await;
        assert_eq!(planned.changes, [""; 0]);
        assert!(planned.warnings.contains("Member was added but never started"));
        assert!(planned.warnings.contains(URL), "{}", planned.warnings);
        assert_eq!(simulation.describe(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn status_advises_a_removal_only_while_there_is_quorum() {
    for (members, advice) in [(3, "etcdctl member remove"), (1, "quorate restore")] {
        let (bench, _, simulation) = running(members).await;
        simulation.add_by_hand(URL, false);
        let report = status(&bench).await;
        assert!(
            finding(&report, "member_never_started").contains(advice),
            "{:#?}",
            report.findings
        );
        let mut help = report.findings.iter().filter_map(|found| found.diagnostic.help.as_ref());
        assert_eq!(help.any(|help| help.plain().contains("member remove")), members == 3);
    }
}
