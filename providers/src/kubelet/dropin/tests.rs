use quorate_engine::value::Type;
use quorate_engine::world::UnitReply;

use super::*;
use crate::testing::{but, directory_host_value, file_reply, host_value, lines, make, plan};

fn config() -> Value {
    let facts = [
        ("kubelet_version", Value::string("v1.29.4")),
        (
            "container_runtime",
            Value::object([
                ("name", "containerd".into()),
                ("socket", "/run/containerd/containerd.sock".into()),
                ("cgroup_driver", "cgroupfs".into()),
            ]),
        ),
    ];
    Value::object([("host", attrs::with(&host_value("infra0"), facts))])
}

fn unit_reply(active: &str, needs_reload: bool) -> Reply {
    Reply::Unit(UnitReply {
        active: active.to_owned(),
        enabled: "enabled".to_owned(),
        needs_reload,
        files: vec![],
        overrides: vec![],
    })
}

fn replies(object: &Value) -> [Reply; 3] {
    let file = |name| file_reply(attrs::text(object, name).unwrap().as_bytes(), 0o644);
    [file("drop_in"), file("config"), unit_reply("active", false)]
}

#[test]
fn defaults_come_from_host_facts() {
    let planned = plan(&KubeletDropin, &config(), None).unwrap();
    let drop_in = attrs::text(&planned.after, "drop_in").unwrap();
    assert!(drop_in.contains("ExecStart=/usr/bin/kubelet --config="), "{drop_in}");
    let text = attrs::text(&planned.after, "config").unwrap();
    assert!(text.contains("cgroupDriver: cgroupfs"), "{text}");
    assert_eq!(
        lines(&planned.steps),
        [
            "write /etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf (0644 root:root)",
            "write /var/lib/kubelet/etcd-service-manager.yaml (0644 root:root)",
            "systemctl daemon-reload",
            "systemctl enable kubelet.service",
            "systemctl restart kubelet.service",
            "wait until kubelet is healthy (at most 180 s)",
        ]
    );
    assert!(make(&KubeletDropin, &config(), None).after.is_wholly_known());
}

#[test]
fn kubelet_path_defaults_to_the_one_in_the_hosts_unit() {
    let own = ("kubelet_path", Value::string("/usr/local/bin/kubelet"));
    let host = attrs::with(config().attr("host").unwrap(), [own]);
    let elsewhere = but(&config(), [("host", host)]);
    let given = but(&elsewhere, [("kubelet_path", "/opt/kubelet".into())]);
    for (config, path) in [
        (config(), "/usr/bin/kubelet"),
        (elsewhere, "/usr/local/bin/kubelet"),
        (given, "/opt/kubelet"),
    ] {
        let made = make(&KubeletDropin, &config, None).after;
        let drop_in = attrs::text(&made, "drop_in").unwrap();
        assert!(drop_in.contains(&format!("ExecStart={path} --config")), "{drop_in}");
        assert_eq!(plan(&KubeletDropin, &config, Some(&made)).unwrap().after, made);
    }
}

#[test]
fn installed_version_takes_precedence_over_configured() {
    let resource = KubeletDropin;
    let made = make(&resource, &config(), None).after;
    for (configured, warnings) in [("1.34.1", 1), ("1.29.15", 0)] {
        let config = but(&config(), [("kubernetes_version", configured.into())]);
        let planned = plan(&resource, &config, Some(&made)).unwrap();
        assert_eq!((planned.after, planned.steps), (made.clone(), vec![]));
        assert_eq!(planned.warnings.len(), warnings);
    }
    // The configured version overrides an unsupported installed one.
    let host = attrs::with(config().attr("host").unwrap(), [("kubelet_version", "v1.19.0".into())]);
    let unsupported = but(&config(), [("host", host)]);
    assert!(plan(&resource, &unsupported, None).is_err());
    let overruled = but(&unsupported, [("kubernetes_version", "1.29".into())]);
    assert!(plan(&resource, &overruled, None).is_ok());
}

#[test]
fn unread_facts_leave_attributes_unknown() {
    let resource = KubeletDropin;
    let unread = ["hostname", "kubelet_version", "container_runtime"]
        .map(|fact| (fact, Value::unknown(Type::Any)));
    let host = attrs::with(config().attr("host").unwrap(), unread);
    let unread = but(&config(), [("host", host), ("kubernetes_version", "1.29".into())]);
    let planned = plan(&resource, &unread, None).unwrap();
    let read = plan(&resource, &config(), None).unwrap();
    assert!(planned.after.attr("cgroup_driver").unwrap().is_unknown());
    let complete = |(read, open): (&Step, &Step)| read.completes(open);
    assert!(read.steps.iter().zip(&planned.steps).all(complete));
    assert_eq!(read.steps.len(), planned.steps.len());
    let made = make(&resource, &config(), None).after;
    assert_eq!(plan(&resource, &unread, Some(&made)).unwrap().steps, []);
}

#[test]
fn kubelet_upgrade_rewrites_the_files() {
    let resource = KubeletDropin;
    // Only newer kubelets have this setting.
    let config = || but(&config(), [("tolerate_cgroup_v1", true.into())]);
    let made = make(&resource, &config(), None).after;
    let host = attrs::with(config().attr("host").unwrap(), [("kubelet_version", "v1.34.1".into())]);
    let planned = plan(&resource, &but(&config(), [("host", host)]), Some(&made)).unwrap();
    assert_eq!(attrs::text(&planned.after, "kubernetes_version"), Some("1.34.1"));
    assert!(attrs::text(&planned.after, "config").unwrap().contains("failCgroupV1: false"));
    assert_ne!(planned.steps, []);
}

#[test]
fn drift_is_repaired() {
    let resource = KubeletDropin;
    let made = make(&resource, &config(), None).after;
    assert_eq!(resource.look(&made).len(), 3);
    let whole = replies(&made);
    assert_eq!(resource.seen(&made, &whole), Seen::Present(made.clone()));
    let steps = |index: usize, reply: Reply| {
        let mut replies = whole.clone();
        replies[index] = reply;
        let Seen::Present(prior) = resource.seen(&made, &replies) else {
            panic!("expected it to be present")
        };
        plan(&resource, &config(), Some(&prior)).unwrap().steps.len()
    };
    assert_eq!(steps(2, unit_reply("active", false)), 0);
    assert_eq!(steps(0, Reply::Absent), 5);
    assert_eq!(steps(1, file_reply(b"by hand", 0o644)), 5);
    assert_eq!(steps(2, unit_reply("active", true)), 4);
    assert_eq!(steps(2, unit_reply("failed", false)), 4);
    let gone = [Reply::Absent, Reply::Absent, unit_reply("activating", false)];
    assert_eq!(resource.seen(&made, &gone), Seen::Absent);
}

#[test]
fn directory_host_gets_files_only() {
    let resource = KubeletDropin;
    let in_directory = Value::object([("host", directory_host_value("infra0"))]);
    let refusal = plan(&resource, &in_directory, None).unwrap_err();
    assert_eq!(refusal.attr, Some("kubernetes_version"));
    let in_directory = but(&in_directory, [("kubernetes_version", "1.34.1".into())]);
    let made = make(&resource, &in_directory, None);
    assert_eq!(made.steps.len(), 2);
    assert_eq!(resource.look(&made.after).len(), 2);
    let seen = resource.seen(&made.after, &replies(&made.after)[..2]);
    assert_eq!(seen, Seen::Present(made.after.clone()));
    let steps = resource.destroy(&DestroyRequest::of(&made.after));
    assert!(lines(&steps).iter().all(|line| line.starts_with("remove")));
}

#[test]
fn removal_stops_kubelet_and_nothing_else() {
    let resource = KubeletDropin;
    let made = make(&resource, &config(), None).after;
    assert_eq!(
        lines(&resource.destroy(&DestroyRequest::of(&made))),
        [
            "systemctl stop kubelet.service",
            "remove /etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf",
            "remove /var/lib/kubelet/etcd-service-manager.yaml",
            "remove directory /var/lib/kubelet if empty",
            "remove directory /etc/systemd/system/kubelet.service.d if empty",
            "systemctl daemon-reload",
        ]
    );
}

#[test]
fn waits_for_the_health_endpoint() {
    let [.., step] = restart(&crate::testing::host("infra0"));
    let http = |status| Reply::Http { status, body: b"ok".as_slice().into() };
    let awaited = |reply| crate::waits::status(&Value::NULL, &step, &[reply]);
    assert_eq!(awaited(http(200)), WaitStatus::Met);
    assert!(matches!(awaited(http(500)), WaitStatus::Pending(_)));
    assert!(matches!(awaited(Reply::Absent), WaitStatus::Pending(_)));
}

#[test]
fn kubelet_upgrade_alone_changes_nothing() {
    let with = |version: &str| {
        let host =
            attrs::with(config().attr("host").unwrap(), [("kubelet_version", version.into())]);
        but(&config(), [("host", host)])
    };
    let made = make(&KubeletDropin, &with("1.33.4"), None).after;
    assert_eq!(plan(&KubeletDropin, &with("1.34.3"), Some(&made)).unwrap().after, made);
}

#[test]
fn configured_cgroup_driver_overrides_the_detected_one() {
    let given = but(&config(), [("cgroup_driver", "systemd".into())]);
    let planned = plan(&KubeletDropin, &given, None).unwrap();
    assert!(attrs::text(&planned.after, "config").unwrap().contains("cgroupDriver: systemd"));
    assert_eq!(planned.warnings[0].summary, "Cgroup drivers differ");
}
