//! Tests that only `destroy` destroys a cluster or deletes its Kubernetes keys, and that a
//! `removed` block changes no host.

use std::sync::Arc;

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_transport::fake::{Fake, HostFault};

use crate::members::{ALL, NAMES, assert_converges, hcl, running};
use crate::{Bench, control_plane};

const CLUSTER_REFUSED: &str = "Plan would destroy a cluster";
const KEYS_REFUSED: &str = "Plan would delete irreplaceable keys";
const CA: &str = "module.etcd.pki_ca.this[\"etcd-ca\"]";

fn member(name: &str) -> String {
    format!("module.etcd.etcd_static_pod.member[{name:?}]")
}

fn removed(module: &str) -> String {
    format!("\nremoved {{\n from = {module}\n lifecycle {{ destroy = false }}\n}}\n")
}

fn only(goal: Goal, target: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Only(vec![target.parse().unwrap()]), ..goal.into() }
}

fn except(target: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Except(vec![target.parse().unwrap()]), ..PlanOptions::default() }
}

fn renamed(hcl: &str) -> String {
    hcl.replace("module \"etcd\"", "module \"prod\"")
}

async fn refusal(bench: &Bench, hcl: &str, options: PlanOptions) -> String {
    let description = format!("{options:?} is accepted:\n{hcl}");
    bench.attempt(hcl, options, false).await.err().expect(&description)
}

async fn destroy(bench: &Bench, hcl: &str, target: &str) {
    let (_, outcome) = bench.attempt(hcl, only(Goal::Destroy, target), true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
}

fn addresses(bench: &Bench) -> Vec<String> {
    bench.lock().state().objects.keys().map(ToString::to_string).collect()
}

fn round_trips(hosts: &[Arc<Fake>]) -> Vec<usize> {
    hosts.iter().map(|host| host.world().round_trips).collect()
}

#[tokio::test(start_paused = true)]
async fn configuration_without_the_cluster_is_refused_and_destroy_still_works() {
    let three = hcl(&ALL[..3], "");
    for edited in [
        String::new(),
        hcl(&ALL[..3], "count = 0"),
        hcl(&ALL[..3], "for_each = {}"),
        three.replace("members            = local.members", "members = {}"),
        removed("module.typo"),
    ] {
        let (bench, _, simulation) = running(3).await;
        let refused = refusal(&bench, &edited, PlanOptions::default()).await;
        assert!(refused.contains("quorate destroy -target="), "{refused}");
        assert!(refused.contains("removed"), "{refused}");
        destroy(&bench, &edited, "module.etcd").await;
        assert!(simulation.running().is_empty() && !simulation.has_data());
        assert_eq!(addresses(&bench), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn options_and_unreachable_hosts_do_not_destroy_a_cluster_piece_by_piece() {
    let (bench, hosts, _) = running(3).await;
    let replace = [member("infra0").parse().unwrap()].into();
    for options in [
        only(Goal::Converge, "module.etcd"),
        only(Goal::Converge, CA),
        only(Goal::Converge, &member("infra2")),
        except(&member("infra0")),
        PlanOptions { replace, ..PlanOptions::default() },
    ] {
        let refused = refusal(&bench, "", options).await;
        assert!(refused.contains(CLUSTER_REFUSED), "{refused}");
    }
    hosts[0].fault(0, HostFault::Unreachable);
    let refused = refusal(&bench, "", PlanOptions::default()).await;
    assert!(refused.contains(CLUSTER_REFUSED), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn destroy_is_refused_until_the_member_of_a_lost_host_is_removed() {
    let (bench, hosts, _) = running(3).await;
    hosts[2].fault(0, HostFault::Unreachable);
    for config in [hcl(&ALL[..3], ""), String::new()] {
        for options in [Goal::Destroy.into(), only(Goal::Destroy, "module.etcd")] {
            let refused = refusal(&bench, &config, options).await;
            assert!(refused.contains("Cannot destroy the cluster"), "{refused}");
        }
    }
    let remaining = hcl(&ALL[..2], "");
    bench.run(&remaining, Goal::Converge, true).await;
    destroy(&bench, &remaining, "module.etcd").await;
    assert_eq!(addresses(&bench), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn plan_that_leaves_the_deleted_cluster_alone_is_accepted() {
    let (bench, _, _) = running(3).await;
    let other = "resource \"terraform_data\" \"other\" {}";
    for options in [only(Goal::Converge, "terraform_data.other"), except("module.etcd")] {
        let (planned, _) = bench.attempt(other, options, false).await.unwrap();
        assert_eq!(planned.changes, ["Create terraform_data.other"]);
    }
}

#[tokio::test(start_paused = true)]
async fn last_member_is_not_removed_before_its_targeted_successor_joins() {
    let (bench, _, _) = running(1).await;
    refusal(&bench, &hcl(&ALL[1..2], ""), only(Goal::Converge, &member("infra0"))).await;
}

#[tokio::test(start_paused = true)]
async fn renamed_module_on_other_hosts_is_another_cluster() {
    let (bench, _, _) = running(3).await;
    let refused = refusal(&bench, &renamed(&hcl(&ALL[3..], "")), PlanOptions::default()).await;
    assert!(refused.contains(CLUSTER_REFUSED) && refused.contains("state mv"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn module_is_renamed_while_its_members_change() {
    let swapped = [ALL[0], ALL[1], ALL[3]];
    for (members, voters) in
        [(&ALL[..2], &NAMES[..2]), (&swapped[..], &["infra0", "infra1", "infra3"][..])]
    {
        let (bench, _, simulation) = running(3).await;
        assert_converges(&bench, &simulation, &renamed(&hcl(members, "")), voters).await;
        assert!(addresses(&bench).iter().all(|addr| addr.starts_with("module.prod.")));
    }
}

#[tokio::test(start_paused = true)]
async fn removed_block_empties_the_state_without_contacting_a_host() {
    for options in
        [Goal::Converge.into(), Goal::Destroy.into(), only(Goal::Converge, "module.etcd")]
    {
        let (bench, hosts, _) = running(3).await;
        let before = round_trips(&hosts);
        let block = removed("module.etcd");
        let pending = bench.make_plan(&block, &options).await.unwrap();
        let saved = bench.load_plan(&bench.save_plan(pending)).unwrap();
        assert!(bench.apply_plan(saved).await.unwrap().1.is_complete());
        assert_eq!(addresses(&bench), [""; 0]);
        assert_eq!(bench.lock().state().clusters, []);
        assert_eq!(bench.plan(&block).await.changes, [""; 0]);
        assert_eq!(round_trips(&hosts), before);
    }
}

#[tokio::test(start_paused = true)]
async fn removed_module_is_forgotten_whole_or_not_at_all() {
    let (bench, _, _) = running(3).await;
    let block = removed("module.etcd");
    for options in [only(Goal::Converge, CA), except(CA)] {
        let refused = refusal(&bench, &block, options).await;
        assert!(refused.contains("Cannot stop managing a part of a module"), "{refused}");
    }
    let (planned, _) = bench.attempt(&block, except("module.etcd"), false).await.unwrap();
    assert_eq!(planned.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn removed_cluster_is_succeeded_only_on_other_hosts() {
    let (bench, _, simulation) = running(3).await;
    let with_successor = |members| renamed(&hcl(members, "")) + &removed("module.etcd");
    refusal(&bench, &with_successor(&ALL[..3]), PlanOptions::default()).await;
    bench.apply(&with_successor(&ALL[3..4])).await;
    assert_eq!(simulation.running().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn removed_module_takes_its_lost_hosts_along() {
    let (bench, hosts, simulation) = running(3).await;
    simulation.kill("infra2");
    hosts[2].fault(0, HostFault::Unreachable);
    bench.apply(&hcl(&ALL[..2], "")).await;
    assert_eq!(bench.lock().state().lost_hosts.len(), 1);
    hosts[2].world().fault = None;
    assert_eq!(bench.apply(&removed("module.etcd")).await.steps, [""; 0]);
    assert_eq!(bench.lock().state().all_objects().count(), 0);
}

/// Returns a cluster with a control plane, and the configuration of etcd alone.
async fn with_control_plane() -> (Bench, Vec<Arc<Fake>>, String) {
    let (bench, hosts, _) = running(1).await;
    let etcd = hcl(&ALL[..1], "");
    bench.apply(&(etcd.clone() + &control_plane::module(&[("cp0", 1)]))).await;
    (bench, hosts, etcd)
}

#[tokio::test(start_paused = true)]
async fn deleted_control_plane_module_is_refused_until_it_is_destroyed() {
    let (bench, _, etcd) = with_control_plane().await;
    let refused = refusal(&bench, &etcd, PlanOptions::default()).await;
    for part in [KEYS_REFUSED, "destroy -target='module.kubernetes'", "from = module.kubernetes"] {
        assert!(refused.contains(part), "{refused}");
    }
    destroy(&bench, &etcd, "module.kubernetes").await;
    assert_eq!(bench.plan(&etcd).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn removed_control_plane_keeps_its_files() {
    let (bench, hosts, etcd) = with_control_plane().await;
    let files = hosts[1].world().files.len();
    bench.apply(&(etcd.clone() + &removed("module.kubernetes"))).await;
    assert_eq!(hosts[1].world().files.len(), files);
    assert_eq!(bench.plan(&etcd).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn captured_keys_are_deleted_only_by_destroy() {
    let (bench, hosts, etcd) = with_control_plane().await;
    bench.apply(&(etcd + &removed("module.kubernetes"))).await;
    // The etcd module writes these files from now on.
    hosts[1].world().files.retain(|path, _| !path.contains("etcd"));
    let with = |capture: bool| {
        let inputs = format!(
            "control_planes = {{ infra1 = \"10.0.1.1\" }}\n capture_kubernetes_keys = {capture}"
        );
        hcl(&ALL[..1], &inputs)
            .replace("for_each  = local.members", "for_each = toset([\"infra0\", \"infra1\"])")
    };
    let kubernetes = "module.etcd.kubeadm_cluster.this[\"kubeadm\"]";
    bench.apply(&with(true)).await;
    let refused = refusal(&bench, &with(false), PlanOptions::default()).await;
    for part in [KEYS_REFUSED, &format!("destroy -target='{kubernetes}'"), "`removed`"] {
        assert!(refused.contains(part), "{refused}");
    }
    destroy(&bench, &with(false), kubernetes).await;
    assert_eq!(bench.plan(&with(false)).await.changes, [""; 0]);
}
