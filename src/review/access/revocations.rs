//! The machines whose certificates etcd begins to reject.

use std::collections::BTreeSet;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::plan::Plan;

use super::{Access, AccessKind};
use crate::review::removed_machines::{Switch, revocation_switches};

/// Describes the effects of `revoke_on_removal`.
pub fn access(plan: &Plan) -> Vec<Access> {
    let mut lines = Vec::new();
    for switch in revocation_switches(plan).into_values() {
        lines.extend(match switch {
            Switch::Created => None,
            Switch::TurnedOn => Some(Access::revoke(
                AccessKind::Revocation,
                "etcd rejects the certificates of removed machines",
            )),
            Switch::TurnedOff => Some(Access::grant(
                AccessKind::Revocation,
                "etcd accepts the certificates of removed machines",
            )),
        });
    }
    lines.extend(revoked_at_the_end(plan));
    lines
}

fn revoked_at_the_end(plan: &Plan) -> Option<Access> {
    let added = plan.revocations.updates.iter().flat_map(|update| &update.added);
    let hosts: BTreeSet<&str> = added.filter_map(|revocation| revocation.host.as_deref()).collect();
    if hosts.is_empty() {
        return None;
    }
    // A reinstalled machine has the same name, and gets new certificates.
    let mut description = help!(
        "The old etcd certificates of {} are revoked. Open connections last until `{}`",
        Vec::from_iter(hosts).join(", "),
        Quorate::Restart
    )
    .plain();
    if !plan.revocations.postponed.is_empty() {
        let members: Vec<&str> = plan.revocations.postponed.iter().map(String::as_str).collect();
        description += &format!(". Only a later apply revokes them on {}", members.join(", "));
    }
    Some(Access::revoke(AccessKind::Revocation, description))
}
