//! Tests clusters after `etcdctl auth enable`. They run etcd 3.6.5, which also denies status
//! requests to users without the role root.

use quorate_engine::diag::{Diagnostic, Severity};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_operations::restore::Request;

use crate::Planned;
use crate::members::{ALL, NAMES, assert_converges, hcl, running, running_services, with_systemd};
use crate::restore_command::Session;
use crate::status::status;

const HEALTHCHECK: &str = "kube-etcd-healthcheck-client";
const CHANGE: &str = "extra_args = { log-level = \"debug\" }";

fn denial(planned: &Planned) -> Option<&Diagnostic> {
    planned.diagnostics.iter().find(|found| found.summary == "Missing etcd permissions")
}

fn commands(user: &str) -> String {
    format!(
        "\n  etcdctl --user=root user add {user} --no-password\
         \n  etcdctl --user=root user grant-role {user} root"
    )
}

#[tokio::test(start_paused = true)]
async fn plan_and_status_print_the_commands_that_grant_access() {
    let (bench, _, simulation) = running(3).await;
    simulation.enable_auth();
    let planned = bench.plan(&hcl(&ALL[..3], "")).await;
    let finding = denial(&planned).unwrap();
    let help = finding.help.as_ref().unwrap().plain();
    assert!(help.contains(&commands(HEALTHCHECK)), "{help}");
    // <https://github.com/etcd-io/etcd/issues/9420>
    assert!(help.contains("\n  quorate cert issue root -valid-for=1h\n  etcdctl "), "{help}");

    let report = status(&bench, &*bench.hosts).await;
    let names: Vec<_> = report.findings.iter().map(|finding| finding.name).collect();
    assert_eq!(names, ["permissions_missing"]);
    assert_eq!(report.findings[0].diagnostic.help, finding.help);
    assert_eq!((report.clusters[0].healthy(), report.clusters[0].down()), (3, vec![]));

    simulation.grant_root(HEALTHCHECK);
    assert_eq!(denial(&bench.plan(&hcl(&ALL[..3], "")).await), None);
    assert_eq!(status(&bench, &*bench.hosts).await.findings, []);
}

#[tokio::test(start_paused = true)]
async fn members_change_only_once_access_is_granted() {
    let (bench, _, simulation) = running(3).await;
    simulation.enable_auth();
    let started = simulation.started();
    let changes = [(3, CHANGE), (4, ""), (2, "")];
    for (members, more) in changes {
        let next = hcl(&ALL[..members], more);
        let Err(refused) = bench.attempt(&next, PlanOptions::default(), true).await else {
            panic!("planned {members} members")
        };
        assert!(refused.contains("denies access"), "{refused}");
    }
    assert_eq!(simulation.started(), started);
    simulation.grant_root(HEALTHCHECK);
    for (members, more) in changes {
        assert_converges(&bench, &simulation, &hcl(&ALL[..members], more), &NAMES[..members]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_without_access() {
    let (mut bench, _, simulation) = running(3).await;
    simulation.enable_auth();
    bench.advance_clock(350 * 86_400);
    let renewal = bench.attempt(&hcl(&ALL[..3], ""), Goal::RenewOnly.into(), true).await;
    let (planned, outcome) = renewal.unwrap();
    assert!(!planned.changes.is_empty() && outcome.unwrap().is_complete());
}

/// Under systemd, Quorate presents each member's own certificate.
#[tokio::test(start_paused = true)]
async fn each_systemd_member_needs_its_own_user() {
    let (bench, _, simulation) = running_services(3).await;
    let config = with_systemd(&hcl(&ALL[..3], ""));
    simulation.enable_auth();
    simulation.grant_root("infra1");
    let planned = bench.plan(&config).await;
    let help = denial(&planned).unwrap().help.as_ref().unwrap().plain();
    assert!(help.contains(&(commands("infra0") + &commands("infra2"))), "{help}");
}

/// Members that deny status requests would otherwise appear to have lost quorum.
#[tokio::test(start_paused = true)]
async fn restore_is_refused_without_access() {
    let (bench, _, simulation) = running(3).await;
    simulation.enable_auth();
    let session = &mut Session::default();
    assert!(!bench.run_restore(&hcl(&ALL[..3], ""), |_| Request::default(), session).await);
    let found = Vec::from_iter(session.diagnostics.iter().map(|of| (of.severity, of.summary)));
    assert_eq!(found, [(Severity::Error, "Missing etcd permissions")]);
}
