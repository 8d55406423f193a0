//! The modules embedded in the binary: `source = "builtin:NAME"`.

use std::collections::BTreeMap;

use quorate_engine::value::Value;

use crate::kube_formats::version::KubernetesVersion;

/// The files of one module: name and text.
pub type ModuleFiles = &'static [(&'static str, &'static str)];

/// Embeds the files that a module has in each directory of `modules`.
macro_rules! files {
    ($($dir:literal: [$($file:literal),+]),+) => {
        &[$($(($file, include_str!(concat!("../../modules/", $dir, "/", $file)))),+),+][..]
    };
}

macro_rules! module {
    ($name:literal, $($file:literal),+) => { ($name, files!($name: [$($file),+])) };
}

/// Like `module`, but also embeds the files that the etcd modules share. A nested module
/// would make both declare its inputs again, and would lengthen every address.
macro_rules! etcd_module {
    ($name:literal, $($file:literal),+) => {
        ($name, files!(
            "etcd-common": [
                "common_outputs.hcl", "common_variables.hcl", "firewall.hcl",
                "kubernetes.hcl", "members.hcl", "metrics.hcl", "pki.hcl"
            ],
            $name: [$($file),+]
        ))
    };
}

/// The files of every module, by the module's name.
pub fn builtin_modules() -> BTreeMap<&'static str, ModuleFiles> {
    BTreeMap::from([
        module!(
            "control-plane",
            "api_proxy.hcl",
            "key_rotation.hcl",
            "kube_proxy.hcl",
            "main.hcl",
            "manifests.hcl",
            "outputs.hcl",
            "pools.hcl",
            "release.hcl",
            "users.hcl",
            "variables.hcl",
            "vxlan_firewall.hcl"
        ),
        module!("etcd-snapshots", "main.hcl", "s3.hcl", "state_copies.hcl", "variables.hcl"),
        etcd_module!("etcd-static-pod", "main.hcl", "outputs.hcl", "variables.hcl"),
        etcd_module!(
            "etcd-systemd",
            "control_planes.hcl",
            "main.hcl",
            "peer_tls.hcl",
            "release.hcl",
            "slice.hcl",
            "stacked.hcl",
            "variables.hcl"
        ),
        module!("host-preparation", "main.hcl", "runtime.hcl", "variables.hcl"),
    ])
}

macro_rules! description {
    ($name:literal, $about:literal) => {
        ($name, $about, include_str!(concat!("../../modules/", $name, "/example.hcl")))
    };
}

/// The name, description and example of each module.
pub const DESCRIPTIONS: [(&str, &str, &str); 5] = [
    description!(
        "etcd-systemd",
        "A highly available etcd cluster with TLS. Members run as systemd services, from an \
         official release, a custom build or the distribution's package."
    ),
    description!(
        "etcd-static-pod",
        "A highly available etcd cluster with TLS. Members run as static pods, as kubeadm would \
         set them up."
    ),
    description!(
        "etcd-snapshots",
        "Scheduled snapshots of an etcd member, saved by a timer on its host. The etcd modules \
         use this module for their `snapshots` input."
    ),
    description!(
        "control-plane",
        "A Kubernetes control plane with external etcd, set up by `kubeadm init` and \
         `kubeadm join`."
    ),
    description!(
        "host-preparation",
        "The host prerequisites of kubeadm: kernel modules and parameters, disabled swap, \
         packages, and a container runtime."
    ),
];

/// The supervisor that runs a cluster's members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// The kubelet runs the members as static pods.
    Kubelet,
    /// systemd runs the members as services.
    Systemd,
}

impl Runner {
    /// Returns the `source` of the module for this runner.
    pub fn module(self) -> &'static str {
        match self {
            Runner::Kubelet => "builtin:etcd-static-pod",
            Runner::Systemd => "builtin:etcd-systemd",
        }
    }
}

/// Picks kubelet if every host has a supported one and is not a Kubernetes node, or else systemd.
pub fn runner_for(hosts: &[Value]) -> Runner {
    let has_kubelet = |facts: &Value| {
        let version = facts.attr("kubelet_version").and_then(Value::as_str);
        let is_node = facts.attr("readiness").and_then(|found| found.attr("kubernetes_node"));
        version.is_some_and(|text| text.parse::<KubernetesVersion>().is_ok())
            && is_node.and_then(Value::as_bool) != Some(true)
    };
    if hosts.iter().all(has_kubelet) { Runner::Kubelet } else { Runner::Systemd }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_is_chosen_unless_every_host_has_a_standalone_kubelet() {
        let host = |version: Option<&str>, is_node: bool| {
            let readiness = Value::object([("kubernetes_node", Value::Bool(is_node))]);
            let version = version.map_or(Value::NULL, Value::string);
            Value::object([("kubelet_version", version), ("readiness", readiness)])
        };
        let [own, none, node] =
            [host(Some("1.34.1"), false), host(None, false), host(Some("1.34.1"), true)];
        assert_eq!(runner_for(&[own.clone(), own.clone()]), Runner::Kubelet);
        assert_eq!(runner_for(&[own.clone(), none]), Runner::Systemd);
        assert_eq!(runner_for(&[host(Some("1.28.9"), false)]), Runner::Systemd);
        assert_eq!(runner_for(&[own, node]), Runner::Systemd);
    }

    #[test]
    fn every_file_of_a_module_is_in_the_binary() {
        for (name, files) in builtin_modules() {
            let is_etcd = [Runner::Kubelet, Runner::Systemd]
                .iter()
                .any(|runner| runner.module().ends_with(name));
            let dirs = is_etcd.then_some("etcd-common").into_iter().chain([name]);
            let dirs = dirs.map(|dir| format!("{}/../modules/{dir}", env!("CARGO_MANIFEST_DIR")));
            let mut on_disk: Vec<String> = dirs
                .flat_map(|dir| std::fs::read_dir(dir).unwrap())
                .map(|entry| entry.unwrap().file_name().into_string().unwrap())
                .filter(|file| file.ends_with(".hcl") && file != "example.hcl")
                .collect();
            on_disk.sort();
            let mut ours: Vec<_> = files.iter().map(|(file, _)| (*file).to_owned()).collect();
            ours.sort();
            assert_eq!(ours, on_disk, "{name}");
            assert!(DESCRIPTIONS.iter().any(|(described, ..)| *described == name), "{name}");
        }
    }
}
