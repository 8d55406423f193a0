//! Collects what the hosts know about why their members are unhealthy.
//!
//! A member in a crash loop runs at one moment and is gone at the next. What is collected here does
//! not depend on that moment: the supervisor's record of the last run that ended, and its log.

use std::time::Duration;

use quorate_engine::quorum::ClusterId;
use quorate_engine::world::{
    EndedRun, Ending, Look, ProcessOf, Query, Reply, Runs, Stall, join_all,
};
use quorate_providers::advice::Advice;
use quorate_providers::etcd::spec::data_dir;
use quorate_providers::etcd::topology::exchange::{Ask, in_one_round_trip};
use quorate_providers::etcd::topology::observation::Observation;
use quorate_providers::kubelet::failure_log::{Quote, quotes};

use super::peer_links::{Link, Peer, peers_of};
use super::status::{ClusterStatus, MemberHost};

/// A process that is younger has not yet shown that it gets past the error of the last run.
const UNTIL_ERROR_RECURS: Duration = Duration::from_secs(60);
/// A process that is younger has not yet shown that it will not be killed again. kubeadm's liveness
/// probe takes up to two minutes to fail, and the kubelet then waits 30 seconds for the exit.
const UNTIL_KILL_RECURS: Duration = Duration::from_secs(300);
/// The longest that the kubelet waits between two starts, with a margin.
const MAX_BACKOFF: Duration = Duration::from_secs(360);

/// What is known about a member whose host is reachable.
pub(super) struct Evidence<'o> {
    pub observed: &'o Observation,
    pub is_healthy: bool,
    /// Empty if the host could not tell.
    pub runs: Runs,
    /// Why the member is down according to its log, and the remediation if one is known.
    pub exit_log: Option<(Quote, Option<Advice>)>,
    /// The connections to its peers. Those of a healthy member are not tested.
    pub links: Vec<Link>,
    /// What the files of a member that does not respond say about its data.
    pub data: Option<StoredData>,
}

/// What a data directory holds.
pub(super) enum StoredData {
    /// Only what etcd creates when it starts without its data.
    Empty,
    /// The data of this cluster.
    OfCluster(ClusterId),
    /// Data whose write-ahead log has no readable IDs.
    Unidentified,
}

impl Evidence<'_> {
    /// Returns the last run if its end is why the member is down, or is likely to happen again.
    pub fn decisive_run(&self) -> Option<&EndedRun> {
        let last = self.runs.last.as_ref()?;
        let Some(process) = self.runs.process else {
            // A run that has yet to lock its database may have followed a much older one.
            let is_starting = self.runs.unit_state == "active" && last.ago > MAX_BACKOFF;
            return if is_starting { None } else { Some(last) };
        };
        let until_it_recurs = match last.ending {
            // The member runs again after a restart.
            Ending::Clean if !quotes::has_fatal_error(last) => return None,
            _ if is_kill(&last.ending) => UNTIL_KILL_RECURS,
            _ => UNTIL_ERROR_RECURS,
        };
        // After a longer pause, someone has started the member, and may have fixed the cause.
        let is_restarted = last.ago.saturating_sub(process.age) < MAX_BACKOFF;
        if is_restarted && process.age < until_it_recurs { Some(last) } else { None }
    }

    pub fn stall(&self) -> Option<Stall> {
        self.runs.process?.stall
    }

    /// Returns true if the member's process runs, and has no known fault of its own.
    pub fn runs_steadily(&self) -> bool {
        if self.is_healthy {
            return true;
        }
        if self.observed.state.is_stopped || self.stall().is_some() {
            return false;
        }
        let Some(run) = self.decisive_run() else { return true };
        match &run.ending {
            // A member without quorum never becomes ready, so its supervisor gives up on it. That
            // is a consequence of whatever cuts it off.
            Ending::StoppedByKubelet => true,
            Ending::UnitFailed(result) => result == "timeout",
            // One kill does not explain why the process that followed it is unhealthy.
            Ending::Signal(_) | Ending::OutOfMemory => !self.runs.is_looping,
            Ending::Clean | Ending::Status(_) | Ending::CommandFailed(_) => false,
        }
    }
}

/// Returns true if something else ended a run.
pub(super) fn is_kill(ending: &Ending) -> bool {
    matches!(ending, Ending::Signal(_) | Ending::OutOfMemory | Ending::StoppedByKubelet)
}

/// Queries the hosts of the observed members. `hosts` has all the members that are known.
pub(super) async fn collect<'o>(
    look: &dyn Look,
    hosts: &[MemberHost],
    observations: &'o [Observation],
    clusters: &[ClusterStatus],
) -> Vec<Evidence<'o>> {
    let mut queries = Vec::new();
    for observed in observations {
        // A denial says nothing about health, and a directory host runs no etcd.
        if observed.denials.is_empty() && !observed.member.is_on_directory_host {
            queries.push(of_member(look, observed, peers_of(observed, hosts), clusters));
        }
    }
    join_all(queries).await
}

async fn of_member<'o>(
    look: &dyn Look,
    observed: &'o Observation,
    peers: Vec<Peer>,
    clusters: &[ClusterStatus],
) -> Evidence<'o> {
    let member = &observed.member;
    let listed = clusters.iter().flat_map(|cluster| &cluster.members);
    let entries: Vec<_> = listed.filter(|listed| listed.runs_on(member)).collect();
    let is_healthy = if entries.is_empty() {
        observed.state.api.health().is_ok()
    } else {
        entries.iter().any(|listed| listed.is_healthy)
    };
    let replies = in_one_round_trip(look, &member.host, |ask| {
        // A member that is killed again and again can be healthy in between.
        let runs = read_runs(observed, ask);
        if is_healthy {
            return (runs, Vec::new(), None);
        }
        (runs, Link::test_all(member, &peers, ask), read_data(observed, ask))
    });
    let (runs, links, data) = replies.await.unwrap_or_default();
    let mut evidence = Evidence { observed, is_healthy, runs, exit_log: None, links, data };
    evidence.exit_log = match evidence.decisive_run() {
        // A healthy member has got past any error, so no advice about its data applies.
        Some(run) if is_healthy => quotes::of_ended_run(run).map(|(quote, _)| (quote, None)),
        Some(run) => quotes::of_ended_run(run),
        // Without a record of the last run, as with another container runtime, there is the log.
        None => {
            let logged = entries.iter().find_map(|listed| listed.exit_log.clone());
            logged.map(|(quote, advice)| {
                (Quote { text: quotes::without_source_ports(&quote.text), ..quote }, advice)
            })
        }
    };
    evidence
}

fn read_runs(Observation { member, .. }: &Observation, ask: &mut Ask<'_>) -> Runs {
    let Query::Log { unit, pod, .. } = member.log.clone() else { return Runs::default() };
    let process = ProcessOf::Lock(data_dir::database(&member.data_dir));
    match ask(Query::Runs { unit, pod, process }) {
        Reply::Runs(runs) => *runs,
        _ => Runs::default(),
    }
}

fn read_data(
    Observation { member, state, .. }: &Observation,
    ask: &mut Ask<'_>,
) -> Option<StoredData> {
    // Without the WAL directory, which is only known from the state, any data looks unidentified.
    if state.api.status.is_ok() || !state.has_data || member.wal_dir.is_none() {
        return None;
    }
    let location = member.at(Vec::new());
    let ids = location.id_of_data(ask);
    if location.has_empty_data(ask) {
        return Some(StoredData::Empty);
    }
    Some(ids.map_or(StoredData::Unidentified, |ids| StoredData::OfCluster(ids.cluster_id)))
}
