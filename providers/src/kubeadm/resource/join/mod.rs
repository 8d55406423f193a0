//! `kubeadm_join`: a worker or control plane node of a `kubeadm_cluster`.
//!
//! A node joins with a certificate for its own name (`discovery.rs`), whose key is generated at
//! apply time and never appears in the state, a plan or a command line. A control plane node gets
//! the keys from the state, and the declared files. kubeadm reads the settings from the cluster, so
//! the declared ones are uploaded first, unless they are untried (`safety/untried_settings.rs`).
//! That node must already have the etcd CA certificate and its own etcd client certificate.

pub(super) mod discovery;
pub(crate) mod flags_file;
mod labels;
mod pod_network;
mod registered;
mod rejoin;
mod reregistration;
pub(crate) mod serving;

use std::sync::LazyLock;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, IssuedCertificate, PlanRequest, Planned, RealizeRequest, Realized,
    Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Host, Op, Reply, Step};
use serde::{Deserialize, Serialize};

use self::discovery::DiscoveryFile;
pub(crate) use self::discovery::server_url;
use self::labels::LabelDrift;
use self::registered::Registered;
use self::rejoin::Rejoin;
use self::serving::Serving;
use super::cluster::{self, Captured, ControlPlaneAttrs, generations};
use super::readiness::NewNode;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::host::facts::Facts;
use crate::host::files;
use crate::host::leftovers::KubeadmFiles;
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings};
use crate::kube_formats::taint::Taint;
use crate::kubeadm::api::response::object_in;
use crate::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use crate::kubeadm::commands::binaries;
use crate::kubeadm::commands::node::{self, Options};
use crate::kubeadm::commands::phases::{Procedure, SkippedPhases};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::keys::{CA, PKI, SIGNING_CA, encryption_destination};
use crate::kubeadm::spec::kubelet_patch::{KubeletPatch, KubeletPatchAttrs};
use crate::kubeadm::spec::kubelet_version::{KubeletVersionAttrs, pinned_version};
use crate::kubeadm::spec::node_host::{NodeHost, runs_kubernetes};
use crate::kubeadm::spec::paths::{self, KUBELET_CONF};
use crate::kubeadm::spec::registration::{KubeletFlags, Registration, RegistrationAttrs};
use crate::kubeadm::turn::restart;
use crate::tls::Certificate;
use crate::{attrs, import_id, pki};

/// The node's `JoinConfiguration`.
const JOIN_CONFIG: &str = "/etc/kubernetes/kubeadm-join.yaml";
/// The attribute that [`Resource::recorded_config`] adds to a configuration, to leave out of the
/// plan whatever is not a renewal.
pub(super) const RENEW_ONLY: &str = "renew_only";

attributes! {
    /// The attributes of a node.
    struct JoinAttrs {
        /// The host, a `data.host`.
        required host: ManagedHost,
        // Validating the hostname would not help, because the name of another node is valid too.
        /// The node name. It has no default, because removing the node deletes the Node object of
        /// that name, and a compromised host could report the hostname of another node.
        required node_name: String [validated_by(crate::rules::no_node_name)],
        /// The `kubeadm_cluster`. The node is a control plane node if that resource lists its name,
        /// and otherwise a worker.
        required cluster: Given<Option<Value>> [write_only().may_be_sensitive()],
        /// The IP address that a new node registers, if one of its interfaces has it. The kubelet
        /// gets a serving certificate for it.
        optional address: Option<String> [write_only().validated_by(crate::rules::no_address)] = None,
        /// The flags that kubeadm or the operator has given to the kubelet.
        computed found_flags: Option<KubeletFlags> [volatile()],
        /// True if its Node object is gone, or lacks the role of a control plane node.
        computed unregistered: Option<bool> [volatile()],
        /// How its Node object differs from the recorded labels.
        computed label_drift: Option<LabelDrift> [volatile()],
        /// The recorded taints that its Node object lacks.
        computed missing_taints: Option<Vec<String>> [volatile()],
        /// Set while a node that is no longer configured is refreshed.
        computed leaving: Option<bool> [volatile()],
        /// True for such a worker if it has no kubeconfig, so that only its Node object is left.
        computed wiped: Option<bool> [volatile()],
        /// The certificate with which the node has last joined, and the cluster's CA after it.
        computed join_certificate_pem: Option<String> [bookkeeping()],
        /// The serving certificate that the kubelet was last given, and the cluster's CA after it.
        computed serving_certificate_pem: Option<String> [bookkeeping()],
        /// The serving certificate that the kubelet has, and the CAs of its node after it.
        computed found_certificate: Option<String> [volatile()],
        /// True for a control plane node.
        computed control_plane: Option<bool>,
    }
}

/// The resource type `kubeadm_join`.
#[derive(Debug)]
pub struct KubeadmJoin;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "A node of a Kubernetes cluster, set up by `kubeadm join`.";
    Schema::new(
        "kubeadm_join",
        0,
        about,
        [
            JoinAttrs::schema(),
            RegistrationAttrs::schema(),
            KubeletPatchAttrs::schema(),
            KubeletVersionAttrs::schema(),
        ]
        .concat(),
    )
});

impl Resource for KubeadmJoin {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let name = JoinAttrs::read(config)?.node_name;
        if id == name {
            return Ok(config.clone());
        }
        let detail = format!("The configured node name is {name}, not {id}.");
        let help = "Use the node name shown by `kubectl get nodes` as the import ID.";
        Err(import_id::refused(detail, help))
    }

    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        attrs::with(&stored, [JoinAttrs::leaving(config.is_null().then_some(true))])
    }

    /// The kubeconfig may embed the node's private key, so no reply has its content.
    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Some(host) = JoinAttrs::of(attrs).host() else { return Vec::new() };
        let mut asks = vec![files::ask_secret(&host, KUBELET_CONF), flags_file::ask(&host)];
        if let Some(node) = node_host(attrs) {
            asks.extend(reregistration::asks(&node));
            asks.extend(serving::asks(&host));
        }
        asks
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let (replies, certificate) = match replies.split_last_chunk::<2>() {
            Some((others, last)) if node_host(attrs).is_some() => (others, serving::found_in(last)),
            _ => (replies, None),
        };
        let has_kubeconfig = matches!(replies, [Reply::File(_), ..]);
        let is_only_files = JoinAttrs::of(attrs).host().is_some_and(|host| !runs_kubernetes(&host));
        if has_kubeconfig || is_only_files {
            let flags = JoinAttrs::found_flags(replies.get(1).and_then(flags_file::flags_in));
            let is_unregistered = match (node_host(attrs), replies) {
                (Some(node), [_kubeconfig, _flags, rest @ ..]) => {
                    reregistration::is_needed(&node, rest)
                }
                _ => false,
            };
            let unregistered = JoinAttrs::unregistered(is_unregistered.then_some(true));
            let certificate = JoinAttrs::found_certificate(certificate);
            let seen = [flags, certificate, unregistered, JoinAttrs::leaving(None)];
            let seen = seen.into_iter().chain(deviations(attrs, replies));
            Seen::Present(SCHEMA.without_write_only(attrs::with(attrs, seen)))
        } else if JoinAttrs::of(attrs).leaving() == Some(true) && worker(attrs).is_some() {
            // A worker must not escape its removal by claiming that it is gone already.
            let wiped = JoinAttrs::wiped(true);
            let seen = [wiped, JoinAttrs::found_certificate(None), JoinAttrs::leaving(None)];
            Seen::Present(attrs::with(attrs, seen))
        } else {
            Seen::Absent
        }
    }

    fn expected(&self, stored: Value) -> Value {
        let healthy = [
            JoinAttrs::found_flags(None),
            JoinAttrs::found_certificate(JoinAttrs::of(&stored).serving_certificate_pem()),
            JoinAttrs::unregistered(None),
            JoinAttrs::label_drift(None),
            JoinAttrs::missing_taints(None),
            JoinAttrs::leaving(None),
        ];
        attrs::with(&stored, healthy)
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        if is_renewal_only(request.config) {
            return Ok(renew(request));
        }
        let node = JoinAttrs::read(request.proposed)?;
        let cluster_object = cluster_of(request.config);
        let cluster = ControlPlaneAttrs::read(cluster_object)?;
        let is_control_plane = cluster.nodes.contains_key(&node.node_name);

        let found = JoinAttrs::found_flags(JoinAttrs::of(request.proposed).found_flags());
        let computed = [
            JoinAttrs::control_plane(is_control_plane),
            found,
            JoinAttrs::unregistered(None),
            JoinAttrs::label_drift(None),
            JoinAttrs::missing_taints(JoinAttrs::of(request.proposed).missing_taints()),
            JoinAttrs::leaving(None),
            JoinAttrs::wiped(None),
            JoinAttrs::join_certificate_pem(JoinAttrs::of(request.proposed).join_certificate_pem()),
            JoinAttrs::serving_certificate_pem(
                JoinAttrs::of(request.proposed).serving_certificate_pem(),
            ),
            JoinAttrs::found_certificate(JoinAttrs::of(request.proposed).found_certificate()),
        ];
        let mut planned = Planned::new(attrs::with(request.proposed, computed), Vec::new());

        let of_kubelet = KubeletPatchAttrs::NAMES.into_iter().chain(KubeletVersionAttrs::NAMES);
        for name in RegistrationAttrs::NAMES.into_iter().chain(of_kubelet) {
            if attrs::any_unknown(request.proposed, &[name]) {
                return Err(<String as attrs::typed::Attribute>::refusal(name));
            }
        }
        if let Some(prior) = request.prior {
            if node.differs_from(&JoinAttrs::read(prior)?, is_control_plane) {
                planned.replace = Some("its host, role or node name changes".to_owned());
            } else {
                converge(request, prior, cluster.via.as_deref(), &mut planned)?;
            }
            return Ok(planned);
        }
        if !runs_kubernetes(&node.host) {
            return Ok(planned);
        }
        // kubeadm reads the settings through a running API server.
        let Some(via) = cluster.via else {
            return Err(node.cannot_join("no node is known to have an API server"));
        };
        // A replacement first removes the old node, and with it the API server on `via`.
        let replaced_host = request.replaced.and_then(|replaced| JoinAttrs::of(replaced).host());
        if replaced_host.is_some_and(|host| host.is_same_machine(&via)) {
            return Err(node.cannot_join("it would have to join through itself"));
        }
        // `kubeadm init` sets up that node.
        if is_control_plane && via.is_same_machine(&node.host) {
            planned.steps = node.registered(request, is_control_plane).label_after_setup(&via);
            match Serving::of(request.proposed, request.config) {
                // An earlier run has set it up, so it may have pods by now.
                Some(serving) if request.found.is_some() && !request.in_flight => {
                    serving.converge(request, &mut planned);
                }
                Some(serving) => serving.install_after_init(&mut planned),
                None => {}
            }
            return Ok(planned);
        }
        // The host may belong to another cluster, whose keys and kubeconfig a join would overwrite.
        // After an interrupted join, the files on it are from that join.
        if request.found.is_some() && !request.in_flight {
            return Err(unknown_node(request.config, &node.host));
        }
        let keys = if is_control_plane { node.key_files(request.config)? } else { Vec::new() };
        node.join(request, &via, &keys, &mut planned)?;
        let certificate = [Names::<JoinAttrs>::join_certificate_pem];
        planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &certificate);
        // The raw value, because it is unknown if the same run captures the keys.
        planned.unseals = cluster_object.attr(Names::<Captured>::sealed_keys).cloned();
        Ok(planned)
    }

    /// `kubeadm/plan/removal.rs` adds the drain, and the deletion of the Node object.
    ///
    /// The steps do not use `kubeadm reset`, because it would also delete the manifest,
    /// certificates and data of an etcd member on the same host.
    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Ok(node) = JoinAttrs::read(request.prior) else { return Vec::new() };
        if !runs_kubernetes(&node.host) || node.wiped == Some(true) {
            return Vec::new();
        }
        let mut steps = Vec::new();
        if node.control_plane == Some(true) {
            steps.extend(node::remove_control_plane(&node.host));
        } else {
            steps.extend(node::remove_node(&node.host));
        }
        steps.extend(KubeletPatch::of(request.prior).unwrap_or_default().remove(&node.host));
        steps.push(files::remove(&node.host, CA));
        steps.push(files::remove(&node.host, JOIN_CONFIG));
        steps.push(files::remove(&node.host, discovery::PATH));
        steps.push(Step::on(&node.host, Op::RemoveDir { path: format!("{}/pki", paths::DIR) }));
        steps
    }

    fn certificates(&self, addr: &InstanceAddr, object: &Value) -> Vec<IssuedCertificate> {
        let node = JoinAttrs::of(object);
        let issued = node.join_certificate_pem().into_iter().chain(node.serving_certificate_pem());
        issued.filter_map(|pem| record_of(addr, &pem)).collect()
    }

    fn recorded_config(
        &self,
        object: &Value,
        _seen: &Value,
        used: &[Value],
    ) -> Result<Option<Value>, Diagnostic> {
        let cluster = used.iter().find(|other| Captured::of(other).sealed_keys().is_some());
        let config = |cluster: &Value| {
            let added = [(Names::<JoinAttrs>::cluster, cluster.clone()), (RENEW_ONLY, true.into())];
            attrs::with(object, added)
        };
        Ok(cluster.map(config))
    }

    /// Fills in the files that the plan left unknown: the unsealed keys, kubeadm's configurations
    /// and the node's certificate. So a saved plan has no key in plaintext.
    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        let after = serving::realize(after, &mut steps, &request.config, env)?;
        if !steps.iter().any(node::sets_up_node) {
            return Ok(Realized { after, steps });
        }
        let node = JoinAttrs::read(&after)?;
        let cluster_object = cluster_of(&request.config);
        let Some(capture) = cluster::unseal(cluster_object, env)? else {
            return Err(node.cannot_join("the keys are not captured"));
        };
        let endpoint = Declared::of(cluster_object)?.endpoint().to_owned();
        let discovery = DiscoveryFile::issue(&capture.keys, &endpoint, &node.node_name, env.now())
            .map_err(|why| node.cannot_join(&format!("its certificate cannot be issued: {why}")))?;
        let ControlPlaneAttrs { nodes, endpoints, via, .. } =
            ControlPlaneAttrs::read(cluster_object)?;
        let socket = Options::of(cluster_object).cri_socket();
        let control_plane = nodes.get(&node.node_name);
        let registration = Registration::of(&after);
        let address = JoinAttrs::of(&request.config).address();
        let facts = Facts::about(&request.config);
        let settings = NodeSettings {
            name: Some(&node.node_name),
            // Any address, even an empty one, makes the node join as a control plane node.
            advertise_address: control_plane.map(|listed| listed.address.as_deref().unwrap_or("")),
            cri_socket: socket.as_deref(),
            taints: registration.taints(),
            kubelet_flags: registration.flags_of_new_node(
                control_plane.is_some(),
                address.as_deref(),
                facts,
            ),
            patches: KubeletPatch::of(&after)?.directory(),
        };
        let mut files = capture.keys.files_of_node();
        files.insert(discovery::PATH.into(), discovery.text);
        files.extend(Declared::of(cluster_object)?.texts());
        files.extend(cluster::encryption::file_for(&steps, cluster_object, env)?);
        let declared =
            cluster::declared_settings(cluster_object, &capture.keys, &capture.settings)?;
        // Before 1.34, the upload also annotates the Node object of the host that it runs on.
        let via_node = nodes.iter().find(|(_, listed)| Some(&listed.host) == via.as_ref());
        let via_settings = NodeSettings {
            name: via_node.map(|(name, _)| name.as_str()),
            advertise_address: via_node.and_then(|(_, listed)| listed.address.as_deref()),
            cri_socket: socket.as_deref(),
            ..NodeSettings::default()
        };
        let upload = declared.init_config(&via_settings, &ExternalEtcd::new(endpoints));
        files.insert(node.upload_file(), upload.into());
        files.insert(JOIN_CONFIG.into(), declared.join_config(&settings, discovery::PATH).into());
        node::fill(&mut steps, &files)?;
        let ca = Captured::of(cluster_object).ca_certificate_pem().unwrap_or_default();
        let after =
            attrs::with(&after, [JoinAttrs::join_certificate_pem(discovery.certificate_pem + &ca)]);
        Ok(Realized { after, steps })
    }
}

/// Describes a certificate of a node for the state. `pem` has its CA after it.
pub(super) fn record_of(addr: &InstanceAddr, pem: &str) -> Option<IssuedCertificate> {
    let info = Certificate::from_pem(pem).ok()?.info().ok()?;
    Some(pki::record(addr.instance().to_string(), &info, pem, pem))
}

/// The waits for the registration of a node.
#[derive(Serialize, Deserialize)]
pub(crate) enum JoinWait {
    /// The kubelet has started after its flags were written. If not, the wait fails at once.
    HasFlags,
    /// The node has no Node object that is ready.
    NotReady,
    /// The kubelet has created its Node object.
    Registered,
    /// The node with this name reaches a pod on another node.
    PodNetwork(String),
    /// The kubelet's serving certificate is for the key with this fingerprint. If not, the wait
    /// fails at once.
    ServingKey(String),
}

/// Evaluates a [`JoinWait`].
pub(crate) fn wait_status(wait: JoinWait, replies: &[Reply]) -> WaitStatus {
    match wait {
        JoinWait::HasFlags => registered::status(replies),
        JoinWait::NotReady => rejoin::status(replies),
        JoinWait::Registered => reregistration::status(replies),
        JoinWait::PodNetwork(name) => pod_network::status(&name, replies),
        JoinWait::ServingKey(fingerprint) => serving::status(&fingerprint, replies),
    }
}

fn is_renewal_only(config: &Value) -> bool {
    config.attr(RENEW_ONLY).is_some()
}

/// Plans for `-renew-only`, which changes nothing but the kubelet's serving certificate.
fn renew(request: &PlanRequest<'_>) -> Planned {
    let unchanged = request.prior.unwrap_or(request.proposed);
    let mut planned = Planned::new(unchanged.clone(), Vec::new());
    if let Some(serving) = Serving::of(unchanged, request.config) {
        serving.converge(request, &mut planned);
    }
    planned
}

/// Plans for a node that has joined, and that stays.
fn converge(
    request: &PlanRequest<'_>,
    prior: &Value,
    via: Option<&Host>,
    planned: &mut Planned,
) -> Result<(), Refusal> {
    // A restore changes no node that runs, and an edit must not block it.
    if request.is_part_of_restore {
        let Registration { taints, labels, kubelet_flags } = Registration::of(prior);
        let recorded = [
            RegistrationAttrs::taints(taints),
            RegistrationAttrs::labels(labels),
            RegistrationAttrs::kubelet_flags(kubelet_flags),
            KubeletPatchAttrs::kubelet_patch(KubeletPatchAttrs::of(prior).kubelet_patch()),
        ];
        planned.after = attrs::with(&planned.after, recorded);
        return Ok(());
    }
    let Some(node) = node_host(&planned.after) else { return Ok(()) };
    let registered = Registered {
        node,
        via,
        recorded: Registration::of(prior),
        wanted: Registration::of(request.proposed),
        found: JoinAttrs::of(prior).found_flags(),
    };
    if JoinAttrs::of(prior).unregistered() == Some(true)
        && let Some(via) = via
    {
        registered.repair(via, planned);
    }
    let missing_taints = JoinAttrs::of(prior).missing_taints().unwrap_or_default();
    planned.warnings.extend(registered.note_on_taints(&missing_taints));
    registered.converge(JoinAttrs::of(prior).label_drift().as_ref(), planned)?;
    if let Some(serving) = Serving::of(request.proposed, request.config) {
        serving.converge(request, planned);
    }
    Ok(())
}

/// Returns the attributes that say what the Node object lacks. A failed query shows nothing.
fn deviations(attrs: &Value, replies: &[Reply]) -> [(&'static str, Value); 2] {
    let object = match replies {
        [_kubeconfig, _flags, _kubelet, object] => object_in(object),
        _ => None,
    };
    let Some(object) = object else {
        return [JoinAttrs::label_drift(None), JoinAttrs::missing_taints(None)];
    };
    let recorded = Registration::of(attrs);
    let found = Taint::all_of(&object);
    let missing = recorded.taints().into_iter().flatten().filter(|taint| !found.contains(taint));
    let missing: Vec<String> = missing.map(|taint| taint.to_string()).collect();
    [
        JoinAttrs::label_drift(LabelDrift::of(&object, &recorded)),
        JoinAttrs::missing_taints((!missing.is_empty()).then_some(missing)),
    ]
}

/// Returns the name and the host of a `kubeadm_join` object that is a worker.
pub(crate) fn worker(object: &Value) -> Option<(String, ManagedHost)> {
    let node = JoinAttrs::of(object);
    if node.control_plane() == Some(true) {
        return None;
    }
    Some((node.node_name()?, node.host()?))
}

/// Returns true for a `kubeadm_join` object that is a worker.
pub fn is_worker(object: &Value) -> bool {
    worker(object).is_some()
}

/// Returns the name of a `kubeadm_join` object that is a control plane node.
pub(crate) fn control_plane_name(object: &Value) -> Option<String> {
    let node = JoinAttrs::of(object);
    if node.control_plane() == Some(true) { node.node_name() } else { None }
}

/// Returns the node of a `kubeadm_join` object, unless it is on a directory host.
pub(crate) fn node_host(object: &Value) -> Option<NodeHost> {
    let node = JoinAttrs::of(object);
    let host = node.host().filter(runs_kubernetes)?.into_host();
    Some(NodeHost {
        name: node.node_name()?,
        host,
        is_control_plane: node.control_plane() == Some(true),
    })
}

/// Returns the name of a `kubeadm_join` object that is declared to have no taints.
pub(crate) fn untainted_name(object: &Value) -> Option<String> {
    if Registration::of(object).taints?.is_empty() {
        JoinAttrs::of(object).node_name()
    } else {
        None
    }
}

fn cluster_of(config: &Value) -> &Value {
    config.attr(Names::<JoinAttrs>::cluster).unwrap_or(&Value::NULL)
}

impl JoinAttrs {
    /// Returns true if the node differs from `prior` in what kubeadm cannot change after a join.
    fn differs_from(&self, prior: &JoinAttrs, is_control_plane: bool) -> bool {
        let changes_host = !prior.host.is_same_machine(&self.host);
        let changes_name = prior.node_name != self.node_name;
        // An imported node has no recorded role.
        let changes_role = prior.control_plane.is_some_and(|was| was != is_control_plane);
        changes_host || changes_name || changes_role
    }

    /// Returns the files that a control plane node needs before it joins.
    ///
    /// # Errors
    /// Fails if the node could get other keys or another version than the running nodes have.
    fn key_files(&self, config: &Value) -> Result<Vec<String>, Refusal> {
        let Some(joining) = ControlPlaneAttrs::of(cluster_of(config)).joining() else {
            return Err(self.cannot_join("the other nodes were not read"));
        };
        // The keys in the state may be outdated. An API server that has other keys than the rest
        // rejects their tokens, and cannot decrypt their data.
        if let Some(why) = &joining.obstacle {
            return Err(self.cannot_join(why));
        }
        let declared = Declared::known(cluster_of(config))?;
        // All nodes need it at one path, because the ConfigMap has only one.
        if let Some(path) = &joining.encryption_file
            && encryption_destination(path, declared.encryption_file()) != *path
        {
            return Err(self.cannot_join(&format!(
                "the other nodes have their encryption configuration in {path:?}, where Quorate \
                 writes it only if `apiServer` in `cluster_configuration` declares that path"
            )));
        }
        let encryption_file = declared.managed_encryption_file().or(joining.encryption_file);
        let signer = declared.has_two_generations().then_some(SIGNING_CA);
        let keys = PKI.into_iter().chain(signer).map(str::to_owned).chain(encryption_file);
        Ok(keys.chain(declared.files.into_keys()).chain(declared.captured_files).collect())
    }

    /// Returns a path of the node's own, because several nodes may join through one host at once.
    fn upload_file(&self) -> String {
        format!("{}/kubeadm-upload-{}.yaml", paths::DIR, self.node_name.replace('/', ""))
    }

    /// Plans the steps that join the node. `via` is a control plane node, and `keys` are the
    /// [`JoinAttrs::key_files`], which are empty for a worker.
    fn join(
        &self,
        request: &PlanRequest<'_>,
        via: &Host,
        keys: &[String],
        planned: &mut Planned,
    ) -> Result<(), Refusal> {
        let host = &self.host;
        let is_retry = request.in_flight;
        let is_control_plane = !keys.is_empty();
        let options = Options::read(cluster_of(request.config))?.despite(request.missing);
        let mut steps = vec![restart::until_ready(via), node::gate(host, "join", is_retry)];
        if let Some(version) =
            ControlPlaneAttrs::of(cluster_of(request.config)).kubernetes_version()
        {
            let kubelet = pinned_version(request.proposed).unwrap_or_else(|| version.clone());
            steps.extend(binaries::activate_with_kubelet(host, &version, &kubelet));
        }
        let was_node = is_retry || request.lost.is_some() || request.replaced.is_some();
        steps.push(self.until_ready_for_kubeadm(request)?);

        let rejoin = if was_node { self.rejoin(request, via, is_control_plane) } else { None };
        match &rejoin {
            Some(rejoin) => steps.extend(rejoin.before()),
            // kubeadm rejects the name of a Node that still counts as ready.
            None if was_node => steps.push(node::delete(via, &self.node_name)),
            None => {}
        }
        let registered = self.registered(request, is_control_plane);
        steps.extend(registered.mark_before_join(via));
        if is_control_plane {
            // The ConfigMaps may lack the version or the encryption that the API servers have, and
            // may have settings that are not declared.
            let file = &self.upload_file();
            let upload = ["kubeadm", "init", "phase", "upload-config", "all", "--config", file];
            steps.push(node::write(via, file, Content::Unknown));
            steps.push(node::command(via, &upload));
            steps.push(files::remove(via, file));
        }
        // A rebuild may have begun on this host, and moved to another when it went off. While this
        // file exists, the node counts as new.
        if is_control_plane {
            steps.push(node::command(host, &["rm", "-rf", paths::INIT_CONFIG]));
        }
        // The machine may have been a node before a rotation, and kubeadm keeps the files it finds.
        if was_node && generations::owns_keys(cluster_of(request.config)) {
            steps.push(node::remove_certificates(host));
        }
        for path in keys {
            steps.push(node::write(host, path, Content::Unknown));
        }
        steps.extend(KubeletPatch::of(request.proposed)?.write(host));
        if let Some(serving) = Serving::of(request.proposed, request.config) {
            steps.extend(serving.install(planned));
        }
        steps.push(node::write(host, JOIN_CONFIG, Content::Unknown));
        steps.push(node::write(host, discovery::PATH, Content::Unknown));
        // With one CA in its admin.conf, the join could not reach an API server that has the other.
        if keys.iter().any(|path| path == SIGNING_CA) {
            let phase = ["kubeadm", "join", "phase", "control-plane-prepare", "kubeconfig"];
            steps.push(node::command(host, &[&phase[..], &["--config", JOIN_CONFIG]].concat()));
            steps.push(KubeconfigEdit::OF_CAS.step(host));
        }
        steps.push(node::enable_kubelet(host));
        let has_leftovers = is_retry || rejoin.is_some();
        let skipped = SkippedPhases::of(cluster_of(request.config)).in_procedure(Procedure::Join);
        steps.push(options.kubeadm(host, ["join", JOIN_CONFIG], &skipped, has_leftovers));
        steps.push(node::follow_pod_range(host, &self.node_name));
        steps.push(files::remove(host, discovery::PATH));
        steps.push(files::remove(host, JOIN_CONFIG));
        steps.extend(registered.label_after_setup(via));
        if let Some(rejoin) = rejoin {
            steps.extend(rejoin.after());
            planned.warnings.extend(rejoin.warning());
        }
        if is_control_plane {
            steps.push(restart::until_ready(host));
            let emulation = Emulation::declared(cluster_of(request.config));
            steps.extend(restart::after_setup(host, emulation, is_retry));
        }
        planned.steps = steps;
        Ok(())
    }

    /// Returns the registration of a node that kubeadm sets up, and of any previous one.
    fn registered(&self, request: &PlanRequest<'_>, is_control_plane: bool) -> Registered<'static> {
        let host = self.host.clone().into_host();
        Registered {
            node: NodeHost { name: self.node_name.clone(), host, is_control_plane },
            via: None,
            recorded: request
                .replaced
                .or(request.lost)
                .map_or(Registration::DEFAULT, Registration::of),
            wanted: Registration::of(request.proposed),
            found: None,
        }
    }

    /// Returns `None` if the node takes over the name of another machine or of another role.
    fn rejoin<'a>(
        &'a self,
        request: &PlanRequest<'_>,
        via: &'a Host,
        is_control_plane: bool,
    ) -> Option<Rejoin<'a>> {
        let previous = request.replaced.or(request.lost).unwrap_or(request.proposed);
        if JoinAttrs::read(previous)
            .is_ok_and(|previous| self.differs_from(&previous, is_control_plane))
        {
            return None;
        }
        Some(Rejoin {
            name: &self.node_name,
            host: &self.host,
            via,
            recorded: Registration::of(previous),
            wanted: Registration::of(request.proposed),
        })
    }

    fn until_ready_for_kubeadm(&self, request: &PlanRequest<'_>) -> Result<Step, Refusal> {
        let cluster = cluster_of(request.config);
        let version = ControlPlaneAttrs::of(cluster).joining().and_then(|joining| joining.version);
        let mut node = NewNode::of(cluster, &self.node_name, version)?;
        if let Some(version) = pinned_version(request.proposed) {
            node.pin_kubelet(version);
        }
        node.follow_patch(&KubeletPatch::of(request.proposed)?);
        node.address = node.address.or(JoinAttrs::of(request.config).address());
        let replaced_host = request.replaced.and_then(|replaced| JoinAttrs::of(replaced).host());
        node.has_own_files = request.in_flight
            || replaced_host.is_some_and(|previous| previous.is_same_machine(&self.host));
        Ok(node.gate(&self.host))
    }

    fn cannot_join(&self, why: &str) -> Refusal {
        let detail = format!("{} cannot join: {why}.", self.node_name);
        let help = "Fix that, or apply without this node first, and add it afterward.";
        Diagnostic::error("Node cannot join the cluster", detail).help(help).into()
    }
}

fn unknown_node(config: &Value, host: &Host) -> Refusal {
    let detail = format!("{host} is already a Kubernetes node, but it is not in this state.");
    let mut help =
        "If it belongs to this cluster, import it using its node name as the ID.".to_owned();
    if let Some(found) = Facts::about(config).as_ref().and_then(KubeadmFiles::of) {
        help +=
            &format!("\nIf it belongs to an earlier one that nobody needs, {}", found.removal());
    }
    Refusal::of("host", Diagnostic::error("Host is already a Kubernetes node", detail).help(help))
}

#[cfg(test)]
mod tests {
    use quorate_engine::provider::schema::Role;
    use quorate_engine::world::{Query, WantContent};

    use super::*;
    use crate::testing::host_value;

    #[test]
    fn no_reply_has_the_kubeconfig() {
        let asks = KubeadmJoin
            .look(&Value::object([("host", host_value("node1")), ("node_name", "node1".into())]));
        let [kubeconfig, flags, ..] = &asks[..] else { panic!("{asks:?}") };
        assert!(matches!(kubeconfig.query, Query::File { content: WantContent::Never, .. }));
        assert!(matches!(&flags.query, Query::File { path, .. } if path.ends_with("flags.env")));
    }

    #[test]
    fn host_cannot_choose_the_node_that_is_deleted() {
        let name = JoinAttrs::schema().into_iter().find(|attr| attr.name == "node_name").unwrap();
        assert!(matches!(name.role, Role::Required));
    }
}
