//! Keeps rollback possible: the checks before a member is stopped, and the steps that roll it back.

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::{Member, ObservedCluster, ProbeResult};
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Query, Step};

use super::{MemberPlan, Prior};
use crate::attrs;
use crate::etcd::plan::decision_table::Case;
use crate::etcd::plan::{membership, upgrade};
use crate::etcd::runner::systemd;
use crate::etcd::runner::{RunnerKind, StartupFile};
use crate::etcd::spec::data_dir::{self, Data};
use crate::etcd::spec::member;
use crate::etcd::spec::member::Lifecycle;
use crate::etcd::wait::{self, Probe};
use crate::host::files::{self, WantedFile, is_moved};
use crate::transport::path::parent;
use quorate_engine::digest::sha256_hex;

/// Returns the previous contents of a member's startup files, or `None` if any is unknown. An entry
/// is `None` if the file did not exist: an adopted member may have one file where a module has two.
fn previous_contents(parts: &[StartupFile], object: &Value) -> Option<Vec<Option<String>>> {
    let text = |part: &StartupFile| match attrs::text(object, part.attr) {
        None if files::known_sha256(object, &part.path).is_some() => None,
        text => Some(text.map(str::to_owned)),
    };
    let texts: Option<Vec<_>> = parts.iter().map(text).collect();
    texts.filter(|texts| texts.iter().any(Option::is_some))
}

impl MemberPlan<'_> {
    /// Sets aside data left by a previous member of the running cluster. Never moves any other
    /// data.
    pub(super) fn set_aside_stale_data(&self, case: Case) -> Result<Vec<Step>, Refusal> {
        let Some(found) = self.request.found else { return Ok(Vec::new()) };
        let previous = match self.request.cluster {
            _ if Lifecycle::read(found)?.data != Some(Data::Present) => Vec::new(),
            // The owner of the data is unknown until the members have been queried.
            None if !files::is_simulated(self.wanted) => Vec::new(),
            Some(service) if case == Case::Join && !self.is_listed_or_responding(service) => {
                self.set_aside_data_dirs("existing data")
            }
            // The data may be the member's own, from an interrupted run.
            _ if self.request.in_flight => Vec::new(),
            _ => return Err(data_dir::in_use(self.host, &self.member.data_dir)),
        };
        let obstacle = self.runner.obstacle(found, self.host).filter(|_| !self.request.in_flight);
        obstacle.map_or(Ok(previous), Err)
    }

    /// Sets aside any data in the new location of a relocated member. That location was not
    /// inspected, and old data would make the member start a separate cluster or assume another
    /// identity. Its file system may not be mounted either.
    pub(super) fn set_aside_data_at_new_location(&self) -> Vec<Step> {
        let own = self.request.member;
        let is_elsewhere = |previous: &Value| {
            let previous_dir = member::data_dir(previous).ok();
            // With `keep_data`, replacing a member leaves its data where the new one starts.
            let is_left = self.request.prior.is_none()
                && Lifecycle::of(previous).keep_data() == Some(true)
                && own.is_some_and(|own| own.probe != Some(ProbeResult::NoData));
            is_left
                || is_moved(previous, self.wanted)
                || previous_dir.as_ref() != Some(&self.member.data_dir)
        };
        let previous = self.request.replaced.or(own.and_then(|peer| peer.existing.as_ref()));
        if previous.is_some_and(is_elsewhere) { self.set_aside_mounted_data() } else { Vec::new() }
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

    /// Rejects a new data directory for a member that holds the only copy of the data.
    pub(super) fn check_data_is_replicated(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let Some(service) = self.request.cluster else { return Ok(()) };
        let wanted = service.members.values().filter_map(|peer| peer.configured.as_ref());
        let wanted = wanted.filter(|object| !member::is_learner(object));
        let is_alone =
            service.running().is_some_and(|cluster| cluster.voters() < 2) && wanted.count() < 2;
        let (name, old, new) = (&self.member.name, &prior.data_dir, &self.member.data_dir);
        if !is_alone || old == new {
            return Ok(());
        }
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
    fn is_listed_or_responding(&self, service: &ObservedCluster) -> bool {
        let (name, url) = (&*self.member.name, self.member.peer_url());
        let is_it = |known: &Member| {
            known.conflicts_with(name, &url) && (known.has_leader || !self.request.in_flight)
        };
        let probe = self.request.member.and_then(|own| own.probe.as_ref());
        service.running().is_some_and(|cluster| cluster.members.iter().any(is_it))
            || !matches!(probe, None | Some(ProbeResult::NoData | ProbeResult::Down(_)))
    }

    /// Pulls the new image on every host that needs it while the old processes still run. A pull
    /// that failed midway through the rollout would leave the cluster with mixed versions.
    pub(super) fn prepull_image(&self, prior: &Value, service: &ObservedCluster) -> Vec<Step> {
        let release = [self.runner.version_attr()];
        let changes = |object: &Value| !attrs::same(object, self.wanted, &release);
        if !changes(prior) {
            return Vec::new();
        }
        let peers = service.members.values();
        let others = peers.filter(|peer| peer.probe.is_some() && peer.configured.is_some());
        let others =
            others.filter_map(|peer| peer.existing.as_ref()).filter(|other| changes(other));
        let mut hosts: Vec<Host> = others.filter_map(|other| attrs::host(other).ok()).collect();
        if hosts.iter().all(|host| host.name != self.host.name) {
            hosts.push(self.host.clone());
        }
        hosts.iter().flat_map(|host| self.runner.fetch(self.wanted, host)).collect()
    }

    /// Returns the steps that roll a member back, or `None` if its previous files are unknown or
    /// etcd could not start from them.
    pub(super) fn rollback_steps(
        &self,
        prior: &Prior<'_>,
        known: &Member,
    ) -> Result<Option<Vec<Step>>, Refusal> {
        let runs_as_before = known.has_leader
            // The old CA bundle may no longer include the issuer of the peers' certificates.
            && prior.lifecycle.restarted_for == self.member.restarted_for
            && *known.peer_url == *self.member.peer_url();
        let Some(next) = self.previous_minor(prior).filter(|_| runs_as_before) else {
            return Ok(None);
        };
        let others = membership::ask_for_version(self.request);
        if next.is_some() && others.is_empty() {
            return Ok(None);
        }
        let Some(files) = self.revert_files(prior)? else { return Ok(None) };
        let stays = next.map(|minor| wait::until_cluster_version(self.host, minor, others));
        let steps =
            stays.into_iter().chain(files).chain(self.runner.start(prior.object, self.host)?);
        let wait_step = self.wait_for_rollback(prior.object)?;
        Ok(Some(steps.chain([wait_step]).collect()))
    }

    /// Returns the minor version that the member is upgraded from, if any. The outer `None` means
    /// that the previous binary is gone or the versions are unknown.
    fn previous_minor(&self, prior: &Prior<'_>) -> Option<Option<String>> {
        let [before, after] = self.releases(prior.object).unwrap_or_default();
        // Package versions of the same release differ only in their suffix.
        let is_systemd = matches!(self.runner.kind(), RunnerKind::Systemd);
        match before == after || is_systemd && upgrade::is_same(before, after) {
            true => Some(None),
            false => upgrade::upgraded_from_minor(before, after),
        }
    }

    /// Returns the paths of the binary and its rollback copy, if the plan replaces the binary.
    fn replaced_binary(&self, prior: &Prior<'_>) -> Option<(String, String)> {
        let binary = systemd::binary(self.wanted)?;
        let [before, after] = self.releases(prior.object)?;
        let copy = systemd::previous_binary(&binary, self.running_version()?);
        let is_other_build = !upgrade::is_same(before, after)
            || systemd::is_binary_changed(prior.object, self.wanted);
        let is_replaced = systemd::binary(prior.object)? == binary && is_other_build;
        // After a rollback, the unit runs the copy.
        let texts = previous_contents(self.parts, prior.object).into_iter().flatten().flatten();
        (is_replaced || texts.into_iter().any(|text| text.contains(&copy)))
            .then_some((binary, copy))
    }

    /// Returns the steps that remove the copy of the previous binary after a successful restart.
    pub(super) fn remove_previous_binary(&self, prior: &Prior<'_>) -> Vec<Step> {
        let Some((_, copy)) = self.replaced_binary(prior) else { return Vec::new() };
        let dir = Step::on(self.host, Op::RemoveDir { path: parent(&copy).to_owned() });
        vec![files::remove(self.host, &copy), dir]
    }

    /// Overwrites the files that this plan writes with their previous contents.
    fn revert_files(&self, prior: &Prior<'_>) -> Result<Option<Vec<Step>>, Refusal> {
        let Some(mut previous) = previous_contents(self.parts, prior.object) else {
            return Ok(None);
        };
        let mut check = None;
        if let Some((binary, path)) = self.replaced_binary(prior) {
            let [new, old] = [&binary, &path].map(|path| format!("ExecStart={path}"));
            previous.iter_mut().flatten().for_each(|text| *text = text.replace(&new, &old));
            let args = vec!["--version".to_owned()];
            check = Some(Step::on(self.host, Op::Validate { path, args, prints: None }));
        }
        let texts = self.runner.render(&self.member, self.wanted)?;
        // The previous contents may need a stricter mode than the new ones.
        let parts = self.runner.startup_files(prior.object)?;
        let changed = parts.iter().zip(previous.into_iter().zip(texts));
        let changed = changed.filter(|(_, (previous, text))| previous.as_ref() != Some(text));
        let steps = changed.map(|(part, (previous, text))| {
            let expect = Expect::Sha256(sha256_hex(text.as_bytes()));
            let path = part.path.clone();
            Step::on(
                self.host,
                match previous {
                    None => Op::RemoveFile { path, expect },
                    Some(previous) => write_text(part, previous, expect),
                },
            )
        });
        let owner =
            self.runner.hand_over_data(self.wanted, prior.object, self.wanted, self.host)?;
        Ok(Some(check.into_iter().chain(steps).chain(owner).collect()))
    }

    fn wait_for_rollback(&self, object: &Value) -> Result<Step, Refusal> {
        let since = self.parts.first().map(|part| part.path.clone());
        let mut process = self.runner.process(&self.member, object, since)?;
        if let Query::Process { arguments, .. } = &mut process {
            *arguments = self.runner.arguments(object);
        }
        let probe = Probe { process, log: self.runner.log(object)?, ..self.probe(None)? };
        Ok(probe.until_restarted(None, self.identity()))
    }
}

fn write_text(part: &StartupFile, text: String, expect: Expect) -> Op {
    let content = Content::Plain(text.into_bytes().into());
    let file = WantedFile::new(&part.path, part.mode, content);
    files::write(&WantedFile { owner: part.owner.clone(), ..file }, expect)
}
