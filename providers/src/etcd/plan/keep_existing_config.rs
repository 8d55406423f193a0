//! Diagnostics for members with `keep_existing_config`, which Quorate does not update or repair.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::{PlanRequest, Refusal};
use quorate_engine::quorum::ObservedCluster;
use quorate_engine::value::Value;

use super::AS_CONFIGURED;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::plan::membership;
use crate::etcd::plan::upgrade::{self, PeerVersions};
use crate::etcd::runner::{Runner, RunnerKind};
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::spec::version::release_in;
use crate::host::files;
use crate::host::keep_existing::KeepExistingConfig;

/// Warns about a member that would be repaired without `keep_existing_config`.
pub(super) fn repair_warning(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
) -> Option<Diagnostic> {
    let prior = request.prior?;
    let name = Inputs::of(prior).name()?;
    let defect = defect(runner, request, cluster, prior)?;
    let detail = format!("{name} {defect}. It is in keep_existing_config, so it is not repaired.");
    let help = format!("Remove {name} from keep_existing_config and plan again to see the repair.");
    let warning = Diagnostic::warning("Member in keep_existing_config needs repair", detail);
    Some(warning.help(help).next(stop_keeping(name)))
}

/// Describes the first thing about a member that a plan would repair.
///
/// With `keep_existing_config`, the plan repairs nothing, so a broken member would look up to date
/// without a warning.
pub(super) fn defect(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
    cluster: &ObservedCluster,
    prior: &Value,
) -> Option<&'static str> {
    let data = Lifecycle::read(prior).ok()?.data;
    if data.is_some_and(|data| data != Data::Present) {
        return Some("has an empty or missing data directory");
    }
    if member::network(prior).ok() != member::network(request.proposed).ok() {
        return Some("is configured with a different address than it has in the cluster");
    }
    if let Some((state_attr, running_state)) = runner.state()
        && attrs::text(prior, state_attr).is_some_and(|state| state != running_state)
    {
        return Some("is not running properly");
    }
    // Only a running cluster has a member list.
    if cluster.running().is_some() {
        let Some(listed) = request.member.and_then(|member| member.listed.as_ref()) else {
            return Some("is no longer in the member list");
        };
        let awaits_promotion = !listed.is_voter && !member::is_learner(prior);
        if awaits_promotion || !membership::has_started(listed) {
            return Some("has not finished joining the cluster");
        }
    }
    let startup_files = runner.startup_files(prior).ok()?;
    let has_no_files =
        startup_files.iter().all(|file| files::known_sha256(prior, &file.path).is_none());
    has_no_files.then_some("is missing its startup files")
}

fn is_kept(object: &Value) -> bool {
    KeepExistingConfig::of(object).keep_existing_config() == Some(true)
}

/// Returns the next step that removes a member from `keep_existing_config`.
fn stop_keeping(name: String) -> NextStep {
    NextStep::RemoveValue { argument: "keep_existing_config", value: name }
}

/// Warns about configured settings that are not applied because of `keep_existing_config`.
///
/// The plan shows no change for them, so the operator would take them to be in effect.
pub(super) fn deferred_settings(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
) -> Option<Diagnostic> {
    let prior = request.prior?;
    let mut deferred = BTreeSet::new();
    for attr in runner.inputs().into_iter().chain([runner.version_attr()]) {
        // The former are applied anyway, and `repair_warning` reports another address.
        if AS_CONFIGURED.contains(&attr) || attr == Names::<Inputs>::address {
            continue;
        }
        let is_known = request.proposed.attr(attr).is_some_and(Value::is_wholly_known);
        if is_known && !attrs::same(prior, request.proposed, &[attr]) {
            deferred.insert(attr);
        }
    }
    if deferred.is_empty() {
        return None;
    }
    let name = Inputs::of(prior).name()?;
    let deferred: Vec<&str> = deferred.into_iter().collect();
    let detail = format!(
        "{name} is in keep_existing_config, so changes to these settings are not applied: {}.",
        deferred.join(", ")
    );
    let help = format!("Remove {name} from keep_existing_config and plan again to apply them.");
    Some(Diagnostic::warning("Settings deferred by keep_existing_config", detail).help(help))
}

/// Rejects `keep_existing_config` for a member that joins or is restored on a new host. That input
/// also skips its user, packages, kubelet and certificates, so it could not start.
pub(super) fn check_not_new(request: &PlanRequest<'_>) -> Result<(), Refusal> {
    if !is_kept(request.proposed) {
        return Ok(());
    }
    // A member that a restore has stopped and emptied is not new to its host.
    if let Some(member) = request.member
        && let Some(recorded) = &member.recorded
    {
        // It is unlisted then, or a learner if its join was interrupted. A member that the cluster
        // still lists as a voter is being rebuilt instead.
        let is_voter = member.listed.as_ref().is_some_and(|listed| listed.is_voter);
        if !is_voter && !files::is_moved(recorded, request.proposed) {
            return Ok(());
        }
    }
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let detail = format!(
        "{name} would join as a new member, so it has no configuration to keep. Nothing was \
         changed."
    );
    Err(Diagnostic::error("New member in keep_existing_config", detail)
        .help(format!("Remove {name} from keep_existing_config and plan again."))
        .next(stop_keeping(name))
        .into())
}

/// Corrects the advice for a member that cannot join with its version, if it keeps that version
/// because of `keep_existing_config`.
pub(super) fn explain_version(request: &PlanRequest<'_>, refusal: Refusal) -> Refusal {
    if !is_kept(request.proposed) {
        return refusal;
    }
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let help =
        format!("Remove {name} from keep_existing_config, so that it gets the configured version.");
    refusal.diagnostic.help(help).next(stop_keeping(name)).into()
}

/// Returns true if the configuration has another release than the state.
pub(super) fn changes_release(runner: &dyn Runner, request: &PlanRequest<'_>) -> bool {
    let Some(prior) = request.prior else { return false };
    !attrs::same(prior, request.proposed, &[runner.version_attr()])
}

/// Rejects a new etcd binary that the member could not restart with. systemd runs whichever binary
/// is installed, whereas a static pod keeps its image.
pub(super) fn check_restartable(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
) -> Result<(), Refusal> {
    if !matches!(runner.kind(), RunnerKind::Systemd) {
        return Ok(());
    }
    let Some(prior) = request.prior else { return Ok(()) };
    let release = |object| attrs::text(object, runner.version_attr());
    // The member may have restarted with the binary that an interrupted run installed.
    let reported = request.member.and_then(|member| Some(&*member.view()?.version));
    let Some(old) = reported.or(release(prior)) else { return Ok(()) };
    let Some(new) = release(request.proposed) else { return Ok(()) };
    // Nothing prepares the cluster for this restart, so it is judged without the other members.
    if upgrade::check(runner.kind(), old, new, &PeerVersions::Alone).is_ok() {
        return Ok(());
    }
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let detail = format!(
        "{name} is in keep_existing_config and runs etcd {old}. Its next start would use etcd \
         {new}, which may be unable to read its data. Nothing was changed."
    );
    Err(Diagnostic::error("Member in keep_existing_config might not restart", detail)
        .help(format!(
            "Remove {name} from keep_existing_config and plan again to see the path to etcd {new}."
        ))
        .next(stop_keeping(name))
        .into())
}

/// Rejects a release that is two minor versions away from a member with `keep_existing_config`. A
/// cluster supports at most two adjacent minor versions (etcd's upgrade guides).
///
/// Such a member is never upgraded, so the others could move away from it one valid step at a time.
/// `before` and `after` are the releases of the member being planned.
pub(super) fn check_version_skew(
    observed: &ObservedCluster,
    before: &str,
    after: &str,
) -> Result<(), Refusal> {
    let Some(old) = release_in(before) else { return Ok(()) };
    let Some(new) = release_in(after) else { return Ok(()) };
    // A patch release does not add to the skew.
    if old.minor == new.minor {
        return Ok(());
    }
    let mut kept_members = observed.members.values().filter_map(|member| {
        let configured = member.configured.as_ref().filter(|configured| is_kept(configured))?;
        Some((Inputs::of(configured).name()?, membership::release_of(member)?))
    });
    let too_far = kept_members.find(|(_, runs)| runs.minor.abs_diff(new.minor) > 1);
    let Some((name, runs)) = too_far else { return Ok(()) };
    let detail = format!(
        "{name} is in keep_existing_config and runs etcd {runs}, but the other members would move \
         to {new}. Nothing was changed."
    );
    Err(Diagnostic::error("Version skew with a member in keep_existing_config", detail)
        .help(format!(
            "Keep etcd {old}, remove {name} from keep_existing_config and apply. Then continue."
        ))
        .next(stop_keeping(name))
        .into())
}
