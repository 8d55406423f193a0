//! Plans the objects of a lost host that has returned.
//!
//! 1. Its former member is retired: stopped for good, with its data set aside.
//! 2. Objects that are no longer configured there are destroyed, dependents first.
//! 3. The new objects on that host are created. They overwrite their predecessors.
//! 4. Each predecessor leaves the record once its successor is in the state.
//!
//! So whenever an apply stops, everything on the host is in the state or in the record.

use super::{Planner, Source};
use crate::addr::InstanceAddr;
use crate::advice::{Quorate, help};
use crate::diag::{Diagnostic, NextStep};
use crate::observed::Observed;
use crate::observed::returned_host::Verdict;
use crate::plan::{Change, DeleteReason, PlannedObject};
use crate::provider::footprint::Footprint;
use crate::provider::{DestroyRequest, Registry};
use crate::scope::{Extent, Goal};
use crate::state::Origin;
use crate::state::lost_objects::{DecodedHost, LostObject, Role};
use crate::value::Value;
use crate::world::{Host, Step};

/// What happens to an object of a returned host, other than a former member.
enum Fate {
    /// The object of the plan at this index takes it over.
    Inherited(usize),
    /// A configured object that this plan does not cover will take it over.
    Reserved,
    /// It leaves the record, and the host is not changed.
    Forgotten,
    /// It was imported, and stays on the host as it would have if the host had never been lost.
    Imported,
    /// These steps remove it.
    Destroyed(Vec<Step>),
}

/// Returns the verdict on a lost host, or `None` if it has not responded.
fn verdict(lost: &DecodedHost<'_>, observed: &Observed) -> Option<Verdict> {
    Some(observed.returned.get(lost.key)?.verdict(lost.machine_id))
}

/// Returns true if a configured member takes the place of a former member that can be retired.
pub(super) fn follows_former_member(
    addr: &InstanceAddr,
    configured: &Value,
    lost_hosts: &[DecodedHost<'_>],
    observed: &Observed,
    registry: &Registry,
) -> bool {
    lost_hosts.iter().any(|lost| {
        if !verdict(lost, observed).is_some_and(Verdict::allows_reuse) {
            return false;
        }
        let footprint = Footprint::of(addr, configured, registry);
        lost.former_members().any(|former| former.footprint.overlaps(&footprint))
    })
}

impl Planner<'_> {
    /// Returns true if a new object may overwrite what a lost host has in its place.
    ///
    /// # Errors
    /// Fails if a former member on that host serves clients.
    pub(super) fn inherits(&self, addr: &InstanceAddr, attrs: &Value) -> Result<bool, Diagnostic> {
        if self.lost_hosts.is_empty() {
            return Ok(false);
        }
        let footprint = Footprint::of(addr, attrs, &self.inputs.registry);
        let has_predecessor = |lost: &&DecodedHost<'_>| {
            lost.objects.iter().any(|object| object.footprint.overlaps(&footprint))
        };
        let Some(lost) = self.lost_hosts.iter().find(has_predecessor) else { return Ok(false) };
        match verdict(lost, self.observed) {
            Some(Verdict::Serving) => Err(still_serving_error(&lost.host)),
            Some(verdict) => Ok(verdict.allows_reuse()),
            // A restore makes its own checks of the hosts.
            None => Ok(self.options.is_in_restore(addr)),
        }
    }

    /// Plans the objects of the lost hosts. All other objects must have been planned.
    pub(super) fn plan_returned_hosts(&mut self) {
        for lost in self.lost_hosts {
            // `destroy` must finish although lost hosts stay away, so it does not contact them.
            if self.options.goal == Goal::Destroy {
                self.forget_selected(lost);
                continue;
            }
            if !self.covers_lost_host(lost) {
                continue;
            }
            match verdict(lost, self.observed) {
                None | Some(Verdict::Serving | Verdict::Unidentified) => {}
                Some(Verdict::Unrelated) => self.forget_all(lost),
                Some(verdict) => self.reclaim(lost, verdict),
            }
        }
    }

    /// Returns true if the plan covers a lost host. Its objects are only planned together.
    fn covers_lost_host(&self, lost: &DecodedHost<'_>) -> bool {
        // Nothing new may start on the host while its former member can run.
        if !self.changes_on(&lost.host).is_empty() {
            return true;
        }
        match self.options.extent {
            Extent::Only(_) => lost.objects.iter().any(|object| self.is_selected(object)),
            _ => lost.objects.iter().all(|object| self.is_selected(object)),
        }
    }

    fn is_selected(&self, object: &LostObject<'_>) -> bool {
        let targets = self.options.targets();
        let is_named = targets.iter().any(|target| target.contains_with_lost(&object.addr));
        match self.options.extent {
            Extent::All => true,
            Extent::Only(_) => is_named,
            Extent::Except(_) => !is_named,
        }
    }

    /// Returns the indices of the current objects that have steps on a host.
    fn changes_on(&self, host: &Host) -> Vec<usize> {
        let address = host.address();
        let mut indices = Vec::new();
        for (index, object) in self.plan.objects.iter().enumerate() {
            let mut hosts = object.change.steps().into_iter().filter_map(|step| step.host.as_ref());
            if !object.addr.is_on_lost_host() && hosts.any(|host| host.address() == address) {
                indices.push(index);
            }
        }
        indices
    }

    fn forget_selected(&mut self, lost: &DecodedHost<'_>) {
        for object in &lost.objects {
            if self.is_selected(object) {
                self.forget(object, Vec::new());
            }
        }
    }

    fn forget_all(&mut self, lost: &DecodedHost<'_>) {
        for object in &lost.objects {
            self.forget(object, Vec::new());
        }
    }

    /// Retires the former members of a returned host, and disposes of its other objects.
    ///
    /// All other changes on the host wait for the retirements, because a former member may still
    /// run with the old files. The other objects stay in the record if a former member cannot be
    /// stopped, or if the plan does not cover a current member that may read them.
    fn reclaim(&mut self, lost: &DecodedHost<'_>, verdict: Verdict) {
        let changes = self.changes_on(&lost.host);
        let Some(retirements) = self.retire_former_members(lost) else { return };
        self.wait_for(&changes, &retirements);
        // A member that is still in the state may read any file until its own change is done.
        let mut members = Vec::new();
        for object in &lost.objects {
            let Role::CurrentMember(addr) = object.role else { continue };
            match self.plan.objects.iter().position(|planned| planned.addr == *addr) {
                Some(index) => members.push(index),
                None => return,
            }
        }
        let removals =
            self.dispose_of_objects(lost, verdict, &[&retirements[..], &members].concat());
        // An old firewall would keep a new member from joining. If a member is on the host, the
        // removals already wait for it, and so for its dependencies.
        if members.is_empty() {
            self.wait_for(&changes, &removals);
        }
    }

    /// Returns the indices of the planned retirements, or `None` if a member cannot be stopped.
    fn retire_former_members(&mut self, lost: &DecodedHost<'_>) -> Option<Vec<usize>> {
        let mut retirements = Vec::new();
        for member in lost.former_members() {
            let steps = self.inputs.registry.membership(member.original)?.retire(&member.attrs);
            if steps.is_empty() {
                return None;
            }
            retirements.push(self.destroy(member, steps, Vec::new()));
        }
        Some(retirements)
    }

    /// Plans the objects other than former members, after the changes at the indices `first`, which
    /// stop the members that may read them. Returns the indices of those that are destroyed.
    ///
    /// An inherited object leaves the record only after its successor is in the state. So wherever
    /// an apply stops, everything on the host is in one of the two.
    fn dispose_of_objects(
        &mut self,
        lost: &DecodedHost<'_>,
        verdict: Verdict,
        first: &[usize],
    ) -> Vec<usize> {
        let owners = self.owners_on(&lost.host);
        let mut destroyed = Vec::new();
        let mut imported = Vec::new();
        for object in lost.objects.iter().filter(|object| object.role != Role::FormerMember) {
            match self.fate(object, &owners, verdict) {
                Fate::Inherited(successor) => self.forget(object, [first, &[successor]].concat()),
                Fate::Reserved => {}
                Fate::Forgotten => self.forget(object, first.to_vec()),
                Fate::Imported => {
                    self.forget(object, first.to_vec());
                    imported.push(object.addr.clone());
                }
                Fate::Destroyed(steps) => {
                    destroyed.push((self.destroy(object, steps, first.to_vec()), object));
                }
            }
        }
        self.warn_about_imported(&imported);
        self.destroy_dependents_first(&destroyed);
        destroyed.into_iter().map(|(index, _)| index).collect()
    }

    /// Returns the objects outside the record that own something on a host, or are going to. `fate`
    /// takes the first match, so an object that is both planned and stored counts as planned.
    fn owners_on(&self, host: &Host) -> Vec<(Footprint, Owner)> {
        let registry = &self.inputs.registry;
        let address = host.address();
        let mut owners = Vec::new();
        let mut add = |addr: &InstanceAddr, attrs: &Value, owner| {
            if Host::of_object(attrs).is_some_and(|host| host.address() == address) {
                owners.push((Footprint::of(addr, attrs, registry), owner));
            }
        };
        for (index, object) in self.plan.objects.iter().enumerate() {
            if let Some(after) = object.change.after() {
                add(&object.addr, after, Owner::Planned(index));
            }
        }
        for (addr, stored) in &self.state.objects {
            // Such an object leaves the state without deleting its files. If it counted as their
            // owner, the record would forget them too, and they would stay on the host.
            let is_dropped = self.visited.contains(addr) && self.is_left_to_record(addr, host);
            if !is_dropped && let Some(attrs) = stored.value(addr, registry) {
                add(addr, &attrs, Owner::Stored);
            }
        }
        for (addr, attrs) in &self.skipped {
            add(addr, attrs, Owner::Skipped);
        }
        owners
    }

    /// Decides what happens to an object of a returned host. What another object owns, or is going
    /// to own, is never destroyed.
    ///
    /// The object was recorded when its host was lost, and a new object may have the same path by
    /// now, whose file the destroy steps would delete.
    fn fate(
        &self,
        object: &LostObject<'_>,
        owners: &[(Footprint, Owner)],
        verdict: Verdict,
    ) -> Fate {
        match owners.iter().find(|(footprint, _)| footprint.overlaps(&object.footprint)) {
            Some((_, Owner::Planned(index))) => return Fate::Inherited(*index),
            Some((_, Owner::Stored)) => return Fate::Forgotten,
            Some((_, Owner::Skipped)) => return Fate::Reserved,
            None => {}
        }
        // Files are deleted without being read first, so the machine ID must match too.
        if verdict != Verdict::SameMachine {
            return Fate::Forgotten;
        }
        let steps = self.steps_on_own_host(object);
        if steps.is_empty() {
            return Fate::Forgotten;
        }
        if object.stored.origin == Origin::Imported {
            return Fate::Imported;
        }
        Fate::Destroyed(steps)
    }

    /// Returns an object's destroy steps, except those on other hosts. They belong to the apply
    /// that gave up the host, and could now affect a successor, such as a node with the same name.
    fn steps_on_own_host(&self, object: &LostObject<'_>) -> Vec<Step> {
        let resource = self.inputs.registry.find_resource(&object.addr.block.kind);
        let Some(resource) = resource else { return Vec::new() };
        let request = DestroyRequest { is_destroy: false, ..DestroyRequest::of(&object.attrs) };
        let host = Host::of_object(&object.attrs);
        let mut steps = resource.destroy(&request);
        steps.retain(|step| step.host.is_none() || step.host == host);
        steps
    }

    fn destroy_dependents_first(&mut self, destroyed: &[(usize, &LostObject<'_>)]) {
        for (index, object) in destroyed {
            let block = object.original.config();
            for (dependent_index, dependent) in destroyed {
                let is_other_block = dependent.original.config() != block;
                if is_other_block && dependent.stored.depends_on.contains(&block) {
                    self.sources[*index].waits_for.push(*dependent_index);
                }
            }
        }
    }

    fn wait_for(&mut self, later: &[usize], earlier: &[usize]) {
        for index in later {
            self.sources[*index].waits_for.extend(earlier);
        }
    }

    /// Plans the removal of an object, and returns its index.
    fn destroy(
        &mut self,
        object: &LostObject<'_>,
        steps: Vec<Step>,
        waits_for: Vec<usize>,
    ) -> usize {
        let before = Some(object.attrs.clone());
        let change = Change::Delete { before, steps, because: DeleteReason::HostReturned };
        let source = Source { waits_for, ..Source::default() };
        self.push(PlannedObject::new(object.addr.clone(), change), source);
        self.plan.objects.len() - 1
    }

    fn forget(&mut self, object: &LostObject<'_>, waits_for: Vec<usize>) {
        let change = Change::Forget { before: object.attrs.clone() };
        let source = Source { waits_for, ..Source::default() };
        self.push(PlannedObject::new(object.addr.clone(), change), source);
    }
}

/// An object outside the record that owns something on a returned host, or is going to.
enum Owner {
    /// The object of the plan at this index.
    Planned(usize),
    /// An object in the state that the plan removes by its own steps, or does not cover.
    Stored,
    /// A configured object that the plan does not cover.
    Skipped,
}

fn still_serving_error(host: &Host) -> Diagnostic {
    let detail = format!(
        "The former member on {} serves another cluster. Nothing was changed.",
        host.with_address()
    );
    Diagnostic::external("Cannot reuse the host", detail)
        .help(help!("Run `{}` first.", Quorate::Restore))
        .next(NextStep::Restore)
}
