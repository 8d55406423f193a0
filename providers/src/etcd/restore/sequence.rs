//! The sequence of `quorate restore`. One member is restored, and the others join it:
//!
//! 1. Preview the whole cluster, choose the data and the member, and ask for approval.
//! 2. Install that member's files and build its data, while the cluster still serves.
//! 3. Switch to that member ([`super::switch`]). An interrupted switch resumes from its record.
//! 4. Make an ordinary plan, and apply it. That also rebuilds a lost Kubernetes control plane.

use std::collections::BTreeSet;

use quorate_engine::apply::{Halt, Outcome, Run, Stop};
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep};
use quorate_engine::event::{Events, IgnoreEvents};
use quorate_engine::plan::{PlannedObject, Target};
use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{ClusterRecord, RestoredMember, Standing, UnfinishedRestore};
use quorate_engine::state::{LockedState, rfc3339};
use quorate_engine::world::{Host, LocalFile, Step};

use super::operator::{Operator, Origin, Preview, Proposal};
use super::restored_data::{Build, RestoredData};
use super::{ClusterToRestore, KnownMember, SurveyedMembers, cluster_id, observe_members};
use super::{preflight, settings};
use crate::etcd::backup::snapshot_file::Snapshot;
use crate::etcd::topology::former_member::serving_beside;
use crate::kubeadm::api_servers::{self, ApiServer};

/// The amount added to the highest known revision, to cover writes that clients saw but no
/// reachable member reports. See `op-guide/recovery` in the etcd docs.
pub(crate) const REVISION_MARGIN: u64 = 1_000_000_000;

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
    /// # Errors
    /// Fails if the restore is unsafe or not approved, or if a step before that apply fails.
    pub async fn run(&mut self) -> Result<Option<Outcome>, O::Error> {
        preflight::check_hosts_are_real(&self.cluster)?;
        let mut found = self.survey_with(&*self.run.events).await;
        self.stopped = found.api_servers.iter().filter(|of| of.is_stopped).cloned().collect();
        let unfinished = found.unfinished_restore().cloned();
        preflight::check_access(&found.members)?;
        preflight::check_names(&self.request, &self.cluster, &found.members, unfinished.as_ref())?;
        if !self.cluster.is_recorded && unfinished.is_none() {
            preflight::check_hosts_are_empty(&found.members)?;
        }
        let kept = self.cluster_to_keep(&found);
        if kept.is_some() && self.add_former_members().await {
            found = self.survey().await;
        }
        if let Some(record) = &kept
            && let Some(id) = record.current()
            && found.members.is_split()
        {
            self.rejoin(record, found).await?;
            self.operator.restored(id)?;
            return self.join().await.map(Some);
        }
        let serving = found.members.serving();
        let restored = match (self.request.snapshot.clone(), unfinished) {
            (Some(snapshot), _) => {
                let (preview, found) = self.preview(found).await?;
                self.replace(None, snapshot, &preview, &found).await?
            }
            (None, Some(unfinished)) => {
                let Some(restored) = self.resume(unfinished, found).await? else { return Ok(None) };
                restored
            }
            (None, _) if serving.is_empty() => {
                let (preview, found) = self.preview(found).await?;
                self.recover(&preview, &found).await?
            }
            (None, _) if !self.stopped.is_empty() => {
                return self.abandon(&found).await.map(|()| None);
            }
            (None, _) => return Err(preflight::recovery_refused(&found.members).into()),
        };
        self.operator.restored(&restored)?;
        self.join().await.map(Some)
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
        let (look, members, state) = (&*self.run.world, &self.cluster.members, self.state.state());
        let used = Vec::from_iter(members.iter().map(|m| (m.host.clone(), m.client_url.clone())));
        let hosts = Vec::from_iter(self.cluster.hosts.iter().cloned());
        let (members, mut api_servers) = tokio::join!(
            observe_members(look, members, events),
            api_servers::find(look, &hosts, &used)
        );
        let record = self.record();
        let mut others = state.clusters.iter().filter(|other| Some(*other) != record.as_ref());
        if others.any(|other| other.unfinished_restore().is_some()) {
            // Other API servers may have been stopped for the restore of another cluster.
            api_servers.retain(|server| server.uses(&used));
        }
        Survey { members, api_servers, record }
    }

    /// Plans the whole cluster, so that errors in the configuration are found before any change.
    pub(super) async fn preview(&mut self, found: Survey) -> Result<(Preview, Survey), O::Error> {
        let (planning, observed) = self.plan_restored(self.targets()).await?;
        let planned = planning.plan.objects.iter().filter(|of| self.is_member(of));
        let members = planned.filter_map(|of| KnownMember::of(&of.addr, of.change.after()?));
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
        let (inputs, state) = (self.run.inputs, self.state.state());
        let pki = settings::Pki::of(inputs, state, !found.members.serving().is_empty());
        let errors = settings::pending(inputs, &pki, &self.cluster, &preview.members, version);
        errors.into_iter().for_each(|error| self.diagnostics.push(error));
        Ok(self.diagnostics.reported()?)
    }

    /// Restores a snapshot, or the copy of the database of a `survivor`.
    pub(super) async fn replace(
        &mut self,
        survivor: Option<&str>,
        mut snapshot: Snapshot,
        preview: &Preview,
        found: &Survey,
    ) -> Result<ClusterId, O::Error> {
        self.check_settings(preview, found, snapshot.version.as_deref())?;
        self.check_no_split(found, None).await?;
        let warnings = self.check_keys(&mut snapshot, survivor.is_some()).await?;
        warnings.into_iter().for_each(|warning| self.operator.warn(warning));
        let hosts = observe_members(&*self.run.world, &preview.members, &IgnoreEvents).await;
        let record = self.record();
        let (member, host) =
            preflight::choose(&self.cluster, record.as_ref(), (&hosts, &found.members), &snapshot)?;
        let is_elsewhere =
            |on: &Host| on.connection != member.host.connection || host.has_foreign_restore_dir;
        if let Some(from) = snapshot.host.clone().filter(is_elsewhere) {
            snapshot = self.operator.download(&from, &snapshot).await?;
        }
        let etcdutl = self.request.etcdutl.clone();
        preflight::check_snapshot(member, &snapshot, &hosts, etcdutl.is_some())?;
        let (restore, token) =
            self.new_restore(member, &snapshot, preview, found, survivor.is_some());
        let data = RestoredData::of(member, restore.revision);
        let build = data.build(&snapshot, &token, etcdutl, host)?;
        let inputs = self.inputs_of(member, preview);
        let install = inputs.iter().flat_map(|object| object.change.steps()).cloned();
        let switch = self.switch_steps(member, &data.swap(), preview, found);
        let steps = Vec::from_iter(install.chain(build.steps()).chain(switch));
        let origin =
            match found.members.members.iter().find(|member| Some(&*member.known.name) == survivor)
            {
                Some(survivor) => Origin::Survivor(
                    &survivor.known.name,
                    survivor.standing(record.as_ref()),
                    &snapshot,
                ),
                None => Origin::Snapshot(&snapshot),
            };
        self.approve(&Proposal::Replace { origin, member, steps: &steps, preview }, found).await?;
        let result = async {
            self.install(inputs.iter().map(|of| of.addr.clone().into()).collect()).await?;
            self.build(member, build).await?;
            self.switch(member, data.swap(), &restore, found).await
        };
        let result = result.await;
        if self.state.state().cluster(&restore.cluster_id).is_none() {
            self.clean_up(data.discard()).await?;
        }
        result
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
        let earlier = self.record().map(|record| record.restored_revision());
        let known = earlier.into_iter().chain(found.members.revision());
        let checked = super::cluster::checked_revision(self.state.state(), &inputs.registry);
        let highest = known.fold(snapshot.revision.max(checked), u64::max);
        let revision = highest.saturating_add(REVISION_MARGIN);
        // A new token keeps the previous members from communicating with the restored ones.
        let token = format!("restore-{revision}-{}", inputs.now);
        let all = self.cluster.members.iter().chain(&preview.members);
        let restore = UnfinishedRestore {
            cluster_id: cluster_id(&token, [&*member.peer_url]),
            since: rfc3339(inputs.now),
            revision,
            peer_urls: all.map(|member| member.peer_url.clone()).collect(),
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
        let (mut later, mut inputs) = (BTreeSet::new(), Vec::new());
        // The plan lists each object after its dependencies.
        for (object, source) in preview.plan().objects.iter().zip(&preview.planning.sources) {
            let is_there = object.host().and_then(Host::from_value).as_ref() == Some(&member.host);
            if self.is_member(object) || !source.depends_on.is_disjoint(&later) {
                later.insert(object.addr.config());
            } else if is_there && object.change.planned().is_some_and(|of| !of.steps.is_empty()) {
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
        let is_tool = !failed.is_empty();
        if !is_tool {
            failed = self.on_hosts(build.work, Stop::Finish).await?;
        }
        failed.extend(self.on_hosts(build.release_tool, Stop::Finish).await?);
        self.report(failed, |error| preflight::not_prepared(error, is_tool))
    }

    /// Continues an interrupted switch with the data that it has built, so it needs no snapshot.
    /// Returns `None` if it abandons the restore instead, because the previous cluster serves.
    async fn resume(
        &mut self,
        restore: UnfinishedRestore,
        found: Survey,
    ) -> Result<Option<ClusterId>, O::Error> {
        let own = restore.member.clone();
        let (preview, found) = self.preview(found).await?;
        let restored = self.record().unwrap_or_default().restored();
        let serving = found.members.standings_of_serving(&restored);
        let mut resumable = None;
        // The flag may be left from the first run, and must not discard the writes made since.
        let serves = serving.contains(&Standing::Current);
        if serves || !self.request.excluded_survivors.contains(&*own.name) {
            let is_own = |of: &&KnownMember| of.peer_url == own.peer_url && !of.is_learner;
            let member = preview.members.iter().find(is_own).ok_or_else(|| unavailable(&own))?;
            self.check_settings(&preview, &found, own.version.as_deref())?;
            let data = RestoredData::of(member, restore.revision);
            let progress = data.progress(&*self.run.world).await.map_err(Halt::World)?;
            resumable = Some((member, data, progress.ok_or_else(|| unavailable(&own))?));
        }
        let is_replaced = serving.iter().all(|standing| *standing == Standing::Current);
        let (member, swap): (_, Vec<Step>) = match resumable {
            // The member may have accepted writes.
            Some((member, _, progress)) if progress.is_swapped => (member, Vec::new()),
            _ if !is_replaced && found.members.is_split() => {
                return Err(preflight::recovery_refused(&found.members).into());
            }
            _ if !is_replaced => return self.abandon(&found).await.map(|()| None),
            // Until it is set aside, a survivor's data may become newer than its copy.
            Some((member, data, progress)) if !(own.is_from_survivor && progress.has_data) => {
                (member, data.swap())
            }
            _ => return self.recover(&preview, &found).await.map(Some),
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
        let is_needed = self.record().is_some_and(|record| record.unfinished_restore().is_some());
        let members = found.members.members.iter().filter(|_| !is_needed);
        self.clean_up(members.flat_map(|of| of.known.remove_restore_files()).collect()).await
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
        let (now, before) = (&survey.members, &found.members);
        // The member of an interrupted restore may finish starting at any time.
        let starting =
            survey.record.as_ref().filter(|record| record.unfinished_restore().is_some());
        let starting = starting.map(ClusterRecord::restored);
        let is_expected = |id: &ClusterId| {
            starting.as_ref().is_some_and(|restored| restored.standing(id) == Standing::Current)
        };
        let change = if now.unreached != before.unreached {
            "Hosts became reachable or unreachable"
        } else if self.request.snapshot.is_some() {
            return Ok(survey);
        } else if !(&now.serving() ^ &before.serving()).into_iter().all(is_expected) {
            "The cluster gained or lost quorum"
        } else if starting.is_none() && now.serving().is_empty() && now.has_written_since(before) {
            "The surviving members may have accepted writes"
        } else {
            return Ok(survey);
        };
        let detail = format!("{change} since the restore was planned. No member was stopped.");
        let help = "Check `quorate status` before you run the command again.";
        Err(Diagnostic::external("Plan is stale", detail).help(help))
    }

    /// Returns the state's record of this cluster.
    pub fn record(&self) -> Option<ClusterRecord> {
        self.cluster.record(self.state.state(), &self.run.inputs.registry).cloned()
    }
}

/// Returns the error for an interrupted restore whose data cannot be found.
fn unavailable(RestoredMember { name, peer_url, data_dir, .. }: &RestoredMember) -> Diagnostic {
    let detail = format!(
        "The interrupted restore built its data for {name} at {peer_url}, in {data_dir}. That \
         member is unreachable, is configured differently now, or has lost that data. Nothing was \
         changed."
    );
    let help = format!(
        "Bring {name} back as it was, and run the command again. Otherwise, power it off and \
         start over with `quorate restore SNAPSHOT`, or return to the data of the other members \
         with `quorate restore -exclude-survivor={name}`."
    );
    let error = Diagnostic::external("Cannot resume the restore", detail).help(help);
    error.next(NextStep::RestoreSnapshot)
}
