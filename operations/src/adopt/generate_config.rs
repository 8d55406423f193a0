//! Translates a running cluster into module inputs and objects to import.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::value::Value;
use quorate_providers::etcd::spec::flags::Ports;
use quorate_providers::kube_formats::kubelet::DROP_IN_PATH;
use quorate_providers::kube_formats::pod::is_stacked;
use quorate_providers::kube_formats::release::{CERTIFICATES_DIR, DATA_DIR};
use quorate_providers::modules::Runner;
use quorate_transport::path::parent;

use super::member::{API_SERVER, PACKAGES, RunningMember};
use super::{RunningCluster, UNIT, flags};

/// The `unit_settings` with which etcd gets CPU time before the pods, and outlives them when memory
/// runs out.
const BESIDE_PODS: [(&str, i64); 3] =
    [("CPUWeight", 10000), ("IOWeight", 10000), ("OOMScoreAdjust", -999)];

/// A resource address in the module, such as `etcd_service.member`, and import IDs by member.
pub type Imports = (&'static str, BTreeMap<String, String>);

impl RunningCluster {
    /// Returns the `source` of the etcd module.
    pub fn module(&self) -> &'static str {
        if self.is_stacked() { Runner::Systemd.module() } else { self.runner.module() }
    }

    /// Returns the objects to import for each member.
    pub fn imports(&self) -> Vec<Imports> {
        match self.runner {
            _ if self.is_stacked() => self.stacked_imports(),
            Runner::Kubelet => self.static_pod_imports(),
            Runner::Systemd => self.systemd_imports(),
        }
    }

    /// Returns the module inputs that describe the cluster, except for the members and the CA.
    pub fn inputs(&self) -> Vec<(&'static str, Value)> {
        let mut inputs = match self.runner {
            _ if self.is_stacked() => self.stacked_inputs(),
            Runner::Kubelet => self.static_pod_inputs(),
            Runner::Systemd => self.systemd_inputs(),
        };
        let data_dir = self.common("data-dir").unwrap_or(DATA_DIR);
        if data_dir != DATA_DIR {
            inputs.push(("data_dir", data_dir.into()));
        }
        let default = Ports::default();
        let Ports { client, peer, .. } = self.members.first().map_or(default, |first| first.ports);
        if client != default.client {
            inputs.push(("client_port", i64::from(client).into()));
        }
        if peer != default.peer {
            inputs.push(("peer_port", i64::from(peer).into()));
        }
        inputs.extend(self.san_inputs());
        // Static pods are not restricted by default. A restriction that the members already have is
        // among their flags.
        if self.runner == Runner::Systemd || self.is_stacked() {
            inputs.push(("restrict_peers", false.into()));
        }
        inputs.extend(
            flags::inputs(&self.members, self.is_stacked()).into_iter().chain(self.unit_inputs()),
        );
        inputs
    }

    /// Returns a flag's value if all members agree on it.
    fn common(&self, flag: &str) -> Option<&str> {
        let mut values = self.members.iter().map(|member| member.process.flag(flag));
        let first = values.next()?;
        if values.all(|value| value == first) { first } else { None }
    }

    fn each(&self, object: &'static str, id: impl Fn(&RunningMember) -> Option<String>) -> Imports {
        let ids = self.members.iter().filter_map(|member| Some((member.name.clone(), id(member)?)));
        (object, ids.collect())
    }

    fn stacked_inputs(&self) -> Vec<(&'static str, Value)> {
        let Some(first) = self.members.first() else { return Vec::new() };
        vec![
            ("etcd_version", first.version.as_str().into()),
            ("unit_settings", Value::object(BESIDE_PODS.map(|(name, value)| (name, value.into())))),
        ]
    }

    fn stacked_imports(&self) -> Vec<Imports> {
        let mut certificates = BTreeMap::new();
        for member in &self.members {
            for profile in ["server", "peer", "healthcheck-client"] {
                let path = format!("{CERTIFICATES_DIR}/etcd/{profile}.crt");
                certificates.insert(format!("{}/{profile}", member.name), path);
            }
        }
        let members = self.each("etcd_service.member", |member| Some(member.name.clone()));
        vec![members, ("pki_certificate.stacked", certificates)]
    }

    fn static_pod_inputs(&self) -> Vec<(&'static str, Value)> {
        let mut inputs = Vec::new();
        let image = self.members.first().and_then(RunningMember::image);
        inputs.extend(image.map(|image| ("image", image.into())));
        let dir = self.members.iter().find_map(|member| member.process.kubeadm_dir());
        if let Some(dir) = dir.filter(|dir| *dir != CERTIFICATES_DIR) {
            inputs.push(("certificates_dir", dir.into()));
        }
        let api_servers = self.api_servers();
        if !api_servers.is_empty() {
            let members = self.members.iter();
            let members = members.filter(|member| api_servers.contains_key(&*member.name));
            let addresses =
                members.map(|member| (&*member.name, member.address.to_string().into()));
            inputs.push(("control_planes", Value::object::<&str>(addresses)));
        }
        if !self.manages_kubelets() {
            inputs.push(("manage_kubelet", false.into()));
        }
        inputs
    }

    /// Returns true if an API server on a member's host uses this cluster.
    pub(super) fn is_used_on(&self, member: &RunningMember) -> bool {
        let Some(manifest) = member.text(API_SERVER) else { return false };
        let mut urls = self.members.iter().filter_map(|member| member.process.client_url());
        is_stacked(manifest) || urls.any(|url| manifest.contains(url))
    }

    /// Returns the manifests of the colocated API servers that use this cluster, by member name.
    /// Empty if only some hosts have a stacked API server.
    fn api_servers(&self) -> BTreeMap<&str, &str> {
        let using = self.members.iter().filter(|member| self.is_used_on(member));
        let found = using.filter_map(|member| Some((&*member.name, member.text(API_SERVER)?)));
        let found: BTreeMap<&str, &str> = found.collect();
        let is_everywhere = found.len() == self.members.len();
        let is_uniform = found.values().all(|manifest| is_stacked(manifest) == is_everywhere);
        if is_uniform { found } else { BTreeMap::new() }
    }

    /// Returns true if every member outside the control plane has the module's kubelet drop-in.
    fn manages_kubelets(&self) -> bool {
        let api_servers = self.api_servers();
        let is_known = |member: &RunningMember| {
            member.files.contains_key(DROP_IN_PATH) || api_servers.contains_key(&*member.name)
        };
        self.members.iter().all(is_known)
    }

    fn static_pod_imports(&self) -> Vec<Imports> {
        let certificate = |object: &'static str, name: &str| {
            self.each(object, |member| {
                let path = format!("{}/{name}.crt", member.process.kubeadm_dir()?);
                member.files.contains_key(&path).then_some(path)
            })
        };
        let mut imports = vec![
            self.each("etcd_static_pod.member", |member| Some(member.name.clone())),
            certificate("host_file.ca", "etcd/ca"),
            certificate("pki_certificate.server", "etcd/server"),
            certificate("pki_certificate.peer", "etcd/peer"),
            certificate("pki_certificate.healthcheck_client", "etcd/healthcheck-client"),
            certificate("pki_certificate.apiserver_etcd_client", "apiserver-etcd-client"),
        ];
        if self.manages_kubelets() {
            let drop_in = |member: &RunningMember| {
                member.files.contains_key(DROP_IN_PATH).then(|| DROP_IN_PATH.to_owned())
            };
            imports.push(self.each("kubelet_dropin.this", drop_in));
        }
        if let Some(name) = self.api_servers().into_keys().next() {
            let ids = BTreeMap::from([("kubeadm".to_owned(), name.to_owned())]);
            imports.push(("kubeadm_external_etcd.this", ids));
        }
        imports
    }

    fn systemd_inputs(&self) -> Vec<(&'static str, Value)> {
        let Some(first) = self.members.first() else { return Vec::new() };
        let mut inputs = Vec::new();
        let packages = self.packages();
        if packages.is_empty() {
            inputs.push(("packages", Value::tuple([])));
            inputs.push(("binary_version", first.version.as_str().into()));
            inputs.push(("binaries_dir", parent(&first.process.executable).into()));
        } else if packages != PACKAGES {
            let names = packages.iter().map(|name| Value::from(name.as_str()));
            inputs.push(("packages", Value::tuple(names)));
        }
        let user = first.user();
        if user != "etcd" {
            inputs.push(("user", user.into()));
        }
        if let Some(path) = first.settings_file().filter(|path| path != "/etc/default/etcd") {
            inputs.push(("settings_file", path.into()));
        }
        inputs.extend(self.common("trusted-ca-file").map(|path| ("ca_file", path.into())));
        inputs.extend(self.path_input("cert_file", "cert-file", "member.crt"));
        inputs.extend(self.path_input("key_file", "key-file", "member.key"));
        // All members have a separate peer certificate or CA, or none has.
        let is_separate = |flag| first.process.peer_flag(flag).is_some();
        if is_separate("trusted-ca-file")
            && let Some(path) = self.common("peer-trusted-ca-file")
        {
            inputs.push(("peer_ca_file", path.into()));
        }
        let mut files = vec![("cert_file", "cert-file"), ("key_file", "key-file")];
        if is_separate("cert-file") {
            inputs.extend(self.path_input("peer_cert_file", "peer-cert-file", "peer.crt"));
            inputs.extend(self.path_input("peer_key_file", "peer-key-file", "peer.key"));
            files
                .extend([("peer_cert_file", "peer-cert-file"), ("peer_key_file", "peer-key-file")]);
        }
        if files.iter().any(|(_, flag)| self.common(flag).is_none()) {
            let member_paths = self.members.iter().map(|member| {
                let path =
                    |(input, flag): &(_, &str)| Some((*input, member.process.flag(flag)?.into()));
                (member.name.clone(), Value::object::<&str>(files.iter().filter_map(path)))
            });
            inputs.push(("member_certificates", Value::object(member_paths.collect::<Vec<_>>())));
        }
        inputs
    }

    /// Returns the input with the path in a flag. If the members' paths differ, it applies only to
    /// members that are added later, and names `file_name` in the directory that all of them use.
    ///
    /// With the module's default directory, the cluster could not be adopted again after a lost
    /// state, because its members would then use different directories.
    fn path_input(
        &self,
        input: &'static str,
        flag: &str,
        file_name: &str,
    ) -> Option<(&'static str, Value)> {
        if let Some(path) = self.common(flag) {
            return Some((input, path.into()));
        }
        let directory = parent(self.members.first()?.process.flag(flag)?);
        Some((input, format!("{directory}/{file_name}").into()))
    }

    fn systemd_imports(&self) -> Vec<Imports> {
        let flag = |name: &'static str| {
            move |member: &RunningMember| member.process.flag(name).map(str::to_owned)
        };
        let peer_flag = |name: &'static str| {
            move |member: &RunningMember| member.process.peer_flag(name).map(str::to_owned)
        };
        let mut imports = vec![
            self.each("etcd_service.member", |member| Some(member.name.clone())),
            self.each("host_file.trusted_cas", flag("trusted-ca-file")),
            self.each("pki_certificate.member", flag("cert-file")),
            self.each("host_file.trusted_peer_cas", peer_flag("trusted-ca-file")),
            self.each("pki_certificate.member_peer", peer_flag("cert-file")),
        ];
        let packages = self.packages();
        if !packages.is_empty() {
            imports.push(self.each("host_package.etcd", |_| Some(packages.join(","))));
        }
        imports
    }

    /// Returns the etcd packages if all hosts have the same ones and run the packaged binary.
    fn packages(&self) -> &[String] {
        let first = self.members.first().map_or(&[][..], |member| &member.packages[..]);
        let runs = |member: &RunningMember| {
            member.process.executable == "/usr/bin/etcd" && member.packages == first
        };
        if self.members.iter().all(runs) { first } else { &[] }
    }

    /// Returns the certified names that the module would not add by default. A name goes to all
    /// members only if all of them have it.
    fn san_inputs(&self) -> Vec<(&'static str, Value)> {
        let is_common =
            |name: &String| self.members.iter().all(|member| member.sans.contains(name));
        let list = |names: BTreeSet<String>| Value::tuple(names.into_iter().map(Value::from));
        let has_defaults = self.permits_default_sans();
        let mut common = BTreeSet::new();
        let mut by_member = Vec::new();
        for member in &self.members {
            let (shared, individual): (BTreeSet<_>, BTreeSet<_>) =
                member.extra_sans(has_defaults).partition(is_common);
            common.extend(shared);
            if !individual.is_empty() {
                by_member.push((member.name.clone(), list(individual)));
            }
        }
        let mut inputs = Vec::new();
        if !has_defaults {
            inputs.push(("default_sans", false.into()));
        }
        if !common.is_empty() {
            inputs.push(("sans", list(common)));
        }
        if !by_member.is_empty() {
            inputs.push(("member_sans", Value::object(by_member)));
        }
        inputs
    }
}

impl RunningMember {
    /// Returns the member's certified names, except those that the module adds by default.
    fn extra_sans(&self, has_defaults: bool) -> impl Iterator<Item = String> {
        let member_name = self.name.to_lowercase();
        let is_default = move |name: &String| {
            *name == member_name || ["localhost", "127.0.0.1", "::1"].contains(&name.as_str())
        };
        let address = self.address;
        let network = &self.network;
        let advertised = [
            address.to_string(),
            network.peer_address.unwrap_or(address).to_string(),
            network.client_host(address),
            network.peer_host(address),
        ];
        let is_added =
            move |name: &String| advertised.contains(name) || has_defaults && is_default(name);
        self.sans.iter().filter(move |name| !is_added(name)).cloned()
    }

    /// Returns the member's `--config-file`, or else its unit's `EnvironmentFile`.
    pub(super) fn settings_file(&self) -> Option<String> {
        self.process.config_file().or_else(|| self.environment_file())
    }

    pub(super) fn environment_file(&self) -> Option<String> {
        let path = self.unit_setting("EnvironmentFile")?.trim_start_matches('-');
        let prefix = UNIT.trim_end_matches(".service");
        Some(path.replace("%p", prefix).replace("%N", prefix).replace("%n", UNIT))
    }
}
