//! Gathers the inputs of the decision table: cluster status, host state and configuration diff.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::lineage::Standing;
use quorate_engine::quorum::{ClusterCondition, Member, MemberIds, ObservedMember, ProbeResult};
use quorate_engine::value::Value;

use super::{MemberPlan, Prior};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::plan::decision_table::{ClusterFact, ConfigFact, Facts, HostFact};
use crate::etcd::plan::{expired_ca, membership, settings, upgrade};
use crate::etcd::runner::systemd::Certificates;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::flags::GUARD_URL;
use crate::etcd::spec::member::Inputs;

impl<'r> MemberPlan<'r> {
    /// Returns the facts for a new member.
    pub(super) fn facts_of_new(&self) -> Facts {
        Facts {
            cluster: self.cluster_fact(None),
            host: HostFact::Nothing,
            config: ConfigFact::Changed,
        }
    }

    /// Returns the facts for an existing member.
    pub(super) fn facts(&self, prior: &Prior<'_>) -> Facts {
        let facts = Facts {
            cluster: self.cluster_fact(self.listed()),
            host: self.host_fact(prior),
            config: self.config_fact(prior),
        };
        if self.restarts_for_expired_ca(facts, prior) {
            return Facts { cluster: ClusterFact::Expired, ..facts };
        }
        facts
    }

    /// Returns true if the member restarts in place to replace an expired CA, although the
    /// responses of its cluster do not show the expiry.
    fn restarts_for_expired_ca(&self, facts: Facts, prior: &Prior<'_>) -> bool {
        if facts.host != HostFact::Data || facts.config != ConfigFact::Changed {
            return false;
        }
        let cannot_take_turns = match facts.cluster {
            // With a single CA, the members that respond have the new one, and can be waited for.
            ClusterFact::Voter | ClusterFact::NoQuorum => {
                Certificates::of(prior.object).peer_ca_file().is_some()
            }
            _ => matches!(self.cluster.condition, ClusterCondition::QueryFailed { .. }),
        };
        cannot_take_turns && self.replaces_expired_ca(prior)
    }

    /// Returns true if the member has loaded an expired CA, and gets a valid one in its place.
    pub(super) fn replaces_expired_ca(&self, prior: &Prior<'_>) -> bool {
        expired_ca::is_replaced(prior.object, self.request.config, self.request.now)
    }

    fn host_fact(&self, prior: &Prior<'_>) -> HostFact {
        if self.listed().is_some_and(|listed| self.has_lost_its_data(listed)) {
            HostFact::Lost
        } else if prior.has_data() {
            HostFact::Data
        } else {
            HostFact::Files
        }
    }

    fn config_fact(&self, prior: &Prior<'_>) -> ConfigFact {
        if self.relocation_reason(prior).is_some() {
            return ConfigFact::Location;
        }
        let peer_url = self.member.peer_url();
        // An interrupted run may have recorded an address that the learner does not have yet.
        if self.listed().is_some_and(|listed| !listed.is_voter && *listed.peer_url != *peer_url) {
            return ConfigFact::Address;
        }
        if self.is_up_to_date(prior) {
            return ConfigFact::Same;
        }
        match &prior.lifecycle.peer_url {
            Some(previous_url) if *previous_url != peer_url => ConfigFact::Address,
            _ => ConfigFact::Changed,
        }
    }

    /// Classifies the cluster and the member's entry in the member list, for the decision table.
    /// `listed` is `None` for a new member too, which a running cluster therefore reports as
    /// `Removed`.
    pub(super) fn cluster_fact(&self, listed: Option<&Member>) -> ClusterFact {
        match &self.cluster.condition {
            ClusterCondition::Restoring => ClusterFact::Restoring,
            ClusterCondition::NotBootstrapped => ClusterFact::NotBootstrapped,
            ClusterCondition::Bootstrapping(_) => ClusterFact::Bootstrapping,
            ClusterCondition::Down(_)
                if membership::never_had_quorum(self.cluster, self.runner) =>
            {
                ClusterFact::Incomplete
            }
            ClusterCondition::Down(_) => ClusterFact::Unreachable,
            ClusterCondition::Running(running) => match listed {
                _ if membership::waits_for(&self.member, running) => ClusterFact::Awaiting,
                None => ClusterFact::Removed,
                Some(member) if !member.is_voter && !self.has_joined(member) => {
                    ClusterFact::Learner
                }
                Some(_) if running.voters_up() < running.quorum() => ClusterFact::NoQuorum,
                Some(_) => ClusterFact::Voter,
            },
            // Once the last CA has expired, all members restart with the next one.
            ClusterCondition::QueryFailed { trusted_until, .. }
                if *trusted_until < self.request.now =>
            {
                ClusterFact::Expired
            }
            ClusterCondition::QueryFailed { .. }
            | ClusterCondition::Unknown(_)
            | ClusterCondition::SplitBrain(_)
            | ClusterCondition::MemberListMismatch(_) => ClusterFact::Unknown,
        }
    }

    /// Returns true for a permanent learner that has started at its configured peer URL.
    fn has_joined(&self, listed: &Member) -> bool {
        self.member.is_learner
            && membership::has_started(listed)
            && *listed.peer_url == *self.member.peer_url()
    }

    /// Returns the member's entry in the member list, if the cluster is running.
    pub(super) fn listed(&self) -> Option<&'r Member> {
        self.cluster.running()?;
        self.request.member?.listed.as_ref()
    }

    /// Returns the entry of a member whose host was wiped.
    pub(super) fn entry_of_wiped_member(&self) -> Option<&'r Member> {
        let member = self.request.member?;
        let listed = self.listed()?;
        // A voter that is up has its data somewhere, whatever this host shows.
        if listed.is_voter && listed.has_leader {
            return None;
        }
        let is_wiped = member.existing.is_some() && member.probe == Some(ProbeResult::NoData);
        is_wiped.then_some(listed)
    }

    /// Returns true if the host lacks the data that the cluster expects: it has none, the member
    /// was added manually over a previous member's data, or its data is of another cluster.
    fn has_lost_its_data(&self, listed: &Member) -> bool {
        if listed.has_leader {
            return false;
        }
        match self.request.member.and_then(|member| member.probe.as_ref()) {
            // A learner that has never started is not expected to have data.
            Some(ProbeResult::NoData) => listed.is_voter || membership::has_started(listed),
            Some(ProbeResult::Down(ids)) => {
                self.was_added_over_old_data(listed) || self.has_other_data(listed, ids.as_ref())
            }
            Some(ProbeResult::WaitingForPeers) => self.waits_for_another_cluster(),
            _ => false,
        }
    }

    /// Returns true if the member has never started, so that any data on its host is not its own.
    /// A member has no name in the member list until its first start.
    fn was_added_over_old_data(&self, listed: &Member) -> bool {
        let peers = self.cluster.members.values();
        let mut entries = peers.filter_map(ObservedMember::view).flat_map(|view| &view.members);
        entries.any(|entry| entry.id == listed.id && entry.name.is_empty())
    }

    /// Returns true if a stopped member cannot rejoin with the data that has these IDs. The planner
    /// then asks the lineage table whether that data may be set aside.
    fn has_other_data(&self, listed: &Member, ids: Option<&MemberIds>) -> bool {
        let Some(running) = self.cluster.running() else { return false };
        let Some(member) = self.request.member else { return false };
        // The cluster that responds may be the wrong one, so its member list proves nothing.
        if self.cluster.standing_of_serving() != Standing::Current {
            return false;
        }
        match self.cluster.standing_of(member) {
            Standing::Superseded | Standing::Foreign => true,
            // A previous member's data forms no cluster, so it must not block one without quorum.
            Standing::Current => {
                let is_previous_member = ids.is_some_and(|ids| ids.member_id != listed.id);
                is_previous_member && running.voters_up() >= running.quorum()
            }
            Standing::Empty | Standing::Unknown => false,
        }
    }

    /// Returns true if the member was bootstrapped with other peers than the running cluster has.
    /// The cluster ID depends on the initial members, so the member may never connect.
    fn waits_for_another_cluster(&self) -> bool {
        let Some(prior) = self.request.prior else { return false };
        let Some(running) = self.cluster.running() else {
            return false;
        };
        let flags = self.runner.known_flags(prior).unwrap_or_default();
        let Some(initial_cluster) = flags.get("initial-cluster") else { return false };
        let entries = initial_cluster.split(',').filter_map(|entry| entry.split_once('='));
        let initial_urls: Vec<&str> =
            entries.map(|(_name, url)| url).filter(|url| *url != GUARD_URL).collect();

        let is_listed = |url: &str| running.members.iter().any(|listed| *listed.peer_url == *url);
        let expects_unlisted_peer = initial_urls.iter().any(|url| !is_listed(url));
        // No member can have joined since, because this one never ran.
        let has_unexpected_voter = running.members.iter().any(|listed| {
            listed.is_voter && listed.has_leader && !initial_urls.contains(&&*listed.peer_url)
        });
        expects_unlisted_peer || has_unexpected_voter
    }

    /// Warns if the member has lost its data and there is no quorum. Counting the members that have
    /// data would not show that quorum can return, because some may have been removed manually.
    pub(super) fn lost_data_warning(&self, facts: Facts) -> Option<Diagnostic> {
        let is_stuck = match self.cluster.running() {
            Some(running) => facts.host == HostFact::Lost && running.voters_up() < running.quorum(),
            None => facts.host == HostFact::Files && facts.cluster == ClusterFact::Unreachable,
        };
        if !is_stuck {
            return None;
        }
        let name = &self.member.name;
        let detail = format!("{name} has no data, and cannot rejoin until the cluster has quorum.");
        let help = help!(
            "Start the members that have data. If they cannot form a quorum, run `{}` to recover \
             the cluster from them. It asks for approval first.",
            Quorate::Restore
        );
        Some(Diagnostic::warning("Member lost its data", detail).help(help).next(NextStep::Restore))
    }

    /// Returns the reason or attribute that forces the member to be recreated in a new location.
    pub(super) fn relocation_reason(&self, prior: &Prior<'_>) -> Option<String> {
        if let Some(reason) = settings::new_location(self.runner, prior.object, self.wanted) {
            return Some(reason);
        }
        self.moves_log(prior).then(|| "wal-dir".to_owned())
    }

    /// Returns true if `--wal-dir` changes. A restart would leave the member without its Raft log.
    fn moves_log(&self, prior: &Prior<'_>) -> bool {
        if !prior.has_data() {
            return false;
        }
        let default = format!("{}/member/wal", prior.data_dir);
        let is_custom = |path: &String| path.starts_with('/') && *path != default;
        let custom_in_extra_args = |object| {
            let path = attrs::text_map(object, Names::<Inputs>::extra_args).remove("wal-dir")?;
            Some(path.trim_end_matches('/').to_owned()).filter(is_custom)
        };
        let mut current = runner::wal_path(prior.object).ok().filter(is_custom);
        // A damaged settings file has lost its flags, which the state still has.
        let is_damaged = !runner::flags_of(prior.object).contains_key("data-dir");
        if current.is_none() && is_damaged {
            current = custom_in_extra_args(prior.object);
        }
        current != custom_in_extra_args(self.wanted)
    }

    /// Returns true if the member already runs as configured. Render errors are reported on write.
    pub(super) fn is_up_to_date(&self, prior: &Prior<'_>) -> bool {
        // An interrupted run may have written the files without restarting the unit.
        let is_in_doubt = self.request.in_flight && self.runner.state().is_some();
        self.has_current_files(prior) && !is_in_doubt
    }

    /// Returns true for a learner that runs as configured and follows a leader.
    pub(super) fn is_joining(&self, prior: &Prior<'_>) -> bool {
        let probe = self.request.member.and_then(|member| member.probe.as_ref());
        probe.is_some_and(ProbeResult::has_leader) && self.has_current_files(prior)
    }

    /// Returns true if the member's files are as configured, and its unit, if any, is running.
    pub(super) fn has_current_files(&self, prior: &Prior<'_>) -> bool {
        let Ok(texts) = self.runner.render(&self.member, self.wanted) else { return false };
        let files_match = self.startup_files.iter().zip(&texts).all(|(file, text)| {
            let on_host = attrs::text(prior.object, file.attr);
            on_host.is_some_and(|on_host| self.runner.is_same(on_host, text))
        });
        files_match && self.is_running(prior.object)
    }

    /// Returns true if the process is running with the configured binary, if the runner tells.
    fn is_running(&self, prior: &Value) -> bool {
        // The kubelet keeps the process in sync with its manifest.
        let Some((state_attr, running_state)) = self.runner.state() else { return true };
        if attrs::text(prior, state_attr) != Some(running_state) {
            return false;
        }
        let has_same_version = attrs::same(prior, self.wanted, &[self.runner.version_attr()]);
        if !has_same_version || systemd::is_binary_changed(prior, self.wanted) {
            return false;
        }
        // After an interrupted run, only the process knows which binary it was started from.
        if self.request.in_flight
            && let Some([running, wanted]) = self.releases(prior)
        {
            return upgrade::is_same(running, wanted);
        }
        true
    }
}
