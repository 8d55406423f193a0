//! The last steps of a first apply: they prove that the pod network works, and that DNS survives
//! the loss of a node.
//!
//! A ready node shows only that a CNI has written its configuration. A firewall between the nodes
//! shows only in a connection to a pod on another node, and CoreDNS is the pod that a cluster has.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Ask, Host, Op, Reply, Step};
use serde::{Deserialize, Serialize};

use crate::kube_formats::manifest::Object;
use crate::kubeadm::api::drain::decode;
use crate::kubeadm::api::network::{Crossing, Network, NetworkPod, NetworkQuery, SpreadDns};
use crate::kubeadm::api::request;
use crate::kubeadm::spec::pod_network::{Tunnel, has_kube_router};

/// Each node first pulls the images of the CNI.
const START_LIMIT: Duration = Duration::from_secs(300);
const TRAFFIC_LIMIT: Duration = Duration::from_secs(60);

/// The condition of a wait of [`steps`].
#[derive(Serialize, Deserialize)]
pub(crate) struct NetworkWait {
    stage: Stage,
    /// The names of the declared nodes whose hosts respond. Any other node may be off.
    nodes: Vec<String>,
}

#[derive(Serialize, Deserialize)]
enum Stage {
    NodesAreReady,
    /// So is kube-router, without which a network policy would be accepted and not enforced.
    DnsIsReady,
    /// The first reply is followed by a [`Crossing`] for each node.
    TrafficCrosses {
        flannel_port: Option<u16>,
    },
}

/// Returns the steps for a cluster with these `nodes`, whose CNI has these `objects`.
pub(super) fn steps(via: &Host, nodes: &BTreeMap<String, Host>, objects: &[Object]) -> Vec<Step> {
    let wait = |stage, what: &str, more: Vec<Ask>, limit| {
        let wait = Op::Await {
            condition: NetworkWait { stage, nodes: nodes.keys().cloned().collect() }.into(),
            what: what.to_owned(),
            asks: [vec![request::ask(via, &NetworkQuery::State)], more].concat(),
            progress: Vec::new(),
            limit,
            retry: None,
        };
        Step::on(via, wait)
    };
    let spread = "evict a CoreDNS pod if both share a node".to_owned();
    let cross =
        |(name, host): (&String, _)| request::ask(host, &NetworkQuery::CrossFrom(name.clone()));
    let flannel_port = Tunnel::of(objects).map(|tunnel| tunnel.port);
    let pods_are_ready = if has_kube_router(objects) {
        "CoreDNS and kube-router are ready"
    } else {
        "CoreDNS is ready"
    };
    vec![
        wait(Stage::NodesAreReady, "all nodes are ready", Vec::new(), START_LIMIT),
        Step::on(via, request::call(&SpreadDns {}, spread)),
        wait(Stage::DnsIsReady, pods_are_ready, Vec::new(), START_LIMIT),
        wait(
            Stage::TrafficCrosses { flannel_port },
            "each node reaches a pod on another node",
            nodes.iter().map(cross).collect(),
            TRAFFIC_LIMIT,
        ),
    ]
}

/// Evaluates a wait of [`steps`].
pub(crate) fn status(wait: &NetworkWait, replies: &[Reply]) -> WaitStatus {
    let network: Network = match decode(replies.first()) {
        Ok(network) => network,
        Err(why) => return WaitStatus::Pending(format!("the API does not answer: {why}")),
    };
    let status = match wait.stage {
        Stage::NodesAreReady => wait.of_nodes(&network),
        Stage::DnsIsReady => wait.of_dns(&network),
        Stage::TrafficCrosses { flannel_port } => {
            wait.of_traffic(&network, &replies[1..], flannel_port)
        }
    };
    if status == WaitStatus::Met {
        return status;
    }
    // A pod that cannot start explains all the rest.
    wait.of_failing_pod(&network).unwrap_or(status)
}

impl NetworkWait {
    /// Returns the pods that are not on a node which may be off.
    fn pods<'n>(&self, network: &'n Network) -> impl Iterator<Item = &'n NetworkPod> {
        let pods = network.pods.iter();
        pods.filter(|pod| pod.node.as_ref().is_none_or(|node| self.nodes.contains(node)))
    }

    fn of_nodes(&self, network: &Network) -> WaitStatus {
        for node in network.nodes.iter().filter(|node| self.nodes.contains(&node.name)) {
            if let Some(why) = &node.why_not_ready {
                let why = format!("{} is not ready (\"{why}\")", node.name);
                return advised(
                    WaitStatus::Pending(why),
                    "See `kubectl get pods --all-namespaces`.",
                );
            }
        }
        // Until then, nobody can tell whether they share a node.
        match network.dns_pods().find(|pod| pod.node.is_none()) {
            Some(pod) => pending(pod, "is not scheduled"),
            None => WaitStatus::Met,
        }
    }

    fn of_dns(&self, network: &Network) -> WaitStatus {
        let mut awaited = self.pods(network).filter(|pod| pod.is_dns || pod.enforces_policies);
        match awaited.find(|pod| !pod.is_ready) {
            Some(pod) => pending(pod, "is not ready"),
            None => WaitStatus::Met,
        }
    }

    fn of_traffic(
        &self,
        network: &Network,
        crossings: &[Reply],
        flannel_port: Option<u16>,
    ) -> WaitStatus {
        let mut failures = Vec::new();
        for (name, reply) in self.nodes.iter().zip(crossings) {
            let has_target =
                self.pods(network).any(|pod| pod.is_dns && pod.node.as_ref() != Some(name));
            match decode(Some(reply)) {
                Ok(Crossing::Works | Crossing::NoNode) => {}
                Ok(Crossing::NoTarget) if !has_target => {}
                Ok(Crossing::NoTarget) => {
                    return WaitStatus::Pending("the Service kube-dns lacks a pod".to_owned());
                }
                Ok(Crossing::Fails(other)) => failures.push(format!("from {name} to {other}")),
                Err(why) => return WaitStatus::Pending(format!("{name} was not tested: {why}")),
            }
        }
        if failures.is_empty() {
            return WaitStatus::Met;
        }
        let why = format!("no connection to CoreDNS works {}", failures.join(", or "));
        let advice = match flannel_port {
            Some(port) => format!(
                "Flannel needs UDP port {port} between all nodes. Open it to them, and to nobody \
                 else, in the hosts' firewall and in any on the network: see docs/requirements.md."
            ),
            None => "Open the ports that your CNI needs between all nodes, in the hosts' firewall \
                     and in any on the network."
                .to_owned(),
        };
        advised(WaitStatus::Pending(why), &advice)
    }

    fn of_failing_pod(&self, network: &Network) -> Option<WaitStatus> {
        let failing = self.pods(network).filter_map(|pod| Some((pod, pod.failure.as_ref()?)));
        // CoreDNS needs the others.
        let (pod, failure) = failing.min_by_key(|(pod, _)| pod.is_dns)?;
        let why = format!("{} cannot start: {failure}", described(pod));
        Some(advised(WaitStatus::Failing(why), &pod.how_to_inspect()))
    }
}

fn pending(pod: &NetworkPod, state: &str) -> WaitStatus {
    advised(WaitStatus::Pending(format!("{} {state}", described(pod))), &pod.how_to_inspect())
}

fn described(pod: &NetworkPod) -> String {
    let place = pod.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    format!("the pod {}/{}{place}", pod.namespace, pod.name)
}

fn advised(status: WaitStatus, advice: &str) -> WaitStatus {
    let help = help!(
        "The control plane runs, and `{}` gives you access to it. {advice}\nTo check again, run: {}",
        Quorate::KubernetesKubeconfig.with("~/.kube/config"),
        Quorate::Apply.scope(Scope::AsWritten)
    );
    WaitStatus::Advised(Box::new(status), help)
}
