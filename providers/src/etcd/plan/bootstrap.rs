//! Ensures that a cluster bootstraps only once, and with a unique cluster ID.
//!
//! An initial member starts with `--initial-cluster-state=new` and a unique cluster token. Once the
//! member has written its WAL, Quorate sets the flag to `existing` and removes the token, so the
//! member cannot form a new cluster from an empty data directory. Under systemd, a drop-in also
//! prevents the unit from starting when the member's data is missing. A static pod gets an
//! `--initial-cluster` with which it cannot join, at the cost of one restart. A `hostPath` volume
//! of type `Directory` would not do: the kubelet checks it only when it sets up the pod, not when
//! it restarts the container.

use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::quorum::{Member, MemberKey, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Query, Step};

use super::{MemberPlan, Prior, create_and_start, plain, wanted_files};
use crate::attrs;
use crate::etcd::runner::{self, Runner, RunnerKind, StartupFile, bootstrap_guard};
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::etcd_api::Call;
use crate::host::files;

const TOKEN_FLAG: &str = "initial-cluster-token";

/// The time after which the kubelet kills the pod of an initial member's first start. All of these
/// pods stop together, so a leader would spend 7 s on a leadership transfer that cannot succeed.
/// The member has written its WAL by then, and recovers from it as after any crash.
const FIRST_GRACE_PERIOD_SECONDS: u32 = 1;

/// The contents of an initial member's startup files once it has the guard.
pub(super) struct Guarded {
    /// They still have the cluster token. A static pod gets them only to end its first run.
    pub interim: Vec<Content>,
    pub last: Vec<Content>,
}

impl MemberPlan<'_> {
    /// Creates and starts an initial member.
    ///
    /// Its flags are written twice: first with `--initial-cluster-state=new` and the cluster token,
    /// and then without them, so that it cannot form a new cluster if it loses its data.
    pub(super) fn bootstrap(&mut self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let token = cluster_token(request);
        let mut first_start = self.member.clone();
        // A token in `extra_args` takes precedence.
        if !self.inputs.extra_args.contains_key(TOKEN_FLAG) {
            let token_flag = [(TOKEN_FLAG.to_owned(), token.clone())].into();
            first_start.extra_args.extend(member::args(&token_flag));
        }
        first_start.grace_period_seconds = Some(FIRST_GRACE_PERIOD_SECONDS);
        let first_contents = plain(&self.runner.render(&first_start, self.wanted)?);

        // The interim pod can outlive an interrupted run, and then has clients.
        first_start.grace_period_seconds = None;
        first_start.guard();
        let interim_contents = plain(&self.runner.render(&first_start, self.wanted)?);

        // The member starts with the first contents, but the state records the final ones.
        self.member.guard();
        let final_texts = self.runner.render(&self.member, self.wanted)?;
        let after =
            attrs::with(&self.planned_object(&final_texts), [Lifecycle::cluster_token(token)]);
        let mut planned = create_and_start(
            self.runner,
            request,
            self.host,
            &after,
            self.startup_files,
            first_contents,
        )?;
        planned.after =
            files::written(&planned.after, &wanted_files(self.startup_files, plain(&final_texts)));
        let contents = Guarded { interim: interim_contents, last: plain(&final_texts) };
        end_bootstrap(self.runner, request, self.host, planned, self.startup_files, contents)
    }

    /// Restarts a static pod with its guard, once it has joined and before it is promoted.
    pub(super) fn guard_joined_pod(&mut self, planned: &mut Planned) -> Result<(), Refusal> {
        if matches!(self.runner.kind(), RunnerKind::Systemd) {
            return Ok(());
        }
        planned.steps.push(self.probe(None)?.until_responding());
        let unguarded = self.member.flags();
        self.member.guard();
        // An interrupted run may have added the guard already.
        if self.member.flags() != unguarded {
            // Unlike in a bootstrap, no interim pod may start, because it could be promoted and
            // then restarted. A learner that an interruption leaves stopped costs nothing.
            let remove = |manifest: &StartupFile| files::remove(self.host, &manifest.path);
            planned.steps.extend(self.startup_files.iter().map(remove));
            planned.steps.push(until_first_pod_is_removed(self.host, self.wanted));
        }
        let texts = self.runner.render(&self.member, self.wanted)?;
        let manifest =
            self.startup_files.iter().zip(&texts).map(|(file, text)| (file.attr, (&**text).into()));
        let wanted = wanted_files(self.startup_files, plain(&texts));
        planned.after = files::written(&attrs::with(&planned.after, manifest), &wanted);
        let write = |file| Step::on(self.host, files::write(file, Expect::Anything));
        planned.steps.extend(wanted.iter().map(write));
        Ok(())
    }

    /// Adds the bootstrap guard to a member that was adopted, or whose bootstrap was interrupted.
    pub(super) fn with_pod_guard(&self, mut member: EtcdMember, prior: &Prior<'_>) -> EtcdMember {
        let flags = self.runner.known_flags(prior.object).unwrap_or_default();
        let needs_guard = match self.runner.kind() {
            // The guard needs a restart, so it is deferred until all members serve. A member whose
            // manifest is missing has to start anyway.
            RunnerKind::Kubelet => self.all_members_serve() || flags.is_empty(),
            // A finished bootstrap has removed the token, unless the operator configured it.
            RunnerKind::Systemd => {
                flags.contains_key(TOKEN_FLAG) && !self.inputs.extra_args.contains_key(TOKEN_FLAG)
            }
        };
        if needs_guard || self.cluster.is_new() {
            member.guard();
        }
        member
    }

    /// Returns true for a static pod that has yet to restart with its guard.
    pub(super) fn awaits_pod_guard(&self, prior: &Prior<'_>) -> bool {
        let is_pod = matches!(self.runner.kind(), RunnerKind::Kubelet);
        is_pod && !runner::has_bootstrap_guard(prior.object)
    }

    /// Returns true if all members serve clients.
    fn all_members_serve(&self) -> bool {
        self.cluster.running().is_some_and(|running| running.members.iter().all(Member::is_serving))
    }
}

/// Returns the token that other initial members already have, or else a new one. etcd derives
/// the cluster ID from the token and the peer URLs (etcd: membership/member.go). With a fixed
/// token, an empty cluster at the same addresses would have the ID of the original, and pass
/// every ID check.
fn cluster_token(request: &PlanRequest<'_>) -> String {
    let members = request.cluster.into_iter().flat_map(|cluster| cluster.members.values());
    let mut recorded = members.filter_map(|member| member.recorded.as_ref());
    match recorded.find_map(|object| Lifecycle::of(object).cluster_token()) {
        Some(token) => token,
        None => sha256_hex(request.now.to_string().as_bytes())[..16].to_owned(),
    }
}

/// Waits until an initial member has written its WAL, and then writes its final configuration.
///
/// That configuration keeps a member that loses its data from forming a new cluster, and a pod also
/// from rejoining empty under its old ID, to vote without the writes that it acknowledged. Written
/// earlier, it would prevent this bootstrap too. A systemd member needs no restart, because its
/// next start reads the new file.
pub(super) fn end_bootstrap(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    host: &Host,
    mut planned: Planned,
    startup_files: &[StartupFile],
    contents: Guarded,
) -> Result<Planned, Refusal> {
    let Planned { after, steps, .. } = &mut planned;
    steps.push(until_log_written(runner, host, after)?);
    // Only the first startup file has etcd's flags. It has the ones that this plan has written.
    let write_flags = |contents| {
        let flags_file = wanted_files(startup_files, contents).into_iter().next()?;
        Some(Step::on(host, files::write(&flags_file, Expect::Anything)))
    };
    if let RunnerKind::Kubelet = runner.kind() {
        // Removing the manifest would stop the pod too, but an interruption could then leave a
        // cluster with data that nothing starts.
        steps.extend(write_flags(contents.interim));
        steps.extend(until_predecessor_listens(request, host, after));
        steps.push(until_first_pod_is_removed(host, after));
    }
    steps.extend(write_flags(contents.last));
    if let RunnerKind::Kubelet = runner.kind() {
        let data_dir = format!("--data-dir={}", member::data_dir(after)?);
        let process_with =
            |flag| Query::Process { arguments: vec![data_dir.clone(), flag], since: None };
        let guarded = process_with("--initial-cluster-state=existing".to_owned());
        let interim = process_with(format!("--{TOKEN_FLAG}={}", cluster_token(request)));
        steps.push(wait::until_guarded(host, guarded, interim, runner.log(after)?));
    }
    Ok(planned)
}

/// Waits until the pod of a member's first start is gone, before its last manifest is written.
///
/// Writing that at once would take 10 to 15 s longer. The kubelet cannot start a static pod while
/// another one has its name, and tries again only after that time, unless the manifest changes
/// (`allowPodStart` in pkg/kubelet/pod_workers.go).
fn until_first_pod_is_removed(host: &Host, object: &Value) -> Step {
    wait::until_pod_is_removed(host, member::pod_name(object))
}

/// Makes the initial members start their last pods one after another. Returns `None` for the first
/// member, and if the predecessor's address is not known at plan time.
///
/// A member that starts with data asks each peer for a hash, after it has opened its own peer port
/// but before it serves that port (`StartEtcd` in etcd's embed/etcd.go). Two that start together
/// wait for each other until the request times out after 7 s.
///
/// The step uses only what the plan has observed, so that apply derives the same one.
fn until_predecessor_listens(
    request: &PlanRequest<'_>,
    host: &Host,
    object: &Value,
) -> Option<Step> {
    let planned = request.member?;
    let members = request.cluster?.members.values();
    let earlier = members.take_while(|peer| !std::ptr::eq(*peer, planned));
    let configured = earlier.filter_map(|peer| peer.configured.as_ref());
    let predecessor = configured.filter(|peer| !member::is_learner(peer)).last()?;
    let MemberKey { name, peer_url, .. } = probe::member_key(predecessor)?;
    let credentials = probe::credentials(planned.configured.as_ref()?);
    let as_peer = credentials.ask(host, Call::PeerProbe, &peer_url);
    Some(wait::until_peer_listens(host, member::pod_name(object), &name, as_peer))
}

fn until_log_written(runner: &dyn Runner, host: &Host, object: &Value) -> Result<Step, Refusal> {
    Ok(wait::until_log_written(host, runner::wal_path(object)?, runner.log(object)?))
}

/// Installs the bootstrap guard once the member has data. Removes a stale guard before first start.
///
/// The guard is a systemd drop-in that fails any start without data, which could form a new, empty
/// cluster. A static pod has no drop-in, and is returned unchanged.
pub(super) fn with_drop_in(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    host: &Host,
    mut planned: Planned,
) -> Result<Planned, Refusal> {
    let wal_path = runner::wal_path(&planned.after)?;
    let Some(guard) = bootstrap_guard::DropIn::of(&planned.after, &wal_path) else {
        return Ok(planned);
    };

    // The guard of a previous member would keep this one from starting without data. A plan with a
    // rollback restarts a member with its data, so that guard is its own.
    let remove_guard = files::remove(host, &guard.path);
    if may_have_stale_guard(request)
        && planned.rollback.is_none()
        && let Some(reload) = planned.steps.iter().position(|step| step.op == Op::DaemonReload)
    {
        planned.steps.insert(reload, remove_guard.clone());
    }

    // For the same reason, the guard is installed only once there is data.
    if Lifecycle::of(&planned.after).data() != Some(Data::Present) {
        return Ok(planned);
    }
    // A member whose guard the plan removes starts anew.
    let continued = if planned.steps.contains(&remove_guard) { None } else { request.prior };
    if continued.is_some_and(|prior| guard.is_installed(prior)) {
        return Ok(planned);
    }
    let until_log = until_log_written(runner, host, &planned.after)?;
    // A member that starts in this plan has no data yet. Until it has written its WAL, the guard
    // would keep systemd from retrying a failed start.
    let already_waits = planned.steps.contains(&until_log)
        || planned.steps.last().is_some_and(|step| matches!(step.op, Op::Await { .. }));
    if continued.is_none() && !already_waits {
        planned.steps.push(until_log);
    }
    planned.after = guard.installed(&planned.after);
    planned.steps.extend(guard.install(host));
    Ok(planned)
}

/// Returns true if the host may have the bootstrap guard of a previous member.
fn may_have_stale_guard(request: &PlanRequest<'_>) -> bool {
    if request.member.is_some_and(|member| member.follows_former_member) {
        return true;
    }
    if [request.found, request.lost].into_iter().flatten().any(bootstrap_guard::has_drop_in) {
        return true;
    }
    // A learner that was added manually starts empty, with the files of the previous member.
    let Some(prior) = request.prior else { return false };
    let listed = request.member.and_then(|member| member.listed.as_ref());
    let is_learner = listed.is_some_and(|listed| !listed.is_voter);
    let is_empty = Lifecycle::of(prior).data() != Some(Data::Present);
    is_learner && is_empty && bootstrap_guard::has_drop_in(prior)
}

/// Refuses to change a member whose data file system is not mounted. The member would seem to have
/// lost its data, and would be rebuilt on the underlying file system.
pub(super) fn check_mounted(request: &PlanRequest<'_>, host: &Host) -> Result<(), Refusal> {
    let Some(observed) = request.member else { return Ok(()) };
    let Some(ProbeResult::Unmounted(path)) = &observed.probe else { return Ok(()) };
    // The probe is about the old location, which a member that moves no longer needs.
    let moves = observed.existing.as_ref().is_some_and(|existing| {
        files::is_moved(existing, request.proposed)
            || member::data_dir(existing).ok() != member::data_dir(request.proposed).ok()
    });
    if moves {
        return Ok(());
    }
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    Err(Refusal::of("data_dir", probe::missing_data_mount(&name, path, host)))
}
