//! The API server as a drain uses it. The simulator has its own, so it runs the same drain.

use hyper::Method;
use quorate_engine::world::{Reply, WorldError};
use quorate_transport::services::Caller;
use serde_json::{Value as Json, json};

use crate::kubeadm::api::client::{self, ApiRoute, Client, get_own};
use crate::kubeadm::api::paging;
use crate::kubeadm::api::response::{object_in, response_body, why_unusable};
use crate::kubeadm::spec::paths::KUBELET_CONF;

/// Sends requests to an API server.
pub trait ApiServer: Sync {
    /// Reads a path.
    fn get(&self, path: String) -> impl Future<Output = Result<Reply, WorldError>> + Send;

    /// Replaces the object at a path.
    fn put(&self, path: &str, object: &Json) -> impl Future<Output = Result<Reply, String>> + Send;

    /// Creates an object at a path.
    fn post(&self, path: &str, object: &Json)
    -> impl Future<Output = Result<Reply, String>> + Send;
}

/// The API server on the caller's host.
impl ApiServer for Caller {
    async fn get(&self, path: String) -> Result<Reply, WorldError> {
        get_own(self, path).await
    }

    async fn put(&self, path: &str, object: &Json) -> Result<Reply, String> {
        send(self, Method::PUT, path, object).await
    }

    async fn post(&self, path: &str, object: &Json) -> Result<Reply, String> {
        send(self, Method::POST, path, object).await
    }
}

async fn send(caller: &Caller, method: Method, path: &str, object: &Json) -> Result<Reply, String> {
    let client = Client::of(caller).await.map_err(|error| error.detail)??;
    client.send(path, (method, object.to_string())).await.map_err(|error| error.detail)
}

/// The API as the kubelet of the caller's host reaches it.
pub(crate) struct AsKubelet<'c>(pub &'c Caller);

impl AsKubelet<'_> {
    async fn send(&self, method: Method, path: &str, object: &Json) -> Result<Reply, String> {
        let reply = client::send_with(self.0, KUBELET_CONF, path, (method, object.to_string()));
        reply.await.map_err(|error| error.detail)
    }
}

impl ApiServer for AsKubelet<'_> {
    async fn get(&self, path: String) -> Result<Reply, WorldError> {
        let route = ApiRoute::Kubeconfig(KUBELET_CONF.to_owned());
        self.0.answer(&client::get(&self.0.host, route, &path).query).await
    }

    async fn put(&self, path: &str, object: &Json) -> Result<Reply, String> {
        self.send(Method::PUT, path, object).await
    }

    async fn post(&self, path: &str, object: &Json) -> Result<Reply, String> {
        self.send(Method::POST, path, object).await
    }
}

/// Reads an object. Returns `None` if it does not exist.
pub(super) async fn read(api: &impl ApiServer, path: String) -> Result<Option<Json>, String> {
    match api.get(path).await.map_err(|error| error.detail)? {
        Reply::Http { status: 404, .. } => Ok(None),
        reply => object_in(&reply).map(Some).ok_or_else(|| why_unusable(&reply)),
    }
}

/// Returns what `keep` takes from each object of a collection.
pub(super) async fn list<T>(
    api: &impl ApiServer,
    collection: &str,
    keep: fn(&Json) -> T,
) -> Result<Vec<T>, String> {
    paging::list(|path| api.get(path), collection, None, keep).await
}

/// (kubernetes.io: "API-initiated Eviction")
pub(crate) async fn evict(
    api: &impl ApiServer,
    namespace: &str,
    name: &str,
    uid: &str,
) -> Result<(), String> {
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "namespace": namespace, "name": name },
        "deleteOptions": { "preconditions": { "uid": uid } },
    });
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
    match api.post(&path, &eviction).await? {
        // The pod is gone, or its name has passed to another one.
        Reply::Http { status: 404 | 409, .. } => Ok(()),
        // The wait names the budget.
        Reply::Http { status: 429, body } if is_due_to_budget(&body) => Ok(()),
        reply => match response_body(&reply) {
            Ok(_) => Ok(()),
            Err(why) => Err(format!("the eviction of {namespace}/{name} is refused ({why})")),
        },
    }
}

fn is_due_to_budget(body: &[u8]) -> bool {
    let status: Json = serde_json::from_slice(body).unwrap_or_default();
    status["details"]["causes"][0]["reason"] == "DisruptionBudget"
}
