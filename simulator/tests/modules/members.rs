//! Tests that plans add, remove, move and replace members of a running cluster without losing
//! quorum.

use std::sync::Arc;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::scope::{Extent, PlanOptions};
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::fake::{Fake, HostFault};
use tokio::sync::OnceCell;

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::fixture::Fixture;
use crate::releases::unmanaged_inputs;

pub(crate) const ALL: [(&str, &str); 5] = [
    ("infra0", "10.0.0.6"),
    ("infra1", "10.0.0.7"),
    ("infra2", "10.0.0.8"),
    ("infra3", "10.0.0.9"),
    ("infra4", "10.0.0.10"),
];

/// Returns a configuration with these members, each on the host of the same name.
pub(crate) fn hcl(members: &[(&str, &str)], more: &str) -> String {
    let members: Vec<String> =
        members.iter().map(|(name, at)| format!("{name} = {at:?}")).collect();
    format!(
        r#"
        locals {{
          members = {{ {} }}
        }}
        data "host" "fake" {{
          for_each  = local.members
          name      = each.key
          transport = "fake"
          address   = each.key
        }}
        module "etcd" {{
          source             = "builtin:etcd-static-pod"
          members            = local.members
          hosts              = data.host.fake
          kubernetes_version = "1.34.1"
          key_algorithm      = "ECDSA-P256"
          {more}
        }}
        "#,
        members.join(", ")
    )
}

/// Switches a configuration to systemd and `etcd_version`. If members keep their existing
/// configuration, the binaries of that release are unmanaged instead, as after `quorate adopt`.
pub(crate) fn with_systemd(hcl: &str) -> String {
    let binaries = match hcl.contains("keep_existing_config = [\"") {
        true => unmanaged_inputs("3.6.5"),
        false => "etcd_version = \"3.6.5\"".to_owned(),
    };
    hcl.replace("builtin:etcd-static-pod", "builtin:etcd-systemd")
        .replace("kubernetes_version = \"1.34.1\"", &binaries)
}

/// Returns five hosts, with a cluster running on the first `members` of them.
pub(crate) async fn running(members: usize) -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>) {
    static FIXTURES: [OnceCell<Fixture>; 6] = [const { OnceCell::const_new() }; 6];
    let make = async || Fixture::new(&NAMES, &hcl(&ALL[..members], "")).await;
    let (bench, fakes, simulation) = FIXTURES[members].get_or_init(make).await.copy();
    assert_eq!(simulation.voters().len(), members);
    (bench, NAMES.map(|name| fakes.host(name)).to_vec(), simulation)
}

/// Like [`running`], but systemd runs the members.
pub(crate) async fn running_services(members: usize) -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>) {
    static FIXTURES: [OnceCell<Fixture>; 6] = [const { OnceCell::const_new() }; 6];
    let make = async || Fixture::new(&NAMES, &with_systemd(&hcl(&ALL[..members], ""))).await;
    let (bench, fakes, simulation) = FIXTURES[members].get_or_init(make).await.copy();
    (bench, NAMES.map(|name| fakes.host(name)).to_vec(), simulation)
}

/// Applies, and asserts one cluster with these voters, no loss of quorum, and an empty next plan.
pub(crate) async fn assert_converges(
    bench: &Bench,
    simulation: &Simulation,
    hcl: &str,
    voters: &[&str],
) {
    let planned = bench.apply(hcl).await;
    assert_eq!(simulation.voters(), voters, "{:#?}", planned.steps);
    assert_eq!(simulation.quorum_losses(), [""; 0], "{:#?}", planned.steps);
    assert_eq!(simulation.clusters().len(), 1);
    assert_eq!(bench.plan(hcl).await.changes, [""; 0]);
}

pub(crate) const NAMES: [&str; 5] = ["infra0", "infra1", "infra2", "infra3", "infra4"];

#[tokio::test(start_paused = true)]
async fn a_cluster_grows_and_shrinks() {
    let (bench, _, simulation) = running(1).await;
    for members in [3, 5, 3, 1] {
        assert_converges(&bench, &simulation, &hcl(&ALL[..members], ""), &NAMES[..members]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_members_move_to_other_hosts() {
    let (bench, _, simulation) = running(2).await;
    let at_once = bench.attempt(&hcl(&ALL[2..], ""), PlanOptions::default(), true).await;
    let message = "Clients would lose access to the cluster";
    assert!(at_once.is_err_and(|refused| refused.contains(message)));
    assert_converges(&bench, &simulation, &hcl(&ALL[1..4], ""), &NAMES[1..4]).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[2..], ""), &NAMES[2..]).await;
}

#[tokio::test(start_paused = true)]
async fn healthy_member_is_replaced() {
    let (bench, _, simulation) = running(3).await;
    let addr: InstanceAddr = "module.etcd.etcd_static_pod.member[\"infra1\"]".parse().unwrap();
    let options = PlanOptions { replace: [addr].into(), ..PlanOptions::default() };
    let started = simulation.started();
    let (_, outcome) = bench.attempt(&hcl(&ALL[..3], ""), options.clone(), true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert_eq!((simulation.quorum_losses(), simulation.started()), (vec![], started + 2));
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;

    // Another member joins in the same plan.
    let (_, outcome) = bench.attempt(&hcl(&ALL[..4], ""), options, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert_converges(&bench, &simulation, &hcl(&ALL[..4], ""), &NAMES[..4]).await;
}

#[tokio::test(start_paused = true)]
async fn member_that_lost_its_data_rejoins() {
    let (bench, hosts, simulation) = running(3).await;
    simulation.kill("infra2");
    let wiped = |path: &String| path.starts_with("/var/lib/etcd/");
    hosts[2].world().files.retain(|path, _| !wiped(path));
    hosts[2].world().directories.retain(|path, _| !wiped(path));
    simulation.revive("infra2");
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
    // The whole host was reinstalled.
    simulation.kill("infra1");
    hosts[1].world().files.clear();
    hosts[1].world().directories.clear();
    simulation.revive("infra1");
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
}

#[tokio::test(start_paused = true)]
async fn member_that_lost_its_data_rejoins_after_initial_member_left() {
    let (bench, hosts, simulation) = running(3).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[1..4], ""), &NAMES[1..4]).await;
    simulation.kill("infra2");
    // Its manifest remains, and still lists the removed initial member.
    let wiped = |path: &String| path.starts_with("/var/lib/etcd/");
    hosts[2].world().files.retain(|path, _| !wiped(path));
    hosts[2].world().directories.retain(|path, _| !wiped(path));
    simulation.revive("infra2");
    assert_converges(&bench, &simulation, &hcl(&ALL[1..4], ""), &NAMES[1..4]).await;
}

#[tokio::test(start_paused = true)]
async fn targeted_apply_does_not_bootstrap_second_cluster() {
    let (bench, _, simulation) = running(3).await;
    let target = "module.etcd.etcd_static_pod.member[\"infra3\"]".parse().unwrap();
    let options = PlanOptions { extent: Extent::Only(vec![target]), ..PlanOptions::default() };
    let (_, outcome) = bench.attempt(&hcl(&ALL[..4], ""), options, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert_eq!((simulation.clusters().len(), simulation.quorum_losses()), (1, vec![]));
    assert_converges(&bench, &simulation, &hcl(&ALL[..4], ""), &NAMES[..4]).await;
}

#[tokio::test(start_paused = true)]
async fn risky_changes_are_refused_while_member_is_down() {
    let (bench, hosts, simulation) = running(3).await;
    simulation.kill("infra2");
    hosts[2].world().fault = Some((0, HostFault::Unreachable));
    let started = simulation.started();
    for changed in [hcl(&ALL[..3], "extra_args = { log-level = \"debug\" }"), hcl(&ALL[..4], "")] {
        let refused = bench.attempt(&changed, PlanOptions::default(), true).await;
        assert!(refused.is_err(), "{:#?}", refused.unwrap().0.steps);
    }
    // The cluster cannot be fully observed, so its objects are left unchanged.
    bench.attempt(&hcl(&[ALL[0], ALL[2]], ""), PlanOptions::default(), true).await.unwrap();
    assert_eq!((simulation.started(), simulation.quorum_losses()), (started, vec![]));
    assert_eq!(simulation.voters(), NAMES[..3]);
}

/// The removed member's data may be needed for quorum when the other members return.
#[tokio::test(start_paused = true)]
async fn no_member_is_removed_while_all_are_unreachable() {
    let (bench, hosts, simulation) = running(3).await;
    NAMES[..3].iter().for_each(|name| simulation.kill(name));
    let files = hosts[2].world().files.len();
    let refused = bench.attempt(&hcl(&ALL[..2], ""), PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|message| message.contains("consistent member list")));
    assert_eq!(hosts[2].world().files.len(), files);
}

/// No member switches to a different CA, however the plan would come to replace it.
#[tokio::test(start_paused = true)]
async fn ca_replacement_is_refused() {
    let (bench, _, simulation) = running(3).await;
    let rest = hcl(&ALL[..3], "");
    let started = simulation.started();
    let ca: InstanceAddr = "module.etcd.pki_ca.this[\"etcd-ca\"]".parse().unwrap();
    let replace = PlanOptions { replace: [ca.clone()].into(), ..PlanOptions::default() };
    let only = |options: PlanOptions| PlanOptions {
        extent: Extent::Only(vec![ca.clone().into()]),
        ..options
    };
    let refused = async |hcl: &str, options: PlanOptions| {
        let Err(message) = bench.attempt(hcl, options, true).await else { panic!("planned") };
        assert!(message.contains("Cannot rotate the CA in one step"), "{message}");
    };
    refused(&rest, replace.clone()).await;
    refused(&rest, only(replace)).await;
    let mut locked = bench.lock();
    locked.record(&[quorate_engine::state::Entry::Gone { addr: ca.clone() }]).unwrap();
    locked.fold().unwrap();
    drop(locked);
    refused(&rest, PlanOptions::default()).await;
    refused(&rest, only(PlanOptions::default())).await;
    assert_eq!((simulation.started(), simulation.quorum_losses()), (started, vec![]));
}

/// Reverts an upgrade, after all members or only the first were upgraded.
#[tokio::test(start_paused = true)]
async fn etcd_downgrades_one_minor() {
    let (bench, _, simulation) = running(3).await;
    let with = |tag: &str| hcl(&ALL[..3], &format!("image = \"registry.k8s.io/etcd:{tag}\""));
    assert_converges(&bench, &simulation, &with("3.6.17-0"), &NAMES[..3]).await;
    let started = simulation.started();
    let planned = bench.plan(&with("3.5.36-0")).await;
    assert!(planned.steps.iter().any(|step| step.contains("enable the downgrade to etcd 3.5")));
    assert_converges(&bench, &simulation, &with("3.5.36-0"), &NAMES[..3]).await;
    assert_eq!(simulation.started(), started + 3);
}

/// Changes made with `etcdctl` are detected, and the cluster converges on the configuration again.
#[tokio::test(start_paused = true)]
async fn manual_membership_changes_are_reconciled() {
    let (bench, _, simulation) = running(3).await;
    simulation.remove_by_hand("infra2");
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
    for is_learner in [true, false] {
        simulation.add_by_hand("https://10.0.0.9:2380", is_learner);
        assert_converges(&bench, &simulation, &hcl(&ALL[..4], ""), &NAMES[..4]).await;
        assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
    }
    // A member was removed manually, and the configuration is updated to match.
    simulation.remove_by_hand("infra1");
    let rest = [ALL[0], ALL[2]];
    assert_converges(&bench, &simulation, &hcl(&rest, ""), &["infra0", "infra2"]).await;
}

/// The remaining members hold all the data, however many bootstrapped the cluster.
#[tokio::test(start_paused = true)]
async fn shrunk_cluster_is_not_bootstrapped_again() {
    let (bench, _, simulation) = running(3).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[..1], ""), &NAMES[..1]).await;
    simulation.kill("infra0");
    let refused = bench.attempt(&hcl(&ALL[..3], ""), PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|message| message.contains("but no member is reachable")));
    simulation.revive("infra0");
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
}

/// A voter was added manually to a one-member cluster and never started. After a restart, the
/// original member has no quorum and serves no requests.
#[tokio::test(start_paused = true)]
async fn no_second_cluster_is_bootstrapped_next_to_unresponsive_one() {
    let (bench, _, simulation) = running(1).await;
    simulation.add_by_hand("https://10.0.0.7:2380", false);
    simulation.kill("infra0");
    simulation.revive("infra0");
    let refused = bench.attempt(&hcl(&ALL[..2], ""), PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|message| message.contains("but no member is reachable")));
    assert_eq!(simulation.clusters().len(), 1);
}

/// All hosts rebooted with new addresses. No peer URL can be updated, and nothing is bootstrapped.
#[tokio::test(start_paused = true)]
async fn changing_all_addresses_while_down_is_refused() {
    let (bench, hosts, simulation) = running(3).await;
    NAMES[..3].iter().for_each(|name| simulation.kill(name));
    let files = hosts[0].world().files.len();
    let moved = [("infra0", "10.1.0.6"), ("infra1", "10.1.0.7"), ("infra2", "10.1.0.8")];
    let refused = bench.attempt(&hcl(&moved, ""), PlanOptions::default(), true).await;
    assert!(refused.is_err_and(|message| message.contains("Cannot update the peer URL")));
    // From here on, follow the advice in the error.
    assert_eq!(hosts[0].world().files.len(), files);
    NAMES[..3].iter().for_each(|name| simulation.revive(name));
    assert_converges(&bench, &simulation, &hcl(&[moved[0], moved[1], ALL[2]], ""), &NAMES[..3])
        .await;
    assert_converges(&bench, &simulation, &hcl(&moved, ""), &NAMES[..3]).await;
}

/// A voter was added manually and never started, so the original sole member has lost quorum.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_added_by_hand_is_started() {
    let (bench, _, simulation) = running(1).await;
    simulation.add_by_hand("https://10.0.0.7:2380", false);
    assert_converges(&bench, &simulation, &hcl(&ALL[..2], ""), &NAMES[..2]).await;
}

/// Renaming a module changes the addresses of its CA and members, but nothing on the hosts.
#[tokio::test(start_paused = true)]
async fn renaming_module_changes_nothing() {
    let (bench, _, simulation) = running(3).await;
    let started = simulation.started();
    let renamed = hcl(&ALL[..3], "").replace("module \"etcd\"", "module \"production\"");
    assert_eq!(bench.plan(&renamed).await.changes, [""; 0]);
    assert_converges(&bench, &simulation, &renamed, &NAMES[..3]).await;
    assert_eq!(simulation.started(), started);
}

#[tokio::test(start_paused = true)]
async fn running_member_does_not_move_to_another_machine() {
    let (bench, _, _) = running(3).await;
    let hosts = "{ infra0 = data.host.fake[\"infra0\"], infra1 = data.host.fake[\"infra1\"], infra2 = data.host.other }";
    let next = hcl(&[ALL[0], ALL[1], ("infra2", ALL[3].1)], "")
        .replace("= data.host.fake", &format!("= {hosts}"));
    let other = "\ndata \"host\" \"other\" {\n  transport = \"fake\"\n  address = \"infra3\"\n}\n";
    let refused =
        bench.attempt(&(next + other), PlanOptions::default(), false).await.err().unwrap();
    let edit = "\n  - infra2 = \"10.0.0.9\"\n  + infra3 = \"10.0.0.9\"\n";
    assert!(refused.contains(edit), "{refused}");
}

/// Renames the third member in a configuration.
fn renamed(hcl: &str) -> String {
    let other = |all: &str, value: &str| {
        format!(
            "{{ for name, {value} in {all} : replace(name, \"infra2\", \"etcd2\") => {value} }}"
        )
    };
    hcl.replace("= data.host.fake", &format!("= {}", other("data.host.fake", "host"))).replace(
        "members            = local.members",
        &format!("members = {}", other("local.members", "at")),
    )
}

/// Renaming a member keeps it on its host.
#[tokio::test(start_paused = true)]
async fn member_is_renamed() {
    let names = ["etcd2", "infra0", "infra1"];
    let (bench, _, simulation) = running(3).await;
    let (started, next) = (simulation.started(), renamed(&hcl(&ALL[..3], "")));
    assert_converges(&bench, &simulation, &next, &names).await;
    assert_eq!(simulation.started(), started + 1);

    // The cluster never finished bootstrapping, so all members are bootstrapped again.
    let (fakes, simulation) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name)).to_vec();
    let bench = Bench::with(fake_hosts(fakes));
    hosts[1].fault(3, HostFault::Fail);
    hosts[2].fault(3, HostFault::Fail);
    let first = bench.attempt(&hcl(&ALL[..3], ""), PlanOptions::default(), true).await;
    assert!(!first.unwrap().1.unwrap().is_complete());
    hosts.iter().for_each(|host| host.world().fault = None);
    assert_converges(&bench, &simulation, &next, &names).await;
}

/// The member list has it under its old name, and that entry is removed.
#[tokio::test(start_paused = true)]
async fn member_that_lost_its_data_rejoins_under_new_name() {
    let (bench, hosts, simulation) = running(3).await;
    simulation.kill("infra2");
    hosts[2].world().files.retain(|path, _| !path.starts_with("/var/lib/etcd"));
    hosts[2].world().directories.retain(|path, _| !path.starts_with("/var/lib/etcd"));
    simulation.revive("infra2");
    let next = renamed(&hcl(&ALL[..3], ""));
    assert_converges(&bench, &simulation, &next, &["etcd2", "infra0", "infra1"]).await;
}

/// A member whose process is down is removed while other members change or join.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_down_leaves_first() {
    let (bench, _, simulation) = running(3).await;
    simulation.kill("infra1");
    let rest = [ALL[0], ALL[2]];
    let changed = hcl(&rest, "extra_args = { log-level = \"debug\" }");
    assert_converges(&bench, &simulation, &changed, &["infra0", "infra2"]).await;
    let (bench, _, simulation) = running(3).await;
    simulation.kill("infra2");
    let others = [ALL[0], ALL[1], ALL[3]];
    assert_converges(&bench, &simulation, &hcl(&others, ""), &["infra0", "infra1", "infra3"]).await;
}

/// Imported members restart one at a time, like members that are already in the state.
#[tokio::test(start_paused = true)]
async fn imported_members_restart_one_at_a_time() {
    let (bench, _, simulation) = running(3).await;
    let member = |name: &str| format!("module.etcd.etcd_static_pod.member[{name:?}]");
    let mut locked = bench.lock();
    let gone = NAMES[..3].iter().map(|name| member(name).parse().unwrap());
    let gone: Vec<_> = gone.map(|addr| quorate_engine::state::Entry::Gone { addr }).collect();
    locked.record(&gone).unwrap();
    locked.fold().unwrap();
    drop(locked);
    let import = |name: &&str| format!("import {{\n  to = {}\n  id = {name:?}\n}}\n", member(name));
    let imports: String = NAMES[..3].iter().map(import).collect();
    let changed = hcl(&ALL[..3], "extra_args = { log-level = \"debug\" }") + &imports;
    let started = simulation.started();
    assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
    assert_eq!(simulation.started(), started + 3);
}

#[tokio::test(start_paused = true)]
async fn state_records_the_cluster_id_and_each_member_id() {
    let (bench, _, simulation) = running(3).await;
    let state = bench.lock().state().clone();
    let recorded = state.objects.values().filter_map(|object| object.member_ids());
    let recorded = recorded.map(|id| (id.cluster_id.to_string(), id.member_id.to_string()));
    let running = simulation.running().into_values().map(|(cluster, id, _)| (cluster, id));
    assert_eq!(Vec::from_iter(recorded), Vec::from_iter(running));
}

/// The certificates of the second cluster are below the certificate directory of the first.
#[tokio::test(start_paused = true)]
async fn second_cluster_is_added_to_the_hosts_of_a_running_one() {
    let (bench, ..) = running(3).await;
    let events = r#"
        module "events" {
          source             = "builtin:etcd-static-pod"
          name               = "etcd-events"
          members            = local.members
          hosts              = data.host.fake
          kubernetes_version = "1.34.1"
          client_port        = 2382
          peer_port          = 2383
          metrics_port       = 2384
        }"#;
    let changes = bench.plan(&(hcl(&ALL[..3], "") + events)).await.changes;
    assert!(changes.iter().all(|change| change.starts_with("Create module.events")), "{changes:?}");
}

#[tokio::test(start_paused = true)]
async fn running_member_is_not_planned_with_unknown_settings() {
    let (bench, ..) = running(1).await;
    let unknown = "extra_args = { log-outputs = substr(pki_ca.other.certificate_pem, 40, 4) }";
    let hcl = hcl(&ALL[..1], unknown) + "resource \"pki_ca\" \"other\" { common_name = \"other\" }";
    let refused = bench.attempt(&hcl, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains("The settings of a running member are not known yet"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn new_wal_dir_rebuilds_the_members() {
    let (bench, ..) = crate::hosts::three_members().await;
    let moved = hcl(&ALL[..3], r#"extra_args = { wal-dir = "/var/lib/etcd/wal" }"#);
    let steps = bench.plan(&moved).await.steps;
    assert_eq!(steps.iter().filter(|step| step.contains("as a learner")).count(), 3, "{steps:#?}");
}

#[tokio::test(start_paused = true)]
async fn member_stays_while_its_new_data_dir_is_not_mounted() {
    let (bench, fakes, simulation) = crate::hosts::three_members().await;
    let before = simulation.running();
    for name in &NAMES[..3] {
        fakes
            .host(name)
            .world()
            .unmounted
            .extend(["/data", "/var/lib/etcd/wal"].map(str::to_owned));
    }
    let wal_dir = r#"extra_args = { wal-dir = "/var/lib/etcd/wal" }"#;
    for inputs in [r#"data_dir = "/data/etcd""#, wal_dir] {
        let plan = bench.make_plan(&hcl(&ALL[..3], inputs), &PlanOptions::default()).await;
        assert!(!bench.apply_plan(plan.ok().unwrap()).await.ok().unwrap().1.is_complete());
        assert_eq!(simulation.running(), before);
        let drop_in = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf";
        let is_guarded = |name: &&str| {
            fakes.host(name).world().text(drop_in).unwrap().contains(r#"For="/var/lib/etcd""#)
        };
        assert!(NAMES[..3].iter().all(is_guarded));
    }
}

#[tokio::test(start_paused = true)]
async fn second_cluster_at_the_same_addresses_is_refused() {
    let (bench, ..) = running(1).await;
    let second = hcl(&[(ALL[1].0, ALL[0].1)], "")
        .replacen("members =", "others =", 1)
        .replace("local.members", "local.others")
        .replace("\"host\" \"fake\"", "\"host\" \"other\"")
        .replace("host.fake", "host.other")
        .replace("module \"etcd\"", "module \"other\"");
    let refused = bench.attempt(&(hcl(&ALL[..1], "") + &second), <_>::default(), false).await;
    assert!(refused.err().unwrap().contains("Duplicate peer URL"));
}

#[tokio::test(start_paused = true)]
async fn member_is_replaced_only_if_a_second_copy_of_its_data_fits() {
    let (bench, hosts, _) = running(3).await;
    let hcl = hcl(&ALL[..3], "");
    let member = "module.etcd.etcd_static_pod.member[\"infra1\"]".parse().unwrap();
    let replace = PlanOptions { replace: [member].into(), ..PlanOptions::default() };
    for has_room in [true, false] {
        let free = if has_room { 9_000_000_000 } else { 150_000_000 };
        let disk = quorate_engine::world::Disk { free, free_inodes: None };
        hosts[1].world().disks = [("/var".to_owned(), disk)].into();
        let error = bench.attempt(&hcl, replace.clone(), false).await.err().unwrap_or_default();
        assert_eq!(error.contains("Not enough disk space"), !has_room, "{error}");
    }
}
