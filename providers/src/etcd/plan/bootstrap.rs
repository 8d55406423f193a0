//! Ensures that a cluster bootstraps only once, and with a unique cluster ID.
//!
//! An initial member starts with `--initial-cluster-state=new` and a unique cluster token. Once the
//! member has written its WAL, Quorate sets the flag to `existing` and removes the token, so the
//! member cannot form a new cluster from an empty data directory. Under systemd, a drop-in also
//! prevents the unit from starting when the member's data is missing. A static pod gets an
//! `--initial-cluster` with which it cannot join.

use quorate_engine::digest::sha256_hex;
use quorate_engine::quorum::{ObservedMember, ProbeResult};
use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Query, Step};

use super::{MemberPlan, Prior, plain, wanted_files};
use crate::attrs;
use crate::etcd::runner::{self, Runner, RunnerKind, StartupFile, bootstrap_guard};
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::host::files;

const TOKEN_FLAG: &str = "initial-cluster-token";

impl MemberPlan<'_> {
    /// Creates and starts an initial member on a real host.
    pub(super) fn bootstrap(&mut self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let (mut first, token) = (self.member.clone(), self.cluster_token());
        if !self.inputs.extra_args.contains_key(TOKEN_FLAG) {
            first.extra_args.extend(member::args(&[(TOKEN_FLAG.to_owned(), token.clone())].into()));
        }
        let first = plain(&self.runner.render(&first, self.wanted)?);
        self.member.guard();
        let texts = self.runner.render(&self.member, self.wanted)?;
        let after = attrs::with(&self.planned_object(&texts), [Lifecycle::cluster_token(token)]);
        let (runner, host, parts) = (self.runner, self.host, self.parts);
        let mut planned = super::create_and_start(runner, request, host, &after, parts, first)?;
        planned.after = files::written(&planned.after, &wanted_files(parts, plain(&texts)));
        end_bootstrap(runner, host, planned, parts, plain(&texts))
    }

    /// Restarts a static pod with its guard, once it has joined and before it is promoted.
    pub(super) fn guard_joined_pod(&mut self, planned: &mut Planned) -> Result<(), Refusal> {
        if matches!(self.runner.kind(), RunnerKind::Systemd) || files::is_simulated(self.wanted) {
            return Ok(());
        }
        planned.steps.push(self.probe(None)?.until_responding());
        self.member.guard();
        let texts = self.runner.render(&self.member, self.wanted)?;
        let manifest = self.parts.iter().zip(&texts).map(|(of, text)| (of.attr, (&**text).into()));
        let wanted = wanted_files(self.parts, plain(&texts));
        planned.after = files::written(&attrs::with(&planned.after, manifest), &wanted);
        let write = |file| Step::on(self.host, files::write(file, Expect::Anything));
        planned.steps.extend(wanted.iter().map(write));
        Ok(())
    }

    /// Returns the token that other initial members already have, or else a new one. etcd derives
    /// the cluster ID from the token and the peer URLs (etcd: membership/member.go).
    fn cluster_token(&self) -> String {
        let members = self.request.cluster.into_iter().flat_map(|all| all.members.values());
        let token = |one: &ObservedMember| Lifecycle::of(one.recorded.as_ref()?).cluster_token();
        let new = || sha256_hex(self.request.now.to_string().as_bytes())[..16].to_owned();
        members.filter_map(token).next().unwrap_or_else(new)
    }

    /// Adds the bootstrap guard to a static pod that was adopted, or whose bootstrap was
    /// interrupted. This needs a restart, so it is deferred until all members are healthy, unless
    /// the manifest is missing.
    pub(super) fn with_pod_guard(&self, mut member: EtcdMember, prior: &Prior<'_>) -> EtcdMember {
        let is_healthy = self.request.cluster.is_none_or(|cluster| {
            cluster.running().is_some_and(|all| all.members.iter().all(|one| one.is_serving()))
        });
        let is_pod = matches!(self.runner.kind(), RunnerKind::Kubelet);
        let flags = self.runner.known_flags(prior.object).unwrap_or_default();
        let was_interrupted = !is_pod
            && flags.contains_key(TOKEN_FLAG)
            && !self.inputs.extra_args.contains_key(TOKEN_FLAG);
        let restarts = is_pod && (is_healthy || flags.is_empty()) || was_interrupted;
        if !files::is_simulated(self.wanted) && (restarts || self.is_new()) {
            member.guard();
        }
        member
    }
}

/// Waits until an initial member has written its WAL, and then writes its final configuration.
pub(super) fn end_bootstrap(
    runner: &dyn Runner,
    host: &Host,
    mut planned: Planned,
    parts: &[StartupFile],
    contents: Vec<Content>,
) -> Result<Planned, Refusal> {
    let (after, steps) = (&planned.after, &mut planned.steps);
    steps.push(until_log_written(runner, host, after)?);
    let flags_file = wanted_files(parts, contents).into_iter().take(1);
    steps.extend(flags_file.map(|file| Step::on(host, files::write(&file, Expect::Anything))));
    if let RunnerKind::Kubelet = runner.kind() {
        // The kubelet restarts the pod, because its manifest has changed.
        let data_dir = format!("--data-dir={}", member::data_dir(after)?);
        let arguments = vec![data_dir, "--initial-cluster-state=existing".to_owned()];
        let process = Query::Process { arguments, since: None };
        steps.push(wait::until_guarded(host, process, runner.log(after)?));
    }
    Ok(planned)
}

fn until_log_written(runner: &dyn Runner, host: &Host, object: &Value) -> Result<Step, Refusal> {
    Ok(wait::until_log_written(host, runner::wal_path(object)?, runner.log(object)?))
}

/// Installs the bootstrap guard once the member has data. Removes a stale guard before first start.
pub(super) fn with_drop_in(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    host: &Host,
    mut planned: Planned,
) -> Result<Planned, Refusal> {
    let Some(guard) =
        bootstrap_guard::DropIn::of(&planned.after, &runner::wal_path(&planned.after)?)
    else {
        return Ok(planned);
    };
    let remove = files::remove(host, &guard.path);
    let left_behind = [request.found, request.lost].into_iter().flatten();
    // A learner that was added manually starts empty, with the files of the previous member.
    let listed = request.member.and_then(|own| own.listed.as_ref());
    let is_empty_learner = |prior: &&Value| {
        listed.is_some_and(|listed| !listed.is_voter)
            && Lifecycle::of(prior).data() != Some(Data::Present)
    };
    let mut left_behind = left_behind.chain(request.prior.filter(is_empty_learner));
    let is_stale = left_behind.any(bootstrap_guard::has_drop_in)
        || request.member.is_some_and(|member| member.follows_former_member);
    let start = planned.steps.iter().position(|step| step.op == Op::DaemonReload);
    if let Some(start) = start.filter(|_| is_stale && planned.rollback.is_none()) {
        planned.steps.insert(start, remove.clone());
    }
    let prior = request.prior.filter(|_| !planned.steps.contains(&remove));
    if Lifecycle::of(&planned.after).data() != Some(Data::Present)
        || prior.is_some_and(|prior| guard.is_installed(prior))
    {
        return Ok(planned);
    }
    let wait = until_log_written(runner, host, &planned.after)?;
    let is_running = planned.steps.contains(&wait)
        || planned.steps.last().is_some_and(|step| matches!(step.op, Op::Await { .. }));
    if prior.is_none() && !is_running {
        planned.steps.push(wait);
    }
    planned.after = guard.installed(&planned.after);
    planned.steps.extend(guard.install(host));
    Ok(planned)
}

/// Refuses to change a member whose data file system is not mounted. The member would seem to have
/// lost its data, and would be rebuilt on the underlying file system.
pub(super) fn check_mounted(request: &PlanRequest<'_>, host: &Host) -> Result<(), Refusal> {
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let Some(own) = request.member else { return Ok(()) };
    let Some(ProbeResult::Unmounted(path)) = &own.probe else { return Ok(()) };
    let moves = own.existing.as_ref().is_some_and(|stored| {
        files::is_moved(stored, request.proposed)
            || member::data_dir(stored).ok() != member::data_dir(request.proposed).ok()
    });
    if moves {
        return Ok(());
    }
    Err(Refusal::of("data_dir", probe::missing_data_mount(&name, path, host)))
}
