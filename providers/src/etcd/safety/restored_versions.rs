//! A restore starts all members with one minor version. A member that keeps an older minor version
//! could not start once the restored cluster has the newer one.

use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::ClusterCondition;

use super::model::Model;
use super::refusals;
use crate::attrs;
use crate::etcd::plan::upgrade;
use crate::etcd::runner;

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let ClusterCondition::Restoring(_) = model.observed.condition else { return None };
    let restored = model.members().filter(|member| member.object.apply.is_some());
    let mut releases = restored.filter_map(|member| {
        let after = member.object.after?;
        Some((member, upgrade::release(attrs::text(after, runner::of(after).version_attr())?)?))
    });
    let (_, newest) = releases.clone().max_by_key(|(_, release)| release.minor)?;
    let (member, own) =
        releases.find(|(of, own)| of.keeps_existing_config() && own.minor < newest.minor)?;
    Some(refusals::restored_with_older_version(&member.name, own, newest))
}
