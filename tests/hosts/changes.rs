//! Rotates the CA, replaces a failed host and changes host addresses on a cluster under write load.

use std::fs;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, KeyUsagePurpose};
use serde_json::Value;

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::secrets;
use crate::traffic::Traffic;
use crate::workspace::Workspace;

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const ADDRESSES: [&str; 3] = ["10.77.0.11", "10.77.0.12", "10.77.0.13"];

/// Applies while a client writes to the members in `stay`. Returns how often etcd started on each
/// host.
fn applied(workspace: &Workspace, client: &Client, stay: &[&str], hosts: &[&str]) -> Vec<usize> {
    let starts = |host: &&str| cluster::service_starts(host);
    let before: Vec<usize> = hosts.iter().map(starts).collect();
    let traffic = Traffic::begin(client, stay);
    workspace.run(&APPLY).expect_exit(0);
    traffic.end(&Client::new()).assert_no_disruption();
    workspace.run(&PLAN).expect_exit(0);
    hosts.iter().zip(before).map(|(host, before)| starts(host) - before).collect()
}

fn check_ca_rotation(workspace: &Workspace) {
    let hosts = HOSTS.map(|(host, ..)| host);
    let mut names = "";
    let mut trust = |next: &'static str| {
        let line = |names: &str| format!("  certificate_authorities = [{names}]\n");
        match names {
            "" => workspace.with_inputs(&line(next)),
            names => workspace.edit(&line(names), &line(next)),
        }
        names = next;
    };

    let old = Client::new();
    trust("\"etcd-ca\", \"next\"");
    assert_eq!(applied(workspace, &old, &ADDRESSES, &hosts), [1, 1, 1]);
    old.assert_healthy();

    // This client trusts the new CA but still has its old certificate.
    let half = Client::new();
    trust("\"next\"");
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(
        refused.err.contains("Certificates from the old CA are still in use"),
        "{}",
        refused.err
    );
    trust("\"next\", \"etcd-ca\"");
    assert_eq!(applied(workspace, &half, &ADDRESSES, &hosts), [0, 0, 0]);
    half.assert_healthy();

    let new = Client::new();
    trust("\"next\"");
    assert_eq!(applied(workspace, &new, &ADDRESSES, &hosts), [1, 1, 1]);
    for outsider in [&old, &half] {
        let get = ["get", "x", "--command-timeout=3s"];
        assert!(!outsider.run(ADDRESSES[0], &get).status.success());
    }

    lab::power_cycle(&hosts);
    Client::new().wait_until_healthy();
    workspace.run(&PLAN).expect_exit(0);
}

/// Returns a CA certificate with the given lifetime, and its key.
fn short_lived_ca(lifetime: Duration) -> (String, String) {
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, "etcd-ca");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    ca.not_before = time::OffsetDateTime::now_utc() - time::Duration::MINUTE;
    ca.not_after = time::OffsetDateTime::now_utc() + lifetime;
    let key = KeyPair::generate().unwrap();
    (ca.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

fn check_host_replacement(workspace: &Workspace) {
    let client = Client::new();
    let id = client.assert_one_cluster(&ADDRESSES);

    // Addressing the same machines by host name changes nothing on them.
    let traces = cluster::host_fingerprints();
    workspace.edit("= each.value", "= replace(each.value, \"10.77.0.1\", \"h\")");
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(cluster::host_fingerprints(), traces);
    workspace.run(&PLAN).expect_exit(0);

    lab::lab(&["off", "h3"]);
    workspace.edit("infra2 = \"10.77.0.13\"", "infra3 = \"10.77.0.14\"");
    let starts = applied(workspace, &client, &ADDRESSES[..2], &["h1", "h2", "h4"]);
    assert_eq!(starts, [0, 0, 1]);
    assert_eq!(client.assert_one_cluster(&["10.77.0.11", "10.77.0.12", "10.77.0.14"]), id);

    let status = workspace.run(&["status", "-json"]).expect_exit(0);
    let status: Value = serde_json::from_str(&status.out).unwrap();
    let cluster = &status["clusters"][0];
    assert_eq!(cluster["members"].as_array().unwrap().len(), 3, "{status:#}");
    assert_eq!((&cluster["may_fail"], &status["clusters"][1]), (&1.into(), &Value::Null));
    assert!(
        cluster["members"][2]["certificates"][1]["days_left"].as_i64() > Some(360),
        "{status:#}"
    );

    // The removed member's data is stale, so reset its host.
    lab::lab(&["boot", "h3"]);
    lab::lab(&["reset", "h3"]);
}

#[test]
#[ignore = "needs the lab"]
fn ca_is_rotated_and_a_failed_host_is_replaced_without_losing_writes() {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let workspace = Workspace::new();
    let (apply, arguments) = secrets::watching_hosts(&secrets::SERVICE, || {
        secrets::watching_arguments(|| workspace.run(&APPLY))
    });
    apply.expect_exit(0);
    Client::new().assert_requires_client_certificate();
    check_ca_rotation(&workspace);
    secrets::assert_not_leaked(&secrets::SERVICE, &workspace, &arguments);
    check_host_replacement(&workspace);
}

/// With an expired CA no client can connect, so a one-step rotation disrupts nothing.
#[test]
#[ignore = "needs the lab"]
fn expired_ca_is_rotated_in_one_step() {
    lab::reset();
    let workspace = Workspace::new();
    let (end, (certificate, key)) =
        (Instant::now() + Duration::from_secs(75), short_lived_ca(Duration::from_secs(75)));
    fs::write(workspace.work().join("ca.crt"), certificate).unwrap();
    fs::write(workspace.work().join("ca.key"), key).unwrap();
    let given =
        "  ca_certificate_pem = file(\"ca.crt\")\n  ca_private_key_pem = file(\"ca.key\")\n";
    workspace.with_inputs(given);
    workspace.run(&APPLY).expect_exit(0);
    let old = Client::new();
    assert!(old.run(ADDRESSES[0], &["put", "x", "kept"]).status.success());
    let id = old.assert_one_cluster(&ADDRESSES);

    std::thread::sleep(end.saturating_duration_since(Instant::now()) + Duration::from_secs(2));
    assert!(!old.run(ADDRESSES[0], &["get", "x", "--command-timeout=3s"]).status.success());
    let status = workspace.run(&["status"]).expect_exit(3);
    for (_, member, _) in HOSTS {
        let line = status.out.lines().find(|line| line.trim_start().starts_with(member)).unwrap();
        let cause = format!("{member}: cannot be queried");
        assert!(line.contains(" expired ") && status.out.contains(&cause), "{}", status.out);
    }
    workspace.edit(given, "  certificate_authorities = [\"next\"]\n");
    let applied = workspace.run(&APPLY).expect_exit(0);
    assert!(applied.err.contains("Replacing an expired CA in one step"), "{}", applied.err);
    let client = Client::new();
    assert_eq!(client.assert_one_cluster(&ADDRESSES), id);
    let kept =
        cluster::combined_output(&client.run(ADDRESSES[0], &["get", "x", "--print-value-only"]));
    assert_eq!(kept, "kept\n");
    workspace.run(&PLAN).expect_exit(0);
}
