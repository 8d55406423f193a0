//! Steps that precede any start of a member under systemd, whatever the reason for the start.

use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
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
    let is_start = |step: &Step| matches!(step.op, Op::Unit { verb: UnitVerb::Restart, .. });
    let Some(start) = planned.steps.iter().position(is_start) else { return Ok(planned) };
    let mut chown = chown_for_new_user(request, host, &planned.after)?;
    chown.retain(|step| !planned.steps.contains(step));
    insert(&mut planned, start, chown);
    let test = test_new_binary(request.prior, host, &planned.after);
    insert(&mut planned, 0, test);
    Ok(planned)
}

/// Returns the steps that let the member read its files, if they were written for another user.
fn chown_for_new_user(
    request: &PlanRequest<'_>,
    host: &Host,
    after: &Value,
) -> Result<Vec<Step>, Refusal> {
    // The keys were written for the user in the state or for the one in the unit.
    let recorded = request.member.and_then(|member| member.recorded.as_ref());
    for previous in [recorded, request.prior, request.found].into_iter().flatten() {
        if files::is_moved(previous, after) {
            continue;
        }
        let Some(chown_keys) = systemd::chown_keys(previous, after, host) else { continue };
        // A member whose creation was interrupted may have written data as the previous user.
        if request.in_flight && request.prior.is_none() {
            return runner::of(after).hand_over_data(previous, after, request.proposed, host);
        }
        return Ok(vec![chown_keys]);
    }
    Ok(Vec::new())
}

/// Returns the step that checks that a new binary runs, and is the configured release.
fn test_new_binary(prior: Option<&Value>, host: &Host, after: &Value) -> Option<Step> {
    let path = systemd::binary(after)?;
    let version = attrs::text(after, systemd::VERSION)?;
    let is_unchanged = prior.is_some_and(|prior| {
        attrs::same(prior, after, &[systemd::VERSION])
            && systemd::binary(prior).as_ref() == Some(&path)
    });
    // A package's version comes from the package manager, and has a revision such as `-4`.
    let is_packaged = path == systemd::PACKAGED_BINARY && version.contains('-');
    if is_unchanged || is_packaged {
        return None;
    }
    let release = release_in(version)?;
    let args = vec!["--version".to_owned()];
    let prints = Some(format!("etcd Version: {release}"));
    Some(Step::on(host, Op::Validate { path, args, prints }))
}

/// Inserts steps, and keeps the rollback covering the same steps.
pub(super) fn insert(planned: &mut Planned, index: usize, steps: impl IntoIterator<Item = Step>) {
    let steps: Vec<Step> = steps.into_iter().collect();
    if let Some(rollback) = &mut planned.rollback {
        if index <= rollback.covers.start {
            rollback.covers.start += steps.len();
        }
        if index < rollback.covers.end {
            rollback.covers.end += steps.len();
        }
    }
    planned.steps.splice(index..index, steps);
}
