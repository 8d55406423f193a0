//! Files, directories, units and users that a configuration adds or removes itself.
//!
//! Quorate cannot tell a message of the day from an SSH key or a cron job, so it names them all.

use std::collections::BTreeSet;

use quorate_providers::kubeadm::resource::manifest;

use super::{Access, AccessKind};
use crate::review::settings::{Baseline, Comparison, text};

/// Describes a handwritten resource that is created or deleted, or a manifest. Returns `None` for
/// any other change, which is described setting by setting.
pub fn access(comparison: &Comparison<'_>) -> Option<Access> {
    if comparison.kind() == manifest::KIND {
        return of_manifest(comparison);
    }
    if comparison.is_generated {
        return None;
    }
    let (kind, create, delete, identifier) = match comparison.kind() {
        "host_file" => (AccessKind::File, "Write the file", "Remove the file", "path"),
        "host_directory" => {
            (AccessKind::File, "Set up the directory", "Remove the directory", "path")
        }
        "systemd_service" => (AccessKind::Command, "Set up the unit", "Stop the unit", "name"),
        "host_system_user" => (AccessKind::Host, "Add the user", "Remove the user", "name"),
        _ => return None,
    };
    let name = text(comparison.after().or(comparison.old())?, identifier);
    let name = name.map_or_else(|| comparison.object.addr.to_string(), str::to_owned);
    if comparison.after().is_none() {
        if comparison.object.change.steps().is_empty() {
            return None;
        }
        // The resource may be what restricts an access.
        return Some(Access::change(kind, format!("{delete} {name}")));
    }
    let Baseline::Defaults = comparison.baseline else { return None };
    let mut description = format!("{create} {name}");
    for setting in comparison.settings.iter().filter(|setting| setting.attribute != identifier) {
        description += &format!(", {setting}");
    }
    Some(Access::change(kind, description))
}

/// Any object can grant rights or run code, so all are named, with their images and their roles.
fn of_manifest(comparison: &Comparison<'_>) -> Option<Access> {
    let steps = comparison.object.change.steps().into_iter();
    let objects: Vec<_> = steps.filter_map(manifest::applied_by).collect();
    if objects.is_empty() {
        return None;
    }
    let names: Vec<String> = objects.iter().map(|object| object.id.to_string()).collect();
    let name = manifest::name_of(comparison.after()?)?;
    let mut description = format!("The manifest {name} sets {}", names.join(", "));
    let images: BTreeSet<&str> = objects.iter().flat_map(|object| object.images()).collect();
    if !images.is_empty() {
        description += &format!(". It runs {}", Vec::from_iter(images).join(", "));
    }
    for grant in objects.iter().filter_map(|object| object.role_binding()) {
        description += &format!(". It binds {} to {}", grant.role, grant.subjects.join(", "));
    }
    Some(Access::change(AccessKind::Kubernetes, description))
}
