//! Compares a node with what its kubeadm generates from the declared settings.
//!
//! A value has drifted if it is neither the recorded nor the configured one. So a change of the
//! configuration is no drift, whether or not an interrupted run has already made it. Nor is a flag
//! that was added by hand, once the configuration declares it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_engine::world::EffectRequirement;

use super::condition::NodeCondition;
use super::effect::SettingsEffect;
use super::reading::{Documents, KUBELET, Reading, ReadingRequest, Versions};
use crate::kube_formats::encryption;
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::kubeadm_config::{ENCRYPTION_VOLUME, Settings};
use crate::kubeadm::spec::certificates;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::paths::KUBELET_CONFIG;
use crate::kubeadm::spec::version::{is_behind, release_of};

/// The parts of a node that are neither a program nor a declared file.
pub(crate) const CONFIG_MAPS: &str = "ConfigMaps";
pub(crate) const SERVING_CERTIFICATE: &str = "apiserver.crt";
const ETCD_SERVERS: &str = "--etcd-servers";
/// The flags with which the cluster has assigned addresses to its Services and pods.
const SUBNET_FLAGS: [&str; 2] = ["--service-cluster-ip-range", "--cluster-cidr"];
/// The kubelet settings whose defaults depend on the host.
const DETECTED: [&str; 2] = ["cgroupDriver", "resolvConf"];

/// What undoes each change, by the part of the node: a program, the path of a declared file,
/// [`CONFIG_MAPS`] or [`SERVING_CERTIFICATE`].
pub(crate) type NodeDrift = BTreeMap<String, Vec<String>>;

/// Returns the drift that a plan can repair, and the condition of the node.
/// If the node cannot be compared or safely repaired, the drift is empty and `obstacle` has the
/// reason. A plan then warns, and refuses new settings for the node.
pub(crate) fn of(request: &ReadingRequest, reading: &Reading) -> (NodeDrift, NodeCondition) {
    let is_control_plane = request.address.is_some();
    let has_api_server = reading.version.is_some();
    let rejection = reading.generated.as_ref().and_then(|generated| generated.wanted.clone().err());
    let api_server = reading.documents.pods.get(Component::ApiServer.name());
    let mut condition = NodeCondition {
        is_unready: has_api_server && !reading.is_ready,
        excused: reading.excused.iter().map(|part| part.name().to_owned()).collect(),
        is_stopped: reading.is_set_up && is_control_plane && !has_api_server,
        etcd_servers: api_server.and_then(|pod| pod.get(ETCD_SERVERS)).cloned(),
        lacks_ca_key: has_api_server && !reading.has_ca_key,
        unfinished: reading.unfinished.programs.clone(),
        upgrade: reading.progress(),
        installed: Some(reading.installed.clone()),
        rejection,
        obstacle: None,
        effect: SettingsEffect::FULL,
        trust: reading.trust.clone(),
    };
    let Some(declared) = &request.settings else { return (NodeDrift::new(), condition) };
    condition.effect = SettingsEffect::found_in(reading, &declared.wanted);
    if !reading.is_set_up {
        return (NodeDrift::new(), condition);
    }
    let comparison = DriftComparison::of(request, reading, declared);
    match comparison.and_then(|comparison| comparison.drift()) {
        Ok(drift) => (drift, condition),
        Err(obstacle) => {
            condition.obstacle = Some(obstacle);
            (NodeDrift::new(), condition)
        }
    }
}

/// Returns the names in the API server's certificate that a repair would remove.
pub(crate) fn undeclared_alt_names(request: &ReadingRequest, reading: &Reading) -> Vec<String> {
    let Some(declared) = &request.settings else { return Vec::new() };
    let Some(address) = &request.address else { return Vec::new() };
    let Ok(comparison) = DriftComparison::of(request, reading, declared) else { return Vec::new() };
    let wanted = comparison.alt_names(address, &declared.wanted, comparison.generated.wanted);
    comparison.found_alt_names().difference(&wanted).cloned().collect()
}

/// Says why a node's kubeadm has generated nothing, and what to do. A query that fails says nothing
/// about the installed version, so only a known version is blamed.
pub(crate) fn why_not_generated(reading: &Reading) -> String {
    let Some(installed) = &reading.kubeadm_version else {
        return "`kubeadm version` timed out or failed there. Try again. If this persists, check \
                that kubeadm is installed at a path that only root can change"
            .to_owned();
    };
    if let Some(running) = &reading.version
        && !reading.has_kubeadm_of_its_version()
    {
        return format!(
            "it runs Kubernetes {running:?}, and its kubeadm is {installed:?}. Finish `kubeadm \
             upgrade`, or install the kubeadm of that version"
        );
    }
    if release_of(installed).is_err() {
        return format!("its kubeadm is {installed:?}. Install a supported version");
    }
    "the dry run of its kubeadm timed out or was interrupted. Try again. If this persists, check \
     the load on the host, and the free space in /run"
        .to_owned()
}

struct DriftComparison<'a> {
    request: &'a ReadingRequest,
    reading: &'a Reading,
    declared: &'a Versions<Declared>,
    generated: Versions<&'a Documents>,
}

impl<'a> DriftComparison<'a> {
    /// Fails with the reason, and what to do about it, if the node cannot be compared.
    fn of(
        request: &'a ReadingRequest,
        reading: &'a Reading,
        declared: &'a Versions<Declared>,
    ) -> Result<DriftComparison<'a>, String> {
        // A restore or the operator has stopped it on purpose.
        if request.address.is_some() && reading.version.is_none() {
            return Err("it has no manifest for its API server. Finish the restore that has \
                        stopped it, or move its kube-apiserver.yaml back"
                .to_owned());
        }
        let Some(generated) = &reading.generated else { return Err(why_not_generated(reading)) };
        let Ok(wanted) = &generated.wanted else {
            return Err("its kubeadm rejects the settings. Correct them, unless the other nodes \
                        accept them"
                .to_owned());
        };
        // An upgrade can make recorded settings invalid. The configuration has corrected them.
        let recorded = generated.recorded.as_ref().unwrap_or(wanted);
        Ok(DriftComparison { request, reading, declared, generated: Versions { recorded, wanted } })
    }

    /// Fails with the reason, and what to do about it, if regenerating the files is not safe.
    ///
    /// A repair has kubeadm write the files anew from the declared settings. That could switch to
    /// an encryption file that lacks the keys of stored Secrets.
    fn drift(&self) -> Result<NodeDrift, String> {
        let mut drift = NodeDrift::new();
        let kubelet = &self.reading.documents.kubelet;
        if kubelet.is_empty() {
            drift.insert(KUBELET.to_owned(), vec!["write its missing configuration".to_owned()]);
        } else {
            drift.insert(KUBELET.to_owned(), self.in_kubelet(kubelet));
        }
        if let Some(address) = &self.request.address {
            self.check_encryption()?;
            for component in Component::ALL {
                drift.insert(component.name().to_owned(), self.in_manifest(component)?);
            }
            drift.insert(SERVING_CERTIFICATE.to_owned(), self.in_alt_names(address));
            drift.extend(self.in_files());
            // ConfigMaps that could not be read are not known to differ.
            if let Some(config_maps) = &self.reading.config_maps {
                drift.insert(CONFIG_MAPS.to_owned(), self.in_config_maps(config_maps));
            }
        }
        drift.retain(|_, changes| !changes.is_empty());
        self.add_outdated(&mut drift);
        self.leave_to_upgrade(&mut drift);
        Ok(drift)
    }

    /// Adds the programs whose files are right, but whose processes do not have them.
    fn add_outdated(&self, drift: &mut NodeDrift) {
        for outdated in &self.reading.outdated {
            // The plan restarts it anyway, to finish an interrupted change.
            if self.reading.unfinished.programs.contains(&outdated.program) {
                continue;
            }
            if self.is_repaired_by_restart(&outdated.requirement, drift) {
                let change = format!("restart it, because {}", outdated.reason);
                drift.entry(outdated.program.clone()).or_insert_with(|| vec![change]);
            }
        }
    }

    fn is_repaired_by_restart(&self, requirement: &EffectRequirement, drift: &NodeDrift) -> bool {
        match requirement {
            EffectRequirement::Arguments { .. } => true,
            // The repair of that file includes the restart.
            EffectRequirement::Loaded { path, .. } if drift.contains_key(path) => false,
            // `kubeadm upgrade` has written it for the next kubelet.
            EffectRequirement::Loaded { path, .. } if path == KUBELET_CONFIG => {
                !self.awaits_new_kubelet()
            }
            // Any other file may be half edited, or lack an encryption key, and no rollback could
            // bring back what the process has. A check names it, and the operator restarts.
            EffectRequirement::Loaded { path, .. } => {
                self.declared.wanted.files.contains_key(path)
                    || self.declared.wanted.managed_encryption_file().as_ref() == Some(path)
                    || certificates::renewed_paths().contains(path)
            }
            EffectRequirement::KubeletHas(setting) => {
                !self.reading.overridden.contains_key(&setting.field)
            }
            EffectRequirement::KubeletWouldHave(_) => false,
        }
    }

    /// Removes the differences that an upgrade has caused, and that the rest of it settles.
    fn leave_to_upgrade(&self, drift: &mut NodeDrift) {
        let progress = self.reading.progress();
        if progress.is_unfinished || progress.committed_to.is_some() {
            drift.clear();
        }
        if progress.is_kubelet_unfinished {
            drift.remove(KUBELET);
        }
        // A newer kubeadm has written them, and the nodes that have it compare them.
        if progress.config_map.is_some_and(|new| is_behind(self.reading.version.as_deref(), &new)) {
            drift.remove(CONFIG_MAPS);
        }
    }

    /// Returns true if the node's components have been upgraded, and its kubelet has not.
    fn awaits_new_kubelet(&self) -> bool {
        let Some(components) = &self.reading.version else { return false };
        is_behind(self.reading.kubelet_version.as_deref(), components)
    }

    /// A regenerated manifest keeps only an encryption configuration that was recognized. Without
    /// it, the stored Secrets would be unreadable.
    fn check_encryption_is_known(&self) -> Result<(), String> {
        let Some(pod) = self.reading.documents.pods.get(Component::ApiServer.name()) else {
            return Ok(());
        };
        if pod.is_empty() {
            return Err("its kube-apiserver.yaml cannot be parsed, so it may name an encryption \
                        configuration. Correct it, for example by removing a duplicate key"
                .to_owned());
        }
        // The API server also accepts underscores.
        let flag = format!("--{}", encryption::FLAG);
        let is_named = pod.keys().any(|path| path.replace('_', "-") == flag);
        if is_named && self.reading.encryption.is_none() {
            return Err(format!("write {flag}=PATH as one word in its kube-apiserver.yaml"));
        }
        Ok(())
    }

    /// Another file may lack keys that the stored Secrets need.
    fn check_encryption(&self) -> Result<(), String> {
        self.check_encryption_is_known()?;
        // The declared file gets every key that is needed.
        if self.declared.wanted.encryption.is_some() {
            return Ok(());
        }
        let Some(in_use) = &self.reading.encryption else { return Ok(()) };
        let next = self.reading.next_api_server().and_then(encryption::mount_of);
        let Some(declared) = next.map(|mount| mount.path) else { return Ok(()) };
        if declared == in_use.path {
            return Ok(());
        }
        Err(format!(
            "its API server uses the encryption configuration {:?}, and `cluster_configuration` \
             names {declared}. Declare the file that is in use, or first switch to the other one \
             in the manifest of each node",
            in_use.path
        ))
    }

    /// Describes the changes that undo the drift in a component's manifest, for the plan's notes.
    /// The list is empty if there is no drift. Fails with the reason, and what to do about it, if a
    /// subnet has drifted, which leaves all drift on the node unrepaired.
    ///
    /// A value has drifted if it is neither the recorded nor the configured one, so a change that
    /// an interrupted run has already made does not count.
    fn in_manifest(&self, component: Component) -> Result<Vec<String>, String> {
        let Some(found) = self.reading.documents.pods.get(component.name()) else {
            return Ok(vec!["write its missing manifest".to_owned()]);
        };
        let generated = |documents: &Documents| {
            documents.pods.get(component.name()).cloned().unwrap_or_default()
        };
        let expected = Versions {
            recorded: generated(self.generated.recorded),
            wanted: generated(self.generated.wanted),
        };
        let mut paths = drifted(found, &expected);
        // This flag follows the members, and needs no kubeadm.
        paths.retain(|path| *path != ETCD_SERVERS);
        paths.retain(|path| !is_equivalent_probe(path, found, &expected.wanted));
        if component == Component::ApiServer {
            paths.retain(|path| !self.is_inherited_encryption(path));
        }
        // Quorate cannot tell whether the subnet was migrated by hand, and the wrong one breaks
        // every Service or pod.
        for flag in SUBNET_FLAGS {
            if let Some(value) = found.get(flag)
                && paths.contains(&flag)
            {
                return Err(format!(
                    "its {} runs with {flag}={}, which `networking` in `cluster_configuration` \
                     does not declare. Declare that subnet, or correct the manifest",
                    component.name(),
                    fields::shown(flag, value)
                ));
            }
        }
        Ok(describe(&paths, found, &expected.wanted))
    }

    /// Returns true if a field only makes the API server read an encryption configuration that is
    /// not declared. A regenerated manifest mounts the same file, although under other names.
    fn is_inherited_encryption(&self, path: &str) -> bool {
        let Some(in_use) = &self.reading.encryption else { return false };
        if self.declared.wanted.encryption_file().is_some() {
            return false;
        }
        if path.strip_prefix("--") == Some(encryption::FLAG) {
            return true;
        }
        let mut volumes = in_use.volume.as_deref().into_iter().chain([ENCRYPTION_VOLUME]);
        volumes.any(|volume| {
            let lists = ["volumes", "volumeMounts"];
            lists.iter().any(|list| fields::is_in(path, &format!("{list}.{volume}")))
        })
    }

    fn in_kubelet(&self, found: &Fields) -> Vec<String> {
        let Versions { recorded, wanted } = self.generated;
        let generated = Versions { recorded: &recorded.kubelet, wanted: &wanted.kubelet };
        in_kubelet_document(found, &generated, &self.declared.wanted.kubelet_fields())
    }

    fn in_shared_kubelet(&self, found: &Fields) -> Vec<String> {
        let Versions { recorded, wanted } = self.generated;
        let generated =
            Versions { recorded: &recorded.shared_kubelet, wanted: &wanted.shared_kubelet };
        in_kubelet_document(found, &generated, &self.declared.wanted.shared_kubelet_fields())
    }

    fn in_config_maps(&self, config_maps: &Settings) -> Vec<String> {
        let found = fields::of(&config_maps.cluster);
        let expected = Versions {
            recorded: self.generated.recorded.cluster.clone(),
            wanted: self.generated.wanted.cluster.clone(),
        };
        let mut paths = drifted(&found, &expected);
        // `kubeadm_external_etcd` keeps the endpoints up to date.
        paths.retain(|path| {
            !["etcd.external.endpoints", "etcd.external.httpEndpoints"].contains(path)
        });
        // It also decides when a stacked etcd becomes external.
        if self.reading.local_etcd().is_some() {
            paths.retain(|path| !fields::is_in(path, "etcd"));
        }
        let mut changes = describe(&paths, &found, &expected.wanted);
        let of_kubelet = self.in_shared_kubelet(&fields::of(&config_maps.kubelet));
        changes.extend(of_kubelet.into_iter().map(|change| format!("{change} for the kubelets")));
        changes
    }

    fn in_files(&self) -> NodeDrift {
        let mut drift = NodeDrift::new();
        for (path, recorded) in &self.declared.recorded.files {
            // A file that is no longer declared is removed in any case.
            let Some(wanted) = self.declared.wanted.files.get(path) else { continue };
            // The state hides a secret that the configuration has changed, so it is written anyway.
            let Some(recorded) = recorded.digest() else { continue };
            let change = match self.reading.files.get(path) {
                None => "write the missing file",
                Some(found) if *found == recorded => continue,
                Some(found) if Some(found) == wanted.digest().as_ref() => continue,
                Some(_) => "overwrite the edited file",
            };
            drift.insert(path.clone(), vec![change.to_owned()]);
        }
        drift
    }

    fn found_alt_names(&self) -> BTreeSet<String> {
        let names = self.reading.alt_names.iter().filter_map(|name| name.split_once(':'));
        names.map(|(_, name)| canonical(name)).collect()
    }

    fn in_alt_names(&self, address: &str) -> Vec<String> {
        let found = self.found_alt_names();
        if found.is_empty() {
            return vec!["issue the missing certificate".to_owned()];
        }
        let recorded = self.alt_names(address, &self.declared.recorded, self.generated.recorded);
        let wanted = self.alt_names(address, &self.declared.wanted, self.generated.wanted);
        let missing = recorded.intersection(&wanted).filter(|name| !found.contains(*name));
        let extra =
            found.iter().filter(|name| !recorded.contains(*name) && !wanted.contains(*name));
        let additions = missing.map(|name| format!("add the name {name:?}"));
        additions.chain(extra.map(|name| format!("remove the name {name:?}"))).collect()
    }

    /// Returns the names that kubeadm puts in the API server's certificate.
    /// (kubeadm, cmd/kubeadm/app/util/pkiutil/pki_helpers.go: `GetAPIServerAltNames`)
    fn alt_names(
        &self,
        address: &str,
        declared: &Declared,
        generated: &Documents,
    ) -> BTreeSet<String> {
        let field = |path: &str| generated.cluster.get(path).map_or("", String::as_str);
        let mut names = vec![self.request.name.clone(), address.to_owned()];
        names.extend(
            ["kubernetes", "kubernetes.default", "kubernetes.default.svc"].map(String::from),
        );
        names.push(format!("kubernetes.default.svc.{}", field("networking.dnsDomain")));
        names.extend(first_address(field("networking.serviceSubnet")));
        names.push(host_of(declared.endpoint()).to_owned());
        names.extend(declared.alt_names().map(str::to_owned));
        names.iter().map(|name| canonical(name)).collect()
    }
}

/// Describes the changes that undo the drift in a `KubeletConfiguration`.
fn in_kubelet_document(
    found: &Fields,
    generated: &Versions<&Fields>,
    declared: &Fields,
) -> Vec<String> {
    let found = without_zero_values(found);
    let expected = Versions {
        recorded: without_zero_values(generated.recorded),
        wanted: without_zero_values(generated.wanted),
    };
    let mut paths = drifted(&found, &expected);
    paths.retain(|path| !DETECTED.contains(path) || declared.contains_key(*path));
    // Since 1.34, kubeadm overrides this one on each node.
    paths.retain(|path| *path != "containerRuntimeEndpoint");
    describe(&paths, &found, &expected.wanted)
}

/// Returns the paths at which `found` has neither of the `expected` values.
fn drifted<'f>(found: &'f Fields, expected: &'f Versions<Fields>) -> Vec<&'f str> {
    let paths = fields::differing(found, &expected.recorded).into_iter();
    paths.filter(|path| found.get(*path) != expected.wanted.get(*path)).collect()
}

/// For a component that listens on all addresses, kubeadm omits the host of its probes. Whoever has
/// edited only `--bind-address` has kept the loopback address, at which the probes still work.
/// (kubeadm, cmd/kubeadm/app/util/staticpod/utils.go: `getProbeAddress`)
fn is_equivalent_probe(path: &str, found: &Fields, wanted: &Fields) -> bool {
    let address = |fields: &Fields, path: &str| fields.get(path)?.parse::<IpAddr>().ok();
    path.ends_with("Probe.httpGet.host")
        && address(found, path).is_some_and(|host| host.is_loopback())
        && address(wanted, "--bind-address").is_some_and(|bound| bound.is_unspecified())
}

fn describe(paths: &[&str], found: &Fields, wanted: &Fields) -> Vec<String> {
    paths.iter().map(|path| fields::describe_change(path, found, wanted)).collect()
}

/// kubeadm writes each unset duration and quantity of its release as zero, and a worker's kubeadm
/// can be newer than the one that wrote its file.
fn without_zero_values(fields: &Fields) -> Fields {
    let mut fields = fields.clone();
    fields.retain(|_, value| !is_zero_value(value));
    fields
}

pub(crate) fn is_zero_value(value: &str) -> bool {
    ["", "0", "0s"].contains(&value)
}

fn canonical(name: &str) -> String {
    name.parse::<IpAddr>().map_or_else(|_| name.to_lowercase(), |ip| ip.to_canonical().to_string())
}

/// Returns the host of `HOST` or `HOST:PORT`.
fn host_of(endpoint: &str) -> &str {
    if endpoint.parse::<IpAddr>().is_ok() {
        return endpoint;
    }
    let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

/// Returns the address of the Service `kubernetes`: the first one in the first of the `subnets`.
fn first_address(subnets: &str) -> Option<String> {
    let (base, prefix) = subnets.split(',').next()?.trim().split_once('/')?;
    let prefix: u32 = prefix.parse().ok()?;
    let first: IpAddr = match base.parse().ok()? {
        IpAddr::V4(base) => {
            let host_bits = u32::MAX.checked_shr(prefix)?;
            std::net::Ipv4Addr::from_bits(base.to_bits() & !host_bits | 1).into()
        }
        IpAddr::V6(base) => {
            let host_bits = u128::MAX.checked_shr(prefix)?;
            std::net::Ipv6Addr::from_bits(base.to_bits() & !host_bits | 1).into()
        }
    };
    Some(first.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_names_are_derived_as_kubeadm_does() {
        for (subnets, address) in [
            ("10.96.0.0/12", "10.96.0.1"),
            ("10.100.3.0/12,fd00::/108", "10.96.0.1"),
            ("fd00:10::/108", "fd00:10::1"),
        ] {
            assert_eq!(first_address(subnets).as_deref(), Some(address));
        }
        for (endpoint, host) in
            [("lb:6443", "lb"), ("lb", "lb"), ("[fd00::1]:443", "fd00::1"), ("fd00::1", "fd00::1")]
        {
            assert_eq!(host_of(endpoint), host);
        }
    }

    #[test]
    fn only_a_known_kubeadm_version_is_blamed() {
        for (running, installed, advice) in [
            (Some("1.34.1"), None, "Try again"),
            (None, None, "Try again"),
            (Some("1.34.1"), Some("1.34.3"), "Try again"),
            (Some("1.34.1"), Some("1.35.0"), "Finish `kubeadm upgrade`"),
            (None, Some("1.20.0"), "Install a supported version"),
        ] {
            let mut reading = Reading::default();
            reading.version = running.map(str::to_owned);
            reading.kubeadm_version = installed.map(str::to_owned);
            let why = why_not_generated(&reading);
            assert!(why.contains(advice), "{running:?}, {installed:?}: {why}");
        }
    }
}
