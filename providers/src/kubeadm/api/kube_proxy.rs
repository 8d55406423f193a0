//! Reads and edits the ConfigMap of kube-proxy, restarts its pods, and asks their processes.
//!
//! A running kube-proxy does not notice a change of its ConfigMap. So only the process on a node
//! can say which settings that node has.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::{Ask, Host, Op, Reply, Step, WorldError};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::add_ons::{DaemonSet, SYSTEM_NAMESPACE, find};
use super::client::{self, get_own};
use super::drain::cordon::{Ready, Scheduling};
use super::drain::{self, ApiServer};
use super::network::{NetworkNode, NetworkPod, NetworkQuery};
use super::objects::with_credentials;
use super::paging;
use super::request::{self, NodeRequest};
use super::response::{object_in, response_body, why_unusable};
use crate::kube_formats::kube_proxy::{ProxySettings, has_written_rules};
use crate::kube_formats::node_marks::set;
use crate::kubelet::failure_log::plain;

const CONFIG_MAP: &str = "/api/v1/namespaces/kube-system/configmaps/kube-proxy";
const CONFIG_KEY: &str = "config.conf";
const PODS: &str = "/api/v1/namespaces/kube-system/pods";
/// The annotation with the settings to roll back to, until all nodes work with the new ones. It is
/// written together with those, so that a run which resumes an interrupted one can still roll back.
const PREVIOUS: &str = "quorate/previous-settings";
/// An API server may just have restarted, and the ConfigMap can be modified concurrently.
const MAX_ATTEMPTS: usize = 5;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What the ConfigMap has.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProxyConfig {
    /// The settings with which kube-proxy starts.
    pub settings: ProxySettings,
    /// The settings before a change that has not finished.
    pub previous: Option<ProxySettings>,
}

impl ProxyConfig {
    /// Reads the ConfigMap.
    ///
    /// # Errors
    /// Says why it has no valid settings.
    pub fn of(config_map: &Json) -> Result<ProxyConfig, String> {
        let settings = ProxySettings::of_file(file_in(config_map))
            .map_err(|why| format!("its {CONFIG_KEY} is invalid: {why}"))?;
        let previous = config_map["metadata"]["annotations"][PREVIOUS].as_str();
        let previous = previous.and_then(|text| serde_json::from_str(text).ok());
        Ok(ProxyConfig { settings, previous })
    }
}

fn file_in(config_map: &Json) -> &str {
    config_map["data"][CONFIG_KEY].as_str().unwrap_or_default()
}

/// A pod of kube-proxy that is not ending.
pub struct ProxyPod {
    /// What it has in common with the other pods of the network.
    pub pod: NetworkPod,
    restarts: u64,
    is_running: bool,
}

impl ProxyPod {
    /// Reads an object of the API. Returns `None` for other pods.
    pub fn of(object: &Json) -> Option<ProxyPod> {
        let pod = NetworkPod::of(object).filter(|pod| DaemonSet::kube_proxy().owns(pod))?;
        let container = &object["status"]["containerStatuses"][0];
        Some(ProxyPod {
            pod,
            restarts: container["restartCount"].as_u64().unwrap_or(0),
            is_running: container["state"]["running"].is_object(),
        })
    }

    /// Identifies the process, which has read the ConfigMap when it started.
    fn run(&self) -> String {
        format!("{}/{}", self.pod.uid, self.restarts)
    }

    /// One exit can have any cause, such as an API server that was busy.
    fn has_exited_twice(&self) -> bool {
        self.restarts > 0 && !self.is_running
    }

    async fn list(caller: &Caller, field: (&str, &str)) -> Result<Vec<ProxyPod>, String> {
        let pods = paging::list(|path| get_own(caller, path), PODS, Some(field), ProxyPod::of);
        Ok(pods.await?.into_iter().flatten().collect())
    }

    async fn on(caller: &Caller, node: &str) -> Result<Option<ProxyPod>, String> {
        let pods = ProxyPod::list(caller, ("spec.nodeName", node)).await?;
        Ok(pods.into_iter().find(|proxy| proxy.pod.node.as_deref() == Some(node)))
    }

    /// A rollback deletes the pod, and its log with it.
    async fn last_words(&self, caller: &Caller) -> String {
        let path = format!("{PODS}/{}/log?tailLines=2", self.pod.name);
        match get_own(caller, path).await {
            Ok(Reply::Http { status: 200, body }) => plain(&String::from_utf8_lossy(&body)),
            _ => String::new(),
        }
    }
}

/// What the API says about kube-proxy on a node, before a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Presence {
    /// The DaemonSet has no pod there.
    NoPod,
    /// The kubelet does not report, so it would not replace the pod.
    KubeletSilent,
    Pod {
        run: String,
        is_ready: bool,
    },
}

/// What the API says about kube-proxy in the whole cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Proxies {
    /// The error says why the ConfigMap is unusable.
    pub config: Result<ProxyConfig, String>,
    /// By the name of each Node object.
    pub nodes: BTreeMap<String, Presence>,
}

impl Proxies {
    async fn read(caller: &Caller) -> Result<Proxies, String> {
        let caller = &with_credentials(caller).await.map_err(|error| error.detail)?;
        let readiness = |node: &Json| (NetworkNode::of(node).name, Scheduling::of(node).ready);
        let (config_map, nodes, pods) = tokio::try_join!(
            find(caller, CONFIG_MAP),
            paging::list(|path| get_own(caller, path), "/api/v1/nodes", None, readiness),
            ProxyPod::list(caller, ("spec.serviceAccountName", "kube-proxy")),
        )?;
        let pods: BTreeMap<&String, &ProxyPod> =
            pods.iter().filter_map(|proxy| Some((proxy.pod.node.as_ref()?, proxy))).collect();
        let nodes = nodes.into_iter().map(|(name, ready)| {
            let presence = match pods.get(&name) {
                None => Presence::NoPod,
                Some(_) if ready == Ready::Unknown => Presence::KubeletSilent,
                Some(proxy) => Presence::Pod { run: proxy.run(), is_ready: proxy.pod.is_ready },
            };
            (name, presence)
        });
        let config = match &config_map {
            Some(config_map) => ProxyConfig::of(config_map),
            None => Err("it does not exist".to_owned()),
        };
        Ok(Proxies { config, nodes: nodes.collect() })
    }
}

/// What the API says about kube-proxy on a node, after a restart.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Start {
    /// The join of the host has failed.
    NoNode,
    /// With the reason, if the API has one.
    NotRunning(Option<String>),
    /// With the end of its log.
    KeepsExiting(String),
    /// With the address of the node.
    Running(Option<IpAddr>),
}

impl Start {
    async fn read(caller: &Caller, name: &str) -> Result<Start, String> {
        let caller = &with_credentials(caller).await.map_err(|error| error.detail)?;
        let path = format!("/api/v1/nodes/{name}");
        let (node, proxy) = tokio::try_join!(find(caller, &path), ProxyPod::on(caller, name))?;
        let Some(node) = node else { return Ok(Start::NoNode) };
        Ok(match proxy {
            None => Start::NotRunning(None),
            Some(proxy) if proxy.is_running => Start::Running(NetworkNode::of(&node).address),
            Some(proxy) if proxy.has_exited_twice() => {
                Start::KeepsExiting(proxy.last_words(caller).await)
            }
            Some(proxy) => Start::NotRunning(proxy.pod.failure),
        })
    }
}

/// A query whose reply [`drain::decode`] reads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ProxyQuery {
    /// The [`Proxies`], from a control plane node.
    Cluster,
    /// The [`Start`] on the node with this name, from a control plane node.
    Start(String),
    /// The [`ProxySettings`] of the process with this metrics address on the queried host, or
    /// `None` if nothing listens there.
    Settings(SocketAddr),
    /// The [`WrittenRules`] of that process.
    Rules(SocketAddr),
}

/// The IP families for which a kube-proxy has written its rules.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct WrittenRules {
    ipv4: bool,
    ipv6: bool,
}

impl WrittenRules {
    /// Returns true if they serve a node with this address. Without one, any family counts.
    pub fn serve(&self, node_address: Option<IpAddr>) -> bool {
        match node_address {
            Some(IpAddr::V4(_)) => self.ipv4,
            Some(IpAddr::V6(_)) => self.ipv6,
            None => self.ipv4 || self.ipv6,
        }
    }
}

impl ProxyQuery {
    pub fn ask(self, host: &Host) -> Ask {
        request::ask(host, &NetworkQuery::KubeProxy(self))
    }

    pub(super) async fn answer(&self, caller: &Caller) -> Json {
        match self {
            ProxyQuery::Cluster => json!(Proxies::read(caller).await),
            ProxyQuery::Start(node) => json!(Start::read(caller, node).await),
            ProxyQuery::Settings(address) => json!(read_settings(caller, *address).await),
            ProxyQuery::Rules(address) => json!(read_rules(caller, *address).await),
        }
    }
}

async fn read_settings(
    caller: &Caller,
    address: SocketAddr,
) -> Result<Option<ProxySettings>, String> {
    let reply = ask_process(caller, address, "/configz").await?;
    if matches!(reply, Reply::Absent) {
        return Ok(None);
    }
    let response = object_in(&reply).ok_or_else(|| plain(&why_unusable(&reply)))?;
    let settings = ProxySettings::of_configz(&response).ok_or("another program has its port")?;
    Ok(Some(settings))
}

async fn read_rules(caller: &Caller, address: SocketAddr) -> Result<WrittenRules, String> {
    let Reply::Http { status: 200, body } = ask_process(caller, address, "/metrics").await? else {
        return Ok(WrittenRules::default());
    };
    let metrics = String::from_utf8_lossy(&body);
    Ok(WrittenRules {
        ipv4: has_written_rules(&metrics, "IPv4"),
        ipv6: has_written_rules(&metrics, "IPv6"),
    })
}

/// Returns [`Reply::Absent`] if nothing on the caller's host listens at that address.
async fn ask_process(caller: &Caller, address: SocketAddr, path: &str) -> Result<Reply, String> {
    let candidates: Vec<IpAddr> = match address.ip() {
        ip if ip.is_loopback() || ip.is_unspecified() => {
            vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        }
        ip => vec![ip],
    };
    for ip in candidates {
        let url = format!("http://{}{path}", SocketAddr::new(ip, address.port()));
        let query = client::probe(&caller.host, &url).query;
        match caller.answer(&query).await.map_err(|error| error.detail)? {
            Reply::Absent => {}
            reply => return Ok(reply),
        }
    }
    Ok(Reply::Absent)
}

/// A change through the API.
#[derive(Debug, Serialize, Deserialize)]
pub enum ProxyChange {
    /// Edits the ConfigMap.
    Configure(Configure),
    /// Evicts a pod, which the DaemonSet replaces.
    Restart(Restart),
}

impl NodeRequest for ProxyChange {
    const NAME: &str = "ChangeKubeProxy";
}

/// An edit of the ConfigMap.
#[derive(Debug, Serialize, Deserialize)]
pub struct Configure {
    /// The settings that the plan expects to replace.
    pub from: ProxySettings,
    /// What the ConfigMap has afterward.
    pub to: ProxyConfig,
}

impl Configure {
    /// Returns the edited ConfigMap.
    ///
    /// # Errors
    /// Fails if it has other settings than the plan assumed. The plan's rollback would not restore
    /// them, and nothing has checked whether kube-proxy can leave their mode.
    pub fn applied_to(&self, mut config_map: Json) -> Result<Json, String> {
        let current = ProxyConfig::of(&config_map)?.settings;
        if current != self.from && current != self.to.settings {
            return Err(format!("it has {current}, and the plan expected {}", self.from));
        }
        let file = self.to.settings.written_to(file_in(&config_map))?;
        set(&mut config_map, &["data", CONFIG_KEY], file.into());
        if let Some(previous) = self.to.previous {
            let annotation = json!(previous).to_string();
            set(&mut config_map, &["metadata", "annotations", PREVIOUS], annotation.into());
        } else if let Some(Json::Object(all)) = config_map.pointer_mut("/metadata/annotations") {
            all.remove(PREVIOUS);
        }
        Ok(config_map)
    }

    async fn run(&self, caller: &Caller) -> Result<(), String> {
        let config_map = find(caller, CONFIG_MAP).await?.ok_or("it does not exist")?;
        let reply = caller.put(CONFIG_MAP, &self.applied_to(config_map)?).await?;
        response_body(&reply).map(drop)
    }
}

/// A restart of kube-proxy on one node.
#[derive(Debug, Serialize, Deserialize)]
pub struct Restart {
    /// The name of the node.
    pub node: String,
    /// True if the new process deletes the rules of another mode before it writes its own.
    pub interrupts_services: bool,
    /// The process that needs no restart, because it is older than the change that is rolled back.
    pub(crate) spared_run: Option<String>,
}

impl Restart {
    /// Returns true if the pod on the node is to be evicted.
    pub fn evicts(&self, proxy: &ProxyPod) -> bool {
        self.spared_run != Some(proxy.run())
    }

    async fn run(&self, caller: &Caller) -> Result<(), String> {
        match ProxyPod::on(caller, &self.node).await? {
            Some(proxy) if self.evicts(&proxy) => {
                drain::evict(caller, SYSTEM_NAMESPACE, &proxy.pod.name, &proxy.pod.uid).await
            }
            _ => Ok(()),
        }
    }
}

impl ProxyChange {
    /// Returns the change that a step makes.
    pub fn of_step(step: &Step) -> Option<ProxyChange> {
        let Op::Call { request, .. } = &step.op else { return None };
        request::of_kind(request)
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let caller = &with_credentials(caller).await?;
        let mut attempts = 1;
        loop {
            let result = match self {
                ProxyChange::Configure(edit) => edit.run(caller).await,
                ProxyChange::Restart(restart) => restart.run(caller).await,
            };
            match result {
                Ok(()) => return Ok(Reply::Done),
                Err(_) if attempts < MAX_ATTEMPTS => attempts += 1,
                Err(why) => return Err(self.failure(&plain(&why))),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn failure(&self, why: &str) -> WorldError {
        let detail = match self {
            ProxyChange::Configure(_) => {
                format!("The ConfigMap kube-system/kube-proxy was not changed: {why}.")
            }
            ProxyChange::Restart(Restart { node, .. }) => {
                format!("kube-proxy on {node} was not restarted: {why}.")
            }
        };
        let help = help!(
            "Fix that cause, or remove `kube_proxy_configuration`. Then run `{}`.",
            Quorate::Apply.scope(Scope::AsWritten)
        );
        error::world("Cannot change kube-proxy", detail, help)
    }
}
