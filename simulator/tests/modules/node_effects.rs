//! Tests that a node's programs stop only if they could start, and that a change reaches them.

use quorate_engine::scope::Goal;
use quorate_engine::world::EffectRequirement::{self, *};
use quorate_engine::world::{KubeletSetting, Requirement, StartRequirement};
use quorate_simulator::API_SERVER;
use quorate_transport::fake::{Fake, HostFault};

use crate::control_plane::{add_flag, encrypt_at, read};
use crate::members::{ALL, hcl};
use crate::reconfiguration::{AUDIT, Cluster, assert_contains, config, config_with};
use crate::restartable::obstruct;
use crate::text;

const POLICY: &str = "/etc/kubernetes/audit/policy.yaml";
const ALMOST_A_YEAR: i64 = 363 * 86_400;

fn withhold(host: &Fake, requirement: EffectRequirement) {
    host.world().unmet.insert(Requirement::InEffect(requirement), "the host's evidence");
}

fn loaded_by_api_server(path: &str) -> EffectRequirement {
    Loaded { program: "kube-apiserver".into(), path: path.into() }
}

fn max_pods() -> KubeletSetting {
    let file = "/var/lib/kubelet/config.yaml".into();
    KubeletSetting { file, field: "maxPods".into(), value: "50".into() }
}

#[tokio::test(start_paused = true)]
async fn keys_below_an_extra_volume_are_found_in_kubeadms_own_by_a_change_and_a_rebuild() {
    const KEYS: &str = "/etc/kubernetes/pki/apiserver-keys.yaml";
    let inputs = format!(
        r#"cluster_configuration = {{ apiServer = {{
          extraArgs    = {{ encryption-provider-config = "{KEYS}" }}
          extraVolumes = [{{ name = "cis", hostPath = "/srv/cis", mountPath = "/etc/kubernetes" }}]
        }} }}"#
    );
    let cluster = Cluster::new().await;
    cluster.nodes().iter().for_each(|node| encrypt_at(node, KEYS, "key1"));
    cluster.converge(&config(&inputs)).await;
    assert_contains(&read(&cluster.hosts[2], API_SERVER), "/srv/cis");

    cluster.nodes().iter().for_each(|node| node.fault(0, HostFault::Unreachable));
    cluster.converge(&config_with("cp0 = 4", "worker0 = 3", &inputs)).await;
    assert_contains(&read(&cluster.hosts[4], KEYS), "key1");
}

#[tokio::test(start_paused = true)]
async fn plan_refuses_a_flag_whose_file_no_volume_covers() {
    let cluster = Cluster::new().await;
    let (new, ..) = crate::members::running(1).await;
    for (section, flag) in [("apiServer", "audit-policy-file"), ("scheduler", "config")] {
        let hcl = config(&format!(
            r#"cluster_configuration = {{ {section} = {{ extraArgs = {{ {flag} = "/srv/a" }} }} }}"#
        ));
        for bench in [&cluster.bench, &new] {
            let refused = bench.attempt(&hcl, Goal::Converge.into(), false).await.err().unwrap();
            assert_contains(&refused, &format!("{section}: --{flag} names /srv/a"));
            assert_contains(&refused, "extraVolumes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn file_of_a_flag_must_be_on_the_host_unless_the_plan_writes_it() {
    let cluster = Cluster::new().await;
    let undeclared = AUDIT.replace("files   ", "# files");
    assert_contains(&cluster.refusal(&config(&undeclared)).await, "the file is missing");

    let installed = config(&format!("{undeclared}\ndepends_on = [host_file.policy]"))
        + &format!(
            r#"
            resource "host_file" "policy" {{
              for_each = data.host.node
              host     = each.value
              path     = "{POLICY}"
              content  = "rules: []"
            }}"#
        );
    assert_contains(&cluster.bench.plan(&installed).await.steps.join("\n"), "could start again");

    cluster.converge(&config(AUDIT)).await;
    assert_contains(&cluster.refusal(&config(&undeclared)).await, "no longer in `files`");
}

#[tokio::test(start_paused = true)]
async fn plan_refuses_to_stop_a_program_that_could_not_start_again() {
    let manifest = || API_SERVER.to_owned();
    for (host, requirement) in [
        (1, StartRequirement::RuntimeRuns),
        (2, StartRequirement::OnlyManifest { manifest: manifest(), pod: "kube-apiserver".into() }),
        (2, StartRequirement::Images { manifest: Some(manifest()) }),
        (2, StartRequirement::KubeletStarts(manifest())),
    ] {
        let cluster = Cluster::new().await;
        obstruct(&cluster.hosts[host], requirement);
        let refused = cluster.refusal(&config(AUDIT)).await;
        assert_contains(&refused, &format!("its host infra{host} could not start it"));
        assert_eq!(cluster.bench.plan(&config("")).await.changes, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn obstacle_does_not_keep_a_component_that_is_down_from_being_repaired() {
    let cluster = Cluster::new().await;
    add_flag(&cluster.hosts[1], "--broken");
    obstruct(&cluster.hosts[1], StartRequirement::Images { manifest: Some(API_SERVER.into()) });
    cluster.converge(&config("")).await;
    cluster.assert_serving();
}

#[tokio::test(start_paused = true)]
async fn member_joins_although_an_api_server_must_not_stop() {
    let cluster = Cluster::new().await;
    obstruct(&cluster.hosts[1], StartRequirement::RuntimeRuns);
    let grown = config("").replace(&hcl(&ALL[..1], ""), &hcl(&[ALL[0], ALL[4]], ""));
    let (planned, outcome) = cluster.try_apply(&grown, Goal::Converge).await;
    assert_contains(&text(&planned.diagnostics), "could not start it");
    let [(addr, error)] = &outcome.failed[..] else { panic!("{outcome:?}") };
    assert_contains(&addr.to_string(), "kubeadm_node.control_plane");
    assert_contains(&error.detail, "it was not stopped");
    assert!(!cluster.hosts[4].world().done.is_empty());
    assert_eq!(cluster.restarted(1), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn change_that_the_new_process_lacks_is_rolled_back_on_the_first_node() {
    for requirement in [loaded_by_api_server(POLICY), KubeletHas(max_pods())] {
        let cluster = Cluster::new().await;
        withhold(&cluster.hosts[1], requirement);
        let (_, outcome) = cluster.try_apply(&config(AUDIT), Goal::Converge).await;
        assert_contains(&outcome.failed[0].1.detail, "the host's evidence");
        assert_contains(&outcome.failed[0].1.detail, "The change was rolled back");
        assert_eq!(cluster.restarted(2), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn plan_restarts_an_outdated_process_only_for_what_is_declared() {
    let cluster = Cluster::new().await;
    let keys = "/etc/kubernetes/audit/keys.yaml";
    let hcl =
        config(&AUDIT.replace("{ audit-", r#"{ token-auth-file = "/audit/keys.yaml", audit-"#));
    cluster.nodes().iter().for_each(|node| node.put(keys, 0o600, b""));
    cluster.converge(&hcl).await;

    withhold(&cluster.hosts[1], loaded_by_api_server(keys));
    let planned = cluster.bench.plan(&hcl).await;
    assert_eq!(planned.steps, [""; 0]);
    assert_contains(&text(&planned.diagnostics), "quorate restart cp0");

    let arguments = vec!["--v=2".into()];
    withhold(&cluster.hosts[1], Arguments { program: "kube-scheduler".into(), arguments });
    withhold(&cluster.hosts[2], loaded_by_api_server(POLICY));
    withhold(&cluster.hosts[3], KubeletHas(max_pods()));
    let notes = cluster.bench.plan(&hcl).await.notes.join("\n");
    for place in ["kube-scheduler on cp0", "kube-apiserver on cp1", "kubelet on worker0"] {
        assert_contains(&notes, &format!("drift in {place}: restart it"));
    }
}

/// Applies [`AUDIT`], and returns why the worker did not get it.
async fn why_worker_is_left_out(cluster: &Cluster) -> String {
    let (_, outcome) = cluster.try_apply(&config(AUDIT), Goal::Converge).await;
    let [left_out] = &outcome.unreached[..] else { panic!("{outcome:?}") };
    assert_eq!(cluster.restarted(3), [""; 0]);
    left_out.error.detail.clone()
}

#[tokio::test(start_paused = true)]
async fn overridden_kubelet_setting_is_refused_when_it_changes_and_named_afterward() {
    let cluster = Cluster::new().await;
    let worker = &cluster.hosts[3];
    withhold(worker, KubeletWouldHave(max_pods()));
    assert_contains(&why_worker_is_left_out(&cluster).await, "The kubelet on worker0 ignores");

    worker.world().unmet.clear();
    cluster.converge(&config(AUDIT)).await;
    withhold(worker, KubeletWouldHave(max_pods()));
    withhold(worker, KubeletHas(max_pods()));
    let planned = cluster.bench.plan(&config(AUDIT)).await;
    assert_eq!(planned.steps, [""; 0]);
    assert_contains(&text(&planned.diagnostics), "The kubelet on worker0 ignores");
}

#[tokio::test(start_paused = true)]
async fn renewal_names_the_other_static_pods_that_mount_a_renewed_file() {
    let mut cluster = Cluster::new().await;
    let pods = [
        ("kube-vip.yaml", "admin.conf", true),
        ("proxy.json", "pki", true),
        ("exporter.yaml", "pki/etcd", false),
        (".stopped.yaml", "admin.conf", false),
    ];
    for (name, mounted, _) in pods {
        let manifest = format!(
            "spec:
              containers: [{{name: first}}, {{volumeMounts: [{{name: a, mountPath: /a}}]}}]
              volumes: [{{name: a, hostPath: {{path: /etc/kubernetes/{mounted}}}}}]"
        );
        cluster.hosts[2].put(
            &format!("/etc/kubernetes/manifests/{name}"),
            0o600,
            manifest.as_bytes(),
        );
    }
    assert!(!text(&cluster.bench.plan(&config(AUDIT)).await.diagnostics).contains("kube-vip"));
    cluster.pass(ALMOST_A_YEAR);
    for goal in [Goal::Converge, Goal::RenewOnly] {
        let warnings = text(&cluster.bench.run(&config(""), goal, false).await.0.diagnostics);
        for (name, _, is_named) in pods {
            assert_eq!(warnings.contains(&format!("{name} on cp1")), is_named, "{warnings}");
        }
        assert_contains(&warnings, "mv /etc/kubernetes/manifests/kube-vip.yaml");
    }
}

#[tokio::test(start_paused = true)]
async fn stopped_kubelet_does_not_block_a_renewal() {
    let mut cluster = Cluster::new().await;
    cluster.pass(ALMOST_A_YEAR);
    let kubelet = "kubelet.service";
    cluster.hosts[1].world().units.get_mut(kubelet).unwrap().as_mut().unwrap().active =
        "inactive".into();
    let kubeconfigs =
        || [1, 2].map(|host| read(&cluster.hosts[host], "/etc/kubernetes/admin.conf"));
    let before = kubeconfigs();
    let (_, outcome) = cluster.try_apply(&config(""), Goal::RenewOnly).await;
    assert!(outcome.failed.is_empty(), "{outcome:?}");
    assert!(kubeconfigs().iter().zip(&before).all(|(after, before)| after != before));
}
