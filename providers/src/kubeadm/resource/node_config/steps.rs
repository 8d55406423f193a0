//! The steps that change one node, and those that roll the change back.
//!
//! 1. Wait until another API server is ready, and check that the programs could start again.
//! 2. Back up every file that may change. An existing backup is kept, so that a resumed change
//!    still rolls back to the files from before the first attempt.
//! 3. Write the declared files, and run kubeadm's phases for the certificates and manifests.
//! 4. Restart the components, and wait until they have their flags and files, and Kubernetes works.
//! 5. Upload the ConfigMaps. kubeadm's documentation does that first. Here they get only settings
//!    that an API server runs with, and the steps also work while the API is down, as it is after
//!    the certificates have expired.
//! 6. Download the kubelet's configuration, restart the kubelet, and wait for that again.
//! 7. Delete the backups. While they exist, the change counts as unfinished.

use std::collections::BTreeSet;

use quorate_engine::provider::{Refusal, Rollback};
use quorate_engine::world::{Content, Host, NodeEffect, Op, Step, UnitVerb};
use serde_json::{Value as Json, json};

use super::config_file::ConfigFile;
use super::encryption::KeyInstallation;
use super::keys::KeyUpdate;
use super::soak::Emulations;
use super::waits::{self, OnCrash};
use super::{NodeAttrs, installation, upgrade_stages};
use crate::host::{files, unit};
use crate::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use crate::kubeadm::commands::backup::{self, CHANGE_DIR, UpgradeStage, backup_of};
use crate::kubeadm::commands::binaries::{self, Binary};
use crate::kubeadm::commands::node;
use crate::kubeadm::commands::programs::Programs;
use crate::kubeadm::observe::condition::RunningNode;
use crate::kubeadm::observe::health::{NodePart, Parts, gate, probes};
use crate::kubeadm::observe::in_effect::{self, Expected};
use crate::kubeadm::observe::reading::{ReadingRequest, Versions};
use crate::kubeadm::observe::startup::{self, NextStart, NodeStop};
use crate::kubeadm::spec::certificates;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::paths::{KUBELET, KUBELET_CONFIG};
use crate::kubeadm::turn::guards::{Guards, NodeWork};
use crate::kubeadm::turn::manifest_edit::ManifestEdit;
use crate::kubeadm::turn::restart;

const SERVING_PAIR: [&str; 2] =
    ["/etc/kubernetes/pki/apiserver.crt", "/etc/kubernetes/pki/apiserver.key"];

/// What changes on a node.
#[derive(Default, PartialEq)]
pub(crate) struct Reconfiguration {
    /// The declared files that are written or removed.
    pub files: BTreeSet<String>,
    pub keys: Option<KeyInstallation>,
    pub key_update: Option<KeyUpdate>,
    /// True if all of kubeadm's certificates are renewed.
    pub renews: bool,
    /// True if the API server gets a certificate with the declared names.
    pub reissues: bool,
    regenerated: BTreeSet<Component>,
    pub restarted: BTreeSet<Component>,
    /// The `--etcd-servers` that the API server had, if it gets other ones.
    previous_etcd_servers: Option<String>,
    /// True if the ConfigMaps are uploaded. A worker ignores it.
    pub uploads: bool,
    abandons_upgrade: bool,
    /// The version whose staged binaries become the active ones.
    installs: Option<String>,
    downloads_kubelet_config: bool,
    pub restarts_kubelet: bool,
    /// True if an interrupted run may have changed any of the node's certificates and files.
    pub is_resumed: bool,
}

impl Reconfiguration {
    pub fn install_keys(&mut self, keys: KeyInstallation) {
        self.keys = Some(keys);
        self.restarted.insert(Component::ApiServer);
    }

    /// No program reads the CAs of its kubeconfig or the keys of the tokens a second time.
    pub fn update_keys(&mut self, update: KeyUpdate, is_control_plane: bool) {
        if is_control_plane {
            self.renews |= update.reissues;
            self.restarted.extend(Component::ALL);
        }
        self.restarts_kubelet = true;
        self.key_update = Some(update);
    }

    pub fn replace_etcd_servers(&mut self, previous: String) {
        self.previous_etcd_servers = Some(previous);
        self.restarted.insert(Component::ApiServer);
    }

    pub fn regenerate(&mut self, component: Component) {
        self.regenerated.insert(component);
        self.restarted.insert(component);
    }

    /// The components do not reload their client certificates.
    /// (kubernetes.io: "Certificate Management with kubeadm", "Manual certificate renewal")
    pub fn renew(&mut self) {
        self.renews = true;
        self.restarted.extend(Component::ALL);
    }

    /// Generates everything again that an unfinished `kubeadm upgrade` may have written.
    pub fn abandon_upgrade(&mut self) {
        self.abandons_upgrade = true;
        for component in Component::ALL {
            self.regenerate(component);
        }
        self.reconfigure_kubelet();
    }

    pub fn install(&mut self, version: String) {
        self.installs = Some(version);
        self.restarts_kubelet = true;
    }

    pub fn reissue_serving_certificate(&mut self) {
        self.reissues = true;
        self.restarted.insert(Component::ApiServer);
    }

    /// The kubelet's configuration comes from the ConfigMap, so that must be up to date.
    pub fn reconfigure_kubelet(&mut self) {
        self.uploads = true;
        self.downloads_kubelet_config = true;
        self.restarts_kubelet = true;
    }
}

/// The change of one node.
pub(crate) struct Procedure<'a> {
    pub node: &'a NodeAttrs,
    pub running: &'a RunningNode,
    pub recorded: &'a Declared,
    pub wanted: &'a Declared,
    pub work: &'a Reconfiguration,
    pub(super) emulations: &'a Emulations,
    pub is_renewal_only: bool,
    /// The version that the ConfigMaps must keep, if an upgrade has not reached this node yet.
    pub cluster_version: Option<String>,
    /// The release whose kubeadm a worker needs, if its pool has kept it out of an upgrade.
    pub newer_kubeadm: Option<String>,
    /// True if the node's API server was ready when the plan was made.
    pub is_serving: bool,
    /// What was not known to work on the node when the plan was made.
    pub excused: Parts,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
}

impl Procedure<'_> {
    /// Returns the steps and their rollback.
    ///
    /// # Errors
    /// Fails if the node's Kubernetes version is not supported.
    pub fn steps(&self) -> Result<(Vec<Step>, Option<Rollback>), Refusal> {
        let host = self.host();
        // The components and the kubelet are each verified within the change, so that the second
        // gets no setting that has broken the first.
        let mut guards = Guards::default();
        if self.work.restarted.contains(&Component::ApiServer) {
            let others: Vec<&String> = self.node.other_api_servers.values().collect();
            guards.gate = restart::until_another_address_is_ready(host, &others);
        }
        let mut work = NodeWork {
            back_up: self.back_up(),
            change: self.change()?,
            undo: Some(self.rollback()?),
            finish: backup::remove(host, CHANGE_DIR).into(),
            ..NodeWork::default()
        };
        if self.work.abandons_upgrade {
            work.prepare = upgrade_stages::abandon(host);
        }
        let mut steps = Vec::new();
        let rollback = guards.around(work).surround(&mut steps);
        // This comes last, because the backups of the change have the manifests of the new version.
        if self.work.abandons_upgrade {
            steps.extend(UpgradeStage::Components.end(host));
        }
        Ok((steps, rollback))
    }

    fn back_up(&self) -> Vec<Step> {
        let host = self.host();
        let mut steps = Vec::from_iter(self.start_gate());
        // The backups include private keys.
        steps.push(files::private_dir(host, CHANGE_DIR));
        // The files of the programs come first, because a refresh looks for their backups.
        for path in self.files_of_programs().into_iter().chain(self.other_files()) {
            steps.push(Step::on(host, Op::KeepCopy { copy: self.backup(&path), path }));
        }
        if self.work.installs.is_some() {
            steps.extend(installation::back_up(host));
        }
        steps
    }

    fn change(&self) -> Result<Vec<Step>, Refusal> {
        let host = self.host();
        let mut steps = binaries::activate(host, self.work.installs.as_deref());
        if let Some(update) = &self.work.key_update {
            steps.extend(update.write(host));
            // A control plane node does that after kubeadm has renewed its kubeconfigs.
            if self.node.address.is_none() {
                steps.push(update.edit_kubeconfigs(host));
            }
        }
        steps.extend(self.change_control_plane()?);
        if self.work.downloads_kubelet_config {
            if let Some(release) = &self.newer_kubeadm {
                steps.extend(binaries::activate_tools(host, release));
            }
            let patch = &self.wanted.kubelet_patch;
            steps.extend(patch.replace(&self.recorded.kubelet_patch, host));
            let flag = patch.flag();
            let mut download = vec!["kubeadm", "upgrade", "node", "phase", "kubelet-config"];
            download.extend(flag.as_deref());
            steps.push(node::command(host, &download));
        }
        if self.work.restarts_kubelet {
            steps.extend(self.restart_kubelet(self.wanted));
            let mut kubelet_settings = self.wanted.kubelet_fields_since(self.recorded);
            kubelet_settings.retain(|field, _| !self.node.has_flag_for(field));
            steps.push(Expected { programs: Programs::kubelet(), kubelet_settings }.wait(host));
            steps.extend(self.until_api_server_has_survived());
            steps.extend(self.gate_after_kubelet());
        }
        Ok(steps)
    }

    /// Returns the step that checks the programs that restart, with the files that they will have.
    fn start_gate(&self) -> Option<Step> {
        let work = self.work;
        let mut components = work.restarted.clone();
        components.retain(|component| self.must_come_back(*component));
        if components.is_empty() && !work.restarts_kubelet {
            return None;
        }
        let (mut written, removed): (BTreeSet<String>, _) =
            work.files.iter().cloned().partition(|path| self.wanted.files.contains_key(path));
        written.extend(work.keys.iter().map(|keys| keys.path.clone()));
        written.extend(work.key_update.iter().flat_map(KeyUpdate::written).map(str::to_owned));
        if work.reissues {
            written.extend(SERVING_PAIR.map(str::to_owned));
        }
        if work.installs.is_some() {
            written.extend(binaries::installed_files());
        }
        // An interrupted rollback may have removed a file that only the next one puts back.
        if work.is_resumed {
            written.extend(self.other_files().difference(&removed).cloned());
        }
        let node = ReadingRequest {
            name: self.node.node_name.clone(),
            address: self.node.address.clone(),
            settings: Some(Versions { recorded: self.wanted.clone(), wanted: self.wanted.clone() }),
        };
        let programs = Programs { components, has_kubelet: work.restarts_kubelet };
        let change = NextStart { node, regenerated: work.regenerated.clone(), written, removed };
        Some(startup::gate(
            self.host(),
            NodeStop { change: Some(change), ..NodeStop::of(programs) },
        ))
    }

    /// A healthy kubelet can still stop the static pods, as it does with another `staticPodPath`.
    /// Without this wait, such a setting would go on to stop the API server of every node.
    fn until_api_server_has_survived(&self) -> Vec<Step> {
        let is_control_plane = self.node.address.is_some();
        let should_serve = self.is_serving || self.work.restarted.contains(&Component::ApiServer);
        if !is_control_plane || !should_serve {
            return Vec::new();
        }
        vec![node::command(self.host(), &["sleep", "5"]), restart::until_ready(self.host())]
    }

    /// Returns the steps that change a control plane node, and none for a worker. Files and
    /// certificates come before the restarts that load them. The ConfigMaps come last, because the
    /// upload needs the API server, and other nodes must not get settings that fail here.
    fn change_control_plane(&self) -> Result<Vec<Step>, Refusal> {
        let host = self.host();
        let work = self.work;
        let Some(write_config) = self.write_config(self.wanted)? else { return Ok(Vec::new()) };
        let mut steps = vec![write_config];
        steps.extend(work.keys.iter().map(|keys| node::write(host, &keys.path, Content::Unknown)));
        for path in &work.files {
            steps.push(match self.wanted.files.get(path) {
                Some(file) => node::write(host, path, file.content()),
                None => files::remove(host, path),
            });
        }
        if work.reissues {
            // kubeadm keeps a certificate that exists, and a renewal keeps its names.
            steps.extend(SERVING_PAIR.map(|path| files::remove(host, path)));
            steps.push(self.kubeadm(&["init", "phase", "certs", "apiserver"]));
        }
        if work.renews {
            // With external etcd, `all` leaves out etcd's client certificate, which is Quorate's.
            steps.push(self.kubeadm(&["certs", "renew", "all"]));
        }
        match &work.key_update {
            Some(update) => steps.push(update.edit_kubeconfigs(host)),
            None if work.renews => steps.extend(self.keep_both_cas()),
            None => {}
        }
        for &component in &work.restarted {
            if work.regenerated.contains(&component) {
                steps.push(self.kubeadm(&["init", "phase", "control-plane", component.phase()]));
            }
            steps.push(self.restart(component));
        }
        let declared = self.wanted.cluster_fields();
        let mut awaited = work.restarted.clone();
        awaited.retain(|component| self.must_come_back(*component));
        for &component in &awaited {
            let listener = if work.regenerated.contains(&component) {
                let section = component.section();
                probes::listener(component, |flag| {
                    declared.get(&format!("{section}.extraArgs.{flag}"))
                })
            } else {
                self.running.listener(component)
            };
            steps.push(waits::until_started(self.node, component, &listener, OnCrash::Fail));
        }
        if !awaited.is_empty() {
            steps.push(in_effect::until_in_effect(host, Programs::of(awaited)));
            steps.extend(self.gate(&[]));
        }
        if work.uploads {
            steps.extend(self.upload(self.wanted)?);
        }
        steps.extend(work.key_update.iter().flat_map(|update| update.after_restart(host)));
        Ok(steps)
    }

    /// Returns the step that follows a renewal between the steps of a rotation.
    fn keep_both_cas(&self) -> Option<Step> {
        self.recorded.has_two_generations().then(|| KubeconfigEdit::OF_CAS.step(self.host()))
    }

    /// Restarts a component, with the release that it should run.
    fn restart(&self, component: Component) -> Step {
        // A step of a rotation changes nothing else in most manifests.
        let occasion = format!("change {} to {:?}", self.now, self.wanted.authorities);
        let mut edit = ManifestEdit::restart(component, &occasion);
        let next = self.emulations.next(component);
        let switch = self.emulations.switch(component);
        // A manifest that kubeadm has just generated emulates nothing.
        let is_regenerated = self.work.regenerated.contains(&component);
        let needs_edit = if is_regenerated { next.is_some() } else { switch.is_some() };
        if needs_edit {
            edit = edit.with_emulation(next);
        }
        if component == Component::ApiServer && self.work.previous_etcd_servers.is_some() {
            edit = edit.with_etcd_servers(self.node.etcd_servers().join(","));
        }
        let step = edit.step(self.host());
        match switch {
            Some(switch) => step.with_effect(NodeEffect::SwitchRelease(switch)),
            None => step,
        }
    }

    /// Returns the steps that put the backups back after a failed change, and restart the programs
    /// with them.
    fn rollback(&self) -> Result<Vec<Step>, Refusal> {
        let host = self.host();
        let mut steps = Vec::new();
        for path in self.other_files() {
            steps.extend(self.put_back(&path));
        }
        // Nothing could start with the previous certificates.
        if self.work.renews && self.have_certificates_expired() {
            steps.extend(self.write_config(self.recorded)?);
            steps.push(self.kubeadm(&["certs", "renew", "all"]));
            steps.extend(self.keep_both_cas());
        }
        if self.work.installs.is_some() {
            steps.extend(installation::restore(host));
        }
        if self.work.downloads_kubelet_config {
            steps.extend(self.recorded.kubelet_patch.replace(&self.wanted.kubelet_patch, host));
        }
        // The kubelet goes first, because it runs the components.
        if self.work.restarts_kubelet {
            steps.extend(self.put_back(KUBELET_CONFIG));
            steps.extend(self.restart_kubelet(self.recorded));
        }
        // A manifest that was missing has no backup.
        let mut restored = self.work.restarted.clone();
        restored.retain(|component| self.running.listeners.contains_key(component.name()));
        steps.extend(restored.iter().map(|component| self.restore_manifest(*component)));
        for &component in &restored {
            let listener = self.running.listener(component);
            // The logs still have the crashes of the failed change.
            steps.push(waits::until_started(self.node, component, &listener, OnCrash::KeepWaiting));
        }
        // This node or an earlier one may have uploaded the new settings.
        if self.work.uploads
            && self.recorded != self.wanted
            && let Some(write_config) = self.write_config(self.recorded)?
        {
            // The kubelet may have to start the API server again.
            if self.work.restarts_kubelet && self.is_serving {
                steps.push(restart::until_ready(host));
            }
            steps.push(write_config);
            steps.extend(self.upload(self.recorded)?);
        }
        Ok(steps)
    }

    fn restore_manifest(&self, component: Component) -> Step {
        let mut edit = ManifestEdit::restart(component, &format!("rollback {}", self.now))
            .restoring(self.backup(&component.manifest()));
        // The members may have changed since an interrupted run made the backup. A renewal does not
        // follow the configuration, so its endpoints may be the older ones.
        if component == Component::ApiServer && !self.is_renewal_only {
            let previous = self.work.previous_etcd_servers.clone();
            edit = edit
                .with_etcd_servers(previous.unwrap_or_else(|| self.node.etcd_servers().join(",")));
        }
        edit.step(self.host())
    }

    fn have_certificates_expired(&self) -> bool {
        self.running.expire_at.is_some_and(|time| time < self.now)
    }

    /// Returns true if the node only gets new certificates. Nothing that is wrong with Kubernetes
    /// may undo that, or the certificates would expire as well.
    fn only_renews(&self) -> bool {
        let mut renewal = Reconfiguration::default();
        renewal.renew();
        self.is_renewal_only || *self.work == renewal
    }

    /// Returns false for a component that is restarted only for a renewal, which cannot repair it.
    fn must_come_back(&self, component: Component) -> bool {
        // An interrupted run may be what has broken it.
        if !self.only_renews() || self.work.is_resumed {
            return true;
        }
        // A kubelet that is down stops nothing now, and restarts the pods when it is back.
        if self.excused.contains(&NodePart::Kubelet) {
            return false;
        }
        if component == Component::ApiServer {
            return self.is_serving || self.have_certificates_expired();
        }
        !self.excused.contains(&NodePart::of(component))
    }

    /// Waits for what worked before, for the restarted components, and for the `required` parts.
    /// A change to a part that stays broken has not been tested, and must not reach a healthy node.
    fn gate(&self, required: &[NodePart]) -> Option<Step> {
        if self.only_renews() {
            return None;
        }
        let mut excused = self.excused.clone();
        // The interrupted run may be what has broken a part. If it is not, the rollback ends the
        // resumption, and the next run excuses that part. The kubelet's turn comes later.
        if self.work.is_resumed {
            let awaits_kubelet =
                self.work.restarts_kubelet && !required.contains(&NodePart::Kubelet);
            let of_kubelet = [NodePart::Kubelet, NodePart::Node, NodePart::Resources];
            excused.retain(|part| awaits_kubelet && of_kubelet.contains(part));
        }
        excused.retain(|part| !required.contains(part));
        for &component in &self.work.restarted {
            excused.remove(&NodePart::of(component));
            // It gets its lease through the node's own API server.
            if let Some(lease) = NodePart::lease_of(component)
                && !excused.contains(&NodePart::ApiServer)
            {
                excused.remove(&lease);
            }
        }
        Some(gate::until_works(self.host(), &excused))
    }

    fn gate_after_kubelet(&self) -> Option<Step> {
        // Other keys may be why the kubelet did not reach the endpoint.
        if self.work.key_update.is_some() {
            return self.gate(&[NodePart::Kubelet, NodePart::Endpoint, NodePart::Node]);
        }
        // Without the endpoint, the kubelet cannot report.
        if self.excused.contains(&NodePart::Endpoint) {
            return self.gate(&[NodePart::Kubelet]);
        }
        self.gate(&[NodePart::Kubelet, NodePart::Node])
    }

    fn host(&self) -> &Host {
        &self.node.host
    }

    fn backup(&self, path: &str) -> String {
        backup_of(path, self.running.version.as_deref())
    }

    /// Returns the manifests and the kubelet's configuration, as far as they may change.
    fn files_of_programs(&self) -> Vec<String> {
        let mut paths: Vec<String> =
            self.work.restarted.iter().map(|component| component.manifest()).collect();
        if self.work.restarts_kubelet {
            paths.push(KUBELET_CONFIG.to_owned());
        }
        paths
    }

    /// Returns the certificates, keys and declared files that may change.
    pub fn other_files(&self) -> BTreeSet<String> {
        let mut paths = self.work.files.clone();
        if let Some(KeyInstallation { path, is_reversible: true, .. }) = &self.work.keys {
            paths.insert(path.clone());
        }
        paths.extend(self.work.key_update.iter().flat_map(KeyUpdate::changed));
        let may_have_changed_any = self.work.is_resumed && !self.work.restarted.is_empty();
        if may_have_changed_any {
            paths.extend(self.recorded.files.keys().cloned());
        }
        if self.work.reissues {
            paths.extend(SERVING_PAIR.map(str::to_owned));
        }
        if self.work.renews || may_have_changed_any {
            paths.extend(certificates::renewed_paths());
        }
        paths
    }

    /// Restores a file from its backup. A file that has none did not exist, and is removed.
    fn put_back(&self, path: &str) -> [Step; 2] {
        let restore = Op::KeepCopy { path: self.backup(path), copy: path.to_owned() };
        [files::remove(self.host(), path), Step::on(self.host(), restore)]
    }

    /// Writes the configuration for kubeadm's phases. Returns `None` for a worker, which needs
    /// none.
    fn write_config(&self, declared: &Declared) -> Result<Option<Step>, Refusal> {
        let Some(version) = &self.running.version else { return Ok(None) };
        self.config_file().write(declared, version).map(Some)
    }

    fn config_file(&self) -> ConfigFile<'_> {
        let path = format!("{CHANGE_DIR}/kubeadm.yaml");
        ConfigFile { node: self.node, running: self.running, path }
    }

    /// Returns the step that puts `etcd.local` back into the configuration of a stacked node.
    /// Without it in the ConfigMap, `kubeadm upgrade` would leave the members behind. Only the
    /// upload gets this section, which comes from the cluster.
    fn keep_local_etcd(&self, declared: &Declared) -> Result<Option<Step>, Refusal> {
        let Some(version) = &self.running.version else { return Ok(None) };
        if self.node.stacked != Some(true) {
            return Ok(None);
        }
        let local = self.node.local_etcd.as_deref().and_then(|text| text.parse::<Json>().ok());
        let etcd = json!({ "local": local.unwrap_or(json!({})) });
        self.config_file().write_with_etcd(declared, version, &etcd).map(Some)
    }

    fn kubeadm(&self, words: &[&str]) -> Step {
        self.config_file().run("kubeadm", words)
    }

    /// Uploads the `declared` settings, which [`Procedure::write_config`] must have written.
    fn upload(&self, declared: &Declared) -> Result<Vec<Step>, Refusal> {
        let phase = ["init", "phase", "upload-config", "all"];
        let mut steps = Vec::new();
        steps.extend(self.keep_local_etcd(declared)?);
        steps.push(self.kubeadm(&phase));
        // The node's own kubeadm runs in any case, because the upload also annotates its Node.
        if let Some(version) = &self.cluster_version {
            steps.push(self.config_file().write(declared, version)?);
            steps.push(self.config_file().run(&Binary::Kubeadm.staged(version), &phase));
        }
        Ok(steps)
    }

    fn restart_kubelet(&self, declared: &Declared) -> Vec<Step> {
        let host = self.host();
        let mut steps = vec![unit::unit(host, KUBELET, UnitVerb::Restart)];
        steps.extend(waits::until_kubelet_is_healthy(host, &declared.kubelet_fields()));
        // The kubelet answers before it has started its container manager, which rejects settings
        // too. kubeadm's unit then restarts it after 10 seconds.
        steps.push(node::command(host, &["sleep", "5"]));
        steps.push(node::command(host, &["systemctl", "is-active", KUBELET]));
        steps
    }
}
