use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::{DestroyRequest, Planned, Resource as _, Seen, WaitStatus};
use quorate_engine::quorum::{
    Cluster, ClusterCondition, Member, MemberChangeKind, MemberView, ObservedCluster,
    ObservedMember as Known, ProbeResult,
};
use quorate_engine::value::{Text, Type};

use super::*;
use crate::attrs;
use crate::etcd::EtcdStaticPod;
use crate::etcd_api::{self, Header, MemberList};
use crate::testing::{
    PlanCase, but, directory_host_value, file_reply, host_value, lines, make, moves, plan, propose,
};

/// The manifest that kubeadm writes, as it is after the bootstrap, with a day to start.
static GOLDEN: LazyLock<String> = LazyLock::new(|| {
    include_str!("../../spec/testdata/v1.29.4/guide-infra0.etcd.yaml")
        .replace("-state=new", "-state=existing")
        .replace("failureThreshold: 24\n", "failureThreshold: 8640\n")
        .replace(
            "10.0.0.8:2380",
            "10.0.0.8:2380,bootstrap-guard=https://bootstrap-guard.invalid:2380",
        )
});

fn config() -> Value {
    let cluster = [("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"), ("infra2", "10.0.0.8")];
    Value::object([
        ("host", host_value("infra0")),
        ("name", "infra0".into()),
        ("address", "10.0.0.6".into()),
        ("cluster", Value::object(cluster.map(|(name, ip)| (name, ip.into())))),
        ("kubernetes_version", "1.29.4".into()),
    ])
}

fn directory(entries: u64) -> Reply {
    Reply::Directory { mode: 0o700, owner: "root".into(), group: "root".into(), entries }
}

fn created() -> Value {
    let planned = make(&EtcdStaticPod::default(), &config(), None).after;
    but(&planned, [Lifecycle::data_mount(None)])
}

/// Appends the replies that the data is on the root file system, and that no mount is missing.
fn with_mounts<const N: usize>(replies: [Reply; N]) -> Vec<Reply> {
    replies.into_iter().chain([Reply::Absent, Reply::Absent, Reply::Absent]).collect()
}

fn seen(object: &Value, manifest: Reply, data: Reply) -> Value {
    let member = if data == directory(0) { Reply::Absent } else { data.clone() };
    match EtcdStaticPod::default().seen(object, &with_mounts([manifest, data, member])) {
        Seen::Present(value) => value,
        Seen::Absent => panic!("expected the member to be present"),
    }
}

fn responding(index: usize) -> ProbeResult {
    ProbeResult::Responding(MemberView {
        cluster_id: "c".into(),
        member_id: format!("a{index}").into(),
        version: "3.5.12".into(),
        cluster_version: "3.5".into(),
        downgrade: None,
        leader: Some("a1".into()),
        is_healthy: true,
        members: Vec::new(),
        revision: 0,
        db_size: 0,
    })
}

/// A three-member cluster in which `up` marks the reachable members. The second is the leader.
fn running(up: [bool; 3]) -> ObservedCluster {
    let member = |(index, healthy): (usize, bool)| Member {
        id: format!("{index}").into(),
        name: format!("infra{index}").into(),
        peer_url: format!("https://10.0.0.{}:2380", index + 6).into(),
        client_url: format!("https://10.0.0.{}:2379", index + 6).into(),
        is_voter: true,
        is_responding: healthy,
        is_healthy: healthy,
        has_leader: healthy,
        is_leader: index == 1,
        is_abandoned: false,
    };
    let members = up.into_iter().enumerate().map(member).collect();
    let peers = (0..3).map(|index| {
        let name = format!("infra{index}");
        let attrs = but(&created(), [("name", name.as_str().into()), ("host", host_value(&name))]);
        let addr: InstanceAddr = format!("etcd_static_pod.m[\"{name}\"]").parse().unwrap();
        let heard = if up[index] { responding(index) } else { ProbeResult::Down(None) };
        (
            addr,
            Known {
                recorded: None,
                follows_former_member: false,
                interrupted_change: None,
                is_replaced: false,
                id: None,
                cluster_record: None,
                listed: Some(member((index, up[index]))),
                existing: Some(attrs.clone()),
                configured: Some(attrs),
                probe: Some(heard),
            },
        )
    });
    let condition = ClusterCondition::Running(Cluster { id: "c".into(), members });
    ObservedCluster { members: peers.collect(), condition }
}

/// Plans a change to a member of the given cluster.
fn plan_in(
    service: &ObservedCluster,
    config: &Value,
    prior: Option<&Value>,
) -> Result<Planned, Refusal> {
    let resource = EtcdStaticPod::default();
    let proposed = propose(resource.schema(), config, prior);
    let case = PlanCase::of(config).proposed(&proposed).service(service);
    prior.map_or(case, |prior| case.prior(prior)).plan(&resource)
}

fn step_lines(change: &Value, prior: &Value) -> Vec<String> {
    lines(&plan_in(&running([true; 3]), change, Some(prior)).unwrap().steps)
}

const GATED: [&str; 5] = [
    "wait until the cluster has quorum without infra0 (at most 30 s)",
    "transfer leadership away from infra0 if it is the leader",
    "wait until infra0 is confirmed to use /var/lib/etcd (at most 30 s)",
    "write /etc/kubernetes/manifests/etcd.yaml (0600 root:root)",
    "wait until infra0 is healthy again (at most 120 s without progress)",
];

#[test]
fn manifest_matches_kubeadm() {
    let planned = plan(&EtcdStaticPod::default(), &config(), None).unwrap();
    assert_eq!(attrs::text(&planned.after, "manifest"), Some(&**GOLDEN));
    assert!(created().is_wholly_known());
    let text = |name| attrs::text(&planned.after, name).unwrap();
    assert_eq!(text("image"), "registry.k8s.io/etcd:3.5.12-0");
    assert_eq!(text("client_url"), "https://10.0.0.6:2379");
    assert_eq!(text("peer_url"), "https://10.0.0.6:2380");
    assert_eq!(text("health_url"), "http://127.0.0.1:2381/health");
    assert_eq!(
        lines(&planned.steps),
        [
            "create directory /etc/kubernetes/manifests (0700)",
            "create directory /var/lib/etcd (0700)",
            "write /etc/kubernetes/manifests/etcd.yaml (0600 root:root)",
            "wait until etcd has written its log (at most 300 s)",
            "write /etc/kubernetes/manifests/etcd.yaml (0600 root:root)",
            "wait until the kubelet has removed the pod (at most 10 s)",
            "write /etc/kubernetes/manifests/etcd.yaml (0600 root:root)",
            "wait until etcd runs with --initial-cluster-state=existing (at most 120 s)",
        ]
    );
    assert_eq!(moves(&planned), []);
    assert_eq!(planned.warnings[0].summary, "etcd version has known bugs");
}

#[test]
fn sensitive_setting_can_change() {
    let sealed = Value::unknown(Type::map(Type::String)).sensitive();
    let prior = but(&created(), [("extra_args", sealed)]);
    let changed = Value::object([("quota-backend-bytes", Value::from("8589934592").sensitive())]);
    assert_eq!(step_lines(&but(&config(), [("extra_args", changed)]), &prior), GATED);
}

#[test]
fn formatting_differences_are_not_a_change() {
    let created = created();
    let resource = EtcdStaticPod::default();
    let same = seen(&created, file_reply(GOLDEN.as_bytes(), 0o600), directory(1));
    assert_eq!(same, created);
    assert_eq!(step_lines(&config(), &same), [""; 0]);

    let commented = format!("# by hand\n{}", *GOLDEN);
    let other_form = seen(&created, file_reply(commented.as_bytes(), 0o600), directory(1));
    assert_eq!(attrs::text(&other_form, "manifest"), Some(&**GOLDEN));
    let planned = plan(&resource, &config(), Some(&other_form)).unwrap();
    assert_eq!((planned.after, planned.steps), (other_form, vec![]));

    let open = seen(&created, file_reply(GOLDEN.as_bytes(), 0o644), directory(1));
    assert_eq!(step_lines(&config(), &open), [GATED[3]]);
}

#[test]
fn data_that_etcd_recreated_at_startup_is_empty() {
    let data = |log: Reply, name: &str, size| {
        let head = Default::default();
        let file = quorate_engine::world::ListedFile { name: name.into(), size, modified: 0, head };
        let snap = Reply::Listing { files: vec![file], free: 0 };
        let replies = [file_reply(GOLDEN.as_bytes(), 0o600), directory(1), directory(1), log, snap];
        let Seen::Present(seen) = EtcdStaticPod::default().seen(&created(), &with_mounts(replies))
        else {
            panic!("expected the member to be present")
        };
        Lifecycle::of(&seen).data().unwrap()
    };
    assert_eq!(data(Reply::Absent, "db", 20_480), Data::Empty);
    assert_eq!(data(Reply::Done, "db", 20_480), Data::Present);
    assert_eq!(data(Reply::Absent, "db", 5_000_000), Data::Present);
    assert_eq!(data(Reply::Absent, "2-2711.snap", 9_000), Data::Present);
}

#[test]
fn a_pod_has_no_unit() {
    assert!(!crate::etcd::runner::systemd::has_unit(&created()));
}

#[test]
fn change_is_gated_on_quorum_and_health() {
    let created = created();
    let args = Value::object([("quota-backend-bytes", "8589934592".into())]);
    let changed = but(&config(), [("extra_args", args)]);
    let planned = plan_in(&running([true; 3]), &changed, Some(&created)).unwrap();
    assert_eq!(lines(&planned.steps), GATED);
    assert_eq!(moves(&planned), [MemberChangeKind::Restart]);
    let rollback = planned.rollback.unwrap();
    assert_eq!(
        (lines(&rollback.steps), rollback.covers),
        (vec![GATED[3].into(), GATED[4].into()], 4..5)
    );

    let upgraded = GOLDEN.replace("registry.k8s.io/etcd:3.5.12-0", "other.example/etcd:3.5.20-0");
    let upgraded = seen(&created, file_reply(upgraded.as_bytes(), 0o600), directory(1));
    let refused = plan_in(&running([true; 3]), &config(), Some(&upgraded)).unwrap_err();
    assert!(
        refused
            .diagnostic
            .help
            .unwrap()
            .plain()
            .ends_with("image = \"registry.k8s.io/etcd:3.5.20-0\"")
    );

    let by_hand = GOLDEN.replace("3.5.12-0", "3.5.10-0");
    let drifted = seen(&created, file_reply(by_hand.as_bytes(), 0o600), directory(1));
    assert_eq!(attrs::text(&drifted, "image"), Some("registry.k8s.io/etcd:3.5.10-0"));
    let mut cluster = running([true; 3]);
    for member in cluster.members.values_mut() {
        if let Some(ProbeResult::Responding(view)) = &mut member.probe {
            view.version = "3.5.10".into();
        }
    }
    let lines = lines(&plan_in(&cluster, &config(), Some(&drifted)).unwrap().steps);
    assert_eq!(lines[0], "pull registry.k8s.io/etcd:3.5.12-0 if not present");
    assert_eq!(lines[1..5], GATED[..4]);
    assert!(
        lines[5].contains("infra0 is healthy again and no longer runs etcd 3.5.10 "),
        "{lines:?}"
    );
}

#[test]
fn restart_of_a_down_member_is_gated_in_case_it_recovers() {
    let idle = "wait until infra0 is not loading or receiving data (at most 30 s without progress)";
    let gate =
        "wait until infra0 is confirmed down, or the cluster has quorum without it (at most 30 s)";
    let created = created();
    for reply in [Reply::Absent, file_reply(b"apiVersion: v1\n", 0o600)] {
        let down = seen(&created, reply, directory(1));
        let planned = plan_in(&running([false, true, true]), &config(), Some(&down)).unwrap();
        assert_eq!(lines(&planned.steps), [idle, gate, GATED[3], GATED[4]]);
        let silent = ClusterCondition::Down(vec!["infra0".into()]);
        let service = ObservedCluster { condition: silent, ..running([false; 3]) };
        let planned = plan_in(&service, &config(), Some(&down)).unwrap();
        assert_eq!(
            lines(&planned.steps),
            [idle, GATED[3], "wait until infra0 has started (at most 120 s)"],
            "no member responds without a quorum"
        );
    }
    let resource = EtcdStaticPod::default();
    assert_eq!(resource.seen(&created, &with_mounts([Reply::Absent, Reply::Absent])), Seen::Absent);
}

#[test]
fn membership_change_does_not_rewrite_manifests() {
    let created = created();
    let cluster = [("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"), ("infra3", "10.0.0.9")];
    let cluster = Value::object(cluster.map(|(name, ip)| (name, ip.into())));
    let grown = but(&config(), [("cluster", cluster)]);
    let planned = plan_in(&running([true; 3]), &grown, Some(&created)).unwrap();
    assert_eq!((planned.steps, planned.member_changes), (vec![], vec![]));
    assert_eq!(attrs::text(&planned.after, "manifest"), Some(&**GOLDEN));
    // The manifest can still be corrected if no member has ever run.
    let planned = plan_in(&ObservedCluster::default(), &grown, Some(&created)).unwrap();
    assert!(lines(&planned.steps).contains(&GATED[3].to_owned()));
    // The cluster may form before the apply, and then the member must not be stopped.
    let steps = lines(&planned.steps);
    let position = |text| steps.iter().position(|step| step.contains(text)).unwrap();
    assert!(position("confirmed to have no leader") < position("remove /etc/kubernetes/manifests"));
    assert!(attrs::text(&planned.after, "manifest").unwrap().contains("infra3=https://10.0.0.9"));
}

#[test]
fn new_member_joins_the_running_cluster() {
    let four = [("infra0", 6), ("infra1", 7), ("infra2", 8), ("infra3", 9)];
    let four = Value::object(four.map(|(name, n)| (name, format!("10.0.0.{n}").into())));
    let new = [("name", "infra3".into()), ("address", "10.0.0.9".into()), ("cluster", four)];
    let config = but(&but(&config(), new), [("host", host_value("infra3"))]);
    let planned = plan_in(&running([true; 3]), &config, None).unwrap();
    assert_eq!(
        lines(&planned.steps),
        [
            "pull registry.k8s.io/etcd:3.5.12-0 if not present",
            "create directory /etc/kubernetes/manifests (0700)",
            "run a test pod with registry.k8s.io/etcd:3.5.12-0",
            "add infra3 (https://10.0.0.9:2380) as a learner",
            "create directory /var/lib/etcd (0700)",
            "write /etc/kubernetes/manifests/etcd.yaml (0600 root:root)",
            "wait until infra3 responds (at most 120 s without progress)",
            "remove /etc/kubernetes/manifests/etcd.yaml",
            "wait until the kubelet has removed the pod (at most 10 s)",
            "write /etc/kubernetes/manifests/etcd.yaml (0600 root:root)",
            "wait until infra3 responds (at most 120 s without progress)",
            "promote infra3 once it has caught up",
            "wait until infra3 is healthy again (at most 120 s without progress)",
        ]
    );
    assert_eq!(moves(&planned), [MemberChangeKind::Join]);
    let manifest = attrs::text(&planned.after, "manifest").unwrap();
    assert!(manifest.contains("--initial-cluster-state=existing"), "{manifest}");
    for condition in [
        ClusterCondition::Unknown(vec!["infra1".into()]),
        ClusterCondition::Down(vec!["infra1".into()]),
        ClusterCondition::SplitBrain(BTreeMap::from([
            ("infra0".into(), "c".into()),
            ("infra1".into(), "d".into()),
        ])),
        ClusterCondition::MemberListMismatch(BTreeMap::from([(
            "infra0".into(),
            vec![Text::from("infra0")],
        )])),
    ] {
        let service = ObservedCluster { condition, ..running([true; 3]) };
        let refusal = plan_in(&service, &config, None).unwrap_err();
        assert_eq!(refusal.diagnostic.summary, "Cannot determine the cluster status");
    }
}

#[test]
fn changing_host_or_directories_replaces_the_member() {
    let created = created();
    let host = attrs::with(&host_value("infra0"), [("address", "10.0.0.9".into())]);
    for change in [
        [("host", host)],
        [("data_dir", "/srv/etcd".into())],
        [("manifests_dir", "/srv/manifests".into())],
    ] {
        let changed = but(&config(), change);
        let planned = plan_in(&running([true; 3]), &changed, Some(&created)).unwrap();
        assert!(planned.replace.is_some());
        assert_eq!(moves(&planned), [MemberChangeKind::Join]);
    }
    let image = but(&config(), [("image", "registry.k8s.io/etcd:3.6.4-0".into())]);
    let refusal = plan_in(&running([true; 3]), &image, Some(&created)).unwrap_err();
    assert_eq!(refusal.attr, Some("image"));
}

#[test]
fn refuses_unmanaged_data_and_manifests() {
    let resource = EtcdStaticPod::default();
    let proposed = propose(resource.schema(), &config(), None);
    let config = config();
    let case = PlanCase::of(&config).proposed(&proposed);
    let found = seen(&proposed, Reply::Absent, directory(1));
    let service = ObservedCluster::default();
    let request = quorate_engine::provider::PlanRequest {
        cluster: Some(&service),
        ..case.found(&found).request()
    };
    let refusal = resource.plan(&request).unwrap_err();
    assert_eq!(refusal.diagnostic.summary, "Existing etcd data is not in the state");
    assert!(resource.plan(&case.found(&found).in_flight().request()).is_ok());
    let other = seen(&proposed, file_reply(b"kind: Pod", 0o600), Reply::Absent);
    let refusal = resource.plan(&case.found(&other).request()).unwrap_err();
    assert_eq!(refusal.diagnostic.summary, "File already exists");
    assert_eq!(resource.seen(&proposed, &with_mounts([Reply::Absent, directory(0)])), Seen::Absent);
}

#[test]
fn directory_host_gets_files_only() {
    let resource = EtcdStaticPod::default();
    let config = but(&config(), [("host", directory_host_value("infra0"))]);
    let created = make(&resource, &config, None).after;
    let manifest = attrs::text(&created, "manifest").unwrap();
    assert_eq!(seen(&created, file_reply(manifest.as_bytes(), 0o600), directory(0)), created);
    let changed = but(&config, [("extra_args", Value::object([("log-level", "debug".into())]))]);
    let planned = plan(&resource, &changed, Some(&created)).unwrap();
    assert_eq!(
        (lines(&planned.steps), planned.member_changes),
        (vec![GATED[3].to_owned()], vec![])
    );
    let steps = lines(&resource.destroy(&DestroyRequest::of(&created)));
    assert!(!steps.iter().any(|line| line.starts_with("wait")), "{steps:?}");
}

#[test]
fn removal_waits_for_exit_before_deleting_data() {
    let created = created();
    let steps =
        |object: &Value| lines(&EtcdStaticPod::default().destroy(&DestroyRequest::of(object)));
    let all = [
        "remove /etc/kubernetes/manifests/etcd.yaml",
        "terminate etcd if the kubelet cannot",
        "wait until infra0 has exited (at most 60 s)",
        "remove /var/lib/etcd recursively (etcd data of infra0)",
        "remove directory /etc/kubernetes/manifests if empty",
    ];
    assert_eq!(steps(&created), all);
    let kept = but(&created, [("keep_data", true.into())]);
    assert_eq!(steps(&kept), [all[0], all[1], all[2], all[4]]);
    // Sensitive values are sealed in the state.
    let secret = |ty| Value::unknown(ty).sensitive();
    let args = secret(Type::map(Type::String));
    assert_eq!(steps(&but(&created, [("extra_args", args)])), all);
    // The planner refuses a destroy without steps, and an unread object counts as present.
    assert_eq!(steps(&but(&created, [("address", secret(Type::String))])), [""; 0]);
    let nowhere = but(&created, [("data_dir", secret(Type::String))]);
    assert_eq!(steps(&nowhere), [""; 0]);
    assert_eq!(EtcdStaticPod::default().look(&nowhere), []);
    assert_eq!(EtcdStaticPod::default().seen(&nowhere, &[]), Seen::Present(nowhere.clone()));
}

#[test]
fn plans_member_with_unknown_version() {
    let open = but(&config(), [("kubernetes_version", Value::unknown(Type::String))]);
    let resource = EtcdStaticPod::default();
    let planned = plan(&resource, &open, None).unwrap();
    let known = plan(&resource, &config(), None).unwrap();
    assert!(planned.after.attr("manifest").unwrap().is_unknown());
    assert_eq!(planned.steps.len(), known.steps.len());
    assert!(known.steps.iter().zip(&planned.steps).all(|(step, open)| step.completes(open)));
    assert!(plan(&resource, &open, Some(&created())).is_err());
}

/// Returns the ID of a member: `a1` for `infra1`.
fn id_of(name: &str) -> String {
    name.replace("infra", "a").replace("old", "f")
}

fn status(own: &str, leader: &str, version: &str, cluster: &str) -> Reply {
    etcd_api::Status::new(Header::new(cluster, &id_of(own), 0), Some(&id_of(leader)), version)
        .reply()
}

fn listing(names: &[&str]) -> Reply {
    let member = |name: &&str| etcd_api::ListedMember {
        id: id_of(name).into(),
        name: name.to_string(),
        ..Default::default()
    };
    MemberList { header: Header::new("c", "0", 0), members: names.iter().map(member).collect() }
        .reply()
}

#[test]
fn restart_requires_quorum_among_remaining_members() {
    let created = created();
    let changed = but(&config(), [("extra_args", Value::object([("log-level", "debug".into())]))]);
    let planned = plan_in(&running([true; 3]), &changed, Some(&created)).unwrap();
    let all = ["infra0", "infra1", "infra2"];
    let member = |name: &str, leader: &str, cluster: &str, known: &[&str]| {
        [status(name, leader, "3.5.12", cluster), listing(known)]
    };
    let healthy_member = |name: &str| member(name, "infra1", "c", &all);
    let gate = |replies: [[Reply; 2]; 3]| {
        crate::waits::status(&created, &planned.steps[0], &replies.concat())
    };
    let silent = || [Reply::Absent, Reply::Absent];
    assert_eq!(
        gate([healthy_member("infra0"), healthy_member("infra1"), healthy_member("infra2")]),
        WaitStatus::Met
    );
    let WaitStatus::Pending(why) =
        gate([healthy_member("infra0"), healthy_member("infra1"), silent()])
    else {
        panic!("another member is already down")
    };
    assert!(why.starts_with("without infra0, 1 of 3 voting members would be up"), "{why}");
    assert_eq!(
        gate([silent(), healthy_member("infra1"), silent()]),
        WaitStatus::Met,
        "the member to restart is already down"
    );
    let other = member("infra2", "infra2", "d", &all);
    let apart = gate([healthy_member("infra0"), healthy_member("infra1"), other]);
    assert!(matches!(apart, WaitStatus::Pending(_)), "a member of another cluster does not count");
    // A diverging member list indicates a failed upgrade, so the next member is not restarted.
    let zombies = member("infra2", "infra1", "c", &["infra0", "infra1", "infra2", "old"]);
    let WaitStatus::Pending(why) =
        gate([healthy_member("infra0"), healthy_member("infra1"), zombies])
    else {
        panic!("the member lists differ")
    };
    assert!(why.contains("infra2 (a2 at ), old ("), "{why}");
}

#[test]
fn member_is_healthy_once_the_new_process_follows_a_leader() {
    let created = created();
    let image = [("image", "registry.k8s.io/etcd:3.5.24-0".into())];
    let planned = plan_in(&running([true; 3]), &but(&config(), image), Some(&created)).unwrap();
    let gate = |replies: &[Reply]| {
        let is_back = |step: &&Step| step.op.to_string().contains("is healthy again");
        let back = planned.steps.iter().find(is_back).unwrap();
        crate::waits::status(&planned.after, back, replies)
    };
    let runs = || Reply::Processes(vec![42]);
    let status = |leader: &str, version: &str| status("infra0", leader, version, "c");
    let reads = |succeeds: bool| match succeeds {
        true => Header::new("c", "a0", 0).reply(),
        false => Reply::failed("etcdserver: request timed out"),
    };
    assert_eq!(gate(&[runs(), status("2", "3.5.24"), reads(true)]), WaitStatus::Met);
    for replies in [
        [Reply::Processes(vec![]), status("2", "3.5.24"), reads(true)],
        [runs(), Reply::Absent, reads(true)],
        [runs(), status("", "3.5.24"), reads(true)],
        [runs(), status("2", "3.5.12"), reads(true)],
        [runs(), status("2", "3.5.24"), reads(false)],
    ] {
        assert!(matches!(gate(&replies), WaitStatus::Pending(_)), "{replies:?}");
    }
    let removed = EtcdStaticPod::default().destroy(&DestroyRequest::of(&created));
    let gone = |pids| crate::waits::status(&created, &removed[2], &[Reply::Processes(pids)]);
    assert_eq!(gone(vec![]), WaitStatus::Met);
    assert_ne!(gone(vec![7]), WaitStatus::Met);
}
