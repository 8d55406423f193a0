//! Members that stay as they were found are not repaired, and a plan says so where they need it.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::resource::{PlanRequest, Refusal};
use quorate_engine::value::Value;

use super::AS_CONFIGURED;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::data::Data;
use crate::etcd::member::{Inputs, Life};
use crate::etcd::runner::{self, Program, Runner};
use crate::etcd::upgrade::Others;
use crate::etcd::{join_and_leave, upgrade};
use crate::host::as_found::AsFound;
use crate::host::files;

/// Warns of a member for which there would be steps if it were not left as it was found. The
/// cluster itself is only asked where other members change.
pub(super) fn warning(runner: &dyn Runner, request: &PlanRequest<'_>) -> Option<Diagnostic> {
    let object = request.prior?;
    let (prior, data) = (Inputs::of(object), Life::read(object).ok()?.data);
    let name = prior.name()?;
    let cluster = request.service.and_then(|service| service.cluster());
    let why = if data.is_some_and(|data| data != Data::Present) && !files::is_staging(object) {
        "has no data in its folder"
    } else if prior.address() != Inputs::of(request.proposed).address() {
        "has another address in the configuration than in its cluster"
    } else if runner
        .state()
        .is_some_and(|(state, well)| attrs::text(object, state).is_some_and(|state| state != well))
    {
        "does not run as it should"
    } else if cluster.is_some_and(|cluster| cluster.find(&name).is_none()) {
        "is not listed by the other members any more"
    } else if cluster
        .and_then(|cluster| cluster.find(&name))
        .is_some_and(|own| !own.votes || own.client_url.is_empty())
    {
        "has not finished joining the other members"
    } else if runner.parts(object).is_ok_and(|parts| {
        parts.iter().all(|part| files::known_sha256(object, &part.path).is_none())
    }) {
        "has lost the files that start it"
    } else {
        return None;
    };
    let detail = format!("{name} {why}, and it is in as_found: nothing is done about that.");
    let help = format!("Take {name} out of as_found, and the next plan shows how it is repaired.");
    let warning = Diagnostic::warning("A member that stays as it was found needs repair", detail);
    Some(warning.help(help).next(NextStep::TakeOut { argument: "as_found", value: name }))
}

/// Says which settings of the configuration wait until a member does not stay as it was found any
/// more.
pub(super) fn waiting(runner: &dyn Runner, request: &PlanRequest<'_>) -> Option<Diagnostic> {
    let prior = request.prior?;
    let follows = |name: &&str| AS_CONFIGURED.contains(name) || *name == Names::<Inputs>::address;
    let inputs = runner.inputs().into_iter().chain([runner.release()]);
    let is_known = |name: &&str| request.proposed.attr(name).is_some_and(Value::is_wholly_known);
    let waits = inputs.filter(|name| !follows(name)).filter(is_known);
    let waits = waits.filter(|name| !attrs::same(prior, request.proposed, &[name]));
    let waits: BTreeSet<&str> = waits.collect();
    let name = Inputs::of(prior).name().filter(|_| !waits.is_empty())?;
    let detail = format!(
        "{name} is in as_found, so it stays as it was found. The configuration has other settings for it: {}.",
        Vec::from_iter(waits).join(", ")
    );
    let help = format!("Take {name} out of as_found, and the next plan shows what they change.");
    Some(
        Diagnostic::warning("Settings wait for a member that stays as it was found", detail)
            .help(help),
    )
}

/// Refuses to have another program run a member that stays as it was found: its certificates would
/// go, and it would go on without them until nobody can connect any more.
pub(super) fn keeps_its_program(request: &PlanRequest<'_>) -> Result<(), Refusal> {
    let Some(prior) = request.prior.filter(|prior| runner::former(prior).is_some()) else {
        return Ok(());
    };
    let name = Inputs::of(prior).name().unwrap_or_default();
    let detail = format!(
        "{name} is in as_found, so it stays as it was found, and the configuration has another program run it. Nothing has \
         been touched."
    );
    let help = "Put the former `source` of the module back. Take the members out of as_found, one after the other, and apply \
                each time. Then change `source`.";
    Err(Diagnostic::error("A member that stays as it was found keeps its program", detail)
        .help(help)
        .next(NextStep::TakeOut { argument: "as_found", value: name })
        .into())
}

/// Refuses to put a program under a member with which it could not start again. systemd runs
/// whatever file is there by then, while a static pod keeps its image.
pub(super) fn can_start_again(
    runner: &dyn Runner,
    request: &PlanRequest<'_>,
) -> Result<(), Refusal> {
    let release = |object| attrs::text(object, runner.release());
    let prior = request.prior.filter(|_| matches!(runner.program(), Program::Systemd));
    let both = prior.and_then(release).zip(release(request.proposed));
    let both = both.filter(|(old, new)| upgrade::check(old, new, &Others::Folders).is_err());
    let Some((old, new)) = both else { return Ok(()) };
    let name = Inputs::of(request.proposed).name().unwrap_or_default();
    let detail = format!(
        "{name} is in as_found with etcd {old}. At its next start it would be etcd {new}, which may not read its data. \
         Nothing has been touched."
    );
    Err(Diagnostic::error("A member that stays as it was found could not start again", detail)
        .help(format!(
            "Take {name} out of as_found, and the next plan shows the way to etcd {new}."
        ))
        .next(NextStep::TakeOut { argument: "as_found", value: name })
        .into())
}

/// Refuses to go on to a release of etcd that is two minors from that of a member which stays as it
/// was found. A cluster has two neighbouring minors at most (etcd's upgrade guides).
pub(super) fn stays_in_reach(
    request: &PlanRequest<'_>,
    before: &str,
    after: &str,
) -> Result<(), Refusal> {
    let Some((old, new)) = upgrade::release(before).zip(upgrade::release(after)) else {
        return Ok(());
    };
    let peers = request.service.into_iter().flat_map(|service| service.peers.values());
    let mut left = peers.filter_map(|peer| {
        let wanted = peer.wanted.as_ref().filter(|of| AsFound::of(of).as_found() == Some(true))?;
        Inputs::of(wanted).name().zip(join_and_leave::release_of(peer))
    });
    let far = left.find(|(_, runs)| old.minor != new.minor && runs.minor.abs_diff(new.minor) > 1);
    let Some((name, runs)) = far else { return Ok(()) };
    let detail = format!(
        "{name} is in as_found and runs etcd {runs}, and the others would go on to {new}. Nothing has been touched."
    );
    Err(Diagnostic::error("A member that stays as it was found would be left behind", detail)
        .help(format!("Keep etcd {old}, take {name} out of as_found, and apply. Then go on."))
        .next(NextStep::TakeOut { argument: "as_found", value: name })
        .into())
}
