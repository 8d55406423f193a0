//! Restores a member from a snapshot, together with all other members that `quorate restore` can
//! reach.
//!
//! The new data directory is built next to the old one while the member may still be running, so a
//! failed upload or a full disk is detected before anything is stopped.
//!
//! The etcd user controls the data directory and could plant links there. So files are uploaded to
//! a root-owned directory, and every command that writes to the data directory runs as its owner.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{ClusterCondition, ObservedCluster, Restore};
use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Step};

use super::{MemberPlan, Prior, create_and_start, plain};
use crate::attrs;
use crate::etcd::plan::decision_table::Case;
use crate::etcd::plan::{membership, preflight, upgrade};
use crate::etcd::runner::{self, Binaries};
use crate::etcd::spec::data_dir;
use crate::etcd::spec::data_dir::RestorePaths;
use crate::etcd::spec::flags::ClusterState;
use crate::etcd::spec::member::Lifecycle;
use crate::etcd::spec::version::EtcdRelease;
use crate::host::files::{self, WantedFile};
use crate::host::steps;

/// The timeout for building a data directory from a snapshot.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(1800);
/// The directory for uploads. Only root can create or change it.
pub(crate) const STAGING_DIR: &str = "/var/lib/quorate-restore";

/// The executable that runs `snapshot restore`: the member's own, or an uploaded one.
pub(crate) struct RestoreTool {
    before: Vec<Step>,
    /// The absolute path.
    pub path: String,
    /// The steps that clean up afterwards.
    pub after: Vec<Step>,
}

impl RestoreTool {
    /// Returns the tool for a planned member.
    pub fn of(object: &Value, host: &Host, restore: &Restore) -> Result<RestoreTool, Refusal> {
        if let Some(program) = &restore.program {
            let path = format!("{STAGING_DIR}/etcdutl");
            let file = WantedFile::new(&path, 0o755, Content::File(program.clone()));
            let before = vec![Step::on(host, files::write(&file, Expect::Anything))];
            return Ok(RestoreTool { before, path, after: vec![remove_staging_dir(host)] });
        }
        let runner = runner::of(object);
        let Binaries { before, directory, after } = runner.binaries(object, host)?;
        let release = attrs::text(object, runner.version_attr()).and_then(upgrade::release);
        // etcdctl can restore up to etcd 3.5. From 3.6, it prints its help and exits with status 0.
        let name = if release.is_some_and(|r| r.minor < 6) { "etcdctl" } else { "etcdutl" };
        Ok(RestoreTool { before, path: format!("{directory}/{name}"), after })
    }

    /// Returns steps that fail unless the tool runs and can bump the revision.
    pub fn test(&self, host: &Host) -> Vec<Step> {
        let words = [&*self.path, "snapshot", "restore", "--bump-revision=1", "--help"];
        self.before.iter().cloned().chain([steps::run(host, &words, RESTORE_TIMEOUT)]).collect()
    }
}

/// Returns the step that removes the uploaded files.
pub(crate) fn remove_staging_dir(host: &Host) -> Step {
    let (path, what) = (STAGING_DIR.to_owned(), "uploaded restore files".to_owned());
    Step::on(host, Op::RemoveTree { path, what })
}

impl MemberPlan<'_> {
    /// Returns true for a new member whose host still has the member that a restore left out.
    pub(super) fn is_returning(&self) -> bool {
        let own = self.request.member;
        self.joins_without_its_data() && own.is_some_and(|own| own.stored.is_none())
    }

    /// Stops the member that a restore left out, sets its data aside, and joins as a new member.
    pub(super) fn join_after_restore(self) -> Result<Planned, Refusal> {
        let stop = runner::stop(self.runner, self.wanted, self.host)?;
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
        self.member.initial_cluster.retain(|peer| is_reached(service, &peer.name));
        if self.member.is_learner {
            return self.restore_learner(prior);
        }
        // If the member loses its data later, it must not bootstrap a new cluster from its flags,
        // which do not include the restore token.
        self.member.initial_cluster_state = Some(ClusterState::Existing);
        let mut planned = self.start_again()?;
        let marker = self.marker(restore)?;
        let is_restored = restore.done.get(&self.host.name).is_some_and(|found| **found == *marker);
        if !is_restored || prior.is_some_and(|prior| self.needs_new_data(prior)) {
            preflight::check_space_for_copy(self.request.config, &self.member.data_dir)?;
            let dirs = self.runner.directories(self.wanted, self.host)?.len();
            planned.steps.splice(dirs..dirs, self.replace_data(restore, prior)?);
        }
        Ok(planned)
    }

    /// Stops a permanent learner and sets its data aside. It copies the restored data as it joins.
    fn restore_learner(mut self, prior: Option<&Prior<'_>>) -> Result<Planned, Refusal> {
        let first_start = self.join_new_cluster();
        self.set_initial_cluster(&first_start);
        let mut steps =
            runner::stop(self.runner, prior.map_or(self.wanted, |of| of.object), self.host)?;
        steps.extend(self.set_aside_data_dirs(data_dir::PREVIOUS));
        let planned = self.with_membership_steps(first_start, self.start_again()?)?;
        Ok(Planned { steps: [steps, planned.steps].concat(), ..planned })
    }

    /// Writes the files of a stopped member and starts it.
    fn start_again(&self) -> Result<Planned, Refusal> {
        let texts = self.runner.render(&self.member, self.wanted)?;
        let after = attrs::with(&self.planned_object(&texts), [Lifecycle::former(None)]);
        // Stopping the member removes its files, unless an earlier run already rewrote them.
        let request = PlanRequest { prior: None, found: None, in_flight: true, ..*self.request };
        create_and_start(self.runner, &request, self.host, &after, self.parts, plain(&texts))
    }

    /// Returns true if another runner or a newer etcd may have used a member's restored data.
    fn needs_new_data(&self, prior: &Prior<'_>) -> bool {
        let is_downgrade = |[old, new]: [&str; 2]| upgrade::minor_of(new) < upgrade::minor_of(old);
        prior.lifecycle.former.is_some() || self.releases(prior.object).is_some_and(is_downgrade)
    }

    /// Builds the new data directory, stops the member and swaps the data in.
    fn replace_data(
        &self,
        restore: &Restore,
        prior: Option<&Prior<'_>>,
    ) -> Result<Vec<Step>, Refusal> {
        let (data_dir, place) = (&self.member.data_dir, RestorePaths::of(&self.member.data_dir));
        let (path, what) = (place.directory.clone(), "an unfinished restore".to_owned());
        let owner = self.data_owner()?;
        let (snapshot, marker) =
            (format!("{STAGING_DIR}/snapshot.db"), format!("{STAGING_DIR}/token"));
        let upload = |path: &str, content| {
            let file = WantedFile {
                owner: format!("{owner}:{owner}"),
                ..WantedFile::new(path, 0o600, content)
            };
            Step::on(self.host, files::write(&file, Expect::Anything))
        };
        let run = |words: &[&str]| steps::run_as(self.host, &owner, words, RESTORE_TIMEOUT);
        let tool = RestoreTool::of(self.wanted, self.host, restore)?;
        let mut steps = vec![
            Step::on(self.host, Op::RemoveTree { path, what }),
            upload(&snapshot, Content::File(restore.snapshot.clone())),
        ];
        steps.extend(tool.before);
        let flags = self.restore_flags(restore, &place);
        let words = [&*tool.path, "snapshot", "restore", &snapshot].into_iter();
        steps.push(run(&words.chain(flags.iter().map(String::as_str)).collect::<Vec<_>>()));
        let running =
            prior.map(|prior| prior.object).or(self.is_returning().then_some(self.wanted));
        steps.extend(tool.after.into_iter().filter(|_| restore.program.is_none()));
        steps.push(files::remove(self.host, &snapshot));
        steps.push(upload(&marker, Content::Plain(self.marker(restore)?.into_bytes().into())));
        if let Some(running) = running {
            steps.extend(runner::stop(self.runner, running, self.host)?);
        }
        steps.extend(self.set_aside_data_dirs(data_dir::PREVIOUS));
        let (from, to) = (format!("{}/member", place.data), format!("{data_dir}/member"));
        let flags = self.member.flags();
        if let Some(log) =
            flags.iter().find(|flag| flag.name == "wal-dir" && !flag.value.is_empty())
        {
            // The owner of the data may not be allowed to create the WAL directory.
            let (path, wal) = (log.value.clone(), format!("{from}/wal"));
            let (owner, group) = (owner.clone(), owner.clone());
            steps.push(Step::on(self.host, Op::MakeDir { path, mode: 0o700, owner, group }));
            steps.push(run(&["cp", "--archive", "--no-target-directory", &wal, &log.value]));
            steps.push(run(&["rm", "--recursive", &wal]));
        }
        steps.push(run(&["mv", "--no-target-directory", &from, &to]));
        steps.extend([
            run(&["cp", "--preserve", &marker, &place.token]),
            remove_staging_dir(self.host),
        ]);
        Ok(steps)
    }

    /// Returns the user that owns the data directory once the runner has created it.
    fn data_owner(&self) -> Result<String, Refusal> {
        let dirs = self.runner.directories(self.wanted, self.host)?;
        let owner = dirs.into_iter().find_map(|step| match step.op {
            Op::MakeDir { path, owner, .. } if path == self.member.data_dir => Some(owner),
            _ => None,
        });
        Ok(owner.unwrap_or_else(|| "root".to_owned()))
    }

    /// Returns the flags of `snapshot restore`.
    fn restore_flags(&self, restore: &Restore, place: &RestorePaths) -> Vec<String> {
        let flags = [
            format!("--name={}", self.member.name),
            format!("--initial-cluster={}", self.initial_cluster()),
            format!("--initial-cluster-token={}", restore.token),
            format!("--initial-advertise-peer-urls={}", self.member.peer_url()),
            format!("--data-dir={}", place.data),
            format!("--bump-revision={}", restore.revision_bump),
            "--mark-compacted".to_owned(),
        ];
        let skip_hash_check = restore.lacks_checksum.then(|| "--skip-hash-check".to_owned());
        flags.into_iter().chain(skip_hash_check).collect()
    }

    /// Returns the `--initial-cluster` value for the restore.
    fn initial_cluster(&self) -> String {
        let all = self.member.initial_cluster.iter().map(ToString::to_string);
        all.collect::<Vec<_>>().join(",")
    }

    /// Returns the content of the marker file, which records the settings that the restored data
    /// depends on.
    fn marker(&self, restore: &Restore) -> Result<String, Refusal> {
        let Restore { token, revision_bump, .. } = restore;
        let (data_dir, owner) = (&self.member.data_dir, self.data_owner()?);
        Ok(format!("{token}\n{revision_bump}\n{}\n{data_dir}\n{owner}\n", self.initial_cluster()))
    }
}

/// Returns true if the host of the member with this configured name was reachable. The remaining
/// members join once they are back.
fn is_reached(service: &ObservedCluster, name: &str) -> bool {
    let mut reached = service.members.values().filter(|peer| peer.probe.is_some());
    reached.any(|peer| membership::desired_name(peer) == Some(name))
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
