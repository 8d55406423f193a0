//! `plan` and `status` report the same findings, and their advice works.

use quorate_engine::advice::Quorate;
use quorate_engine::world::Disk;
use quorate_operations::health::checks::{CHECKS, Check};
use quorate_operations::health::report::{Report, Request, report};

use super::super::outages::Outage;
use super::*;
use crate::hosts::member_hosts;
use crate::status::{assert_advice_needs_no_state, status};

async fn systemd(steps: fn(&mut Run) -> ScenarioFuture<'_>) {
    scenario_from(3, |desired| (desired.is_systemd, desired.release) = (true, 2), steps).await;
}

/// Asserts that `status` has exactly these findings, and that a plan reports them if it should.
/// Returns their text.
pub(super) async fn assert_findings(run: &Run, expected: &[&str]) -> String {
    let findings = run.findings().await;
    assert_eq!(Vec::from_iter(findings.iter().map(|of| of.name)), expected, "{findings:?}");
    let planned = run.bench.attempt_with_diagnostics(&run.hcl(), <_>::default(), false).await;
    // The bench drops the warnings of a refused plan, which only blank hosts should cause.
    let planned = planned.inspect_err(|errors| {
        assert!(text(errors).contains("all members is missing"), "{}", text(errors))
    });
    let planned = planned.ok().map(|(planned, _)| planned.diagnostics);
    for (finding, planned) in findings.iter().zip(planned.iter().cycle()) {
        let in_plan = CHECKS.iter().any(|check| check.name == finding.name && check.in_plan);
        let is_reported = planned.iter().any(|of| *of == finding.diagnostic);
        assert_eq!(is_reported, in_plan, "{}", text(planned));
    }
    assert_advice_needs_no_state(&run.bench).await;
    findings
        .into_iter()
        .map(|of| of.diagnostic.detail + &of.diagnostic.help.unwrap().plain())
        .collect()
}

fn disk(megabytes: u64, inodes: u64) -> Disk {
    Disk { free: megabytes * 1_000_000, free_inodes: Some(inodes) }
}

/// `SNAPSHOTS=overwrite` regenerates the table.
#[test]
fn documentation_lists_every_check() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/findings.md");
    let page = std::fs::read_to_string(path).unwrap();
    let rest = page.split_once("|---|---|---|---|\n").unwrap().1;
    let table = rest.split_once("\n\n").unwrap().0;
    let row = |Check { name, severity, in_plan, meaning, .. }: &Check| {
        // The links in a meaning are relative to `docs`.
        let meaning = meaning.replace("](", "](../").replace("](../reference/", "](");
        format!("| `{name}` | {severity:?} | {} | {meaning} |", if *in_plan { "yes" } else { "no" })
    };
    let expected = Vec::from_iter(CHECKS.iter().map(row)).join("\n");
    if std::env::var("SNAPSHOTS").is_ok_and(|action| action == "overwrite") {
        return std::fs::write(path, page.replace(table, &expected)).unwrap();
    }
    assert_eq!(table, expected);
}

#[tokio::test(start_paused = true)]
async fn disk_is_reported_before_it_is_full() {
    systemd(|run| {
        Box::pin(async move {
            for (path, disk, expected) in [
                ("/var/lib/etcd/member/wal", disk(150, 9000), "disk_nearly_full"),
                ("/var/lib/etcd/member/wal", disk(63, 9000), "disk_full"),
                ("/var/lib/etcd", disk(9000, 900), "disk_nearly_full"),
                ("/var/lib/etcd", disk(9000, 0), "disk_full"),
            ] {
                run.hosts[1].world().disks = [(path.to_owned(), disk)].into();
                assert!(assert_findings(run, &[expected]).await.contains(&format!("{path} on h1")));
            }
            run.hosts[1].world().disks = [("/var".to_owned(), disk(9000, 9000))].into();
            assert_findings(run, &[]).await;
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn new_member_on_a_small_disk_is_refused() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            run.desired.data_dir = 1;
            run.hosts[1].world().disks = [("/data".to_owned(), disk(20, 9000))].into();
            assert_refused(run, PlanOptions::default(), "/data/etcd on h1 has 20 MB free").await?;
            run.desired.data_dir = 0;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn move_to_a_small_disk_is_refused() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.desired.data_dir = 1;
            run.hosts[1].world().disks = [("/data".to_owned(), disk(20, 9000))].into();
            assert_refused(run, PlanOptions::default(), "/data/etcd on h1 has 20 MB free").await?;
            run.hosts[1].world().disks = [("/data".to_owned(), disk(9000, 9000))].into();
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn owner_of_copied_data_is_named() {
    systemd(|run| {
        Box::pin(async move {
            run.begin_outage(1, Outage::Crashing);
            let wal = "/var/lib/etcd/member/wal";
            run.hosts[1].world().directories.get_mut(wal).unwrap().1 = "root".to_owned();
            let found = assert_findings(run, &["wrong_owner"]).await;
            assert!(found.contains("to root") && found.ends_with("chown -hR etcd /var/lib/etcd"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn outage_is_stated_with_both_remedies() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            assert_findings(run, &[]).await;
            run.kill_host(1);
            let found = assert_findings(run, &["quorum_lost", "member_down"]).await;
            assert!(found.contains("Bring the hosts back") && found.contains("`quorate restore`"));
            Ok(())
        })
    })
    .await;
}

/// The member's name is not among the configured ones, so it was mistaken for a learner.
#[tokio::test(start_paused = true)]
async fn renamed_member_that_keeps_its_configuration_proves_quorum() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members = [("m0x".to_owned(), placement(0))].into();
            run.desired.keep_existing_config = ["m0x".to_owned()].into();
            run.converge().await?;
            assert_eq!(run.simulation.voters(), ["m0"]);
            assert_findings(run, &[]).await;
            Ok(())
        })
    })
    .await;
}

/// Expired certificates hide the second cluster until the renewal's health check.
#[tokio::test(start_paused = true)]
async fn split_brain_that_a_renewal_reveals_is_resolved_as_status_advises() {
    systemd(|run| {
        Box::pin(async move {
            run.advance_days(400).await;
            run.bootstrap_by_hand(2);
            let renewed = run.apply(Goal::RenewOnly.into(), FOREVER).await?;
            let finding = run.split_brain_behind(&renewed).await;
            assert!(finding.is_some(), "{}", text(&renewed.diagnostics));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn members_without_data_on_reachable_hosts_get_one_account() {
    systemd(|run| {
        Box::pin(async move {
            (1..3).for_each(|host| reinstall(run, host));
            let Report { clusters, findings, .. } = status(&run.bench, &*run.bench.hosts).await;
            let outage = findings.iter().find(|finding| finding.name == "quorum_lost").unwrap();
            assert_eq!(clusters[0].down().len(), 2);
            assert!(clusters[0].down_with_data().is_empty());
            for member in &clusters[0].members[1..] {
                assert_eq!(member.error.as_deref(), Some("has no data"));
                assert!(
                    outage.diagnostic.detail.contains(&format!("{}: has no data", member.name))
                );
            }
            let help = outage.diagnostic.help.as_ref().unwrap();
            assert!(!help.plain().contains("Bring the hosts back"), "{help:?}");
            let advised = Vec::from_iter(help.commands().map(|command| command.subcommand));
            assert_eq!(advised, [Quorate::Restore]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn members_that_reject_queries_are_no_outage() {
    systemd(|run| {
        Box::pin(async move {
            run.simulation.set_rejecting(true);
            assert_findings(run, &["member_down"; 3]).await;
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn blank_hosts_need_an_apply_or_a_snapshot() {
    systemd(|run| {
        Box::pin(async move {
            reinstall(run, 2);
            assert!(assert_findings(run, &["data_missing"]).await.contains("`quorate apply`"));
            run.converge().await?;
            (0..3).for_each(|host| reinstall(run, host));
            assert!(assert_findings(run, &["quorum_lost"]).await.contains("restore latest"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn alarm_and_unstarted_member_are_reported_once() {
    systemd(|run| {
        Box::pin(async move {
            run.simulation.add_by_hand("https://10.0.0.99:2380", true);
            run.simulation.exhaust_quota();
            let found = assert_findings(run, &["nospace_alarm", "member_never_started"]).await;
            assert!(found.contains("`quorate defrag`") && found.contains("etcdctl member remove"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn expiring_certificates_are_reported() {
    systemd(|run| {
        Box::pin(async move {
            run.advance_days(360).await;
            assert_findings(run, &["certificate_expiring"; 3]).await;
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reverted_downgrade_is_reported_and_canceled() {
    systemd(|run| {
        Box::pin(async move {
            run.simulation.enable_downgrade();
            assert_findings(run, &["downgrade_enabled"]).await;
            let started = run.simulation.started();
            run.converge().await?;
            assert_eq!(run.simulation.started(), started);
            assert_findings(run, &[]).await;
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_that_loses_its_data_during_a_downgrade_rejoins() {
    systemd(|run| {
        Box::pin(async move {
            run.desired.release = 1;
            run.apply(target(&run.desired.addr_of("m0")), FOREVER).await?;
            assert_findings(run, &["downgrade_enabled"]).await;
            reinstall(run, 0);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert!(run.simulation.runs_only("3.6.17"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn members_that_a_restore_left_out_are_no_cluster_of_their_own() {
    systemd(|run| {
        Box::pin(async move {
            (0..2).for_each(|host| run.kill_host(host));
            run.restore_from(None, FOREVER).await?;
            (0..2).for_each(|host| reinstall(run, host));
            let request = Request { hosts: member_hosts(&run.bench), ..Request::default() };
            let found = report(&*run.bench.hosts, request).await.findings;
            let has = |name| found.iter().any(|finding| finding.name == name);
            assert!(has("data_missing") && !has("quorum_lost"), "{found:?}");
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn certificate_of_an_external_api_server_is_reported_until_it_is_renewed() {
    async fn about_api_server(run: &Run) -> Vec<&'static str> {
        let certificates =
            run.bench.lock().state().values_of("pki_certificate", &crate::registry());
        let (hosts, now) = (member_hosts(&run.bench), run.bench.env.now);
        let request = Request { hosts, certificates, now, ..<_>::default() };
        let found = report(&*run.bench.hosts, request).await.findings.into_iter();
        let own = found.filter(|of| of.name.contains("certificate") && of.member.is_none());
        own.map(|of| of.name).collect()
    }
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..8).await?;
            run.advance_days(360).await;
            assert_eq!(about_api_server(run).await, ["certificate_expiring"]);
            run.advance_days(10).await;
            assert_eq!(about_api_server(run).await, ["api_server_certificate_expired"]);
            run.converge().await?;
            assert_eq!(about_api_server(run).await, [""; 0]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn clock_that_is_months_behind_is_named() {
    systemd(|run| {
        Box::pin(async move {
            run.simulation.set_clock("h1", -240 * 86_400);
            let found = assert_findings(run, &["member_down", "clock_skew"]).await;
            assert!(found.contains("The clock of m1 is"));
            run.simulation.set_clock("h1", 0);
            Ok(())
        })
    })
    .await;
}

/// An offline plan assumes a healthy cluster, so it must not be compared with a plan of this one.
#[tokio::test(start_paused = true)]
async fn cluster_with_unhealthy_members_is_not_as_recorded() {
    scenario(3, |run| {
        Box::pin(async move {
            assert!(run.is_as_recorded().await);
            run.begin_outage(0, Outage::Crashing);
            assert!(!run.is_as_recorded().await);
            run.recover_all();
            (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
            assert!(!run.is_as_recorded().await);
            Ok(())
        })
    })
    .await;
}
