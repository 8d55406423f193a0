//! Plans one member. `decision_table` selects the case, and this module generates its steps.
//!
//! Initial members are not waited for individually, since none is healthy until a quorum runs;
//! `etcd_cluster` waits for all of them. Membership changes are in [`membership`], and
//! runner-specific steps in [`Runner`]. `--initial-cluster` is written once and never diffed,
//! because etcd reads it only when its data directory is empty, and an update needs a restart.

mod before_start;
mod bootstrap;
mod conversion;
pub(crate) mod data_mount;
mod decision_table;
mod expired_ca;
mod facts;
mod firewall;
pub(super) mod inputs;
mod keep_existing_config;
mod learner;
pub mod membership;
mod open_change;
mod open_listeners;
pub mod preflight;
pub mod quota;
pub mod recorded_restart;
mod restart;
mod restore;
mod rollback;
pub(super) mod settings;
mod stacked;
mod startup_limit;
pub mod upgrade;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::quorum::{Member, MemberChange, MemberChangeKind, ObservedCluster};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Host, Step, UnitVerb};

use self::decision_table::Case;
use self::membership::{ClusterAtTurn, FirstStart};
use self::settings::{Settings, plain, wanted_files};
use super::runner::stacked::is_stacked;
use super::runner::{self, Runner, RunnerKind, StartupFile, systemd, test_pod};
use super::spec::data_dir::{self, Data};
use super::spec::flags::{ClusterState, EtcdMember, Peer};
use super::spec::member::{self, Inputs, Lifecycle};
use super::topology::probe;
use super::wait;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::files::{self, plan_files};
use crate::host::{keep_existing, unit};

/// Attributes that follow the configuration even with `keep_existing_config`.
pub(super) const AS_CONFIGURED: [&str; 4] = [
    Names::<Inputs>::cluster,
    Names::<Inputs>::wait_timeout,
    Names::<Lifecycle>::keep_data,
    Names::<Lifecycle>::firewall,
];

/// Plans a new or existing member.
pub(super) fn plan(
    runner: &dyn Runner,
    schema: &Schema,
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
) -> Result<Planned, Refusal> {
    if is_stacked(request.proposed) {
        if let Some(kept) = stacked::keep(request, cluster)? {
            return Ok(kept);
        }
        let config = &stacked::as_pod(request.config, request);
        let proposed = &stacked::as_pod(request.proposed, request);
        return plan_changes(
            runner,
            schema,
            &PlanRequest { config, proposed, ..*request },
            cluster,
        );
    }
    if let Some(stacked) = conversion::of(request)? {
        let request = &PlanRequest { prior: Some(&stacked), ..*request };
        let mut planned = plan_changes(runner, schema, request, cluster)?;
        conversion::complete(request, cluster, &stacked, &attrs::host(&stacked)?, &mut planned);
        return Ok(planned);
    }
    // An adopted member keeps its files until it is removed from `keep_existing_config`.
    if let Some(kept) = keep_existing::keep(request, &AS_CONFIGURED) {
        let mut objection = None;
        if let Err(refusal) = keep_existing_config::check_restartable(runner, request) {
            if keep_existing_config::changes_release(runner, request) {
                return Err(refusal);
            }
            objection = Some(Box::new(refusal));
        }
        let mut warnings = Vec::new();
        warnings.extend(keep_existing_config::repair_warning(runner, request, cluster));
        warnings.extend(keep_existing_config::deferred_settings(runner, request));
        return Ok(Planned { warnings, objection, ..kept });
    }
    plan_changes(runner, schema, request, cluster)
}

/// Plans a member that gets the configured files.
///
/// A member whose data is not mounted is refused before its case is selected, because it would seem
/// to have lost its data and be rebuilt on the underlying file system.
fn plan_changes(
    runner: &dyn Runner,
    schema: &Schema,
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
) -> Result<Planned, Refusal> {
    let host = attrs::host(request.proposed)?;
    bootstrap::check_mounted(request, &host)?;
    data_mount::check(request, &host)?;
    let planned = if attrs::any_unknown(request.config, &runner.inputs()) {
        plan_with_unknowns(runner, schema, request, &host)?
    } else {
        plan_known(runner, request, cluster, &host)?
    };

    // These steps are the same for every case of the decision table.
    let planned = before_start::add_steps(request, &host, planned)?;
    let mut planned = bootstrap::with_drop_in(runner, request, &host, planned)?;
    let open_firewalls = firewall::admit_listed(request, &planned);
    before_start::insert(&mut planned, 0, open_firewalls);
    let leftover = request.prior.and_then(|prior| test_pod::remove_leftover(prior, &host));
    before_start::insert(&mut planned, 0, leftover);
    data_mount::ask_during_creation(request, &host, &mut planned);

    let rollback_steps = planned.rollback.iter_mut().flat_map(|rollback| &mut rollback.steps);
    wait::set_timeouts(request.proposed, planned.steps.iter_mut().chain(rollback_steps));
    Ok(planned)
}

/// Plans a member whose settings are known.
fn plan_known(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
    host: &Host,
) -> Result<Planned, Refusal> {
    let proposed = member::with_cluster_version(request.proposed, cluster);
    let Settings { wanted, member, inputs, startup_files, warnings } =
        Settings::of(runner, request.config, &proposed, established_member(request, cluster))?;
    let mut plan = MemberPlan {
        runner,
        request,
        cluster,
        host,
        member,
        wanted: &wanted,
        inputs: &inputs,
        startup_files: &startup_files,
    };
    plan.extend_startup_limit();
    plan.check_only_learner()?;
    // A member that an interrupted run may have started is planned as an existing one, because a
    // new member is assumed to have no process and no data.
    let planned = match request.prior.or(unrecorded_member(runner, request)) {
        None => plan.create()?,
        Some(prior) => plan.change(&Prior::read(prior)?)?,
    };
    let warnings = warnings.into_iter().chain(planned.warnings).collect();
    Ok(Planned { warnings, ..planned })
}

/// Returns the member of a bootstrapped cluster that the planned member continues or replaces.
fn established_member<'r>(
    request: &PlanRequest<'r>,
    cluster: &'r ObservedCluster,
) -> Option<&'r Value> {
    if cluster.is_new() {
        return None;
    }
    request.prior.or_else(|| restore::previous_member(request, cluster))
}

/// Plans a member that has unknown attributes.
fn plan_with_unknowns(
    runner: &dyn Runner,
    schema: &Schema,
    request: &PlanRequest<'_>,
    host: &Host,
) -> Result<Planned, Refusal> {
    let after = settings::with_unknowns(runner, schema, request)?;
    let startup_files = runner.startup_files(request.proposed)?;
    let contents = vec![Content::Unknown; startup_files.len()];
    let planned =
        create_and_start(runner, request, host, &after, &startup_files, contents.clone())?;
    let contents = bootstrap::Guarded { interim: contents.clone(), last: contents };
    bootstrap::end_bootstrap(runner, request, host, planned, &startup_files, contents)
}

/// Returns a member that an interrupted run created without recording. It may be running.
fn unrecorded_member<'a>(runner: &dyn Runner, request: &PlanRequest<'a>) -> Option<&'a Value> {
    if !request.in_flight {
        return None;
    }
    let found = request.found?;
    let has_data = Lifecycle::read(found).is_ok_and(|found| found.data == Some(Data::Present));
    let startup_files = runner.startup_files(found).ok()?;
    let has_all_files = known_contents(&startup_files, found).is_some();
    (has_data && has_all_files).then_some(found)
}

/// Creates a member's directories, writes its files and starts it.
fn create_and_start(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    host: &Host,
    after: &Value,
    startup_files: &[StartupFile],
    contents: Vec<Content>,
) -> Result<Planned, Refusal> {
    let mut steps = runner.directories(after, host)?;
    let written = plan_files(request, host, &wanted_files(startup_files, contents))?;
    let after = attrs::with(&written.described(after), [Lifecycle::data(Data::Present)]);
    steps.extend(written.steps);
    steps.extend(runner.start(&after, host)?);
    Ok(Planned::new(after, steps))
}

/// Returns the contents of an object's startup files, if all are known.
fn known_contents(startup_files: &[StartupFile], object: &Value) -> Option<Vec<String>> {
    startup_files.iter().map(|file| attrs::text(object, file.attr).map(str::to_owned)).collect()
}

/// A member as observed during refresh.
struct Prior<'r> {
    /// The raw object. Its settings are not parsed, because a changed secret is sealed in the
    /// state.
    object: &'r Value,
    data_dir: String,
    lifecycle: Lifecycle,
}

impl Prior<'_> {
    fn read(object: &Value) -> Result<Prior<'_>, Refusal> {
        let data_dir = member::data_dir(object)?;
        Ok(Prior { object, data_dir, lifecycle: Lifecycle::read(object)? })
    }

    fn has_data(&self) -> bool {
        self.lifecycle.data == Some(Data::Present)
    }
}

/// The context for planning one member.
struct MemberPlan<'r> {
    runner: &'r dyn Runner,
    request: &'r PlanRequest<'r>,
    cluster: &'r ObservedCluster,
    host: &'r Host,
    /// The member as configured, with the flags for a bootstrap.
    member: EtcdMember,
    wanted: &'r Value,
    inputs: &'r Inputs,
    /// The files that start the member. The first has etcd's flags.
    startup_files: &'r [StartupFile],
}

impl<'r> MemberPlan<'r> {
    /// Plans an existing member, as the decision table says.
    fn change(mut self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.member.restarted_for = member::restarted_for(prior.object, self.wanted);
        // `self` has the flags for a first start, and plans the cases that start the member anew.
        // `in_place` has the flags that the member keeps if it continues with its data.
        let member = self.with_pod_guard(self.with_existing_initial_cluster(prior), prior);
        let mut in_place = MemberPlan { member, ..self };
        in_place.keep_adopted_startup_limit(prior);
        let needs_restart = self.member.restarted_for != prior.lifecycle.restarted_for;
        if needs_restart
            && in_place.is_up_to_date(prior)
            && let Some(marker) = &mut in_place.member.restarted_for
        {
            // The host already has this restart marker from another state file. Force a restart.
            marker.push('+');
        }

        let facts = in_place.facts(prior);
        // While an interrupted change is open, a third value of a setting is refused.
        let case = in_place.case_during_open_change(facts, prior)?;
        let mut warnings = Vec::new();
        let mut objection = None;
        if in_place.is_left_alone(prior, case) {
            // Someone may have promoted or upgraded it by hand.
            objection = in_place.check_in_place_change(prior, case).err().map(Box::new);
        } else if case.keeps_the_member() {
            warnings.extend(in_place.check_in_place_change(prior, case)?);
        }
        warnings.extend(in_place.lost_data_warning(facts));
        // A member that is loading or receiving data would have to start over if it were stopped.
        let until_idle = in_place.until_idle(prior, case)?;
        let cancel_downgrade =
            membership::cancel_downgrade(self.request, self.cluster, self.wanted_release());

        let mut planned = match case {
            Case::Restore => self.restore(),
            Case::Bootstrap | Case::RefuseBootstrap | Case::StartAsListed | Case::Join => {
                self.bootstrap_or_join(case, None)
            }
            Case::Relocate => self.relocate(prior),
            Case::Rebootstrap => {
                self.recreate(prior, Case::Bootstrap, "its cluster never had quorum")
            }
            Case::RecreateAndJoin => {
                self.recreate(prior, Case::Join, "it is no longer in the member list")
            }
            Case::Rejoin => self.rejoin(prior),
            Case::ResumeJoin => in_place.resume_join(prior, &self.member),
            Case::Start => self.start(prior),
            Case::Keep => in_place.keep(prior),
            Case::Restart => in_place.restart(prior),
            Case::StartAlone => in_place.start_alone(prior),
            Case::RefuseAddress => Err(membership::cannot_update_peer_url(
                &self.member,
                prior.lifecycle.peer_url.as_deref(),
                prior.lifecycle.client_url.as_deref(),
            )),
            Case::RefuseRebootstrap => Err(in_place.cannot_rejoin()),
            Case::RefuseChange => Err(in_place.unknown_status("was not changed")),
        }?;
        // etcd remembers an interrupted downgrade, and no member can join until it ends.
        if matches!(case, Case::Keep | Case::Restart) {
            planned.steps.extend(cancel_downgrade);
        }
        before_start::insert(&mut planned, 0, until_idle);
        warnings.append(&mut planned.warnings);
        Ok(Planned { warnings, objection, ..planned })
    }

    /// Returns true if the plan asks nothing new of the member's process.
    fn is_left_alone(&self, prior: &Prior<'_>, case: Case) -> bool {
        case == Case::Keep && !self.request.in_flight && !self.changes_role(prior)
    }

    /// Plans a new member. That includes one that is replaced or moves, one whose host was wiped,
    /// and one whose creation was interrupted, so the member list may still have an entry for it.
    ///
    /// etcd cannot start a listed voter without its data, so such an entry is removed before the
    /// member joins again.
    fn create(self) -> Result<Planned, Refusal> {
        let case = self.facts_of_new().case();
        if case == Case::Restore {
            return self.restore();
        }
        if case == Case::Join {
            if self.request.member.is_some_and(|member| member.follows_former_member) {
                return self.reuse_host();
            }
            // The files of an interrupted run may still start the member under its listed ID.
            let is_down_voter =
                self.listed().is_some_and(|listed| listed.is_voter && !listed.has_leader);
            if self.request.in_flight
                && is_down_voter
                && let Some(found) = self.request.found
            {
                return self.rejoin(&Prior::read(found)?);
            }
        }
        let lost = self.entry_of_wiped_member();
        self.bootstrap_or_join(case, lost)
    }

    /// Bootstraps or joins the cluster. A `lost` member is removed from the member list first.
    ///
    /// A joining member must start empty, because etcd ignores `--initial-cluster` if it finds
    /// data. Its host is prepared before the membership changes, so a failure there leaves the
    /// cluster as it was.
    fn bootstrap_or_join(mut self, case: Case, lost: Option<&Member>) -> Result<Planned, Refusal> {
        let mut prepare_host = self.set_aside_stale_data(case)?;
        let mut warnings = Vec::new();
        if !prepare_host.is_empty() {
            warnings.push(data_dir::stale_data_warning(self.host, &self.member.data_dir));
        }
        let mut first_start = self.first_start(case, lost)?;
        self.set_initial_cluster(&first_start);

        let joins_cluster = !first_start.member_changes.is_empty();
        if joins_cluster {
            prepare_host.extend(self.set_aside_data_at_new_location());
            // Pull the image first: the cluster waits for a learner once it is added.
            prepare_host.extend(self.runner.fetch(self.wanted, self.host));
            prepare_host.extend(self.test_new_host());
            first_start.before.splice(0..0, prepare_host);
        }

        // The object being replaced is destroyed first, so its files must not count as written.
        let request = PlanRequest { prior: None, ..*self.request };
        let bootstraps = first_start.state == ClusterState::New;
        let mut planned = if bootstraps {
            self.bootstrap(&request)?
        } else {
            let texts = self.runner.render(&self.member, self.wanted)?;
            let after = attrs::with(&self.planned_object(&texts), [Lifecycle::cluster_token(None)]);
            create_and_start(
                self.runner,
                &request,
                self.host,
                &after,
                self.startup_files,
                plain(&texts),
            )?
        };
        // A test pod has already needed the directory of the manifests.
        planned.steps.retain(|step| !first_start.before.contains(step));
        self.with_membership_steps(first_start, Planned { warnings, ..planned })
    }

    /// Returns the steps that prove that a host which has not run this member can start its pod. A
    /// learner that never starts would keep every other member from joining.
    fn test_new_host(&self) -> Vec<Step> {
        let existing = self.request.member.and_then(|member| member.existing.as_ref());
        if existing.is_some_and(|existing| !files::is_moved(existing, self.wanted)) {
            return Vec::new();
        }
        test_pod::on_new_host(self.wanted, self.host)
    }

    /// Decides how a member without data enters its cluster.
    ///
    /// It is refused while the cluster's status is unknown, because it could bootstrap a second
    /// cluster beside one that Quorate cannot see.
    fn first_start(&self, case: Case, lost: Option<&Member>) -> Result<FirstStart, Refusal> {
        match case {
            Case::Join => {
                keep_existing_config::check_not_new(self.request)?;
                self.may_join()?;
                let member_changes = match self.cluster.running() {
                    Some(running) => membership::join_changes(&self.member, running, lost),
                    None => Vec::new(),
                };
                self.join(member_changes)
            }
            Case::StartAsListed => {
                self.may_join()?;
                Ok(membership::as_listed(&self.member, self.cluster))
            }
            Case::RefuseBootstrap => Err(self.unknown_status("was not created")),
            // etcd cannot bootstrap a learner.
            _ if self.member.is_learner => Ok(self.join_new_cluster()),
            _ => Ok(membership::bootstrap(&self.member)),
        }
    }

    fn join(&self, member_changes: Vec<MemberChange>) -> Result<FirstStart, Refusal> {
        match self.cluster_at_turn() {
            Some(at_turn) => membership::join(&self.member, &at_turn, member_changes),
            None => Err(self.unknown_status("was not created")),
        }
    }

    /// Returns the cluster as it will be at this member's turn, if it is running.
    fn cluster_at_turn(&self) -> Option<ClusterAtTurn<'r>> {
        ClusterAtTurn::of(self.cluster, self.request.turn)
    }

    /// Returns the configured image or version, which is empty if it is not known.
    fn wanted_release(&self) -> &'r str {
        attrs::text(self.wanted, self.runner.version_attr()).unwrap_or_default()
    }

    fn set_initial_cluster(&mut self, first_start: &FirstStart) {
        self.member.initial_cluster.clone_from(&first_start.initial_cluster);
        self.member.initial_cluster_state = Some(first_start.state);
    }

    /// Wraps the steps on the member's host in the membership change steps.
    fn with_membership_steps(
        &mut self,
        first_start: FirstStart,
        mut planned: Planned,
    ) -> Result<Planned, Refusal> {
        if first_start.state == ClusterState::Existing {
            self.guard_joined_pod(&mut planned)?;
        }
        let FirstStart { before, after, member_changes, .. } = first_start;
        let mut steps: Vec<Step> = before.into_iter().chain(planned.steps).collect();
        if !after.is_empty() {
            steps.push(self.probe(None)?.until_responding());
            steps.extend(after);
        }
        if !member_changes.is_empty() {
            steps.push(self.probe(None)?.until_healthy());
        }
        Ok(Planned { steps, member_changes, ..planned })
    }

    /// Recreates the member in a new location, without a restart marker.
    fn relocate(mut self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.check_data_is_replicated(prior)?;
        self.member.restarted_for = None;
        if self.request.prior.is_none() && self.listed().is_some() {
            // The state has no old object whose removal would take the member out of the cluster.
            return self.rejoin(prior);
        }
        let replace = self.relocation_reason(prior);
        Ok(Planned { replace, ..self.create()? })
    }

    /// Recreates a member whose data is useless to the cluster. etcd reads `--initial-cluster` only
    /// when its data directory is empty.
    fn recreate(self, prior: &Prior<'_>, case: Case, why: &str) -> Result<Planned, Refusal> {
        // If the data is not kept, destroying the old object has already set it aside.
        let is_data_in_place = prior.lifecycle.keep_data || self.request.prior.is_none();
        let mut steps = if is_data_in_place { self.set_aside(prior) } else { Vec::new() };
        let planned = self.bootstrap_or_join(case, None)?;
        steps.extend(planned.steps);
        Ok(Planned { steps, replace: Some(why.to_owned()), ..planned })
    }

    /// Stops the member and removes its files.
    fn stop(&self, prior: &Prior<'_>) -> Result<Vec<Step>, Refusal> {
        if self.converts(prior) {
            return self.stop_stacked_pod(prior);
        }
        self.runner.stop(prior.object, self.host)
    }

    fn set_aside(&self, prior: &Prior<'_>) -> Vec<Step> {
        let log = runner::wal_dir(runner::of(prior.object), prior.object);
        data_dir::set_aside(self.host, &prior.data_dir, log, data_dir::PREVIOUS)
    }

    /// Stops a member that lost its data and adds it again. Until it is stopped, it keeps
    /// restarting under its old identity and leaves an empty data directory behind.
    fn rejoin(self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let lost = self.listed();
        let mut steps = Vec::new();
        // The member may have come back since the plan, and quorum may depend on it by then.
        if let Some(at_turn) = self.cluster_at_turn()
            && let Some(lost) = lost
        {
            steps.extend(at_turn.wait_for_quorum_without(&lost.name));
        }
        steps.extend(self.stop(prior)?);
        steps.extend(self.set_aside(prior));
        // Stopping the member has removed its files.
        let request = PlanRequest { found: None, ..*self.request };
        let planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Join, lost)?;
        steps.extend(planned.steps);
        Ok(Planned { steps, ..planned })
    }

    /// Resumes the join of a listed learner: one whose join was interrupted, or a permanent learner
    /// that is now configured as a voter. `self` has the flags that the learner has now, and
    /// `configured` those of a new member.
    ///
    /// A learner that is not already joining gets its `--initial-cluster` anew, because etcd
    /// refuses a first start unless that flag matches the member list.
    fn resume_join(
        mut self,
        prior: &Prior<'_>,
        configured: &EtcdMember,
    ) -> Result<Planned, Refusal> {
        self.may_join()?;
        let join = membership::join_change(configured);
        let as_new_member = MemberPlan { member: configured.clone(), ..self };
        let first_start = as_new_member.join(vec![join])?;
        let planned = if self.is_joining(prior) {
            // A restart would only make the learner repeat its work.
            self.unchanged(prior)?
        } else {
            self.set_initial_cluster(&first_start);
            let mut planned = self.run(prior)?;
            // Stop first, so that a learner never runs with other files than those on its host.
            if let Some(name) = systemd::unit_of(prior.object) {
                planned.steps.insert(0, unit::unit(self.host, name, UnitVerb::Stop));
            }
            planned
        };
        let after = attrs::with(&planned.after, [Lifecycle::data(Data::Present)]);
        self.with_membership_steps(first_start, Planned { after, ..planned })
    }

    /// Plans an initial member that never ran. It starts together with the other initial members.
    fn start(self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let mut steps = Vec::new();
        // The cluster may have formed since the plan, and then the member must not be stopped.
        steps.extend(self.only_without_quorum(prior));
        steps.extend(self.stop(prior)?);
        // Stopping the member has removed its files.
        let request = PlanRequest { found: None, ..*self.request };
        let planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Bootstrap, None)?;
        steps.extend(planned.steps);
        Ok(Planned { steps, ..planned })
    }

    fn only_without_quorum(&self, prior: &Prior<'_>) -> Option<Step> {
        let metrics = probe::ask_for_metrics(prior.object)?;
        Some(wait::only_without_quorum(&self.member.name, metrics))
    }

    /// Rejects changes that an existing member does not support, and warns about risky upgrades.
    fn check_in_place_change(
        &self,
        prior: &Prior<'_>,
        case: Case,
    ) -> Result<Option<Diagnostic>, Refusal> {
        self.check_role(prior)?;
        self.check_database_fits_quota(prior)?;
        if !self.cluster.is_new() {
            member::check_ports_unchanged(prior.object, self.wanted)?;
        }
        self.check_version_change(prior.object, case)
    }

    /// The error for a member that cannot be changed while the cluster's status is unknown.
    fn unknown_status(&self, what: &str) -> Refusal {
        membership::unknown_status(&format!("{} {what}", self.member.name), self.cluster)
    }

    fn cannot_rejoin(&self) -> Refusal {
        match self.cluster.running() {
            Some(running) => membership::cannot_join(&self.member.name, running),
            None => self.unknown_status("was not changed"),
        }
    }

    /// Refuses a release that may be unable to use the member's data, and warns about a risky one.
    fn check_version_change(
        &self,
        prior: &Value,
        case: Case,
    ) -> Result<Option<Diagnostic>, Refusal> {
        let Some([before, after]) = self.releases(prior) else { return Ok(None) };
        upgrade::check_drift(self.request, before, after)?;
        keep_existing_config::check_version_skew(self.cluster, before, after)?;
        let others = membership::peer_versions(self.request, self.cluster);
        if case == Case::Rejoin && others.all_have_minor_of(after) {
            // The member copies its data from the cluster, so its old version is irrelevant.
            return Ok(None);
        }
        upgrade::check(self.runner.kind(), before, after, &others)
            .map_err(|refusal| Refusal { attr: Some(self.runner.version_attr()), ..refusal })
    }

    /// Refuses a release that cannot start in the running cluster.
    fn may_join(&self) -> Result<(), Refusal> {
        let release = self.wanted_release();
        upgrade::may_join(
            self.runner.kind(),
            release,
            &membership::peer_versions(self.request, self.cluster),
        )
        .map_err(|refusal| self.advise_end_of_open_change(release, refusal))
        .map_err(|refusal| keep_existing_config::explain_version(self.request, refusal))
        .map_err(|refusal| Refusal { attr: Some(self.runner.version_attr()), ..refusal })
    }

    /// Returns the etcd release before and after this plan, if both are known.
    fn releases<'v>(&'v self, prior: &'v Value) -> Option<[&'v str; 2]> {
        let release = |object| attrs::text(object, self.runner.version_attr());
        let before = match self.runner.kind() {
            // For an adopted systemd service, only the running process knows its version.
            RunnerKind::Systemd => self.running_version().or(release(prior)),
            RunnerKind::Kubelet => release(prior),
        };
        Some([before?, release(self.wanted)?])
    }

    /// Returns the member with its existing `--initial-cluster`, since updating that flag would
    /// restart every member on each join. Until the cluster has run, the flag can still be
    /// corrected.
    fn with_existing_initial_cluster(&self, prior: &Prior<'_>) -> EtcdMember {
        let mut member = self.member.clone();
        if self.cluster.is_new() {
            return member;
        }
        let flags = self.runner.known_flags(prior.object).or_else(|| self.recorded_flags());
        let flags = flags.unwrap_or_default();
        if let Some(initial_cluster) = flags.get("initial-cluster") {
            let own_url = member.peer_url();
            member.initial_cluster.clear();
            for entry in initial_cluster.split(',') {
                let Some((name, url)) = entry.split_once('=') else { continue };
                // The member's own entry follows a rename.
                let name = if url == own_url { self.member.name.as_str() } else { name };
                member.initial_cluster.push(Peer::new(name, url));
            }
            let state = flags.get("initial-cluster-state");
            member.initial_cluster_state = state.and_then(|state| state.parse().ok());
        } else if let Some(running) = self.cluster.running() {
            // There is no flag to keep, so it describes the cluster as it is now.
            member.initial_cluster = running.members.iter().map(Peer::from).collect();
            member.initial_cluster_state = Some(ClusterState::Existing);
        }
        member
    }

    /// Returns the flags in the state, for a member that may never have had quorum. Its next probe
    /// can tell so only if `--initial-cluster` still lists the members of its bootstrap.
    fn recorded_flags(&self) -> Option<runner::Flags> {
        let has_joined = self.listed().is_some_and(membership::has_started);
        if has_joined {
            return None;
        }
        self.runner.known_flags(self.request.member?.recorded.as_ref()?)
    }

    /// Returns the planned object with these file contents.
    fn planned_object(&self, texts: &[String]) -> Value {
        let object = settings::with_derived(self.wanted, &self.member, self.startup_files, texts);
        let state = self.runner.state().map(|(attr, running)| (attr, running.into()));
        attrs::with(&object, state)
    }

    /// Writes the files without restarting the member.
    fn write(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let texts = self.runner.render(&self.member, self.wanted)?;
        let after =
            attrs::with(&self.planned_object(&texts), [Lifecycle::data(prior.lifecycle.data)]);
        let wanted = wanted_files(self.startup_files, plain(&texts));
        let written = plan_files(self.request, self.host, &wanted)?;
        Ok(Planned::new(written.described(&after), written.steps))
    }

    /// Writes the files and restarts the member with them.
    fn run(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.runner.may_write(self.wanted, self.host)?;
        let Planned { after, steps: write, .. } = self.write(prior)?;
        let mut hand_over = Vec::new();
        if self.converts(prior) {
            hand_over.extend(self.stop_stacked_pod(prior)?);
        }
        hand_over.extend(self.hand_over(prior)?);
        let start = self.runner.start(&after, self.host)?;
        // The kubelet starts a member as soon as its manifest exists, so hand over first. With
        // systemd, write first, so that a write error surfaces before the member is stopped.
        let starts_on_write = start.is_empty();
        let steps = if starts_on_write {
            [hand_over, write].concat()
        } else {
            [write, hand_over, start].concat()
        };
        Ok(Planned::new(after, steps))
    }

    /// Creates a learner's directories, and transfers the data to a new user.
    fn hand_over(&self, prior: &Prior<'_>) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        // The data directory of a learner may be gone, and only root can create it.
        let is_learner = self.listed().is_some_and(|listed| !listed.is_voter);
        if is_learner && !prior.has_data() {
            steps.extend(self.runner.directories(self.wanted, self.host)?);
        }
        let before = self.interrupted_with_other_user().unwrap_or(prior.object);
        steps.extend(self.runner.hand_over_data(before, self.wanted, self.wanted, self.host)?);
        Ok(steps)
    }

    /// Returns an end of the member's interrupted change that has another user than the configured
    /// one. The unit may already name the configured user while the data belongs to that one.
    fn interrupted_with_other_user(&self) -> Option<&'r Value> {
        if !self.request.in_flight {
            return None;
        }
        let member = self.request.member?;
        let mut ends = member.existing.iter().chain(&member.interrupted_change);
        ends.find(|end| systemd::user_of(end) != systemd::user_of(self.wanted))
    }

    /// Plans a member whose files are up to date. Wrong file modes are repaired without a restart.
    fn unchanged(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let has_mode_and_owner = |file: &StartupFile| {
            files::has_mode_and_owner(prior.object, &file.path, file.mode, &file.owner)
        };
        if !self.startup_files.iter().all(has_mode_and_owner) {
            return self.write(prior);
        }
        let Some(texts) = known_contents(self.startup_files, prior.object) else {
            return self.write(prior);
        };
        let after =
            attrs::with(&self.planned_object(&texts), [Lifecycle::data(prior.lifecycle.data)]);
        Ok(Planned::new(files::unchanged(&after, prior.object), Vec::new()))
    }

    /// Leaves a member running. After an interrupted run, the plan waits until it is healthy,
    /// because that run may have written the files without seeing the member come up.
    ///
    /// The restart in `member_changes` stops nothing. It gives the wait a turn in the rollout.
    fn keep(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let mut planned = self.unchanged(prior)?;
        let drops_a_member = self.drops_a_member(prior);
        if drops_a_member {
            let removals =
                membership::remove_unstarted_initial_members(&self.member.name, self.cluster);
            planned.steps.extend(removals);
        }
        // A removal, a rejoin and the restart for the guard each need other members that serve.
        planned.depends_on_peers =
            drops_a_member || !prior.has_data() || self.awaits_pod_guard(prior);
        if self.request.in_flight {
            // Without quorum, the members that would restore it start only after this one.
            let can_serve = match (self.cluster_at_turn(), self.listed()) {
                (Some(at_turn), Some(listed)) => at_turn.has_quorum_with(listed),
                _ => true,
            };
            let probe = self.probe(None)?;
            let wait = if can_serve { probe.until_healthy() } else { probe.until_started() };
            planned.steps.push(wait);
            // No process stops, so this is allowed without quorum.
            let is_recovery = true;
            planned.member_changes = vec![self.restart_change(self.listed(), is_recovery)];
        }
        Ok(planned)
    }

    /// Returns the restart change, using the name in the member list, which may predate a rename.
    fn restart_change(&self, listed: Option<&Member>, is_recovery: bool) -> MemberChange {
        let name = listed.map_or(&*self.member.name, |listed| &listed.name);
        let change = MemberChange::new(MemberChangeKind::Restart, name, &self.member.peer_url());
        MemberChange { is_recovery, ..change }
    }

    /// Returns true if a member of the previous `cluster` attribute is no longer configured.
    fn drops_a_member(&self, prior: &Prior<'_>) -> bool {
        let previous = attrs::text_map(prior.object, Names::<Inputs>::cluster);
        previous.keys().any(|name| !self.inputs.cluster.contains_key(name))
    }
}
