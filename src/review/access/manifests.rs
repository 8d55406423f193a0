//! The objects that a manifest applies. Any of them can grant rights or run code.

use std::collections::{BTreeMap, BTreeSet};

use quorate_providers::kube_formats::manifest::Object;
use quorate_providers::kubeadm::resource::manifest;

use super::{Access, AccessKind};
use crate::review::resource_type::ResourceType;
use crate::review::settings::Comparison;

/// The most objects that are named. More would bury the grants, and the steps name them all.
const MAX_NAMED: usize = 6;

/// Returns a line for each role binding, one for the images, and one for the objects. Returns
/// `None` if the change applies no object.
pub fn access(comparison: &Comparison<'_>) -> Option<Vec<Access>> {
    if comparison.resource_type() != ResourceType::KubernetesManifest {
        return None;
    }
    let steps = comparison.object.change.steps().into_iter();
    let objects: Vec<_> = steps.filter_map(manifest::applied_by).collect();
    if objects.is_empty() {
        return None;
    }
    let mut predicates = Vec::new();
    for grant in objects.iter().filter_map(Object::role_binding) {
        predicates.push(format!("binds {} to {}", grant.role, grant.subjects.join(", ")));
    }
    let images: BTreeSet<&str> = objects.iter().flat_map(Object::images).collect();
    if !images.is_empty() {
        predicates.push(format!("runs {}", Vec::from_iter(images).join(", ")));
    }
    predicates.push(format!("sets {}", named_or_counted(&objects)));

    let name = manifest::name_of(comparison.after()?)?;
    let line = |predicate: String| {
        Access::change(AccessKind::Kubernetes, format!("The manifest {name} {predicate}"))
    };
    Some(predicates.into_iter().map(line).collect())
}

fn named_or_counted(objects: &[Object]) -> String {
    if objects.len() <= MAX_NAMED {
        return Vec::from_iter(objects.iter().map(|object| object.id.to_string())).join(", ");
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for object in objects {
        *counts.entry(&object.id.kind).or_default() += 1;
    }
    let kinds = Vec::from_iter(counts.iter().map(|(kind, count)| format!("{count} {kind}")));
    format!("{} objects: {}", objects.len(), kinds.join(", "))
}
