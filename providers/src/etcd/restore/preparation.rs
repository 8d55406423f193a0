//! The first phase of a restore: every host receives the snapshot and builds its new data, while
//! the members and API servers keep serving.

use std::collections::BTreeSet;

use quorate_engine::apply::{Halt, Stop};
use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::plan::Plan;
use quorate_engine::quorum::Restore;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{FailureEffect, Host, Look, Op, Query, Reply, Step, WorldError};

use super::{Operator, Restoring, preflight};
use crate::etcd::plan::restored_data::{
    RestoredData, STAGING_DIR, gets_snapshot, remove_staging_dir,
};
use crate::etcd::spec::data_dir::RestorePaths;
use crate::transport::path::parent;

/// The bytes that etcd needs for two WAL files.
pub(super) const WAL_BYTES: u64 = 200_000_000;

/// The steps of the first phase.
#[derive(Default)]
pub struct Preparation {
    /// Test the restore tool on all hosts, so that no upload is wasted.
    checks: Vec<Step>,
    /// Transfer the snapshot and build the data.
    work: Vec<Step>,
    /// Release the tool, whatever the result.
    release: Vec<Step>,
    /// Remove the built data, if the restore does not go on.
    discard: Vec<Step>,
    /// The hosts that keep an upload for the next run.
    uploads: Vec<Host>,
    /// The hosts that cannot build their data until the plan has installed etcd or its user.
    pub(super) unready: BTreeSet<Text>,
    /// The needed and the free bytes of each disk.
    pub(super) space: Vec<(Host, u64, u64)>,
}

/// What a host already has.
struct Disks {
    /// True if the data directory exists and has its planned owner.
    has_data_dir: bool,
    has_upload: bool,
    free_for_data: Option<u64>,
    free_for_staging: Option<u64>,
}

impl Disks {
    async fn ask(look: &dyn Look, data: &RestoredData<'_>) -> Result<Disks, WorldError> {
        let listings = [STAGING_DIR, &data.data_dir, parent(STAGING_DIR)]
            .map(|path| Query::Listing { path: path.to_owned() });
        let directory = Query::Directory { path: data.data_dir.clone() };
        let replies =
            look.ask(&data.host, [directory].into_iter().chain(listings).collect()).await?;
        let listing = |index: usize| match replies.get(index) {
            Some(Reply::Listing { files, free }) => Some((files, *free)),
            _ => None,
        };
        let mut staged = listing(1).into_iter().flat_map(|(files, _)| files);
        Ok(Disks {
            has_data_dir: matches!(replies.first(),
                Some(Reply::Directory { owner, .. }) if owner.matches(&data.owner)),
            has_upload: staged
                .any(|file| format!("{STAGING_DIR}/{}", file.name) == data.snapshot()),
            free_for_data: listing(2).map(|(_, free)| free),
            free_for_staging: listing(3).map(|(_, free)| free),
        })
    }
}

impl Preparation {
    /// Derives the steps for the planned `members` whose data the plan replaces.
    pub(super) async fn of(
        look: &dyn Look,
        plan: &Plan,
        members: &[&Value],
        restore: &Restore,
    ) -> Result<Preparation, Diagnostic> {
        let all = members.iter().map(|member| RestoredData::of(member, restore));
        let all = all.collect::<Result<Vec<_>, _>>().map_err(|refusal| refusal.diagnostic)?;
        let disks = join_all(all.iter().map(|data| Disks::ask(look, data))).await;
        let mut preparation = Preparation::default();
        for ((member, data), disks) in members.iter().zip(&all).zip(disks) {
            let (disks, size) = (disks.map_err(|e| e.diagnostic())?, restore.snapshot.size);
            let is_reused = disks.has_upload && restore.source_host.is_none();
            let is_initial = gets_snapshot(member, restore);
            let transfer = if is_initial && !is_reused { data.transfer() } else { Vec::new() };
            let staged = if transfer.is_empty() { 0 } else { size };
            let needs = [
                (disks.free_for_data, size + staged + WAL_BYTES),
                (disks.free_for_staging, staged),
            ];
            let needs = needs.map(|(free, needed)| Some((data.host.clone(), needed, free?)));
            preparation.space.extend(needs.into_iter().flatten());
            if is_initial {
                let has_tool = restore.program.is_some() || !installs_tool(plan, data);
                preparation.add(data, restore, transfer, has_tool, disks.has_data_dir)?;
            }
        }
        Ok(preparation)
    }

    fn add(
        &mut self,
        data: &RestoredData<'_>,
        restore: &Restore,
        transfer: Vec<Step>,
        has_tool: bool,
        has_data_dir: bool,
    ) -> Result<(), Diagnostic> {
        let is_upload = restore.source_host.is_none();
        // A transfer verifies the file. One from an earlier run may have changed since.
        let is_verified = !transfer.is_empty();
        self.checks.extend((!transfer.is_empty()).then(|| remove_staging_dir(&data.host)));
        self.uploads.extend(is_upload.then(|| data.host.clone()));
        self.work.extend(transfer);
        if has_tool {
            self.checks.extend(data.check_tool());
            self.release.extend(data.binaries.after.clone());
        }
        if has_tool && has_data_dir && restore.prepared.contains(&data.host.name) {
            self.work.extend(data.build(is_verified).map_err(|refusal| refusal.diagnostic)?);
            let path = RestorePaths::of(&data.data_dir).directory;
            self.discard.extend([data.discard(), Step::on(&data.host, Op::RemoveDir { path })]);
        } else {
            self.unready.insert(data.host.name.clone());
        }
        Ok(())
    }

    /// Returns the steps in the order in which each host runs them.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.checks.iter().chain(&self.work).chain(&self.release)
    }
}

/// Returns true if the plan installs or replaces a member's restore tool.
fn installs_tool(plan: &Plan, data: &RestoredData<'_>) -> bool {
    let steps = plan.objects.iter().flat_map(|object| object.change.steps());
    steps.filter(|step| step.host.as_ref() == Some(&data.host)).any(|step| match &step.op {
        Op::WriteFile { path, .. } => *path == data.tool,
        op => matches!(op, Op::InstallPackages { .. }),
    })
}

impl<O: Operator> Restoring<'_, O> {
    /// Runs the first phase. An interrupt cancels it at once.
    pub(super) async fn prepare_hosts(&mut self, steps: &mut Preparation) -> Result<(), O::Error> {
        let hosts = BTreeSet::from_iter(steps.steps().filter_map(|step| step.host.clone()));
        let hosts = Vec::from_iter(hosts);
        self.run.world.lock(&hosts, self.state.holder()).await.map_err(Halt::World)?;
        let mut failed = self.on_hosts(steps.checks.clone(), Stop::Finish).await?;
        let is_tool = !failed.is_empty();
        if !is_tool {
            failed = self.on_hosts(steps.work.clone(), Stop::Finish).await?;
        }
        failed.extend(self.on_hosts(steps.release.clone(), Stop::Finish).await?);
        // Keep no upload that never started, or that may be damaged or have filled the disk.
        let is_broken = |host: &Host| {
            let is_refused = |halt: &Halt| matches!(halt, Halt::World(error) if error.effect == FailureEffect::NotDone);
            match is_tool {
                true => steps.checks.contains(&remove_staging_dir(host)),
                false => failed.iter().any(|(of, halt)| of == host && is_refused(halt)),
            }
        };
        steps.uploads.retain(|host| !is_broken(host));
        let unused = hosts.iter().filter(|host| !steps.uploads.contains(host));
        steps.discard.extend(unused.map(remove_staging_dir));
        self.report(failed, |error| preflight::not_prepared(error, is_tool))
    }

    /// Undoes the first phase, except for the finished uploads. After an interrupt, the hosts may
    /// still be busy, so their files stay.
    pub(super) async fn discard(&mut self, steps: Preparation) -> Result<(), O::Error> {
        let is_left = !self.on_hosts(steps.discard, Stop::Finish).await?.is_empty();
        // An unfinished restore needs its files, and removes them when it ends.
        let is_unfinished = self.recorded().is_some_and(|record| !record.is_over);
        if !is_unfinished && (is_left || !steps.uploads.is_empty()) {
            self.diagnostics.push(preflight::files_kept(&steps.uploads, is_left));
        }
        Ok(self.clear_journal()?)
    }
}
