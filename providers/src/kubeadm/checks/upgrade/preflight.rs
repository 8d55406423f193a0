//! Asks the hosts and the API whether the upgrade in a plan would work.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, NodeEffect, Query, Reply, Step, join_all};

use super::start::{Origin, check_healthy, version_before_start};
use super::{alpha_gates, removed_apis, writes};
use crate::attrs;
use crate::host::facts::Facts;
use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::commands::binaries;
use crate::kubeadm::observe::health::PartReadiness;
use crate::kubeadm::resource::cluster::{ControlPlaneAttrs, KIND as CLUSTER};
use crate::kubeadm::resource::node_config::soak::starts_emulation;
use crate::kubeadm::resource::node_config::version_checks::{check_skew, list, parse};
use crate::kubeadm::resource::node_config::versions::{
    NodeVersions, UpgradeGoal, upgrades_components,
};
use crate::kubeadm::resource::readiness::NewNode;
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::kubelet_version::pinned_version;
use crate::kubeadm::status::{Kubernetes, ReportedNode};

/// Returns the errors and warnings about the upgrades of a plan. A plan without one asks nothing.
pub async fn check(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut findings = Vec::new();
    for cluster in objects {
        let Some(upgrade) = Upgrade::of(cluster, objects) else { continue };
        let (of_hosts, of_cluster) =
            tokio::join!(upgrade.check_hosts(look), upgrade.check_cluster(look));
        for finding in of_hosts.into_iter().chain(of_cluster) {
            findings.push(finding.about(cluster.addr.to_string()));
        }
    }
    findings
}

/// A cluster with a declared version.
struct Upgrade<'p> {
    cluster: &'p Proposed<'p>,
    /// The `kubeadm_node` objects of the nodes that are set up.
    nodes: Vec<(&'p Proposed<'p>, NodeVersions)>,
    /// The version that all nodes should behave like.
    to: KubernetesVersion,
    goal: UpgradeGoal,
}

impl<'p> Upgrade<'p> {
    fn of(cluster: &'p Proposed<'p>, objects: &'p [Proposed<'p>]) -> Option<Upgrade<'p>> {
        if &*cluster.addr.block.kind != CLUSTER {
            return None;
        }
        let to = parse(ControlPlaneAttrs::of(cluster.after).kubernetes_version().as_deref())?;
        let nodes = objects
            .iter()
            .filter(|object| object.addr.module == cluster.addr.module)
            .filter(|object| &*object.addr.block.kind == "kubeadm_node")
            .filter_map(|node| Some((node, NodeVersions::of(node.before?)?)));
        Some(Upgrade { cluster, nodes: nodes.collect(), to, goal: UpgradeGoal::of(cluster.after)? })
    }

    /// Refuses a kubelet that would not start on its host. It would be rolled back, but only after
    /// the control plane has been upgraded.
    async fn check_hosts(&self, look: &dyn Look) -> Option<Diagnostic> {
        let mut queries = Vec::new();
        let mut asked = Vec::new();
        for (node, versions) in &self.nodes {
            if parse(versions.kubelet.as_deref()) == Some(self.kubelet_of(node.after)) {
                continue;
            }
            let activation = node.steps.iter().find(|step| binaries::installs_kubelet(step));
            if let Some(host) = activation.and_then(|step| step.host.as_ref()) {
                queries.push(self.problems_of_node(look, node.after, host));
                asked.push(node.addr);
            }
        }
        let problems = join_all(queries).await;
        let (first, _) = asked.into_iter().zip(&problems).find(|(_, found)| !found.is_empty())?;
        let problems = problems.concat();
        let detail = format!(
            "Kubernetes {} does not support these hosts:{}\nNothing was changed.",
            self.to,
            list(&problems)
        );
        let error = Diagnostic::error("Node cannot run the new Kubernetes release", detail);
        let error = error.help("Fix one node at a time, and then plan the upgrade again.");
        // A worker is then left out, because it must not keep an upgrade from finishing.
        let has_begun = self.nodes.iter().any(|(_, node)| node.has_begun(&self.to.to_string()));
        Some(if has_begun { error.about(first.to_string()) } else { error })
    }

    /// Returns the release that the kubelet of a `kubeadm_node` gets.
    fn kubelet_of(&self, node: &Value) -> KubernetesVersion {
        parse(pinned_version(node).as_deref()).unwrap_or(self.to)
    }

    async fn problems_of_node(&self, look: &dyn Look, object: &Value, host: &Host) -> Vec<String> {
        let name = attrs::text(object, "node_name").unwrap_or_default();
        let replies = look.ask(host, vec![Query::Facts]).await.unwrap_or_default();
        let [Reply::Value(facts)] = &replies[..] else { return Vec::new() };
        let Ok(facts) = Facts::read(facts) else { return Vec::new() };
        let Ok(mut node) = NewNode::of(self.cluster.after, name, None) else { return Vec::new() };
        node.follow_patch(&KubeletPatch::of(object).unwrap_or_default());
        let problems = node.obstacles_to(&facts, self.kubelet_of(object)).into_iter();
        problems.map(|problem| format!("{name}: {problem}")).collect()
    }

    async fn check_cluster(&self, look: &dyn Look) -> Vec<Diagnostic> {
        let upgraded = self.hosts_with(upgrades_components);
        let mut findings = Vec::new();
        if Emulation::declared(self.cluster.after).is_some() {
            let restarts =
                |step: &Step| step.effects.iter().any(|it| matches!(it, NodeEffect::Restart(_)));
            if !self.hosts_with(restarts).is_empty() {
                findings.extend(alpha_gates::check(look, self.cluster.after).await);
            }
        }
        if upgraded.is_empty() && self.hosts_with(starts_emulation).is_empty() {
            return findings;
        }
        if self.changes_minor_version() {
            findings.extend(removed_apis::warnings(look, &upgraded, self.to).await);
        }
        // An upgrade that has begun can only go on, so nothing that follows may stop it.
        let versions = self.nodes.iter().map(|(_, versions)| versions);
        let Some(from) = version_before_start(versions, self.goal) else { return findings };
        match self.check_start(look, &from).await {
            Ok(()) => findings.extend(writes::check(look, self.cluster.after, self.goal).await),
            Err(error) => findings.push(error),
        }
        findings
    }

    /// Returns the hosts of the steps that match.
    fn hosts_with(&self, matches: impl Fn(&Step) -> bool) -> Vec<Host> {
        let of_nodes = self.nodes.iter().flat_map(|(node, _)| node.steps);
        let steps = self.cluster.steps.iter().chain(of_nodes).filter(|step| matches(step));
        steps.filter_map(|step| step.host.clone()).collect()
    }

    fn changes_minor_version(&self) -> bool {
        let mut running =
            self.nodes.iter().filter_map(|(_, versions)| parse(versions.components.as_deref()));
        running.any(|version| version.minor() < self.to.minor())
    }

    /// Completes [`super::start`] with the health of the control plane, and with the kubelets that
    /// Quorate does not manage.
    async fn check_start(&self, look: &dyn Look, from: &Origin) -> Result<(), Diagnostic> {
        let Some(control_plane) = self.control_plane() else { return Ok(()) };
        let control_plane = control_plane.query(look, look, &|_| true).await;
        let mut problems: Vec<String> =
            control_plane.nodes.iter().filter_map(first_problem).collect();
        if let Some(Err(why)) = &control_plane.objects {
            problems.push(format!("the nodes cannot be listed: {why}"));
        }
        check_healthy(&problems, from)?;
        let objects = control_plane.objects().iter();
        let kubelets = objects.filter_map(|node| Some((&*node.name, node.version.as_deref()?)));
        check_skew(kubelets, from.version, self.goal.release())
    }

    /// Returns the cluster without its workers.
    fn control_plane(&self) -> Option<Kubernetes> {
        Kubernetes::among(&|_| vec![(self.cluster.addr.clone(), self.cluster.after.clone())]).pop()
    }
}

/// Describes the first part that is not known to work. The later ones may only follow from it.
fn first_problem(node: &ReportedNode) -> Option<String> {
    let name = &node.name;
    let report = match &node.report {
        Ok(report) => report,
        Err(why) => return Some(format!("{name} cannot be checked: {why}")),
    };
    if let Some(PartReadiness::NotReady(why)) = &report.api_server {
        return Some(format!("the API server on {name} is not ready: {why}"));
    }
    report.health.parts.iter().find_map(|(part, verdict)| {
        let part = part.name();
        match &verdict.readiness {
            PartReadiness::Ready => None,
            PartReadiness::NotReady(why) => Some(format!("{name} fails the check `{part}`: {why}")),
            PartReadiness::Unknown(why) => {
                Some(format!("the check `{part}` got no answer on {name}: {why}"))
            }
        }
    })
}
