//! Gathers the inputs of the decision table: cluster status, host state and configuration diff.

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::lineage::Standing;
use quorate_engine::quorum::{ClusterCondition, Member, MemberIds, ObservedMember, ProbeResult};
use quorate_engine::value::Value;

use super::{MemberPlan, Prior};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::plan::decision_table::{Cluster, Config, Facts, Host};
use crate::etcd::plan::{membership, upgrade};
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::flags::GUARD_URL;
use crate::etcd::spec::member::Inputs;
use crate::host::files;

impl<'r> MemberPlan<'r> {
    /// Returns the facts for a new member.
    pub(super) fn facts_of_new(&self) -> Facts {
        Facts { cluster: self.cluster(None), host: Host::Nothing, config: Config::Changed }
    }

    /// Returns the facts for an existing member.
    pub(super) fn facts(&self, prior: &Prior<'_>) -> Facts {
        let host = if files::is_simulated(prior.object) {
            Host::Directory
        } else if self.listed().is_some_and(|known| self.has_lost_its_data(known)) {
            Host::Lost
        } else if prior.has_data() {
            Host::Data
        } else {
            Host::Files
        };
        let moves =
            prior.lifecycle.peer_url.as_ref().is_some_and(|url| *url != self.member.peer_url());
        // An interrupted run may have recorded an address that the learner does not have yet.
        let is_learner_at_other_url =
            |own: &Member| !own.is_voter && *own.peer_url != *self.member.peer_url();
        let config = if self.relocation_reason(prior).is_some() {
            Config::Location
        } else if self.listed().is_some_and(is_learner_at_other_url) {
            Config::Address
        } else if self.is_up_to_date(prior) {
            Config::Same
        } else if moves {
            Config::Address
        } else {
            Config::Changed
        };
        Facts { cluster: self.cluster(self.listed()), host, config }
    }

    /// Classifies the cluster and the member's entry in the member list.
    pub(super) fn cluster(&self, listed: Option<&Member>) -> Cluster {
        let Some(service) = self.request.cluster else { return Cluster::NotQueried };
        match &service.condition {
            ClusterCondition::Restoring => Cluster::Restoring,
            ClusterCondition::NotBootstrapped => Cluster::NotBootstrapped,
            ClusterCondition::Bootstrapping(_) => Cluster::Bootstrapping,
            ClusterCondition::Down(_) if membership::never_had_quorum(service, self.runner) => {
                Cluster::Incomplete
            }
            ClusterCondition::Down(_) => Cluster::Unreachable,
            ClusterCondition::Running(cluster) => match listed {
                _ if membership::waits_for(&self.member, cluster) => Cluster::Awaiting,
                None => Cluster::Removed,
                Some(member) if !member.is_voter && !self.has_joined(member) => Cluster::Learner,
                Some(_) if cluster.voters_up() < cluster.quorum() => Cluster::NoQuorum,
                Some(_) => Cluster::Voter,
            },
            // Once the last CA has expired, all members restart with the next one.
            ClusterCondition::QueryFailed { trusted_until, .. }
                if *trusted_until < self.request.now =>
            {
                Cluster::Expired
            }
            ClusterCondition::QueryFailed { .. }
            | ClusterCondition::Unknown(_)
            | ClusterCondition::SplitBrain(_)
            | ClusterCondition::MemberListMismatch(_) => Cluster::Unknown,
        }
    }

    /// Returns true for a permanent learner that has started at its configured peer URL.
    fn has_joined(&self, listed: &Member) -> bool {
        self.member.is_learner
            && !listed.client_url.is_empty()
            && *listed.peer_url == *self.member.peer_url()
    }

    /// Returns the member's entry in the member list.
    pub(super) fn listed(&self) -> Option<&'r Member> {
        self.request.cluster?.running().and(self.request.member?.listed.as_ref())
    }

    /// Returns the entry of a member whose host was wiped.
    pub(super) fn listed_before(&self) -> Option<&'r Member> {
        let own = self.request.member?;
        let listed = self.listed().filter(|listed| !listed.has_leader || !listed.is_voter);
        listed.filter(|_| own.existing.is_some() && own.probe == Some(ProbeResult::NoData))
    }

    /// Returns true if the host lacks the data that the cluster expects: it has none, the member
    /// was added manually over a previous member's data, or its data is of another cluster.
    fn has_lost_its_data(&self, listed: &Member) -> bool {
        if listed.has_leader {
            return false;
        }
        match self.request.member.and_then(|member| member.probe.as_ref()) {
            // A learner that has never started is not expected to have data.
            Some(ProbeResult::NoData) => listed.is_voter || !listed.client_url.is_empty(),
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
        let peers = self.request.cluster.into_iter().flat_map(|cluster| cluster.members.values());
        let mut entries = peers.filter_map(ObservedMember::view).flat_map(|view| &view.members);
        entries.any(|entry| entry.id == listed.id && entry.name.is_empty())
    }

    /// Returns true if a stopped member cannot rejoin with the data that has these IDs. The planner
    /// then asks the lineage table whether that data may be set aside.
    fn has_other_data(&self, listed: &Member, ids: Option<&MemberIds>) -> bool {
        let Some(cluster) = self.request.cluster else { return false };
        let Some(running) = cluster.running() else { return false };
        let Some(member) = self.request.member else { return false };
        // The cluster that responds may be the wrong one, so its member list proves nothing.
        if cluster.standing_of_serving() != Standing::Current {
            return false;
        }
        match cluster.standing_of(member) {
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
        let flags = self.request.prior.and_then(|prior| self.runner.known_flags(prior));
        let initial = flags.and_then(|mut flags| flags.remove("initial-cluster"));
        let running = self.request.cluster.and_then(|cluster| cluster.running());
        initial.zip(running).is_some_and(|(initial, running)| {
            let urls = initial.split(',').filter_map(|peer| Some(peer.split_once('=')?.1));
            let urls: Vec<&str> = urls.filter(|url| *url != GUARD_URL).collect();
            // No member can have joined since, because this one never ran.
            let is_added =
                |of: &Member| of.is_voter && of.has_leader && !urls.contains(&&*of.peer_url);
            urls.iter().any(|url| running.members.iter().all(|member| *member.peer_url != **url))
                || running.members.iter().any(is_added)
        })
    }

    /// Warns if the member has lost its data and there is no quorum. Counting the members that have
    /// data would not show that quorum can return, because some may have been removed manually.
    pub(super) fn lost_data_warning(&self, facts: Facts) -> Option<Diagnostic> {
        let is_stuck = match self.request.cluster?.running() {
            Some(now) => facts.host == Host::Lost && now.voters_up() < now.quorum(),
            None => facts.host == Host::Files && facts.cluster == Cluster::Unreachable,
        };
        let name = is_stuck.then_some(&self.member.name)?;
        let detail = format!("{name} has no data, and cannot rejoin until the cluster has quorum.");
        let help = "Start the members that have data. If they cannot form a quorum, run `quorate \
                    restore` to recover the cluster from them. It asks for approval first.";
        Some(Diagnostic::warning("Member lost its data", detail).help(help).next(NextStep::Restore))
    }

    /// Returns the reason or attribute that forces the member to be recreated in a new location.
    pub(super) fn relocation_reason(&self, prior: &Prior<'_>) -> Option<String> {
        if files::is_moved(prior.object, self.wanted) {
            return Some("it moves to another host".to_owned());
        }
        let mut place = self.runner.location_attrs().iter();
        let changed = place.find(|name| !attrs::same(prior.object, self.wanted, &[name]));
        let changed = changed.copied().or_else(|| self.moves_log(prior).then_some("wal-dir"));
        changed.map(str::to_owned)
    }

    /// Returns true if `--wal-dir` changes. A restart would leave the member without its Raft log.
    fn moves_log(&self, prior: &Prior<'_>) -> bool {
        let default = format!("{}/member/wal", prior.data_dir);
        let is_custom = |path: &String| path.starts_with('/') && *path != default;
        let configured = |object| {
            let path = attrs::text_map(object, Names::<Inputs>::extra_args).remove("wal-dir")?;
            Some(path.trim_end_matches('/').to_owned()).filter(is_custom)
        };
        // A damaged settings file has lost its flags, which the state still has.
        let is_intact = runner::flags_of(prior.object).contains_key("data-dir");
        let on_host = runner::wal_path(prior.object).ok().filter(is_custom);
        on_host.or_else(|| configured(prior.object).filter(|_| !is_intact))
            != configured(self.wanted)
            && prior.has_data()
            && !files::is_simulated(prior.object)
    }

    /// Returns true if the member already runs as configured. Render errors are reported on write.
    pub(super) fn is_up_to_date(&self, prior: &Prior<'_>) -> bool {
        // An interrupted run may have written the files without restarting the unit.
        let is_in_doubt = self.request.in_flight && self.runner.state().is_some();
        self.has_current_files(prior) && (files::is_simulated(prior.object) || !is_in_doubt)
    }

    /// Returns true for a learner that runs as configured and follows a leader.
    pub(super) fn is_joining(&self, prior: &Prior<'_>) -> bool {
        let probe = self.request.member.and_then(|own| own.probe.as_ref());
        probe.is_some_and(ProbeResult::has_leader) && self.has_current_files(prior)
    }

    /// Returns true if the member's files are as configured, and its unit, if any, is running.
    pub(super) fn has_current_files(&self, prior: &Prior<'_>) -> bool {
        let Ok(texts) = self.runner.render(&self.member, self.wanted) else { return false };
        let mut both = self.parts.iter().zip(&texts);
        let files_match = both.all(|(part, text)| {
            let known = attrs::text(prior.object, part.attr);
            known.is_some_and(|known| self.runner.is_same(known, text))
        });
        let is_running = files::is_simulated(prior.object) || self.is_running(prior.object);
        files_match && is_running
    }

    /// Returns true if the process is running with the configured binary, if the runner tells.
    fn is_running(&self, prior: &Value) -> bool {
        // After an interrupted run, only the process knows which binary it was started from.
        let releases = self.releases(prior).filter(|_| self.request.in_flight);
        self.runner.state().is_none_or(|(attr, well)| {
            attrs::text(prior, attr) == Some(well)
                && attrs::same(prior, self.wanted, &[self.runner.version_attr()])
                && !systemd::is_binary_changed(prior, self.wanted)
                && releases.is_none_or(|[runs, wanted]| upgrade::is_same(runs, wanted))
        })
    }
}
