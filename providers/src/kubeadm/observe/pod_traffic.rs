//! Finds the nodes whose pods are cut off, by connecting from each node to pods of CoreDNS on other
//! nodes. That needs no credentials on a worker, and starts no pod.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::world::{Host, Look, Query, Reply, WantContent};

use crate::kubeadm::api::crossing::{Crossing, Targets};
use crate::kubeadm::spec::pod_network::Tunnel;

const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
const INTERFACES: &str = "/sys/class/net";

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

/// What is known of one node.
pub(crate) struct NodeTrial {
    pub name: String,
    pub crossing: Crossing,
    of_host: Option<NetworkFault>,
}

impl NodeTrial {
    /// Returns the trial of a node whose host was not examined.
    pub fn of(name: &str, crossing: Crossing) -> NodeTrial {
        NodeTrial { name: name.to_owned(), crossing, of_host: None }
    }

    pub async fn run(
        look: &dyn Look,
        name: &str,
        host: &Host,
        targets: &Targets,
        tunnel: Option<Tunnel>,
    ) -> NodeTrial {
        let (crossing, of_host) =
            tokio::join!(connect(look, name, host, targets), fault_of_host(look, host, tunnel));
        NodeTrial { name: name.to_owned(), crossing: crossing.unwrap_or_default(), of_host }
    }
}

async fn connect(look: &dyn Look, name: &str, host: &Host, targets: &Targets) -> Option<Crossing> {
    let replies = look.ask(host, vec![targets.query(name)?]).await.ok()?;
    Some(targets.crossing(name, replies.first()?))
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
pub(crate) fn broken_nodes(trials: &[NodeTrial]) -> Vec<BrokenNode> {
    // What fails on a host with a known fault says nothing about the other end.
    let witnesses = || trials.iter().filter(|trial| trial.of_host.is_none());
    let reached: BTreeSet<&String> =
        trials.iter().flat_map(|trial| &trial.crossing.reached).collect();
    let missed: BTreeSet<&String> = witnesses().flat_map(|trial| &trial.crossing.missed).collect();

    let mut faults: BTreeMap<&String, NetworkFault> =
        missed.difference(&reached).map(|name| (*name, NetworkFault::Unreached)).collect();
    for trial in trials {
        let only_its_own = trial.crossing.missed.iter().filter(|name| reached.contains(name));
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
        let trial = |(name, reached, missed): &(&str, &str, &str)| {
            NodeTrial::of(name, Crossing { reached: names(reached), missed: names(missed) })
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
