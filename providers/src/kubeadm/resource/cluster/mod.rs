//! `kubeadm_cluster`: the keys and settings of a Kubernetes control plane, sealed in the state.
//!
//! kubeadm and the operator own them. Each apply captures them again if they have changed. With a
//! `control_plane_endpoint`, the resource also runs `kubeadm init` on one node whenever there is no
//! control plane: with the captured keys if there are any. No node is special afterward. The
//! settings are then the declared ones, which new nodes get from here, and running ones from their
//! `kubeadm_node`.
//!
//! The keys are captured and not generated, because kubeadm and operators rotate them. Only a
//! rebuild gets earlier encryption keys: a node that joins must equal the others. See
//! `missing_nodes` for what happens while a node is unreachable, `encryption` for the keys that
//! the configuration declares, and `generations` for those that Quorate has rotated.

mod acceptance;
pub(crate) mod encryption;
mod fixed_settings;
pub mod generations;
mod init;
mod missing_nodes;
mod new_node;
mod plan;
mod unused_etcd;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
    WaitStatus,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Op, Reply, Step};
use serde::{Deserialize, Serialize};

use self::encryption::EncryptionAttrs;
use self::generations::GenerationAttrs;
use super::external_etcd::ControlPlane;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{attributes, record};
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings, Settings};
use crate::kubeadm::api::request;
use crate::kubeadm::commands::node::{self, Options};
use crate::kubeadm::observe::capture::{
    self, CaptureRequest, CaptureSummary, CaptureVerdict, NodeReply, ObservedNode,
};
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs, Inherited};
use crate::kubeadm::spec::emulation::EmulationAttrs;
use crate::kubeadm::spec::encryption_config::layout::KeyLayout;
use crate::kubeadm::spec::keys::{CA, Capture, ControlPlaneKeys, encryption_destination};
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::node_host::{NodeHost, runs_kubernetes};
use crate::kubeadm::spec::paths;
use crate::kubeadm::spec::registration::{FirstNodeAttrs, Registration};
use crate::kubeadm::spec::rotation::AuthorityAttrs;
use crate::{attrs, import_id};

pub(crate) use self::plan::blocked;

/// The name of the resource type.
pub const KIND: &str = "kubeadm_cluster";

record! {
    /// What a plan tells the control plane nodes that join. An `obstacle` keeps them from joining.
    pub(crate) struct Joining {
        version: Option<String>,
        encryption_file: Option<String>,
        obstacle: Option<String>,
    }
}

attributes! {
    /// A control plane.
    pub(crate) struct ControlPlaneAttrs {
        /// The control plane nodes by name. Each is an object with the node's `host` and the
        /// `address` of its API server.
        required nodes: BTreeMap<String, ControlPlane>,
        /// The client URLs of all etcd members.
        required endpoints: Vec<String>,
        /// The Kubernetes version that new nodes get. Defaults to the cluster's, or else kubeadm's.
        optional kubernetes_version: Option<String> = None,
        /// The SHA-256 fingerprints of a CA that you have placed on a node, for `kubeadm init` to
        /// use. A CA that is neither in the state nor in this list is refused.
        optional existing_ca_fingerprints: Option<Vec<String>> = None,
        /// The host of the node through which other nodes join and leave.
        computed via: Option<ManagedHost> [bookkeeping()],
        /// What joining nodes need to know at plan time.
        computed joining: Option<Joining> [volatile()],
        /// The configured nodes, which a refresh queries in place of the stored ones.
        computed queried: Option<BTreeMap<String, ControlPlane>> [volatile()],
        /// The configured files without a content, which a refresh reads from them.
        computed queried_files: Option<Vec<String>> [volatile()],
        /// What those nodes have.
        computed observed: Option<BTreeMap<String, ObservedNode>> [volatile()],
    }
}

attributes! {
    /// The last capture.
    pub(crate) struct Captured {
        /// The Kubernetes cluster's CA certificate, or both during a rotation.
        computed ca_certificate_pem: Option<String>,
        /// The encryption keys that a rebuilt control plane gets, unless any are declared.
        computed captured_encryption: Option<KeyLayout> [bookkeeping()],
        /// The path of the file in which it gets them.
        computed encryption_file: Option<String> [bookkeeping()],
        /// The current and all earlier keys, and the settings, encrypted with age.
        computed sealed_keys: Option<String> [sealed().irreplaceable("the Kubernetes keys")],
        /// The digests of the current keys and settings.
        computed summary: Option<CaptureSummary> [bookkeeping()],
    }
}

/// The resource type `kubeadm_cluster`.
#[derive(Debug)]
pub struct KubeadmCluster;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "The keys and settings of a Kubernetes control plane, and `kubeadm init`.";
    Schema::new(
        KIND,
        0,
        about,
        [
            ControlPlaneAttrs::schema(),
            FirstNodeAttrs::schema(),
            DeclaredAttrs::schema(),
            AuthorityAttrs::schema(),
            EmulationAttrs::schema(),
            Options::schema(),
            Captured::schema(),
            EncryptionAttrs::schema(),
            GenerationAttrs::schema(),
        ]
        .concat(),
    )
});

impl Resource for KubeadmCluster {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        plan::check(config).err().into_iter().collect()
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "An apply captures the keys of a running control plane without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn recover(&self, _config: &Value) -> Result<Option<Value>, Refusal> {
        Ok(None)
    }

    /// A node that was replaced is usually unreachable, and its successor may not be empty.
    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        let nodes = ControlPlaneAttrs::queried(ControlPlaneAttrs::of(config).nodes());
        let files =
            ControlPlaneAttrs::queried_files((!config.is_null()).then(|| captured_files(config)));
        let keys = EncryptionAttrs::queried_keys(encryption::request(&stored, config));
        attrs::with(&stored, [nodes, files, keys])
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let files = ControlPlaneAttrs::of(attrs).queried_files();
        let files = files.unwrap_or_else(|| captured_files(attrs));
        let keys = real_nodes(attrs)
            .into_values()
            .map(|node| request::ask(&node.host, &CaptureRequest(files.to_vec())));
        keys.chain(encryption::look(attrs)).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let (of_keys, of_encryption) = replies.split_at(replies.len() / 2);
        let observed = observe(real_nodes(attrs).into_keys(), of_keys);
        Seen::Present(attrs::with(
            &encryption::seen(attrs, of_encryption),
            [
                ControlPlaneAttrs::observed(observed),
                ControlPlaneAttrs::queried(None),
                ControlPlaneAttrs::queried_files(None),
            ],
        ))
    }

    /// The stored nodes have the captured keys and settings, and all others are empty.
    fn expected(&self, stored: Value) -> Value {
        let cluster = ControlPlaneAttrs::of(&stored);
        let joined = cluster.nodes().unwrap_or_default();
        let etcd_servers = cluster.endpoints().unwrap_or_default().join(",");
        let captured = Captured::of(&stored).summary();
        let mut observed = BTreeMap::new();
        for (name, node) in real_nodes(&stored) {
            let has_joined = joined.values().any(|old| old.host.is_same_machine(&node.host));
            let expected = match &captured {
                Some(summary) if has_joined => ObservedNode::joined(summary, &etcd_servers),
                _ => ObservedNode::empty(),
            };
            observed.insert(name, expected);
        }
        let api_servers = observed.iter().filter(|(_, node)| node.has_api_server());
        let stored = encryption::expected(&stored, api_servers.map(|(name, _)| name.clone()));
        attrs::with(
            &stored,
            [
                ControlPlaneAttrs::observed(observed),
                ControlPlaneAttrs::queried(None),
                ControlPlaneAttrs::queried_files(None),
            ],
        )
    }

    /// Nothing is captured yet, so all nodes are empty.
    fn expected_of_new(&self, config: &Value) -> Seen {
        Seen::Present(self.expected(config.clone()))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        plan::plan(request)
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    /// The objects of the nodes remove their files.
    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn check_replace(&self, _prior: &Value) -> Result<Vec<Diagnostic>, Refusal> {
        let detail = "This would discard the earlier keys, which older snapshots need.";
        Err(Diagnostic::error("Cannot replace the keys of the control plane", detail).into())
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        let prior = request.prior.unwrap_or(Value::NULL);
        let after = encryption::realize(after, &prior, env)?;
        let cluster = ControlPlaneAttrs::read(&after)?;
        // A plan that runs `kubeadm init` records that node as `via`.
        let initializes = steps.iter().any(node::sets_up_node);
        let via = cluster.nodes.iter().find(|(_, node)| Some(&node.host) == cluster.via.as_ref());
        if initializes && let Some((name, first_node)) = via {
            // With captured keys, the existing nodes, kubeconfigs and tokens stay valid. Without
            // them, kubeadm generates new ones.
            let declared = Declared::of(&after)?;
            let keys = unseal(&prior, env)?.map(|capture| keys_for_rebuild(capture, &declared));
            let encryption = keys.as_ref().and_then(|keys| keys.encryption.as_ref());
            let encryption_file = encryption.map(|encryption| encryption.path.as_str());
            let settings = plan::initial_settings(&request.config, &prior, name, encryption_file)?;
            let mut files = keys.as_ref().map(ControlPlaneKeys::files_of_node).unwrap_or_default();
            files.extend(declared.texts());
            files.extend(encryption::file_for(&steps, &after, env)?);
            let cri_socket = Options::of(&after).cri_socket();
            let registration = Registration::of_first_node(&request.config, name);
            let facts = plan::facts(&request.config, name);
            let node = NodeSettings {
                name: Some(name),
                advertise_address: first_node.address.as_deref(),
                cri_socket: cri_socket.as_deref(),
                taints: registration.taints(),
                kubelet_flags: registration.flags_of_new_node(
                    true,
                    first_node.address.as_deref(),
                    facts,
                ),
                patches: KubeletPatch::of_first_node(&request.config, name)?.directory(),
            };
            let etcd = ExternalEtcd::new(cluster.endpoints);
            let config = settings.init_config_with_token(&node, &etcd, &init::token()?);
            files.insert(paths::INIT_CONFIG.into(), config);
            node::fill(&mut steps, &files)?;
        }
        // `seal_results` adds to the earlier keys.
        let after =
            attrs::with(&after, [Captured::sealed_keys(Captured::of(&prior).sealed_keys())]);
        Ok(Realized { after: generations::realize(after, &prior, env)?, steps })
    }

    /// Seals the keys and settings that the capture's wait has read, along with the earlier keys,
    /// which older snapshots may need. Without such replies, the object stays as it is.
    fn seal_results(
        &self,
        after: Value,
        replies: &[Vec<Reply>],
        env: &dyn Env,
    ) -> Result<Value, Diagnostic> {
        let after = encryption::seal_results(after, replies, env)?;
        let mut nodes: Vec<NodeReply> =
            replies.iter().flatten().filter_map(NodeReply::of).collect();
        // See `capture::level_versions`.
        nodes.sort_by_key(|node| capture::release_order(&node.version()));
        // The wait has checked that the nodes agree, so any node with settings stands for all.
        let read = nodes
            .into_iter()
            .find_map(|node| Some((node.observed().summary, node.keys, node.settings?)));
        let Some((mut summary, mut keys, settings)) = read else { return Ok(after) };
        // ConfigMaps that differ from the declared settings are drift, and no reason to capture.
        if is_managed(&after) {
            summary.settings = None;
        }
        if encryption::is_declared(&after) {
            summary.omit_encryption();
            keys.encryption = None;
        }
        let previous = unseal(&after, env)?;
        if let Some(previous) = &previous {
            generations::keep_owned_keys(previous, &mut keys, &mut summary);
        }
        let mut capture = Capture::after(previous, keys, settings);
        let after = generations::take_over(after, &mut capture)?;
        let sealed = capture.seal(env)?;
        let keys = capture.for_recovery().keys;
        let layout = keys.encryption.as_ref().map(|encryption| KeyLayout::of(&encryption.config));
        let captured = [
            Captured::ca_certificate_pem(keys.pki.get(CA).cloned()),
            Captured::captured_encryption(layout),
            Captured::encryption_file(keys.encryption.map(|encryption| encryption.path)),
            Captured::sealed_keys(sealed),
            Captured::summary(summary),
        ];
        Ok(attrs::with(&after, captured))
    }
}

/// The waits that create and capture a control plane.
#[derive(Serialize, Deserialize)]
pub(crate) enum ClusterWait {
    /// etcd has no data of a Kubernetes cluster.
    UnusedEtcd,
    /// The first node's kubeadm accepts the declared settings.
    SettingsAccepted,
    /// The API server of the first node is ready.
    FirstApiServer,
    /// This endpoint reaches the API server.
    Endpoint(String),
    /// The nodes have returned their encryption keys.
    KeysAreRead,
    /// The nodes have returned their keys and settings, and agree on them.
    Capture,
}

/// Evaluates a wait of the planned control plane `after`.
pub(crate) fn wait_status(
    wait: ClusterWait,
    after: &Value,
    step: &Step,
    replies: &[Reply],
) -> WaitStatus {
    match wait {
        ClusterWait::UnusedEtcd => unused_etcd::status(replies),
        ClusterWait::SettingsAccepted => match Declared::of(after) {
            Ok(declared) => acceptance::status(&declared, replies),
            Err(refusal) => WaitStatus::Failed(refusal.diagnostic.detail.clone()),
        },
        ClusterWait::FirstApiServer => init::api_server_status(step, replies),
        ClusterWait::Endpoint(endpoint) => init::endpoint_status(&endpoint, replies),
        ClusterWait::KeysAreRead => encryption::reading_status(replies),
        ClusterWait::Capture => capture_status(after, step, replies),
    }
}

fn capture_status(after: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
    let Op::Await { asks, .. } = &step.op else { return WaitStatus::unevaluated() };
    let Some(mut nodes) = observe(asks.iter().map(|ask| ask.host.to_string()), replies) else {
        return WaitStatus::Pending("a host's reply is incomplete".to_owned());
    };
    if declared_version(after).is_some() {
        capture::level_versions(&mut nodes);
    }
    omit_declared_keys(after, &mut nodes, &mut None);
    // The nodes must agree before their replies are sealed. Compared with no earlier capture,
    // nodes that agree are `Pending`, and `Captured` means that there is nothing to capture.
    match CaptureVerdict::of(&nodes, None) {
        CaptureVerdict::Pending(..) => WaitStatus::Met,
        CaptureVerdict::Blocked(why) => WaitStatus::Pending(why),
        CaptureVerdict::Captured => WaitStatus::Failed("no node has an API server".to_owned()),
    }
}

/// Returns true if Quorate runs kubeadm for this control plane.
pub fn is_managed(object: &Value) -> bool {
    DeclaredAttrs::of(object).control_plane_endpoint().is_some()
}

/// Returns the lifetime of the certificates that Quorate has kubeadm issue, if it runs kubeadm.
pub fn certificate_lifetime(object: &Value) -> Option<time::Duration> {
    if !is_managed(object) {
        return None;
    }
    Some(Declared::of(object).ok()?.certificate_lifetime())
}

/// Returns true if a control plane that Quorate would have to rebuild has no captured keys.
pub fn lacks_keys(object: &Value) -> bool {
    let has_nodes = !real_nodes(object).is_empty();
    is_managed(object) && has_nodes && Captured::of(object).sealed_keys().is_none()
}

/// Returns the paths of the files that an object captures besides the keys.
pub(crate) fn captured_files(object: &Value) -> Vec<String> {
    Declared::of(object).map(|declared| declared.captured_files).unwrap_or_default()
}

/// Returns the `kubernetes_version` of an object, without a `v`.
fn declared_version(object: &Value) -> Option<String> {
    Some(ControlPlaneAttrs::of(object).kubernetes_version()?.trim_start_matches('v').to_owned())
}

/// Leaves the keys that `object` declares out of a comparison. They are drift, and not captured.
pub(crate) fn omit_declared_keys(
    object: &Value,
    nodes: &mut BTreeMap<String, ObservedNode>,
    captured: &mut Option<CaptureSummary>,
) {
    generations::omit_owned_keys(object, nodes, captured);
    if encryption::is_declared(object) {
        let summaries = nodes.values_mut().map(|node| &mut node.summary).chain(captured);
        summaries.for_each(CaptureSummary::omit_encryption);
    }
}

/// Returns the keys that a rebuilt control plane gets, with the paths at which it gets them.
fn keys_for_rebuild(capture: Capture, declared: &Declared) -> ControlPlaneKeys {
    let mut keys = capture.for_recovery().keys;
    if let Some(encryption) = &mut keys.encryption {
        encryption.path = encryption_destination(&encryption.path, declared.encryption_file());
    }
    keys
}

/// Returns the declared settings of an object for a new node that gets these `keys`. Of the
/// `captured` settings, only the cgroup driver is used.
///
/// # Errors
/// Fails if the captured Kubernetes version is not supported.
pub(crate) fn declared_settings(
    object: &Value,
    keys: &ControlPlaneKeys,
    captured: &Settings,
) -> Result<Settings, Refusal> {
    let version =
        declared_version(object).or_else(|| Some(Captured::of(object).summary()?.version));
    Declared::of(object)?.settings(&Inherited {
        version: &version.unwrap_or_default(),
        encryption_file: keys.encryption.as_ref().map(|encryption| encryption.path.as_str()),
        cgroup_driver: captured.cgroup_driver(),
    })
}

/// Returns the nodes to query, without directory hosts.
pub(crate) fn real_nodes(object: &Value) -> BTreeMap<String, ControlPlane> {
    let nodes =
        ControlPlaneAttrs::of(object).queried().or_else(|| ControlPlaneAttrs::of(object).nodes());
    nodes.into_iter().flatten().filter(|(_, node)| runs_kubernetes(&node.host)).collect()
}

/// Returns the nodes that an object lists, without directory hosts.
pub(crate) fn node_hosts(object: &Value) -> Vec<NodeHost> {
    let nodes = real_nodes(object).into_iter();
    nodes
        .map(|(name, node)| NodeHost { name, host: node.host.into_host(), is_control_plane: true })
        .collect()
}

/// Leaves out the nodes on missing hosts. Returns `None` if any other reply is not one to
/// a [`CaptureRequest`].
fn observe(
    names: impl Iterator<Item = String>,
    replies: &[Reply],
) -> Option<BTreeMap<String, ObservedNode>> {
    let answered = names.zip(replies).filter(|(_, reply)| **reply != Reply::HostMissing);
    answered.map(|(name, reply)| Some((name, NodeReply::of(reply)?.observed()))).collect()
}

/// Decrypts the capture of an object, if it has one.
pub(crate) fn unseal(object: &Value, env: &dyn Env) -> Result<Option<Capture>, Diagnostic> {
    Captured::of(object).sealed_keys().map(|sealed| Capture::unseal(&sealed, env)).transpose()
}

/// What a cluster whose endpoint is the address of its only node needs for a second one.
pub const SECOND_NODE: &str = "A second node adds availability only with an endpoint that outlives \
    the first: a load balancer, a DNS name or a virtual IP. See docs/adopt-kubernetes.md, \"Give a \
    single node an endpoint\".";
