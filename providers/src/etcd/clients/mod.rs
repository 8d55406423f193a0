//! Gives clients access to a cluster in the state. Changes neither the state nor the members.

mod certificate;
mod etcdctl;

pub use certificate::{ClientCertificate, issue};
pub use etcdctl::etcdctl_script;

use quorate_engine::value::Value;

use super::restore::Cluster;
use super::topology::probe;

/// Returns the client URLs of a cluster's voting members, separated by commas.
pub fn endpoints(cluster: &Cluster) -> String {
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    voters.map(|member| &*member.client_url).collect::<Vec<_>>().join(",")
}

/// Returns the client URL of a configured or stored member, or `None` for any other object.
pub fn endpoint(object: &Value) -> Option<String> {
    object.attr("client_url").and_then(|_| probe::client_url(object))
}
