//! Recovers all hosts, then applies until the cluster matches the configuration, following the next
//! steps that errors advise. Each step must succeed within three applies, not counting those that
//! bring more members up than any earlier one.

use std::collections::BTreeSet;

use quorate_engine::advice::{Argument, Help, Quorate};
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep};
use quorate_engine::scope::{Extent, Goal, PlanOptions};

use super::Rng;
use super::coverage::Situation;
use super::desired::{AUTHORITIES, Desired, RELEASES, placement_of};
use super::findings::removed_member;
use super::optional_inputs::Restriction;
use super::run::{ApplyResult, ApplyStatus, FOREVER, Run};
use crate::text;

/// The maximum number of advised steps to follow.
const MAX_ADVISED_STEPS: usize = 10;

/// The final configuration, and a stack of intermediate ones to apply first, fully or in part.
struct Remediation {
    goal: Desired,
    first: Vec<(Desired, PlanOptions)>,
    /// The objects that the last `-renew-only` skipped.
    skipped: Vec<String>,
}

impl Remediation {
    /// Makes an edit in the final configuration and in all intermediate ones.
    fn edit_all(&mut self, edit: impl Fn(&mut Desired)) {
        edit(&mut self.goal);
        self.first.iter_mut().for_each(|(desired, _)| edit(desired));
    }
}

/// What the operator does after an apply.
enum Reaction {
    Retry,
    Follow(NextStep),
    Proceed,
}

impl Run {
    pub async fn converge(&mut self) -> Result<(), String> {
        self.recover_all();
        let (goal, first, skipped) = (self.desired.clone(), Vec::new(), Vec::new());
        let mut remediation = Remediation { goal, first, skipped };
        let (mut advised, mut tries, mut most) = (0, 0, self.simulation.running().len());
        while tries < 3 {
            let last = || (remediation.goal.clone(), PlanOptions::default());
            let (desired, options) = remediation.first.last().cloned().unwrap_or_else(last);
            let is_all = options == PlanOptions::default();
            self.desired = desired;
            let mut result = self.apply(options, FOREVER).await?;
            if let Some(finding) = self.split_brain_behind(&result).await {
                result.diagnostics.push(finding.next(NextStep::Restore));
            }
            let running = self.simulation.running().len();
            tries += usize::from(running <= most);
            most = most.max(running);
            let is_skipped =
                |warning: &&Diagnostic| warning.next_step() == Some(&NextStep::ApplyObject);
            let skipped = result.diagnostics.iter().filter(is_skipped);
            remediation.skipped.extend(skipped.filter_map(|warning| warning.address.clone()));
            match self.react_to(&result, is_all).await? {
                Reaction::Retry => continue,
                Reaction::Follow(NextStep::RestoreState | NextStep::Import { .. })
                    if self.has_diverged_states && self.other_state.is_none() =>
                {
                    return self.renew_and_check_adoptable().await;
                }
                Reaction::Follow(step) => {
                    advised += 1;
                    self.log(format!("  as advised: {step:?}"));
                    if advised > MAX_ADVISED_STEPS
                        || !self.follow(&step, &result.diagnostics, &mut remediation).await?
                    {
                        if self.has_diverged_states {
                            return self.renew_and_check_adoptable().await;
                        }
                        return Err(format!(
                            "the advice does not help: {} | {}",
                            summary(&result.diagnostics),
                            self.simulation.describe()
                        ));
                    }
                }
                Reaction::Proceed => {
                    let Some((_, done)) = remediation.first.pop() else {
                        // A restore that did not happen no longer excuses another cluster.
                        self.clusters = self.simulation.clusters_formed();
                        return Ok(());
                    };
                    // A member is replaced once, and may be gone afterward.
                    for (_, options) in &mut remediation.first {
                        options.replace.retain(|addr| !done.replace.contains(addr));
                    }
                }
            }
            tries = 0;
        }
        if self.has_diverged_states {
            return self.renew_and_check_adoptable().await;
        }
        Err(format!("the cluster does not converge | {}", self.simulation.describe()))
    }

    /// Renews expired certificates, which diverged states did not cause, then checks for quorum.
    async fn renew_and_check_adoptable(&mut self) -> Result<(), String> {
        if self.simulation.fault_tolerance().is_none() && self.has_expired_certificates() {
            self.log("apply -renew-only");
            self.apply(Goal::RenewOnly.into(), FOREVER).await?;
        }
        self.check_adoptable()
    }

    fn is_restoring(&self) -> bool {
        let locked = self.bench.lock();
        locked.state().clusters.iter().any(|record| record.unfinished_restore().is_some())
    }

    /// After the states diverged, neither is complete. Checks that `quorate adopt` can still work.
    fn check_adoptable(&self) -> Result<(), String> {
        let is_served = self.simulation.fault_tolerance().is_some();
        let lost = || format!("diverged states broke quorum | {}", self.simulation.describe());
        is_served.then_some(()).ok_or_else(lost)
    }

    async fn react_to(&self, result: &ApplyResult, is_all: bool) -> Result<Reaction, String> {
        let diagnostics = &result.diagnostics;
        match (result.status, result.next()) {
            (ApplyStatus::Refused, None) => Err(format!(
                "refused without a next step: {} | {}\n{}",
                summary(diagnostics),
                text(diagnostics),
                self.simulation.describe()
            )),
            (ApplyStatus::Refused, Some(step))
            | (ApplyStatus::Complete, Some(step @ NextStep::RestoreState))
            | (
                ApplyStatus::Partial,
                Some(step @ (NextStep::Restore | NextStep::RemoveValue { .. })),
            ) => Ok(Reaction::Follow(step.clone())),
            (ApplyStatus::Partial, _) => Ok(Reaction::Retry),
            (ApplyStatus::Complete, _) if !is_all => Ok(Reaction::Proceed),
            (ApplyStatus::Complete, _) => self.replan().await,
        }
    }

    /// Plans again after a complete apply. The plan should be empty.
    async fn replan(&self) -> Result<Reaction, String> {
        let planned =
            self.bench.attempt_with_diagnostics(&self.hcl(), PlanOptions::default(), false).await;
        let refused =
            |diagnostics| format!("refused after a complete apply | {}", text(&diagnostics));
        let (planned, _) = planned.map_err(refused)?;
        if !planned.changes.is_empty() {
            self.log(format!("  remaining changes: {:?}", planned.changes));
            return Ok(Reaction::Retry);
        }
        let result =
            ApplyResult { status: ApplyStatus::Complete, diagnostics: planned.diagnostics };
        match result.next() {
            Some(step) => Ok(Reaction::Follow(step.clone())),
            None if self.has_diverged_states => self.check_adoptable().map(|()| Reaction::Proceed),
            None => self.check_healthy(&result.diagnostics).map(|()| Reaction::Proceed),
        }
    }

    /// Checks that all desired members are running voters and can reconnect to each other.
    fn check_healthy(&self, diagnostics: &Diagnostics) -> Result<(), String> {
        let is_listed =
            diagnostics.iter().any(|d| d.summary == "Member was added but never started");
        let voters = self.simulation.voters();
        let wanted: Vec<&String> = self.desired.members.keys().collect();
        let may_be_renamed = !self.desired.keep_existing_config.is_empty();
        let has_started =
            |name: &&String| wanted.contains(name) || may_be_renamed && !name.is_empty();
        let voters = Vec::from_iter(voters.iter().filter(|name| !is_listed || has_started(name)));
        let (running, spare) = (self.simulation.running().len(), self.simulation.fault_tolerance());
        self.simulation.drop_connections();
        // A member that keeps its existing configuration also keeps its name.
        let is_named = voters == wanted || may_be_renamed && voters.len() == wanted.len();
        if is_named && running == wanted.len() && self.simulation.fault_tolerance() == spare {
            self.check_optional_inputs_in_effect()?;
            return self.check_api_servers_reach_etcd();
        }
        let actual = self.simulation.describe();
        Err(format!(
            "the plan is empty, but the cluster is unhealthy | expected {wanted:?}, got {actual}\n{}",
            text(diagnostics)
        ))
    }

    /// Returns true if exactly the members of a configuration run, each on its host.
    fn runs_members_of(&self, desired: &Desired) -> bool {
        let names =
            desired.members.iter().map(|(name, (host, _))| (format!("h{host}"), name.clone()));
        self.simulation.names() == names.collect()
    }

    /// Runs `quorate restore` until it asks for no more settings to revert or survivors to exclude.
    async fn restore_as_advised(
        &mut self,
        snapshot: Option<u64>,
        remediation: &mut Remediation,
    ) -> Result<ApplyResult, String> {
        let (mut result, mut excluded) = (self.restore_from(snapshot, FOREVER).await?, Vec::new());
        for _ in 0..MAX_ADVISED_STEPS {
            match result.next() {
                Some(NextStep::Revert { .. }) => {
                    self.revert(&result.diagnostics);
                    remediation.first.push((self.desired.clone(), PlanOptions::default()));
                }
                Some(NextStep::ExcludeSurvivors { names }) => excluded.extend(names.clone()),
                _ => break,
            }
            self.log(format!("  as advised: {:?}", result.next()));
            self.excluded_survivors.set(excluded.clone());
            result = self.restore_from(snapshot, FOREVER).await?;
        }
        Ok(result)
    }

    /// Follows an advised step. Returns false if that is not possible.
    async fn follow(
        &mut self,
        step: &NextStep,
        diagnostics: &Diagnostics,
        remediation: &mut Remediation,
    ) -> Result<bool, String> {
        if !is_readable(step, diagnostics) {
            return Err(format!("no command in the advice is {step:?} | {}", text(diagnostics)));
        }
        let now = self.desired.clone();
        let applied = self.applied.clone().unwrap_or_else(|| now.clone());
        let first = match step {
            NextStep::ApplyFirst { value, .. } => {
                let known = |name: &String| AUTHORITIES.into_iter().find(|known| known == name);
                Desired { authorities: value.iter().filter_map(known).collect(), ..now }
            }
            NextStep::IntermediateVersion { version } => {
                let known = RELEASES.iter().position(|release| release == version);
                let Some(release) = known else { return Ok(false) };
                Desired { release, ..now }
            }
            NextStep::KeepMember { client_urls } => {
                // A member that keeps its existing configuration may have a different address.
                let known: Vec<_> = now.members.iter().chain(&applied.members).collect();
                let kept = client_urls.iter().find_map(|url| {
                    let placement = placement_of(url.strip_prefix("https://")?.split(':').next()?)?;
                    let running = self.simulation.names().remove(&format!("h{}", placement.0));
                    let configured = known.iter().find(|(_, (host, _))| *host == placement.0);
                    let name = match (running, configured) {
                        (Some(running), _) if now.members.contains_key(&running) => running,
                        (_, Some((name, _))) => (*name).clone(),
                        // Only a partial apply may have configured it.
                        (running, None) => running?,
                    };
                    Some((name, placement))
                });
                let Some((name, placement)) = kept else { return Ok(false) };
                let mut members = now.members.clone();
                members.retain(|_, (host, _)| *host != placement.0);
                members.insert(name, placement);
                Desired { members, ..now }
            }
            NextStep::FinishChange { member, settings } => {
                let mut first = now;
                settings.iter().for_each(|(name, value)| first.set(member, name, value));
                first
            }
            NextStep::Renew => {
                // If a renewal has not helped, follow its warnings.
                let skipped = remediation.skipped.drain(..).map(|addr| addr.parse().unwrap());
                let options = match Vec::from_iter(skipped) {
                    none if none.is_empty() => Goal::RenewOnly.into(),
                    some => PlanOptions { extent: Extent::Only(some), ..PlanOptions::default() },
                };
                remediation.first.push((now, options));
                return Ok(true);
            }
            NextStep::AddMember => {
                // Add a temporary member, alongside both the existing and the desired one.
                let (mut grown, mut next) = (applied, now);
                let voters = self.simulation.voters();
                // A partial apply may have changed the members since the last complete one.
                let has_new_names =
                    !grown.members.keys().eq(&voters) && next.members.keys().eq(&voters);
                let has_new_hosts = !self.runs_members_of(&grown) && self.runs_members_of(&next);
                if has_new_names || has_new_hosts {
                    grown.members.clone_from(&next.members);
                }
                // It may also have upgraded them.
                if self.simulation.runs_only(RELEASES[next.release]) {
                    grown.release = next.release;
                }
                let mut all = grown.clone();
                for (name, placement) in next.members.clone() {
                    // A name that moves occupies both of its hosts.
                    if let Some(previous) = all.members.insert(name.clone(), placement.clone())
                        && previous != placement
                    {
                        all.members.insert(all.unused_name_like(&name), previous);
                    }
                }
                let name = all.add(&mut Rng(7));
                let Some(placement) = all.members.remove(&name) else { return Ok(false) };
                grown.members.insert(name.clone(), placement.clone());
                next.members.insert(name, placement);
                remediation.first.push((next, PlanOptions::default()));
                grown
            }
            NextStep::RemoveMember { id } if self.simulation.runs_anywhere(id) => {
                return Box::pin(self.follow(&NextStep::RestoreState, diagnostics, remediation))
                    .await;
            }
            NextStep::RemoveMember { id } => {
                self.simulation.remove_by_hand(id);
                return Ok(true);
            }
            NextStep::RemoveValue { argument: "revoked_serials", value } => {
                remediation.edit_all(|desired| {
                    desired.optional.revoked_serials.remove(value);
                });
                return Ok(true);
            }
            NextStep::RemoveValue { .. } => {
                remediation.edit_all(|desired| desired.keep_existing_config.clear());
                Desired { keep_existing_config: BTreeSet::new(), ..now }
            }
            NextStep::ChangeAlone { .. } => {
                // With the name and without the flag, the restriction can be turned on or off next.
                remediation.edit_all(|desired| desired.keep_existing_config.clear());
                let mut first = Desired { keep_existing_config: BTreeSet::new(), ..now };
                first.optional.restrict_peers = Restriction::Off;
                first.optional.has_peer_name_in_sans = true;
                first
            }
            NextStep::RenameMembers { names } => {
                self.reach(Situation::RenamedAsAdvised);
                remediation.edit_all(|desired| desired.rename_members(names, &now));
                return Ok(true);
            }
            NextStep::KeepVersion { minor } => {
                let known = RELEASES.iter().position(|release| release.starts_with(minor));
                let Some(release) = known else { return Ok(false) };
                remediation.goal.release = release;
                remediation.first.clear();
                return Ok(true);
            }
            NextStep::Restore | NextStep::RestoreSnapshot => {
                let needs_snapshot = *step == NextStep::RestoreSnapshot;
                self.snapshots += u32::from(needs_snapshot);
                let snapshot = needs_snapshot.then(|| self.snapshot());
                let result = self.restore_as_advised(snapshot, remediation).await?;
                // A restore removes the members that are leaving, so they cannot be replaced later.
                if result.status == ApplyStatus::Complete {
                    for (desired, options) in &mut remediation.first {
                        let kept =
                            Vec::from_iter(desired.members.keys().map(|of| desired.addr_of(of)));
                        options.replace.retain(|addr| kept.contains(&addr.to_string()));
                    }
                }
                let is_needed = |step: &&NextStep| {
                    result.status == ApplyStatus::Refused
                        || matches!(step, NextStep::RemoveValue { .. })
                };
                return match result.next().filter(is_needed) {
                    Some(next) if next == step => Ok(false),
                    Some(step) => {
                        Box::pin(self.follow(step, &result.diagnostics, remediation)).await
                    }
                    None => Ok(true),
                };
            }
            NextStep::MoveAside { files } => {
                // The advice is for files that nothing uses. The other state may have put a member
                // there.
                let running = self.simulation.running();
                let has_member = files.iter().any(|(host, _)| running.contains_key(host.as_str()));
                if self.has_diverged_states && has_member {
                    return Ok(false);
                }
                for (host, path) in files {
                    let host: usize = host.trim_start_matches('h').parse().unwrap();
                    self.hosts[host].world().files.remove(path);
                }
                return Ok(true);
            }
            NextStep::ApplyAll | NextStep::PlanAgain => return Ok(true),
            NextStep::Replace { members }
                if !self.has_diverged_states || self.other_state.is_none() =>
            {
                let replace = members.iter().map(|addr| addr.parse().unwrap()).collect();
                remediation.first.push((now, PlanOptions { replace, ..PlanOptions::default() }));
                return Ok(true);
            }
            // A cluster that a restore has stopped cannot be adopted instead.
            NextStep::Import { objects } if !self.has_diverged_states || self.is_restoring() => {
                let block = |(to, id): &(String, String)| {
                    format!("import {{\n to = {to}\n id = {id:?}\n}}\n")
                };
                let blocks = objects.iter().map(block).collect::<String>() + &now.blocks;
                Desired { blocks, ..now }
            }
            // The state is the newest, so the operator keeps its cluster and stops the other one.
            NextStep::RestoreState if !self.simulation.running_hand_made().is_empty() => {
                self.stop_hand_made_members();
                return Ok(true);
            }
            NextStep::RestoreState | NextStep::Import { .. } | NextStep::Replace { .. } => {
                let other = self.other_state.take();
                return Ok(other.inspect(|files| self.put_state_files(files)).is_some());
            }
            NextStep::Wipe { .. }
            | NextStep::ApplyObject
            | NextStep::Revert { .. }
            | NextStep::ExcludeSurvivors { .. } => return Ok(false),
        };
        remediation.first.push((first, PlanOptions::default()));
        Ok(true)
    }
}

/// Returns true unless a step is a command that the operator is not shown. The simulator must not
/// know more than the operator reads.
fn is_readable(step: &NextStep, diagnostics: &Diagnostics) -> bool {
    let advice = diagnostics.iter().filter_map(|diagnostic| diagnostic.help.as_ref());
    let mut commands = advice.flat_map(Help::commands);
    match step {
        NextStep::Renew => commands.any(|command| command.arguments == [Argument::RenewOnly]),
        NextStep::Restore | NextStep::RestoreSnapshot => {
            commands.any(|command| command.subcommand == Quorate::Restore)
        }
        NextStep::RemoveMember { id } => {
            commands.any(|command| removed_member(command) == Some(id))
        }
        NextStep::Replace { members } => {
            let replaced = Vec::from_iter(members.iter().cloned().map(Argument::Replace));
            commands.any(|command| command.arguments.starts_with(&replaced))
        }
        _ => true,
    }
}

fn summary(diagnostics: &Diagnostics) -> &'static str {
    diagnostics.iter().next().map_or("", |first| first.summary)
}
