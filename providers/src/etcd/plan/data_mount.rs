//! Remembers the file system of a member's data, and refuses to rebuild the member without it.
//!
//! A disk that was mounted by hand is gone after a reboot, and nothing on the host says that it
//! belongs there. The member would seem to have lost its data, and be rebuilt on the root disk.

use quorate_engine::advice::help;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step};

use crate::advice::rebuild_command;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::spec::data_dir::Data;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::host::files;

/// Asks which file system has the data directory.
pub(crate) fn ask(host: &Host, data_dir: &str) -> Ask {
    Ask { host: host.clone(), query: Query::MountPoint { path: data_dir.to_owned() } }
}

/// Adds the reply to [`ask`] to a refreshed member. Only a file system with data is recorded.
pub(crate) fn seen(member: &Value, reply: &Reply) -> Value {
    let recorded = Lifecycle::of(member).data_mount();
    let current = match reply {
        Reply::Value(mount) => mount.as_str().map(str::to_owned),
        Reply::Absent => None,
        // A failed query shows no change.
        _ => recorded.clone(),
    };
    if Lifecycle::of(member).data() == Some(Data::Present) {
        return attrs::with(
            member,
            [Lifecycle::data_mount(current), Lifecycle::is_unmounted(None)],
        );
    }
    let is_unmounted = recorded.is_some() && recorded != current;
    attrs::with(member, [Lifecycle::is_unmounted(is_unmounted.then_some(true))])
}

/// Refuses to change a member whose data has disappeared together with its file system.
pub(super) fn check(request: &PlanRequest<'_>, host: &Host) -> Result<(), Refusal> {
    // A member on a reinstalled host has no prior object.
    let Some(prior) = request.prior else { return Ok(()) };
    if Lifecycle::of(prior).is_unmounted() != Some(true) {
        return Ok(());
    }
    // With -replace, the user has given the data up.
    if request.member.is_some_and(|member| member.is_replaced) {
        return Ok(());
    }
    // A restore has already asked about the members without data.
    if request.is_part_of_restore {
        return Ok(());
    }
    // A member that moves no longer needs its old location.
    if files::is_moved(prior, request.proposed)
        || member::data_dir(prior).ok() != member::data_dir(request.proposed).ok()
    {
        return Ok(());
    }
    let name = Inputs::of(prior).name().unwrap_or_default();
    let path = Lifecycle::of(prior).data_mount().unwrap_or_default();
    let detail = format!(
        "The data of {name} was on the file system at {path}, which is not mounted on {host}. \
         Nothing was changed."
    );
    let addr =
        request.cluster.zip(request.member).and_then(|(cluster, own)| cluster.address_of(own));
    let help = help!(
        "Mount it again, and add it to /etc/fstab so that it survives a reboot. If the disk is \
         permanently lost, mount a new one there, or rebuild the member without it{}",
        rebuild_command(addr)
    );
    Err(Refusal::of("data_dir", Diagnostic::error("Data mount is missing", detail).help(help)))
}

/// Plans the file system that the refresh has found. Only that of a new member is unknown.
pub(crate) fn keep(request: &PlanRequest<'_>, planned: &mut Planned) {
    planned.after = attrs::with(&planned.after, [Lifecycle::is_unmounted(None)]);
    if let Some(prior) = request.prior {
        let recorded = Lifecycle::data_mount(Lifecycle::of(prior).data_mount());
        planned.after = attrs::with(&planned.after, [recorded]);
    }
}

/// Makes the last wait of a new member also ask for its file system. The next refresh would be too
/// late, because the first reboot may come before it.
pub(super) fn ask_during_creation(request: &PlanRequest<'_>, host: &Host, planned: &mut Planned) {
    if request.prior.is_some() {
        return;
    }
    let Ok(data_dir) = member::data_dir(request.proposed) else { return };
    for step in planned.steps.iter_mut().rev() {
        if let Op::Await { asks, .. } = &mut step.op {
            asks.push(ask(host, &data_dir));
            return;
        }
    }
}

/// Returns the replies that the condition of a wait is about.
pub(crate) fn without_own_reply<'r>(step: &Step, replies: &'r [Reply]) -> &'r [Reply] {
    let Op::Await { asks, .. } = &step.op else { return replies };
    let position = asks.iter().position(|ask| matches!(ask.query, Query::MountPoint { .. }));
    position.and_then(|position| replies.get(..position)).unwrap_or(replies)
}

/// Completes a member with the reply that [`ask_during_creation`] has asked for.
pub(crate) fn finish(after: &Value, steps: &[Step], replies: &[Vec<Reply>]) -> Value {
    if !attrs::any_unknown(after, &[Names::<Lifecycle>::data_mount]) {
        return after.clone();
    }
    let mut mount = None;
    for (step, replies) in steps.iter().zip(replies) {
        let Op::Await { asks, .. } = &step.op else { continue };
        for (ask, reply) in asks.iter().zip(replies) {
            if let (Query::MountPoint { .. }, Reply::Value(point)) = (&ask.query, reply) {
                mount = point.as_str().map(str::to_owned);
            }
        }
    }
    attrs::with(after, [Lifecycle::data_mount(mount)])
}
