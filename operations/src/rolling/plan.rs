//! Probes the clusters in the state, and plans a rolling restart or reboot of one of them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::{Refusal, Registry};
use quorate_engine::quorum::{
    ChangePhase, ChangeRef, ObservedCluster, ObservedMember, Rollout, group_into_clusters,
};
use quorate_engine::state::{Checkpoint, RESUMABLE_FOR, State};
use quorate_engine::value::Text;
use quorate_engine::world::{Host, Look, Step, join_all};
use quorate_providers::attrs;
use quorate_providers::etcd::plan::membership::{compare_data, endpoints_from, unknown_status};
use quorate_providers::etcd::plan::recorded_restart::ListedObject;
use quorate_providers::etcd::{KnownMember, ManagedCluster};
use quorate_providers::etcd_api::membership::Change;
use quorate_providers::kubeadm::plan::batches::Pools;
use quorate_providers::kubeadm::status::{Kubernetes, api_servers};

use super::machines::{Inventory, Machine};
use super::planner::{Planner, Stage};
use super::turn::{Method, RestartTurn};
use super::{Request, preflight, safety, startup};

/// The turns of a rolling restart or reboot.
#[derive(Debug)]
pub struct Plan {
    /// The members in order, and the cluster before each restart.
    pub rollout: Rollout,
    /// The test pods, which run on all hosts at once before the first turn.
    pub test_pods: Vec<Step>,
    /// The turns in order.
    pub turns: Vec<RestartTurn>,
    /// The final steps, which check that no other member has failed in the meantime.
    pub health_check: Vec<Step>,
    /// The workers that get no turn, because they are unreachable and cordoned by the operator.
    pub in_repair: Vec<Text>,
    pub(super) request: Request,
    /// The key of `record` in the state.
    pub(super) key: Text,
    pub(super) record: Checkpoint,
    pub(super) assumed: Members,
}

type Members = BTreeMap<InstanceAddr, ObservedMember>;

/// Probes all members in the state.
pub(super) async fn probe_members(look: &dyn Look, state: &State, registry: &Registry) -> Members {
    let probes = state.objects.iter().map(async |(addr, stored)| {
        let membership = registry.membership(addr)?;
        let object = stored.value(addr, registry)?;
        let queries = membership.look(&object).into_iter().map(|ask| ask.query).collect();
        let replies = look.ask(&attrs::host(&object).ok()?, queries).await;
        let probe = replies.ok().map(|replies| {
            let (probe, _) = membership.probe_result(addr, &object, &replies);
            probe
        });
        let member = ObservedMember {
            existing: Some(object.clone()),
            configured: Some(object),
            probe,
            ..state.recorded_member(addr)
        };
        Some((addr.clone(), member))
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// A member in the state, as it is now.
pub(super) struct Candidate<'a> {
    pub addr: &'a InstanceAddr,
    pub known: KnownMember,
    pub observed: &'a ObservedMember,
    pub cluster: &'a ObservedCluster,
    /// `None` if the host is unreachable or, for a restart, the member has no process.
    pub incarnation: Option<Text>,
}

/// Plans a rolling restart or reboot of `cluster` at the Unix time `now`. Resumes an unfinished run
/// with the same arguments.
///
/// # Errors
/// A member is unknown, is down or could not start again, a host must not be rebooted, or the
/// verifier finds that a cluster would lose quorum or that a member could not reconnect.
pub async fn plan(
    look: &dyn Look,
    (state, registry): (&State, &Registry),
    cluster: &ManagedCluster,
    request: Request,
    now: i64,
) -> Result<Plan, Refusal> {
    preflight::check_state(state, registry, cluster)?;
    let key: Text = format!("{} -target={}", request.command(), cluster.name).into();
    let record = record(state.checkpoint(&key), &request, now);
    let assumed = probe_members(look, state, registry).await;
    let clusters = group_into_clusters(&assumed, registry);
    let all = candidates(look, &clusters, &request).await;
    let own = || all.iter().filter(|member| cluster.contains(member.addr));
    let hosts: BTreeSet<Host> = state.hosts(registry).collect();
    let hosts: Vec<Host> = hosts.into_iter().collect();
    let used =
        all.iter().map(|member| (member.known.host.clone(), member.known.client_url.clone()));
    let mut servers = api_servers::find(look, &hosts, &used.collect::<Vec<_>>()).await;
    servers.retain(|server| !server.is_stopped);
    let mut inventory = if request.covers_nodes() {
        Inventory::take(look, cluster, &Kubernetes::all(state, registry), &servers).await
    } else {
        Inventory::default()
    };
    inventory.set_drain_timeouts(&state.objects_of(&["kubeadm_node"], registry));
    let mut machines = inventory.select(cluster, own(), &request)?;
    let mut in_repair = Vec::new();
    // A worker that the operator has named must not be skipped.
    if request.names.is_empty() {
        in_repair = inventory.leave_out_workers_in_repair(look, &mut machines).await;
    }
    let is_pending = |machine: &&Machine<'_>| !Stage::of(machine, &record).has_restarted();
    let pending: Vec<_> = machines.iter().filter(is_pending).collect();
    preflight::check_nodes(state, registry, &pending, &request)?;
    let witnesses = preflight::witnesses_of_bastions(state, registry, &pending);
    preflight::check_machines(look, &witnesses, &pending, &request).await?;

    let kubernetes = inventory.survey(look, &machines, &request).await;
    let api_servers = servers.iter().map(|server| &server.host).collect();
    let planner = Planner {
        all: &all,
        api_servers,
        kubernetes: &kubernetes,
        request: &request,
        record: &record,
        now,
    };
    let rollout = sort(&mut machines, &planner)?;
    let mut turns = Vec::new();
    let pools = Pools::stored(&|kinds| state.objects_of(kinds, registry));
    for (round, batch) in batches(&machines, &planner, &pools).into_iter().enumerate() {
        for machine in batch {
            turns.push(RestartTurn { round, ..planner.turn(look, machine).await? });
        }
    }
    if let Some(violation) =
        safety::violation((state, registry), &clusters, planner.kubernetes, &turns, now)
    {
        return Err(violation.into());
    }
    let test_pods = startup::check(look, &turns, &request).await?;
    let mut health_check = health_check(own(), &turns)?;
    let compare = own().find_map(Candidate::compare_data);
    if let Some(first) = turns.iter_mut().find(|turn| turn.stops_member()) {
        first.prepare.splice(0..0, compare.clone());
    }
    if !rollout.stages.is_empty() {
        health_check.extend(compare);
    }
    Ok(Plan { rollout, test_pods, turns, health_check, in_repair, request, key, record, assumed })
}

/// Puts the machines in order, and returns the rollout of their members. Those precede the other
/// nodes, unless a node is broken or an earlier run has begun its turn.
fn sort(machines: &mut [Machine<'_>], planner: &Planner<'_>) -> Result<Rollout, Refusal> {
    let members: Vec<_> = machines.iter().filter_map(|machine| machine.member).collect();
    let mut rollout = rollout(&members)?;
    machines.sort_by_cached_key(|machine| {
        let mut names = rollout.stages.iter().map(|stage| &members[stage.owner.object].known.name);
        let position = names.position(|name| *name == machine.name).unwrap_or(usize::MAX);
        (Stage::of(machine, planner.record), planner.precedence(machine), position)
    });
    // The summary shows the rollout, so it gets the final order.
    rollout.stages.sort_by_key(|stage| {
        let name = &members[stage.owner.object].known.name;
        machines.iter().position(|machine| machine.name == *name)
    });
    Ok(rollout)
}

/// Divides the sorted machines into rounds. Only those that have the same place in the order share
/// one.
fn batches<'m, 'a>(
    machines: &'m [Machine<'a>],
    planner: &Planner<'_>,
    pools: &Pools,
) -> Vec<Vec<&'m Machine<'a>>> {
    let place =
        |machine: &Machine<'_>| (Stage::of(machine, planner.record), planner.precedence(machine));
    let groups = machines.chunk_by(|first, next| place(first) == place(next));
    groups.flat_map(|alike| pools.batches(alike.iter().collect(), |it| &it.host)).collect()
}

/// Returns the waits for all serving members but the last, which its turn has just verified.
fn health_check<'a>(
    members: impl Iterator<Item = &'a Candidate<'a>>,
    turns: &[RestartTurn],
) -> Result<Vec<Step>, Refusal> {
    let is_last = |name: &Text| turns.last().is_some_and(|turn| turn.name == *name);
    let others = members.filter(|member| !is_last(&member.known.name)).flat_map(Candidate::listed);
    others
        .filter(|member| member.listed.is_serving())
        .map(|member| member.until_healthy())
        .collect()
}

/// Returns the record of an earlier run if this one resumes it, or else a new record.
///
/// A run is resumed only with the same arguments, and for a limited time. Otherwise, the next
/// month's run would skip the hosts that the failed one had patched.
fn record(earlier: Option<&Checkpoint>, request: &Request, now: i64) -> Checkpoint {
    let before = request.before();
    let arguments = sha256_hex(serde_json::json!([request.names, before]).to_string().as_bytes());
    let resumes = |earlier: &&Checkpoint| {
        earlier.arguments == arguments && now.saturating_sub(earlier.since) < RESUMABLE_FOR
    };
    let earlier = earlier.filter(resumes).cloned();
    earlier.unwrap_or(Checkpoint {
        since: now,
        arguments,
        previous: BTreeMap::new(),
        finished: BTreeSet::new(),
    })
}

async fn candidates<'a>(
    look: &dyn Look,
    clusters: &'a [ObservedCluster],
    request: &Request,
) -> Vec<Candidate<'a>> {
    let members = clusters
        .iter()
        .flat_map(|cluster| cluster.members.iter().map(move |member| (cluster, member)));
    let candidates = members.map(async |(cluster, (addr, observed))| {
        let known = KnownMember::of(addr, observed.existing.as_ref()?)?;
        let method = Method::of(&known.object, request.reboot.as_ref()).ok()?;
        let incarnation = match observed.probe {
            Some(_) => method.incarnation(look, &known.host).await.ok().flatten(),
            None => None,
        };
        Some(Candidate { addr, known, observed, cluster, incarnation })
    });
    join_all(candidates).await.into_iter().flatten().collect()
}

impl Candidate<'_> {
    /// Returns the step that compares the members' data from this host, if there is any to compare.
    fn compare_data(&self) -> Option<Step> {
        self.observed.view().and(self.cluster.running()).filter(|now| now.voters() > 1)?;
        let from = endpoints_from(self.cluster, &self.known.object)?;
        Some(from.step(Change::CompareData(compare_data(self.cluster))))
    }

    pub fn listed(&self) -> Result<ListedObject<'_>, Refusal> {
        let cluster = self.cluster;
        let KnownMember { object, name, .. } = &self.known;
        let unknown = || unknown_status(&format!("{name} cannot be restarted"), cluster);
        cluster.running().ok_or_else(unknown)?;
        let not_listed = || preflight::not_running(name, "not in the member list");
        let listed = self.observed.listed.as_ref().ok_or_else(not_listed)?;
        let probe = self.observed.probe.as_ref();
        Ok(ListedObject { object, probe, listed, cluster })
    }
}

/// Orders the restarts of one cluster's members, and checks that each keeps quorum.
pub(super) fn rollout(members: &[&Candidate<'_>]) -> Result<Rollout, Refusal> {
    let change = |(object, member): (usize, &&Candidate<'_>)| {
        Ok((ChangeRef { object, phase: ChangePhase::CreateOrUpdate }, member.listed()?.change()))
    };
    let changes = members.iter().enumerate().map(change).collect::<Result<_, Refusal>>()?;
    let mut before =
        members.first().and_then(|member| member.cluster.running()).cloned().unwrap_or_default();
    // Unlike an apply, a restart does not remove members that never started.
    before.members.iter_mut().for_each(|member| member.is_abandoned = false);
    Rollout::of(before.clone(), changes).map_err(|(object, why)| {
        let detail = format!("{} cannot stop: {why}. Nothing was changed.", members[object].addr);
        Diagnostic::error("The quorum would be lost", detail).help(why.remediation(&before)).into()
    })
}
