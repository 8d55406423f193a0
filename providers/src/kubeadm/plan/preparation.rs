//! Makes kubeadm wait for the preparation of its host, and the package manager for its proxy,
//! although no reference says so.

use std::collections::BTreeMap;

use quorate_engine::plan::Job;
use quorate_engine::provider::Planned;
use quorate_engine::provider::machines::{ObjectChange, PlannedChanges, Prerequisite};
use quorate_engine::value::Text;
use quorate_engine::world::{Host, Op, PROXY_FILE, Step};

use super::{kind, removal};
use crate::attrs;
use crate::kubeadm::resource::readiness::prepares_node;

/// Returns the changes that each `kubeadm init`, `kubeadm join` and package needs on its host.
pub(super) fn prerequisites(plan: &PlannedChanges<'_>) -> Vec<Prerequisite> {
    let mut prerequisites = proxies_before_packages(plan);
    let preparations = JobsByHost::of(plan, |object, _| prepares_node(kind(object)));
    for (job, host) in removal::setups(plan) {
        prerequisites.extend(preparations.on(host).map(|needs| Prerequisite { job, needs }));
    }
    prerequisites
}

fn proxies_before_packages(plan: &PlannedChanges<'_>) -> Vec<Prerequisite> {
    let installs = |step: &Step| {
        matches!(step.op, Op::InstallPackages { .. } | Op::InstallKernelModules { .. })
    };
    let installations = JobsByHost::of(plan, |_, planned| planned.steps.iter().any(installs));
    let mut prerequisites = Vec::new();
    for (needs, file) in plan.objects.iter().filter_map(|object| object.apply) {
        if attrs::text(&file.after, "path") == Some(PROXY_FILE)
            && let Some(host) = Host::of_object(&file.after)
        {
            prerequisites.extend(installations.on(&host).map(|job| Prerequisite { job, needs }));
        }
    }
    prerequisites
}

/// Some of the jobs that create or update objects, by the addresses of their hosts.
struct JobsByHost(BTreeMap<Text, Vec<Job>>);

impl JobsByHost {
    fn of(
        plan: &PlannedChanges<'_>,
        is_selected: impl Fn(&ObjectChange<'_>, &Planned) -> bool,
    ) -> JobsByHost {
        let mut jobs: BTreeMap<Text, Vec<Job>> = BTreeMap::new();
        for object in &plan.objects {
            if let Some((job, planned)) = object.apply
                && is_selected(object, planned)
                && let Some(host) = Host::of_object(&planned.after)
            {
                jobs.entry(host.address()).or_default().push(job);
            }
        }
        JobsByHost(jobs)
    }

    fn on(&self, host: &Host) -> impl Iterator<Item = Job> + use<'_> {
        self.0.get(&host.address()).into_iter().flatten().copied()
    }
}
