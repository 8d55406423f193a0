//! Reads a node's files, and has its kubeadm generate the files that it should have.
//!
//! Quorate has no schema of kubeadm's configuration, and no table of its default flags. Both differ
//! with each release, and the node's own kubeadm knows them.

use std::collections::BTreeMap;

use quorate_engine::world::{Ask, Host, Query, Reply, WantContent, WorldError};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::addons;
use super::condition::{RunningNode, UpgradeProgress};
use super::health::{self, NodeHealth, PartReadiness, Parts, UnfinishedChanges, probes};
use super::in_effect::{self, Expected, Outdated};
use super::other_pods::{self, OtherPods};
use super::trust::NodeTrust;
use crate::kube_formats::container::Container;
use crate::kube_formats::encryption;
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings, Settings};
use crate::kube_formats::pod::LOOPBACK_CLIENT_URLS;
use crate::kube_formats::release::CERTIFICATES_DIR;
use crate::kubeadm::api::client;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::api::response::object_in;
use crate::kubeadm::commands::backup::COMMITMENT;
use crate::kubeadm::commands::binaries::{self, FileDigests};
use crate::kubeadm::commands::programs::{Programs, ask};
use crate::kubeadm::encryption::installed;
use crate::kubeadm::spec::certificates::{self, Renewal};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::{Declared, Inherited};
use crate::kubeadm::spec::emulation::{Emulation, release_of_image, without_emulation};
use crate::kubeadm::spec::encryption_config::layout::KeyLayout;
use crate::kubeadm::spec::keys::CA_KEY;
use crate::kubeadm::spec::paths::{INIT_CONFIG, KUBELET_CONF, KUBELET_CONFIG};
use crate::kubeadm::spec::rotation::DEFAULT_NAME;
use crate::kubeadm::spec::version::{
    self, MAX_VERSION_LEN, has_later_minor, release_of, reported_version,
};

/// The name of the kubelet among the programs of a node.
pub(crate) const KUBELET: &str = "kubelet";
/// What a dry run uses for values that are not compared, so that kubeadm detects nothing.
pub(crate) const ANY_ADDRESS: &str = "192.0.2.1";
pub(crate) const ANY_SOCKET: &str = "unix:///run/containerd/containerd.sock";
/// The certificate directory of a dry run, which does not exist. kubeadm takes a `ca.crt` without
/// its key, as on a worker, for an external CA, and then fails unless it finds all certificates.
const NO_CERTIFICATES: &str = "/run/quorate.no-certificates";

/// The kubelet settings that decide whether it accepts its host, and runs the components.
const START_SETTINGS: [&str; 4] = ["cgroupDriver", "failCgroupV1", "failSwapOn", "staticPodPath"];

/// The node to read, and the settings to compare it with.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadingRequest {
    pub(crate) name: String,
    /// `None` for a worker.
    pub(crate) address: Option<String>,
    /// `None` to read only what [`Reading::running`] needs.
    pub(crate) settings: Option<Versions<Declared>>,
}

impl NodeRequest for ReadingRequest {
    const NAME: &str = "NodeConfig";
}

/// Something as the state has it and as the configuration wants it. The two are equal for a new
/// object, and if there is no configuration.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Versions<T> {
    pub recorded: T,
    pub wanted: T,
}

/// What a host has. It contains no keys.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// True once kubeadm has made the host a node.
    pub is_set_up: bool,
    /// True if its API server is ready. Only [`Reading::with_health`] knows that.
    #[serde(skip)]
    pub is_ready: bool,
    /// The parts of its health that are not known to work, likewise.
    #[serde(skip)]
    pub excused: Parts,
    pub has_ca_key: bool,
    pub kubeadm_version: Option<String>,
    /// The Kubernetes version of its API server, or the old one while that is half upgraded.
    pub version: Option<String>,
    /// The same for its kubelet.
    pub kubelet_version: Option<String>,
    /// The version of kubeadm's add-ons.
    addons: Option<String>,
    /// The release of each component that emulates `version`, by the component's name.
    emulating: BTreeMap<String, String>,
    /// The release that the process of its API server behaves like. It is read only if
    /// a component emulates one.
    served_version: Option<String>,
    pub encryption: Option<encryption::Mount>,
    encryption_keys: Option<KeyLayout>,
    pub documents: Documents,
    /// The ConfigMaps, if its API server returns them.
    pub config_maps: Option<Settings>,
    /// The SHA-256 of the declared files that exist, by path.
    pub files: BTreeMap<String, String>,
    /// The same for the [`binaries::installed_files`].
    pub installed: FileDigests,
    /// The alternative names in the API server's certificate, such as `DNS:kubernetes`.
    pub alt_names: Vec<String>,
    expire_at: Option<i64>,
    pub unfinished: UnfinishedChanges,
    /// What its running programs lack.
    pub outdated: Vec<Outdated>,
    /// Why its kubelet would ignore a configured setting, by the field.
    pub overridden: BTreeMap<String, String>,
    pub other_pods: OtherPods,
    /// It is read only if the node has or gets other keys than the cluster's first ones.
    pub trust: Option<NodeTrust>,
    /// What its kubeadm generates, or its error. `None` if that kubeadm could not be asked.
    pub generated: Option<Versions<Result<Documents, String>>>,
}

/// The documents of a node, as [`Fields`].
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Documents {
    /// The manifests that exist, by the name of the component.
    pub pods: BTreeMap<String, Fields>,
    /// The first container of each.
    pub containers: BTreeMap<String, Container>,
    pub kubelet: Fields,
    /// The same without the node's patch, as in the ConfigMap. Only kubeadm's output has it.
    pub shared_kubelet: Fields,
    /// The `ClusterConfiguration`. Only kubeadm's output has it.
    pub cluster: Fields,
}

/// The files that a change would give to a node.
#[derive(Default)]
pub(crate) struct NextFiles {
    /// The containers, by the name of the component.
    pub containers: BTreeMap<String, Container>,
    /// True if the kubelet's current configuration says nothing about its next start.
    pub changes_start_of_kubelet: bool,
}

impl ReadingRequest {
    /// See [`Declared::managed_encryption_file`].
    pub(crate) fn managed_encryption_file(&self) -> Option<String> {
        self.settings.as_ref()?.wanted.managed_encryption_file()
    }

    /// Returns this request, and the observation of the host's health that a plan shares.
    pub(crate) fn with_health(&self, host: &Host) -> Vec<Ask> {
        vec![request::ask(host, self), health::ask(host)]
    }

    /// Reads the host.
    ///
    /// # Errors
    /// Fails if the host is unreachable.
    pub(crate) async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let mut reading = self.read_files(caller).await?;
        if let Some(settings) = &self.settings {
            let (generated, files, config_maps, addons) = tokio::try_join!(
                self.generate(caller, settings, &reading),
                digests(caller, settings),
                config_maps(caller, &reading),
                addons_version(caller, &settings.wanted, &reading),
            )?;
            reading = Reading { generated, files, config_maps, addons, ..reading };
            if reading.is_set_up {
                reading.add_effects(caller, settings).await?;
            }
            if !reading.emulating.is_empty() {
                reading.served_version = served_version(caller).await?;
            }
        } else {
            // This is the end of a change, which may have installed binaries. The host keeps
            // their digests, so that the next plan is as fast as any other.
            let _ = digests_of(caller, binaries::installed_files()).await;
        }
        Ok(Reply::Message(json!(reading).to_string().as_bytes().into()))
    }

    /// Returns what a change to the wanted settings would write, as far as kubeadm can be asked.
    pub(crate) async fn read_next(&self, caller: &Caller) -> Result<NextFiles, WorldError> {
        let mut reading = self.read_files(caller).await?;
        if let Some(settings) = &self.settings {
            reading.generated = self.generate(caller, settings, &reading).await?;
        }
        let Some(next) = reading.next_documents() else { return Ok(NextFiles::default()) };
        let current = &reading.documents.kubelet;
        let differs = |field: &&str| current.get(*field) != next.kubelet.get(*field);
        Ok(NextFiles {
            containers: next.containers.clone(),
            changes_start_of_kubelet: START_SETTINGS.iter().any(differs),
        })
    }

    async fn read_files(&self, caller: &Caller) -> Result<Reading, WorldError> {
        let mut reading = Reading::default();
        // These share a round trip.
        let (own_files, certificates, kubeadm_version, kubelet_version, unfinished) = tokio::try_join!(
            read_own_files(caller),
            ask(caller, certificates::queries()),
            ask(caller, vec![Query::KubeadmVersion]),
            ask(caller, vec![Query::KubeletVersion]),
            UnfinishedChanges::read(caller),
        )?;
        reading.add_own_files(own_files, self.address.is_some());
        reading.add_certificates(&certificates);
        if let Some(mount) = &reading.encryption {
            reading.encryption_keys = installed::read_layout(caller, &mount.path).await?;
        }
        if let [Reply::Value(version)] = &kubeadm_version[..] {
            // Even an invalid version is kept, because a message quotes it.
            let version = version.as_str().unwrap_or_default().trim().trim_start_matches('v');
            reading.kubeadm_version = Some(version.chars().take(MAX_VERSION_LEN).collect());
        }
        if reading.is_set_up {
            if let [Reply::Value(version)] = &kubelet_version[..] {
                reading.kubelet_version = version.as_str().and_then(reported_version);
            }
            reading.add_unfinished(unfinished, self.address.is_some());
        }
        Ok(reading)
    }

    /// Has kubeadm generate the documents for both versions of the settings.
    ///
    /// The versions are the recorded and the configured one. A node may match either, so both are
    /// needed to tell drift from a change of the configuration.
    async fn generate(
        &self,
        caller: &Caller,
        settings: &Versions<Declared>,
        reading: &Reading,
    ) -> Result<Option<Versions<Result<Documents, String>>>, WorldError> {
        let Some(installed) = &reading.kubeadm_version else { return Ok(None) };
        // The kubeadm of another release would generate other flags.
        if !reading.has_kubeadm_of_its_version() {
            return Ok(None);
        }
        let inherited = Inherited {
            version: reading.version.as_ref().unwrap_or(installed),
            encryption_file: reading.encryption.as_ref().map(|mount| mount.path.as_str()),
            cgroup_driver: reading.documents.kubelet.get("cgroupDriver").map(String::as_str),
        };
        let Some(mut wanted) = self.dry_run(caller, &settings.wanted, &inherited).await? else {
            return Ok(None);
        };
        // kubeadm does not check a patch, and the kubelet ignores a misspelled field.
        let is_untried = settings.recorded != settings.wanted || !reading.is_set_up;
        if is_untried
            && !settings.wanted.kubelet_patch.is_empty()
            && let Some(Err(why)) =
                self.dry_run(caller, &settings.wanted.patched(), &inherited).await?
        {
            wanted = Err(why);
        }
        if settings.recorded == settings.wanted {
            return Ok(Some(Versions { recorded: wanted.clone(), wanted }));
        }
        let recorded = self.dry_run(caller, &settings.recorded, &inherited).await?;
        Ok(recorded.map(|recorded| Versions { recorded, wanted }))
    }

    /// Returns what the node's kubeadm generates from `declared`, or the error with which it
    /// rejects those settings. Returns `None` if kubeadm gave no verdict.
    async fn dry_run(
        &self,
        caller: &Caller,
        declared: &Declared,
        inherited: &Inherited<'_>,
    ) -> Result<Option<Result<Documents, String>>, WorldError> {
        // The plan reports why there are no settings, such as an unsupported version.
        let Ok(mut settings) = declared.settings(inherited) else { return Ok(None) };
        settings.cluster.insert("certificatesDir".into(), NO_CERTIFICATES.into());
        let node = NodeSettings {
            name: Some(&self.name),
            advertise_address: Some(self.address.as_deref().unwrap_or(ANY_ADDRESS)),
            cri_socket: Some(ANY_SOCKET),
            ..NodeSettings::default()
        };
        let mut etcd = ExternalEtcd::new(vec![LOOPBACK_CLIENT_URLS[0].to_owned()]);
        // kubeadm adds a volume for etcd files that are outside the certificate directory.
        for path in [&mut etcd.ca_file, &mut etcd.cert_file, &mut etcd.key_file] {
            *path = path.replace(CERTIFICATES_DIR, NO_CERTIFICATES);
        }
        let config = settings.init_config(&node, &etcd);
        Ok(match ask(caller, vec![Query::KubeadmDryRun { config }]).await?.pop() {
            Some(Reply::Value(yaml)) => {
                let yaml = yaml.as_str().unwrap_or_default();
                let mut documents =
                    Documents::parse(&yaml.replace(NO_CERTIFICATES, CERTIFICATES_DIR));
                documents.kubelet =
                    declared.kubelet_patch.applied_to_fields(&documents.shared_kubelet);
                Some(Ok(documents))
            }
            Some(Reply::Failed(failure)) => Some(Err(failure.message)),
            _ => None,
        })
    }
}

impl Reading {
    /// Decodes the reply of [`ReadingRequest::answer`].
    pub fn of(reply: &Reply) -> Option<Reading> {
        let Reply::Message(bytes) = reply else { return None };
        serde_json::from_slice(bytes).ok()
    }

    /// Decodes the replies to [`ReadingRequest::with_health`].
    pub fn with_health(replies: &[Reply]) -> Option<Reading> {
        let [reading, health] = replies else { return None };
        let (reading, health) = (Reading::of(reading)?, NodeHealth::of(health)?);
        let is_ready = reading.version.is_some() && health.api_server == Some(PartReadiness::Ready);
        Some(Reading { is_ready, excused: health.excused(), ..reading })
    }

    /// Returns `None` unless the host is a node.
    pub fn running(&self) -> Option<RunningNode> {
        if !self.is_set_up {
            return None;
        }
        let mut listeners = BTreeMap::new();
        for component in Component::ALL {
            if let Some(pod) = self.documents.pods.get(component.name()) {
                let listener = probes::listener(component, |flag| pod.get(&format!("--{flag}")));
                listeners.insert(component.name().to_owned(), listener);
            }
        }
        Some(RunningNode {
            version: self.version.clone(),
            kubelet_version: self.kubelet_version.clone(),
            encryption_file: self.encryption.as_ref().map(|mount| mount.path.clone()),
            encryption_keys: self.encryption_keys.clone(),
            cgroup_driver: self.documents.kubelet.get("cgroupDriver").cloned(),
            expire_at: self.expire_at,
            listeners,
            emulating: (!self.emulating.is_empty()).then(|| self.emulating.clone()),
        })
    }

    /// Like [`Reading::running`], with the `recorded` values of what could not be read.
    pub fn running_since(&self, recorded: Option<RunningNode>) -> Option<RunningNode> {
        let mut running = self.running()?;
        let Some(recorded) = recorded else { return Some(running) };
        running.kubelet_version = running.kubelet_version.or(recorded.kubelet_version);
        // A power cut during an upgrade has taken the manifest. The next must still decrypt.
        if !self.documents.pods.contains_key(Component::ApiServer.name()) {
            running.encryption_file = recorded.encryption_file;
            running.encryption_keys = recorded.encryption_keys;
        }
        Some(running)
    }

    pub fn encryption_keys(&self) -> Option<&KeyLayout> {
        self.encryption_keys.as_ref()
    }

    /// Returns `etcd.local` in the ConfigMap as JSON, if it was read and has that section.
    pub fn local_etcd(&self) -> Option<String> {
        Some(self.config_maps.as_ref()?.cluster.get("etcd")?.get("local")?.to_string())
    }

    /// Returns how far an upgrade has come.
    pub fn progress(&self) -> UpgradeProgress {
        let (committed_to, unemulated) = self.unemulated_release().unzip();
        let is_soaking = !self.emulating.is_empty() || self.unfinished.committed_to.is_some();
        UpgradeProgress {
            config_map: self.config_maps.as_ref().and_then(Settings::version).map(str::to_owned),
            addons: self.addons.clone(),
            is_unfinished: self.unfinished.components_from.is_some(),
            is_kubelet_unfinished: self.unfinished.kubelet_from.is_some(),
            committed_to: committed_to.filter(|_| is_soaking),
            unemulated,
        }
    }

    fn is_later(&self, release: &str) -> bool {
        self.version.as_ref().is_some_and(|own| has_later_minor(release, own))
    }

    /// Returns a later minor version than the node's that has run without emulation, and a clause
    /// that says what shows it.
    fn unemulated_release(&self) -> Option<(String, String)> {
        let config_map = self.config_maps.as_ref().and_then(Settings::version);
        let mut evidence = vec![
            (format!("its record {COMMITMENT}"), self.unfinished.committed_to.as_deref()),
            ("the process of its API server".to_owned(), self.served_version.as_deref()),
            ("the ConfigMap kubeadm-config".to_owned(), config_map),
        ];
        // These have the emulated release, if there is one.
        for (name, pod) in &self.documents.pods {
            let release = pod.get("image").and_then(|image| release_of_image(image));
            evidence.push((format!("its {name}.yaml"), release));
        }
        evidence.into_iter().find_map(|(source, release)| {
            let release = reported_version(release?).filter(|release| self.is_later(release))?;
            let clause = format!("{source} has {release} without emulation");
            Some((release, clause))
        })
    }

    /// Gives the half-upgraded parts their old versions.
    fn add_unfinished(&mut self, mut unfinished: UnfinishedChanges, is_control_plane: bool) {
        if !is_control_plane {
            unfinished.components_from = None;
        }
        if let Some(old) = &unfinished.components_from {
            self.version = Some(old.clone());
            self.documents.pods.retain(|_, pod| !pod.is_empty());
        }
        if let Some(old) = &unfinished.kubelet_from {
            self.kubelet_version = Some(old.clone());
        }
        self.unfinished = unfinished;
    }

    /// Returns what kubeadm generates from the wanted settings, if it has accepted them.
    pub fn next_documents(&self) -> Option<&Documents> {
        self.generated.as_ref()?.wanted.as_ref().ok()
    }

    /// Returns the API server among the [`Reading::next_documents`].
    pub fn next_api_server(&self) -> Option<&Container> {
        self.next_documents()?.containers.get(Component::ApiServer.name())
    }

    /// Adds the node's binaries, and what its processes and other static pods make of its files.
    async fn add_effects(
        &mut self,
        caller: &Caller,
        settings: &Versions<Declared>,
    ) -> Result<(), WorldError> {
        let kubelet_settings = settings.wanted.kubelet_fields();
        let programs = if self.version.is_some() { Programs::all() } else { Programs::kubelet() };
        let expected = Expected { programs, kubelet_settings };
        let mut files = certificates::renewed_paths();
        files.extend(settings.recorded.files.keys().chain(settings.wanted.files.keys()).cloned());
        let found = tokio::try_join!(
            expected.compare(caller),
            in_effect::overridden(caller, &expected.kubelet_settings),
            other_pods::read(caller, files),
            digests_of(caller, binaries::installed_files()),
            trust(caller, settings),
        )?;
        (self.outdated, self.overridden, self.other_pods, self.installed, self.trust) = found;
        Ok(())
    }

    /// Returns false if the host has an API server, and no kubeadm of the same minor version.
    pub fn has_kubeadm_of_its_version(&self) -> bool {
        let Some(running) = &self.version else { return true };
        let Some(installed) = &self.kubeadm_version else { return false };
        let minor = |version| release_of(version).ok().map(|release| release.minor());
        minor(running).is_some() && minor(running) == minor(installed)
    }

    fn add_own_files(&mut self, files: OwnFiles, is_control_plane: bool) {
        self.is_set_up = files.is_set_up;
        self.has_ca_key = files.has_ca_key;
        // What an interrupted `kubeadm init` or `kubeadm join` has left is overwritten by the next.
        if !files.is_set_up {
            return;
        }
        self.documents.kubelet =
            files.kubelet.as_deref().and_then(fields::of_yaml).unwrap_or_default();
        if !is_control_plane {
            return;
        }
        for (component, manifest) in files.manifests {
            if component == Component::ApiServer {
                self.version = Some(version::version_in(&manifest).unwrap_or_default());
                self.encryption = encryption::mount_in(&manifest);
            }
            if let Some(Emulation { release, emulated }) = Emulation::in_manifest(&manifest)
                && let Some(release) = reported_version(&release)
            {
                self.emulating.insert(component.name().to_owned(), release);
                // If only some components have lost their flag, the node has yet to be upgraded.
                self.version = self.version.take().and(reported_version(&emulated));
            }
            self.documents.add_pod(component.name(), &without_emulation(&manifest));
        }
    }

    fn add_certificates(&mut self, replies: &[Reply]) {
        let found = certificates::parse(replies);
        let renewable = found.iter().filter(|certificate| certificate.renewal == Renewal::Kubeadm);
        self.expire_at = renewable.map(|certificate| certificate.not_after).min();
        let serving = found.into_iter().find(|certificate| certificate.file.name == "apiserver");
        self.alt_names = serving.map(|certificate| certificate.alt_names).unwrap_or_default();
    }
}

impl Documents {
    fn add_pod(&mut self, name: &str, manifest: &str) {
        self.pods.insert(name.to_owned(), fields::of_pod(manifest));
        self.containers.insert(name.to_owned(), Container::first(manifest).unwrap_or_default());
    }

    /// Parses the output of [`Query::KubeadmDryRun`].
    fn parse(output: &str) -> Documents {
        let mut documents = Documents::default();
        for text in output.split("\n---\n") {
            let document: Json = quorate_engine::yaml::read(text).unwrap_or_default();
            match document["kind"].as_str() {
                Some("ClusterConfiguration") => {
                    documents.cluster = fields::of_yaml(text).unwrap_or_default()
                }
                Some("KubeletConfiguration") => {
                    documents.shared_kubelet = fields::of_yaml(text).unwrap_or_default()
                }
                Some("Pod") => {
                    let name = document["metadata"]["name"].as_str().unwrap_or_default();
                    documents.add_pod(name, text);
                }
                _ => {}
            }
        }
        documents
    }
}

/// The files that kubeadm has written.
struct OwnFiles {
    is_set_up: bool,
    has_ca_key: bool,
    kubelet: Option<String>,
    manifests: Vec<(Component, String)>,
}

async fn read_own_files(caller: &Caller) -> Result<OwnFiles, WorldError> {
    let manifest_paths = Component::ALL.map(Component::manifest);
    let (has_kubeconfig, is_initializing, has_ca_key, kubelet, manifests) = tokio::try_join!(
        caller.exists(KUBELET_CONF),
        caller.exists(INIT_CONFIG),
        caller.exists(CA_KEY),
        caller.read(&[KUBELET_CONFIG]),
        caller.read(&manifest_paths),
    )?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let manifests = Component::ALL.into_iter().zip(manifests);
    Ok(OwnFiles {
        is_set_up: has_kubeconfig && !is_initializing,
        has_ca_key,
        kubelet: kubelet.into_iter().flatten().next().map(|bytes| text(&bytes)),
        manifests: manifests
            .filter_map(|(component, file)| Some((component, text(&file?))))
            .collect(),
    })
}

async fn trust(
    caller: &Caller,
    Versions { recorded, wanted }: &Versions<Declared>,
) -> Result<Option<NodeTrust>, WorldError> {
    if recorded.authorities == [DEFAULT_NAME] && wanted.authorities == [DEFAULT_NAME] {
        return Ok(None);
    }
    NodeTrust::read(caller).await.map(Some)
}

/// Returns the digests of the declared files.
async fn digests(
    caller: &Caller,
    settings: &Versions<Declared>,
) -> Result<BTreeMap<String, String>, WorldError> {
    let paths = settings.recorded.files.keys().chain(settings.wanted.files.keys());
    digests_of(caller, paths.cloned().collect()).await
}

async fn digests_of(caller: &Caller, paths: Vec<String>) -> Result<FileDigests, WorldError> {
    let replies = ask(caller, paths.iter().map(|path| metadata(path)).collect()).await?;
    let mut digests = BTreeMap::new();
    for (path, reply) in paths.into_iter().zip(replies) {
        if let Reply::File(file) = reply {
            digests.insert(path, file.sha256);
        }
    }
    Ok(digests)
}

/// Returns the ConfigMaps, if the host's API server serves them.
async fn config_maps(caller: &Caller, reading: &Reading) -> Result<Option<Settings>, WorldError> {
    if reading.version.is_none() {
        return Ok(None);
    }
    let reply = caller.answer(&client::settings(&caller.host).query).await?;
    Ok(client::settings_in(&reply))
}

async fn addons_version(
    caller: &Caller,
    declared: &Declared,
    reading: &Reading,
) -> Result<Option<String>, WorldError> {
    if reading.version.is_none() {
        return Ok(None);
    }
    let Some(ask) = addons::ask(&caller.host, declared) else { return Ok(None) };
    Ok(addons::version_in(&caller.answer(&ask.query).await?))
}

/// Returns the release that the host's API server behaves like, if it answers. Before 1.33, it
/// reports no emulation, and Quorate sets none.
async fn served_version(caller: &Caller) -> Result<Option<String>, WorldError> {
    let reply = client::get_own(caller, "/version".to_owned()).await?;
    let Some(version) = object_in(&reply) else { return Ok(None) };
    if version.get("emulationMinor").is_some_and(|emulated| *emulated != version["minor"]) {
        return Ok(version["emulationMinor"].as_str().map(|minor| format!("1.{minor}.0")));
    }
    Ok(version["gitVersion"].as_str().map(str::to_owned))
}

fn metadata(path: &str) -> Query {
    Query::File { path: path.to_owned(), content: WantContent::Never }
}
