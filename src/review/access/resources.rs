//! Files, directories, units and users that a configuration adds or removes itself.
//!
//! Quorate cannot tell a message of the day from an SSH key or a cron job, so it names them all.

use super::{Access, AccessKind};
use crate::review::objects::text;
use crate::review::resource_type::ResourceType::*;
use crate::review::settings::{Baseline, Comparison};

/// Describes a handwritten resource that is created or deleted. Returns `None` for any other
/// change, which is described setting by setting.
pub fn access(comparison: &Comparison<'_>) -> Option<Access> {
    if comparison.is_generated {
        return None;
    }
    let (kind, create, delete, identifier) = match comparison.resource_type() {
        HostFile => (AccessKind::File, "Write the file", "Remove the file", "path"),
        HostDirectory => (AccessKind::File, "Set up the directory", "Remove the directory", "path"),
        SystemdService => (AccessKind::Command, "Set up the unit", "Stop the unit", "name"),
        HostSystemUser => (AccessKind::Host, "Add the user", "Remove the user", "name"),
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
