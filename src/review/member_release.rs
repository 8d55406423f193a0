//! The release of etcd that a member runs before and after a plan, and how it is run.

use quorate_engine::plan::PlannedObject;
use quorate_engine::value::Value;
use quorate_providers::etcd::runner::stacked::is_stacked;
use quorate_providers::etcd::{EtcdRelease, KnownMember};

use super::objects::text;

/// Returns the release that the attributes of a member name.
pub fn release(member: &PlannedObject, value: &Value) -> Option<EtcdRelease> {
    text(value, "version").or(text(value, "image"))?;
    KnownMember::of(&member.addr, value)?.release
}

/// Returns the old and the new release of a member, if both are known and they differ.
pub fn releases(member: &PlannedObject) -> Option<(EtcdRelease, EtcdRelease)> {
    let from = release(member, member.change.before()?)?;
    let to = release(member, member.change.after()?)?;
    (from != to).then_some((from, to))
}

/// Returns true if a stacked member gets its unit. It keeps its version.
pub fn converts(member: &PlannedObject) -> bool {
    let was_stacked = member.change.before().is_some_and(is_stacked);
    was_stacked && member.change.after().is_some_and(|after| !is_stacked(after))
}
