//! Plans one member. [`decision_table`] selects the case, and this module generates its steps.
//!
//! Initial members are not waited for individually, since none is healthy until a quorum runs;
//! `etcd_cluster` waits for all of them. Membership changes are in [`membership`], and
//! runner-specific steps in [`Runner`]. `--initial-cluster` is written once and never diffed,
//! because etcd reads it only when its data directory is empty.

mod before_start;
mod bootstrap;
mod decision_table;
mod facts;
mod firewall;
pub(super) mod inputs;
mod keep_existing_config;
mod learner;
pub(super) mod membership;
mod open_change;
pub(super) mod preflight;
pub(super) mod quota;
mod restart;
mod restore;
mod rollback;
mod startup_limit;
pub(super) mod upgrade;

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::{Member, MemberChange, MemberChangeKind, ObservedCluster};
use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::schema::{Role, Schema};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Host, Step, UnitVerb};

use self::decision_table::Case;
use self::membership::{ClusterAtTurn, FirstStart};
use self::upgrade::PeerVersions;
use super::runner::systemd;
use super::runner::{self, Runner, RunnerKind, StartupFile};
use super::spec::data_dir::{self, Data};
use super::spec::flags::{ClusterState, EtcdMember, Peer};
use super::spec::lint::advisories;
use super::spec::member::{self, Inputs, Lifecycle};
use super::topology::probe;
use super::wait;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::files::{self, WantedFile, plan_files};
use crate::host::{keep_existing, unit};
use crate::lint;

/// A member's URLs, which are derived from its other attributes.
const URLS: [&str; 3] =
    [Names::<Lifecycle>::client_url, Names::<Lifecycle>::peer_url, Names::<Lifecycle>::health_url];

/// Attributes that follow the configuration even with `keep_existing_config`.
const AS_CONFIGURED: [&str; 4] = [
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
) -> Result<Planned, Refusal> {
    if let Some(kept) = keep_existing::keep(request, &AS_CONFIGURED) {
        keep_existing_config::check_restartable(runner, request)?;
        let warnings = keep_existing_config::repair_warning(runner, request).into_iter();
        let warnings =
            warnings.chain(keep_existing_config::deferred_settings(runner, request)).collect();
        return Ok(Planned { warnings, ..kept });
    }
    let host = attrs::host(request.proposed)?;
    bootstrap::check_mounted(request, &host)?;
    let planned = match attrs::any_unknown(request.config, &runner.inputs()) {
        true => plan_with_unknowns(runner, schema, request, &host),
        false => plan_known(runner, request, &host),
    }?;
    let planned = before_start::add_steps(request, &host, planned)?;
    let mut planned = bootstrap::with_drop_in(runner, request, &host, planned)?;
    for step in firewall::admit_listed(request, &planned).into_iter().rev() {
        before_start::insert(&mut planned, 0, step);
    }
    let rollback = planned.rollback.iter_mut().flat_map(|rollback| &mut rollback.steps);
    wait::set_timeouts(request.proposed, planned.steps.iter_mut().chain(rollback));
    Ok(planned)
}

/// Plans a member whose settings are known.
fn plan_known(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    host: &Host,
) -> Result<Planned, Refusal> {
    let proposed = member::with_cluster_version(request.proposed, request.cluster);
    let resolved = runner.resolve(request.config, &proposed)?;
    let token = Lifecycle::cluster_token(Lifecycle::of(&resolved).cluster_token());
    let wanted = attrs::with(&resolved, [token]);
    let (member, inputs) = (runner.member(&wanted)?, Inputs::read(&wanted)?);
    let mut warnings = lint::warnings(&member::findings(&member, &inputs))?;
    let runs = request.prior.filter(|_| !request.cluster.is_some_and(ObservedCluster::is_new));
    let runs = runs.or_else(|| restore::previous_member(request));
    let unit = runs.and_then(systemd::unit_of);
    warnings.extend(preflight::for_member(request.config, &member, unit).judge(runs)?);
    // kubeadm's default images always lag, so only `status` keeps reporting an installed release.
    let is_new = runs.is_none_or(|old| !attrs::same(old, &wanted, &[runner.version_attr()]));
    let installed = member.image.tag.parse().ok().filter(|_| is_new);
    warnings.extend(installed.as_ref().and_then(advisories).as_ref().map(lint::diagnostic));
    let parts = runner.startup_files(&wanted)?;
    let (parts, wanted) = (&*parts, &wanted);
    let mut plan = MemberPlan { runner, request, host, member, wanted, inputs: &inputs, parts };
    plan.extend_startup_limit();
    plan.check_only_learner()?;
    let planned = match request.prior.or(unrecorded_member(runner, request)) {
        None => plan.create(),
        Some(prior) => plan.change(&Prior::read(prior)?),
    }?;
    let warnings = warnings.into_iter().chain(planned.warnings).collect();
    Ok(Planned { warnings, ..planned })
}

/// Plans a member that has unknown attributes.
fn plan_with_unknowns(
    runner: &dyn Runner,
    schema: &Schema,
    request: &PlanRequest<'_>,
    host: &Host,
) -> Result<Planned, Refusal> {
    if request.prior.is_some() {
        let detail = "Some settings of this running member are known only after other objects are \
                      applied. Apply those first with `-target`, then plan again.";
        return Err(Diagnostic::error(
            "The settings of a running member are not known yet",
            detail,
        )
        .into());
    }
    if member::is_learner(request.proposed) {
        let detail = "The settings of a learner must be known at plan time.".to_owned();
        return Err(attrs::invalid("learner", detail));
    }
    let parts = runner.startup_files(request.proposed)?;
    let resolved = schema.attrs.iter().filter(|attr| attr.role == Role::OptionalComputed);
    let open = URLS.into_iter().chain(parts.iter().map(|part| part.attr));
    let open: Vec<_> = open.chain(resolved.map(|attr| attr.name)).collect();
    let after = attrs::with_unknown(request.proposed, schema, &open);
    let contents = vec![Content::Unknown; parts.len()];
    let mut planned = create_and_start(runner, request, host, &after, &parts, contents.clone())?;
    if !files::is_simulated(&after) {
        planned = bootstrap::end_bootstrap(runner, host, planned, &parts, contents)?;
    }
    Ok(planned)
}

/// Returns a member that an interrupted run created without recording. It may be running.
fn unrecorded_member<'a>(runner: &dyn Runner, request: &PlanRequest<'a>) -> Option<&'a Value> {
    let found = request.found.filter(|_| request.in_flight)?;
    let runs = Lifecycle::read(found).is_ok_and(|lifecycle| lifecycle.data == Some(Data::Present));
    let parts = runner.startup_files(found).ok()?;
    (runs && known_contents(&parts, found).is_some()).then_some(found)
}

/// Creates a member's directories, writes its files and starts it.
fn create_and_start(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    host: &Host,
    after: &Value,
    parts: &[StartupFile],
    contents: Vec<Content>,
) -> Result<Planned, Refusal> {
    let mut steps = runner.directories(after, host)?;
    let written = plan_files(request, host, &wanted_files(parts, contents))?;
    let is_simulated = files::is_simulated(after);
    let data = if is_simulated { Data::Empty } else { Data::Present };
    let after = attrs::with(&written.described(after), [Lifecycle::data(data)]);
    steps.extend(written.steps);
    if !is_simulated {
        steps.extend(runner.start(&after, host)?);
    }
    Ok(Planned::new(after, steps))
}

fn wanted_files(parts: &[StartupFile], contents: Vec<Content>) -> Vec<WantedFile> {
    let file = |(part, content): (&StartupFile, _)| WantedFile {
        over: part.overwrites.clone(),
        owner: part.owner.clone(),
        ..WantedFile::new(&part.path, part.mode, content)
    };
    parts.iter().zip(contents).map(file).collect()
}

/// Returns the contents of an object's startup files, if all are known.
fn known_contents(parts: &[StartupFile], object: &Value) -> Option<Vec<String>> {
    parts.iter().map(|part| attrs::text(object, part.attr).map(str::to_owned)).collect()
}

fn plain(texts: &[String]) -> Vec<Content> {
    texts.iter().map(|text| Content::Plain(text.as_bytes().into())).collect()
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
    host: &'r Host,
    /// The member as configured, with the flags for a bootstrap.
    member: EtcdMember,
    wanted: &'r Value,
    inputs: &'r Inputs,
    /// The member's startup files.
    parts: &'r [StartupFile],
}

impl MemberPlan<'_> {
    /// Plans an existing member.
    fn change(mut self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.member.restarted_for = member::restarted_for(prior.object, self.wanted);
        let member = self.with_pod_guard(self.with_existing_initial_cluster(prior), prior);
        let mut stays = MemberPlan { member, ..self };
        stays.keep_adopted_startup_limit(prior);
        if self.member.restarted_for != prior.lifecycle.restarted_for && stays.is_up_to_date(prior)
        {
            // The host already has this restart marker from another state file. Force a restart.
            stays.member.restarted_for.iter_mut().for_each(|mark| mark.push('+'));
        }
        let facts = stays.facts(prior);
        let case = stays.case_during_open_change(facts, prior)?;
        let warning =
            if case.keeps_the_member() { stays.check_in_place_change(prior, case)? } else { None };
        let lost = stays.lost_data_warning(facts);
        let idle = stays.until_idle(prior, case)?;
        let release = attrs::text(self.wanted, self.runner.version_attr()).unwrap_or_default();
        let cancel = membership::cancel_downgrade(self.request, release);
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
            Case::ResumeJoin => stays.resume_join(prior, &self.member),
            Case::Start => self.start(prior),
            Case::Write => stays.run(prior),
            Case::Keep => stays.keep(prior),
            Case::Restart => stays.restart(prior),
            Case::StartAlone => stays.start_alone(prior),
            Case::RefuseAddress => {
                let Lifecycle { peer_url, client_url, .. } = &prior.lifecycle;
                let addresses = (peer_url.as_deref(), client_url.as_deref());
                Err(membership::cannot_update_peer_url(&self.member, addresses))
            }
            Case::RefuseRebootstrap => Err(stays.cannot_rejoin()),
            Case::RefuseChange => Err(stays.unknown_status("was not changed")),
        }?;
        planned.steps.extend(cancel.filter(|_| matches!(case, Case::Keep | Case::Restart)));
        idle.into_iter().for_each(|idle| before_start::insert(&mut planned, 0, idle));
        let warnings = warning.into_iter().chain(lost).collect();
        Ok(Planned { warnings, ..planned })
    }

    /// Plans a new member.
    fn create(self) -> Result<Planned, Refusal> {
        // The files of an interrupted run may still start the member under its listed ID.
        let is_listed = self.listed().is_some_and(|own| own.is_voter && !own.has_leader);
        let unstarted = self.request.found.filter(|_| self.request.in_flight && is_listed);
        let lost = self.listed_before();
        match (self.facts_of_new().case(), unstarted) {
            (Case::Restore, _) => self.restore(),
            (Case::Join, _)
                if self.request.member.is_some_and(|member| member.follows_former_member) =>
            {
                self.reuse_host()
            }
            (Case::Join, Some(found)) => self.rejoin(&Prior::read(found)?),
            (case, _) => self.bootstrap_or_join(case, lost),
        }
    }

    /// Bootstraps or joins the cluster. A `lost` member is removed from the member list first.
    fn bootstrap_or_join(mut self, case: Case, lost: Option<&Member>) -> Result<Planned, Refusal> {
        let previous = self.set_aside_stale_data(case)?;
        let warning = (!previous.is_empty())
            .then(|| data_dir::stale_data_warning(self.host, &self.member.data_dir));
        let mut first_start = match (case, self.request.cluster) {
            (Case::Join, Some(service)) => {
                keep_existing_config::check_not_new(self.request)?;
                self.may_join()?;
                let now = service.running();
                let moves = now.map(|now| membership::join_changes(&self.member, now, lost));
                self.join(service, moves.unwrap_or_default())?
            }
            (Case::StartAsListed, Some(service)) => {
                self.may_join()?;
                membership::as_listed(&self.member, service)
            }
            (Case::RefuseBootstrap, _) => return Err(self.unknown_status("was not created")),
            _ if self.member.is_learner => self.join_new_cluster(),
            _ => membership::bootstrap(&self.member),
        };
        self.set_initial_cluster(&first_start);
        if !first_start.moves.is_empty() {
            preflight::check_space_for_copy(self.request.config, &self.member.data_dir)?;
            // Pull the image first: the cluster waits for a learner once it is added.
            let image = self.runner.fetch(self.wanted, self.host);
            let previous = previous.into_iter().chain(self.set_aside_data_at_new_location());
            first_start.before.splice(0..0, previous.chain(image));
        }
        // Ignore the object being replaced.
        let request = PlanRequest { prior: None, ..*self.request };
        let planned = match first_start.state {
            ClusterState::New if !files::is_simulated(self.wanted) => self.bootstrap(&request)?,
            _ => {
                let texts = self.runner.render(&self.member, self.wanted)?;
                let after =
                    attrs::with(&self.planned_object(&texts), [Lifecycle::cluster_token(None)]);
                let (parts, texts) = (self.parts, plain(&texts));
                create_and_start(self.runner, &request, self.host, &after, parts, texts)?
            }
        };
        let warnings = warning.into_iter().collect();
        self.with_membership_steps(first_start, Planned { warnings, ..planned })
    }

    fn join(
        &self,
        service: &ObservedCluster,
        moves: Vec<MemberChange>,
    ) -> Result<FirstStart, Refusal> {
        match ClusterAtTurn::of(service, self.request.turn) {
            Some(at) => membership::join(&self.member, &at, moves),
            None => Err(self.unknown_status("was not created")),
        }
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
        let FirstStart { before, after, moves: member_changes, .. } = first_start;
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
        let stays = prior.lifecycle.keep_data || self.request.prior.is_none();
        let kept = if stays { self.set_aside(prior) } else { Vec::new() };
        let planned = self.bootstrap_or_join(case, None)?;
        let steps = kept.into_iter().chain(planned.steps).collect();
        Ok(Planned { steps, replace: Some(why.to_owned()), ..planned })
    }

    fn set_aside(&self, prior: &Prior<'_>) -> Vec<Step> {
        let log = runner::wal_dir(self.runner, prior.object);
        data_dir::set_aside(self.host, &prior.data_dir, log, data_dir::PREVIOUS)
    }

    /// Stops a member that lost its data and adds it again. Until it is stopped, it keeps
    /// restarting under its old identity and leaves an empty data directory behind.
    fn rejoin(self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let previous = self.set_aside(prior);
        let at = self.request.cluster.and_then(|of| ClusterAtTurn::of(of, self.request.turn));
        let lost = self.listed();
        let spared = at.zip(lost).and_then(|(at, lost)| at.wait_for_quorum_without(&lost.name));
        let mut steps: Vec<Step> = spared.into_iter().collect();
        steps.extend(self.runner.stop(prior.object, self.host)?);
        steps.extend(previous);
        // Stopping the member has removed its files.
        let request = PlanRequest { found: None, ..*self.request };
        let planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Join, lost)?;
        steps.extend(planned.steps);
        Ok(Planned { steps, ..planned })
    }

    /// Resumes a join that was interrupted before the learner was promoted.
    fn resume_join(
        mut self,
        prior: &Prior<'_>,
        configured: &EtcdMember,
    ) -> Result<Planned, Refusal> {
        let Some(service) = self.request.cluster else { return self.keep(prior) };
        self.may_join()?;
        let next = membership::join_change(configured);
        let first_start =
            MemberPlan { member: configured.clone(), ..self }.join(service, vec![next])?;
        let planned = if self.is_joining(prior) {
            self.unchanged(prior)?
        } else {
            self.set_initial_cluster(&first_start);
            // Stop first, so that a learner never runs with other files than those on its host.
            let unit = systemd::unit_of(prior.object);
            let stop = unit.map(|name| unit::unit(self.host, name, UnitVerb::Stop));
            let planned = self.run(prior)?;
            Planned { steps: stop.into_iter().chain(planned.steps).collect(), ..planned }
        };
        let after = attrs::with(&planned.after, [Lifecycle::data(Data::Present)]);
        self.with_membership_steps(first_start, Planned { after, ..planned })
    }

    /// Plans an initial member that never ran. It starts together with the other initial members.
    fn start(self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let stop = [self.only_without_quorum(prior)].into_iter().flatten();
        let stop: Vec<Step> = stop.chain(self.runner.stop(prior.object, self.host)?).collect();
        // Stopping the member has removed its files.
        let request = PlanRequest { found: None, ..*self.request };
        let planned =
            MemberPlan { request: &request, ..self }.bootstrap_or_join(Case::Bootstrap, None)?;
        Ok(Planned { steps: [stop, planned.steps].concat(), ..planned })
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
        if !self.is_new() {
            member::check_ports_unchanged(prior.object, self.wanted)?;
        }
        // Without data, an older etcd may never have run. The second planning pass decides.
        let may_have_run = self.request.cluster.is_some() || prior.has_data();
        match may_have_run || files::is_simulated(prior.object) {
            true => self.upgrade(prior.object, case),
            false => Ok(None),
        }
    }

    /// Returns true if the cluster cannot have accepted any writes.
    fn is_new(&self) -> bool {
        self.request.cluster.is_some_and(ObservedCluster::is_new)
    }

    /// The error for a member that cannot be changed while the cluster's status is unknown.
    fn unknown_status(&self, what: &str) -> Refusal {
        let empty = ObservedCluster::default();
        let service = self.request.cluster.unwrap_or(&empty);
        membership::unknown_status(&format!("{} {what}", self.member.name), service)
    }

    fn cannot_rejoin(&self) -> Refusal {
        let cluster = self.request.cluster.and_then(ObservedCluster::running);
        cluster.map_or_else(
            || self.unknown_status("was not changed"),
            |cluster| membership::cannot_join(&self.member.name, cluster),
        )
    }

    fn upgrade(&self, prior: &Value, case: Case) -> Result<Option<Diagnostic>, Refusal> {
        let Some([before, after]) = self.releases(prior) else { return Ok(None) };
        upgrade::check_drift(self.request, before, after)?;
        keep_existing_config::check_version_skew(self.request, before, after)?;
        let others = match self.request.cluster {
            _ if files::is_simulated(self.wanted) => PeerVersions::Directories,
            _ => membership::peer_versions(self.request),
        };
        if case == Case::Rejoin && others.all_have_minor_of(after) {
            // The member copies its data from the cluster, so its old version is irrelevant.
            return Ok(None);
        }
        upgrade::check(self.runner.kind(), before, after, &others)
            .map_err(|refusal| Refusal { attr: Some(self.runner.version_attr()), ..refusal })
    }

    fn may_join(&self) -> Result<(), Refusal> {
        let release = attrs::text(self.wanted, self.runner.version_attr()).unwrap_or_default();
        upgrade::may_join(self.runner.kind(), release, &membership::peer_versions(self.request))
            .map_err(|refusal| self.advise_end_of_open_change(release, refusal))
            .map_err(|refusal| keep_existing_config::explain_version(self.request, refusal))
            .map_err(|refusal| Refusal { attr: Some(self.runner.version_attr()), ..refusal })
    }

    /// Returns the etcd release before and after this plan, if both are known.
    fn releases<'v>(&'v self, prior: &'v Value) -> Option<[&'v str; 2]> {
        let release = |object| attrs::text(object, self.runner.version_attr());
        // For an adopted systemd service, only the running process knows its version.
        let runs = match self.runner.kind() {
            RunnerKind::Systemd => self.running_version(),
            RunnerKind::Kubelet => None,
        };
        Some([runs.or(release(prior))?, release(self.wanted)?])
    }

    /// Returns the member with its existing `--initial-cluster`, since updating that flag would
    /// restart every member on each join. Until the cluster has run, the flag can still be
    /// corrected.
    fn with_existing_initial_cluster(&self, prior: &Prior<'_>) -> EtcdMember {
        let mut member = self.member.clone();
        if self.is_new() {
            return member;
        }
        let flags = self.runner.known_flags(prior.object).or_else(|| self.recorded_flags());
        let flag = |name: &str| flags.as_ref()?.get(name);
        if let Some(all) = flag("initial-cluster") {
            let own = Peer { name: member.name.clone(), url: member.peer_url() };
            let peer = |one: &str| {
                let (name, url) = one.split_once('=')?;
                Some(Peer::new(if url == own.url { &own.name } else { name }, url))
            };
            member.initial_cluster = all.split(',').filter_map(peer).collect();
            let state = flag("initial-cluster-state").and_then(|state| state.parse().ok());
            member.initial_cluster_state = state;
        } else if let Some(cluster) = self.request.cluster.and_then(ObservedCluster::running) {
            member.initial_cluster = cluster.members.iter().map(Peer::from).collect();
            member.initial_cluster_state = Some(ClusterState::Existing);
        }
        member
    }

    /// Returns the flags in the state, for a member that may never have had quorum. Its next probe
    /// can tell so only if `--initial-cluster` still lists the members of its bootstrap.
    fn recorded_flags(&self) -> Option<runner::Flags> {
        let has_joined = self.listed().is_some_and(|listed| !listed.client_url.is_empty());
        let recorded = self.request.member?.recorded.as_ref().filter(|_| !has_joined)?;
        self.runner.known_flags(recorded)
    }

    /// Returns the planned object with these file contents.
    fn planned_object(&self, texts: &[String]) -> Value {
        let member = &self.member;
        let lifecycle = [
            Lifecycle::client_url(member.client_url()),
            Lifecycle::peer_url(member.peer_url()),
            Lifecycle::health_url(member::health_url(member)),
            Lifecycle::restarted_for(member.restarted_for.clone()),
        ];
        let parts = self.parts.iter().zip(texts);
        let texts = parts.map(|(part, text)| (part.attr, text.as_str().into()));
        let is_simulated = files::is_simulated(self.wanted);
        let state = self.runner.state();
        let state = state
            .map(|(attr, healthy)| (attr, attrs::optional((!is_simulated).then_some(healthy))));
        attrs::with(self.wanted, lifecycle.into_iter().chain(texts).chain(state))
    }

    /// Writes the files without restarting the member.
    fn write(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let texts = self.runner.render(&self.member, self.wanted)?;
        let after =
            attrs::with(&self.planned_object(&texts), [Lifecycle::data(prior.lifecycle.data)]);
        let wanted = wanted_files(self.parts, plain(&texts));
        let written = plan_files(self.request, self.host, &wanted)?;
        Ok(Planned::new(written.described(&after), written.steps))
    }

    /// Writes the files and restarts the member with them.
    fn run(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        self.runner.may_write(self.wanted, self.host)?;
        let Planned { after, steps: write, .. } = self.write(prior)?;
        let hand_over = self.hand_over(prior)?;
        if files::is_simulated(self.wanted) {
            return Ok(Planned::new(after, [hand_over, write].concat()));
        }
        let start = self.runner.start(&after, self.host)?;
        // The kubelet starts a member as soon as its manifest exists, so hand over first. With
        // systemd, write first, so that a write error surfaces before the member is stopped.
        let steps = match start.is_empty() {
            true => [hand_over, write],
            false => [write, hand_over],
        };
        Ok(Planned::new(after, steps.into_iter().flatten().chain(start).collect()))
    }

    /// Creates a learner's directories, and transfers the data to a new user.
    fn hand_over(&self, prior: &Prior<'_>) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        // The data directory of a learner may be gone, and only root can create it.
        let is_learner = self.listed().is_some_and(|listed| !listed.is_voter);
        if is_learner && !prior.has_data() {
            steps.extend(self.runner.directories(self.wanted, self.host)?);
        }
        // After an interruption, the unit may already name the new user while the data does not.
        let own = self.request.member.filter(|_| self.request.in_flight);
        let mut ends =
            own.into_iter().flat_map(|own| own.existing.iter().chain(&own.interrupted_change));
        let changes_user =
            |object: &&Value| systemd::user_of(object) != systemd::user_of(self.wanted);
        let before = ends.find(changes_user).unwrap_or(prior.object);
        steps.extend(self.runner.hand_over_data(before, self.wanted, self.wanted, self.host)?);
        Ok(steps)
    }

    /// Plans a member whose files are up to date. Wrong file modes are repaired without a restart.
    fn unchanged(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let has_mode = |part: &StartupFile| {
            files::has_mode_and_owner(prior.object, &part.path, part.mode, &part.owner)
        };
        let has_modes = self.parts.iter().all(has_mode);
        Ok(match known_contents(self.parts, prior.object).filter(|_| has_modes) {
            Some(texts) => {
                let after = attrs::with(
                    &self.planned_object(&texts),
                    [Lifecycle::data(prior.lifecycle.data)],
                );
                Planned::new(files::unchanged(&after, prior.object), Vec::new())
            }
            None => self.write(prior)?,
        })
    }

    /// Leaves a member running. After an interrupted run, the plan waits until it is healthy.
    fn keep(&self, prior: &Prior<'_>) -> Result<Planned, Refusal> {
        let mut planned = self.unchanged(prior)?;
        if let Some(service) = self.request.cluster.filter(|_| self.drops_a_member(prior)) {
            let missing = membership::remove_unstarted_initial_members(&self.member.name, service);
            planned.steps.extend(missing);
        }
        // If data may be lost or the membership changes, the cluster must be queried.
        let is_intact =
            prior.has_data() && !self.drops_a_member(prior) && !self.changes_role(prior);
        let needs_query = self.request.cluster.is_none() && !is_intact;
        if (self.request.in_flight || needs_query) && !files::is_simulated(&planned.after) {
            // Without quorum, the members that would restore it start only after this one.
            let at = self.request.cluster.and_then(|of| ClusterAtTurn::of(of, self.request.turn));
            let can_serve = at.zip(self.listed()).is_none_or(|(at, own)| at.has_quorum_with(own));
            let probe = self.probe(None)?;
            planned.steps.push(if can_serve {
                probe.until_healthy()
            } else {
                probe.until_started()
            });
            planned.member_changes = vec![self.restart_change(self.listed(), true)];
        }
        Ok(planned)
    }

    /// Returns the restart change, using the name in the member list, which may predate a rename.
    fn restart_change(&self, known: Option<&Member>, is_recovery: bool) -> MemberChange {
        let name = known.map_or(&*self.member.name, |known| &known.name);
        let change = MemberChange::new(MemberChangeKind::Restart, name, &self.member.peer_url());
        MemberChange { is_recovery, ..change }
    }

    fn drops_a_member(&self, prior: &Prior<'_>) -> bool {
        let known = attrs::text_map(prior.object, Names::<Inputs>::cluster);
        known.keys().any(|name| !self.inputs.cluster.contains_key(name))
    }
}
