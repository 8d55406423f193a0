//! Issues the kubeconfig of a person.
//!
//! The CA's key in the state signs it, so that no host sees the new key. If the state cannot, the
//! kubeadm of a node does. The file is always built here, from a certificate, a key and an address:
//! one that a host had written could make kubectl run a command.

mod endpoint;
mod signers;

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Reply, join_all};
use quorate_transport::Hosts;
use serde_json::{Value as Json, json};
use zeroize::Zeroizing;

use self::endpoint::Endpoints;
use self::signers::Credentials;
use crate::kube_formats::yaml;
use crate::kubeadm::api::client;
use crate::kubeadm::resource::cluster::node_hosts;
use crate::kubeadm::spec::node_host::NodeHost;

/// kubeadm binds this group to `cluster-admin` since 1.29. Unlike `system:masters`, it is subject
/// to authorization. (kubernetes.io: "Implementation details", "Generate kubeconfig files for
/// control plane components")
const ADMINISTRATORS: &str = "kubeadm:cluster-admins";

/// Whom a certificate identifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// The declared user with this username. They have no group, and so only their own binding.
    User(String),
    /// A member of kubeadm's group of administrators, with this name. Nothing revokes that.
    Administrator(String),
}

impl Holder {
    fn username(&self) -> &str {
        let (Holder::User(name) | Holder::Administrator(name)) = self;
        name
    }

    fn group(&self) -> Option<&'static str> {
        match self {
            Holder::User(_) => None,
            Holder::Administrator(_) => Some(ADMINISTRATORS),
        }
    }
}

/// The certificate that a kubeconfig gets.
#[derive(Debug)]
pub struct KubeconfigRequest {
    /// Whom it identifies.
    pub holder: Holder,
    /// How long it is valid.
    pub lifetime: Duration,
}

/// A new kubeconfig.
pub struct IssuedKubeconfig {
    /// The node that has signed it, or else one that responds.
    pub host: Option<Host>,
    /// The content of the file, including the private key.
    pub text: Zeroizing<String>,
    /// The names of its contexts, the current one first, if it has one for each node.
    pub node_contexts: Vec<String>,
    /// When its certificate or its CA expires, as Unix time.
    pub not_after: i64,
}

/// How far a control plane node responds, from the most useful to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Response {
    ReadyApiServer,
    OnlyHost,
    Nothing,
}

/// Issues a kubeconfig for the `kubeadm_cluster` in `cluster`.
///
/// # Errors
/// Fails if neither the state nor a node can sign, or if the address of the API is not known.
pub async fn issue(
    hosts: &Hosts,
    cluster: &Value,
    request: &KubeconfigRequest,
    env: &dyn Env,
) -> Result<IssuedKubeconfig, Diagnostic> {
    let responses = ready_first(hosts, node_hosts(cluster)).await;
    let responding = responses.iter().filter(|(response, _)| *response != Response::Nothing);
    let responding: Vec<&NodeHost> = responding.map(|(_, node)| node).collect();
    let (credentials, signer) = sign(hosts, cluster, &responding, request, env).await?;
    let nodes: Vec<&NodeHost> = responses.iter().map(|(_, node)| node).collect();
    let endpoints = Endpoints::find(hosts, cluster, &nodes, &responding).await?;
    Ok(IssuedKubeconfig {
        host: signer.or(responding.first().copied()).map(|node| node.host.clone()),
        text: yaml::document(&document(&endpoints, request, &credentials)).into(),
        node_contexts: endpoints.node_names(),
        not_after: credentials.not_after,
    })
}

async fn ready_first(look: &dyn Look, nodes: Vec<NodeHost>) -> Vec<(Response, NodeHost)> {
    let queries = nodes.into_iter().map(async |node| {
        let replies = look.ask(&node.host, vec![client::readiness(&node.host).query]).await;
        let response = match replies.as_deref() {
            Ok([Reply::Http { status: 200, .. }]) => Response::ReadyApiServer,
            Ok(_) => Response::OnlyHost,
            Err(_) => Response::Nothing,
        };
        (response, node)
    });
    let mut nodes = join_all(queries).await;
    nodes.sort_by_key(|(response, _)| *response);
    nodes
}

/// Returns the credentials, and the node that has signed them if the state has not.
async fn sign<'n>(
    hosts: &Hosts,
    cluster: &Value,
    nodes: &[&'n NodeHost],
    request: &KubeconfigRequest,
    env: &dyn Env,
) -> Result<(Credentials, Option<&'n NodeHost>), Diagnostic> {
    let mut problems = match signers::from_state(cluster, request, env) {
        Ok(credentials) => return Ok((credentials, None)),
        Err(why) => vec![format!("The state: {why}")],
    };
    for &node in nodes {
        match signers::from_node(hosts, &node.host, request, env.now()).await {
            Ok(credentials) => return Ok((credentials, Some(node))),
            Err(why) => problems.push(format!("{}: {why}", node.name)),
        }
    }
    if nodes.is_empty() {
        problems.push("No control plane node is reachable.".to_owned());
    }
    let detail = format!(
        "Neither the state nor a control plane node can sign a certificate. No file was \
         written.\n{}",
        problems.join("\n")
    );
    let help = help!(
        "Use an identity that decrypts the state, or check the nodes with `{}`.",
        Quorate::Status
    );
    Err(Diagnostic::external("Cannot issue the kubeconfig", detail).help(help))
}

fn document(endpoints: &Endpoints, request: &KubeconfigRequest, credentials: &Credentials) -> Json {
    let username = request.holder.username();
    let mut clusters = Vec::new();
    let mut contexts = Vec::new();
    for (name, mut cluster) in endpoints.clusters() {
        cluster["certificate-authority-data"] = BASE64_STANDARD.encode(&credentials.ca).into();
        clusters.push(json!({ "name": name, "cluster": cluster }));
        contexts.push(json!({ "name": name, "context": { "cluster": name, "user": username } }));
    }
    let user = json!({
        "client-certificate-data": BASE64_STANDARD.encode(&credentials.certificate),
        "client-key-data": BASE64_STANDARD.encode(credentials.key.as_str()),
    });
    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": clusters,
        "users": [{ "name": username, "user": user }],
        "current-context": contexts.first().map(|context| &context["name"]),
        "contexts": contexts,
    })
}
