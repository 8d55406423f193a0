//! With `revoke_on_removal`, the members reject every certificate that a removed machine has had.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::state::Overwrite;
use quorate_operations::clients::certificate_status;
use quorate_providers::tls::crl::Serial;
use quorate_simulator::Simulation;
use quorate_transport::fake::{Fake, Fakes, HostFault};
use tokio::sync::OnceCell;

use crate::fixture::Fixture;
use crate::members::{ALL, NAMES, hcl, running, running_services, with_systemd};
use crate::{Bench, registry_with_builtins, sweep, text};

const INPUT: &str = "revoke_on_removal = true";
const LIST: &str = "/etc/etcd/revoked.crl";
const STAY_VALID: &str = "Certificates of removed members stay valid";
const NONE: [&str; 0] = [];

/// Returns the configuration of systemd members with the input.
fn config(members: &[(&str, &str)], more: &str) -> String {
    with_systemd(&hcl(members, &format!("{INPUT}\n{more}")))
}

impl Bench {
    /// Returns the serial numbers of all certificates whose name contains `part`.
    pub(crate) fn serials_of(&self, part: &str) -> BTreeSet<String> {
        let issued = self.lock().state().certificates.clone();
        let matching = issued.into_iter().filter(|certificate| certificate.name.contains(part));
        matching
            .map(|certificate| Serial::parse(&certificate.serial).unwrap().to_string())
            .collect()
    }

    async fn apply_completely(&self, hcl: &str, options: PlanOptions) {
        let (_, outcome) = self.attempt(hcl, options, true).await.unwrap();
        assert!(outcome.as_ref().unwrap().is_complete(), "{outcome:?}");
    }

    /// Returns what `cert list` says about each of these certificates.
    fn statuses(&self, serials: &BTreeSet<String>) -> BTreeSet<String> {
        let status = certificate_status(self.lock().state(), &registry_with_builtins());
        serials.iter().map(|serial| status(serial)).collect()
    }
}

struct Cluster {
    bench: Bench,
    fakes: Fakes,
    simulation: Arc<Simulation>,
}

impl Cluster {
    /// Returns three or five members. The certificate of `infra0` has been renewed once.
    async fn of(members: usize) -> Cluster {
        static FIXTURES: [OnceCell<Fixture>; 6] = [const { OnceCell::const_new() }; 6];
        let make = async || {
            let hcl = config(&ALL[..members], "");
            let (bench, fakes, simulation) = Fixture::new(&NAMES, &hcl).await.copy();
            let replace = [r#"module.etcd.pki_certificate.member["infra0"]"#.parse().unwrap()];
            let options = PlanOptions { replace: replace.into(), ..PlanOptions::default() };
            bench.apply_completely(&hcl, options).await;
            Fixture::of(&bench, fakes, simulation)
        };
        let (bench, fakes, simulation) = FIXTURES[members].get_or_init(make).await.copy();
        Cluster { bench, fakes, simulation }
    }

    fn host(&self, name: &str) -> Arc<Fake> {
        self.fakes.host(name)
    }

    fn power_off(&self, name: &str) {
        self.simulation.kill(name);
        self.host(name).fault(0, HostFault::Unreachable);
    }

    fn power_on(&self, name: &str) {
        self.host(name).world().fault = None;
        self.simulation.revive(name);
    }

    /// Removes `infra0` from three members, and returns its serial numbers.
    async fn remove_first(&self) -> BTreeSet<String> {
        self.bench.apply(&config(&ALL[1..3], "")).await;
        self.bench.serials_of("infra0")
    }

    /// Asserts that all members reject exactly `serials`, and that nothing is left to do.
    async fn assert_rejects(&self, hcl: &str, serials: &BTreeSet<String>) {
        assert_eq!(self.bench.plan(hcl).await.changes, NONE);
        assert_eq!(self.simulation.revoked_everywhere().as_ref(), Some(serials));
        assert_eq!(self.simulation.locked_out_by_revocation(), BTreeSet::new());
    }
}

#[tokio::test(start_paused = true)]
async fn replaced_member_loses_all_its_certificates_and_no_other_member_restarts() {
    for is_lost in [false, true] {
        let cluster = Cluster::of(3).await;
        cluster.assert_rejects(&config(&ALL[..3], ""), &BTreeSet::new()).await;
        let serials = cluster.bench.serials_of("infra0");
        assert_eq!(serials.len(), 2);
        if is_lost {
            cluster.power_off("infra0");
        }
        let started = cluster.simulation.started();
        let replaced = config(&ALL[1..4], "");
        let planned = cluster.bench.apply(&replaced).await;
        assert!(!text(&planned.diagnostics).contains(STAY_VALID));
        cluster.assert_rejects(&replaced, &serials).await;
        assert_eq!(cluster.simulation.started(), started + 1);
        assert_eq!(cluster.simulation.quorum_losses(), NONE);
        let expected = "revoked on infra1, infra2, infra3".to_owned();
        assert_eq!(cluster.bench.statuses(&serials), [expected].into());
    }
}

#[tokio::test(start_paused = true)]
async fn reinstalled_member_loses_its_old_certificates() {
    let cluster = Cluster::of(3).await;
    let serials = cluster.bench.serials_of("infra0");
    cluster.simulation.kill("infra0");
    cluster.host("infra0").world().files.clear();
    cluster.host("infra0").world().directories.clear();
    cluster.simulation.revive("infra0");
    let hcl = config(&ALL[..3], "");
    cluster.bench.apply(&hcl).await;
    cluster.assert_rejects(&hcl, &serials).await;
    assert_eq!(cluster.simulation.voters().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn member_that_moves_from_a_lost_machine_under_its_name_loses_its_old_certificates() {
    let cluster = Cluster::of(3).await;
    let serials = cluster.bench.serials_of("infra0");
    cluster.power_off("infra0");
    cluster.fakes.rename("infra3", "infra0@infra3");
    let moved = config(&[("infra0", ALL[3].1), ALL[1], ALL[2]], "")
        .replace("address   = each.key", r#"address = replace(each.key, "infra0", "infra3")"#);
    cluster.bench.apply(&moved).await;
    cluster.assert_rejects(&moved, &serials).await;
}

#[tokio::test(start_paused = true)]
async fn rebuilt_or_renamed_member_keeps_its_access() {
    let cluster = Cluster::of(3).await;
    let hcl = config(&ALL[..3], "");
    let replace = [r#"module.etcd.etcd_service.member["infra0"]"#.parse().unwrap()].into();
    cluster.bench.apply_completely(&hcl, PlanOptions { replace, ..PlanOptions::default() }).await;
    cluster.assert_rejects(&hcl, &BTreeSet::new()).await;

    cluster.fakes.rename("infra0", "first");
    let renamed = config(&[("first", ALL[0].1), ALL[1], ALL[2]], "")
        .replace("address   = each.key", r#"address = replace(each.key, "first", "infra0")"#);
    cluster.bench.apply(&renamed).await;
    cluster.assert_rejects(&renamed, &BTreeSet::new()).await;

    // Its certificates from before the new name count as its own.
    let smaller = config(&ALL[1..3], "");
    cluster.bench.apply(&smaller).await;
    let serials = cluster.bench.serials_of("first");
    assert_eq!(serials.len(), 3);
    cluster.assert_rejects(&smaller, &serials).await;
}

#[tokio::test(start_paused = true)]
async fn failure_at_any_step_locks_nobody_out_and_the_next_apply_revokes() {
    let replaced = config(&ALL[1..4], "");
    for (name, fault) in
        [("infra0", HostFault::Fail), ("infra1", HostFault::Drop), ("infra3", HostFault::Fail)]
    {
        for step in sweep::steps(if name == "infra1" { 1 } else { 4 }) {
            let cluster = Cluster::of(3).await;
            let serials = cluster.bench.serials_of("infra0");
            cluster.host(name).fault(step, fault);
            let (_, outcome) = cluster.bench.try_run(&replaced, Goal::Converge, true).await;
            cluster.host(name).world().fault = None;
            if outcome.unwrap().is_complete() {
                break;
            }
            assert_eq!(cluster.simulation.locked_out_by_revocation(), BTreeSet::new());
            cluster.bench.apply(&replaced).await;
            cluster.assert_rejects(&replaced, &serials).await;
            assert_eq!(cluster.simulation.quorum_losses(), NONE, "{name} at {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reverted_removal_revokes_nothing() {
    let cluster = Cluster::of(3).await;
    cluster.simulation.limit_promotions(Some(0));
    let (_, outcome) = cluster.bench.try_run(&config(&ALL[1..4], ""), Goal::Converge, true).await;
    assert!(outcome.unwrap().warnings.iter().any(|it| it.summary.ends_with("not revoked yet")));
    assert_eq!(cluster.simulation.voters(), NAMES[..3]);
    cluster.simulation.limit_promotions(None);
    let original = config(&ALL[..3], "");
    cluster.bench.apply(&original).await;
    let revoked = cluster.simulation.revoked_everywhere().unwrap();
    assert!(revoked.is_disjoint(&cluster.bench.serials_of("infra0")));
    cluster.assert_rejects(&original, &revoked).await;
}

#[tokio::test(start_paused = true)]
async fn machine_that_never_got_its_member_loses_its_certificate() {
    for is_lost in [false, true] {
        let cluster = Cluster::of(3).await;
        let member = r#"module.etcd.etcd_service.member["infra3"]"#.parse().unwrap();
        let options = PlanOptions { extent: Extent::Except(vec![member]), ..Default::default() };
        cluster.bench.apply_completely(&config(&ALL[..4], ""), options).await;
        let serials = cluster.bench.serials_of("infra3");
        assert_eq!(serials.len(), 1);
        if is_lost {
            cluster.power_off("infra3");
        }
        let original = config(&ALL[..3], "");
        cluster.bench.apply(&original).await;
        assert_eq!(cluster.simulation.revoked_everywhere(), Some(serials));
        assert_eq!(cluster.simulation.locked_out_by_revocation(), BTreeSet::new());
    }
}

#[tokio::test(start_paused = true)]
async fn targeted_removal_is_completed_by_the_next_apply() {
    let cluster = Cluster::of(3).await;
    let smaller = config(&ALL[1..3], "");
    let targets = ["module.etcd.etcd_service.member", "module.etcd.etcd_cluster.this"];
    let extent = Extent::Only(targets.map(|target| target.parse().unwrap()).into());
    cluster.bench.apply_completely(&smaller, PlanOptions { extent, ..Default::default() }).await;
    assert_eq!(cluster.simulation.voters(), NAMES[1..3]);
    let serials = cluster.remove_first().await;
    cluster.assert_rejects(&smaller, &serials).await;
}

#[tokio::test(start_paused = true)]
async fn member_that_was_off_gets_the_list_when_it_returns() {
    let cluster = Cluster::of(5).await;
    let serials = cluster.bench.serials_of("infra0");
    cluster.power_off("infra0");
    cluster.power_off("infra4");
    let smaller = config(&ALL[1..], "");
    cluster.bench.apply_completely(&smaller, PlanOptions::default()).await;
    assert_eq!(cluster.bench.statuses(&serials), ["still accepted by infra4".to_owned()].into());

    cluster.power_on("infra4");
    assert_eq!(cluster.bench.apply(&smaller).await.moves, NONE);
    cluster.assert_rejects(&smaller, &serials).await;
}

#[tokio::test(start_paused = true)]
async fn deleted_or_outdated_list_is_written_again() {
    let cluster = Cluster::of(3).await;
    let empty = cluster.host("infra1").world().files[LIST].clone();
    let serials = cluster.remove_first().await;
    let hcl = config(&ALL[1..3], "");
    cluster.host("infra1").world().put(LIST, empty);
    cluster.host("infra2").world().files.remove(LIST);
    cluster.bench.apply(&hcl).await;
    cluster.assert_rejects(&hcl, &serials).await;
}

#[tokio::test(start_paused = true)]
async fn input_covers_earlier_removals_and_is_turned_off_again() {
    let (bench, hosts, simulation) = running_services(4).await;
    let off = with_systemd(&hcl(&ALL[1..4], ""));
    assert!(text(&bench.apply(&off).await.diagnostics).contains(STAY_VALID));
    let serials = bench.serials_of("infra0");
    assert_eq!(bench.statuses(&serials), ["not revoked".to_owned()].into());

    let started = simulation.started();
    bench.apply(&config(&ALL[1..4], "")).await;
    assert_eq!(simulation.revoked_everywhere(), Some(serials.clone()));
    assert_eq!(simulation.started(), started + 3);

    bench.apply(&off).await;
    assert!(simulation.revokes_exactly(&BTreeSet::new()));
    assert!(!hosts[1].world().files.contains_key(LIST));
    assert_eq!(bench.statuses(&serials), ["not revoked".to_owned()].into());
    assert_eq!(simulation.quorum_losses(), NONE);
}

#[tokio::test(start_paused = true)]
async fn revocations_outlast_other_changes() {
    let mut cluster = Cluster::of(3).await;
    let mut serials = cluster.remove_first().await;

    // The name and the machine return, with a new certificate.
    let hcl = config(&ALL[..3], "");
    cluster.bench.apply(&hcl).await;
    cluster.assert_rejects(&hcl, &serials).await;

    cluster.bench.advance_clock(330 * 24 * 3600);
    cluster.simulation.set_time(cluster.bench.env.now);
    let (renewal, _) = cluster.bench.run("", Goal::RenewOnly, true).await;
    assert_eq!(renewal.changes.len(), 3);
    cluster.assert_rejects(&hcl, &serials).await;

    for cas in [r#"["etcd-ca", "next"]"#, r#"["next", "etcd-ca"]"#, r#"["next"]"#] {
        let rotating = config(&ALL[..3], &format!("certificate_authorities = {cas}"));
        cluster.bench.apply(&rotating).await;
        cluster.assert_rejects(&rotating, &serials).await;
    }

    let declared =
        config(&ALL[..3], "certificate_authorities = [\"next\"]\nrevoked_serials = [\"1a\"]");
    cluster.bench.apply(&declared).await;
    serials.insert("1a".to_owned());
    cluster.assert_rejects(&declared, &serials).await;

    let renamed = declared.replace(r#"module "etcd""#, r#"module "store""#);
    assert_eq!(cluster.bench.apply(&renamed).await.steps, NONE);
    cluster.assert_rejects(&renamed, &serials).await;

    cluster.bench.run(&renamed, Goal::Destroy, true).await;
    assert!(!cluster.host("infra1").world().files.contains_key(LIST));
}

#[tokio::test(start_paused = true)]
async fn older_state_revokes_again() {
    let cluster = Cluster::of(3).await;
    let older = cluster.bench.lock().state().clone();
    let serials = cluster.remove_first().await;
    cluster.bench.lock().push(older, Overwrite::Forced).unwrap();
    cluster.remove_first().await;
    cluster.assert_rejects(&config(&ALL[1..3], ""), &serials).await;
}

#[tokio::test(start_paused = true)]
async fn offline_plan_revokes_the_same() {
    let cluster = Cluster::of(3).await;
    let replaced = config(&ALL[1..4], "");
    cluster.bench.assert_same_offline(&replaced, "revokes").await;
    cluster.bench.apply(&replaced).await;
    cluster.bench.assert_no_changes_offline(&replaced).await;
}

/// kubeadm's guide has the user copy it to the control plane, which this configuration lacks.
#[tokio::test(start_paused = true)]
async fn static_pod_keeps_the_certificate_for_unmanaged_api_servers() {
    let (bench, _, simulation) = running(3).await;
    bench.apply(&hcl(&ALL[..3], INPUT)).await;
    let planned = bench.apply(&hcl(&ALL[1..3], INPUT)).await;
    let copied = bench.serials_of(r#"apiserver_etcd_client["infra0"]"#);
    let own = &bench.serials_of("infra0") - &copied;
    assert_eq!(own.len(), 3);
    assert_eq!(simulation.revoked_everywhere(), Some(own));
    assert!(text(&planned.diagnostics).contains(copied.first().unwrap()));
}

/// `adopt` finds the flags, but does not manage the file.
#[tokio::test(start_paused = true)]
async fn new_member_does_not_start_without_the_list_that_its_flags_name() {
    let (bench, ..) = running_services(1).await;
    let flags = format!("member_extra_args = {{ infra1 = {{ peer-crl-file = {LIST:?} }} }}");
    let larger = with_systemd(&hcl(&ALL[..2], &flags));
    let why = bench.attempt(&larger, PlanOptions::default(), false).await.err().unwrap();
    assert!(why.contains("New member lacks the revocation list"), "{why}");
}
