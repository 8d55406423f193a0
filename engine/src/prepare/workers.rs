//! Leaves a worker out of a plan that its report would otherwise refuse.
//!
//! Workers run other people's code, so they are the likeliest machines to be compromised. Many
//! rules refuse a plan because of what a host reports, and none of them has to know that. The plan
//! is made again instead, with that worker as a missing host, which delays only itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::addr::{InstanceAddr, Key};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostic, Diagnostics, ErrorKind, Severity};
use crate::evaluation::Inputs;
use crate::observe::{offline, offline_hosts};
use crate::observed::Observed;
use crate::plan::make;
use crate::provider::machines::Worker;
use crate::scope::PlanOptions;
use crate::state::State;
use crate::value::Text;
use crate::world::{FailureEffect, Host, Look, Query, Reply, WorldError};

/// Reads the hosts, except for the workers that are left out.
pub(super) struct WithoutWorkers<'a> {
    look: &'a dyn Look,
    /// Why each worker is left out, by the address of its host.
    left_out: BTreeMap<Text, WorldError>,
}

#[async_trait::async_trait]
impl Look for WithoutWorkers<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        match self.left_out.get(&host.address()) {
            Some(error) => Err(error.clone()),
            None => self.look.ask(host, queries).await,
        }
    }

    async fn login_timeout(&self, host: &Host) -> Duration {
        self.look.login_timeout(host).await
    }

    fn time_in_queue(&self, host: &Host) -> Duration {
        self.look.time_in_queue(host)
    }
}

impl<'a> WithoutWorkers<'a> {
    pub fn new(look: &'a dyn Look) -> WithoutWorkers<'a> {
        WithoutWorkers { look, left_out: BTreeMap::new() }
    }

    /// Leaves out each worker whose report has caused one of the `errors`. Returns false if there
    /// is no further one.
    pub fn leave_out(
        &mut self,
        inputs: &Inputs,
        config_graph: &ConfigGraph,
        state: &State,
        errors: &Diagnostics,
    ) -> bool {
        let mut suspects = Vec::new();
        for worker in state.workers(&inputs.registry) {
            let error = errors.iter().find(|error| is_error_of(&worker, error, state));
            if let Some(error) = error
                && !self.left_out.contains_key(&worker.host.address())
            {
                suspects.push((worker, error));
            }
        }
        if suspects.is_empty() {
            return false;
        }

        // An offline plan has no reports, so its errors are those of the configuration.
        let options = PlanOptions::default();
        let mut of_configuration = Diagnostics::default();
        let assumed =
            offline::objects(inputs, config_graph, state, &options, &mut of_configuration);
        let Ok(assumed) = assumed else { return false };
        let _ = make(inputs, config_graph, state, &assumed, &options, &mut of_configuration);
        suspects.retain(|(worker, _)| {
            !of_configuration.iter().any(|error| is_error_of(worker, error, state))
        });
        // A missing host that is not configured counts as lost, and would leave without a drain.
        let configured = offline_hosts::configured_hosts(&assumed, &inputs.registry);
        suspects.retain(|(worker, _)| configured.contains(&worker.host));

        for (worker, error) in &suspects {
            self.left_out.insert(worker.host.address(), left_out(worker, error));
        }
        !suspects.is_empty()
    }
}

/// Returns true for an error about an object on a worker's host, or about the worker's instance of
/// a block, such as the data source that reads its host.
pub(crate) fn is_error_of(worker: &Worker, error: &Diagnostic, state: &State) -> bool {
    if error.severity != Severity::Error {
        return false;
    }
    let Some(Ok(addr)) = error.address.as_deref().map(str::parse::<InstanceAddr>) else {
        return false;
    };
    if let Some(stored) = state.objects.get(&addr) {
        return stored.host_address() == Some(worker.host.address());
    }
    let Some(Key::Name(key)) = &addr.key else { return false };
    key.split('/').next() == Some(&worker.name)
}

fn left_out(worker: &Worker, error: &Diagnostic) -> WorldError {
    WorldError {
        summary: "Worker is left out",
        detail: format!(
            "What {} reports would stop the whole plan, so the plan skips that worker.\n{}: {}",
            worker.name, error.summary, error.detail
        ),
        help: error.help.clone(),
        effect: FailureEffect::NotDone,
        kind: Some(ErrorKind::WorkerLeftOut),
    }
}

/// Returns the hosts of the workers that are unreachable, and that the operator has cordoned.
pub(super) async fn find_workers_in_repair(
    inputs: &Inputs,
    state: &State,
    observed: &Observed,
    look: &dyn Look,
) -> BTreeSet<Host> {
    let Some(machines) = &inputs.registry.machines else { return BTreeSet::new() };
    let mut unreachable = BTreeSet::new();
    for (host, error) in &observed.failed {
        if error.kind != Some(ErrorKind::WorkerLeftOut) {
            unreachable.insert(host);
        }
    }
    if unreachable.is_empty() {
        return BTreeSet::new();
    }
    let objects = |kinds: &[&str]| state.objects_of(kinds, &inputs.registry);
    let in_repair = machines.in_repair(look, &objects, &unreachable).await;
    // A machine that also has a member is missed by etcd, whatever Kubernetes says of it.
    let workers = state.workers(&inputs.registry).into_iter();
    workers.map(|worker| worker.host).filter(|host| in_repair.contains(host)).collect()
}

/// Refuses each worker that has begun to report the ID of another machine. The objects of that
/// machine would count as being on the worker, and would be changed or removed there.
pub(super) fn refuse_borrowed_ids(
    inputs: &Inputs,
    state: &State,
    observed: &Observed,
    diagnostics: &mut Diagnostics,
) {
    let reported = observed.machines(&inputs.registry);
    let mut by_host = BTreeMap::new();
    for machine in &reported {
        by_host.entry(machine.host()).or_insert(machine);
    }
    let known: BTreeSet<(Host, &Text)> =
        state.machines.iter().map(|machine| (machine.host(), &machine.id)).collect();
    for worker in state.workers(&inputs.registry) {
        let Some(own) = by_host.get(&worker.host) else { continue };
        if known.contains(&(worker.host.clone(), &own.id)) {
            continue;
        }
        let mut others = state.machines.iter().chain(&reported);
        let Some(other) = others.find(|other| other.id == own.id && other.name() != own.name())
        else {
            continue;
        };
        let detail = format!(
            "{} now reports the machine ID of {}.",
            worker.name,
            other.name().unwrap_or_default()
        );
        let help = "Correct its address. If it was cloned from that machine's disk, give it a new \
                    ID with `rm -f /etc/machine-id /var/lib/dbus/machine-id && \
                    systemd-machine-id-setup`, and reboot it.";
        let error = Diagnostic::error("Duplicate machine ID", detail).help(help);
        diagnostics.push(error.about(worker.addr.to_string()));
    }
}
