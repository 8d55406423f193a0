//! Finds the nodes whose pods are cut off, by connecting from each node to pods of CoreDNS on other
//! nodes. That needs no credentials on a worker, and starts no pod.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_engine::world::{Connection, Host, Look, Query, Reply, WantContent};

use crate::kubeadm::api::network::{DNS_PORT, NetworkPod};
use crate::kubeadm::spec::pod_network::Tunnel;

/// The number of pods to which a node connects.
const MAX_TARGETS: usize = 3;
const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
const INTERFACES: &str = "/sys/class/net";

/// A ready pod of CoreDNS.
pub(super) struct Target {
    node: String,
    address: IpAddr,
}

/// Returns at most one pod for each `ready` node.
pub(super) fn targets(pods: &[NetworkPod], ready: &BTreeSet<&str>) -> Vec<Target> {
    let serving = pods.iter().filter(|pod| pod.is_dns && pod.is_ready);
    let by_node: BTreeMap<&String, IpAddr> =
        serving.filter_map(|pod| Some((pod.node.as_ref()?, pod.address?))).collect();
    let usable = by_node.into_iter().filter(|(node, _)| ready.contains(node.as_str()));
    usable.map(|(node, address)| Target { node: node.clone(), address }).collect()
}

/// What is wrong with the pod network of a node. A cause on the host precedes its symptoms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkFault {
    /// The kernel forwards no packets. The host's own connections work nevertheless.
    NoForwarding,
    /// The host lacks Flannel's network interface.
    NoInterface,
    /// It misses the pods on these nodes, which others reach.
    Misses(Vec<String>),
    /// Nobody reaches its pod.
    Unreached,
}

/// A node whose pods are cut off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenNode {
    /// Its name.
    pub name: String,
    /// The evidence.
    pub fault: NetworkFault,
}

/// What one node has found. An attempt whose result is unknown is in neither list.
#[derive(Default)]
pub(super) struct NodeTrial {
    name: String,
    /// The nodes whose pods it has reached.
    reached: Vec<String>,
    missed: Vec<String>,
    of_host: Option<NetworkFault>,
}

impl NodeTrial {
    pub async fn run(
        look: &dyn Look,
        name: &str,
        host: &Host,
        targets: &[Target],
        tunnel: Option<Tunnel>,
    ) -> NodeTrial {
        let others = targets.iter().filter(|target| target.node != name);
        let targets: Vec<&Target> = others.take(MAX_TARGETS).collect();
        let (attempts, of_host) =
            tokio::join!(connect(look, host, &targets), fault_of_host(look, host, tunnel));
        let mut trial = NodeTrial { name: name.to_owned(), of_host, ..NodeTrial::default() };
        for (target, attempt) in targets.into_iter().zip(attempts) {
            match attempt {
                Connection::Open => trial.reached.push(target.node.clone()),
                Connection::Refused | Connection::Failed(_) => {
                    trial.missed.push(target.node.clone());
                }
                Connection::Unknown => {}
            }
        }
        trial
    }
}

async fn connect(look: &dyn Look, host: &Host, targets: &[&Target]) -> Vec<Connection> {
    if targets.is_empty() {
        return Vec::new();
    }
    let to = targets.iter().map(|target| (target.address.to_string(), DNS_PORT)).collect();
    match look.ask(host, vec![Query::Connections { to }]).await.as_deref() {
        Ok([Reply::Connections(attempts)]) => attempts.clone(),
        _ => Vec::new(),
    }
}

/// Only for Flannel is it known what a host needs.
async fn fault_of_host(
    look: &dyn Look,
    host: &Host,
    tunnel: Option<Tunnel>,
) -> Option<NetworkFault> {
    let interface = tunnel?.backend.interface();
    let queries = vec![
        Query::File { path: FORWARDING.to_owned(), content: WantContent::Always },
        Query::Names { path: INTERFACES.to_owned() },
    ];
    let has = |names: &[String], start: &str| names.iter().any(|name| name.starts_with(start));
    match &look.ask(host, queries).await.ok()?[..] {
        [Reply::File(file), _] if file.content.as_deref() == Some(b"0\n") => {
            Some(NetworkFault::NoForwarding)
        }
        // A list without the loopback interface is no list of the host's interfaces.
        [_, Reply::Names(names)] if has(names, "lo") && !has(names, interface) => {
            Some(NetworkFault::NoInterface)
        }
        _ => None,
    }
}

/// A failed connection has two ends. A node is blamed only if it misses a pod that others reach, or
/// if nobody reaches its pod.
pub(super) fn broken_nodes(trials: &[NodeTrial]) -> Vec<BrokenNode> {
    // What fails on a host with a known fault says nothing about the other end.
    let witnesses = || trials.iter().filter(|trial| trial.of_host.is_none());
    let reached: BTreeSet<&String> = trials.iter().flat_map(|trial| &trial.reached).collect();
    let missed: BTreeSet<&String> = witnesses().flat_map(|trial| &trial.missed).collect();

    let mut faults: BTreeMap<&String, NetworkFault> =
        missed.difference(&reached).map(|name| (*name, NetworkFault::Unreached)).collect();
    for trial in trials {
        let only_its_own = trial.missed.iter().filter(|name| reached.contains(name));
        let only_its_own: Vec<String> = only_its_own.cloned().collect();
        if let Some(fault) = &trial.of_host {
            faults.insert(&trial.name, fault.clone());
        } else if !only_its_own.is_empty() {
            faults.insert(&trial.name, NetworkFault::Misses(only_its_own));
        }
    }
    faults.into_iter().map(|(name, fault)| BrokenNode { name: name.clone(), fault }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each trial is a name, the nodes that it has reached, and those that it has missed.
    fn blamed(trials: &[(&str, &str, &str)]) -> String {
        let names = |letters: &str| letters.chars().map(String::from).collect();
        let trial = |(name, reached, missed): &(&str, &str, &str)| NodeTrial {
            name: (*name).to_owned(),
            reached: names(reached),
            missed: names(missed),
            of_host: None,
        };
        let broken = broken_nodes(&Vec::from_iter(trials.iter().map(trial)));
        broken.into_iter().map(|node| node.name).collect()
    }

    #[test]
    fn only_the_end_that_is_at_fault_is_blamed() {
        // a and b have the pods of CoreDNS.
        assert_eq!(blamed(&[("a", "b", ""), ("b", "a", ""), ("c", "ab", "")]), "");
        assert_eq!(blamed(&[("a", "b", ""), ("b", "a", ""), ("c", "", "ab")]), "c");
        assert_eq!(blamed(&[("a", "", "b"), ("b", "", "a"), ("c", "a", "b")]), "b");
        assert_eq!(blamed(&[("a", "", "b"), ("b", "", "a"), ("c", "", "ab")]), "ab");
        // Nothing is known of c.
        assert_eq!(blamed(&[("a", "b", ""), ("b", "a", ""), ("c", "", "")]), "");
    }
}
