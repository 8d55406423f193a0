//! Lets the staged binaries and images of a release check the declared settings.
//!
//! A list of each release's flags and feature gates would be outdated by the next one. A plan
//! cannot ask instead, because only the apply puts the release on the hosts.

use quorate_engine::world::{Content, Host, Step};
use quorate_transport::sh::quote;
use serde_json::Value as Json;

use crate::host::files;
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings, Settings};
use crate::kube_formats::pod::LOOPBACK_CLIENT_URLS;
use crate::kube_formats::yaml;
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::reading::{ANY_ADDRESS, ANY_SOCKET};
use crate::kubeadm::spec::component::Component;

/// The settings are in a file, because a plan prints the arguments of a command.
const SCRIPT: &str = "/run/quorate-check-new-release.sh";
const DEFAULT_REPOSITORY: &str = "registry.k8s.io";

/// Returns steps that fail if a program rejects the `settings`, which have the new version.
/// `staged_dir` has its kubeadm and kubelet, and its images must have been pulled.
pub(crate) fn steps(
    host: &Host,
    staged_dir: &str,
    settings: &Settings,
    is_control_plane: bool,
) -> Vec<Step> {
    let version = settings.version().unwrap_or_default();
    let mut lines = vec![
        format!("version={} staged={}", quote(version), quote(staged_dir)),
        include_str!("trial.sh").to_owned(),
    ];
    if is_control_plane {
        lines.push(check_kubeadm(settings));
        lines.extend(Component::ALL.into_iter().filter_map(|part| check_component(settings, part)));
    }
    let kubelet = yaml::document(&settings.kubelet.clone().into());
    lines.push(format!("check_kubelet {}\n", quote(&kubelet)));
    vec![
        node::write(host, SCRIPT, Content::Plain(lines.join("\n").as_bytes().into())),
        node::command(host, &["sh", SCRIPT]),
        files::remove(host, SCRIPT),
    ]
}

fn check_kubeadm(settings: &Settings) -> String {
    let node = NodeSettings {
        name: Some("node"),
        advertise_address: Some(ANY_ADDRESS),
        cri_socket: Some(ANY_SOCKET),
        ..NodeSettings::default()
    };
    let etcd = ExternalEtcd::new(vec![LOOPBACK_CLIENT_URLS[0].to_owned()]);
    format!("check_kubeadm {}", quote(&settings.init_config(&node, &etcd)))
}

/// Returns `None` if the component has only the flags that the new kubeadm gives it.
fn check_component(settings: &Settings, component: Component) -> Option<String> {
    let flags = component.extra_flags(&settings.cluster);
    if flags.is_empty() {
        return None;
    }
    let name = component.name();
    let repository = settings.cluster.get("imageRepository").and_then(Json::as_str);
    let repository = repository.unwrap_or(DEFAULT_REPOSITORY);
    let image = format!("{repository}/{name}:v{}", settings.version()?);
    let flags: Vec<String> = flags.iter().map(|flag| quote(flag)).collect();
    Some(format!("check_component {name} {} {}", quote(&image), flags.join(" ")))
}
