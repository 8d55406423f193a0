//! Tests that no plan stops a member that could not start again, and that a change of the kubelet
//! which restarts the members is a rollout.

use std::time::Duration;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Requirement, StartRequirement};
use quorate_simulator::Transfer;
use quorate_transport::fake::Fake;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::Fixture;
use crate::members::{ALL, NAMES, assert_converges, hcl, running, running_services, with_systemd};
use crate::status::status;

const FLAG: &str = "extra_args = { log-level = \"debug\" }";
const IMAGE: &str = "registry.k8s.io/etcd:3.6.4-0";
const TEST_POD: &str = "/etc/kubernetes/manifests/quorate-test-etcd.yaml";
const REFUSED: &str = "Member could not start again";

pub(crate) fn obstruct(host: &Fake, requirement: StartRequirement) {
    host.world().unmet.insert(Requirement::Start(requirement), "the host's evidence");
}

fn test_pods(host: &Fake) -> usize {
    host.world().done.iter().filter(|op| matches!(op, Op::TestPod { .. })).count()
}

fn use_cgroupfs(host: &Fake) {
    set_runtime(host, "/run/containerd/containerd.sock", "cgroupfs");
}

fn set_runtime(host: &Fake, socket: &str, cgroup_driver: &str) {
    let runtime = Value::object([
        ("name", "containerd".into()),
        ("socket", socket.into()),
        ("cgroup_driver", cgroup_driver.into()),
    ]);
    let mut world = host.world();
    let mut facts = world.facts.as_ref().unwrap().entries().unwrap().clone();
    facts.insert("container_runtime".into(), runtime);
    facts.insert("cgroup_version".into(), 2.into());
    world.facts = Some(Value::Object(facts.into()));
}

#[tokio::test(start_paused = true)]
async fn status_counts_only_members_that_could_start_again_after_a_reboot() {
    let (bench, hosts, _) = running(3).await;
    obstruct(&hosts[1], StartRequirement::RuntimeStarts);
    let report = status(&bench, &*bench.hosts).await;
    assert_eq!(report.findings.len(), 1, "{:?}", report.findings);
    assert_eq!(report.findings[0].member.as_deref(), Some("infra1"));
    assert!(report.findings[0].diagnostic.detail.contains("after a reboot: the host's evidence"));
    assert_eq!(report.clusters[0].fault_tolerance(), Some(1));
    assert_eq!(report.clusters[0].fault_tolerance_after_reboot(), Some(0));

    obstruct(&hosts[2], StartRequirement::RuntimeRuns);
    let report = status(&bench, &*bench.hosts).await;
    assert_eq!(report.findings[0].name, "quorum_cannot_restart");
    assert_eq!(report.clusters[0].fault_tolerance_after_reboot(), None);
}

#[tokio::test(start_paused = true)]
async fn member_that_could_not_start_again_can_only_be_removed() {
    let (bench, hosts, simulation) = running(3).await;
    let started = simulation.started();
    obstruct(&hosts[2], StartRequirement::RuntimeRuns);
    let member = "module.etcd.etcd_static_pod.member[\"infra2\"]".parse().unwrap();
    let replace = PlanOptions { replace: [member].into(), ..PlanOptions::default() };
    for (inputs, options) in [(FLAG, PlanOptions::default()), ("", replace)] {
        let refused = bench.attempt(&hcl(&ALL[..3], inputs), options, true).await.err().unwrap();
        assert!(refused.contains(REFUSED), "{refused}");
        assert!(refused.contains("If infra2 stopped, its host infra2"), "{refused}");
    }
    assert_eq!(simulation.started(), started);
    assert_converges(&bench, &simulation, &hcl(&ALL[..2], ""), &NAMES[..2]).await;
}

#[tokio::test(start_paused = true)]
async fn obstacle_that_appears_after_the_plan_blocks_the_apply() {
    let (bench, hosts, simulation) = running(3).await;
    let started = simulation.started();
    let pending = bench.make_plan(&hcl(&ALL[..3], FLAG), &PlanOptions::default()).await.unwrap();
    obstruct(&hosts[0], StartRequirement::RuntimeRuns);
    let refused = bench.apply_plan(pending).await.err().unwrap();
    assert!(crate::text(&refused).contains(REFUSED));
    assert_eq!(simulation.started(), started);
}

#[tokio::test(start_paused = true)]
async fn plan_that_repairs_the_obstacle_restarts_the_member() {
    let (bench, hosts, simulation) = running_services(3).await;
    let changed = with_systemd(&hcl(&ALL[..3], FLAG));
    let key = "/etc/etcd/member.key";
    let unit = Some("etcd.service".to_owned());
    obstruct(&hosts[1], StartRequirement::ReadablePem { unit, path: key.to_owned() });
    let refused = bench.attempt(&changed, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains(REFUSED), "{refused}");

    hosts[1].world().files.get_mut(key).unwrap().mode = 0o400;
    assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
}

#[tokio::test(start_paused = true)]
async fn each_host_runs_one_test_pod_which_follows_the_repair_of_its_kubelet() {
    let (bench, hosts, _) = running(3).await;
    assert!(hosts.iter().all(|host| test_pods(host) == 0), "the bootstrap ran a test pod");
    hosts[1].unit("kubelet.service", "inactive", "enabled", &[]);
    let planned = bench.apply(&hcl(&ALL[..3], FLAG)).await;
    let first = planned.safeguards.before.iter();
    let first = first.filter(|step| matches!(step.op, Op::TestPod { .. }));
    let names: Vec<&str> = first.map(|step| &*step.host.as_ref().unwrap().name).collect();
    assert_eq!(names, ["infra0", "infra2"]);
    assert!(hosts[..3].iter().all(|host| test_pods(host) == 1));
}

#[tokio::test(start_paused = true)]
async fn host_of_a_new_member_runs_a_test_pod_before_the_member_is_added() {
    let (bench, hosts, simulation) = running(3).await;
    let grown = hcl(&ALL[..4], "");
    obstruct(&hosts[3], StartRequirement::UnitRuns("kubelet.service".to_owned()));
    // The second attempt finds a member whose creation has begun.
    for _ in 0..2 {
        let (_, outcome) = bench.attempt(&grown, PlanOptions::default(), true).await.unwrap();
        let failed = format!("{:?}", outcome.unwrap().failed);
        assert!(failed.contains("The kubelet has ignored the manifest"), "{failed}");
        assert_eq!(status(&bench, &*bench.hosts).await.clusters[0].members.len(), 3);
    }
    hosts[3].world().unmet.clear();
    assert_converges(&bench, &simulation, &grown, &NAMES[..4]).await;
}

#[tokio::test(start_paused = true)]
async fn leftover_test_pod_is_removed_by_the_next_apply_or_destroy() {
    let (bench, hosts, simulation) = running(3).await;
    let started = simulation.started();
    let unchanged = hcl(&ALL[..3], "");
    hosts[0].put(TEST_POD, 0o600, b"# left by a power cut");
    assert_eq!(bench.apply(&unchanged).await.steps, [format!("remove {TEST_POD}")]);
    assert_eq!(bench.plan(&unchanged).await.changes, [""; 0]);
    assert_eq!(simulation.started(), started);

    hosts[0].put(TEST_POD, 0o600, b"# left by a power cut");
    bench.run(&unchanged, Goal::Destroy, true).await;
    assert!(!hosts[0].world().files.contains_key(TEST_POD));
}

#[tokio::test(start_paused = true)]
async fn new_cgroup_driver_is_a_rolling_restart() {
    let (bench, hosts, simulation) = running(3).await;
    hosts[..3].iter().for_each(|host| use_cgroupfs(host));
    let unchanged = hcl(&ALL[..3], "");
    let planned = bench.plan(&unchanged).await;
    assert_eq!(planned.moves, ["infra0 restarts", "infra1 restarts", "infra2 restarts"]);
    assert!(crate::text(&planned.diagnostics).contains("unstable on cgroup v2"));
    for step in ["the cluster has quorum without infra1", "infra1 is healthy again"] {
        assert!(planned.steps.iter().any(|line| line.contains(step)), "{:#?}", planned.steps);
    }

    obstruct(&hosts[1], StartRequirement::RuntimeDriver("cgroupfs".to_owned()));
    let refused = bench.attempt(&unchanged, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains(REFUSED), "{refused}");
    hosts[1].world().unmet.clear();

    // The members depend on all kubelets, so their own restarts come afterward.
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], FLAG), &NAMES[..3]).await;
}

/// The wait for the member is a step of the kubelet's job.
#[tokio::test(start_paused = true)]
async fn member_that_its_kubelet_restarts_may_finish_a_long_transfer() {
    let (mut bench, hosts, simulation) = running(3).await;
    bench.latency.pause = Duration::from_millis(500);
    use_cgroupfs(&hosts[1]);
    hosts[1].world().done.clear();
    simulation.send_snapshot("infra1", Transfer::Takes(400), true);
    // The simulated kubelet keeps its pods, so end the process at the last step before the waits.
    let replace_pod = async {
        while !hosts[1].world().done.iter().any(|op| matches!(op, Op::StopOrphan { .. })) {
            sleep(Duration::from_millis(50)).await;
        }
        simulation.set_crashing("infra1", true);
        simulation.set_crashing("infra1", false);
    };
    let (unchanged, begun) = (hcl(&ALL[..3], ""), Instant::now());
    let apply = assert_converges(&bench, &simulation, &unchanged, &NAMES[..3]);
    let ((), replaced) = tokio::join!(apply, timeout(Duration::from_secs(120), replace_pod));
    replaced.unwrap();
    assert!(begun.elapsed().as_secs() >= 400, "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn new_runtime_is_checked_in_place_of_the_previous_one() {
    let (bench, hosts, simulation) = running(3).await;
    set_runtime(&hosts[1], "/run/crio/crio.sock", "systemd");
    let unchanged = hcl(&ALL[..3], "");
    let endpoint = "unix:///run/crio/crio.sock".to_owned();
    let requirement = Box::new(StartRequirement::RuntimeRuns);
    obstruct(&hosts[1], StartRequirement::OfRuntime { endpoint, requirement });
    let refused = bench.attempt(&unchanged, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains(REFUSED) && refused.contains("crio.sock"), "{refused}");

    hosts[1].world().unmet.clear();
    obstruct(&hosts[1], StartRequirement::RuntimeRuns);
    let steps = bench.plan(&unchanged).await.steps;
    let position = |text: &str| steps.iter().position(|step| step.contains(text)).unwrap();
    let order = ["run a test pod", "terminate etcd", "infra1 is healthy again"].map(position);
    assert!(order.is_sorted(), "{steps:#?}");
    assert_converges(&bench, &simulation, &unchanged, &NAMES[..3]).await;
}

#[tokio::test(start_paused = true)]
async fn kubelets_are_replaced_one_at_a_time_and_only_with_quorum() {
    let (bench, hosts, simulation) = running(3).await;
    let drop_in = |name| format!("module.etcd.kubelet_dropin.this[\"{name}\"]").parse().unwrap();
    let replace = NAMES[..3].iter().map(drop_in).collect();
    let options = PlanOptions { replace, ..PlanOptions::default() };
    let unchanged = hcl(&ALL[..3], "");
    hosts.iter().for_each(|host| host.world().done.clear());
    hosts[1].world().missing_images.insert(IMAGE.to_owned());
    let (planned, outcome) = bench.attempt(&unchanged, options.clone(), true).await.unwrap();
    assert_eq!(planned.moves.len(), 3);
    assert!(!outcome.unwrap().is_complete());
    assert!(!hosts[2].world().done.iter().any(|op| matches!(op, Op::Unit { .. })));

    simulation.kill("infra2");
    let only_first = PlanOptions { replace: [drop_in(&"infra0")].into(), ..options };
    let refused = bench.attempt(&unchanged, only_first, false).await.err().unwrap();
    assert!(refused.contains("The quorum would be lost"), "{refused}");
}

/// Returns a cluster whose drop-ins are written by hand, with these settings.
fn with_drop_ins(settings: &str) -> String {
    let cluster = hcl(&ALL[..3], "manage_kubelet = false\ndepends_on = [kubelet_dropin.this]");
    format!(
        r#"{cluster}
        resource "kubelet_dropin" "this" {{
          for_each = local.members
          host     = data.host.fake[each.key]
          {settings}
        }}
        "#
    )
}

#[tokio::test(start_paused = true)]
async fn new_path_of_a_drop_in_reaches_one_member_at_a_time() {
    let (bench, fakes, simulation) = Fixture::new(&NAMES, &with_drop_ins("")).await.copy();
    let hosts = NAMES.map(|name| fakes.host(name));
    let directory = "/etc/systemd/system/kubelet.service.d";
    let moved = with_drop_ins(&format!("drop_in_path = \"{directory}/30-etcd.conf\""));
    hosts.iter().for_each(|host| host.world().done.clear());
    hosts[0].world().missing_images.insert(IMAGE.to_owned());
    let (_, outcome) = bench.attempt(&moved, PlanOptions::default(), true).await.unwrap();
    assert!(!outcome.unwrap().is_complete());
    assert!(hosts[1..].iter().all(|host| host.world().done.is_empty()));

    hosts[0].world().missing_images.clear();
    assert_converges(&bench, &simulation, &moved, &NAMES[..3]).await;
    for host in &hosts[..3] {
        let world = host.world();
        let drop_ins: Vec<_> =
            world.files.keys().filter(|path| path.starts_with(directory)).collect();
        assert_eq!(drop_ins, [&format!("{directory}/30-etcd.conf")]);
    }
}
