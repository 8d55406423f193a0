//! The last lines of a command that changes a cluster: its condition, and what to do next.
//!
//! Only `status` and commands that change a member's host end this way. A probe for every command
//! would slow down empty plans.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::apply::Stop;
use quorate_engine::plan::UnreachableHost;
use quorate_engine::state::State;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Host, WorldError};
use quorate_operations::health::report::report_on_nodes;
use quorate_operations::health::status::{ClusterStatus, MemberHost, clusters};
use quorate_providers::kubeadm::CLUSTER;
use quorate_providers::kubeadm::resource::key_rotation;
use quorate_providers::kubeadm::status::Kubernetes;
use quorate_transport::Hosts;

use crate::keys::identity::now;
use crate::process::interrupt::Interrupts;
use crate::registry::registry;
use crate::review::{ca_rotation, kubernetes};
use crate::view::Page;
use crate::view::status::condition;
use crate::wording::text::{clean, count, some_of};

/// How long to wait after a failed run, whose hosts may be unreachable.
const TIMEOUT: Duration = Duration::from_secs(6);

/// How long a member that appears unhealthy at the end has to respond.
pub const SECOND_QUERY_AFTER: Duration = Duration::from_secs(5);

/// The advice about a cluster that is not known to be healthy.
pub fn check_help() -> Help {
    help!("For details, run: {}", Quorate::Status)
}

/// The condition of the clusters that a command has changed.
#[derive(Default)]
pub struct Condition {
    /// The lines to show.
    pub lines: Vec<Help>,
    /// Why the members are not known to be healthy, as [`health_problem`] describes it.
    pub problem: Option<String>,
}

/// Returns a sentence that says why a query does not show all members healthy, or `None` if it
/// does. `failed` has an error for each host that could not be queried.
///
/// Maintenance commands fail with such a problem, because they may have caused it, and a scheduled
/// job sees only the exit status.
pub fn health_problem(found: &[ClusterStatus], failed: &[WorldError]) -> Option<String> {
    let members = found.iter().flat_map(|cluster| &cluster.members);
    let unhealthy: Vec<&String> =
        members.filter(|member| !member.is_healthy).map(|member| &member.name).collect();
    if !unhealthy.is_empty() {
        return Some(format!("Not healthy: {}.", clean(&some_of(unhealthy))));
    }
    // A cluster is missing from `found` if none of its hosts responds.
    if !failed.is_empty() {
        return Some(format!("{} could not be checked afterwards.", count(failed.len(), "host")));
    }
    None
}

/// Adds the voters' hosts of each cluster in which only learners have `changed`. A learner serves
/// no member list, so [`query`] cannot tell from its host alone whether it is healthy.
///
/// `may_contact` is false for a member whose host the command must leave alone, as with `-exclude`.
pub fn with_voters(
    state: &State,
    mut changed: BTreeSet<Host>,
    may_contact: impl Fn(&InstanceAddr) -> bool,
) -> BTreeSet<Host> {
    let cluster_of = |member: &MemberHost| member.identity.id.clone().map(|ids| ids.cluster_id);
    let members = MemberHost::all(state, &registry());
    let (mut learners, mut voters): (Vec<MemberHost>, Vec<MemberHost>) =
        members.into_iter().partition(|member| member.is_learner);
    learners.retain(|learner| changed.contains(&learner.host));
    voters.retain(|voter| voter.addr.as_ref().is_some_and(&may_contact));
    for learner in &learners {
        let own = voters.iter().filter(|voter| cluster_of(voter) == cluster_of(learner));
        let hosts: BTreeSet<Host> = own.map(|voter| voter.host.clone()).collect();
        if hosts.is_disjoint(&changed) {
            changed.extend(hosts);
        }
    }
    changed
}

/// Describes the Kubernetes clusters and the etcd clusters that have a node or a member on one of
/// the `changed` hosts. `unreached` has the hosts that the command's plan has skipped.
pub async fn query(
    hosts: &Hosts,
    state: &State,
    changed: &BTreeSet<Host>,
    unreached: &[UnreachableHost],
    is_ok: bool,
    interrupts: &Interrupts,
) -> Condition {
    let (mut lines, etcd) = tokio::join!(
        query_nodes(hosts, state, changed, interrupts),
        query_members(hosts, state, changed, unreached, is_ok, interrupts)
    );
    // Kubernetes depends on etcd, so the advice for etcd is the more important.
    lines.extend(etcd.lines);
    Condition { lines, problem: etcd.problem }
}

async fn query_nodes(
    hosts: &Hosts,
    state: &State,
    changed: &BTreeSet<Host>,
    interrupts: &Interrupts,
) -> Vec<Help> {
    let mut clusters = Kubernetes::all(state, &registry());
    clusters.retain(|cluster| cluster.nodes.iter().any(|node| changed.contains(&node.host)));
    let mut stop = interrupts.stop.clone();
    tokio::select! {
        biased;
        Ok(_) = stop.wait_for(|stop| *stop == Stop::Abort) => Vec::new(),
        (clusters, _) = report_on_nodes(hosts, clusters, now()) => {
            let mut lines = of_kubernetes(&clusters);
            lines.extend(clusters.iter().filter_map(unregistered_nodes));
            lines
        }
    }
}

/// A restore removes the nodes that are newer than its snapshot, and succeeds.
fn unregistered_nodes(cluster: &Kubernetes) -> Option<Help> {
    let names = cluster.unregistered();
    if names.is_empty() || !cluster.is_managed {
        return None;
    }
    let names = clean(&some_of(names)).into_owned();
    let apply = Quorate::Apply.scope(Scope::AsWritten);
    Some(help!("Kubernetes has no Node object for {names}. To repair that, run: {}", apply))
}

/// Describes Kubernetes clusters whose nodes have been queried.
pub fn of_kubernetes(clusters: &[Kubernetes]) -> Vec<Help> {
    let conditions: Vec<_> = clusters.iter().map(Kubernetes::condition).collect();
    let lines = kubernetes::lines(&conditions).into_iter();
    lines.map(|line| format!("Kubernetes: {}.", clean(&line)).into()).collect()
}

/// Returns a line for each Kubernetes cluster that is down. It is the last that `status` prints, so
/// it must not lead away from an `etcd` cluster that has lost quorum.
pub fn outages(clusters: &[Kubernetes], etcd: &[ClusterStatus]) -> Vec<Help> {
    let has_quorum = |cluster: &ClusterStatus| cluster.fault_tolerance().is_some();
    let is_etcd_down = !etcd.is_empty() && !etcd.iter().any(has_quorum);
    let advice = if is_etcd_down { " Recover etcd first." } else { "" };
    let line = |cluster: &Kubernetes| -> Option<Help> {
        let name = if clusters.len() > 1 { cluster.name() } else { "Kubernetes".to_owned() };
        let line = format!("{name} is down: {}.{advice}", cluster.condition().outage?);
        Some(clean(&line).into_owned().into())
    };
    clusters.iter().filter_map(line).collect()
}

/// Contacts only the `changed` hosts.
async fn query_members(
    hosts: &Hosts,
    state: &State,
    changed: &BTreeSet<Host>,
    unreached: &[UnreachableHost],
    is_ok: bool,
    interrupts: &Interrupts,
) -> Condition {
    let registry = registry();
    let mut members = MemberHost::all(state, &registry);
    members.retain(|member| changed.contains(&member.host) && !member.is_on_directory_host);
    if members.is_empty() {
        return Condition::default();
    }
    let limit = if is_ok { Duration::MAX } else { scaled(TIMEOUT) };
    let mut stop = interrupts.stop.clone();
    let found = tokio::select! {
        biased;
        Ok(_) = stop.wait_for(|stop| *stop == Stop::Abort) => {
            let problem = Some("The members were not checked afterwards.".to_owned());
            return Condition { lines: Vec::new(), problem };
        }
        found = tokio::time::timeout(limit, clusters(hosts, members)) => found,
    };
    // Members that are configured but have yet to join make the cluster small. None must be added.
    let mut skipped = unreached.iter().flat_map(|host| &host.objects);
    let has_all_members = is_ok && !skipped.any(|addr| registry.membership(addr).is_some());
    let mut lines = Vec::new();
    let mut problem = None;
    if let Ok((found, failed)) = found {
        problem = health_problem(&found, &failed);
        for cluster in found.iter().filter(|cluster| cluster.id.is_some()) {
            lines.push(condition(cluster));
            lines.extend(advice(cluster, has_all_members));
        }
    }
    // Members on other hosts may respond although these do not.
    if lines.is_empty() {
        lines.push(help!("The condition of etcd is unknown. {}", check_help()));
    }
    Condition { lines, problem }
}

fn advice(cluster: &ClusterStatus, has_all_members: bool) -> Option<Help> {
    if cluster.members.iter().any(|member| !member.is_healthy || !member.alarms.is_empty()) {
        return Some(check_help());
    }
    let grow =
        help!("To tolerate a failure, list at least three `members`, and run: {}", Quorate::Apply);
    if has_all_members && cluster.voters() < 3 { Some(grow) } else { None }
}

/// Describes the CA rotations that are in progress.
pub fn rotations(state: &State) -> Vec<Help> {
    let registry = registry();
    let certificates = state.values_of("pki_certificate", &registry);
    let certificates: Vec<_> = certificates.iter().collect();
    let objects = state.cluster_objects(&registry);
    let members = objects.iter().filter(|object| registry.membership(&object.addr).is_some());
    let members = members.map(|member| {
        (&member.addr.module, ca_rotation::in_progress(&member.attrs, &certificates))
    });
    let mut lines = Vec::new();
    for (_, by_member) in crate::review::grouped(members) {
        let first = &by_member[0];
        if by_member.iter().all(|rotations| rotations == first) {
            lines.extend(first.iter().cloned());
        } else {
            lines.push(help!("CA rotation: a step is unfinished. Run `{}`.", Quorate::Apply));
        }
    }
    lines.extend(key_rotations(state).into_values());
    lines
}

/// Returns the next step of each `kubeadm_cluster` whose keys are being rotated.
pub fn key_rotations(state: &State) -> BTreeMap<InstanceAddr, Help> {
    let registry = registry();
    let mut ends = state.objects_of(&[key_rotation::KIND], &registry);
    ends.retain(|(addr, _)| !state.objects[addr].status.is_in_flight());
    let mut next_steps = BTreeMap::new();
    for (addr, cluster) in state.objects_of(&[CLUSTER], &registry) {
        let end = ends.iter().find(|(other, _)| other.module == addr.module);
        if let Some(next) = key_rotation::next_step(&cluster, end.map(|(_, object)| object)) {
            next_steps.insert(addr.clone(), next);
        }
    }
    next_steps
}

/// Describes the end of those [`key_rotations`] from `before` a run that it has completed.
pub fn ended_key_rotations(before: &BTreeMap<InstanceAddr, Help>, state: &State) -> Vec<Help> {
    let remaining = key_rotations(state);
    let mut ended = state.objects_of(&[CLUSTER], &registry());
    ended.retain(|(addr, _)| before.contains_key(addr) && !remaining.contains_key(addr));
    ended.iter().filter_map(|(_, cluster)| key_rotation::conclusion(cluster)).collect()
}

/// Writes the lines as one paragraph, if there are any.
pub fn write(page: &mut Page<'_>, lines: &[Help]) -> io::Result<()> {
    if !lines.is_empty() {
        page.gap()?;
    }
    lines.iter().try_for_each(|line| page.advise(line.clone()))
}

#[cfg(test)]
mod tests {
    use quorate_engine::world::FailureEffect;
    use quorate_operations::health::status::MemberStatus;

    use super::*;

    #[test]
    fn member_that_is_not_healthy_is_a_problem() {
        let problem = |is_healthy| {
            let member = MemberStatus { name: "b".into(), is_healthy, ..MemberStatus::default() };
            let cluster = ClusterStatus { members: vec![member], ..ClusterStatus::default() };
            health_problem(&[cluster], &[])
        };
        assert_eq!(problem(true), None);
        assert_eq!(problem(false).unwrap(), "Not healthy: b.");
    }

    #[test]
    fn failed_query_does_not_count_as_healthy() {
        let error = WorldError {
            summary: "Host unreachable",
            detail: String::new(),
            help: None,
            effect: FailureEffect::NotDone,
            kind: None,
        };
        let problem = health_problem(&[], &[error]);
        assert_eq!(problem.unwrap(), "1 host could not be checked afterwards.");
    }

    #[test]
    fn more_members_are_advised_only_if_all_configured_ones_have_joined() {
        let voter = MemberStatus { votes: true, is_healthy: true, ..MemberStatus::default() };
        let cluster = ClusterStatus { members: vec![voter; 2], ..ClusterStatus::default() };
        assert!(advice(&cluster, true).is_some_and(|line| line.plain().contains("at least three")));
        assert_eq!(advice(&cluster, false), None);
    }
}
