//! The sequence of `quorate restore`. One member is restored, and the others join it:
//!
//! 1. Preview the whole cluster, choose the data and the member, and ask for approval.
//! 2. Install that member's files and build its data, while the cluster still serves.
//! 3. Switch to that member ([`super::switch`]). An interrupted switch resumes from its record.
//! 4. Make an ordinary plan, and apply it. That also rebuilds a lost Kubernetes control plane.
//! 5. Give the users of Kubernetes the access that the state has ([`super::users`]).
//!
//! Talos and OpenShift restore one member too. The snapshot is uploaded once, and the planner only
//! has to start one member. The cost is a single copy of the data until the first join. Restoring
//! all members at once was rejected, because its interruptions needed a decision table of their
//! own. So was bootstrapping an empty cluster first: nodes stop their pods when an API server
//! returns an empty database.

use std::collections::BTreeSet;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::apply::{Halt, Outcome, Run, Stop};
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep};
use quorate_engine::event::{Events, IgnoreEvents};
use quorate_engine::plan::PlannedObject;
use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{ClusterRecord, RestoredMember, Standing, UnfinishedRestore};
use quorate_engine::scope::Target;
use quorate_engine::state::{LockedState, rfc3339};
use quorate_engine::world::{Host, LocalFile, Step};
use quorate_providers::etcd::runner::test_pod;
use quorate_providers::etcd::topology::former_member::serving_beside;
use quorate_providers::kubeadm::status::api_servers::{self, ApiServer};

use super::members::remove_restore_files;
use super::operator::{Operator, Origin, Preview, Proposal};
use super::restored_data::{Build, RestoredData};
use super::start_obstacles::StartObstacles;
use super::steps::Planned;
use super::{
    ClusterToRestore, KnownMember, SurveyedMembers, cluster_id, observe_members, preflight,
    settings,
};
use crate::backup::REVISION_MARGIN;
use crate::backup::snapshot_file::Snapshot;

/// The status of the members and API servers.
pub struct Survey {
    /// The members.
    pub members: SurveyedMembers,
    /// The API servers that use the members.
    pub api_servers: Vec<ApiServer>,
    /// The state's record of the cluster.
    pub record: Option<ClusterRecord>,
}

impl Survey {
    /// Returns the restore that an earlier run has left unfinished.
    pub fn unfinished_restore(&self) -> Option<&UnfinishedRestore> {
        self.record.as_ref()?.unfinished_restore()
    }

    /// Returns the API servers that restart when members rejoin the cluster of `record`.
    ///
    /// One that has such a member among its endpoints may have cached the other cluster's data, and
    /// would go on serving it. One that an earlier run has left stopped must start again.
    pub fn api_servers_to_restart(&self, record: &ClusterRecord) -> Vec<ApiServer> {
        let mut foreign = Vec::new();
        for member in self.members.members.iter().filter(|member| member.must_rejoin(record)) {
            foreign.push((member.known.host.clone(), member.known.client_url.clone()));
        }
        let servers = self.api_servers.iter();
        servers.filter(|server| server.is_stopped || server.uses(&foreign)).cloned().collect()
    }
}

/// What the operator asked for.
#[derive(Clone, Default)]
pub struct Request {
    /// The snapshot. Without one, the cluster's condition decides what happens.
    pub snapshot: Option<Snapshot>,
    /// The `etcdutl` binary to upload.
    pub etcdutl: Option<LocalFile>,
    /// The members whose unreachable hosts the operator has powered off, by name.
    pub powered_off: BTreeSet<String>,
    /// The members whose data must not be recovered, by name.
    pub excluded_survivors: BTreeSet<String>,
    /// True if the modules of the control planes are left to a later apply.
    pub is_etcd_only: bool,
}

impl Request {
    /// Returns true if the operator has given up the data of this member.
    pub(super) fn excludes(&self, name: &str) -> bool {
        self.excluded_survivors.contains(name)
    }
}

/// One run of `quorate restore`.
pub struct Restoring<'a, O> {
    /// The configuration and the hosts.
    pub run: Run<'a>,
    /// The locked state.
    pub state: &'a mut LockedState,
    /// The cluster to restore.
    pub cluster: ClusterToRestore,
    /// The arguments of the command.
    pub request: Request,
    /// The user interface.
    pub operator: O,
    /// Collects warnings and errors.
    pub diagnostics: Diagnostics,
    /// Collects the API servers that the run leaves stopped.
    pub stopped: Vec<ApiServer>,
}

impl<O: Operator> Restoring<'_, O> {
    /// Starts, resumes or abandons a restore. Returns the outcome of the apply that joins the other
    /// members, or `None` if the restore was abandoned.
    ///
    /// A snapshot takes precedence, even over a healthy cluster or an unfinished restore. Without
    /// one, the survivors' data is recovered only if no cluster has quorum and no restore is
    /// unfinished.
    ///
    /// A cluster with quorum is refused without a snapshot, because `apply` repairs its members
    /// without the downtime of a restore.
    ///
    /// # Errors
    /// Fails if the restore is unsafe or not approved, or if a step before that apply fails.
    pub async fn run(&mut self) -> Result<Option<Outcome>, O::Error> {
        preflight::check_hosts_are_real(&self.cluster)?;
        let (mut found, preparation) = tokio::join!(
            self.survey_with(&*self.run.events),
            self.cluster.preparation.on_fresh_hosts(&*self.run.world)
        );
        self.cluster.preparation = preparation;
        self.stopped =
            found.api_servers.iter().filter(|server| server.is_stopped).cloned().collect();
        let unfinished = found.unfinished_restore().cloned();
        preflight::check_access(&found.members)?;
        preflight::check_names(&self.request, &self.cluster, &found.members, unfinished.as_ref())?;
        // Without a state, any data on the hosts is unknown, unless an interrupted restore put it
        // there.
        if !self.cluster.is_recorded && unfinished.is_none() {
            preflight::check_hosts_are_empty(&found.members)?;
        }
        // If the recorded cluster serves, the members of any other cluster rejoin it, and nothing
        // needs to be restored.
        let kept = self.cluster_to_keep(&found);
        if kept.is_some() && self.add_former_members().await {
            preflight::check_former_members(&*self.run.world, &self.cluster.members).await?;
            found = self.survey().await;
        }
        if let Some(record) = &kept
            && let Some(id) = record.current()
            && found.members.is_split()
        {
            self.rejoin(record, found).await?;
            self.operator.restored(id)?;
            return self.finish().await.map(Some);
        }
        let has_quorum = !found.members.serving().is_empty();
        let restored = if let Some(snapshot) = self.request.snapshot.clone() {
            let (preview, found) = self.preview(found).await?;
            self.replace(None, snapshot, &preview, &found).await?
        } else if let Some(unfinished) = unfinished {
            let Some(restored) = self.resume(unfinished, found).await? else { return Ok(None) };
            restored
        } else if !has_quorum {
            let (preview, found) = self.preview(found).await?;
            self.recover(&preview, &found).await?
        } else if !self.stopped.is_empty() {
            // The cluster serves, but an earlier run has left API servers stopped.
            self.abandon(&found).await?;
            return Ok(None);
        } else {
            return Err(preflight::recovery_refused(&found.members).into());
        };
        self.operator.restored(&restored)?;
        self.finish().await.map(Some)
    }

    /// Does what remains once the cluster serves. A failed join must not leave a revoked user with
    /// access, because the API servers already serve the restored data.
    async fn finish(&mut self) -> Result<Outcome, O::Error> {
        let joined = self.join().await;
        Box::pin(self.restore_users()).await;
        joined
    }

    /// Returns the record of the cluster, if its current data serves and is to stay.
    fn cluster_to_keep(&self, found: &Survey) -> Option<ClusterRecord> {
        if self.request.snapshot.is_some() || found.unfinished_restore().is_some() {
            return None;
        }
        let record = found.record.clone()?;
        if !found.members.standings_of_serving(&record).contains(&Standing::Current) {
            return None;
        }
        Some(record)
    }

    /// Adds the former members that serve another cluster. Returns true if there are any.
    async fn add_former_members(&mut self) -> bool {
        let former = self.state.state().former_members(&self.run.inputs.registry);
        let members = &mut self.cluster.managed.members;
        let current: Vec<_> =
            members.iter().map(|member| (&member.addr, &member.peer_url)).collect();
        let serving = serving_beside(&*self.run.world, former, &current).await;
        members.extend(
            serving.iter().filter_map(|former| KnownMember::of(&former.addr, &former.attrs)),
        );
        !serving.is_empty()
    }

    async fn survey(&self) -> Survey {
        self.survey_with(&IgnoreEvents).await
    }

    async fn survey_with(&self, events: &dyn Events) -> Survey {
        let look = &*self.run.world;
        let members = &self.cluster.members;
        let used: Vec<(Host, String)> =
            members.iter().map(|member| (member.host.clone(), member.client_url.clone())).collect();
        let hosts: Vec<Host> = self.cluster.hosts.iter().cloned().collect();
        let (members, mut api_servers) = tokio::join!(
            observe_members(look, members, events),
            api_servers::find(look, &hosts, &used)
        );
        let record = self.record();
        let clusters = &self.state.state().clusters;
        let mut others = clusters.iter().filter(|other| Some(*other) != record.as_ref());
        if others.any(|other| other.unfinished_restore().is_some()) {
            // Other API servers may have been stopped for the restore of another cluster.
            api_servers.retain(|server| server.uses(&used));
        }
        Survey { members, api_servers, record }
    }

    /// Plans the whole cluster, so that errors in the configuration are found before any change.
    pub(super) async fn preview(&mut self, found: Survey) -> Result<(Preview, Survey), O::Error> {
        let Planned { planning, observed } = self.plan_restored(self.targets()).await?;
        let planned = planning.plan.objects.iter().filter(|object| self.is_member(object));
        let members =
            planned.filter_map(|object| KnownMember::of(&object.addr, object.change.after()?));
        let preview = Preview { members: members.collect(), planning };
        // The plan recognizes machines that have new addresses.
        let has_moved = self.cluster.refresh(&observed);
        Ok((preview, if has_moved { self.survey().await } else { found }))
    }

    fn is_member(&self, object: &PlannedObject) -> bool {
        let membership = self.run.inputs.registry.membership(&object.addr);
        membership.is_some() && self.cluster.contains(&object.addr)
    }

    /// Refuses pending changes. `version` is the etcd version that wrote the data, if it is known.
    pub(super) fn check_settings(
        &mut self,
        preview: &Preview,
        found: &Survey,
        version: Option<&str>,
    ) -> Result<(), O::Error> {
        let inputs = self.run.inputs;
        let is_serving = !found.members.serving().is_empty();
        let pki = settings::Pki::of(inputs, self.state.state(), is_serving);
        for error in settings::pending(inputs, &pki, &self.cluster, &preview.members, version) {
            self.diagnostics.push(error);
        }
        Ok(self.diagnostics.reported()?)
    }

    /// Restores a snapshot, or the copy of the database of a `survivor`.
    ///
    /// All checks precede the approval. The data is then built beside the current data, so that a
    /// failure before the switch stops no member.
    pub(super) async fn replace(
        &mut self,
        survivor: Option<&str>,
        mut snapshot: Snapshot,
        preview: &Preview,
        found: &Survey,
    ) -> Result<ClusterId, O::Error> {
        self.check_settings(preview, found, snapshot.version.as_deref())?;
        self.check_no_split(found, None).await?;
        for warning in self.check_kubernetes_version(&mut snapshot, survivor.is_some()).await? {
            self.operator.warn(warning);
        }
        let keys = self.check_keys(&mut snapshot, survivor.is_some()).await?;

        let planned = observe_members(&*self.run.world, &preview.members, &IgnoreEvents).await;
        let record = self.record();
        let obstacles = self.start_obstacles(&planned, preview).await;
        let chosen = preflight::choose(
            &self.cluster,
            record.as_ref(),
            &planned,
            &found.members,
            &snapshot,
            &obstacles,
        )?;
        let member = &chosen.known;
        if let Some(source) = snapshot.host.clone() {
            let is_on_other_host = source.connection != member.host.connection;
            // The build deletes another user's restore directory, with any survivor's copy in it.
            if is_on_other_host || chosen.has_foreign_restore_dir {
                snapshot = self.operator.download(&source, &snapshot).await?;
            }
        }
        let etcdutl = self.request.etcdutl.clone();
        preflight::check_snapshot(member, &snapshot, &planned, etcdutl.is_some())?;

        let (restore, token) =
            self.new_restore(member, &snapshot, preview, found, survivor.is_some());
        let data = RestoredData::of(member, restore.revision);
        let mut build = data.build(&snapshot, &token, etcdutl, chosen)?;
        // The switch stops the members that still run, so the host must first prove itself.
        if found.members.members.iter().any(|member| !member.state.is_stopped) {
            build.work.extend(test_pod::step(&member.object));
        }
        let inputs = self.inputs_of(member, preview);
        let install = inputs.iter().flat_map(|object| object.change.steps()).cloned();
        let switch = self.switch_steps(member, &data.swap(), preview, found);
        let steps: Vec<Step> =
            install.chain(build.steps()).chain(keys.clone()).chain(switch).collect();
        let origin = origin_of(&snapshot, survivor, found, record.as_ref());
        self.approve(&Proposal::Replace { origin, member, steps: &steps, preview }, found).await?;

        let result = async {
            self.install(inputs.iter().map(|object| object.addr.clone().into()).collect()).await?;
            self.build(member, build).await?;
            if !keys.is_empty() {
                self.on_all_hosts(keys).await?;
            }
            self.switch(member, data.swap(), &restore, found).await
        };
        let result = result.await;
        // Once the restore is in the state, the next run resumes from the data that was built.
        let is_recorded = self.state.state().cluster(&restore.cluster_id).is_some();
        if !is_recorded {
            self.clean_up(data.discard()).await?;
        }
        result
    }

    /// Queries what would keep each of the `planned` members from starting.
    async fn start_obstacles(
        &self,
        planned: &SurveyedMembers,
        preview: &Preview,
    ) -> StartObstacles {
        let mut candidates = Vec::new();
        for member in planned.members.iter().map(|member| &member.known) {
            let mut objects = self.inputs_of(member, preview);
            objects.extend(preview.plan().objects.iter().find(|object| object.addr == member.addr));
            let steps = objects.into_iter().flat_map(|object| object.change.steps());
            candidates.push((member, steps.map(|step| &step.op).collect()));
        }
        StartObstacles::find(&*self.run.world, &self.cluster, candidates).await
    }

    /// Describes a new restore, and returns its cluster token.
    fn new_restore(
        &self,
        member: &KnownMember,
        snapshot: &Snapshot,
        preview: &Preview,
        found: &Survey,
        is_from_survivor: bool,
    ) -> (UnfinishedRestore, String) {
        let inputs = self.run.inputs;
        // Clients must never see a revision twice, so the cluster starts above all that are known.
        let restored = self.record().map_or(0, |record| record.restored_revision());
        let reported = found.members.revision().unwrap_or(0);
        let checked = super::cluster::checked_revision(self.state.state(), &inputs.registry);
        let highest = snapshot.revision.max(restored).max(reported).max(checked);
        let revision = highest.saturating_add(REVISION_MARGIN);
        // A new token keeps the previous members from communicating with the restored ones.
        let token = format!("restore-{revision}-{}", inputs.now);
        let old_and_new_members = self.cluster.members.iter().chain(&preview.members);
        let restore = UnfinishedRestore {
            cluster_id: cluster_id(&token, [&*member.peer_url]),
            since: rfc3339(inputs.now),
            revision,
            peer_urls: old_and_new_members.map(|member| member.peer_url.clone()).collect(),
            member: RestoredMember {
                name: member.name.clone(),
                peer_url: member.peer_url.clone(),
                data_dir: member.data_dir.clone(),
                version: member.release.map(|release| release.to_string()),
                is_from_survivor,
            },
        };
        (restore, token)
    }

    /// Returns the changes on a member's host that need no running member, such as those of its
    /// binaries, certificates and firewall rules.
    fn inputs_of<'p>(&self, member: &KnownMember, preview: &'p Preview) -> Vec<&'p PlannedObject> {
        let mut members_and_dependents = BTreeSet::new();
        let mut inputs = Vec::new();
        // The plan lists each object after its dependencies.
        for (object, source) in preview.plan().objects.iter().zip(&preview.planning.sources) {
            let depends_on_member = !source.depends_on.is_disjoint(&members_and_dependents);
            if self.is_member(object) || depends_on_member {
                members_and_dependents.insert(object.addr.config());
                continue;
            }
            let is_on_host =
                object.host().and_then(Host::from_value).as_ref() == Some(&member.host);
            let has_steps = object.change.planned().is_some_and(|change| !change.steps.is_empty());
            if is_on_host && has_steps {
                inputs.push(object);
            }
        }
        inputs
    }

    async fn install(&mut self, inputs: Vec<Target>) -> Result<(), O::Error> {
        if inputs.is_empty() {
            return Ok(());
        }
        let planned = self.plan_restored(inputs).await?;
        let plan = self.revalidate(planned).await?;
        self.apply_completely(plan).await
    }

    /// Builds a member's new data beside its current data. An interrupt cancels this at once.
    async fn build(&mut self, member: &KnownMember, build: Build) -> Result<(), O::Error> {
        let host = std::slice::from_ref(&member.host);
        self.run.world.lock(host, self.state.holder()).await.map_err(Halt::World)?;
        let mut failed = self.on_hosts(build.check_tool, Stop::Finish).await?;
        let has_tool_failed = !failed.is_empty();
        if !has_tool_failed {
            failed = self.on_hosts(build.work, Stop::Finish).await?;
        }
        failed.extend(self.on_hosts(build.release_tool, Stop::Finish).await?);
        self.report(failed, |error| preflight::not_prepared(error, has_tool_failed))
    }

    /// Continues an interrupted switch with the data that it has built, so it needs no snapshot.
    /// Returns `None` if it abandons the restore instead, because the previous cluster serves.
    ///
    /// Built data that is not in place yet is used only if no newer data can exist. Otherwise, or
    /// if the operator excludes its member, the recovery starts over from the survivors, unless the
    /// previous cluster serves.
    async fn resume(
        &mut self,
        restore: UnfinishedRestore,
        found: Survey,
    ) -> Result<Option<ClusterId>, O::Error> {
        let interrupted = &restore.member;
        let (preview, found) = self.preview(found).await?;
        let restored = self.record().unwrap_or_default().restored();
        let serving = found.members.standings_of_serving(&restored);
        let restored_cluster_serves = serving.contains(&Standing::Current);
        let other_cluster_serves = serving.iter().any(|standing| *standing != Standing::Current);

        // The flag may be left from the first run, and must not discard the writes made since.
        let is_given_up = self.request.excludes(&interrupted.name) && !restored_cluster_serves;
        let mut resumable = None;
        if !is_given_up {
            let member = preview
                .members
                .iter()
                .find(|member| member.peer_url == interrupted.peer_url && !member.is_learner)
                .ok_or_else(|| unavailable(interrupted))?;
            self.check_settings(&preview, &found, interrupted.version.as_deref())?;
            let data = RestoredData::of(member, restore.revision);
            let progress = data.progress(&*self.run.world).await.map_err(Halt::World)?;
            let progress = progress.ok_or_else(|| unavailable(interrupted))?;
            // Until it is set aside, a survivor's data may become newer than its copy.
            let may_be_outdated = interrupted.is_from_survivor && progress.has_data;
            if progress.is_swapped {
                // The member may have accepted writes, so its data is never replaced again.
                resumable = Some((member, Vec::new()));
            } else if !other_cluster_serves && !may_be_outdated {
                resumable = Some((member, data.swap()));
            }
        }

        let Some((member, swap)) = resumable else {
            if !other_cluster_serves {
                return self.recover(&preview, &found).await.map(Some);
            }
            if found.members.is_split() {
                return Err(preflight::recovery_refused(&found.members).into());
            }
            // The previous cluster is back, and may have writes that the built data lacks.
            self.abandon(&found).await?;
            return Ok(None);
        };
        self.check_no_split(&found, None).await?;
        let steps = &self.switch_steps(member, &swap, &preview, &found);
        let origin = Origin::Interrupted(&restore);
        self.approve(&Proposal::Replace { origin, member, steps, preview: &preview }, &found)
            .await?;
        self.switch(member, swap, &restore, &found).await.map(Some)
    }

    /// Abandons a restore that replaced no data, and starts the API servers that it stopped.
    async fn abandon(&mut self, found: &Survey) -> Result<(), O::Error> {
        self.approve(&Proposal::Abandon, found).await?;
        self.survey_again(found).await?;
        self.start_servers().await?;
        self.forget_restore()?;
        // An earlier restore may still be unfinished, and needs its files to resume.
        if self.record().is_some_and(|record| record.unfinished_restore().is_some()) {
            return self.clean_up(Vec::new()).await;
        }
        let members = found.members.members.iter();
        self.clean_up(members.flat_map(|member| remove_restore_files(&member.known)).collect())
            .await
    }

    /// `new` is a member that is not in the state yet, but already has its certificates.
    pub(super) async fn check_no_split(
        &self,
        found: &Survey,
        new: Option<&KnownMember>,
    ) -> Result<(), Diagnostic> {
        preflight::check_no_split(&*self.run.world, &self.cluster, found, new, &self.request).await
    }

    /// Surveys the cluster under the host locks. Without a snapshot, the first survey decided what
    /// to do, so this fails if the cluster has changed since.
    pub(super) async fn survey_again(&self, found: &Survey) -> Result<Survey, Diagnostic> {
        let survey = self.survey().await;
        let Some(change) = self.change_since(found, &survey) else { return Ok(survey) };
        let detail = format!("{change} since the restore was planned. No member was stopped.");
        let help = help!("Check `{}` before you run the command again.", Quorate::Status);
        Err(Diagnostic::external("Plan is stale", detail).help(help))
    }

    /// Describes a change between two surveys that invalidates what the operator has approved.
    fn change_since(&self, approved: &Survey, latest: &Survey) -> Option<&'static str> {
        let before = &approved.members;
        let after = &latest.members;
        // The approved steps cover only the hosts that were reachable. A host that has returned may
        // also have newer data.
        if after.unreached != before.unreached {
            return Some("Hosts became reachable or unreachable");
        }
        // The operator has chosen the data, whatever condition the cluster is in.
        if self.request.snapshot.is_some() {
            return None;
        }
        // The member of an interrupted restore may finish starting at any time.
        let starting = match &latest.record {
            Some(record) if record.unfinished_restore().is_some() => Some(record.restored()),
            _ => None,
        };
        let is_starting = |id: &ClusterId| {
            starting.as_ref().is_some_and(|restored| restored.standing(id) == Standing::Current)
        };
        let serving = after.serving();
        if serving.symmetric_difference(&before.serving()).any(|id| !is_starting(id)) {
            return Some("The cluster gained or lost quorum");
        }
        // If quorum came and went, the copy of a survivor's data lacks the writes made meanwhile.
        if starting.is_none() && serving.is_empty() && after.has_written_since(before) {
            return Some("The surviving members may have accepted writes");
        }
        None
    }

    /// Returns the state's record of this cluster.
    pub fn record(&self) -> Option<ClusterRecord> {
        self.cluster.record(self.state.state(), &self.run.inputs.registry).cloned()
    }
}

/// Returns where a snapshot comes from, given the name of the `survivor` whose copy it may be.
fn origin_of<'a>(
    snapshot: &'a Snapshot,
    survivor: Option<&str>,
    found: &'a Survey,
    record: Option<&ClusterRecord>,
) -> Origin<'a> {
    let members = &found.members.members;
    match members.iter().find(|member| Some(&*member.known.name) == survivor) {
        Some(member) => Origin::Survivor(&member.known.name, member.standing(record), snapshot),
        None => Origin::Snapshot(snapshot),
    }
}

/// Returns the error for an interrupted restore whose data cannot be found.
fn unavailable(RestoredMember { name, peer_url, data_dir, .. }: &RestoredMember) -> Diagnostic {
    let detail = format!(
        "The interrupted restore built its data for {name} at {peer_url}, in {data_dir}. That \
         member is unreachable, is configured differently now, or has lost that data. Nothing was \
         changed."
    );
    let help = help!(
        "Bring {name} back as it was, and run the command again. Otherwise, power it off and start \
         over with `{}`, or return to the data of the other members with `{}`.",
        Quorate::Restore.with("SNAPSHOT"),
        Quorate::Restore.with(format!("-exclude-survivor={name}"))
    );
    let error = Diagnostic::external("Cannot resume the restore", detail).help(help);
    error.next(NextStep::RestoreSnapshot)
}
