//! Simulates the versions of a node's binaries, and `kubeadm upgrade`.
//!
//! It panics at a step that kubeadm or the version skew policy forbids.

#![allow(clippy::unwrap_used, reason = "a test fixture fails by panicking")]

use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::kube_formats::pod::flag_in;
use quorate_providers::kubeadm::commands::binaries::Binary;
use quorate_transport::fake::World;
use serde_json::json;

use super::kubeadm::{self, COMPONENTS, Config, KUBELET_CONFIG, manifest_path};
use super::{API_SERVER, Inner};

/// Returns the version of a fake binary, whose first line is such as `kubeadm v1.34.3`.
fn version_of(world: &World, path: &str) -> Option<String> {
    let (_, version) = world.text(path)?.lines().next()?.split_once(" v")?;
    Some(version.to_owned())
}

fn minor(version: &str) -> u32 {
    version.split('.').nth(1).unwrap().parse().unwrap()
}

/// Returns the version of the kubelet on the `PATH`.
pub(super) fn kubelet_version(world: &World) -> Option<&str> {
    Some(world.facts.as_ref()?.attr("kubelet_version")?.as_str()?.trim_start_matches('v'))
}

/// Returns the version in the manifest of the API server.
pub(super) fn api_server_version(world: &World) -> Option<String> {
    let (_, rest) = world.text(API_SERVER)?.split_once("kube-apiserver:v")?;
    Some(rest.chars().take_while(|letter| letter.is_ascii_digit() || *letter == '.').collect())
}

/// Returns the minor version that the API server of a manifest emulates.
fn emulated_minor(manifest: &str) -> Option<u32> {
    flag_in(manifest, "emulated-version").map(minor)
}

/// Returns the minor version that the API server of a host behaves like.
pub(super) fn effective_minor(world: &World) -> Option<u32> {
    emulated_minor(world.text(API_SERVER)?).or(api_server_version(world).as_deref().map(minor))
}

/// Makes the facts report Quorate's binaries, which precede a package's on the `PATH`.
pub(super) fn update_facts(world: &mut World) {
    for (fact, binary) in
        [("kubeadm_version", Binary::Kubeadm), ("kubelet_version", Binary::Kubelet)]
    {
        if let Some(version) = version_of(world, &binary.active())
            && let Some(facts) = &world.facts
        {
            world.facts = Some(attrs::with(facts, [(fact, Value::from(version))]));
        }
    }
}

/// Restores a group of files from below `backups`, if one is empty or has gone.
pub(super) fn repair(world: &mut World, backups: &str, paths: &[&str]) {
    let backup = |world: &World, path: &str| world.files.get(&format!("{backups}{path}")).cloned();
    let is_damaged = |path: &&str| match world.text(path) {
        Some(text) => text.is_empty(),
        None => backup(world, path).is_some(),
    };
    if !paths.iter().any(is_damaged) {
        return;
    }
    for path in paths {
        match backup(world, path) {
            Some(file) => world.put(path, file),
            None => drop(world.files.remove(*path)),
        }
    }
}

impl Inner {
    /// Runs the kubeadm at `path`.
    pub(super) fn run_staged_kubeadm(
        &mut self,
        host: &str,
        world: &mut World,
        path: &str,
        arguments: &[&str],
    ) {
        let version = version_of(world, path).expect("kubeadm is staged");
        if let ["init", "phase", "control-plane", phase, ..] = arguments {
            self.before_new_manifest(world, &version);
            self.run_kubeadm(host, world, arguments);
            let [name, ..] = COMPONENTS.into_iter().find(|[.., known]| known == phase).unwrap();
            return self.break_if_asked(host, world, name);
        }
        let ["upgrade", subcommand, options @ ..] = arguments else {
            return self.run_kubeadm(host, world, arguments);
        };
        if options.starts_with(&["phase", "preflight"]) {
            return;
        }
        let skips = |phase: &str| {
            let mut lists =
                options.iter().filter_map(|option| option.strip_prefix("--skip-phases="));
            lists.any(|list| list.split(',').any(|skipped| skipped == phase))
        };
        assert!(world.text(KUBELET_CONFIG).is_some_and(|text| !text.is_empty()));
        let recorded = &mut self.config_maps.as_mut().unwrap().cluster["kubernetesVersion"];
        if *subcommand == "apply" {
            *recorded = options[0].into();
        }
        assert_eq!(*recorded, format!("v{version}"), "the ConfigMap has another version");
        if world.text("/etc/kubernetes/admin.conf").is_some() {
            if !skips("control-plane") {
                self.before_new_manifest(world, &version);
                self.upgrade_components(host, world);
            }
            self.kubernetes.observe(host, world);
            let is_last = self.kubernetes.api_server_versions().all(|other| *other == version);
            if is_last && !skips("addon") && self.kubernetes.kube_proxy.is_some() {
                let is_supported =
                    self.kubernetes.effective_minors().all(|other| other >= minor(&version));
                assert!(is_supported, "kube-proxy is newer than an API server");
                self.kubernetes.kube_proxy = Some(version);
            }
        }
        let mut last_phase = vec!["upgrade", "node", "phase", "kubelet-config"];
        last_phase.extend(options);
        self.run_kubeadm(host, world, &last_phase);
    }

    fn upgrade_components(&mut self, host: &str, world: &mut World) {
        let address = flag_in(world.text(API_SERVER).unwrap(), "advertise-address").unwrap();
        let config = Config {
            node: json!({ "localAPIEndpoint": { "advertiseAddress": address } }),
            settings: self.config_maps.clone().unwrap(),
        };
        self.run_kubeadm(host, world, &["certs", "renew", "all"]);
        for [name, section, _] in COMPONENTS {
            let path = manifest_path(name);
            assert!(world.text(&path).is_some_and(|text| !text.is_empty()), "{path} is damaged");
            kubeadm::write(world, &path, config.manifest(name, section));
            self.break_if_asked(host, world, name);
        }
    }

    /// An API server that loses its emulation stores objects that the old release cannot read.
    fn before_new_manifest(&mut self, world: &World, version: &str) {
        if world.text(API_SERVER).and_then(emulated_minor).is_some() {
            self.kubernetes.stored_minor = minor(version);
        }
    }

    fn break_if_asked(&self, host: &str, world: &mut World, name: &'static str) {
        if self.kubernetes.broken_by_upgrade.contains(&(host.to_owned(), name)) {
            let path = manifest_path(name);
            let manifest = format!("{}broken: true\n", world.text(&path).unwrap());
            kubeadm::write(world, &path, manifest);
        }
    }

    /// Returns true if the release of a host's API server is older than the stored objects.
    pub(super) fn cannot_read_objects(&self, world: &World) -> bool {
        api_server_version(world).is_some_and(|own| minor(&own) < self.kubernetes.stored_minor)
    }

    /// Checks the kubelet that has just replaced the one in the facts. A power cut would start it.
    pub(super) fn replace_kubelet(&mut self, host: &str, world: &World) {
        // It is not a node yet.
        if world.text(KUBELET_CONFIG).is_none() {
            return;
        }
        let new = minor(&version_of(world, &Binary::Kubelet.active()).unwrap());
        if kubelet_version(world).is_none_or(|old| minor(old) == new) {
            return;
        }
        let is_supported = self.kubernetes.effective_minors().all(|other| other >= new);
        assert!(is_supported, "the kubelet of {host} is newer than an API server");
        self.workload.record_stop(host);
    }
}
