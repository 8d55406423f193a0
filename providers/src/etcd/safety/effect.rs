//! The effects of a plan's jobs that the invariants depend on.

use quorate_engine::plan::{Job, ScheduledObject};
use quorate_engine::quorum::MemberChangeKind;
use quorate_engine::world::{Host, Op, Step, UnitVerb};

use super::process::{Process, Setup};
use crate::attrs;
use crate::etcd::runner;
use crate::etcd::runner::systemd::{PACKAGE, PACKAGED_BINARY};
use crate::etcd::spec::member;

/// What a job does to a process.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect<'p> {
    /// The member stops, to restart or to leave the cluster.
    Stop,
    /// The member starts with its next setup. A joining member is added as a learner first.
    Start,
    /// The member has copied the data and is promoted.
    Promote,
    /// The member's data is renamed or deleted.
    DropData,
    /// A `pki_certificate` that the process presents is written.
    WriteCertificate(&'p ScheduledObject<'p>),
    /// The CA file of the process is written.
    WriteBundle,
    /// A file that the process reads, now or later, is removed.
    RemoveFile(&'p str),
    /// The package is removed whose binary the member will run.
    RemovePackage,
    /// The kubelet that runs the member loses its configuration.
    RemoveKubelet(&'p ScheduledObject<'p>),
}

/// Returns the effects of a member's own jobs.
pub(super) fn of_member<'p>(process: &Process<'p>) -> Vec<(Job, Effect<'p>)> {
    let object = process.object;
    let mut effects = Vec::from_iter(object.destroy.map(|(job, _)| (job, Effect::Stop)));
    if let Some((job, steps)) = object.apply {
        let is_restarted = object.destroy.is_none() && is_restarted(process, steps);
        let is_started = is_restarted || process.now.is_none() || object.destroy.is_some();
        let joins = object.member_changes.iter().any(|of| of.kind == MemberChangeKind::Join);
        let all =
            [(is_restarted, Effect::Stop), (is_started, Effect::Start), (joins, Effect::Promote)];
        effects.extend(all.into_iter().filter(|of| of.0).map(|(_, effect)| (job, effect)));
    }
    let data_dir = object.before.and_then(|before| member::data_dir(before).ok());
    let is_data =
        |path: &str| data_dir.as_deref() == Some(path.strip_suffix("/member").unwrap_or(path));
    let drops = object.steps().filter(|(_, step)| {
        matches!(&step.op, Op::SetAside { path, .. } | Op::RemoveTree { path, .. } if is_data(path))
    });
    effects.extend(drops.map(|(job, _)| (job, Effect::DropData)));
    effects
}

/// Returns true if steps restart a member: through systemd, or by changing its pod's manifest.
fn is_restarted(process: &Process<'_>, steps: &[Step]) -> bool {
    let Some((now, next)) = process.now.as_ref().zip(process.next.as_ref()) else { return false };
    let files = runner::of(next.attrs).startup_files(next.attrs).unwrap_or_default();
    let stops = |step: &Step| match &step.op {
        Op::Unit { verb, .. } => matches!(verb, UnitVerb::Restart | UnitVerb::Stop),
        // The manifest may be written again with the same content.
        Op::RemoveFile { path, .. } => files.iter().any(|file| file.path == *path),
        _ => false,
    };
    !process.object.member_changes.is_empty()
        || steps.iter().any(stops)
        || files.iter().any(|file| !attrs::same(now.attrs, next.attrs, &[file.attr]))
}

/// Returns the effects of another object on a process that has a setup on `host`.
pub(super) fn of_input<'p>(
    process: &Process<'p>,
    host: &Host,
    object: &'p ScheduledObject<'p>,
) -> Vec<(Job, Effect<'p>)> {
    let setups = || process.now.iter().chain(&process.next).filter(|of| of.host == *host);
    let next = || process.next.iter().filter(|next| next.host == *host);
    let steps = object.steps().filter(|(_, step)| step.host.as_ref() == Some(host));
    let effects = steps.filter_map(|(job, step)| match &step.op {
        Op::RemoveFile { path, .. } if setups().any(|of| of.files.contains(path)) => {
            Some((job, Effect::RemoveFile(path)))
        }
        Op::WriteFile { path, .. } if next().any(|next| next.ca_file == *path) => {
            Some((job, Effect::WriteBundle))
        }
        Op::WriteFile { path, .. } => {
            let certificate =
                object.after.filter(|of| attrs::text(of, "cert_path") == Some(path))?;
            setups()
                .any(|of| of.uses(certificate))
                .then_some((job, Effect::WriteCertificate(object)))
        }
        Op::RemovePackages { packages } if packages.iter().any(|name| name == PACKAGE) => {
            let is_packaged = |of: &Setup<'_>| of.files.contains(PACKAGED_BINARY);
            next().any(is_packaged).then_some((job, Effect::RemovePackage))
        }
        Op::Unit { verb: UnitVerb::Stop, .. } if object.kind() == "kubelet_dropin" => {
            let is_pod =
                |of: &Setup<'_>| process.is_member() && !runner::systemd::has_unit(of.attrs);
            next().any(is_pod).then_some((job, Effect::RemoveKubelet(object)))
        }
        _ => None,
    });
    effects.collect()
}
