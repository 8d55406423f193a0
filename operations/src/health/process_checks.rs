//! The checks of Kubernetes programs that work for now: what they have not loaded, and why they
//! could not start again.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::{Look, join_all};
use quorate_providers::kubeadm::observe::in_effect::{self, Outdated};
use quorate_providers::kubeadm::observe::startup::{self, NodeStop};
use quorate_providers::kubeadm::status::{Kubernetes, ReportedNode};

use super::problem::Problem;
use super::view::View;

/// The number of nodes that a check names. A fault in all workers must still fit a screen.
const MAX_NODES: usize = 3;

/// A node, and what its programs lack.
pub(super) struct OutdatedNode<'a> {
    cluster: &'a Kubernetes,
    node: &'a ReportedNode,
    outdated: Vec<Outdated>,
}

/// Queries the nodes that have responded.
pub(super) async fn find_outdated<'a>(
    look: &dyn Look,
    clusters: &'a [Kubernetes],
) -> Vec<OutdatedNode<'a>> {
    let mut queries = Vec::new();
    for cluster in clusters {
        for node in cluster.nodes.iter().filter(|node| node.is_set_up()) {
            queries.push(query_outdated(look, cluster, node));
        }
    }
    join_all(queries).await.into_iter().flatten().collect()
}

async fn query_outdated<'a>(
    look: &dyn Look,
    cluster: &'a Kubernetes,
    node: &'a ReportedNode,
) -> Option<OutdatedNode<'a>> {
    let replies = look.ask(&node.host, vec![in_effect::ask(&node.host).query]).await.ok()?;
    let outdated = Outdated::all_in(replies.first());
    if outdated.is_empty() { None } else { Some(OutdatedNode { cluster, node, outdated }) }
}

/// Describes each node whose programs would not come back after a reboot.
pub(super) async fn find_unstartable(look: &dyn Look, clusters: &[Kubernetes]) -> Vec<Diagnostic> {
    let mut queries = Vec::new();
    for node in clusters.iter().flat_map(|cluster| &cluster.nodes).filter(|node| node.is_set_up()) {
        queries.push(startup::check(look, &node.host, NodeStop::machine()));
    }
    join_all(queries).await.into_iter().flatten().flatten().collect()
}

pub(super) fn cannot_restart(view: &View<'_>) -> Vec<Problem> {
    first_few(view.unstartable_nodes.iter().cloned().map(Problem::from).collect())
}

pub(super) fn not_in_effect(view: &View<'_>) -> Vec<Problem> {
    first_few(view.outdated_nodes.iter().map(OutdatedNode::problem).collect())
}

fn first_few(mut problems: Vec<Problem>) -> Vec<Problem> {
    let total = problems.len();
    problems.truncate(MAX_NODES);
    if total > MAX_NODES
        && let Some(last) = problems.last_mut()
    {
        last.diagnostic.detail += &format!("\n{total} nodes have such a finding.");
    }
    problems
}

impl OutdatedNode<'_> {
    fn problem(&self) -> Problem {
        let name = &self.node.name;
        let mut detail = format!("The processes on {name} do not have what its files say:");
        for Outdated { reason, .. } in &self.outdated {
            detail += &format!("\n  - {reason}");
        }
        let first = "Unless a plan restarts them, check those files";
        let help = if self.outdated.iter().all(|outdated| outdated.program == "kubelet") {
            help!("{first}, and run `systemctl restart kubelet` there.")
        } else {
            help!("{first}, and run `{}`.", Quorate::Restart.with(name.as_str()))
        };
        let problem = Problem::new("Change is not in effect", detail, help).without_state(
            "Check those files, and restart the programs. A static pod restarts if you move its \
             manifest out of /etc/kubernetes/manifests for 30 seconds.",
        );
        Problem { witness: self.cluster.addr.clone(), ..problem }
    }
}
