//! Restarts a member and checks that the process responding is the new one.

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::{ClusterCondition, ObservedCluster, ProbeResult};
use quorate_engine::resource::{Planned, Refusal, Rollback};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Op, Step};

use super::decision_table::{Case, Cluster};
use super::{MemberPlan, Prior};
use crate::attrs;
use crate::etcd::plan::membership::ClusterAtTurn;
use crate::etcd::plan::{membership, upgrade};
use crate::etcd::runner::systemd::Certificates;
use crate::etcd::spec::member;
use crate::etcd::spec::version::EtcdRelease;
use crate::etcd::spec::version::release_in;
use crate::etcd::topology::probe;
use crate::etcd::wait::{Identity, Probe};
use crate::etcd_api::{Call, Credentials};

/// Substrings that identify the flags affecting peer connections and leader election.
const PEER_FLAGS: [&str; 5] = ["peer-", "cipher-", "tls-", "heartbeat-", "election-"];

const KEEP_VERSION: &str = "Keep the current version and start the members, then change it once \
                            all of them respond. Do not delete their data.";
const START_MIXED_VERSIONS: &str = "Other members already have that version. Start all members as \
    they are, then plan again. If their certificates have expired, run `quorate apply -renew-only` \
    first. Do not delete their data.";
const RESTORE: &str = "Too few members have data to form a quorum. Run `quorate restore` to recover \
                       the cluster from them.";

/// Returns true if at least half of the voters in the state are known to have no data.
fn lacks_data_for_quorum(cluster: &ObservedCluster) -> bool {
    let all = cluster.members.values();
    let voters = all.filter(|of| of.existing.as_ref().is_some_and(|own| !member::is_learner(own)));
    voters.clone().filter(|of| of.probe == Some(ProbeResult::NoData)).count() * 2 >= voters.count()
}

impl MemberPlan<'_> {
    /// Plans a rolling restart of the member while the rest of the cluster keeps serving.
    pub(super) fn restart(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let service = self.request.cluster;
        let at = service.and_then(|service| ClusterAtTurn::of(service, self.request.turn));
        let (Some(service), Some(at), Some(known)) = (service, at, self.listed()) else {
            return self.start_alone(prior);
        };
        if *known.peer_url != *self.member.peer_url() && at.lacks_quorum() {
            let addresses = (Some(&*known.peer_url), Some(&*known.client_url));
            return Err(membership::cannot_update_peer_url(&self.member, addresses));
        }
        if !known.has_leader {
            self.check_no_preparation_needed(prior)?;
        }
        let planned = self.run(prior)?;
        let (old, process) = self.next_process(prior, &planned.after)?;
        let releases = self.releases(prior.object);
        let releases = releases.filter(|_| known.has_leader || !self.is_last_to_change(prior));
        let first = releases.map_or_else(Vec::new, |[before, after]| {
            let cluster = membership::cluster_version(service);
            upgrade::preparation(before, after, cluster)
        });
        let mut steps = self.prepull_image(prior.object, service);
        let change = self.restart_change(Some(known), self.may_reconnect(prior));
        steps.extend(membership::before_restart(&change, known, &process, &at, first));
        steps.extend(known.has_leader.then(|| process.verify_data_dir()));
        // A failed write leaves the file unchanged, so it needs no rollback.
        let written =
            planned.steps.iter().take_while(|step| matches!(step.op, Op::WriteFile { .. }));
        let rollback_start = steps.len() + written.count();
        steps.extend(planned.steps);
        let all = membership::all_endpoints(&process, service);
        // Without quorum, wait only for the process. Health is checked once enough have started.
        steps.push(match at.has_quorum_with(known) {
            true => process.until_restarted(old, self.identity()),
            false => process.until_started(),
        });
        let rollback_steps = self.rollback_steps(prior, known)?;
        let rollback = rollback_steps.map(|rollback_steps| Rollback {
            covers: rollback_start..steps.len(),
            steps: rollback_steps,
        });
        if self.replaced_release(prior).is_some() {
            steps.push(all.wait_for_same_members(&self.member.name));
        }
        steps.extend(self.remove_previous_binary(prior));
        Ok(Planned { steps, member_changes: vec![change], rollback, ..planned })
    }

    /// Restarts the member without waiting for health, which is impossible without quorum.
    pub(super) fn start_alone(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.check_no_preparation_needed(prior)?;
        let planned = self.run(prior)?;
        let (_, process) = self.next_process(prior, &planned.after)?;
        // The cluster may have recovered by the time the step runs.
        let change = self.restart_change(None, self.may_reconnect(prior));
        // With a separate peer CA, members keep quorum after the client CA has expired. The first
        // to restart would report that quorum, and the gate would hold back the others forever.
        let has_peer_ca = Certificates::of(prior.object).peer_ca_file().is_some();
        let is_ungated = has_peer_ca && self.cluster(None) == Cluster::Expired;
        let cluster = self.request.cluster.filter(|_| !is_ungated);
        let all = cluster.map(|cluster| membership::all_endpoints(&process, cluster));
        let gate = all.and_then(|all| process.until_safe_to_restart(&all, &change, None));
        let steps = gate.into_iter().chain(planned.steps).chain([process.until_started()]);
        Ok(Planned { steps: steps.collect(), ..planned })
    }

    /// Returns the wait that precedes stopping a member that has data but does not respond. It may
    /// be loading or receiving data, which it would have to repeat.
    pub(super) fn until_idle(
        &self,
        prior: &Prior<'_>,
        case: Case,
    ) -> Result<Option<Step>, Refusal> {
        let probe = self.request.member.and_then(|own| own.probe.as_ref());
        let is_silent =
            matches!(probe, Some(ProbeResult::Down(_) | ProbeResult::QueryFailed { .. }));
        let stops = match case {
            Case::ResumeJoin => !self.is_joining(prior),
            _ => matches!(case, Case::Rejoin | Case::Restart | Case::StartAlone),
        };
        (is_silent && stops).then(|| self.probe(None).map(Probe::until_idle)).transpose()
    }

    /// Returns true if the restart changes how the member connects to its peers. After an
    /// interruption, the files may already contain such a change that the process has not loaded.
    fn may_reconnect(&self, prior: &Prior<'_>) -> bool {
        let is_about_peers = |name: &str| PEER_FLAGS.iter().any(|part| name.contains(part));
        let mut before = self.runner.known_flags(prior.object).unwrap_or_default();
        before.retain(|name, _| is_about_peers(name));
        let after = self.member.flags().into_iter().filter(|flag| is_about_peers(&flag.name));
        let affects_peers = prior.lifecycle.restarted_for != self.member.restarted_for
            || before != after.map(|flag| (flag.name, flag.value)).collect();
        self.request.in_flight || affects_peers && self.reaches_quorum_of_hosts()
    }

    /// Returns false if so many hosts are unreachable that no setting can bring quorum back.
    fn reaches_quorum_of_hosts(&self) -> bool {
        let Some(cluster) = self.request.cluster else { return true };
        let unreached = cluster.members.values().filter(|member| member.probe.is_none());
        let unreached = unreached.filter(|of| of.listed.as_ref().is_some_and(|own| own.is_voter));
        cluster.running().is_none_or(|now| now.quorum() + unreached.count() <= now.voters())
    }

    /// Returns the release of the old process, if the new one runs a different release.
    fn replaced_release(&self, prior: &Prior<'_>) -> Option<EtcdRelease> {
        let [before, after] = self.releases(prior.object)?;
        // An image tag may not match the running version, and etcd is slow to exit while clients
        // have open watches.
        let runs = self.running_version().unwrap_or(before);
        upgrade::replaced_release(before, after)
            .and_then(|_| upgrade::replaced_release(runs, after))
    }

    /// Returns the old etcd release, if it distinguishes the old process from the new process, and
    /// a probe for the new process.
    fn next_process(
        &self,
        prior: &Prior<'_>,
        after: &Value,
    ) -> Result<(Option<EtcdRelease>, Probe), Refusal> {
        let old = self.replaced_release(prior);
        // Host clocks can jump, so use the start time only if nothing else identifies the new
        // process.
        let has_new_flags = !after.has_sensitive() && self.adds_flags(prior.object, after);
        let alike = old.is_none() && !has_new_flags;
        let since = self.parts.first().filter(|_| alike).map(|part| part.path.clone());
        Ok((old, self.probe(since)?))
    }

    /// Returns the version that the member reports, if it is reachable.
    pub(super) fn running_version(&self) -> Option<&str> {
        Some(&self.request.member?.view()?.version)
    }

    /// Returns the member's IDs and current revision, if it is reachable.
    pub(super) fn identity(&self) -> Option<Identity> {
        self.request.member?.view().map(Identity::of)
    }

    /// Returns true if all other members already run the new minor version, as after a restore that
    /// this member missed. A member that is down then needs no preparation.
    fn is_last_to_change(&self, prior: &Prior<'_>) -> bool {
        let others = membership::peer_versions(self.request);
        self.releases(prior.object).is_some_and(|[_, after]| others.all_have_minor_of(after))
    }

    /// Rejects a minor version change that needs cluster-wide preparation while members are down.
    fn check_no_preparation_needed(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let releases = self.releases(prior.object);
        let Some(([before, after], service)) = releases.zip(self.request.cluster) else {
            return Ok(());
        };
        let needed = upgrade::preparation(before, after, membership::cluster_version(service));
        let stored = service.members.values().filter_map(|peer| peer.existing.as_ref());
        let mut versions = stored.filter_map(|peer| attrs::text(peer, self.runner.version_attr()));
        let is_begun = versions.any(|other| upgrade::minor_of(other) == upgrade::minor_of(after));
        // With an expired CA, no member can be started as it is. The first one prepared the data.
        let has_expired = matches!(service.condition, ClusterCondition::QueryFailed { .. });
        if needed.is_empty() || self.is_last_to_change(prior) || has_expired && is_begun {
            return Ok(());
        }
        let detail = format!(
            "{0} would change from {before} to {after}. That requires all members to prepare their \
             data first, but {0} does not respond.",
            self.member.name
        );
        let diagnostic = Diagnostic::error("Cannot change the etcd minor version now", detail);
        let version = release_in(before).map_or_else(|| before.to_owned(), |r| r.to_string());
        // A plan for the current version could be refused for the members that have changed.
        let is_stuck = is_begun && !upgrade::preparation(after, before, None).is_empty();
        let (help, next) = match is_stuck && service.running().is_none() {
            true if lacks_data_for_quorum(service) => (RESTORE, NextStep::Restore),
            true => (START_MIXED_VERSIONS, NextStep::Renew),
            false => (KEEP_VERSION, NextStep::IntermediateVersion { version }),
        };
        Err(Refusal::of(self.runner.version_attr(), diagnostic.help(help).next(next)))
    }

    /// Returns true if the new process has flags that the old one lacks.
    fn adds_flags(&self, prior: &Value, after: &Value) -> bool {
        let [old, new] = [prior, after].map(|object| self.runner.known_flags(object));
        let had = |(name, value)| old.as_ref().is_some_and(|old| old.get(&name) == Some(&value));
        new.is_some_and(|new| !new.into_iter().all(had))
    }

    /// Connects to the member's peer URL with its peer certificate, as another member would.
    fn as_peer(&self) -> Ask {
        let flags = self.member.flags();
        let value = |name: &str| flags.iter().rfind(|flag| flag.name == name);
        let file = |name: &str| value(name).map_or_else(String::new, |flag| flag.value.clone());
        let credentials = Credentials {
            ca_file: file("peer-trusted-ca-file"),
            cert_file: file("peer-cert-file"),
            key_file: file("peer-key-file"),
            has_untrusted_ca: false,
        };
        credentials.ask(self.host, Call::PeerProbe, &self.member.peer_url())
    }

    /// Returns the queries that check the member's health. If `since` names a file, they match only
    /// a process started after that file was written.
    pub(super) fn probe(&self, since: Option<String>) -> Result<Probe, Refusal> {
        Ok(Probe {
            name: self.member.name.clone(),
            client_url: self.member.client_url(),
            host: self.host.clone(),
            credentials: probe::credentials(self.wanted),
            process: self.runner.process(&self.member, self.wanted, since)?,
            log: self.runner.log(self.wanted)?,
            health_url: member::health_url(&self.member),
            as_peer: self.as_peer(),
            data_dir: self.member.data_dir.clone(),
            peers: membership::serving_peers(self.request.cluster, &self.member.name),
        })
    }
}
