//! Whether Kubernetes works on a node, and which [`NodeState`] it is in. This one observation
//! serves `status`, plans, the check of a saved plan, and the `gate` between the nodes of a
//! rollout.
//!
//! It needs only the node's host: the node's name, its role, the endpoint and the credentials all
//! come from the files there. So it is the same without a state, and no other host can delay it.

mod evidence;
pub(crate) mod gate;
mod leases;
pub mod nodes;
pub(crate) mod observe;
pub(crate) mod probes;
mod state;
mod unfinished;
mod unready_node;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::world::{Ask, Host, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::kubeadm::api::response::why_unusable;
use crate::kubeadm::api::{client, request};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::ANONYMOUS_PROBES;
use crate::kubeadm::spec::paths::ADMIN_CONF;

pub(crate) use self::observe::{CONTROLLER_MANAGER_CONF, Purpose};
pub(crate) use self::state::NodeSigns;
pub use self::state::NodeState;
pub use self::unfinished::UnfinishedChanges;
pub(crate) use self::unready_node::explain_node;

/// How long a report in the API may still be about the previous process. The controller manager
/// marks a silent node after 50 seconds (`--node-monitor-grace-period`).
const UNTIL_REPORTS_ARE_CURRENT: Duration = Duration::from_secs(60);

/// Something that has to work on a node. A part can be the cause of a failure of a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NodePart {
    /// The kubelet responds.
    Kubelet,
    /// The node's API server passes its probes, and the kubelet finds it ready.
    ApiServer,
    /// The control plane endpoint answers from the node.
    Endpoint,
    /// Like [`NodePart::ApiServer`], and its credentials would let it lead.
    ControllerManager,
    /// Like [`NodePart::ControllerManager`].
    Scheduler,
    /// The Node object is ready, or only lacks a CNI that nobody has installed.
    Node,
    /// The Node object reports no pressure on its disk, memory or process IDs.
    Resources,
    /// The controller manager of some node renews the lease.
    Controllers,
    /// The scheduler of some node renews the lease.
    Scheduling,
}

/// A set of parts.
pub type Parts = BTreeSet<NodePart>;

impl NodePart {
    /// All parts, in order.
    pub const ALL: [NodePart; 9] = [
        NodePart::Kubelet,
        NodePart::ApiServer,
        NodePart::Endpoint,
        NodePart::ControllerManager,
        NodePart::Scheduler,
        NodePart::Node,
        NodePart::Resources,
        NodePart::Controllers,
        NodePart::Scheduling,
    ];

    /// Returns its name in messages, in JSON and in attributes.
    pub fn name(self) -> &'static str {
        match self {
            NodePart::Kubelet => "kubelet",
            NodePart::ApiServer => Component::ApiServer.name(),
            NodePart::Endpoint => "endpoint",
            NodePart::ControllerManager => Component::ControllerManager.name(),
            NodePart::Scheduler => Component::Scheduler.name(),
            NodePart::Node => "node",
            NodePart::Resources => "resources",
            NodePart::Controllers => "controllers",
            NodePart::Scheduling => "scheduling",
        }
    }

    /// Returns the part with this [name](NodePart::name).
    pub fn named(name: &str) -> Option<NodePart> {
        NodePart::ALL.into_iter().find(|part| part.name() == name)
    }

    /// Returns true if the part belongs to the cluster, so that its failure says nothing about the
    /// node that observes it.
    pub fn is_shared(self) -> bool {
        matches!(self, NodePart::Endpoint | NodePart::Controllers | NodePart::Scheduling)
    }

    /// Returns the part that stands for a component's process.
    pub(crate) fn of(component: Component) -> NodePart {
        match component {
            Component::ApiServer => NodePart::ApiServer,
            Component::ControllerManager => NodePart::ControllerManager,
            Component::Scheduler => NodePart::Scheduler,
        }
    }

    /// Returns the part that stands for a component's lease. API servers elect no leader.
    pub(crate) fn lease_of(component: Component) -> Option<NodePart> {
        match component {
            Component::ApiServer => None,
            Component::ControllerManager => Some(NodePart::Controllers),
            Component::Scheduler => Some(NodePart::Scheduling),
        }
    }
}

/// Whether a part works.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartReadiness {
    /// It does.
    Ready,
    /// It does not, for this reason.
    NotReady(String),
    /// The query failed, for this reason.
    Unknown(String),
}

impl PartReadiness {
    /// Interprets an API server's response to `/readyz`.
    fn of(reply: &Reply) -> PartReadiness {
        match reply {
            Reply::Http { status: 200, .. } => PartReadiness::Ready,
            _ if client::lacks_rbac_rules(reply) => {
                PartReadiness::NotReady("it has not loaded its RBAC rules from etcd".to_owned())
            }
            Reply::Http { status: 401, .. } => {
                PartReadiness::Unknown(format!("it rejects {ADMIN_CONF} with status 401"))
            }
            Reply::Http { status, body } => PartReadiness::NotReady(format!(
                "/readyz returns {}",
                probes::describe(*status, body)
            )),
            Reply::Absent => PartReadiness::NotReady("it is not listening".to_owned()),
            _ => PartReadiness::unknown(reply),
        }
    }

    /// Says why a reply does not have what was asked for.
    fn unknown(reply: &Reply) -> PartReadiness {
        PartReadiness::Unknown(why_unusable(reply))
    }

    /// Returns the reason, if the part is known not to work.
    pub fn failure(&self) -> Option<&str> {
        match self {
            PartReadiness::NotReady(why) => Some(why),
            PartReadiness::Ready | PartReadiness::Unknown(_) => None,
        }
    }
}

/// A cause that no amount of waiting removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastingCause {
    /// The component rejects the kubelet's anonymous probes, so the kubelet will kill it.
    ProbeRejected,
    /// The component starts its work once it is elected, and fails at that.
    ExitsAsLeader,
}

impl LastingCause {
    /// Returns what to do about it.
    pub fn advice(self) -> &'static str {
        match self {
            LastingCause::ProbeRejected => ANONYMOUS_PROBES,
            LastingCause::ExitsAsLeader => {
                "Correct what its log names. A node on standby can have the same fault, which \
                 shows only once that node is elected."
            }
        }
    }
}

/// What is known about one part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartVerdict {
    /// Whether it works.
    pub readiness: PartReadiness,
    /// The cause of its failure, if that is certain.
    pub cause: Option<LastingCause>,
    /// What the host knows about its failure, most telling first. Each is a sentence without its
    /// period.
    pub evidence: Vec<String>,
}

impl From<PartReadiness> for PartVerdict {
    fn from(readiness: PartReadiness) -> PartVerdict {
        PartVerdict { readiness, cause: None, evidence: Vec::new() }
    }
}

impl PartVerdict {
    /// Returns the reason and the best evidence in one line, or `None` if the part works.
    pub fn summary(&self) -> Option<String> {
        let (PartReadiness::NotReady(why) | PartReadiness::Unknown(why)) = &self.readiness else {
            return None;
        };
        Some(match self.evidence.first() {
            Some(fact) => format!("{why}. {fact}"),
            None => why.clone(),
        })
    }
}

/// What a host reports about Kubernetes. It contains no credentials.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeHealth {
    /// The name of its Node object, or `None` if kubeadm has not made the host a node.
    pub name: Option<String>,
    /// The URL of the control plane endpoint.
    pub endpoint: Option<String>,
    /// Whether its API server serves, and will be left running. `None` without a manifest.
    pub api_server: Option<PartReadiness>,
    /// True if a CNI has put its configuration on the host.
    pub has_cni_config: bool,
    /// True while `kubeadm init` has not succeeded on it.
    pub is_initializing: bool,
    /// What earlier runs have left unfinished on it.
    pub unfinished: UnfinishedChanges,
    /// The parts that the node has.
    pub parts: BTreeMap<NodePart, PartVerdict>,
}

/// Observes a node. See [`NodeHealth::of`].
pub fn ask(host: &Host) -> Ask {
    request::ask(host, &Purpose::OneNode)
}

/// Returns the query of [`ask`], if its reply answers `query` too. A gate needs a new one.
pub(crate) fn shared_query(query: &Query) -> Option<Query> {
    let Query::Api { request } = query else { return None };
    match request::of_kind(request)? {
        Purpose::Cluster | Purpose::OneNode => Some(request::query(&Purpose::OneNode)),
        Purpose::Gate => None,
    }
}

impl NodeHealth {
    /// Decodes the reply to [`ask`].
    pub fn of(reply: &Reply) -> Option<NodeHealth> {
        let Reply::Message(bytes) = reply else { return None };
        serde_json::from_slice(bytes).ok()
    }

    /// Returns the parts that are not known to work, for which a later change is not to blame.
    pub fn excused(&self) -> Parts {
        self.parts.keys().copied().filter(|part| !self.works(*part)).collect()
    }

    /// Returns true if a part is known to work.
    pub fn works(&self, part: NodePart) -> bool {
        self.parts.get(&part).is_some_and(|verdict| verdict.readiness == PartReadiness::Ready)
    }
}

/// Converts a timestamp of the API to Unix time.
fn unix_time(field: &Json) -> Option<i64> {
    Some(OffsetDateTime::parse(field.as_str()?, &Rfc3339).ok()?.unix_timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_query_does_not_count_as_not_ready() {
        let http = |status| Reply::Http { status, body: b"".as_slice().into() };
        for reply in [http(401), Reply::failed("timed out"), Reply::Value("no file".into())] {
            assert!(matches!(PartReadiness::of(&reply), PartReadiness::Unknown(_)), "{reply:?}");
        }
        for reply in [http(403), http(500), Reply::Absent] {
            assert!(matches!(PartReadiness::of(&reply), PartReadiness::NotReady(_)), "{reply:?}");
        }
    }
}
