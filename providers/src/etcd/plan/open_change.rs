//! Limits what a plan may do to a member whose last change is unfinished. Its host is anywhere
//! between two values of a setting, and no steps lead from there to a third.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;

use super::decision_table::{Case, Cluster, Facts, Host};
use super::{MemberPlan, Prior, membership, upgrade};
use crate::advice::rebuild_command;
use crate::attrs;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::member::{self, Inputs};
use crate::etcd::spec::version::release_in;
use crate::host::files;

/// The setting for the etcd release and how it is installed.
const VERSION: &str = "version";

/// Returns the known settings that cannot take a third value.
fn settings(object: &Value) -> BTreeMap<&'static str, String> {
    let release = attrs::text(object, runner::of(object).version_attr()).and_then(release_in);
    // The package manager installs patch releases by itself.
    let version = release.map(|of| match systemd::binary(object).as_deref() {
        Some(systemd::PACKAGED_BINARY) => format!("{}.{} from a package", of.major, of.minor),
        Some(_) => format!("{of} without a package"),
        None => of.to_string(),
    });
    let list = |items: Vec<String>| Vec::from_iter(BTreeSet::from_iter(items)).join(", ");
    let hosts = member::network(object).map(|(ip, of)| vec![of.client_host(ip), of.peer_host(ip)]);
    let all = [
        (VERSION, version),
        ("user", systemd::user_of(object)),
        ("address", hosts.ok().map(list)),
        ("directories", Some(member::storage_dirs(object).join(", "))),
        ("CAs", Inputs::of(object).trusted_cas().map(list)),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

impl MemberPlan<'_> {
    /// Corrects the advice for a member that is too old to join, if another member's change of
    /// version is unfinished. The running version alone may be a third value for that member, for
    /// example from a package, so the advice names the end of that change that lets this one join.
    pub(super) fn advise_end_of_open_change(&self, release: &str, refusal: Refusal) -> Refusal {
        let Some(cluster) = self.request.cluster else { return refusal };
        let peers = membership::peer_versions(self.request);
        let lets_member_join = |end: &&Value| {
            let other = attrs::text(end, self.runner.version_attr()).unwrap_or_default();
            upgrade::minor_of(other) > upgrade::minor_of(release)
                && upgrade::may_join(self.runner.kind(), other, &peers).is_ok()
        };
        for changing in cluster.members.values() {
            let (Some(recorded), Some(target)) = (&changing.recorded, &changing.interrupted_change)
            else {
                continue;
            };
            if settings(recorded).get(VERSION) == settings(target).get(VERSION) {
                continue;
            }
            let Some(end) = [recorded, target].into_iter().find(lets_member_join) else { continue };
            let Some(version) = settings(end).remove(VERSION) else { continue };
            let Ok(member) = member::name(end) else { continue };
            let help = format!(
                "An earlier apply did not finish changing the version of {member}. Configure etcd \
                 {version} and apply, so that the new member joins with it. Then downgrade in a \
                 separate plan."
            );
            let next = NextStep::FinishChange { member, settings: [(VERSION, version)].into() };
            return refusal.diagnostic.help(help).next(next).into();
        }
        refusal
    }

    /// Returns the member's case, or refuses a setting that no member has or is changing to.
    pub(super) fn case_during_open_change(
        &self,
        facts: Facts,
        prior: &Prior<'_>,
    ) -> Result<Case, Refusal> {
        let (case, is_created) = (facts.case(), self.request.prior.is_some());
        let Some((cluster, own)) = self.request.cluster.zip(self.request.member) else {
            return Ok(case);
        };
        if own.is_replaced && !is_created && facts.cluster == Cluster::Voter {
            // The engine replaces only objects whose creation has finished.
            return Ok(Case::Relocate);
        }
        let keeps_data = facts.host == Host::Data
            && matches!(facts.cluster, Cluster::Voter | Cluster::NoQuorum | Cluster::Unreachable)
            && !files::is_moved(prior.object, self.wanted)
            && if is_created { !own.is_replaced } else { case == Case::Restart };
        let Some(target) = own.interrupted_change.as_ref().filter(|_| keeps_data) else {
            return Ok(case);
        };
        let ends = cluster
            .members
            .values()
            .flat_map(|of| of.recorded.iter().chain(&of.interrupted_change));
        let known = BTreeSet::from_iter(ends.chain([prior.object]).flat_map(settings));
        let (mut wanted, mut settings) = (settings(self.wanted), settings(target));
        settings.retain(|name, _| wanted.remove_entry(name).is_some_and(|of| !known.contains(&of)));
        if settings.is_empty() {
            return Ok(case);
        }
        let member = self.member.name.clone();
        let rows = String::from_iter(settings.iter().map(|(name, of)| format!("\n  {name}: {of}")));
        let detail = format!(
            "An earlier apply did not finish changing {member}, and the configuration no longer \
             has these settings of that change:{rows}\nNothing was changed."
        );
        let help = format!(
            "Apply those settings to finish that change, or revert it. Then make the new change. \
             Until then, you can also change flags, run `quorate apply -renew-only`, revert the \
             configuration and run `quorate restore`, or, with quorum, remove {member} or replace \
             it{}",
            rebuild_command(cluster.members.iter().find(|of| of.1 == own).map(|of| of.0))
        );
        let error = Diagnostic::error("Another change is unfinished", detail).help(help);
        Err(error.next(NextStep::FinishChange { member, settings }).into())
    }
}
