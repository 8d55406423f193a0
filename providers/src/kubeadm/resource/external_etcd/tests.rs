use quorate_engine::value::Type;

use super::*;
use crate::testing::{PlanCase, file_reply, host_value, lines, propose};

const CA: &str = include_str!("../../../../tests/x509/fixtures/kubeadm-1.20.2/ca.crt");
const CA_KEY: &str = include_str!("../../../../tests/x509/fixtures/kubeadm-1.20.2/ca.key");
const OTHER_KEY: &str = include_str!("../../../../tests/x509/fixtures/kubeadm-1.20.2/server.key");

fn config(members: &[&str], cas: &str) -> Value {
    let node =
        |name: &str, at: &str| Value::object([("host", host_value(name)), ("address", at.into())]);
    let nodes = [("a", node("a", "10.0.0.1")), ("b", node("b", "10.0.0.2"))];
    let urls = members.iter().map(|octet| Value::from(format!("https://10.0.0.{octet}:2379")));
    Value::object([
        ("control_planes", Value::object(nodes)),
        ("endpoints", Value::tuple(urls)),
        ("stacked", (members == ["1", "2"]).into()),
        ("etcd_ca_certificate_pem", cas.into()),
    ])
}

/// Returns the replies of both nodes if their API servers run as `config` describes.
fn replies(config: &Value) -> Vec<Reply> {
    let etcd = UsedEtcd::read(&propose(&SCHEMA, config, None)).unwrap();
    let manifest = format!("--etcd-servers={}", etcd.servers(&etcd.control_planes["a"]));
    let ready = Reply::Http { status: 200, body: b"ok".as_slice().into() };
    let manifest = file_reply(manifest.as_bytes(), 0o600);
    let (process, kubeconfig) = (Reply::Processes(vec![1]), Reply::Value("".into()));
    let node = [manifest, Reply::Absent, process, ready, Reply::Absent, kubeconfig];
    [node.clone(), node].concat()
}

fn plan(from: &Value, replies: &[Reply], to: &Value, in_flight: bool) -> Result<Planned, Refusal> {
    let Seen::Present(prior) = KubeadmExternalEtcd.seen(&propose(&SCHEMA, from, None), replies)
    else {
        panic!("expected the resource to be present")
    };
    let proposed = propose(&SCHEMA, to, Some(&prior));
    let case = PlanCase::of(to).proposed(&proposed).prior(&prior);
    KubeadmExternalEtcd.plan(&PlanRequest { in_flight, ..case.request() })
}

fn change(from: &Value, to: &Value) -> Planned {
    plan(from, &replies(from), to, false).unwrap()
}

#[test]
fn warns_before_rollback_becomes_impossible() {
    let stages = [&["1", "2"][..], &["1", "2", "3"], &["3", "4"], &["3", "5"], &["5", "3"]];
    let stages = stages.map(|members| config(members, "ca"));
    let summary = |from: usize, to: usize| {
        let planned = change(&stages[from], &stages[to]);
        (planned.steps.len(), planned.warnings.first().map(|warning| warning.summary))
    };
    let no_rollback = Some("Rollback to stacked etcd will no longer be possible");
    assert_eq!(summary(0, 0), (0, None));
    assert_eq!(summary(0, 1), (9, Some("Kubernetes switches to external etcd")));
    assert_eq!(summary(1, 0), (9, None));
    assert_eq!(summary(1, 2), (9, no_rollback));
    assert_eq!(summary(0, 2), (9, no_rollback));
    assert_eq!(summary(2, 3), (9, None));
    assert_eq!(summary(3, 4), (0, None));
}

/// The manifest may still have the earlier label, so the same value would not restart it.
#[test]
fn repeated_ca_change_gets_a_new_label() {
    let [from, to] = ["first", "next"].map(|cas| config(&["1"], cas));
    let made = change(&from, &from).after;
    let proposed = propose(&SCHEMA, &to, Some(&made));
    let steps = |now| {
        let case = PlanCase::of(&to).proposed(&proposed).prior(&made).at(now);
        KubeadmExternalEtcd.plan(&case.request()).unwrap().steps
    };
    assert_ne!(steps(1), steps(2));
}

/// The new CA is created by the same apply.
#[test]
fn unknown_ca_plans_the_same_steps() {
    let first = config(&["1", "2"], "first");
    let later = attrs::with(&first, [("etcd_ca_certificate_pem", Value::unknown(Type::String))]);
    assert_eq!(change(&first, &later).steps, change(&first, &config(&["1", "2"], "next")).steps);
}

/// Returns the hosts on which a plan replaces the API server's manifest, in order.
fn restarted_hosts(planned: &Planned) -> Vec<String> {
    let restart = quorate_engine::world::NodeEffect::Restart(paths::API_SERVER.to_owned());
    let restarts = planned.steps.iter().filter(|step| step.effects.contains(&restart));
    restarts.map(|step| step.host.as_ref().unwrap().name.to_string()).collect()
}

#[test]
fn interrupted_run_resumes_with_the_api_server_that_is_restarting() {
    let from = config(&["3"], "first");
    let to = config(&["4"], "first");
    let mut found = replies(&to);
    found[QUERIES_PER_NODE + 2] = Reply::Processes(Vec::new());
    let order = |to: &Value| restarted_hosts(&plan(&from, &found, to, true).unwrap());
    assert_eq!(order(&to), ["b"]);
    assert_eq!(order(&config(&["4"], "next")), ["b", "a"]);
}

#[test]
fn config_map_that_a_restore_rolled_back_is_updated() {
    let config = config(&["3"], "ca");
    for (etcd, steps) in
        [("local: {}", 1), ("external: { endpoints: ['https://10.0.0.3:2379'] }", 0)]
    {
        let cluster = format!("kind: ClusterConfiguration\netcd:\n  {etcd}\n");
        let body = serde_json::json!({ "data": { "ClusterConfiguration": cluster } }).to_string();
        let mut found = replies(&config);
        found[3] = Reply::Http { status: 200, body: body.as_bytes().into() };
        assert_eq!(plan(&config, &found, &config, false).unwrap().steps.len(), steps, "{etcd}");
    }
}

/// With a lost node, the plan has only the state of the apply that created the control planes.
#[test]
fn remaining_node_is_restarted_without_a_refresh_even_if_it_is_renamed() {
    let created = crate::testing::plan(&KubeadmExternalEtcd, &config(&["3"], "ca"), None).unwrap();
    let node = config(&[], "").attr("control_planes").unwrap().attr("a").unwrap().clone();
    let next =
        attrs::with(&config(&["3"], "next"), [("control_planes", Value::object([("c", node)]))]);
    let planned = crate::testing::plan(&KubeadmExternalEtcd, &next, Some(&created.after)).unwrap();
    assert_eq!(restarted_hosts(&planned), ["a"]);
}

#[test]
fn stopped_api_server_misses_a_membership_change_but_a_reinstalled_node_does_not() {
    let (from, to) = (config(&["3"], "ca"), config(&["3", "4"], "ca"));
    for (kubeconfig, warnings) in [(Reply::Value("".into()), 1), (Reply::Absent, 0)] {
        let mut found = replies(&from);
        found[..QUERIES_PER_NODE].fill(Reply::Absent);
        found[QUERIES_PER_NODE - 1] = kubeconfig;
        assert_eq!(plan(&from, &found, &to, false).unwrap().warnings.len(), warnings);
    }
}

#[test]
fn denied_access_refuses_only_a_change() {
    let from = config(&["3"], "ca");
    let mut found = replies(&from);
    found[3] = Reply::Value("forbidden".into());
    assert_eq!(plan(&from, &found, &from, false).unwrap().steps, []);
    let refused = plan(&from, &found, &config(&["4"], "ca"), false).unwrap_err();
    assert!(refused.diagnostic.detail.starts_with("a: forbidden."), "{refused:?}");
}

#[test]
fn ca_key_is_written_only_where_the_old_one_is() {
    let from = config(&["1", "2"], CA);
    let mut found = replies(&from);
    found[4] = file_reply(CA_KEY.as_bytes(), 0o600);
    found[QUERIES_PER_NODE + 4] = file_reply(OTHER_KEY.as_bytes(), 0o600);
    let with_ca = |pem: Value| {
        let ca = Value::object([("certificate_pem", pem), ("sealed_key", "sealed".into())]);
        plan(&from, &found, &attrs::with(&from, [("ca", ca)]), false).unwrap()
    };
    assert_eq!(with_ca(CA.into()).steps, []);
    let rotated = with_ca(Value::unknown(Type::String));
    assert_eq!(lines(&rotated.steps), ["write /etc/kubernetes/pki/etcd/ca.key (0600 root:root)"]);
    use quorate_engine::world::{Expect, Op};
    assert!(matches!(rotated.steps[0].op, Op::WriteFile { expect: Expect::Present, .. }));
    assert_eq!(rotated.notes, ["the new CA key replaces kubeadm's copy of the old one on a"]);
}

#[test]
fn key_of_an_intermediate_ca_is_not_given_to_kubeadm() {
    let from = config(&["1", "2"], CA);
    let mut found = replies(&from);
    found[4] = file_reply(CA_KEY.as_bytes(), 0o600);
    let ca = Value::object([
        ("certificate_pem", Value::unknown(Type::String)),
        ("chain_pem", CA.into()),
        ("sealed_key", "sealed".into()),
    ]);
    let planned = plan(&from, &found, &attrs::with(&from, [("ca", ca)]), false).unwrap();
    assert_eq!(planned.steps, []);
}
