//! The effects of a plan's jobs that the invariants depend on.

use quorate_engine::plan::{Job, ScheduledObject};
use quorate_engine::quorum::MemberChangeKind;
use quorate_engine::world::{Host, Op, Step, UnitVerb};

use super::process::Process;
use crate::attrs;
use crate::etcd::runner;
use crate::etcd::runner::systemd::{PACKAGE, PACKAGED_BINARY};
use crate::etcd::spec::member;

/// What a job does to a process.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect<'p> {
    /// The member stops, to restart or to leave the cluster.
    Stop,
    /// The member starts with its planned setup. A joining member is added as a learner first.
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
pub(super) fn of_member<'p>(member: &Process<'p>) -> Vec<(Job, Effect<'p>)> {
    let object = member.object;
    let mut effects = Vec::new();
    if let Some((job, _)) = object.destroy {
        effects.push((job, Effect::Stop));
    }
    if let Some((job, steps)) = object.apply {
        let is_replaced = object.destroy.is_some();
        if is_replaced || member.current.is_none() {
            // There is no process to stop, or the destroy job has stopped it.
            effects.push((job, Effect::Start));
        } else if is_restarted(member, steps) {
            effects.push((job, Effect::Stop));
            effects.push((job, Effect::Start));
        }
        // A join ends only once the member has copied the data, so later jobs can rely on that
        // copy.
        if object.member_changes.iter().any(|change| change.kind == MemberChangeKind::Join) {
            effects.push((job, Effect::Promote));
        }
    }
    if let Some(data_dir) = object.before.and_then(|before| member::data_dir(before).ok()) {
        let drops = object.steps().filter(|(_, step)| drops_data(step, &data_dir));
        effects.extend(drops.map(|(job, _)| (job, Effect::DropData)));
    }
    effects
}

/// Returns true if a step renames or deletes a data directory, or the `member` directory in it.
fn drops_data(step: &Step, data_dir: &str) -> bool {
    let (Op::SetAside { path, .. } | Op::RemoveTree { path, .. }) = &step.op else { return false };
    path.strip_suffix("/member").unwrap_or(path) == data_dir
}

/// Returns true if steps restart a member: through systemd, or by changing its pod's manifest.
fn is_restarted(member: &Process<'_>, steps: &[Step]) -> bool {
    let Some(current) = &member.current else { return false };
    let Some(planned) = &member.planned else { return false };
    if !member.object.member_changes.is_empty() {
        return true;
    }
    let startup_files = runner::of(planned.attrs).startup_files(planned.attrs).unwrap_or_default();
    let stops_process = |step: &Step| match &step.op {
        Op::Unit { verb, .. } => matches!(verb, UnitVerb::Restart | UnitVerb::Stop),
        // The manifest may be written again with the same content.
        Op::RemoveFile { path, .. } => startup_files.iter().any(|file| file.path == *path),
        _ => false,
    };
    if steps.iter().any(stops_process) {
        return true;
    }
    startup_files.iter().any(|file| !attrs::same(current.attrs, planned.attrs, &[file.attr]))
}

/// Returns the effects of another object on a process that has a setup on `host`.
pub(super) fn of_input<'p>(
    process: &Process<'p>,
    host: &Host,
    input: &'p ScheduledObject<'p>,
) -> Vec<(Job, Effect<'p>)> {
    let steps = input.steps().filter(|(_, step)| step.host.as_ref() == Some(host));
    steps.filter_map(|(job, step)| Some((job, of_step(process, host, input, step)?))).collect()
}

/// Returns the effect on a process of one step that `input` runs on `host`.
fn of_step<'p>(
    process: &Process<'p>,
    host: &Host,
    input: &'p ScheduledObject<'p>,
    step: &'p Step,
) -> Option<Effect<'p>> {
    // A process that moves has only one of its setups on this host.
    let mut setups = process.setups().filter(|setup| setup.host == *host);
    let planned = process.planned.as_ref().filter(|planned| planned.host == *host);
    match &step.op {
        Op::RemoveFile { path, .. } => {
            let is_read = setups.any(|setup| setup.files.contains(path));
            is_read.then_some(Effect::RemoveFile(path))
        }
        Op::WriteFile { path, .. } if planned.is_some_and(|planned| planned.ca_file == *path) => {
            Some(Effect::WriteBundle)
        }
        Op::WriteFile { path, .. } => {
            let certificate = input.after?;
            if attrs::text(certificate, "cert_path") != Some(path) {
                return None;
            }
            let is_used = setups.any(|setup| setup.uses(certificate));
            is_used.then_some(Effect::WriteCertificate(input))
        }
        Op::RemovePackages { packages } if packages.iter().any(|name| name == PACKAGE) => {
            // A running process outlives its binary, so only the next start matters.
            let runs_packaged_binary = planned?.files.contains(PACKAGED_BINARY);
            runs_packaged_binary.then_some(Effect::RemovePackage)
        }
        Op::Unit { verb: UnitVerb::Stop, .. } if input.kind() == "kubelet_dropin" => {
            let is_pod = process.is_member() && !runner::systemd::has_unit(planned?.attrs);
            is_pod.then_some(Effect::RemoveKubelet(input))
        }
        _ => None,
    }
}
