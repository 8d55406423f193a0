//! Tests CA rotation, which takes three plans, none of which can be skipped.

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_simulator::fake_hosts;
use quorate_transport::fake::HostFault;

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, assert_converges, hcl};

const NAMES: [&str; 3] = ["infra0", "infra1", "infra2"];

fn trusting(names: &str) -> String {
    hcl(&ALL[..3], &format!("certificate_authorities = [{names}]"))
}

#[tokio::test(start_paused = true)]
async fn ca_is_rotated_in_three_steps() {
    let (fakes, simulation) = simulated();
    ALL.iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&hcl(&ALL[..3], "")).await;
    let refused_for = async |names: &str, why: &str| {
        let Err(error) = bench.attempt(&trusting(names), PlanOptions::default(), true).await else {
            panic!("{names} is planned");
        };
        assert!(error.contains(why), "{error}");
    };
    let refused = async |names| refused_for(names, "Cannot rotate the CA in one step").await;
    let started = simulation.started();
    refused("\"next\"").await;
    refused("\"next\", \"etcd-ca\"").await;
    assert_converges(&bench, &simulation, &trusting("\"etcd-ca\", \"next\""), &NAMES).await;
    assert_eq!(simulation.started(), started + 3);
    refused_for("\"next\"", "Certificates from the old CA are still in use").await;
    assert_converges(&bench, &simulation, &trusting("\"next\", \"etcd-ca\""), &NAMES).await;
    assert_eq!(simulation.started(), started + 3);
    assert_converges(&bench, &simulation, &trusting("\"next\""), &NAMES).await;
    assert_eq!(simulation.started(), started + 6);
    refused("\"third\"").await;

    // A revert of the last step trusts the same CA again, which can no longer sign.
    refused_for("\"etcd-ca\"", "The CA has no key").await;
    let reverted = trusting("\"next\", \"etcd-ca\"");
    let warnings = crate::text(&bench.plan(&reverted).await.diagnostics);
    assert!(warnings.contains("Removed CA is trusted again"), "{warnings}");
    assert_converges(&bench, &simulation, &reverted, &NAMES).await;
    assert_eq!(simulation.started(), started + 9);
}

/// A host that was down while certificates were reissued still has the old ones, so the last step
/// would lock it out.
#[tokio::test(start_paused = true)]
async fn host_that_missed_second_step_is_reported() {
    let (fakes, simulation) = simulated();
    ALL.iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let bench = Bench::with(fake_hosts(fakes.clone()));
    bench.apply(&hcl(&ALL[..3], "")).await;
    bench.apply(&trusting("\"etcd-ca\", \"next\"")).await;
    fakes.host("infra2").world().fault = Some((0, HostFault::Unreachable));
    let second = trusting("\"next\", \"etcd-ca\"");
    bench.try_run(&second, Goal::Converge, true).await;
    fakes.host("infra2").world().fault = None;
    let last = trusting("\"next\"");
    let Err(error) = bench.attempt(&last, PlanOptions::default(), true).await else {
        panic!("planned")
    };
    assert!(error.contains("Certificates from the old CA are still in use"), "{error}");
    assert!(error.contains("in use on infra2: module.etcd.pki_certificate."), "{error}");
    assert_converges(&bench, &simulation, &second, &NAMES).await;
    assert_converges(&bench, &simulation, &last, &NAMES).await;
}

/// No member accepts an expired CA, so a gradual rotation would only take longer.
#[tokio::test(start_paused = true)]
async fn expired_ca_is_rotated_in_one_step() {
    let (fakes, simulation) = simulated();
    ALL.iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let mut bench = Bench::with(fake_hosts(fakes));
    bench.apply(&hcl(&ALL[..3], "")).await;
    bench.advance_clock(11 * 365 * 86_400);
    let planned = bench.apply(&trusting("\"next\"")).await;
    assert!(
        planned.warnings.contains("Replacing an expired CA in one step"),
        "{}",
        planned.warnings
    );
    assert_eq!(simulation.voters(), NAMES);
    assert_eq!(bench.plan(&trusting("\"next\"")).await.changes, [""; 0]);
}

/// The members record the CAs that they have loaded, so they restart although no name changes.
#[tokio::test(start_paused = true)]
async fn expired_ca_is_replaced_under_its_own_name() {
    let (fakes, simulation) = simulated();
    ALL.iter().for_each(|(name, _)| drop(healthy_host(&fakes, name)));
    let mut bench = Bench::with(fake_hosts(fakes));
    let hcl = hcl(&ALL[..3], "");
    bench.apply(&hcl).await;
    bench.advance_clock(11 * 365 * 86_400);
    simulation.set_time(bench.env.now);
    let started = simulation.started();
    let replace = ["module.etcd.pki_ca.this[\"etcd-ca\"]".parse().unwrap()].into();
    let options = PlanOptions { replace, ..PlanOptions::default() };
    let (_, outcome) = bench.attempt(&hcl, options, true).await.unwrap();
    assert!(outcome.as_ref().unwrap().is_complete(), "{outcome:?}");
    assert_eq!(simulation.started(), started + 3);
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
}

#[tokio::test]
async fn ca_keeps_its_key_when_count_is_added_or_removed() {
    let ca =
        |count| format!("resource \"pki_ca\" \"a\" {{\nalgorithm = \"ECDSA-P256\"\n{count}\n}}");
    let bench = crate::Bench::new();
    bench.apply(&ca("")).await;
    for count in ["count = 1", ""] {
        assert_eq!(bench.apply(&ca(count)).await.changes, [""; 0]);
    }
}
