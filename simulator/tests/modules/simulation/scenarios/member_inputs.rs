//! Regression scenarios for changes to what a running member reads: its key, its certificate, its
//! binary and its package.

use std::time::Duration;

use quorate_engine::scope::PlanOptions;
use quorate_engine::world::Op;

use super::super::desired::{BadBinary, Desired, Layout, RELEASES, placement};
use super::super::invariants::binary_of;
use super::super::outages::Outage;
use super::super::run::{ApplyStatus, FOREVER, Run};
use super::{scenario_from, scenario_on_empty_hosts, target};
use crate::text;

const CERTIFICATE: &str = "/etc/etcd/member.crt";
const KEY: &str = "/etc/etcd/member.key";

fn with_release(desired: &mut Desired) {
    desired.is_systemd = true;
}

fn with_package(desired: &mut Desired) {
    (desired.is_systemd, desired.layout) = (true, Layout::Package);
}

/// Asserts that one apply succeeds, and that all members then survive a reboot.
async fn assert_applies(run: &mut Run) -> Result<(), String> {
    assert_applies_in_one_run(run).await?;
    assert_survives_reboot(run);
    Ok(())
}

async fn assert_applies_in_one_run(run: &mut Run) -> Result<(), String> {
    let result = run.apply(PlanOptions::default(), FOREVER).await?;
    assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
    Ok(())
}

fn assert_survives_reboot(run: &mut Run) {
    (0..3).for_each(|host| run.kill_host(host));
    run.recover_all();
    assert_eq!(run.simulation.healthy().len(), 3);
}

/// Returns the content of a file on each member's host.
fn contents(run: &Run, path: &str) -> Vec<String> {
    run.hosts[..run.desired.members.len()]
        .iter()
        .map(|host| host.world().text(path).unwrap().to_owned())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn members_keep_access_to_their_keys_while_the_user_changes() {
    scenario_from(3, with_package, |run| {
        Box::pin(async move {
            run.desired.layout = Layout::Quorate;
            for user in ["root", "kv", "etcd"] {
                run.desired.user = Some(user);
                assert_applies(run).await?;
                assert!(run.hosts[..3].iter().all(|host| host.world().files[KEY].owner == user));
            }
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn key_stays_readable_after_another_state_changed_the_user() {
    scenario_from(3, with_release, |run| {
        Box::pin(async move {
            let outdated = run.state_files();
            run.desired.user = Some("kv");
            assert_applies(run).await?;
            run.put_state_files(&outdated);
            run.desired.user = None;
            assert_applies(run).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn partially_created_member_keeps_access_to_its_key() {
    scenario_from(3, with_release, |run| {
        Box::pin(async move {
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.begin_outage(3, Outage::Crashing);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.recover_all();
            run.desired.user = Some("kv");
            assert_applies_in_one_run(run).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn members_keep_running_between_package_and_release() {
    scenario_from(3, with_package, |run| {
        Box::pin(async move {
            (run.desired.layout, run.desired.release) = (Layout::Quorate, 1);
            assert_applies(run).await?;
            assert!(run.hosts.iter().all(|host| host.world().packages.is_empty()));
            run.desired.layout = Layout::Package;
            assert_applies(run).await?;
            assert!(run.hosts.iter().all(|host| host.world().text(&binary_of(1)).is_none()));
            Ok(())
        })
    })
    .await;
}

/// Asserts that an upgrade to a bad binary fails with this message and leaves the members as they
/// were.
async fn assert_rejected(run: &mut Run, bad: BadBinary, message: &str) -> Result<(), String> {
    let before = (run.simulation.running(), contents(run, &binary_of(0)));
    (run.desired.bad_binary, run.desired.release) = (Some(bad), 1);
    let result = run.apply(PlanOptions::default(), FOREVER).await?;
    assert_ne!(result.status, ApplyStatus::Complete);
    assert!(text(&result.diagnostics).contains(message), "{}", text(&result.diagnostics));
    assert_eq!((run.simulation.running(), contents(run, &binary_of(0))), before);
    assert_survives_reboot(run);
    run.desired.bad_binary = None;
    run.converge().await
}

#[tokio::test(start_paused = true)]
async fn binary_for_another_architecture_replaces_nothing() {
    scenario_from(3, with_release, |run| {
        Box::pin(assert_rejected(run, BadBinary::WrongArchitecture, "Exec format error"))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn binary_with_another_version_than_its_label_replaces_nothing() {
    scenario_from(3, with_release, |run| {
        Box::pin(assert_rejected(run, BadBinary::WrongVersion, "etcd Version: 3.5.21"))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn cluster_is_not_bootstrapped_with_a_mislabeled_binary() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            run.desired.bad_binary = Some(BadBinary::WrongVersion);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!((result.status, run.simulation.started()), (ApplyStatus::Partial, 0));
            run.desired.bad_binary = None;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_with_a_bad_binary_is_not_added() {
    scenario_from(3, with_release, |run| {
        Box::pin(async move {
            let before = run.simulation.describe();
            run.desired.bad_binary = Some(BadBinary::WrongArchitecture);
            run.desired.members.insert("m3".to_owned(), placement(3));
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!((result.status, run.simulation.describe()), (ApplyStatus::Partial, before));
            Ok(())
        })
    })
    .await;
}

/// Reissues the certificates without the name that the members require of their peers or clients.
async fn rejected_certificate_is_rolled_back(run: &mut Run) -> Result<(), String> {
    let before = (run.simulation.running(), contents(run, CERTIFICATE), contents(run, KEY));
    let steps = |run: &Run| Vec::from_iter(run.hosts.iter().map(|host| host.world().done.len()));
    let steps_before = steps(run);
    run.desired.sans = 0;
    let result = run.apply(PlanOptions::default(), FOREVER).await?;
    assert_eq!(result.status, ApplyStatus::Partial);
    assert!(text(&result.diagnostics).contains("BadCertificate"), "{}", text(&result.diagnostics));
    assert_eq!(steps(run).iter().zip(steps_before).filter(|(now, was)| *now != was).count(), 1);
    assert_eq!((run.simulation.running(), contents(run, CERTIFICATE), contents(run, KEY)), before);
    run.desired.sans = 2;
    run.converge().await?;
    assert_eq!(run.simulation.running(), before.0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn certificate_that_peers_reject_reaches_one_member_and_is_rolled_back() {
    let edit = |desired: &mut Desired| {
        (desired.is_systemd, desired.sans) = (true, 1);
        desired.extra_args = "peer-cert-allowed-hostname = \"etcd0.example.org\"";
    };
    scenario_from(3, edit, |run| Box::pin(rejected_certificate_is_rolled_back(run))).await;
}

#[tokio::test(start_paused = true)]
async fn certificate_that_client_ports_reject_reaches_one_member_and_is_rolled_back() {
    let edit = |desired: &mut Desired| {
        (desired.is_systemd, desired.sans) = (true, 1);
        desired.extra_args = "client-cert-allowed-hostname = \"etcd0.example.org\"";
    };
    scenario_from(3, edit, |run| Box::pin(rejected_certificate_is_rolled_back(run))).await;
}

#[tokio::test(start_paused = true)]
async fn rejected_certificate_is_rolled_back_after_a_kill_during_its_verification() {
    let by_clients = |desired: &mut Desired| {
        (desired.is_systemd, desired.sans) = (true, 1);
        desired.extra_args = "client-cert-allowed-hostname = \"etcd0.example.org\"";
    };
    assert_rolled_back_after_a_kill(3, by_clients).await;
    assert_rolled_back_after_a_kill(1, by_clients).await;
    let by_peers = |desired: &mut Desired| {
        (desired.is_systemd, desired.sans) = (true, 1);
        desired.extra_args = "peer-cert-allowed-hostname = \"etcd0.example.org\"";
    };
    assert_rolled_back_after_a_kill(3, by_peers).await;
}

async fn kill_during_verification(run: &mut Run) -> Result<(), String> {
    let before = contents(run, CERTIFICATE);
    run.desired.sans = 0;
    for seconds in 1.. {
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await?;
        if contents(run, CERTIFICATE) != before {
            break;
        }
        assert!(seconds < 60, "no kill fell between the write and the rollback");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn unverified_certificate_is_rolled_back_although_its_member_was_down() {
    let edit = |desired: &mut Desired| {
        (desired.is_systemd, desired.sans) = (true, 1);
        desired.extra_args = "client-cert-allowed-hostname = \"etcd0.example.org\"";
    };
    scenario_from(3, edit, |run| {
        Box::pin(async move {
            let before = contents(run, CERTIFICATE);
            kill_during_verification(run).await?;
            let now = contents(run, CERTIFICATE);
            let host = before.iter().zip(&now).position(|(was, is)| was != is).unwrap();
            let (all, same) = (PlanOptions::default, run.desired.extra_args);
            let changed =
                "client-cert-allowed-hostname = \"etcd0.example.org\", log-level = \"warn\"";
            // The plans restart no member, only the one that is down, and every member.
            for (is_down, options, extra_args) in [
                (true, target("module.etcd.pki_certificate.member"), same),
                (true, all(), same),
                (true, all(), changed),
                (false, all(), same),
            ] {
                run.simulation.set_crashing(&format!("h{host}"), is_down);
                run.desired.extra_args = extra_args;
                let result = run.apply(options, FOREVER).await?;
                let errors = text(&result.diagnostics);
                assert!(errors.contains("BadCertificate"), "{errors}");
            }
            assert_eq!(contents(run, CERTIFICATE), before);
            run.desired.sans = 1;
            run.converge().await
        })
    })
    .await;
}

async fn assert_rolled_back_after_a_kill(size: usize, edit: fn(&mut Desired)) {
    scenario_from(size, edit, |run| {
        Box::pin(async move {
            let before = (contents(run, CERTIFICATE), contents(run, KEY));
            kill_during_verification(run).await?;
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Partial);
            assert_eq!((contents(run, CERTIFICATE), contents(run, KEY)), before);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn new_build_of_the_same_version_restarts_every_member() {
    scenario_from(3, with_release, |run| {
        Box::pin(async move {
            let before = run.simulation.running();
            run.desired.is_custom_build = true;
            assert_applies_in_one_run(run).await?;
            assert!(run.simulation.running().iter().all(|(host, now)| before[host] != *now));
            let is_copy = |path: &String| path.contains("/.etcd-");
            assert!(!run.hosts.iter().any(|host| host.world().files.keys().any(is_copy)));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn package_stays_while_the_members_run_its_binary() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            with_package(&mut run.desired);
            assert_applies_in_one_run(run).await?;
            let unmanaged = format!(
                "packages = []\nbinaries_dir = \"/usr/bin\"\nbinary_version = \"{}\"\n",
                RELEASES[0]
            );
            let hcl = run.hcl();
            let (before, rest) = hcl.split_once("package_versions").unwrap();
            let hcl = [before, &unmanaged, rest.split_once('\n').unwrap().1].concat();
            let refused = run.bench.make_plan(&hcl, &PlanOptions::default()).await.err().unwrap();
            assert!(text(&refused).contains("would uninstall etcd-server"), "{}", text(&refused));
            // A member that keeps its configuration also keeps running the package's binary.
            run.desired.keep_existing_config.insert("m1".to_owned());
            assert_applies_in_one_run(run).await?;
            run.desired.layout = Layout::Quorate;
            run.converge().await
        })
    })
    .await;
}

/// The unit already starts the package's binary, but the state still names the previous one.
#[tokio::test(start_paused = true)]
async fn package_stays_after_an_interrupted_move_to_it() {
    scenario_from(1, with_release, |run| {
        Box::pin(async move {
            run.adopt_with_ca_key().await?;
            run.desired.keep_existing_config.clear();
            run.desired.layout = Layout::Package;
            run.begin_outage(0, Outage::Crashing);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.recover_all();
            run.desired.layout = Layout::Quorate;
            run.desired.keep_existing_config.insert("m0".to_owned());
            run.has_unmanaged_binaries.set(true);
            super::assert_refused(run, PlanOptions::default(), "would uninstall").await?;
            run.converge().await
        })
    })
    .await;
}

/// The previous flags may come from the state, which must not choose the files to chown.
#[tokio::test(start_paused = true)]
async fn new_user_gets_only_the_configured_log_files() {
    let with_log = |desired: &mut Desired| {
        (desired.is_systemd, desired.extra_args) = (true, "log-outputs = \"/var/log/a/etcd.log\"");
    };
    scenario_from(3, with_log, |run| {
        Box::pin(async move {
            run.desired.user = Some("kv");
            run.desired.extra_args = "log-outputs = \"/var/log/b/etcd.log\"";
            assert_applies_in_one_run(run).await?;
            let world = run.hosts[0].world();
            let owned = world.done.iter().flat_map(|op| match op {
                Op::Chown { paths, .. } => &paths[..],
                _ => &[],
            });
            let logs = Vec::from_iter(owned.filter(|path| path.starts_with("/var/log")));
            assert_eq!(logs, ["/var/log/b/etcd.log"]);
            Ok(())
        })
    })
    .await;
}
