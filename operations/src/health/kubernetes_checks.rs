//! The checks of the certificates of kubeadm and the kubelet, and of nodes that cannot be read.

use std::collections::BTreeMap;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_providers::kubeadm::observe::health::{NodePart, PartReadiness};
use quorate_providers::kubeadm::spec::certificates::{NodeCertificate, Renewal};
use quorate_providers::kubeadm::status::{Kubernetes, ReportedNode};
use time::Duration;

use super::certificates::DAYS_LEFT_OF_CA;
use super::diagnosis::{DAY, age};
use super::problem::Problem;
use super::view::View;

/// None of kubeadm's certificates is reported earlier than this, however long its lifetime is.
const DAYS_LEFT: i64 = 30;
/// The kubelet rotates its certificate after 70 to 90% of its lifetime, however short that is.
/// (client-go, util/certificate/certificate_manager.go)
const PERCENT_LEFT_OF_KUBELET: i64 = 10;

pub(super) fn expired(view: &View<'_>) -> Vec<Problem> {
    let has_expired =
        |_: &Kubernetes, certificate: &NodeCertificate| certificate.not_after < view.now;
    of_certificates(view, "Kubernetes certificates have expired", has_expired)
}

pub(super) fn expiring(view: &View<'_>) -> Vec<Problem> {
    let expires_soon = |cluster: &Kubernetes, certificate: &NodeCertificate| {
        let left = certificate.not_after - view.now;
        match certificate.renewal {
            _ if left < 0 => false,
            Renewal::Kubeadm => {
                left < DAYS_LEFT * DAY && cluster.renewal_window.is_overdue(Duration::seconds(left))
            }
            Renewal::Kubelet => certificate.has_less_left_than(PERCENT_LEFT_OF_KUBELET, view.now),
            Renewal::Manual => left < DAYS_LEFT_OF_CA * DAY,
        }
    };
    of_certificates(view, "Kubernetes certificates expire soon", expires_soon)
}

/// Returns one problem for each remediation that the affected certificates of a cluster need.
fn of_certificates(
    view: &View<'_>,
    summary: &'static str,
    is_affected: impl Fn(&Kubernetes, &NodeCertificate) -> bool,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    for cluster in view.kubernetes {
        let mut of_cluster: Vec<Problem> = Vec::new();
        for node in &cluster.nodes {
            let affected: Vec<&NodeCertificate> = node
                .certificates()
                .iter()
                .filter(|certificate| is_affected(cluster, certificate))
                .collect();
            let advice = |certificate: &NodeCertificate| remediation(cluster, node, certificate);
            for group in affected.chunk_by(|first, second| advice(first) == advice(second)) {
                let Some(help) = group.first().map(|first| advice(first)) else { continue };
                let line = describe(node, group, view.now);
                let is_same =
                    |problem: &&mut Problem| problem.diagnostic.help.as_ref() == Some(&help);
                match of_cluster.iter_mut().find(is_same) {
                    Some(problem) => problem.diagnostic.detail += &format!("\n{line}"),
                    None => of_cluster.push(Problem::new(summary, line, help)),
                }
            }
        }
        let witness = cluster.addr.clone();
        problems.extend(
            of_cluster.into_iter().map(|problem| Problem { witness: witness.clone(), ..problem }),
        );
    }
    problems
}

/// `cp0: admin.conf, apiserver (in 2 days).`
fn describe(node: &ReportedNode, certificates: &[&NodeCertificate], now: i64) -> String {
    let names: Vec<&str> = certificates.iter().map(|certificate| certificate.file.name).collect();
    let first = certificates.iter().map(|certificate| certificate.not_after).min().unwrap_or(now);
    let when = match first - now {
        left @ 0.. => format!("in {}", age(left)),
        left => format!("{} ago", age(-left)),
    };
    format!("{}: {} ({when}).", node.name, names.join(", "))
}

/// Returns true if a cluster has other control plane nodes, and none of them could be read.
fn are_other_api_servers_off(cluster: &Kubernetes, node: &ReportedNode) -> bool {
    let is_other = |other: &&ReportedNode| other.is_control_plane && other.name != node.name;
    let others: Vec<&ReportedNode> = cluster.nodes.iter().filter(is_other).collect();
    !others.is_empty() && others.iter().all(|other| other.report.is_err())
}

fn remediation(cluster: &Kubernetes, node: &ReportedNode, certificate: &NodeCertificate) -> Help {
    match certificate.renewal {
        // The last API server that responds is not restarted.
        Renewal::Kubeadm if cluster.is_managed && are_other_api_servers_off(cluster, node) => {
            help!(
                "Bring another control plane node back, or remove the unreachable ones from \
                 `nodes`. Then `{}` renews them.",
                Quorate::Apply.scope(Scope::AsWritten)
            )
        }
        Renewal::Kubeadm if cluster.is_managed => {
            help!(
                "`{}` renews them, also with -renew-only. Schedule that weekly.",
                Quorate::Apply.scope(Scope::AsWritten)
            )
        }
        // The components read their certificates at startup, and the kubelet starts them again.
        Renewal::Kubeadm => help!(
            "Run this as root on one node at a time. It restarts the node's API server:\n  kubeadm \
             certs renew all &&\n    kill $(pidof kube-apiserver kube-controller-manager \
             kube-scheduler)"
        ),
        Renewal::Kubelet if certificate.file.name == "kubelet.conf" => {
            help!(
                "That file embeds a certificate, which the kubelet does not rotate. To use the \
                 rotated one, run this as root on the node:\n  kubeadm init phase kubelet-finalize \
                 all"
            )
        }
        // kubernetes.io: "Troubleshooting kubeadm", "Kubelet client certificate rotation fails".
        // Replacing the file that kubelet.conf names keeps the rotation working.
        Renewal::Kubelet => format!(
            "The kubelet has not rotated it: see `journalctl -u kubelet`. To issue a new one, run \
             this as root on a control plane node:\n  \
             kubeadm kubeconfig user --org system:nodes --client-name system:node:{name} |\n    \
             sed -n 's/.*client-.*-data: //p' | base64 -d > /root/kubelet.pem\n\
             Move that file to {name}, and run there:\n  \
             cat /root/kubelet.pem > {path}\n  \
             rm /root/kubelet.pem && systemctl restart kubelet",
            // Without a state, the name is the node's own word, and could be that of another node.
            name = if cluster.addr.is_some() { &node.name } else { "NODE" },
            path = certificate.file.path,
        )
        .into(),
        Renewal::Manual if cluster.is_managed => {
            "Rotate the keys before then, with `certificate_authorities`: see docs/rotate-keys.md"
                .into()
        }
        Renewal::Manual => help!(
            "Follow \"Manual Rotation of CA Certificates\" in the Kubernetes documentation, and \
             then run `{}`.",
            Quorate::Apply.scope(Scope::AsWritten)
        ),
    }
}

/// Reports each node of which something could not be read, with the first cause.
pub(super) fn not_checked(view: &View<'_>) -> Vec<Problem> {
    let mut causes = BTreeMap::new();
    for cluster in view.kubernetes {
        for node in cluster.nodes.iter().filter(|node| !cluster.is_in_repair(node)) {
            causes.extend(cause_of_gap(node).map(|cause| (node.host.name.clone(), cause)));
        }
        if let Some(Err(why)) = &cluster.objects {
            causes.insert(cluster.name().into(), format!("Its nodes cannot be listed: {why}."));
        }
    }
    for (host, expiry) in &view.api_servers {
        if let Err(cause) = expiry {
            causes.entry(host.name.clone()).or_insert_with(|| cause.clone());
        }
    }
    for host in view.control_planes.iter().flat_map(|control_plane| control_plane.unread()) {
        causes.entry(host.name).or_insert_with(|| "Its keys cannot be read.".to_owned());
    }
    let problem = |(host, cause)| {
        let detail = format!("{host} was not fully checked. {cause}");
        let help = "If etcd has no quorum, recover it first. Otherwise, check the node, or set \
                    QUORATE_TIMEOUT_SCALE if it is only slow. Remove it from the configuration \
                    only if it is permanently lost.";
        Problem::new("Kubernetes node not checked", detail, help)
    };
    causes.into_iter().map(problem).collect()
}

fn cause_of_gap(node: &ReportedNode) -> Option<String> {
    let report = match &node.report {
        Ok(report) => report,
        Err(cause) => return Some(cause.clone()),
    };
    if let Some(PartReadiness::Unknown(why)) = &report.api_server {
        return Some(format!("The query to its API server failed: {why}."));
    }
    let has_certificate = report.certificates.iter().any(|found| found.file.name == "apiserver");
    if report.version.is_some() && !has_certificate {
        return Some("Its API server has no valid /etc/kubernetes/pki/apiserver.crt.".to_owned());
    }
    for (part, verdict) in &report.health.parts {
        match (&verdict.readiness, part) {
            // These come from the list of nodes, whose failure is reported once.
            (_, NodePart::Node | NodePart::Resources) => {}
            // It explains why the later parts are unknown.
            (PartReadiness::NotReady(_), _) => return None,
            (PartReadiness::Unknown(why), _) => {
                return Some(format!("The check `{}` got no answer: {why}.", part.name()));
            }
            (PartReadiness::Ready, _) => {}
        }
    }
    None
}
