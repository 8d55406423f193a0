//! The checks that say why pods do not work in a cluster whose nodes are ready.

use std::collections::BTreeMap;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_providers::kubeadm::api::add_ons::{DaemonSet, Dns};
use quorate_providers::kubeadm::api::kubelets::UnreachableKubelet;
use quorate_providers::kubeadm::api::network::NetworkPod;
use quorate_providers::kubeadm::status::{BrokenNode, DaemonFault, Kubernetes, NetworkFault};

use super::node_checks::{MAX_LISTED, each_cluster, first_of};
use super::problem::Problem;
use super::view::View;

pub(super) fn dns_missing(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let (cause, help) = match cluster.pods.dns? {
            Dns::NoDeployment => {
                ("the Deployment kube-system/coredns is gone", reinstall("coredns"))
            }
            Dns::NoService => ("the Service kube-system/kube-dns is gone", reinstall("coredns")),
            Dns::ScaledToZero => (
                "the Deployment kube-system/coredns has 0 replicas",
                "Run `kubectl -n kube-system scale deployment coredns --replicas=2`.".to_owned(),
            ),
            Dns::Ready | Dns::NotReady | Dns::Replaced => return None,
        };
        let detail = format!("Pods cannot resolve any name, because {cause}.");
        Some(Problem::new("Kubernetes has no DNS", detail, help))
    })
}

/// Without a file, kubeadm would install the add-on with its default subnets and images.
fn reinstall(add_on: &str) -> String {
    format!(
        "To install it again, run as root on a control plane node:\n  \
         kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get configmap \
         kubeadm-config -o jsonpath='{{.data.ClusterConfiguration}}' >/root/kubeadm.yaml\n  \
         kubeadm init phase addon {add_on} --config /root/kubeadm.yaml"
    )
}

pub(super) fn dns_not_ready(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        if cluster.pods.dns? != Dns::NotReady {
            return None;
        }
        let pods = &cluster.pods.dns_pods;
        let mut detail =
            "Pods cannot resolve any name, because CoreDNS has no ready pod.".to_owned();
        for pod in pods.iter().take(MAX_LISTED) {
            detail += &format!("\n  - {}.", describe(pod));
        }
        let help = pods.first().map_or_else(
            || "See `kubectl -n kube-system describe replicaset -l k8s-app=kube-dns`.".to_owned(),
            NetworkPod::how_to_inspect,
        );
        Some(Problem::new("CoreDNS is not ready", detail, help))
    })
}

fn describe(pod: &NetworkPod) -> String {
    let name = format!("{}/{}", pod.namespace, pod.name);
    match (&pod.node, &pod.failure) {
        (None, _) => format!("{name} is not scheduled"),
        (Some(node), None) => format!("{name} on {node} is not ready"),
        (Some(node), Some(failure)) => format!("{name} on {node} cannot start: {failure}"),
    }
}

pub(super) fn network_pod_not_ready(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let faults = &cluster.pods.daemon_faults;
        let (daemon_set, first) = faults.first()?;
        let lines = faults.iter().take(MAX_LISTED).map(|(of, fault)| describe_daemon(of, fault));
        let detail = Vec::from_iter(lines).join("\n");
        Some(Problem::new("Network add-on is not ready", detail, daemon_help(daemon_set, first)))
    })
}

fn describe_daemon(DaemonSet { namespace, name }: &DaemonSet, fault: &DaemonFault) -> String {
    match fault {
        DaemonFault::Deleted => format!("The DaemonSet {namespace}/{name} is gone."),
        DaemonFault::NoPodOn(nodes) => {
            let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
            format!("The DaemonSet {namespace}/{name} has no pod on {}.", first_of(&nodes))
        }
        DaemonFault::NotReady(pods) => {
            let nodes: Vec<&str> = pods.iter().filter_map(|pod| pod.node.as_deref()).collect();
            let example: String = pods.iter().take(1).map(describe).collect();
            match nodes[..] {
                [_] => format!("The pod {example}."),
                _ => format!("{name} is not ready on {}. The pod {example}.", first_of(&nodes)),
            }
        }
    }
}

fn daemon_help(daemon_set: &DaemonSet, fault: &DaemonFault) -> Help {
    let DaemonSet { namespace, name } = daemon_set;
    match fault {
        DaemonFault::Deleted if *daemon_set == DaemonSet::kube_proxy() => reinstall(name).into(),
        DaemonFault::Deleted => {
            help!("To install it again, run: {}", Quorate::Apply.scope(Scope::AsWritten))
        }
        DaemonFault::NoPodOn(_) => {
            format!("See `kubectl -n {namespace} describe daemonset {name}`.").into()
        }
        DaemonFault::NotReady(pods) => {
            pods.first().map(NetworkPod::how_to_inspect).unwrap_or_default().into()
        }
    }
}

pub(super) fn pod_network_broken(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let broken = &cluster.pods.broken_nodes;
        let mut by_fault: BTreeMap<&NetworkFault, Vec<&str>> = BTreeMap::new();
        for node in broken {
            by_fault.entry(&node.fault).or_default().push(&node.name);
        }
        let line = |(fault, names): (&&NetworkFault, &Vec<&str>)| {
            format!("{}: {}.", first_of(names), describe_fault(fault))
        };
        let lines: Vec<String> = by_fault.iter().take(MAX_LISTED).map(line).collect();
        let first = broken.iter().min_by_key(|node| &node.fault)?;
        Some(Problem::new("Pod network is broken", lines.join("\n"), network_help(cluster, first)))
    })
}

fn describe_fault(fault: &NetworkFault) -> String {
    match fault {
        NetworkFault::NoForwarding => {
            "net.ipv4.ip_forward is 0, so no packet reaches or leaves its pods".to_owned()
        }
        NetworkFault::NoInterface => "Flannel's network interface is missing".to_owned(),
        NetworkFault::Misses(nodes) => {
            format!("it cannot connect to CoreDNS on {}, although others can", nodes.join(" or "))
        }
        NetworkFault::Unreached => "no other node can connect to its pod of CoreDNS".to_owned(),
    }
}

fn network_help(cluster: &Kubernetes, BrokenNode { name, fault }: &BrokenNode) -> Help {
    let tunnel = cluster.installed.tunnel();
    let restart = match cluster.installed.flannel() {
        Some(DaemonSet { namespace, .. }) => format!(
            "restart Flannel with `kubectl -n {namespace} delete pod -l app=flannel \
             --field-selector spec.nodeName={name}`"
        ),
        None => format!("restart the pod of your CNI on {name}"),
    };
    match (fault, tunnel) {
        (NetworkFault::NoForwarding, _) => help!(
            "Remove the setting that turns it off from /etc/sysctl.conf or /etc/sysctl.d, and run: {}",
            Quorate::Apply.scope(Scope::AsWritten)
        ),
        (NetworkFault::NoInterface, _) => format!("To create it again, {restart}.").into(),
        (_, Some(tunnel)) => format!(
            "Check that the firewalls on the hosts and on the network pass UDP port {} between all \
             nodes. If they do, {restart}.",
            tunnel.port
        )
        .into(),
        (_, None) => format!(
            "Check that the firewalls pass the traffic of your CNI between all nodes. If they do, \
             {restart}."
        )
        .into(),
    }
}

pub(super) fn kubelet_unreachable(view: &View<'_>) -> Vec<Problem> {
    each_cluster(view, |cluster| {
        let kubelets = &cluster.pods.unreachable_kubelets;
        let names: Vec<&str> = kubelets.iter().map(|kubelet| kubelet.node.as_str()).collect();
        let first = kubelets.first()?;
        let mut detail =
            format!("`kubectl logs` and `exec` fail for pods on {}.", first_of(&names));
        for UnreachableKubelet { node, why, pending_request } in kubelets.iter().take(MAX_LISTED) {
            detail += &match pending_request {
                Some(request) => format!(
                    "\n  - {node} waits for a serving certificate, and nobody has approved {request}."
                ),
                None => format!("\n  - {node}: \"{why}\"."),
            };
        }
        Some(Problem::new("API server cannot reach a kubelet", detail, kubelet_help(first)))
    })
}

fn kubelet_help(kubelet: &UnreachableKubelet) -> String {
    if let Some(request) = &kubelet.pending_request {
        return format!(
            "`serverTLSBootstrap` needs an approver: see docs/add-ons.md. To approve one request, \
             check its addresses with `kubectl describe csr {request}`, and run `kubectl \
             certificate approve {request}`."
        );
    }
    if kubelet.why.contains("x509:") {
        return "The API server's `kubelet-certificate-authority` does not accept the kubelet's \
                certificate: see docs/add-ons.md."
            .to_owned();
    }
    "Open TCP port 10250 of each node to the control plane nodes, and check the node's address in \
     `kubectl get nodes -o wide`."
        .to_owned()
}
