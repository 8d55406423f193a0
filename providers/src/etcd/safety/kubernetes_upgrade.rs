//! An upgrade of Kubernetes starts on an etcd that the new release supports, that the same plan
//! leaves as it is, and of which it has saved a snapshot.

use std::collections::BTreeSet;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{ScheduledObject, ScheduledPlan};
use quorate_engine::quorum::MemberChangeKind;
use quorate_engine::value::Value;

use super::model::Model;
use super::safeguards::lacks_snapshot_before_upgrade;
use crate::attrs;
use crate::etcd::runner;
use crate::etcd::spec::version::{EtcdRelease, release_in};
use crate::kubeadm::checks::upgrade::start::{UpgradeStart, check_rebuilds, check_rollbacks};

/// Returns an error for each control plane that must not get its declared version in this plan.
pub(super) fn check<'p>(plan: &'p ScheduledPlan<'p>, models: &[Model<'p>]) -> Vec<Diagnostic> {
    let mut errors = check_rebuilds(plan);
    errors.extend(check_rollbacks(plan));
    for start in UpgradeStart::all(plan) {
        let members = members_of(&start, models);
        let mut changes: Vec<String> = members.iter().copied().filter_map(member_change).collect();
        if changes_ca(plan, &start, &members) {
            changes.push("change a CA of etcd".to_owned());
        }
        if let Err(error) = start.check(changes).and_then(|()| check_release(&start, &members)) {
            errors.push(error.about(start.cluster.to_string()));
        }
    }
    if errors.is_empty() && models.iter().any(lacks_snapshot_before_upgrade) {
        errors.push(no_snapshot());
    }
    errors
}

/// Any other change goes on without its snapshot, because it may be the repair of etcd.
fn no_snapshot() -> Diagnostic {
    let detail = "A snapshot is the only way back from an upgrade of Kubernetes, and this plan \
                  cannot save one, because etcd is not known to have quorum. Nothing was changed.";
    let help = help!(
        "Keep the current `kubernetes_version` until `{}` shows a healthy etcd. The upgrade must \
         not leave out its members with -target or -exclude.",
        Quorate::Status
    );
    Diagnostic::external("Cannot save a snapshot before the upgrade", detail).help(help)
}

/// Returns the members that the API servers use. There are none if etcd is in another state.
fn members_of<'p>(start: &UpgradeStart<'_>, models: &[Model<'p>]) -> Vec<&'p ScheduledObject<'p>> {
    let mut members = Vec::new();
    for model in models {
        if model.clients.iter().any(|client| client.addr.module == start.cluster.module) {
            let objects = model.plan.objects.iter();
            members
                .extend(objects.filter(|object| model.observed.members.contains_key(object.addr)));
        }
    }
    members
}

fn member_change(member: &ScheduledObject<'_>) -> Option<String> {
    let name = attrs::text(member.after.or(member.before)?, "name")?;
    let has = |kind| member.member_changes.iter().any(|change| change.kind == kind);
    let verb = match (member.before, member.after) {
        (_, None) => "remove",
        (None, _) => "add",
        _ if has(MemberChangeKind::Join) => "replace",
        (Some(before), Some(after)) if release(before) != release(after) => "change the version of",
        _ if has(MemberChangeKind::Restart) => "restart",
        _ => return None,
    };
    Some(format!("{verb} the etcd member {name}"))
}

/// Returns true for any step of a CA rotation. A renewal by the same CA is not one.
fn changes_ca(
    plan: &ScheduledPlan<'_>,
    start: &UpgradeStart<'_>,
    members: &[&ScheduledObject<'_>],
) -> bool {
    let mut modules: BTreeSet<_> = members.iter().map(|member| &member.addr.module).collect();
    modules.insert(&start.cluster.module);
    let mut objects = plan.objects.iter().filter(|object| modules.contains(&object.addr.module));
    objects.any(|object| {
        let Some((before, after)) = object.before.zip(object.after) else { return false };
        let bundles = ["etcd_ca_certificate_pem", "peer_ca_certificate_pem"];
        !attrs::same(before, after, &bundles) || issuer(before) != issuer(after)
    })
}

fn issuer(certificate: &Value) -> Option<&str> {
    attrs::text(certificate.attr("ca")?, "certificate_pem")
}

/// `kubeadm upgrade` does not check this, but no node could join or be rebuilt afterward.
fn check_release(
    UpgradeStart { from, to, .. }: &UpgradeStart<'_>,
    members: &[&ScheduledObject<'_>],
) -> Result<(), Diagnostic> {
    let Some(needed) = release_in(to.oldest_external_etcd()) else { return Ok(()) };
    let releases = members.iter().filter_map(|member| release(member.after?));
    let Some(oldest) = releases.min() else { return Ok(()) };
    if oldest >= needed {
        return Ok(());
    }
    let detail = format!(
        "kubeadm {to} needs etcd {needed} or later, but the cluster runs {oldest}. Nothing was \
         changed."
    );
    let help = format!(
        "First upgrade etcd to {}, with {}. Then upgrade Kubernetes in a second apply.",
        needed.newest(),
        from.inputs
    );
    Err(Diagnostic::error("etcd is too old for kubeadm", detail).help(help))
}

fn release(member: &Value) -> Option<EtcdRelease> {
    release_in(attrs::text(member, runner::of(member).version_attr())?)
}
