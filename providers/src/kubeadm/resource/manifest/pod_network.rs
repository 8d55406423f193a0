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
use crate::kubeadm::api::add_ons::DaemonSet;
use crate::kubeadm::api::crossing::Crossing;
use crate::kubeadm::api::drain::decode;
use crate::kubeadm::api::kubelets::UnreachableKubelet;
use crate::kubeadm::api::network::{Network, NetworkPod, NetworkQuery, SpreadDns};
use crate::kubeadm::api::request;
use crate::kubeadm::observe::pod_traffic::{self, NodeTrial};
use crate::kubeadm::spec::pod_network::Tunnel;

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
    /// CoreDNS is ready, and so are the pods of these DaemonSets. Without kube-router, for one, a
    /// network policy would be accepted and not enforced.
    PodsAreReady(Vec<DaemonSet>),
    /// The first reply is followed by a [`Crossing`] for each node.
    TrafficCrosses {
        flannel_port: Option<u16>,
    },
    /// The second reply has the [`UnreachableKubelet`] values.
    KubeletsAnswer,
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
    let daemon_sets = [DaemonSet::all_in(objects), vec![DaemonSet::kube_proxy()]].concat();
    let kubelets = request::ask(via, &NetworkQuery::Kubelets(nodes.keys().cloned().collect()));
    vec![
        wait(Stage::NodesAreReady, "all nodes are ready", Vec::new(), START_LIMIT),
        Step::on(via, request::call(&SpreadDns {}, spread)),
        wait(
            Stage::PodsAreReady(daemon_sets),
            "CoreDNS, kube-proxy and the pod network are ready",
            Vec::new(),
            START_LIMIT,
        ),
        wait(
            Stage::TrafficCrosses { flannel_port },
            "each node reaches a pod on another node",
            nodes.iter().map(cross).collect(),
            TRAFFIC_LIMIT,
        ),
        wait(
            Stage::KubeletsAnswer,
            "`kubectl logs` reaches each kubelet",
            vec![kubelets],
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
    let status = match &wait.stage {
        Stage::NodesAreReady => wait.of_nodes(&network),
        Stage::PodsAreReady(daemon_sets) => wait.of_pods(&network, daemon_sets),
        Stage::TrafficCrosses { flannel_port } => {
            wait.of_traffic(&network, &replies[1..], *flannel_port)
        }
        Stage::KubeletsAnswer => of_kubelets(replies.get(1)),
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

    fn of_pods(&self, network: &Network, daemon_sets: &[DaemonSet]) -> WaitStatus {
        let is_awaited = |pod: &&NetworkPod| {
            pod.is_dns || daemon_sets.iter().any(|daemon_set| daemon_set.owns(pod))
        };
        let mut awaited = self.pods(network).filter(is_awaited);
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
        let mut trials = Vec::new();
        for (name, reply) in self.nodes.iter().zip(crossings) {
            let has_target =
                self.pods(network).any(|pod| pod.is_dns && pod.node.as_ref() != Some(name));
            match decode::<Option<Crossing>>(Some(reply)) {
                // Its join has failed.
                Ok(None) => {}
                Ok(Some(crossing)) if crossing.is_empty() && has_target => {
                    return WaitStatus::Pending("the Service kube-dns lacks a pod".to_owned());
                }
                Ok(Some(mut crossing)) => {
                    crossing.missed.retain(|other| self.nodes.contains(other));
                    trials.push(NodeTrial::of(name, crossing));
                }
                Err(why) => return WaitStatus::Pending(format!("{name} was not tested: {why}")),
            }
        }
        let Some(why) = why_broken(&trials) else { return WaitStatus::Met };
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

/// Names the nodes that are at fault, as `status` does, and the connections that have failed.
fn why_broken(trials: &[NodeTrial]) -> Option<String> {
    let broken = pod_traffic::broken_nodes(trials).into_iter().map(|node| node.name);
    let broken: Vec<String> = broken.collect();
    if broken.is_empty() {
        return None;
    }
    let mut failures = Vec::new();
    for NodeTrial { name, crossing, .. } in trials {
        failures.extend(crossing.missed.iter().map(|other| format!("from {name} to {other}")));
    }
    Some(format!(
        "the pod network is broken on {}: no connection to CoreDNS works {}",
        broken.join(", "),
        failures.join(", or ")
    ))
}

fn of_kubelets(reply: Option<&Reply>) -> WaitStatus {
    let unreachable: Vec<UnreachableKubelet> = match decode(reply) {
        Ok(unreachable) => unreachable,
        Err(why) => return WaitStatus::Pending(format!("the API does not answer: {why}")),
    };
    // The plan has warned of the missing approver, which can only be installed after this step.
    let Some(kubelet) = unreachable.iter().find(|kubelet| kubelet.pending_request.is_none()) else {
        return WaitStatus::Met;
    };
    let why = format!("the API server cannot use the kubelet on {}: {}", kubelet.node, kubelet.why);
    let advice = "The control plane nodes must reach TCP port 10250 of every node, and trust its \
                  certificate: see docs/add-ons.md#the-kubelets-certificates.";
    advised(WaitStatus::Pending(why), advice)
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
