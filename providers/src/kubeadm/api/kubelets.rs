//! Whether an API server reaches the kubelets, as it must for `kubectl logs` and `kubectl exec`.

use quorate_engine::world::{Reply, join_all};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::client::get_own;
use super::paging;
use super::response::{elements, why_unusable};
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};
use crate::kubelet::failure_log::plain;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const SIGNER: (&str, &str) = ("spec.signerName", "kubernetes.io%2Fkubelet-serving");
/// The number of kubelets that are asked at once.
const BATCH: usize = 8;
/// A kubelet that does not answer costs a whole timeout, and a finding names only so many.
const ENOUGH_FAILURES: usize = 3;

/// A kubelet that the API server cannot use.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnreachableKubelet {
    /// The name of its node.
    pub node: String,
    /// The API server's error.
    pub why: String,
    /// The name of the kubelet's request for a serving certificate, if nobody has approved that.
    pub pending_request: Option<String>,
}

/// Asks the kubelets of these `nodes` for their health, through the API server of the caller.
pub(super) async fn find_unreachable(
    caller: &Caller,
    nodes: &[String],
) -> Result<Vec<UnreachableKubelet>, String> {
    let files = [MANIFEST.to_owned(), ADMIN_CONF.to_owned()];
    let caller = &caller.with_files(&files).await.map_err(|error| error.detail)?;
    let mut unreachable = Vec::new();
    for batch in nodes.chunks(BATCH) {
        for result in join_all(batch.iter().map(|node| try_kubelet(caller, node))).await {
            unreachable.extend(result?);
        }
        if unreachable.len() >= ENOUGH_FAILURES {
            break;
        }
    }
    if unreachable.is_empty() {
        return Ok(unreachable);
    }
    // Otherwise the silence was that of the API server, and says nothing about a kubelet.
    let pending = paging::list(|path| get_own(caller, path), REQUESTS, Some(SIGNER), if_pending);
    let pending: Vec<PendingRequest> = pending.await?.into_iter().flatten().collect();
    for kubelet in &mut unreachable {
        let user = format!("system:node:{}", kubelet.node);
        let own = pending.iter().filter(|request| request.user == user);
        // A kubelet that has restarted waits only for its latest request.
        let latest = own.max_by_key(|request| &request.created);
        kubelet.pending_request = latest.map(|request| request.name.clone());
    }
    Ok(unreachable)
}

async fn try_kubelet(caller: &Caller, node: &str) -> Result<Option<UnreachableKubelet>, String> {
    let path = format!("/api/v1/nodes/{node}/proxy/healthz");
    let why = match get_own(caller, path).await.map_err(|error| error.detail)? {
        // The Node object may have been deleted since it was listed.
        Reply::Http { status: 200 | 404, .. } => return Ok(None),
        reply => plain(&why_unusable(&reply)),
    };
    Ok(Some(UnreachableKubelet { node: node.to_owned(), why, pending_request: None }))
}

struct PendingRequest {
    name: String,
    /// Who has made it. The API server sets this.
    user: String,
    /// The time in RFC 3339, which sorts as text.
    created: String,
}

fn if_pending(request: &Json) -> Option<PendingRequest> {
    let text = |field: &Json| field.as_str().map(str::to_owned);
    // The name ends up in a command, and a kubelet may choose almost any.
    let name = text(&request["metadata"]["name"]).filter(|it| crate::rules::is_subdomain(it))?;
    if elements(&request["status"]["conditions"]).next().is_some() {
        return None;
    }
    let created = text(&request["metadata"]["creationTimestamp"])?;
    Some(PendingRequest { name, user: text(&request["spec"]["username"])?, created })
}
