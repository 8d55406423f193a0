//! The addresses at which a person reaches the API servers.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WantContent};
use serde_json::{Value as Json, json};

use crate::attrs;
use crate::kube_formats::fields;
use crate::kubeadm::resource::join::server_url;
use crate::kubeadm::resource::readiness::API_SERVER_PORT;
use crate::kubeadm::spec::api_proxy;
use crate::kubeadm::spec::declared::DeclaredAttrs;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::paths::ADMIN_CONF;

/// kubeadm's default `clusterName`. It is also a name in the certificate of every API server.
const KUBERNETES: &str = "kubernetes";

/// The clusters of a kubeconfig.
pub(super) enum Endpoints {
    /// The address that the nodes use too.
    Shared { cluster_name: String, server: String },
    /// The address of the nodes' own proxy is of no use elsewhere, so each node is a cluster.
    EachNode(Vec<NodeHost>),
}

impl Endpoints {
    /// `nodes` are the control plane nodes, in the order of their contexts.
    pub async fn find(
        look: &dyn Look,
        cluster: &Value,
        nodes: &[&NodeHost],
        responding: &[&NodeHost],
    ) -> Result<Endpoints, Diagnostic> {
        if api_proxy::is_used_by(cluster) {
            return Ok(Endpoints::EachNode(nodes.iter().map(|&node| node.clone()).collect()));
        }
        if let Some(endpoint) = DeclaredAttrs::of(cluster).control_plane_endpoint() {
            let declared =
                attrs::text(cluster, "cluster_configuration").and_then(fields::of_declared);
            let name = declared.and_then(|mut fields| fields.remove("clusterName"));
            let cluster_name = name.unwrap_or_else(|| KUBERNETES.to_owned());
            return Ok(Endpoints::Shared { cluster_name, server: server_url(&endpoint) });
        }
        // Somebody else runs kubeadm, so only the nodes know the address.
        for node in responding {
            let text = read_text(look, &node.host, ADMIN_CONF).await;
            if let Some(endpoints) = text.as_deref().and_then(Endpoints::in_kubeconfig) {
                return Ok(endpoints);
            }
        }
        let detail = format!(
            "No reachable control plane node has the address of the API in {ADMIN_CONF}. No file \
             was written."
        );
        let help = help!("Check the nodes with `{}`.", Quorate::Status);
        Err(Diagnostic::external("Cannot issue the kubeconfig", detail).help(help))
    }

    fn in_kubeconfig(text: &str) -> Option<Endpoints> {
        let config: Json = quorate_engine::yaml::read(text).ok()?;
        let cluster = &config["clusters"][0];
        Some(Endpoints::Shared {
            cluster_name: cluster["name"].as_str()?.to_owned(),
            server: cluster["cluster"]["server"].as_str()?.to_owned(),
        })
    }

    /// Returns the name and the settings of each cluster, without its CA.
    pub fn clusters(&self) -> Vec<(&str, Json)> {
        match self {
            Endpoints::Shared { cluster_name, server } => {
                vec![(cluster_name.as_str(), json!({ "server": server }))]
            }
            Endpoints::EachNode(nodes) => {
                nodes.iter().map(|node| (node.name.as_str(), cluster_on(&node.host))).collect()
            }
        }
    }

    /// Returns the nodes that have a context of their own.
    pub fn node_names(&self) -> Vec<String> {
        match self {
            Endpoints::Shared { .. } => Vec::new(),
            Endpoints::EachNode(nodes) => nodes.iter().map(|node| node.name.clone()).collect(),
        }
    }
}

/// Uses the address that SSH uses, which may be in no certificate.
fn cluster_on(host: &Host) -> Json {
    let connection: Json = serde_json::from_str(&host.connection).unwrap_or_default();
    let address = connection["address"].as_str().unwrap_or(&host.name);
    let address = if address.contains(':') { format!("[{address}]") } else { address.into() };
    let server = format!("https://{address}:{API_SERVER_PORT}");
    json!({ "server": server, "tls-server-name": KUBERNETES })
}

/// Returns `None` if the file cannot be read.
pub(super) async fn read_text(look: &dyn Look, host: &Host, path: &str) -> Option<String> {
    let query = Query::File { path: path.to_owned(), content: WantContent::Always };
    let Reply::File(file) = look.ask(host, vec![query]).await.ok()?.pop()? else { return None };
    Some(String::from_utf8_lossy(file.content.as_deref()?).into_owned())
}
