//! Limits what a plan may do to a member whose last change is unfinished. Its host is anywhere
//! between two values of a setting, and no steps lead from there to a third. Supporting one would
//! mean probing every location that the member might have, which each new setting multiplies.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::Refusal;
use quorate_engine::quorum::{ObservedCluster, ObservedMember};
use quorate_engine::value::Value;

use super::decision_table::{Case, ClusterFact, Facts, HostFact};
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
    let addresses = member::network(object)
        .map(|(address, network)| vec![network.client_host(address), network.peer_host(address)]);
    let settings = [
        (VERSION, version_setting(object)),
        ("user", systemd::user_of(object)),
        ("address", addresses.ok().map(sorted_list)),
        ("directories", Some(member::storage_dirs(object).join(", "))),
        ("CAs", Inputs::of(object).trusted_cas().map(sorted_list)),
    ];
    settings.into_iter().filter_map(|(name, setting)| Some((name, setting?))).collect()
}

fn version_setting(object: &Value) -> Option<String> {
    let release = release_in(attrs::text(object, runner::of(object).version_attr())?)?;
    Some(match systemd::binary(object).as_deref() {
        // The package manager installs patch releases by itself.
        Some(systemd::PACKAGED_BINARY) => {
            format!("{}.{} from a package", release.major, release.minor)
        }
        Some(_) => format!("{release} without a package"),
        None => release.to_string(),
    })
}

fn sorted_list(mut names: Vec<String>) -> String {
    names.sort();
    names.dedup();
    names.join(", ")
}

impl MemberPlan<'_> {
    /// Corrects the advice for a member that is too old to join, if another member's change of
    /// version is unfinished. The running version alone may be a third value for that member, for
    /// example from a package, so the advice names the end of that change that lets this one join.
    ///
    /// While that change is unfinished, a plan may only finish or revert it, so advice to configure
    /// any other version would lead to another refusal.
    pub(super) fn advise_end_of_open_change(&self, release: &str, refusal: Refusal) -> Refusal {
        let peers = membership::peer_versions(self.request, self.cluster);
        let lets_member_join = |end: &&Value| {
            let other = attrs::text(end, self.runner.version_attr()).unwrap_or_default();
            upgrade::minor_of(other) > upgrade::minor_of(release)
                && upgrade::may_join(self.runner.kind(), other, &peers).is_ok()
        };
        for changing in self.cluster.members.values() {
            let Some(recorded) = &changing.recorded else { continue };
            let Some(interrupted) = &changing.interrupted_change else { continue };
            if version_setting(recorded) == version_setting(interrupted) {
                continue;
            }
            let ends = [recorded, interrupted];
            let Some(end) = ends.into_iter().find(lets_member_join) else { continue };
            let Some(version) = version_setting(end) else { continue };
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

    /// Returns the member's case from the decision table, except that `-replace` also applies to a
    /// voter whose creation is unfinished.
    ///
    /// Refuses a third value of a setting while a change of the member is unfinished. Its host is
    /// anywhere between the old and the new value, and no steps lead from there to another one.
    pub(super) fn case_during_open_change(
        &self,
        facts: Facts,
        prior: &Prior<'_>,
    ) -> Result<Case, Refusal> {
        let case = facts.case();
        let Some(member) = self.request.member else { return Ok(case) };
        let is_created = self.request.prior.is_some();
        if member.is_replaced && !is_created && facts.cluster == ClusterFact::Voter {
            // The engine replaces only objects whose creation has finished. For this one,
            // `Relocate` sets the data aside and rejoins in place.
            return Ok(Case::Relocate);
        }
        let Some(interrupted) = &member.interrupted_change else { return Ok(case) };

        // A member that starts anew does not depend on what the interrupted change left behind.
        let has_data_in_use = facts.host == HostFact::Data
            && matches!(
                facts.cluster,
                ClusterFact::Voter | ClusterFact::NoQuorum | ClusterFact::Unreachable
            );
        let stays_on_host = !files::is_moved(prior.object, self.wanted);
        let keeps_identity = if is_created { !member.is_replaced } else { case == Case::Restart };
        let continues_with_data = has_data_in_use && stays_on_host && keeps_identity;
        if !continues_with_data {
            return Ok(case);
        }
        let abandoned = self.abandoned_settings(self.cluster, prior, interrupted);
        if abandoned.is_empty() {
            return Ok(case);
        }
        Err(self.unfinished_change(self.cluster, member, abandoned))
    }

    /// Returns the settings of the `interrupted` change for which the configuration has a third
    /// value: one that no member has or is changing to.
    ///
    /// The caller refuses these, because the host is anywhere between the old and the new value,
    /// and steps exist only to finish or revert the change.
    fn abandoned_settings(
        &self,
        cluster: &ObservedCluster,
        prior: &Prior<'_>,
        interrupted: &Value,
    ) -> BTreeMap<&'static str, String> {
        // Another member's value is no third one: the rollout as a whole is moving from or to it.
        let mut allowed = BTreeSet::new();
        allowed.extend(settings(prior.object));
        for member in cluster.members.values() {
            for end in member.recorded.iter().chain(&member.interrupted_change) {
                allowed.extend(settings(end));
            }
        }
        let configured = settings(self.wanted);
        let mut abandoned = settings(interrupted);
        abandoned.retain(|name, _| match configured.get(name) {
            Some(setting) => !allowed.contains(&(*name, setting.clone())),
            None => false,
        });
        abandoned
    }

    /// The error for a value that no member has or is changing to, while this one has an
    /// interrupted change. Its host is somewhere between the old and the new value, and no steps
    /// lead from there to a third. The help names the `settings` that finish the change.
    fn unfinished_change(
        &self,
        cluster: &ObservedCluster,
        changing: &ObservedMember,
        settings: BTreeMap<&'static str, String>,
    ) -> Refusal {
        let member = self.member.name.clone();
        let rows: Vec<String> =
            settings.iter().map(|(name, setting)| format!("\n  {name}: {setting}")).collect();
        let detail = format!(
            "An earlier apply did not finish changing {member}, and the configuration no longer \
             has these settings of that change:{}\nNothing was changed.",
            rows.concat()
        );
        let help = help!(
            "Apply those settings to finish that change, or revert it. Then make the new change. \
             Until then, you can also change flags, run `{}`, revert the configuration and run \
             `{}`, or, with quorum, remove {member} or replace it{}",
            Quorate::Apply.with(Argument::RenewOnly),
            Quorate::Restore,
            rebuild_command(cluster.address_of(changing))
        );
        let error = Diagnostic::error("Another change is unfinished", detail).help(help);
        error.next(NextStep::FinishChange { member, settings }).into()
    }
}
