//! The addresses on which etcd starts or stops serving data.

use std::collections::BTreeSet;

use quorate_engine::value::Value;
use quorate_providers::etcd::runner::listeners_of;
use quorate_providers::etcd::spec::listeners::Listener;

use super::{Access, AccessKind};
use crate::review::schemas::is_member;
use crate::review::settings::{Comparison, Setting};

/// Compares the effective listeners of a member.
pub fn access(member: &Comparison<'_>) -> Vec<Access> {
    if !is_member(&member.object.addr) {
        return Vec::new();
    }
    let Some(mut new) = member.after().and_then(visible_listeners) else { return Vec::new() };
    if member.is_new() {
        // Every new member has new addresses.
        new.retain(Listener::is_open);
        return new.iter().map(opened).collect();
    }
    let Some(old) = member.old().and_then(visible_listeners) else { return Vec::new() };
    let closed = |listener| {
        Access::revoke(AccessKind::Listener, format!("etcd no longer serves {listener}"))
    };
    new.difference(&old).map(opened).chain(old.difference(&new).map(closed)).collect()
}

/// Returns true if a setting does nothing but select listeners.
pub fn covers(setting: &Setting) -> bool {
    matches!(
        setting.name().as_str(),
        "listen_on_loopback"
            | "--listen-client-urls"
            | "--listen-client-http-urls"
            | "--listen-peer-urls"
    )
}

/// Returns `None` if a URL may be sensitive or unknown. The changed settings are then listed.
fn visible_listeners(member: &Value) -> Option<BTreeSet<Listener>> {
    let mut inputs = ["extra_args", "extra_envs"].into_iter().filter_map(|name| member.attr(name));
    if inputs.any(|input| input.has_sensitive() || !input.is_wholly_known()) {
        return None;
    }
    Some(listeners_of(member).into_iter().collect())
}

fn opened(listener: &Listener) -> Access {
    let description = if listener.is_open() {
        format!("Anyone who can connect can read and write all data: etcd serves {listener}")
    } else {
        format!("etcd serves {listener}")
    };
    Access::grant(AccessKind::Listener, description)
}
