//! Keeps `kubeadm init` from generating new keys for the data of an existing cluster.

use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Step};

use super::ClusterWait;
use crate::etcd_api::{self, Call, Credentials};
use crate::kube_formats::kubeadm_config::ExternalEtcd;

const IN_USE: &str = "etcd has the data of a Kubernetes cluster whose keys are not in the state. Copy a \
    backup of them to /etc/kubernetes/pki on this node. If they are lost, run `kubeadm init phase \
    certs ca` there: no existing node, kubeconfig or token will work";

/// Queries the members as the API server of `host` will.
pub(super) fn gate(host: &Host, endpoints: &[String]) -> Step {
    let ExternalEtcd { ca_file, cert_file, key_file, .. } = ExternalEtcd::new(Vec::new());
    let client = Credentials { ca_file, cert_file, key_file, has_untrusted_ca: false };
    let asks = endpoints.iter().map(|url| client.ask(host, Call::KubeadmConfig, url)).collect();
    let condition = ClusterWait::UnusedEtcd.into();
    let what = "etcd reports no Kubernetes cluster".to_owned();
    let limit = Duration::from_secs(60);
    Step::on(host, Op::Await { condition, what, asks, progress: Vec::new(), limit, retry: None })
}

/// Evaluates the [`gate`]. The read is linearizable, so one response is enough.
pub(super) fn status(replies: &[Reply]) -> WaitStatus {
    let responses = replies.iter().map(|reply| etcd_api::has_key(Some(reply)));
    // The first member that responded decides. A failed query does not show that etcd is unused.
    let has_cluster = responses.reduce(Result::or).unwrap_or_else(|| etcd_api::has_key(None));
    match has_cluster {
        Ok(false) => WaitStatus::Met,
        Ok(true) => WaitStatus::Failed(IN_USE.to_owned()),
        Err(why) => WaitStatus::Pending(format!("etcd {why}")),
    }
}
