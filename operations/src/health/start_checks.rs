//! Finds the members that run but could not start again: all of them for `status`, and for a plan
//! those that it would stop. A plan's Kubernetes components are checked with them.

use quorate_engine::advice::help;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::quorum::majority;
use quorate_engine::world::{Ask, Host, Look, Op, Query, Reply, StartRequirement, join_all};
use quorate_providers::attrs;
use quorate_providers::etcd::runner::systemd;
use quorate_providers::etcd::spec::{data_dir, member};
use quorate_providers::etcd::topology::exchange::in_one_round_trip;
use quorate_providers::etcd::topology::observation::Observation;
use quorate_providers::etcd::topology::startup::{self, Obstacle, Prevents, Repairs, StartNeed};
use quorate_providers::kubeadm::observe::startup as kubernetes;

use super::preflight::is_member;
use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost};
use super::view::View;

/// A member that runs, and why it could not start again.
pub(super) struct Unstartable<'a> {
    member: &'a MemberHost,
    obstacles: Vec<Obstacle>,
}

/// Queries the hosts of the members that run. Other checks explain why a member is down.
pub(super) async fn find<'a>(
    look: &dyn Look,
    observations: &'a [Observation],
) -> Vec<Unstartable<'a>> {
    let mut queries = Vec::new();
    for Observation { member, state, .. } in observations {
        if state.is_stopped || member.start_needs.is_empty() {
            continue;
        }
        queries.push(query_member(look, member));
    }
    join_all(queries).await.into_iter().flatten().collect()
}

async fn query_member<'a>(look: &dyn Look, member: &'a MemberHost) -> Option<Unstartable<'a>> {
    let needs = &member.start_needs;
    let query = in_one_round_trip(look, &member.host, |ask| startup::obstacles(needs, ask));
    let obstacles = query.await.ok()?;
    if obstacles.is_empty() { None } else { Some(Unstartable { member, obstacles }) }
}

/// Marks these members in the status of their clusters.
pub(super) fn mark(clusters: &mut [ClusterStatus], unstartable: &[Unstartable<'_>]) {
    for listed in clusters.iter_mut().flat_map(|cluster| &mut cluster.members) {
        listed.cannot_restart = unstartable.iter().any(|found| listed.runs_on(found.member));
    }
}

pub(super) fn member_cannot_restart(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for Unstartable { member, obstacles } in &view.unstartable {
        let problem = Problem::from(startup::describe(&member.name, &member.host, obstacles));
        problems.push(problem.of(&member.name));
    }
    problems
}

/// Reports a cluster that has quorum only as long as its members keep running.
pub(super) fn quorum_cannot_restart(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for cluster in view.clusters {
        let names = cluster.cannot_restart();
        let voters = cluster.voters();
        if names.is_empty() || voters - names.len() >= majority(voters) {
            continue;
        }
        let detail = format!(
            "{} of {voters} voting members could not start again: {}. After a power cut, the \
             cluster would have no quorum.",
            names.len(),
            names.join(", ")
        );
        let help = "Repair their hosts before any member stops, and keep a recent snapshot.";
        problems.push(Problem::new("etcd cluster could not start again", detail, help));
    }
    problems
}

/// A process that a plan stops, and expects back.
struct PlannedStop {
    name: String,
    host: Host,
    /// The query for the process.
    process: Query,
    needs: Vec<StartNeed>,
}

/// Returns an error for each member that a plan would stop, and that could not start again.
pub(super) async fn of_plan(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut stops = Vec::new();
    for object in objects {
        if is_member(object) {
            stops.extend(stop_of_member(object, objects));
        } else if object.restarts_members {
            stops.extend(stop_by_kubelet(object));
        }
    }
    stops.retain(|stop| !stop.needs.is_empty());
    let checks: Vec<_> = stops.iter().map(|stop| stop.check(look)).collect();
    let mut gates = Vec::new();
    for object in objects {
        for query in object.steps.iter().filter_map(kubernetes::query_of_gate) {
            gates.push(ask_gate(look, query, object, objects));
        }
    }
    let (members, components) = tokio::join!(join_all(checks), join_all(gates));
    members.into_iter().chain(components).flatten().collect()
}

/// Asks ahead what a step of `owner` asks before it stops a Kubernetes component.
async fn ask_gate(
    look: &dyn Look,
    gate: &Ask,
    owner: &Proposed<'_>,
    objects: &[Proposed<'_>],
) -> Option<Diagnostic> {
    let replies = look.ask(&gate.host, vec![gate.query.clone()]).await.ok()?;
    let others = objects.iter().filter(|object| object.addr != owner.addr);
    let steps = others.flat_map(|object| object.steps);
    let on_host = steps.filter(|step| step.host.as_ref() == Some(&gate.host));
    let ops: Vec<&Op> = on_host.map(|step| &step.op).collect();
    let unstartable = kubernetes::UnstartableProgram::of(replies.first()).except_repaired_by(&ops);
    let mut found = unstartable.describe(&gate.host)?;
    // Kubernetes never blocks a repair or a renewal of etcd. The step still protects the component.
    // A bad edit can be taken out of that plan, and would otherwise fail it halfway.
    if !unstartable.is_caused_by_edit && objects.iter().any(may_repair_etcd) {
        found.detail.push_str("\nThe apply changes etcd, and fails before it would stop that.");
        return Some(found.as_warning());
    }
    found.detail.push_str("\nNothing was changed.");
    *found.help.get_or_insert_default() +=
        help!("\nTo apply other changes first, leave out the host with `-exclude`.");
    Some(found.about(owner.addr.to_string()))
}

fn may_repair_etcd(object: &Proposed<'_>) -> bool {
    // A member that leaves shows only in the endpoints of the API servers.
    let kinds = ["pki_certificate", "kubeadm_external_etcd"];
    let concerns_etcd = is_member(object) || kinds.contains(&&*object.addr.block.kind);
    concerns_etcd && !object.steps.is_empty()
}

fn stop_of_member(planned: &Proposed<'_>, objects: &[Proposed<'_>]) -> Option<PlannedStop> {
    let before = planned.before?;
    let after = planned.after;
    let host = attrs::host(after).ok()?;
    let on_host = |object: &&Proposed<'_>| Host::of_object(object.after).as_ref() == Some(&host);
    let kubelet = objects.iter().filter(on_host).find(|object| object.restarts_members);
    let is_restarted_by_kubelet = !systemd::has_unit(before) && kubelet.is_some();
    let is_restarted = startup::is_started_again(before, after, planned.steps, planned.changes);
    if !is_restarted && !is_restarted_by_kubelet {
        return None;
    }
    let steps = objects.iter().flat_map(|object| object.steps);
    let on_host = steps.filter(|step| step.host.as_ref() == Some(&host));
    let ops: Vec<&Op> = on_host.map(|step| &step.op).collect();
    let repairs = Repairs { before, after, ops };
    let mut needs = startup::needs(before);
    needs.retain(|need| need.prevents == Prevents::AnyStart && !repairs.cover(&need.requirement));
    // The pod starts in the new runtime, which `stop_by_kubelet` checks.
    if kubelet.and_then(new_runtime).is_some() {
        needs.retain(|need| need.requirement != StartRequirement::RuntimeRuns);
    }
    let process = data_dir::lock(&member::data_dir(before).ok()?);
    Some(PlannedStop { name: member::name(before).ok()?, host, process, needs })
}

/// A kubelet stops its pods as soon as it has started with the new settings, before any test pod
/// could try those. So a missing image counts, although a registry might have it.
fn stop_by_kubelet(kubelet: &Proposed<'_>) -> Option<PlannedStop> {
    let mut needs = vec![
        Prevents::AnyStart.unless(StartRequirement::RuntimeRuns),
        Prevents::StartWithoutRegistry.unless(StartRequirement::Images { manifest: None }),
    ];
    let driver = attrs::text(kubelet.after, "cgroup_driver")?;
    let new_endpoint = new_runtime(kubelet);
    if new_endpoint.is_some() || attrs::text(kubelet.before?, "cgroup_driver") != Some(driver) {
        needs.push(Prevents::AnyStart.unless(StartRequirement::RuntimeDriver(driver.to_owned())));
    }
    if let Some(endpoint) = new_endpoint {
        for need in &mut needs {
            let requirement = Box::new(need.requirement.clone());
            need.requirement =
                StartRequirement::OfRuntime { endpoint: endpoint.to_owned(), requirement };
        }
    }
    let host = attrs::host(kubelet.after).ok()?;
    let process = Query::Executable { name: "etcd".to_owned() };
    Some(PlannedStop { name: "etcd".to_owned(), host, process, needs })
}

/// Returns the endpoint of the container runtime that a plan changes a kubelet to, if it does.
fn new_runtime<'p>(kubelet: &Proposed<'p>) -> Option<&'p str> {
    let current = attrs::text(kubelet.before?, "container_runtime_endpoint");
    let next = attrs::text(kubelet.after, "container_runtime_endpoint")?;
    (current != Some(next)).then_some(next)
}

impl PlannedStop {
    /// Returns the refusal, if there is one. An unreachable host is reported elsewhere.
    async fn check(&self, look: &dyn Look) -> Option<Diagnostic> {
        let query = in_one_round_trip(look, &self.host, |ask| {
            (ask(self.process.clone()), startup::obstacles(&self.needs, ask))
        });
        let (process, obstacles) = query.await.ok()?;
        // An attempt to start a member that is down cannot make it worse.
        let is_running = matches!(process, Reply::Processes(pids) if !pids.is_empty());
        if !is_running || obstacles.is_empty() {
            return None;
        }
        let mut refusal = startup::refusal(&self.name, &self.host, &obstacles);
        // The refusal blocks the whole plan, which may also start a member that is down.
        *refusal.help.get_or_insert_default() += help!(
            "\nTo apply other changes first, name them with `-target`. If the host is beyond \
             repair, remove its member from the configuration.",
        );
        Some(refusal)
    }
}
