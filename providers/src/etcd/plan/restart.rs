//! Restarts a member and checks that the process responding is the new one.

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::{Planned, Refusal, Rollback};
use quorate_engine::quorum::{
    ClusterCondition, ObservedCluster, ObservedMember, ProbeResult, majority,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Op, Step};

use super::decision_table::{Case, ClusterFact};
use super::{MemberPlan, Prior};
use crate::attrs;
use crate::etcd::plan::{membership, upgrade};
use crate::etcd::runner::systemd::Certificates;
use crate::etcd::spec::member;
use crate::etcd::spec::version::{EtcdRelease, release_in};
use crate::etcd::topology::probe;
use crate::etcd::wait::{Identity, Probe};
use crate::etcd_api::{Call, Credentials};

/// Substrings that identify the flags affecting peer connections and leader election.
const PEER_FLAGS: [&str; 5] = ["peer-", "cipher-", "tls-", "heartbeat-", "election-"];

const KEEP_VERSION: &str = "Keep the current version and start the members, then change it once \
                            all of them respond. Do not delete their data.";

fn start_mixed_versions_help() -> Help {
    help!(
        "Other members already have that version. Start all members as they are, then plan again. \
         If their certificates have expired, run `{}` first. Do not delete their data.",
        Quorate::Apply.with(Argument::RenewOnly)
    )
}

fn restore_help() -> Help {
    help!(
        "Too few members have data to form a quorum. Run `{}` to recover the cluster from them.",
        Quorate::Restore
    )
}

/// Returns true if so many of the existing voters have no data that the rest are no majority.
fn lacks_data_for_quorum(cluster: &ObservedCluster) -> bool {
    let is_voter = |member: &&ObservedMember| {
        member.existing.as_ref().is_some_and(|existing| !member::is_learner(existing))
    };
    let voters: Vec<&ObservedMember> = cluster.members.values().filter(is_voter).collect();
    let may_have_data = voters.iter().filter(|voter| voter.probe != Some(ProbeResult::NoData));
    may_have_data.count() < majority(voters.len())
}

impl MemberPlan<'_> {
    /// Plans the restart of a listed member with its data, in its turn of the rollout. The member
    /// may be down, and the cluster may lack quorum. The engine checks the returned member change
    /// against quorum, and a wait repeats that check just before the member stops.
    pub(super) fn restart(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let Some(at_turn) = self.cluster_at_turn() else { return self.start_alone(prior) };
        let Some(listed) = self.listed() else { return self.start_alone(prior) };
        let is_up = listed.has_leader;
        // Updating a peer URL requires quorum, and the others would not find the member without
        // that.
        let changes_peer_url = *listed.peer_url != *self.member.peer_url();
        if changes_peer_url && at_turn.lacks_quorum() {
            return Err(membership::cannot_update_peer_url(
                &self.member,
                Some(&*listed.peer_url),
                Some(&*listed.client_url),
            ));
        }
        // The cluster cannot prepare for another minor version while this member is down.
        if !is_up {
            self.check_no_preparation_needed(prior)?;
        }
        let planned = self.run(prior)?;
        let (old_release, probe) = self.next_process(prior, &planned.after)?;
        let needs_no_preparation = !is_up && self.is_last_to_change(prior);
        let preparation = match self.releases(prior.object) {
            Some([before, after]) if !needs_no_preparation => {
                upgrade::preparation(before, after, membership::cluster_version(self.cluster))
            }
            _ => Vec::new(),
        };
        let change = self.restart_change(Some(listed), self.may_reconnect(prior));

        let mut steps = self.prepull_image(prior.object, self.cluster);
        steps.extend(membership::before_restart(&change, listed, &probe, &at_turn, preparation));
        if is_up {
            // etcd reports itself healthy on any data, so check which data it uses before it stops.
            steps.push(probe.verify_data_dir());
        }

        // A failed write leaves the file unchanged, so it needs no rollback.
        let writes =
            planned.steps.iter().take_while(|step| matches!(step.op, Op::WriteFile { .. }));
        let rollback_start = steps.len() + writes.count();
        steps.extend(planned.steps);
        let endpoints = membership::all_endpoints(&probe, self.cluster);
        if at_turn.has_quorum_with(listed) {
            steps.push(probe.until_restarted(old_release, self.identity()));
        } else {
            // Without quorum, wait only for the process. Health is checked once enough have
            // started.
            steps.push(probe.until_started());
        }
        let covers = rollback_start..steps.len();
        let rollback = self.rollback_steps(prior, listed)?.map(|steps| Rollback { covers, steps });

        if self.replaced_release(prior).is_some() {
            // Another release can read the member list differently.
            steps.push(endpoints.wait_for_same_members(&self.member.name));
        }
        steps.extend(self.remove_previous_binary(prior));
        Ok(Planned { steps, member_changes: vec![change], rollback, ..planned })
    }

    /// Restarts the member without waiting for health, which is impossible without quorum.
    pub(super) fn start_alone(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.check_no_preparation_needed(prior)?;
        let planned = self.run(prior)?;
        let (_, probe) = self.next_process(prior, &planned.after)?;
        // With a separate peer CA, members keep quorum after either CA has expired. But the first
        // to restart cannot confirm it, and the gate would hold back the others forever.
        let has_peer_ca = Certificates::of(prior.object).peer_ca_file().is_some();
        let has_expired_ca =
            self.cluster_fact(None) == ClusterFact::Expired || self.replaces_expired_ca(prior);
        let is_ungated = has_peer_ca && has_expired_ca;
        let mut steps = Vec::new();
        if !is_ungated {
            // The cluster may have recovered by the time the step runs.
            let change = self.restart_change(None, self.may_reconnect(prior));
            let endpoints = membership::all_endpoints(&probe, self.cluster);
            steps.extend(probe.until_safe_to_restart(&endpoints, &change, None));
        }
        steps.extend(planned.steps);
        steps.push(probe.until_started());
        Ok(Planned { steps, ..planned })
    }

    /// Returns the wait that precedes stopping a member that has data but does not respond. It may
    /// be loading or receiving data, which it would have to repeat.
    pub(super) fn until_idle(
        &self,
        prior: &Prior<'_>,
        case: Case,
    ) -> Result<Option<Step>, Refusal> {
        let probe = self.request.member.and_then(|member| member.probe.as_ref());
        let is_silent =
            matches!(probe, Some(ProbeResult::Down(_) | ProbeResult::QueryFailed { .. }));
        let is_stopped_by_plan = match case {
            Case::Rejoin | Case::Restart | Case::StartAlone => true,
            Case::ResumeJoin => !self.is_joining(prior),
            _ => false,
        };
        if is_silent && is_stopped_by_plan {
            return Ok(Some(self.probe(None)?.until_idle()));
        }
        Ok(None)
    }

    /// Returns true if the restart may help the member to connect to its peers. Only then may a
    /// running member restart without quorum.
    fn may_reconnect(&self, prior: &Prior<'_>) -> bool {
        // The files may already contain such a change that the process has not loaded.
        if self.request.in_flight {
            return true;
        }
        let is_about_peers = |name: &str| PEER_FLAGS.iter().any(|part| name.contains(part));
        let mut before = self.runner.known_flags(prior.object).unwrap_or_default();
        before.retain(|name, _| is_about_peers(name));
        let after = self.member.flags().into_iter().filter(|flag| is_about_peers(&flag.name));
        let changes_peer_flags = before != after.map(|flag| (flag.name, flag.value)).collect();
        let changes_restart_marker = prior.lifecycle.restarted_for != self.member.restarted_for;
        (changes_peer_flags || changes_restart_marker) && self.reaches_quorum_of_hosts()
    }

    /// Returns false if so many hosts are unreachable that no setting can bring quorum back.
    fn reaches_quorum_of_hosts(&self) -> bool {
        let Some(running) = self.cluster.running() else { return true };
        let unreachable = self.cluster.members.values().filter(|member| member.probe.is_none());
        let entries = unreachable.filter_map(|member| member.listed.as_ref());
        let unreachable_voters = entries.filter(|listed| listed.is_voter).count();
        running.voters().saturating_sub(unreachable_voters) >= running.quorum()
    }

    /// Returns the release of the old process, if the new one runs a different release.
    fn replaced_release(&self, prior: &Prior<'_>) -> Option<EtcdRelease> {
        let [before, after] = self.releases(prior.object)?;
        upgrade::replaced_release(before, after)?;
        // An image tag may not match the running version, and etcd is slow to exit while clients
        // have open watches.
        let running = self.running_version().unwrap_or(before);
        upgrade::replaced_release(running, after)
    }

    /// Returns the old etcd release, if it distinguishes the old process from the new process, and
    /// a probe for the new process.
    fn next_process(
        &self,
        prior: &Prior<'_>,
        after: &Value,
    ) -> Result<(Option<EtcdRelease>, Probe), Refusal> {
        let old_release = self.replaced_release(prior);
        let has_new_flags = !after.has_sensitive() && self.adds_flags(prior.object, after);
        // Host clocks can jump, so use the start time only if nothing else identifies the new
        // process.
        let since = if old_release.is_some() || has_new_flags {
            None
        } else {
            self.startup_files.first().map(|flags_file| flags_file.path.clone())
        };
        Ok((old_release, self.probe(since)?))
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
        let others = membership::peer_versions(self.request, self.cluster);
        self.releases(prior.object).is_some_and(|[_, after]| others.all_have_minor_of(after))
    }

    /// Rejects a minor version change that needs cluster-wide preparation, which all members must
    /// be up for. Without it, the new release could fail to start on the member's data.
    ///
    /// Callers use this only if the member is down or the cluster does not respond.
    fn check_no_preparation_needed(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let Some([before, after]) = self.releases(prior.object) else { return Ok(()) };
        let preparation =
            upgrade::preparation(before, after, membership::cluster_version(self.cluster));
        if preparation.is_empty() || self.is_last_to_change(prior) {
            return Ok(());
        }
        let existing = self.cluster.members.values().filter_map(|peer| peer.existing.as_ref());
        let mut versions =
            existing.filter_map(|peer| attrs::text(peer, self.runner.version_attr()));
        let has_begun = versions.any(|other| upgrade::minor_of(other) == upgrade::minor_of(after));
        // With an expired CA, no member can be started as it is. The first one prepared the data.
        let rejects_queries =
            matches!(self.cluster.condition, ClusterCondition::QueryFailed { .. });
        if has_begun && rejects_queries {
            return Ok(());
        }

        let detail = format!(
            "{0} would change from {before} to {after}. That requires all members to prepare their \
             data first, but {0} does not respond.",
            self.member.name
        );
        let refused = Diagnostic::error("Cannot change the etcd minor version now", detail);
        // A plan for the current version could be refused for the members that have changed.
        let revert_needs_preparation =
            has_begun && !upgrade::preparation(after, before, None).is_empty();
        let can_revert = self.cluster.running().is_some() || !revert_needs_preparation;
        let refused = if can_revert {
            let version = match release_in(before) {
                Some(release) => release.to_string(),
                None => before.to_owned(),
            };
            refused.help(KEEP_VERSION).next(NextStep::IntermediateVersion { version })
        } else if lacks_data_for_quorum(self.cluster) {
            refused.help(restore_help()).next(NextStep::Restore)
        } else {
            refused.help(start_mixed_versions_help()).next(NextStep::Renew)
        };
        Err(Refusal::of(self.runner.version_attr(), refused))
    }

    /// Returns true if the new process has flags that the old one lacks.
    fn adds_flags(&self, prior: &Value, after: &Value) -> bool {
        let old = self.runner.known_flags(prior).unwrap_or_default();
        let new = self.runner.known_flags(after).unwrap_or_default();
        new.iter().any(|(name, value)| old.get(name) != Some(value))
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
            peers: membership::serving_peers(self.cluster, &self.member.name),
        })
    }
}
