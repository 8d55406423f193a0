//! Tests hosts that are permanently lost, and hosts whose connection settings change.

use std::sync::Arc;

use quorate_engine::scope::PlanOptions;
use quorate_engine::world::Host;
use quorate_operations::health::status::{ClusterStatus, MemberHost, clusters};
use quorate_operations::registry;
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::fake::{Fakes, HostFault};

use crate::cluster::{facts, healthy_host, simulated};
use crate::members::{ALL, assert_converges, hcl};
use crate::{Bench, text};

pub(crate) async fn three_members() -> (Bench, Fakes, Arc<Simulation>) {
    let (fakes, simulation) = simulated();
    for (name, _) in ALL {
        healthy_host(&fakes, name);
    }
    let bench = Bench::with(fake_hosts(fakes.clone()));
    bench.apply(&hcl(&ALL[..3], "")).await;
    (bench, fakes, simulation)
}

fn kill_host(fakes: &Fakes, simulation: &Simulation, name: &str) {
    simulation.kill(name);
    fakes.host(name).world().fault = Some((0, HostFault::Unreachable));
}

#[tokio::test(start_paused = true)]
async fn member_on_dead_host_is_removed() {
    let (bench, fakes, simulation) = three_members().await;
    kill_host(&fakes, &simulation, "infra2");
    assert_converges(&bench, &simulation, &hcl(&ALL[..2], ""), &["infra0", "infra1"]).await;
}

#[tokio::test(start_paused = true)]
async fn dead_host_is_replaced() {
    let (bench, fakes, simulation) = three_members().await;
    kill_host(&fakes, &simulation, "infra1");
    let members = [ALL[0], ALL[2], ALL[3]];
    assert_converges(&bench, &simulation, &hcl(&members, ""), &["infra0", "infra2", "infra3"])
        .await;
    // The member keeps its name but moves to a new machine and address.
    kill_host(&fakes, &simulation, "infra2");
    let on_another = hcl(&[ALL[0], ("infra2", "10.0.0.10"), ALL[3]], "").replace(
        "each.key\n        }",
        "each.key == \"infra2\" ? \"infra4\" : each.key\n        }",
    );
    assert_converges(&bench, &simulation, &on_another, &["infra0", "infra2", "infra3"]).await;
}

/// The host's name passes to a machine at another address, as after a restore onto new hosts.
#[tokio::test(start_paused = true)]
async fn lost_host_is_not_called_by_the_name_of_its_replacement() {
    let by_address = |members: &[(&str, &str)]| {
        hcl(members, "").replace("address   = each.key", "address   = each.value")
    };
    let (fakes, simulation) = simulated();
    for (name, _) in ALL {
        healthy_host(&fakes, name);
    }
    let bench = Bench::with(fake_hosts(fakes.clone()));
    bench.apply(&by_address(&ALL[..3])).await;
    kill_host(&fakes, &simulation, "infra2");
    fakes.rename("infra2", "infra2@10.0.0.8");
    healthy_host(&fakes, "infra2").world().facts = Some(facts("new"));
    simulation.revive("infra2");

    let moved = by_address(&[ALL[0], ALL[1], ("infra2", "10.0.0.10")]);
    let warnings = text(&bench.apply(&moved).await.diagnostics);
    assert!(warnings.contains("The previous host of infra2 (10.0.0.8) is unreach"), "{warnings}");
    assert!(warnings.contains(r#"state rm 'lost_host["10.0.0.8"]'"#), "{warnings}");
    assert!(!warnings.contains("wipe"), "{warnings}");
    let former = bench.lock().state().former_members(&registry());
    let names: Vec<_> =
        former.iter().map(|member| Host::of_object(&member.attrs).unwrap().name).collect();
    assert_eq!(names, ["10.0.0.8".into()]);
}

#[tokio::test(start_paused = true)]
async fn no_host_is_dropped_while_all_are_unreachable() {
    let (bench, fakes, simulation) = three_members().await;
    for (name, _) in &ALL[..3] {
        fakes.host(name).world().fault = Some((0, HostFault::Unreachable));
    }
    let before = bench.lock().state().objects.len();
    let refused = bench.attempt(&hcl(&ALL[..2], ""), PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|error| error.contains("No host is reachable")));
    assert_eq!(bench.lock().state().objects.len(), before);
    assert_eq!(simulation.voters().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn changed_connection_to_same_machine_changes_nothing() {
    let (bench, fakes, simulation) = three_members().await;
    let started = simulation.started();
    fakes.rename("infra2", "jump-infra2");
    let other = hcl(&ALL[..3], "").replace(
        "each.key\n        }",
        "each.key == \"infra2\" ? \"jump-infra2\" : each.key\n        }",
    );
    let planned = bench.apply(&other).await;
    assert_eq!(planned.steps, [""; 0]);
    assert_eq!((simulation.started(), simulation.voters().len()), (started, 3));
    assert_eq!(bench.plan(&other).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn two_hosts_with_same_machine_id_are_refused() {
    let (bench, fakes, _) = three_members().await;
    let facts = fakes.host("infra0").world().facts.clone();
    fakes.host("infra1").world().facts = facts;
    let error = bench.attempt(&hcl(&ALL[..3], ""), PlanOptions::default(), false).await;
    assert!(error.is_err_and(|error| error.contains("infra0 and infra1 are the same machine")));
}

/// Host names are derived from list positions, and the first address is removed from the list.
#[tokio::test(start_paused = true)]
async fn host_name_shifting_to_another_machine_is_refused() {
    let (bench, fakes, _) = three_members().await;
    for (old, new) in [("infra0", "gone"), ("infra1", "infra0"), ("infra2", "infra1")] {
        fakes.rename(old, new);
    }
    let shifted = hcl(&[("infra0", "10.0.0.7"), ("infra1", "10.0.0.8")], "")
        .replace("address   = each.key", "address   = each.value");
    let error = bench.attempt(&shifted, PlanOptions::default(), false).await;
    let Err(error) = error else { panic!("planned") };
    assert!(error.contains("on 10.0.0.8, which is the machine of infra2."), "{error}");
    assert!(error.contains("- infra0 = \"10.0.0.7\"\n  + infra1 = \"10.0.0.7\""), "{error}");
}

#[tokio::test(start_paused = true)]
async fn host_name_shifting_is_explained_without_members() {
    let files = |hosts: &str| {
        format!(
            r#"
            data "host" "fake" {{
              for_each  = {{ {hosts} }}
              name      = each.key
              transport = "fake"
              address   = each.value
            }}
            resource "host_file" "motd" {{
              for_each = data.host.fake
              host     = each.value
              path     = "/etc/motd"
              content  = "hello"
            }}"#
        )
    };
    let (fakes, _simulation) = simulated();
    healthy_host(&fakes, "infra0");
    healthy_host(&fakes, "infra1");
    let bench = Bench::with(fake_hosts(fakes.clone()));
    bench.apply(&files(r#"infra0 = "10.0.0.6", infra1 = "10.0.0.7""#)).await;
    fakes.rename("infra0", "infra0@10.0.0.6");
    fakes.rename("infra1", "infra0");
    let shifted = files(r#"infra0 = "10.0.0.7""#);
    let error = bench.attempt(&shifted, PlanOptions::default(), false).await.err().unwrap();
    assert!(error.contains("infra0 is now the machine that was infra1."), "{error}");
}

#[tokio::test(start_paused = true)]
async fn member_keeps_its_name_and_id_when_its_machine_gets_a_new_address() {
    let (bench, _, simulation) = three_members().await;
    let member_id = || simulation.running().remove("infra2").map(|(_, id, _)| id).unwrap();
    let before = member_id();
    let readdressed = hcl(&[ALL[0], ALL[1], ("infra2", "10.1.0.8")], "")
        .replace("address   = each.key", "address   = each.value");
    assert_converges(&bench, &simulation, &readdressed, &["infra0", "infra1", "infra2"]).await;
    assert_eq!(member_id(), before);
}

/// Returns the hosts of the members in the state.
pub(crate) fn member_hosts(bench: &Bench) -> Vec<MemberHost> {
    MemberHost::all(bench.lock().state(), &registry())
}

/// Returns what `status` reports, and the number of hosts that failed.
async fn status(bench: &Bench) -> (Vec<ClusterStatus>, usize) {
    let (found, failed) = clusters(&*bench.hosts, member_hosts(bench)).await;
    (found, failed.len())
}

#[tokio::test(start_paused = true)]
async fn status_reports_member_health() {
    let (bench, fakes, simulation) = three_members().await;
    kill_host(&fakes, &simulation, "infra1");
    let (found, failed) = status(&bench).await;
    assert_eq!((found.len(), failed), (1, 1));
    let healthy: Vec<bool> = found[0].members.iter().map(|member| member.is_healthy).collect();
    assert_eq!((healthy, found[0].fault_tolerance()), (vec![true, false, true], Some(0)));
    assert_eq!(found[0].members.iter().filter(|member| member.is_leader).count(), 1);
    assert_eq!(found[0].members[0].certificates.len(), 5);
}

/// Status quotes etcd's last log message, and following its advice repairs the cluster.
#[tokio::test(start_paused = true)]
async fn member_with_corrupt_data_is_replaced() {
    let (bench, fakes, simulation) = three_members().await;
    simulation.kill("infra1");
    let log_line =
        r#"{"level":"panic","msg":"failed to open database","error":"invalid database"}"#;
    let host = fakes.host("infra1");
    host.world().log = vec![log_line.to_owned()];
    host.put("/var/lib/etcd/member/id", 0o600, b"damaged");
    simulation.revive("infra1");
    let findings = crate::status::status(&bench, &*bench.hosts).await.findings;
    let [finding, unknown_data] = &findings[..] else { panic!("{findings:?}") };
    let expected =
        "infra1 is no longer running.\n  - etcd logged: failed to open database: invalid database.";
    assert!(finding.diagnostic.detail.starts_with(expected), "{finding:?}");
    assert_eq!(unknown_data.name, "unknown_data");
    let command = r#"quorate apply -replace='module.etcd.etcd_static_pod.member["infra1"]'"#;
    assert!(finding.diagnostic.help.as_ref().unwrap().plain().ends_with(command), "{finding:?}");
    let quiet = bench.apply(&hcl(&ALL[..3], "")).await;
    for words in ["failed to open database", "-replace"] {
        assert!(quiet.warnings.contains(words), "{}", quiet.warnings);
    }
    assert_eq!(quiet.remaining.len(), 1, "{:?}", quiet.remaining);

    let member = "module.etcd.etcd_static_pod.member[\"infra1\"]".parse().unwrap();
    let options = PlanOptions { replace: [member].into(), ..PlanOptions::default() };
    let (planned, outcome) = bench.attempt(&hcl(&ALL[..3], ""), options, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    // A problem that the apply fixed is not reported afterwards.
    assert!(planned.warnings.contains("failed to open database"));
    assert_eq!(planned.remaining, []);
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &["infra0", "infra1", "infra2"])
        .await;
}

/// Certificates are read from the hosts, even if they have expired and no member is reachable.
#[tokio::test(start_paused = true)]
async fn status_lists_stopped_members() {
    let (bench, _, simulation) = three_members().await;
    ALL[..3].iter().for_each(|(name, _)| simulation.kill(name));
    let (found, failed) = status(&bench).await;
    assert_eq!((found.len(), failed, &found[0].id), (1, 0, &None));
    let names: Vec<&str> = found[0].members.iter().map(|member| &*member.name).collect();
    assert_eq!((names, found[0].healthy()), (vec!["infra0", "infra1", "infra2"], 0));
    for member in &found[0].members {
        assert_eq!(
            (member.error.as_deref(), member.certificates.len()),
            (Some("is not running"), 5)
        );
    }
}
