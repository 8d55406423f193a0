//! Diagnostics for members with `keep_existing_config`, which Quorate does not update or repair.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::resource::{PlanRequest, Refusal};
use quorate_engine::value::Value;

use super::AS_CONFIGURED;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::plan::upgrade::PeerVersions;
use crate::etcd::plan::{membership, upgrade};
use crate::etcd::runner::{Runner, RunnerKind};
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::spec::version::release_in;
use crate::host::files;
use crate::host::keep_existing::KeepExistingConfig;

/// Warns about a member that would be repaired without `keep_existing_config`. The cluster is
/// queried only if other members change.
pub(super) fn repair_warning(runner: &dyn Runner, request: &PlanRequest<'_>) -> Option<Diagnostic> {
    let object = request.prior?;
    let (prior, data) = (Inputs::of(object), Lifecycle::read(object).ok()?.data);
    let name = prior.name()?;
    let cluster = request.cluster.and_then(|service| service.running());
    let listed = cluster.and(request.member).and_then(|own| own.listed.as_ref());
    let why = if data.is_some_and(|data| data != Data::Present) && !files::is_simulated(object) {
        "has an empty or missing data directory"
    } else if member::network(object).ok() != member::network(request.proposed).ok() {
        "is configured with a different address than it has in the cluster"
    } else if runner.state().is_some_and(|(state, healthy)| {
        attrs::text(object, state).is_some_and(|state| state != healthy)
    }) {
        "is not running properly"
    } else if cluster.is_some() && listed.is_none() {
        "is no longer in the member list"
    } else if listed.is_some_and(|own| {
        !own.is_voter && !member::is_learner(object) || own.client_url.is_empty()
    }) {
        "has not finished joining the cluster"
    } else if runner.startup_files(object).is_ok_and(|parts| {
        parts.iter().all(|part| files::known_sha256(object, &part.path).is_none())
    }) {
        "is missing its startup files"
    } else {
        return None;
    };
    let detail = format!("{name} {why}. It is in keep_existing_config, so it is not repaired.");
    let help = format!("Remove {name} from keep_existing_config and plan again to see the repair.");
    let warning = Diagnostic::warning("Member in keep_existing_config needs repair", detail);
    Some(
        warning
            .help(help)
            .next(NextStep::RemoveValue { argument: "keep_existing_config", value: name }),
    )
}

/// Warns about configured settings that are not applied because of `keep_existing_config`.
pub(super) fn deferred_settings(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
) -> Option<Diagnostic> {
    let prior = request.prior?;
    let follows = |name: &&str| AS_CONFIGURED.contains(name) || *name == Names::<Inputs>::address;
    let inputs = runner.inputs().into_iter().chain([runner.version_attr()]);
    let is_known = |name: &&str| request.proposed.attr(name).is_some_and(Value::is_wholly_known);
    let deferred = inputs.filter(|name| !follows(name)).filter(is_known);
    let deferred = deferred.filter(|name| !attrs::same(prior, request.proposed, &[name]));
    let deferred: BTreeSet<&str> = deferred.collect();
    let name = Inputs::of(prior).name().filter(|_| !deferred.is_empty())?;
    let detail = format!(
        "{name} is in keep_existing_config, so changes to these settings are not applied: {}.",
        Vec::from_iter(deferred).join(", ")
    );
    let help = format!("Remove {name} from keep_existing_config and plan again to apply them.");
    Some(Diagnostic::warning("Settings deferred by keep_existing_config", detail).help(help))
}

/// Rejects a new member with `keep_existing_config`. Nothing would prepare its host.
pub(super) fn check_not_new(request: &PlanRequest<'_>) -> Result<(), Refusal> {
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let is_kept = KeepExistingConfig::of(request.proposed).keep_existing_config() == Some(true);
    // A member that a restore has stopped and emptied is not new to its host.
    let rejoins = request.member.is_some_and(|own| {
        own.recorded.as_ref().is_some_and(|old| !files::is_moved(old, request.proposed))
            && own.listed.as_ref().is_none_or(|listed| !listed.is_voter)
    });
    if !is_kept || rejoins {
        return Ok(());
    }
    let detail = format!(
        "{name} would join as a new member, so it has no configuration to keep. Nothing was changed."
    );
    Err(Diagnostic::error("New member in keep_existing_config", detail)
        .help(format!("Remove {name} from keep_existing_config and plan again."))
        .next(NextStep::RemoveValue { argument: "keep_existing_config", value: name })
        .into())
}

/// Corrects the advice for a member that cannot join with its version, if it keeps that version
/// because of `keep_existing_config`.
pub(super) fn explain_version(request: &PlanRequest<'_>, refusal: Refusal) -> Refusal {
    if KeepExistingConfig::of(request.proposed).keep_existing_config() != Some(true) {
        return refusal;
    }
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let help =
        format!("Remove {name} from keep_existing_config, so that it gets the configured version.");
    let next = NextStep::RemoveValue { argument: "keep_existing_config", value: name };
    refusal.diagnostic.help(help).next(next).into()
}

/// Rejects a new etcd binary that the member could not restart with. systemd runs whichever binary
/// is installed, whereas a static pod keeps its image.
pub(super) fn check_restartable(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
) -> Result<(), Refusal> {
    let release = |object| attrs::text(object, runner.version_attr());
    let prior = request.prior.filter(|_| matches!(runner.kind(), RunnerKind::Systemd));
    // The member may have restarted with the binary that an interrupted run installed.
    let runs = request.member.and_then(|own| Some(&*own.view()?.version));
    let both = prior.and_then(|prior| runs.or(release(prior))).zip(release(request.proposed));
    let both = both.filter(|(old, new)| {
        upgrade::check(runner.kind(), old, new, &PeerVersions::Directories).is_err()
    });
    let Some((old, new)) = both else { return Ok(()) };
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let detail = format!(
        "{name} is in keep_existing_config and runs etcd {old}. Its next start would use etcd \
         {new}, which may be unable to read its data. Nothing was changed."
    );
    Err(Diagnostic::error("Member in keep_existing_config might not restart", detail)
        .help(format!(
            "Remove {name} from keep_existing_config and plan again to see the path to etcd {new}."
        ))
        .next(NextStep::RemoveValue { argument: "keep_existing_config", value: name })
        .into())
}

/// Rejects a release that is two minor versions away from a member with `keep_existing_config`. A
/// cluster supports at most two adjacent minor versions (etcd's upgrade guides).
pub(super) fn check_version_skew(
    request: &PlanRequest<'_>,
    before: &str,
    after: &str,
) -> Result<(), Refusal> {
    let Some((old, new)) = release_in(before).zip(release_in(after)) else {
        return Ok(());
    };
    let peers = request.cluster.into_iter().flat_map(|service| service.members.values());
    let mut unmanaged = peers.filter_map(|peer| {
        let wanted = peer
            .configured
            .as_ref()
            .filter(|of| KeepExistingConfig::of(of).keep_existing_config() == Some(true))?;
        Inputs::of(wanted).name().zip(membership::release_of(peer))
    });
    let far =
        unmanaged.find(|(_, runs)| old.minor != new.minor && runs.minor.abs_diff(new.minor) > 1);
    let Some((name, runs)) = far else { return Ok(()) };
    let detail = format!(
        "{name} is in keep_existing_config and runs etcd {runs}, but the other members would move \
         to {new}. Nothing was changed."
    );
    Err(Diagnostic::error("Version skew with a member in keep_existing_config", detail)
        .help(format!(
            "Keep etcd {old}, remove {name} from keep_existing_config and apply. Then continue."
        ))
        .next(NextStep::RemoveValue { argument: "keep_existing_config", value: name })
        .into())
}
