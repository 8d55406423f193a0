//! Maps jobs to the parts of a change, such as the create and destroy phases of a replacement.

use super::Coordinator;
use crate::addr::{DeposedKey, InstanceAddr};
use crate::plan::{Action, Change, Job, ReplaceOrder};
use crate::provider::machines::EarlyJob;
use crate::state::Stored;

/// The part of an object's change that a job performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// The whole change.
    Whole,
    /// The phase of a replacement that creates the new object.
    Create(ReplaceOrder),
    /// The phase of a replacement that destroys the old object.
    Remove(ReplaceOrder),
}

/// The state entry of an object before its change started.
pub(super) enum Previous {
    /// The object was not in the state.
    Nothing,
    /// The object was in the state.
    Object(Box<Stored>),
    /// The object was deposed, and is kept under this key.
    Deposed(DeposedKey),
}

impl Previous {
    pub(super) fn object(&self) -> Option<&Stored> {
        match self {
            Previous::Object(object) => Some(object),
            Previous::Nothing | Previous::Deposed(_) => None,
        }
    }

    pub(super) fn deposed_key(&self) -> Option<DeposedKey> {
        match self {
            Previous::Deposed(key) => Some(*key),
            Previous::Nothing | Previous::Object(_) => None,
        }
    }
}

impl Coordinator<'_> {
    pub(super) fn part(&self, job: usize, index: usize) -> Part {
        let change = &self.plan.objects[index].change;
        let Change::Replace { order, .. } = *change else { return Part::Whole };
        if !change.has_two_phases() {
            return Part::Whole;
        }
        match self.schedule.graph.get(job) {
            Job::Remove(_) => Part::Remove(order),
            Job::Object(_) | Job::Early(..) | Job::Value(..) | Job::Gate => Part::Create(order),
        }
    }

    /// Returns `None` unless a job runs only the first steps of its object's change.
    pub(super) fn early_job(&self, job: usize) -> Option<&EarlyJob> {
        let Job::Early(index, position) = *self.schedule.graph.get(job) else { return None };
        self.sources[index].early_jobs.get(position)
    }

    /// Returns the address of the object that a job changes.
    pub(super) fn job_addr(&self, job: usize, index: usize) -> InstanceAddr {
        let addr = &self.plan.objects[index].addr;
        // The new object has taken the address by the time that the old one is destroyed.
        if self.part(job, index) == Part::Remove(ReplaceOrder::CreateThenDestroy)
            && let Some(key) = self.deposed.get(&index)
        {
            return addr.with_deposed(*key);
        }
        addr.clone()
    }

    /// Returns the action of a job on its object.
    pub(super) fn action(&self, job: usize, index: usize) -> Action {
        match self.part(job, index) {
            Part::Whole => self.plan.objects[index].change.action(),
            Part::Create(_) => Action::Create,
            Part::Remove(_) => Action::Delete,
        }
    }

    /// Returns an unused deposed key for this instance.
    pub(super) fn new_key(&self, addr: &InstanceAddr) -> DeposedKey {
        let objects = &self.state.state().objects;
        loop {
            let [a, b, c, d, ..] = self.run.env.salt();
            let key = DeposedKey(u32::from_be_bytes([a, b, c, d]));
            if !objects.contains_key(&addr.with_deposed(key)) {
                return key;
            }
        }
    }
}
