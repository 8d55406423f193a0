//! Tests that one host cannot decide for the cluster, and that the peer restriction never isolates
//! a member.

use std::sync::Arc;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_operations::adopt::discover;
use quorate_simulator::{SwappedField, fake_hosts};
use quorate_transport::fake::{Fake, Fakes, HostFault};

use crate::adopted::{ca, discovered, imports, resolve_host};
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, NAMES, assert_converges, hcl, running, with_systemd};
use crate::{Bench, text};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const SETTINGS: &str = "/etc/default/etcd";
const SERVER: [&str; 2] =
    ["/etc/kubernetes/pki/etcd/server.crt", "/etc/kubernetes/pki/etcd/server.key"];

/// Creates a cluster, and returns its workspace and hosts.
async fn created(hcl: &str) -> (Bench, Fakes, [Arc<Fake>; 5]) {
    let (fakes, _) = simulated();
    let hosts = NAMES.map(|name| healthy_host(&fakes, name));
    let bench = Bench::with(fake_hosts(fakes.clone()));
    bench.apply(hcl).await;
    (bench, fakes, hosts)
}

fn copy(from: &Fake, to: &Fake, path: &str) {
    let file = from.world().files[path].clone();
    to.world().put(path, file);
}

/// Counts the hosts whose file restricts the peer port.
fn restricted(hosts: &[Arc<Fake>], path: &str) -> usize {
    let has_flag = |text: &str| text.to_lowercase().replace('_', "-").contains("allowed-hostname");
    hosts.iter().filter(|host| host.world().text(path).is_some_and(has_flag)).count()
}

async fn refusal(bench: &Bench, hcl: &str) -> String {
    let planned = bench.attempt(hcl, PlanOptions::default(), false).await;
    planned.map(|(planned, _)| planned.steps).unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn adopt_refuses_an_image_that_only_one_host_names() {
    let (bench, hosts, _) = running(3).await;
    let manifest = hosts[0].world().text(MANIFEST).unwrap().replace("registry.k8s.io", "marker");
    hosts[0].put(MANIFEST, 0o600, manifest.as_bytes());
    let refused = discover(&*bench.hosts, &[NAMES[1].to_owned()], &resolve_host).await.unwrap_err();
    assert!(refused.detail.contains("different images"), "{refused:?}");
    assert!(refused.detail.contains("10.0.0.6: marker/etcd"), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn adopt_refuses_a_member_list_that_only_one_host_reports() {
    for field in [SwappedField::Id, SwappedField::Name, SwappedField::PeerUrl] {
        let (bench, _, simulation) = running(3).await;
        simulation.falsify_member_list(NAMES[0], field);
        let refused = discover(&*bench.hosts, &[NAMES[0].to_owned()], &resolve_host).await;
        assert_eq!(refused.unwrap_err().summary, "Member lists differ");
    }
}

#[tokio::test(start_paused = true)]
async fn adopt_takes_names_only_from_certificates_that_the_host_can_use() {
    let names = "sans = [\"all.example\"]\n member_sans = { infra1 = [\"one.example\"] }";
    let (bench, _, hosts) = created(&hcl(&ALL[..3], names)).await;
    let sans = async || {
        let inputs = discovered(&bench, 3).await.inputs().into_iter();
        format!("{:?}", inputs.filter(|(name, _)| name.ends_with("sans")).collect::<Vec<_>>())
    };
    let expected = sans().await;
    let (common, own) = expected.split_once("member_sans").unwrap();
    assert!(common.contains("all.example") && !common.contains("one.example"), "{expected}");
    assert!(own.contains("infra1") && !own.contains("infra0"), "{expected}");

    // Another member's certificate, without its key.
    copy(&hosts[1], &hosts[0], SERVER[0]);
    assert_eq!(sans().await, expected);
    // A certificate and key from another CA.
    let (_, _, foreign) = created(&hcl(&ALL[..1], "sans = [\"marker.example\"]")).await;
    SERVER.iter().for_each(|path| copy(&foreign[0], &hosts[0], path));
    assert_eq!(sans().await, expected);
}

#[tokio::test(start_paused = true)]
async fn adopt_drops_a_ca_that_one_host_hides_under_another_label() {
    let (bench, hosts, _) = running(3).await;
    let path = "/etc/kubernetes/pki/etcd/ca.crt";
    let ca = hosts[0].world().text(path).unwrap().to_owned();
    let planted = format!("{ca}{}", ca.replace("CERTIFICATE", "COMMENT"));
    hosts[0].put(path, 0o644, planted.as_bytes());
    assert_eq!(discovered(&bench, 3).await.authorities()[0].certificates, ca);
}

#[tokio::test(start_paused = true)]
async fn certificate_is_not_imported_without_its_key() {
    let (_, fakes, hosts) = created(&hcl(&ALL[..3], "")).await;
    let bench = Bench::with(fake_hosts(fakes));
    let cluster = discovered(&bench, 3).await;
    let inputs = format!("keep_existing_config = {:?}\n{}", &NAMES[..3], ca(&cluster));
    let adopted = format!("{}\n{}", hcl(&ALL[..3], &inputs), imports(&cluster));
    assert_eq!(bench.plan(&adopted).await.changes, [""; 0]);

    copy(&hosts[1], &hosts[0], SERVER[0]);
    assert!(refusal(&bench, &adopted).await.contains("not the certificate's key"));
    hosts[0].world().files.remove(SERVER[1]);
    assert!(refusal(&bench, &adopted).await.contains("server.key is missing"));
}

#[tokio::test(start_paused = true)]
async fn new_systemd_cluster_stays_restricted_until_that_is_turned_off() {
    let services = |members: usize, more: &str| with_systemd(&hcl(&ALL[..members], more));
    let (bench, _, hosts) = created(&services(3, "")).await;
    bench.apply(&services(4, "certificate_authorities = [\"etcd-ca\", \"next\"]")).await;
    assert_eq!(restricted(&hosts, SETTINGS), 4);

    let (bench, _, hosts) = created(&services(3, "")).await;
    bench.apply(&services(3, "restrict_peers = false")).await;
    assert_eq!(restricted(&hosts, SETTINGS), 0);
}

#[tokio::test(start_paused = true)]
async fn own_peer_flags_are_not_displaced() {
    let own = "extra_args = { peer-cert-allowed-cn = \"infra0\" }";
    let (_, _, hosts) = created(&with_systemd(&hcl(&ALL[..1], own))).await;
    assert_eq!(restricted(&hosts, SETTINGS), 0);
    assert!(hosts[0].world().text(SETTINGS).unwrap().contains("ALLOWED_CN"));
}

#[tokio::test(start_paused = true)]
async fn existing_cluster_is_restricted_only_on_request_and_once_all_certificates_qualify() {
    let services = |members: usize, more: &str| with_systemd(&hcl(&ALL[..members], more));
    let (fakes, simulation) = simulated();
    let hosts = NAMES.map(|name| healthy_host(&fakes, name));
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&services(3, "restrict_peers = false")).await;
    let (on, isolated) = ("restrict_peers = true", "Members would reject each other");
    assert_converges(&bench, &simulation, &services(3, ""), &NAMES[..3]).await;
    assert_eq!(restricted(&hosts, SETTINGS), 0);
    // A member that leaves would still present its old certificate.
    assert!(refusal(&bench, &services(2, on)).await.contains(isolated));
    hosts[2].fault(0, HostFault::Unreachable);
    let result = bench.attempt(&services(3, on), PlanOptions::default(), true).await;
    assert_eq!(restricted(&hosts, SETTINGS), 0, "{:?}", result.map(|(planned, _)| planned.steps));
    hosts[2].world().fault = None;

    assert_converges(&bench, &simulation, &services(3, on), &NAMES[..3]).await;
    assert_eq!(restricted(&hosts, SETTINGS), 3);
    assert!(refusal(&bench, &services(3, "")).await.contains(isolated));
    let off = services(3, "sans = [\"peer.etcd.invalid\"]");
    assert_converges(&bench, &simulation, &off, &NAMES[..3]).await;
    assert_eq!(restricted(&hosts, SETTINGS), 0);
}

/// The previous user can plant hard links to other files.
#[tokio::test(start_paused = true)]
async fn change_of_user_takes_only_the_files_of_the_previous_user() {
    let with = |more: &str| with_systemd(&hcl(&ALL[..1], more));
    let (bench, _, _) = created(&with("")).await;
    let steps = bench.plan(&with("user = \"other\"")).await.steps;
    let chown = "change the owner of /var/lib/etcd from etcd to other";
    assert!(steps.iter().any(|step| step.contains(chown)), "{steps:#?}");
}

#[tokio::test(start_paused = true)]
async fn removing_a_member_warns_that_its_certificate_stays_valid() {
    let (bench, _, _) = running(3).await;
    let warnings = text(&bench.plan(&hcl(&ALL[..2], "")).await.diagnostics);
    assert!(warnings.contains("The certificates of infra2 are not revoked"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn address_in_a_suggested_command_is_one_shell_word() {
    let module = "module \"etcd\" {\n for_each = toset([\"';id;'\"])";
    let (bench, _, hosts) = created(&hcl(&ALL[..2], "").replace("module \"etcd\" {", module)).await;
    SERVER.iter().for_each(|path| copy(&hosts[1], &hosts[0], path));
    let warnings = text(&bench.run("", Goal::RenewOnly, false).await.0.diagnostics);
    let word = r#"-target='module.etcd["'\'';id;'\''"].pki_certificate.server["infra0"]'"#;
    assert!(warnings.contains(word), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn each_change_of_the_revocations_restarts_every_member() {
    for runner in [str::to_owned, with_systemd] {
        let config = |list| runner(&hcl(&ALL[..3], &format!("revoked_serials = {list}")));
        let (fakes, simulation) = simulated();
        let _hosts = NAMES.map(|name| healthy_host(&fakes, name));
        let bench = Bench::with(fake_hosts(fakes));
        bench.apply(&config("[]")).await;
        for list in ["[1]", "[1, 2]", "[]"] {
            let before = simulation.started();
            assert_converges(&bench, &simulation, &config(list), &NAMES[..3]).await;
            assert_eq!(simulation.started(), before + 3, "{list}");
        }
    }
}
