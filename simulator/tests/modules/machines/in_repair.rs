//! A worker that the operator has drained and switched off.

use quorate_engine::diag::Severity;
use quorate_engine::scope::{Goal, PlanOptions};

use super::{Cluster, assert_fails, reboot, with_runtime, without};
use crate::nodes::{finding, status};

impl Cluster {
    async fn with_worker_in_repair() -> Cluster {
        let cluster = Cluster::running().await;
        cluster.simulation.workload(|workload| workload.cordon("worker1"));
        cluster.power_off("worker1");
        cluster
    }

    /// Applies, and returns how the one unreachable host is reported.
    async fn severity_of_missing_host(&self, hcl: &str) -> Severity {
        let options = PlanOptions::default();
        let (_, outcome) = self.bench.attempt(hcl, options.clone(), true).await.unwrap();
        let outcome = outcome.unwrap();
        assert!(outcome.is_complete(), "{outcome:?}");
        let [missing] = &outcome.unreached[..] else { panic!("one host is missing") };
        missing.diagnostic(&options).severity
    }
}

#[tokio::test(start_paused = true)]
async fn apply_only_warns_about_it_and_changes_the_other_machines() {
    let cluster = Cluster::with_worker_in_repair().await;
    assert_eq!(cluster.severity_of_missing_host(&with_runtime("new")).await, Severity::Warning);
    cluster.power_on("worker1");
    cluster.apply(&with_runtime("new")).await.unwrap();
    cluster.assert_runtimes_have("new");
    assert_eq!(cluster.cordoned(), ["worker1"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_worker_with_the_cordon_of_the_operator_is_in_repair() {
    let uncordoned = Cluster::running().await;
    uncordoned.power_off("worker1");
    let control_plane = Cluster::running().await;
    control_plane.simulation.workload(|workload| workload.cordon("cp1"));
    control_plane.power_off("cp1");
    let not_back = Cluster::running().await;
    not_back.host("worker1").world().fails_to_boot = true;
    assert!(not_back.roll(reboot(&["worker1"])).await.is_err());
    for cluster in [uncordoned, control_plane, not_back] {
        assert_eq!(cluster.severity_of_missing_host(&with_runtime("new")).await, Severity::Error);
        assert_fails(cluster.roll(reboot(&[])).await, &["Node is not available"]);
    }
}

#[tokio::test(start_paused = true)]
async fn reboot_leaves_it_out_unless_it_is_named() {
    let cluster = Cluster::with_worker_in_repair().await;
    assert_eq!(cluster.plan(reboot(&[])).await.unwrap().in_repair, ["worker1".into()]);
    cluster.roll(reboot(&[])).await.unwrap();
    assert_eq!(cluster.reboots(), [1, 1, 1, 1, 0]);
    assert_fails(cluster.roll(reboot(&["worker1"])).await, &["Node is not available"]);
}

#[tokio::test(start_paused = true)]
async fn status_has_no_finding_for_it_but_has_one_for_a_worker_without_the_cordon() {
    let cluster = Cluster::with_worker_in_repair().await;
    cluster.power_off("worker0");
    let report = status(&cluster.bench).await;
    for name in ["node_not_ready", "node_not_checked"] {
        assert!(finding(&report, name).contains("worker0"), "{name}: {:?}", report.findings);
    }
    assert!(!format!("{:?}", report.findings).contains("worker1"), "{:?}", report.findings);
}

#[tokio::test(start_paused = true)]
async fn destroy_still_needs_it() {
    let cluster = Cluster::with_worker_in_repair().await;
    let destroy = cluster.bench.attempt(&without(&[]), Goal::Destroy.into(), true).await;
    assert_fails(destroy, &["worker1"]);
}
