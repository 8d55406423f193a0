//! What a plan without changes may cost: its round trips, the hosts that it contacts, its refusals.

use std::collections::BTreeMap;
use std::sync::Mutex;

use quorate_engine::config_graph::build;
use quorate_engine::diag::Diagnostics;
use quorate_engine::observe::ObserveContext;
use quorate_engine::plan::Plan;
use quorate_engine::prepare::prepare;
use quorate_engine::quorum::ClusterCondition::Running;
use quorate_engine::scope::{Extent, PlanOptions};
use quorate_engine::world::{Host, Look, Query, Reply, WorldError};

use crate::members::{ALL, NAMES, hcl, running, running_services, with_systemd};
use crate::{Bench, text};

const MEMBER: &str = r#"module.etcd.etcd_static_pod.member["infra1"]"#;
const CERTIFICATE: &str = r#"module.etcd.pki_certificate.server["infra1"]"#;
const NEW_FLAG: &str = r#"extra_args = { log-level = "debug" }"#;

/// The number of round trips by host.
type RoundTrips = BTreeMap<String, usize>;

struct Counting<'a> {
    look: &'a dyn Look,
    round_trips: Mutex<RoundTrips>,
}

#[async_trait::async_trait]
impl Look for Counting<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        *self.round_trips.lock().unwrap().entry(host.name.to_string()).or_default() += 1;
        self.look.ask(host, queries).await
    }
}

async fn counted_plan(bench: &Bench, hcl: &str, options: PlanOptions) -> (Plan, RoundTrips) {
    let inputs = bench.inputs(hcl);
    let mut diagnostics = Diagnostics::default();
    let graph = build(&inputs.config, &mut diagnostics).unwrap();
    let look = Counting { look: &*bench.hosts, round_trips: Mutex::default() };
    let context = ObserveContext { look: &look, ..bench.context() };
    let state = bench.lock();
    let made = prepare(&inputs, &graph, state.state(), &options, context, &mut diagnostics).await;
    let (planning, _) = made.unwrap_or_else(|_| panic!("{}", text(&diagnostics)));
    (planning.plan, look.round_trips.into_inner().unwrap())
}

fn target(addr: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Only(vec![addr.parse().unwrap()]), ..PlanOptions::default() }
}

fn each(hosts: &[&str], round_trips: usize) -> RoundTrips {
    hosts.iter().map(|host| (host.to_string(), round_trips)).collect()
}

/// One round trip refreshes the objects, and one serves both the checks and the probe.
#[tokio::test(start_paused = true)]
async fn empty_plan_probes_without_a_round_trip_of_its_own() {
    let pods = hcl(&ALL[..3], "");
    let services = with_systemd(&pods);
    for ((bench, ..), hcl) in [(running(3).await, pods), (running_services(3).await, services)] {
        let (plan, round_trips) = counted_plan(&bench, &hcl, PlanOptions::default()).await;
        assert_eq!(round_trips, each(&NAMES[..3], 2));
        let condition = plan.conditions.values().next();
        assert!(matches!(condition, Some(Running(cluster)) if cluster.healthy() == 3));
    }
}

#[tokio::test(start_paused = true)]
async fn unchanged_target_contacts_only_its_host() {
    let (bench, ..) = running(3).await;
    for (addr, expected) in [(MEMBER, 2), (CERTIFICATE, 1)] {
        let (_, round_trips) = counted_plan(&bench, &hcl(&ALL[..3], ""), target(addr)).await;
        assert_eq!(round_trips, each(&["infra1"], expected), "{addr}");
    }
}

#[tokio::test(start_paused = true)]
async fn changed_target_is_planned_with_all_its_peers() {
    let (bench, ..) = running(3).await;
    for (addr, change) in [(MEMBER, NEW_FLAG), (CERTIFICATE, r#"sans = ["etcd.example"]"#)] {
        let (plan, _) = counted_plan(&bench, &hcl(&ALL[..3], change), target(addr)).await;
        let condition = plan.conditions.values().next();
        assert!(matches!(condition, Some(Running(cluster)) if cluster.healthy() == 3), "{addr}");
    }
}

#[tokio::test(start_paused = true)]
async fn changed_target_contacts_no_host_of_another_cluster() {
    let (bench, ..) = running(3).await;
    let other = renamed(&hcl(&ALL[3..4], ""));
    bench.apply(&(hcl(&ALL[..3], "") + &other)).await;
    let changed = hcl(&ALL[..3], NEW_FLAG) + &other;
    let (_, round_trips) = counted_plan(&bench, &changed, target(MEMBER)).await;
    assert_eq!(round_trips.keys().collect::<Vec<_>>(), NAMES[..3]);
}

/// Returns a configuration whose blocks can stand beside those of [`hcl`].
fn renamed(hcl: &str) -> String {
    hcl.replace("members = {", "others = {")
        .replace("local.members", "local.others")
        .replace(r#""host" "fake""#, r#""host" "other""#)
        .replace("host.fake", "host.other")
        .replace(r#""etcd""#, r#""other""#)
}

#[tokio::test(start_paused = true)]
async fn duplicate_peer_url_in_a_skipped_module_refuses_only_changes() {
    let (bench, ..) = running(3).await;
    let other = renamed(&hcl(&[("infra3", "10.0.0.6")], ""));
    let attempt = async |inputs| {
        bench.attempt(&(hcl(&ALL[..3], inputs) + &other), target("module.etcd"), false).await
    };
    assert_eq!(attempt("").await.unwrap().0.changes, [""; 0]);
    let refused = attempt(NEW_FLAG).await.err().unwrap();
    assert!(refused.contains("Duplicate peer URL"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn learner_that_was_promoted_by_hand_refuses_only_changes() {
    let (bench, _, simulation) = running(3).await;
    let with_learner = |inputs| {
        hcl(&ALL[..4], inputs)
            .replace(r#""10.0.0.9""#, r#"{ address = "10.0.0.9", learner = true }"#)
    };
    bench.apply(&with_learner("")).await;
    simulation.promote_by_hand("infra3");
    assert_eq!(bench.plan(&with_learner("")).await.changes, [""; 0]);

    let other_member = with_learner(r#"member_extra_args = { infra0 = { log-level = "debug" } }"#);
    let refused = bench.attempt(&other_member, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains("Member is not a learner"), "{refused}");
}
