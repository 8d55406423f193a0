//! Decides whether a control plane is created, rebuilt, captured or left alone.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Host};

use super::encryption::{self, EncryptionAttrs};
use super::generations::{self, GenerationAttrs, Surroundings};
use super::init::KubeadmInit;
use super::{
    Captured, ClusterWait, ControlPlaneAttrs, Joining, SCHEMA, SECOND_NODE, acceptance,
    declared_version, fixed_settings, is_managed, missing_nodes, unused_etcd,
};
use crate::attrs;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::Names;
use crate::host::facts::Facts;
use crate::host::leftovers::KubeadmFiles;
use crate::host::{files, steps};
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::kubeadm_config::Settings;
use crate::kube_formats::pod::LOOPBACK_CLIENT_URLS;
use crate::kube_formats::version::{KubernetesVersion, minor_of};
use crate::kubeadm::api::request;
use crate::kubeadm::commands::binaries;
use crate::kubeadm::commands::node::{self, Options};
use crate::kubeadm::observe::capture::{
    self, CaptureRequest, CaptureSummary, CaptureVerdict, ObservedNode,
};
use crate::kubeadm::resource::readiness::NewNode;
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs, Inherited};
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::emulation_rules;
use crate::kubeadm::spec::keys::{CA, PKI, SIGNING_CA, encryption_destination};
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::paths::INIT_CONFIG;
use crate::kubeadm::spec::rotation;
use crate::kubeadm::spec::version::{is_behind, release_of};
use crate::kubeadm::turn::restart;
use crate::release_catalog::RELEASES;

/// The phases whose results are in etcd, where the operator may have changed them.
const KEPT_IN_ETCD: [&str; 3] = ["addon", "bootstrap-token", "show-join-command"];
const CAPTURE_TIMEOUT: Duration = Duration::from_secs(120);

/// The inputs of a plan, parsed.
struct ClusterCase<'a> {
    request: &'a PlanRequest<'a>,
    wanted: ControlPlaneAttrs,
    /// The object in the state, or null.
    prior: &'a Value,
    /// Describes the keys and settings in the state, if it has any.
    captured: Option<CaptureSummary>,
    /// What the refresh found on the configured nodes that responded, by name.
    nodes: BTreeMap<String, ObservedNode>,
}

/// Runs `kubeadm init` if no responding host is a node, and otherwise keeps the keys in the state
/// up to date for a later rebuild. Without `control_plane_endpoint`, the operator runs kubeadm, and
/// the plan only captures keys.
pub(super) fn plan(request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
    let prior = request.prior.unwrap_or(&Value::NULL);
    let refreshed = request.prior.or(request.found);
    let mut case = ClusterCase {
        request,
        wanted: ControlPlaneAttrs::read(request.proposed)?,
        prior,
        captured: Captured::of(prior).summary(),
        nodes: refreshed
            .and_then(|object| ControlPlaneAttrs::of(object).observed())
            .unwrap_or_default(),
    };
    if case.wanted.kubernetes_version.is_some() {
        capture::level_versions(&mut case.nodes);
    }
    super::omit_declared_keys(request.proposed, &mut case.nodes, &mut case.captured);
    if let Some(rule) = missing_nodes::rule_against_going_on(
        request,
        &case.wanted,
        &case.nodes,
        case.captured.clone(),
    ) {
        return Ok(Planned::held_back(request, rule));
    }
    let unknown = generations::node_with_unknown_cas(request.proposed, &case.nodes);
    let unchanged =
        attrs::with(&case.unchanged(), [GenerationAttrs::node_with_unknown_cas(unknown)]);
    let mut planned = Planned::new(unchanged, Vec::new());
    // After a move from `control_planes`, the settings are declared, and other ones are drift.
    if case.runs_kubeadm()
        && let Some(mut summary) = Captured::of(prior).summary()
        && summary.settings.take().is_some()
    {
        planned.after = attrs::with(&planned.after, [Captured::summary(summary)]);
    }
    if let Some(error) = case.foreign_node() {
        // Its keys must not be captured, and no node must join through it.
        if case.runs_kubeadm() {
            return Err(Refusal::of(Names::<ControlPlaneAttrs>::nodes, error));
        }
        // Quorate only captures keys here, which is no reason to block changes to etcd.
        planned.warnings.push(error.as_warning());
    } else if let Some(name) = case.node_to_initialize() {
        case.initialize(name, &mut planned)?;
    } else if !case.nodes.is_empty() {
        case.follow(&mut planned);
    }
    if case.runs_kubeadm() {
        case.check_captured_files()?;
        planned.warnings.extend(case.endpoint_warning());
        // A control plane that is lost still counts, because its data and its workers remain.
        let exists = case.captured.is_some() || case.api_servers().next().is_some();
        if exists {
            let is_rebuild = case.node_to_initialize().is_some();
            fixed_settings::check(request, case.config_map_fields(), is_rebuild)?;
        }
    }
    generations::plan(request, &case.surroundings(&planned), &mut planned)?;
    if planned.held_back.is_some() {
        return Ok(planned);
    }
    encryption::plan(request, case.node_to_initialize(), &mut planned)?;
    if planned.after != *prior || !planned.steps.is_empty() {
        // A later plan must not act on these observations again.
        planned.after = attrs::with(
            &planned.after,
            [ControlPlaneAttrs::observed(None), EncryptionAttrs::observed_keys(None)],
        );
    }
    Ok(planned)
}

impl ClusterCase<'_> {
    /// Returns true if Quorate creates the control plane, and does not only capture its keys.
    fn runs_kubeadm(&self) -> bool {
        is_managed(self.request.proposed)
    }

    /// Returns the object with the computed attributes that it has, even if they are null.
    fn unchanged(&self) -> Value {
        let mut kept = Vec::new();
        for attr in SCHEMA.attrs.iter() {
            if attr.is_internal || attr.is_sealed || Captured::NAMES.contains(&attr.name) {
                let stored = self.prior.attr(attr.name).cloned();
                kept.push((attr.name, stored.unwrap_or(Value::Null(attr.ty.clone()))));
            }
        }
        SCHEMA.without_write_only(attrs::with(self.request.proposed, kept))
    }

    fn surroundings(&self, planned: &Planned) -> Surroundings {
        let verdict = CaptureVerdict::of(&self.nodes, self.captured.as_ref());
        Surroundings {
            initializes: self.node_to_initialize().is_some(),
            is_settled: matches!(verdict, CaptureVerdict::Captured)
                && planned.steps.is_empty()
                && self.nodes.values().all(ObservedNode::has_api_server),
            lacks_node: !missing_nodes::names(self.request, &self.wanted).is_empty(),
        }
    }

    /// Returns an error for the first node that belongs to another Kubernetes cluster.
    fn foreign_node(&self) -> Option<Diagnostic> {
        let (name, _) = self.nodes.iter().find(|(name, node)| self.is_foreign(name, node))?;
        let detail = format!(
            "{name} is set up for a Kubernetes cluster with another CA and another etcd. Nothing \
             was changed on it, and no key was captured."
        );
        let mut help =
            "Correct its address, or remove it from that cluster and reinstall it.".to_owned();
        if let Some(found) = facts(self.request.config, name).as_ref().and_then(KubeadmFiles::of) {
            help += &format!("\nIf nobody needs that cluster, {}", found.removal());
        }
        Some(Diagnostic::error("Node belongs to another cluster", detail).help(help))
    }

    /// Returns true if a host is set up for another cluster, as after a typo in its address.
    fn is_foreign(&self, name: &str, node: &ObservedNode) -> bool {
        // Its CA may differ all the same, after a rotation of the Kubernetes CA.
        if self.uses_this_etcd(name, node) {
            return false;
        }
        let captured_ca = self.captured.as_ref().and_then(|captured| captured.files.get(CA));
        match (node.summary.files.get(CA), captured_ca) {
            (Some(node_ca), Some(captured_ca)) => node_ca != captured_ca,
            // Nothing ties the host to this cluster, so only one that is no node yet is accepted.
            _ => node.is_node,
        }
    }

    /// Returns true if the API server of a node uses a member of this etcd cluster.
    fn uses_this_etcd(&self, name: &str, node: &ObservedNode) -> bool {
        let Some(etcd_servers) = &node.etcd_servers else { return false };
        // While the members change, an API server may still use the previous ones.
        let mut endpoints = ControlPlaneAttrs::of(self.prior).endpoints().unwrap_or_default();
        endpoints.extend(self.wanted.endpoints.iter().cloned());
        // Every stacked cluster uses the same loopback URL. It counts only on a member's host.
        let runs_member = match self.wanted.nodes.get(name) {
            Some(configured) => endpoints.iter().any(|endpoint| configured.serves(endpoint)),
            None => false,
        };
        if runs_member {
            endpoints.extend(LOOPBACK_CLIENT_URLS.map(str::to_owned));
        }
        etcd_servers.split(',').any(|url| endpoints.iter().any(|endpoint| endpoint == url))
    }

    /// Returns the name of the node on which `kubeadm init` must run, if any.
    fn node_to_initialize(&self) -> Option<&str> {
        if !self.runs_kubeadm() {
            return None;
        }
        // While any node is left, the others join. A second `kubeadm init` could give the same
        // etcd data two control planes with different keys.
        if self.nodes.values().any(|node| node.is_node) {
            return None;
        }
        // An interrupted `kubeadm init` continues where it has generated keys.
        let with_keys = self.nodes.iter().find(|(_, node)| node.has_ca());
        let (name, _) = with_keys.or(self.nodes.first_key_value())?;
        Some(name)
    }

    /// Returns true if the job must end by capturing the version that an upgrade gives the nodes.
    fn captures_upgrade(&self) -> bool {
        let Some(declared) = declared_version(self.request.proposed) else { return false };
        let captured = self.captured.as_ref().map(|captured| captured.version.as_str());
        if !is_behind(captured, &declared) || self.request.is_part_of_restore {
            return false;
        }
        // An upgrade starts only in a healthy cluster, which an offline plan cannot see. Later, a
        // capture that no API server answers would keep the nodes from being repaired.
        let is_start = declared_version(self.prior) != Some(declared) && !self.request.in_flight;
        is_start || self.config_map_fields().is_some()
    }

    /// Describes the settings that a capture replaces. Anyone who can write to kubeadm's ConfigMaps
    /// can change them, and a manual recovery starts from them.
    fn newly_captured_settings(&self, current: &CaptureSummary) -> Vec<String> {
        let captured = self.captured.as_ref().and_then(|captured| captured.settings.as_ref());
        let Some(before) = captured else { return Vec::new() };
        let Some(after) = &current.settings else { return Vec::new() };
        let Some(values) = self.config_map_fields() else { return Vec::new() };
        let describe = |path: &str| match values.get(path) {
            Some(value) => format!("{} is now {}", path.escape_debug(), fields::shown(path, value)),
            None => format!("{} was removed", path.escape_debug()),
        };
        let paths = fields::differing(before, after).into_iter();
        paths.map(|path| format!("captured setting: {}", describe(path))).collect()
    }

    fn has_captured(&self, path: &str) -> bool {
        self.captured.as_ref().is_some_and(|captured| captured.files.contains_key(path))
    }

    /// Refuses a file without a declared content that an API server's node lacks. Nothing could be
    /// captured, so a new node would not get it.
    fn check_captured_files(&self) -> Result<(), Refusal> {
        let recorded = super::captured_files(self.prior);
        let mut paths = super::captured_files(self.request.proposed);
        // A file that is lost later blocks only the capture. An offline plan has read none.
        paths.retain(|path| !recorded.contains(path));
        let mut read =
            self.nodes.iter().filter(|(_, node)| node.has_api_server() && node.fields.is_some());
        let lacking = read.find_map(|(name, node)| {
            Some((name, paths.iter().find(|path| !node.summary.files.contains_key(*path))?))
        });
        let Some((name, path)) = lacking else { return Ok(()) };
        let detail = format!(
            "The content of {path} is null, so it is captured from the nodes, but {name} has no such \
             file. Nothing was changed."
        );
        let help = "Put the same file on all control plane nodes, or declare its content.";
        let error = Diagnostic::error("File cannot be captured", detail).help(help);
        Err(Refusal::of(Names::<DeclaredAttrs>::control_plane_files, error))
    }

    /// Warns if the plan adds a node while the endpoint is the address of the only node.
    fn endpoint_warning(&self) -> Option<Diagnostic> {
        let recorded = ControlPlaneAttrs::of(self.prior).nodes()?;
        let [(name, only)] = recorded.iter().collect::<Vec<_>>()[..] else { return None };
        let endpoint = DeclaredAttrs::of(self.request.proposed).control_plane_endpoint()?;
        let adds_node = self.wanted.nodes.values().any(|node| node.address != only.address);
        if !adds_node || !only.serves(&format!("https://{endpoint}")) {
            return None;
        }
        let detail = format!(
            "The endpoint {endpoint} is the address of {name}. Without that node, no kubelet and no \
             client reaches Kubernetes."
        );
        Some(Diagnostic::warning("Endpoint depends on one node", detail).help(SECOND_NODE))
    }

    /// Returns the settings in the ConfigMaps, if any API server has returned them.
    fn config_map_fields(&self) -> Option<&Fields> {
        self.api_servers().find_map(|(_, node)| node.fields.as_ref())
    }

    /// Plans `kubeadm init` on the node `name`. It rebuilds the control plane if the state has its
    /// keys, and otherwise creates a new one.
    fn initialize(&self, name: &str, planned: &mut Planned) -> Result<(), Refusal> {
        let Some(host) = self.wanted.nodes.get(name).map(|node| &node.host) else { return Ok(()) };
        let is_rebuild = self.captured.is_some();
        let is_retry = self.request.in_flight;
        let emulation = Emulation::declared(self.request.proposed);
        if let Some(emulation) = &emulation
            && !is_rebuild
        {
            return Err(emulation_rules::new_cluster(emulation));
        }
        let facts = facts(self.request.config, name);
        let version = initial_version(self.request.config, self.prior, name);
        if version.is_none() && facts.is_some_and(|facts| !facts.are_unread()) {
            return Err(unknown_version(host).into());
        }
        // Invalid settings must fail the plan, and not only the apply.
        let declared = Declared::known(self.request.proposed)?;
        initial_settings(self.request.config, self.prior, name, None)?;
        let options = Options::read(self.request.proposed)?.despite(self.request.missing);
        if is_rebuild {
            planned.warnings.extend(missing_nodes::rebuild_warning(self.request, &self.wanted));
        } else if let Some(minor) = version.as_deref().and_then(minor_of) {
            planned.warnings.extend(RELEASES.new_cluster_out_of_support(minor, self.request.now));
        }

        let skip_phases =
            DeclaredAttrs::of(self.request.proposed).skip_phases().unwrap_or_default();
        let mut skipped: Vec<&str> = skip_phases.iter().map(String::as_str).collect();
        let mut written = vec![INIT_CONFIG];
        if is_rebuild {
            skipped.extend(KEPT_IN_ETCD);
            // kubeadm generates only the keys that it does not find.
            written.extend(PKI);
            written.extend(declared.has_two_generations().then_some(SIGNING_CA));
            let captured = declared.captured_files.iter().map(String::as_str);
            written.extend(captured.filter(|path| self.has_captured(path)));
        }
        skipped.dedup();
        let encryption_file = match declared.encryption {
            Some(_) => None,
            None => Captured::of(self.prior).encryption_file(),
        };
        let encryption_file =
            encryption_file.map(|path| encryption_destination(&path, declared.encryption_file()));
        written.extend(encryption_file.as_deref());
        written.extend(declared.files.keys().map(String::as_str));

        planned.steps.push(node::gate(host, "init", is_retry));
        planned.steps.extend(binaries::activate(host, self.wanted.kubernetes_version.as_deref()));
        let captured_version = self.captured.as_ref().map(|captured| captured.version.clone());
        let mut new_node = NewNode::of(self.request.proposed, name, captured_version)?;
        new_node.has_own_files = is_retry;
        let kubelet_patch = KubeletPatch::of_first_node(self.request.config, name)?;
        new_node.follow_patch(&kubelet_patch);
        planned.steps.push(new_node.gate(host));
        planned.steps.push(acceptance::gate(host, name, &declared));
        // With new keys, no node, kubeconfig or token of a cluster that is in etcd would work.
        let generates_keys = !is_rebuild && !self.nodes.values().any(ObservedNode::has_ca);
        if generates_keys {
            planned.steps.push(unused_etcd::gate(host, &self.wanted.endpoints));
        }
        for path in written {
            planned.steps.push(node::write(host, path, Content::Unknown));
        }
        planned.steps.extend(kubelet_patch.write(host));
        planned.steps.push(node::enable_kubelet(host));
        let endpoint = declared.endpoint();
        let init = KubeadmInit {
            host,
            node_name: name,
            endpoint,
            options: &options,
            skipped: &skipped,
            certificate_lifetime: declared.certificate_lifetime(),
            has_two_generations: declared.has_two_generations(),
            is_retry,
        };
        planned.steps.extend(init.steps());
        planned.steps.push(node::follow_pod_range(host, name));
        if is_rebuild {
            // kubeadm has recorded the add-ons as disabled, because this run has skipped them.
            let upload = ["kubeadm", "init", "phase", "upload-config", "kubeadm", "--config"];
            planned.steps.push(node::command(host, &[&upload[..], &[INIT_CONFIG]].concat()));
        }
        planned.steps.extend(restart::after_setup(host, emulation, is_retry));
        // While this file exists, the next plan takes `kubeadm init` to be interrupted.
        planned.steps.push(files::remove(host, INIT_CONFIG));
        planned.notes.push(if is_rebuild {
            format!("the control plane is rebuilt on {name}, from the keys in the state")
        } else {
            format!("the control plane is created on {name}")
        });
        if is_rebuild {
            planned.notes.push(self.rebuild_note(encryption_file.as_deref()));
        }
        // A declared file that is not in the state is on the node already, and is captured there.
        let encryption_file = encryption_file.or_else(|| declared.encryption_file());
        let joining =
            ControlPlaneAttrs::joining(Joining { version, encryption_file, obstacle: None });
        planned.after =
            attrs::with(&planned.after, [ControlPlaneAttrs::via(host.clone()), joining]);
        self.capture(&[host], planned);
        Ok(())
    }

    /// Names all that a rebuild takes from the previous nodes besides their key pairs.
    fn rebuild_note(&self, encryption_file: Option<&str>) -> String {
        let captured = self.captured.as_ref().map_or("", |captured| &captured.version);
        let version = match declared_version(self.request.proposed) {
            Some(declared) if declared != captured => format!("declared version {declared}"),
            _ => format!("captured version {captured}"),
        };
        let mut note = format!("its settings are those of the configuration, with the {version}");
        if let Some(path) = encryption_file {
            let keys = Vec::from_iter(encryption::known(self.prior).names());
            note += &format!(" and the captured encryption keys {keys:?} in {path}");
        }
        note
    }

    /// Plans for a control plane that exists: captures its keys if they have changed, and records
    /// how other nodes join it.
    fn follow(&self, planned: &mut Planned) {
        let hosts: Vec<&Host> = self.api_servers().map(|(host, _)| &**host).collect();
        let all_have_joined = self.nodes.values().all(|node| node.is_node);
        let verdict = CaptureVerdict::of(&self.nodes, self.captured.as_ref());
        let with_unknown_cas = GenerationAttrs::of(&planned.after).node_with_unknown_cas();
        let mut joining = match verdict {
            _ if let Some(name) = with_unknown_cas => {
                planned.warnings.push(generations::unknown_cas(&name).as_warning());
                let obstacle = Some(format!("{name} has other CAs than the state"));
                Joining { version: None, encryption_file: None, obstacle }
            }
            CaptureVerdict::Captured => {
                // A joining node needs the keys and settings as they are at the time of the apply.
                // Without all nodes, it gets those of the state, which the others had at plan time.
                let has_all_nodes = missing_nodes::names(self.request, &self.wanted).is_empty();
                let is_needed = !all_have_joined || self.captures_upgrade();
                if self.runs_kubeadm() && is_needed && !hosts.is_empty() && has_all_nodes {
                    self.capture(&hosts, planned);
                }
                Joining {
                    version: self.captured.as_ref().map(|captured| captured.version.clone()),
                    encryption_file: self
                        .captured
                        .clone()
                        .and_then(|captured| captured.encryption_file),
                    obstacle: None,
                }
            }
            CaptureVerdict::Blocked(why) => {
                planned.warnings.push(blocked(&why));
                Joining { version: None, encryption_file: None, obstacle: Some(why) }
            }
            CaptureVerdict::Pending(what, current) => {
                planned.notes.push(format!("capture {what} in the state"));
                planned.notes.extend(self.newly_captured_settings(&current));
                let CaptureSummary { version, encryption_file, .. } = current;
                self.capture(&hosts, planned);
                Joining { version: Some(version), encryption_file, obstacle: None }
            }
        };
        // The operator joins the nodes.
        if !self.runs_kubeadm() {
            return;
        }
        // In a half-upgraded cluster, a new node has the new version at once.
        joining.version = declared_version(self.request.proposed).or(joining.version);
        let stored_via = ControlPlaneAttrs::of(self.prior).via();
        let has_same_nodes =
            attrs::same(self.prior, self.request.proposed, &[Names::<ControlPlaneAttrs>::nodes]);
        let is_settled = has_same_nodes && all_have_joined && planned.steps.is_empty();
        // Otherwise an API server that restarts would make the plan differ from the state.
        let is_via_usable =
            stored_via.as_ref().is_some_and(|via| !self.request.missing.contains(via));
        if is_settled && is_via_usable {
            return;
        }
        let via = ControlPlaneAttrs::via(self.choose_via(stored_via.as_ref()));
        planned.after = attrs::with(&planned.after, [via, ControlPlaneAttrs::joining(joining)]);
    }

    /// Returns the configured nodes that have an API server, with their hosts.
    fn api_servers(&self) -> impl Iterator<Item = (&ManagedHost, &ObservedNode)> {
        let nodes = self.nodes.iter().filter(|(_, node)| node.has_api_server());
        nodes.filter_map(|(name, node)| Some((&self.wanted.nodes.get(name)?.host, node)))
    }

    /// Chooses the node through which others join and leave. It prefers an API server that
    /// responded, and among those the `stored` one, so that the state does not change needlessly.
    fn choose_via(&self, stored: Option<&ManagedHost>) -> Option<ManagedHost> {
        let (host, _) = self.api_servers().min_by_key(|(host, node)| {
            let is_unresponsive = node.summary.settings.is_none();
            let is_new_choice = Some(*host) != stored;
            (is_unresponsive, is_new_choice)
        })?;
        Some(host.clone())
    }

    /// Adds the step whose replies are sealed in the state.
    fn capture(&self, hosts: &[&Host], planned: &mut Planned) {
        if let Some(first) = hosts.first() {
            let files = super::captured_files(self.request.proposed);
            let asks = hosts
                .iter()
                .map(|host| request::ask(host, &CaptureRequest(files.to_vec())))
                .collect();
            let what = "the nodes return the same keys and settings";
            let wait = steps::wait(first, ClusterWait::Capture, what, asks, CAPTURE_TIMEOUT);
            planned.steps.push(wait);
        }
        // The new capture includes the earlier keys, so the apply must be able to decrypt them.
        planned.unseals = Captured::of(self.prior).sealed_keys().map(Value::from);
        planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &Captured::NAMES);
    }
}

/// Warns that the keys cannot be captured.
pub(crate) fn blocked(why: &str) -> Diagnostic {
    let detail = format!("The keys cannot be captured: {why}. The state keeps those that it has.");
    let help = help!(
        "Finish the upgrade or key rotation, or repair the node. Then run `{}`.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Diagnostic::warning("Kubernetes keys are not captured", detail).help(help)
}

/// Refuses a new cluster whose version is unknown. The format of its settings depends on that.
fn unknown_version(host: &Host) -> Diagnostic {
    let detail = format!(
        "`kubernetes_version` is not set, and kubeadm is not installed on {host}. Nothing was \
         changed."
    );
    let help = "Set `kubernetes_version`, and Quorate installs Kubernetes. To use packages \
                instead, install kubeadm there first, or apply the module that does with -target.";
    Diagnostic::error("Kubernetes version is unknown", detail).help(help)
}

pub(super) fn facts(config: &Value, node: &str) -> Option<Facts> {
    Facts::about(config.attr(Names::<ControlPlaneAttrs>::nodes)?.attr(node)?)
}

/// Checks the settings, as far as they are known.
pub(super) fn check(config: &Value) -> Result<(), Refusal> {
    // By name, because a value that is still unknown is set too.
    let is_set = |name: &str| !attrs::is_empty(config, name);
    // Without an endpoint kubeadm never runs, so its settings would be ignored.
    if !is_set(Names::<DeclaredAttrs>::control_plane_endpoint) {
        let settings = [
            Names::<ControlPlaneAttrs>::kubernetes_version,
            Names::<DeclaredAttrs>::cluster_configuration,
            Names::<DeclaredAttrs>::kubelet_configuration,
            Names::<DeclaredAttrs>::control_plane_files,
            rotation::INPUT,
        ];
        let mut given: Vec<&str> = settings.into_iter().filter(|name| is_set(name)).collect();
        if !DeclaredAttrs::of(config).skip_phases().unwrap_or_default().is_empty() {
            given.push(Names::<DeclaredAttrs>::skip_phases);
        }
        if encryption::is_declared(config) {
            given.push(Names::<DeclaredAttrs>::encryption_keys);
        }
        if let Some(&name) = given.first() {
            let detail = format!("`{name}` requires `control_plane_endpoint`.");
            return Err(attrs::invalid(name, detail));
        }
    }
    if let Some(version) = ControlPlaneAttrs::of(config).kubernetes_version() {
        release_of(&version)?;
    }
    Declared::check(config)?;
    emulation_rules::check_config(config)?;
    Declared::of(config)?
        .check_kubelet_fields(declared_version(config).as_deref().and_then(minor_of))
}

/// Returns the version with which `kubeadm init` runs on `node`, if it is known.
fn initial_version(config: &Value, prior: &Value, node: &str) -> Option<String> {
    // Its binaries are the ones that the node gets. The way back from an upgrade relies on this.
    if let Some(declared) = declared_version(config) {
        return Some(declared);
    }
    // That version wrote the data in etcd.
    if let Some(captured) = Captured::of(prior).summary() {
        return Some(captured.version);
    }
    facts(config, node)?.kubeadm_version
}

/// Returns the settings with which `kubeadm init` runs on `node`.
pub(super) fn initial_settings(
    config: &Value,
    prior: &Value,
    node: &str,
    encryption_file: Option<&str>,
) -> Result<Settings, Refusal> {
    let version = initial_version(config, prior, node);
    let version = version.unwrap_or_else(|| KubernetesVersion::OLDEST.to_string());
    let driver = facts(config, node).and_then(|facts| facts.container_runtime?.cgroup_driver);
    let inherited =
        Inherited { version: &version, encryption_file, cgroup_driver: driver.as_deref() };
    Declared::of(config)?.settings(&inherited)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_phases_require_an_endpoint() {
        let config = Value::object([("skip_phases", Value::tuple(["addon/kube-proxy".into()]))]);
        let refused = check(&config).unwrap_err().diagnostic;
        assert_eq!(refused.detail, "`skip_phases` requires `control_plane_endpoint`.");
    }
}
