//! Keeps the failure of a worker's repair from the other machines.
//!
//! A compromised worker can ask for a repair at any time, and then let it fail. If that stopped the
//! jobs that wait for it, one worker could block every renewal and every other repair.

use super::Coordinator;
use crate::addr::InstanceAddr;
use crate::world::Host;

impl Coordinator<'_> {
    /// Returns true if the failure of a job must stop only the jobs on its host.
    pub(super) fn is_contained(&self, job: usize) -> bool {
        self.contained.contains(self.schedule.graph.get(job))
    }

    /// Skips the jobs on the host of a failed job that depend on it, and lets all others go on.
    pub(super) fn contain_failure(&mut self, failed_job: usize, because: &InstanceAddr) {
        let host = self.host_of(failed_job);
        let mut visited = vec![false; self.blocked.len()];
        let mut queue = vec![failed_job];
        while let Some(job) = queue.pop() {
            let dependents: Vec<usize> = self.schedule.graph.dependents(job).collect();
            for dependent in dependents {
                if std::mem::replace(&mut visited[dependent], true) || self.blocked[dependent] {
                    continue;
                }
                queue.push(dependent);
                if self.host_of(dependent) == host && !self.passed_over[dependent] {
                    self.passed_over[dependent] = true;
                    self.report_skipped(dependent, because);
                }
            }
        }
        self.release(failed_job);
    }

    fn host_of(&self, job: usize) -> Option<Host> {
        Host::from_value(self.plan.objects[self.index_of(job)?].host()?)
    }
}
