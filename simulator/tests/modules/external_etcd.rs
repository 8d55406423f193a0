//! Tests migrating the stacked etcd of a kubeadm cluster to external etcd hosts.

use std::sync::Arc;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::scope::{Extent, PlanOptions};
use quorate_providers::kube_formats::pod::flag_in;
use quorate_simulator::{Simulation, api_server_manifest, fake_hosts};
use quorate_transport::fake::{Fake, FakeFile, HostFault};

use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, NAMES, assert_converges};

const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const LOCAL_ETCD: &str = "https://127.0.0.1:2379";

/// Returns a configuration with these members, and control planes on the first hosts of `ALL`.
pub(crate) fn hcl(members: &[(&str, &str)], control_planes: usize) -> String {
    let map = |hosts: &[(&str, &str)]| {
        hosts.iter().map(|(name, at)| format!("{name} = {at:?}, ")).collect::<String>()
    };
    format!(
        r#"
        data "host" "fake" {{
          for_each  = merge(local.control_planes, local.members)
          name      = each.key
          transport = "fake"
          address   = each.key
        }}
        locals {{
          members        = {{ {} }}
          control_planes = {{ {} }}
        }}
        module "etcd" {{
          source             = "builtin:etcd-static-pod"
          members            = local.members
          control_planes     = local.control_planes
          hosts              = data.host.fake
          kubernetes_version = "1.34.1"
          key_algorithm      = "ECDSA-P256"
        }}
        "#,
        map(members),
        map(&ALL[..control_planes]),
    )
}

/// Creates two control planes with stacked members, each used by the local API server.
pub(crate) async fn stacked() -> (Bench, Vec<Arc<Fake>>, Arc<Simulation>) {
    let (fakes, simulation) = simulated();
    let hosts = ALL.map(|(name, _)| healthy_host(&fakes, name)).to_vec();
    for host in &hosts[..2] {
        let (owner, group, content) =
            ("root".into(), "root".into(), api_server_manifest(LOCAL_ETCD).into());
        host.world().put(API_SERVER, FakeFile { mode: 0o600, owner, group, content });
        // On a Kubernetes node, kubelet is already running.
        host.unit("kubelet.service", "active", "enabled", &[]);
    }
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&hcl(&ALL[..2], 2)).await;
    assert_eq!(bench.plan(&hcl(&ALL[..2], 2)).await.changes, [""; 0]);
    (bench, hosts, simulation)
}

fn flag(host: &Fake) -> String {
    let manifest = String::from_utf8(host.world().files[API_SERVER].content.clone()).unwrap();
    flag_in(&manifest, "etcd-servers").unwrap().to_owned()
}

fn external(members: &[(&str, &str)]) -> String {
    let urls: Vec<String> = members.iter().map(|(_, at)| format!("https://{at}:2379")).collect();
    urls.join(",")
}

#[tokio::test(start_paused = true)]
async fn api_servers_switch_endpoints_before_local_members_leave() {
    let (bench, hosts, simulation) = stacked().await;
    hosts.iter().for_each(|host| host.world().done.clear());
    assert_converges(&bench, &simulation, &hcl(&ALL[2..], 2), &NAMES[2..]).await;
    for host in &hosts[..2] {
        assert_eq!(flag(host), external(&ALL[2..]));
        let world = host.world();
        let position =
            |step: &str| world.done.iter().position(|op| op.to_string().starts_with(step));
        let order = ["restart kube-apiserver", "remove /etc/kubernetes/manifests/etcd.yaml"];
        let order = order.map(position);
        assert!(order[0].is_some() && order.is_sorted(), "{order:?}");
        assert!(world.files.contains_key("/etc/kubernetes/pki/apiserver-etcd-client.key"));
    }
    let back = bench.attempt(&hcl(&ALL[..2], 2), PlanOptions::default(), false).await;
    let message = "Cannot convert external etcd to stacked etcd";
    assert!(back.is_err_and(|refused| refused.contains(message)));
}

#[tokio::test(start_paused = true)]
async fn migration_can_roll_back_while_control_planes_have_members() {
    let (bench, hosts, simulation) = stacked().await;
    assert_converges(&bench, &simulation, &hcl(&ALL, 2), &NAMES).await;
    assert_eq!(flag(&hosts[1]), external(&ALL));
    assert_converges(&bench, &simulation, &hcl(&ALL[..2], 2), &NAMES[..2]).await;
    assert_eq!(flag(&hosts[1]), LOCAL_ETCD);
}

#[tokio::test(start_paused = true)]
async fn config_map_of_stacked_members_gets_their_flags_unless_sensitive() {
    let (bench, hosts, _) = stacked().await;
    let flags =
        r#"extra_args = { quota-backend-bytes = "4294967296", log-level = sensitive("warn") }"#;
    let with_flags =
        |members| hcl(members, 2).replace("key_algorithm", &format!("{flags}\n key_algorithm"));
    // The simulated API server has no ConfigMap to compare with, but a rollback always writes it.
    bench.apply(&with_flags(&ALL[..3])).await;
    bench.apply(&with_flags(&ALL[..2])).await;
    let done: String = hosts.iter().map(|host| format!("{:?}", host.world().done)).collect();
    let call = done.split_once("SetLocalEtcd").unwrap().1.split_once("what:").unwrap().0;
    assert!(call.contains("4294967296") && !call.contains("log-level"), "{call}");
    assert_eq!(bench.plan(&with_flags(&ALL[..2])).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn plan_refuses_to_strand_an_api_server() {
    let (bench, hosts, _) = stacked().await;
    let refused = async |hcl: &str, targets: &[&str]| {
        let targets = targets.iter().map(|addr| addr.parse::<InstanceAddr>().unwrap().into());
        let extent = if targets.len() == 0 { Extent::All } else { Extent::Only(targets.collect()) };
        let options = PlanOptions { extent, ..PlanOptions::default() };
        bench.attempt(hcl, options, false).await.err().unwrap_or_default()
    };
    let member = "module.etcd.etcd_static_pod.member[\"infra0\"]";
    for (hcl, targets, expected) in [
        (hcl(&ALL[2..], 1), &[][..], "Plan would abandon an API server"),
        (hcl(&ALL[..2], 0), &[], "Plan would abandon an API server"),
        (hcl(&ALL[1..4], 2), &[member], "API server would lose access to etcd"),
        (hcl(&ALL[1..4], 3), &[], "API server is not managed yet"),
    ] {
        let message = refused(&hcl, targets).await;
        assert!(message.contains(expected), "{targets:?}: {message}");
    }
    // `kubeadm reset` removed the API server.
    hosts[1].world().files.remove(API_SERVER);
    assert_eq!(refused(&hcl(&ALL[..1], 1), &[]).await, "");
}

#[tokio::test(start_paused = true)]
async fn dead_control_plane_can_be_removed() {
    let (bench, hosts, simulation) = stacked().await;
    bench.apply(&hcl(&ALL[..4], 2)).await;
    hosts[1].fault(0, HostFault::Unreachable);
    simulation.kill("infra1");
    let others = [ALL[0], ALL[2], ALL[3]];
    assert_converges(&bench, &simulation, &hcl(&others, 1), &["infra0", "infra2", "infra3"]).await;
    assert_eq!(flag(&hosts[0]), external(&others));
}

#[tokio::test(start_paused = true)]
async fn interrupted_migration_resumes() {
    for at in [1, 2, 3, 13] {
        let (bench, hosts, simulation) = stacked().await;
        hosts[0].fault(at, if at % 2 == 0 { HostFault::Fail } else { HostFault::Drop });
        bench.attempt(&hcl(&ALL[2..], 2), PlanOptions::default(), true).await.unwrap();
        hosts[0].world().fault = None;
        assert_converges(&bench, &simulation, &hcl(&ALL[2..], 2), &NAMES[2..]).await;
        assert_eq!(
            hosts[..2].iter().map(|host| flag(host)).collect::<Vec<_>>(),
            [external(&ALL[2..]), external(&ALL[2..])]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn running_api_server_keeps_the_files_that_its_manifest_names() {
    let (bench, ..) = stacked().await;
    let moved = hcl(&ALL[..2], 2)
        .replace("key_algorithm", "certificates_dir = \"/srv/pki\"\n key_algorithm");
    let refused = bench.attempt(&moved, PlanOptions::default(), false).await.err().unwrap();
    assert!(refused.contains("Plan would abandon an API server"), "{refused}");
}
