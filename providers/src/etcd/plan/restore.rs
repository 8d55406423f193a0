//! Plans the second phase of a restore for one member: it stops, its data is set aside, and it
//! starts with the restored data or joins the members that have it.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{ClusterCondition, ObservedCluster, Restore};
use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Step, UnitVerb};

use super::restored_data::{RestoredData, gets_snapshot};
use super::{MemberPlan, Prior, create_and_start, known_contents, plain};
use crate::attrs;
use crate::etcd::plan::decision_table::Case;
use crate::etcd::plan::{preflight, upgrade};
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::data_dir::{self, RestorePaths};
use crate::etcd::spec::flags::ClusterState;
use crate::etcd::spec::member;
use crate::etcd::spec::version::EtcdRelease;
use crate::host::{files, steps, unit};

const KILL_TIMEOUT: Duration = Duration::from_secs(30);

impl MemberPlan<'_> {
    /// Returns true for a new member whose host still has the member that a restore left out.
    pub(super) fn is_returning(&self) -> bool {
        let own = self.request.member;
        self.joins_without_its_data() && own.is_some_and(|own| own.stored.is_none())
    }

    /// Stops the member that a restore left out, sets its data aside, and joins as a new member.
    pub(super) fn join_after_restore(self) -> Result<Planned, Refusal> {
        let stop = self.runner.stop(self.wanted, self.host)?;
        let detail = format!(
            "{} was left out of a restore. Its member will be stopped, the data in {} will be \
             renamed, and {} will join the restored cluster empty.",
            self.host, self.member.data_dir, self.member.name
        );
        let request = PlanRequest { found: None, in_flight: true, ..*self.request };
        let mut planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Join, None)?;
        planned.steps.splice(0..0, stop);
        planned.warnings.push(Diagnostic::warning("Data from before the restore found", detail));
        Ok(planned)
    }

    /// Plans the restore of a member. `prior` is the existing object, if any.
    pub(super) fn restore(mut self, prior: Option<&Prior<'_>>) -> Result<Planned, Refusal> {
        let Some((service, ClusterCondition::Restoring(restore))) =
            self.request.cluster.map(|service| (service, &service.condition))
        else {
            return Err(self.unknown_status("was not changed"));
        };
        if files::is_simulated(self.wanted) {
            return Err(in_dir(&self.member.name));
        }
        let release =
            attrs::text(self.wanted, self.runner.version_attr()).and_then(upgrade::release);
        check_snapshot_version(release, restore)
            .map_err(|error| Refusal::of(self.runner.version_attr(), error))?;
        self.check_snapshot_fits_quota(restore.snapshot.size)?;
        let (name, wanted) = (&self.member.name, self.wanted);
        let rank = |is_initial: bool, name: &str| (!is_initial).then(|| name.to_owned());
        let own = rank(gets_snapshot(wanted, restore), name);
        let earlier = reached(service).filter_map(|peer| {
            let name = member::name(peer).ok()?;
            let is_earlier = rank(gets_snapshot(peer, restore), &name) <= own;
            (is_earlier || self.member.is_learner).then_some(name)
        });
        let earlier: Vec<String> = earlier.collect();
        self.member.initial_cluster.retain(|peer| earlier.contains(&peer.name));
        if own.is_some() {
            return self.join_restored_cluster(prior);
        }
        // If the member loses its data later, it must not bootstrap a new cluster from its flags,
        // which do not include the restore token.
        self.member.initial_cluster_state = Some(ClusterState::Existing);
        let Planned { after, mut steps, .. } = self.start_again()?;
        let data = RestoredData::of(&after, restore)?;
        let is_restored =
            restore.done.get(&self.host.name).is_some_and(|of| **of == *data.marker());
        if !is_restored || prior.is_some_and(|prior| self.needs_new_data(prior)) {
            preflight::check_space_for_copy(self.request.config, &self.member.data_dir)?;
            let dirs = self.runner.directories(self.wanted, self.host)?.len();
            steps.splice(dirs..dirs, self.replace_data(&data, restore, prior)?);
        }
        Ok(Planned::new(after, steps))
    }

    /// Stops a member and sets its data aside. It copies the restored data as a learner.
    fn join_restored_cluster(mut self, prior: Option<&Prior<'_>>) -> Result<Planned, Refusal> {
        let first_start = self.join_new_cluster();
        self.set_initial_cluster(&first_start);
        let mut steps = self.runner.stop(prior.map_or(self.wanted, |of| of.object), self.host)?;
        steps.extend(self.set_aside_data_dirs(data_dir::PREVIOUS));
        steps.extend(self.runner.fetch(self.wanted, self.host));
        let planned = self.with_membership_steps(first_start, self.start_again()?)?;
        Ok(Planned { steps: [steps, planned.steps].concat(), ..planned })
    }

    /// Writes the files of a stopped member and starts it.
    fn start_again(&self) -> Result<Planned, Refusal> {
        let texts = self.runner.render(&self.member, self.wanted)?;
        let after = self.planned_object(&texts);
        // Stopping the member removes its files, unless an earlier run already rewrote them.
        let request = PlanRequest { prior: None, found: None, in_flight: true, ..*self.request };
        create_and_start(self.runner, &request, self.host, &after, self.parts, plain(&texts))
    }

    /// Returns true if a newer etcd may have used a member's restored data.
    fn needs_new_data(&self, prior: &Prior<'_>) -> bool {
        let is_downgrade = |[old, new]: [&str; 2]| upgrade::minor_of(new) < upgrade::minor_of(old);
        self.releases(prior.object).is_some_and(is_downgrade)
    }

    /// Stops the member and swaps the data in. A host that could not prepare builds it first.
    fn replace_data(
        &self,
        data: &RestoredData<'_>,
        restore: &Restore,
        prior: Option<&Prior<'_>>,
    ) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        if !restore.prepared.contains(&self.host.name) {
            // The directory may belong to the member's previous user.
            let path = RestorePaths::of(&data.data_dir).directory;
            let what = "an unfinished restore".to_owned();
            steps.push(Step::on(self.host, Op::RemoveTree { path, what }));
            let tool = data.binaries.clone();
            steps.extend([tool.before, data.build(false)?, tool.after].concat());
        }
        let running =
            prior.map(|prior| prior.object).or(self.is_returning().then_some(self.wanted));
        if let Some(running) = running {
            let stop = || self.runner.stop(running, self.host);
            steps.extend(self.kill(running).map_or_else(stop, Ok)?);
        }
        steps.extend(data.swap(self.set_aside_data_dirs(data_dir::PREVIOUS)));
        Ok(steps)
    }

    /// Returns steps that kill a member and keep its unit, if the unit cannot start without data
    /// and needs no other change. A leader that exits normally waits for seconds to hand over to
    /// members that are exiting too, and each removal of a unit reloads systemd.
    fn kill(&self, running: &Value) -> Option<Vec<Step>> {
        let name = systemd::unit_of(running).filter(|_| runner::has_bootstrap_guard(running))?;
        let texts = self.runner.render(&self.member, self.wanted).ok()?;
        let unit = known_contents(self.parts, running)?.pop();
        let words = ["sh", "-c", r#"systemctl kill --signal=KILL "$0" || true"#, name];
        let steps = [
            steps::run(self.host, &words, KILL_TIMEOUT),
            unit::unit(self.host, name, UnitVerb::Stop),
        ];
        // The guard tests the current WAL directory.
        let is_same = unit.as_ref() == texts.last()
            && member::storage_dirs(running) == member::storage_dirs(self.wanted);
        is_same.then(|| steps.into())
    }
}

/// Returns the configured members whose hosts were reachable. The others join once they are back.
fn reached(service: &ObservedCluster) -> impl Iterator<Item = &Value> {
    let reached = service.members.values().filter(|peer| peer.probe.is_some());
    reached.filter_map(|peer| peer.desired.as_ref())
}

/// Rejects a snapshot from a newer minor version, which etcd could not start from.
fn check_snapshot_version(
    release: Option<EtcdRelease>,
    restore: &Restore,
) -> Result<(), Diagnostic> {
    let snapshot_release = restore.version.as_deref().and_then(upgrade::release);
    let Some((release, snapshot_release)) = release.zip(snapshot_release) else { return Ok(()) };
    if (snapshot_release.major, snapshot_release.minor) <= (release.major, release.minor) {
        return Ok(());
    }
    let detail = format!(
        "The snapshot is from etcd {}.{}, but the members would run etcd {release}, which cannot \
         read it.",
        snapshot_release.major, snapshot_release.minor
    );
    let help = "Configure an etcd version that is not older than the snapshot.";
    Err(Diagnostic::error("Snapshot is from a newer etcd version", detail).help(help))
}

fn in_dir(name: &str) -> Refusal {
    let detail = format!("{name} is on a simulated host, where etcd cannot run.");
    Diagnostic::error("No member to restore", detail).into()
}
