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
use quorate_providers::etcd::{KnownMember, ManagedCluster, wait};
use quorate_providers::etcd_api::membership::Change;
use quorate_providers::kubeadm::{api_servers, restart};

use super::turn::{Method, Turn, before_command};
use super::{Request, preflight, safety, startup};

/// The turns of a rolling restart or reboot.
#[derive(Debug)]
pub struct Plan {
    /// The members in order, and the cluster before each restart.
    pub rollout: Rollout,
    /// The test pods, which run on all hosts at once before the first turn.
    pub test_pods: Vec<Step>,
    /// The turns in order.
    pub turns: Vec<Turn>,
    /// The final steps, which check that no other member has failed in the meantime.
    pub health_check: Vec<Step>,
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
    preflight::check_state(state, registry, cluster, &request)?;
    let key: Text = format!("{} -target={}", request.command(), cluster.name).into();
    let record = record(state.checkpoint(&key), &request, now);
    let assumed = probe_members(look, state, registry).await;
    let clusters = group_into_clusters(&assumed, registry);
    let all = candidates(look, &clusters, &request).await;
    let own = || all.iter().filter(|member| cluster.contains(member.addr));
    let is_named = |name: &Text| request.members.is_empty() || request.members.contains(name);
    let selected: Vec<_> = own().filter(|member| is_named(&member.known.name)).collect();
    let hosts: BTreeSet<Host> = state.hosts(registry).collect();
    let hosts: Vec<Host> = hosts.into_iter().collect();
    let pending: Vec<_> =
        selected.iter().copied().filter(|member| !member.is_done(&record)).collect();
    preflight::check_members(look, &hosts, &pending, &request).await?;

    let used =
        all.iter().map(|member| (member.known.host.clone(), member.known.client_url.clone()));
    let servers = api_servers::find(look, &hosts, &used.collect::<Vec<_>>()).await;
    let control_planes =
        servers.iter().filter(|server| !server.is_stopped).map(|server| &server.host);
    let planner =
        Planner { all: &all, control_planes: control_planes.collect(), request: &request, record };
    let rollout = rollout(&selected)?;
    let turns = rollout.stages.iter().map(|stage| planner.turn(selected[stage.owner.object]));
    let mut turns = turns.collect::<Result<Vec<_>, _>>()?;
    // A member whose restart has begun may go down at any moment, so no other one precedes it.
    let record = planner.record;
    turns.sort_by_key(|turn| (!turn.is_done, !record.previous.contains_key(&turn.member)));
    if let Some(violation) = safety::violation((state, registry), &clusters, &turns, now) {
        return Err(violation.into());
    }
    let test_pods = startup::check(look, &turns, &request).await?;
    let mut health_check = health_check(own(), &turns)?;
    let compare = own().find_map(Candidate::compare_data);
    if let Some(first) = turns.iter_mut().find(|turn| !turn.is_done) {
        first.prepare.splice(0..0, compare.clone());
    }
    health_check.extend(compare);
    Ok(Plan { rollout, test_pods, turns, health_check, request, key, record, assumed })
}

/// Returns the waits for all serving members but the last, which its turn has just verified.
fn health_check<'a>(
    members: impl Iterator<Item = &'a Candidate<'a>>,
    turns: &[Turn],
) -> Result<Vec<Step>, Refusal> {
    let is_last = |name: &Text| turns.last().is_some_and(|turn| turn.member == *name);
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
    let before = request.reboot.as_ref().and_then(|reboot| reboot.before.as_ref());
    let arguments = sha256_hex(serde_json::json!([request.members, before]).to_string().as_bytes());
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

    fn is_done(&self, record: &Checkpoint) -> bool {
        let Some(previous) = record.previous.get(&self.known.name) else { return false };
        let Some(current) = &self.incarnation else { return false };
        previous != current
    }

    fn listed(&self) -> Result<ListedObject<'_>, Refusal> {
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
fn rollout(members: &[&Candidate<'_>]) -> Result<Rollout, Refusal> {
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

struct Planner<'a> {
    all: &'a [Candidate<'a>],
    control_planes: Vec<&'a Host>,
    request: &'a Request,
    record: Checkpoint,
}

impl Planner<'_> {
    fn turn(&self, member: &Candidate<'_>) -> Result<Turn, Refusal> {
        let host = &member.known.host;
        let reboot = self.request.reboot.as_ref();
        let is_done = member.is_done(&self.record);
        let mut gates = Vec::new();
        let mut data_checks = Vec::new();
        let mut verify = Vec::new();
        let control_plane = self.control_planes.iter().find(|other| other.name == host.name);
        // This wait is the longest, so it precedes the quorum checks.
        if let Some(node) = control_plane {
            gates.extend(restart::until_another_is_ready(node, &self.control_planes));
        }
        let mut restarts = BTreeMap::new();
        let mut objects = Vec::new();
        for candidate in self.affected(member, is_done)? {
            let affected = candidate.listed()?;
            objects.push(affected.object.clone());
            restarts.insert(candidate.addr.clone(), affected.change());
            gates.extend(affected.gate()?);
            data_checks.push(affected.verify_data_dir()?);
            verify.push(affected.until_healthy()?);
        }
        verify.extend(control_plane.map(|node| restart::until_ready(node)));
        let mut prepare = [gates.clone(), data_checks].concat();
        if let Some(command) = reboot.and_then(|reboot| reboot.before.as_ref()) {
            prepare.extend([before_command(host, command)].into_iter().chain(gates));
        }
        wait::set_timeouts(&member.known.object, &mut prepare);
        let method = Method::of(&member.known.object, reboot)?;
        Ok(Turn {
            member: member.known.name.clone(),
            host: host.clone(),
            is_done,
            restarts,
            objects,
            prepare,
            method,
            verify,
        })
    }

    /// Returns the members that a turn stops. A reboot also stops those of other clusters.
    fn affected<'m>(
        &'m self,
        member: &'m Candidate<'m>,
        is_done: bool,
    ) -> Result<Vec<&'m Candidate<'m>>, Refusal> {
        let shares_host = |other: &&Candidate<'_>| {
            self.request.reboot.is_some()
                && other.addr != member.addr
                && (other.known.host.name == member.known.host.name
                    || other.incarnation == member.incarnation)
        };
        let mut affected = vec![member];
        for other in self.all.iter().filter(shares_host) {
            if other.cluster.members.contains_key(member.addr) {
                return Err(preflight::shared_host(member, other));
            }
            if !is_done {
                preflight::check_running(other)?;
                rollout(&[other])?;
            }
            affected.push(other);
        }
        Ok(affected)
    }
}
