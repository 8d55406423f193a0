//! What a reviewer reads about the everyday changes of the README's cluster.

use std::fs;
use std::path::Path;

use quorate::review::Detail;
use quorate::view::notice::Origin;
use quorate::view::{ViewOptions, html, markdown, plan};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_transport::fake::HostFault;
use regex::{Captures, Regex};

use crate::golden;
use crate::readme_cluster::*;
use crate::running::{NOW, SimulatedCluster};

const PAGES_WITH_SUMMARIES: [&str; 7] = [
    "README.md",
    "docs/encrypt-secrets.md",
    "docs/kubernetes.md",
    "docs/reconfigure-kubernetes.md",
    "docs/reference/plans.md",
    "docs/replace-kubernetes-nodes.md",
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
            let summary = summary.replace("(fake ", "(ssh root@").replace("(date)", "2028-01-04");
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
