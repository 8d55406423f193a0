//! An API server client that checks readiness and updates the etcd settings in kubeadm's ConfigMap.
//!
//! It uses the credentials in `admin.conf`, as kubeadm does. That file names the load balancer, so
//! the address of the host's own API server comes from its manifest.
//!
//! The ConfigMap is updated through the API, because `kubeadm init phase upload-config` needs a
//! complete file.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step, WorldError};
use quorate_transport::http::Endpoint;
use quorate_transport::services::{Caller, LIMIT};
use quorate_transport::{error, tls_client};
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::kubeconfig::Kubeconfig;
use super::request::envelope;
use super::response::response_body;
use crate::host::steps;
use crate::kube_formats::kubeadm_config::{ExternalEtcd, Settings};
use crate::kube_formats::pod::flag_in;
use crate::kube_formats::yaml;
use crate::kubeadm::spec::keys::CA;
use crate::kubeadm::spec::local_etcd::LocalEtcd;
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};

/// kubeadm's cluster configuration, which later joins, renewals and upgrades use.
const CONFIG: &str = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config";
const KUBELET_CONFIG: &str = "/api/v1/namespaces/kube-system/configmaps/kubelet-config";
/// The annotation that preserves the original stacked etcd configuration for a rollback.
const PREVIOUS_ETCD: &str = "quorate/former-etcd";
/// The number of attempts. A starting API server [denies all requests](lacks_rbac_rules), and the
/// ConfigMap can be modified concurrently.
const MAX_ATTEMPTS: usize = 6;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const GET: (Method, String) = (Method::GET, String::new());

/// A request that this client answers by itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ClientCall {
    Readiness,
    /// The readiness of the API server at another IP address.
    ReadinessOf(String),
    Get {
        route: ApiRoute,
        path: String,
    },
    /// An anonymous request for a URL.
    Probe(String),
    Settings,
    Access,
    SetEtcd(Option<ExternalEtcd>),
    SetLocalEtcd(LocalEtcd),
}

/// How a host reaches an API server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ApiRoute {
    /// Its own API server, with the credentials in `admin.conf`.
    Own,
    /// The server and the credentials of the kubeconfig at this path.
    Kubeconfig(String),
}

fn request(call: ClientCall) -> Json {
    envelope(json!(call))
}

/// Queries `/readyz`. Only status 200 means that the API server is ready.
pub(crate) fn readiness(host: &Host) -> Ask {
    steps::ask(host, Query::Api { request: request(ClientCall::Readiness) })
}

/// Returns true if a reply to [`readiness`] comes from an API server that has not loaded its RBAC
/// rules from etcd. Such a server forbids every request, so that says nothing about `admin.conf`.
///
/// The default role `system:public-info-viewer` lets everyone read `/readyz` (kubernetes.io: "Using
/// RBAC Authorization", "API discovery roles"). The kubelet restarts an API server whose etcd has
/// no quorum, so this is its usual condition during a recovery.
pub(crate) fn lacks_rbac_rules(readiness: &Reply) -> bool {
    matches!(readiness, Reply::Http { status: 403, .. })
}

/// Like [`readiness`], for the API server at another IP `address`, on the same port.
pub(crate) fn readiness_of(host: &Host, address: &str) -> Ask {
    steps::ask(host, Query::Api { request: request(ClientCall::ReadinessOf(address.to_owned())) })
}

/// Reads a path of the API. If the host's files do not permit that, the reply is a
/// [`Reply::Value`] with the reason.
pub(crate) fn get(host: &Host, route: ApiRoute, path: &str) -> Ask {
    steps::ask(
        host,
        Query::Api { request: request(ClientCall::Get { route, path: path.to_owned() }) },
    )
}

/// Reads a path from the API server of the caller's host, as a part of another request.
pub(crate) async fn get_own(caller: &Caller, path: String) -> Result<Reply, WorldError> {
    caller.answer(&get(&caller.host, ApiRoute::Own, &path).query).await
}

/// Requests a URL as the kubelet does for a probe.
pub(crate) fn probe(host: &Host, url: &str) -> Ask {
    steps::ask(host, Query::Api { request: request(ClientCall::Probe(url.to_owned())) })
}

/// Queries kubeadm's ConfigMaps. See [`settings_in`].
pub(crate) fn settings(host: &Host) -> Ask {
    steps::ask(host, Query::Api { request: request(ClientCall::Settings) })
}

/// Decodes a reply to [`settings`]. Returns `None` if the API server did not return them.
pub(crate) fn settings_in(reply: &Reply) -> Option<Settings> {
    let Reply::Message(bytes) = reply else { return None };
    serde_json::from_slice(bytes).ok()
}

/// Like [`readiness`], and also checks with a dry run that kubeadm's ConfigMap can be updated. If
/// the API server is ready, the reply has the ConfigMap. If access is denied or TLS keeps failing,
/// the reply is a [`Reply::Value`] with the reason.
pub(crate) fn access(host: &Host) -> Ask {
    steps::ask(host, Query::Api { request: request(ClientCall::Access) })
}

/// Returns a step that records `etcd` in kubeadm's ConfigMap. `None` means stacked etcd.
pub(crate) fn set_etcd(host: &Host, etcd: Option<ExternalEtcd>) -> Step {
    let what = match &etcd {
        Some(_) => "set these members as the external etcd in the kubeadm-config ConfigMap",
        None => "restore the stacked etcd settings in the kubeadm-config ConfigMap",
    };
    Step::on(host, Op::Call { request: request(ClientCall::SetEtcd(etcd)), what: what.to_owned() })
}

/// Returns a step that records the settings of the stacked members in kubeadm's ConfigMap.
pub(crate) fn set_local_etcd(host: &Host, etcd: LocalEtcd) -> Step {
    let what = "set the members' flags and data directory in the kubeadm-config ConfigMap";
    Step::on(
        host,
        Op::Call { request: request(ClientCall::SetLocalEtcd(etcd)), what: what.to_owned() },
    )
}

impl ClientCall {
    /// Runs one of this module's queries.
    pub async fn ask(&self, caller: &Caller) -> Result<Reply, WorldError> {
        match self {
            ClientCall::Probe(url) => {
                return send_to_url(caller, url, tls_client::anonymous(), GET).await;
            }
            ClientCall::Get { route: ApiRoute::Kubeconfig(kubeconfig), path } => {
                return send_with(caller, kubeconfig, path, GET).await;
            }
            _ => {}
        }
        let client = match self {
            ClientCall::ReadinessOf(_) => Client::for_other_nodes(caller).await?,
            _ => Client::of(caller).await?,
        };
        let client = match client {
            Ok(client) => client,
            Err(why) => return Ok(Reply::Value(why.into())),
        };
        match self {
            ClientCall::Access => {
                let checked = tokio::time::timeout(scaled(2 * LIMIT), client.access()).await;
                checked.unwrap_or_else(|_| Ok(Reply::failed("the request timed out")))
            }
            ClientCall::Settings => {
                let json = json!(client.settings().await).to_string();
                Ok(Reply::Message(json.as_bytes().into()))
            }
            ClientCall::Get { path, .. } => client.get(path).await,
            ClientCall::ReadinessOf(address) => {
                let ip = address.parse().map_err(|_| caller.unknown(address))?;
                let socket = SocketAddr::new(ip, client.socket.port());
                Client { socket, ..client }.get("/readyz").await
            }
            _ => client.get("/readyz").await,
        }
    }

    /// Runs the step from [`set_etcd`] or [`set_local_etcd`].
    pub async fn change(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let edit = |config| match self {
            ClientCall::SetEtcd(etcd) => with_etcd(config, etcd.as_ref()),
            ClientCall::SetLocalEtcd(etcd) => with_local_etcd(config, etcd),
            _ => Err("a query was sent as a change".to_owned()),
        };
        let client = Client::of(caller).await?.map_err(|why| not_updated(caller, &why))?;
        let mut failure = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let found = response_body(&client.get(CONFIG).await?);
            let updated = match found.and_then(edit) {
                Ok(Some(next)) => response_body(&client.put(CONFIG, &next).await?).map(drop),
                unchanged_or_failed => unchanged_or_failed.map(drop),
            };
            let Err(why) = updated else { return Ok(Reply::Done) };
            failure = why;
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Err(not_updated(caller, &failure))
    }
}

/// A client for the API server of one host.
pub(crate) struct Client<'c> {
    caller: &'c Caller,
    socket: SocketAddr,
    tls: Arc<ClientConfig>,
}

impl Client<'_> {
    /// Reads the host's files. The inner error is a problem with those files.
    pub async fn of(caller: &Caller) -> Result<Result<Client<'_>, String>, WorldError> {
        Client::with_credentials(caller, ADMIN_CONF).await
    }

    /// Like [`Client::of`], with the credentials of the kubeconfig at `path`.
    pub async fn with_credentials<'c>(
        caller: &'c Caller,
        path: &str,
    ) -> Result<Result<Client<'c>, String>, WorldError> {
        Client::trusting(caller, path, None).await
    }

    /// Like [`Client::of`], and also trusts the CAs in the node's `ca.crt`.
    ///
    /// A renewal by kubeadm leaves only the first CA in `admin.conf`. If a rotation is interrupted
    /// there, the other API servers would seem to be down, and the repair would wait for them.
    async fn for_other_nodes(caller: &Caller) -> Result<Result<Client<'_>, String>, WorldError> {
        let cas = caller.read(&[CA]).await?.pop().flatten();
        Client::trusting(caller, ADMIN_CONF, cas.as_deref()).await
    }

    async fn trusting<'c>(
        caller: &'c Caller,
        path: &str,
        further_cas: Option<&[u8]>,
    ) -> Result<Result<Client<'c>, String>, WorldError> {
        let (mut files, kubeconfig) =
            tokio::try_join!(caller.read(&[MANIFEST]), Kubeconfig::read(caller, path))?;
        let manifest = files.pop().flatten();
        let manifest = manifest.as_deref().and_then(|bytes| str::from_utf8(bytes).ok());
        let Some(socket) = manifest.and_then(socket_in) else {
            return Ok(Err(format!("{MANIFEST} has no valid --advertise-address")));
        };
        let Some(mut kubeconfig) = kubeconfig else {
            return Ok(Err(format!("{path} does not exist")));
        };
        if let Some(cas) = further_cas {
            kubeconfig.trust(cas);
        }
        Ok(kubeconfig.client(caller).await.map(|tls| Client { caller, socket, tls }))
    }

    async fn get(&self, path: &str) -> Result<Reply, WorldError> {
        self.send(path, GET).await
    }

    async fn put(&self, path: &str, body: &Json) -> Result<Reply, WorldError> {
        self.send(path, (Method::PUT, body.to_string())).await
    }

    pub async fn send(&self, path: &str, message: (Method, String)) -> Result<Reply, WorldError> {
        self.send_within(path, message, LIMIT).await
    }

    pub async fn send_within(
        &self,
        path: &str,
        message: (Method, String),
        limit: Duration,
    ) -> Result<Reply, WorldError> {
        let url = format!("https://{}{path}", self.socket);
        let Some(endpoint) = Endpoint::parse(&url) else { return Ok(invalid_url(&url)) };
        self.caller.reply(&endpoint, Some(self.tls.clone()), message, limit).await
    }

    /// Returns `None` if the API server does not serve them.
    pub async fn settings(&self) -> Option<Settings> {
        let (cluster, kubelet) = tokio::join!(self.get(CONFIG), self.get(KUBELET_CONFIG));
        let cluster = document_in(&cluster.ok()?, "ClusterConfiguration")?;
        Some(Settings { cluster, kubelet: document_in(&kubelet.ok()?, "kubelet")? })
    }

    async fn access(&self) -> Result<Reply, WorldError> {
        let mut denial = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let reply = match self.get("/readyz").await? {
                Reply::Http { status: 200, .. } => self.dry_run().await?,
                starting if lacks_rbac_rules(&starting) => return Ok(starting),
                not_ready => not_ready,
            };
            match reply {
                denied @ (Reply::Http { status: 401 | 403, .. } | Reply::Failed(_)) => {
                    denial = response_body(&denied).err().unwrap_or_default();
                }
                other => return Ok(other),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Ok(Reply::Value(denial.into()))
    }

    /// Returns the ConfigMap, unless the API server denies a dry run of the update.
    async fn dry_run(&self) -> Result<Reply, WorldError> {
        let found = self.get(CONFIG).await?;
        let Ok(config) = response_body(&found) else { return Ok(found) };
        let put = self.put(&format!("{CONFIG}?dryRun=All"), &config).await?;
        Ok(if matches!(put, Reply::Http { status: 401 | 403, .. }) { put } else { found })
    }
}

/// Returns the external etcd endpoints in a reply to [`access`], joined by commas.
pub(crate) fn recorded_endpoints(reply: &Reply) -> Option<String> {
    let cluster = Json::from(document_in(reply, "ClusterConfiguration")?);
    let endpoints = cluster["etcd"]["external"]["endpoints"].as_array().into_iter().flatten();
    Some(endpoints.filter_map(Json::as_str).collect::<Vec<_>>().join(","))
}

/// Parses an entry of a ConfigMap.
pub(crate) fn document_in(reply: &Reply, key: &str) -> Option<serde_json::Map<String, Json>> {
    quorate_engine::yaml::read(response_body(reply).ok()?["data"][key].as_str()?).ok()
}

/// Returns the address and port of the API server that a manifest describes.
pub(super) fn socket_in(manifest: &str) -> Option<SocketAddr> {
    let address = flag_in(manifest, "advertise-address")?.parse().ok()?;
    let port = flag_in(manifest, "secure-port").map_or(Some(6443), |port| port.parse().ok())?;
    Some(SocketAddr::new(address, port))
}

/// Reads a path from the server that a kubeconfig names.
pub(crate) async fn send_with(
    caller: &Caller,
    kubeconfig: &str,
    path: &str,
    message: (Method, String),
) -> Result<Reply, WorldError> {
    // The name may come from a manifest, so one that cannot be read must not fail the host.
    let Ok(Some(config)) = Kubeconfig::read(caller, kubeconfig).await else {
        return Ok(Reply::Value(format!("{kubeconfig} cannot be read").into()));
    };
    let url = format!("{}{path}", config.server().unwrap_or_default());
    send_to_url(caller, &url, config.client(caller).await, message).await
}

async fn send_to_url(
    caller: &Caller,
    url: &str,
    tls: Result<Arc<ClientConfig>, String>,
    message: (Method, String),
) -> Result<Reply, WorldError> {
    let tls = match tls {
        Ok(tls) => tls,
        Err(why) => return Ok(Reply::Value(why.into())),
    };
    let Some(endpoint) = Endpoint::parse(url) else { return Ok(invalid_url(url)) };
    caller.reply(&endpoint, endpoint.tls.then_some(tls), message, LIMIT).await
}

/// Parts of a URL come from the host's files, so an invalid one is a failed query.
fn invalid_url(url: &str) -> Reply {
    Reply::failed(format!("{url:?} is not a URL"))
}

fn not_updated(caller: &Caller, why: &str) -> WorldError {
    let detail = format!(
        "Updating the etcd settings in the ConfigMap kube-system/kubeadm-config through the API \
         server on {} failed: {why}.",
        caller.host
    );
    let help = help!("Fix the problem and run `{}` again.", Quorate::Apply.scope(Scope::SameRun));
    error::world("Cannot update the kubeadm configuration", detail, help)
}

/// Returns the ConfigMap with the etcd settings updated, or `None` if they already match.
fn with_etcd(mut config: Json, external: Option<&ExternalEtcd>) -> Result<Option<Json>, String> {
    let text = config["data"]["ClusterConfiguration"].as_str().unwrap_or_default();
    let mut cluster: Json = quorate_engine::yaml::read(text).map_err(|error| error.to_string())?;
    if !cluster.is_object() {
        return Err("the ConfigMap has no ClusterConfiguration".to_owned());
    }
    let current = cluster["etcd"].take();
    let is_external = current["external"].is_object();
    let annotations = &mut config["metadata"]["annotations"];
    let next = match external {
        Some(external) if is_external => with_endpoints(&current, &external.endpoints),
        Some(external) => {
            // The stacked settings exist nowhere else, and a rollback needs them.
            annotations[PREVIOUS_ETCD] = json!([cluster["apiVersion"], current]).to_string().into();
            json!({ "external": external })
        }
        None if is_external => stacked_settings(annotations, &cluster["apiVersion"])?,
        None => return Ok(None),
    };
    if next == current {
        return Ok(None);
    }
    cluster["etcd"] = next;
    config["data"]["ClusterConfiguration"] = yaml::document(&cluster).into();
    Ok(Some(config))
}

/// Like [`with_etcd`], for the settings of the stacked members.
fn with_local_etcd(mut config: Json, local: &LocalEtcd) -> Result<Option<Json>, String> {
    let text = config["data"]["ClusterConfiguration"].as_str().unwrap_or_default();
    let mut cluster: Json = quorate_engine::yaml::read(text).map_err(|error| error.to_string())?;
    if !local.write(&mut cluster) {
        return Ok(None);
    }
    config["data"]["ClusterConfiguration"] = yaml::document(&cluster).into();
    Ok(Some(config))
}

/// Returns external `etcd` settings with other endpoints. The TLS file paths that the API servers
/// already use stay.
fn with_endpoints(etcd: &Json, endpoints: &[String]) -> Json {
    let mut next = etcd.clone();
    // Since 1.35, kubeadm's preflight checks use this list, which defaults to `endpoints`.
    let is_defaulted = etcd["external"].get("httpEndpoints") == etcd["external"].get("endpoints");
    if is_defaulted {
        next["external"]["httpEndpoints"] = json!(endpoints);
    }
    next["external"]["endpoints"] = json!(endpoints);
    next
}

/// Returns the stacked etcd settings that the switch to external etcd saved in `annotations`.
fn stacked_settings(annotations: &Json, api_version: &Json) -> Result<Json, String> {
    let saved: Option<(Json, Json)> =
        annotations[PREVIOUS_ETCD].as_str().and_then(|text| serde_json::from_str(text).ok());
    // Their format depends on the API version: `extraArgs` became a list in v1beta4.
    if let Some((saved_version, etcd)) = saved
        && saved_version == *api_version
    {
        return Ok(etcd);
    }
    let why =
        "the ConfigMap has no record of the stacked etcd settings for its current API version";
    Err(why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = "apiVersion: kubeadm.k8s.io/v1beta3\netcd:\n  local:\n    dataDir: /var/lib/etcd\n    extraArgs:\n      \
                         quota-backend-bytes: \"8589934592\"\nkind: ClusterConfiguration\nkubernetesVersion: v1.30.1\n";

    #[test]
    fn switches_to_external_etcd_and_rolls_back() {
        let config = json!({ "data": { "ClusterConfiguration": LOCAL }, "metadata": { "resourceVersion": "7" } });
        let external = |url: &str| ExternalEtcd::new(vec![url.to_owned()]);
        assert_eq!(with_etcd(config.clone(), None), Ok(None));
        let with_endpoint = |config, url| with_etcd(config, Some(&external(url))).unwrap();
        let first = with_endpoint(config.clone(), "https://10.0.0.6:2379").unwrap();
        let text = first["data"]["ClusterConfiguration"].as_str().unwrap();
        assert!(text.contains("    endpoints:\n    - https://10.0.0.6:2379\n"), "{text}");
        assert!(!text.contains("local") && text.contains("kubernetesVersion: v1.30.1\n"), "{text}");
        assert_eq!(with_endpoint(first.clone(), "https://10.0.0.6:2379"), None);
        let second = with_endpoint(first, "https://10.0.0.7:2379").unwrap();
        let back = with_etcd(second, None).unwrap().unwrap();
        assert_eq!(back["data"], config["data"]);
        assert_eq!(back["metadata"]["resourceVersion"], "7");
        assert!(with_etcd(json!({}), None).is_err());
    }

    #[test]
    fn defaulted_http_endpoints_follow_the_endpoints() {
        for (before, after) in [("https://a", "https://b"), ("http://own", "http://own")] {
            let external = json!({ "endpoints": ["https://a"], "httpEndpoints": [before] });
            let text = yaml::document(&json!({ "etcd": { "external": external } }));
            let config = json!({ "data": { "ClusterConfiguration": text } });
            let next = with_etcd(config, Some(&ExternalEtcd::new(vec!["https://b".into()])));
            let text = next.unwrap().unwrap()["data"]["ClusterConfiguration"].take();
            let expected = format!("httpEndpoints:\n    - {after}\n");
            assert!(text.as_str().unwrap().contains(&expected), "{text}");
        }
    }

    #[test]
    fn socket_comes_from_the_manifest() {
        let socket = socket_in("- --advertise-address=fd00::6\n- --secure-port=8443\n");
        assert_eq!(socket, "[fd00::6]:8443".parse().ok());
        assert_eq!(socket_in("- --advertise-address=example.org/x\n"), None);
    }
}
