//! Tests that a certificate is reported as expiring only if `apply -renew-only` renews it.

use quorate_engine::scope::Goal;

use crate::fixture::Fixture;
use crate::members::{ALL, NAMES, hcl, running};
use crate::nodes::{config, status};
use crate::{Bench, NOW};

const HOUR: i64 = 3600;
const API_SERVER_CERT: &str = "/etc/kubernetes/pki/apiserver.crt";

#[derive(Debug, PartialEq)]
enum Urgency {
    NotDue,
    Renewed,
    RenewedAndReported,
}

async fn urgency(bench: &Bench, hcl: &str) -> Urgency {
    let findings = status(bench).await.findings;
    let is_reported = findings.iter().any(|finding| finding.name.ends_with("certificate_expiring"));
    let (planned, _) = bench.run(hcl, Goal::RenewOnly, false).await;
    if planned.steps.is_empty() {
        assert!(!is_reported, "nothing is renewed: {findings:?}");
        return Urgency::NotDue;
    }
    if is_reported { Urgency::RenewedAndReported } else { Urgency::Renewed }
}

#[tokio::test(start_paused = true)]
async fn kubeadm_certificate_that_is_shorter_than_configured_is_renewed_once() {
    let (mut bench, hosts, simulation) = running(1).await;
    let hcl = config("");
    bench.apply(&hcl).await;
    bench.advance_clock(60);
    simulation.set_time(bench.env.now);
    hosts[1].world().put_certificate(API_SERVER_CERT, NOW..NOW + 48 * HOUR);
    assert_eq!(urgency(&bench, &hcl).await, Urgency::RenewedAndReported);
    bench.run(&hcl, Goal::RenewOnly, true).await;
    assert_eq!(urgency(&bench, &hcl).await, Urgency::NotDue);
}

#[tokio::test(start_paused = true)]
async fn kubeadm_certificate_that_is_meant_to_be_short_is_due_only_near_its_end() {
    let (bench, hosts, _) = running(1).await;
    let hcl = config(r#"cluster_configuration = { certificateValidityPeriod = "48h" }"#);
    bench.apply(&hcl).await;
    for (hours_left, expected) in [
        (48, Urgency::NotDue),
        (15, Urgency::NotDue),
        (14, Urgency::Renewed),
        (7, Urgency::RenewedAndReported),
    ] {
        let end = NOW + hours_left * HOUR;
        hosts[1].world().put_certificate(API_SERVER_CERT, end - 48 * HOUR..end);
        assert_eq!(urgency(&bench, &hcl).await, expected, "{hours_left}");
    }
}

#[tokio::test(start_paused = true)]
async fn member_certificate_is_renewed_and_reported_by_its_configured_window() {
    // Both inputs leave 30 hours for the renewal of a certificate that was issued for a year.
    for input in ["renew_before_hours = 30", "certificate_validity_hours = 100"] {
        let (mut bench, _, simulation) = running(1).await;
        let hcl = hcl(&ALL[..1], input);
        bench.apply(&hcl).await;
        for (hours_left, expected) in
            [(31, Urgency::NotDue), (16, Urgency::Renewed), (14, Urgency::RenewedAndReported)]
        {
            bench.advance_clock(NOW + (365 * 24 - hours_left) * HOUR - bench.env.now);
            simulation.set_time(bench.env.now);
            assert_eq!(urgency(&bench, &hcl).await, expected, "{input}, {hours_left}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn member_certificate_that_is_shorter_than_configured_is_renewed_once() {
    let short = hcl(&ALL[..1], "certificate_validity_hours = 48");
    let (bench, _, _) = Fixture::new(&NAMES, &short).await.copy();
    assert_eq!(urgency(&bench, &short).await, Urgency::NotDue);
    let yearly = hcl(&ALL[..1], "");
    let notes = bench.apply(&yearly).await.notes.join("\n");
    assert!(notes.contains("expires in 2 days, less than 30% of validity_hours"), "{notes}");
    assert_eq!(urgency(&bench, &yearly).await, Urgency::NotDue);
}
