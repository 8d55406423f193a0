//! Keeps rollback possible: the checks before a member is stopped, and the steps that roll it back.
//!
//! Those steps are part of the plan, because a second apply would leave the member down meanwhile.

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::Refusal;
use quorate_engine::quorum::{Member, ObservedCluster, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Query, Step};
use quorate_transport::path::parent;

use super::{MemberPlan, Prior};
use crate::attrs;
use crate::etcd::plan::decision_table::Case;
use crate::etcd::plan::membership;
use crate::etcd::plan::upgrade::{self, MinorChange};
use crate::etcd::runner::{RunnerKind, StartupFile, systemd};
use crate::etcd::spec::data_dir::{self, Data};
use crate::etcd::spec::member::{self, Lifecycle};
use crate::etcd::wait::{self, Probe};
use crate::host::files::{self, WantedFile, is_moved};

/// Returns the previous contents of a member's startup files, or `None` if any is unknown. An entry
/// is `None` if the file did not exist: an adopted member may have one file where a module has two.
fn previous_contents(startup_files: &[StartupFile], object: &Value) -> Option<Vec<Option<String>>> {
    let mut texts = Vec::new();
    for file in startup_files {
        let text = attrs::text(object, file.attr);
        let exists = files::known_sha256(object, &file.path).is_some();
        if exists && text.is_none() {
            return None;
        }
        texts.push(text.map(str::to_owned));
    }
    // Without any file, there is no member to return to.
    texts.iter().any(Option::is_some).then_some(texts)
}

/// A binary that the plan overwrites.
struct ReplacedBinary {
    path: String,
    /// Where the previous binary is kept for a rollback.
    copy: String,
}

impl MemberPlan<'_> {
    /// Sets aside data left by a previous member of the running cluster. Never moves any other
    /// data.
    ///
    /// # Errors
    /// The host has other data, or something else that a new member would replace.
    pub(super) fn set_aside_stale_data(&self, case: Case) -> Result<Vec<Step>, Refusal> {
        let Some(found) = self.request.found else { return Ok(Vec::new()) };
        let has_data = Lifecycle::read(found)?.data == Some(Data::Present);
        let steps = if has_data { self.set_aside_found_data(case)? } else { Vec::new() };
        // What an interrupted run has left is the member's own.
        if !self.request.in_flight
            && let Some(obstacle) = self.runner.obstacle(found, self.host)
        {
            return Err(obstacle);
        }
        Ok(steps)
    }

    /// Decides what happens to data in the directory of a new member.
    fn set_aside_found_data(&self, case: Case) -> Result<Vec<Step>, Refusal> {
        // The cluster runs without this data, and the member gets a new copy.
        if case == Case::Join && !self.is_listed_or_responding(self.cluster) {
            return Ok(self.set_aside_data_dirs("existing data"));
        }
        // The data may be the member's own, from an interrupted run.
        if self.request.in_flight {
            return Ok(Vec::new());
        }
        Err(data_dir::in_use(self.host, &self.member.data_dir))
    }

    /// Sets aside any data in the new location of a relocated member. That location was not
    /// inspected, and old data would make the member start a separate cluster or assume another
    /// identity. Its file system may not be mounted either.
    pub(super) fn set_aside_data_at_new_location(&self) -> Vec<Step> {
        let observed = self.request.member;
        let existing = observed.and_then(|member| member.existing.as_ref());
        let Some(previous) = self.request.replaced.or(existing) else { return Vec::new() };
        let moves = is_moved(previous, self.wanted)
            || member::data_dir(previous).ok().as_ref() != Some(&self.member.data_dir);
        // With `keep_data`, replacing a member leaves its data where the new one starts.
        let leaves_data_behind = self.request.prior.is_none()
            && Lifecycle::of(previous).keep_data() == Some(true)
            && observed.is_some_and(|member| member.probe != Some(ProbeResult::NoData));
        if moves || leaves_data_behind { self.set_aside_mounted_data() } else { Vec::new() }
    }

    /// Waits for the member's file systems, and sets aside any data on them.
    pub(super) fn set_aside_mounted_data(&self) -> Vec<Step> {
        let dirs = member::storage_dirs(self.wanted).into_iter();
        let mounted = dirs.map(|dir| wait::until_mounted(self.host, &dir));
        mounted.chain(self.set_aside_data_dirs("existing data")).collect()
    }

    /// Sets aside the contents of the member's data and WAL directories.
    fn set_aside_data_dirs(&self, what: &str) -> Vec<Step> {
        let mut flags = self.member.flags().into_iter();
        let log = flags.find(|flag| flag.name == "wal-dir").map(|flag| flag.value);
        data_dir::set_aside(self.host, &self.member.data_dir, log, what)
    }

    /// Rejects a new data directory for a member that holds the only copy of the data. Data is
    /// never moved: the member leaves, and rejoins empty to copy it from another voter.
    pub(super) fn check_data_is_replicated(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let Some(running) = self.cluster.running() else { return Ok(()) };
        let old = &prior.data_dir;
        let new = &self.member.data_dir;
        if old == new {
            return Ok(());
        }
        // Another voter has a copy, or gets one by joining in this plan.
        let configured = self.cluster.members.values().filter_map(|peer| peer.configured.as_ref());
        let configured_voters = configured.filter(|object| !member::is_learner(object)).count();
        if running.voters() > 1 || configured_voters > 1 {
            return Ok(());
        }
        let name = &self.member.name;
        let detail = format!(
            "{name} has its data in {old}, but `data_dir` is now {new}. It is the only member, so \
             there is no other copy of the data. Nothing was changed."
        );
        let help = format!(
            "Set `data_dir` to {old}. To move the data, add a second member first, then change \
             `data_dir` once both are healthy."
        );
        Err(Refusal::of(
            "data_dir",
            Diagnostic::error("The only member would lose its data", detail)
                .help(help)
                .next(NextStep::AddMember),
        ))
    }

    /// Returns true if the existing data may be in use. A member that an interrupted run added and
    /// that is down does not count: it is removed from the member list before it rejoins.
    fn is_listed_or_responding(&self, observed: &ObservedCluster) -> bool {
        let is_listed = membership::member_list(observed).any(|listed| {
            let is_left_by_interruption = self.request.in_flight && !listed.has_leader;
            listed.conflicts_with(&self.member.name, &self.member.peer_url())
                && !is_left_by_interruption
        });
        let probe = self.request.member.and_then(|member| member.probe.as_ref());
        let may_be_running =
            !matches!(probe, None | Some(ProbeResult::NoData | ProbeResult::Down(_)));
        is_listed || may_be_running
    }

    /// Pulls the new image on every host that needs it while the old processes still run. A pull
    /// that failed midway through the rollout would leave the cluster with mixed versions.
    pub(super) fn prepull_image(&self, prior: &Value, observed: &ObservedCluster) -> Vec<Step> {
        let has_other_release =
            |object: &Value| !attrs::same(object, self.wanted, &[self.runner.version_attr()]);
        if !has_other_release(prior) {
            return Vec::new();
        }
        let mut hosts: Vec<Host> = Vec::new();
        for member in observed.members.values() {
            let Some(existing) = &member.existing else { continue };
            let is_reachable = member.probe.is_some();
            let stays = member.configured.is_some();
            if is_reachable && stays && has_other_release(existing) {
                hosts.extend(attrs::host(existing).ok());
            }
        }
        if hosts.iter().all(|host| host.name != self.host.name) {
            hosts.push(self.host.clone());
        }
        hosts.iter().flat_map(|host| self.runner.fetch(self.wanted, host)).collect()
    }

    /// Returns the steps that roll a member back if its restart fails, or `None` if its previous
    /// files are unknown or etcd could not start from them. With `None`, the restart is still
    /// planned, and a failure leaves the member with its new files.
    pub(super) fn rollback_steps(
        &self,
        prior: &Prior<'_>,
        listed: &Member,
    ) -> Result<Option<Vec<Step>>, Refusal> {
        // The previous files of a member that is not up are not known to work. But those of a pod
        // did until its interrupted conversion stopped it.
        let resumes_conversion = self.converts(prior) && self.request.in_flight;
        if !listed.has_leader && !resumes_conversion {
            return Ok(None);
        }
        // The old CA bundle may no longer include the issuer of the peers' certificates.
        if prior.lifecycle.restarted_for != self.member.restarted_for {
            return Ok(None);
        }
        // The member list has the new peer URL by then.
        if *listed.peer_url != *self.member.peer_url() {
            return Ok(None);
        }
        if self.converts(prior) {
            return self.rollback_to_pod(prior);
        }
        let mut steps = Vec::new();
        match self.minor_change(prior) {
            // It may be an upgrade, and there is no version to confirm.
            MinorChange::Unknown => return Ok(None),
            MinorChange::NoUpgrade => {}
            // A member cannot start below the cluster version, which the upgrade may raise. Only
            // another member can confirm that it has not.
            MinorChange::UpgradeFrom(minor) => {
                let asks = membership::ask_for_version(self.request);
                if asks.is_empty() {
                    return Ok(None);
                }
                steps.push(wait::until_cluster_version(self.host, minor, asks));
            }
        }
        let Some(revert_files) = self.revert_files(prior)? else { return Ok(None) };
        steps.extend(revert_files);
        steps.extend(self.runner.start(prior.object, self.host)?);
        steps.push(self.wait_for_rollback(prior.object)?);
        Ok(Some(steps))
    }

    /// Returns how the restart changes the member's minor version.
    fn minor_change(&self, prior: &Prior<'_>) -> MinorChange {
        let Some([before, after]) = self.releases(prior.object) else {
            return MinorChange::NoUpgrade;
        };
        let is_same_release = match self.runner.kind() {
            // Package versions of the same release differ only in their suffix.
            RunnerKind::Systemd => upgrade::is_same(before, after),
            RunnerKind::Kubelet => before == after,
        };
        if is_same_release { MinorChange::NoUpgrade } else { upgrade::minor_change(before, after) }
    }

    /// Returns the paths of the binary and its rollback copy, if the plan replaces the binary.
    fn replaced_binary(&self, prior: &Prior<'_>) -> Option<ReplacedBinary> {
        let path = systemd::binary(self.wanted)?;
        let [before, after] = self.releases(prior.object)?;
        let copy = systemd::previous_binary(&path, self.running_version()?);
        let is_other_build = !upgrade::is_same(before, after)
            || systemd::is_binary_changed(prior.object, self.wanted);
        let is_overwritten = systemd::binary(prior.object)? == path && is_other_build;
        // After a rollback, the unit runs the copy.
        let texts = previous_contents(self.startup_files, prior.object).unwrap_or_default();
        let runs_copy = texts.iter().flatten().any(|text| text.contains(&copy));
        (is_overwritten || runs_copy).then_some(ReplacedBinary { path, copy })
    }

    /// Returns the steps that remove the copy of the previous binary after a successful restart.
    pub(super) fn remove_previous_binary(&self, prior: &Prior<'_>) -> Vec<Step> {
        let Some(ReplacedBinary { copy, .. }) = self.replaced_binary(prior) else {
            return Vec::new();
        };
        let dir = Step::on(self.host, Op::RemoveDir { path: parent(&copy).to_owned() });
        vec![files::remove(self.host, &copy), dir]
    }

    /// Overwrites the files that this plan writes with their previous contents, if those are known.
    fn revert_files(&self, prior: &Prior<'_>) -> Result<Option<Vec<Step>>, Refusal> {
        let Some(mut previous_texts) = previous_contents(self.startup_files, prior.object) else {
            return Ok(None);
        };
        let mut steps = Vec::new();
        // The usual path has the new binary by then, so the unit must run the copy of the old one.
        if let Some(ReplacedBinary { path, copy }) = self.replaced_binary(prior) {
            for text in previous_texts.iter_mut().flatten() {
                *text = text.replace(&format!("ExecStart={path}"), &format!("ExecStart={copy}"));
            }
            let args = vec!["--version".to_owned()];
            steps.push(Step::on(self.host, Op::Validate { path: copy, args, prints: None }));
        }
        let new_texts = self.runner.render(&self.member, self.wanted)?;
        // The previous contents may need a stricter mode than the new ones.
        let startup_files = self.runner.startup_files(prior.object)?;
        for ((file, previous_text), new_text) in
            startup_files.iter().zip(previous_texts).zip(new_texts)
        {
            // Revert only what this plan wrote.
            let expect = Expect::Sha256(sha256_hex(new_text.as_bytes()));
            let revert = match previous_text {
                Some(text) if text == new_text => continue,
                Some(text) => write_text(file, text, expect),
                None => Op::RemoveFile { path: file.path.clone(), expect },
            };
            steps.push(Step::on(self.host, revert));
        }
        // The data goes back to the previous user.
        steps.extend(self.runner.hand_over_data(
            self.wanted,
            prior.object,
            self.wanted,
            self.host,
        )?);
        Ok(Some(steps))
    }

    fn wait_for_rollback(&self, object: &Value) -> Result<Step, Refusal> {
        let since = self.startup_files.first().map(|file| file.path.clone());
        let mut process = self.runner.process(&self.member, object, since)?;
        if let Query::Process { arguments, .. } = &mut process {
            *arguments = self.runner.arguments(object);
        }
        let probe = Probe { process, log: self.runner.log(object)?, ..self.probe(None)? };
        Ok(probe.until_restarted(None, self.identity()))
    }
}

pub(super) fn write_text(file: &StartupFile, text: String, expect: Expect) -> Op {
    let content = Content::Plain(text.into_bytes().into());
    let wanted = WantedFile::new(&file.path, file.mode, content);
    files::write(&WantedFile { owner: file.owner.clone(), ..wanted }, expect)
}
