//! Decides what changes on a node. It compares only attributes: the recorded settings, the
//! configured ones, and what the refresh has found.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::readable::quoted;
use quorate_engine::value::Value;
use time::{Duration, OffsetDateTime};

use super::encryption::{self, KeyInstallation};
use super::keys::{self, KeyUpdate};
use super::soak::{self, Emulations};
use super::steps::{Procedure, Reconfiguration};
use super::versions::{self, NodeVersions, WantedVersions};
use super::{NodeAttrs, RENEW_ONLY, SCHEMA, installation, version_checks, waits};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::files;
use crate::kube_formats::fields;
use crate::kubeadm::observe::condition::{NodeCondition, RunningNode};
use crate::kubeadm::observe::drift::{CONFIG_MAPS, NodeDrift, SERVING_CERTIFICATE};
use crate::kubeadm::observe::other_pods;
use crate::kubeadm::observe::reading::KUBELET;
use crate::kubeadm::resource::cluster::generations::ALL_MUST_RESPOND;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::{CERTIFICATE_LIFETIME, Declared, DeclaredAttrs, SIGNER_FIELD};
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::etcd_endpoints;
use crate::kubeadm::spec::kubelet_version::pinned_version;
use crate::kubeadm::spec::node_host::runs_kubernetes;
use crate::kubeadm::spec::version::is_behind;
use crate::kubeadm::turn::decision_table::{NodeChange, NodeDemand, decide};

/// The inputs of a plan, parsed.
struct NodeCase<'a> {
    request: &'a PlanRequest<'a>,
    node: NodeAttrs,
    /// The settings that the node was last given. For a new object, the wanted ones.
    recorded: Declared,
    wanted: Declared,
    drift: NodeDrift,
    condition: NodeCondition,
    /// True if the plan ignores the configuration and repairs no drift.
    is_renewal_only: bool,
    emulations: Emulations,
}

/// Plans the settings, repairs and renewals of one node. A host that kubeadm has not set up yet
/// only gets a wait, because `kubeadm init` or `kubeadm join` gives it the settings.
pub(crate) fn plan(request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
    let seen = NodeAttrs::of(request.prior.or(request.found).unwrap_or(&Value::NULL));
    let wanted = Declared::known(request.proposed)?;
    let is_renewal_only = request.config.attr(RENEW_ONLY).is_some();
    let mut case = NodeCase {
        request,
        node: NodeAttrs::read(request.proposed)?,
        recorded: request.prior.map_or_else(|| Ok(wanted.clone()), Declared::of)?,
        wanted,
        drift: seen.drift().unwrap_or_default(),
        condition: seen.condition().unwrap_or(NodeCondition::HEALTHY),
        is_renewal_only,
        emulations: emulations(request, is_renewal_only),
    };
    case.condition.effect.overridden.retain(|field, _| !case.node.has_flag_for(field));
    // The refresh of a replaced object has read the old host.
    let running = if request.replaced.is_some() { None } else { seen.running() };
    let local_etcd = if case.node.stacked == Some(true) { seen.local_etcd() } else { None };
    case.node.local_etcd.clone_from(&local_etcd);
    let computed = [
        NodeAttrs::local_etcd(local_etcd),
        NodeAttrs::drift(NodeDrift::new()),
        NodeAttrs::running(running.clone()),
        NodeAttrs::condition(seen.condition()),
        NodeAttrs::kubelet_certificate_pem(seen.kubelet_certificate_pem()),
        NodeAttrs::queried(None),
    ];
    let mut planned = Planned::new(attrs::with(request.proposed, computed), Vec::new());
    planned.replace = files::moved(request.prior, request.proposed);
    if planned.replace.is_some() || !runs_kubernetes(&case.node.host) {
        return Ok(planned);
    }
    // A restore shows no plan before its last apply, so a flag would be dropped unseen. Nor should
    // it restart more than it must.
    if request.is_part_of_restore && running.is_some() {
        let Some(prior) = request.prior else { return Ok(planned) };
        // `kubeadm_external_etcd` gives the node the endpoints of the restored cluster.
        let names = [
            Names::<NodeAttrs>::endpoints,
            Names::<NodeAttrs>::stacked,
            Names::<NodeAttrs>::local_etcd,
        ];
        let of_etcd = names.map(|name| Some((name, planned.after.attr(name)?.clone())));
        planned.after = attrs::with(&Declared::storable(prior), of_etcd.into_iter().flatten());
        return Ok(planned);
    }
    if let Some(running) = &running {
        case.yield_to_manual_upgrade(running);
    }
    case.converge(running.as_ref(), &mut planned)?;
    if planned.held_back.is_some() {
        return Ok(planned);
    }
    // `kubeadm/plan/upgrade` adds the steps of an upgrade.
    if !planned.steps.is_empty() || case.awaits_upgrade() {
        planned.steps.push(waits::read_again(&case.node));
        let settled = attrs::with(&planned.after, [NodeAttrs::condition(NodeCondition::HEALTHY)]);
        planned.after = attrs::with_unknown(&settled, &SCHEMA, &[Names::<NodeAttrs>::running]);
    }
    Ok(planned)
}

fn emulations(request: &PlanRequest<'_>, is_renewal_only: bool) -> Emulations {
    let Some(versions) = request.prior.or(request.found).and_then(NodeVersions::of) else {
        return Emulations::default();
    };
    if is_renewal_only || versions.components.is_none() {
        return Emulations::kept(&versions);
    }
    let wanted = versions::wanted_version(request.proposed);
    Emulations::wanted(&versions, Emulation::declared(request.proposed), wanted.as_deref())
}

impl NodeCase<'_> {
    /// Plans for a host that `kubeadm init` or `kubeadm join` is about to give the wanted settings.
    fn await_setup(&self, planned: &mut Planned) -> Result<(), Refusal> {
        if self.is_renewal_only {
            return Ok(());
        }
        self.check_accepted()?;
        self.check_effect(planned)?;
        planned.steps.push(waits::until_set_up(&self.node.host));
        Ok(())
    }

    /// Looks up the node's change in the decision table, and plans it.
    fn converge(
        &self,
        running: Option<&RunningNode>,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        let mut notes = Vec::new();
        let mut work = match running {
            Some(running) => self.demanded_work(running, &mut notes, planned)?,
            None => Reconfiguration::default(),
        };
        let state = self.condition.state(running.is_some());
        let change = decide(&self.node.node_name, state, self.demand(running, &work));
        match (change, running) {
            (NodeChange::SetUp, _) => self.await_setup(planned),
            (NodeChange::Reconfigure, Some(running)) => self.change(running, work, notes, planned),
            (NodeChange::ReturnToOldVersion, Some(running)) => {
                self.add_return(running, &mut work, &mut notes)?;
                self.change(running, work, notes, planned)
            }
            (NodeChange::Finish, Some(running)) => {
                self.add_unfinished(&mut work, &mut notes);
                // The interrupted change was itself a return to the old version.
                if self.condition.upgrade.is_unfinished && !self.is_renewal_only {
                    self.add_return(running, &mut work, &mut notes)?;
                }
                self.change(running, work, notes, planned)
            }
            // The steps of an upgrade or a removal depend on all nodes, so the rollout adds them.
            _ => Ok(()),
        }
    }

    /// Plans the steps of some work, and their rollback.
    fn change(
        &self,
        running: &RunningNode,
        work: Reconfiguration,
        notes: Vec<String>,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        if work.restarted.contains(&Component::ApiServer) && self.is_last_api_server() {
            let rule = "The only API server that responds gets no new settings, certificates or \
                        etcd endpoints, because a restart would take Kubernetes down.";
            *planned = Planned::held_back(self.request, rule);
            return Ok(());
        }
        // A kubelet could get new tokens from an API server that still has the old key.
        let is_step = work.key_update.as_ref().is_some_and(|update| !update.is_repair);
        if is_step && keys::lacks_control_plane_node(self.request) {
            *planned = Planned::held_back(self.request, ALL_MUST_RESPOND);
            return Ok(());
        }
        let procedure = Procedure {
            node: &self.node,
            running,
            recorded: &self.recorded,
            wanted: &self.wanted,
            work: &work,
            emulations: &self.emulations,
            is_renewal_only: self.is_renewal_only,
            cluster_version: self.cluster_version(running),
            newer_kubeadm: self.newer_kubeadm(),
            is_serving: !self.condition.is_unready,
            excused: self.condition.failing(),
            now: self.request.now,
        };
        let pods = &self.condition.effect.other_pods;
        let changed = procedure.other_files();
        planned.warnings.extend(other_pods::warnings(&self.node.node_name, pods, &changed));
        let (steps, rollback) = procedure.steps()?;
        planned.steps = steps;
        if work.keys.is_some() {
            planned.unseals = encryption::sealed_keys(self.request.config);
        }
        if let Some(update) = &work.key_update {
            planned.unseals = keys::sealed_keys(self.request.config);
            planned.is_due_renewal = false;
            if update.reissues {
                let certificate = [Names::<NodeAttrs>::kubelet_certificate_pem];
                planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &certificate);
            }
        }
        planned.rollback = rollback;
        planned.notes = notes;
        Ok(())
    }

    /// Returns what the configuration, the drift and the certificates ask for, and refuses what the
    /// node cannot get.
    fn demanded_work(
        &self,
        running: &RunningNode,
        notes: &mut Vec<String>,
        planned: &mut Planned,
    ) -> Result<Reconfiguration, Refusal> {
        self.check_address()?;
        let mut work = Reconfiguration::default();
        if !self.is_renewal_only {
            self.check_version(planned)?;
            self.check_cgroup_driver(running)?;
            encryption::check_not_undeclared(running, &self.recorded, &self.wanted)?;
            self.add_changed_settings(&mut work);
            // A misspelled key can have an empty value, which changes no field.
            if self.recorded != self.wanted || self.request.prior.is_none() {
                self.check_accepted()?;
            }
            self.check_effect(planned)?;
            // The state must not record settings that the node does not get.
            if work != Reconfiguration::default() {
                self.check_no_obstacle()?;
            }
            planned.warnings.extend(self.unchecked_warning());
            planned.warnings.extend(self.encryption_warning(running));
            planned.warnings.extend(installation::override_warning(self.request, &self.condition));
            self.add_release_switch(&mut work);
            self.add_drift(&mut work, notes);
            self.add_keys(running, &mut work, notes)?;
            self.add_etcd_endpoints(&mut work, notes);
            if let Some(version) = installation::needed(self.request, running, &self.condition) {
                let name = &self.node.node_name;
                notes.push(format!("install Quorate's Kubernetes {version} on {name}"));
                work.install(version);
            }
        }
        // It renews nothing, so its warnings about a renewal would be false.
        if !self.condition.is_stopped {
            self.add_renewal(running, &mut work, notes, planned)?;
        }
        if !self.is_renewal_only {
            self.add_key_update(&mut work, notes)?;
        }
        Ok(work)
    }

    /// Adds a step of a rotation of the cluster's keys, or the repair of the node's key files.
    fn add_key_update(
        &self,
        work: &mut Reconfiguration,
        notes: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        let settings = [&self.recorded, &self.wanted];
        let found = self.condition.trust.as_ref();
        let Some(update) = KeyUpdate::of(self.request, &self.node, settings, found)? else {
            return Ok(());
        };
        // A worker needs no kubeadm for it.
        if self.is_control_plane() && self.condition.obstacle.is_some() {
            // Like any drift, a repair must not block other changes.
            return if update.is_repair { Ok(()) } else { self.check_no_obstacle() };
        }
        let name = &self.node.node_name;
        if update.is_repair {
            notes.push(format!("drift in the CAs or certificates of {name}: replace them"));
        } else {
            notes.push("give the nodes the keys of `certificate_authorities`".to_owned());
        }
        work.update_keys(update, self.is_control_plane());
        Ok(())
    }

    fn demand(&self, running: Option<&RunningNode>, work: &Reconfiguration) -> NodeDemand {
        let has_work = *work != Reconfiguration::default();
        if self.is_renewal_only {
            return if has_work { NodeDemand::Renewal } else { NodeDemand::Unchanged };
        }
        if has_work {
            NodeDemand::Settings
        } else if running.is_some_and(|running| self.is_upgrade_withdrawn(running)) {
            NodeDemand::OldVersion
        } else if self.awaits_upgrade() {
            NodeDemand::NewVersion
        } else {
            NodeDemand::Unchanged
        }
    }

    fn declared_version(&self) -> Option<String> {
        versions::wanted_version(self.request.proposed)
    }

    fn check_version(&self, planned: &mut Planned) -> Result<(), Refusal> {
        let Some(wanted) = self.declared_version() else { return Ok(()) };
        let seen = self.request.prior.or(self.request.found);
        let Some(versions) = seen.and_then(NodeVersions::of) else { return Ok(()) };
        if !self.is_control_plane() {
            // A pool takes a kubelet that is ahead back.
            if pinned_version(self.request.proposed).is_none() {
                let name = &self.node.node_name;
                planned.warnings.extend(version_checks::check_worker(name, &versions, &wanted));
            }
            return Ok(());
        }
        let emulation = Emulation::declared(self.request.proposed);
        soak::check_node(&self.node.node_name, &versions, emulation.as_ref(), &wanted)?;
        version_checks::check_node(&self.node.node_name, &versions, &wanted)
            .map_err(|error| Refusal::of(Names::<NodeAttrs>::kubernetes_version, error))
    }

    fn awaits_upgrade(&self) -> bool {
        if self.is_renewal_only || self.condition.is_stopped {
            return false;
        }
        let Some(versions) = self.request.prior.and_then(NodeVersions::of) else { return false };
        WantedVersions::of(self.request.proposed)
            .is_some_and(|wanted| versions.need_upgrade(&wanted))
    }

    /// Returns the cluster's version, if the node's kubelet stays behind that.
    fn newer_kubeadm(&self) -> Option<String> {
        let wanted = WantedVersions::of(self.request.proposed)?;
        if wanted.is_held() { Some(wanted.kubernetes) } else { None }
    }

    /// Returns the declared version if the ConfigMaps have it, and the node does not yet.
    fn cluster_version(&self, running: &RunningNode) -> Option<String> {
        let declared = self.declared_version()?;
        if self.condition.upgrade.config_map.as_ref() != Some(&declared) {
            return None;
        }
        is_behind(running.version.as_deref(), &declared).then_some(declared)
    }

    /// A node that somebody's `kubeadm upgrade` has not reached yet would put its old version back
    /// into the ConfigMap, from which the upgrade of the remaining nodes takes the new one.
    fn yield_to_manual_upgrade(&mut self, running: &RunningNode) {
        let Some(own) = &running.version else { return };
        let Some(recorded) = &self.condition.upgrade.config_map else { return };
        if !is_behind(Some(own), recorded) {
            return;
        }
        // The upgrade is Quorate's own.
        if self.cluster_version(running).is_some() || self.is_upgrade_withdrawn(running) {
            return;
        }
        let obstacle = format!(
            "it runs Kubernetes {own:?}, and the ConfigMap kubeadm-config has {recorded:?}. Finish \
             the upgrade with `kubeadm upgrade node`, or correct the ConfigMap"
        );
        self.condition.obstacle.get_or_insert(obstacle);
        self.drift.clear();
    }

    /// Returns true if the node is half upgraded, and its old version is declared again.
    fn is_upgrade_withdrawn(&self, running: &RunningNode) -> bool {
        self.condition.upgrade.is_unfinished && self.declared_version() == running.version
    }

    /// Takes a half-upgraded node back to its old version.
    fn add_return(
        &self,
        running: &RunningNode,
        work: &mut Reconfiguration,
        notes: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        let Some(old) = &running.version else { return Ok(()) };
        self.check_no_obstacle()?;
        work.abandon_upgrade();
        notes.push(format!("return {} to Kubernetes {old}", self.node.node_name));
        Ok(())
    }

    /// Returns true if the API server serves, and the hosts of all the others are missing.
    fn is_last_api_server(&self) -> bool {
        // A single node restarts with announced downtime, and one that is down takes nothing away.
        if self.node.other_api_servers.is_empty() || self.condition.is_unready {
            return false;
        }
        let is_missing =
            |name: &String| self.request.missing.iter().any(|host| *host.name == **name);
        self.node.other_api_servers.keys().all(is_missing)
    }

    fn is_control_plane(&self) -> bool {
        self.node.address.is_some()
    }

    /// Adds what the configuration changes.
    fn add_changed_settings(&self, work: &mut Reconfiguration) {
        let before = self.recorded.cluster_fields();
        let after = self.wanted.cluster_fields();
        for path in fields::differing(&before, &after) {
            if self.is_control_plane() || path != SIGNER_FIELD {
                add_cluster_field(work, path);
            }
        }
        if self.recorded.kubelet_fields() != self.wanted.kubelet_fields() {
            work.reconfigure_kubelet();
        }
        // The node's patch can hide a change that the other nodes download.
        if self.is_control_plane()
            && self.recorded.shared_kubelet_fields() != self.wanted.shared_kubelet_fields()
        {
            work.uploads = true;
        }
        for path in fields::differing(&self.recorded.files, &self.wanted.files) {
            // It stays as it is, and becomes the operator's.
            if !self.wanted.captured_files.iter().any(|captured| captured == path) {
                self.add_file(work, path);
            }
        }
        // A worker has nothing but its kubelet.
        if !self.is_control_plane() && *work != Reconfiguration::default() {
            *work = Reconfiguration::default();
            work.reconfigure_kubelet();
        }
    }

    /// Adds the start or the rollback of a soak period. It needs no kubeadm, so no obstacle counts.
    fn add_release_switch(&self, work: &mut Reconfiguration) {
        // The upgrade replaces the manifests anyway, and a change would postpone it.
        if Emulation::declared(self.request.proposed).is_none() && self.awaits_new_components() {
            return;
        }
        let components = Component::ALL.into_iter();
        work.restarted.extend(components.filter(|it| self.emulations.switch(*it).is_some()));
    }

    fn awaits_new_components(&self) -> bool {
        let Some(versions) = self.request.prior.and_then(NodeVersions::of) else { return false };
        self.declared_version()
            .is_some_and(|wanted| is_behind(versions.components.as_deref(), &wanted))
    }

    /// Adds the endpoints of new members, unless `kubeadm_external_etcd` has to hurry them.
    fn add_etcd_endpoints(&self, work: &mut Reconfiguration, notes: &mut Vec<String>) {
        if !self.is_control_plane() || self.node.stacked == Some(true) || self.condition.is_stopped
        {
            return;
        }
        // kubeadm writes the manifest anew when the upgrade goes on. Any work would now take the
        // node back to its old version.
        if self.condition.upgrade.is_unfinished && *work == Reconfiguration::default() {
            return;
        }
        let recorded = self.request.prior.and_then(|prior| NodeAttrs::of(prior).endpoints());
        let recorded = recorded.map(|endpoints| endpoints.join(","));
        let current = match &self.condition.etcd_servers {
            // An interrupted run may have edited the manifest already.
            Some(current) if self.condition.unfinished.is_empty() => Some(current.clone()),
            Some(current) if !etcd_endpoints::are_same(current, &self.wanted_etcd_servers()) => {
                Some(current.clone())
            }
            _ => recorded,
        };
        let Some(current) = current else { return };
        if etcd_endpoints::can_wait(&current, &self.wanted_etcd_servers()) {
            notes.push("give the API servers the current etcd endpoints".to_owned());
            work.replace_etcd_servers(current);
        }
    }

    fn wanted_etcd_servers(&self) -> String {
        self.node.endpoints.join(",")
    }

    /// Adds the encryption configuration, if the API server may have other keys than it should.
    fn add_keys(
        &self,
        running: &RunningNode,
        work: &mut Reconfiguration,
        notes: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        let keys = KeyInstallation::of(self.request.config, running, &self.recorded, &self.wanted);
        let Some(keys) = keys else { return Ok(()) };
        let name = Component::ApiServer.name();
        let is_unfinished = self.condition.unfinished.iter().any(|program| program == name);
        if !keys.is_change && !is_unfinished && !self.drift.contains_key(name) {
            return Ok(());
        }
        if self.recorded.encryption != self.wanted.encryption {
            self.check_no_obstacle()?;
        } else if self.condition.obstacle.is_some() {
            // Like any drift, this must not block other changes.
            return Ok(());
        } else if keys.is_change {
            notes.push(format!("install the needed encryption keys on {}", self.node.node_name));
        }
        work.install_keys(keys);
        Ok(())
    }

    fn add_file(&self, work: &mut Reconfiguration, path: &str) {
        work.files.insert(path.to_owned());
        let readers = Component::ALL.into_iter();
        work.restarted.extend(readers.filter(|component| self.wanted.mounts(*component, path)));
    }

    /// Adds the repair of what was changed outside of Quorate. Nothing is undone without a note.
    fn add_drift(&self, work: &mut Reconfiguration, notes: &mut Vec<String>) {
        for (part, changes) in &self.drift {
            let mut place = format!("{part} on {}", self.node.node_name);
            match part.as_str() {
                // The settings come from the manifests, and the ConfigMaps have never had them.
                CONFIG_MAPS if self.request.prior.is_none() => {
                    work.uploads = true;
                    notes.push("write the declared settings to kubeadm's ConfigMaps".to_owned());
                    continue;
                }
                CONFIG_MAPS => {
                    place = "kubeadm's ConfigMaps".to_owned();
                    work.uploads = true;
                }
                KUBELET => work.reconfigure_kubelet(),
                SERVING_CERTIFICATE => work.reissue_serving_certificate(),
                name => match component_named(name) {
                    Some(component) => work.regenerate(component),
                    None => self.add_file(work, name),
                },
            }
            notes.extend(changes.iter().map(|change| format!("drift in {place}: {change}")));
        }
    }

    /// Adds the renewal of kubeadm's certificates, if it is due or requested.
    fn add_renewal(
        &self,
        running: &RunningNode,
        work: &mut Reconfiguration,
        notes: &mut Vec<String>,
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        let name = &self.node.node_name;
        if !self.is_control_plane() {
            if !self.request.renew {
                return Ok(());
            }
            let detail = format!("{name} is a worker, whose kubelet renews its own certificate.");
            let error = Diagnostic::error("Node has no certificates to renew", detail);
            return Err(error.help("Remove this -replace option.").into());
        }
        let left =
            running.expire_at.map(|time| Duration::seconds(time.saturating_sub(self.request.now)));
        let is_due = left.is_some_and(|left| self.wanted.renewal_window().is_due(left));
        if !is_due && !self.request.renew && !work.renews && !work.reissues {
            return Ok(());
        }
        // kubeadm takes such a node to have an external CA, and renews nothing without an error.
        if self.condition.lacks_ca_key {
            let detail = format!("{name} has no /etc/kubernetes/pki/ca.key to sign them with.");
            let error =
                Diagnostic::error("Cannot issue kubeadm's certificates", detail).help(help!(
                    "Copy the key from another node, or from `{}`.",
                    Quorate::KubernetesExportKeys.with("DIR")
                ));
            if self.request.renew || work.renews || work.reissues {
                return Err(error.into());
            }
            // That must not keep other certificates from being renewed.
            planned.warnings.push(error.as_warning());
            return Ok(());
        }
        // Only the API server's certificate is reissued. That needs the CA key, but no renewal.
        if !is_due && !self.request.renew && !work.renews {
            return Ok(());
        }
        planned.is_due_renewal = is_due && *work == Reconfiguration::default();
        work.renew();
        let expiry = running.expire_at.and_then(|time| self.describe_expiry(time));
        notes.push(format!("renew kubeadm's certificates on {name}{}", expiry.unwrap_or_default()));
        // `status` cannot see the copies, and reports only the renewed certificates from now on.
        let copies = Diagnostic::warning(
            "Kubeconfig copies are not renewed",
            "Your copies of the kubeconfig keep their old certificate.",
        );
        let save = Quorate::KubernetesKubeconfig.with("FILE");
        planned.warnings.push(copies.help(help!("Save a new one afterward with `{}`.", save)));
        Ok(())
    }

    fn describe_expiry(&self, time: i64) -> Option<String> {
        let date = OffsetDateTime::from_unix_timestamp(time).ok()?.date();
        let verb = if time < self.request.now { "expired" } else { "expires" };
        Some(format!(" (the first {verb} on {date})"))
    }

    /// An interrupted run may have changed files that the programs have not loaded yet.
    fn add_unfinished(&self, work: &mut Reconfiguration, notes: &mut Vec<String>) {
        notes.push(format!("finish the interrupted change of {}", self.node.node_name));
        work.is_resumed = true;
        for name in &self.condition.unfinished {
            match component_named(name) {
                Some(component) => drop(work.restarted.insert(component)),
                None => work.restarts_kubelet = true,
            }
        }
        // While the API server is down, a refresh cannot tell what the ConfigMaps have.
        if !self.is_renewal_only && self.condition.obstacle.is_none() {
            work.uploads = true;
        }
    }

    /// Refuses settings that the node's kubeadm rejects, such as a misspelled key.
    fn check_accepted(&self) -> Result<(), Refusal> {
        let Some(error) = &self.condition.rejection else { return Ok(()) };
        // The control plane nodes report it, and there may be a hundred workers. A worker's older
        // kubeadm only warns about a field that it does not know. But no other node has its patch.
        if !self.is_control_plane() && self.wanted.kubelet_patch.is_empty() {
            return Ok(());
        }
        let attr = if error.contains("KubeletConfiguration") {
            Names::<DeclaredAttrs>::kubelet_configuration
        } else {
            Names::<DeclaredAttrs>::cluster_configuration
        };
        let name = &self.node.node_name;
        let detail = format!("kubeadm on {name} reports: {error}\nNothing was changed.");
        let error = Diagnostic::error("Invalid kubeadm configuration", detail).help(format!(
            "Correct `{attr}`. The fields are listed at \
             https://kubernetes.io/docs/reference/config-api/."
        ));
        Err(Refusal::of(attr, error))
    }

    /// Refuses new settings that could not take effect, and warns about recorded ones.
    fn check_effect(&self, planned: &mut Planned) -> Result<(), Refusal> {
        let effect = &self.condition.effect;
        let name = &self.node.node_name;
        if self.recorded != self.wanted || self.request.prior.is_none() {
            effect.check_paths(name)?;
        }
        effect.check_kubelet(name, &self.wanted.kubelet_fields_since(&self.recorded))?;
        planned.warnings.extend(effect.warnings(name));
        Ok(())
    }

    fn check_no_obstacle(&self) -> Result<(), Refusal> {
        let Some(obstacle) = &self.condition.obstacle else { return Ok(()) };
        if !self.is_control_plane() && self.condition.rejection.is_some() {
            return Ok(());
        }
        let name = &self.node.node_name;
        let detail =
            format!("{name} cannot get the new settings: {obstacle}. Nothing was changed.");
        let help = "Until then, leave the Kubernetes settings as they were.";
        Err(Diagnostic::error("Cannot reconfigure the node", detail).help(help).into())
    }

    /// kubeadm writes the address into the node's kubeconfigs, which no phase updates.
    fn check_address(&self) -> Result<(), Refusal> {
        let Some(prior) = self.request.prior else { return Ok(()) };
        let recorded = NodeAttrs::of(prior).address();
        if recorded == self.node.address {
            return Ok(());
        }
        let name = &self.node.node_name;
        let detail = format!("kubeadm has set up {name} for its address. Nothing was changed.");
        let help = format!(
            "Return to {}, or remove the node and apply, and then add it with the new address.",
            recorded.as_deref().unwrap_or("no address")
        );
        let error = Diagnostic::error("Cannot change the address of a node", detail).help(help);
        Err(Refusal::of(Names::<NodeAttrs>::address, error))
    }

    /// A kubelet that restarts with another driver stops every pod of its node at once: workloads
    /// that nothing has drained, and any stacked member, whether or not its cluster can spare it.
    fn check_cgroup_driver(&self, running: &RunningNode) -> Result<(), Refusal> {
        let Some(current) = &running.cgroup_driver else { return Ok(()) };
        let Some(wanted) = self.wanted.kubelet_fields().remove("cgroupDriver") else {
            return Ok(());
        };
        if wanted == *current {
            return Ok(());
        }
        let detail = format!(
            "The kubelet of {} uses the cgroup driver {current}. With {wanted}, it would stop all \
             pods of the node, including any etcd member. Nothing was changed.",
            self.node.node_name
        );
        let help = "Remove `cgroupDriver` from `kubelet_configuration`. To change it, first migrate \
                    each node by hand: https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/\
                    configure-cgroup-driver/";
        let error = Diagnostic::error("Cannot change the cgroup driver of a node", detail);
        Err(error.help(help).into())
    }

    /// An obstacle alone is no reason to block other changes, such as those to etcd.
    fn unchecked_warning(&self) -> Option<Diagnostic> {
        let obstacle = self.condition.obstacle.as_ref()?;
        let name = &self.node.node_name;
        let mut detail = format!("Drift on {name} is neither shown nor repaired: {obstacle}.");
        if let Some(error) = &self.condition.rejection {
            detail += &format!("\nkubeadm reports:\n{}", quoted(error));
        }
        Some(Diagnostic::warning("Node is not compared with the configuration", detail))
    }

    /// Warns if encryption is no longer declared, because that does not turn it off.
    fn encryption_warning(&self, running: &RunningNode) -> Option<Diagnostic> {
        let is_declared = self.wanted.encryption_file().is_some();
        let was_declared = self.recorded.encryption_file().is_some();
        if was_declared && !is_declared {
            let detail = format!(
                "{} keeps using {}, because the stored Secrets need its keys.",
                self.node.node_name,
                running.encryption_file.as_ref()?
            );
            let help = "To turn encryption off, follow \"Decrypt Confidential Data that is Already \
                        Encrypted at Rest\" in the Kubernetes documentation.";
            return Some(Diagnostic::warning("Encryption stays on", detail).help(help));
        }
        None
    }
}

/// Adds what a changed field of the `ClusterConfiguration` affects.
fn add_cluster_field(work: &mut Reconfiguration, path: &str) {
    work.uploads = true;
    if path == CERTIFICATE_LIFETIME {
        return work.renew();
    }
    if fields::is_in(path, "apiServer.certSANs") {
        return work.reissue_serving_certificate();
    }
    let mut components = Component::ALL.into_iter();
    if let Some(component) = components.find(|component| fields::is_in(path, component.section())) {
        return work.regenerate(component);
    }
    // `kubeadm_cluster` accepts any other field only once the ConfigMap has it. It may appear in
    // each of the node's files.
    for component in Component::ALL {
        work.regenerate(component);
    }
    work.reissue_serving_certificate();
    work.reconfigure_kubelet();
}

fn component_named(name: &str) -> Option<Component> {
    Component::ALL.into_iter().find(|component| component.name() == name)
}
