//! Chooses the data to recover after quorum loss: that of the survivor with the highest revision.
//! A member whose revision is unknown may have the highest, so only the operator can rule it out.

use quorate_engine::apply::{Halt, Stop};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::observe::join_all;
use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{ClusterRecord, Standing, is_split};

use super::force_new_cluster::Survivor;
use super::{KnownMember, Operator, Preview, Proposal, Restoring, Survey, preflight};
use crate::etcd::backup::snapshot_file::Snapshot;
use crate::etcd_api::Header;

impl<O: Operator> Restoring<'_, O> {
    /// Restores the cluster from a copy of the newest surviving data.
    pub(super) async fn recover(
        &mut self,
        preview: &Preview,
        found: &Survey,
    ) -> Result<ClusterId, O::Error> {
        self.check_settings(preview, found, None)?;
        self.check_no_split(found, None).await?;
        let members = self.survivors(found)?;
        let (mut survivors, mut space) = (Vec::new(), Vec::new());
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
        let result = async {
            let (newest, snapshot) = self.copy_newest(&survivors).await?;
            self.check_learners(found, snapshot.revision)?;
            let others = survivors.iter().filter(|other| other.host != newest.host);
            self.clean_up(others.flat_map(Survivor::remove).collect()).await?;
            self.replace(Some(&newest.name), snapshot, preview, found).await
        };
        let result = result.await;
        if result.is_err() {
            self.clean_up(survivors.iter().flat_map(Survivor::remove).collect()).await?;
        }
        result
    }

    /// Returns the voters that have data and that the operator has not excluded.
    fn survivors<'s>(&mut self, found: &'s Survey) -> Result<Vec<&'s KnownMember>, O::Error> {
        let counts = |of: &KnownMember| !self.request.excluded_survivors.contains(&*of.name);
        let mut unreached = self.cluster.unreached(&found.members).filter(|of| counts(of));
        if let Some(member) = unreached.find(|of| !self.request.powered_off.contains(&*of.name)) {
            return Err(unreadable(&member.name, "Its host is unreachable.", "").into());
        }
        let reached = found.members.members.iter().filter(|member| counts(&member.known));
        // `--force-new-cluster` cannot make a learner the only voter (etcd pull request 13213).
        let voters = reached.clone().filter(|member| !member.is_learner());
        let survivors = Vec::from_iter(voters.filter(|of| of.state.has_data).map(|of| &of.known));
        for of in reached {
            let why = match &of.state.missing_mount {
                Some(path) => format!("{path} is not mounted."),
                None if of.state.has_data || of.is_learner() || survivors.is_empty() => continue,
                // After a reboot, a disk that was mounted by hand looks like a lost one.
                None => format!("{} has no member data. Is its disk mounted?", of.known.data_dir),
            };
            self.diagnostics.push(unreadable(&of.known.name, &why, ""));
        }
        self.diagnostics.reported()?;
        let detail = "No voting member that is reachable and not excluded has data.";
        let help = "Bring a host with member data back online. If all are lost, restore from a \
                    snapshot: quorate restore SNAPSHOT";
        let none = Diagnostic::error("No surviving data", detail).help(help);
        let none = none.next(NextStep::RestoreSnapshot);
        if survivors.is_empty() { Err(none.into()) } else { Ok(survivors) }
    }

    /// Fails if a learner may have a higher revision than the newest voter.
    fn check_learners(&self, found: &Survey, newest: u64) -> Result<(), Diagnostic> {
        let learners =
            found.members.members.iter().filter(|of| of.is_learner() && of.state.has_data);
        let mut newer = learners.filter(|of| of.revision().is_none_or(|own| own > newest));
        let learner = newer.find(|of| !self.request.excluded_survivors.contains(&*of.known.name));
        let Some(KnownMember { name, host, data_dir, .. }) = learner.map(|of| &of.known) else {
            return Ok(());
        };
        let detail = format!(
            "The learner {name} may have newer data than the voters, which are at revision \
             {newest}. No member was changed."
        );
        let help = format!(
            "To use its database, stop {name} and run `quorate restore \
             {host}:{data_dir}/member/snap/db`. Otherwise, add -exclude-survivor={name}"
        );
        let next = NextStep::ExcludeSurvivors { names: vec![name.to_string()] };
        Err(Diagnostic::external("A learner may have newer data", detail).help(help).next(next))
    }

    /// Leaves a copy of each survivor's database on its host, and returns the newest.
    async fn copy_newest<'s>(
        &mut self,
        survivors: &'s [Survivor],
    ) -> Result<(&'s Survivor, Snapshot), O::Error> {
        let start = survivors.iter().flat_map(Survivor::start).collect();
        let mut failed = self.on_hosts(start, Stop::Finish).await?;
        let started = survivors.iter().filter(|of| failed.iter().all(|(host, _)| *host != of.host));
        let status = async |of: &'s Survivor| (of, of.wait_for_status(&self.run).await);
        let mut read = Vec::new();
        for (survivor, status) in join_all(started.map(status)).await {
            match status {
                Ok(status) => read.push((survivor, status)),
                Err(halt) => failed.push((survivor.host.clone(), halt)),
            }
        }
        let stop = survivors.iter().flat_map(Survivor::stop).collect();
        failed.extend(self.on_hosts(stop, Stop::Abort).await?);
        for survivor in survivors {
            let Some(at) = failed.iter().position(|of| of.0 == survivor.host) else { continue };
            match failed.remove(at).1 {
                Halt::World(error) => {
                    let advice = error.help.unwrap_or_default();
                    self.diagnostics.push(unreadable(&survivor.name, &error.detail, &advice));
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
}

/// Returns the survivor with the highest revision. Those of different clusters do not compare.
fn newest<'s>(
    read: &[(&'s Survivor, Header)],
    record: Option<&ClusterRecord>,
) -> Result<&'s Survivor, Diagnostic> {
    let highest = read.iter().rev().max_by_key(|(_, status)| status.revision);
    let (newest, own) = highest.ok_or_else(|| Diagnostic::bug("No survivor", "None was read."))?;
    let others = read.iter().filter(|(_, status)| is_split([&status.cluster_id, &own.cluster_id]));
    let names = Vec::from_iter(others.map(|(other, _)| other.name.clone()));
    if names.is_empty() {
        return Ok(newest);
    }
    let row = |(of, Header { cluster_id, revision, .. }): &(&Survivor, Header)| {
        let standing = match record.map(|record| record.standing(cluster_id)) {
            Some(Standing::Current) => ", which the state records",
            Some(Standing::Superseded) => ", from before a restore",
            _ => "",
        };
        format!("\n  - {}: cluster {cluster_id} at revision {revision}{standing}", of.name)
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

fn unreadable(name: &str, why: &str, advice: &str) -> Diagnostic {
    let detail = format!(
        "The revision of {name} is unknown, so it may have the newest data. {}\nNo member was \
         changed.",
        why.trim_end()
    );
    let help = format!(
        "{advice} Fix the cause, and run the command again. To give up the writes that only {name} \
         has, add -exclude-survivor={name}"
    );
    let error =
        Diagnostic::external("Cannot read a survivor's data", detail).help(help.trim_start());
    error.next(NextStep::ExcludeSurvivors { names: vec![name.to_owned()] })
}
