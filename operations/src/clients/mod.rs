//! Gives clients access to a cluster in the state. Changes neither the state nor the members.

mod access;
mod certificate;
mod etcdctl;

pub use access::{locked_out, newest_certificates, trusted_cas};
pub use certificate::{ClientCertificate, ClientName, certificate_status, issue};
pub use etcdctl::etcdctl_script;

use quorate_providers::etcd::ManagedCluster;

/// Returns the client URLs of a cluster's voting members, separated by commas.
pub fn endpoints(cluster: &ManagedCluster) -> String {
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    voters.map(|member| &*member.client_url).collect::<Vec<_>>().join(",")
}
