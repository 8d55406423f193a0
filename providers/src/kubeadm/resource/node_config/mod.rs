//! `kubeadm_node`: keeps a node's control plane components, kubelet configuration and kubeadm
//! certificates as the configuration declares them.
//!
//! `kubeadm_cluster` and `kubeadm_join` set a node up with the declared settings. This resource
//! then follows "Reconfiguring a kubeadm cluster" (kubernetes.io). A changed setting, drift and a
//! renewal all take the same [`steps`]: back up, regenerate with kubeadm's phases, restart, wait,
//! and roll back on failure.
//!
//! Each node is an object of its own, so that the state says which nodes have a setting, and so
//! that an unreachable node holds back no other.

pub(crate) mod config_file;
mod encryption;
pub(crate) mod installation;
mod keys;
mod plan;
pub(crate) mod soak;
mod steps;
pub(crate) mod upgrade_stages;
pub(crate) mod version_checks;
pub(crate) mod versions;
pub(crate) mod waits;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, IssuedCertificate, PlanRequest, Planned, RealizeRequest, Realized,
    Refusal, Resource, Seen,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply, Step};
use quorate_transport::script::is_set_by_kubelet_flag;

use self::versions::WantedVersions;
use super::join::{self, RENEW_ONLY};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::kube_formats::pod::loopback_client_url;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::observe::condition::{NodeCondition, RunningNode};
use crate::kubeadm::observe::drift::{self, NodeDrift};
use crate::kubeadm::observe::health::NodeState;
use crate::kubeadm::observe::reading::{Reading, ReadingRequest, Versions};
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs};
use crate::kubeadm::spec::emulation::EmulationAttrs;
use crate::kubeadm::spec::kubelet_patch::KubeletPatchAttrs;
use crate::kubeadm::spec::kubelet_version::{self, KubeletVersionAttrs};
use crate::kubeadm::spec::node_host::runs_kubernetes;
use crate::kubeadm::spec::pool::PoolAttrs;
use crate::kubeadm::spec::registration::KubeletFlags;
use crate::kubeadm::spec::rotation::AuthorityAttrs;
use crate::kubeadm::turn::order::{NodeAttempt, Precedence};
use crate::{attrs, import_id, rules};

attributes! {
    /// A node.
    pub(crate) struct NodeAttrs {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The node name.
        required node_name: String [validated_by(rules::no_node_name)],
        /// The IP address of the node's API server. Null for a worker.
        optional address: Option<String> = None,
        /// The IP addresses of the other API servers, by the name of their host. One of them must
        /// be ready while this node's API server restarts.
        optional other_api_servers: BTreeMap<String, String> = [],
        /// The client URLs of all etcd members. A worker needs none.
        optional endpoints: Vec<String> = [],
        /// If true, the node runs a stacked member, which its API server uses instead.
        optional stacked: Option<bool> = None,
        /// The Kubernetes version, whose binaries must be staged. A node that is behind is
        /// upgraded.
        optional kubernetes_version: Option<String> = None,
        /// The `checksums` of the kubelet's `data.kubernetes_release`. A node that has other
        /// binaries of the version, such as those of packages, gets the staged ones.
        optional binary_checksums: Given<Option<BTreeMap<String, String>>> = None,
        /// The container runtime socket. Set this if kubeadm cannot detect it.
        optional cri_socket: Option<String> = None,
        /// The `kubelet_flags` of the node's `kubeadm_join`. As in the kubelet, they take
        /// precedence over `kubelet_configuration`.
        optional kubelet_flags: Option<KubeletFlags> [write_only()] = None,
        /// The `kubeadm_cluster`, which has any declared encryption keys, and any rotated keys.
        optional cluster: Given<Option<Value>> [write_only().may_be_sensitive()] = None,
        /// What undoes the changes that were made outside of Quorate, by the part that they affect.
        computed drift: Option<BTreeMap<String, Vec<String>>>,
        /// What the node has that is not declared. Null until kubeadm has set it up.
        computed running: Option<RunningNode> [bookkeeping()],
        /// While the node is `stacked`, `etcd.local` of kubeadm's ConfigMap, as JSON.
        computed local_etcd: Option<String> [bookkeeping()],
        /// The client certificate that a rotation has last given the kubelet, and the CAs after it.
        computed kubelet_certificate_pem: Option<String> [bookkeeping()],
        /// What the refresh has found.
        computed condition: Option<NodeCondition> [volatile()],
        /// The configured settings as JSON, which a refresh has kubeadm check.
        computed queried: Option<String> [volatile()],
    }
}

impl NodeAttrs {
    /// Returns the client URLs that the node's API server uses.
    fn etcd_servers(&self) -> Vec<String> {
        match (&self.address, self.stacked) {
            (Some(address), Some(true)) => vec![loopback_client_url(address).to_owned()],
            _ => self.endpoints.clone(),
        }
    }

    /// Returns true if a declared flag gives this node its own value for a field of the kubelet's
    /// configuration, which all nodes share. That is no override by somebody else.
    fn has_flag_for(&self, field: &str) -> bool {
        let flags = self.kubelet_flags.iter().flatten();
        let arguments = Vec::from_iter(flags.map(|(name, value)| format!("--{name}={value}")));
        is_set_by_kubelet_flag(&arguments, field)
    }
}

/// Returns true for the object of a control plane node that kubeadm has set up.
pub(crate) fn has_api_server(object: &Value) -> bool {
    let node = NodeAttrs::of(object);
    node.address().is_some() && node.running().is_some()
}

/// Returns the state in which a refresh has found a node.
pub(crate) fn state_of(object: &Value) -> NodeState {
    let node = NodeAttrs::of(object);
    node.condition().unwrap_or(NodeCondition::HEALTHY).state(node.running().is_some())
}

/// Returns the place of a refreshed node among those that get new settings.
pub(crate) fn precedence(object: &Value) -> Precedence {
    let condition = NodeAttrs::of(object).condition().unwrap_or(NodeCondition::HEALTHY);
    let is_resumed = !condition.unfinished.is_empty() || condition.upgrade.is_unfinished;
    let is_broken = condition.failing().iter().any(|part| !part.is_shared());
    Precedence::of(NodeAttempt::resumed_if(is_resumed), condition.is_unready, is_broken)
}

/// Returns true if a refresh has found that the node's API server is not ready.
pub(crate) fn is_unready(object: &Value) -> bool {
    NodeAttrs::of(object).condition().is_some_and(|condition| condition.is_unready)
}

/// Returns true if a refresh has found a change that an earlier run has left unfinished.
pub(crate) fn has_unfinished_change(object: &Value) -> bool {
    NodeAttrs::of(object).condition().is_some_and(|condition| !condition.unfinished.is_empty())
}

/// Returns the cgroup driver in the configuration of a node's kubelet.
pub(crate) fn cgroup_driver(object: &Value) -> Option<String> {
    NodeAttrs::of(object).running()?.cgroup_driver
}

/// The resource type `kubeadm_node`.
#[derive(Debug)]
pub struct KubeadmNode;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "The settings and certificates of a node that kubeadm has set up.";
    Schema::new(
        "kubeadm_node",
        0,
        about,
        [
            NodeAttrs::schema(),
            DeclaredAttrs::schema(),
            AuthorityAttrs::schema(),
            EmulationAttrs::schema(),
            KubeletPatchAttrs::schema(),
            KubeletVersionAttrs::schema(),
            PoolAttrs::schema(),
        ]
        .concat(),
    )
});

impl Resource for KubeadmNode {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let endpoint = Names::<DeclaredAttrs>::control_plane_endpoint;
        if attrs::is_empty(config, endpoint) {
            return vec![attrs::invalid(endpoint, format!("A node requires `{endpoint}`."))];
        }
        check_settings(config).err().into_iter().collect()
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A plan compares a running node with the configuration without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn recover(&self, _config: &Value) -> Result<Option<Value>, Refusal> {
        Ok(None)
    }

    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        // Nothing is configured for a node that is removed, or only renewed.
        if config.is_null() {
            return stored;
        }
        let wanted = Declared::known(config).ok();
        let queried = wanted.and_then(|wanted| serde_json::to_string(&wanted).ok());
        attrs::with(&stored, [NodeAttrs::queried(queried)])
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Some(host) = NodeAttrs::of(attrs).host() else { return Vec::new() };
        if !runs_kubernetes(&host) {
            return Vec::new();
        }
        refresh_request(attrs).map(|request| request.with_health(&host)).unwrap_or_default()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let unchanged = attrs::with(attrs, [NodeAttrs::queried(None)]);
        let Some(request) = refresh_request(attrs) else { return Seen::Present(unchanged) };
        let Some(reading) = Reading::with_health(replies) else {
            return Seen::Present(unchanged);
        };
        let (drift, condition) = drift::of(&request, &reading);
        let recorded = NodeAttrs::of(attrs).running();
        // The host was reinstalled. But only an object that is present tells the plan of an error.
        if recorded.is_some() && !reading.is_set_up && condition.rejection.is_none() {
            return Seen::Absent;
        }
        let running = if condition.is_stopped { recorded } else { reading.running_since(recorded) };
        let seen =
            [NodeAttrs::drift(drift), NodeAttrs::running(running), NodeAttrs::condition(condition)];
        let is_stacked = NodeAttrs::of(attrs).stacked() == Some(true);
        let local_etcd = reading.local_etcd().filter(|_| is_stacked).map(NodeAttrs::local_etcd);
        Seen::Present(attrs::with(&unchanged, seen.into_iter().chain(local_etcd)))
    }

    fn expected(&self, stored: Value) -> Value {
        let healthy = [
            NodeAttrs::drift(NodeDrift::new()),
            NodeAttrs::condition(NodeCondition::HEALTHY),
            NodeAttrs::queried(None),
        ];
        attrs::with(&stored, healthy)
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        plan::plan(request)
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        encryption::fill(&mut steps, &request.config, env)?;
        let after = keys::realize(after, &mut steps, &request.config, env)?;
        Ok(Realized { after, steps })
    }

    fn certificates(&self, addr: &InstanceAddr, object: &Value) -> Vec<IssuedCertificate> {
        let issued = NodeAttrs::of(object).kubelet_certificate_pem();
        issued.into_iter().filter_map(|pem| join::record_of(addr, &pem)).collect()
    }

    /// `kubeadm_join` removes the node. Its components read the declared files until then, so
    /// `kubeadm/plan/secret_files.rs` deletes those that are secret.
    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    /// `-replace` renews the certificates.
    fn renews_in_place(&self) -> bool {
        true
    }

    fn recorded_config(
        &self,
        object: &Value,
        _seen: &Value,
        _used: &[Value],
    ) -> Result<Option<Value>, Diagnostic> {
        let is_control_plane = NodeAttrs::of(object).address().is_some();
        Ok(is_control_plane.then(|| attrs::with(object, [(RENEW_ONLY, true.into())])))
    }

    /// The last step of every change reads the node again.
    fn finish(&self, after: Value, _steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        let Some(reading) = replies.iter().flatten().rev().find_map(Reading::of) else {
            return after;
        };
        attrs::with(&after, [NodeAttrs::running(reading.running())])
    }
}

fn check_settings(config: &Value) -> Result<(), Refusal> {
    Declared::check(config)?;
    check_pinned_version(config)?;
    let minor = WantedVersions::of(config).and_then(|wanted| minor_of(wanted.kubelet()));
    Declared::of(config)?.check_kubelet_patch(minor)?;
    keys::check(config)?;
    encryption::check(config)
}

fn check_pinned_version(config: &Value) -> Result<(), Refusal> {
    let Some(pinned) = kubelet_version::pinned_version(config) else { return Ok(()) };
    let is_set = |name| !attrs::is_empty(config, name);
    if is_set(Names::<NodeAttrs>::address) || !is_set(Names::<NodeAttrs>::kubernetes_version) {
        let detail = "`kubelet_version` is for a worker with a `kubernetes_version`.".to_owned();
        return Err(attrs::invalid(Names::<KubeletVersionAttrs>::kubelet_version, detail));
    }
    let cluster = versions::wanted_version(config);
    cluster.map_or(Ok(()), |cluster| kubelet_version::check(&pinned, &cluster))
}

/// Returns the request that refreshes an object, or `None` if a part of it is unknown.
fn refresh_request(object: &Value) -> Option<ReadingRequest> {
    let node = NodeAttrs::of(object);
    let recorded = Declared::known(object).ok()?;
    let configured = node.queried().and_then(|json| serde_json::from_str(&json).ok());
    let wanted = configured.unwrap_or_else(|| recorded.clone());
    let settings = Some(Versions { recorded, wanted });
    Some(ReadingRequest { name: node.node_name()?, address: node.address(), settings })
}
