//! The planners produce none of these plans, so each is written by hand.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::plan::{Job, ScheduledObject, ScheduledPlan};
use quorate_engine::provider::machines::{Disruption, MachineAction};
use quorate_engine::provider::revocations::Revocations;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, NodeEffect, Op, Step, UnitVerb};

use crate::host::unit::unit;

const NODES: [&str; 3] = ["cp0", "cp1", "worker"];
/// The workers of a pool, of which two may be down at once.
const POOL: [&str; 3] = ["pooled0", "pooled1", "pooled2"];

/// A plan for [`NODES`], whose API servers have Kubernetes 1.34.
#[derive(Default)]
struct Case {
    jobs: Vec<Vec<Step>>,
    /// True if the jobs can run at the same time, and not one after another.
    is_concurrent: bool,
    pool: &'static [&'static str],
    leaving: &'static [&'static str],
    announced_outage: Option<&'static str>,
    is_part_of_restore: bool,
}

fn host_value(name: &str) -> Value {
    Value::object([("name", name.into()), ("transport", "ssh".into()), ("address", name.into())])
}

fn host(name: &str) -> Host {
    Host::from_value(&host_value(name)).unwrap()
}

fn step(node: &str, effect: NodeEffect) -> Step {
    Step::on(&host(node), Op::DaemonReload).with_effect(effect)
}

fn gate(node: &str) -> Step {
    step(node, NodeEffect::AwaitSpareApiServer)
}

fn restart_api_server(node: &str) -> Step {
    step(node, NodeEffect::Restart("kube-apiserver".to_owned()))
}

fn upgrade_components(node: &str) -> Vec<Step> {
    vec![gate(node), step(node, NodeEffect::UpgradeComponents("1.35.0".to_owned()))]
}

fn install_kubelet(node: &str, from: &str, to: &str) -> Step {
    let (from, to) = (Some(from.to_owned()), Some(to.to_owned()));
    step(node, NodeEffect::Install { program: "kubelet".to_owned(), from, to })
}

fn containerd(node: &str, verb: UnitVerb) -> Vec<Step> {
    vec![unit(&host(node), "containerd.service", verb)]
}

/// Returns the objects of a node, by their addresses.
fn objects_of(name: &str) -> [(InstanceAddr, Value); 2] {
    let is_control_plane = name.starts_with("cp");
    let join = Value::object([
        ("host", host_value(name)),
        ("node_name", name.into()),
        ("control_plane", is_control_plane.into()),
    ]);
    let version = if is_control_plane { "1.34.3".into() } else { Value::NULL };
    let no_listeners: [(&str, Value); 0] = [];
    let running = Value::object([("version", version), ("listeners", Value::object(no_listeners))]);
    let mut node = vec![("host", host_value(name)), ("running", running)];
    if is_control_plane {
        node.push(("address", name.into()));
    } else if POOL.contains(&name) {
        node.extend([("pool", "web".into()), ("max_unavailable", "2".into())]);
    }
    let node = Value::object(node);
    [("kubeadm_join", join), ("kubeadm_node", node)]
        .map(|(kind, object)| (format!("{kind}.{name}").parse().unwrap(), object))
}

impl Case {
    fn of(jobs: impl Into<Vec<Vec<Step>>>) -> Case {
        Case { jobs: jobs.into(), ..Case::default() }
    }

    fn violation(&self) -> Option<String> {
        let of_nodes: Vec<_> =
            NODES.into_iter().chain(self.pool.iter().copied()).flat_map(objects_of).collect();
        let mut objects = Vec::new();
        for (addr, value) in &of_nodes {
            let mut object = ScheduledObject::unchanged(addr, value);
            if self.leaving.contains(&&*addr.block.name) {
                object.after = None;
            }
            objects.push(object);
        }
        let addr: InstanceAddr = "any_type.change".parse().unwrap();
        for (index, steps) in self.jobs.iter().enumerate() {
            let apply = Some((Job::Object(index), &steps[..]));
            objects.push(ScheduledObject { apply, ..ScheduledObject::unchanged(&addr, None) });
        }
        let outage = self.announced_outage.map(|name| Disruption {
            cluster: Some("kubernetes".to_owned()),
            is_api_down: true,
            ..Disruption::new(name, MachineAction::Reboot)
        });
        let precedes = |earlier, later| {
            !self.is_concurrent
                && matches!((earlier, later), (Job::Object(a), Job::Object(b)) if a < b)
        };
        let plan = ScheduledPlan {
            objects,
            clusters: Vec::new(),
            precedes: &precedes,
            is_lost: &|_| false,
            disruptions: outage.as_slice(),
            survey: None,
            revocations: Revocations::default(),
            is_part_of_restore: self.is_part_of_restore,
            now: 0,
        };
        super::verify(&plan).map(|violation| violation.detail)
    }

    #[track_caller]
    fn assert_safe(&self) {
        assert_eq!(self.violation(), None);
    }

    #[track_caller]
    fn assert_refused(&self, part: &str) {
        let violation = self.violation().unwrap_or_default();
        assert!(violation.contains(part), "{violation:?}");
    }
}

#[test]
fn api_server_stops_only_directly_after_its_gate_or_with_an_announcement() {
    const UNGATED: &str = "would stop the API server on cp0 without waiting";
    let drain = || step("cp1", NodeEffect::Drain("cp0".to_owned()));
    let restart = || restart_api_server("cp0");
    Case::of([vec![gate("cp0"), restart()]]).assert_safe();
    Case::of([vec![drain(), gate("cp0"), restart()]]).assert_safe();
    Case::of([vec![install_kubelet("cp0", "1.34.1", "1.34.3")]]).assert_safe();
    Case { announced_outage: Some("cp0"), ..Case::of([vec![restart()]]) }.assert_safe();

    Case::of([vec![restart()]]).assert_refused(UNGATED);
    Case::of([vec![gate("cp0")], vec![restart()]]).assert_refused(UNGATED);
    Case::of([vec![gate("cp0"), drain(), restart()]]).assert_refused(UNGATED);
    Case::of([vec![gate("cp1"), restart_api_server("cp1"), restart()]]).assert_refused(UNGATED);
    Case::of([vec![install_kubelet("cp0", "1.33.4", "1.34.3")]]).assert_refused(UNGATED);
    Case { announced_outage: Some("cp1"), ..Case::of([vec![restart()]]) }.assert_refused(UNGATED);
}

#[test]
fn nodes_are_disrupted_one_at_a_time() {
    let restart = |node| containerd(node, UnitVerb::Restart);
    let concurrent = |jobs: Vec<Vec<Step>>| Case { is_concurrent: true, ..Case::of(jobs) };
    Case::of(NODES.map(restart)).assert_safe();
    concurrent(vec![restart("cp0"), restart("cp0"), restart("no-node")]).assert_safe();
    let reinstall = vec![step("worker", NodeEffect::SetUp)];
    concurrent(vec![restart("cp0"), restart("worker"), reinstall]).assert_safe();

    concurrent(NODES.map(restart).into()).assert_refused("nodes cp0 and cp1 at the same time");
    let drain = vec![step("cp0", NodeEffect::Drain("worker".to_owned()))];
    concurrent(vec![restart("cp0"), drain]).assert_refused("nodes cp0 and worker");
}

#[test]
fn only_workers_of_one_pool_share_a_batch_and_only_up_to_its_limit() {
    let batch = |nodes: &[&str]| {
        let jobs = Vec::from_iter(nodes.iter().map(|node| containerd(node, UnitVerb::Restart)));
        Case { is_concurrent: true, pool: &POOL, ..Case::of(jobs) }
    };
    batch(&POOL[..2]).assert_safe();
    batch(&POOL).assert_refused("nodes pooled0 and pooled2");
    batch(&["pooled0", "worker"]).assert_refused("nodes pooled0 and worker");
    batch(&["pooled0", "cp0"]).assert_refused("nodes pooled0 and cp0");
}

#[test]
fn node_that_stays_keeps_its_runtime() {
    let uninstall = Op::RemovePackages { packages: vec!["containerd.io".to_owned()] };
    for steps in [
        containerd("worker", UnitVerb::Stop),
        containerd("worker", UnitVerb::Disable),
        vec![Step::on(&host("worker"), uninstall)],
    ] {
        Case::of([steps.clone()]).assert_refused("would take containerd from the node worker");
        Case { leaving: &["worker"], ..Case::of([steps]) }.assert_safe();
    }
}

#[test]
fn program_may_stop_only_before_its_restart() {
    let steps = |verbs: [UnitVerb; 2]| verbs.map(|verb| containerd("worker", verb)).concat();
    Case::of([steps([UnitVerb::Stop, UnitVerb::Restart])]).assert_safe();
    Case::of([steps([UnitVerb::Restart, UnitVerb::Stop])]).assert_refused("would take containerd");
}

#[test]
fn kubelet_follows_all_api_servers() {
    let kubelet = || vec![install_kubelet("worker", "1.34.3", "1.35.0")];
    let [cp0, cp1] = ["cp0", "cp1"].map(|node| move || upgrade_components(node));
    Case::of([cp0(), cp1(), kubelet()]).assert_safe();
    Case::of([[cp0(), cp1(), kubelet()].concat()]).assert_safe();
    Case::of([vec![install_kubelet("worker", "1.35.0", "1.35.1")]]).assert_safe();

    Case::of([kubelet()]).assert_refused("before the API server on cp0");
    Case::of([cp0(), kubelet(), cp1()]).assert_refused("before the API server on cp1");
    Case::of([[cp0(), kubelet(), cp1()].concat()]).assert_refused("before the API server on cp1");
}

#[test]
fn restore_and_destroy_may_stop_all_nodes() {
    let stop = |node| [containerd(node, UnitVerb::Stop), vec![restart_api_server(node)]].concat();
    let all_at_once = || Case { is_concurrent: true, ..Case::of(NODES.map(stop)) };
    all_at_once().assert_refused("would take containerd");
    Case { is_part_of_restore: true, ..all_at_once() }.assert_safe();
    Case { leaving: &NODES, ..all_at_once() }.assert_safe();
}
