use quorate_engine::provider::{DestroyRequest, Resource as _, Seen};
use quorate_engine::quorum::{Cluster, ClusterCondition, Member, ObservedCluster};
use quorate_engine::value::Type;
use quorate_engine::world::UnitReply;

use super::*;
use crate::etcd::EtcdService;
use crate::testing::{
    PlanCase, but, directory_host_value, file_reply, host_value, lines, make, plan, propose,
};

fn config() -> Value {
    let cluster = [("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"), ("infra2", "10.0.0.8")];
    Value::object([
        ("host", host_value("infra0")),
        ("name", "infra0".into()),
        ("address", "10.0.0.6".into()),
        ("cluster", Value::object(cluster.map(|(name, ip)| (name, ip.into())))),
        ("ca_file", "/etc/etcd/ca.pem".into()),
        ("cert_file", "/etc/etcd/kubernetes.pem".into()),
        ("key_file", "/etc/etcd/kubernetes-key.pem".into()),
    ])
}

fn created(config: &Value) -> Value {
    make(&EtcdService::default(), config, None).after
}

const SETTINGS: &str = r#"ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.6:2379"
ETCD_CERT_FILE="/etc/etcd/kubernetes.pem"
ETCD_CLIENT_CERT_AUTH="true"
ETCD_DATA_DIR="/var/lib/etcd"
ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK="true"
ETCD_INITIAL_ADVERTISE_PEER_URLS="https://10.0.0.6:2380"
ETCD_INITIAL_CLUSTER="infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380,infra2=https://10.0.0.8:2380"
ETCD_INITIAL_CLUSTER_STATE="existing"
ETCD_KEY_FILE="/etc/etcd/kubernetes-key.pem"
ETCD_LISTEN_CLIENT_URLS="https://10.0.0.6:2379"
ETCD_LISTEN_METRICS_URLS="http://127.0.0.1:2381"
ETCD_LISTEN_PEER_URLS="https://10.0.0.6:2380"
ETCD_NAME="infra0"
ETCD_PEER_CERT_FILE="/etc/etcd/kubernetes.pem"
ETCD_PEER_CLIENT_CERT_AUTH="true"
ETCD_PEER_KEY_FILE="/etc/etcd/kubernetes-key.pem"
ETCD_PEER_TRUSTED_CA_FILE="/etc/etcd/ca.pem"
ETCD_SNAPSHOT_COUNT="10000"
ETCD_TRUSTED_CA_FILE="/etc/etcd/ca.pem"
"#;

#[test]
fn initial_member_is_guarded_without_waiting_for_quorum() {
    let planned = plan(&EtcdService::default(), &config(), None).unwrap();
    assert_eq!(attrs::text(&planned.after, "settings"), Some(SETTINGS));
    assert_eq!(
        lines(&planned.steps),
        [
            "create directory /var/lib/etcd (0700)",
            "write /etc/default/etcd (0644 root:root)",
            "write /etc/systemd/system/etcd.service (0644 root:root)",
            "systemctl daemon-reload",
            "systemctl enable etcd.service",
            "systemctl restart etcd.service",
            "wait until etcd has written its log (at most 300 s)",
            "write /etc/default/etcd (0644 root:root)",
            "write /etc/systemd/system/etcd.service.d/bootstrap-guard.conf (0644 root:root)",
            "systemctl daemon-reload",
        ]
    );
    let created = created(&config());
    assert!(created.is_wholly_known(), "{created:?}");
    assert_eq!(plan(&EtcdService::default(), &config(), Some(&created)).unwrap().steps, []);
    let gone = EtcdService::default().destroy(&DestroyRequest::of(&created));
    assert_eq!(
        lines(&gone)[..8],
        [
            "systemctl stop etcd.service",
            "systemctl disable etcd.service",
            "remove /etc/default/etcd",
            "remove /etc/systemd/system/etcd.service",
            "remove /etc/systemd/system/etcd.service.d/bootstrap-guard.conf",
            "remove directory /etc/systemd/system/etcd.service.d if empty",
            "systemctl daemon-reload",
            "remove /var/lib/etcd recursively (etcd data of infra0)",
        ]
    );
}

#[test]
fn unknown_binary_does_not_block_the_first_plan() {
    let open = but(&config(), [("binary", Value::unknown(Type::String))]);
    let planned = plan(&EtcdService::default(), &open, None).unwrap();
    let known = plan(&EtcdService::default(), &config(), None).unwrap();
    assert_eq!(lines(&planned.steps), lines(&known.steps));
    assert!(planned.after.attr("unit").unwrap().is_unknown());
}

#[test]
fn installed_version_change_triggers_a_restart() {
    let resource = EtcdService::default();
    let old = but(&config(), [("version", "3.5.36-1".into())]);
    let created = created(&old);
    let steps = |config: &Value| lines(&plan(&resource, config, Some(&created)).unwrap().steps);
    assert_eq!(steps(&old), [""; 0]);
    let new = steps(&but(&config(), [("version", "3.5.37-1".into())]));
    assert_eq!(
        new[2..],
        ["systemctl restart etcd.service", "wait until infra0 has started (at most 120 s)"]
    );
    let minor = but(&config(), [("version", "3.6.17-1".into())]);
    let proposed = propose(resource.schema(), &minor, Some(&created));
    let cluster = running();
    let case = PlanCase::of(&minor).proposed(&proposed).prior(&created).service(&cluster);
    assert!(lines(&case.plan(&resource).unwrap().steps).contains(&new[2]));

    let skipped = but(&config(), [("version", "3.7.4-1".into())]);
    let proposed = propose(resource.schema(), &skipped, Some(&created));
    let asked = ObservedCluster {
        condition: ClusterCondition::Down(Vec::new()),
        ..ObservedCluster::default()
    };
    let case = PlanCase::of(&skipped).proposed(&proposed).prior(&created).service(&asked);
    let refusal = case.plan(&resource).unwrap_err();
    assert_eq!(refusal.attr, Some("version"));
}

#[test]
fn yaml_settings_file_is_passed_as_config_file() {
    let config = but(
        &config(),
        [
            ("settings_file", "/etc/etcd/etcd-config.yml".into()),
            ("binary", "/usr/local/bin/etcd".into()),
        ],
    );
    let created = created(&config);
    let unit = attrs::text(&created, "unit").unwrap();
    assert!(
        unit.contains("ExecStart=/usr/local/bin/etcd --config-file=/etc/etcd/etcd-config.yml\n"),
        "{unit}"
    );
    let settings = attrs::text(&created, "settings").unwrap();
    assert!(
        settings.contains("\npeer-transport-security:\n  cert-file: /etc/etcd/kubernetes.pem\n")
    );
    assert_eq!(plan(&EtcdService::default(), &config, Some(&created)).unwrap().steps, []);
}

#[test]
fn refuses_to_replace_an_unmanaged_running_etcd() {
    let resource = EtcdService::default();
    let config = config();
    let proposed = propose(resource.schema(), &config, None);
    let unit = UnitReply {
        active: "active".to_owned(),
        enabled: "enabled".to_owned(),
        needs_reload: false,
        files: Vec::new(),
        overrides: Vec::new(),
    };
    let replies = [
        file_reply(b"# nothing\n", 0o644),
        Reply::Absent,
        Reply::Absent,
        Reply::Absent,
        Reply::Unit(unit),
        Reply::Absent,
        Reply::Absent,
        Reply::Absent,
    ];
    let Seen::Present(found) = resource.seen(&proposed, &replies) else {
        panic!("expected the member to be present")
    };
    let case = PlanCase::of(&config).proposed(&proposed).found(&found);
    let refusal = resource.plan(&case.request()).unwrap_err();
    assert_eq!(refusal.diagnostic.summary, "etcd is already running on the host");
}

#[test]
fn directory_host_gets_files_only() {
    let config = but(&config(), [("host", directory_host_value("infra0"))]);
    let steps = lines(&plan(&EtcdService::default(), &config, None).unwrap().steps);
    assert_eq!(steps.len(), 3, "{steps:?}");
    let created = created(&config);
    let gone = EtcdService::default().destroy(&DestroyRequest::of(&created));
    assert!(!lines(&gone).iter().any(|line| line.starts_with("systemctl")));
}

fn running() -> ObservedCluster {
    let member = |index: usize| Member {
        id: format!("{index}").into(),
        name: format!("infra{index}").into(),
        peer_url: format!("https://10.0.0.{}:2380", index + 6).into(),
        client_url: format!("https://10.0.0.{}:2379", index + 6).into(),
        is_voter: true,
        is_responding: true,
        is_healthy: true,
        has_leader: true,
        is_leader: index == 1,
        is_abandoned: false,
    };
    let cluster = Cluster { id: "c".into(), members: (0..3).map(member).collect() };
    let existing = Some(created(&config()));
    let listed = Some(member(0));
    let observed =
        quorate_engine::quorum::ObservedMember { existing, listed, ..Default::default() };
    let members = [("etcd_service.m".parse().unwrap(), observed)].into();
    let condition = ClusterCondition::Running(cluster);
    ObservedCluster { members, condition }
}

/// A packaged unit lives in another directory, and some hand-written units contain all flags.
#[test]
fn rollback_removes_a_file_that_did_not_exist() {
    let resource = EtcdService::default();
    let created = created(&config());
    let changed = but(&config(), [("extra_args", Value::object([("pre-vote", "true".into())]))]);
    let settings = "/etc/default/etcd";
    let unit = "/etc/systemd/system/etcd.service";
    for (gone, path, steps) in [
        (
            "unit",
            unit,
            ["write /etc/default/etcd (0644 root:root)", "remove /etc/systemd/system/etcd.service"],
        ),
        ("settings", settings, ["remove /etc/default/etcd", "systemctl daemon-reload"]),
    ] {
        let files = created.attr(files::FILES).and_then(Value::entries).unwrap().iter();
        let files = files.filter(|(name, _)| ***name != *path);
        let files = Value::map(Type::Any, files.map(|(name, facts)| (name.clone(), facts.clone())));
        let prior = but(&created, [(gone, Value::Null(Type::String)), (files::FILES, files)]);
        let cluster = running();
        let proposed = propose(resource.schema(), &changed, Some(&prior));
        let case = PlanCase::of(&changed).proposed(&proposed).service(&cluster).prior(&prior);
        let rollback = resource.plan(&case.request()).unwrap().rollback.unwrap();
        assert_eq!(lines(&rollback.steps)[..2], steps);
    }
}
