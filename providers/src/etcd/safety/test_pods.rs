//! Decides which hosts must run a test pod before a plan stops its first static pod.

use quorate_engine::plan::{Job, ScheduledObject};
use quorate_engine::quorum::ProbeResult;
use quorate_engine::world::{Host, Step};

use super::model::Model;
use crate::attrs;
use crate::etcd::runner::test_pod;
use crate::etcd::topology::startup;
use crate::host::startup::{starts_kubelet, starts_runtime};
use crate::kubelet::leaves_systemd_driver;

/// Returns a test pod for each member that runs, and that the plan stops and starts again.
pub(super) fn steps(model: &Model<'_>) -> Vec<Step> {
    // A cluster that never had quorum has nothing to lose.
    if model.observed.is_new() {
        return Vec::new();
    }
    model.members().filter_map(|member| step(model, member.object)).collect()
}

fn step(model: &Model<'_>, member: &ScheduledObject<'_>) -> Option<Step> {
    let probe = model.observed.members.get(member.addr)?.probe.as_ref()?;
    // A member that is down loses nothing, and its start may be needed for quorum.
    if !matches!(probe, ProbeResult::Responding(_) | ProbeResult::QueryFailed { .. }) {
        return None;
    }
    let before = member.before?;
    let after = member.after?;
    let host = attrs::host(before).ok()?;
    // The kubelet that runs now watches the current directory.
    let step = test_pod::with_image(before, attrs::text(after, "image")?.to_owned())?;
    // Such a kubelet stops the pod as soon as it restarts. Until then, it works with either driver
    // of the runtime. In the other direction, it starts no pod, so a test would refuse the repair.
    if model.on(&host).iter().any(|object| leaves_systemd_driver(object.before, object.after)) {
        return Some(step);
    }
    let (job, steps) = member.apply?;
    if !startup::is_started_again(before, after, steps, member.member_changes) {
        return None;
    }
    if is_tested_later(model, &host, job) { None } else { Some(step) }
}

/// Returns true if the plan starts the kubelet or the runtime of a host before a member's `job`.
/// That may be their repair, so the test pod follows it instead (`plan/inputs.rs`).
fn is_tested_later(model: &Model<'_>, host: &Host, job: Job) -> bool {
    let mut steps = model.on(host).iter().flat_map(|object| object.steps());
    steps.any(|(start, step)| {
        let is_start = starts_kubelet(&step.op) || starts_runtime(&step.op);
        is_start && model.precedes(Some(start), job)
    })
}
