//! Puts the manifests, the end of a rotation's step and kube-proxy last in a plan, and says what
//! manifests leave behind.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Job;
use quorate_engine::provider::machines::{ObjectChange, Prerequisite};

use super::{NodePlanner, kind};
use crate::kubeadm::resource::manifest::{CNI, KIND, name_of, objects_of};
use crate::kubeadm::resource::{key_rotation, kube_proxy};
use crate::kubeadm::status::Kubernetes;

/// The order of the objects that come last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A new pod network reaches the API through a Service, and the default mode may not work.
    NewKubeProxy,
    /// The pods of the others need a network, and a webhook without pods can reject the CNI's.
    PodNetwork,
    Manifest,
    /// It waits for the pods of the add-ons, which a manifest may repair.
    KeyRotation,
    /// A worker can ask for a restart in every plan, and so must hold up nothing.
    KubeProxy,
}

impl Rank {
    fn of(object: &ObjectChange<'_>) -> Option<Rank> {
        match kind(object) {
            kube_proxy::KIND if object.before.is_none() => Some(Rank::NewKubeProxy),
            kube_proxy::KIND => Some(Rank::KubeProxy),
            KIND if object.after.and_then(name_of).as_deref() == Some(CNI) => {
                Some(Rank::PodNetwork)
            }
            KIND => Some(Rank::Manifest),
            key_rotation::KIND => Some(Rank::KeyRotation),
            _ => None,
        }
    }
}

impl NodePlanner<'_> {
    pub(super) fn order_manifests(&mut self) {
        let (mut last, others): (Vec<_>, Vec<_>) =
            self.plan.objects.iter().partition(|object| Rank::of(object).is_some());
        if last.iter().all(|object| object.apply.is_none() && object.after.is_some()) {
            return;
        }
        last.sort_by_key(|object| Rank::of(object));
        let mut earlier: Vec<Job> = others.into_iter().flat_map(jobs_with_steps).collect();
        for job in last.iter().copied().flat_map(jobs_with_steps) {
            let needed = earlier.iter().map(|&needs| Prerequisite { job, needs });
            self.result.prerequisites.extend(needed);
            earlier = vec![job];
        }
        last.retain(|object| kind(object) == KIND);
        self.compare_objects(&last);
    }

    /// Refuses an object that two manifests declare, and names those that none declares any more.
    fn compare_objects(&mut self, manifests: &[&ObjectChange<'_>]) {
        let mut declared = BTreeMap::new();
        for manifest in manifests {
            let Some(after) = manifest.after else { continue };
            let name = name_of(after).unwrap_or_default();
            for object in objects_of(after) {
                let key = (&manifest.addr.module, object.id.key());
                if let Some(other) = declared.insert(key, name.clone()) {
                    let detail =
                        format!("The manifests {other} and {name} both have {}.", object.id);
                    let error = Diagnostic::error("Object is declared twice", detail);
                    self.result.errors.push(error.help("Remove it from one of them."));
                }
            }
        }
        for manifest in manifests {
            let module = &manifest.addr.module;
            if !self.existing.cluster_remains(&Kubernetes::name_of(module)) {
                continue;
            }
            let mut dropped = manifest.before.map(objects_of).unwrap_or_default();
            dropped.retain(|object| !declared.contains_key(&(module, object.id.key())));
            if dropped.is_empty() {
                continue;
            }
            let rows: String =
                dropped.iter().map(|object| format!("\n  - {}", object.id)).collect();
            let detail = format!("No manifest has these any more, and Quorate deletes none:{rows}");
            let help = "If nothing needs them, remove them with `kubectl delete` after the apply.";
            self.result
                .warnings
                .push(Diagnostic::warning("Objects stay behind", detail).help(help));
        }
    }
}

fn jobs_with_steps(object: &ObjectChange<'_>) -> impl Iterator<Item = Job> + use<> {
    let apply = object.apply.filter(|(_, planned)| !planned.steps.is_empty());
    apply.map(|(job, _)| job).into_iter().chain(object.destroy.map(|(job, _)| job))
}
