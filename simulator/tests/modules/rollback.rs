//! Tests that nothing is removed until a rollback is possible, and that a member whose new process
//! fails is rolled back to its previous files.

use quorate_engine::scope::PlanOptions;
use quorate_transport::fake::{Fake, HostFault};

use crate::members::{ALL, NAMES, assert_converges, hcl, running, running_services, with_systemd};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
/// The default etcd image of Kubernetes 1.34.
const NEWER: &str = "image = \"registry.k8s.io/etcd:3.6.17-0\"";

fn manifest(host: &Fake) -> Vec<u8> {
    host.world().files[MANIFEST].content.clone()
}

fn set_aside(host: &Fake) -> usize {
    let world = host.world();
    world.files.keys().filter(|path| path.starts_with("/var/lib/etcd/member-")).count()
}

/// The image is pulled while the old process is still running.
#[tokio::test(start_paused = true)]
async fn a_member_whose_image_is_missing_is_not_stopped() {
    let (bench, hosts, simulation) = running(3).await;
    let changed = hcl(&ALL[..3], NEWER);
    let image = "registry.k8s.io/etcd:3.6.17-0".to_owned();
    hosts[2].world().missing_images.insert(image.clone());
    let before = manifest(&hosts[2]);
    let (_, outcome) = bench.attempt(&changed, PlanOptions::default(), true).await.unwrap();
    let outcome = outcome.unwrap();
    assert!(!outcome.is_complete());
    assert!(outcome.unhealthy[0].detail.contains("could not be fetched"), "{outcome:?}");
    assert_eq!(manifest(&hosts[2]), before);
    assert_eq!((simulation.voters().len(), simulation.quorum_losses()), (3, vec![]));
    assert!(simulation.describe().contains("infra2="));
    hosts[2].world().missing_images.remove(&image);
    assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
}

/// etcd rejects a flag on one host.
#[tokio::test(start_paused = true)]
async fn member_that_fails_to_start_is_rolled_back() {
    for with in ["extra_args = { log-level = \"debug\" }", NEWER] {
        let (bench, hosts, simulation) = running(3).await;
        let changed = hcl(&ALL[..3], with);
        simulation.fail_start_on("infra1", if with == NEWER { "3.6.17-0" } else { "debug" });
        let before = manifest(&hosts[1]);
        let (planned, outcome) =
            bench.attempt(&changed, PlanOptions::default(), true).await.unwrap();
        let outcome = outcome.unwrap();
        let detail = &outcome.failed[0].1.detail;
        assert!(
            detail.ends_with(
                "The change was rolled back, and the previous configuration is running."
            ),
            "{detail}"
        );
        assert_eq!(manifest(&hosts[1]), before, "{:#?}", planned.steps);
        assert!(simulation.describe().contains("infra1="), "{}", simulation.describe());
        assert_eq!(simulation.quorum_losses(), [""; 0]);
        // The previous configuration plans no change for this member, so the state was rolled back
        // too.
        let again = bench.plan(&hcl(&ALL[..3], "")).await;
        assert!(
            !again
                .changes
                .iter()
                .any(|change| change.contains("etcd_static_pod.member[\"infra1\"]")),
            "{:?}",
            again.changes
        );
        simulation.fail_start_on("infra1", "\0");
        assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn data_of_removed_member_is_moved_aside() {
    let (bench, hosts, simulation) = running(3).await;
    simulation.remove_by_hand("infra2");
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
    assert_eq!(set_aside(&hosts[2]), 1);
    let (bench, hosts, simulation) = running(3).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[..2], ""), &NAMES[..2]).await;
    assert_eq!(set_aside(&hosts[2]), 1);
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], ""), &NAMES[..3]).await;
}

#[tokio::test(start_paused = true)]
async fn replaced_member_does_not_start_from_kept_data() {
    let (bench, hosts, simulation) = running_services(3).await;
    let with = |more| with_systemd(&hcl(&ALL[..3], &format!("keep_data = true\n{more}")));
    assert_converges(&bench, &simulation, &with(""), &NAMES[..3]).await;
    let moved = with("settings_file = \"/etc/etcd/etcd.env\"");
    assert_converges(&bench, &simulation, &moved, &NAMES[..3]).await;
    assert_eq!(set_aside(&hosts[0]), 1);
}

#[tokio::test(start_paused = true)]
async fn old_certificate_paths_stay_until_the_member_has_restarted() {
    let (bench, hosts, simulation) = running_services(3).await;
    let with = |more| with_systemd(&hcl(&ALL[..3], more));
    hosts[0].world().done.clear();
    let moved = with("cert_file = \"/etc/etcd/new.crt\"\nkey_file = \"/etc/etcd/new.key\"");
    assert_converges(&bench, &simulation, &moved, &NAMES[..3]).await;
    let done: Vec<String> = hosts[0].world().done.iter().map(ToString::to_string).collect();
    let position = |text| done.iter().position(|step| step.contains(text)).unwrap();
    assert!(position("restart etcd") < position("remove /etc/etcd/member.key"), "{done:#?}");
}

/// A member was removed and its data was kept. It rejoins as a new member.
#[tokio::test(start_paused = true)]
async fn leftover_data_does_not_block_rejoining() {
    let (bench, hosts, simulation) = running(3).await;
    let keep = |members| hcl(&ALL[..members], "keep_data = true");
    assert_converges(&bench, &simulation, &keep(3), &NAMES[..3]).await;
    assert_converges(&bench, &simulation, &keep(2), &NAMES[..2]).await;
    assert!(hosts[2].world().files.contains_key("/var/lib/etcd/member/id"));
    let planned = bench.plan(&keep(3)).await;
    assert!(planned.steps.iter().any(|step| step.contains("rename /var/lib/etcd/member")));
    // Even after interrupted attempts, the next one still knows which member the data belongs to.
    for steps in [0, 1, 2, 1, 0] {
        hosts[2].fault(steps, HostFault::Fail);
        bench.attempt(&keep(3), PlanOptions::default(), true).await.unwrap();
        hosts[2].world().fault = None;
    }
    assert_converges(&bench, &simulation, &keep(3), &NAMES[..3]).await;
    assert_eq!(set_aside(&hosts[2]), 1);
}
