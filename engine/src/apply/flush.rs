//! Flushes results and intents to the journal.

use std::collections::BTreeMap;

use super::Coordinator;
use super::replacement::Previous;
use super::task::{Intent, Task};
use crate::addr::InstanceAddr;
use crate::state::refactor::in_order;
use crate::state::{Entry, LostHost};
use crate::value::{Text, Value};

impl Coordinator<'_> {
    /// Records the new addresses of moved objects before any change starts.
    pub(super) fn move_objects(&mut self) {
        let mut moves = Vec::new();
        for object in &self.plan.objects {
            if let Some(from) = &object.moved_from {
                moves.push((from.clone(), object.addr.clone()));
            }
        }
        for (from, to) in in_order(moves) {
            self.entries.push(Entry::Moved { from, to });
        }
        // A flush error is stored in the outcome and prevents all jobs from starting.
        self.flush();
    }

    /// Records the lost hosts before any change can take one of their objects out of the state.
    pub(super) fn record_lost_hosts(&mut self, hosts: BTreeMap<Text, LostHost>) {
        let entries = hosts.into_iter().map(|(address, host)| Entry::HostLost { address, host });
        self.entries.extend(entries);
    }

    /// Drops the record of each removed node whose name is declared again.
    pub(super) fn record_declared_nodes(&mut self) {
        for addr in &self.node_names.declared {
            if self.state.state().removed_nodes.contains_key(addr) {
                self.entries.push(Entry::Gone { addr: addr.clone() });
            }
        }
    }

    /// Records the nodes that a job has just removed.
    pub(super) fn record_removed_nodes(&mut self, job: usize) {
        let finished = self.schedule.graph.get(job);
        for (_, addr) in self.node_names.removed.iter().filter(|(job, _)| job == finished) {
            self.entries.push(Entry::NodeRemoved { addr: addr.clone(), time: self.run.env.now() });
        }
    }

    /// Writes pending entries to the journal and wakes the tasks waiting for them. Returns false if
    /// this or an earlier flush failed, in which case no job may start.
    pub(super) fn flush(&mut self) -> bool {
        let mut waiters = std::mem::take(&mut self.flush_waiters);
        let certificate_waiters = std::mem::take(&mut self.certificate_waiters);
        if self.outcome.store_error.is_none() {
            match self.state.record(&self.entries) {
                Ok(()) => self.entries.clear(),
                Err(error) => self.outcome.store_error = Some(error),
            }
        }
        let is_durable = self.outcome.store_error.is_none();
        // A certificate needs the remote state too: the journal of a CI runner is lost with it.
        if is_durable {
            waiters.extend(certificate_waiters);
        }
        // A change in progress continues while a remote backend is briefly unreachable, because the
        // remote state already marks the object as changing. Otherwise the waiters are dropped,
        // which stops each task before its next step.
        if is_durable || self.state.is_remote() {
            for waiter in waiters {
                // Sending fails if the task was aborted.
                waiter.send(()).unwrap_or_default();
            }
        }
        if !is_durable {
            // No more jobs will start, but the results of finished jobs remain valid.
            self.entries.retain(|entry| !matches!(entry, Entry::Began { .. }));
        }
        is_durable
    }

    /// Queues what a task is about to do for the next journal flush.
    pub(super) fn queue_intent(&mut self, intent: Intent) {
        match intent {
            Intent::Steps { index, begun, done, durable } => {
                if let Some(change) = self.in_flight.get(&index) {
                    let addr = self.job_addr(change.job, index);
                    self.entries.push(Entry::Step { addr, begun, done });
                }
                self.flush_waiters.push(durable);
            }
            Intent::Install { certificates, durable } => {
                self.entries.extend(certificates.into_iter().map(Entry::Issued));
                self.certificate_waiters.push(durable);
            }
        }
    }

    /// Queues the certificates of an object that the state does not record yet. These were not
    /// issued by this run: they are imported, or another tool has renewed them.
    pub(super) fn queue_found_certificates(&mut self, addr: &InstanceAddr, object: &Value) {
        let Some(resource) = self.run.inputs.registry.find_resource(&addr.block.kind) else {
            return;
        };
        for certificate in resource.certificates(addr, object) {
            if !self.state.state().certificates.contains(&certificate) {
                self.entries.push(Entry::Issued(certificate));
            }
        }
    }

    /// Takes back a task whose intent could not be journaled, so that it is reported as skipped.
    pub(super) fn requeue(&mut self, task: &Task) {
        if let Some(Previous::Deposed(_)) = self.previous.remove(&task.index) {
            self.deposed.remove(&task.index);
        }
        if let Some(change) = self.in_flight.remove(&task.index) {
            self.ready.push_back(change.job);
        }
    }
}
