//! Decides which steps protect a cluster around a plan: test pods, comparisons of the members'
//! hashes, a snapshot before a risky change, and the checks of an upgrade. Starting a member needs
//! none.

use quorate_engine::plan::{LocalBackup, Safeguards, ScheduledObject, ScheduledPlan};
use quorate_engine::quorum::MemberChangeKind::{self, Join, Leave, Restart};
use quorate_engine::quorum::{Cluster, Member, ObservedMember};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Step};
use serde::Deserialize as _;

use super::model::{CLUSTER, EXTERNAL_ETCD, Index, Model};
use super::test_pods;
use crate::attrs;
use crate::etcd::plan::membership::{compare_data, endpoints_from, release_of};
use crate::etcd::plan::upgrade;
use crate::etcd::resource::cluster;
use crate::etcd::runner::stacked::is_stacked;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::member;
use crate::etcd::spec::version::EtcdRelease;
use crate::etcd::spec::version::release_in;
use crate::etcd_api::membership::{Change, ChangeRequest};
use crate::etcd_api::safeguard::{CheckV2Store, SaveSnapshot};
use crate::etcd_api::tool::Tools;
use crate::kubeadm;

/// The default `--snapshot-count` of etcd 3.5.
const SNAPSHOT_COUNT: usize = 100_000;

/// Returns the safeguards of all clusters.
pub fn safeguards(plan: &ScheduledPlan<'_>) -> Safeguards {
    let mut safeguards = Safeguards::default();
    let index = Index::of(plan);
    let models = Model::of(plan, &index);
    // These come first and together, so that they run at once. Clusters may share hosts.
    for step in models.iter().flat_map(test_pods::steps) {
        if !safeguards.before.contains(&step) {
            safeguards.before.push(step);
        }
    }
    for model in &models {
        ChangedMembers::of(model).protect(&mut safeguards);
    }
    safeguards
}

/// Returns true if a plan starts an upgrade of Kubernetes without the snapshot that the
/// configuration of this cluster asks for.
pub(super) fn lacks_snapshot_before_upgrade<'p>(model: &'p Model<'p>) -> bool {
    let rollout = ChangedMembers::of(model);
    if !rollout.starts_kubernetes_upgrade() || rollout.configured_directory().is_none() {
        return false;
    }
    let mut safeguards = Safeguards::default();
    rollout.protect(&mut safeguards);
    !safeguards.before.iter().any(saves_snapshot)
}

fn saves_snapshot(step: &Step) -> bool {
    let Op::Call { request, .. } = &step.op else { return false };
    let Ok(ChangeRequest { change, .. }) = ChangeRequest::deserialize(request) else {
        return false;
    };
    matches!(change, Change::CompareData(task) if task.snapshot.is_some())
}

/// A member, and what the plan does to it.
struct PlannedMember<'p> {
    object: &'p ScheduledObject<'p>,
    observed: &'p ObservedMember,
}

/// The settings whose change puts the data at risk.
#[derive(PartialEq)]
struct RiskySettings {
    release: Option<EtcdRelease>,
    user: String,
    is_stacked: bool,
    directories: Vec<String>,
}

impl PlannedMember<'_> {
    /// Returns the member's entry in the member list, if it responded and has a leader.
    fn serving(&self) -> Option<&Member> {
        self.observed.view()?;
        self.observed.listed.as_ref().filter(|listed| listed.is_serving())
    }

    fn has(&self, kind: MemberChangeKind) -> bool {
        self.object.member_changes.iter().any(|change| change.kind == kind)
    }

    fn leaves(&self) -> bool {
        self.object.destroy.is_some() || self.has(Leave)
    }

    /// Returns the settings in one version of the member's object. If that names no release, the
    /// observed one counts.
    fn risky_settings(&self, object: &Value) -> RiskySettings {
        let release = attrs::text(object, runner::of(object).version_attr()).and_then(release_in);
        RiskySettings {
            release: release.or(release_of(self.observed)),
            user: systemd::running_user(object),
            is_stacked: is_stacked(object),
            directories: member::storage_dirs(object),
        }
    }

    /// Returns the new settings, if the plan makes a risky change to an existing member.
    fn risky_change(&self) -> Option<RiskySettings> {
        self.object.apply?;
        let before = self.risky_settings(self.object.before?);
        let after = self.risky_settings(self.object.after?);
        (before != after).then_some(after)
    }

    /// Returns true if the member has these settings, or an interrupted run was applying them.
    fn may_have(&self, settings: &RiskySettings) -> bool {
        let mut versions = self.observed.recorded.iter().chain(&self.observed.interrupted_change);
        versions.any(|object| self.risky_settings(object) == *settings)
    }

    fn is_upgraded(&self) -> bool {
        let Some((before, after)) = self.object.before.zip(self.risky_change()) else {
            return false;
        };
        after.release > self.risky_settings(before).release
    }

    fn is_upgraded_from_3_5(&self) -> bool {
        let Some(after) = self.object.after else { return false };
        let Some(planned) = self.risky_settings(after).release else { return false };
        let runs_3_5 = release_of(self.observed).map(upgrade::minor) == Some((3, 5));
        self.has(Restart) && runs_3_5 && upgrade::minor(planned) > (3, 5)
    }

    /// Returns the number of Raft entries after which the member writes a snapshot.
    fn snapshot_count(&self) -> usize {
        let flags = self.object.before.map(runner::flags_of).unwrap_or_default();
        match flags.get("snapshot-count").and_then(|count| count.parse().ok()) {
            None | Some(0) => SNAPSHOT_COUNT,
            Some(count) => count,
        }
    }
}

/// The changes to the members of one cluster.
struct ChangedMembers<'p> {
    model: &'p Model<'p>,
    members: Vec<PlannedMember<'p>>,
}

impl<'p> ChangedMembers<'p> {
    fn of(model: &'p Model<'p>) -> ChangedMembers<'p> {
        let members = model.members().filter_map(|member| {
            let observed = model.observed.members.get(member.object.addr)?;
            Some(PlannedMember { object: member.object, observed })
        });
        ChangedMembers { model, members: members.collect() }
    }

    /// Adds this cluster's steps. They belong to the whole plan: as steps of the first member, they
    /// would follow new packages and users, so a failure would not leave everything unchanged.
    fn protect(&self, safeguards: &mut Safeguards) {
        let mut directory = self.snapshot_directory();
        let mut note_no_snapshot = |why: &str| {
            safeguards.notes.push(format!("No snapshot is taken, because {why}."));
        };
        // The steps need quorum, and must not block the plan that restores it.
        let Some(running) = self.cluster_with_quorum() else {
            if directory.is_some() {
                note_no_snapshot("the cluster is not known to have quorum");
            }
            return;
        };
        if directory.is_some() && self.is_resumed() {
            note_no_snapshot("this plan finishes or reverts an earlier change");
            directory = None;
        }
        if directory.is_some() {
            safeguards.local_backups.extend(self.local_backup());
        }
        safeguards.before.extend(self.compare_before(running, directory));
        safeguards.before.extend(self.prepare_for_3_6());
        safeguards.after.extend(self.compare_after());
    }

    /// Returns the running cluster, if it has quorum and a member that can be queried.
    fn cluster_with_quorum(&self) -> Option<&Cluster> {
        let running = self.model.observed.running()?;
        let has_quorum = running.voters_up() >= running.quorum();
        let can_be_queried = self.serving().next().is_some();
        (has_quorum && can_be_queried).then_some(running)
    }

    /// Returns the existing members that respond and have a leader.
    fn serving(&self) -> impl Iterator<Item = &PlannedMember<'_>> {
        let members = self.members.iter();
        members.filter(|member| member.serving().is_some() && member.object.before.is_some())
    }

    /// Returns a step that runs on a member's host, with that member's credentials.
    fn step(&self, member: Option<&Value>, change: Change) -> Option<Step> {
        Some(endpoints_from(&self.model.observed, member?)?.step(change))
    }

    /// Returns where to save a snapshot, if the plan is risky and the configuration wants one.
    fn snapshot_directory(&self) -> Option<String> {
        let changes_settings = self.members.iter().any(|member| member.risky_change().is_some());
        let destroys_cluster =
            !self.model.remains() && self.members.iter().any(PlannedMember::leaves);
        if !changes_settings && !destroys_cluster && !self.starts_kubernetes_upgrade() {
            return None;
        }
        // A cluster that has never formed has no data to save.
        self.model.recorded_id()?;
        self.configured_directory()
    }

    /// Returns the backup that goes with the snapshot before a change, unless the hosts have sent
    /// theirs elsewhere. A rollback may mean reinstalling them, which deletes that snapshot.
    fn local_backup(&self) -> Option<LocalBackup> {
        let resource = self.model.clients.iter().find(|client| client.kind() == CLUSTER)?;
        let recorded = resource.before?;
        // A bucket that this plan adds has no backup yet.
        if !cluster::keeps_backups_on_hosts(recorded) {
            return None;
        }
        // The apply that was creating the cluster has not finished.
        cluster::ClusterAttrs::of(recorded).cluster_id()?;
        let upgrades_etcd = self.members.iter().any(PlannedMember::is_upgraded);
        Some(LocalBackup {
            cluster_id: self.model.recorded_id()?.to_owned(),
            precedes_upgrade: upgrades_etcd || self.starts_kubernetes_upgrade(),
        })
    }

    /// Returns `None` if the user has turned the snapshots before changes off.
    fn configured_directory(&self) -> Option<String> {
        let resource = self.model.clients.iter().find(|client| client.kind() == CLUSTER)?;
        cluster::ClusterAttrs::of(resource.after.or(resource.before)?).snapshot_before_changes()
    }

    /// Returns true if API servers of a new version are about to write to the cluster. The old ones
    /// may be unable to read that, so a snapshot is the only way back.
    fn starts_kubernetes_upgrade(&self) -> bool {
        let mut clients = self.model.clients.iter().filter(|client| client.kind() == EXTERNAL_ETCD);
        clients.any(|client| {
            let objects = self.model.plan.objects.iter();
            let module: Vec<_> =
                objects.filter(|object| object.addr.module == client.addr.module).collect();
            kubeadm::starts_upgrade(&module)
        })
    }

    /// Returns true if a member has the new settings already, or an unfinished change of them. A
    /// snapshot would then only push out the one from before that change.
    fn is_resumed(&self) -> bool {
        if !self.model.remains() || self.starts_kubernetes_upgrade() {
            return false;
        }
        let mut changes = self.members.iter().filter_map(PlannedMember::risky_change);
        changes.all(|settings| self.members.iter().any(|member| member.may_have(&settings)))
    }

    /// Returns the members that could copy a bad member's data, or fail etcd's startup check.
    fn starting(&self) -> impl Iterator<Item = &PlannedMember<'_>> {
        self.members.iter().filter(|member| {
            let restarts_while_serving = member.has(Restart) && member.serving().is_some();
            member.has(Join) || restarts_while_serving
        })
    }

    /// Returns true if a member leaves before any other member starts.
    fn leaves_first(&self, member: &PlannedMember<'_>) -> bool {
        if !member.leaves() {
            return false;
        }
        let leave = member.object.destroy.or(member.object.apply).map(|(job, _)| job);
        let mut starts = self.starting().filter_map(|starting| starting.object.apply);
        // A member that rejoins leaves and starts in the same job.
        starts.all(|(start, _)| Some(start) == leave || self.model.precedes(leave, start))
    }

    /// Returns the step that compares the members' data before any change, and that saves a
    /// snapshot if there is a `directory` for one.
    ///
    /// The step fails the apply if the data differs, because a member that joins could copy the
    /// wrong data, and one that restarts would fail etcd's startup check.
    fn compare_before(&self, running: &Cluster, directory: Option<String>) -> Option<Step> {
        let is_rollout =
            self.starting().next().is_some() || self.serving().any(PlannedMember::leaves);
        let has_copies_to_compare = running.voters_up() > 1;
        let needs_comparison = is_rollout && has_copies_to_compare && self.model.remains();
        if !needs_comparison && directory.is_none() {
            return None;
        }
        // The snapshot is saved on this member's host, so prefer one that stays in the cluster.
        let staying = self.serving().find(|member| !member.leaves());
        let source = staying.or_else(|| self.serving().next())?;
        let source_entry = source.serving()?;
        let source_attrs = source.object.before?;

        let mut task = compare_data(&self.model.observed);
        // No member can copy the data of one that leaves first. Comparing it would block the
        // removal of a corrupt member.
        for member in self.members.iter().filter(|member| self.leaves_first(member)) {
            // The source leaves only if all serving members do. It is compared even then, so that
            // no snapshot is saved from a member that differs from the majority.
            if let Some(listed) = &member.observed.listed
                && listed != source_entry
            {
                task.ignored.extend([listed.name.to_string()]);
            }
        }
        let down = running.members.iter().filter(|member| !member.has_leader);
        task.down.extend(down.map(|member| member.name.to_string()));
        task.snapshot = directory.map(|directory| SaveSnapshot {
            member: source_entry.name.to_string(),
            client_url: source_entry.client_url.to_string(),
            data_dir: member::data_dir(source_attrs).unwrap_or_default(),
            directory,
            tools: Tools::of(source_attrs),
        });
        self.step(Some(source_attrs), Change::CompareData(task))
    }

    /// Returns the step that compares the members' data after any of them has restarted or joined.
    fn compare_after(&self) -> Option<Step> {
        let mut remaining = self.members.iter().filter(|member| member.object.after.is_some());
        if remaining.clone().count() < 2 {
            return None;
        }
        let changed = remaining.find(|member| member.has(Restart) || member.has(Join))?;
        self.step(changed.object.after, Change::CompareData(compare_data(&self.model.observed)))
    }

    /// Returns the steps before an upgrade from etcd 3.5.
    ///
    /// Without a new Raft snapshot, 3.6 can exit because it finds etcd 3.4 requests in its log
    /// (etcd issue 20809). Forcing one saves a second rolling restart. It comes before the check of
    /// the v2 store, because the log still has the v2 keys that were deleted since the last one.
    fn prepare_for_3_6(&self) -> Vec<Step> {
        let upgraded: Vec<_> =
            self.serving().filter(|member| member.is_upgraded_from_3_5()).collect();
        let Some(first) = upgraded.first() else { return Vec::new() };
        // Enough entries that every member writes a snapshot.
        let total = self.serving().map(PlannedMember::snapshot_count).max().unwrap_or_default();
        // A few steps show the progress.
        let entries_per_step = total.max(SNAPSHOT_COUNT).div_ceil(4);
        let mut steps = Vec::new();
        for written in (0..total).step_by(entries_per_step) {
            let entries = entries_per_step.min(total - written);
            let change = Change::WriteSnapshots { entries, written, total };
            steps.extend(self.step(first.object.before, change));
        }
        steps.extend(upgraded.iter().filter_map(|member| self.check_v2_store(member)));
        steps
    }

    fn check_v2_store(&self, upgraded: &PlannedMember<'_>) -> Option<Step> {
        let object = upgraded.object.before?;
        let task = CheckV2Store {
            member: upgraded.serving()?.name.to_string(),
            user: systemd::running_user(object),
            data_dir: member::data_dir(object).ok()?,
            wal_dir: runner::wal_dir(runner::of(object), object),
            tools: Tools::of(object),
        };
        self.step(Some(object), Change::CheckV2Store(task.into()))
    }
}
