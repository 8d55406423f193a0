//! Steps that precede any start of a member under systemd, whatever the reason for the start.

use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::world::{Host, Op, Step, UnitVerb};

use crate::attrs;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::version::release_in;
use crate::host::files;

/// Adds steps that test a new binary before etcd stops, and chown its files for a new user.
pub(super) fn add_steps(
    request: &PlanRequest<'_>,
    host: &Host,
    mut planned: Planned,
) -> Result<Planned, Refusal> {
    let starts = |step: &Step| matches!(step.op, Op::Unit { verb: UnitVerb::Restart, .. });
    let Some(start) = planned.steps.iter().position(starts) else { return Ok(planned) };
    let own = request.member;
    // The keys were written for the user in the state or for the one in the unit.
    let known = [own.and_then(|own| own.recorded.as_ref()), request.prior, request.found];
    let mut known = known.into_iter().flatten().filter(|old| !files::is_moved(old, &planned.after));
    let chown = known.find_map(|old| Some((old, systemd::chown_keys(old, &planned.after, host)?)));
    let chown = match chown {
        // A member whose creation was interrupted may have written data as the previous user.
        Some((old, _)) if request.in_flight && request.prior.is_none() => {
            let runner = runner::of(&planned.after);
            runner.hand_over_data(old, &planned.after, request.proposed, host)?
        }
        other => Vec::from_iter(other.map(|(_, keys)| keys)),
    };
    let missing = Vec::from_iter(chown.into_iter().filter(|step| !planned.steps.contains(step)));
    missing.into_iter().rev().for_each(|step| insert(&mut planned, start, step));
    let is_checked = request.prior.is_some_and(|prior| {
        attrs::same(prior, &planned.after, &[systemd::VERSION])
            && systemd::binary(prior) == systemd::binary(&planned.after)
    });
    let release = attrs::text(&planned.after, systemd::VERSION).and_then(release_in);
    // A package's version comes from the package manager, and has a revision such as `-4`.
    let has_revision =
        attrs::text(&planned.after, systemd::VERSION).is_some_and(|v| v.contains('-'));
    let is_packaged = |path: &String| path == systemd::PACKAGED_BINARY && has_revision;
    let binary = systemd::binary(&planned.after).filter(|path| !is_packaged(path) && !is_checked);
    if let Some((path, release)) = binary.zip(release) {
        let (args, prints) =
            (vec!["--version".to_owned()], Some(format!("etcd Version: {release}")));
        insert(&mut planned, 0, Step::on(host, Op::Validate { path, args, prints }));
    }
    Ok(planned)
}

/// Inserts a step, and keeps the rollback covering the same steps.
pub(super) fn insert(planned: &mut Planned, at: usize, step: Step) {
    planned.steps.insert(at, step);
    if let Some(rollback) = &mut planned.rollback {
        rollback.covers.start += usize::from(at <= rollback.covers.start);
        rollback.covers.end += usize::from(at < rollback.covers.end);
    }
}
