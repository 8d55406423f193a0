//! Simulates kube-proxy: its ConfigMap, and a process on each node that reads it once.

use std::collections::BTreeMap;

use quorate_engine::world::Reply;
use quorate_providers::kube_formats::kube_proxy::{Mode, ProxySettings};
use quorate_providers::kubeadm::api::kube_proxy::{ProxyChange, ProxyConfig, ProxyPod};
use serde_json::{Value as Json, json};

use super::Simulation;

const OF_KUBEADM: &str = "clusterCIDR: 10.244.0.0/16\nmetricsBindAddress: \"\"\nmode: \"\"\n";

/// How kube-proxy fails in a mode that its node does not support.
#[derive(Clone, Copy, PartialEq)]
pub enum ProxyFault {
    /// It exits at each start.
    Exits,
    /// It runs, and the kernel rejects its rules.
    WritesNoRules,
}

/// The kube-proxy of a cluster.
#[derive(Clone)]
pub struct KubeProxies {
    /// `None` if it was deleted.
    pub config_map: Option<Json>,
    /// The modes that do not work, by the name of the node.
    pub faults: BTreeMap<&'static str, (Mode, ProxyFault)>,
    /// The node of each restart, in order.
    pub restarts: Vec<String>,
    /// The number of further restarts that the API accepts, if it is limited.
    pub restarts_left: Option<usize>,
    /// The settings of the processes that are older than the ConfigMap, by the name of the node.
    earlier: BTreeMap<String, ProxySettings>,
}

impl Default for KubeProxies {
    fn default() -> KubeProxies {
        KubeProxies {
            config_map: Some(json!({ "metadata": {}, "data": { "config.conf": OF_KUBEADM } })),
            faults: BTreeMap::new(),
            restarts: Vec::new(),
            restarts_left: None,
            earlier: BTreeMap::new(),
        }
    }
}

impl Simulation {
    /// Reads or changes kube-proxy.
    pub fn kube_proxies<T>(&self, access: impl FnOnce(&mut KubeProxies) -> T) -> T {
        access(&mut self.inner().kubernetes.kube_proxies)
    }

    /// Makes a change, as Quorate's step or an operator's kubectl would.
    ///
    /// # Errors
    /// Says why it is rejected.
    pub fn change_kube_proxy(&self, change: &ProxyChange) -> Result<(), String> {
        let nodes = self.node_names();
        self.kube_proxies(|proxies| proxies.change(change, nodes))
    }
}

impl KubeProxies {
    /// Returns what the ConfigMap has, if it is valid.
    pub fn config(&self) -> Option<ProxyConfig> {
        ProxyConfig::of(self.config_map.as_ref()?).ok()
    }

    /// Returns the settings of the process on a node.
    pub fn running_on(&self, node: &str) -> ProxySettings {
        let configured = self.config().map(|config| config.settings);
        self.earlier.get(node).copied().or(configured).unwrap_or(ProxySettings::DEFAULT)
    }

    /// Restarts the process on a node, which then has the settings of the ConfigMap.
    pub fn restart(&mut self, node: &str) {
        self.earlier.remove(node);
        self.restarts.push(node.to_owned());
    }

    fn change(&mut self, change: &ProxyChange, nodes: Vec<String>) -> Result<(), String> {
        match change {
            ProxyChange::Configure(edit) => {
                let edited =
                    edit.applied_to(self.config_map.clone().ok_or("it does not exist")?)?;
                for node in nodes {
                    let running = self.running_on(&node);
                    self.earlier.insert(node, running);
                }
                self.config_map = Some(edited);
            }
            ProxyChange::Restart(restart) => {
                if ProxyPod::of(&self.pod(&restart.node)).is_some_and(|pod| restart.evicts(&pod)) {
                    if let Some(left) = &mut self.restarts_left {
                        *left = left.checked_sub(1).ok_or("the eviction is refused")?;
                    }
                    self.restart(&restart.node);
                }
            }
        }
        Ok(())
    }

    fn fault_on(&self, node: &str) -> Option<ProxyFault> {
        let (mode, fault) = self.faults.get(node)?;
        (*mode == self.running_on(node).mode).then_some(*fault)
    }

    pub(super) fn pod(&self, node: &str) -> Json {
        let starts = self.restarts.iter().filter(|restarted| *restarted == node).count();
        let name = format!("kube-proxy-{node}-{starts}");
        let (container, ready) = if self.fault_on(node) == Some(ProxyFault::Exits) {
            (json!({ "restartCount": 1, "state": { "terminated": {} } }), "False")
        } else {
            (json!({ "restartCount": 0, "state": { "running": {} } }), "True")
        };
        json!({
            "metadata": {
                "namespace": "kube-system", "name": name, "uid": name,
                "ownerReferences": [{ "kind": "DaemonSet", "name": "kube-proxy" }],
            },
            "spec": { "nodeName": node, "hostNetwork": true },
            "status": {
                "conditions": [{ "type": "Ready", "status": ready }],
                "containerStatuses": [container],
            },
        })
    }

    /// Answers a request from a node to itself.
    pub(super) fn answer(&self, node: &str, url: &str) -> Reply {
        let ProxySettings { mode, metrics } = self.running_on(node);
        let path = url.strip_prefix(&format!("http://127.0.0.1:{}", metrics.port()));
        let body = match (path, self.fault_on(node)) {
            (None, _) | (_, Some(ProxyFault::Exits)) => return Reply::Absent,
            (Some("/configz"), _) => {
                let fields = json!({ "mode": mode.to_string(), "metricsBindAddress": metrics });
                json!({ "kubeproxy.config.k8s.io": fields }).to_string()
            }
            (_, Some(ProxyFault::WritesNoRules)) => String::new(),
            (_, None) => "kubeproxy_sync_proxy_rules_last_timestamp_seconds 1.7e+09\n".to_owned(),
        };
        Reply::Http { status: 200, body: body.into_bytes().into() }
    }
}
