//! Chooses the data to recover after quorum loss: that of the survivor with the highest revision.
//! A member whose revision is unknown may have the highest, so only the operator can rule it out.
//!
//! The length of the log is not a guide, because etcd discards the entries that it does not know to
//! be committed.

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::apply::{Halt, Stop};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{ClusterRecord, Standing, is_split};
use quorate_engine::world::join_all;
use quorate_providers::etcd::spec::data_dir;
use quorate_providers::etcd_api::Header;

use super::force_new_cluster::Survivor;
use super::{
    KnownMember, Operator, Preview, Proposal, Restoring, Survey, SurveyedMember, preflight,
};
use crate::backup::snapshot_file::Snapshot;

impl<O: Operator> Restoring<'_, O> {
    /// Restores a cluster without quorum from a copy of the newest surviving data.
    ///
    /// The operator approves twice: here, that etcd runs on a copy of each survivor's data to find
    /// its revision, and then the restore itself. Until then, no member or its data is changed.
    ///
    /// Every survivor is read, because restoring one that lags would lose committed writes, and
    /// only from a copy, because `--force-new-cluster` rewrites the member list and drops log
    /// entries.
    pub(super) async fn recover(
        &mut self,
        preview: &Preview,
        found: &Survey,
    ) -> Result<ClusterId, O::Error> {
        self.check_settings(preview, found, None)?;
        self.check_no_split(found, None).await?;
        let members = self.survivors(found)?;
        if members.is_empty() {
            return Err(self.no_survivors(found).await.into());
        }
        let mut survivors = Vec::new();
        let mut space = Vec::new();
        for member in &members {
            let survivor = Survivor::of(member).map_err(|refusal| refusal.diagnostic)?;
            let (needed, free) =
                survivor.disk_space(&*self.run.world).await.map_err(Halt::World)?;
            space.push((member.host.clone(), needed, free));
            survivors.push(survivor);
        }
        preflight::check_disk_space(&space)?;
        self.approve(&Proposal::ReadSurvivors { survivors: &members, space: &space }, found)
            .await?;
        let result = self.restore_newest(&survivors, preview, found).await;
        if result.is_err() {
            self.clean_up(survivors.iter().flat_map(Survivor::remove).collect()).await?;
        }
        result
    }

    async fn restore_newest(
        &mut self,
        survivors: &[Survivor],
        preview: &Preview,
        found: &Survey,
    ) -> Result<ClusterId, O::Error> {
        let (newest, snapshot) = self.copy_newest(survivors, found).await?;
        self.check_learners(found, snapshot.revision)?;
        let others = survivors.iter().filter(|other| other.host != newest.host);
        self.clean_up(others.flat_map(Survivor::remove).collect()).await?;
        self.replace(Some(&newest.name), snapshot, preview, found).await
    }

    /// Returns any voters that have data and that the operator has not excluded. Fails if the data
    /// of another member is out of reach, because it may be the newest.
    fn survivors<'s>(&mut self, found: &'s Survey) -> Result<Vec<&'s KnownMember>, O::Error> {
        for member in self.cluster.unreached(&found.members) {
            let is_given_up = self.request.excludes(&member.name)
                || self.request.powered_off.contains(&*member.name);
            if !is_given_up {
                return Err(unreadable(&member.name, "Its host is unreachable.", "").into());
            }
        }
        let mut survivors = Vec::new();
        let mut candidates = Vec::new();
        for member in &found.members.members {
            if self.request.excludes(&member.known.name) {
                continue;
            }
            candidates.push(member);
            // `--force-new-cluster` cannot make a learner the only voter (etcd pull request 13213).
            if member.has_recoverable_data() && !member.is_learner() {
                survivors.push(&member.known);
            }
        }
        for member in candidates {
            let KnownMember { name, data_dir, .. } = &member.known;
            let is_empty_voter = !member.has_recoverable_data() && !member.is_learner();
            if let Some(path) = &member.state.missing_mount {
                self.diagnostics.push(unreadable(name, &format!("{path} is not mounted."), ""));
            } else if is_empty_voter && !survivors.is_empty() {
                // After a reboot, a disk that was mounted by hand looks like a lost one. Using
                // another member's data would discard the writes on that disk.
                let why = format!("{data_dir} has no member data. Is its disk mounted?");
                self.diagnostics.push(unreadable(name, &why, ""));
            }
        }
        self.diagnostics.reported()?;
        Ok(survivors)
    }

    /// Returns the error for a recovery without survivors. Excluded members and learners may still
    /// have a database that is better than none.
    async fn no_survivors(&mut self, found: &Survey) -> Diagnostic {
        let detail = "No voting member that is reachable and not excluded has data.";
        let mut help = help!(
            "Bring a host with member data back online, and check that its disk is mounted. If all \
             are lost, restore from a snapshot: {}",
            Quorate::Restore.with("SNAPSHOT")
        );
        let members: Vec<_> = found.members.members.iter().map(|member| &member.known).collect();
        if let Some(database) = self.newest_database(&members).await {
            help = Help::join([help, self.advice_to_restore(&database)], "\n");
        }
        Diagnostic::error("No surviving data", detail).help(help).next(NextStep::RestoreSnapshot)
    }

    /// Fails if a learner may have a higher revision than `newest`, that of the newest voter. Only
    /// voters are recovered, so the writes that only the learner has would be lost unnoticed. A
    /// learner that does not respond may have such writes too.
    fn check_learners(&self, found: &Survey, newest: u64) -> Result<(), Diagnostic> {
        let may_be_newer = |member: &SurveyedMember| match member.revision() {
            Some(revision) => revision > newest,
            None => true,
        };
        let newer_learner = found
            .members
            .members
            .iter()
            .filter(|member| member.is_learner() && member.state.has_data)
            .filter(|learner| !self.request.excludes(&learner.known.name))
            .find(|learner| may_be_newer(learner));
        let Some(learner) = newer_learner else { return Ok(()) };
        let KnownMember { name, host, data_dir, .. } = &learner.known;
        let detail = format!(
            "The learner {name} may have newer data than the voters, which are at revision \
             {newest}. No member was changed."
        );
        let help = help!(
            "To use its database, stop {name} and run `{}`. Otherwise, add \
             -exclude-survivor={name}",
            Quorate::Restore.with(format!("{host}:{data_dir}/member/snap/db"))
        );
        let next = NextStep::ExcludeSurvivors { names: vec![name.to_string()] };
        Err(Diagnostic::external("A learner may have newer data", detail).help(help).next(next))
    }

    /// Leaves a copy of each survivor's database on its host, and returns the newest.
    async fn copy_newest<'s>(
        &mut self,
        survivors: &'s [Survivor],
        found: &Survey,
    ) -> Result<(&'s Survivor, Snapshot), O::Error> {
        let start = survivors.iter().flat_map(Survivor::start).collect();
        let mut failed = self.on_hosts(start, Stop::Finish).await?;
        let has_failed =
            |survivor: &Survivor| failed.iter().any(|(host, _)| *host == survivor.host);
        let started: Vec<&Survivor> =
            survivors.iter().filter(|survivor| !has_failed(survivor)).collect();
        let waits = started.iter().map(|survivor| survivor.wait_for_status(&self.run));
        let statuses = join_all(waits).await;
        let mut read = Vec::new();
        for (survivor, status) in started.into_iter().zip(statuses) {
            match status {
                Ok(status) => read.push((survivor, status)),
                Err(halt) => failed.push((survivor.host.clone(), halt)),
            }
        }
        // The temporary members are stopped even after a failure or a first interrupt.
        let stop = survivors.iter().flat_map(Survivor::stop).collect();
        failed.extend(self.on_hosts(stop, Stop::Abort).await?);
        // Any survivor that was not read may have the newest data, so each is an error.
        for survivor in survivors {
            let first_failure = failed.iter().position(|(host, _)| *host == survivor.host);
            let Some(index) = first_failure else { continue };
            let (_, halt) = failed.remove(index);
            match halt {
                Halt::World(error) => {
                    let advice = error.help.unwrap_or_default();
                    let mut error = unreadable(&survivor.name, &error.detail, advice);
                    let highest = read.iter().map(|(_, status)| status.revision).max();
                    if let Some(fallback) = self.fallback(survivor, highest, found).await {
                        error.help =
                            Some(Help::join(error.help.into_iter().chain([fallback]), "\n"));
                    }
                    self.diagnostics.push(error);
                }
                halt => return Err(halt.into()),
            }
        }
        self.diagnostics.reported()?;
        let newest = newest(&read, self.record().as_ref())?;
        let snapshot = self.operator.inspect(&newest.host, &newest.database()).await;
        let unread = || unreadable(&newest.name, "The copy of its database is unreadable.", "");
        Ok((newest, snapshot.ok_or_else(unread)?))
    }

    /// Says what is left of the data of a survivor on which etcd does not start, unless the
    /// `highest` revision of the other survivors is at least as good.
    async fn fallback(
        &mut self,
        survivor: &Survivor,
        highest: Option<u64>,
        found: &Survey,
    ) -> Option<Help> {
        let mut members = found.members.members.iter().map(|member| &member.known);
        let member = members.find(|member| *member.name == *survivor.name)?;
        let database = self.newest_database(&[member]).await;
        let newer = database.filter(|database| Some(database.revision) > highest);
        let mut advice = Vec::new();
        if let Some(database) = newer {
            advice.push(self.advice_to_restore(&database));
        }
        if highest.is_none() {
            let own = format!("{}:{}", member.host, data_dir::database(&member.data_dir));
            advice.push(help!(
                "If the database is damaged, `{}` recovers its readable keys, with -prefix or \
                 -namespace.",
                Quorate::SnapshotExport.with(own)
            ));
        }
        if advice.is_empty() { None } else { Some(Help::join(advice, "\n")) }
    }
}

/// Returns the survivor with the highest revision. Those of different clusters do not compare.
///
/// Within a cluster, each survivor's data is a prefix of one history, so this one has every write
/// that any of them has. Across clusters, a higher revision may be the obsolete data, so the
/// operator must choose.
fn newest<'s>(
    read: &[(&'s Survivor, Header)],
    record: Option<&ClusterRecord>,
) -> Result<&'s Survivor, Diagnostic> {
    // `max_by_key` returns the last of equals, so the reversal prefers the first survivor.
    let highest = read.iter().rev().max_by_key(|(_, status)| status.revision);
    let Some((newest, newest_status)) = highest else {
        return Err(Diagnostic::bug("No survivor", "None was read."));
    };
    let names: Vec<String> = read
        .iter()
        .filter(|(_, status)| is_split([&status.cluster_id, &newest_status.cluster_id]))
        .map(|(other, _)| other.name.clone())
        .collect();
    if names.is_empty() {
        return Ok(newest);
    }
    let row = |(survivor, Header { cluster_id, revision, .. }): &(&Survivor, Header)| {
        let standing = match record.map(|record| record.standing(cluster_id)) {
            Some(Standing::Current) => ", which the state records",
            Some(Standing::Superseded) => ", from before a restore",
            _ => "",
        };
        format!("\n  - {}: cluster {cluster_id} at revision {revision}{standing}", survivor.name)
    };
    let rows: String = read.iter().map(row).collect();
    let detail = format!("Quorate cannot tell which data is right:{rows}\nNo member was changed.");
    let help = format!(
        "Keep the cluster that clients used last. If that is the cluster of {}, run the command \
         again with -exclude-survivor={}",
        newest.name,
        names.join(",")
    );
    let error = Diagnostic::external("Survivors belong to different clusters", detail);
    Err(error.help(help).next(NextStep::ExcludeSurvivors { names }))
}

fn unreadable(name: &str, why: &str, advice: impl Into<Help>) -> Diagnostic {
    let detail = format!(
        "The revision of {name} is unknown, so it may have the newest data. {}\nNo member was \
         changed.",
        why.trim_end()
    );
    let help = help!(
        "Fix the cause, and run the command again. To give up the writes that only {name} has, add \
         -exclude-survivor={name}"
    );
    let help = Help::join([advice.into(), help], " ");
    let error = Diagnostic::external("Cannot read a survivor's data", detail).help(help);
    error.next(NextStep::ExcludeSurvivors { names: vec![name.to_owned()] })
}
