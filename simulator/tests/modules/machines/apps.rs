//! Drains of nodes that run apps. The simulated cluster itself says which apps were down.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::provider::machines::{AppMargin, Disruption, Loss, OutageCause};
use quorate_engine::world::{Reply, WorldError};
use quorate_providers::kubeadm::api::drain::{Afterward, ApiServer, Claims, Draining, NodeEdit};
use quorate_providers::kubeadm::plan::turns::blocked_warning;
use quorate_simulator::{App, Placement, Simulation};
use serde_json::{Value as Json, json};

use super::pools::pooled;
use super::upgrades::{NEW, OLD};
use super::{Cluster, NONE, assert_fails, descriptions, reboot, without};

const WORKERS: [&str; 2] = ["worker0", "worker1"];
const ON_ONE_NODE: [&str; 2] = ["worker0", "worker0"];
const SHOP: &str = "StatefulSet default/shop";

fn shop() -> App {
    App::slow("shop")
}

fn with_volumes() -> App {
    App { placement: Placement::LocalVolume, ..shop() }
}

/// Returns the apps that some turns announce as down.
fn named<'t>(turns: impl IntoIterator<Item = &'t Disruption>) -> Vec<(&'t str, OutageCause)> {
    let down = turns.into_iter().flat_map(|turn| &turn.apps.as_ref().unwrap().down);
    down.map(|outage| (outage.app.as_str(), outage.cause)).collect()
}

impl Cluster {
    async fn with_app(app: App, nodes: &[&str]) -> Cluster {
        let cluster = Cluster::running().await;
        cluster.simulation.workload(|workload| workload.apps.add(app, nodes));
        cluster
    }

    fn outages(&self) -> Vec<String> {
        self.simulation.workload(|workload| workload.apps.outages.iter().cloned().collect())
    }

    fn ready_pods(&self) -> usize {
        self.simulation.workload(|workload| workload.apps.ready()[0].1)
    }
}

#[tokio::test(start_paused = true)]
async fn app_without_a_budget_keeps_a_ready_pod_through_a_reboot_or_a_removal() {
    // The last app needs longer than one timeout to leave its node, but no single pod does.
    for nodes in [&WORKERS[..], &ON_ONE_NODE, &["worker0"; 7]] {
        let cluster = Cluster::with_app(shop(), nodes).await;
        let order = cluster.roll(reboot(&WORKERS)).await.unwrap();
        assert_eq!(named(&order), []);
        assert_eq!(cluster.reboots(), [0, 0, 0, 1, 1]);
        cluster.apply(&without(&["worker0"])).await.unwrap();
        assert_eq!(cluster.outages(), NONE, "{nodes:?}");
        cluster.assert_undisturbed();
    }
}

#[tokio::test(start_paused = true)]
async fn plan_names_each_app_that_goes_down_with_its_cause() {
    for (app, nodes, cause) in [
        (shop(), &WORKERS[..1], OutageCause::OneReplica),
        (with_volumes(), &ON_ONE_NODE, OutageCause::LocalVolume),
        (App { min_available: Some(0), ..shop() }, &ON_ONE_NODE, OutageCause::BudgetAllows),
    ] {
        let cluster = Cluster::with_app(app, nodes).await;
        let order = cluster.roll(reboot(&["worker0"])).await.unwrap();
        assert_eq!(named(&order), [(SHOP, cause)]);
        let margin = AppMargin { up: 0, total: nodes.len(), app: SHOP.to_owned() };
        assert_eq!(order[0].apps.as_ref().unwrap().least_margin, Some(margin));
        assert_eq!(cluster.outages(), [SHOP]);
    }
}

#[tokio::test(start_paused = true)]
async fn pod_with_a_local_volume_is_awaited_after_the_uncordon() {
    let cluster = Cluster::with_app(with_volumes(), &WORKERS).await;
    assert_eq!(named(&cluster.roll(reboot(&WORKERS)).await.unwrap()), []);
    assert_eq!(cluster.ready_pods(), 2);
    assert_eq!(cluster.outages(), NONE);
}

#[tokio::test(start_paused = true)]
async fn pod_that_does_not_come_back_to_its_node_stops_one_run() {
    let broken = App { start: Duration::from_secs(86_400), ..with_volumes() };
    let cluster = Cluster::with_app(broken, &["worker0"]).await;
    assert_fails(cluster.roll(reboot(&WORKERS)).await, &[SHOP, "shop-0 on worker0 is running"]);
    assert_eq!(cluster.cordoned(), NONE);
    assert_eq!(cluster.reboots(), [0, 0, 0, 1, 0]);
    cluster.roll(reboot(&WORKERS)).await.unwrap();
    assert_eq!(cluster.reboots(), [0, 0, 0, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn app_that_has_stopped_a_drain_is_named_and_evicted_by_the_next_run() {
    for (app, why) in [
        (App { placement: Placement::NoRoomElsewhere, ..shop() }, "cannot be scheduled"),
        (App { start: Duration::from_secs(86_400), ..shop() }, "is running, but not ready"),
    ] {
        let cluster = Cluster::with_app(app, &ON_ONE_NODE).await;
        assert_fails(cluster.roll(reboot(&WORKERS)).await, &[SHOP, why, "stopped at worker0"]);
        assert_eq!(cluster.outages(), NONE);
        cluster.assert_undisturbed();

        let order = cluster.roll(reboot(&WORKERS)).await.unwrap();
        assert_eq!(named(&order)[0], (SHOP, OutageCause::GivenUp));
        assert_eq!(cluster.reboots(), [0, 0, 0, 1, 1]);
        let later = cluster.plan(reboot(&WORKERS)).await.unwrap();
        assert_eq!(named(later.disruptions()), []);
    }
}

#[tokio::test(start_paused = true)]
async fn app_that_was_only_slow_is_protected_again_once_it_is_ready() {
    let slower = App { start: Duration::from_secs(400), ..shop() };
    let cluster = Cluster::with_app(slower, &ON_ONE_NODE).await;
    assert_fails(cluster.roll(reboot(&["worker0"])).await, &["drain_timeout"]);
    tokio::time::sleep(Duration::from_secs(400)).await;
    assert_eq!(named(&cluster.roll(reboot(&["worker0"])).await.unwrap()), []);
    assert_eq!(cluster.outages(), NONE);
}

#[tokio::test(start_paused = true)]
async fn worker_cannot_have_an_app_given_up_by_forging_its_record() {
    let cluster = Cluster::with_app(shop(), &["worker0"; 3]).await;
    let record = json!({ "quorate/stalled": json!({ SHOP: "NotReady" }).to_string() });
    let forged = ("worker1", "/metadata/annotations", record);
    cluster.simulation.kubernetes(|api| api.forged.push(forged));
    // A record counts on other nodes while its app lacks a pod, as during any of its updates.
    let eviction = json!({ "deleteOptions": { "preconditions": { "uid": "shop-0.0" } } });
    cluster.simulation.post("", &eviction).await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;

    assert_eq!(named(&cluster.roll(reboot(&["worker0"])).await.unwrap()), []);
    assert_eq!(cluster.outages(), NONE);
}

#[tokio::test(start_paused = true)]
async fn drain_that_waits_for_a_pod_on_another_worker_names_that_worker() {
    let broken = App { start: Duration::from_secs(86_400), ..shop() };
    let cluster = Cluster::with_app(broken, &ON_ONE_NODE).await;
    assert_fails(cluster.roll(reboot(&["worker0"])).await, &["shop-0 on worker1 is running"]);
}

#[tokio::test(start_paused = true)]
async fn drain_timeout_of_a_pool_bounds_the_waits_of_a_reboot_and_of_an_upgrade() {
    // The default of five minutes is too long for the first row, and too short for the second.
    for (timeout, start, is_enough) in [("1m", 90, false), ("10m", 400, true)] {
        let at = |version: &str| {
            let fields = format!("drain_timeout = {timeout:?}");
            pooled(&fields, &format!("kubernetes_version = {version:?}"))
        };
        for is_upgrade in [false, true] {
            let cluster = Cluster::create(&at(OLD)).await;
            let app = App { start: Duration::from_secs(start), ..shop() };
            cluster.simulation.workload(|workload| workload.apps.add(app, &["worker1"; 2]));
            let result = if is_upgrade {
                cluster.apply(&at(NEW)).await
            } else {
                cluster.roll(reboot(&["worker1"])).await.map(drop)
            };
            if is_enough {
                result.unwrap();
            } else {
                assert_fails(result, &[SHOP, "drain_timeout"]);
            }
            assert_eq!(cluster.outages(), NONE);
            cluster.assert_undisturbed();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn scale_down_during_a_drain_blocks_nothing() {
    let broken = App { start: Duration::from_secs(86_400), ..shop() };
    let cluster = Cluster::with_app(broken, &["worker1", "worker0"]).await;
    let scale_down = async {
        cluster.until(|| cluster.cordoned() == ["worker1"]).await;
        cluster.simulation.workload(|workload| workload.apps.scale_down(1));
    };
    let (result, ()) = tokio::join!(cluster.roll(reboot(&WORKERS)), scale_down);
    result.unwrap();
}

#[tokio::test(start_paused = true)]
async fn budget_holds_on_every_run_while_the_other_worker_is_cordoned_or_off() {
    for is_off in [false, true] {
        let cluster =
            Cluster::with_app(App { min_available: Some(1), ..shop() }, &ON_ONE_NODE).await;
        if is_off {
            cluster.power_off("worker1");
        } else {
            cluster.simulation.workload(|workload| workload.cordon("worker1"));
        }
        let plan = cluster.plan(reboot(&["worker0"])).await.unwrap();
        let warning = format!("{:?}", plan.disruptions().find_map(blocked_warning).unwrap());
        for part in ["budget default/shop", "(worker1)", "Start or uncordon another node"] {
            assert!(warning.contains(part), "{warning}");
        }
        for _ in 0..2 {
            assert_fails(cluster.roll(reboot(&["worker0"])).await, &["budget default/shop"]);
        }
        assert_eq!(cluster.outages(), NONE);
        assert_eq!(cluster.reboots(), [0; 5]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_worker_reboots_without_a_drain_and_its_apps_are_named() {
    let cluster = Cluster::create(&without(&["worker1"])).await;
    cluster.simulation.workload(|workload| workload.apps.add(shop(), &ON_ONE_NODE));
    let order = cluster.roll(reboot(&["worker0"])).await.unwrap();
    let expected = "worker0 reboots without a drain: no other node is schedulable";
    assert_eq!(descriptions(&order), [expected]);
    assert_eq!(named(&order), [(SHOP, OutageCause::NotDrained)]);
}

#[tokio::test(start_paused = true)]
async fn removal_of_the_last_worker_names_its_volumes_and_its_apps() {
    let cluster = Cluster::create(&without(&["worker1"])).await;
    cluster.simulation.workload(|workload| {
        workload.apps.add(with_volumes(), &["worker0"]);
        workload.apps.add(App::slow("blog"), &ON_ONE_NODE);
    });
    let order = cluster.bench.plan(&without(&WORKERS)).await.disruptions;
    assert_eq!(order[0].lost, [Loss::LocalVolume("disk-of-shop-0 (default/shop-0)".to_owned())]);
    let blog = ("StatefulSet default/blog", OutageCause::NotDrained);
    assert_eq!(named(&order), [blog, (SHOP, OutageCause::Stranded)]);
}

#[tokio::test(start_paused = true)]
async fn removal_does_not_wait_for_pods_with_local_volumes() {
    let cluster = Cluster::with_app(with_volumes(), &ON_ONE_NODE).await;
    let order = cluster.bench.apply(&without(&["worker0"])).await.disruptions;
    assert_eq!(named(&order), [(SHOP, OutageCause::Stranded)]);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn app_that_cannot_be_counted_is_named() {
    let cluster = Cluster::with_app(shop(), &ON_ONE_NODE).await;
    let garbage = Reply::Http { status: 200, body: b"{\"items\": [".as_slice().into() };
    let replies = ["cp0", "cp1"].map(|host| (host, "namespaces/default/pods", garbage.clone()));
    cluster.simulation.kubernetes(|api| api.replies = replies.into());
    let plan = cluster.plan(reboot(&["worker0"])).await.unwrap();
    assert!(named(plan.disruptions()).contains(&(SHOP, OutageCause::Uncounted)));
}

/// An API server whose responses take a second, so that the requests of two drains interleave.
struct Distant<'a>(&'a Simulation);

impl ApiServer for Distant<'_> {
    async fn get(&self, path: String) -> Result<Reply, WorldError> {
        let reply = self.0.get(path).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        reply
    }

    async fn put(&self, path: &str, object: &Json) -> Result<Reply, String> {
        self.0.put(path, object).await
    }

    async fn post(&self, path: &str, object: &Json) -> Result<Reply, String> {
        self.0.post(path, object).await
    }
}

#[tokio::test(start_paused = true)]
async fn drains_that_count_one_app_at_the_same_moment_evict_one_pod() {
    let (shared, separate) = (Claims::default(), [Claims::default(), Claims::default()]);
    // The second row shows that these drains do race.
    for (claims, ready) in [([&shared, &shared], 1), (separate.each_ref(), 0)] {
        let cluster = Cluster::with_app(shop(), &WORKERS).await;
        let drain = async |index: usize| {
            let node = WORKERS[index].to_owned();
            let draining =
                Draining { node, afterward: Afterward::Uncordon, given_up: BTreeSet::new() };
            NodeEdit::Drain(draining).attempt(&Distant(&cluster.simulation), claims[index]).await
        };
        tokio::try_join!(drain(0), drain(1)).unwrap();
        assert_eq!(cluster.ready_pods(), ready);
    }
}
