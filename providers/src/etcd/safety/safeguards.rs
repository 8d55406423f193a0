//! Decides which steps protect the data around a plan: comparisons of the members' hashes, a
//! snapshot before a risky change, and the checks of an upgrade. Starting a member needs none.

use quorate_engine::plan::{Safeguards, ScheduledObject, ScheduledPlan};
use quorate_engine::quorum::MemberChangeKind::{self, Join, Leave, Restart};
use quorate_engine::quorum::{Cluster, Member, ObservedMember};
use quorate_engine::value::Value;
use quorate_engine::world::Step;

use super::model::{CLUSTER, Index, Model};
use crate::attrs;
use crate::etcd::plan::membership::{compare_data, endpoints_from, release_of};
use crate::etcd::plan::upgrade;
use crate::etcd::resource::cluster;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::member;
use crate::etcd::spec::version::EtcdRelease;
use crate::etcd::spec::version::release_in;
use crate::etcd_api::membership::Change;
use crate::etcd_api::safeguard::{CheckV2Store, SaveSnapshot};
use crate::etcd_api::tool::Tools;

/// The default `--snapshot-count` of etcd 3.5.
const SNAPSHOT_COUNT: usize = 100_000;

/// Returns the safeguards of all clusters.
pub fn safeguards(plan: &ScheduledPlan<'_>) -> Safeguards {
    let mut all = Safeguards::default();
    for model in &Model::of(plan, &Index::of(plan)) {
        let members = model.members().filter_map(|of| {
            Some(Planned {
                object: of.object,
                observed: model.observed.members.get(of.object.addr)?,
            })
        });
        Rollout { model, members: members.collect() }.protect(&mut all);
    }
    all
}

/// A member, and what the plan does to it.
struct Planned<'p> {
    object: &'p ScheduledObject<'p>,
    observed: &'p ObservedMember,
}

/// The settings whose change puts the data at risk: the release, the user and the directories.
type Risky = (Option<EtcdRelease>, String, Vec<String>);

impl Planned<'_> {
    fn serving(&self) -> Option<&Member> {
        self.observed.view().and(self.observed.listed.as_ref()).filter(|of| of.is_serving())
    }

    fn has(&self, kind: MemberChangeKind) -> bool {
        self.object.member_changes.iter().any(|change| change.kind == kind)
    }

    fn leaves(&self) -> bool {
        self.object.destroy.is_some() || self.has(Leave)
    }

    fn risky(&self, object: &Value) -> Risky {
        let release = attrs::text(object, runner::of(object).version_attr()).and_then(release_in);
        let dirs = member::storage_dirs(object).to_vec();
        (release.or(release_of(self.observed)), systemd::running_user(object), dirs)
    }

    /// Returns the settings before and after a risky change.
    fn change(&self) -> Option<[Risky; 2]> {
        let [old, new] = [self.object.before?, self.object.after?].map(|of| self.risky(of));
        self.object.apply.filter(|_| old != new).map(|_| [old, new])
    }
}

struct Rollout<'p> {
    model: &'p Model<'p>,
    members: Vec<Planned<'p>>,
}

impl Rollout<'_> {
    fn protect(&self, all: &mut Safeguards) {
        let running = self.model.observed.running();
        let running = running.filter(|of| !of.id.is_empty() && of.voters_up() >= of.quorum());
        let running = running.filter(|_| self.serving().next().is_some());
        let mut directory = self.snapshot_directory();
        let why_not = running.map_or(Some("the cluster is not known to have quorum"), |_| {
            self.is_resumed().then_some("this plan finishes or reverts an earlier change")
        });
        if let Some(why) = why_not.filter(|_| directory.take().is_some()) {
            all.notes.push(format!("No snapshot is taken, because {why}."));
        }
        let Some(running) = running else { return };
        all.before.extend(self.compare_before(running, directory));
        all.before.extend(self.prepare_for_3_6().into_iter().flatten());
        all.after.extend(self.compare_after());
    }

    fn serving(&self) -> impl Iterator<Item = &Planned<'_>> + Clone {
        self.members.iter().filter(|of| of.serving().is_some() && of.object.before.is_some())
    }

    fn step(&self, on: Option<&Value>, change: Change) -> Option<Step> {
        Some(endpoints_from(&self.model.observed, on?)?.step(change))
    }

    /// Returns where to save a snapshot, if the plan is risky and the configuration wants one.
    fn snapshot_directory(&self) -> Option<String> {
        let is_risky =
            |of: &&Planned<'_>| of.change().is_some() || !self.model.remains() && of.leaves();
        self.members.iter().find(is_risky).and(self.model.recorded_id())?;
        let own = self.model.clients.iter().find(|client| client.kind() == CLUSTER)?;
        cluster::ClusterAttrs::of(own.after.or(own.before)?).snapshot_before_changes()
    }

    /// Returns true if a member has the new settings already, or an unfinished change of them. A
    /// snapshot would then only push out the one from before that change.
    fn is_resumed(&self) -> bool {
        let has_begun = |[_, new]: [Risky; 2]| {
            self.members.iter().any(|of| {
                let [recorded, target] = [&of.observed.recorded, &of.observed.interrupted_change];
                recorded.iter().chain(target).any(|object| of.risky(object) == new)
            })
        };
        self.model.remains() && self.members.iter().filter_map(Planned::change).all(has_begun)
    }

    /// Returns the members that could copy a bad member's data, or fail etcd's startup check.
    fn starts(&self) -> impl Iterator<Item = &Planned<'_>> {
        self.members.iter().filter(|of| of.has(Join) || of.has(Restart) && of.serving().is_some())
    }

    fn leaves_first(&self, member: &Planned<'_>) -> bool {
        let own = member.object.destroy.or(member.object.apply).map(|(job, _)| job);
        let mut jobs = self.starts().filter_map(|of| Some(of.object.apply?.0));
        member.leaves() && jobs.all(|job| Some(job) == own || self.model.precedes(own, job))
    }

    fn compare_before(&self, running: &Cluster, directory: Option<String>) -> Option<Step> {
        let is_rollout = self.starts().next().is_some() || self.serving().any(Planned::leaves);
        (directory.is_some() || is_rollout && running.voters_up() > 1 && self.model.remains())
            .then_some(())?;
        let source = self.serving().min_by_key(|of| of.leaves())?;
        let (listed, object) = source.serving().zip(source.object.before)?;
        let leaving = self.members.iter().filter(|of| self.leaves_first(of));
        let leaving =
            leaving.filter_map(|of| of.observed.listed.as_ref()).filter(|of| *of != listed);
        let mut task = compare_data(&self.model.observed);
        task.ignored.extend(leaving.map(|of| of.name.to_string()));
        let down = running.members.iter().filter(|of| !of.has_leader);
        task.down.extend(down.map(|of| of.name.to_string()));
        task.snapshot = directory.map(|directory| SaveSnapshot {
            member: listed.name.to_string(),
            client_url: listed.client_url.to_string(),
            data_dir: member::data_dir(object).unwrap_or_default(),
            directory,
            tools: Tools::of(object),
        });
        self.step(Some(object), Change::CompareData(task))
    }

    fn compare_after(&self) -> Option<Step> {
        let mut remaining = self.members.iter().filter(|of| of.object.after.is_some());
        remaining.clone().nth(1)?;
        let changed = remaining.find(|of| of.has(Restart) || of.has(Join))?;
        self.step(changed.object.after, Change::CompareData(compare_data(&self.model.observed)))
    }

    /// Returns the steps before an upgrade from etcd 3.5. The Raft snapshot comes first, because
    /// the log still has the v2 keys that were deleted since the last one.
    fn prepare_for_3_6(&self) -> Option<Vec<Step>> {
        let upgraded = self.serving().filter(|of| {
            let next = of.object.after.and_then(|after| of.risky(after).0).map(upgrade::minor);
            of.has(Restart)
                && release_of(of.observed).map(upgrade::minor) == Some((3, 5))
                && next > Some((3, 5))
        });
        let first = upgraded.clone().next()?.object.before;
        let count = |of: &Planned<'_>| {
            runner::flags_of(of.object.before?).get("snapshot-count")?.parse().ok()
        };
        let total = self
            .serving()
            .map(|of| count(of).filter(|n| *n > 0).unwrap_or(SNAPSHOT_COUNT))
            .max()?;
        // A few steps show the progress.
        let size = total.max(SNAPSHOT_COUNT).div_ceil(4);
        let snapshots = (0..total).step_by(size).map(|written| {
            let entries = size.min(total - written);
            self.step(first, Change::WriteSnapshots { entries, written, total })
        });
        Some(snapshots.chain(upgraded.map(|of| self.check_v2_store(of))).flatten().collect())
    }

    fn check_v2_store(&self, of: &Planned<'_>) -> Option<Step> {
        let object = of.object.before?;
        let task = CheckV2Store {
            member: of.serving()?.name.to_string(),
            user: systemd::running_user(object),
            data_dir: member::data_dir(object).ok()?,
            wal_dir: runner::wal_dir(runner::of(object), object),
            tools: Tools::of(object),
        };
        self.step(Some(object), Change::CheckV2Store(task.into()))
    }
}
