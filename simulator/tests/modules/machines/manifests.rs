//! The manifests of the README's cluster, and the checks that end its first apply.

use quorate_engine::scope::PlanOptions;
use quorate_engine::world::{Connection, Inventory, Reply};
use serde_json::json;

use super::shared::config;
use super::{Cluster, NONE, assert_fails};
use crate::nodes::set_fact;
use crate::text;

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const DAEMON_SET: &str = "DaemonSet/kube-flannel-ds";

/// Returns the configuration with a second manifest, which has one object of this kind.
fn with_object(names: &[&str], kind: &str) -> String {
    let manifest = format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}}}");
    config(names)
        .replace("cni = local.flannel", &format!("cni = local.flannel, more = {manifest:?}"))
}

fn with_wireguard(hcl: &str) -> String {
    hcl.replace(r#""Type": "vxlan""#, r#""Type": "wireguard""#)
}

impl Cluster {
    async fn applied_objects(&self, hcl: &str) -> Vec<String> {
        let mut steps = self.bench.plan(hcl).await.steps;
        steps.retain(|step| step.contains("apply "));
        steps
    }

    pub(super) async fn warnings(&self, hcl: &str) -> Result<String, String> {
        let (planned, _) = self.bench.attempt(hcl, PlanOptions::default(), false).await?;
        Ok(text(&planned.diagnostics))
    }
}

#[tokio::test(start_paused = true)]
async fn first_apply_spreads_dns_and_names_what_keeps_the_network_from_working() {
    let cluster = Cluster::empty();
    let hcl = config(&THREE);
    cluster.simulation.kubernetes(|kubernetes| {
        kubernetes.lacks_cni = true;
        kubernetes.unreachable_registries = vec!["ghcr.io"];
    });
    assert!(cluster.warnings(&hcl).await.unwrap().contains("cp0 cannot connect to ghcr.io"));
    let waiting = json!({ "reason": "ImagePullBackOff", "message": "ghcr.io does not answer" });
    cluster.simulation.objects(|objects| {
        objects.dns_nodes = vec!["cp0".to_owned(); 2];
        objects.is_overlay_blocked = true;
        objects.system_pods.push(json!({
            "metadata": { "namespace": "kube-flannel", "name": "x", "ownerReferences": [{ "kind": "DaemonSet" }] },
            "spec": { "nodeName": "cp1", "hostNetwork": true },
            "status": { "initContainerStatuses": [{ "state": { "waiting": waiting } }] },
        }));
    });
    assert_fails(cluster.apply(&hcl).await, &["kube-flannel/x on cp1", "ImagePullBackOff"]);

    cluster.simulation.kubernetes(|kubernetes| kubernetes.lacks_cni = false);
    cluster.simulation.objects(|objects| objects.system_pods.clear());
    assert_fails(cluster.apply(&hcl).await, &["from cp0 to cp1", "UDP port 8472"]);

    cluster.simulation.objects(|objects| objects.is_overlay_blocked = false);
    cluster.apply(&hcl).await.unwrap();
    assert_eq!(cluster.simulation.objects(|objects| objects.dns_nodes.clone()), ["cp0", "cp1"]);
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn first_apply_waits_for_kube_router_and_names_the_port_of_wireguard() {
    let cluster = Cluster::empty();
    let hcl = with_wireguard(&config(&THREE));
    let registry = "registry-1.docker.io";
    cluster.simulation.kubernetes(|kubernetes| kubernetes.unreachable_registries = vec![registry]);
    assert!(cluster.warnings(&hcl).await.unwrap().contains(&format!("connect to {registry}")));
    cluster.simulation.objects(|objects| {
        objects.dns_nodes = vec!["cp0".to_owned(), "cp1".to_owned()];
        objects.is_overlay_blocked = true;
        objects.system_pods.push(json!({
            "metadata": {
                "namespace": "kube-system", "name": "x",
                "ownerReferences": [{ "kind": "DaemonSet", "name": "kube-router" }],
            },
            "spec": { "nodeName": "cp1", "hostNetwork": true },
        }));
    });
    assert_fails(cluster.apply(&hcl).await, &["kube-system/x on cp1 is not ready"]);

    cluster.simulation.objects(|objects| objects.system_pods.clear());
    assert_fails(cluster.apply(&hcl).await, &["UDP port 51820"]);
}

#[tokio::test(start_paused = true)]
async fn other_backend_for_a_running_flannel_is_warned_about() {
    let cluster = Cluster::shared().await;
    let warnings = cluster.warnings(&with_wireguard(&config(&THREE))).await.unwrap();
    assert!(warnings.contains("Flannel uses vxlan on port 8472"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn machine_needs_the_kernel_modules_of_its_own_pod_network() {
    let cluster = Cluster::empty();
    let of_init = config(&THREE);
    let wireguard = with_wireguard(&of_init);
    let without_policies = of_init.replace("/kube-router:", "/other:");
    let waived = of_init.replace(
        "encryption_keys",
        "ignore_preflight_errors = [\"SystemVerification\"]\nencryption_keys",
    );
    for (module, hcl, is_refused) in [
        ("ip_set", &of_init, true),
        ("ip_set", &waived, false),
        ("nft_fib_inet", &without_policies, true),
        ("wireguard", &wireguard, true),
    ] {
        let missing_modules = vec![module.to_owned()];
        cluster.host("cp1").world().inventory =
            Some(Inventory { missing_modules, ..Inventory::default() });
        let result = cluster.warnings(hcl).await;
        if is_refused {
            assert_fails(result, &["cp1 is not ready", &format!("pod network needs ({module})")]);
        } else {
            result.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn first_apply_with_a_machine_that_is_off_does_not_wait_for_it() {
    let cluster = Cluster::empty();
    cluster.power_off("cp4");
    cluster.apply(&super::api_proxy::with_nodes(&["cp0"])).await.unwrap();
    assert!(cluster.simulation.objects(|objects| objects.applied.contains_key(DAEMON_SET)));
}

#[tokio::test(start_paused = true)]
async fn cluster_decides_which_objects_are_applied() {
    let cluster = Cluster::shared().await;
    let hcl = config(&THREE);
    let commented = hcl.replace("# By default, Flannel", "# Flannel");
    assert_eq!(cluster.applied_objects(&commented).await, NONE);
    let upgraded =
        cluster.applied_objects(&hcl.replace("flannel:v0.28.11", "flannel:v0.29.0")).await;
    assert!(matches!(&upgraded[..], [only] if only.contains("DaemonSet")), "{upgraded:?}");

    // A restore has brought back older data.
    cluster.simulation.objects(|objects| {
        objects.applied.remove("ClusterRole/flannel").unwrap();
        objects.applied.get_mut(DAEMON_SET).unwrap()["metadata"]["annotations"]["quorate/sha256"] =
            "old".into();
    });
    assert_eq!(cluster.applied_objects(&hcl).await.len(), 2);
    cluster.apply(&hcl).await.unwrap();
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn object_without_the_annotation_is_never_changed() {
    let cluster = Cluster::shared().await;
    let hcl = config(&THREE);
    cluster.simulation.objects(|objects| objects.applied.insert(DAEMON_SET.to_owned(), json!({})));
    assert!(cluster.warnings(&hcl).await.unwrap().contains("exists without the annotation"));
    assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
    let upgraded = hcl.replace("flannel:v0.28.11", "flannel:v0.29.0");
    assert_fails(
        cluster.warnings(&upgraded).await,
        &["kube-flannel-ds", "--field-manager=quorate"],
    );
}

#[tokio::test(start_paused = true)]
async fn removed_manifest_leaves_its_objects_and_says_so() {
    let cluster = Cluster::shared().await;
    let without = config(&THREE).replace("cni = local.flannel", "");
    let warnings = cluster.warnings(&without).await.unwrap();
    assert!(warnings.contains("- DaemonSet kube-flannel/kube-flannel-ds"), "{warnings}");
    cluster.apply(&without).await.unwrap();
    assert_eq!(cluster.simulation.objects(|objects| objects.applied.len()), 10);
}

#[tokio::test(start_paused = true)]
async fn rejected_manifest_holds_up_no_replacement_and_no_restore() {
    let cluster = Cluster::shared().await;
    let replaced = ["cp1", "cp2", "cp3"];
    let hcl = with_object(&replaced, "Typo");
    assert_fails(cluster.apply(&hcl).await, &["has no kind Typo"]);
    assert_eq!(cluster.simulation.node_names(), replaced);
    // The failure has also put off the revocation, which the next apply begins with.
    assert_fails(cluster.apply(&hcl).await, &["has no kind Typo"]);
    assert_eq!(cluster.simulation.revoked_everywhere().unwrap().len(), 2);
    assert_eq!(cluster.bench.plan(&hcl).await.changes.len(), 1);

    for name in replaced {
        cluster.reinstall(name);
    }
    cluster.rebuild_shared(&hcl, &[]).await.unwrap();
    cluster.apply(&with_object(&replaced, "Namespace")).await.unwrap();
    assert!(cluster.simulation.objects(|objects| objects.applied.contains_key("Namespace/a")));
}

#[tokio::test(start_paused = true)]
async fn mistakes_are_refused_before_any_host_changes() {
    let cluster = Cluster::empty();
    let hcl = config(&["cp0"]);
    let twice = hcl.replace("cni = local.flannel", "cni = local.flannel, copy = local.flannel");
    let with_user = "workers = { w0 = \"root@10.0.0.9\" }\nencryption_keys";
    for (hcl, expected) in [
        (with_object(&["cp0"], "Secret, data: {a: eA==}"), "Secret a would be in plaintext"),
        (hcl.replace("kind: Namespace", "kind: [Namespace"), "of the manifest is:"),
        (hcl.replace("local.flannel }", r##""# Set a port." }"##), "first one is: Set a port."),
        (twice, "cni and copy both have Namespace kube-flannel"),
        (hcl.replace("audit-log-maxage ", "\"--oidc-issuer-url\" "), "Remove the leading dashes"),
        (hcl.replace("{ tlsCipherSuites", "{ maxPod = 200, tlsCipherSuites"), "maxPods"),
        (hcl.replace("encryption_keys", with_user), "set host_user"),
    ] {
        assert_fails(cluster.warnings(&hcl).await, &[expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn proxy_is_asked_for_each_registry() {
    let proxy = r#"proxy = { https_proxy = "http://ada:hush@proxy:3128", no_proxy = "NO_PROXY" }"#;
    let hcl = config(&THREE).replace("runc_version", &format!("{proxy}\nrunc_version"));
    for (status, no_proxy, expected) in [
        (200, "localhost", None),
        (403, "localhost", Some("the proxy of cp0 refuses ghcr.io with status 403")),
        (403, "ghcr.io", None),
        (407, "localhost", Some("the proxy of cp0 requires another login")),
    ] {
        let cluster = Cluster::empty();
        for name in THREE {
            set_fact(&cluster.host(name), "has_container_runtime", false.into());
        }
        cluster.simulation.kubernetes(|kubernetes| {
            for name in THREE {
                let open = Reply::Connections(vec![Connection::Open]);
                kubernetes.replies.push((name, r#"[["proxy",3128]]"#, open));
            }
            let refusal = Reply::Http { status, body: [].into() };
            kubernetes.replies.push(("cp0", "ghcr.io:443", refusal));
        });
        let found = cluster.warnings(&hcl.replace("NO_PROXY", no_proxy)).await.unwrap();
        assert_eq!(found.contains("Registry is unreachable"), expected.is_some(), "{found}");
        assert!(found.contains(expected.unwrap_or_default()) && !found.contains("hush"), "{found}");
    }
}

/// <https://github.com/flannel-io/flannel/issues/1509>
#[tokio::test(start_paused = true)]
async fn node_without_a_pod_range_is_refused_only_if_it_is_new_and_has_flannel() {
    let for_two = |names: &[&str]| config(names).replace("10.244.0.0/16", "10.244.0.0/23");
    let other_cni = |names: &[&str]| for_two(names).replace("/flannel:", "/other:");
    let lack = "would have 3 nodes, but `networking.podSubnet` has address ranges for 2";
    let cluster = Cluster::empty();
    assert_fails(cluster.warnings(&for_two(&THREE)).await, &[lack, "Choose a larger subnet"]);
    cluster.apply(&for_two(&THREE[..2])).await.unwrap();
    assert_fails(cluster.warnings(&for_two(&THREE)).await, &[lack, "cannot change"]);
    assert!(cluster.warnings(&other_cni(&THREE)).await.unwrap().contains(lack));

    cluster.apply(&other_cni(&THREE)).await.unwrap();
    for names in [THREE, ["cp1", "cp2", "cp3"]] {
        let found = cluster.warnings(&for_two(&names)).await.unwrap();
        assert!(!found.contains("address ranges"), "{found}");
    }
}
