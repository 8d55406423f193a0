//! The README's cluster, whose nodes reach the API servers through a proxy of their own.

use quorate_engine::scope::PlanOptions;
use quorate_providers::kubeadm::credentials::Holder;
use quorate_providers::kubeadm::spec::api_proxy::UNIT;
use quorate_transport::fake::HostFault;
use serde_json::Value as Json;

use super::shared::config;
use super::{Cluster, NONE, assert_fails};
use crate::control_plane::read;
use crate::new_machines::set_distribution;
use crate::nodes::{finding, status};
use crate::text;

/// Returns a cluster with these nodes, whose only member is cp5, and whose worker is cp4.
pub(super) fn with_nodes(names: &[&str]) -> String {
    let only =
        |names: &[&str], map: &str| format!("{{ for name in {names:?} : name => {map}[name] }}");
    let (hosts, machines) = ("data.host.fake", "local.machines");
    let with_worker = [names, &["cp4"]].concat();
    let members = format!("{}\nmembers = {}", only(&["cp5"], hosts), only(&["cp5"], machines));
    let nodes = format!(
        "{}\nnodes = {}\nworkers = {}",
        only(&with_worker, hosts),
        only(names, machines),
        only(&["cp4"], machines)
    );
    config(&[&with_worker[..], &["cp5"]].concat())
        .replace(&format!("{hosts}\n  members       = {machines}"), &members)
        .replace(&format!("{hosts}\n  nodes              = {machines}"), &nodes)
}

async fn one_control_plane() -> Cluster {
    let cluster = Cluster::empty();
    cluster.apply(&with_nodes(&["cp0"])).await.unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn old_api_server_leaves_the_list_only_after_its_successor_serves() {
    let cluster = Cluster::shared().await;
    let replaced = config(&["cp1", "cp2", "cp3"]);
    let all = ["10.0.0.10", "10.0.0.11", "10.0.0.12", "10.0.0.13"];
    cluster.host("cp3").world().missing_executables.insert("kubeadm".to_owned());
    assert_fails(cluster.apply(&replaced).await, &["The command is not installed"]);
    assert_eq!(cluster.simulation.proxied_addresses("cp1"), all);

    cluster.host("cp3").world().missing_executables.clear();
    cluster.apply(&replaced).await.unwrap();
    assert_eq!(cluster.simulation.proxied_addresses("cp1"), all[1..]);
}

#[tokio::test(start_paused = true)]
async fn only_control_plane_node_of_a_worker_is_replaced() {
    let cluster = one_control_plane().await;
    let replaced = with_nodes(&["cp1"]);
    assert_fails(cluster.apply(&replaced).await, &["Add a new node under a new name"]);
    cluster.apply(&with_nodes(&["cp0", "cp1"])).await.unwrap();
    assert_eq!(cluster.simulation.proxied_addresses("cp4"), ["10.0.0.10", "10.0.0.11"]);

    cluster.apply(&replaced).await.unwrap();
    assert_eq!(cluster.simulation.proxied_addresses("cp4"), ["10.0.0.11"]);
    assert_eq!(cluster.simulation.proxied_addresses("cp0"), NONE);
    assert_eq!(cluster.simulation.node_names(), ["cp1", "cp4"]);
    assert_eq!(cluster.host("cp4").world().starts[UNIT], 1);
    assert_eq!(cluster.bench.plan(&replaced).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn worker_that_is_off_blocks_nothing_and_is_named_until_it_has_the_new_list() {
    let cluster = one_control_plane().await;
    let replaced = with_nodes(&["cp1"]);
    cluster.power_off("cp0");
    cluster.power_off("cp4");
    cluster.apply(&replaced).await.unwrap();
    assert_eq!(cluster.simulation.api_servers().get("cp1"), Some(&true));
    let reported = finding(&status(&cluster.bench).await, "api_proxy_outdated");
    assert!(reported.contains("The proxy of cp4 knows only 10.0.0.10."), "{reported}");

    cluster.power_on("cp4");
    cluster.apply(&replaced).await.unwrap();
    assert_eq!(cluster.simulation.proxied_addresses("cp4"), ["10.0.0.11"]);
    assert_eq!(finding(&status(&cluster.bench).await, "api_proxy_outdated"), "");
}

#[tokio::test(start_paused = true)]
async fn restore_at_new_addresses_updates_a_surviving_worker() {
    let cluster = one_control_plane().await;
    cluster.power_off("cp0");
    cluster.reinstall("cp5");
    cluster.rebuild_shared(&with_nodes(&["cp1"]), &[]).await.unwrap();
    assert_eq!(cluster.simulation.proxied_addresses("cp4"), ["10.0.0.11"]);
}

#[tokio::test(start_paused = true)]
async fn plan_with_other_api_servers_names_the_workers_that_quorate_has_not_joined() {
    let cluster = Cluster::shared().await;
    cluster.simulation.kubernetes(|kubernetes| kubernetes.other_nodes = 2);
    for (names, is_named) in [(&["cp0", "cp1", "cp2"], false), (&["cp1", "cp2", "cp3"], true)] {
        let (planned, _) =
            cluster.bench.attempt(&config(names), PlanOptions::default(), false).await.unwrap();
        assert_eq!(text(&planned.diagnostics).contains("their proxy: other0, other1."), is_named);
    }
}

#[tokio::test(start_paused = true)]
async fn kubeconfig_has_a_context_for_each_node_and_starts_with_one_that_answers() {
    let cluster = Cluster::shared().await;
    cluster.host("cp0").fault(0, HostFault::Unreachable);
    let saved = cluster.kubeconfig(Holder::Administrator("ada".to_owned())).await.unwrap();
    assert_eq!(saved.node_contexts, ["cp1", "cp2", "cp0"]);
    let config: Json = serde_saphyr::from_str(&saved.text).unwrap();
    assert_eq!(config["current-context"], "cp1");
    // The address of a fake host is its name.
    assert_eq!(config["clusters"][2]["cluster"]["server"], "https://cp0:6443");
    assert_eq!(config["clusters"][2]["cluster"]["tls-server-name"], "kubernetes");
}

#[tokio::test(start_paused = true)]
async fn proxy_is_started_unconfined_where_selinux_may_enforce() {
    let cluster = Cluster::shared().await;
    let hcl = config(&["cp0", "cp1", "cp2"]);
    set_distribution(&cluster.host("cp0"), "rocky");
    set_distribution(&cluster.host("cp1"), "ubuntu");
    cluster.apply(&hcl).await.unwrap();
    for (name, command) in [("cp0", "/usr/bin/env /usr/sbin/haproxy"), ("cp1", "/usr/sbin/haproxy")]
    {
        let unit = read(&cluster.host(name), &format!("/etc/systemd/system/{UNIT}"));
        assert!(unit.contains(&format!("ExecStart={command} ")), "{unit}");
        assert_eq!(cluster.host(name).world().starts[UNIT], 1);
    }
}
