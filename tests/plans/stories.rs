//! What a reviewer reads about the everyday changes of the README's cluster.

use std::fs;
use std::path::Path;

use quorate::review::Detail;
use quorate::view::notice::Origin;
use quorate::view::{ViewOptions, html, markdown, plan};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::value::Value;
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;
use regex::{Captures, Regex};
use serde_json::json;

use crate::cluster::facts;
use crate::golden;
use crate::readme_cluster::*;
use crate::running::{NOW, SimulatedCluster};

const PAGES_WITH_SUMMARIES: [&str; 5] = [
    "README.md",
    "docs/kubernetes.md",
    "docs/machines.md",
    "docs/reconfigure-kubernetes.md",
    "docs/upgrade-kubernetes.md",
];

/// As wide as the documentation, which shows these summaries.
const VIEW: ViewOptions = ViewOptions::new(false, 100);

async fn summary(cluster: &SimulatedCluster, edits: &[Edit]) -> String {
    let plan = Box::pin(cluster.plan_in(VIEW, &hcl(edits), Goal::Converge, NOW)).await;
    plan[plan.find("── Summary").unwrap_or_else(|| panic!("{plan}"))..].to_owned()
}

#[tokio::test(start_paused = true)]
async fn new_cluster_has_its_own_summary() {
    let cluster = SimulatedCluster::fresh();
    let plan = cluster.plan(&hcl(&[]), Goal::Converge, NOW).await;
    golden("story-create", &summary(&cluster, &[]).await);
    assert!(plan.lines().count() <= 60, "{plan}");
    assert!(!plan.contains("owntime") && !plan.contains("omitStages"), "{plan}");

    for (departure, trace) in [
        (("- level: Metadata\n  EOT", "- level: None\n  EOT"), "audit/policy.yaml"),
        ((r#"hostPath  = "/var/log/kubernetes""#, r#"hostPath = "/""#), "extraVolumes.audit-log"),
        (("verbs: [patch]", r#"verbs: ["*"]"#), "The manifest cni sets"),
        (OIDC, "oidc-issuer-url"),
    ] {
        let access = cluster.summary(&hcl(&[departure])).await["access"].to_string();
        assert!(access.contains(trace), "{trace}: {access}");
    }
}

#[tokio::test(start_paused = true)]
async fn everyday_changes_say_what_happens_first_what_is_down_and_how_to_undo_them() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    for (name, edit) in [
        ("upgrade", NEXT_MINOR),
        ("soak", SOAK),
        ("reconfigure", OIDC),
        ("replace", REPLACED),
        ("worker", WORKER),
    ] {
        golden(&format!("story-{name}"), &summary(&cluster, &[edit]).await);
    }
    cluster.apply(&hcl(&[SOAK])).await;
    golden("story-soak-rollback", &summary(&cluster, &[]).await);
    cluster.apply(&hcl(&[])).await;
    cluster.apply(&hcl(&[SECOND_KEY])).await;
    golden("story-key", &summary(&cluster, &[SECOND_KEY_FIRST]).await);
}

#[tokio::test(start_paused = true)]
async fn upgrade_says_in_every_view_that_it_cannot_be_undone() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    for (edit, is_final) in [(NEXT_MINOR, true), (SOAK, false)] {
        let text = summary(&cluster, &[edit]).await;
        assert_eq!(text.ends_with("\nThis change cannot be undone.\n"), is_final, "{text}");
        let plan = cluster.planned(&hcl(&[edit])).await;
        let comment = markdown::render(&[(&plan).into()], markdown::COMMENT_LIMIT);
        let heading = comment.lines().next().unwrap();
        assert_eq!(heading.contains("cannot be undone"), is_final, "{heading}");
        let mut page = Vec::new();
        html::render(&plan, &Origin::default(), &[], &mut page).unwrap();
        assert_eq!(String::from_utf8(page).unwrap().contains("Point of no return"), is_final);
    }
    cluster.apply(&hcl(&[SOAK])).await;
    let completion = summary(&cluster, &[NEXT_MINOR]).await;
    assert!(completion.ends_with("cannot be undone.\n"), "{completion}");
    assert!(!completion.contains("emulated_version"), "{completion}");
}

#[tokio::test(start_paused = true)]
async fn interrupted_upgrade_offers_no_way_back_and_blames_nobody_else() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let upgraded = hcl(&[NEXT_MINOR]);
    // By that step of cp2, the other nodes have the components of the new release.
    cluster.fakes[2].fault(30, HostFault::Drop);
    Box::pin(cluster.run(&upgraded, Goal::Converge, NOW, true)).await;

    let plan = cluster.plan(&upgraded, Goal::Converge, NOW).await;
    assert!(!plan.contains("outside of Quorate"), "{plan}");
    golden("story-upgrade-resumed", &summary(&cluster, &[NEXT_MINOR]).await);
}

#[tokio::test(start_paused = true)]
async fn upgrade_that_kubeadm_refuses_offers_the_old_version_in_its_error_and_in_the_next_plan() {
    let upgraded = hcl(&[NEXT_MINOR]);
    let rehearsal = SimulatedCluster::of_readme(&[]).await;
    rehearsal.fakes[0].world().done.clear();
    rehearsal.apply(&upgraded).await;
    let steps = rehearsal.fakes[0].world().done.clone();
    let kubeadm = steps.iter().position(|op| op.to_string().contains("upgrade apply")).unwrap();

    let cluster = SimulatedCluster::of_readme(&[]).await;
    cluster.fakes[0].fault(kubeadm, HostFault::Fail);
    let failed = Box::pin(cluster.run(&upgraded, Goal::Converge, NOW, true)).await;
    let offer = r#"set `kubernetes_version` back to "1.36.8""#;
    let (_, error) = &failed.outcome.unwrap().failed[0];
    assert!(error.help.as_ref().unwrap().plain().contains(offer), "{error:?}");
    let rollback = &cluster.summary(&upgraded).await["rollback"];
    assert!(rollback["description"][1].as_str().unwrap().ends_with(offer), "{rollback}");
    assert_eq!(rollback["point_of_no_return"], 1);

    cluster.apply(&hcl(&[])).await;
    assert!(cluster.planned(&hcl(&[])).await.is_no_op());
}

#[tokio::test(start_paused = true)]
async fn interrupted_change_of_a_node_is_no_change_outside_of_quorate() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let soaking = hcl(&[SOAK]);
    // By that step, cp0 has the first manifests of the new release.
    cluster.fakes[0].fault(21, HostFault::Drop);
    Box::pin(cluster.run(&soaking, Goal::Converge, NOW, true)).await;

    let planned = cluster.planned(&soaking).await;
    let brief = cluster.plan(&soaking, Goal::Converge, NOW).await;
    assert!(planned.objects.iter().any(|object| object.drift.is_some()), "{brief}");
    assert!(!brief.contains("outside of Quorate"), "{brief}");
    assert!(brief.lines().count() <= 30, "{brief}");

    let mut verbose = Vec::new();
    plan::render(&planned, ViewOptions::new(false, 80).with(Detail::Full), &mut verbose).unwrap();
    let verbose = String::from_utf8(verbose).unwrap();
    assert!(!verbose.contains("outside of Quorate"), "{verbose}");
}

#[tokio::test(start_paused = true)]
async fn replacement_has_the_edits_of_the_load_balancer_in_its_only_order() {
    let cluster = SimulatedCluster::of_readme(&[LOAD_BALANCER]).await;
    let text = summary(&cluster, &[LOAD_BALANCER, REPLACED]).await;
    assert_eq!(text.matches("\nOrder ").count(), 1, "{text}");
    let order = &cluster.summary(&hcl(&[LOAD_BALANCER, REPLACED])).await["order"];
    let [first, .., last] = &order.as_array().unwrap()[..] else { panic!("{order}") };
    let added = "You, first: add 10.0.0.9 to the load balancer at 10.0.0.100:6443";
    assert_eq!(first["description"], added);
    assert_eq!(last["description"], "You, afterward: remove 10.0.0.6 from the load balancer");
}

#[tokio::test(start_paused = true)]
async fn renamed_machine_is_explained_with_what_the_configuration_has() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let renamed = hcl(&[
        ("cp2 = ", "master2 = "),
        ("name      = each.key", r#"name = replace(each.key, "master", "cp")"#),
    ]);
    let refusal = cluster.plan(&renamed, Goal::Converge, NOW).await;
    assert!(refusal.contains("Cannot rename a control plane node"), "{refusal}");
    assert!(!refusal.contains("control_planes"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn sample_comment_of_the_documentation_is_real() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let plan = cluster.planned(&hcl(&[NEXT_MINOR])).await;
    let mut source = markdown::Source::from(&plan);
    source.origin.directory = "clusters/prod/kubernetes".to_owned();
    let comment = markdown::render(&[source], markdown::COMMENT_LIMIT);
    let top = comment.split("\n\n").take(2).collect::<Vec<_>>().join("\n\n");
    let quoted: String =
        top.lines().map(|line| format!("{}\n", format!("> {line}").trim_end())).collect();
    let sample = Regex::new(r"(?s)(<!-- sample comment -->\n).*?(<!-- end -->)").unwrap();
    assert_page("docs/ci-cd.md", &sample, |found| format!("{}{quoted}{}", &found[1], &found[2]));
}

#[test]
fn pages_show_the_real_summaries() {
    let block = Regex::new(r"(?s)(```text golden=(\S+)\n).*?```").unwrap();
    for page in PAGES_WITH_SUMMARIES {
        assert_page(page, &block, |found| {
            let golden = repository().join(format!("tests/plans/golden/{}.txt", &found[2]));
            // Simulated hosts have no SSH user, and the golden files have no dates.
            let summary = fs::read_to_string(golden).unwrap();
            let summary = summary.replace("(fake ", "(ssh root@").replace("(date)", "2037-01-01");
            format!("{}{summary}```", &found[1])
        });
    }
}

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Asserts that each of these `parts` of a page is `current`. `SNAPSHOTS=overwrite` updates it.
fn assert_page(page: &str, parts: &Regex, current: impl Fn(&Captures<'_>) -> String) {
    let path = repository().join(page);
    let text = fs::read_to_string(&path).unwrap();
    assert!(parts.is_match(&text), "{page} has no {parts}");
    let expected = parts.replace_all(&text, current);
    snapbox::assert_data_eq!(&*expected, snapbox::Data::read_from(&path, None).raw());
}

#[tokio::test(start_paused = true)]
async fn logs_that_reveal_more_or_keep_less_and_new_roles_count_as_access() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let kubelet = "{ tlsCipherSuites";
    let binding = "manifests = { x = yamlencode({ apiVersion = \"rbac.authorization.k8s.io/v1\", \
        kind = \"ClusterRoleBinding\", metadata = { name = \"x\" }, \
        roleRef = { kind = \"ClusterRole\", name = \"cluster-admin\" }, \
        subjects = [{ kind = \"User\", name = \"system:anonymous\" }] }),";
    for (edit, trace) in [
        (("audit-log-maxage ", "v = 9\naudit-log-maxage "), Some("extraArgs.v")),
        (("audit-log-maxage ", "v = 4\naudit-log-maxage "), None),
        ((kubelet, "{ logging = { verbosity = 9 }, tlsCipherSuites"), Some("verbosity")),
        ((kubelet, "{ logging = { verbosity = 2 }, tlsCipherSuites"), None),
        (("maxbackup = 10", "maxbackup = 1"), Some("audit-log-maxbackup")),
        (("maxbackup = 10", "maxbackup = 20"), None),
        (("manifests          = {", binding), Some("cluster-admin to User system:anonymous")),
    ] {
        let access = cluster.summary(&hcl(&[edit])).await["access"].to_string();
        match trace {
            Some(trace) => assert!(access.contains(trace), "{edit:?}: {access}"),
            None => assert_eq!(access, "[]", "{edit:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn access_says_who_can_send_packets_to_pods() {
    const OPEN: &str = "Whoever reaches UDP port 8472 of a node can send packets to pods";
    let no_firewall = ("vxlan_firewall     = true", "");
    let wireguard = (r#""Type": "vxlan""#, r#""Type": "wireguard""#);
    let other_port = (r#""Type": "vxlan""#, r#""Type": "vxlan", "Port": 4789"#);
    let fresh = SimulatedCluster::fresh();
    let running = SimulatedCluster::of_readme(&[]).await;
    for (cluster, edits, expected) in [
        (&fresh, &[][..], Some("Machines on the nodes' private network")),
        (&fresh, &[no_firewall], Some(OPEN)),
        (&fresh, &[other_port], Some("Whoever reaches UDP port 4789")),
        (&fresh, &[no_firewall, wireguard], None),
        (&running, &[no_firewall], Some(OPEN)),
        (&running, &[WORKER], None),
    ] {
        let access = cluster.summary(&hcl(edits)).await["access"].to_string();
        match expected {
            Some(line) => assert!(access.contains(line), "{edits:?}: {access}"),
            None => {
                let mut words = ["packets", "VXLAN", "manifest", "nftables"].into_iter();
                assert!(!words.any(|word| access.contains(word)), "{edits:?}: {access}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn users_who_gain_or_lose_access_are_named() {
    const ADA: &str = r#"ada = "cluster-admin""#;
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let has = |text: String, lines: &[&str]| {
        assert!(text.contains("Change the users of Kubernetes"), "{text}");
        assert!(lines.iter().all(|line| text.contains(line)), "{lines:?}: {text}");
    };
    let revoked = "- All existing kubeconfigs of ada stop working";
    has(
        summary(&cluster, &[(ADA, r#"ada = "view""#)]).await,
        &["~ ada has the ClusterRole view instead of cluster-admin"],
    );
    has(
        summary(&cluster, &[(ADA, r#"bob = "edit""#)]).await,
        &["+ bob gets the ClusterRole edit", revoked, "never works again"],
    );
    let ada = r#"module.kubernetes.kubernetes_user.this["ada"]"#.parse().unwrap();
    let replacing = PlanOptions { replace: [ada].into(), ..PlanOptions::default() };
    has(
        cluster.plan(&hcl(&[]), replacing, NOW).await,
        &["+ New kubeconfigs of ada have the ClusterRole cluster-admin", revoked],
    );

    cluster.simulation.objects(|objects| {
        let binding = objects.bindings.remove("ada").unwrap();
        objects.bindings.insert("eve".to_owned(), binding);
    });
    has(
        summary(&cluster, &[]).await,
        &["+ ada gets the ClusterRole cluster-admin back", "- All existing kubeconfigs of eve"],
    );
}

#[tokio::test(start_paused = true)]
async fn moved_data_and_a_dropped_manifest_are_named() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    for (edit, change) in [
        (("/var/lib/quorate-etcd", "/var/lib/other-etcd"), "Replace cp0 (10.0.0.6): it rejoins"),
        (("{ cni = local.flannel }", "{}"), "Stop applying the manifest cni"),
    ] {
        let text = summary(&cluster, &[edit]).await;
        assert!(text.contains(change), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn runtime_that_is_no_longer_declared_stays() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    let undeclared = ["containerd_version", "runc_version", "cni_plugins_version"];
    let summary = cluster.summary(&hcl(&undeclared.map(|input| (input, "#")))).await;
    let line = "Stop managing the container runtime of cp0, cp1, cp2, which stays";
    assert_eq!(summary["other_changes"], json!([line]));
}

#[tokio::test(start_paused = true)]
async fn runtime_is_not_announced_for_a_machine_that_has_its_own() {
    let cluster = SimulatedCluster::fresh();
    let software = async || cluster.summary(&hcl(&[])).await["creation"]["hosts"][0].clone();
    let give_runtime = |index: usize, name: &str| {
        let mut installed = facts(name).entries().unwrap().clone();
        installed.insert("has_container_runtime".into(), true.into());
        cluster.fakes[index].world().facts = Some(Value::object(installed));
    };
    give_runtime(0, "cp0");
    let mixed = "Install containerd 2.3.8 (not on cp0), runc 1.6.1 (not on cp0), CNI plugins \
                 1.10.0, haproxy, nftables";
    assert_eq!(software().await, mixed);
    give_runtime(1, "cp1");
    give_runtime(2, "cp2");
    assert_eq!(software().await, "Install CNI plugins 1.10.0, haproxy, nftables");

    cluster.apply(&hcl(&[])).await;
    give_runtime(4, "w0");
    let prepared = "Prepare w0: tools for the pod network and kernel settings";
    assert_eq!(cluster.summary(&hcl(&[WORKER])).await["other_changes"], json!([prepared]));
}

/// Returns each reported change of a node as `name action status reason`.
async fn reports(cluster: &SimulatedCluster, edits: &[Edit]) -> Vec<String> {
    let summary = cluster.summary(&hcl(edits)).await;
    let mut lines = Vec::new();
    for node in summary["kubernetes"][0]["nodes"].as_array().unwrap() {
        for change in node["changes"].as_array().unwrap() {
            let words = [&node["name"], &change["action"], &change["status"], &change["reason"]];
            lines.push(Vec::from_iter(words.iter().filter_map(|word| word.as_str())).join(" "));
        }
    }
    lines
}

#[tokio::test(start_paused = true)]
async fn each_node_is_reported_as_planned_resumed_or_waiting() {
    let new = reports(&SimulatedCluster::fresh(), &[]).await;
    assert_eq!(
        new,
        ["cp0 create planned", "cp0 add planned", "cp1 add planned", "cp2 add planned"]
    );

    let cluster = SimulatedCluster::of_readme(&[]).await;
    assert_eq!(reports(&cluster, &[]).await, [""; 0]);
    assert_eq!(reports(&cluster, &[WORKER]).await, ["w0 add planned"]);
    let replaced = [
        "cp0 remove planned",
        "cp1 reconfigure planned",
        "cp1 restart planned",
        "cp2 reconfigure planned",
        "cp2 restart planned",
        "cp3 add planned",
    ];
    assert_eq!(reports(&cluster, &[REPLACED]).await, replaced);

    cluster.fakes[2].fault(30, HostFault::Drop);
    Box::pin(cluster.run(&hcl(&[NEXT_MINOR]), Goal::Converge, NOW, true)).await;
    let resumed = [
        "cp0 upgrade_kubelet resumed",
        "cp1 upgrade_kubelet resumed",
        "cp2 upgrade_control_plane resumed",
        "cp2 upgrade_kubelet resumed",
    ];
    assert_eq!(reports(&cluster, &[NEXT_MINOR]).await, resumed);

    cluster.fakes[2].fault(0, HostFault::Unreachable);
    let waiting = [
        "cp0 upgrade_kubelet waiting control_plane_incomplete",
        "cp1 upgrade_kubelet waiting control_plane_incomplete",
        "cp2 unknown waiting host_missing",
    ];
    assert_eq!(reports(&cluster, &[NEXT_MINOR]).await, waiting);
}

#[tokio::test(start_paused = true)]
async fn stopped_node_is_held_back_in_every_view() {
    let cluster = SimulatedCluster::of_readme(&[]).await;
    cluster.fakes[2].world().files.remove(API_SERVER);
    let unrelated = [("keep = 7", "keep = 9")];
    assert!(
        reports(&cluster, &unrelated).await.contains(&"cp2 unknown waiting stopped".to_owned())
    );

    let plan = cluster.planned(&hcl(&unrelated)).await;
    assert!(!plan.is_complete());
    let mut page = Vec::new();
    html::render(&plan, &Origin::default(), &[], &mut page).unwrap();
    for view in [
        summary(&cluster, &unrelated).await,
        markdown::render(&[(&plan).into()], markdown::COMMENT_LIMIT),
        String::from_utf8(page).unwrap(),
        cluster.summary(&hcl(&unrelated)).await["held_back"].to_string(),
    ] {
        assert!(view.contains("This plan does not change cp2"), "{view}");
    }
}
