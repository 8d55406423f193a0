use quorate_engine::value::Type;

use super::*;
use crate::testing::{but, file_reply, host_value, lines, make, plan};

fn member() -> Value {
    let cluster = [("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"), ("infra2", "10.0.0.8")];
    Value::object([
        ("host", host_value("infra0")),
        ("name", "infra0".into()),
        ("address", "10.0.0.6".into()),
        ("cluster", Value::object(cluster.map(|(name, ip)| (name, ip.into())))),
        ("kubernetes_version", "1.34.1".into()),
    ])
}

#[test]
fn member_config_is_written_and_converges() {
    let resource = KubeadmConfig;
    let made = make(&resource, &member(), None);
    assert_eq!(lines(&made.steps), ["write /etc/kubernetes/kubeadmcfg.yaml (0600 root:root)"]);
    let content = attrs::text(&made.after, "content").unwrap();
    assert!(content.contains("initial-cluster"), "{content}");
    assert_eq!(attrs::text(&made.after, "api_version"), Some("kubeadm.k8s.io/v1beta4"));
    let reply = file_reply(content.as_bytes(), 0o600);
    assert_eq!(resource.seen(&made.after, &[reply]), Seen::Present(made.after.clone()));
    let again = plan(&resource, &member(), Some(&made.after)).unwrap();
    assert_eq!((&again.after, again.steps), (&made.after, vec![]));
    assert_eq!(resource.seen(&made.after, &[Reply::Absent]), Seen::Absent);
    let by_hand = resource.seen(&made.after, &[file_reply(b"by hand", 0o600)]);
    let Seen::Present(prior) = by_hand else { panic!("expected the file to be present") };
    assert_eq!(plan(&resource, &member(), Some(&prior)).unwrap().steps.len(), 1);
    let steps = resource.destroy(&DestroyRequest::of(&made.after));
    let lines = lines(&steps);
    assert_eq!(
        lines,
        ["remove /etc/kubernetes/kubeadmcfg.yaml", "remove directory /etc/kubernetes if empty"]
    );
}

#[test]
fn san_may_be_unknown_at_plan_time() {
    let sans = Value::list(Type::String, [Value::unknown(Type::String)]);
    let planned = plan(&KubeadmConfig, &but(&member(), [("server_sans", sans)]), None).unwrap();
    assert!(planned.after.attr("content").unwrap().is_unknown());
    assert_eq!(planned.steps.len(), 1);
}

#[test]
fn rejects_path_in_static_pod_directory() {
    let resource = KubeadmConfig;
    for path in ["/etc/kubernetes/manifests/kubeadmcfg.yaml", "/srv/manifests/x.yaml"] {
        let config = but(&member(), [("path", path.into())]);
        assert_eq!(resource.check(&config)[0].attr, Some("path"));
        assert_eq!(plan(&resource, &config, None).unwrap_err().attr, Some("path"));
    }
    assert!(resource.check(&member()).is_empty());
}
